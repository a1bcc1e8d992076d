/* Preloaded into the sidecar: uv_timer_start() fails while the file named by TIMERSHIM_FILE exists.
 * The real one fails only for a closed timer or without a callback. The sidecar asserts that
 * neither happens, so this is a way to make an assertion fail. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

typedef int timer_start(uv_timer_t *, uv_timer_cb, uint64_t, uint64_t);

int uv_timer_start(uv_timer_t *timer, uv_timer_cb callback, uint64_t timeout, uint64_t repeat) {
    if (access(getenv("TIMERSHIM_FILE"), F_OK) == 0) {
        return UV_EINVAL;
    }
    timer_start *real = nullptr;
    void *found = dlsym(RTLD_NEXT, "uv_timer_start");
    memcpy(&real, &found, sizeof real); /* ISO C has no cast for it */
    return real(timer, callback, timeout, repeat);
}
