/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/reconstruct.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "record/batch.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"
#include "segment/remove.h"
#include "segment/versions.h"
#include "segment/writer.h"

struct segment_outline segment_outline_of(struct io *io,
                                          const char *dir,
                                          const struct segment_info *info,
                                          const struct segment_epoch *epochs,
                                          size_t epoch_count)
{
    struct segment_outline outline = {.io = io,
                                      .dir = dir,
                                      .log = info->identity.log,
                                      .start = info->start,
                                      .end = info->end,
                                      .epochs = epochs,
                                      .epoch_count = epoch_count};

    outline.end.digest = info->history_digest;
    outline.is_compacted = segment_is_compacted(info);
    outline.generation = info->generation;
    return outline;
}

struct epoch_range segment_outline_epochs(const struct segment_outline *outline, int64_t offset)
{
    if (outline->epoch_count == 0) {
        return (struct epoch_range){outline->start.epoch, outline->end.epoch};
    }
    if (offset < outline->epochs[0].offset_start) {
        return (struct epoch_range){outline->start.epoch,
                                    MIN(outline->epochs[0].epoch, outline->end.epoch)};
    }
    int32_t epoch = outline->start.epoch;
    size_t low = 0;
    size_t high = outline->epoch_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (outline->epochs[middle].offset_start <= offset) {
            epoch = MAX(outline->epochs[middle].epoch, epoch);
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return (struct epoch_range){epoch, epoch};
}

/* -- Writing the files -- */

bool segment_outline_epoch_entry(const struct segment_outline *outline,
                                 size_t row,
                                 struct digest_entry *ret_entry)
{
    ASSERT(row < outline->epoch_count);

    const struct segment_epoch *epoch = &outline->epochs[row];
    if (epoch->epoch <= outline->start.epoch || epoch->epoch > outline->end.epoch) {
        return false;
    }
    /* The running hash there is unknown, and stays 0. */
    *ret_entry = (struct digest_entry){.offset = MAX(epoch->offset_start, outline->start.offset),
                                       .timestamp_max = INT64_MIN,
                                       .clock_ms = outline->start.clock_ms,
                                       .internal_count = epoch->internal_count,
                                       .epoch = outline->start.epoch,
                                       .batch_epoch = epoch->epoch,
                                       .kind = DIGEST_ENTRY_EPOCH};
    if (row > 0) {
        ret_entry->epoch = MAX(outline->epochs[row - 1].epoch, outline->start.epoch);
    } else if (epoch->offset_start > outline->start.offset) {
        /* The previous epoch is forgotten (recovery/recover_epochs.h). */
        ret_entry->epoch = epoch->epoch;
    }
    return true;
}

/* Write the entries of the epochs that start in the segment from @slot on, and return the next slot
 * in *@slot. */
static enum pyr_err write_epochs(const struct segment_outline *outline,
                                 struct segment_writer *writer,
                                 uint32_t *slot,
                                 struct pyr_error *reterr)
{
    for (size_t row = 0; row < outline->epoch_count; row++) {
        struct digest_entry entry;
        if (!segment_outline_epoch_entry(outline, row, &entry)) {
            continue;
        }
        TRY(segment_writer_entry(writer, *slot, &entry, reterr));
        (*slot)++;
    }
    return PYR_OK;
}

void segment_outline_reserve_history(const struct segment_outline *outline,
                                     struct segment_info *info)
{
    struct digest_entry entry;
    ASSERT(info->entry_count == 1 && info->end.position == 0);

    info->is_cleaned = true;
    info->history_digest = outline->end.digest;
    info->history_count = 1;
    for (size_t row = 0; row < outline->epoch_count; row++) {
        if (segment_outline_epoch_entry(outline, row, &entry)) {
            info->history_count++;
        }
    }
    info->entry_count = info->history_count + 1;
}

enum pyr_err segment_outline_write_history(const struct segment_outline *outline,
                                           struct segment_writer *writer,
                                           struct pyr_error *reterr)
{
    struct digest_entry end = outline->end;
    uint32_t slot = 0;

