/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints reassignments in progress, and files that nodes have set aside in quarantine/ directories.
 *
 *   orders-3: from node 2 to node 4, which has 51,000 of 60,000 records
 *
 * The cluster metadata says which replicas are being removed. A replica is shown as being added
 * until its node reports that it is a voter.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "cli/cluster/view.h"
#include "io/io.h"
#include "wire/topic_row.h"

/* Maximum number of partitions listed. */
enum { NAMED_MAX = 20 };

static bool is_incoming(const struct view_replica *replica)
{
    return !replica->is_voter && (!replica->has_response || replica->status.is_joining);
}

/* Return whether @partition is moving to a node that is down or full. */
static bool is_stuck(const struct view *view, const struct snapshot_partition *partition)
{
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_node *node = view_find_node(view, partition->replicas[index].node);
        if (is_incoming(&partition->replicas[index]) && node &&
            (!node->is_up || node->counters.storage.full_ns > 0)) {
            return true;
        }
    }
    return false;
}

static bool is_throttled(const struct wire_topic *topic)
{
    return topic_setting_of(topic, TOPIC_CONFIG_LEADER_THROTTLE).value.text[0] != '\0' ||
           topic_setting_of(topic, TOPIC_CONFIG_FOLLOWER_THROTTLE).value.text[0] != '\0';
}

/* Print the progress of each incoming replica of @partition. Return their number. */
static uint32_t print_incoming(FILE *out, const struct snapshot_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    uint32_t count = 0;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        int64_t lag = view_lag(partition, replica);
        if (!is_incoming(replica)) {
            continue;
        }
        (void)fprintf(out, "%s to node %" PRId32, count++ > 0 ? ", and" : "", replica->node.value);
        if (!replica->has_response) {
            (void)fprintf(out, ", which %s", replica->is_up ? "has no data yet" : "is down");
        } else if (leader && lag >= 0) {
            uint64_t all = (uint64_t)(leader->status.end - leader->status.start);
            uint64_t lacks = MIN((uint64_t)lag, all);
            (void)fprintf(out, ", which has %s of %s", format_count(all - lacks).text,
                          plural(all, "record").text);
        }
    }
    return count;
}

static void print_reassignment(FILE *out, const struct snapshot_partition *partition)
{
    const struct wire_partition *row = partition->row;
    ASSERT(row->leaving_count <= WIRE_REPLICAS_MAX);
    (void)fprintf(out, "  %s:", partition->name);
    for (uint32_t index = 0; index < row->leaving_count; index++) {
        (void)fprintf(out, "%s%" PRId32, index > 0 ? ", " : " from node ",
                      row->leavings[index].node.value);
    }
    if (print_incoming(out, partition) == 0) {
        (void)fprintf(out, "%s new replicas are in sync; removing the old ones",
                      row->leaving_count > 0 ? ":" : "");
    }
    (void)fprintf(out, "\n");
}

void view_print_reassignments(FILE *out, const struct view *view, uint32_t first, uint32_t count)
{
    uint32_t moving = 0;
    uint32_t stuck = 0;
    uint32_t throttled = 0;
    ASSERT(first + count <= view->partition_count + 1);
    for (uint32_t index = first; index < first + count; index++) {
        if (!view->partitions[index].row->is_moving) {
            continue;
        }
        if (moving == 0) {
            (void)fprintf(out, "\nreassignments in progress:\n");
        }
        stuck += is_stuck(view, &view->partitions[index]);
        throttled += is_throttled(view->partitions[index].topic);
        if (moving++ < NAMED_MAX) {
            print_reassignment(out, &view->partitions[index]);
        }
    }
    if (moving > NAMED_MAX) {
        (void)fprintf(out, "  and %" PRIu32 " more\n", moving - NAMED_MAX);
    }
    if (throttled > 0) {
        (void)fprintf(out,
                      "  A throttle of kafka-reassign-partitions.sh applies to %s.\n"
                      "  pyralog config list shows it as *.replication.throttled.rate.\n",
                      plural(throttled, "move").text);
    }
    if (stuck > 0) {
        (void)fprintf(
            out,
            "  %s cannot finish, because the new node is down or its disk is full.\n"
            "  Next: Repair or remove that node, or run pyralog cluster rebalance --cancel.\n",
            plural(stuck, "move").text);
    }
}

void view_report_wait(struct client *client, const char *what, uint64_t *due_ns)
{
    struct view *view = nullptr;
    struct pyr_error error;
    uint64_t now_ns = io_now_mono_ns(client_io(client));
    if (*due_ns == 0) {
        *due_ns = now_ns + 5 * NS_PER_S;
    } else if (now_ns >= *due_ns && view_open(client, nullptr, &view, &error) == PYR_OK) {
        *due_ns = now_ns + 30 * NS_PER_S;
        (void)fprintf(stderr, "\nwaiting for %s; if this lasts, run pyralog why\n", what);
        view_print_reassignments(stderr, view, 0, view->partition_count);
        view_close(client, view);
    }
}

/* Report the @count files of @log, if any, that @node has quarantined. If @log is "", the files
 * belong to the node itself. *@lines counts the reports; only the first NAMED_MAX are printed. */
static void print_quarantined(struct node_id node, const char *log, uint64_t count, uint32_t *lines)
{
    if (count == 0) {
        return;
    }
    if (*lines == 0) {
        (void)printf("\nquarantined files (kept until you remove them):\n");
    }
    if (++*lines <= NAMED_MAX) {
        (void)printf("  node %" PRId32 ": %s in %s%squarantine/\n", node.value,
                     plural(count, "file").text, log, log[0] != '\0' ? "/" : "");
    }
}

void view_print_quarantine(const struct view *view, uint32_t first, uint32_t count)
{
    uint32_t lines = 0;
    ASSERT(first + count <= view->partition_count + 1);
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        print_quarantined(node->row->node, "", node->counters.storage.quarantined, &lines);
    }
    for (uint32_t index = first; index < first + count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        for (uint32_t place = 0; place < partition->all_replica_count; place++) {
            const struct view_replica *replica = &partition->replicas[place];
            print_quarantined(replica->node, partition->name, replica->status.quarantined, &lines);
        }
    }
    if (lines > NAMED_MAX) {
        (void)printf("  and in %" PRIu32 " more places\n", lines - NAMED_MAX);
    }
}
