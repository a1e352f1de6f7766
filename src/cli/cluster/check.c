/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster check`: reports whether a node can be stopped safely.
 *
 * For each partition on the node, the other replicas that are up and in sync must be enough to
 * elect a leader and to acknowledge appends. While a partition's membership is changing, none of
 * its nodes is considered safe to stop: the old set of voters also needs a quorum, and one of those
 * voters may already have lost its disk.
 *
 * Some partitions need all of their replicas, such as those whose write quorum is the replication
 * factor. Their nodes are never safe to stop, and `pyralog why` has nothing to report about that.
 */
#include <inttypes.h>

#include "admin/health/diagnosis.h"
#include "base/assert.h"
#include "base/json.h"
#include "cli/commands.h"

/* Exit status when a node is not safe to stop. */
enum { STATUS_UNSAFE = 4 };

/* The partitions that make a node unsafe to stop for the same reason. */
struct reason {
    uint32_t count;
    const struct snapshot_partition *first;
};

/* The effect of stopping one node on its partitions. */
struct stop_check {
    uint32_t replica_count;      /* Replicas on the node. */
    uint32_t counts[IMPACT_END]; /* Partition counts, indexed by enum stop_impact. */
    struct reason needs_all; /* The affected partitions that are in their best possible state. */
    struct reason degraded[IMPACT_END]; /* The others. */
};

/* Return whether all replicas of @partition are in sync, so that waiting would change nothing. */
static bool is_whole(const struct diagnosis *diagnosis, const struct snapshot_partition *partition)
{
    return partition_is_in_sync(diagnosis, partition) &&
           stop_impact_of(diagnosis, partition, (struct node_id){0}) == IMPACT_NONE;
}

static struct stop_check check_node(const struct diagnosis *diagnosis, struct node_id node)
{
    struct stop_check stop_check = {.replica_count = 0};
    ASSERT(diagnosis->first == 0);
    for (uint32_t index = 0; index < diagnosis->count; index++) {
        const struct snapshot_partition *partition = &diagnosis->now->partitions[index];
        if (!view_replica(partition, node)) {
            continue;
        }
        enum stop_impact impact = stop_impact_of(diagnosis, partition, node);
        bool needs_all = impact != IMPACT_NONE && is_whole(diagnosis, partition);
        struct reason *reason = needs_all ? &stop_check.needs_all : &stop_check.degraded[impact];
        if (reason->count++ == 0) {
            reason->first = partition;
        }
        stop_check.counts[impact]++;
        stop_check.replica_count += partition != diagnosis->now->meta;
    }
    return stop_check;
}

static bool is_safe_to_stop(const struct stop_check *stop_check)
{
    return stop_check->counts[IMPACT_NO_LEADER] + stop_check->counts[IMPACT_NO_APPENDS] +
               stop_check->counts[IMPACT_CATCH_UP] + stop_check->counts[IMPACT_RECONFIGURING] ==
           0;
}

/* Return whether a problem, and not only a topic's settings, makes the node unsafe to stop. */
static bool has_problem(const struct stop_check *stop_check)
{
    uint32_t affected = 0;

    for (enum stop_impact impact = IMPACT_NO_LEADER; impact < IMPACT_END; impact++) {
        affected += stop_check->degraded[impact].count;
    }
    return affected > 0;
}

/* Name the partitions of @reason, if any, and add @what. */
static void reason_print(const struct reason *reason, const char *what)
{
    if (reason->count == 1) {
        (void)printf("        %s %s\n", reason->first->name, what);
    } else if (reason->count > 1) {
        (void)printf("        %s and %" PRIu32 " more %s\n", reason->first->name, reason->count - 1,
                     what);
    }
}

static void print_stop_check(const struct view_node *node, const struct stop_check *stop_check)
{
    int32_t id = node->row->node.value;
    if (is_safe_to_stop(stop_check)) {
        (void)printf("node %" PRId32 " is safe to stop%s: enough other replicas for its %s\n", id,
                     node->is_up ? "" : " (already down)",
                     plural(stop_check->replica_count, "partition").text);
        return;
    }
    (void)printf("node %" PRId32 " %s\n", id, node->is_up ? "is not safe to stop:" : "is down:");
    reason_print(&stop_check->degraded[IMPACT_NO_LEADER],
                 "would have no leader: too few other replicas are up");
    reason_print(&stop_check->degraded[IMPACT_NO_APPENDS],
                 "would reject appends: too few other replicas are up");
    reason_print(
        &stop_check->degraded[IMPACT_CATCH_UP],
        "would reject appends: another replica lags, is damaged, or has a hung or full disk");
    reason_print(&stop_check->degraded[IMPACT_RECONFIGURING],
                 "could lose its leader: a membership change is in progress");
    reason_print(&stop_check->needs_all,
                 "would be unavailable: all replicas are in sync, but none can be spared");
}

static void put_result(struct json *json,
                       const struct view_node *node,
                       const struct stop_check *stop_check)
{
    json_begin_object(json, nullptr);
    json_put_int(json, "node", node->row->node.value);
    json_put_bool(json, "is_up", node->is_up);
    json_put_bool(json, "is_safe", is_safe_to_stop(stop_check));
    json_put_uint(json, "partitions", stop_check->replica_count);
    json_put_uint(json, "without_leader", stop_check->counts[IMPACT_NO_LEADER]);
    json_put_uint(json, "without_appends", stop_check->counts[IMPACT_NO_APPENDS]);
    json_put_uint(json, "catching_up", stop_check->counts[IMPACT_CATCH_UP]);
    json_put_uint(json, "changing", stop_check->counts[IMPACT_RECONFIGURING]);
    json_end(json);
}

/* Print the result for @node, or for every node if its ID is 0. Return the exit status. */
static int check_print(const struct diagnosis *diagnosis, struct node_id node, struct json *json)
{
    const struct view *view = diagnosis->now;
    int status = 0;
    bool needs_diagnosis = false;
    bool needs_all = false;
    if (json) {
        json_begin_array(json, "nodes");
    }
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *one = &view->nodes[index];
        if (node.value > 0 && !node_id_equal(node, one->row->node)) {
            continue;
        }
        const struct stop_check stop_check = check_node(diagnosis, one->row->node);
        status = is_safe_to_stop(&stop_check) ? status : STATUS_UNSAFE;
        needs_diagnosis |= has_problem(&stop_check);
        needs_all |= stop_check.needs_all.count > 0;
        if (json) {
            put_result(json, one, &stop_check);
        } else {
            print_stop_check(one, &stop_check);
        }
    }
    if (!json && needs_all) {
        (void)printf("A partition that can spare no replica never passes this check. Accept its "
                     "outage,\nor change its replication factor, write quorum or "
                     "min.insync.replicas.\n");
    }
    if (!json && needs_diagnosis) {
        (void)printf("Run pyralog why for the cause and a suggested fix.\n");
    }
    return status;
}

static enum pyr_err check_run(struct cli_session *session, struct pyr_error *reterr)
{
    struct diagnosis *diagnosis = &session->diagnosis;
    struct node_id node = {0};
    if (session->args.operand_count > 0) {
        TRY(cli_parse_node(session, &node, reterr));
    }
    TRY(cli_connect(session, reterr));
    TRY(diagnosis_open(session->client, (struct diagnosis_options){.pause_ms = DIAGNOSIS_PAUSE_MS},
                       diagnosis, reterr));
    if (node.value > 0 && !view_find_node(diagnosis->now, node)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the cluster has no node %" PRId32
                       "; pyralog cluster status lists the nodes",
                       node.value);
    }
    session->status = check_print(diagnosis, node, cli_json(session));
    return PYR_OK;
}

static const struct args_option check_table[] = {CONNECT_ROWS("print one JSON object")};

const struct args_command cluster_check_command = {
    .words = "pyralog cluster check",
    .summary = "check whether a node is safe to stop",
    .usage = LINES("pyralog cluster check [NODE]"),
    .about = LINES("Checks whether a node can be stopped without making any partition unavailable:",
                   "the other nodes must have enough in-sync replicas. Without NODE, checks every",
                   "node. Run it before each step of a rolling restart."),
    COMMON_OPTIONS(check_table),
    .operand = "NODE",
    .is_operand_optional = true,
    .examples =
        LINES("pyralog cluster check",
              "until pyralog cluster check 2; do sleep 5; done; ssh b systemctl restart pyralog"),
    .statuses = LINES("0  safe to stop",
                      "1  failed: no node could be reached",
                      "2  usage error",
                      "4  not safe to stop"),
    .run = check_run,
};
