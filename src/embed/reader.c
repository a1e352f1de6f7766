/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sequential, zero-copy reading of an embedded log.
 *
 * A reader fetches several consecutive batches (a run) at a time. Recent batches are read in place
 * from the write cache, whose memory the reader pins. Older ones come from a segment file, either
 * memory-mapped or copied into the reader's buffer. The reader holds the store's lock only to fetch
 * a run, not to iterate over it. Compressed batches are decompressed into a second buffer. Buffers
 * are allocated on first use.
 *
 * Every byte of a run is checksummed, so the first run after a seek is small, to keep random reads
 * cheap. Runs grow as the reader continues sequentially.
 *
 *      run    | batch | batch | batch |          batch  | header | record | record |
 *                       ^ run_position                             ^ iterator
 *
 * Invariants:
 *   EMB-5  A returned record stays valid until the next call on the reader.
 */
#include "partition/log/reader.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/mutant.h"
#include "embed/log.h"
#include "io/grow.h"
#include "record/compress.h"
#include "record/public_record.h"

/* Maximum consecutive retries when a segment file is missing. Retention or compaction may have just
 * replaced it, but a file that was deleted externally will not come back. */
#define MISSING_MAX 100

struct pyr_reader {
    struct pyr_log *log;
    bool is_counted;    /* In log->reader_count. */
    int64_t offset;     /* Offset of the next record to return. */
    int64_t cleaned_to; /* See partition_view_continue(). */

    /* The following fields describe the batches that were last fetched from the log. */
    /* Holds a reference on the cache chunk, if the batches come from the cache. */
    struct partition_view view;
    /* If the batches were read from a segment file, this owns the memory that holds them. */
    struct log_reader segments;
    struct bytes run;
    size_t run_position;
    int64_t run_next; /* Offset at which the next read of batches starts. */

    /* Iterates over the records of the current batch. */
    struct record_iter iter;
    bool is_in_batch;
    struct pyr_header headers[RECORD_HEADERS_MAX];

    struct cache_cursor place;
    struct segment_cursor cursor;
    size_t read_bytes; /* Size limit of the next read of batches; READ_BYTES_FIRST after a seek. */
    uint32_t missing_retries;      /* Consecutive attempts that found the segment file missing. */
    struct bytes_mut decompressed; /* Decompressed records of the current batch. */
    struct bytes_mut workspace;
};

void log_flush_for_readers(struct pyr_log *log)
{
    struct partition *partition = log->partition;
    if (!log_has_open_batch(log) || partition->options.policy == PARTITION_POLICY_ALWAYS) {
        return;
    }

    /* Only this batch matters. While the lock is released, another thread may seal it and open the
     * next one. */
    int64_t batch_offset = partition->offset_end;
    while (partition->offset_end == batch_offset && log_seal(log, nullptr) == PYR_ERR_BUSY &&
           !log_is_blocked_on_disk_full(log)) {
        store_wait_for_space(log->store, partition->shard);
    }

    /* Make sure that a thread runs the event loop, so that the WAL syncs the batch on time. */
    shard_kick(partition->shard);
    store_ensure_driver(log->store);
}

static void run_release(struct pyr_reader *reader)
{
    if (reader->view.kind != PARTITION_VIEW_NONE) {
        store_lock(reader->log->store);
        partition_view_release(reader->log->partition, &reader->view);
        store_unlock(reader->log->store);
    }
    log_reader_release(&reader->segments);
    reader->run = (struct bytes){nullptr, 0};
    reader->run_position = 0;
    reader->is_in_batch = false;
}

/* Read consecutive batches from the segment that reader->view holds a reference to, then release
 * that reference. */
static enum pyr_err run_from_segment(struct pyr_reader *reader, struct pyr_error *reterr)
{
    const struct segment_read want = {.offset = reader->offset,
                                      .offset_end = reader->view.offset_end,
                                      .bytes_max = reader->read_bytes,
                                      .cursor = &reader->cursor};
    reader->segments.buffer_bytes_min = READ_BYTES_DEFAULT;
    enum pyr_err err = log_reader_read(&reader->segments, &reader->view.segment, want, reterr);
    store_lock(reader->log->store);
    partition_view_release(reader->log->partition, &reader->view);
    store_unlock(reader->log->store);
    TRY(err);
    size_t grown = reader->read_bytes * READ_BYTES_GROWTH;
    reader->read_bytes = MIN(grown, READ_BYTES_DEFAULT);
    reader->run = reader->segments.run.data;
    reader->run_next = reader->segments.run.offset_next;
    return PYR_OK;
}

