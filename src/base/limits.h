/* SPDX-License-Identifier: Apache-2.0 */
/*
 * base/limits - every limit of the system, each with its reason.
 *
 * A number that bounds a queue, a buffer, a file or a request stands here and nowhere else, so that
 * a reader can answer "how large can it get?" on one page.
 *
 * Length: one page is the point; each room has its section.
 */
#ifndef BASE_LIMITS_H
#define BASE_LIMITS_H

#include <stdint.h>

#include "base/assert.h"

#define KIB (INT64_C(1) << 10)
#define MIB (INT64_C(1) << 20)
#define GIB (INT64_C(1) << 30)

/* Direct I/O and torn writes are reckoned in blocks of this size: the page, and the largest
 * physical sector of common devices. A device with a larger one is refused by name. */
#define BLOCK_BYTES 4096

/* Devices write at least this much at once without tearing it; the simulated disk tears here. */
#define SECTOR_BYTES 512

/* The largest record batch, compressed or not. Kafka's default is 1 MiB; ours leaves room for large
 * records and still bounds every buffer. */
#define BATCH_BYTES_MAX (16 * MIB)

/* The most a compressed batch may unpack to: the same bound, so that a bomb is refused. */
#define BATCH_UNPACKED_BYTES_MAX (64 * MIB)

/* The largest segment file: positions in Kafka's index are signed 32-bit. */
#define SEGMENT_BYTES_MAX (2 * GIB - 1)

/* -- Segments -- */

/* Bytes of batches between two entries of a segment's index: Kafka's index.interval.bytes. */
#define SEGMENT_INDEX_INTERVAL_BYTES 4096

/* Offsets between the digest points that replicas compare. */
#define SEGMENT_STRIDE_OFFSETS INT64_C(65536)

/* Segments that one sync cuts to size and puts on stable storage, besides the one written to.
 * Bounds the job; what is left waits for the next. */
#define SEGMENT_SYNC_SEGMENTS_MAX 9

/* Epochs that may begin within one append to a segment. An append stops there and takes a prefix.
 */
#define SEGMENT_APPEND_EPOCHS_MAX 8

/* Small parts of an append are gathered into writes of this size. */
#define SEGMENT_GATHER_BYTES (256 * KIB)

/* An append that begins with a batch of at least the first of these is written past the page
 * cache, out of a buffer of the second: the device takes larger writes no faster, and they hold up
 * the journal's. */
#define SEGMENT_DIRECT_BATCH_BYTES  (64 * KIB)
#define SEGMENT_DIRECT_BUFFER_BYTES (1 * MIB)

/* What goes through the page cache is given to the device in pieces of this size, each as soon as
 * it is whole: a journal write that comes meanwhile waits for one of them at most. */
#define SEGMENT_WRITE_BACK_BYTES (256 * KIB)

/* Buffers for direct writes, kept for reuse. */
#define SEGMENT_DIRECT_BUFFERS_MAX 2

/* Points and index entries that an append holds before it writes them. */
#define SEGMENT_POINTS_BUFFERED 128

/* A file being written grows by doubling, from the first of these and by at most the second: few
 * extents for a busy partition, little waste for a quiet one. */
#define SEGMENT_ALLOCATE_BYTES_MIN (256 * KIB)
#define SEGMENT_ALLOCATE_BYTES_MAX (64 * MIB)

/* Segments that one removal takes. What is left waits for the next. */
#define SEGMENT_REMOVE_MAX 64

/* Segments that one group of a compaction joins: each is two open files. */
#define SEGMENT_COMPACT_INPUTS_MAX 16

/* Findings of an offline verification that are told one by one; all are counted. */
#define SEGMENT_FINDINGS_MAX 32

/* What compaction and searches read at once; more if a batch needs it. */
#define SEGMENT_READ_BYTES (1 * MIB)

/* The most rows of an epoch table: one per change of leadership that wrote something. */
#define SEGMENT_EPOCHS_MAX 65536

/* A topic's name, as in Kafka. */
#define TOPIC_NAME_BYTES_MAX 249

/* A log's name is "<topic>-<partition>", with its closing zero. */
#define LOG_NAME_BYTES_MAX (TOPIC_NAME_BYTES_MAX + 12)

/* The longest path that we build, with its closing zero. */
#define PATH_BYTES_MAX 1024

/* The longest path of a data folder: leaves room for a topic's name and a segment's. */
#define FOLDER_PATH_BYTES_MAX 640

/* The batches per producer and partition whose sequence numbers are remembered: Kafka's clients
 * need five, a native producer has at most this many in flight. */
#define PRODUCER_BATCHES_REMEMBERED 16

/* A producer that was idle for so long by the log's clock is forgotten: Kafka's
 * producer.id.expiration.ms. */
#define PRODUCER_EXPIRY_MS INT64_C(86400000)

/* Producers that are known of one log: most logs have a few, and of those that have thousands only
 * the longest idle is lost. Rows are half a KiB each and begin with the first of these. */
#define FOLD_PRODUCERS_FIRST 4
#define FOLD_PRODUCERS_MAX   4096

/* Steps of a log's fold that can be taken back, one a batch that is not committed: at first, at the
 * most, and what is kept when all is committed. Beyond the most a cut makes it fold anew. */
#define FOLD_UNDOS_FIRST 8U
#define FOLD_UNDOS_MAX   65536U
#define FOLD_UNDOS_KEPT  256U

/* A log's fold is saved after so many bytes of batches, which is what a start reads at most behind
 * it; a stop saves it after this share of them. What is read at once; and how soon a fold that
 * failed is tried again, and how often that time doubles: each try reads the log. */
