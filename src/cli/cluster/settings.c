/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog config set`, `unset` and `list`: the settings of a running cluster.
 */
#include <string.h>

#include "admin/listing.h"
#include "cli/commands.h"
#include "wire/topic_config.h"

static bool is_changed(const struct wire_cluster_setting *row,
                       const struct wire_config_alter *alter)
{
    for (uint32_t index = 0; index < alter->config_count; index++) {
        struct bytes name = alter->configs[index].name;
        if (bytes_equal(name, row->name) || bytes_equal(name, row->kafka_name)) {
            return true;
        }
    }
    return false;
}

static const char *scope_of(const struct wire_cluster_setting *row)
{
    if (memchr(row->name.data, '@', row->name.count)) {
        return "one node";
    }
    return row->is_topic_default ? "topics" : "all nodes";
}

/* Send the request @alter and print the settings that it changed, or print all if it is NULL. */
static enum pyr_err alter_and_list(struct cli_session *session,
                                   struct wire_message *alter,
                                   struct pyr_error *reterr)
{
    static const struct listing_column columns[] = {
        {"name", "SETTING", -39, CELL_TEXT}, {"kafka_name", NULL, 0, CELL_TEXT},
        {"value", "VALUE", -19, CELL_TEXT},  {"source", "SOURCE", -8, CELL_TEXT},
        {NULL, "APPLIES TO", 0, CELL_TEXT},  {0},
    };
    struct wire_message list = {.kind = WIRE_CONFIG_LIST};

    TRY(cli_connect(session, reterr));
    if (alter) {
        TRY(client_run(session->client, NULL, alter, NULL, reterr));
    }
    TRY(client_run(session->client, NULL, &list, &session->call, reterr));
    const struct wire_config_response *response = &session->call.response.as.config_response;
    const struct listing listing = listing_begin(stdout, cli_json(session), "settings", columns);
    for (uint32_t index = 0; index < response->setting_count; index++) {
        const struct wire_cluster_setting *row = &response->settings[index];
        if (!alter || is_changed(row, &alter->as.config_alter)) {
            LISTING_ROW(&listing, {.bytes = row->name}, {.bytes = row->kafka_name},
                        {.bytes = row->value}, {.text = row->is_set ? "cluster" : "node"},
                        {.text = scope_of(row)});
        }
    }
    return PYR_OK;
}

static enum pyr_err run_settings_list(struct cli_session *session, struct pyr_error *reterr)
{
    return alter_and_list(session, NULL, reterr);
}

static enum pyr_err run_settings_alter(struct cli_session *session, struct pyr_error *reterr)
{
    struct wire_config_change changes[ARGS_OPERANDS_MAX];
    struct wire_message alter = {.kind = WIRE_CONFIG_ALTER,
                                 .as.config_alter = {.configs = changes}};

    for (size_t index = 0; index < session->args.operand_count; index++) {
        const char *operand = session->args.operands[index];
        const char *equals = strchr(operand, '=');
        if (session->command == &config_unset_command) {
            changes[index] = topic_config_pair(operand, NULL);
        } else if (equals) {
            changes[index] = topic_config_pair(operand, equals + 1);
            changes[index].name.count = (size_t)(equals - operand);
        } else {
            return err_set(reterr, PYR_ERR_INVALID, "'%s' has no value; write %s=VALUE", operand,
                           operand);
        }
        alter.as.config_alter.config_count++;
    }
    return alter_and_list(session, &alter, reterr);
}

static const struct args_option settings_table[] = {
    CONNECT_ROWS("print the settings as JSON"),
};

const struct args_command config_list_command = {
    .words = "pyralog config list",
    .summary = "show the settings of a running cluster",
    .usage = LINES("pyralog config list"),
    .about =
        LINES("Lists the settings that pyralog config set can change. If the source is 'node',",
              "each node uses its own configuration, and the controller's value is shown."),
    COMMON_OPTIONS(settings_table),
    .examples = LINES("pyralog config list"),
    .run = run_settings_list,
};

const struct args_command config_set_command = {
    .words = "pyralog config set",
    .summary = "change settings on all nodes, without a restart",
    .usage = LINES("pyralog config set SETTING=VALUE..."),
    .about = LINES("Makes all of the changes, or none. They survive restarts and override each",
                   "node's configuration. A topic default also changes the existing topics that",
                   "have no value of their own, so a lower retention limit deletes their records.",
                   "SETTING@NODE changes a setting for one node only."),
    COMMON_OPTIONS(settings_table),
    .operand = "SETTING",
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog config set log.level=debug",
                      "pyralog config set topics.defaults.retention_ms=7d"),
    .run = run_settings_alter,
};

const struct args_command config_unset_command = {
    .words = "pyralog config unset",
    .summary = "return settings to each node's own configuration",
    .usage = LINES("pyralog config unset SETTING..."),
    .about = LINES("Removes the values that pyralog config set has stored in the cluster."),
    COMMON_OPTIONS(settings_table),
    .operand = "SETTING",
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog config unset log.level"),
    .run = run_settings_alter,
};
