/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Corrupts every replica of a log at once, each at different offsets.
 *
 *      node 1   |==x=|====|====|====|====|==...      bars separate repair ranges
 *      node 2   |====|====|====|=x==|====|==...      (segment/repair/repair.h)
 *      node 3   |====|x===|====|====|====|==...
 *
 * No replica is intact, yet no record is lost. No replica can be copied whole or discarded, so each
 * must serve repairs while it is being repaired. Half of the time all nodes also lose power, and
 * hit the corruption while loading their configuration.
 *
 * The fault is limited so that recovery is possible: corrupted ranges do not overlap, all voters
 * have them in synced segments, and no other fault starts until every replica is repaired.
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "segment/read.h"
#include "segment/repair/repair.h"
#include "sim/replica/internal.h"

enum { CORRUPTION_DRAWS_MAX = 8 };

/* The corruption of one log. */
struct corruption {
    struct world_range common; /* The range that all voters have in synced segments. */
    struct world_range *taken; /* Corrupted range per node. */
    int32_t count;
};

static struct world_range common_of(const struct world *world, uint32_t index)
{
    struct world_range common = {0, INT64_MAX};
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct partition *partition = world->nodes[number].replicas[index].partition;
        if (members_is_voter(world, index, number)) {
            common.first =
                partition->offset_start > common.first ? partition->offset_start : common.first;
            common.end =
                partition->offset_synced < common.end ? partition->offset_synced : common.end;
        }
    }
    return common;
}

static bool is_free(const struct corruption *corruption, struct world_range range)
{
    bool is_free = range.first >= corruption->common.first && range.end <= corruption->common.end;
    for (int32_t index = 0; index < WORLD_NODES_MAX; index++) {
        is_free &= range.end <= corruption->taken[index].first ||
                   range.first >= corruption->taken[index].end;
    }
    return is_free;
}

/* Flip a bit in the repair range around @offset on @replica, if the limits allow it. */
static bool corrupt_range(struct world *world,
                          struct world_replica *replica,
                          struct corruption *corruption,
                          int64_t offset)
{
    struct partition *partition = replica->partition;
    struct segment_view view;
    struct segment_repair place;
    if (segment_log_view_retained(partition->segments, offset, &view, nullptr) != PYR_OK) {
        return false;
    }
    char path[PATH_BYTES_MAX];
    int64_t base = view.info.identity.offset_base;
    bool is_last = base == segment_log_synced(partition->segments).segment;
    enum segment_repair_end end = is_last ? SEGMENT_REPAIR_END_GROWS : SEGMENT_REPAIR_END_FINAL;
    bool is_found = segment_repair_find(&view, offset, end, &place, nullptr) == PYR_OK;
    segment_log_path(path, view.dir, base);
    segment_log_view_release(partition->segments, &view);
    if (!is_found ||
        !is_free(corruption, (struct world_range){place.before.offset, place.after.offset})) {
        return false;
    }
    struct world_node *node = &world->nodes[replica->node];
    int64_t position =
        prng_between(&world->fault_prng, place.before.position, place.position_end - 1);
    bool has_flipped =
        sim_disk_flip(node->disk, path, position, (uint32_t)prng_below(&world->fault_prng, 8));
    ASSERT(has_flipped);
    corruption->count++;
    corruption->taken[node->number] = (struct world_range){place.before.offset, place.after.offset};
    node->is_damaged = true;
    node->is_rolled_back = world->rollback.is_power_cut; /* Recovery may quarantine a segment. */
    HISTORY(world, node->number, replica->log,
            "%s at %" PRId64 ": a bit flips, in offsets %" PRId64 " to %" PRId64, path, position,
            place.before.offset, place.after.offset - 1);
    return true;
}

static void corrupt_log(struct world *world, uint32_t index)
{
    struct corruption corruption = {.common = common_of(world, index),
                                    .taken = world->rollback.damaged[index]};
    int32_t voters = 0;
    for (int32_t number = 0; number < world->options->nodes; number++) {
        bool is_due = members_is_voter(world, index, number);
        voters += is_due;
        for (int draw = 0; is_due && draw < CORRUPTION_DRAWS_MAX &&
                           corruption.common.first < corruption.common.end;
             draw++) {
            int64_t offset = prng_between(&world->fault_prng, corruption.common.first,
                                          corruption.common.end - 1);
            is_due =
                !corrupt_range(world, &world->nodes[number].replicas[index], &corruption, offset);
        }
    }
    if (corruption.count == voters) {
        world_count(world, WORLD_COUNT_disjoint_corruptions);
    }
}

void disjoint_corruption_inject(struct world *world)
{
    for (uint32_t index = 0; index < world->options->logs; index++) {
        corrupt_log(world, index);
    }
}

bool disjoint_corruption_is_repaired(struct world *world, struct world_replica *replica)
{
    struct partition *partition = replica->partition;
    struct world_range *range = &world->rollback.damaged[replica->log][replica->node];
    struct segment_view view;
    struct segment_run run = {0};
    bool is_there =
        range->first < range->end && range->first < segment_log_end(partition->segments).offset &&
        segment_log_view_retained(partition->segments, range->first, &view, nullptr) == PYR_OK;
    if (!is_there) {
        return true; /* Its segment was deleted, or will be fetched again. */
    }
    const struct segment_read want = {.offset = range->first,
                                      .offset_end = range->end,
                                      .bytes_max = READ_BYTES,
                                      .buffer = {world->buffer, READ_BYTES}};
    enum pyr_err err = segment_view_read(&view, &want, &run, nullptr);
    if (run.handle) {
        segment_handle_release(run.handle);
    }
    segment_log_view_release(partition->segments, &view);
    if (err != PYR_OK) {
        partition_report_damage(partition, range->first);
    }
    return err == PYR_OK;
}
