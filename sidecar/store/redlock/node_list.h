#ifndef GAVEL_STORE_REDLOCK_NODE_LIST_H
#define GAVEL_STORE_REDLOCK_NODE_LIST_H

#include "base/error.h"
#include "store/redlock/election/quorum.h"

#include <stddef.h>

/*
 * Parses the list of nodes in a Redlock URL:
 *
 *     redlock:URL,URL,URL
 *
 * Each URL is that of one Redis server (redis://, rediss://, redis+unix:). Write a comma in a
 * password as %2C. A node is named HOST:PORT/DATABASE, without credentials.
 */

constexpr int REDLOCK_NODES_MIN = 3;
/* All names together may take this many bytes. The scripts accept a little more. */
constexpr int REDLOCK_LIST_MAX = 2000;

struct redlock_node_list {
    size_t count;
    char *urls[QUORUM_NODES_MAX]; /* contain secrets */
    char *names[QUORUM_NODES_MAX];
    char *all; /* sorted names, separated by commas, as in the records */
};

/* True for any redlock: URL, valid or not. */
[[nodiscard]] bool redlock_node_list_claims(const char *url);

/* On failure, `error` gives the number of the node and the remedy, but no part of the URL. Call
 * redlock_node_list_finish() in either case. */
[[nodiscard]] bool redlock_node_list_parse(const char *url, struct redlock_node_list *list,
                                           struct error *error);
void redlock_node_list_finish(struct redlock_node_list *list);

#endif
