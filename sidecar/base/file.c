#include "base/file.h"

#include "base/memory.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Grows the buffer to `size` bytes and a NUL. realloc() might leave a copy of a secret behind. */
static void grow(struct file_content *content, size_t size) {
    assert(size >= content->size);
    char *bytes = memory_zeroed(1, size + 1);
    size_t kept = content->size;
    if (kept > 0) {
        memcpy(bytes, content->bytes, kept);
    }
    mode_t mode = content->mode;
    file_content_finish(content);
    *content = (struct file_content){.bytes = bytes, .size = kept, .mode = mode};
}

/* Reads until the end, or until `content` has `room` bytes. On failure, errno is set. */
static bool fill(int fd, struct file_content *content, size_t room) {
    while (content->size < room) {
        ssize_t count = read(fd, content->bytes + content->size, room - content->size);
        if (count == 0) {
            break;
        }
        if (count < 0 && errno != EINTR) {
            return false;
        }
        content->size += count > 0 ? (size_t)count : 0;
    }
    return true;
}

static bool read_open(int fd, size_t max, struct file_content *content, struct error *error) {
    struct stat status;
    if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode)) {
        error_set(error, "is not a regular file");
        return false;
    }
    content->mode = status.st_mode;
    size_t size = status.st_size > 0 ? (size_t)status.st_size : 0;
    /* One byte more than expected shows whether the file has ended. It may have grown since
     * fstat(), and files in /proc have size 0. */
    for (size_t room = size < max ? size + 1 : max + 1; content->size <= max;
         room = room > max / 2 ? max + 1 : room * 2) {
        grow(content, room);
        if (!fill(fd, content, room)) {
            error_set(error, "cannot be read: %s", strerror(errno));
            file_content_finish(content);
            return false;
        }
        if (content->size < room) {
            return true;
        }
    }
    error_set(error, "is too large (maximum: %zu bytes)", max);
    file_content_finish(content);
    return false;
}

bool file_read(const char *path, size_t max, struct file_content *content, struct error *error) {
    *content = (struct file_content){.bytes = nullptr};
    /* O_NONBLOCK: opening a FIFO would block. */
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0) {
        error_set(error, "cannot be read: %s", strerror(errno));
        return false;
    }
    bool ok = read_open(fd, max, content, error);
    close(fd);
    return ok;
}

void file_content_finish(struct file_content *content) {
    if (content->bytes != nullptr) {
        explicit_bzero(content->bytes, content->size);
    }
    free(content->bytes);
    *content = (struct file_content){.bytes = nullptr};
}
