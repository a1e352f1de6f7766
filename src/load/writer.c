/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A writer thread: builds self-verifying records, appends them, and on each acknowledgement records
 * the latency and writes a line to the acknowledgement log.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "load/workers.h"

/* Build @count records for @partition, scheduled at @begin_ns. Return the total size of their
 * values. */
static uint64_t records_make(struct load_worker *worker,
                             uint64_t count,
                             uint32_t partition,
                             uint64_t begin_ns)
{
    const struct load_options *options = worker->workers->options;
    uint64_t bytes = 0;
    ASSERT(count <= (uint64_t)options->batch);

    for (uint64_t index = 0; index < count; index++) {
        uint64_t sequence = worker->sequences[partition] + index;
        size_t record_bytes = (size_t)load_sizes_sample(&options->sizes, &worker->prng);
        uint8_t *value = worker->values + bytes;
        bytes += record_bytes;
        memcpy(value, worker->workers->filler + sequence % FILLER_STEPS * FILLER_STEP,
               record_bytes);
        const struct load_record record = {
            .run = worker->workers->stats->run,
            .stream = (uint32_t)(worker->number * options->partitions + partition),
            .sequence = sequence,
            .sent_ns = begin_ns,
        };
        load_record_put((struct bytes_mut){value, record_bytes}, &record);
        worker->records[index] = (struct pyr_record){.value = value, .value_bytes = record_bytes};
        if (worker->keys) {
            char *key = worker->keys + index * WORKER_KEY_BYTES;
            uint64_t drawn = prng_below(&worker->prng, (uint64_t)options->keys);
            int key_bytes = snprintf(key, WORKER_KEY_BYTES, "key-%010" PRIu64, drawn);
            worker->records[index].key = key;
            worker->records[index].key_bytes = (size_t)key_bytes;
        }
    }
    return bytes;
}

/* Write @ack to the acknowledgement log, if there is one. Return false on failure. */
static bool log_ack(struct load_worker *worker, const struct ack *ack)
{
    int fd = worker->workers->ack_fd;
    if (fd < 0) {
        return true;
    }
    char line[ACKS_LINE_BYTES_MAX];
    size_t bytes = acks_format_line(ack, line);
    ssize_t written = write(fd, line, bytes);
    if (written == (ssize_t)bytes) {
        return true;
    }
    struct pyr_error error;
    err_fill_errno(&error, written < 0 ? errno : ENOSPC, "cannot write to the ack file");
    load_stats_fail(worker->workers->stats, &error);
    return false;
}

/* Handle the acknowledgement of an append. */
static bool append_done(struct load_worker *worker, struct pending_append *pending, uint64_t now_ns)
{
    struct ack *ack = &pending->ack;
    ASSERT(worker->acked[pending->append.partition] == ack->sequence);

    ack->offset = pending->append.offset;
    load_stats_record(worker->lane, ack->count, pending->bytes, pending->begin_ns, now_ns);
    if (!log_ack(worker, ack)) {
        return false;
    }
    worker->acked[pending->append.partition] = ack->sequence + ack->count;
    return true;
}

/* Handle a failed append. @appends is the number of appends in flight, which are counted as
 * abandoned. */
static void append_fail(struct load_worker *worker,
                        uint64_t appends,
                        uint32_t partition,
                        struct pyr_error *error)
{
    (void)atomic_fetch_add(&worker->workers->stats->unacknowledged, (long long)appends);
    worker_fail(worker, "append to", partition, error);
}

static struct pending_append *pending_at(const struct load_worker *worker, uint64_t index)
{
    uint64_t slots = (uint64_t)worker->workers->options->async_max;
    ASSERT(slots > 0);
    return &worker->pending[index % slots];
}

/* Wait up to @timeout_ns (negative: forever) for the oldest append in flight, then collect all that
 * are acknowledged. Return false after a failure. */
