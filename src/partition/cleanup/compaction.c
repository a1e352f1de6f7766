/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Schedules compaction. Each replica of a replicated log compacts its own segments, as far as
 * partition/replica/compaction_limit.c allows.
 *
 * segment/compaction/compact.h does the work, one background job at a time, so appends and reads
 * continue. A log is due when enough of its bytes are dirty (not compacted yet) or its oldest dirty
 * record reaches the maximum lag. Due logs take turns, one or two at a time. Compaction touches
 * only segments before the one in which WAL replay would start after a crash, so recovery never
 * writes to a compacted file. If a compaction fails, the segments that it already replaced stay
 * compacted.
 *
 * To bound its disk use, a compacted log limits each segment to an eighth of its clean (already
 * compacted) data, or 16 MiB if that is more. By default, compaction is due when the log has as
 * much dirty data as clean data. Four more segments need space: the one that crossed that
 * threshold, the active one, a preallocated one and the compaction's output. The total is at most
 * 2.5 times the live data plus 64 MiB, plus the records that arrive while a compaction runs.
 *
 * A tombstone is needed while an older record of its key exists in the log, in the application's
 * snapshot, or in a reader's memory. It is therefore purged in three steps:
 *
 *   1. Compaction drops the older records, and the cache evicts them. In a replicated log, the
 *      other replicas do so too (CMP-5).
 *   2. The tombstone retention time passes, or the application declares that it needs no
 *      tombstones below an offset. A checkpoint records the offset below which both conditions
 *      hold.
 *   3. The next compaction drops the tombstones below that offset (purged_to).
 *
 * A reader that may have seen an older record, and would now miss its tombstone, gets an error from
 * partition_view_continue() and must restart at the log start.
 *
 * Transaction markers take the same steps. Consumers do not need them, so each step also tracks how
 * far it applies to tombstones.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "base/parse.h"
#include "base/time_units.h"
#include "config/config_limits.h"
#include "io/budget.h"
#include "io/expiry_clock.h"
#include "partition/cleanup/internal.h"
#include "partition/log/internal.h"
#include "partition/log/loss_scan.h"
#include "partition/replica/replica.h"
#include "partition/replica/transactions.h"
#include "segment/compaction/compact.h"

enum {
    HURRY_MS = 10000,
    HURRY_SEGMENT_BYTES = 128 * 1024,
    /* While disk space is short, the pause between two compactions of a log, as a multiple of the
     * time that the last one took. */
    HURRY_REST_FACTOR = 4,
};

/* A shard may run one concurrent compaction for every COMPACTION_BUDGET_BYTES in its share of the
 * node's memory budget. */
#define COMPACTION_BUDGET_BYTES ((uint64_t)(128 * MIB))

static bool is_hurried(const struct shard *shard)
{
    return shard->cleaner.hurry_end_ns > 0 &&
           io_now_mono_ns(shard->io) < shard->cleaner.hurry_end_ns;
}

void shard_hurry_compaction(struct shard *shard)
{
    shard->cleaner.hurry_end_ns = io_now_mono_ns(shard->io) + HURRY_MS * NS_PER_MS;
    shard->needs_check = true;
}

/* Return the offset up to which the records of @partition may be compacted: they are committed,
 * below the last stable offset, and older than the minimum compaction lag. */
static int64_t cleanable_end(struct partition *partition)
{
    uint64_t lag_ms = partition->options.compaction.min_compaction_lag_ms;
    int64_t end = atomic_load_explicit(&partition->compaction_end, memory_order_relaxed);
    if (end <= 0 || end > partition->offset_committed) {
        end = partition->offset_committed;
    }
    /* While the last stable offset is unknown, replica_compaction_limit() allows nothing. */
    struct offset_pair stable;
    if (partition->replica && replica_stable_offset(partition->replica, &stable) &&
        !MUTANT(compaction_past_stable)) {
        end = MIN(end, stable.raw);
    }
    if (lag_ms == 0 || MUTANT(compaction_ignores_min_lag)) {
        return end;
    }
    const struct segment_retention lag = {.clock_ms = partition_now_ms(partition),
                                          .age_max_ms = retention_age_ms(lag_ms),
                                          .offset_limit = end};
    return segment_retention_start(partition->segments, &lag);
}

/* Return the offset up to which @partition can be compacted now: cleanable_end(), but no further
 * than the segment in which crash recovery would start. */
