/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watching a table: reads its log from a given version, and filters the records by key.
 *
 * A watcher can read a committed record before the writing thread has made it visible to lookups.
 * In that case the watcher makes all committed records visible itself before it returns the record,
 * so that a subsequent lookup sees that change or a later one.
 *
 * The underlying log reader reports an error if records were removed before the watcher read them.
 */
#include <inttypes.h>

#include "embed/kv.h"
#include "kv/skiplist.h"

#define NS_A_MS UINT64_C(1000000)

struct pyr_kv_watch {
    struct pyr_kv *kv;
    struct pyr_reader *log;
    struct bytes prefix; /* `prefix`, `first` and `end` point into `data`. */
    struct bytes first;
    struct bytes end; /* Empty if there is no upper bound. */
    bool has_range;
    uint8_t data[];
};

/* Copy @key to *@at, advance *@at, and return the copy. */
static struct bytes copy_key(const struct pyr_kv_key *key, uint8_t **at)
{
    struct bytes copy = {*at, key->bytes};
    if (key->bytes > 0) {
        memcpy(*at, key->data, key->bytes);
    }
    *at += key->bytes;
    return copy;
}

enum pyr_err pyr_kv_watch_open(struct pyr_kv *kv,
                               const struct pyr_kv_range *range,
                               int64_t version,
                               struct pyr_kv_watch **ret_watch,
                               struct pyr_error *reterr)
{
    const struct pyr_kv_range all = {.is_backward = false};
    const struct pyr_kv_range *wanted = range ? range : &all;
    if (wanted->is_backward || wanted->after.data || wanted->index) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a watch does not support the range fields 'is_backward', 'after' and "
                       "'index'");
    }
    struct pyr_reader *log = NULL;
    enum pyr_err err = pyr_reader_open(kv->log, version, &log, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct io *io = kv->log->store->io;
    size_t bytes = wanted->prefix.bytes + wanted->first.bytes + wanted->end.bytes;
    struct pyr_kv_watch *watch = io_alloc(io, sizeof *watch + bytes, _Alignof(struct pyr_kv_watch));
    if (!watch) {
        pyr_reader_close(log);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a watch");
    }
    uint8_t *at = watch->data;
    watch->kv = kv;
    watch->log = log;
    watch->prefix = copy_key(&wanted->prefix, &at);
    watch->first = copy_key(&wanted->first, &at);
    watch->end = copy_key(&wanted->end, &at);
    watch->has_range = bytes > 0;
    *ret_watch = watch;
    return PYR_OK;
}

void pyr_kv_watch_close(struct pyr_kv_watch *watch)
{
    if (!watch || store_check_fork(watch->kv->log->store, NULL) != PYR_OK) {
        return;
    }
    pyr_reader_close(watch->log);
    io_free(watch->kv->log->store->io, watch);
}

enum pyr_err pyr_kv_events_done(struct pyr_kv *kv, int64_t version, struct pyr_error *reterr)
{
    enum pyr_err err = store_check_fork(kv->log->store, reterr);
    if (err == PYR_OK && kv->is_historical) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED, "a historical view of a table is read-only");
    }
    if (err != PYR_OK) {
        return err;
    }
    store_lock(kv->log->store);
    int64_t committed = kv->log->partition->offset_committed;
    if (version >= 0 && version <= committed) {
        partition_drop_keyless(kv->log->partition, version);
    } else {
        err = err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                      "cannot mark events as processed below version %" PRId64
                      ": the table's versions end at %" PRId64,
                      version, committed);
    }
    store_unlock(kv->log->store);
    return err;
}

static bool is_watched(const struct pyr_kv_watch *watch, const struct pyr_record *record)
{
    struct bytes key = {record->key, record->key_bytes};
    return !watch->has_range ||
           (key.data && kv_has_prefix(key, watch->prefix) && kv_compare(key, watch->first) >= 0 &&
            (watch->end.count == 0 || kv_compare(key, watch->end) < 0));
}

/* Make all committed records visible to readers (EMB-7). */
static void publish_committed(struct pyr_kv *kv)
{
    /* A writer holds this lock while it appends a record and updates the table. So once we have the
     * lock, the table contains every record that is in the log. */
    kv_lock(kv);
    store_lock(kv->log->store);
    int64_t committed = kv->log->partition->offset_committed;
    store_unlock(kv->log->store);
    kv_engine_publish(&kv->engine, committed < kv->offset_end ? committed : kv->offset_end);
    kv_unlock(kv);
}

static int64_t remaining_ms(struct io *io, uint64_t deadline_ns)
{
    uint64_t now_ns = io_now_mono_ns(io);
    return now_ns < deadline_ns ? (int64_t)((deadline_ns - now_ns) / NS_A_MS) + 1 : 0;
}

enum pyr_err pyr_kv_watch_next(struct pyr_kv_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_record *ret_change,
                               struct pyr_error *reterr)
{
    struct pyr_store *store = watch->kv->log->store;
    uint64_t deadline_ns = timeout_ms > 0 ? store_deadline_ns(store, timeout_ms) : 0;
    struct pyr_record record;
    enum pyr_err err = pyr_reader_next(watch->log, timeout_ms, &record, reterr);
    while (err == PYR_OK && !is_watched(watch, &record)) {
        int64_t wait_ms = timeout_ms > 0 ? remaining_ms(store->io, deadline_ns) : timeout_ms;
        err = pyr_reader_next(watch->log, wait_ms, &record, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    if (record.offset >= kv_table_visible_end(watch->kv->table)) {
        publish_committed(watch->kv);
    }
    *ret_change = record;
    return PYR_OK;
}
