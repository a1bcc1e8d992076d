#include "shrink.h"

#include <ctype.h>
#include <string.h>

/* Finds "P3: " in the text. NULL: it names no promise. */
static const char *promise_of(const char *text) {
    for (; *text != '\0'; text++) {
        if (text[0] == 'P' && isdigit((unsigned char)text[1]) && text[2] == ':') {
            return text;
        }
    }
    return nullptr;
}

static bool is_number(char c) {
    return isdigit((unsigned char)c) || c == '.' || c == '-';
}

bool shrink_same_kind(const char *a, const char *b) {
    const char *promise = promise_of(a);
    const char *other = promise_of(b);
    if (promise != nullptr || other != nullptr) {
        return promise != nullptr && other != nullptr && promise[1] == other[1];
    }
    for (;; a++, b++) {
        while (is_number(*a)) {
            a++;
        }
        while (is_number(*b)) {
            b++;
        }
        if (*a != *b || *a == '\0') {
            return *a == *b;
        }
    }
}

struct shrinking {
    struct schedule *schedule;
    bool (*fails)(void *context, const struct schedule *schedule);
    void *context;
    unsigned played;
};

/* Keeps the smaller schedule if it still fails. */
static bool take(struct shrinking *shrinking, const struct schedule *less) {
    shrinking->played++;
    if (!shrinking->fails(shrinking->context, less)) {
        return false;
    }
    *shrinking->schedule = *less;
    return true;
}

/* Leaves out runs of `size` faults. True: at least one run was not needed. */
static bool without_faults(struct shrinking *shrinking, int size) {
    bool gone = false;
    for (int first = 0; first < 2 * FAULTS_MAX; first += size) {
        struct schedule less = *shrinking->schedule;
        for (int i = first; i < first + size; i++) {
            less.left_out[i] = true;
        }
        if (memcmp(less.left_out, shrinking->schedule->left_out, sizeof less.left_out) != 0) {
            gone = take(shrinking, &less) || gone;
        }
    }
    return gone;
}

static bool without_parts(struct shrinking *shrinking) {
    bool gone = false;
    for (int part = 0; part < PARTS; part++) {
        struct schedule less = *shrinking->schedule;
        less.parts_off |= 1U << part;
        if (less.parts_off != shrinking->schedule->parts_off) {
            gone = take(shrinking, &less) || gone;
        }
    }
    return gone;
}

unsigned shrink(struct schedule *schedule,
                bool (*fails)(void *context, const struct schedule *schedule), void *context) {
    struct shrinking shrinking = {schedule, fails, context, 0};
    bool trace = schedule->trace;
    schedule->trace = false;
    for (bool gone = true; gone;) {
        gone = without_parts(&shrinking);
        for (int size = FAULTS_MAX; size >= 1; size /= 2) {
            gone = without_faults(&shrinking, size) || gone;
        }
    }
    schedule->trace = trace;
    return shrinking.played;
}
