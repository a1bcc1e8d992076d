#include "store/local/lease.h"

#include "base/clock.h"
#include "store/local/as_root.h"
#include "store/local/record.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- Lock file: an open-file-description lock on DIR/NS/NAME.lock ----------------------------- */

/* We try this many times to lock a file that is replaced between open and lock. */
constexpr int LOCK_ATTEMPTS = 8;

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
    struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET}; /* l_pid must be 0 */
    return range;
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
    struct flock range = whole_file();
    struct stat status;
    if (!check_file(files, name, fd, &status, problem)) {
        return LOCK_FILE_ERROR;
    }
    *id = id_of(&status);
    if (fcntl(fd, F_OFD_SETLK, &range) == 0) {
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
    struct flock range = whole_file();
    struct stat status;
    if (!check_file(files, name, fd, &status, problem)) {
        return LOCK_FILE_UNREADABLE;
    }
    *id = id_of(&status);
    if (fcntl(fd, F_OFD_GETLK, &range) != 0) {
        problem_set_errno(problem, "cannot check the lock on", files->folder, name, errno);
        return LOCK_FILE_UNREADABLE;
    }
    return range.l_type == F_UNLCK ? LOCK_FILE_FREE : LOCK_FILE_HELD;
}

/* Reads the state of the lock without waking followers. *id is all zero if there is no file. On
 * UNREADABLE, problem is set. */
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

/* Unlocks and closes the file, which wakes followers. `announce` also touches it, to tell them that
 * the record has the clean mark. */
static void lock_file_unlock(int fd, bool announce) {
    struct flock range = whole_file();
    assert(fd >= 0);
    range.l_type = F_UNLCK;
    fcntl(fd, F_OFD_SETLK, &range); /* if it fails, close() unlocks */
    if (announce) {
        futimens(fd, nullptr); /* only a hint, so errors do not matter */
    }
    close(fd);
}

/* --- Grant: the lock and its record ----------------------------------------------------------- */

void local_lease_init(struct local_lease *lease, const struct directory *directory,
                      const struct store_setup *setup, const char *election) {
    memset(lease, 0, sizeof *lease);
    lease->directory = directory;
    lease->setup = setup;
    lease->election = election;
    lease->fd = -1;
}

void local_lease_drop(struct local_lease *lease) {
    if (lease->fd >= 0) {
        lock_file_unlock(lease->fd, false);
        lease->fd = -1;
    }
}

static bool is_ours(const struct local_lease *lease, const struct local_lease_job *job) {
    return lease->fd >= 0 && memcmp(lease->nonce, job->request.nonce, NONCE_BYTES) == 0;
}

static void refuse(struct local_lease_job *job, const struct problem *problem) {
    job->event.reply.outcome = OUTCOME_UNSURE;
    job->event.reply.reason = REASON_STORE_REFUSED;
    memcpy(job->event.text, problem->text, sizeof problem->text);
}

static void grant_yes(const struct local_lease *lease, struct local_lease_job *job) {
    assert(is_ours(lease, job) && lease->token > 0);
    struct store_reply *reply = &job->event.reply;
    reply->outcome = OUTCOME_YES;
    reply->token = lease->token;
    reply->longest_ttl_ns = lease->longest_ttl_ns;
    reply->held_since_ms = lease->granted_ms;
    if (job->request.op == OP_ACQUIRE) {
        reply->prior = lease->prior;
        reply->doubt = lease->doubt;
    }
}

/* Computes the next token: greater than the recorded one and the largest seen, and not below the
 * clock and the floor. False if that is above TOKEN_MAX. */
static bool mint(const struct local_lease *lease, struct local_lease_job *job, uint64_t recorded,
                 uint64_t *token) {
    uint64_t above = recorded > job->request.seen_token ? recorded : job->request.seen_token;
    uint64_t clock_ms = (uint64_t)(clock_now().real_ns / NS_PER_MS);
    *token = above < TOKEN_MAX ? above + 1 : TOKEN_MAX + 1;
    if (*token < clock_ms) {
        *token = clock_ms;
    }
    if (*token < lease->setup->token_floor) {
        *token = lease->setup->token_floor;
    }
    if (*token <= TOKEN_MAX) {
        return true;
    }
    struct problem problem;
    problem_set(&problem, "refused", lease->directory->folder, lease->election,
                "the next token is above 10^14");
    refuse(job, &problem);
    return false;
}

static bool write_record(const struct local_lease *lease, int folder, uint64_t token, bool clean,
                         struct problem *problem) {
    struct directory_files files = {folder, lease->directory->folder, lease->election};
    assert(lease->fd >= 0); /* only the holder writes */
    struct record record = {
        .token = token,
        .clean = clean,
        .longest_ttl_ns = lease->longest_ttl_ns,
        .written_ms = lease->granted_ms,
    };
    memcpy(record.nonce, lease->nonce, sizeof record.nonce);
    snprintf(record.holder, sizeof record.holder, "%s", lease->setup->identity);
    return record_write(&files, &record, problem);
}