static int64_t compaction_limit(struct partition *partition)
{
    int64_t end = cleanable_end(partition);
    return MIN(partition->checkpoint.durable.segment, end);
}

/* Return whether @span_ms have passed since @since_ms, by the clock that @partition uses for
 * retention. If not, schedule a check for when they will have. */
static bool has_passed(struct partition *partition, int64_t since_ms, uint64_t span_ms)
{
    struct shard *shard = partition->shard;
    int64_t now_ms = partition_now_ms(partition);
    uint64_t passed_ms = now_ms > since_ms ? (uint64_t)(now_ms - since_ms) : 0;
    if (passed_ms >= span_ms) {
        return true;
    }
    uint64_t wait_ms = MIN(span_ms - passed_ms, UINT32_MAX);
    uint64_t wake_ns = io_now_mono_ns(shard->io) + wait_ms * NS_PER_MS;
    shard->cleaner.wake_ns = MIN(wake_ns, shard->cleaner.wake_ns);
    return false;
}

/* Return whether the segments up to @limit hold enough uncompacted data, or old enough data, to be
 * compacted. */
static bool compaction_is_worth_it(struct partition *partition, int64_t limit)
{
    const struct pyr_compaction *settings = &partition->options.compaction;
    struct segment_dirty dirty =
        segment_compact_dirty(partition->segments, partition->cleaned.end, limit);
    double ratio = settings->min_cleanable_dirty_ratio;
    uint64_t percent = ratio > 0 ? percent_of_ratio(ratio) : DIRTY_PERCENT_DEFAULT;
    if (dirty.bytes == 0) {
        return false;
    }
    if (is_hurried(partition->shard) &&
        io_now_mono_ns(partition->shard->io) >= partition->compaction.rest_ns) {
        return true;
    }
    return 100 * dirty.bytes >= percent * (dirty.clean_bytes + dirty.bytes) ||
           (settings->max_compaction_lag_ms > 0 &&
            has_passed(partition, dirty.since_ms, settings->max_compaction_lag_ms));
}

/* Allow tombstones to be purged once their retention time has passed. One timer covers all
 * tombstones below `retaining_to`, and newer ones wait for the next timer. A tombstone therefore
 * stays for between one and two retention times. */
static void tombstones_age(struct partition *partition)
{
    uint64_t retention_ms = partition->options.compaction.delete_retention_ms;
    if (retention_ms == 0) {
        retention_ms = TOMBSTONE_RETENTION_MS_DEFAULT;
    }
    if (retention_ms == PYR_FOREVER || !expiry_clock_is_confirmed(partition->shard->io)) {
        return;
    }
    /* The tombstones below the offset `retaining_to` have been waiting out delete.retention.ms
     * since the time `retaining_since_ms`. Restart that wait if compacted segments were lost, or if
     * the clock has moved backward. */
    if (partition->compaction.retaining_to > partition->cleaned.end ||
        partition->compaction.retaining_since_ms >
            partition_now_ms(partition) + CLOCK_STEP_MS_MAX) {
        partition->compaction.tombstones_end = partition->cleaned.end;
        partition->compaction.retaining_to = 0;
        partition->compaction.retaining_since_ms = 0;
        partition->compaction.retained_to = 0;
        partition->compaction.tombstones_retaining_to = 0;
        partition->compaction.tombstones_retained_to = 0;
    }
    bool is_retaining = partition->compaction.retaining_to > partition->compaction.retained_to;
    if (is_retaining &&
        (has_passed(partition, partition->compaction.retaining_since_ms, retention_ms) ||
         MUTANT(tombstones_not_retained))) {
        partition->compaction.retained_to = partition->compaction.retaining_to;
        partition->compaction.tombstones_retained_to =
            partition->compaction.tombstones_retaining_to;
    }
    int64_t end = MAX(partition->compaction.tombstones_end, partition->compaction.markers_end);
    end = MIN(end, partition->cleaned.end);
    if (partition->is_replicated && end > 0) {
        end = replica_purge_limit(partition->replica, end, retention_ms,
                                  &partition->shard->cleaner.wake_ns);
    }
    if (partition->compaction.retaining_to <= partition->compaction.retained_to &&
        end > partition->compaction.retained_to) {
        partition->compaction.retaining_to = end;
        partition->compaction.tombstones_retaining_to =
            MIN(end, partition->compaction.tombstones_end);
        partition->compaction.retaining_since_ms = partition_now_ms(partition);
        partition->shard->needs_check = true;
    }
    partition_purge_markers_below(partition, partition->compaction.retained_to);
    partition_purge_below(partition, partition->compaction.tombstones_retained_to);
}

