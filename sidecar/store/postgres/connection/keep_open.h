#ifndef GAVEL_STORE_POSTGRES_CONNECTION_KEEP_OPEN_H
#define GAVEL_STORE_POSTGRES_CONNECTION_KEEP_OPEN_H

#include "store/postgres/connection/link.h"
#include "store/postgres/sql/sql.h"

/*
 * Decides whether the second connection stays open while nobody needs it. This file does no I/O.
 *
 * Suppose that leader A is stopped while an application has used up the server's connections. A
 * then can't write its clean mark, and follower B can't write its token. So a sidecar "holds a
 * place" in advance, if the candidates are few (candidate_count.h) and there is no pooler. But the
 * sidecars of many elections could still fill the server themselves. So each asks the server every
 * 10 s (statements/hold.sql):
 *
 *     the server's answer                        we have no place    we have one
 *     four or more connections are free          take one            keep it
 *     fewer are                                  ask again in 60 s   keep it
 *     its limits don't allow two connections     ask again in 60 s   give it up, and
 *     for each sidecar and for one more                              ask again in 60 s
 *     our role may not read its limits           don't ask again     give it up, and
 *                                                                    don't ask again
 *
 * The times scale with the ttl, which counts as at least 1 s here. Start with a zeroed struct, and
 * zero it to forget all answers. All points in time are on BOOTTIME.
 */
struct pg_keep_open {
    int64_t until_ns;         /* we have a place until then */
    int64_t ask_at_ns;        /* the next question is due */
    int64_t no_room_until_ns; /* the pause after a no */
};

/* If we have a place, we keep it for another ttl. */
void pg_keep_open_extend(struct pg_keep_open *hold, const struct pg_params *params, int64_t now_ns);
[[nodiscard]] bool pg_keep_open_must_ask(const struct pg_keep_open *hold, int64_t now_ns);
void pg_keep_open_asked(struct pg_keep_open *hold, const struct pg_params *params, int64_t now_ns);
/* The question also sets the session's timeout, so a new session makes it due. */
void pg_keep_open_new_session(struct pg_keep_open *hold);
/* For each reply that no client of the pool waits for. It need not be the answer. */
void pg_keep_open_replied(struct pg_keep_open *hold, const struct pg_params *params,
                          const struct pg_reply *reply, int64_t now_ns);

#endif
