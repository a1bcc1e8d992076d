#ifndef GAVEL_SIM_FAULTS_H
#define GAVEL_SIM_FAULTS_H

#include "world.h"

/*
 * Faults of hosts, and random single faults.
 *
 * P3 excludes VM pauses that CLOCK_REALTIME does not show, so they do not occur here. REALTIME only
 * steps back once every lease that depends on it to reveal the last pause has been seen past its
 * deadline. After a backward step, no VM pause starts before every lease counted on the old clock
 * is over. A VM pause does not extend a validity, because its reader checks REALTIME too.
 */

/* Injects one random fault. */
void faults_random(struct world *world);

/* Loses the key in one of LOSSES ways. False: not possible now. */
constexpr int LOSSES = 7;
bool faults_lose_key(struct world *world, int kind);

void faults_crash(struct world *world, struct host *host, int64_t back_after_ns);
void faults_cut(struct world *world, struct host *host, int64_t time_ns);
void faults_deafen(struct world *world, struct host *host, int64_t time_ns);
void faults_leave(struct world *world, struct host *host, bool drain);
bool faults_vm_pause(struct world *world, struct host *host, int64_t time_ns);
bool faults_step_real(struct world *world, struct host *host, int64_t step_ns);

#endif
