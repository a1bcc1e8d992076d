/* Only for builds that list the files of version 0.1. The code is in gavel.c. */

#include "gavel_inside.h"
