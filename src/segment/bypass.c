/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/bypass.h"

#include "base/mutant.h"
#include "io/grow.h"
#include "segment/internal.h"

static uint32_t ranges_end(const struct segment_bypass *bypass)
{
    return bypass->count > 0 ? bypass->ranges[bypass->count - 1].end : 0;
}

bool segment_bypass_is_pinned(const struct segment_log *log)
{
    return log->bypass.pinned_end > 0 && !MUTANT(bypass_unpinned);
}

int64_t segment_bypass_space(const struct segment_log *log)
{
    const struct segment *last = segment_log_last(log);
    bool is_open = last && last->state == SEGMENT_STATE_OPEN && !log->use_mmap;
    return is_open ? log->bytes_max - last->info.end.position : 0;
}

/* Return whether @run will be appended to the active segment, rather than to a later one. */
static bool fits(const struct segment_log *log, const struct bypass_run *run)
{
    if (segment_bypass_space(log) <= 0 || log->bypass.is_closing) {
        return false;
    }
    const struct segment_info *info = &segment_log_last(log)->info;
    return run->position + (int64_t)run->bytes <= log->bytes_max &&
           run->offset_end - 1 - info->identity.offset_base <= INT32_MAX &&
           (log->age_max_ms == 0 || run->clock_ms - info->start.clock_ms < log->age_max_ms);
}

void segment_bypass_expect(struct segment_log *log)
{
    log->bypass.is_wanted = !log->mirror.is_on;
}

struct io_file *segment_bypass_open(struct segment_log *log, const struct bypass_run *run)
{
    struct segment_bypass *bypass = &log->bypass;
    if (log->has_failed || log->mirror.is_on || !fits(log, run)) {
        return nullptr;
    }
    const struct segment_info *info = &segment_log_last(log)->info;
    /* A failed write of the blocks fails the WAL, so their disk space must be allocated. */
    bool is_ready =
        run->position + (int64_t)run->bytes <= info->bytes_allocated &&
        (!segment_job_is_running(log, SEGMENT_JOB_APPEND) || bypass->is_append_compatible) &&
        bypass->pinned_end == ranges_end(bypass);
    /* Opening the file could block. If it is not open, the next append job opens it. */
    const struct segment_handle *handle = segment_log_last(log)->handle;
    is_ready = is_ready && handle && handle->direct && segment_bypass_reserve(log) == PYR_OK;
    return is_ready ? io_share(handle->direct) : nullptr;
}

enum pyr_err segment_bypass_reserve(struct segment_log *log)
{
    struct segment_bypass *bypass = &log->bypass;
    return IO_RESERVE(log->io, &bypass->ranges, &bypass->capacity, bypass->count + 1)
               ? PYR_OK
               : PYR_ERR_NO_MEMORY;
}

size_t segment_bypass_lead(const struct segment_log *log, int64_t position)
{
    return position == log->bypass.run_end ? (size_t)(position % BLOCK_BYTES) : 0;
}

bool segment_bypass_ends_after(const struct segment_log *log, size_t bytes)
{
    return log->bypass.run_end > 0 && log->bypass.run_end == segment_log_end(log).bytes + bytes;
}

void segment_bypass_add(struct segment_log *log, int64_t position, size_t bytes)
{
    struct segment_bypass *bypass = &log->bypass;
    uint32_t first = (uint32_t)position + (uint32_t)segment_bypass_head(position);
    uint32_t end = first + (uint32_t)segment_bypass_blocks(position, bytes);
    ASSERT(bypass->count < bypass->capacity);
    ASSERT(first >= bypass->pinned_end);

    if (first < end) {
        bypass->ranges[bypass->count++] = (struct write_skip){first, end};
        bypass->pinned_end = end;
        bypass->run_end = (uint32_t)position + (uint32_t)bytes;
    }
}

bool segment_bypass_truncate(struct segment_log *log, int64_t position)
{
    struct segment_bypass *bypass = &log->bypass;
    int64_t end = (int64_t)align_down((uint64_t)position, BLOCK_BYTES);
    bypass->run_end = 0;
    while (bypass->count > 0 && bypass->ranges[bypass->count - 1].first >= end) {
        bypass->count--;
    }
    if (ranges_end(bypass) > end) {
        bypass->ranges[bypass->count - 1].end = (uint32_t)end;
    }
    return bypass->pinned_end != ranges_end(bypass);
}

void segment_bypass_settle(struct segment_log *log)
{
    log->bypass.pinned_end = ranges_end(&log->bypass);
}

enum pyr_err segment_bypass_plan(struct segment_log *log, struct segment_append *job)
{
    struct segment_bypass *bypass = &log->bypass;
    job->pinned_end = segment_bypass_is_pinned(log) ? bypass->pinned_end : 0;
    job->expects_bypass = bypass->is_wanted || bypass->pinned_end > 0;
    bypass->is_wanted = false;
    uint64_t end = segment_log_end(log).bytes;
    for (size_t index = 0; index < job->part_count; index++) {
        end += job->parts[index].count;
    }
    if (end > align_down(bypass->run_end, BLOCK_BYTES)) {
        bypass->run_end = 0; /* This append writes the block, so the next run must not. */
    }
    if (bypass->count == 0 || MUTANT(bypass_rewritten)) {
        return PYR_OK;
    }
    /* The job gets a copy, because the log adds ranges while the job runs. */
    job->skips = io_alloc(log->io, bypass->count * sizeof *job->skips, alignof(struct write_skip));
    if (!job->skips) {
        return PYR_ERR_NO_MEMORY;
    }
    memcpy(job->skips, bypass->ranges, bypass->count * sizeof *job->skips);
    job->skip_count = bypass->count;
    return PYR_OK;
}

void segment_bypass_advance(struct segment_log *log, uint32_t position)
{
    struct segment_bypass *bypass = &log->bypass;
    bool is_settled = bypass->pinned_end == ranges_end(bypass);
    size_t passed = 0;
    while (passed < bypass->count && bypass->ranges[passed].end <= position) {
        passed++;
    }
    if (passed > 0) {
        bypass->count -= passed;
        memmove(bypass->ranges, bypass->ranges + passed, bypass->count * sizeof *bypass->ranges);
    }
    if (is_settled) {
        segment_bypass_settle(log);
    }
}

void segment_bypass_clear(struct segment_log *log)
{
    io_free(log->io, log->bypass.ranges);
    log->bypass = (struct segment_bypass){0};
}
