#ifndef GAVEL_BASE_BUILD_H
#define GAVEL_BASE_BUILD_H

/* Describes this build: its version, revision and compiler. */

/* Static strings that describe the build. The revision is "unknown" if the sources were not in a
 * git checkout and none was configured. */
const char *build_version(void);
const char *build_revision(void);
/* Compiler, build type, processor: "GNU 12.2.0, RelWithDebInfo, x86_64". */
const char *build_details(void);

#endif
