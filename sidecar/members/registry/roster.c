#include "members/registry/roster.h"

#include "base/memory.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int SPARE_MEMBERS = 4; /* cells that are read behind the last one in use */
constexpr int SPARE_PAUSES = 2;

struct exchange {
    int64_t began_ns;
    bool all;
    size_t count;
    size_t cells[CELL_COUNT];     /* those in the batch */
    struct store_record *records; /* one for each of them */
};

static void format_name(unsigned cell, char *name, size_t size) {
    if (cell < CELL_PAUSES) {
        snprintf(name, size, "member.%u", cell - CELL_MEMBERS);
    } else if (cell < CELL_HISTORY) {
        snprintf(name, size, "pause.%u", cell - CELL_PAUSES);
    } else if (cell < CELL_TRANSFER) {
        snprintf(name, size, "leader.%u", cell - CELL_HISTORY);
    } else {
        snprintf(name, size, "transfer");
    }
}

void roster_init(struct roster *roster, uint64_t own_hash) {
    *roster = (struct roster){.own_hash = own_hash};
    for (unsigned i = 0; i < CELL_COUNT; i++) {
        format_name(i, roster->cache[i].name, sizeof roster->cache[i].name);
    }
}

static void end_exchange(struct roster *roster) {
    free(roster->exchange->records);
    free(roster->exchange);
    roster->exchange = nullptr;
}

void roster_finish(struct roster *roster) {
    if (roster->exchange != nullptr) {
        end_exchange(roster);
    }
    for (size_t i = 0; i < CELL_COUNT; i++) {
        free(roster->cells[i]);
        cache_free(&roster->cache[i]);
    }
}

/* --- Looking up ------------------------------------------------------------------------------- */

const struct cell *roster_valid(const struct roster *roster, size_t cell) {
    assert(cell < CELL_COUNT);
    return roster->cells[cell] != nullptr && roster->cells[cell]->valid ? roster->cells[cell]
                                                                        : nullptr;
}

const struct member *roster_find(const struct roster *roster, uint64_t hash) {
    for (size_t i = 0; i < roster->other_count; i++) {
        if (roster->others[i]->hash == hash) {
            return roster->others[i];
        }
    }
    return nullptr;
}

const struct cell *roster_transfer(const struct roster *roster, uint64_t token, int64_t now_ns) {
    const struct cell *cell = roster_valid(roster, CELL_TRANSFER);
    if (cell == nullptr || cell->transfer.done || token > cell->transfer.token) {
        return nullptr;
    }
    return now_ns < cell->changed_ns + cell->transfer.end_ms * NS_PER_MS ? cell : nullptr;
}

const struct pause_record *roster_pause(const struct roster *roster, size_t cell, int64_t real_ns) {
    assert(cell >= CELL_PAUSES && cell < CELL_HISTORY);
    const struct cell *valid = roster_valid(roster, cell);
    if (valid == nullptr) {
        return nullptr;
    }
    int64_t until_ms = valid->pause.until_ms;
    return until_ms == 0 || real_ns / NS_PER_MS < until_ms ? &valid->pause : nullptr;
}

bool roster_is_paused(const struct roster *roster, const char *identity, const char *election,
                      int64_t real_ns) {
    for (size_t i = CELL_PAUSES, left = roster->pause_count; left > 0; i++) {
        left -= roster->cells[i] != nullptr;
        const struct pause_record *pause = roster_pause(roster, i, real_ns);
        if (pause != nullptr && strcmp(pause->identity, identity) == 0 &&
            (pause->election[0] == '\0' || strcmp(pause->election, election) == 0)) {
            return true;
        }
    }
    return false;
}

/* --- The batch -------------------------------------------------------------------------------- */

void roster_begin(struct roster *roster, int64_t now_ns, bool all) {
    assert(roster->exchange == nullptr);
    roster->exchange = memory_zeroed(1, sizeof *roster->exchange);
    roster->exchange->began_ns = now_ns;
    roster->exchange->all = all;
}

