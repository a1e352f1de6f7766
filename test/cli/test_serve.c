/* SPDX-License-Identifier: Apache-2.0 */
/*
 * End-to-end tests of `pyralog serve` and `pyralog dev`: startup, signals, crash recovery, error
 * messages and cluster formation.
 *
 * Covers cli/serve.c, cli/dev.c, cli/common/interrupt.c, server/server.c, server/shard_thread.c,
 * server/dispatch.c, server/dev_cluster.c and monitor/host/collect_stats.c. cluster/test_tls.py
 * starts nodes with TLS, and covers security/tls_context.c, security/tls_session.c,
 * transport/tls_stream.c, transport/http_client.c and server/http/tls_relay.c. cluster/test_auth.py
 * covers server/access_setup.c. cluster/test_listeners.py covers config/listeners.c,
 * node/controller/listeners.c, security/jwt.c, server/connection/named_listeners.c and
 * server/oauth.c.
 */
#include <arpa/inet.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/case.h"
#include "program.h"

enum { LOG_BYTES = 1 << 20, WAIT_MS_MAX = 30000 };

/* Start a node on free ports in the test's directory, logging to stdout. */
static pid_t node_start(int *ret_log)
{
    static const char *const words[] = {"pyralog",
                                        "serve",
                                        "--set=node.data_dir=data/one",
                                        "--set=storage.wal.file_bytes=1MiB",
                                        "--set=storage.wal.files_max=2",
                                        "--set=network.client_address=127.0.0.1:0",
                                        "--set=network.peer_address=127.0.0.1:0",
                                        "--set=network.http_address=127.0.0.1:0",
                                        "--set=network.kafka_address=127.0.0.1:0",
                                        "--set=log.file=/dev/stdout",
                                        nullptr};
    return program_start(words, ret_log);
}

/* Append the log to @text until it contains @part, and return a pointer to the match. */
static const char *log_until(int log, char *text, const char *part)
{
    size_t count = strlen(text);
    while (!strstr(text, part)) {
        struct pollfd news = {.fd = log, .events = POLLIN};
        if (poll(&news, 1, WAIT_MS_MAX) <= 0) {
            CHECK_TEXT(text, part);
        }
        ssize_t more = read(log, text + count, LOG_BYTES - 1 - count);
        if (more <= 0) {
            CHECK_TEXT(text, part);
        }
        count += (size_t)more;
        text[count] = '\0';
    }
    return strstr(text, part);
}

/* The node logs its addresses, reloads on SIGHUP and shuts down cleanly on SIGTERM. */
TEST(serve, starts_and_stops)
{
    int log = -1;
    char *text = calloc(1, LOG_BYTES);
    CHECK_INT(chdir(case_dir()), 0);
    pid_t node = node_start(&log);

    (void)log_until(log, text, "node_started");
    const char *line = log_until(log, text, "cluster_formed");
    CHECK(strstr(text, "node 1: memory_budget mib=") != nullptr);
    CHECK(strstr(text, "node 1: node_started clients=127.0.0.1:") != nullptr);
    CHECK(line != nullptr);
    CHECK_INT(kill(node, SIGHUP), 0);
    (void)log_until(log, text, "reloaded");
    CHECK_INT(kill(node, SIGTERM), 0);

    CHECK_INT(program_wait(node), 0);
    (void)log_until(log, text, "node_stopped clean=true");
    (void)close(log);
    free(text);
}

/* The next start recovers and logs the unclean shutdown. */
TEST(serve, recovers_after_a_kill)
{
    int log = -1;
    char *text = calloc(1, LOG_BYTES);
    CHECK_INT(chdir(case_dir()), 0);
    pid_t node = node_start(&log);
    (void)log_until(log, text, "cluster_formed");
    CHECK_INT(kill(node, SIGKILL), 0);
    CHECK_INT(program_wait(node), 128 + SIGKILL);
    (void)close(log);
    text[0] = '\0';

    node = node_start(&log);
    (void)log_until(log, text, "node_started");
    CHECK(strstr(text, "was_stopped=false") != nullptr);
    CHECK(strstr(text, "cluster_formed") == nullptr); /* A cluster forms only once. */
    CHECK_INT(kill(node, SIGINT), 0);

    CHECK_INT(program_wait(node), 0);
    (void)close(log);
    free(text);
}

