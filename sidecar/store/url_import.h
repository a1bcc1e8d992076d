#ifndef GAVEL_STORE_URL_IMPORT_H
#define GAVEL_STORE_URL_IMPORT_H

#include "base/error.h"
#include "store/url_text.h"

/*
 * Imports what providers show in place of a URL: a client's command line, or settings for a driver.
 * Each store turns its own kinds into a URL, see store_type.import_url. Any part of the text may be
 * a password, so no error quotes it. Re-entrant.
 */
enum url_import_result {
    IMPORT_FOREIGN, /* not for this store */
    IMPORT_DONE,
    IMPORT_BAD, /* for this store, and the error says what to change */
};

constexpr int IMPORT_WORDS_MAX = 64;

/* A text, and its words as a shell splits them. */
struct url_import {
    const char *text;
    const char *words[IMPORT_WORDS_MAX];
    size_t count;
    size_t command;      /* index of the first word that sets no variable; `count`: there is none */
    const char *problem; /* why the words are not what a shell would pass on; NULL: they are */
    char *buffer;
};

/* `text` must outlive `paste`. */
void url_import_init(struct url_import *paste, const char *text);
void url_import_finish(struct url_import *paste);

/* Whether the command is one of `names`, which are separated by spaces. */
[[nodiscard]] bool url_import_runs(const struct url_import *paste, const char *names);
/* The value of a variable that is set before the command, or NULL. */
const char *url_import_variable(const struct url_import *paste, const char *name);

/* An option of a command. */
struct url_import_option {
    const char *names; /* "-h --host" */
    bool has_value;
    const char *instead; /* NULL: it is accepted; else gavel's own option for it */
};

constexpr int IMPORT_OPERANDS_MAX = 4;
struct url_import_operands {
    const char *words[IMPORT_OPERANDS_MAX];
    size_t count;
};

/* Reads the command's arguments. Sets values[N] if options[N] is given, to "" if it has no value.
 */
[[nodiscard]] bool url_import_read_arguments(const struct url_import *paste,
                                             const struct url_import_option *options, size_t count,
                                             const char **values,
                                             struct url_import_operands *operands,
                                             struct error *error);

/* For an option that may be repeated: the rest of its last value that starts with `prefix`, or
 * NULL. */
const char *url_import_find_value(const struct url_import *paste,
                                  const struct url_import_option *option, const char *prefix);

/* Checks that host names, perhaps with ports, are not placeholders such as <host> or $HOST. */
[[nodiscard]] bool url_import_check_hosts(const char *hosts, size_t size, struct error *error);

/* Returns a copy of the text without a prompt, and without "DATABASE_URL=" and the like in front.
 * Free it with memory_free_secret(). */
char *url_import_unwrap(const char *text);

/* Whether the text has blanks or control characters, which no URL has. */
[[nodiscard]] bool url_import_has_blanks(const char *text);
/* Says where they most likely come from. `is_url`: the text starts like a store's URL. */
void url_import_explain_blanks(const char *text, bool is_url, struct error *error);

#endif
