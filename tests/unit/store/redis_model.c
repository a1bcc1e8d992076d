#include "redis_model.h"

#include "base/minmax.h"
#include "base/text.h"

#include <inttypes.h>

constexpr int64_t START_MS = 2000000000000; /* serves as both the wall clock and BOOTTIME */
constexpr int SECOND_MS = 1000;
constexpr int HELLO_EVERY_MS = 2000;
constexpr int REPL_TIMEOUT_MS = 60000;
constexpr int TEXT_SIZE = 2048;

/* --- The servers ------------------------------------------------------------------------------ */

static int64_t random_phase_ms(struct model *model) {
    return rng_between(&model->rng, 0, HELLO_EVERY_MS / MODEL_STEP_MS) * MODEL_STEP_MS;
}

static bool is_due(const struct model *model, int64_t phase_ms, int64_t period_ms) {
    return (model->now_ms + phase_ms) % period_ms == 0;
}

static bool connected(const struct model *model, bool a_outside, bool b_outside) {
    return !model->cut || a_outside == b_outside;
}

bool model_voter_answers(const struct model *model, int index) {
    return !model->voters[index].frozen && connected(model, false, model->voters[index].outside);
}

bool model_replica_acknowledges(const struct model *model, int index) {
    const struct model_replica *replica = &model->replicas[index];
    return replica->attached && replica->health == REPLICA_WELL &&
           connected(model, false, replica->outside);
}

void model_start(struct model *model) {
    /* The script gets these replies from keys, so that its text never changes. */
    model->kit->pcall = "if name == 'TIME' then return {real.call('GET', name), '0'} end "
                        "if name == 'CLUSTER' or ... == 'replication' then "
                        "return real.call('GET', name) end";
    model->kit->info[0] = model->cluster ? "#\nrun_id:a\nredis_mode:cluster\n" : "#\nrun_id:a\n";
    model->kit->info[1] = "";
    model->now_ms = START_MS;
    for (int i = 0; i < model->voter_count; i++) {
        model->voters[i].phase_ms = random_phase_ms(model);
        for (int k = 0; k < model->voter_count; k++) {
            model->voters[i].peers[k] = (struct model_peer){
                .hello_ms = START_MS, .pong_ms = START_MS - random_phase_ms(model) / 2};
        }
    }
    for (int i = 0; i < model->replica_count; i++) {
        model->replicas[i] = (struct model_replica){
            .attached = true, .phase_ms = random_phase_ms(model), .reported_ms = START_MS};
    }
}

void model_freeze_voter(struct model *model, int index, bool pongs_in_flight) {
    model->voters[index].frozen = true;
    for (int k = 0; k < model->voter_count; k++) {
        struct model_peer *peer = &model->voters[index].peers[k];
        if (pongs_in_flight && peer->ping_ms == 0) {
            peer->pong_ms = model->now_ms - SECOND_MS; /* it never pings sooner after a pong */
            peer->ping_ms = model->now_ms;
        }
    }
}

void model_restart_first_voter(struct model *model) {
    for (int k = 0; k < model->voter_count; k++) {
        model->voters[0].peers[k] = (struct model_peer){
            .hello_ms = model->now_ms, .pong_ms = model->now_ms, .ping_ms = model->now_ms};
    }
    if (model->cluster) {
        model->majority = (struct redis_majority){};
        for (int i = 0; i < model->replica_count; i++) {
            model->replicas[i].attached = false;
        }
    }
}

static void send_hellos_and_pongs(struct model *model, int from) {
    const struct model_voter *sender = &model->voters[from];
    for (int to = 0; to < model->voter_count; to++) {
        struct model_peer *peer = &model->voters[to].peers[from];
        if (connected(model, sender->outside, model->voters[to].outside)) {
            peer->hello_unread |= is_due(model, sender->phase_ms, HELLO_EVERY_MS);
            peer->pong_unread |= peer->ping_ms != 0;
        }
    }
}

static void read_sockets(struct model *model, int index) {
    for (int k = 0; k < model->voter_count; k++) {
        struct model_peer *peer = &model->voters[index].peers[k];
        if (peer->hello_unread) {
            peer->hello_ms = model->now_ms;
        }
        if (peer->pong_unread) {
            peer->pong_ms = model->now_ms;
            peer->ping_ms = 0;
        }
        peer->hello_unread = peer->pong_unread = false;
    }
}

