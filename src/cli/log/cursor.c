/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/log/cursor.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "io/by_path.h"
#include "io/io.h"
#include "segment/chain.h"

#define FAULT(cursor, ...) ((void)snprintf((cursor)->fault, sizeof(cursor)->fault, __VA_ARGS__))

static void file_unmap(struct io *io, struct cursor_file *file)
{
    if (file->data.data) {
        io_unmap(io, file->data.data, file->data.count);
    }
    *file = (struct cursor_file){0};
}

/* Replace the mapping in @file with one of @path. */
static enum pyr_err file_map(struct io *io,
                             const char *path,
                             struct cursor_file *file,
                             struct pyr_error *reterr)
{
    struct io_file *handle = NULL;
    int64_t bytes = 0;
    file_unmap(io, file);
    int error = io_open(io, path, IO_OPEN_READ, &handle);
    if (error == 0) {
        error = io_bytes(io, handle, &bytes);
    }
    if (error == 0 && bytes > 0) {
        error = io_map(io, handle, (size_t)bytes, &file->data.data);
    }
    io_close(io, handle);
    TRY(err_check_errno(reterr, error, "read '%s'", path));
    file->data.count = (size_t)bytes;
    (void)snprintf(file->path, sizeof file->path, "%s", path);
    return PYR_OK;
}

static enum pyr_err segment_map(const struct cursor *cursor,
                                int64_t base,
                                enum segment_kind kind,
                                struct cursor_file *file,
                                struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    if (!segment_path(path, cursor->directory, base, kind, SEGMENT_SUFFIX_NONE)) {
        return err_set(reterr, PYR_ERR_INVALID, "path '%s' is too long", cursor->directory);
    }
    return file_map(cursor->offline->io, path, file, reterr);
}

/* Decode the batch at @position of @data, the contents of cursor->file or a part of it. */
static bool batch_decode(const struct cursor *cursor,
                         struct bytes data,
                         size_t position,
                         struct cursor_batch *ret_batch)
{
    struct segment_batch batch;
    if (position >= data.count ||
        segment_batch_peek(data.data + position, (int64_t)(data.count - position), &batch)) {
        return false;
    }
    struct bytes checked = {data.data + position + BATCH_ATTRIBUTES_POSITION,
                            batch.bytes - BATCH_ATTRIBUTES_POSITION};
    *ret_batch = (struct cursor_batch){
        .offset = batch.offset_base,
        .end = batch.offset_end,
        .epoch = batch.epoch,
        .crc = batch.crc,
        .is_damaged = checksum_crc32c(0, checked) != batch.crc,
        .data = {data.data + position, batch.bytes},
        .path = cursor->file.path,
        .position = position,
    };
    return true;
}

/* -- Segments -- */

/* Check the running hash of the batches read so far against the hash stored for the start of the
 * segment with base offset @base. */
static void digest_load(struct cursor *cursor, int64_t base)
{
    const struct segment_identity identity = {cursor->log->id, base};
    struct cursor_file file = {0};
    struct segment_digest_header header;
    struct digest_entry first;
    bool exists = segment_map(cursor, base, SEGMENT_KIND_DIGEST, &file, NULL) == PYR_OK &&
                  file.data.count >= (size_t)digest_entry_position(0) + DIGEST_ENTRY_BYTES;
    /* In a compacted segment, the entry for the segment's start follows the history entries. */
    bool is_valid = exists &&
                    segment_digest_header_get(file.data.data, &identity, &header) == PYR_OK &&
                    header.history_count < digest_entry_slots((int64_t)file.data.count) &&
                    digest_entry_get(file.data.data + digest_entry_position(header.history_count),
                                     &identity, header.history_count, &first);
    if (is_valid && cursor->has_digest && cursor->digest != first.digest) {
        FAULT(cursor, "'%s': its running hash of the log does not match the preceding segments",
              file.path);
    } else if (exists && !is_valid && base < cursor->segments_end) {
        FAULT(cursor, "'%s': the header is damaged", file.path);
    }
    /* A missing checksum index (.digest file) is not an error, because recovery rebuilds it. */
    cursor->is_cleaned = is_valid && header.is_cleaned;
    cursor->was_cleaned = cursor->was_cleaned || cursor->is_cleaned;
    cursor->has_digest = is_valid && !header.is_cleaned;
    cursor->digest = is_valid ? first.digest : 0;
    file_unmap(cursor->offline->io, &file);
}

