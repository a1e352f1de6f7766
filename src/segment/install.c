/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/install.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "record/batch.h"
#include "record/builder.h"
#include "segment/internal.h"
#include "segment/mirror.h"
#include "segment/remove.h"
#include "segment/state_file.h"
#include "segment/versions.h"

enum { VERSION = 1, HEAD_BYTES = 56, BOUNDARY_BYTES = 36, EPOCH_BYTES = 20, CRC_BYTES = 4 };

/* In install.state, a trailer follows the manifest if the two purge offsets differ. */
enum { TRAILER_BYTES = 8 + CRC_BYTES };

static const uint8_t magic[4] = {'P', 'I', 'N', 'S'};

/* -- The manifest -- */

static size_t epoch_position(uint32_t segment_count, uint32_t index)
{
    return HEAD_BYTES + ((size_t)segment_count + 1) * BOUNDARY_BYTES + (size_t)index * EPOCH_BYTES;
}

/* Return the start of segment @index, which is also the end of the segment before it. */
static struct digest_entry boundary_get(const struct segment_manifest *manifest, uint32_t index)
{
    ASSERT(index <= manifest->segment_count);

    const uint8_t *data = manifest->data.data + HEAD_BYTES + (size_t)index * BOUNDARY_BYTES;
    return (struct digest_entry){.offset = (int64_t)get_le64(data),
                                 .digest = get_le64(data + 8),
                                 .clock_ms = (int64_t)get_le64(data + 16),
                                 .epoch = (int32_t)get_le32(data + 24),
                                 .internal_count = (int64_t)get_le64(data + 28)};
}

static void boundary_put(uint8_t *data, const struct digest_entry *entry, uint64_t digest)
{
    put_le64(data, (uint64_t)entry->offset);
    put_le64(data + 8, digest);
    put_le64(data + 16, (uint64_t)entry->clock_ms);
    put_le32(data + 24, (uint32_t)entry->epoch);
    put_le64(data + 28, (uint64_t)entry->internal_count);
}

static struct segment_epoch epoch_get(const struct segment_manifest *manifest, uint32_t index)
{
    ASSERT(index < manifest->epoch_count);

    const uint8_t *data = manifest->data.data + epoch_position(manifest->segment_count, index);
    return (struct segment_epoch){.epoch = (int32_t)get_le32(data),
                                  .offset_start = (int64_t)get_le64(data + 4),
                                  .internal_count = (int64_t)get_le64(data + 12)};
}

/* Return how many of the leader epochs listed in @manifest start below @offset. */
static uint32_t epochs_below(const struct segment_manifest *manifest, int64_t offset)
{
    uint32_t low = 0;
    for (uint32_t high = manifest->epoch_count; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        bool is_below = epoch_get(manifest, middle).offset_start < offset;
        low = is_below ? middle + 1 : low;
        high = is_below ? high : middle;
    }
    return low;
}

struct epoch_range segment_manifest_epochs(const struct segment_manifest *manifest, int64_t offset)
{
    uint32_t count = epochs_below(manifest, offset + 1);
    if (count > 0) {
        int32_t epoch = epoch_get(manifest, count - 1).epoch;
        return (struct epoch_range){epoch, epoch};
    }
    int32_t max = manifest->epoch_count > 0 ? epoch_get(manifest, 0).epoch : manifest->end.epoch;
    return (struct epoch_range){boundary_get(manifest, 0).epoch, max};
}

static void checksum_put(uint8_t *data, size_t bytes)
{
    size_t checked = bytes - CRC_BYTES;
    put_le32(data + checked, checksum_crc32c(0, (struct bytes){data, checked}));
}

struct bytes_mut segment_manifest_encode(const struct segment_log *log,
                                         int64_t offset_start,
                                         struct record_offset record_start,
                                         int64_t offset_end,
                                         struct bytes suffix)
{
    size_t first = segment_log_index_of(log, offset_start);
    size_t end = segment_log_index_of(log, offset_end);
    ASSERT(end > first && log->rows[end - 1]->info.end.offset == offset_end);

