/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of logs and tables. Include base/limits.h, which has the rest.
 */
#ifndef BASE_LIMITS_STORAGE_H
#define BASE_LIMITS_STORAGE_H

#include <stdint.h>

#include "base/assert.h"

#define KIB (INT64_C(1) << 10)
#define MIB (INT64_C(1) << 20)
#define GIB (INT64_C(1) << 30)

/* Unit of direct I/O and of torn-write handling: one page, and the largest common physical sector.
 * Devices with larger sectors are rejected. */
#define BLOCK_BYTES 4096

/* Smallest atomic write of a device. The simulated disk tears writes at this boundary. */
#define SECTOR_BYTES 512

/* Maximum size of a stored record batch. Kafka's default is 1 MiB; this allows larger records. */
#define BATCH_BYTES_MAX (16 * MIB)

/* Maximum decompressed size of a batch, to reject decompression bombs. */
#define BATCH_DECOMPRESSED_BYTES_MAX (64 * MIB)

/* Bytes that a shard decompresses per event loop iteration to validate produced batches (a few
 * milliseconds of work). Further batches wait for the next iteration or go to a worker thread. */
#define VALIDATE_STEP_BYTES_MAX ((size_t)(2 * MIB))

/* Maximum segment size, because file positions are unsigned 32-bit numbers. A topic may also be
 * configured with exactly 4 GiB, which is treated as SEGMENT_BYTES_MAX. */
#define SEGMENT_BYTES_MAX         (4 * GIB - 1)
#define SEGMENT_BYTES_SETTING_MAX (4 * GIB)

/* -- Segments -- */

/* Bytes of batches between two entries of a segment's index: Kafka's index.interval.bytes. */
#define SEGMENT_INDEX_INTERVAL_BYTES 4096

/* Interval, in offsets, at which a segment stores a running hash of all batches so far. Replicas
 * compare these hashes to detect divergence. */
#define SEGMENT_STRIDE_OFFSETS INT64_C(65536)

/* Maximum number of rolled segments that one background job truncates to their final size and
 * fsyncs, in addition to the active segment. The rest wait for the next job. */
#define SEGMENT_SYNC_SEGMENTS_MAX 9

/* Maximum new leader epochs in one segment append. At this limit only a prefix of the batches is
 * appended. */
#define SEGMENT_APPEND_EPOCHS_MAX 8

/* Small batches of a compacted segment are coalesced into writes of this size. */
#define SEGMENT_GATHER_BYTES (256 * KIB)

/* An append uses direct I/O if its first batch is at least SEGMENT_DIRECT_BATCH_BYTES, and is
 * written in pieces of SEGMENT_DIRECT_BUFFER_BYTES. Larger writes are no faster and delay WAL
 * writes. */
#define SEGMENT_DIRECT_BATCH_BYTES  (64 * KIB)
#define SEGMENT_DIRECT_BUFFER_BYTES (1 * MIB)

/* Writeback of buffered writes starts each time this much accumulates, so that a WAL write queues
 * behind at most one such chunk. */
#define SEGMENT_WRITE_BACK_BYTES (256 * KIB)

/* Buffers for direct writes, kept for reuse. */
#define SEGMENT_DIRECT_BUFFERS_MAX 2

/* Entries per segment index file that an append buffers before writing them. */
#define SEGMENT_ENTRIES_BUFFERED 128

/* Minimum and maximum disk space that a segment preallocates at a time. The amount doubles as the
 * segment grows, so a busy partition gets few extents and an idle one wastes little space. */
#define SEGMENT_ALLOCATE_BYTES_MIN (256 * KIB)
#define SEGMENT_ALLOCATE_BYTES_MAX (64 * MIB)

/* Segments deleted by one job. The rest wait for the next job. */
#define SEGMENT_REMOVE_MAX 64

/* Segments merged in one compaction group. Each needs two open files. */
#define SEGMENT_COMPACT_INPUTS_MAX 16

/* Problems that offline verification reports individually; the rest are only counted. */
#define SEGMENT_FINDINGS_MAX 32

/* Read size for compaction and searches, unless a batch is larger. */
#define SEGMENT_READ_BYTES (1 * MIB)

