#include "kit_server.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t server;
static FILE *connection; /* to its input and output */
static int64_t skipped_ns;

/* Linked with --wrap=clock_now. */
struct instant __real_clock_now(void);
struct instant __wrap_clock_now(void);

struct instant __wrap_clock_now(void) {
    struct instant now = __real_clock_now();
    now.boot_ns += skipped_ns;
    return now;
}

void kit_skip_time(int64_t time_ns) {
    skipped_ns += time_ns;
}

static void spawn(void) {
    int ends[2];
    int status = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends);
    server = fork();
    assert(status == 0 && server >= 0);
    if (server == 0) {
        if (dup2(ends[1], 0) >= 0 && dup2(ends[1], 1) >= 0 && chdir(TESTS_DIRECTORY) == 0) {
            execlp(PYTHON, PYTHON, "-B", "-m", "kit.serve", contract_subject.name, (char *)NULL);
        }
        _exit(127);
    }
    close(ends[1]);
    connection = fdopen(ends[0], "r");
}

bool kit_server_start(struct contract_space *space, char *why, size_t why_size) {
    char line[600], name[64], value[512];
    spawn();
    while (fgets(line, sizeof line, connection) != NULL) {
        if (sscanf(line, "env %63s %511[^\n]", name, value) == 2) {
            setenv(name, value, 1);
        } else if (sscanf(line, "url %511s", space->url) == 1) {
            return true;
        } else if (sscanf(line, "skip %511[^\n]", value) == 1) {
            snprintf(why, why_size, "%s", value);
            kit_server_stop(space);
            return false;
        }
    }
    fprintf(stderr, "%s did not start\n", contract_subject.name);
    exit(1);
}

void kit_server_stop(struct contract_space *space) {
    (void)space;
    fclose(connection);
    waitpid(server, NULL, 0);
}

static void command(const char *line) {
    char answer[8] = "";
    dprintf(fileno(connection), "%s\n", line);
    if (fgets(answer, sizeof answer, connection) == NULL || strcmp(answer, "ok\n") != 0) {
        fprintf(stderr, "%s: %s failed\n", contract_subject.name, line);
        exit(1);
    }
}

void kit_server_freeze(struct contract_space *space) {
    (void)space;
    command("freeze");
}

void kit_server_thaw(struct contract_space *space) {
    (void)space;
    command("thaw");
}

void kit_server_disconnect(struct contract_space *space) {
    (void)space;
    command("disconnect");
}

void kit_server_damage(struct contract_space *space, const char *namespace_, const char *election,
                       const char *record) {
    char line[300];
    (void)space;
    snprintf(line, sizeof line, "damage %s %s %s", namespace_, election, record);
    command(line);
}
