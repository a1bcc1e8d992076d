#ifndef GAVEL_BASE_DURATION_H
#define GAVEL_BASE_DURATION_H

#include <stddef.h>
#include <stdint.h>

/* Durations with a unit: "300ms", "10s", "1.5s", "2m", "1h", "1d", or several units in descending
 * order: "1d12h". libc only, reentrant. */

constexpr int DURATION_TEXT_MAX = 32;

/* Parses 0 to 10000 hours into nanoseconds. Returns NULL, or a static error text that continues
 * "OPTION VALUE: ". */
const char *duration_parse(const char *text, int64_t *ns);

/* Formats in the largest unit up to hours that gives a short number: "2s", "1.5s", "66.666666ms".
 * `size` is at least DURATION_TEXT_MAX. */
const char *duration_format(int64_t ns, char *text, size_t size);

#endif