/* Maximum entries in an epoch table: one for each leader epoch that wrote data. */
#define SEGMENT_EPOCHS_MAX 65536

/* Same as Kafka's limit. */
#define TOPIC_NAME_BYTES_MAX 249

/* A log name is "<topic>-<partition>". Includes the terminating NUL. */
#define LOG_NAME_BYTES_MAX (TOPIC_NAME_BYTES_MAX + 12)

/* Includes the terminating NUL. */
#define PATH_BYTES_MAX 1024

/* Maximum data directory path, leaving space for the topic and segment names. */
#define DIR_PATH_BYTES_MAX 640

/* Recent batches tracked per producer and partition to detect duplicates. Kafka clients need five;
 * a native producer has at most this many in flight. */
#define PRODUCER_BATCHES_REMEMBERED 16

/* Producer state expires after this much idle time (Kafka's producer.id.expiration.ms), measured by
 * the times that the leader records in the log. */
#define PRODUCER_EXPIRY_MS INT64_C(86400000)

/* Number of producer ids that the controller gives a node at a time, as in Kafka. */
#define PRODUCER_BLOCK_IDS 1000

/* Initial and maximum number of producers tracked per log, at 512 bytes each. When the table is
 * full, the longest-idle producer is evicted. */
#define STATE_PRODUCERS_FIRST 4
#define STATE_PRODUCERS_MAX   4096

/* A truncation rolls back producer state with an undo log, which has one entry per uncommitted
 * batch. The undo log starts with space for STATE_UNDOS_FIRST entries. If it needs more than
 * STATE_UNDOS_MAX, a truncation rebuilds the state from the log instead. An empty undo log is freed
 * if it has grown beyond STATE_UNDOS_KEPT. */
#define STATE_UNDOS_FIRST 8U
#define STATE_UNDOS_MAX   65536U
#define STATE_UNDOS_KEPT  256U

/* A log's derived state (such as producer sequences) is snapshotted every STATE_SAVE_BYTES of
 * appends, which bounds replay at startup. At shutdown, the threshold is divided by
 * STATE_SAVE_STOP_SHARE. A rebuild of the state reads STATE_READ_BYTES at a time, and backs off
 * exponentially if it fails. */
#define STATE_SAVE_BYTES      ((uint64_t)(16 * MIB))
#define STATE_SAVE_STOP_SHARE 16
#define STATE_READ_BYTES      ((size_t)(256 * KIB))
#define STATE_RETRY_NS        UINT64_C(1000000000)
#define STATE_RETRY_DOUBLINGS 10

/* Maximum in-flight operations per event loop; sizes the io_uring ring. */
#define IO_OPS_MAX 4096

/* I/O threads per event loop in the POSIX backend. A few saturate a disk; more only add
 * contention. */
#define IO_WORKERS_MAX 4

/* Background job threads. The work is disk-bound, so this does not scale with cores. */
#define IO_JOB_THREADS_MAX 64

/* Maximum capacity of a mailbox. */
#define IO_MAILBOX_MSGS_MAX (1 << 20)

/* WAL file size. The default rolls rarely and is zero-filled in 0.1 s. The minimum lets tests roll
 * often. Positions within a file are 32-bit. */
#define WAL_FILE_BYTES_DEFAULT (64 * MIB)
#define WAL_FILE_BYTES_MIN     (64 * KIB)
#define WAL_FILE_BYTES_MAX     (1 * GIB)

/* The first files of a new WAL start at this length and grow with the load (wal/grow.c). */
#define WAL_FILE_BYTES_INITIAL (1 * MIB)

/* Number of WAL files. The default bounds replay and disk use to 1 GiB. The minimum is one file to
 * write and one to recycle. */
#define WAL_FILES_DEFAULT 16
#define WAL_FILES_MIN     2
#define WAL_FILES_MAX     1024

/* Spare WAL files that appends may not use, so that a full WAL can still be checkpointed. The first
 * spare takes non-append entries, such as truncations. The second is only for the entry that
 * completes a checkpoint, after which older files can be reused. */
