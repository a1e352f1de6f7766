/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The append path of an embedded log, from the caller's record to a batch in the WAL:
 *
 *   1. Reserve space in the write cache, the memory that holds the newest batches.
 *   2. Encode the record into the log's open batch.
 *   3. Seal the batch (close it and pass it to the WAL) when the sync policy requires it.
 *   4. Wait until the record is as durable as the sync policy requires.
 *
 * If the WAL cannot accept a sealed batch yet (no preallocated file, or no free buffer), the batch
 * stays in the cache and is retried on every event loop iteration. The log starts no other batch
 * until the WAL accepts this one.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/log.h"
#include "record/public_record.h"

/* -- Lending the open batch -- */

static void lock_loan(struct pyr_log *log)
{
    int error = pthread_mutex_lock(&log->loan_lock);
    ASSERT(error == 0);
}

static void unlock_loan(struct pyr_log *log)
{
    int error = pthread_mutex_unlock(&log->loan_lock);
    ASSERT(error == 0);
}

/* Return whether @log backs a table whose writes return while their batch is still open. */
static bool lends_batches(const struct pyr_log *log)
{
    return log->is_table && log->options.sync != PYR_SYNC_ALWAYS && !log->options.write_through &&
           log->store->is_cached;
}

/* End any loan of the open batch. The caller holds the store lock. */
static void recall_batch(struct pyr_log *log)
{
    if (log->is_on_loan) {
        lock_loan(log);
        log->is_on_loan = false;
        unlock_loan(log);
    }
}

int64_t log_offset_next(struct pyr_log *log)
{
    if (!log->is_on_loan) {
        return log->partition->offset_end +
               (log_has_open_batch(log) ? log->continued_records + log->builder.record_count : 0);
    }
    lock_loan(log);
    int64_t next = log->loan_start.offset + log->builder.record_count;
    unlock_loan(log);
    return next;
}

/* -- Sealing -- */

enum pyr_err log_seal(struct pyr_log *log, struct pyr_error *reterr)
{
    if (!log_has_open_batch(log)) {
        return PYR_OK;
    }
    recall_batch(log);
    if (!log->is_sealed) {
        log->sealed_bytes += compressor_seal(&log->compressor, &log->builder, false);
        log->is_sealed = true;
    }

    int64_t assigned_offset = log->partition->offset_end;
    int64_t offset = 0;
    log->seal_err =
        partition_append(log->partition, log->sealed_bytes, log->batch_opened_ns, &offset, reterr);
    TRY(log->seal_err);
    ASSERT(offset == assigned_offset); /* EMB-4 */
    log->store->disk.credit_bytes -= (int64_t)log->sealed_bytes;
    log->is_sealed = false;
    list_remove(&log->link);
    return PYR_OK;
}

void log_discard_batch(struct pyr_log *log)
{
    recall_batch(log);
    partition_unreserve(log->partition);
    log->is_sealed = false;
    list_remove(&log->link);
}

bool log_is_blocked_on_disk_full(const struct pyr_log *log)
{
    bool is_refused =
        log->seal_err == PYR_ERR_DISK_FULL ||
        (log->seal_err == PYR_ERR_BUSY && shard_space(log->partition->shard, nullptr) != PYR_OK);
    return log_has_open_batch(log) && log->is_sealed && is_refused;
}

void log_discard_on_disk_full(struct pyr_store *store)
{
    LIST_FOREACH (node, &store->open_batches) {
        struct pyr_log *log = container_of(node, struct pyr_log, link);
        if (log_is_blocked_on_disk_full(log) && !log->has_returned_offset) {
            log_discard_batch(log);
        }
    }
}

/* Return when the batch that @log is filling must be closed and written: a deadline, or 0 for
 * immediately. Returns IO_TIME_NEVER if the batch must wait for a WAL write in progress; the caller
 * asks again when that write completes. */
