/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reserves a free port before listening on it.
 *
 * A node advertises its client address before the listener opens. With port 0, it therefore first
 * binds a socket without listening. SO_REUSEADDR lets the listener bind the same port, and the
 * kernel assigns it to no other socket meanwhile.
 *
 * Threads: the main thread only.
 */
#pragma once

#include "base/err.h"
#include "base/limits.h"

struct port {
    char address[ADDRESS_BYTES_MAX + 1]; /* "host:port", with the actual port. */
    int held;                            /* The reserving socket, or -1. */
};

/** Fill *@ret_port from the "host:port" @address, reserving a free port if the port is 0. The
 * caller must call port_release. */
enum pyr_err port_hold(const char *address, struct port *ret_port, struct pyr_error *reterr);

/** Close the reserving socket once the listener is open. The address stays valid. */
void port_release(struct port *port);