static bool pending_reap(struct load_worker *worker, int64_t timeout_ns)
{
    bool is_ok = true;
    while (is_ok && worker->pending_first < worker->pending_end) {
        struct load_target *target = worker->workers->target;
        struct pending_append *oldest = pending_at(worker, worker->pending_first);
        struct pyr_error error = {.code = PYR_OK};
        enum pyr_err err = target->ops->wait(target, &oldest->append, timeout_ns, &error);
        if (err == PYR_ERR_TIMEOUT) {
            return true;
        }
        if (err != PYR_OK) {
            append_fail(worker, worker->pending_end - worker->pending_first,
                        oldest->append.partition, &error);
            return false;
        }
        is_ok = append_done(worker, oldest, load_now_ns());
        worker->pending_first++;
        timeout_ns = 0; /* Collect any further acknowledgements without waiting. */
    }
    return is_ok;
}

/* Wait until @due_ns, collecting acknowledgements as they arrive so that their latency is
 * accurate. */
static bool pending_wait_until(struct load_worker *worker, uint64_t due_ns)
{
    for (;;) {
        uint64_t now_ns = load_now_ns();
        if (now_ns >= due_ns || worker->pending_first == worker->pending_end ||
            worker_should_stop(worker)) {
            return true;
        }
        if (!pending_reap(worker, (int64_t)(due_ns - now_ns))) {
            return false;
        }
    }
}

/* Append @count records to @partition. @begin_ns is the scheduled time. */
static bool append_batch(struct load_worker *worker,
                         uint64_t count,
                         uint32_t partition,
                         uint64_t begin_ns)
{
    uint64_t bytes = records_make(worker, count, partition, begin_ns);
    struct load_target *target = worker->workers->target;
    const struct target_batch batch = {.lane = worker->number,
                                       .partition = partition,
                                       .records = worker->records,
                                       .count = count,
                                       .is_async = worker->workers->options->async_max > 0};
    struct pending_append pending = {
        .ack = {.run = worker->workers->stats->run,
                .stream =
                    (uint32_t)(worker->number * worker->workers->options->partitions + partition),
                .sequence = worker->sequences[partition],
                .count = count},
        .begin_ns = begin_ns,
        .bytes = bytes,
    };
    struct pyr_error error;

    if (target->ops->append(target, &batch, &pending.append, &error) != PYR_OK) {
        append_fail(worker, worker->pending_end - worker->pending_first + 1, partition, &error);
        return false;
    }
    worker->sequences[partition] += count;
    if (!batch.is_async) {
        return append_done(worker, &pending, load_now_ns());
    }
    *pending_at(worker, worker->pending_end) = pending;
    worker->pending_end++;
    bool is_full = worker->pending_end - worker->pending_first ==
                   (uint64_t)worker->workers->options->async_max;
    return !is_full || pending_reap(worker, -1);
}

/* Wait until the next append is scheduled. Return false if the run is over or has failed. */
static bool append_wait(struct load_worker *worker, uint64_t due_ns)
{
    if (worker->workers->options->rate == 0) {
        return true;
    }
    bool is_ok = pending_wait_until(worker, due_ns);
    worker_sleep_until(worker, due_ns);
    return is_ok && !worker_should_stop(worker);
}

void worker_run_writer(struct load_worker *worker)
{
    const struct load_options *options = worker->workers->options;
    bool is_ok = true;
    uint64_t count = worker_claim_records(worker);
    while (is_ok && count > 0) {
        uint64_t due_ns = worker_due_ns(worker);
        if (!append_wait(worker, due_ns)) {
            break;
        }
        uint64_t partition = (worker->round + worker->number) % (uint64_t)options->partitions;
        is_ok = append_batch(worker, count, (uint32_t)partition, due_ns);
        worker->round++;
        count = worker_claim_records(worker);
    }
    while (is_ok && worker->pending_first < worker->pending_end) {
        is_ok = pending_reap(worker, -1);
    }
}
