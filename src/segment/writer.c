/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/writer.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "record/builder.h"

enum {
    POINTS_BYTES = SEGMENT_ENTRIES_BUFFERED * DIGEST_ENTRY_BYTES,
    INDEX_BYTES = SEGMENT_ENTRIES_BUFFERED * SEGMENT_INDEX_ENTRY_BYTES,
    TIMES_BYTES = SEGMENT_ENTRIES_BUFFERED * SEGMENT_TIME_ENTRY_BYTES,
    NEARLY_EMPTY_SHARE = 64, /* A segment is nearly empty below 1/64 of its maximum size. */
};

/* -- Helpers -- */

static enum pyr_err check_file_op(const struct segment_writer *writer,
                                  enum segment_kind kind,
                                  int errnum,
                                  const char *what,
                                  struct pyr_error *reterr)
{
    if (errnum == 0) {
        return PYR_OK;
    }

    char path[PATH_BYTES_MAX] = "";
    segment_path(path, writer->dir, writer->info->identity.offset_base, kind, writer->suffix);
    return err_set_errno(reterr, errnum, "%s '%s'", what, path);
}

static enum pyr_err ensure_open(struct segment_writer *writer,
                                enum segment_kind kind,
                                struct pyr_error *reterr)
{
    if (writer->files[kind]) {
        return PYR_OK;
    }
    char path[PATH_BYTES_MAX];
    segment_path(path, writer->dir, writer->info->identity.offset_base, kind, writer->suffix);
    int errnum = io_open(writer->io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE,
                         &writer->files[kind]);
    return err_check_errno(reterr, errnum, "open '%s'", path);
}

/* Return whether a change at @end, the end of the file @kind, that failed with @errnum may be
 * repeated (SEG-19). */
static bool rewrite_bad_tail(struct segment_writer *writer,
                             enum segment_kind kind,
                             int64_t end,
                             int errnum)
{
    bool is_rewritten =
        io_error_is_damage(errnum) && writer->tails &&
        segment_tail_rewrite(writer->io, writer->files[kind], end, writer->tails->blocks[kind]);

    writer->has_rewritten |= is_rewritten;
    return is_rewritten;
}

static enum pyr_err write_at(struct segment_writer *writer,
                             enum segment_kind kind,
                             struct bytes data,
                             int64_t position,
                             struct pyr_error *reterr)
{
    ASSERT(position >= 0);
    if (data.count == 0) {
        return PYR_OK;
    }
    TRY(ensure_open(writer, kind, reterr));
    int errnum = io_write_whole(writer->io, writer->files[kind], data, position, false);
    if (rewrite_bad_tail(writer, kind, position, errnum)) {
        errnum = io_write_whole(writer->io, writer->files[kind], data, position, false);
    }
    if (writer->tails) {
        segment_tails_extend(writer->tails, kind, position, data);
    }
    return check_file_op(writer, kind, errnum, "write", reterr);
}

static enum pyr_err truncate_file(struct segment_writer *writer,
                                  enum segment_kind kind,
                                  int64_t bytes,
                                  struct pyr_error *reterr)
{
    TRY(ensure_open(writer, kind, reterr));
    int errnum = io_truncate(writer->io, writer->files[kind], bytes);
    if (rewrite_bad_tail(writer, kind, bytes, errnum)) {
        errnum = io_truncate(writer->io, writer->files[kind], bytes);
    }
    return check_file_op(writer, kind, errnum, "truncate", reterr);
}

enum pyr_err segment_writer_entry(struct segment_writer *writer,
                                  uint32_t slot,
                                  const struct digest_entry *entry,
                                  struct pyr_error *reterr)
{
    uint8_t data[DIGEST_ENTRY_BYTES];
    digest_entry_put(data, &writer->info->identity, slot, entry);
    return write_at(writer, SEGMENT_KIND_DIGEST, (struct bytes){data, sizeof data},
                    digest_entry_position(slot), reterr);
}

/* -- The .log -- */

/* Return whether a segment that holds @bytes is too empty to be worth preallocating. An idle log
 * holds little more than one control batch per election, and a node may have thousands of them. */
static bool is_nearly_empty(const struct segment_writer *writer, int64_t bytes)
{
    return bytes < SEGMENT_ALLOCATE_BYTES_MIN && bytes < writer->bytes_max / NEARLY_EMPTY_SHARE;
}

