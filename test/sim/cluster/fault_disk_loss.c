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

bool disks_is_gone(struct storm *storm, const struct quorum_member *member)
{
    int32_t number = member->node.value - 1;
    return town_is_up(storm->town, number) &&
           !storage_id_same_disk(&member->storage,
                                 &town_station(storm->town, number, 0)->node->self.storage);
}

/* Return whether the configuration of @resident is stable and none of its voters has lost its
 * disk. */
static bool is_whole(struct storm *storm, const struct resident *resident)
{
    struct member_config now;
    member_config(resident->member, &now);
    bool is_whole = !now.is_changing && now.is_committed;
    for (int32_t index = 0; index < now.config.rules.voter_count; index++) {
        is_whole = is_whole && !disks_is_gone(storm, &now.config.voters[index]);
    }
    return is_whole;
}

/* Return whether is_whole() holds for every log on the running node @number. */
static bool has_whole_logs(struct storm *storm, int32_t number)
{
    bool are_whole = true;
    for (uint32_t index = 0; index < town_stations(storm->town, number); index++) {
        const struct station *station = town_station(storm->town, number, index);
        for (const struct resident *one = station->all; one; one = one->all_next) {
            are_whole = are_whole && is_whole(storm, one);
        }
    }
    return are_whole;
}

/* Return whether the running node @number knows of no restorable deleted topic. */
static bool has_no_deleted(struct storm *storm, int32_t number)
{
    const struct office *office = town_station(storm->town, number, 0)->office;
    const struct cluster_counts counts = cluster_meta_counts(office->meta);
    return office->log && counts.topics == counts.topics_alive + counts.topics_gone;
}

bool disks_may_be_lost(struct storm *storm)
{
    bool is_first = storm->result->faults[STORM_FAULT_lost_disk] == 0;
    bool may_be = storm->options->nodes >= NODES_MIN && !storm->is_ruined;
    for (int32_t number = 0; number < storm->options->nodes && may_be; number++) {
        may_be = town_is_up(storm->town, number) && town_has_formed(storm->town, number);
    }
    for (int32_t number = 0; number < storm->options->nodes && may_be; number++) {
        may_be = has_whole_logs(storm, number) && (is_first || has_no_deleted(storm, number));
    }
    return may_be;
}
