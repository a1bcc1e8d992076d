#ifndef GAVEL_STORE_KV_REST_H
#define GAVEL_STORE_KV_REST_H

#include "net/rest.h"
#include "store/kv/kv.h"

/* What all kv_ops over HTTP have in common. The store adds method, path and body to the requests.
 * Where a reply is a failure but has no problem, the store did not understand it. */

/* The request's context is the call. */
struct rest_request kv_rest_request(struct kv_call *call,
                                    void (*done)(void *call, const struct rest_reply *reply));
/* The reason and the text of a failure. */
struct store_event kv_rest_failure(const struct rest_reply *reply);
/* Ends the call with that failure. */
void kv_rest_failed(struct kv_call *call, const struct rest_reply *reply);

/* The request's context is the watch. */
struct rest_request kv_rest_watch(struct kv_watch *watch,
                                  void (*message)(void *watch, const json_t *json));
/* Ends a watch whose last message was an error. `refusal` is for the log; NULL: nothing unusual. */
void kv_rest_watch_failed(struct kv_watch *watch, const char *refusal);
/* kv_ops.cancel */
void kv_rest_cancel(void *stream);

/* A complete GET of /version, for kv_ops.on_connect. The request's context is `kv`. */
struct rest_request kv_rest_version(struct kv *kv,
                                    void (*done)(void *kv, const struct rest_reply *reply));

#endif
