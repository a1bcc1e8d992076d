#include "cli/private_identity.h"

#include "base/memory.h"
#include "cli/job_command.h"
#include "config/options.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define NUMBER_MAX 1000

/* An abstract socket leaves no file, and containers that share a host name also share these.
 * Returns 0, or an errno value. */
static int reserve(int fd, const struct config *config, char *identity) {
    char *const words[] = {config->namespace_, config->elections[0], identity, NULL};
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    (void)snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "gavel-identity-%" PRIx64,
                   job_command_digest(words));
    return bind(fd, (const struct sockaddr *)&address, sizeof address) == 0 ? 0 : errno;
}

void private_identity_choose(struct config *config) {
    if (config->settings[OPTION_IDENTITY].key != NULL || config->follow_pod ||
        config->leader_label != NULL) {
        return; /* these two find the pod by its name */
    }
    char identity[128];
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    (void)snprintf(identity, sizeof identity, "%.100s-exec", config->identity);
    int problem = fd >= 0 ? reserve(fd, config, identity) : errno;
    for (int number = 2; problem == EADDRINUSE && number <= NUMBER_MAX; number++) {
        (void)snprintf(identity, sizeof identity, "%.100s-exec%d", config->identity, number);
        problem = reserve(fd, config, identity);
    }
    if (problem != 0) {
        (void)snprintf(identity, sizeof identity, "%.100s-exec-%d", config->identity,
                       (int)getpid());
    }
    free(config->identity);
    config->identity = memory_text(identity);
}

void private_identity_add_process(struct config *config) {
    if (config->settings[OPTION_IDENTITY].key == NULL) {
        char identity[128];
        (void)snprintf(identity, sizeof identity, "%.100s-%d", config->identity, (int)getpid());
        free(config->identity);
        config->identity = memory_text(identity);
    }
}
