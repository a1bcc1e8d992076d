#ifndef GAVEL_CONFIG_NAMES_H
#define GAVEL_CONFIG_NAMES_H

/* Decides which names are valid. libc only, reentrant. */

#define NAME_SHAPE "1 to 100 of A-Z a-z 0-9 . _ -, starting with a letter or digit"

/* Whether `text` can name an election or a namespace: NAME_SHAPE. */
[[nodiscard]] bool name_is_valid(const char *text);

/* Whether `text` can identify a holder: 1 to 128 printable ASCII characters without spaces or
 * quotes. "-" and "?" are refused because they have a meaning in replies. */
[[nodiscard]] bool name_is_identity(const char *text);

#endif