#define WAL_FILES_RESERVED 2

/* WAL flushes in flight. Two keep the device busy while the next one accumulates. */
#define WAL_DEPTH_DEFAULT 2
#define WAL_DEPTH_MAX     16

/* WAL flush buffers: those in flight, one being filled, and a few queued. */
#define WAL_GATHER_DEFAULT 8
#define WAL_GATHER_MAX     64

/* Batches of this size bypass the WAL. Below the minimum, a batch may not cover a whole block. */
#define WAL_BYPASS_BYTES_DEFAULT (64 * KIB)
#define WAL_BYPASS_BYTES_MIN     (8 * KIB)

/* Direct writes to segments that one WAL flush can wait for. */
#define WAL_BYPASS_WRITES_MAX 16

/* A checkpoint is due once this many bytes went through the WAL only for lack of one (PAR-12). */
#define BYPASS_CHECKPOINT_BYTES (16 * MIB)

/* A WAL flush is submitted at this size; devices gain little from larger writes. */
#define WAL_FLUSH_BYTES_TARGET_DEFAULT (1 * MIB)

/* With PYR_SYNC_OS, buffered WAL entries are written to the kernel once they reach this size. */
#define WAL_WRITTEN_BYTES_MAX (256 * KIB)

/* Maximum non-append entries, such as truncations, per WAL write. The next write repeats them for
 * redundancy. */
#define WAL_STATE_ENTRIES_MAX 64

/* After this idle time the WAL writes a block with no new entries, which proves to recovery that
 * the previous write completed. */
#define WAL_IDLE_MS_DEFAULT 10

/* Maximum checkpoint size: a few hundred bytes for each of 100,000 partitions, plus uncommitted
 * batches. */
#define WAL_CHECKPOINT_BYTES_MAX (160 * MIB)

/* Write cache chunk sizes. Chunks start small for idle partitions and double up to an efficient
 * write size, half a huge page. */
#define CACHE_CHUNK_BYTES_MIN ((size_t)(16 * KIB))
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

/* Freed cache memory is kept for reuse, up to this many bytes in total, to avoid page faults. */
#define CACHE_FREE_BYTES_MAX ((uint64_t)(64 * MIB))

/* Batches per shard that may wait for the WAL. Further appends are blocked. */
#define SHARD_PENDING_MAX 65536

/* A log's cached data is flushed to its segment once it reaches the target size. The other two
 * constants limit the bytes and buffers of one flush. */
#define FLUSH_BYTES_TARGET ((size_t)(1 * MIB))
#define FLUSH_BYTES_MAX    ((size_t)(8 * MIB))
#define FLUSH_PARTS_MAX    32

/* Segment flushes yield to WAL writes until appends have paused for this long, or until a quarter
 * of the cache is dirty. */
#define FLUSH_QUIET_NS    UINT64_C(5000000)
#define FLUSH_YIELD_SHARE 4

/* Segment flushes are postponed in favor of WAL writes only above this append rate (a tenth of a
 * fast disk's speed). At lower rates, postponing gains nothing and would stall appends later. */
#define FLUSH_BURST_BYTES_PER_US 64

/* Concurrent background jobs per shard. */
#define SHARD_JOBS_MAX 8

/* Before a checkpoint is written, the logs that it covers must be synced. To sync several in
 * parallel, it examines up to this many logs at a time, starting at the first unsynced one. */
#define CHECKPOINT_LOOK_AHEAD 64

/* Maximum open segments per shard, at two file descriptors each. Others are opened on demand, so a
 * shard with 1,000 logs still works with a limit of 256 open files. */
#define SHARD_SEGMENT_HANDLES_MAX 64

/* epoch = round * EPOCH_NODES + leader's node id. Kafka batches store epochs as signed 32-bit,
 * which allows two million rounds: four years at one election per minute. */
#define EPOCH_NODES         1024
#define EPOCH_NODE_EMBEDDED 1
#define EPOCH_ROUNDS_MAX    ((INT32_MAX / EPOCH_NODES) - 1)

/* An epoch more than this many election rounds ahead of the receiver's is rejected, so that one bad
 * value cannot use up all epochs. Election backoff keeps legitimate gaps smaller. */
