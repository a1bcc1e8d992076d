#include "store/local/local.h"

#include "base/log.h"
#include "base/memory.h"
#include "store/local/lease.h"
#include "store/local/table_file.h"
#include "store/local/watch.h"
#include "store/local/worker.h"

#include <assert.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t POLL_NS = NS_PER_S; /* a fallback, the watch is faster */
constexpr int LOG_EVERY_MS = 60000;
/* The kernel frees a lock just after inotify reports the close. The second WAKE is for the rare
 * case that this takes longer. */
constexpr int64_t WAKE_DELAY_NS = 3 * NS_PER_MS;
constexpr int64_t SECOND_WAKE_NS = 20 * NS_PER_MS;

/* One election. While `job_running`, the thread pool owns `lease` and `job`. */
struct slot {
    struct local_store *store;
    size_t election;
    struct local_lease lease;
    struct lock_file_id seen; /* the last known lock file; zeros: none yet */

    struct local_worker worker;
    bool job_running;
    struct local_lease_job job;

    struct timer wake; /* sends the next WAKE */
    bool wake_clean;
    unsigned wakes_left;
};

struct local_store {
    struct store base;
    struct directory directory;
    struct slot *slots; /* one for each election */
    struct local_worker batches, steps;
    struct watch watch; /* of DIR/NS */
    struct log_limit problem_limit;
};

static void log_note(struct local_store *store, const struct slot *slot) {
    uint64_t suppressed;
    if (slot->job.note.text[0] != '\0' &&
        log_allow(&store->problem_limit, LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "store-file", LOG_TEXT("election", slot->lease.election),
                  LOG_TEXT("text", slot->job.note.text), LOG_NUMBER("suppressed", suppressed));
    }
}

static void prepare_job(struct local_worker *worker, const struct store_call *call) {
    struct slot *slot = worker->context;
    slot->job = (struct local_lease_job){.request = call->request};
    slot->job_running = true;
}

static void run_job(struct local_worker *worker) {
    struct slot *slot = worker->context;
    local_lease_run_job(&slot->lease, &slot->job);
}

static void finish_job(struct local_worker *worker, struct store_call *call) {
    struct slot *slot = worker->context;
    struct local_store *store = slot->store;
    if (store->base.handles.closing) {
        local_lease_drop(&slot->lease);
        return;
    }
    watch_read(&store->watch); /* while wake() can still ignore the events of this job */
    slot->job_running = false;
    if (slot->lease.fd >= 0) {
        timer_stop(&slot->wake); /* the lock is ours */
    }
    log_note(store, slot);
    if (slot->job.seen.inode != 0) {
        slot->seen = slot->job.seen;
    }
    if (call != nullptr) {
        (void)store_complete(call, &slot->job.event);
    }
}

static const struct local_job_ops lease_job = {
    .prepare = prepare_job, .run = run_job, .finish = finish_job};

static void local_start(struct store *base, struct store_call *call) {
    struct local_store *store = (struct local_store *)base;
    if (call->kind == CALL_LEASE) {
        local_worker_start(&store->slots[call->request.election].worker, call);
    } else {
        local_worker_start(call->kind == CALL_RECORDS ? &store->batches : &store->steps, call);
    }
}

/* NULL if the file is not a lock file of ours. */
static struct slot *find_slot(struct local_store *store, const char *file) {
    size_t length = strlen(file);
    size_t suffix = sizeof ".lock" - 1;
    if (length <= suffix || strcmp(file + length - suffix, ".lock") != 0) {
        return nullptr;
    }
    length -= suffix;
    for (size_t i = 0; i < store->base.setup.election_count; i++) {
        const char *name = store->slots[i].lease.election;
        if (strncmp(name, file, length) == 0 && name[length] == '\0') {
            return &store->slots[i];
        }
    }
    return nullptr;
}

static void on_wake(struct timer *timer) {
    struct slot *slot = timer->context;
    struct local_store *store = slot->store;
    struct store_event event = {
        .type = STORE_WAKE, .election = slot->election, .clean = slot->wake_clean};
    assert(slot->wakes_left > 0);
    if (--slot->wakes_left > 0) {
        timer_start_after(timer, SECOND_WAKE_NS);
    }
    store->base.setup.on_event(store->base.setup.context, &event);
}

/* Sends WAKEs from a timer, because callbacks of the watch must not close the store. */
static void wake(struct slot *slot, bool clean, int64_t after_ns, unsigned count) {
    bool releasing = slot->job_running && slot->job.request.op == OP_RELEASE;
    bool holding = !slot->job_running && slot->lease.fd >= 0;
    if (releasing || holding) {
        return;
    }
    bool more_due = slot->wake.due_ns != NEVER_NS && slot->wakes_left > count;
    slot->wake_clean = clean;
    slot->wakes_left = more_due ? slot->wakes_left : count;
    timer_start_after(&slot->wake, after_ns);
}

