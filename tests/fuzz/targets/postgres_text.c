/* Input: a store URL, then the error message of a failed connection, from libpq or the server.
 * gavel's own message must be one printable line. */
#include "store/postgres/connection/failure.h"
#include "store/postgres/connection/route.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_line(const char *text, size_t size) {
    require(memchr(text, '\0', size) != nullptr);
    for (; *text != '\0'; text++) {
        require((unsigned char)*text >= ' ' && *text != 0x7f);
    }
}

static void check_failure(const char *message) {
    char state[PG_SQLSTATE_MAX];
    char text[PG_TEXT_MAX];
    const char *fix = nullptr;
    pg_copy_line(text, sizeof text, pg_failure_parse(message, state));
    if (state[0] != '\0') {
        require(strlen(state) == PG_SQLSTATE_MAX - 1);
        require(pg_failure_from_sqlstate(state) <= PG_FAILURE_OTHER);
    }
    check_line(text, sizeof text);
    pg_failure_from_message(text, &fix);
    require(fix != nullptr);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *text = malloc(size + 1);
    require(text != nullptr);
    memcpy(text, data, size);
    text[size] = '\0';
    char *message = text;
    const char *url = strsep(&message, "\n");
    struct error error = {""};
    struct store_url parsed;
    if (!pg_url_parse(url, &parsed, &error)) {
        require(error.text[0] != '\0');
    }
    if (message != nullptr) {
        check_failure(message);
    }
    free(text);
    return 0;
}
