/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Diagnoses tiered partitions whose uploads to the object store fail or lag.
 */
#include <inttypes.h>

#include "admin/format.h"
#include "admin/health/diagnosis.h"
#include "base/time_units.h"

/* Return whether the disk of @node is nearly or completely full, and a significant part of it holds
 * data that has yet to be uploaded to the object store. */
static bool backlog_fills_node(const struct view *view, const struct view_node *node)
{
    uint64_t bytes = 0;
    for (uint32_t index = 0; node->counters.is_disk_low && index < view->partition_count; index++) {
        const struct view_replica *leader = view_find_leader(&view->partitions[index]);
        if (leader && leader->status.is_upload_delayed &&
            view_replica(leader->partition, node->row->node)) {
            bytes += leader->status.backlog_bytes;
        }
    }
    return bytes > node->counters.disk_free_bytes / 4;
}

bool backlog_fills_disk(const struct view *view)
{
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        if (backlog_fills_node(view, &view->nodes[index])) {
            return true;
        }
    }
    return false;
}

static enum rule_id rule_of_uploads(const struct view_node *node, bool fills_disk)
{
    if (node->status.upload_cause == CAUSE_WRONG_STORE) {
        return RULE_STORE_WRONG;
    }
    if (node->status.upload_cause == CAUSE_FOREIGN_STORE) {
        return RULE_STORE_FOREIGN;
    }
    return fills_disk ? RULE_BACKLOG_FILLS_DISKS : RULE_UPLOAD_DELAYED;
}

/* Report the tiered partitions that @node leads and does not upload in time. */
static void report_uploads(const struct diagnosis *diagnosis,
                           const struct view_node *node,
                           bool fills_disk)
{
    struct partition_group group = {.count = 0};
    uint64_t bytes = 0;
    uint64_t age_ms = 0;
    bool is_growing = false;
    uint64_t left_ms = node->counters.disk_time_left_ns / NS_PER_MS;
    for (uint32_t index = diagnosis->first; index < diagnosis->first + diagnosis->count; index++) {
        const struct view_replica *leader = view_find_leader(&diagnosis->now->partitions[index]);
        bool is_led_here = leader && node_id_equal(leader->node, node->row->node);
        if (!is_led_here || !leader->status.is_upload_delayed) {
            continue;
        }
        const struct view_replica *before = partition_leader_before(diagnosis, leader->partition);
        if (before && before->status.end < leader->status.end) {
            is_growing = true;
        }
        partition_group_add(&group, leader->partition);
        bytes += leader->status.backlog_bytes;
        age_ms = MAX(age_ms, leader->status.backlog_ms);
    }
    if (group.count == 0) {
        return;
    }
    const char *error = node->status.upload_error;
    struct phrase what = {""};
    phrase_add(&what, "Node %" PRId32 " %s %s", node->row->node.value,
               error[0] ? "cannot upload" : "is behind in uploading",
               partition_group_name(&group).text);
    if (bytes > 0) {
        phrase_add(&what, ": %s is waiting, and the oldest record has waited %s",
                   format_bytes(bytes).text, format_span(age_ms).text);
    }
    phrase_add(&what, "%s", fills_disk ? ". The backlog is filling the disks." : ".");
    struct phrase forecast = {""};
    if (is_growing && left_ms > 0 && left_ms < FORECAST_MS_MAX) {
        phrase_add(&forecast, " At the current rate, the node's disk will be full in %s.",
                   format_span(left_ms).text);
    }
    const char *cause = error[0] ? error
                                 : "The object store is slow, a transaction is still open, or old "
                                   "records are being uploaded for the first time";
    REPORT(diagnosis, rule_of_uploads(node, fills_disk), node->row->node, what.text, cause,
           forecast.text);
}

void diagnose_uploads(const struct diagnosis *diagnosis, bool fills_disk)
{
    for (uint32_t index = 0; index < diagnosis->now->response->node_count; index++) {
        report_uploads(diagnosis, &diagnosis->now->nodes[index], fills_disk);
    }
}
