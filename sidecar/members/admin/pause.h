#ifndef GAVEL_MEMBERS_ADMIN_PAUSE_H
#define GAVEL_MEMBERS_ADMIN_PAUSE_H

#include "members/admin/command.h"

/* Carries out gavelctl pause and resume. Both wait until the member's record shows the effect. */
extern const struct command_rules pause_rules, resume_rules;

#endif