    size_t bytes_max = epoch_position((uint32_t)(end - first), (uint32_t)log->epoch_count) +
                       CRC_BYTES + suffix.count;
    uint8_t *data = io_alloc(log->io, bytes_max, 1);
    if (!data) {
        return (struct bytes_mut){0};
    }
    const struct digest_entry *start = &log->rows[first]->info.start;
    boundary_put(data + HEAD_BYTES, start, start->digest);
    uint32_t count = 0;
    for (size_t index = first; index < end; index++) {
        const struct segment_info *info = &log->rows[index]->info;
        if (index + 1 == end || !segment_has_estimated_end(info)) {
            count++;
            boundary_put(data + HEAD_BYTES + (size_t)count * BOUNDARY_BYTES, &info->end,
                         info->history_digest);
        }
    }
    uint32_t epoch_count = 0;
    for (size_t index = 0; index < log->epoch_count; index++) {
        struct segment_epoch row = log->epochs[index];
        bool ends_before_start =
            index + 1 < log->epoch_count && log->epochs[index + 1].offset_start <= start->offset;
        if (ends_before_start || row.offset_start >= offset_end) {
            continue;
        }
        if (row.offset_start <= start->offset) {
            row = (struct segment_epoch){row.epoch, start->offset, start->internal_count};
        }
        uint8_t *to = data + epoch_position(count, epoch_count++);
        put_le32(to, (uint32_t)row.epoch);
        put_le64(to + 4, (uint64_t)row.offset_start);
        put_le64(to + 12, (uint64_t)row.internal_count);
    }
    memcpy(data, magic, sizeof magic);
    put_le32(data + 4, VERSION);
    put_le32(data + 8, count);
    put_le32(data + 12, epoch_count);
    put_le64(data + 16, (uint64_t)offset_start);
    put_le64(data + 48, (uint64_t)record_start.value);
    size_t bytes = epoch_position(count, epoch_count) + CRC_BYTES;
    ASSERT(bytes + suffix.count <= bytes_max);
    checksum_put(data, bytes);
    if (suffix.count > 0) {
        memcpy(data + bytes, suffix.data, suffix.count);
    }
    return (struct bytes_mut){data, bytes + suffix.count};
}

/* Return whether @manifest, the description of the compacted segments to install, is consistent:
 * the segments' start offsets and the leader epochs must ascend and agree with each other. */
static bool is_consistent(const struct segment_manifest *manifest)
{
    struct digest_entry before = boundary_get(manifest, 0);
    if (before.offset < 0 || before.epoch < (before.offset > 0 ? 1 : -1) || before.clock_ms < 0 ||
        manifest->offset_start < before.offset || manifest->offset_start >= manifest->end.offset) {
        return false;
    }
    bool is_valid = manifest->record_start.value >= 0 && before.internal_count >= 0 &&
                    before.internal_count <= before.offset;
    struct segment_epoch last = {.epoch = before.epoch - 1, .offset_start = before.offset - 1};
    for (uint32_t index = 0; is_valid && index < manifest->epoch_count; index++) {
        struct segment_epoch row = epoch_get(manifest, index);
        is_valid = row.epoch > last.epoch && row.offset_start > last.offset_start &&
                   row.offset_start < manifest->end.offset && row.internal_count >= 0 &&
                   row.internal_count <= row.offset_start;
        last = row;
    }
    for (uint32_t index = 1; is_valid && index <= manifest->segment_count; index++) {
        struct digest_entry end = boundary_get(manifest, index);
        is_valid = end.offset > before.offset && end.clock_ms >= 0 &&
                   end.internal_count >= before.internal_count &&
                   end.internal_count <= end.offset && end.epoch >= before.epoch &&
                   epoch_range_has(segment_manifest_epochs(manifest, end.offset - 1), end.epoch);
        before = end;
    }
    return is_valid;
}

