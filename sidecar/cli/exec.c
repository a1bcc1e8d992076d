#include "cli/cli.h"
#include "cli/request.h"
#include "cli/table.h"
#include "publish/board_members.h"
#include "supervisor/notice.h"
#include "supervisor/supervised.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Runs a command only while this replica leads. */

#define RECONNECT_NS (100 * NS_PER_MS)
#define BUSY_RETRY_NS NS_PER_S /* while another process is attached */

struct supervisor {
    const struct arguments *arguments;
    struct supervised command;

    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection connection; /* may be open when it is no longer `connected` */
    bool connected;                     /* we read from it */
    bool answered;                      /* received "ok": attached */
    int64_t reconnect_ns;               /* next attempt to connect */
    int64_t attach_ns;                  /* connected: next attempt to attach; NEVER_NS: sent */
    int64_t give_up_ns;                 /* exit then if never attached */
    char failure[GAVEL_TEXT_MAX + 1];   /* why we are not attached yet */
    struct notice notice;
    int64_t beat_every_ns; /* 0: the sidecar expects no beats */
    int64_t beat_ns;
    uint64_t revoked; /* token to confirm with "done"; 0: none */
};

static int64_t min(int64_t a, int64_t b) {
    return a < b ? a : b;
}

/* --- attachment ----------------------------------------------------------------------------- */

/* Closes a lost connection. The sidecar takes that as proof that the command has stopped, so wait
 * for it. */
static void close_lost_connection(struct supervisor *supervisor) {
    if (supervisor->connection.fd >= 0 && !supervisor->connected &&
        !supervised_runs(&supervisor->command)) {
        (void)shutdown(supervisor->connection.fd, SHUT_RDWR); /* the guard holds a copy */
        gavel_close(&supervisor->connection);
    }
}

static void disconnect(struct supervisor *supervisor) {
    supervisor->connected = supervisor->answered = false;
    supervisor->reconnect_ns = gavel_deadline_ns(RECONNECT_NS);
    supervisor->beat_every_ns = 0;
    supervisor->revoked = 0;
    supervised_stop(&supervisor->command); /* without the connection, we do not lead */
}

static void handle_revoke(struct supervisor *supervisor, const struct gavel_line *line) {
    struct gavel_lease *lease = &supervisor->command.lease;
    supervisor->revoked = line->token;
    if (line->token == lease->token) {
        lease->deadline.boot_ns = min(lease->deadline.boot_ns, gavel_deadline_ns(line->time_ns));
        supervised_stop(&supervisor->command);
    }
}

static void handle_line(struct supervisor *supervisor, const struct gavel_line *line) {
    if (line->kind == GAVEL_LINE_LEASE) {
        if (supervisor->revoked != line->token) {
            supervised_extend(&supervisor->command, line);
        }
    } else if (line->kind == GAVEL_LINE_REVOKE) {
        handle_revoke(supervisor, line);
    } else if (line->kind == GAVEL_LINE_BEAT) {
        supervisor->beat_every_ns = line->time_ns / 4;
        supervisor->beat_ns = gavel_now_ns();
    }
}

/* Sends "attach" if it is time to. */
static void attach_if_due(struct supervisor *supervisor) {
    if (supervisor->connected && gavel_now_ns() >= supervisor->attach_ns) {
        supervisor->attach_ns = NEVER_NS;
        gavel_send(supervisor->connection.fd, "attach %s", supervisor->arguments->name);
    }
}

/* Returns false if retrying is useless. */
static bool retry_later(struct supervisor *supervisor, const struct gavel_line *error) {
    bool full = strcmp(error->word, "too-many") == 0;
    if (strcmp(error->word, "busy") == 0) {
        /* Keep the connection: its end shows at once that the sidecar restarts. */
        supervisor->attach_ns = gavel_deadline_ns(BUSY_RETRY_NS);
    } else if (full || strcmp(error->word, "shutting-down") == 0) {
        disconnect(supervisor);
        supervisor->reconnect_ns += full ? BUSY_RETRY_NS : 0;
    } else {
        return false;
    }
    (void)snprintf(supervisor->failure, sizeof supervisor->failure, "%s", error->text);
    notice_set(&supervisor->notice, "waiting: %s", error->text);
    return true;
}

/* Handles the reply to "attach". Returns false if retrying is useless; *status is then the exit
 * status. */
static bool handle_attach_reply(struct supervisor *supervisor, const struct gavel_line *reply,
                                int *status) {
    if (reply->kind == GAVEL_LINE_OK) {
        supervisor->answered = true;
        supervisor->give_up_ns = NEVER_NS;
        notice_set(&supervisor->notice, "%s", "");
        gavel_send(supervisor->connection.fd, "lease");
        return true;
    }
    bool error = reply->kind == GAVEL_LINE_ERROR;
    if (error && retry_later(supervisor, reply)) {
        return true;
    }
    supervised_error(&supervisor->command, supervisor->arguments->socket,
                     error ? reply->text : result_text(GAVEL_INVALID));
    *status = EXIT_GAVEL;
    return false;
}

