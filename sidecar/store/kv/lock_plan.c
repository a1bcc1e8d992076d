#include "store/kv/lock_plan.h"

#include "store/lock_text.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int USE_SIZE = LOCK_ID_DIGITS + 1 + LOCK_NAME_MAX + 1;
constexpr int BUSY_PART = 20; /* a session is busy for this part of its lease after a beat */

struct work {
    const struct kv_plan *plan;
    const struct kv_items *known;
    struct kv_txn *txn;
    struct lock_table table;
    struct kv_items uses; /* of dead sessions, which this step deletes */
    bool unread;          /* a lock that they name, or the sessions of waiters */
};

static bool names_session(const char *text, uint64_t session) {
    char id[LOCK_ID_DIGITS + 1];
    return text != nullptr && strstr(text, lock_id_format(session, id)) != nullptr;
}

static bool is_stored(const struct work *work, uint64_t session) {
    char id[LOCK_ID_DIGITS + 1];
    return kv_item(work->known, ITEM_SESSION, lock_id_format(session, id)) != nullptr;
}

bool kv_view_has_user(const struct kv_view *view, const char *name, uint64_t session) {
    return names_session(kv_item_text(&view->items, ITEM_LOCK, name), session);
}

bool kv_view_has_beat(const struct kv_view *view, const struct lock_step *step) {
    struct lock_table table = {.epoch = 0};
    kv_view_load_sessions(view, &table);
    const struct lock_session *session = lock_table_session(&table, step->session);
    bool has = session != nullptr && session->lease_ms != 0 && session->beat == step->attempt &&
               kv_view_load_head(view, 0, &table) && table.epoch == step->epoch;
    lock_table_finish(&table);
    return has;
}

void kv_txn_finish(struct kv_txn *txn) {
    kv_items_finish(&txn->renewal.expected);
    kv_items_finish(&txn->renewal.changes);
    kv_items_finish(&txn->expected);
    kv_items_finish(&txn->changes);
    kv_items_finish(&txn->claims);
    kv_items_finish(&txn->reads);
    *txn = (struct kv_txn){.bid = 0};
}

/* --- What to read ----------------------------------------------------------------------------- */

static void read_lock(struct kv_txn *txn, const char *name) {
    kv_items_put(&txn->reads, ITEM_LOCK, name, nullptr);
    kv_items_put(&txn->reads, ITEM_CLAIM, name, nullptr);
}

static void read_step(const struct lock_step *step, struct kv_txn *txn) {
    char id[LOCK_ID_DIGITS + 1];
    kv_items_put(&txn->reads, ITEM_HEAD, HEAD_TABLE, nullptr);
    kv_items_put(&txn->reads, ITEM_HEAD, HEAD_TOKEN, nullptr);
    kv_items_put(&txn->reads, ITEM_HEAD, HEAD_LEFT, nullptr);
    if (step->session != 0) {
        kv_items_put(&txn->reads, ITEM_SESSION, lock_id_format(step->session, id), nullptr);
    }
    for (size_t i = 0; i < step->change_count; i++) {
        read_lock(txn, step->changes[i].name);
    }
    txn->sessions =
        step->survey || step->removal_count > 0 || (step->session != 0 && step->confirmed == 0);
    txn->removals = step->removals;
    txn->removal_count = step->removal_count;
}

static bool is_being_removed(const struct work *work, const char *use) {
    const struct lock_step *step = work->plan->step;
    uint64_t id;
    (void)lock_id_parse(use, LOCK_ID_DIGITS, &id);
    const struct lock_session *session = lock_table_session(&work->table, id);
    for (size_t i = 0; session != nullptr && i < step->removal_count; i++) {
        if (step->removals[i].session == id &&
            (session->lease_ms == 0 || session->beat == step->removals[i].beat)) {
            return true;
        }
    }
    return false;
}

