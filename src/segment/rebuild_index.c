/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/rebuild_index.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/full_io.h"
#include "io/grow.h"
#include "record/batch.h"
#include "segment/digest_index.h"
#include "segment/writer.h"

enum {
    ENTRIES_BUFFERED = 256, /* Index entries compared at once. */
};

/* The first and the largest read size of a scan, unless a batch is larger. */
#define SCAN_FIRST_BYTES (8 * KIB)
#define SCAN_BYTES       (1 * MIB)

/* -- Files -- */

enum pyr_err segment_file_open(struct io *io,
                               const struct segment_file_name *name,
                               uint32_t flags,
                               struct io_file **ret_file,
                               struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    segment_path(path, name->dir, name->offset_base, name->kind, SEGMENT_SUFFIX_NONE);
    int errnum = io_open(io, path, flags, &file);
    if (errnum != 0 && (errnum != ENOENT || (flags & IO_OPEN_CREATE))) {
        return err_set_errno(reterr, errnum, "open '%s'", path);
    }
    *ret_file = errnum == 0 ? file : nullptr;
    return PYR_OK;
}

/* -- Checking Kafka's indexes against the digest entries -- */

/* An .index or .timeindex file and a buffer of its expected entries. */
struct index_file {
    struct io *io;
    struct io_file *file; /* The index file; NULL if it is missing during a dry run. */
    size_t entry_bytes;
    uint8_t expected[ENTRIES_BUFFERED * SEGMENT_TIME_ENTRY_BYTES];
    uint32_t expected_count;
    uint32_t count; /* Entries already compared. */
    bool is_dry;
    bool is_wrong;
    int error;
};

/* Compare the buffered entries with the file, and rewrite them if they differ. */
static void index_flush(struct index_file *index)
{
    ASSERT(index->expected_count <= ENTRIES_BUFFERED);

    uint8_t on_disk[sizeof index->expected];
    size_t bytes = index->expected_count * index->entry_bytes;
    size_t got = 0;
    int64_t position = (int64_t)index->count * (int64_t)index->entry_bytes;

    index->count += index->expected_count;
    index->expected_count = 0;
    if (index->error != 0 || bytes == 0) {
        return;
    }
    if (!index->file) {
        index->is_wrong = true;
        return;
    }
    index->error =
        io_read_whole(index->io, index->file, (struct bytes_mut){.data = on_disk, .count = bytes},
                      position, &got);
    if (index->error != 0 || (got == bytes && memcmp(on_disk, index->expected, bytes) == 0)) {
        return;
    }
    index->is_wrong = true;
    if (!index->is_dry) {
        index->error = io_write_whole(index->io, index->file,
                                      (struct bytes){.data = index->expected, .count = bytes},
                                      position, false);
    }
}

static void index_expect(struct index_file *index, const uint8_t *entry)
{
    if (index->expected_count == ENTRIES_BUFFERED) {
        index_flush(index);
    }
    ASSERT(index->expected_count < ENTRIES_BUFFERED);
    memcpy(index->expected + index->expected_count * index->entry_bytes, entry, index->entry_bytes);
    index->expected_count++;
}

/* Computes what a segment's .index and .timeindex files should contain, from the entries of its
 * .digest file (a checksummed offset index). */
struct index_check {
    struct digest_visitor visit;
    const struct segment_info *info;
    int64_t time_last;
    struct io_file *digest;
    struct index_file index;
    struct index_file times;
};

static void check_entry(struct digest_visitor *visit, const struct digest_entry *point)
{
    struct index_check *check = container_of(visit, struct index_check, visit);
    uint8_t entry[SEGMENT_TIME_ENTRY_BYTES];
    bool has_index = (point->kind & DIGEST_ENTRY_INDEX) != 0;
    bool is_end = (point->kind & DIGEST_ENTRY_END) != 0;
    if (has_index) {
        segment_index_entry_put(entry, check->info->identity.offset_base, point);
        index_expect(&check->index, entry);
    }
    if ((has_index || is_end) && point->timestamp_max > check->time_last) {
        segment_time_entry_put(entry, point);
        index_expect(&check->times, entry);
        check->time_last = point->timestamp_max;
    }
}

/* Finish checking the index file: compare its last entries with the expected ones, and truncate any
 * extra entries unless this is a dry run. */
static enum pyr_err index_finish(struct index_file *index, struct pyr_error *reterr)
{
    ASSERT(index->file || index->is_dry);

    int64_t bytes = 0;
    index_flush(index);
    int64_t want = (int64_t)index->count * (int64_t)index->entry_bytes;
    if (index->error == 0 && index->file) {
        index->error = io_bytes(index->io, index->file, &bytes);
    }
    if (index->error == 0 && (bytes != want || !index->file)) {
        index->is_wrong = true;
        if (!index->is_dry) {
            index->error = io_truncate(index->io, index->file, want);
        }
    }
    return err_check_errno(reterr, index->error, "rebuild an index file");
}

