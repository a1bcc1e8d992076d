#include "base/minmax.h"
#include "cli/cli.h"
#include "cli/request.h"

#include <poll.h>
#include <stdio.h>

constexpr int64_t RETRY_NS = 100 * NS_PER_MS;
/* An attempt ends after this long. We then try again, because a hung sidecar may have been
 * replaced. */
constexpr int64_t ATTEMPT_NS = 2 * NS_PER_S;

struct waiting {
    const struct arguments *arguments;
    int64_t deadline_ns;
    bool answered; /* any sidecar replied */
    enum gavel_result last;
};

enum step { STEP_RETRY, STEP_DONE, STEP_REFUSED };

static int64_t attempt_deadline_ns(const struct waiting *waiting) {
    return min_i64(waiting->deadline_ns, gavel_deadline_ns(ATTEMPT_NS));
}

/* Any reply means ready. An unknown name is an error, because elections are only configured at
 * start. This may run as a probe, so it avoids `check`, which counts as a sign of the application.
 */
static enum step try_ready(struct waiting *waiting, int *status) {
    struct gavel_line reply;
    waiting->last =
        request_send(waiting->arguments, "status", attempt_deadline_ns(waiting), &reply);
    if (waiting->last == GAVEL_OK && reply.kind != GAVEL_LINE_ERROR && reply.raw[0] != '{') {
        waiting->last = GAVEL_INVALID;
    }
    if (waiting->last != GAVEL_OK) {
        return STEP_RETRY;
    }
    waiting->answered = true;
    if (reply.kind != GAVEL_LINE_ERROR) {
        return STEP_DONE;
    }
    if (!name_is_refused(&reply)) {
        return STEP_RETRY;
    }
    if (waiting->arguments->name[0] == '\0') {
        return STEP_DONE; /* "name-needed" is a reply too */
    }
    *status = print_refusal(waiting->arguments, &reply);
    return STEP_REFUSED;
}

/* A pushed line is only valid by its deadline, and a container's clocks may be offset. So send a
 * request of our own before reporting a leader. */
static enum step confirm_leader(struct waiting *waiting) {
    struct gavel_line reply;
    int64_t left_ns;
    waiting->last =
        request_check(waiting->arguments, attempt_deadline_ns(waiting), &reply, &left_ns);
    if (waiting->last == GAVEL_OK && reply.kind == GAVEL_LINE_LEADER) {
        print_check(&reply, left_ns);
        return STEP_DONE;
    }
    return STEP_RETRY;
}

static enum step watch(struct waiting *waiting, struct gavel_connection *connection, int *status) {
    struct gavel_line reply;
    enum step step = STEP_RETRY;
    int64_t deadline_ns = attempt_deadline_ns(waiting); /* of the first line, which comes at once */
    gavel_send(connection->fd, "watch %s", waiting->arguments->name);
    while (waiting->last == GAVEL_OK && step == STEP_RETRY) {
        waiting->last = gavel_read(connection, deadline_ns, &reply);
        if (waiting->last != GAVEL_OK) {
            break;
        }
        deadline_ns = waiting->deadline_ns;
        waiting->answered |= reply.kind != GAVEL_LINE_OTHER;
        if (name_is_refused(&reply)) {
            *status = print_refusal(waiting->arguments, &reply);
            step = STEP_REFUSED;
        } else if (reply.kind == GAVEL_LINE_LEADER) {
            step = confirm_leader(waiting);
        } else if (reply.kind != GAVEL_LINE_FOLLOWER) {
            waiting->last = GAVEL_INVALID;
        }
    }
    return step;
}

static enum step try_leader(struct waiting *waiting, int *status) {
    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection connection = {.wake = -1, .bytes = bytes, .size = sizeof bytes};
    waiting->last =
        arguments_connect(waiting->arguments, &connection, attempt_deadline_ns(waiting));
    if (waiting->last != GAVEL_OK) {
        return STEP_RETRY;
    }
    enum step step = watch(waiting, &connection, status);
    gavel_close(&connection);
    return step;
}

static int wait_until(struct waiting *waiting) {
    int status = 0;
    const struct arguments *arguments = waiting->arguments;
    for (;;) {
        enum step step =
            arguments->ready ? try_ready(waiting, &status) : try_leader(waiting, &status);
        if (step != STEP_RETRY) {
            return status;
        }
        int64_t left_ns = waiting->deadline_ns - gavel_now_ns();
        if (left_ns <= 0) {
            break;
        }
        poll(nullptr, 0, (int)(min_i64(left_ns, RETRY_NS) / NS_PER_MS) + 1);
    }
    if (!waiting->answered) {
        return print_no_reply(arguments, waiting->last);
    }
    fprintf(stderr, "%s wait: timed out: %s\n", cli_program,
            arguments->ready ? "the sidecar is not ready" : "this replica does not lead");
    return 1;
}

/* clang-format off */
static const char help[] =
    "Waits until this replica leads, and prints the same as check. With --for ready, waits until a\n"
    "sidecar replies, whatever its role. Exit status: 0 for success, 1 for a timeout, 2 if no sidecar\n"
    "replied, 64 for a usage error.";
/* clang-format on */

int cli_wait(int argc, char **argv) {
    struct arguments arguments = {
        .command = "wait",
        .synopsis = "[--for leader|ready] [NAME]",
        .help = help,
        .timeout_ns = 30 * NS_PER_S,
        .takes_for = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct waiting waiting = {.arguments = &arguments,
                              .deadline_ns = gavel_deadline_ns(arguments.timeout_ns)};
    return wait_until(&waiting);
}
