/* "lock" and "unlock": one connection owns any number of calls. "break" ends those of others. */
#include "locks/socket.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/parse.h"
#include "base/text.h"

#include <inttypes.h>
#include <search.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr uint64_t WAIT_MAX_MS = UINT64_C(1000) * 24 * 3600 * 1000;
constexpr int WRITE_MAX = 16384;                 /* what the kernel doesn't take of it is copied */
constexpr size_t BUFFERED_MAX = (size_t)8 << 20; /* enough for a long reply to each call */
constexpr int LEASE_LINES = 12;                  /* per lease, at most */
#define USAGE                                                                                      \
    "a connection with locks accepts only lock ID WAIT_MS|- SLOTS NAME with a new number as ID, "  \
    "unlock ID, and process PID COMMAND"

/* The state of one connection. */
struct caller {
    struct client *client;
    struct lock_server *server;
    struct lock_process process;
    struct list_link link, in_unflushed;
    bool unflushed;
    bool overflowed; /* it doesn't read, and is closed at the next flush */
    void *by_id;
    size_t held;
    char *output;
    size_t sent, length, size;
};

struct numbered_call {
    struct lock_call call; /* the first member */
    struct caller *caller;
    uint64_t id;
    bool counted; /* in caller->held */
    bool lost;    /* it was broken, and the client was notified */
};

/* --- Output ----------------------------------------------------------------------------------- */

static void flush_soon(struct caller *caller) {
    if (!caller->unflushed) {
        caller->unflushed = true;
        list_append(&caller->server->unflushed, &caller->in_unflushed);
    }
}

static void drop_output(struct caller *caller) {
    caller->server->buffered -= caller->size;
    free(caller->output);
    caller->output = nullptr;
    caller->sent = caller->length = caller->size = 0;
}

/* All connections share one limit, and the one that has the most output waiting pays for it. */
static void make_room(struct lock_server *server) {
    struct caller *worst = LIST_ITEM(server->callers.first, struct caller, link);
    LIST_EACH (caller, &server->callers, struct caller, link) {
        worst = caller->size > worst->size ? caller : worst;
    }
    drop_output(worst);
    worst->overflowed = true;
    flush_soon(worst);
}

[[gnu::format(printf, 2, 3)]] static void say(struct caller *caller, const char *format, ...) {
    struct lock_server *server = caller->server;
    if (caller->overflowed) {
        return;
    }
    if (caller->size - caller->length < LINE_MAX_BYTES) {
        size_t more = caller->size / 2 + LINE_MAX_BYTES;
        caller->output = memory_grow(caller->output, caller->size + more, 1);
        caller->size += more;
        server->buffered += more;
    }
    va_list arguments;
    va_start(arguments, format);
    int length = vsnprintf(caller->output + caller->length, LINE_MAX_BYTES, format, arguments);
    va_end(arguments);
    assert(length > 0 && length < LINE_MAX_BYTES);
    caller->length += (size_t)length;
    flush_soon(caller);
    while (server->buffered > BUFFERED_MAX) {
        make_room(server);
    }
}

static void send_output(struct client *client) {
    struct caller *caller = client->state;
    if (caller->overflowed) {
        client_refuse(client, ERROR_TOO_MANY, "too many replies are waiting to be read");
        return;
    }
    while (client_can_send(client) && caller->sent < caller->length) {
        const char *text = caller->output + caller->sent;
        size_t length = caller->length - caller->sent;
        if (length > WRITE_MAX) {
            length = (size_t)((const char *)memrchr(text, '\n', WRITE_MAX) - text) + 1;
        }
        caller->sent += length;
        client_send(client, text, length);
    }
    if (caller->sent == caller->length) {
        drop_output(caller);
    } else if (caller->sent > caller->length / 4) { /* it reads, but may never catch up */
        caller->length -= caller->sent;
        memmove(caller->output, caller->output + caller->sent, caller->length);
        caller->sent = 0;
    }
}

struct validity {
    int64_t ms, deadline_ns;
};

static struct validity validity_now(const struct lock_server *server) {
    struct instant now = clock_now();
    int64_t ms = safety_valid_ns(&locks_session(server->locks)->safety, now) / NS_PER_MS;
    return (struct validity){ms, now.boot_ns + ms * NS_PER_MS};
}

/* Each step extends the lease, and there may be thousands in a second. */
static void tell_lease(struct lock_server *server) {
    const struct session *session = locks_session(server->locks);
    int64_t deadline_ns = session->safety.lease.boot_deadline_ns;
    if (session->draining ||
        deadline_ns < server->told_deadline_ns + session->safety.lease_ns / LEASE_LINES) {
        return;
    }
    server->told_deadline_ns = deadline_ns;
    struct validity validity = validity_now(server);
    LIST_EACH (caller, &server->callers, struct caller, link) {
        if (caller->held > 0) {
            say(caller, "lease %" PRId64 " %" PRId64 "\n", validity.ms, validity.deadline_ns);
        }
    }
}

