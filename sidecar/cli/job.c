#include "base/duration.h"
#include "cli/cli.h"
#include "cli/job_command.h"
#include "cli/reach.h"
#include "cli/request.h"
#include "supervisor/job_process.h"
#include "supervisor/signals.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/*
 * Runs a command on one replica each time it is due. The sidecar decides, but this process runs the
 * command. So it goes on when the sidecar or the store is gone, and the next
 * sidecar learns of it. job_process.h tells what happens if this process is killed.
 */

#define RECONNECT_NS (200 * NS_PER_MS)
#define REPORT_NS (10 * NS_PER_S)        /* how long to try to report the end */
#define HURRIED_REPORT_NS (2 * NS_PER_S) /* the same after a signal */
#define EXIT_GAVEL 125

enum stage { ASKING, RUNNING, REPORTING };

struct runner {
    const struct arguments *arguments;
    struct job_process process;
    enum stage stage;
    char id[33];
    int64_t at_ms;
    int64_t give_up_ns;           /* ASKING, REPORTING */
    int64_t reconnect_ns;         /* the next attempt */
    bool known;                   /* this connection has received `run` */
    bool old_sidecar;             /* this connection sends no options */
    bool superseded;              /* the sidecar no longer wants to know about this run */
    bool abandoned;               /* its private sidecar has died */
    char why[GAVEL_TEXT_MAX + 1]; /* why nothing is decided yet */
    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection connection;
};

static void print_line(const struct runner *runner, const char *text) {
    (void)fprintf(stderr, "%s job: %s: %s\n", cli_program, runner->arguments->job, text);
}

/* Cron sends a mail for each line, so only people at a terminal get these. */
static void tell(const struct runner *runner, const char *text) {
    if (isatty(STDERR_FILENO)) {
        print_line(runner, text);
    }
}

/* --- The connection --------------------------------------------------------------------------- */

static void disconnect(struct runner *runner) {
    if (runner->connection.fd >= 0) {
        (void)shutdown(runner->connection.fd, SHUT_RDWR); /* the guard holds a copy */
        gavel_close(&runner->connection);
    }
    runner->old_sidecar = false; /* the next one may be newer */
}

static void send_call(const struct runner *runner) {
    const struct arguments *arguments = runner->arguments;
    char overdue[32] = "";
    char options[80] = "";
    if (arguments->overdue_ns > 0) {
        (void)snprintf(overdue, sizeof overdue, ",overdue=%" PRId64,
                       arguments->overdue_ns / NS_PER_MS);
    }
    if (!runner->old_sidecar) {
        (void)snprintf(options, sizeof options, "%s%s,command=%" PRIu64,
                       arguments->overlap ? ",overlap" : "", overdue,
                       job_command_digest(arguments->child_argv));
    }
    gavel_send(runner->connection.fd, "job %s %s %" PRId64 " %" PRId64 " %d%s %s", arguments->job,
               runner->id, runner->at_ms, arguments->once_per_ns / NS_PER_MS, arguments->now,
               options, arguments->name);
}

static void send_end(const struct runner *runner) {
    gavel_send(runner->connection.fd, "ended %d %s", runner->process.children.status,
               runner->process.timed_out && !runner->old_sidecar ? "timed-out" : "");
}

/* Connects if it is time to. The line is the same each time, so it is the same call. */
static void connect_if_due(struct runner *runner) {
    const struct arguments *arguments = runner->arguments;
    int64_t now_ns = gavel_now_ns();
    if (runner->connection.fd >= 0 || runner->superseded || now_ns < runner->reconnect_ns) {
        return;
    }
    runner->reconnect_ns = now_ns + RECONNECT_NS;
    enum gavel_result result =
        arguments_connect(arguments, &runner->connection, now_ns + RECONNECT_NS);
    if (result != GAVEL_OK) {
        char why[sizeof runner->why];
        (void)snprintf(why, sizeof why, "no sidecar at %s (%s)%s", arguments->socket,
                       result_text(result),
                       reach_knows_remedy() ? "" : "; start it, or set GAVEL_SOCKET");
        if (runner->stage == ASKING && strcmp(why, runner->why) != 0) {
            tell(runner, why);
        }
        memcpy(runner->why, why, sizeof why);
        return;
    }
    if (!guard_hold(&runner->process.guard, runner->connection.fd)) {
        tell(runner, "the guard process is gone");
    }
    runner->known = false;
    (void)snprintf(runner->why, sizeof runner->why, "the sidecar does not answer");
    send_call(runner);
}

