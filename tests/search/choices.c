#include "choices.h"

#include <assert.h>

constexpr int CHOICES_MAX = 64;

static struct {
    uint64_t rest;   /* of the sequence to follow */
    struct rng *rng; /* NULL: follow `rest` */
    int length;
    int once; /* negative: not chosen yet */
    struct {
        unsigned chosen, count;
    } digits[CHOICES_MAX];
} move;

void choices_follow(uint64_t sequence) {
    move.rest = sequence;
    move.rng = nullptr;
    move.length = 0;
    move.once = -1;
}

void choices_draw(struct rng *rng) {
    choices_follow(0);
    move.rng = rng;
}

int choose(int count) {
    assert(count > 0 && move.length < CHOICES_MAX);
    if (count == 1) {
        return 0;
    }
    unsigned chosen = 0;
    if (move.rng != nullptr && rng_chance(move.rng, count == 2 ? 800 : 250)) {
        chosen = (unsigned)rng_index(move.rng, count);
    } else if (move.rest != 0) {
        chosen = (unsigned)(move.rest % (unsigned)count);
        move.rest /= (unsigned)count;
    }
    move.digits[move.length].chosen = chosen;
    move.digits[move.length].count = (unsigned)count;
    move.length++;
    return (int)chosen;
}

bool choose_once(void) {
    if (move.once < 0) {
        move.once = choose(2);
    }
    return move.once == 1;
}

uint64_t choices_made(void) {
    uint64_t sequence = 0;
    for (int i = move.length - 1; i >= 0; i--) {
        assert(sequence < UINT64_MAX / move.digits[i].count);
        sequence = sequence * move.digits[i].count + move.digits[i].chosen;
    }
    return sequence;
}

bool choices_next(uint64_t *sequence) {
    for (; move.length > 0; move.length--) {
        int last = move.length - 1;
        if (move.digits[last].chosen + 1 < move.digits[last].count) {
            move.digits[last].chosen++;
            *sequence = choices_made();
            return true;
        }
    }
    return false;
}
