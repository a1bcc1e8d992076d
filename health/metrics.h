#ifndef GAVEL_HEALTH_METRICS_H
#define GAVEL_HEALTH_METRICS_H

#include "base/counters.h"
#include "publish/board.h"
#include "store/store.h"

#include <stddef.h>

/* Formats the reply to /metrics. */

/* All metrics in the Prometheus text format 0.0.4. Evaluates the views without recording any
 * validity, because nobody acts on a metric. To be freed with free(). */
char *metrics_text(const struct board *board, const struct counters *counters,
                   const struct store_status *store, size_t *length);

/* Without elections, nothing is sent to the store while no locks are wanted. */
[[nodiscard]] bool metrics_store_is_known(const struct board *board,
                                          const struct counters *counters);

#endif