/* The uses were read together with their session, which can add none without a new beat. */
static void load_named_locks(struct work *work) {
    const struct kv_plan *plan = work->plan;
    assert(plan->step->change_count < plan->layout->names_max);
    size_t room = plan->layout->names_max - plan->step->change_count;
    const char *use;
    json_t *value;
    for (size_t i = 0; i < plan->step->change_count; i++) {
        kv_view_load_lock(plan->view, plan->step->changes[i].name, &work->table);
    }
    json_object_foreach(work->known->of[ITEM_USE], use, value) {
        const char *name = use + LOCK_ID_DIGITS + 1;
        if (!is_being_removed(work, use)) {
            continue;
        }
        if (room-- == 0) {
            work->table.partial = true;
            return;
        }
        kv_items_put(&work->uses, ITEM_USE, use, nullptr);
        read_lock(work->txn, name);
        kv_view_load_lock(plan->view, name, &work->table);
        work->unread |= plan->names_read == nullptr ||
                        json_object_get(plan->names_read->of[ITEM_LOCK], name) == nullptr;
    }
}

/* --- What to write ---------------------------------------------------------------------------- */

static void expect(const struct kv_items *known, struct kv_items *expected, enum kv_kind kind,
                   const char *name) {
    kv_items_put(expected, kind, name, json_incref(kv_item(known, kind, name)));
}

/* Frees `text`; NULL deletes the item. */
static void replace(struct work *work, enum kv_kind kind, const char *name, char *text) {
    expect(work->known, &work->txn->expected, kind, name);
    kv_items_put_text(&work->txn->changes, kind, name, text);
    free(text);
}

static void add_bid(const struct kv_plan *plan, uint64_t token, struct kv_txn *txn) {
    char id[LOCK_ID_DIGITS + 1], text[KV_TOKEN_SIZE];
    txn->bid = token;
    if (plan->layout->whole) {
        kv_items_put_text(&txn->changes, ITEM_BID, lock_id_format(plan->step->session, id),
                          kv_token_format(token, text));
    }
}

/* Moves the bid of a deleted session into the head. The head's counter only rises, so one that is
 * high enough needs no condition, which a distant writer might never meet. */
static void fold_bid(struct work *work, const char *id) {
    struct kv_items *changes = &work->txn->changes;
    char text[KV_TOKEN_SIZE];
    uint64_t bid = 0, token = 0;
    (void)kv_token_raise(&bid, kv_item(work->known, ITEM_BID, id));
    (void)kv_token_raise(&token, kv_item(work->known, ITEM_HEAD, HEAD_TOKEN));
    (void)kv_token_raise(&token, kv_item(changes, ITEM_HEAD, HEAD_TOKEN));
    replace(work, ITEM_BID, id, nullptr);
    if (bid > token) {
        expect(work->known, &work->txn->expected, ITEM_HEAD, HEAD_TOKEN);
        kv_items_put_text(changes, ITEM_HEAD, HEAD_TOKEN, kv_token_format(bid, text));
    }
}

static void write_session(struct work *work, const struct lock_session *session) {
    char id[LOCK_ID_DIGITS + 1];
    if (!is_stored(work, session->id) && !work->plan->copy_may_arrive) {
        expect(work->known, &work->txn->expected, ITEM_HEAD, HEAD_LEFT);
    }
    lock_id_format(session->id, id);
    replace(work, ITEM_SESSION, id, session->deleted ? nullptr : lock_session_format(session));
    if (!session->deleted) {
        return;
    }
    if (work->plan->layout->whole) {
        fold_bid(work, id);
    }
    kv_items_put_text(&work->txn->changes, ITEM_HEAD, HEAD_LEFT,
                      lock_id_format(work->plan->site.new_epoch, id));
}

static void write_lock(struct work *work, const struct lock_entry *entry) {
    uint64_t session = work->plan->step->session;
    char *text = entry->user_count > 0 ? lock_entry_format(entry) : nullptr;
    bool uses = names_session(text, session);
    if (!work->plan->layout->whole &&
        uses != kv_view_has_user(work->plan->view, entry->name, session)) {
        char id[LOCK_ID_DIGITS + 1], use[USE_SIZE];
        snprintf(use, sizeof use, "%s/%s", lock_id_format(session, id), entry->name);
        kv_items_put_text(&work->txn->changes, ITEM_USE, use, uses ? "" : nullptr);
    }
    replace(work, ITEM_LOCK, entry->name, text);
    expect(work->known, &work->txn->expected, ITEM_CLAIM, entry->name);
}

