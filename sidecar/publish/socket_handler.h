#ifndef GAVEL_PUBLISH_SOCKET_HANDLER_H
#define GAVEL_PUBLISH_SOCKET_HANDLER_H

#include "base/list.h"
#include "base/parse.h"
#include "base/timer.h"
#include "publish/socket.h"

/*
 * A handler serves one verb on the socket. socket.c accepts connections, frames lines and
 * finds the verb in socket_setup.handlers. The handler either replies at once, or keeps the
 * connection from client_begin() until client_end().
 */

constexpr int LINE_MAX_BYTES = 512; /* of a request, without the newline */
constexpr int WORDS_MAX = 8;        /* after the verb */

/* One connection. It is freed in a later turn of the loop than the one that closes it. Handlers
 * only read these members. */
struct client {
    struct socket_server *server;
    const struct socket_setup *setup;
    const struct socket_handler *handler; /* that keeps the connection; NULL: none */
    void *context;                        /* from the row of the last verb */
    struct span request;                  /* the whole line; valid only while a handler starts */
    struct board_entry *entry;            /* as given to client_begin() */
    void *state;                 /* the handler's own; valid until the next client_begin() */
    struct list_link in_handler; /* see socket_handler_clients() */
    pid_t pid;                   /* of the peer; 0: in another PID namespace */
    uint64_t id;                 /* increases with each connection */
    bool closed_by_peer;

    /* For socket.c alone. */
    struct list_link link;
    struct verb *verb;
    uv_pipe_t pipe;
    struct timer timer; /* its purpose depends on the phase, see on_timer() */
    uv_write_t write;
    uv_shutdown_t shutdown;
    struct open_handles handles;
    enum socket_phase phase;
    bool served;        /* has completed a request */
    bool processing;    /* inside client_process() */
    bool write_failed;  /* the peer has closed the connection, or is about to be disconnected */
    uint64_t active_ms; /* uv_now() of the last request, or of the connection */
    char *unsent;       /* output in flight; NULL: none */
    size_t length;      /* of `input` */
    char input[2 * LINE_MAX_BYTES];
};

struct socket_handler {
    const char *verb;
    /* Set one of these. `start` is for "VERB [ELECTION]". `start_words` gets the words after the
     * verb: `count` may exceed WORDS_MAX, and the words after the last one are empty. */
    void (*start)(struct client *client, struct board_entry *entry);
    void (*start_words)(struct client *client, const struct span words[WORDS_MAX], size_t count);
    bool needs_no_election; /* the other verbs are refused with --no-election */

    /* The rest applies while it keeps a connection, and is optional. */
    size_t state_size;
    int send_buffer; /* SO_SNDBUF */
    /* Input goes to `line`, or is refused with the text `no_input`. Without either, it stays unread
     * until client_end(). */
    void (*line)(struct client *client, struct span line);
    const char *no_input;
    /* After a failed write, keep reading to find out `closed_by_peer`. */
    bool reads_to_end;
    void (*flushed)(struct client *client); /* client_can_send() is true again */
    void (*woken)(struct client *client);   /* see client_wake_at() */
    void (*changed)(struct client *client); /* the view of its election */
    void (*drain)(struct client *client);   /* the sidecar starts to shut down */
    void (*gone)(struct client *client);    /* closed or refused before client_end() */
};

/* Returns NULL after sending an error. */
struct board_entry *client_find_election(struct client *client, struct span name);

/* Gives the connection to the handler of its last verb. Returns its state, zeroed. `entry` is
 * NULL for a handler about no election. */
void *client_begin(struct client *client, struct board_entry *entry);
/* Call it before sending the last reply. The next request is never handled within this call. */
void client_end(struct client *client);
/* Handles the requests that have waited for client_end() now, not in the next turn of the loop. */
void socket_resume(struct socket_server *server);
/* The index of client->entry. */
size_t client_election(const struct client *client);

/* Writes the name of the peer's program, or "" if that is unknown. */
void client_program(const struct client *client, char *text, size_t size);

/* False while earlier output is unsent, and after a failed write. Always true when a handler
 * starts. */
[[nodiscard]] bool client_can_send(const struct client *client);
/* Sends whole lines. The write fails unless client_can_send(). A failed write never calls the
 * handler: further output is dropped, and the loop closes the connection later. */
void client_send(struct client *client, const char *text, size_t length);
/* Counts the request as ok, sends the JSON as a line, and frees its text. */
void client_send_json(struct client *client, struct json_writer *json);
/* Counts a request that has succeeded. Errors are counted when they are sent. */
void client_count_ok(struct client *client);

/* Error codes are a stable interface. */
#define ERROR_BAD_REQUEST "bad-request"
#define ERROR_TOO_MANY "too-many"
void client_send_error(struct client *client, const char *code, const char *text);
/* The same, and closes the connection. It calls `gone` before it returns. */
void client_refuse(struct client *client, const char *code, const char *text);
/* If the sidecar is shutting down, sends that error and returns true. */
[[nodiscard]] bool client_reject_in_drain(struct client *client);

/* Calls `woken` at this BOOTTIME. Requires client_can_send(), and unsent output cancels it. */
void client_wake_at(struct client *client, int64_t at_ns);

/* The connections that a handler keeps for one election, linked by `in_handler`. */
const struct list *socket_handler_clients(const struct socket_server *server,
                                          const struct socket_handler *handler, size_t election);
/* NULL: it is gone. */
struct client *socket_find_client(const struct socket_server *server, uint64_t id);
/* The id of the newest connection. */
uint64_t socket_last_id(const struct socket_server *server);

#endif
