/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watching a table: reads its log from a given version, and filters the records by key.
 *
 * A watcher can read a committed record before the writing thread has made it visible to lookups.
 * In that case the watcher makes all committed records visible itself before it returns the record,
 * so that a subsequent lookup sees that change or a later one.
 *
 * Expired keys are normally deleted by writes. So that an idle table reports them too, a watcher
 * deletes them while it waits.
 *
 * Compaction may reduce the changes that a watcher has yet to read to the latest one of each key,
 * but it keeps their tombstones, up to a limit. Beyond it, the log reader reports an error.
 */
#include <inttypes.h>

#include "base/reserved.h"
#include "base/time_units.h"
#include "embed/kv.h"
#include "kv/skiplist.h"

struct pyr_kv_watch {
    struct pyr_kv *kv;
    struct pyr_reader *log;      /* For an embedded table. */
    struct served_watch *served; /* For a served table. */
    uint32_t partition;          /* Partition of the last change. */
    struct bytes prefix;         /* `prefix`, `first` and `end` are stored after `positions`. */
    struct bytes first;
    struct bytes end; /* Empty if there is no upper bound. */
    bool has_range;
    /* For an embedded table: the descriptor, and its place among the store's waiters. The store's
     * lock guards both. */
    struct notifier notifier;
    struct waiter waiter;
    /* For an embedded table: its place among the table's watches, and the next offset to read. */
    struct list_node link;
    _Atomic int64_t offset_needed;
    int64_t positions[]; /* The next version of each partition. */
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

/* Return the table whose log @watch reads, which may be the base of a view. */
static struct pyr_kv *table_of(const struct pyr_kv_watch *watch)
{
    return watch->kv->base ? watch->kv->base : watch->kv;
}

/* Start reading the log of an embedded table at @version. */
static enum pyr_err open_embedded(struct pyr_kv_watch *watch,
                                  int64_t version,
                                  struct pyr_error *reterr)
{
    struct pyr_kv *table = table_of(watch);

    TRY(log_open_own_reader(table->log, version, &watch->log, reterr));
    watch->offset_needed = pyr_reader_position(watch->log).offset;
    if (version != PYR_READ_FIRST) {
        watch->positions[0] = watch->offset_needed;
        log_reader_require_tombstones(watch->log);
    }
    kv_lock(table);
    list_push_back(&table->watches, &watch->link);
    kv_unlock(table);
    return PYR_OK;
}

void kv_purge_tombstones(struct pyr_kv *kv, int64_t offset)
{
    struct partition *partition = kv->log->partition;
    int64_t unwatched = offset;

    kv_lock(kv);
    LIST_FOREACH (node, &kv->watches) {
        int64_t needed = container_of(node, struct pyr_kv_watch, link)->offset_needed;
        if (kv->offset_end - needed <= KV_WATCH_LAG_MAX) {
            unwatched = MIN(unwatched, needed);
        }
    }
    store_lock(kv->log->store);
    bool is_disk_full = shard_space(partition->shard, nullptr) != PYR_OK;
    partition_purge_below(partition, is_disk_full ? offset : unwatched);
    store_unlock(kv->log->store);
    kv_unlock(kv);
}

/* Open a watch in which partition i starts at @versions[i * @stride]. */
static enum pyr_err watch_open(struct pyr_kv *kv,
                               const struct pyr_kv_range *range,
                               const int64_t *versions,
                               size_t stride,
                               struct pyr_kv_watch **ret_watch,
                               struct pyr_error *reterr)
{
    const struct pyr_kv_range all = {.is_backward = false};
    const struct pyr_kv_range *wanted = range ? range : &all;
    TRY(RESERVED_CHECK(wanted, reterr));
    if (wanted->is_backward || wanted->after.data || wanted->index) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a watch does not support the range fields 'is_backward', 'after' and "
                       "'index'");
    }
    if (!kv->served && !kv->log) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "cannot watch a read-only view that has no log; watch the table itself");
    }
    if (kv->served) {
        TRY(served_connect(kv->served, reterr));
    }
    size_t count = kv_partition_count(kv);
    size_t bytes = wanted->prefix.bytes + wanted->first.bytes + wanted->end.bytes;
    struct pyr_kv_watch *watch =
        io_alloc(kv_io(kv), sizeof *watch + (count * sizeof *versions) + bytes,
                 alignof(struct pyr_kv_watch));
    if (!watch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening a watch");
    }
    uint8_t *at = (uint8_t *)(watch->positions + count);
    watch->kv = kv;
    watch->prefix = copy_key(&wanted->prefix, &at);
    watch->first = copy_key(&wanted->first, &at);
    watch->end = copy_key(&wanted->end, &at);
    watch->has_range = bytes > 0;
    for (size_t index = 0; index < count; index++) {
        watch->positions[index] = versions[index * stride];
    }
    enum pyr_err err;
    if (kv->served) {
        err = served_watch_open(kv->served, watch->positions, &watch->served, reterr);
        err = served_recode_deleted(err, reterr);
    } else {
        err = open_embedded(watch, versions[0], reterr);
    }
    if (err != PYR_OK) {
        io_free(kv_io(kv), watch);
        return err;
    }
    kv_add_child(kv, KV_CHILD_WATCH);
    *ret_watch = watch;
    return PYR_OK;
}

