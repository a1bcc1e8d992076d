#include "store/postgres/connection/keep_open.h"

#include <string.h>

constexpr int NO_ROOM_PAUSE_TTLS = 6;

void pg_keep_open_extend(struct pg_keep_open *hold, const struct pg_params *params,
                         int64_t now_ns) {
    if (now_ns >= hold->no_room_until_ns && now_ns < hold->until_ns) {
        hold->until_ns = now_ns + params->silence_ns;
    }
}

bool pg_keep_open_must_ask(const struct pg_keep_open *hold, int64_t now_ns) {
    return now_ns >= hold->no_room_until_ns && now_ns >= hold->ask_at_ns;
}

void pg_keep_open_asked(struct pg_keep_open *hold, const struct pg_params *params, int64_t now_ns) {
    hold->ask_at_ns = now_ns + params->silence_ns;
}

void pg_keep_open_new_session(struct pg_keep_open *hold) {
    hold->ask_at_ns = 0;
}

void pg_keep_open_replied(struct pg_keep_open *hold, const struct pg_params *params,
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
