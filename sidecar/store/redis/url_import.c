#include "store/redis/url_import.h"

#include "base/memory.h"
#include "store/url.h"

#include <string.h>
#include <strings.h>

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* Each may be NULL. */
static void add_login(struct url_text *url, const char *user, const char *password) {
    if (user != nullptr || password != nullptr) {
        url_text_add_encoded(url, user != nullptr ? user : "");
        url_text_add(url, ":");
        url_text_add_encoded(url, password != nullptr ? password : "");
        url_text_add(url, "@");
    }
}

static void add_part(struct url_text *url, const char *before, const char *part) {
    if (part != nullptr) {
        url_text_add(url, "%s", before);
        url_text_add_encoded(url, part);
    }
}

/* --- redis-cli -------------------------------------------------------------------------------- */

enum { HOST, PORT, DATABASE, USER, PASSWORD, URI, TLS, SNI };
static const struct url_import_option options[] = {
    [HOST] = {"-h --host", true, nullptr},
    [PORT] = {"-p --port", true, nullptr},
    [DATABASE] = {"-n --ndb", true, nullptr},
    [USER] = {"--user", true, nullptr},
    [PASSWORD] = {"-a --pass --auth", true, nullptr},
    [URI] = {"-u --uri", true, nullptr},
    [TLS] = {"--tls", false, nullptr},
    [SNI] = {"--sni", true, nullptr},
    {"-c -2 -3 --no-auth-warning --askpass --raw", false, nullptr},
    {"--cacert --cacertdir --certfile", true, "--tls-ca FILE"},
    {"--cert", true, "--tls-cert FILE"},
    {"--key", true, "--tls-key FILE"},
    {"--insecure --skipverify", false, "--tls-verify none"},
};
constexpr size_t OPTIONS = sizeof options / sizeof options[0];

static bool add_uri(const char *const *values, struct url_text *url, struct error *error) {
    const char *uri = values[URI];
    const char *rest = strstr(uri, "://");
    bool login = values[USER] != nullptr || values[PASSWORD] != nullptr;
    if (rest == nullptr || values[HOST] != nullptr || values[PORT] != nullptr ||
        values[DATABASE] != nullptr || (login && strchr(uri, '@') != nullptr)) {
        error_set(error, "has a -u that is not the whole URL; give only the URL, as in "
                         "rediss://USER:PASSWORD@HOST:PORT");
        return false;
    }
    const char *kind = uri + strcspn(uri, "+:"); /* as in redis+sentinel: */
    bool add_tls = values[TLS] != nullptr && strncasecmp(uri, "rediss", strlen("rediss")) != 0 &&
                   strncasecmp(uri, "valkeys", strlen("valkeys")) != 0;
    url_text_add(url, "%.*s%s%.*s://", (int)(kind - uri), uri, add_tls ? "s" : "",
                 (int)(rest - kind), kind);
    add_login(url, values[USER], values[PASSWORD]);
    url_text_add(url, "%s", rest + strlen("://"));
    return true;
}

static bool add_command(const struct url_import *paste, struct url_text *url, struct error *error) {
    const char *values[OPTIONS] = {[PASSWORD] = url_import_variable(paste, "REDISCLI_AUTH")};
    struct url_import_operands operands;
    if (values[PASSWORD] == nullptr) {
        values[PASSWORD] = url_import_variable(paste, "VALKEYCLI_AUTH");
    }
    if (!url_import_read_arguments(paste, options, OPTIONS, values, &operands, error)) {
        return false;
    }
    if (operands.count > 1 || (operands.count == 1 && strcasecmp(operands.words[0], "ping") != 0)) {
        error_set(error, "has words that belong to no option; replace any placeholder, and put a "
                         "password with spaces in quotes");
        return false;
    }
    const char *host = values[HOST] != nullptr ? values[HOST] : "127.0.0.1";
    if (values[SNI] != nullptr &&
        strstr(values[URI] != nullptr ? values[URI] : host, values[SNI]) == nullptr) {
        error_set(error, "has an --sni that is not the host; gavel sends the host's name, so use "
                         "that name as the host");
        return false;
    }
    if (values[URI] != nullptr) {
        return add_uri(values, url, error);
    }
    const char *colon = strchr(host, ':');
    bool ipv6 = colon != strrchr(host, ':') && host[0] != '[';
    url_text_add(url, "%s://", values[TLS] != nullptr ? "rediss" : "redis");
    add_login(url, values[USER], values[PASSWORD]);
    url_text_add(url, "%s%s%s", ipv6 ? "[" : "", host, ipv6 ? "]" : "");
    add_part(url, ":", values[PORT]);
    add_part(url, "/", values[DATABASE]);
    return url_import_check_hosts(host, strlen(host), error);
}

