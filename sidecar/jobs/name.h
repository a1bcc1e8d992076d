#ifndef GAVEL_JOBS_NAME_H
#define GAVEL_JOBS_NAME_H

/* What a job may be called. Needs only libc, so gavelctl can use it. */

constexpr int JOB_NAME_MAX = 200; /* bytes */
#define JOB_NAME_SHAPE                                                                             \
    "1 to 200 bytes of UTF-8 without spaces or control characters, not starting with -"

[[nodiscard]] bool job_name_is_valid(const char *name);

#endif
