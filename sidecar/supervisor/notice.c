#include "supervisor/notice.h"

#include "base/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define DELAY_NS (200 * NS_PER_MS)
#define RETRY_NS NS_PER_S

void notice_init(struct notice *notice, const struct arguments *arguments) {
    *notice = (struct notice){.arguments = arguments,
                              .terminal = isatty(STDERR_FILENO) == 1,
                              .due_ns = NEVER_NS,
                              .watch = {.fd = -1, .wake = -1, .size = sizeof notice->bytes}};
    notice->watch.bytes = notice->bytes;
}

void notice_set(struct notice *notice, const char *format, ...) {
    char text[NOTICE_TEXT_MAX];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    if (!notice->terminal || strcmp(text, notice->text) == 0) {
        return;
    }
    memcpy(notice->text, text, sizeof text);
    bool print = text[0] != '\0' && strcmp(text, notice->printed) != 0;
    notice->due_ns = print ? gavel_deadline_ns(DELAY_NS) : NEVER_NS;
}

void notice_set_sidecar(struct notice *notice) {
    char quoted[160];
    (void)text_quote(notice->arguments->socket, quoted, sizeof quoted);
    notice_set(notice, "waiting for the sidecar at %.*s", (int)strlen(quoted) - 2, quoted + 1);
}

static void handle_line(struct notice *notice, const struct gavel_line *line) {
    if (line->kind == GAVEL_LINE_LEADER) {
        notice_set(notice, "%s", ""); /* the command is about to start */
    } else if (line->kind == GAVEL_LINE_FOLLOWER && strcmp(line->word, "-") != 0) {
        notice_set(notice, "waiting: %s leads", line->word);
    } else if (line->kind == GAVEL_LINE_FOLLOWER) {
        notice_set(notice, "waiting: no replica leads yet; `%s status%s` explains it", cli_program,
                   notice->arguments->is_private ? " --store ..." : "");
    }
}

void notice_follow_leader(struct notice *notice, bool wanted) {
    struct gavel_line line;
    int64_t now_ns = gavel_now_ns();
    if (!notice->terminal || !wanted) {
        gavel_close(&notice->watch);
        notice->retry_ns = 0;
        return;
    }
    if (notice->watch.fd < 0 && now_ns >= notice->retry_ns) {
        notice->retry_ns = now_ns + RETRY_NS;
        if (arguments_connect(notice->arguments, &notice->watch, now_ns) == GAVEL_OK) {
            gavel_send(notice->watch.fd, "watch %s", notice->arguments->name);
        }
    }
    while (notice->watch.fd >= 0) {
        enum gavel_result result = gavel_read(&notice->watch, 0, &line);
        if (result == GAVEL_TIMEOUT) {
            return;
        }
        if (result == GAVEL_OK) {
            handle_line(notice, &line);
        } else {
            gavel_close(&notice->watch);
        }
    }
}

void notice_reset(struct notice *notice) {
    notice->text[0] = notice->printed[0] = '\0';
    notice->due_ns = NEVER_NS;
}

void notice_print_if_due(struct notice *notice) {
    if (gavel_now_ns() >= notice->due_ns) {
        (void)fprintf(stderr, "%s\n", notice->text);
        memcpy(notice->printed, notice->text, sizeof notice->text);
        notice->due_ns = NEVER_NS;
    }
}
