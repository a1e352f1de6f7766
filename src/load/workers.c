/* SPDX-License-Identifier: Apache-2.0 */
#include "load/workers.h"

#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"

enum { STREAM_FILLER = 0xf1 };

/* How often a sleeping worker checks whether it should stop. */
#define SLEEP_NS_MAX (NS_PER_S / 10)

/* -- Rate limiting -- */

bool worker_should_stop(const struct load_worker *worker)
{
    const struct load_workers *workers = worker->workers;
    return atomic_load_explicit(&workers->stats->must_stop, memory_order_relaxed) ||
           (workers->stop_ns != UINT64_MAX && load_now_ns() >= workers->stop_ns);
}

uint64_t worker_claim_records(struct load_worker *worker)
{
    const struct load_options *options = worker->workers->options;

    /* Without a rate, every thread makes one operation, however short the run is. */
    bool is_first = worker->round == 0 && options->rate == 0;
    if (is_first ? atomic_load(&worker->workers->stats->must_stop) : worker_should_stop(worker)) {
        return 0;
    }
    if (options->count == 0) {
        return (uint64_t)options->batch;
    }
    long long taken = atomic_fetch_add(&worker->workers->stats->records_taken, options->batch);
    long long left = options->count - taken;
    return left <= 0 ? 0 : (uint64_t)MIN(left, options->batch);
}

uint64_t worker_due_ns(const struct load_worker *worker)
{
    const struct load_workers *workers = worker->workers;
    const struct load_options *options = workers->options;
    if (options->rate == 0) {
        return load_now_ns();
    }
    uint64_t turn = worker->round * (uint64_t)options->threads + worker->number;
    double pace_ns = (double)options->batch * (double)NS_PER_S / (double)options->rate;
    return workers->stats->start_ns + (uint64_t)((double)turn * pace_ns);
}

void worker_sleep_until(const struct load_worker *worker, uint64_t due_ns)
{
    uint64_t now_ns = load_now_ns();
    while (now_ns < due_ns && !worker_should_stop(worker)) {
        uint64_t until_ns = due_ns - now_ns > SLEEP_NS_MAX ? now_ns + SLEEP_NS_MAX : due_ns;
        const struct timespec until = {.tv_sec = (time_t)(until_ns / NS_PER_S),
                                       .tv_nsec = (long)(until_ns % NS_PER_S)};
        (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, nullptr);
        now_ns = load_now_ns();
    }
}

void worker_fail(struct load_worker *worker,
                 const char *what,
                 uint32_t partition,
                 struct pyr_error *error)
{
    if (atomic_load(&worker->workers->stats->must_stop)) {
        return; /* The error is a consequence of an interrupt or an earlier failure. */
    }
    /* Add the partition's name to the message if it does not already start with it. */
    if (strncmp(error->message, "log '", 5) != 0) {
        err_wrap(error, "%s log '%s-%u'", what, worker->workers->options->topic, partition);
    }
    load_stats_fail(worker->workers->stats, error);
}

/* -- Opening -- */

static bool worker_allocate(struct load_worker *worker)
{
    const struct load_options *options = worker->workers->options;
    size_t batch = (size_t)options->batch;

    worker->sequences = calloc((size_t)options->partitions, sizeof *worker->sequences);
    worker->acked = calloc((size_t)options->partitions, sizeof *worker->acked);
    worker->values = malloc(batch * (size_t)options->record_bytes);
    worker->records = calloc(batch, sizeof *worker->records);
    worker->keys = options->keys > 0 ? malloc(batch * WORKER_KEY_BYTES) : nullptr;
    size_t slots = options->async_max > 0 ? (size_t)options->async_max : 1;
    worker->pending = calloc(slots, sizeof *worker->pending);
    return worker->sequences && worker->acked && worker->values && worker->records &&
           worker->pending && (options->keys == 0 || worker->keys);
}

static enum pyr_err workers_create(struct load_workers *workers, struct pyr_error *reterr)
{
    const struct load_options *options = workers->options;
    uint32_t writers = load_writer_count(options);
    ASSERT(workers->stats->lane_count >= writers);

    workers->threads = calloc(workers->stats->lane_count, sizeof *workers->threads);
    size_t filler_bytes = (size_t)options->record_bytes + (size_t)FILLER_STEPS * FILLER_STEP;
    workers->filler = malloc(filler_bytes);
    bool has_memory = workers->threads && workers->filler;
    workers->thread_count = has_memory ? workers->stats->lane_count : 0;
    for (uint32_t index = 0; index < workers->thread_count && has_memory; index++) {
        struct load_worker *worker = &workers->threads[index];
        worker->workers = workers;
        worker->lane = &workers->stats->lanes[index];
        worker->number = index < writers ? index : index - writers;
        worker->prng = prng_of((uint64_t)options->seed, index);
        has_memory = index >= writers || workers->table || worker_allocate(worker);
    }
    if (!has_memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %u threads",
                       workers->stats->lane_count);
    }
    struct prng prng = prng_of((uint64_t)options->seed, STREAM_FILLER);
    prng_fill(&prng, (struct bytes_mut){workers->filler, filler_bytes});
    return PYR_OK;
}

