#include "cli/supervisor/notice.h"

#include "clients/c/protocol.h"

#include <stdio.h>
#include <string.h>

constexpr int64_t TERMINAL_DELAY_NS = 200 * NS_PER_MS;
constexpr int64_t DELAY_NS = 2 * NS_PER_S;

void notice_reset(struct notice *notice) {
    *notice =
        (struct notice){.terminal = notice->terminal, .due_ns = NEVER_NS, .since_ns = NEVER_NS};
}

/* The 2 s go on across causes, or a wait with changing causes would never get its line. */
static void plan_for_log(struct notice *notice, int64_t now_ns) {
    bool is_normal = notice->cause == WAIT_HOLDER || notice->cause == WAIT_ATTACHMENT;
    notice->due_ns = NEVER_NS;
    if (is_normal) {
        notice->printed_causes = 0; /* the next outage gets a line again */
    }
    if (is_normal || (notice->printed_causes & 1U << notice->cause) != 0) {
        notice->since_ns = NEVER_NS;
        return;
    }
    if (notice->since_ns == NEVER_NS) {
        notice->since_ns = now_ns;
    }
    if (notice->cause != WAIT_UNKNOWN) {
        notice->due_ns = notice->since_ns + DELAY_NS;
    }
}

void notice_set(struct notice *notice, enum wait_cause cause, const char *text, int64_t now_ns) {
    bool changed = strcmp(text, notice->text) != 0;
    notice->cause = cause;
    snprintf(notice->text, sizeof notice->text, "%s", text);
    if (!notice->terminal) {
        plan_for_log(notice, now_ns);
    } else if (changed) {
        bool is_new = text[0] != '\0' && strcmp(text, notice->printed) != 0;
        notice->due_ns = is_new ? now_ns + TERMINAL_DELAY_NS : NEVER_NS;
    }
}

bool notice_take(struct notice *notice, int64_t now_ns) {
    if (now_ns < notice->due_ns) {
        return false;
    }
    memcpy(notice->printed, notice->text, sizeof notice->text);
    notice->printed_causes |= 1U << notice->cause;
    notice->due_ns = notice->since_ns = NEVER_NS;
    return true;
}
