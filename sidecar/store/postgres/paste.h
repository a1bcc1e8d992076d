#ifndef GAVEL_STORE_POSTGRES_PASTE_H
#define GAVEL_STORE_POSTGRES_PASTE_H

#include "store/url_paste.h"

/* store_type.from_paste: a command line of psql, its PG* variables, or settings as libpq, Npgsql
 * and PDO write them. */
enum paste_result pg_from_paste(const struct paste *paste, struct url_text *url,
                                struct error *error);

#endif
