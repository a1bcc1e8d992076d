#ifndef GAVEL_STORE_ETCD_PASTE_H
#define GAVEL_STORE_ETCD_PASTE_H

#include "store/url_paste.h"

/* store_type.from_paste: a command line of etcdctl, its variables, or a list of endpoints on
 * port 2379. */
enum paste_result etcd_from_paste(const struct paste *paste, struct url_text *url,
                                  struct error *error);

#endif
