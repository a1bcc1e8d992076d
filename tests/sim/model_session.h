#ifndef GAVEL_SIM_MODEL_SESSION_H
#define GAVEL_SIM_MODEL_SESSION_H

#include "model_store.h"

/*
 * The statements of the PostgreSQL store, on a plain struct. Its key is a lock that belongs to a
 * connection, and its record is the row. The caller opens and ends sessions, and commits writes.
 */

enum session_stage {
    STAGE_OVER,
    STAGE_TRY,
    STAGE_LOOK,
    STAGE_PROBE,
    STAGE_CONFIRM, /* a probe beside a write; it does not read the row */
    STAGE_MINT,
    STAGE_RAISE,
    STAGE_MARK,
    STAGE_UNLOCK,
    STAGE_GIVE_UP, /* unlocks, and the reply is unsure */
    STAGE_TOUCH,
};

static inline bool session_is_of_row(int stage) {
    return stage == STAGE_MINT || stage == STAGE_RAISE || stage == STAGE_MARK ||
           stage == STAGE_TOUCH;
}

/* The row as a reply shows it. */
struct lock_row model_session_row(const struct lock_record *record);

/*
 * Executes the request's stage on `record`, the row as this statement sees it. `activity` is that
 * of the session that wrote the row; 0: not known. Returns whether the statement has written the
 * row, which then needs a new revision.
 */
bool model_session_apply(struct model_store *store, struct lock_record *record,
                         const struct lock_request *request, int64_t true_ns, int64_t activity,
                         struct key_result *result);

#endif
