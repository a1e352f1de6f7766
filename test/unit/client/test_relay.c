/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a relay does not trust its confined client. test/cluster/test_sql_http.py and
 * test_http_auth.py use it with real nodes.
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/endian.h"
#include "client/api.h"
#include "client/relay.h"
#include "lib/case.h"
#include "transport/socket_address.h"

enum { WAIT_MS = 20000 };

/* A listener that stands in for a node, or for another host. */
struct fake_host {
    int listener;
    char address[32];
};

struct relay_fixture {
    struct fake_host node;
    struct pyr_client *client;
    struct relay *relay;
    int control; /* The confined client's socket to the relay. */
    int tunnel;  /* Its connection. */
};

static struct fake_host open_host(void)
{
    struct fake_host host;

    CHECK_INT(socket_listen_at("tcp4://127.0.0.1:0", &host.listener), 0);
    const struct socket_address address = socket_local_address(host.listener);
    (void)snprintf(host.address, sizeof host.address, "127.0.0.1:%u", socket_port(&address));
    return host;
}

static bool is_readable(int fd, int timeout_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, timeout_ms) > 0;
}

/* Open a relay, and ask it for a connection to @address, or to its node if that is NULL. */
static struct relay_fixture open_tunnel(const char *address)
{
    struct relay_fixture fixture = {.node = open_host()};
    const struct client_login login = {.user = "ann", .password = "secret"};
    alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(int))];
    /* QEMU's emulation of recvmsg does nothing if it gets no buffer. */
    struct iovec part = {.iov_base = &(uint8_t){0}, .iov_len = 1};
    struct msghdr answer = {.msg_iov = &part,
                            .msg_iovlen = 1,
                            .msg_control = control,
                            .msg_controllen = sizeof control};

    CHECK_INT(
        api_client_open(fixture.node.address, nullptr, &login, nullptr, &fixture.client, nullptr),
        PYR_OK);
    CHECK_INT(relay_open(fixture.client->io, fixture.client->client, &fixture.relay,
                         &fixture.control, nullptr),
              PYR_OK);
    address = address ? address : fixture.node.address;
    CHECK(send(fixture.control, address, strlen(address), 0) > 0);
    relay_serve(fixture.relay);
    CHECK(recvmsg(fixture.control, &answer, 0) >= 0 && answer.msg_controllen > 0);
    memcpy(&fixture.tunnel, control + CMSG_LEN(0), sizeof fixture.tunnel);
    return fixture;
}

static void close_tunnel(struct relay_fixture *fixture)
{
    relay_close(fixture->relay);
    CHECK_INT(pyr_client_close(fixture->client, nullptr), PYR_OK);
    (void)close(fixture->tunnel);
    (void)close(fixture->control);
    (void)close(fixture->node.listener);
}

static void send_kind(int fd, enum wire_kind kind)
{
    const struct wire_message message = {.kind = kind,
                                         .version = kind == WIRE_CLIENT_HELLO ? WIRE_VERSION_BASE
                                                                              : WIRE_VERSION_MIN};
    uint8_t frame[256];
    size_t bytes = 0;

    CHECK_INT(wire_encode(&message, (struct bytes_mut){frame, sizeof frame}, &bytes, nullptr),
              PYR_OK);
    CHECK_INT(send(fd, frame, bytes, MSG_NOSIGNAL), bytes);
}

/* Return the kind of the next frame from @fd. */
static enum wire_kind receive_kind(int fd)
{
    uint8_t frame[1024];
    uint32_t bytes = 0;
    struct wire_message message;

    CHECK(is_readable(fd, WAIT_MS));
    CHECK_INT(recv(fd, &bytes, sizeof bytes, MSG_PEEK), sizeof bytes);
    bytes = get_le32(&bytes) + sizeof bytes;
    CHECK(bytes <= sizeof frame);
    CHECK_INT(recv(fd, frame, bytes, 0), bytes);
    CHECK_INT(wire_decode((struct bytes){frame, bytes}, &(struct wire_arena){0}, &message, nullptr),
              PYR_OK);
    return message.kind;
}

TEST(relay, forwards_no_request_before_the_login)
{
    struct relay_fixture fixture = open_tunnel(nullptr);

    send_kind(fixture.tunnel, WIRE_CLIENT_HELLO);
    send_kind(fixture.tunnel, WIRE_PING);
    CHECK(is_readable(fixture.node.listener, WAIT_MS));
    int node = accept4(fixture.node.listener, nullptr, nullptr, SOCK_CLOEXEC);
    CHECK_INT(receive_kind(node), WIRE_CLIENT_HELLO);
    CHECK_INT(receive_kind(node), WIRE_LOGIN);
    send_kind(fixture.tunnel, WIRE_PING);
    CHECK(!is_readable(node, 100));
    (void)close(node);
    close_tunnel(&fixture);
}

TEST(relay, refuses_a_request_in_place_of_the_handshake)
{
    struct relay_fixture fixture = open_tunnel(nullptr);

    send_kind(fixture.tunnel, WIRE_PING);
    CHECK_INT(receive_kind(fixture.tunnel), WIRE_LOGIN_RESPONSE);
    CHECK(!is_readable(fixture.node.listener, 0));
    close_tunnel(&fixture);
}

TEST(relay, connects_only_to_the_nodes_of_the_cluster)
{
    const struct fake_host other = open_host();
    struct relay_fixture fixture = open_tunnel(other.address);

    client_abort(fixture.client->client); /* The fake node would not send metadata. */
    send_kind(fixture.tunnel, WIRE_CLIENT_HELLO);
    CHECK_INT(receive_kind(fixture.tunnel), WIRE_LOGIN_RESPONSE);
    CHECK(!is_readable(other.listener, 0));
    close_tunnel(&fixture);
    (void)close(other.listener);
}
