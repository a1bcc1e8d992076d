#ifndef GAVEL_MEMBERS_REGISTRY_SYNC_H
#define GAVEL_MEMBERS_REGISTRY_SYNC_H

#include "members/rule.h"

/* Decides when we exchange records with the store. */

/* Where our record is, and when the store is asked next; see sync.c. */
struct sync {
    size_t cell;      /* CELL_NONE: we have no record */
    int64_t last_ns;  /* when the last beat began */
    int64_t began_ns; /* when the last exchange began */
    bool has_beat;    /* the current or last exchange writes our record */
    bool is_last;     /* the current or last exchange began after group_stop() */
    bool full;        /* there was no cell for us */
    unsigned conflicts, exchanges;
    int64_t address_ns; /* when the last read of a new holder's address was due */

    unsigned failures; /* exchanges that have failed in a row */
    bool refused;      /* the last failure was not just an outage */
    unsigned refusals; /* refusals since the last success, or since the lock last recovered */
    int64_t failing_since_ns, retry_ns;
    struct error problem;

    bool slow;             /* the last exchange was slow */
    int64_t handover_ns;   /* when a lock last began to change hands, or did */
    int64_t busy_until_ns; /* until then, a slow request for a lock makes the store busy */
};

void sync_init(struct sync *sync, const struct group *group);

/* How often we beat while the store is quick. It grows with the number of members. */
int64_t sync_interval_ns(const struct group *group);
/* How often we beat now, which is less often on a busy store. Our next record announces it. */
int64_t sync_current_interval_ns(const struct group *group);
/* Whether requests have been slow lately. Members then leave the store to the locks. */
[[nodiscard]] bool sync_store_is_busy(const struct group *group);
/* A request for a lock has taken this long. */
void sync_lock_took(struct sync *sync, const struct group *group, int64_t took_ns);

/* Requests for a lock work again, so the records may too. */
void sync_lock_recovered(struct sync *sync, const struct group *group);

/* Our record has changed. Unless it is `urgent`, a takeover may go first. */
void sync_soon(const struct group *group, bool urgent);
/* How long sync_soon() may put off an urgent beat. */
int64_t sync_urgent_delay_ns(const struct group *group);
/* Asks for an exchange by this time. `all`: the next one reads every cell. Outside of a step, also
 * wake the group. */
void sync_read_by(const struct group *group, int64_t at_ns, bool all);
/* Asks for an exchange in the next step, even if the store is busy. */
void sync_read_now(const struct group *group);
/* An operator's command has begun. All cells are read, without backing off after a failure. */
void sync_read_for_command(struct sync *sync, const struct group *group);
/* Another member has a new grant, and followers need its address. */
void sync_read_address_soon(struct sync *sync, const struct group *group);
/* A lock has changed hands, or has begun to. */
void sync_note_handover(struct sync *sync, const struct group *group);

/* How long an exchange may take. */
int64_t sync_timeout_ns(const struct group *group);
/* When the next exchange is due. */
int64_t sync_next_exchange_ns(const struct group *group);
/* Begins the exchange, and sets the batch's use and timeout. Returns the cell for our beat, or
 * CELL_NONE if none is due. `unsaved`: the history has something to write. */
size_t sync_begin_exchange(struct sync *sync, struct roster *roster, const struct group *group,
                           bool unsaved, struct store_batch *batch);
/* Lets a beat also delete the records that nobody needs any more. Call it after other replaces. */
void sync_clean_up(struct roster *roster, const struct group *group);
/* These end the exchange. */
void sync_exchange_succeeded(struct sync *sync, struct roster *roster, const struct group *group);
void sync_exchange_failed(struct sync *sync, struct roster *roster, const struct group *group,
                          bool refused, const char *problem);

#endif