#define FOLD_SAVE_BYTES      ((uint64_t)(16 * MIB))
#define FOLD_SAVE_STOP_SHARE 16
#define FOLD_READ_BYTES      ((size_t)(256 * KIB))
#define FOLD_RETRY_NS        UINT64_C(1000000000)
#define FOLD_RETRY_DOUBLINGS 10

/* The most operations in flight on one loop: the kernel's ring is sized by it. */
#define IO_OPS_MAX 4096

/* Threads that carry out one loop's operations in the posix backend: a few writes and reads at
 * once keep a disk busy, more only fight for it. */
#define IO_WORKERS_MAX 4

/* Threads for jobs: background work is bound by the disk, not by the number of cores. */
#define IO_JOB_THREADS_MAX 16

/* Letters that one mailbox can hold. */
#define IO_MAILBOX_LETTERS_MAX (1 << 20)

/* One journal file. 64 MiB rolls seldom and is zero-filled in a tenth of a second; the least leaves
 * room for a few flushes, so that tests roll often; positions inside a file are 32-bit. */
#define WAL_FILE_BYTES_DEFAULT (64 * MIB)
#define WAL_FILE_BYTES_MIN     (64 * KIB)
#define WAL_FILE_BYTES_MAX     (1 * GIB)

/* The first files of a new WAL start at this length and grow with the load (wal/grow.c). */
#define WAL_FILE_BYTES_INITIAL (1 * MIB)

/* Journal files for data. The default bounds replay and disk to 1 GiB; the most keeps their table
 * small. The least is one to write and one to free. */
#define WAL_FILES_DEFAULT 16
#define WAL_FILES_MIN     2
#define WAL_FILES_MAX     1024

/* Files beyond those, for entries of state: one may be left by a roll, the other takes the mark
 * that frees a file. */
#define WAL_FILES_RESERVED 2

/* Flushes in flight. Two keep a device busy while the next gathers. */
#define WAL_DEPTH_DEFAULT 2
#define WAL_DEPTH_MAX     16

/* Buffers that gather: those in flight, one that gathers, and some queued between. */
#define WAL_GATHER_DEFAULT 8
#define WAL_GATHER_MAX     64

/* A flush that reached this goes: past 1 MiB a device gains little from larger writes. */
#define WAL_FLUSH_BYTES_TARGET_DEFAULT (1 * MIB)

/* Entries gathered under the policy os are handed to the kernel past this many bytes. */
#define WAL_WRITTEN_BYTES_MAX (256 * KIB)

/* Entries of state in one flush, which the next one repeats. */
#define WAL_STATE_ENTRIES_MAX 64

/* A journal that was idle for this long gets an empty flush, so that its tail is covered. */
#define WAL_IDLE_MS_DEFAULT 10

/* The body of a checkpoint: a few hundred bytes for each of 100,000 partitions, and what replicas
 * have that is not committed. */
#define WAL_CHECKPOINT_BYTES_MAX (160 * MIB)

/* The pieces of the write cache: small for quiet partitions, doubling up to what makes a good
 * write, and half of a large page (io/io.h). */
#define CACHE_CHUNK_BYTES_MIN ((size_t)(16 * KIB))
#define CACHE_CHUNK_BYTES_MAX ((size_t)(1 * MIB))

/* What the large ones are cut from, and the largest for batches above CACHE_CHUNK_BYTES_MAX: of
 * those of little more than 1 MiB it holds seven, so that an eighth is lost and not a half. */
#define CACHE_ARENA_BYTES_MAX ((size_t)(8 * MIB))

/* A small cache is cut into so many pieces at least, so that one log does not take it all at once.
 */
#define CACHE_CHUNKS_MIN 8

/* Memory for a batch that fits no arena is a multiple of this, so that batches of about one size
 * find the memory of those before them. */
#define CACHE_CHUNK_LARGE_STEP_BYTES ((size_t)(64 * KIB))

/* Memory of large chunks kept for reuse, so that what is hot is not given back and touched anew. */
#define CACHE_FREE_BYTES_MAX ((uint64_t)(64 * MIB))

/* Appends of one shard that wait for the journal. Each is one batch; past it an append waits. */
#define SHARD_PENDING_MAX 65536

/* A log's unwritten bytes are written to its segment once they are worth one write; a single write
 * takes at most so many bytes, in at most so many pieces. */
#define FLUSH_BYTES_TARGET ((size_t)(1 * MIB))
#define FLUSH_BYTES_MAX    ((size_t)(8 * MIB))
#define FLUSH_PARTS_MAX    32

/* Such a write gives way to the journal until no append came for so long, or until so large a share
 * of the cache is unwritten. */
#define FLUSH_QUIET_NS        UINT64_C(5000000)
#define FLUSH_GIVES_WAY_SHARE 4

/* But what comes more slowly than this, a tenth of a fast disk, is no burst: nothing is won by
 * letting it gather, and appends would wait behind all of it at once. */
#define FLUSH_BURST_BYTES_PER_US 64

/* Pieces of background work of one shard at a time. */
#define SHARD_WORKS_MAX 8

/* Logs that a checkpoint looks at beyond the first that is behind, to keep all slots busy. */
#define CHECKPOINT_LOOK_AHEAD 64

/* Open segments of one shard, two files each: a thousand logs work under a limit of 256 files. */
#define SHARD_SEGMENT_HANDLES_MAX 64

/* An epoch is a round times this, plus the node that leads it. Epochs are signed 32-bit in Kafka's
 * batches, which leaves two million rounds: at an election a minute, four years of them. */
