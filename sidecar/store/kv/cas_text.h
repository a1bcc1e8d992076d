#ifndef GAVEL_STORE_KV_CAS_TEXT_H
#define GAVEL_STORE_KV_CAS_TEXT_H

#include "store/kv/cas_lease.h"

/* An election's record as text: as a whole, and member by member for a store with its own format.
 */

constexpr int CAS_TEXT_MAX = 600; /* bytes, with the NUL */
constexpr int CAS_TTL_MAX_MS = INT32_MAX;

/* "gavel1 STATE TOKEN TTL_MS SINCE_MS BEAT NONCE HOLDER", or "" for CAS_FREE. BEAT rises with each
 * write. Returns `text`. */
const char *cas_text_format(const struct cas_record *record, char text[CAS_TEXT_MAX]);
/* The record is CAS_FOREIGN unless it formats to the very same text. */
void cas_text_parse(const char *text, size_t size, struct cas_record *record);

/* Only for the states that gavel writes. */
const char *cas_state_name(enum cas_state state);
[[nodiscard]] bool cas_state_parse(const char *name, enum cas_state *state);

/* Rounded up. */
int64_t cas_ttl_ms(const struct cas_record *record);

/* Sets the holder; "?" if the name cannot be shown. */
void cas_set_holder(struct cas_record *record, const char *name);

#endif
