/*
 * Our own entries in the history, which has the last 20 changes of leader and why each happened.
 * history_read.c has the queries.
 *
 * Nobody sees a whole change. The old leader knows why it stopped, but may be dead. The new one
 * knows only how the lease ended. So each writes the entry of its own grant: `why` says why its
 * predecessor left, and `ended` why it left itself. history_why() joins the two. Suppose that A
 * resigns and B takes over, with the default ttl of 10 s:
 *
 *     0 s    A steps down.
 *     0.1 s  A adds `ended` = "resigned" to its entry.
 *     2 s    A's answers have expired. It releases the lock, and B leads.
 *     2.1 s  B writes an entry with its token, and with A as the previous holder. Once it has read
 *            A's `ended`, it copies that to its own `why`, because A's entry is replaced sooner.
 *
 * If A was paused or preempted, it adds nothing, because the members' records show that. Then:
 *
 *     2.1 s  B writes its entry without a `why`.
 *     3.3 s  B reads all records, works out the reason in explain(), and writes the entry again.
 *
 * B's wait for that read is an eighth of the ttl. After a transfer, B writes "transferred" at once.
 * If A's lease wasn't released, B leaves `why` empty.
 *
 * An entry is normally written within 0.1 s, or 2 ttl on a busy store, and at the latest when we
 * exit. A new leader needs one to four exchanges for it, and one that adds `ended` needs one or
 * two. We keep a `struct own_entry` until its `why` is settled and the store has the same words, or
 * until we have sent it eight times.
 *
 * These words are not only for people. flapping.c goes by them to tell a planned restart from a
 * crash, which sets the waits of --preempt and --spread. And the status counts the faults among
 * them. So add a new word to history_meaning() in history_read.c.
 */
#include "members/registry/history.h"

#include "base/memory.h"
#include "members/placement/rank.h"
#include "members/registry/history_read.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int ATTEMPTS_MAX = 8;
constexpr int FEW_CHANGES = 4;
constexpr int64_t WRITE_DELAY_MAX_NS = 100 * NS_PER_MS; /* the handover goes first */

/*
 * The state of an entry, and what the history and its notes keep for it:
 *
 *     record.token == 0     We have the lock, but don't lead yet. The entry isn't written.
 *     !stored               It is written until a reply shows it in the store.
 *     stored                It is written again if the store has another `why` or `ended`.
 *     stored && restores    `ended` is a fault, so it is also written again if it has gone.
 *     attempts              Counts the writes. A change of `ended` resets it.
 *     explain_ns            `why` is still open, unless this is NEVER_NS. See settle_why().
 *     history.explain_ns    New entries copy this time until it has passed, and so share one read.
 *     history.planned       A write is due at `write_ns`. Further changes don't postpone it.
 *     notes.offered         We have set `ended` to WHY_UNRELIABLE, unless it already had a word. We
 *                           withdraw WHY_UNRELIABLE if we are the next to lead.
 */
struct own_entry {
    struct leader_record record; /* its token is 0 until the grant leads */
    const struct candidacy *candidacy;
    bool from_member;     /* the previous holder had a record */
    uint64_t previous_id; /* in that record; 0: not known */
    int64_t explain_ns;   /* a read that begins after this settles `why`; NEVER_NS: it is settled */
    bool stored;          /* at some time, so if it is missing now, newer ones have replaced it */
    bool restores;        /* `ended` is worth storing even then */
    unsigned attempts;
};

/* What we remember of one election for its next entries. */
struct history_notes {
    const char *why_left;   /* the word for our last step down; NULL: there was none */
    uint64_t holder_id;     /* in the record of the last other holder, while it held; 0: not seen */
    bool holder_id_is_sure; /* `holder_id` was read after we had seen the grant */
    bool offered;           /* `hands_over` is in the history, and no other holder has followed */
};

void history_init(struct history *history, size_t election_count) {
    *history = (struct history){.notes = memory_zeroed(election_count, sizeof *history->notes)};
}

/* --- Our own changes -------------------------------------------------------------------------- */

