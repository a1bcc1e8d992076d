#include "cli/store_test.h"

#include "cli/request.h"
#include "cli/table.h"

#include <jansson.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#define POLL_MS 2
#define RETRY_NS NS_PER_S /* after the first failure: the next address or password may work */

struct finding {
    json_t *overview;    /* the last one; NULL: the sidecar has sent none */
    const char *problem; /* in it; NULL: the store has replied */
    bool failed;         /* a request has */
    bool refused;        /* by the store itself */
};

/* A follower keeps its reason after the store has replied, but not its detail. */
static void examine(struct finding *finding) {
    const json_t *elections = json_object_get(finding->overview, "elections");
    finding->problem = NULL;
    for (size_t i = 0; i < json_array_size(elections); i++) {
        const json_t *status = json_array_get(elections, i);
        const char *reason = text_of(status, "reason");
        bool refused = strcmp(reason, "store-refused") == 0;
        bool failed = refused || strcmp(reason, "store-unreachable") == 0;
        if ((failed || strcmp(reason, "starting") == 0) && text_of(status, "detail")[0] != '\0') {
            finding->problem = text_of(status, "detail");
            finding->failed = failed;
            finding->refused = refused;
        }
    }
}

/* With --timeout it keeps trying for that long, so that a script can wait for a store. */
static struct finding await_reply(const struct arguments *arguments) {
    struct finding finding = {.overview = NULL};
    int64_t end_ns =
        gavel_deadline_ns(arguments->timeout_given ? arguments->timeout_ns : STORE_TIMEOUT_NS);
    do {
        (void)poll(NULL, 0, finding.failed ? 10 * POLL_MS : POLL_MS);
        json_decref(finding.overview);
        finding.overview = request_json(arguments, "overview", STORE_TIMEOUT_NS);
        examine(&finding);
        if (finding.failed && !arguments->timeout_given && gavel_deadline_ns(RETRY_NS) < end_ns) {
            end_ns = gavel_deadline_ns(RETRY_NS);
        }
    } while (finding.problem != NULL && gavel_now_ns() < end_ns);
    return finding;
}

/* Returns the exit status. */
static int print_problem(const struct arguments *arguments, const struct finding *finding) {
    if (finding->overview == NULL) {
        return print_no_reply(arguments, GAVEL_CLOSED);
    }
    if (finding->problem == NULL) {
        return 0;
    }
    (void)fprintf(stderr, "%s %s: %s: %s\n", cli_program, arguments->command,
                  text_of(finding->overview, "store_url"), finding->problem);
    return EXIT_NO_ANSWER;
}

int store_test(const struct arguments *arguments) {
    struct finding finding = await_reply(arguments);
    int status = print_problem(arguments, &finding);
    json_decref(finding.overview);
    return status;
}

static void print_store(const json_t *overview, bool as_json) {
    const json_t *status = json_array_get(json_object_get(overview, "elections"), 0);
    const char *url = text_of(overview, "store_url");
    if (!as_json) {
        print_line("The store at %s replies. Name an election to see who leads it.", url);
        return;
    }
    json_t *json =
        json_pack("{ss ss ss sO}", "store", text_of(status, "store"), "store_url", url, "namespace",
                  text_of(status, "namespace"), "warnings", json_object_get(status, "warnings"));
    (void)json_dumpf(json, stdout, JSON_COMPACT);
    (void)putchar('\n');
    json_decref(json);
}

int store_test_print(const struct arguments *arguments) {
    struct finding finding = await_reply(arguments);
    if (finding.problem != NULL && finding.refused) {
        /* The user's rights may end at the elections that exist, or at the named locks. */
        json_t *locks = request_json(arguments, "locks", STORE_TIMEOUT_NS);
        finding.problem = locks != NULL ? NULL : finding.problem;
        json_decref(locks);
    }
    int status = print_problem(arguments, &finding);
    if (status == 0) {
        print_store(finding.overview, arguments->json);
    }
    json_decref(finding.overview);
    return status;
}
