#include "store/kubernetes/lease.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/parse.h"
#include "store/kv/cas_text.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define GROUP "coordination.k8s.io/v1"
#define LEASES "/apis/" GROUP "/namespaces/%s/leases"
constexpr int PATH_SIZE = 512;
#define JSON_PATCH "Content-Type: application/json-patch+json"

/* --- Requests --------------------------------------------------------------------------------- */

void leases_get(const struct leases *leases, const char *name, struct rest_request request) {
    char path[PATH_SIZE];
    snprintf(path, sizeof path, LEASES "/%s", leases->namespace_, name);
    request.method = "GET";
    request.path = path;
    kube_api_send(leases->api, &request);
}

static void set_text(json_t *object, const char *name, const char *text) {
    int status = json_object_set_new(object, name, json_string(text));
    assert(status == 0); /* a patch without its version would be unconditional */
}

/* Never PUT: it would create a deleted Lease again, whatever version it names. */
void leases_write(const struct leases *leases, const char *name, const char *version,
                  json_t *changes, struct rest_request request) {
    char path[PATH_SIZE];
    const char *query = leases->dry_run ? "?dryRun=All" : "";
    json_t *metadata = json_object_get(changes, "metadata");
    if (version[0] == '\0') {
        snprintf(path, sizeof path, LEASES "%s", leases->namespace_, query);
        request.method = "POST";
        set_text(changes, "apiVersion", GROUP);
        set_text(changes, "kind", "Lease");
        set_text(metadata, "name", name);
    } else {
        snprintf(path, sizeof path, LEASES "/%s%s", leases->namespace_, name, query);
        request.method = "PATCH";
        request.content_type = KUBE_MERGE_PATCH;
        set_text(metadata, "resourceVersion", version);
    }
    request.path = path;
    request.body = changes;
    kube_api_send(leases->api, &request);
}

static void add_operation(json_t *patch, json_t *operation) {
    int status = json_array_append_new(patch, operation);
    assert(status == 0); /* a change without its test would be unconditional */
}

static const char *path_of(const char *key, char path[PATH_SIZE]) {
    const char *slash = strchr(key, '/');
    assert(slash != nullptr && slash == strrchr(key, '/') && strchr(key, '~') == nullptr);
    snprintf(path, PATH_SIZE, "/metadata/annotations/%.*s~1%s", (int)(slash - key), key, slash + 1);
    return path;
}

/* For the API server, a test for null passes if the member is missing. */
void leases_add_test(json_t *patch, const char *key, const char *text) {
    char path[PATH_SIZE];
    add_operation(
        patch, json_pack("{ss ss ss?}", "op", "test", "path", path_of(key, path), "value", text));
}

static void add_removal(json_t *patch, const char *key) {
    char path[PATH_SIZE];
    add_operation(patch, json_pack("{ss ss}", "op", "remove", "path", path_of(key, path)));
}

/* Removing a missing member is an error, so it is added first. */
void leases_add_change(json_t *patch, const char *key, const char *text) {
    char path[PATH_SIZE];
    add_operation(patch, json_pack("{ss ss ss}", "op", "add", "path", path_of(key, path), "value",
                                   text != nullptr ? text : ""));
    if (text == nullptr) {
        add_removal(patch, key);
    }
}

void leases_add_swap(json_t *patch, const char *key, const char *before, const char *after) {
    leases_add_test(patch, key, before);
    if (after != nullptr) {
        leases_add_change(patch, key, after);
    } else if (before != nullptr) {
        add_removal(patch, key);
    }
}

void leases_patch(const struct leases *leases, const char *name, json_t *patch,
                  struct rest_request request) {
    char path[PATH_SIZE];
    snprintf(path, sizeof path, LEASES "/%s", leases->namespace_, name);
    request.method = "PATCH";
    request.content_type = JSON_PATCH;
    request.path = path;
    request.body = patch;
    request.escapes_html = true; /* a test compares the bytes of the JSON, not the strings */
    request.backs_off = false;   /* a failed test is no reason to pause */
    kube_api_send(leases->api, &request);
}

/* A Role that names the Lease allows a watch only with this selector. With bookmarks and no
 * version, Kubernetes 1.34 takes it for a streaming list, which it refuses if its etcd is old. */
