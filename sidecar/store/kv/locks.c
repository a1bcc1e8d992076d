/*
 * Runs one step on named locks until it has a verdict, or reads a listing. lock_plan.c decides what
 * to write. This file sends that, and plans again after a conflict. A server's error ends the step,
 * and the session backs off.
 *
 * A "read" is a transaction with nothing in `expected`. It makes none of the step's changes, but it
 * may still store a renewal. A write that fails may also store claims (struct kv_txn).
 *
 * The first plan is usually a guess: `view` is left from the last step, and a lock that is not in
 * it counts as free. So a free lock takes one request. Suppose that A has a session, and asks for a
 * lock that B has taken since:
 *
 *                    etcd                           Kubernetes, whose table is `whole`
 *     advance()      writes "A holds it"            the same
 *     the conflict   its reply also has the reads   on_conflict() sends a read
 *     check_read()   notes what was read            the same
 *     advance()      writes "A waits"               the same
 *     check_write()  calls succeed()                the same
 *
 * A step can last longer than a lease. So when lock_backoff.c asks for it, a write carries a
 * renewal of the session, which is tried if the write fails. On etcd that is part of the same
 * transaction. On Kubernetes it is a second request, `read_and_renew`, which also takes the place
 * of the read.
 *
 * The lease counts from `attempted`, and safety depends on that. Others watch a beat from the
 * moment that it is stored, so `attempted` must never be later. begin_attempt() sets it before the
 * first request with that beat. on_answered() moves it to the send time of a request that has
 * changed a session. Either that request has itself stored our beat, or it has only removed
 * sessions, and then the step extends no lease.
 *
 * advance() may turn a write into a pause and a read, for another's claim (lock_reservations.c) or
 * after a lost race (`backs_off`). A refused write with `same_version` pauses before its read
 * (`gave_way`).
 *
 * A write that takes a slot has a bid for the token. If the reply shows that the bid was too low,
 * check_write() sends a second write (`raising`). lock_plan.h says why that is enough.
 */
#include "store/kv/locks.h"

#include "base/clock.h"
#include "store/kv/lock_backoff.h"
#include "store/kv/lock_reservations.h"
#include "store/lock_text.h"

#include <stdio.h>
#include <string.h>

constexpr int REFUSALS_MAX = 8;
#define OUTRUN "timeout while other sidecars kept changing the same locks"

static bool is_whole(const struct kv_run *run) {
    return run->locks->ops->layout.whole;
}

/* Call this before any request can carry the step's current attempt. */
static void begin_attempt(struct kv_run *run, struct instant now) {
    run->attempted = now;
    run->call.deadline_ns = now.boot_ns + run->step->timeout_ns;
}

/* --- Requests --------------------------------------------------------------------------------- */

static void transact(struct kv_run *run, const struct kv_txn *txn) {
    run->sent = clock_now();
    run->call.txn = txn;
    run->call.view = &run->view;
    run->call.patience_ns = run->step->patience_ns;
    run->call.urgent = !run->step->listing;
    run->locks->ops->transact(&run->call);
}

/* Sends the renewal and the claims as a write of their own, whose reply has the whole table.
 * Without them, it is a plain read. */
static void send_read_and_renew(struct kv_run *run) {
    const struct kv_txn *txn = &run->txn;
    struct kv_txn *second = &run->read_and_renew;
    kv_txn_finish(second);
    kv_items_merge(&second->reads, &txn->reads);
    if (!kv_items_are_empty(&txn->renewal.changes)) {
        kv_items_merge(&second->expected, &txn->renewal.expected);
        kv_items_merge(&second->changes, &txn->renewal.changes);
    }
    if (!kv_items_are_empty(&txn->claims)) {
        struct kv_items seen = {{[ITEM_CLAIM] = txn->expected.of[ITEM_CLAIM]}};
        kv_items_merge(&second->expected, &seen);
        kv_items_merge(&second->changes, &txn->claims);
    }
    transact(run, second);
}

static void send_txn(struct kv_run *run) {
    if (is_whole(run) && kv_items_are_empty(&run->txn.expected)) {
        send_read_and_renew(run);
    } else {
        transact(run, &run->txn);
    }
}

/* --- The end of a run ------------------------------------------------------------------------- */

static void prune_locks(struct kv_run *run, const struct kv_items *names) {
    const char *name;
    json_t *value;
    json_object_foreach(names->of[ITEM_LOCK], name, value) {
        if (!kv_view_has_user(&run->view, name, run->locks->session)) {
            json_object_del(run->view.items.of[ITEM_LOCK], name);
        }
    }
}

