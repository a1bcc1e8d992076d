/* Waits for a named lock, and runs a command while it holds it. */
#include "base/parse.h"
#include "base/text.h"
#include "cli/cli.h"
#include "cli/request.h"
#include "cli/table.h"
#include "supervisor/notice.h"
#include "supervisor/supervised.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define RECONNECT_NS (100 * NS_PER_MS)
/* After the wait: a sidecar may need 10 s for a new table, and 8 s for a silent store. */
#define REPLY_NS (20 * NS_PER_S)
#define TIME_MAX_MS 3600000

struct locker {
    const struct arguments *arguments;
    struct supervised command;
    struct notice notice;
    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection connection; /* stays open while the command runs */
    bool connected;                     /* we read from it */
    struct gavel_line grant;            /* as a lease; its token is 0 while we wait */
    int64_t wait_until_ns;
    int64_t reply_by_ns;              /* of this connection's call */
    int64_t store_by_ns;              /* a private sidecar's store must work again; 0: it does */
    int64_t reconnect_ns, give_up_ns; /* while there is no connection */
    char failure[GAVEL_TEXT_MAX + 1]; /* why there is none, or why the lock was lost */
};

/* Each connection makes one call. After a restart of the sidecar, a waiter asks again. */
static void disconnect(struct locker *locker, const char *why) {
    (void)snprintf(locker->failure, sizeof locker->failure, "%s", why);
    locker->connected = false;
    if (supervised_runs(&locker->command)) {
        supervised_stop(&locker->command);
        return;
    }
    (void)shutdown(locker->connection.fd, SHUT_RDWR); /* the guard holds a copy */
    gavel_close(&locker->connection);
    locker->grant.token = locker->command.lease.token = 0;
    locker->reconnect_ns = gavel_deadline_ns(RECONNECT_NS);
    locker->give_up_ns = gavel_deadline_ns(locker->arguments->timeout_ns);
}

static void ask(struct locker *locker) {
    const struct arguments *arguments = locker->arguments;
    char wait[24] = "-";
    char quoted[NOTICE_TEXT_MAX / 2];
    locker->reply_by_ns = NEVER_NS;
    if (locker->wait_until_ns != NEVER_NS) {
        int64_t left_ns = locker->wait_until_ns - gavel_now_ns();
        left_ns = left_ns > 0 ? left_ns : 0;
        (void)snprintf(wait, sizeof wait, "%" PRId64, (left_ns + NS_PER_MS - 1) / NS_PER_MS);
        locker->reply_by_ns = gavel_deadline_ns(left_ns + REPLY_NS);
    }
    /* The last space is dropped, and not one that belongs to the name. */
    gavel_send(locker->connection.fd, "lock 1 %s %u %s ", wait, arguments->slots, arguments->lock);
    notice_set(&locker->notice, "waiting for the lock %s; `%s locks%s` shows who holds it",
               text_quote(arguments->lock, quoted, sizeof quoted), cli_program,
               arguments->is_private ? " --store ..." : "");
}

/* Returns false to exit with 125. */
static bool connect_if_due(struct locker *locker) {
    int64_t now_ns = gavel_now_ns();
    if (locker->connection.fd >= 0 || now_ns < locker->reconnect_ns) {
        return true;
    }
    if (arguments_sidecar_has_died(locker->arguments)) {
        return false;
    }
    locker->reconnect_ns = now_ns + RECONNECT_NS;
    notice_set_sidecar(&locker->notice);
    enum gavel_result result =
        arguments_connect(locker->arguments, &locker->connection, now_ns + RECONNECT_NS);
    if (result != GAVEL_OK) {
        supervised_describe(result, locker->failure);
    } else if (!supervised_shares_clock(&locker->command, locker->connection.fd)) {
        return false;
    } else if (guard_hold(&locker->command.guard, locker->connection.fd)) {
        locker->connected = true;
        ask(locker);
        return true;
    }
    gavel_close(&locker->connection);
    if (now_ns >= locker->give_up_ns) {
        supervised_error(&locker->command, locker->arguments->socket, locker->failure);
        return false;
    }
    return true;
}

/* --- The sidecar's lines ---------------------------------------------------------------------- */

/* "VALID_MS DEADLINE_NS" */
static bool cut_validity(struct text_part *rest, struct gavel_line *lease) {
    uint64_t valid_ms = 0;
    uint64_t deadline_ns = 0;
    bool valid = parse_cut_whole(rest, ' ', TIME_MAX_MS, &valid_ms) &&
                 parse_cut_whole(rest, ' ', INT64_MAX, &deadline_ns);
    lease->time_ns = (int64_t)valid_ms * NS_PER_MS;
    lease->deadline_ns = (int64_t)deadline_ns;
    return valid;
}