/* Return whether it is worth running a compaction only to remove the tombstones below offset
 * @horizon. This is always false if tombstones do not expire by time, as in the log of a key-value
 * table. In such a log, each snapshot of the table makes more tombstones removable, and a
 * compaction after every snapshot would be too frequent. */
static bool purge_is_worth_it(const struct partition *partition, int64_t horizon)
{
    return partition->options.compaction.delete_retention_ms != PYR_FOREVER &&
           (horizon > partition->cleaned.purged_to || partition->compaction.owes_purge);
}

/* Return whether a compaction up to the offset @end could drop at least half of the log's records
 * because they have no key. If so, it is worthwhile even if nothing was appended since the last
 * compaction. */
static bool keyless_is_worth_it(const struct partition *partition, int64_t end)
{
    ASSERT(partition->options.is_compacted);
    ASSERT(partition->cleaned.keyless_end <= partition->offset_committed);

    int64_t done = MIN(end, partition->cleaned.keyless_end);
    int64_t before = MAX(partition->cleaned.keyless_done, partition->offset_start);
    int64_t had = partition->offset_end - partition->offset_start;
    /* Number of records in the log. This overestimates if compaction dropped some before the last
     * restart. */
    int64_t held = had - (int64_t)partition->compaction.records_dropped;
    return done > before && 2 * (done - before) >= held;
}

/* Return whether the last compaction did not finish, and one up to @limit can repeat it. */
static bool must_repeat(const struct partition *partition, int64_t limit)
{
    return partition->compaction.is_unfinished && limit > 0 && limit >= partition->cleaned.end;
}

/* Return the size of the hash map needed to compact the records up to @limit; a small log gets a
 * small map. The map holds the latest offset of each key and of each producer, so a record adds at
 * most two entries. With a small memory budget, a compaction takes more passes. */
static uint64_t map_bytes(const struct partition *partition, int64_t limit)
{
    uint64_t records =
        limit > partition->cleaned.end ? (uint64_t)(limit - partition->cleaned.end) : 0;
    const struct shard *shard = partition->shard;
    uint64_t share =
        budget_fraction(shard->io, FRACTION_COMPACTION_MAPS) / shard->options.dir->shards;
    uint64_t bytes_max = MIN(share, COMPACT_MAP_BYTES);

    return records < bytes_max / 128 ? 128 * records : bytes_max;
}

const char *shard_compaction_error(const struct shard *shard)
{
    return shard->cleaner.error.message;
}

static void compaction_adopt(struct partition *partition, struct segment_compact *compact)
{
    struct shard_cleaner *cleaner = &partition->shard->cleaner;

    partition->compaction.job = compact;
    partition->compaction.is_drop = partition->cleaned.drop != nullptr;
    partition->compaction.charged_bytes = 0;
    partition->compaction.start_ns = io_now_mono_ns(partition->shard->io);
    cleaner->logs[cleaner->running++] = partition;
}

/* Start a compaction that rewrites a damaged segment without its lost records, as
 * loss_request_drop() has requested. */
static void drop_start(struct partition *partition)
{
    const struct segment_compact_options options = {.offset_limit =
                                                        partition->checkpoint.durable.segment,
                                                    .drop = &partition->cleaned.drop->permission};
    struct segment_compact *compact = nullptr;

    if (segment_compact_create(partition->segments, &options, &compact, nullptr) == PYR_OK &&
        compact) {
        compaction_adopt(partition, compact);
    } else {
        partition->shard->needs_check = true;
    }
}

