#include "store/local/local.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "store/local/batches.h"
#include "store/local/lock.h"
#include "store/local/steps.h"
#include "store/local/watch.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define POLL_NS NS_PER_S /* a fallback, the watch is faster */
#define LOG_EVERY_MS 60000
/* The kernel frees a lock just after inotify reports the close. The second WAKE is for the rare
 * case that this takes longer. */
#define WAKE_DELAY_NS (3 * NS_PER_MS)
#define SECOND_WAKE_NS (20 * NS_PER_MS)

/*
 * One election. While `job_running`, a job in the thread pool owns `lock` and `job`. A request that
 * times out leaves its job running, and the next request waits for that job.
 */
struct slot {
    struct local_store *store;
    size_t election;
    struct lock lock;
    struct lock_file_id seen; /* the last known lock file; zeros: none yet */

    bool pending;   /* a request is in flight */
    bool answering; /* the running job belongs to that request */
    struct store_request request;
    struct instant called;
    struct timer timeout;

    bool job_running;
    struct lock_job job;
    uv_work_t work;

    struct timer wake; /* sends the next WAKE */
    bool wake_clean;
    unsigned wakes_left;
};

struct local_store {
    struct store store;
    struct store_setup setup;
    struct directory directory;
    struct slot *slots; /* one for each election */
    struct local_batches batches;
    struct local_steps steps;
    struct watch watch; /* of DIR/NS */
    struct log_limit problem_limit;

    struct open_handles handles; /* and running jobs */
    void (*closed)(void *context);
    void *closed_context;
};

static void on_empty(void *context) {
    struct local_store *store = context;
    void (*closed)(void *) = store->closed;
    void *closed_context = store->closed_context;
    directory_finish(&store->directory);
    free(store->slots);
    free(store);
    closed(closed_context);
}

/* Answers the request in flight. The callback may close the store or make a new request. */
static void send_event(struct slot *slot, const struct store_event *event) {
    struct local_store *store = slot->store;
    assert(slot->pending && !store->handles.closing);
    slot->pending = false;
    slot->answering = false;
    timer_stop(&slot->timeout);
    store_status_reply(store->setup.status, slot->election, event);
    slot->request.done(slot->request.context, event);
}

static void log_note(struct local_store *store, const struct slot *slot) {
    uint64_t suppressed;
    if (slot->job.note.text[0] != '\0' &&
        log_allow(&store->problem_limit, LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "store-file", LOG_TEXT("election", slot->lock.election),
                  LOG_TEXT("text", slot->job.note.text), LOG_NUMBER("suppressed", suppressed));
    }
}

static void run_job(struct slot *slot);

static void on_job(uv_work_t *work) {
    struct slot *slot = work->data;
    lock_run_job(&slot->lock, &slot->job);
}

static void on_job_done(uv_work_t *work, int status) {
    struct slot *slot = work->data;
    struct local_store *store = slot->store;

    if (!store->handles.closing) {
        watch_read(&store->watch); /* while wake() can still ignore the events of this job */
    }
    slot->job_running = false;
    if (slot->lock.fd >= 0) {
        timer_stop(&slot->wake); /* the lock is ours */
    }
    if (store->handles.closing) {
        lock_drop(&slot->lock);
        handles_remove(&store->handles);
        return;
    }
    handles_remove(&store->handles);
    if (status == 0) {
        log_note(store, slot);
        if (slot->job.seen.inode != 0) {
            slot->seen = slot->job.seen;
        }
        if (slot->answering) {
            struct store_event event = slot->job.event; /* the callback may start a new job */
            send_event(slot, &event);
        }
    }
    if (slot->pending && !slot->job_running && !store->handles.closing) {
        run_job(slot); /* the request was waiting for this abandoned job */
    }
}

static void run_job(struct slot *slot) {
    assert(slot->pending && !slot->job_running);
    memset(&slot->job, 0, sizeof slot->job);
    slot->job.request = slot->request;
    slot->job.event = (struct store_event){
        .type = STORE_REPLY, .op = slot->request.op, .election = slot->request.election};
    slot->answering = true;
    slot->job_running = true;
    handles_add(&slot->store->handles);
    slot->work.data = slot;
    int status = uv_queue_work(slot->store->setup.loop, &slot->work, on_job, on_job_done);
    assert(status == 0);
}

static void on_timeout(struct timer *timer) {
    struct slot *slot = timer->context;
    struct store_event event = {
        .type = STORE_REPLY, .op = slot->request.op, .election = slot->request.election};

    event.reply.reason = REASON_STORE_UNREACHABLE;
    event.reply.sent = slot->called;
    snprintf(event.text, sizeof event.text,
             "no response from the disk within %" PRId64 " ms: %.100s",
             slot->request.timeout_ns / NS_PER_MS, slot->store->directory.folder);
    if (slot->job_running) {
        (void)uv_cancel((uv_req_t *)&slot->work); /* no effect if it has started */
    }
    send_event(slot, &event);
}

static void local_submit(struct store *base, const struct store_request *request) {
    struct local_store *store = (struct local_store *)base;
    assert(request->election < store->setup.election_count && !store->handles.closing);
    struct slot *slot = &store->slots[request->election];
    assert(!slot->pending);
    slot->pending = true;
    slot->request = *request;
    slot->called = clock_now();
    timer_start_after(&slot->timeout, request->timeout_ns);
    if (!slot->job_running) {
        run_job(slot);
    }
}

static void local_submit_batch(struct store *base, struct store_batch *batch) {
    local_batches_submit(&((struct local_store *)base)->batches, batch);
}

static void local_submit_lock_step(struct store *base, struct lock_step *step) {
    local_steps_submit(&((struct local_store *)base)->steps, step);
}

