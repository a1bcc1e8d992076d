#ifndef GAVEL_STORE_REDLOCK_JOBS_ACCEPTOR_H
#define GAVEL_STORE_REDLOCK_JOBS_ACCEPTOR_H

#include <stdint.h>

/*
 * The state of a CASPaxos acceptor, see caspaxos.c: one node's copy of a job's record, its "cell".
 * It is stored as
 *
 *     PROMISED ACCEPTED INCARNATION +TEXT
 *
 * with 16, 16 and 8 hex digits. A record that was deleted has "-" in place of "+TEXT".
 */
struct acceptor {
    uint64_t promised, accepted; /* ballots; 0: none */
    uint32_t incarnation;        /* of the node when it accepted the text; 0: unknown */
    const char *text;            /* NULL: there is no record */
};

/* `stored` is NULL if the node has no cell. cell->text points into it. False: it is damaged. */
[[nodiscard]] bool acceptor_parse(const char *stored, struct acceptor *cell);
/* The result is to be released with free(). */
char *acceptor_format(const struct acceptor *cell);

#endif
