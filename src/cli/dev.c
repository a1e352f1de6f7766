/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog dev`: runs a development cluster in one process.
 *
 * It applies the deployment, prints the nodes' addresses and some example commands, and runs until
 * Ctrl-C. Data persists across restarts, except with --temporary.
 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/setup/setup.h"
#include "cli/commands.h"
#include "cli/common/config_args.h"
#include "cli/common/interrupt.h"
#include "cli/deployer.h"
#include "server/dev_cluster.h"
#include "server/process/process_memory.h"
#include "server/process/resources.h"

enum { NODES_DEFAULT = 3 };

#define DIR_DEFAULT         "pyralog-dev"
#define DEPLOYMENT_VARIABLE "PYRALOG_NODE_DEPLOYMENT_FILE="

struct dev_options {
    const char *file;
    const char *dir;
    int64_t nodes;
    int64_t port;
    bool is_secure;
    bool is_temporary;
    char temporary_dir[PATH_BYTES_MAX];
    char secure_dir[PATH_BYTES_MAX];
    struct args_list assignments;
};

struct dev {
    const struct args_command *command;
    struct signals signals;
    _Atomic bool has_failed;
    struct deployer deployer;          /* Runs on the first node. */
    struct pyr_error deployment_error; /* Valid once `has_deployment_failed` is set. */
    _Atomic bool has_deployment_failed;
};

static void dev_failed(void *ctx)
{
    struct dev *dev = ctx;
    atomic_store(&dev->has_failed, true);
    signals_wake(&dev->signals);
}

static void dev_deployment_failed(void *ctx, const struct pyr_error *error)
{
    struct dev *dev = ctx;
    dev->deployment_error = *error;
    atomic_store(&dev->has_deployment_failed, true);
}

static enum pyr_err dev_load_deployment(void *ctx,
                                        struct settings *settings,
                                        struct logger *logger,
                                        struct pyr_error *reterr)
{
    struct dev *dev = ctx;
    struct deployer *deployer = &dev->deployer;

    TRY(deployer_load(dev->command, settings, false, &deployer->deployment, reterr));
    deployer->is_deploying = deployer->deployment != nullptr;
    deployer->config = &settings->loaded.config.node;
    deployer->logger = logger;
    deployer->on_failure = dev_deployment_failed;
    deployer->ctx = dev;
    return PYR_OK;
}

/* Return the entry of the environment that names a deployment file, or NULL. The nodes ignore the
 * other variables, which are meant for a single node's paths, addresses and limits. */
static const char *find_deployment_variable(void)
{
    for (char **entry = environ; *entry; entry++) {
        if (strncmp(*entry, DEPLOYMENT_VARIABLE, strlen(DEPLOYMENT_VARIABLE)) == 0) {
            return *entry;
        }
    }
    return nullptr;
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

/* Print the one line that a test waits for. */
static void print_addresses(const struct dev_options *options,
                            const struct dev_cluster *dev_cluster)
{
    struct json json = json_start(stdout);
    json_put_text(&json, "kafka_address", dev_cluster_kafka_address(dev_cluster, 0));
    json_put_text(&json, "client_address", dev_cluster_client_address(dev_cluster, 0));
    json_put_text(&json, "http_address", dev_cluster_http_address(dev_cluster, 0));
    json_put_text(&json, "directory", options->dir);
    if (options->is_secure) {
        char path[PATH_BYTES_MAX + sizeof "/profile.json"];
        (void)snprintf(path, sizeof path, "%s/profile.json", options->secure_dir);
        json_put_text(&json, "profile", path);
        json_put_text(&json, "secure_directory", options->secure_dir);
    }
    json_finish(&json);
    (void)fflush(stdout);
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

static void announce_cluster(const struct dev_options *options, struct dev_cluster *dev_cluster)
{
    if (options->is_temporary) {
        print_addresses(options, dev_cluster);
    } else {
        print_welcome(options, dev_cluster);
    }
}

static void exit_if_node_failed(struct dev *dev)
{
    if (atomic_load(&dev->has_failed)) {
        (void)fputs("pyralog: dev: a node failed; see its log for the cause\n", stderr);
        _exit(1); /* Skip the clean shutdown: a failed node must not write anything more. */
    }
}

/* Apply the deployment, announce @dev_cluster, and run it until a stop signal arrives. For a
 * temporary cluster, SIGHUP is one, except under nohup. Return an error if the deployment fails. */
static enum pyr_err dev_serve(struct dev *dev,
                              struct dev_cluster *dev_cluster,
                              const struct dev_options *options,
                              struct pyr_error *reterr)
{
    /* Clients such as kcat give up if the cluster has not formed. With a damaged directory or a
     * removed node it never will, so the wait is limited. */
    enum { FORM_WAIT_MS = 10000 };

    bool is_announced = false;
    struct sigaction hangup;
    bool stops_on_hangup = options->is_temporary && sigaction(SIGHUP, nullptr, &hangup) == 0 &&
                           hangup.sa_handler != SIG_IGN;
    for (int64_t waited_ms = 0;; waited_ms++) {
        bool is_deploying = dev->deployer.is_deploying;
        bool is_wait_over = waited_ms >= FORM_WAIT_MS || dev_cluster_is_formed(dev_cluster);
        /* Any earlier, the cluster could have too few nodes for the declared replicas. */
        if (is_deploying && is_wait_over && !dev->deployer.has_thread) {
            TRY(deployer_start(&dev->deployer, dev_cluster_server(dev_cluster), reterr));
        }
        if (atomic_load(&dev->has_deployment_failed)) {
            return err_set(reterr, PYR_ERR_FAILED, "cannot apply the deployment: %s",
                           dev->deployment_error.message);
        }
        if (is_deploying && waited_ms == FORM_WAIT_MS) {
            (void)fprintf(stderr, "pyralog: dev: still applying the deployment; see %s/node1.log\n",
                          options->dir);
        }
        if (!is_announced && !is_deploying && is_wait_over) {
            announce_cluster(options, dev_cluster);
            is_announced = true;
        }
        enum signals_event event = signals_wait(&dev->signals, is_announced ? -1 : 1);
        if (event == SIGNALS_STOP || (event == SIGNALS_RELOAD && stops_on_hangup)) {
            return PYR_OK;
        }
        exit_if_node_failed(dev);
    }
}

static void dev_stop(struct dev *dev, struct dev_cluster *dev_cluster)
{
    struct force_exit second;

    force_exit_arm(&second, &dev->signals, "pyralog: dev: stopped immediately\n");
    deployer_stop(&dev->deployer);
    bool is_stopped = dev_cluster_stop(dev_cluster);
    force_exit_disarm(&second);
    if (!is_stopped) {
        (void)fputs("pyralog: dev: shutdown timed out; the next start will run recovery\n", stderr);
        _exit(1);
    }
}

/* Return how many nodes have run in @dir. A node whose data was deleted still has its log. */
static int64_t count_existing_nodes(const char *dir)
{
    int64_t count = 0;
    for (int64_t id = 1; id <= DEV_CLUSTER_NODES_MAX; id++) {
        char path[2 * PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/node%" PRId64, dir, id);
        bool has_data = access(path, F_OK) == 0;
        (void)snprintf(path, sizeof path, "%s/node%" PRId64 ".log", dir, id);
        count = has_data || (count > 0 && access(path, F_OK) == 0) ? id : count;
    }
    return count;
}

/* Take the number of nodes from the directory, or else --nodes, or else the configuration file. */
static enum pyr_err choose_node_count(const struct args_command *command,
                                      struct dev_options *options,
                                      struct pyr_error *reterr)
{
    int64_t existing = count_existing_nodes(options->dir);
    if (existing > 0 && options->nodes > 0 && options->nodes != existing) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "'%s' was created with %s; omit --nodes, or give another --dir",
                       options->dir, plural((uint64_t)existing, "node").text);
    }
    options->nodes = MAX(options->nodes, existing);
    if (options->nodes > 0 || !options->file) {
        int64_t standard = options->is_temporary ? 1 : NODES_DEFAULT;
        options->nodes = options->nodes > 0 ? options->nodes : standard;
        return PYR_OK;
    }
    struct settings *settings = nullptr;
    TRY(config_args_load(command, (struct config_args){options->file, &options->assignments, false},
                         &settings, reterr));
    const struct config *config = &settings->loaded.config;
    int64_t listed = (int64_t)config->node.cluster_nodes.count;
    int64_t replicas = config->topic.replication_factor;
    listed = MIN(listed, DEV_CLUSTER_NODES_MAX);
    options->nodes = MAX(listed, replicas);
    settings_free(settings);
    return PYR_OK;
}

static enum pyr_err run_cluster(struct cli_session *session, struct pyr_error *reterr)
{
    struct dev_options *options = session->options;
    struct dev dev = {.command = session->command};
    const char *const environment[] = {find_deployment_variable(), nullptr};
    struct dev_cluster *dev_cluster = nullptr;
    process_memory_share(host_detect("").memory_bytes);
    TRY(choose_node_count(session->command, options, reterr));
    (void)snprintf(options->secure_dir, sizeof options->secure_dir, "%s/secure", options->dir);
    TRY(write_secure(options, nullptr, reterr));
    TRY(signals_open(&dev.signals, reterr));
    const struct dev_cluster_options dev_cluster_options = {
        .dir = options->dir,
        .file = options->file,
        .secure_dir = options->is_secure ? options->secure_dir : nullptr,
        .nodes = options->nodes,
        .port = options->is_temporary && options->port == 0 ? -1 : options->port,
        .environment = environment,
        .assignments = options->assignments.texts,
        .assignment_count = options->assignments.count,
        .is_deploying = &dev.deployer.is_deploying,
        .ctx = &dev,
        .prepare = dev_load_deployment,
        .failed = dev_failed};
    enum pyr_err err = dev_cluster_start(&dev_cluster_options, &dev_cluster, reterr);
    if (err == PYR_OK) {
        if (write_secure(options, dev_cluster, reterr) != PYR_OK) {
            _exit(args_fail(session->command, reterr));
        }
        err = dev_serve(&dev, dev_cluster, options, reterr);
        dev_stop(&dev, dev_cluster);
    }
    deployer_stop(&dev.deployer); /* Frees the deployment if the nodes did not start. */
    signals_close(&dev.signals);
    return err;
}

static enum pyr_err dev_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct dev_options *options = session->options;
    const char *parent = getenv("TMPDIR");
    if (!options->is_temporary) {
        return run_cluster(session, reterr);
    }
    if (strcmp(options->dir, DIR_DEFAULT) != 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--temporary creates its own directory; set TMPDIR instead of --dir");
    }
    parent = parent && parent[0] ? parent : "/tmp";
    (void)snprintf(options->temporary_dir, sizeof options->temporary_dir, "%s/pyralog-XXXXXX",
                   parent);
    if (!mkdtemp(options->temporary_dir)) {
        return err_set_errno(reterr, errno, "cannot create a directory in '%s'", parent);
    }
    options->dir = options->temporary_dir;
    enum pyr_err err = run_cluster(session, reterr);
    dev_cluster_remove_dir(options->dir);
    return err;
}

#define FIELD(name) .field = offsetof(struct dev_options, name)

static const struct args_option dev_table[] = {
    {"config", "FILE", nullptr,
     "configuration file for every node; its node ids, paths and addresses are ignored", ARGS_TEXT,
     FIELD(file)},
    {"dir", "DIR", DIR_DEFAULT, "directory for the nodes' data and logs", ARGS_TEXT, FIELD(dir)},
    {"nodes", "N", nullptr,
     "number of nodes (default: 3, or as many as --config needs); fixed once the directory has "
     "been created",
     ARGS_NUMBER, FIELD(nodes), .range = {1, DEV_CLUSTER_NODES_MAX}},
    {"port", "PORT", nullptr,
     "client port of the first node (default: 9192, or the next free range)", ARGS_NUMBER,
     FIELD(port), .range = {1024, 65000}},
    {"secure", nullptr, nullptr,
     "turn on TLS and authentication, with files like those of pyralog cluster init", ARGS_FLAG,
     FIELD(is_secure)},
    {"set", "KEY=VALUE", nullptr, "override a configuration key on every node; may be repeated",
     ARGS_LIST, FIELD(assignments)},
    {"temporary", nullptr, nullptr,
     "for tests: run one node on free ports, print its addresses as a line of JSON, and delete its "
     "data at exit",
     ARGS_FLAG, FIELD(is_temporary)},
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
                      "pyralog dev --temporary",
                      "pyralog dev --config=configs/durability.json"),
    .run = dev_run,
};

#undef FIELD
