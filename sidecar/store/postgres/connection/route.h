#ifndef GAVEL_STORE_POSTGRES_CONNECTION_ROUTE_H
#define GAVEL_STORE_POSTGRES_CONNECTION_ROUTE_H

#include "base/error.h"
#include "net/resolver.h"
#include "store/postgres/connection/link.h"
#include "store/postgres/url.h"
#include "store/store.h"

/* Parses a URL with libpq, and finds the addresses of its servers. */

/* Reads no files and resolves no names. */
[[nodiscard]] bool pg_url_parse(const char *url, struct store_url *parsed, struct error *error);
/* Whether both valid URLs name the same database, or the same service; and the same host and port.
 */
[[nodiscard]] bool pg_url_same_database(const char *one, const char *other);
[[nodiscard]] bool pg_url_same_host(const char *one, const char *other);
/* Lists the libpq environment variables that are set, for the log. Empty if none are. */
void pg_url_environment(char *names, size_t size);

/*
 * Iterates over the hosts of the URL and the addresses of each. Names are resolved off the loop.
 * The host that worked last comes first. Owned by the caller.
 */
constexpr int PG_HOSTS_MAX = 16;
constexpr int PG_HOST_SIZE = 256;
constexpr int PG_PORT_SIZE = 8;
constexpr int PG_ADDRESSES_MAX = 8;

/* The servers of the URL: only what is needed to resolve their names first, because libpq would do
 * that on the loop. */
struct pg_target {
    size_t count;
    struct {
        char host[PG_HOST_SIZE]; /* a name, an address, or the directory of a socket */
        char address[64];        /* hostaddr; empty: resolve `host`, unless it is a directory */
        char port[PG_PORT_SIZE];
    } hosts[PG_HOSTS_MAX];
    int64_t connect_timeout_ns; /* 0: not set */
    char options[512];          /* the server's command-line options; only for a marked session */
    /* The URL has an extra @, or a port that is not a number. Host, port and database may then be
     * parts of a password that is not percent-encoded, so none of them is shown. */
    bool ambiguous;
    bool system_cas; /* sslrootcert=system, which this libpq takes for the name of a file */
};

struct pg_route {
    struct resolver resolver;
    const char *url;
    const char *user, *password; /* NULL: libpq finds them */
    const char *password_file;   /* see struct store_access */
    const char *identity;
    void (*resolved)(
        void *context); /* called after pg_route_next() has returned PG_ROUTE_RESOLVING */
    void *context;

    struct pg_target target;
    size_t hosts_tried; /* hosts already used in this round */
    size_t host;        /* index of the current host */
    size_t preferred;   /* index of the host to try first */
    size_t address_count, next_address;
    char addresses[PG_ADDRESSES_MAX][64];
    char address[64];        /* the current one; empty for a socket */
    bool pooled;             /* address_search.c has found a pooler there */
    struct lookup *lookup;   /* NULL: none */
    char error[PG_TEXT_MAX]; /* of the last failed lookup; empty if none failed */
};

enum pg_route_next { PG_ROUTE_READY, PG_ROUTE_RESOLVING, PG_ROUTE_END };

void pg_route_init(struct pg_route *route, uv_loop_t *loop, struct open_handles *handles,
                   const char *url, const char *identity);
/* Uses this URL, user and password from now on. */
void pg_route_set_access(struct pg_route *route, const struct store_access *access);
/* Starts a round by reading the URL into `target`. On false, `text` says what is wrong with it. */
[[nodiscard]] bool pg_route_begin(struct pg_route *route, char text[PG_TEXT_MAX]);
/* Moves to the next address. After PG_ROUTE_RESOLVING, call it again from `resolved`. */
enum pg_route_next pg_route_next(struct pg_route *route);
/* Whether this round has no further address or host. */
[[nodiscard]] bool pg_route_is_last(const struct pg_route *route);
/* Opens a connection to the current address. */
[[nodiscard]] bool pg_route_open(const struct pg_route *route, struct pg_link *link,
                                 enum pg_failure *failure, char text[PG_TEXT_MAX]);
/* Formats a message about the current address: "10.0.0.7:5432: WHAT". */
void pg_route_blame_address(const struct pg_route *route, const char *what, char text[PG_TEXT_MAX]);
/* The same for a timeout, with the name in the URL: "db.example:5432: WHAT". */
void pg_route_blame(const struct pg_route *route, const char *what, char text[PG_TEXT_MAX]);
/* Cancels a lookup: `resolved` is not called any more. */
void pg_route_cancel(struct pg_route *route);

#endif
