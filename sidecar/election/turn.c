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

/* A replica that has stepped down for another member, or was deposed, waits longest. */
int64_t turn_ns(const struct election *election, int64_t now_ns) {
    int64_t graces = election->gave_way ? GRACES_MAX : election->advice.graces;
    if (turn_hands_over(election)) {
        graces = GRACES_MAX;
    }
    assert(graces <= GRACES_MAX);
    int64_t ttl_ns = election->config->ttl_ns;
    if (notes_may_come_back(&election->notes, now_ns, ttl_ns)) {
        return 0;
    }
    int64_t open_ns = 0;
    if (turn_uses_notes(election) && !skips_courtesy(election)) {
        open_ns = notes_courtesy_end_ns(&election->notes, ttl_ns, election_wait_ns(election));
    }
    int64_t defer_ns = min_i64(election->advice.defer_ns, DEFER_TTLS_MAX * ttl_ns);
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

void turn_count_loss(struct election *election, int64_t now_ns) {
    int64_t *lost_ns = election->lost_ns;
    int64_t memory_ns = max_i64(LOSS_MEMORY_NS, LOSS_MEMORY_TTLS * election->config->ttl_ns);
    bool too_often = lost_ns[0] != 0 && now_ns - lost_ns[0] < memory_ns;
    /* No comeback can follow, and if we lost one more grant, everybody's wait would start again. */
    bool in_comeback =
        election->view.state == STATE_PENDING && election->view.doubt == DOUBT_COMEBACK;
    election->unreliable = (too_often || in_comeback) && !election->advice.alone;
    memmove(lost_ns, lost_ns + 1, (LOSSES_ALLOWED - 1) * sizeof *lost_ns);
    lost_ns[LOSSES_ALLOWED - 1] = now_ns;
}

void turn_look(struct election *election, const struct election_event *event) {
    if (!turn_uses_notes(election)) {
        return;
    }
    struct notes *notes = &election->notes;
    if (notes_were_deposed(notes, &event->reply, election->grant_server)) {
        notes_give_up(notes);
        election->gave_way = true;
    }
    notes_look(notes, &event->reply, event->now.boot_ns);
    /* No note counts for a row that has lost a token, so holding back would add to the wait. */
    bool behind = !event->reply.held && event->reply.row.token < election->seen_token;
    if (behind || (election->release_seen && election->release_clean)) {
        notes->last_look = LOOK_OPEN;
    }
}
