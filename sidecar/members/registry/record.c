#include "members/registry/record.h"

#include "base/hash.h"
#include "base/parse.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define FORMAT "gavel1"
#define NOTHING "-"
constexpr int64_t TIME_MAX_MS = 253402300799999; /* the end of the year 9999 */
constexpr int VERSION_LENGTH = 19;               /* at most, or the longest record would not fit */
constexpr int STATE_LENGTH = 2;
constexpr int PART_LENGTH = 1 + 8 + STATE_LENGTH;
#define STEADINESS_LENGTH (sizeof " 9999999999/30u" - 1) /* at most */
constexpr int STEADY_PART_LENGTH = 8 + 1 + STEADINESS_LENGTH;

static const char *const cause_names[CAUSE_COUNT] = {
    "ready",     "pod-not-ready", "pod-terminating", "resign-leaving",
    "not-asked", "port-closed",   "work-stuck",      "work-failing"};
static const char out_letters[SIT_OUT_COUNT + 1] = {
    [SIT_OUT_NONE] = 'c',          [SIT_OUT_NO_APP] = 'n',       [SIT_OUT_APP_HUNG] = 'h',
    [SIT_OUT_APP_UNHEALTHY] = 'u', [SIT_OUT_APP_STOPPING] = 's', [SIT_OUT_RESIGNED] = 'r',
    [SIT_OUT_DRAINING] = 'd',      [SIT_OUT_PAUSED] = 'p'};
static const char app_letters[MEMBER_APP_COUNT + 1] = {
    [MEMBER_APP_NEVER_SEEN] = 'n', [MEMBER_APP_SEEN] = 'a', [MEMBER_APP_OPTIONAL] = 'o'};

const char *member_cause_name(enum member_cause cause) {
    return cause != CAUSE_NONE ? cause_names[cause] : nullptr;
}

bool member_cause_is_from_work(enum member_cause cause) {
    return cause == CAUSE_WORK_STUCK || cause == CAUSE_WORK_FAILING;
}

bool member_cause_is_from_app(enum member_cause cause) {
    return cause == CAUSE_NOT_ASKED || cause == CAUSE_PORT_CLOSED ||
           member_cause_is_from_work(cause);
}

enum condition member_cause_condition(enum member_cause cause) {
    if (cause == CAUSE_NONE) {
        return CONDITION_READY;
    }
    bool leaving = cause == CAUSE_POD_TERMINATING || cause == CAUSE_RESIGN_LEAVING;
    return leaving ? CONDITION_LEAVING : CONDITION_UNREADY;
}

void steadiness_merge(struct steadiness *steadiness, struct steadiness other) {
    steadiness->ms = other.ms < steadiness->ms ? other.ms : steadiness->ms;
    steadiness->losses = other.losses > steadiness->losses ? other.losses : steadiness->losses;
    steadiness->led_unready = steadiness->led_unready || other.led_unready;
}