/* Open the next segment. Returns false if there is none to read. */
static bool segment_advance(struct cursor *cursor)
{
    struct pyr_error error;
    file_unmap(cursor->offline->io, &cursor->file);
    while (cursor->base_next + 1 < cursor->base_count &&
           cursor->bases[cursor->base_next + 1] <= cursor->log->offset_start) {
        cursor->base_next++; /* Skip this segment: retention is about to remove it. */
    }
    if (cursor->fault[0] != '\0' || cursor->base_next == cursor->base_count) {
        return false;
    }
    int64_t base = cursor->bases[cursor->base_next];
    if (base >= cursor->segments_end && cursor->log->batch_count > 0) {
        /* Compaction may have removed the last batches of the previous segment. */
        cursor->offset = cursor->is_cleaned ? base : cursor->offset;
        return false;
    }
    bool allows_gap = cursor->is_cleaned;
    digest_load(cursor, base);
    if (segment_map(cursor, base, SEGMENT_KIND_LOG, &cursor->file, &error) != PYR_OK) {
        FAULT(cursor, "%s", error.message);
    } else if (cursor->offset >= 0 && base != cursor->offset && !allows_gap) {
        FAULT(cursor, "'%s' does not start where the previous segment ends, at offset %" PRId64,
              cursor->file.path, cursor->offset);
    }
    cursor->base_next++;
    cursor->position = 0;
    cursor->offset = base;
    return cursor->fault[0] == '\0';
}

/* Read the next batch of the current segment. Returns false at the segment's end. */
static bool segment_next(struct cursor *cursor, struct cursor_batch *ret_batch)
{
    static const uint8_t zeros[BATCH_HEADER_BYTES];
    struct bytes data = cursor->file.data;
    bool is_required = cursor->offset < cursor->segments_end;
    if (!data.data || (!is_required && cursor->log->batch_count > 0)) {
        return false;
    }
    if (batch_decode(cursor, data, cursor->position, ret_batch) &&
        (ret_batch->offset == cursor->offset ||
         (cursor->is_cleaned && ret_batch->offset > cursor->offset))) {
        cursor->position += ret_batch->data.count;
        return true;
    }
    size_t left = data.count - cursor->position;
    bool is_preallocated =
        memcmp(data.data + cursor->position, zeros, MIN(left, sizeof zeros)) == 0;
    if (is_required && !is_preallocated) {
        FAULT(cursor, "'%s' at position %zu: the batch at offset %" PRId64 " is missing",
              cursor->file.path, cursor->position, cursor->offset);
    }
    return false;
}

/* After the last segment, check the log's end offset and the running hash of its batches against
 * the values in the checkpoint. */
static void recovery_point_check(struct cursor *cursor)
{
    const struct offline_log *log = cursor->log;
    if (cursor->offset < 0) {
        cursor->offset = cursor->segments_end;
        cursor->has_digest = false;
    }
    bool has_digest = log->has_digest || log->offset_segments == 0;
    if (cursor->offset < cursor->segments_end) {
        FAULT(cursor, "the segments end at offset %" PRId64 ", but the checkpoint says %" PRId64,
              cursor->offset, cursor->segments_end);
    } else if (has_digest && cursor->offset == log->offset_segments) {
        if (cursor->has_digest && cursor->digest != log->digest) {
            FAULT(cursor, "the hash of the segments' batches differs from the checkpoint's hash");
        }
        cursor->digest = log->digest;
        cursor->has_digest = true;
    }
}

/* -- Checkpoint and WAL -- */

/* Map the WAL file that holds @position, unless it is mapped already. */
static void wal_map(struct cursor *cursor, const struct offline_wal *wal, uint64_t position)
{
    struct wal_inspect_file file = {0};
    struct pyr_error error;
    char path[PATH_BYTES_MAX + 16];
    for (uint32_t index = 0; file.generation != position / wal->info.file_bytes; index++) {
        bool exists = wal_inspect_file(wal->inspect, index, &file);
        /* Some WAL file must contain the position, because the entry was read from it. */
        ASSERT(exists);
    }
    (void)snprintf(path, sizeof path, "%s/%08" PRIu32 ".wal", wal->dir, file.slot);
    if (strcmp(path, cursor->file.path) != 0 &&
        file_map(cursor->offline->io, path, &cursor->file, &error) != PYR_OK) {
        FAULT(cursor, "%s", error.message);
    }
}