/* Handles all lines received. Returns false to exit with *status. */
static bool read_lines(struct supervisor *supervisor, int *status) {
    struct gavel_line line;
    while (supervisor->connected) {
        enum gavel_result result = gavel_read(&supervisor->connection, 0, &line);
        if (result == GAVEL_TIMEOUT) {
            break; /* no more lines for now */
        }
        if (result != GAVEL_OK) {
            disconnect(supervisor);
        } else if (supervisor->answered) {
            handle_line(supervisor, &line);
        } else if (!handle_attach_reply(supervisor, &line, status)) {
            return false;
        }
    }
    return true;
}

/* Returns false if this sidecar's lease cannot be used here. */
static bool attach(struct supervisor *supervisor, int *status) {
    if (!supervised_shares_clock(&supervisor->command, supervisor->connection.fd)) {
        *status = EXIT_GAVEL;
        return false;
    }
    if (!guard_hold(&supervisor->command.guard, supervisor->connection.fd)) {
        close_lost_connection(supervisor);
        return true;
    }
    supervisor->connected = true;
    supervised_describe(GAVEL_TIMEOUT, supervisor->failure); /* reported if there is no reply */
    supervisor->command.lease.token = 0;                     /* a lease ends with its connection */
    supervisor->attach_ns = 0;
    return true;
}

/* Connects and attaches if it is time to and nothing runs. Returns false to exit with *status. */
static bool connect_if_due(struct supervisor *supervisor, int *status) {
    int64_t now_ns = gavel_now_ns();
    close_lost_connection(supervisor);
    if (!supervisor->connected && !supervised_runs(&supervisor->command) &&
        arguments_sidecar_has_died(supervisor->arguments)) {
        *status = EXIT_GAVEL;
        return false;
    }
    if (now_ns >= supervisor->give_up_ns) {
        supervised_error(&supervisor->command, supervisor->arguments->socket, supervisor->failure);
        *status = EXIT_GAVEL;
        return false;
    }
    if (supervisor->connected || supervised_runs(&supervisor->command) ||
        now_ns < supervisor->reconnect_ns) {
        return true;
    }
    supervisor->reconnect_ns = now_ns + RECONNECT_NS;
    notice_set_sidecar(&supervisor->notice);
    enum gavel_result result =
        arguments_connect(supervisor->arguments, &supervisor->connection, now_ns + RECONNECT_NS);
    if (result != GAVEL_OK) {
        supervised_describe(result, supervisor->failure);
        return true;
    }
    return attach(supervisor, status);
}

static void beat_if_due(struct supervisor *supervisor) {
    if (supervisor->beat_every_ns > 0 && gavel_now_ns() >= supervisor->beat_ns) {
        supervisor->beat_ns = gavel_now_ns() + supervisor->beat_every_ns;
        gavel_send(supervisor->connection.fd, "beat");
    }
}

/* --- command -------------------------------------------------------------------------------- */

