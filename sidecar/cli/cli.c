#include "cli/cli.h"

#include "base/build.h"
#include "base/text.h"
#include "cli/arguments.h"
#include "supervisor/signals.h"
#include "supervisor/terminal.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct cli_command client_commands[] = {
    {"check", "[NAME]", "check whether this replica leads: exit status 0 or 1", cli_check},
    {"wait", "[--for leader|ready] [NAME]", "wait until this replica leads, or the sidecar answers",
     cli_wait},
    {"status", "[--json] [NAME]", "show the status of an election", cli_status},
    {"watch", "[NAME] [-- CMD...]", "print each change of role, or run CMD for it", cli_watch},
    {"resign", "[--leaving] [NAME]", "give up leadership, and compete again later", cli_resign},
    {"members", "[--json] [NAME]", "list the replicas, with role and condition", cli_members},
    {"history", "[--json] [NAME]", "show the last changes of leader, and why", cli_history},
    {"transfer", "IDENTITY", "hand leadership to that replica", cli_transfer},
    {"pause", "[--for TIME] [IDENTITY]", "keep a replica from leading, for maintenance", cli_pause},
    {"resume", "[IDENTITY]", "end a pause", cli_resume},
    {"exec", "[--once] [NAME] -- CMD...", "run CMD only while this replica leads", cli_exec},
    {"job", "NAME [OPTIONS] -- CMD...", "run CMD on one replica each time it is due", cli_job},
    {"jobs", "[OPTIONS] [NAME]", "show the scheduled jobs and their last runs", cli_jobs},
    {"lock", "[OPTIONS] NAME CMD...", "wait for a named lock, and run CMD while holding it",
     cli_lock},
    {"locks", "[--json] [NAME]", "show who holds named locks, and who waits", cli_locks},
    {NULL, NULL, NULL, NULL},
};

static void print_commands(FILE *out, const struct cli_command *commands) {
    for (; commands != NULL && commands->name != NULL; commands++) {
        char usage[64];
        (void)snprintf(usage, sizeof usage, "%s %s", commands->name, commands->synopsis);
        (void)fprintf(out, "  %-32s %s\n", usage, commands->help);
    }
}

static void print_help(FILE *out, const struct cli_command *own) {
    (void)fprintf(out, "usage: %s COMMAND [OPTIONS]\n\n", cli_program);
    print_commands(out, own);
    print_commands(out, client_commands);
    if (own != NULL) {
        (void)fprintf(out, "\nWith --store URL, all but check, wait, watch and resign work "
                           "without a running sidecar.\n");
    }
    (void)fprintf(out,
                  "\n"
                  "Run `%s COMMAND --help` for details, or `%s --version` for the version.\n",
                  cli_program, cli_program);
}

static const struct cli_command *find_in_list(const struct cli_command *commands,
                                              const char *name) {
    for (; commands != NULL && commands->name != NULL; commands++) {
        if (strcmp(commands->name, name) == 0) {
            return commands;
        }
    }
    return NULL;
}

static const struct cli_command *find_command(const struct cli_command *own, const char *name) {
    const struct cli_command *found = find_in_list(own, name);
    return found != NULL ? found : find_in_list(client_commands, name);
}

static int unknown_command(const char *name, const struct cli_command *own) {
    char quoted[80];
    if (name[0] == '-') {
        (void)fprintf(stderr, "%s: the command comes before its options, as in: %s %s ...\n",
                      cli_program, cli_program, own != NULL ? own->name : "check");
    } else {
        (void)fprintf(stderr, "%s: unknown command %s\n", cli_program,
                      text_quote_argument(name, quoted, sizeof quoted));
    }
    print_help(stderr, own);
    return EXIT_USAGE;
}

static bool is_either(const char *text, const char *a, const char *b) {
    return strcmp(text, a) == 0 || strcmp(text, b) == 0;
}

/* Finds a command among options, as in `--store URL lock`. The value of an option is none. */
static const struct cli_command *find_late_command(const struct cli_command *own, int argc,
                                                   char **argv) {
    for (int at = 2; at < argc && strcmp(argv[at], "--") != 0; at++) {
        const char *before = argv[at - 1];
        bool is_value =
            before[0] == '-' && strchr(before, '=') == NULL && strcmp(before, "--standalone") != 0;
        const struct cli_command *command = is_value ? NULL : find_command(own, argv[at]);
        if (command != NULL) {
            return command;
        }
    }
    return NULL;
}

int cli_main(const char *program, const char *libraries, const struct cli_command *own, int argc,
             char **argv) {
    static char help_flag[] = "--help";
    cli_program = program;
    signals_reset();
    (void)atexit(terminal_pass_interrupt); /* runs after a private sidecar has stopped */
    if (argc < 2) {
        print_help(stderr, own);
        return EXIT_USAGE;
    }
    const char *name = argv[1];
    bool help = strcmp(name, "help") == 0;
    if (is_either(name, "--help", "-h") || (help && argc == 2)) {
        print_help(stdout, own);
        return 0;
    }
    if (is_either(name, "--version", "version") || strcmp(name, "-V") == 0) {
        (void)printf("%s %s (%s)\nbuilt with %s\n%s%s%s", program, build_version(),
                     build_revision(), build_details(), libraries[0] != '\0' ? "against " : "",
                     libraries, libraries[0] != '\0' ? "\n" : "");
        return 0;
    }
    /* The old leader-elector was started with flags alone. */
    if (own != NULL && strncmp(name, "--", 2) == 0) {
        const struct cli_command *late = find_late_command(own, argc, argv);
        if (late != NULL) {
            (void)fprintf(stderr, "%s: the command comes first, as in: %s %s OPTIONS...\n", program,
                          program, late->name);
            return EXIT_USAGE;
        }
        return own->run(argc - 1, argv + 1);
    }
    const struct cli_command *command = find_command(own, help ? argv[2] : name);
    if (command == NULL) {
        return unknown_command(help ? argv[2] : name, own);
    }
    char *help_arguments[] = {help_flag, NULL};
    return help ? command->run(1, help_arguments) : command->run(argc - 2, argv + 2);
}
