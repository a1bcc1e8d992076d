#ifndef GAVEL_CLI_SUPERVISOR_INHERITED_H
#define GAVEL_CLI_SUPERVISOR_INHERITED_H

/* Handles the file descriptors that this program was started with. */

/* Opens /dev/null for missing standard streams. Otherwise the next file opened could become stderr
 * and receive messages. */
void inherited_open_missing_streams(void);

/* Notes the descriptors that this program has inherited. Call it before a library opens any. */
void inherited_list(void);
/* Closes these, and points the standard streams to /dev/null. */
void inherited_close(void);

#endif