/* Preallocate to reduce fragmentation. Failure is ignored, since the write will report a full disk.
 * It is not retried, because each attempt can briefly consume all remaining space. */
static void allocate_ahead(struct segment_writer *writer, int64_t bytes)
{
    struct segment_info *info = writer->info;
    int64_t needed = bytes;
    if (writer->allocates_early && !writer->allocate_failed) {
        /* Several batches can be in flight, even if the segment holds only one so far. */
        int64_t ahead = MAX(bytes, MIN(4 * bytes, SEGMENT_BYPASS_AHEAD_BYTES));
        needed += MIN(ahead, writer->allocate_bytes_max);
        needed = MIN(needed, writer->bytes_max);
        needed = MAX(needed, bytes);
    }
    if (!writer->allocates || needed <= info->bytes_allocated) {
        return;
    }
    ASSERT(writer->files[SEGMENT_KIND_LOG]);
    int64_t before = MAX(bytes, info->bytes_allocated);
    if (writer->allocate_bytes_max == 0 ||
        (is_nearly_empty(writer, bytes) && !writer->allocates_early)) {
        info->bytes_allocated = before;
        return;
    }
    int64_t step = info->bytes_allocated;
    step = MAX(SEGMENT_ALLOCATE_BYTES_MIN, step);
    step = MIN(writer->allocate_bytes_max, step);
    int64_t want = needed + step;
    want = MIN(writer->bytes_max, want);
    want = MAX(bytes, want);
    if (!writer->allocate_failed) {
        writer->allocate_failed =
            io_allocate(writer->io, writer->files[SEGMENT_KIND_LOG], want) != 0;
    }
    info->bytes_allocated = writer->allocate_failed ? before : want;
}

static enum pyr_err buffer_batch(struct segment_writer *writer,
                                 struct bytes data,
                                 struct pyr_error *reterr)
{
    ASSERT(writer->info->end.position >= data.count);

    allocate_ahead(writer, (int64_t)writer->info->end.position);
    if (!writer->writes_log) {
        return PYR_OK;
    }
    TRY(ensure_open(writer, SEGMENT_KIND_LOG, reterr));
    if (!writer->stream.file) {
        write_buffer_init(&writer->stream, writer->io, writer->files[SEGMENT_KIND_LOG],
                          (int64_t)writer->info->end.position - (int64_t)data.count);
    }
    int errnum = write_buffer_put(&writer->stream, data);
    return check_file_op(writer, SEGMENT_KIND_LOG, errnum, "write", reterr);
}

/* -- Index files -- */

/* Write the last block of the Kafka index @kind, which ends at @end, from its copy in memory. */
static enum pyr_err write_index_block(struct segment_writer *writer,
                                      enum segment_kind kind,
                                      int64_t end,
                                      struct pyr_error *reterr)
{
    int64_t position = (int64_t)align_down((uint64_t)end - 1, BLOCK_BYTES);
    uint8_t *block = writer->tails->blocks[kind];

    memset(block + (end - position), 0, (size_t)(position + BLOCK_BYTES - end));
    TRY(ensure_open(writer, kind, reterr));
    int errnum = io_write_whole(writer->io, writer->files[kind], (struct bytes){block, BLOCK_BYTES},
                                position, false);
    return check_file_op(writer, kind, errnum, "write", reterr);
}

/* Add @data to the Kafka index @kind, which ends at @position. Only other tools read these files,
 * so if the last block is kept in memory, it is written only at its start and once it is full. The
 * first write takes the disk space, so that recovery can complete the block on a full disk. */
static enum pyr_err extend_index(struct segment_writer *writer,
                                 enum segment_kind kind,
                                 struct bytes data,
                                 int64_t position,
                                 struct pyr_error *reterr)
{
    ASSERT(data.count < BLOCK_BYTES);

    if (!writer->tails) {
        return write_at(writer, kind, data, position, reterr);
    }
    size_t used = (size_t)(position % BLOCK_BYTES);
    size_t filling = used > 0 ? MIN(data.count, BLOCK_BYTES - used) : 0;
    int64_t end = position + (int64_t)filling;

    memcpy(writer->tails->blocks[kind] + used, data.data, filling);
    if (used + filling == BLOCK_BYTES) {
        TRY(write_index_block(writer, kind, end, reterr));
    }
    return write_at(writer, kind, bytes_after(data, filling), end, reterr);
}

