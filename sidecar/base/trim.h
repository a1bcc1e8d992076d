#ifndef GAVEL_BASE_TRIM_H
#define GAVEL_BASE_TRIM_H

#include "base/parse.h"

/* Trims values from options, variables and files. libc only, reentrant. */

/* Leaves out what is only around the value: a byte-order mark, blanks, line ends, and one pair of
 * quotes, which `docker run --env-file` keeps. */
struct span value_trim(const char *text);

/* Leaves out only the byte-order mark and the line ends, which nobody types into a password. */
struct span value_trim_lines(const char *text);

/* Whether the text is "off" or what YAML makes of it: "false", "no", in any case. */
[[nodiscard]] bool value_is_off(const char *text);

#endif
