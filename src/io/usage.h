/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counters of memory, waits, file I/O and cache lookups, for the profiler and the metrics.
 *
 * Each struct io has one set, so it describes one node or one embedded store. The counters are
 * always on, and nothing in the engine makes a decision from them.
 *
 * Each core has its own copy of the counters, so that shards do not write the same cache lines, and
 * readers add the copies up. The copies are atomic, because a thread can move to another core at
 * any time. That is too slow for an uncontended lock or a table lookup, so such an object counts in
 * its own memory and registers a struct usage_source.
 *
 * Threads: any thread may call these functions.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/strbuf.h"
#include "io/io.h"
#include "io/memory_parts.h"

#define USAGE_BUCKETS   24
#define USAGE_FILES_MAX 509
#define USAGE_PERIODS   4
#define USAGE_EDGES_MAX 128
#define USAGE_CORES_MAX 256 /* Further cores share the counters of these. */

/* A place where work waits. All instances count together, such as the locks of all connections. */
enum usage_site {
    USAGE_SITE_STORE,
    USAGE_SITE_TABLE,
    USAGE_SITE_TRANSPORT,
    USAGE_SITE_CONNECTION,
    USAGE_SITE_POLLER,
    USAGE_SITE_BUFFER_POOL,
    USAGE_SITE_EVENT_LOOP,
    USAGE_SITE_JOB_POOL,
    USAGE_SITE_JOB_QUEUE, /* The sites from here on are queues, and the others are locks. */
    USAGE_SITE_MAILBOX,
    USAGE_SITE_COUNT,
};

/* The kind of a file, which follows from its path. */
enum usage_file {
    USAGE_FILE_OTHER,
    USAGE_FILE_WAL,
    USAGE_FILE_SEGMENT,
    USAGE_FILE_INDEX, /* A segment's offset index, time index or digests. */
    USAGE_FILE_SNAPSHOT,
    USAGE_FILE_CHECKPOINT,
    USAGE_FILE_DIRECTORY,
    USAGE_FILE_COUNT,
};

enum usage_op {
    USAGE_OP_READ,
    USAGE_OP_WRITE,
    USAGE_OP_WRITE_SYNC, /* A write and its fsync, in one call. */
    USAGE_OP_SYNC,
    USAGE_OP_WRITEBACK,
    USAGE_OP_ALLOCATE,
    USAGE_OP_COUNT,
};

enum usage_cache {
    USAGE_CACHE_WRITE,       /* The write cache, when a log is read. */
    USAGE_CACHE_REPLICATION, /* The write cache, when the leader reads for a follower. */
    USAGE_CACHE_PAGE,        /* The kernel's page cache, when a segment is read. */
    USAGE_CACHE_TABLE,       /* Embedded tables that are caches. */
    USAGE_CACHE_COUNT,
};

/* The outcome of a cache lookup: a hit, or the reason for a miss. */
enum usage_outcome {
    USAGE_OUTCOME_HIT,
    USAGE_OUTCOME_ABSENT,
    USAGE_OUTCOME_EVICTED,
    USAGE_OUTCOME_EXPIRED,
    USAGE_OUTCOME_COLD, /* The data was written before the log was opened. */
    USAGE_OUTCOME_COMPACTED,
    USAGE_OUTCOME_DISABLED,
    USAGE_OUTCOME_COUNT,
};

struct usage_memory {
    _Atomic uint64_t freed_bytes; /* Read first, so that it never exceeds allocated_bytes. */
    _Atomic uint64_t frees;
    _Atomic uint64_t allocated_bytes;
    _Atomic uint64_t allocations;
    _Atomic uint64_t peak_bytes;              /* Set by usage_measure_memory(). */
    _Atomic uint64_t growth_bytes_per_second; /* Set by usage_read(); see struct usage_watch. */
};

struct usage_timing {
    _Atomic uint64_t total_ns;
    _Atomic uint64_t max_ns;
    /* Bucket i counts the durations below 2^i microseconds that no earlier bucket counts. The last
     * bucket has no upper bound. */
    _Atomic uint64_t buckets[USAGE_BUCKETS];
};

struct usage_waits {
    _Atomic uint64_t started; /* Waits for a lock that have begun; decides which are sampled. */
    struct usage_timing wait; /* Contended acquisitions of a lock, or timed items of a queue. */
    _Atomic uint64_t acquisitions;
};

struct usage_ops {
    _Atomic uint64_t bytes;
    _Atomic uint64_t errors;
    struct usage_timing latency;
};

struct usage_lookups {
    _Atomic uint64_t lookups[USAGE_OUTCOME_COUNT];
    _Atomic uint64_t evictions;
};

/* All members are 64-bit counters, so that the struct can be copied as an array. It is too
 * large for the stack. */
struct usage {
    struct usage_memory memory[MEMORY_PART_COUNT];
    struct usage_waits sites[USAGE_SITE_COUNT];
    struct usage_ops files[USAGE_FILE_COUNT][USAGE_OP_COUNT];
    struct usage_lookups caches[USAGE_CACHE_COUNT];
    _Atomic uint64_t syncs; /* Successful calls of io_sync and io_sync_dir. */
    /* The change in allocated memory that the budget's total does not have yet. It is signed. */
    _Atomic uint64_t unpublished_bytes;
};

/* An object that keeps its own counts. `add` adds them to @usage, and may run on any thread. */
struct usage_source {
    void (*add)(struct usage_source *source, struct usage *usage);
    struct usage_source *next;
    struct usage_source **link;
};

