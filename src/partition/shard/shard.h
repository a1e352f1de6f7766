/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard: one event loop, one WAL, and the logs that share them.
 *
 * One thread drives the shard by calling io_loop_wait() (with no lock held), io_loop_dispatch() and
 * shard_step(). A step processes completed WAL writes and background jobs, and starts new work.
 * Only opening and closing block.
 *
 * partition_append() caches a batch and queues it for the WAL, and shard_kick() submits the write.
 * Once the write is durable, shard_step() advances the commit offset. Cached data is later flushed
 * to segments, and a checkpoint is taken when the WAL is half full.
 *
 * A failed WAL write or fsync fails the shard permanently: appends are rejected, but reads
 * continue. On a full disk, appends to unreplicated logs fail with PYR_ERR_DISK_FULL until a retry
 * succeeds. Replicated logs may use the rest of the WAL; node/data/disk_space.h limits what they
 * append.
 *
 * Invariants:
 *   SHD-1  a checkpoint's recovery points cover only synced segment data
 *   SHD-2  pending appends become durable in WAL order
 *
 * Threads: one thread at a time. All queues are bounded; see partition_limits.h.
 */
#pragma once

#include "partition/datadir/datadir.h"
#include "partition/shard/partition.h"

struct segment_guard;

struct shard_options {
    struct dir *dir;          /* Must stay valid until shard_close(). */
    uint32_t index;           /* The shard's number in the data directory. */
    uint64_t cache_bytes_max; /* Size limit of the write cache. */
    /* How long appended data stays in the write cache before it is flushed to a segment. */
    uint64_t buffer_time_ns;
    uint64_t wal_file_bytes; /* Size of each WAL file; 0 selects the default. */
    /* The length of a new WAL file, and the least to which one shrinks; 0 selects the default. */
    uint64_t wal_file_bytes_initial;
    bool wal_follows_load;  /* WAL files are only as long as the load needs; see wal_load.c. */
    uint32_t wal_files_max; /* Maximum number of WAL files; 0 selects the default. */
    uint32_t wal_depth;     /* Maximum number of WAL writes in flight; 0 selects the default. */
    /* A batch of at least this size is written directly to its segment instead of to the WAL
     * (log/bypass.h). 0 disables this. */
    uint64_t bypass_bytes;
    /* Once the shard has this many logs, counting the new one, a new replica may start without a
     * directory of its own (inline_log.h). 0 means never. */
    uint32_t inline_from;
    /* A segment write whose first batch is at least this large uses direct I/O. 0 selects the
     * defaults for this field and the next. */
    uint32_t direct_batch_bytes;
    /* Size of the buffer for direct I/O; a multiple of BLOCK_BYTES. It is used only if
     * direct_batch_bytes is set, and must not be 0 then. */
    uint32_t direct_buffer_bytes;
    /* Read rate of the scrub, a background scan of all logs for corruption; 0 disables it. */
    uint64_t scrub_bytes_per_s;
    /* Time between the starts of two background scans for corruption. */
    uint64_t scrub_interval_ns;
    uint64_t compaction_bytes_per_s; /* Rate limit of compaction; 0 means unlimited. */
    /* Minimum size at which a compacted log rolls; 0 selects COMPACT_SEGMENT_BYTES_MIN. */
    uint64_t compact_segment_bytes_min;
    uint64_t delete_grace_ns;     /* How long a deleted log can be restored. */
    uint32_t segment_handles_max; /* Maximum open segments, with two files each; 0: the default. */
    uint32_t epochs_max; /* Leader epochs that each log remembers; 0: SEGMENT_EPOCHS_MAX. */
    /* Optional: records append-to-durable latency. Must outlive the shard. */
    struct histogram *append_ns;
    struct histogram *flush_ns; /* Optional: records WAL write latency. Must outlive the shard. */
    /* Optional: what recovery has found during reshard_run(). Damage that it has repaired counts
     * as found by this start. */
    const struct shard_report *reshard_report;
    /* Optional: handles SIGBUS when a memory-mapped segment cannot be read. */
    const struct segment_guard *map_guard;
    /* Disk space that all shards together may still use; 0 means unlimited. This initial value
     * applies until shard_set_space() is called. */
    uint64_t spare_bytes;
    uint64_t wal_spare_bytes; /* The same for the WAL directory; 0 if there is none. */
    /* True if the operator has confirmed that a jump of the wall clock is real, so that retention
     * may go by the new time. */
    bool accepts_clock_step;
    bool without_direct; /* Disable direct I/O, to test the fallback. */
    /* Receives the results of background jobs; see shard_report_job(). May be NULL. */
    void (*on_job)(void *ctx, const struct log_id *log, const char *job, const char *error);
    void *on_job_ctx;
};

/* What a shard has appended since it was opened, and how much of that has left the write cache. */
struct shard_disk_use {
    int64_t appended_bytes;
    int64_t flushed_bytes;
    bool is_failing; /* Writes fail for lack of space. */
};

