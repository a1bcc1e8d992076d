#ifndef GAVEL_CONFIG_PLACEHOLDER_H
#define GAVEL_CONFIG_PLACEHOLDER_H

#include "base/parse.h"

/* Detects template placeholders that were left in a value. */

/* Finds the first placeholder that nobody has replaced. Length 0: there is none. Reentrant. It
 * knows the common forms: ${POD_NAME}, $HOSTNAME, {{ .Node.Hostname }}, %i, %HOST%, <hostname>,
 * @HOST@ and so on. */
struct span placeholder_find(const char *text);

#endif
