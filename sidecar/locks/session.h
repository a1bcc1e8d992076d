#ifndef GAVEL_LOCKS_SESSION_H
#define GAVEL_LOCKS_SESSION_H

#include "base/error.h"
#include "locks/safety.h"

/*
 * This sidecar's session in the table of named locks: one lease for all its locks, and the steps
 * that take and release them. Pure like an election, except that it allocates: it reads no clock
 * and does no I/O.
 *
 * After any call, and at session_due_ns(), call session_step() and then tell the calls of
 * queues_next_news(). It may be put off until the loop has read all its input, so that more work
 * gathers. But a grant must be reported with a fresh safety_valid_ns().
 */

constexpr int64_t SESSION_IDLE_NS = 60 * NS_PER_S;   /* how long it outlasts its last call */
constexpr int64_t SESSION_OUTSIDE_NS = 2 * NS_PER_S; /* the longest pause outside */
constexpr int POLL_NOW = 0;                          /* for session.polled_ns */

/* It must stay in place. `queues` and `safety` have their own functions, and only session.c
 * changes the rest. */
struct session {
    struct session_config config;
    struct lock_queues queues;
    struct safety safety;
    uint64_t random;
    struct lock_change *changes; /* of the step */
    size_t changes_size;

    bool active; /* it sends steps, also without a session */
    bool in_flight;
    bool draining;
    bool others_are_stale; /* at least one is: see requests.c */
    unsigned failures;     /* in a row, like `repeats` */
    unsigned repeats;      /* replies that asked for another step at once */
    struct error problem;
    /* BOOTTIME */
    int64_t sent_ns;    /* of the last step */
    int64_t stopped_ns; /* when the validity was last too short for holders to go on */
    int64_t give_up_ns; /* draining: when to stop waiting for the store */

    /* From these, intervals.c tells when the next step is due. Times are BOOTTIME. */
    bool wakes; /* as in the last reply */
    size_t polled_names;
    int64_t survey_ns;       /* of the next survey, which also renews the session */
    int64_t not_before_ns;   /* the end of our own pause after trouble */
    int64_t paused_until_ns; /* the end of the pause that the store has asked for; 0: none */
    int64_t outside_ns;      /* when the queues outside return; NEVER_NS: not chosen yet */
    int64_t polled_ns;       /* of the last poll, or POLL_NOW */
    int64_t progress_ns;     /* of the last grant, or first waiter for a name */
    int64_t used_ns;         /* when it last had a call */
};

void session_init(struct session *session, const struct session_config *config, uint64_t random);
/* All calls must be over. */
void session_finish(struct session *session);

/* The name must be valid. */
void session_call(struct session *session, struct lock_call *call, const char *name,
                  struct instant now);
/* The table may be new, or the store back. If the table was ever wanted, it is read now, so that it
 * opens and an old problem ends without a call. */
void session_check_table(struct session *session, struct instant now);
/* Call this before an owner lets go. Holders stop shortly before their validity ends, so most
 * losses look like releases. This counts them as losses, even if a renewal has succeeded since. */
void session_count_if_stopped(struct session *session, const struct lock_call *call,
                              struct instant now);

/* Returns true if it has filled in the step, apart from the callbacks and `context`. Submit it
 * then, and pass its reply to session_stepped(). There is one at a time. */
[[nodiscard]] bool session_step(struct session *session, struct lock_step *step,
                                struct instant now);
/* lock_step.renewed */
[[nodiscard]] bool session_renewed(struct session *session, struct lock_step *step,
                                   struct instant sent, struct instant now);
void session_stepped(struct session *session, const struct lock_step *step,
                     const struct store_event *event, struct instant now);
/* BOOTTIME; NEVER_NS: it has nothing to do. */
int64_t session_due_ns(const struct session *session);
/* store_setup.on_lock_turn */
void session_turn(struct session *session, uint64_t id, const char *name);

/* Refuses waiting and new calls, and extends no more validity. */
void session_drain(struct session *session, struct instant now);
/* All is released and the session deleted, or there is no hope for that. */
[[nodiscard]] bool session_has_drained(const struct session *session, struct instant now);

/* Whether the table needs work that takes longer than a private sidecar's command may have run. */
[[nodiscard]] bool session_has_chores(const struct session *session);
/* After the drain: watches the table again, without a session, to do that work. There must be no
 * more calls. Returns false if there is nothing to do, or the drain has not succeeded. */
[[nodiscard]] bool session_linger(struct session *session, struct instant now);

/* --- When steps are due: intervals.c ---------------------------------------------------------- */

/* For session.c. These only read. Times are BOOTTIME; NEVER_NS: not at all. */

int64_t intervals_step_due_ns(const struct session *session);
/* When the resting queues ask again. */
int64_t intervals_poll_due_ns(const struct session *session);
/* When it deletes its session, and stops sending steps. */
int64_t intervals_leave_due_ns(const struct session *session);
/* lock_step.can_wait */
[[nodiscard]] bool intervals_can_wait(const struct session *session);

#endif
