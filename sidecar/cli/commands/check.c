#include "cli/cli.h"
#include "cli/request.h"

/* clang-format off */
static const char help[] =
    "Prints whether this replica leads right now: \"leader TOKEN VALID_MS\", where VALID_MS is how long\n"
    "the answer may be trusted from now, or \"follower HOLDER\" (\"-\" for an unknown holder). Exit status:\n"
    "0 for a leader, 1 for any other state, 2 if there was no reply, 64 for a usage error.";
/* clang-format on */

int cli_check(int argc, char **argv) {
    struct arguments arguments = {
        .command = "check",
        .synopsis = "[NAME]",
        .help = help,
        .timeout_ns = 2 * NS_PER_S,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct gavel_line reply;
    int64_t left_ns;
    int64_t deadline_ns = gavel_deadline_ns(arguments.timeout_ns);
    enum gavel_result result = request_check(&arguments, deadline_ns, &reply, &left_ns);
    if (result != GAVEL_OK) {
        return print_no_reply(&arguments, result);
    }
    if (reply.kind == GAVEL_LINE_ERROR) {
        return print_refusal(&arguments, &reply);
    }
    return print_check(&reply, left_ns);
}
