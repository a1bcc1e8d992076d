#include "store/etcd/cluster.h"

#include <string.h>

void etcd_cluster_identify(struct etcd_cluster *cluster, size_t endpoint, uint64_t id) {
    assert(endpoint < ETCD_ENDPOINTS_MAX && id != 0);
    uint64_t old = cluster->endpoints[endpoint].cluster;
    /* After a restore, the other members have a new id too. */
    for (size_t i = 0; i < ETCD_ENDPOINTS_MAX && old != 0 && old != id; i++) {
        struct etcd_endpoint *other = &cluster->endpoints[i];
        if (other->cluster == old) {
            bool was_ours = cluster->id != 0 && other->previous == cluster->id;
            *other = (struct etcd_endpoint){.previous = was_ours ? cluster->id : old};
        }
    }
    cluster->endpoints[endpoint].cluster = id;
}

bool etcd_cluster_is_mixed(const struct etcd_cluster *cluster, size_t pair[2]) {
    uint64_t first = 0;
    for (size_t i = 0; i < ETCD_ENDPOINTS_MAX; i++) {
        uint64_t id = cluster->endpoints[i].cluster;
        if (first == 0) {
            first = id;
            pair[0] = i;
        } else if (id != 0 && id != first) {
            pair[1] = i;
            return true;
        }
    }
    return false;
}

/* Of several clusters, all replicas must pick the same, in whatever order they list them. That is
 * the only one in use; 0: none is, or several are. */
static uint64_t only_one_in_use(const struct etcd_cluster *cluster) {
    uint64_t id = cluster->id;
    for (size_t i = 0; i < ETCD_ENDPOINTS_MAX; i++) {
        const struct etcd_endpoint *endpoint = &cluster->endpoints[i];
        bool undecided = endpoint->cluster != 0 && endpoint->keys == KEYS_UNKNOWN;
        bool used = endpoint->keys == KEYS_SOME;
        if ((undecided && cluster->id == 0) || (used && id != 0 && id != endpoint->cluster)) {
            return 0;
        }
        id = used ? endpoint->cluster : id;
    }
    return id;
}

bool etcd_cluster_allows(const struct etcd_cluster *cluster, size_t endpoint) {
    const struct etcd_endpoint *known = &cluster->endpoints[endpoint];
    size_t pair[2];
    if (etcd_cluster_is_mixed(cluster, pair)) {
        return known->cluster != 0 && known->cluster == only_one_in_use(cluster);
    }
    return cluster->id == 0 || known->cluster == 0 || known->cluster == cluster->id ||
           known->previous == cluster->id;
}

static bool is_behind(const struct etcd_cluster *cluster, const struct etcd_header *header) {
    return header->term != 0 && header->term < cluster->term;
}

/* A restore can change the id and lower the term for good. By the time we accept that, our leases
 * have expired. A member whose own term goes back needs no such wait: it is not merely behind. */
enum etcd_verdict etcd_cluster_check(struct etcd_cluster *cluster, size_t endpoint,
                                     const struct etcd_header *header, int64_t sent_ns,
                                     int64_t now_ns) {
    bool gone = cluster->id == 0 || now_ns - cluster->seen_ns >= cluster->ttl_ns;
    etcd_cluster_identify(cluster, endpoint, header->cluster);
    if (!etcd_cluster_allows(cluster, endpoint) || (header->cluster != cluster->id && !gone)) {
        return ETCD_OTHER_CLUSTER;
    }
    if (is_behind(cluster, header) && !gone) {
        if (sent_ns < cluster->term_since_ns) {
            return ETCD_TRUSTED; /* a later reply has overtaken it */
        }
        if (header->member != cluster->endpoints[endpoint].member) {
            return ETCD_STALE;
        }
    }
    if (header->term != 0 && header->term != cluster->term) {
        cluster->term = header->term;
        cluster->term_since_ns = now_ns;
        for (size_t i = 0; i < ETCD_ENDPOINTS_MAX; i++) {
            cluster->endpoints[i].member = 0;
        }
    }
    cluster->endpoints[endpoint].member = header->member;
    cluster->id = header->cluster;
    cluster->seen_ns = now_ns;
    return ETCD_TRUSTED;
}

bool etcd_cluster_check_watch(struct etcd_cluster *cluster, const struct etcd_header *header,
                              int64_t now_ns) {
    if (header->cluster != cluster->id || is_behind(cluster, header)) {
        return false;
    }
    cluster->seen_ns = now_ns;
    return true;
}

void etcd_cluster_reload(struct etcd_cluster *cluster, const struct etcd_url *old,
                         const struct etcd_url *url) {
    struct etcd_endpoint kept[ETCD_ENDPOINTS_MAX] = {{}};
    for (size_t i = 0; i < url->count; i++) {
        for (size_t j = 0; j < old->count; j++) {
            if (strcmp(url->endpoints[i].text, old->endpoints[j].text) == 0) {
                kept[i] = cluster->endpoints[j];
            }
        }
    }
    memcpy(cluster->endpoints, kept, sizeof kept);
}
