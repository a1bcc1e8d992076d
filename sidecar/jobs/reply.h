#ifndef GAVEL_JOBS_REPLY_H
#define GAVEL_JOBS_REPLY_H

#include <stdint.h>

/* What the sidecar answers to the caller of a job. socket.c turns a reply into a line, and http.c
 * into a status. */

/* The text of JOB_REPLY_WAIT is cut to this size, so that it fits into a line of the socket. */
constexpr int JOB_REPLY_TEXT_SIZE = 495;

enum job_reply_kind {
    JOB_REPLY_WAIT,  /* nothing is decided yet, and `text` says why */
    JOB_REPLY_RUN,   /* the caller must run the job, and then call jobs_ended() */
    JOB_REPLY_DONE,  /* the job has run for this due time */
    JOB_REPLY_BUSY,  /* the last run is still going on, or its repeat must wait */
    JOB_REPLY_OK,    /* the store has the run's end, or the jobs were read, or one was forgotten */
    JOB_REPLY_ERROR, /* see `code` and `text` */
};

/* `holder` and `text` last only until the function that receives the reply returns. */
struct job_reply {
    enum job_reply_kind kind;
    uint64_t token;     /* RUN: the fencing token */
    int64_t due_ms;     /* RUN: the due time that the call has named; 0: none */
    const char *holder; /* DONE, BUSY: the replica of the last run */
    int64_t age_ms;     /* DONE, BUSY: how long ago the last run started */
    const char *code;   /* ERROR: a static word for programs */
    const char *text;   /* WAIT, ERROR: the reason, for people */
};

static inline struct job_reply job_reply_error(const char *code, const char *text) {
    return (struct job_reply){.kind = JOB_REPLY_ERROR, .code = code, .text = text};
}

/* Whether no other reply follows, and the sidecar has forgotten the caller. */
static inline bool job_reply_is_last(struct job_reply reply) {
    return reply.kind != JOB_REPLY_WAIT && reply.kind != JOB_REPLY_RUN;
}

#endif
