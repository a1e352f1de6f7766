/* SPDX-License-Identifier: Apache-2.0 */
#include "server/dev_cluster.h"

#include <errno.h>
#include <ftw.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/prng.h"
#include "config/validate.h"
#include "io/system.h"
#include "server/process/process_memory.h"
#include "server/server.h"
#include "settings/load_config.h"
#include "transport/socket_address.h"

/* Maximum settings per node: those that this file generates, and the total. */
enum { OWN_MAX = 16, ASSIGNMENTS_MAX = 128 };

/* Range searched for free ports, below the kernel's ephemeral range. */
enum { PORT_ANY = 10000, PORT_LAST = 32000, PORT_TRIES = 100 };

/* Offset of each port from a node's first port. */
enum port_use {
    PORT_USE_CLIENTS,
    PORT_USE_PEERS,
    PORT_USE_HTTP,
    PORT_USE_KAFKA,
};

static_assert(PORT_PEERS == PORT_CLIENTS + PORT_USE_PEERS, "default ports are consecutive");
static_assert(PORT_HTTP == PORT_CLIENTS + PORT_USE_HTTP, "likewise");

#define STORE_SETTING "storage.remote.url="
#define OWN_BYTES_MAX (PATH_BYTES_MAX + 256)

struct dev_cluster_node {
    struct dev_cluster *dev_cluster;
    struct settings *settings;
    struct logger *logger;
    struct server *server;
    pthread_t thread; /* The thread that starts or stops this node. */
    bool is_stopped;
    enum pyr_err err;
    struct pyr_error error;
};

struct dev_cluster {
    struct dev_cluster_options options;
    struct io *io; /* Used by the loggers. */
    struct host host;
    struct shared_process process;
    int64_t port;    /* First port of the first node. */
    int port_holder; /* Socket that reserves the port range; -1 if none. */
    struct dev_cluster_node nodes[DEV_CLUSTER_NODES_MAX];
};

/* -- Ports -- */

/* Return whether @port is free. Another process may still take it first, which makes the node's
 * start fail. */
static bool port_is_free(int64_t port)
{
    char text[32];
    struct socket_addresses found;
    int handle = -1;
    ASSERT(port > 0 && port <= UINT16_MAX);
    (void)snprintf(text, sizeof text, "127.0.0.1:%" PRId64, port);
    return socket_resolve_tcp(text, AF_INET, &found) == 0 &&
           socket_open_at(&found.addresses[0], false, &handle) == 0 && close(handle) == 0;
}

static int64_t port_at(const struct dev_cluster *dev_cluster, int64_t index, enum port_use use)
{
    if (use == PORT_USE_KAFKA && dev_cluster->port == PORT_CLIENTS) {
        return PORT_KAFKA + PORT_STEP * index;
    }
    return dev_cluster->port + PORT_STEP * index + use;
}

static void ports_release(struct dev_cluster *dev_cluster)
{
    if (dev_cluster->port_holder >= 0) {
        (void)close(dev_cluster->port_holder);
        dev_cluster->port_holder = -1;
    }
}

/* Reserve the port range that starts at @port by binding an abstract Unix socket named after the
 * port. This keeps two clusters that start at once from picking the same range. Return the socket,
 * or -1 if the range is taken. */
static int lock_port_range(int64_t port)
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
static bool ports_reserve(struct dev_cluster *dev_cluster, int64_t port)
{
    ports_release(dev_cluster);
    dev_cluster->port = port;
    dev_cluster->port_holder = lock_port_range(port);
    bool are_free = dev_cluster->port_holder >= 0;
    for (int64_t index = 0; index < dev_cluster->options.nodes; index++) {
        for (enum port_use use = PORT_USE_CLIENTS; use <= PORT_USE_KAFKA; use++) {
            are_free = are_free && port_is_free(port_at(dev_cluster, index, use));
        }
    }
    return are_free;
}

