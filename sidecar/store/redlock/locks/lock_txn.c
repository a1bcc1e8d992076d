/*
 * One step of named locks on Redlock. It takes one or more "rounds", each sent to all nodes at
 * once, and this file decides what follows each. replication.c builds the requests and keeps our
 * claims. lock_quorum.c counts the replies, and says why the result is safe. Times are for a ttl of
 * 10 s. They shrink with a shorter one, and don't grow with a longer one.
 *
 * Suppose that A, which has no session yet, takes a free lock on three open nodes:
 *
 *     round 1   LOOK. A learns each node's epoch and counter. Only a new session needs this.
 *     round 2   ASK. Each node grants the slot and raises its counter. A majority wins the slot,
 *               and the highest counter is the token.
 *     round 3   Only if fewer than two nodes have that token: it raises their counters.
 *     later     TELL, for which nobody waits. Only if a node has other claims than it should.
 *
 * Nothing can be won if strangers use a node. The same holds if too few nodes are open, except with
 * --mode efficiency. The step then sends a TELL in place of the ASK, and does wait for it.
 *
 * advance() runs after each reply. It waits for a majority until the deadline. It waits about 0.2 s
 * more for the other nodes if a vote is not clear, in a survey and in a session's last step. Then
 * the first row that fits decides. Between different locks of one step, row 5 goes before row 4.
 *
 *        after the round                     then                          function
 *     1. no majority has made it             again (4 times), or give up   without_majority()
 *     2. strangers use a node, and it was    fail                          yield_to_strangers()
 *        the LOOK or we want a slot
 *     3. it was the LOOK                     go on with the session        advance()
 *     4. a majority has granted a call that  pause, and again (32 times)   may_redraw()
 *        won't wait, but different slots
 *     5. a vote is split                     pause, and again (5 times)    is_split()
 *     6. a session can't be proved dead yet  pause, and again (once); its  check_removals()
 *                                            removal needs a later step
 *     7. a node that was behind may decide   again                         with_majority()
 *        a vote (once), a dead session is
 *        to be removed, or the token is not
 *        on a majority
 *     8. otherwise                           done                          answer()
 *
 * A "stray" is a slot that a node has granted us, but that we have not won. Each pause gives the
 * strays back. For a call that won't wait, one stray makes a split vote. For a call that waits, it
 * takes strays on a majority. In rows 4 and 5, even a call that won't wait joins the waiters, so
 * that the oldest of several such calls wins. It may try for about 2 s before it reports "busy", or
 * for six rounds if those take longer.
 *
 * "Strangers" are sidecars whose majority need not overlap ours: they use a node alone, or with a
 * list that differs by more than one node.
 *
 * Three more rules keep waiters from getting stuck. They change only the order of waiters and the
 * time of a round, so the reasons in lock_quorum.c still hold:
 *
 *  - If a waiter keeps getting grants from only a minority, it leaves the list on those nodes. It
 *    keeps its ticket, and the other nodes wake it: replication_update_place().
 *  - A node keeps no slot for a waiter that it has not heard from for a lease (votes.lua).
 *  - A node is "slow" if a majority answers more than twice as fast. A round waits for it only if
 *    its reply might decide something: needs_slow_nodes(). A sidecar's first step may still wait
 *    0.2 s for it in each of its two rounds, and its last step 0.2 s. One that sends hundreds of
 *    steps a second may not remove that node's dead sessions until it needs its vote.
 */
#include "store/redlock/locks/lock_txn.h"

#include "base/minmax.h"
#include "base/text.h"
#include "store/redlock/locks/lock_quorum.h"
#include "store/redlock/locks/merge.h"

constexpr int LINGER_SHARE = 8; /* of the patience */
constexpr int RETRIES_MAX = 4;
constexpr int SPLITS_MAX = 5;
constexpr int REDRAWS_MAX = 32;
constexpr int QUICK_SPLITS = 2; /* so many splits and redraws wait for no slow node */

