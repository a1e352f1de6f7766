/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/backpressure - how much of replicated logs may wait in memory to be committed.
 *
 * What is not committed stands in no segment (PAR-9), so it stays in the cache for as long as its
 * quorum is away. Of one log, and of all, a share of the cache may wait; then a leader takes no
 * more appends, and a follower no more batches. That holds nothing up for ever:
 *
 *      of the leader's own epoch    what W have is committed, and makes room for what follows
 *      of epochs before             nothing is committed before the opening batch of the leader's
 *                                   epoch is, which stands behind all of them
 *
 * So the second kind has to be taken, however small the cache is: it may be smaller than that of
 * whoever took these batches from clients, or than it was before a start. The cache becomes larger
 * for them, as it does for those that a start finds in the journal (partition/recovery/recovery.c), and as it was
 * again when they are written. CACHE_GROWTH_BYTES_MAX bounds it.
 *
 * And however full it is of the first kind: where two leaders were cut off, each is full of what
 * only the other can help to commit. Of the second kind three times as much may wait.
 *
 * Where more leaders were cut off than that has room for, some of each log and all of none would
 * help nobody. So of the second half of that room one log has all until it is level, then the next:
 *
 *      some of each log | all of the log whose turn it is |
 *      0 .............. half ........................... the most
 *
 * Of those that want more it is the one with the lowest id. All nodes go by that, so they bring the
 * same log level, and it is committed whatever its quorum. Who asks no more, since its leader has
 * gone, loses its turn after a while.
 */
#include <string.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/shard/internal.h"

/* Return whether it is the turn of @partition, which wants more of the room that one log has. */
static bool turn_take(struct partition *partition)
{
    struct shard *shard = partition->shard;
    uint64_t now_ns = io_now_mono_ns(shard->io);
    bool is_taken = shard->level_ns != 0 && now_ns < shard->level_ns + UNCOMMITTED_TURN_NS;
    ASSERT(partition->is_replicated);
    ASSERT(partition->epoch_last < partition->epoch);

    if (is_taken && memcmp(partition->id.value, shard->level_log.value, LOG_ID_BYTES) > 0) {
        return false;
    }
    shard->level_log = partition->id;
    shard->level_ns = now_ns;
    return true;
}

void uncommitted_level(struct partition *partition)
{
    struct shard *shard = partition->shard;
    ASSERT(partition->is_replicated);
    ASSERT(partition->epoch_last == partition->epoch);

    if (shard->level_ns != 0 && log_id_equal(&partition->id, &shard->level_log)) {
        shard->level_ns = 0;
    }
}

enum pyr_err uncommitted_check(struct partition *partition,
                               size_t bytes,
                               uint64_t slack,
                               struct pyr_error *reterr)
{
    ASSERT(bytes > 0);
    ASSERT(slack >= 1);
    ASSERT(partition->offset_written <= partition->offset_committed || !partition->is_replicated);

    struct shard *shard = partition->shard;
    uint64_t share = shard->cache.bytes_max / UNCOMMITTED_SHARE;
    uint64_t most = share < UNCOMMITTED_BYTES_MAX ? share : UNCOMMITTED_BYTES_MAX;
    uint64_t log_max = most / UNCOMMITTED_LOG_SHARE * slack;
    bool is_old = slack > 1 && partition->epoch_last != partition->epoch;
    if (is_old) { /* Every commit of this log waits for it. */
        most = share < UNCOMMITTED_OLD_BYTES_MAX ? share : UNCOMMITTED_OLD_BYTES_MAX;
    }
    uint64_t all_max = most + most / 4 * (slack - 1);
    bool is_within = partition->cached.bytes_unwritten + bytes <= log_max &&
                     shard->cache.bytes_unwritten + bytes <= all_max;
    bool is_first = partition->cached.bytes_unwritten == 0; /* However large, one may come. */
    if (!partition->is_replicated || is_first) {
        return PYR_OK;
    }
    bool is_shared = !is_old || shard->cache.bytes_unwritten + bytes <= all_max / 2;
    if (is_within && (is_shared || turn_take(partition) || MUTANT(level_all_at_once))) {
        return PYR_OK;
    }
    partition->appends_waited++;
    shard_flush_urge(shard);
    return err_set(reterr, PYR_ERR_BUSY, "log '%s': %zu bytes wait to be committed or written",
                   partition->name, partition->cached.bytes_unwritten);
}

bool uncommitted_widen(struct partition *partition, size_t bytes)
{
    struct shard *shard = partition->shard;
    struct cache *cache = &shard->cache;
    ASSERT(partition->is_replicated);
    ASSERT(bytes > 0);

    uint64_t waiting = cache->bytes_unwritten + bytes;
    uint64_t wanted = align_up(UNCOMMITTED_SHARE * waiting + 1, BLOCK_BYTES);
    uint64_t held = cache->bytes + cache_chunk_needed(bytes);
    if (!cache->evictable_first && held > wanted) {
        wanted = held; /* Chunks that are hardly used. */
    }
    uint64_t most = shard->options.cache_bytes_max + CACHE_GROWTH_BYTES_MAX;
    wanted = wanted < most ? wanted : most;
    if (partition->is_dirty || wanted <= cache->bytes_max) {
        return false; /* It will have room, or lacks that of the journal. */
    }
    cache->bytes_max = wanted;
    return true;
}

void uncommitted_settle(struct shard *shard)
{
    struct cache *cache = &shard->cache;
    uint64_t bytes_max = shard->options.cache_bytes_max;
    ASSERT(bytes_max > 0);
    ASSERT(cache->bytes_unwritten <= cache->bytes);

    if (cache->bytes_max <= bytes_max || cache->bytes_unwritten > bytes_max / UNCOMMITTED_SHARE) {
        return;
    }
    while (cache->bytes > bytes_max && cache_evict_one(cache)) {
    }
    if (cache->bytes <= bytes_max) { /* CCH-1: readers may hold more, until the next write. */
        cache->bytes_max = bytes_max;
    }
}
