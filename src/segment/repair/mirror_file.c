/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/mirror_file.h"

#include <errno.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "io/full_io.h"
#include "record/batch.h"
#include "segment/chain.h"

enum { MIRROR_CHUNK_BYTES = 16 * BLOCK_BYTES };

/* Reads a file through one aligned buffer. Functions return EBADMSG for wrong or missing data. */
struct mirror_reader {
    struct io *io;
    struct io_file *file;
    char path[PATH_BYTES_MAX];
    int64_t end; /* No block is read past the one that holds this position. */
    uint8_t *chunk;
    int64_t chunk_position;
    size_t chunk_count;
};

static int mirror_reader_open(struct mirror_reader *reader,
                              const struct mirror_file *file,
                              enum segment_suffix suffix)
{
    struct io *io = file->io;
    ASSERT(file->kind == SEGMENT_KIND_LOG || file->kind == SEGMENT_KIND_DIGEST);

    *reader = (struct mirror_reader){.io = io,
                                     .end = segment_file_bytes(file->info, file->kind),
                                     .chunk = io_alloc_raw(io, MIRROR_CHUNK_BYTES, BLOCK_BYTES)};
    segment_path(reader->path, file->dir, file->info->identity.offset_base, file->kind, suffix);
    if (!reader->chunk) {
        return ENOMEM;
    }
    int errnum = io_open(io, reader->path, IO_OPEN_READ | IO_OPEN_DIRECT, &reader->file);
    return errnum == EINVAL ? io_open(io, reader->path, IO_OPEN_READ, &reader->file) : errnum;
}

/* Close @reader, whose last call has returned @errnum, and convert that result. */
static enum pyr_err mirror_reader_close(struct mirror_reader *reader,
                                        int errnum,
                                        struct pyr_error *reterr)
{
    io_close(reader->io, reader->file);
    io_free(reader->io, reader->chunk);
    if (errnum == ENOENT || errnum == EBADMSG || io_error_is_damage(errnum)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s' is missing or damaged", reader->path);
    }
    return err_check_errno(reterr, errnum, "read '%s'", reader->path);
}

/* Return at least one and at most @count bytes at @position. */
static int mirror_reader_peek(struct mirror_reader *reader,
                              int64_t position,
                              int64_t count,
                              struct bytes *ret_data)
{
    ASSERT(position >= 0 && count > 0);

    if (position >= reader->end) {
        return EBADMSG;
    }
    if (position < reader->chunk_position ||
        position >= reader->chunk_position + (int64_t)reader->chunk_count) {
        reader->chunk_position = (int64_t)align_down((uint64_t)position, BLOCK_BYTES);
        uint64_t left = align_up((uint64_t)(reader->end - reader->chunk_position), BLOCK_BYTES);
        const struct bytes_mut span = {reader->chunk, (size_t)MIN(left, MIRROR_CHUNK_BYTES)};
        TRY_ERRNO(io_read_whole(reader->io, reader->file, span, reader->chunk_position,
                                &reader->chunk_count));
    }
    size_t skipped = (size_t)(position - reader->chunk_position);
    if (skipped >= reader->chunk_count) {
        return EBADMSG;
    }
    *ret_data = (struct bytes){reader->chunk + skipped,
                               (size_t)MIN((uint64_t)count, reader->chunk_count - skipped)};
    ASSERT(ret_data->count > 0); /* The callers' loops advance by this. */
    return 0;
}

static int mirror_reader_fill(struct mirror_reader *reader, int64_t position, struct bytes_mut span)
{
    struct bytes part = {0};

    for (size_t done = 0; done < span.count; done += part.count) {
        TRY_ERRNO(mirror_reader_peek(reader, position + (int64_t)done, (int64_t)(span.count - done),
                                     &part));
        memcpy(span.data + done, part.data, part.count);
    }
    return 0;
}

/* -- Verifying -- */

static int mirror_verify_crc(struct mirror_reader *reader,
                             int64_t start,
                             const struct segment_batch *batch)
{
    int64_t end = start + batch->bytes;
    uint32_t crc = 0;
    struct bytes part = {0};

    for (int64_t at = start + BATCH_ATTRIBUTES_POSITION; at < end; at += (int64_t)part.count) {
        TRY_ERRNO(mirror_reader_peek(reader, at, end - at, &part));
        crc = checksum_crc32c(crc, part);
    }
    return crc == batch->crc ? 0 : EBADMSG;
}

