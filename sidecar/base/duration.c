#include "base/duration.h"

#include "base/parse.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

constexpr int64_t MAX_NS = INT64_C(10000) * 3600 * 1000000000;

static const struct {
    const char *name;
    int64_t ns;
} units[] = {{"d", INT64_C(86400000000000)},
             {"h", INT64_C(3600000000000)},
             {"m", INT64_C(60000000000)},
             {"s", INT64_C(1000000000)},
             {"ms", INT64_C(1000000)}};
constexpr size_t UNIT_COUNT = sizeof units / sizeof units[0];
constexpr int UNIT_DAY = 0;
#define DIGITS "0123456789"

/* Returns the index of the unit that `name` begins with, or UNIT_COUNT. "ms" must not match "m". */
static size_t find_unit(const char *name) {
    size_t length = strspn(name, "dhms");
    for (size_t i = 0; i < UNIT_COUNT; i++) {
        if (strlen(units[i].name) == length && strncmp(units[i].name, name, length) == 0) {
            return i;
        }
    }
    return UNIT_COUNT;
}

/* Converts the digits after the point. Digits after the ninth are ignored. */
static int64_t fraction_ns(const char *digits, size_t count, int64_t unit_ns) {
    int64_t sum_ns = 0;
    int64_t scale = 1;
    for (size_t i = 0; i < count && i < 9; i++) {
        scale *= 10;
        /* unit_ns is below 1e14 and scale at most 1e9, so multiply in two parts to avoid an
         * overflow. */
        sum_ns += unit_ns / scale * (digits[i] - '0') + unit_ns % scale * (digits[i] - '0') / scale;
    }
    return sum_ns;
}

static const char bad_format[] =
    "is not a time; use a number with a unit (ms, s, m, h, d) such as 10s, 1.5s or 300ms";
static const char too_long[] = "is too long; use at most 10000h";

/* Parses one number with its unit, adds it to *ns and advances *text. Units before `first_unit`
 * have been used already. */
static const char *parse_part(const char **text, size_t *first_unit, int64_t *ns) {
    size_t whole = strspn(*text, DIGITS);
    const char *fraction = *text + whole;
    size_t fraction_count = 0;
    if (*fraction == '.') {
        fraction_count = strspn(++fraction, DIGITS);
    }
    const char *unit_text = fraction + fraction_count;
    if (whole == 0 || unit_text[-1] == '.') {
        return bad_format;
    }
    if (*unit_text == '\0') {
        return "has no unit; add ms, s, m, h or d, as in 10s or 300ms";
    }
    size_t unit = find_unit(unit_text);
    if (unit == UNIT_COUNT || unit < *first_unit) {
        return bad_format;
    }
    uint64_t number;
    if (!parse_whole(*text, whole, (uint64_t)(MAX_NS / units[unit].ns), &number)) {
        return too_long;
    }
    *ns += (int64_t)number * units[unit].ns + fraction_ns(fraction, fraction_count, units[unit].ns);
    *first_unit = unit + 1;
    *text = unit_text + strlen(units[unit].name);
    return *ns > MAX_NS ? too_long : nullptr;
}

const char *duration_parse(const char *text, int64_t *ns) {
    int64_t sum_ns = 0;
    size_t first_unit = 0;
    do {
        const char *problem = parse_part(&text, &first_unit, &sum_ns);
        if (problem != nullptr) {
            return problem;
        }
    } while (*text != '\0');
    *ns = sum_ns;
    return nullptr;
}

const char *duration_format(int64_t ns, char *text, size_t size) {
    assert(ns >= 0);
    assert(size >= DURATION_TEXT_MAX);
    size_t unit = UNIT_COUNT - 1;
    for (size_t i = UNIT_DAY + 1; i + 1 < UNIT_COUNT; i++) {
        /* Use hours and minutes only for whole numbers. */
        if (ns >= units[i].ns && (ns % units[i].ns == 0 || strcmp(units[i].name, "s") == 0)) {
            unit = i;
            break;
        }
    }
    int64_t unit_ns = units[unit].ns;
    int64_t rest_ns = ns % unit_ns;
    if (rest_ns == 0) {
        snprintf(text, size, "%lld%s", (long long)(ns / unit_ns), units[unit].name);
        return text;
    }
    int digits = unit_ns == INT64_C(1000000) ? 6 : 9;
    char fraction[32];
    snprintf(fraction, sizeof fraction, "%0*lld", digits, (long long)rest_ns);
    for (int last = digits - 1; fraction[last] == '0'; last--) {
        fraction[last] = '\0';
    }
    snprintf(text, size, "%lld.%s%s", (long long)(ns / unit_ns), fraction, units[unit].name);
    return text;
}
