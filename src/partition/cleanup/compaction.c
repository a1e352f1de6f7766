/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Schedules compaction of unreplicated logs. For replicated logs, see copy_forward.h.
 *
 * segment/compact.h does the work, one background job at a time, so appends and reads continue.
 * Logs are checked together with retention (retention.c). A compaction starts when half of a log's
 * bytes are new since the last one. It touches only segments before the one in which the durable
 * checkpoint ends, so recovery never replays into a rewritten file. After a failure, segments
 * already replaced stay, and compaction is retried when more data has arrived.
 *
 * A tombstone is needed while an older record of its key exists in the log, in the application's
 * snapshot, or in a reader's memory. It is therefore purged in three steps:
 *
 *   1. Compaction drops the older records, and the cache evicts them.
 *   2. The application declares that it needs no tombstones below an offset. A checkpoint
 *      records the offset below which both conditions hold (purge_durable).
 *   3. The next compaction drops the tombstones below that offset (purged_to).
 *
 * A reader that started at the log start after step 2 cannot have seen the older records. Any other
 * reader below the purge offset gets an error and must restart.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/cleanup/internal.h"
#include "partition/replica/copy_forward.h"
#include "partition/replica/replica.h"
#include "segment/compact.h"

static bool compaction_is_worth_it(const struct partition *partition)
{
    uint64_t bytes = segment_log_bytes(partition->segments);
    bool has_more = bytes > partition->compacted_bytes;
    return partition->options.is_compacted && has_more &&
           2 * (bytes - partition->compacted_bytes) >= bytes;
}

/* Return the offset up to which the log is committed and covered by a durable checkpoint. */
static int64_t compaction_limit(const struct partition *partition)
{
    int64_t committed = partition->offset_committed;
    return partition->recovery_segment_durable < committed ? partition->recovery_segment_durable
                                                           : committed;
}

/* Return whether at least half of the log consists of records below @end that have no key and may
 * be dropped. That justifies a compaction even without new data. */
static bool keyless_is_worth_it(const struct partition *partition, int64_t end)
{
    ASSERT(partition->keyless_end <= partition->offset_committed);

    int64_t done = end < partition->keyless_end ? end : partition->keyless_end;
    int64_t before = partition->keyless_done > partition->offset_start ? partition->keyless_done
                                                                       : partition->offset_start;
    int64_t had = partition->offset_end - partition->offset_start;
    /* Number of records in the log. This overestimates if compaction dropped some before the last
     * restart. */
    int64_t held = had - (int64_t)partition->records_compacted;
    return partition->options.is_compacted && done > before && 2 * (done - before) >= held;
}

/* Request a checkpoint if it would let more of @partition be compacted and the shard is idle. A
 * busy shard takes checkpoints anyway. */
static void compaction_request_checkpoint(struct partition *partition)
{
    ASSERT(partition->recovery_segment_durable <= partition->recovery_segment_written);
    ASSERT(!partition->compact);

    struct shard *shard = partition->shard;
    if (segment_log_end(partition->segments).segment <= partition->recovery_segment_durable) {
        return;
    }
    if (shard_is_unused(shard)) {
        shard_checkpoint_request(shard);
    } else {
        shard->needs_check = true;
    }
}

/* Return the size of the key map. Clearing it costs time on the shard's thread, so a small log gets
 * a small map. A record takes at least 8 bytes in the log and at most 32 in the map. */
static uint64_t map_bytes(const struct partition *partition)
{
    uint64_t bytes = COMPACT_MAP_BYTES_MIN + 4 * segment_log_bytes(partition->segments);
    return bytes < COMPACT_MAP_BYTES ? bytes : COMPACT_MAP_BYTES;
}

void partition_purge_below(struct partition *partition, int64_t offset)
{
    ASSERT(!partition->is_replicated);
    ASSERT(offset <= partition->offset_committed);

    if (offset > partition->purge_wanted) {
        partition->purge_wanted = offset;
    }
}

void partition_drop_keyless(struct partition *partition, int64_t offset)
{
    ASSERT(!partition->is_replicated);
    ASSERT(offset <= partition->offset_committed);

    if (offset > partition->keyless_end) {
        partition->keyless_end = offset;
    }
}

uint64_t partition_purge_round(const struct partition *partition, int64_t offset)
{
    ASSERT(partition->round >= partition->round_durable);

    return offset <= partition->offset_start ? partition->round : 0;
}

enum pyr_err partition_purge_check(const struct partition *partition,
                                   uint64_t round,
                                   int64_t offset,
                                   struct pyr_error *reterr)
{
    ASSERT(partition->purged_to <= partition->purge_durable);
    ASSERT(partition->round_purged <= partition->round_durable);

    if (offset >= partition->purged_to || round >= partition->round_purged ||
        MUTANT(purge_unreported)) { /* CMP-1 */
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "log '%s': tombstones were purged below offset %" PRId64
                   ", so a reader at %" PRId64 " may miss deletions; restart from the log start",
                   partition->name, partition->purged_to, offset);
}

