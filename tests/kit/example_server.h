#ifndef GAVEL_TESTS_KIT_EXAMPLE_SERVER_H
#define GAVEL_TESTS_KIT_EXAMPLE_SERVER_H

#include "base/list.h"
#include "base/timer.h"

#include <jansson.h>

/*
 * A key-value server in this process's memory, with its client library. It is the transport of
 * example_store.c, and knows nothing about gavel. It has buckets of keys, and each request works on
 * one bucket, atomically.
 */
constexpr int EXAMPLE_NAME_MAX = 256;

enum example_status { EXAMPLE_OK, EXAMPLE_CONFLICT, EXAMPLE_TIMEOUT };

/* Valid only during the callback. */
struct example_reply {
    enum example_status status;
    json_t *values;   /* the whole bucket, after the changes; NULL: it does not exist */
    int64_t created;  /* the revision of the bucket's first write */
    int64_t modified; /* ... and of its last one */
};

struct example_request {
    char bucket[EXAMPLE_NAME_MAX];
    /* These map keys to texts, or to null for "no such key". The request takes the references. */
    json_t *expected, *changes;
    int64_t if_created, if_modified; /* further conditions; 0: none */
    int64_t deadline_ns;             /* BOOTTIME */
    bool watches; /* it gets a reply at once and after each write, until it is cancelled */
    void (*done)(void *context, const struct example_reply *reply);
    void *context;
};

struct example_client {
    struct list_link link; /* private, like the rest */
    struct list requests;
    struct timer timer;
};

void example_client_init(struct example_client *client, uv_loop_t *loop,
                         struct open_handles *handles);
/* Never calls back before it returns. The result is the argument for example_cancel(). */
void *example_send(struct example_client *client, const struct example_request *request);
void example_cancel(void *request);
/* Cancels all requests. Finish the client once the handles are closed. */
void example_client_close(struct example_client *client);
void example_client_finish(struct example_client *client);

/* For tests. A frozen server answers nothing, so requests time out. */
void example_server_freeze(bool frozen);
void example_server_put(const char *bucket, const char *key, const char *text);
/* Counts as a write, but changes no key. */
void example_server_touch(const char *bucket);
void example_server_clear(void);

#endif
