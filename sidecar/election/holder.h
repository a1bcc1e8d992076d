#ifndef GAVEL_ELECTION_HOLDER_H
#define GAVEL_ELECTION_HOLDER_H

#include "election/view.h"

/* The holder of a lock as readers see it. No promise depends on it. But the members tell by this
 * text, and by its `~`, who holds the lock, so transfers and steps down go by it. */

/* When the lock was acquired; 0 if the store does not know or the time is nonsense. */
int64_t holder_since_ms(const struct store_reply *reply);

/* Sets the view's holder from a NO. Our `identity` may be NULL. A holder that has it is shown as
 * IDENTITY~NONCE. */
void holder_show(struct view *view, const struct store_reply *reply, const char *identity);

#endif
