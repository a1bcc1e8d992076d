#ifndef GAVEL_STORE_POSTGRES_URL_IMPORT_H
#define GAVEL_STORE_POSTGRES_URL_IMPORT_H

#include "store/url_import.h"

/* Turns the settings of other PostgreSQL clients into a URL. */

/* store_type.import_url: a command line of psql, its PG* variables, or settings as libpq, Npgsql
 * and PDO write them. */
enum url_import_result pg_url_import(const struct url_import *paste, struct url_text *url,
                                     struct error *error);

#endif