struct rest_call *leases_watch(const struct leases *leases, const char *name, const char *version,
                               struct rest_request request) {
    char path[PATH_SIZE];
    snprintf(path, sizeof path,
             LEASES "?watch=1&fieldSelector=metadata.name%%3D%s%s%s&timeoutSeconds=300",
             leases->namespace_, name,
             version[0] != '\0' ? "&allowWatchBookmarks=true&resourceVersion=" : "", version);
    request.method = "GET";
    request.path = path;
    return kube_api_send(leases->api, &request);
}

bool leases_not_found(const struct rest_reply *reply) {
    const char *kind = rest_text(json_object_get(reply->json, "details"), "kind");
    return reply->status == 404 && strcmp(rest_text(reply->json, "reason"), "NotFound") == 0 &&
           strcmp(kind, "namespaces") != 0;
}

bool leases_conflict(const struct rest_reply *reply) {
    return reply->status == 409 || leases_not_found(reply);
}

/* A failed test is 422. 500 is trouble in the server, which another request would only add to. */
bool leases_patch_refused(const struct rest_reply *reply) {
    return reply->status >= 400 && reply->status < 500 && reply->status != 401 &&
           reply->status != 403 && reply->status != 429;
}

/* --- Reading a Lease -------------------------------------------------------------------------- */

const char *kube_lease_version(const json_t *lease) {
    const char *version = rest_text(json_object_get(lease, "metadata"), "resourceVersion");
    size_t length = 0;
    while (isalnum((unsigned char)version[length])) { /* it goes into a URL */
        length++;
    }
    bool usable = length > 0 && length < CAS_VERSION_MAX && version[length] == '\0';
    return usable && strcmp(rest_text(lease, "kind"), "Lease") == 0 ? version : nullptr;
}

const json_t *kube_lease_annotations(const json_t *lease) {
    return json_object_get(json_object_get(lease, "metadata"), "annotations");
}

/* Milliseconds since 1970; 0 if it is not a time. */
static int64_t parse_time(const char *text) {
    struct tm parts = {.tm_sec = 0};
    uint64_t ms = 0;
    const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &parts);
    if (rest == nullptr || parts.tm_year < 70) {
        return 0;
    }
    if (rest[0] == '.' && strlen(rest) > 3) {
        (void)parse_whole(rest + 1, 3, 999, &ms);
    }
    return (int64_t)timegm(&parts) * 1000 + (int64_t)ms;
}

static uint32_t count_of(const json_t *spec, const char *name) {
    json_int_t count = json_integer_value(json_object_get(spec, name));
    return count > 0 && count <= INT32_MAX ? (uint32_t)count : 0;
}

/* For json_dump_callback(). */
static int add_to_digest(const char *bytes, size_t size, void *context) {
    uint64_t *digest = context;
    *digest = fnv64(*digest, bytes, size);
    return 0;
}

/* Reads the last grant of a gavel. Returns false if there is none, or a part is missing. */
static bool parse_annotations(const json_t *notes, struct cas_record *record, uint64_t *grants) {
    const char *nonce = rest_text(notes, "gavel/nonce");
    uint64_t ttl_ms = 0;
    bool has_ttl = rest_number(notes, "gavel/ttl-ms", CAS_TTL_MAX_MS, &ttl_ms);
    record->ttl_ns = (int64_t)ttl_ms * NS_PER_MS;
    return rest_number(notes, "gavel/token", TOKEN_MAX, &record->token) && has_ttl &&
           rest_number(notes, "gavel/beat", UINT64_MAX, &record->beat) &&
           rest_number(notes, "gavel/transitions", INT32_MAX, grants) &&
           parse_hex(nonce, strlen(nonce), record->nonce, NONCE_BYTES) &&
           cas_state_parse(rest_text(notes, "gavel/state"), &record->state);
}

/* Another program or a person has written the spec. `elected`: it has counted a transition since
 * gavel's last grant, as a candidate does. Otherwise that grant may still be trusted. */
