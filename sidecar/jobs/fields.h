#ifndef GAVEL_JOBS_FIELDS_H
#define GAVEL_JOBS_FIELDS_H

#include <stddef.h>
#include <stdint.h>

/* Parses the words of a record. Each function moves *at past one word and the space behind it, and
 * returns false if that word is missing or out of bounds. */
constexpr int64_t FIELDS_TIME_MAX_MS = 100000000000000; /* in the year 5138 */

[[nodiscard]] bool fields_number(const char **at, uint64_t most, uint64_t *number);
[[nodiscard]] bool fields_time(const char **at, int64_t *time_ms);
[[nodiscard]] bool fields_text(const char **at, char *text, size_t size);

#endif
