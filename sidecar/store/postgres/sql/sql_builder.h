#ifndef GAVEL_STORE_POSTGRES_SQL_SQL_BUILDER_H
#define GAVEL_STORE_POSTGRES_SQL_SQL_BUILDER_H

#include "store/postgres/sql/sql.h"

/* What the compiled statements call to append their text and values, see statements/README.md. */

/* With the macros that fill the structs, these make sure that each value is set, and has its type.
 */
#pragma GCC diagnostic error "-Woverride-init"
#pragma GCC diagnostic error "-Wint-conversion"
#pragma GCC diagnostic error "-Wincompatible-pointer-types"
#ifndef __clang__
#pragma GCC diagnostic error "-Woverride-init-side-effects"
#endif

/* A piece of a statement's own text. Needless spaces at the joint are left out. */
void pg_sql_text(struct pg_sql *sql, const char *text);
void pg_sql_append(struct pg_sql *sql, const struct pg_sql *other);

void pg_sql_literal(struct pg_sql *sql, const char *text);
void pg_sql_literal_or_null(struct pg_sql *sql, const char *text);
void pg_sql_identifier(struct pg_sql *sql, const char *name);
/* Only lowercase letters, digits and underscores. */
void pg_sql_word(struct pg_sql *sql, const char *word);
/* No quote and no backslash. */
void pg_sql_quoted_word(struct pg_sql *sql, const char *word);
void pg_sql_int(struct pg_sql *sql, int64_t number);
void pg_sql_quoted_int(struct pg_sql *sql, int64_t number);
void pg_sql_bool(struct pg_sql *sql, bool value);
void pg_sql_key(struct pg_sql *sql, const struct pg_key *key);

/* The elements of an array. Zero-initialize it, and free it when done. */
struct pg_array {
    struct pg_sql elements;
};
void pg_array_add_int(struct pg_array *array, int64_t number);
void pg_array_add_word(struct pg_array *array, const char *word);
void pg_array_free(struct pg_array *array);
void pg_sql_array(struct pg_sql *sql, const struct pg_array *array);

#endif
