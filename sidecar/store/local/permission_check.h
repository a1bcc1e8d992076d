#ifndef GAVEL_STORE_LOCAL_PERMISSION_CHECK_H
#define GAVEL_STORE_LOCAL_PERMISSION_CHECK_H

#include "store/local/directory.h"
#include "store/records.h"

/* Checks whether this user may use the store's files. */

/* Returns whether this user could use or create the files of one part, see records.h. `text` says
 * why not, or what is missing. Blocks, so it runs in the thread pool. */
[[nodiscard]] bool permission_check_run(const struct directory *directory, const char *election,
                                        enum store_trial trial, struct problem *text);

#endif
