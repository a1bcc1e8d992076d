#ifndef GAVEL_STORE_CAS_DRIVER_H
#define GAVEL_STORE_CAS_DRIVER_H

#include "base/log.h"
#include "base/timer.h"
#include "net/rest.h"
#include "store/call.h"
#include "store/cas/lock.h"

/*
 * The common part of stores on a compare-and-swap record: it runs lock.h on the loop, starts and
 * stops watches, and delivers events. The backend only translates reads, writes and watches.
 */
struct cas_store;

#define CAS_WATCHES_MAX 32 /* each takes a connection; further elections only poll */

/* One election. Backends read the first four members. */
struct cas_slot {
    struct cas_store *store;
    const char *name;
    struct cas_lock lock;
    int64_t deadline_ns; /* of the current request */

    struct timer timer;           /* delivers `deferred`, or else a WAKE */
    struct store_event *deferred; /* a reply that needed no server; NULL: none */
    struct rest_call *watch;      /* NULL: none */
    int64_t watch_started_ns;
    bool watch_failed;
    bool version_in_doubt; /* the last watch named a version, and has reported nothing */
    bool racing;           /* the current request has tried to take a free lock */
    unsigned lost_races;   /* in a row */
};

struct cas_backend {
    /* Both end in cas_slot_answered() or cas_slot_failed(), never before they return. */
    void (*read)(struct cas_slot *slot);
    void (*write)(struct cas_slot *slot); /* replaces lock.record with lock.writing */
    /* Completes and sends the request. It reports the changes after `version` ("": from now on) to
     * cas_slot_watched(). The request's context is the slot. */
    struct rest_call *(*watch)(struct cas_slot *slot, const char *version,
                               struct rest_request *request);
    /* The server has answered for the first time, or is back. Sends this GET of /version, with a
     * `done` that calls cas_store_connected(). The request's context is the store. */
    void (*ask_version)(struct cas_store *store, struct rest_request *request);
    void (*close)(struct cas_store *store); /* cancels all calls */
    void (*free)(struct cas_store *store);  /* later; frees the store itself too */
    const char *foreign;                    /* explains CAS_FOREIGN */
};

/* The first member of the backend's own struct. */
struct cas_store {
    struct store base;
    const struct cas_backend *backend;
    struct store_setup setup;
    struct open_handles handles; /* `closing`: no more events, and no more calls */
    char server[SERVER_ID_MAX];

    struct cas_config config;
    struct cas_slot *slots;
    size_t watches;
    int64_t round_trip_ns; /* the shortest so far */
    bool connected;
    bool slow; /* a lock has no time to connect, so other calls leave it its connection */
    void (*closed)(void *context);
    void *closed_context;
};

/* `store` is zeroed, except that handles may already be counted in it. */
void cas_store_init(struct cas_store *store, const struct store_type *type,
                    const struct cas_backend *backend, const struct store_setup *setup);
/* For store_type. */
void cas_store_submit(struct store *base, const struct store_request *request);
void cas_store_close(struct store *base, void (*closed)(void *context), void *context);

/* Names the server. If it is another one now, nothing that was watched before counts. */
void cas_store_set_server(struct cas_store *store, const char *server);
/* Shows the server in the log and the status. */
void cas_store_connected(struct cas_store *store, const char *address, const char *version);

/* A request for the slot's current read or write. The backend adds method, path and body. */
struct rest_request cas_slot_request(struct cas_slot *slot,
                                     void (*done)(void *slot, const struct rest_reply *reply));
/* The same for a write. */
struct rest_request cas_slot_write(struct cas_slot *slot,
                                   void (*done)(void *slot, const struct rest_reply *reply));
void cas_slot_answered(struct cas_slot *slot, const struct rest_reply *reply,
                       const struct cas_record *record, bool written);
/* Here and below, a reply without a problem is one that the backend did not understand. */
void cas_slot_failed(struct cas_slot *slot, const struct rest_reply *reply);
void cas_slot_watched(struct cas_slot *slot, const struct cas_record *record);
/* The watch has reported an error. `refusal` is for the log; NULL: nothing unusual. */
void cas_slot_watch_failed(struct cas_slot *slot, const char *refusal);

/* Sets the reason and the text, and leaves the status alone. */
void cas_describe_failure(struct store_event *event, const struct rest_reply *reply);

/* Like cas_slot_request(), for a batch of small records. */
struct rest_request cas_batch_request(const struct store_batch *batch,
                                      void (*done)(void *context, const struct rest_reply *reply),
                                      void *context);
/* Updates the status and returns the batch's reply. Without a failure, all records have results. */
struct store_event cas_batch_ended(struct cas_store *store, const struct store_batch *batch,
                                   const struct rest_reply *failure);

#endif
