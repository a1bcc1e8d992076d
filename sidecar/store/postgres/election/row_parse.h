#ifndef GAVEL_STORE_POSTGRES_ELECTION_ROW_PARSE_H
#define GAVEL_STORE_POSTGRES_ELECTION_ROW_PARSE_H

#include "store/postgres/connection/link.h"

/* Reads what election/shortcuts.h needs from a result: the row, and the activity of its holder. */

/* From the columns token, nonce, clean and stamp. Its token is 0 if one of them is unusable. */
struct lock_row pg_row_parse(const PGresult *result, int row);

/* The column stamp, from statements/common.sql. Zero means "not known". */
struct pg_stamp {
    uint32_t revision;
    int64_t activity;
};
struct pg_stamp pg_row_parse_stamp(const PGresult *result, int row);

#endif
