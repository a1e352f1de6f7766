/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that an idle node has released its resources.
 *
 * All queues must be empty, every append must be in a segment, and the cache and WAL must be within
 * their limits. Live allocations are limited to a few per log, segment and cache chunk, which also
 * catches leaks that would be freed at shutdown.
 */
#include "io/testing.h"
#include "partition/replica/internal.h"
#include "partition/shard/flushed_config.h"
#include "partition/shard/internal.h"
#include "sim/replica/internal.h"

/* Allocation limits. An idle node has about 25 of its own. A log has up to 19, because it keeps
 * each array that it has needed once, such as that of the segments from before a reset. */
enum { PIECES_NODE = 32, PIECES_LOG = 19, PIECES_SEGMENT = 4, PIECES_CHUNK = 2 };

/* Return a description of the unfinished work of @replica, or NULL. */
static const char *member_missing(const struct replica *replica)
{
    const struct partition_state *state = &replica->state;
    if (replica_has_deferred(replica) || replica->deferred_data) {
        return "effects waiting for space";
    }
    if (replica->reads > 0 || replica->streams_busy > 0) {
        return "batches in flight to a follower";
    }
    if (replica->install || replica->repair_sources) {
        return "a copy of segments in progress";
    }
    if (replica->build || replica->write) {
        return "a rebuild of its state, or a file write";
    }
    if (replica->quorum_reads || replica->has_reserved) {
        return "a waiting request or reservation";
    }
    if (!state->is_known || state->producers.undo_count > 0 || state->conditions.undo_count > 0) {
        return "state that is unknown or uncommitted";
    }
    return nullptr;
}

static bool has_leaked(const struct world *world, const struct world_node *node)
{
    const struct shard *shard = node->shard;
    uint64_t pieces_max = PIECES_NODE + (uint64_t)PIECES_LOG * world->options->logs;
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        pieces_max += log->state ? log->state->producers.table.producer_count : 0;
        pieces_max += flushed_config_count(log);
        pieces_max += PIECES_SEGMENT * segment_log_segments(log->segments);
    }
    LIST_FOREACH (link, &shard->cache.evictable) {
        pieces_max += PIECES_CHUNK;
    }
    return io_testing_allocations_live(sim_io(node->sim)) > pieces_max;
}

static bool is_working(const struct shard *shard)
{
    bool is_busy = shard->checkpoint.state != SHARD_CHECKPOINT_IDLE || shard->cleaner.running > 0;
    for (uint32_t work = 0; work < SHARD_JOBS_MAX; work++) {
        is_busy |= shard->works[work].state != WORK_STATE_FREE;
    }
    return is_busy;
}

/* Return the bytes of the logs that are small enough to have no segment. */
static uint64_t inline_bytes(const struct shard *shard)
{
    uint64_t bytes = 0;
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        bool is_settled = log->is_inline && !log->wants_dir && log->cached.bytes <= BLOCK_BYTES;
        bytes += is_settled ? log->cached.bytes_unwritten : 0;
    }
    return bytes;
}

const char *find_unreleased(const struct world *world, const struct world_node *node)
{
    const struct shard *shard = node->shard;
    struct wal_usage usage;
    if (node->state != NODE_UP) {
        return "crashed"; /* A write fault armed earlier has fired; it will restart. */
    }
    wal_usage(shard->wal, &usage);
    const char *missing = nullptr;
    for (uint32_t log = 0; log < world->options->logs && !missing; log++) {
        missing = member_missing(node->replicas[log].replica);
    }
    if (missing) {
        return missing;
    }
    if (shard->pending_count > 0) {
        return "appends not yet written to the WAL";
    }
    if (shard->cache.bytes_unwritten > inline_bytes(shard) || dirty_first(shard)) {
        return "appends not yet written to a segment";
    }
    if (shard->cache.bytes_max > shard->options.cache_bytes_max) {
        return "a cache limit above the configured size";
    }
    if (shard->cache.bytes > shard->cache.bytes_max) {
        return "a cache above its limit";
    }
    if (usage.files_used > 1 && 2 * usage.files_used > usage.files_max) {
        return "a WAL that is more than half full";
    }
    if (is_working(shard)) {
        return "background work in progress";
    }
    return has_leaked(world, node) ? "leaked memory" : nullptr;
}
