#include "store/store.h"

#include "store/etcd/etcd.h"
#include "store/kubernetes/kubernetes.h"
#include "store/local/local.h"
#include "store/postgres/postgres.h"
#include "store/redis/redis.h"
#include "store/redlock/redlock.h"

#include <stdio.h>
#include <string.h>

/* To add a store, add it here and its folder to CMakeLists.txt. */
const struct store_ops *const stores[] = {
    &local_store_ops,
    &redis_store_ops,
    &redlock_store_ops,
    &postgres_store_ops,
    &kubernetes_store_ops,
    &etcd_store_ops,
    NULL,
};

const char *store_url_forms(char text[STORE_FORMS_MAX]) {
    size_t length = 0;
    for (size_t i = 0; stores[i] != NULL; i++) {
        int added = snprintf(text + length, STORE_FORMS_MAX - length, "%s%s", i > 0 ? ", " : "",
                             stores[i]->url_form);
        length += (size_t)added;
        if (length >= STORE_FORMS_MAX) {
            length = STORE_FORMS_MAX - 1;
        }
    }
    return text;
}

const struct store_ops *store_for_url(const char *url, struct error *error) {
    char forms[STORE_FORMS_MAX];
    for (size_t i = 0; stores[i] != NULL; i++) {
        if (stores[i]->claims(url)) {
            return stores[i];
        }
    }
    /* Do not quote the URL, because it may contain a password. */
    error_set(error, "unsupported URL; use one of: %s", store_url_forms(forms));
    return NULL;
}

const char *store_show_url(const char *url, struct store_url *parsed) {
    struct error ignored;
    memset(parsed, 0, sizeof *parsed);
    const struct store_ops *store = store_for_url(url, &ignored);
    return store != NULL && store->parse(url, parsed, &ignored) ? parsed->shown : "(hidden)";
}