/* Wait until a record is committed at the reader's offset. Releases the store lock, which the
 * caller holds. */
static enum pyr_err run_wait_unlock(struct pyr_reader *reader,
                                    uint64_t deadline_ns,
                                    struct pyr_error *reterr)
{
    struct pyr_store *store = reader->log->store;
    if (deadline_ns == 0) {
        store_unlock(store);
        return err_set(reterr, PYR_ERR_TIMEOUT, "no new records at the end of log '%s'",
                       reader->log->partition->name);
    }
    struct waiter waiter = {.kind = WAITER_COMMITTED,
                            .is_passive = true,
                            .log = reader->log,
                            .offset_end = reader->offset + 1};
    store_ensure_driver(store);
    enum pyr_err err = store_wait_unlock(store, &waiter, deadline_ns);
    if (err == PYR_ERR_TIMEOUT) {
        return err_set(reterr, err, "no new records at the end of log '%s'",
                       reader->log->partition->name);
    }
    if (err != PYR_OK) {
        return err_set(reterr, err, "log '%s' has failed, so no more records will arrive",
                       reader->log->partition->name);
    }
    return PYR_OK;
}

/* Take the next batches from the place that reader->view points to, either the write cache or a
 * segment, and release the store's mutex. If no batches were available, the caller must retry. */
static enum pyr_err run_from_view_unlock(struct pyr_reader *reader,
                                         uint64_t deadline_ns,
                                         struct pyr_error *reterr)
{
    if (reader->view.kind == PARTITION_VIEW_NONE) {
        return run_wait_unlock(reader, deadline_ns, reterr);
    }
    store_unlock(reader->log->store);
    if (reader->view.kind == PARTITION_VIEW_CACHE) {
        reader->run = reader->view.data;
        reader->run_next = reader->view.offset_next;
        return PYR_OK;
    }
    enum pyr_err err = run_from_segment(reader, reterr);
    if (err == PYR_ERR_NOT_FOUND && reader->missing_retries < MISSING_MAX) {
        reader->missing_retries++;
        return PYR_OK; /* The segment was deleted or replaced concurrently; retry. */
    }
    if (err == PYR_ERR_CORRUPT && reader->missing_retries < MISSING_MAX &&
        log_restore_gap(reader->log, reader->offset, reterr) == PYR_OK) {
        reader->missing_retries++;
        return PYR_OK;
    }
    reader->missing_retries = 0;
    if (err == PYR_OK && reader->run.count == 0) {
        reader->offset = reader->run_next;
    }
    return err;
}

/* Fetch the next consecutive batches, at least one. */
static enum pyr_err run_fetch(struct pyr_reader *reader,
                              uint64_t deadline_ns,
                              struct pyr_error *reterr)
{
    run_release(reader);
    while (reader->run.count == 0) {
        store_lock(reader->log->store);
        if (reader->offset >= reader->log->partition->offset_committed) {
            log_flush_for_readers(reader->log);
        }
        enum pyr_err err =
            partition_view_continue(reader->log->partition, reader->offset, &reader->place,
                                    &reader->cleaned_to, &reader->view, reterr);
        if (err != PYR_OK) {
            store_unlock(reader->log->store);
            return err;
        }
        TRY(run_from_view_unlock(reader, deadline_ns, reterr));
    }
    return PYR_OK;
}

