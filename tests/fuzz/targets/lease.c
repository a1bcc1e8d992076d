/* A Kubernetes Lease. Whatever it contains, a Lease that names a holder is not free, and the grant
 * that takes it over must read back as it was written. */
#include "store/kubernetes/lease.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_written(json_t *lease, const struct cas_record *record) {
    struct cas_record again;
    json_t *changes = kube_lease_format(record, NS_PER_S, NS_PER_S);
    bool valid =
        json_object_update_recursive(lease, changes) == 0 && kube_lease_parse(lease, &again);
    json_decref(changes);
    assert(valid && again.has_nonce && memcmp(again.nonce, record->nonce, NONCE_BYTES) == 0);
    assert(again.state == record->state && again.token == record->token);
    assert(again.beat == record->beat && again.ttl_ns == record->ttl_ns);
}

static void take_over(json_t *lease, const struct cas_record *record) {
    static const struct cas_config config = {.identity = "b", .ttl_ns = 15 * NS_PER_S};
    struct cas_lease state = {.config = &config};
    struct store_request request = {.op = OP_ACQUIRE, .nonce = {1}, .take = true};
    struct instant now = {NS_PER_S, NS_PER_S};
    cas_submit(&state, &request, now);
    struct cas_action action = cas_answered(&state, record, false, now);
    if (action.type == CAS_REPLY) {
        now.boot_ns += record->ttl_ns;
        action = cas_submit(&state, &request, now);
    }
    if (action.type == CAS_WRITE) {
        check_written(lease, &action.record);
    } else {
        assert(record->state == CAS_FOREIGN || record->token == TOKEN_MAX);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct cas_record record;
    json_t *lease = json_loadb((const char *)data, size, 0, nullptr);
    if (kube_lease_parse(lease, &record)) {
        const char *holder = rest_text(json_object_get(lease, "spec"), "holderIdentity");
        assert(holder[0] == '\0' || cas_is_held(&record) || record.state == CAS_FOREIGN);
        assert(record.state != CAS_ABSENT && record.version[0] != '\0');
        assert(strpbrk(record.version, "&#% \r\n") == nullptr);
        assert(strpbrk(record.holder, "\" \r\n") == nullptr);
        take_over(lease, &record);
    }
    json_decref(lease);
    return 0;
}