/* If no entry is left, this also resets the history's `planned`, `write_ns` and `explain_ns`. */
static void drop(struct history *history, size_t index) {
    history->count--;
    memmove(&history->own[index], &history->own[index + 1],
            (history->count - index) * sizeof *history->own);
    if (history->count == 0) {
        free(history->own);
        *history = (struct history){.notes = history->notes};
    }
}

void history_finish(struct history *history) {
    free(history->own);
    free(history->notes);
}

/* With the token 0, it finds a grant that does not lead yet. */
static struct own_entry *find_entry(const struct history *history,
                                    const struct candidacy *candidacy, uint64_t token) {
    for (size_t i = 0; i < history->count; i++) {
        if (history->own[i].candidacy == candidacy && history->own[i].record.token == token) {
            return &history->own[i];
        }
    }
    return nullptr;
}

/* A word of the record, or else nothing. Holders are also written by other programs. */
static void copy_word(char *to, size_t size, const char *text) {
    size_t length = strlen(text);
    bool fits = length < size && strchr(text, ' ') == nullptr && strcmp(text, "?") != 0 &&
                store_record_text_is_valid(text, length);
    snprintf(to, size, "%s", fits ? text : "");
}

static struct own_entry *add_entry(struct history *history, const struct candidacy *candidacy) {
    if (history->count == HISTORY_MAX) {
        drop(history, 0);
    }
    history->own = memory_grow(history->own, history->count + 1, sizeof *history->own);
    struct own_entry *entry = &history->own[history->count++];
    *entry = (struct own_entry){.candidacy = candidacy, .explain_ns = NEVER_NS};
    copy_word(entry->record.election, sizeof entry->record.election, candidacy->name);
    copy_word(entry->record.holder, sizeof entry->record.holder, candidacy->group->self.identity);
    return entry;
}

void history_see_holder(struct history *history, const struct candidacy *candidacy) {
    struct history_notes *notes = &history->notes[candidacy->index];
    const struct member *holder = roster_find(&candidacy->group->roster, candidacy->holder);
    /* The holder may release and restart before we notice that the lock is free. So a later record
     * with its identity counts only if that process leads. */
    if (holder != nullptr && (!notes->holder_id_is_sure || holder->record.leads)) {
        notes->holder_id = holder->record.id;
        notes->holder_id_is_sure = candidacy->group->roster.read_ns >= candidacy->seen_ns;
    }
}

void history_granted(struct history *history, const struct candidacy *candidacy,
                     const char *previous_holder, enum lease_end previous_lease) {
    const struct group *group = candidacy->group;
    struct history_notes *notes = &history->notes[candidacy->index];
    if (!group_has_records(group)) {
        return;
    }
    bool followed = candidacy->holder != group->hash;
    if (followed || (previous_holder[0] != '\0' && record_hash(previous_holder) != group->hash)) {
        notes->offered = false;
    }
    struct own_entry *entry = find_entry(history, candidacy, 0);
    entry = entry != nullptr ? entry : add_entry(history, candidacy);
    entry->from_member = roster_find(&group->roster, record_hash(previous_holder)) != nullptr;
    struct leader_record *record = &entry->record;
    copy_word(record->previous_holder, sizeof record->previous_holder, previous_holder);
    copy_word(record->previous_lease, sizeof record->previous_lease,
              lease_end_name(previous_lease));
}

static bool is_unsaved(const struct roster *roster, const struct own_entry *entry) {
    const struct leader_record *record = &entry->record;
    size_t cell = history_find_cell(roster, record->election, record->token);
    if (cell == CELL_NONE) {
        return record->token != 0 && (!entry->stored || entry->restores);
    }
    const struct leader_record *stored = &roster->cells[cell]->leader;
    return strcmp(stored->why, record->why) != 0 || strcmp(stored->ended, record->ended) != 0;
}

bool history_is_unsaved(const struct group *group) {
    for (size_t i = 0; i < group->history.count; i++) {
        if (is_unsaved(&group->roster, &group->history.own[i])) {
            return true;
        }
    }
    return false;
}

