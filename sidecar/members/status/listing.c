#include "members/status/listing.h"

#include "members/admin/transfer.h"
#include "members/placement/rank.h"
#include "members/registry/history_read.h"

#include <stdlib.h>
#include <string.h>

struct row {
    const struct member_record *record;
    uint64_t hash;
    const char *instead; /* of the condition in its record; NULL: that holds */
};

static void put_optional(struct json_writer *json, const char *name, const char *text) {
    json_put_text(json, name, text[0] != '\0' ? text : nullptr);
}

static void put_age(const struct group *group, int64_t read_ns, struct json_writer *json) {
    json_put_if_known(json, "age_ms", read_ns != 0, (group->now.boot_ns - read_ns) / NS_PER_MS);
}

/* An empty name stands for all elections. */
static bool concerns(const struct group *group, size_t election, const char *name) {
    return election == ALL_ELECTIONS || name[0] == '\0' ||
           strcmp(name, group->config.elections[election]) == 0;
}

/* Among several elections, a member is out only if it is out in all. Returns false if it takes part
 * in none. */
static bool find_out(const struct group *group, size_t election, const struct member_record *record,
                     enum sit_out *out) {
    bool found = false;
    for (size_t i = 0; i < group->config.election_count; i++) {
        struct member_state state;
        if ((election == ALL_ELECTIONS || election == i) &&
            rank_state(&group->candidacies[i], record, &state)) {
            *out = !found || state.out == SIT_OUT_NONE ? state.out : *out;
            found = true;
            if (*out == SIT_OUT_NONE) {
                break;
            }
        }
    }
    return found;
}

static void put_leads(const struct group *group, size_t election, const struct row *row,
                      struct json_writer *json) {
    bool any = false, unconfirmed = false;
    json_put(json, "leads", "[");
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if ((election == ALL_ELECTIONS || election == i) && candidacy->lock_taken &&
            candidacy->holder == row->hash) {
            json_put_text(json, nullptr, group->config.elections[i]);
            any = true;
            unconfirmed |= candidacy->we_hold
                               ? !candidacy->we_lead
                               : candidacy->summary.shown.holder_report != REPORT_LEADS;
        }
    }
    json_append(json, "]");
    bool silent = group->config.guest && row->instead != nullptr;
    json_put_text(json, "role", !any ? "follower" : silent ? "unknown" : "leader");
    json_put(json, "unconfirmed", unconfirmed ? "true" : "false");
}

/* How often the holder's delay is doubled for this member; 0 if it would not step down anyway. */
static unsigned find_doublings(const struct candidacy *candidacy, const struct row *row) {
    const struct group *group = candidacy->group;
    const struct member *other = roster_find(&group->roster, candidacy->holder);
    if (!candidacy->lock_taken || candidacy->holder == row->hash ||
        (!candidacy->we_hold && other == nullptr)) {
        return 0;
    }
    const struct member_record *holder = candidacy->we_hold ? &group->self : &other->record;
    bool shares = holder->spread && row->record->spread &&
                  (group->config.spread ? candidacy->assigned == row->hash
                                        : row->record->priority >= holder->priority);
    if (!shares && !(holder->preempt && row->record->priority > holder->priority)) {
        return 0;
    }
    const struct member *member = roster_find(&group->roster, row->hash);
    return member != nullptr ? flapping_doublings(candidacy, member)
                             : flapping_reported(candidacy, row->record).losses;
}

static void put_doublings(const struct group *group, size_t election, const struct row *row,
                          struct json_writer *json) {
    int64_t max = 0;
    for (size_t i = 0; i < group->config.election_count; i++) {
        if ((election == ALL_ELECTIONS || election == i) &&
            rank_competes(&group->candidacies[i], row->record, nullptr)) {
            max = max_i64(max, find_doublings(&group->candidacies[i], row));
        }
    }
    json_put_number(json, "doublings", max);
}

/* Our own record has the time of our last attempt, so we show the store's copy. 0: the store
 * has none. */