/* Start a node with @assignment; it must fail with @message and @status. */
static void check_refused(const char *assignment, const char *message, int status)
{
    struct program *program =
        PROGRAM("pyralog", "serve", "--set=node.data_dir=data", "--set=storage.wal.file_bytes=1MiB",
                "--set=network.client_address=127.0.0.1:0",
                "--set=network.peer_address=127.0.0.1:0", "--set=network.http_address=127.0.0.1:0",
                "--set=network.kafka_address=127.0.0.1:0", "--set=log.file=node.log", assignment);
    check_contains(program->err, message);
    CHECK_INT(program->status, status);
    free(program);
}

TEST(serve, explains_startup_failures)
{
    CHECK_INT(chdir(case_dir()), 0);
    check_refused("--set=storage.cache_config.max_size=1024TiB",
                  "more than a quarter of the memory budget", 1);
    check_refused("--set=network.client_address=0.0.0.0:0", "set network.allow_insecure", 2);
    check_refused("--set=network.client_address=192.0.2.1:9", "allowed: a loopback address", 2);
    check_refused("--set=log.file=nowhere/node.log", "log.file: cannot open the log file", 1);
    CHECK_INT(mkdir("strange", 0700), 0);
    FILE *file = fopen("strange/notes", "w");
    CHECK(file != nullptr);
    CHECK_INT(fclose(file), 0);
    check_refused("--set=node.data_dir=strange", "strange", 1);
}

TEST(serve, advises_on_a_damaged_directory)
{
    int log = -1;
    char *text = calloc(1, LOG_BYTES);
    CHECK_INT(chdir(case_dir()), 0);
    pid_t node = node_start(&log);
    (void)log_until(log, text, "cluster_formed");
    /* A node that has no metadata yet would lose nothing, and rightly start. */
    struct stat segment;
    while (stat("data/one/__meta-0/00000000000000000000.log", &segment) != 0 ||
           segment.st_size == 0) {
        (void)usleep(1000);
    }
    CHECK_INT(kill(node, SIGTERM), 0);
    CHECK_INT(program_wait(node), 0);
    CHECK_INT(rename("data/one/__meta-0", "elsewhere"), 0);
    CHECK_INT(unlink("data/one/wal/1.0/00000000.wal"), 0);

    check_refused("--set=node.data_dir=data/one", "log '__meta-0'", 3);
    check_refused("--set=node.data_dir=data/one", "there is no other replica", 3);

    (void)close(log);
    free(text);
}

/* The error names the process that holds the lock. */
TEST(serve, refuses_a_directory_that_is_in_use)
{
    int log = -1;
    char *text = calloc(1, LOG_BYTES);
    char holder[64];
    CHECK_INT(chdir(case_dir()), 0);
    pid_t node = node_start(&log);
    (void)log_until(log, text, "node_started");
    (void)snprintf(holder, sizeof holder, "%d", (int)node);

    check_refused("--set=node.data_dir=data/one", holder, 1);

    CHECK_INT(kill(node, SIGTERM), 0);
    CHECK_INT(program_wait(node), 0);
    (void)close(log);
    free(text);
}

/* -- Several nodes -- */

enum { NODES = 3, PORTS = 3 * NODES, PAGE_BYTES = 65536 };

struct nodes {
    int ports[PORTS]; /* Peer, client and HTTP ports. */
    pid_t nodes[NODES];
    int logs[NODES];
    char *texts[NODES];
};

/* Return a loopback socket that is bound (@is_listener) or connected to @port. */
static int socket_open(int port, bool is_listener)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)port),
        .sin_addr = {htonl(INADDR_LOOPBACK)},
    };
    const struct sockaddr *any = (const struct sockaddr *)(const void *)&address;
    int handle = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(handle >= 0);
    CHECK_INT(
        is_listener ? bind(handle, any, sizeof address) : connect(handle, any, sizeof address), 0);
    return handle;
}

static void read_until_closed(int connection)
{
    uint8_t response = 0;
    while (read(connection, &response, 1) > 0) {
        /* Skip the error frame. The node must then close the connection. */
    }
}

