#include "base/dump.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/types.h>
#include <unistd.h>

#define FILTER_PATH "/proc/self/coredump_filter"
#define ELF_HEADERS_ONLY "0x10"

static const char *problem;
static char inherited[16]; /* the filter that we have replaced; "": none */

/* The kernel prints hexadecimal digits, but reads them only after "0x". */
static void save_filter(void) {
    int fd = open(FILTER_PATH, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (read(fd, inherited + 2, sizeof inherited - 3) > 0) {
        inherited[0] = '0';
        inherited[1] = 'x';
    }
    close(fd);
}

/* Returns 0, or an errno value. */
static int set_filter(const char *filter) {
    int fd = open(FILTER_PATH, O_WRONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    int error = write(fd, filter, strlen(filter)) < 0 ? errno : 0;
    close(fd);
    return error;
}

void dump_exclude_memory(void) {
    if (inherited[0] == '\0') {
        save_filter();
    }
    int error = set_filter(ELF_HEADERS_ONLY);
    if (error != 0) {
        problem = strerror(error);
        prctl(PR_SET_DUMPABLE, 0L, 0L, 0L, 0L);
    }
}

void dump_restore(void) {
    if (inherited[0] != '\0') {
        set_filter(inherited);
    }
}

const char *dump_problem(void) {
    return problem;
}
