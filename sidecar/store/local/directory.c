#include "store/local/directory.h"

#include "base/log.h"
#include "base/memory.h"
#include "store/local/as_root.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include <uv.h>

#define USE_ABSOLUTE_PATH "use an absolute path, e.g. local:/var/lib/gavel"

static const char *explain_errno(int error_number, char *why, size_t size) {
    return error_number == ROOT_FOREIGN_LINK
               ? "a user's symbolic link leads to another user's folder; use the real path"
               : uv_strerror_r(-error_number, why, size);
}

void problem_set(struct problem *problem, const char *what, const char *folder, const char *name,
                 const char *why) {
    char *text = problem->text;
    size_t size = sizeof problem->text;
    int length = snprintf(text, size, "%s %s/%s: %s", what, folder, name, why);
    if (length >= 0 && (size_t)length < size) {
        return;
    }
    /* Too long: put the reason first and cut the path. */
    length = snprintf(text, size, "%s (%s): %s/%s", what, why, folder, name);
    if (length >= 0 && (size_t)length >= size) {
        memcpy(text + size - sizeof "...", "...", sizeof "...");
    }
}

void problem_set_errno(struct problem *problem, const char *what, const char *folder,
                       const char *name, int error_number) {
    char why[100];
    problem_set(problem, what, folder, name, explain_errno(error_number, why, sizeof why));
}

/* --- The URL ---------------------------------------------------------------------------------- */

/* Whether the path is `top` or below it. */
static bool is_under(const char *path, const char *top) {
    size_t length = strlen(top);
    return strncmp(path, top, length) == 0 && (path[length] == '/' || path[length] == '\0');
}

static bool survives_reboot(const char *path) {
    return !is_under(path, "/run") && !is_under(path, "/var/run");
}

static bool check_survives_reboot(const char *path, struct error *error) {
    if (survives_reboot(path)) {
        return true;
    }
    error_set(error,
              "local store: %.300s is cleared at reboot, but the record must survive; "
              "use e.g. local:/var/lib/gavel",
              path);
    return false;
}

bool directory_check(const char *url, struct error *error) {
    const char *dir = url + sizeof DIRECTORY_SCHEME - 1;
    size_t length = strlen(dir);

    if (strchr(dir, '@') != nullptr &&
        (dir[0] != '/' || dir[1] == '/')) { /* don't show what may be a password */
        error_set(error, "local store: the URL is that of a server; " USE_ABSOLUTE_PATH);
        return false;
    }
    if (dir[0] == '/' && dir[1] == '/') {
        error_set(error, "local store: %.300s starts with more than one /; " USE_ABSOLUTE_PATH,
                  url);
        return false;
    }
    if (dir[0] != '/' || dir[1] == '\0') {
        error_set(error, "local store: %.300s is not an absolute path; " USE_ABSOLUTE_PATH, url);
        return false;
    }
    if (length > DIRECTORY_PATH_MAX) {
        error_set(error, "local store: the path has %zu bytes, the maximum is %d", length,
                  DIRECTORY_PATH_MAX);
        return false;
    }
    for (const char *at = dir; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || *at == 0x7F) {
            error_set(error,
                      "local store: the path contains a control character; " USE_ABSOLUTE_PATH);
            return false;
        }
    }
    return check_survives_reboot(dir, error);
}

bool directory_name_valid(const char *name) {
    size_t length = strlen(name);
    return length > 0 && length <= DIRECTORY_NAME_MAX && name[0] != '.' &&
           strchr(name, '/') == nullptr;
}

/* --- Folders ---------------------------------------------------------------------------------- */

static void close_keeping_errno(int fd) {
    int saved_errno = errno;
    close(fd);
    errno = saved_errno;
}

static const char *last_name(const char *path) {
    return strrchr(path, '/') + 1;
}

static int open_parent(const char *path) {
    char parent[DIRECTORY_PATH_MAX + 1];
    snprintf(parent, sizeof parent, "%.*s", (int)(last_name(path) - path), path);
    return root_open_path(parent);
}

/* `made` is the result of creating a folder in `parent`, which this closes. A new folder is durable
 * only after its parent has been synced. */
