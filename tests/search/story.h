#ifndef GAVEL_SEARCH_STORY_H
#define GAVEL_SEARCH_STORY_H

/* A schedule in words. Replicas are A, B and C, and the servers of Redlock X, Y and Z. */

extern bool story_is_told;

/* Prints one sentence if the story is being told. Otherwise it doesn't evaluate its arguments. */
#define TELL(...) (story_is_told ? story_sentence(__VA_ARGS__) : (void)0)

/* The next sentence starts this move. */
void story_move(int number);

[[gnu::format(printf, 1, 2)]] void story_sentence(const char *format, ...);

static inline char replica_name(int who) {
    return (char)('A' + who);
}

/* "the server", or "X" on Redlock. */
const char *server_name(int node);

#endif
