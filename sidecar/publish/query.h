#ifndef GAVEL_PUBLISH_QUERY_H
#define GAVEL_PUBLISH_QUERY_H

#include "base/parse.h"

/* The parser of HTTP queries, for checks, jobs and locks. Each route describes its parameters in a
 * table. Values are percent-decoded, and keys are not. Re-entrant. */

/* No decoded value is longer than this many bytes. */
constexpr int QUERY_VALUE_MAX = 1024;

enum query_type {
    QUERY_NUMBER,
    QUERY_NS,   /* a duration with a unit, or 0, in nanoseconds */
    QUERY_MS,   /* the same in whole milliseconds */
    QUERY_FLAG, /* a boolean, as 0 or 1 */
    QUERY_TEXT, /* any value, which the route reads with query_text() */
};

struct query_parameter {
    const char *key;
    enum query_type type;
    size_t length_max; /* of the decoded value; all three limits are unused for QUERY_TEXT */
    uint64_t min, max;
    const char *hint; /* what the route says about a bad value; may be NULL */
};

/* What a query has for one parameter. All of it is zero if the parameter is absent. */
struct query_value {
    size_t count;      /* how often it is given */
    struct span given; /* the last value, still percent-encoded */
    uint64_t number;   /* the last valid value */
    bool is_bad;       /* it is invalid, or given more than once */
};

struct query_flaws {
    const char *hint;    /* of the query's first bad parameter that has one; NULL: there is none */
    struct span unknown; /* the first key that the table lacks; empty: there is none */
};

/* Sets values[i] for parameters[i]. Several parameters may share a key. `query` may be NULL. */
struct query_flaws query_parse(const char *query, const struct query_parameter *parameters,
                               size_t count, struct query_value *values);

/* Decodes a value into `text`. Returns false unless it is given once, and fits. */
[[nodiscard]] bool query_text(const struct query_value *value, char *text, size_t size);

struct query_pair {
    struct span key, value; /* the value is still percent-encoded */
    bool has_equals;
};

/* Removes the first "KEY=VALUE" from the rest of a query. */
struct query_pair query_cut_pair(struct span *rest);

#endif
