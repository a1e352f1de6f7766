/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/shard - one loop, one journal, and the logs that share them.
 *
 * Part of the path:  server, embed -> [shard] -> partition -> wal, segment
 *
 * The shard is driven from outside: whoever owns it calls io_loop_wait (without any lock it may
 * hold), io_loop_dispatch, and then shard_step, which folds in what the journal and the background
 * jobs did and starts what is due. Nothing in here waits, except to open and to close.
 *
 *      append -> partition_append -> [pending, in journal order] -> shard_kick -> wal
 *      wal durable -> shard_step -> pop pending -> commit lines move
 *      cache old or large -> flush job -> segments;  journal half full -> flush, sync, checkpoint
 *
 * Life: shard_open (recovers) -> OPEN -> shard_stop -> STOPPING -> shard_is_quiet -> shard_close.
 *
 *      OPEN ---- a journal write or a sync fails ----> FAILED   (appends refused, reads go on)
 *
 * Failure modes:   a failed sync or durable write -> FAILED for good, nothing more is acknowledged
 *                  full disk -> appends refused with PYR_ERR_DISK_FULL, tried again by a timer
 *
 * Invariants:
 *   SHD-1  a checkpoint claims only what stands in synced segments
 *   SHD-2  pending appends become durable in the order of the journal
 *
 * Threads: one owner at a time.   Memory: all queues are bounded; see base/limits.h.
 */
#ifndef SHARD_SHARD_H
#define SHARD_SHARD_H

#include "partition/datadir/datadir.h"
#include "partition/shard/partition_state.h"

struct shard_options {
    struct folder *folder;        /* Kept until shard_close. */
    uint32_t index;               /* Which of the folder's shards. */
    uint64_t cache_bytes_max;     /* Bound of the write cache. */
    uint64_t buffer_time_ns;      /* The longest an append stays only in cache and journal. */
    uint64_t wal_file_bytes;      /* 0: the default. */
    uint32_t wal_files_max;       /* 0: the default. */
    uint32_t wal_depth;           /* Flushes in flight; 0: the default. */
    uint32_t direct_batch_bytes;  /* See segment_files, likewise the next; 0: the default. */
    uint32_t direct_buffer_bytes; /* A multiple of BLOCK_BYTES. */
    uint64_t scrub_bytes_per_s;   /* See partition/cleanup/scrub.c; 0: never. */
    uint64_t scrub_interval_ns;   /* From the beginning of a pass to that of the next. */
    uint64_t delete_grace_ns;     /* How long a deleted log's folder stays. */
    uint32_t segment_handles_max; /* Open segments, two files each; 0: the default. */
    struct histogram *append_ns;  /* Kept: times from append to durability; NULL: nobody asks. */
    struct histogram *flush_ns;   /* Likewise, of the journal's writes. */
    bool accepts_clock_step;      /* The operator confirms a step of the wall clock. */
    bool without_direct;          /* For tests of the fall-back. */
};

/* What a shard's journal and cache did and have. */
struct shard_counters {
    uint64_t appends; /* Entries of the journal, */
    uint64_t append_bytes;
    uint64_t flushes; /* its writes, */
    uint64_t flush_bytes;
    uint64_t journal_files; /* how often it began a file, */
    uint64_t journal_bytes; /* and what is in that. */
    uint64_t cache_bytes;
    uint64_t cache_bytes_unwritten; /* Of these, not yet in segments. */
    uint64_t waiting_ns; /* How long the oldest flush under way has taken so far; 0: none is. */
    uint64_t full_ns;    /* How long the disk has been full; 0: it is not. */
};

/* What opening found; sums over the shard's logs. */
struct shard_report {
    uint32_t partitions;
    uint64_t segments;
    uint64_t batches;
    uint64_t records;
    uint64_t bytes_scanned;
    uint64_t bytes_cut;
    uint64_t indexes_rebuilt;
    uint64_t quarantined;
    bool was_clean;
    bool
        has_changed; /* The number of shards did, see partition/reshard.h: the logs were opened twice, and
                         batches and records are those of the first time. */
    char cut_reason[160];
};

/* What the scrub did since the shard was opened; sums over its logs. */
struct shard_scrub_report {
    uint64_t passes; /* That are over. */
    uint64_t bytes;
    uint64_t damages;
    uint64_t errors;
    uint64_t mends;  /* Damaged stretches that other replicas gave back. */
    char first[320]; /* The first damage or error: log, file, position, offset; empty if none. */
};

/** Fill *@ret_counters with what @shard has counted since it was opened. */
void shard_count(const struct shard *shard, struct shard_counters *ret_counters);

/** Return the number of deleted logs whose folders are still there. */
uint32_t shard_partitions_deleted(const struct shard *shard);

/** Hand the journal what should go now. After every group of appends. */
void shard_kick(struct shard *shard);

/** Return whether the journal would hand an append of now to the device at once. Who can wait
 * gathers while it is false. */
bool shard_can_flush(const struct shard *shard);

/** Ask that everything of the shard appended so far becomes durable, whatever the policies. */
void shard_sync_begin(struct shard *shard);

/** Return how often room was freed or a line moved: who waits for room looks again when it changes.
 */
uint64_t shard_progress(const struct shard *shard);

/** Return PYR_OK, or PYR_ERR_FAILED with the reason once a sync or a durable write failed. */
enum pyr_err shard_health(const struct shard *shard, struct pyr_error *reterr);

/** Return the number of logs. */
uint32_t shard_partitions(const struct shard *shard);

/** Return the first of all logs, open or not; its `next` leads to the others. Borrows, until one is
 * made or deleted. NULL: there is none. */
const struct partition *shard_partition_first(const struct shard *shard);

/** Return PYR_OK, or PYR_ERR_DISK_FULL with the reason while writes to segments find no space. */
enum pyr_err shard_space(const struct shard *shard, struct pyr_error *reterr);

/** Return the journal position up to which everything is with the kernel. */
uint64_t shard_written_position(const struct shard *shard);

/** Return the largest batch that the shard takes: the limit, or what fits a journal file. Any
 * thread.
 */
size_t shard_batch_bytes_max(const struct shard *shard);

/** Describe how the shard writes, such as "uring, direct, durable flag". Borrows from @shard. Any
 * thread. */
const char *shard_describe(const struct shard *shard);

/** Return PYR_OK, or PYR_ERR_NOT_FOUND if the log was deleted. */
enum pyr_err partition_check(const struct partition *partition, struct pyr_error *reterr);

/**
 * Note that everything of the replicated @partition below @offset is committed. What is committed
 * already stays so. PYR_ERR_OUT_OF_RANGE past the end.
 */
MUST_CHECK enum pyr_err partition_commit_to(struct partition *partition,
                                            int64_t offset,
                                            struct pyr_error *reterr);

#endif /* SHARD_SHARD_H */
