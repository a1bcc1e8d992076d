#ifndef GAVEL_BASE_CONCEAL_H
#define GAVEL_BASE_CONCEAL_H

/* Replaces `secret` with "***" wherever `text` contains it, since servers and libraries echo
 * secrets in their errors. Parts of it between URL delimiters are replaced too if they have 3 bytes
 * or more. `secret` may be NULL or empty. Call this before truncating a text, or the start of a
 * secret may remain at its end. Re-entrant. */
void conceal(char *text, const char *secret);

/* Replaces only the whole secret, and no parts of it. */
void conceal_whole(char *text, const char *secret);

#endif