/* Call it before the entry changes. What happens during the wait shares it, and a stream of grants
 * is written at a slower pace. */
static void plan_write(struct history *history, const struct group *group) {
    int64_t ttl_ns = group_ttl_ns(group);
    int64_t delay_ns =
        history->count > FEW_CHANGES ? ttl_ns / 8 : min_i64(ttl_ns / 8, WRITE_DELAY_MAX_NS);
    if (!history->planned || !history_is_unsaved(group)) {
        history->write_ns =
            group->now.boot_ns + (sync_store_is_busy(group) ? 2 * ttl_ns : delay_ns);
        history->planned = true;
    }
    group_wake_at(group, history->write_ns);
}

/* The entry of our last grant, to add to it. NULL: newer entries have replaced it in the store, and
 * we don't `restore` it. */
static struct own_entry *reopen(struct history *history, const struct candidacy *candidacy,
                                bool restore) {
    const struct group *group = candidacy->group;
    struct own_entry *entry = find_entry(history, candidacy, candidacy->led_token);
    size_t cell = history_find_cell(&group->roster, candidacy->name, candidacy->led_token);
    if (entry != nullptr || (cell == CELL_NONE && !restore)) {
        return entry;
    }
    entry = add_entry(history, candidacy);
    entry->stored = true;
    entry->record.token = candidacy->led_token;
    entry->record.at_ms = max_i64(
        0, (group->now.real_ns - (group->now.boot_ns - candidacy->leads_since_ns)) / NS_PER_MS);
    if (cell != CELL_NONE) {
        entry->record = group->roster.cells[cell]->leader;
    }
    return entry;
}

/* We have offered the lock to the others, but lead again before any of them has taken it. */
static void withdraw_handover(struct history *history, const struct candidacy *candidacy) {
    plan_write(history, candidacy->group);
    struct own_entry *entry = reopen(history, candidacy, false);
    if (entry != nullptr && strcmp(entry->record.ended, WHY_UNRELIABLE) == 0) {
        entry->record.ended[0] = '\0';
        entry->restores = false;
        entry->attempts = 0;
    }
}

void history_leads(struct history *history, const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    struct history_notes *notes = &history->notes[candidacy->index];
    if (notes->offered) {
        notes->offered = false;
        withdraw_handover(history, candidacy);
    }
    struct own_entry *entry = find_entry(history, candidacy, 0);
    if (entry == nullptr) {
        return;
    }
    plan_write(history, group);
    entry->record.token = candidacy->token;
    entry->record.at_ms = max_i64(0, group->now.real_ns / NS_PER_MS);
    if (candidacy->predecessor == record_hash(entry->record.previous_holder)) {
        entry->previous_id = notes->holder_id;
    }
    if (candidacy->pinned) {
        history->write_ns = group->now.boot_ns; /* with the report that ends the command */
        copy_word(entry->record.why, sizeof entry->record.why,
                  election_reason_name(REASON_TRANSFERRED));
    } else if (history_lease_end(&entry->record) == LEASE_RELEASED) {
        if (history->explain_ns <= group->now.boot_ns) { /* later grants share the wait */
            history->explain_ns =
                max_i64(history->write_ns, group->now.boot_ns + group_ttl_ns(group) / 8);
        }
        entry->explain_ns = history->explain_ns;
    }
}

/* Whether our last grant that has led is the newest one, apart from a comeback that hasn't. */
static bool led_last(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    bool comes_back = candidacy->holder == group->hash && candidacy->predecessor == group->hash &&
                      candidacy->predecessor_token == candidacy->led_token;
    return candidacy->led_token != 0 && (candidacy->led_token == candidacy->token || comes_back);
}

/* A fault is stored even if newer entries have replaced ours. The first word stays, unless this one
 * `overrides` it. */
static void set_ended(struct history *history, const struct candidacy *candidacy, const char *word,
                      bool overrides) {
    if (!group_has_records(candidacy->group) || !led_last(candidacy)) {
        return;
    }
    plan_write(history, candidacy->group);
    struct own_entry *entry = reopen(history, candidacy, history_meaning(word).fault);
    if (entry != nullptr && (overrides || entry->record.ended[0] == '\0')) {
        copy_word(entry->record.ended, sizeof entry->record.ended, word);
        entry->restores = history_meaning(word).fault;
        entry->attempts = 0;
    }
}

