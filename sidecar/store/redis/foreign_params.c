#include "store/redis/foreign_params.h"

#include "base/authority.h"
#include "base/secret.h"
#include "store/url_text.h"

#include <stdio.h>
#include <string.h>

constexpr int SHOWN_MAX = 256; /* so that a warning with two URLs fits into a field of the log */
constexpr int NAME_SIZE = REDIS_HOST_MAX + 32;

/* Each of these changes `url` as another driver would. It returns false if gavel has no URL for the
 * value. */

static bool use_database(const char *value, struct redis_url *url) {
    uint64_t number;
    if (!parse_whole(value, strlen(value), UINT32_MAX, &number)) {
        return false;
    }
    url->database = (unsigned)number;
    return true;
}

static bool has_one_host(const struct redis_url *url) {
    return !url->local && !url->sentinel;
}

static bool use_port(const char *value, struct redis_url *url) {
    uint64_t number;
    if (!has_one_host(url) || !parse_whole(value, strlen(value), UINT16_MAX, &number) ||
        number == 0) {
        return false;
    }
    url->port = (uint16_t)number;
    return true;
}

static bool read_endpoint(struct span text, uint16_t default_port, char *name, uint16_t *port) {
    struct authority_host host;
    if (authority_parse_host(text, default_port, &host) != AUTHORITY_VALID || host.port == 0) {
        return false;
    }
    *port = host.port;
    return span_decode(host.name, name, REDIS_HOST_MAX + 1) == SPAN_DECODED;
}

static bool use_host(const char *value, struct redis_url *url) {
    return has_one_host(url) && read_endpoint(span_of(value), url->port, url->host, &url->port);
}

static bool use_socket(const char *value, struct redis_url *url) {
    if (value[0] != '/' || strlen(value) >= sizeof url->path || url->sentinel || url->tls) {
        return false;
    }
    url->local = true;
    snprintf(url->path, sizeof url->path, "%s", value);
    return true;
}

static bool use_master(const char *value, struct redis_url *url) {
    bool is_switch = url_word_is(span_of(value), "true") || strcmp(value, "1") == 0;
    if (url->local || is_switch || value[strspn(value, REDIS_MASTER_CHARACTERS)] != '\0' ||
        strlen(value) >= sizeof url->master) {
        return false;
    }
    if (!url->sentinel) {
        url->sentinel = true;
        memcpy(url->sentinels[0].host, url->host, sizeof url->host);
        url->sentinels[0].port = url->port;
        url->sentinel_count = 1;
    }
    snprintf(url->master, sizeof url->master, "%s", value);
    return true;
}

/* Of Symfony, Laravel, Predis, ioredis and others. The server comes before the master, which makes
 * it a Sentinel. */
static const struct {
    const char *name; /* see url_word_is() */
    const char *spelling;
    bool (*use)(const char *value, struct redis_url *url);
} parameters[] = {
    {"host", "host", use_host},
    {"port", "port", use_port},
    {"path", "path", use_socket},
    {"socket", "socket", use_socket},
    {"dbindex", "dbindex", use_database},
    {"defaultdatabase", "defaultDatabase", use_database},
    {"redissentinel", "redis_sentinel", use_master},
    {"sentinelmaster", "sentinel_master", use_master},
    {"sentinel", "sentinel", use_master},
    {"service", "service", use_master},
};

/* Finds the last value of a parameter, as most drivers do. An empty one counts as missing. */
static bool find_value(const char *query, const char *name, struct span *value) {
    struct url_parameter parameter;
    *value = span_of("");
    while (url_parameter_next(&query, &parameter)) {
        if (url_word_is(parameter.name, name)) {
            *value = parameter.value;
        }
    }
    return value->length > 0;
}

/* Symfony lists further Sentinels as host[HOST:PORT]. */
static void add_sentinels(const char *query, struct redis_url *url) {
    struct url_parameter parameter;
    while (url->sentinel_count < REDIS_SENTINELS_MAX && url_parameter_next(&query, &parameter)) {
        char name[NAME_SIZE];
        if (span_decode(parameter.name, name, sizeof name) != SPAN_DECODED) {
            continue;
        }
        struct span rest = span_of(name);
        if (!span_is(span_cut(&rest, '['), "host") || !span_has(rest, ']')) {
            continue;
        }
        struct redis_endpoint *sentinel = &url->sentinels[url->sentinel_count];
        rest.length--;
        if (read_endpoint(rest, url->sentinels[0].port, sentinel->host, &sentinel->port)) {
            url->sentinel_count++;
        }
    }
}