/* Return the records of a batch, decompressing them if necessary. */
static enum pyr_err batch_decompress(struct pyr_reader *reader,
                                     struct bytes batch,
                                     const struct batch_header *header,
                                     struct bytes *ret_records,
                                     struct pyr_error *reterr)
{
    if (batch_codec(header) == BATCH_CODEC_NONE) {
        *ret_records = batch_records(batch, header);
        return PYR_OK;
    }
    enum batch_codec codec = batch_codec(header);
    struct bytes compressed = batch_records(batch, header);
    size_t bytes_max = 0;
    size_t bytes = 0;
    TRY(compress_decoded_bytes_max(codec, compressed, &bytes_max, reterr));
    struct io *io = reader->log->store->io;
    if (!IO_ENSURE(io, &reader->decompressed, align_up(bytes_max, BLOCK_BYTES),
                   COMPRESS_WORKSPACE_ALIGNMENT) ||
        !IO_ENSURE(io, &reader->workspace, compress_decode_workspace_bytes(codec),
                   COMPRESS_WORKSPACE_ALIGNMENT)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while decompressing a batch");
    }
    struct bytes_mut out = {reader->decompressed.data, bytes_max};
    TRY(compress_decode(codec, compressed, reader->workspace, out, &bytes, reterr));
    *ret_records = (struct bytes){out.data, bytes};
    return PYR_OK;
}

/* Move to the next fetched batch, and start iterating over it. */
static enum pyr_err batch_next(struct pyr_reader *reader, struct pyr_error *reterr)
{
    struct bytes rest = bytes_after(reader->run, reader->run_position);
    struct batch_header header;
    TRY(batch_header_read(rest, &header, reterr));
    struct bytes records = {nullptr, 0};
    TRY_WRAP(batch_decompress(reader, rest, &header, &records, reterr), reterr,
             "log '%s', batch at offset %" PRId64, reader->log->partition->name,
             header.base_offset);
    reader->run_position += header.bytes;
    reader->is_in_batch = true;
    record_iter_init(&reader->iter, &header, records);
    return PYR_OK;
}

/* Return the next record of the current batch at or after the reader's offset. Returns false at the
 * end of the batch, or if there is no current batch. */
static bool batch_next_record(struct pyr_reader *reader, struct record_view *view)
{
    while (reader->is_in_batch && record_iter_next(&reader->iter, view)) {
        if (view->offset >= reader->offset) {
            return true;
        }
    }
    return false;
}

enum pyr_err pyr_reader_next(struct pyr_reader *reader,
                             int64_t timeout_ms,
                             struct pyr_record *ret_record,
                             struct pyr_error *reterr)
{
    struct record_view view;
    uint64_t deadline_ns = 0;
    TRY(store_check_fork(reader->log->store, reterr));
    while (!batch_next_record(reader, &view)) {
        if (reader->is_in_batch) {
            reader->is_in_batch = false;
            TRY(record_iter_end(&reader->iter, reterr));
        }
        if (reader->run_position < reader->run.count) {
            TRY(batch_next(reader, reterr));
            continue;
        }
        if (timeout_ms != 0 && deadline_ns == 0) {
            deadline_ns = store_deadline_ns(reader->log->store, timeout_ms);
        }
        if (reader->run.count > 0) {
            reader->offset = MAX(reader->run_next, reader->offset);
        }
        TRY(run_fetch(reader, deadline_ns, reterr));
    }
    reader->offset = view.offset + 1;
    *ret_record = public_record_from_view(&view, reader->headers, RECORD_HEADERS_MAX);
    return PYR_OK;
}

enum pyr_err pyr_reader_next_bytes(struct pyr_reader *reader,
                                   int64_t timeout_ms,
                                   const void **ret_data,
                                   size_t *ret_bytes,
                                   struct pyr_error *reterr)
{
    TRY(store_check_fork(reader->log->store, reterr));
    uint64_t deadline_ns = timeout_ms == 0 ? 0 : store_deadline_ns(reader->log->store, timeout_ms);
    TRY(run_fetch(reader, deadline_ns, reterr));
    *ret_data = reader->run.data;
    *ret_bytes = reader->run.count;
    reader->offset = reader->run_next;
    reader->run_position = reader->run.count;
    return PYR_OK;
}

