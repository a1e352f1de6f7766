/* SPDX-License-Identifier: Apache-2.0 */
#include "io/usage.h"

#include <inttypes.h>
#include <sched.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/ops.h"

#define CACHE_LINE_BYTES 64
#define WATCH_PERIOD_NS  (300 * NS_PER_S)
#define GROWTH_BYTES_MIN 16384 /* A smaller rise from one period to the next is not growth. */

struct usage_state *usage_of(struct io *io)
{
    return &io->usage;
}

struct usage *usage_local(struct io *io)
{
    struct usage_state *state = &io->usage;
    uint32_t core = (uint32_t)sched_getcpu() % USAGE_CORES_MAX;
    struct usage *local = state->cores[core];
    if (local) {
        return local;
    }
    local = aligned_alloc(CACHE_LINE_BYTES, align_up(sizeof *local, CACHE_LINE_BYTES));
    if (!local) {
        return &state->shared;
    }
    memset(local, 0, sizeof *local);
    io_block_add(io, (struct bytes_mut){(uint8_t *)local, sizeof *local});
    usage_raise(&state->core_count, core + 1);
    struct usage *none = nullptr;
    if (!atomic_compare_exchange_strong(&state->cores[core], &none, local)) {
        io_block_free(io, local);
    }
    return state->cores[core];
}

uint64_t usage_sum(struct io *io, const _Atomic uint64_t *counter)
{
    size_t index = ((uintptr_t)counter - (uintptr_t)&io->usage.shared) / sizeof *counter;
    uint64_t sum = *counter;
    for (uint64_t core = io->usage.core_count; core-- > 0;) {
        const _Atomic uint64_t *copy = (void *)atomic_load(&io->usage.cores[core]);
        sum += copy ? copy[index] : 0;
    }
    return sum;
}

uint64_t usage_measure_memory(struct io *io, size_t subsystem)
{
    struct usage_memory *memory = &io->usage.shared.memory[subsystem];
    uint64_t allocated = usage_sum(io, &memory->allocated_bytes);
    uint64_t freed = usage_sum(io, &memory->freed_bytes);
    uint64_t bytes = allocated > freed ? allocated - freed : 0;
    usage_raise(&memory->peak_bytes, bytes);
    return bytes;
}

void usage_read(struct io *io, struct usage *ret_usage)
{
    struct usage_state *state = &io->usage;
    _Atomic uint64_t *from = (void *)&state->shared;
    _Atomic uint64_t *to = (void *)ret_usage;

    (void)pthread_mutex_lock(&state->lock);
    state->watch.period_ns = WATCH_PERIOD_NS;
    usage_watch_feed(&state->watch, io); /* This also updates the peaks. */
    for (size_t index = 0; index < sizeof *ret_usage / sizeof *to; index++) {
        atomic_init(&to[index], usage_sum(io, &from[index]));
    }
    for (struct usage_source *source = state->sources; source; source = source->next) {
        source->add(source, ret_usage);
    }
    for (size_t index = MEMORY_PART_WRITE_CACHE + 1; index < MEMORY_PART_COUNT; index++) {
        ret_usage->memory[index].growth_bytes_per_second = usage_watch_growth(&state->watch, index);
    }
    (void)pthread_mutex_unlock(&state->lock);
}

void usage_raise(_Atomic uint64_t *counter, uint64_t value)
{
    uint64_t known = atomic_load_explicit(counter, memory_order_relaxed);
    while (value > known && !atomic_compare_exchange_weak(counter, &known, value)) {
    }
}

void usage_register(struct io *io, struct usage_source *source)
{
    (void)pthread_mutex_lock(&io->usage.lock);
    source->link = &io->usage.sources;
    source->next = *source->link;
    if (source->next) {
        source->next->link = &source->next;
    }
    *source->link = source;
    (void)pthread_mutex_unlock(&io->usage.lock);
}

void usage_unregister(struct io *io, struct usage_source *source)
{
    if (!source->add) {
        return;
    }
    (void)pthread_mutex_lock(&io->usage.lock);
    source->add(source, &io->usage.shared);
    *source->link = source->next;
    if (source->next) {
        source->next->link = source->link;
    }
    (void)pthread_mutex_unlock(&io->usage.lock);
}

/* -- The growth watch -- */

void usage_watch_feed(struct usage_watch *watch, struct io *io)
{
    struct usage_period *period = &watch->periods[USAGE_PERIODS];
    uint64_t now_ns = io_now_mono_ns(io);
    bool is_new = period->start_ns == 0 || now_ns - period->start_ns >= watch->period_ns;
    if (is_new) {
        memmove(watch->periods, watch->periods + 1, USAGE_PERIODS * sizeof *period);
        period->start_ns = now_ns;
    }
    for (size_t index = 0; index < MEMORY_PART_COUNT; index++) {
        uint64_t bytes = usage_measure_memory(io, index);
        if (is_new || bytes < period->lowest_bytes[index]) {
            period->lowest_bytes[index] = bytes;
        }
    }
}

uint64_t usage_watch_growth(const struct usage_watch *watch, size_t subsystem)
{
    const struct usage_period *first = watch->periods;
    const struct usage_period *last = first + USAGE_PERIODS - 1;
    for (const struct usage_period *period = first; period < last; period++) {
        if (period->start_ns == 0 || period[1].lowest_bytes[subsystem] <
                                         period->lowest_bytes[subsystem] + GROWTH_BYTES_MIN) {
            return 0;
        }
    }
    double bytes = (double)(last->lowest_bytes[subsystem] - first->lowest_bytes[subsystem]);
    return (uint64_t)(bytes * NS_PER_S / (double)(last->start_ns - first->start_ns));
}

