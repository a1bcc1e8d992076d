/* The JSON that `gavelctl status`, `jobs`, `members` and `history` print as tables. Nothing in it
 * may control the terminal. */
#include "cli/commands/status.c" /* the functions under test are static */

#include "cli/commands/members_table.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_output(const char *text, size_t size) {
    require(memchr(text, '\0', size) == nullptr);
    for (size_t i = 0; i < size; i++) {
        unsigned char byte = (unsigned char)text[i];
        require((byte >= ' ' && byte != 0x7F) || byte == '\n');
        require(byte != 0xC2 || (unsigned char)text[i + 1] >= 0xA0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static FILE *terminal;
    char *output = nullptr;
    size_t length = 0;
    char *text = strndup((const char *)data, size);
    json_t *json = text != nullptr ? json_loads(text, 0, nullptr) : nullptr;
    if (json != nullptr) {
        terminal = stdout;
        stdout = open_memstream(&output, &length);
        require(stdout != nullptr);
        print_table(json, false);
        print_for_people(json_object_get(json, "elections"), json);
        print_verdict_codes(json);
        print_locks(json);
        jobs_print(json);
        jobs_print_runs(json);
        jobs_print_age(json);
        members_print(json);
        history_print(json);
        (void)fclose(stdout);
        stdout = terminal;
        check_output(output, length);
    }
    json_decref(json);
    free(output);
    free(text);
    return 0;
}