static int64_t last_beat_ms(const struct group *group, const struct member_record *record) {
    if (record != &group->self) {
        return record->beat_ms;
    }
    if (group->sync.cell == CELL_NONE) {
        return 0;
    }
    const struct cell *stored = roster_valid(&group->roster, group->sync.cell);
    return stored != nullptr ? stored->member.record.beat_ms : 0;
}

static void put_asked(const struct row *row, struct json_writer *json) {
    const struct member_record *record = row->record;
    bool known = record->asked || record->quiet || record->cause == CAUSE_NOT_ASKED;
    const char *asked = record->asked ? "true" : "false";
    json_put(json, "asked", known && row->instead == nullptr ? asked : "null");
}

static void put_member(const struct group *group, size_t election, const struct row *row,
                       struct json_writer *json) {
    const struct member_record *record = row->record;
    enum sit_out out = SIT_OUT_NONE;
    if (!find_out(group, election, record, &out)) {
        return;
    }
    enum condition condition =
        out != SIT_OUT_NONE ? CONDITION_OUT : member_cause_condition(record->cause);
    const char *reason = out != SIT_OUT_NONE ? sit_out_name(out) : member_cause_name(record->cause);
    json_put(json, nullptr, "{");
    json_put_text(json, "identity", record->identity);
    json_put(json, "self", record == &group->self ? "true" : "false");
    put_leads(group, election, row, json);
    json_put_text(json, "condition",
                  row->instead != nullptr ? row->instead : condition_name(condition));
    json_put_text(json, "reason", row->instead != nullptr ? nullptr : reason);
    put_asked(row, json);
    json_put_number(json, "priority", record->priority);
    put_doublings(group, election, row, json);
    put_optional(json, "address", record->address);
    put_optional(json, "version", record->version);
    json_put_time(json, "last_beat", last_beat_ms(group, record));
    json_append(json, "}");
}

static int compare_rows(const void *one, const void *other) {
    const struct row *a = one, *b = other;
    return strcmp(a->record->identity, b->record->identity);
}

/* A killed sidecar's record goes on saying that it is ready, until it is gone. */
static bool may_be_dead(const struct group *group, const struct member *member) {
    return member->late || group_doubts(group, member) || summary_has_dropped_out(group, member);
}

static void put_members(const struct group *group, size_t election, struct json_writer *json) {
    struct row rows[MEMBERS_MAX + 1] = {{&group->self, group->hash, nullptr}};
    size_t count = group->config.guest ? 0 : 1;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        if (cell != nullptr && !cell->member.hidden) {
            const struct member *member = &cell->member;
            const char *instead = member->gone                 ? "gone"
                                  : may_be_dead(group, member) ? "unknown"
                                                               : nullptr;
            rows[count++] = (struct row){&member->record, member->hash, instead};
        }
    }
    qsort(rows, count, sizeof *rows, compare_rows);
    json_put(json, "members", "[");
    for (size_t i = 0; i < count; i++) {
        put_member(group, election, &rows[i], json);
    }
    json_append(json, "]");
}

static void put_pauses(const struct group *group, size_t election, struct json_writer *json) {
    json_put(json, "pauses", "[");
    for (size_t i = CELL_PAUSES; i < CELL_HISTORY; i++) {
        const struct pause_record *pause = roster_pause(&group->roster, i, group->now.real_ns);
        if (pause != nullptr && concerns(group, election, pause->election)) {
            json_put(json, nullptr, "{");
            json_put_text(json, "identity", pause->identity);
            put_optional(json, "election", pause->election);
            json_put_time(json, "until", pause->until_ms);
            json_append(json, "}");
        }
    }
    json_append(json, "]");
}

static void put_transfer(const struct group *group, size_t election, struct json_writer *json) {
    const struct cell *cell = group->to_transfer != nullptr ? transfer_in_progress(group) : nullptr;
    if (cell == nullptr || !concerns(group, election, cell->transfer.election)) {
        json_put(json, "transfer", "null");
        return;
    }
    json_put(json, "transfer", "{");
    json_put_text(json, "election", cell->transfer.election);
    json_put_text(json, "to", cell->transfer.target);
    json_append(json, "}");
}