/*
 * Three counters limit the extra rounds of a step. They start at 0, and all its locks share them.
 * Rounds for dead sessions or for the token are not counted.
 *
 *     counter   row   counts rounds that follow      pause before each
 *     retries   1, 7  nodes that were behind         none
 *     redraws   4     grants of different slots      random, up to four round trips or 0.2 s
 *     splits    5     a split vote                   up to 0.8, 3, 13, 52 and 208 ms
 *
 * Row 7 retries only while `retries` is 0, and that uses up one of the four for row 1. Redraws end
 * with the step's patience of 1.7 s. From then on, those that were made also count as splits.
 */
struct vote {
    struct fanout_task task;
    struct replication *replication;
    struct lock_step *step;
    enum replication_round round;
    bool paused;
    bool removals_checked;
    unsigned retries, splits, redraws;
    uint64_t token; /* of the slots won so far; 0: none */
};

enum repeat { REPEAT_NONE, REPEAT_REDRAW, REPEAT_SPLIT };

static bool is_majority(const struct vote *vote, unsigned set) {
    return fanout_is_majority(&vote->task, set);
}

static bool prevent_majority(const struct vote *vote, unsigned set) {
    return set != 0 && !is_majority(vote, fanout_all(vote->task.fanout) & ~set);
}

static int64_t linger_ns(const struct vote *vote) {
    return vote->step->patience_ns / LINGER_SHARE;
}

/* --- Votes ------------------------------------------------------------------------------------ */

static bool will_wait(const struct claim *claim) {
    return claim->asked->wait == claim->asked->take;
}

/* Whether further replies would change nothing. A call that won't wait needs them all before it is
 * turned away: otherwise each of several rivals could overlook the one node that it has got. */
static bool is_clear(const struct vote *vote, unsigned voting) {
    if (!is_majority(vote, voting)) {
        return false;
    }
    LIST_EACH (claim, &vote->replication->claims.unsettled, struct claim, link) {
        if (claim->asked == nullptr) {
            continue;
        }
        struct claim_count count = lock_quorum_count_claim(&vote->task, voting, claim);
        bool waits = will_wait(claim) && count.strays == 0 && count.result == LOCK_SERVED;
        if (slot_count(count.won) < claim->wish.take && !waits) {
            return false;
        }
    }
    return true;
}

static bool is_split(const struct vote *vote, const struct claim *claim, unsigned strays) {
    /* A waiter is woken by the nodes that have refused it, if their votes are what it lacks. */
    if (will_wait(claim)) {
        return is_majority(vote, strays);
    }
    if (strays != 0) {
        return true;
    }
    /* There are no strays, so the vote is normally over. But after a split, the second in line may
     * find its slot taken by the stray grants of later rivals. Its ticket turns those away, so it
     * must ask again, or the slot stays free. The last pause is too long to spend on that. This
     * call won't wait, so it is among the waiters only after an earlier round in row 4 or 5. */
    bool has_joined_waiters = claim->wish.wait == claim->wish.take;
    return has_joined_waiters && claim->wish.slots > 1 && vote->splits < SPLITS_MAX - 1;
}

static bool within_patience(const struct vote *vote) {
    return vote->task.fanout->now_ns < vote->task.caller.called.boot_ns + vote->step->patience_ns;
}

/* The lease is not renewed during a step, so on a slow network redraws must add no rounds. */
static bool may_repeat_split(const struct vote *vote) {
    unsigned rounds = vote->splits;
    if (!within_patience(vote)) {
        rounds += vote->redraws;
    }
    return rounds < SPLITS_MAX;
}

/* If a majority has room for the call, but in different slots, "busy" would be wrong. Each round
 * starts at another slot. The limits are for nodes that never agree, because of leftovers. */
static bool may_redraw(const struct vote *vote, const struct claim *claim, unsigned strays) {
    return !will_wait(claim) && is_majority(vote, strays) && vote->redraws < REDRAWS_MAX &&
           within_patience(vote);
}

/* Decides each claim, or leaves it for another round. Returns which kind of round that needs.
 * `again_anyway`: another round follows in any case. */
