#include "kit/served.h"

#include <assert.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

constexpr int ARGUMENTS_MAX = 64;

static void require(bool condition, const char *what) {
    if (!condition) {
        fprintf(stderr, "kit/serve.py failed: %s\n", what);
        _exit(1);
    }
}

static void spawn(struct served *server, const char *name, const char *const *options) {
    const char *arguments[ARGUMENTS_MAX] = {PYTHON, "-B", "-m", "kit.serve", name};
    for (size_t count = 5; options != nullptr && *options != nullptr; count++) {
        assert(count + 1 < ARGUMENTS_MAX);
        arguments[count] = *options++;
    }
    int ends[2];
    require(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0, "socketpair");
    server->pid = fork();
    require(server->pid >= 0, "fork");
    if (server->pid == 0) {
        if (dup2(ends[1], 0) >= 0 && dup2(ends[1], 1) >= 0 && chdir(TESTS_DIRECTORY) == 0) {
            execvp(PYTHON, (char *const *)arguments);
        }
        _exit(127);
    }
    close(ends[1]);
    server->connection = fdopen(ends[0], "r");
    require(server->connection != nullptr, "fdopen");
}

bool served_start(struct served *server, const char *name, const char *const *options) {
    *server = (struct served){};
    spawn(server, name, options);
    for (;;) {
        char line[600];
        char variable[64];
        char value[512];
        require(fgets(line, sizeof line, server->connection) != nullptr, name);
        if (sscanf(line, "env %63s %511[^\n]", variable, value) == 2) {
            setenv(variable, value, 1);
        } else if (sscanf(line, "port %5s", value) == 1) {
            server->port = (unsigned)strtoul(value, nullptr, 10);
        } else if (sscanf(line, "url %511s", server->url) == 1) {
            return true;
        } else if (sscanf(line, "skip %255[^\n]", server->why) == 1) {
            served_stop(server);
            return false;
        } else {
            require(sscanf(line, "socket %107[^\n]", server->socket) == 1, line);
        }
    }
}

void served_stop(struct served *server) {
    (void)fclose(server->connection);
    waitpid(server->pid, nullptr, 0);
}

bool served_command(const struct served *server, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vdprintf(fileno(server->connection), format, arguments);
    va_end(arguments);
    dprintf(fileno(server->connection), "\n");
    char answer[16];
    require(fgets(answer, sizeof answer, server->connection) != nullptr, format);
    return strcmp(answer, "ok\n") == 0;
}