/* The finalizer of SplitMix64. */
uint64_t record_mix(uint64_t number) {
    number = (number ^ (number >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    number = (number ^ (number >> 27)) * UINT64_C(0x94d049bb133111eb);
    return number ^ (number >> 31);
}

uint64_t record_hash(const char *text) {
    return record_mix(fnv64(FNV64_START, text, strlen(text)));
}

/* --- Formatting ------------------------------------------------------------------------------- */

static const char *or_nothing(const char *text) {
    return text[0] != '\0' ? text : NOTHING;
}

static size_t checked(int length) {
    assert(length > 0 && length < RECORD_TEXT_SIZE);
    return (size_t)length;
}

static size_t format_steadiness(struct steadiness steadiness, char *text) {
    assert(steadiness.ms >= 0 && steadiness.ms <= STEADY_MAX_MS && steadiness.losses <= LOSSES_MAX);
    return checked(snprintf(text, STEADINESS_LENGTH, "%" PRId64 "/%u%s", steadiness.ms,
                            (unsigned)steadiness.losses, steadiness.led_unready ? "u" : ""));
}

/* Appends the word to a text of this length. Parts that do not fit are merged into the rest. */
static void append_steadiness(const struct member_record *record, char *text, size_t length) {
    assert(length + STEADINESS_LENGTH < RECORD_TEXT_SIZE);
    size_t count = (STORE_RECORD_TEXT_MAX - length - STEADINESS_LENGTH) / STEADY_PART_LENGTH;
    struct steadiness rest = record->steadiness;
    for (size_t i = count; i < record->steady_count; i++) {
        steadiness_merge(&rest, record->steady_parts[i].steadiness);
    }
    text[length++] = ' ';
    length += format_steadiness(rest, text + length);
    for (size_t i = 0; i < count && i < record->steady_count; i++) {
        const struct steady_part *part = &record->steady_parts[i];
        length +=
            checked(snprintf(text + length, STEADY_PART_LENGTH, ",%08" PRIx32 ":", part->election));
        length += format_steadiness(part->steadiness, text + length);
    }
}

static void format_options(const struct member_record *record, char word[RECORD_WORD_SIZE]) {
    const struct {
        char letter;
        bool set;
    } flags[] = {{'p', record->preempt}, {'s', record->spread},        {'a', record->asked},
                 {'q', record->quiet},   {'b', record->asked_briefly}, {'d', record->stopped},
                 {'l', record->leads},   {'o', record->overlaps}};
    size_t length = 0;
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        if (flags[i].set) {
            word[length++] = flags[i].letter;
        }
    }
    word[length] = '\0';
}

void member_record_format(const struct member_record *record, char text[RECORD_TEXT_SIZE]) {
    char options[RECORD_WORD_SIZE];
    format_options(record, options);
    size_t length = checked(snprintf(
        text, RECORD_TEXT_SIZE,
        FORMAT " %016" PRIx64 " %" PRIu64 " %" PRId64 " %" PRId64 " %s %.*s %d %s %s %016" PRIx64
               " %016" PRIx64 " %s %c%c",
        record->id, record->beat, record->beat_ms, record->interval_ms, record->identity,
        VERSION_LENGTH, or_nothing(record->version), record->priority, cause_names[record->cause],
        or_nothing(options), record->elections, record->transfer, or_nothing(record->address),
        out_letters[record->usual.out], app_letters[record->usual.app]));
    /* Leaves room for the steadiness, with its worst part. */
    size_t end =
        RECORD_TEXT_SIZE - STEADINESS_LENGTH - (record->steady_count > 0 ? STEADY_PART_LENGTH : 0);
    for (size_t i = 0; i < record->part_count && length + PART_LENGTH < end; i++) {
        const struct member_part *part = &record->parts[i];
        length +=
            checked(snprintf(text + length, PART_LENGTH + 1, ",%08" PRIx32 "%c%c", part->election,
                             out_letters[part->state.out], app_letters[part->state.app]));
    }
    append_steadiness(record, text, length);
}

void pause_record_format(const struct pause_record *record, char text[RECORD_TEXT_SIZE]) {
    checked(snprintf(text, RECORD_TEXT_SIZE, FORMAT " %s %s %" PRId64, record->identity,
                     or_nothing(record->election), record->until_ms));
}

void transfer_record_format(const struct transfer_record *record, char text[RECORD_TEXT_SIZE]) {
    checked(snprintf(text, RECORD_TEXT_SIZE,
                     FORMAT " %016" PRIx64 " %s %s %s %" PRIu64 " %" PRId64 " %" PRId64, record->id,
                     record->done ? "done" : "open", record->election, record->target,
                     record->token, record->begin_ms, record->end_ms));
}

void leader_record_format(const struct leader_record *record, char text[RECORD_TEXT_SIZE]) {
    checked(snprintf(text, RECORD_TEXT_SIZE,
                     FORMAT " %" PRIu64 " %" PRId64 " %s %s %" PRIu64 " %s %s %s%s%s",
                     record->number, record->at_ms, record->election, record->holder, record->token,
                     or_nothing(record->previous_holder), or_nothing(record->previous_lease),
                     or_nothing(record->why), record->ended[0] != '\0' ? " " : "", record->ended));
}

/* --- Parsing ---------------------------------------------------------------------------------- */

/* Each function below reads one word. After a bad one, `valid` stays false. */
struct reader {
    const char *at;
    bool valid;
};

static void require(struct reader *reader, bool valid) {
    reader->valid = reader->valid && valid;
}

/* NOTHING becomes the empty text. */
static void read_optional(struct reader *reader, char *text, size_t size) {
    size_t length = strcspn(reader->at, " ");
    require(reader, length > 0 && length < size && store_record_text_is_valid(reader->at, length));
    text[0] = '\0';
    if (reader->valid && !(length == 1 && reader->at[0] == NOTHING[0])) {
        memcpy(text, reader->at, length);
        text[length] = '\0';
    }
    reader->at += length + (reader->at[length] == ' ');
}

static void read_text(struct reader *reader, char *text, size_t size) {
    read_optional(reader, text, size);
    require(reader, text[0] != '\0');
}

static int64_t read_number(struct reader *reader, int64_t min, int64_t max) {
    char word[RECORD_WORD_SIZE];
    uint64_t number = 0;
    read_text(reader, word, sizeof word);
    const char *digits = word + (word[0] == '-');
    require(reader, parse_whole(digits, strlen(digits), RECORD_NUMBER_MAX, &number));
    int64_t value = digits == word ? (int64_t)number : -(int64_t)number;
    require(reader, value >= min && value <= max);
    return reader->valid ? value : 0;
}

static uint64_t hex_number(struct reader *reader, const char *text, size_t length, size_t count) {
    unsigned char bytes[sizeof(uint64_t)] = {};
    uint64_t number = 0;
    require(reader, parse_hex(text, length, bytes, count));
    for (size_t i = 0; i < count; i++) {
        number = number << 8 | bytes[i];
    }
    return number;
}

static uint64_t read_id(struct reader *reader) {
    char word[RECORD_WORD_SIZE];
    read_text(reader, word, sizeof word);
    return hex_number(reader, word, strlen(word), sizeof(uint64_t));
}

static unsigned read_choice(struct reader *reader, const char *const *names, unsigned count) {
    char word[RECORD_WORD_SIZE];
    read_text(reader, word, sizeof word);
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(word, names[i]) == 0) {
            return i;
        }
    }
    reader->valid = false;
    return 0;
}

