#ifndef GAVEL_TESTS_KIT_EXAMPLE_STORE_H
#define GAVEL_TESTS_KIT_EXAMPLE_STORE_H

#include "store/store.h"

/* The URL "example:", for the server of example_server.h. */
extern const struct store_type example_store_type;

#endif
