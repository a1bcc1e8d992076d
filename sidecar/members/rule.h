#ifndef GAVEL_MEMBERS_RULE_H
#define GAVEL_MEMBERS_RULE_H

#include "base/error.h"
#include "election/election.h"
#include "members/registry/roster.h"
#include "publish/board_members.h"

/*
 * Declares what the header of every rule needs.
 *
 * A rule that keeps state has a struct of its own, in its own header. A function that changes this
 * struct gets it as its first argument, and gets the group or the candidacy as const. If a result
 * concerns another rule, the function returns it, and group.c or candidacy.c passes it on. A
 * function that adds to an exchange also gets the roster, and changes it only through roster.h.
 * tests/lint/owners.py checks all this.
 */
struct group;
struct candidacy;

/* The one part of a const group that changes, because any rule may ask for a step, a random number
 * or an exchange. Rules do so with the functions of state.h and registry/sync.h. */
struct agenda {
    int64_t wake_ns; /* when group_step() is due */
    uint64_t random;
    int64_t extra_beat_ns; /* when a beat before the regular one is due; NEVER_NS: none */
    int64_t extra_read_ns; /* when a read without a beat is due; NEVER_NS: none */
    bool urgent;           /* the extra beat does not wait for a handover */
    bool read_now;         /* the next exchange does not wait for a busy store */
    bool read_all;         /* the next exchange reads every cell */
};

#endif