/* Resolve PYR_READ_FIRST and PYR_READ_END, and check that a reader can start at the offset. */
static enum pyr_err offset_resolve(struct pyr_log *log,
                                   int64_t offset,
                                   int64_t *ret_offset,
                                   int64_t *ret_cleaned_to,
                                   struct pyr_error *reterr)
{
    store_lock(log->store);
    if (offset == PYR_READ_END || offset > log->partition->offset_committed) {
        log_flush_for_readers(log);
    }
    int64_t first = log->partition->offset_start;
    int64_t end = log->partition->offset_committed;
    int64_t resolved = offset == PYR_READ_FIRST ? first : offset == PYR_READ_END ? end : offset;
    int64_t purged_to = log->partition->cleaned.purged_to;
    enum pyr_err err = partition_check(log->partition, reterr);
    store_unlock(log->store);
    TRY(err);
    if (resolved < first || resolved > end) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " of log '%s' is outside the valid range %" PRId64
                       " to %" PRId64,
                       offset, log->partition->name, first, end);
    }
    if (resolved > first && resolved < purged_to) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log '%s': tombstones were purged below offset %" PRId64
                       ", so a reader at %" PRId64
                       " may miss deletions; restart from the log start",
                       log->partition->name, purged_to, resolved);
    }
    *ret_offset = resolved;
    *ret_cleaned_to = resolved == first ? INT64_MAX : 0;
    return PYR_OK;
}

enum pyr_err log_open_own_reader(struct pyr_log *log,
                                 int64_t offset,
                                 struct pyr_reader **ret_reader,
                                 struct pyr_error *reterr)
{
    int64_t resolved = 0;
    int64_t cleaned_to = 0;
    TRY(store_check_fork(log->store, reterr));
    TRY(offset_resolve(log, offset, &resolved, &cleaned_to, reterr));
    struct pyr_reader *reader = calloc(1, sizeof *reader);
    if (!reader) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a log reader");
    }
    reader->log = log;
    reader->offset = resolved;
    reader->cleaned_to = cleaned_to;
    reader->read_bytes = READ_BYTES_FIRST;
    *ret_reader = reader;
    return PYR_OK;
}

enum pyr_err pyr_reader_open(struct pyr_log *log,
                             int64_t offset,
                             struct pyr_reader **ret_reader,
                             struct pyr_error *reterr)
{
    TRY(log_open_own_reader(log, offset, ret_reader, reterr));
    (*ret_reader)->is_counted = true;
    log->reader_count++;
    return PYR_OK;
}

void log_reader_require_tombstones(struct pyr_reader *reader)
{
    reader->cleaned_to = 0;
}

void pyr_reader_close(struct pyr_reader *reader)
{
    if (!reader || store_check_fork(reader->log->store, nullptr) != PYR_OK) {
        return;
    }
    run_release(reader);
    log_reader_deinit(&reader->segments);
    io_free(reader->log->store->io, reader->decompressed.data);
    io_free(reader->log->store->io, reader->workspace.data);
    if (reader->is_counted) {
        reader->log->reader_count--;
    }
    free(reader);
}

static bool run_contains(const struct pyr_reader *reader, int64_t offset)
{
    struct batch_header header;
    return reader->run.count > 0 && offset < reader->run_next &&
           batch_header_read(reader->run, &header, nullptr) == PYR_OK &&
           offset >= header.base_offset;
}

enum pyr_err pyr_reader_seek(struct pyr_reader *reader, int64_t offset, struct pyr_error *reterr)
{
    int64_t resolved = 0;
    int64_t cleaned_to = 0;
    TRY(store_check_fork(reader->log->store, reterr));
    TRY(offset_resolve(reader->log, offset, &resolved, &cleaned_to, reterr));
    reader->offset = resolved;
    reader->cleaned_to = cleaned_to;
    /* A seek to the log start must discard the batches already fetched. Compaction may since have
     * removed one of their records and the tombstone that deletes it, so the reader would see the
     * record but never its deletion. */
    if (run_contains(reader, resolved) && (cleaned_to == 0 || MUTANT(seek_reuses_stale_batches))) {
        /* The offset is in the batches that the reader has already buffered and verified. Restart
         * at the first of them; the next read skips the records before the offset. */
        reader->run_position = 0;
        reader->is_in_batch = false;
        return PYR_OK;
    }
    run_release(reader);
    reader->read_bytes = READ_BYTES_FIRST;
    return PYR_OK;
}

struct pyr_position pyr_reader_position(const struct pyr_reader *reader)
{
    if (store_check_fork(reader->log->store, nullptr) != PYR_OK) {
        return (struct pyr_position){.segment = 0, .offset = reader->offset};
    }
    store_lock(reader->log->store);
    int64_t segment = segment_log_segment_of(reader->log->partition->segments, reader->offset);
    store_unlock(reader->log->store);
    return (struct pyr_position){.segment = segment, .offset = reader->offset};
}
