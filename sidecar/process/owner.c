#include "process/owner.h"

#include "base/stderr.h"

#include <errno.h>
#include <sys/socket.h>

static void on_readable(uv_poll_t *handle, int status, int) {
    struct owner *owner = handle->data;
    char byte;
    ssize_t got = recv(owner->link, &byte, 1, MSG_DONTWAIT);
    if (status == 0 && got < 0 && (errno == EAGAIN || errno == EINTR)) {
        return;
    }
    uv_poll_stop(handle);
    /* Without the byte the command was killed, and may have left processes behind. */
    owner->killed = got != 1;
    owner->ended(owner->context, !owner->killed && owner->alone);
}

bool owner_watch(struct owner *owner, uv_loop_t *loop,
                 void (*ended)(void *context, bool readers_gone), void *context) {
    owner->ended = ended;
    owner->context = context;
    owner->polling = uv_poll_init(loop, &owner->poll, owner->link) == 0;
    owner->poll.data = owner;
    return owner->polling && uv_poll_start(&owner->poll, UV_READABLE, on_readable) == 0;
}

void owner_ready(const struct owner *owner) {
    send(owner->link, "", 1, MSG_NOSIGNAL);
}

void owner_tell(const struct owner *owner, const char *text) {
    if (!owner->has_log) {
        stderr_print("%s: %s\n", owner->name, text);
    }
}

void owner_linger(const struct owner *owner) {
    owner->detach();
    send(owner->link, "", 1, MSG_NOSIGNAL);
}

void owner_close(struct owner *owner) {
    if (owner->polling) {
        uv_close((uv_handle_t *)&owner->poll, nullptr);
    }
}
