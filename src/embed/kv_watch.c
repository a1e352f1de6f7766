/* SPDX-License-Identifier: Apache-2.0 */
/*
 * embed/kv_watch - following the changes of a table: its log, from a version on.
 *
 * Part of the path:  log -> reader -> [watch] -> the program
 *
 * A watcher reads the log and passes over the keys that it was not asked for. It may be faster than
 * the writer, who has yet to wake up when the log has kept its promise. So before it hands out what
 * readers do not see yet, it shows them what is committed: who looks a key up that was changed
 * finds that change, or a later one.
 *
 * What the log has let go of, a watcher is told by its reader.
 *
 * Threads: one for a watcher.   Memory: the reader's, and the bytes of the range.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/kv.h"
#include "kv/skiplist.h"

#define NS_A_MS UINT64_C(1000000)

struct pyr_kv_watch {
    struct pyr_kv *kv;
    struct pyr_reader *log;
    struct bytes prefix; /* These lie behind. */
    struct bytes first;
    struct bytes end; /* No bytes: to the last key. */
    bool has_range;
    uint8_t data[];
};

/* Copy @key to *@at and move that behind it. */
static struct bytes keep(const struct pyr_kv_key *key, uint8_t **at)
{
    ASSERT(key->data || key->bytes == 0);
    struct bytes kept = {*at, key->bytes};
    if (key->bytes > 0) {
        memcpy(*at, key->data, key->bytes);
    }
    *at += key->bytes;
    return kept;
}

enum pyr_err pyr_kv_watch_open(struct pyr_kv *kv,
                               const struct pyr_kv_range *range,
                               int64_t version,
                               struct pyr_kv_watch **ret_watch,
                               struct pyr_error *reterr)
{
    ASSERT(kv->log);
    const struct pyr_kv_range all = {.is_backward = false};
    const struct pyr_kv_range *wanted = range ? range : &all;
    if (wanted->is_backward || wanted->after.data) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "changes are watched as they come: neither backward, nor behind a key");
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
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory to watch a table");
    }
    uint8_t *at = watch->data;
    watch->kv = kv;
    watch->log = log;
    watch->prefix = keep(&wanted->prefix, &at);
    watch->first = keep(&wanted->first, &at);
    watch->end = keep(&wanted->end, &at);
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
    ASSERT(kv->table);
    enum pyr_err err = store_check_fork(kv->log->store, reterr);
    if (err == PYR_OK && kv->is_past) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED, "the past cannot be changed");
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
                      "events below version %" PRId64 ": the table has those below %" PRId64,
                      version, committed);
    }
    store_unlock(kv->log->store);
    return err;
}

/* Return whether @record is for @watch. */
static bool is_watched(const struct pyr_kv_watch *watch, const struct pyr_record *record)
{
    struct bytes key = {record->key, record->key_bytes};
    return !watch->has_range ||
           (key.data && kv_has_prefix(key, watch->prefix) && kv_compare(key, watch->first) >= 0 &&
            (watch->end.count == 0 || kv_compare(key, watch->end) < 0));
}

/* Let readers see all that the log has kept its promise for. EMB-7 */
static void catch_up(struct pyr_kv *kv)
{
    ASSERT(kv->table);
    kv_lock(kv); /* No write is between the log and the table. */
    store_lock(kv->log->store);
    int64_t committed = kv->log->partition->offset_committed;
    store_unlock(kv->log->store);
    kv_show(kv, committed < kv->offset_end ? committed : kv->offset_end);
    kv_unlock(kv);
}

/* Return how many milliseconds are left until @deadline_ns; 0: none. */
static int64_t left_ms(struct io *io, uint64_t deadline_ns)
{
    ASSERT(deadline_ns > 0);
    uint64_t now_ns = io_now_mono_ns(io);
    return now_ns < deadline_ns ? (int64_t)((deadline_ns - now_ns) / NS_A_MS) + 1 : 0;
}

enum pyr_err pyr_kv_watch_next(struct pyr_kv_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_record *ret_change,
                               struct pyr_error *reterr)
{
    ASSERT(watch->log);
    struct pyr_store *store = watch->kv->log->store;
    uint64_t deadline_ns = timeout_ms > 0 ? store_deadline_ns(store, timeout_ms) : 0;
    struct pyr_record record;
    enum pyr_err err = pyr_reader_next(watch->log, timeout_ms, &record, reterr);
    while (err == PYR_OK && !is_watched(watch, &record)) {
        int64_t wait_ms = timeout_ms > 0 ? left_ms(store->io, deadline_ns) : timeout_ms;
        err = pyr_reader_next(watch->log, wait_ms, &record, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    if (record.offset >= kv_table_shown(watch->kv->table)) {
        catch_up(watch->kv);
    }
    *ret_change = record;
    return PYR_OK;
}