    end.kind = DIGEST_ENTRY_END;
    end.position = 0;
    TRY(write_epochs(outline, writer, &slot, reterr));
    ASSERT(slot + 1 == writer->info->history_count);
    return segment_writer_entry(writer, slot, &end, reterr);
}

/* Close @writer, whose work has ended with @err, and rename its files into place. */
static enum pyr_err commit_files(struct segment_writer *writer,
                                 enum pyr_err err,
                                 struct pyr_error *reterr)
{
    int64_t base = writer->info->identity.offset_base;
    ASSERT(writer->suffix == SEGMENT_SUFFIX_CLEANED);

    if (err == PYR_OK) {
        err = segment_writer_seal(writer, reterr);
    }
    if (err == PYR_OK) {
        err = segment_writer_sync(writer, reterr);
    }
    segment_writer_close(writer);
    if (err != PYR_OK) {
        IGNORE_ERROR(
            segment_files_remove(writer->io, writer->dir, base, SEGMENT_SUFFIX_CLEANED, nullptr),
            "recovery removes the files");
        return err;
    }
    /* After a crash between the renames, recovery finds the old damage and starts over. */
    TRY(segment_files_rename(writer->io, writer->dir, base, SEGMENT_SUFFIX_CLEANED,
                             SEGMENT_SUFFIX_NONE, reterr));
    return io_dir_sync(writer->io, writer->dir, reterr);
}

/* -- The index of a compacted segment -- */

/* Prepare a scan from outline->start on, which allows holes in the offsets. */
static struct segment_rebuild scan_of(const struct segment_outline *outline)
{
    struct segment_rebuild scan = {
        .io = outline->io,
        .dir = outline->dir,
        .info = segment_info_after(&outline->log, &outline->start, outline->start.clock_ms)};

    scan.info.is_cleaned = true;
    scan.info.generation = outline->generation;
    return scan;
}

static enum pyr_err write_compacted_index(const struct segment_outline *outline,
                                          struct segment_rebuild *scan,
                                          struct segment_writer *writer,
                                          struct pyr_error *reterr)
{
    struct digest_entry *end = &scan->info.end;

    TRY(segment_writer_create_files(writer, reterr));
    TRY(segment_outline_write_history(outline, writer, reterr));
    TRY(segment_scan(scan, writer, reterr));

    /* Compaction keeps the number of internal entries, so a different one shows missing batches. */
    if (end->offset > outline->end.offset || end->epoch > outline->end.epoch ||
        end->internal_count != outline->end.internal_count) { /* SEG-21 */
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".log' does not end where the next segment begins",
                       outline->dir, outline->start.offset);
    }
    end->offset = outline->end.offset;
    end->epoch = outline->end.epoch;
    end->clock_ms = outline->end.clock_ms;
    return PYR_OK;
}

enum pyr_err segment_reconstruct_index(const struct segment_outline *outline,
                                       struct segment_info *ret_info,
                                       struct pyr_error *reterr)
{
    ASSERT(outline->end.offset > outline->start.offset);

    const struct segment_file_name name = {outline->dir, outline->start.offset, SEGMENT_KIND_LOG};
    struct segment_rebuild scan = scan_of(outline);
    struct segment_writer writer = {0};
    struct io_file *log = nullptr;

    scan.clock_ms = outline->end.clock_ms;
    segment_outline_reserve_history(outline, &scan.info);
    if (!outline->is_compacted) {
        scan.info.start.kind |= DIGEST_ENTRY_LOST;
    }

