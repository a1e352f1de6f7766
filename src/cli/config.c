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
#include "config/docgen.h"

enum { PAGE_BYTES = 1 << 17 };

struct config_options {
    struct args_list assignments;
};

/* Parse the arguments and load the configuration. Returns the same as config_args_load. */
static int load_config(const struct args_command *command,
                       int argc,
                       char **argv,
                       struct settings **ret_settings)
{
    struct config_options options = {.assignments = {.count = 0}};
    struct args_found found;
    int status = args_parse_or_help(command, argc, argv, &options, &found);
    if (status >= 0) {
        return status;
    }
    return config_args_load(command, found.operand_count > 0 ? found.operands[0] : NULL,
                            &options.assignments, ret_settings);
}

static int check_run(const struct args_command *command, int argc, char **argv)
{
    struct settings *settings = NULL;
    int status = load_config(command, argc, argv, &settings);
    if (status >= 0) {
        return status;
    }
    const struct config *config = &settings->loaded.config;
    (void)printf("configuration is valid: node %d of a cluster of %zu, data in '%s';\n",
                 (int)config->node.node_id, config->node.cluster_nodes.count,
                 config->node.data_dir);
    config_args_describe(config);
    settings_free(settings);
    return 0;
}

/* Print the text that @put generates for @target. Return the exit status. */
static int page_print(void (*put)(const struct config_target *target, struct strbuf *text),
                      const struct config_target *target)
{
    char *space = malloc(PAGE_BYTES);
    ASSERT(space != NULL);
    struct strbuf text = strbuf_of(space, PAGE_BYTES);
    put(target, &text);
    ASSERT(!text.is_truncated);
    int status = fputs(text.data, stdout) < 0 ? 1 : 0;
    free(space);
    return status;
}

static int print_run(const struct args_command *command, int argc, char **argv)
{
    struct settings *settings = NULL;
    int status = load_config(command, argc, argv, &settings);
    if (status >= 0) {
        return status;
    }
    status = page_print(config_put_values, &settings->target);
    settings_free(settings);
    return status;
}

static void put_schema(const struct config_target *target, struct strbuf *text)
{
    ASSERT(target == NULL);
    config_put_schema(config_table(), text);
}

static int schema_run(const struct args_command *command, int argc, char **argv)
{
    struct args_found found;
    int status = args_parse_or_help(command, argc, argv, NULL, &found);
    return status >= 0 ? status : page_print(put_schema, NULL);
}

static const struct args_option config_table_options[] = {
    {.name = "set",
     .value = "KEY=VALUE",
     .kind = ARGS_LIST,
     .field = offsetof(struct config_options, assignments),
     .help = "override a configuration key; may be repeated"},
};

static const char *const check_usage[] = {"pyralog config check [--set=KEY=VALUE]... [FILE]", NULL};
static const char *const check_about[] = {
    "Validates the node configuration in FILE. Reports all errors at once, each with",
    "its location and the allowed values.", NULL};
static const char *const check_examples[] = {"pyralog config check node1.json",
                                             "pyralog config check --set=node.node_id=2 node1.json",
                                             NULL};

const struct args_command config_check_command = {
    .words = "pyralog config check",
    .summary = "validate a configuration file",
    .usage = check_usage,
    .about = check_about,
    .options = config_table_options,
    .option_count = COUNT_OF(config_table_options),
    .operand = "FILE",
    .operands_max = 1,
    .examples = check_examples,
    .run = check_run,
};

static const char *const print_usage[] = {"pyralog config print [--set=KEY=VALUE]... [FILE]", NULL};
static const char *const print_about[] = {
    "Prints the effective value of each key and its source: the default, a line in",
    "FILE, a PYRALOG_... environment variable, or --set.", NULL};
static const char *const print_examples[] = {"pyralog config print node1.json | grep -v default",
                                             "PYRALOG_LOG_LEVEL=debug pyralog config print", NULL};

const struct args_command config_print_command = {
    .words = "pyralog config print",
    .summary = "print every key with its value and source",
    .usage = print_usage,
    .about = print_about,
    .options = config_table_options,
    .option_count = COUNT_OF(config_table_options),
    .operand = "FILE",
    .operands_max = 1,
    .examples = print_examples,
    .run = print_run,
};

static const char *const schema_usage[] = {"pyralog config schema", NULL};
static const char *const schema_about[] = {
    "Prints the JSON Schema of the configuration file, which editors can use for",
    "validation and completion.", NULL};
static const char *const schema_examples[] = {"pyralog config schema > pyralog.schema.json", NULL};

const struct args_command config_schema_command = {
    .words = "pyralog config schema",
    .summary = "print the configuration's JSON Schema",
    .usage = schema_usage,
    .about = schema_about,
    .operand = "argument",
    .examples = schema_examples,
    .run = schema_run,
};