/* Keeps the head, our session and its locks. Any other lock is guessed to be free. */
static void prune_view(struct kv_run *run) {
    struct kv_items *items = &run->view.items;
    char id[LOCK_ID_DIGITS + 1];
    prune_locks(run, &run->txn.reads);
    prune_locks(run, &run->names_read);
    json_t *value =
        json_incref(kv_item(items, ITEM_SESSION, lock_id_format(run->locks->session, id)));
    kv_items_drop(items, ITEM_SESSION);
    if (value != nullptr) {
        kv_items_put(items, ITEM_SESSION, id, value);
    }
    kv_items_drop(items, ITEM_CLAIM);
    kv_items_drop(items, ITEM_USE);
}

static void clear_run(struct kv_run *run) {
    kv_txn_finish(&run->txn);
    kv_txn_finish(&run->read_and_renew);
    kv_items_finish(&run->names_read);
    json_decref(run->yields);
    *run = (struct kv_run){.locks = run->locks, .view = run->view};
}

/* A sidecar's first step only learns the epoch. If it also finds room and its locks unused, the
 * next step writes without reading again. With a lock in use, that write would probably fail, which
 * costs the server more than a read. */
static bool is_vacant(const struct kv_run *run) {
    const struct lock_step *step = run->step;
    const struct kv_items *items = &run->view.items;
    bool vacant = step->epoch == 0 && step->result.verdict == LOCK_STEP_EPOCH &&
                  run->txn.sessions &&
                  json_object_size(items->of[ITEM_SESSION]) < LOCK_SESSIONS_MAX;
    for (size_t i = 0; vacant && i < step->change_count; i++) {
        vacant = kv_item(items, ITEM_LOCK, step->changes[i].name) == nullptr;
    }
    return vacant;
}

static void end_run(struct kv_run *run, struct store_event *event) {
    struct lock_step *step = run->step;
    event->type = STORE_REPLY;
    event->op = OP_LOCKS;
    event->reply.sent = run->attempted;
    memcpy(event->reply.server, run->locks->server, SERVER_ID_MAX);
    if (step->listing) {
        kv_items_finish(&run->view.items);
    } else {
        run->locks->vacant = event->reply.outcome == OUTCOME_YES && is_vacant(run);
        if (!is_whole(run)) {
            prune_view(run);
        }
    }
    clear_run(run);
    run->locks->done(run->locks->kv, step, event);
}

static void on_failed(struct kv_call *call, struct store_event *failure) {
    struct kv_run *run = (struct kv_run *)call;
    failure->reply.outcome = OUTCOME_UNSURE;
    if (!run->step->listing && !failure->reply.overloaded) {
        kv_wakeups_stop(&run->locks->wakeups); /* its connection probably has the same trouble */
    }
    end_run(run, failure);
}

static void fail_step(struct kv_run *run, const char *text, bool denied) {
    struct store_event failure = {.reply = {.reason = REASON_STORE_REFUSED, .denied = denied}};
    text_copy_printable(failure.text, sizeof failure.text, text, strlen(text));
    on_failed(&run->call, &failure);
}

static void succeed(struct kv_run *run) {
    struct lock_step *step = run->step;
    struct lock_table table = {.epoch = step->result.epoch, .open = step->result.open};
    /* A look from outside has read the sessions anyway, which saves it a request for a survey. */
    bool surveys =
        step->survey || (step->confirmed == 0 && step->result.verdict == LOCK_STEP_LOOKED);
    if (step->listing || (surveys && step->result.verdict != LOCK_STEP_EPOCH)) {
        kv_view_load_sessions(&run->view, &table);
        step->result.table = &table;
    }
    if (step->listing && step->only != nullptr) {
        kv_view_load_lock(&run->view, step->only, &table);
    } else if (step->listing) {
        kv_view_load_locks(&run->view, LOCK_LIST_MAX, &table);
    } else if (lock_step_waits(step)) {
        kv_wakeups_await(&run->locks->wakeups, step->session, run->view.version);
    }
    if (!step->listing) {
        step->result.pause_ns = kv_backoff_end_step(run);
    }
    step->result.wakes = run->locks->wakeups.listening;
    end_run(run, &(struct store_event){.reply.outcome = OUTCOME_YES});
    lock_table_finish(&table);
}

/* --- Steps ------------------------------------------------------------------------------------ */