bool segment_manifest_decode(struct bytes data, struct segment_manifest *ret_manifest)
{
    if (!data.data || data.count < HEAD_BYTES || memcmp(data.data, magic, sizeof magic) != 0 ||
        get_le32(data.data + 4) != VERSION) {
        return false;
    }
    struct segment_manifest manifest = {.segment_count = get_le32(data.data + 8),
                                        .epoch_count = get_le32(data.data + 12),
                                        .offset_start = (int64_t)get_le64(data.data + 16),
                                        .cleaned_to = (int64_t)get_le64(data.data + 24),
                                        .purged_to = (int64_t)get_le64(data.data + 32),
                                        .entry_number = get_le64(data.data + 40),
                                        .record_start = {(int64_t)get_le64(data.data + 48)}};
    size_t checked = epoch_position(manifest.segment_count, manifest.epoch_count);
    if (manifest.epoch_count > EPOCH_ROUNDS_MAX || checked + CRC_BYTES > data.count ||
        get_le32(data.data + checked) != checksum_crc32c(0, (struct bytes){data.data, checked})) {
        return false;
    }
    manifest.data = (struct bytes){data.data, checked + CRC_BYTES};
    manifest.start = boundary_get(&manifest, 0);
    manifest.end = boundary_get(&manifest, manifest.segment_count);
    if (!is_consistent(&manifest)) {
        return false;
    }
    *ret_manifest = manifest;
    return true;
}

/* -- Staging -- */

bool segment_install_init(struct segment_install *install,
                          struct segment_log *log,
                          const struct segment_manifest *manifest)
{
    ASSERT(manifest->segment_count > 0);

    *install = (struct segment_install){
        .io = log->io,
        .dir = log->dir,
        .log = log->log,
        .generation = ++log->versions.generation,
        .encoded = io_alloc(log->io, manifest->data.count + TRAILER_BYTES, 1),
        .manifest = *manifest,
        .segments = io_alloc(log->io, manifest->segment_count * sizeof(struct segment *),
                             alignof(struct segment *))};
    if (!install->encoded || !install->segments) {
        return false;
    }
    install->manifest.data.data =
        memcpy(install->encoded, manifest->data.data, manifest->data.count);
    return true;
}

void segment_install_deinit(struct segment_install *install)
{
    if (!install->io) {
        return;
    }
    segment_writer_close(&install->writer);
    for (uint32_t index = 0; install->segments && index < install->manifest.segment_count;
         index++) {
        segment_destroy(install->io, install->segments[index]);
    }
    io_free(install->io, install->segments);
    io_free(install->io, install->encoded);
    *install = (struct segment_install){0};
}

/* Write the .digest index file of a compacted segment being copied from a peer. It stores where
 * each leader epoch starts, then @end: the end offset, with the running hash of the batches as they
 * were before compaction. @epoch_first is the index of the first such epoch in the list that the
 * peer sent (@install->manifest). */
static enum pyr_err history_write(struct segment_install *install,
                                  uint32_t epoch_first,
                                  struct digest_entry end)
{
    const struct digest_entry *start = &install->writer.info->start;
    uint32_t count = install->writer.info->history_count;
    struct digest_entry *rows =
        io_alloc(install->io, count * sizeof *rows, alignof(struct digest_entry));
    if (!rows) {
        return PYR_ERR_NO_MEMORY;
    }
    for (uint32_t index = 0; index + 1 < count; index++) {
        struct segment_epoch row = epoch_get(&install->manifest, epoch_first + index);
        /* If the previous epoch is forgotten, this is the row's own (recovery/recover_epochs.h). */
        int32_t previous =
            row.offset_start == start->offset
                ? start->epoch
                : segment_manifest_epochs(&install->manifest, row.offset_start - 1).max;
        rows[index] = (struct digest_entry){.kind = DIGEST_ENTRY_EPOCH,
                                            .offset = row.offset_start,
                                            .internal_count = row.internal_count,
                                            .epoch = previous,
                                            .batch_epoch = row.epoch};
    }
    end.kind = DIGEST_ENTRY_END;
    end.batch_epoch = end.epoch;
    rows[count - 1] = end;
    enum pyr_err err = segment_writer_history(&install->writer, rows, count, nullptr);
    io_free(install->io, rows);
    return err;
}

/* Create the files of the first segment that is not sealed, unless they exist already. */
static enum pyr_err segment_begin(struct segment_install *install)
{
    ASSERT(install->sealed_count < install->manifest.segment_count);

