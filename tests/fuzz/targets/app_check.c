/* The URL of --app-check. If gavel accepts it, libcurl must see a host that is this one, too. */
#include "config/app_check.h"

#include <curl/curl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void require_local(const char *url) {
    char *host = nullptr, *scheme = nullptr;
    CURLU *parts = curl_url();
    require(curl_url_set(parts, CURLUPART_URL, url, CURLU_DISALLOW_USER | CURLU_PATH_AS_IS) ==
            CURLUE_OK);
    require(curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK);
    require(curl_url_get(parts, CURLUPART_SCHEME, &scheme, 0) == CURLUE_OK);
    require(strcmp(scheme, "http") == 0);
    require(strcmp(host, "localhost") == 0 || strcmp(host, "[::1]") == 0 ||
            strncmp(host, "127.", 4) == 0);
    curl_free(host);
    curl_free(scheme);
    curl_url_cleanup(parts);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct error error = {""};
    char *url = malloc(size + 1); /* exact-size, for AddressSanitizer */
    require(url != nullptr);
    memcpy(url, data, size);
    url[size] = '\0';
    if (app_check_allows(url, &error)) {
        require_local(url);
    } else {
        require(error.text[0] != '\0');
    }
    free(url);
    return 0;
}
