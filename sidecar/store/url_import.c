#include "store/url_import.h"

#include "base/memory.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define BLANKS " \t\r\n"
#define VARIABLE_NAME "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"

/* --- Words ------------------------------------------------------------------------------------ */

static bool starts_expansion(const char *at) {
    return at[0] == '$' &&
           (isalpha((unsigned char)at[1]) || at[1] == '_' || at[1] == '{' || at[1] == '(');
}

/* Copies one word without its quotes, and moves both pointers past it. */
static void read_word(struct url_import *paste, const char **text, char **out) {
    const char *at = *text;
    char quote = '\0';
    for (; *at != '\0' && (quote != '\0' || strchr(BLANKS, *at) == nullptr); at++) {
        if (*at == quote) {
            quote = '\0';
        } else if (quote == '\0' && (*at == '\'' || *at == '"')) {
            quote = *at;
        } else if (quote != '\'' && at[0] == '\\' && at[1] != '\0' &&
                   (quote == '\0' || strchr("\"\\$`", at[1]) != nullptr)) {
            *(*out)++ = *++at;
        } else {
            if (quote != '\'' && starts_expansion(at)) {
                paste->problem = "has a shell variable, which gavel does not expand; write its "
                                 "value, or put a $ that is part of a password in single quotes";
            }
            *(*out)++ = *at;
        }
    }
    if (quote != '\0') {
        paste->problem = "has a quote that is not closed; copy all of it";
    }
    *(*out)++ = '\0';
    *text = at;
}

/* Also skips a backslash that continues the line. */
static const char *skip_blanks(const char *at) {
    at += strspn(at, BLANKS);
    while (at[0] == '\\' && (at[1] == '\n' || at[1] == '\r')) {
        at += 1 + strspn(at + 1, BLANKS);
    }
    return at;
}

static bool sets_variable(const char *word) {
    size_t size = strspn(word, VARIABLE_NAME);
    return strcmp(word, "export") == 0 || (size > 0 && word[size] == '=');
}

void url_import_init(struct url_import *paste, const char *text) {
    *paste = (struct url_import){.text = text, .buffer = memory_zeroed(1, strlen(text) + 1)};
    char *out = paste->buffer;
    for (text = skip_blanks(text); *text != '\0'; text = skip_blanks(text)) {
        if (paste->count == IMPORT_WORDS_MAX) {
            paste->problem = "has too many words; give only the URL";
            break;
        }
        paste->words[paste->count++] = out;
        read_word(paste, &text, &out);
    }
    while (paste->command < paste->count && sets_variable(paste->words[paste->command])) {
        paste->command++;
    }
}

void url_import_finish(struct url_import *paste) {
    explicit_bzero(paste->buffer, strlen(paste->text));
    free(paste->buffer);
}

static bool is_among(const char *names, const char *word, size_t size) {
    while (*names != '\0') {
        size_t length = strcspn(names, " ");
        if (length == size && strncmp(names, word, size) == 0) {
            return true;
        }
        names += length + strspn(names + length, " ");
    }
    return false;
}

bool url_import_runs(const struct url_import *paste, const char *names) {
    if (paste->command == paste->count || strchr(paste->words[paste->command], ':') != nullptr) {
        return false; /* a URL may end in such a name */
    }
    const char *slash = strrchr(paste->words[paste->command], '/');
    const char *name = slash != nullptr ? slash + 1 : paste->words[paste->command];
    return is_among(names, name, strlen(name));
}

const char *url_import_variable(const struct url_import *paste, const char *name) {
    size_t size = strlen(name);
    for (size_t i = paste->command; i > 0; i--) {
        if (strncmp(paste->words[i - 1], name, size) == 0 && paste->words[i - 1][size] == '=') {
            return paste->words[i - 1] + size + 1;
        }
    }
    return nullptr;
}

/* --- Options ---------------------------------------------------------------------------------- */

/* Returns the index of the option, or `count`. `value` is what the word itself has after the name,
 * as in "--host=db" and "-hdb", or NULL. */
static size_t find_option(const struct url_import_option *options, size_t count, const char *word,
                          const char **value) {
    size_t size = word[1] == '-' ? strcspn(word, "=") : 2;
    size_t i = 0;
    while (i < count && !is_among(options[i].names, word, size)) {
        i++;
    }
    *value = word[size] != '\0' ? word + size + (word[1] == '-' ? 1 : 0) : nullptr;
    return i;
}

