#include "cli/private_sidecar/await_store.h"

#include "cli/request.h"
#include "cli/table.h"

#include <jansson.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

constexpr int POLL_MS = 2;
/* We wait this long after the first failure, because the next address or password may work. */
constexpr int64_t RETRY_NS = NS_PER_S;

struct finding {
    json_t *overview;    /* the last one; NULL: the sidecar has sent none */
    const char *problem; /* in it; NULL: the store has replied */
    bool failed;         /* a request has */
    bool refused;        /* by the store itself */
    bool lists_locks;    /* the store has refused the election, but not this */
};

/* A follower keeps its reason after the store has replied, but not its detail. */
static void examine(struct finding *finding) {
    const json_t *elections = json_object_get(finding->overview, "elections");
    finding->problem = nullptr;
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

static bool can_list_locks(const struct arguments *arguments) {
    json_t *locks = request_json(arguments, "locks", STORE_TIMEOUT_NS);
    bool listed = locks != nullptr;
    json_decref(locks);
    return listed;
}

/* With --timeout it keeps trying for that long, so that a script can wait for a store. After a
 * refused login, each request waits for the next attempt, so the locks are tried meanwhile. */
static struct finding await_reply(const struct arguments *arguments, bool try_locks) {
    struct finding finding = {.overview = nullptr};
    int64_t end_ns =
        gavel_deadline_ns(arguments->timeout_given ? arguments->timeout_ns : STORE_TIMEOUT_NS);
    do {
        poll(nullptr, 0, finding.failed ? 10 * POLL_MS : POLL_MS);
        json_decref(finding.overview);
        finding.overview = request_json(arguments, "overview", STORE_TIMEOUT_NS);
        examine(&finding);
        if (finding.failed && !arguments->timeout_given && gavel_deadline_ns(RETRY_NS) < end_ns) {
            end_ns = gavel_deadline_ns(RETRY_NS);
        }
        if (try_locks && finding.problem != nullptr && finding.refused) {
            finding.lists_locks = can_list_locks(arguments);
            try_locks = !finding.lists_locks && arguments->timeout_given;
        }
    } while (finding.problem != nullptr && gavel_now_ns() < end_ns);
    return finding;
}

/* Returns the exit status. */
static int print_problem(const struct arguments *arguments, const struct finding *finding) {
    if (finding->overview == nullptr) {
        return print_no_reply(arguments, GAVEL_CLOSED);
    }
    if (finding->problem == nullptr) {
        return 0;
    }
    fprintf(stderr, "%s %s: %s: %s\n", cli_program, arguments->command,
            text_of(finding->overview, "store_url"), finding->problem);
    return EXIT_NO_ANSWER;
}

/* --- What the login can be used for ----------------------------------------------------------- */

enum { ELECTIONS, JOBS, LOCKS, PARTS };
static const struct {
    const char *name, *label;
} parts[PARTS] = {
    [ELECTIONS] = {"elections", "elections"},
    [JOBS] = {"jobs", "jobs and members"},
    [LOCKS] = {"locks", "locks"},
};

/* See process/permissions.h. Returns NULL if there is no answer. */
static json_t *request_right(const struct arguments *arguments, size_t part) {
    char verb[32];
    snprintf(verb, sizeof verb, "rights %s", parts[part].name);
    return request_json(arguments, verb, STORE_TIMEOUT_NS);
}

static json_t *make_refusal(const char *detail) {
    return json_pack("{sb ss}", "usable", false, "detail", detail);
}

static bool is_usable(const json_t *right) {
    return json_is_true(json_object_get(right, "usable"));
}

/* Returns an object with a member for each part. `problem` is the election's; NULL: it has none. */
static json_t *request_rights(const struct arguments *arguments, const char *problem) {
    json_t *rights = json_object();
    for (size_t part = 0; part < PARTS; part++) {
        json_t *right = nullptr;
        if (problem != nullptr && part != LOCKS) {
            right = make_refusal(part == ELECTIONS ? problem : "they need an election");
        } else if ((right = request_right(arguments, part)) == nullptr) {
            right = make_refusal("the private sidecar does not reply");
        }
        json_object_set_new(rights, parts[part].name, right);
    }
    return rights;
}

static bool can_use(const json_t *rights, size_t part) {
    return is_usable(json_object_get(rights, parts[part].name));
}

static void print_rights(const json_t *rights) {
    print_line("Could this login be used for");
    for (size_t part = 0; part < PARTS; part++) {
        const char *detail = text_of(json_object_get(rights, parts[part].name), "detail");
        print_line("  %-18s%s%s%s", parts[part].label, can_use(rights, part) ? "yes" : "no",
                   detail[0] != '\0' ? ": " : "", detail);
    }
    if (!can_use(rights, ELECTIONS)) {
        print_line("If its rights are limited to some elections, name one of them.");
    }
}

/* For `status NAME`, whose output is about the election. */
static void warn_of_missing_rights(const struct arguments *arguments) {
    for (size_t part = ELECTIONS; part <= JOBS; part++) {
        json_t *right = request_right(arguments, part);
        if (right != nullptr && !is_usable(right)) {
            fprintf(stderr, "%s %s: this login could not be used for %s: %s\n", cli_program,
                    arguments->command, parts[part].label, text_of(right, "detail"));
        }
        json_decref(right);
    }
}

/* --- The tests -------------------------------------------------------------------------------- */

int await_store(const struct arguments *arguments) {
    struct finding finding = await_reply(arguments, false);
    int status = print_problem(arguments, &finding);
    if (status == 0 && arguments->tests_store && !arguments->json) {
        warn_of_missing_rights(arguments);
    }
    json_decref(finding.overview);
    return status;
}

static void print_store(const json_t *overview, json_t *rights, bool as_json) {
    const json_t *status = json_array_get(json_object_get(overview, "elections"), 0);
    const char *url = text_of(overview, "store_url");
    if (!as_json) {
        print_line("The store at %s replies. Name an election to see who leads it.", url);
        print_rights(rights);
        return;
    }
    json_t *json = json_pack("{ss ss ss sO sO}", "store", text_of(status, "store"), "store_url",
                             url, "namespace", text_of(status, "namespace"), "warnings",
                             json_object_get(status, "warnings"), "rights", rights);
    json_dumpf(json, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(json);
}

int await_store_and_print(const struct arguments *arguments) {
    struct finding finding = await_reply(arguments, true);
    const char *elections_problem = finding.problem;
    if (finding.refused && finding.lists_locks) {
        /* The user's rights may end at the elections that exist, or at the named locks. */
        finding.problem = nullptr;
    }
    int status = print_problem(arguments, &finding);
    if (status == 0) {
        json_t *rights = request_rights(arguments, elections_problem);
        print_store(finding.overview, rights, arguments->json);
        json_decref(rights);
    }
    json_decref(finding.overview);
    return status;
}