/* "TOKEN SLOT VALID_MS DEADLINE_NS LEASE_MS" */
static bool handle_grant(struct locker *locker, struct text_part rest) {
    struct gavel_line grant = {.kind = GAVEL_LINE_LEASE};
    uint64_t slot = 0;
    uint64_t lease_ms = 0;
    char text[24];
    if (locker->grant.token != 0 || !parse_cut_whole(&rest, ' ', INT64_MAX, &grant.token) ||
        grant.token == 0 || !parse_cut_whole(&rest, ' ', locker->arguments->slots - 1, &slot) ||
        !cut_validity(&rest, &grant) || !parse_cut_whole(&rest, ' ', TIME_MAX_MS, &lease_ms)) {
        return false;
    }
    grant.ttl_ns = (int64_t)lease_ms * NS_PER_MS;
    locker->grant = grant;
    supervised_extend(&locker->command, &grant);
    (void)snprintf(text, sizeof text, "%" PRIu64, slot);
    return setenv("GAVEL_SLOT", text, 1) == 0;
}

/* "CODE TEXT". Returns false to exit with 125. */
static bool handle_problem(struct locker *locker, struct text_part verb, struct text_part rest) {
    struct text_part code = parse_cut(&rest, ' ');
    char text[GAVEL_TEXT_MAX + 1];
    text_copy_printable(text, sizeof text, rest.text, rest.length);
    if (parse_is(verb, "wait")) {
        notice_set(&locker->notice, "waiting: %s", text);
        if (locker->arguments->is_private && locker->store_by_ns == 0 &&
            (parse_is(code, "store-unavailable") || parse_is(code, "store-refused"))) {
            locker->store_by_ns = gavel_deadline_ns(locker->arguments->timeout_ns);
        }
    } else if (parse_is(verb, "lost") || parse_is(code, "shutting-down") ||
               supervised_runs(&locker->command)) {
        disconnect(locker, text);
    } else {
        char quoted[80];
        supervised_error(&locker->command,
                         text_quote(locker->arguments->lock, quoted, sizeof quoted), text);
        return false;
    }
    return true;
}

/* Returns false to exit with *status. */
static bool handle_line(struct locker *locker, const struct gavel_line *line, int *status) {
    struct text_part rest = {line->raw, strlen(line->raw)};
    struct text_part verb = parse_cut(&rest, ' ');
    if (line->kind == GAVEL_LINE_ERROR && verb_is_refused(line) && locker->grant.token == 0) {
        supervised_error(&locker->command, locker->arguments->socket,
                         "this sidecar is too old for locks; upgrade it");
        return false;
    }
    if (parse_is(verb, "error")) {
        return handle_problem(locker, verb, rest);
    }
    if (parse_is(verb, "lease")) {
        if (locker->grant.token != 0 && cut_validity(&rest, &locker->grant)) {
            supervised_extend(&locker->command, &locker->grant);
        }
        return true;
    }
    (void)parse_cut(&rest, ' '); /* our ID */
    if (parse_is(verb, "busy") && locker->grant.token == 0) {
        *status = locker->arguments->busy_status;
        return false;
    }
    if (parse_is(verb, "locked") && !handle_grant(locker, rest)) {
        return handle_problem(locker, verb, (struct text_part){"- invalid reply", 15});
    }
    bool problem = parse_is(verb, "wait") || parse_is(verb, "failed") || parse_is(verb, "lost");
    return !problem || handle_problem(locker, verb, rest);
}

static bool read_lines(struct locker *locker, int *status) {
    struct gavel_line line;
    while (locker->connected) {
        enum gavel_result result = gavel_read(&locker->connection, 0, &line);
        if (result == GAVEL_TIMEOUT) {
            break; /* no more lines for now */
        }
        if (result != GAVEL_OK) {
            disconnect(locker, result == GAVEL_CLOSED
                                   ? "the sidecar has ended or closed the connection"
                                   : result_text(result));
        } else if (!handle_line(locker, &line, status)) {
            return false;
        }
    }
    return true;
}

/* --- The command ------------------------------------------------------------------------------ */

static int exit_status(const struct locker *locker) {
    if (!locker->command.lost) {
        return locker->command.children.status;
    }
    supervised_error(&locker->command, "the lock was lost, so the command was stopped",
                     locker->connected ? "it was not extended in time; the sidecar is shutting "
                                         "down, hangs, or has lost its store"
                                       : locker->failure);
    return EXIT_LOST;
}

