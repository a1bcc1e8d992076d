#include "supervisor/job_process.h"

#include <assert.h>
#include <errno.h>
#include <sys/signalfd.h>
#include <unistd.h>

#define GRACE_MAX_NS (10 * NS_PER_S) /* from SIGTERM to SIGKILL */
#define KILL_RETRY_NS NS_PER_S
#define EXIT_TIMED_OUT 124 /* as timeout(1) */

static const struct gavel_instant never = {NEVER_NS, NEVER_NS};

bool job_process_prepare(struct job_process *process) {
    sigset_t sigchld;
    if (!guard_start(&process->guard, "job", &process->mask)) {
        return false;
    }
    guard_spare(&process->guard);
    (void)sigemptyset(&sigchld);
    (void)sigaddset(&sigchld, SIGCHLD);
    process->sigchld = signalfd(-1, &sigchld, SFD_CLOEXEC | SFD_NONBLOCK);
    /* Wrappers such as `timeout -s KILL` kill the guard's whole group. */
    return process->sigchld >= 0 && setpgid(0, 0) == 0;
}

bool job_process_start(struct job_process *process, char *const *command, uint64_t token,
                       int64_t max_time_ns) {
    process->check_ns = process->kill_ns = NEVER_NS;
    if (max_time_ns > 0) {
        process->check_ns = gavel_deadline_ns(max_time_ns);
        process->kill_ns =
            process->check_ns + (max_time_ns < GRACE_MAX_NS ? max_time_ns : GRACE_MAX_NS);
        guard_kill_at(&process->guard, (struct gavel_instant){process->kill_ns, NEVER_NS});
    }
    return children_start(&process->children, "job", command, token, never, &process->mask,
                          process->guard.fuse);
}

void job_process_stop(struct job_process *process, int64_t grace_ns) {
    int64_t kill_ns = gavel_deadline_ns(grace_ns < GRACE_MAX_NS ? grace_ns : GRACE_MAX_NS);
    if (kill_ns < process->kill_ns) {
        process->check_ns = gavel_now_ns();
        process->kill_ns = kill_ns;
        guard_kill_at(&process->guard, (struct gavel_instant){kill_ns, NEVER_NS});
    }
}

void job_process_signal(struct job_process *process, int number) {
    process->terminated |= number == SIGTERM;
    children_signal(&process->children, number);
}

/* A shell ends at SIGTERM, but its child may hang or still be finishing its work. */
static bool is_working(const struct job_process *process) {
    const struct children *children = &process->children;
    assert(children->group > 0);
    if (children->main != 0 || process->timed_out) {
        return true;
    }
    return process->terminated && children->signal == SIGTERM &&
           (kill(-children->group, 0) == 0 || errno == EPERM);
}

static void enforce_limit(struct job_process *process) {
    int64_t now_ns = gavel_now_ns();
    if (now_ns < process->check_ns) {
        return;
    }
    process->timed_out = true;
    if (now_ns < process->kill_ns) {
        children_signal(&process->children, SIGTERM);
        children_signal(&process->children, SIGCONT);
        process->check_ns = process->kill_ns;
    } else {
        children_kill(&process->children);
        process->check_ns = now_ns + KILL_RETRY_NS;
    }
}

bool job_process_has_ended(struct job_process *process) {
    struct children *children = &process->children;
    struct signalfd_siginfo info; /* only drained: children are always checked */
    while (read(process->sigchld, &info, sizeof info) == (ssize_t)sizeof info) {
    }
    bool none_left = children_reap(children);
    process->timed_out |= children->signal == SIGKILL && guard_has_killed(&process->guard);
    if (!none_left && is_working(process)) {
        enforce_limit(process);
        return false;
    }
    children_aim_fuse(process->guard.fuse, 0); /* what it has left in the background goes on */
    guard_kill_at(&process->guard, never);
    children->status = process->timed_out ? EXIT_TIMED_OUT : children->status;
    return true;
}