void history_steps_down(struct history *history, const struct candidacy *candidacy,
                        enum election_reason reason) {
    history->notes[candidacy->index].why_left =
        reason == REASON_MAINTENANCE ? sit_out_name(SIT_OUT_PAUSED) : election_reason_name(reason);
    if (!candidacy->we_lead) {
        return;
    }
    bool failure =
        reason == REASON_APP_GONE || reason == REASON_APP_HUNG || reason == REASON_APP_UNHEALTHY;
    if (reason == REASON_DRAINING) {
        set_ended(history, candidacy, app_end_name(APP_END_SHUTDOWN), false);
    } else if (failure || reason == REASON_RESIGNED) {
        set_ended(history, candidacy, election_reason_name(reason), false);
    } else if (reason == REASON_UNREADY && candidacy->stuck) {
        set_ended(history, candidacy, member_cause_name(CAUSE_WORK_STUCK), false);
    } else if (reason == REASON_UNREADY && candidacy->step_down.left_for != CAUSE_NONE) {
        /* Our record shows the cause too, but we may recover before the successor reads it. */
        set_ended(history, candidacy, member_cause_name(candidacy->step_down.left_for), false);
    }
}

void history_see_successor(struct history *history, const struct candidacy *candidacy) {
    struct history_notes *notes = &history->notes[candidacy->index];
    bool stepped_down =
        candidacy->advice.paused || candidacy->step_down.token == candidacy->led_token;
    if (candidacy->stuck && !stepped_down) {
        /* We have lost the lease, and stuck work has kept us from taking it back. */
        set_ended(history, candidacy, member_cause_name(CAUSE_WORK_STUCK), false);
    }
    notes->holder_id = 0;
    notes->holder_id_is_sure = false;
}

void history_note_unreliable(struct history *history, const struct candidacy *candidacy) {
    history->notes[candidacy->index].offered = true;
    set_ended(history, candidacy, WHY_UNRELIABLE, false);
}

void history_app_ended(struct history *history, const struct candidacy *candidacy,
                       enum app_end end) {
    set_ended(history, candidacy, app_end_name(end), true);
}

/* --- Exchanges -------------------------------------------------------------------------------- */

static bool may_write(const struct group *group) {
    return group->stopping || group_due_or_wake(group, group->history.write_ns);
}

void history_step(const struct group *group) {
    const struct history *history = &group->history;
    if (group->roster.exchange != nullptr) {
        return; /* it may bring what we need */
    }
    bool due = history_is_unsaved(group) && may_write(group);
    for (size_t i = 0; i < history->count; i++) {
        due = group_due_or_wake(group, history->own[i].explain_ns) || due;
    }
    if (due) {
        sync_read_by(group, group->now.boot_ns, true);
    }
}

/* Why the previous holder released the lock, as far as its record shows. */
static const char *explain(const struct group *group, const struct own_entry *entry) {
    const struct leader_record *change = &entry->record;
    if (strcmp(change->previous_holder, group->self.identity) == 0) {
        const char *why_left = group->history.notes[entry->candidacy->index].why_left;
        return why_left != nullptr ? why_left : "shutdown";
    }
    const struct member *member = roster_find(&group->roster, record_hash(change->previous_holder));
    struct member_state state;
    if (member == nullptr || member->replaced ||
        !rank_state(entry->candidacy, &member->record, &state)) {
        /* Its record may have gone before we got the lock, but only members write changes. */
        bool was_member =
            entry->from_member || (change->previous_holder[0] != '\0' &&
                                   history_find_previous(&group->roster, change) != nullptr);
        return was_member ? "shutdown" : "";
    }
    const struct member_record *record = &member->record;
    if (entry->previous_id != 0 && record->id != entry->previous_id) {
        /* A new process has the same identity, and only a pause outlasts a restart. The old one may
         * have failed without reporting it, so "shutdown" would hide a crash loop from
         * flapping.c. */
        return state.out == SIT_OUT_PAUSED ? sit_out_name(SIT_OUT_PAUSED) : "";
    }
    if (record->cause != CAUSE_NONE) {
        return member_cause_name(record->cause);
    }
    if (state.out != SIT_OUT_NONE) {
        return state.out == SIT_OUT_DRAINING ? "shutdown" : sit_out_name(state.out);
    }
    if (record->spread && entry->candidacy->assigned == group->hash) {
        return election_reason_name(REASON_REBALANCED);
    }
    bool preempted = record->preempt && record->priority < group->self.priority;
    return preempted ? election_reason_name(REASON_PREEMPTED) : "";
}