static void write_items(struct work *work) {
    const struct lock_step *step = work->plan->step;
    const char *use;
    json_t *value;
    LIST_EACH (session, &work->table.sessions, struct lock_session, link) {
        if (session->changed) {
            write_session(work, session);
        }
    }
    LIST_EACH (entry, &work->table.entries, struct lock_entry, link) {
        if (entry->changed) {
            write_lock(work, entry);
        }
    }
    json_object_foreach(work->uses.of[ITEM_USE], use, value) {
        kv_items_put(&work->txn->changes, ITEM_USE, use, nullptr);
    }
    /* A lock that stays as it is needs no condition once it has been read during the step. */
    for (size_t i = 0; work->plan->names_read == nullptr && i < step->change_count; i++) {
        expect(work->known, &work->txn->expected, ITEM_LOCK, step->changes[i].name);
    }
}

/* The part of the step that is only about its session. It has the same conditions. */
static void write_renewal(struct work *work) {
    struct kv_renewal *renewal = &work->txn->renewal;
    const struct lock_session *session =
        lock_table_session(&work->table, work->plan->step->session);
    char id[LOCK_ID_DIGITS + 1];
    if (!is_stored(work, session->id)) {
        if (work->plan->names_read == nullptr) {
            return; /* the cached view may not list all sessions */
        }
        if (!work->plan->copy_may_arrive) {
            expect(work->known, &renewal->expected, ITEM_HEAD, HEAD_LEFT);
        }
    }
    char *text = lock_session_format(session);
    expect(work->known, &renewal->expected, ITEM_HEAD, HEAD_TABLE);
    expect(work->known, &renewal->expected, ITEM_SESSION, lock_id_format(session->id, id));
    kv_items_put_text(&renewal->changes, ITEM_SESSION, id, text);
    free(text);
}

/* --- A step ----------------------------------------------------------------------------------- */

/* Whether the conditions of a write would prove all that the results rest on. No condition proves
 * that there is room for a new session, so that must have been read. */
static bool may_guess(const struct work *work) {
    const struct lock_step *step = work->plan->step;
    for (size_t i = 0; i < step->change_count; i++) {
        const struct lock_change *change = &step->changes[i];
        if (change->result == LOCK_NO_ROOM || change->result == LOCK_DAMAGED || change->returns) {
            return false;
        }
    }
    return step->result.verdict == LOCK_STEP_DONE && step->removal_count == 0 &&
           step->session != 0 && !work->plan->reads_first &&
           (work->plan->vacant || is_stored(work, step->session));
}

/* Whether the step would make a list of waiters too long, unless some of them are stale. */
static bool needs_sessions(const struct work *work) {
    size_t max = work->plan->layout->waiters_max;
    LIST_EACH (entry, &work->table.entries, struct lock_entry, link) {
        size_t waiters = 0;
        for (size_t i = 0; entry->changed && i < entry->user_count; i++) {
            waiters += entry->users[i].slot == LOCK_WAITER;
        }
        if (max > 0 && waiters > max &&
            entry->users[entry->user_count - 1].session == work->plan->step->session) {
            return true;
        }
    }
    return false;
}

/* Whether the step can do without a write. The beat of a session that exists keeps late requests
 * out, and each survey is a renewal. A new session that only looks is given up. */
static bool only_looks(const struct work *work) {
    const struct kv_plan *plan = work->plan;
    const struct lock_step *step = plan->step;
    if (!step->may_look || step->result.verdict != LOCK_STEP_DONE || step->leave ||
        step->removal_count > 0 || work->table.changed) {
        return false;
    }
    LIST_EACH (entry, &work->table.entries, struct lock_entry, link) {
        if (entry->changed) {
            return false;
        }
    }
    return !is_stored(work, step->session) || (!step->survey && !plan->copy_may_arrive);
}

/* Whether the step would add a session to a table that too many are writing. A session that only
 * renews looks busy for a seventh of the time. */