static enum pyr_err index_open(struct index_file *index,
                               struct io *io,
                               const char *dir,
                               int64_t offset_base,
                               enum segment_kind kind,
                               struct pyr_error *reterr)
{
    ASSERT(kind == SEGMENT_KIND_INDEX || kind == SEGMENT_KIND_TIMEINDEX);

    uint32_t flags = index->is_dry ? (uint32_t)IO_OPEN_READ
                                   : (uint32_t)(IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE);
    index->io = io;
    index->entry_bytes = kind == SEGMENT_KIND_INDEX ? (size_t)SEGMENT_INDEX_ENTRY_BYTES
                                                    : (size_t)SEGMENT_TIME_ENTRY_BYTES;
    return segment_file_open(io, &(struct segment_file_name){dir, offset_base, kind}, flags,
                             &index->file, reterr);
}

/* Check the segment's .index and .timeindex files against all entries of the segment's
 * checksum index file. */
static enum pyr_err check_entries(struct index_check *check,
                                  struct io *io,
                                  const char *dir,
                                  struct pyr_error *reterr)
{
    int64_t base = check->info->identity.offset_base;
    TRY(index_open(&check->index, io, dir, base, SEGMENT_KIND_INDEX, reterr));
    TRY(index_open(&check->times, io, dir, base, SEGMENT_KIND_TIMEINDEX, reterr));
    TRY(segment_file_open(io, &(struct segment_file_name){dir, base, SEGMENT_KIND_DIGEST},
                          IO_OPEN_READ, &check->digest, reterr));
    if (!check->digest) {
        return err_set(reterr, PYR_ERR_CORRUPT, "%020" PRId64 ".digest is missing", base);
    }

    struct segment_restored restored;
    struct segment_info start = *check->info;
    start.index_count = 0;
    start.time_count = 0;
    start.index_position = 0;
    start.time_last = -1;
    struct digest_index points = {.io = io, .digest = check->digest, .info = &start};
    TRY(digest_index_restore(&points, INT64_MAX, &check->visit, &restored, reterr));
    if (!restored.is_valid) {
        return err_set(reterr, PYR_ERR_CORRUPT, "%020" PRId64 ".digest: an entry is corrupt",
                       start.identity.offset_base);
    }
    if (restored.has_end) {
        check_entry(&check->visit, &restored.end);
    }
    TRY(index_finish(&check->index, reterr));
    return index_finish(&check->times, reterr);
}

static enum pyr_err check_indexes(struct io *io,
                                  const char *dir,
                                  const struct segment_info *info,
                                  bool is_dry_run,
                                  uint32_t *ret_rebuilt,
                                  struct pyr_error *reterr)
{
    struct index_check *check = io_alloc(io, sizeof *check, alignof(struct index_check));
    if (!check) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory checking a segment index");
    }
    check->visit.on_entry = check_entry;
    check->info = info;
    check->time_last = -1;
    check->index.is_dry = is_dry_run;
    check->times.is_dry = is_dry_run;
    enum pyr_err err = check_entries(check, io, dir, reterr);
    if (err == PYR_OK) {
        *ret_rebuilt = (uint32_t)check->index.is_wrong + (uint32_t)check->times.is_wrong;
    }
    io_close(io, check->digest);
    io_close(io, check->index.file);
    io_close(io, check->times.file);
    io_free(io, check);
    return err;
}

enum pyr_err segment_rebuild_index(struct io *io,
                                   const char *dir,
                                   const struct segment_info *info,
                                   bool is_dry_run,
                                   uint32_t *ret_rebuilt,
                                   struct pyr_error *reterr)
{
    enum pyr_err err = check_indexes(io, dir, info, is_dry_run, ret_rebuilt, reterr);
    if (err != PYR_ERR_IO || is_dry_run) {
        return err;
    }
    /* New files avoid a bad sector. */
    for (enum segment_kind kind = SEGMENT_KIND_INDEX; kind <= SEGMENT_KIND_TIMEINDEX; kind++) {
        char path[PATH_BYTES_MAX];
        segment_path(path, dir, info->identity.offset_base, kind, SEGMENT_SUFFIX_NONE);
        IGNORE_ERROR(io_remove(io, path), "the check below reports a file that it cannot use");
    }
    return check_indexes(io, dir, info, false, ret_rebuilt, reterr);
}

/* -- Scanning the .log -- */