    struct segment **segment = &install->segments[install->sealed_count];
    if (*segment) {
        return PYR_OK;
    }
    ASSERT(!install->writer.info); /* The previous segment is closed. */
    struct digest_entry start = boundary_get(&install->manifest, install->sealed_count);
    struct digest_entry end = boundary_get(&install->manifest, install->sealed_count + 1);
    uint32_t epoch_first = epochs_below(&install->manifest, start.offset);
    uint32_t epoch_end = epochs_below(&install->manifest, end.offset);
    if (epoch_first < epoch_end &&
        epoch_get(&install->manifest, epoch_first).epoch <= start.epoch) {
        epoch_first++; /* The first row's epoch has begun before this segment. */
    }
    struct segment_info info = segment_info_after(&install->log, &start, start.clock_ms);
    info.is_cleaned = true;
    info.generation = install->generation;
    info.history_digest = end.digest;
    info.history_count = epoch_end - epoch_first + 1;
    info.entry_count = info.history_count + 1;
    *segment = segment_create(install->io, &info, SEGMENT_STATE_CLEANED);
    if (!*segment) {
        return PYR_ERR_NO_MEMORY;
    }
    TRY(segment_writer_open(&install->writer, install->io, install->dir, SEGMENT_SUFFIX_CLEANED,
                            &(*segment)->info, nullptr));
    install->writer.writes_log = true;
    TRY(segment_writer_create_files(&install->writer, nullptr));
    return history_write(install, epoch_first, end);
}

/* Seal and sync the segments that end at or below @offset. */
static enum pyr_err seal_below(struct segment_install *install, int64_t offset)
{
    while (install->sealed_count < install->manifest.segment_count) {
        struct digest_entry end = boundary_get(&install->manifest, install->sealed_count + 1);
        if (end.offset > offset) {
            break;
        }
        TRY(segment_begin(install));
        ASSERT(install->writer.info == &install->segments[install->sealed_count]->info);
        ASSERT(install->writer.info->end.offset <= end.offset); /* SEG-7 */
        TRY(segment_writer_pad(&install->writer, end.offset, end.internal_count, nullptr));
        struct segment_info *info = install->writer.info;
        info->end.offset = end.offset;
        info->end.epoch = end.epoch;
        info->end.clock_ms = end.clock_ms;
        TRY(segment_writer_seal(&install->writer, nullptr));
        if (!MUTANT(install_without_sync)) { /* SEG-17 */
            TRY(segment_writer_sync(&install->writer, nullptr));
        }
        segment_writer_close(&install->writer);
        install->writer = (struct segment_writer){0};
        install->sealed_count++;
    }
    return PYR_OK;
}

/* Return whether the internal entries between @first and @second fit between their offsets. */
static bool may_follow(const struct digest_entry *first, const struct digest_entry *second)
{
    int64_t internal_count = second->internal_count - first->internal_count;

    return internal_count >= 0 && internal_count <= second->offset - first->offset;
}

/* Write the first batch of *@batches to the new segment files, and advance *@batches past it.
 * *@internal_count is a running count of the log's control entries, which consumers never see; any
 * in this batch are added to it. */
