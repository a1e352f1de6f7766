/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a node may lose its disk without the cluster losing data.
 *
 * The write and election quorums are 2 of 3, so each log tolerates one lost disk at a time. The
 * next may be lost once every log's voters all have their current disks. Logs of deleted topics are
 * not re-replicated but can be restored, so no further disk is lost while any exist.
 */
#include "node/controller/metadata_manager.h"
#include "sim/cluster/fuzz_internal.h"

enum { NODES_MIN = 3 };

bool disks_is_gone(struct fuzz *fuzz, const struct replica_id *member)
{
    int32_t number = member->node.value - 1;
    return cluster_sim_is_up(fuzz->cluster, number) &&
           !storage_id_same_disk(&member->storage,
                                 &cluster_sim_broker(fuzz->cluster, number, 0)->node->self.storage);
}

/* Return whether the configuration of @hosted is stable and none of its voters has lost
 * its disk. */
static bool is_whole(struct fuzz *fuzz, const struct hosted_partition *hosted)
{
    struct replica_config now;
    replica_config(hosted->replica, &now);
    bool is_whole = !now.is_changing && now.is_committed;
    for (int32_t index = 0; index < now.config.rules.voter_count; index++) {
        is_whole = is_whole && !disks_is_gone(fuzz, &now.config.voters[index]);
    }
    return is_whole;
}

/* Return whether is_whole() holds for every log on the running node @number. */
static bool has_whole_logs(struct fuzz *fuzz, int32_t number)
{
    bool are_whole = true;
    for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
        const struct broker_shard *broker = cluster_sim_broker(fuzz->cluster, number, index);
        for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
            are_whole = are_whole && is_whole(fuzz, one);
        }
    }
    return are_whole;
}

/* Return whether the running node @number knows of no restorable deleted topic. */
static bool has_no_deleted(struct fuzz *fuzz, int32_t number)
{
    const struct metadata_manager *manager = cluster_sim_broker(fuzz->cluster, number, 0)->manager;
    const struct cluster_counts counts = metadata_image_counts(manager->meta);
    return manager->log && counts.topics == counts.topics_active + counts.topics_purged;
}

bool disks_may_be_lost(struct fuzz *fuzz)
{
    bool is_first = fuzz->result->faults[FUZZ_FAULT_lost_disk] == 0;
    bool may_be = fuzz->options->nodes >= NODES_MIN && !fuzz->has_lost_quorum;
    for (int32_t number = 0; number < fuzz->options->nodes && may_be; number++) {
        may_be = cluster_sim_is_up(fuzz->cluster, number) &&
                 cluster_sim_has_formed(fuzz->cluster, number);
    }
    for (int32_t number = 0; number < fuzz->options->nodes && may_be; number++) {
        may_be = has_whole_logs(fuzz, number) && (is_first || has_no_deleted(fuzz, number));
    }
    return may_be;
}
