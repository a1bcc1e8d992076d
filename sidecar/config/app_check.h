#ifndef GAVEL_CONFIG_APP_CHECK_H
#define GAVEL_CONFIG_APP_CHECK_H

#include "base/error.h"

/* Validates the URL of --app-check. */

constexpr int APP_CHECK_PATH_MAX = 400;

/* Returns whether --app-check may request this URL: http:// on localhost, 127.x.x.x or [::1]. If
 * not, `error` is a phrase that follows the value. */
[[nodiscard]] bool app_check_allows(const char *url, struct error *error);

#endif
