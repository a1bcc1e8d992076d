#ifndef GAVEL_TESTS_KIT_FAKE_STORE_H
#define GAVEL_TESTS_KIT_FAKE_STORE_H

#include "store/store.h"

/*
 * An in-memory store for tests. Several stores of this process can connect to one server, with the
 * URL "fake:NAME". Tests can make the network and the server fail in many ways. Locks expire by
 * CLOCK_BOOTTIME, and the record follows the rules for Redis. Single-threaded.
 */

enum fake_fault {
    FAKE_FINE,
    FAKE_LOSE_REQUEST, /* the request never arrives */
    FAKE_LOSE_REPLY,   /* the request is executed, but its reply never arrives */
    FAKE_REFUSE,       /* the server replies with an error */
};

struct fake_lock {
    char key[256]; /* "NS/NAME" */

    bool held;
    unsigned char nonce[NONCE_BYTES];
    char holder[IDENTITY_MAX + 1];
    int64_t expires_boot_ns;
    enum prior prior; /* as first reported for this grant, kept for retries */
    enum prior_doubt doubt;

    bool recorded;
    bool clean;
    uint64_t token;
    int64_t longest_ttl_ns;
    int64_t end_us; /* of the last lease, by the server's clock */
    char server[SERVER_ID_MAX];
};

/* A small record, see store/records.h. */
struct fake_record {
    char key[256]; /* "NS/ELECTION" */
    char name[STORE_RECORD_NAME_MAX + 1];
    char text[STORE_RECORD_TEXT_MAX + 1];
};

/* Tests may change everything except `name`, `locks`, `records` and `stores` at any time. */
struct fake_server {
    char name[64];
    char id[SERVER_ID_MAX];   /* change it to simulate another server or a restart */
    int64_t clock_offset_us;  /* relative to CLOCK_REALTIME */
    int64_t request_delay_ns; /* before a request is executed */
    int64_t reply_delay_ns;   /* after it was executed */
    enum fake_fault fault;    /* of the next requests */
    unsigned fault_count;     /* how many of them; UINT_MAX: all */
    bool frozen;              /* requests wait while this is true */
    uint32_t warnings;        /* enum warning, in every reply */
    unsigned requests;        /* executed so far */

    struct fake_lock *locks;
    size_t lock_count;
    struct fake_record *records;
    size_t record_count;
    struct fake_store *stores;
    struct fake_server *next;
};

extern const struct store_type fake_store_type;

struct fake_server *fake_server_create(const char *name);
/* All its stores must be closed. `server` may be NULL. */
void fake_server_destroy(struct fake_server *server);

/* Deletes everything, like FLUSHALL. */
void fake_server_forget(struct fake_server *server);
/* The lock of "NS/NAME", created if necessary. Valid until the next one is created. */
struct fake_lock *fake_server_lock(struct fake_server *server, const char *namespace_,
                                   const char *election);
/* Sends STORE_LOST from all stores, as if a connection had been lost. */
void fake_server_lose(struct fake_server *server, const char *namespace_, const char *election);

#endif