struct walk {
    struct segment_rebuild *rebuild;
    struct io_file *log;
    /* The segment's existing checksummed offset index (.digest file). A dry run compares it with
     * the scanned batches. */
    struct io_file *digest;
    bool is_index_sparse; /* It lacks entries, so its later ones are at other positions. */
    int64_t log_bytes;
    struct bytes_mut buffer;
    uint32_t buffer_position; /* File position of the buffer. */
    size_t buffer_count;
    struct segment_writer writer;
};

/* Grow the buffer to @count bytes, discarding its contents. */
static enum pyr_err scan_grow(struct walk *walk, size_t count, struct pyr_error *reterr)
{
    if (!IO_ENSURE(walk->rebuild->io, &walk->buffer, count, BLOCK_BYTES)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory scanning a segment");
    }
    return PYR_OK;
}

/* Buffer at least @count bytes from the current position, or up to the end of the file. */
static enum pyr_err scan_fill(struct walk *walk,
                              size_t count,
                              struct bytes *ret_data,
                              struct pyr_error *reterr)
{
    ASSERT(walk->buffer.data);
    ASSERT(walk->buffer_count <= walk->buffer.count);

    struct segment_rebuild *rebuild = walk->rebuild;
    uint32_t position = rebuild->info.end.position;
    ASSERT(position >= walk->buffer_position);
    size_t skip = position - walk->buffer_position;
    if (skip + count > walk->buffer_count) {
        TRY(scan_grow(walk, count, reterr));
        /* The reads grow with the scan, because most scans check only the last few batches. */
        size_t read_bytes = MAX(count, SCAN_FIRST_BYTES + rebuild->bytes_scanned);
        const struct bytes_mut space = {walk->buffer.data, MIN(read_bytes, walk->buffer.count)};
        int errnum = io_read_whole(rebuild->io, walk->log, space, position, &walk->buffer_count);
        TRY(err_check_errno(reterr, errnum, "scan '%s/%020" PRId64 ".log'", rebuild->dir,
                            rebuild->info.identity.offset_base));
        walk->buffer_position = position;
        skip = 0;
    }
    *ret_data =
        (struct bytes){.data = walk->buffer.data + skip, .count = walk->buffer_count - skip};
    ASSERT(skip <= walk->buffer_count);
    return PYR_OK;
}

/* Read and verify the next batch. If it is invalid, sets rebuild->why. */
static enum pyr_err scan_next(struct walk *walk,
                              struct bytes *ret_data,
                              struct segment_batch *ret_batch,
                              struct pyr_error *reterr)
{
    struct segment_rebuild *rebuild = walk->rebuild;
    int64_t left = walk->log_bytes - rebuild->info.end.position;
    struct pyr_error why_error = {0};
    struct batch_header header;
    struct bytes data = {0};

    TRY(scan_fill(walk, left < BATCH_HEADER_BYTES ? (size_t)left : BATCH_HEADER_BYTES, &data,
                  reterr));
    const char *why = data.count < BATCH_HEADER_BYTES
                          ? "fewer bytes than a batch header"
                          : segment_batch_peek(data.data, left, ret_batch);
    if (!why) {
        TRY(scan_fill(walk, ret_batch->bytes, &data, reterr));
    }
    if (!why && batch_read_verified(data, &header, &why_error) != PYR_OK) {
        why = why_error.message;
    }
    if (!why && rebuild->known_end && ret_batch->epoch > rebuild->known_end->epoch) {
        why = "the batch's epoch is higher than the log's";
    }
    struct digest_entry point = rebuild->info.end;
    struct segment_batch batch;
    if (!why) {
        enum pyr_err err =
            segment_chain_step(&rebuild->info, data.data, left, &point, &batch, &why);
        ASSERT(err == PYR_OK || why);
    }
    (void)snprintf(rebuild->why, sizeof rebuild->why, "%s", why ? why : "");
    *ret_data = data;
    return PYR_OK;
}

/* Return whether the next header is all zeros, which marks preallocated space. */
static bool is_blank(struct walk *walk)
{
    struct bytes data = {0};
    int64_t left = walk->log_bytes - walk->rebuild->info.end.position;
    size_t count = left < BATCH_HEADER_BYTES ? (size_t)left : BATCH_HEADER_BYTES;
    if (scan_fill(walk, count, &data, nullptr) != PYR_OK) {
        return false;
    }
    for (size_t index = 0; index < data.count && index < count; index++) {
        if (data.data[index] != 0) {
            return false;
        }
    }
    return true;
}

/* Check that the segment has valid batches up to the end offset that the caller expects, and count
 * the bytes that follow the last valid batch. */
static enum pyr_err scan_finish(struct walk *walk, struct pyr_error *reterr)
{
    ASSERT(walk->rebuild->info.end.offset >= walk->rebuild->info.start.offset);

