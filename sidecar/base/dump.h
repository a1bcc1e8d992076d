#ifndef GAVEL_BASE_DUMP_H
#define GAVEL_BASE_DUMP_H

/*
 * Our memory and environment contain passwords, some of them in copies made by libraries. So core
 * dumps are limited to notes and registers, see coredump_filter in core(5). Main thread only.
 * Children inherit the setting.
 */

/* Call this before reading passwords. If the filter cannot be set, core dumps are disabled
 * altogether (PR_SET_DUMPABLE). */
void dump_exclude_memory(void);

/* Undoes that, in a child that is about to execute another program. */
void dump_restore(void);

/* Why the filter could not be set, or NULL. */
const char *dump_problem(void);

#endif
