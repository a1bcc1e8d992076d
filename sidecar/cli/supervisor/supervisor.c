#include "cli/supervisor/supervisor.h"

#include "base/duration.h"
#include "base/hint.h"
#include "base/minmax.h"
#include "cli/supervisor/signals.h"
#include "cli/supervisor/terminal.h"

#include <assert.h>
#include <jansson.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

constexpr int64_t RECONNECT_NS = 100 * NS_PER_MS;
constexpr int64_t SLEEP_MAX_NS = NS_PER_S; /* the wall clock may be set at any time */
constexpr int64_t PROBE_FIRST_NS = NS_PER_S;
constexpr int64_t PROBE_TERMINAL_NS = 100 * NS_PER_MS; /* the first one on a terminal */
constexpr int64_t PROBE_TROUBLE_NS = 500 * NS_PER_MS;  /* also the interval on a terminal */
constexpr int64_t PROBE_REPLY_NS = NS_PER_S;

void supervisor_exit(struct supervisor *supervisor, int status) {
    assert(!command_runs(&supervisor->command));
    supervisor->done = true;
    supervisor->status = status;
}

void supervisor_fail(struct supervisor *supervisor, const char *format, ...) {
    char text[2 * NOTICE_TEXT_MAX];
    va_list list;
    va_start(list, format);
    vsnprintf(text, sizeof text, format, list);
    va_end(list);
    command_print(&supervisor->command, "%s", text);
    supervisor_exit(supervisor, EXIT_GAVEL);
}

/* --- Waiting ---------------------------------------------------------------------------------- */

static bool timeout_applies(const struct supervisor *supervisor) {
    enum wait_cause cause = supervisor->notice.cause;
    return cause == WAIT_SIDECAR || cause == WAIT_ATTACHMENT ||
           (cause == WAIT_STORE && !supervisor->outwaits_store);
}

void supervisor_wait(struct supervisor *supervisor, enum wait_cause cause, const char *format,
                     ...) {
    char text[NOTICE_TEXT_MAX];
    int64_t now_ns = gavel_now_ns();
    if (!supervisor->waits) {
        return;
    }
    va_list list;
    va_start(list, format);
    vsnprintf(text, sizeof text, format, list);
    va_end(list);
    for (char *at = text; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ') { /* it could change the terminal */
            *at = '?';
        }
    }
    notice_set(&supervisor->notice, cause, text, now_ns);
    if (timeout_applies(supervisor) || cause == WAIT_UNKNOWN) {
        supervisor->unanswered_ns = min_i64(supervisor->unanswered_ns, now_ns);
    } else {
        supervisor->unanswered_ns = NEVER_NS;
    }
    if (cause == WAIT_STORE && supervisor->probe.fd < 0 && supervisor->probe_ns != NEVER_NS) {
        supervisor->probe_ns = min_i64(supervisor->probe_ns, now_ns + PROBE_TROUBLE_NS);
    }
}

void supervisor_wait_for_store(struct supervisor *supervisor, const char *problem) {
    size_t length = strlen(problem);
    length -= length > 0 && problem[length - 1] == '.';
    /* A message that names its own cure has it after a semicolon. */
    const char *hint = hint_for_store(problem);
    bool has_cure = hint[0] != '\0' || strchr(problem, ';') != nullptr;
    supervisor_wait(supervisor, WAIT_STORE, "%.*s%s", (int)length, problem,
                    has_cure ? hint : "; check the store");
}

static void wait_for_reply(struct supervisor *supervisor) {
    supervisor_wait(supervisor, WAIT_SIDECAR,
                    "the sidecar at %s sends no reply in time; restart it if it hangs",
                    supervisor->sidecar.socket);
}

/* Prints the reason or gives up, if it is time to. Returns when that is due next. */
static int64_t check_wait(struct supervisor *supervisor) {
    struct notice *notice = &supervisor->notice;
    int64_t now_ns = gavel_now_ns();
    bool limited = supervisor->timeout_ns != NEVER_NS && timeout_applies(supervisor);
    int64_t give_up_ns = limited ? supervisor->unanswered_ns + supervisor->timeout_ns : NEVER_NS;
    if (now_ns >= give_up_ns) {
        supervisor_fail(supervisor, "%s%s", supervisor->ops->give_up_prefix, notice->text);
    } else if (notice_take(notice, now_ns)) {
        command_print(&supervisor->command, "waiting: %s", notice->text);
    }
    return min_i64(give_up_ns, notice->due_ns);
}