static enum pyr_err ports_choose(struct dev_cluster *dev_cluster, struct pyr_error *reterr)
{
    int64_t asked = dev_cluster->options.port;
    if (asked > 0) {
        if (ports_reserve(dev_cluster, asked)) {
            return PYR_OK;
        }
        return err_set(reterr, PYR_ERR_BUSY, "some of the ports starting at %" PRId64 " are in use",
                       asked);
    }
    bool are_free = asked == 0 && ports_reserve(dev_cluster, PORT_CLIENTS);
    struct prng prng = prng_of(io_random_seed(dev_cluster->io), 0);
    for (int tries = 0; tries < PORT_TRIES && !are_free; tries++) {
        int64_t further = (int64_t)prng_below(&prng, PORT_LAST - PORT_ANY);
        are_free = ports_reserve(dev_cluster, PORT_ANY + further);
    }
    if (are_free) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_BUSY, "no ports are free for the nodes");
}

/* -- Settings -- */

/* The "key=value" settings of one node. */
struct node_settings {
    char own[OWN_MAX][OWN_BYTES_MAX];
    const char *all[ASSIGNMENTS_MAX];
    size_t count;
};

ERR_PRINTF(2, 3) static void add_setting(struct node_settings *settings, const char *format, ...)
{
    ASSERT(settings->count < OWN_MAX);
    char *text = settings->own[settings->count];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, OWN_BYTES_MAX, format, arguments);
    va_end(arguments);
    settings->all[settings->count++] = text;
}

static void add_security(const char *dir, int64_t id, struct node_settings *node_settings)
{
    static const char *const files[][2] = {{"tls.ca_file", "ca.crt"},
                                           {"tls.cert_file", "node.crt"},
                                           {"tls.key_file", "node.key"},
                                           {"auth.admin_password_file", "admin.password"}};
    for (size_t index = 0; index < COUNT_OF(files); index++) {
        add_setting(node_settings, "%s=%s/node%" PRId64 "/%s", files[index][0], dir, id,
                    files[index][1]);
    }
    node_settings->all[node_settings->count++] = "auth.enabled=true";
    node_settings->all[node_settings->count++] = "node.cluster_name=" DEV_CLUSTER_SECURE_NAME;
}

static void fill_settings(const struct dev_cluster *dev_cluster,
                          int64_t index,
                          struct node_settings *node_settings)
{
    const struct dev_cluster_options *options = &dev_cluster->options;
    add_setting(node_settings, "node.node_id=%" PRId64, index + 1);
    add_setting(node_settings, "node.data_dir=%s/node%" PRId64, options->dir, index + 1);
    add_setting(node_settings, "log.file=%s/node%" PRId64 ".log", options->dir, index + 1);
    char nodes[DEV_CLUSTER_NODES_MAX * 32];
    struct strbuf text = strbuf_of(nodes, sizeof nodes);
    /* A single node gets no list, so that it does not wait for peers at startup (FRM-4). */
    for (int64_t node = 0; node < options->nodes && options->nodes > 1; node++) {
        strbuf_format(&text, "%s%" PRId64 "=127.0.0.1:%" PRId64, node > 0 ? "," : "", node + 1,
                      port_at(dev_cluster, node, PORT_USE_PEERS));
    }
    add_setting(node_settings, "node.cluster_nodes=%s", nodes);
    add_setting(node_settings, "network.client_address=127.0.0.1:%" PRId64,
                port_at(dev_cluster, index, PORT_USE_CLIENTS));
    add_setting(node_settings, "network.http_address=127.0.0.1:%" PRId64,
                port_at(dev_cluster, index, PORT_USE_HTTP));
    add_setting(node_settings, "network.kafka_address=127.0.0.1:%" PRId64,
                port_at(dev_cluster, index, PORT_USE_KAFKA));
    add_setting(node_settings, "network.kafka_advertised_address=");
    add_setting(node_settings, "network.peer_address=127.0.0.1:%" PRId64,
                port_at(dev_cluster, index, PORT_USE_PEERS));
    add_setting(node_settings, "network.advertised_address=");
    if (options->secure_dir) {
        add_security(options->secure_dir, index + 1, node_settings);
    }
    for (size_t row = 0; row < options->assignment_count && node_settings->count < ASSIGNMENTS_MAX;
         row++) {
        node_settings->all[node_settings->count++] = options->assignments[row];
    }
}

/* -- One node -- */

