/* What readers see after a step. */
#include "election/step.h"

#include "election/holder.h"

#include <string.h>

/* Warns about another holder with our identity once it cannot be our own previous process. */
static void check_duplicate(struct step *step, bool duplicate) {
    struct election *election = step->election;
    if (!duplicate) {
        election->duplicate_since_ns = 0;
        election->view.warnings &= ~(uint32_t)WARNING_IDENTITY_NOT_UNIQUE;
        return;
    }
    if (election->duplicate_since_ns == 0) {
        election->duplicate_since_ns = step->now_ns;
    }
    if (step->now_ns - election->duplicate_since_ns > grant_wait_ns(&election->grant)) {
        election->view.warnings |= WARNING_IDENTITY_NOT_UNIQUE;
    }
}

void step_show_holder(struct step *step, const struct store_reply *reply) {
    struct election *election = step->election;
    holder_show(&election->view, reply, election->config->identity);
    check_duplicate(step, election->view.holder_has_our_identity && reply->holder_nonce_known &&
                              !grant_was_ours(&election->grant, reply->holder_nonce));
}

static uint64_t shown_token(const struct view *view) {
    return view->state == STATE_LEADER ? view->token : 0;
}

static enum sit_out shown_sit_out(const struct step *step) {
    const struct election *election = step->election;
    if (election->leaving == LEAVING_EXIT) {
        return SIT_OUT_DRAINING;
    }
    if (grant_is_held(&election->grant) && election->leaving == LEAVING_NO) {
        return SIT_OUT_NONE;
    }
    enum sit_out why = step_why_sit_out(step);
    return why == SIT_OUT_NONE && election->sits_out ? SIT_OUT_RESIGNED : why;
}

void step_finish_view(struct step *step, const struct view *before) {
    struct view *view = &step->election->view;
    const struct grant *grant = &step->election->grant;
    grant_show(grant, view);
    if (grant_is_held(grant)) {
        check_duplicate(step, false); /* if the other replica still has our identity, it warns */
    }
    view->granted_ms = grant->token != 0 ? view->granted_ms : 0;
    view->sit_out = shown_sit_out(step);
    view->wait_from_ns =
        step->election->delay.last_look == LOOK_UNCLEAN ? grant->notes.seen.free_ns : 0;
    view->wait_until_ns = view->state == STATE_PENDING ? grant_wait_end_ns(grant) : 0;
    if (step->event->handouts.doubted_ns > view->doubt_seen_ns) {
        view->doubt_seen_ns = step->event->handouts.doubted_ns;
    }
    step->actions.changed = view->state != before->state ||
                            shown_token(view) != shown_token(before) ||
                            memcmp(view->holder, before->holder, sizeof view->holder) != 0;
    view->index += step->actions.changed ? 1 : 0;
}
