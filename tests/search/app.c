#include "app.h"

#include "base/minmax.h"
#include "checks.h"
#include "choices.h"
#include "replica.h"
#include "story.h"

static void send(struct world *world, int who, enum app_event app, uint64_t token) {
    struct election_event event = {.type = EVENT_APP, .app = app, .token = token};
    replica_step(world, who, &event);
}

void app_attach(struct world *world, int who) {
    if (scope.attached) {
        world->replicas[who].app.revoked = world->replicas[who].app.done = 0;
        send(world, who, APP_ATTACHED, 0);
    }
}

void app_obey(struct world *world, int who, const struct election_actions *actions) {
    struct replica *replica = &world->replicas[who];
    struct app *app = &replica->app;
    if (actions->app_stopped) {
        replica->handouts.app_until_ns = 0;
    }
    if (!actions->revoke) {
        return;
    }
    app->revoked = actions->revoke_token;
    if (app->token == app->revoked && app->until_ns > world->now_ns) {
        int64_t left_ns = actions->revoke_by_ns - replica->now.boot_ns;
        app->until_ns = max_i64(app->until_ns, world->now_ns + left_ns);
    }
}

static int64_t lease_left_ns(const struct replica *replica) {
    return lease_remaining_ns(&replica->election.view.lease, replica->now);
}

static void work(struct world *world, int who, int) {
    struct replica *replica = &world->replicas[who];
    int64_t left_ns = lease_left_ns(replica);
    TELL("%c's application may work for %.1f s", replica_name(who), (double)left_ns / 1e9);
    replica->app.token = replica->election.view.token;
    replica->app.until_ns = world->now_ns + left_ns;
    replica->handouts.app_until_ns = replica->now.boot_ns + left_ns;
}

static void stop(struct world *world, int who, int) {
    struct app *app = &world->replicas[who].app;
    uint64_t token = app->revoked;
    TELL("%c's application stops, and sends done", replica_name(who));
    app->revoked = 0;
    if (app->token == token) {
        app->until_ns = 0;
    }
    const struct election *election = &world->replicas[who].election;
    if (election->view.token == token && election->leaving == LEAVING_NO) {
        app->done = token; /* this grant may lead again, so a late one can matter */
    } else {
        send(world, who, APP_DONE, token);
    }
}

static void read_done(struct world *world, int who, int) {
    struct app *app = &world->replicas[who].app;
    uint64_t token = app->done;
    TELL("%c reads its application's done", replica_name(who));
    app->done = 0;
    send(world, who, APP_DONE, token);
}

static void beat(struct world *world, int who, int) {
    TELL("%c's application beats again", replica_name(who));
    send(world, who, APP_BEATS, 0);
}

static void fail(struct world *world, int who, int) {
    int kind = choose(3);
    if (kind == 0) {
        TELL("%c's application misses its beat", replica_name(who));
        send(world, who, APP_HUNG, 0);
        return;
    }
    if (kind == 1) {
        TELL("%c's application loses its connection, and attaches again", replica_name(who));
        send(world, who, APP_CUT, 0);
    } else {
        TELL("%c's application crashes, and starts again", replica_name(who));
        world->replicas[who].app.until_ns = 0;
        send(world, who, APP_GONE, 0);
    }
    app_attach(world, who);
}

void app_offer_moves(struct moves *moves, int who) {
    const struct replica *replica = &moves->world->replicas[who];
    if (!scope.attached) {
        return;
    }
    if (replica_answer(replica).leader &&
        replica->now.boot_ns + lease_left_ns(replica) > replica->handouts.app_until_ns) {
        offer(moves, FREE, work, who, 0);
    }
    if (replica->app.done != 0) {
        offer(moves, FREE, read_done, who, 0);
    } else if (replica->app.revoked != 0) {
        offer(moves, FREE, stop, who, 0);
    }
    if (replica->election.app.hung) {
        offer(moves, FREE, beat, who, 0);
    }
    offer(moves, FAULT_APP, fail, who, 0);
}
