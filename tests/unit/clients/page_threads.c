/*
 * One writer and several readers of a page in memory. Always built with ThreadSanitizer, which
 * aborts on a data race. Each consistent read must come from a single change: the token, the
 * deadlines and the holder carry the same number. And it must not be older than the last change the
 * writer had finished when the reader read its clock.
 */
#include "page_read.h"
#include "publish/page.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

constexpr int READERS = 3;
constexpr int64_t LEAD_NS = 1000000000000;
constexpr int HOLDER_DIGITS = 160;

static char holder_text[HOLDER_DIGITS + 1]; /* the number being written */
static struct board_entry entry = {.name = "threads"};
static struct board board = {.identity = holder_text, .entries = &entry, .count = 1};
static struct pages *pages;
static page_word *page; /* the writer's own mapping, because another one would hide races */
static _Atomic uint64_t finished; /* number of the last finished change */
static _Atomic bool over;
static thread_local uint64_t finished_at_clock;

static void fail(const char *what) {
    fprintf(stderr, "%s\n", what);
    abort();
}

/* Finds the mapping of the file in this process. */
static page_word *find_mapping(const char *path) {
    FILE *maps = fopen("/proc/self/maps", "re");
    char line[512];
    while (maps != nullptr && fgets(line, sizeof line, maps) != nullptr) {
        if (strstr(line, path) != nullptr) {
            fclose(maps);
            return (page_word *)strtoull(line, nullptr, 16);
        }
    }
    fail("the page is not mapped");
    return nullptr;
}

static void make_page(void) {
    char directory[] = "/tmp/gavel-threads-XXXXXX";
    char path[64];
    char lock[64];
    struct error error = {""};
    if (mkdtemp(directory) == nullptr) {
        fail("cannot create a directory");
    }
    const struct pages_setup setup = {.directory = directory, .board = &board, .good_for_ns = 0};
    pages = pages_create(&setup, &error);
    if (pages == nullptr) {
        fail(error.text);
    }
    snprintf(path, sizeof path, "%s/threads.lease", directory);
    snprintf(lock, sizeof lock, "%s/.gavel-pages.lock", directory);
    page = find_mapping(path);
    unlink(path); /* the mapping stays */
    unlink(lock);
    rmdir(directory);
}

/* Publishes a leader for even numbers, else a follower. */
static void write_number(uint64_t number) {
    struct view view = {.state = number % 2 == 0 ? STATE_LEADER : STATE_FOLLOWER,
                        .token = number + 1,
                        .lease = {.boot_deadline_ns = LEAD_NS + (int64_t)number * 1000000,
                                  .real_deadline_ns = INT64_MAX},
                        .valid_for_ns = 1000 * LEAD_NS};
    struct handouts handouts = {.until_ns = 0};
    snprintf(holder_text, sizeof holder_text, "%0*llu", HOLDER_DIGITS, (unsigned long long)number);
    memcpy(view.holder, holder_text, sizeof holder_text);
    pages_show(pages, 0, &view, false, &handouts);
    atomic_store(&finished, number);
}

static void *write_all(void *argument) {
    uint64_t count = *(uint64_t *)argument;
    for (uint64_t number = 1; number <= count; number++) {
        write_number(number);
        if (number % 64 == 0) { /* pause, or no reader would find a consistent page */
            nanosleep(&(struct timespec){.tv_nsec = 1000}, nullptr);
        }
    }
    atomic_store(&over, true);
    return nullptr;
}

static int64_t read_clock(enum page_clock clock) {
    if (clock == PAGE_CLOCK_BOOTTIME) {
        finished_at_clock = atomic_load(&finished);
    }
    return 0;
}

static void check_consistent(const struct gavel_page_answer *answer, const char *holder) {
    uint64_t number = strtoull(holder, nullptr, 10);
    if (strlen(holder) != HOLDER_DIGITS || number < finished_at_clock) {
        fail("an answer older than a finished change");
    }
    if (answer->leader != (number % 2 == 0)) {
        fail("state and holder of different changes");
    }
    if (answer->leader &&
        (answer->token != number + 1 || answer->valid_ns != LEAD_NS + (int64_t)number * 1000000)) {
        fail("token, deadline and holder of different changes");
    }
}

static void *read_all(void *argument) {
    uint64_t *consistent = argument;
    int64_t doubted_ns = 0;
    do {
        struct gavel_page_answer answer;
        char holder[GAVEL_PAGE_HOLDER_BYTES + 1];
        gavel_page_read(page, read_clock, &doubted_ns, &answer, holder);
        if (answer.problem == GAVEL_PAGE_GOOD) {
            check_consistent(&answer, holder);
            ++*consistent;
        } else if (answer.problem != GAVEL_PAGE_BUSY || answer.leader || holder[0] != '\0') {
            fail("neither consistent nor busy");
        }
    } while (!atomic_load(&over));
    return nullptr;
}

int main(int argc, char **argv) {
    uint64_t changes = argc > 1 ? strtoull(argv[1], nullptr, 10) : 20000;
    pthread_t writer;
    pthread_t readers[READERS];
    uint64_t consistent[READERS] = {};
    make_page();
    write_number(0);
    for (int i = 0; i < READERS; i++) {
        pthread_create(&readers[i], nullptr, read_all, &consistent[i]);
    }
    pthread_create(&writer, nullptr, write_all, &changes);
    pthread_join(writer, nullptr);
    uint64_t sum = 0;
    for (int i = 0; i < READERS; i++) {
        pthread_join(readers[i], nullptr);
        sum += consistent[i];
    }
    printf("%llu changes, %llu consistent reads\n", (unsigned long long)changes,
           (unsigned long long)sum);
    return sum > 0 ? 0 : 1;
}
