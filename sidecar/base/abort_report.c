#include "base/abort_report.h"

#include "base/log.h"
#include "base/stderr.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

constexpr int REPORT_TIMEOUT_S = 2;
#define ADVICE                                                                                     \
    "check the limits on memory and threads, and that getrandom is allowed; otherwise report a "   \
    "bug"

static void on_abort(int number, siginfo_t *info, void *) {
    int last_errno = errno;
    if (info->si_pid == getpid()) { /* another sender may have interrupted any function */
        alarm(REPORT_TIMEOUT_S);    /* libc may have aborted while it held a lock */
        if (log_is_active()) {
            log_event(LOG_ERROR, "aborted", LOG_TEXT("last_error", strerror(last_errno)),
                      LOG_TEXT("detail", ADVICE));
        } else {
            stderr_print("gavel: aborted (last error: %s); " ADVICE "\n", strerror(last_errno));
        }
    }
    raise(number);
}

void abort_report_install(void) {
    struct sigaction action = {.sa_sigaction = on_abort,
                               .sa_flags = (int)(SA_SIGINFO | SA_RESETHAND)};
    sigaction(SIGABRT, &action, nullptr);
}
