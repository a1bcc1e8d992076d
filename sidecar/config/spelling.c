#include "config/spelling.h"

#include "base/minmax.h"

#include <string.h>

constexpr int LETTERS_MAX = 64;
constexpr int DISTANCE_MAX = 2;

size_t spelling_distance(struct span typed, const char *name) {
    unsigned char table[LETTERS_MAX + 1][LETTERS_MAX + 1] = {{}}; /* for each pair of prefixes */
    size_t length = strlen(name);
    if (typed.length > LETTERS_MAX || length > LETTERS_MAX) {
        return LETTERS_MAX;
    }
    for (size_t i = 0; i <= typed.length; i++) {
        for (size_t j = 0; j <= length; j++) {
            size_t edits = i + j;
            if (i > 0 && j > 0) {
                size_t changed = table[i - 1][j - 1] + (typed.text[i - 1] == name[j - 1] ? 0U : 1U);
                edits = min_size(changed, min_size(table[i - 1][j], table[i][j - 1]) + 1);
            }
            if (i > 1 && j > 1 && typed.text[i - 1] == name[j - 2] &&
                typed.text[i - 2] == name[j - 1]) {
                edits = min_size(edits, table[i - 2][j - 2] + 1U);
            }
            table[i][j] = (unsigned char)edits;
        }
    }
    return table[typed.length][length];
}

void nearest_offer(struct nearest *nearest, const char *name, size_t distance) {
    /* Two letters off is too much for a short name. */
    bool is_close = distance <= DISTANCE_MAX && distance * 2 < strlen(name);
    if (is_close && (nearest->name == nullptr || distance < nearest->distance)) {
        *nearest = (struct nearest){name, distance};
    }
}
