/* A store with small records that change only by compare-and-swap. */
#include "jobs_world.h"

#include "base/clock.h"
#include "store/records.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static char *copy_of(const char *text) {
    return text != NULL ? strdup(text) : NULL;
}

/* --- Its records ------------------------------------------------------------------------------ */

static int record_index(const char *name) {
    static const char *const names[RECORDS] = {"job.j", "jobs.0", "jobs.1"};
    for (int i = 0; i < RECORDS; i++) {
        if (strcmp(names[i], name) == 0) {
            return i;
        }
    }
    violate("unknown record %s", name);
    return 0;
}

static void remember_past(int record) {
    unsigned at = world.past_count++ % PAST_MAX;
    free(world.past[at].before);
    world.past[at].at_ns = world.now_ns;
    world.past[at].record = record;
    world.past[at].before = world.records[record];
}

static void execute(struct request *request) {
    const struct store_request *asked = &request->asked;
    struct store_reply *reply = &request->event.reply;
    int index = record_index(asked->record);
    const char *stored = world.records[index];
    bool same = asked->op == OP_READ || store_record_is_same(stored, asked->expected);
    reply->outcome = same ? OUTCOME_YES : OUTCOME_NO;
    if (stored != NULL && (asked->op == OP_READ || !same)) {
        (void)snprintf(request->found, sizeof request->found, "%s", stored);
        reply->record = request->found;
    }
    if (!world.hidden && !world.one_server) {
        (void)snprintf(reply->server, sizeof reply->server, "server-%u", world.server);
    }
    if (asked->op == OP_REPLACE && same) {
        struct job_record record;
        remember_past(index);
        world.records[index] = copy_of(asked->text);
        trace("%s writes %s%s: %s", world.hosts[request->host].name, asked->record,
              request->reported ? " late" : "", asked->text);
        if (index == 0 && job_record_parse(asked->text, &record)) {
            check_written(&record);
        }
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

static void check_pace(struct host *host) {
    int64_t *asked_ns = &host->asked_ns[host->asked++ % BURST];
    if (*asked_ns != 0 && world.now_ns - *asked_ns < 2 * NS_PER_S) {
        violate("%s sends requests without a pause", host->name);
    }
    *asked_ns = world.now_ns;
}

static void submit(struct store *store, const struct store_request *asked) {
    struct request *request = world.requests;
    struct rng *rng = &world.rng;
    (void)store;
    check_pace(&world.hosts[world.current]);
    while (request->used) {
        request++;
        if (request == world.requests + REQUESTS_MAX) {
            violate("too many requests");
            return;
        }
    }
    struct store_record_strings *strings = request->strings;
    if (strings == NULL) {
        strings = malloc(sizeof *strings);
    }
    int index = (int)(request - world.requests);
    world.request_limit = index < world.request_limit ? world.request_limit : index + 1;
    *request = (struct request){.used = true,
                                .host = world.current,
                                .life = world.hosts[world.current].life,
                                .server = rng_chance(rng, 500) ? world.server : 0,
                                .asked = *asked,
                                .strings = strings,
                                .timeout_ns = world.now_ns + asked->timeout_ns};
    store_record_copy_strings(&request->asked, strings);
    request->event.type = STORE_REPLY;
    request->event.op = asked->op;
    request->event.record = asked->record;
    request->event.reply.sent = clock_now();
    bool slow = rng_chance(rng, 10);
    request->next_ns = world.now_ns + (slow ? random_ns(0, 5000) : random_ns(1, 20));
    request->back_ns = rng_chance(rng, 10) ? random_ns(0, 5000) : random_ns(1, 20);
    request->lost = rng_chance(rng, 3);
}

const struct store_ops sim_store_ops[2] = {
    {.records = true, .submit = submit},
    {.records = true, .batches_records = true, .submit = submit},
};

/* The driver gets one reply, in time or about the timeout. */
static void report(struct request *request) {
    struct host *host = &world.hosts[request->host];
    struct job_record record;
    request->reported = true;
    if (host->jobs == NULL || host->life != request->life) {
        return;
    }
    world.current = request->host;
    if (!request->executed || world.now_ns >= request->timeout_ns) {
        struct store_event event = {.type = STORE_REPLY,
                                    .op = request->event.op,
                                    .record = request->event.record,
                                    .text = "no answer in time"};
        event.reply.sent = request->event.reply.sent;
        host->unsure_ns = world.now_ns;
        jobs_store_event(host->jobs, &event);
        return;
    }
    const struct store_reply *reply = &request->event.reply;
    const char *text = reply->record;
    if (request->event.op == OP_REPLACE && reply->outcome == OUTCOME_YES) {
        text = request->asked.text;
    }
    if (strcmp(request->asked.record, "job.j") == 0 && text != NULL &&
        job_record_parse(text, &record) && record.token > host->knows) {
        host->knows = record.token;
    }
    jobs_store_event(host->jobs, &request->event);
}

/* Cut off, a request may wait in a buffer and arrive much later. */
static void arrive(struct request *request) {
    struct host *host = &world.hosts[request->host];
    bool away = world.down_ns > world.now_ns || host->cut_ns > world.now_ns;
    bool wrong = request->server != 0 && request->server != world.server;
    if (wrong || request->lost) {
        request->next_ns = NEVER_NS;
    } else if (away) {
        bool lost = request->asked.op == OP_READ || rng_chance(&world.rng, 500);
        request->next_ns = lost ? NEVER_NS : world.now_ns + random_ns(100, 60000);
    } else {
        execute(request);
        request->executed = true;
        request->next_ns = world.now_ns + request->back_ns;
    }
}

static int64_t request_next_ns(const struct request *request) {
    bool timeout = !request->reported && request->timeout_ns < request->next_ns;
    return timeout ? request->timeout_ns : request->next_ns;
}

int64_t store_next_ns(void) {
    int64_t next_ns = NEVER_NS;
    while (world.request_limit > 0 && !world.requests[world.request_limit - 1].used) {
        world.request_limit--;
    }
    for (int i = 0; i < world.request_limit; i++) {
        const struct request *request = &world.requests[i];
        if (request->used && request_next_ns(request) < next_ns) {
            next_ns = request_next_ns(request);
        }
    }
    return next_ns;
}

void store_turn(void) {
    for (int i = 0; i < world.request_limit; i++) {
        struct request *request = &world.requests[i];
        if (!request->used || request_next_ns(request) > world.now_ns) {
            continue;
        }
        if (!request->executed && request->next_ns <= world.now_ns) {
            arrive(request);
        } else if (!request->reported) {
            bool cut = world.hosts[request->host].cut_ns > world.now_ns;
            if (cut && world.now_ns < request->timeout_ns) {
                request->next_ns = NEVER_NS; /* the reply is lost */
                continue;
            }
            report(request);
        }
        request->used = !request->reported || (!request->executed && request->next_ns != NEVER_NS);
    }
}

/* --- Losses ----------------------------------------------------------------------------------- */

void store_fail_over(int64_t lost_ns) {
    world.server++;
    world.changed_ns = world.now_ns;
    for (unsigned left = PAST_MAX; left > 0 && world.past_count > 0; left--) {
        unsigned at = (world.past_count - 1) % PAST_MAX;
        if (world.past[at].at_ns <= world.now_ns - lost_ns) {
            break;
        }
        free(world.records[world.past[at].record]);
        world.records[world.past[at].record] = world.past[at].before;
        world.past[at].before = NULL;
        world.past_count--;
    }
    world.past_count = 0; /* what is left cannot be lost again */
    trace("the store fails over to server %u, which has: %s", world.server,
          world.records[0] != NULL ? world.records[0] : "nothing");
    check_lost();
}

void store_empty(void) {
    trace("the store is emptied");
    world.changed_ns = world.now_ns;
    for (int i = 0; i < RECORDS; i++) {
        remember_past(i);
        world.records[i] = NULL;
    }
    check_lost();
}

void store_free(void) {
    for (int i = 0; i < RECORDS; i++) {
        free(world.records[i]);
    }
    for (int i = 0; i < PAST_MAX; i++) {
        free(world.past[i].before);
    }
    for (int i = 0; i < REQUESTS_MAX; i++) {
        free(world.requests[i].strings);
    }
}
