/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scrub: periodically reads all logs of a shard to detect silent corruption.
 *
 * A pass reads the segments in small background jobs, spaced out to match the configured byte rate.
 * On a slow disk they are further apart, so that the scrub takes a bounded share of the disk's time
 * even if there is so much data that one pass follows another. It yields while flushes or
 * checkpoints need the disk or the job slots, and while the disk is full.
 *
 * Corruption and read errors are counted, the first message is kept, and the pass continues with
 * the next segment. The scrub changes nothing, because the damaged data may be the only copy; a
 * replica repairs it from its peers (partition/replica/repair.c).
 *
 * Logs are visited in log id order, so a pass can resume after a restart
 * (partition/cleanup/progress_file.h) and finishes even if the store is never open for long. The
 * scrub starts a minute after startup.
 */
#include <stdio.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "partition/cleanup/internal.h"
#include "partition/replica/replica.h"
#include "segment/mirror.h"

static void scrub_schedule(struct shard *shard, uint64_t due_ns)
{
    ASSERT(!shard->scrub.is_running);

    shard->scrub.due_ns = due_ns;
    io_timer_start(shard->loop, &shard->scrub.timer, due_ns);
}

void shard_scrub_start(struct shard *shard)
{
    ASSERT(!shard->scrub.is_in_pass);
    ASSERT(!shard->scrub.partition);

    struct shard_scrub *scrub = &shard->scrub;
    scrub->due_ns = IO_TIME_NEVER;
    if (shard->options.scrub_bytes_per_s > 0) {
        uint64_t wait_ns = MIN(shard->options.scrub_interval_ns, SCRUB_FIRST_NS);
        scrub_schedule(shard, io_now_mono_ns(shard->io) + wait_ns);
    }
}

void scrub_on_rate_change(struct shard *shard)
{
    const struct shard_scrub *scrub = &shard->scrub;
    bool is_paused = scrub->is_in_pass || scrub->due_ns == IO_TIME_NEVER;

    if (is_paused && !scrub->is_running && !shard->is_stopping) {
        scrub_schedule(shard, io_now_mono_ns(shard->io));
    }
}

void shard_scrub_stop(struct shard *shard)
{
    ASSERT(!shard->scrub.is_running);

    io_timer_stop(shard->loop, &shard->scrub.timer);
    segment_scrub_deinit(&shard->scrub.inner, shard->io);
}

void shard_scrub_report(const struct shard *shard, struct shard_scrub_report *ret_report)
{
    *ret_report = shard->scrub.report;
    ret_report->bytes = shard->counters.scrub_bytes;
    ret_report->damages = shard->counters.scrub_corruptions;
    ret_report->repairs = shard->repairs;
}

/* -- A pass -- */

/* Return the log with the smallest id above @id (or equal to it, if @is_inclusive), or the first
 * log if @id is NULL. Skips logs that never held data. Returns NULL if there is none. */
static struct partition *next_log_by_id(struct shard *shard,
                                        const struct log_id *id,
                                        bool is_inclusive)
{
    struct partition *first = nullptr;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        int order = id ? memcmp(at->id.value, id->value, LOG_ID_BYTES) : 1;
        bool is_after = order > 0 || (is_inclusive && order == 0);
        bool is_first = !first || memcmp(at->id.value, first->id.value, LOG_ID_BYTES) < 0;
        if (is_after && is_first && segment_log_end(at->segments).offset > 0) {
            first = at;
        }
    }
    return first;
}

void scrub_set_position(struct shard *shard, struct scrub_position position)
{
    shard->scrub.position = position;
    shard->scrub.has_position = true;
}

/* Record the scrub position, to be saved so that a restart resumes there. No scrub job may be
 * running. */
static void save_position(struct shard *shard)
{
    ASSERT(shard->scrub.partition);
    ASSERT(!shard->scrub.is_running);

    scrub_set_position(
        shard, (struct scrub_position){shard->scrub.partition->id, shard->scrub.inner.offset});
}