static void compaction_start(struct partition *partition)
{
    ASSERT(!partition->compaction.job);

    if (partition->cleaned.drop) {
        drop_start(partition);
        return;
    }
    int64_t limit = compaction_limit(partition);
    if (partition->is_replicated) {
        limit = replica_compaction_limit(partition->replica, limit);
        /* Skip the compaction if, below `limit`, there are no tombstones or keyless records to
         * drop and no uncompacted segments. */
        bool may_purge = limit > 0 && limit >= partition->cleaned.end &&
                         (purge_is_worth_it(partition, partition->checkpoint.durable.purge) ||
                          keyless_is_worth_it(partition, limit));
        if (!may_purge && !must_repeat(partition, limit) &&
            segment_log_segment_of(partition->segments, limit) <= partition->cleaned.end) {
            return;
        }
    }
    const struct segment_compact_options options = {
        .offset_clean = partition->cleaned.end,
        .offset_limit = limit,
        .purge_horizon = partition->checkpoint.durable.tombstone_purge,
        .marker_horizon = partition->checkpoint.durable.purge,
        .keyless_end = partition->cleaned.keyless_end,
        .map_bytes = map_bytes(partition, limit),
        .seed = io_random_seed(partition->shard->io),
        .is_forced = true,
    };
    struct segment_compact *compact = nullptr;
    enum pyr_err err = segment_compact_create(partition->segments, &options, &compact, nullptr);
    cleaned_on_start(partition, limit, err, compact != nullptr);
    if (err == PYR_OK) {
        partition->compaction.owes_purge = false;
        partition->compaction.is_unfinished = compact != nullptr;
    }
    if (compact) {
        partition_search_cached_aborts(partition, segment_compact_aborts(compact));
        compaction_adopt(partition, compact);
    }
    if (err != PYR_OK) {
        partition->shard->needs_check = true;
    }
}

/* Count against the rate limit the bytes that the running compaction has processed since the last
 * call. An idle shard runs only once a second, so up to a second of unused allowance is kept. */
static void compaction_charge(struct partition *partition)
{
    struct shard *shard = partition->shard;
    struct shard_cleaner *cleaner = &shard->cleaner;
    uint64_t bytes = segment_compact_report(partition->compaction.job).work_bytes -
                     partition->compaction.charged_bytes;
    partition->compaction.charged_bytes += bytes;
    partition->compaction.step_bytes = bytes;
    shard->counters.compaction_work_bytes += bytes;
    uint64_t rate = shard->options.compaction_bytes_per_s;
    if (rate > 0 && !MUTANT(compaction_unthrottled)) {
        uint64_t now_ns = io_now_mono_ns(shard->io);
        if (cleaner->resume_ns + RETENTION_CHECK_NS < now_ns) {
            cleaner->resume_ns = now_ns - RETENTION_CHECK_NS;
        }
        cleaner->resume_ns += bytes * NS_PER_S / rate;
    }
}

void compaction_on_rate_change(struct shard *shard)
{
    shard->cleaner.resume_ns = 0;
}

/* Clean up after a compaction that finished (@is_done) or failed. */
static void compaction_end(struct partition *partition, bool is_done)
{
    struct shard_cleaner *cleaner = &partition->shard->cleaner;
    struct segment_compact_report report = segment_compact_report(partition->compaction.job);
    struct pyr_error error;
    enum pyr_err err = segment_compact_error(partition->compaction.job, &error);
    if (partition->compaction.is_drop) {
        if (is_done || err != PYR_OK) {
            loss_on_drop(partition, &report, is_done ? nullptr : &error);
        }
    } else if (err != PYR_OK) {
        partition->shard->counters.compaction_errors++;
        cleaner->error = error;
        cleaned_on_end(partition, &report, err);
        shard_report_job(partition->shard, partition, "compaction", error.message);
        if (report.offset_damaged >= 0) {
            partition_report_damage(partition, report.offset_damaged);
        }
    } else if (is_done) {
        shard_report_job(partition->shard, partition, "compaction", nullptr);
        cleaned_on_end(partition, &report, err);
        partition->compaction.is_unfinished = false;
        partition->compaction.tombstones_end = report.tombstones_end;
        partition->compaction.markers_end = report.markers_end;
        tombstones_age(partition);
    }
    uint32_t index = 0;
    while (cleaner->logs[index] != partition) {
        index++;
    }
    ASSERT(index < cleaner->running);
    cleaner->logs[index] = cleaner->logs[--cleaner->running];
    if (report.bytes_before > report.bytes_after) {
        partition->shard->counters.compaction_removed_bytes +=
            report.bytes_before - report.bytes_after;
    }
    uint64_t now_ns = io_now_mono_ns(partition->shard->io);
    partition->compaction.rest_ns =
        now_ns + HURRY_REST_FACTOR * (now_ns - partition->compaction.start_ns);
    partition->compaction.records_dropped += report.records_dropped;
    segment_compact_destroy(partition->compaction.job);
    partition->compaction.job = nullptr;
    partition->shard->progress++;
    partition->shard->needs_check = true;
}

/* Set up the unused job @work to run the next compaction step. Returns false if no step can run
 * now. */
