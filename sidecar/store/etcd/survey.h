#ifndef GAVEL_STORE_ETCD_SURVEY_H
#define GAVEL_STORE_ETCD_SURVEY_H

#include "store/etcd/reply.h"
#include "store/kv/rest.h"

/* Asks each endpoint of a list for its cluster, until all have answered and agree. If they differ,
 * it also asks which clusters have keys in our namespace. One endpoint alone is never asked. */
struct etcd_survey;

struct etcd_survey_setup {
    struct kv *store;
    const struct etcd_url *url;
    const struct etcd_login *login;
    struct etcd_cluster *cluster;   /* gets the results */
    void (*changed)(void *context); /* there is a result, or the first wait is over */
    void *context;
};

struct etcd_survey *etcd_survey_create(const struct etcd_survey_setup *setup);
/* Asks soon if anything is unknown. The first call starts the first wait. */
void etcd_survey_continue(struct etcd_survey *survey);
/* Whether other requests should wait for the first answers. */
[[nodiscard]] bool etcd_survey_is_starting(const struct etcd_survey *survey);
/* Drops the requests in flight, because the URL has changed. */
void etcd_survey_reset(struct etcd_survey *survey);
/* Free it once the store's handles are closed. */
void etcd_survey_close(struct etcd_survey *survey);
void etcd_survey_free(struct etcd_survey *survey);

#endif
