/* Input: a connection string, perhaps of several lines. It becomes a URL without blanks that was
 * not cut short, or it is refused with a message. */
#include "base/memory.h"
#include "store/store.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct error error = {.text = ""};
    char *text = strndup((const char *)data, size);
    require(text != nullptr);
    char *url = store_url_from_text(text, &error);
    if (url == nullptr) {
        require(error.text[0] != '\0');
    } else {
        struct store_url parsed;
        require(!url_import_has_blanks(url));
        require(strlen(url) + 1 < 4 * strlen(text) + STORE_FORMS_MAX);
        require(store_show_url(url, &parsed) != nullptr);
    }
    memory_free_secret(url);
    free(text);
    return 0;
}