    TRY(segment_file_open(outline->io, &name, IO_OPEN_READ | IO_OPEN_WRITE, &log, reterr));
    enum pyr_err err = segment_writer_open(&writer, outline->io, outline->dir,
                                           SEGMENT_SUFFIX_CLEANED, &scan.info, reterr);
    if (err == PYR_OK) {
        segment_writer_set_file(&writer, SEGMENT_KIND_LOG, log);
        err = write_compacted_index(outline, &scan, &writer, reterr);
        err = commit_files(&writer, err, reterr);
    }
    io_close(outline->io, log);
    TRY(err);
    ASSERT(scan.info.end.offset == outline->end.offset);                 /* SEG-21 */
    ASSERT(scan.info.end.internal_count == outline->end.internal_count); /* SEG-21 */
    ASSERT(scan.info.history_digest == outline->end.digest);             /* SEG-7 */
    *ret_info = scan.info;
    return PYR_OK;
}

/* -- Lost segments -- */

static enum pyr_err remove_indexes(struct io *io,
                                   const char *dir,
                                   int64_t offset_base,
                                   struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];

    for (enum segment_kind kind = SEGMENT_KIND_INDEX; kind < SEGMENT_KIND_COUNT; kind++) {
        segment_path(path, dir, offset_base, kind, SEGMENT_SUFFIX_NONE);
        int errnum = io_remove(io, path);
        TRY(err_check_errno(reterr, errnum == ENOENT ? 0 : errnum, "remove '%s'", path));
    }
    return PYR_OK;
}

enum pyr_err segment_set_aside(struct io *io,
                               const char *dir,
                               int64_t offset_base,
                               struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    segment_log_path(path, dir, offset_base);
    if (io_stat(io, path, &stat) != ENOENT) {
        TRY(segment_quarantine(io, dir, strrchr(path, '/') + 1, reterr));
    }
    return remove_indexes(io, dir, offset_base, reterr);
}

/* Shorten @outline to the offsets that fit into one segment. */
static void limit_to_one_segment(struct segment_outline *outline)
{
    const struct digest_entry *start = &outline->start;
    struct digest_entry *end = &outline->end;

    if (end->offset - start->offset <= INT32_MAX) {
        return;
    }
    /* Where the internal entries were is unknown. Only their number matters for later offsets. */
    end->offset = start->offset + INT32_MAX;
    end->internal_count = MIN(end->internal_count, start->internal_count + INT32_MAX);
    end->epoch = segment_outline_epochs(outline, end->offset - 1).min;
}

enum pyr_err segment_reconstruct_lost(const struct segment_outline *outline,
                                      struct segment_info *ret_info,
                                      struct pyr_error *reterr)
{
    ASSERT(outline->end.offset > outline->start.offset);

    struct segment_outline lost = *outline;
    struct segment_info info = segment_info_after(&lost.log, &lost.start, lost.start.clock_ms);
    struct segment_writer writer = {0};

    limit_to_one_segment(&lost);
    info.start.kind |= DIGEST_ENTRY_LOST;
    info.generation = lost.generation;
    info.history_digest = lost.end.digest;
    info.end = (struct digest_entry){
        .offset = lost.end.offset,
        .digest = lost.end.digest,
        .timestamp_max = lost.end.clock_ms, /* A lookup by time must not pass the gap. */
        .clock_ms = lost.end.clock_ms,
        .internal_count = lost.end.internal_count,
        .position = BATCH_HEADER_BYTES,
        .epoch = lost.end.epoch,
        .abort_count = 1, /* The segment may have had an abort marker, which no search may miss. */
    };
    TRY(segment_set_aside(lost.io, lost.dir, lost.start.offset, reterr));
    TRY(segment_writer_open(&writer, lost.io, lost.dir, SEGMENT_SUFFIX_CLEANED, &info, reterr));
    writer.writes_log = true;
    enum pyr_err err = segment_writer_create_files(&writer, reterr);
    if (err == PYR_OK) {
        err = write_epochs(&lost, &writer, &info.entry_count, reterr);
    }
    writer.entry_first = info.entry_count;
    TRY(commit_files(&writer, err, reterr));
    ASSERT(segment_is_lost(&info));
    ASSERT(info.end.offset == outline->end.offset || segment_has_estimated_end(&info)); /* SEG-21 */
    *ret_info = info;
    return PYR_OK;
}

/* -- Recovery -- */

