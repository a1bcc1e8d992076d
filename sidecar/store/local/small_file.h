#ifndef GAVEL_STORE_LOCAL_SMALL_FILE_H
#define GAVEL_STORE_LOCAL_SMALL_FILE_H

#include "store/local/directory.h"

#include <stddef.h>

/* A small file in an open folder, read and replaced as a whole. All functions block, and are
 * thread-safe. */
struct small_file {
    int folder;       /* the open folder */
    const char *path; /* its path, for messages */
    const char *name;
};

enum small_file_result {
    SMALL_FILE_READ,
    SMALL_FILE_MISSING,
    SMALL_FILE_FAILED, /* problem is set */
};

/* Reads up to `size` bytes. */
enum small_file_result small_file_read(const struct small_file *file, char *text, size_t size,
                                       size_t *length, struct problem *problem);

/* Replaces the file atomically, by way of a file with the name `temporary`. On true it is durable.
 * On false, problem is set, and the file has either the old or the new text. */
[[nodiscard]] bool small_file_replace(const struct small_file *file, const char *temporary,
                                      const char *text, size_t length, struct problem *problem);
/* The same, but the caller syncs the folder. */
[[nodiscard]] bool small_file_replace_no_folder_sync(const struct small_file *file,
                                                     const char *temporary, const char *text,
                                                     size_t length, struct problem *problem);
/* The same without any sync. After a crash of the host, the file may be empty or hold zeros. */
[[nodiscard]] bool small_file_replace_volatile(const struct small_file *file, const char *temporary,
                                               const char *text, size_t length,
                                               struct problem *problem);

#endif
