/* Input: a byte for the type of request, a byte for the earlier grant, then the server's results,
 * one cell per line. The columns are known ones in any order, with any values. A request may only
 * succeed if the lock is ours and has a token. */
#include "base/log.h"
#include "store/postgres/connection/commit.h"
#include "store/postgres/election/request.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static const char *const columns[] = {
    "key",     "own",        "other",  "application", "namespace",
    "name",    "token",      "nonce",  "holder",      "longest_ttl_ms",
    "backend", "granted_ms", "minted", "prior",       "raised",
    "row",     "held",       "here",   "standbys",    "commit",
    "marked",  "beaten",     "tried",  "yes",         "unlocked",
    "fact"};
constexpr size_t COLUMNS = sizeof columns / sizeof columns[0];

/* The remaining input. */
struct input {
    const uint8_t *data;
    size_t size;
};

static unsigned read_byte(struct input *input) {
    if (input->size == 0) {
        return 0;
    }
    input->size--;
    return *input->data++;
}

/* Reads up to the next newline. */
static size_t read_text(struct input *input, const char **text) {
    const uint8_t *end = input->size > 0 ? memchr(input->data, '\n', input->size) : nullptr;
    size_t length = end != nullptr ? (size_t)(end - input->data) : input->size;
    *text = (const char *)input->data;
    input->data += length;
    input->size -= length;
    read_byte(input);
    return length;
}

static PGresult *read_result(struct input *input) {
    PGresult *result = PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK);
    PGresAttDesc descriptions[16] = {{}};
    int width = 1 + (int)(read_byte(input) % 15);
    unsigned first = read_byte(input);
    require(result != nullptr);
    for (int i = 0; i < width; i++) {
        descriptions[i].name = (char *)(uintptr_t)columns[(first + (unsigned)i) % COLUMNS];
    }
    require(PQsetResultAttrs(result, width, descriptions) == 1);
    for (int i = 0; i < width; i++) {
        const char *text = "";
        char cell[256] = "";
        size_t length = read_text(input, &text);
        length = length < sizeof cell - 1 ? length : sizeof cell - 1;
        if (length > 0) {
            memcpy(cell, text, length);
        }
        length = strlen(cell); /* text from a server contains no NUL */
        require(PQsetvalue(result, 0, i, cell, length == 1 && cell[0] == '~' ? -1 : (int)length));
    }
    return result;
}

/* The settings returned before each commit. Without them no commit counts. */
static PGresult *make_settings(void) {
    PGresult *result = PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK);
    PGresAttDesc descriptions[2] = {{.name = "path"}, {.name = "messages"}};
    char messages[] = PG_MESSAGES;
    require(result != nullptr && PQsetResultAttrs(result, 2, descriptions) == 1);
    require(PQsetvalue(result, 0, 1, messages, (int)strlen(messages)) == 1);
    return result;
}

static void check_decision(const struct pg_election *election, const struct pg_decision *decision) {
    const struct store_reply *reply = &decision->event.reply;
    require(memchr(reply->holder, '\0', sizeof reply->holder) != nullptr);
    require(memchr(decision->event.text, '\0', sizeof decision->event.text) != nullptr);
    require(memchr(decision->text, '\0', sizeof decision->text) != nullptr);
    if (decision->next == PG_NEXT_WAIT) {
        require(pg_request_needs_lease_connection(&election->op) ||
                election->op.stage == PG_STAGE_ROW_QUEUED);
    }
    if (decision->next == PG_NEXT_REPLY && reply->outcome == OUTCOME_YES) {
        const struct pg_grant *grant = &election->grant;
        require(election->op.probe == PG_PROBE_NONE);
        require(reply->prior != PRIOR_END);
        require(decision->event.op != OP_ACQUIRE ||
                (grant->held && grant->minted && grant->token == reply->token));
    }
}

static void begin(struct pg_election *election, struct input *input) {
    unsigned kind = read_byte(input);
    unsigned before = read_byte(input);
    election->op.request.op = (enum store_op)(OP_ACQUIRE + kind % 3);
    election->op.request.take = (kind & 4) != 0;
    election->op.request.raise_token = (kind & 8) != 0;
    election->op.request.clean = (kind & 16) != 0;
    election->op.request.token = before;
    election->op.request.server[0] = (before & 1) != 0 ? 's' : '\0';
    election->grant.held = (before & 2) != 0;
    election->grant.minted = (before & 4) != 0;
    election->grant.token = 17;
    pg_request_begin(election);
}

static void play(struct pg_election *election, struct input *input) {
    struct pg_decision decision = {.next = PG_NEXT_WAIT};
    begin(election, input);
    for (int i = 0; i < 8 && decision.next == PG_NEXT_WAIT && input->size > 0; i++) {
        PGresult *result = read_result(input);
        PGresult *last = PQmakeEmptyPGresult(nullptr, PGRES_COMMAND_OK);
        unsigned flags = read_byte(input);
        require(last != nullptr);
        strcpy(PQcmdStatus(last), (flags & 1) != 0 ? "COMMIT" : "ROLLBACK");
        struct pg_reply reply = {.failed = (flags & 2) != 0, .warned = (flags & 4) != 0};
        PGresult *settings = make_settings();
        reply.results[reply.count++] = result;
        if ((flags & 8) == 0) {
            reply.results[reply.count++] = settings;
        }
        reply.results[reply.count++] = last;
        static const char *const returned[] = {"t", "f", "null", ""};
        /* If it needs both connections, either may reply first. */
        bool locks = pg_request_needs_lease_connection(&election->op) &&
                     (election->op.stage != PG_STAGE_ROW_QUEUED || (flags & 64) == 0);
        struct instant now = {.boot_ns = (flags & 128) != 0 ? 2 * NS_PER_S : 1};
        struct pg_lock_part job = {};
        if (locks) {
            job = pg_request_send_lock(election, now, 0);
        } else {
            pg_request_send_row(election, now, 0);
        }
        if (locks && reply.failed) {
            decision = pg_request_lock_failed(election, &job, returned[flags >> 4 & 3], &reply);
        } else if (locks) {
            struct pg_key_reply key = {result, 0, pg_why_not_renewed(&reply, election->params)};
            decision = pg_request_lock_replied(election, &job, returned[flags >> 4 & 3], key);
        } else {
            decision = pg_request_row_replied(election, election->op.row_action, &reply);
        }
        check_decision(election, &decision);
        PQclear(result);
        PQclear(settings);
        PQclear(last);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct store_setup setup = {
        .identity = "pod-a", .ttl_ns = 10 * NS_PER_S, .margin_ns = 2 * NS_PER_S};
    struct pg_params params;
    struct pg_election election = {.params = &params,
                                   .name = {.key = pg_key_make(nullptr, "default", "billing"),
                                            .namespace_ = "default",
                                            .name = "billing"}};
    log_setup(true, LOG_ERROR);
    pg_params_init(&params, &setup);
    play(&election, &(struct input){data, size});
    pg_params_finish(&params);
    return 0;
}
