#include "store/cas/fields.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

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
    while (isgraph((unsigned char)name[length]) && strchr("\"'`", name[length]) == NULL) {
        length++;
    }
    bool valid = length > 0 && length <= IDENTITY_MAX && name[length] == '\0';
    (void)snprintf(record->holder, sizeof record->holder, "%s", valid ? name : "?");
}
