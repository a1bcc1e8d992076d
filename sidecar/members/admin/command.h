#ifndef GAVEL_MEMBERS_ADMIN_COMMAND_H
#define GAVEL_MEMBERS_ADMIN_COMMAND_H

#include "members/state.h"

/*
 * An operator's command in progress. It first reads the records, then checks whether it can be
 * done, writes its record, and waits for the effect. Its caller gets replies on the way; see
 * `struct admin_reply`.
 */
constexpr int COMMANDS_MAX = 64;
constexpr int REPLY_TEXT_SIZE = 480;

enum command_kind { COMMAND_READ, COMMAND_TRANSFER, COMMAND_PAUSE, COMMAND_RESUME, COMMAND_LEAVE };

struct command_request {
    enum command_kind kind;
    uint64_t caller;
    size_t election;                 /* or ALL_ELECTIONS, but not for a transfer */
    char identity[IDENTITY_MAX + 1]; /* whom it is about */
    int64_t for_ms;                  /* of a pause; 0: no end */
    bool force;
    bool no_wait; /* a leave is answered without waiting for announced work */
};

enum command_phase { COMMAND_READING, COMMAND_WRITING, COMMAND_WAITING, COMMAND_OVER };

struct command {
    struct list_link link;
    const struct group *group;
    struct command_request request;
    enum command_phase phase;
    int64_t started_ns, deadline_ns;
    uint64_t said;   /* a hash of the text of the last ADMIN_WAIT */
    int64_t look_ns; /* a transfer wants the lock to be read again after this; 0: it doesn't */
    bool pins;       /* a transfer has found that we, its target, lead already */
    union {
        struct transfer_record transfer;
        struct pause_record pause;
    };
};

/* What differs between the kinds. `step` is called in every phase but the last, once the records
 * have been read. `write` adds to the exchange in COMMAND_WRITING. */
struct command_rules {
    void (*step)(struct command *command);
    void (*write)(struct roster *roster, const struct command *command);
};
extern const struct command_rules transfer_rules, pause_rules, resume_rules;

/* For the rules. */
void command_succeed(struct command *command);
[[gnu::format(printf, 3, 4)]] void command_fail(struct command *command, const char *code,
                                                const char *format, ...);
/* Sends an ADMIN_WAIT, unless it is the same as the last one. */
[[gnu::format(printf, 2, 3)]] void command_report(struct command *command, const char *format, ...);
/* The record of the member that the command is about; NULL: there is none, or it is gone. */
const struct member_record *command_member(const struct command *command);
/* Fails because command_member() is NULL. `cure` may be empty. */
void command_fail_absent(struct command *command, const char *cure);
/* Fails the command, and returns false, if a guest has not found its target and the locks show that
 * the replicas keep their records elsewhere, or none. */
[[nodiscard]] bool command_check_home(struct command *command);
/* How long it may take until every member has read the records, and we have seen its next beat. */
int64_t command_round_ns(const struct group *group);
/* How long a leader may need to release the lock. */
int64_t command_drain_ns(const struct group *group);

#endif
