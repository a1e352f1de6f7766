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
    struct side *sides[NODES];
    char addresses[NODES][300];
};

/* Start node @index, and replace its address with the one that it bound. */
static void nodes_start(struct nodes *nodes, uint32_t index)
{
    const struct transport_limits quick = {.retry_ms_max = 50};
    struct pyr_error error;

    nodes->sides[index] = side_create(&quick);
    struct transport *transport = nodes->sides[index]->transport;
    enum pyr_err err =
        transport_listen(transport, TRANSPORT_PEER_IN, nodes->addresses[index], &error);
    if (err != PYR_OK) {
        (void)fprintf(stderr, "%s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
    (void)snprintf(nodes->addresses[index], sizeof nodes->addresses[index], "%s",
                   transport_address(transport, TRANSPORT_PEER_IN));
}

/* Add the other nodes as peers of node @index. */
static void nodes_introduce(struct nodes *nodes, uint32_t index)
{
    struct side *side = nodes->sides[index];
    struct transport_buffer *greeting = side_frame(side, 64, TRANSPORT_URGENT, index + 1);

    for (uint32_t i = 0; i < NODES; i++) {
        struct node_id node = {(int32_t)i + 1};
        if (i != index) {
            CHECK_INT(
                transport_peer_add(side->transport, node, nodes->addresses[i], greeting, NULL),
                PYR_OK);
        }
    }
    transport_buffer_release(greeting);
}

/* Send frame @number from node @index to the others. Each sender uses its own priority, so
 * receivers can check order per sender. */
static void nodes_tell(struct nodes *nodes, uint32_t index, uint64_t number)
{
    struct side *side = nodes->sides[index];
    enum transport_priority priority = (enum transport_priority)index;
    struct transport_buffer *frame = side_frame(side, 16 + number * 977 % 20000, priority, number);

    for (uint32_t i = 0; i < NODES; i++) {
        struct node_id node = {(int32_t)i + 1};
        enum pyr_err err = i == index ? PYR_OK : PYR_ERR_BUSY;
        while (err == PYR_ERR_BUSY) {
            err = transport_send(side->transport, node, priority, frame);
        }
        CHECK_INT(err, PYR_OK);
    }
    transport_buffer_release(frame);
}

/* Send @count frames from each node to each other one, numbered from @first on. */
static void nodes_talk(struct nodes *nodes, uint64_t first, uint64_t count)
{
    for (uint64_t number = first; number < first + count; number++) {
        for (uint32_t i = 0; i < NODES; i++) {
            nodes_tell(nodes, i, number);
        }
    }
}

/* Exchange frames, restart one node at the same address, and exchange frames again. */
static void nodes_meet(struct nodes *nodes)
{
    const uint64_t count = case_scale(500);

    for (uint32_t i = 0; i < NODES; i++) {
        nodes_start(nodes, i);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        nodes_introduce(nodes, i);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        side_wait(nodes->sides[i], SIDE_OPENED, 4);
    }
    nodes_talk(nodes, 1, count);
    for (uint32_t i = 0; i < NODES; i++) {
        side_wait(nodes->sides[i], SIDE_FRAMES, 2 * count);
    }

    side_destroy(nodes->sides[2]);
    side_wait(nodes->sides[0], SIDE_CLOSED, 2);
    side_wait(nodes->sides[1], SIDE_CLOSED, 2);
    nodes_start(nodes, 2);
    nodes_introduce(nodes, 2);
    side_wait(nodes->sides[0], SIDE_OPENED, 6);
    side_wait(nodes->sides[1], SIDE_OPENED, 6);
    side_wait(nodes->sides[2], SIDE_OPENED, 4);
    nodes_talk(nodes, count + 1, count);
    side_wait(nodes->sides[0], SIDE_FRAMES, 4 * count);
    side_wait(nodes->sides[1], SIDE_FRAMES, 4 * count);
    side_wait(nodes->sides[2], SIDE_FRAMES, 2 * count);

    for (uint32_t i = 0; i < NODES; i++) {
        CHECK_INT(nodes->sides[i]->damages, 0);
        CHECK_INT(nodes->sides[i]->order_breaks, 0); /* OUT-1 */
        side_destroy(nodes->sides[i]);
    }
}

TEST(nodes, of_one_process_talk_by_tcp)
{
    struct nodes nodes = {.addresses = {"127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"}};
    nodes_meet(&nodes);
}

TEST(nodes, of_one_process_talk_by_names)
{
    struct nodes nodes = {.addresses = {"inproc://node-1", "inproc://node-2", "inproc://node-3"}};
    nodes_meet(&nodes);
}

TEST(nodes, of_one_machine_talk_by_sockets_in_a_folder)
{
    struct nodes nodes;
    for (uint32_t i = 0; i < NODES; i++) {
        (void)snprintf(nodes.addresses[i], sizeof nodes.addresses[i], "ipc://%s/node%u.sock",
                       case_folder(), i + 1);
    }
    nodes_meet(&nodes);
}

/* A killed process leaves its socket file behind. A new listener replaces it, but not the file of a
 * live listener. */
TEST(nodes, listen_where_a_dead_process_left_its_socket)
{
    const struct transport_limits defaults = {0};
    struct sockaddr_un left = {.sun_family = AF_UNIX};
    char address[300];
    (void)snprintf(left.sun_path, sizeof left.sun_path, "%s/left.sock", case_folder());
    (void)snprintf(address, sizeof address, "ipc://%s", left.sun_path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_INT(bind(fd, (const struct sockaddr *)&left, sizeof left), 0);
    (void)close(fd);

    struct side *node = side_create(&defaults);
    struct side *second = side_create(&defaults);
    CHECK_INT(transport_listen(node->transport, TRANSPORT_CLIENT, address, NULL), PYR_OK);
    CHECK_INT(transport_listen(second->transport, TRANSPORT_CLIENT, address, NULL), PYR_ERR_EXISTS);
    (void)side_connect(second, address);
    side_wait(node, SIDE_OPENED, 1);
    side_destroy(second);
    side_destroy(node);
}
