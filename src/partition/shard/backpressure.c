/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the uncommitted bytes of replicated logs.
 *
 * Uncommitted batches cannot be flushed (PAR-9), so they stay in the cache while a quorum is
 * unavailable. Each log, and all logs together, may use a share of the cache; beyond that, leaders
 * and followers reject appends.
 *
 * As in Raft, batches of earlier epochs commit only when the first batch of the current leader's
 * epoch does. A follower must therefore hold all of these old batches at once, even if its cache is
 * too small. The cache then grows by up to CACHE_GROWTH_BYTES_MAX until they are flushed.
 *
 * Such old-epoch batches also get three times the usual limit. Otherwise, after a network
 * partition, two nodes could each be full of data that cannot commit until the other accepts it.
 *
 * Many logs together could still reach that higher limit while each has only part of its old-epoch
 * batches, and then no log could commit. So once half of the limit is used, the logs take turns:
 * only one log may add old-epoch batches, until it has them all or stops requesting space. Every
 * node gives the turn to the waiting log with the lowest id, so that all nodes favor the same log.
 *
 * A large batch needs much of the cache at once, and other logs would take each part as it becomes
 * free. So the log that has waited longest gets the turn, and the others must leave space for its
 * batch. They are held back only while that helps: if uncommitted batches are in the way, the other
 * logs continue, because those batches may need a long time, or other appends, to commit.
 *
 * The leaders on each node can fill its cache with batches that commit only if another node accepts
 * them. So if no flush can free space, a follower may exceed the cache's limit by one batch.
 *
 * The WAL takes one large batch at a time, and may first have to grow for it. Logs take turns there
 * too, or the log that happens to retry first would always win.
 */
#include <string.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/budget.h"
#include "partition/shard/internal.h"

/* When cache space is short, only one log of the shard at a time may add uncommitted batches of
 * earlier epochs. Make @partition that log. Returns false if another log is doing so and has a
 * lower id, which gives it priority. */
static bool claim_catch_up_turn(struct partition *partition)
{
    struct shard *shard = partition->shard;
    uint64_t now_ns = io_now_mono_ns(shard->io);
    bool is_taken = shard->catch_up_ns != 0 && now_ns < shard->catch_up_ns + UNCOMMITTED_TURN_NS;
    ASSERT(partition->epoch_last < partition->epoch);

    if (is_taken && memcmp(partition->id.value, shard->catch_up_log.value, LOG_ID_BYTES) > 0) {
        return false;
    }
    shard->catch_up_log = partition->id;
    shard->catch_up_ns = now_ns;
    return true;
}

void uncommitted_release_turn(struct partition *partition)
{
    struct shard *shard = partition->shard;
    ASSERT(partition->is_replicated);
    ASSERT(partition->epoch_last == partition->epoch);

    if (shard->catch_up_ns != 0 && log_id_equal(&partition->id, &shard->catch_up_log)) {
        shard->catch_up_ns = 0;
    }
}

/* Return how many bytes of the write cache of @shard may hold uncommitted batches. After a
 * failover, any replica may have to hold all batches that its leader left uncommitted. A leader
 * therefore bases its limit on the default cache size of the node with the least memory. */
static uint64_t uncommitted_share(const struct shard *shard, bool is_leader)
{
    uint64_t bytes = shard->cache.bytes_max;
    uint64_t smallest = budget_cluster_limit(shard->io);

    if (is_leader && smallest < budget_limit(shard->io)) {
        bytes = MIN(bytes, memory_fraction_of(smallest, FRACTION_WRITE_CACHE) /
                               shard->options.dir->shards);
    }
    return bytes / UNCOMMITTED_SHARE;
}