    struct segment_rebuild *rebuild = walk->rebuild;
    const struct segment_info *info = &rebuild->info;
    if (info->end.offset < rebuild->offset_end || info->end.position > walk->log_bytes) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/%020" PRId64 ".log' at position %" PRIu32 ", offset %" PRId64
                       ": %s; the file should hold valid batches up to offset %" PRId64,
                       rebuild->dir, info->identity.offset_base, info->end.position,
                       info->end.offset, rebuild->why, rebuild->offset_end);
    }
    if (is_blank(walk)) {
        rebuild->why[0] = '\0';
    } else {
        rebuild->bytes_trailing = (uint64_t)(walk->log_bytes - info->end.position);
    }
    return PYR_OK;
}

/* Return whether the recomputed entry @point matches the one stored in the segment's checksum index
 * (.digest file). A stored entry that is missing or invalid counts as a match. */
static bool entry_matches(struct walk *walk, const struct digest_entry *point)
{
    const struct segment_info *info = &walk->rebuild->info;
    struct digest_entry on_disk;
    if (!walk->digest || walk->is_index_sparse ||
        digest_entry_read(walk->rebuild->io, walk->digest, &info->identity, info->entry_count,
                          &on_disk) != 0) {
        return true;
    }
    /* Recovery writes no entries for damaged batches, and their repair adds none. No damage that
     * passes the CRCs could cause an entry other than one for an epoch. */
    if (on_disk.position > point->position && !(point->kind & DIGEST_ENTRY_EPOCH)) {
        walk->is_index_sparse = true;
        return true;
    }
    return on_disk.digest == point->digest && on_disk.position == point->position &&
           on_disk.offset == point->offset;
}

/* Add a scanned batch to the segment's indexes. In a dry run, write nothing and update only the
 * segment's in-memory metadata. */
static enum pyr_err scan_add_batch(struct walk *walk,
                                   struct bytes data,
                                   struct segment_batch *ret_batch,
                                   const char **ret_why,
                                   struct pyr_error *reterr)
{
    struct segment_info *info = &walk->rebuild->info;
    struct digest_entry point = {0};
    int64_t clock_ms = info->end.clock_ms;
    if (!MUTANT(rebuild_without_stamps)) {
        clock_ms = segment_clock_after(data, MAX(clock_ms, walk->rebuild->clock_ms));
    }
    if (!walk->rebuild->is_dry_run) {
        return segment_writer_add(&walk->writer, data, clock_ms, ret_batch, ret_why, reterr);
    }
    TRY(segment_info_add_batch(info, data, clock_ms, &point, ret_batch, ret_why));
    if (point.kind != 0) {
        if (!entry_matches(walk, &point)) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "'%s/%020" PRId64 ".log' at position %" PRIu32 ", offset %" PRId64
                           ": running checksum mismatch: an earlier batch has a corrupt offset, "
                           "epoch or length",
                           walk->rebuild->dir, info->identity.offset_base, point.position,
                           point.offset);
        }
        (void)segment_info_count_entry(info, &point);
    }
    return PYR_OK;
}

static enum pyr_err scan_batches(struct walk *walk, struct pyr_error *reterr)
{
    ASSERT(walk->rebuild->batches == 0);

    struct segment_rebuild *rebuild = walk->rebuild;
    struct segment_info *info = &rebuild->info;
    while (info->end.position < walk->log_bytes &&
           (rebuild->may_scan_past_end || info->end.offset < rebuild->offset_end)) {
        struct segment_batch batch = {0};
        struct bytes data = {0};
        TRY(scan_next(walk, &data, &batch, reterr));
        if (rebuild->why[0] != '\0') {
            break;
        }
        if (batch.offset_base < rebuild->offset_end && batch.offset_end > rebuild->offset_end) {
            return err_set(reterr, PYR_ERR_INVALID, "offset %" PRId64 " of '%s' is inside a batch",
                           rebuild->offset_end, rebuild->dir);
        }
        const char *why = nullptr;
        uint32_t position = info->end.position;
        TRY(scan_add_batch(walk, data, &batch, &why, reterr));
        ASSERT(info->end.position == position + batch.bytes);
        ASSERT(info->end.offset == batch.offset_end); /* SEG-4 */
        rebuild->batches++;
        rebuild->records += batch.record_count;
        rebuild->bytes_scanned += batch.bytes;
    }
    if (info->end.position >= walk->log_bytes) {
        (void)snprintf(rebuild->why, sizeof rebuild->why, "the file ends");
    }
    return scan_finish(walk, reterr);
}

/* -- Rebuilding -- */

/* Restore the segment's metadata from its checksum index (.digest file), up to
 * rebuild->offset_trusted. Sets *@ret_is_new if that file is unusable and must be created again. */
