#ifndef GAVEL_STORE_LOCK_TEXT_H
#define GAVEL_STORE_LOCK_TEXT_H

#include "base/parse.h"
#include "store/lock_table.h"

/*
 * The items of a table of locks as text, for stores that keep text. An ID is 16 hex digits.
 *
 *     session   BEAT LEASE_MS IDENTITY
 *     lock      SLOTS, then " SLOT:ID:SINCE_MS" for each holder and " ID" for each waiter
 *
 * The parsers need no NUL. The texts that are returned are to be released with free().
 */

constexpr int LOCK_ID_DIGITS = 16;

/* Writes a NUL too. Returns `text`. */
const char *lock_id_format(uint64_t id, char text[LOCK_ID_DIGITS + 1]);
/* 0 is not valid. */
[[nodiscard]] bool lock_id_parse(const char *text, size_t length, uint64_t *id);

char *lock_session_format(const struct lock_session *session);
[[nodiscard]] bool lock_session_parse(struct lock_session *session, const char *text,
                                      size_t length);

char *lock_entry_format(const struct lock_entry *entry);
/* On failure, the entry is `damaged` and has no users. */
[[nodiscard]] bool lock_entry_parse(struct lock_entry *entry, const char *text, size_t length);

/* These add items that have two lines each: the ID or name, and the text. A lock whose name is not
 * valid is skipped. */
[[nodiscard]] bool lock_sessions_parse(struct lock_table *table, struct span lines);
void lock_entries_parse(struct lock_table *table, struct span lines);

#endif