/* -- Waits and file I/O -- */

void usage_time(struct usage_timing *timing, struct usage_timing *shared, uint64_t duration_ns)
{
    uint64_t duration_us = duration_ns / NS_PER_US;
    int bucket = duration_us == 0 ? 0 : 64 - __builtin_clzll(duration_us);
    usage_add(&timing->buckets[bucket < USAGE_BUCKETS ? bucket : USAGE_BUCKETS - 1], 1);
    usage_add(&timing->total_ns, duration_ns);
    usage_raise(&shared->max_ns, duration_ns);
}

uint64_t usage_timing_count(const struct usage_timing *timing)
{
    uint64_t count = 0;
    for (size_t index = 0; index < USAGE_BUCKETS; index++) {
        count += timing->buckets[index];
    }
    return count;
}

void usage_dequeue(struct io *io, enum usage_site site, uint64_t since_ns)
{
    struct usage_waits *queue = &usage_local(io)->sites[site];
    usage_add(&queue->acquisitions, 1);
    if (since_ns != 0) {
        usage_time(&queue->wait, &io->usage.shared.sites[site].wait, io_now_mono_ns(io) - since_ns);
    }
}

enum usage_file usage_file_of(const char *path)
{
    /* The first text that the file's name contains decides. A file keeps its kind when it is
     * renamed, so the temporary names are matched too. */
    static const struct {
        const char *text;
        enum usage_file file;
    } kinds[] = {
        {".log", USAGE_FILE_SEGMENT},          {"next.prepared", USAGE_FILE_SEGMENT},
        {"index", USAGE_FILE_INDEX},           {".digest", USAGE_FILE_INDEX},
        {"table", USAGE_FILE_SNAPSHOT},        {"replica.state", USAGE_FILE_SNAPSHOT},
        {"checkpoint", USAGE_FILE_CHECKPOINT}, {".wal", USAGE_FILE_WAL},
    };

    const char *slash = strrchr(path, '/');
    const char *name = slash ? slash + 1 : path;
    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        if (strstr(name, kinds[index].text)) {
            return kinds[index].file;
        }
    }
    bool is_new_wal_file = strcmp(name + strspn(name, "0123456789"), ".new") == 0;
    return is_new_wal_file ? USAGE_FILE_WAL : USAGE_FILE_OTHER;
}

int usage_count_op(struct io *io,
                   enum usage_file file,
                   enum usage_op op,
                   uint64_t start_ns,
                   size_t bytes,
                   int error)
{
    struct usage_ops *ops = &usage_local(io)->files[file][op];
    usage_add(error == 0 ? &ops->bytes : &ops->errors, error == 0 ? bytes : 1);
    usage_time(&ops->latency, &io->usage.shared.files[file][op].latency,
               io_now_mono_ns(io) - start_ns);
    return error;
}

/* -- Caches -- */

void usage_lookup(struct io *io,
                  enum usage_cache cache,
                  enum usage_outcome outcome,
                  const char *name,
                  uint64_t key,
                  uint64_t bytes)
{
    struct usage_state *state = &io->usage;
    if (cache != USAGE_CACHE_TABLE) {
        usage_add(&usage_local(io)->caches[cache].lookups[outcome], 1);
    }
    if (!atomic_load_explicit(&state->is_tracing, memory_order_relaxed)) {
        return;
    }
    (void)pthread_mutex_lock(&state->lock);
    if (state->is_tracing) {
        strbuf_format(state->trace, "%" PRIu64 ",%s,%s,%" PRIu64 ",%" PRIu64 ",%s\n",
                      io_now_mono_ns(io) - state->start_ns, usage_cache_name(cache), name, key,
                      bytes, usage_outcome_name(outcome));
        state->is_tracing = !state->trace->is_truncated;
    }
    (void)pthread_mutex_unlock(&state->lock);
}

bool usage_set_trace(struct io *io, struct strbuf *trace)
{
    (void)pthread_mutex_lock(&io->usage.lock);
    bool is_free = !trace || !io->usage.trace;
    if (is_free) {
        io->usage.trace = trace;
        io->usage.is_tracing = trace != nullptr;
    }
    (void)pthread_mutex_unlock(&io->usage.lock);
    return is_free;
}

/* -- Names -- */

const char *usage_site_name(size_t site)
{
    static const char *const names[USAGE_SITE_COUNT] = {
        "store",       "table",      "transport", "connection", "poller",
        "buffer_pool", "event_loop", "job_pool",  "job_queue",  "mailbox"};
    return names[site];
}

const char *usage_file_name(size_t file)
{
    static const char *const names[USAGE_FILE_COUNT] = {
        "other", "wal", "segment", "index", "snapshot", "checkpoint", "directory"};
    return names[file];
}

const char *usage_op_name(size_t op)
{
    static const char *const names[USAGE_OP_COUNT] = {"read", "write",     "write_sync",
                                                      "sync", "writeback", "allocate"};
    return names[op];
}

const char *usage_cache_name(size_t cache)
{
    static const char *const names[USAGE_CACHE_COUNT] = {"write", "replication", "page", "table"};
    return names[cache];
}

const char *usage_outcome_name(size_t outcome)
{
    static const char *const names[USAGE_OUTCOME_COUNT] = {
        "hit", "absent", "evicted", "expired", "cold", "compacted", "disabled"};
    return names[outcome];
}