static enum repeat apply_votes(struct vote *vote, const struct lock_quorum *quorum,
                               bool again_anyway) {
    enum repeat repeat = REPEAT_NONE;
    LIST_EACH (claim, &vote->replication->claims.unsettled, struct claim, link) {
        if (claim->asked == nullptr) {
            continue;
        }
        struct claim_count count = lock_quorum_count_claim(&vote->task, quorum->voting, claim);
        vote->token = max_u64(vote->token, count.token);
        replication_record(vote->replication, claim, &count, vote->token);
        FANOUT_EACH (node, quorum->made_it) {
            replication_compare(vote->replication, claim, node,
                                lock_quorum_result(&vote->task, node, claim));
        }
        bool split = is_split(vote, claim, count.strays);
        if (claim->wish.take == 0) {
            replication_decide(vote->replication, claim, LOCK_SERVED);
        } else if (may_redraw(vote, claim, count.strays)) {
            replication_join_waiters(claim);
            if (repeat == REPEAT_NONE) {
                repeat = REPEAT_REDRAW;
            }
        } else if (split && count.result == LOCK_SERVED && may_repeat_split(vote)) {
            replication_join_waiters(claim);
            repeat = REPEAT_SPLIT;
        } else if (!again_anyway) {
            replication_update_place(&vote->task, claim, count.strays, linger_ns(vote));
            replication_decide(vote->replication, claim, count.result);
        }
    }
    return repeat;
}

/* --- Dead sessions ---------------------------------------------------------------------------- */

static bool has_unchecked_removals(const struct vote *vote) {
    return vote->step->removal_count > 0 && !vote->removals_checked;
}

/* Adds the sessions that are proved dead to the next round. Returns false if it is too early to
 * tell for some. */
static bool check_removals(struct vote *vote, const struct lock_quorum *quorum) {
    unsigned surveyed = quorum->made_it | quorum->full;
    struct lock_table survey = {.epoch = 0};
    bool decided = true;
    vote->removals_checked = true;
    merge_sessions(&survey, &vote->task, surveyed);
    for (size_t i = 0; i < vote->step->removal_count; i++) {
        const struct lock_removal *removal = &vote->step->removals[i];
        const struct lock_session *session = lock_table_session(&survey, removal->session);
        if (session == nullptr || session->beat > removal->beat) {
            continue;
        }
        if (is_majority(vote, lock_quorum_witnesses(&vote->task, vote->replication, surveyed,
                                                    session->lease_ms))) {
            replication_add_removal(vote->replication, removal);
        } else {
            decided = false;
        }
    }
    lock_table_finish(&survey);
    return decided;
}

/* --- The end of a step ------------------------------------------------------------------------ */

static void end(struct vote *vote, struct store_event *event) {
    replication_end_step(vote->replication, vote->round);
    fanout_end(&vote->task, event);
}

static void answer(struct vote *vote, const struct lock_quorum *quorum, enum lock_verdict verdict) {
    struct replication *replication = vote->replication;
    struct lock_step *step = vote->step;
    struct store_event event = {.reply = {.outcome = OUTCOME_YES, .server = FANOUT_SERVER}};
    struct lock_table survey = {.epoch = 0};
    bool by_replies = verdict == LOCK_STEP_DONE && !step->even_if_closed;
    bool open = is_majority(vote, by_replies ? quorum->voting : replication_open(replication));
    replication_set_open(replication, open);
    unsigned waking = 0;
    FANOUT_EACH (node, fanout_all(replication->fanout)) {
        waking |= replication->nodes[node].wakes ? 1U << node : 0;
    }
    step->result = (struct lock_step_result){.verdict = verdict,
                                             .epoch = replication->closings + 1,
                                             .open = open,
                                             .token = vote->token,
                                             .wakes = is_majority(vote, waking)};
    if (verdict == LOCK_STEP_EPOCH) {
        event.reply.server[0] = '\0';
    } else if (step->survey) {
        merge_sessions(&survey, &vote->task, quorum->made_it | quorum->full);
        step->result.table = &survey;
    }
    end(vote, &event);
    lock_table_finish(&survey);
}

