#ifndef GAVEL_BASE_SECRET_H
#define GAVEL_BASE_SECRET_H

#include <stddef.h>

/*
 * Decides which of a user's texts may hold a secret, for messages, the log, `gavel config`, `ps`
 * and a command's environment. These are guesses from a text's shape. Only a store can tell where
 * its own URL has a password, and conceal.h removes a known password from a server's reply.
 * libc only. Re-entrant.
 */

#define SECRET_HIDDEN "(hidden)"

/* Whether it contains "password=", "passwd=" or "pwd=". Stores refuse names that do, so a wider
 * rule would break URLs that work. */
[[nodiscard]] bool secret_names_password(const char *text);

/* Whether it has a setting with the name of any secret, as in "?access_token=x" or "--pass x". The
 * stores accept and ignore many settings of other clients, so they cannot report those. */
[[nodiscard]] bool secret_is_named(const char *text);

/* For an argument or an option's value: whether it looks like credentials or a private key. */
[[nodiscard]] bool secret_in_value(const char *text);
/* As text_quote(), but returns SECRET_HIDDEN for such a value. `size` must be at least 9. */
const char *secret_quote(const char *text, char *out, size_t size);

/* For an argument that belongs to no option, and may be any part of a connection string. */
[[nodiscard]] bool secret_in_stray_argument(const char *text);

/* For the path of a file with a secret: whether it may be the secret itself. */
[[nodiscard]] bool secret_in_place_of_path(const char *text);

/* For a store's URL, in a program without stores: whether any store may find a secret in it. */
[[nodiscard]] bool secret_in_store_url(const char *url);

/* For the URL of an application: the length of its start that may be shown. That leaves out a whole
 * query with a secret, and is 0 if the URL may have a login. */
size_t secret_visible_length(const char *url);
constexpr int SECRET_URL_BYTES = 512; /* a longer URL is truncated */
/* Copies that start, and SECRET_HIDDEN in place of any rest. Returns `out`. */
const char *secret_show_url(const char *url, char out[SECRET_URL_BYTES]);

#endif
