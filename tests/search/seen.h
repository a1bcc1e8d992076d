#ifndef GAVEL_SEARCH_SEEN_H
#define GAVEL_SEARCH_SEEN_H

#include <stdint.h>

/* The states that the search has reached, by their hash. Returns false if this one was reached
 * before with no more of any fault `spent`. Then all its schedules have been tried already. */
bool seen_add(uint64_t hash, uint64_t spent);

#endif
