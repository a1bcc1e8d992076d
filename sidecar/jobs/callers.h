#ifndef GAVEL_JOBS_CALLERS_H
#define GAVEL_JOBS_CALLERS_H

#include "jobs/job.h"

/* The callers of one job on this sidecar, and the replies that they get. */

/* A caller's phases. callers.c has the table of the changes between them. */
enum phase {
    CALL_WAITING,  /* for a decision */
    CALL_CLAIMING, /* the run is being written to the store */
    CALL_RESUMING, /* another sidecar has claimed the run, and may have been away for long: a beat
                    * is being written, so that nobody else takes it for dead */
    CALL_RUNNING,
    CALL_ENDING,     /* the end is being written to the job's record ... */
    CALL_SAVING,     /* ... and to its history; or the history is being deleted */
    CALL_VOIDING,    /* the run was written, but must not start */
    CALL_FORGETTING, /* the caller wants the job to be forgotten */
    CALL_PHASES,
};

struct caller {
    struct list_link link;
    uint64_t id;
    struct job_call call;
    int64_t called_ns; /* BOOTTIME, like the other times */
    int64_t free_ns;   /* since when nothing has kept the job from starting; 0: something does */
    enum phase phase;
    bool gone;
    struct job_run run; /* from CALL_CLAIMING on */
    int64_t claimed_ns;
    uint64_t lowest_token;          /* of its claims; 0: it has made none */
    int64_t retry_before_ms;        /* of its run's record, once the run has started */
    int64_t beat_ns;                /* when to beat next */
    struct job_record before;       /* the record that the claim replaces */
    char told[JOB_REPLY_TEXT_SIZE]; /* the text of the last JOB_REPLY_WAIT */
};

/* `call` is NULL if the caller asks to forget the job. */
void callers_add(struct job *job, uint64_t id, const struct job_call *call);
/* NULL if there is none, or it has gone. */
struct caller *callers_find(const struct job *job, uint64_t id);
struct caller *callers_first(const struct job *job, enum phase phase);
void callers_set_phase(struct caller *caller, enum phase phase);

void callers_reply(const struct job *job, const struct caller *caller, struct job_reply reply);
/* Sends the last reply, and frees the caller. */
void callers_dismiss(struct job *job, struct caller *caller, struct job_reply reply);
void callers_dismiss_all(struct job *job, enum phase phase, struct job_reply reply);
/* Reports why nothing is decided yet, unless the caller knows. */
void callers_tell(const struct job *job, struct caller *caller, const char *why);
void callers_tell_waiting(const struct job *job, const char *why);

/* Frees the callers that have gone, unless something must be written for them, or their claim may
 * still reach the store. */
void callers_drop_gone(struct job *job);
void callers_free(struct job *job);

#endif
