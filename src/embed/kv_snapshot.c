/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes and loads the snapshot of a table, and decides whether it matches the log. The snapshot is
 * the file "table" in the log's directory; see kv/snapshot_format.h for how it works. kv_disk.c
 * decides when to write one.
 *
 * After a snapshot, compaction may remove the tombstones below its offset, because the next open
 * will not replay them. A snapshot older than a removed tombstone is therefore unusable, and the
 * table is rebuilt from the start of the log instead.
 *
 * No snapshot is written if the table no longer matches its log: since the table was opened,
 * records were appended without using the table API, or the log start offset has advanced.
 *
 * Lock order: the snapshot lock, the table lock, the store lock.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/snapshot_format.h"

/* A table's snapshot is written only if the free disk space is at least this many times the table's
 * size in memory. That leaves space for the log to keep growing. */
#define SPACE_FACTOR 2

/* Write the path of the snapshot file to @path, which holds PATH_BYTES_MAX bytes. */
static void snapshot_path(const struct pyr_kv *kv, char *path)
{
    char dir[PATH_BYTES_MAX];
    dir_path(&kv->log->store->dir, kv->log->partition->name, dir);
    segment_path_join(path, dir, SEGMENT_TABLE_FILE_NAME);
}

/* Find the last batch below position->offset_end, and store its epoch and checksum in @position.
 * Store zeros if compaction has removed that batch. */
static enum pyr_err read_last_batch_id(struct pyr_log *log,
                                       struct kv_snapshot_position *position,
                                       struct pyr_error *reterr)
{
    ASSERT(position->offset_end > 0);
    struct pyr_reader *reader = nullptr;
    const void *data = nullptr;
    size_t bytes = 0;
    TRY(log_open_own_reader(log, position->offset_end - 1, &reader, reterr));
    enum pyr_err err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
    struct batch_iter iter = {.rest = {data, bytes}};
    bool is_found =
        err == PYR_OK && batch_iter_next(&iter) && iter.header.base_offset < position->offset_end;
    position->epoch = is_found ? iter.header.epoch : 0;
    position->crc = is_found ? iter.header.crc : 0;
    pyr_reader_close(reader);
    return err;
}

/* -- Loading -- */

/* Return whether the snapshot at @position belongs to this log, and the log has not diverged from
 * it. */
static bool snapshot_matches_log(const struct pyr_kv *kv,
                                 const struct kv_snapshot_position *position)
{
    const struct partition *partition = kv->log->partition;
    store_lock(kv->log->store);
    bool is_in_log = log_id_equal(&position->log, &partition->id) &&
                     position->offset_start == partition->offset_start &&
                     position->offset >= partition->cleaned.purge_wanted && /* KV-15 */
                     position->offset_end > position->offset_start &&
                     position->offset_end <= partition->offset_committed;
    bool is_rewritten = position->offset_end <= partition->cleaned.end;
    store_unlock(kv->log->store);
    if (!is_in_log || is_rewritten) {
        /* Skip the check below, which detects log truncation by comparing the epoch and checksum
         * saved in the snapshot with those of the batch in the log. Compaction may have changed
         * that checksum, and a compacted batch cannot have been truncated. */
        return is_in_log;
    }
    struct kv_snapshot_position actual = *position;
    return read_last_batch_id(kv->log, &actual, nullptr) == PYR_OK &&
           actual.epoch == position->epoch && actual.crc == position->crc;
}

bool kv_load_snapshot(struct pyr_kv *kv,
                      const struct kv_table_options *table_options,
                      const struct pyr_kv_options *options)
{
    char path[PATH_BYTES_MAX];
    struct kv_snapshot_reader reader;
    snapshot_path(kv, path);
    if (kv_snapshot_reader_open(&reader, table_options->io, path, nullptr) != PYR_OK) {
        return false;
    }
    struct kv_table_options seeded = *table_options;
    seeded.seed = reader.header.seed;
    bool is_loaded = snapshot_matches_log(kv, &reader.header.position) &&
                     kv_engine_init(&kv->engine, &seeded, options->indexes, options->index_count,
                                    nullptr) == PYR_OK &&
                     kv_snapshot_reader_load(&reader, kv->engine.table, nullptr) == PYR_OK &&
                     kv_engine_build_indexes(&kv->engine, nullptr) == PYR_OK;
    if (is_loaded) {
        kv->snapshot_version = reader.header.position.offset;
        kv->snapshot_bytes = (uint64_t)reader.header.bytes;
    } else {
        kv_engine_deinit(&kv->engine);
    }
    kv_snapshot_reader_close(&reader);
    return is_loaded;
}

/* -- Writing -- */

/* Finish the snapshot. The log is synced first, because the snapshot omits keys that changed while
 * it was being written, and relies on the log for them. */
