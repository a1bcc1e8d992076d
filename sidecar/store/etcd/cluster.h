#ifndef GAVEL_STORE_ETCD_CLUSTER_H
#define GAVEL_STORE_ETCD_CLUSTER_H

#include "store/etcd/url.h"

/* Decides whose replies to believe. Each cluster would elect its own leader, and a stale member
 * shows an old record. No I/O. Times are BOOTTIME. */

/* The sender of a reply; 0: not stated. */
struct etcd_header {
    uint64_t cluster, member, term;
};

enum etcd_keys { KEYS_UNKNOWN, KEYS_NONE, KEYS_SOME };

struct etcd_endpoint {
    uint64_t cluster;    /* 0: unknown */
    uint64_t previous;   /* its cluster before that */
    enum etcd_keys keys; /* whether that cluster has keys in our namespace */
    uint64_t member;     /* the last one that answered here with the current term */
};

/* Zero it and set `ttl_ns`. */
struct etcd_cluster {
    int64_t ttl_ns;
    struct etcd_endpoint endpoints[ETCD_ENDPOINTS_MAX];
    uint64_t id;           /* of the cluster in use; 0: none yet */
    uint64_t term;         /* of its raft */
    int64_t term_since_ns; /* when we learned of it */
    int64_t seen_ns;       /* of the last reply that was believed */
};

enum etcd_verdict { ETCD_TRUSTED, ETCD_OTHER_CLUSTER, ETCD_STALE };

/* Checks the reply to a read or write, and learns from it. */
enum etcd_verdict etcd_cluster_check(struct etcd_cluster *cluster, size_t endpoint,
                                     const struct etcd_header *header, int64_t sent_ns,
                                     int64_t now_ns);
/* The same for a watch, which can't change the cluster or its term. */
[[nodiscard]] bool etcd_cluster_check_watch(struct etcd_cluster *cluster,
                                            const struct etcd_header *header, int64_t now_ns);

/* The endpoint has named its cluster. */
void etcd_cluster_identify(struct etcd_cluster *cluster, size_t endpoint, uint64_t id);
/* Whether the endpoints lead to several clusters. If so, `pair` gets two that differ. */
[[nodiscard]] bool etcd_cluster_is_mixed(const struct etcd_cluster *cluster, size_t pair[2]);
/* Whether requests may go to this endpoint. */
[[nodiscard]] bool etcd_cluster_allows(const struct etcd_cluster *cluster, size_t endpoint);
/* Keeps what is known about the endpoints that both URLs have. */
void etcd_cluster_reload(struct etcd_cluster *cluster, const struct etcd_url *old,
                         const struct etcd_url *url);

#endif
