#ifndef GAVEL_STORE_LOCAL_TABLE_FILE_H
#define GAVEL_STORE_LOCAL_TABLE_FILE_H

#include "store/local/directory.h"
#include "store/lock_table.h"
#include "store/store.h"

/* The table of named locks is one file in this folder of DIR/NS. Touching the folder wakes all
 * waiters. No file of an election has this suffix. */
#define TABLE_FOLDER "named.locks"

/* A step, with its own changes and names. */
struct table_job {
    struct lock_step step;
    const char *identity;
    uint64_t random;  /* not 0 */
    int64_t until_ns; /* BOOTTIME; how long to try */
    struct lock_table table;
    struct store_event event;
};

/* Blocks, so it runs in the thread pool. Sets the step's results and the event. */
void table_file_run(const struct directory *directory, struct table_job *job);

/* To wake one session, a step creates and deletes a file in DIR/NS. Returns the session that this
 * file name stands for, or 0. */
uint64_t table_file_woken_session(const char *file);

#endif
