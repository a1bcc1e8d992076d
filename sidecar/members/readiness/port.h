#ifndef GAVEL_MEMBERS_READINESS_PORT_H
#define GAVEL_MEMBERS_READINESS_PORT_H

#include <stdint.h>

/* Looks at the port of --follow-port. */

enum port_state { PORT_UNKNOWN, PORT_OPEN, PORT_CLOSED };

/* Whether anything in our network namespace listens on this TCP port, on any address. It asks the
 * kernel, so the application sees no connection, and it never blocks. PORT_UNKNOWN sets errno. */
enum port_state port_look(uint16_t port);

#endif
