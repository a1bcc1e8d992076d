#ifndef GAVEL_CLI_TIME_FORMAT_H
#define GAVEL_CLI_TIME_FORMAT_H

#include <stddef.h>
#include <time.h>

/* Times as people read them. */

constexpr int TIME_FORMAT_SIZE = 48;

/* Parses the sidecar's "2026-12-01T20:36:54.879Z". `text` may be NULL. */
[[nodiscard]] bool time_format_parse(const char *text, time_t *at);

/* Writes "7s", "3m07s", "5h03m" or "2d04h"; "0s" if `seconds` is negative. Returns `text`. */
const char *time_format_span(long long seconds, char text[TIME_FORMAT_SIZE]);

/* Writes "2026-12-01 21:36:54 CET" in the local time zone. Returns `text`. */
const char *time_format_local(time_t at, char text[TIME_FORMAT_SIZE]);

#endif
