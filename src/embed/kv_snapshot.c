/* SPDX-License-Identifier: Apache-2.0 */
/*
 * embed/kv_snapshot - saving a table beside its log, and opening it from there.
 *
 * Part of the path:  table -> [kv_save] -> the file "table" in the log's folder -> the next open
 *
 * What a saved table is, and why it may be written while the table changes, is kv/snapshot_format.h's. Here
 * is when, and whether a file belongs to this log. A table is saved by a thread of its own once its
 * log has grown by as much as the table is large, so that an open after a crash folds no more than
 * that, and all saves together write no more than the log does; and when it is closed after a good
 * part of that.
 *
 * Once a table is saved, the log needs no record any more that only says that a key is deleted, if
 * it is older: the next open folds none of them. So a file that is older than what the log has let
 * go of is of no use; the log is read from its start instead, which knows nothing of those keys.
 *
 * A table that does not have all of its log is not saved: if records were appended past it, or the
 * log has lost its beginning since it was opened.
 *
 * Threads: any; one save at a time.   Lock order: that of saves, the table's, the store's.
 */
#include <inttypes.h>
#include <signal.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/snapshot_format.h"

/* A save needs so many times the table's memory free on the disk: the log has to go on. */
#define SPACE_FACTOR 2

/* Write the path of the file of @kv to @path, which has PATH_BYTES_MAX bytes. */
static bool path_of(const struct pyr_kv *kv, char *path)
{
    char folder[PATH_BYTES_MAX];
    folder_path(&kv->log->store->folder, kv->log->partition->name, folder);
    return segment_path_join(path, folder, SEGMENT_TABLE_FILE_NAME);
}

/* Put epoch and checksum of the batch that holds the offset before that of @place into it; zeros if
 * there is none any more, or only a part of what it was. */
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

/* Return whether the log of @kv has all that @place names, and is the same up to there. */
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
        return has_place; /* What was compacted has other bytes. It was sealed, and is never cut. */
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

/* -- Saving -- */

/* Return whether the disk has room for the table, and for the log to go on. */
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
                       "%" PRIu64 " bytes are free, and a table of %" PRIu64
                       " is saved only where %d times that are",
                       space, stat.bytes, SPACE_FACTOR);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "look for space");
}

/* Write all blocks. */
static enum pyr_err saver_run(struct pyr_kv *kv, struct kv_saver *saver, struct pyr_error *reterr)
{
    ASSERT(saver->offset <= kv_table_shown(kv->table));
    enum pyr_err err = PYR_OK;
    bool is_over = false;
    while (err == PYR_OK && !is_over) {
        err = atomic_load_explicit(&kv->is_closing, memory_order_relaxed)
                  ? err_set(reterr, PYR_ERR_BUSY, "the table is being closed")
                  : kv_saver_step(saver, &is_over, reterr);
    }
    return err;
}

/* Say what was saved, once the log has on stable storage what the saver may have passed over. */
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
                      "the log was written to or cut beside its table: open that again first");
    }
    return err == PYR_OK ? kv_saver_end(saver, &place, reterr) : err;
}

static enum pyr_err save_through(struct pyr_kv *kv, struct kv_seat *seat, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct kv_saver saver;
    if (!path_of(kv, path)) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the path of the store is too long");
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
        err = err_set(reterr, PYR_ERR_UNSUPPORTED, "only the table of today is saved");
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
    kv->bytes_new = 0; /* A save that fails is tried again when as much has come. */
    kv_unlock(kv);
    if (!seat) {
        err = err_set(reterr, PYR_ERR_BUSY, "the table has as many readers as it can");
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

/* -- By itself -- */

static void *saver_thread(void *arg)
{
    struct pyr_kv *kv = arg;
    (void)!pyr_kv_save(kv, NULL); /* It costs the next open time, and nothing else. */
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
    join(kv); /* It has ended. */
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
