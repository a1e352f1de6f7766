/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The weak user on a real node with TLS. test/cluster/test_memory.py starts the node, runs these
 * cases one at a time, and watches its memory. PYRALOG_PORTS has its native and Kafka ports.
 */
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "weak_user/users.h"

enum { PREFIX_BYTES = 4, READ_BYTES = 64 << 10, UNSENT_BYTES_MAX = 256 << 10, EVENTS_MAX = 64 };

/* A busy machine can stop any process for more than a second, so the simulator checks that. */
struct site site = {.nodes = 1, .patience_ns = 10 * NS_PER_S};

struct buffer {
    uint8_t *data;
    size_t count;
};

struct connection {
    SSL *tls;
    bool is_stalled;
    struct buffer input;
    struct buffer output;
};

/* -- The site -- */

static int poller(void)
{
    static int descriptor;

    descriptor = descriptor > 0 ? descriptor : epoll_create1(EPOLL_CLOEXEC);
    return descriptor;
}

static void buffer_append(struct buffer *buffer, struct bytes more)
{
    uint8_t *data = realloc(buffer->data, buffer->count + more.count);

    CHECK(data);
    memcpy(data + buffer->count, more.data, more.count);
    *buffer = (struct buffer){data, buffer->count + more.count};
}

static void buffer_consume(struct buffer *buffer, size_t count)
{
    buffer->count -= count;
    memmove(buffer->data, buffer->data + count, buffer->count);
}

/* Return a TLS session on the connected socket @descriptor, or NULL if the node refuses it. */
static SSL *start_tls(int descriptor)
{
    static SSL_CTX *context;
    const struct timeval patience = {.tv_sec = (time_t)(site.patience_ns / NS_PER_S)};

    if (!context) {
        (void)signal(SIGPIPE, SIG_IGN);
        context = SSL_CTX_new(TLS_client_method());
        SSL_CTX_set_mode(context,
                         SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    }
    SSL *tls = SSL_new(context);
    CHECK(tls && SSL_set_fd(tls, descriptor) == 1);
    CHECK_INT(setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience), 0);
    if (SSL_connect(tls) != 1) {
        SSL_free(tls);
        return nullptr;
    }
    CHECK_INT(fcntl(descriptor, F_SETFL, O_NONBLOCK), 0);
    return tls;
}

bool site_connect(struct link *link)
{
    char *ports = getenv("PYRALOG_PORTS");
    CHECK(ports);
    unsigned long native_port = strtoul(ports, &ports, 10);
    unsigned long port = link->is_kafka ? strtoul(ports, nullptr, 10) : native_port;
    bool is_weak = strcmp(link->user, WEAK_USER) == 0;
    /* Failed logins count against an address, so the weak user has its own. */
    const struct sockaddr_in source = {AF_INET, 0, {htonl(INADDR_LOOPBACK + is_weak)}, {0}};
    const struct sockaddr_in target = {AF_INET,
                                       htons((uint16_t)port),
                                       {htonl(INADDR_LOOPBACK)},
                                       {0}};
    struct epoll_event event = {EPOLLIN | EPOLLOUT | EPOLLET, {.ptr = link}};
    int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    CHECK_INT(setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)), 0);
    CHECK_INT(bind(descriptor, (const struct sockaddr *)&source, sizeof source), 0);
    CHECK_INT(connect(descriptor, (const struct sockaddr *)&target, sizeof target), 0);
    SSL *tls = start_tls(descriptor);
    if (!tls) {
        (void)close(descriptor);
        return false;
    }
    CHECK_INT(epoll_ctl(poller(), EPOLL_CTL_ADD, descriptor, &event), 0);
    struct connection *connection = calloc(1, sizeof *connection);
    CHECK(connection);
    connection->tls = tls;
    link->handle = connection;
    return true;
}

static void flush_output(struct connection *connection)
{
    struct buffer *output = &connection->output;
    size_t count = 0;

    while (output->count > 0 &&
           SSL_write_ex(connection->tls, output->data, output->count, &count) == 1) {
        buffer_consume(output, count);
    }
}

void site_send(struct link *link, struct bytes frame)
{
    struct connection *connection = link->handle;

    if (connection->output.count < UNSENT_BYTES_MAX) {
        buffer_append(&connection->output, frame);
        flush_output(connection);
    }
}

void site_stall(struct link *link)
{
    ((struct connection *)link->handle)->is_stalled = true;
}