/* Turns the write into a later read. */
static void back_off(struct kv_run *run, int64_t max_ns, int64_t now_ns) {
    kv_items_finish(&run->txn.expected);
    kv_items_finish(&run->txn.changes);
    run->txn.bid = 0;
    timer_start_after(&run->locks->pause, kv_backoff_delay_ns(run, max_ns, now_ns) + 1);
}

static void on_pause(struct timer *timer) {
    struct kv_locks *locks = timer->context;
    if (locks->stepping.gave_way) {
        send_read_and_renew(&locks->stepping);
    } else {
        send_txn(&locks->stepping);
    }
}

static struct kv_plan plan_of(struct kv_run *run) {
    const struct kv_locks *locks = run->locks;
    return (struct kv_plan){.layout = &locks->ops->layout,
                            .view = &run->view,
                            .names_read =
                                kv_items_are_empty(&run->names_read) ? nullptr : &run->names_read,
                            .step = run->step,
                            .vacant = locks->vacant,
                            .has_sessions = run->has_sessions,
                            .has_queued = kv_backoff_has_queued(run),
                            .reads_first = kv_backoff_is_crowded(run),
                            .others_are_late = kv_backoff_others_are_late(run),
                            .insists = locks->insists,
                            .copy_may_arrive = run->conflicts > 0,
                            .site = {.server = "", /* it is part of the epoch */
                                     .identity = locks->setup->identity,
                                     .now_us = clock_now().real_ns / NS_PER_US,
                                     .new_epoch = kv_random_id(),
                                     .items_max = locks->ops->layout.items_max,
                                     .waiters_max = locks->ops->layout.waiters_max}};
}

static void advance(struct kv_run *run) {
    struct kv_plan plan = plan_of(run);
    int64_t now_ns = clock_now().boot_ns;
    plan.renews = kv_can_renew(run->step) && kv_backoff_must_renew(run, now_ns);
    kv_txn_finish(&run->txn);
    run->raising = run->gave_way = false;
    enum kv_next next = kv_plan_step(&plan, &run->txn);
    int64_t claimed_ns = kv_reservations_wait_until_ns(run, now_ns);
    enum lock_verdict verdict = run->step->result.verdict;
    bool unwritten = verdict == LOCK_STEP_LOOKED || verdict == LOCK_STEP_CROWDED;
    if (next == KV_NEXT_DONE && unwritten && kv_reservations_has_own(run)) {
        kv_reservations_withdraw(run);
        send_txn(run);
    } else if (next == KV_NEXT_DONE) {
        succeed(run);
    } else if (next == KV_NEXT_DAMAGED) {
        fail_step(run, run->locks->ops->damaged, true);
    } else if (run->conflicts > 0 && now_ns >= run->call.deadline_ns) {
        fail_step(run, OUTRUN, false);
    } else if (claimed_ns != 0) {
        back_off(run, claimed_ns - now_ns, now_ns);
    } else if (run->backs_off && !kv_reservations_has_own(run)) {
        back_off(run, NEVER_NS, now_ns);
    } else {
        if (next == KV_NEXT_WRITE) {
            run->txn.same_version =
                !plan.renews && !kv_reservations_has_own(run) && kv_backoff_gives_way(run, now_ns);
            kv_reservations_add(run, now_ns);
        }
        send_txn(run);
    }
}

/* The view has the counter as it was before our bid. See lock_plan.h. */
static void check_write(struct kv_run *run) {
    struct lock_step_result *result = &run->step->result;
    struct lock_table head = {.epoch = 0};
    uint64_t bid = run->txn.bid;
    run->locks->refusals = 0;
    if (!kv_view_load_head(&run->view, run->step->session, &head) ||
        (bid != 0 && head.token == TOKEN_MAX)) {
        fail_step(run, run->locks->ops->damaged, true);
        return;
    }
    if (result->verdict == LOCK_STEP_EPOCH || head.epoch != result->epoch) {
        *result = (struct lock_step_result){
            .verdict = LOCK_STEP_EPOCH, .epoch = head.epoch, .open = head.open};
    } else if (bid != 0 && bid <= head.token && !run->raising) {
        struct kv_plan plan = plan_of(run);
        result->token = head.token + 1;
        run->raising = true;
        kv_txn_finish(&run->txn);
        kv_plan_raise(&plan, result->token, &run->txn);
        send_txn(run);
        return;
    } else if (bid > head.token && !is_whole(run)) {
        char text[KV_TOKEN_SIZE];
        kv_items_put_text(&run->view.items, ITEM_HEAD, HEAD_TOKEN, kv_token_format(bid, text));
    }
    succeed(run);
}