#define EPOCH_NODES         1024
#define EPOCH_NODE_EMBEDDED 1
#define EPOCH_ROUNDS_MAX    ((INT32_MAX / EPOCH_NODES) - 1)

/* A round further above the receiver's than this is refused: failed elections back off, so nobody
 * misses so many, and one wrong number must not use up the range. */
#define EPOCH_ROUNDS_AHEAD_MAX 65536

/* Voters of one configuration, the bound of every table by voter: nine survive the loss of four,
 * and each more only makes every commit slower. A joint configuration has two of them. Learners
 * catch up before a change; a change replaces no more than all voters. */
#define QUORUM_VOTERS_MAX         9
#define QUORUM_CONFIGURATIONS_MAX 2
#define QUORUM_MEMBERS_MAX        (QUORUM_CONFIGURATIONS_MAX * QUORUM_VOTERS_MAX)
#define QUORUM_LEARNERS_MAX       QUORUM_VOTERS_MAX

/* What a leader has on its way to one follower: so many messages, and batches of so many bytes, but
 * for the last one. */
#define REPLICA_FLIGHTS_MAX  16
#define REPLICA_WINDOW_BYTES ((uint64_t)(8 * MIB))

/* Who is behind is fed in pieces that hold up a disk for less than a millisecond. While appends
 * suffer, a shard rests after each, but no longer than leaves 32 MB/s; and however many share that,
 * each has its turn within a second. */
#define PACE_PIECE_BYTES ((size_t)(256 * KIB))
#define PACE_REST_NS_MAX UINT64_C(8000000)
#define PACE_WAIT_NS_MAX UINT64_C(1000000000)

/* A follower that lacks so much is far behind: what it is fed would push more out of the page cache
 * than others could use of it. */
#define FEED_FAR_BYTES (16 * MIB)

/* What is not committed can only be in memory and in the journal, and a checkpoint carries it on:
 * so much of all, as a share of the cache and at most, and of one log, as a share of that; a
 * follower's log so many times as much, or it could not take what its leader has. */
#define UNCOMMITTED_SHARE          2
#define UNCOMMITTED_LOG_SHARE      2
#define UNCOMMITTED_FOLLOWER_SLACK 2
#define UNCOMMITTED_BYTES_MAX      ((uint64_t)(32 * MIB))

/* But of batches without which nothing can be committed a follower takes what three leaders may
 * have left, itself among them: else each could wait for room that only the others' commits make.
 */
#define UNCOMMITTED_OLD_BYTES_MAX (3 * UNCOMMITTED_BYTES_MAX)
ASSERT_STATIC(3 * UNCOMMITTED_OLD_BYTES_MAX / 2 <= WAL_CHECKPOINT_BYTES_MAX,
              "it fits a checkpoint");

/* After such a silence of its leader a log's turn to be brought level is over. */
#define UNCOMMITTED_TURN_NS UINT64_C(1000000000)

/* So much larger than asked for a cache becomes for them. */
#define CACHE_GROWTH_BYTES_MAX (UNCOMMITTED_SHARE * UNCOMMITTED_OLD_BYTES_MAX)

/* The embedded log's defaults, and what its options may be. */
#define CACHE_BYTES_DEFAULT      ((uint64_t)(256 * MIB))
#define CACHE_BYTES_MIN          ((uint64_t)(64 * KIB))
#define BUFFER_TIME_MS_DEFAULT   1000
#define SYNC_INTERVAL_MS_DEFAULT 5

/* A replica syncs within this whatever its policy allows: its readers, a hand-over and a change of
 * members wait for it. */
#define REPLICA_SYNC_NS_MAX   UINT64_C(20000000)
#define SEGMENT_BYTES_DEFAULT ((uint64_t)(1 * GIB))
#define SEGMENT_BYTES_MIN     ((uint64_t)(4 * KIB))

/* Shards of an embedded store: each has a journal of some files and 30 MiB of buffers, and one
 * thread at a time turns them all. */
#define STORE_SHARDS_MAX 64

/* Operations in flight on an embedded store's loop. */
#define STORE_OPS_MAX 256

/* Records that gather in one batch: more makes better reading, less makes earlier sealing. */
#define GATHER_BYTES_MAX ((size_t)(64 * KIB))

/* Headers of one record, and what each takes beside its bytes: two varints of at most five bytes.
 */
#define RECORD_HEADERS_MAX           64
#define RECORD_HEADER_OVERHEAD_BYTES 10

/* What a reader asks a segment for at a time: little where it was just placed, and so many times
 * more with each read that goes on there, up to a bound. */
#define READ_BYTES_FIRST   ((size_t)(4 * KIB))
#define READ_BYTES_GROWTH  4
#define READ_BYTES_DEFAULT ((size_t)(1 * MIB))

/* While a store is at work its keeper looks in this often; who waits for room looks again this
 * often. */
#define KEEPER_NAP_NS UINT64_C(1000000)
#define ROOM_RETRY_NS UINT64_C(20000000)

/* On a full disk the close of a log waits this long for space. */
#define CLOSE_FULL_NS UINT64_C(1000000000)

/* Who waits for what another thread drives stays awake for so many turns of the scheduler, and no
 * longer than this, before it sleeps. */
#define DOZE_TURNS 16
#define DOZE_NS    UINT64_C(1000000)

/* An append that was started, and that nobody waits for, waits this long for others to share its
 * flush: of the order of the flush itself. */
#define SEAL_LINGER_NS UINT64_C(200000)

