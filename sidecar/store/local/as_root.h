#ifndef GAVEL_STORE_LOCAL_AS_ROOT_H
#define GAVEL_STORE_LOCAL_AS_ROOT_H

#include <errno.h>

/*
 * File operations that are safe for root in another user's store, as under sudo. For other users
 * they are the plain system calls. All are thread-safe, and return -1 with errno on failure.
 *
 * Root creates files and folders as the owner of the folder that they are in. So it changes no
 * owner afterwards, and creates nothing where that user couldn't.
 */

/* Opens the folder at an absolute path, with O_PATH. Root follows another user's symbolic link only
 * if that user owns its target or the last folder, and otherwise fails with ROOT_FOREIGN_LINK. */
constexpr int ROOT_FOREIGN_LINK = EXDEV;
int root_open_path(const char *path);

/* openat() with O_CREAT and mode 0600. It follows no link. */
int root_create_file(int folder, const char *name, int flags);
/* mkdirat() with mode 0700. */
int root_create_folder(int folder, const char *name);

#endif