static bool compaction_plan(struct partition *partition, struct work *work)
{
    ASSERT(partition->compaction.job);

    if (partition->works[WORK_COMPACT]) {
        return false;
    }
    compaction_charge(partition);
    bool is_throttled = io_now_mono_ns(partition->shard->io) < partition->shard->cleaner.resume_ns;
    bool must_stop = partition->is_compaction_paused || partition->is_deleting;
    if (is_throttled && !must_stop) {
        return false;
    }
    enum segment_compact_step step = segment_compact_next(partition->compaction.job);
    if (must_stop && step != SEGMENT_COMPACT_DONE) {
        compaction_end(partition, false);
        return false;
    }
    if (step == SEGMENT_COMPACT_RUN) {
        work_assign(work, WORK_COMPACT, partition);
        work->as.compact = partition->compaction.job;
        return true;
    }
    if (step != SEGMENT_COMPACT_WAIT) {
        compaction_end(partition, step == SEGMENT_COMPACT_DONE);
    }
    return false;
}

void compaction_stop(struct partition *partition)
{
    ASSERT(!partition->works[WORK_COMPACT]);

    if (partition->compaction.job) {
        compaction_end(partition, false);
    }
}

static uint64_t segment_bytes_min(const struct shard *shard)
{
    uint64_t bytes = shard->options.compact_segment_bytes_min;
    return bytes > 0 ? bytes : COMPACT_SEGMENT_BYTES_MIN;
}

/* The active segment cannot be compacted, so limit its size and age. It rolls when its size reaches
 * a fraction of @clean_bytes (the size of the log's already compacted part), or when it is as old
 * as the maximum compaction lag. */
static void limit_active_segment(struct partition *partition, uint64_t clean_bytes)
{
    const struct partition_options *options = &partition->options;
    uint64_t bytes = MAX(clean_bytes / COMPACT_SEGMENT_SHARE, segment_bytes_min(partition->shard));
    uint64_t age_ms = options->compaction.max_compaction_lag_ms;
    if (age_ms == 0 || (options->segment_age_ms > 0 && options->segment_age_ms < age_ms)) {
        age_ms = options->segment_age_ms;
    }
    /* On a full disk, rewriting a segment must fit into a quarter of the space that the node keeps
     * in reserve. */
    uint64_t bytes_max = partition->shard->disk_reserve_bytes / 4;
    if (bytes_max > 0 && bytes > bytes_max) {
        bytes = bytes_max;
    }
    if (is_hurried(partition->shard) && options->is_internal) {
        /* Disk space is short, but an internal topic keeps accepting appends even on a full disk.
         * Roll its segments at a small size instead of by time, so that the cost of compacting it
         * stays proportional to the bytes appended. */
        uint64_t hurried_bytes = MAX(clean_bytes / COMPACT_SEGMENT_SHARE, HURRY_SEGMENT_BYTES);
        bytes = MIN(bytes, hurried_bytes);
    } else if (is_hurried(partition->shard)) {
        /* Disk space is short, so roll the active segment about once a second to make it
         * compactable. Rolling goes by the times that the leader records in the log, so all
         * replicas roll at the same batches. If min.compaction.lag.ms is set, roll less often,
         * because small segments would pile up while they wait. */
        uint64_t roll_ms = CLOCK_RECORD_INTERVAL_MS + options->compaction.min_compaction_lag_ms / 4;
        if (age_ms == 0 || age_ms > roll_ms) {
            age_ms = roll_ms;
        }
    }
    struct roll_limits limits = {.bytes = retention_limit(bytes),
                                 .age_ms = retention_limit(age_ms),
                                 .deferred_bytes = retention_limit(bytes)};
    if ((options->segment_bytes > 0 && options->segment_bytes < bytes) ||
        MUTANT(compaction_never_rolls)) {
        limits.bytes = retention_limit(options->segment_bytes);
    }
    segment_memory_set_limits(partition, limits);
}

