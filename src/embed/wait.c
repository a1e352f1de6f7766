/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Waiting for appends to become as durable as the sync policy requires, and explicit syncs.
 */
#include <inttypes.h>
#include <stdio.h>

#include "embed/log.h"

/* Add the wait of @waiter, from @start_ns until now, to the slow log if it was slow. The caller
 * does not hold the store lock. */
static void record_if_slow(const struct waiter *waiter, uint64_t start_ns, enum pyr_err err)
{
    struct pyr_store *store = waiter->log->store;
    uint64_t now_ns = io_now_mono_ns(store->io);
    if (now_ns - start_ns < store->slow_ns) {
        return;
    }
    struct trace trace = {.operation = waiter->kind == WAITER_DURABLE ? "sync" : "append",
                          .error = err == PYR_OK ? nullptr : err_name(err),
                          .timer = {.start_ns = start_ns, .stage = TRACE_WAL_WRITE}};
    store_lock(store);
    const struct partition *partition = waiter->log->partition;
    struct partition_sync sync = partition->last_sync;
    (void)snprintf(trace.partition, sizeof trace.partition, "%s", partition->name);
    store_unlock(store);
    if (sync.end_ns > start_ns && sync.end_ns <= now_ns) {
        trace_enter(&trace.timer, TRACE_FSYNC, sync.end_ns - sync.fsync_ns);
        trace_enter(&trace.timer, TRACE_COMMIT, sync.end_ns);
    }
    trace_enter(&trace.timer, TRACE_RESPONSE, now_ns);
    slow_log_add(store->slow_log, &trace);
}

/* Wait for the condition @kind. Releases the store lock, which the caller holds. */
static enum pyr_err log_wait_unlock(struct pyr_log *log,
                                    enum waiter_kind kind,
                                    int64_t offset_end,
                                    uint64_t deadline_ns,
                                    struct pyr_error *reterr)
{
    struct waiter waiter = {.kind = kind, .log = log, .offset_end = offset_end};
    if (waiter_is_ready(&waiter)) {
        store_ensure_driver(log->store);
        store_unlock(log->store);
        return PYR_OK;
    }
    enum pyr_err err = shard_health(log->partition->shard, reterr);
    if (err != PYR_OK) {
        store_unlock(log->store);
        return err;
    }
    waiter.is_sync_requested = log->partition->offset_end >= offset_end;
    uint64_t start_ns = io_now_mono_ns(log->store->io);
    err = store_wait_unlock(log->store, &waiter, deadline_ns);
    record_if_slow(&waiter, start_ns, err);
    if (err == PYR_ERR_TIMEOUT) {
        return err_set(reterr, err,
                       "log '%s': timed out waiting for appended records to become durable",
                       log->partition->name);
    }
    if (err == PYR_ERR_DISK_FULL) {
        return err_set(reterr, err, "log '%s': the disk is full and the WAL has no space left",
                       log->partition->name);
    }
    if (err != PYR_OK) {
        store_lock(log->store);
        IGNORE_ERROR(shard_health(log->partition->shard, reterr), "only its message is needed");
        store_unlock(log->store);
    }
    return err;
}

enum pyr_err log_wait_ack_unlock(struct pyr_log *log,
                                 int64_t offset_end,
                                 uint64_t deadline_ns,
                                 struct pyr_error *reterr)
{
    const struct partition_options *options = &log->partition->options;
    if (options->policy == PARTITION_POLICY_ALWAYS || !options->is_cached) {
        return log_wait_unlock(log, WAITER_COMMITTED, offset_end, deadline_ns, reterr);
    }
    if (options->write_through) {
        return log_wait_unlock(log, WAITER_WRITTEN, offset_end, deadline_ns, reterr);
    }
    log->has_returned_offset = true;
    store_ensure_driver(log->store);
    store_unlock(log->store);
    return PYR_OK;
}

uint64_t store_deadline_ns(const struct pyr_store *store, int64_t timeout_ms)
{
    if (timeout_ms < 0 || timeout_ms > TIMEOUT_MS_MAX) {
        return IO_TIME_NEVER;
    }
    return io_now_mono_ns(store->io) + (uint64_t)timeout_ms * 1000000;
}

enum pyr_err pyr_log_wait(struct pyr_log *log,
                          int64_t offset_end,
                          int64_t timeout_ms,
                          struct pyr_error *reterr)
{
    TRY(store_check_fork(log->store, reterr));
    uint64_t deadline_ns = store_deadline_ns(log->store, timeout_ms);
    store_lock(log->store);
    if (offset_end > log_offset_next(log)) {
        store_unlock(log->store);
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " of log '%s' is past the last appended record",
                       offset_end, log->partition->name);
    }
    if (offset_end > log->partition->offset_committed) {
        log_seal_ready(log->store, SEAL_TRIGGER_WAITER);
    }
    return log_wait_ack_unlock(log, offset_end, deadline_ns, reterr);
}

enum pyr_err pyr_log_sync(struct pyr_log *log, struct pyr_error *reterr)
{
    TRY(store_check_fork(log->store, reterr));
    store_lock(log->store);
    int64_t offset_end = log_offset_next(log);
    log_seal_ready(log->store, SEAL_TRIGGER_SYNC);
    shard_sync_start(log->partition->shard);
    enum pyr_err err = log_wait_unlock(log, WAITER_DURABLE, offset_end, IO_TIME_NEVER, reterr);
    if (err == PYR_ERR_DISK_FULL) {
        store_lock(log->store);
        int64_t first = log->partition->offset_end;
        store_unlock(log->store);
        return err_set(reterr, err,
                       "log '%s': the disk is full: offsets %" PRId64 " to %" PRId64
                       " are in memory only",
                       log->partition->name, first, offset_end - 1);
    }
    return err;
}
