/* `transfer`, `pause` and `resume`: requests that change which replica leads. */
#include "base/duration.h"
#include "cli/cli.h"
#include "cli/request.h"

#include <inttypes.h>
#include <stdio.h>

constexpr int WORDS_SIZE = ARGUMENT_NAME_BYTES + 48;

#define ADMIN_EXIT_STATUS(done)                                                                    \
    "Exit status: 0 once it " done ", 1 if that is refused or fails, 2 if the sidecar or the\n"    \
    "store does not reply or it is still in progress after --timeout, 64 for a usage error."

/* The request was sent, so it may take effect although we stop waiting. */
static int print_undecided(const struct arguments *arguments, enum gavel_result result,
                           bool in_progress) {
    char timeout[DURATION_TEXT_MAX];
    if (in_progress) {
        fprintf(stderr, "%s %s: still in progress after %s; `%s members` shows the outcome\n",
                cli_program, arguments->command,
                duration_format(arguments->timeout_ns, timeout, sizeof timeout), cli_program);
    } else {
        print_no_reply(arguments, result);
        fprintf(stderr, "It may still be in progress; `%s members` shows the outcome\n",
                cli_program);
    }
    return EXIT_NO_ANSWER;
}

/* Sends "WORDS NAME" and prints the progress. Returns the exit status: 0 after "ok". */
static int send_request(const struct arguments *arguments, const char *words) {
    char bytes[GAVEL_LINE_BYTES];
    struct gavel_connection connection = {.wake = -1, .bytes = bytes, .size = sizeof bytes};
    int64_t deadline_ns = gavel_deadline_ns(arguments->timeout_ns);
    enum gavel_result result = arguments_connect(arguments, &connection, deadline_ns);
    if (result != GAVEL_OK) {
        return print_no_reply(arguments, result);
    }
    gavel_send(connection.fd, "%s %s", words, arguments->name);
    struct gavel_line line;
    bool begun = false;
    while ((result = request_read(arguments, &connection, deadline_ns, &line)) == GAVEL_OK &&
           line.kind == GAVEL_LINE_WAIT) {
        fprintf(stderr, "%s %s: %s\n", cli_program, arguments->command, line.text);
        begun = true;
    }
    gavel_close(&connection);
    if (result != GAVEL_OK) {
        return print_undecided(arguments, result, begun && gavel_now_ns() >= deadline_ns);
    }
    if (line.kind == GAVEL_LINE_ERROR) {
        return print_members_refusal(arguments, &line);
    }
    return line.kind == GAVEL_LINE_OK ? 0 : print_no_reply(arguments, GAVEL_INVALID);
}

static const char *identity_word(const struct arguments *arguments) {
    return arguments->identity[0] != '\0' ? arguments->identity : "\"\"";
}

/* Prints "IDENTITY OUTCOME in ELECTION" and `rest`. */
static void print_outcome(const struct arguments *arguments, const char *outcome,
                          const char *rest) {
    printf("%s %s%s%s%s.\n", arguments->identity[0] != '\0' ? arguments->identity : "This replica",
           outcome, arguments->name[0] != '\0' ? " in " : "", arguments->name, rest);
}

int cli_transfer(int argc, char **argv) {
    struct arguments arguments = {
        .command = "transfer",
        .synopsis = "IDENTITY",
        .help = "Hands leadership to the replica IDENTITY, shows the progress, and returns once\n"
                "that replica leads. Run it on any replica. Interrupting it cancels nothing.\n"
                "\n"
                "  --election NAME  required if the sidecar has several elections\n"
                "\n" ADMIN_EXIT_STATUS("leads"),
        .timeout_ns = NEVER_NS,
        .private_use = PRIVATE_OBSERVES,
        .takes_identity = true,
        .needs_identity = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    char words[WORDS_SIZE];
    snprintf(words, sizeof words, "transfer %s", arguments.identity);
    status = send_request(&arguments, words);
    if (status == 0) {
        printf("%s leads%s%s.\n", arguments.identity, arguments.name[0] != '\0' ? " " : "",
               arguments.name);
    }
    return status;
}

int cli_pause(int argc, char **argv) {
    struct arguments arguments = {
        .command = "pause",
        .synopsis = "[--for TIME] [--force] [IDENTITY]",
        .help =
            "Keeps the replica IDENTITY, or this one, from leading, and returns once it has\n"
            "stepped down. The pause is kept in the store, so it outlasts a restart.\n"
            "\n"
            "  --for TIME       end the pause after this time (default: only on `resume`)\n"
            "  --force          pause it even if no other replica can lead, or it isn't running\n"
            "  --election NAME  only this election (default: all of the sidecar's)\n"
            "\n" ADMIN_EXIT_STATUS("is paused"),
        .timeout_ns = NEVER_NS,
        .private_use = PRIVATE_OBSERVES,
        .takes_identity = true,
        .takes_pause = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    char words[WORDS_SIZE];
    snprintf(words, sizeof words, "pause %s %" PRId64 " %d", identity_word(&arguments),
             arguments.pause_ns / NS_PER_MS, arguments.force);
    status = send_request(&arguments, words);
    if (status == 0) {
        char time[DURATION_TEXT_MAX];
        snprintf(words, sizeof words, " for %s",
                 duration_format(arguments.pause_ns, time, sizeof time));
        print_outcome(&arguments, "is paused",
                      arguments.pause_ns > 0 ? words : " until it is resumed");
    }
    return status;
}

int cli_resume(int argc, char **argv) {
    struct arguments arguments = {
        .command = "resume",
        .synopsis = "[IDENTITY]",
        .help = "Ends the pause of the replica IDENTITY, or of this one, and returns once it\n"
                "has noticed that. It is no error if the replica was not paused.\n"
                "\n"
                "  --election NAME  only this election (default: all of the sidecar's)\n"
                "\n" ADMIN_EXIT_STATUS("is resumed"),
        .timeout_ns = NEVER_NS,
        .private_use = PRIVATE_OBSERVES,
        .takes_identity = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    char words[WORDS_SIZE];
    snprintf(words, sizeof words, "resume %s", identity_word(&arguments));
    status = send_request(&arguments, words);
    if (status == 0) {
        print_outcome(&arguments, "is not paused", "");
    }
    return status;
}
