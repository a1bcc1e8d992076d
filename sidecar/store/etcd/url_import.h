#ifndef GAVEL_STORE_ETCD_URL_IMPORT_H
#define GAVEL_STORE_ETCD_URL_IMPORT_H

#include "store/url_import.h"

/* Turns the settings of other etcd clients into a URL. */

/* store_type.import_url: a command line of etcdctl, its variables, or a list of endpoints on
 * port 2379. */
enum url_import_result etcd_url_import(const struct url_import *paste, struct url_text *url,
                                       struct error *error);

#endif
