#ifndef GAVEL_STORE_REDIS_FOREIGN_PARAMS_H
#define GAVEL_STORE_REDIS_FOREIGN_PARAMS_H

#include "store/redis/url.h"
#include "store/url.h"

/* Finds the parameters with which other drivers choose another server, database or keys. gavel must
 * keep ignoring them, or an upgrade would split running elections. `text` is a valid URL, and `url`
 * is its parsed form. */
void redis_foreign_params_find(const char *text, const struct redis_url *url,
                               struct url_ignored *ignored);

#endif