static bool waits_outside(const struct work *work) {
    const struct kv_plan *plan = work->plan;
    const struct lock_step *step = plan->step;
    size_t busy = 0;
    if (!plan->layout->whole || plan->insists || step->session == 0 ||
        is_stored(work, step->session) || step->result.verdict != LOCK_STEP_DONE ||
        step->removal_count > 0 || work->table.changed) {
        return false;
    }
    for (size_t i = 0; i < step->change_count; i++) {
        if (step->changes[i].wait < step->changes[i].take) {
            return false; /* a call that can't wait */
        }
    }
    LIST_EACH (session, &work->table.sessions, struct lock_session, link) {
        int64_t age_ms = llabs(plan->site.now_us - (int64_t)session->beat) / 1000;
        busy += session->id != step->session && age_ms < session->lease_ms / BUSY_PART;
    }
    return busy >= KV_WRITERS_MAX || plan->others_are_late ||
           (plan->copy_may_arrive && plan->has_queued);
}

/* Whether to defer this step so that late sessions can renew. Our own renewal is never deferred. */
static bool is_deferred(const struct work *work) {
    const struct lock_step *step = work->plan->step;
    bool renews = step->survey || work->plan->renews;
    return work->plan->others_are_late && step->can_wait && step->confirmed > 0 && !renews &&
           step->result.verdict == LOCK_STEP_DONE && !work->table.changed;
}

static enum kv_next plan_write(struct work *work) {
    const struct kv_plan *plan = work->plan;
    struct lock_table *table = &work->table;
    struct kv_txn *txn = work->txn;
    if (!kv_view_load_head(plan->view, 0, table)) {
        return plan->names_read != nullptr ? KV_NEXT_DAMAGED : KV_NEXT_READ;
    }
    kv_view_load_sessions(plan->view, table);
    if (plan->layout->whole) {
        kv_view_load_locks(plan->view, SIZE_MAX, table);
    } else {
        load_named_locks(work);
    }
    uint64_t epoch = table->epoch, token = table->token;
    lock_table_step(table, plan->step, &plan->site);
    plan->step->result.table = nullptr;
    if (plan->renews && plan->step->result.verdict == LOCK_STEP_DONE) {
        write_renewal(work);
    }
    if (needs_sessions(work)) {
        txn->sessions = true;
        work->unread |= !plan->has_sessions;
    }
    if (work->unread || (plan->names_read == nullptr && !may_guess(work))) {
        return KV_NEXT_READ;
    }
    if (only_looks(work)) {
        plan->step->result.verdict = LOCK_STEP_LOOKED;
        return plan->names_read != nullptr ? KV_NEXT_DONE : KV_NEXT_READ;
    }
    if (waits_outside(work) || is_deferred(work)) {
        plan->step->result.verdict = LOCK_STEP_CROWDED;
        return plan->names_read != nullptr ? KV_NEXT_DONE : KV_NEXT_READ;
    }
    if (table->changed) {
        kv_items_put(&txn->changes, ITEM_HEAD, HEAD_TABLE,
                     kv_view_format_head(plan->view, table, epoch));
    }
    if (plan->step->result.verdict != LOCK_STEP_EPOCH) {
        write_items(work);
    }
    if (table->token != token) {
        add_bid(plan, table->token, txn);
    }
    if (kv_items_are_empty(&txn->changes)) {
        return KV_NEXT_DONE;
    }
    expect(work->known, &txn->expected, ITEM_HEAD, HEAD_TABLE);
    return KV_NEXT_WRITE;
}

enum kv_next kv_plan_step(const struct kv_plan *plan, struct kv_txn *txn) {
    struct work work = {.plan = plan, .known = &plan->view->items, .txn = txn};
    assert(!plan->renews || (plan->step->session != 0 && !plan->step->leave));
    read_step(plan->step, txn);
    enum kv_next next = plan_write(&work);
    assert(next != KV_NEXT_DONE || plan->names_read != nullptr);
    lock_table_finish(&work.table);
    kv_items_finish(&work.uses);
    return next;
}

void kv_plan_raise(const struct kv_plan *plan, uint64_t token, struct kv_txn *txn) {
    char id[LOCK_ID_DIGITS + 1];
    read_step(plan->step, txn);
    expect(&plan->view->items, &txn->expected, ITEM_HEAD, HEAD_TABLE);
    expect(&plan->view->items, &txn->expected, ITEM_SESSION,
           lock_id_format(plan->step->session, id));
    add_bid(plan, token, txn);
}
