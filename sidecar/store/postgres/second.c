#include "store/postgres/second.h"

#include "base/clock.h"
#include "base/minmax.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define IDLE_MIN_NS NS_PER_S
#define IDLE_PER_CONNECT 4 /* a connection that was slow to open is kept longer */
#define SPARE_PAUSE_NS NS_PER_S
#define QUICK_STEP_NS (2 * NS_PER_S)

static struct pg_second_line *find_line(struct pg_second *second, enum pg_link_state state) {
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        if (second->lines[i].link.state == state && !second->lines[i].error.failed) {
            return &second->lines[i];
        }
    }
    return NULL;
}

static bool is_down(const struct pg_second *second) {
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        if (second->lines[i].link.state != PG_LINK_DOWN || second->lines[i].error.failed) {
            return false;
        }
    }
    return true;
}

/* The line on which the user waits for a reply, or NULL. */
static struct pg_second_line *line_of(struct pg_second *second, const struct pg_second_user *user) {
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        if (second->lines[i].user == user) {
            return &second->lines[i];
        }
    }
    return NULL;
}

static bool needs_spare(const struct pg_second *second, enum pg_user user) {
    return user == PG_USER_RECORDS && pg_second_is_reserved(second) && second->text[0] == '\0';
}

/* The line on which the user can send now, or NULL. */
static struct pg_second_line *line_for(struct pg_second *second, enum pg_user user) {
    if (needs_spare(second, user)) {
        if (find_line(second, PG_LINK_DOWN) != NULL ||
            find_line(second, PG_LINK_CONNECTING) != NULL) {
            return NULL;
        }
        if (second->lines[1].link.state == PG_LINK_READY) {
            return &second->lines[1]; /* which keeps it open */
        }
    }
    return find_line(second, PG_LINK_READY);
}

/* When this user stops waiting for a busy line, and turns to the other one. */
static int64_t spare_due_ns(struct pg_second *second, const struct pg_second_user *user) {
    const struct pg_second_line *busy = find_line(second, PG_LINK_BUSY);
    if (user->waiting_since_ns == 0 || user->advice || busy == NULL ||
        (busy->user == NULL && !busy->abandoned && !busy->testing)) {
        return NEVER_NS;
    }
    int64_t due_ns =
        busy->user == user ? busy->overdue_at_ns : user->waiting_since_ns + user->patience_ns;
    if (busy->advice && busy->user != user) { /* it ends sooner than the spare could open */
        int64_t usual_ns = 2 * (second->round_trip_ns + PG_ADVICE_WAIT_MS * NS_PER_MS);
        due_ns =
            max_i64(user->waiting_since_ns + user->patience_ns, busy->link.sent.boot_ns + usual_ns);
    }
    if (find_line(second, PG_LINK_READY) != NULL) {
        return due_ns;
    }
    return find_line(second, PG_LINK_DOWN) != NULL ? max_i64(due_ns, second->no_spare_until_ns)
                                                   : NEVER_NS;
}

/* The timeout for one round trip of connecting. A grant may be waiting, so only a server that is
 * known to be slow gets the full time. */
static int64_t step_timeout_ns(const struct pg_second *second) {
    bool slow = second->slow_to_open || second->round_trip_ns > QUICK_STEP_NS / 4;
    return slow ? second->params->connect_step_ns : QUICK_STEP_NS;
}

static int64_t line_due_ns(const struct pg_second_line *line) {
    const struct pg_params *params = line->second->params;
    const struct pg_second_user *rows = &line->second->users[PG_USER_ROWS];
    if (line->error.failed) {
        return 0;
    }
    switch (line->link.state) {
    case PG_LINK_CONNECTING:
        return line->link.step_began_ns + step_timeout_ns(line->second);
    case PG_LINK_READY:
        return max_i64(line->keep_until_ns, line->advice ? line->second->advice_until_ns : 0);
    case PG_LINK_BUSY:
        if (line->abandoned && rows->waiting_since_ns != 0 && line_of(line->second, rows) == NULL) {
            return rows->waiting_since_ns +
                   rows->patience_ns; /* records must not hold both lines */
        }
        return line->link.sent.boot_ns + params->silence_ns;
    case PG_LINK_DOWN:
        break;
    }
    return NEVER_NS;
}

