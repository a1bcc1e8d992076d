#include "cli/summary.h"

#include "cli/table.h"

#include <jansson.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#define TROUBLES_MAX 4 /* more would be hard to read */
#define PHRASE_SIZE 256

struct trouble {
    char text[PHRASE_SIZE];
    const char *election; /* one that has it */
    size_t elections;     /* how many have it */
};

struct summary {
    const json_t *members; /* the array, or NULL */
    const json_t *status;  /* of the election being examined */
    struct trouble troubles[TROUBLES_MAX];
    size_t count;
    bool more;
    char sentence[(TROUBLES_MAX + 2) * PHRASE_SIZE];
};

static bool has(const json_t *object, const char *member, const char *text) {
    return strcmp(text_of(object, member), text) == 0;
}

static bool leads(const json_t *status) {
    return json_is_true(json_object_get(status, "leader"));
}

bool summary_is_observer(const struct json_t *status) {
    return has(status, "sits_out", "observer");
}

/* ---- What is wrong ---- */

static void add_trouble(struct summary *summary, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void add_trouble(struct summary *summary, const char *format, ...) {
    struct trouble trouble = {.election = text_of(summary->status, "election"), .elections = 1};
    va_list list;
    va_start(list, format);
    (void)vsnprintf(trouble.text, sizeof trouble.text, format, list);
    va_end(list);
    for (size_t i = 0; i < summary->count; i++) {
        if (strcmp(summary->troubles[i].text, trouble.text) == 0) {
            summary->troubles[i].elections++;
            return;
        }
    }
    if (summary->count < TROUBLES_MAX) {
        summary->troubles[summary->count++] = trouble;
    } else {
        summary->more = true;
    }
}

/* Returns NULL if there is none. */
static const char *store_trouble(const json_t *status) {
    static const struct {
        const char *reason, *text;
    } reasons[] = {
        {"starting", "the store has not replied yet"},
        {"store-unreachable", "the store is unreachable"},
        {"store-refused", "the store replies with an error"},
        {"deadline", "the store did not renew the lease in time"},
        {"foreign-value", "the lock has a value that gavel did not write"},
    };
    /* A follower's reason may be about the past. Its detail is not. */
    const char *detail = text_of(status, "detail");
    bool over = has(status, "state", "follower") && !has(status, "reason", "foreign-value") &&
                strstr(detail, "the store") == NULL;
    for (size_t i = 0; !over && i < sizeof reasons / sizeof reasons[0]; i++) {
        if (has(status, "reason", reasons[i].reason)) {
            return reasons[i].text;
        }
    }
    /* No other member of the JSON shows this. */
    bool unconfirmed = strstr(detail, "renewal was not confirmed") != NULL;
    return unconfirmed ? "the store did not confirm the last renewal" : NULL;
}

static bool all_are_out(const json_t *members) {
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        if (!has(member, "condition", "out") && !has(member, "condition", "gone")) {
            return false;
        }
    }
    return json_array_size(members) > 0;
}

/* Returns "" if it is unknown. */
static const char *holder_condition(const struct summary *summary) {
    if (leads(summary->status)) {
        return text_of(summary->status, "condition");
    }
    for (size_t i = 0; i < json_array_size(summary->members); i++) {
        const json_t *member = json_array_get(summary->members, i);
        if (has(member, "identity", text_of(summary->status, "holder"))) {
            return text_of(member, "condition");
        }
    }
    return "";
}

static bool is_last_resort(const char *condition) {
    return strcmp(condition, "unready") == 0 || strcmp(condition, "leaving") == 0;
}

static void examine_holder(struct summary *summary) {
    const json_t *standbys = json_object_get(summary->status, "standbys");
    const char *condition = holder_condition(summary);
    if (is_last_resort(condition)) {
        add_trouble(summary, "the leader is %s", condition);
    }
    if (json_is_integer(standbys) && json_integer_value(standbys) == 0) {
        add_trouble(summary, "there is no standby");
    }
}

static void examine_self(struct summary *summary) {
    const json_t *status = summary->status;
    if (has(status, "sits_out", "paused")) {
        add_trouble(summary, "this replica is paused");
    } else if (!has(status, "sits_out", "")) {
        add_trouble(summary, "this replica does not compete (%s)", text_of(status, "sits_out"));
    } else if (!leads(status) && is_last_resort(text_of(status, "condition"))) {
        add_trouble(summary, "this replica is %s", text_of(status, "condition"));
    }
}