static uint64_t seal_deadline_ns(const struct pyr_log *log, enum seal_trigger trigger)
{
    const struct partition_options *options = &log->partition->options;
    if (trigger == SEAL_TRIGGER_SYNC || log->is_sealed) {
        return 0;
    }
    if (options->policy != PARTITION_POLICY_ALWAYS) {
        /* Close the batch after half of the sync interval, leaving the other half for the WAL
         * write. */
        return log->batch_opened_ns + options->interval_ns / 2;
    }
    if (!shard_can_flush(log->partition->shard)) {
        return IO_TIME_NEVER;
    }
    bool is_waited = trigger == SEAL_TRIGGER_WAITER || !list_is_empty(&log->store->waiters);
    return is_waited ? 0 : log->batch_opened_ns + SEAL_LINGER_NS;
}

void log_seal_ready(struct pyr_store *store, enum seal_trigger trigger)
{
    uint64_t now_ns = list_is_empty(&store->open_batches) ? 0 : io_now_mono_ns(store->io);
    uint64_t next_ns = IO_TIME_NEVER;
    bool has_sealed = false;
    LIST_FOREACH (node, &store->open_batches) {
        struct pyr_log *log = container_of(node, struct pyr_log, link);
        if (shard_health(log->partition->shard, nullptr) != PYR_OK) {
            recall_batch(log); /* The next append must report the failure. */
        }
        uint64_t deadline_ns = seal_deadline_ns(log, trigger);
        if (deadline_ns <= now_ns && log_seal(log, nullptr) == PYR_OK) {
            has_sealed = true;
            deadline_ns = IO_TIME_NEVER;
        } else if (deadline_ns <= now_ns) {
            /* The WAL rejected the batch. Poll, because there may be no event when space becomes
             * free. */
            deadline_ns = now_ns + SPACE_RETRY_NS;
        }
        next_ns = MIN(deadline_ns, next_ns);
    }
    if (has_sealed || trigger == SEAL_TRIGGER_SYNC) {
        for (uint32_t index = 0; index < store->shard_count; index++) {
            shard_kick(store->shards[index]);
        }
    }
    if (next_ns != IO_TIME_NEVER) {
        io_timer_start(store->loop, &store->linger_timer, next_ns);
    }
}

/* -- Batching -- */

/* Open a batch with space for at least @bytes of records. */
static enum pyr_err open_batch(struct pyr_log *log, size_t bytes, struct pyr_error *reterr)
{
    struct bytes_mut space;
    TRY(partition_reserve(log->partition, bytes + BATCH_HEADER_BYTES, &space, reterr));
    size_t wanted = bytes + BATCH_HEADER_BYTES;
    size_t bytes_max = log->gather_bytes_max > 0 ? log->gather_bytes_max : GATHER_BYTES_MAX;
    bytes_max = MAX(wanted, bytes_max);
    space.count = MIN(space.count, bytes_max);
    builder_init(&log->builder, space);
    log->sealed_bytes = 0;
    log->continued_records = 0;
    list_push_front(&log->store->open_batches, &log->link);
    log->batch_opened_ns = io_now_mono_ns(log->store->io);
    log->has_returned_offset = false;
    log->seal_err = PYR_OK;
    return PYR_OK;
}

/* The arguments of one append call. */
struct request {
    const struct pyr_record *records;
    size_t count;
    size_t bytes_max;            /* Upper bound of the records' encoded size. */
    const int64_t *expected_end; /* NULL for an unconditional append. */
};

/* Add all records of @request to the open batch, or return false if they may not fit. */
static bool add_if_fits(struct pyr_log *log, const struct request *request)
{
    struct builder *builder = &log->builder;
    if (request->count > 1 && request->bytes_max > builder->capacity - builder->used) {
        return false;
    }
    int64_t now_ms = 0;
    for (size_t index = 0; index < request->count; index++) {
        const struct pyr_record *record = &request->records[index];
        if (record->timestamp_ms == 0 && now_ms == 0) {
            now_ms = io_now_wall_ms(log->store->io);
        }
        if (public_record_add(builder, record, now_ms, nullptr) != PYR_OK) {
            ASSERT(request->count == 1);
            return false;
        }
    }
    return true;
}

