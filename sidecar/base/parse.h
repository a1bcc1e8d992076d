#ifndef GAVEL_BASE_PARSE_H
#define GAVEL_BASE_PARSE_H

#include <stddef.h>
#include <stdint.h>

/* Numbers and bytes in text from users, servers and files. libc only, re-entrant. `length` is that
 * of `text`, which needs no NUL. */

/* Parses a whole decimal number from 0 to `max`: digits only, without a sign or spaces. On failure,
 * returns false and leaves *number as it is. */
[[nodiscard]] bool parse_whole(const char *text, size_t length, uint64_t max, uint64_t *number);

/* A piece of a longer text. */
struct span {
    const char *text; /* without a NUL */
    size_t length;
};

struct span span_of(const char *text);
[[nodiscard]] bool span_is(struct span span, const char *text);
[[nodiscard]] bool span_has(struct span span, char c);
/* Removes the text before the first `separator` from *rest, with the separator, and returns it. */
struct span span_cut(struct span *rest, char separator);
/* The same for a number. */
[[nodiscard]] bool span_cut_whole(struct span *rest, char separator, uint64_t max,
                                  uint64_t *number);

/* Parses exactly `count` bytes as lower-case hex digits, as format_hex() writes them. */
[[nodiscard]] bool parse_hex(const char *text, size_t length, unsigned char *bytes, size_t count);
/* Writes 2 * count digits and a NUL. */
void format_hex(const unsigned char *bytes, size_t count, char *text);

/* Returns the character at *text, percent-decoded, and advances *text past it. Returns -1 if a
 * percent sign is not followed by two hex digits before `end`. */
int parse_percent(const char **text, const char *end);

enum span_decoding { SPAN_DECODED, SPAN_BAD_ESCAPE, SPAN_TOO_LONG };
/* Percent-decodes into a string of at most `size` bytes with its NUL. %00 is a bad escape. */
enum span_decoding span_decode(struct span span, char *out, size_t size);

#endif
