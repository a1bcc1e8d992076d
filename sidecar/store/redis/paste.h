#ifndef GAVEL_STORE_REDIS_PASTE_H
#define GAVEL_STORE_REDIS_PASTE_H

#include "store/url_paste.h"

/* store_type.from_paste: a command line of redis-cli, valkey-cli or redli, or a configuration of
 * StackExchange.Redis, as Azure shows it. */
enum paste_result redis_from_paste(const struct paste *paste, struct url_text *url,
                                   struct error *error);

#endif