static struct reader read_format(const char *text) {
    static const char *const formats[] = {FORMAT};
    struct reader reader = {.at = text, .valid = true};
    read_choice(&reader, formats, 1);
    return reader;
}

static unsigned char letter_index(struct reader *reader, const char *letters, char letter) {
    const char *found = letter != '\0' ? strchr(letters, letter) : nullptr;
    require(reader, found != nullptr);
    return found != nullptr ? (unsigned char)(found - letters) : 0;
}

static struct member_state state_at(struct reader *reader, const char *text) {
    return (struct member_state){.out = letter_index(reader, out_letters, text[0]),
                                 .app = letter_index(reader, app_letters, text[1])};
}

static void read_states(struct reader *reader, struct member_record *record) {
    char word[STATE_LENGTH + MEMBER_PARTS_MAX * PART_LENGTH + 1] = "";
    read_text(reader, word, sizeof word);
    size_t length = strlen(word);
    require(reader, length % PART_LENGTH == STATE_LENGTH);
    record->usual = state_at(reader, word);
    record->part_count = length / PART_LENGTH;
    for (size_t i = 0; reader->valid && i < record->part_count; i++) {
        const char *part = word + STATE_LENGTH + i * PART_LENGTH;
        require(reader, part[0] == ',');
        record->parts[i].election = (uint32_t)hex_number(reader, part + 1, 8, sizeof(uint32_t));
        record->parts[i].state = state_at(reader, part + 9);
    }
}

/* These three read a piece of a word. */
static bool skip_letter(struct reader *reader, char letter) {
    bool found = *reader->at == letter;
    reader->at += found;
    return found;
}

static uint64_t read_digits(struct reader *reader, uint64_t max) {
    size_t length = strspn(reader->at, "0123456789");
    uint64_t number = 0;
    require(reader, parse_whole(reader->at, length, max, &number));
    reader->at += length;
    return number;
}

static struct steadiness read_steadiness(struct reader *reader) {
    struct steadiness steadiness = {.ms = (int64_t)read_digits(reader, STEADY_MAX_MS)};
    require(reader, skip_letter(reader, '/'));
    steadiness.losses = (unsigned char)read_digits(reader, LOSSES_MAX);
    steadiness.led_unready = skip_letter(reader, 'u');
    return steadiness;
}

/* The word is optional, so the record stays valid if it is missing or is something else. */
static void read_optional_steadiness(struct reader reader, struct member_record *record) {
    struct steadiness rest = read_steadiness(&reader);
    size_t count = 0;
    while (reader.valid && count < STEADY_PARTS_MAX && skip_letter(&reader, ',')) {
        struct steady_part *part = &record->steady_parts[count++];
        size_t length = strcspn(reader.at, ":");
        part->election = (uint32_t)hex_number(&reader, reader.at, length, sizeof(uint32_t));
        reader.at += length;
        require(&reader, skip_letter(&reader, ':'));
        part->steadiness = read_steadiness(&reader);
    }
    bool valid = reader.valid && (*reader.at == '\0' || *reader.at == ' ');
    record->steadiness = valid ? rest : (struct steadiness){.ms = 0};
    record->steady_count = valid ? count : 0;
}

