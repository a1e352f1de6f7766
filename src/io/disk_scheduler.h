/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spreads a disk's background I/O over time, so that a durable write waits behind at most one small
 * step of it.
 *
 * Background work runs in steps. Before each step, it reserves the next free time slot, whose
 * length is proportional to the step's cost, and waits for that slot with its own timer. All shards
 * share one sequence of slots:
 *
 *      | flush | zero-fill | flush | fsync | compaction |      free
 *      now                                              free_ns
 *
 * The scheduler measures the device by the time that paced writes and large WAL writes take. That
 * is the only estimate of its speed. A slot is DISK_SLOT_FACTOR times as long as its step will
 * occupy the device, and a slow device gets smaller writes.
 *
 * Each reservation states the backlog of its work, from 0 to BACKLOG_FULL. A larger backlog
 * shortens both the slot and the wait for it, so the rate settles where the work keeps up. Nothing
 * waits while no records are being appended.
 *
 * The scheduler also picks how the WAL makes a write durable. Some consumer SSDs take twice as long
 * for one RWF_DSYNC write as for a write and an fdatasync. So the first small durable writes are
 * trials. They use the flag, and end as soon as it proves fast. Otherwise DISK_SYNC_TRIALS more of
 * each method alternate.
 *
 * Invariants:
 *   SCH-1  A step waits at most DISK_WAIT_NS_MAX, and not at all if its backlog is full.
 *
 * Threads: any thread. Except for the probe, the scheduler only computes times. A zeroed struct is
 * ready for use.
 */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

/* Without a backlog, background work gets a quarter of the device's time. At half of the full
 * backlog, it gets all of it. */
#define DISK_SLOT_FACTOR 4U
/* The range of speeds that pacing assumes. A device that is faster, or not measured yet, counts as
 * the fastest, because it may only be filling a cache of its own. */
#define DISK_BYTES_PER_S_MAX UINT64_C(128000000)
#define DISK_BYTES_PER_S_MIN UINT64_C(8000000)
/* A device below DISK_SLOW_BYTES_PER_S is slow: a core compresses twice as fast, and one shard can
 * fill it. The estimate starts at DISK_FAST_BYTES_PER_S, and never exceeds that. */
#define DISK_SLOW_BYTES_PER_S UINT64_C(200000000)
#define DISK_FAST_BYTES_PER_S UINT64_C(400000000)
/* A paced write occupies the device for about DISK_STEP_NS, but is never smaller than
 * DISK_STEP_BYTES_MIN. */
#define DISK_STEP_NS        UINT64_C(9000000)
#define DISK_STEP_BYTES_MIN (UINT64_C(64) << 10)
#define DISK_WAIT_NS_MAX    UINT64_C(200000000)
#define DISK_IDLE_NS        UINT64_C(50000000) /* The disk is idle this long after an append. */
#define BACKLOG_FULL        1000U
#define DISK_SYNC_TRIALS    16U
#define DISK_SYNC_SLOW_NS   UINT64_C(2000000) /* A faster RWF_DSYNC write ends the trials. */

struct io;

/* The trials of one method of making a write durable. */
struct sync_trials {
    _Atomic uint32_t count;
    _Atomic uint64_t fastest_ns; /* Other work only adds time, so the fastest trial counts. */
};

struct disk_scheduler {
    _Atomic uint64_t free_ns;     /* The end of the last reserved slot. */
    _Atomic uint64_t idle_ns;     /* When the disk counts as idle, unless another append arrives. */
    _Atomic uint64_t bytes_per_s; /* The measured speed of the device, or 0 until it is known. */
    struct sync_trials with_flag; /* One RWF_DSYNC write. */
    struct sync_trials separate;  /* A write, and then an fdatasync. */
};

/** Return the backlog of work that has accumulated @amount, and must not accumulate over @limit. */
uint32_t backlog_of(uint64_t amount, uint64_t limit);

/** Record that records were appended at @now_ns. */
void disk_scheduler_on_append(struct disk_scheduler *scheduler, uint64_t now_ns);

/** Record that a write of @bytes took @spent_ns. */
void disk_scheduler_on_write(struct disk_scheduler *scheduler, uint64_t bytes, uint64_t spent_ns);

/** Return whether a durable write of @bytes is a trial, which the caller must report to
 * disk_scheduler_on_trial(). @scheduler may be NULL. */
bool disk_scheduler_is_trial(const struct disk_scheduler *scheduler, uint64_t bytes);

/** Record that a trial took @spent_ns. */
void disk_scheduler_on_trial(struct disk_scheduler *scheduler,
                             bool syncs_separately,
                             uint64_t spent_ns);

/** Return io_op.syncs_separately for a durable write of @bytes. @scheduler may be NULL. */
bool disk_scheduler_syncs_separately(const struct disk_scheduler *scheduler, uint64_t bytes);

/** Measure the device by writing a few MiB to the temporary file @path. After a failure, the
 * estimate stays as it is. Blocks. */
void disk_scheduler_probe(struct disk_scheduler *scheduler, struct io *io, const char *path);

/** Return whether the device was measured to be slow. @scheduler may be NULL. */
bool disk_scheduler_is_slow(const struct disk_scheduler *scheduler);

/** Return the speed of the device that pacing assumes. @scheduler may be NULL. */
uint64_t disk_scheduler_bytes_per_s(const struct disk_scheduler *scheduler);

/** Return the largest size for a paced write, which is a power of two. */
uint64_t disk_scheduler_step_bytes(const struct disk_scheduler *scheduler);

/** Return the backlog of work that has waited or run for @age_ns, and must be done after
 * @limit_ns on the fastest device. A slower device gets proportionally more time. */
uint32_t disk_scheduler_backlog_by_age(const struct disk_scheduler *scheduler,
                                       uint64_t age_ns,
                                       uint64_t limit_ns);

/** Return whether work with @backlog has to wait for slots at @now_ns. @scheduler may be NULL. */
bool disk_scheduler_is_pacing(const struct disk_scheduler *scheduler,
                              uint32_t backlog,
                              uint64_t now_ns);

/** Reserve a slot for a step that occupies the disk as long as a write of @cost_bytes. Return when
 * the step may start. With a NULL @scheduler, that is @now_ns. */
uint64_t disk_scheduler_reserve(struct disk_scheduler *scheduler,
                                uint64_t cost_bytes,
                                uint32_t backlog,
                                uint64_t now_ns);

/** Free the reserved slots, because their steps have started early. */
void disk_scheduler_reset(struct disk_scheduler *scheduler);
