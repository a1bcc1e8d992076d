#ifndef GAVEL_STORE_POSTGRES_LOCKS_RECORDS_NAMED_REPLY_H
#define GAVEL_STORE_POSTGRES_LOCKS_RECORDS_NAMED_REPLY_H

#include "store/lock_table.h"

#include <libpq-fe.h>

/* Reads the results that sql_named_locks.h describes. False: gavel's statements can't have returned
 * this. No I/O. */
[[nodiscard]] bool pg_named_read_epoch(struct lock_step *step, const PGresult *epoch);
[[nodiscard]] bool pg_named_read_verdict(struct lock_step *step, const PGresult *verdict);
/* Adds to `table`. Items whose keys gavel can't have written are left out. */
[[nodiscard]] bool pg_named_read_items(struct lock_table *table, const PGresult *items);
/* Tries the step on the items of a look. True: it would alter no lock, and has its results, apart
 * from a survey. False: it must be sent as a write. */
[[nodiscard]] bool pg_named_read_look(struct lock_step *step, const PGresult *items,
                                      int64_t now_us);
/* Decodes the key of a lock, which is also the payload of a notification. */
[[nodiscard]] bool pg_named_read_name(const char *key, char name[LOCK_NAME_MAX + 1]);

#endif
