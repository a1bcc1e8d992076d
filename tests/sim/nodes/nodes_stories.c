/* Plays the written schedules of stories.txt, which describes their language. */
#include "nodes_world.h"

#include "base/memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int64_t parse_ns(const char *seconds, char **end) {
    return (int64_t)(strtod(seconds, end) * NS_PER_S);
}

static void set_links(struct host *host, char *nodes) {
    for (int i = 0; i < NODES_MAX; i++) {
        host->links[i] = (struct link){.state = LINK_REFUSES};
    }
    while (*nodes != '\0') {
        struct link *link = &host->links[strtol(nodes, &nodes, 10)];
        link->state = LINK_UP;
        link->extra_ns = *nodes == '+' ? parse_ns(nodes, &nodes) : 0;
        link->back_ns = *nodes == '~' ? parse_ns(nodes + 1, &nodes) : 0;
    }
}

static void on_host(struct host *host, const char *verb, char *argument) {
    if (strcmp(verb, "reaches") == 0) {
        set_links(host, argument);
    } else if (strcmp(verb, "lists") == 0) {
        host->first_node = (int)strtol(argument, &argument, 10);
        host->node_count = (int)strtol(argument, nullptr, 10) + 1 - host->first_node;
        host_restart(host);
    } else if (strcmp(verb, "floors") == 0) {
        host->config.token_floor = TOKEN_MAX / 2;
        host_restart(host);
    } else if (strcmp(verb, "crashes") == 0) {
        host_restart(host);
    } else if (strcmp(verb, "leaps") == 0) {
        host->wall.value_ns += parse_ns(argument, nullptr);
    } else if (strcmp(verb, "is") == 0) {
        if (strcmp(host->outcome, argument) != 0) {
            violate("at %.1f s, %s is %s, not %s", (double)world.now_ns / NS_PER_S, host->name,
                    host->outcome, argument);
        }
    } else if (!world.workload->act(host, verb, argument)) {
        violate("%s %s %s: that is not possible", host->name, verb, argument);
    }
}

static void on_node(int node, const char *verb, char *argument) {
    if (strcmp(verb, "hides") == 0) {
        world.nodes[node].hidden = true;
    } else if (strcmp(verb, "leaps") == 0) {
        world.nodes[node].ahead_ns += parse_ns(argument, nullptr);
    } else if (strcmp(verb, "stops") == 0) {
        world.nodes[node].down_ns = world.now_ns + parse_ns(argument, nullptr);
    } else if (strcmp(verb, "has") == 0) {
        long expected = strtol(argument, &argument, 10);
        if (server_do(node, argument + 1, "") != expected) {
            violate("node %d does not have %ld%s", node, expected, argument);
        }
    } else {
        server_do(node, verb, argument);
    }
}

static void on_sentence(const struct event *event) {
    char *verb = event->data;
    char *argument = verb + strcspn(verb, " ");
    if (*argument != '\0') {
        *argument++ = '\0';
    }
    if (event->host != nullptr) {
        on_host(event->host, verb, argument);
    } else {
        on_node(event->index, verb, argument);
    }
}

static void post_sentences(char *line) {
    for (char *rest, *at = strtok_r(line, ";\n", &rest); at != nullptr;
         at = strtok_r(nullptr, ";\n", &rest)) {
        int64_t at_ns = parse_ns(at, &at);
        const char *verb = at + 1 + strcspn(at + 1, " ") + 1;
        world.end_ns = max_i64(world.end_ns, at_ns + NS_PER_S);
        for (const char *who = at + 1; *who != ' '; who++) {
            post((struct event){.at_ns = at_ns,
                                .call = on_sentence,
                                .host = *who >= 'A' ? &world.hosts[*who - 'A'] : nullptr,
                                .index = *who - '0',
                                .data = memory_text(verb)});
        }
    }
}

static void begin(const char *title, bool trace) {
    const struct workload *workload = &records_workload;
    if (strncmp(title, "locks", 5) == 0) {
        workload = &locks_workload;
    } else if (strncmp(title, "jobs", 4) == 0) {
        workload = &jobs_workload;
    }
    world_reset(workload, 0, trace);
    world.weather = WEATHER_STORY;
    world.node_count = NODES_MAX;
    world.host_count = 4;
    for (int i = 0; i < world.host_count; i++) {
        world.hosts[i].node_count = REDLOCK_NODES_MIN;
        host_start(&world.hosts[i]);
    }
}

const char *story_play(const char *path, uint64_t index, bool trace) {
    static char title[200];
    char line[sizeof title];
    uint64_t count = 0;
    FILE *file = fopen(path, "r");
    if (file == nullptr) {
        perror(path);
        exit(64);
    }
    while (fgets(line, sizeof line, file) != nullptr) {
        if (line[0] >= 'a' && ++count == index) {
            snprintf(title, sizeof title, "%.*s", (int)strcspn(line, "\n"), line);
            begin(title, trace);
        } else if (line[0] == ' ' && count == index) {
            post_sentences(line);
        }
    }
    (void)fclose(file);
    if (count < index) {
        return nullptr;
    }
    world_play();
    return title;
}
