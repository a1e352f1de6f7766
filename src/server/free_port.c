/* SPDX-License-Identifier: Apache-2.0 */
#include "server/free_port.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"

static unsigned port_of(int held)
{
    struct sockaddr_storage bound = {.ss_family = AF_UNSPEC};
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    socklen_t bytes = sizeof bound;
    int error = getsockname(held, (struct sockaddr *)&bound, &bytes);
    ASSERT(error == 0);
    memcpy(&v4, &bound, sizeof v4);
    memcpy(&v6, &bound, sizeof v6);
    return ntohs(bound.ss_family == AF_INET6 ? v6.sin6_port : v4.sin_port);
}

/* Bind a socket to a free port of @host. Return -1 and set errno on failure. */
static int hold(const char *host)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    const int on = 1;
    if (getaddrinfo(host, "0", &hints, &found) != 0) {
        errno = EADDRNOTAVAIL;
        return -1;
    }
    int held = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (held >= 0 && (setsockopt(held, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
                      bind(held, found->ai_addr, found->ai_addrlen) != 0)) {
        int error = errno;
        (void)close(held);
        errno = error;
        held = -1;
    }
    freeaddrinfo(found);
    return held;
}

enum pyr_err port_hold(const char *address, struct port *ret_port, struct pyr_error *reterr)
{
    struct port port = {.held = -1};
    char host[sizeof port.address];
    const char *colon = strrchr(address, ':');
    (void)snprintf(port.address, sizeof port.address, "%s", address);
    if (colon && strcmp(colon, ":0") == 0) {
        bool has_brackets = address[0] == '[' && colon[-1] == ']';
        int bytes = (int)(colon - address) - (has_brackets ? 2 : 0);
        (void)snprintf(host, sizeof host, "%.*s", bytes, address + (has_brackets ? 1 : 0));
        port.held = hold(host);
        if (port.held < 0) {
            return err_set_errno(reterr, errno, "cannot find a free port at '%s'", address);
        }
        (void)snprintf(port.address, sizeof port.address, "%.*s:%u", (int)(colon - address),
                       address, port_of(port.held));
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
