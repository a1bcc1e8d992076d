#ifndef GAVEL_JOBS_RECOVERY_H
#define GAVEL_JOBS_RECOVERY_H

#include "jobs/history.h"
#include "jobs/record.h"

/* Which record of a job this sidecar believes, so that it can recover from the store's loss of
 * data. recovery.c explains the rules. */

/* Anybody may read it, but only recovery.c changes it. Zero at first. All times are BOOTTIME. */
struct recovery {
    bool known;
    struct job_record newest;     /* the record that we believe; the store may have lost it */
    struct job_record run_before; /* in case `newest` is made void: see is_next_run() */
    int64_t read_ns;              /* when the last request was sent that the store has answered */
    int64_t still_since_ns;       /* `newest` hasn't changed since, while the store answered */
    int64_t alive_at_ns;          /* the run has beaten after this; 0: never seen */
    int64_t doubt_since_ns;       /* the store may have lost newer runs; 0: no doubt */
    uint64_t doubt_key;           /* the marks of the server and of the stored record */
    uint32_t server_mark;         /* of the last reply */
    bool unanswered;              /* a request has failed since the last reply */

    /* Void records that are older than `newest`, but take back a later claim: remember_void(). */
    uint64_t voided_token; /* of that claim, in the last reply; 0: it had no such record */
    bool has_met_void;     /* since the doubt began */
    int64_t void_back_ns;  /* when the stored one was found; 0: don't wait to replace it */

    /* The last run that has started here. */
    uint64_t started_token;
    char started_id[JOB_ID_DIGITS + 1];
};

/* `newest`, or NULL if no record is known. */
const struct job_record *recovery_believed(const struct recovery *recovery);

/* Call it before recovery_remember(), and before adding the same reply's runs to `history`. */
void recovery_drop_stray_claim(struct recovery *recovery, const struct job_record *stored,
                               uint32_t server_mark, const struct job_history *history);
/* The store has replied to a request sent at `sent_ns`. `stored` is the record as it is now; NULL:
 * there is none. `server_mark` is of the server that replied. */
void recovery_remember(struct recovery *recovery, const struct job_record *stored,
                       uint32_t server_mark, int64_t sent_ns);
/* Call it after recovery_remember() if `newest` is our claim, which has not started. `replaced` is
 * the record that we wrote it over. */
void recovery_yield_to_other_run(struct recovery *recovery, const struct job_record *stored,
                                 const struct job_record *replaced);
/* Call it after recovery_remember() if `newest` is our run, and its end has yet to be written. */
void recovery_yield_to_same_token(struct recovery *recovery, const struct job_record *stored,
                                  const struct job_run *ended);

/* The store hasn't replied, so the silence of others proves nothing. */
void recovery_no_answer(struct recovery *recovery);
/* A reply was late by `lost_ns`. Others may have been held up too, so that time doesn't count. */
void recovery_held_up(struct recovery *recovery, int64_t lost_ns, int64_t now_ns);
/* We let our caller start the run, so no void record may cancel it any more. */
void recovery_started_here(struct recovery *recovery, uint64_t token,
                           const char id[JOB_ID_DIGITS + 1]);
void recovery_clear(struct recovery *recovery);

/* Returns whether the store lacks *record, which is `newest` or else the empty record of a new job.
 * It gets `loss_mark`. */
[[nodiscard]] bool recovery_must_restore(const struct recovery *recovery,
                                         const struct job_record *stored, uint32_t loss_mark,
                                         struct job_record *record);

/* Whether the newest record may still prevent a double run, so that a loss must be noticed soon. */
[[nodiscard]] bool recovery_can_prevent_a_run(const struct recovery *recovery, int64_t now_ms);

#endif
