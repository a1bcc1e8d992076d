#include "store/etcd/transaction.h"

#include "store/etcd/base64.h"

#include <stdio.h>

/* Mind the spelling: etcd ignores unknown members, and would then write unconditionally. */

json_t *etcd_key(const struct etcd_gateway *gateway, const char *name) {
    char key[ETCD_VALUE_MAX];
    snprintf(key, sizeof key, "%s%s/%s", gateway->url.prefix, gateway->store->base.setup.namespace_,
             name);
    return etcd_encode(key);
}

json_t *etcd_if_revision(json_t *key, const char *revision) {
    return json_pack("{ss sO ss}", "target", "MOD", "key", key, "mod_revision", revision);
}

json_t *etcd_if_text(json_t *key, const char *text) {
    if (text == nullptr) {
        return etcd_if_revision(key, "0");
    }
    return json_pack("{ss sO so}", "target", "VALUE", "key", key, "value", etcd_encode(text));
}

json_t *etcd_get(json_t *key) {
    return json_pack("{s{sO}}", "request_range", "key", key);
}

json_t *etcd_set(json_t *key, const char *text) {
    if (text == nullptr) {
        return json_pack("{s{sO}}", "request_delete_range", "key", key);
    }
    return json_pack("{s{sO so}}", "request_put", "key", key, "value", etcd_encode(text));
}

json_t *etcd_transaction(json_t *conditions, json_t *then, json_t *otherwise) {
    return json_pack("{so so so}", "compare", conditions, "success", then, "failure", otherwise);
}

bool etcd_succeeded(const struct rest_reply *reply) {
    return !rest_failed(reply) && json_is_true(json_object_get(reply->json, "succeeded"));
}

const json_t *etcd_got(const struct rest_reply *reply, size_t index) {
    const json_t *response = json_array_get(json_object_get(reply->json, "responses"), index);
    const json_t *range = json_object_get(response, "response_range");
    return json_is_object(range) ? range : nullptr;
}
