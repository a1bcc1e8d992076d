#include "cli/commands/job_program.h"

#include "base/hash.h"
#include "cli/arguments.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Whether a script's first line names an interpreter that isn't there. */
static bool lacks_interpreter(const char *path) {
    char line[256] = "";
    FILE *file = fopen(path, "re");
    bool script = file != nullptr && fgets(line, sizeof line, file) != nullptr && line[0] == '#' &&
                  line[1] == '!';
    if (file != nullptr) {
        (void)fclose(file);
    }
    char *interpreter = line + 2 + (script ? strspn(line + 2, " \t") : 0);
    interpreter[strcspn(interpreter, " \t\n")] = '\0';
    return script && interpreter[0] != '\0' && access(interpreter, F_OK) != 0 && errno == ENOENT;
}

/* Whether the file could be executed: 0, else 126 or 127 as a shell says. */
static int try_file(const char *path) {
    struct stat file;
    if (stat(path, &file) != 0) {
        return errno == EACCES ? 126 : 127;
    }
    bool runs = S_ISREG(file.st_mode) && access(path, X_OK) == 0;
    return runs && !lacks_interpreter(path) ? 0 : 126;
}

/* Looks the command up as execvp() will. */
static int find_command(const char *name) {
    const char *path = getenv("PATH");
    int status = 127;
    if (strchr(name, '/') != nullptr) {
        return try_file(name);
    }
    path = path != nullptr ? path : "/bin:/usr/bin";
    while (status != 0 && name[0] != '\0') {
        char file[4096];
        size_t length = strcspn(path, ":");
        int written = snprintf(file, sizeof file, "%.*s%s%s", (int)length, path,
                               length > 0 ? "/" : "./", name);
        int found = written < (int)sizeof file ? try_file(file) : 127;
        status = found != 127 ? found : status;
        if (path[length] == '\0') {
            break;
        }
        path += length + 1;
    }
    return status;
}

static bool is_shell_word(const char *name) {
    static const char *const words[] = {"cd",    ".",      "source", "export", "set",
                                        "umask", "ulimit", "exec",   "eval",   "if",
                                        "for",   "while",  "!",      "{"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (strcmp(name, words[i]) == 0) {
            return true;
        }
    }
    return false;
}

int job_program_check(const char *name) {
    /* Some systems have a /usr/bin/cd. It succeeds, and what follows it runs on every replica. */
    int status = strcmp(name, "cd") == 0 ? 127 : find_command(name);
    if (status == 0) {
        return 0;
    }
    bool exists = strchr(name, '/') != nullptr && access(name, F_OK) == 0;
    size_t plain = strcspn(name, "= \t\n;&|<>$`(");
    if (!exists && (name[plain] != '\0' || is_shell_word(name))) {
        /* The rest may be a secret, as in PGPASSWORD=x. */
        fprintf(stderr,
                "%s job: %.*s%s: command not found; if this is shell syntax, replace -- with "
                "-c 'THE WHOLE LINE', which runs it with sh -c\n",
                cli_program, (int)plain + (name[plain] == '='), name,
                name[plain] != '\0' ? "..." : "");
    } else {
        fprintf(stderr, "%s job: %s: %s\n", cli_program, name,
                status == 127 ? "command not found"
                              : "cannot be executed; check its permissions and its first line");
    }
    return status;
}

uint64_t job_program_digest(char *const *command) {
    uint64_t digest = FNV64_START;
    for (; *command != nullptr; command++) {
        digest = fnv64(digest, *command, strlen(*command) + 1);
    }
    return digest | 1U;
}
