#ifndef GAVEL_CLI_SUPERVISOR_SUPERVISOR_H
#define GAVEL_CLI_SUPERVISOR_SUPERVISOR_H

#include "cli/supervisor/command.h"
#include "cli/supervisor/notice.h"

/*
 * The loop of `exec`, `job` and `lock`. It connects to the sidecar, reads its lines, passes signals
 * on, and explains and limits waits. Each subcommand adds its part of the protocol as
 * supervisor_ops. command.h has the rules for the command, and guard.h the process around this one.
 *
 * While a request waits, the sidecar is probed on a second connection. That shows whether it still
 * answers, and what it knows about the store.
 */

struct arguments; /* the caller's; this folder only passes it back */
struct json_t;
struct supervisor;

/* How to reach the sidecar. */
struct supervisor_sidecar {
    const char *socket;   /* for messages */
    const char *election; /* for probes; "": the only one */
    char *reply_bytes;    /* room for the reply to a probe */
    size_t reply_size;
    enum gavel_result (*connect)(const struct arguments *arguments,
                                 struct gavel_connection *connection, int64_t deadline_ns);
    /* Whether it has ended, and none will replace it. */
    bool (*has_died)(const struct arguments *arguments);
    /* Whether the deadlines that arrive on this connection are valid on our clock. */
    bool (*shares_clock)(int fd);
    /* Why connecting or reading has just failed. */
    const char *(*describe)(enum gavel_result result);
};

struct supervisor_ops {
    const char *probe_verb;
    int64_t probe_every_ns; /* while nothing is wrong */
    const char *give_up_prefix;
    /* Sends the request. */
    void (*connected)(struct supervisor *supervisor);
    void (*line)(struct supervisor *supervisor, const struct gavel_line *line);
    /* May be NULL. */
    void (*disconnected)(struct supervisor *supervisor);
    /* Calls supervisor_wait() for the reply to a probe. */
    void (*probed)(struct supervisor *supervisor, const struct json_t *reply);
    /* A signal that would end a program has arrived while no command runs. Returns true to ignore
     * it. May be NULL. */
    bool (*ignores)(struct supervisor *supervisor, int number);
    /* The run has ended. */
    void (*ended)(struct supervisor *supervisor);
    /* Called before each sleep. Returns when it is due again, or NEVER_NS. */
    int64_t (*step)(struct supervisor *supervisor);
};

/* Set the members before `command` and what command_prepare() needs, and zero the rest. */
struct supervisor {
    const struct supervisor_ops *ops;
    const struct arguments *arguments;
    struct supervisor_sidecar sidecar;
    int64_t timeout_ns;  /* for a wait without an answer; --timeout at first; NEVER_NS: none */
    bool outwaits_store; /* that timeout does not apply to a failing store */
    struct command command;
    struct notice notice;

    struct gavel_connection connection; /* under a lease, stays open until the run has ended */
    bool connected;                     /* we read from it */
    int64_t reconnect_ns;               /* the next attempt */
    char why_closed[GAVEL_TEXT_MAX + 1];

    /* The rest is private. */
    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection probe;
    int64_t probe_ns;      /* when to send the next, or when the open one is overdue */
    int64_t unanswered_ns; /* since when the wait has had no answer; NEVER_NS: it has one */
    bool waits;            /* for the command's turn */
    bool guard_gone, done;
    int status;
};

/* Forks the guard, and runs the loop. Returns only if that cannot be set up, with the status. */
int supervisor_run(struct supervisor *supervisor);

/* Ends the loop. The command must not be running. */
void supervisor_exit(struct supervisor *supervisor, int status);
/* The same with 125, after printing a line. */
[[gnu::format(printf, 2, 3)]] void supervisor_fail(struct supervisor *supervisor,
                                                   const char *format, ...);

/* Stops a command that runs under a lease, and connects again when it has ended. */
void supervisor_disconnect(struct supervisor *supervisor, const char *why);

/* Sets what the command is waiting for. --timeout runs only while that is the sidecar, the store or
 * the attachment. */
[[gnu::format(printf, 3, 4)]] void supervisor_wait(struct supervisor *supervisor,
                                                   enum wait_cause cause, const char *format, ...);
/* The same for a failing store. `problem` is the sidecar's description. */
void supervisor_wait_for_store(struct supervisor *supervisor, const char *problem);
/* Probes the sidecar until the command starts or the connection ends. */
void supervisor_start_probing(struct supervisor *supervisor);

void supervisor_start_command(struct supervisor *supervisor, uint64_t token);

#endif
