#ifndef GAVEL_SUPERVISOR_STREAMS_H
#define GAVEL_SUPERVISOR_STREAMS_H

/* Opens /dev/null for missing standard streams. Otherwise the next file opened could become stderr
 * and receive messages. */
void streams_open_missing(void);

#endif
