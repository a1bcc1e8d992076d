#ifndef GAVEL_CLI_SUPERVISOR_COMMAND_H
#define GAVEL_CLI_SUPERVISOR_COMMAND_H

#include "cli/supervisor/children.h"
#include "cli/supervisor/guard.h"

/*
 * The life of a command and its descendants: who gets which signal, and when.
 *
 * A command of `exec` or `lock` runs under a lease. The sidecar reports the lease, but this process
 * enforces the deadline by its own clock, even if the sidecar is dead or stopped. A job has no
 * lease. It goes on without its sidecar, and even without one of gavel's two processes.
 *
 * What happens to the descendants depends on how the command itself has ended:
 * - By itself. They get SIGTERM, and SIGKILL a second later, unless `spares_background` is set.
 * - After SIGTERM or SIGINT. `npm start` and `sh -c` die at once, while the real worker is still
 *   shutting down. So descendants that have had no SIGTERM get one, and SIGKILL follows after 30 s
 *   or a longer --drain. In a job this concerns only the command's process group, and there is no
 *   SIGKILL.
 * - Soon after SIGQUIT. The same, but the SIGTERM is delayed.
 * The lease's deadline and `max_time_ns` apply throughout.
 */

constexpr int EXIT_STOPPED = 124; /* as timeout(1) */
constexpr int EXIT_GAVEL = 125;

struct command_rules {
    const char *name; /* starts each message, as in "gavel exec" */
    char *const *argv;
    bool leased;
    bool spares_background;
    const char *background_hint; /* how the user can get that; "": there is no way */
    bool single_child;           /* signals go to the command alone until it has ended */
    bool allow_setuid;
    int64_t max_time_ns; /* 0: no limit */
    int64_t drain_ns;    /* of a private sidecar; otherwise 0 */
};

struct command {
    struct command_rules rules;
    struct guard guard;
    int sigchld;              /* signalfd; call command_watch() when it is readable */
    struct gavel_lease lease; /* the command must be gone by its deadline */
    struct gavel_clock_check clock;
    bool other_clock; /* the last lease was ignored, because the sidecar has another clock */

    /* The current run, or the last one. */
    struct command_run {
        bool running;        /* until command_watch() has reported the end */
        bool lost;           /* it was stopped because the lease ended */
        bool timed_out;      /* it was stopped because of the time limit */
        bool stop_requested; /* by a signal to gavel */
        bool abandoned;      /* a process of another user is left */

        /* The rest is private. */
        bool shutting_down;    /* it was asked to end, by anybody */
        bool lease_ending;     /* only command_extend_shutdown() still extends the lease */
        bool extended;         /* it has done so, and the sidecar limits the shutdown */
        bool sigterm_sent;     /* to any of its processes, for whatever reason */
        bool sigterm_received; /* by gavel */
        bool group_terminated; /* its process group has had SIGTERM */
        bool overran;          /* the command itself was asked to stop, and had to be killed */
        bool killing, denial_printed;
        int64_t main_ended_ns;           /* when the command itself ended; 0: it runs */
        int64_t quit_until_ns;           /* an end before this counts as caused by SIGQUIT */
        int64_t terminate_ns;            /* the delayed SIGTERM for descendants; NEVER_NS: none */
        int64_t limit_ns, limit_kill_ns; /* SIGTERM and SIGKILL for the time limit */
        size_t left_behind;              /* descendants at the end of the command */
    } run;
    struct children children; /* has the exit status after the end */
};

/* Prints one line to stderr, after the name. */
[[gnu::format(printf, 2, 3)]] void command_print(const struct command *command, const char *format,
                                                 ...);

/* Starts the guard, and returns in the supervisor. Set `rules` and `guard.on_end` first, and zero
 * the rest. This and command_start() print an error on false. */
[[nodiscard]] bool command_prepare(struct command *command);
[[nodiscard]] bool command_start(struct command *command, uint64_t token);

/* The command or one of its descendants has not ended yet. */
[[nodiscard]] static inline bool command_runs(const struct command *command) {
    return command->run.running;
}

/* Takes over a lease that the sidecar has just sent. */
void command_extend(struct command *command, const struct gavel_line *line);
/* Takes over an "extend" line, which gives a command that is shutting down more time. */
void command_extend_shutdown(struct command *command, const struct gavel_line *line);
/* Whether it does not run, and enough of the lease is left to start it. */
[[nodiscard]] bool command_can_start(const struct command *command);
/* The lease has ended or is about to: sends SIGTERM, once. */
void command_lose_lease(struct command *command);
/* The same, and the lease's deadline is now at most `left_ns` away. */
void command_revoke(struct command *command, int64_t left_ns);
/* Forgets the lease, so that no run starts under it. */
void command_drop_lease(struct command *command);
/* As if the time limit were reached now: SIGTERM, and SIGKILL after `grace_ns` at most. */
void command_time_out(struct command *command, int64_t grace_ns);
/* Passes on a signal that gavel has received, except the first SIGTERM if gavel has sent its own.
 */
void command_forward(struct command *command, int number);

/* Enforces the rules. Returns true once, when the run has ended. */
[[nodiscard]] bool command_watch(struct command *command);
/* Call this before each sleep. Gives the guard the current deadline, and returns when
 * command_watch() is due. */
int64_t command_arm(struct command *command);

#endif
