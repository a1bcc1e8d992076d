#ifndef GAVEL_LOCKS_HTTP_H
#define GAVEL_LOCKS_HTTP_H

#include "base/log.h"
#include "locks/listing.h"
#include "publish/http.h"

/* /v1/locks: the listing, and locks for callers without a lasting connection. Zeroed apart from the
 * first five members. It must outlive the loop. */
struct lock_routes {
    uv_loop_t *loop;
    struct locks *locks;
    struct lock_listing *listing;
    struct http_api *http;
    bool enabled; /* --http-locks */

    void *claims;      /* by name and id; private, like the rest */
    struct list ready; /* held requests that have their answer */
    struct log_limit expiry_limit;
};

/* For http_setup.locks; the context is the struct above. */
void lock_routes_answer(void *context, const char *name, const struct http_request *request,
                        struct http_reply *reply);
/* For locks_setup.told_all. */
void lock_routes_flush(struct lock_routes *routes);
/* After locks_close(), and before http_close(). Releases nothing that may still be trusted. */
void lock_routes_close(struct lock_routes *routes);

#endif
