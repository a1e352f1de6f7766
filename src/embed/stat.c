/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Statistics of a store and of a log, each collected atomically under the store lock.
 */
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "embed/log.h"
#include "io/system.h"
#include "partition/collect_stats.h"
#include "profile/resources.h"
#include "stats/report.h"

/* Add the statistics of @shard to @stat. scrub_passes is the minimum over all shards. */
static void stat_add(struct pyr_store_stats *stat, const struct shard *shard, bool is_first)
{
    struct shard_scrub_report report;
    shard_scrub_report(shard, &report);

    stat->logs += shard_partitions(shard);
    if (is_first || report.passes < stat->scrub_passes) {
        stat->scrub_passes = report.passes;
    }
    stat->logs_deleted += shard_partitions_deleted(shard);
    stat->scrub_bytes += report.bytes;
    stat->scrub_corruptions += report.damages;
    stat->scrub_errors += report.errors;
    static_assert(sizeof stat->scrub_first_error == sizeof report.first,
                  "both message buffers must have the same size");
    if (stat->scrub_first_error[0] == '\0') {
        memcpy(stat->scrub_first_error, report.first, sizeof report.first);
    }
}

void pyr_store_stat(struct pyr_store *store, struct pyr_store_stats *ret_stat)
{
    if (store_check_fork(store, nullptr) != PYR_OK) {
        /* In a forked child, the lock may be held forever. */
        *ret_stat = (struct pyr_store_stats){0};
        return;
    }
    struct pyr_store_stats stat = {.shards = store->shard_count};
    store_lock(store);
    for (uint32_t index = 0; index < store->shard_count; index++) {
        stat_add(&stat, store->shards[index], index == 0);
    }
    store_unlock(store);
    *ret_stat = stat;
}

/* A copy of one shard's statistics, so that they can be written without the store lock. */
struct shard_copy {
    struct stats_counters counters;
    struct stats_rows rows;
};

enum pyr_err pyr_store_write_metrics(struct pyr_store *store, FILE *out, struct pyr_error *reterr)
{
    TRY(store_check_fork(store, reterr));
    struct shard_copy *copies = calloc(store->shard_count, sizeof *copies);
    if (!copies) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while writing metrics");
    }
    struct stats_snapshot snapshots[STORE_SHARDS_MAX];
    for (uint32_t index = 0; index < store->shard_count; index++) {
        struct shard_copy *copy = &copies[index];
        store_lock(store);
        copy->counters = store->counters[index];
        shard_collect_stats(store->shards[index], &copy->counters.wal, &copy->counters.storage);
        shard_collect_logs(store->shards[index], &copy->rows);
        store_unlock(store);
        copy->counters.summary = copy->rows.summary;
        snapshots[index] = (struct stats_snapshot){&copy->counters, &copy->rows};
    }
    char dir[32]; /* The store's own path may no longer lead to it. */
    (void)snprintf(dir, sizeof dir, "/proc/self/fd/%d", kernel_of(store->io)->anchor_fd);
    const struct stats_report report = {
        .io = store->io,
        .node = {.is_embedded = true,
                 .cluster = "",
                 .version = PYR_VERSION,
                 .uptime_ns = io_now_mono_ns(store->io) - store->opened_ns,
                 .process = process_read_usage(dir)},
        .shards = snapshots,
        .shard_count = store->shard_count,
        .partitions_max = STATS_LISTED_PARTITIONS_MAX};
    enum pyr_err err = stats_write_metrics(&report, out, reterr);
    if (err == PYR_OK && (fflush(out) != 0 || ferror(out))) {
        err = err_set(reterr, PYR_ERR_IO, "cannot write the metrics to the output stream");
    }
    for (uint32_t index = 0; index < store->shard_count; index++) {
        stats_rows_deinit(store->io, &copies[index].rows);
    }
    free(copies);
    return err;
}

enum pyr_err pyr_store_write_slow_log(struct pyr_store *store, FILE *out, struct pyr_error *reterr)
{
    TRY(store_check_fork(store, reterr));
    TRY(slow_log_write(store->slow_log, out, reterr));
    if (fflush(out) != 0 || ferror(out)) {
        return err_set(reterr, PYR_ERR_IO, "cannot write the slow log to the output stream");
    }
    return PYR_OK;
}

void pyr_log_stat(struct pyr_log *log, struct pyr_log_stats *ret_stat)
{
    if (store_check_fork(log->store, nullptr) != PYR_OK) {
        /* In a forked child, the lock may be held forever. */
        *ret_stat = (struct pyr_log_stats){.has_failed = true};
        return;
    }
    store_lock(log->store);
    const struct partition *partition = log->partition;
    struct segment_end end = segment_log_end(partition->segments);
    *ret_stat = (struct pyr_log_stats){
        .offset_first = partition->offset_start,
        .offset_end = log_offset_next(log),
        .offset_committed = partition->offset_committed,
        .offset_durable = partition->offset_durable,
        .segment = end.segment,
        .segment_bytes = end.bytes + partition->cached.bytes_unwritten,
        .segments = segment_log_segments(partition->segments),
        .bytes = segment_log_bytes(partition->segments),
        .cache_bytes = partition->cached.bytes,
        .appends_waiting = partition->appends_waited,
        .has_failed = shard_health(partition->shard, nullptr) != PYR_OK,
        .scrub_passes = partition->scrub.passes,
        .scrub_bytes = partition->scrub.bytes,
        .scrub_corruptions = partition->scrub.damages,
        .scrub_errors = partition->scrub.errors,
        .corrupt_segment = partition->damage_segment,
        .corrupt_offset = partition->damage_offset,
        .compress_input_bytes = log->compressor.adaptive.counters.bytes_in,
        .compress_output_bytes = log->compressor.adaptive.counters.bytes_out,
        .compress_ns = log->compressor.adaptive.counters.duration_ns,
    };
    store_unlock(log->store);
}

static bool sleep_in_caller(void *, uint32_t ms)
{
    (void)poll(nullptr, 0, (int)ms); /* A signal may end the wait early, which does no harm. */
    return true;
}

enum pyr_err pyr_store_profile(struct pyr_store *store,
                               enum pyr_profile_kind kind,
                               enum pyr_profile_format format,
                               uint32_t duration_ms,
                               FILE *out,
                               struct pyr_error *reterr)
{
    const struct profile_request request = {
        store->io, kind, format, .duration_ms = duration_ms, .sleep = sleep_in_caller, .out = out};
    TRY(store_check_fork(store, reterr));
    return profile_resources(&request, reterr);
}