/* A write has failed. If the read shows no reason for that, the server may be refusing all our
 * writes, so we count it as a refusal. */
static void note_conflict(struct kv_run *run, bool renewed) {
    if (renewed) { /* our own renewal doesn't explain why the write has failed */
        kv_items_apply(&run->txn.expected, &run->txn.renewal.changes);
    }
    run->conflicts++;
    bool explained = !kv_items_match(&run->view.items, &run->txn.expected) || run->version_changed;
    run->locks->refusals = explained ? 0 : run->locks->refusals + 1;
}

/* Replaces `names_read`. An earlier read of this step may have had more locks, namely those of a
 * session that we are removing. prune_view() would no longer find their names, so they leave the
 * view now. */
static void note_reads(struct kv_run *run) {
    const char *name;
    json_t *value;
    json_object_foreach(run->names_read.of[ITEM_LOCK], name, value) {
        if (!is_whole(run) && json_object_get(run->txn.reads.of[ITEM_LOCK], name) == nullptr) {
            json_object_del(run->view.items.of[ITEM_LOCK], name);
            json_object_del(run->view.items.of[ITEM_CLAIM], name);
        }
    }
    kv_items_finish(&run->names_read);
    run->names_read = run->txn.reads;
    run->has_sessions = run->txn.sessions || is_whole(run);
    run->txn.reads = (struct kv_items){{nullptr}};
}

/* After a read, or a write that has failed. Either may have stored a renewal. */
static void check_read(struct kv_run *run) {
    bool renewed = kv_can_renew(run->step) && kv_view_has_beat(&run->view, run->step);
    bool conflict = !kv_items_are_empty(&run->txn.expected);
    if (conflict) {
        note_conflict(run, renewed);
    }
    /* Only a lost race needs a pause. If a confirmed session has written without a read, it has
     * just guessed wrong. After a renewal, the write gets one try at once, and one that gave way
     * has had its pause. This must come before note_reads(). */
    run->backs_off = conflict && !renewed && !run->gave_way &&
                     (!kv_items_are_empty(&run->names_read) || run->step->confirmed == 0);
    if (conflict && run->locks->refusals >= REFUSALS_MAX) {
        const char *why = run->refusal.text;
        fail_step(run, why[0] != '\0' ? why : "the store refuses a write for no reason", false);
        return;
    }
    if (renewed) { /* the session extends its lease, and gives the step a new attempt */
        struct instant now = clock_now();
        if (!run->step->renewed(run->step, run->attempted)) {
            fail_step(run, OUTRUN, false);
            return;
        }
        begin_attempt(run, now);
    }
    note_reads(run);
    advance(run);
}

/* --- Listings --------------------------------------------------------------------------------- */

static void start_listing(struct kv_run *run) {
    struct kv_txn *txn = &run->txn;
    kv_items_put(&txn->reads, ITEM_HEAD, HEAD_TABLE, nullptr);
    kv_items_put(&txn->reads, ITEM_HEAD, HEAD_TOKEN, nullptr);
    if (run->step->only != nullptr) {
        kv_items_put(&txn->reads, ITEM_LOCK, run->step->only, nullptr);
    } else {
        txn->after = run->last;
    }
    txn->sessions = true;
    send_txn(run);
}

static void continue_listing(struct kv_run *run, bool more) {
    struct lock_table head = {.epoch = 0};
    if (more && json_object_size(run->view.items.of[ITEM_LOCK]) < LOCK_LIST_MAX) {
        run->txn.sessions = false;
        send_txn(run);
    } else if (kv_view_load_head(&run->view, 0, &head)) {
        run->step->result =
            (struct lock_step_result){.epoch = head.epoch, .open = head.open, .token = head.token};
        succeed(run);
    } else {
        fail_step(run, run->locks->ops->damaged, true);
    }
}

/* Returns whether the listing has got further. */
static bool note_last(struct kv_run *run, const struct kv_items *found) {
    bool further = false;
    const char *name;
    json_t *value;
    json_object_foreach(found->of[ITEM_LOCK], name, value) {
        if (strcmp(name, run->last) > 0) {
            snprintf(run->last, sizeof run->last, "%s", name);
            further = true;
        }
    }
    return further;
}

/* --- Replies ---------------------------------------------------------------------------------- */