/* NULL if the file is not a lock file of ours. */
static struct slot *find_slot(struct local_store *store, const char *file) {
    size_t length = strlen(file);
    size_t suffix = sizeof ".lock" - 1;
    if (length <= suffix || strcmp(file + length - suffix, ".lock") != 0) {
        return NULL;
    }
    length -= suffix;
    for (size_t i = 0; i < store->setup.election_count; i++) {
        const char *name = store->slots[i].lock.election;
        if (strncmp(name, file, length) == 0 && name[length] == '\0') {
            return &store->slots[i];
        }
    }
    return NULL;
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
    store->setup.on_event(store->setup.context, &event);
}

/* Sends WAKEs from a timer, because callbacks of the watch must not close the store. */
static void wake(struct slot *slot, bool clean, int64_t after_ns, unsigned count) {
    bool releasing = slot->job_running && slot->job.request.op == OP_RELEASE;
    bool holding = !slot->job_running && slot->lock.fd >= 0;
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
    bool turn =
        event == WATCH_MISSED || (event == WATCH_TOUCHED && strcmp(file, TABLE_FOLDER) == 0);
    if (turn && store->setup.on_lock_turn != NULL) {
        store->setup.on_lock_turn(store->setup.context, 0, NULL);
    }
    if (event == WATCH_MISSED || event == WATCH_UNAVAILABLE) {
        unsigned count = event == WATCH_MISSED ? 2 : 1;
        for (size_t i = 0; i < store->setup.election_count; i++) {
            wake(&store->slots[i], true, 0, count); /* there may have been a clean mark */
        }
        return;
    }
    struct slot *slot = find_slot(store, file);
    if (slot == NULL) {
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

static struct store *local_open(const struct store_setup *setup, struct error *error) {
    for (size_t i = 0; i < setup->election_count; i++) {
        if (!directory_name_valid(setup->elections[i])) {
            error_set(error, "local store: the election's name is not a valid file name");
            return NULL;
        }
    }
    struct local_store *store = memory_zeroed(1, sizeof *store);
    if (!directory_init(&store->directory, setup->access.url, setup->namespace_, !setup->guest,
                        error)) {
        free(store);
        return NULL;
    }
    store->store.ops = &local_store_ops;
    store->setup = *setup;
    store->handles = (struct open_handles){.empty = on_empty, .context = store};
    store->slots = memory_zeroed(setup->election_count, sizeof *store->slots);
    for (size_t i = 0; i < setup->election_count; i++) {
        struct slot *slot = &store->slots[i];
        slot->store = store;
        slot->election = i;
        lock_init(&slot->lock, &store->directory, &store->setup, setup->elections[i]);
        timer_init(&slot->timeout, setup->loop, &store->handles, on_timeout, slot);
        slot->timeout.input_first = true;
        timer_init(&slot->wake, setup->loop, &store->handles, on_wake, slot);
    }
    local_batches_init(&store->batches, &store->setup, &store->directory, &store->handles);
    local_steps_init(&store->steps, &store->setup, &store->directory, &store->watch,
                     &store->handles);
    watch_init(&store->watch, setup->loop, &store->handles, store->directory.folder, on_watch_event,
               store);
    return &store->store;
}

static void local_lock_space(const struct store *base, size_t election, char *text, size_t size) {
    const struct local_store *store = (const struct local_store *)base;
    assert(election < store->setup.election_count);
    const struct slot *slot = &store->slots[election];
    if (slot->seen.inode == 0) {
        text[0] = '\0';
        return;
    }
    snprintf(text, size, "%jx:%ju%s/%s.lock", (uintmax_t)slot->seen.device,
             (uintmax_t)slot->seen.inode, store->directory.folder, slot->lock.election);
}

/* Frees all locks before it returns, except those of running jobs. They are freed when the job
 * ends. */
static void local_close(struct store *base, void (*closed)(void *context), void *context) {
    struct local_store *store = (struct local_store *)base;
    assert(!store->handles.closing);
    store->handles.closing = true;
    store->closed = closed;
    store->closed_context = context;
    for (size_t i = 0; i < store->setup.election_count; i++) {
        struct slot *slot = &store->slots[i];
        if (slot->job_running) {
            (void)uv_cancel((uv_req_t *)&slot->work);
        } else {
            lock_drop(&slot->lock);
        }
        timer_close(&slot->timeout);
        timer_close(&slot->wake);
    }
    local_batches_close(&store->batches);
    local_steps_close(&store->steps);
    watch_close(&store->watch);
}

static bool local_parse(const char *url, struct store_url *parsed, struct error *error) {
    memset(parsed, 0, sizeof *parsed);
    (void)snprintf(parsed->shown, sizeof parsed->shown, "%s", url);
    return directory_check(url, error);
}

static bool local_reload(struct store *base, const struct store_access *access,
                         struct error *error) {
    struct local_store *store = (struct local_store *)base;
    if (strcmp(store->setup.access.url, access->url) != 0) {
        error_set(error, "names another folder, which has other locks; restart gavel to use it");
        return false;
    }
    store->setup.access = *access;
    return true;
}

const struct store_ops local_store_ops = {
    .kind = "local",
    .url_form = "local:DIR",
    .poll_ns = POLL_NS,
    .one_server = true,
    .on_exit = STORE_EXIT_FREE,
    .no_user = "has no effect on a local store; omit it",
    .claims = local_claims,
    .parse = local_parse,
    .open = local_open,
    .submit = local_submit,
    .submit_batch = local_submit_batch,
    .submit_lock_step = local_submit_lock_step,
    .reload = local_reload,
    .lock_space = local_lock_space,
    .close = local_close,
};