/* Load the configuration of node @index and open its logger. */
static enum pyr_err node_prepare(struct dev_cluster *dev_cluster,
                                 int64_t index,
                                 struct pyr_error *reterr)
{
    char store[OWN_BYTES_MAX];
    (void)snprintf(store, sizeof store, STORE_SETTING "%s/bucket", dev_cluster->options.dir);
    (void)mkdir(store + strlen(STORE_SETTING), S_IRWXU); /* Its first use reports a failure. */
    /* Use small limits, because the nodes share one machine. */
    const char *const small[] = {"storage.shards=1", "storage.wal.files_max=8",
                                 "storage.remote.upload_interval_ms=5s", store, nullptr};
    struct dev_cluster_node *node = &dev_cluster->nodes[index];
    struct node_settings *node_settings = calloc(1, sizeof *node_settings);
    if (!node_settings) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the settings of a node");
    }
    const char *const *defaults = dev_cluster->options.defaults;
    node->dev_cluster = dev_cluster;
    fill_settings(dev_cluster, index, node_settings);
    enum pyr_err err =
        settings_load(&(struct settings_sources){.defaults = defaults ? defaults : small,
                                                 .file = dev_cluster->options.file,
                                                 .environment = dev_cluster->options.environment,
                                                 .assignments = node_settings->all,
                                                 .assignment_count = node_settings->count},
                      &node->settings, reterr);
    free(node_settings);
    TRY(err);
    const struct config_node *config = &node->settings->loaded.config.node;
    for (size_t row = 0; row < config->kafka_listeners.count && index > 0; row++) {
        const char *address = config->kafka_listeners.listeners[row].address;
        if (config_is_host_port(address, 1)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "network.kafka_listeners: the nodes cannot share %s; run one node, or "
                           "use port 0 and see listener_started in their logs",
                           address);
        }
    }
    const struct logger_options options = {.file = config->log_file,
                                           .level = (enum logger_level)config->log_level,
                                           .format = (enum logger_format)config->log_format,
                                           .node = config->node_id};
    return logger_open(dev_cluster->io, &options, &node->logger, reterr);
}

static void *node_start(void *ctx)
{
    struct dev_cluster_node *node = ctx;
    const struct server_options options = {.config = &node->settings->loaded.config,
                                           .logger = node->logger,
                                           .host = node->dev_cluster->host,
                                           .shared_process = &node->dev_cluster->process,
                                           .is_deploying = node->dev_cluster->options.is_deploying,
                                           .ctx = node->dev_cluster->options.ctx,
                                           .failed = node->dev_cluster->options.failed};
    node->err = server_start(&options, &node->server, &node->error);
    return nullptr;
}

static void *node_stop(void *ctx)
{
    struct dev_cluster_node *node = ctx;
    node->is_stopped = !node->server || server_stop(node->server);
    return nullptr;
}

/* Run @work for all nodes in parallel, because they wait for each other. */
static enum pyr_err run_on_all_nodes(struct dev_cluster *dev_cluster,
                                     void *(*work)(void *),
                                     struct pyr_error *reterr)
{
    int64_t count = 0;
    int error = 0;
    while (count < dev_cluster->options.nodes && error == 0) {
        struct dev_cluster_node *node = &dev_cluster->nodes[count];
        error = kernel_thread_start(&node->thread, "pyr-node", work, node);
        count += error == 0;
    }
    for (int64_t index = 0; index < count; index++) {
        int result = pthread_join(dev_cluster->nodes[index].thread, nullptr);
        ASSERT(result == 0);
    }
    return err_check_errno(reterr, error, "cannot start the thread of a node");
}

/* -- Cluster -- */

bool dev_cluster_stop(struct dev_cluster *dev_cluster)
{
    if (run_on_all_nodes(dev_cluster, node_stop, nullptr) != PYR_OK) {
        return false;
    }
    bool is_stopped = true;
    for (int64_t index = 0; index < dev_cluster->options.nodes; index++) {
        struct dev_cluster_node *node = &dev_cluster->nodes[index];
        is_stopped = is_stopped && node->is_stopped;
        logger_close(node->logger);
    }
    if (!is_stopped) {
        /* A node did not stop, so do not free memory that its threads may still use. */
        return false;
    }
    for (int64_t index = 0; index < dev_cluster->options.nodes; index++) {
        settings_free(dev_cluster->nodes[index].settings);
    }
    ports_release(dev_cluster);
    io_destroy(dev_cluster->io);
    free(dev_cluster);
    return true;
}

