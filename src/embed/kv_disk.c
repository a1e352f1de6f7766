/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the disk space of a table, and thus the time to open it, in proportion to its live data.
 *
 * A compacted log loads about as fast as a snapshot, so a snapshot is written only if the log is
 * much larger than the table's memory: the table is larger than memory, or compaction is behind.
 * That is considered each time the log has grown by the size of the table, which keeps snapshot I/O
 * below log I/O. Compaction may then remove the tombstones that were written until that time.
 *
 * Under load, the log is compacted like any other. That can leave it at more than twice the live
 * data, or at any size if keys were deleted. So once the writes have nearly stopped, or the table
 * is closed, an oversized log is compacted up to its end, and gives back the space that it has
 * preallocated.
 *
 * Writes delete the keys that have expired. At rest and at close, that is done here.
 *
 * A background thread does all this. A write starts it, and it ends when nothing is left to do.
 */
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "embed/kv.h"
#include "io/system.h"
#include "partition/cleanup/cleanup.h"

/* -- Rules. The caller holds the table lock. -- */

/* Return the size above which the table's files are oversized. */
static uint64_t disk_bytes_max(const struct pyr_kv *kv)
{
    struct kv_live live = kv_table_live(kv->table);
    /* This is the size of the compacted log if each record has a batch to itself. */
    uint64_t compacted = live.bytes + live.keys * KV_RECORD_OVERHEAD_BYTES_MAX;
    uint64_t bytes = MAX(live.bytes + live.bytes / 2, compacted + compacted / 16);

    return MAX(bytes, KV_DISK_BYTES_IGNORED) + 2 * kv->disk.kept_bytes;
}

static uint64_t memory_bytes(const struct pyr_kv *kv)
{
    struct kv_table_stat stat;
    kv_table_stat(kv->table, &stat);
    return stat.bytes;
}

/* Return whether a snapshot loads much faster than a log of @log_bytes. */
static bool is_snapshot_worth_it(const struct pyr_kv *kv, uint64_t log_bytes)
{
    return log_bytes >= KV_SAVE_LOG_FACTOR * memory_bytes(kv);
}

/* Return whether enough was written since the last snapshot to consider another. The thresholds
 * are divided by @share. */
static bool is_snapshot_due(const struct pyr_kv *kv, uint64_t share)
{
    uint64_t bytes = MAX(kv->disk.interval_bytes, kv->snapshot_bytes);
    return kv->bytes_since_snapshot >= MAX(bytes, KV_SAVE_BYTES) / share;
}

/* Return the size of the table's files, without a snapshot that is to stay: one that the
 * application has asked for lately, or one of a table that is much larger than memory. */
static uint64_t counted_bytes(const struct pyr_kv *kv)
{
    bool is_recent = kv->bytes_since_snapshot < kv->snapshot_bytes / KV_SAVE_CLOSE_SHARE;
    bool is_kept = kv->disk.needs_snapshot || (kv->disk.is_snapshot_requested && is_recent);
    return kv->disk.log_bytes + kv->disk.preallocated_bytes + (is_kept ? 0 : kv->snapshot_bytes);
}

static bool is_oversized(const struct pyr_kv *kv)
{
    return counted_bytes(kv) > disk_bytes_max(kv);
}

/* Return whether the table may become oversized without a write, because keys expire. */
static bool awaits_expiry(const struct pyr_kv *kv)
{
    return counted_bytes(kv) > KV_DISK_BYTES_IGNORED && kv_table_sweep_delay_ms(kv->table) >= 0;
}

static bool has_work(const struct pyr_kv *kv)
{
    return is_snapshot_due(kv, 1) || is_oversized(kv) || awaits_expiry(kv);
}

/* Replace the estimates that the rules go by with measurements. */
static void measure(struct pyr_kv *kv)
{
    const struct partition *partition = kv->log->partition;

    store_lock(kv->log->store);
    kv->disk.log_bytes = segment_log_bytes(partition->segments) + partition->cached.bytes_unwritten;
    kv->disk.preallocated_bytes = segment_log_preallocated_bytes(partition->segments);
    store_unlock(kv->log->store);
    kv->disk.measured_bytes = kv->disk.log_bytes;
    kv->disk.needs_snapshot = is_snapshot_worth_it(kv, kv_table_live(kv->table).bytes);
    kv->disk.interval_bytes = memory_bytes(kv);
}