static enum pyr_err restore(struct segment_rebuild *rebuild,
                            struct io_file *digest,
                            bool *ret_is_new,
                            struct pyr_error *reterr)
{
    ASSERT(!rebuild->info.is_cleaned);
    ASSERT(rebuild->offset_trusted > rebuild->info.identity.offset_base);

    uint8_t data[SEGMENT_DIGEST_HEADER_BYTES + DIGEST_ENTRY_BYTES];
    struct segment_digest_header header;
    struct digest_entry start;
    struct segment_restored restored;
    size_t count = 0;

    *ret_is_new = true;
    if (!digest) {
        return PYR_OK;
    }
    int errnum = io_read_whole(rebuild->io, digest,
                               (struct bytes_mut){.data = data, .count = sizeof data}, 0, &count);
    TRY(err_check_errno(reterr, errnum, "cannot read a .digest file in '%s'", rebuild->dir));
    if (count < sizeof data ||
        segment_digest_header_get(data, &rebuild->info.identity, &header) != PYR_OK ||
        header.is_cleaned ||
        !digest_entry_get(data + SEGMENT_DIGEST_HEADER_BYTES, &rebuild->info.identity, 0, &start) ||
        start.digest != rebuild->info.start.digest) {
        return PYR_OK;
    }
    rebuild->info.start.clock_ms = start.clock_ms;
    rebuild->info.end = rebuild->info.start;
    struct digest_index points = {.io = rebuild->io, .digest = digest, .info = &rebuild->info};
    TRY(digest_index_restore(&points, rebuild->offset_trusted, nullptr, &restored, reterr));
    rebuild->info = restored.info;
    *ret_is_new = false;
    return PYR_OK;
}

/* Extend the metadata from restore() over the last interval, whose batches are damaged. */
static enum pyr_err pass_damaged_interval(struct walk *walk, bool is_new, struct pyr_error *reterr)
{
    struct segment_rebuild *rebuild = walk->rebuild;
    const struct digest_entry *known = rebuild->known_end;
    struct segment_info *info = &rebuild->info;
    struct digest_entry last;
    int32_t epoch = info->start.epoch;

    /* restore() has left out the last entry. If there is none, the interval is the whole
     * segment. */
    int errnum = ENOMSG;
    if (!is_new) {
        errnum =
            digest_entry_read(rebuild->io, walk->digest, &info->identity, info->entry_count, &last);
    }
    if (errnum == ENOMEM) {
        return err_set_errno(reterr, errnum, "cannot read a .digest file in '%s'", rebuild->dir);
    }
    if (errnum == 0 && last.position == info->end.position) {
        epoch = last.batch_epoch;
        info->end.clock_ms = last.clock_ms;
        info->end.timestamp_max = last.timestamp_max;
        info->end.timestamp_offset = last.timestamp_offset;
        (void)segment_info_count_entry(info, &last);
    }
    if (is_new || epoch != known->epoch || info->end.position >= known->position ||
        known->position - info->end.position > BATCH_BYTES_MAX + SEGMENT_INDEX_INTERVAL_BYTES) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/%020" PRId64 ".digest' is damaged too",
                       rebuild->dir, info->identity.offset_base);
    }
    rebuild->offset_damaged = info->end.offset;
    /* Any batch of the interval may be an abort marker. A count of one would not do, because gap.c
     * subtracts the intact markers, and would then take a lost one for a commit. */
    info->end.abort_count += ((known->position - info->end.position) / BATCH_HEADER_BYTES) + 1;
    info->is_stride_due =
        known->offset / SEGMENT_STRIDE_OFFSETS > info->end.offset / SEGMENT_STRIDE_OFFSETS;
    info->end.offset = known->offset;
    info->end.position = known->position;
    info->end.digest = info->history_digest = known->digest;
    info->end.epoch = known->epoch;
    info->end.internal_count = known->internal_count;
    if (known->timestamp_max > info->end.timestamp_max) {
        info->end.timestamp_max = known->timestamp_max;
        info->end.timestamp_offset = (uint32_t)(known->offset - 1 - info->identity.offset_base);
    }
    return PYR_OK;
}

/* Seal and sync the segment if rebuild->is_sealed is set. Otherwise flush it, and cut its .digest
 * index file off after the last entry written. */
static enum pyr_err finish(struct segment_rebuild *rebuild,
                           struct segment_writer *writer,
                           struct pyr_error *reterr)
{
    if (rebuild->is_sealed) {
        TRY(segment_writer_seal(writer, reterr));
        return segment_writer_sync(writer, reterr);
    }
    TRY(segment_writer_flush(writer, reterr));
    int errnum = io_truncate(rebuild->io, writer->files[SEGMENT_KIND_DIGEST],
                             digest_entry_position(rebuild->info.entry_count));
    return err_check_errno(reterr, errnum, "cannot truncate a .digest file in '%s'", rebuild->dir);
}

