/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/log.h"

#include <inttypes.h>

#include "base/assert.h"
#include "io/full_io.h"
#include "io/grow.h"
#include "segment/internal.h"
#include "segment/tail.h"
#include "segment/versions.h"

/* -- The list -- */

struct segment *segment_log_last(const struct segment_log *log)
{
    return log->count ? log->rows[log->count - 1] : nullptr;
}

struct digest_entry segment_log_end_entry(const struct segment_log *log)
{
    const struct segment *last = segment_log_last(log);
    if (!last) {
        return log->first;
    }
    struct digest_entry point = last->info.end;
    point.digest = last->info.history_digest;
    ASSERT(point.offset >= last->info.identity.offset_base);
    return point;
}

size_t segment_log_index_of(const struct segment_log *log, int64_t offset)
{
    size_t low = 0;
    size_t high = log->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (log->rows[middle]->info.end.offset > offset) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

enum pyr_err segment_log_reserve(struct segment_log *log, size_t count)
{
    /* Shrink the list if retention or compaction has removed most segments. */
    size_t ample = 2 * (log->count + count);
    if (log->capacity > 2 * ample && IO_RESIZE(log->io, &log->rows, log->count, ample)) {
        log->capacity = ample;
    }
    return IO_RESERVE(log->io, &log->rows, &log->capacity, log->count + count) ? PYR_OK
                                                                               : PYR_ERR_NO_MEMORY;
}

enum pyr_err segment_log_reserve_epochs(struct segment_log *log, size_t count)
{
    ASSERT(count > 0);

    size_t capacity = MIN(log->epoch_count + count, log->epochs_max);
    bool has_space = IO_RESERVE(log->io, &log->epochs, &log->epoch_capacity, capacity);
    return has_space ? PYR_OK : PYR_ERR_NO_MEMORY;
}

static void assign_serial(struct segment_log *log, struct segment *segment)
{
    segment->serial = ++log->serial_last;
    if (segment->info.is_cleaned) {
        log->rewritten_serial = segment->serial;
    }
}

void segment_log_push(struct segment_log *log, struct segment *segment)
{
    ASSERT(segment->state != SEGMENT_STATE_DELETED);
    ASSERT(segment->serial == 0);
    ASSERT(segment->views == 0);
    ASSERT(!segment->handle);
    ASSERT(log->count < log->capacity);
    if (log->count > 0) {
        struct digest_entry end = segment_log_end_entry(log);
        ASSERT(segment->info.identity.offset_base == end.offset); /* SEG-7 */
        ASSERT(segment->info.start.digest == end.digest);         /* SEG-7 */
    }
    assign_serial(log, segment);
    log->rows[log->count++] = segment;
    log->cleaned_end = segment->info.is_cleaned ? segment->info.end.offset : log->cleaned_end;
}

void segment_log_set_tails(struct segment_log *log, struct segment *segment, uint8_t *tails)
{
    io_free(log->io, segment->tails);
    log->tail_bytes -= segment->tail_bytes;
    segment->tails = tails;
    segment->tail_bytes = tails ? (uint16_t)segment_tails_bytes(&segment->info) : 0;
    log->tail_bytes += segment->tail_bytes;
}

/* Free the deleted @segment if no reader still holds it. */
static void free_if_unused(struct segment_log *log, struct segment *segment)
{
    ASSERT(segment->views_unopened <= segment->views);
    ASSERT(segment->state == SEGMENT_STATE_DELETED);
    if (segment->views == 0) {
        segment_destroy(log->io, segment);
    }
}

void segment_log_drop(struct segment_log *log, size_t first, size_t end)
{
    ASSERT(first <= end && end <= log->count);
    if (first == end) {
        return;
    }
    if (end == log->count) {
        segment_bypass_clear(log);
    }
    segment_versions_forget(log, log->rows[first]->info.start.offset,
                            log->rows[end - 1]->info.end.offset);
    for (size_t index = first; index < end; index++) {
        struct segment *segment = log->rows[index];
        ASSERT(!segment->is_claimed);
        file_cache_evict(log->files, segment);
        segment_log_set_tails(log, segment, nullptr);
        segment_state_set(segment, SEGMENT_STATE_DELETED);
        free_if_unused(log, segment);
    }
    memmove(&log->rows[first], &log->rows[end], (log->count - end) * sizeof(struct segment *));
    log->count -= end - first;
}

void segment_log_replace(struct segment_log *log, size_t first, size_t end, struct segment *segment)
{
    ASSERT(segment->state == SEGMENT_STATE_CLEANED);
    ASSERT(segment->serial == 0);
    ASSERT(segment->info.history_digest == log->rows[end - 1]->info.history_digest);
    ASSERT(first < end && end <= log->count);
    ASSERT(segment->info.identity.offset_base == log->rows[first]->info.identity.offset_base);
    ASSERT(segment->info.end.offset == log->rows[end - 1]->info.end.offset); /* SEG-7 */
    segment_log_drop(log, first, end);
    ASSERT(log->count < log->capacity);
    memmove(&log->rows[first + 1], &log->rows[first],
            (log->count - first) * sizeof(struct segment *));
    assign_serial(log, segment);
    log->rows[first] = segment;
    log->count++;
    log->cleaned_end = MAX(log->cleaned_end, segment->info.end.offset);
    segment_versions_note(log, &segment->info);
}

void segment_log_add_epoch(struct segment_log *log, struct segment_epoch row)
{
    if (log->epoch_count == log->epochs_max) {
        log->epoch_count--;
        memmove(log->epochs, log->epochs + 1, log->epoch_count * sizeof log->epochs[0]);
    }
    ASSERT(log->epoch_count < log->epoch_capacity);
    log->epochs[log->epoch_count++] = row;
}

void segment_log_trim_epochs(struct segment_log *log, int64_t offset)
{
    ASSERT(offset >= 0);
    ASSERT(log->epoch_count <= log->epoch_capacity);

    size_t gone = 0;
    while (gone + 1 < log->epoch_count && log->epochs[gone + 1].offset_start <= offset) {
        gone++;
    }
    if (log->epoch_count == 0 || log->epochs[gone].offset_start >= offset) {
        return;
    }
    log->epoch_count -= gone;
    memmove(log->epochs, log->epochs + gone, log->epoch_count * sizeof log->epochs[0]);
    log->epochs[0].offset_start = offset;
    log->epochs_dirty = true;
}

struct segment_end segment_end_of(const struct segment_info *info)
{
    ASSERT(info->identity.offset_base >= 0);
    ASSERT(info->end.offset >= info->identity.offset_base);

    /* Nothing is appended to a compacted segment, so if the log ends with one, report the end as
     * the start of an empty segment that follows it. */
    return (struct segment_end){
        .segment = info->is_cleaned ? info->end.offset : info->identity.offset_base,
        .bytes = info->is_cleaned ? 0 : info->end.position,
        .offset = info->end.offset,
        .digest = info->history_digest,
        .epoch = info->end.epoch,
        .internal_count = info->end.internal_count,
        .timestamp_max = info->end.timestamp_max,
    };
}

enum pyr_err segment_log_check(const struct segment_log *log, struct pyr_error *reterr)
{
    if (log->has_failed) {
        return err_set(reterr, PYR_ERR_FAILED, "'%s' is read-only after an earlier I/O failure",
                       log->dir);
    }
    return PYR_OK;
}

void segment_log_record_error(struct segment_log *log, enum pyr_err err)
{
    ASSERT(err != PYR_ERR_BUSY);

    bool is_transient =
        err == PYR_OK || err == PYR_ERR_DISK_FULL || err_is_shortage(err) || err == PYR_ERR_INVALID;
    if (!is_transient) {
        log->has_failed = true; /* SEG-6 */
    }
}

void segment_log_on_new_files(struct segment_log *log,
                              struct segment *segment,
                              const struct segment_info *info)
{
    ASSERT(segment->info.identity.offset_base == info->identity.offset_base);
    ASSERT(segment->info.history_digest == info->history_digest);         /* SEG-20 */
    ASSERT(segment->info.end.offset == info->end.offset);                 /* SEG-21 */
    ASSERT(segment->info.end.internal_count == info->end.internal_count); /* SEG-21 */

    file_cache_evict(log->files, segment);
    segment->info = *info;
    assign_serial(log, segment); /* No reader may cache a handle of the old files. */
    segment->info.bytes_allocated = info->end.position;
    log->dir_dirty = true;
}

struct segment_epoch *segment_log_copy_epochs(const struct segment_log *log)
{
    struct segment_epoch *epochs =
        io_alloc(log->io, (log->epoch_count + 1) * sizeof *epochs, alignof(struct segment_epoch));

    if (epochs && log->epoch_count > 0) {
        memcpy(epochs, log->epochs, log->epoch_count * sizeof *epochs);
    }
    return epochs;
}

void segment_log_free(struct segment_log *log)
{
    for (size_t index = 0; index < log->count; index++) {
        struct segment *segment = log->rows[index];
        file_cache_evict(log->files, segment);
        segment_destroy(log->io, segment);
    }
    segment_bypass_clear(log);
    io_free(log->io, log->rows);
    io_free(log->io, log->epochs);
    io_free(log->io, log->versions.rows);
    io_free(log->io, log->pre_reset);
    io_free(log->io, log->dir);
    io_free(log->io, log);
}

enum pyr_err segment_log_trim(struct segment_log *log, struct pyr_error *reterr)
{
    struct segment *last = segment_log_last(log);
    log->bypass.is_unknown = false;
    log->bypass.run_end = 0; /* A replayed run may be partly flushed, or split in the cache. */
    if (!last || last->state != SEGMENT_STATE_OPEN) {
        return PYR_OK;
    }
    uint32_t end = last->info.end.position;
    if (segment_bypass_is_pinned(log) && log->bypass.pinned_end > end) { /* SEG-18 */
        end = log->bypass.pinned_end;
    }
    if (last->info.bytes_allocated <= end) {
        return PYR_OK;
    }
    char path[PATH_BYTES_MAX] = "";
    struct io_file *file = nullptr;
    segment_log_path(path, log->dir, last->info.identity.offset_base);
    int errnum = io_open(log->io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file);
    if (errnum == 0) {
        errnum = io_truncate(log->io, file, end);
        io_close(log->io, file);
    }
    TRY(err_check_errno(reterr, errnum, "truncate '%s'", path));
    last->info.bytes_allocated = end;
    return PYR_OK;
}

/* Write the last block of the file @kind of the unsealed @segment. */
static void write_last_block(const struct segment_log *log,
                             const struct segment *segment,
                             enum segment_kind kind)
{
    const struct bytes tail = segment_tail_of(segment->tails, &segment->info, kind);
    int64_t position = segment_file_bytes(&segment->info, kind) - (int64_t)tail.count;
    char path[PATH_BYTES_MAX] = "";
    struct io_file *file = nullptr;
    segment_path(path, log->dir, segment->info.identity.offset_base, kind, SEGMENT_SUFFIX_NONE);
    if (tail.count > 0 && io_open(log->io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file) == 0) {
        IGNORE_ERROR(io_write_whole(log->io, file, tail, position, false),
                     "recovery also writes it");
        io_close(log->io, file);
    }
}

void segment_log_close(struct segment_log *log)
{
    if (!log) {
        return;
    }
    ASSERT(log->running_jobs == 0);
    ASSERT(log->synced.offset <= segment_log_end_entry(log).offset); /* SEG-8 */
    if (!log->has_failed && !log->bypass.is_unknown) {
        IGNORE_ERROR(segment_log_trim(log, nullptr), "recovery also trims the log");
    }
    const struct segment *last = segment_log_last(log);
    if (!log->has_failed && log->indexes_dirty && last && last->tails) {
        write_last_block(log, last, SEGMENT_KIND_INDEX);
        write_last_block(log, last, SEGMENT_KIND_TIMEINDEX);
    }
    segment_log_free(log);
}

bool segment_log_is_idle(const struct segment_log *log)
{
    uint32_t unopened = 0;
    for (size_t index = 0; index < log->count; index++) {
        unopened += log->rows[index]->views_unopened;
    }
    return unopened == 0 && segment_job_may_start(log, SEGMENT_JOB_RENAME);
}

void segment_log_detach(struct segment_log *log)
{
    ASSERT(segment_log_is_idle(log));

    log->has_failed = true; /* Mark the log as failed, which blocks all further writes (SEG-6). */
}

/* -- State -- */

void segment_log_set_start(struct segment_log *log, int64_t offset)
{
    ASSERT(offset >= log->offset_start);
    ASSERT(offset <= segment_log_end_entry(log).offset);
    log->offset_start = offset;
}

int64_t segment_log_clock(const struct segment_log *log)
{
    return log->count > 0 ? log->rows[log->count - 1]->info.end.clock_ms : 0;
}

struct segment_end segment_log_end(const struct segment_log *log)
{
    const struct segment *last = segment_log_last(log);
    return last ? segment_end_of(&last->info) : segment_log_base(log, 0);
}

struct segment_end segment_log_synced(const struct segment_log *log)
{
    ASSERT(log->synced.offset <= segment_log_end_entry(log).offset); /* SEG-8 */
    return log->synced;
}

int64_t segment_log_cleaned_end(const struct segment_log *log)
{
    return log->cleaned_end;
}

int64_t segment_compacted_end(const struct segment_log *log)
{
    for (size_t index = log->count; index > 0; index--) {
        if (segment_is_compacted(&log->rows[index - 1]->info)) {
            return log->rows[index - 1]->info.end.offset;
        }
    }
    return 0;
}

uint64_t segment_log_rewrite_id(const struct segment_log *log)
{
    return log->rewritten_serial + 1;
}

int64_t segment_log_close_at(struct segment_log *log, int64_t offset)
{
    ASSERT(!segment_job_is_running(log, SEGMENT_JOB_APPEND));

    size_t index = segment_log_index_of(log, offset);
    if (index == log->count) {
        return 0;
    }
    while (index + 1 < log->count && segment_has_estimated_end(&log->rows[index]->info)) {
        index++;
    }
    if (log->rows[index]->state == SEGMENT_STATE_OPEN && segment_bypass_is_pinned(log)) {
        log->bypass.is_closing = true;
        return 0;
    }
    if (log->rows[index]->state == SEGMENT_STATE_OPEN) {
        segment_state_set(log->rows[index], SEGMENT_STATE_FULL);
    }
    return log->rows[index]->info.end.offset;
}

bool segment_log_has_sealed(const struct segment_log *log)
{
    return log->count > 0 && segment_is_sealed(log->rows[0]);
}

bool segment_log_awaits_seal(const struct segment_log *log)
{
    return log->count > 1 && !segment_is_sealed(log->rows[log->count - 2]);
}

void segment_log_set_only_copy(struct segment_log *log, bool is_only_copy)
{
    log->is_only_copy = is_only_copy;
}

bool segment_log_is_only_copy(const struct segment_log *log)
{
    return log->is_only_copy;
}

void segment_log_roll_soon(struct segment_log *log)
{
    log->bypass.is_closing = true;
}

uint64_t segment_log_preallocated_bytes(const struct segment_log *log)
{
    const struct segment *last = segment_log_last(log);
    int64_t bytes = log->has_prepared ? MIN(log->bytes_max, log->files->allocate_bytes_max) : 0;

    if (last && last->state == SEGMENT_STATE_OPEN) {
        bytes += MAX(last->info.bytes_allocated - (int64_t)last->info.end.position, 0);
    }
    return (uint64_t)bytes;
}

size_t segment_log_segments(const struct segment_log *log)
{
    return log->count;
}

size_t segment_log_segments_from(const struct segment_log *log, int64_t offset)
{
    return log->count - segment_log_index_of(log, offset);
}

struct segment_usage segment_log_usage(const struct segment_log *log)
{
    enum { ALLOCATION_OVERHEAD_BYTES = 32 };

    const struct segment *last = segment_log_last(log);
    uint64_t active_tail_bytes = last ? last->tail_bytes : 0;
    uint64_t table_bytes = log->count * (sizeof(struct segment) + ALLOCATION_OVERHEAD_BYTES);

    table_bytes += log->capacity * sizeof(struct segment *);
    table_bytes += log->epoch_capacity * sizeof *log->epochs;
    table_bytes += log->pre_reset_capacity * sizeof *log->pre_reset;
    return (struct segment_usage){.table_bytes = table_bytes,
                                  .active_tail_bytes = active_tail_bytes,
                                  .full_tail_bytes = log->tail_bytes - active_tail_bytes,
                                  .epoch_count = log->epoch_count};
}

uint64_t segment_log_bytes(const struct segment_log *log)
{
    uint64_t bytes = 0;
    for (size_t index = 0; index < log->count; index++) {
        bytes += log->rows[index]->info.end.position;
    }
    return bytes;
}

struct log_suffix segment_log_suffix(const struct segment_log *log, struct record_offset offset)
{
    struct log_suffix suffix = {0};
    for (size_t index = log->count; index-- > 0;) {
        const struct segment_info *info = &log->rows[index]->info;
        int64_t end = digest_entry_record_offset(&info->end);
        if (end <= offset.value) {
            break;
        }
        int64_t first = MIN(digest_entry_record_offset(&info->start), offset.value);
        suffix.bytes +=
            (uint64_t)((double)(end - offset.value) / (double)(end - first) * info->end.position);
        suffix.clock_ms = info->end.clock_ms;
    }
    return suffix;
}

int64_t segment_log_timestamp_before(const struct segment_log *log, struct record_offset offset)
{
    int64_t timestamp_ms = -1;
    for (size_t index = 0; index < log->count; index++) {
        const struct digest_entry *end = &log->rows[index]->info.end;
        timestamp_ms = MAX(end->timestamp_max, timestamp_ms);
        if (digest_entry_record_offset(end) >= offset.value) {
            return timestamp_ms;
        }
    }
    return INT64_MAX;
}

struct record_offset segment_log_segment_end(const struct segment_log *log, int64_t offset)
{
    size_t index = segment_log_index_of(log, offset);
    const struct digest_entry end =
        index < log->count ? log->rows[index]->info.end : segment_log_end_entry(log);

    return (struct record_offset){digest_entry_record_offset(&end)};
}

int64_t segment_log_segment_of(const struct segment_log *log, int64_t offset)
{
    ASSERT(offset >= 0);

    size_t index = segment_log_index_of(log, offset);
    if (index < log->count) {
        return log->rows[index]->info.identity.offset_base;
    }
    return segment_log_end(log).segment;
}

struct record_offset segment_log_record_offset(const struct segment_log *log, int64_t offset)
{
    size_t index = segment_log_index_of(log, offset);
    if (index == log->count) {
        struct digest_entry end = segment_log_end_entry(log);
        return (struct record_offset){digest_entry_record_offset(&end)};
    }
    const struct segment_info *info = &log->rows[index]->info;
    offset = MAX(offset, info->start.offset);
    int64_t count = info->start.internal_count;
    for (size_t row = 0; row < log->epoch_count && log->epochs[row].offset_start <= offset; row++) {
        count = MAX(log->epochs[row].internal_count, count);
    }
    int64_t end = digest_entry_record_offset(&info->end);
    return (struct record_offset){MIN(offset - count, end)};
}

int64_t segment_log_raw_floor(const struct segment_log *log, struct record_offset record_offset)
{
    size_t low = 0;
    size_t high = log->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (digest_entry_record_offset(&log->rows[middle]->info.end) > record_offset.value) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low < log->count ? record_offset.value + log->rows[low]->info.start.internal_count
                            : segment_log_end_entry(log).offset;
}

const struct segment_epoch *segment_log_epochs(const struct segment_log *log, size_t *ret_count)
{
    *ret_count = log->epoch_count;
    return log->epochs;
}

int64_t segment_log_epochs_start(const struct segment_log *log)
{
    return log->epoch_count > 0 ? log->epochs[0].offset_start : segment_log_end(log).offset;
}

size_t segment_log_epochs_max(const struct segment_log *log)
{
    return log->epochs_max;
}

/* -- Views -- */

void segment_log_take_view(struct segment_log *log,
                           struct segment *segment,
                           struct segment_view *ret_view)
{
    ASSERT(segment->serial != 0);
    ASSERT(segment->views_unopened <= segment->views);

    uint32_t map_bytes = log->use_mmap ? segment->info.end.position : 0;

    ASSERT(segment->state != SEGMENT_STATE_DELETED);
    *ret_view = (struct segment_view){
        .segment = segment,
        .handle = file_cache_get(log->files, segment, map_bytes, false),
        .serial = segment->serial,
        .info = segment->info,
        .io = log->io,
        .dir = log->dir,
        .guard = log->guard,
        .use_mmap = log->use_mmap,
        .is_active = segment->state == SEGMENT_STATE_OPEN,
        .passes_gaps = log->is_only_copy || segment->damage.has_gaps,
        .has_gaps = segment->damage.has_gaps,
    };
    if (!ret_view->handle && segment->pinned) {
        segment_handle_acquire(segment->pinned);
        ret_view->handle = segment->pinned;
    }
    ret_view->was_open = ret_view->handle != nullptr;
    segment->views++;
    if (!ret_view->was_open) {
        segment->views_unopened++; /* SEG-3 */
    }
}

bool segment_log_is_installing(const struct segment_log *log)
{
    return segment_job_is_running(log, SEGMENT_JOB_INSTALL);
}

static enum pyr_err installing_error(const struct segment_log *log, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_BUSY, "the segments of '%s' are being replaced; retry",
                   log->dir);
}

