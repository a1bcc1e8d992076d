/*
 * Who has the terminal, and what Ctrl-C and Ctrl-Z do.
 *
 * A user types `gavel exec -- CMD | less`. The shell gives the terminal to the pipeline's process
 * group, the "caller's group", which has the guard and less. CMD runs in a group of its own. If CMD
 * reads a password from the terminal, the kernel stops it, and the shell would never continue it.
 * If we gave CMD the terminal for good, less would be stopped at its next read instead.
 *
 * So the terminal goes to the group that last tried to use it. The kernel signals a whole group,
 * and we have a process in each: the listener in the command's, and the guard in the caller's.
 *
 *     event                          seen by     effect
 *     the command starts             supervisor  lend(), if stdin is a terminal and neither output
 *                                                is a pipe or socket
 *     CMD reads, and is stopped      listener    lend(), then SIGCONT. While the caller is in the
 *                                                background, it tries again at each tick
 *     less reads, and is stopped     guard       give_back(), then SIGCONT
 *     Ctrl-Z                         either one  refuse_suspension()
 *     Ctrl-C to the command's group  listener    sets command_interrupted, then SIGCONT
 *     Ctrl-C to the caller's group   guard       sets caller_interrupted, and forwards SIGINT
 *     the command itself has ended   its parent  give_back_and_end_listener()
 *
 * The command's parent is the supervisor. If that dies, the guard or the reaper adopts the command
 * (guard.h). All three call children_reap(), and through it terminal_child_stopped(),
 * terminal_child_ended() and terminal_end_sharing(). So these must work in each of them.
 *
 * Only `struct sharing` is shared between the processes. Each has its own copy of the static
 * variables, so `listener` is 0 in the guard and the reaper.
 */
#include "cli/supervisor/terminal.h"

#include "clients/c/protocol.h"

#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

constexpr int64_t TICK_NS = 200 * NS_PER_MS; /* no signal tells of `fg` */
/* A command that may not be suspended is continued again after this long, because a pager first
 * restores the screen, and then stops itself. */
constexpr int64_t CONTINUE_AGAIN_NS = NS_PER_S;
#define SIGNAL_END SIGRTMIN /* for the listener; delivered after all standard signals */

/* Shared by guard, supervisor and listener. */
struct sharing {
    _Atomic pid_t group;         /* of the command; 0: none */
    _Atomic int64_t continue_ns; /* send SIGCONT once more; 0: no */
    atomic_bool may_give_back;   /* set by lend(); give_back() leaves it set */
    atomic_bool command_interrupted, caller_interrupted; /* whose group got Ctrl-C */
};

static struct sharing *shared; /* NULL: no terminal */
static int tty = -1;
static const char *own_name;
static pid_t callers_group;
static bool in_script;        /* our parent is in that group too */
static pid_t listener;        /* in the supervisor; 0: none */
static bool guard_has_failed; /* set at its end */

void terminal_open(const char *name) {
    own_name = name;
    tty = open("/dev/tty", O_WRONLY | O_NONBLOCK | O_CLOEXEC);
    if (tty < 0) {
        return;
    }
    void *memory =
        mmap(nullptr, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    shared = memory == MAP_FAILED ? nullptr : memory;
    callers_group = getpgrp();
    in_script = getppid() != 0 && getpgid(getppid()) == callers_group;
}

bool terminal_is_open(void) {
    return shared != nullptr;
}

bool terminal_has_hung_up(void) {
    return shared != nullptr && tcgetpgrp(tty) < 0;
}

/* --- The foreground group --------------------------------------------------------------------- */

static void continue_group(pid_t group) {
    if (group > 1) { /* kill(-1) would mean all processes */
        kill(-group, SIGCONT);
    }
}

static bool command_has_terminal(void) {
    pid_t group = atomic_load(&shared->group);
    return group != 0 && tcgetpgrp(tty) == group;
}

/* Returns false while the caller is in the background. */
static bool lend(void) {
    if (tcgetpgrp(tty) == callers_group && tcsetpgrp(tty, atomic_load(&shared->group)) == 0) {
        atomic_store(&shared->may_give_back, true);
    }
    return command_has_terminal();
}

/* The command may have passed the terminal on to a group that has ended. A group that we may not
 * signal counts as ended too. */
static bool give_back(void) {
    if (!atomic_load(&shared->may_give_back)) {
        return false;
    }
    pid_t owner = tcgetpgrp(tty);
    bool ours = command_has_terminal() || (owner > 1 && kill(-owner, 0) != 0);
    return ours && tcsetpgrp(tty, callers_group) == 0;
}

static bool is_pipe(int fd) {
    struct stat status;
    return fstat(fd, &status) == 0 && (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode));
}

/* --- Ctrl-Z ----------------------------------------------------------------------------------- */

/* A script may stay stopped, because then its shell shows a prompt. */
static void continue_all(void) {
    continue_group(atomic_load(&shared->group));
    if (!in_script) {
        continue_group(callers_group);
    }
}

