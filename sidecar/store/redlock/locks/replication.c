/*
 * Keeps a copy of our session on each node, although nobody waits for a slow one. Only this file
 * and session_state.c change a claim, and only this file changes the rest of `struct replication`.
 *
 * If a node missed a request and then accepted the next, it would renew a session that lacks some
 * of its claims. So each request has a rising number, its "attempt", and names the attempt before
 * it. A node stores the last one as the session's beat. Suppose that A holds the lock x, and that
 * one request to node 2 is lost:
 *
 *     attempt   A sends                   nodes 0 and 1   node 2
 *     7         take y, after 6           done            never gets it
 *     8         release x, after 7        done            "gone", because its beat is 6
 *     9         nothing new, after 8      done
 *               to node 2: all claims                     done; it now has y, and not x
 *
 * Attempt 9 "restores" node 2. If A is between two steps, or once its step ends, it sends that
 * round by itself, as a TELL. If a node answers "gone" even to a restore, somebody has taken us for
 * dead, and it is `removed`. It gets no more requests of this session, unless its epoch changes.
 *
 * `must_tell` asks for a TELL, and each round with the session clears it. It is set when
 *
 *     a node has a new epoch, or needs a restore       observe(), observe_session()
 *     a node's slots differ from those that we keep    replication_compare()
 *     a vote changes whether a claim waits             replication_decide()
 *     a ticket is corrected                            correct_ticket()
 *     an ASK leaves a claim undecided                  replication_hold_back()
 *
 * Each node has its own epoch, but the session sees one table with one epoch. We make that one up:
 * it is `closings` plus one. `closings` rises when the session asks to close the table in its
 * current epoch: replication_begin_step(). It also rises when a step finds no majority open,
 * although the table was open or the session has asked to open it: replication_set_open().
 *
 * A claim's "ticket" is its place among the waiters, and the lowest goes first. We choose it, so
 * that all nodes have the same order. `floor` is our best guess at the nodes' counters.
 *
 *   when                                 the ticket                            function
 *   a step names a claim that waits      stays                                 add_change()
 *   ... or one that doesn't              is 0, and the claim `joins`           add_change()
 *   a round is sent while it is 0        is the floor plus one                 draw_tickets()
 *   the claim wins a slot                is the token, and the claim `joins`   replication_record()
 *   it `joins`, and is left to wait      rises to the floor, if that has       correct_ticket()
 *                                        proved to be a bad guess
 *
 * session_state_fill() leaves the ticket out for a call that won't wait, unless it has been a
 * waiter.
 *
 * observe() sees each answer before lock_txn.c does, and also those that come after their round.
 */
#include "store/redlock/locks/replication.h"

#include "base/memory.h"
#include "base/minmax.h"

#include <string.h>

constexpr int64_t CLOSED_NS = LOCK_LEASE_MAX_MS * NS_PER_MS;
constexpr int TELLS_MAX = 3; /* between two steps, in case a node refuses them all */
/* A correction of a ticket costs a round. So it is made only if the floor is more than these 50 ms
 * ahead of the ticket, or of the clock. */
constexpr int TICKET_SLACK = 50000 / LOCK_TICK_US;

unsigned replication_open(const struct replication *replication) {
    unsigned open = 0;
    FANOUT_EACH (node, fanout_all(replication->fanout)) {
        const struct voter *voter = &replication->nodes[node];
        /* By then, each lease that rested on what the node has lost is over. */
        bool waited =
            voter->epoch != 0 && replication->fanout->now_ns >= voter->seen_ns + CLOSED_NS;
        if ((voter->open || waited) && !voter->must_close) {
            open |= 1U << node;
        }
    }
    return open;
}

unsigned replication_with_strangers(const struct replication *replication) {
    unsigned set = 0;
    FANOUT_EACH (node, fanout_all(replication->fanout)) {
        if (replication->fanout->now_ns < replication->nodes[node].strangers_ns) {
            set |= 1U << node;
        }
    }
    return set;
}

/* --- Replies ---------------------------------------------------------------------------------- */

/* Never during a step, because this would take back the grants that are being counted. */
static void tell_if_needed(struct replication *replication) {
    if (replication->must_tell && !replication->in_step && replication->pattern.session != 0 &&
        replication->tells < TELLS_MAX) {
        replication->tells++;
        replication_send(replication, nullptr, ROUND_TELL);
    }
}

