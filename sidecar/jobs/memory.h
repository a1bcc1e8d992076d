#ifndef GAVEL_JOBS_MEMORY_H
#define GAVEL_JOBS_MEMORY_H

#include "jobs/history.h"
#include "jobs/record.h"

/* What this sidecar knows of a job. Anybody may read it, but only memory.c changes it, and explains
 * the rules. Zero at first. All times are BOOTTIME. */
struct job_memory {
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
const struct job_record *job_believed(const struct job_memory *memory);

/* Call it before job_remember(), and before adding the same reply's runs to `history`. */
void job_drop_stray_claim(struct job_memory *memory, const struct job_record *stored,
                          uint32_t server_mark, const struct job_history *history);
/* The store has replied to a request sent at `sent_ns`. `stored` is the record as it is now; NULL:
 * there is none. `server_mark` is of the server that replied. */
void job_remember(struct job_memory *memory, const struct job_record *stored, uint32_t server_mark,
                  int64_t sent_ns);
/* Call it after job_remember() if `newest` is our claim, which has not started. `replaced` is the
 * record that we wrote it over. */
void job_yield_to_other_run(struct job_memory *memory, const struct job_record *stored,
                            const struct job_record *replaced);
/* Call it after job_remember() if `newest` is our run, and its end has yet to be written. */
void job_yield_to_same_token(struct job_memory *memory, const struct job_record *stored,
                             const struct job_run *ended);

/* The store hasn't replied, so the silence of others proves nothing. */
void job_no_answer(struct job_memory *memory);
/* A reply was late by `lost_ns`. Others may have been held up too, so that time doesn't count. */
void job_held_up(struct job_memory *memory, int64_t lost_ns, int64_t now_ns);
/* We let our caller start the run, so no void record may cancel it any more. */
void job_started_here(struct job_memory *memory, uint64_t token, const char id[JOB_ID_DIGITS + 1]);
void job_clear_memory(struct job_memory *memory);

/* Returns whether the store lacks *record, which is `newest` or else the empty record of a new job.
 * It gets `loss_mark`. */
[[nodiscard]] bool job_must_restore(const struct job_memory *memory,
                                    const struct job_record *stored, uint32_t loss_mark,
                                    struct job_record *record);

/* Whether the newest record may still prevent a double run, so that a loss must be noticed soon. */
[[nodiscard]] bool job_can_prevent_a_run(const struct job_memory *memory, int64_t now_ms);

#endif
