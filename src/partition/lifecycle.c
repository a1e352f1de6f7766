/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/lifecycle.h"

#include <stdio.h>

#include "base/assert.h"
#include "io/budget.h"
#include "io/memory.h"
#include "partition/cleanup/internal.h"
#include "partition/cleanup/progress_file.h"
#include "partition/cleanup/trash.h"
#include "partition/recovery/load.h"
#include "partition/recovery/recovery.h"
#include "partition/shard/segment_memory.h"
#include "wal/wal_limits.h"

/* -- Opening -- */

static void shard_free(struct shard *shard)
{
    io_timer_stop(shard->loop, &shard->progress_file.timer);
    io_timer_stop(shard->loop, &shard->step_timer);
    io_timer_stop(shard->loop, &shard->commit_timer);
    io_timer_stop(shard->loop, &shard->wal_load.timer);
    io_timer_stop(shard->loop, &shard->inline_logs.timer);
    shard_scrub_stop(shard);
    io_timer_stop(shard->loop, &shard->idle_timer);
    deleted_free(shard);
    LIST_FOREACH (node, &shard->deleted_held) {
        log_unload(shard, container_of(node, struct partition, held_link));
    }
    while (shard->partitions) {
        struct partition *partition = shard->partitions;
        logs_remove(shard, partition);
        log_unload(shard, partition);
    }
    io_timer_stop(shard->loop, &shard->flush.timer);
    wal_destroy(shard->wal);
    prefault_wait(&shard->prefault);
    cache_deinit(&shard->cache);
    file_cache_deinit(&shard->files);
    io_free(shard->io, shard->orphans.rows);
    io_free(shard->io, shard->pending);
    io_free(shard->io, shard->effects);
    io_free(shard->io, shard);
}

/* Return the size of each write buffer of a shard's WAL, or 0 to use the default size. The buffers
 * of all shards together may take about a thirtieth of the memory budget. */
static uint32_t wal_flush_bytes(struct io_loop *loop, const struct dir *dir)
{
    uint64_t bytes = budget_fraction(io_loop_io(loop), FRACTION_WAL_BUFFERS) / MAX(dir->shards, 1) /
                     WAL_GATHER_DEFAULT;

    return bytes < WAL_FLUSH_BYTES_TARGET_DEFAULT ? (uint32_t)align_up(bytes, BLOCK_BYTES) : 0;
}

enum pyr_err shard_wal_open(struct io_loop *loop,
                            const struct shard_options *given,
                            uint32_t wal_generation,
                            bool may_create,
                            struct wal **ret_wal,
                            struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    char checkpoint_path[PATH_BYTES_MAX];
    dir_wal_files_path(given->dir, wal_generation, given->index, path);
    dir_wal_path(given->dir, wal_generation, given->index, checkpoint_path);
    struct wal_options options = {.dir = path,
                                  .checkpoint_dir = checkpoint_path,
                                  .scheduler = dir_wal_scheduler(given->dir),
                                  .segment_scheduler = &given->dir->scheduler,
                                  .shard = given->index,
                                  .may_create = may_create,
                                  .file_bytes = given->wal_file_bytes,
                                  .file_bytes_initial = given->wal_file_bytes_initial,
                                  .files_max = given->wal_files_max,
                                  .depth = given->wal_depth,
                                  .flush_ns = given->flush_ns,
                                  .flush_bytes_target = wal_flush_bytes(loop, given->dir),
                                  .without_direct = given->without_direct,
                                  .verify = recovery_verify};
    memcpy(options.storage_id, given->dir->storage_id, sizeof options.storage_id);
    return wal_open(loop, &options, ret_wal, reterr);
}

void shard_report_add(struct shard_report *sum, const struct shard_report *report)
{
    ASSERT(sum != report);
    ASSERT(!report->was_resharded);

    sum->partitions += report->partitions;
    sum->segments += report->segments;
    if (!sum->was_resharded) {
        sum->batches += report->batches;
        sum->records += report->records;
    }
    sum->bytes_scanned += report->bytes_scanned;
    sum->bytes_truncated += report->bytes_truncated;
    sum->indexes_rebuilt += report->indexes_rebuilt;
    sum->quarantined += report->quarantined;
    sum->logs_with_loss += report->logs_with_loss;
    if (report->may_lack_node_state) {
        sum->may_lack_node_state = true;
    }
    if (sum->damage[0] == '\0') {
        memcpy(sum->damage, report->damage, sizeof sum->damage);
    }
    if (!report->was_clean) {
        sum->was_clean = false;
    }
    if (sum->truncate_reason[0] == '\0') {
        memcpy(sum->truncate_reason, report->truncate_reason, sizeof sum->truncate_reason);
    }
}

