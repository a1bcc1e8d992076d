#ifndef GAVEL_MEMBERS_REGISTRY_HISTORY_READ_H
#define GAVEL_MEMBERS_REGISTRY_HISTORY_READ_H

#include "members/state.h"

/* Queries on the changes of leader that the store has. history.c writes them. */

/* The leader kept losing its lease, so it let the others go first. */
#define WHY_UNRELIABLE "unreliable"

/* What a word in `why` or `ended` means. An unknown word is neither planned nor a fault. */
struct why_meaning {
    const char *word;
    bool planned; /* the leader has left on purpose, so flapping.c counts no restart */
    bool fault;   /* the status counts this change of leader as a fault */
};
struct why_meaning history_meaning(const char *word);

/* CELL_NONE: the store doesn't have it. */
size_t history_find_cell(const struct roster *roster, const char *election, uint64_t token);
/* Whether the changes of other elections have filled the history, and replaced all of this one. */
[[nodiscard]] bool history_has_forgotten(const struct roster *roster, const char *election);
/* The change in which the leader before this one began; NULL: the store doesn't have it. */
const struct leader_record *history_find_previous(const struct roster *roster,
                                                  const struct leader_record *change);
/* The record keeps the word as text, so that one from a newer release passes through. Such a word
 * counts as LEASE_EXPIRED here. */
enum lease_end history_lease_end(const struct leader_record *change);
/* What the previous holder has reported; empty: nothing. An unknown holder whose lease has expired
 * may have been killed before it wrote its change. */
const char *history_reported_why(const struct roster *roster, const struct leader_record *change);
/* A new leader that has missed the last grant doesn't know whose it was. But a reported reason must
 * come with the name of its author. Empty: not known. */
const char *history_previous_holder(const struct roster *roster,
                                    const struct leader_record *change);

/* Why the leader changed; empty: not known. */
const char *history_why(const struct group *group, const struct leader_record *change);
/* Sets `leaders`, `faults` and `unplanned_ms` from this election's stored changes. */
void history_survey(const struct candidacy *candidacy, struct board_survey *survey);

/* Lists the changes that the store has, newest first. Returns their number. */
size_t history_list(const struct group *group, const struct leader_record *list[HISTORY_MAX]);

#endif
