#include "apps.h"

#include "checks.h"
#include "host.h"
#include "readers.h"

#include <string.h>

enum app_habit { STOPS_SOON, STOPS_LATE, STOPS_NEVER, HABITS };
/* Message codes in addition to enum app_event. */
enum app_action { ACTION_CHECK = 100, ACTION_STOP, ACTION_DIE, ACTION_RECONNECT };

static void app_send(struct world *world, struct host *host, int code, uint64_t token,
                     int64_t after_ns) {
    struct message message = {.type = MESSAGE_APP,
                              .at_ns = world->now_ns + after_ns,
                              .host = host->index,
                              .epoch = host->epoch,
                              .number = token,
                              .code = code,
                              .life = host->app.life};
    world_push(world, &message);
}

static int64_t soon_ns(struct world *world) {
    return rng_between(&world->app_rng, 50 * NS_PER_US, 3 * NS_PER_MS);
}

void apps_plan(struct world *world) {
    struct rng *rng = &world->app_rng;
    int kind = rng_index(rng, 1000);
    world->plan.apps = kind < 500 && !schedule_is_off(world->schedule, PART_APPS);
    world->plan.apps_leave = world->plan.apps && kind < 50 && !world->plan.calm;
    for (int i = 0; i < world->plan.hosts && world->plan.apps; i++) {
        struct election_config *config = &world->hosts[i].config;
        config->require_app = rng_chance(rng, 300) ? APP_RULE_ALWAYS : APP_RULE_ONCE_ATTACHED;
        config->app_check = rng_chance(rng, 200);
        if (world->plan.apps_leave) {
            config->require_app = APP_RULE_NEVER;
        }
    }
}

static void attach(struct world *world, struct host *host, int64_t after_ns) {
    struct sim_app *app = &host->app;
    unsigned life = app->life + 1;
    uint64_t last = app->token != 0 ? app->token : app->last_token;
    *app = (struct sim_app){.exists = true, .life = life, .last_token = last};
    bool prompt = rng_chance(&world->app_rng, 600) || world->plan.strain != STRAIN_NONE ||
                  world->plan.steered;
    app->habit = prompt ? STOPS_SOON : rng_index(&world->app_rng, HABITS);
    app_send(world, host, APP_ATTACHED, 0, after_ns);
    app_send(world, host, ACTION_CHECK, 0, after_ns + 1);
}

void apps_start(struct world *world, struct host *host) {
    unsigned life = host->app.life;
    host->app = (struct sim_app){.life = life};
    bool always = host->config.require_app == APP_RULE_ALWAYS;
    host->app_known = (struct app_known){.required = always, .unhealthy = host->config.app_check};
    if (!world->plan.apps) {
        return;
    }
    if (host->config.app_check) {
        app_send(world, host, APP_HEALTHY, 0, soon_ns(world));
    }
    if (always || rng_chance(&world->app_rng, 700)) {
        attach(world, host,
               rng_between(&world->app_rng, 1, 1 + (world->plan.calm ? 0 : host->config.ttl_ns)));
    }
}

/* Ends the application's work and validity. */
static void stop_work(struct world *world, struct host *host) {
    if (host->app.token != 0) {
        host->app.last_token = host->app.token;
    }
    host->app.token = 0;
    host->app.until_ns = 0;
    checks_end_validity(world, host, READER_APP);
}

/* The application checks on its own connection. While it is attached, its validities are recorded
 * separately. */
static void check(struct world *world, struct host *host) {
    struct sim_app *app = &host->app;
    struct instant now = host_now(world, host);
    struct handouts handouts = host->handouts;
    int64_t *until_ns =
        host->app_known.attached ? &host->handouts.app_until_ns : &host->handouts.until_ns;
    handouts.until_ns = *until_ns;
    struct answer answer = view_answer(&host->published, now, &handouts);
    *until_ns = handouts.until_ns;
    host->handouts.doubted_ns = handouts.doubted_ns;
    world_count(world, STAT_APP_READS);
    checks_answer(world, host, now, &answer, READER_APP);
    if (!answer.leader) {
        return;
    }
    int64_t end_ns = sim_clock_reach(&host->boot, answer.deadline_ns);
    if (app->token != answer.token) {
        app->token = answer.token;
        app->must_report = host->app_known.attached;
        app->until_ns = 0;
        memcpy(app->nonce, host->book.nonce, NONCE_BYTES);
    }
    app->until_ns = end_ns > app->until_ns ? end_ns : app->until_ns;
}