enum pyr_err segment_find_boundary(const struct segment_log *log,
                                   const struct recovery_point *point,
                                   int64_t offset,
                                   struct digest_entry *ret_boundary,
                                   struct pyr_error *reterr)
{
    const struct segment_identity identity = {log->log, offset};
    enum segment_status status;
    struct segment_info info;
    ASSERT(offset >= 0);

    if (offset == 0) {
        *ret_boundary = (struct digest_entry){.digest = SEGMENT_DIGEST_FIRST, .epoch = -1};
        return PYR_OK;
    }
    for (size_t index = 0; index < COUNT_OF(point->boundaries); index++) {
        if (point->boundaries[index].offset == offset) {
            *ret_boundary = point->boundaries[index];
            return PYR_OK;
        }
    }
    TRY(segment_probe(log->io, log->dir, &identity, &status, &info, reterr));
    if (!(info.start.kind & DIGEST_ENTRY_START)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "'%s/%020" PRId64 ".digest' is missing or damaged, and there is no previous "
                       "segment to rebuild it from",
                       log->dir, offset);
    }
    *ret_boundary = info.start;
    return PYR_OK;
}

/* Check all entries of the index of @info. Returns PYR_ERR_CORRUPT if one is damaged. */
static enum pyr_err check_digest_entries(const struct segment_log *log,
                                         const struct segment_info *info,
                                         struct pyr_error *reterr)
{
    const struct segment_file_name name = {log->dir, info->identity.offset_base,
                                           SEGMENT_KIND_DIGEST};
    struct io_file *file = nullptr;
    struct digest_entry entry;

    TRY(segment_file_open(log->io, &name, IO_OPEN_READ, &file, reterr));
    int errnum = file ? 0 : ENOMSG;
    for (uint32_t slot = 0; slot < info->entry_count && errnum == 0; slot++) {
        errnum = digest_entry_read(log->io, file, &info->identity, slot, &entry);
    }
    io_close(log->io, file);
    if (errnum == ENOMSG) {
        return PYR_ERR_CORRUPT;
    }
    return err_check_errno(reterr, errnum, "cannot read a .digest file in '%s'", log->dir);
}

/* Check what opening the segment @info needs from its index, for which segment_probe() has returned
 * @status. Returns PYR_ERR_CORRUPT if any of that is damaged. */
static enum pyr_err check_index(const struct segment_log *log,
                                const struct segment_info *info,
                                enum segment_status status,
                                struct pyr_error *reterr)
{
    if (!(info->end.kind & DIGEST_ENTRY_END)) {
        return PYR_ERR_CORRUPT;
    }
    /* An uncompacted segment is rebuilt from its batches whenever that turns out to be needed. */
    if (!info->is_cleaned || status == SEGMENT_STATUS_GOOD) {
        return PYR_OK;
    }
    return check_digest_entries(log, info, reterr);
}

/* Complete @outline, which has only the offset of its end, from the results of @scan. Rebuild the
 * segment's index, unless the batches are the original ones: the caller does that as usual. */
static enum pyr_err reconstruct_scanned(const struct segment_log *log,
                                        const struct recovery_point *point,
                                        struct segment_outline *outline,
                                        const struct segment_rebuild *scan,
                                        struct pyr_error *reterr)
{
    const struct digest_entry *found = &scan->info.end;
    int64_t offset_next = outline->end.offset;
    struct segment_info info;

    /* The records up to the next segment are missing. Version 0.4.0 may have compacted them away
     * without leaving an empty batch, but nothing proves that. */
    if (found->offset < offset_next) {
        outline->end.offset = found->offset;
        return PYR_OK;
    }
    enum pyr_err err = segment_find_boundary(log, point, offset_next, &outline->end, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        /* The next index is damaged too, and will be rebuilt to continue this one. */
        outline->end = *found;
        outline->end.offset = offset_next;
        /* A placeholder at the end can stand for the first batch of a later epoch. */
        outline->end.epoch =
            MAX(segment_outline_epochs(outline, offset_next - 1).min, found->epoch);
    } else {
        TRY(err);
    }
    if (!outline->is_compacted && found->digest == outline->end.digest) {
        return PYR_OK;
    }
    if (!point->is_only_copy) { /* A peer's copy is better than batches without a hash. */
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/%020" PRId64 ".log' cannot be verified",
                       log->dir, outline->start.offset);
    }
    return segment_reconstruct_index(outline, &info, reterr);
}