static enum pyr_err batch_write(struct segment_install *install,
                                struct bytes *batches,
                                int64_t *internal_count)
{
    const struct segment_manifest *manifest = &install->manifest;
    struct segment_batch batch;
    struct batch_header header;
    const char *why = segment_batch_peek(batches->data, (int64_t)batches->count, &batch);
    if (why || batch_read_verified(*batches, &header, nullptr) != PYR_OK ||
        batch_is_lost(&header) || batch.offset_end > manifest->end.offset) {
        return PYR_ERR_CORRUPT;
    }
    const struct bytes data = {batches->data, header.bytes};
    *batches = bytes_after(*batches, header.bytes);
    int64_t internal_before = *internal_count;
    *internal_count += batch_internal_count(data.data);
    if (*internal_count > internal_before) {
        return PYR_OK;
    }
    TRY(seal_below(install, batch.offset_base));
    TRY(segment_begin(install));
    const struct digest_entry end = boundary_get(manifest, install->sealed_count + 1);
    bool has_right_epoch =
        epoch_range_has(segment_manifest_epochs(manifest, batch.offset_base), batch.epoch) &&
        batch.epoch >= install->writer.info->end.epoch && batch.epoch <= end.epoch;
    const struct digest_entry before = {.offset = batch.offset_base,
                                        .internal_count = internal_before};
    const struct digest_entry after = {.offset = batch.offset_end,
                                       .internal_count = *internal_count};
    bool fits = may_follow(&install->writer.info->end, &before) && may_follow(&after, &end);
    if (!has_right_epoch || !fits) {
        /* The empty batch for a gap can span two local segments, and its source had to guess its
         * epoch and the order of the gap's internal entries. Readers do not need it. */
        return header.record_count == 0 ? PYR_OK : PYR_ERR_CORRUPT;
    }
    TRY(segment_writer_pad(&install->writer, batch.offset_base, internal_before, nullptr));
    return segment_writer_add(&install->writer, data, end.clock_ms, &batch, &why, nullptr);
}

enum pyr_err segment_install_write(struct segment_install *install,
                                   struct bytes batches,
                                   int64_t internal_count,
                                   int64_t offset_next)
{
    while (batches.count > 0) {
        TRY(batch_write(install, &batches, &internal_count));
    }
    /* Flush before returning, because the writer may still point into the caller's @batches. */
    if (install->writer.info) {
        TRY(segment_writer_flush(&install->writer, nullptr));
    }
    return seal_below(install, offset_next);
}

/* Make @boundary the start of a new segment with @index. Returns false if out of memory. */
static bool boundary_insert(struct segment_install *install,
                            uint32_t index,
                            const struct digest_entry *boundary)
{
    ASSERT(index > install->sealed_count && index <= install->manifest.segment_count);
    ASSERT(!install->segments[index - 1]); /* Only segments without files move. */

    struct segment_manifest *manifest = &install->manifest;
    size_t bytes = manifest->data.count + BOUNDARY_BYTES;
    size_t position = HEAD_BYTES + (size_t)index * BOUNDARY_BYTES;
    uint32_t count = manifest->segment_count + 1;

    uint8_t *encoded = io_alloc(install->io, bytes + TRAILER_BYTES, 1);
    struct segment **segments =
        io_alloc(install->io, count * sizeof(struct segment *), alignof(struct segment *));
    if (!encoded || !segments) {
        io_free(install->io, encoded);
        io_free(install->io, segments);
        return false;
    }
    memcpy(encoded, install->encoded, position);
    boundary_put(encoded + position, boundary, boundary->digest);
    memcpy(encoded + position + BOUNDARY_BYTES, install->encoded + position,
           manifest->data.count - position);
    put_le32(encoded + 8, count);
    memcpy(segments, install->segments, index * sizeof(struct segment *));

    io_free(install->io, install->encoded);
    io_free(install->io, install->segments);
    install->encoded = encoded;
    install->segments = segments;
    manifest->data = (struct bytes){encoded, bytes};
    manifest->segment_count = count;
    return true;
}

bool segment_install_split(struct segment_install *install, struct digest_entry boundary)
{
    const struct segment_manifest *manifest = &install->manifest;

    for (uint32_t index = install->sealed_count; index < manifest->segment_count; index++) {
        const struct digest_entry start = boundary_get(manifest, index);
        const struct digest_entry end = boundary_get(manifest, index + 1);
        bool is_inside = boundary.offset > start.offset && boundary.offset < end.offset;
        if (!is_inside || install->segments[index]) {
            continue;
        }
        bool fits = boundary.clock_ms >= 0 && boundary.internal_count >= start.internal_count &&
                    boundary.internal_count <= MIN(end.internal_count, boundary.offset);
        const struct epoch_range epochs = segment_manifest_epochs(manifest, boundary.offset - 1);
        if (epochs.min == epochs.max) {
            boundary.epoch = epochs.min;
        }
        bool has_valid_epoch =
            boundary.epoch >= start.epoch && boundary.epoch <= MIN(end.epoch, epochs.max);
        return fits && has_valid_epoch && boundary_insert(install, index + 1, &boundary);
    }
    return true;
}