enum pyr_err segment_log_view(struct segment_log *log,
                              int64_t offset,
                              struct segment_view *ret_view,
                              struct pyr_error *reterr)
{
    size_t index = segment_log_index_of(log, offset);
    if (offset < log->offset_start || index == log->count) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " is not in '%s', which holds %" PRId64 " to %" PRId64,
                       offset, log->dir, log->offset_start, segment_log_end_entry(log).offset);
    }
    if (segment_log_is_installing(log)) {
        return installing_error(log, reterr);
    }
    segment_log_take_view(log, log->rows[index], ret_view);
    return PYR_OK;
}

enum pyr_err segment_log_view_retained(struct segment_log *log,
                                       int64_t offset,
                                       struct segment_view *ret_view,
                                       struct pyr_error *reterr)
{
    ASSERT(offset >= 0);

    size_t index = segment_log_index_of(log, offset);
    if (index == log->count || offset < log->rows[index]->info.identity.offset_base) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " is not in '%s', which ends at %" PRId64, offset,
                       log->dir, segment_log_end_entry(log).offset);
    }
    if (segment_log_is_installing(log)) {
        return installing_error(log, reterr);
    }
    segment_log_take_view(log, log->rows[index], ret_view);
    return PYR_OK;
}

enum pyr_err segment_log_view_time(struct segment_log *log,
                                   int64_t timestamp_ms,
                                   struct segment_view *ret_view,
                                   struct pyr_error *reterr)
{
    for (size_t index = segment_log_index_of(log, log->offset_start); index < log->count; index++) {
        struct segment *segment = log->rows[index];
        if (segment->info.end.timestamp_max >= timestamp_ms) {
            segment_log_take_view(log, segment, ret_view);
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_NOT_FOUND,
                   "no record of '%s' has a timestamp at or after %" PRId64, log->dir,
                   timestamp_ms);
}

bool segment_log_is_claimed(const struct segment_log *log, int64_t offset)
{
    size_t index = segment_log_index_of(log, offset);

    return index < log->count && log->rows[index]->is_claimed;
}

bool segment_log_view_unopened(struct segment_log *log,
                               int64_t offset,
                               int64_t offset_end,
                               struct segment_view *ret_view)
{
    ASSERT(offset >= 0);