static void compaction_start(struct partition *partition)
{
    ASSERT(!partition->compact);

    int64_t limit = compaction_limit(partition);
    if (partition->is_replicated) {
        limit = replica_compaction_limit(partition->replica, limit);
        if (segment_log_segment_of(partition->segments, limit) <= partition->cleaned_to) {
            return;
        }
    }
    bool is_again = keyless_is_worth_it(partition, limit);
    const struct segment_compact_options options = {
        .offset_clean = is_again ? 0 : partition->cleaned_to,
        .offset_limit = limit,
        .purge_horizon = partition->purge_durable,
        .keyless_end = partition->keyless_end,
        .map_bytes = map_bytes(partition),
        .seed = io_random_seed(partition->shard->io),
    };
    struct segment_compact *compact = NULL;
    enum pyr_err err = segment_compact_create(partition->segments, &options, &compact, NULL);
    partition->compacted_bytes = segment_log_bytes(partition->segments);
    partition->keyless_done = limit < partition->keyless_end ? limit : partition->keyless_end;
    if (err == PYR_OK && compact && partition->purge_durable > partition->purged_to) {
        partition->purged_to = partition->purge_durable;
        partition->round_purged = partition->round_durable;
    }
    if (err == PYR_OK) {
        partition->compact = compact;
    }
    if (compact && options.offset_limit > partition->thinned_to) {
        partition->thinned_to = options.offset_limit;
    }
}

/* Clean up after a compaction that finished (@is_done) or failed. */
static void compaction_end(struct partition *partition, bool is_done)
{
    struct segment_compact_report report = segment_compact_report(partition->compact);
    if (is_done && report.offset_end > partition->cleaned_to) {
        partition->cleaned_to = report.offset_end;
    }
    partition->batches_undecodable += report.batches_undecodable;
    partition->records_compacted += report.records_dropped;
    segment_compact_destroy(partition->compact);
    partition->compact = NULL;
    partition->compacted_bytes = segment_log_bytes(partition->segments);
    partition->shard->progress++;
}

/* Set up the unused job @work to run the next compaction step. Returns false if no step can run
 * now. */
static bool compaction_plan(struct partition *partition, struct work *work)
{
    ASSERT(work->state == WORK_STATE_FREE);

    if (!partition->compact || partition->is_deleting || partition->works[WORK_COMPACT]) {
        return false;
    }
    enum segment_compact_step step = segment_compact_next(partition->compact);
    if (partition->is_compaction_paused && step != SEGMENT_COMPACT_DONE) {
        compaction_end(partition, false);
        return false;
    }
    switch (step) {
    case SEGMENT_COMPACT_RUN:
        work->kind = WORK_COMPACT;
        work->partition = partition;
        work->as.compact = partition->compact;
        partition->works[WORK_COMPACT] = true;
        return true;
    case SEGMENT_COMPACT_WAIT:
        return false;
    case SEGMENT_COMPACT_DONE:
        compaction_end(partition, true);
        return false;
    case SEGMENT_COMPACT_FAILED:
        compaction_end(partition, false);
        return false;
    }
    ASSERT(false);
    return false;
}

void compaction_stop(struct partition *partition)
{
    ASSERT(!partition->works[WORK_COMPACT]);

    if (partition->compact) {
        compaction_end(partition, false);
    }
}

/* Start the compactions that are due, and count the running ones. */
static void compactions_start_due(struct shard *shard)
{
    ASSERT(!shard->is_stopping);

    shard->compactions = 0;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        if (at->is_replicated) {
            bool is_wanted = at->options.is_compacted && !at->is_deleting && at->replica;
            shard->compactions += is_wanted && copy_forward_poll(at->replica);
            continue;
        }
        bool is_free = !at->compact && !at->is_deleting;
        bool is_worth_it = is_free && (compaction_is_worth_it(at) ||
                                       keyless_is_worth_it(at, at->offset_committed));
        bool is_due = at->recovery_segment_durable > at->cleaned_to ||
                      keyless_is_worth_it(at, compaction_limit(at));
        if (is_worth_it && is_due) {
            compaction_start(at);
        } else if (is_worth_it) {
            compaction_request_checkpoint(at);
        }
        shard->compactions += at->compact ? 1 : 0;
    }
    ASSERT(shard->compactions <= shard->partition_count);
}

void shard_compaction_step(struct shard *shard, bool is_check_due)
{
    if (shard->is_stopping) {
        return;
    }
    if (is_check_due) {
        compactions_start_due(shard);
    }
    for (struct partition *at = shard->compactions > 0 ? shard->partitions : NULL; at;
         at = at->next) {
        struct work *work = at->compact ? shard_work_free(shard) : NULL;
        if (work && compaction_plan(at, work)) {
            work_start(work, shard->loop);
        }
    }
}