static void arm(struct pg_second *second) {
    int64_t due_ns = NEVER_NS;
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        due_ns = min_i64(due_ns, line_due_ns(&second->lines[i]));
        due_ns = min_i64(due_ns, spare_due_ns(second, &second->users[i]));
    }
    timer_start(&second->timer, due_ns);
}

static void keep_line(struct pg_second_line *line, int64_t keep_ns) {
    line->keep_until_ns =
        max_i64(line->keep_until_ns, clock_now().boot_ns + max_i64(keep_ns, line->idle_ns));
}

static void trust_line(struct pg_second_line *line, int64_t time_ns) {
    line->trusted_until_ns = max_i64(line->trusted_until_ns, clock_now().boot_ns + time_ns);
}

static void open_line(struct pg_second_line *line, const struct pg_route *route) {
    line->opened_ns = clock_now().boot_ns;
    line->keep_until_ns = 0;
    line->advice = false;
    line->route = route;
    line->error.failed = !pg_route_open(route, &line->link, &line->error.failure, line->error.text);
}

static void send_on(struct pg_second_line *line, struct pg_second_user *user, const char *sql) {
    line->user = user;
    line->abandoned = false;
    line->testing = false;
    line->advice = user != NULL && user->advice;
    if (!pg_link_send(&line->link, sql)) {
        line->error = (struct pg_reply){.failed = true,
                                        .failure = PG_FAILURE_LOST,
                                        .text = "the second connection (for the table) was lost"};
    }
}

static void drop_warm_up(struct pg_second *second) {
    free(second->warm_up.text);
    second->warm_up = (struct pg_sql){0};
}

static void on_opened(void *context) {
    struct pg_second_line *line = context;
    struct pg_second *second = line->second;
    second->text[0] = '\0';
    int64_t took_ns = clock_now().boot_ns - line->opened_ns;
    second->slow_to_open = took_ns > QUICK_STEP_NS / 2;
    line->idle_ns = max_i64(IDLE_MIN_NS, IDLE_PER_CONNECT * took_ns);
    line->keep_until_ns = clock_now().boot_ns + (line->advice ? 0 : line->idle_ns);
    trust_line(line, line->idle_ns);
    second->changed(second->context);
    if (second->warm_up.text != NULL && line->link.state == PG_LINK_READY) {
        send_on(line, NULL, second->warm_up.text);
    }
    drop_warm_up(second);
    arm(second);
}

static void connecting_failed(const struct pg_second_line *line, const struct pg_reply *reply) {
    struct pg_second *second = line->second;
    if (!line->advice) {
        pg_copy_line(second->text, sizeof second->text, reply->text);
    }
    if (!is_down(second)) {
        second->no_spare_until_ns = clock_now().boot_ns + SPARE_PAUSE_NS;
        return;
    }
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        struct pg_second_user *user = &second->users[i];
        if (user->waiting_since_ns != 0) {
            user->waiting_since_ns = 0;
            user->unreachable(user->context, reply);
        }
    }
}

static void on_down(void *context, enum pg_failure failure, const char *text) {
    struct pg_second_line *line = context;
    struct pg_second *second = line->second;
    const struct store_setup *setup = second->params->setup;
    struct pg_second_user *user = line->user;
    struct pg_reply reply = {.failed = true, .failure = failure};
    pg_copy_line(reply.text, sizeof reply.text, text);
    pg_link_close(&line->link);
    line->user = NULL;
    line->error.failed = false;
    /* The lock connection may stay open for long after its password has changed. */
    if (failure == PG_FAILURE_CONFIG && setup->on_refused != NULL) {
        (void)setup->on_refused(setup->context);
    }
    if (user != NULL) {
        user->waiting_since_ns = 0;
        user->replied(user->context, &reply);
    } else if (line->keep_until_ns == 0) {
        connecting_failed(line, &reply);
    }
    second->changed(second->context);
    arm(second);
}