enum pyr_err pyr_kv_watch_open(struct pyr_kv *kv,
                               const struct pyr_kv_range *range,
                               int64_t version,
                               struct pyr_kv_watch **ret_watch,
                               struct pyr_error *reterr)
{
    return version > 0 ? pyr_kv_watch_resume(kv, range, &version, 1, ret_watch, reterr)
                       : watch_open(kv, range, &version, 0, ret_watch, reterr);
}

enum pyr_err pyr_kv_watch_resume(struct pyr_kv *kv,
                                 const struct pyr_kv_range *range,
                                 const int64_t *versions,
                                 size_t version_count,
                                 struct pyr_kv_watch **ret_watch,
                                 struct pyr_error *reterr)
{
    if (kv->served) {
        TRY(served_connect(kv->served, reterr));
    }
    if (version_count != kv_partition_count(kv)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a watch needs one version for each of the table's %" PRIu32
                       " partitions, but got %zu",
                       kv_partition_count(kv), version_count);
    }
    return watch_open(kv, range, versions, 1, ret_watch, reterr);
}

const int64_t *pyr_kv_watch_position(const struct pyr_kv_watch *watch)
{
    return watch->positions;
}

uint32_t pyr_kv_watch_partition(const struct pyr_kv_watch *watch)
{
    return watch->partition;
}

struct served_watch *kv_watch_served(const struct pyr_kv_watch *watch)
{
    return watch->served;
}

enum pyr_err pyr_kv_watch_descriptor(struct pyr_kv_watch *watch,
                                     int *ret_fd,
                                     struct pyr_error *reterr)
{
    TRY(kv_check_fork(watch->kv, reterr));
    if (watch->served) {
        return served_watch_descriptor(watch->served, ret_fd, reterr);
    }
    store_lock(watch->kv->log->store);
    enum pyr_err err = notifier_open(&watch->notifier, ret_fd, reterr);
    store_unlock(watch->kv->log->store);
    return err;
}

/* The caller holds the store's lock. */
static void waiter_remove(struct pyr_kv_watch *watch)
{
    if (list_is_linked(&watch->waiter.link)) {
        list_remove(&watch->waiter.link);
    }
}

/* Make the descriptor unreadable until the log has another record, or until keys expire in
 * @delay_ms, which is negative if none will. */
static void descriptor_reset(struct pyr_kv_watch *watch, int64_t delay_ms)
{
    struct pyr_log *log = watch->kv->log;
    int64_t offset = pyr_reader_position(watch->log).offset;

    store_lock(log->store);
    waiter_remove(watch);
    watch->waiter = (struct waiter){.kind = WAITER_COMMITTED,
                                    .is_passive = true,
                                    .log = log,
                                    .shard = log->partition->shard,
                                    .offset_end = offset + 1,
                                    .notifier = &watch->notifier};
    if (waiter_is_ready(&watch->waiter)) {
        notifier_raise(&watch->notifier);
    } else {
        notifier_reset(&watch->notifier, store_deadline_ns(log->store, delay_ms));
        list_push_back(&log->store->waiters, &watch->waiter.link);
        store_ensure_driver(log->store);
    }
    store_unlock(log->store);
}