/* A wait longer than a year is a wait for ever. */
#define TIMEOUT_MS_MAX INT64_C(31536000000)

/* A stamp of the log's clock is renewed once it is this old; a wall clock that steps further than
 * this against the monotonic clock is held back. */
#define CLOCK_STAMP_MS    INT64_C(1000)
#define CLOCK_STEP_MS_MAX INT64_C(3600000)

/* Memory for the keys of one compaction, the least and the most; and how much of its input one
 * step takes. */
#define COMPACT_MAP_BYTES_MIN ((uint64_t)(4 * KIB))
#define COMPACT_MAP_BYTES     ((uint64_t)(32 * MIB))
#define COMPACT_STEP_BYTES    ((uint64_t)(8 * MIB))

/* How long a deleted log can be restored in an embedded store; how soon a clearing that has to wait
 * for a checkpoint is looked at again, and one that failed. */
#define DELETE_GRACE_MS_DEFAULT UINT64_C(3600000)
#define DELETED_LOOK_NS         UINT64_C(1000000000)
#define DELETED_RETRY_NS        UINT64_C(60000000000)

/* How often a shard's notes are written while they have something to say; with deleted logs alone,
 * a share of their grace if that is longer. And the deleted logs in them: what is behind waits anew
 * after each start. */
#define NOTES_WAIT_NS     UINT64_C(60000000000)
#define NOTES_GRACE_SHARE 64
#define NOTES_ROWS_MAX    65536

/* What a scrub reads at once: enough for one read of the disk to pay, so little that nobody waits
 * for it; what a step costs at least, since opening files is no less work than reading some; how
 * long after the start the first pass begins; and how long a step waits if others need the disk. */
#define SCRUB_STEP_BYTES     ((size_t)(256 * KIB))
#define SCRUB_COST_BYTES_MIN ((uint64_t)(16 * KIB))
#define SCRUB_FIRST_NS       UINT64_C(60000000000)
#define SCRUB_YIELD_NS       UINT64_C(100000000)

/* The embedded log's scrub: a hundredth of what a slow disk gives, and a pass a week. The least
 * rate bounds how long a step is paid for. */
#define SCRUB_BYTES_PER_S_DEFAULT ((uint64_t)(4 * MIB))
#define SCRUB_BYTES_PER_S_MIN     ((uint64_t)(1 * KIB))
#define SCRUB_BYTES_PER_S_MAX     ((uint64_t)(1024 * GIB))
#define SCRUB_INTERVAL_MS_DEFAULT UINT64_C(604800000)

/* How often log starts are looked at, at the most; and at the least, while something waits for a
 * time: the wall clock may be set forward meanwhile. */
#define RETENTION_LOOK_NS     UINT64_C(1000000000)
#define RETENTION_LOOK_MAX_NS UINT64_C(60000000000)

/* A look takes a microsecond a log, which would be most of what thousands of idle ones cost: with
 * each so many logs of a shard it comes one interval later, up to so many intervals. */
#define RETENTION_LOGS_A_LOOK    256U
#define RETENTION_LOOKS_LEFT_MAX 3U

/* How soon a write that met a full disk is tried again. */
#define DISK_FULL_RETRY_NS UINT64_C(100000000)

/* Journals of one data folder: no machine of today has more cores to give. */
#define FOLDER_SHARDS_MAX 1024

/* Partitions of one shard. */
#define SHARD_PARTITIONS_MAX 65536

/* Chains of the tables in which a shard finds its logs: short ones for the thousands that are
 * usual. */
#define SHARD_LOG_CHAINS 4096

/* Logs that a start opens at once: enough to keep the pool's threads busy while one waits. */
#define SHARD_OPENINGS_MAX 16

/* -- Keys and values -- */

/* The longest key of a table. */
#define KV_KEY_BYTES_MAX ((size_t)(64 * KIB))

/* Chains of a map, each with a quarter of the entries of the one below: enough for 16 million. */
#define KV_LEVELS_MAX 12

/* What a table may have in memory unless it is told otherwise: some seven million keys of 16 bytes
 * with 100 bytes each. */
#define KV_TABLE_BYTES_DEFAULT ((uint64_t)(1024 * MIB))

/* What a table takes memory by: a unit holds places of one size, or a part of its index. From a
 * quarter of an eighth of it on a place is an allocation of its own. */
#define KV_UNIT_BYTES      ((size_t)(64 * KIB))
#define KV_PLACE_BYTES_MAX ((size_t)(8 * KIB))

/* What a full table may take beyond its limit for what makes room: marks of deleted keys. */
#define KV_POOL_URGENT_BYTES ((uint64_t)(1 * MIB))

/* Seats of readers of one table, two a reader, each with a line of the processor's cache. */
#define KV_READERS_MAX 512

/* How often a table's memory of what was replaced is looked through for what no reader can see any
 * more: after so many pieces, or bytes. */
#define KV_RETIRED_ROUND 64
#define KV_RETIRED_BYTES ((uint64_t)(64 * KIB))

/* The parts of a point index, as a power of two: some 300 million keys. */
#define KV_INDEX_DEPTH_MAX 16

/* Nodes from the root of an ordered index to a leaf: with a third of 62 rows in use each, far more
 * than a machine holds. And what one change of it retires: those, and a key that parted two. */
#define KV_ORDER_LEVELS_MAX  8
#define KV_ORDER_RETIRED_MAX (KV_ORDER_LEVELS_MAX + 1)

/* A saved table is written by blocks, which are checked one by one, and synced by pieces: the
 * journal beside it waits for one of them at the most. */
