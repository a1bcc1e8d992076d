#include "store/kubernetes/small_record.h"

#include "base/clock.h"
#include "base/memory.h"
#include "store/records.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEY_SIZE (sizeof "underscore.gavel/" + STORE_RECORD_NAME_MAX)
#define NAME_SIZE 128
#define CONFLICTS_MAX 16 /* for one batch */

struct pending {
    struct pending *next;
    struct cas_small small;
};

struct kube_records {
    struct cas_store *store;
    const struct leases *leases;
    struct timer timer;      /* starts a batch once the loop has collected its requests */
    struct pending *waiting; /* the oldest first */

    bool busy;             /* with a batch */
    struct pending *batch; /* its requests without a reply */
    int64_t deadline_ns;   /* their first */
    char name[NAME_SIZE];  /* of its Lease */
    unsigned conflicts;
};

/* The key of an annotation must end in a letter or digit, and has no room for one more. So a
 * prefix stands for any other last character. */
static const char *key_of(const struct pending *pending, char key[KEY_SIZE]) {
    static const char signs[] = ".-_";
    static const char *const prefixes[] = {"dot", "dash", "underscore"};
    const char *name = pending->small.request.record;
    int last = (int)strlen(name) - 1;
    const char *sign = strchr(signs, name[last]);
    if (sign == NULL) {
        (void)snprintf(key, KEY_SIZE, "gavel/%s", name);
    } else {
        (void)snprintf(key, KEY_SIZE, "%s.gavel/%.*s0", prefixes[sign - signs], last, name);
    }
    return key;
}

static struct pending *unlink_pending(struct pending **link) {
    struct pending *pending = *link;
    *link = pending->next;
    pending->next = NULL;
    return pending;
}

static void append(struct pending **link, struct pending *pending) {
    while (*link != NULL) {
        link = &(*link)->next;
    }
    *link = pending;
}

static struct rest_request batch_request(struct kube_records *records,
                                         void (*done)(void *, const struct rest_reply *)) {
    return (struct rest_request){
        .deadline_ns = records->deadline_ns, .backs_off = true, .done = done, .context = records};
}

/* Replies to the rest of the batch. Without a failure, its changes have been made. */
static void finish_batch(struct kube_records *records, const struct rest_reply *failure) {
    while (records->batch != NULL) {
        struct pending *pending = unlink_pending(&records->batch);
        if (failure != NULL) {
            cas_small_failed(records->store, &pending->small, failure);
        } else {
            cas_small_answered(records->store, &pending->small, true, NULL, 0);
        }
        free(pending);
    }
    records->busy = false;
    if (records->waiting != NULL) {
        timer_start_after(&records->timer, 0);
    }
}

/* Replies to the requests that change nothing. Returns the changes of the others. */
static json_t *sort_batch(struct kube_records *records, const json_t *annotations) {
    json_t *changes = json_object();
    for (struct pending **link = &records->batch;
         *link != NULL && !records->store->handles.closing;) {
        char key[KEY_SIZE];
        const struct store_request *request = &(*link)->small.request;
        const json_t *value = json_object_get(annotations, key_of(*link, key));
        const char *text = json_string_value(value);
        bool matches = request->op == OP_REPLACE && store_record_is_same(text, request->expected);
        if (matches && !store_record_is_same(text, request->text)) {
            int status = json_object_set_new(
                changes, key, request->text != NULL ? json_string(request->text) : json_null());
            assert(status == 0);
            link = &(*link)->next;
            continue;
        }
        struct pending *pending = unlink_pending(link);
        cas_small_answered(records->store, &pending->small, matches, text,
                           json_string_length(value));
        free(pending);
    }
    return changes;
}

static void read_lease(struct kube_records *records);

static void on_written(void *context, const struct rest_reply *reply) {
    struct kube_records *records = context;
    if (leases_conflict(reply) && ++records->conflicts < CONFLICTS_MAX) {
        read_lease(records); /* another record may be all that has changed */
        return;
    }
    bool written = !rest_failed(reply) && kube_lease_version(reply->json) != NULL;
    finish_batch(records, written ? NULL : reply);
}

static void on_read(void *context, const struct rest_reply *reply) {
    struct kube_records *records = context;
    bool absent = leases_not_found(reply);
    const char *version = absent ? "" : kube_lease_version(reply->json);
    if (version == NULL || (rest_failed(reply) && !absent)) {
        finish_batch(records, reply);
        return;
    }
    json_t *changes = sort_batch(records, kube_lease_annotations(reply->json));
    if (records->batch == NULL) {
        finish_batch(records, NULL);
    } else if (!records->store->handles.closing) {
        leases_write(records->leases, records->name, version,
                     json_pack("{s{sO}}", "metadata", "annotations", changes),
                     batch_request(records, on_written));
    }
    json_decref(changes);
}

static void read_lease(struct kube_records *records) {
    leases_get(records->leases, records->name, batch_request(records, on_read));
}

static void start_batch(struct timer *timer) {
    struct kube_records *records = timer->context;
    assert(!records->busy && records->waiting != NULL);
    size_t election = records->waiting->small.request.election;
    records->busy = true;
    records->conflicts = 0;
    records->deadline_ns = NEVER_NS;
    struct instant now = clock_now();
    for (struct pending **link = &records->waiting; *link != NULL;) {
        struct cas_small *small = &(*link)->small;
        if (small->request.election != election) {
            link = &(*link)->next;
            continue;
        }
        int64_t deadline_ns = small->sent.boot_ns + small->request.timeout_ns;
        if (deadline_ns < records->deadline_ns) {
            records->deadline_ns = deadline_ns;
        }
        small->sent = now;
        append(&records->batch, unlink_pending(link));
    }
    (void)snprintf(records->name, sizeof records->name, KUBE_RECORDS_PREFIX "%s",
                   records->store->setup.elections[election]);
    read_lease(records);
}

void kube_records_submit(struct kube_records *records, const struct store_request *request) {
    struct pending *pending = memory_zeroed(1, sizeof *pending);
    pending->small = (struct cas_small){.request = *request, .sent = clock_now()};
    append(&records->waiting, pending);
    if (!records->busy) {
        timer_start_after(&records->timer, 0);
    }
}

struct kube_records *kube_records_create(struct cas_store *store, const struct leases *leases) {
    struct kube_records *records = memory_zeroed(1, sizeof *records);
    records->store = store;
    records->leases = leases;
    timer_init(&records->timer, store->setup.loop, &store->handles, start_batch, records);
    return records;
}

void kube_records_close(struct kube_records *records) {
    timer_close(&records->timer);
}

void kube_records_free(struct kube_records *records) {
    append(&records->waiting, records->batch);
    while (records->waiting != NULL) {
        free(unlink_pending(&records->waiting));
    }
    free(records);
}
