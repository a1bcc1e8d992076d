#ifndef GAVEL_BASE_OPTION_H
#define GAVEL_BASE_OPTION_H

#include "base/error.h"

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/*
 * One setting of `gavel run`. Flags, environment variables, checks, help text and documentation are
 * generated from tables of these. The configuration has one, and each store has one of its own. The
 * values are members of a struct, `settings`, that belongs to the table.
 */
struct option;

/* Parses a value, which is not empty, into its place in `settings`. On failure, `error` says what
 * is wrong and how to fix it, as a continuation of "OPTION VALUE: ". */
typedef bool option_parse(const struct option *option, const char *text, void *settings,
                          struct error *error);
/* Prints the current value. */
typedef void option_print(const struct option *option, const void *settings, FILE *out);

struct option {
    const char *name;         /* without the dashes */
    const char *old_name;     /* NULL: none */
    const char *value;        /* placeholder in the help text, such as "URL" */
    const char *default_text; /* default value, as the user would write it; NULL: none */
    const char *help;
    int topic; /* its group in the help text; 0 in the table of a store, which is one group */
    bool required;
    bool computed;      /* default depends on other settings; `default_text` only describes it */
    bool repeatable;    /* values add up */
    bool file_twin;     /* --NAME-file and GAVEL_NAME_FILE read the value from a file */
    bool flag;          /* "--NAME" alone means true */
    bool secret;        /* refused on the command line, hidden in output */
    bool for_elections; /* of a store: it contradicts --no-election */
    option_parse *parse;
    option_print *print;
    size_t offset;                   /* of the value in `settings` */
    int64_t min, max;                /* bounds of a time in nanoseconds, or of a count */
    const char *const *choices;      /* NULL-terminated; the index is the value */
    const struct option_word *words; /* other names of choices, ends with NULL; NULL: none */
};

/* Where the option's value is. */
static inline void *option_mutable_field(const struct option *option, void *settings) {
    return (char *)settings + option->offset;
}

static inline const void *option_field(const struct option *option, const void *settings) {
    return (const char *)settings + option->offset;
}

/* A name that other programs have for a choice, such as "warning" for "warn". */
struct option_word {
    const char *word;
    int choice;
};

/* Parsers and printers for common kinds of values. The comments name the type at `offset`. Choices
 * are accepted in any case, with - or _. */
option_parse option_parse_text;   /* char *, on the heap: any text */
option_parse option_parse_time;   /* int64_t, from min to max */
option_parse option_parse_count;  /* unsigned, from min to max */
option_parse option_parse_switch; /* bool: the index in choices */
option_parse option_parse_choice; /* an enum of type int: the index in choices */
option_print option_print_text, option_print_time, option_print_count, option_print_switch,
    option_print_choice;
option_print option_print_secret; /* only whether there is one */

/* "false" and "true", for option_parse_switch(). It then also accepts 0 and 1, no and yes, off and
 * on. */
extern const char *const option_no_yes[];
/* All these words, for choices of which the first means no and the second yes. */
extern const struct option_word option_no_yes_words[];

#endif
