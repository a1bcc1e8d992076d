#include "contract.h"

#include "store/local/local.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* To simulate a hung disk, blocked jobs fill libuv's thread pool. */
#define POOL_THREADS "2"
constexpr int BLOCKERS = 2;

struct test_folder {
    char dir[128];
    uv_mutex_t mutex;
    uv_cond_t changed;
    unsigned blocking;
    bool frozen;
    uv_work_t blockers[BLOCKERS];
};

static bool start(struct contract_space *space, char *why, size_t why_size) {
    struct test_folder *test_folder = calloc(1, sizeof *test_folder);
    const char *top = getenv("TMPDIR");
    if (test_folder == nullptr) {
        abort();
    }
    setenv("UV_THREADPOOL_SIZE", POOL_THREADS, 1); /* libuv reads it with the first job */
    snprintf(test_folder->dir, sizeof test_folder->dir, "%.100s/gavel-XXXXXX",
             top != nullptr ? top : "/tmp");
    if (mkdtemp(test_folder->dir) == nullptr) {
        snprintf(why, why_size, "cannot create a folder: %s", test_folder->dir);
        free(test_folder);
        return false;
    }
    uv_mutex_init(&test_folder->mutex);
    uv_cond_init(&test_folder->changed);
    /* The store creates the last folder. */
    snprintf(space->url, sizeof space->url, "local:%s/locks", test_folder->dir);
    space->data = test_folder;
    return true;
}

static int remove_one(const char *path, const struct stat *, int, struct FTW *) {
    return remove(path);
}

static void stop(struct contract_space *space) {
    struct test_folder *test_folder = space->data;
    nftw(test_folder->dir, remove_one, 16, FTW_DEPTH | FTW_PHYS);
    uv_cond_destroy(&test_folder->changed);
    uv_mutex_destroy(&test_folder->mutex);
    free(test_folder);
}

static void block(uv_work_t *work) {
    struct test_folder *test_folder = work->data;
    uv_mutex_lock(&test_folder->mutex);
    test_folder->blocking++;
    uv_cond_broadcast(&test_folder->changed);
    while (test_folder->frozen) {
        uv_cond_wait(&test_folder->changed, &test_folder->mutex);
    }
    test_folder->blocking--;
    uv_cond_broadcast(&test_folder->changed);
    uv_mutex_unlock(&test_folder->mutex);
}

static void blocked(uv_work_t *, int) {
}

static void freeze(struct contract_space *space) {
    struct test_folder *test_folder = space->data;
    test_folder->frozen = true;
    for (size_t i = 0; i < BLOCKERS; i++) {
        test_folder->blockers[i].data = test_folder;
        uv_queue_work(space->loop, &test_folder->blockers[i], block, blocked);
    }
    uv_mutex_lock(&test_folder->mutex);
    while (test_folder->blocking < BLOCKERS) {
        uv_cond_wait(&test_folder->changed, &test_folder->mutex);
    }
    uv_mutex_unlock(&test_folder->mutex);
}

static void thaw(struct contract_space *space) {
    struct test_folder *test_folder = space->data;
    uv_mutex_lock(&test_folder->mutex);
    test_folder->frozen = false;
    uv_cond_broadcast(&test_folder->changed);
    while (test_folder->blocking > 0) {
        uv_cond_wait(&test_folder->changed, &test_folder->mutex);
    }
    uv_mutex_unlock(&test_folder->mutex);
}

static void damage(struct contract_space *space, const char *namespace_, const char *election,
                   const char *record) {
    const struct test_folder *test_folder = space->data;
    char path[400];
    snprintf(path, sizeof path, "%s/locks/%s/%s.jobs/%s", test_folder->dir, namespace_, election,
             record);
    FILE *file = fopen(path, "w");
    if (file == nullptr) {
        abort();
    }
    fprintf(file, "%0*d\n", STORE_RECORD_TEXT_MAX + 1, 0);
    fclose(file);
}

const struct contract_subject contract_subject = {
    .name = "local",
    .type = &local_store_type,
    .start = start,
    .stop = stop,
    .freeze = freeze,
    .thaw = thaw,
    .damage = damage,
    .wakes = true,
    .frees_on_close = true,
    .reports_since = true,
};
