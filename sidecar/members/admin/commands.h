#ifndef GAVEL_MEMBERS_ADMIN_COMMANDS_H
#define GAVEL_MEMBERS_ADMIN_COMMANDS_H

#include "members/admin/command.h"

/* Keeps the commands in progress, and takes each one through its phases. */

/* The reply may come from within the call. */
void commands_start(struct group *group, const struct command_request *request);
void commands_step(struct group *group);
/* Adds their writes to the exchange. */
void commands_write(struct group *group);
/* The exchange has failed. That ends each command that has yet to read or to write. */
void commands_exchange_failed(struct group *group);
/* The caller gets no more replies. What is in the store stays there. */
void commands_cancel(struct group *group, uint64_t caller);

#endif
