/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/serve - `pyralog serve`: one node, and all that concerns the whole process.
 *
 *      signals blocked -> configuration -> limits -> log -> node -> READY=1
 *      then: SIGHUP -> log reopened, level read again;  SIGTERM, SIGINT -> stop, twice: at once
 *
 * A node that has failed is not stopped but left: what it would still write could be taken for
 * whole. The next start recovers what is on the disk.
 */
#include <stdlib.h>
#include <unistd.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/config_args.h"
#include "cli/common/interrupt.h"
#include "config/validate.h"
#include "server/sd_notify.h"
#include "server/server.h"
#include "server/signals.h"

struct serve_options {
    const char *file;
    struct args_list assignments;
};

/* What the process has besides its node. */
struct serving {
    const struct args_command *command;
    struct serve_options options;
    struct signals signals;
    struct settings *settings;
    struct io *io; /* The log's. */
    struct logger *logger;
    _Atomic bool has_failed;
};

/* Tell the service manager @state. That it does not hear is for the log. */
static void tell_manager(const struct serving *serving, const char *state)
{
    struct pyr_error error;
    ASSERT(state != NULL);
    if (notify_send(getenv("NOTIFY_SOCKET"), state, &error) != PYR_OK) {
        LOG(serving->logger, LOGGER_WARNING, "manager_not_told",
            LOGGER_WORDS("reason", error.message));
    }
}

static void node_failed(void *ctx)
{
    struct serving *serving = ctx;
    ASSERT(serving->signals.wake >= 0);
    atomic_store(&serving->has_failed, true);
    signals_wake(&serving->signals);
}

/* Open the log that the configuration asks for. */
static enum pyr_err log_open(struct serving *serving, struct pyr_error *reterr)
{
    const struct config_node *config = &serving->settings->loaded.config.node;
    const struct logger_options options = {.file = config->log_file,
                                           .level = (enum logger_level)config->log_level,
                                           .format = (enum logger_format)config->log_format,
                                           .node = config->node_id};
    ASSERT(serving->logger == NULL);
    enum pyr_err err =
        io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &serving->io, reterr);
    if (err != PYR_OK) {
        return err;
    }
    err = logger_open(serving->io, &options, &serving->logger, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "log.file");
    }
    return err;
}

/* Say at each start who may reach the node, if that is not only this machine. */
static void warn_of_strangers(const struct serving *serving)
{
    const struct config_node *config = &serving->settings->loaded.config.node;
    ASSERT(config->client_address[0] != '\0');
    if (!config_is_local(config->client_address) || !config_is_local(config->peer_address) ||
        !config_is_local(config->http_address)) {
        LOG(serving->logger, LOGGER_WARNING, "open_to_others",
            LOGGER_WORDS("text", "network.allow_insecure: whoever reaches this node may read, "
                                 "write and delete everything"));
    }
}

/* Read the configuration again, for what can change while the node runs. */
static void reload(struct serving *serving)
{
    struct settings *settings = NULL;
    ASSERT(serving->logger != NULL);
    tell_manager(serving, "RELOADING=1");
    logger_reopen(serving->logger);
    int status = typed_config_load(serving->command, serving->options.file,
                                   &serving->options.assignments, &settings);
    if (status < 0) {
        logger_set_level(serving->logger,
                         (enum logger_level)settings->loaded.config.node.log_level);
    }
    LOG(serving->logger, status < 0 ? LOGGER_INFO : LOGGER_WARNING, "reloaded",
        LOGGER_WORDS("text", status < 0 ? "log.file was opened again, log.level read again"
                                        : "the configuration is not sound: only log.file was "
                                          "opened again"));
    settings_free(settings);
    tell_manager(serving, "READY=1");
}

/* Run until somebody wants the node to stop. Return false if it has failed. */
static bool run(struct serving *serving, const struct server *server)
{
    uint64_t watchdog_ms = notify_watchdog_ms(getenv("WATCHDOG_USEC"));
    int timeout_ms = watchdog_ms > 0 && watchdog_ms < INT32_MAX ? (int)watchdog_ms : -1;
    ASSERT(server != NULL);
    for (;;) {
        enum signals_news news = signals_wait(&serving->signals, timeout_ms);
        if (atomic_load(&serving->has_failed)) {
            return false;
        }
        if (news == SIGNALS_STOP) {
            return true;
        }
        if (news == SIGNALS_RELOAD) {
            reload(serving);
        }
        if (timeout_ms > 0 && !server_health(server)) {
            tell_manager(serving, "WATCHDOG=1");
        }
    }
}