/* Add the records to the open batch, starting a new batch if they do not fit. */
static enum pyr_err add_to_open_batch(struct pyr_log *log,
                                      const struct request *request,
                                      struct pyr_error *reterr)
{
    TRY(shard_health(log->partition->shard, reterr));
    if (log->is_sealed) {
        TRY(log_seal(log, reterr));
    }
    if (log_has_open_batch(log)) {
        if (add_if_fits(log, request)) {
            return PYR_OK;
        }
        enum pyr_err err = log_seal(log, reterr);
        shard_kick(log->partition->shard);
        TRY(err);
    }
    TRY(open_batch(log, request->bytes_max, reterr));
    bool is_added = add_if_fits(log, request);
    ASSERT(is_added);
    return PYR_OK;
}

/* Return the space that @request needs if it is divided into batches, or 0 if it stays whole. */
static size_t divided_bytes(const struct pyr_log *log, const struct request *request)
{
    size_t batch_bytes = log->gather_bytes_max;
    if (batch_bytes == 0 || request->count == 1 || request->bytes_max <= batch_bytes) {
        return 0;
    }
    /* Any two neighboring batches together exceed the limit, of which their headers are only a
     * small part. */
    size_t batch_count = MIN(request->count, 4 * request->bytes_max / batch_bytes + 1);
    size_t bytes = request->bytes_max + batch_count * BATCH_HEADER_BYTES;
    return bytes + BATCH_HEADER_BYTES <= shard_batch_bytes_max(log->partition->shard) ? bytes : 0;
}

/* Add the records to the empty open batch, and continue with another batch behind it whenever the
 * next record would make it too large. */
static void add_divided(struct pyr_log *log, const struct request *request)
{
    struct builder *builder = &log->builder;
    int64_t now_ms = io_now_wall_ms(log->store->io);

    for (size_t index = 0; index < request->count; index++) {
        const struct pyr_record *record = &request->records[index];
        size_t bytes = builder_bytes(builder) + record->key_bytes + record->value_bytes;
        if (builder->record_count > 0 && bytes > log->gather_bytes_max) {
            log->continued_records += builder->record_count;
            size_t sealed = compressor_seal(&log->compressor, builder, true);
            log->sealed_bytes += sealed;
            builder_init(builder,
                         (struct bytes_mut){builder->data + sealed, builder->capacity - sealed});
        }
        enum pyr_err err = public_record_add(builder, record, now_ms, nullptr);
        ASSERT(err == PYR_OK);
    }
}

/* Put the records in batches of their own, then close those and queue them for the WAL. */
static enum pyr_err add_record_batch(struct pyr_log *log,
                                     const struct request *request,
                                     struct pyr_error *reterr)
{
    size_t bytes = divided_bytes(log, request);

    TRY(log_seal(log, reterr));
    TRY(open_batch(log, MAX(bytes, request->bytes_max), reterr));
    if (bytes > 0) {
        add_divided(log, request);
    } else {
        bool is_added = add_if_fits(log, request);
        ASSERT(is_added);
    }
    enum pyr_err err = log_seal(log, reterr);
    bool will_retry = err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL;
    /* The offsets are already assigned, so the batch is kept and retried. */
    return will_retry ? PYR_OK : err;
}

/* -- Public API -- */

/* Validate the caller's records, and compute an upper bound of their encoded size. */
static enum pyr_err check_records(const struct pyr_log *log,
                                  struct request *request,
                                  struct pyr_error *reterr)
{
    TRY(store_check_fork(log->store, reterr));
    if (log->options.for_repair) {
        return log_check_writable(log, reterr);
    }
    const struct public_record_limit limit = {
        .bytes_max = shard_batch_bytes_max(log->partition->shard),
        .reason = "the limit is 16 MiB, or the capacity of a WAL file (wal_file_bytes) if smaller"};
    size_t bytes = 0;
    TRY(public_record_check(request->records, request->count, &limit, &bytes, reterr));
    bool needs_keys = log->options.is_compacted && !log->is_table;
    for (size_t index = 0; needs_keys && index < request->count; index++) {
        if (!request->records[index].key) {
            return err_set(
                reterr, PYR_ERR_INVALID,
                "record %zu has no key, but log '%s' is compacted, so every record needs one",
                index, log->partition->name);
        }
    }
    request->bytes_max = bytes - BATCH_HEADER_BYTES;
    return PYR_OK;
}