void segment_install_discard(struct segment_install *install)
{
    segment_writer_close(&install->writer);
    for (uint32_t index = 0; install->segments && index < install->manifest.segment_count;
         index++) {
        if (install->segments[index]) {
            int64_t base = install->segments[index]->info.identity.offset_base;
            IGNORE_ERROR(segment_files_remove(install->io, install->dir, base,
                                              SEGMENT_SUFFIX_CLEANED, nullptr),
                         "recovery removes the files");
        }
    }
}

/* -- Switching -- */

enum pyr_err segment_install_commit(struct segment_install *install)
{
    const struct segment_manifest *manifest = &install->manifest;
    ASSERT(install->sealed_count == manifest->segment_count); /* SEG-17 */

    put_le64(install->encoded + 24, (uint64_t)manifest->cleaned_to);
    put_le64(install->encoded + 32, (uint64_t)manifest->purged_to);
    put_le64(install->encoded + 40, manifest->entry_number);
    checksum_put(install->encoded, manifest->data.count);
    struct bytes state = manifest->data;
    if (manifest->tombstones_purged_to < manifest->purged_to && !MUTANT(install_forgets_markers)) {
        put_le64(install->encoded + state.count, (uint64_t)manifest->tombstones_purged_to);
        state.count += TRAILER_BYTES;
        checksum_put(install->encoded, state.count);
    }
    TRY(io_dir_sync(install->io, install->dir, nullptr));
    return state_file_write(install->io, install->dir, SEGMENT_INSTALL_FILE_NAME, state, nullptr);
}

enum pyr_err segment_install_rename(struct io *io,
                                    const char *dir,
                                    const struct segment_manifest *manifest,
                                    struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < manifest->segment_count; index++) {
        TRY(segment_files_rename(io, dir, boundary_get(manifest, index).offset,
                                 SEGMENT_SUFFIX_CLEANED, SEGMENT_SUFFIX_NONE, reterr));
    }
    return PYR_OK;
}

enum pyr_err segment_install_plan(const struct segment_install *install,
                                  struct segment_log *log,
                                  struct pyr_error *reterr)
{
    const struct segment_manifest *manifest = &install->manifest;
    int64_t end = manifest->end.offset;
    TRY(segment_job_check(log, SEGMENT_JOB_INSTALL, reterr));
    if (!segment_log_is_idle(log)) {
        return err_set(reterr, PYR_ERR_BUSY, "a read has yet to open its files in '%s'", log->dir);
    }
    bool replaces_all = segment_log_end(log).offset < end;
    uint32_t epochs_more = replaces_all && manifest->epoch_count > log->epoch_count
                               ? manifest->epoch_count - (uint32_t)log->epoch_count
                               : 0;
    if (segment_log_reserve(log, manifest->segment_count) != PYR_OK ||
        segment_versions_reserve(log, manifest->segment_count) != PYR_OK ||
        (epochs_more > 0 && segment_log_reserve_epochs(log, epochs_more) != PYR_OK)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for segments of '%s'", log->dir);
    }
    segment_job_begin(log, SEGMENT_JOB_INSTALL);
    return PYR_OK;
}

