/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog cluster status`: prints one line per node and topic. Only unhealthy partitions are
 * listed, because a cluster may have thousands.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "cli/cluster/view.h"
#include "cli/commands.h"
#include "cli/log/datadir.h"

/* Maximum number of partitions listed. */
enum { NAMED_MAX = 20 };

/* -- Text -- */

static void nodes_print(const struct view *view)
{
    (void)printf("%5s  %-24s %-10s %8s %8s\n", "NODE", "ADDRESS", "STATE", "LEADERS", "REPLICAS");
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        (void)printf("%5" PRId32 "  %-24.*s %-10s %8" PRIu32 " %8" PRIu32 "\n",
                     node->row->node.value, (int)node->row->address.count,
                     (const char *)node->row->address.data, node->is_up ? "up" : "down",
                     node->leads, node->replicas);
    }
}

static void topics_print(const struct view *view)
{
    uint32_t at = 0;
    uint32_t listed = 0;
    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        struct tally tally = {.partitions = 0};
        for (; at < view->partition_count && view->partitions[at].topic == topic; at++) {
            (void)tally_add(&tally, &view->partitions[at]);
        }
        if (!view_lists(view, topic)) {
            continue;
        }
        if (listed++ == 0) {
            (void)printf("\n%-32s %10s %8s %8s %14s\n", "TOPIC", "PARTITIONS", "ONLINE", "IN SYNC",
                         "MAX LAG");
        }
        (void)printf("%-32.*s %10" PRIu32 " %8" PRIu32 " %8" PRIu32 " %14s\n",
                     (int)topic->name.count, (const char *)topic->name.data, tally.partitions,
                     tally.online, tally.in_sync, format_count((uint64_t)tally.max_lag).text);
    }
    if (listed == 0) {
        (void)printf("\nno topics; create one with pyralog topic create\n");
    }
}

static void print_partition_problems(const struct view_partition *partition)
{
    const char *comma = "";
    (void)printf("  %s: ", partition->name);
    if (partition->leader.value == 0) {
        (void)printf("no leader");
        comma = ", ";
    }
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        int64_t lag = view_lag(partition, replica);
        if (!replica->has_response) {
            (void)printf("%snode %" PRId32 " %s", comma, replica->node.value,
                         replica->is_up ? "has no replica yet" : "is down");
            comma = ", ";
        } else if (replica->is_joining) {
            (void)printf("%snode %" PRId32 " is joining, %s behind", comma, replica->node.value,
                         plural(lag > 0 ? (uint64_t)lag : 0, "record").text);
            comma = ", ";
        } else if (lag > 0) {
            (void)printf("%snode %" PRId32 " is %s behind", comma, replica->node.value,
                         plural((uint64_t)lag, "record").text);
            comma = ", ";
        }
    }
    (void)printf("\n");
}

static void print_unhealthy(const struct view *view)
{
    struct tally tally = {.partitions = 0};
    uint32_t unhealthy = 0;
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct view_partition *partition = &view->partitions[index];
        if (tally_add(&tally, partition)) {
            continue;
        }
        if (unhealthy == 0) {
            (void)printf("\nunhealthy partitions (run pyralog why for details):\n");
        }
        if (unhealthy < NAMED_MAX) {
            print_partition_problems(partition);
        }
        unhealthy++;
    }
    if (unhealthy > NAMED_MAX) {
        (void)printf("  and %" PRIu32 " more\n", unhealthy - NAMED_MAX);
    }
}

static void status_text(const struct view *view)
{
    const struct wire_metadata_response *response = view->response;
    char id[2 * sizeof response->cluster.value + 1];
    format_hex(response->cluster.value, sizeof response->cluster.value, id);
    (void)printf("cluster %s, controller: ", id);
    if (response->controller.value > 0) {
        (void)printf("node %" PRId32 "\n\n", response->controller.value);
    } else {
        (void)printf("none\n\n");
    }
    if (response->node_count > 0) {
        nodes_print(view);
    }
    topics_print(view);
    if (view->partition_count > 0) {
        print_unhealthy(view);
        view_print_reassignments(view, 0, view->partition_count);
    }
    view_print_quarantine(view, 0, view->partition_count + 1);
}

/* -- JSON -- */

static void status_json(const struct view *view)
{
    view_put_cluster(stdout, view);
    view_put_partitions(stdout, view);
}

static int status_run(const struct args_command *command, int argc, char **argv)
{
    return view_run(command, argc, argv, status_text, status_json);
}

static const struct args_option status_table[] = {
    INTERNAL_ROW(offsetof(struct view_options, reach)),
    CONNECT_ROWS(offsetof(struct view_options, reach),
                 "print one JSON object, with every partition"),
};

static const char *const status_usage[] = {"pyralog cluster status [--server=ADDRESS]", NULL};
static const char *const status_about[] = {
    "Shows the nodes and topics, the partitions that are offline, under-replicated or",
    "lagging, and the reassignments in progress. Lag is measured in", "records.", NULL};
static const char *const status_examples[] = {
    "pyralog cluster status", "pyralog cluster status --server=10.0.0.7:9192", NULL};

const struct args_command cluster_status_command = {
    .words = "pyralog cluster status",
    .summary = "show nodes, topics and replication lag",
    .usage = status_usage,
    .about = status_about,
    .options = status_table,
    .option_count = sizeof status_table / sizeof *status_table,
    .operand = "argument",
    .examples = status_examples,
    .run = status_run,
};