void pyr_kv_watch_close(struct pyr_kv_watch *watch)
{
    if (!watch || kv_check_fork(watch->kv, nullptr) != PYR_OK) {
        return;
    }
    if (watch->notifier.is_open) {
        store_lock(watch->kv->log->store);
        waiter_remove(watch);
        store_unlock(watch->kv->log->store);
        notifier_close(&watch->notifier);
    }
    if (watch->log) {
        struct pyr_kv *table = table_of(watch);
        kv_lock(table);
        list_remove(&watch->link);
        if (watch->offset_needed < table->offset_end) {
            table->disk.kept_bytes = 0; /* The watch may have kept the log large. */
        }
        kv_unlock(table);
    }
    struct pyr_kv *kv = watch->kv;
    pyr_reader_close(watch->log);
    served_watch_close(watch->served);
    io_free(kv_io(kv), watch);
    kv_remove_child(kv, KV_CHILD_WATCH);
}

enum pyr_err pyr_kv_events_done(struct pyr_kv *kv,
                                uint32_t partition,
                                int64_t version,
                                struct pyr_error *reterr)
{
    TRY(kv_check_partition(kv, partition, reterr));
    if (kv->is_view) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "this view of a table is read-only");
    }
    if (kv->served) {
        return served_events_done(kv->served, partition, version, reterr);
    }
    store_lock(kv->log->store);
    int64_t committed = kv->log->partition->offset_committed;
    enum pyr_err err = PYR_OK;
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
    kv_engine_publish(&kv->engine, MIN(committed, kv->offset_end));
    kv_unlock(kv);
}

/* Return the rest of a timeout of @timeout_ms that began at @start_ns. */
static int64_t remaining_ms(struct io *io, uint64_t start_ns, int64_t timeout_ms)
{
    if (timeout_ms <= 0) {
        return timeout_ms;
    }
    int64_t elapsed_ms = (int64_t)((io_now_mono_ns(io) - start_ns) / NS_PER_MS);
    return elapsed_ms < timeout_ms ? timeout_ms - elapsed_ms : 0;
}

/* Read the next record of an embedded table, and delete the keys that expire meanwhile. */
static enum pyr_err read_record(struct pyr_kv_watch *watch,
                                int64_t timeout_ms,
                                struct pyr_record *ret_record,
                                struct pyr_error *reterr)
{
    struct pyr_kv *kv = watch->kv;
    uint64_t start_ns = timeout_ms > 0 ? io_now_mono_ns(kv_io(kv)) : 0;
    TRY(kv_check_fork(kv, reterr));
    for (int64_t left_ms = timeout_ms;; left_ms = remaining_ms(kv_io(kv), start_ns, timeout_ms)) {
        int64_t delay_ms = kv_delete_expired(table_of(watch));
        bool is_sweep_first = delay_ms >= 0 && (left_ms < 0 || delay_ms <= left_ms);
        enum pyr_err err =
            pyr_reader_next(watch->log, is_sweep_first ? delay_ms : left_ms, ret_record, reterr);
        if (err != PYR_ERR_TIMEOUT) {
            return err;
        }
        if (is_sweep_first) {
            continue;
        }
        if (watch->notifier.is_open) {
            descriptor_reset(watch, delay_ms);
        }
        return err;
    }
}

/* Read the next change to any key. */
static enum pyr_err read_change(struct pyr_kv_watch *watch,
                                int64_t timeout_ms,
                                struct pyr_record *ret_change,
                                struct pyr_error *reterr)
{
    if (watch->served) {
        enum pyr_err err =
            served_watch_next(watch->served, timeout_ms, ret_change, &watch->partition, reterr);
        return served_recode_deleted(err, reterr);
    }
    TRY(read_record(watch, timeout_ms, ret_change, reterr));
    watch->positions[0] = ret_change->offset + 1;
    atomic_store_explicit(&watch->offset_needed, watch->positions[0], memory_order_relaxed);
    if (ret_change->offset >= kv_table_visible_end(watch->kv->table)) {
        publish_committed(watch->kv);
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_watch_next(struct pyr_kv_watch *watch,
                               int64_t timeout_ms,
                               struct pyr_record *ret_change,
                               struct pyr_error *reterr)
{
    struct io *io = kv_io(watch->kv);
    uint64_t start_ns = timeout_ms > 0 ? io_now_mono_ns(io) : 0;
    struct pyr_record record;
    TRY(read_change(watch, timeout_ms, &record, reterr));
    while (!is_watched(watch, &record)) {
        TRY(read_change(watch, remaining_ms(io, start_ns, timeout_ms), &record, reterr));
    }
    *ret_change = record;
    return PYR_OK;
}
