/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster remove`: decommissions a node.
 *
 * The controller does the work (metadata/decommission.h). This command sends the request and polls
 * for completion; interrupting it does not cancel the decommission.
 */
#include <inttypes.h>

#include "admin/engine.h"
#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/assert.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "cli/common/terminal.h"

#define REMOVE_POLL_MS 300

struct remove_options {
    bool is_cancel;
    bool is_async;
    bool was_leaving; /* The node was being decommissioned before a cancellation. */
};

/* Replicas remaining on a node. */
struct remaining {
    uint32_t held;    /* Total. */
    uint32_t deleted; /* Replicas of deleted topics that can still be restored. */
};

/* Return whether @partition still has a replica on @node. */
static bool is_needed(const struct wire_partition *partition, struct node_id node)
{
    bool is_needed = false;
    for (uint32_t index = 0; index < partition->replica_count; index++) {
        is_needed |= node_id_equal(partition->replicas[index].node, node);
    }
    for (uint32_t index = 0; index < partition->leaving_count; index++) {
        is_needed |= node_id_equal(partition->leavings[index].node, node);
    }
    return is_needed;
}

/* Count the replicas on @node. An unknown node has none. */
static enum pyr_err count_remaining(struct cli_session *session,
                                    struct node_id node,
                                    struct remaining *ret_remaining,
                                    struct pyr_error *reterr)
{
    struct remaining remaining = {.held = 0};
    uint32_t alive = 0;
    TRY(cli_get_metadata(session, nullptr, reterr));
    const struct wire_metadata_response *response = session->metadata;
    for (uint32_t index = 0; index < response->node_count; index++) {
        remaining.held +=
            node_id_equal(response->nodes[index].node, node) ? response->nodes[index].held : 0;
    }
    for (uint32_t topic = 0; topic < response->topic_count; topic++) {
        for (uint32_t index = 0; index < response->topics[topic].partition_count; index++) {
            alive += is_needed(&response->topics[topic].partitions[index], node);
        }
    }
    remaining.deleted = remaining.held > alive ? remaining.held - alive : 0;
    *ret_remaining = remaining;
    return PYR_OK;
}

/* Wait until @node hosts only replicas of deleted topics. */
static enum pyr_err await_decommission(struct cli_session *session,
                                       struct node_id node,
                                       struct remaining *ret_remaining,
                                       struct pyr_error *reterr)
{
    uint32_t most = 0;
    uint64_t report_ns = 0;
    bool is_live = terminal_can_redraw(stderr);
    enum pyr_err err = count_remaining(session, node, ret_remaining, reterr);
    while (err == PYR_OK && ret_remaining->held > ret_remaining->deleted) {
        uint32_t left = ret_remaining->held - ret_remaining->deleted;
        most = MAX(left, most);
        view_report_wait(session->client, "the node's replicas to move", &report_ns);
        if (is_live) {
            (void)fprintf(stderr, "\r%s %" PRIu32 " of %s left ",
                          format_bar(most - left, most, 20).text, left,
                          plural(most, "partition").text);
        }
        err = engine_pause(session->client, REMOVE_POLL_MS, reterr);
        if (err == PYR_OK) {
            err = count_remaining(session, node, ret_remaining, reterr);
        }
    }
    if (is_live && most > 0) {
        (void)fprintf(stderr, "\n");
    }
    return err;
}

/* Wait until the metadata log no longer needs @node for its quorum. */
static enum pyr_err await_loss_of_vote(struct client *client,
                                       struct node_id node,
                                       struct pyr_error *reterr)
{
    uint64_t report_ns = 0;
    for (bool may_vote = true; may_vote;) {
        struct view *view = nullptr;
        view_report_wait(client, "the node to leave the metadata quorum", &report_ns);
        TRY(engine_pause(client, REMOVE_POLL_MS, reterr));
        TRY(view_open(client, nullptr, &view, reterr));
        may_vote = view_may_vote(view, node);
        view_close(client, view);
    }
    return PYR_OK;
}

/* Fail if @node has a partition that can never move, so that its removal would never finish. */
static enum pyr_err check_replicas_can_move(struct cli_session *session,
                                            struct node_id node,
                                            struct pyr_error *reterr)
{
    TRY(view_open(session->client, nullptr, &session->view, reterr));
    for (uint32_t index = 0; index < session->view->partition_count; index++) {
        const struct snapshot_partition *partition = &session->view->partitions[index];
        if (view_replica(partition, node) && partition_is_lost(partition)) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "%s cannot move off node %" PRId32 ", because no replica of it has "
                           "survived; follow the advice of pyralog why first",
                           partition->name, node.value);
        }
    }
    return PYR_OK;
}

static void print_removal_outcome(struct node_id node,
                                  const struct remaining *remaining,
                                  const struct cli_session *session)
{
    const struct remove_options *options = session->options;
    ASSERT(remaining->deleted <= remaining->held);
    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_int(&json, "node", node.value);
        json_put_bool(&json, "is_leaving", !options->is_cancel);
        json_put_uint(&json, "held", remaining->held);
        json_put_uint(&json, "deleted", remaining->deleted);
        json_finish(&json);
    } else if (options->is_cancel && !options->was_leaving) {
        (void)printf("nothing to do: node %" PRId32 " is not being decommissioned\n", node.value);
    } else if (options->is_cancel) {
        (void)printf("node %" PRId32
                     " stays in the cluster; run pyralog cluster rebalance to move replicas back\n",
                     node.value);
    } else if (options->is_async && remaining->held == remaining->deleted) {
        (void)printf("node %" PRId32 " has no partitions left to move; run the command without "
                     "--no-wait before you stop it\n",
                     node.value);
    } else if (options->is_async) {
        (void)printf("node %" PRId32 " is being decommissioned: moving %s to other nodes\n",
                     node.value, plural(remaining->held - remaining->deleted, "partition").text);
    } else {
        (void)printf("node %" PRId32 " is decommissioned: you can stop it now\n", node.value);
        if (remaining->deleted > 0) {
            (void)printf("It still hosts %s of deleted topics, which can be restored only "
                         "if the other nodes have a quorum of their replicas.\n",
                         plural(remaining->deleted, "partition").text);
        }
    }
}

static bool is_leaving(const struct wire_metadata_response *cluster, struct node_id node)
{
    for (uint32_t index = 0; index < cluster->node_count; index++) {
        if (node_id_equal(cluster->nodes[index].node, node)) {
            return cluster->nodes[index].is_leaving;
        }
    }
    return false;
}

static enum pyr_err remove_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct remove_options *options = session->options;
    struct node_id node = {0};
    TRY(cli_parse_node(session, &node, reterr));
    TRY(cli_connect(session, reterr));
    if (options->is_cancel) {
        TRY(cli_get_metadata(session, nullptr, reterr));
        options->was_leaving = is_leaving(session->metadata, node);
    } else {
        TRY(check_replicas_can_move(session, node, reterr));
    }

    struct remaining remaining = {.held = 0};
    struct wire_message message = {.kind = WIRE_NODE_LEAVE,
                                   .as.node_leave = {.node = node,
                                                     .is_back = options->is_cancel,
                                                     .timeout_ms = session->timeout_ms}};
    TRY(client_run(session->client, nullptr, &message, nullptr, reterr));
    if (options->is_cancel || options->is_async) {
        TRY(count_remaining(session, node, &remaining, reterr));
    } else {
        enum pyr_err err = await_decommission(session, node, &remaining, reterr);
        if (err == PYR_OK) {
            err = await_loss_of_vote(session->client, node, reterr);
        }
        TRY_WRAP(err, reterr,
                 "node %" PRId32
                 " is still being decommissioned; run the command again to wait for it",
                 node.value);
    }
    print_removal_outcome(node, &remaining, session);
    return PYR_OK;
}

#define FIELD(name) .field = offsetof(struct remove_options, name)

static const struct args_option remove_table[] = {
    {"cancel", nullptr, nullptr,
     "cancel the decommission; moved replicas return only with a rebalance", ARGS_FLAG,
     FIELD(is_cancel)},
    {"no-wait", nullptr, nullptr, "do not wait for completion", ARGS_FLAG, FIELD(is_async)},
    CONNECT_ROWS_LONG("print one JSON object"),
};

const struct args_command cluster_remove_command = {
    .words = "pyralog cluster remove",
    .summary = "decommission a node",
    .usage =
        LINES("pyralog cluster remove [--no-wait] NODE", "pyralog cluster remove --cancel NODE"),
    .about = LINES(
        "Decommissions a node: moves its leaderships and replicas to other nodes, after",
        "which it can be stopped. This also works for a dead node. The request is rejected",
        "if fewer nodes would remain than a topic's replication factor. The command waits",
        "until all replicas have moved. The decommission goes on if you interrupt the command,",
        "or if its --timeout passes."),
    OPTIONS(remove_table, struct remove_options),
    .operand = "NODE",
    .examples = LINES("pyralog cluster remove 3", "pyralog cluster remove --cancel 3"),
    .run = remove_run,
};

#undef FIELD
