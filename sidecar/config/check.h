#ifndef GAVEL_CONFIG_CHECK_H
#define GAVEL_CONFIG_CHECK_H

#include "config/config.h"

/* Checks the configuration as a whole, and collects its errors and warnings. */

/* Sets the defaults that depend on other settings, then checks options against each other and lets
 * the store check its URL. Options that were refused before are skipped. */
void config_check(struct config *config, char *const *environment, struct config_report *report);

/* Adds the error "KEY SHOWN: text"; `shown` may be NULL. */
[[gnu::format(printf, 4, 5)]] void report_error(struct config_report *report, const char *key,
                                                const char *shown, const char *format, ...);

/* Adds an error in the command line itself. */
[[gnu::format(printf, 2, 3)]] void report_usage(struct config_report *report, const char *format,
                                                ...);

/* A report keeps this many warnings, and drops later ones. */
constexpr int WARNINGS_MAX = 50;
[[gnu::format(printf, 2, 3)]] void report_warning(struct config_report *report, const char *format,
                                                  ...);

#endif
