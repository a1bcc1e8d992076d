#include "kit_server.h"

#include "kit/served.h"

static struct served server;
static int64_t skipped_ns;

/* Linked with --wrap=clock_now. */
struct instant __real_clock_now(void);
struct instant __wrap_clock_now(void);

struct instant __wrap_clock_now(void) {
    struct instant now = __real_clock_now();
    now.boot_ns += skipped_ns;
    return now;
}

void kit_skip_time(int64_t time_ns) {
    skipped_ns += time_ns;
}

bool kit_server_start(struct contract_space *space, char *why, size_t why_size) {
    bool started = served_start(&server, contract_subject.name, nullptr);
    snprintf(space->url, sizeof space->url, "%s", server.url);
    snprintf(why, why_size, "%s", server.why);
    return started;
}

void kit_server_stop(struct contract_space *) {
    served_stop(&server);
}

void kit_server_freeze(struct contract_space *) {
    served_command(&server, "freeze");
}

void kit_server_thaw(struct contract_space *) {
    served_command(&server, "thaw");
}

void kit_server_disconnect(struct contract_space *) {
    served_command(&server, "disconnect");
}

void kit_server_damage(struct contract_space *, const char *namespace_, const char *election,
                       const char *record) {
    served_command(&server, "damage %s %s %s", namespace_, election, record);
}

void kit_server_touch(struct contract_space *, const char *namespace_, const char *election) {
    served_command(&server, "touch %s %s", namespace_, election);
}