static bool is_drained(const struct partition *partition)
{
    return partition->cached.bytes_unwritten <= UNCOMMITTED_IGNORED_BYTES;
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
    uint64_t share = uncommitted_share(shard, slack == 1);
    uint64_t most = MIN(share, UNCOMMITTED_BYTES_MAX);
    uint64_t log_max = most / UNCOMMITTED_LOG_SHARE * slack;
    bool is_old = slack > 1 && partition->epoch_last != partition->epoch;
    if (is_old) {
        most = MIN(share, UNCOMMITTED_OLD_BYTES_MAX);
    }
    uint64_t all_max = most + most / 4 * (slack - 1);
    uint64_t all = shard->cache.bytes_unwritten - flush_deferred_bytes(shard) + bytes;
    bool is_within = partition->cached.bytes_unwritten + bytes <= log_max && all <= all_max;
    /* A log with almost no unflushed data may always add one batch, whatever its size. */
    if (!partition->is_replicated || is_drained(partition)) {
        return PYR_OK;
    }
    bool is_shared = !is_old || all <= all_max / 2;
    if (is_within &&
        (is_shared || claim_catch_up_turn(partition) || MUTANT(catch_up_all_at_once))) {
        return PYR_OK;
    }
    partition->appends_waited++;
    inline_request_dir(partition);
    partition_cut_interval_short(partition);
    flush_request(shard);
    uint64_t shared_max = is_old ? all_max / 2 : all_max;
    if (all > shared_max) {
        shard->inline_logs.is_cache_short = true;
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "log '%s': %zu bytes are waiting to be committed or flushed", partition->name,
                   partition->cached.bytes_unwritten);
}

/* -- Taking turns for space in the cache or the WAL -- */

/* Return whether @turn belongs to a log that has waited longer than @partition, whose own wait is
 * @wait. */
static bool is_behind_other_log(const struct partition *partition,
                                const struct space_wait *wait,
                                const struct space_turn *turn)
{
    if (turn->expires_ns == 0 || log_id_equal(&turn->log, &partition->id)) {
        return false;
    }
    bool has_waited_longer = wait->since_ns != 0 && wait->since_ns < turn->since_ns;
    return !has_waited_longer && io_now_mono_ns(partition->shard->io) < turn->expires_ns;
}

/* Record in @wait that @partition was refused space, and give it @turn if it has waited longest.
 * Return whether it has the turn. */
static bool wait_for_turn(const struct partition *partition,
                          struct space_wait *wait,
                          struct space_turn *turn)
{
    wait->refused_ns = io_now_mono_ns(partition->shard->io);
    if (wait->since_ns == 0) {
        wait->since_ns = wait->refused_ns;
    }
    if (is_behind_other_log(partition, wait, turn)) {
        return false;
    }
    *turn = (struct space_turn){.log = partition->id,
                                .since_ns = wait->since_ns,
                                .expires_ns = wait->refused_ns + SPACE_TURN_NS};
    return true;
}

static void stop_waiting(const struct partition *partition,
                         struct space_wait *wait,
                         struct space_turn *turn)
{
    *wait = (struct space_wait){0};
    if (log_id_equal(&turn->log, &partition->id)) {
        turn->expires_ns = 0;
    }
}

/* Return whether a batch of @bytes must wait so that the log with the turn gets its space. */
static bool must_leave_space(const struct partition *partition, size_t bytes)
{
    const struct shard *shard = partition->shard;
    const struct cache_turn *turn = &shard->cache_turn;
    const struct cache *cache = &shard->cache;

    /* Do not delay the metadata, or a follower that catches up after an election. */
    bool is_urgent = partition->is_metadata || partition->epoch_last != partition->epoch;
    if (is_urgent || !is_behind_other_log(partition, &partition->cache_wait, &turn->holder)) {
        return false;
    }
    uint64_t held = cache->bytes - cache->bytes_evictable;
    bool both_fit = held + turn->bytes + bytes <= cache->bytes_max;
    if (both_fit) {
        return false;
    }
    if (shard->flush.bytes > 0) {
        /* A flush will free more space, if it can run. */
        return !flush_is_paused(shard, io_now_mono_ns(shard->io)) && !shard->is_disk_full;
    }
    /* No flush can free space, so wait only if the other log can append now. */
    return held + (turn->may_exceed ? 0 : turn->bytes) <= cache->bytes_max;
}

