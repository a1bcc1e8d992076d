#include "trap.h"

#include <signal.h>
#include <string.h>
#include <unistd.h>

static const uint64_t *current_seed;

static void on_trap(int) {
    char text[] = "VIOLATION in seed 00000000000000000000: the core ended the process\n";
    uint64_t seed = *current_seed;
    for (char *digit = strchr(text, ':') - 1; *digit == '0'; digit--) {
        *digit = (char)('0' + seed % 10);
        seed /= 10;
    }
    ssize_t written = write(STDOUT_FILENO, text, sizeof text - 1);
    (void)written;
    _exit(1);
}

void trap_watch(const uint64_t *seed) {
    current_seed = seed;
    signal(SIGILL, on_trap);
    signal(SIGTRAP, on_trap);
    signal(SIGABRT, on_trap);
}