#define KV_SAVED_BLOCK_BYTES ((size_t)(1 * MIB))
#define KV_SAVED_SYNC_BYTES  ((int64_t)(16 * MIB))

/* A table is saved when its log has grown by so much since the last time, and by as much as the
 * table was then; when it is closed, from a share of that on. */
#define KV_SAVE_BYTES       ((uint64_t)(64 * MIB))
#define KV_SAVE_CLOSE_SHARE 4

/* Values over their time that one write deletes at most; and how often a full table looks on before
 * it says that it is full: some thousand keys. */
#define KV_SWEEP_MAX  16
#define KV_SWEEP_FULL 1024

/* Pages of a table that is a cache: so many, if a page is not above a large one of the machine; one
 * and two pages are kept free. What one write looks at to make room, and how often a value stays
 * that was asked for, at most: more than three made no difference to what is found. And how many
 * milliseconds a write waits for readers that hold what was let go of. */
#define KV_PAGES_SHARE     32
#define KV_CACHE_LOOKS_MAX 64
#define KV_CACHE_WAITS_MAX 1000
#define KV_USES_MAX        3

/* What a transaction may read and write, in bytes of keys and values: its writes are one batch. And
 * how often one is tried that is always late. */
#define KV_TXN_BYTES_MAX ((uint64_t)(2 * BATCH_BYTES_MAX))
#define KV_TXN_TRIES_MAX 1000

/* Indexes of a table by what is in its values. How much of a text they look at; and what the key of
 * such an index takes in front of the table's, since zeros take two bytes. */
#define KV_FIELDS_MAX      8
#define KV_TEXT_BYTES_MAX  ((size_t)(1 * KIB))
#define KV_FIELD_BYTES_MAX ((size_t)(2 * KV_TEXT_BYTES_MAX + 2))

/* Keys that are looked up together, so that their waits for memory overlap: more than a processor
 * of today has misses under way gains nothing. */
#define KV_GROUP 16

/* -- Clusters -- */

/* Partitions of one topic, so that all fit into one batch of the metadata log; topics that are
 * there or can be restored; and partitions of all: what placement and the metadata's memory were
 * measured with. */
#define TOPIC_PARTITIONS_MAX   10000
#define CLUSTER_TOPICS_MAX     50000
#define CLUSTER_PARTITIONS_MAX 100000

/* What the metadata of a cluster may take in memory: some 300 bytes a partition, and to spare. */
#define CLUSTER_META_BYTES_MAX ((uint64_t)(256 * MIB))

/* The longest address ("host:port": a name of 253 letters, a port) and name of a cluster or a rack.
 */
#define ADDRESS_BYTES_MAX      259
#define CLUSTER_NAME_BYTES_MAX 63

/* One decision about the metadata: one batch. */
#define CLUSTER_DECISION_BYTES_MAX ((size_t)(4 * MIB))

/* Results of requests that are kept for a retry: the newest. */
#define CLUSTER_REQUESTS_MAX 4096

/* A segment of the metadata log. It is compacted, and files go as a whole: so much more than what
 * counts lies on the disk. */
#define METADATA_SEGMENT_BYTES ((uint64_t)(16 * MIB))

/* How long it is known that a topic was there, after its grace time: a node that was away for less
 * still learns that it may remove what it holds. */
#define CLUSTER_GONE_MS  INT64_C(2592000000)
#define CLUSTER_GONE_MAX 50000

/* With how many others a node shares partitions at least, and how many groups are told apart at
 * once: 1,000 nodes with that width make some 2,000 of three. */
#define PLACEMENT_SCATTER_WIDTH_DEFAULT 10
#define PLACEMENT_GROUPS_MAX            16384

/* Changes of the metadata that are remembered one by one; who is further behind looks at all. */
#define CLUSTER_CHANGES_MAX 16384

/* -- Connections -- */

/* All buffers of frames that one transport holds, received and to be sent: some seconds' worth of a
 * fast network. What arrived may have this share of it, in quarters, so that answers find some. */
#define TRANSPORT_BUFFER_BYTES_DEFAULT ((uint64_t)(256 * MIB))
#define TRANSPORT_RECEIVED_QUARTERS    3

/* What of it is kept for reuse while nobody holds it: a quiet node is to be small again. */
#define TRANSPORT_KEPT_BYTES_MAX ((uint64_t)(8 * MIB))

/* A greeting, which anybody may send, is short. */
#define TRANSPORT_GREETING_BYTES_MAX ((uint32_t)(64 * KIB))

/* What arrived on one connection and is not worked off, and what waits to be sent on it: two of the
 * largest frames. Each priority above the lowest may go over by so large a share. */
#define TRANSPORT_WINDOW_BYTES_DEFAULT  ((uint64_t)(2 * BATCH_BYTES_MAX))
#define TRANSPORT_PENDING_BYTES_DEFAULT ((uint64_t)(2 * BATCH_BYTES_MAX))
#define TRANSPORT_PENDING_SHARE         8

/* Frames that wait to be sent on one connection, by priority: their table is half a MiB then. */
#define TRANSPORT_PENDING_FRAMES_MAX 65536

/* Connections that others opened, of peers and of clients each, and that we did: a number of a
 * connection has 16 bits for its place. */
#define TRANSPORT_CONNECTIONS_DEFAULT 1024
#define TRANSPORT_CONNECTIONS_MAX     16384
#define TRANSPORT_OWN_MAX             4096

/* Silence after which a connection is taken for dead; who has nothing to say sends so many beats
 * meanwhile. */
#define TRANSPORT_IDLE_MS_DEFAULT 5000
#define TRANSPORT_BEATS           4

