#include "supervisor/supervised.h"

#include "cli/reach.h"
#include "cli/request.h"
#include "supervisor/signals.h"
#include "supervisor/terminal.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

#define KILL_BEFORE_NS (50 * NS_PER_MS) /* the command is killed this long before the deadline */
#define LEFTOVER_NS NS_PER_S            /* for processes left behind when the command exits */
#define KILLED_POLL_NS (5 * NS_PER_MS)

static int64_t min(int64_t a, int64_t b) {
    return a < b ? a : b;
}

/* When to kill a command that runs under the lease. */
static struct gavel_instant lease_kill_at(const struct gavel_lease *lease) {
    assert(lease->token != 0);
    return (struct gavel_instant){lease->deadline.boot_ns - KILL_BEFORE_NS,
                                  lease->deadline.real_ns - KILL_BEFORE_NS};
}

/* Tells the guard when to kill the command if we do not. */
static void update_guard(struct supervised *command, bool runs) {
    const struct gavel_instant never = {NEVER_NS, NEVER_NS};
    guard_kill_at(&command->guard, runs ? lease_kill_at(&command->lease) : never);
}

void supervised_error(const struct supervised *command, const char *what, const char *why) {
    (void)fprintf(stderr, "%s %s: %s%s%s\n", cli_program, command->arguments->command, what,
                  why[0] != '\0' ? ": " : "", why);
}

bool supervised_prepare(struct supervised *command, const struct arguments *arguments) {
    sigset_t sigchld;
    *command = (struct supervised){.arguments = arguments, .sigchld = -1, .leftover_ns = NEVER_NS};
    (void)sigemptyset(&sigchld);
    (void)sigaddset(&sigchld, SIGCHLD);
    if (arguments->is_private && arguments->private_use == PRIVATE_LOCKS) {
        command->guard.on_end = cli_private->stop_early;
    }
    if (guard_start(&command->guard, arguments->command, &command->mask)) {
        command->sigchld = signalfd(-1, &sigchld, SFD_CLOEXEC | SFD_NONBLOCK);
    }
    if (command->sigchld < 0) {
        supervised_error(command, "cannot set up the supervision of the command", strerror(errno));
    }
    return command->sigchld >= 0;
}

bool supervised_shares_clock(const struct supervised *command, int fd) {
    if (clock_is_shared(fd)) {
        return true;
    }
    supervised_error(command, command->arguments->socket,
                     "the sidecar is in another time namespace, so its deadlines are useless here; "
                     "run both in the same one");
    return false;
}

void supervised_describe(enum gavel_result result, char text[GAVEL_TEXT_MAX + 1]) {
    bool absent = result == GAVEL_ABSENT && !reach_knows_remedy();
    (void)snprintf(text, GAVEL_TEXT_MAX + 1, "%s%s%s", absent ? "no sidecar: " : "",
                   result_text(result), absent ? "; start it or check --socket" : "");
}

/* Once the command should stop, its deadline is final. Otherwise a command that ignores SIGTERM
 * would run for as long as the lease is extended. */
void supervised_extend(struct supervised *command, const struct gavel_line *line) {
    bool ending = command->stopping || gavel_lease_left_ns(&command->lease) <= KILL_BEFORE_NS;
    if (supervised_runs(command) && (ending || line->token != command->lease.token)) {
        return;
    }
    if (!gavel_lease_update(&command->lease, line) && !command->clock_warned) {
        command->clock_warned = true;
        supervised_error(command, "ignored a lease",
                         "its deadline is further away than it is valid for. The sidecar's "
                         "CLOCK_BOOTTIME differs; run both in the same time namespace");
    }
}

bool supervised_can_start(const struct supervised *command) {
    return !supervised_runs(command) &&
           gavel_lease_left_ns(&command->lease) > command->lease.grace_ns + KILL_BEFORE_NS;
}

