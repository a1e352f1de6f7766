/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog config check`, `print` and `schema`.
 *
 * These load the configuration with the same code as `pyralog serve`, so a configuration that
 * passes here is also accepted at startup.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "cli/commands.h"
#include "cli/common/config_args.h"
#include "cli/deployer.h"
#include "config/docgen.h"
#include "io/io.h"
#include "objstore/objstore.h"

enum { PAGE_BYTES = 1 << 17 };

struct config_options {
    struct args_list assignments;
};

static enum pyr_err check_store(const struct config_node *node, struct pyr_error *reterr)
{
    const struct object_store_options options = {node->remote_url, node->remote_endpoint,
                                                 node->remote_region};
    struct object_store *store = nullptr;
    struct io *io = nullptr;
    TRY(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX, .without_jobs = true}, &io,
                  reterr));
    enum pyr_err err = object_store_open(io, &options, &store, reterr);
    object_store_close(store);
    io_destroy(io);
    return err;
}

static enum pyr_err run_config_check(struct cli_session *session, struct pyr_error *reterr)
{
    const struct config_options *options = session->options;
    struct settings *settings = nullptr;
    TRY(config_args_load(
        session->command,
        (struct config_args){session->args.operands[0], &options->assignments, false}, &settings,
        reterr));
    const struct config *config = &settings->loaded.config;
    enum pyr_err err = config->node.remote_url[0] ? check_store(&config->node, reterr) : PYR_OK;
    if (err != PYR_OK) {
        settings_free(settings);
        err_wrap(reterr, "storage.remote");
        return err;
    }
    struct deployment *deployment = nullptr;
    err = deployer_load(session->command, settings, false, &deployment, reterr);
    deployment_free(deployment);
    if (err != PYR_OK) {
        settings_free(settings);
        return err;
    }
    (void)printf("configuration is valid: node %d of a cluster of %zu, data in '%s';\n",
                 (int)config->node.node_id, config->node.cluster_nodes.count,
                 config->node.data_dir);
    config_args_describe(config);
    settings_free(settings);
    return PYR_OK;
}

/* Print the values of @target, or the schema if @target is NULL. */
static void page_print(const struct config_target *target)
{
    char *space = malloc(PAGE_BYTES);
    ASSERT(space != nullptr);
    struct strbuf text = strbuf_of(space, PAGE_BYTES);
    if (target) {
        config_put_values(target, &text);
    } else {
        config_put_schema(config_table(), &text);
    }
    ASSERT(!text.is_truncated);
    (void)fputs(text.data, stdout);
    free(space);
}

static enum pyr_err print_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct config_options *options = session->options;
    struct settings *settings = nullptr;
    TRY(config_args_load(
        session->command,
        (struct config_args){session->args.operands[0], &options->assignments, false}, &settings,
        reterr));
    page_print(&settings->target);
    settings_free(settings);
    return PYR_OK;
}

static enum pyr_err schema_run(struct cli_session *, struct pyr_error *)
{
    page_print(nullptr);
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct config_options, name)

static const struct args_option config_table_options[] = {
    {"set", "KEY=VALUE", nullptr, "override a configuration key; may be repeated", ARGS_LIST,
     FIELD(assignments)},
};

const struct args_command config_check_command = {
    .words = "pyralog config check",
    .summary = "validate a configuration file",
    .usage = LINES("pyralog config check [--set=KEY=VALUE]... [FILE]"),
    .about =
        LINES("Validates the node configuration in FILE. Reports all errors at once, each with",
              "its location and the allowed values."),
    OPTIONS(config_table_options, struct config_options),
    .operand = "FILE",
    .is_operand_optional = true,
    .examples = LINES("pyralog config check node1.json",
                      "pyralog config check --set=node.node_id=2 node1.json"),
    .run = run_config_check,
};

const struct args_command config_print_command = {
    .words = "pyralog config print",
    .summary = "print every key with its value and source",
    .usage = LINES("pyralog config print [--set=KEY=VALUE]... [FILE]"),
    .about = LINES("Prints the effective value of each key and its source: the default, a line in",
                   "FILE, a PYRALOG_... environment variable, or --set."),
    OPTIONS(config_table_options, struct config_options),
    .operand = "FILE",
    .is_operand_optional = true,
    .examples = LINES("pyralog config print node1.json | grep -v default",
                      "PYRALOG_LOG_LEVEL=debug pyralog config print"),
    .run = print_run,
};

const struct args_command config_schema_command = {
    .words = "pyralog config schema",
    .summary = "print the configuration's JSON Schema",
    .usage = LINES("pyralog config schema"),
    .about = LINES("Prints the JSON Schema of the configuration file, which editors can use for",
                   "validation and completion."),
    .examples = LINES("pyralog config schema > pyralog.schema.json"),
    .run = schema_run,
};

#undef FIELD
