/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the charges for real sockets with what the kernel holds for them.
 *
 * Covers server/connection/socket_set.c and transport/socket_memory.c.
 */
#include <errno.h>
#include <linux/sock_diag.h>
#include <poll.h>
#include <unistd.h>

#include "lib/case.h"
#include "server/connection/socket_set.h"

enum { BUDGET_BYTES = 128 << 20, PATIENCE_MS = 60000 };

struct pair {
    int client;
    int server;
    struct socket_memory *memory;
};

static struct io *io;
static struct socket_set sockets;
static int listener;
static uint8_t data[1 << 20];

static uint32_t kernel_value(int fd, int index)
{
    uint32_t values[SK_MEMINFO_VARS] = {0};

    (void)getsockopt(fd, SOL_SOCKET, SO_MEMINFO, values, &(socklen_t){sizeof values});
    return values[index];
}

static void begin(void)
{
    CHECK_INT(socket_listen_at("tcp4://127.0.0.1:0", &listener), 0);
    if (setsockopt(listener, SOL_SOCKET, SO_BUF_LOCK, &(int){0}, sizeof(int)) != 0) {
        CHECK_INT(close(listener), 0);
        skip();
    }
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    budget_configure(io, (struct budget_options){BUDGET_BYTES, .is_exact = true});
    socket_set_init(&sockets, io, 0);
    socket_memory_prepare_listener(io, listener);
}

static uint64_t charged_bytes(void)
{
    return budget_read(io).external[MEMORY_EXTERNAL_SOCKETS];
}

static void end(void)
{
    socket_set_deinit(&sockets);
    CHECK_INT(charged_bytes(), 0);
    CHECK_INT(close(listener), 0);
    io_destroy(io);
}

static void take_all_memory(void)
{
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, (int64_t)BUDGET_BYTES / 8 * 7);
}

static void await_input(int fd)
{
    CHECK_INT(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, PATIENCE_MS), 1);
}

static struct pair connect_pair(void)
{
    const struct socket_address address = socket_local_address(listener);
    struct pair pair = {.client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};

    CHECK_INT(connect(pair.client, (const struct sockaddr *)&address.storage, address.bytes), 0);
    await_input(listener);
    pair.server = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    pair.memory = socket_set_add(&sockets, pair.server, &address);
    CHECK(pair.memory);
    return pair;
}

static void close_server(struct pair pair)
{
    socket_set_remove(&sockets, pair.memory);
    CHECK_INT(close(pair.server), 0);
}

/* Let the client send as much as it can, and the server read once. */
static void upload(struct pair pair)
{
    (void)send(pair.client, data, sizeof data, MSG_DONTWAIT);
    await_input(pair.server);
    CHECK(kernel_value(pair.server, SK_MEMINFO_RMEM_ALLOC) <= socket_memory_bytes(pair.memory));
    ssize_t bytes = recv(pair.server, data, sizeof data, 0);
    CHECK(bytes > 0);
    socket_memory_after_read(pair.memory, (size_t)bytes);
}

/* Let the server write until the socket is full, and return how much that was. */
static size_t fill_output(struct pair pair)
{
    size_t total = 0;

    for (ssize_t bytes = 0; bytes >= 0;) {
        total += (size_t)bytes;
        socket_memory_before_write(pair.memory, sizeof data);
        bytes = send(pair.server, data, sizeof data, 0);
        CHECK(kernel_value(pair.server, SK_MEMINFO_WMEM_QUEUED) <=
              socket_memory_bytes(pair.memory));
    }
    return total;
}

/* Return how many bytes @fd receives until its end, or -1 if it is reset. */
static ssize_t read_to_end(int fd)
{
    ssize_t total = 0;
    ssize_t bytes = 0;

    while ((bytes = recv(fd, data, sizeof data, 0)) > 0) {
        total += bytes;
    }
    CHECK(bytes == 0 || errno == ECONNRESET);
    return bytes < 0 ? -1 : total;
}

TEST(socket_memory, receive_buffer_grows_with_the_load_and_gives_way)
{
    begin();
    struct pair pair = connect_pair();
    for (int count = 0; kernel_value(pair.server, SK_MEMINFO_RCVBUF) < 512 * KIB; count++) {
        CHECK(count < 10000);
        upload(pair);
    }
    socket_set_tick(&sockets);
    CHECK(charged_bytes() > 512 * KIB);

    take_all_memory();
    for (int count = 0; count < 8; count++) {
        socket_set_tick(&sockets);
    }
    CHECK_INT(kernel_value(pair.server, SK_MEMINFO_RCVBUF), 128 * KIB);
    close_server(pair);
    CHECK_INT(close(pair.client), 0);
    end();
}

TEST(socket_memory, buffers_stay_small_without_memory)
{
    begin();
    struct pair pair = connect_pair();
    uint64_t before = charged_bytes();
    take_all_memory();
    for (int count = 0; count < 50; count++) {
        upload(pair);
    }
    CHECK(fill_output(pair) > 0);
    CHECK(charged_bytes() < before + (200 * KIB));
    close_server(pair);
    CHECK_INT(close(pair.client), 0);
    end();
}

TEST(socket_set, output_stays_charged_after_the_close_and_still_arrives)
{
    begin();
    struct pair pair = connect_pair();
    size_t bytes = fill_output(pair);
    close_server(pair);
    socket_set_tick(&sockets);
    CHECK(charged_bytes() > 64 * KIB);

    CHECK_INT(read_to_end(pair.client), bytes);
    CHECK_INT(close(pair.client), 0);
    for (int waited_ms = 0; charged_bytes() > 0; waited_ms++) {
        CHECK(waited_ms < PATIENCE_MS);
        (void)poll(nullptr, 0, 1);
        socket_set_tick(&sockets);
    }
    end();
}

TEST(socket_set, resets_the_oldest_closing_sockets_when_memory_is_short)
{
    struct pair pairs[64];

    begin();
    for (size_t index = 0; index < COUNT_OF(pairs); index++) {
        pairs[index] = connect_pair();
        (void)fill_output(pairs[index]);
        close_server(pairs[index]);
    }
    take_all_memory();
    socket_set_tick(&sockets);

    CHECK(charged_bytes() <= BUDGET_BYTES / 32);
    CHECK_INT(read_to_end(pairs[0].client), -1);
    CHECK(read_to_end(pairs[COUNT_OF(pairs) - 1].client) > 0);
    for (size_t index = 0; index < COUNT_OF(pairs); index++) {
        CHECK_INT(close(pairs[index].client), 0);
    }
    end();
}