/* Tell the slow log that @request has waited for buffer space since @since_ns. */
static void record_space_wait(struct pyr_log *log, const struct request *request, uint64_t since_ns)
{
    struct trace trace = {.operation = "append",
                          .bytes = request->bytes_max,
                          .timer = {.start_ns = since_ns, .stage = TRACE_QUEUE}};
    (void)snprintf(trace.partition, sizeof trace.partition, "%s", log->partition->name);
    trace_enter(&trace.timer, TRACE_APPEND, io_now_mono_ns(log->store->io));
    slow_log_add(log->store->slow_log, &trace);
}

static bool only_deletes(const struct pyr_log *log, const struct request *request)
{
    for (size_t index = 0; index < request->count; index++) {
        if (request->records[index].value) {
            return false;
        }
    }
    return log->options.is_compacted;
}

/* Add the records to a batch, blocking while the buffers are full. The caller holds the store lock,
 * which is released while waiting. */
static enum pyr_err add_records(struct pyr_log *log,
                                const struct request *request,
                                struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    if (store->disk.credit_bytes < (int64_t)request->bytes_max) {
        TRY(store_make_disk_space(store, request->bytes_max, only_deletes(log, request), reterr));
    }

    uint64_t waiting_since_ns = 0;
    enum pyr_err err = PYR_ERR_BUSY;
    while (err == PYR_ERR_BUSY) {
        recall_batch(log);
        /* Recheck after every wait, since other threads may append. */
        const int64_t *end = request->expected_end;
        if (end && *end != log_offset_next(log)) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "conditional append failed: the log ends at offset %" PRId64
                           ", not at %" PRId64,
                           log_offset_next(log), *end);
        }
        if (request->count == 1 || (lends_batches(log) && divided_bytes(log, request) == 0)) {
            err = add_to_open_batch(log, request, reterr);
        } else {
            err = add_record_batch(log, request, reterr);
        }
        if (err == PYR_ERR_BUSY && shard_space(log->partition->shard, reterr) != PYR_OK) {
            return PYR_ERR_DISK_FULL; /* The buffers will not drain until the disk has space. */
        }
        if (err == PYR_ERR_BUSY) {
            waiting_since_ns = waiting_since_ns ? waiting_since_ns : io_now_mono_ns(store->io);
            store_wait_for_space(store, log->partition->shard);
        }
    }
    if (waiting_since_ns > 0) {
        record_space_wait(log, request, waiting_since_ns);
    }
    return err;
}

/* Submit the open batch to the WAL if the sync policy requires it now. @trigger says whether the
 * caller is about to wait for it. */
static enum pyr_err submit_if_due(struct pyr_log *log,
                                  const struct request *request,
                                  enum seal_trigger trigger,
                                  struct pyr_error *reterr)
{
    ASSERT(trigger != SEAL_TRIGGER_SYNC);

    const struct partition_options *options = &log->partition->options;
    bool is_first = log_has_open_batch(log) && (size_t)log->builder.record_count == request->count;
    enum pyr_err err = PYR_OK;
    if (options->policy == PARTITION_POLICY_ALWAYS) {
        if (is_first || trigger == SEAL_TRIGGER_WAITER) {
            log_seal_ready(log->store, trigger);
        }
        if (!log_has_open_batch(log) || log->is_sealed) {
            shard_kick(log->partition->shard);
        }
    } else if (options->write_through || !options->is_cached) {
        err = log_seal(log, reterr);
        shard_kick(log->partition->shard);
    } else if (log->continued_records > 0 && !log_has_open_batch(log)) {
        shard_kick(log->partition->shard);
    } else if (is_first || log->is_sealed) {
        log_seal_ready(log->store, trigger); /* Start the new batch's linger timer. */
    }
    if (!options->is_cached) {
        /* Start the segment write in parallel with the WAL write. */
        shard_step(log->partition->shard);
    }
    /* On these errors the batch is kept and retried; see log_discard_on_disk_full. */
    bool will_retry = err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL;
    return will_retry ? PYR_OK : err;
}

static struct pyr_receipt receipt_of(const struct pyr_log *log, int64_t offset_end, size_t count)
{
    return (struct pyr_receipt){
        .offset = offset_end - (int64_t)count,
        .offset_end = offset_end,
        .epoch = log->partition->epoch,
        .replicas_in_memory = 1,
        .replicas_durable = log->partition->offset_durable >= offset_end ? 1 : 0,
        .partition = log->number,
    };
}

