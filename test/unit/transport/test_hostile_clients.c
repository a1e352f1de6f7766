/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a transport treats clients that are slow, too many, or send what it cannot accept.
 */
#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/endian.h"
#include "endpoint.h"
#include "lib/case.h"

enum { HOST_ONE = 0x7f000001, HOST_TWO = 0x7f000002, PAUSE_US = 5000 };

/* Only two large frames fit into the share for requests. */
static const struct transport_limits small = {.buffer_bytes_max = 1 << 20,
                                              .frame_bytes_max = 1 << 17,
                                              .idle_ms = 1000};

/* Connect a plain socket from @host to the client listener at @address. */
static int socket_from(uint32_t host, const char *address)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(host)};
    const struct timeval timeout = {.tv_sec = 60};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    CHECK_INT(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout), 0);
    CHECK_INT(bind(fd, (struct sockaddr *)&name, sizeof name), 0);
    name.sin_addr.s_addr = htonl(HOST_ONE);
    name.sin_port = htons((uint16_t)strtoul(strrchr(address, ':') + 1, NULL, 10));
    CHECK_INT(connect(fd, (struct sockaddr *)&name, sizeof name), 0);
    return fd;
}

static void announce(int fd, uint32_t bytes)
{
    uint8_t prefix[4];
    put_le32(prefix, bytes);
    CHECK_INT(send(fd, prefix, sizeof prefix, MSG_NOSIGNAL), sizeof prefix);
}

/* Send one byte on @fd, so that it is not idle, and pause. */
static void drip(int fd)
{
    (void)send(fd, "", 1, MSG_NOSIGNAL);
    (void)usleep(PAUSE_US);
}

/* Check that the next frame on @fd contains @text, and close @fd. */
static void check_error(int fd, const char *text)
{
    char message[PYR_ERROR_MESSAGE_MAX] = "";
    uint8_t prefix[4];

    do {
        CHECK_INT(recv(fd, prefix, sizeof prefix, MSG_WAITALL), sizeof prefix);
    } while (get_le32(prefix) == 0);
    CHECK(get_le32(prefix) < sizeof message);
    CHECK_INT(recv(fd, message, get_le32(prefix), MSG_WAITALL), get_le32(prefix));
    CHECK_TEXT(strstr(message, text) ? text : message, text);
    CHECK_INT(close(fd), 0);
}

static void send_frames(struct endpoint *client, struct connection_id id, size_t bytes, int count)
{
    for (int number = 1; number <= count; number++) {
        struct transport_buffer *frame =
            endpoint_frame(client, bytes, TRANSPORT_BULK, (uint64_t)number);
        CHECK_INT(transport_send_on(client->transport, id, TRANSPORT_BULK, frame), PYR_OK);
        transport_buffer_release(frame);
    }
}

TEST(hostile_clients, frame_has_a_deadline)
{
    struct endpoint *node = endpoint_create(&(struct transport_limits){.idle_ms = 200});
    const char *address = endpoint_listen(node, TRANSPORT_CLIENT);
    int fd = -1;

    /* If this thread is not scheduled for a while, the idle timeout comes first. */
    for (uint64_t round = 1; !strstr(endpoint_reason(node), "did not send"); round++) {
        CHECK(round < 20 && (fd < 0 || close(fd) == 0));
        fd = socket_from(HOST_ONE, address);
        announce(fd, 1 << 20);
        for (int i = 0; endpoint_count(node, ENDPOINT_CLOSED) < round; i++) {
            CHECK(i < 10000);
            drip(fd);
        }
    }
    check_error(fd, "did not send its request within 1200 ms");
    endpoint_destroy(node);
}

