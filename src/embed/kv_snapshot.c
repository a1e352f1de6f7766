/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when to snapshot a table, and whether a snapshot matches the log. The snapshot is the
 * file "table" in the log's directory; see kv/snapshot_format.h for how it works.
 *
 * A background thread writes a snapshot once the log has grown by the size of the previous one.
 * This bounds the replay after a crash, and keeps snapshot I/O below log I/O. Closing the table
 * writes a snapshot after a fraction of that growth.
 *
 * After a snapshot, compaction may remove the tombstones below its offset, because the next open
 * will not replay them. A snapshot older than a removed tombstone is therefore unusable, and the
 * table is rebuilt from the start of the log instead.
 *
 * No snapshot is written if the table does not reflect its whole log, that is, if records were
 * appended directly, or the log start offset has advanced since the table was opened.
 *
 * Lock order: the snapshot lock, the table lock, the store lock.
 */
#include <inttypes.h>
#include <signal.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/snapshot_format.h"

/* A snapshot requires this multiple of the table's memory as free disk space, so that the log can
 * keep growing. */
#define SPACE_FACTOR 2

/* Write the path of the snapshot file to @path, which holds PATH_BYTES_MAX bytes. */
static bool path_of(const struct pyr_kv *kv, char *path)
{
    char folder[PATH_BYTES_MAX];
    folder_path(&kv->log->store->folder, kv->log->partition->name, folder);
    return segment_path_join(path, folder, SEGMENT_TABLE_FILE_NAME);
}

/* Store in @place the epoch and checksum of the batch that contains its offset_end - 1, or zeros if
 * compaction has removed that batch. */
static enum pyr_err mark_read(struct pyr_log *log,
                              struct kv_saved_place *place,
                              struct pyr_error *reterr)
{
    ASSERT(place->offset_end > 0);
    struct pyr_reader *reader = NULL;
    const void *data = NULL;
    size_t bytes = 0;
    struct batch_header header = {0};
    enum pyr_err err = pyr_reader_open(log, place->offset_end - 1, &reader, reterr);
    if (err == PYR_OK) {
        err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
    }
    if (err == PYR_OK) {
        err = batch_header_read((struct bytes){data, bytes}, &header, reterr);
    }
    bool is_it = err == PYR_OK && header.base_offset < place->offset_end;
    place->epoch = is_it ? header.epoch : 0;
    place->crc = is_it ? header.crc : 0;
    pyr_reader_close(reader);
    return err;
}

/* -- Loading -- */

/* Return whether the snapshot at @place belongs to this log, and the log has not diverged from
 * it. */
static bool is_of_log(const struct pyr_kv *kv, const struct kv_saved_place *place)
{
    const struct partition *partition = kv->log->partition;
    store_lock(kv->log->store);
    bool has_place = log_id_equal(&place->log, &partition->id) &&
                     place->offset_start == partition->offset_start &&
                     place->offset >= partition->purge_wanted && /* KV-15 */
                     place->offset_end > place->offset_start &&
                     place->offset_end <= partition->offset_committed;
    bool is_rewritten = place->offset_end <= partition->cleaned_to;
    store_unlock(kv->log->store);
    if (!has_place || is_rewritten) {
        /* Compaction changes checksums, but only in sealed segments, which are never truncated. */
        return has_place;
    }
    struct kv_saved_place mark = *place;
    return mark_read(kv->log, &mark, NULL) == PYR_OK && mark.epoch == place->epoch &&
           mark.crc == place->crc;
}

bool kv_load(struct pyr_kv *kv, const struct kv_table_options *options)
{
    ASSERT(!kv->table);
    char path[PATH_BYTES_MAX];
    struct kv_loader loader;
    if (!path_of(kv, path) || kv_loader_open(&loader, options->io, path, NULL) != PYR_OK) {
        return false;
    }
    struct kv_table_options seeded = *options;
    seeded.seed = loader.head.seed;
    bool is_loaded = is_of_log(kv, &loader.head.place) &&
                     kv_table_create(&seeded, &kv->table, NULL) == PYR_OK &&
                     kv_loader_fill(&loader, kv->table, NULL) == PYR_OK;
    if (is_loaded) {
        kv->version_saved = loader.head.place.offset;
        kv->bytes_saved = (uint64_t)loader.head.bytes;
    } else {
        kv_table_destroy(kv->table);
        kv->table = NULL;
    }
    kv_loader_close(&loader);
    return is_loaded;
}

/* -- Writing -- */

static enum pyr_err space_check(struct pyr_kv *kv, struct pyr_error *reterr)
{
    struct kv_table_stat stat;
    uint64_t space = 0;
    kv_lock(kv);
    kv_table_stat(kv->table, &stat);
    kv_unlock(kv);
    int error = io_space(kv->log->store->io, kv->log->store->folder.path, &space);
    if (error == 0 && space < SPACE_FACTOR * stat.bytes) {
        return err_set(reterr, PYR_ERR_DISK_FULL,
                       "%" PRIu64
                       " bytes of disk space are free, but a snapshot of a table of %" PRIu64
                       " bytes requires %d times its size",
                       space, stat.bytes, SPACE_FACTOR);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "check free disk space");
}

static enum pyr_err saver_run(struct pyr_kv *kv, struct kv_saver *saver, struct pyr_error *reterr)
{
    ASSERT(saver->offset <= kv_table_shown(kv->table));
    enum pyr_err err = PYR_OK;
    bool is_over = false;
    while (err == PYR_OK && !is_over) {
        err = atomic_load_explicit(&kv->is_closing, memory_order_relaxed)
                  ? err_set(reterr, PYR_ERR_BUSY, "snapshot canceled: the table is being closed")
                  : kv_saver_step(saver, &is_over, reterr);
    }
    return err;
}