#define EPOCH_ROUNDS_AHEAD_MAX 65536

/* Voters per configuration. Nine tolerate four failures, and more only slow down commits. Joint
 * consensus uses two configurations. A reconfiguration needs at most one learner per voter. */
#define QUORUM_VOTERS_MAX         9
#define QUORUM_CONFIGURATIONS_MAX 2
#define QUORUM_MEMBERS_MAX        (QUORUM_CONFIGURATIONS_MAX * QUORUM_VOTERS_MAX)
#define QUORUM_LEARNERS_MAX       QUORUM_VOTERS_MAX

/* Limits on messages and bytes in flight from a leader to one follower. The last message may exceed
 * the byte limit. */
#define REPLICA_IN_FLIGHT_MAX 16
#define REPLICA_WINDOW_BYTES  ((uint64_t)(8 * MIB))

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

/* Defaults and bounds for the options of an embedded store. */
#define CACHE_BYTES_DEFAULT      ((uint64_t)(256 * MIB))
#define CACHE_BYTES_MIN          ((uint64_t)(64 * KIB))
#define BUFFER_TIME_MS_DEFAULT   1000
#define SYNC_INTERVAL_MS_DEFAULT 5
#define SEGMENT_BYTES_DEFAULT    ((uint64_t)(1 * GIB))
#define SEGMENT_BYTES_MIN        ((uint64_t)(4 * KIB))

/* Shards of an embedded store. Each has its own WAL and 30 MiB of buffers; one thread at a time
 * drives them all. */
#define STORE_SHARDS_MAX 64

/* Operations in flight on an embedded store's loop. */
#define STORE_OPS_MAX 256

/* Target size of a batch of appends in an embedded store. Larger batches are faster to read;
 * smaller ones are closed and written sooner. */
#define GATHER_BYTES_MAX ((size_t)(64 * KIB))

/* Headers per record, and the encoding overhead of each: two varints of up to five bytes. */
#define RECORD_HEADERS_MAX           64
#define RECORD_HEADER_OVERHEAD_BYTES 10

/* Readahead size: READ_BYTES_FIRST after a seek, then multiplied by READ_BYTES_GROWTH on each
 * sequential read, up to READ_BYTES_DEFAULT. */
#define READ_BYTES_FIRST   ((size_t)(4 * KIB))
#define READ_BYTES_GROWTH  4
#define READ_BYTES_DEFAULT ((size_t)(1 * MIB))

/* How often an embedded store's background thread polls while I/O is in flight, and the retry
 * interval when waiting for space. */
#define HOUSEKEEPER_POLL_NS UINT64_C(1000000)
#define SPACE_RETRY_NS      UINT64_C(20000000)

/* How long closing a log waits for space on a full disk. */
#define CLOSE_FULL_NS UINT64_C(1000000000)

/* A thread that waits while another thread runs the event loop yields the CPU before it sleeps.
 * These constants limit the number of yields and their total time. */
#define SPIN_YIELDS 16
#define SPIN_NS     UINT64_C(1000000)

/* How long an asynchronous append waits for others to share its WAL write; about the duration of
 * one such write. */
#define SEAL_LINGER_NS UINT64_C(200000)

/* Timeouts longer than a year are treated as infinite. */
#define TIMEOUT_MS_MAX INT64_C(31536000000)

/* CLOCK_RECORD_INTERVAL_MS is the interval between control records that store the time in a log. If
 * the wall clock jumps by more than CLOCK_STEP_MS_MAX relative to the monotonic clock, the operator
 * must confirm the jump. */
#define CLOCK_RECORD_INTERVAL_MS INT64_C(1000)
#define CLOCK_STEP_MS_MAX        INT64_C(3600000)

/* Maximum memory for compaction's key map, and the bytes processed per step. */
#define COMPACT_MAP_BYTES  ((uint64_t)(32 * MIB))
#define COMPACT_STEP_BYTES ((uint64_t)(8 * MIB))

/* Logs that a shard compacts at the same time. Each has its own key map. */
#define COMPACTIONS_MAX 2

