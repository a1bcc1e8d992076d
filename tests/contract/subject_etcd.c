#include "kit_server.h"

#include "store/etcd/etcd.h"

const struct contract_subject contract_subject = KIT_SUBJECT("etcd", &etcd_store_type);