static bool is_failure(const char *reason) {
    static const char *const failures[] = {"renewal-refused",   "foreign-value", "deadline",
                                           "store-unreachable", "store-refused", "clock-step"};
    for (size_t i = 0; i < sizeof failures / sizeof failures[0]; i++) {
        if (strcmp(reason, failures[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* A private sidecar without a log leaves no other record of the loss. */
static void print_loss(const struct supervisor *supervisor) {
    const struct arguments *arguments = supervisor->arguments;
    if (!arguments->is_private || arguments->private_has_log || !supervisor->connected) {
        return;
    }
    json_t *status = request_json(arguments, "status", NS_PER_S);
    const char *reason = text_of(status, "reason");
    if (is_failure(reason) || supervisor->revoked == 0) {
        supervised_error(&supervisor->command, "leadership was lost, so the command was stopped",
                         is_failure(reason) ? reason : "the lease was not renewed in time");
    }
    json_decref(status);
}

/* For the history. A shell reports a signal as 128 + N too. */
static enum app_end end_of(const struct supervised *command) {
    int status = command->children.status;
    if (command->stop_requested) {
        return APP_END_SHUTDOWN;
    }
    if (status > 128 && status < 128 + NSIG) {
        return APP_END_CRASHED;
    }
    return status == 0 ? APP_END_FINISHED : APP_END_FAILED;
}

/* Returns false to exit with *status. */
static bool watch_command(struct supervisor *supervisor, int *status) {
    const struct supervised *command = &supervisor->command;
    if (!supervised_watch(&supervisor->command)) {
        return true;
    }
    if (!command->lost) {
        /* In this order, because a sidecar of 0.3.0 closes the connection at `ended`. */
        gavel_send(supervisor->connection.fd, "resign\nended %s", app_end_name(end_of(command)));
        *status = command->children.status;
        return false;
    }
    print_loss(supervisor);
    if (command->stop_requested || supervisor->arguments->once) {
        *status = EXIT_LOST;
        return false;
    }
    return true;
}

static bool start_command(struct supervisor *supervisor) {
    if (!supervised_runs(&supervisor->command) && supervisor->revoked != 0) {
        gavel_send(supervisor->connection.fd, "done %" PRIu64, supervisor->revoked);
        supervisor->revoked = 0;
        supervisor->command.lease.token = 0;
    }
    if (!supervisor->answered || !supervised_can_start(&supervisor->command)) {
        return true;
    }
    notice_reset(&supervisor->notice);
    return supervised_start(&supervisor->command);
}

/* Returns the time until the next deadline of our own. */
static int64_t wait_ns(const struct supervisor *supervisor) {
    int64_t due_ns = supervisor->notice.due_ns;
    if (!supervisor->connected && !supervised_runs(&supervisor->command)) {
        due_ns = min(due_ns, supervisor->reconnect_ns);
    }
    if (supervisor->connected && !supervisor->answered) {
        due_ns = min(due_ns, supervisor->attach_ns);
    }
    if (supervisor->beat_every_ns > 0) {
        due_ns = min(due_ns, supervisor->beat_ns);
    }
    return due_ns - gavel_now_ns();
}

/* Tells the user why the command does not run. */
static void explain_wait(struct supervisor *supervisor) {
    notice_follow_leader(&supervisor->notice,
                         supervisor->answered && !supervised_runs(&supervisor->command));
    notice_print_if_due(&supervisor->notice);
}

static int supervise(struct supervisor *supervisor) {
    int status = EXIT_GAVEL;
    /* Read signals first: children reported by SIGCHLD are then reaped before the next sleep. */
    while (supervised_forward_signals(&supervisor->command, &status) &&
           connect_if_due(supervisor, &status) && read_lines(supervisor, &status) &&
           watch_command(supervisor, &status) && start_command(supervisor)) {
        attach_if_due(supervisor);
        beat_if_due(supervisor);
        explain_wait(supervisor);
        supervised_sleep(&supervisor->command,
                         supervisor->connected ? supervisor->connection.fd : -1,
                         supervisor->notice.watch.fd, wait_ns(supervisor));
    }
    return status;
}

static const char help[] =
    "Attaches to the sidecar and runs CMD only while this replica leads, with the fencing token "
    "in\n"
    "GAVEL_TOKEN. When leadership is lost, CMD gets SIGTERM, then SIGKILL with all its "
    "descendants,\n"
    "before another replica may lead. CMD is started again at the next election; with --once, exec "
    "exits\n"
    "instead. SIGTERM is sent max(1 s, ttl/10) before the lease's deadline (ttl/5 if the ttl is "
    "below\n"
    "5 s), SIGKILL 50 ms before it. Signals are forwarded to CMD.\n"
    "\n"
    "exec consists of two processes. If one is killed, the other kills CMD and its descendants. If "
    "both\n"
    "are killed at once, only CMD's group is killed. If both are stopped, nothing is killed.\n"
    "\n"
    "Exit status: that of CMD, 124 if leadership was lost and CMD stopped, 125 if gavel failed, "
    "126 if\n"
    "CMD cannot be run, 127 if it is not found, 64 for a usage error, 78 for a wrong setting of a\n"
    "private sidecar. --timeout limits the wait for a sidecar at the start, and for another "
    "process\n"
    "that is attached to it.";

int cli_exec(int argc, char **argv) {
    struct arguments arguments = {
        .command = "exec",
        .synopsis = "[--once] [NAME] -- CMD...",
        .help = help,
        .timeout_ns = 30 * NS_PER_S,
        .private_use = PRIVATE_COMPETES,
        .takes_once = true,
        .takes_command = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct supervisor supervisor = {.arguments = &arguments,
                                    .connection = {.fd = -1, .wake = -1, .size = GAVEL_LINE_BYTES},
                                    .give_up_ns = gavel_deadline_ns(arguments.timeout_ns)};
    supervisor.connection.bytes = supervisor.bytes;
    notice_init(&supervisor.notice, &arguments);
    if (!supervised_prepare(&supervisor.command, &arguments)) {
        return EXIT_GAVEL;
    }
    status = supervise(&supervisor);
    _exit(status); /* only the guard runs atexit handlers */
}