static void learn(struct kv_run *run, const struct kv_answer *answer) {
    const struct kv_txn *txn = &run->txn;
    struct kv_view *view = &run->view;
    if (is_whole(run)) {
        kv_items_finish(&view->items);
    } else {
        kv_items_apply(&view->items, answer->written ? &txn->changes : &txn->reads);
        kv_items_drop(&view->items, ITEM_USE);
        if (txn->sessions) {
            kv_items_drop(&view->items, ITEM_SESSION);
        }
    }
    kv_items_apply(&view->items, &answer->found.items);
    memcpy(view->birth, answer->found.birth, sizeof view->birth);
    memcpy(view->version, answer->found.version, sizeof view->version);
    view->drop_managed_fields = answer->found.drop_managed_fields;
    memcpy(view->server, run->locks->server, sizeof view->server);
}

static void on_answered(struct kv_call *call, struct kv_answer *answer) {
    struct kv_run *run = (struct kv_run *)call;
    kv_backoff_time_request(run);
    run->version_changed = run->gave_way && strcmp(run->view.version, answer->found.version) != 0;
    /* The step's write or `read_and_renew` has changed a session, perhaps only by removing another
     * one. If it has stored our beat, it has compared the old one, so no earlier request has stored
     * the new one. */
    if (answer->written && json_object_size(call->txn->changes.of[ITEM_SESSION]) > 0) {
        run->attempted = run->sent;
    }
    /* `written` changes its meaning here. So far it meant that this request's changes were made,
     * and from now on it means that the step's were. So `read_and_renew` counts as a read, and
     * check_read() finds its beat in the view. */
    answer->written &= call->txn != &run->read_and_renew;
    bool more = answer->more && note_last(run, &answer->found.items);
    learn(run, answer);
    kv_items_finish(&answer->found.items);
    if (run->step->listing) {
        continue_listing(run, more);
    } else if (answer->written) {
        check_write(run);
    } else {
        check_read(run);
    }
}

static void on_conflict(struct kv_call *call, const char *why) {
    struct kv_run *run = (struct kv_run *)call;
    struct kv_txn *txn = &run->txn;
    assert(is_whole(run) && !kv_items_are_empty(&call->txn->expected));
    kv_backoff_time_request(run);
    if (call->txn == txn) {
        error_set(&run->refusal, "%s", why);
    } else {
        /* The server doesn't say which condition failed. It was probably a claim's. */
        kv_items_finish(kv_items_are_empty(&txn->claims) ? &txn->renewal.changes : &txn->claims);
    }
    if (call->txn->same_version) { /* a read before the pause would be wasted */
        run->gave_way = true;
        timer_start_after(&run->locks->pause,
                          kv_backoff_delay_ns(run, NEVER_NS, clock_now().boot_ns) + 1);
    } else {
        send_read_and_renew(run);
    }
}

void kv_locks_submit(struct kv_locks *locks, struct lock_step *step) {
    static const struct kv_caller caller = {
        .answered = on_answered, .refused = on_conflict, .failed = on_failed};
    struct kv_run *run = step->listing ? &locks->listing : &locks->stepping;
    assert(!locks->pause.handles->closing && run->step == nullptr);
    run->call =
        (struct kv_call){.kv = locks->kv, .kind = CALL_LOCKS, .lane = LANE_WORK, .caller = &caller};
    run->step = step;
    begin_attempt(run, clock_now());
    run->called_ns = run->attempted.boot_ns;
    if (step->listing) {
        start_listing(run);
        return;
    }
    if (step->session != 0 && step->session != locks->session) {
        kv_items_finish(&run->view.items);
        locks->session = step->session;
    }
    advance(run);
}

/* --- Start and end ---------------------------------------------------------------------------- */

void kv_locks_init(struct kv_locks *locks, const struct kv_ops *ops,
                   const struct store_setup *setup, struct open_handles *handles,
                   const char *server) {
    locks->ops = ops;
    locks->setup = setup;
    locks->server = server;
    locks->shortest_ns = LOCK_LEASE_MAX_MS * NS_PER_MS;
    locks->stepping.locks = locks->listing.locks = locks;
    timer_init(&locks->pause, setup->loop, handles, on_pause, locks);
    kv_wakeups_init(&locks->wakeups, locks, handles);
}

void kv_locks_close(struct kv_locks *locks) {
    timer_close(&locks->pause);
    kv_wakeups_close(&locks->wakeups);
}

void kv_locks_finish(struct kv_locks *locks) {
    clear_run(&locks->stepping);
    clear_run(&locks->listing);
    kv_items_finish(&locks->stepping.view.items);
    kv_items_finish(&locks->listing.view.items);
}
