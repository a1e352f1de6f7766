/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/partition, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Number of recent batches that are remembered per producer and partition, to detect duplicates.
 * Kafka clients need five. A producer of Pyralog's native protocol has at most this many batches in
 * flight. */
#define PRODUCER_BATCHES_REMEMBERED 16

/* Producer state expires after this much idle time (Kafka's producer.id.expiration.ms), measured by
 * the times that the leader records in the log. */
#define PRODUCER_EXPIRY_MS INT64_C(86400000)

/* The longest time for which a producer is assumed to retry a batch. If memory is short, the state
 * of a producer expires after this much idle time. For comparison, delivery.timeout.ms defaults to
 * 2 minutes in the Java client and to 5 in librdkafka. */
#define PRODUCER_RETRY_MS INT64_C(900000)

/* If memory is short, the leader expires the producers that have been idle for PRODUCER_RETRY_MS.
 * It checks for that every PRODUCER_CHECK_MS. One control record in the log expires at most
 * PRODUCER_EXPIRY_STEP producers, which takes about 20 ms. */
#define PRODUCER_CHECK_MS    INT64_C(10000)
#define PRODUCER_EXPIRY_STEP 65536U

/* Upper bound on the memory for the state of one producer. */
#define PRODUCER_BYTES_MAX 1024

/* After the leader has refused a new producer's batch for lack of memory, the producer's later
 * batches may already be in flight. For this long, the leader refuses those too, so that they are
 * not appended out of order. */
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

/* Batches can be written directly to a new segment, bypassing the WAL, only after a checkpoint
 * (PAR-12). An early checkpoint is requested for that purpose only if the segment has this much
 * free space. With less, the segment would be full before the checkpoint completes. */
#define BYPASS_SEGMENT_BYTES_MIN (4 * MIB)

/* Minimum and maximum size of the buffers (chunks) of the write cache. A log's first chunk is one
 * disk block, which is all that a log without a directory may fill. Later chunks double in size up
 * to half a huge page, which is an efficient write size. Only batches above that size get larger
 * chunks. */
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

/* Size of the payload of the WAL entry that resets a log: a digest, a time and a count. */
#define RESET_PAYLOAD_BYTES 24

/* A log's cached data is flushed to its segment once it reaches the target size. The other two
 * constants limit the bytes and buffers of one flush. */
#define FLUSH_BYTES_TARGET ((size_t)(1 * MIB))
#define FLUSH_BYTES_MAX    ((size_t)(8 * MIB))
#define FLUSH_PARTS_MAX    32

/* Flushing a log's cached batches to its segment costs about the same whatever their size. So a
 * shard with many logs to flush waits longer between flushes: it multiplies the normal delay
 * (buffer_time_ns) by the number of such logs divided by FLUSH_LOGS_PER_BUFFER_TIME. The delay is
 * at most FLUSH_DELAY_NS_MAX, and applies only while the waiting data fills less than
 * 1/FLUSH_DEFERRED_SHARE of the write cache. */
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
static_assert(FLUSH_BACKLOG_SHARE < FLUSH_DEFERRED_SHARE, "deferred data alone is no backlog");

/* The cost of an fsync, as the size of a write that occupies the disk for about as long. */
#define FSYNC_COST_BYTES ((uint64_t)(128 * KIB))

/* How many bytes one step of a compaction reads, or one step of a file removal frees.
 * PACED_STEP_BYTES applies while the disk scheduler throttles background work, and
 * HURRIED_STEP_BYTES while that work runs at full speed. Reading or freeing bytes costs about half
 * as much as writing them. */
#define PACED_STEP_BYTES   ((uint64_t)(512 * KIB))
#define HURRIED_STEP_BYTES ((uint64_t)(8 * MIB))

/* Concurrent background jobs per shard. */
#define SHARD_JOBS_MAX 12

/* How many of those slots a checkpoint may take for its syncs ahead of the flushes. */
#define CHECKPOINT_CLAIMED_JOBS_MAX 7U

/* A checkpoint costs two fsyncs for each log that has changed, so checkpoints that only retention
 * or compaction needs are spaced out. The interval in seconds is the number of changed logs divided
 * by CHECKPOINT_LOGS_PER_S. It is capped at five minutes, Kafka's default interval between
 * retention checks. */