/* Their majority need not overlap ours. The calls get the reason, and holders keep their lease. */
static void yield_to_strangers(struct vote *vote, unsigned nodes) {
    struct lock_step *step = vote->step;
    struct store_event event = {
        .reply = {.outcome = OUTCOME_UNSURE, .reason = REASON_STORE_REFUSED}};
    text_append(event.text, sizeof event.text,
                "other sidecars keep locks on %s alone, or with a node list that differs from "
                "ours by more than one; stop them, or use another --namespace",
                vote->task.fanout->list->names[fanout_next(nodes, 0)]);
    replication_hold_back(vote->replication, vote->round);
    if (vote->round != ROUND_LOOK && step->holds && step->renewed != nullptr) {
        step->renewed(step, vote->task.caller.called);
    }
    end(vote, &event);
}

/* --- Rounds ----------------------------------------------------------------------------------- */

static void send_round(struct vote *vote) {
    struct replication *replication = vote->replication;
    fanout_begin_round(&vote->task);
    bool has_strangers = replication_with_strangers(replication) != 0;
    bool may_win = vote->step->even_if_closed || is_majority(vote, replication_open(replication));
    vote->round = may_win && !has_strangers ? ROUND_ASK : ROUND_TELL;
    vote->paused = false;
    replication_send(replication, &vote->task, vote->round);
}

/* Gives back the stray grants first, so that the rivals can go on. */
static void pause_rounds(struct vote *vote, int64_t pause_ns) {
    struct fanout *fanout = vote->task.fanout;
    vote->paused = true;
    fanout_pause(&vote->task,
                 pause_ns / 2 + (int64_t)fanout_random(fanout, (uint64_t)pause_ns / 2 + 1));
    replication_send(vote->replication, nullptr, ROUND_TELL);
}

/* Two rivals may each have the slot that the other lacks, so one must pause while the other asks.
 */
static void redraw(struct vote *vote) {
    int64_t trip_ns = vote->task.fanout->now_ns - vote->task.sent_ns;
    int64_t max_ns = min_i64(4 * trip_ns, linger_ns(vote));
    vote->redraws++;
    pause_rounds(vote, (int64_t)fanout_random(vote->task.fanout, (uint64_t)max_ns + 1));
}

static void without_majority(struct vote *vote, const struct lock_quorum *quorum) {
    bool has_time = vote->task.fanout->now_ns < vote->task.deadline_ns;
    bool lacks_room = is_majority(vote, quorum->made_it | quorum->full);
    unsigned useful = quorum->made_it | quorum->behind;
    if (prevent_majority(vote, quorum->removed)) {
        answer(vote, quorum, LOCK_STEP_GONE);
    } else if (prevent_majority(vote, quorum->distrusted)) {
        answer(vote, quorum, LOCK_STEP_EPOCH); /* without a server, which the session explains */
    } else if (is_majority(vote, useful) && has_time && vote->retries < RETRIES_MAX) {
        vote->retries++;
        send_round(vote);
    } else if (lacks_room && has_unchecked_removals(vote)) {
        check_removals(vote, quorum);
        send_round(vote);
    } else if (lacks_room && vote->step->confirmed == 0) {
        answer(vote, quorum, LOCK_STEP_FULL);
    } else {
        struct store_event event =
            fanout_failure(&vote->task, is_majority(vote, useful) ? quorum->made_it : useful);
        end(vote, &event);
    }
}

static void with_majority(struct vote *vote, const struct lock_quorum *quorum, bool clear) {
    bool again_anyway = !clear && quorum->behind != 0 && vote->retries == 0;
    bool too_early = false;
    enum repeat repeat = REPEAT_NONE;
    vote->retries += again_anyway;
    if (has_unchecked_removals(vote)) {
        too_early = !check_removals(vote, quorum);
        again_anyway |= too_early || vote->replication->pattern.removal_count > 0;
    }
    if (vote->round == ROUND_ASK && is_majority(vote, quorum->voting)) {
        repeat = apply_votes(vote, quorum, again_anyway);
    }
    if (repeat == REPEAT_REDRAW) {
        redraw(vote);
    } else if (repeat == REPEAT_SPLIT) {
        vote->splits++;
        pause_rounds(vote, linger_ns(vote) >> 2 * (SPLITS_MAX - vote->splits));
    } else if (too_early) {
        pause_rounds(vote, linger_ns(vote)); /* the session would ask again at once */
    } else if (again_anyway || !lock_quorum_has_token(&vote->task, quorum->made_it, vote->token)) {
        send_round(vote);
    } else {
        answer(vote, quorum, LOCK_STEP_DONE);
    }
}