static bool is_same(const struct redis_url *a, const struct redis_url *b) {
    return a->local == b->local && a->port == b->port && a->database == b->database &&
           strcmp(a->host, b->host) == 0 && strcmp(a->path, b->path) == 0 &&
           strcmp(a->master, b->master) == 0;
}

/* Applies all parameters to `meant`, and lists those that change it in `names`. Returns false if
 * gavel has no URL for one of them. */
static bool apply_parameters(const char *query, struct redis_url *meant, struct url_text *names) {
    bool known = true;
    for (size_t i = 0; i < sizeof parameters / sizeof parameters[0]; i++) {
        struct span encoded;
        if (!find_value(query, parameters[i].name, &encoded)) {
            continue;
        }
        if (parameters[i].use == use_master && url_value_is_off(encoded)) {
            continue;
        }
        char value[NAME_SIZE];
        struct redis_url before = *meant;
        bool used = span_decode(encoded, value, sizeof value) == SPAN_DECODED &&
                    !secret_names_password(value) && parameters[i].use(value, meant);
        if (!used || !is_same(&before, meant)) {
            url_text_add(names, "%s\"%s\"", names->length > 0 ? " and " : "",
                         parameters[i].spelling);
        }
        known = known && used;
        explicit_bzero(&before, sizeof before);
    }
    return known;
}

/* Shows `meant` only if gavel would accept that text, and read it in the same way. */
static void show_if_valid(const struct redis_url *meant, char out[SHOWN_MAX]) {
    char shown[SHOWN_MAX];
    struct redis_url parsed;
    struct error error;
    redis_url_show(meant, shown, sizeof shown);
    if (redis_url_parse(shown, &parsed, &error) && parsed.database == meant->database &&
        strcmp(parsed.path, meant->path) == 0 && strcmp(parsed.master, meant->master) == 0) {
        snprintf(out, SHOWN_MAX, "%s", shown);
    }
}

static void find_other_server(const char *query, const struct redis_url *url,
                              struct url_ignored *ignored) {
    char names[SHOWN_MAX] = "";
    char used[SHOWN_MAX];
    char instead[SHOWN_MAX] = "redis://HOST:PORT/DB or redis+sentinel://HOST,HOST/MASTER/DB";
    struct redis_url meant = *url;
    bool known =
        apply_parameters(query, &meant, &(struct url_text){.out = names, .size = sizeof names});
    if (meant.sentinel && !url->sentinel) {
        add_sentinels(query, &meant);
    }
    if (known) {
        show_if_valid(&meant, instead);
    }
    if (names[0] != '\0') {
        redis_url_show(url, used, sizeof used);
        snprintf(ignored->text, sizeof ignored->text,
                 "gavel ignores %s in the URL, and uses %s. To stay there, remove each such "
                 "parameter. To use what other drivers would, write %s",
                 names, used, instead);
    }
    explicit_bzero(&meant, sizeof meant);
}

static void find_key_prefix(const char *query, struct url_ignored *ignored) {
    static const char *const names[][2] = {
        {"prefix", "prefix"}, {"keyprefix", "keyPrefix"}, {"namespace", "namespace"}};
    struct span value;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (find_value(query, names[i][0], &value)) {
            snprintf(ignored->text, sizeof ignored->text,
                     "gavel ignores \"%s\" in the URL, and its keys start with \"gavel:\". "
                     "To keep these keys, remove the parameter. To keep applications apart, "
                     "set --namespace",
                     names[i][1]);
            ignored->option = "namespace";
        }
    }
}

void redis_foreign_params_find(const char *text, const struct redis_url *url,
                               struct url_ignored *ignored) {
    const char *question_mark = strchr(text, '?');
    *ignored = (struct url_ignored){.option = nullptr};
    if (question_mark == nullptr) {
        return;
    }
    find_other_server(question_mark + 1, url, ignored);
    if (ignored->text[0] == '\0') {
        find_key_prefix(question_mark + 1, ignored);
    }
}
