#include "store/postgres/shutdown_check.h"

#include "base/clock.h"

#include <string.h>

constexpr int64_t LOGIN_EVERY_NS = 5 * NS_PER_S;
/* We try logins for this long, which is more than a cluster manager needs for a failover. */
constexpr int64_t LOGINS_FOR_NS = 300 * NS_PER_S;

static void on_opened(void *context) {
    struct pg_session *session = context;
    pg_link_close(&session->shutdown_check.link);
}

static void on_failed(void *context, enum pg_failure failure, const char *text) {
    struct pg_session *session = context;
    struct pg_store *store = session->store;
    if (strstr(text, "57P03: ") != nullptr) { /* cannot_connect_now */
        pg_lease_disconnect(&session->connection, PG_FAILURE_WRONG_SERVER,
                            "the server has lost a standby and is shutting down, so it may have "
                            "been replaced");
        if (!store->base.handles.closing) {
            pg_named_locks_move(&store->named_locks, session->connection.base.route->host);
        }
    } else if (!pg_report_refusal(&store->base.setup, failure) && failure == PG_FAILURE_CONFIG) {
        /* More refused logins could get our address blocked. */
        session->shutdown_check.until_ns = 0;
    }
}

void pg_shutdown_check_init(struct pg_session *session) {
    static const struct pg_link_events events = {.opened = on_opened, .down = on_failed};
    struct store *base = &session->store->base;
    pg_link_init(&session->shutdown_check.link, base->setup.loop, &base->handles, &events, session);
}

void pg_shutdown_check_count(struct pg_session *session, unsigned before) {
    if (session->replicas.connected > before) {
        session->shutdown_check.until_ns = 0;
    } else if (session->replicas.connected < before && !session->synchronous &&
               session->connection.base.route->target.count == 1) {
        session->shutdown_check.until_ns = clock_now().boot_ns + LOGINS_FOR_NS;
    }
}

void pg_shutdown_check_step(struct pg_session *session) {
    struct pg_shutdown_check *check = &session->shutdown_check;
    int64_t now_ns = clock_now().boot_ns;
    if (!session->connection.up || now_ns < check->next_ns) {
        return;
    }
    pg_link_close(&check->link); /* the last login may hang */
    if (now_ns < check->until_ns) {
        enum pg_failure failure;
        char text[PG_TEXT_MAX];
        check->next_ns = now_ns + LOGIN_EVERY_NS;
        (void)pg_route_open(session->connection.base.route, &check->link, &failure, text);
    }
}