/* Return whether a compaction of @partition is due. If it needs a checkpoint first, request one. */
static bool compaction_is_due(struct partition *partition)
{
    if (partition->compaction.job) {
        return false;
    }
    bool has_failed = partition->cleaned.failed_ms > 0;
    if (has_failed && !has_passed(partition, partition->cleaned.failed_ms, COMPACT_RETRY_MS)) {
        return false;
    }
    int64_t limit = compaction_limit(partition);
    if (compaction_is_worth_it(partition, limit) || keyless_is_worth_it(partition, limit) ||
        purge_is_worth_it(partition, partition->checkpoint.durable.purge) ||
        must_repeat(partition, limit)) {
        return true;
    }
    int64_t end = cleanable_end(partition);
    bool has_rolled =
        segment_log_end(partition->segments).segment > partition->checkpoint.durable.segment;
    bool has_new_work = has_rolled && (compaction_is_worth_it(partition, end) ||
                                       keyless_is_worth_it(partition, end));
    bool needs_checkpoint =
        has_new_work || purge_is_worth_it(partition, checkpoint_purge_offset(partition));
    if (needs_checkpoint && partition->shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        checkpoint_request_paced(partition->shard);
    }
    uint64_t lag_ms = partition->options.compaction.min_compaction_lag_ms;
    if (lag_ms > 0) {
        /* Check again when the next segment becomes older than min.compaction.lag.ms. */
        int64_t due_ms = segment_retention_due_ms(
            partition->segments, end, retention_age_ms(lag_ms), partition_now_ms(partition));
        (void)has_passed(partition, 0, (uint64_t)due_ms);
    }
    return false;
}

/* Recompute the statistic of bytes awaiting compaction, and mark the logs whose compaction is
 * due. */
static void compactions_check(struct shard *shard)
{
    struct shard_cleaner *cleaner = &shard->cleaner;
    cleaner->position = shard->position_end;
    cleaner->checkpoints = shard->checkpoint.count;
    cleaner->wake_ns = IO_TIME_NEVER;
    cleaner->backlog = 0;
    shard->counters.compaction_backlog_bytes = 0;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        uint64_t due_ns = at->compaction.due_ns;
        at->compaction.due_ns = 0;
        if (at->cleaned.drop && !at->compaction.job) {
            /* Rewriting a damaged segment goes first, because readers are waiting for it. */
            at->compaction.due_ns = 1;
            cleaner->has_waiting = true;
            continue;
        }
        if (!at->options.is_compacted || at->is_deleting) {
            continue;
        }
        struct segment_dirty dirty =
            segment_compact_dirty(at->segments, at->cleaned.end, INT64_MAX);
        shard->counters.compaction_backlog_bytes += dirty.bytes;
        uint64_t uncompacted = dirty.bytes + at->cached.bytes_unwritten;
        uint32_t backlog = backlog_of(uncompacted - MIN(uncompacted, dirty.clean_bytes),
                                      2 * segment_bytes_min(shard) + dirty.clean_bytes / 4);
        cleaner->backlog = MAX(cleaner->backlog, backlog);
        limit_active_segment(at, dirty.clean_bytes);
        cache_evict_below(&at->cached, at->cleaned.end);
        tombstones_age(at);
        if (compaction_is_due(at)) {
            at->compaction.due_ns = due_ns > 0 ? due_ns : io_now_mono_ns(shard->io) + 1;
            cleaner->has_waiting = true;
        }
    }
}

/* Return how many compactions @shard may run at once. A node with little memory runs only one,
 * because the buffers that a compaction needs for the largest batch can take over a third of its
 * memory budget. */
static uint32_t compactions_max(const struct shard *shard)
{
    uint64_t fitting =
        budget_limit(shard->io) / shard->options.dir->shards / COMPACTION_BUDGET_BYTES;

    return (uint32_t)MIN(MAX(fitting, 1), COMPACTIONS_MAX);
}

/* Return the log whose compaction has been due the longest, or NULL if none is due. */
static struct partition *find_longest_due(const struct shard *shard)
{
    struct partition *oldest = nullptr;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        bool has_work = at->options.is_compacted || at->cleaned.drop;
        bool is_due = has_work && at->compaction.due_ns > 0 && !at->is_deleting;
        bool is_older = !oldest || at->compaction.due_ns < oldest->compaction.due_ns;
        if (is_due && is_older) {
            oldest = at;
        }
    }
    return oldest;
}

/* Start compactions, as many as may run, for the logs that have been due the longest. */
static void compactions_start(struct shard *shard)
{
    while (shard->cleaner.has_waiting && shard->cleaner.running < compactions_max(shard)) {
        struct partition *oldest = find_longest_due(shard);
        if (!oldest) {
            shard->cleaner.has_waiting = false;
            return;
        }
        oldest->compaction.due_ns = 0;
        compaction_start(oldest);
    }
}