static void examine(struct summary *summary, const json_t *status) {
    const json_t *warnings = json_object_get(status, "warnings");
    const char *store = store_trouble(status);
    bool held = !has(status, "holder", "");
    summary->status = status;
    if (store != NULL) {
        add_trouble(summary, "%s", store);
    }
    if (held) {
        examine_holder(summary);
    }
    if (!held && store == NULL && all_are_out(summary->members)) {
        add_trouble(summary, "all replicas are paused or out");
    } else if (!summary_is_observer(status)) {
        examine_self(summary);
    }
    if (json_array_size(warnings) > 1) {
        add_trouble(summary, "there are %zu warnings", json_array_size(warnings));
    } else if (json_is_string(json_array_get(warnings, 0))) {
        add_trouble(summary, "there is a warning (%s)",
                    json_string_value(json_array_get(warnings, 0)));
    }
}

/* ---- The sentence ---- */

static void say(struct summary *summary, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void say(struct summary *summary, const char *format, ...) {
    size_t used = strlen(summary->sentence);
    va_list list;
    va_start(list, format);
    (void)vsnprintf(summary->sentence + used, sizeof summary->sentence - used, format, list);
    va_end(list);
}

static void say_holder(struct summary *summary, const json_t *status) {
    say(summary, leads(status) ? "This replica (%s) leads" : "%s leads", text_of(status, "holder"));
}

/* Returns whether the election has a leader. */
static bool say_who_leads_one(struct summary *summary, const json_t *status) {
    const char *name = text_of(status, "election");
    const char *self = text_of(status, "identity");
    json_int_t standbys = json_integer_value(json_object_get(status, "standbys"));
    if (!has(status, "holder", "")) {
        say_holder(summary, status);
        say(summary, " %s", name);
        if (standbys > 0) {
            say(summary, " with %" JSON_INTEGER_FORMAT " standby%s", standbys,
                standbys > 1 ? "s" : "");
        }
        return true;
    }
    if (has(status, "state", "pending")) {
        say(summary, "This replica (%s) will lead %s once the last lease has expired", self, name);
    } else if (has(status, "state", "resigning")) {
        say(summary, "This replica (%s) is stepping down as leader of %s", self, name);
    } else if (has(status, "state", "unknown") || store_trouble(status) != NULL) {
        say(summary, "This replica (%s) does not know who leads %s", self, name);
    } else {
        say(summary, "Nobody leads %s", name);
    }
    return false;
}

/* Returns whether all elections have a leader. */
static bool say_who_leads_several(struct summary *summary, const json_t *elections) {
    const json_t *first = json_array_get(elections, 0);
    size_t count = json_array_size(elections);
    size_t own = 0, vacant = 0, same = 0;
    for (size_t i = 0; i < count; i++) {
        const json_t *status = json_array_get(elections, i);
        own += leads(status);
        vacant += !leads(status) && has(status, "holder", "");
        same += has(status, "holder", text_of(first, "holder"));
    }
    if (vacant == count) {
        say(summary, "None of the %zu elections has a known leader", count);
    } else if (same == count) {
        say_holder(summary, first);
        say(summary, " all %zu elections", count);
    } else if (summary_is_observer(first)) {
        say(summary, "%zu of %zu elections have a leader", count - vacant, count);
    } else {
        say(summary, "This replica (%s) leads %zu of %zu elections", text_of(first, "identity"),
            own, count);
        if (own + vacant < count) {
            say(summary, ", others lead %zu", count - own - vacant);
        }
        if (vacant > 0) {
            say(summary, ", and %zu %s no known leader", vacant, vacant > 1 ? "have" : "has");
        }
    }
    return vacant == 0;
}

static void say_troubles(struct summary *summary, size_t elections) {
    for (size_t i = 0; i < summary->count; i++) {
        const struct trouble *trouble = &summary->troubles[i];
        bool last = i + 1 == summary->count && !summary->more;
        say(summary, "%s%s", i == 0 ? "" : (last ? " and " : ", "), trouble->text);
        if (trouble->elections == 1 && elections > 1) {
            say(summary, " in %s", trouble->election);
        } else if (trouble->elections < elections) {
            say(summary, " in %zu elections", trouble->elections);
        }
    }
    say(summary, "%s", summary->more ? ", and more" : "");
}

void summary_print(const struct json_t *elections, const struct json_t *members) {
    struct summary summary = {.members = NULL};
    size_t count = json_array_size(elections);
    bool standbys_known = true;
    if (json_is_true(json_object_get(members, "enabled"))) {
        summary.members = json_object_get(members, "members");
    }
    for (size_t i = 0; i < count; i++) {
        const json_t *status = json_array_get(elections, i);
        examine(&summary, status);
        standbys_known &= json_is_integer(json_object_get(status, "standbys"));
    }
    bool led = count == 1 ? say_who_leads_one(&summary, json_array_get(elections, 0))
                          : say_who_leads_several(&summary, elections);
    if (summary.count > 0) {
        say(&summary, led ? ", but " : "; ");
        say_troubles(&summary, count);
    } else if (led) {
        say(&summary, standbys_known ? ", and all is well" : ", and no problem is known here");
    }
    print_line("%s.", summary.sentence);
}
