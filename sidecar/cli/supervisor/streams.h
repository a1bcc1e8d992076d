#ifndef GAVEL_CLI_SUPERVISOR_STREAMS_H
#define GAVEL_CLI_SUPERVISOR_STREAMS_H

/* Opens /dev/null for missing standard streams. Otherwise the next file opened could become stderr
 * and receive messages. */
void streams_open_missing(void);

/* Notes the descriptors that this program has inherited. Call it before a library opens any. */
void streams_list_inherited(void);
/* Closes these, and points the standard streams to /dev/null. */
void streams_close_inherited(void);

#endif
