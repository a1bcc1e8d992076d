#ifndef GAVEL_ELECTION_SHORTCUTS_H
#define GAVEL_ELECTION_SHORTCUTS_H

#include "election/lease.h"
#include "election/reply.h"

/*
 * Shortens the wait of a new grant. For that, a candidate keeps "notes" about the last grant, and
 * shortcuts.c explains why that is safe. All but the own note are for a lock that belongs to a
 * connection. Memory is the caller's; zeroed means that nothing is known. Times are BOOTTIME, and
 * `wait_ns` is W.
 */

/* The grant that we have lost, and before which no lease of another replica can still run. */
struct own_note {
    uint64_t token; /* 0: there is no such note */
    unsigned char nonce[NONCE_BYTES];
    uint32_t revision;          /* of the row, after our last write */
    int64_t end_us;             /* on Redis, that write has recorded at least this end */
    char server[SERVER_ID_MAX]; /* last to confirm the grant */
    bool standalone;            /* see store_reply.standalone */
    struct lease lease;         /* while it would still run; zeroed: it is over, or doesn't count */
    bool app_works;             /* the attached application has not confirmed that it has stopped */
    bool terminated;            /* see store_reply.terminated */
};

/* What we have seen while one revision of the row was on one server. */
struct row_notes {
    struct lock_row row;
    char server[SERVER_ID_MAX];
    int64_t free_ns;         /* arrival of the first reply that showed the lock free; 0: none */
    int64_t activity;        /* the holder's last message; 0: not known */
    int64_t silent_from_ns;  /* arrival of the first reply that showed this activity */
    int64_t silent_until_ns; /* when we sent the last request that still found it */
};

struct shortcut_notes {
    struct own_note own;
    struct row_notes seen;
};

/* What the notes prove for a new grant. */
struct shortcut {
    int64_t wait_end_ns; /* NEVER_NS: nothing */
    bool comeback;
};

/* --- The holder --- */

/* Like lease_extend() for a YES that arrives `now`, but only a write to the row starts a lease. */
void shortcuts_extend_lease(struct lease *lease, const struct store_reply *reply,
                            struct instant now, int64_t good_for_ns);

/* --- Taking notes --- */

/* Call it before each event. Once the own note's lease has ended by either clock, that note only
 * counts on a standalone server. */
void shortcuts_check_clocks(struct shortcut_notes *notes, struct instant now);
/* We no longer want to lead. */
void shortcuts_give_up(struct shortcut_notes *notes);
/* The application has stopped working under `token`. True if the own note was waiting for that. */
[[nodiscard]] bool shortcuts_app_done(struct shortcut_notes *notes, uint64_t token);
/* Learns from a NO to an acquire. */
void shortcuts_look(struct shortcut_notes *notes, const struct store_reply *reply,
                    int64_t arrived_ns);

/* --- Using them --- */

/* For each YES to an acquire. Erases all notes. Our own last yes expires at `answers_end_ns`. */
struct shortcut shortcuts_redeem(struct shortcut_notes *notes, const struct store_reply *reply,
                                 int64_t wait_ns, int64_t answers_end_ns);

/* Whether our own note is about the grant in this row, and our application has stopped. */
[[nodiscard]] bool shortcuts_own_fits(const struct own_note *own, const struct lock_row *row);
/* Whether a standalone server still has the row as we wrote it. */
[[nodiscard]] bool shortcuts_is_our_last_write(const struct own_note *own,
                                               const struct lock_row *row, const char *server);
/* Whether the reply shows the row that `seen` is about, on the same server and connection. */
[[nodiscard]] bool shortcuts_row_is_unchanged(const struct row_notes *seen,
                                              const struct store_reply *reply);
/* Whether the silent note is complete. */
[[nodiscard]] bool shortcuts_holder_was_silent(const struct row_notes *seen, int64_t wait_ns);

#endif