bool roster_is_replacing(const struct roster *roster, size_t cell) {
    assert(roster->exchange != nullptr && cell < CELL_COUNT);
    return roster->cache[cell].replace;
}

void roster_replace(struct roster *roster, size_t cell, const char *text) {
    if (!roster_is_replacing(roster, cell) && roster->cache[cell].damage == nullptr) {
        cache_replace(&roster->cache[cell], text);
    }
}

/* The cell behind the last one from `first` on that an ordinary exchange reads. */
static size_t window_end(const struct roster *roster, size_t first, size_t end, size_t spare) {
    size_t used = end;
    while (used > first && roster->cells[used - 1] == nullptr) {
        used--;
    }
    return used + spare < end ? used + spare : end;
}

void roster_batch(struct roster *roster, struct store_batch *batch) {
    struct exchange *exchange = roster->exchange;
    assert(exchange != nullptr && exchange->records == nullptr);
    size_t members_end = window_end(roster, CELL_MEMBERS, CELL_PAUSES, SPARE_MEMBERS);
    size_t pauses_end = window_end(roster, CELL_PAUSES, CELL_HISTORY, SPARE_PAUSES);
    for (size_t i = 0; i < CELL_COUNT; i++) {
        if (exchange->all || roster->cache[i].replace || i < members_end ||
            (i >= CELL_PAUSES && i < pauses_end) || i == CELL_TRANSFER) {
            exchange->cells[exchange->count++] = i;
        }
    }
    exchange->records = memory_zeroed(exchange->count, sizeof *exchange->records);
    for (size_t i = 0; i < exchange->count; i++) {
        exchange->records[i] = cache_request(&roster->cache[exchange->cells[i]]);
    }
    batch->records = exchange->records;
    batch->count = exchange->count;
}

/* --- The results ------------------------------------------------------------------------------ */

static bool parse_member(struct roster *roster, struct cell *cell, const char *text,
                         int64_t now_ns) {
    struct member *member = &cell->member;
    struct member_record record = {.id = 0};
    if (!member_record_parse(text, &record)) {
        return false;
    }
    uint64_t hash = record_hash(record.identity);
    if (cell->valid && record.id == member->record.id && hash == member->hash) {
        bool led_twice = member->record.leads && record.leads;
        member->led_twice_ns = led_twice ? member->alive_ns : 0;
        member->alive_ns = roster->read_ns;
        if (member->gone || member->record.cause != record.cause) {
            member->same_since_ns = now_ns;
        }
    } else {
        *member = (struct member){.hash = hash, .first_seen_ns = now_ns, .same_since_ns = now_ns};
    }
    member->record = record;
    member->record_ns = now_ns;
    member->declined = false;
    member->replaced = false;
    return true;
}

static bool parse_cell(struct roster *roster, size_t index, int64_t now_ns) {
    struct cell *cell = roster->cells[index];
    const char *text = roster->cache[index].stored;
    if (index < CELL_PAUSES) {
        return parse_member(roster, cell, text, now_ns);
    }
    if (index < CELL_HISTORY) {
        return pause_record_parse(text, &cell->pause);
    }
    return index < CELL_TRANSFER ? leader_record_parse(text, &cell->leader)
                                 : transfer_record_parse(text, &cell->transfer);
}

static void take_result(struct roster *roster, size_t index, const struct store_record *record,
                        int64_t now_ns) {
    const char *text = record->result == RECORD_WRITTEN ? record->text : record->found;
    bool damaged = record->result == RECORD_DAMAGED;
    struct cell *cell = roster->cells[index];
    bool exists = damaged || text != nullptr;
    bool same = store_record_is_same(roster->cache[index].stored, text);
    cache_update(&roster->cache[index], record, "");
    if (exists != (cell != nullptr) && index < CELL_HISTORY && record->result != RECORD_WRITTEN) {
        roster->reshaped = true;
    }
    if (!exists) {
        free(cell);
        roster->cells[index] = nullptr;
        return;
    }
    if (cell != nullptr && same) {
        return;
    }
    if (cell == nullptr) {
        cell = roster->cells[index] = memory_zeroed(1, sizeof *cell);
    }
    cell->damaged = damaged;
    cell->changed_ns = now_ns;
    cell->unseen_ns = roster->read_ns;
    cell->valid = !damaged && parse_cell(roster, index, now_ns);
}

