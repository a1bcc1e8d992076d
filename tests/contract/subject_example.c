#include "kit_server.h"

#include "kit/example_server.h"
#include "kit/example_store.h"

#include <stdio.h>
#include <string.h>

static bool start(struct contract_space *space, char *why, size_t why_size) {
    snprintf(why, why_size, "%s", ""); /* it needs no program, so it is never skipped */
    snprintf(space->url, sizeof space->url, "example:");
    return true;
}

static void stop(struct contract_space *) {
    example_server_clear();
}

static void freeze(struct contract_space *) {
    example_server_freeze(true);
}

static void thaw(struct contract_space *) {
    example_server_freeze(false);
}

static void damage(struct contract_space *, const char *namespace_, const char *election,
                   const char *record) {
    char key[EXAMPLE_NAME_MAX], text[STORE_RECORD_TEXT_MAX + 2] = "";
    snprintf(key, sizeof key, "%s/%s", election, record);
    memset(text, 'x', sizeof text - 1);
    example_server_put(namespace_, key, text);
}

static void touch(struct contract_space *, const char *namespace_, const char *election) {
    char bucket[EXAMPLE_NAME_MAX];
    snprintf(bucket, sizeof bucket, "%s/%s", namespace_, election);
    example_server_touch(bucket);
}

const struct contract_subject contract_subject = {
    .name = "example",
    .type = &example_store_type,
    .start = start,
    .stop = stop,
    .freeze = freeze,
    .thaw = thaw,
    .damage = damage,
    .touch = touch,
    .skip_time = kit_skip_time,
    .wakes = true,
    .expires = true,
    .reports_since = true,
    .limits_waiters = true,
};