static int mirror_verify_batches(struct mirror_reader *reader, const struct segment_info *info)
{
    struct digest_entry point = info->start;

    while (point.position < info->end.position) {
        uint8_t header[BATCH_HEADER_BYTES] = {0};
        struct segment_batch batch;
        const char *why = nullptr;
        int64_t start = point.position;
        TRY_ERRNO(mirror_reader_fill(reader, start, (struct bytes_mut){header, sizeof header}));
        if (segment_chain_step(info, header, reader->end - start, &point, &batch, &why) != PYR_OK) {
            return EBADMSG;
        }
        TRY_ERRNO(mirror_verify_crc(reader, start, &batch));
    }
    return point.digest == info->end.digest ? 0 : EBADMSG;
}

static int mirror_read_header(struct mirror_reader *reader, struct segment_info *info)
{
    uint8_t data[SEGMENT_DIGEST_HEADER_BYTES] = {0};
    struct segment_digest_header header;

    TRY_ERRNO(mirror_reader_fill(reader, 0, (struct bytes_mut){data, sizeof data}));
    if (segment_digest_header_get(data, &info->identity, &header) != PYR_OK) {
        return EBADMSG;
    }
    info->is_cleaned = header.is_cleaned;
    info->is_salvaged = header.is_salvaged;
    info->history_count = header.history_count;
    info->generation = header.generation;
    return 0;
}

/* Verify the first info->entry_count entries, and store the segment's first and last in @info. */
static int mirror_read_entries(struct mirror_reader *reader, struct segment_info *info)
{
    for (uint32_t slot = 0; slot < info->entry_count; slot++) {
        uint8_t data[DIGEST_ENTRY_BYTES] = {0};
        TRY_ERRNO(mirror_reader_fill(reader, digest_entry_position(slot),
                                     (struct bytes_mut){data, sizeof data}));
        if (!digest_entry_get(data, &info->identity, slot, &info->end)) {
            return EBADMSG;
        }
        if (slot == info->history_count) {
            info->start = info->end;
        }
    }
    return (info->start.kind & DIGEST_ENTRY_START) ? 0 : EBADMSG;
}

static int mirror_verify_entries(struct mirror_reader *reader, const struct segment_info *info)
{
    struct segment_info found = {.identity = info->identity, .entry_count = info->entry_count};

    TRY_ERRNO(mirror_read_header(reader, &found));
    TRY_ERRNO(mirror_read_entries(reader, &found));
    /* The entries of an earlier compaction are valid too, but describe other batches. */
    bool is_same_end = found.end.offset == info->end.offset && found.end.digest == info->end.digest;
    return found.is_cleaned == info->is_cleaned && (is_same_end || !info->is_cleaned) ? 0 : EBADMSG;
}

enum pyr_err mirror_file_verify(const struct mirror_file *file,
                                enum segment_suffix suffix,
                                struct pyr_error *reterr)
{
    struct mirror_reader reader;

    int errnum = mirror_reader_open(&reader, file, suffix);
    if (errnum == 0 && file->kind == SEGMENT_KIND_LOG) {
        errnum = mirror_verify_batches(&reader, file->info);
    } else if (errnum == 0) {
        errnum = mirror_verify_entries(&reader, file->info);
    }
    return mirror_reader_close(&reader, errnum, reterr);
}

static int mirror_describe(struct mirror_reader *reader, bool is_active, struct segment_info *info)
{
    int64_t bytes = 0;

    TRY_ERRNO(io_bytes(reader->io, reader->file, &bytes));
    reader->end = MIN(bytes, BLOCK_BYTES);
    TRY_ERRNO(mirror_read_header(reader, info));
    if (is_active && !info->is_cleaned) {
        info->entry_count = 1;
        return mirror_read_entries(reader, info);
    }
    reader->end = bytes;
    info->entry_count = digest_entry_slots(bytes);
    TRY_ERRNO(mirror_read_entries(reader, info));
    bool has_end =
        (info->end.kind & DIGEST_ENTRY_END) && info->entry_count > info->history_count + 1;
    return has_end ? 0 : EBADMSG;
}

enum pyr_err mirror_file_describe(const struct mirror_file *file,
                                  enum segment_suffix suffix,
                                  bool is_active,
                                  struct segment_info *ret_info,
                                  struct pyr_error *reterr)
{
    struct mirror_reader reader;
    struct segment_info info = {.identity = file->info->identity};
    ASSERT(file->kind == SEGMENT_KIND_DIGEST);

