#ifndef GAVEL_JOBS_FIELDS_H
#define GAVEL_JOBS_FIELDS_H

#include "base/parse.h"

/* Parses the fields of a stored record, which are separated by spaces. Each function removes one
 * field from *rest, and returns false if that field is missing or out of bounds. */

/* The latest time that a field may hold. It is in the year 5138. */
constexpr int64_t FIELDS_TIME_MAX_MS = 100000000000000;

[[nodiscard]] bool fields_number(struct span *rest, uint64_t max, uint64_t *number);
[[nodiscard]] bool fields_time(struct span *rest, int64_t *time_ms);
[[nodiscard]] bool fields_text(struct span *rest, char *text, size_t size);

#endif