enum pyr_err segment_accept_original(const struct segment_log *log,
                                     int64_t offset_base,
                                     struct pyr_error *reterr)
{
    const struct segment_identity identity = {log->log, offset_base};
    enum segment_status status;
    struct segment_info seen;

    TRY(segment_probe(log->io, log->dir, &identity, &status, &seen, reterr));
    bool fits_log = status == SEGMENT_STATUS_GOOD || status == SEGMENT_STATUS_INDEX_BAD;
    if (fits_log || !segment_is_reconstructed(&seen)) {
        return PYR_OK;
    }
    const struct segment_outline outline = {.io = log->io,
                                            .dir = log->dir,
                                            .log = log->log,
                                            .start = seen.start};
    struct segment_rebuild scan = scan_of(&outline);
    enum pyr_err err = segment_scan(&scan, nullptr, reterr);
    if (err != PYR_OK || scan.file_bytes == 0) {
        return err == PYR_ERR_CORRUPT ? PYR_OK : err;
    }
    return remove_indexes(log->io, log->dir, offset_base, reterr);
}

enum pyr_err segment_reconstruct_sealed(const struct segment_log *log,
                                        const struct recovery_point *point,
                                        const struct digest_entry *start,
                                        int64_t *offset_end,
                                        struct pyr_error *reterr)
{
    const struct segment_identity identity = {log->log, start->offset};
    enum segment_status status;
    struct segment_info seen;
    int64_t offset_next = *offset_end;
    ASSERT(*offset_end > start->offset);

    TRY(segment_probe(log->io, log->dir, &identity, &status, &seen, reterr));
    if (seen.end.kind & DIGEST_ENTRY_END) {
        *offset_end = MIN(seen.end.offset, point->offset_end);
    }
    enum pyr_err err = check_index(log, &seen, status, reterr);
    TRY(err == PYR_ERR_CORRUPT ? PYR_OK : err);
    bool is_index_valid = err == PYR_OK;
    bool fits_log = status == SEGMENT_STATUS_GOOD || status == SEGMENT_STATUS_INDEX_BAD;
    bool may_be_stale = !fits_log && point->is_only_copy;
    if (is_index_valid && !may_be_stale) {
        return PYR_OK;
    }

    struct segment_outline outline = {.io = log->io,
                                      .dir = log->dir,
                                      .log = log->log,
                                      .start = *start,
                                      .end.offset = *offset_end,
                                      .epochs = point->epochs,
                                      .epoch_count = point->epoch_count};
    struct segment_rebuild scan = scan_of(&outline);
    err = segment_scan(&scan, nullptr, reterr);
    if (err != PYR_OK) {
        return err == PYR_ERR_CORRUPT ? PYR_OK : err;
    }
    /* A valid index is from before a compaction if a smaller .log has all of its offsets. */
    const struct digest_entry *found = &scan.info.end;
    bool has_shrunk = scan.has_holes && found->position < seen.end.position &&
                      found->offset >= *offset_end && found->offset <= offset_next;
    if (is_index_valid && !has_shrunk) {
        return PYR_OK;
    }
    if (is_index_valid) {
        outline.end.offset = found->offset; /* Compaction may have merged later segments into it. */
    }
    outline.is_compacted = segment_is_compacted(&seen) || scan.has_holes;
    outline.generation = segment_versions_generation(log, start->offset, outline.end.offset);
    TRY(reconstruct_scanned(log, point, &outline, &scan, reterr));
    if (outline.end.offset > start->offset) {
        *offset_end = outline.end.offset;
    }
    return PYR_OK;
}