/* --- Replies ---------------------------------------------------------------------------------- */

static void tell_skipped(const struct runner *runner, const struct gavel_line *line) {
    char text[GAVEL_WORD_MAX + 100];
    bool busy = line->kind == GAVEL_LINE_BUSY;
    (void)snprintf(text, sizeof text, "not run: %s started it %" PRId64 " s ago%s", line->word,
                   line->time_ns / NS_PER_S,
                   busy ? ", and it is still running"
                        : " (once it has ended, --now runs it again)");
    (runner->arguments->now ? print_line : tell)(runner, text);
}

/* Version 0.2 takes no options in a call, and only some names. It refuses others in these words. */
static bool is_from_old_sidecar(const struct gavel_line *line) {
    return strstr(line->text, "0|1 [ELECTION]") != NULL ||
           strstr(line->text, "use 1 to 59") != NULL;
}

/* What such a sidecar lacks for this call. NULL: try it without the options. */
static const char *missing_feature(const struct runner *runner) {
    if (runner->old_sidecar) {
        return "this name (it takes 1 to 59 of A-Z a-z 0-9 . _ -)";
    }
    if (runner->stage != ASKING) {
        return NULL; /* a downgrade during the run */
    }
    if (runner->arguments->overlap) {
        return "--overlap";
    }
    return runner->arguments->overdue_ns > 0 ? "--overdue-after" : NULL;
}

/* Returns false to exit with *status. */
static bool handle_error(struct runner *runner, const struct gavel_line *line, int *status) {
    bool old = is_from_old_sidecar(line);
    const char *missing = missing_feature(runner);
    if (old && missing == NULL) {
        disconnect(runner);
        runner->old_sidecar = true;
        runner->reconnect_ns = 0;
        return true;
    }
    bool retry = strcmp(line->word, "shutting-down") == 0 || strcmp(line->word, "too-many") == 0;
    if (retry || runner->stage != ASKING) {
        disconnect(runner);
        return true;
    }
    char text[GAVEL_TEXT_MAX + 20];
    if (old) {
        (void)snprintf(text, sizeof text, "this sidecar is too old for %s; upgrade it", missing);
    } else if (name_is_refused(line) && strstr(line->text, "--no-election") != NULL) {
        (void)snprintf(text, sizeof text,
                       "this sidecar has no elections, only named locks (as under `gavel lock "
                       "--store`); use `gavel job --store URL --election NAME`");
    } else {
        (void)snprintf(text, sizeof text, "%s%s", name_is_refused(line) ? "--election: " : "",
                       verb_is_refused(line) ? "this sidecar is too old to run jobs; upgrade it"
                                             : line->text);
    }
    print_line(runner, text);
    *status = EXIT_GAVEL;
    return false;
}

static bool start_command(struct runner *runner, uint64_t token) {
    const struct arguments *arguments = runner->arguments;
    if (!job_process_start(&runner->process, arguments->child_argv, token,
                           arguments->max_time_ns)) {
        print_line(runner, strerror(errno));
        return false;
    }
    runner->stage = RUNNING;
    return true;
}

static bool handle_line(struct runner *runner, const struct gavel_line *line, int *status) {
    bool asking = runner->stage == ASKING;
    switch (line->kind) {
    case GAVEL_LINE_RUN:
        runner->known = true;
        if (runner->stage == REPORTING) {
            send_end(runner);
        } else if (asking && !start_command(runner, line->token)) {
            *status = EXIT_GAVEL;
            return false;
        }
        return true;
    case GAVEL_LINE_DONE:
    case GAVEL_LINE_BUSY:
        if (asking) {
            tell_skipped(runner, line);
            *status = 0;
            return false;
        }
        runner->superseded = true; /* another run has started since, or the end is known */
        disconnect(runner);
        return true;
    case GAVEL_LINE_OK:
        runner->superseded = true;
        return true;
    case GAVEL_LINE_WAIT:
        if (asking) {
            (void)snprintf(runner->why, sizeof runner->why, "%s", line->text);
            tell(runner, line->text);
        }
        return true;
    case GAVEL_LINE_ERROR:
        return handle_error(runner, line, status);
    case GAVEL_LINE_OTHER:
    case GAVEL_LINE_LEADER:
    case GAVEL_LINE_FOLLOWER:
    case GAVEL_LINE_LEASE:
    case GAVEL_LINE_REVOKE:
    case GAVEL_LINE_BEAT:
        break;
    }
    disconnect(runner); /* not a reply to this */
    return true;
}

