/* Appends text, quoted values and keys to a statement. */
#include "base/memory.h"
#include "store/postgres/sql/sql_parts.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void reserve(struct pg_sql *sql, size_t more) {
    if (sql->length + more + 1 > sql->capacity) {
        sql->capacity = (sql->length + more + 1) * 2;
        sql->text = memory_grow(sql->text, sql->capacity, 1);
    }
}

void pg_sql_add(struct pg_sql *sql, const char *format, ...) {
    char *text = NULL;
    va_list arguments;
    va_start(arguments, format);
    int length = vasprintf(&text, format, arguments);
    va_end(arguments);
    if (length < 0) {
        abort(); /* out of memory */
    }
    reserve(sql, (size_t)length);
    memcpy(sql->text + sql->length, text, (size_t)length + 1);
    sql->length += (size_t)length;
    free(text);
}

/* E'...' does not depend on standard_conforming_strings. */
void pg_sql_literal(struct pg_sql *sql, const char *text) {
    pg_sql_add(sql, "E'");
    reserve(sql, 2 * strlen(text));
    for (; *text != '\0'; text++) {
        if (*text == '\'' || *text == '\\') {
            sql->text[sql->length++] = *text;
        }
        sql->text[sql->length++] = *text;
    }
    sql->text[sql->length] = '\0';
    pg_sql_add(sql, "'");
}

void pg_sql_identifier(struct pg_sql *sql, const char *name) {
    pg_sql_add(sql, "\"");
    reserve(sql, 2 * strlen(name));
    for (; *name != '\0'; name++) {
        if (*name == '"') {
            sql->text[sql->length++] = '"';
        }
        sql->text[sql->length++] = *name;
    }
    sql->text[sql->length] = '\0';
    pg_sql_add(sql, "\"");
}

void pg_sql_key_is(struct pg_sql *sql, const struct pg_key *key) {
    pg_sql_add(sql,
               "lock_classid = %" PRIu32 "::oid AND lock_objid = %" PRIu32
               "::oid AND lock_objsubid = %u",
               key->classid, key->objid, key->objsubid);
}
