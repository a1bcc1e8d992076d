/* Redis store URLs. An accepted URL must be complete and within its bounds; the error for a refused
 * one must not contain the password. */
#include "store/redis/foreign_params.h"
#include "store/redis/url.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static bool terminated(const char *text, size_t size) {
    return memchr(text, '\0', size) != nullptr;
}

static void check_accepted(const struct redis_url *url) {
    require(terminated(url->user, sizeof url->user) &&
            terminated(url->password, sizeof url->password));
    require(terminated(url->host, sizeof url->host) && terminated(url->path, sizeof url->path));
    require(terminated(url->master, sizeof url->master));
    require(url->database <= 999999999);
    require(!(url->local && url->tls) && !(url->local && url->sentinel));
    require(url->local == (url->path[0] != '\0'));
    require(url->sentinel == (url->master[0] != '\0'));
    require(url->sentinel == (url->sentinel_count > 0));
    require(url->sentinel_count <= REDIS_SENTINELS_MAX);
    for (size_t i = 0; i < url->sentinel_count; i++) {
        require(terminated(url->sentinels[i].host, sizeof url->sentinels[i].host));
        require(url->sentinels[i].host[0] != '\0' && url->sentinels[i].port != 0);
    }
    if (!url->local && !url->sentinel) {
        require(url->host[0] != '\0' && url->port != 0);
    }
}

/* Changing letters of the password must not change the error. Without an @ there is none, and what
 * follows a ? or # are parameters. */
static void check_error(const char *text, const struct error *error) {
    const char *slashes = strstr(text, "://");
    char *other = strdup(text);
    struct redis_url url;
    struct error again = {""};
    require(other != nullptr);
    char *colon = slashes == nullptr ? nullptr : strchr(other + (slashes + 3 - text), ':');
    const char *ends = colon != nullptr && strchr(colon, '@') != nullptr ? "@" : "?#";
    for (char *at = colon; at != nullptr && *at != '\0' && strchr(ends, *at) == nullptr; at++) {
        if (*at >= 'g' && *at <= 'z') {
            *at = *at == 'q' ? 'w' : 'q';
        }
    }
    if (colon != nullptr && !redis_url_parse(other, &url, &again)) {
        require(strcmp(again.text, error->text) == 0);
    }
    free(other);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct redis_url url;
    struct error error = {""};
    char *text = malloc(size + 1);
    require(text != nullptr);
    memcpy(text, data, size);
    text[size] = '\0';
    if (redis_url_parse(text, &url, &error)) {
        require(redis_url_claims(text));
        check_accepted(&url);
        struct url_ignored ignored;
        redis_foreign_params_find(text, &url, &ignored);
        require(terminated(ignored.text, sizeof ignored.text));
    } else {
        require(strstr(error.text, "store URL") != nullptr);
        check_error(text, &error);
    }
    free(text);
    return 0;
}
