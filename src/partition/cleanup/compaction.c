/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/cleanup/compaction - when a compacted log is rewritten to the newest record of each key.
 *
 * The segment room does the work in steps (segment/compact.h); here is when it begins and who runs
 * the steps: a slot of background work, one step at a time, so that appends and reads go on. All
 * logs are looked at together with their starts (retention.c), also in a shard that is idle. A
 * compaction begins when half of the log's bytes came after the last one, and touches only segments
 * below the one that a durable checkpoint ends in: recovery never meets a rewritten batch in the
 * journal's range, and never puts the checkpoint's tail into a file that was rewritten.
 *
 *      IDLE --half is new--> [next: RUN -> WORK_COMPACT -> apply] ... [next: DONE] --> IDLE
 *
 * A replicated log is compacted by its leader, in another way: copy_forward.h.
 *
 * A failure leaves what was swapped in; the compaction is tried again when more has come.
 *
 * A record that only says that its key is deleted is needed as long as an older record of the key
 * is anywhere: in the log, in what its owner saved beside it, in the memory of who reads it. So it
 * goes in the last of three steps, and who is overtaken by that is told:
 *
 *     1. older records go: compaction drops them, and the cache has them no more
 *     2. the owner says that it needs no deletion below an offset. A checkpoint notes the line
 * below which both is so, and a start knows it as well (purge_durable)
 *     3. a compaction that begins then drops the deletions below the line (purged_to)
 *
 * A reader that begins at the log's start when the line is drawn meets none of those older records
 * any more, so it misses nothing. Any other one that stands below the line has to begin anew.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/cleanup/internal.h"
#include "partition/replica/copy_forward.h"
#include "segment/compact.h"

/* Return whether enough is new in @partition. */
static bool compaction_is_worth_it(const struct partition *partition)
{
    ASSERT(partition->segments);
    ASSERT(partition->offset_written <= partition->offset_end);

    uint64_t bytes = segment_log_bytes(partition->segments);
    bool has_more = bytes > partition->compacted_bytes;
    return partition->options.is_compacted && has_more &&
           2 * (bytes - partition->compacted_bytes) >= bytes;
}

/* Return up to where a compaction may go: what a durable checkpoint names as synced. */
static int64_t compaction_limit(const struct partition *partition)
{
    ASSERT(partition->claim_durable <= partition->claim_written);
    ASSERT(partition->offset_committed <= partition->offset_end);

    int64_t committed = partition->offset_committed;
    return partition->claim_durable < committed ? partition->claim_durable : committed;
}

/* Return whether nobody needs half of the records that @partition has any more, and those lie below
 * @end, where the last compaction had to leave them: then the log is worth it although nothing is
 * new. */
static bool keyless_is_worth_it(const struct partition *partition, int64_t end)
{
    ASSERT(partition->keyless_end <= partition->offset_committed);
    ASSERT(partition->offset_start <= partition->offset_end);

    int64_t done = end < partition->keyless_end ? end : partition->keyless_end;
    int64_t before = partition->keyless_done > partition->offset_start ? partition->keyless_done
                                                                       : partition->offset_start;
    int64_t had = partition->offset_end - partition->offset_start;
    int64_t held = had - (int64_t)partition->records_compacted; /* Those of earlier runs count. */
    return partition->options.is_compacted && done > before && 2 * (done - before) >= held;
}

/* Have a checkpoint made if it would let more of @partition be compacted, and nobody appends: in a
 * busy shard one comes by itself, in another it may never. */
static void compaction_ask(struct partition *partition)
{
    ASSERT(partition->claim_durable <= partition->claim_written);
    ASSERT(!partition->compact);

    struct shard *shard = partition->shard;
    if (segment_log_end(partition->segments).segment <= partition->claim_durable) {
        return;
    }
    if (shard_is_unused(shard)) {
        shard_checkpoint_request(shard);
    } else {
        shard->wants_look = true;
    }
}

/* Return the memory for the keys of @partition: a small log needs little, and clearing it takes the
 * owner's time. A record takes at least eight bytes, and a key in the map at most 32. */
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
    ASSERT(partition->round > 0);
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
        MUTANT(purge_untold)) { /* CMP-1 */
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                   "log '%s': of keys that were deleted nothing is left below offset %" PRId64
                   ", and %" PRId64 " is: begin anew at its start",
                   partition->name, partition->purged_to, offset);
}

static void compaction_begin(struct partition *partition)
{
    ASSERT(partition->offset_written <= partition->offset_end);
    ASSERT(!partition->compact);

    int64_t limit = compaction_limit(partition);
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

/* The compaction is over, one way or the other. */
static void compaction_end(struct partition *partition, bool is_done)
{
    ASSERT(partition->offset_written <= partition->offset_end);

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

/* Plan the next step of @partition's compaction in the free slot @work; false if none is to be
 * run. */
static bool compaction_plan(struct partition *partition, struct work *work)
{
    ASSERT(work->state == WORK_STATE_FREE);
    ASSERT(partition->offset_written <= partition->offset_end);
    ASSERT(work->kind < WORK_KINDS);

    if (!partition->compact || partition->is_deleting || partition->works[WORK_COMPACT]) {
        return false;
    }
    switch (segment_compact_next(partition->compact)) {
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
    ASSERT(partition->offset_written <= partition->offset_end);
    ASSERT(!partition->works[WORK_COMPACT]);

    if (partition->compact) {
        compaction_end(partition, false);
    }
}

/* Begin the compactions that are due, and count those that run. */
static void compactions_look(struct shard *shard)
{
    ASSERT(!shard->is_stopping);

    shard->compactions = 0;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        if (at->is_replicated) {
            bool is_wanted = at->options.is_compacted && !at->is_deleting && at->member;
            shard->compactions += is_wanted && carry_look(at->member);
            continue;
        }
        bool is_free = !at->compact && !at->is_deleting;
        bool is_worth_it = is_free && (compaction_is_worth_it(at) ||
                                       keyless_is_worth_it(at, at->offset_committed));
        bool is_due =
            at->claim_durable > at->cleaned_to || keyless_is_worth_it(at, compaction_limit(at));
        if (is_worth_it && is_due) {
            compaction_begin(at);
        } else if (is_worth_it) {
            compaction_ask(at);
        }
        shard->compactions += at->compact ? 1 : 0;
    }
    ASSERT(shard->compactions <= shard->partition_count);
}

void shard_compaction_step(struct shard *shard, bool is_look_due)
{
    ASSERT(shard->compactions <= shard->partition_count);
    ASSERT(shard->pending_count <= SHARD_PENDING_MAX);

    if (shard->is_stopping) {
        return;
    }
    if (is_look_due) {
        compactions_look(shard);
    }
    for (struct partition *at = shard->compactions > 0 ? shard->partitions : NULL; at;
         at = at->next) {
        struct work *work = at->compact ? shard_work_free(shard) : NULL;
        if (work && compaction_plan(at, work)) {
            work_start(work, shard->loop);
        }
    }
}