/* Recovery statistics, summed over the shard's logs. */
struct shard_report {
    uint32_t partitions;
    uint64_t segments;
    uint64_t batches;
    uint64_t records;
    uint64_t bytes_scanned;
    uint64_t bytes_truncated;
    uint64_t indexes_rebuilt;
    uint64_t quarantined;
    bool was_clean;
    /* The shard count changed, so each log was recovered twice: in its old shard, then in its
     * new one. `batches` and `records` count only the first recovery. */
    bool was_resharded;
    char truncate_reason[160];
    /* Description of the first corruption that WAL replay has repaired, or empty. */
    char damage[200];
    /* Number of logs that have lost records to WAL corruption, and have no other replica to restore
     * them from. */
    uint32_t logs_with_loss;
    /* True if consumer offset commits or transaction states may have been lost. That is the case if
     * part of the WAL is unreadable and this shard holds the only replica of such a log. */
    bool may_lack_node_state;
};

/* Statistics of the background scan for corruption (the scrub), summed over the shard's logs since
 * the shard was opened. */
struct shard_scrub_report {
    uint64_t passes; /* Completed passes. */
    uint64_t bytes;
    uint64_t damages;
    uint64_t errors;
    uint64_t repairs; /* Damaged ranges repaired from other replicas. */
    /* Text that locates the first corruption or read error found (log, file, byte position and
     * offset); empty if there was none. */
    char first[320];
};

/** Return the bytes that @shard has written since it was opened, to its WAL or, for batches that
 * bypass the WAL, directly to segments. */
uint64_t shard_written_bytes(const struct shard *shard);

/** Drop old, flushed data from the write cache; see cache_age(). */
void shard_age_cache(struct shard *shard);

/** Give the memory of the shard's I/O buffers back to the kernel. Returns false, having done
 * nothing, if a WAL write is in progress. */
bool shard_release_buffers(struct shard *shard);

/** Let @shard use the formats that version 0.4.0 cannot read: compressed batches in the WAL, and
 * snapshots that record a gap. */
void shard_allow_new_formats(struct shard *shard);

/** Return the number of deleted logs whose directories still exist. */
uint32_t shard_partitions_deleted(const struct shard *shard);

/** Return whether the WAL could write a new append at once. While this is false, callers may as
 * well keep batching. */
bool shard_can_flush(const struct shard *shard);

/** Call when a request waits for batches of @partition to commit. If the log has a long sync
 * interval, start the next WAL sync now instead of at the end of the interval. */
void partition_cut_interval_short(const struct partition *partition);

/** Return a counter that increases whenever space is freed or an offset advances. A blocked caller
 * should retry when it changes. */
uint64_t shard_progress(const struct shard *shard);

/** Return PYR_OK, or PYR_ERR_FAILED with the reason once a sync or a durable write failed. */
enum pyr_err shard_health(const struct shard *shard, struct pyr_error *reterr);

/** Return whether the data directory is still the shard's own, as of at most DIR_CHECK_NS ago. If
 * not, the shard has failed, and the caller must acknowledge no write (FLD-5). */
[[nodiscard]] bool shard_confirm_dir(struct shard *shard);

/** Return the number of logs. */
uint32_t shard_partitions(const struct shard *shard);

/** Return the head of the list of all logs, open or not, or NULL. Valid until a log is created or
 * deleted. */
const struct partition *shard_partition_first(const struct shard *shard);

/** Return PYR_OK, or PYR_ERR_DISK_FULL with the reason while the disk is too full to write
 * segments. */
enum pyr_err shard_space(const struct shard *shard, struct pyr_error *reterr);

/** Return how many bytes were appended to @shard and flushed to segments, and whether its disk is
 * full. */
struct shard_disk_use shard_disk_use(const struct shard *shard);

/** Return how much of a disk of @total_bytes is kept free, unless a setting says otherwise. */
int64_t shard_default_reserve(uint64_t total_bytes);

/** Tell @shard about its disk. @total_bytes is the disk's size, and @reserve_bytes is the part that
 * the node keeps free. These two limit the size of segments, and are 0 if unknown. @spare_bytes is
 * the space that all shards together may still use, and limits preallocation. While @is_low is
 * true, the shard frees space eagerly. */
void shard_set_space(struct shard *shard,
                     uint64_t total_bytes,
                     uint64_t reserve_bytes,
                     uint64_t spare_bytes,
                     bool is_low);

/** Tell @shard, whose WAL has a directory of its own, that the WALs of all shards together may
 * still use @spare_bytes. */
void shard_set_wal_space(struct shard *shard, uint64_t spare_bytes);

/** Return the WAL position up to which everything has been written to the kernel. */
uint64_t shard_written_position(const struct shard *shard);

/** Return the size of the largest batch that the shard accepts, which must fit in a WAL file. Safe
 * on any thread. */
size_t shard_batch_bytes_max(const struct shard *shard);

/** Describe the shard's I/O mode, such as "uring, direct, durable flag". The shard owns the string.
 * Safe on any thread. */
const char *shard_describe(const struct shard *shard);

/** If the log was deleted, return PYR_ERR_CLOSED, or PYR_ERR_NOT_FOUND if it is replicated. */
enum pyr_err partition_check(const struct partition *partition, struct pyr_error *reterr);

/** Advance the commit offset of the replicated @partition to @offset; it never moves back. Returns
 * PYR_ERR_OUT_OF_RANGE past the log end. */
enum pyr_err partition_commit_to(struct partition *partition,
                                 int64_t offset,
                                 struct pyr_error *reterr);

/** Ask for a checkpoint at the next step. */
void shard_checkpoint_request(struct shard *shard);