static bool can_clean(struct partition *partition)
{
    struct shard *shard = partition->shard;

    return !partition->is_deleting && shard_health(shard, nullptr) == PYR_OK &&
           shard_space(shard, nullptr) == PYR_OK && flush_check_shortage(shard, nullptr) == PYR_OK;
}

bool partition_poll_roll(struct partition *partition, int64_t offset_end)
{
    ASSERT(!partition->is_replicated);
    ASSERT(offset_end <= partition->offset_committed);

    struct shard *shard = partition->shard;

    if (partition->checkpoint.durable.segment >= offset_end || !can_clean(partition)) {
        return true;
    }
    if (segment_log_end(partition->segments).segment < offset_end) {
        if (partition->offset_written < offset_end) {
            shard_flush_request(shard);
        } else if (!partition->works[WORK_APPEND] && !partition->works[WORK_PREPARE]) {
            segment_log_roll_soon(partition->segments);
            flush_roll_now(partition);
        }
    } else if (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        flush_roll_idle(partition); /* This syncs a new segment that is still empty. */
        if (segment_log_synced(partition->segments).segment >= offset_end ||
            partition->offset_synced < partition->offset_end) {
            shard_checkpoint_request(shard);
        }
    }
    return false;
}

static void request_checkpoint_if_idle(struct shard *shard)
{
    if (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        shard_checkpoint_request(shard);
    }
}

bool partition_poll_compaction(struct partition *partition, int64_t offset_end)
{
    struct shard *shard = partition->shard;
    bool has_failed = partition->cleaned.failed_ms > 0 &&
                      !has_passed(partition, partition->cleaned.failed_ms, COMPACT_RETRY_MS);
    if (has_failed || !can_clean(partition)) {
        return true;
    }
    if (!partition_poll_roll(partition, offset_end) || partition->compaction.job ||
        shard->cleaner.running == compactions_max(shard)) {
        return false;
    }
    int64_t limit = MIN(compaction_limit(partition), offset_end);
    if (segment_compact_dirty(partition->segments, partition->cleaned.end, limit).bytes == 0) {
        /* Tombstones take a checkpoint and a second compaction. */
        cache_evict_below(&partition->cached, partition->cleaned.end);
        int64_t purged_to = partition->cleaned.tombstones_purged_to;
        int64_t purge_end = MIN(checkpoint_purge_offset(partition), offset_end);
        if (purged_to >= MIN(purge_end, partition->compaction.tombstones_end)) {
            return true;
        }
        if (partition->checkpoint.durable.tombstone_purge < purge_end) {
            request_checkpoint_if_idle(shard);
            return false;
        }
    }
    compaction_start(partition);
    return !partition->compaction.job;
}

bool shard_has_compacted_log(const struct shard *shard)
{
    for (const struct partition *at = shard->partitions; at; at = at->next) {
        if (at->options.is_compacted) {
            return true;
        }
    }
    return false;
}

bool shard_poll_compactions(struct shard *shard)
{
    bool is_done = true;

    for (struct partition *at = shard->partitions; at; at = at->next) {
        if (at->options.is_compacted && !partition_poll_compaction(at, at->offset_committed)) {
            is_done = false;
        }
    }
    return is_done;
}

static void compactions_continue(struct shard *shard)
{
    /* Iterate backward: when a compaction ends, the last entry of cleaner->logs moves into its
     * slot. */
    for (uint32_t index = shard->cleaner.running; index > 0; index--) {
        struct work *work = shard_work_free(shard);
        if (work && compaction_plan(shard->cleaner.logs[index - 1], work)) {
            work_start(work, shard);
        }
    }
}

void shard_compaction_step(struct shard *shard, bool is_check_due)
{
    struct shard_cleaner *cleaner = &shard->cleaner;
    if (shard->is_stopping) {
        return;
    }
    /* Also look for logs to compact after each checkpoint and each segment's worth of writes. Under
     * heavy writes, the periodic check alone would let too much uncompacted data pile up. */
    if (is_check_due || cleaner->checkpoints != shard->checkpoint.count ||
        shard->position_end - cleaner->position >= segment_bytes_min(shard)) {
        compactions_check(shard);
    }
    /* Run a second time if a compaction finishes, so that the next compaction starts at once. */
    for (int round = 0; round < 2; round++) {
        compactions_start(shard);
        uint32_t running = cleaner->running;
        compactions_continue(shard);
        if (cleaner->running == running) {
            break;
        }
    }
}
