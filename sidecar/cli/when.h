#ifndef GAVEL_CLI_WHEN_H
#define GAVEL_CLI_WHEN_H

#include <stddef.h>
#include <time.h>

/* Times as people read them. */

constexpr int WHEN_TEXT_SIZE = 48;

/* Parses the sidecar's "2026-12-01T20:36:54.879Z". `text` may be NULL. */
[[nodiscard]] bool when_parse(const char *text, time_t *at);

/* Writes "7s", "3m07s", "5h03m" or "2d04h"; "0s" if `seconds` is negative. Returns `text`. */
const char *when_format_span(long long seconds, char text[WHEN_TEXT_SIZE]);

/* Writes "2026-12-01 21:36:54 CET" in the local time zone. Returns `text`. */
const char *when_format_local(time_t at, char text[WHEN_TEXT_SIZE]);

#endif