void replication_compare(struct replication *replication, struct claim *claim, size_t node,
                         const struct lock_change *result) {
    if ((result->held & ~claim->wish.keep) != 0) {
        claim->muted |= 1U << node;
    }
    if (result->held != claim->wish.keep && !claim->settled) {
        replication->must_tell = true;
    }
}

static void observe_session(struct replication *replication, const struct fanout_request *request) {
    struct voter *voter = &replication->nodes[request->node];
    const struct lock_step *step = &request->locks.step;
    enum lock_verdict verdict = step->result.verdict;
    if (verdict == LOCK_STEP_DONE) {
        voter->had_session = true;
    } else if (verdict == LOCK_STEP_GONE && request->locks.restores) {
        voter->removed = true;
    } else if (verdict != LOCK_STEP_STALE && step->attempt >= voter->last_restore) {
        voter->last_attempt = 0;
        replication->must_tell |= !request->locks.restores;
    }
    if (verdict != LOCK_STEP_DONE || request->task != nullptr || replication->in_step) {
        return;
    }
    for (size_t i = 0; i < step->change_count; i++) {
        const struct lock_change *result = &step->changes[i];
        struct claim *claim =
            result->take > 0 ? session_state_find(&replication->claims, result->name) : nullptr;
        if (claim != nullptr) {
            replication_compare(replication, claim, request->node, result);
        }
    }
}

static void observe(void *observer, const struct fanout_request *request) {
    struct replication *replication = observer;
    struct voter *voter = &replication->nodes[request->node];
    const struct lock_step *step = &request->locks.step;
    int64_t now_ns = replication->fanout->now_ns;
    if (step->result.epoch != voter->epoch) {
        *voter = (struct voter){
            .epoch = step->result.epoch, .seen_ns = now_ns, .strangers_ns = voter->strangers_ns};
        replication->must_tell = true;
    }
    voter->open |= step->result.open;
    voter->wakes = step->result.wakes;
    replication->floor = max_u64(replication->floor, step->result.token);
    if (step->survey) {
        voter->strangers_ns = request->locks.has_strangers ? now_ns + CLOSED_NS : 0;
        voter->session_sum = 0;
        LIST_EACH (session, &request->locks.table.sessions, struct lock_session, link) {
            voter->session_sum += session->id;
        }
    }
    if (step->session != 0 && step->session == replication->session) {
        observe_session(replication, request);
    }
    tell_if_needed(replication);
}

/*
 * Every node announces a turn, so most announcements are no news. During a vote, we keep them for
 * replication_decide(). We ignore those of the `muted` nodes until the claim's next vote:
 *
 *  - A node that has granted a slot in vain would do so again, and two waiters would wake each
 *    other without end. replication_compare() mutes it.
 *  - If a step ends without a decision, the session asks again by itself. replication_hold_back()
 * mutes all nodes.
 */