static void on_reply(void *context, const struct pg_reply *reply) {
    struct pg_second_line *line = context;
    struct pg_second *second = line->second;
    struct pg_second_user *user = line->user;
    const PGresult *result = pg_find_result(reply, "row");
    bool elsewhere =
        result != NULL && PQntuples(result) == 1 && !pg_is_true(pg_value(result, 0, "here"));
    PGTransactionStatusType status = PQtransactionStatus(line->link.conn);
    line->user = NULL;
    bool advice = line->advice;
    if (!advice) {
        keep_line(line, user != NULL ? user->keep_ns : 0);
    }
    trust_line(line,
               max_i64(line->idle_ns, user == &second->users[PG_USER_ROWS] ? user->keep_ns : 0));
    if (status == PQTRANS_INERROR && !elsewhere) {
        send_on(line, NULL, "ROLLBACK"); /* a new backend would be slower at first */
        line->advice = advice;
    } else if (elsewhere || status != PQTRANS_IDLE) {
        pg_link_close(&line->link);
    }
    if (user != NULL) {
        user->waiting_since_ns = 0;
        user->replied(user->context, reply);
    }
    second->changed(second->context);
    arm(second);
}

static void expire(struct pg_second_line *line) {
    const struct pg_params *params = line->second->params;
    if (line->error.failed) {
        on_down(line, line->error.failure, line->error.text);
        return;
    }
    if (line->link.state == PG_LINK_READY) {
        pg_link_close(&line->link);
        return;
    }
    bool busy = line->link.state == PG_LINK_BUSY;
    char what[PG_TEXT_MAX];
    char text[PG_TEXT_MAX];
    (void)snprintf(what, sizeof what,
                   "the second connection (for the table) timed out: no reply to %s within %" PRId64
                   " ms",
                   pg_link_awaited(&line->link),
                   (busy ? params->silence_ns : step_timeout_ns(line->second)) / NS_PER_MS);
    pg_route_blame(line->route, what, text);
    if (busy) {
        pg_link_cancel(&line->link);
    } else {
        line->second->slow_to_open = true;
    }
    on_down(line, PG_FAILURE_LOST, text);
}

static void on_timer(struct timer *timer) {
    struct pg_second *second = timer->context;
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        if (line_due_ns(&second->lines[i]) <= clock_now().boot_ns) {
            expire(&second->lines[i]);
        }
    }
    second->changed(second->context);
    arm(second);
}

void pg_second_init(struct pg_second *second, struct open_handles *handles) {
    static const struct pg_link_events events = {on_opened, on_down, on_reply, NULL};
    uv_loop_t *loop = second->params->setup->loop;
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        second->lines[i].second = second;
        pg_link_init(&second->lines[i].link, loop, handles, &events, &second->lines[i]);
    }
    timer_init(&second->timer, loop, handles, on_timer, second);
    second->timer.input_first = true;
}

static bool ask_for_advice(struct pg_second *second, struct pg_second_user *asker,
                           const struct pg_route *route) {
    bool in_use = second->users[PG_USER_ROWS].waiting_since_ns != 0 ||
                  find_line(second, PG_LINK_BUSY) != NULL;
    if (!in_use && line_for(second, PG_USER_RECORDS) != NULL) {
        return true;
    }
    if (asker->waiting_since_ns == 0) {
        asker->waiting_since_ns = clock_now().boot_ns;
    }
    if (is_down(second)) {
        open_line(&second->lines[0], route);
        second->lines[0].advice = true;
    }
    arm(second);
    return false;
}

/* Somebody else needs the connection that advice is opening. */
static void adopt_opening(struct pg_second *second) {
    struct pg_second_line *opening = find_line(second, PG_LINK_CONNECTING);
    if (opening != NULL) {
        opening->advice = false;
    }
}

