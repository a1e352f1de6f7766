/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/free_port.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "transport/socket_address.h"

enum pyr_err port_hold(const char *address, struct port *ret_port, struct pyr_error *reterr)
{
    struct port port = {.held = -1};
    const char *colon = strrchr(address, ':');
    (void)snprintf(port.address, sizeof port.address, "%s", address);
    if (colon && strcmp(colon, ":0") == 0) {
        struct socket_addresses found;
        int error = EADDRNOTAVAIL;
        if (socket_resolve_tcp(address, AF_UNSPEC, &found) == 0) {
            error = socket_open_at(&found.addresses[0], false, &port.held);
        }
        TRY(err_check_errno(reterr, error, "cannot find a free port at '%s'", address));
        const struct socket_address bound = socket_local_address(port.held);
        (void)snprintf(port.address, sizeof port.address, "%.*s:%u", (int)(colon - address),
                       address, socket_port(&bound));
    }
    *ret_port = port;
    return PYR_OK;
}

void port_release(struct port *port)
{
    if (port->held >= 0) {
        (void)close(port->held);
    }
    port->held = -1;
}
