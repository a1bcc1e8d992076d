#ifndef GAVEL_PUBLISH_WARNINGS_H
#define GAVEL_PUBLISH_WARNINGS_H

#include "base/error.h"
#include "publish/board.h"

/* What the status and the log say about each code of enum warning. */

constexpr int WARNING_TEXT_SIZE = ERROR_TEXT_SIZE + 256;

constexpr int WARNINGS_OF_REPLICATION = WARNING_STORE_REPLICATED_ASYNC | WARNING_OVERLAP_POSSIBLE;
/* These describe healthy stores too, so they are only notices. GavelWarning leaves them out. */
constexpr int WARNINGS_AS_NOTICES = WARNINGS_OF_REPLICATION | WARNING_EVICTION_POLICY;

/* Says what is wrong, and what ends the warning. Returns `text`. */
const char *warning_explain(const struct board *board, unsigned bit, char text[WARNING_TEXT_SIZE]);
/* Quotes the store's error, and adds the cure if the store is full. Returns `text`. */
const char *warning_explain_store(const char *problem, char text[WARNING_TEXT_SIZE]);

#endif