void lock_server_flush(struct lock_server *server) {
    tell_lease(server);
    while (!list_is_empty(&server->unflushed)) {
        struct caller *caller = LIST_ITEM(server->unflushed.first, struct caller, in_unflushed);
        list_remove(&server->unflushed, &caller->in_unflushed);
        caller->unflushed = false;
        send_output(caller->client);
    }
}

/* --- Calls ------------------------------------------------------------------------------------ */

static int compare_ids(const void *one, const void *other) {
    uint64_t a = ((const struct numbered_call *)one)->id;
    uint64_t b = ((const struct numbered_call *)other)->id;
    return (a > b) - (a < b);
}

static struct numbered_call *find_call(const struct caller *caller, uint64_t id) {
    struct numbered_call key = {.id = id};
    struct numbered_call *const *node = tfind(&key, &caller->by_id, compare_ids);
    return node != nullptr ? *node : nullptr;
}

static void free_call(struct caller *caller, struct numbered_call *call) {
    caller->held -= call->counted;
    tdelete(call, &caller->by_id, compare_ids);
    free(call);
}

static void on_told(struct lock_call *told) {
    static const char *const verbs[] = {[CALL_WAITING] = "wait",
                                        [CALL_HELD] = "lost",
                                        [CALL_FAILED] = "failed",
                                        [CALL_LOST] = "lost"};
    struct numbered_call *call = (struct numbered_call *)told;
    struct caller *caller = call->caller;
    const struct locks *locks = caller->server->locks;
    if (told->state == CALL_HELD && !told->broken) {
        struct validity validity = validity_now(caller->server);
        say(caller, "locked %" PRIu64 " %" PRIu64 " %u %" PRId64 " %" PRId64 " %" PRId64 "\n",
            call->id, told->token, told->slot, validity.ms, validity.deadline_ns,
            locks_session(locks)->safety.lease_ns / NS_PER_MS);
        call->counted = true;
        caller->held++;
        return;
    }
    if (told->state == CALL_RELEASING) {
        return; /* the news was its grant */
    }
    if (told->state == CALL_RELEASED) {
        say(caller, "released %" PRIu64 "\n", call->id);
    } else if (told->state == CALL_BUSY) {
        say(caller, "busy %" PRIu64 "\n", call->id);
    } else if (told->cause != CALL_CAUSE_NONE && !call->lost) {
        struct error text;
        char plain[400];
        const char *code = locks_explain(locks, told, &text);
        text_copy_printable(plain, sizeof plain, text.text, strlen(text.text));
        say(caller, "%s %" PRIu64 " %s %s\n", verbs[told->state], call->id, code, plain);
    }
    call->lost = told->broken;
    if (told->state != CALL_WAITING && told->state != CALL_HELD) {
        free_call(caller, call);
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

/* A wrong value fails only its own call, because the connection may hold other locks. */
static const char *check_call(uint64_t slots, struct span name) {
    if (slots < 1 || slots > LOCK_SLOTS_MAX) {
        return "the number of slots is out of range; use 1 to 64";
    }
    return lock_name_is_valid(name.text, name.length)
               ? nullptr
               : "the lock's name is not valid; use " LOCK_NAME_SHAPE;
}

static bool is_unlocked(const struct numbered_call *call) {
    return call->call.state == CALL_RELEASING || call->call.state == CALL_RELEASED;
}

/* A client that doesn't wait for `released` may use an ID again right after `unlock`. */
static bool free_id(struct caller *caller, uint64_t id) {
    struct numbered_call *call = find_call(caller, id);
    if (call == nullptr || !is_unlocked(call)) {
        return call == nullptr;
    }
    locks_end_call(caller->server->locks, &call->call);
    free_call(caller, call);
    return true;
}

static bool handle_lock(struct caller *caller, uint64_t id, struct span rest) {
    struct span wait = span_cut(&rest, ' ');
    uint64_t wait_ms = UINT64_MAX;
    uint64_t slots;
    if ((!span_is(wait, "-") && !parse_whole(wait.text, wait.length, UINT64_MAX, &wait_ms)) ||
        !span_cut_whole(&rest, ' ', UINT64_MAX, &slots) || !free_id(caller, id)) {
        return false;
    }
    const char *problem = check_call(slots, rest);
    if (problem != nullptr) {
        say(caller, "failed %" PRIu64 " " ERROR_BAD_REQUEST " %s\n", id, problem);
        locks_wake(caller->server->locks);
        return true;
    }
    char name[LOCK_NAME_MAX + 1];
    memcpy(name, rest.text, rest.length);
    name[rest.length] = '\0';
    struct numbered_call *call = memory_zeroed(1, sizeof *call);
    call->call.slots = (unsigned)slots;
    call->call.wait_ns = wait_ms <= WAIT_MAX_MS ? (int64_t)wait_ms * NS_PER_MS : NEVER_NS;
    call->call.told = on_told;
    call->call.process = &caller->process;
    call->caller = caller;
    call->id = id;
    memory_check(tsearch(call, &caller->by_id, compare_ids));
    client_count_ok(caller->client);
    locks_call(caller->server->locks, &call->call, name);
    return true;
}

/* An unknown ID is no error: the call may have ended while this line was on its way. */
static void handle_unlock(struct caller *caller, uint64_t id) {
    struct numbered_call *call = find_call(caller, id);
    if (call != nullptr &&
        (is_unlocked(call) || locks_release_call(caller->server->locks, &call->call))) {
        caller->held -= call->counted;
        call->counted = false;
        return;
    }
    if (call != nullptr) {
        free_call(caller, call);
    }
    say(caller, "released %" PRIu64 "\n", id);
    locks_wake(caller->server->locks);
}

/* The sidecar can't see into another container, or which command `gavelctl lock` runs. */
static void handle_process(struct caller *caller, uint64_t pid, struct span command) {
    caller->process.pid = pid <= INT32_MAX ? (int64_t)pid : 0;
    text_copy_printable(caller->process.command, sizeof caller->process.command, command.text,
                        command.length);
}

static void handle_line(struct client *client, struct span line) {
    struct span verb = span_cut(&line, ' ');
    uint64_t id;
    bool numbered = span_cut_whole(&line, ' ', UINT64_MAX, &id);
    if (numbered && span_is(verb, "unlock") && line.length == 0) {
        handle_unlock(client->state, id);
    } else if (numbered && span_is(verb, "process")) {
        handle_process(client->state, id, line);
    } else if (!numbered || !span_is(verb, "lock") || !handle_lock(client->state, id, line)) {
        client_refuse(client, ERROR_BAD_REQUEST, USAGE);
    }
}

/* It reads the whole request, because a name may contain spaces. */
static void start(struct client *client, const struct span[WORDS_MAX], size_t) {
    /* Waiters pile up behind a holder that hangs, and must leave room for the elections. */
    if (socket_clients_in(client->server, &lock_handler) + client->setup->counters->watchers >=
        client->setup->limits->watchers) {
        client_refuse(client, ERROR_TOO_MANY, "too many connections hold or wait for locks");
        return;
    }
    struct caller *caller = client_begin(client, nullptr);
    caller->client = client;
    caller->server = client->context;
    list_append(&caller->server->callers, &caller->link);
    caller->process.pid = client->pid;
    client_program(client, caller->process.command, sizeof caller->process.command);
    say(caller, "features table=%016" PRIx64 "\n", caller->server->table);
    handle_line(client, client->request);
}

/* Only its own end proves that the owner has stopped. */
static void on_gone(struct client *client) {
    struct caller *caller = client->state;
    struct lock_server *server = caller->server;
    while (caller->by_id != nullptr) {
        struct numbered_call *call = *(struct numbered_call **)caller->by_id;
        if (client->closed_by_peer || !call->counted) {
            locks_end_call(server->locks, &call->call);
        } else {
            locks_abandon_call(server->locks, &call->call);
        }
        free_call(caller, call);
    }
    drop_output(caller);
    list_remove(&server->callers, &caller->link);
    if (caller->unflushed) {
        list_remove(&server->unflushed, &caller->in_unflushed);
    }
}

/* It reads the whole request, because a name may contain spaces. */
static void start_break(struct client *client, const struct span[WORDS_MAX], size_t) {
    const struct lock_server *server = client->context;
    struct span rest = client->request;
    char name[LOCK_NAME_MAX + 1] = "";
    char reply[32];
    span_cut(&rest, ' ');
    const char *problem = check_call(1, rest);
    if (problem != nullptr) {
        client_send_error(client, ERROR_BAD_REQUEST, problem);
        return;
    }
    memcpy(name, rest.text, rest.length);
    int length = snprintf(reply, sizeof reply, "broken %zu\n", locks_break(server->locks, name));
    client_count_ok(client);
    client_send(client, reply, (size_t)length);
}

const struct socket_handler break_handler = {
    .verb = "break",
    .start_words = start_break,
    .needs_no_election = true,
};

const struct socket_handler lock_handler = {
    .verb = "lock",
    .start_words = start,
    .needs_no_election = true,
    .state_size = sizeof(struct caller),
    .line = handle_line,
    .reads_to_end = true,
    .flushed = send_output,
    .gone = on_gone,
};