/* --- StackExchange.Redis: HOST:PORT,NAME=VALUE,... -------------------------------------------- */

struct configuration {
    const char *user, *password, *master, *database;
    bool tls;
};

/* Returns where the settings start, or NULL if the text has another form. */
static const char *find_settings(const char *text) {
    const char *equals = strchr(text, '=');
    const char *comma = equals != nullptr ? memrchr(text, ',', (size_t)(equals - text)) : nullptr;
    if (comma == nullptr || strcspn(text, "/@? ") < (size_t)(comma - text)) {
        return nullptr;
    }
    const char *name = comma + 1 + strspn(comma + 1, " ");
    return name < equals && name + strspn(name, LETTERS) == equals ? comma + 1 : nullptr;
}

/* Splits `settings` in place. Those for timeouts, retries and the like are ignored. */
static bool read_settings(char *settings, struct configuration *found, struct error *error) {
    while (settings != nullptr) {
        char *name = strsep(&settings, ",");
        name += strspn(name, " ");
        size_t size = strspn(name, LETTERS);
        if (name[0] == '\0') {
            continue;
        }
        if (name[size] != '=') {
            error_set(error, "has a setting that is not NAME=VALUE; write the hosts first, and set "
                             "a password with a comma in GAVEL_STORE_PASSWORD");
            return false;
        }
        const char *value = name + size + 1;
        struct url_parameter setting = {{name, size}, span_of(value)};
        if (url_word_is(setting.name, "ssl") || url_word_is(setting.name, "tls")) {
            found->tls = !url_value_is_off(setting.value);
        } else if (url_word_is(setting.name, "user") || url_word_is(setting.name, "username")) {
            found->user = value;
        } else if (url_word_is(setting.name, "password")) {
            found->password = value;
        } else if (url_word_is(setting.name, "servicename")) {
            found->master = value;
        } else if (url_word_is(setting.name, "defaultdatabase") ||
                   url_word_is(setting.name, "database") || url_word_is(setting.name, "db")) {
            found->database = value;
        }
    }
    return true;
}

static bool add_configuration(const char *text, const char *settings, struct url_text *url,
                              struct error *error) {
    size_t hosts = (size_t)(settings - 1 - text);
    char *copy = memory_text(settings);
    struct configuration found = {.tls = false};
    bool valid = url_import_check_hosts(text, hosts, error) && read_settings(copy, &found, error);
    if (valid) {
        bool default_port = found.master == nullptr && memchr(text, ':', hosts) == nullptr;
        url_text_add(url, "%s%s://", found.tls ? "rediss" : "redis",
                     found.master != nullptr ? "+sentinel" : "");
        add_login(url, found.user, found.password);
        url_text_add(url, "%.*s%s", (int)hosts, text, default_port && found.tls ? ":6380" : "");
        add_part(url, "/", found.master);
        add_part(url, "/", found.database);
    }
    explicit_bzero(copy, strlen(settings));
    memory_free_secret(copy);
    return valid;
}

enum url_import_result redis_url_import(const struct url_import *paste, struct url_text *url,
                                        struct error *error) {
    if (url_import_runs(paste, "redis-cli valkey-cli redli")) {
        return add_command(paste, url, error) ? IMPORT_DONE : IMPORT_BAD;
    }
    const char *settings = find_settings(paste->text);
    if (settings != nullptr) {
        return add_configuration(paste->text, settings, url, error) ? IMPORT_DONE : IMPORT_BAD;
    }
    if (strncmp(paste->text, "https://", strlen("https://")) == 0 &&
        strstr(paste->text, ".upstash.io") != nullptr) {
        error_set(error,
                  "is the address of Upstash's REST API; use its URL that starts with rediss://");
        return IMPORT_BAD;
    }
    return IMPORT_FOREIGN;
}