/* Fills in a NO, with what is known about the lock and its holder. */
static void fill_no(const struct local_lease *lease, struct local_lease_job *job, bool held,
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
    bool same_file = lease->fd >= 0 && lease->id.device == job->seen.device &&
                     lease->id.inode == job->seen.inode;
    if (same_file) {
        reply->holder_nonce_known = true;
        memcpy(reply->holder_nonce, lease->nonce, NONCE_BYTES);
        snprintf(reply->holder, sizeof reply->holder, "%s", lease->setup->identity);
        reply->held_since_ms = lease->granted_ms;
    } else if (found == RECORD_READ && !record->clean) {
        /* A record with the clean mark is the previous holder's. The new one has yet to write. */
        reply->holder_nonce_known = true;
        memcpy(reply->holder_nonce, record->nonce, NONCE_BYTES);
        memcpy(reply->holder, record->holder, sizeof reply->holder);
        reply->held_since_ms = record->written_ms;
    }
}

/* Replies NO from the state of the files. */
static void report_holder(const struct local_lease *lease, struct local_lease_job *job,
                          enum election_reason reason) {
    struct problem problem;
    struct record record;
    enum record_result found = RECORD_MISSING;
    enum lock_file_state state = LOCK_FILE_FREE; /* also if the folder does not exist yet */
    int folder = directory_open(lease->directory, false, &problem);
    if (folder >= 0) {
        struct directory_files files = {folder, lease->directory->folder, lease->election};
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
    fill_no(lease, job, state == LOCK_FILE_HELD, found, &record);
}

static void set_prior(struct local_lease *lease, enum record_result found,
                      const struct record *record, uint64_t seen_token) {
    lease->prior = PRIOR_NONE;
    if (found != RECORD_READ) {
        lease->doubt = DOUBT_NO_RECORD;
    } else if (record->token < seen_token) {
        lease->doubt = DOUBT_TOKEN_BEHIND;
    } else if (!record->clean) {
        lease->doubt = DOUBT_UNCLEAN;
    } else {
        lease->prior = PRIOR_CLEAN;
        lease->doubt = DOUBT_NONE;
    }
}

/* The longest ttl that may still be in use after this grant. Unless the last lease ended cleanly,
 * that includes what the record and the request know of. `record` may be NULL. */
static int64_t longest_ttl_ns(const struct local_lease *lease, const struct local_lease_job *job,
                              const struct record *record) {
    int64_t longest_ns = lease->setup->ttl_ns;
    if (lease->prior == PRIOR_CLEAN) {
        return longest_ns;
    }
    if (record != nullptr && record->longest_ttl_ns > longest_ns) {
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
static bool grant(struct local_lease *lease, struct local_lease_job *job,
                  const struct directory_files *files) {
    struct record record = {};
    struct problem problem;
    enum record_result found = record_read(files, &record, &problem);
    uint64_t token;

    assert(lease->fd >= 0);
    if (found == RECORD_FAILED) {
        refuse(job, &problem);
        return false;
    }
    if (found == RECORD_INVALID) {
        job->note = problem;
    }
    if (!mint(lease, job, found == RECORD_READ ? record.token : 0, &token)) {
        return false;
    }
    if (found == RECORD_READ) {
        job->event.reply.prior_token = record.token;
        memcpy(job->event.reply.holder, record.holder, sizeof record.holder);
    }
    set_prior(lease, found, &record, job->request.seen_token);
    lease->longest_ttl_ns = longest_ttl_ns(lease, job, found == RECORD_READ ? &record : nullptr);
    memcpy(lease->nonce, job->request.nonce, NONCE_BYTES);
    lease->granted_ms = clock_now().real_ns / NS_PER_MS;
    if (!write_record(lease, files->fd, token, false, &problem)) {
        refuse(job, &problem);
        return false;
    }
    lease->token = lease->minted = token;
    return true;
}

static void held_by_other(struct local_lease *lease, struct local_lease_job *job,
                          const struct directory_files *files) {
    struct record record;
    job->event.reply.reason = REASON_HELD_BY_OTHER;
    fill_no(lease, job, true, record_read(files, &record, &job->note), &record);
}

static void take_lock(struct local_lease *lease, struct local_lease_job *job,
                      const struct directory_files *files) {
    struct problem problem;
    assert(lease->fd < 0);
    /* Check first. Closing a file that was opened for writing would wake all followers. */
    enum lock_file_state state = lock_file_inspect(files, &job->seen, &problem);
    if (state == LOCK_FILE_HELD) {
        held_by_other(lease, job, files);
        return;
    }
    if (state == LOCK_FILE_UNREADABLE) {
        refuse(job, &problem);
        return;
    }
    switch (lock_file_lock(files, &lease->fd, &lease->id, &problem)) {
    case LOCK_FILE_ERROR:
        refuse(job, &problem);
        break;
    case LOCK_FILE_BUSY:
        job->seen = lease->id;
        held_by_other(lease, job, files);
        break;
    case LOCK_FILE_LOCKED:
        job->seen = lease->id;
        if (grant(lease, job, files)) {
            grant_yes(lease, job);
        } else {
            local_lease_drop(lease);
        }
        break;
    }
}

static void acquire(struct local_lease *lease, struct local_lease_job *job) {
    struct problem problem;
    if (!job->request.take) {
        report_holder(lease, job, REASON_HELD_BY_OTHER);
        return;
    }
    if (is_ours(lease, job)) {
        enum lock_file_match match =
            lock_file_match(lease->directory->folder, lease->election, lease->id, &problem);
        if (match == LOCK_FILE_SAME) {
            grant_yes(lease, job); /* a retry: the first reply was lost */
            return;
        }
        if (match == LOCK_FILE_UNKNOWN) {
            refuse(job, &problem);
            return;
        }
    }
    local_lease_drop(lease); /* from an abandoned grant, or on a file that was replaced */
    int folder = directory_open(lease->directory, true, &problem);
    if (folder < 0) {
        refuse(job, &problem);
        return;
    }
    struct directory_files files = {folder, lease->directory->folder, lease->election};
    take_lock(lease, job, &files);
    close(folder);
}

/* Issues a new token for the current grant. */
static void raise_token(struct local_lease *lease, struct local_lease_job *job) {
    struct problem problem;
    uint64_t token;
    assert(is_ours(lease, job));
    if (!mint(lease, job, lease->minted, &token)) {
        return;
    }
    int folder = directory_open(lease->directory, false, &problem);
    if (folder < 0) {
        refuse(job, &problem);
        return;
    }
    lease->minted = token;
    bool written = write_record(lease, folder, token, false, &problem);
    close(folder);
    if (!written) {
        refuse(job, &problem);
        return;
    }
    lease->token = token;
    grant_yes(lease, job);
}

static void renew(struct local_lease *lease, struct local_lease_job *job) {
    struct problem problem;
    if (!is_ours(lease, job)) {
        report_holder(lease, job, REASON_RENEWAL_REFUSED);
        return;
    }
    job->seen = lease->id;
    switch (lock_file_match(lease->directory->folder, lease->election, lease->id, &problem)) {
    case LOCK_FILE_UNKNOWN:
        refuse(job, &problem);
        break;
    case LOCK_FILE_REPLACED:
        problem_set(&job->note, "lost", lease->directory->folder, lease->election,
                    "the lock file was replaced");
        local_lease_drop(lease);
        report_holder(lease, job, REASON_RENEWAL_REFUSED);
        break;
    case LOCK_FILE_SAME:
        if (job->request.raise_token) {
            raise_token(lease, job);
        } else {
            grant_yes(lease, job);
        }
        break;
    }
}

/* Writes the clean mark, but only if the record is certain to be this grant's. */
static bool write_mark(const struct local_lease *lease, struct local_lease_job *job) {
    bool same_grant = job->request.token == lease->token && lease->minted == lease->token;
    if (!job->request.clean || !same_grant) {
        return false;
    }
    int folder = directory_open(lease->directory, false, &job->note);
    if (folder < 0) {
        return false;
    }
    bool written = write_record(lease, folder, lease->token, true, &job->note);
    close(folder);
    return written;
}

static void release(struct local_lease *lease, struct local_lease_job *job) {
    struct problem problem;
    enum lock_file_match match = LOCK_FILE_SAME;
    if (is_ours(lease, job)) {
        match = lock_file_match(lease->directory->folder, lease->election, lease->id, &problem);
    }
    if (!is_ours(lease, job) || match == LOCK_FILE_REPLACED) {
        if (match == LOCK_FILE_REPLACED) {
            local_lease_drop(lease); /* the record may belong to the holder of the new file */
        }
        report_holder(lease, job, REASON_RENEWAL_REFUSED);
        return;
    }
    /* Without the mark the lock is still released, but the next holder has to wait. */
    bool marked = match == LOCK_FILE_SAME && write_mark(lease, job);
    job->seen = lease->id;
    grant_yes(lease, job);
    lock_file_unlock(lease->fd, marked);
    lease->fd = -1;
}

void local_lease_run_job(struct local_lease *lease, struct local_lease_job *job) {
    struct store_reply *reply = &job->event.reply;
    reply->sent = clock_now(); /* before any file operation */
    if (lease->directory->in_pod) {
        reply->warnings |= WARNING_LOCAL_STORE_IN_A_POD;
    }
    if (job->request.op == OP_ACQUIRE) {
        acquire(lease, job);
    } else if (job->request.op == OP_RENEW) {
        renew(lease, job);
    } else {
        assert(job->request.op == OP_RELEASE);
        release(lease, job);
    }
}
