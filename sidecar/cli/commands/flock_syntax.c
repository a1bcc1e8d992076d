#include "cli/commands/flock_syntax.h"

#include "base/secret.h"
#include "cli/arguments.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int LETTERS_MAX = 16; /* in one word */

enum kind { FLAG, VALUE, DEFAULT, REFUSED };

struct spelling {
    const char *given;
    enum kind kind;
    const char *text; /* the option for arguments_parse(), or why it is refused */
};

static const char no_shared[] = "there are no shared locks; omit it, or use --slots N";
static const char no_unlock[] = "a lock is released when its command ends; omit it";
static const char must_fork[] =
    "gavel has to stay, to renew the lock and stop the command; omit it";

static const struct spelling spellings[] = {
    {"-n", FLAG, "-n"},
    {"--nb", FLAG, "-n"},
    {"--nonblock", FLAG, "-n"},
    {"--nonblocking", FLAG, "-n"},
    {"-o", FLAG, "-o"},
    {"--close", FLAG, "-o"},
    {"-h", FLAG, "-h"},
    {"--help", FLAG, "-h"},
    {"--verbose", FLAG, "--verbose"},
    {"-w", VALUE, "-w"},
    {"--wait", VALUE, "-w"}, /* the sidecar's --wait is only for elections */
    {"-E", VALUE, "-E"},
    {"--conflict-exit-code", VALUE, "-E"},
    {"-c", VALUE, "-c"},
    {"--command", VALUE, "-c"},
    {"-x", DEFAULT, nullptr},
    {"-e", DEFAULT, nullptr},
    {"--exclusive", DEFAULT, nullptr},
    {"-s", REFUSED, no_shared},
    {"--shared", REFUSED, no_shared},
    {"-u", REFUSED, no_unlock},
    {"--unlock", REFUSED, no_unlock},
    {"-F", REFUSED, must_fork},
    {"--no-fork", REFUSED, must_fork},
    /* Our own options without a value. */
    {"--single-child", FLAG, "--single-child"},
    {"--allow-setuid", FLAG, "--allow-setuid"},
    {"--standalone", FLAG, "--standalone"},
};

struct translation {
    char **in; /* the next word */
    char **out;
    int count;
    bool has_line; /* -c */
};

static bool refuse(const char *word, const char *why) {
    char quoted[80];
    fprintf(stderr, "%s lock: %s: %s\nRun `%s lock --help` for usage\n", cli_program,
            secret_quote(word, quoted, sizeof quoted), why, cli_program);
    return false;
}

static const struct spelling *find_spelling(const char *name, size_t length) {
    for (size_t i = 0; i < sizeof spellings / sizeof spellings[0]; i++) {
        if (strlen(spellings[i].given) == length && memcmp(spellings[i].given, name, length) == 0) {
            return &spellings[i];
        }
    }
    return nullptr;
}

static void put(struct translation *translation, const char *word) {
    translation->out[translation->count++] = (char *)word;
}

/* As arguments_parse() decides it. */
static bool is_value(const char *word) {
    return word != nullptr && strncmp(word, "--", 2) != 0;
}

static bool is_number(const char *word) {
    return word[0] != '\0' && word[strspn(word, "0123456789.")] == '\0';
}

/* `value` is the rest of the option's word, or NULL. */
static bool put_option(struct translation *translation, const struct spelling *option,
                       const char *value) {
    if (option->kind == REFUSED) {
        return refuse(option->given, option->text);
    }
    if (option->kind != DEFAULT) {
        put(translation, option->text);
    }
    if (option->kind == VALUE) {
        if (value == nullptr && is_value(*translation->in)) {
            value = *translation->in++;
        }
        if (!is_value(value)) {
            return refuse(option->given, "requires a value");
        }
        put(translation, value);
        translation->has_line |= strcmp(option->text, "-c") == 0;
    }
    return true;
}

/* As in -xn, -w5, -w=5 and -nE 9. */
static bool put_letters(struct translation *translation, const char *word) {
    for (const char *at = word + 1; *at != '\0'; at++) {
        const struct spelling *option = find_spelling((const char[]){'-', *at}, 2);
        if (option == nullptr || at - word > LETTERS_MAX) {
            return refuse(word, "unknown option");
        }
        if (option->kind == VALUE) {
            return put_option(translation, option,
                              at[1] == '\0' ? nullptr : at + 1 + (at[1] == '='));
        }
        if (!put_option(translation, option, nullptr)) {
            return false;
        }
    }
    return true;
}

static bool put_long_option(struct translation *translation, const char *word) {
    size_t length = strcspn(word, "=");
    const char *joined = word[length] == '=' ? word + length + 1 : nullptr;
    const char *next = *translation->in;
    const struct spelling *option = find_spelling(word, length);
    if (option != nullptr && (joined == nullptr || option->kind == VALUE)) {
        return put_option(translation, option, joined);
    }
    int words = cli_private != nullptr ? cli_private->option_length(word, next) : 0;
    bool has_next = words > 0 ? words == 2 : joined == nullptr && is_value(next);
    const char *value = has_next ? next : joined;
    if (length == strlen("--timeout") && strncmp(word, "--timeout", length) == 0 &&
        value != nullptr && is_number(value)) {
        return refuse("--timeout", "limits the wait for a sidecar or the store here, and needs a "
                                   "unit; to limit the wait for the lock as in flock, use -w");
    }
    put(translation, word);
    if (has_next) {
        put(translation, *translation->in++);
    }
    return true;
}

/* Stops at the command, or at "--". Sets *name if there is one. */
static bool put_options_and_name(struct translation *translation, const char **name) {
    bool good = true;
    while (good && *translation->in != nullptr && strcmp(*translation->in, "--") != 0) {
        const char *word = *translation->in;
        bool is_option = word[0] == '-' && word[1] != '\0';
        if (!is_option && *name != nullptr) {
            break;
        }
        translation->in++;
        if (!is_option) {
            *name = word;
            put(translation, word);
        } else {
            good = (word[1] == '-' ? put_long_option : put_letters)(translation, word);
        }
    }
    return good;
}

bool flock_translate(int *argc, char ***argv) {
    static char **words; /* the command's arguments point into it until we exit */
    const char *name = nullptr;
    words = calloc((size_t)*argc * (LETTERS_MAX + 1) + 2, sizeof *words);
    if (words == nullptr) {
        perror(cli_program);
        abort();
    }
    struct translation translation = {.in = *argv, .out = words};
    if (!put_options_and_name(&translation, &name)) {
        return false;
    }
    if (*translation.in == nullptr && !translation.has_line && name != nullptr && is_number(name)) {
        return refuse(name,
                      "a descriptor cannot be locked across hosts; name the lock, and put the "
                      "commands into -c 'LINE'");
    }
    if (*translation.in != nullptr && strcmp(*translation.in, "--") != 0) {
        put(&translation, "--");
    }
    while (*translation.in != nullptr) {
        put(&translation, *translation.in++);
    }
    *argc = translation.count;
    *argv = words;
    return true;
}
