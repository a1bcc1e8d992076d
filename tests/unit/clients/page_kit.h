#ifndef GAVEL_TESTS_CLIENTS_PAGE_KIT_H
#define GAVEL_TESTS_CLIENTS_PAGE_KIT_H

#include "gavel_page.h"
#include "publish/page.h"

/* A board with one or two elections, their pages in a temporary directory, and a reader of the
 * first page. */
constexpr uint64_t PAGE_TOKEN = 1796157414879;
constexpr int64_t PAGE_GOOD_FOR_NS = 8 * NS_PER_S;

struct page_fixture {
    char folder[32];
    char path[64]; /* page of the first election */
    struct board_entry entries[2];
    struct board board;
    struct pages_setup setup;
    struct gavel_page *reader;
};

/* For cmocka. */
int page_setup_fixture(void **state);
int page_setup_in_memory(void **state); /* the directory is on tmpfs */
int page_teardown_fixture(void **state);

/* Returns the view of a leader whose lease was just confirmed. */
struct view page_leader_view(int64_t valid_for_ns);
/* Publishes as the sidecar does. */
void page_publish(struct page_fixture *fixture, const struct view *view);
void page_publish_state(struct page_fixture *fixture, enum election_state state,
                        const char *holder);

/* Maps the file for writing, for tests that corrupt it. Never returns NULL. The mapping stays until
 * the process ends. */
uint64_t *page_map_words(const char *path);

#endif
