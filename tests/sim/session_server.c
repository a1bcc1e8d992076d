#include "session.h"

#include "base/minmax.h"
#include "network.h"
#include "past.h"

#include <string.h>

static struct sim_session *find(struct world *world, unsigned session) {
    struct sim_session *slot = &world->sessions[session % SESSIONS_MAX];
    return session != 0 && slot->id == session ? slot : nullptr;
}

struct model_store *session_store(struct world *world, unsigned session) {
    const struct sim_session *slot = find(world, session);
    return slot != nullptr && slot->replaced ? &world->stall.old_store : &world->store;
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
    struct lock_key *key = &session_store(world, session->id)->key;
    if (key->present && key->session == session->id) {
        key->expires_ms = session->expires_ms;
    }
}

int64_t session_hangs_until(struct world *world, unsigned session) {
    const struct sim_session *slot = find(world, session);
    return slot != nullptr ? slot->hangs_until_ns : 0;
}

int64_t session_commit_ends(struct world *world, unsigned session) {
    const struct sim_stall *stall = &world->stall;
    if (session_store(world, session) == &stall->old_store) {
        return NEVER_NS;
    }
    return stall->server == world->servers ? max_i64(stall->until_ns, world->now_ns)
                                           : world->now_ns;
}

/* A probe commits once its grant has a token. One beside a write never does. */
bool session_needs_commit(const struct world *world, const struct lock_request *request) {
    bool renews = request->stage == STAGE_PROBE && request->token != 0;
    return session_is_of_row(request->stage) || (renews && world->hosts[request->host].commits);
}

/* A session that waits for its commit is not idle, so it keeps its lock. */
static void hang(struct world *world, struct sim_session *session) {
    struct lock_key *key = &session_store(world, session->id)->key;
    session->hangs_until_ns = session_commit_ends(world, session->id);
    if (session->hangs_until_ns == NEVER_NS) {
        session->expires_ms = -1;
    } else if (session->expires_ms >= 0) {
        session->expires_ms += (session->hangs_until_ns - world->now_ns) / NS_PER_MS;
    }
    if (key->present && key->session == session->id) {
        key->expires_ms = session->expires_ms;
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
    session->replaced =
        world->now_ns < world->stall.reached_until_ns && rng_chance(&world->rng, 500);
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
    if (world->stall.old_store.key.session == session) {
        world->stall.old_store.key.present = false;
    }
    if (world->store.key.present && world->store.key.session == session) {
        world_trace(world, "  store: the connection is closed, which releases the lock");
        world->store.key.present = false;
        world->store_disturbed_ns = world->now_ns;
        past_note(world);
    }
}

static void end_sessions(struct world *world, bool replaced) {
    for (int i = 0; i < SESSIONS_MAX; i++) {
        if (world->sessions[i].replaced == replaced) {
            world->sessions[i] = (struct sim_session){.id = 0};
        }
    }
}

void session_end_all(struct world *world) {
    end_sessions(world, false);
    world->store.key.present = false;
}

void session_stop_old_primary(struct world *world) {
    end_sessions(world, true);
    world->stall.reached_until_ns = 0;
}

void session_keep_old_primary(struct world *world) {
    struct model_store *old = &world->stall.old_store;
    session_stop_old_primary(world);
    *old = world->store;
    if (session_is_committing(world)) {
        old->record = world->commit.before;
    }
    for (int i = 0; i < SESSIONS_MAX; i++) {
        struct sim_session *session = &world->sessions[i];
        session->replaced = true;
        if (session->id != 0 && session->hangs_until_ns > world->now_ns) {
            hang(world, session);
        }
    }
}

void session_use(struct world *world, const struct host *host) {
    if (session_is_open(world, host->seat.session) &&
        session_hangs_until(world, host->seat.session) <= world->now_ns) {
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
    int64_t time_ns = session_commit_ends(world, request->session) - world->now_ns;
    if (time_ns == 0 && world->plan.notes && rng_chance(&world->rng, permille)) {
        time_ns = rng_between(&world->rng, 0, request->ttl_ns * 3 / 4);
    }
    if (time_ns > 0) {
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
    struct model_store *store = session_store(world, request->session);
    struct lock_record *record = &store->record;
    bool of_row = session_is_of_row(request->stage);
    model_store_expire(store, world->now_ns);
    if (!of_row && !session_is_open(world, request->session)) {
        session_end(world, request->session);
        return false;
    }
    if (store == &world->store && session_is_committing(world)) {
        record = &world->commit.before;
    }
    struct lock_record before = *record;
    const struct sim_session *holder = find(world, record->session);
    bool visible = holder != nullptr && session_store(world, holder->id) == store;
    int64_t activity = visible && holder->marked ? holder->activity : 0;
    if (model_session_apply(store, record, request, world->now_ns, activity, result)) {
        commit_row(world, request, record, &before);
        result->reply.revision = record->revision;
    }
    if (!of_row) {
        heard_of(world, find(world, request->session), request->ttl_ns,
                 world->hosts[request->host].config.margin_ns);
        if (session_needs_commit(world, request)) {
            hang(world, find(world, request->session));
        }
    }
    return true;
}