bool supervised_start(struct supervised *command) {
    command->lost = command->stopping = false;
    update_guard(command, true);
    if (!children_start(&command->children, command->arguments->command,
                        command->arguments->child_argv, command->lease.token,
                        lease_kill_at(&command->lease), &command->mask, command->guard.fuse)) {
        supervised_error(command, "cannot start a process", strerror(errno));
        return false;
    }
    return true;
}

void supervised_stop(struct supervised *command) {
    command->lost = true;
    if (supervised_runs(command) && !command->stopping) {
        command->stopping = true;
        children_signal(&command->children, SIGTERM);
        children_signal(&command->children, SIGCONT);
    }
}

/* The guard was killed. The connection ends with this process, so kill everything first. Nobody
 * waits for our exit status. */
static _Noreturn void kill_all_and_exit(struct children *children) {
    terminal_abandon();
    while (!children_reap(children)) {
        children_kill(children);
        (void)poll(NULL, 0, 2);
    }
    _exit(EXIT_GAVEL);
}

bool supervised_forward_signals(struct supervised *command, int *status) {
    int number;
    while ((number = guard_signal(&command->guard)) > 0) {
        if (supervised_runs(command)) {
            /* Not SIGHUP: many programs reload their configuration on it. */
            command->stop_requested |= number == SIGTERM || number == SIGINT;
            children_signal(&command->children, number);
        } else if (signal_is_fatal(number)) {
            *status = 128 + number;
            return false;
        }
    }
    if (number == GUARD_GONE) {
        kill_all_and_exit(&command->children);
    }
    struct signalfd_siginfo info; /* only drained: children are always checked */
    while (read(command->sigchld, &info, sizeof info) == (ssize_t)sizeof info) {
    }
    return true;
}

/* Returns whether all processes are gone. */
static bool enforce(struct supervised *command) {
    struct children *children = &command->children;
    bool ran = children->main != 0;
    bool gone = children_reap(children);
    int64_t left = gavel_lease_left_ns(&command->lease);
    bool over = guard_has_killed(&command->guard) || left <= KILL_BEFORE_NS;
    command->lost |= over && ran && children->main == 0 && children->signal == SIGKILL;
    if (gone) {
        return true;
    }
    int64_t now_ns = gavel_now_ns();
    if (left <= KILL_BEFORE_NS || now_ns >= command->leftover_ns) {
        command->lost = command->lost || children->main != 0;
        children_kill(children);
        return children_reap(children);
    }
    if (children->main == 0 && command->leftover_ns == NEVER_NS) {
        command->leftover_ns = now_ns + LEFTOVER_NS;
        children_signal(children, SIGTERM);
    } else if (left <= command->lease.grace_ns && children->main != 0) {
        supervised_stop(command);
    }
    return false;
}

bool supervised_watch(struct supervised *command) {
    if (!supervised_runs(command) || !enforce(command)) {
        return false;
    }
    update_guard(command, false);
    command->stopping = false;
    command->leftover_ns = NEVER_NS;
    return true;
}

void supervised_sleep(struct supervised *command, int fd, int other_fd, int64_t wait_ns) {
    wait_ns = min(wait_ns, NS_PER_S);
    if (supervised_runs(command)) {
        int64_t left = gavel_lease_left_ns(&command->lease);
        bool asks = !command->stopping && command->children.main != 0;
        wait_ns = min(wait_ns, left - (asks ? command->lease.grace_ns : KILL_BEFORE_NS));
        wait_ns = min(wait_ns, command->leftover_ns - gavel_now_ns());
        wait_ns = left <= KILL_BEFORE_NS && wait_ns < KILLED_POLL_NS ? KILLED_POLL_NS : wait_ns;
    }
    update_guard(command, supervised_runs(command));
    struct pollfd wanted[] = {{.fd = command->sigchld, .events = POLLIN},
                              {.fd = command->guard.channel, .events = POLLIN},
                              {.fd = fd, .events = POLLIN},
                              {.fd = other_fd, .events = POLLIN}};
    (void)poll(wanted, 4, wait_ns <= 0 ? 0 : (int)((wait_ns + NS_PER_MS - 1) / NS_PER_MS));
}
