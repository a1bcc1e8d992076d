#ifndef GAVEL_STORE_CAS_KV_REST_H
#define GAVEL_STORE_CAS_KV_REST_H

#include "store/cas/driver.h"
#include "store/kv/kv.h"

/* The common part of kv_ops over HTTP. The backend adds method, path and body to the requests. */

/* The request's context is the call. */
struct rest_request kv_rest_request(struct kv_call *call,
                                    void (*done)(void *call, const struct rest_reply *reply));
/* A reply without a problem is one that the backend did not understand. */
void kv_rest_failed(struct kv_call *call, const struct rest_reply *reply);

/* The request's context is the watch. */
struct rest_request kv_rest_watch(struct kv_watch *watch,
                                  void (*message)(void *watch, const json_t *json));
/* kv_ops.cancel */
void kv_rest_cancel(void *stream);

#endif