/* An edge of the wait graph: the function `waiter` waited for a lock that `holder` had taken. */
struct usage_edge {
    _Atomic uint64_t key; /* A hash of the next three fields; 0 if the edge is unused. */
    enum usage_site site;
    const char *waiter;
    const char *holder;
    atomic_bool is_ready; /* The three fields above are set. */
    _Atomic uint64_t waits;
    _Atomic uint64_t total_ns;
};

/* Keeps two estimated totals per call stack: bytes allocated and bytes in use, or waits for locks
 * and their nanoseconds. `find` returns the totals for the callers of a stack frame. */
struct usage_sampler {
    _Atomic int64_t *(*find)(struct usage_sampler *sampler,
                             bool is_wait,
                             const char *label,
                             void *frame);
    void (*destroy)(struct usage_sampler *sampler);
};

/* The growth watch. Buffers come and go, so it looks at the lowest memory use of each period. A
 * subsystem is growing if that rose from each of the last USAGE_PERIODS periods to the next. */
struct usage_watch {
    uint64_t period_ns;

    struct usage_period {
        uint64_t start_ns;
        uint64_t lowest_bytes[MEMORY_PART_COUNT];
    } periods[USAGE_PERIODS + 1]; /* Oldest first. The last one is still running. */
};

struct usage_state {
    uint64_t start_ns;
    _Atomic(struct usage_sampler *) sampler; /* Set at most once, and destroyed with the io. */
    atomic_bool is_tracing;
    /* Maps a source file's name to its subsystem; see io/memory.c. */
    _Atomic uint64_t subsystem_of_file[USAGE_FILES_MAX];
    _Atomic uint64_t core_count; /* No entry of `cores` from this index on is set. */
    _Atomic(struct usage *) cores[USAGE_CORES_MAX]; /* Each is allocated at its first use. */
    struct usage shared; /* Maximums, waits for locks, and the final counts of sources. */
    struct usage_edge edges[USAGE_EDGES_MAX];

    pthread_mutex_t lock; /* Guards the fields below. */
    struct usage_source *sources;
    struct strbuf *trace;
    struct usage_watch watch;
};

/** Add @amount to @counter, and return the value that it had before. */
static inline uint64_t usage_add(_Atomic uint64_t *counter, uint64_t amount)
{
    return atomic_fetch_add_explicit(counter, amount, memory_order_relaxed);
}

/** Return the counters of @io. */
struct usage_state *usage_of(struct io *io);

/** Return the copy of the counters of @io to which the caller's core adds. */
struct usage *usage_local(struct io *io);

/** Return the sum of all copies of @counter, which is a member of usage_of(@io)->shared. */
uint64_t usage_sum(struct io *io, const _Atomic uint64_t *counter);

/** Return the bytes that @subsystem holds, and update its peak. Concurrent allocations and frees
 * can make the result too low, but never too high. */
uint64_t usage_measure_memory(struct io *io, size_t subsystem);

/** Copy the counters of @io, including those of its sources. This also feeds a growth watch with
 * periods of five minutes, which ignores the write cache. */
void usage_read(struct io *io, struct usage *ret_usage);

/** Show the current memory use of @io to @watch. Initially, only its period_ns is set. */
void usage_watch_feed(struct usage_watch *watch, struct io *io);

/** Return by how many bytes per second @subsystem is growing, or 0 if it is not. */
uint64_t usage_watch_growth(const struct usage_watch *watch, size_t subsystem);

/** Raise @counter to at least @value. */
void usage_raise(_Atomic uint64_t *counter, uint64_t value);

/** Include @source in the counters of @io. The caller must call usage_unregister(). */
void usage_register(struct io *io, struct usage_source *source);

/** Keep the final counts of @source, and forget it. Does nothing if it was never registered. */
void usage_unregister(struct io *io, struct usage_source *source);

/** Record one duration in @timing. Maximums cannot be added up, so they go to its @shared copy. */
void usage_time(struct usage_timing *timing, struct usage_timing *shared, uint64_t duration_ns);

/** Return the number of durations in @timing. */
uint64_t usage_timing_count(const struct usage_timing *timing);

/** Return the kind of the file at @path. */
enum usage_file usage_file_of(const char *path);

/** Record an operation that began at @start_ns and moved @bytes or failed. Return @error. */
int usage_count_op(struct io *io,
                   enum usage_file file,
                   enum usage_op op,
                   uint64_t start_ns,
                   size_t bytes,
                   int error);

/** Record that an item left the queue @site, which it entered at @since_ns (0 if unknown). */
void usage_dequeue(struct io *io, enum usage_site site, uint64_t since_ns);

/** Count a lookup of @key in the log or table @name that found @bytes, and add it to the trace.
 * Lookups in tables are only traced, because each table is a struct usage_source. */
void usage_lookup(struct io *io,
                  enum usage_cache cache,
                  enum usage_outcome outcome,
                  const char *name,
                  uint64_t key,
                  uint64_t bytes);

/** Append a CSV line to @trace for each cache lookup, until it is full. Return false if a trace is
 * already running. A @trace of NULL stops the running one. */
bool usage_set_trace(struct io *io, struct strbuf *trace);

/** Return the name of @site, such as "store". */
const char *usage_site_name(size_t site);

/** Return the name of the kind of @file, such as "segment". */
const char *usage_file_name(size_t file);

/** Return the name of @op, such as "read". */
const char *usage_op_name(size_t op);

/** Return the name of @cache, such as "write". */
const char *usage_cache_name(size_t cache);

/** Return the name of @outcome, such as "evicted". */
const char *usage_outcome_name(size_t outcome);