void site_disconnect(struct link *link)
{
    struct connection *connection = link->handle;

    (void)close(SSL_get_fd(connection->tls));
    SSL_free(connection->tls);
    free(connection->input.data);
    free(connection->output.data);
    free(connection);
}

static void deliver_frames(struct link *link, struct buffer *input)
{
    while (input->count >= PREFIX_BYTES) {
        size_t bytes =
            PREFIX_BYTES + (link->is_kafka ? get_be32(input->data) : get_le32(input->data));
        if (input->count < bytes) {
            return;
        }
        if (bytes > PREFIX_BYTES) { /* Anything shorter is a keepalive. */
            link_on_frame(link, (struct bytes){input->data, bytes});
        }
        buffer_consume(input, bytes);
    }
}

static void read_input(struct link *link)
{
    static uint8_t data[READ_BYTES];
    struct connection *connection = link->handle;
    size_t count = 0;

    ERR_clear_error();
    while (SSL_read_ex(connection->tls, data, sizeof data, &count) == 1) {
        buffer_append(&connection->input, (struct bytes){data, count});
    }
    bool is_closed = SSL_get_error(connection->tls, 0) != SSL_ERROR_WANT_READ;
    deliver_frames(link, &connection->input);
    if (is_closed) {
        site_disconnect(link);
        link_on_close(link);
    }
}

void site_run(void)
{
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(poller(), events, EVENTS_MAX, 1);

    for (int index = 0; index < count; index++) {
        struct link *link = events[index].data.ptr;
        struct connection *connection = link->handle;
        flush_output(connection);
        if (!connection->is_stalled) {
            read_input(link);
        }
    }
}

uint64_t site_now_ns(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return ((uint64_t)now.tv_sec * NS_PER_S) + (uint64_t)now.tv_nsec;
}

/* -- The cases -- */

static void check_good_user(void)
{
    static uint64_t slowest_ns;
    uint64_t duration_ns = good_user_work();

    if (duration_ns > slowest_ns) {
        slowest_ns = duration_ns;
        print_message("# the slowest request took %.3f s\n", (double)slowest_ns / NS_PER_S);
    }
}

static void flood_with_each_kind(uint32_t count)
{
    struct kind kind;

    for (uint32_t index = 0; kind_at(index, &kind); index++) {
        (void)weak_user_flood(kind, count, OFFSETS_METADATA_BYTES_MAX);
    }
    check_good_user();
}

static void stall_with_each_kind(void)
{
    struct kind kind;

    for (uint32_t index = 0; kind_at(index, &kind); index++) {
        weak_user_stall(kind, 2, 100);
        if (index % 16 == 0) {
            check_good_user();
        }
    }
    check_good_user();
}

TEST(attack, with_acls)
{
    admin_set_up(true);
    flood_with_each_kind(30);
    /* One kind that is cheap to send takes whatever the others have left. */
    (void)weak_user_flood(kind_named("OffsetCommit"), 16000, OFFSETS_METADATA_BYTES_MAX);
    flood_with_each_kind(15);
    good_user_create();
    stall_with_each_kind();
    CHECK(admin_look());
    admin_delete();
    weak_user_disconnect();
}

TEST(attack, without_acls)
{
    admin_set_up(false);
    flood_with_each_kind(15);
    stall_with_each_kind();
    (void)admin_look();
    admin_delete();
    weak_user_disconnect();
}

TEST(attack, with_settings)
{
    const struct extreme tiny_segments = {.name = "segment.bytes", .value = {"4096"}};
    struct extreme extreme;
    struct kind kind;

    admin_set_up(true);
    for (uint32_t index = 0; extreme_at(index, &extreme); index++) {
        if (weak_user_configure(&extreme, 1)) {
            (void)weak_user_write_and_read(20);
            weak_user_delete_topic();
        }
    }
    check_good_user();

    CHECK(weak_user_configure(&tiny_segments, 100));
    for (int round = 0; round < 10; round++) {
        CHECK_INT(weak_user_write_and_read(2000), 2000);
        check_good_user();
    }
    for (uint32_t index = 0; kind_at(index, &kind); index++) {
        weak_user_send_extremes(kind);
    }
    check_good_user();
    good_user_create();
    weak_user_disconnect();
}

/* test_memory.py makes requests over HTTP before and after the next case. */
TEST(admin, sets_up)
{
    admin_set_up(true);
}

TEST(attack, with_tables)
{
    admin_find_topics();
    weak_user_fill_tables();
    check_good_user();
    good_user_create();
}

TEST(afterwards, node_serves)
{
    admin_find_topics();
    check_good_user();
    good_user_create();
    (void)admin_look();
}
