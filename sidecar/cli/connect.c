#include "cli/connect.h"

#include "config/runtime_dir.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char remedy[GAVEL_TEXT_MAX + 1]; /* for the last attempt to connect; "": none is known */

static struct runtime_places own_places(void) {
    return (struct runtime_places){
        .runtime_directory = getenv("RUNTIME_DIRECTORY"),
        .system_directory = RUNTIME_SYSTEM_DIRECTORY,
        .user_directory = getenv("XDG_RUNTIME_DIR"),
        .tmpdir = getenv("TMPDIR"),
    };
}

size_t connect_find(char path[GAVEL_PATH_BYTES], char *list, size_t size) {
    struct runtime_places own = own_places();
    struct gavel_places places = gavel_read_places();
    char found[GAVEL_PATH_BYTES];
    bool known = runtime_socket(&own, RUNTIME_CLIENT, path, GAVEL_PATH_BYTES);
    if (known && !runtime_is_fallback(&own, path) && access(path, F_OK) == 0) {
        return 1;
    }
    size_t count = gavel_search(&places, found, list, size);
    if (count == 1 || !known) {
        memcpy(path, found, sizeof found);
    }
    return count;
}

enum gavel_result connect_open(struct gavel_connection *connection, const char *path, bool named,
                               int64_t deadline_ns) {
    struct runtime_places own = own_places();
    char found[GAVEL_PATH_BYTES];
    char list[1];
    bool exists = !named && connect_find(found, list, sizeof list) == 1;
    path = exists ? found : path;
    enum gavel_result result = GAVEL_ABSENT;
    int error = ENOENT;
    connection->fd = -1;
    /* A socket in the fallback counts only if the search has just seen whose directory that is. */
    if (named || exists || !runtime_is_fallback(&own, path)) {
        result = gavel_connect(connection, path, deadline_ns);
        error = errno;
    }
    remedy[0] = '\0';
    if (result == GAVEL_ABSENT && error == EACCES) {
        gavel_explain_denial(path, remedy, sizeof remedy);
    } else if (result == GAVEL_ABSENT && error == ENOENT && !named) {
        struct gavel_places places = gavel_read_places();
        gavel_explain_fallback(&places, remedy, sizeof remedy);
    }
    errno = error;
    return result;
}

const char *connect_failure(void) {
    static char text[sizeof remedy + 100];
    snprintf(text, sizeof text, "%s%s%s", strerror(errno), remedy[0] != '\0' ? ": " : "", remedy);
    return text;
}

void connect_suggest(const char *text) {
    if (remedy[0] == '\0') {
        *stpncpy(remedy, text, sizeof remedy - 1) = '\0';
    }
}
