#include "base/minmax.h"
#include "kit/example_server.h"
#include "vanish.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

constexpr int64_t ENDLESS_NS = 25 * NS_PER_S;  /* enough to lose a lease, or to drain */
constexpr int64_t DEADLINE_NS = 90 * NS_PER_S; /* later than that of any command */
constexpr int64_t RECOVERY_NS = 150 * NS_PER_S;

struct play {
    const struct scene *scene;
    const struct departure *departure;
    struct transcript *transcript;
    struct caller caller, before, contrary;
    int64_t sent_ns;
    bool troubled[SCENE_TROUBLES];
    size_t next; /* in command->next */
};

static bool starts_with(const char *text, const char *start) {
    return strncmp(text, start, strlen(start)) == 0;
}

static struct node *node_for(const struct play *play, enum node_name name) {
    return &nodes[play->scene->swapped && name != NODE_GUEST ? NODE_A + NODE_B - name : name];
}

static void run_for(int64_t length_ns) {
    int64_t until_ns = sidecars_now_ns() + length_ns;
    while (sidecars_turn(until_ns) || sidecars_now_ns() < until_ns) {
    }
}

/* Waits for a reply that is more than news of progress. */
static void await_reply(struct caller *caller) {
    int64_t until_ns = sidecars_now_ns() + DEADLINE_NS;
    for (;;) {
        if (caller_read(caller)) {
            if (!starts_with(caller->reply, "wait ") && !starts_with(caller->reply, "features ")) {
                return;
            }
        } else if (!sidecars_turn(until_ns) && sidecars_now_ns() >= until_ns) {
            die("%s does not answer", caller->node->identity);
        }
    }
}

/* --- The command ------------------------------------------------------------------------------ */

static void vanish(struct play *play) {
    play->transcript->vanished = true;
    caller_vanish(&play->caller, play->departure->farewell);
}

static void before_reply(struct caller *caller, const char *reply) {
    struct play *play = caller->context;
    struct transcript *transcript = play->transcript;
    if (play->departure != nullptr && transcript->count == play->departure->moment.replies) {
        vanish(play);
    }
    if (transcript->count == REPLIES_MAX) {
        die("there are too many replies");
    }
    transcript->replies[transcript->count].after_ns = sidecars_now_ns() - play->sent_ns;
    snprintf(transcript->replies[transcript->count].text, sizeof transcript->replies[0].text, "%s",
             reply);
    transcript->count++;
}

static void cause(struct play *play, enum trouble trouble) {
    const struct command *command = play->scene->command;
    struct node *node = node_for(play, command->request.to);
    if (trouble == TROUBLE_CONTRARY && command->contrary.text != nullptr &&
        play->contrary.node == nullptr) {
        caller_start(&play->contrary, node_for(play, command->contrary.to), command->contrary.text);
    } else if (trouble == TROUBLE_STORE_FROZEN) {
        trace("the store freezes");
        example_server_freeze(true);
    } else if (trouble == TROUBLE_OTHER_FROZEN) {
        struct node *other = &nodes[node == &nodes[NODE_B] ? NODE_A : NODE_B];
        trace("%s freezes", other->identity);
        other->frozen = true;
    } else if (trouble == TROUBLE_DRAIN) {
        node_drain(node);
    }
}

/* Causes the troubles that are due. Returns the time of the next one. */
static int64_t cause_troubles(struct play *play) {
    int64_t next_ns = NEVER_NS;
    for (size_t i = 0; i < SCENE_TROUBLES; i++) {
        const struct moment *moment = &play->scene->troubles[i].moment;
        int64_t due_ns = play->sent_ns + moment->after_ns;
        if (play->troubled[i]) {
            continue;
        }
        if (play->transcript->count >= moment->replies || sidecars_now_ns() >= due_ns) {
            play->troubled[i] = true;
            cause(play, play->scene->troubles[i].kind);
        } else {
            next_ns = min_i64(next_ns, due_ns);
        }
    }
    return next_ns;
}

static void read_replies(struct play *play) {
    const struct command *command = play->scene->command;
    while (caller_read(&play->caller)) {
        if (play->next < sizeof command->next / sizeof command->next[0] &&
            command->next[play->next].after != nullptr &&
            starts_with(play->caller.reply, command->next[play->next].after)) {
            caller_send(&play->caller, command->next[play->next++].text);
        }
    }
    while (caller_read(&play->before) || caller_read(&play->contrary)) {
    }
}

/* The troubles last until the sidecar lets go of the caller, even if that has vanished. */
static void run_command(struct play *play) {
    const struct command *command = play->scene->command;
    play->sent_ns = sidecars_now_ns();
    int64_t end_ns = play->sent_ns + (command->endless ? ENDLESS_NS : DEADLINE_NS);
    int64_t vanish_ns =
        play->departure != nullptr ? play->sent_ns + play->departure->moment.after_ns : NEVER_NS;
    cause_troubles(play);
    play->caller = (struct caller){.before_reply = before_reply, .context = play};
    caller_start(&play->caller, node_for(play, command->request.to), command->request.text);
    while (sidecars_now_ns() < end_ns) {
        if (sidecars_now_ns() >= vanish_ns) {
            vanish_ns = NEVER_NS;
            vanish(play);
        }
        read_replies(play);
        int64_t until_ns = min_i64(min_i64(cause_troubles(play), vanish_ns), end_ns);
        if (sidecars_turn(0)) {
            continue;
        }
        if (!caller_is_held(&play->caller)) {
            return;
        }
        play->transcript->held = true;
        sidecars_turn(until_ns);
    }
}

