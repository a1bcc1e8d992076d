#ifndef GAVEL_STORE_LOCK_TABLE_H
#define GAVEL_STORE_LOCK_TABLE_H

#include "base/list.h"
#include "store/lock_step.h"

/*
 * A table of named locks in memory, and the rules of a step. Pure, except that it allocates.
 *
 * A store loads the table, or as much of it as the step names, calls lock_table_step(), and writes
 * back what is `changed`, provided that nobody has changed what it has loaded. A zeroed table is a
 * missing one.
 */
struct lock_session {
    struct list_link link;
    uint64_t id, beat;
    int64_t lease_ms; /* 0: dead, and partly removed */
    bool changed, deleted;
    char identity[IDENTITY_MAX + 1];
};

/* A session's slot in a lock, or its place among the waiters. */
struct lock_user {
    uint64_t session;
    int64_t since_ms; /* of a holder, for people */
    int slot;         /* LOCK_WAITER: none */
};
constexpr int LOCK_WAITER = -1;

struct lock_entry {
    struct list_link link;
    const char *name;
    unsigned slots;
    bool changed; /* without users, it is to be deleted */
    bool damaged;
    struct lock_user *users; /* waiters are in the order of their arrival */
    size_t user_count;
};

struct lock_table {
    uint64_t epoch; /* 0: missing */
    bool open;
    bool changed;   /* epoch, open or server */
    uint64_t token; /* the largest so far */
    int64_t tick;   /* of the clock when `token` was made */
    char server[SERVER_ID_MAX];

    struct list sessions, entries;
    size_t session_count; /* a store adds those that it has not loaded */
    bool partial;         /* some locks are not loaded, so a removal only marks its session */
    bool merged;          /* from the nodes that answer, so it may lack a beat seen before */
    void *by_name;        /* private */
};

/* What a step takes from the place where it runs. */
struct lock_site {
    const char *server;   /* empty: not known, so never compared */
    const char *identity; /* of a new session */
    int64_t now_us;       /* since 1970 */
    uint64_t new_epoch;   /* not 0, and never used before */
    size_t items_max;     /* sessions, holders and waiters together; 0: no limit */
    /* A lock lists so many waiters with a fresh beat, and one more that `returns`. So a session
     * that was just served can't keep the others out. 0: no limit. */
    size_t waiters_max;
    /* A slot has become free for this waiter. May be NULL. */
    void (*turn)(void *context, uint64_t session, const char *name);
    void *context;
};

/* Sets the results of the step and its changes, apart from `wakes`. */
void lock_table_step(struct lock_table *table, struct lock_step *step,
                     const struct lock_site *site);

/* NULL: there is none. */
struct lock_session *lock_table_session(const struct lock_table *table, uint64_t id);
struct lock_entry *lock_table_entry(const struct lock_table *table, const char *name);
/* These return the new item. For a name that exists, it is the old one. */
struct lock_session *lock_table_add_session(struct lock_table *table, uint64_t id);
struct lock_entry *lock_table_add_entry(struct lock_table *table, const char *name);
void lock_entry_add_user(struct lock_entry *entry, struct lock_user user);

/* By the wall clock alone: whether its beat is within its lease of this time. */
[[nodiscard]] bool lock_session_is_fresh(const struct lock_session *session, int64_t now_us);
/* Whether this session waits, and a free slot is kept for it. */
[[nodiscard]] bool lock_entry_is_turn_of(const struct lock_entry *entry, uint64_t session);

/* For a table that stays in memory: frees what is deleted, and clears each `changed`. */
void lock_table_settle(struct lock_table *table);
/* Leaves it zeroed. */
void lock_table_finish(struct lock_table *table);

#endif
