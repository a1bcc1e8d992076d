#ifndef GAVEL_SIM_CAS_H
#define GAVEL_SIM_CAS_H

#include "world.h"

/*
 * A record that changes only by compare-and-swap, as in etcd and Kubernetes. The server is a model,
 * the protocol is the shipped store/kv/cas_lease.c.
 *
 * Writes are applied after their timeout or twice, and watches are late or silent. The record is
 * labelled, emptied, deleted or restored, and a model of client-go competes for it. No sidecar may
 * flood the server. It assumes that:
 * - A backup is restored only if no sidecar has written for the longest ttl, or if all running
 *   sidecars have seen a newer token and none starts for that long. No earlier request is executed
 *   afterwards.
 * - Kubernetes never issues a version twice. etcd may, because there the value is compared too.
 * - If the record can be lost, --wait is at least the longest ttl. A token may then fall only if
 *   its sidecar hasn't seen the lost one and its clock is behind it, or if a backup revives a
 *   leader whose virtual machine was paused.
 * - A record shared with client-go is never restored, and is deleted or emptied only while
 *   client-go holds it.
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