bool url_import_read_arguments(const struct url_import *paste,
                               const struct url_import_option *options, size_t count,
                               const char **values, struct url_import_operands *operands,
                               struct error *error) {
    operands->count = 0;
    if (paste->problem != nullptr) {
        error_set(error, "%s", paste->problem);
        return false;
    }
    bool named = paste->command < paste->count && paste->words[paste->command][0] != '-';
    for (size_t at = paste->command + (named ? 1 : 0); at < paste->count; at++) {
        const char *word = paste->words[at];
        const char *value = nullptr;
        bool operand = word[0] != '-' || word[1] == '\0';
        if (operand && operands->count < IMPORT_OPERANDS_MAX) {
            operands->words[operands->count++] = word;
            continue;
        }
        size_t i = operand ? count : find_option(options, count, word, &value);
        if (i < count && options[i].instead != nullptr) {
            error_set(error, "has the option %.*s; remove it, and give gavel %s",
                      (int)strcspn(options[i].names, " "), options[i].names, options[i].instead);
            return false;
        }
        if (i < count && options[i].has_value && value == nullptr && at + 1 < paste->count) {
            value = paste->words[++at];
        }
        if (i == count || options[i].has_value != (value != nullptr)) {
            error_set(error,
                      "is a command, and gavel cannot use its word number %zu; keep only "
                      "the server, the login and the database",
                      at + 1);
            return false;
        }
        values[i] = value != nullptr ? value : "";
    }
    return true;
}

const char *url_import_find_value(const struct url_import *paste,
                                  const struct url_import_option *option, const char *prefix) {
    const char *found = nullptr;
    for (size_t at = paste->command; at < paste->count; at++) {
        const char *word = paste->words[at];
        const char *value = nullptr;
        if (word[0] != '-' || word[1] == '\0' || find_option(option, 1, word, &value) != 0) {
            continue;
        }
        if (value == nullptr && at + 1 < paste->count) {
            value = paste->words[++at];
        }
        if (value != nullptr && strncmp(value, prefix, strlen(prefix)) == 0) {
            found = value + strlen(prefix);
        }
    }
    return found;
}

bool url_import_check_hosts(const char *hosts, size_t size, struct error *error) {
    for (size_t i = 0; i < size; i++) {
        bool ipv6 = (hosts[i] == '[' || hosts[i] == ']') && memchr(hosts, ':', size) != nullptr;
        if (!isalnum((unsigned char)hosts[i]) && strchr(".-_:,/", hosts[i]) == nullptr && !ipv6) {
            error_set(error, "has a placeholder or a variable in place of the host; write the "
                             "server's name or address");
            return false;
        }
    }
    return true;
}

/* --- What is around a URL --------------------------------------------------------------------- */

static bool names_url(const char *name, size_t size) {
    static const char *const parts[] = {"URL", "URI", "DSN", "STRING"};
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (memmem(name, size, parts[i], strlen(parts[i])) != nullptr) {
            return true;
        }
    }
    return false;
}

char *url_import_unwrap(const char *text) {
    static const char export[] = "export ";
    text += strncmp(text, "$ ", 2) == 0 ? 2 : 0;
    const char *name =
        text + (strncmp(text, export, sizeof export - 1) == 0 ? sizeof export - 1 : 0);
    size_t size = strspn(name, VARIABLE_NAME);
    if (name[size] != '=' || !names_url(name, size)) {
        return memory_text(text);
    }
    const char *value = name + size + 1;
    size_t length = strlen(value);
    bool quoted = length >= 2 && (value[0] == '"' || value[0] == '\'') &&
                  strchr(value + 1, value[0]) == value + length - 1;
    return quoted ? memory_text_part(value + 1, length - 2) : memory_text(value);
}

bool url_import_has_blanks(const char *text) {
    for (; *text != '\0'; text++) {
        if ((unsigned char)*text <= ' ' || *text == 0x7F) {
            return true;
        }
    }
    return false;
}

/* Whether the first space is inside brackets, as in <your password>. */
static bool has_placeholder(const char *text) {
    static const char *const pairs[] = {"<>", "{}", "[]"};
    const char *space = strchr(text, ' ');
    for (size_t i = 0; space != nullptr && i < sizeof pairs / sizeof pairs[0]; i++) {
        const char *open = memrchr(text, pairs[i][0], (size_t)(space - text));
        const char *close = open != nullptr ? strchr(open, pairs[i][1]) : nullptr;
        if (close != nullptr && close > space) {
            return true;
        }
    }
    return false;
}

void url_import_explain_blanks(const char *text, bool is_url, struct error *error) {
    const char *space = strchr(text, ' ');
    if (strchr(text, '\n') != nullptr) {
        error_set(error, "contains a line end; give only the URL, on one line");
    } else if (!is_url) {
        error_set(error, "is not a URL, nor a connection string that gavel can read; copy the one "
                         "that the provider calls URL or URI");
    } else if (has_placeholder(text)) {
        error_set(error, "has a placeholder in brackets; replace it with the real value");
    } else if (space != nullptr && space[-1] == ',') {
        error_set(error, "contains a space after a comma; remove it");
    } else if (space != nullptr && space[1] == '-') {
        error_set(error, "contains a space and options after the URL; remove them, or give the "
                         "whole command");
    } else {
        error_set(error, "contains a space, line end or control character; percent-encode it "
                         "(%%20 for a space) or remove it");
    }
}
