#include "store/etcd/url_import.h"

#include "base/memory.h"
#include "store/etcd/url.h"

#include <string.h>

#define CLIENT_PORT ":2379"

enum { ENDPOINTS, USER, PASSWORD };
static const struct url_import_option options[] = {
    [ENDPOINTS] = {"--endpoints", true, nullptr},
    [USER] = {"--user", true, nullptr},
    [PASSWORD] = {"--password", true, nullptr},
    {"-w --write-out --dial-timeout --command-timeout", true, nullptr},
    {"--cluster", false, nullptr},
    {"--cacert", true, "--tls-ca FILE"},
    {"--cert", true, "--tls-cert FILE"},
    {"--key", true, "--tls-key FILE"},
    {"--insecure-skip-tls-verify", false, "--tls-verify none"},
};
constexpr size_t OPTIONS = sizeof options / sizeof options[0];

/* Returns a copy without the spaces that follow commas. A login is left alone. */
static char *close_up(const char *text) {
    char *copy = memory_text(text);
    char *login_end = strrchr(copy, '@');
    char *start = login_end != nullptr ? login_end : copy;
    char *to = start;
    for (const char *from = start; *from != '\0'; from++) {
        if (*from != ' ' || to == start || to[-1] != ',') {
            *to++ = *from;
        }
    }
    explicit_bzero(to, strlen(to));
    return copy;
}

/* As for etcdctl, `user` may be USER:PASSWORD. Both may be NULL. */
static void add_url(struct url_text *url, const char *endpoints, const char *user,
                    const char *password) {
    size_t scheme = strcspn(endpoints, ":");
    scheme = strncmp(endpoints + scheme, "://", strlen("://")) == 0 ? scheme + strlen("://") : 0;
    url_text_add(url, "etcd:%s%.*s", scheme > 0 ? "" : "//", (int)scheme, endpoints);
    if (user != nullptr) {
        const char *colon = password == nullptr ? strchr(user, ':') : nullptr;
        char *name =
            memory_text_part(user, colon != nullptr ? (size_t)(colon - user) : strlen(user));
        password = colon != nullptr ? colon + 1 : password;
        url_text_add_encoded(url, name);
        url_text_add(url, "%s", password != nullptr ? ":" : "");
        url_text_add_encoded(url, password != nullptr ? password : "");
        url_text_add(url, "@");
        memory_free_secret(name);
    }
    url_text_add(url, "%s", endpoints + scheme);
}

static bool add_command(const struct url_import *paste, struct url_text *url, struct error *error) {
    const char *values[OPTIONS] = {[ENDPOINTS] = url_import_variable(paste, "ETCDCTL_ENDPOINTS"),
                                   [USER] = url_import_variable(paste, "ETCDCTL_USER"),
                                   [PASSWORD] = url_import_variable(paste, "ETCDCTL_PASSWORD")};
    struct url_import_operands subcommand;
    if (!url_import_read_arguments(paste, options, OPTIONS, values, &subcommand, error)) {
        return false;
    }
    if (url_import_variable(paste, "ETCDCTL_CACERT") != nullptr ||
        url_import_variable(paste, "ETCDCTL_CERT") != nullptr) {
        error_set(
            error,
            "names TLS files; remove them, and give gavel --tls-ca, --tls-cert and --tls-key");
        return false;
    }
    const char *endpoints = values[ENDPOINTS] != nullptr ? values[ENDPOINTS] : "127.0.0.1";
    if (url_import_variable(paste, "ETCDCTL_INSECURE_TRANSPORT") != nullptr &&
        strstr(endpoints, "://") == nullptr) {
        error_set(error, "sets ETCDCTL_INSECURE_TRANSPORT; remove it, and write https:// in front "
                         "of each endpoint that uses TLS");
        return false;
    }
    char *list = close_up(endpoints);
    add_url(url, list, values[USER], values[PASSWORD]);
    bool valid = url_import_check_hosts(list, strlen(list), error);
    memory_free_secret(list);
    return valid;
}

/* Whether it is a list of addresses that all have etcd's port. */
static bool is_endpoints(const char *text) {
    struct error ignored;
    if (strncmp(text, "http", strlen("http")) != 0 && strchr(text, '/') != nullptr) {
        return false;
    }
    for (const char *at = text;; at++) {
        size_t size = strcspn(at, ",");
        size_t port = strlen(CLIENT_PORT) + (size > 0 && at[size - 1] == '/');
        if (size <= port || strncmp(at + size - port, CLIENT_PORT, strlen(CLIENT_PORT)) != 0) {
            return false;
        }
        at += size;
        if (*at == '\0') {
            return url_import_check_hosts(text, strlen(text), &ignored);
        }
    }
}

/* Adds a list of endpoints, with or without "etcd:" in front. Returns false if it is none. */
static bool add_list(struct url_text *url, const char *text) {
    struct store_url parsed;
    struct error ignored;
    char *list = close_up(text);
    bool is_url = etcd_url_claims(list) &&
                  (strstr(list, ":/") != nullptr || etcd_url_describe(list, &parsed, &ignored));
    bool is_bare = !is_url && is_endpoints(list);
    if (is_url) {
        url_text_add(url, "%s", list);
    } else if (is_bare) {
        add_url(url, list, nullptr, nullptr);
    }
    memory_free_secret(list);
    return is_url || is_bare;
}

/* Of `etcdctl member list`, `endpoint status` or `endpoint health`. */
static bool is_listing(const char *text) {
    static const char *const signs[] = {", started, ",   "| started |",    "clientURLs",
                                        " is healthy: ", CLIENT_PORT ", ", CLIENT_PORT " |"};
    bool found = false;
    for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++) {
        found = found || strstr(text, signs[i]) != nullptr;
    }
    return found && strncmp(text, "etcd:", strlen("etcd:")) != 0;
}

enum url_import_result etcd_url_import(const struct url_import *paste, struct url_text *url,
                                       struct error *error) {
    if (url_import_runs(paste, "etcdctl") ||
        strncmp(paste->text, "--endpoints", strlen("--endpoints")) == 0 ||
        (paste->command == paste->count &&
         url_import_variable(paste, "ETCDCTL_ENDPOINTS") != nullptr)) {
        return add_command(paste, url, error) ? IMPORT_DONE : IMPORT_BAD;
    }
    if (add_list(url, paste->text)) {
        return IMPORT_DONE;
    }
    if (strstr(paste->text, "ETCD_INITIAL_CLUSTER") != nullptr ||
        (strstr(paste->text, "=http") != nullptr && strstr(paste->text, ":2380") != nullptr &&
         !is_listing(paste->text))) {
        error_set(error, "lists the peer URLs of etcd; use its client URLs, usually on port 2379, "
                         "as in etcd:https://HOST:2379,https://HOST:2379");
        return IMPORT_BAD;
    }
    if (is_listing(paste->text)) {
        error_set(error, "is a listing of etcd's members; keep only their client URLs, as in "
                         "etcd:https://HOST:2379,https://HOST:2379");
        return IMPORT_BAD;
    }
    return IMPORT_FOREIGN;
}
