/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests port reservation in server/process/free_port.c.
 */
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/case.h"
#include "server/process/free_port.h"

/* Listen on @port with SO_REUSEADDR, as a node does. */
static int listener_at(long port)
{
    const struct sockaddr_in here = {.sin_family = AF_INET,
                                     .sin_port = htons((uint16_t)port),
                                     .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int on = 1;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(listener >= 0);
    CHECK_INT(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on), 0);
    CHECK_INT(bind(listener, (const struct sockaddr *)&here, sizeof here), 0);
    CHECK_INT(listen(listener, 1), 0);
    return listener;
}

/* A node advertises its port before listening, so no other socket may get it in between. */
TEST(port_hold, keeps_a_free_port_for_its_listener)
{
    struct port one;
    struct port other;
    struct pyr_error error;
    CHECK_INT(port_hold("127.0.0.1:0", &one, &error), PYR_OK);
    CHECK_INT(port_hold("127.0.0.1:0", &other, &error), PYR_OK);
    CHECK(strcmp(one.address, other.address) != 0);

    long port = strtol(strchr(one.address, ':') + 1, nullptr, 10);
    CHECK(port > 0);
    int listener = listener_at(port);

    port_release(&one);
    port_release(&other);
    (void)close(listener);
}

TEST(port_hold, leaves_addresses_with_a_port_alone)
{
    struct port port;
    struct pyr_error error;
    CHECK_INT(port_hold("a.example:9192", &port, &error), PYR_OK);
    CHECK_TEXT(port.address, "a.example:9192");
    CHECK_INT(port.held, -1);
    CHECK_INT(port_hold("256.0.0.1:0", &port, &error), PYR_ERR_IO);
}
