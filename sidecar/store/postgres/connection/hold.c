#include "store/postgres/connection/hold.h"

#include <string.h>

constexpr int NO_ROOM_PAUSE_TTLS = 6;

void pg_hold_extend(struct pg_hold *hold, const struct pg_params *params, int64_t now_ns) {
    if (now_ns >= hold->no_room_until_ns && now_ns < hold->until_ns) {
        hold->until_ns = now_ns + params->silence_ns;
    }
}

bool pg_hold_must_ask(const struct pg_hold *hold, int64_t now_ns) {
    return now_ns >= hold->no_room_until_ns && now_ns >= hold->ask_at_ns;
}

void pg_hold_asked(struct pg_hold *hold, const struct pg_params *params, int64_t now_ns) {
    hold->ask_at_ns = now_ns + params->silence_ns;
}

void pg_hold_new_session(struct pg_hold *hold) {
    hold->ask_at_ns = 0;
}

void pg_hold_replied(struct pg_hold *hold, const struct pg_params *params,
                     const struct pg_reply *reply, int64_t now_ns) {
    const PGresult *result = pg_find_result(reply, "room");
    if (reply->failed && strcmp(reply->sqlstate, "42501") == 0) {
        hold->until_ns = 0;
        hold->no_room_until_ns = NEVER_NS; /* the server hides its limits */
    }
    if (result == nullptr) {
        return;
    }
    bool has_place = now_ns < hold->until_ns || pg_is_true(pg_value(result, 0, "room"));
    if (has_place && pg_is_true(pg_value(result, 0, "enough"))) {
        hold->until_ns = now_ns + params->silence_ns;
    } else {
        hold->until_ns = 0;
        hold->no_room_until_ns = now_ns + NO_ROOM_PAUSE_TTLS * params->silence_ns;
    }
}