static bool has_other_sessions(const struct vote *vote, size_t node, unsigned voting) {
    const struct voter *nodes = vote->replication->nodes;
    FANOUT_EACH (other, voting) {
        if (nodes[other].session_sum == nodes[node].session_sum) {
            return false;
        }
    }
    return true;
}

/* Whether a slow node's reply might decide something. It can't overturn the refusal of a majority.
 * And of several rivals, those that have got one of the other nodes ask again. */
static bool needs_slow_nodes(const struct vote *vote, unsigned voting) {
    const struct lock_step *step = vote->step;
    if (!is_majority(vote, voting) || step->leave || step->suspect_count > 0 ||
        step->removal_count > 0) {
        return true;
    }
    /* If a slow node has other sessions than the rest, one of them may be dead. A dead session is
     * only removed if every survey shows it for a whole lease. If its last renewal has reached only
     * slow nodes, its locks stay for two leases. */
    FANOUT_EACH (node, vote->task.slow) {
        if (step->survey && has_other_sessions(vote, node, voting)) {
            return true;
        }
    }
    LIST_EACH (claim, &vote->replication->claims.unsettled, struct claim, link) {
        if (claim->asked == nullptr) {
            continue;
        }
        struct claim_count count = lock_quorum_count_claim(&vote->task, voting, claim);
        bool is_open = count.strays != 0 && slot_count(count.won) < claim->wish.take;
        bool asks_again =
            is_split(vote, claim, count.strays) && vote->splits + vote->redraws < QUICK_SPLITS;
        if (count.result != LOCK_SERVED || (is_open && !asks_again)) {
            return true;
        }
    }
    return false;
}

static bool has_undecided_claim(const struct vote *vote) {
    LIST_EACH (claim, &vote->replication->claims.unsettled, struct claim, link) {
        if (claim->asked != nullptr) {
            return true;
        }
    }
    return false;
}

static void advance(struct fanout_task *task) {
    struct vote *vote = (struct vote *)task;
    if (vote->paused) {
        send_round(vote);
        return;
    }
    struct lock_quorum quorum = lock_quorum_count(task, vote->replication, vote->round);
    bool clear = is_clear(vote, quorum.voting);
    /* After the last step, the process may exit, and no node should be left with the session. */
    bool wants_all = !clear || vote->replication->pattern.survey || vote->step->leave;
    unsigned spared = 0;
    if (task->slow != 0 && !needs_slow_nodes(vote, quorum.voting)) {
        spared = task->slow;
    }
    if (wants_all && fanout_waits(task, quorum.made_it | quorum.behind, linger_ns(vote), spared)) {
        return;
    }
    unsigned strangers = replication_with_strangers(vote->replication);
    if (!is_majority(vote, quorum.made_it)) {
        without_majority(vote, &quorum);
    } else if (strangers != 0 && (vote->round == ROUND_LOOK || has_undecided_claim(vote))) {
        yield_to_strangers(vote, strangers);
    } else if (vote->round == ROUND_LOOK) {
        /* No node has seen this step's beat yet, so the lease may count from here. If it included
         * the look, a slow network would leave no time for the first renewal. */
        fanout_count_from_now(task);
        send_round(vote);
    } else {
        with_majority(vote, &quorum, clear);
    }
}

void lock_txn_start(struct replication *replication, struct lock_step *step,
                    const struct fanout_caller *caller) {
    assert(!step->listing);
    struct vote *vote =
        fanout_start(replication->fanout, sizeof *vote, caller, step->timeout_ns, advance);
    bool is_new = step->session != 0 && step->confirmed == 0;
    vote->replication = replication;
    vote->step = step;
    step->result = (struct lock_step_result){.unsent = false};
    replication_begin_step(replication, step);
    if (is_new) { /* it needs the epochs, the counters for its tickets, and to know of strangers */
        vote->round = ROUND_LOOK;
        fanout_begin_round(&vote->task);
        replication_send(replication, &vote->task, ROUND_LOOK);
    } else {
        send_round(vote);
    }
}
