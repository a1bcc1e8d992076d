#ifndef GAVEL_TESTS_KIT_OPEN_FILES_H
#define GAVEL_TESTS_KIT_OPEN_FILES_H

#include <sys/resource.h>

/* A login's usual soft limit of 1,024 files is too low for a crowd of clients. */
static inline bool raise_descriptor_limit(rlim_t wanted) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return false;
    }
    limit.rlim_cur = limit.rlim_max < wanted ? limit.rlim_max : wanted;
    return setrlimit(RLIMIT_NOFILE, &limit) == 0;
}

#endif
