/* SPDX-License-Identifier: Apache-2.0 */
#include "io/usage.h"

#include <execinfo.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "io/ops.h"

struct usage_state *usage_of(struct io *io)
{
    return &io->usage;
}

void usage_read(struct io *io, struct usage *ret_usage)
{
    struct usage_state *state = &io->usage;
    _Atomic uint64_t *from = (void *)&state->totals;
    _Atomic uint64_t *to = (void *)ret_usage;

    (void)pthread_mutex_lock(&state->lock);
    for (size_t index = 0; index < sizeof *ret_usage / sizeof *to; index++) {
        atomic_init(&to[index], from[index]);
    }
    for (struct usage_source *source = state->sources; source; source = source->next) {
        source->add(source, ret_usage);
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
    source->add(source, &io->usage.totals);
    *source->link = source->next;
    if (source->next) {
        source->next->link = source->link;
    }
    (void)pthread_mutex_unlock(&io->usage.lock);
}

/* -- Waits and file I/O -- */

void usage_time(struct usage_timing *timing, uint64_t duration_ns)
{
    uint64_t duration_us = duration_ns / NS_PER_US;
    int bucket = duration_us == 0 ? 0 : 64 - __builtin_clzll(duration_us);
    usage_add(&timing->buckets[bucket < USAGE_BUCKETS ? bucket : USAGE_BUCKETS - 1], 1);
    usage_add(&timing->total_ns, duration_ns);
    usage_raise(&timing->max_ns, duration_ns);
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
    struct usage_waits *queue = &io->usage.totals.sites[site];
    usage_add(&queue->acquisitions, 1);
    if (since_ns != 0) {
        usage_time(&queue->wait, io_now_mono_ns(io) - since_ns);
    }
}

enum usage_file usage_file_of(const char *path)
{
    /* A file keeps its kind when it is renamed, so the temporary names are matched too. */
    static const struct {
        const char *pattern;
        enum usage_file file;
    } kinds[] = {
        {"*.wal", USAGE_FILE_WAL},
        {"*[0-9].new", USAGE_FILE_WAL},
        {"*.log*", USAGE_FILE_SEGMENT},
        {"next.prepared", USAGE_FILE_SEGMENT},
        {"*index*", USAGE_FILE_INDEX},
        {"*.digest*", USAGE_FILE_INDEX},
        {"table*", USAGE_FILE_SNAPSHOT},
        {"replica.state*", USAGE_FILE_SNAPSHOT},
        {"checkpoint*", USAGE_FILE_CHECKPOINT},
    };

    const char *slash = strrchr(path, '/');
    for (size_t index = 0; index < sizeof kinds / sizeof *kinds; index++) {
        if (fnmatch(kinds[index].pattern, slash ? slash + 1 : path, 0) == 0) {
            return kinds[index].file;
        }
    }
    return USAGE_FILE_OTHER;
}

int usage_count_op(struct io *io,
                   enum usage_file file,
                   enum usage_op op,
                   uint64_t start_ns,
                   size_t bytes,
                   int error)
{
    struct usage_ops *ops = &io->usage.totals.files[file][op];
    usage_add(error == 0 ? &ops->bytes : &ops->errors, error == 0 ? bytes : 1);
    usage_time(&ops->latency, io_now_mono_ns(io) - start_ns);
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
    usage_add(&io->usage.totals.caches[cache].lookups[outcome], 1);
    usage_trace(io, cache, outcome, name, key, bytes);
}

void usage_trace(struct io *io,
                 enum usage_cache cache,
                 enum usage_outcome outcome,
                 const char *name,
                 uint64_t key,
                 uint64_t bytes)
{
    struct usage_state *state = &io->usage;
    if (!atomic_load_explicit(&state->is_tracing, memory_order_relaxed)) {
        return;
    }
    (void)pthread_mutex_lock(&state->lock);
    if (state->accesses && state->access_count < USAGE_ACCESSES_MAX) {
        struct usage_access *access = &state->accesses[state->access_count++];
        *access = (struct usage_access){io_now_mono_ns(io), cache, outcome, key, bytes, ""};
        (void)snprintf(access->name, sizeof access->name, "%s", name);
    }
    state->is_tracing = state->accesses && state->access_count < USAGE_ACCESSES_MAX;
    (void)pthread_mutex_unlock(&state->lock);
}

bool usage_trace_start(struct io *io, struct usage_access *accesses)
{
    (void)pthread_mutex_lock(&io->usage.lock);
    bool is_free = !io->usage.accesses;
    if (is_free) {
        io->usage.accesses = accesses;
        io->usage.access_count = 0;
        io->usage.is_tracing = true;
    }
    (void)pthread_mutex_unlock(&io->usage.lock);
    return is_free;
}

size_t usage_trace_stop(struct io *io)
{
    (void)pthread_mutex_lock(&io->usage.lock);
    size_t count = io->usage.access_count;
    io->usage.accesses = NULL;
    io->usage.is_tracing = false;
    (void)pthread_mutex_unlock(&io->usage.lock);
    return count;
}

/* -- Stacks -- */

bool usage_sample_stacks(struct io *io)
{
    /* The first backtrace() loads the unwinder, which a shard must not wait for. */
    void *frame = NULL;
    (void)backtrace(&frame, 1);

    (void)pthread_mutex_lock(&io->usage.lock);
    if (!io->usage.stacks) {
        io->usage.stacks = calloc(USAGE_STACKS_MAX, sizeof(struct usage_stack));
    }
    (void)pthread_mutex_unlock(&io->usage.lock);
    return io->usage.stacks;
}

/* Return the index of @wanted, or stack_count if it is new. */
static uint32_t search_stacks(const struct usage_state *state, const struct usage_stack *wanted)
{
    const struct usage_stack *stacks = state->stacks;
    uint32_t index = 0;
    while (index < state->stack_count &&
           memcmp(&stacks[index], wanted, offsetof(struct usage_stack, values)) != 0) {
        index++;
    }
    return index;
}

struct usage_stack *usage_find_stack(struct io *io, int subsystem)
{
    struct usage_state *state = &io->usage;
    struct usage_stack *stacks = state->stacks;
    if (!stacks) {
        return NULL;
    }
    struct usage_stack wanted = {.subsystem = subsystem};
    wanted.depth = backtrace(wanted.frames, USAGE_FRAMES_MAX);

    (void)pthread_mutex_lock(&state->lock);
    uint32_t index = search_stacks(state, &wanted);
    /* The last entries are kept for a stack without frames for each subsystem and for locks. */
    if (index == state->stack_count && index >= USAGE_STACKS_MAX - USAGE_SUBSYSTEM_COUNT - 1) {
        wanted = (struct usage_stack){.subsystem = subsystem};
        index = search_stacks(state, &wanted);
    }
    if (index == state->stack_count) {
        stacks[index] = wanted;
        state->stack_count++;
    }
    (void)pthread_mutex_unlock(&state->lock);
    return &stacks[index];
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
