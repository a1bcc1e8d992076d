#include "kit_server.h"

#include "store/kubernetes/kubernetes.h"

const struct contract_subject contract_subject = KIT_SUBJECT("kubernetes", &kubernetes_store_type);