/* --- Probes ----------------------------------------------------------------------------------- */

static void stop_probing(struct supervisor *supervisor) {
    gavel_close(&supervisor->probe);
    supervisor->probe_ns = NEVER_NS;
}

void supervisor_start_probing(struct supervisor *supervisor) {
    int64_t first_ns = supervisor->notice.terminal ? PROBE_TERMINAL_NS : PROBE_FIRST_NS;
    if (timeout_applies(supervisor)) {
        /* Without a reply by then, a silent store would look like a sidecar that hangs. */
        first_ns = min_i64(first_ns, supervisor->timeout_ns / 4);
    }
    supervisor->probe_ns = gavel_deadline_ns(first_ns);
}

static void send_probe(struct supervisor *supervisor) {
    const struct supervisor_sidecar *sidecar = &supervisor->sidecar;
    enum gavel_result result = sidecar->connect(supervisor->arguments, &supervisor->probe, 0);
    if (result == GAVEL_OK) {
        gavel_send(supervisor->probe.fd, "%s %s", supervisor->ops->probe_verb, sidecar->election);
    } else if (result == GAVEL_TIMEOUT) {
        wait_for_reply(supervisor);
    }
    supervisor->probe_ns = gavel_deadline_ns(PROBE_REPLY_NS);
}

/* `text` is "" if the sidecar has closed the connection. */
static void handle_probe_reply(struct supervisor *supervisor, const char *text) {
    json_t *reply = json_loads(text, 0, nullptr);
    gavel_close(&supervisor->probe);
    if (reply != nullptr) {
        supervisor->ops->probed(supervisor, reply);
    } else if (supervisor->notice.cause == WAIT_SIDECAR) { /* it is full, but alive */
        supervisor->unanswered_ns = NEVER_NS;
        supervisor_wait(supervisor, WAIT_UNKNOWN, "%s", "");
    }
    json_decref(reply);
    bool often = supervisor->notice.terminal || supervisor->notice.cause == WAIT_STORE;
    supervisor->probe_ns =
        gavel_deadline_ns(often ? PROBE_TROUBLE_NS : supervisor->ops->probe_every_ns);
}

static void probe(struct supervisor *supervisor) {
    struct gavel_line line;
    bool due = gavel_now_ns() >= supervisor->probe_ns;
    if (supervisor->probe.fd < 0) {
        if (due) {
            send_probe(supervisor);
        }
        return;
    }
    enum gavel_result result = gavel_read(&supervisor->probe, 0, &line);
    if (result != GAVEL_TIMEOUT) {
        handle_probe_reply(supervisor, result == GAVEL_OK ? line.raw : "");
    } else if (due) {
        wait_for_reply(supervisor);
        supervisor->probe_ns = NEVER_NS; /* the reply may still come */
    }
}

/* --- The connection --------------------------------------------------------------------------- */

/* Under a lease, the sidecar takes the end of the connection as proof that the command has stopped.
 * A job connects again while it runs. */
static bool keeps_connection(const struct supervisor *supervisor) {
    return supervisor->command.rules.leased && command_runs(&supervisor->command);
}

static void close_lost_connection(struct supervisor *supervisor) {
    if (supervisor->connection.fd >= 0 && !supervisor->connected && !keeps_connection(supervisor)) {
        shutdown(supervisor->connection.fd, SHUT_RDWR); /* the guard holds a copy */
        gavel_close(&supervisor->connection);
        command_drop_lease(&supervisor->command); /* a lease ends with its connection */
    }
}

void supervisor_disconnect(struct supervisor *supervisor, const char *why) {
    snprintf(supervisor->why_closed, sizeof supervisor->why_closed, "%s", why);
    supervisor->connected = false;
    supervisor->reconnect_ns = gavel_deadline_ns(RECONNECT_NS);
    stop_probing(supervisor);
    supervisor_wait(supervisor, WAIT_SIDECAR, "%s", why);
    if (supervisor->command.rules.leased) {
        command_lose_lease(&supervisor->command);
    }
    close_lost_connection(supervisor);
    if (supervisor->ops->disconnected != nullptr) {
        supervisor->ops->disconnected(supervisor);
    }
}