static uint64_t number_of(const struct roster *roster, size_t cell) {
    const struct cell *valid = roster_valid(roster, cell);
    return valid != nullptr ? valid->leader.number : 0;
}

/* The cell with the oldest change; CELL_NONE if all are damaged or already being replaced. */
static size_t oldest_cell(const struct roster *roster) {
    size_t oldest = CELL_NONE;
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        bool damaged = roster->cells[i] != nullptr && roster->cells[i]->damaged;
        if (!damaged && !roster_is_replacing(roster, i) &&
            (oldest == CELL_NONE || number_of(roster, i) < number_of(roster, oldest))) {
            oldest = i;
        }
    }
    return oldest;
}

/* There is no need to read the history first. Any other writer since our last read has replaced the
 * oldest cell too, so our swap fails, and its reply has the current cells for the next attempt. */
void history_write(struct history *history, struct roster *roster, const struct group *group) {
    uint64_t number = 0;
    if (roster->read_all_ns == 0 || !history_is_unsaved(group) || !may_write(group)) {
        return;
    }
    history->planned = false;
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        number = number_of(roster, i) > number ? number_of(roster, i) : number;
    }
    for (size_t i = 0; i < history->count; i++) {
        struct own_entry *entry = &history->own[i];
        if (!is_unsaved(roster, entry)) {
            continue;
        }
        char text[RECORD_TEXT_SIZE];
        size_t cell = history_find_cell(roster, entry->record.election, entry->record.token);
        if (cell != CELL_NONE) {
            entry->record.number = number_of(roster, cell);
        } else {
            cell = oldest_cell(roster);
            number += number < RECORD_NUMBER_MAX;
            entry->record.number = number;
        }
        entry->attempts++;
        leader_record_format(&entry->record, text);
        if (cell != CELL_NONE) {
            roster_replace(roster, cell, text);
        }
    }
}

static void settle_why(const struct group *group, struct own_entry *entry) {
    const char *why = history_reported_why(&group->roster, &entry->record);
    if (why[0] != '\0' && entry->record.previous_holder[0] == '\0') {
        copy_word(entry->record.previous_holder, sizeof entry->record.previous_holder,
                  history_previous_holder(&group->roster, &entry->record));
    }
    if (why[0] != '\0' || group->roster.read_all_ns >= entry->explain_ns) {
        copy_word(entry->record.why, sizeof entry->record.why,
                  why[0] != '\0' ? why : explain(group, entry));
        entry->explain_ns = NEVER_NS;
    }
}

void history_exchanged(struct history *history, const struct group *group) {
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if (candidacy->lock_taken && !candidacy->we_hold) {
            history_see_holder(history, candidacy);
        }
    }
    for (size_t i = history->count; i-- > 0;) {
        struct own_entry *entry = &history->own[i];
        const struct leader_record *record = &entry->record;
        if (record->token == 0) {
            continue;
        }
        entry->stored |=
            history_find_cell(&group->roster, record->election, record->token) != CELL_NONE;
        if (entry->explain_ns != NEVER_NS) {
            settle_why(group, entry);
        }
        if (entry->attempts >= ATTEMPTS_MAX ||
            (entry->explain_ns == NEVER_NS && !is_unsaved(&group->roster, entry))) {
            drop(history, i);
        }
    }
}