void apps_actions(struct world *world, struct host *host, const struct election_actions *actions) {
    struct sim_app *app = &host->app;
    if (actions->app_stopped) {
        host->handouts.app_until_ns = 0;
    }
    if (actions->revoke) {
        host->book.revoked_token = actions->revoke_token;
    }
    if (!actions->revoke || !app->exists) {
        return;
    }
    world_count(world, STAT_APP_REVOKED);
    int64_t by_ns = sim_clock_reach(&host->boot, actions->revoke_by_ns);
    world_trace(world, "host %d: its application must stop within %.3f ms", host->index,
                (double)(by_ns - world->now_ns) / 1e6);
    bool later = actions->revoke_by_ns > host_now(world, host).boot_ns;
    if (app->token == actions->revoke_token && later && by_ns > app->until_ns) {
        checks_app_validity(world, host, by_ns);
        app->until_ns = by_ns;
    }
    if (app->habit == STOPS_NEVER || app->revoked == actions->revoke_token) {
        return;
    }
    app->revoked = actions->revoke_token;
    int64_t after_ns = soon_ns(world);
    if (app->habit == STOPS_LATE) {
        after_ns = rng_between(&world->app_rng, 0, 2 * host->config.ttl_ns);
    }
    app_send(world, host, ACTION_STOP, actions->revoke_token, after_ns);
    if (rng_chance(&world->app_rng, 300) && app->last_token != 0) {
        app_send(world, host, APP_DONE, app->last_token,
                 soon_ns(world) / 4); /* repeats an old message */
    }
}

/* --- Events for the process ------------------------------------------------------------------- */

static void update_known(struct host *host, int code) {
    struct app_known *known = &host->app_known;
    switch (code) {
    case APP_ATTACHED:
        known->attached = true;
        known->required = host->config.require_app != APP_RULE_NEVER;
        known->silent = false;
        break;
    case APP_GONE:
    case APP_CUT:
        known->attached = known->silent = false;
        break;
    case APP_HUNG:
        known->silent = known->attached; /* a pause may have put this after the detach */
        break;
    case APP_BEATS:
        known->silent = false;
        break;
    case APP_HEALTHY:
    case APP_UNHEALTHY:
        known->unhealthy = code == APP_UNHEALTHY;
        break;
    default:
        break;
    }
}

static void deliver(struct world *world, struct host *host, const struct message *message) {
    static const char *const texts[] = {"attaches", "detaches",    "is cut off",
                                        "hangs",    "beats again", "is done",
                                        "resigns",  "is healthy",  "is unhealthy"};
    world_trace(world, "host %d: its application %s", host->index, texts[message->code]);
    update_known(host, message->code);
    struct sim_app *app = &host->app;
    if (message->code == APP_DONE && app->token == message->number) {
        stop_work(world, host);
    }
    if (message->code == APP_CUT || message->code == APP_HUNG) {
        app->must_report = false; /* it may stop without `done`; its validity still counts */
        if (message->code == APP_HUNG && host->config.efficiency) {
            stop_work(world, host); /* efficiency accepts an overlap */
        }
    }
    struct election_event event = {
        .type = EVENT_APP, .app = (enum app_event)message->code, .token = message->number};
    host_event(world, host, &event);
    app->joined = app->joined || message->code == APP_RESIGNS;
    bool ends = message->code == APP_GONE || message->code == APP_CUT ||
                message->code == APP_HUNG || message->code == APP_RESIGNS ||
                message->code == APP_UNHEALTHY;
    if (ends && host->running && readers_see_leader(world, host)) {
        world_violation(world, "P5: host %d still leads although its application %s", host->index,
                        texts[message->code]);
    }
}

/* --- Faults of the application ---------------------------------------------------------------- */

/* Ends for good. Its sidecar has to compete without it. */
static void leave(struct world *world, struct host *host) {
    struct sim_app *app = &host->app;
    stop_work(world, host);
    app_send(world, host, APP_GONE, 0, soon_ns(world));
    *app = (struct sim_app){.life = app->life + 1, .last_token = app->last_token};
}

static void fail(struct world *world, struct host *host) {
    struct sim_app *app = &host->app;
    struct rng *rng = &world->app_rng;
    int64_t back_ns = rng_between(rng, NS_PER_MS, 2 * host->config.ttl_ns);
    if (!host->running) {
        return;
    }
    if (host->config.app_check && rng_chance(rng, 200)) {
        app_send(world, host, APP_UNHEALTHY, 0, 0);
        app_send(world, host, APP_HEALTHY, 0, back_ns);
        return;
    }
    if (!app->exists || !host->app_known.attached) {
        return;
    }
    world_count(world, STAT_APP_FAULTS);
    switch (rng_index(rng, 5)) {
    case 0: /* crashes, which closes its connection */
        stop_work(world, host);
        app_send(world, host, APP_GONE, 0, soon_ns(world));
        attach(world, host, back_ns);
        break;
    case 1:
        app_send(world, host, APP_HUNG, 0, 0);
        app_send(world, host, APP_BEATS, 0, back_ns);
        break;
    case 2: /* hangs, then is killed */
        app_send(world, host, APP_HUNG, 0, 0);
        app_send(world, host, ACTION_DIE, 0, back_ns);
        break;
    case 3: /* loses its connection, works until its validity ends, and reconnects */
        app_send(world, host, APP_CUT, 0, 0);
        app_send(world, host, ACTION_RECONNECT, 0, back_ns);
        break;
    default:
        stop_work(world, host);
        app->joined = false; /* stops checking before the event arrives */
        app_send(world, host, APP_RESIGNS, 0, 0);
        break;
    }
}

