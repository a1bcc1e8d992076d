#include "store/local/small_record.h"

#include "base/clock.h"
#include "store/local/as_root.h"
#include "store/local/permission_check.h"
#include "store/local/small_file.h"
#include "store/records.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* No record has this name, because they start with a letter or digit. */
#define TEMPORARY ".tmp"
constexpr int64_t LOCK_PAUSE_NS = NS_PER_MS;

/* An election's folder of records. */
struct folder {
    int parent;   /* DIR/NS */
    int fd;       /* -1: missing */
    bool durable; /* as in the job */
    char name[DIRECTORY_FILE_MAX];
    char path[DIRECTORY_PATH_MAX + DIRECTORY_NAME_MAX + DIRECTORY_FILE_MAX + 3];
};

static void close_folder(const struct folder *folder) {
    if (folder->fd >= 0) {
        close(folder->fd);
    }
    if (folder->parent >= 0) {
        close(folder->parent);
    }
}

static int open_inner(const struct folder *folder) {
    return openat(folder->parent, folder->name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* Opens the folder; `create` creates it if it is missing. On false, problem is set. */
static bool open_folder(const struct directory *directory, const char *election, bool create,
                        struct folder *folder, struct problem *problem) {
    snprintf(folder->name, sizeof folder->name, "%.100s.jobs", election);
    snprintf(folder->path, sizeof folder->path, "%s/%s", directory->folder, folder->name);
    folder->fd = -1;
    folder->parent = directory_open(directory, create, problem);
    if (folder->parent < 0) {
        return errno == ENOENT && !create;
    }
    folder->fd = open_inner(folder);
    if (folder->fd < 0 && errno == ENOENT && create) {
        root_create_folder(folder->parent, folder->name); /* fails if another replica just did */
        folder->fd = open_inner(folder);
    }
    if (folder->fd < 0 && (errno != ENOENT || create)) {
        problem_set_errno(problem, "cannot open", directory->folder, folder->name, errno);
        return false;
    }
    return true;
}

static bool is_still_there(const struct folder *folder) {
    struct stat ours;
    struct stat there;
    return fstat(folder->fd, &ours) == 0 &&
           fstatat(folder->parent, folder->name, &there, AT_SYMLINK_NOFOLLOW) == 0 &&
           ours.st_dev == there.st_dev && ours.st_ino == there.st_ino;
}

/* Closing the folder unlocks it. Doesn't block for long: another process may be stopped while it
 * holds the lock. */
static bool lock_folder(const struct folder *folder, int64_t until_ns, struct problem *problem) {
    static const struct timespec retry_after = {.tv_nsec = LOCK_PAUSE_NS};
    while (flock(folder->fd, LOCK_EX | LOCK_NB) != 0) {
        if (errno != EWOULDBLOCK && errno != EINTR) {
            problem_set_errno(problem, "cannot lock", folder->path, "", errno);
            return false;
        }
        if (clock_now().boot_ns >= until_ns) {
            problem_set(problem, "cannot lock", folder->path, "", "another process holds the lock");
            return false;
        }
        nanosleep(&retry_after, nullptr);
    }
    if (!is_still_there(folder)) {
        problem_set(problem, "cannot use", folder->path, "", "the folder was replaced");
        return false;
    }
    return true;
}

/* Sets the record's result to its current text. One that cannot be read counts as damaged, so that
 * it doesn't hold up the others. */
static void read_text(const struct folder *folder, struct store_record_copy *copy,
                      struct problem *damage) {
    struct problem problem;
    struct small_file file = {folder->fd, folder->path, copy->name};
    char text[STORE_RECORD_TEXT_MAX + 2]; /* with the line end, and one more if it is too long */
    size_t length = 0;
    enum small_file_result result =
        folder->fd < 0 ? SMALL_FILE_MISSING
                       : small_file_read(&file, text, sizeof text, &length, &problem);
    copy->record.result = RECORD_DAMAGED;
    bool torn = !folder->durable && result == SMALL_FILE_READ && (length == 0 || text[0] == '\0');
    if (result == SMALL_FILE_MISSING || torn) {
        copy->record.result = RECORD_FOUND;
    } else if (result != SMALL_FILE_READ) {
        *damage = problem;
    } else if (length == 0 || text[length - 1] != '\n' ||
               !store_record_text_is_valid(text, length - 1)) {
        problem_set(damage, "cannot use", folder->path, copy->name,
                    "it was not written by gavel: delete it");
    } else {
        memcpy(copy->found, text, length - 1);
        copy->found[length - 1] = '\0';
        copy->record.found = copy->found;
        copy->record.result = RECORD_FOUND;
    }
}

static bool write_text(const struct folder *folder, const struct store_record *record,
                       struct problem *problem) {
    struct small_file file = {folder->fd, folder->path, record->name};
    char line[STORE_RECORD_TEXT_MAX + 2];
    int length = snprintf(line, sizeof line, "%s\n", record->text);
    assert(length > 0 && (size_t)length < sizeof line);
    if (!folder->durable) {
        return small_file_replace_volatile(&file, TEMPORARY, line, (size_t)length, problem);
    }
    return small_file_replace_no_folder_sync(&file, TEMPORARY, line, (size_t)length, problem);
}

static bool delete_text(const struct folder *folder, const struct store_record *record,
                        struct problem *problem) {
    if (record->expected == nullptr) {
        return true; /* there is none */
    }
    if (unlinkat(folder->fd, record->name, 0) != 0) {
        problem_set_errno(problem, "cannot delete", folder->path, record->name, errno);
        return false;
    }
    return true;
}

/* Replaces a record that has just been read, if it has the expected text. */
static bool replace_text(const struct folder *folder, struct store_record *record,
                         struct problem *problem) {
    if (record->result != RECORD_FOUND || !store_record_is_same(record->found, record->expected)) {
        return true;
    }
    record->result = RECORD_WRITTEN;
    record->found = nullptr;
    return record->text != nullptr ? write_text(folder, record, problem)
                                   : delete_text(folder, record, problem);
}

static bool execute(const struct directory *directory, struct folder *folder,
                    struct small_record_job *job, struct problem *problem) {
    bool changes = false;
    bool creates = false;
    for (size_t i = 0; i < job->count; i++) {
        const struct store_record *record = &job->records[i].record;
        changes = changes || record->replace;
        creates =
            creates || (record->replace && record->expected == nullptr && record->text != nullptr);
    }
    if (!open_folder(directory, job->election, creates, folder, problem) ||
        (changes && folder->fd >= 0 && !lock_folder(folder, job->lock_until_ns, problem))) {
        return false;
    }
    /* The first record is only durable if its folder is. */
    if (job->durable && creates && fsync(folder->parent) != 0) {
        problem_set_errno(problem, "cannot sync", folder->path, "..", errno);
        return false;
    }
    struct problem damage = {};
    for (size_t i = 0; i < job->count; i++) {
        struct store_record_copy *copy = &job->records[i];
        read_text(folder, copy, &damage);
        if (copy->record.replace && !replace_text(folder, &copy->record, problem)) {
            return false;
        }
    }
    if (job->durable && changes && folder->fd >= 0 && fsync(folder->fd) != 0) {
        problem_set_errno(problem, "cannot sync", folder->path, "", errno);
        return false;
    }
    *problem = damage;
    return true;
}

void small_record_run(const struct directory *directory, struct small_record_job *job) {
    struct store_reply *reply = &job->event.reply;
    struct folder folder = {.parent = -1, .fd = -1, .durable = job->durable};
    struct problem problem;
    reply->sent = clock_now(); /* before any file operation */
    if (job->trial != TRIAL_NONE
            ? permission_check_run(directory, job->election, job->trial, &problem)
            : execute(directory, &folder, job, &problem)) {
        reply->outcome = OUTCOME_YES;
    } else {
        reply->reason = REASON_STORE_REFUSED;
    }
    memcpy(job->event.text, problem.text, sizeof problem.text);
    close_folder(&folder);
}