/* A peer that cannot be reached is tried again after the first of these, then after twice as long,
 * up to the second, or once it has reached us; an attempt takes no longer than the third. */
#define TRANSPORT_RETRY_MS_MIN_DEFAULT 20
#define TRANSPORT_RETRY_MS_MAX_DEFAULT 1000
#define TRANSPORT_DIAL_MS_MAX          3000

/* How long a connection that is to be closed may take to send what waits. */
#define TRANSPORT_ENDING_MS 1000

/* What one read of a connection brings: little for a quiet one, whose buffer is its own. */
#define TRANSPORT_READ_BYTES_QUIET ((size_t)(4 * KIB))
#define TRANSPORT_READ_BYTES       ((size_t)(64 * KIB))

/* What is handed to the kernel at once, and frames so small that copying them together costs less
 * than naming each. */
#define TRANSPORT_WRITE_BYTES  ((size_t)(256 * KIB))
#define TRANSPORT_GATHER_BYTES ((size_t)(32 * KIB))
#define TRANSPORT_SMALL_BYTES  ((size_t)(2 * KIB))

/* Sockets that the poller hears of at once. */
#define POLLER_EVENTS_MAX 64

/* Writes that a sending thread carries out in one go, its own and others', before one of
 * the carrier's threads goes on. */
#define TRANSPORT_WRITES_MAX 16

/* -- Groups of consumers -- */

/* Names of groups, as in Kafka; what a group writes beside an offset; and partitions that one group
 * reads, so that all of its offsets can be taken back in one batch, which has this room. */
#define GROUP_NAME_BYTES_MAX       255
#define OFFSETS_METADATA_BYTES_MAX 4096
#define OFFSETS_GROUP_ROWS_MAX     16384
#define OFFSETS_BATCH_BYTES_MAX    ((size_t)(8 * MIB))

/* Offsets that one partition of `__offsets` keeps: some 200 bytes each. */
#define OFFSETS_BYTES_MAX ((uint64_t)(64 * MIB))

/* Partitions of `__offsets`: groups that share one have one coordinator. */
#define OFFSETS_PARTITIONS 16

/* A group, which is written as one record: its members, and all that they say and are given. */
#define GROUP_MEMBERS_MAX 1024
#define GROUP_BYTES_MAX   ((size_t)(1 * MIB))

/* How long a member may be silent, as in Kafka; and how long others may wait for it. */
#define GROUP_SESSION_MS_MIN   1000
#define GROUP_SESSION_MS_MAX   1800000
#define GROUP_REBALANCE_MS_MAX 3600000

/* How long a group that was empty waits for more members, so that those that start together share
 * out once; and how late a time-out of a member may be. */
#define GROUP_DELAY_NS UINT64_C(200000000)
#define GROUP_LOOK_NS  UINT64_C(50000000)

/* A group that committed nothing for so long, and has no members, is forgotten; how often the
 * coordinator looks for one. */
#define GROUP_IDLE_MS  INT64_C(604800000)
#define GROUP_CHORE_NS UINT64_C(10000000000)

/* How long commits may wait for what is under way, so that a group can be forgotten. */
#define GROUP_REST_NS UINT64_C(1000000000)

/* Groups of one partition of `__offsets` whose records are being committed at once; how long a
 * request may wait for its coordinator to be ready, and to have committed. */
#define GROUP_SAVES_MAX 64
#define GROUP_ANSWER_NS UINT64_C(5000000000)

/* -- Configuration -- */

/* A configuration file, its values (a list and its elements count each), how deep they are nested,
 * and the letters of a number (cJSON reads 63): far above what all keys need, far below what could
 * hold up a start. */
#define CONFIG_FILE_BYTES_MAX   ((size_t)(64 * KIB))
#define CONFIG_VALUES_MAX       1024
#define CONFIG_DEPTH_MAX        8
#define CONFIG_NUMBER_BYTES_MAX 32

/* The longest path of a key; a text and a list of texts as values. */
#define CONFIG_PATH_BYTES_MAX 128
#define CONFIG_TEXT_BYTES_MAX 256
#define CONFIG_TEXTS_MAX      8

/* Nodes that form a cluster together; more join later. */
#define CONFIG_NODES_MAX 16

/* Where a node listens by default, and how far apart the nodes of one machine are. Kafka's clients
 * will have 9092, its own port. */
#define PORT_CLIENTS 9192
#define PORT_PEERS   9193
#define PORT_HTTP    9194
#define PORT_STEP    10

/* A follower that misses so many heartbeats one after the other may stand for election. */
#define HEARTBEATS_A_TIMEOUT 3

/* When a silent leader is replaced: short enough that nobody calls it an outage, long enough that a
 * busy machine is not taken for a dead one. */
#define ELECTION_TIMEOUT_MS_DEFAULT 250
#define ELECTION_TIMEOUT_MS_MIN     20
#define ELECTION_TIMEOUT_MS_MAX     60000
#define HEARTBEAT_MS_DEFAULT        50

/* Frames in memory: seconds' worth of a fast network. The least holds a few of the largest. And the
 * clients that are connected at once. */
#define NETWORK_BYTES_DEFAULT ((uint64_t)(256 * MIB))
#define NETWORK_BYTES_MIN     ((uint64_t)(96 * MIB))
#define CONNECTIONS_DEFAULT   1024
#define CONNECTIONS_MAX       16384

/* Problems of one configuration that are told one by one, all are counted; their text; and the
 * letters of what was found that they repeat. */