enum pyr_err backpressure_reserve(struct partition *partition,
                                  size_t bytes,
                                  bool is_follower,
                                  struct bytes_mut *ret_space)
{
    struct shard *shard = partition->shard;

    if (!partition->is_replicated) {
        return cache_reserve(&shard->cache, &partition->cached, bytes, ret_space);
    }
    bool may_exceed = is_follower && is_drained(partition);
    enum pyr_err err;
    if (must_leave_space(partition, bytes)) {
        err = PYR_ERR_BUSY;
    } else if (may_exceed && shard->flush.bytes == 0) {
        err = cache_reserve_excess(&shard->cache, &partition->cached, bytes, ret_space);
    } else {
        err = cache_reserve(&shard->cache, &partition->cached, bytes, ret_space);
    }

    struct cache_turn *turn = &shard->cache_turn;
    if (err == PYR_ERR_BUSY) {
        if (wait_for_turn(partition, &partition->cache_wait, &turn->holder)) {
            turn->bytes = MIN(cache_chunk_needed(bytes), shard->cache.bytes_max);
            turn->may_exceed = may_exceed;
        }
    } else if (partition->cache_wait.since_ns != 0) {
        stop_waiting(partition, &partition->cache_wait, &turn->holder);
    }
    return err;
}

enum pyr_err backpressure_check_wal(const struct partition *partition, struct pyr_error *reterr)
{
    if (is_behind_other_log(partition, &partition->wal_wait, &partition->shard->wal_turn)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': other large batches are waiting for the disk; retry",
                       partition->name);
    }
    return PYR_OK;
}

void backpressure_on_wal_result(struct partition *partition, uint64_t since_ns, enum pyr_err err)
{
    struct space_wait *wait = &partition->wal_wait;
    struct space_turn *turn = &partition->shard->wal_turn;

    if (err != PYR_ERR_BUSY) {
        stop_waiting(partition, wait, turn);
        return;
    }
    /* Count the wait from the batch's arrival. It may already have waited for the log's previous
     * batch to be flushed, and must not go to the back of the queue after that. */
    if (wait->since_ns == 0) {
        wait->since_ns = since_ns;
    }
    (void)wait_for_turn(partition, wait, turn);
}

/* -- Exceeding the cache's configured size -- */

bool uncommitted_grow_cache(struct partition *partition, size_t bytes)
{
    struct shard *shard = partition->shard;
    struct cache *cache = &shard->cache;
    ASSERT(partition->is_replicated);
    ASSERT(bytes > 0);

    uint64_t waiting = cache->bytes_unwritten + bytes;
    uint64_t wanted = align_up(UNCOMMITTED_SHARE * waiting + 1, BLOCK_BYTES);
    uint64_t held = cache->bytes + cache_chunk_needed(bytes);
    if (list_is_empty(&cache->evictable) && held > wanted) {
        /* Partly empty buffers take more memory than the data in them, and none can be evicted. So
         * base the cache's new size limit on the memory allocated, not on the size of the data. */
        wanted = held;
    }
    uint64_t most = shard->options.cache_bytes_max + CACHE_GROWTH_BYTES_MAX;
    wanted = MIN(wanted, most);
    if (list_is_linked(&partition->flush.link) || wanted <= cache->bytes_max) {
        /* Growing the cache is pointless: a flush will free space, or the WAL is the bottleneck. */
        return false;
    }
    cache->bytes_max = wanted;
    return true;
}

void uncommitted_shrink_cache(struct shard *shard)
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
    /* CCH-1: restore the cache's configured size limit only if the contents now fit. They may not,
     * because batches that readers are using cannot be evicted. In that case this function runs
     * again after the next flush to segments. */
    if (cache->bytes <= bytes_max) {
        cache->bytes_max = bytes_max;
    }
}
