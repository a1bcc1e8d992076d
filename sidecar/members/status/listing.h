#ifndef GAVEL_MEMBERS_STATUS_LISTING_H
#define GAVEL_MEMBERS_STATUS_LISTING_H

#include "base/json.h"
#include "members/state.h"

/* The members and their history as JSON, from memory. `election` may be ALL_ELECTIONS. */
void listing_members(const struct group *group, size_t election, struct json_writer *json);
void listing_history(const struct group *group, size_t election, struct json_writer *json);

/* The others in one election. Its texts last until the next exchange ends. */
void listing_survey(const struct group *group, size_t election, struct board_survey *survey);

#endif
