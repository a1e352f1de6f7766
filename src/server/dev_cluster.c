/* SPDX-License-Identifier: Apache-2.0 */
#include "server/dev_cluster.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/prng.h"
#include "io/system.h"
#include "server/load_config.h"
#include "server/server.h"

/* Limits on generated settings and on all settings per node. */
enum { OWN_MAX = 10, ASSIGNMENTS_MAX = 128 };

/* Range searched for free ports, below the kernel's ephemeral range. */
enum { PORT_ANY = 10000, PORT_LAST = 32000, PORT_TRIES = 100 };

/* Offset of each port from a node's first port. */
enum port_use {
    PORT_USE_CLIENTS,
    PORT_USE_PEERS,
    PORT_USE_PAGES,
};

ASSERT_STATIC(PORT_PEERS == PORT_CLIENTS + PORT_USE_PEERS, "default ports are consecutive");
ASSERT_STATIC(PORT_HTTP == PORT_CLIENTS + PORT_USE_PAGES, "likewise");

#define OWN_BYTES_MAX (PATH_BYTES_MAX + 256)

struct ensemble_node {
    struct ensemble *ensemble;
    struct settings *settings;
    struct logger *logger;
    struct server *server;
    pthread_t thread; /* Used while the node starts or stops. */
    bool is_stopped;
    enum pyr_err err;
    struct pyr_error error;
};

struct ensemble {
    struct ensemble_options options;
    struct io *io; /* Used by the loggers. */
    struct host host;
    int64_t port;    /* First port of the first node. */
    int port_holder; /* Socket that reserves the port range; -1 if none. */
    struct ensemble_node nodes[ENSEMBLE_NODES_MAX];
};

/* -- Ports -- */

/* Return whether @port is free. Another process may still take it first, which makes the node's
 * start fail. */
static bool port_is_free(int64_t port)
{
    const int yes = 1;
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)port),
                                  .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int handle = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ASSERT(port > 0 && port <= UINT16_MAX);
    /* Use SO_REUSEADDR like the nodes, to ignore sockets in TIME_WAIT. */
    bool is_free =
        handle >= 0 && setsockopt(handle, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0 &&
        bind(handle, (const struct sockaddr *)(const void *)&address, sizeof address) == 0;
    if (handle >= 0) {
        (void)close(handle);
    }
    return is_free;
}

static int64_t port_at(const struct ensemble *ensemble, int64_t index, enum port_use use)
{
    return ensemble->port + PORT_STEP * index + use;
}

static void ports_let_go(struct ensemble *ensemble)
{
    if (ensemble->port_holder >= 0) {
        (void)close(ensemble->port_holder);
        ensemble->port_holder = -1;
    }
}

/* Reserve the range at @port with a named socket, so that two clusters starting at once do not both
 * pick it. Return -1 if it is taken. */
static int ports_hold(int64_t port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int handle = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    /* An abstract socket name has no file and disappears with the process. */
    (void)snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "pyralog-ports-%" PRId64, port);
    if (handle >= 0 &&
        bind(handle, (const struct sockaddr *)(const void *)&name, sizeof name) != 0) {
        (void)close(handle);
        return -1;
    }
    return handle;
}

/* Reserve the ports starting at @port. Return false if one is in use. */
static bool ports_take(struct ensemble *ensemble, int64_t port)
{
    ports_let_go(ensemble);
    ensemble->port = port;
    ensemble->port_holder = ports_hold(port);
    bool are_free = ensemble->port_holder >= 0;
    for (int64_t index = 0; index < ensemble->options.nodes; index++) {
        for (enum port_use use = PORT_USE_CLIENTS; use <= PORT_USE_PAGES; use++) {
            are_free = are_free && port_is_free(port_at(ensemble, index, use));
        }
    }
    return are_free;
}

static enum pyr_err ports_choose(struct ensemble *ensemble, struct pyr_error *reterr)
{
    int64_t asked = ensemble->options.port;
    if (asked > 0) {
        return ports_take(ensemble, asked)
                   ? PYR_OK
                   : err_set(reterr, PYR_ERR_BUSY,
                             "some of the ports starting at %" PRId64 " are in use", asked);
    }
    bool are_free = ports_take(ensemble, PORT_CLIENTS);
    struct prng prng = prng_of(io_random_seed(ensemble->io), 0);
    for (int tries = 0; tries < PORT_TRIES && !are_free; tries++) {
        int64_t further = (int64_t)prng_below(&prng, PORT_LAST - PORT_ANY);
        are_free = ports_take(ensemble, PORT_ANY + further);
    }
    return are_free ? PYR_OK : err_set(reterr, PYR_ERR_BUSY, "no ports are free for the nodes");
}