static void refuse_clock(struct supervisor *supervisor) {
    supervisor_fail(supervisor,
                    "%s: the sidecar has another CLOCK_BOOTTIME, so its deadlines are useless "
                    "here; run both in the same time namespace, or with the same offsets",
                    supervisor->sidecar.socket);
}

/* If the sidecar's process is not visible, only its leases show that it has another clock. Staying
 * connected would keep other replicas from doing the work. */
static void check_clock(struct supervisor *supervisor) {
    if (supervisor->command.other_clock && !command_runs(&supervisor->command)) {
        refuse_clock(supervisor);
    }
}

static void use_connection(struct supervisor *supervisor) {
    struct command *command = &supervisor->command;
    int fd = supervisor->connection.fd;
    if (command->rules.leased && !supervisor->sidecar.shares_clock(fd)) {
        refuse_clock(supervisor);
    } else if (guard_hold(&command->guard, fd) || !command->rules.leased) {
        supervisor->connected = true;
        wait_for_reply(supervisor);
        supervisor->ops->connected(supervisor);
    }
    close_lost_connection(supervisor);
}

/* Returns when the next attempt is due. */
static int64_t connect_if_due(struct supervisor *supervisor) {
    const struct supervisor_sidecar *sidecar = &supervisor->sidecar;
    int64_t now_ns = gavel_now_ns();
    close_lost_connection(supervisor);
    if (supervisor->connection.fd >= 0) {
        return NEVER_NS;
    }
    if (!command_runs(&supervisor->command) && sidecar->has_died(supervisor->arguments)) {
        supervisor_exit(supervisor, EXIT_GAVEL);
    } else if (now_ns >= supervisor->reconnect_ns) {
        supervisor->reconnect_ns = now_ns + RECONNECT_NS;
        enum gavel_result result = sidecar->connect(supervisor->arguments, &supervisor->connection,
                                                    supervisor->reconnect_ns);
        if (result == GAVEL_OK) {
            use_connection(supervisor);
        } else if (result == GAVEL_ABSENT) {
            supervisor_wait(supervisor, WAIT_SIDECAR, "no sidecar at %s: %s", sidecar->socket,
                            sidecar->describe(result));
        } else {
            wait_for_reply(supervisor);
        }
    }
    return supervisor->connected ? NEVER_NS : supervisor->reconnect_ns;
}

static void read_lines(struct supervisor *supervisor) {
    struct gavel_line line;
    while (supervisor->connected && !supervisor->done) {
        enum gavel_result result = gavel_read(&supervisor->connection, 0, &line);
        if (result == GAVEL_TIMEOUT) {
            return; /* no more lines for now */
        }
        if (result == GAVEL_OK) {
            supervisor->ops->line(supervisor, &line);
        } else {
            supervisor_disconnect(supervisor, result == GAVEL_CLOSED
                                                  ? "the sidecar has ended or closed the connection"
                                                  : supervisor->sidecar.describe(result));
        }
    }
}

/* --- The command ------------------------------------------------------------------------------ */

void supervisor_start_command(struct supervisor *supervisor, uint64_t token) {
    stop_probing(supervisor);
    notice_reset(&supervisor->notice);
    supervisor->waits = false;
    supervisor->unanswered_ns = NEVER_NS;
    if (!command_start(&supervisor->command, token)) {
        supervisor_exit(supervisor, EXIT_GAVEL);
    }
}

static void watch_command(struct supervisor *supervisor) {
    struct command *command = &supervisor->command;
    int64_t max_time_ns = command->rules.max_time_ns;
    char limit[DURATION_TEXT_MAX];
    if (!command_watch(command)) {
        return;
    }
    if (command->run.timed_out && !supervisor->sidecar.has_died(supervisor->arguments)) {
        command_print(command, "stopped, because it ran for longer than --max-time %s",
                      duration_format(max_time_ns, limit, sizeof limit));
    }
    supervisor->waits = command->rules.leased; /* for the next turn, unless it exits */
    supervisor->ops->ended(supervisor);
}