#define CONFIG_PROBLEMS_MAX      32
#define CONFIG_PROBLEM_BYTES_MAX 512
#define CONFIG_SHOWN_BYTES_MAX   48

/* Replicas of one partition; and those of a larger cluster that asks for nothing else: the loss of
 * one is survived while another is restarted. */
#define REPLICATION_FACTOR_MAX   7
#define REPLICATION_FACTOR_USUAL 3

/* -- Messages between nodes, and with clients -- */

/* The fields of one message: a full beat, or the metadata of a hundred thousand partitions. A frame
 * is that, and batches: as many as one write holds, or a single large one. */
#define FRAME_FIELDS_BYTES_MAX ((uint32_t)(8 * MIB))
#define FRAME_BYTES_MAX        ((uint32_t)(BATCH_BYTES_MAX + FRAME_FIELDS_BYTES_MAX + 4 * KIB))

/* Texts in messages: a name that people gave, host:port with the longest name DNS has, a sentence,
 * what a group keeps beside an offset, a node's status as JSON. */
#define WIRE_NAME_BYTES_MAX     256
#define WIRE_ADDRESS_BYTES_MAX  264
#define WIRE_MESSAGE_BYTES_MAX  512
#define WIRE_METADATA_BYTES_MAX 4096
#define WIRE_STATUS_BYTES_MAX   (1 << 20)

/* Rows in messages. A beat with more goes out in parts; so does what is asked of a group. */
#define WIRE_NODES_MAX      (EPOCH_NODES - 1)
#define WIRE_REPLICAS_MAX   (2 * QUORUM_VOTERS_MAX)
#define WIRE_TOPICS_MAX     65536
#define WIRE_PARTITIONS_MAX 65536
#define WIRE_BEAT_ROWS_MAX  65536
#define WIRE_OFFSETS_MAX    16384

/* Members of groups: what one says or is given, how many there are, their protocols, and groups in
 * one answer. */
#define WIRE_GROUP_BYTES_MAX (256 * KIB)
#define WIRE_MEMBERS_MAX     GROUP_MEMBERS_MAX
#define WIRE_PROTOCOLS_MAX   16
#define WIRE_GROUPS_MAX      4096

/* -- The server -- */

/* How often a shard shows its numbers: often enough for a page that moves, a thousandth of its
 * time. With each so many partitions, whose rows are copied, it takes one such interval longer. */
#define BOARD_INTERVAL_MS            UINT64_C(200)
#define BOARD_PARTITIONS_AN_INTERVAL 128U

/* One sentence on what a node waits for. */
#define BOARD_WAITING_BYTES_MAX 128

/* The longest line of the server's log: an error's message and what it is about. Lines that wait to
 * be written: a second's worth of all that goes wrong at once. Events that are counted apart, and
 * how many lines a second of each are written. */
#define LOGGER_LINE_BYTES_MAX 2048
#define LOGGER_LINES_MAX      512U
#define LOGGER_EVENTS_MAX     128U
#define LOGGER_LINES_A_SECOND 20U

/* Frames of peers, and of clients, that wait for a shard to take them; and notes between the shards
 * of a node. A few milliseconds' worth of a busy one: who finds no room waits better elsewhere. */
#define WORKER_LETTERS_MAX 16384
#define WORKER_NOTES_MAX   4096

/* Threads of a node for jobs: segments read and written, files made. They wait for the disk. */
#define SERVER_JOB_THREADS 4

/* Browsers, scrapers and probes that look at a node at once, and the memory of each: the request's
 * head, since there is no body. */
#define HTTP_CONNECTIONS_MAX      32
#define HTTP_CONNECTION_BYTES_MAX (32 * KIB)

/* The first try for one page, and all pages together that are on their way: the metrics of 10,000
 * partitions take 8 MiB. */
#define HTTP_PAGE_BYTES_MIN  ((size_t)(32 * KIB))
#define HTTP_PAGES_BYTES_MAX ((size_t)(32 * MIB))

/* -- Nodes -- */

/* Nodes that form a cluster together. */
#define CLUSTER_SEATS_MAX 16

/* Voters of the metadata log: five survive two; other nodes learn. */
#define METADATA_VOTERS_MAX 5

/* Requests of clients that one station has under way, whatever their bytes. */
#define REQUESTS_MAX 65536

/* How long one request may wait at a node, whatever it asks for: a client that is gone gives its
 * places back then. */
#define REQUEST_MS_MAX 60000

/* Letters of a replica that wait for room in its log; what comes behind is lost, and sent again. */
#define LETTERS_HELD_MAX 64

/* What one fetch is given, but for a single batch that is larger. */
#define FETCH_BYTES_MAX ((size_t)(8 * MIB))

/* How long a fetch may ask others whether what is committed here is new enough. */
#define FETCH_LEVEL_NS UINT64_C(5000000000)

/* After which time a log of the cluster's own that could not be read is tried again. */
#define FEED_RETRY_NS UINT64_C(1000000000)

/* Rows of one decoded message. */
#define STATION_SCRATCH_BYTES ((size_t)(4 * MIB))
#define STATION_ROWS_BYTES    ((size_t)(2 * MIB))

/* Replicas that one answer of a station about itself tells of: a millisecond or two of its time. */
#define STATUS_ROWS_MAX 1000

/* How soon a station looks again for what no event tells of. */
#define STATION_LOOK_NS UINT64_C(10000000)

/* The longest silence of a node that is borne, in time-outs of elections, however slow it was. */
#define BEATS_PATIENCE 3

/* Who leads what, as the catalogue keeps it. */
#define OFFICE_LEADS_BYTES_MAX ((uint64_t)(32 * MIB))