bool pg_second_ask_turn(struct pg_second *second, enum pg_user user, const struct pg_route *route) {
    struct pg_second_user *asker = &second->users[user];
    if (route == NULL) {
        asker->waiting_since_ns = 0;
        return false;
    }
    if (asker->advice) {
        return ask_for_advice(second, asker, route);
    }
    adopt_opening(second);
    const struct pg_second_line *own = line_of(second, asker);
    int64_t now_ns = clock_now().boot_ns;
    struct pg_second_line *ready = line_for(second, user);
    if (ready != NULL && (own == NULL || own->overdue_at_ns <= now_ns)) {
        if (user != PG_USER_ROWS || now_ns < ready->trusted_until_ns) {
            return true;
        }
        /* Records have kept it open, and it may have gone silent. Unlike a batch, a grant cannot be
         * sent again on the spare: a late copy would change its token. */
        send_on(ready, NULL, "SELECT 1");
        ready->testing = true;
    }
    if (asker->waiting_since_ns == 0) {
        asker->waiting_since_ns = now_ns;
    }
    struct pg_second_line *closed = find_line(second, PG_LINK_DOWN);
    if (closed != NULL &&
        (is_down(second) || needs_spare(second, user) || spare_due_ns(second, asker) <= now_ns)) {
        open_line(closed, route);
    }
    arm(second);
    return false;
}

void pg_second_send(struct pg_second *second, enum pg_user user, struct pg_sql *sql,
                    int64_t overdue_ns) {
    struct pg_second_line *line = line_for(second, user);
    struct pg_second_user *sender = &second->users[user];
    struct pg_second_line *overdue = line_of(second, sender);
    assert(line != NULL);
    if (overdue != NULL) {
        overdue->user = NULL;
        overdue->abandoned = true;
    }
    send_on(line, sender, sql->text);
    line->overdue_at_ns = overdue_ns > 0 ? line->link.sent.boot_ns + overdue_ns : NEVER_NS;
    sender->waiting_since_ns = line->link.sent.boot_ns;
    free(sql->text);
    arm(second);
}

void pg_second_prepare(struct pg_second *second, const struct pg_route *route,
                       struct pg_sql *warm_up) {
    if (!is_down(second)) {
        adopt_opening(second);
        pg_second_keep(second, 0);
        free(warm_up->text);
        return;
    }
    drop_warm_up(second);
    second->warm_up = *warm_up;
    open_line(&second->lines[0], route);
    arm(second);
}

void pg_second_keep(struct pg_second *second, int64_t keep_ns) {
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        enum pg_link_state state = second->lines[i].link.state;
        if (state == PG_LINK_READY || state == PG_LINK_BUSY) {
            keep_line(&second->lines[i], keep_ns);
            trust_line(&second->lines[i], keep_ns);
            return;
        }
    }
}

void pg_second_keep_for_advice(struct pg_second *second, int64_t keep_ns) {
    second->advice_until_ns = clock_now().boot_ns + keep_ns;
}

bool pg_second_is_reserved(const struct pg_second *second) {
    return clock_now().boot_ns < second->reserved_until_ns;
}

void pg_second_reserve(struct pg_second *second, int64_t time_ns) {
    second->reserved_until_ns = clock_now().boot_ns + time_ns;
}

void pg_second_close_unused(struct pg_second *second) {
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        if (second->lines[i].user == NULL) {
            pg_link_close(&second->lines[i].link);
        }
    }
}

const char *pg_second_why_waiting(const struct pg_second *second) {
    if (second->text[0] != '\0') {
        return second->text;
    }
    bool busy =
        second->lines[0].link.state == PG_LINK_BUSY || second->lines[1].link.state == PG_LINK_BUSY;
    return busy ? "the server did not reply in time to an earlier request"
                : "the second connection (for the table) is still being opened";
}

void pg_second_close(struct pg_second *second) {
    for (size_t i = 0; i < PG_USER_COUNT; i++) {
        pg_link_close(&second->lines[i].link);
        second->lines[i].error.failed = false;
        second->users[i].waiting_since_ns = 0;
    }
    drop_warm_up(second);
    timer_close(&second->timer);
}
