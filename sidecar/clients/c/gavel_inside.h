#ifndef GAVEL_CLIENTS_C_GAVEL_INSIDE_H
#define GAVEL_CLIENTS_C_GAVEL_INSIDE_H

/* Only for builds that list the files of version 0.1. */

#include "protocol.h"

#endif
