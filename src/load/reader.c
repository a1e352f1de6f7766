/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A reader thread: reads sequentially, reads at random offsets, or follows the writers.
 */
#include "base/assert.h"
#include "load/workers.h"

/* How often a following reader checks whether it should stop. */
enum { TAIL_WAIT_MS = 100 };

struct reading {
    struct load_target *target;
    struct target_reader *reader;
    uint32_t partition;
    struct target_bounds bounds; /* The offsets that random reads choose from. */
};

/* Read up to @count records when they are due, and record the latency. Return PYR_ERR_TIMEOUT if
 * the reader was already at the end of the log. */
static enum pyr_err read_some(struct load_worker *worker,
                              const struct reading *reading,
                              uint64_t count,
                              struct pyr_error *reterr)
{
    const struct target_ops *ops = reading->target->ops;
    uint64_t records = 0;
    uint64_t bytes = 0;
    uint64_t due_ns = worker_due_ns(worker);
    worker_sleep_until(worker, due_ns);
    if (worker->workers->options->order == LOAD_ORDER_RANDOM) {
        const struct target_bounds *bounds = &reading->bounds;
        int64_t offset = prng_between(&worker->prng, bounds->first, bounds->committed - 1);
        TRY(ops->reader_seek(reading->reader, offset, reterr));
    }
    for (; records < count; records++) {
        struct pyr_record record;
        enum pyr_err err = ops->reader_next(reading->reader, 0, &record, reterr);
        if (err == PYR_ERR_TIMEOUT && records > 0) {
            break;
        }
        TRY(err);
        bytes += record.key_bytes + record.value_bytes;
    }
    load_stats_record(worker->lane, records, bytes, due_ns, load_now_ns());
    return PYR_OK;
}

static enum pyr_err read_bounds(struct reading *reading, struct pyr_error *reterr)
{
    struct load_target *target = reading->target;
    TRY(target->ops->bounds(target, reading->partition, &reading->bounds, reterr));
    if (reading->bounds.first == reading->bounds.committed) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "the partition is empty; fill it with pyralog-load --mode=append first");
    }
    return PYR_OK;
}

/* Read existing records, for one pass or until the run ends. */
static enum pyr_err read_stored(struct load_worker *worker,
                                struct reading *reading,
                                struct pyr_error *reterr)
{
    const struct load_options *options = worker->workers->options;
    bool is_random = options->order == LOAD_ORDER_RANDOM;
    bool is_one_pass = options->duration_ns == 0 && options->count == 0;
    enum pyr_err err = PYR_OK;
    uint64_t count = worker_claim_records(worker);
    while (err == PYR_OK && count > 0) {
        err = read_some(worker, reading, count, reterr);
        if (err == PYR_OK) {
            worker->round++;
            count = worker_claim_records(worker);
        } else if (err == PYR_ERR_TIMEOUT && !is_random && !is_one_pass) {
            err = reading->target->ops->reader_seek(reading->reader, PYR_READ_FIRST, reterr);
        } else if (err == PYR_ERR_OUT_OF_RANGE && is_random && !worker_should_stop(worker)) {
            err = read_bounds(reading, reterr); /* Retention has deleted the record. */
        }
    }
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
}

/* Follow the writers and record the end-to-end latency of each record. */
static enum pyr_err read_tail(struct load_worker *worker,
                              const struct reading *reading,
                              struct pyr_error *reterr)
{
    struct load_stats *stats = worker->workers->stats;
    enum pyr_err err = PYR_OK;
    ASSERT(stats->run != 0);
    /* Tuning needs a latency even if no record becomes visible before the writers finish. */
    bool needs_record = worker->workers->options->tune != LOAD_GOAL_NONE && worker->number == 0;
    for (;;) {
        bool is_last = atomic_load(&stats->writers_left) == 0 &&
                       (!needs_record || atomic_load(&stats->must_stop));
        struct pyr_record record;
        err = reading->target->ops->reader_next(reading->reader, is_last ? 0 : TAIL_WAIT_MS,
                                                &record, reterr);
        if (err == PYR_ERR_TIMEOUT && !is_last) {
            continue;
        }
        if (err != PYR_OK) {
            return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
        }
        struct load_record view;
        struct bytes value = {record.value, record.value_bytes};
        bool is_ours = load_record_get(value, &view) == LOAD_RECORD_GOOD && view.run == stats->run;
        if (is_ours) {
            needs_record = false;
            load_stats_record(worker->lane, 1, record.key_bytes + record.value_bytes, view.sent_ns,
                              load_now_ns());
        }
    }
}

static enum pyr_err read_partition(struct load_worker *worker,
                                   struct reading *reading,
                                   struct pyr_error *reterr)
{
    struct load_target *target = reading->target;
    if (worker->workers->options->mode == LOAD_MODE_MIXED) {
        TRY(target->ops->reader_open(target, reading->partition, PYR_READ_END, &reading->reader,
                                     reterr));
        return read_tail(worker, reading, reterr);
    }
    TRY(read_bounds(reading, reterr));
    TRY(target->ops->reader_open(target, reading->partition, PYR_READ_FIRST, &reading->reader,
                                 reterr));
    return read_stored(worker, reading, reterr);
}

void worker_run_reader(struct load_worker *worker)
{
    uint32_t partition = worker->number % (uint32_t)worker->workers->options->partitions;
    struct reading reading = {.target = worker->workers->target, .partition = partition};
    struct pyr_error error;
    if (read_partition(worker, &reading, &error) != PYR_OK) {
        worker_fail(worker, "read", partition, &error);
    }
    reading.target->ops->reader_close(reading.reader);
}