#define CHECKPOINT_LOGS_PER_S      8U
#define CHECKPOINT_INTERVAL_NS_MAX UINT64_C(300000000000)

/* The fixed cost of a checkpoint, expressed as a number of fsyncs. Syncing the logs that it covers
 * is extra. */
#define CHECKPOINT_OWN_FSYNCS 8U

/* Longest time from an append to the start of a checkpoint, so that a quiet node does not depend on
 * its WAL for weeks. */
#define CHECKPOINT_AGE_NS_MAX UINT64_C(3600000000000)

/* A WAL that follows the load (shard/wal_load.c) has files of WAL_FILE_BYTES_RESTING or more, each
 * for the writes of WAL_FILE_SPAN_NS. They shrink after WAL_LOAD_PERIOD_NS with less load. A replay
 * of WAL_REPLAY_BYTES_MIN is too short to be worth a checkpoint. */
#define WAL_FILE_BYTES_RESTING ((uint64_t)(512 * KIB))
#define WAL_FILE_SPAN_NS       UINT64_C(125000000)
#define WAL_LOAD_PERIOD_NS     UINT64_C(2000000000)
#define WAL_REPLAY_BYTES_MIN   ((uint64_t)(8 * MIB))

/* The number of files that have a checkpoint's size: its two copies, and the space that is
 * preallocated for the next two (TWIN-3). */
#define CHECKPOINT_FILES 4U

/* Batches of up to this size in a checkpoint are worth neither a wait nor another checkpoint. */
#define CHECKPOINT_SLACK_BYTES ((uint64_t)MIB)

/* Longest time from its start that a checkpoint waits for batches to commit, if storing them would
 * use the disk's reserve. Appends to all logs may have to wait as long for space in the WAL. */
#define CHECKPOINT_COMMIT_WAIT_NS UINT64_C(2000000000)

/* Before a checkpoint is written, the logs that it covers must be synced. To sync several in
 * parallel, it examines up to this many logs at a time, starting at the first unsynced one. */
#define CHECKPOINT_LOOK_AHEAD 64

/* The number of segments that a log may always have, even if the user who owns its topic has used
 * up their share of memory. Each replica is charged a fixed amount of memory.
 * SEGMENT_TABLES_PREPAID_BYTES of that amount covers the bookkeeping for those segments and for a
 * few leader epochs. */
#define SEGMENTS_GUARANTEED          4U
#define SEGMENT_TABLES_PREPAID_BYTES ((uint64_t)(2 * KIB))

/* The last disk block of a full segment stays in memory until a checkpoint allows the segment to be
 * sealed. A shard requests a checkpoint once those blocks take this much memory, even if its memory
 * budget would allow more. */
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

/* The most memory that a shard takes for the segment reads of its replicas, even if its memory
 * budget would allow more. See replica/read_queue.h. */
#define REPLICA_READS_BYTES_MAX ((uint64_t)(16 * MIB))

/* A follower that lags by this much counts as far behind. The data that is read for it is kept out
 * of the page cache, where it would evict more useful pages. */
#define FOLLOWER_FAR_BEHIND_BYTES (16 * MIB)

/* Limits on uncommitted data, which cannot be written to segments yet. All logs of a shard together
 * may fill half of the write cache with it, up to UNCOMMITTED_BYTES_MAX. One log may use half of
 * that amount on its leader. On a follower the log may use all of that amount, so that the follower
 * can accept everything that the leader has. */
#define UNCOMMITTED_SHARE          2
#define UNCOMMITTED_LOG_SHARE      2
#define UNCOMMITTED_FOLLOWER_SLACK 2
#define UNCOMMITTED_BYTES_MAX      ((uint64_t)(32 * MIB))

/* A log with at most this many unflushed bytes may add one batch of any size. It is not 0 because a
 * clock record precedes the batch, and would otherwise have to be committed and flushed first. */
#define UNCOMMITTED_IGNORED_BYTES ((size_t)KIB)

/* Replaces UNCOMMITTED_BYTES_MAX while a follower catches up on batches of earlier epochs. It is
 * higher because a new leader can commit nothing until its followers have all those batches. If
 * they did not fit, nothing would commit, so no space would ever be freed. */
