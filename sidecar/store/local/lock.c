#include "store/local/lock.h"

#include "base/clock.h"
#include "store/local/record.h"
#include "store/local/root.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- Lock file: an open-file-description lock on DIR/NS/NAME.lock ----------------------------- */

/* Attempts to lock a file that is replaced between open and lock. */
#define LOCK_ATTEMPTS 8

enum lock_file_result { LOCK_FILE_LOCKED, LOCK_FILE_BUSY, LOCK_FILE_ERROR };
enum lock_file_state { LOCK_FILE_FREE, LOCK_FILE_HELD, LOCK_FILE_UNREADABLE };
enum lock_file_match { LOCK_FILE_SAME, LOCK_FILE_REPLACED, LOCK_FILE_UNKNOWN };

struct name {
    char text[DIRECTORY_FILE_MAX];
};

static struct name name_of(const char *election) {
    struct name name;
    snprintf(name.text, sizeof name.text, "%.100s.lock", election);
    return name;
}

static struct flock whole_file(void) {
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET}; /* l_pid must be 0 */
    return lock;
}

static struct lock_file_id id_of(const struct stat *status) {
    return (struct lock_file_id){.device = status->st_dev, .inode = status->st_ino};
}

static void open_failed(const struct directory_files *files, const char *name, int error_number,
                        struct problem *problem) {
    if (error_number == ELOOP) {
        problem_set(problem, "cannot use", files->folder, name, "it is a symbolic link");
    } else {
        problem_set_errno(problem, "cannot open", files->folder, name, error_number);
    }
}

/* Reads the status of an open lock file. On false, problem is set. */
static bool check_file(const struct directory_files *files, const char *name, int fd,
                       struct stat *status, struct problem *problem) {
    if (fstat(fd, status) != 0) {
        problem_set_errno(problem, "cannot use", files->folder, name, errno);
        return false;
    }
    if (!S_ISREG(status->st_mode)) {
        problem_set(problem, "cannot use", files->folder, name, "it is not a regular file");
        return false;
    }
    return true;
}

/* Whether the path DIR/NS/NAME.lock still names this file. On UNKNOWN, problem is set. */
static enum lock_file_match lock_file_match(const char *folder, const char *election,
                                            struct lock_file_id id, struct problem *problem) {
    struct name name = name_of(election);
    char path[DIRECTORY_PATH_MAX + DIRECTORY_NAME_MAX + DIRECTORY_FILE_MAX + 3];
    struct stat status;

    /* By its full path, because a folder may have been replaced too. */
    snprintf(path, sizeof path, "%s/%s", folder, name.text);
    if (lstat(path, &status) != 0) {
        if (errno == ENOENT || errno == ENOTDIR) {
            return LOCK_FILE_REPLACED;
        }
        problem_set_errno(problem, "cannot access", folder, name.text, errno);
        return LOCK_FILE_UNKNOWN;
    }
    bool same = status.st_dev == id.device && status.st_ino == id.inode;
    return same ? LOCK_FILE_SAME : LOCK_FILE_REPLACED;
}

static enum lock_file_result try_lock(const struct directory_files *files, const char *name, int fd,
                                      struct lock_file_id *id, struct problem *problem) {
    struct flock lock = whole_file();
    struct stat status;
    if (!check_file(files, name, fd, &status, problem)) {
        return LOCK_FILE_ERROR;
    }
    *id = id_of(&status);
    if (fcntl(fd, F_OFD_SETLK, &lock) == 0) {
        return LOCK_FILE_LOCKED;
    }
    if (errno == EAGAIN || errno == EACCES) {
        return LOCK_FILE_BUSY;
    }
    problem_set_errno(problem, "cannot lock", files->folder, name, errno);
    return LOCK_FILE_ERROR;
}

/* Creates the file if necessary, locks it, and verifies that the path still names it. LOCKED sets
 * *fd and *id, BUSY sets *id, ERROR sets problem. */