/* Open the WAL and recover the logs. On failure, the caller frees the shard. */
static enum pyr_err shard_start(struct shard *shard,
                                struct shard_report *report,
                                struct pyr_error *reterr)
{
    const struct shard_options *options = &shard->options;

    /* The queue is not zeroed: it takes 2 MiB, and most of its pages are never used. */
    shard->pending = io_alloc_scratch(shard->io, SHARD_PENDING_MAX * sizeof *shard->pending);
    if (!shard->pending) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening shard %u", options->index);
    }
    TRY(shard_wal_open(shard->loop, options, shard->dir->wal_generation, shard->dir->is_new,
                       &shard->wal, reterr));
    if (options->spare_bytes > 0) {
        shard_set_space(shard, 0, 0, options->spare_bytes, false);
    }
    if (options->wal_spare_bytes > 0) {
        shard_set_wal_space(shard, options->wal_spare_bytes);
    }
    if (options->wal_follows_load) {
        wal_load_start(shard);
    }
    TRY(recovery_run(shard, report, reterr));
    for (struct partition *at = shard->partitions; at; at = at->next) {
        /* Charge the segments' memory to the node for now; the topic's owner is known only once the
         * log is opened. */
        segment_memory_update(at);
    }
    shard->files.checks_files = shard->dir->is_node;
    shard->files.has_old_clocks = dir_predates_expiry_clock(shard->dir);
    return wal_start(shard->wal, reterr);
}

enum pyr_err shard_open(struct io_loop *loop,
                        const struct shard_options *options,
                        struct shard **ret_shard,
                        struct shard_report *ret_report,
                        struct pyr_error *reterr)
{
    ASSERT(options->cache_bytes_max > 0);

    struct io *io = io_loop_io(loop);
    struct shard *shard = io_alloc(io, sizeof *shard, alignof(struct shard));
    if (!shard) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory opening shard %u", options->index);
    }
    shard->io = io;
    shard->slept_ns = io_suspended_ns(io);
    shard->loop = loop;
    shard->dir = options->dir;
    shard->options = *options;
    cache_init(&shard->cache, io, options->cache_bytes_max);
    prefault_init(&shard->prefault, loop, &shard->cache);
    file_cache_init(&shard->files, io,
                    options->segment_handles_max > 0 ? options->segment_handles_max
                                                     : SHARD_SEGMENT_HANDLES_MAX);
    shard->files.lent_max = budget_fraction(io, FRACTION_DIRECT_WRITES) /
                            MAX(options->dir->shards, 1) / IO_LARGE_PAGE_BYTES;
    if (options->direct_batch_bytes > 0) {
        shard->files.direct_batch_bytes = options->direct_batch_bytes;
        shard->files.direct_buffer_bytes = options->direct_buffer_bytes;
    }

    struct shard_report report = {.was_clean = true};
    if (options->reshard_report) {
        memcpy(report.damage, options->reshard_report->damage, sizeof report.damage);
        report.logs_with_loss = options->index == 0 ? options->reshard_report->logs_with_loss : 0;
    }
    enum pyr_err err = shard_start(shard, &report, reterr);
    if (err != PYR_OK) {
        shard_free(shard);
        return err;
    }
    (void)snprintf(shard->describe, sizeof shard->describe, "%s, %s", io_describe(io),
                   wal_describe(shard->wal));
    shard_clock_start(shard);
    progress_file_load(shard);
    shard_scrub_start(shard);
    shard_idle_start(shard);
    *ret_report = report;
    *ret_shard = shard;
    return PYR_OK;
}

/* -- Stepping -- */

void shard_step(struct shard *shard)
{
    if (shard_confirm_dir(shard)) { /* FLD-5 */
        pending_pop_durable(shard);
    }
    struct pyr_error reason;
    if (wal_state(shard->wal, &reason) == WAL_STATE_FAILED) {
        shard_fail(shard, &reason);
    }
    file_cache_shrink_if_needed(&shard->files);
    cache_follow_budget(&shard->cache);
    shard_flush_step(shard);
    shard_deleted_files_step(shard);
    shard_retention_step(shard);
    wal_load_step(shard);
    shard_checkpoint_step(shard);
    shard_inline_step(shard);
    shard_commit_step(shard);
    shard_deleted_step(shard);
    shard_scrub_step(shard);
    shard_progress_file_step(shard);
    shard_idle_step(shard);
    if (!shard->is_stopping) {
        prefault_step(&shard->prefault);
    }
}