void replication_turn(struct replication *replication, size_t node, uint64_t session,
                      const char *name) {
    struct claim *claim = nullptr;
    if (name != nullptr && session == replication->session) {
        claim = session_state_find(&replication->claims, name);
    }
    if (claim != nullptr && claim->asked != nullptr) {
        claim->woken |= 1U << node;
    } else if (claim == nullptr || (claim->muted >> node & 1) == 0) {
        replication->on_turn(replication->context, session, name);
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

static void add_session(struct replication *replication, struct fanout_request *request,
                        bool takes) {
    struct voter *voter = &replication->nodes[request->node];
    struct lock_step *step = &request->locks.step;
    step->session = replication->session;
    step->attempt = replication->attempt;
    step->confirmed = voter->last_attempt;
    if (voter->last_attempt == 0) {
        request->locks.restores = true;
        voter->last_restore = replication->attempt;
        /* Any beat will do, but a session that was removed must not come back. */
        step->confirmed = voter->had_session ? 1 : 0;
    }
    voter->last_attempt = replication->attempt;
    session_state_fill(&replication->claims, request, takes);
}

/* A request to a slow node outlives its step. */
static uint64_t *copy_suspects(const struct lock_step *step) {
    if (step->suspect_count == 0) {
        return nullptr;
    }
    size_t size = step->suspect_count * sizeof *step->suspects;
    return memcpy(memory_grow(nullptr, size, 1), step->suspects, size);
}

static void draw_tickets(struct replication *replication) {
    LIST_EACH (claim, &replication->claims.unsettled, struct claim, link) {
        if (claim->wish.ticket == 0) {
            claim->wish.ticket = replication->floor + 1;
        }
    }
}

void replication_send(struct replication *replication, struct fanout_task *task,
                      enum replication_round round) {
    struct fanout *fanout = replication->fanout;
    bool with_session = round != ROUND_LOOK && replication->pattern.session != 0;
    unsigned open = replication_open(replication);
    /* Rivals begin at different slots, so that fewer votes are split. Those that take a lock again
     * and again soon have a slot each. */
    unsigned first_slot = (unsigned)fanout_random(fanout, UINT16_MAX);
    if (replication->last_won != 0) {
        first_slot = (unsigned)__builtin_ctzll(replication->last_won);
    }
    replication->floor =
        max_u64(replication->floor, (uint64_t)fanout_clock_us(fanout) / LOCK_TICK_US);
    replication->pattern.seen_token = replication->floor;
    replication->pattern.survey |=
        round == ROUND_LOOK || (task != nullptr && replication_with_strangers(replication) != 0);
    if (with_session) {
        replication->attempt = max_u64(replication->attempt + 1, replication->pattern.attempt);
        replication->must_tell = false;
        draw_tickets(replication);
    }
    FANOUT_EACH (node, fanout_all(fanout)) {
        struct voter *voter = &replication->nodes[node];
        struct fanout_request *request = fanout_prepare(fanout, node);
        if (request == nullptr) {
            if (with_session && voter->last_attempt != 0) {
                /* As if the request were lost, so that the node sees the gap. */
                voter->last_attempt = replication->attempt;
            }
            continue;
        }
        struct lock_step *step = &request->locks.step;
        *step = replication->pattern;
        step->suspects = copy_suspects(&replication->pattern);
        step->session = 0;
        step->survey &= task != nullptr;
        step->epoch = voter->epoch;
        step->close = voter->must_close;
        step->open = (open >> node & 1) != 0;
        request->locks.first_slot = first_slot;
        request->observe = observe;
        request->observer = replication;
        if (with_session && voter->epoch != 0 && !voter->removed) {
            add_session(replication, request, round == ROUND_ASK);
        }
        fanout_send(request, task);
    }
    if (with_session) {
        session_state_sent(&replication->claims);
    }
}

/* --- The outcome of a vote -------------------------------------------------------------------- */

void replication_record(struct replication *replication, struct claim *claim,
                        const struct claim_count *count, uint64_t token) {
    struct lock_change *wish = &claim->wish;
    if (count->won != 0) {
        claim->asked->held |= count->won;
        claim->joins = true;
        claim->in_vain = 0;
        wish->keep |= count->won;
        wish->take -= slot_count(count->won);
        wish->wait -= (unsigned)min_size(wish->wait, slot_count(count->won));
        /* If the claim waits for further slots, it goes to the end of the list, and no waiter has a
         * ticket above the token. A node that has granted the slot could not know the token, so it
         * has listed us by our floor (votes.lua). The next request for this lock corrects that. */
        wish->ticket = token;
    }
    if (count->won != 0 ? wish->slots > 1 : count->strays != 0) {
        replication->last_won = count->won;
    }
    claim->asked->ahead = count->ahead;
    claim->asked->other_slots = count->other_slots;
    claim->muted = 0;
}

void replication_join_waiters(struct claim *claim) {
    claim->wish.wait = claim->wish.take;
}

/* A waiter may be first on some nodes, and yet unable to win, because the others are out of its
 * reach or have missed a release. It must not keep the lock from those who can win. It stays listed
 * on the other nodes, and returns to its place as soon as one of those grants it a slot. */
void replication_update_place(const struct fanout_task *task, struct claim *claim, unsigned strays,
                              int64_t linger_ns) {
    int64_t now_ns = task->fanout->now_ns;
    if ((strays & ~claim->in_vain) != 0) {
        claim->in_vain |= strays;
        if (fanout_is_majority(task, claim->in_vain)) {
            claim->in_vain = strays;
        }
        claim->in_vain_ns = now_ns;
        claim->stands_aside = false;
    } else if (strays != 0 && now_ns >= claim->in_vain_ns + linger_ns) {
        claim->stands_aside = true;
    } else if (strays == 0 && !claim->stands_aside) {
        claim->in_vain = 0;
    }
}

/* Our floor tells nothing of the waiters that have come since our last request if the counter is
 * ahead of the clock, or if our estimate of the clock has fallen behind. The replies do. */
static void correct_ticket(struct replication *replication, struct claim *claim) {
    uint64_t clock = (uint64_t)fanout_clock_us(replication->fanout) / LOCK_TICK_US;
    bool is_stale = replication->floor > clock + TICKET_SLACK ||
                    replication->floor > claim->wish.ticket + TICKET_SLACK;
    if (is_stale && claim->wish.ticket < replication->floor) {
        claim->wish.ticket = replication->floor;
        replication->must_tell = true;
    }
}

void replication_decide(struct replication *replication, struct claim *claim,
                        enum lock_result result) {
    struct lock_change *change = claim->asked;
    bool refused = result != LOCK_SERVED && result != LOCK_HELD_BACK;
    bool waits = !refused && slot_count(change->held & ~change->keep) < change->wait;
    replication->must_tell |= waits != (claim->wish.wait > 0);
    change->result = result;
    claim->asked = nullptr;
    claim->wish.take = 0;
    claim->wish.wait = waits ? 1 : 0;
    if (waits && claim->joins && result == LOCK_SERVED) {
        correct_ticket(replication, claim);
    }
    if (waits && (claim->woken & ~claim->muted) != 0 && slot_count(change->held) < change->slots) {
        replication->on_turn(replication->context, replication->session, claim->wish.name);
    }
}

void replication_hold_back(struct replication *replication, enum replication_round round) {
    LIST_EACH (claim, &replication->claims.unsettled, struct claim, link) {
        if (claim->asked != nullptr) {
            claim->muted = fanout_all(replication->fanout);
            replication_decide(replication, claim, LOCK_HELD_BACK);
            replication->must_tell |= round == ROUND_ASK;
        }
    }
}

/* --- Steps ------------------------------------------------------------------------------------ */

static void begin_session(struct replication *replication, uint64_t session) {
    session_state_clear(&replication->claims);
    replication->session = session;
    replication->attempt = 0;
    FANOUT_EACH (node, fanout_all(replication->fanout)) {
        struct voter *voter = &replication->nodes[node];
        voter->last_attempt = voter->last_restore = 0;
        voter->had_session = voter->removed = false;
    }
}

static void add_change(struct replication *replication, struct lock_change *change) {
    struct claim *claim = session_state_touch(&replication->claims, change->name);
    change->result = LOCK_SERVED;
    change->held = change->keep;
    change->ahead = 0;
    claim->joins = claim->wish.wait == 0;
    claim->wish = (struct lock_change){.name = claim->wish.name,
                                       .keep = change->keep,
                                       .slots = change->slots,
                                       .take = change->take,
                                       .wait = change->wait,
                                       .ticket = claim->joins ? 0 : claim->wish.ticket};
    claim->asked = change->take > 0 ? change : nullptr;
    claim->woken = claim->muted = 0;
    if (claim->joins) {
        claim->in_vain = 0;
    }
}

void replication_begin_step(struct replication *replication, struct lock_step *step) {
    assert(!replication->in_step);
    replication->in_step = true;
    replication->tells = 0;
    replication->floor = max_u64(replication->floor, step->seen_token);
    replication->pattern = *step;
    replication->pattern.changes = nullptr;
    replication->pattern.change_count = replication->pattern.removal_count = 0;
    replication->pattern.survey |= step->removal_count > 0;
    if (step->session != 0 && step->session != replication->session) {
        begin_session(replication, step->session);
    }
    for (size_t i = 0; step->session != 0 && i < step->change_count; i++) {
        add_change(replication, &step->changes[i]);
    }
    if (step->close && step->epoch == replication->closings + 1) {
        replication->closings++;
        FANOUT_EACH (node, fanout_all(replication->fanout)) {
            replication->nodes[node].must_close = true;
        }
    }
}

void replication_add_removal(struct replication *replication, const struct lock_removal *removal) {
    replication->pattern.removals[replication->pattern.removal_count++] = *removal;
}

void replication_set_open(struct replication *replication, bool open) {
    /* A new epoch makes the session start its wait again, instead of asking in vain. */
    if (!open && (replication->open || replication->pattern.open)) {
        replication->closings++;
    }
    replication->open = open;
}

void replication_end_step(struct replication *replication, enum replication_round round) {
    replication_hold_back(replication, round);
    if (round == ROUND_LOOK) {
        replication->pattern.session = 0; /* so no late reply creates it */
    }
    replication->in_step = false;
    replication->pattern.removal_count = replication->pattern.suspect_count = 0;
    tell_if_needed(replication);
}

void replication_finish(struct replication *replication) {
    session_state_clear(&replication->claims);
}
