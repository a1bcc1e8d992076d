#include "store/redlock/record_quorum.h"

#include <assert.h>
#include <string.h>

enum weight { WEIGHT_DAMAGED, WEIGHT_MISSING, WEIGHT_TEXT, WEIGHT_CHANGED };

const char *record_quorum_text(const struct store_record *reply) {
    return reply->result == RECORD_WRITTEN ? reply->text : reply->found;
}

static bool agree(const struct store_record *one, const struct store_record *other) {
    return (one->result == RECORD_DAMAGED) == (other->result == RECORD_DAMAGED) &&
           store_record_is_same(record_quorum_text(one), record_quorum_text(other));
}

static enum weight weight_of(const struct store_record *reply) {
    if (reply->result == RECORD_DAMAGED) {
        return WEIGHT_DAMAGED;
    }
    if (reply->result == RECORD_WRITTEN && reply->expected != nullptr) {
        return WEIGHT_CHANGED;
    }
    return record_quorum_text(reply) != nullptr ? WEIGHT_TEXT : WEIGHT_MISSING;
}

/* Does not depend on the order of the nodes, so all sidecars pick the same text. */
static bool wins_tie(const struct store_record *one, const struct store_record *other) {
    if (weight_of(one) != weight_of(other)) {
        return weight_of(one) > weight_of(other);
    }
    if (agree(one, other)) {
        return one->result == RECORD_WRITTEN;
    }
    return strcmp(record_quorum_text(one), record_quorum_text(other)) > 0;
}

struct record_quorum record_quorum_count(const struct store_record *const *replies, size_t count) {
    assert(count > 0);
    struct record_quorum best = {.winner = replies[0]};
    for (size_t i = 0; i < count; i++) {
        size_t votes = 0;
        for (size_t j = 0; j < count; j++) {
            votes += agree(replies[i], replies[j]) ? 1 : 0;
        }
        if (votes > best.votes || (votes == best.votes && wins_tie(replies[i], best.winner))) {
            best = (struct record_quorum){.winner = replies[i], .votes = votes};
        }
    }
    return best;
}
