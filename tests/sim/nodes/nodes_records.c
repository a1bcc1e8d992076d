/*
 * Readers and writers of one record. Each text is the number of a version, which knows the version
 * that it has replaced. The promise: a claim that was reported is never lost unnoticed. So each
 * later answer descends from it, or from a loss mark that the claim does not descend from. While no
 * data is lost, only the first is allowed, and a minority that fails causes no mark.
 */
#include "nodes_world.h"

#include "store/redlock/jobs/caspaxos.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int VERSIONS_MAX = 2000;
constexpr int MISSING = 0; /* the first version */

struct version {
    int parent;
    bool is_mark;     /* or a new record, which jobs trust as little */
    int64_t shown_ns; /* when a claim was first reported; 0: never */
};

struct user {
    struct store_batch batch;
    struct store_record record;
    char expected[16], text[16];
    int seen;
    int64_t seen_ns, called_ns;
    bool busy;
};

static struct {
    struct version versions[VERSIONS_MAX];
    int count;
    struct user users[HOSTS_MAX];
} records;

static int version_of(const char *text) {
    return text != nullptr ? (int)strtol(text, nullptr, 10) : MISSING;
}

static void add_version(int parent, bool is_mark, char text[16]) {
    assert(records.count < VERSIONS_MAX);
    records.versions[records.count] = (struct version){.parent = parent, .is_mark = is_mark};
    snprintf(text, 16, "%d", records.count++);
}

static void mark_loss(char text[STORE_RECORD_TEXT_MAX + 1], uint32_t) {
    if (world.weather == WEATHER_MINORITY && world.now_ns > 5 * NS_PER_S) {
        violate("a minority causes a loss mark");
    }
    add_version(version_of(text), true, text);
}

static bool is_sure(const char *text, const char *) {
    return !records.versions[version_of(text)].is_mark;
}

static bool is_newer(const char *one, const char *other) {
    return version_of(one) > version_of(other);
}

static int last_claim(const char *text) {
    int version = version_of(text);
    while (version != MISSING && records.versions[version].is_mark) {
        version = records.versions[version].parent;
    }
    return version;
}

/* As with jobs, the one stands for all that the other does: it descends from its last claim. */
static bool supersedes(const char *one, const char *other) {
    int version = last_claim(one);
    int base = last_claim(other);
    while (version > base) {
        version = records.versions[version].parent;
    }
    return version == base && last_claim(one) != base;
}

static void check_against(int answer, int claim, bool claim_is_older) {
    int ours = answer;
    int theirs = claim;
    bool marked = records.versions[answer].is_mark;
    bool claim_marked = false;
    while (ours != theirs) {
        if (ours > theirs) {
            marked |= records.versions[ours].is_mark;
            ours = records.versions[ours].parent;
        } else {
            claim_marked |= records.versions[theirs].is_mark;
            theirs = records.versions[theirs].parent;
        }
    }
    bool overtaken = !claim_is_older && (ours == answer || (claim_marked && world.has_lost));
    if (theirs != claim && !overtaken && !(marked && world.has_lost)) {
        violate("claim %d is lost unnoticed in version %d", claim, answer);
    }
}

static void on_done(void *context, struct store_event *event) {
    struct host *host = context;
    struct user *user = &records.users[host - world.hosts];
    bool written = user->record.result == RECORD_WRITTEN;
    user->busy = false;
    if (event->reply.outcome != OUTCOME_YES) {
        host->outcome = "failed";
        if (world.weather < WEATHER_STORM && !host->impaired) {
            violate("a batch fails: %s", event->text);
        }
        return;
    }
    int answer = version_of(written ? user->record.text : user->record.found);
    struct version *version = &records.versions[answer];
    bool trusted = event->reply.server[0] != '\0';
    TRACE("%s %s version %d", host->name, written ? "has written" : "finds", answer);
    host->outcome = trusted && !version->is_mark ? "sure" : "doubting";
    user->seen_ns = answer != user->seen ? world.now_ns : user->seen_ns;
    user->seen = answer;
    for (int i = 0; i < records.count && (trusted || !world.has_lost); i++) {
        if (records.versions[i].shown_ns != 0) {
            check_against(answer, i, records.versions[i].shown_ns < user->called_ns);
        }
    }
    if (!version->is_mark && version->shown_ns == 0) {
        version->shown_ns = world.now_ns;
        world.successes++;
    }
}

static bool act(struct host *host, const char *verb, const char *) {
    static const struct record_rules rules = {
        .mark_loss = mark_loss, .is_newer = is_newer, .is_sure = is_sure, .supersedes = supersedes};
    struct user *user = &records.users[host - world.hosts];
    user->record = (struct store_record){.name = "r", .replace = strcmp(verb, "reads") != 0};
    if (user->seen != MISSING) {
        snprintf(user->expected, sizeof user->expected, "%d", user->seen);
        user->record.expected = user->expected;
    }
    if (strcmp(verb, "claims") == 0) {
        add_version(user->seen, user->seen == MISSING, user->text);
        user->record.text = user->text;
    } else if (strcmp(verb, "deletes") == 0) {
        world.has_lost = true;
    } else if (user->record.replace) {
        return false;
    }
    if (user->busy) {
        return false;
    }
    user->busy = true;
    user->called_ns = world.now_ns;
    user->batch = (struct store_batch){.timeout_ns = host->config.ttl_ns,
                                       .patience_ns = host->config.ttl_ns / 6,
                                       .records = &user->record,
                                       .count = 1,
                                       .is_extra = world.weather != WEATHER_STORY && chance(500),
                                       .rules = &rules};
    caspaxos_start(&host->fanout, &user->batch, "",
                   &(struct fanout_caller){host_now(host), on_done, host});
    return true;
}

static void on_due(const struct event *event) {
    const struct user *user = &records.users[event->host - world.hosts];
    /* Like a job, it lets some time pass after a loss, which the ballots' clock relies on. */
    bool doubts = world.has_lost && records.versions[user->seen].is_mark &&
                  world.now_ns < user->seen_ns + 3 * NS_PER_S;
    const char *verb =
        user->seen == MISSING || (!doubts && chance(event->index)) ? "claims" : "reads";
    if (!user->busy) {
        act(event->host, world.weather == WEATHER_AMNESIA && chance(20) ? "deletes" : verb, "");
    }
}

static void plan(void) {
    int eagerness = (int)rng_between(&world.rng, 100, 1000);
    for (int64_t at_ns = 0; at_ns < world.end_ns; at_ns += random_ns(0, 3000)) {
        for (int i = 0; i < world.host_count; i++) {
            post((struct event){.at_ns = at_ns + rng_between(&world.rng, 0, 6 * world.way_ns),
                                .call = on_due,
                                .host = &world.hosts[i],
                                .index = eagerness});
        }
    }
}

static void reset(void) {
    records.versions[MISSING] = (struct version){.is_mark = true};
    records.count = 1;
}

static void forget(struct host *host) {
    records.users[host - world.hosts] = (struct user){.seen = MISSING};
}

static bool is_over(void) {
    for (int i = 0; i < world.host_count; i++) {
        if (records.users[i].busy) {
            return false;
        }
    }
    return true;
}

const struct workload records_workload = {reset, plan, forget, forget, nullptr, is_over, act};
