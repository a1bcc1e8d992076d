#ifndef GAVEL_STORE_ETCD_TRANSACTION_H
#define GAVEL_STORE_ETCD_TRANSACTION_H

#include "store/etcd/gateway.h"

/* The parts of requests for keys. Each function returns a new reference, and only borrows `key`. */

/* `name` is relative to the namespace, like that of an ITEM_KEY. */
json_t *etcd_key(const struct etcd_gateway *gateway, const char *name);

/* Conditions of a transaction. A NULL text stands for no key. */
json_t *etcd_if_revision(json_t *key, const char *revision);
json_t *etcd_if_text(json_t *key, const char *text);

/* Operations of a transaction. A NULL text deletes the key. */
json_t *etcd_get(json_t *key);
json_t *etcd_set(json_t *key, const char *text);

/* Takes the references to its three arrays. */
json_t *etcd_transaction(json_t *conditions, json_t *then, json_t *otherwise);

/* Whether the transaction's conditions were met. */
[[nodiscard]] bool etcd_succeeded(const struct rest_reply *reply);
/* The result of the etcd_get() at this index, borrowed; NULL: the reply has none. */
const json_t *etcd_got(const struct rest_reply *reply, size_t index);

#endif