/* Start the background scan for corruption in the current log, at @offset. Also ask the log's
 * replica to verify the files that it stores twice on the local disk: its snapshot and, for some
 * logs, its segments. */
static void scrub_enter_log(struct shard *shard, int64_t offset)
{
    struct partition *partition = shard->scrub.partition;

    segment_scrub_start(&shard->scrub.inner, partition->segments, offset);
    save_position(shard);
    partition->wants_snapshot_check = true;
    if (segment_mirror_is_wanted(partition->segments)) {
        segment_mirror_request_check(partition->segments, offset, INT64_MAX);
    }
    shard_wake_replica(partition);
}

static void pass_start(struct shard *shard, uint64_t now_ns)
{
    struct shard_scrub *scrub = &shard->scrub;
    uint64_t paced_bytes = disk_scheduler_step_bytes(&shard->dir->scheduler);
    scrub->step_bytes = (size_t)MIN(paced_bytes, SCRUB_STEP_BYTES);
    if (segment_scrub_init(&scrub->inner, shard->io, scrub->step_bytes) != PYR_OK) {
        scrub_schedule(shard, now_ns + SCRUB_YIELD_NS);
        return;
    }
    if (shard->dir->is_node) {
        wal_check_files(shard->wal);
    }
    scrub->is_in_pass = true;
    scrub->pass_due_ns = now_ns + shard->options.scrub_interval_ns;
    const struct scrub_position *position =
        shard->scrub.has_position ? &shard->scrub.position : nullptr;
    scrub->partition = next_log_by_id(shard, position ? &position->log : nullptr, true);
    if (scrub->partition) {
        bool is_there = position && log_id_equal(&scrub->partition->id, &position->log);
        scrub_enter_log(shard, is_there ? position->offset : 0);
    }
}

static void pass_end(struct shard *shard, uint64_t now_ns)
{
    struct shard_scrub *scrub = &shard->scrub;
    segment_scrub_deinit(&scrub->inner, shard->io);
    scrub->is_in_pass = false;
    scrub->report.passes++;
    shard->scrub.has_position = false;
    if (shard->progress_file.may_exist) {
        shard->progress_file.is_stale = true;
    }
    /* Delay the next pass, so that a scrub with nothing to read does not busy-loop. */
    uint64_t soonest_ns = now_ns + SCRUB_YIELD_NS;
    scrub_schedule(shard, MAX(scrub->pass_due_ns, soonest_ns));
}

/* Finish scrubbing the current log and move to the next. */
static void pass_next(struct shard *shard)
{
    struct shard_scrub *scrub = &shard->scrub;
    ASSERT(scrub->is_in_pass);
    ASSERT(scrub->partition);
    ASSERT(!scrub->is_running);

    scrub->partition->scrub.passes++;
    scrub->partition = next_log_by_id(shard, &scrub->partition->id, false);
    if (scrub->partition) {
        scrub_enter_log(shard, 0);
    }
}

/* Return whether more important work needs the disk, or most of the shard's job slots. */
static bool scrub_must_yield(const struct shard *shard)
{
    uint32_t busy = 0;
    for (size_t index = 0; index < SHARD_JOBS_MAX; index++) {
        if (shard->works[index].state != WORK_STATE_FREE) {
            busy++;
        }
    }
    return 2 * busy > SHARD_JOBS_MAX || shard->flush.is_requested || shard->is_disk_full ||
           shard->checkpoint.state == SHARD_CHECKPOINT_FLUSHING;
}

static void scrub_record_error(struct partition *partition,
                               enum pyr_err err,
                               const struct pyr_error *error)
{
    struct shard_scrub *scrub = &partition->shard->scrub;
    struct shard_scrub_report *report = &scrub->report;
    if (err == PYR_ERR_CORRUPT) {
        partition->shard->counters.scrub_corruptions++;
        partition->scrub.damages++;
    } else {
        report->errors++;
        partition->scrub.errors++;
    }
    if (report->first[0] == '\0') {
        (void)snprintf(report->first, sizeof report->first, "log '%s': %s", partition->name,
                       error->message);
    }
    partition->shard->progress++;
    partition_report_scrub_damage(partition, scrub->inner.segment, scrub->inner.offset_corrupt);
}

