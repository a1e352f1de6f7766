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
#include "cli/cluster/view.h"

/* Maximum number of partitions listed. */
enum { NAMED_MAX = 20 };

/* Print the progress of each incoming replica of @partition. Return their number. */
static uint32_t print_incoming(const struct view_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    uint32_t count = 0;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        int64_t lag = view_lag(partition, replica);
        if (replica->has_response && !replica->is_joining) {
            continue;
        }
        (void)printf("%s to node %" PRId32, count++ > 0 ? "," : "", replica->node.value);
        if (!replica->has_response) {
            (void)printf(", which %s", replica->is_up ? "has no data yet" : "is down");
        } else if (leader && lag >= 0) {
            uint64_t all = (uint64_t)(leader->end - leader->start);
            uint64_t lacks = (uint64_t)lag < all ? (uint64_t)lag : all;
            (void)printf(", which has %s of %s", format_count(all - lacks).text,
                         plural(all, "record").text);
        }
    }
    return count;
}

static void print_reassignment(const struct view_partition *partition)
{
    const struct wire_partition *row = partition->row;
    ASSERT(row->leaving_count <= WIRE_REPLICAS_MAX);
    (void)printf("  %s:", partition->name);
    for (uint32_t index = 0; index < row->leaving_count; index++) {
        (void)printf("%s%" PRId32, index > 0 ? ", " : " from node ",
                     row->leavings[index].node.value);
    }
    if (print_incoming(partition) == 0) {
        (void)printf("%s new replicas are in sync; removing the old ones",
                     row->leaving_count > 0 ? ":" : "");
    }
    (void)printf("\n");
}

void view_print_reassignments(const struct view *view, uint32_t first, uint32_t count)
{
    uint32_t moving = 0;
    ASSERT(first + count <= view->partition_count + 1);
    for (uint32_t index = first; index < first + count; index++) {
        if (!view->partitions[index].row->is_moving) {
            continue;
        }
        if (moving == 0) {
            (void)printf("\nreassignments in progress:\n");
        }
        if (moving++ < NAMED_MAX) {
            print_reassignment(&view->partitions[index]);
        }
    }
    if (moving > NAMED_MAX) {
        (void)printf("  and %" PRIu32 " more\n", moving - NAMED_MAX);
    }
}

/* -- Quarantine -- */

/* Report that @node has quarantined (set aside as damaged or unrecognized) @count files of @log. If
 * @log is "", the files belong to the node itself. @line counts the earlier reports; only the first
 * NAMED_MAX are printed. */
static void print_quarantine_line(struct node_id node,
                                  const char *log,
                                  uint64_t count,
                                  uint32_t line)
{
    if (line == 0) {
        (void)printf("\nquarantined files (kept until you remove them):\n");
    }
    if (line < NAMED_MAX) {
        (void)printf("  node %" PRId32 ": %s in %s%squarantine/\n", node.value,
                     plural(count, "file").text, log, log[0] != '\0' ? "/" : "");
    }
}

/* Print a line for each replica of @partition that has files in quarantine/. @lines counts the
 * lines so far; return the new count. */
static uint32_t print_partition_quarantine(const struct view_partition *partition, uint32_t lines)
{
    for (uint32_t copy = 0; copy < partition->all_replica_count; copy++) {
        const struct view_replica *replica = &partition->replicas[copy];
        if (replica->quarantined > 0) {
            print_quarantine_line(replica->node, partition->name, replica->quarantined, lines++);
        }
    }
    return lines;
}

void view_print_quarantine(const struct view *view, uint32_t first, uint32_t count)
{
    uint32_t lines = 0;
    ASSERT(first + count <= view->partition_count + 1);
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        if (node->quarantined > 0) {
            print_quarantine_line(node->row->node, "", node->quarantined, lines++);
        }
    }
    for (uint32_t index = first; index < first + count; index++) {
        lines = print_partition_quarantine(&view->partitions[index], lines);
    }
    if (lines > NAMED_MAX) {
        (void)printf("  and in %" PRIu32 " more places\n", lines - NAMED_MAX);
    }
}