    int errnum = mirror_reader_open(&reader, file, suffix);
    if (errnum == 0) {
        errnum = mirror_describe(&reader, is_active, &info);
    }
    TRY(mirror_reader_close(&reader, errnum, reterr));
    ASSERT(info.entry_count > info.history_count);
    *ret_info = info;
    return PYR_OK;
}

/* Advance *@position over the batches whose CRC is right, toward the end of the file. */
static int mirror_pass_batches(struct mirror_reader *reader, int64_t *position)
{
    TRY_ERRNO(io_bytes(reader->io, reader->file, &reader->end));
    do {
        uint8_t header[BATCH_HEADER_BYTES] = {0};
        struct segment_batch batch;
        TRY_ERRNO(mirror_reader_fill(reader, *position, (struct bytes_mut){header, sizeof header}));
        if (segment_batch_peek(header, reader->end - *position, &batch)) {
            return EBADMSG;
        }
        TRY_ERRNO(mirror_verify_crc(reader, *position, &batch));
        *position += batch.bytes;
        ASSERT(*position <= reader->end);
    } while (*position < reader->end);
    return 0;
}

enum pyr_err mirror_file_scan(const struct mirror_file *file,
                              enum segment_suffix suffix,
                              int64_t *intact_bytes,
                              struct pyr_error *reterr)
{
    struct mirror_reader reader;
    ASSERT(file->kind == SEGMENT_KIND_LOG);

    *intact_bytes = 0;
    int errnum = mirror_reader_open(&reader, file, suffix);
    if (errnum == 0) {
        errnum = mirror_pass_batches(&reader, intact_bytes);
    }
    return mirror_reader_close(&reader, errnum, reterr);
}

/* -- Copying -- */

static enum pyr_err mirror_write_copy(const struct mirror_file *file,
                                      enum segment_suffix from,
                                      const char *path,
                                      struct pyr_error *reterr)
{
    struct mirror_reader reader;
    struct io_file *copy = nullptr;
    struct bytes part = {0};

    int read_errnum = mirror_reader_open(&reader, file, from);
    /* A leftover file may have bad sectors. */
    IGNORE_ERROR(io_remove(file->io, path), "if the file stays, the open fails");
    int errnum = io_open(file->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_EXCLUSIVE, &copy);
    for (int64_t at = 0; at < reader.end && errnum == 0 && read_errnum == 0;
         at += (int64_t)part.count) {
        read_errnum = mirror_reader_peek(&reader, at, reader.end - at, &part);
        if (read_errnum == 0) {
            errnum = io_write_whole(file->io, copy, part, at, false);
        }
    }
    if (errnum == 0 && read_errnum == 0) {
        errnum = io_sync(file->io, copy);
    }
    io_close(file->io, copy);
    TRY(mirror_reader_close(&reader, read_errnum, reterr));
    return err_check_errno(reterr, errnum, "write '%s'", path);
}

enum pyr_err mirror_file_stage(const struct mirror_file *file,
                               enum segment_suffix from,
                               struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    ASSERT(from != SEGMENT_SUFFIX_COPY_NEW); /* That file is removed first. */

    segment_path(path, file->dir, file->info->identity.offset_base, file->kind,
                 SEGMENT_SUFFIX_COPY_NEW);
    enum pyr_err err = mirror_write_copy(file, from, path, reterr);
    if (err == PYR_OK && !MUTANT(mirror_copy_unverified)) {
        err = mirror_file_verify(file, SEGMENT_SUFFIX_COPY_NEW, reterr); /* SEG-20 */
    }
    if (err != PYR_OK) {
        IGNORE_ERROR(io_remove(file->io, path), "the next copy removes the file");
    }
    return err;
}

enum pyr_err mirror_file_replace(const struct mirror_file *file,
                                 enum segment_suffix from,
                                 enum segment_suffix to,
                                 struct pyr_error *reterr)
{
    int64_t base = file->info->identity.offset_base;
    char path_new[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    ASSERT(from != to);
    ASSERT(to == SEGMENT_SUFFIX_NONE || to == SEGMENT_SUFFIX_COPY);

    TRY(mirror_file_stage(file, from, reterr));
    segment_path(path_new, file->dir, base, file->kind, SEGMENT_SUFFIX_COPY_NEW);
    segment_path(path, file->dir, base, file->kind, to);
    return err_check_errno(reterr, io_rename(file->io, path_new, path), "rename '%s'", path_new);
}
