#include "session.h"

#include "network.h"
#include "past.h"

#include <string.h>

static struct sim_session *find(struct world *world, unsigned session) {
    struct sim_session *slot = &world->sessions[session % SESSIONS_MAX];
    return session != 0 && slot->id == session ? slot : NULL;
}

static int64_t server_ms(const struct world *world) {
    return model_store_now_us(&world->store, world->now_ns) / 1000;
}

/* The server closes sessions that are idle for longer than a lease (idle_session_timeout). */
static void heard_of(struct world *world, struct sim_session *session, int64_t ttl_ns,
                     int64_t margin_ns) {
    session->activity = world->now_ns;
    session->expires_ms = -1;
    if (world->plan.kind == KIND_SESSION) {
        session->expires_ms = server_ms(world) + (ttl_ns + margin_ns) / NS_PER_MS;
    }
    if (world->store.key.present && world->store.key.session == session->id) {
        world->store.key.expires_ms = session->expires_ms;
    }
}

static bool slot_is_in_use(const struct world *world, unsigned id) {
    unsigned other = world->sessions[id % SESSIONS_MAX].id;
    for (int i = 0; i < world->plan.hosts; i++) {
        if (other != 0 && world->hosts[i].seat.session == other) {
            return true;
        }
    }
    return false;
}

unsigned session_open(struct world *world, const struct host *host) {
    unsigned id = ++world->session_count;
    while (slot_is_in_use(world, id)) {
        id = ++world->session_count;
    }
    struct sim_session *session = &world->sessions[id % SESSIONS_MAX];
    *session = (struct sim_session){.id = id, .marked = host->config.session_lock};
    heard_of(world, session, host->config.ttl_ns, host->config.margin_ns);
    return id;
}

bool session_is_open(const struct world *world, unsigned session) {
    const struct sim_session *slot = &world->sessions[session % SESSIONS_MAX];
    return session != 0 && slot->id == session &&
           (slot->expires_ms < 0 || slot->expires_ms >= server_ms(world));
}

void session_end(struct world *world, unsigned session) {
    struct sim_session *slot = find(world, session);
    if (slot) {
        slot->id = 0;
    }
    if (world->store.key.present && world->store.key.session == session) {
        world_trace(world, "  store: the connection is closed, which releases the lock");
        world->store.key.present = false;
        world->store_disturbed_ns = world->now_ns;
        past_note(world);
    }
}

void session_end_all(struct world *world) {
    memset(world->sessions, 0, sizeof world->sessions);
    world->store.key.present = false;
}

void session_use(struct world *world, const struct host *host) {
    if (session_is_open(world, host->seat.session)) {
        heard_of(world, find(world, host->seat.session), host->config.ttl_ns,
                 host->config.margin_ns);
    }
}

void session_spare(struct world *world, unsigned session, int64_t time_ns) {
    struct lock_key *key = &world->store.key;
    if (session_is_open(world, session) && key->present && key->session == session) {
        key->expires_ms += time_ns / NS_PER_MS;
        find(world, session)->expires_ms = key->expires_ms;
    }
}

bool session_is_committing(const struct world *world) {
    const struct sim_commit *commit = &world->commit;
    return commit->at_ns > world->now_ns && commit->revision == world->store.record.revision &&
           memcmp(&commit->server, &world->store.server, sizeof commit->server) == 0;
}

static void commit_row(struct world *world, const struct lock_request *request,
                       struct lock_record *record, const struct lock_record *before) {
    record->revision = ++world->revisions;
    int permille = request->stage == world->doomed_stage ? 700 : world->network.slow;
    if (world->plan.notes && rng_chance(&world->rng, permille)) {
        int64_t time_ns = rng_between(&world->rng, 0, request->ttl_ns * 3 / 4);
        world_count(world, STAT_COMMITS_LATE);
        world_trace(world, "  store: the next write commits after %.3f ms", (double)time_ns / 1e6);
        world->commit = (struct sim_commit){.at_ns = world->now_ns + time_ns,
                                            .revision = record->revision,
                                            .server = world->store.server,
                                            .before = *before};
    }
}

bool session_apply(struct world *world, const struct lock_request *request,
                   struct key_result *result) {
    *result = (struct key_result){.granted = false};
    struct lock_record *record = &world->store.record;
    bool of_row = session_is_of_row(request->stage);
    model_store_expire(&world->store, world->now_ns);
    if (!of_row && !session_is_open(world, request->session)) {
        session_end(world, request->session);
        return false;
    }
    if (session_is_committing(world)) {
        record = &world->commit.before;
    }
    struct lock_record before = *record;
    const struct sim_session *holder = find(world, record->session);
    int64_t activity = holder != NULL && holder->marked ? holder->activity : 0;
    if (model_session_apply(&world->store, record, request, world->now_ns, activity, result)) {
        commit_row(world, request, record, &before);
        result->reply.revision = record->revision;
    }
    if (!of_row) {
        heard_of(world, find(world, request->session), request->ttl_ns,
                 world->hosts[request->host].config.margin_ns);
    }
    return true;
}