static enum pyr_err scan_and_index(struct segment_rebuild *rebuild,
                                   struct walk *walk,
                                   bool is_new,
                                   struct pyr_error *reterr)
{
    TRY(segment_writer_open(&walk->writer, rebuild->io, rebuild->dir, SEGMENT_SUFFIX_NONE,
                            &rebuild->info, reterr));
    if (is_new) {
        rebuild->rebuilt++;
        TRY(segment_writer_create_files(&walk->writer, reterr));
    }
    if (!walk->writer.files[SEGMENT_KIND_DIGEST]) {
        TRY(segment_file_open(
            rebuild->io,
            &(struct segment_file_name){rebuild->dir, rebuild->info.identity.offset_base,
                                        SEGMENT_KIND_DIGEST},
            IO_OPEN_READ | IO_OPEN_WRITE, &walk->writer.files[SEGMENT_KIND_DIGEST], reterr));
    }
    if (!rebuild->passes_damage) {
        TRY(scan_batches(walk, reterr));
    }
    return finish(rebuild, &walk->writer, reterr);
}

/* Open the .log. The caller releases what @walk holds, even after an error. */
static enum pyr_err walk_open(struct walk *walk, struct pyr_error *reterr)
{
    struct segment_rebuild *rebuild = walk->rebuild;
    const struct segment_file_name name = {rebuild->dir, rebuild->info.identity.offset_base,
                                           SEGMENT_KIND_LOG};
    TRY(segment_file_open(rebuild->io, &name, IO_OPEN_READ, &walk->log, reterr));
    if (!walk->log) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/%020" PRId64 ".log' is missing", name.dir,
                       name.offset_base);
    }
    int errnum = io_bytes(rebuild->io, walk->log, &walk->log_bytes);
    TRY(err_check_errno(reterr, errnum, "cannot get the size of a segment of '%s'", name.dir));
    return scan_grow(walk, (size_t)MIN(walk->log_bytes + 1, SCAN_BYTES), reterr);
}

static enum pyr_err scan_segment(struct walk *walk, bool *ret_is_new, struct pyr_error *reterr)
{
    struct segment_rebuild *rebuild = walk->rebuild;
    const struct segment_file_name name = {rebuild->dir, rebuild->info.identity.offset_base,
                                           SEGMENT_KIND_DIGEST};
    TRY(walk_open(walk, reterr));
    TRY(segment_file_open(rebuild->io, &name, IO_OPEN_READ, &walk->digest, reterr));
    if (rebuild->is_dry_run) {
        return scan_batches(walk, reterr);
    }
    TRY(restore(rebuild, walk->digest, ret_is_new, reterr));
    if (rebuild->passes_damage) {
        TRY(pass_damaged_interval(walk, *ret_is_new, reterr));
    }
    enum pyr_err err = scan_and_index(rebuild, walk, *ret_is_new, reterr);
    segment_writer_close(&walk->writer);
    return err;
}

enum pyr_err segment_rebuild(struct segment_rebuild *rebuild, struct pyr_error *reterr)
{
    ASSERT(!rebuild->is_sealed || (!rebuild->may_scan_past_end && !rebuild->is_dry_run));
    ASSERT(rebuild->offset_end >= rebuild->info.identity.offset_base);
    ASSERT(!rebuild->info.is_cleaned);
    ASSERT(!rebuild->passes_damage || (rebuild->known_end && !rebuild->is_dry_run));

    struct walk walk = {.rebuild = rebuild};
    bool is_new = true;
    enum pyr_err err = scan_segment(&walk, &is_new, reterr);
    io_free(rebuild->io, walk.buffer.data);
    io_close(rebuild->io, walk.digest);
    io_close(rebuild->io, walk.log);
    TRY(err);
    if (!rebuild->is_dry_run && !MUTANT(stale_index_trusted)) {
        uint32_t rebuilt = 0;
        TRY(segment_rebuild_index(rebuild->io, rebuild->dir, &rebuild->info, false, &rebuilt,
                                  reterr));
        rebuild->rebuilt += is_new ? 0 : rebuilt;
    }
    return PYR_OK;
}

static enum pyr_err scan_whole_log(struct walk *walk,
                                   struct segment_writer *writer,
                                   struct pyr_error *reterr)
{
    struct segment_rebuild *rebuild = walk->rebuild;
    struct segment_info *info = &rebuild->info;