/* -- Settings -- */

/* The "key=value" settings of one node. */
struct told {
    char own[OWN_MAX][OWN_BYTES_MAX];
    const char *all[ASSIGNMENTS_MAX];
    size_t count;
};

/* Add an empty setting for the caller to fill. */
static struct text told_add(struct told *told)
{
    ASSERT(told->count < OWN_MAX);
    struct text text = text_of(told->own[told->count], OWN_BYTES_MAX);
    told->all[told->count] = told->own[told->count];
    told->count++;
    return text;
}

static void told_fill(const struct ensemble *ensemble, int64_t index, struct told *told)
{
    /* Use small limits, because the nodes share one machine. */
    static const char *const small[] = {"storage.shards=1", "storage.cache_config.max_size=64MiB",
                                        "storage.wal.files_max=8", "limits.network_bytes=96MiB"};
    const struct ensemble_options *options = &ensemble->options;
    ASSERT(options->nodes <= ENSEMBLE_NODES_MAX);
    struct text text = told_add(told);
    text_format(&text, "node.node_id=%" PRId64, index + 1);
    text = told_add(told);
    text_format(&text, "node.data_dir=%s/node%" PRId64, options->folder, index + 1);
    text = told_add(told);
    text_format(&text, "log.file=%s/node%" PRId64 ".log", options->folder, index + 1);
    text = told_add(told);
    text_put(&text, "node.cluster_nodes=");
    for (int64_t node = 0; node < options->nodes; node++) {
        text_format(&text, "%s%" PRId64 "=127.0.0.1:%" PRId64, node > 0 ? "," : "", node + 1,
                    port_at(ensemble, node, PORT_USE_PEERS));
    }
    text = told_add(told);
    text_format(&text, "network.client_address=127.0.0.1:%" PRId64,
                port_at(ensemble, index, PORT_USE_CLIENTS));
    text = told_add(told);
    text_format(&text, "network.http_address=127.0.0.1:%" PRId64,
                port_at(ensemble, index, PORT_USE_PAGES));
    for (size_t row = 0; row < sizeof small / sizeof *small; row++) {
        text = told_add(told);
        text_put(&text, small[row]);
    }
    for (size_t row = 0; row < options->assignment_count && told->count < ASSIGNMENTS_MAX; row++) {
        told->all[told->count++] = options->assignments[row];
    }
}

/* -- One node -- */

static void node_failed(void *ctx)
{
    const struct ensemble_node *node = ctx;
    node->ensemble->options.failed(node->ensemble->options.ctx);
}

/* Load the configuration of node @index and open its logger. */
static enum pyr_err node_prepare(struct ensemble *ensemble, int64_t index, struct pyr_error *reterr)
{
    struct ensemble_node *node = &ensemble->nodes[index];
    struct told *told = calloc(1, sizeof *told);
    ASSERT(!node->settings);
    if (!told) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the settings of a node");
    }
    told_fill(ensemble, index, told);
    enum pyr_err err = settings_load(
        &(struct settings_sources){.assignments = told->all, .assignment_count = told->count},
        &node->settings, reterr);
    free(told);
    if (err != PYR_OK) {
        return err;
    }
    const struct config_node *config = &node->settings->loaded.config.node;
    const struct logger_options options = {.file = config->log_file,
                                           .level = (enum logger_level)config->log_level,
                                           .format = (enum logger_format)config->log_format,
                                           .node = config->node_id};
    return logger_open(ensemble->io, &options, &node->logger, reterr);
}

static void *node_start(void *ctx)
{
    struct ensemble_node *node = ctx;
    const struct server_options options = {.config = &node->settings->loaded.config,
                                           .logger = node->logger,
                                           .host = node->ensemble->host,
                                           .ctx = node,
                                           .failed = node_failed};
    ASSERT(!node->server);
    node->err = server_start(&options, &node->server, &node->error);
    return NULL;
}