static bool read_lines(struct runner *runner, int *status) {
    struct gavel_line line;
    while (runner->connection.fd >= 0) {
        enum gavel_result result = gavel_read(&runner->connection, 0, &line);
        if (result == GAVEL_TIMEOUT) {
            break;
        }
        if (result != GAVEL_OK) {
            disconnect(runner);
        } else if (!handle_line(runner, &line, status)) {
            return false;
        }
    }
    return true;
}

/* --- Signals and time ------------------------------------------------------------------------- */

/* Forwards signals to the command. Before it runs, those that normally end a program end this one.
 */
static bool forward_signals(struct runner *runner, int *status) {
    int number;
    while ((number = guard_signal(&runner->process.guard)) > 0) {
        if (runner->stage == RUNNING) {
            job_process_signal(&runner->process, number);
        } else if (runner->stage == ASKING && signal_is_fatal(number)) {
            *status = 128 + number;
            return false;
        } else if (runner->arguments->is_private && signal_is_fatal(number)) {
            /* The same signal may have ended the command, so a working store still gets time. */
            int64_t soon_ns = gavel_deadline_ns(HURRIED_REPORT_NS);
            runner->give_up_ns = soon_ns < runner->give_up_ns ? soon_ns : runner->give_up_ns;
        }
    }
    /* Without the guard, nobody waits for the command to start. */
    return number != GUARD_GONE || runner->stage != ASKING;
}

static void print_timed_out(const struct runner *runner) {
    char limit[DURATION_TEXT_MAX];
    char text[DURATION_TEXT_MAX + 60];
    (void)snprintf(text, sizeof text, "stopped, because it ran for longer than --max-time %s",
                   duration_format(runner->arguments->max_time_ns, limit, sizeof limit));
    print_line(runner, text);
}

/* Returns false to exit with *status. */
static bool check_time(struct runner *runner, int *status) {
    runner->abandoned = arguments_sidecar_has_died(runner->arguments);
    if (runner->abandoned && runner->stage == RUNNING) {
        /* No other sidecar will say that the run is alive, and soon it counts as dead. */
        job_process_stop(&runner->process, runner->arguments->private_ttl_ns / 3);
    }
    if (runner->stage == RUNNING) {
        if (!job_process_has_ended(&runner->process)) {
            return true;
        }
        runner->stage = REPORTING;
        runner->give_up_ns = gavel_now_ns() + REPORT_NS;
        if (runner->connection.fd >= 0 && runner->known) {
            send_end(runner);
        }
    }
    if (runner->abandoned) {
        *status = EXIT_GAVEL;
        return false;
    }
    if (runner->stage == REPORTING) {
        *status = runner->process.children.status;
        bool late = gavel_now_ns() >= runner->give_up_ns;
        if (late && !runner->superseded && runner->arguments->is_private) {
            print_line(
                runner,
                "the command has ended, but its result was not recorded: the store does not reply");
        }
        return !runner->superseded && !late;
    }
    if (gavel_now_ns() >= runner->give_up_ns) {
        char text[GAVEL_TEXT_MAX + 80];
        (void)snprintf(text, sizeof text, "not run, because nobody can tell whether it is due: %s",
                       runner->why);
        print_line(runner, text);
        *status = EXIT_GAVEL;
        return false;
    }
    return true;
}

/* The timeout for poll(2). */
static int wait_ms(const struct runner *runner) {
    bool absent = runner->connection.fd < 0 && !runner->superseded;
    int64_t due_ns = absent ? runner->reconnect_ns : NEVER_NS;
    int64_t stage_ns = runner->stage == RUNNING ? runner->process.check_ns : runner->give_up_ns;
    due_ns = stage_ns < due_ns ? stage_ns : due_ns;
    int64_t left_ms = due_ns == NEVER_NS ? 60000 : (due_ns - gavel_now_ns()) / NS_PER_MS + 1;
    return left_ms < 0 ? 0 : left_ms < 60000 ? (int)left_ms : 60000;
}