/* Choose the random ID that distinguishes this run's records. */
static uint32_t choose_run_id(void)
{
    struct prng prng = prng_of(load_now_ns(), (uint64_t)getpid());
    uint64_t drawn = prng_below(&prng, UINT32_MAX);
    return (uint32_t)drawn + 1;
}

enum pyr_err workers_open(struct load_options *options,
                          struct load_stats *stats,
                          struct load_workers *ret_workers,
                          struct pyr_error *reterr)
{
    struct load_workers *workers = ret_workers;
    *workers = (struct load_workers){.options = options,
                                     .stats = stats,
                                     .ack_fd = -1,
                                     .done_fd = -1,
                                     .stop_ns = UINT64_MAX};
    ASSERT(stats->run == 0);

    stats->run = choose_run_id();
    if (options->table > 0) {
        TRY(kv_workload_open(options, &stats->description, &workers->table, reterr));
    } else {
        TRY(target_open(options, &workers->target, reterr));
        stats->recovery = workers->target->recovery;
        stats->description = workers->target->description;
        workers->target->must_stop = &stats->must_stop;
    }
    enum pyr_err err = workers_create(workers, reterr);
    if (err != PYR_OK) {
        workers_close(workers);
    }
    return err;
}

void workers_close(struct load_workers *workers)
{
    ASSERT(workers->threads_started == 0);

    if (workers->target) {
        workers->target->ops->close(workers->target);
    }
    kv_workload_close(workers->table);
    for (uint32_t index = 0; index < workers->thread_count; index++) {
        struct load_worker *worker = &workers->threads[index];
        free(worker->sequences);
        free(worker->acked);
        free(worker->values);
        free(worker->records);
        free(worker->keys);
        free(worker->pending);
    }
    free(workers->threads);
    free(workers->filler);
    *workers = (struct load_workers){.ack_fd = -1};
}

/* -- Threads -- */

/* Count @ended workers as exited, and close done_fd after the last. */
static void workers_exited(struct load_workers *workers, int ended)
{
    int left = atomic_fetch_sub(&workers->threads_running, ended) - ended;
    ASSERT(left >= 0);
    if (left == 0 && workers->done_fd >= 0) {
        (void)close(workers->done_fd);
    }
}

static void *worker_main(void *arg)
{
    struct load_worker *worker = arg;
    struct load_workers *workers = worker->workers;
    /* The default timer slack of 50 us would be counted as latency. */
    (void)prctl(PR_SET_TIMERSLACK, 1);
    if (workers->table) {
        kv_workload_run(workers->table, worker);
    } else if (worker->lane->role == LANE_ROLE_WRITER) {
        worker_run_writer(worker);
        (void)atomic_fetch_sub(&workers->stats->writers_left, 1);
    } else {
        worker_run_reader(worker);
    }
    workers_exited(workers, 1);
    return nullptr;
}

void workers_start(struct load_workers *workers)
{
    const struct load_options *options = workers->options;
    ASSERT(workers->threads_started == 0);

    struct timespec wall;
    (void)clock_gettime(CLOCK_REALTIME, &wall);
    workers->stats->started_ms = (int64_t)wall.tv_sec * 1000 + wall.tv_nsec / 1000000;
    workers->stats->start_ns = load_now_ns();
    if (options->duration_ns > 0) {
        workers->stop_ns =
            workers->stats->start_ns + (uint64_t)(options->warmup_ns + options->duration_ns);
    }
    atomic_store(&workers->threads_running, (int)workers->thread_count);
    atomic_store(&workers->stats->has_started, true);
    for (uint32_t index = 0; index < workers->thread_count; index++) {
        struct load_worker *worker = &workers->threads[index];
        int error = pthread_create(&worker->thread, nullptr, worker_main, worker);
        if (error) {
            struct pyr_error failure;
            err_fill_errno(&failure, error, "cannot start thread %u of %u", index + 1,
                           workers->thread_count);
            load_stats_fail(workers->stats, &failure);
            /* Count the workers that never started as exited. */
            workers_exited(workers, (int)(workers->thread_count - index));
            return;
        }
        workers->threads_started++;
    }
}

void workers_join(struct load_workers *workers)
{
    for (uint32_t index = 0; index < workers->threads_started; index++) {
        int error = pthread_join(workers->threads[index].thread, nullptr);
        ASSERT(error == 0);
    }
    workers->threads_started = 0;
}

enum pyr_err workers_acks(const struct load_workers *workers,
                          struct acks *acks,
                          struct pyr_error *reterr)
{
    int64_t partitions = workers->options->partitions;
    ASSERT(workers->threads_started == 0);

    for (uint32_t stream = 0; stream < load_writer_count(workers->options) * partitions; stream++) {
        const struct load_worker *worker = &workers->threads[stream / partitions];
        const struct ack ack = {.run = workers->stats->run,
                                .stream = stream,
                                .count = worker->acked[stream % partitions],
                                .offset = -1};
        if (ack.count > 0) {
            TRY(acks_add(acks, &ack, reterr));
        }
    }
    return PYR_OK;
}
