/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/partition, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Recent batches tracked per producer and partition to detect duplicates. Kafka clients need five;
 * a native producer has at most this many in flight. */
#define PRODUCER_BATCHES_REMEMBERED 16

/* Producer state expires after this much idle time (Kafka's producer.id.expiration.ms), measured by
 * the times that the leader records in the log. */
#define PRODUCER_EXPIRY_MS INT64_C(86400000)

/* How long a producer may still retry a batch. If memory is short, a producer expires after this
 * much idle time. delivery.timeout.ms is 2 minutes by default in Java, and 5 in librdkafka. */
#define PRODUCER_RETRY_MS INT64_C(900000)

/* How often the leader asks the budget about producers that have been idle for that long, and how
 * many of them one expiry record removes, which takes about 20 ms. */
#define PRODUCER_CHECK_MS    INT64_C(10000)
#define PRODUCER_EXPIRY_STEP 65536U

/* Upper bound on the memory for the state of one producer. */
#define PRODUCER_BYTES_MAX 1024

/* How long a batch may be in flight after the leader has refused the previous one. */
#define PRODUCER_PIPELINE_NS UINT64_C(10000000000)

/* A truncation rolls back producer state with an undo log, which has one entry per uncommitted
 * batch. The undo log starts with space for STATE_UNDOS_FIRST entries. If it needs more than
 * STATE_UNDOS_MAX, a truncation rebuilds the state from the log instead. An empty undo log is freed
 * if it has grown beyond STATE_UNDOS_KEPT, because an idle replica must stay close to the memory
 * that is charged for it. */
#define STATE_UNDOS_FIRST 8U
#define STATE_UNDOS_MAX   65536U
#define STATE_UNDOS_KEPT  32U

/* A log's derived state (such as producer sequences) is snapshotted every STATE_SAVE_BYTES of
 * appends, which bounds replay at startup. At a checkpoint or a shutdown, the threshold is divided
 * by STATE_SAVE_CHECKPOINT_SHARE. A log with many producers waits for STATE_SAVE_PRODUCER_BYTES per
 * producer, so that snapshots stay small compared with the appends. A rebuild of the state reads
 * STATE_READ_BYTES at a time, and backs off exponentially if it fails. */
#define STATE_SAVE_BYTES            ((uint64_t)(16 * MIB))
#define STATE_SAVE_CHECKPOINT_SHARE 64
#define STATE_SAVE_PRODUCER_BYTES   256U
#define STATE_READ_BYTES            ((size_t)(256 * KIB))
#define STATE_RETRY_NS              UINT64_C(1000000000)
#define STATE_RETRY_DOUBLINGS       10

/* Minimum free space in a segment for which a checkpoint is worth taking to allow a bypass of the
 * WAL. With less, the segment would be full before that checkpoint ends (PAR-12). */
#define BYPASS_SEGMENT_BYTES_MIN (4 * MIB)

/* Thresholds for runs (log/runs.h), as divisors of `bypass_bytes`, the size at which a single batch
 * bypasses the WAL. A batch of at least bypass_bytes / RUN_OPEN_SHARE can open a run. A run larger
 * than bypass_bytes / RUN_BYPASS_SHARE bypasses the WAL. That threshold is lower because a run
 * shares its syncs with the runs of other logs. */
#define RUN_OPEN_SHARE   16
#define RUN_BYPASS_SHARE 4

/* Runs open only behind a WAL write of at least this many times `bypass_bytes`. The bypass needs
 * about three more syncs than a copy. Flash cards, cloud volumes and SSDs all transfer roughly
 * 256 KiB in that time, so less data is written sooner if it is written twice. */
#define RUN_WRITE_FACTOR 4

/* Longest time that short runs stay open after the disk has become idle. */
#define RUN_WAIT_NS_MAX UINT64_C(20000000)

/* Write cache chunk sizes. Chunks start at the one block that an inline log may fill, and double up
 * to an efficient write size, half a huge page. */
#define CACHE_CHUNK_BYTES_MIN ((size_t)(4 * KIB))
#define CACHE_CHUNK_BYTES_MAX ((size_t)(1 * MIB))

/* Size of the arenas from which the write cache allocates large buffers. An arena fits seven
 * batches of just over 1 MiB, wasting only an eighth. */
#define CACHE_ARENA_BYTES_MAX ((size_t)(8 * MIB))

/* A small cache is divided into at least this many chunks, so that one log cannot take all of
 * it. */
#define CACHE_CHUNKS_MIN 8

/* Allocations too large for an arena are rounded up to this, so that similar batches can reuse
 * them. */
#define CACHE_CHUNK_LARGE_STEP_BYTES ((size_t)(64 * KIB))

/* Freed cache memory is kept for reuse, up to this many bytes or a thirty-second of the memory
 * budget, to avoid page faults. */
#define CACHE_FREE_BYTES_MAX ((uint64_t)(64 * MIB))