static int run(struct runner *runner) {
    int status = EXIT_GAVEL;
    int channel = runner->process.guard.channel;
    while (forward_signals(runner, &status) && read_lines(runner, &status) &&
           check_time(runner, &status)) {
        connect_if_due(runner);
        int sigchld = runner->stage == RUNNING ? runner->process.sigchld : -1;
        struct pollfd wanted[] = {{.fd = sigchld, .events = POLLIN},
                                  {.fd = runner->connection.fd, .events = POLLIN},
                                  {.fd = channel, .events = POLLIN}};
        (void)poll(wanted, 3, wait_ms(runner));
        if ((wanted[2].revents & POLLHUP) != 0) {
            channel = -1; /* the guard was killed; the command goes on */
        }
    }
    return status;
}

/* --- Start ------------------------------------------------------------------------------------ */

static bool prepare(struct runner *runner) {
    unsigned char random[16];
    struct timespec now;
    if (getrandom(random, sizeof random, 0) != (ssize_t)sizeof random ||
        clock_gettime(CLOCK_REALTIME, &now) != 0 || !job_process_prepare(&runner->process)) {
        return false;
    }
    for (size_t i = 0; i < sizeof random; i++) {
        (void)snprintf(runner->id + 2 * i, 3, "%02x", random[i]);
    }
    runner->at_ms = (int64_t)now.tv_sec * 1000 + now.tv_nsec / NS_PER_MS;
    return true;
}

static const char help[] =
    "For the same schedule on every replica: each calls this when the job is due, and one of\n"
    "them runs CMD. The others end at once with status 0. It doesn't matter who leads. By\n"
    "default, CMD never starts while its last run is still going on, and gavel never stops it.\n"
    "\n"
    "In `job ... -- A && B > FILE`, the shell runs B and empties FILE on every replica. Write\n"
    "-c 'A && B > FILE' instead, also for a line with a pipe, cd or VAR=x.\n"
    "\n"
    "  -c LINE         run LINE with sh -c, instead of CMD\n"
    "  --once-per TIME required: the shortest time between two due times, such as 5m or 1d.\n"
    "                  Calls within half of it count as one due time\n"
    "  --max-time TIME stop a run that takes longer: SIGTERM, then SIGKILL with all its\n"
    "                  descendants after as long again, 10 s at most\n"
    "  --overlap       run each due time once, even while earlier runs are still going on\n"
    "  --overdue-after TIME\n"
    "                  for the alert: the longest time without a success (default: 2 periods)\n"
    "  --now           run it whatever the last run was, unless that is still going on\n"
    "  --election NAME whose job it is; needed with --store, or for several elections\n"
    "\n"
    "CMD gets a fencing token in GAVEL_TOKEN, greater with each run. Signals are forwarded.\n"
    "If a private sidecar dies, CMD is stopped, and the exit status is 125.\n"
    "\n"
    "Exit status: that of CMD, 0 if it isn't due here, 124 after --max-time, 125 if nobody can\n"
    "tell within --timeout, 126 if CMD cannot be run, 127 if it is not found, 64 for a usage\n"
    "error, 78 for a wrong setting of a private sidecar.";

int cli_job(int argc, char **argv) {
    struct arguments arguments = {
        .command = "job",
        .synopsis = "NAME --once-per TIME (-- CMD... | -c 'LINE')",
        .help = help,
        .timeout_ns = 120 * NS_PER_S,
        .private_use = PRIVATE_OBSERVES,
        .takes_job = true,
        .takes_command = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct runner runner = {.arguments = &arguments,
                            .connection = {.fd = -1, .wake = -1, .size = GAVEL_LINE_BYTES}};
    runner.connection.bytes = runner.bytes;
    status = job_command_check(arguments.child_argv[0]);
    if (status != 0) {
        return status;
    }
    if (!prepare(&runner)) {
        print_line(&runner, strerror(errno));
        return EXIT_GAVEL;
    }
    runner.give_up_ns = gavel_deadline_ns(arguments.timeout_ns);
    status = run(&runner);
    disconnect(&runner);
    if (runner.process.timed_out && !runner.abandoned) {
        print_timed_out(&runner);
    }
    _exit(status); /* only the guard runs atexit handlers */
}
