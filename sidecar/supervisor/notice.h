#ifndef GAVEL_SUPERVISOR_NOTICE_H
#define GAVEL_SUPERVISOR_NOTICE_H

#include "cli/arguments.h"
#include "clients/c/protocol.h"

#include <stdbool.h>
#include <stdint.h>

/*
 * Tells the user on a terminal what `exec` is waiting for: one line on stderr, and another one when
 * the reason changes. Silent if stderr is not a terminal. Never blocks.
 */
#define NOTICE_TEXT_MAX 400

struct notice {
    const struct arguments *arguments;
    bool terminal;
    char text[NOTICE_TEXT_MAX];    /* the current reason; "": none */
    char printed[NOTICE_TEXT_MAX]; /* the last line; "": none since the command last ran */
    int64_t due_ns;                /* when to print `text`: short waits are not worth a line */
    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection watch; /* tells who leads */
    int64_t retry_ns;              /* next attempt to connect it */
};

void notice_init(struct notice *notice, const struct arguments *arguments);

/* Sets the reason, as printf(3). */
void notice_set(struct notice *notice, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* No sidecar has answered yet. */
void notice_set_sidecar(struct notice *notice);

/* Watches who leads while `wanted`: attached, and the command does not run. Call this whenever
 * notice->watch.fd is readable, when `wanted` changes and at least once a second. */
void notice_follow_leader(struct notice *notice, bool wanted);

/* The command runs. */
void notice_reset(struct notice *notice);

/* Prints the reason if it is time to. */
void notice_print_if_due(struct notice *notice);

#endif
