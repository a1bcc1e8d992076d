#include "store/postgres/connection/commit.h"

#include "store/postgres/sql/sql.h"

#include <stdint.h>
#include <string.h>

/* Whether the server would report that no standby has confirmed the commit. */
static bool warnings_are_enabled(const struct pg_reply *reply) {
    const PGresult *settings = pg_find_result(reply, "path");
    return settings != NULL && strcmp(pg_value(settings, 0, "messages"), PG_MESSAGES) == 0;
}

bool pg_is_committed(const struct pg_reply *reply) {
    const PGresult *last = reply->count > 0 ? reply->results[reply->count - 1] : NULL;
    /* PQcmdStatus() does not modify its argument. */
    return !reply->failed && !reply->warned && warnings_are_enabled(reply) && last != NULL &&
           strcmp(PQcmdStatus((PGresult *)(uintptr_t)last), "COMMIT") == 0;
}

const char *pg_why_not_committed(const struct pg_reply *reply) {
    if (reply->failed) {
        return reply->text;
    }
    if (!warnings_are_enabled(reply)) {
        return "cannot set client_min_messages to " PG_MESSAGES ", so commits cannot be verified";
    }
    return reply->warned ? "committed, but perhaps not on a synchronous standby"
                         : "the transaction was not committed";
}

bool pg_is_synchronous(const PGresult *written) {
    const char *commit = pg_value(written, 0, "commit");
    return pg_is_true(pg_value(written, 0, "standbys")) &&
           (strcmp(commit, "on") == 0 || strcmp(commit, "remote_apply") == 0);
}

const char pg_no_standby[] = "--pg-synchronous: synchronous_standby_names is empty, so no standby "
                             "confirms writes";