/* Batches per shard that may wait for the WAL. Further appends are blocked. */
#define SHARD_PENDING_MAX 65536

/* A log's cached data is flushed to its segment once it reaches the target size. The other two
 * constants limit the bytes and buffers of one flush. */
#define FLUSH_BYTES_TARGET ((size_t)(1 * MIB))
#define FLUSH_BYTES_MAX    ((size_t)(8 * MIB))
#define FLUSH_PARTS_MAX    32

/* A flush costs about the same whatever its size. So a shard with many logs to flush lets them wait
 * one buffer time for every FLUSH_LOGS_PER_BUFFER_TIME of them, but no longer than
 * FLUSH_DELAY_NS_MAX, and only while they fill less than 1/FLUSH_DEFERRED_SHARE of the cache. */
#define FLUSH_LOGS_PER_BUFFER_TIME 16U
#define FLUSH_DELAY_NS_MAX         UINT64_C(30000000000)
#define FLUSH_DEFERRED_SHARE       4

/*
 * Background work runs at full speed (io/disk_scheduler.h) once it reaches one of these backlogs:
 *
 *   - Unflushed data fills 1/FLUSH_BACKLOG_SHARE of the cache.
 *   - The device would need FLUSH_BACKLOG_S seconds to write the unflushed data.
 *   - A flush is overdue by FLUSH_SPREAD_NS.
 *   - A checkpoint, a pass of removals or a compaction has run for its *_SPREAD_NS.
 */
#define FLUSH_BACKLOG_SHARE  3
#define FLUSH_BACKLOG_S      2
#define FLUSH_SPREAD_NS      UINT64_C(1000000000)
#define CHECKPOINT_SPREAD_NS UINT64_C(3000000000)
#define REMOVAL_SPREAD_NS    UINT64_C(60000000000)
#define COMPACT_SPREAD_NS    UINT64_C(10000000000)
ASSERT_STATIC(FLUSH_BACKLOG_SHARE < FLUSH_DEFERRED_SHARE, "deferred data alone is no backlog");

/* The cost of an fsync, as the size of a write that occupies the disk for about as long. */
#define FSYNC_COST_BYTES ((uint64_t)(128 * KIB))

/* The bytes that one step of a compaction reads, or one step of a removal frees. The first applies
 * while the disk scheduler paces the work, and the second at full speed. Reading or freeing bytes
 * costs about half as much as writing them. */
#define PACED_STEP_BYTES   ((uint64_t)(512 * KIB))
#define HURRIED_STEP_BYTES ((uint64_t)(8 * MIB))

/* Concurrent background jobs per shard. */
#define SHARD_JOBS_MAX 8

/* A checkpoint costs two fsyncs for each log that has changed. If only retention or compaction
 * needs one, it starts a second after the previous one for every CHECKPOINT_LOGS_PER_S such logs.
 * The maximum is Kafka's interval between retention checks. */
#define CHECKPOINT_LOGS_PER_S      8U
#define CHECKPOINT_INTERVAL_NS_MAX UINT64_C(300000000000)

/* What a checkpoint costs besides the syncs of its logs, in fsyncs. */
#define CHECKPOINT_OWN_FSYNCS 8U

/* Longest time from an append to the start of a checkpoint, so that a quiet node does not depend on
 * its WAL for weeks. */
#define CHECKPOINT_AGE_NS_MAX UINT64_C(3600000000000)

/* Before a checkpoint is written, the logs that it covers must be synced. To sync several in
 * parallel, it examines up to this many logs at a time, starting at the first unsynced one. */
#define CHECKPOINT_LOOK_AHEAD 64

/* The number of segments that a log may always have, even if its owner is short of memory. The
 * fixed memory charge for a replica includes SEGMENT_TABLES_PREPAID_BYTES for those segments and
 * for a few epochs. */
#define SEGMENTS_GUARANTEED          4U
#define SEGMENT_TABLES_PREPAID_BYTES ((uint64_t)(2 * KIB))

/* A shard requests a checkpoint if the last blocks of its full segments take this much memory, even
 * if its budget is large or unlimited. */
#define FULL_TAILS_BYTES_MAX ((uint64_t)(4 * MIB))

/* Maximum open segments per shard, at two file descriptors each. Others are opened on demand, so a
 * shard with 1,000 logs still works with a limit of 256 open files. */
#define SHARD_SEGMENT_HANDLES_MAX 64

/* Throttle for followers that are catching up. Data is sent in chunks that occupy the disk for
 * under 1 ms. If that slows appends, the shard pauses after each chunk, but still allows 32 MB/s
 * and serves each follower within a second. */
#define THROTTLE_CHUNK_BYTES  ((size_t)(256 * KIB))
#define THROTTLE_PAUSE_NS_MAX UINT64_C(8000000)
#define THROTTLE_WAIT_NS_MAX  UINT64_C(1000000000)

/* A follower that lags by this much is far behind: caching the data read for it would evict pages
 * that are more useful. */
