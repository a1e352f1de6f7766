/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The append path of an embedded log, from the caller's record to a sealed batch in the WAL:
 *
 *   1. Reserve space in the write cache.
 *   2. Encode the record into the log's open batch, under the store lock.
 *   3. Seal the batch when the sync policy requires it.
 *   4. Wait until the record is as durable as the sync policy requires.
 *
 * If the WAL cannot accept a sealed batch yet (no preallocated file, or no free buffer), the batch
 * keeps its space and is retried on every loop iteration. The log starts no other batch until then.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "embed/log.h"
#include "record/public_record.h"

int64_t log_offset_next(const struct pyr_log *log)
{
    return log->partition->offset_end + (log->has_room ? log->builder.record_count : 0);
}

/* -- List of logs with an open batch -- */

static void gathering_add(struct pyr_log *log)
{
    if (log->is_listed) {
        return;
    }
    log->is_listed = true;
    log->next = log->store->gathering;
    log->store->gathering = log;
    log->gathered_since_ns = io_now_mono_ns(log->store->io);
}

static void gathering_remove(struct pyr_log *log)
{
    struct pyr_log **at = &log->store->gathering;
    while (*at && *at != log) {
        at = &(*at)->next;
    }
    ASSERT(*at == log);
    *at = log->next;
    log->next = NULL;
    log->is_listed = false;
}

/* -- Sealing -- */

enum pyr_err log_seal(struct pyr_log *log, struct pyr_error *reterr)
{
    if (!log->has_room) {
        return PYR_OK;
    }
    if (!log->is_sealed) {
        ASSERT(log->builder.record_count > 0);
        log->sealed_bytes = packer_seal(&log->packer, &log->builder);
        log->is_sealed = true;
    }

    int64_t promised = log->partition->offset_end;
    int64_t offset = 0;
    enum pyr_err err = partition_append(log->partition, log->sealed_bytes, log->gathered_since_ns,
                                        &offset, reterr);
    log->seal_err = err;
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(offset == promised); /* EMB-4 */
    log->record_end = offset + log->builder.record_count;
    log->is_sealed = false;
    log->has_room = false;
    gathering_remove(log);
    return PYR_OK;
}

void log_drop(struct pyr_log *log)
{
    ASSERT(log->has_room);

    partition_unreserve(log->partition);
    log->has_room = false;
    log->is_sealed = false;
    if (log->is_listed) {
        gathering_remove(log);
    }
}

bool log_is_refused_full(const struct pyr_log *log)
{
    bool is_refused =
        log->seal_err == PYR_ERR_DISK_FULL ||
        (log->seal_err == PYR_ERR_BUSY && shard_space(log->partition->shard, NULL) != PYR_OK);
    return log->has_room && log->is_sealed && is_refused;
}

void log_refuse_full(struct pyr_store *store)
{
    struct pyr_log *log = store->gathering;
    while (log) {
        struct pyr_log *next = log->next;
        if (log_is_refused_full(log) && !log->has_promised) {
            log_drop(log);
        }
        log = next;
    }
}

/* Return when the open batch of @log must be sealed: 0 for now, a deadline, or IO_TIME_NEVER while
 * the WAL is busy, because its completion triggers another check. */
static uint64_t seal_deadline_ns(const struct pyr_log *log, enum seal_round round)
{
    ASSERT(log->has_room);

    const struct partition_options *options = &log->partition->options;
    if (round == SEAL_ROUND_ALL || log->is_sealed) {
        return 0;
    }
    if (options->policy != PARTITION_POLICY_ALWAYS) {
        /* The other half of the interval is left for the WAL. */
        return log->gathered_since_ns + options->interval_ns / 2;
    }
    if (!shard_can_flush(log->partition->shard)) {
        return IO_TIME_NEVER;
    }
    bool is_waited = round == SEAL_ROUND_WAITED || log->store->waiters_first;
    return is_waited ? 0 : log->gathered_since_ns + SEAL_LINGER_NS;
}

/* The timer only wakes the event loop, which then seals the batches that are due. */
static void gather_timer_fire(struct io_timer *timer)
{
    (void)timer;
}

