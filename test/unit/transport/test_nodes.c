/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a full mesh of three transports in one process, over TCP, Unix socket files and inproc
 * addresses.
 */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "endpoint.h"
#include "lib/case.h"

#define NODES 3

/* Nodes 1 to 3 and their listen addresses. */
struct nodes {
    struct endpoint *endpoints[NODES];
    char addresses[NODES][300];
};

/* Start node @index, and replace its address with the one that it bound. */
static void nodes_start(struct nodes *nodes, uint32_t index)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct pyr_error error;

    nodes->endpoints[index] = endpoint_create(&quick);
    struct transport *transport = nodes->endpoints[index]->transport;
    enum pyr_err err = transport_listen(transport, nodes->addresses[index], &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
    (void)snprintf(nodes->addresses[index], sizeof nodes->addresses[index], "%s",
                   transport_address(transport));
}

/* Add the other nodes as peers of node @index. */
static void nodes_add_peers(struct nodes *nodes, uint32_t index)
{
    struct endpoint *endpoint = nodes->endpoints[index];
    struct transport_buffer *handshake = endpoint_frame(endpoint, 64, TRANSPORT_URGENT, index + 1);

    for (uint32_t i = 0; i < NODES; i++) {
        struct node_id node = {(int32_t)i + 1};
        if (i != index) {
            CHECK_INT(transport_peer_add(endpoint->transport, node, nodes->addresses[i], handshake,
                                         nullptr),
                      PYR_OK);
        }
    }
    transport_buffer_release(handshake);
}

/* Send frame @number from node @index to the others. Each sender uses its own priority, so
 * receivers can check order per sender. */
static void nodes_broadcast(struct nodes *nodes, uint32_t index, uint64_t number)
{
    struct endpoint *endpoint = nodes->endpoints[index];
    enum transport_priority priority = (enum transport_priority)index;
    struct transport_buffer *frame =
        endpoint_frame(endpoint, 16 + number * 977 % 20000, priority, number);

    for (uint32_t i = 0; i < NODES; i++) {
        struct node_id node = {(int32_t)i + 1};
        enum pyr_err err = i == index ? PYR_OK : PYR_ERR_BUSY;
        while (err == PYR_ERR_BUSY) {
            err = transport_send(endpoint->transport, node, priority, frame);
        }
        CHECK_INT(err, PYR_OK);
    }
    transport_buffer_release(frame);
}

/* Send @count frames from each node to each other one, numbered from @first on. */
static void nodes_exchange(struct nodes *nodes, uint64_t first, uint64_t count)
{
    for (uint64_t number = first; number < first + count; number++) {
        for (uint32_t i = 0; i < NODES; i++) {
            nodes_broadcast(nodes, i, number);
        }
    }
}

/* Exchange frames, restart one node at the same address, and exchange frames again. */
static void check_mesh(struct nodes *nodes)
{
    const uint64_t count = case_scale(500);

    for (uint32_t i = 0; i < NODES; i++) {
        nodes_start(nodes, i);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        nodes_add_peers(nodes, i);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        endpoint_wait(nodes->endpoints[i], ENDPOINT_OPENED, 4);
    }
    nodes_exchange(nodes, 1, count);
    for (uint32_t i = 0; i < NODES; i++) {
        endpoint_wait(nodes->endpoints[i], ENDPOINT_FRAMES, 2 * count);
    }

    endpoint_destroy(nodes->endpoints[2]);
    endpoint_wait(nodes->endpoints[0], ENDPOINT_CLOSED, 2);
    endpoint_wait(nodes->endpoints[1], ENDPOINT_CLOSED, 2);
    nodes_start(nodes, 2);
    nodes_add_peers(nodes, 2);
    endpoint_wait(nodes->endpoints[0], ENDPOINT_OPENED, 6);
    endpoint_wait(nodes->endpoints[1], ENDPOINT_OPENED, 6);
    endpoint_wait(nodes->endpoints[2], ENDPOINT_OPENED, 4);
    nodes_exchange(nodes, count + 1, count);
    endpoint_wait(nodes->endpoints[0], ENDPOINT_FRAMES, 4 * count);
    endpoint_wait(nodes->endpoints[1], ENDPOINT_FRAMES, 4 * count);
    endpoint_wait(nodes->endpoints[2], ENDPOINT_FRAMES, 2 * count);

    for (uint32_t i = 0; i < NODES; i++) {
        CHECK_INT(nodes->endpoints[i]->corrupt_frames, 0);
        CHECK_INT(nodes->endpoints[i]->out_of_order, 0); /* OUT-1 */
        endpoint_destroy(nodes->endpoints[i]);
    }
}

TEST(nodes, communicate_over_tcp)
{
    struct nodes nodes = {.addresses = {"127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"}};
    check_mesh(&nodes);
}

TEST(nodes, communicate_over_inproc)
{
    struct nodes nodes = {.addresses = {"inproc://node-1", "inproc://node-2", "inproc://node-3"}};
    check_mesh(&nodes);
}

TEST(nodes, communicate_over_unix_sockets)
{
    struct nodes nodes;
    for (uint32_t i = 0; i < NODES; i++) {
        (void)snprintf(nodes.addresses[i], sizeof nodes.addresses[i], "ipc://%s/node%u.sock",
                       case_dir(), i + 1);
    }
    check_mesh(&nodes);
}

/* A killed process leaves its socket file behind. A new listener replaces it, but not the file of a
 * live listener. */
TEST(nodes, replace_stale_socket_file)
{
    const struct transport_limits defaults = {0};
    struct sockaddr_un left = {.sun_family = AF_UNIX};
    char address[300];
    (void)snprintf(left.sun_path, sizeof left.sun_path, "%s/left.sock", case_dir());
    (void)snprintf(address, sizeof address, "ipc://%s", left.sun_path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_INT(bind(fd, (const struct sockaddr *)&left, sizeof left), 0);
    (void)close(fd);

    struct endpoint *node = endpoint_create(&defaults);
    struct endpoint *second = endpoint_create(&defaults);
    CHECK_INT(transport_listen(endpoint_without_handshake(node), address, nullptr), PYR_OK);
    CHECK_INT(transport_listen(endpoint_without_handshake(second), address, nullptr),
              PYR_ERR_EXISTS);
    (void)endpoint_connect(second, address);
    endpoint_wait(node, ENDPOINT_OPENED, 1);
    endpoint_destroy(second);
    endpoint_destroy(node);
}
