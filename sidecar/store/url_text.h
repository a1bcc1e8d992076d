#ifndef GAVEL_STORE_URL_TEXT_H
#define GAVEL_STORE_URL_TEXT_H

#include <stddef.h>

/* Puts the parts of a parsed URL together for people. Zero `length` at the start. A text that is
 * too long ends in "...". */
struct url_text {
    char *out;
    size_t size;
    size_t length;
};

[[gnu::format(printf, 2, 3)]] void url_text_add(struct url_text *text, const char *format, ...);
/* Adds characters that have a meaning in URLs as %XX. */
void url_text_add_encoded(struct url_text *text, const char *part);
/* Adds "USER:***@", as far as there is a user and a password. */
void url_text_add_login(struct url_text *text, const char *user, bool password);

#endif