static void send_pings(struct model *model, int from) {
    struct model_voter *voter = &model->voters[from];
    int64_t period_ms = model->cluster ? model->timeout_ms / 2 : SECOND_MS;
    bool picks = model->cluster && is_due(model, voter->phase_ms, SECOND_MS);
    int picked = picks ? 1 + rng_index(&model->rng, model->voter_count - 1) : -1;
    for (int k = 0; k < model->voter_count; k++) {
        struct model_peer *peer = &voter->peers[k];
        if (peer->ping_ms == 0 && (k == picked || model->now_ms - peer->pong_ms >= period_ms)) {
            peer->ping_ms = model->now_ms;
        }
    }
}

static void for_running_voters(struct model *model, void (*action)(struct model *, int)) {
    for (int i = 0; i < model->voter_count; i++) {
        if (!model->voters[i].frozen) {
            action(model, i);
        }
    }
}

static void step_replica(struct model *model, struct model_replica *replica) {
    bool runs = replica->health == REPLICA_WELL || replica->health == REPLICA_LAGS;
    replica->report_unread |= runs && connected(model, false, replica->outside) &&
                              is_due(model, replica->phase_ms, SECOND_MS);
    if (model->master_frozen) {
        return;
    }
    if (replica->report_unread) {
        replica->report_unread = false;
        replica->reported_ms = model->now_ms;
        replica->attached = true;
    }
    if (replica->health == REPLICA_GONE || model->now_ms - replica->reported_ms > REPL_TIMEOUT_MS) {
        replica->attached = false;
    }
}

/* --- Their replies ---------------------------------------------------------------------------- */

static void append_age(char *text, const char *name, int64_t age_ms) {
    text_append(text, TEXT_SIZE, "$%zu\r\n%s\r\n$9\r\n%09" PRId64 "\r\n", strlen(name), name,
                age_ms);
}

/* SENTINEL SENTINELS */
static void describe_peers(const struct model *model, int index, char *text) {
    text_format(text, TEXT_SIZE, "*%d\r\n", model->voter_count - 1);
    for (int k = 0; k < model->voter_count; k++) {
        const struct model_peer *peer = &model->voters[index].peers[k];
        int64_t ping_age_ms = peer->ping_ms != 0 ? max_i64(model->now_ms - peer->ping_ms, 1) : 0;
        if (k != index) {
            text_append(text, TEXT_SIZE, "*6\r\n");
            append_age(text, "last-ping-sent", ping_age_ms);
            append_age(text, "last-ok-ping-reply", model->now_ms - peer->pong_ms);
            append_age(text, "last-hello-message", model->now_ms - peer->hello_ms);
        }
    }
}

/* CLUSTER NODES */
static void describe_nodes(const struct model *model, char *text) {
    text_format(text, TEXT_SIZE, "a0 h:1@2 myself,master - 0 0 1 connected 0\n");
    for (int k = 1; k < model->voter_count; k++) {
        const struct model_peer *peer = &model->voters[0].peers[k];
        text_append(text, TEXT_SIZE, "a%d h:1@2 master - %" PRId64 " %" PRId64 " 1 connected %d\n",
                    k, peer->ping_ms, peer->pong_ms, k);
        text_append(text, TEXT_SIZE, "b%d h:1@2 slave a%d 0 1 1 connected\n", k, k);
    }
    for (int i = 0; i < model->replica_count; i++) {
        text_append(text, TEXT_SIZE, "c%d h:1@2 slave a0 0 1 1 connected\n", i);
    }
}

/* INFO replication */
static void describe_replicas(const struct model *model, char *text) {
    int count = 0;
    text_format(text, TEXT_SIZE, "#\nrole:master\nmaster_replid:b\nmaster_repl_offset:7\n");
    for (int i = 0; i < model->replica_count; i++) {
        const struct model_replica *replica = &model->replicas[i];
        if (replica->attached) {
            text_append(text, TEXT_SIZE,
                        "slave%d:ip=h,port=1,state=online,offset=7,lag=%" PRId64 "\r\n", count++,
                        model->now_ms / SECOND_MS - replica->reported_ms / SECOND_MS);
        }
    }
    text_append(text, TEXT_SIZE, "connected_slaves:%d\n", count);
}