TEST(hostile_clients, slow_sender_gives_way_when_memory_is_short)
{
    struct endpoint *node = endpoint_create(&small);
    struct endpoint *client = endpoint_create(&(struct transport_limits){0});
    const char *address = endpoint_listen(node, TRANSPORT_CLIENT);
    int fds[2] = {socket_from(HOST_ONE, address), socket_from(HOST_ONE, address)};

    announce(fds[0], 100000);
    announce(fds[1], 100000);
    while (transport_read_counters(node->transport).buffer_bytes < 200000) {
        (void)usleep(PAUSE_US);
    }
    send_frames(client, endpoint_connect(client, address), 100000, 1);
    while (endpoint_count(node, ENDPOINT_CLOSED) == 0) {
        drip(fds[0]);
        drip(fds[1]);
    }
    CHECK(strstr(endpoint_reason(node), "too slow to send its request"));
    endpoint_wait(node, ENDPOINT_FRAMES, 1);
    CHECK_INT(close(fds[0]) + close(fds[1]), 0);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

TEST(hostile_clients, slow_reader_gives_way_when_memory_is_short)
{
    struct endpoint *node = endpoint_create(&(struct transport_limits){.idle_ms = 2000});
    struct transport_buffer *frame = endpoint_frame(node, 20 << 20, TRANSPORT_BULK, 1);
    int fd = socket_from(HOST_ONE, endpoint_listen(node, TRANSPORT_CLIENT));

    endpoint_wait(node, ENDPOINT_OPENED, 1);
    CHECK_INT(transport_send_on(node->transport, node->last_opened, TRANSPORT_BULK, frame), PYR_OK);
    transport_buffer_release(frame);
    while (endpoint_count(node, ENDPOINT_CLOSED) == 0) {
        CHECK(!transport_buffer_acquire_response(node->transport, 100 << 20));
        drip(fd);
    }
    CHECK(strstr(endpoint_reason(node), "too slow to read its response"));
    CHECK_INT(close(fd), 0);
    endpoint_destroy(node);
}

TEST(hostile_clients, postponed_frame_pauses_reading_and_shows_as_a_stall)
{
    struct endpoint *node = endpoint_create(&small);
    struct endpoint *client = endpoint_create(&small);
    node->postpone_count = 1U << 30;

    send_frames(client, endpoint_connect(client, endpoint_listen(node, TRANSPORT_CLIENT)), 100, 50);
    for (int i = 0; !transport_read_counters(node->transport).is_stalled; i++) {
        CHECK(i < 10000);
        (void)usleep(PAUSE_US);
    }
    CHECK_INT(endpoint_count(node, ENDPOINT_FRAMES), 0);
    node->postpone_count = 2;
    endpoint_wait(node, ENDPOINT_FRAMES, 50);
    for (int i = 0; transport_read_counters(node->transport).is_stalled; i++) {
        CHECK(i < 10000);
        (void)usleep(PAUSE_US);
    }
    CHECK_INT(node->out_of_order + node->corrupt_frames, 0);
    endpoint_destroy(client);
    endpoint_destroy(node);
}

/* The client writes more than the sockets hold before it reads. A reset would fail the write. */
TEST(hostile_clients, error_frame_survives_unread_input)
{
    static const uint8_t body[12 << 20];
    struct endpoint *node = endpoint_create(&(struct transport_limits){.frame_bytes_max = 1 << 20});
    int fd = socket_from(HOST_ONE, endpoint_listen(node, TRANSPORT_CLIENT));

    announce(fd, sizeof body);
    CHECK_INT(send(fd, body, sizeof body, MSG_NOSIGNAL), sizeof body);
    check_error(fd, "too long (maximum 1048576)");
    endpoint_wait(node, ENDPOINT_CLOSED, 1);
    endpoint_destroy(node);
}

TEST(hostile_clients, one_address_cannot_keep_all_connections)
{
    struct endpoint *node =
        endpoint_create(&(struct transport_limits){.connections_max = 4, .idle_ms = 600000});
    const char *address = endpoint_listen(node, TRANSPORT_CLIENT);
    int fds[6];

    for (uint64_t i = 0; i < 6; i++) {
        if (i == 4) {
            check_error(socket_from(HOST_ONE, address), "the limit is 4");
        }
        fds[i] = socket_from(i < 4 ? HOST_ONE : HOST_TWO, address);
        endpoint_wait(node, ENDPOINT_OPENED, i + 1);
    }
    check_error(socket_from(HOST_TWO, address), "the limit is 4"); /* Each address has half. */
    check_error(fds[3], "the limit is 4");
    check_error(fds[2], "the limit is 4");
    CHECK_INT(transport_read_counters(node->transport).clients_open, 4);
    CHECK_INT(close(fds[0]) + close(fds[1]) + close(fds[4]) + close(fds[5]), 0);
    endpoint_destroy(node);
}