static enum pyr_err flush_indexes(struct segment_writer *writer, struct pyr_error *reterr)
{
    ASSERT(writer->entry_count <= SEGMENT_ENTRIES_BUFFERED);
    ASSERT(writer->index_count <= writer->entry_count);
    ASSERT(writer->time_count <= writer->index_count);

    struct bytes points = {.data = writer->entries,
                           .count = (size_t)writer->entry_count * DIGEST_ENTRY_BYTES};
    TRY(write_at(writer, SEGMENT_KIND_DIGEST, points, digest_entry_position(writer->entry_first),
                 reterr));
    struct bytes index = {.data = writer->index,
                          .count = (size_t)writer->index_count * SEGMENT_INDEX_ENTRY_BYTES};
    TRY(extend_index(writer, SEGMENT_KIND_INDEX, index,
                     (int64_t)writer->index_first * SEGMENT_INDEX_ENTRY_BYTES, reterr));
    struct bytes times = {.data = writer->times,
                          .count = (size_t)writer->time_count * SEGMENT_TIME_ENTRY_BYTES};
    TRY(extend_index(writer, SEGMENT_KIND_TIMEINDEX, times,
                     (int64_t)writer->time_first * SEGMENT_TIME_ENTRY_BYTES, reterr));
    writer->entry_first += writer->entry_count;
    writer->index_first += writer->index_count;
    writer->time_first += writer->time_count;
    writer->entry_count = 0;
    writer->index_count = 0;
    writer->time_count = 0;
    return PYR_OK;
}

/* Buffer an entry for the segment's checksum index (.digest), and the matching .index and
 * .timeindex entries. */
static enum pyr_err buffer_entry(struct segment_writer *writer,
                                 const struct digest_entry *point,
                                 struct pyr_error *reterr)
{
    ASSERT(writer->entry_count <= SEGMENT_ENTRIES_BUFFERED);

    if (writer->entry_count == SEGMENT_ENTRIES_BUFFERED) {
        TRY(flush_indexes(writer, reterr));
    }
    struct segment_info *info = writer->info;
    ASSERT(writer->entry_first + writer->entry_count == info->entry_count);
    digest_entry_put(writer->entries + (size_t)writer->entry_count * DIGEST_ENTRY_BYTES,
                     &info->identity, info->entry_count, point);
    writer->entry_count++;
    bool has_time = segment_info_count_entry(info, point);
    if (point->kind & DIGEST_ENTRY_INDEX) {
        segment_index_entry_put(writer->index +
                                    (size_t)writer->index_count * SEGMENT_INDEX_ENTRY_BYTES,
                                info->identity.offset_base, point);
        writer->index_count++;
    }
    if (has_time) {
        segment_time_entry_put(
            writer->times + (size_t)writer->time_count * SEGMENT_TIME_ENTRY_BYTES, point);
        writer->time_count++;
    }
    return PYR_OK;
}

/* -- Public functions -- */

enum pyr_err segment_writer_open(struct segment_writer *writer,
                                 struct io *io,
                                 const char *dir,
                                 enum segment_suffix suffix,
                                 struct segment_info *info,
                                 struct pyr_error *reterr)
{
    ASSERT(info->entry_count > info->history_count);
    ASSERT(suffix == SEGMENT_SUFFIX_NONE || suffix == SEGMENT_SUFFIX_CLEANED);

    size_t bytes = POINTS_BYTES + INDEX_BYTES + TIMES_BYTES;
    uint8_t *memory = io_alloc(io, bytes, BLOCK_BYTES);
    if (!memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a segment's buffers");
    }
    *writer = (struct segment_writer){
        .io = io,
        .dir = dir,
        .suffix = suffix,
        .info = info,
        .memory = memory,
        .entries = memory,
        .index = memory + POINTS_BYTES,
        .times = memory + POINTS_BYTES + INDEX_BYTES,
        .entry_first = info->entry_count,
        .index_first = info->index_count,
        .time_first = info->time_count,
        .bytes_max = SEGMENT_BYTES_MAX,
    };
    return PYR_OK;
}

void segment_writer_set_file(struct segment_writer *writer,
                             enum segment_kind kind,
                             struct io_file *file)
{
    ASSERT(kind < SEGMENT_KIND_COUNT);
    ASSERT(!writer->files[kind]);
    writer->files[kind] = file;
    writer->is_borrowed[kind] = true;
}

enum pyr_err segment_writer_create_files(struct segment_writer *writer, struct pyr_error *reterr)
{
    ASSERT(writer->entry_count == 0);

