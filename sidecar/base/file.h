#ifndef GAVEL_BASE_FILE_H
#define GAVEL_BASE_FILE_H

#include "base/error.h"

#include <stddef.h>
#include <sys/types.h>

/* Reads small files into memory. */

/* The contents of a small file. `bytes` is on the heap and ends in a NUL, which `size` excludes. */
struct file_content {
    char *bytes;
    size_t size;
    mode_t mode;
};

/* Reads a regular file of at most `max` bytes. On failure, returns false with `error` as a phrase
 * that follows the path; `content` is then empty. Blocks on disk I/O, but never on a FIFO.
 * Re-entrant. */
[[nodiscard]] bool file_read(const char *path, size_t max, struct file_content *content,
                             struct error *error);
/* Overwrites the contents, which may be secret, and frees them. */
void file_content_finish(struct file_content *content);

#endif
