#ifndef GAVEL_BASE_ABORT_REPORT_H
#define GAVEL_BASE_ABORT_REPORT_H

/* Logs a last line when the process aborts. */

/* From now on, abort() first writes one line: to the log, or to stderr if there is none. This uses
 * a signal handler, because libraries abort too, as libuv does if it can't start a thread. */
void abort_report_install(void);

#endif