/* Return the time between the starts of the last scrub step and the next one, so that the scrub
 * keeps to its rate limit. The last step read @bytes and took @duration_ns. */
static uint64_t step_period_ns(const struct shard *shard, uint64_t bytes, uint64_t duration_ns)
{
    uint64_t rate = shard->options.scrub_bytes_per_s;
    /* Count at least SCRUB_COST_BYTES_MIN per step, because opening many small files has a cost
     * too. */
    uint64_t by_bytes_ns = MAX(bytes, SCRUB_COST_BYTES_MIN) * NS_PER_S / rate;
    uint64_t by_time_ns = duration_ns * (SCRUB_FULL_TIME_BYTES_PER_S / rate);

    return MAX(by_bytes_ns, by_time_ns);
}

/* Record the result of a scrub step and schedule the next one. */
static void scrub_apply(struct shard *shard, struct work *work)
{
    struct partition *partition = work->partition;
    struct shard_scrub *scrub = &shard->scrub;
    ASSERT(scrub->is_running);
    ASSERT(scrub->partition == partition);

    scrub->is_running = false;
    struct pyr_error error;
    uint64_t bytes = scrub->inner.bytes;
    enum pyr_err err = segment_scrub_apply(&scrub->inner, partition->segments, &error);
    shard->counters.scrub_bytes += bytes;
    partition->scrub.bytes += bytes;
    save_position(shard);
    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) {
        scrub_record_error(partition, err, &error);
    }
    if (shard->is_stopping || shard->options.scrub_bytes_per_s == 0) {
        return;
    }
    uint64_t wait_ns = step_period_ns(shard, bytes, scrub->inner.duration_ns);
    if (err_is_shortage(err) && wait_ns < SCRUB_YIELD_NS) {
        wait_ns = SCRUB_YIELD_NS;
    }
    scrub_schedule(shard, scrub->step_ns + wait_ns);
}

/* Plan the next step in the log being scrubbed. Return false if that log has nothing left. */
static bool scrub_plan_step(struct shard_scrub *scrub)
{
    return !scrub->partition->is_deleting &&
           segment_scrub_plan(&scrub->inner, scrub->partition->segments, scrub->step_bytes);
}

void shard_scrub_step(struct shard *shard)
{
    ASSERT(shard->scrub.is_in_pass || !shard->scrub.partition);
    struct shard_scrub *scrub = &shard->scrub;
    bool is_over = shard->is_stopping || shard->failure.code != PYR_OK ||
                   shard->options.scrub_bytes_per_s == 0;
    if (scrub->is_running || is_over || io_now_mono_ns(shard->io) < scrub->due_ns) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (scrub_must_yield(shard) || (scrub->partition && scrub->partition->is_deleting)) {
        scrub_schedule(shard, now_ns + SCRUB_YIELD_NS);
        return;
    }
    if (!scrub->is_in_pass) {
        pass_start(shard, now_ns);
    }
    if (!scrub->is_in_pass) {
        return;
    }
    while (scrub->partition && !scrub_plan_step(scrub)) {
        pass_next(shard);
    }
    if (!scrub->partition) {
        pass_end(shard, now_ns);
        return;
    }
    struct work *work = shard_work_free(shard);
    ASSERT(work);
    ASSERT(!scrub->partition->works[WORK_SCRUB]);
    work_assign(work, WORK_SCRUB, scrub->partition);
    work->apply = scrub_apply;
    work->as.scrub = &scrub->inner;
    scrub->is_running = true;
    scrub->step_ns = now_ns;
    work_start(work, shard);
}

void scrub_skip_log(struct partition *partition)
{
    struct shard_scrub *scrub = &partition->shard->scrub;
    ASSERT(!partition->works[WORK_SCRUB]);
    ASSERT(!scrub->is_running || scrub->partition != partition);

    if (scrub->partition == partition) {
        pass_next(partition->shard);
    }
}
