/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which REMEDY rows of rules.def apply. A measured rule sees only the metrics of one node,
 * but whether an action helps can depend on the other nodes and on the settings of the topics.
 */
#include <string.h>

#include "admin/health/diagnosis.h"
#include "metadata/topics.h"
#include "wire/topic_row.h"

static bool has_peers(const struct diagnosis *diagnosis, const struct finding *)
{
    return diagnosis->readings->count > 1;
}

/* Return whether a node was examined that does not have the same advice as @finding. */
static bool is_any_peer_unaffected(const struct diagnosis *diagnosis, const struct finding *finding)
{
    uint32_t examined_count = 0;
    uint32_t affected_count = 0;

    for (uint32_t index = 0; index < diagnosis->readings->count; index++) {
        if (diagnosis->readings->nodes[index].error.code == PYR_OK) {
            examined_count++;
        }
    }
    for (uint32_t index = 0; index < diagnosis->findings->count; index++) {
        if (diagnosis->findings->rows[index].rule == finding->rule) {
            affected_count++;
        }
    }
    return affected_count < examined_count;
}

/* Return whether the replica of @partition on @node grew between the two snapshots. */
static bool replica_has_grown(const struct diagnosis *diagnosis,
                              const struct snapshot_partition *partition,
                              struct node_id node)
{
    const struct snapshot_partition *earlier = partition_before(diagnosis, partition);
    const struct view_replica *before = earlier ? view_replica(earlier, node) : nullptr;
    const struct view_replica *now = view_replica(partition, node);

    return before && now && now->status.end > before->status.end;
}

/* Return whether the node of @finding got records for a user's topic with the sync policy `always`.
 * Without snapshots the topics are unknown, so assume that they have this default policy. */
static bool has_synced_writes(const struct diagnosis *diagnosis, const struct finding *finding)
{
    const struct view *view = diagnosis->now;
    if (!view) {
        return true;
    }
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct snapshot_partition *partition = &view->partitions[index];
        bool is_internal = topic_is_own(partition->topic->name);
        bool syncs_first = topic_number_of(partition->topic, TOPIC_CONFIG_SYNC) == PYR_SYNC_ALWAYS;
        if (!is_internal && syncs_first && replica_has_grown(diagnosis, partition, finding->node)) {
            return true;
        }
    }
    return false;
}

/* Return whether the WAL takes over a third of what the node of @finding writes to its disk. It
 * takes half if every record is written twice. */
static bool shares_disk_with_busy_wal(const struct diagnosis *diagnosis,
                                      const struct finding *finding)
{
    const struct rule_operand wal_bytes = {.series = "wal_flush_bytes_total", .is_delta = true};
    const struct rule_operand disk_bytes = {.series = "disk_written_bytes", .is_delta = true};

    for (uint32_t index = 0; index < diagnosis->readings->count; index++) {
        const struct node_readings *node = &diagnosis->readings->nodes[index];
        if (node->port.address == finding->address) {
            return 3 * readings_evaluate(node, &wal_bytes) > readings_evaluate(node, &disk_bytes);
        }
    }
    return false;
}

struct remedy {
    const char *kind;
    bool (*helps)(const struct diagnosis *diagnosis, const struct finding *finding);
    const char *sentence;
};

static const struct remedy remedies[] = {
#define RULE(...)
#define NODE_WARNING(...)
#define MEASURED(...)
#define REMEDY(kind, condition, sentence) {#kind, condition, sentence},
#include "admin/health/rules.def"
};

static void add_remedies(const struct diagnosis *diagnosis, struct finding *finding)
{
    for (const struct remedy *row = remedies; row < remedies + COUNT_OF(remedies); row++) {
        if (strcmp(row->kind, finding->rule->kind) == 0 && row->helps(diagnosis, finding)) {
            finding_add_remedy(finding, row->sentence);
        }
    }
}

void diagnose_remedies(const struct diagnosis *diagnosis)
{
    for (uint32_t index = 0; index < diagnosis->findings->count; index++) {
        add_remedies(diagnosis, &diagnosis->findings->rows[index]);
    }
}
