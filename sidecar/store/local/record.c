#include "store/local/record.h"

#include "base/parse.h"
#include "election/election.h"
#include "store/local/small_file.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define MAGIC "gavel-record"

/* Printable ASCII without spaces or quotes. Other holders are shown as "?". */
static bool is_displayable(const char *holder, size_t length) {
    for (size_t i = 0; i < length; i++) {
        char c = holder[i];
        if (c <= ' ' || c > '~' || c == '"' || c == '\'' || c == '`') {
            return false;
        }
    }
    return length > 0 && length <= IDENTITY_MAX;
}

size_t record_format(const struct record *record, char text[RECORD_TEXT_MAX]) {
    char nonce[2 * NONCE_BYTES + 1];
    const char *holder = record->holder;
    format_hex(record->nonce, NONCE_BYTES, nonce);
    if (!is_displayable(holder, strlen(holder))) {
        holder = "?";
    }
    int length = snprintf(text, RECORD_TEXT_MAX,
                          MAGIC " 1\n"
                                "token %" PRIu64 "\n"
                                "clean %d\n"
                                "longest_ttl_ns %" PRId64 "\n"
                                "nonce %s\n"
                                "written_ms %" PRId64 "\n"
                                "holder %s\n"
                                "end\n",
                          record->token, record->clean ? 1 : 0, record->longest_ttl_ns, nonce,
                          record->written_ms, holder);
    assert(length > 0 && length < RECORD_TEXT_MAX);
    return (size_t)length;
}

/* Parses the next line, which must be "KEY VALUE\n". */
static bool next_value(struct span *rest, const char *key, struct span *value) {
    size_t key_length = strlen(key);
    const char *line_end = memchr(rest->text, '\n', rest->length);
    if (line_end == nullptr) {
        return false;
    }
    size_t line_length = (size_t)(line_end - rest->text);
    if (line_length <= key_length || memcmp(rest->text, key, key_length) != 0 ||
        rest->text[key_length] != ' ') {
        return false;
    }
    value->text = rest->text + key_length + 1;
    value->length = line_length - key_length - 1;
    rest->text += line_length + 1;
    rest->length -= line_length + 1;
    return true;
}

static bool next_number(struct span *rest, const char *key, uint64_t min, uint64_t max,
                        uint64_t *number) {
    struct span value;
    return next_value(rest, key, &value) && parse_whole(value.text, value.length, max, number) &&
           *number >= min && (value.text[0] != '0' || value.length == 1);
}

static bool next_nonce(struct span *rest, unsigned char *nonce) {
    struct span value;
    return next_value(rest, "nonce", &value) &&
           parse_hex(value.text, value.length, nonce, NONCE_BYTES);
}

static bool next_holder(struct span *rest, char *holder) {
    struct span value;
    if (!next_value(rest, "holder", &value) || !is_displayable(value.text, value.length)) {
        return false;
    }
    memcpy(holder, value.text, value.length);
    holder[value.length] = '\0';
    return true;
}

bool record_parse(const char *text, size_t length, struct record *record, const char **why) {
    struct span rest = {text, length};
    struct span version;
    struct record read = {};
    uint64_t clean, longest_ttl_ns, written_ms;

    if (length > RECORD_TEXT_MAX) {
        *why = "it is too long for a record";
        return false;
    }
    if (!next_value(&rest, MAGIC, &version)) {
        *why = "it is not a record";
        return false;
    }
    if (version.length != 1 || version.text[0] != '1') {
        *why = "it has an unknown version";
        return false;
    }
    if (!next_number(&rest, "token", 1, TOKEN_MAX, &read.token) ||
        !next_number(&rest, "clean", 0, 1, &clean) ||
        !next_number(&rest, "longest_ttl_ns", 1, RECORD_TTL_MAX_NS, &longest_ttl_ns) ||
        !next_nonce(&rest, read.nonce) ||
        !next_number(&rest, "written_ms", 0, INT64_MAX, &written_ms) ||
        !next_holder(&rest, read.holder) || rest.length != 4 ||
        memcmp(rest.text, "end\n", 4) != 0) {
        *why = "it is damaged";
        return false;
    }
    read.clean = clean == 1;
    read.longest_ttl_ns = (int64_t)longest_ttl_ns;
    read.written_ms = (int64_t)written_ms;
    *record = read;
    return true;
}

/* --- Files ------------------------------------------------------------------------------------ */

enum record_result record_read(const struct directory_files *files, struct record *record,
                               struct problem *problem) {
    char name[DIRECTORY_FILE_MAX];
    char text[RECORD_TEXT_MAX + 1];
    size_t length = 0;
    const char *why = nullptr;
    snprintf(name, sizeof name, "%.100s.record", files->election);
    struct small_file file = {files->fd, files->folder, name};
    switch (small_file_read(&file, text, sizeof text, &length, problem)) {
    case SMALL_FILE_MISSING:
        return RECORD_MISSING;
    case SMALL_FILE_FAILED:
        return RECORD_FAILED;
    case SMALL_FILE_READ:
        break;
    }
    if (!record_parse(text, length, record, &why)) {
        problem_set(problem, "ignored", files->folder, name, why);
        return RECORD_INVALID;
    }
    return RECORD_READ;
}

bool record_write(const struct directory_files *files, const struct record *record,
                  struct problem *problem) {
    char name[DIRECTORY_FILE_MAX];
    char temporary[DIRECTORY_FILE_MAX];
    char text[RECORD_TEXT_MAX];
    assert(record->token > 0 && record->token <= TOKEN_MAX);
    assert(record->longest_ttl_ns > 0 && record->longest_ttl_ns <= RECORD_TTL_MAX_NS);
    snprintf(name, sizeof name, "%.100s.record", files->election);
    snprintf(temporary, sizeof temporary, "%.100s.tmp", files->election);
    struct small_file file = {files->fd, files->folder, name};
    return small_file_replace(&file, temporary, text, record_format(record, text), problem);
}
