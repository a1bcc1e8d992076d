#ifndef GAVEL_TESTS_KIT_SERVED_H
#define GAVEL_TESTS_KIT_SERVED_H

/* A server that kit/serve.py runs for a test. It ends with the test. All functions block. */

#include <stdio.h>
#include <sys/types.h>

struct served {
    pid_t pid;        /* of serve.py */
    FILE *connection; /* to its input and output */
    unsigned port;
    char url[512];
    char socket[108]; /* Redis only */
    char why[256];    /* served_start() failed */
};

/* `options` ends with NULL, or is NULL. Returns false if the server is not installed, and ends the
 * test if it does not start. Sets the environment variables that its clients need. */
bool served_start(struct served *server, const char *name, const char *const *options);
void served_stop(struct served *server);

/* Runs one of the commands of serve.py. Returns whether it succeeded. */
[[gnu::format(printf, 2, 3)]] bool served_command(const struct served *server, const char *format,
                                                  ...);

#endif