    const struct segment_info *info = writer->info;
    uint8_t head[SEGMENT_DIGEST_HEADER_BYTES];
    struct segment_digest_header header = {
        .identity = info->identity,
        .is_cleaned = info->is_cleaned,
        .is_salvaged = info->is_salvaged,
        .history_count = info->history_count,
        .generation = info->generation,
    };

    ASSERT(info->entry_count == info->history_count + 1);
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        if (kind == SEGMENT_KIND_LOG && !writer->writes_log) {
            continue;
        }
        TRY(truncate_file(writer, kind, 0, reterr));
    }
    segment_digest_header_put(head, &header);
    TRY(write_at(writer, SEGMENT_KIND_DIGEST,
                 (struct bytes){.data = head, .count = SEGMENT_DIGEST_HEADER_BYTES}, 0, reterr));
    return segment_writer_entry(writer, info->history_count, &info->start, reterr);
}

enum pyr_err segment_writer_history(struct segment_writer *writer,
                                    const struct digest_entry *entries,
                                    uint32_t count,
                                    struct pyr_error *reterr)
{
    ASSERT(entries || count == 0);
    ASSERT(count == writer->info->history_count);
    ASSERT(writer->info->is_cleaned);
    for (uint32_t slot = 0; slot < count; slot++) {
        TRY(segment_writer_entry(writer, slot, &entries[slot], reterr));
    }
    return PYR_OK;
}

enum pyr_err segment_writer_add(struct segment_writer *writer,
                                struct bytes data,
                                int64_t clock_ms,
                                struct segment_batch *ret_batch,
                                const char **ret_why,
                                struct pyr_error *reterr)
{
    ASSERT(data.count > 0);

    struct digest_entry point;
    struct segment_batch batch;
    TRY(segment_info_add_batch(writer->info, data, clock_ms, &point, &batch, ret_why));
    if (point.kind != 0) {
        TRY(buffer_entry(writer, &point, reterr));
    }
    *ret_batch = batch;
    return buffer_batch(writer, (struct bytes){.data = data.data, .count = batch.bytes}, reterr);
}

/* Add a batch at @offset that has no records, and otherwise the fields of @header. */
static enum pyr_err add_header_only(struct segment_writer *writer,
                                    const struct batch_header *header,
                                    int64_t offset,
                                    struct pyr_error *reterr)
{
    const struct digest_entry *end = &writer->info->end;
    uint8_t data[BATCH_HEADER_BYTES];
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    struct builder builder;
    struct segment_batch batch;
    const char *why = nullptr;

    identity.base_offset = offset;
    identity.epoch = header->epoch;
    builder_init_from(&builder, (struct bytes_mut){data, sizeof data}, header);
    const struct bytes sealed = {data, builder_seal(&builder, &identity).count};
    return segment_writer_add(writer, sealed, end->clock_ms, &batch, &why, reterr);
}

enum pyr_err segment_writer_pad(struct segment_writer *writer,
                                int64_t offset,
                                int64_t internal_count,
                                struct pyr_error *reterr)
{
    const struct digest_entry end = writer->info->end;
    int64_t count = internal_count - end.internal_count;
    if (count == 0) {
        return PYR_OK;
    }
    if (count < 0 || count > offset - end.offset) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "compacted segment is corrupt: %" PRId64
                       " control records cannot fit between "
                       "its on-disk offsets %" PRId64 " and %" PRId64,
                       count, end.offset, offset);
    }
    const struct batch_header header = {.epoch = MAX(end.epoch, 0),
                                        .attributes = BATCH_ATTRIBUTE_CONTROL,
                                        .base_timestamp = count};
    return add_header_only(writer, &header, offset - 1, reterr);
}

enum pyr_err segment_writer_add_empty(struct segment_writer *writer,
                                      int64_t offset,
                                      int64_t count,
                                      int32_t epoch,
                                      struct pyr_error *reterr)
{
    ASSERT(count > 0 && count - 1 <= INT32_MAX);

    const struct batch_header header = {.epoch = epoch,
                                        .last_offset_delta = (int32_t)(count - 1),
                                        .base_timestamp = -1,
                                        .max_timestamp = -1};
    return add_header_only(writer, &header, offset, reterr);
}

enum pyr_err segment_writer_flush(struct segment_writer *writer, struct pyr_error *reterr)
{
    ASSERT(writer->entry_first + writer->entry_count == writer->info->entry_count);

