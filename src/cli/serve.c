/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog serve`: runs one node and handles process-wide concerns.
 *
 * Startup blocks signals, loads the configuration, raises resource limits, opens the log file,
 * starts the node, applies its deployment and notifies systemd. SIGHUP reopens the log file, and
 * reloads the log level and the TLS files. SIGTERM or SIGINT starts a clean shutdown; a second
 * signal exits immediately.
 *
 * If the node fails, the process exits without a clean shutdown, because further writes could make
 * bad state look valid. The next start recovers from disk.
 */
#include <stdlib.h>
#include <unistd.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/config_args.h"
#include "cli/common/interrupt.h"
#include "cli/deployer.h"
#include "config/validate.h"
#include "server/process/sd_notify.h"
#include "server/process/signals.h"
#include "server/server.h"

/* How often the TLS files are checked for changes, or for having become valid. */
enum { TLS_POLL_MS = 2000 };

struct serve_options {
    const char *file;
    struct args_list assignments;
    bool has_kafka_variables;
};

static struct config_args config_args_of(const struct serve_options *options)
{
    return (struct config_args){options->file, &options->assignments, options->has_kafka_variables};
}

/* Process-wide state outside the node. */
struct serving {
    struct cli_session *session;
    const struct serve_options *options;
    struct signals signals;
    struct settings *settings;
    struct io *io; /* Used by the logger. */
    struct logger *logger;
    struct deployer deployer;
    _Atomic bool has_failed;
    bool is_start_canceled;
};

/* Send @state to the service manager (sd_notify). Failures are only logged. */
static void notify_service_manager(const struct serving *serving, const char *state)
{
    struct pyr_error error;
    if (notify_send(getenv("NOTIFY_SOCKET"), state, &error) != PYR_OK) {
        LOG(serving->logger, LOGGER_WARNING, "service_notify_failed",
            LOGGER_STRING("reason", error.message));
    }
}

static void node_failed(void *ctx)
{
    struct serving *serving = ctx;
    atomic_store(&serving->has_failed, true);
    signals_wake(&serving->signals);
}

static enum pyr_err log_open(struct serving *serving, struct pyr_error *reterr)
{
    const struct config_node *config = &serving->settings->loaded.config.node;
    const struct logger_options options = {.file = config->log_file,
                                           .level = (enum logger_level)config->log_level,
                                           .format = (enum logger_format)config->log_format,
                                           .node = config->node_id};
    ASSERT(serving->logger == nullptr);
    TRY(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &serving->io, reterr));
    TRY_WRAP(logger_open(serving->io, &options, &serving->logger, reterr), reterr, "log.file");
    return PYR_OK;
}

/* Log a warning if the node listens on a non-loopback address. */
static void warn_if_insecure(const struct serving *serving)
{
    const struct config_node *config = &serving->settings->loaded.config.node;
    if (config->tls_require_client_cert || (config->auth_enabled && !config->allow_insecure)) {
        return;
    }
    if (!config_is_local(config->client_address) || !config_is_local(config->peer_address) ||
        !config_is_local(config->http_address) ||
        (config_has_kafka(config) && !config_is_local(config->kafka_address))) {
        LOG(serving->logger, LOGGER_WARNING, "insecure_listener",
            LOGGER_STRING(
                "text", config->auth_enabled
                            ? "network.allow_insecure: listeners may run without TLS or logins"
                            : "this node has no logins, so any client that can reach it can read, "
                              "write and delete all data; see docs/guides/security.md"));
    }
}

static void report_ignored_variables(const struct serving *serving)
{
    if (serving->settings->ignored_variables[0]) {
        LOG(serving->logger, LOGGER_WARNING, "kafka_variables_ignored",
            LOGGER_STRING("names", serving->settings->ignored_variables));
    }
}

static void warn_of_file_system(const struct serving *serving)
{
    const char *dir = serving->settings->loaded.config.node.data_dir;
    const char *warning = host_file_system_warning(dir);

    if (warning) {
        LOG(serving->logger, LOGGER_WARNING, "unsafe_file_system", LOGGER_STRING("path", dir),
            LOGGER_STRING("text", warning));
    }
    const char *wal_dir = serving->settings->loaded.config.node.wal_dir;
    if (wal_dir[0] != '\0' && host_file_system_warning(wal_dir)) {
        LOG(serving->logger, LOGGER_WARNING, "unsafe_file_system", LOGGER_STRING("path", wal_dir),
            LOGGER_STRING("text", "the WAL is on tmpfs, on NFS or in a container's own layer, so "
                                  "acknowledged records can be lost; set storage.wal.dir to a "
                                  "directory on a local or block disk"));
    }
}

/* Reload the settings that can change at run time. */
static void reload(struct serving *serving, struct server *server)
{
    struct settings *settings = nullptr;
    notify_service_manager(serving, "RELOADING=1");
    logger_reopen(serving->logger);
    server_reload(server);
    struct pyr_error error;
    if (config_args_load(serving->session->command, config_args_of(serving->options), &settings,
                         &error) == PYR_OK) {
        logger_set_level(serving->logger,
                         (enum logger_level)settings->loaded.config.node.log_level);
    } else {
        (void)args_fail(serving->session->command, &error);
    }
    LOG(serving->logger, settings ? LOGGER_INFO : LOGGER_WARNING, "reloaded",
        LOGGER_STRING("text", settings ? "reopened log.file and reloaded log.level"
                                       : "reopened log.file; log.level is unchanged because the "
                                         "configuration is invalid"));
    settings_free(settings);
    notify_service_manager(serving, "READY=1");
}

/* Run until a stop signal arrives. Return false if the node failed. */
static bool run(struct serving *serving, struct server *server)
{
    uint64_t watchdog_ms = notify_watchdog_ms(getenv("WATCHDOG_USEC"));
    int timeout_ms = watchdog_ms > 0 ? (int)MIN(watchdog_ms, TLS_POLL_MS) : TLS_POLL_MS;
    for (;;) {
        enum signals_event event = signals_wait(&serving->signals, timeout_ms);
        if (atomic_load(&serving->has_failed)) {
            return false;
        }
        if (event == SIGNALS_STOP) {
            return true;
        }
        if (event == SIGNALS_RELOAD) {
            reload(serving, server);
        }
        server_poll_certificates(server);
        if (watchdog_ms > 0 && !server_health(server)) {
            notify_service_manager(serving, "WATCHDOG=1");
        }
    }
}

/* Shut down @server. Return whether the shutdown was clean. */
static bool stop(struct serving *serving, struct server *server)
{
    struct force_exit second;
    force_exit_arm(&second, &serving->signals, "pyralog: serve: stopped immediately\n");
    deployer_stop(&serving->deployer);
    notify_service_manager(serving, "STOPPING=1");
    bool is_stopped = server_stop(server);
    force_exit_disarm(&second);
    return is_stopped;
}

static void print_recovery_advice(const struct config *config)
{
    const char *dir = config->node.data_dir;
    if (config->node.cluster_nodes.count > 1) {
        (void)fprintf(stderr,
                      "  Next: move '%s' away and start this node with an empty directory; it will "
                      "replicate the data from the other nodes.\n",
                      dir);
    } else {
        (void)fprintf(
            stderr,
            "  Next: there is no other replica, so put back any files that were moved. "
            "Otherwise move '%s' away, start this node with an empty directory, and run "
            "'pyralog backup restore BACKUP'. To export the records of the old directory, "
            "run 'pyralog log dump --records --json OLD_DIR'.\n",
            dir);
    }
}

static bool pause_startup(void *ctx)
{
    struct serving *serving = ctx;

    serving->is_start_canceled = signals_wait(&serving->signals, TLS_POLL_MS) == SIGNALS_STOP;
    return !serving->is_start_canceled;
}

static void notify_ready(void *ctx)
{
    notify_service_manager(ctx, "READY=1");
}

/* Notify the service manager, but first try to apply the deployment if there is one. */
static enum pyr_err become_ready(struct serving *serving,
                                 struct server *server,
                                 struct pyr_error *reterr)
{
    struct deployer *deployer = &serving->deployer;

    if (!deployer->deployment) {
        notify_ready(serving);
        return PYR_OK;
    }
    deployer->config = &serving->settings->loaded.config.node;
    deployer->logger = serving->logger;
    deployer->has_peers = deployer->config->cluster_nodes.count > 1;
    deployer->on_first_attempt = notify_ready;
    deployer->ctx = serving;
    return deployer_start(deployer, server, reterr);
}

/* Start the node, run and stop it. */
static enum pyr_err serve(struct serving *serving, struct pyr_error *reterr)
{
    struct server *server = nullptr;
    struct host host = host_detect("");
    host.files_max = host_raise_files();
    TRY(deployer_load(serving->session->command, serving->settings,
                      serving->options->has_kafka_variables, &serving->deployer.deployment,
                      reterr));
    serving->deployer.is_deploying = serving->deployer.deployment != nullptr;
    TRY(signals_open(&serving->signals, reterr));
    TRY(log_open(serving, reterr));
    warn_if_insecure(serving);
    report_ignored_variables(serving);
    const struct server_options options = {.config = &serving->settings->loaded.config,
                                           .logger = serving->logger,
                                           .host = host,
                                           .is_deploying = &serving->deployer.is_deploying,
                                           .ctx = serving,
                                           .failed = node_failed,
                                           .pause = pause_startup};
    enum pyr_err err = server_start(&options, &server, reterr);
    if (serving->is_start_canceled) {
        return PYR_OK;
    }
    if (err == PYR_ERR_CORRUPT) {
        serving->session->status = args_fail(serving->session->command, reterr);
        print_recovery_advice(options.config);
        return PYR_OK;
    }
    TRY(err);
    warn_of_file_system(serving);
    err = become_ready(serving, server, reterr);
    bool is_intact = err != PYR_OK || run(serving, server);
    if (is_intact && stop(serving, server)) {
        return err;
    }
    logger_close(serving->logger); /* Flush the last log lines, which explain the failure. */
    _exit(1);
}

static enum pyr_err serve_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct serve_options *options = session->options;
    struct serving serving = {.session = session,
                              .options = options,
                              .signals = {.signals = -1, .wake = -1}};
    TRY(config_args_load(session->command, config_args_of(options), &serving.settings, reterr));
    enum pyr_err err = serve(&serving, reterr);
    deployer_stop(&serving.deployer);
    logger_close(serving.logger);
    io_destroy(serving.io);
    signals_close(&serving.signals);
    settings_free(serving.settings);
    return err;
}

#define FIELD(name) .field = offsetof(struct serve_options, name)

static const struct args_option serve_table[] = {
    {"config", "FILE", nullptr, "configuration file (default: a single node on localhost)",
     ARGS_TEXT, FIELD(file)},
    {"set", "KEY=VALUE", nullptr, "override a configuration key; may be repeated", ARGS_LIST,
     FIELD(assignments)},
    {"kafka-variables", nullptr, nullptr,
     "also read the KAFKA_* variables of Apache Kafka's container image", ARGS_FLAG,
     FIELD(has_kafka_variables)},
};

const struct args_command serve_command = {
    .words = "pyralog serve",
    .summary = "run a node",
    .usage = LINES("pyralog serve [--config=FILE] [--set=KEY=VALUE]..."),
    .about = LINES("Runs one node. SIGTERM or SIGINT (Ctrl-C) transfers its leaderships and stops",
                   "it; a second signal exits immediately. SIGHUP reopens the log file. The TLS",
                   "certificates are reloaded when their files change."),
    OPTIONS(serve_table, struct serve_options),
    .examples = LINES("pyralog serve --config=/etc/pyralog/node1.json",
                      "pyralog serve --set=node.data_dir=./data --set=log.level=debug"),
    .run = serve_run,
};

#undef FIELD
