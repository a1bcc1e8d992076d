/* Input: a byte that selects the sidecar's options, then the cells of the server's replies to the
 * check, one per line. There is no server, so the check must fail exactly once per reply, with one
 * printable line. It may open the helper connection only with a complete identity. */
#include "store/postgres/election/session_check.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

struct input {
    char *rest; /* the remaining lines; NULL: none */
};

static const char *read_line(struct input *input) {
    const char *line = strsep(&input->rest, "\n");
    return line != nullptr ? line : "";
}

/* A line "~" is a NULL. */
static PGresult *read_result(struct input *input, const char *const *columns, int rows) {
    PGresult *result = PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK);
    PGresAttDesc descriptions[16] = {{}};
    int width = 0;
    require(result != nullptr);
    for (; columns[width] != nullptr; width++) {
        descriptions[width].name = (char *)(uintptr_t)columns[width];
    }
    require(PQsetResultAttrs(result, width, descriptions) == 1);
    for (int row = 0; row < rows; row++) {
        for (int i = 0; i < width; i++) {
            const char *line = read_line(input);
            int length = strcmp(line, "~") == 0 ? -1 : (int)strlen(line);
            require(PQsetvalue(result, row, i, (char *)(uintptr_t)line, length) == 1);
        }
    }
    return result;
}

#define WHERE "/nowhere:5432: " /* prefix of every message */
#define NO_SERVER "No such file"

struct observed {
    const struct pg_session_check *check;
    unsigned failures;
    bool imitates; /* the input has NO_SERVER, and a message may quote it */
};

static void on_passed(void *) {
    abort();
}

static void on_failed(void *context, enum pg_failure, const char *text) {
    struct observed *observed = context;
    const struct pg_peer *peer = &observed->check->peer;
    observed->failures++;
    require(strlen(text) < PG_TEXT_MAX);
    require(strncmp(text, WHERE, strlen(WHERE)) == 0 && text[strlen(WHERE)] != '\0');
    for (const char *at = text; *at != '\0'; at++) {
        require(*at >= ' ' && *at <= '~');
    }
    /* From opening the helper connection. The test asks for marked ones whatever came before. */
    if (strstr(text, NO_SERVER) != nullptr && !observed->imitates && !observed->check->marked) {
        require(peer->identity[0] != '\0' && peer->database[0] != '\0');
        require(peer->backend[0] != '\0' && peer->pid > 0);
        require(memchr(peer->identity, '\0', sizeof peer->identity) != nullptr);
    }
}

static void play(struct pg_session_check *check, struct observed *observed, struct input *input,
                 unsigned rows) {
    static const char *const facts[] = {"pid",      "backend",  "recovery", "read_only", "version",
                                        "identity", "database", "held",     "role",      nullptr};
    static const char *const table[] = {"kind",    "persistence", "granted", "usage",
                                        "creates", "columns",     nullptr};
    static const char *const sequence[] = {"sequence", "persistence", "cache", "step",
                                           "cycle",    "granted",     nullptr};
    static const char *const settings[] = {"settings", "setting", nullptr};
    static const char *const lock[] = {"random", nullptr};
    static const enum pg_check_step steps[] = {PG_CHECK_FACTS, PG_CHECK_HELPER_BEGIN,
                                               PG_CHECK_RECHECK, PG_CHECK_SETUP};
    char given[] = "t";
    struct pg_reply reply = {.failed = false};
    reply.results[reply.count++] = read_result(input, facts, (int)(rows % 3));
    reply.results[reply.count++] = read_result(input, table, (int)(rows / 3 % 2));
    reply.results[reply.count++] = read_result(input, sequence, 1);
    reply.results[reply.count++] = read_result(input, settings, 7);
    reply.results[reply.count++] = read_result(&(struct input){.rest = given}, lock, 1);
    for (unsigned i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        check->step = steps[i];
        check->connection->opening = PG_OPENING_ADDRESS;
        check->connection->failure = PG_FAILURE_LOST;
        check->helper.events->replied(check, &reply); /* both links share these events */
        require(observed->failures == i + 1);
    }
    for (size_t i = 0; i < reply.count; i++) {
        PQclear((PGresult *)(uintptr_t)reply.results[i]);
    }
}

static void on_empty(void *) {
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size == 0) {
        return 0;
    }
    unsigned flags = data[0];
    struct pg_options options = {.sequence = {(flags & 1) != 0 ? 't' : '\0'},
                                 .transaction = (flags & 2) != 0,
                                 .session_pooler = (flags & 4) != 0};
    uv_loop_t loop;
    struct store_setup setup = {.loop = &loop,
                                .access.url = "postgres://u:p@/db?host=/nowhere",
                                .identity = "pod-a",
                                .ttl_ns = 10 * NS_PER_S,
                                .margin_ns = 2 * NS_PER_S,
                                .settings = &options};
    struct pg_params params;
    struct open_handles handles = {.empty = on_empty};
    struct observed observed = {.imitates =
                                    memmem(data, size, NO_SERVER, strlen(NO_SERVER)) != nullptr};
    struct pg_connection connection = {
        .params = &params, .failed = on_failed, .context = &observed};
    struct pg_session_check check = {
        .params = &params, .connection = &connection, .passed = on_passed};
    char error[PG_TEXT_MAX];
    char *text = malloc(size);
    require(text != nullptr);
    memcpy(text, data + 1, size - 1);
    text[size - 1] = '\0';
    observed.check = &check;
    require(uv_loop_init(&loop) == 0);
    pg_params_init(&params, &setup);
    pg_connection_init(&connection, &handles);
    pg_session_check_init(&check, &handles);
    require(pg_route_begin(connection.new_route, error));
    require(pg_route_next(connection.new_route) == PG_ROUTE_READY);
    play(&check, &observed, &(struct input){.rest = text}, flags >> 3);
    handles.closing = true;
    pg_connection_close(&connection);
    uv_run(&loop, UV_RUN_DEFAULT);
    require(uv_loop_close(&loop) == 0);
    pg_params_finish(&params);
    free(text);
    return 0;
}