/* A compacted log rolls its active segment when that reaches the log's compacted size divided by
 * COMPACT_SEGMENT_SHARE, but not before COMPACT_SEGMENT_BYTES_MIN. */
#define COMPACT_SEGMENT_SHARE     8
#define COMPACT_SEGMENT_BYTES_MIN ((uint64_t)(16 * MIB))

/* Time until a failed compaction is tried again. */
#define COMPACT_RETRY_MS 30000

/* Kafka's defaults for delete.retention.ms and min.cleanable.dirty.ratio. */
#define TOMBSTONE_RETENTION_MS_DEFAULT 86400000
#define DIRTY_PERCENT_DEFAULT          50

/* DELETE_GRACE_MS_DEFAULT is how long an embedded store can restore a deleted log. The log's files
 * are then removed, but only after a checkpoint. TRASH_POLL_NS is how often to check for that
 * checkpoint, and TRASH_RETRY_NS is the delay before a failed removal is retried. */
#define DELETE_GRACE_MS_DEFAULT UINT64_C(3600000)
#define TRASH_POLL_NS           UINT64_C(1000000000)
#define TRASH_RETRY_NS          UINT64_C(60000000000)

/* A shard's hints file saves the progress of the background corruption scan and how long each
 * deleted log has awaited removal. It is written at this interval or, between scans, every 1/64 of
 * the deletion grace period if that is longer. It lists up to HINTS_ROWS_MAX deleted logs; any
 * others restart their grace period at each startup. */
#define HINTS_INTERVAL_NS UINT64_C(60000000000)
#define HINTS_GRACE_SHARE 64
#define HINTS_ROWS_MAX    65536

/* Background corruption scan: bytes read per step, minimum bytes that a step counts against the
 * rate limit, delay before the first pass, and delay when the disk is busy. */
#define SCRUB_STEP_BYTES     ((size_t)(256 * KIB))
#define SCRUB_COST_BYTES_MIN ((uint64_t)(16 * KIB))
#define SCRUB_FIRST_NS       UINT64_C(60000000000)
#define SCRUB_YIELD_NS       UINT64_C(100000000)

/* Default rate (1% of a slow disk) and interval (weekly) of the background check for corruption.
 * The minimum rate limits how long the scrub sleeps between reads. */
#define SCRUB_BYTES_PER_S_DEFAULT ((uint64_t)(4 * MIB))
#define SCRUB_BYTES_PER_S_MIN     ((uint64_t)(1 * KIB))
#define SCRUB_BYTES_PER_S_MAX     ((uint64_t)(1024 * GIB))
#define SCRUB_INTERVAL_MS_DEFAULT UINT64_C(604800000)

/* Minimum and maximum interval between retention checks. The maximum applies while waiting for an
 * expiry time, in case the wall clock jumps forward. */
#define RETENTION_CHECK_NS     UINT64_C(1000000000)
#define RETENTION_CHECK_MAX_NS UINT64_C(60000000000)

/* A retention check costs 1 us per log, which would dominate the cost of idle logs. So for every
 * 256 logs in a shard, the interval between checks grows by RETENTION_CHECK_NS, at most
 * RETENTION_SKIPS_MAX times. */
#define RETENTION_LOGS_PER_INTERVAL 256U
#define RETENTION_SKIPS_MAX         3U

/* Retry interval for a write that failed on a full disk. */
#define DISK_FULL_RETRY_NS UINT64_C(100000000)

/* Shards per data directory; more than any current machine has cores. */
#define DIR_SHARDS_MAX 1024

/* Maximum partitions per shard. */
#define SHARD_PARTITIONS_MAX 65536

/* Hash buckets in a shard's log tables, sized for a few thousand logs. */
#define SHARD_LOG_BUCKETS 4096

/* Logs opened concurrently at startup; enough to keep the job threads busy. */
#define SHARD_LOADS_MAX 16

/* -- Key-value tables -- */

#define KV_KEY_BYTES_MAX ((size_t)(64 * KIB))

/* Skip list levels, each with a quarter of the entries of the one below: enough for 16 million. */
#define KV_LEVELS_MAX 12