/* -- Saving and closing -- */

/* Run the event loop until @is_done returns true. No other caller may be running it. */
static void shard_run_until(struct shard *shard, bool (*is_done)(const struct shard *shard))
{
    shard_step(shard);
    while (!is_done(shard)) {
        /* Wait with a timeout, because nothing wakes the event loop when a retry is due. */
        io_loop_wait(shard->loop, io_now_mono_ns(shard->io) + SPACE_RETRY_NS);
        (void)io_loop_dispatch(shard->loop);
        shard_step(shard);
    }
}

/* Return whether there is nothing left to wait for: all appends are synced and no checkpoint is
 * running or ready to start, or the shard has failed or cannot write its segments. */
static bool shard_is_saved(const struct shard *shard)
{
    if (shard->failure.code != PYR_OK || shard->is_disk_full ||
        flush_check_shortage(shard, nullptr) != PYR_OK) {
        return true;
    }
    bool can_start_checkpoint = shard->checkpoint.is_requested && shard->checkpoint.retry_ns == 0;
    return shard->pending_count == 0 && shard->checkpoint.state == SHARD_CHECKPOINT_IDLE &&
           !can_start_checkpoint;
}

static bool shard_is_quiet(const struct shard *shard)
{
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        if (shard->works[index].state != WORK_STATE_FREE) {
            return false;
        }
    }
    return wal_is_stopped(shard->wal);
}

enum pyr_err shard_save(struct shard *shard, struct pyr_error *reterr)
{
    shard_sync_start(shard);
    shard_checkpoint_request(shard);
    shard_run_until(shard, shard_is_saved);
    TRY(shard_health(shard, reterr));
    TRY(shard_space(shard, reterr));
    TRY(flush_check_shortage(shard, reterr));
    ASSERT(shard->pending_count == 0);
    if (shard->checkpoint.is_requested) {
        /* The requested checkpoint has not completed. Return the WAL's error if it has one.
         * Otherwise the checkpoint never started, for lack of memory. */
        TRY(wal_checkpoint_result(shard->wal, reterr));
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a checkpoint");
    }
    return PYR_OK;
}

static bool shard_wal_has_shrunk(const struct shard *shard)
{
    return !wal_is_shrinking(shard->wal);
}

void shard_await_wal_shrink(struct shard *shard)
{
    shard_run_until(shard, shard_wal_has_shrunk);
}

/* Shrink a WAL that follows the load to its size at rest. */
static void shrink_wal_to_rest(struct shard *shard)
{
    wal_load_stop(shard);
    for (int round = 0; round < 2 && wal_needs_checkpoint_to_shrink(shard->wal); round++) {
        IGNORE_ERROR(shard_save(shard, nullptr), "the WAL stays longer");
    }
    shard_await_wal_shrink(shard);
}

void shard_close(struct shard *shard)
{
    if (!shard) {
        return;
    }
    shard->is_stopping = true;
    shard_moves_stop(shard);
    if (shard->options.wal_follows_load) {
        shrink_wal_to_rest(shard);
    }
    if (shard->position_end > 0) {
        wal_set_final_position(shard->wal, shard->position_end);
        shard_sync_start(shard);
        shard_checkpoint_request(shard);
    }
    shard_run_until(shard, shard_is_saved);
    wal_stop(shard->wal);
    shard_run_until(shard, shard_is_quiet);
    progress_file_save(shard);
    shard_clock_stop(shard);
    shard_free(shard);
}

void shard_set_rates(struct shard *shard,
                     uint64_t compaction_bytes_per_s,
                     uint64_t scrub_bytes_per_s)
{
    if (compaction_bytes_per_s != shard->options.compaction_bytes_per_s) {
        shard->options.compaction_bytes_per_s = compaction_bytes_per_s;
        compaction_on_rate_change(shard);
    }
    if (scrub_bytes_per_s != shard->options.scrub_bytes_per_s) {
        shard->options.scrub_bytes_per_s = scrub_bytes_per_s;
        scrub_on_rate_change(shard);
    }
}
