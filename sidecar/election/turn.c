#include "election/turn.h"

#include "base/minmax.h"

#include <assert.h>
#include <string.h>

/* A loss counts for the longer of these times. */
#define LOSS_MEMORY_NS (300 * NS_PER_S)
#define LOSS_MEMORY_TTLS 10

/* After a failed comeback, a replica that is needed must not race with the others at the end of
 * the courtesy. It still looks first, because that shows whether it was deposed. */
static bool skips_courtesy(const struct election *election) {
    return election->unreliable && election->advice.needed && !election->gave_way &&
           election->notes.last_look == LOOK_UNCLEAN;
}

static bool comes_back(const struct election *election, int64_t now_ns) {
    if (election->config->notes) {
        return notes_may_come_back(&election->notes, now_ns, election->config->ttl_ns);
    }
    const struct own_note *own = &election->notes.own;
    return own->token != 0 && !own->app_works && now_ns >= election->expiry_ns;
}

/* When the last leader has had its chance. */
static int64_t open_since_ns(const struct election *election) {
    if (!turn_looks_first(election) || skips_courtesy(election)) {
        return 0;
    }
    if (election->config->notes) {
        return notes_courtesy_end_ns(&election->notes, election->config->ttl_ns,
                                     election_wait_ns(election));
    }
    return max_i64(election->expiry_ns, election->courtesy_end_ns);
}

/* A replica that has stepped down for another member, or was deposed, waits longest. */
int64_t turn_ns(const struct election *election, int64_t now_ns) {
    int64_t graces = election->gave_way ? GRACES_MAX : election->advice.graces;
    if (turn_hands_over(election)) {
        graces = GRACES_MAX;
    }
    assert(graces <= GRACES_MAX);
    if (comes_back(election, now_ns)) {
        return 0;
    }
    int64_t open_ns = open_since_ns(election);
    int64_t defer_max_ns = DEFER_TTLS_MAX * election->config->ttl_ns;
    int64_t defer_ns = min_i64(election->advice.defer_ns, defer_max_ns);
    if (graces == 0 && defer_ns == 0) {
        return open_ns;
    }
    int64_t vacant_since_ns = max_i64(election->vacant_since_ns, open_ns);
    if (vacant_since_ns == NEVER_NS) {
        return NEVER_NS;
    }
    return vacant_since_ns + max_i64(graces * election_grace_ns(election->config), defer_ns);
}

/* While the store stalls, better members can't take the lock either. So a request that was held up
 * must not use up their head start. */
int64_t turn_free_since_ns(const struct election *election, int64_t now_ns) {
    return max_i64(election->op_started_ns, now_ns - election_grace_ns(election->config) / 10);
}

bool turn_lets_expire(const struct election *election, int64_t now_ns) {
    int64_t took_ns = now_ns - election->op_started_ns;
    return turn_prefers_expiry(election) && took_ns > election_attempt_ns(election->config);
}

void turn_count_loss(struct election *election, int64_t now_ns) {
    int64_t *lost_ns = election->lost_ns;
    int64_t memory_ns = max_i64(LOSS_MEMORY_NS, LOSS_MEMORY_TTLS * election->config->ttl_ns);
    bool too_often = lost_ns[0] != 0 && now_ns - lost_ns[0] < memory_ns;
    /* No comeback can follow, and if we lost one more grant, everybody's wait would start again. */
    bool in_comeback = election->waits && election->comeback && !election->standalone;
    bool too_slow = election->standalone && election->slow;
    election->unreliable = (too_often || in_comeback || too_slow) && !election->advice.alone;
    memmove(lost_ns, lost_ns + 1, (LOSSES_ALLOWED - 1) * sizeof *lost_ns);
    lost_ns[LOSSES_ALLOWED - 1] = now_ns;
}

/* On a link where each renewal takes half the lease, we would miss one deadline after another. So
 * we measure the renewals. The one that was under way at the deadline doesn't count: it is slow in
 * any outage, however good the link is afterwards. */
void turn_time_renewal(struct election *election, const struct election_event *event) {
    const struct election_config *config = election->config;
    int64_t sent_ns = event->reply.sent.boot_ns;
    if (sent_ns < election->view.lease.latched_ns) {
        return;
    }
    election->slow = event->now.boot_ns - sent_ns > (config->ttl_ns - config->margin_ns) / 2;
    if (election->slow && election->overdue && !election->advice.alone) {
        election->unreliable = true;
    }
}

/*
 * While Redis stalls, the leader's key expires. A follower's request that was held up would then
 * take the lock, and have to wait a whole ttl, where the last leader could go on at once. So a
 * follower only takes the lock when it expects it to be free, and otherwise looks. After an outage
 * it also leaves the leader time to connect again. A restart ends all hope of a comeback.
 */
void turn_learn(struct election *election, const struct election_event *event) {
    const struct store_reply *reply = &event->reply;
    int64_t now_ns = event->now.boot_ns;
    int64_t ttl_ns = election->config->ttl_ns;
    bool was_away = now_ns - election->last_reply_ns > ttl_ns * 3 / 5;
    if (was_away && server_is_same(reply->server, election->proof.held_server)) {
        election->courtesy_end_ns = now_ns + ttl_ns / 8;
    }
    election->expiry_ns = reply_is_free(reply) ? 0 : NEVER_NS;
    if (reply->held && reply->expires_in_ns >= 0) {
        election->expiry_ns = now_ns + reply->expires_in_ns;
    }
    /* A later grant makes our note useless. On Redis, so does another server. */
    const struct own_note *own = &election->notes.own;
    bool replaced = !election->config->notes && !server_is_same(reply->server, own->server);
    if (reply->outcome == OUTCOME_NO && (reply->token > own->token || replaced)) {
        notes_give_up(&election->notes);
    }
}

void turn_wake(struct election *election, bool clean) {
    election->expiry_ns = 0;
    if (clean) {
        election->courtesy_end_ns = 0;
        election->notes.last_look = LOOK_OPEN; /* saves a look */
    }
}

static void take_notes(struct election *election, const struct election_event *event) {
    struct notes *notes = &election->notes;
    if (notes_were_deposed(notes, &event->reply)) {
        notes_give_up(notes);
        election->gave_way = true;
    }
    notes_look(notes, &event->reply, event->now.boot_ns);
    /* No note counts for a row that has lost a token, so holding back would add to the wait. */
    bool behind = !event->reply.held && event->reply.row.token < election->seen_token;
    if (behind) {
        notes->last_look = LOOK_OPEN;
    }
}

void turn_look(struct election *election, const struct election_event *event) {
    if (turn_uses_notes(election)) {
        take_notes(election, event);
    }
    if (election->release_seen) {
        turn_wake(election, election->release_clean);
    }
}
