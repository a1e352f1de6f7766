/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog config set`, `unset` and `list`: the settings of a running cluster.
 */
#include <string.h>

#include "cli/commands.h"
#include "cli/common/session.h"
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

/* Print the settings that @alter has changed, or all of them if it is NULL. */
static void print_settings(struct cli_session *session,
                           const struct wire_config_response *response,
                           const struct wire_config_alter *alter)
{
    static const char format[] = "%-39s %-19s %-8s %s\n";
    struct json *json = cli_json(session);

    if (json) {
        json_begin_array(json, "settings");
    } else {
        (void)printf(format, "SETTING", "VALUE", "SOURCE", "APPLIES TO");
    }
    for (uint32_t index = 0; index < response->setting_count; index++) {
        const struct wire_cluster_setting *row = &response->settings[index];
        const char *source = row->is_set ? "cluster" : "node";
        if (alter && !is_changed(row, alter)) {
            continue;
        }
        if (!json) {
            (void)printf(format, topic_config_text(row->name).text,
                         topic_config_text(row->value).text, source,
                         row->is_topic_default ? "new topics" : "all nodes");
            continue;
        }
        json_begin_object(json, NULL);
        json_put_string(json, "name", row->name);
        json_put_string(json, "kafka_name", row->kafka_name);
        json_put_string(json, "value", row->value);
        json_put_text(json, "source", source);
        json_end(json);
    }
}

/* Send @alter, a CONFIG_ALTER request or NULL, and print the resulting settings. */
static enum pyr_err alter_and_list(struct cli_session *session,
                                   struct wire_message *alter,
                                   struct pyr_error *reterr)
{
    struct wire_message list = {.kind = WIRE_CONFIG_LIST};
    struct client_call call = {0};

    TRY(cli_connect(session, reterr));
    if (alter) {
        TRY(client_run(session->client, NULL, alter, NULL, reterr));
    }
    enum pyr_err err = client_run(session->client, NULL, &list, &call, reterr);
    if (err == PYR_OK) {
        print_settings(session, &call.response.as.config_response,
                       alter ? &alter->as.config_alter : NULL);
    }
    client_call_release(session->client, &call);
    return err;
}

static enum pyr_err list_run(struct cli_session *session, struct pyr_error *reterr)
{
    return alter_and_list(session, NULL, reterr);
}

static enum pyr_err alter_run(struct cli_session *session, struct pyr_error *reterr)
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
    .run = list_run,
};

const struct args_command config_set_command = {
    .words = "pyralog config set",
    .summary = "change settings on all nodes, without a restart",
    .usage = LINES("pyralog config set SETTING=VALUE..."),
    .about = LINES("Makes all of the changes, or none. They survive restarts and override each",
                   "node's configuration. A topic default does not change existing topics."),
    COMMON_OPTIONS(settings_table),
    .operand = "SETTING",
    .operands_min = 1,
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog config set log.level=debug",
                      "pyralog config set topics.defaults.retention_ms=7d"),
    .run = alter_run,
};

const struct args_command config_unset_command = {
    .words = "pyralog config unset",
    .summary = "return settings to each node's own configuration",
    .usage = LINES("pyralog config unset SETTING..."),
    .about = LINES("Removes the values that pyralog config set has stored in the cluster."),
    COMMON_OPTIONS(settings_table),
    .operand = "SETTING",
    .operands_min = 1,
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog config unset log.level"),
    .run = alter_run,
};