static enum lock_file_result lock_file_lock(const struct directory_files *files, int *fd,
                                            struct lock_file_id *id, struct problem *problem) {
    struct name name = name_of(files->election);
    for (int i = 0; i < LOCK_ATTEMPTS; i++) {
        int opened = root_create_file(files->fd, name.text, O_RDWR | O_NONBLOCK);
        if (opened < 0) {
            open_failed(files, name.text, errno, problem);
            return LOCK_FILE_ERROR;
        }
        enum lock_file_result result = try_lock(files, name.text, opened, id, problem);
        enum lock_file_match match = LOCK_FILE_SAME;
        if (result != LOCK_FILE_ERROR) {
            match = lock_file_match(files->folder, files->election, *id, problem);
        }
        if (match == LOCK_FILE_SAME && result == LOCK_FILE_LOCKED) {
            *fd = opened;
            return result;
        }
        close(opened);
        if (match == LOCK_FILE_UNKNOWN) {
            return LOCK_FILE_ERROR;
        }
        if (match == LOCK_FILE_SAME) {
            return result;
        }
        /* The file was replaced, so the new one is the lock now. */
    }
    problem_set(problem, "cannot lock", files->folder, name.text, "the file keeps being replaced");
    return LOCK_FILE_ERROR;
}

static enum lock_file_state inspect(const struct directory_files *files, const char *name, int fd,
                                    struct lock_file_id *id, struct problem *problem) {
    struct flock lock = whole_file();
    struct stat status;
    if (!check_file(files, name, fd, &status, problem)) {
        return LOCK_FILE_UNREADABLE;
    }
    *id = id_of(&status);
    if (fcntl(fd, F_OFD_GETLK, &lock) != 0) {
        problem_set_errno(problem, "cannot check the lock on", files->folder, name, errno);
        return LOCK_FILE_UNREADABLE;
    }
    return lock.l_type == F_UNLCK ? LOCK_FILE_FREE : LOCK_FILE_HELD;
}

/* Reads the state of the lock without waking followers. *id is all zero if there
 * is no file. On UNREADABLE, problem is set. */
static enum lock_file_state lock_file_inspect(const struct directory_files *files,
                                              struct lock_file_id *id, struct problem *problem) {
    struct name name = name_of(files->election);
    memset(id, 0, sizeof *id);
    int fd = openat(files->fd, name.text, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        if (errno == ENOENT) {
            return LOCK_FILE_FREE;
        }
        open_failed(files, name.text, errno, problem);
        return LOCK_FILE_UNREADABLE;
    }
    enum lock_file_state state = inspect(files, name.text, fd, id, problem);
    close(fd);
    return state;
}

/* Unlocks and closes the file, which wakes followers. `announce` also touches it,
 * to tell them that the record has the clean mark. */
static void lock_file_unlock(int fd, bool announce) {
    struct flock lock = whole_file();
    assert(fd >= 0);
    lock.l_type = F_UNLCK;
    (void)fcntl(fd, F_OFD_SETLK, &lock); /* if it fails, close() unlocks */
    if (announce) {
        (void)futimens(fd, NULL); /* only a hint, so errors do not matter */
    }
    close(fd);
}

/* --- Grant: the lock and its record ----------------------------------------------------------- */

void lock_init(struct lock *lock, const struct directory *directory,
               const struct store_setup *setup, const char *election) {
    memset(lock, 0, sizeof *lock);
    lock->directory = directory;
    lock->setup = setup;
    lock->election = election;
    lock->fd = -1;
}

void lock_drop(struct lock *lock) {
    if (lock->fd >= 0) {
        lock_file_unlock(lock->fd, false);
        lock->fd = -1;
    }
}

static bool is_ours(const struct lock *lock, const struct lock_job *job) {
    return lock->fd >= 0 && memcmp(lock->nonce, job->request.nonce, NONCE_BYTES) == 0;
}

static void refuse(struct lock_job *job, const struct problem *problem) {
    job->event.reply.outcome = OUTCOME_UNSURE;
    job->event.reply.reason = REASON_STORE_REFUSED;
    memcpy(job->event.text, problem->text, sizeof problem->text);
}

static void grant_yes(const struct lock *lock, struct lock_job *job) {
    assert(is_ours(lock, job) && lock->token > 0);
    struct store_reply *reply = &job->event.reply;
    reply->outcome = OUTCOME_YES;
    reply->token = lock->token;
    reply->longest_ttl_ns = lock->longest_ttl_ns;
    reply->held_since_ms = lock->granted_ms;
    if (job->request.op == OP_ACQUIRE) {
        reply->prior = lock->prior;
        reply->doubt = lock->doubt;
    }
}