void log_seal_ready(struct pyr_store *store, enum seal_round round)
{
    ASSERT(round <= SEAL_ROUND_ALL);

    uint64_t now_ns = store->gathering ? io_now_mono_ns(store->io) : 0;
    uint64_t next_ns = IO_TIME_NEVER;
    bool has_sealed = false;
    struct pyr_log *log = store->gathering;
    while (log) {
        struct pyr_log *next = log->next;
        uint64_t deadline_ns = seal_deadline_ns(log, round);
        if (deadline_ns <= now_ns && log_seal(log, NULL) == PYR_OK) {
            has_sealed = true;
            deadline_ns = IO_TIME_NEVER;
        } else if (deadline_ns <= now_ns) {
            /* The WAL rejected the batch. No event may signal that space is free again, so poll. */
            deadline_ns = now_ns + ROOM_RETRY_NS;
        }
        next_ns = deadline_ns < next_ns ? deadline_ns : next_ns;
        log = next;
    }
    if (has_sealed || round == SEAL_ROUND_ALL) {
        store_kick(store);
    }
    if (next_ns != IO_TIME_NEVER) {
        store->gather_timer.fire = gather_timer_fire;
        io_timer_start(store->loop, &store->gather_timer, next_ns);
    }
}

/* -- Batching -- */

/* Open a batch with space for at least @bytes of records. */
static enum pyr_err log_begin(struct pyr_log *log, size_t bytes, struct pyr_error *reterr)
{
    ASSERT(!log->has_room);

    struct bytes_mut room;
    enum pyr_err err = partition_reserve(log->partition, bytes + BATCH_HEADER_BYTES, &room, reterr);
    if (err != PYR_OK) {
        return err;
    }
    size_t wanted = bytes + BATCH_HEADER_BYTES;
    size_t bytes_max = wanted > GATHER_BYTES_MAX ? wanted : GATHER_BYTES_MAX;
    room.count = room.count < bytes_max ? room.count : bytes_max;
    builder_init(&log->builder, room);
    log->has_room = true;
    log->has_promised = false;
    log->seal_err = PYR_OK;
    return PYR_OK;
}

/* The arguments of one append call. */
struct appended {
    const struct pyr_record *records;
    size_t count;
    size_t bytes_max;            /* Upper bound of their encoded size. */
    const int64_t *expected_end; /* NULL for an unconditional append. */
};

/* Add one record to the open batch, starting a new batch if it does not fit. */
static enum pyr_err log_gather_one(struct pyr_log *log,
                                   const struct appended *appended,
                                   struct pyr_error *reterr)
{
    ASSERT(appended->count == 1);

    const struct pyr_record *record = appended->records;
    int64_t now_ms = record->timestamp_ms == 0 ? io_now_wall_ms(log->store->io) : 0;

