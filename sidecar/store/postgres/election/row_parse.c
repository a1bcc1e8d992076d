#include "store/postgres/election/row_parse.h"

#include "base/parse.h"

#include <stdlib.h>
#include <string.h>

struct pg_stamp pg_row_parse_stamp(const PGresult *result, int row) {
    struct pg_stamp stamp;
    char *rest = nullptr;
    stamp.revision = (uint32_t)strtoul(pg_value(result, row, "stamp"), &rest, 10);
    stamp.activity = strtoll(rest, nullptr, 10);
    return stamp;
}

struct lock_row pg_row_parse(const PGresult *result, int row) {
    struct lock_row found = {.revision = pg_row_parse_stamp(result, row).revision,
                             .clean = pg_is_true(pg_value(result, row, "clean")),
                             .late = pg_is_true(pg_value(result, row, "late"))};
    const char *nonce = pg_value(result, row, "nonce");
    if (found.revision != 0 && parse_hex(nonce, strlen(nonce), found.nonce, NONCE_BYTES)) {
        found.token = strtoull(pg_value(result, row, "token"), nullptr, 10);
    }
    return found;
}