/* Computes the next token: greater than the recorded one and the largest seen, and not below the
 * clock and the floor. False if that is above TOKEN_MAX. */
static bool mint(const struct lock *lock, struct lock_job *job, uint64_t recorded,
                 uint64_t *token) {
    uint64_t above = recorded > job->request.seen_token ? recorded : job->request.seen_token;
    uint64_t clock_ms = (uint64_t)(clock_now().real_ns / NS_PER_MS);
    *token = above < TOKEN_MAX ? above + 1 : TOKEN_MAX + 1;
    if (*token < clock_ms) {
        *token = clock_ms;
    }
    if (*token < lock->setup->token_floor) {
        *token = lock->setup->token_floor;
    }
    if (*token <= TOKEN_MAX) {
        return true;
    }
    struct problem problem;
    problem_set(&problem, "refused", lock->directory->folder, lock->election,
                "the next token is above 10^14");
    refuse(job, &problem);
    return false;
}

static bool write_record(const struct lock *lock, int folder, uint64_t token, bool clean,
                         struct problem *problem) {
    struct directory_files files = {folder, lock->directory->folder, lock->election};
    assert(lock->fd >= 0); /* only the holder writes */
    struct record record = {
        .token = token,
        .clean = clean,
        .longest_ttl_ns = lock->longest_ttl_ns,
        .written_ms = lock->granted_ms,
    };
    memcpy(record.nonce, lock->nonce, sizeof record.nonce);
    snprintf(record.holder, sizeof record.holder, "%s", lock->setup->identity);
    return record_write(&files, &record, problem);
}

/* Fills in a NO, with what is known about the lock and its holder. */
static void fill_no(const struct lock *lock, struct lock_job *job, bool held,
                    enum record_result found, const struct record *record) {
    struct store_reply *reply = &job->event.reply;
    reply->outcome = OUTCOME_NO;
    reply->held = held;
    reply->expires_in_ns = -1; /* it has no expiry: a stopped holder keeps it */
    if (found == RECORD_READ) {
        reply->token = record->token;
        reply->longest_ttl_ns = record->longest_ttl_ns;
    }
    if (!held) {
        return;
    }
    bool same_file =
        lock->fd >= 0 && lock->id.device == job->seen.device && lock->id.inode == job->seen.inode;
    if (same_file) {
        reply->holder_nonce_known = true;
        memcpy(reply->holder_nonce, lock->nonce, NONCE_BYTES);
        snprintf(reply->holder, sizeof reply->holder, "%s", lock->setup->identity);
        reply->held_since_ms = lock->granted_ms;
    } else if (found == RECORD_READ && !record->clean) {
        /* A record with the clean mark is the previous holder's. The new one has yet to write. */
        reply->holder_nonce_known = true;
        memcpy(reply->holder_nonce, record->nonce, NONCE_BYTES);
        memcpy(reply->holder, record->holder, sizeof reply->holder);
        reply->held_since_ms = record->written_ms;
    }
}

/* Replies NO from the state of the files. */
static void report_holder(const struct lock *lock, struct lock_job *job,
                          enum election_reason reason) {
    struct problem problem;
    struct record record;
    enum record_result found = RECORD_MISSING;
    enum lock_file_state state = LOCK_FILE_FREE; /* also if the folder does not exist yet */
    int folder = directory_open(lock->directory, false, &problem);
    if (folder >= 0) {
        struct directory_files files = {folder, lock->directory->folder, lock->election};
        state = lock_file_inspect(&files, &job->seen, &problem);
        found = record_read(&files, &record, &job->note);
        close(folder);
    } else if (errno != ENOENT) {
        state = LOCK_FILE_UNREADABLE;
    }
    if (state == LOCK_FILE_UNREADABLE && job->request.op == OP_ACQUIRE) {
        refuse(job, &problem);
        return;
    }
    job->event.reply.reason = reason;
    fill_no(lock, job, state == LOCK_FILE_HELD, found, &record);
}