/* A suspended command would keep the lease from everybody else. */
static void refuse_suspension(void) {
    if (atomic_exchange(&shared->continue_ns, gavel_deadline_ns(CONTINUE_AGAIN_NS)) == 0) {
        dprintf(tty, "\n%s: the command cannot be suspended; Ctrl-C ends it\n", own_name);
    }
    continue_all();
}

static void continue_if_due(void) {
    int64_t due_ns = atomic_load(&shared->continue_ns);
    if (due_ns != 0 && gavel_now_ns() >= due_ns &&
        atomic_compare_exchange_strong(&shared->continue_ns, &due_ns, 0)) {
        continue_all();
    }
}

void terminal_child_stopped(int number) {
    if (shared != nullptr && number != SIGTTIN && number != SIGTTOU && command_has_terminal()) {
        refuse_suspension();
    }
}

/* --- The listener ----------------------------------------------------------------------------- */

/* All signals are blocked. */
[[noreturn]] static void run_listener(const sigset_t *all, pid_t parent) {
    const struct timespec tick = {.tv_nsec = TICK_NS};
    bool command_waits = false; /* the command is stopped until it gets the terminal */
    prctl(PR_SET_NAME, "gavel-terminal", 0, 0, 0);
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* it holds the fuse and the connection too */
    while (getppid() == parent) {
        siginfo_t info;
        int number = sigtimedwait(all, &info, &tick);
        if (number == SIGNAL_END) {
            break;
        }
        if (number == SIGTSTP) {
            refuse_suspension();
        } else if (number == SIGINT && info.si_code == SI_KERNEL) {
            atomic_store(&shared->command_interrupted, true);
            continue_group(getpgrp());
        }
        command_waits = command_waits || number == SIGTTIN || number == SIGTTOU;
        if (command_waits && lend()) {
            command_waits = false;
            continue_group(getpgrp());
        }
        continue_if_due();
    }
    _exit(0);
}

void terminal_share(pid_t group) {
    sigset_t all;
    sigset_t before;
    pid_t parent = getpid();
    atomic_store(&shared->group, group);
    atomic_store(&shared->continue_ns, 0);
    atomic_store(&shared->command_interrupted, false);
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, &before);
    pid_t child = fork();
    if (child == 0) {
        run_listener(&all, parent);
    }
    sigprocmask(SIG_SETMASK, &before, nullptr);
    if (child > 0) {
        listener = child;
        setpgid(child, group);
    }
    /* In a pipeline, a pager may need it. Then the command gets it only when it uses it. */
    if (isatty(STDIN_FILENO) && !is_pipe(STDOUT_FILENO) && !is_pipe(STDERR_FILENO)) {
        lend();
    }
}

static void give_back_and_end_listener(void) {
    give_back();
    if (listener != 0) { /* let it first note a Ctrl-C */
        kill(listener, SIGNAL_END);
        kill(listener, SIGCONT);
        siginfo_t info;
        waitid(P_PID, (id_t)listener, &info, WEXITED | WSTOPPED | WNOWAIT);
        kill(listener, SIGKILL);
        waitpid(listener, nullptr, 0);
        listener = 0;
        give_back(); /* it may have taken the terminal meanwhile */
    }
}

void terminal_child_ended(pid_t child) {
    listener = child == listener ? 0 : listener;
    if (shared != nullptr && child == atomic_load(&shared->group)) {
        give_back_and_end_listener();
    }
}

bool terminal_has_interrupted_command(void) {
    return shared != nullptr && atomic_load(&shared->command_interrupted);
}

void terminal_end_sharing(void) {
    if (shared != nullptr) {
        give_back_and_end_listener();
        atomic_store(&shared->may_give_back, false);
        atomic_store(&shared->group, 0);
    }
}

void terminal_abandon(void) {
    if (shared != nullptr) {
        atomic_store(&shared->may_give_back, false);
    }
}

/* --- The guard -------------------------------------------------------------------------------- */

bool terminal_takes_signal(int number, bool typed) {
    bool caller_waits =
        number == SIGTTIN || number == SIGTTOU; /* by another process of our group */
    if (shared == nullptr) {
        return caller_waits && typed;
    }
    if (caller_waits && (give_back() || tcgetpgrp(tty) == callers_group)) {
        continue_group(callers_group);
    } else if (number == SIGTSTP) {
        refuse_suspension();
    } else if (number == SIGINT && typed) {
        atomic_store(&shared->caller_interrupted, true);
    }
    return caller_waits || number == SIGTSTP;
}

void terminal_leave(int status) {
    terminal_end_sharing();
    guard_has_failed = status != 0;
}

void terminal_pass_interrupt(void) {
    sigset_t interrupt;
    if (shared == nullptr || !guard_has_failed) {
        return;
    }
    if (atomic_load(&shared->caller_interrupted)) {
        raise(SIGINT);
    } else if (atomic_load(&shared->command_interrupted)) {
        kill(0, SIGINT);
    } else {
        return;
    }
    sigemptyset(&interrupt);
    sigaddset(&interrupt, SIGINT);
    sigprocmask(SIG_UNBLOCK, &interrupt, nullptr);
}