/* Nobody watches a private sidecar, so its store's outage must not go unnoticed. Prints an error on
 * false. */
static bool store_is_in_time(struct locker *locker) {
    if (locker->store_by_ns == 0 || gavel_now_ns() < locker->store_by_ns) {
        return true;
    }
    json_t *overview = request_json(locker->arguments, "overview", NS_PER_S);
    if (overview == NULL) {
        return true; /* the sidecar is slow; ask again in the next round */
    }
    const char *problem = text_of(json_object_get(overview, "locks"), "problem");
    bool works = problem[0] == '\0';
    if (!works) {
        supervised_error(&locker->command, text_of(overview, "store_url"), problem);
    }
    json_decref(overview);
    locker->store_by_ns = 0;
    return works;
}

static int supervise(struct locker *locker) {
    struct supervised *command = &locker->command;
    int status = EXIT_GAVEL;
    while (supervised_forward_signals(command, &status)) {
        if (supervised_watch(command)) {
            return exit_status(locker);
        }
        if (!connect_if_due(locker) || !read_lines(locker, &status)) {
            break;
        }
        if (locker->connected && supervised_can_start(command)) {
            notice_reset(&locker->notice);
            if (!supervised_start(command)) {
                break;
            }
        }
        if (locker->connected && !supervised_runs(command) &&
            gavel_now_ns() >= locker->reply_by_ns) {
            supervised_error(command, locker->arguments->socket, result_text(GAVEL_TIMEOUT));
            break;
        }
        if (!supervised_runs(command) && !store_is_in_time(locker)) {
            break;
        }
        notice_print_if_due(&locker->notice);
        int64_t due_ns = locker->connection.fd < 0 ? locker->reconnect_ns : NEVER_NS;
        due_ns = locker->notice.due_ns < due_ns ? locker->notice.due_ns : due_ns;
        supervised_sleep(command, locker->connected ? locker->connection.fd : -1, -1,
                         due_ns - gavel_now_ns());
    }
    return status;
}

static const char help[] =
    "Waits for the lock NAME, runs CMD, and releases the lock. All sidecars with the same store "
    "and\n"
    "namespace share it. CMD gets the fencing token in GAVEL_TOKEN, and its slot in GAVEL_SLOT. "
    "If\n"
    "the lock is lost, CMD is stopped as by `exec`, before anybody else can hold it.\n"
    "When CMD ends, its background processes are killed. Unless lock runs as root, sudo and su\n"
    "don't work in CMD.\n"
    "\n"
    "Exit status: that of CMD, 1 if the lock is busy, 124 if it was lost, 125 if gavel or the "
    "store\n"
    "failed, 126 if CMD cannot be run, 127 if it is not found, 64 for a usage error, 78 for a "
    "wrong\n"
    "setting of a private sidecar. --timeout limits only the wait for a sidecar, and with a "
    "private\n"
    "one for a store that fails.\n"
    "\n"
    "  -n              don't wait for other holders\n"
    "  -w TIME         wait this long at most, such as 30s; a plain number means seconds\n"
    "  --wait TIME     the same\n"
    "  -E STATUS       the exit status if the lock is busy\n"
    "  --slots N       allow N holders at a time, 1 to 64\n"
    "  -c LINE         run LINE with /bin/sh, instead of -- CMD...";

int cli_lock(int argc, char **argv) {
    struct arguments arguments = {
        .command = "lock",
        .synopsis = "[-n | -w TIME] NAME -- CMD...",
        .help = help,
        .timeout_ns = 30 * NS_PER_S,
        .takes_command = true,
        .takes_lock = true,
        .names_lock = true,
        .private_use = PRIVATE_LOCKS,
        .wait_ns = NEVER_NS,
        .slots = 1,
        .busy_status = 1,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct locker locker = {.arguments = &arguments,
                            .connection = {.fd = -1, .wake = -1, .size = GAVEL_LINE_BYTES},
                            .wait_until_ns = arguments.wait_ns == NEVER_NS
                                                 ? NEVER_NS
                                                 : gavel_deadline_ns(arguments.wait_ns),
                            .give_up_ns = gavel_deadline_ns(arguments.timeout_ns)};
    locker.connection.bytes = locker.bytes;
    notice_init(&locker.notice, &arguments);
    if (!supervised_prepare(&locker.command, &arguments)) {
        return EXIT_GAVEL;
    }
    _exit(supervise(&locker)); /* only the guard runs atexit handlers */
}
