#ifndef GAVEL_CONFIG_PLACEHOLDER_H
#define GAVEL_CONFIG_PLACEHOLDER_H

#include "base/parse.h"

/* Finds the first placeholder that nobody has replaced, in any common syntax: ${POD_NAME},
 * $HOSTNAME,
 * {{ .Node.Hostname }}, %i, %HOST%, <hostname>, @HOST@ and so on. Length 0: there is none.
 * Reentrant. */
struct span placeholder_find(const char *text);

#endif