static enum pyr_err start_dev_nodes(struct dev_cluster *dev_cluster, struct pyr_error *reterr)
{
    const char *dir = dev_cluster->options.dir;
    if (mkdir(dir, S_IRWXU) != 0 && errno != EEXIST) {
        return err_set_errno(reterr, errno, "create directory '%s'", dir);
    }
    TRY(ports_choose(dev_cluster, reterr));
    for (int64_t index = 0; index < dev_cluster->options.nodes; index++) {
        TRY(node_prepare(dev_cluster, index, reterr));
    }
    if (dev_cluster->options.prepare) {
        const struct dev_cluster_node *first = &dev_cluster->nodes[0];
        TRY(dev_cluster->options.prepare(dev_cluster->options.ctx, first->settings, first->logger,
                                         reterr));
    }
    TRY(run_on_all_nodes(dev_cluster, node_start, reterr));
    for (int64_t index = 0; index < dev_cluster->options.nodes; index++) {
        const struct dev_cluster_node *node = &dev_cluster->nodes[index];
        if (node->err != PYR_OK) {
            return err_set(reterr, node->err, "%s", node->error.message);
        }
    }
    return PYR_OK;
}

enum pyr_err dev_cluster_start(const struct dev_cluster_options *options,
                               struct dev_cluster **ret_dev_cluster,
                               struct pyr_error *reterr)
{
    ASSERT(options->nodes >= 1 && options->nodes <= DEV_CLUSTER_NODES_MAX);
    struct dev_cluster *dev_cluster = calloc(1, sizeof *dev_cluster);
    if (!dev_cluster) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting the nodes");
    }
    dev_cluster->options = *options;
    dev_cluster->port_holder = -1;
    dev_cluster->process.node_count = (uint32_t)options->nodes;
    dev_cluster->host = host_detect("");
    dev_cluster->host.memory_bytes /= (uint64_t)options->nodes; /* The nodes share the process. */
    dev_cluster->host.files_max = host_raise_files();
    enum pyr_err err =
        io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &dev_cluster->io, reterr);
    if (err != PYR_OK) {
        free(dev_cluster);
        return err;
    }
    err = start_dev_nodes(dev_cluster, reterr);
    if (err != PYR_OK) {
        IGNORE_ERROR(dev_cluster_stop(dev_cluster), "the error of the start is returned");
        return err;
    }
    *ret_dev_cluster = dev_cluster;
    return PYR_OK;
}

bool dev_cluster_is_formed(const struct dev_cluster *dev_cluster)
{
    for (int64_t index = 0; index < dev_cluster->options.nodes; index++) {
        if (server_node_count(dev_cluster->nodes[index].server) < dev_cluster->options.nodes) {
            return false;
        }
    }
    return true;
}

const struct config *dev_cluster_config(const struct dev_cluster *dev_cluster)
{
    return &dev_cluster->nodes[0].settings->loaded.config;
}

struct server *dev_cluster_server(const struct dev_cluster *dev_cluster)
{
    return dev_cluster->nodes[0].server;
}

int64_t dev_cluster_port(const struct dev_cluster *dev_cluster)
{
    return dev_cluster->port;
}

const char *dev_cluster_client_address(const struct dev_cluster *dev_cluster, int64_t index)
{
    ASSERT(index >= 0 && index < dev_cluster->options.nodes);
    return server_client_address(dev_cluster->nodes[index].server);
}

const char *dev_cluster_kafka_address(const struct dev_cluster *dev_cluster, int64_t index)
{
    ASSERT(index >= 0 && index < dev_cluster->options.nodes);
    return server_kafka_address(dev_cluster->nodes[index].server);
}

const char *dev_cluster_http_address(const struct dev_cluster *dev_cluster, int64_t index)
{
    ASSERT(index >= 0 && index < dev_cluster->options.nodes);
    return server_http_address(dev_cluster->nodes[index].server);
}

/* -- Temporary directories -- */

/* The most directories that nftw() keeps open. */
enum { DIRS_OPEN_MAX = 16 };

static int entry_remove(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

void dev_cluster_remove_dir(const char *dir)
{
    if (dir[0] && nftw(dir, entry_remove, DIRS_OPEN_MAX, FTW_DEPTH | FTW_PHYS) != 0 &&
        errno != ENOENT) {
        (void)fprintf(stderr, "pyralog: could not remove '%s': %s\n", dir, strerror(errno));
    }
}
