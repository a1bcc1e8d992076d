#include "members/habit.h"

#include "members/rank.h"

#define POLLING_TTLS 3 /* longer than an application waits for the first leader */
#define CERTAIN_TTLS 30
#define RARE_PAUSES 3 /* in a row */

/* A longer time between two asks is a pause. */
static int64_t gap_max_ns(const struct group *group) {
    if (group->config.ask_timeout_ns > 0) {
        return group->config.ask_timeout_ns;
    }
    return POLLING_TTLS * group_ttl_ns(group);
}

static void note_pause(struct group *group, int64_t pause_ns) {
    struct habit *habit = &group->habit;
    habit->series_ns = 0;
    habit->longest_pause_ns = max_i64(habit->longest_pause_ns, pause_ns);
    if (habit->pauses < RARE_PAUSES) {
        habit->pauses++;
    }
    if (habit->pauses == RARE_PAUSES && !habit->certain) {
        habit->polls = false;
    }
    group_wake_at(group, group->now.boot_ns);
}

static void extend_series(struct group *group, int64_t gap_ns) {
    struct habit *habit = &group->habit;
    /* One long piece of announced work doesn't make a poller. */
    habit->series_ns += min_i64(gap_ns, gap_max_ns(group));
    habit->total_ns += gap_ns;
    if (habit->series_ns < gap_max_ns(group)) {
        return;
    }
    habit->pauses = 0;
    habit->longest_pause_ns = 0;
    /* A scheduled task may poll while it runs, and then be silent until its next due time. */
    bool mostly = 2 * habit->total_ns >= group->now.boot_ns - group->started_ns;
    if (mostly &&
        habit->series_ns >= max_i64(POLLING_TTLS * group_ttl_ns(group), 2 * gap_max_ns(group))) {
        habit->polls = true;
        /* A follower runs no task. */
        habit->certain |=
            group->held_count == 0 || habit->total_ns >= CERTAIN_TTLS * group_ttl_ns(group);
    }
}

void habit_note_ask(struct group *group, bool bridged) {
    if (group->asking.last_ns == 0) {
        return;
    }
    int64_t gap_ns = group->now.boot_ns - group->asking.last_ns;
    if (bridged || gap_ns < gap_max_ns(group)) {
        extend_series(group, gap_ns);
    } else {
        note_pause(group, gap_ns);
    }
}

int64_t habit_rare_pause_ns(const struct group *group) {
    const struct habit *habit = &group->habit;
    if (group->config.ask_timeout_ns == 0 || habit->polls || habit->pauses < RARE_PAUSES) {
        return 0;
    }
    return habit->longest_pause_ns;
}

bool habit_never_asks(const struct group *group) {
    int64_t timeout_ns = group->config.ask_timeout_ns;
    int64_t silent_ns = group->now.boot_ns - max_i64(group->asking.last_ns, group->started_ns);
    bool timed_out = timeout_ns > 0 && silent_ns >= timeout_ns && !group->self.asked;
    return timed_out && group->habit.pauses == 0 && group->habit.total_ns < timeout_ns;
}

/* What the members' records say about their applications. */
struct census {
    bool any_asked, any_stopped, holder_idle;
};

static void count_member(struct census *census, const struct member_record *record, bool holds) {
    bool unready = member_cause_condition(record->cause) == CONDITION_UNREADY;
    /* An application in a crash loop may ask briefly in each life. */
    census->any_asked |= record->asked && !record->asked_briefly;
    if (holds) {
        census->holder_idle = record->quiet || record->asked_briefly || unready;
    }
    /* Unless an option watches it, the holder's application may just be busy. */
    if (!holds || unready) {
        census->any_stopped |= record->stopped;
    }
}

bool habit_apps_have_stopped(const struct group *group, const struct candidacy *candidacy) {
    struct census census = {.any_asked = false};
    if (!candidacy->held) {
        return false;
    }
    if (!group->config.guest) {
        count_member(&census, &group->self, candidacy->holds);
    }
    for (size_t i = 0; i < group->known && !census.any_asked; i++) {
        const struct member *member = group->roster.others[i];
        struct member_state state;
        if (rank_state(group, candidacy, &member->record, &state) && state.out == SIT_OUT_NONE) {
            count_member(&census, &member->record, member->hash == candidacy->holder);
        }
    }
    return census.holder_idle && census.any_stopped && !census.any_asked;
}
