#ifndef GAVEL_STORE_REDIS_URL_IMPORT_H
#define GAVEL_STORE_REDIS_URL_IMPORT_H

#include "store/url_import.h"

/* Turns the settings of other Redis clients into a URL. */

/* store_type.import_url: a command line of redis-cli, valkey-cli or redli, or a configuration of
 * StackExchange.Redis, as Azure shows it. */
enum url_import_result redis_url_import(const struct url_import *paste, struct url_text *url,
                                        struct error *error);

#endif
