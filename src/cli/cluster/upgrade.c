/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster upgrade`: raises the cluster's feature level (node/shard/feature_level.h).
 */
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "metadata/records.h"

struct upgrade_options {
    bool is_dry_run;
};

static void print_level(const struct wire_cluster_upgrade_response *result, bool is_json)
{
    if (is_json) {
        struct json json = json_start(stdout);
        json_put_uint(&json, "level", result->level);
        json_put_uint(&json, "level_max", result->level_max);
        json_finish(&json);
    } else if (result->level < result->level_max) {
        (void)printf("the cluster is at feature level %u, and can be raised to %u\n", result->level,
                     result->level_max);
    } else {
        (void)printf("the cluster is at feature level %u, the highest that it supports\n",
                     result->level);
    }
}

static enum pyr_err upgrade_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct upgrade_options *options = session->options;
    struct client_call call;
    struct wire_message message = {.kind = WIRE_CLUSTER_UPGRADE,
                                   .as.cluster_upgrade.is_dry_run = options->is_dry_run};
    TRY(cli_connect(session, reterr));

    enum pyr_err err = client_run(session->client, nullptr, &message, &call, reterr);
    const struct wire_cluster_upgrade_response *result = &call.response.as.cluster_upgrade_response;
    if (err == PYR_OK && result->level_max < FEATURE_LEVEL_MAX) {
        err = err_set(reterr, PYR_ERR_VERSION,
                      "cannot raise the feature level from %u to %d: the controller runs an older "
                      "version; upgrade all nodes first",
                      result->level, FEATURE_LEVEL_MAX);
    } else if (err == PYR_OK) {
        print_level(result, session->is_json);
    }
    client_call_release(session->client, &call);
    return err;
}

static const struct args_option upgrade_table[] = {
    {"dry-run", nullptr, nullptr, "only print the level, and check that it can be raised",
     ARGS_FLAG, .field = offsetof(struct upgrade_options, is_dry_run)},
    CONNECT_ROWS("print one JSON object"),
};

const struct args_command cluster_upgrade_command = {
    .words = "pyralog cluster upgrade",
    .summary = "turn on new features after all nodes are upgraded",
    .usage = LINES("pyralog cluster upgrade [--dry-run]"),
    .about = LINES("Raises the cluster's feature level, which lets the nodes write new formats.",
                   "All nodes must be up and run the new version.",
                   "This cannot be undone: afterward, no node can return to the old version."),
    OPTIONS(upgrade_table, struct upgrade_options),
    .examples = LINES("pyralog cluster upgrade --dry-run", "pyralog cluster upgrade"),
    .run = upgrade_run,
};