    enum pyr_err err = shard_health(log->partition->shard, reterr);
    if (err == PYR_OK && log->is_sealed) {
        err = log_seal(log, reterr);
    }
    if (err == PYR_OK && log->has_room) {
        err = given_add(&log->builder, record, now_ms, reterr);
        if (err != PYR_ERR_TOO_LARGE) {
            return err;
        }
        err = log_seal(log, reterr);
        shard_kick(log->partition->shard);
    }
    if (err == PYR_OK) {
        err = log_begin(log, appended->bytes_max, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    err = given_add(&log->builder, record, now_ms, reterr);
    ASSERT(err == PYR_OK);
    gathering_add(log);
    return PYR_OK;
}

/* Write the records as a separate batch, and seal it. */
static enum pyr_err log_gather_batch(struct pyr_log *log,
                                     const struct appended *appended,
                                     struct pyr_error *reterr)
{
    ASSERT(appended->records);

    enum pyr_err err = log_seal(log, reterr);
    if (err == PYR_OK) {
        err = log_begin(log, appended->bytes_max, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    int64_t now_ms = io_now_wall_ms(log->store->io);
    for (size_t index = 0; index < appended->count; index++) {
        err = given_add(&log->builder, &appended->records[index], now_ms, reterr);
        ASSERT(err == PYR_OK);
    }
    gathering_add(log);
    err = log_seal(log, reterr);
    bool is_kept = err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL;
    /* The offsets are already assigned, so the batch is kept and retried. */
    return is_kept ? PYR_OK : err;
}

/* -- Public API -- */

/* Validate the caller's records, and compute an upper bound of their encoded size. */
static enum pyr_err records_check(const struct pyr_log *log,
                                  struct appended *appended,
                                  struct pyr_error *reterr)
{
    ASSERT(appended->bytes_max == 0);

    enum pyr_err err = store_check_fork(log->store, reterr);
    if (err != PYR_OK) {
        return err;
    }
    const struct given_limit limit = {
        .bytes_max = shard_batch_bytes_max(log->partition->shard),
        .reason = "the limit is 16 MiB, or the capacity of a WAL file (wal_file_bytes) if smaller"};
    size_t bytes = 0;
    err = given_check(appended->records, appended->count, &limit, &bytes, reterr);
    if (err != PYR_OK) {
        return err;
    }
    appended->bytes_max = bytes - BATCH_HEADER_BYTES;
    return PYR_OK;
}

/* Return the end offset of the last record appended since @log was opened, or 0. */
static int64_t log_record_end(const struct pyr_log *log)
{
    ASSERT(log->record_end <= log->partition->offset_end);

    return log->has_room ? log_offset_next(log) : log->record_end;
}

static enum pyr_err condition_refuse(int64_t expected_end, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_CONDITION,
                   "conditional append failed: the log's records do not end at offset %" PRId64,
                   expected_end);
}

/* Add the records to a batch, blocking while the buffers are full. The caller holds the store lock,
 * which is released while waiting. */
static enum pyr_err log_gather(struct pyr_log *log,
                               const struct appended *appended,
                               struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    enum pyr_err err = PYR_ERR_BUSY;
    while (err == PYR_ERR_BUSY) {
        /* Recheck after every wait, since other threads may append. */
        const int64_t *end = appended->expected_end;
        if (end && (*end < log_record_end(log) || *end > log_offset_next(log))) {
            return condition_refuse(*end, reterr);
        }
        err = appended->count == 1 ? log_gather_one(log, appended, reterr)
                                   : log_gather_batch(log, appended, reterr);
        if (err == PYR_ERR_BUSY && shard_space(log->partition->shard, reterr) != PYR_OK) {
            return PYR_ERR_DISK_FULL; /* The buffers will not drain until the disk has space. */
        }
        if (err == PYR_ERR_BUSY) {
            store_wait_room(store, log->partition->shard);
        }
    }
    return err;
}

/* Submit the open batch to the WAL if the sync policy requires it now. @round says whether the
 * caller is about to wait for it. */
static enum pyr_err log_push(struct pyr_log *log, enum seal_round round, struct pyr_error *reterr)
{
    ASSERT(round != SEAL_ROUND_ALL);

    const struct partition_options *options = &log->partition->options;
    bool is_first = log->is_listed && log->builder.record_count == 1;
    enum pyr_err err = PYR_OK;
    if (options->policy == PARTITION_POLICY_ALWAYS) {
        if (is_first || round == SEAL_ROUND_WAITED) {
            log_seal_ready(log->store, round);
        }
        if (!log->is_listed || log->is_sealed) {
            shard_kick(log->partition->shard);
        }
    } else if (options->hand_over_at_once || !options->is_cached) {
        err = log_seal(log, reterr);
        shard_kick(log->partition->shard);
    } else if (is_first) {
        log_seal_ready(log->store, round); /* Arms the timer that will seal the batch. */
    }
    if (!options->is_cached) {
        /* Start the segment write in parallel with the WAL write. */
        shard_step(log->partition->shard);
    }
    /* On these errors the batch is kept and retried; see log_refuse_full. */
    bool is_kept = err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL;
    return is_kept ? PYR_OK : err;
}

static void receipt_fill(const struct pyr_log *log,
                         int64_t offset_end,
                         size_t count,
                         struct pyr_receipt *receipt)
{
    *receipt = (struct pyr_receipt){
        .offset = offset_end - (int64_t)count,
        .offset_end = offset_end,
        .epoch = log->partition->epoch,
        .copies_memory = 1,
        .copies_durable = log->partition->offset_durable >= offset_end ? 1 : 0,
        .partition = log->number,
    };
}

enum pyr_err pyr_log_append_start(struct pyr_log *log,
                                  const struct pyr_record *records,
                                  size_t count,
                                  struct pyr_receipt *ret_receipt,
                                  struct pyr_error *reterr)
{
    struct appended appended = {.records = records, .count = count};
    enum pyr_err err = records_check(log, &appended, reterr);
    if (err != PYR_OK) {
        return err;
    }
    store_lock(log->store);
    err = log_gather(log, &appended, reterr);
    int64_t offset_end = log_offset_next(log);
    if (err == PYR_OK) {
        log->store->has_started = true;
        err = log_push(log, SEAL_ROUND_DUE, reterr);
    }
    if (err == PYR_OK) {
        log->has_promised = true;
    }
    if (err == PYR_OK && ret_receipt) {
        receipt_fill(log, offset_end, count, ret_receipt);
    }
    store_tend(log->store);
    store_unlock(log->store);
    return err;
}

static enum pyr_err log_append(struct pyr_log *log,
                               struct appended appended,
                               struct pyr_receipt *ret_receipt,
                               struct pyr_error *reterr)
{
    struct pyr_receipt receipt;
    enum pyr_err err = records_check(log, &appended, reterr);
    if (err != PYR_OK) {
        return err;
    }
    store_lock(log->store);
    err = log_gather(log, &appended, reterr);
    int64_t offset_end = log_offset_next(log);
    if (err == PYR_OK) {
        err = log_push(log, SEAL_ROUND_WAITED, reterr);
    }
    receipt_fill(log, offset_end, appended.count, &receipt);
    if (err != PYR_OK) {
        store_tend(log->store);
        store_unlock(log->store);
        return err;
    }
    bool is_always = log->partition->options.policy == PARTITION_POLICY_ALWAYS;
    err = log_wait_promise_unlock(log, offset_end, IO_TIME_NEVER, reterr);
    if (err == PYR_OK && ret_receipt) {
        receipt.copies_durable = is_always ? 1 : receipt.copies_durable;
        *ret_receipt = receipt;
    }
    return err;
}

enum pyr_err pyr_log_append_batch(struct pyr_log *log,
                                  const struct pyr_record *records,
                                  size_t count,
                                  struct pyr_receipt *ret_receipt,
                                  struct pyr_error *reterr)
{
    return log_append(log, (struct appended){.records = records, .count = count}, ret_receipt,
                      reterr);
}

/* Fail if there is a record at or after @expected_end. For data from before the log was opened,
 * this needs a read: control batches, such as clock records, also use offsets. */
static enum pyr_err condition_read(struct pyr_log *log,
                                   int64_t expected_end,
                                   struct pyr_error *reterr)
{
    struct pyr_reader *reader = NULL;
    struct pyr_record record;

    enum pyr_err err = pyr_reader_open(log, expected_end, &reader, reterr);
    if (err == PYR_OK) {
        err = pyr_reader_next(reader, 0, &record, reterr);
    }
    pyr_reader_close(reader);
    if (err == PYR_OK || err == PYR_ERR_OUT_OF_RANGE) {
        return condition_refuse(expected_end, reterr);
    }
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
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
    enum pyr_err err = store_check_fork(log->store, reterr);
    if (err != PYR_OK) {
        return err;
    }
    store_lock(log->store);
    bool is_known = log->record_end > 0 || expected_end >= log->partition->offset_end;
    store_unlock(log->store);
    err = is_known ? PYR_OK : condition_read(log, expected_end, reterr);
    const struct appended appended = {.records = records,
                                      .count = count,
                                      .expected_end = &expected_end};
    return err == PYR_OK ? log_append(log, appended, ret_receipt, reterr) : err;
}

enum pyr_err pyr_log_append(struct pyr_log *log,
                            const struct pyr_record *record,
                            struct pyr_receipt *ret_receipt,
                            struct pyr_error *reterr)
{
    return pyr_log_append_batch(log, record, 1, ret_receipt, reterr);
}