/* Finish the snapshot. The log is synced first, because the snapshot omits keys that later records
 * supply. */
static enum pyr_err saver_finish(struct pyr_kv *kv,
                                 struct kv_saver *saver,
                                 struct pyr_error *reterr)
{
    struct pyr_log *log = kv->log;
    struct kv_saved_place place = {.log = log->partition->id, .offset = saver->offset};
    place.offset_end = kv_table_shown(kv->table);
    enum pyr_err err = pyr_log_sync(log, reterr); /* KV-14 */
    if (err == PYR_OK) {
        err = mark_read(log, &place, reterr);
    }
    store_lock(log->store);
    place.offset_start = log->partition->offset_start;
    store_unlock(log->store);
    kv_lock(kv);
    bool is_whole = kv->is_whole && place.offset_start == kv->offset_start;
    kv_unlock(kv);
    if (err == PYR_OK && !is_whole) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED,
                      "cannot write a snapshot: the log was appended to or trimmed directly; "
                      "reopen the table first");
    }
    return err == PYR_OK ? kv_saver_end(saver, &place, reterr) : err;
}

static enum pyr_err save_through(struct pyr_kv *kv, struct kv_seat *seat, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct kv_saver saver;
    if (!path_of(kv, path)) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "cannot write a snapshot: the store's path is too long");
    }
    enum pyr_err err = kv_saver_open(&saver, kv->table, seat, path, reterr);
    if (err == PYR_OK) {
        err = saver_run(kv, &saver, reterr);
    }
    if (err == PYR_OK) {
        err = saver_finish(kv, &saver, reterr);
    }
    if (err == PYR_OK) {
        kv_lock(kv);
        kv->version_saved = saver.offset;
        kv->bytes_saved = (uint64_t)saver.bytes;
        kv_unlock(kv);
        store_lock(kv->log->store);
        partition_purge_below(kv->log->partition, saver.offset);
        store_unlock(kv->log->store);
    }
    kv_saver_close(&saver);
    return err;
}

enum pyr_err pyr_kv_save(struct pyr_kv *kv, struct pyr_error *reterr)
{
    ASSERT(kv->table);
    enum pyr_err err = store_check_fork(kv->log->store, reterr);
    if (err == PYR_OK && kv->is_past) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED, "cannot snapshot a historical view of a table");
    }
    if (err != PYR_OK) {
        return err;
    }
    int error = pthread_mutex_lock(&kv->save_lock);
    ASSERT(error == 0);
    kv_lock(kv);
    uint64_t bytes_new = kv->bytes_new;
    struct kv_seat *seat = kv_table_join(kv->table);
    bool has_news = kv_table_shown(kv->table) > kv->version_saved;
    kv->bytes_new = 0; /* A failed snapshot is retried after the same amount of new data. */
    kv_unlock(kv);
    if (!seat) {
        err =
            err_set(reterr, PYR_ERR_BUSY,
                    "cannot write a snapshot: the table has reached its maximum number of readers");
    } else if (has_news) {
        err = space_check(kv, reterr);
        err = err == PYR_OK ? save_through(kv, seat, reterr) : err;
    }
    kv_lock(kv);
    if (seat) {
        kv_table_leave(kv->table, seat);
    }
    kv->bytes_new += has_news ? 0 : bytes_new;
    kv_unlock(kv);
    error = pthread_mutex_unlock(&kv->save_lock);
    ASSERT(error == 0);
    return err;
}

/* -- Automatic snapshots -- */

static void *saver_thread(void *arg)
{
    struct pyr_kv *kv = arg;
    (void)!pyr_kv_save(kv, NULL); /* A failure only makes the next open slower. */
    atomic_store_explicit(&kv->is_saving, false, memory_order_release);
    return NULL;
}

static void join(struct pyr_kv *kv)
{
    if (kv->has_saver) {
        int error = pthread_join(kv->saver, NULL);
        ASSERT(error == 0);
        kv->has_saver = false;
    }
}

void kv_save_if_due(struct pyr_kv *kv)
{
    ASSERT(kv->table);
    bool is_due = kv->bytes_new >= KV_SAVE_BYTES && kv->bytes_new >= kv->bytes_saved;
    if (!is_due || atomic_load_explicit(&kv->is_saving, memory_order_acquire)) {
        return;
    }
    join(kv); /* The previous thread has already finished. */
    sigset_t all;
    sigset_t before;
    (void)sigfillset(&all);
    int error = pthread_sigmask(SIG_SETMASK, &all, &before);
    ASSERT(error == 0);
    atomic_store_explicit(&kv->is_saving, true, memory_order_relaxed);
    kv->has_saver = pthread_create(&kv->saver, NULL, saver_thread, kv) == 0;
    if (!kv->has_saver) {
        atomic_store_explicit(&kv->is_saving, false, memory_order_relaxed);
        kv->bytes_new = 0;
    }
    error = pthread_sigmask(SIG_SETMASK, &before, NULL);
    ASSERT(error == 0);
}

void kv_save_stop(struct pyr_kv *kv)
{
    ASSERT(kv->table);
    atomic_store_explicit(&kv->is_closing, true, memory_order_relaxed);
    join(kv);
    atomic_store_explicit(&kv->is_closing, false, memory_order_relaxed);
    if (kv->bytes_new >= KV_SAVE_BYTES / KV_SAVE_CLOSE_SHARE &&
        kv->bytes_new >= kv->bytes_saved / KV_SAVE_CLOSE_SHARE) {
        (void)!pyr_kv_save(kv, NULL);
    }
}
