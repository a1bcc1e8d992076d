#include "model_seat.h"

#include <string.h>

enum session_stage seat_first_stage(const struct sim_seat *seat, const struct lock_request *request,
                                    bool notes) {
    bool ours = seat->held && memcmp(seat->nonce, request->nonce, NONCE_BYTES) == 0;
    switch (request->op) {
    case OP_ACQUIRE:
        if (ours && seat->minted && notes) {
            return STAGE_TOUCH;
        }
        if (ours) {
            return STAGE_PROBE;
        }
        return !seat->held && request->take ? STAGE_TRY : STAGE_LOOK;
    case OP_RENEW:
        if (ours && seat->minted && request->raise_token) {
            return STAGE_RAISE;
        }
        if (ours && seat->minted && request->touch) {
            return STAGE_TOUCH;
        }
        return ours ? STAGE_PROBE : STAGE_LOOK;
    case OP_RELEASE:
        if (request->clean && request->token != 0 && request->server[0] != '\0' &&
            (ours || !request->late)) {
            return STAGE_MARK;
        }
        return ours ? STAGE_UNLOCK : STAGE_LOOK;
    case OP_NONE:
    case OP_RECORDS:
    case OP_LOCKS:
        break;
    }
    return STAGE_OVER;
}

void seat_prepare(const struct sim_seat *seat, struct lock_request *request,
                  enum session_stage stage) {
    request->stage = (int)stage;
    request->session = seat->session;
    if (stage == STAGE_PROBE) {
        request->token = seat->minted ? seat->token : 0;
    }
}

bool seat_needs_confirm(enum session_stage stage, bool slow) {
    return stage == STAGE_RAISE || stage == STAGE_TOUCH || (stage == STAGE_MINT && slow);
}

static void learn_held(struct sim_seat *seat, const struct store_reply *reply) {
    seat->held = true;
    seat->minted = false;
    memcpy(seat->nonce, reply->holder_nonce, NONCE_BYTES);
}

void seat_learn(struct sim_seat *seat, const struct seat_reply *message) {
    enum session_stage stage = message->stage;
    if (message->session != seat->session || message->reply->outcome == OUTCOME_UNSURE) {
        return; /* it says nothing about the lock */
    }
    bool probes = stage == STAGE_PROBE || stage == STAGE_CONFIRM;
    if (stage == STAGE_TRY && message->reply->outcome == OUTCOME_YES && message->holds) {
        learn_held(seat, message->reply);
    } else if (stage == STAGE_UNLOCK || stage == STAGE_GIVE_UP || (probes && !message->holds)) {
        seat->held = seat->minted = false;
    }
}

/* The network may drop the reply to a try, and deliver a later one on the same connection. TCP
 * can't do that: the real client has read the first reply by now, and so can release its lock. */
static void learn_dropped_try(struct sim_seat *seat, const struct lock_request *request,
                              const struct seat_reply *message) {
    bool is_ours = message->holds && message->session == seat->session;
    if (message->stage == STAGE_LOOK && request->op == OP_RELEASE && is_ours && !seat->held &&
        message->reply->holder_nonce_known) {
        learn_held(seat, message->reply);
    }
}

static enum session_stage after_lock(const struct sim_seat *seat,
                                     const struct seat_reply *message) {
    bool mints = message->stage == STAGE_TRY || (message->stage == STAGE_PROBE && !seat->minted);
    return message->reply->outcome == OUTCOME_YES && mints ? STAGE_MINT : STAGE_OVER;
}

static enum session_stage after_row(struct sim_seat *seat, const struct lock_request *request,
                                    struct lock_row *replaced, const struct seat_reply *message) {
    const struct store_reply *reply = message->reply;
    if (message->stage == STAGE_MARK) {
        return request->session != 0 && seat->held ? STAGE_UNLOCK : STAGE_LOOK;
    }
    if (reply->outcome != OUTCOME_YES) {
        return message->stage == STAGE_MINT ? STAGE_GIVE_UP : STAGE_OVER;
    }
    seat->minted = true;
    seat->token = reply->token;
    seat->revision = reply->revision;
    if (message->stage == STAGE_MINT) {
        *replaced = reply->row;
        seat->prior = reply->prior;
        seat->doubt = reply->doubt;
        seat->longest_ttl_ns = reply->longest_ttl_ns;
    }
    return STAGE_OVER;
}

struct seat_step seat_replied(struct sim_seat *seat, struct lock_request *request,
                              struct lock_row *replaced, const struct seat_reply *message) {
    static const struct seat_step done = {.done = true};
    static const struct seat_step wait = {.next = STAGE_OVER};
    enum session_stage stage = message->stage;
    struct store_reply *reply = message->reply;
    seat_learn(seat, message);
    learn_dropped_try(seat, request, message);
    if (stage == STAGE_CONFIRM && request->stage == STAGE_GIVE_UP) {
        return wait;
    }
    if (stage == STAGE_GIVE_UP) {
        *reply = (struct store_reply){.outcome = OUTCOME_UNSURE, .reason = REASON_STORE_REFUSED};
        return done;
    }
    if (reply->outcome == OUTCOME_UNSURE && !(stage == STAGE_MINT && seat->held)) {
        return done;
    }
    enum session_stage next = session_is_of_row((int)stage)
                                  ? after_row(seat, request, replaced, message)
                                  : after_lock(seat, message);
    if (next != STAGE_OVER) {
        return (struct seat_step){.next = next};
    }
    if (reply->outcome != OUTCOME_YES) {
        return done;
    }
    if (request->stage == STAGE_CONFIRM) {
        request->stage = STAGE_OVER; /* the other reply of the pair completes it */
        return wait;
    }
    reply->revision = seat->revision;
    if (request->op == OP_ACQUIRE || stage == STAGE_CONFIRM) {
        reply->token = seat->token;
        reply->row = *replaced;
        reply->prior = seat->prior;
        reply->doubt = seat->doubt;
        reply->longest_ttl_ns = seat->longest_ttl_ns;
    }
    return done;
}