void listing_members(const struct group *group, size_t election, struct json_writer *json) {
    json_append(json, "{");
    put_members(group, election, json);
    put_pauses(group, election, json);
    put_transfer(group, election, json);
    json_put(json, "enabled", group_has_records(group) ? "true" : "false");
    put_age(group, group->roster.read_ns, json);
    put_optional(json, "problem", group->sync.problem.text);
    json_append(json, "}");
}

void listing_history(const struct group *group, size_t election, struct json_writer *json) {
    const struct leader_record *list[HISTORY_MAX];
    size_t count = history_list(group, list);
    json_append(json, "{");
    json_put(json, "history", "[");
    for (size_t i = 0; i < count; i++) {
        const struct leader_record *change = list[i];
        if (!concerns(group, election, change->election)) {
            continue;
        }
        json_put(json, nullptr, "{");
        json_put_time(json, "at", change->at_ms);
        json_put_text(json, "election", change->election);
        json_put_text(json, "holder", change->holder);
        json_put_number(json, "token", (int64_t)change->token);
        put_optional(json, "previous_holder", history_previous_holder(&group->roster, change));
        put_optional(json, "previous_lease", change->previous_lease);
        put_optional(json, "why", history_why(group, change));
        put_optional(json, "ended", change->ended);
        json_append(json, "}");
    }
    json_append(json, "]");
    put_age(group, group->roster.read_all_ns, json);
    json_append(json, "}");
}

/* --- For the verdict -------------------------------------------------------------------------- */

/* As with `gavel exec --members`, it has joined this election only to find the members. */
static bool works_elsewhere(const struct member_record *record, struct member_state state) {
    bool competes = record->usual.out == SIT_OUT_NONE;
    for (size_t i = 0; i < record->part_count; i++) {
        competes = competes || record->parts[i].state.out == SIT_OUT_NONE;
    }
    return competes && state.out == SIT_OUT_NO_APP && state.app != MEMBER_APP_SEEN;
}

/* Why a member is unready. */
static const char *const cause_texts[CAUSE_COUNT] = {
    [CAUSE_POD_NOT_READY] = "its pod is unready (--follow-pod)",
    [CAUSE_NOT_ASKED] = "its application has not asked who leads in time",
    [CAUSE_PORT_CLOSED] = "its application does not listen on --follow-port",
    [CAUSE_WORK_STUCK] = "its application's cancelled work has not ended",
    [CAUSE_WORK_FAILING] = "its application says that its work fails",
};

void listing_survey(const struct group *group, size_t election, struct board_survey *survey) {
    static_assert(BOARD_SURVEY_MAX > MEMBERS_MAX + PAUSES_MAX, "all fit, and this replica");
    const struct candidacy *candidacy = &group->candidacies[election];
    const struct cell *transfer =
        group->to_transfer == candidacy ? transfer_in_progress(group) : nullptr;
    survey->count = 0;
    survey->transfer_to = transfer != nullptr ? transfer->transfer.target : nullptr;
    survey->own_cause = cause_texts[group->self.cause];
    history_survey(candidacy, survey);
    for (size_t i = CELL_MEMBERS; group->current && i < CELL_PAUSES; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        const struct member *member = cell != nullptr ? &cell->member : nullptr;
        struct member_state state;
        if (member != nullptr && !member->hidden &&
            rank_state(candidacy, &member->record, &state) &&
            !works_elsewhere(&member->record, state)) {
            survey->members[survey->count++] =
                (struct board_member){.identity = member->record.identity,
                                      .condition = member_cause_condition(member->record.cause),
                                      .cause = cause_texts[member->record.cause],
                                      .out = state.out,
                                      .silent = member->gone || group_doubts(group, member)};
        }
    }
    for (size_t i = CELL_PAUSES; i < CELL_HISTORY; i++) {
        const struct pause_record *pause = roster_pause(&group->roster, i, group->now.real_ns);
        uint64_t hash = pause != nullptr ? record_hash(pause->identity) : 0;
        if (pause != nullptr && concerns(group, election, pause->election) && hash != group->hash &&
            roster_find(&group->roster, hash) == nullptr) {
            survey->members[survey->count++] = (struct board_member){
                .identity = pause->identity, .out = SIT_OUT_PAUSED, .silent = true};
        }
    }
}
