#include "cli/summary.h"

#include "base/text.h"
#include "cli/table.h"

#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

void summary_print(const struct json_t *verdict) {
    const json_t *findings = json_object_get(verdict, "findings");
    if (verdict == NULL) {
        print_line("This sidecar is too old to judge its state, so read the details below.");
        return;
    }
    print_line("%s", text_of(verdict, "text"));
    for (size_t i = 1; i < json_array_size(findings); i++) {
        print_line("  - %s", text_of(json_array_get(findings, i), "text"));
    }
    if (json_is_true(json_object_get(verdict, "cut"))) {
        print_line("  - and more");
    }
}

/* Scripts search this output for "leader", so it has no sentences and no names. */
void summary_print_codes(const struct json_t *verdict) {
    const json_t *findings = json_object_get(verdict, "findings");
    char codes[1024] = "";
    for (size_t i = 0; i < json_array_size(findings); i++) {
        const char *code = text_of(json_array_get(findings, i), "code");
        if (strstr(codes, code) == NULL) {
            text_append(codes, sizeof codes, "%s%s", codes[0] == '\0' ? ": " : ", ", code);
        }
    }
    if (verdict != NULL) {
        bool unsure = codes[0] == '\0' && json_is_false(json_object_get(verdict, "complete"));
        print_line("%-14s%s%s", "verdict", text_of(verdict, "level"),
                   unsure ? " (incomplete)" : codes);
    }
}
