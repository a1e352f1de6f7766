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
#ifndef LOAD_WORKERS_H
#define LOAD_WORKERS_H

#include "base/prng.h"
#include "load/ack_log.h"
#include "load/stats.h"
#include "load/target.h"

/* An append in flight. */
struct crew_pending {
    struct ack ack;
    uint64_t begin_ns;
    uint64_t bytes; /* Total size of the values. */
    struct target_append append;
};

/* The state that all workers share. */
struct load_crew {
    const struct load_options *options;
    struct load_board *board;
    struct load_target *target;
    uint8_t *filler;  /* Random bytes that values are copied from. */
    int ack_fd;       /* -1: none. */
    int done_fd;      /* Closed when the last worker exits; -1: none. */
    uint64_t stop_ns; /* Monotonic time; UINT64_MAX: never. */
    atomic_int members_left;
    struct load_member *members;
    uint32_t member_count;
    uint32_t member_started;
};

/* One worker thread. */
struct load_member {
    struct load_crew *crew;
    struct load_lane *lane;
    uint32_t number; /* Its index among the writers, or among the readers. */
    struct prng prng;
    pthread_t thread;
    uint64_t round; /* Operations started. */
    /* Writers only. */
    uint64_t *sequences; /* The next sequence number, per partition. */
    uint64_t *acked;     /* Acknowledged records, per partition. */
    uint8_t *values;
    char *keys;
    struct pyr_record *records;
    struct crew_pending *pending; /* A ring with --async slots. */
    uint64_t pending_first;
    uint64_t pending_end;
};

/** Open the target and create the workers. @options is completed from the target and must outlive
 * them. The caller must call crew_close(). */
MUST_CHECK enum pyr_err crew_open(struct load_options *options,
                                  struct load_board *board,
                                  struct load_crew *ret_crew,
                                  struct pyr_error *reterr);

/** Start the worker threads. Errors are recorded in the shared statistics. */
void crew_start(struct load_crew *crew);

/** Wait until all workers have exited. */
void crew_join(struct load_crew *crew);

/** Add the workers' counts of acknowledged records to @acks, without offsets. */
MUST_CHECK enum pyr_err crew_acks(const struct load_crew *crew,
                                  struct acks *acks,
                                  struct pyr_error *reterr);

/** Close the target and free the workers. @crew may be zeroed. */
void crew_close(struct load_crew *crew);

/* -- Shared by workers.c, writer.c and reader.c -- */

/** Run a writer until the run ends. */
void crew_write(struct load_member *member);

/** Run a reader until the run ends. */
void crew_read(struct load_member *member);

/** Claim the records for the next operation of @member. Return their number, or 0 if the run is
 * over. */
uint64_t crew_take(struct load_member *member);

/** Return whether @member should stop. */
bool crew_is_over(const struct load_member *member);

/** Return the scheduled time of the next operation of @member. */
uint64_t crew_due_ns(const struct load_member *member);

/** Sleep until @due_ns or the end of the run. */
void crew_sleep_until(const struct load_member *member, uint64_t due_ns);

/** Record @error, prefixed with @what and the partition, unless the run is already stopping. */
void crew_fail(struct load_member *member,
               const char *what,
               uint32_t partition,
               struct pyr_error *error);

/* The size of the filler. Values are copied from varying positions in it. */
#define CREW_FILLER_BYTES(record_bytes) ((size_t)(record_bytes) + 65536)

#endif /* LOAD_WORKERS_H */
