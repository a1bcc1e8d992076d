#ifndef GAVEL_BASE_ERROR_H
#define GAVEL_BASE_ERROR_H

/* Error messages that functions pass to their callers. */

/* An error's text has room for the advice after several Kubernetes names. Each layer that passes an
 * error on needs this much. */
constexpr int ERROR_TEXT_SIZE = 512;

/* An error message for users. Never contains a secret. Functions that take one set it only when
 * they fail. */
struct error {
    char text[ERROR_TEXT_SIZE];
};

[[gnu::format(printf, 2, 3)]] void error_set(struct error *error, const char *format, ...);

#endif