/* Default memory limit of a table: about seven million 16-byte keys with 100-byte values. */
#define KV_TABLE_BYTES_DEFAULT ((uint64_t)(1024 * MIB))

/* Key-value tables allocate memory in slabs of KV_UNIT_BYTES, for their entries and hash index. An
 * entry larger than KV_SLOT_BYTES_MAX gets its own allocation instead. */
#define KV_UNIT_BYTES     ((size_t)(64 * KIB))
#define KV_SLOT_BYTES_MAX ((size_t)(8 * KIB))

/* How far a full table may exceed its memory limit to store tombstones, so that deletes can still
 * free space. */
#define KV_POOL_URGENT_BYTES ((uint64_t)(1 * MIB))

/* Maximum reader registrations per key-value table. Each open reader registers twice, and each
 * registration takes one cache line of memory. */
#define KV_READERS_MAX 512

/* A key-value table defers freeing replaced objects. It tries to free them each time
 * KV_RETIRED_ROUND objects or KV_RETIRED_BYTES bytes have accumulated. */
#define KV_RETIRED_ROUND 64
#define KV_RETIRED_BYTES ((uint64_t)(64 * KIB))

/* Log2 of the maximum number of subtables in a hash index; enough for about 300 million keys. */
#define KV_INDEX_DEPTH_MAX 16

/* Maximum B-tree height; ample even if nodes are only one-third full. One update defers freeing at
 * most KV_ORDER_RETIRED_MAX objects: one node per level, plus one separator key. */
#define KV_ORDER_LEVELS_MAX  8
#define KV_ORDER_RETIRED_MAX (KV_ORDER_LEVELS_MAX + 1)

/* Key-value snapshots are written in checksummed blocks and fsynced every KV_SAVED_SYNC_BYTES, so
 * that a WAL write on the same disk never queues behind more snapshot data than that. */
#define KV_SAVED_BLOCK_BYTES ((size_t)(1 * MIB))
#define KV_SAVED_SYNC_BYTES  ((int64_t)(16 * MIB))

/* A key-value table is snapshotted once its log has grown by both this amount and the size of the
 * last snapshot. When the table is closed, both thresholds are a quarter as large. */
#define KV_SAVE_BYTES       ((uint64_t)(64 * MIB))
#define KV_SAVE_CLOSE_SHARE 4

/* One write deletes at most KV_SWEEP_MAX expired values; this is a sweep. A full table runs
 * KV_SWEEP_FULL sweeps before it rejects a write. */
#define KV_SWEEP_MAX  16
#define KV_SWEEP_FULL 1024

/* Key-value tables in cache mode aim to divide their memory into KV_PAGES_SHARE pages. One write
 * examines at most KV_CACHE_SCAN_MAX entries for eviction, and waits at most KV_CACHE_WAITS_MAX
 * milliseconds for readers to release evicted memory. An entry's use count stops at KV_USES_MAX;
 * higher values did not improve the hit rate. */
#define KV_PAGES_SHARE     32
#define KV_CACHE_SCAN_MAX  64
#define KV_CACHE_WAITS_MAX 1000
#define KV_USES_MAX        3

/* Key and value bytes that a transaction may read and write (its writes form one batch), and
 * maximum attempts on conflict. */
#define KV_TXN_BYTES_MAX ((uint64_t)(2 * BATCH_BYTES_MAX))
#define KV_TXN_TRIES_MAX 1000

/* A table has at most KV_FIELDS_MAX secondary indexes. Only the first KV_TEXT_BYTES_MAX bytes of a
 * string are indexed. In an index key, each zero byte is escaped as two bytes, so the string can
 * grow to KV_FIELD_BYTES_MAX. */
#define KV_FIELDS_MAX      8
#define KV_TEXT_BYTES_MAX  ((size_t)(1 * KIB))
#define KV_FIELD_BYTES_MAX ((size_t)(2 * KV_TEXT_BYTES_MAX + 2))

/* Keys looked up together so that their cache misses overlap. CPUs cannot track many more. */
#define KV_GROUP 16

#endif /* BASE_LIMITS_STORAGE_H */