#define UNCOMMITTED_OLD_BYTES_MAX (3 * UNCOMMITTED_BYTES_MAX)
static_assert(3 * UNCOMMITTED_OLD_BYTES_MAX / 2 <= WAL_CHECKPOINT_BYTES_MAX,
              "it fits a checkpoint");

/* When the write cache is short of space, only one follower log at a time may add uncommitted
 * batches of earlier epochs. If that log adds none for this long, any other log may take over. */
#define UNCOMMITTED_TURN_NS UINT64_C(1000000000)

/* Batches above this size wait for the WAL in order of arrival. They do not fit its ordinary write
 * buffers, so it takes only one at a time. */
#define LARGE_BATCH_BYTES ((size_t)WAL_FLUSH_BYTES_TARGET_DEFAULT)

/* A log that waits for space in the write cache or the WAL loses its turn if it does not retry for
 * this long. */
#define SPACE_TURN_NS UINT64_C(1000000000)

/* How far the cache may exceed its configured size. A new leader cannot commit until its followers
 * have its batches from earlier epochs, so even a full cache must accept those. */
#define CACHE_GROWTH_BYTES_MAX (UNCOMMITTED_SHARE * UNCOMMITTED_OLD_BYTES_MAX)

/* HOUSEKEEPER_POLL_NS is how often the background thread of an embedded storage engine polls while
 * I/O is in flight. SPACE_RETRY_NS is the interval between retries of work that is waiting for
 * space. */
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

/* A shard's progress file records when each log was deleted, so that the grace period for restoring
 * the log survives a restart. These are the minimum interval between writes of that file, and the
 * most deleted logs that it lists. Any further logs start their grace period again at each
 * startup. */
#define PROGRESS_FILE_INTERVAL_NS UINT64_C(60000000000)
#define PROGRESS_FILE_ROWS_MAX    65536

/* Background corruption scan: bytes read per step, minimum bytes that a step counts against the
 * rate limit, delay before the first pass, and delay when the disk is busy. */
#define SCRUB_STEP_BYTES     ((size_t)(256 * KIB))
#define SCRUB_COST_BYTES_MIN ((uint64_t)(16 * KIB))
#define SCRUB_FIRST_NS       UINT64_C(60000000000)
#define SCRUB_YIELD_NS       UINT64_C(100000000)

/* Limits the share of the disk's time that the background scan for corruption (the scrub) may use.
 * That share is the configured scrub rate divided by this constant, which gives a tenth for the
 * default rate. */
#define SCRUB_FULL_TIME_BYTES_PER_S ((uint64_t)(40 * MIB))

/* How long a shard relies on a check that the data directory is still its own. A check takes three
 * system calls. */
#define DIR_CHECK_NS UINT64_C(10000000)

/* How often a node checks that the files of a WAL still exist, while it writes to that WAL. */
#define WAL_CHECK_NS UINT64_C(1000000000)
/* How long a node that has lost a WAL file waits for its final checkpoints. */
#define WAL_LOST_STOP_NS UINT64_C(30000000000)
/* How often a node lists the directories of its logs, to find deleted segments. */
#define SEGMENT_LIST_NS UINT64_C(30000000000)

/* Minimum and maximum interval between retention checks. The maximum applies even if nothing is due
 * to expire until later, because timers stop while the machine is suspended. */
#define RETENTION_CHECK_NS     UINT64_C(1000000000)
#define RETENTION_CHECK_MAX_NS UINT64_C(60000000000)

/* Minimum size at which the active segment is rolled for the sake of disk space: so that it can be
 * deleted, or because the disk is too small for the configured segment size. */
#define ROLL_BYTES_MIN (256 * KIB)

/* A retention check costs 1 us per log, which would be the main cost of idle logs. So the interval
 * between checks grows by RETENTION_CHECK_NS for every RETENTION_LOGS_PER_INTERVAL logs in the
 * shard. It grows by at most RETENTION_SKIPS_MAX such steps. */
#define RETENTION_LOGS_PER_INTERVAL 256U
#define RETENTION_SKIPS_MAX         3U

/* Maximum partitions per shard. */
#define SHARD_PARTITIONS_MAX 65536

/* Hash buckets in a shard's log tables, sized for a few thousand logs. */
#define SHARD_LOG_BUCKETS 4096

/* Logs opened concurrently at startup; enough to keep the job threads busy. */
#define SHARD_LOADS_MAX 16
