/* Lines that the C client and gavelctl receive. The first byte sets how the rest is split into
 * packets. Lines must come out as sent, fields within their bounds, and no line may extend a lease
 * beyond what it states. */
#include "protocol.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_text(const char *text, size_t size) {
    require(memchr(text, '\0', size) != nullptr);
    for (; *text != '\0'; text++) {
        require(*text >= ' ' && *text <= '~');
    }
}

static void check_lease(const struct gavel_line *line) {
    struct gavel_lease lease = {.token = 0};
    const struct gavel_lease before = lease;
    require(line->token > 0 && line->deadline_ns >= 0);
    if (!gavel_lease_update(&lease, line)) {
        require(memcmp(&before, &lease, sizeof before) == 0);
        return;
    }
    require(lease.token == line->token && gavel_lease_left_ns(&lease) <= line->time_ns);
    require(lease.grace_ns >= 0 && lease.grace_ns <= line->ttl_ns);
}

static void check_line(const struct gavel_line *line) {
    check_text(line->word, sizeof line->word);
    check_text(line->text, sizeof line->text);
    require(line->time_ns >= 0 && line->ttl_ns >= 0);
    if (line->kind == GAVEL_LINE_LEADER || line->kind == GAVEL_LINE_LEASE ||
        line->kind == GAVEL_LINE_EXTEND) {
        check_lease(line);
    } else if (line->kind == GAVEL_LINE_REVOKE) {
        require(line->token > 0);
    } else if (line->kind == GAVEL_LINE_FOLLOWER || line->kind == GAVEL_LINE_ERROR) {
        require(line->word[0] != '\0');
    }
}

/* Reads all complete lines. Returns false if the client would close the connection. */
static bool read_lines(struct gavel_connection *connection, const uint8_t **expected) {
    struct gavel_line line;
    enum gavel_result result;
    while ((result = gavel_read(connection, 0, &line)) == GAVEL_OK) {
        size_t length = strlen(line.raw);
        require(memcmp(line.raw, *expected, length) == 0 && (*expected)[length] == '\n');
        *expected += length + 1;
        check_line(&line);
    }
    return result == GAVEL_TIMEOUT;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    int ends[2];
    const uint8_t *expected = data + 1;
    if (size == 0) {
        return 0;
    }
    size_t piece = (data[0] & 1) != 0 ? size : data[0] + 1U;
    char *bytes = malloc(GAVEL_LINE_BYTES); /* so that AddressSanitizer reports a read past it */
    require(bytes != nullptr && socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
    struct gavel_connection connection = {
        .fd = ends[0], .wake = -1, .bytes = bytes, .size = GAVEL_LINE_BYTES};
    for (size_t at = 1; at < size; at += piece) {
        size_t left = size - at;
        size_t length = left < piece ? left : piece;
        require(send(ends[1], data + at, length, MSG_NOSIGNAL) == (ssize_t)length);
        if (!read_lines(&connection, &expected)) {
            break;
        }
    }
    gavel_close(&connection);
    close(ends[1]);
    free(bytes);
    return 0;
}
