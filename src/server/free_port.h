/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/free_port - a free port, known before anybody listens there.
 *
 * A node tells others where clients reach it before its listener for them opens. Told to listen at
 * port 0, it therefore holds a free one first: bound, not listening. SO_REUSEADDR on both sides
 * lets the listener have it, and the kernel gives it to nobody else meanwhile.
 *
 * Threads: the main one.
 */
#ifndef SERVER_FREE_PORT_H
#define SERVER_FREE_PORT_H

#include "base/err.h"
#include "base/limits.h"

struct port {
    char address[ADDRESS_BYTES_MAX + 1]; /* "host:port", where the port is not 0. */
    int held;                            /* -1: nothing is. */
};

/** Make *@ret_port of @address, "host:port": with a free port that is held if it says 0. Gives:
 * port_release. PYR_ERR_IO and its like: there is none to have. */
MUST_CHECK enum pyr_err port_hold(const char *address,
                                  struct port *ret_port,
                                  struct pyr_error *reterr);

/** Let go of what @port holds: somebody listens there. Its address stays. */
void port_release(struct port *port);

#endif /* SERVER_FREE_PORT_H */
