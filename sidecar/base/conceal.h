#ifndef GAVEL_BASE_CONCEAL_H
#define GAVEL_BASE_CONCEAL_H

/* Removes a known secret from a text. */

/* Replaces `secret` with "***" wherever `text` contains it, since servers and libraries echo
 * secrets in their errors. Parts of it between URL delimiters are replaced too. A secret or part of
 * under 3 bytes stays, because the text can't grow. `secret` may be NULL or empty. Call this before
 * truncating a text, or the start of a secret may remain at its end. Re-entrant. */
void conceal(char *text, const char *secret);

/* Replaces only the whole secret, and no parts of it. */
void conceal_whole(char *text, const char *secret);

#endif
