/* Input: the flags of `gavel run`, one per line, then an empty line and the environment. An
 * accepted configuration must be consistent and within its bounds, a refused one must have an error
 * message, and neither output may contain the password. This covers the store URLs too. */
#include "config/config.h"

#include "store/redlock/election/quorum.h"

#include <stdlib.h>
#include <string.h>

constexpr int WORDS_MAX = 64;

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_accepted(const struct config *config) {
    require(config->store_url != nullptr && config->store_url[0] != '\0');
    require(config->election_count >= 1 && config->election_count <= ELECTIONS_MAX);
    require(config->ttl_ns >= 300 * NS_PER_MS && config->ttl_ns <= 3600 * NS_PER_S);
    require(config->margin_ns >= 50 * NS_PER_MS && config->margin_ns < config->ttl_ns);
    require(config->efficiency || config->margin_ns >= config->ttl_ns / 10);
    require(config->wait_ns >= config->ttl_ns);
    require(config->valid_for_ns > 0 && config->drain_ns >= 0);
    require(config->socket_off || strlen(config->socket_path) <= SOCKET_PATH_MAX);
    require((config->socket_mode & ~0777U) == 0);
}

static size_t count_matches(const char *text, const char *part) {
    size_t count = 0;
    for (const char *at = strstr(text, part); at != nullptr; at = strstr(at + 1, part)) {
        count++;
    }
    return count;
}

/* The password must not appear in errors or in the output of `gavel config`. Skipped if it is short
 * or appears elsewhere in the input, because it may then match by chance. */
static void check_secrets(const struct config *config, const struct config_report *report,
                          bool good, const char *input) {
    const char *password = config->store_password;
    if (password == nullptr || strlen(password) < 8 || count_matches(input, password) != 1) {
        return;
    }
    for (size_t i = 0; i < report->errors.count; i++) {
        require(strstr(report->errors.lines[i], password) == nullptr);
    }
    if (good) {
        char *shown = nullptr;
        size_t length = 0;
        FILE *out = open_memstream(&shown, &length);
        require(out != nullptr);
        config_print(config, out);
        (void)fclose(out);
        require(strstr(shown, password) == nullptr);
        free(shown);
    }
}

static void check(int argc, char **argv, char **environment, const char *input) {
    struct config config;
    struct config_report report;
    enum config_result result = config_load(&config, argc, argv, environment, &report);
    require((result == CONFIG_BAD) == (report.errors.count > 0) || result == CONFIG_HELP);
    for (size_t i = 0; i < report.errors.count; i++) {
        require(report.errors.lines[i][0] != '\0');
    }
    if (result == CONFIG_GOOD) {
        check_accepted(&config);
    }
    check_secrets(&config, &report, result == CONFIG_GOOD, input);
    config_finish(&config);
    config_report_finish(&report);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *argv[WORDS_MAX + 1];
    char *environment[WORDS_MAX + 1];
    int counts[2] = {0, 0};
    char *text = malloc(size + 1);
    require(text != nullptr);
    memcpy(text, data, size);
    text[size] = '\0';
    bool variables = false;
    char *rest = text;
    while (rest != nullptr && counts[variables ? 1 : 0] < WORDS_MAX) {
        char *word = strsep(&rest, "\n");
        if (word[0] == '\0' && !variables) {
            variables = true;
        } else if (variables) {
            environment[counts[1]++] = word;
        } else {
            argv[counts[0]++] = word;
        }
    }
    argv[counts[0]] = nullptr;
    environment[counts[1]] = nullptr;
    char *input = malloc(size + 1);
    require(input != nullptr);
    memcpy(input, data, size);
    input[size] = '\0';
    check(counts[0], argv, environment, input);
    free(input);
    free(text);
    return 0;
}
