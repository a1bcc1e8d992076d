/* Preloaded into the sidecar to resolve names that start with "redis.test". Those that start with
 * "hanging" never get an answer.
 *
 * NAMESHIM_FILE holds one line of addresses. An empty line means that the name is unknown, and
 * while it contains "hang", look-ups block. NAMESHIM_LOG gets a "+" when a look-up starts and a "-"
 * when it ends. With NAMESHIM_ALONE all other names are unknown and no name server is asked.
 * Numeric addresses always work. If the line starts with "slow ", look-ups take just over 5 s. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

typedef int lookup(const char *, const char *, const struct addrinfo *, struct addrinfo **);

static void note(const char *what) {
    int fd = open(getenv("NAMESHIM_LOG"), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || write(fd, what, 1) != 1) {
        abort();
    }
    close(fd);
}

/* Reads the line, waiting while it is "hang". */
static void wait_for_answer(char *line, int size) {
    struct timespec pause = {0, 10000000};
    for (;;) {
        FILE *file = fopen(getenv("NAMESHIM_FILE"), "r");
        if (file == nullptr || fgets(line, size, file) == nullptr) {
            abort();
        }
        fclose(file);
        if (strcmp(line, "hang\n") != 0) {
            return;
        }
        nanosleep(&pause, nullptr);
    }
}

/* Converts the addresses in the line, in their order. */
static int collect(lookup *real, char *line, const char *service, const struct addrinfo *hints,
                   struct addrinfo **result) {
    struct addrinfo numeric = *hints;
    struct addrinfo **end = result;
    char *save = nullptr;
    numeric.ai_flags |= AI_NUMERICHOST;
    *result = nullptr;
    for (char *word = strtok_r(line, " \n", &save); word; word = strtok_r(nullptr, " \n", &save)) {
        if (real(word, service, &numeric, end) != 0) {
            abort();
        }
        while (*end) {
            end = &(*end)->ai_next;
        }
    }
    return *result ? 0 : EAI_NONAME;
}

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **result) {
    lookup *real = nullptr;
    void *found = dlsym(RTLD_NEXT, "getaddrinfo");
    memcpy(&real, &found, sizeof real); /* ISO C cannot cast void * to a function pointer */
    char line[512] = "";
    while (node != nullptr && strncmp(node, "hanging", strlen("hanging")) == 0) {
        pause();
    }
    if (node == nullptr || strncmp(node, "redis.test", strlen("redis.test")) != 0) {
        struct addrinfo numeric = *hints;
        numeric.ai_flags |= AI_NUMERICHOST;
        return real(node, service, getenv("NAMESHIM_ALONE") ? &numeric : hints, result);
    }
    note("+");
    wait_for_answer(line, sizeof line);
    char *addresses = line;
    if (strncmp(line, "slow ", strlen("slow ")) == 0) {
        addresses += strlen("slow ");
        nanosleep(&(struct timespec){5, 10000000}, nullptr);
    }
    int status = collect(real, addresses, service, hints, result);
    note("-");
    return status;
}