static void parse_foreign_spec(const json_t *spec, bool elected, struct cas_record *record) {
    if (rest_text(spec, "holderIdentity")[0] == '\0') {
        /* A candidate releases with a duration of 1. A person leaves the duration as it is. */
        bool released = elected && count_of(spec, "leaseDurationSeconds") == 1;
        record->state = released ? CAS_RELEASED : CAS_FREE;
    } else {
        record->state = CAS_HELD;
    }
    /* client-go rounds its duration down. */
    int64_t ttl_ns = ((int64_t)count_of(spec, "leaseDurationSeconds") + 1) * NS_PER_S;
    if (elected || ttl_ns > record->ttl_ns) {
        record->ttl_ns = ttl_ns;
    }
    memset(record->nonce, 0, NONCE_BYTES);
}

bool kube_lease_parse(const json_t *lease, struct cas_record *record) {
    const json_t *spec = json_object_get(lease, "spec");
    const json_t *notes = kube_lease_annotations(lease);
    const char *version = kube_lease_version(lease);
    const char *holder = rest_text(spec, "holderIdentity");
    if (version == nullptr) {
        return false;
    }
    *record = (struct cas_record){.since_ms = parse_time(rest_text(spec, "acquireTime")),
                                  .digest = FNV64_START,
                                  .grants = count_of(spec, "leaseTransitions")};
    snprintf(record->version, sizeof record->version, "%s", version);
    json_dump_callback(spec, add_to_digest, &record->digest, JSON_SORT_KEYS);
    cas_set_holder(record, holder);
    const char *uid = rest_text(json_object_get(lease, "metadata"), "uid");
    if (uid[0] != '\0') {
        record->birth = fnv64(FNV64_START, uid, strlen(uid));
    }

    /* Other programs keep the annotations, so they count only while they match the spec. */
    uint64_t grants = 0;
    bool annotated = parse_annotations(notes, record, &grants);
    const char *own = record->state == CAS_RELEASED ? "" : rest_text(notes, "gavel/holder");
    record->has_nonce = annotated && grants == record->grants && strcmp(holder, own) == 0;
    if (!record->has_nonce) {
        parse_foreign_spec(spec, annotated && record->grants > grants, record);
    } else {
        cas_set_holder(record, rest_text(notes, "gavel/holder")); /* also after a release */
    }
    if (rest_text(spec, "strategy")[0] != '\0' ||
        json_object_get(notes, KUBE_LOCKS_NOTE) != nullptr) {
        record->state = CAS_FOREIGN;
    }
    return true;
}

/* --- Writing a Lease -------------------------------------------------------------------------- */

/* The API server accepts exactly six decimals. */
static json_t *format_time(int64_t ms) {
    char text[CLOCK_TEXT_SIZE];
    return json_sprintf("%.23s000Z", clock_format(ms, text));
}

static json_t *format_number(uint64_t number) {
    return json_sprintf("%" PRIu64, number);
}

/* client-go sees only whole seconds, so its wait may start at a renewal a second before the last.
 * The margin covers that, or else an extra second. */
static json_int_t duration_s(const struct cas_record *record, int64_t margin_ns) {
    return (record->ttl_ns + NS_PER_S - 1) / NS_PER_S + (margin_ns <= NS_PER_S);
}

json_t *kube_lease_format(const struct cas_record *record, int64_t margin_ns, int64_t now_ns) {
    char nonce[2 * NONCE_BYTES + 1];
    bool held = cas_is_held(record);
    uint32_t grants = record->grants & INT32_MAX;
    format_hex(record->nonce, NONCE_BYTES, nonce);
    /* clang-format off */
    json_t *notes = json_pack("{ss ss ss so so so so}",
        "gavel/state", cas_state_name(record->state),
        "gavel/holder", record->holder,
        "gavel/nonce", nonce,
        "gavel/token", format_number(record->token),
        "gavel/ttl-ms", format_number((uint64_t)cas_ttl_ms(record)),
        "gavel/beat", format_number(record->beat),
        "gavel/transitions", format_number(grants));
    json_t *spec = json_pack("{ss sI sI so so}",
        "holderIdentity", held ? record->holder : "",
        "leaseDurationSeconds", held ? duration_s(record, margin_ns) : (json_int_t)1,
        "leaseTransitions", (json_int_t)grants,
        "acquireTime", format_time(record->since_ms),
        "renewTime", format_time(now_ns / NS_PER_MS));
    /* clang-format on */
    return json_pack("{s{so} so}", "metadata", "annotations", notes, "spec", spec);
}
