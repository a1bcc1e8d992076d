#ifndef GAVEL_TESTS_NAMES_KIT_H
#define GAVEL_TESTS_NAMES_KIT_H

/*
 * Replaces the system's lookups, getaddrinfo(), in programs linked with this library. Numeric
 * addresses still work.
 */

/* Every name resolves to 127.0.0.1 at once. First waits until no lookup is running. */
void names_kit_reset(void);
/* Every name resolves to these addresses, separated by spaces. None: all names are unknown. */
void names_kit_resolve_to(const char *addresses);
/* Lookups of names that start with `prefix` hang until the next call. NULL: none. */
void names_kit_hang(const char *prefix);

/* Lookups since the last reset. */
unsigned names_kit_started(void);
/* Lookups that are running now. */
unsigned names_kit_running(void);
/* Waits until `count` lookups are running. Returns false after 5 s. */
bool names_kit_wait_running(unsigned count);

#endif