/* Read the next batch from the checkpoint or the WAL. Returns false at the end of the log. */
static bool wal_next(struct cursor *cursor, struct cursor_batch *ret_batch)
{
    const struct offline_log *log = cursor->log;
    const struct offline_wal *wal = &cursor->offline->wals[log->shard];
    while (cursor->batch_next < log->batch_count &&
           log->batches[cursor->batch_next].offset_end <= cursor->offset) {
        cursor->batch_next++;
    }
    if (cursor->batch_next == log->batch_count) {
        if (wal->end.is_corrupt) {
            FAULT(cursor, "%s", wal->end.reason);
        } else if (log->has_gap) {
            FAULT(cursor, "'%s': entries are missing after offset %" PRId64, wal->dir,
                  cursor->offset);
        }
        return false;
    }
    const struct offline_batch *batch = &log->batches[cursor->batch_next++];
    bool is_read = false;
    if (batch->is_in_wal) {
        wal_map(cursor, wal, batch->position);
        is_read = batch_decode(cursor, cursor->file.data, batch->position % wal->info.file_bytes,
                               ret_batch);
    } else {
        struct bytes data = {log->copied_batches.data, log->copied_batches.count};
        is_read = batch_decode(cursor, data, batch->position, ret_batch);
        ret_batch->path = wal->dir;
    }
    if (cursor->fault[0] == '\0' && (!is_read || ret_batch->offset != cursor->offset)) {
        FAULT(cursor, "'%s': the batch at offset %" PRId64 " is missing", wal->dir, cursor->offset);
    }
    return cursor->fault[0] == '\0';
}

/* -- Iteration -- */

enum pyr_err cursor_open(const struct offline *offline,
                         const struct offline_log *log,
                         struct cursor *ret_cursor,
                         struct pyr_error *reterr)
{
    struct cursor *cursor = ret_cursor;
    struct io_entries entries;
    ASSERT(offline->keeps_batches);

    /* Normally, read the segment files up to offset_segments and the WAL from there on. But if an
     * unreplicated log was truncated below that offset, the segments still hold the removed
     * batches. In that case, switch to the WAL earlier, at the log's first batch in the WAL. */
    int64_t wal_start = log->batch_count > 0 ? log->batches[0].offset : log->offset_end;
    *cursor = (struct cursor){
        .offline = offline,
        .log = log,
        .segments_end = MIN(wal_start, log->offset_segments),
        .offset = -1,
    };
    dir_path(&offline->dir, log->name, cursor->directory);
    if (log->is_inline) {
        return PYR_OK;
    }
    if (!log->has_dir) {
        FAULT(cursor, "'%s' is missing or has no valid %s", cursor->directory,
              SEGMENT_METADATA_FILE_NAME);
        return PYR_OK;
    }
    TRY(io_dir_list(offline->io, cursor->directory, &entries, reterr));
    cursor->bases = calloc(entries.count + 1, sizeof *cursor->bases);
    for (size_t index = 0; index < entries.count && cursor->bases; index++) {
        enum segment_kind kind;
        enum segment_suffix suffix;
        int64_t base;
        if (segment_name_parse(entries.rows[index].name, &base, &kind, &suffix) &&
            kind == SEGMENT_KIND_LOG && suffix == SEGMENT_SUFFIX_NONE) {
            cursor->bases[cursor->base_count++] = base; /* Entries are sorted by name. */
        }
    }
    io_entries_free(offline->io, &entries);
    return cursor->bases ? PYR_OK
                         : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing segments");
}

bool cursor_next(struct cursor *cursor, struct cursor_batch *ret_batch)
{
    bool is_read = false;
    while (!cursor->is_past_segments && !is_read && cursor->fault[0] == '\0') {
        is_read = segment_next(cursor, ret_batch);
        if (is_read && cursor->is_cleaned && !ret_batch->is_damaged &&
            batch_internal_count(ret_batch->data.data) > 0) {
            /* Compaction leaves placeholders for the control entries (such as leader changes) that
             * it removes. Skip the placeholders, because they differ between replicas. */
            cursor->offset = ret_batch->end;
            is_read = false;
        } else if (!is_read && !segment_advance(cursor) && cursor->fault[0] == '\0') {
            cursor->is_past_segments = true;
            recovery_point_check(cursor);
        }
    }
    if (!is_read && cursor->fault[0] == '\0') {
        is_read = wal_next(cursor, ret_batch);
    }
    if (is_read) {
        const struct digest_input step = {.log = cursor->log->id,
                                          .offset_base = ret_batch->offset,
                                          .epoch = ret_batch->epoch,
                                          .bytes = (uint32_t)ret_batch->data.count,
                                          .crc = ret_batch->crc};
        cursor->digest = segment_digest_next(cursor->digest, &step);
        cursor->offset = ret_batch->end;
    }
    return is_read;
}

void cursor_close(struct cursor *cursor)
{
    if (cursor->offline) {
        file_unmap(cursor->offline->io, &cursor->file);
    }
    free(cursor->bases);
    cursor->bases = NULL;
}