/* Let the next appends fill the open batch without the store lock, which the caller holds. */
static void lend_batch(struct pyr_log *log)
{
    if (lends_batches(log) && log_has_open_batch(log) && !log->is_sealed) {
        lock_loan(log);
        log->loan_start = receipt_of(log, log->partition->offset_end, 0);
        log->loan_start.replicas_durable = 0;
        log->is_on_loan = true;
        unlock_loan(log);
    }
}

/* Add the records to the open batch if it is on loan and has space, and return whether so. */
static bool append_on_loan(struct pyr_log *log,
                           const struct request *request,
                           struct pyr_receipt *ret_receipt)
{
    lock_loan(log);
    bool is_added = log->is_on_loan && add_if_fits(log, request);
    if (is_added && ret_receipt) {
        *ret_receipt = log->loan_start;
        ret_receipt->offset_end += log->builder.record_count;
        ret_receipt->offset = ret_receipt->offset_end - (int64_t)request->count;
    }
    unlock_loan(log);
    return is_added;
}

enum pyr_err pyr_log_append_start(struct pyr_log *log,
                                  const struct pyr_record *records,
                                  size_t count,
                                  struct pyr_receipt *ret_receipt,
                                  struct pyr_error *reterr)
{
    struct request request = {.records = records, .count = count};
    TRY(check_records(log, &request, reterr));
    if (lends_batches(log) && append_on_loan(log, &request, ret_receipt)) {
        return PYR_OK;
    }
    store_lock(log->store);
    enum pyr_err err = add_records(log, &request, reterr);
    int64_t offset_end = log_offset_next(log);
    if (err == PYR_OK) {
        log->store->has_async_appends = true;
        err = submit_if_due(log, &request, SEAL_TRIGGER_TICK, reterr);
    }
    if (err == PYR_OK) {
        log->has_returned_offset = true;
        lend_batch(log);
    }
    if (err == PYR_OK && ret_receipt) {
        *ret_receipt = receipt_of(log, offset_end, count);
    }
    store_ensure_driver(log->store);
    store_unlock(log->store);
    return err;
}

static enum pyr_err log_append(struct pyr_log *log,
                               struct request request,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    TRY(check_records(log, &request, reterr));
    store_lock(log->store);
    enum pyr_err err = add_records(log, &request, reterr);
    int64_t offset_end = log_offset_next(log);
    if (err == PYR_OK) {
        err = submit_if_due(log, &request, SEAL_TRIGGER_WAITER, reterr);
    }
    struct pyr_receipt receipt = receipt_of(log, offset_end, request.count);
    if (err != PYR_OK) {
        store_ensure_driver(log->store);
        store_unlock(log->store);
        return err;
    }
    bool is_always = log->partition->options.policy == PARTITION_POLICY_ALWAYS;
    TRY(log_wait_ack_unlock(log, offset_end, IO_TIME_NEVER, reterr));
    if (ret_receipt) {
        receipt.replicas_durable = is_always ? 1 : receipt.replicas_durable;
        *ret_receipt = receipt;
    }
    return PYR_OK;
}

enum pyr_err pyr_log_append_batch(struct pyr_log *log,
                                  const struct pyr_record *records,
                                  size_t count,
                                  struct pyr_receipt *ret_receipt,
                                  struct pyr_error *reterr)
{
    return log_append(log, (struct request){.records = records, .count = count}, ret_receipt,
                      reterr);
}

enum pyr_err pyr_log_append_if(struct pyr_log *log,
                               int64_t expected_end,
                               const struct pyr_record *records,
                               size_t count,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    if (expected_end < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "expected_end must not be negative, got %" PRId64,
                       expected_end);
    }
    const struct request request = {.records = records,
                                    .count = count,
                                    .expected_end = &expected_end};
    return log_append(log, request, ret_receipt, reterr);
}

enum pyr_err pyr_log_append(struct pyr_log *log,
                            const struct pyr_record *record,
                            struct pyr_receipt *ret_receipt,
                            struct pyr_error *reterr)
{
    return pyr_log_append_batch(log, record, 1, ret_receipt, reterr);
}