/* --- What is left ----------------------------------------------------------------------------- */

/* NULL: nothing. */
static const char *find_leftover(const struct node *node) {
    const struct counters *counters = node->counters;
    for (enum socket_phase phase = 0; phase < PHASE_COUNT; phase++) {
        if (socket_clients(node->socket, phase) > 0) {
            return "a connection to its socket";
        }
    }
    if (counters->watchers > 0 || counters->waiters > 0 || node->board->long_polls > 0) {
        return "a watcher";
    }
    if (counters->elections[0].attached_apps > 0) {
        return "an attached application";
    }
    if (counters->locks.held > 0 || counters->locks.waiting > 0) {
        return "a call for a lock";
    }
    return node->group->command_count > 0 ? "an order" : nullptr;
}

static void await_no_leftovers(size_t sockets) {
    int64_t until_ns = sidecars_now_ns() + RECOVERY_NS;
    for (struct node *node = nodes; node < nodes + NODES; node++) {
        while (node_is_up(node) && (node->draining || find_leftover(node) != nullptr)) {
            if (sidecars_now_ns() >= until_ns) {
                die("%s keeps %s", node->identity,
                    node->draining ? "draining" : find_leftover(node));
            }
            run_for(NS_PER_S / 2);
        }
    }
    while (sidecars_open_sockets() > sockets) {
        if (sidecars_now_ns() >= until_ns) {
            die("a sidecar keeps an HTTP connection");
        }
        if (sidecars_now_ns() >= until_ns - RECOVERY_NS / 2) {
            poll(nullptr, 0, 50); /* a busy kernel may not have delivered the FIN yet */
        }
        run_for(NS_PER_S);
    }
}

static bool replies_with(struct node *node, const struct probe *probe) {
    struct caller caller = {.node = nullptr};
    if (!node_is_up(node)) {
        return false;
    }
    caller_start(&caller, node, probe->request);
    await_reply(&caller);
    bool right = starts_with(caller.reply, probe->reply);
    caller_finish(&caller);
    return right;
}

/* Tries both sidecars in turn, which may be the same one. */
static void await_probe(struct node *one, struct node *other, const struct probe *probe) {
    int64_t until_ns = sidecars_now_ns() + RECOVERY_NS;
    while (!replies_with(one, probe) && !replies_with(other, probe)) {
        if (sidecars_now_ns() >= until_ns) {
            die("\"%s\" never gets \"%s\"", probe->request, probe->reply);
        }
        run_for(2 * NS_PER_S);
    }
}

static void check_service(const struct play *play) {
    static const struct probe answers = {"GET /v1/elections", "HTTP 200"};
    static const struct probe leads = {"check", "leader "};
    const struct command *command = play->scene->command;
    struct node *node = node_for(play, command->request.to);
    if (node_is_up(&nodes[NODE_A]) && node_is_up(&nodes[NODE_B])) {
        await_probe(&nodes[NODE_A], &nodes[NODE_B], &leads);
    }
    if (!node_is_up(node)) {
        node = &nodes[node_is_up(&nodes[NODE_A]) ? NODE_A : NODE_B];
    }
    await_probe(node, node, &answers);
    if (command->probe != nullptr) {
        await_probe(node, node, command->probe);
    }
}

static void play_scene(void *context) {
    struct play *play = context;
    const struct command *command = play->scene->command;
    size_t sockets = sidecars_open_sockets();
    run_for(play->scene->delay_ns);
    if (command->before.text != nullptr) {
        caller_start(&play->before, node_for(play, command->before.to), command->before.text);
        await_reply(&play->before);
    }
    if (command->then != nullptr) {
        caller_finish(&play->before);
        caller_start(&play->before, node_for(play, command->before.to), command->then);
        await_reply(&play->before);
    }
    sidecars_settle();
    run_command(play);
    trace("the troubles end");
    example_server_freeze(false);
    nodes[NODE_A].frozen = nodes[NODE_B].frozen = false;
    caller_finish(&play->caller);
    caller_finish(&play->before);
    caller_finish(&play->contrary);
    sidecars_settle();
    await_no_leftovers(sockets);
    check_service(play);
}

void scene_play(const struct scene *scene, const struct departure *departure, const char *directory,
                bool traced, struct transcript *transcript) {
    struct play play = {.scene = scene, .departure = departure, .transcript = transcript};
    transcript->count = 0;
    transcript->held = transcript->vanished = false;
    sidecars_run(&(struct sidecars_setup){.directory = directory,
                                          .seed = scene->seed,
                                          .guest = scene->command->request.to == NODE_GUEST,
                                          .trace = traced,
                                          .play = play_scene,
                                          .context = &play});
}
