#ifndef GAVEL_MEMBERS_REGISTRY_RECORD_H
#define GAVEL_MEMBERS_REGISTRY_RECORD_H

#include "election/reply.h"
#include "store/records.h"

/*
 * Formats and parses the members' small records. Each is a line of words that begins with "gavel1".
 * Further words at the end are ignored. The parsers accept any input. "-" is none.
 *
 *     member.0 to 63  ID BEAT BEAT_MS INTERVAL_MS IDENTITY VERSION PRIORITY CAUSE OPTIONS
 *                     ELECTIONS TRANSFER ADDRESS STATES STEADINESS
 *     pause.0 to 31   IDENTITY ELECTION UNTIL_MS
 *     transfer        ID open|done ELECTION TARGET TOKEN BEGIN_MS END_MS
 *     leader.0 to 19  NUMBER AT_MS ELECTION HOLDER TOKEN PREVIOUS_HOLDER PREVIOUS_LEASE WHY [ENDED]
 *
 * ELECTIONS is the sum of the names' hashes, and TRANSFER the ID of the request that the member has
 * seen. STATES has two letters, for why it is out and whether an application has attached.
 * Elections that differ follow as ,HASHxy, as far as they fit. The hash and the assignment of
 * --spread are part of the format.
 *
 * OPTIONS has a letter for each flag of struct member_record. Unknown letters are ignored, whereas
 * an unknown CAUSE makes the record invalid. The letters t, c, w and f are taken; see
 * read_options().
 *
 * STEADINESS is MS/LOSSES, with a "u" behind it for `led_unready`. Elections that differ follow as
 * ,HASH:MS/LOSSES. If the word is missing, it counts as 0/0.
 */
constexpr int RECORD_TEXT_SIZE = STORE_RECORD_TEXT_MAX + 1;
constexpr int RECORD_ELECTION_SIZE = 101;
constexpr int RECORD_WORD_SIZE = 25;
constexpr int64_t RECORD_SPAN_MAX_MS = 24 * INT64_C(3600000);
constexpr uint64_t RECORD_NUMBER_MAX = 1000000000000000;
constexpr int MEMBER_PARTS_MAX = 36;
constexpr int STEADY_PARTS_MAX = 4;
constexpr int64_t STEADY_MAX_MS = 9999999999;
constexpr int LOSSES_MAX = 30;

/* Why a whole sidecar is in its condition. */
enum member_cause : unsigned char {
    CAUSE_NONE,
    CAUSE_POD_NOT_READY,
    CAUSE_POD_TERMINATING,
    CAUSE_RESIGN_LEAVING,
    CAUSE_NOT_ASKED,
    CAUSE_PORT_CLOSED,
    CAUSE_WORK_STUCK,
    CAUSE_WORK_FAILING,
    CAUSE_COUNT
};
/* "pod-not-ready"; NULL for CAUSE_NONE. Static. */
const char *member_cause_name(enum member_cause cause);
enum condition member_cause_condition(enum member_cause cause);
/* Whether it is stuck or failing work, which concerns only some of the member's elections. */
[[nodiscard]] bool member_cause_is_from_work(enum member_cause cause);
/* Whether it comes from that, from --ask-timeout or from --follow-port. */
[[nodiscard]] bool member_cause_is_from_app(enum member_cause cause);

enum member_app : unsigned char {
    MEMBER_APP_NEVER_SEEN, /* none has attached so far */
    MEMBER_APP_SEEN,
    MEMBER_APP_OPTIONAL, /* none has attached, but --require-app is never */
    MEMBER_APP_COUNT
};

/* A member's state in one election. */
struct member_state {
    enum sit_out out;
    enum member_app app;
};

/* How well a member has worked in one election. */
struct steadiness {
    int64_t ms;           /* at its last beat, it had competed for so long in the same condition */
    unsigned char losses; /* how often it has lost the election through a fault */
    bool led_unready;     /* it has recently stepped down because it was unready */
};
/* Keeps the worse value of each field. */
void steadiness_merge(struct steadiness *steadiness, struct steadiness other);

struct member_record {
    uint64_t id; /* random, for the life of the process */
    uint64_t beat;
    int64_t beat_ms;     /* its wall clock when it wrote this record */
    int64_t interval_ms; /* until its next beat */
    char identity[IDENTITY_MAX + 1];
    char version[RECORD_WORD_SIZE];
    int priority;
    enum member_cause cause;
    bool preempt, spread; /* p, s */
    bool asked, quiet;    /* a, q; neither: it is too early to say */
    bool asked_briefly;   /* b: its application has not kept asking for one --ask-timeout yet */
    bool stopped;         /* d: its application used to poll, and no longer does */
    bool leads;           /* l: in the election that has the records */
    bool overlaps;        /* o: it has seen another member lead at the same time */
    uint64_t elections;   /* a digest of its elections' names */
    uint64_t transfer;    /* the id of the request that it has seen; 0: none */
    char address[ADDRESS_MAX + 1];
    struct member_state usual; /* in all its elections but those below */
    size_t part_count;
    struct member_part {
        uint32_t election; /* the low bits of record_hash() */
        struct member_state state;
    } parts[MEMBER_PARTS_MAX];
    struct steadiness steadiness; /* the worst of its elections but those below */
    size_t steady_count;
    struct steady_part {
        uint32_t election;
        struct steadiness steadiness;
    } steady_parts[STEADY_PARTS_MAX]; /* the worst first */
};

struct pause_record {
    char identity[IDENTITY_MAX + 1];
    char election[RECORD_ELECTION_SIZE]; /* empty: all */
    int64_t until_ms;                    /* wall clock; 0: until it is resumed */
};

struct transfer_record {
    uint64_t id;
    bool done; /* the target leads */
    char election[RECORD_ELECTION_SIZE];
    char target[IDENTITY_MAX + 1];
    uint64_t token; /* it ends no later grant than this one */
    /* From when a sidecar first sees it: how long the leader may begin, and when it expires. */
    int64_t begin_ms, end_ms;
};

/* One change of leader. Unknown texts are empty. */
struct leader_record {
    uint64_t number; /* the lowest is replaced next */
    int64_t at_ms;
    char election[RECORD_ELECTION_SIZE];
    char holder[IDENTITY_MAX + 1];
    uint64_t token;
    char previous_holder[IDENTITY_MAX + 1];
    char previous_lease[RECORD_WORD_SIZE];
    char why[RECORD_WORD_SIZE];
    char ended[RECORD_WORD_SIZE]; /* why `holder` gave the lock up, which it adds later */
};

/* Leaves out the parts that do not fit. */
void member_record_format(const struct member_record *record, char text[RECORD_TEXT_SIZE]);
void pause_record_format(const struct pause_record *record, char text[RECORD_TEXT_SIZE]);
void transfer_record_format(const struct transfer_record *record, char text[RECORD_TEXT_SIZE]);
void leader_record_format(const struct leader_record *record, char text[RECORD_TEXT_SIZE]);

/* On false, *record is undefined. */
[[nodiscard]] bool member_record_parse(const char *text, struct member_record *record);
[[nodiscard]] bool pause_record_parse(const char *text, struct pause_record *record);
[[nodiscard]] bool transfer_record_parse(const char *text, struct transfer_record *record);
[[nodiscard]] bool leader_record_parse(const char *text, struct leader_record *record);

/* All sidecars must get the same results, so these two are part of the format. */
uint64_t record_hash(const char *text);
uint64_t record_mix(uint64_t number);

#endif
