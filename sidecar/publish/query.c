#include "publish/query.h"

#include "base/duration.h"
#include "election/instant.h"

#include <assert.h>
#include <string.h>
#include <strings.h>

struct query_pair query_cut_pair(struct span *rest) {
    struct span whole = span_cut(rest, '&'), value = whole;
    struct span key = span_cut(&value, '=');
    return (struct query_pair){key, value, .has_equals = key.length < whole.length};
}

/* Python and .NET print booleans with a capital, and R in capitals. PHP and Perl print false as
 * nothing. */
static bool parse_flag(const char *text, uint64_t *number) {
    *number = strcasecmp(text, "true") == 0 || strcmp(text, "1") == 0;
    return *number || strcasecmp(text, "false") == 0 || strcmp(text, "0") == 0 || text[0] == '\0';
}

/* Zero needs no unit, because it is the same in all of them. */
static bool parse_duration(const char *text, int64_t unit_ns, uint64_t *number) {
    int64_t ns = 0;
    bool valid = strcmp(text, "0") == 0 || duration_parse(text, &ns) == nullptr;
    *number = (uint64_t)(ns / unit_ns);
    return valid;
}

static bool parse_by_type(enum query_type type, const char *text, uint64_t *number) {
    if (type == QUERY_NUMBER) {
        return parse_whole(text, strlen(text), UINT64_MAX, number);
    }
    return type == QUERY_FLAG ? parse_flag(text, number)
                              : parse_duration(text, type == QUERY_MS ? NS_PER_MS : 1, number);
}

/* A key without "=" is invalid even for a flag, because its author probably meant true. */
static bool parse_value(const struct query_parameter *parameter, struct query_pair pair,
                        uint64_t *value) {
    char text[QUERY_VALUE_MAX + 1];
    uint64_t number = 0;
    assert(parameter->length_max <= QUERY_VALUE_MAX);
    bool valid = pair.has_equals &&
                 span_decode(pair.value, text, parameter->length_max + 1) == SPAN_DECODED &&
                 parse_by_type(parameter->type, text, &number) && number >= parameter->min &&
                 number <= parameter->max;
    *value = valid ? number : *value;
    return valid;
}

struct query_flaws query_parse(const char *query, const struct query_parameter *parameters,
                               size_t count, struct query_value *values) {
    struct query_flaws flaws = {};
    memset(values, 0, count * sizeof *values);
    for (struct span rest = span_of(query != nullptr ? query : ""); rest.length > 0;) {
        struct query_pair pair = query_cut_pair(&rest);
        bool known = false;
        for (size_t i = 0; i < count; i++) {
            const struct query_parameter *parameter = &parameters[i];
            /* Every check with a query comes here, and the first letter is quicker to compare. */
            if (pair.key.text[0] != parameter->key[0] || !span_is(pair.key, parameter->key)) {
                continue;
            }
            struct query_value *value = &values[i];
            bool valid =
                parameter->type == QUERY_TEXT || parse_value(parameter, pair, &value->number);
            known = true;
            value->given = pair.value;
            value->is_bad = ++value->count > 1 || !valid;
            flaws.hint = flaws.hint == nullptr && value->is_bad ? parameter->hint : flaws.hint;
        }
        flaws.unknown = flaws.unknown.length == 0 && !known ? pair.key : flaws.unknown;
    }
    return flaws;
}

bool query_text(const struct query_value *value, char *text, size_t size) {
    return value->count == 1 && span_decode(value->given, text, size) == SPAN_DECODED;
}