#define FOLLOWER_FAR_BEHIND_BYTES (16 * MIB)

/* Limits on uncommitted data, which cannot be written to segments yet. All logs of a shard together
 * may fill half of the write cache with it, up to UNCOMMITTED_BYTES_MAX. One log may use half of
 * that amount on its leader. On a follower the log may use all of that amount, so that the follower
 * can accept everything that the leader has. */
#define UNCOMMITTED_SHARE          2
#define UNCOMMITTED_LOG_SHARE      2
#define UNCOMMITTED_FOLLOWER_SLACK 2
#define UNCOMMITTED_BYTES_MAX      ((uint64_t)(32 * MIB))

/* Replaces UNCOMMITTED_BYTES_MAX while a follower catches up on batches of earlier epochs. It is
 * higher because a new leader can commit nothing until its followers have all those batches. If
 * they did not fit, nothing would commit, so no space would ever be freed. */
#define UNCOMMITTED_OLD_BYTES_MAX (3 * UNCOMMITTED_BYTES_MAX)
ASSERT_STATIC(3 * UNCOMMITTED_OLD_BYTES_MAX / 2 <= WAL_CHECKPOINT_BYTES_MAX,
              "it fits a checkpoint");

/* When the write cache is short of space, only one follower log at a time may add uncommitted
 * batches of earlier epochs. If that log adds none for this long, any other log may take over. */
#define UNCOMMITTED_TURN_NS UINT64_C(1000000000)

/* How far the cache may exceed its configured size. A new leader cannot commit until its followers
 * have its batches from earlier epochs, so even a full cache must accept those. */
#define CACHE_GROWTH_BYTES_MAX (UNCOMMITTED_SHARE * UNCOMMITTED_OLD_BYTES_MAX)

/* How often an embedded store's background thread polls while I/O is in flight, and the retry
 * interval when waiting for space. */
#define HOUSEKEEPER_POLL_NS UINT64_C(1000000)
#define SPACE_RETRY_NS      UINT64_C(20000000)

/* Maximum memory for compaction's key map. */
#define COMPACT_MAP_BYTES ((uint64_t)(32 * MIB))

/* Logs that a shard compacts at the same time. Each has its own key map. */
#define COMPACTIONS_MAX 2

/* A compacted log rolls its active segment when that reaches the log's compacted size divided by
 * COMPACT_SEGMENT_SHARE, but not before COMPACT_SEGMENT_BYTES_MIN. */
#define COMPACT_SEGMENT_SHARE     8
#define COMPACT_SEGMENT_BYTES_MIN ((uint64_t)(16 * MIB))

/* Time until a failed compaction is tried again. */
#define COMPACT_RETRY_MS 30000

/* The progress file is written at most at this interval. Deleted logs beyond the row limit restart
 * their grace period at each startup. */
#define PROGRESS_FILE_INTERVAL_NS UINT64_C(60000000000)
#define PROGRESS_FILE_ROWS_MAX    65536

/* Background corruption scan: bytes read per step, minimum bytes that a step counts against the
 * rate limit, delay before the first pass, and delay when the disk is busy. */
#define SCRUB_STEP_BYTES     ((size_t)(256 * KIB))
#define SCRUB_COST_BYTES_MIN ((uint64_t)(16 * KIB))
#define SCRUB_FIRST_NS       UINT64_C(60000000000)
#define SCRUB_YIELD_NS       UINT64_C(100000000)

/* The scrub rate that may keep a disk busy all the time. A lower rate gets that share of the disk's
 * time, so the default gets a tenth. */
#define SCRUB_FULL_TIME_BYTES_PER_S ((uint64_t)(40 * MIB))

/* How often a node checks that the files of a WAL still exist, while it writes to that WAL. */
#define WAL_CHECK_NS UINT64_C(1000000000)

/* Minimum and maximum interval between retention checks. The maximum applies while waiting for an
 * expiry time, in case the machine is suspended. */
#define RETENTION_CHECK_NS     UINT64_C(1000000000)
#define RETENTION_CHECK_MAX_NS UINT64_C(60000000000)

/* Minimum size of an active segment that is rolled only so that it can be deleted. */
#define ROLL_BYTES_MIN (256 * KIB)

/* A retention check costs 1 us per log, which would dominate the cost of idle logs. So for every
 * 256 logs in a shard, the interval between checks grows by RETENTION_CHECK_NS, at most
 * RETENTION_SKIPS_MAX times. */
#define RETENTION_LOGS_PER_INTERVAL 256U
#define RETENTION_SKIPS_MAX         3U

/* Maximum partitions per shard. */
#define SHARD_PARTITIONS_MAX 65536

/* Hash buckets in a shard's log tables, sized for a few thousand logs. */
#define SHARD_LOG_BUCKETS 4096

/* Logs opened concurrently at startup; enough to keep the job threads busy. */
#define SHARD_LOADS_MAX 16
