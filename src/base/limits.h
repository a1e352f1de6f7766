/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits that several modules share, with the reasons for their values. A module keeps its
 * own limits and tuning constants in MODULE/MODULE_limits.h.
 */
#pragma once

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

/* Maximum segment size, because file positions are unsigned 32-bit numbers. A topic may also be
 * configured with exactly 4 GiB, which is treated as SEGMENT_BYTES_MAX. */
#define SEGMENT_BYTES_MAX         (4 * GIB - 1)
#define SEGMENT_BYTES_SETTING_MAX (4 * GIB)

/* Same as Kafka's limit. */
#define TOPIC_NAME_BYTES_MAX 249

/* A log name is "<topic>-<partition>". Includes the terminating NUL. */
#define LOG_NAME_BYTES_MAX (TOPIC_NAME_BYTES_MAX + 12)

/* Includes the terminating NUL. */
#define PATH_BYTES_MAX 1024

/* Maximum data directory path, leaving space for the topic and segment names. */
#define DIR_PATH_BYTES_MAX 640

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

/* Number of WAL files. The default bounds replay and disk use to 1 GiB. The minimum is one file to
 * write and one to recycle. */
#define WAL_FILES_DEFAULT 16
#define WAL_FILES_MIN     2
#define WAL_FILES_MAX     1024

/* Maximum checkpoint size: a few hundred bytes for each of 100,000 partitions, plus uncommitted
 * batches. */
#define WAL_CHECKPOINT_BYTES_MAX (160 * MIB)

/* epoch = round * EPOCH_NODES + leader's node id. Kafka batches store epochs as signed 32-bit,
 * which allows eight million rounds: almost 16 years at one election per minute. Embedded stores of
 * version 0.3.0 used 1024, and their epochs are valid only with a divisor of that. */
#define EPOCH_NODES         256
#define EPOCH_NODE_EMBEDDED 1
#define EPOCH_ROUNDS_MAX    ((INT32_MAX / EPOCH_NODES) - 1)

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

/* Headers per record, and the encoding overhead of each: two varints of up to five bytes. */
#define RECORD_HEADERS_MAX           64
#define RECORD_HEADER_OVERHEAD_BYTES 10

/* Timeouts longer than a year are treated as infinite. */
#define TIMEOUT_MS_MAX INT64_C(31536000000)

/* Shards per data directory; more than any current machine has cores. */
#define DIR_SHARDS_MAX 1024

#define KV_KEY_BYTES_MAX ((size_t)(64 * KIB))

/* A table has at most KV_FIELDS_MAX secondary indexes. Only the first KV_TEXT_BYTES_MAX bytes of a
 * string are indexed. In an index key, each zero byte is escaped as two bytes, so the string can
 * grow to KV_FIELD_BYTES_MAX. */
#define KV_FIELDS_MAX      8
#define KV_TEXT_BYTES_MAX  ((size_t)(1 * KIB))
#define KV_FIELD_BYTES_MAX ((size_t)(2 * KV_TEXT_BYTES_MAX + 2))

/* Maximum partitions per topic (they must fit in one metadata batch), topics per cluster (including
 * deleted ones that can be restored), and partitions per cluster. Replica placement and metadata
 * memory were measured at these limits. */
#define TOPIC_PARTITIONS_MAX   10000
#define CLUSTER_TOPICS_MAX     50000
#define CLUSTER_PARTITIONS_MAX 100000

/* Maximum number of a topic's settings (such as retention.ms) that one request can name. */
#define TOPIC_CONFIG_CHANGES_MAX 256

/* Maximum length of a "host:port" address (a 253-byte DNS name), and of a cluster or rack name. */
#define ADDRESS_BYTES_MAX      259
#define CLUSTER_NAME_BYTES_MAX 63

/* A node's named Kafka listeners: their number, and the total length of their names and advertised
 * addresses, which share one metadata record. */
