#ifndef GAVEL_STORE_POSTGRES_SQL_SQL_CONSTANTS_H
#define GAVEL_STORE_POSTGRES_SQL_SQL_CONSTANTS_H

/* The constants that the files in statements/ may name. */

#include "election/reply.h"
#include "store/lock_step.h"
#include "store/postgres/sql/sql.h"
#include "store/records.h"

constexpr int PG_ANNOUNCE_SIDECARS_MAX = 7;
constexpr int PG_RECORD_READ_MAX = STORE_RECORD_TEXT_MAX + 1; /* shows that a record is too long */

/* The rows of a namespace in gavel_lock. The header is part 0. */
constexpr int PG_SESSION_PARTS = 32;
constexpr int PG_LOCK_PARTS = 1024;
constexpr int PG_LAST_PART = PG_SESSION_PARTS + PG_LOCK_PARTS;

constexpr int PG_ITEM_MAX = 24000; /* characters; more than a lock with all holders and waiters */
#define PG_TURN_CHANNEL "gavel_turn_" /* a session's ID follows */
#define PG_TEXT_OF(number) #number
#define PG_SESSION_WITH_LEASE(ms) "0 " PG_TEXT_OF(ms) " "
#define PG_DAMAGED_SESSION PG_SESSION_WITH_LEASE(LOCK_LEASE_MAX_MS)

#endif
