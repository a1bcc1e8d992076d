#ifndef GAVEL_SIM_NETWORK_H
#define GAVEL_SIM_NETWORK_H

#include "world.h"

/* Requests, replies and release notices, with all the faults of a network. */

/* Starts the operation that the process requested. */
void network_begin(struct world *world, struct host *host, const struct election_actions *actions);

/* Handles SEND, TIMEOUT and REPLY. */
void network_host_message(struct world *world, struct host *host, const struct message *message);

/* Handles REQUEST: the store executes it. */
void network_request(struct world *world, const struct message *message);

/* The delay of one message. Slow ones take about as long as the timeout, late ones much longer. */
int64_t network_travel_ns(struct world *world, const struct host *host, bool may_be_late);

/* Sends a message of the current operation, which may be delayed, lost or repeated. */
void network_transmit(struct world *world, struct host *host, struct message *message);

/* Shared by the models of stores: send a request, send a reply, and publish a release. */
void network_send(struct world *world, struct host *host);
void network_reply(struct world *world, struct message *message);
void network_trace_request(const struct world *world, const struct message *message,
                           const struct key_result *result);
void network_publish(struct world *world, bool clean);

/* Ends the host's connections, and with them its pending operation. */
void network_reset(struct world *world, struct host *host);

#endif
