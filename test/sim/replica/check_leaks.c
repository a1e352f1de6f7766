/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cluster/world_rest - what a node may hold on to when nothing comes to it any more: nothing.
 *
 * Every queue has drained, every append is in a segment, cache and journal are no larger than they
 * may be, and there is an owner for every piece of memory. What leaks until a node ends, and is
 * freed then, is found by the last alone: all there may be is a few pieces for each log, segment
 * and chunk of the cache.
 */
#include "io/testing.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "sim/replica/internal.h"

/* Pieces of memory. A cluster at rest has 21 to 23 in a node, and exactly the others. */
enum { PIECES_NODE = 32, PIECES_LOG = 15, PIECES_SEGMENT = 4, PIECES_CHUNK = 2 };

/* Return what @member still has, or NULL. */
static const char *member_missing(const struct member *member)
{
    const struct fold *fold = &member->fold;
    if (member_waits(member) || member->held) {
        return "effects that wait for room";
    }
    if (member->reads > 0 || member->feeds_busy > 0) {
        return "batches on their way to a follower";
    }
    if (member->asking || member->has_reserved) {
        return "somebody who waits";
    }
    if (!fold->is_known || fold->producers.undo_count > 0 || fold->conditions.undo_count > 0) {
        return "a fold that is not settled";
    }
    return NULL;
}

/* Return whether the shard of @node has more memory than its logs account for. */
static bool has_leaked(const struct world *world, const struct world_node *node)
{
    const struct shard *shard = node->shard;
    uint64_t pieces_max = PIECES_NODE + (uint64_t)PIECES_LOG * world->options->logs;
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        pieces_max += PIECES_SEGMENT * segment_log_segments(log->segments);
    }
    for (const struct cache_chunk *chunk = shard->cache.evictable_first; chunk;
         chunk = chunk->evict_next) {
        pieces_max += PIECES_CHUNK;
    }
    return io_testing_allocations_live(sim_io(node->sim)) > pieces_max;
}

static bool is_working(const struct shard *shard)
{
    bool is_busy = shard->checkpoint_state != SHARD_CHECKPOINT_IDLE;
    for (uint32_t work = 0; work < SHARD_WORKS_MAX; work++) {
        is_busy |= shard->works[work].state != WORK_STATE_FREE;
    }
    return is_busy;
}

const char *rest_missing(const struct world *world, const struct world_node *node)
{
    const struct shard *shard = node->shard;
    struct wal_usage usage;
    if (node->state != NODE_UP) {
        return "fallen"; /* Over a write that was to fail since before: it comes back. */
    }
    wal_usage(shard->wal, &usage);
    const char *missing = NULL;
    for (uint32_t log = 0; log < world->options->logs && !missing; log++) {
        missing = member_missing(node->replicas[log].member);
    }
    if (missing) {
        return missing;
    }
    if (shard->pending_count > 0) {
        return "appends that the journal owes";
    }
    if (shard->cache.bytes_unwritten > 0 || shard->dirty_first) {
        return "appends that are in no segment";
    }
    if (shard->cache.bytes_max > shard->options.cache_bytes_max) {
        return "a cache that may be larger than was asked for";
    }
    if (shard->cache.bytes > shard->cache.bytes_max) {
        return "a cache that is larger than it may be";
    }
    if (usage.files_used > 1 && 2 * usage.files_used > usage.files_max) {
        return "a journal that is more than half full";
    }
    if (is_working(shard)) {
        return "work under way";
    }
    return has_leaked(world, node) ? "memory that nothing accounts for" : NULL;
}
