/* A shared page with arbitrary content. A reader may report "leader" only with a token, before both
 * deadlines, and for at most --valid-for. */
#include "page_read.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static int64_t clocks[3]; /* current values, by enum page_clock */
static _Atomic uint64_t *page;
static uint64_t sequence_step; /* 1: the page is written while the reader reads the clocks */

static int64_t read_clock(enum page_clock clock) {
    page[GAVEL_PAGE_WORD_SEQUENCE] += sequence_step;
    return clocks[clock];
}

static int64_t word(unsigned index) {
    return (int64_t)page[index];
}

/* Whether REALTIME_COARSE is at most a few ticks behind the value expected from the page and
 * BOOTTIME. The reader then skips the slower REALTIME. */
static bool coarse_clock_suffices(void) {
    __int128 expected_ns = (__int128)word(GAVEL_PAGE_WORD_REAL_DEADLINE) -
                           word(GAVEL_PAGE_WORD_BOOT_DEADLINE) + clocks[PAGE_CLOCK_BOOTTIME];
    __int128 behind_ns = expected_ns - clocks[PAGE_CLOCK_REALTIME_COARSE];
    return behind_ns >= 0 && behind_ns <= 20000000;
}

static void check_leader(const struct gavel_page_answer *answer) {
    require(answer->state == GAVEL_PAGE_LEADER && answer->problem == GAVEL_PAGE_GOOD);
    require(word(GAVEL_PAGE_WORD_STATE) == GAVEL_PAGE_LEADER && answer->token != 0);
    require(answer->valid_ns > 0 && answer->valid_ns <= word(GAVEL_PAGE_WORD_VALID_FOR));
    require(answer->deadline_ns == clocks[PAGE_CLOCK_BOOTTIME] + answer->valid_ns);
    require(answer->deadline_ns <= word(GAVEL_PAGE_WORD_BOOT_DEADLINE));
    require(coarse_clock_suffices() ||
            clocks[PAGE_CLOCK_REALTIME] < word(GAVEL_PAGE_WORD_REAL_DEADLINE));
    require((page[GAVEL_PAGE_WORD_SEQUENCE] & 1) == 0);
}

static void check_answer(const struct gavel_page_answer *answer, const char *holder) {
    require(memchr(holder, '\0', GAVEL_PAGE_HOLDER_BYTES + 1) != nullptr);
    require((int)answer->state >= 0 && answer->state <= GAVEL_PAGE_RESIGNING);
    if (answer->leader) {
        check_leader(answer);
        return;
    }
    require(answer->state != GAVEL_PAGE_LEADER && answer->token == 0);
    require(answer->valid_ns == 0 && answer->deadline_ns == 0);
    require(holder[0] == '\0' || answer->state == GAVEL_PAGE_FOLLOWER);
}

/* Input: BOOTTIME, REALTIME, doubted_ns, the lag of REALTIME_COARSE, one byte for
 * sequence_step, then the page. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    int64_t times[4] = {};
    struct page_host host = {.boot_id = {1, 2}, .time_namespace = 3, .has_boot_offset = true};
    page = calloc(1, GAVEL_PAGE_BYTES);
    require(page != nullptr);
    if (size > sizeof times + 1) {
        size_t rest = size - sizeof times - 1;
        memcpy(times, data, sizeof times);
        memcpy((void *)page, data + sizeof times + 1,
               rest < GAVEL_PAGE_BYTES ? rest : GAVEL_PAGE_BYTES);
        sequence_step = data[sizeof times] % 4 == 3 ? 1 : 0;
    }
    /* Clocks are never negative. */
    clocks[PAGE_CLOCK_BOOTTIME] = times[0] & INT64_MAX;
    clocks[PAGE_CLOCK_REALTIME] = times[1] & INT64_MAX;
    clocks[PAGE_CLOCK_REALTIME_COARSE] = (times[1] & INT64_MAX) - (times[3] & UINT32_MAX);
    int64_t doubted_ns = times[2] & INT64_MAX;
    gavel_page_validate(page, &host);
    struct gavel_page_answer answer;
    char *holder = malloc(GAVEL_PAGE_HOLDER_BYTES + 1);
    require(holder != nullptr);
    int64_t doubted_before_ns = doubted_ns;
    gavel_page_read(page, read_clock, &doubted_ns, &answer, holder);
    check_answer(&answer, holder);
    require(!answer.leader || word(GAVEL_PAGE_WORD_RENEWED) >= doubted_before_ns);
    gavel_page_read(page, read_clock, &doubted_ns, &answer, nullptr);
    free(holder);
    free((void *)page);
    return 0;
}
