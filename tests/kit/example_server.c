#include "kit/example_server.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/minmax.h"

#include <stdlib.h>

struct pending {
    struct list_link link;
    struct example_request request;
    int64_t reported; /* the last revision that a watch has shown */
    bool ended;       /* the timer frees it, so that a callback may cancel any request */
};

static struct {
    json_t *buckets; /* each has "values", "created" and "modified" */
    int64_t revision;
    bool frozen;
    struct list clients;
} server;

/* --- The server ------------------------------------------------------------------------------- */

static void wake_clients(void) {
    LIST_EACH (client, &server.clients, struct example_client, link) {
        timer_start(&client->timer, 0);
    }
}

static struct example_reply read_bucket(const char *name) {
    const json_t *bucket = json_object_get(server.buckets, name);
    return (struct example_reply){.values = json_object_get(bucket, "values"),
                                  .created = json_integer_value(json_object_get(bucket, "created")),
                                  .modified =
                                      json_integer_value(json_object_get(bucket, "modified"))};
}

static void write_bucket(const char *name, json_t *changes) {
    struct example_reply old = read_bucket(name);
    json_t *values = old.values != nullptr ? json_copy(old.values) : json_object();
    const char *key;
    json_t *text;
    json_object_foreach(changes, key, text) {
        (void)(json_is_null(text) ? json_object_del(values, key)
                                  : json_object_set_nocheck(values, key, text));
    }
    json_int_t revision = ++server.revision;
    if (server.buckets == nullptr) {
        server.buckets = json_object();
    }
    json_object_set_new(server.buckets, name,
                        json_pack("{so sI sI}", "values", values, "created",
                                  old.created != 0 ? (json_int_t)old.created : revision, "modified",
                                  revision));
    wake_clients();
}

static struct example_reply execute(const struct example_request *request) {
    struct example_reply now = read_bucket(request->bucket);
    bool met = (request->if_created == 0 || request->if_created == now.created) &&
               (request->if_modified == 0 || request->if_modified == now.modified);
    const char *key;
    json_t *text;
    json_object_foreach(request->expected, key, text) {
        const json_t *value = json_object_get(now.values, key);
        met = met && json_equal(text, value != nullptr ? value : json_null());
    }
    if (!met) {
        return (struct example_reply){.status = EXAMPLE_CONFLICT};
    }
    if (json_object_size(request->changes) > 0) {
        write_bucket(request->bucket, request->changes);
    }
    return read_bucket(request->bucket);
}

void example_server_freeze(bool frozen) {
    server.frozen = frozen;
    wake_clients();
}

void example_server_put(const char *bucket, const char *key, const char *text) {
    json_t *changes = json_pack("{ss}", key, text);
    write_bucket(bucket, changes);
    json_decref(changes);
}

void example_server_touch(const char *bucket) {
    write_bucket(bucket, nullptr);
}

void example_server_clear(void) {
    json_decref(server.buckets);
    server.buckets = nullptr;
}

/* --- The client ------------------------------------------------------------------------------- */

static void destroy(struct example_client *client, struct pending *pending) {
    list_remove(&client->requests, &pending->link);
    json_decref(pending->request.expected);
    json_decref(pending->request.changes);
    free(pending);
}

static void serve(struct pending *pending) {
    const struct example_request *request = &pending->request;
    struct example_reply reply = {.status = EXAMPLE_TIMEOUT};
    if (!server.frozen) {
        reply = execute(request);
    } else if (request->watches || clock_now().boot_ns < request->deadline_ns) {
        return;
    }
    if (!request->watches || reply.modified != pending->reported) {
        pending->reported = reply.modified;
        pending->ended = !request->watches;
        request->done(request->context, &reply);
    }
}

static void on_timer(struct timer *timer) {
    struct example_client *client = timer->context;
    LIST_EACH (pending, &client->requests, struct pending, link) {
        if (!pending->ended) {
            serve(pending);
        }
        if (pending->ended) {
            destroy(client, pending);
        } else if (!pending->request.watches) {
            timer_start(timer, min_i64(timer->due_ns, pending->request.deadline_ns));
        }
    }
}

void example_client_init(struct example_client *client, uv_loop_t *loop,
                         struct open_handles *handles) {
    *client = (struct example_client){};
    timer_init(&client->timer, loop, handles, on_timer, client);
    list_append(&server.clients, &client->link);
}

void *example_send(struct example_client *client, const struct example_request *request) {
    struct pending *pending = memory_zeroed(1, sizeof *pending);
    *pending = (struct pending){.request = *request, .reported = -1};
    list_append(&client->requests, &pending->link);
    timer_start(&client->timer, 0);
    return pending;
}

void example_cancel(void *request) {
    ((struct pending *)request)->ended = true;
}

void example_client_close(struct example_client *client) {
    LIST_EACH (pending, &client->requests, struct pending, link) {
        pending->ended = true;
    }
    list_remove(&server.clients, &client->link);
    timer_close(&client->timer);
}

void example_client_finish(struct example_client *client) {
    LIST_EACH (pending, &client->requests, struct pending, link) {
        destroy(client, pending);
    }
}
