#ifndef GAVEL_SIM_SCHEDULE_H
#define GAVEL_SIM_SCHEDULE_H

#include <stddef.h>
#include <stdint.h>

/*
 * A schedule is a seed, minus whatever is left out of it. Each fault has its own random numbers, so
 * leaving one out does not change the others.
 */

constexpr int AT_ONCE_MAX = 5000; /* events at one point in time; more means an endless loop */
constexpr int FAULTS_MAX = 128;   /* of hosts and store, and as many of applications */

/* Parts that can be turned off to simplify a schedule. */
enum schedule_part {
    PART_SLOW,
    PART_LATE,
    PART_LOST_REQUESTS,
    PART_LOST_REPLIES,
    PART_REPEATED,
    PART_LOST_WAKES,
    PART_APPS,
    PART_FOURTH_HOST,
    PART_THIRD_HOST,
    PART_RATES, /* clocks with different rates */
    PART_NOTES, /* without it, no sidecar on a session lock writes notes */
    PARTS
};

struct schedule {
    uint64_t seed;
    bool cas; /* on a compare-and-swap record; otherwise the seed chooses one of the other stores */
    bool sessions;   /* on a lock that belongs to a connection */
    bool members;    /* hosts also run a group */
    bool lasting;    /* see lasting.h */
    bool gives_back; /* see readers.c */
    bool trace;
    unsigned parts_off; /* one bit per part */
    bool left_out[2 * FAULTS_MAX];
    const unsigned char *tape; /* replaces the seed until it is used up; NULL: none */
    size_t tape_size;
};

const char *schedule_part_name(enum schedule_part part);

static inline bool schedule_is_off(const struct schedule *schedule, enum schedule_part part) {
    return (schedule->parts_off >> part & 1U) != 0;
}

/* How many of the first faults of each kind are not left out. */
int schedule_faults_left(const struct schedule *schedule, unsigned first, unsigned second);

/* Prints the options that replay the schedule. */
void schedule_print(const struct schedule *schedule);

/* Parse the arguments of --off and --without, as printed by schedule_print(). False: invalid. */
bool schedule_read_off(struct schedule *schedule, const char *text);
bool schedule_read_without(struct schedule *schedule, const char *text);

#endif
