#include "store/local/small_file.h"

#include "store/local/as_root.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h> /* renameat() */
#include <sys/stat.h>
#include <unistd.h>

/* Returns -1 with errno on error. */
static ssize_t read_all(int fd, char *text, size_t size) {
    size_t length = 0;
    while (length < size) {
        ssize_t got = read(fd, text + length, size - length);
        if (got > 0) {
            length += (size_t)got;
        } else if (got == 0) {
            break;
        } else if (errno != EINTR) {
            return -1;
        }
    }
    return (ssize_t)length;
}

static bool write_all(int fd, const char *text, size_t length) {
    size_t done = 0;
    while (done < length) {
        ssize_t part = write(fd, text + done, length - done);
        if (part > 0) {
            done += (size_t)part;
        } else if (part == 0 || errno != EINTR) {
            return false;
        }
    }
    return true;
}

static enum small_file_result read_open(const struct small_file *file, int fd, char *text,
                                        size_t size, size_t *length, struct problem *problem) {
    struct stat status;
    if (fstat(fd, &status) != 0) {
        problem_set_errno(problem, "cannot read", file->path, file->name, errno);
        return SMALL_FILE_FAILED;
    }
    if (!S_ISREG(status.st_mode)) {
        problem_set(problem, "cannot use", file->path, file->name, "it is not a regular file");
        return SMALL_FILE_FAILED;
    }
    ssize_t got = read_all(fd, text, size);
    if (got < 0) {
        problem_set_errno(problem, "cannot read", file->path, file->name, errno);
        return SMALL_FILE_FAILED;
    }
    *length = (size_t)got;
    return SMALL_FILE_READ;
}

enum small_file_result small_file_read(const struct small_file *file, char *text, size_t size,
                                       size_t *length, struct problem *problem) {
    int fd = openat(file->folder, file->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) {
        return SMALL_FILE_MISSING;
    }
    if (fd < 0) {
        if (errno == ELOOP) {
            problem_set(problem, "cannot use", file->path, file->name, "it is a symbolic link");
        } else {
            problem_set_errno(problem, "cannot open", file->path, file->name, errno);
        }
        return SMALL_FILE_FAILED;
    }
    enum small_file_result result = read_open(file, fd, text, size, length, problem);
    close(fd);
    return result;
}

static bool write_temporary(int folder, const char *name, const char *text, size_t length,
                            bool sync) {
    unlinkat(folder, name, 0); /* a crash may have left one */
    int fd = root_create_file(folder, name, O_WRONLY | O_EXCL);
    if (fd < 0) {
        return false;
    }
    bool written = write_all(fd, text, length) && (!sync || fsync(fd) == 0);
    int saved_errno = errno;
    if (close(fd) != 0 && written) {
        written = false;
        saved_errno = errno;
    }
    if (!written) {
        unlinkat(folder, name, 0);
        errno = saved_errno;
    }
    return written;
}

static bool replace(const struct small_file *file, const char *temporary, const char *text,
                    size_t length, bool sync, struct problem *problem) {
    if (!write_temporary(file->folder, temporary, text, length, sync)) {
        problem_set_errno(problem, "cannot write", file->path, temporary, errno);
        return false;
    }
    if (renameat(file->folder, temporary, file->folder, file->name) != 0) {
        problem_set_errno(problem, "cannot replace", file->path, file->name, errno);
        unlinkat(file->folder, temporary, 0);
        return false;
    }
    return true;
}

bool small_file_replace_no_folder_sync(const struct small_file *file, const char *temporary,
                                       const char *text, size_t length, struct problem *problem) {
    return replace(file, temporary, text, length, true, problem);
}

bool small_file_replace_volatile(const struct small_file *file, const char *temporary,
                                 const char *text, size_t length, struct problem *problem) {
    return replace(file, temporary, text, length, false, problem);
}

bool small_file_replace(const struct small_file *file, const char *temporary, const char *text,
                        size_t length, struct problem *problem) {
    if (!small_file_replace_no_folder_sync(file, temporary, text, length, problem)) {
        return false;
    }
    if (fsync(file->folder) != 0) {
        problem_set_errno(problem, "cannot sync", file->path, "", errno);
        return false;
    }
    return true;
}
