#ifndef GAVEL_STORE_ETCD_REPLY_H
#define GAVEL_STORE_ETCD_REPLY_H

#include "net/rest.h"
#include "store/etcd/cluster.h"

/* What the replies of etcd's JSON gateway mean, apart from their keys. */

struct etcd_login {
    const char *user, *password; /* "": none */
    char *authorization;         /* the header line; NULL: no token */
};

struct etcd_header etcd_reply_header(const json_t *json);
[[nodiscard]] bool etcd_reply_wants_login(const struct rest_reply *reply);
/* Whether a login has failed because authentication is off. */
[[nodiscard]] bool etcd_reply_needs_no_login(const struct rest_reply *reply);
/* The header line for the token of a login, for memory_free_secret(); NULL: it has none. */
char *etcd_reply_authorization(const struct rest_reply *reply);
/* Fills in the problem of a failed attempt. The login is concealed in it. */
void etcd_reply_explain(const struct rest_attempt *attempt, const struct etcd_login *login,
                        const char *prefix, struct rest_reply *reply);

#endif
