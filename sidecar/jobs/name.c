#include "jobs/name.h"

#include "base/text.h"

#include <string.h>

bool job_name_is_valid(const char *name) {
    size_t length = strlen(name);
    return length > 0 && length <= JOB_NAME_MAX && name[0] != '-' && strchr(name, ' ') == nullptr &&
           text_is_plain(name, length);
}
