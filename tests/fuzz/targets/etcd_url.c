/* etcd store URLs. An accepted one must be complete. Neither the URL as it is shown nor an error
 * may depend on the password. */
#include "store/etcd/url.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_accepted(const struct etcd_url *url) {
    assert(url->count > 0 && url->count <= ETCD_ENDPOINTS_MAX);
    for (size_t i = 0; i < url->count; i++) {
        assert(url->endpoints[i].tls == url->endpoints[0].tls);
        assert(strpbrk(url->endpoints[i].text, "@?# \r\n") == nullptr);
    }
    assert(strlen(url->user) <= ETCD_TEXT_MAX && strlen(url->password) <= ETCD_TEXT_MAX);
    size_t length = strlen(url->prefix);
    assert(length > 0 && length < sizeof url->prefix && url->prefix[length - 1] == '/');
}

/* Changes the letters between the colon after the user and the last @. */
static void change_password(char *text) {
    char *slashes = strstr(text, "//");
    char *at = slashes != nullptr ? strchr(slashes, ':') : nullptr;
    for (const char *end = strrchr(text, '@'); at != nullptr && end != nullptr && at < end; at++) {
        if (*at >= 'g' && *at <= 'z') {
            *at = *at == 'q' ? 'w' : 'q';
        }
    }
}

static void check(char *text) {
    struct etcd_url url;
    struct store_url parsed = {.tls = false}, other = {.tls = false};
    struct error error = {""}, other_error = {""};
    bool valid = etcd_url_parse(text, &url, &error);
    assert(valid == (error.text[0] == '\0'));
    if (valid) {
        check_accepted(&url);
    }
    (void)etcd_url_describe(text, &parsed, &error);
    change_password(text);
    (void)etcd_url_describe(text, &other, &other_error);
    assert(strcmp(parsed.shown, other.shown) == 0 && strcmp(error.text, other_error.text) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *text = strndup((const char *)data, size);
    assert(text != nullptr);
    if (etcd_url_claims(text)) {
        check(text);
    }
    free(text);
    return 0;
}
