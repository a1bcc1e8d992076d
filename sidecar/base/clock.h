#ifndef GAVEL_BASE_CLOCK_H
#define GAVEL_BASE_CLOCK_H

#include "election/instant.h"

#include <sys/types.h>

/* Reads the clocks, and formats times. */

/* Reads CLOCK_BOOTTIME first, then CLOCK_REALTIME. Never uv_now(), which is cached. */
struct instant clock_now(void);

/* Reads how far a process's time namespace moves its CLOCK_BOOTTIME. A `pid` of 0 means this
 * process. Returns false if /proc does not show that. */
[[nodiscard]] bool clock_boot_offset(pid_t pid, int64_t *offset_ns);

#define CLOCK_TEXT_SIZE sizeof "2026-12-01T20:36:54.879Z"

/* Formats milliseconds since 1970 as in RFC 3339, in UTC. Returns `text`. */
const char *clock_format(int64_t real_ms, char text[CLOCK_TEXT_SIZE]);

#endif