static void set_prior(struct lock *lock, enum record_result found, const struct record *record,
                      uint64_t seen_token) {
    lock->prior = PRIOR_NONE;
    if (found != RECORD_READ) {
        lock->doubt = DOUBT_NO_RECORD;
    } else if (record->token < seen_token) {
        lock->doubt = DOUBT_TOKEN_BEHIND;
    } else if (!record->clean) {
        lock->doubt = DOUBT_UNCLEAN;
    } else {
        lock->prior = PRIOR_CLEAN;
        lock->doubt = DOUBT_NONE;
    }
}

/* The longest ttl that may still be in use after this grant. Unless the last lease ended cleanly,
 * that includes what the record and the request know of. `record` may be NULL. */
static int64_t longest_ttl_ns(const struct lock *lock, const struct lock_job *job,
                              const struct record *record) {
    int64_t longest_ns = lock->setup->ttl_ns;
    if (lock->prior == PRIOR_CLEAN) {
        return longest_ns;
    }
    if (record != NULL && record->longest_ttl_ns > longest_ns) {
        longest_ns = record->longest_ttl_ns;
    }
    int64_t wait_ns = job->request.wait_ns;
    if (wait_ns > RECORD_TTL_MAX_NS) {
        wait_ns = RECORD_TTL_MAX_NS;
    }
    return wait_ns > longest_ns ? wait_ns : longest_ns;
}

/* Completes a grant after locking: reads the record and writes a new one. On false there is no
 * grant, and the reply is filled in. */
static bool grant(struct lock *lock, struct lock_job *job, const struct directory_files *files) {
    struct record record = {0};
    struct problem problem;
    enum record_result found = record_read(files, &record, &problem);
    uint64_t token;

    assert(lock->fd >= 0);
    if (found == RECORD_FAILED) {
        refuse(job, &problem);
        return false;
    }
    if (found == RECORD_INVALID) {
        job->note = problem;
    }
    if (!mint(lock, job, found == RECORD_READ ? record.token : 0, &token)) {
        return false;
    }
    if (found == RECORD_READ) {
        job->event.reply.prior_token = record.token;
        memcpy(job->event.reply.holder, record.holder, sizeof record.holder);
    }
    set_prior(lock, found, &record, job->request.seen_token);
    lock->longest_ttl_ns = longest_ttl_ns(lock, job, found == RECORD_READ ? &record : NULL);
    memcpy(lock->nonce, job->request.nonce, NONCE_BYTES);
    lock->granted_ms = clock_now().real_ns / NS_PER_MS;
    if (!write_record(lock, files->fd, token, false, &problem)) {
        refuse(job, &problem);
        return false;
    }
    lock->token = lock->minted = token;
    return true;
}

static void held_by_other(struct lock *lock, struct lock_job *job,
                          const struct directory_files *files) {
    struct record record;
    job->event.reply.reason = REASON_HELD_BY_OTHER;
    fill_no(lock, job, true, record_read(files, &record, &job->note), &record);
}

static void take_lock(struct lock *lock, struct lock_job *job,
                      const struct directory_files *files) {
    struct problem problem;
    assert(lock->fd < 0);
    /* Check first. Closing a file that was opened for writing would wake all followers. */
    enum lock_file_state state = lock_file_inspect(files, &job->seen, &problem);
    if (state == LOCK_FILE_HELD) {
        held_by_other(lock, job, files);
        return;
    }
    if (state == LOCK_FILE_UNREADABLE) {
        refuse(job, &problem);
        return;
    }
    switch (lock_file_lock(files, &lock->fd, &lock->id, &problem)) {
    case LOCK_FILE_ERROR:
        refuse(job, &problem);
        break;
    case LOCK_FILE_BUSY:
        job->seen = lock->id;
        held_by_other(lock, job, files);
        break;
    case LOCK_FILE_LOCKED:
        job->seen = lock->id;
        if (grant(lock, job, files)) {
            grant_yes(lock, job);
        } else {
            lock_drop(lock);
        }
        break;
    }
}

