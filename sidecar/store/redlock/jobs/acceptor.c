#include "store/redlock/jobs/acceptor.h"

#include "base/memory.h"
#include "base/parse.h"
#include "store/redis/locks_records/node_work.h"

#include <inttypes.h>
#include <stdio.h>

static bool cut_hex(struct span *rest, size_t size, uint64_t *number) {
    unsigned char bytes[sizeof *number];
    struct span word = span_cut(rest, ' ');
    if (!parse_hex(word.text, word.length, bytes, size)) {
        return false;
    }
    *number = 0;
    for (size_t i = 0; i < size; i++) {
        *number = *number << 8 | bytes[i];
    }
    return true;
}

bool acceptor_parse(const char *stored, struct acceptor *cell) {
    *cell = (struct acceptor){.text = nullptr};
    if (stored == nullptr) {
        return true;
    }
    struct span rest = span_of(stored);
    uint64_t incarnation = 0;
    if (!cut_hex(&rest, sizeof cell->promised, &cell->promised) ||
        !cut_hex(&rest, sizeof cell->accepted, &cell->accepted) ||
        !cut_hex(&rest, sizeof cell->incarnation, &incarnation) || cell->promised > INT64_MAX ||
        cell->accepted > cell->promised) {
        return false;
    }
    cell->incarnation = (uint32_t)incarnation;
    if (rest.length > 0 && rest.text[0] == '+') {
        cell->text = rest.text + 1;
        return store_record_text_is_valid(cell->text, rest.length - 1);
    }
    return span_is(rest, "-");
}

char *acceptor_format(const struct acceptor *cell) {
    char stored[NODE_CELL_MAX + 1];
    bool exists = cell->text != nullptr;
    snprintf(stored, sizeof stored, "%016" PRIx64 " %016" PRIx64 " %08" PRIx32 " %c%s",
             cell->promised, cell->accepted, cell->incarnation, exists ? '+' : '-',
             exists ? cell->text : "");
    return memory_text(stored);
}
