#include "cli/cli.h"
#include "cli/request.h"
#include "cli/table.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define ASK_NS NS_PER_S /* for the requests that only improve the message */

enum role { ROLE_UNKNOWN, ROLE_LEADER, ROLE_FOLLOWER };

/* Uses `members`, because a leader's reply to `status` would delay the release. */
static enum role ask_role(const struct arguments *arguments) {
    json_t *reply = request_json(arguments, "members", ASK_NS);
    const json_t *members = json_object_get(reply, "members");
    enum role role = ROLE_UNKNOWN;
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (json_is_true(json_object_get(member, "self"))) {
            role = strcmp(text_of(member, "role"), "leader") == 0 ? ROLE_LEADER : ROLE_FOLLOWER;
        }
    }
    json_decref(reply);
    return role;
}

static void print_outcome(const struct arguments *arguments, enum role before) {
    json_t *status = request_json(arguments, "status", ASK_NS);
    const char *holder = text_of(status, "holder");
    const char *self = before == ROLE_LEADER ? "has stepped down" : "does not lead";
    if (holder[0] == '\0') {
        print_line("This replica %s.", self);
    } else if (before == ROLE_FOLLOWER) {
        print_line("This replica was not the leader; %s leads.", holder);
        print_line("It won't compete for one ttl. To move leadership, use `%s transfer`.",
                   cli_program);
    } else {
        print_line("This replica %s; %s leads.", self, holder);
    }
    json_decref(status);
}

int cli_resign(int argc, char **argv) {
    struct arguments arguments = {
        .command = "resign",
        .synopsis = "[--leaving] [NAME]",
        .help =
            "Gives up leadership of the election and returns once the lease is released. The\n"
            "sidecar competes again after a while.\n"
            "\n"
            "  --leaving        for a preStop hook: give up all elections, and from now on\n"
            "                   lead only if no other replica can\n"
            "  --election NAME  required if the sidecar has several elections\n"
            "\n"
            "Exit status: 0 once nothing is held, 2 if there was no reply, 64 for a usage error.",
        .timeout_ns = 60 * NS_PER_S,
        .takes_election = true,
        .takes_leaving = true,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    bool explains = !arguments.leaving && isatty(STDOUT_FILENO);
    enum role before = explains ? ask_role(&arguments) : ROLE_UNKNOWN;
    struct gavel_line reply;
    enum gavel_result result = request_send(&arguments, arguments.leaving ? "leave" : "resign",
                                            gavel_deadline_ns(arguments.timeout_ns), &reply);
    if (result != GAVEL_OK) {
        return print_no_reply(&arguments, result);
    }
    if (reply.kind == GAVEL_LINE_ERROR) {
        return (arguments.leaving ? print_members_refusal : print_refusal)(&arguments, &reply);
    }
    if (reply.kind != GAVEL_LINE_OK) {
        return print_no_reply(&arguments, GAVEL_INVALID);
    }
    if (explains) {
        print_outcome(&arguments, before);
    } else {
        (void)puts("ok");
    }
    return 0;
}
