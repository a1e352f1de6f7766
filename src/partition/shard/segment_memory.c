/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/shard/segment_memory.h"

#include <inttypes.h>

#include "io/budget.h"
#include "partition/shard/internal.h"
#include "replication/epoch_cache.h"
#include "segment/tail.h"

/* Return the memory in @usage that must be charged to the topic's owner, beyond what the fixed
 * charge for each replica already covers. */
static uint64_t chargeable_bytes(const struct segment_usage *usage)
{
    uint64_t table_bytes = usage->table_bytes + (usage->epoch_count * sizeof(struct epoch_row));
    uint64_t tail_bytes = usage->active_tail_bytes + usage->full_tail_bytes;

    table_bytes -= MIN(table_bytes, SEGMENT_TABLES_PREPAID_BYTES);
    tail_bytes -= MIN(tail_bytes, sizeof(struct segment_tails));
    return table_bytes + tail_bytes;
}

static void charge_segments(struct partition *partition, const struct segment_usage *usage)
{
    struct segment_memory *memory = &partition->segment_memory;
    struct shard *shard = partition->shard;
    uint64_t bytes = chargeable_bytes(usage);

    /* Also update the charge if the memory account has changed. That happens because recovery loads
     * a log before the user who owns it is known. */
    if (bytes != memory->charged_bytes || partition->options.account != memory->account) {
        budget_charge(shard->io, partition->options.account, MEMORY_SEGMENTS, (int64_t)bytes);
        budget_charge(shard->io, memory->account, MEMORY_SEGMENTS, -(int64_t)memory->charged_bytes);
        memory->account = partition->options.account;
        memory->charged_bytes = bytes;
    }
    shard->full_tail_bytes += usage->full_tail_bytes - memory->full_tail_bytes;
    memory->full_tail_bytes = usage->full_tail_bytes;
}

static enum roll_mode choose_roll_mode(const struct partition *partition)
{
    const struct segment_memory *memory = &partition->segment_memory;
    struct io *io = partition->shard->io;
    bool awaits_seal = memory->full_tail_bytes > 0;

    if (!awaits_seal && segment_log_segments(partition->segments) < SEGMENTS_GUARANTEED) {
        return ROLL_AS_CONFIGURED;
    }
    if (budget_held(io, memory->account, MEMORY_SEGMENTS) <
        budget_available(io, memory->account, MEMORY_SEGMENTS)) {
        return ROLL_AS_CONFIGURED;
    }
    if (awaits_seal || !partition->options.is_compacted) {
        return ROLL_DEFERRED;
    }
    size_t dirty_count = segment_log_segments_from(partition->segments, partition->cleaned.end);
    return dirty_count < SEGMENTS_GUARANTEED ? ROLL_BY_AGE : ROLL_DEFERRED;
}

static void configure_segments(struct partition *partition)
{
    const struct segment_memory *memory = &partition->segment_memory;
    const struct roll_limits *limits = &memory->limits;
    int64_t bytes = memory->mode == ROLL_AS_CONFIGURED ? limits->bytes : limits->deferred_bytes;
    int64_t age_ms = memory->mode == ROLL_DEFERRED ? 0 : limits->age_ms;

    segment_log_configure(partition->segments, bytes, age_ms, partition->options.use_mmap);
}

void segment_memory_set_limits(struct partition *partition, struct roll_limits limits)
{
    partition->segment_memory.limits = limits;
    configure_segments(partition);
}

static bool needs_checkpoint(const struct partition *partition)
{
    const struct shard *shard = partition->shard;
    const struct segment_memory *memory = &partition->segment_memory;

    if (memory->full_tail_bytes == 0 || shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
        return false;
    }
    uint64_t bytes_max = budget_fraction(shard->io, FRACTION_FULL_TAILS) / shard->dir->shards;
    return memory->mode == ROLL_DEFERRED ||
           shard->full_tail_bytes > MIN(bytes_max, FULL_TAILS_BYTES_MAX);
}

void segment_memory_update(struct partition *partition)
{
    const struct segment_usage usage = segment_log_usage(partition->segments);

    charge_segments(partition, &usage);
    enum roll_mode mode = choose_roll_mode(partition);
    if (mode != partition->segment_memory.mode) {
        partition->segment_memory.mode = mode;
        configure_segments(partition);
        partition->shard->needs_check = true; /* An idle log may be due to roll now. */
    }
    if (needs_checkpoint(partition)) {
        checkpoint_request_paced(partition->shard);
    }
}

enum pyr_err segment_memory_admit_gaps(const struct partition *partition,
                                       int64_t offset_end,
                                       struct pyr_error *reterr)
{
    /* Estimate the number of new segments. A segment spans at most INT32_MAX offsets, but may have
     * to end after half as many. */
    int64_t span = offset_end - segment_log_end(partition->segments).segment;
    uint64_t roll_count = 2 * (uint64_t)(span / INT32_MAX);
    uint64_t bytes = roll_count * sizeof(struct segment);

    if (bytes == 0 ||
        budget_admits(partition->shard->io, partition->options.account, MEMORY_SEGMENTS, bytes)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_TOO_LARGE,
                   "log '%s': skipping to offset %" PRId64
                   " needs another segment, and the topic's owner has no memory for it; delete "
                   "what the owner no longer needs, or raise limits.memory",
                   partition->name, offset_end);
}

void segment_memory_release(struct partition *partition)
{
    charge_segments(partition, &(struct segment_usage){0});
}
