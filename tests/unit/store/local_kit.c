#include "local_kit.h"

#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int local_kit_setup(void **state) {
    struct local_kit *kit = calloc(1, sizeof *kit);
    struct error error = {""};
    static const char *const names[] = {"one", "two"};

    assert_non_null(kit);
    snprintf(kit->top, sizeof kit->top, "/tmp/gavel-local-XXXXXX");
    assert_non_null(mkdtemp(kit->top));
    snprintf(kit->url, sizeof kit->url, "local:%s/locks", kit->top);
    if (!directory_init(&kit->directory, kit->url, "default", true, &error)) {
        fail_msg("%s", error.text);
    }
    for (size_t i = 0; i < 2; i++) {
        kit->setups[i] = (struct store_setup){.identity = names[i], .ttl_ns = KIT_TTL_NS};
        local_lease_init(&kit->leases[i], &kit->directory, &kit->setups[i], "a");
    }
    *state = kit;
    return 0;
}

static int remove_one(const char *path, const struct stat *, int, struct FTW *) {
    return remove(path);
}

int local_kit_teardown(void **state) {
    struct local_kit *kit = *state;
    local_lease_drop(&kit->leases[0]);
    local_lease_drop(&kit->leases[1]);
    directory_finish(&kit->directory);
    nftw(kit->top, remove_one, 16, FTW_DEPTH | FTW_PHYS);
    free(kit);
    return 0;
}

struct store_request kit_request(unsigned nonce) {
    struct store_request request = {.take = true, .timeout_ns = NS_PER_S};
    memcpy(request.nonce, &nonce, sizeof nonce);
    return request;
}

struct local_lease_job kit_do(struct local_lease *lease, enum store_op op,
                              struct store_request request) {
    struct local_lease_job job = {.request = request};
    job.request.op = op;
    local_lease_run_job(lease, &job);
    return job;
}

void kit_expect(const struct local_lease_job *job, enum outcome outcome) {
    if (job->event.reply.outcome != outcome) {
        fail_msg("the reply is %d (%s), expected %d", (int)job->event.reply.outcome,
                 job->event.text, (int)outcome);
    }
}

struct local_lease_job kit_acquire(struct local_lease *lease, unsigned nonce) {
    struct local_lease_job job = kit_do(lease, OP_ACQUIRE, kit_request(nonce));
    kit_expect(&job, OUTCOME_YES);
    return job;
}

struct local_lease_job kit_release(struct local_lease *lease, unsigned nonce) {
    struct store_request request = kit_request(nonce);
    request.clean = true;
    request.token = lease->token;
    struct local_lease_job job = kit_do(lease, OP_RELEASE, request);
    kit_expect(&job, OUTCOME_YES);
    return job;
}

const char *kit_path(const struct local_kit *kit, const char *name) {
    static char path[256];
    snprintf(path, sizeof path, "%s/locks/default/%s", kit->top, name);
    return path;
}

void kit_write(const struct local_kit *kit, const char *name, const char *text, size_t length) {
    int fd = open(kit_path(kit, name), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, length), length);
    close(fd);
}

struct record kit_record(const struct local_kit *kit) {
    struct record record;
    struct problem problem = {""};
    int folder = open(kit_path(kit, ""), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(folder >= 0);
    struct directory_files files = {folder, kit->directory.folder, "a"};
    enum record_result found = record_read(&files, &record, &problem);
    close(folder);
    if (found != RECORD_READ) {
        fail_msg("no record: %s", problem.text);
    }
    return record;
}
