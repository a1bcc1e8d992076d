#include "cli/private_sidecar/private_identity.h"

#include "base/memory.h"
#include "cli/commands/job_program.h"
#include "config/options.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

constexpr int NUMBER_MAX = 1000;
constexpr int DYING_MS = 100; /* a process that was killed a moment ago may still hold its name */
constexpr int PREDECESSOR_MS = 2000;
constexpr int RETRY_MS = 10;

/* Two names stand for an identity. The process that the user has started holds the first, so that
 * is free as soon as it is killed. Its sidecar holds the second while it cleans up. */
#define OWNER_PREFIX "gavel-identity"
#define SIDECAR_PREFIX "gavel-sidecar"

static int owner_fd = -1;
static uint64_t digest; /* of the chosen identity; 0: none */

/* An abstract socket leaves no file, and containers that share a host name also share these.
 * Returns 0, or an errno value. */
static int bind_name(int fd, const char *prefix) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "%s-%" PRIx64, prefix, digest);
    return bind(fd, (const struct sockaddr *)&address, sizeof address) == 0 ? 0 : errno;
}

static int reserve(const struct config *config, char *identity) {
    char *home = config->members != nullptr ? config->members : config->elections[0];
    char *const words[] = {config->namespace_, home, identity, nullptr};
    digest = job_program_digest(words);
    return bind_name(owner_fd, OWNER_PREFIX);
}

static void close_in_fork(void) {
    if (owner_fd >= 0) {
        close(owner_fd);
        owner_fd = -1;
    }
}

/* If the predecessor hangs, the two share the identity for a while. Each has its own nonce, so that
 * is safe. */
int private_identity_take_over(void) {
    int fd = digest != 0 ? socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0) : -1;
    for (int ms = 0; fd >= 0 && bind_name(fd, SIDECAR_PREFIX) == EADDRINUSE && ms < PREDECESSOR_MS;
         ms += RETRY_MS) {
        poll(nullptr, 0, RETRY_MS);
    }
    return fd;
}

void private_identity_choose(struct config *config) {
    if (config->settings[OPTION_IDENTITY].key != nullptr || config->follow_pod ||
        config->leader_label != nullptr) {
        return; /* these two find the pod by its name */
    }
    char identity[128];
    owner_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    pthread_atfork(nullptr, nullptr, close_in_fork);
    snprintf(identity, sizeof identity, "%.100s-exec", config->identity);
    int problem = reserve(config, identity);
    if (problem == EADDRINUSE) {
        poll(nullptr, 0, DYING_MS);
        problem = reserve(config, identity);
    }
    for (int number = 2; problem == EADDRINUSE && number <= NUMBER_MAX; number++) {
        snprintf(identity, sizeof identity, "%.100s-exec%d", config->identity, number);
        problem = reserve(config, identity);
    }
    if (problem != 0) {
        digest = 0;
        snprintf(identity, sizeof identity, "%.100s-exec-%d", config->identity, (int)getpid());
    }
    free(config->identity);
    config->identity = memory_text(identity);
}

void private_identity_add_process(struct config *config) {
    if (config->settings[OPTION_IDENTITY].key == nullptr) {
        char identity[128];
        snprintf(identity, sizeof identity, "%.100s-%d", config->identity, (int)getpid());
        free(config->identity);
        config->identity = memory_text(identity);
    }
}
