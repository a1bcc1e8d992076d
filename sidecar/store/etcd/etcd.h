#ifndef GAVEL_STORE_ETCD_ETCD_H
#define GAVEL_STORE_ETCD_ETCD_H

#include "store/store.h"

/* etcd 3.4 or later, through its JSON gateway. An election is the key PREFIX NAMESPACE/ELECTION,
 * and its small records are keys below that. etcd's own leases are not used: a stalled etcd leader
 * can revoke them early. */
extern const struct store_type etcd_store_type;

#endif
