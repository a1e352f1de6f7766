/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The worker threads that append to and read from the target.
 *
 * Each worker loops: it claims records from --count, waits until the operation is scheduled
 * (--rate), performs it, and records the latency from the scheduled time. Measuring from the
 * scheduled time avoids coordinated omission: a slow append also counts against the appends that
 * queued behind it.
 *
 * With --async, a worker keeps a ring of appends in flight. They are acknowledged in order, so it
 * waits for the oldest.
 *
 * If an operation fails, the first error is recorded in the shared statistics and all workers stop.
 */
#pragma once

#include "base/prng.h"
#include "load/ack_log.h"
#include "load/kv_workload.h"
#include "load/stats.h"
#include "load/target.h"

/* An append in flight. */
struct pending_append {
    struct ack ack;
    uint64_t begin_ns;
    uint64_t bytes; /* Total size of the values. */
    struct target_append append;
};

/* The state that all workers share. */
struct load_workers {
    const struct load_options *options;
    struct load_stats *stats;
    struct load_target *target; /* NULL for a table workload. */
    struct kv_workload *table;  /* NULL for a log workload. */
    uint8_t *filler;            /* Random bytes that values are copied from. */
    int ack_fd;                 /* -1: none. */
    int done_fd;                /* Pipe that is closed when the last worker exits, or -1. */
    uint64_t stop_ns;           /* Monotonic time; UINT64_MAX: never. */
    atomic_int threads_running;
    struct load_worker *threads;
    uint32_t thread_count;
    uint32_t threads_started;
};

/* One worker thread. */
struct load_worker {
    struct load_workers *workers;
    struct load_lane *lane;
    uint32_t number; /* This worker's index among the writers, or among the readers. */
    struct prng prng;
    pthread_t thread;
    uint64_t round; /* Operations started. */
    /* Writers only. */
    uint64_t *sequences; /* The next sequence number, per partition. */
    uint64_t *acked;     /* Acknowledged records, per partition. */
    uint8_t *values;
    char *keys;
    struct pyr_record *records;
    /* Ring buffer of the appends in flight; --async sets its size. */
    struct pending_append *pending;
    uint64_t pending_first;
    uint64_t pending_end;
};

/** Open the cluster or embedded store under test, and create the load generator's workers. For a
 * cluster, this sets the partition count in @options. @options must outlive the workers. The caller
 * must call workers_close(). */
enum pyr_err workers_open(struct load_options *options,
                          struct load_stats *stats,
                          struct load_workers *ret_workers,
                          struct pyr_error *reterr);

/** Start the worker threads. Errors are recorded in the shared statistics. */
void workers_start(struct load_workers *workers);

/** Wait until all workers have exited. */
void workers_join(struct load_workers *workers);

/** Add to @acks how many records were acknowledged for each writer and partition. The offsets of
 * the records are not recorded. */
enum pyr_err workers_acks(const struct load_workers *workers,
                          struct acks *acks,
                          struct pyr_error *reterr);

/** Close the store or cluster client under test, and free the workers. @workers may be zeroed. */
void workers_close(struct load_workers *workers);

/* -- Shared by workers.c, writer.c and reader.c -- */

/** Run a writer until the run ends. */
void worker_run_writer(struct load_worker *worker);

/** Run a reader until the run ends. */
void worker_run_reader(struct load_worker *worker);

/** Claim the records for the next operation of @worker. Return their number, or 0 if the run is
 * over. */
uint64_t worker_claim_records(struct load_worker *worker);

/** Return whether @worker should stop. */
bool worker_should_stop(const struct load_worker *worker);

/** Return the scheduled time of the next operation of @worker. */
uint64_t worker_due_ns(const struct load_worker *worker);

/** Sleep until @due_ns or the end of the run. */
void worker_sleep_until(const struct load_worker *worker, uint64_t due_ns);

/** Record @error, prefixed with @what and the partition, unless the run is already stopping. */
void worker_fail(struct load_worker *worker,
                 const char *what,
                 uint32_t partition,
                 struct pyr_error *error);

enum {
    WORKER_KEY_BYTES = 16,
    /* A value is copied from the filler, at one of FILLER_STEPS multiples of FILLER_STEP bytes. */
    FILLER_STEP = 64,
    FILLER_STEPS = 1024,
};