static void acquire(struct lock *lock, struct lock_job *job) {
    struct problem problem;
    if (!job->request.take) {
        report_holder(lock, job, REASON_HELD_BY_OTHER);
        return;
    }
    if (is_ours(lock, job)) {
        enum lock_file_match match =
            lock_file_match(lock->directory->folder, lock->election, lock->id, &problem);
        if (match == LOCK_FILE_SAME) {
            grant_yes(lock, job); /* a retry: the first reply was lost */
            return;
        }
        if (match == LOCK_FILE_UNKNOWN) {
            refuse(job, &problem);
            return;
        }
    }
    lock_drop(lock); /* from an abandoned grant, or on a file that was replaced */
    int folder = directory_open(lock->directory, true, &problem);
    if (folder < 0) {
        refuse(job, &problem);
        return;
    }
    struct directory_files files = {folder, lock->directory->folder, lock->election};
    take_lock(lock, job, &files);
    close(folder);
}

/* Issues a new token for the current grant. */
static void raise_token(struct lock *lock, struct lock_job *job) {
    struct problem problem;
    uint64_t token;
    assert(is_ours(lock, job));
    if (!mint(lock, job, lock->minted, &token)) {
        return;
    }
    int folder = directory_open(lock->directory, false, &problem);
    if (folder < 0) {
        refuse(job, &problem);
        return;
    }
    lock->minted = token;
    bool written = write_record(lock, folder, token, false, &problem);
    close(folder);
    if (!written) {
        refuse(job, &problem);
        return;
    }
    lock->token = token;
    grant_yes(lock, job);
}

static void renew(struct lock *lock, struct lock_job *job) {
    struct problem problem;
    if (!is_ours(lock, job)) {
        report_holder(lock, job, REASON_RENEWAL_REFUSED);
        return;
    }
    job->seen = lock->id;
    switch (lock_file_match(lock->directory->folder, lock->election, lock->id, &problem)) {
    case LOCK_FILE_UNKNOWN:
        refuse(job, &problem);
        break;
    case LOCK_FILE_REPLACED:
        problem_set(&job->note, "lost", lock->directory->folder, lock->election,
                    "the lock file was replaced");
        lock_drop(lock);
        report_holder(lock, job, REASON_RENEWAL_REFUSED);
        break;
    case LOCK_FILE_SAME:
        if (job->request.raise_token) {
            raise_token(lock, job);
        } else {
            grant_yes(lock, job);
        }
        break;
    }
}

/* Writes the clean mark, but only if the record is certain to be this grant's. */
static bool write_mark(const struct lock *lock, struct lock_job *job) {
    bool same_grant = job->request.token == lock->token && lock->minted == lock->token;
    if (!job->request.clean || !same_grant) {
        return false;
    }
    int folder = directory_open(lock->directory, false, &job->note);
    if (folder < 0) {
        return false;
    }
    bool written = write_record(lock, folder, lock->token, true, &job->note);
    close(folder);
    return written;
}

static void release(struct lock *lock, struct lock_job *job) {
    struct problem problem;
    enum lock_file_match match = LOCK_FILE_SAME;
    if (is_ours(lock, job)) {
        match = lock_file_match(lock->directory->folder, lock->election, lock->id, &problem);
    }
    if (!is_ours(lock, job) || match == LOCK_FILE_REPLACED) {
        if (match == LOCK_FILE_REPLACED) {
            lock_drop(lock); /* the record may belong to the holder of the new file */
        }
        report_holder(lock, job, REASON_RENEWAL_REFUSED);
        return;
    }
    /* Without the mark the lock is still released, but the next holder has to wait. */
    bool marked = match == LOCK_FILE_SAME && write_mark(lock, job);
    job->seen = lock->id;
    grant_yes(lock, job);
    lock_file_unlock(lock->fd, marked);
    lock->fd = -1;
}

void lock_run_job(struct lock *lock, struct lock_job *job) {
    struct store_reply *reply = &job->event.reply;
    reply->sent = clock_now(); /* before any file operation */
    if (lock->directory->in_pod) {
        reply->warnings |= WARNING_LOCAL_STORE_IN_A_POD;
    }
    if (job->request.op == OP_ACQUIRE) {
        acquire(lock, job);
    } else if (job->request.op == OP_RENEW) {
        renew(lock, job);
    } else {
        assert(job->request.op == OP_RELEASE);
        release(lock, job);
    }
}
