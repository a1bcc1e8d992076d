#ifndef GAVEL_SIM_CAS_H
#define GAVEL_SIM_CAS_H

#include "world.h"

/*
 * A record that changes only by compare-and-swap, as in etcd and Kubernetes. The server is a model,
 * the protocol is the shipped store/cas/lock.c.
 */

/* --- Client: what a store does around the protocol -------------------------------------------- */

void cas_client_start(struct host *host);
void cas_client_submit(struct world *world, struct host *host, const struct store_request *request);

/* Handles SEND, TIMEOUT, REPLY, and WAKE, which is an event of the watch. */
void cas_client_message(struct world *world, struct host *host, const struct message *message);

/* --- Server ----------------------------------------------------------------------------------- */

/* A read or write reaches the server. */
void cas_server_request(struct world *world, const struct message *message);

/* Stores the record under a new version, and notifies the watches. `by` is for the trace. */
void cas_server_put(struct world *world, struct cas_record record, const char *by);

/* Goes back to an older record. Requests in flight are lost, and no watch is notified. */
void cas_server_restore(struct world *world, const struct cas_record *backup);

struct cas_condition cas_condition_of(const struct cas_record *record);
bool cas_server_matches(const struct world *world, const struct cas_condition *condition);

/* --- Faults ----------------------------------------------------------------------------------- */

/* Chooses the kind of server, and who else uses the record. Call it after plan_make(). */
void cas_faults_plan(struct world *world);
void cas_faults_random(struct world *world);

/* Loses the record in one of LOSSES ways. False: not possible now. */
bool cas_faults_lose(struct world *world, int kind);

/* A scenario: a backup is restored soon after a takeover. */
void cas_scenario_restore(struct world *world, const struct message *message);

/* --- Another program that competes for the record, as client-go does -------------------------- */

void cas_rival_start(struct world *world);

#endif
