/* Input: a request path, a query and a Host header, one per line. Names and waits must stay within
 * their bounds, and only names of this machine may count as local. */
#include "publish/http.h"
#include "net/http_server.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_path(const char *path) {
    struct http_path parsed;
    memset(&parsed, 0x55, sizeof parsed);
    http_path_parse(&parsed, path);
    require(parsed.route >= ROUTE_UNKNOWN && parsed.route <= ROUTE_LEADER);
    require(memchr(parsed.item, '\0', sizeof parsed.item) != nullptr);
    bool named = parsed.route == ROUTE_ELECTION || parsed.route == ROUTE_LEADER;
    if (!named) {
        return;
    }
    require(memchr(parsed.name, '\0', sizeof parsed.name) != nullptr);
    require(strchr(parsed.name, '/') == nullptr || path[0] == '/');
    if (parsed.route == ROUTE_ELECTION) {
        require(parsed.name[0] != '\0');
    }
}

static void check_query(const char *query) {
    struct http_query parsed;
    const char *problem = nullptr;
    char name[ELECTION_NAME_MAX + 1] = "";
    (void)http_query_election(query, name);
    require(memchr(name, '\0', sizeof name) != nullptr);
    if (!http_query_parse(&parsed, query, &problem)) {
        require(problem != nullptr && problem[0] != '\0');
        return;
    }
    require(parsed.wait_ns >= 0 && parsed.wait_ns <= HTTP_WAIT_MAX_NS);
    require(parsed.work.length_ns >= 0 && parsed.work.length_ns <= HTTP_WORK_MAX_NS);
}

/* 127.N.N.N */
static bool is_loopback_v4(const char *name, size_t length) {
    size_t parts = 0;
    for (size_t at = 0; at < length; parts++) {
        size_t digits = strspn(name + at, "0123456789");
        at += digits;
        if (digits == 0 || digits > 3 || (at < length && name[at++] != '.')) {
            return false;
        }
    }
    return parts == 4 && strncmp(name, "127.", 4) == 0 && name[length - 1] != '.';
}

/* Any spelling of ::1: zeros and separators, then one 1. */
static bool is_loopback_v6(const char *name, size_t length) {
    return length >= 3 && strspn(name, "0:.") == length - 1 && name[length - 1] == '1';
}

/* Compares the parser with a simple reference for all forms of local names. */
static void check_host(const char *host) {
    if (!http_server_host_is_local(host)) {
        require(strcasecmp(host, "localhost") != 0 && strcmp(host, "127.0.0.1") != 0);
        require(strcmp(host, "[::1]") != 0);
        return;
    }
    bool bracket = host[0] == '[';
    const char *name = host + bracket;
    size_t length = strcspn(name, bracket ? "]" : ":");
    const char *rest = name + length + bracket;
    require(bracket ? is_loopback_v6(name, length)
                    : is_loopback_v4(name, length) ||
                          (length == 9 && strncasecmp(name, "localhost", length) == 0));
    require(rest[0] == '\0' || (rest[0] == ':' && rest[1] != '\0' &&
                                rest[1 + strspn(rest + 1, "0123456789")] == '\0'));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    void (*const checks[])(const char *text) = {check_path, check_query, check_host};
    char *text = malloc(size + 1);
    require(text != nullptr);
    memcpy(text, data, size);
    text[size] = '\0';
    char *rest = text;
    for (size_t i = 0; i < 3; i++) {
        /* An exact-size copy, so that AddressSanitizer reports a read past its end. */
        char *line = strdup(strsep(&rest, "\n"));
        require(line != nullptr);
        checks[i](line);
        free(line);
        if (rest == nullptr) {
            break;
        }
    }
    free(text);
    return 0;
}
