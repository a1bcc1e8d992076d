#include "store/local/as_root.h"

#include "store/local/directory.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr int LINKS_MAX = 16; /* in one path */

/* Returns -1. */
static int close_and_fail(int fd, int error_number) {
    close(fd);
    errno = error_number;
    return -1;
}

/* --- Paths ------------------------------------------------------------------------------------ */

struct way {
    unsigned links;
    uid_t user; /* has a link to another user's folder, and so must own the last one; 0: nobody */
};

static bool belongs_to(int fd, uid_t user) {
    struct stat status;
    return fstat(fd, &status) == 0 && status.st_uid == user;
}

static int walk(int from, char *path, struct way *way);

/* `link` is open, and lies in the folder `from`. Its target may only be read through that
 * descriptor, because the name may stand for another link by now. */
static int follow(int from, int link, uid_t owner, struct way *way) {
    char target[DIRECTORY_PATH_MAX + 1];
    ssize_t length = readlinkat(link, "", target, sizeof target);
    if (length < 0) {
        return -1;
    }
    if ((size_t)length == sizeof target || ++way->links > LINKS_MAX) {
        errno = (size_t)length == sizeof target ? ENAMETOOLONG : ELOOP;
        return -1;
    }
    target[length] = '\0';
    int fd = walk(from, target, way);
    if (fd < 0 || owner == 0 || belongs_to(fd, owner)) {
        return fd;
    }
    if (way->user != 0 && way->user != owner) {
        return close_and_fail(fd, ROOT_FOREIGN_LINK);
    }
    way->user = owner;
    return fd;
}

static int enter(int from, const char *name, struct way *way) {
    struct stat status;
    /* With O_DIRECTORY, the kernel also mounts what is mounted on demand. */
    int fd = openat(from, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 || errno != ENOTDIR) {
        return fd;
    }
    int link = openat(from, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (link < 0) {
        return -1;
    }
    if (fstat(link, &status) != 0 || !S_ISLNK(status.st_mode)) {
        return close_and_fail(link, ENOTDIR);
    }
    fd = follow(from, link, status.st_uid, way);
    close_and_fail(link, errno);
    return fd;
}

/* Opens one name of the path after the other. Overwrites `path`. */
static int walk(int from, char *path, struct way *way) {
    char *rest = nullptr;
    int fd = openat(from, path[0] == '/' ? "/" : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    for (const char *name = strtok_r(path, "/", &rest); fd >= 0 && name != nullptr;
         name = strtok_r(nullptr, "/", &rest)) {
        int next = enter(fd, name, way);
        close_and_fail(fd, errno);
        fd = next;
    }
    return fd;
}

int root_open_path(const char *path) {
    char copy[DIRECTORY_PATH_MAX + 1];
    struct way way = {.links = 0};
    if (geteuid() != 0) {
        return open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    }
    snprintf(copy, sizeof copy, "%s", path);
    int fd = walk(AT_FDCWD, copy, &way);
    bool foreign = fd >= 0 && way.user != 0 && !belongs_to(fd, way.user);
    return foreign ? close_and_fail(fd, ROOT_FOREIGN_LINK) : fd;
}

/* --- Creating --------------------------------------------------------------------------------- */

/* Returns whether to call act_as_root() afterwards. These ids belong to the calling thread alone.
 * Without CAP_SETUID they stay as they are. */
static bool act_as_owner(int folder) {
    struct stat status;
    if (geteuid() != 0 || fstat(folder, &status) != 0 || status.st_uid == 0) {
        return false;
    }
    setfsgid(status.st_gid);
    setfsuid(status.st_uid);
    return true;
}

static void act_as_root(void) {
    int error_number = errno;
    setfsuid(0);
    setfsgid(getegid());
    errno = error_number;
}

/* For a file that root has once created for itself. One with a second name may lie elsewhere. */
static int open_own_file(int folder, const char *name, int flags) {
    struct stat status;
    int fd = openat(folder, name, flags);
    if (fd >= 0 && (fstat(fd, &status) != 0 || status.st_nlink > 1)) {
        return close_and_fail(fd, EACCES);
    }
    errno = EACCES;
    return fd;
}

int root_create_file(int folder, const char *name, int flags) {
    flags |= O_NOFOLLOW | O_CLOEXEC;
    bool as_owner = act_as_owner(folder);
    int fd = openat(folder, name, flags | O_CREAT, 0600);
    if (!as_owner) {
        return fd;
    }
    act_as_root();
    return fd < 0 && errno == EACCES && (flags & O_EXCL) == 0 ? open_own_file(folder, name, flags)
                                                              : fd;
}

int root_create_folder(int folder, const char *name) {
    bool as_owner = act_as_owner(folder);
    int result = mkdirat(folder, name, 0700);
    if (as_owner) {
        act_as_root();
    }
    return result;
}
