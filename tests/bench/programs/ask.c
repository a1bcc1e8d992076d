/*
 * bench_ask one  line|http ROUNDS BLOCK ADDRESS REQUEST ADDRESS REQUEST
 * bench_ask many line|http CLIENTS WINDOWS WINDOW_MS ADDRESS REQUEST ADDRESS REQUEST
 *
 * Sends requests to two servers in turn. In a REQUEST, \n and \r are escapes.
 *
 * one:  one blocking request at a time, BLOCK of them per server, ROUNDS times. Prints "TARGET NS"
 *       for each request.
 * many: CLIENTS connections with one pending request each, for WINDOW_MS per server, WINDOWS times.
 *       Prints "TARGET REPLIES_PER_SECOND" for each window.
 */
#include "ask.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

constexpr int BLOCK_MAX = 10000;

static char *unescape(char *text) {
    char *to = text;
    for (const char *from = text; *from != '\0'; from++, to++) {
        bool escaped = from[0] == '\\' && (from[1] == 'n' || from[1] == 'r');
        *to = escaped ? (from[1] == 'n' ? '\n' : '\r') : *from;
        from += escaped;
    }
    *to = '\0';
    return text;
}

static struct target parse_target(char **words, bool http) {
    char *request = unescape(words[1]);
    return (struct target){words[0], http, request, strlen(request)};
}

static void ask_once(const struct target *target, int fd) {
    char buffer[2048];
    size_t length = 0;
    if (write(fd, target->request, target->request_length) != (ssize_t)target->request_length) {
        exit(1);
    }
    do {
        ssize_t got = read(fd, buffer + length, sizeof buffer - 1 - length);
        if (got <= 0) {
            fprintf(stderr, "%s: connection closed\n", target->address);
            exit(1);
        }
        length += (size_t)got;
        buffer[length] = '\0';
    } while (target_reply_end(target, buffer, length) == 0);
}

static void ask_one(const struct target targets[2], unsigned rounds, unsigned block) {
    static int64_t times_ns[BLOCK_MAX];
    int fds[2] = {target_connect(&targets[0]), target_connect(&targets[1])};
    for (unsigned round = 0; round < rounds * 2; round++) {
        unsigned which = round % 2;
        for (unsigned i = 0; i < block; i++) {
            int64_t start_ns = now_ns();
            ask_once(&targets[which], fds[which]);
            times_ns[i] = now_ns() - start_ns;
        }
        /* The first tenth only warms up the caches. */
        for (unsigned i = block / 10; i < block; i++) {
            printf("%u %" PRId64 "\n", which, times_ns[i]);
        }
    }
}

static void ask_many(const struct target targets[2], unsigned clients, unsigned windows,
                     int64_t window_ns) {
    struct pool *pools[2] = {pool_create(&targets[0], clients), pool_create(&targets[1], clients)};
    for (unsigned window = 0; window < windows * 2; window++) {
        uint64_t replies = pool_run(pools[window % 2], window_ns);
        printf("%u %.0f\n", window % 2, (double)replies * 1e9 / (double)window_ns);
    }
}

int main(int argc, char **argv) {
    bool many = argc > 1 && strcmp(argv[1], "many") == 0;
    if (argc != (many ? 10 : 9)) {
        return 64;
    }
    bool http = strcmp(argv[2], "http") == 0;
    struct target targets[2] = {parse_target(argv + argc - 4, http),
                                parse_target(argv + argc - 2, http)};
    unsigned first = (unsigned)strtoul(argv[3], nullptr, 10);
    unsigned second = (unsigned)strtoul(argv[4], nullptr, 10);
    if (many) {
        ask_many(targets, first, second, strtoll(argv[5], nullptr, 10) * 1000000);
    } else if (second <= BLOCK_MAX) {
        ask_one(targets, first, second);
    } else {
        return 64;
    }
    return 0;
}