static bool beat_later(const struct cell *one, const struct cell *other) {
    if (one->changed_ns != other->changed_ns) {
        return one->changed_ns > other->changed_ns;
    }
    const struct member_record *a = &one->member.record, *b = &other->member.record;
    return a->beat_ms != b->beat_ms ? a->beat_ms > b->beat_ms : a->id > b->id;
}

/* A sidecar that was killed leaves its record, and its successor may have the same identity. */
static void compare_namesakes(const struct roster *roster, size_t index) {
    struct cell *cell = roster->cells[index];
    struct member *member = &cell->member;
    member->hidden = member->hash == roster->own_hash;
    member->twin = false;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        const struct cell *other = roster_valid(roster, i);
        if (other == nullptr || i == index || other->member.hash != member->hash) {
            continue;
        }
        if (beat_later(other, cell) || (i < index && !beat_later(cell, other))) {
            member->hidden = member->replaced = true;
        } else if (other->member.record.id != member->record.id && !other->member.late &&
                   other->member.alive_ns >= member->first_seen_ns) {
            member->twin = true;
        }
    }
}

static void update_members(struct roster *roster) {
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        struct cell *cell = roster->cells[i];
        if (cell != nullptr && cell->valid) {
            int64_t still_ns = roster->read_ns - cell->changed_ns;
            int64_t interval_ns = cell->member.record.interval_ms * NS_PER_MS;
            cell->member.late = still_ns > interval_ns + interval_ns / 4;
            cell->member.gone = still_ns >= GONE_INTERVALS * interval_ns;
            cell->member.long_gone = still_ns >= (GONE_INTERVALS + 1) * interval_ns;
        }
    }
    roster->other_count = 0;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        struct cell *cell = roster->cells[i];
        if (cell != nullptr && cell->valid) {
            compare_namesakes(roster, i);
            if (!cell->member.gone && !cell->member.hidden) {
                roster->others[roster->other_count++] = &cell->member;
            }
        }
    }
}

void roster_succeeded(struct roster *roster, int64_t now_ns, int64_t outage_ns) {
    const struct exchange *exchange = roster->exchange;
    assert(exchange != nullptr && exchange->records != nullptr);
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        if (roster->cells[i] != nullptr) {
            roster->cells[i]->changed_ns += outage_ns;
        }
    }
    roster->reshaped = false;
    for (size_t i = 0; i < exchange->count; i++) {
        take_result(roster, exchange->cells[i], &exchange->records[i], now_ns);
    }
    roster->read_ns = exchange->began_ns;
    if (exchange->all) {
        roster->read_all_ns = exchange->began_ns;
    }
    roster->pause_count = 0;
    for (size_t i = CELL_PAUSES; i < CELL_HISTORY; i++) {
        roster->pause_count += roster->cells[i] != nullptr;
    }
    update_members(roster);
    end_exchange(roster);
}

void roster_note_declined(struct roster *roster, uint64_t hash) {
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        if (roster_valid(roster, i) != nullptr &&
            &roster->cells[i]->member == roster_find(roster, hash)) {
            roster->cells[i]->member.declined = true;
        }
    }
}

void roster_failed(struct roster *roster) {
    assert(roster->exchange != nullptr);
    for (size_t i = 0; i < CELL_COUNT; i++) {
        cache_update(&roster->cache[i], nullptr, nullptr);
    }
    end_exchange(roster);
}
