#ifndef GAVEL_NET_TRUST_H
#define GAVEL_NET_TRUST_H

#include <stdbool.h>
#include <stddef.h>

/* What a CA file means. The rules are Go's, so a file that works with kubectl or etcdctl works
 * here. Any thread may call these. */

struct trust_result {
    size_t added;
    size_t first_invalid; /* number of the first certificate that was skipped, from 1; 0: none */
    bool cut_off;         /* the last block has no end */
};

/* Adds the certificates of a PEM text to the store, and skips everything else. Several may have the
 * same name. */
struct x509_store_st;
struct trust_result trust_add(struct x509_store_st *store, const char *text, size_t size);

/* From now on, a chain may end at any trusted certificate, not only at a self-signed one. This
 * holds for the whole process, libcurl and libpq included. */
void trust_partial_chains(void);

/* Returns the reason if this thread's last verification failed because of a date, or else NULL.
 * libpq reports only that it failed. This needs trust_partial_chains(). */
const char *trust_date_problem(void);

/* The path of the system's CA bundle. */
const char *trust_system_file(void);

#endif
