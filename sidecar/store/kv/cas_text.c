#include "store/kv/cas_text.h"

#include "base/parse.h"

#include <assert.h>
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum word { FORMAT, STATE, TOKEN, TTL, SINCE, BEAT, NONCE, HOLDER, WORDS };

static const char *const state_names[] = {
    [CAS_WAITING] = "waiting", [CAS_HELD] = "held", [CAS_RELEASED] = "released"};

const char *cas_state_name(enum cas_state state) {
    assert(state >= CAS_WAITING && state <= CAS_RELEASED);
    return state_names[state];
}

bool cas_state_parse(const char *name, enum cas_state *state) {
    for (enum cas_state each = CAS_WAITING; each <= CAS_RELEASED; each++) {
        if (strcmp(name, state_names[each]) == 0) {
            *state = each;
            return true;
        }
    }
    return false;
}

int64_t cas_ttl_ms(const struct cas_record *record) {
    return (record->ttl_ns + NS_PER_MS - 1) / NS_PER_MS;
}

void cas_set_holder(struct cas_record *record, const char *name) {
    size_t length = 0;
    while (isgraph((unsigned char)name[length]) && strchr("\"'`", name[length]) == nullptr) {
        length++;
    }
    bool valid = length > 0 && length <= IDENTITY_MAX && name[length] == '\0';
    snprintf(record->holder, sizeof record->holder, "%s", valid ? name : "?");
}

const char *cas_text_format(const struct cas_record *record, char text[CAS_TEXT_MAX]) {
    char nonce[2 * NONCE_BYTES + 1];
    text[0] = '\0';
    if (record->state != CAS_FREE) {
        format_hex(record->nonce, NONCE_BYTES, nonce);
        snprintf(text, CAS_TEXT_MAX,
                 "gavel1 %s %" PRIu64 " %" PRId64 " %" PRId64 " %" PRIu64 " %s %s",
                 cas_state_name(record->state), record->token, cas_ttl_ms(record), record->since_ms,
                 record->beat, nonce, record->holder);
    }
    return text;
}

static bool parse_number(const char *word, uint64_t max, uint64_t *number) {
    return parse_whole(word, strlen(word), max, number);
}

/* Changes `text`. */
static bool parse_words(char *text, struct cas_record *record) {
    char *words[WORDS];
    uint64_t ttl_ms, since_ms;
    for (size_t i = 0; i < WORDS; i++) {
        words[i] = strsep(&text, " ");
    }
    if (words[HOLDER] == nullptr || !cas_state_parse(words[STATE], &record->state) ||
        !parse_number(words[TOKEN], TOKEN_MAX, &record->token) ||
        !parse_number(words[TTL], CAS_TTL_MAX_MS, &ttl_ms) ||
        !parse_number(words[SINCE], INT64_MAX, &since_ms) ||
        !parse_number(words[BEAT], UINT64_MAX, &record->beat) ||
        !parse_hex(words[NONCE], strlen(words[NONCE]), record->nonce, NONCE_BYTES)) {
        return false;
    }
    record->has_nonce = true;
    record->ttl_ns = (int64_t)ttl_ms * NS_PER_MS;
    record->since_ms = (int64_t)since_ms;
    cas_set_holder(record, words[HOLDER]);
    return true;
}

void cas_text_parse(const char *text, size_t size, struct cas_record *record) {
    char copy[CAS_TEXT_MAX];
    if (size >= CAS_TEXT_MAX) {
        *record = (struct cas_record){.state = CAS_FOREIGN};
        return;
    }
    *record = (struct cas_record){.state = CAS_FREE};
    memcpy(copy, text, size);
    copy[size] = '\0';
    if (size > 0 && (!parse_words(copy, record) || strlen(cas_text_format(record, copy)) != size ||
                     memcmp(copy, text, size) != 0)) {
        *record = (struct cas_record){.state = CAS_FOREIGN};
    }
}