/* Stop @server in order. Return whether it was. */
static bool stop(struct serving *serving, struct server *server)
{
    struct second second;
    ASSERT(server != NULL);
    tell_manager(serving, "STOPPING=1");
    second_begin(&second, &serving->signals, "pyralog: serve: stopped at once\n");
    bool is_stopped = server_stop(server);
    second_end(&second);
    return is_stopped;
}

/* Say what to do about a data folder of @config that is damaged. */
static void tell_way_out(const struct config *config)
{
    ASSERT(config->node.data_dir[0] != 0);

    const char *folder = config->node.data_dir;
    if (config->node.cluster_nodes.count > 1) {
        (void)fprintf(
            stderr,
            "  Next: move '%s' away and start this node with an empty one; the other nodes "
            "copy to it what they have.\n",
            folder);
    } else {
        (void)fprintf(
            stderr,
            "  Next: put back what is missing, or ask 'pyralog log verify %s' what is whole; "
            "there is no other copy.\n",
            folder);
    }
}

/* Start the node, run and stop it. Return the exit status. */
static int serve(struct serving *serving)
{
    struct server *server = NULL;
    struct pyr_error error;
    struct host host = host_look("");
    ASSERT(serving->settings != NULL);
    host.files_max = host_raise_files();
    enum pyr_err err = log_open(serving, &error);
    if (err != PYR_OK) {
        return args_fail(serving->command, &error);
    }
    warn_of_strangers(serving);
    const struct server_options options = {.config = &serving->settings->loaded.config,
                                           .logger = serving->logger,
                                           .host = host,
                                           .ctx = serving,
                                           .failed = node_failed};
    err = server_start(&options, &server, &error);
    if (err != PYR_OK) {
        int status = args_fail(serving->command, &error);
        if (err == PYR_ERR_CORRUPT) {
            tell_way_out(options.config);
        }
        return status;
    }
    tell_manager(serving, "READY=1");
    if (run(serving, server) && stop(serving, server)) {
        return 0;
    }
    logger_close(serving->logger); /* So that its last lines, which say why, are written. */
    _exit(1);
}

static int serve_run(const struct args_command *command, int argc, char **argv)
{
    struct serving serving = {.command = command, .signals = {.signals = -1, .wake = -1}};
    struct args_found found;
    struct pyr_error error;
    int status = args_begin(command, argc, argv, &serving.options, &found);
    if (status >= 0) {
        return status;
    }
    ASSERT(found.operand_count == 0);
    status = typed_config_load(command, serving.options.file, &serving.options.assignments,
                               &serving.settings);
    if (status >= 0) {
        return status;
    }
    if (signals_open(&serving.signals, &error) != PYR_OK) {
        settings_free(serving.settings);
        return args_fail(command, &error);
    }
    status = serve(&serving);
    logger_close(serving.logger);
    io_destroy(serving.io);
    signals_close(&serving.signals);
    settings_free(serving.settings);
    return status;
}

static const struct args_option serve_table[] = {
    {.name = "config",
     .value = "FILE",
     .kind = ARGS_TEXT,
     .field = offsetof(struct serve_options, file),
     .help = "the node's configuration; without one it runs alone, for this machine"},
    {.name = "set",
     .value = "KEY=VALUE",
     .kind = ARGS_LIST,
     .field = offsetof(struct serve_options, assignments),
     .help = "change a key; may stand several times"},
};

static const char *const serve_usage[] = {"pyralog serve [--config=FILE] [--set=KEY=VALUE]...",
                                          NULL};
static const char *const serve_about[] = {
    "Runs one node until SIGTERM or SIGINT (Ctrl-C), which hand its leaderships over",
    "and stop it; a second one stops it at once. SIGHUP opens the log file again.", NULL};
static const char *const serve_examples[] = {
    "pyralog serve --config=/etc/pyralog/node1.json",
    "pyralog serve --set=node.data_dir=./data --set=log.level=debug", NULL};

const struct args_command serve_command = {
    .words = "pyralog serve",
    .summary = "run a node",
    .usage = serve_usage,
    .about = serve_about,
    .options = serve_table,
    .option_count = sizeof serve_table / sizeof *serve_table,
    .operand = "argument",
    .examples = serve_examples,
    .run = serve_run,
};