void segment_install_apply(struct segment_install *install,
                           struct segment_log *log,
                           bool is_renamed)
{
    const struct segment_manifest *manifest = &install->manifest;
    int64_t end = manifest->end.offset;
    bool replaces_all = segment_log_end(log).offset < end;
    segment_job_end(log, SEGMENT_JOB_INSTALL);
    if (!is_renamed) {
        log->has_failed = true; /* SEG-6: only recovery can finish the install. */
        return;
    }
    ASSERT(install->sealed_count == manifest->segment_count); /* SEG-17 */
    segment_log_drop(log, 0, segment_log_index_of(log, end));
    ASSERT(log->count == 0 || log->rows[0]->info.identity.offset_base == end); /* SEG-7 */
    ASSERT(log->count + manifest->segment_count <= log->capacity);
    memmove(log->rows + manifest->segment_count, log->rows, log->count * sizeof(struct segment *));
    log->count += manifest->segment_count;
    for (uint32_t index = 0; index < manifest->segment_count; index++) {
        log->rows[index] = install->segments[index];
        log->rows[index]->serial = ++log->serial_last;
        install->segments[index] = nullptr;
        segment_versions_note(log, &log->rows[index]->info);
    }
    log->rewritten_serial = log->serial_last; /* The copy may lack markers of the old segments. */
    if (replaces_all) {
        log->epoch_count = 0;
        for (uint32_t index = 0; index < manifest->epoch_count; index++) {
            segment_log_add_epoch(log, epoch_get(manifest, index));
        }
    }
    log->epochs_dirty = true;
    log->cleaned_end = end;
    log->mirror.has_new_copies = true;
    segment_mirror_request_check(log, 0, INT64_MAX);
    /* Forget any old segments that were awaiting deletion since the log was last emptied:
     * segment_install_finish deletes their files too. */
    log->pre_reset_count = 0;
    if (log->synced.offset <= end) {
        log->synced = segment_end_of(&log->rows[manifest->segment_count - 1]->info);
    }
}

/* Delete the files of the old segments that are replaced by the copied segments listed in
 * @manifest: those that start below its end offset and are not in the list. */
static enum pyr_err old_segments_remove(struct io *io,
                                        const char *dir,
                                        const struct segment_manifest *manifest,
                                        struct pyr_error *reterr)
{
    struct io_entries entries = {0};
    TRY(io_dir_list(io, dir, &entries, reterr));
    enum pyr_err err = PYR_OK;
    uint32_t next = 0; /* Index into the new segments; only grows, as file names are sorted. */
    for (size_t index = 0; err == PYR_OK && index < entries.count; index++) {
        int64_t base = 0;
        enum segment_kind kind;
        enum segment_suffix suffix;
        if (!segment_name_parse(entries.rows[index].name, &base, &kind, &suffix) ||
            base >= manifest->end.offset) {
            continue;
        }
        while (boundary_get(manifest, next).offset < base) {
            next++;
        }
        if (boundary_get(manifest, next).offset != base) {
            err = segment_files_remove(io, dir, base, SEGMENT_SUFFIX_NONE, reterr);
        }
    }
    io_entries_free(io, &entries);
    return err;
}

static enum pyr_err replace_segments(struct io *io,
                                     const char *dir,
                                     struct bytes state,
                                     struct segment_manifest *ret_manifest,
                                     struct pyr_error *reterr)
{
    if (!segment_manifest_decode(state, ret_manifest)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%s' is damaged; cannot finish installing segments from another replica",
                       dir, SEGMENT_INSTALL_FILE_NAME);
    }
    struct bytes trailer = bytes_after(state, ret_manifest->data.count);
    ret_manifest->tombstones_purged_to =
        trailer.count == TRAILER_BYTES ? (int64_t)get_le64(trailer.data) : ret_manifest->purged_to;
    TRY(segment_install_rename(io, dir, ret_manifest, reterr));
    TRY(old_segments_remove(io, dir, ret_manifest, reterr));
    return io_dir_sync(io, dir, reterr);
}

enum pyr_err segment_install_finish(struct io *io,
                                    const char *dir,
                                    struct segment_manifest *ret_manifest,
                                    struct pyr_error *reterr)
{
    struct bytes_mut data = {0};
    TRY(state_file_read(io, dir, SEGMENT_INSTALL_FILE_NAME, INT64_MAX, &data, reterr));
    enum pyr_err err =
        replace_segments(io, dir, (struct bytes){data.data, data.count}, ret_manifest, reterr);
    io_free(io, data.data);
    ret_manifest->data = (struct bytes){0};
    return err;
}

enum pyr_err segment_install_forget(struct io *io, const char *dir, struct pyr_error *reterr)
{
    TRY(state_file_remove(io, dir, SEGMENT_INSTALL_FILE_NAME, reterr));
    return io_dir_commit(io, dir, reterr);
}
