#include "config_kit.h"

#include "store/store.h"

#include <stdio.h>

/* Takes the place of tls_check(). The path decides what is wrong with a file. */
bool __wrap_tls_check(const struct tls_files *files, struct tls_finding *finding);
bool __wrap_tls_check(const struct tls_files *files, struct tls_finding *finding) {
    memset(finding, 0, sizeof *finding);
    for (int file = 0; file < TLS_FILES; file++) {
        const char *path = files->paths[file] != nullptr ? files->paths[file] : "";
        finding->file = (enum tls_file)file;
        finding->key_exposed = file == TLS_KEY && strstr(path, "exposed") != nullptr;
        if (strstr(path, "broken") != nullptr) {
            error_set(&finding->error, "is broken: mend it");
            return false;
        }
    }
    return true;
}

static size_t count_of(char *const *words) {
    size_t count = 0;
    while (words[count] != nullptr) {
        count++;
    }
    return count;
}

static void load_all(struct loaded *loaded, char *const *first, char *const *arguments,
                     char *const *environment) {
    char *all[64];
    char *variables[64];
    char runtime[] = "RUNTIME_DIRECTORY=/run/test";
    size_t before = count_of(first);
    size_t count = count_of(arguments);
    size_t given = count_of(environment);
    assert_true(before + count < 64 && given < 62);
    memcpy(all, first, before * sizeof *all);
    memcpy(all + before, arguments, count * sizeof *all);
    memcpy(variables, environment, given * sizeof *variables);
    variables[given] = runtime;
    variables[given + 1] = nullptr;
    loaded->result =
        config_load(&loaded->config, (int)(before + count), all, variables, &loaded->report);
}

void load(struct loaded *loaded, char *const *arguments, char *const *environment) {
    load_all(loaded, NO_WORDS, arguments, environment);
}

void load_with(struct loaded *loaded, char *const *arguments, char *const *environment) {
    load_all(loaded, WORDS("--store", "redis://h", "--election", "a"), arguments, environment);
}

void unload(struct loaded *loaded) {
    config_report_finish(&loaded->report);
    config_finish(&loaded->config);
}

void assert_good(const struct loaded *loaded) {
    for (size_t i = 0; i < loaded->report.errors.count; i++) {
        print_error("%s\n", loaded->report.errors.lines[i]);
    }
    assert_int_equal(loaded->result, CONFIG_GOOD);
    assert_int_equal(loaded->report.errors.count, 0);
}

void assert_one_error(const struct loaded *loaded, char *const *words) {
    for (size_t i = 0; loaded->report.errors.count != 1 && i < loaded->report.errors.count; i++) {
        print_error("%s\n", loaded->report.errors.lines[i]);
    }
    assert_int_equal(loaded->result, CONFIG_BAD);
    assert_int_equal(loaded->report.errors.count, 1);
    const char *line = loaded->report.errors.lines[0];
    assert_null(strchr(line, '\n'));
    for (; *words != nullptr; words++) {
        if (strstr(line, *words) == nullptr) {
            fail_msg("\"%s\" is not in: %s", *words, line);
        }
    }
}

bool has_line(const struct config_list *list, const char *part) {
    for (size_t i = 0; i < list->count; i++) {
        if (strstr(list->lines[i], part) != nullptr) {
            return true;
        }
    }
    return false;
}
