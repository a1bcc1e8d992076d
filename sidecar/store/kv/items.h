#ifndef GAVEL_STORE_KV_ITEMS_H
#define GAVEL_STORE_KV_ITEMS_H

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
 * take one request; after a conflict, locks.c plans again.
 * - A writer that keeps losing leaves a claim on the lock, and the others wait for it, half of
 *   their lease at most.
 * - A turn can take longer than a lease. So a writer that loses or waits renews its session in the
 *   request that reads the table again.
 * - The epoch includes the cluster's id and the head's create revision, or the Lease's UID. No late
 *   write or copy can bring it back.
 * - A step has 32 changes at most. On etcd, a key for each session and lock leads to the locks of a
 *   dead session.
 */
enum kv_kind {
    ITEM_HEAD,
    ITEM_SESSION,
    ITEM_LOCK,
    ITEM_CLAIM,
    ITEM_BID,
    ITEM_USE,
    ITEM_KINDS,            /* of the table */
    ITEM_KEY = ITEM_KINDS, /* the key of an election or a small record, see kv.h */
};
#define HEAD_TABLE "table"
#define HEAD_TOKEN "token"
#define HEAD_LEFT "left"

constexpr int KV_BIRTH_MAX = 64;
constexpr int KV_TOKEN_SIZE = 24;

/* Starts zeroed. Each object maps names to strings of any bytes, or to null for "there is none". */
struct kv_items {
    json_t *of[ITEM_KEY + 1];
};

/* What is known of a table, or guessed. */
struct kv_view {
    struct kv_items items;
    /* Differs if the table is made again, even with the same text: a revision or a UID. */
    char birth[KV_BIRTH_MAX];
    char version[KV_BIRTH_MAX]; /* for the backend */
    bool drop_managed_fields;   /* for Kubernetes: the next write removes them */
    char server[SERVER_ID_MAX];
};

const char *kv_kind_name(enum kv_kind kind);
/* Whether gavel could have chosen this name. It needs no NUL. */
[[nodiscard]] bool kv_name_is_valid(enum kv_kind kind, const char *name, size_t length);

/* Borrowed; NULL: there is none. */
json_t *kv_item(const struct kv_items *items, enum kv_kind kind, const char *name);
const char *kv_item_text(const struct kv_items *items, enum kv_kind kind, const char *name);
/* Takes the reference. NULL stands for null. */
void kv_items_put(struct kv_items *items, enum kv_kind kind, const char *name, json_t *value);
void kv_items_put_text(struct kv_items *items, enum kv_kind kind, const char *name,
                       const char *text);
/* Copies the items, and deletes those that are null in `changes`. */
void kv_items_apply(struct kv_items *items, const struct kv_items *changes);
/* Copies the items, also those that are null. */
void kv_items_merge(struct kv_items *items, const struct kv_items *more);
[[nodiscard]] bool kv_items_match(const struct kv_items *items, const struct kv_items *expected);
[[nodiscard]] bool kv_items_are_empty(const struct kv_items *items);
void kv_items_drop(struct kv_items *items, enum kv_kind kind);
/* Leaves it zeroed. */
void kv_items_finish(struct kv_items *items);

/* Such texts sort like their numbers. Returns `text`. */
const char *kv_token_format(uint64_t token, char text[KV_TOKEN_SIZE]);
/* Raises *token to the item's number. `item` may be NULL. False: it is damaged. */
[[nodiscard]] bool kv_token_raise(uint64_t *token, const json_t *item);

/* Sets epoch, open and token. The bid of the session `except` is left out. False: damaged. */
[[nodiscard]] bool kv_view_load_head(const struct kv_view *view, uint64_t except,
                                     struct lock_table *table);
/* The item HEAD_TABLE for `table`, whose epoch is a new ID unless it is `old_epoch`. */
json_t *kv_view_format_head(const struct kv_view *view, const struct lock_table *table,
                            uint64_t old_epoch);
void kv_view_load_sessions(const struct kv_view *view, struct lock_table *table);
/* Does nothing if there is no such lock. */
void kv_view_load_lock(const struct kv_view *view, const char *name, struct lock_table *table);
void kv_view_load_locks(const struct kv_view *view, size_t max, struct lock_table *table);

#endif