static void on_watch_event(void *context, const char *file, enum watch_event event) {
    struct local_store *store = context;
    uint64_t session = event == WATCH_CLOSED ? table_file_woken_session(file) : 0;
    bool turn = session != 0 || event == WATCH_MISSED ||
                (event == WATCH_TOUCHED && strcmp(file, TABLE_FOLDER) == 0);
    if (turn && store->base.setup.on_lock_turn != nullptr) {
        store->base.setup.on_lock_turn(store->base.setup.context, session, nullptr);
    }
    if (event == WATCH_MISSED || event == WATCH_UNAVAILABLE) {
        unsigned count = event == WATCH_MISSED ? 2 : 1;
        for (size_t i = 0; i < store->base.setup.election_count; i++) {
            wake(&store->slots[i], true, 0, count); /* there may have been a clean mark */
        }
        return;
    }
    struct slot *slot = find_slot(store, file);
    if (slot == nullptr) {
        return;
    }
    if (event == WATCH_TOUCHED) {
        wake(slot, true, 0, 2); /* lock_file_unlock() touches the file after unlocking it */
    } else if (slot->wake.due_ns != NEVER_NS && slot->wake_clean) {
        slot->wakes_left = 2; /* usually the close that follows a touch */
    } else {
        wake(slot, false, WAKE_DELAY_NS, 2);
    }
}

static bool local_claims(const char *url) {
    return strncmp(url, DIRECTORY_SCHEME, sizeof DIRECTORY_SCHEME - 1) == 0;
}

static struct local_worker new_worker(struct local_store *store, const struct local_job_ops *ops,
                                      void *context) {
    return (struct local_worker){
        .ops = ops, .store = &store->base, .directory = &store->directory, .context = context};
}

static struct store *local_open(const struct store_setup *setup, struct error *error) {
    for (size_t i = 0; i < setup->election_count; i++) {
        if (!directory_name_valid(setup->elections[i])) {
            error_set(error, "local store: the election's name is not a valid file name");
            return nullptr;
        }
    }
    struct local_store *store = memory_zeroed(1, sizeof *store);
    if (!directory_init(&store->directory, setup->access.url, setup->namespace_, !setup->guest,
                        error)) {
        free(store);
        return nullptr;
    }
    store_init(&store->base, &local_store_type, setup);
    store->slots = memory_zeroed(setup->election_count, sizeof *store->slots);
    for (size_t i = 0; i < setup->election_count; i++) {
        struct slot *slot = &store->slots[i];
        slot->store = store;
        slot->election = i;
        local_lease_init(&slot->lease, &store->directory, &store->base.setup, setup->elections[i]);
        slot->worker = new_worker(store, &lease_job, slot);
        timer_init(&slot->wake, setup->loop, &store->base.handles, on_wake, slot);
    }
    store->batches = new_worker(store, &local_batch_job, nullptr);
    store->steps = new_worker(store, &local_step_job, &store->watch);
    watch_init(&store->watch, setup->loop, &store->base.handles, store->directory.folder,
               on_watch_event, store);
    return &store->base;
}

static void local_lock_space(const struct store *base, size_t election, char *text, size_t size) {
    const struct local_store *store = (const struct local_store *)base;
    assert(election < store->base.setup.election_count);
    const struct slot *slot = &store->slots[election];
    if (slot->seen.inode == 0) {
        text[0] = '\0';
        return;
    }
    snprintf(text, size, "%jx:%ju%s/%s.lock", (uintmax_t)slot->seen.device,
             (uintmax_t)slot->seen.inode, store->directory.folder, slot->lease.election);
}

/* Frees all locks before it returns, except those of running jobs. They are freed when the job
 * ends. */
static void local_close(struct store *base) {
    struct local_store *store = (struct local_store *)base;
    for (size_t i = 0; i < store->base.setup.election_count; i++) {
        struct slot *slot = &store->slots[i];
        local_worker_abandon(&slot->worker);
        if (!slot->job_running) {
            local_lease_drop(&slot->lease);
        }
        timer_close(&slot->wake);
    }
    local_worker_abandon(&store->batches);
    local_worker_abandon(&store->steps);
    watch_close(&store->watch);
}

static void local_free(struct store *base) {
    struct local_store *store = (struct local_store *)base;
    directory_finish(&store->directory);
    free(store->slots);
    free(store);
}

static bool local_parse(const char *url, struct store_url *parsed, struct error *error) {
    memset(parsed, 0, sizeof *parsed);
    snprintf(parsed->shown, sizeof parsed->shown, "%s", url);
    return directory_check(url, error);
}

static bool local_reload(struct store *base, const struct store_access *access,
                         struct error *error) {
    struct local_store *store = (struct local_store *)base;
    if (strcmp(store->base.setup.access.url, access->url) != 0) {
        error_set(
            error,
            "names another folder, which has other leases and locks; restart gavel to use it");
        return false;
    }
    store->base.setup.access = *access;
    return true;
}

static const struct store_ops ops = {
    .start = local_start,
    .reload = local_reload,
    .lock_space = local_lock_space,
    .close = local_close,
    .free = local_free,
};

const struct store_type local_store_type = {
    .kind = "local",
    .url_form = "local:DIR",
    .poll_ns = POLL_NS,
    .one_server = true,
    .on_exit = STORE_EXIT_FREE,
    .no_user = "has no effect on a local store; omit it",
    .claims = local_claims,
    .parse = local_parse,
    .open = local_open,
    .ops = &ops,
};