/* -- Actions. The caller holds no lock. -- */

static bool is_closing(const struct pyr_kv *kv)
{
    return atomic_load_explicit(&kv->is_closing, memory_order_relaxed);
}

/* Write a snapshot if @is_wanted, and otherwise remove it. A failure only makes the next open
 * slower, or leaves more on disk. */
static void renew_snapshot(struct pyr_kv *kv, bool is_wanted)
{
    if (is_wanted) {
        IGNORE_ERROR(kv_write_snapshot(kv, false, nullptr), "the log has all of the data");
    } else {
        kv_remove_snapshot(kv);
    }
}

static void renew_snapshot_if_due(struct pyr_kv *kv)
{
    kv_lock(kv);
    measure(kv);
    bool is_due = is_snapshot_due(kv, 1);
    bool is_wanted = is_snapshot_worth_it(kv, kv->disk.log_bytes);
    kv_unlock(kv);
    if (is_due) {
        renew_snapshot(kv, is_wanted);
    }
}

/* Call @poll for the log's present end until that is done, or the table is being closed. */
static void clean_log(struct pyr_kv *kv,
                      bool (*poll)(struct partition *partition, int64_t offset_end))
{
    struct pyr_store *store = kv->log->store;
    struct partition *partition = kv->log->partition;

    kv_lock(kv);
    kv_limit_compaction(kv);
    kv_unlock(kv);
    store_lock(store);
    log_flush_for_readers(kv->log);
    int64_t offset_end = partition->offset_committed;
    while (!is_closing(kv) && !poll(partition, offset_end)) {
        store_wait_for_space(store, partition->shard);
    }
    store_ensure_driver(store);
    store_unlock(store);
}

static void delete_expired_keys(struct pyr_kv *kv)
{
    kv_lock(kv);
    measure(kv);
    bool is_due = awaits_expiry(kv);
    kv_unlock(kv);
    for (int pass = 0; is_due && pass < KV_EXPIRY_PASSES; pass++) {
        while (!is_closing(kv) && kv_continue_expiry_pass(kv)) {
        }
    }
}

static void shrink_if_oversized(struct pyr_kv *kv)
{
    delete_expired_keys(kv);
    kv_lock(kv);
    measure(kv);
    bool is_due = is_oversized(kv);
    bool needs_snapshot = kv->disk.needs_snapshot;
    uint64_t log_bytes = kv->disk.log_bytes;
    uint64_t bytes_max = disk_bytes_max(kv);
    bool is_only_preallocated = counted_bytes(kv) - kv->disk.preallocated_bytes <= bytes_max;
    kv_unlock(kv);
    if (!is_due) {
        return;
    }
    if (!is_only_preallocated) {
        renew_snapshot(kv, needs_snapshot);
    }
    clean_log(kv, log_bytes > bytes_max ? partition_poll_compaction : partition_poll_roll);
    if (is_closing(kv)) {
        return;
    }
    /* Events, pinned readers or a full disk may have kept the log large. Do not try again until the
     * excess has doubled. The writes since the start are no such excess. */
    kv_lock(kv);
    uint64_t allowed_bytes = bytes_max - 2 * kv->disk.kept_bytes + (kv->disk.log_bytes - log_bytes);
    measure(kv);
    kv->disk.kept_bytes = counted_bytes(kv) - MIN(counted_bytes(kv), allowed_bytes);
    kv_unlock(kv);
}

/* -- The background thread -- */

/* Sleep for KV_REST_MS, and return whether hardly anything was written meanwhile. Return false at
 * once if the table is being closed. */
static bool wait_for_rest(struct pyr_kv *kv)
{
    uint64_t until_ns = io_now_mono_ns(kv_io(kv)) + (uint64_t)KV_REST_MS * NS_PER_MS;

    kv_lock(kv);
    uint64_t bytes_before = kv->disk.log_bytes;
    if (!is_closing(kv)) { /* A spurious wakeup only makes the table shrink early. */
        io_mutex_wait(&kv->lock, &kv->disk.wake, until_ns);
    }
    uint64_t bytes_written = kv->disk.log_bytes - bytes_before;
    kv_unlock(kv);
    return bytes_written <= bytes_before / KV_REST_SHARE && !is_closing(kv);
}