/* Garbage on a port closes that connection and does not affect the node. */
TEST(serve, survives_malformed_frames)
{
    static const char *const ports[] = {"clients=127.0.0.1:", "peers=127.0.0.1:"};
    int log = -1;
    char *text = calloc(1, LOG_BYTES);
    CHECK_INT(chdir(case_dir()), 0);
    pid_t node = node_start(&log);
    (void)log_until(log, text, "http=127.0.0.1:");

    for (size_t which = 0; which < sizeof ports / sizeof *ports; which++) {
        const char *port = strstr(text, ports[which]);
        CHECK(port != nullptr);
        for (uint32_t bytes = 1; bytes < 64; bytes++) {
            uint8_t frame[4 + 64] = {(uint8_t)bytes};
            int connection =
                socket_open((int)strtol(port + strlen(ports[which]), nullptr, 10), false);
            CHECK_INT(write(connection, frame, 4 + bytes), 4 + bytes);
            CHECK_INT(shutdown(connection, SHUT_WR), 0);
            read_until_closed(connection);
            (void)close(connection);
        }
    }

    CHECK_INT(kill(node, SIGTERM), 0);
    CHECK_INT(program_wait(node), 0);
    (void)close(log);
    free(text);
}

/* Find unused ports. */
static void ports_choose(int *ports)
{
    int handles[PORTS];
    for (int index = 0; index < PORTS; index++) {
        struct sockaddr_in address;
        socklen_t bytes = sizeof address;
        handles[index] = socket_open(0, true);
        CHECK_INT(getsockname(handles[index], (struct sockaddr *)(void *)&address, &bytes), 0);
        ports[index] = ntohs(address.sin_port);
    }
    for (int index = 0; index < PORTS; index++) {
        (void)close(handles[index]);
    }
}

/* Start the node with @index and clear its captured log. */
static void nodes_start(struct nodes *nodes, int index)
{
    char settings[5][256];
    const int *ports = nodes->ports;
    (void)snprintf(settings[0], sizeof settings[0], "--set=node.data_dir=data%d", index);
    (void)snprintf(settings[1], sizeof settings[1], "--set=node.node_id=%d", index + 1);
    (void)snprintf(settings[2], sizeof settings[2],
                   "--set=node.cluster_nodes=1=127.0.0.1:%d,2=127.0.0.1:%d,3=127.0.0.1:%d",
                   ports[0], ports[1], ports[2]);
    (void)snprintf(settings[3], sizeof settings[3], "--set=network.client_address=127.0.0.1:%d",
                   ports[NODES + index]);
    (void)snprintf(settings[4], sizeof settings[4], "--set=network.http_address=127.0.0.1:%d",
                   ports[2 * NODES + index]);
    const char *const words[] = {"pyralog",
                                 "serve",
                                 settings[0],
                                 settings[1],
                                 settings[2],
                                 settings[3],
                                 settings[4],
                                 "--set=network.kafka_address=off",
                                 "--set=storage.wal.file_bytes=1MiB",
                                 "--set=storage.wal.files_max=2",
                                 "--set=log.file=/dev/stdout",
                                 nullptr};
    nodes->nodes[index] = program_start(words, &nodes->logs[index]);
    nodes->texts[index][0] = '\0';
}

/* Poll /status on the node with @index until it contains @part. */
static void status_await(const struct nodes *nodes, int index, const char *part)
{
    static const char request[] = "GET /status HTTP/1.0\r\n\r\n";
    char *page = calloc(1, PAGE_BYTES);
    for (int tries = 0; tries < WAIT_MS_MAX / 50 && !strstr(page, part); tries++) {
        (void)usleep(50000);
        int handle = socket_open(nodes->ports[2 * NODES + index], false);
        CHECK_INT(write(handle, request, sizeof request - 1), sizeof request - 1);
        ssize_t more = 1;
        for (size_t count = 0; more > 0; count += (size_t)more) {
            more = read(handle, page + count, PAGE_BYTES - 1 - count);
            page[count + (more > 0 ? (size_t)more : 0)] = '\0';
        }
        (void)close(handle);
    }
    check_contains(page, part);
    free(page);
}