#define LISTENERS_MAX       7
#define LISTENERS_BYTES_MAX 900

/* The reconnect delay grows exponentially from the minimum to the maximum, and ends early if the
 * peer connects to this node. TRANSPORT_DIAL_MS_MAX is the timeout of one connection attempt. */
#define TRANSPORT_RETRY_MS_MIN_DEFAULT 20
#define TRANSPORT_RETRY_MS_MAX_DEFAULT 1000
#define TRANSPORT_DIAL_MS_MAX          3000

/* Limits on a group's name, a committed offset's metadata (as in Kafka), and partitions per group.
 * A batch in `__offsets` must be able to hold one tombstone for each offset of a group. */
#define GROUP_NAME_BYTES_MAX       255
#define OFFSETS_METADATA_BYTES_MAX 4096
#define OFFSETS_GROUP_ROWS_MAX     16384
#define OFFSETS_BATCH_BYTES_MAX    ((size_t)(8 * MIB))

/* Maximum members per group, and maximum size of the record that stores all their subscriptions and
 * assignments. The size is four times Kafka's 1 MiB: Kafka stores one subscription per member,
 * while Pyralog stores one per assignor that a member supports, and clients list up to four. */
#define GROUP_MEMBERS_MAX 1024
#define GROUP_BYTES_MAX   (4 * MIB)

/* Maximum length of a group member's ids and assignor names, and maximum assignors per member. */
#define GROUP_ID_BYTES_MAX  256
#define GROUP_PROTOCOLS_MAX 16

/* The default bounds on a member's session timeout, and the lowest that can be configured. The last
 * is the bound on its rebalance timeout, which Kafka's consumers set to max.poll.interval.ms. */
#define GROUP_SESSION_MS_MIN    1000
#define GROUP_SESSION_MS_MAX    1800000
#define GROUP_SESSION_MS_LOWEST 100
#define GROUP_REBALANCE_MS_MAX  INT32_MAX

/* Nodes in a cluster. Allocate per-node state by the actual count, not by this limit. */
#define CONFIG_NODES_MAX (EPOCH_NODES - 1)

/* Default ports. Each further node on the same machine adds PORT_STEP to them. */
#define PORT_KAFKA   9092
#define PORT_CLIENTS 9192
#define PORT_PEERS   9193
#define PORT_HTTP    9194
#define PORT_STEP    10

/* Replication factor: the maximum allowed, and the default used with three or more nodes. */
#define REPLICATION_FACTOR_MAX     7
#define REPLICATION_FACTOR_DEFAULT 3

/* Maximum size of a message's fields, and of a whole frame, which may also carry record batches. A
 * metadata response for the maximum number of topics and partitions fits if topic names average 150
 * bytes or less. */
#define FRAME_FIELDS_BYTES_MAX ((uint32_t)(24 * MIB))
#define FRAME_BYTES_MAX        ((uint32_t)(FRAME_FIELDS_BYTES_MAX + 4 * KIB))

/* How often a shard publishes its statistics, which takes about 0.1% of its time. The period grows
 * by STATS_INTERVAL_MS for every 128 partitions. */
#define STATS_INTERVAL_MS             UINT64_C(200)
#define STATS_PARTITIONS_PER_INTERVAL 128U

/* Length of the status text that says what a node is waiting for. */
#define STATS_WAITING_BYTES_MAX 128

/* Voters of the metadata log. Five tolerate two failures. */
#define METADATA_VOTERS_MAX 5

static_assert(BLOCK_BYTES % SECTOR_BYTES == 0, "a block is a whole number of sectors");
static_assert(STORE_SHARDS_MAX <= DIR_SHARDS_MAX,
              "a data directory can hold all shards of a store");
static_assert(BATCH_BYTES_MAX <= SEGMENT_BYTES_MAX, "every batch fits into some segment");
static_assert(REPLICATION_FACTOR_MAX <= QUORUM_VOTERS_MAX,
              "every replica of a topic can be a voter");