/* --- The sidecar ------------------------------------------------------------------------------ */

static void poll_sentinel(struct model *model, int index) {
    char text[TEXT_SIZE];
    redisReply *reply = nullptr;
    redisReader *reader = redisReaderCreate();
    describe_peers(model, index, text);
    assert_int_equal(redisReaderFeed(reader, text, strlen(text)), REDIS_OK);
    assert_int_equal(redisReaderGetReply(reader, (void **)&reply), REDIS_OK);
    struct redis_master master = {.port = 1,
                                  .epoch_known = true,
                                  .down_after_ms = (uint64_t)model->timeout_ms,
                                  .backing =
                                      redis_sentinel_read_peers(reply, model->now_ms * NS_PER_MS)};
    freeReplyObject(reply);
    redisReaderFree(reader);
    redis_sentinels_learn(&model->sentinels, &master);
    model->backing.at_ns = max_i64(model->backing.at_ns, master.backing.at_ns);
}

/* A real sidecar asks one Sentinel, and the next if that one doesn't back the master. */
static void poll_sentinels(struct model *model) {
    model->polled_ms = model->now_ms;
    for (int i = 0; i < model->voter_count; i++) {
        if (model_voter_answers(model, i)) {
            poll_sentinel(model, i);
        }
    }
}

static struct redis_replica_counts run_script(struct model *model, bool records) {
    char nodes[TEXT_SIZE], replication[TEXT_SIZE];
    struct kit *kit = model->kit;
    describe_nodes(model, nodes);
    describe_replicas(model, replication);
    freeReplyObject(redisCommand(kit->context, "MSET TIME %lld CLUSTER %s INFO %s",
                                 (long long)(model->now_ms / SECOND_MS), nodes, replication));
    struct instant now = {.boot_ns = model->now_ms * NS_PER_MS};
    kit->counts_voters = model->cluster && majority_must_count(&model->majority, records, now);
    struct store_request request = kit_request(1);
    kit_expect(kit, OP_RENEW, &request, OUTCOME_NO); /* every script counts in the same way */
    return kit->replicas;
}

struct model_answer model_request(struct model *model, enum call_kind kind) {
    struct majority_facts facts = {.voters = model->cluster ? VOTERS_MASTERS : VOTERS_SENTINELS,
                                   .lease = kind == CALL_LEASE,
                                   .records = kind == CALL_RECORDS,
                                   .sent.boot_ns = model->now_ms * NS_PER_MS,
                                   .has_info = true,
                                   .counts = run_script(model, kind == CALL_RECORDS),
                                   .three_masters = true,
                                   .backing = model->backing,
                                   .steady_ns = model->sentinels.steady_ns,
                                   .known_replicas = (unsigned)model->replica_count,
                                   .down_after_ms = (uint64_t)model->timeout_ms};
    struct majority majority = majority_judge(&model->majority, &facts);
    assert_null(majority.risk); /* the status shows "failover acknowledged" */
    if (majority.refusal != nullptr || majority.replicas == 0) {
        return (struct model_answer){.counts = majority.refusal == nullptr};
    }
    unsigned acknowledged = 0;
    for (int i = 0; i < model->replica_count; i++) {
        acknowledged += model_replica_acknowledges(model, i);
    }
    bool passed = acknowledged >= majority.replicas;
    majority_waited(&model->majority, facts.sent.boot_ns, passed, acknowledged, false);
    return (struct model_answer){.counts = passed, .waited = true};
}

void model_step(struct model *model) {
    model->now_ms += MODEL_STEP_MS;
    for_running_voters(model, read_sockets); /* after a thaw */
    for_running_voters(model, send_pings);
    for_running_voters(model, send_hellos_and_pongs);
    for_running_voters(model, read_sockets);
    for (int i = 0; i < model->replica_count; i++) {
        step_replica(model, &model->replicas[i]);
    }
    if (!model->cluster && !model->sidecar_frozen &&
        model->now_ms - model->polled_ms >= SECOND_MS) {
        poll_sentinels(model);
    }
}
