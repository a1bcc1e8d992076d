/* `members` and `history`: what the member records in the store say. */
#include "cli/cli.h"
#include "cli/commands/members_table.h"
#include "cli/request.h"
#include "publish/board_members.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

#define READ_OPTIONS                                                                               \
    "  --election NAME  only this election (default: all of the sidecar's)\n"                      \
    "  --json           print one line of JSON instead of a table\n"

/* `member` is the array that the reply must have. */
static int print_reply(const struct arguments *arguments, enum gavel_result result,
                       const struct gavel_line *reply, const char *member,
                       void (*print)(const struct json_t *reply)) {
    if (result != GAVEL_OK) {
        return print_no_reply(arguments, result);
    }
    if (reply->kind == GAVEL_LINE_ERROR) {
        return print_members_refusal(arguments, reply);
    }
    json_t *json = json_loads(reply->raw, 0, nullptr);
    bool valid = json_is_array(json_object_get(json, member));
    if (valid && arguments->json) {
        puts(reply->raw);
    } else if (valid) {
        print(json);
        bool empty = json_array_size(json_object_get(json, member)) == 0;
        if (empty && print == members_print) {
            printf("No replica is known. Check the election's name");
            if (arguments->scope_option != nullptr) {
                printf(", %s", arguments->scope_option);
            }
            puts(" and --namespace.");
        }
        if (empty && arguments->is_private) {
            puts(MEMBERS_ELSEWHERE_TEXT ".");
        }
    }
    json_decref(json);
    return valid ? 0 : print_no_reply(arguments, GAVEL_INVALID);
}

int cli_members(int argc, char **argv) {
    struct arguments arguments = {
        .command = "members",
        .synopsis = "[--json] [NAME]",
        .help = "Reads the replicas from the store, and prints the role, condition, priority and\n"
                "address of each, and any pauses. With --members off it prints only this replica.\n"
                "\n" READ_OPTIONS "\n"
                "Exit status: 0 for success, 2 if the sidecar or the store does not reply, 64 for\n"
                "a usage error.",
        .timeout_ns = STORE_TIMEOUT_NS,
        .takes_json = true,
        .private_use = PRIVATE_OBSERVES,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct gavel_line reply;
    int64_t deadline_ns = gavel_deadline_ns(arguments.timeout_ns);
    enum gavel_result result = request_send(&arguments, "read-members", deadline_ns, &reply);
    if (result == GAVEL_OK && reply.kind == GAVEL_LINE_ERROR &&
        strcmp(reply.word, "members-off") == 0) {
        fprintf(stderr,
                "%s members: the sidecar runs with --members off, so only this replica is "
                "listed\n",
                cli_program);
        result = request_send(&arguments, "members", deadline_ns, &reply);
    }
    return print_reply(&arguments, result, &reply, "members", members_print);
}

int cli_history(int argc, char **argv) {
    struct arguments arguments = {
        .command = "history",
        .synopsis = "[--json] [NAME]",
        .help = "Reads the last 20 changes of leader from the store, and prints them, the newest\n"
                "first: when, who, how the lease before ended, and why.\n"
                "\n" READ_OPTIONS "\n"
                "Exit status: 0 for success, 1 with --members off, 2 if the sidecar or the store\n"
                "does not reply, 64 for a usage error.",
        .timeout_ns = STORE_TIMEOUT_NS,
        .takes_json = true,
        .private_use = PRIVATE_OBSERVES,
    };
    int status;
    if (!arguments_parse(&arguments, argc, argv, &status)) {
        return status;
    }
    struct gavel_line reply;
    enum gavel_result result =
        request_send(&arguments, "history", gavel_deadline_ns(arguments.timeout_ns), &reply);
    return print_reply(&arguments, result, &reply, "history", history_print);
}
