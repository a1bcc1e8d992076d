#ifndef GAVEL_CLI_SUPERVISOR_NOTICE_H
#define GAVEL_CLI_SUPERVISOR_NOTICE_H

#include <stdint.h>

/*
 * Decides when to tell the user what a command is waiting for. A terminal gets each new reason
 * after 200 ms. Elsewhere cron may mail each line, so only a wait that is not for a holder gets
 * one, after 2 s and once for each cause. Pure: it reads no clock and prints nothing.
 */

constexpr int NOTICE_TEXT_MAX = 600;

enum wait_cause {
    WAIT_UNKNOWN,    /* the sidecar has the request, and has not said why it takes time */
    WAIT_HOLDER,     /* another replica has its turn, or each call has this wait */
    WAIT_ATTACHMENT, /* another process is attached */
    WAIT_NEW_STORE,  /* the store is new or has lost data; this wait ends by itself */
    WAIT_SIDECAR,
    WAIT_STORE,
};

/* Start with {.terminal = ...} and notice_reset(). */
struct notice {
    bool terminal;
    enum wait_cause cause;
    char text[NOTICE_TEXT_MAX];
    int64_t due_ns; /* when notice_take() has a line; NEVER_NS: it has none */

    /* The rest is private. */
    int64_t since_ns;              /* start of the wait that has had no line; NEVER_NS: none */
    unsigned printed_causes;       /* a bit for each */
    char printed[NOTICE_TEXT_MAX]; /* the last line */
};

/* The wait is over. */
void notice_reset(struct notice *notice);

/* Sets the current reason. `text` may be "" if there is nothing to say. */
void notice_set(struct notice *notice, enum wait_cause cause, const char *text, int64_t now_ns);

/* Returns whether to print notice->text now. */
[[nodiscard]] bool notice_take(struct notice *notice, int64_t now_ns);

#endif
