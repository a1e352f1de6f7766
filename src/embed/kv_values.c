/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads from the log the values that a table has evicted (kv/values.h).
 *
 * Compaction removes a value once its key has been overwritten. An ordinary reader that loses this
 * race reads the newer value instead. A pinned reader never loses it, because writers keep
 * compaction below the oldest pin.
 */
#include <inttypes.h>

#include "embed/kv.h"
#include "kv/values.h"
#include "segment/resident_index.h"

/* Attempts at one value. Each failed attempt means that compaction has just replaced a segment. */
enum { ATTEMPTS_MAX = 100 };

#define READ_AHEAD_BYTES_MAX ((size_t)(64 * KIB))

/* The copy of a value that a reader has returned. */
struct kv_loaded {
    struct kv_loaded *next;
    uint8_t data[];
};

void kv_loaded_free(struct pyr_kv *kv, struct kv_loaded **list)
{
    while (*list) {
        struct kv_loaded *loaded = *list;
        *list = loaded->next;
        io_free(kv->engine.io, loaded);
    }
}

/* Acquire a view of the log at @offset, whose record may still be in the open batch. */
static enum pyr_err acquire_view(struct pyr_log *log,
                                 int64_t offset,
                                 struct partition_view *ret_view,
                                 struct pyr_error *reterr)
{
    store_lock(log->store);
    if (offset >= log->partition->offset_committed) {
        log_flush_for_readers(log);
    }
    if (offset >= log->partition->offset_committed) {
        /* The batch waits for its fsync, or the disk is full, which the sync reports. */
        store_unlock(log->store);
        TRY(pyr_log_sync(log, reterr));
        store_lock(log->store);
    }
    struct cache_cursor cursor = {0};
    enum pyr_err err = partition_view_acquire(log->partition, offset, &cursor, ret_view, reterr);
    store_unlock(log->store);
    return err;
}

/* Copy the value of @read from the batches that @source has read last. */
static enum pyr_err extract_kept(struct io *io,
                                 const struct kv_value_source *source,
                                 const struct kv_value_read *read,
                                 struct pyr_error *reterr)
{
    struct batch_iter iter = {.rest = source->segments.run.data};
    size_t count = 1;

    while (batch_iter_next(&iter) && batch_offset_end(&iter.header) <= read->version) {
    }
    return kv_values_extract(io, bytes_after(source->segments.run.data, iter.position), 0, read,
                             &count, reterr);
}

/* Read the batch with @version from the segment of @view. If it follows the previous read, as in a
 * scan of keys that were written in order, read ahead. */
static enum pyr_err read_segment(struct kv_value_source *source,
                                 struct partition_view *view,
                                 int64_t version,
                                 struct pyr_error *reterr)
{
    const struct segment_run *run = &source->segments.run;
    bool is_next = version >= run->offset_next && version - run->offset_next < run->records;
    const struct segment_read want = {
        .offset = version,
        .offset_end = view->offset_end,
        .bytes_max =
            is_next ? MIN(2 * run->data.count + KV_BATCH_BYTES_TARGET, READ_AHEAD_BYTES_MAX) : 0,
        .cursor = &source->cursor};

    source->segments.buffer_bytes_min = READ_AHEAD_BYTES_MAX;
    resident_index_seek(&view->segment, version, &source->cursor);
    TRY(log_reader_read(&source->segments, &view->segment, want, reterr));
    if (run->data.count > 0) {
        source->offset_first = batch_header_of(run->data).base_offset;
    }
    return PYR_OK;
}

