#ifndef GAVEL_STORE_LOCAL_SMALL_RECORD_H
#define GAVEL_STORE_LOCAL_SMALL_RECORD_H

#include "store/local/directory.h"
#include "store/store.h"

/*
 * The small records of an election: one line each, in the files DIR/NS/NAME.jobs/RECORD. Whoever
 * changes one locks that folder (flock), so it does not matter who holds the election's own lock.
 * The watch on DIR/NS does not see the files.
 */
struct small_record_job {
    struct store_record_copy *records;
    size_t count;
    const char *election;
    enum store_trial trial;
    bool durable;          /* false: nothing is synced, so a crash of the host may lose records */
    int64_t lock_until_ns; /* BOOTTIME: how long to wait for the lock of the folder */
    struct store_event event;
};

/* Fills in the results and the reply. Blocks, so it runs in the thread pool. */
void small_record_run(const struct directory *directory, struct small_record_job *job);

#endif
