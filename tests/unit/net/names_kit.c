#include "names_kit.h"

#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static char resolved[128];
static const char *hanging;
static unsigned started, running;

int __real_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                       struct addrinfo **found);
int __wrap_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                       struct addrinfo **found);

void names_kit_resolve_to(const char *addresses) {
    pthread_mutex_lock(&mutex);
    snprintf(resolved, sizeof resolved, "%s", addresses);
    pthread_mutex_unlock(&mutex);
}

void names_kit_hang(const char *prefix) {
    pthread_mutex_lock(&mutex);
    hanging = prefix;
    pthread_cond_broadcast(&changed);
    pthread_mutex_unlock(&mutex);
}

void names_kit_reset(void) {
    names_kit_hang(nullptr);
    names_kit_resolve_to("127.0.0.1");
    pthread_mutex_lock(&mutex);
    while (running > 0) {
        pthread_cond_wait(&changed, &mutex);
    }
    started = 0;
    pthread_mutex_unlock(&mutex);
}

static unsigned read_locked(const unsigned *number) {
    pthread_mutex_lock(&mutex);
    unsigned copy = *number;
    pthread_mutex_unlock(&mutex);
    return copy;
}

unsigned names_kit_started(void) {
    return read_locked(&started);
}

unsigned names_kit_running(void) {
    return read_locked(&running);
}

bool names_kit_wait_running(unsigned count) {
    for (int ms = 0; ms < 5000 && names_kit_running() != count; ms++) {
        usleep(1000);
    }
    return names_kit_running() == count;
}

/* Converts the addresses, in their order. */
static int make_list(char *addresses, const struct addrinfo *hints, struct addrinfo **found) {
    struct addrinfo numeric = *hints;
    char *rest = nullptr;
    numeric.ai_flags |= AI_NUMERICHOST;
    *found = nullptr;
    for (char *word = strtok_r(addresses, " ", &rest); word != nullptr;
         word = strtok_r(nullptr, " ", &rest)) {
        struct addrinfo *item = nullptr;
        if (__real_getaddrinfo(word, nullptr, &numeric, &item) != 0) {
            abort();
        }
        while (*found != nullptr) {
            found = &(*found)->ai_next;
        }
        *found = item;
    }
    return *found != nullptr ? 0 : EAI_NONAME;
}

int __wrap_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                       struct addrinfo **found) {
    char addresses[sizeof resolved];
    struct addrinfo numeric = *hints;
    numeric.ai_flags |= AI_NUMERICHOST;
    if (__real_getaddrinfo(host, service, &numeric, found) == 0) {
        return 0;
    }
    pthread_mutex_lock(&mutex);
    started++;
    running++;
    while (hanging != nullptr && strncmp(host, hanging, strlen(hanging)) == 0) {
        pthread_cond_wait(&changed, &mutex);
    }
    memcpy(addresses, resolved, sizeof addresses);
    running--;
    pthread_cond_broadcast(&changed);
    pthread_mutex_unlock(&mutex);
    return make_list(addresses, hints, found);
}
