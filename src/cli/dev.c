/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog dev`: runs a development cluster in one process.
 *
 * It prints the nodes' addresses and some example commands, and runs until Ctrl-C. Data persists
 * across restarts.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/cluster/setup.h"
#include "cli/commands.h"
#include "cli/common/config_args.h"
#include "cli/common/interrupt.h"
#include "server/dev_cluster.h"

enum { NODES_DEFAULT = 3 };

struct dev_options {
    const char *file;
    const char *dir;
    int64_t nodes;
    int64_t port;
    bool is_secure;
    char secure_dir[PATH_BYTES_MAX];
    struct args_list assignments;
};

struct dev {
    struct signals signals;
    _Atomic bool has_failed;
};

static void dev_failed(void *ctx)
{
    struct dev *dev = ctx;
    atomic_store(&dev->has_failed, true);
    signals_wake(&dev->signals);
}

/* Write the files for --secure. While @dev_cluster is NULL, those are the certificates. The files
 * for clients follow once the nodes run, because the ports can differ from run to run. */
static enum pyr_err write_secure(const struct dev_options *options,
                                 const struct dev_cluster *dev_cluster,
                                 struct pyr_error *reterr)
{
    static const char *const clients[] = {"profile.json", "kafka.properties", "kcat.conf"};
    const char *hosts[DEV_CLUSTER_NODES_MAX];
    struct setup setup = {.dir = options->secure_dir,
                          .name = DEV_CLUSTER_SECURE_NAME,
                          .hosts = hosts,
                          .host_count = (size_t)options->nodes,
                          .days = SETUP_DAYS};
    for (size_t index = 0; index < setup.host_count; index++) {
        hosts[index] = "127.0.0.1";
    }
    if (!options->is_secure) {
        return PYR_OK;
    }
    if (!dev_cluster) {
        if ((mkdir(options->dir, S_IRWXU) != 0 && errno != EEXIST) ||
            (mkdir(setup.dir, S_IRWXU) != 0 && errno != EEXIST)) {
            return err_set_errno(reterr, errno, "cannot create '%s'", setup.dir);
        }
        return setup_write(&setup, SETUP_AUTHORITY | SETUP_CERTIFICATES, reterr);
    }
    for (size_t index = 0; index < COUNT_OF(clients); index++) {
        char path[2 * PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/%s", setup.dir, clients[index]);
        (void)unlink(path);
    }
    setup.port = dev_cluster_port(dev_cluster);
    return setup_write(&setup, SETUP_CLIENTS, reterr);
}

static void print_welcome(const struct dev_options *options, const struct dev_cluster *dev_cluster)
{
    const char *first = dev_cluster_client_address(dev_cluster, 0);
    (void)printf("%s in this process, data and logs in %s/\n\n"
                 "  node  clients           Kafka clients     console\n",
                 plural((uint64_t)options->nodes, "node").text, options->dir);
    for (int64_t index = 0; index < options->nodes; index++) {
        (void)printf("  %-4" PRId64 "  %-16s  %-16s  http%s://%s/\n", index + 1,
                     dev_cluster_client_address(dev_cluster, index),
                     dev_cluster_kafka_address(dev_cluster, index), options->is_secure ? "s" : "",
                     dev_cluster_http_address(dev_cluster, index));
    }
    if (options->file) {
        (void)printf("\n");
        config_args_describe(dev_cluster_config(dev_cluster));
    }
    if (options->nodes > 1 && dev_cluster_config(dev_cluster)->node.pin_shards) {
        (void)fputs("pyralog: warning: storage.pin_shards pins all nodes to the same cores; "
                    "turn it off, or use --nodes=1\n",
                    stderr);
    }
    if (options->is_secure) {
        (void)printf("\nTLS and authentication are on. %s/ has the password of the user admin,\n"
                     "ca.crt, kcat.conf (kcat -F) and kafka.properties (for Kafka's tools).\n",
                     options->secure_dir);
    }
    (void)printf("\nTry, in another terminal:\n\n");
    if (options->is_secure) {
        (void)printf("  export PYRALOG_PROFILE=%s/profile.json\n", options->secure_dir);
    } else if (strcmp(first, "127.0.0.1:9192") != 0) {
        (void)printf("  export " CONNECT_VARIABLE "=%s\n", first);
    }
    (void)printf("  pyralog topic create orders\n"
                 "  echo hello | pyralog produce orders\n"
                 "  pyralog consume orders\n"
                 "  pyralog cluster status\n"
                 "  pyralog top\n\n"
                 "Ctrl-C stops; the data stays.\n");
    (void)fflush(stdout);
}

/* Run @dev_cluster until a stop signal arrives. */
static void dev_serve(struct dev *dev, struct dev_cluster *dev_cluster)
{
    struct force_exit second;
    while (signals_wait(&dev->signals, -1) != SIGNALS_STOP) {
        if (atomic_load(&dev->has_failed)) {
            (void)fputs("pyralog: dev: a node failed; see its log for the cause\n", stderr);
            _exit(1); /* Skip the clean shutdown: a failed node must not write anything more. */
        }
    }
    force_exit_arm(&second, &dev->signals, "pyralog: dev: stopped immediately\n");
    bool is_stopped = dev_cluster_stop(dev_cluster);
    force_exit_disarm(&second);
    if (!is_stopped) {
        (void)fputs("pyralog: dev: shutdown timed out; the next start will run recovery\n", stderr);
        _exit(1);
    }
}

/* Unless --nodes is given, choose as many nodes as the configuration file needs. */
static enum pyr_err choose_node_count(const struct args_command *command,
                                      struct dev_options *options,
                                      struct pyr_error *reterr)
{
    if (options->nodes > 0 || !options->file) {
        options->nodes = options->nodes > 0 ? options->nodes : NODES_DEFAULT;
        return PYR_OK;
    }
    struct settings *settings = NULL;
    TRY(config_args_load(command, options->file, &options->assignments, &settings, reterr));
    const struct config *config = &settings->loaded.config;
    int64_t listed = (int64_t)config->node.cluster_nodes.count;
    int64_t replicas = config->topic.replication_factor;
    listed = MIN(listed, DEV_CLUSTER_NODES_MAX);
    options->nodes = MAX(listed, replicas);
    settings_free(settings);
    return PYR_OK;
}

static enum pyr_err dev_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct dev_options *options = session->options;
    struct dev dev = {.has_failed = false};
    struct dev_cluster *dev_cluster = NULL;
    TRY(choose_node_count(session->command, options, reterr));
    (void)snprintf(options->secure_dir, sizeof options->secure_dir, "%s/secure", options->dir);
    TRY(write_secure(options, NULL, reterr));
    TRY(signals_open(&dev.signals, reterr));
    const struct dev_cluster_options dev_cluster_options = {
        .dir = options->dir,
        .file = options->file,
        .secure_dir = options->is_secure ? options->secure_dir : NULL,
        .nodes = options->nodes,
        .port = options->port,
        .assignments = options->assignments.texts,
        .assignment_count = options->assignments.count,
        .ctx = &dev,
        .failed = dev_failed};
    enum pyr_err err = dev_cluster_start(&dev_cluster_options, &dev_cluster, reterr);
    if (err == PYR_OK) {
        if (write_secure(options, dev_cluster, reterr) != PYR_OK) {
            _exit(args_fail(session->command, reterr));
        }
        print_welcome(options, dev_cluster);
        dev_serve(&dev, dev_cluster);
    }
    signals_close(&dev.signals);
    return err;
}

#define FIELD(name) .field = offsetof(struct dev_options, name)

static const struct args_option dev_table[] = {
    {"config", "FILE", NULL,
     "configuration file for every node; its node ids, paths and addresses are ignored", ARGS_TEXT,
     FIELD(file)},
    {"dir", "DIR", "pyralog-dev", "directory for the nodes' data and logs", ARGS_TEXT, FIELD(dir)},
    {"nodes", "N", NULL,
     "number of nodes (default: 3, or as many as --config needs); fixed once the directory has "
     "been created",
     ARGS_NUMBER, FIELD(nodes), .range = {1, DEV_CLUSTER_NODES_MAX}},
    {"port", "PORT", NULL, "client port of the first node (default: 9192, or the next free range)",
     ARGS_NUMBER, FIELD(port), .range = {1024, 65000}},
    {"secure", NULL, NULL,
     "turn on TLS and authentication, with files like those of pyralog cluster init", ARGS_FLAG,
     FIELD(is_secure)},
    {"set", "KEY=VALUE", NULL, "override a configuration key on every node; may be repeated",
     ARGS_LIST, FIELD(assignments)},
};

const struct args_command dev_command = {
    .words = "pyralog dev",
    .summary = "run a development cluster in one process",
    .usage = LINES("pyralog dev [options]"),
    .about = LINES("Runs a development cluster in this process. It needs no configuration. The",
                   "nodes replicate, elect leaders and persist their data like production nodes."),
    OPTIONS(dev_table, struct dev_options),
    .examples = LINES("pyralog dev",
                      "pyralog dev --dir=/tmp/one --nodes=1",
                      "pyralog dev --config=configs/durability.json"),
    .run = dev_run,
};
