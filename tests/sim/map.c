#include "map.h"

#include "map_world.h"

#include <stdio.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
constexpr int64_t ASK_TIMEOUT_NS = 10 * NS_PER_S;
constexpr int64_t STEP_NS = NS_PER_S / 2; /* between two durations ... */
constexpr int STEPS = 32;                 /* ... up to 16 s */
constexpr int64_t LONGEST_NS = 25 * NS_PER_S;
constexpr int SLOW_STEPS = 12; /* round trips of up to 6 s */
constexpr int64_t FOR_GOOD_NS = 3600 * NS_PER_S;
#define NEW_SERVER .of_store = true, .new_server = true
#define HANG .effect = MAP_COMMITS_HANG, .of_store = true

static const struct map_fault faults[] = {
    {.name = "link-held", .effect = MAP_HELD},
    {.name = "link-refused", .effect = MAP_REFUSED},
    {.name = "store-held", .effect = MAP_HELD, .of_store = true},
    {.name = "store-refused", .effect = MAP_REFUSED, .of_store = true},
    {.name = "sidecar-frozen", .effect = MAP_SIDECAR_FROZEN},
    {.name = "pod-frozen", .effect = MAP_POD_FROZEN},
    {.name = "resets-1", .effect = MAP_RESETS, .resets = 1},
    {.name = "resets-2", .effect = MAP_RESETS, .resets = 2},
    {.name = "resets-3", .effect = MAP_RESETS, .resets = 3},
    {.name = "new-server", .effect = MAP_REFUSED, NEW_SERVER},
    {.name = "new-held", .effect = MAP_HELD, NEW_SERVER},
    {.name = "new-late", .effect = MAP_REFUSED, NEW_SERVER, .leader_late_ns = 4 * NS_PER_S},
    {.name = "new-no-leader", .effect = MAP_REFUSED, NEW_SERVER, .leader_late_ns = FOR_GOOD_NS},
    {.name = "commits-hang", HANG},
    {.name = "hang-no-leader", HANG, .leader_dies = true},
    {.name = "slow-link", .effect = MAP_SLOW, .situation = "healthy"},
    {.name = "killed-refused",
     .effect = MAP_REFUSED,
     .of_store = true,
     .prelude = PRELUDE_KILLED,
     .situation = "mixed"},
    {.name = "resigns-held",
     .effect = MAP_HELD,
     .of_store = true,
     .prelude = PRELUDE_RESIGNS,
     .situation = "healthy"},
    {.name = "app-dies-new",
     .effect = MAP_REFUSED,
     NEW_SERVER,
     .prelude = PRELUDE_APP_DIES,
     .situation = "healthy"},
};

static const struct map_situation situations[] = {
    {.name = "healthy", .healthy = 1, .ask_timeout_ns = ASK_TIMEOUT_NS},
    {.name = "work", .healthy = 1, .work = true, .ask_timeout_ns = ASK_TIMEOUT_NS},
    {.name = "mixed", .healthy = 1, .dead = 1, .ask_timeout_ns = ASK_TIMEOUT_NS},
    {.name = "dead", .dead = 1, .ask_timeout_ns = ASK_TIMEOUT_NS},
    {.name = "dead-no-timeout", .dead = 1},
    {.name = "replicated", .healthy = 1, .replicated = true, .ask_timeout_ns = ASK_TIMEOUT_NS},
    {.name = "replicated-work",
     .healthy = 1,
     .work = true,
     .replicated = true,
     .ask_timeout_ns = ASK_TIMEOUT_NS},
};

/* The fault begins just after a renewal, or just before one. */
static const struct {
    const char *name;
    int64_t age_ns;
} phases[] = {{"early", 250 * NS_PER_MS}, {"late", MAP_TTL_NS / 3 - 300 * NS_PER_MS}};

/* The leader's last yes ends MAP_VALID_NS after the prelude, and a standby must take over. */
static int64_t bound_after_prelude_ns(const struct map_cell *cell) {
    int64_t expiry_ns = MAP_TTL_NS - cell->age_ns;
    int64_t resumes_ns = cell->length_ns;
    if (cell->fault->prelude == PRELUDE_KILLED) {
        resumes_ns += expiry_ns - MAP_BEFORE_EXPIRY_NS;
    } else if (cell->fault->prelude == PRELUDE_APP_DIES) {
        /* A leader that is back before its deadline hands over after --ask-timeout. */
        bool keeps_grant = cell->length_ns < expiry_ns - MAP_MARGIN_NS;
        resumes_ns = keeps_grant ? ASK_TIMEOUT_NS + MAP_VALID_NS
                                 : max_i64(cell->length_ns, expiry_ns) + MAP_TTL_NS;
    }
    return max_i64(0, resumes_ns - MAP_VALID_NS);
}