static enum pyr_err finish_snapshot(struct pyr_kv *kv,
                                    struct kv_snapshot_writer *writer,
                                    struct pyr_error *reterr)
{
    struct pyr_log *log = kv->log;
    struct kv_snapshot_position position = {.log = log->partition->id, .offset = writer->offset};
    position.offset_end = kv_table_visible_end(kv->table);
    TRY(pyr_log_sync(log, reterr)); /* KV-14 */
    TRY(read_last_batch_id(log, &position, reterr));
    store_lock(log->store);
    position.offset_start = log->partition->offset_start;
    store_unlock(log->store);
    kv_lock(kv);
    bool is_complete = kv->is_complete && position.offset_start == kv->offset_start;
    kv_unlock(kv);
    if (!is_complete) {
        return err_set(
            reterr, PYR_ERR_UNSUPPORTED,
            "cannot write a snapshot: the table's log was appended to or trimmed without "
            "using the table API; reopen the table first");
    }
    return kv_snapshot_writer_finish(writer, &position, reterr);
}

static enum pyr_err check_disk_space(struct pyr_kv *kv, struct pyr_error *reterr)
{
    struct kv_table_stat stat;
    struct io_space space;
    kv_lock(kv);
    kv_table_stat(kv->table, &stat);
    kv_unlock(kv);
    int error = io_space(kv->log->store->io, kv->log->store->dir.path, &space);
    if (error == 0 && space.free_bytes < SPACE_FACTOR * stat.bytes) {
        return err_set(
            reterr, PYR_ERR_DISK_FULL,
            "%" PRIu64
            " bytes of disk space are free, too few for a snapshot: the table has %" PRIu64
            " bytes, and %d times that much must be free",
            space.free_bytes, stat.bytes, SPACE_FACTOR);
    }
    return err_check_errno(reterr, error, "check free disk space");
}

static enum pyr_err write_snapshot(struct pyr_kv *kv,
                                   struct kv_snapshot_writer *writer,
                                   struct kv_reader_slot *slot,
                                   struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    snapshot_path(kv, path);
    TRY(check_disk_space(kv, reterr));
    TRY(kv_snapshot_writer_open(writer, kv->table, slot, path, reterr));
    for (bool is_done = false; !is_done;) {
        if (atomic_load_explicit(&kv->is_closing, memory_order_relaxed)) {
            return err_set(reterr, PYR_ERR_BUSY, "snapshot canceled: the table is being closed");
        }
        TRY(kv_snapshot_writer_step(writer, &is_done, reterr));
    }
    TRY(finish_snapshot(kv, writer, reterr));
    kv_lock(kv);
    kv->snapshot_version = writer->offset;
    kv->snapshot_bytes = (uint64_t)writer->bytes;
    kv_unlock(kv);
    kv_purge_tombstones(kv, writer->offset);
    return PYR_OK;
}

enum pyr_err kv_write_snapshot(struct pyr_kv *kv, bool is_requested, struct pyr_error *reterr)
{
    int error = pthread_mutex_lock(&kv->snapshot_lock);
    ASSERT(error == 0);
    kv_lock(kv);
    uint64_t bytes_new = kv->bytes_since_snapshot;
    struct kv_reader_slot *slot = kv_table_add_reader(kv->table);
    /* Reads change which values are cached, and a snapshot preserves that choice. */
    bool has_changes =
        kv_table_visible_end(kv->table) > (kv->is_larger_than_memory ? 0 : kv->snapshot_version);
    /* Reset now, so that a failed snapshot is retried only after another full interval of data. */
    kv->bytes_since_snapshot = 0;
    kv_unlock(kv);
    enum pyr_err err = PYR_OK;
    if (!slot) {
        err =
            err_set(reterr, PYR_ERR_BUSY,
                    "cannot write a snapshot: the table has reached its maximum number of readers");
    } else if (has_changes) {
        struct kv_snapshot_writer writer = {0};
        err = write_snapshot(kv, &writer, slot, reterr);
        kv_snapshot_writer_close(&writer);
    }
    kv_lock(kv);
    if (slot) {
        kv_table_remove_reader(kv->table, slot);
    }
    kv->disk.is_snapshot_requested = is_requested;
    kv->bytes_since_snapshot += has_changes ? 0 : bytes_new;
    kv_unlock(kv);
    error = pthread_mutex_unlock(&kv->snapshot_lock);
    ASSERT(error == 0);
    return err;
}

enum pyr_err pyr_kv_snapshot(struct pyr_kv *kv, struct pyr_error *reterr)
{
    if (kv->served) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "cannot snapshot a served table: its nodes write snapshots automatically");
    }
    TRY(kv_check_fork(kv, reterr));
    if (kv->is_view) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "cannot snapshot a read-only view of a table");
    }
    return kv_write_snapshot(kv, true, reterr);
}

void kv_remove_snapshot(struct pyr_kv *kv)
{
    char path[PATH_BYTES_MAX];
    snapshot_path(kv, path);
    int error = pthread_mutex_lock(&kv->snapshot_lock);
    ASSERT(error == 0);
    IGNORE_ERROR(io_remove(kv->log->store->io, path),
                 "KV-15 decides whether a remaining file is valid");
    kv_lock(kv);
    int64_t offset = kv_table_visible_end(kv->table);
    kv->snapshot_version = 0;
    kv->snapshot_bytes = 0;
    kv->bytes_since_snapshot = 0;
    kv_unlock(kv);

    store_lock(kv->log->store);
    log_flush_for_readers(kv->log);
    offset = MIN(offset, kv->log->partition->offset_committed);
    store_unlock(kv->log->store);
    kv_purge_tombstones(kv, offset);
    error = pthread_mutex_unlock(&kv->snapshot_lock);
    ASSERT(error == 0);
}