/* -- Clients -- */

/* Calls that one client has under way; nodes that it knows, and those that it was told to begin
 * with; and its frames: a few of the largest. */
#define CLIENT_CALLS_MAX            4096
#define CLIENT_NODES_MAX            (EPOCH_NODES + CONFIG_NODES_MAX)
#define CLIENT_MEMORY_BYTES_DEFAULT ((uint64_t)(96 * MIB))

/* What readers have fetched by one connection has this part of a client's memory: four nodes
 * together leave room for other answers. */
#define CLIENT_WINDOW_PARTS 6

/* How long a call may take, and an attempt to connect; how soon the next attempt comes, and at the
 * latest 32 times that. */
#define CLIENT_TIMEOUT_MS_DEFAULT 30000
#define CLIENT_CONNECT_MS_MAX     1000
#define CLIENT_RETRY_NS_MIN       UINT64_C(20000000)

/* After such a silence a request that bears it is sent again; nodes are asked to answer before. */
#define CLIENT_PATIENCE_NS   UINT64_C(10000000000)
#define CLIENT_ANSWER_MS_MAX 8000

/* A node that says nothing for so long, though it was asked, may be frozen or cut off: others are
 * asked who leads. Longer than a node waits for records at the end of a log. */
#define CLIENT_DOUBT_NS UINT64_C(1500000000)

/* How soon a call is looked at again: whose connection is full, that waits for one, that was
 * refused for now (at the latest 64 times that). */
#define CLIENT_BUSY_NS  UINT64_C(1000000)
#define CLIENT_LOOK_NS  UINT64_C(20000000)
#define CLIENT_AGAIN_NS UINT64_C(2000000)

/* While calls come and go, their time is looked after this often: not at each of them. */
#define CLIENT_REST_NS UINT64_C(1000000000)

/* What a reader asks for at a time, and how long it lets a node wait for more. */
#define CLIENT_FETCH_BYTES_DEFAULT ((uint32_t)(1 * MIB))
#define CLIENT_FETCH_WAIT_MS       1000

/* Members of groups: after which silence others get what one has, and how long it may take from one
 * step to the next. They say that they live three times in the first, and at least this often. A
 * step may take so much longer than it was given while nobody coordinates their group. */
#define CLIENT_SESSION_MS_DEFAULT   10000
#define CLIENT_REBALANCE_MS_DEFAULT 60000
#define CLIENT_HEARTBEAT_MS_MAX     3000
#define CLIENT_STEP_MS_MORE         2000

/* Topics that one member reads, and all members of a group together. */
#define CLIENT_GROUP_TOPICS_MAX 1024

/* Who looks at a group waits so long for the controller, and for where partitions end: one without
 * a leader does not say. */
#define CLIENT_LOOK_MS_MAX 3000

/* How often it is looked whether another node leads, and asked again if it does not: the leader has
 * given up by then. */
#define CLIENT_LEAD_LOOK_NS  50000000
#define CLIENT_LEAD_AGAIN_NS UINT64_C(2000000000)

/* How long a partition that a node knows nothing of may be in the making; how often nodes are asked
 * where things are. */
#define CLIENT_MISSING_NS UINT64_C(3000000000)
#define CLIENT_REFRESH_NS UINT64_C(50000000)

/* How often it is asked whether a topic has got more partitions. */
#define CLIENT_TOPICS_NS UINT64_C(30000000000)

/* Connections that a program may have to each node: each costs both sides buffers and a place. */
#define CLIENT_CONNECTIONS_MAX 64

/* A producer: how long a record waits for others; a batch, and how many of them are under way to
 * one partition, as Kafka's clients have it; what all of its batches hold. */
#define PRODUCER_LINGER_MS_DEFAULT     1
#define PRODUCER_BATCH_BYTES_DEFAULT   ((uint32_t)(64 * KIB))
#define PRODUCER_BATCH_RECORDS_DEFAULT 10000
#define PRODUCER_BATCHES_MAX_DEFAULT   5
#define PRODUCER_MEMORY_BYTES_DEFAULT  ((uint64_t)(32 * MIB))

/* How soon a producer looks again for memory that others than itself have to free. */
#define PRODUCER_ROOM_NS UINT64_C(2000000)

/* Records that a consumer hands out at once: each takes a row for its view. */
#define CONSUMER_RECORDS_DEFAULT 500
#define CONSUMER_RECORDS_MAX     100000

/* A consumer in a group: how often it looks whether partitions change hands, and how long it waits
 * for that at a time; how often it keeps how far it has read, as Kafka's do. */
#define CONSUMER_GROUP_NS          UINT64_C(100000000)
#define CONSUMER_STEP_MS_MAX       100
#define CONSUMER_COMMIT_MS_DEFAULT 5000

/* How long polls wait until it is kept how far partitions were read that change hands, beyond their
 * own time: whoever reads on without that reads some again. */
#define CONSUMER_KEEP_MS_MAX 3000

ASSERT_STATIC(BLOCK_BYTES % SECTOR_BYTES == 0, "a block is a whole number of sectors");
ASSERT_STATIC(STORE_SHARDS_MAX <= FOLDER_SHARDS_MAX, "what a store has, its folder may have");
ASSERT_STATIC(BATCH_BYTES_MAX <= SEGMENT_BYTES_MAX, "every batch fits into some segment");
ASSERT_STATIC(REPLICATION_FACTOR_MAX <= QUORUM_VOTERS_MAX, "what a topic may ask for can vote");

#endif /* BASE_LIMITS_H */