/* Nobody waits for our exit status any more. A job that has started goes on. Under a lease, the
 * connection ends with this process, so everything must be killed first. */
static void handle_lost_guard(struct supervisor *supervisor) {
    struct command *command = &supervisor->command;
    supervisor->guard_gone = true;
    if (command->rules.leased) {
        terminal_abandon();
        children_signal_group(&command->children, SIGKILL);
        children_kill_and_wait(&command->children, command->rules.name);
        _exit(EXIT_GAVEL);
    }
    if (supervisor->waits) {
        supervisor_exit(supervisor, EXIT_GAVEL);
    }
}

static void forward_signals(struct supervisor *supervisor) {
    const struct supervisor_ops *ops = supervisor->ops;
    while (!supervisor->guard_gone && !supervisor->done) {
        int number = guard_signal(&supervisor->command.guard);
        if (number == 0) {
            return;
        }
        if (number == GUARD_GONE) {
            handle_lost_guard(supervisor);
        } else if (command_runs(&supervisor->command)) {
            command_forward(&supervisor->command, number);
        } else if (signal_is_fatal(number) &&
                   (ops->ignores == nullptr || !ops->ignores(supervisor, number))) {
            supervisor_exit(supervisor, 128 + number);
        }
    }
}

/* --- The loop --------------------------------------------------------------------------------- */

static void sleep_until(struct supervisor *supervisor, int64_t due_ns) {
    struct command *command = &supervisor->command;
    due_ns = min_i64(min_i64(due_ns, supervisor->probe_ns), command_arm(command));
    int64_t wait_ns = min_i64(due_ns - gavel_now_ns(), SLEEP_MAX_NS);
    struct pollfd wanted[] = {
        {.fd = command->sigchld, .events = POLLIN},
        {.fd = supervisor->guard_gone ? -1 : command->guard.channel, .events = POLLIN},
        {.fd = supervisor->connected ? supervisor->connection.fd : -1, .events = POLLIN},
        {.fd = supervisor->probe.fd, .events = POLLIN}};
    poll(wanted, 4, wait_ns <= 0 ? 0 : (int)((wait_ns + NS_PER_MS - 1) / NS_PER_MS));
}

/* Lines come before the command, because they may extend its lease. */
static void run_once(struct supervisor *supervisor) {
    static void (*const inputs[])(struct supervisor *) = {forward_signals, probe, read_lines,
                                                          watch_command, check_clock};
    int64_t (*const timers[])(struct supervisor *) = {connect_if_due, supervisor->ops->step,
                                                      check_wait};
    int64_t due_ns = NEVER_NS;
    for (size_t i = 0; i < sizeof inputs / sizeof inputs[0] && !supervisor->done; i++) {
        inputs[i](supervisor);
    }
    for (size_t i = 0; i < sizeof timers / sizeof timers[0] && !supervisor->done; i++) {
        due_ns = min_i64(due_ns, timers[i](supervisor));
    }
    if (!supervisor->done) {
        sleep_until(supervisor, due_ns);
    }
}

int supervisor_run(struct supervisor *supervisor) {
    const struct supervisor_sidecar *sidecar = &supervisor->sidecar;
    supervisor->connection = (struct gavel_connection){
        .fd = -1, .wake = -1, .bytes = supervisor->bytes, .size = sizeof supervisor->bytes};
    supervisor->probe = (struct gavel_connection){
        .fd = -1, .wake = -1, .bytes = sidecar->reply_bytes, .size = sidecar->reply_size};
    supervisor->probe_ns = supervisor->unanswered_ns = NEVER_NS;
    supervisor->waits = true;
    supervisor->notice.terminal = isatty(STDERR_FILENO) == 1;
    notice_reset(&supervisor->notice);
    if (!command_prepare(&supervisor->command)) {
        return EXIT_GAVEL;
    }
    while (!supervisor->done) {
        run_once(supervisor);
    }
    if (supervisor->notice.cause == WAIT_STORE) {
        guard_report_store_failure(&supervisor->command.guard);
    }
    _exit(supervisor->status); /* only the guard runs atexit handlers */
}
