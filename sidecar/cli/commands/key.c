#include "cli/cli.h"

#include "config/names.h"
#include "config/options.h"
#include "config/spelling.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

constexpr int LOCK_KEY_MAX = 64;

/* clang-format off */
static const char usage[] =
    "usage: gavel key [--namespace NAME] NAME...\n"
    "\n"
    "Prints the key of each election's advisory lock in PostgreSQL: the first 8 bytes of SHA-256 over\n"
    "NAMESPACE/NAME, as a signed 64-bit number. GAVEL_NAMESPACE sets the namespace too, as for `gavel\n"
    "run`. Exit status: 0, 64 for a usage error, 78 for a wrong environment.\n";
/* clang-format on */

static int usage_error(const char *key, const char *what) {
    fprintf(stderr, "gavel key: %.*s%s%s\n%s", (int)strcspn(key, "=:"), key,
            key[0] != '\0' ? " " : "", what, usage);
    return EX_USAGE;
}

/* Returns the value of the flag `name` at argv[*at] and advances *at if the value is a separate
 * argument. NULL: another argument; "": the value is missing. */
static const char *parse_flag(const char *name, int argc, char **argv, int *at) {
    const char *given = argv[*at];
    assert(given != nullptr);
    size_t length = strlen(name);
    if (strncmp(given, "--", 2) != 0 || strncmp(given + 2, name, length) != 0) {
        return nullptr;
    }
    given += 2 + length;
    if (*given == '=') {
        return given + 1;
    }
    if (*given != '\0') {
        return nullptr;
    }
    return *at + 1 < argc ? argv[++*at] : "";
}

/* Reads the namespace from the environment into `name`; it stays NULL if it is not set. Returns
 * false if it is invalid. */
static bool read_environment(const char **namespace_, char *name, size_t size) {
    const struct option *option = &options[OPTION_NAMESPACE];
    const char *names[] = {option->name, option->old_name};
    for (size_t i = 0; i < 2; i++) {
        char variable[OPTION_VARIABLE_MAX];
        const char *value = getenv(option_variable(names[i], variable));
        struct span trimmed = value_trim(value != nullptr ? value : "");
        if (trimmed.length == 0) {
            continue;
        }
        snprintf(name, size, "%.*s", (int)trimmed.length, trimmed.text);
        if (*namespace_ != nullptr || !name_is_valid(name)) {
            fprintf(stderr, "gavel key: %s %s\n", variable,
                    *namespace_ != nullptr
                        ? "conflicts with the variable's old name; set only one of them"
                        : "is not a valid name; use " NAME_SHAPE);
            return false;
        }
        *namespace_ = name;
    }
    return true;
}

/* Returns the exit status, or 0 to continue with the names of the elections at the start of
 * argv. */
static int parse_arguments(int argc, char **argv, const char **namespace_, int *count) {
    const struct option *option = &options[OPTION_NAMESPACE];
    bool only_names = false;
    for (int i = 0; i < argc; i++) {
        const char *key = argv[i];
        if (only_names || strncmp(key, "--", 2) != 0) {
            argv[(*count)++] = argv[i];
            continue;
        }
        if (key[2] == '\0') {
            only_names = true;
            continue;
        }
        const char *value = parse_flag(option->name, argc, argv, &i);
        value = value != nullptr ? value : parse_flag(option->old_name, argc, argv, &i);
        if (value == nullptr) {
            return usage_error(key, "is not an option of this command");
        }
        if (*namespace_ != nullptr) {
            return usage_error(key, "is given twice; use it once");
        }
        if (!name_is_valid(value)) {
            return usage_error(key, "is not a valid name; use " NAME_SHAPE);
        }
        *namespace_ = value;
    }
    return 0;
}

/* Only one store has such keys. */
static void print_keys(const char *namespace_, const char *election) {
    char key[LOCK_KEY_MAX];
    for (size_t i = 0; stores[i] != nullptr; i++) {
        if (stores[i]->show_key != nullptr) {
            stores[i]->show_key(namespace_, election, key, sizeof key);
            printf("%s\n", key);
        }
    }
}

int cli_key(int argc, char **argv) {
    const char *namespace_ = nullptr;
    char name[128];
    int count = 0;
    if (argc > 0 && strcmp(argv[0], "--help") == 0) {
        fputs(usage, stdout);
        return 0;
    }
    int status = parse_arguments(argc, argv, &namespace_, &count);
    if (status != 0) {
        return status;
    }
    if (namespace_ == nullptr && !read_environment(&namespace_, name, sizeof name)) {
        return EX_CONFIG;
    }
    if (count == 0) {
        return usage_error("", "requires the name of an election");
    }
    for (int i = 0; i < count; i++) {
        if (!name_is_valid(argv[i])) {
            return usage_error("", "an election name must be " NAME_SHAPE);
        }
    }
    for (int i = 0; i < count; i++) {
        const char *in =
            namespace_ != nullptr ? namespace_ : options[OPTION_NAMESPACE].default_text;
        print_keys(in, argv[i]);
    }
    return 0;
}