static bool settle_folder(int parent, int made) {
    bool settled = made != 0 && errno == EEXIST;
    int fd = made == 0 ? openat(parent, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (fd >= 0) {
        settled = fsync(fd) == 0;
        close_keeping_errno(fd);
    }
    close_keeping_errno(parent);
    return settled;
}

/* A new store has no user yet, so DIR belongs to its creator, even if that is root. */
static bool create_dir(const struct directory *directory) {
    if (access(directory->path, F_OK) == 0) {
        return true;
    }
    int parent = open_parent(directory->path);
    return parent >= 0 && settle_folder(parent, mkdirat(parent, last_name(directory->path), 0700));
}

static bool create_namespace(const struct directory *directory) {
    int dir = root_open_path(directory->path);
    return dir >= 0 && settle_folder(dir, root_create_folder(dir, last_name(directory->folder)));
}

static bool fail(struct error *error, const char *what, const char *path) {
    char why[100];
    error_set(error, "local store: cannot %s %.300s: %s", what, path,
              explain_errno(errno, why, sizeof why));
    return false;
}

static char *copy_without_last_slashes(const char *dir) {
    char *path = memory_text(dir);
    char *end = path + strlen(path);
    while (end > path + 1 && end[-1] == '/') {
        *--end = '\0';
    }
    return path;
}

/* The absolute path of DIR without links. DIR may be missing, but its parent must exist. */
static char *resolve(const char *dir, struct error *error) {
    assert(dir[0] == '/');
    char *path = copy_without_last_slashes(dir);
    char *resolved = realpath(path, nullptr);
    if (resolved == nullptr && errno == ENOENT) {
        char *slash = strrchr(path, '/');
        *slash = '\0';
        char *parent = realpath(slash == path ? "/" : path, nullptr);
        if (parent != nullptr && strcmp(slash + 1, "..") != 0) {
            size_t size = strlen(parent) + strlen(slash + 1) + 2;
            resolved = memory_zeroed(size, 1);
            snprintf(resolved, size, "%s/%s", strcmp(parent, "/") == 0 ? "" : parent, slash + 1);
        }
        free(parent);
        *slash = '/';
    }
    if (resolved == nullptr && errno == ENOENT) {
        error_set(error,
                  "local store: neither %.300s nor its parent folder exists; create one of them, "
                  "writable for this user",
                  path);
    } else if (resolved == nullptr) {
        fail(error, "find", path);
    } else if (strlen(resolved) > DIRECTORY_PATH_MAX) {
        error_set(error, "local store: the path has %zu bytes, the maximum is %d", strlen(resolved),
                  DIRECTORY_PATH_MAX);
        free(resolved);
        resolved = nullptr;
    }
    free(path);
    return resolved;
}

/* --- File systems ----------------------------------------------------------------------------- */

/* <linux/magic.h> lacks some of these, and does not come with every libc. */
constexpr unsigned long EXT4_MAGIC = 0x0000EF53UL;
constexpr unsigned long XFS_MAGIC = 0x58465342UL;
constexpr unsigned long BTRFS_MAGIC = 0x9123683EUL;
constexpr unsigned long ZFS_MAGIC = 0x2FC12FC1UL;
constexpr unsigned long F2FS_MAGIC = 0xF2F52010UL;
constexpr unsigned long TMPFS_MAGIC = 0x01021994UL;
constexpr unsigned long OVERLAYFS_MAGIC = 0x794C7630UL;
constexpr unsigned long NFS_MAGIC = 0x00006969UL;
constexpr unsigned long SMB_MAGIC = 0x0000517BUL;
constexpr unsigned long CIFS_MAGIC = 0xFF534D42UL;
constexpr unsigned long SMB2_MAGIC = 0xFE534D42UL;
constexpr unsigned long CEPH_MAGIC = 0x00C36400UL;
constexpr unsigned long GFS2_MAGIC = 0x01161970UL;
constexpr unsigned long OCFS2_MAGIC = 0x7461636FUL;
constexpr unsigned long LUSTRE_MAGIC = 0x0BD00BD0UL;
constexpr unsigned long GPFS_MAGIC = 0x47504653UL;
constexpr unsigned long AFS_MAGIC = 0x5346414FUL;
constexpr unsigned long KAFS_MAGIC = 0x6B414653UL;
constexpr unsigned long CODA_MAGIC = 0x73757245UL;
constexpr unsigned long FUSE_MAGIC = 0x65735546UL;
constexpr unsigned long V9FS_MAGIC = 0x01021997UL;
constexpr unsigned long VBOXSF_MAGIC = 0x786F4256UL;
constexpr unsigned long VMHGFS_MAGIC = 0xBACBACBCUL;
constexpr unsigned long RAMFS_MAGIC = 0x858458F6UL;
constexpr unsigned long PROC_MAGIC = 0x00009FA0UL;
constexpr unsigned long SYSFS_MAGIC = 0x62656572UL;

/* A file system must show locks to all processes of the host, and keep the record. */
enum file_system_support {
    FILE_SYSTEM_SUPPORTED,
    FILE_SYSTEM_LIMITED, /* good enough for development; `why` says what is missing */
    FILE_SYSTEM_REFUSED,
};

static const char network[] = "network locks are not freed with their process";
static const char foreign_kernel[] = "locks and syncs happen outside this kernel";
static const char not_durable[] = "the record is lost at reboot";
static const char no_files[] = "it does not store files";

static const struct {
    unsigned long type;
    enum file_system_support support;
    const char *name;
    const char *why;
} file_systems[] = {
    {EXT4_MAGIC, FILE_SYSTEM_SUPPORTED, "ext", ""}, /* ext2 and ext3 share the number */
    {XFS_MAGIC, FILE_SYSTEM_SUPPORTED, "xfs", ""},
    {BTRFS_MAGIC, FILE_SYSTEM_SUPPORTED, "btrfs", ""},
    {ZFS_MAGIC, FILE_SYSTEM_SUPPORTED, "zfs", ""},
    {F2FS_MAGIC, FILE_SYSTEM_SUPPORTED, "f2fs", ""},
    {TMPFS_MAGIC, FILE_SYSTEM_LIMITED, "tmpfs", not_durable},
    {OVERLAYFS_MAGIC, FILE_SYSTEM_LIMITED, "overlayfs",
     "two mounts of one overlay do not share locks, and a container's own is deleted with it"},
    {NFS_MAGIC, FILE_SYSTEM_REFUSED, "nfs", network},
    {SMB_MAGIC, FILE_SYSTEM_REFUSED, "smb", network},
    {CIFS_MAGIC, FILE_SYSTEM_REFUSED, "cifs", network},
    {SMB2_MAGIC, FILE_SYSTEM_REFUSED, "smb2", network},
    {CEPH_MAGIC, FILE_SYSTEM_REFUSED, "ceph", network},
    {GFS2_MAGIC, FILE_SYSTEM_REFUSED, "gfs2", network},
    {OCFS2_MAGIC, FILE_SYSTEM_REFUSED, "ocfs2", network},
    {LUSTRE_MAGIC, FILE_SYSTEM_REFUSED, "lustre", network},
    {GPFS_MAGIC, FILE_SYSTEM_REFUSED, "gpfs", network},
    {AFS_MAGIC, FILE_SYSTEM_REFUSED, "afs", network},
    {KAFS_MAGIC, FILE_SYSTEM_REFUSED, "afs", network},
    {CODA_MAGIC, FILE_SYSTEM_REFUSED, "coda", network},
    {FUSE_MAGIC, FILE_SYSTEM_REFUSED, "fuse or virtiofs", foreign_kernel},
    {V9FS_MAGIC, FILE_SYSTEM_REFUSED, "9p", foreign_kernel},
    {VBOXSF_MAGIC, FILE_SYSTEM_REFUSED, "vboxsf", foreign_kernel},
    {VMHGFS_MAGIC, FILE_SYSTEM_REFUSED, "vmhgfs", foreign_kernel},
    {RAMFS_MAGIC, FILE_SYSTEM_REFUSED, "ramfs", not_durable},
    {PROC_MAGIC, FILE_SYSTEM_REFUSED, "proc", no_files},
    {SYSFS_MAGIC, FILE_SYSTEM_REFUSED, "sysfs", no_files},
};

/* `type` is as in statfs(2). `name` and `why` are set to static strings: "unknown" if the type is
 * not in the table, and an empty `why` if it is fully supported. */
static enum file_system_support classify_file_system(unsigned long type, const char **name,
                                                     const char **why) {
    for (size_t i = 0; i < sizeof file_systems / sizeof file_systems[0]; i++) {
        /* statfs gives 32 bits, sign-extended on some machines. */
        if (file_systems[i].type == (type & 0xFFFFFFFFUL)) {
            *name = file_systems[i].name;
            *why = file_systems[i].why;
            return file_systems[i].support;
        }
    }
    *name = "unknown";
    *why = "it is not known whether its locks work";
    return FILE_SYSTEM_REFUSED;
}

/* On false, problem says why the file system of `fd` is refused. */
static bool check_file_system(const struct directory *directory, int fd, struct problem *problem,
                              bool log_limits) {
    struct statfs status;
    const char *name;
    const char *why;
    if (fstatfs(fd, &status) != 0) {
        problem_set_errno(problem, "cannot use", directory->folder, "", errno);
        return false;
    }
    unsigned long type = (unsigned long)status.f_type;
    enum file_system_support support = classify_file_system(type, &name, &why);
    if (support == FILE_SYSTEM_REFUSED) {
        char text[120];
        snprintf(text, sizeof text, "unsupported file system %s (0x%lx): %s", name,
                 type & 0xFFFFFFFFUL, why);
        problem_set(problem, "cannot use", directory->folder, "", text);
        return false;
    }
    if (support == FILE_SYSTEM_LIMITED && log_limits) {
        log_event(LOG_WARN, "store-file-system", LOG_TEXT("path", directory->folder),
                  LOG_TEXT("type", name), LOG_TEXT("text", why));
    }
    return true;
}

/* --- DIR/NS ----------------------------------------------------------------------------------- */

static int open_folder(const struct directory *directory, bool to_write, struct problem *problem,
                       bool log_limits) {
    int dir = root_open_path(to_write ? directory->path : directory->dir);
    int fd = -1;
    if (dir >= 0) {
        fd = openat(dir, last_name(directory->folder),
                    O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        close_keeping_errno(dir);
    }
    if (fd < 0) {
        int saved_errno = errno;
        if (saved_errno == ELOOP || saved_errno == ENOTDIR) {
            problem_set(problem, "cannot use", directory->folder, "",
                        "it is a link or not a folder");
        } else {
            problem_set_errno(problem, "cannot open", directory->folder, "", saved_errno);
        }
        errno = saved_errno;
        return -1;
    }
    if (!check_file_system(directory, fd, problem, log_limits)) {
        close(fd);
        errno = EMEDIUMTYPE;
        return -1;
    }
    return fd;
}

int directory_open(const struct directory *directory, bool create, struct problem *problem) {
    assert(directory->folder != nullptr);
    int fd = open_folder(directory, create, problem, false);
    if (fd < 0 && errno == ENOENT && create) {
        if (!create_dir(directory) || !create_namespace(directory)) {
            problem_set_errno(problem, "cannot create", directory->folder, "", errno);
            return -1;
        }
        fd = open_folder(directory, create, problem, false);
    }
    return fd;
}

bool directory_may_create(const struct directory *directory, struct problem *problem) {
    int fd = root_open_path(directory->dir);
    fd = fd < 0 && errno == ENOENT ? open_parent(directory->dir) : fd;
    bool writable = fd >= 0 && faccessat(fd, ".", R_OK | W_OK | X_OK, AT_EACCESS) == 0;
    if (!writable) {
        problem_set_errno(problem, "cannot create", directory->folder, "", errno);
    }
    bool usable = writable && check_file_system(directory, fd, problem, false);
    if (fd >= 0) {
        close(fd);
    }
    return usable;
}

static bool prepare_folders(const struct directory *directory, bool create, struct error *error) {
    struct problem problem;
    if (create && !create_dir(directory)) {
        return fail(error, "create", directory->dir);
    }
    if (create && !create_namespace(directory)) {
        return fail(error, "create", directory->folder);
    }
    int fd = open_folder(directory, create, &problem, true);
    if (fd < 0) {
        if (errno == ENOENT && !create && directory_may_create(directory, &problem)) {
            return true;
        }
        error_set(error, "local store: %s", problem.text);
        return false;
    }
    close(fd);
    if (faccessat(AT_FDCWD, directory->folder, R_OK | W_OK | X_OK, AT_EACCESS) != 0) {
        return fail(error, "write in", directory->folder);
    }
    return true;
}

bool directory_init(struct directory *directory, const char *url, const char *namespace_,
                    bool create, struct error *error) {
    memset(directory, 0, sizeof *directory);
    if (!directory_check(url, error)) {
        return false;
    }
    if (!directory_name_valid(namespace_)) {
        error_set(error, "local store: the namespace is not a valid folder name");
        return false;
    }
    directory->dir = resolve(url + sizeof DIRECTORY_SCHEME - 1, error);
    if (directory->dir == nullptr) {
        return false;
    }
    bool checks_links = geteuid() == 0 && !create;
    directory->path = copy_without_last_slashes(checks_links ? url + sizeof DIRECTORY_SCHEME - 1
                                                             : directory->dir);
    size_t size = strlen(directory->dir) + strlen(namespace_) + 2;
    directory->folder = memory_zeroed(size, 1);
    snprintf(directory->folder, size, "%s/%s", directory->dir, namespace_);
    directory->in_pod = getenv("KUBERNETES_SERVICE_HOST") != nullptr;
    if (!check_survives_reboot(directory->dir, error) ||
        !prepare_folders(directory, create, error)) {
        directory_finish(directory);
        return false;
    }
    return true;
}

void directory_finish(struct directory *directory) {
    free(directory->dir);
    free(directory->folder);
    free(directory->path);
    memset(directory, 0, sizeof *directory);
}