    size_t index = segment_log_index_of(log, offset);
    while (index < log->count && log->rows[index]->is_claimed) {
        index++; /* Skip the segment: its files are about to be renamed. */
    }
    if (index == log->count) {
        return false;
    }
    struct segment *segment = log->rows[index];
    int64_t base = segment->info.identity.offset_base;
    if (offset >= offset_end || base >= offset_end) {
        return false;
    }
    *ret_view = (struct segment_view){
        .segment = segment,
        .serial = segment->serial,
        .info = segment->info,
        .io = log->io,
        .dir = log->dir,
    };
    segment->views++;
    segment->views_unopened++; /* SEG-3 */
    return true;
}

bool segment_view_is_stale(const struct segment_view *view)
{
    ASSERT(view->segment->views > 0);

    return view->segment->state == SEGMENT_STATE_DELETED;
}

/* Return whether to cache the file handle that was opened for @view, a reader's reference to
 * @segment, when that reference is released. */
static bool should_cache_handle(const struct segment *segment, const struct segment_view *view)
{
    if (!view->handle || view->serial != segment->serial) {
        return false;
    }
    if (!view->was_open && !segment->handle && !segment->is_claimed) {
        return true;
    }
    return segment->handle && segment->handle->log_map_bytes < view->handle->log_map_bytes;
}

void segment_log_view_release(struct segment_log *log, struct segment_view *view)
{
    ASSERT(view->serial <= log->serial_last);
    ASSERT(!view->was_open || view->handle);

    struct segment *segment = view->segment;
    ASSERT(segment->views > 0);

    segment->views--;
    if (!view->was_open) {
        ASSERT(segment->views_unopened > 0);
        segment->views_unopened--;
    }
    if (segment->state == SEGMENT_STATE_DELETED) {
        free_if_unused(log, segment);
    } else if (should_cache_handle(segment, view)) {
        file_cache_put(log->files, segment, view->handle);
    }
    segment_handle_release(view->handle);
    *view = (struct segment_view){0};
}

void segment_log_configure(struct segment_log *log,
                           int64_t segment_bytes_max,
                           int64_t segment_age_max_ms,
                           bool use_mmap)
{
    ASSERT(segment_bytes_max >= 0);
    ASSERT(segment_age_max_ms >= 0);

    log->bypass.is_append_compatible = false; /* The running append has the old limits. */
    log->bytes_max =
        segment_bytes_max == 0 ? SEGMENT_BYTES_MAX : MIN(segment_bytes_max, SEGMENT_BYTES_MAX);
    log->age_max_ms = segment_age_max_ms;
    log->use_mmap = use_mmap;
}
