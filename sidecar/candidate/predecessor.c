#include "candidate/predecessor.h"

#include "base/log.h"
#include "base/memory.h"

#include <stdlib.h>
#include <string.h>

struct other_holder {
    char identity[IDENTITY_MAX + 1];
    unsigned char nonce[NONCE_BYTES];
    bool released; /* the last release that the store announced was this one's */
};

void predecessor_clear(struct predecessor *predecessor) {
    free(predecessor->other);
    *predecessor = (struct predecessor){};
}

void predecessor_watch(struct predecessor *predecessor, const struct store_event *event) {
    static const unsigned char unknown[NONCE_BYTES];
    const struct store_reply *reply = &event->reply;
    struct other_holder *other = predecessor->other;
    if (event->type == STORE_WAKE) {
        if (other != nullptr && memcmp(event->nonce, unknown, NONCE_BYTES) != 0) {
            other->released = memcmp(event->nonce, other->nonce, NONCE_BYTES) == 0;
        }
    } else if (reply->outcome == OUTCOME_YES && event->op != OP_RELEASE) {
        predecessor_clear(predecessor);
        predecessor->token = reply->token;
    } else if (reply->outcome == OUTCOME_NO && reply->held && reply->holder[0] != '\0') {
        other = other != nullptr ? other : memory_zeroed(1, sizeof *other);
        memcpy(other->identity, reply->holder, sizeof other->identity);
        memcpy(other->nonce, reply->holder_nonce, NONCE_BYTES);
        other->released = false;
        *predecessor = (struct predecessor){.token = reply->token, .other = other};
    }
}

const char *predecessor_holder(const struct predecessor *predecessor, const char *identity,
                               const struct store_reply *grant) {
    const struct other_holder *other = predecessor->other;
    if (grant->holder[0] != '\0') {
        return grant->holder;
    }
    /* A larger token belongs to a grant that we missed, or was raised after a wait. */
    bool missed = grant->prior_token > predecessor->token;
    if (other != nullptr) {
        return !missed || other->released ? other->identity : "";
    }
    return !missed && predecessor->token != 0 ? identity : "";
}

enum lease_end predecessor_lease(const struct store_reply *grant, const struct view *view) {
    if (view->why_wait == DOUBT_COMEBACK) {
        return LEASE_COMEBACK;
    }
    if (grant->prior == PRIOR_NONE && !grant->prior_expired) {
        return grant->doubt == DOUBT_UNCLEAN ? LEASE_ABANDONED : LEASE_UNKNOWN;
    }
    return grant->prior == PRIOR_CLEAN ? LEASE_RELEASED : LEASE_EXPIRED;
}

/* As far as anyone knows. */
static bool is_first_grant(const struct predecessor *predecessor, const struct store_reply *grant) {
    return grant->prior_token == 0 && predecessor->token == 0 && grant->prior == PRIOR_NONE;
}

bool predecessor_failed(const struct predecessor *predecessor, const struct store_reply *grant) {
    return grant->prior != PRIOR_CLEAN && !is_first_grant(predecessor, grant);
}

void predecessor_log(const struct predecessor *predecessor, const char *election,
                     const char *identity, const struct store_reply *grant,
                     const struct view *view) {
    if (is_first_grant(predecessor, grant)) {
        return;
    }
    log_event(LOG_INFO, "took-over", LOG_TEXT("election", election),
              LOG_TEXT("previous_holder", predecessor_holder(predecessor, identity, grant)),
              LOG_TEXT("previous_lease", lease_end_name(predecessor_lease(grant, view))));
}