static enum pyr_err read_value(struct pyr_log *log,
                               struct kv_value_source *source,
                               const struct kv_value_read *read,
                               struct pyr_error *reterr)
{
    struct io *io = log->store->io;
    const struct segment_run *run = &source->segments.run;
    if (run->data.count > 0 && read->version >= source->offset_first &&
        read->version < run->offset_next) {
        return extract_kept(io, source, read, reterr);
    }
    struct partition_view view;
    TRY(acquire_view(log, read->version, &view, reterr));
    enum pyr_err err = PYR_OK;
    if (view.kind == PARTITION_VIEW_SEGMENT) {
        err = read_segment(source, &view, read->version, reterr);
        if (err == PYR_OK) {
            err = extract_kept(io, source, read, reterr);
        }
    } else {
        err = kv_values_extract(io, view.data, 0, read, &(size_t){1}, reterr);
    }
    store_lock(log->store);
    partition_view_release(log->partition, &view);
    store_unlock(log->store);
    if (source->segments.buffer.count > READ_AHEAD_BYTES_MAX) {
        log_reader_deinit(&source->segments); /* An idle reader should not hold that much. */
    }
    return err;
}

/* Point @result to a buffer in @list that has the size of the value of @entry, and set its version.
 * Returns the buffer, or NULL if out of memory. */
static uint8_t *add_buffer(struct pyr_kv *kv,
                           struct kv_loaded **list,
                           const struct kv_entry *entry,
                           struct pyr_kv_entry *result)
{
    size_t bytes = kv_entry_value_bytes(entry);
    struct kv_loaded *loaded =
        io_alloc_raw(kv->engine.io, sizeof *loaded + bytes, alignof(struct kv_loaded));
    if (!loaded) {
        return nullptr;
    }
    loaded->next = *list;
    *list = loaded;
    result->value = loaded->data;
    result->value_bytes = bytes;
    result->version = kv_entry_version(entry);
    return loaded->data;
}

/* Make @result refer to the newest value of its key, with a new *@buffer if that is another value.
 * Return whether @result is then complete. The caller holds the table lock. */
static bool switch_to_newest(struct pyr_kv *kv,
                             struct kv_loaded **list,
                             uint8_t **buffer,
                             struct pyr_kv_entry *result)
{
    const struct kv_entry *entry =
        kv_engine_get(&kv->engine, (struct bytes){result->key, result->key_bytes});
    if (!entry) {
        *result = (struct pyr_kv_entry){.version = -1};
        return true;
    }
    if (kv_entry_version(entry) != result->version) {
        *buffer = add_buffer(kv, list, entry, result);
    }
    if (!*buffer || entry->is_on_disk) {
        return false;
    }
    memcpy(*buffer, kv_entry_value(entry).data, entry->value_bytes);
    return true;
}

enum pyr_err kv_load_value(struct pyr_kv_reader *reader,
                           const struct kv_reader_slot *slot,
                           struct kv_loaded **list,
                           struct pyr_kv_entry *result,
                           struct pyr_error *reterr)
{
    struct pyr_kv *kv = reader->kv;
    const struct kv_entry *entry = container_of(bytes_unconst(result->key), struct kv_entry, data);
    if (!entry->is_on_disk) {
        return PYR_OK;
    }
    struct bytes key = kv_entry_key(entry);
    uint8_t *buffer = add_buffer(kv, list, entry, result);
    for (int attempt = 1; buffer; attempt++) {
        const struct kv_value_read read = {result->version, key, {buffer, result->value_bytes}};
        struct pyr_error error;
        enum pyr_err err = read_value(kv->log, &reader->source, &read, &error);
        if (err != PYR_OK && (err != PYR_ERR_NOT_FOUND || attempt == ATTEMPTS_MAX)) {
            return err_set(reterr, err == PYR_ERR_NOT_FOUND ? PYR_ERR_CORRUPT : err,
                           "cannot read the value with version %" PRId64 " from the log: %s",
                           read.version, error.message);
        }
        bool is_done = err == PYR_OK;
        /* A scan does not count as a use, and caching a value is not worth waiting for a writer. */
        if (is_done && slot != reader->scan_slot && io_mutex_try_lock_as(&kv->lock, __func__)) {
            kv_values_admit(kv->table, key, read.version, (struct bytes){buffer, read.value.count});
            kv_unlock(kv);
        } else if (!is_done && slot->limit == INT64_MAX) { /* The reader is not pinned. */
            kv_lock(kv);
            is_done = switch_to_newest(kv, list, &buffer, result);
            kv_unlock(kv);
        }
        if (is_done) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while reading a value from the log");
}