static void *node_stop(void *ctx)
{
    struct ensemble_node *node = ctx;
    node->is_stopped = !node->server || server_stop(node->server);
    return NULL;
}

/* Run @work for all nodes in parallel, because they wait for each other. */
static enum pyr_err nodes_do(struct ensemble *ensemble,
                             void *(*work)(void *),
                             struct pyr_error *reterr)
{
    int64_t count = 0;
    int error = 0;
    while (count < ensemble->options.nodes && error == 0) {
        struct ensemble_node *node = &ensemble->nodes[count];
        error = kernel_thread_start(&node->thread, "pyr-node", work, node);
        count += error == 0;
    }
    for (int64_t index = 0; index < count; index++) {
        int result = pthread_join(ensemble->nodes[index].thread, NULL);
        ASSERT(result == 0);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "start the thread of a node");
}

/* -- Cluster -- */

static bool ensemble_undo(struct ensemble *ensemble)
{
    struct pyr_error error;
    ASSERT(ensemble->io);
    if (nodes_do(ensemble, node_stop, &error) != PYR_OK) {
        return false;
    }
    bool is_stopped = true;
    for (int64_t index = 0; index < ensemble->options.nodes; index++) {
        struct ensemble_node *node = &ensemble->nodes[index];
        is_stopped = is_stopped && node->is_stopped;
        logger_close(node->logger);
        node->logger = NULL;
    }
    if (!is_stopped) {
        return false; /* Running threads may still use the remaining state. */
    }
    for (int64_t index = 0; index < ensemble->options.nodes; index++) {
        settings_free(ensemble->nodes[index].settings);
    }
    ports_let_go(ensemble);
    io_destroy(ensemble->io);
    free(ensemble);
    return true;
}

bool ensemble_stop(struct ensemble *ensemble)
{
    return ensemble_undo(ensemble);
}

static enum pyr_err start_all(struct ensemble *ensemble, struct pyr_error *reterr)
{
    const char *folder = ensemble->options.folder;
    if (mkdir(folder, S_IRWXU) != 0 && errno != EEXIST) {
        return err_set_errno(reterr, errno, "create directory '%s'", folder);
    }
    enum pyr_err err = ports_choose(ensemble, reterr);
    for (int64_t index = 0; index < ensemble->options.nodes && err == PYR_OK; index++) {
        err = node_prepare(ensemble, index, reterr);
    }
    if (err == PYR_OK) {
        err = nodes_do(ensemble, node_start, reterr);
    }
    for (int64_t index = 0; index < ensemble->options.nodes && err == PYR_OK; index++) {
        err = ensemble->nodes[index].err;
        if (err != PYR_OK && reterr) {
            *reterr = ensemble->nodes[index].error;
        }
    }
    return err;
}

enum pyr_err ensemble_start(const struct ensemble_options *options,
                            struct ensemble **ret_ensemble,
                            struct pyr_error *reterr)
{
    ASSERT(options->nodes >= 1 && options->nodes <= ENSEMBLE_NODES_MAX);
    struct ensemble *ensemble = calloc(1, sizeof *ensemble);
    if (!ensemble) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the nodes");
    }
    ensemble->options = *options;
    ensemble->port_holder = -1;
    for (int64_t index = 0; index < options->nodes; index++) {
        ensemble->nodes[index].ensemble = ensemble;
    }
    ensemble->host = host_look("");
    ensemble->host.files_max = host_raise_files();
    enum pyr_err err =
        io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &ensemble->io, reterr);
    if (err != PYR_OK) {
        free(ensemble);
        return err;
    }
    err = start_all(ensemble, reterr);
    if (err != PYR_OK) {
        (void)ensemble_undo(ensemble); /* On failure the process exits anyway. */
        return err;
    }
    *ret_ensemble = ensemble;
    return PYR_OK;
}

const char *ensemble_client_address(const struct ensemble *ensemble, int64_t index)
{
    ASSERT(index >= 0 && index < ensemble->options.nodes);
    return server_client_address(ensemble->nodes[index].server);
}

const char *ensemble_http_address(const struct ensemble *ensemble, int64_t index)
{
    ASSERT(index >= 0 && index < ensemble->options.nodes);
    return server_http_address(ensemble->nodes[index].server);
}
