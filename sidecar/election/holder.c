#include "election/holder.h"

#include <string.h>

constexpr int64_t SINCE_MAX_MS = 253402300799999; /* end of the year 9999, the last with 4 digits */

static bool text_equals(const char *a, const char *b) {
    while (*a != '\0' && *a == *b) {
        a++;
        b++;
    }
    return *a == *b;
}

static size_t append_text(char *to, size_t at, const char *text) {
    while (*text != '\0' && at < HOLDER_MAX - 1) {
        to[at++] = *text++;
    }
    return at;
}

static size_t append_nonce(char *to, size_t at, const unsigned char *nonce) {
    static const char digits[] = "0123456789abcdef";
    to[at++] = '~';
    for (size_t i = 0; i < NONCE_BYTES; i++) {
        to[at++] = digits[nonce[i] >> 4];
        to[at++] = digits[nonce[i] & 15];
    }
    return at;
}

int64_t holder_since_ms(const struct store_reply *reply) {
    bool sane = reply->held_since_ms > 0 && reply->held_since_ms <= SINCE_MAX_MS;
    return sane ? reply->held_since_ms : 0;
}

void holder_show(struct view *view, const struct store_reply *reply, const char *identity) {
    view->holder_has_our_identity =
        reply->held && identity != nullptr && text_equals(identity, reply->holder);
    memset(view->holder, 0, sizeof view->holder); /* the election compares all bytes */
    size_t at = reply->held ? append_text(view->holder, 0, reply->holder) : 0;
    if (view->holder_has_our_identity) {
        at = append_nonce(view->holder, at, reply->holder_nonce);
    }
    view->holder_since_ms = at > 0 ? holder_since_ms(reply) : 0;
}
