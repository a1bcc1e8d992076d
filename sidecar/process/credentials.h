#ifndef GAVEL_PROCESS_CREDENTIALS_H
#define GAVEL_PROCESS_CREDENTIALS_H

#include "config/config.h"

#include <uv.h>

/*
 * The credentials with which this sidecar reaches its store: URL, user, password, TLS files. All of
 * them can come from files, which are read again on SIGHUP. Secrets are also read after the store
 * has refused a login, and TLS files when they change. A thread reads them, because a disk can be
 * slow and a system's CA bundle takes long to parse. Loop thread only.
 */
struct credentials;

/* Reads the TLS files if the URL needs them. On NULL, error is set. `config` must stay valid, and
 * its URL, user and password may change whenever the loop runs. */
struct credentials *credentials_create(uv_loop_t *loop, struct config *config, struct error *error);

/* The current values, for store_setup. */
struct store_access credentials_current(const struct credentials *credentials);
/* The store that gets new values. */
void credentials_set_store(struct credentials *credentials, struct store *store);

/* SIGHUP: reads everything again, and logs the result. */
void credentials_reload(struct credentials *credentials);
/* The store has refused user or password: reads them again, in case they have changed. If not, and
 * the password has blanks, line ends or quotes around it, the store gets it without them. Returns
 * false if there is nothing else to try. */
[[nodiscard]] bool credentials_refused(struct credentials *credentials);
/* Only reads them again. The password in use may be right, so it keeps its form. */
void credentials_maybe_refused(struct credentials *credentials);

/* The store gets no more values. Free the rest when the loop has ended and the store is closed. */
void credentials_close(struct credentials *credentials);
void credentials_free(struct credentials *credentials);

#endif