void apps_message(struct world *world, struct host *host, const struct message *message) {
    struct sim_app *app = &host->app;
    bool own = message->code != APP_HEALTHY && message->code != APP_UNHEALTHY;
    bool old_line = message->code == APP_GONE || message->code == APP_DONE;
    if (own && message->life != app->life && !old_line) {
        return;
    }
    if (message->code == ACTION_CHECK) {
        if (app->joined && host_is_awake(world, host)) {
            check(world, host);
        }
        app_send(world, host, ACTION_CHECK, 0,
                 rng_between(&world->app_rng, NS_PER_MS, 2 * host->read_every_ns));
    } else if (message->code == ACTION_STOP) {
        stop_work(world, host);
        deliver(world, host, &(struct message){.code = APP_DONE, .number = message->number});
    } else if (message->code == ACTION_DIE) {
        stop_work(world, host);
        deliver(world, host, &(struct message){.code = APP_GONE});
        attach(world, host, soon_ns(world));
    } else if (message->code == ACTION_RECONNECT) {
        attach(world, host, soon_ns(world));
    } else {
        if (message->code == APP_ATTACHED && host->app_known.attached) {
            app_send(world, host, APP_ATTACHED, 0,
                     NS_PER_MS); /* busy: the previous detach has not arrived yet */
            return;
        }
        if (message->code == APP_ATTACHED) {
            app->joined = true;
        }
        deliver(world, host, message);
    }
}

void apps_fault(struct world *world) {
    struct rng usual = world->app_rng;
    world->app_rng = world->rng;
    int host = readers_leader(world);
    if (host < 0 || rng_chance(&world->app_rng, 200)) {
        host = rng_index(&world->app_rng, world->plan.hosts);
    }
    fail(world, &world->hosts[host]);
    world->rng = world->app_rng;
    world->app_rng = usual;
}

void apps_calm_down(struct world *world) {
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        host->app.habit = STOPS_SOON;
        if (host->running && world->plan.apps) {
            app_send(world, host, APP_BEATS, 0, 2 * host->config.ttl_ns);
            /* A pause may have reordered healthy and unhealthy, and the last event counts. */
            app_send(world, host, APP_HEALTHY, 0, 2 * host->config.ttl_ns);
        }
        if (host->running && world->plan.apps_leave && host->app_known.attached) {
            leave(world, host);
        }
    }
}

/* --- Checks ----------------------------------------------------------------------------------- */

void apps_check_operation(struct world *world, const struct host *host,
                          const struct election_actions *actions) {
    const struct sim_app *app = &host->app;
    const struct app_known *known = &host->app_known;
    if (actions->request.op == OP_ACQUIRE && actions->request.take &&
        ((known->required && !known->attached) || known->silent || known->unhealthy)) {
        world_violation(world, "P5: host %d competes without a healthy attached application",
                        host->index);
    }
    if (actions->request.op != OP_RELEASE || app->token == 0 || host->readers_stopped ||
        memcmp(app->nonce, actions->request.nonce, NONCE_BYTES) != 0) {
        return;
    }
    if (app->until_ns > world->now_ns) {
        world_violation(world, "P4: host %d releases the lock while its application works",
                        host->index);
    }
    model_store_expire(&world->store, world->now_ns);
    const struct lock_key *key = &world->store.key;
    if (app->must_report && key->present &&
        memcmp(key->nonce, actions->request.nonce, NONCE_BYTES) == 0 && actions->request.clean) {
        world_violation(world, "P4: host %d releases the lock before its application is done",
                        host->index);
    }
}

void apps_check_answer(struct world *world, const struct host *host) {
    const struct sim_app *app = &host->app;
    if (world->plan.efficiency && !app->must_report) {
        return; /* without an attachment it is like any reader, and may overlap */
    }
    if (app->token != 0 && app->until_ns > world->now_ns &&
        memcmp(app->nonce, host->book.nonce, NONCE_BYTES) != 0) {
        world_violation(world,
                        "P4: host %d leads with a new grant, but its application works under the "
                        "last one for another %.3f ms",
                        host->index, (double)(app->until_ns - world->now_ns) / 1e6);
    }
}