/* The time from the end of the last yes until somebody may safely work again. */
static int64_t bound_ns(const struct map_cell *cell) {
    enum map_effect effect = cell->fault->effect;
    if (effect == MAP_RESETS) {
        return 0; /* the link is back at once, and nobody else may lead while the lease runs */
    }
    if (effect == MAP_SLOW) {
        return 0; /* the leader could hand over while its lease runs */
    }
    if (cell->fault->prelude != PRELUDE_NONE) {
        return bound_after_prelude_ns(cell);
    }
    bool session_ends = cell->postgres && effect == MAP_REFUSED;
    int64_t stops_ns = MAP_TTL_NS - MAP_MARGIN_NS - cell->age_ns;
    if (effect == MAP_POD_FROZEN) {
        stops_ns = 0;
    } else if (effect == MAP_SIDECAR_FROZEN || session_ends) {
        stops_ns = MAP_VALID_NS;
    }
    /* When the leader is back, the record shows that nobody came after it. */
    int64_t resumes_ns = cell->length_ns;
    if (!cell->fault->of_store && cell->situation->healthy > 0) {
        /* PostgreSQL ends a silent session after ttl + margin. */
        int64_t expiry_ns = MAP_TTL_NS - cell->age_ns + (cell->postgres ? MAP_MARGIN_NS : 0);
        resumes_ns = min_i64(resumes_ns, session_ends ? MAP_TTL_NS : expiry_ns);
    }
    if (cell->fault->new_server) {
        /* Its record proves nothing, so a leader that is back after its deadline waits like
         * anybody. */
        resumes_ns += cell->fault->leader_late_ns;
        if (cell->age_ns + resumes_ns >= MAP_TTL_NS - MAP_MARGIN_NS) {
            int64_t expiry_ns = cell->postgres ? 0 : min_i64(resumes_ns, MAP_TTL_NS - cell->age_ns);
            resumes_ns = max_i64(cell->length_ns, expiry_ns) + MAP_TTL_NS;
        }
    }
    if (cell->fault->leader_dies) {
        /* It sends the clean mark a ttl after its last renewal, when all its yeses are over. */
        resumes_ns += cell->age_ns + cell->length_ns > MAP_TTL_NS ? 0 : MAP_TTL_NS;
        stops_ns = min_i64(stops_ns, cell->length_ns + MAP_VALID_NS);
    }
    return max_i64(0, resumes_ns - stops_ns);
}

static bool work_should_stay(const struct map_cell *cell) {
    if (cell->fault->new_server) {
        return cell->fault->leader_late_ns != FOR_GOOD_NS;
    }
    if (cell->fault->effect == MAP_COMMITS_HANG) {
        return !cell->fault->leader_dies;
    }
    return cell->fault->effect == MAP_RESETS ||
           cell->age_ns + cell->length_ns < MAP_TTL_NS - NS_PER_S;
}

/* The duration of the row's cell with this number; negative: the row is shorter. */
static int64_t length_ns(const struct map_fault *fault, int number) {
    if (fault->resets == 1) {
        return number == 0 ? 0 : -1;
    }
    if (fault->effect == MAP_SLOW && number >= SLOW_STEPS) {
        return -1;
    }
    if (number < STEPS) {
        return (number + 1) * STEP_NS;
    }
    return number == STEPS ? LONGEST_NS : -1;
}

struct drawing {
    struct schedule *schedule;
    uint64_t first_seed, seed_count;
    const char *prefix;
    unsigned cells; /* so far */
};

static void draw_cell(struct drawing *drawing, const struct map_cell *cell, const char *name) {
    int64_t gap_ns = -1;
    uint64_t worst_seed = 0;
    bool overlap = false, moved = false;
    for (uint64_t i = 0; i < drawing->seed_count; i++) {
        drawing->schedule->seed = drawing->first_seed + i;
        struct map_result result = map_play(cell, drawing->schedule);
        if (result.gap_ns > gap_ns) {
            gap_ns = result.gap_ns;
            worst_seed = drawing->schedule->seed;
        }
        overlap |= result.overlap;
        moved |= result.moved;
    }
    bool work_moved = moved && cell->situation->work && work_should_stay(cell);
    printf("%s gap=%.1f bound=%.1f seed=%llu%s%s\n", name, (double)gap_ns / 1e9,
           (double)bound_ns(cell) / 1e9, (unsigned long long)worst_seed,
           overlap ? " two-leaders" : "", work_moved ? " work-handed-over" : "");
    drawing->cells++;
}

static void draw_row(struct drawing *drawing, struct map_cell cell, const char *phase) {
    for (int i = 0; length_ns(cell.fault, i) >= 0; i++) {
        char name[100];
        cell.length_ns = length_ns(cell.fault, i);
        snprintf(name, sizeof name, "%s %s %s %s %.1f", cell.postgres ? "postgres" : "redis",
                 cell.fault->name, cell.situation->name, phase, (double)cell.length_ns / 1e9);
        if (strncmp(name, drawing->prefix, strlen(drawing->prefix)) == 0) {
            draw_cell(drawing, &cell, name);
        }
    }
}

static bool fits_situation(const struct map_fault *fault, const struct map_situation *situation) {
    if (fault->situation != nullptr) {
        return strcmp(fault->situation, situation->name) == 0;
    }
    return situation->dead == 0 || !(fault->new_server || fault->leader_dies);
}

/* Only PostgreSQL has commits, and the preludes aim at the rules for a key that expires. */
static bool fits_store(const struct map_fault *fault, bool postgres) {
    return postgres ? fault->prelude == PRELUDE_NONE : fault->effect != MAP_COMMITS_HANG;
}

static void draw_fault(struct drawing *drawing, struct map_cell cell) {
    for (size_t i = 0; i < COUNT(situations); i++) {
        if (!fits_situation(cell.fault, &situations[i])) {
            continue;
        }
        for (size_t j = 0; j < COUNT(phases); j++) {
            cell.situation = &situations[i];
            cell.age_ns = phases[j].age_ns;
            draw_row(drawing, cell, phases[j].name);
        }
    }
}

bool map_draw(struct schedule *schedule, uint64_t seed_count, const char *prefix) {
    struct drawing drawing = {schedule, schedule->seed, seed_count, prefix, 0};
    for (int postgres = 0; postgres <= 1; postgres++) {
        for (size_t i = 0; i < COUNT(faults); i++) {
            if (fits_store(&faults[i], postgres)) {
                draw_fault(&drawing, (struct map_cell){.postgres = postgres, .fault = &faults[i]});
            }
        }
    }
    return drawing.cells > 0;
}
