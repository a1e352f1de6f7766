/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/inspect/cursor.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "io/io.h"
#include "record/compress.h"
#include "segment/chain.h"
#include "segment/rebuild_index.h"

#define FAULT(cursor, ...) ((void)snprintf((cursor)->fault, sizeof(cursor)->fault, __VA_ARGS__))

/* Replace the cursor's mapping with one of @path, or set cursor->fault. */
static void file_map(struct cursor *cursor, const char *path)
{
    struct io *io = cursor->offline->io;
    struct io_file *handle = nullptr;
    int64_t bytes = 0;
    cursor_close(cursor);
    int error = io_open(io, path, IO_OPEN_READ, &handle);
    if (error == 0) {
        error = io_bytes(io, handle, &bytes);
    }
    if (error == 0 && bytes > 0) {
        error = io_map(io, handle, (size_t)bytes, &cursor->file.data.data);
    }
    io_close(io, handle);
    if (error != 0) {
        FAULT(cursor, "read '%s': %s", path, strerror(error));
        return;
    }
    cursor->file.data.count = (size_t)bytes;
    (void)snprintf(cursor->file.path, sizeof cursor->file.path, "%s", path);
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

/* Return whether the batch at @offset is read from the checkpoint or the WAL. */
static bool is_in_wal(const struct offline_log *log, int64_t offset)
{
    return offset >= log->offset_segments && log->batch_count > 0;
}

/* Open the next segment. Returns false if there is none to read. */
static bool segment_advance(struct cursor *cursor)
{
    const struct offline_log *log = cursor->log;
    while (cursor->base_next + 1 < log->segments &&
           log->bases[cursor->base_next + 1] <= log->offset_start) {
        /* Skip this segment, because it lies entirely below the log start offset. */
        cursor->base_next++;
    }
    if (cursor->base_next == log->segments || is_in_wal(log, log->bases[cursor->base_next])) {
        return false;
    }
    const struct segment_identity identity = {log->id, log->bases[cursor->base_next++]};
    enum segment_status status;
    struct segment_info info = {0};
    char path[PATH_BYTES_MAX] = "";
    bool has_start = segment_probe(cursor->offline->io, cursor->directory, &identity, &status,
                                   &info, nullptr) == PYR_OK &&
                     (info.start.kind & DIGEST_ENTRY_START);
    cursor->is_cleaned = info.is_cleaned;
    if (info.is_cleaned) {
        cursor->was_cleaned = true;
    }
    cursor->has_digest = has_start && !info.is_cleaned;
    cursor->digest = info.start.digest;
    cursor->position = 0;
    cursor->offset = identity.offset_base;
    segment_log_path(path, cursor->directory, identity.offset_base);
    file_map(cursor, path);
    return true;
}

/* Read the next batch of the current segment. Returns false at the segment's end. */
static bool segment_next(struct cursor *cursor, struct cursor_batch *ret_batch)
{
    bool is_decoded = !is_in_wal(cursor->log, cursor->offset) &&
                      batch_decode(cursor, cursor->file.data, cursor->position, ret_batch);
    bool follows_gap = is_decoded && cursor->is_cleaned && ret_batch->offset > cursor->offset;
    if (is_decoded && (ret_batch->offset == cursor->offset || follows_gap)) {
        cursor->position += ret_batch->data.count;
        return true;
    }
    return false;
}

/* -- Checkpoint and WAL -- */

/* Map the WAL file that holds @position, unless it is mapped already. */
static void wal_map(struct cursor *cursor, const struct offline_wal *wal, uint64_t position)
{
    struct wal_inspect_file file = {0};
    char path[PATH_BYTES_MAX + 16];
    for (uint32_t index = 0; file.generation != position / wal->info.file_bytes; index++) {
        bool exists = wal_inspect_file(wal->inspect, index, &file);
        /* Some WAL file must contain the position, because the entry was read from it. */
        ASSERT(exists);
    }
    (void)snprintf(path, sizeof path, "%s/%08" PRIu32 ".wal", wal->dir, file.slot);
    if (strcmp(path, cursor->file.path) != 0) {
        file_map(cursor, path);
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

void cursor_open(const struct offline *offline,
                 const struct offline_log *log,
                 struct cursor *cursor)
{
    ASSERT(offline->keeps_batches);

    *cursor = (struct cursor){.offline = offline, .log = log, .offset = -1};
    dir_path(&offline->dir, log->name, cursor->directory);
    if (!log->is_inline && !log->has_dir) {
        FAULT(cursor, "'%s' is missing or has no valid %s", cursor->directory,
              SEGMENT_METADATA_FILE_NAME);
    }
}

/* Switch from reading segments to reading the checkpoint and the WAL. Continue at the end of the
 * synced segments, unless the cursor is already past it. */
static void leave_segments(struct cursor *cursor)
{
    cursor->is_past_segments = true;
    if (cursor->offset <= cursor->log->offset_segments) {
        cursor->offset = cursor->log->offset_segments;
        cursor->digest = cursor->log->digest;
        cursor->has_digest = true;
    }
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
        } else if (!is_read && !segment_advance(cursor)) {
            leave_segments(cursor);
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
    if (cursor->file.data.data) {
        io_unmap(cursor->offline->io, cursor->file.data.data, cursor->file.data.count);
    }
    cursor->file = (struct cursor_file){0};
}

/* -- Records -- */

enum pyr_err offline_decompress_records(uint8_t **memory,
                                        struct bytes data,
                                        const struct batch_header *header,
                                        struct bytes *ret_records,
                                        struct pyr_error *reterr)
{
    struct bytes compressed = batch_records(data, header);
    enum batch_codec codec = batch_codec(header);
    if (codec == BATCH_CODEC_NONE) {
        *ret_records = compressed;
        return PYR_OK;
    }
    size_t capacity = 0;
    TRY(compress_decoded_bytes_max(codec, compressed, &capacity, reterr));
    size_t workspace_bytes = compress_decode_workspace_bytes(codec);
    free(*memory);
    *memory = malloc(capacity);
    uint8_t *workspace = malloc(workspace_bytes > 0 ? workspace_bytes : 1);
    if (!*memory || !workspace) {
        free(workspace);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while decompressing %zu bytes",
                       capacity);
    }
    size_t bytes = 0;
    enum pyr_err err =
        compress_decode(codec, compressed, (struct bytes_mut){workspace, workspace_bytes},
                        (struct bytes_mut){*memory, capacity}, &bytes, reterr);
    free(workspace);
    ASSERT(bytes <= capacity);
    *ret_records = (struct bytes){*memory, bytes};
    return err;
}
