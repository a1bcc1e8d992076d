#include "shares.h"

#include "base/minmax.h"
#include "members_cluster.h"

constexpr int ROUNDS = 2;
constexpr int64_t TTL_NS = NS_PER_S;
constexpr int PATIENT_TTLS = 3;

static void check_shares(struct cluster *cluster) {
    int best = -1;
    int64_t fewest = ELECTIONS_MAX, most = 0, total = 0;
    for (int i = 0; i < cluster->replica_count; i++) {
        const struct replica *replica = &cluster->replicas[i];
        best =
            replica->running && replica->options.priority > best ? replica->options.priority : best;
    }
    for (int i = 0; i < cluster->replica_count; i++) {
        const struct replica *replica = &cluster->replicas[i];
        int64_t share = 0;
        for (size_t j = 0; j < cluster->election_count; j++) {
            share += replica_leads(replica, j);
        }
        if (replica->running && replica->options.priority == best) {
            fewest = min_i64(fewest, share);
            most = max_i64(most, share);
            total += share;
        }
    }
    cluster_require(cluster, total == (int64_t)cluster->election_count,
                    "the best members do not lead each election once");
    cluster_require(cluster, most - fewest <= 1, "the shares differ by more than one");
    cluster_require(cluster, cluster_run_for(cluster, 4 * TTL_NS) == 0, "an election moves again");
}

/* Only a replica that has been killed twice may have to wait longer. */
static void leave_and_return(struct cluster *cluster, struct replica *replica, unsigned *kills) {
    int64_t patient_ns = PATIENT_TTLS * TTL_NS;
    if (rng_chance(&cluster->rng, 500)) {
        replica->draining = true;
    } else {
        replica_kill(replica);
        patient_ns <<= (*kills)++;
    }
    cluster_run_for(cluster, 11 * TTL_NS + rng_between(&cluster->rng, 0, TTL_NS));
    check_shares(cluster);
    replica_kill(replica);
    replica_start(cluster, replica);
    cluster_require(cluster, cluster_run_for(cluster, PATIENT_TTLS * TTL_NS) == 0,
                    "an election moves before the assignment has lasted");
    cluster_require(cluster, cluster_run_for(cluster, patient_ns) <= 1,
                    "an election needs two changes of leader to move");
    check_shares(cluster);
}

static void plan_cluster(struct cluster *cluster) {
    struct rng *rng = &cluster->rng;
    bool usual = rng_chance(rng, 300);
    cluster->ttl_ns = TTL_NS;
    cluster->replica_count = usual ? 3 : 2 + rng_index(rng, REPLICAS_MAX - 1);
    cluster->election_count = usual ? 12 : 1 + (size_t)rng_index(rng, ELECTIONS_MAX);
    cluster_plan(cluster);
    for (int i = 0; i < cluster->replica_count; i++) {
        cluster->replicas[i].options =
            (struct group_config){.priority = usual || rng_chance(rng, 850), .spread = true};
    }
}

bool shares_run(const struct schedule *schedule, struct stats *stats) {
    static struct cluster cluster;
    unsigned kills[REPLICAS_MAX] = {};
    cluster_begin(&cluster, schedule);
    plan_cluster(&cluster);
    for (int i = 0; i < cluster.replica_count; i++) {
        replica_start(&cluster, &cluster.replicas[i]);
        cluster_run_for(&cluster,
                        rng_chance(&cluster.rng, 500) ? 0 : rng_between(&cluster.rng, 0, TTL_NS));
    }
    cluster_run_for(&cluster, 8 * TTL_NS);
    check_shares(&cluster);
    for (int i = 0; i < ROUNDS; i++) {
        int index = rng_index(&cluster.rng, cluster.replica_count);
        leave_and_return(&cluster, &cluster.replicas[index], &kills[index]);
    }
    return cluster_end(&cluster, "spread", stats);
}
