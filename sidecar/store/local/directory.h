#ifndef GAVEL_STORE_LOCAL_DIRECTORY_H
#define GAVEL_STORE_LOCAL_DIRECTORY_H

#include "base/error.h"

/* The folder of the local store, the names of its files, and messages about them. */

/* Describes a failed file operation; fits store_event.text. */
struct problem {
    char text[ERROR_TEXT_SIZE];
};

/* "cannot write /var/lib/gavel/default/a.record: disk quota exceeded". A path that is too long is
 * cut, the reason never is. Thread-safe. */
void problem_set(struct problem *problem, const char *what, const char *folder, const char *name,
                 const char *why);
/* The same with errno as the reason. */
void problem_set_errno(struct problem *problem, const char *what, const char *folder,
                       const char *name, int error_number);

#define DIRECTORY_SCHEME "local:"
constexpr int DIRECTORY_PATH_MAX = 1024; /* bytes of DIR, before and after resolving links */

/* The folder of one namespace. Immutable after directory_init(), so any thread may read it. */
struct directory {
    char *dir;    /* absolute, without links; owned */
    char *folder; /* DIR/NS; owned */
    char *path;   /* of DIR, for writing; with the links to check if root is a guest; owned */
    bool in_pod;  /* this process runs in Kubernetes */
};

/* The files of one election: NAME.lock, NAME.record and, while that is being written, NAME.tmp. No
 * suffix ends with another one, so two elections never share a file. */
struct directory_files {
    int fd;             /* the open folder */
    const char *folder; /* its path, DIR/NS */
    const char *election;
};
constexpr int DIRECTORY_NAME_MAX = 100; /* bytes of the name of an election or a namespace */
constexpr int DIRECTORY_FILE_MAX = DIRECTORY_NAME_MAX + 8;

/* Validates the URL without accessing the disk. */
[[nodiscard]] bool directory_check(const char *url, struct error *error);

/* Whether the name of a namespace or an election can be used in file names. */
[[nodiscard]] bool directory_name_valid(const char *name);

/* Creates DIR (its parent must exist) and DIR/NS with mode 0700, and checks that they are usable.
 * Without `create`, as for a guest, it is enough that this user could create them. Blocks briefly.
 * Logs a warning about file systems with limits. On false, error says what to do, and there is
 * nothing to free. */
[[nodiscard]] bool directory_init(struct directory *directory, const char *url,
                                  const char *namespace_, bool create, struct error *error);
void directory_finish(struct directory *directory);

/* Opens DIR/NS and checks its file system. `create` creates the folder again if it is missing.
 * Returns a descriptor, or -1 with problem set; errno is ENOENT if the folder does not exist. */
int directory_open(const struct directory *directory, bool create, struct problem *problem);
/* Whether this user could create a missing DIR/NS. On false, problem is set. */
[[nodiscard]] bool directory_may_create(const struct directory *directory, struct problem *problem);

#endif
