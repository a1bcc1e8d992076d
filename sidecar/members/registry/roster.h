#ifndef GAVEL_MEMBERS_REGISTRY_ROSTER_H
#define GAVEL_MEMBERS_REGISTRY_ROSTER_H

#include "members/registry/record.h"
#include "store/cache.h"

/*
 * This sidecar's copy of the members' records, and the batch that updates it. Each record has a
 * fixed place, a cell, so no list of them is needed. Cells fill up from the front, and an ordinary
 * exchange reads only those in use and a few more. Pure: times are BOOTTIME, from the caller.
 *
 * A cell is claimed by compare-and-swap. Every 16th batch reads all cells, as does the one after
 * somebody has come or gone. A member is gone when this sidecar has itself seen its record
 * unchanged for three of its intervals, outages apart. Only --for depends on the clocks of
 * different hosts.
 */
constexpr int MEMBERS_MAX = 64;
constexpr int PAUSES_MAX = 32;
constexpr int HISTORY_MAX = 20;
constexpr int GONE_INTERVALS = 3;

enum {
    CELL_MEMBERS = 0,
    CELL_PAUSES = CELL_MEMBERS + MEMBERS_MAX,
    CELL_HISTORY = CELL_PAUSES + PAUSES_MAX,
    CELL_TRANSFER = CELL_HISTORY + HISTORY_MAX,
    CELL_COUNT,
    CELL_NONE = CELL_COUNT,
};

/* A member's record, and what we have observed of it. */
struct member {
    struct member_record record;
    uint64_t hash; /* of its identity */
    int64_t first_seen_ns;
    int64_t record_ns;     /* when we first saw its current record */
    int64_t alive_ns;      /* it has certainly beaten after this; 0: we have not seen it beat */
    int64_t same_since_ns; /* we have seen no fault and no change of its condition since this */
    int64_t led_twice_ns;  /* its last two records, both later than this, say that it leads; or 0 */
    bool late;             /* its beat is overdue */
    bool gone;
    bool long_gone; /* gone for one more interval: a fault can begin so long after a beat */
    bool replaced;  /* a record with the same identity has beaten later, even if it is gone now */
    bool hidden;    /* it is ours, or a record with the same identity has beaten later */
    bool twin;      /* another running sidecar has its identity */
    bool declined;  /* it did not take over, and has not beaten since */
};

/* What a record that exists says. */
struct cell {
    bool damaged;       /* it cannot be replaced, and has no text */
    bool valid;         /* the text was parsed */
    int64_t changed_ns; /* when we first saw this text */
    int64_t unseen_ns;  /* when the last exchange began that did not show this text */
    union {
        struct member member;
        struct pause_record pause;
        struct leader_record leader;
        struct transfer_record transfer;
    };
};

struct roster {
    uint64_t own_hash; /* of our identity */
    struct cached_record cache[CELL_COUNT];
    struct cell *cells[CELL_COUNT];           /* NULL: no record */
    const struct member *others[MEMBERS_MAX]; /* those that are neither gone nor hidden */
    size_t other_count;
    size_t pause_count; /* cells in use */
    /* When the last successful exchange began, and the last one that read all cells; 0: never. */
    int64_t read_ns, read_all_ns;
    bool reshaped;             /* the last exchange found a member or pause that has come or gone */
    struct exchange *exchange; /* NULL: none is being built or in flight */
};

void roster_init(struct roster *roster, uint64_t own_hash);
void roster_finish(struct roster *roster);

/* An exchange: begin, any replaces, roster_batch(), and one of the two ends. */
void roster_begin(struct roster *roster, int64_t now_ns, bool all);
/* Replaces the cell if it is unchanged; NULL deletes it. Only the first call for a cell counts. */
void roster_replace(struct roster *roster, size_t cell, const char *text);
[[nodiscard]] bool roster_is_replacing(const struct roster *roster, size_t cell);
/* Sets the batch's records and count. They stay valid until the exchange ends. */
void roster_batch(struct roster *roster, struct store_batch *batch);
/* Takes the results. Members could not beat during `outage_ns`, so that time doesn't count. */
void roster_succeeded(struct roster *roster, int64_t now_ns, int64_t outage_ns);
void roster_failed(struct roster *roster);
/* We have stepped down for this member, but it has not taken over. */
void roster_note_declined(struct roster *roster, uint64_t hash);

/* The cell if its text is valid, else NULL. */
const struct cell *roster_valid(const struct roster *roster, size_t cell);
/* One of `others`; NULL: none. */
const struct member *roster_find(const struct roster *roster, uint64_t hash);
/* The request for a transfer, unless it has ended or is for a grant before `token`. */
const struct cell *roster_transfer(const struct roster *roster, uint64_t token, int64_t now_ns);
/* The cell's pause if it is in force, else NULL. */
const struct pause_record *roster_pause(const struct roster *roster, size_t cell, int64_t real_ns);
[[nodiscard]] bool roster_is_paused(const struct roster *roster, const char *identity,
                                    const char *election, int64_t real_ns);

#endif