/* Return whether the thread has work. If not, the next write that causes some starts a new one. */
static bool keep_running(struct pyr_kv *kv, bool is_at_rest)
{
    kv_lock(kv);
    measure(kv);
    kv->disk.is_running = (!is_at_rest || has_work(kv)) && !is_closing(kv);
    bool is_running = kv->disk.is_running;
    kv_unlock(kv);
    return is_running;
}

static void *disk_thread_main(void *arg)
{
    struct pyr_kv *kv = arg;
    bool is_at_rest = false;
    do {
        renew_snapshot_if_due(kv);
        is_at_rest = wait_for_rest(kv);
        if (is_at_rest) {
            shrink_if_oversized(kv);
        }
    } while (keep_running(kv, is_at_rest));
    return nullptr;
}

static void join_disk_thread(struct pyr_kv *kv)
{
    if (kv->disk.has_thread) {
        int error = pthread_join(kv->disk.thread, nullptr);
        ASSERT(error == 0);
        kv->disk.has_thread = false;
    }
}

static void start_thread_if_due(struct pyr_kv *kv)
{
    if (kv->disk.is_running || kv->disk.is_closed || kv->is_provisional) {
        return;
    }
    bool has_grown = kv->disk.log_bytes - kv->disk.measured_bytes >= KV_DISK_BYTES_IGNORED;
    if (!has_grown && !has_work(kv)) {
        return;
    }
    join_disk_thread(kv); /* The previous thread no longer needs the lock. */
    kv->disk.has_thread =
        kernel_thread_start(&kv->disk.thread, "pyr-table", disk_thread_main, kv) == 0;
    kv->disk.is_running = kv->disk.has_thread;
    if (!kv->disk.has_thread) { /* Try again after as many writes. */
        kv->bytes_since_snapshot = 0;
        kv->disk.log_bytes = 0;
        kv->disk.measured_bytes = 0;
        kv->disk.preallocated_bytes = 0;
    }
}

void kv_disk_on_open(struct pyr_kv *kv)
{
    pthread_condattr_t attributes;
    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    (void)pthread_cond_init(&kv->disk.wake, &attributes);
    (void)pthread_condattr_destroy(&attributes);

    kv_lock(kv);
    kv->disk.is_snapshot_requested = kv->snapshot_bytes > 0;
    measure(kv);
    if (kv->snapshot_bytes == 0 && !is_snapshot_worth_it(kv, kv->disk.log_bytes)) {
        kv->bytes_since_snapshot = 0; /* Leave the tombstones to watchers that resume. */
    }
    start_thread_if_due(kv);
    kv_unlock(kv);
}

void kv_disk_on_write(struct pyr_kv *kv)
{
    const struct kv_engine_write *write = &kv->engine.write;

    kv->bytes_since_snapshot += write->bytes;
    kv->disk.log_bytes += write->bytes + BATCH_HEADER_BYTES;
    start_thread_if_due(kv);
}

void kv_disk_on_close(struct pyr_kv *kv)
{
    kv_lock(kv);
    atomic_store_explicit(&kv->is_closing, true, memory_order_relaxed);
    kv->disk.is_closed = true;
    (void)pthread_cond_signal(&kv->disk.wake);
    kv_unlock(kv);
    join_disk_thread(kv);
    (void)pthread_cond_destroy(&kv->disk.wake);
    atomic_store_explicit(&kv->is_closing, false, memory_order_relaxed);
    if (kv->is_provisional) {
        return;
    }
    shrink_if_oversized(kv);

    kv_lock(kv);
    bool is_due = is_snapshot_due(kv, KV_SAVE_CLOSE_SHARE);
    bool is_wanted = is_snapshot_worth_it(kv, kv->disk.log_bytes);
    kv_unlock(kv);
    if (is_due && is_wanted) {
        renew_snapshot(kv, true);
    }
}