static void read_options(struct reader *reader, struct member_record *record) {
    char word[RECORD_WORD_SIZE];
    read_optional(reader, word, sizeof word);
    record->preempt = strchr(word, 'p') != nullptr;
    record->spread = strchr(word, 's') != nullptr;
    record->asked = strchr(word, 'a') != nullptr;
    record->quiet = strchr(word, 'q') != nullptr;
    record->asked_briefly = strchr(word, 'b') != nullptr;
    record->stopped = strchr(word, 'd') != nullptr;
    record->leads = strchr(word, 'l') != nullptr;
    record->overlaps = strchr(word, 'o') != nullptr;
    /* STORED(0.16.0): the application's cause as letters after "pod-not-ready". */
    if (record->cause == CAUSE_POD_NOT_READY && strchr(word, 'c') != nullptr) {
        record->cause = CAUSE_PORT_CLOSED;
    } else if (record->cause == CAUSE_POD_NOT_READY && strchr(word, 't') != nullptr) {
        record->cause = CAUSE_NOT_ASKED;
    } else if (record->cause == CAUSE_POD_NOT_READY && strchr(word, 'w') != nullptr) {
        record->cause = strchr(word, 'f') != nullptr ? CAUSE_WORK_FAILING : CAUSE_WORK_STUCK;
    }
}

bool member_record_parse(const char *text, struct member_record *record) {
    struct reader reader = read_format(text);
    record->id = read_id(&reader);
    record->beat = (uint64_t)read_number(&reader, 0, RECORD_NUMBER_MAX);
    record->beat_ms = read_number(&reader, 0, TIME_MAX_MS);
    record->interval_ms = read_number(&reader, 1, RECORD_SPAN_MAX_MS);
    read_text(&reader, record->identity, sizeof record->identity);
    read_optional(&reader, record->version, sizeof record->version);
    record->priority = (int)read_number(&reader, -PRIORITY_MAX, PRIORITY_MAX);
    record->cause = (enum member_cause)read_choice(&reader, cause_names, CAUSE_COUNT);
    read_options(&reader, record);
    record->elections = read_id(&reader);
    record->transfer = read_id(&reader);
    read_optional(&reader, record->address, sizeof record->address);
    read_states(&reader, record);
    read_optional_steadiness(reader, record);
    return reader.valid;
}

bool pause_record_parse(const char *text, struct pause_record *record) {
    struct reader reader = read_format(text);
    read_text(&reader, record->identity, sizeof record->identity);
    read_optional(&reader, record->election, sizeof record->election);
    record->until_ms = read_number(&reader, 0, TIME_MAX_MS);
    return reader.valid;
}

bool transfer_record_parse(const char *text, struct transfer_record *record) {
    static const char *const states[] = {"open", "done"};
    struct reader reader = read_format(text);
    record->id = read_id(&reader);
    record->done = read_choice(&reader, states, 2) == 1;
    read_text(&reader, record->election, sizeof record->election);
    read_text(&reader, record->target, sizeof record->target);
    record->token = (uint64_t)read_number(&reader, 0, TOKEN_MAX);
    record->begin_ms = read_number(&reader, 0, RECORD_SPAN_MAX_MS);
    record->end_ms = read_number(&reader, 0, RECORD_SPAN_MAX_MS);
    return reader.valid && record->id != 0;
}

bool leader_record_parse(const char *text, struct leader_record *record) {
    struct reader reader = read_format(text);
    record->number = (uint64_t)read_number(&reader, 1, RECORD_NUMBER_MAX);
    record->at_ms = read_number(&reader, 0, TIME_MAX_MS);
    read_text(&reader, record->election, sizeof record->election);
    read_text(&reader, record->holder, sizeof record->holder);
    record->token = (uint64_t)read_number(&reader, 0, TOKEN_MAX);
    read_optional(&reader, record->previous_holder, sizeof record->previous_holder);
    read_optional(&reader, record->previous_lease, sizeof record->previous_lease);
    read_optional(&reader, record->why, sizeof record->why);
    bool valid = reader.valid; /* ENDED is optional */
    read_optional(&reader, record->ended, sizeof record->ended);
    return valid;
}