/* The cluster forms, loses a node, and readmits it. */
TEST(serve, forms_a_cluster_of_three)
{
    struct nodes nodes;
    CHECK_INT(chdir(case_dir()), 0);
    ports_choose(nodes.ports);
    for (int index = 0; index < NODES; index++) {
        nodes.texts[index] = calloc(1, LOG_BYTES);
        nodes_start(&nodes, index);
    }
    for (int index = 0; index < NODES; index++) {
        (void)log_until(nodes.logs[index], nodes.texts[index], "cluster_formed");
        (void)log_until(nodes.logs[index], nodes.texts[index], "node_started");
    }
    status_await(&nodes, 0, "\"node\":2,\"address\":");
    status_await(&nodes, 0, "\"is_ready\":true");

    CHECK_INT(kill(nodes.nodes[2], SIGKILL), 0);
    CHECK_INT(program_wait(nodes.nodes[2]), 128 + SIGKILL);
    (void)close(nodes.logs[2]);
    (void)log_until(nodes.logs[0], nodes.texts[0], "peer_lost peer=3");
    status_await(&nodes, 0, "\"is_live\":false");
    nodes_start(&nodes, 2);
    (void)log_until(nodes.logs[2], nodes.texts[2], "node_started");
    status_await(&nodes, 2, "\"is_ready\":true");

    for (int index = 0; index < NODES; index++) {
        CHECK_INT(kill(nodes.nodes[index], SIGTERM), 0);
    }
    for (int index = 0; index < NODES; index++) {
        CHECK_INT(program_wait(nodes.nodes[index]), 0);
        (void)close(nodes.logs[index]);
        free(nodes.texts[index]);
    }
}

TEST(dev, runs_a_cluster_with_nothing_configured)
{
    static const char *const words[] = {"pyralog", "dev", nullptr};
    char *text = calloc(1, LOG_BYTES);
    int out = -1;
    CHECK_INT(chdir(case_dir()), 0);
    for (int start = 0; start < 2; start++) { /* The second run reuses the data of the first. */
        text[0] = '\0';
        pid_t dev = program_start(words, &out);
        (void)log_until(out, text, "Ctrl-C stops; the data stays.\n");
        CHECK(strstr(text, "3 nodes in this process, data and logs in pyralog-dev/") != nullptr);
        CHECK(strstr(text, "pyralog topic create orders") != nullptr);
        CHECK_INT(kill(dev, SIGINT), 0);
        CHECK_INT(program_wait(dev), 0);
        (void)close(out);
        CHECK(case_disk_bytes("pyralog-dev") < 32 << 20);
    }
    free(text);
}

/* Concurrent instances must not race for the default ports. */
TEST(dev, starts_concurrently_with_other_instances)
{
    static const char *const dirs[] = {"--dir=a", "--dir=b", "--dir=c"};

    enum { COUNT = sizeof dirs / sizeof *dirs };

    pid_t devs[COUNT];
    int outs[COUNT];
    char *text = calloc(1, LOG_BYTES);
    CHECK_INT(chdir(case_dir()), 0);
    for (int index = 0; index < COUNT; index++) {
        const char *const words[] = {"pyralog", "dev", "--nodes=1", dirs[index], nullptr};
        devs[index] = program_start(words, &outs[index]);
    }
    for (int index = 0; index < COUNT; index++) {
        text[0] = '\0';
        (void)log_until(outs[index], text, "Ctrl-C stops; the data stays.\n");
    }
    for (int index = 0; index < COUNT; index++) {
        CHECK_INT(kill(devs[index], SIGINT), 0);
        CHECK_INT(program_wait(devs[index]), 0);
        (void)close(outs[index]);
    }
    free(text);
}

/* Run `pyralog dev` with two options until it prints @expected, send @signal_number unless
 * that is 0, and return its exit status. */
static int dev_until(const char *first, const char *second, const char *expected, int signal_number)
{
    char *text = calloc(1, LOG_BYTES);
    int out = -1;
    pid_t dev =
        program_start((const char *const[]){"pyralog", "dev", first, second, nullptr}, &out);
    (void)log_until(out, text, expected);
    CHECK_INT(kill(dev, signal_number), 0);
    int status = program_wait(dev);
    (void)close(out);
    free(text);
    return status;
}

TEST(dev, keeps_the_node_count_of_its_directory)
{
    const char *fixed =
        "--set=network.kafka_listeners=[{\"name\":\"a\",\"address\":\"127.0.0.1:9\"}]";
    CHECK_INT(chdir(case_dir()), 0);
    CHECK_INT(dev_until(fixed, nullptr, "", 0), 2);
    CHECK_INT(dev_until("--nodes=1", nullptr, "1 node in this process", SIGINT), 0);
    CHECK_INT(dev_until("--nodes=3", nullptr, "", 0), 2);
    CHECK_INT(dev_until(nullptr, nullptr, "1 node in this process", SIGINT), 0);
}

TEST(dev, temporary_names_its_profile_and_ends_at_a_hangup)
{
    CHECK_INT(dev_until("--temporary", "--secure", "/secure/profile.json", SIGHUP), 0);
}
