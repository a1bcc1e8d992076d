#ifndef GAVEL_STORE_CAS_ITEMS_H
#define GAVEL_STORE_CAS_ITEMS_H

#include "store/lock_table.h"

#include <jansson.h>

/*
 * A table of named locks as items of text, each of which a server can compare and replace.
 *
 *     head     table     "gavel1 ID OPENED". It is open if OPENED is its epoch
 *              token     the counter, in a fixed number of digits
 *              left      a random ID, new whenever a session is deleted
 *     session  ID        see lock_text.h
 *     lock     NAME      the same
 *     claim    NAME      "PAUSE_MS ID": a writer that keeps losing asks the others to wait
 *     bid      ID        a session's part of the counter, if the table is always read whole
 *     use      ID/NAME   empty; if it is not, these lead to the locks of a dead session
 *
 * They are keys in etcd, and annotations on Kubernetes. A free name, a release and a renewal each
 * take one request; after a conflict, named_locks.c plans again.
 * - A writer that keeps losing leaves a claim on the lock, and the others wait for it, half of
 *   their lease at most.
 * - A turn can take longer than a lease. So a writer that loses or waits renews its session in the
 *   request that reads the table again.
 * - The epoch includes the cluster's id and the head's create revision, or the Lease's UID. No late
 *   write or copy can bring it back.
 * - A step has 32 changes at most. On etcd, a key for each session and lock leads to the locks of a
 *   dead session.
 */
enum cas_kind {
    ITEM_HEAD,
    ITEM_SESSION,
    ITEM_LOCK,
    ITEM_CLAIM,
    ITEM_BID,
    ITEM_USE,
    ITEM_KINDS,
};
#define HEAD_TABLE "table"
#define HEAD_TOKEN "token"
#define HEAD_LEFT "left"

#define CAS_BIRTH_MAX 64
#define CAS_TOKEN_SIZE 24

/* Starts zeroed. Each object maps names to strings of any bytes, or to null for "there is none". */
struct cas_items {
    json_t *of[ITEM_KINDS];
};

/* What is known of a table, or guessed. */
struct cas_view {
    struct cas_items items;
    /* Differs if the table is made again, even with the same text: a revision or a UID. */
    char birth[CAS_BIRTH_MAX];
    char version[CAS_BIRTH_MAX]; /* for the backend */
    char server[SERVER_ID_MAX];
};

const char *cas_kind_name(enum cas_kind kind);
/* Whether gavel could have chosen this name. It needs no NUL. */
bool cas_name_is_valid(enum cas_kind kind, const char *name, size_t length);

/* Borrowed; NULL: there is none. */
json_t *cas_item(const struct cas_items *items, enum cas_kind kind, const char *name);
const char *cas_item_text(const struct cas_items *items, enum cas_kind kind, const char *name);
/* Takes the reference. NULL stands for null. */
void cas_items_put(struct cas_items *items, enum cas_kind kind, const char *name, json_t *value);
void cas_items_put_text(struct cas_items *items, enum cas_kind kind, const char *name,
                        const char *text);
/* Copies the items, and deletes those that are null in `changes`. */
void cas_items_apply(struct cas_items *items, const struct cas_items *changes);
bool cas_items_match(const struct cas_items *items, const struct cas_items *expected);
bool cas_items_are_empty(const struct cas_items *items);
void cas_items_drop(struct cas_items *items, enum cas_kind kind);
/* Leaves it zeroed. */
void cas_items_finish(struct cas_items *items);

/* Such texts sort like their numbers. Returns `text`. */
const char *cas_token_format(uint64_t token, char text[CAS_TOKEN_SIZE]);
/* Raises *token to the item's number. `item` may be NULL. False: it is damaged. */
bool cas_token_raise(uint64_t *token, const json_t *item);

/* Sets epoch, open and token. The bid of the session `except` is left out. False: damaged. */
bool cas_view_load_head(const struct cas_view *view, uint64_t except, struct lock_table *table);
/* The item HEAD_TABLE for `table`, whose epoch is a new ID unless it is `old_epoch`. */
json_t *cas_view_format_head(const struct cas_view *view, const struct lock_table *table,
                             uint64_t old_epoch);
void cas_view_load_sessions(const struct cas_view *view, struct lock_table *table);
/* Does nothing if there is no such lock. */
void cas_view_load_lock(const struct cas_view *view, const char *name, struct lock_table *table);
void cas_view_load_locks(const struct cas_view *view, size_t max, struct lock_table *table);

#endif
