#ifndef GAVEL_BASE_STDERR_H
#define GAVEL_BASE_STDERR_H

#include <sys/types.h>

/* Writes to stderr without depending on its reader, which may have stopped. libc only. */

/* Returns a non-blocking descriptor for stderr, or -1 if it needs none or can't have one. */
int stderr_reopen(void);
/* As write(2), but never waits. `reopened` is from stderr_reopen(). */
ssize_t stderr_write(int reopened, const char *bytes, size_t count);
/* As fprintf(stderr), for a process that holds or may get a lease. Drops the text if there is no
 * room for it within 100 ms. */
[[gnu::format(printf, 1, 2)]] void stderr_print(const char *format, ...);

#endif
