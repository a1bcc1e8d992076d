#ifndef GAVEL_TESTS_VANISH_H
#define GAVEL_TESTS_VANISH_H

#include "callers_kit.h"

/* The parts of test_vanish.c. Requests are written as in callers_kit.h. */

struct request {
    enum node_name to;
    const char *text; /* NULL: none */
};

/* Once the caller is gone, this request must get this reply, or something is still held. */
struct probe {
    const char *request, *reply;
};

struct command {
    struct request request;
    struct request before;   /* another caller has completed this, and stays connected */
    const char *then;        /* ... or has gone on to complete this; may be NULL */
    struct request contrary; /* another caller may send this meanwhile */
    struct {
        const char *after, *text; /* it sends the text at the first reply that starts like this */
    } next[2];
    /* The caller must have vanished before replies with each of these texts, so that the test
     * notices if it no longer gets there. With none, the request must be answered at once. */
    const char *replies[6];
    bool endless; /* it has no last reply */
    const struct probe *probe;
};
extern const struct command commands[];
extern const size_t command_count;

/* Fails unless each verb, and each method of each route, has a command. */
void commands_check_complete(const char *directory);

enum trouble {
    TROUBLE_NONE,
    TROUBLE_CONTRARY,
    TROUBLE_STORE_FROZEN,
    TROUBLE_OTHER_FROZEN, /* the other replica's sidecar */
    TROUBLE_DRAIN,
    TROUBLES,
};

/* The first of these that is reached. Zeroed, it is just before the request is sent. */
struct moment {
    unsigned replies; /* so many have been written, counting "held" and "resumed" */
    int64_t after_ns; /* since the request */
};

constexpr int SCENE_TROUBLES = 2;
struct scene {
    const struct command *command;
    uint64_t seed;
    int64_t delay_ns; /* of the request, which shifts it against the sidecars' timers */
    bool swapped;     /* requests for "a" go to "b", and the other way round */
    struct {
        enum trouble kind;
        struct moment moment;
    } troubles[SCENE_TROUBLES];
};

/* When and how the caller vanishes. */
struct departure {
    struct moment moment; /* it vanishes just before the reply that follows moment.replies */
    enum farewell farewell;
};

constexpr int REPLIES_MAX = 256;
struct transcript {
    bool held;
    bool vanished;
    size_t count;
    struct {
        int64_t after_ns;
        char text[200];
    } replies[REPLIES_MAX];
};

/* Plays the scene on new sidecars, and checks what is left. `departure` is NULL if the caller stays
 * for all replies. */
void scene_play(const struct scene *scene, const struct departure *departure, const char *directory,
                bool traced, struct transcript *transcript);

#endif
