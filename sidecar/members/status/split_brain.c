#include "members/status/split_brain.h"

static bool claims_to_lead(const struct group *group, const struct member *member) {
    return member->record.leads && !member->late && !group_doubts(group, member);
}

/* One record is no proof, because a predecessor that was frozen may write its last one late. */
static const struct member *find_as_leader(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        if (claims_to_lead(group, member) && member->led_twice_ns > candidacy->leads_since_ns) {
            return member;
        }
    }
    return nullptr;
}

static const struct member *find_as_follower(const struct candidacy *candidacy) {
    const struct member *other = nullptr;
    size_t leaders = 0;
    bool reported = false;
    for (size_t i = 0; i < candidacy->group->known; i++) {
        const struct member *member = candidacy->group->roster.others[i];
        if (!claims_to_lead(candidacy->group, member)) {
            continue;
        }
        leaders++;
        reported = reported || member->record.overlaps;
        if (member->hash != candidacy->holder && (other == nullptr || member->record.overlaps)) {
            other = member;
        }
    }
    return reported && leaders > 1 ? other : nullptr;
}

const char *split_brain_find(const struct candidacy *candidacy) {
    const struct member *other =
        candidacy->we_lead ? find_as_leader(candidacy) : find_as_follower(candidacy);
    return other != nullptr ? other->record.identity : nullptr;
}