    TRY(check_file_op(writer, SEGMENT_KIND_LOG, write_buffer_flush(&writer->stream), "write",
                      reterr));
    TRY(flush_indexes(writer, reterr));
    if (writer->stream.file) {
        ASSERT(writer->stream.position == (int64_t)writer->info->end.position);
    }
    return PYR_OK;
}

enum pyr_err segment_writer_seal(struct segment_writer *writer, struct pyr_error *reterr)
{
    ASSERT(writer->info->time_count <= writer->info->index_count);

    struct segment_info *info = writer->info;
    TRY(segment_writer_flush(writer, reterr));
    uint8_t data[SEGMENT_TIME_ENTRY_BYTES];
    struct digest_entry end = segment_info_end_entry(info);
    TRY(segment_writer_entry(writer, info->entry_count, &end, reterr));
    info->entry_count++;
    if (end.timestamp_max > info->time_last) {
        segment_time_entry_put(data, &end);
        TRY(extend_index(writer, SEGMENT_KIND_TIMEINDEX,
                         (struct bytes){.data = data, .count = SEGMENT_TIME_ENTRY_BYTES},
                         (int64_t)info->time_count * SEGMENT_TIME_ENTRY_BYTES, reterr));
        info->time_last = end.timestamp_max;
        info->time_count++;
    }
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        int64_t bytes = segment_file_bytes(info, kind);
        if (writer->tails && segment_kind_is_kafka_index(kind) && bytes % BLOCK_BYTES != 0) {
            TRY(write_index_block(writer, kind, bytes, reterr));
        }
        TRY(truncate_file(writer, kind, bytes, reterr));
    }
    info->bytes_allocated = info->end.position;
    return PYR_OK;
}

enum pyr_err segment_writer_sync(struct segment_writer *writer, struct pyr_error *reterr)
{
    ASSERT(writer->stream.count == 0);

    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        ASSERT(writer->files[kind]); /* Sealing has opened all files. */
        int errnum = io_sync(writer->io, writer->files[kind]);
        if (check_file_op(writer, kind, errnum, "sync", reterr) != PYR_OK) {
            /* A failed fsync is permanent, whatever its errno. */
            return err_recode(reterr, PYR_ERR_IO);
        }
    }
    return PYR_OK;
}

void segment_writer_close(struct segment_writer *writer)
{
    write_buffer_deinit(&writer->stream);
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        if (writer->files[kind] && !writer->is_borrowed[kind]) {
            io_close(writer->io, writer->files[kind]);
        }
        writer->files[kind] = nullptr;
    }
    io_free(writer->io, writer->memory);
    writer->memory = nullptr;
}

/* -- Writing small files in one piece -- */

/* Replace the file by a rename, without syncing the directory. Unless @syncs is set, a power
 * failure can leave the file with any contents. */
static enum pyr_err replace(struct io *io,
                            const char *dir,
                            const char *name,
                            struct bytes data,
                            bool syncs,
                            struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    char path_new[PATH_BYTES_MAX];
    segment_path_join(path, dir, name);
    (void)snprintf(path_new, sizeof path_new, "%s" SEGMENT_NEW_SUFFIX, path);
    return io_path_replace(io, path, path_new, data, syncs, reterr);
}

enum pyr_err segment_file_replace(struct io *io,
                                  const char *dir,
                                  const char *name,
                                  struct bytes data,
                                  struct pyr_error *reterr)
{
    TRY(replace(io, dir, name, data, true, reterr));
    if (MUTANT(no_dir_sync)) {
        return PYR_OK;
    }
    return io_dir_sync(io, dir, reterr);
}

enum pyr_err segment_epochs_write(struct io *io,
                                  const char *dir,
                                  const struct segment_epoch *rows,
                                  size_t count,
                                  struct pyr_error *reterr)
{
    size_t bytes = (count + 1) * SEGMENT_EPOCH_ROW_BYTES_MAX;
    char *text = io_alloc(io, bytes, 1);
    if (!text) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory writing the leader epoch file");
    }
    size_t used = segment_epochs_put(text, bytes, rows, count);
    enum pyr_err err =
        replace(io, dir, SEGMENT_EPOCH_FILE_NAME,
                (struct bytes){.data = (const uint8_t *)text, .count = used}, false, reterr);
    io_free(io, text);
    return err;
}
