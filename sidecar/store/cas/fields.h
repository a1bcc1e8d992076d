#ifndef GAVEL_STORE_CAS_FIELDS_H
#define GAVEL_STORE_CAS_FIELDS_H

#include "store/cas/lock.h"

/* The members of a record as text, the same on all servers. */

#define CAS_TTL_MAX_MS INT32_MAX

/* Only for the states that gavel writes. */
const char *cas_state_name(enum cas_state state);
bool cas_state_parse(const char *name, enum cas_state *state);

/* Rounded up. */
int64_t cas_ttl_ms(const struct cas_record *record);

/* Sets the holder; "?" if the name cannot be shown. */
void cas_set_holder(struct cas_record *record, const char *name);

#endif