    TRY(walk_open(walk, reterr));
    rebuild->file_bytes = walk->log_bytes;
    while (info->end.position < walk->log_bytes) {
        struct segment_batch batch = {0};
        struct bytes data = {0};
        struct digest_entry entry;
        const char *why = nullptr;

        TRY(scan_next(walk, &data, &batch, reterr));
        if (rebuild->why[0] != '\0') {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "'%s/%020" PRId64 ".log' at position %" PRIu32 ": %s", rebuild->dir,
                           info->identity.offset_base, info->end.position, rebuild->why);
        }
        const struct batch_header header = batch_header_of(data);
        if (!batch_is_lost(&header)) {
            rebuild->has_holes |= batch.offset_end - info->end.offset != batch.record_count;
        }
        int64_t clock_ms = segment_clock_after(data, MAX(info->end.clock_ms, rebuild->clock_ms));
        if (writer) {
            TRY(segment_writer_add(writer, data, clock_ms, &batch, &why, reterr));
        } else {
            TRY(segment_info_add_batch(info, data, clock_ms, &entry, &batch, &why));
        }
    }
    ASSERT(info->end.position == walk->log_bytes);
    return PYR_OK;
}

enum pyr_err segment_scan(struct segment_rebuild *rebuild,
                          struct segment_writer *writer,
                          struct pyr_error *reterr)
{
    ASSERT(!writer || writer->info == &rebuild->info);
    ASSERT(rebuild->info.end.position == 0);

    struct walk walk = {.rebuild = rebuild};
    enum pyr_err err = scan_whole_log(&walk, writer, reterr);
    io_free(rebuild->io, walk.buffer.data);
    io_close(rebuild->io, walk.log);
    return err;
}

/* -- Quick check -- */

/* A segment index file that is being checked, and the first I/O error from reading it. The check
 * reports that error instead of declaring the file corrupt, because a corrupt index gets rebuilt,
 * which would overwrite a file that may be valid. */
struct probe {
    struct io *io;
    struct io_file *file;
    int error;
};

/* Return false on a short read or an error. */
static bool read_exactly(struct probe *probe, uint8_t *data, size_t count, int64_t position)
{
    size_t got = 0;
    if (position < 0 || probe->error != 0) {
        return false;
    }
    probe->error = io_read_whole(probe->io, probe->file,
                                 (struct bytes_mut){.data = data, .count = count}, position, &got);
    return probe->error == 0 && got == count;
}

/* Read the first (START) and last (END) entries of a segment's checksum index (.digest file). For a
 * compacted segment, also read the last entry kept from before compaction. */
static enum segment_status probe_digest(struct probe *digest, struct segment_info *info)
{
    uint8_t data[DIGEST_ENTRY_BYTES + SEGMENT_DIGEST_HEADER_BYTES];
    struct segment_digest_header header;
    struct digest_entry point;
    int64_t bytes = 0;

    digest->error = io_bytes(digest->io, digest->file, &bytes);
    if (!read_exactly(digest, data, SEGMENT_DIGEST_HEADER_BYTES, 0) ||
        segment_digest_header_get(data, &info->identity, &header) != PYR_OK) {
        return SEGMENT_STATUS_BAD;
    }
    uint32_t slots = digest_entry_slots(bytes);
    uint32_t first = header.history_count;
    if (slots <= first ||
        !read_exactly(digest, data, DIGEST_ENTRY_BYTES, digest_entry_position(first)) ||
        !digest_entry_get(data, &info->identity, first, &info->start) ||
        !(info->start.kind & DIGEST_ENTRY_START)) {
        return SEGMENT_STATUS_BAD;
    }
    info->is_cleaned = header.is_cleaned;
    info->is_salvaged = header.is_salvaged;
    info->history_count = header.history_count;
    info->generation = header.generation;
    info->end = info->start;
    info->entry_count = first + 1;
    uint32_t last = slots - 1;
    bool is_whole = bytes == digest_entry_position(slots);
    if (!is_whole || !read_exactly(digest, data, DIGEST_ENTRY_BYTES, digest_entry_position(last)) ||
        !digest_entry_get(data, &info->identity, last, &point) ||
        !(point.kind & DIGEST_ENTRY_END)) {
        return header.is_cleaned ? SEGMENT_STATUS_BAD : SEGMENT_STATUS_UNSEALED;
    }
    info->end = point;
    info->entry_count = slots;
    info->index_count = point.batch_delta;
    info->time_last = point.timestamp_max;
    info->history_digest = point.digest;
    if (header.is_cleaned) {
        if (first == 0 ||
            !read_exactly(digest, data, DIGEST_ENTRY_BYTES, digest_entry_position(first - 1)) ||
            !digest_entry_get(data, &info->identity, first - 1, &point)) {
            return SEGMENT_STATUS_BAD;
        }
        info->history_digest = point.digest;
    }
    return SEGMENT_STATUS_GOOD;
}

