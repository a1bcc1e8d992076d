/* The program of ../table.py for C: ordinary SOCKET ELECTION */

#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "gavel.h"

#define NS_PER_S INT64_C(1000000000)
#define SLEEPY_MS 3000

static struct gavel *client;
static const char *election;
static const char *kind;
static int pause_ms;
static _Atomic uint64_t flag;

static bool is_kind(const char *name) {
    return strcmp(kind, name) == 0;
}

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * NS_PER_S + now.tv_nsec;
}

static void say_at(const char *word, uint64_t token, int64_t at_ns) {
    dprintf(STDOUT_FILENO, "%s %" PRId64 " %" PRIu64 "\n", word, at_ns, token);
}

static void say(const char *word, uint64_t token) {
    say_at(word, token, now_ns());
}

static void wait_for_line(void) {
    getchar();
}

/* `leadership` is NULL in a program with a flag. */
static void work_once(struct gavel_leadership *leadership) {
    int64_t at_ns = now_ns();
    uint64_t token = flag;
    if (leadership != NULL && !gavel_leadership_cancelled(leadership)) {
        token = gavel_leadership_token(leadership);
    }
    if (token != 0) {
        say_at("work", token, at_ns);
    }
    poll(NULL, 0, pause_ms);
}

static int job_work(uint64_t token, void *context) {
    (void)token;
    (void)context;
    return 0;
}

static int lock_work(struct gavel_grant *grant, void *context) {
    (void)grant;
    (void)context;
    say("called", 0);
    return 0;
}

static void changed(void *context, bool leader, uint64_t token) {
    static bool is_first_yes = true;
    if (is_kind("slow") && leader && is_first_yes) {
        is_first_yes = false;
        say("entered", 0);
        wait_for_line();
    }
    if (is_kind("sleepy")) {
        poll(NULL, 0, SLEEPY_MS);
    }
    flag = token;
    say(leader ? "yes" : "no", token);
    if (leader && is_kind("calls")) {
        struct gavel_holder holder;
        struct gavel_job job = {.name = election, .once_per_ns = 60 * NS_PER_S};
        struct gavel_lock lock = {.name = election};
        gavel_token(client);
        gavel_holder(client, &holder);
        gavel_job(client, &job, job_work, context);
        gavel_lock(client, &lock, lock_work, context);
    }
}

static void end_run(void *context, bool leader, uint64_t token) {
    (void)context;
    (void)token;
    if (!leader) {
        return;
    }
    wait_for_line();
    if (is_kind("close")) {
        gavel_stop(client);
    } else {
        gavel_detach(client);
    }
}

static int work(struct gavel_leadership *leadership, void *context) {
    (void)context;
    say("yes", gavel_leadership_token(leadership));
    while (!gavel_leadership_cancelled(leadership)) {
        work_once(leadership);
    }
    say("no", 0);
    return 0;
}

static void *stop_at_signal(void *signals) {
    int number = 0;
    sigwait(signals, &number);
    gavel_stop(client);
    return NULL;
}

static int run_until_signal(void) {
    sigset_t signals;
    pthread_t thread;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    if (pthread_sigmask(SIG_BLOCK, &signals, NULL) != 0 ||
        pthread_create(&thread, NULL, stop_at_signal, &signals) != 0) {
        return 1;
    }
    gavel_run(client, work, NULL);
    return pthread_join(thread, NULL);
}

int main(int argc, char **argv) {
    const char *pause_text = getenv("PAUSE_MS");
    kind = getenv("KIND");
    if (argc != 3 || kind == NULL || pause_text == NULL) {
        return 1;
    }
    election = argv[2];
    pause_ms = (int)strtol(pause_text, NULL, 10);
    say("ready", 0);
    wait_for_line();
    client = gavel_create(argv[1], election);
    if (client == NULL) {
        return 1;
    }
    int status = 0;
    if (is_kind("run")) {
        status = run_until_signal();
    } else if (is_kind("close") || is_kind("detach")) {
        gavel_on_change(client, end_run, NULL);
        gavel_run(client, work, NULL);
    } else {
        gavel_on_change(client, changed, NULL);
        for (;;) {
            work_once(NULL);
        }
    }
    gavel_destroy(client);
    return status;
}