enum pyr_err segment_probe_digest(struct io *io,
                                  const char *dir,
                                  const struct segment_identity *identity,
                                  enum segment_suffix suffix,
                                  struct segment_info *ret_info,
                                  struct pyr_error *reterr)
{
    struct segment_info info = {.identity = *identity, .time_last = -1};
    struct probe probe = {.io = io};
    char path[PATH_BYTES_MAX];

    segment_path(path, dir, identity->offset_base, SEGMENT_KIND_DIGEST, suffix);
    int errnum = io_open(io, path, IO_OPEN_READ, &probe.file);
    if (errnum == ENOENT) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' is missing", path);
    }
    TRY(err_check_errno(reterr, errnum, "open '%s'", path));
    enum segment_status status = probe_digest(&probe, &info);
    io_close(io, probe.file);
    TRY(err_check_errno(reterr, probe.error, "read '%s'", path));
    if (status != SEGMENT_STATUS_GOOD) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s' is damaged", path);
    }
    *ret_info = info;
    return PYR_OK;
}

/* Return whether the sizes of the .index and .timeindex files, and the last indexed timestamp,
 * match the last entry of the segment's checksummed index (.digest file). */
static bool is_index_good(struct io *io, const char *dir, struct segment_info *info)
{
    struct io_file *index = nullptr;
    struct io_file *times = nullptr;
    int64_t index_bytes = -1;
    int64_t time_bytes = -1;
    int64_t offset_base = info->identity.offset_base;
    uint8_t want[SEGMENT_TIME_ENTRY_BYTES];
    uint8_t on_disk[SEGMENT_TIME_ENTRY_BYTES];
    bool is_good =
        segment_file_open(io, &(struct segment_file_name){dir, offset_base, SEGMENT_KIND_INDEX},
                          IO_OPEN_READ, &index, nullptr) == PYR_OK &&
        segment_file_open(io, &(struct segment_file_name){dir, offset_base, SEGMENT_KIND_TIMEINDEX},
                          IO_OPEN_READ, &times, nullptr) == PYR_OK &&
        index && times && io_bytes(io, index, &index_bytes) == 0 &&
        io_bytes(io, times, &time_bytes) == 0;
    is_good = is_good && index_bytes == (int64_t)info->index_count * SEGMENT_INDEX_ENTRY_BYTES &&
              time_bytes % SEGMENT_TIME_ENTRY_BYTES == 0;
    if (is_good && info->end.timestamp_max > -1) {
        segment_time_entry_put(want, &info->end);
        struct probe probe = {.io = io, .file = times};
        is_good =
            read_exactly(&probe, on_disk, sizeof on_disk, time_bytes - (int64_t)sizeof on_disk) &&
            memcmp(want, on_disk, sizeof want) == 0;
    }
    info->time_count = is_good ? (uint32_t)(time_bytes / SEGMENT_TIME_ENTRY_BYTES) : 0;
    io_close(io, index);
    io_close(io, times);
    return is_good || MUTANT(stale_index_trusted);
}

enum pyr_err segment_probe(struct io *io,
                           const char *dir,
                           const struct segment_identity *identity,
                           enum segment_status *ret_status,
                           struct segment_info *ret_info,
                           struct pyr_error *reterr)
{
    struct segment_info info = {.identity = *identity, .time_last = -1};
    struct io_file *digest = nullptr;
    struct io_file *log = nullptr;
    int64_t log_bytes = -1;
    ASSERT(identity->offset_base >= 0);
    TRY(segment_file_open(
        io, &(struct segment_file_name){dir, identity->offset_base, SEGMENT_KIND_DIGEST},
        IO_OPEN_READ, &digest, reterr));
    struct probe probe = {.io = io, .file = digest};
    enum segment_status status = digest ? probe_digest(&probe, &info) : SEGMENT_STATUS_BAD;
    io_close(io, digest);
    TRY(err_check_errno(reterr, probe.error, "read '%s/%020" PRId64 ".digest'", dir,
                        identity->offset_base));
    TRY(segment_file_open(io,
                          &(struct segment_file_name){dir, identity->offset_base, SEGMENT_KIND_LOG},
                          IO_OPEN_READ, &log, reterr));
    if (log && io_bytes(io, log, &log_bytes) != 0) {
        log_bytes = -1;
    }
    io_close(io, log);
    if (status == SEGMENT_STATUS_GOOD && log_bytes != info.end.position) {
        status = info.is_cleaned ? SEGMENT_STATUS_BAD : SEGMENT_STATUS_UNSEALED;
    }
    if (status == SEGMENT_STATUS_GOOD && !is_index_good(io, dir, &info)) {
        status = SEGMENT_STATUS_INDEX_BAD;
    }
    info.bytes_allocated = info.end.position;
    ASSERT(status == SEGMENT_STATUS_BAD || info.entry_count > info.history_count);
    *ret_status = status;
    *ret_info = info;
    return PYR_OK;
}
