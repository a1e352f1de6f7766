/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All system limits and tuning constants, with the reasons for their values.
 *
 * Every bound on a queue, buffer, file or request is defined here, or in limits_storage.h.
 */
#ifndef BASE_LIMITS_H
#define BASE_LIMITS_H

#include "base/limits_storage.h"

/* -- Clusters -- */

/* Maximum partitions per topic (they must fit in one metadata batch), topics per cluster (including
 * deleted ones that can be restored), and partitions per cluster. Replica placement and metadata
 * memory were measured at these limits. */
#define TOPIC_PARTITIONS_MAX   10000
#define CLUSTER_TOPICS_MAX     50000
#define CLUSTER_PARTITIONS_MAX 100000

/* Maximum total size of the configuration values that are set on one topic. Setting all of Kafka's
 * configurations to their defaults takes about half of this. */
#define TOPIC_OVERRIDES_BYTES_MAX 512

/* Maximum number of a topic's settings (such as retention.ms) that one request can name. */
#define TOPIC_CONFIG_CHANGES_MAX 256

/* Memory limit for cluster metadata, which needs about 300 bytes per partition. */
#define CLUSTER_META_BYTES_MAX ((uint64_t)(256 * MIB))

/* Maximum length of a "host:port" address (a 253-byte DNS name), and of a cluster or rack name. */
#define ADDRESS_BYTES_MAX      259
#define CLUSTER_NAME_BYTES_MAX 63

/* Maximum size of one metadata change, which is written as a single batch. */
#define CLUSTER_DECISION_BYTES_MAX ((size_t)(4 * MIB))

/* Most recent controller request results that are kept to deduplicate retries. */
#define CLUSTER_REQUESTS_MAX 4096

/* Segment size of the metadata log. Compaction deletes whole segments, so up to this much obsolete
 * data stays on disk. */
#define METADATA_SEGMENT_BYTES ((uint64_t)(16 * MIB))

/* How long a deleted topic's tombstone is kept after its grace period, so that a node that was down
 * learns to delete its replicas. */
#define CLUSTER_TOMBSTONE_MS   INT64_C(2592000000)
#define CLUSTER_TOMBSTONES_MAX 50000

/* The scatter width is the minimum number of other nodes that a node shares partitions with.
 * PLACEMENT_GROUPS_MAX limits the replica groups (sets of nodes that share a partition) that are
 * tracked. At the default width, 1,000 nodes form about 2,000 groups. */
#define PLACEMENT_SCATTER_WIDTH_DEFAULT 10
#define PLACEMENT_GROUPS_MAX            16384

/* Recent metadata changes that are kept individually. A reader that is further behind rescans
 * everything. */
#define CLUSTER_CHANGES_MAX 16384

/* -- Connections -- */

/* Total memory for a transport's send and receive buffers. Frames received from other nodes may use
 * three quarters, which leaves space for sending. */
#define TRANSPORT_BUFFER_BYTES_DEFAULT ((uint64_t)(256 * MIB))
#define TRANSPORT_RECEIVED_QUARTERS    3

/* Read less ahead after a frame this large, to avoid copying a large frame that may follow it. */
#define TRANSPORT_LARGE_BYTES ((uint32_t)(16 * KIB))

/* Free buffers kept for reuse; small, so that an idle node releases its memory. */
#define TRANSPORT_KEPT_BYTES_MAX ((uint64_t)(8 * MIB))

/* Maximum handshake size; small because any client can send one. */
#define TRANSPORT_HANDSHAKE_BYTES_MAX ((uint32_t)(64 * KIB))

/* Per-connection limits on unprocessed received bytes and on queued outgoing bytes; each fits two
 * maximum-size batches. The send limit is 1/8 higher for each priority level above the lowest. */
#define TRANSPORT_WINDOW_BYTES_DEFAULT  ((uint64_t)(2 * BATCH_BYTES_MAX))
#define TRANSPORT_PENDING_BYTES_DEFAULT ((uint64_t)(2 * BATCH_BYTES_MAX))
#define TRANSPORT_PENDING_SHARE         8

/* Queued outgoing frames per connection and priority. At the limit the queue takes 512 KiB. */
#define TRANSPORT_PENDING_FRAMES_MAX 65536

/* Limits on inbound and outbound connections. A connection id holds a 16-bit table index. */
#define TRANSPORT_CONNECTIONS_DEFAULT 1024
#define TRANSPORT_CONNECTIONS_MAX     16384
#define TRANSPORT_OUTBOUND_MAX        4096

/* Idle timeout of a connection, and the number of heartbeats that an idle sender sends within that
 * timeout. */
#define TRANSPORT_IDLE_MS_DEFAULT 5000
#define TRANSPORT_HEARTBEATS      4

/* The reconnect delay grows exponentially from the minimum to the maximum, and ends early if the
 * peer connects to this node. TRANSPORT_DIAL_MS_MAX is the timeout of one connection attempt. */
#define TRANSPORT_RETRY_MS_MIN_DEFAULT 20
#define TRANSPORT_RETRY_MS_MAX_DEFAULT 1000
#define TRANSPORT_DIAL_MS_MAX          3000

/* How long a closing connection may take to drain its send queue. */
#define TRANSPORT_DRAIN_MS 1000

/* Read buffer sizes: a small one for an idle connection, and a large one for a busy connection. */
#define TRANSPORT_READ_BYTES_QUIET ((size_t)(4 * KIB))
#define TRANSPORT_READ_BYTES       ((size_t)(64 * KIB))

/* TRANSPORT_WRITE_BYTES limits one socket write. Frames up to TRANSPORT_SMALL_BYTES are copied into
 * one buffer of TRANSPORT_GATHER_BYTES, which is cheaper than an iovec for each. */
#define TRANSPORT_WRITE_BYTES  ((size_t)(256 * KIB))
#define TRANSPORT_GATHER_BYTES ((size_t)(32 * KIB))
#define TRANSPORT_SMALL_BYTES  ((size_t)(2 * KIB))

/* Socket events returned by one poll. */
#define POLLER_EVENTS_MAX 64

/* Maximum socket writes that a sending thread performs, for its own frames and those of other
 * threads, before it leaves the rest to an I/O thread. */
#define TRANSPORT_WRITES_MAX 16

/* -- Consumer groups -- */

/* Limits on a group's name, a committed offset's metadata (as in Kafka), and partitions per group.
 * A batch in `__offsets` must be able to hold one tombstone for each offset of a group. */
#define GROUP_NAME_BYTES_MAX       255
#define OFFSETS_METADATA_BYTES_MAX 4096
#define OFFSETS_GROUP_ROWS_MAX     16384
#define OFFSETS_BATCH_BYTES_MAX    ((size_t)(8 * MIB))

/* Memory for committed offsets per `__offsets` partition, at about 200 bytes each. */
#define OFFSETS_BYTES_MAX ((uint64_t)(64 * MIB))

/* Partitions of `__offsets`. Groups in the same partition share a coordinator. */
#define OFFSETS_PARTITIONS 16

/* Maximum members per group, and maximum size of the record that stores all their subscriptions and
 * assignments. The size is four times Kafka's 1 MiB: Kafka stores one subscription per member,
 * while Pyralog stores one per assignor that a member supports, and clients list up to four. */
#define GROUP_MEMBERS_MAX 1024
#define GROUP_BYTES_MAX   (4 * MIB)

/* Maximum length of a group member's ids and assignor names, and maximum assignors per member. */
#define GROUP_ID_BYTES_MAX  256
#define GROUP_PROTOCOLS_MAX 16

/* Bounds on a member's session timeout, and on its rebalance timeout, which Kafka's consumers set
 * to max.poll.interval.ms. */
#define GROUP_SESSION_MS_MIN   1000
#define GROUP_SESSION_MS_MAX   1800000
#define GROUP_REBALANCE_MS_MAX INT32_MAX

/* An empty consumer group waits GROUP_DELAY_NS before its first rebalance, so that members that
 * start together rebalance only once. Timeouts are checked every GROUP_POLL_NS. */
#define GROUP_DELAY_NS UINT64_C(200000000)
#define GROUP_POLL_NS  UINT64_C(50000000)

/* How long a rebalance waits for a client that has been given a member id to join with it. */
#define GROUP_PENDING_NS UINT64_C(3000000000)

/* A consumer group without members expires GROUP_IDLE_MS after its last commit. Expiry is checked
 * every GROUP_EXPIRY_CHECK_NS. */
#define GROUP_IDLE_MS         INT64_C(604800000)
#define GROUP_EXPIRY_CHECK_NS UINT64_C(10000000000)

/* How long new offset commits may be delayed while the deletion of a consumer group waits for
 * writes in flight. */
#define GROUP_DRAIN_NS UINT64_C(1000000000)

/* GROUP_SAVES_MAX limits the uncommitted group membership records per `__offsets` partition.
 * GROUP_RESPONSE_NS is how long a request may wait for the group coordinator to process it. */
#define GROUP_SAVES_MAX   64
#define GROUP_RESPONSE_NS UINT64_C(5000000000)

/* -- Configuration -- */

/* Limits on a configuration file: size, JSON values, nesting depth and digits per number. All are
 * far above real needs. */
#define CONFIG_FILE_BYTES_MAX   ((size_t)(64 * KIB))
#define CONFIG_VALUES_MAX       1024
#define CONFIG_DEPTH_MAX        8
#define CONFIG_NUMBER_BYTES_MAX 32

/* Maximum length of a key path, a string value and a string list. */
#define CONFIG_PATH_BYTES_MAX 128
#define CONFIG_TEXT_BYTES_MAX 256
#define CONFIG_TEXTS_MAX      8

/* Nodes in a cluster. Allocate per-node state by the actual count, not by this limit. */
#define CONFIG_NODES_MAX 256

/* Default ports. Each further node on the same machine adds PORT_STEP to them. */
#define PORT_KAFKA   9092
#define PORT_CLIENTS 9192
#define PORT_PEERS   9193
#define PORT_HTTP    9194
#define PORT_STEP    10

/* A follower may start an election after missing this many consecutive heartbeats. */
#define HEARTBEATS_PER_TIMEOUT 3

/* A leader whose process has exited is replaced after the election timeout. One that is only silent
 * gets the silence timeout, so that a busy machine is not mistaken for a dead one. */
#define SILENCE_TIMEOUT_MS_DEFAULT  1500
#define ELECTION_TIMEOUT_MS_DEFAULT 250
#define ELECTION_TIMEOUT_MS_MIN     20
#define ELECTION_TIMEOUT_MS_MAX     60000
#define HEARTBEAT_MS_DEFAULT        50

/* NETWORK_BYTES_* is the memory for network buffers; the minimum fits a few of the largest frames.
 * CONNECTIONS_* is the limit on concurrent client connections. */
#define NETWORK_BYTES_DEFAULT ((uint64_t)(256 * MIB))
#define NETWORK_BYTES_MIN     ((uint64_t)(96 * MIB))
#define CONNECTIONS_DEFAULT   16384
#define CONNECTIONS_MAX       1000000

/* Limits on configuration errors: how many are stored (all are counted), the length of each
 * message, and how many bytes of the invalid value a message quotes. */
#define CONFIG_PROBLEMS_MAX      32
#define CONFIG_PROBLEM_BYTES_MAX 512
#define CONFIG_SHOWN_BYTES_MAX   48

/* Replication factor: the maximum allowed, and the default used with three or more nodes. */
#define REPLICATION_FACTOR_MAX     7
#define REPLICATION_FACTOR_DEFAULT 3

/* -- Wire protocol -- */

/* Maximum size of a message's fields, and of a whole frame, which may also carry record batches. A
 * metadata response for the maximum number of topics and partitions fits if topic names average 150
 * bytes or less. */
#define FRAME_FIELDS_BYTES_MAX ((uint32_t)(24 * MIB))
#define FRAME_BYTES_MAX        ((uint32_t)(FRAME_FIELDS_BYTES_MAX + 4 * KIB))

/* Maximum string lengths in messages: names, host:port, error messages, offset metadata and node
 * status JSON. */
#define WIRE_NAME_BYTES_MAX     256
#define WIRE_ADDRESS_BYTES_MAX  264
#define WIRE_MESSAGE_BYTES_MAX  512
#define WIRE_METADATA_BYTES_MAX 4096
#define WIRE_STATUS_BYTES_MAX   (1 << 20)

/* Maximum array lengths in messages. Larger heartbeats and offset requests are split. */
#define WIRE_NODES_MAX          (EPOCH_NODES - 1)
#define WIRE_REPLICAS_MAX       (2 * QUORUM_VOTERS_MAX)
#define WIRE_TOPICS_MAX         65536
#define WIRE_PARTITIONS_MAX     65536
#define WIRE_HEARTBEAT_ROWS_MAX 65536
#define WIRE_ASSIGNED_MAX       (TOPIC_PARTITIONS_MAX * REPLICATION_FACTOR_MAX)
#define WIRE_LEADERS_MAX        512
#define WIRE_OFFSETS_MAX        16384

/* Limits in consumer group messages, in order: the size of one subscription or assignment, the
 * members of a group, the assignment protocols of a member, and the groups in one response. */
#define WIRE_GROUP_BYTES_MAX (4 * MIB)
#define WIRE_MEMBERS_MAX     GROUP_MEMBERS_MAX
#define WIRE_PROTOCOLS_MAX   GROUP_PROTOCOLS_MAX
#define WIRE_GROUPS_MAX      4096

/* -- Kafka protocol -- */

/* How long a request waits for this node's metadata to become current. */
#define KAFKA_METADATA_WAIT_MS 1000

/* How many topics one Metadata request may create, and how long it waits for their leaders. */
#define KAFKA_AUTO_CREATE_TOPICS_MAX 100
#define KAFKA_AUTO_CREATE_MS         5000

/* The largest request, without its size field. Kafka's default is 100 MiB. */
#define KAFKA_REQUEST_BYTES_MAX ((int32_t)FRAME_FIELDS_BYTES_MAX)

/* Kafka's default for connections.max.idle.ms. */
#define KAFKA_IDLE_MS 600000

/* Array elements in one request: enough to name every topic and partition of a cluster. */
#define KAFKA_ELEMENTS_MAX 262144

/* A connection starts no further request while more than this much of its responses is unsent. */
#define KAFKA_UNSENT_BYTES_MAX ((size_t)(256 * KIB))

/* -- Server -- */

/* How often a shard publishes its statistics, which takes about 0.1% of its time. The period grows
 * by STATS_INTERVAL_MS for every 128 partitions. */
#define STATS_INTERVAL_MS             UINT64_C(200)
#define STATS_PARTITIONS_PER_INTERVAL 128U

/* Length of the status text that says what a node is waiting for. */
#define STATS_WAITING_BYTES_MAX 128

/* Server log: maximum line length, queued lines, event types that are rate-limited separately, and
 * lines per second for each type. */
#define LOGGER_LINE_BYTES_MAX   2048
#define LOGGER_LINES_MAX        512U
#define LOGGER_EVENTS_MAX       128U
#define LOGGER_LINES_PER_SECOND 20U

/* Capacity of a shard's queues for peer and client frames, and for messages from other shards. A
 * few milliseconds of load, so that backpressure reaches senders early. */
#define WORKER_MSGS_MAX       16384
#define WORKER_SHARD_MSGS_MAX 4096

/* How long a node with an empty directory retries if a peer says that its node id is in use.
 * Exceeds TRANSPORT_IDLE_MS_DEFAULT, so the peer can notice that the id's old holder is dead. */
#define SERVER_DUPLICATE_ID_MS 8000

/* Threads per shard for background jobs, such as writing and creating segments. */
#define SERVER_JOB_THREADS 4

/* By default, the write cache has this much per core, unless that is less than CACHE_BYTES_DEFAULT
 * or more than an eighth of the memory. */
#define SERVER_CACHE_BYTES_PER_CORE (64 * MIB)

/* Concurrent HTTP connections, and the memory of each for request headers. Bodies are counted
 * separately. */
#define HTTP_CONNECTIONS_MAX      128
#define HTTP_CONNECTION_BYTES_MAX (32 * KIB)

/* The size up to which an HTTP body is always allowed, and the total for larger ones. Metrics for
 * 10,000 partitions take 8 MiB. */
#define HTTP_PAGE_BYTES_MIN  ((size_t)(32 * KIB))
#define HTTP_PAGES_BYTES_MAX ((size_t)(32 * MIB))

/* -- Nodes -- */

/* The nodes with the lowest ids form a new cluster, at most this many. The others join it. */
#define CLUSTER_FOUNDERS_MAX 16

/* Voters of the metadata log. Five tolerate two failures. */
#define METADATA_VOTERS_MAX 5

/* A shard stops reading requests while REQUESTS_MAX are pending. Long polls (fetch, group join,
 * group sync) count against LONG_POLLS_MAX instead; any beyond that are answered at once. */
#define REQUESTS_MAX   32768
#define LONG_POLLS_MAX 131072

/* Maximum size of the results of one operation, apart from the batches of a fetch. */
#define OP_RESULTS_BYTES_MAX ((size_t)(32 * MIB))

/* How soon a shard posts operations again after another shard's mailbox was full. */
#define MAIL_RETRY_NS UINT64_C(1000000)

/* A shard's memory for unsent fetch results (node/service/fetch_result.h), and the number of
 * counters that track each session's share of it (indexed by session id modulo this number). */
#define FETCH_MEMORY_BYTES_DEFAULT ((uint64_t)(64 * MIB))
#define FETCH_ACCOUNTS             4093

/* Maximum time that a request waits at a node, so that a dead client's requests get freed. */
#define REQUEST_MS_MAX 60000

/* How long a shard serves reads before it does its other work; see node/service/backlog.h. */
#define READ_SLICE_NS UINT64_C(10000000)

/* When a shard is too busy to serve a read, the read waits in a backlog (node/service/backlog.h).
 * These are the backlog's number of queues and its maximum wait. */
#define BACKLOG_QUEUES      64
#define BACKLOG_WAIT_NS_MAX UINT64_C(5000000000)

/* Maximum segment reads that a shard runs at once. Each holds up to one response in memory. */
#define SEGMENT_READ_JOBS_MAX 8

/* Replication messages that a replica queues while its log is full. Later ones are dropped and
 * resent. */
#define MSGS_HELD_MAX 64

/* Maximum fetch response, unless a single batch is larger. */
#define FETCH_BYTES_MAX ((size_t)(8 * MIB))

/* How long a fetch may spend confirming with other replicas that the local high watermark is
 * current. */
#define FETCH_READ_INDEX_NS UINT64_C(5000000000)

/* Retry interval after a failed read of an internal log. */
#define APPLIER_RETRY_NS UINT64_C(1000000000)

/* Scratch space for the arrays of one decoded message. */
#define BROKER_SCRATCH_BYTES ((size_t)(4 * MIB))
#define BROKER_ROWS_BYTES    ((size_t)(2 * MIB))

/* Maximum replicas in a shard's status response. A full response takes 1 to 2 ms to build. */
#define STATUS_ROWS_MAX 1000

/* Interval at which a shard polls for conditions that raise no event. */
#define BROKER_POLL_NS UINT64_C(10000000)

/* Memory for the table of partition leaders that serves metadata requests. */
#define LEADER_TABLE_BYTES_MAX ((uint64_t)(32 * MIB))

/* -- Clients -- */

/* Limits per client: requests in flight, known nodes (including bootstrap addresses), and the
 * default memory for requests and responses. */
#define CLIENT_CALLS_MAX            4096
#define CLIENT_NODES_MAX            (EPOCH_NODES + CONFIG_NODES_MAX)
#define CLIENT_MEMORY_BYTES_DEFAULT ((uint64_t)(96 * MIB))

/* Fetched data from one connection may use a sixth of the client's memory, so that fetching from
 * four nodes still leaves space for other responses. */
#define CLIENT_WINDOW_PARTS 6

/* Default timeout of a client request. The connect timeout doubles after each failure, from
 * CLIENT_CONNECT_MS_MIN to CLIENT_CONNECT_MS_MAX. The reconnect delay starts at CLIENT_RETRY_NS_MIN
 * and grows to 32 times that value. */
#define CLIENT_TIMEOUT_MS_DEFAULT 30000
#define CLIENT_CONNECT_MS_MIN     250
#define CLIENT_CONNECT_MS_MAX     1000
#define CLIENT_RETRY_NS_MIN       UINT64_C(20000000)

/* A retryable request is resent after CLIENT_RESEND_NS without a response. Nodes are asked to
 * respond sooner, within CLIENT_RESPONSE_MS_MAX. */
#define CLIENT_RESEND_NS       UINT64_C(10000000000)
#define CLIENT_RESPONSE_MS_MAX 8000

/* If a client has waited CLIENT_PING_NS on a connection without any response, it sends a ping. If
 * the ping gets no response within CLIENT_UNRESPONSIVE_NS, the client asks other nodes for the
 * leader. While those nodes still name the same leader, the client resends a request only every
 * CLIENT_PATIENCE_NS. */
#define CLIENT_PING_NS         UINT64_C(250000000)
#define CLIENT_UNRESPONSIVE_NS UINT64_C(100000000)
#define CLIENT_PATIENCE_NS     UINT64_C(2000000000)

/* A client retries a request after CLIENT_BUSY_NS if the connection's send queue is full, and after
 * CLIENT_POLL_NS if there is no connection yet. After a retryable error, the delay starts at
 * CLIENT_BACKOFF_NS and doubles up to 64 times that value. */
#define CLIENT_BUSY_NS    UINT64_C(1000000)
#define CLIENT_POLL_NS    UINT64_C(20000000)
#define CLIENT_BACKOFF_NS UINT64_C(2000000)

/* Default fetch size, and how long a fetch waits at the node for new records. */
#define CLIENT_FETCH_BYTES_DEFAULT ((uint32_t)(1 * MIB))
#define CLIENT_FETCH_WAIT_MS       1000

/* Consumer group members: the default session and rebalance timeouts. A member sends a heartbeat
 * every third of the session timeout, but at least every CLIENT_HEARTBEAT_MS_MAX. A request to the
 * coordinator gets an extra CLIENT_STEP_MS_MORE, in case the group has no coordinator yet. */
#define CLIENT_SESSION_MS_DEFAULT   10000
#define CLIENT_REBALANCE_MS_DEFAULT 60000
#define CLIENT_HEARTBEAT_MS_MAX     3000
#define CLIENT_STEP_MS_MORE         2000

/* Subscribed topics, per member and per group. */
#define CLIENT_GROUP_TOPICS_MAX 1024

/* How long a request to describe a consumer group waits for the controller and for log end offsets.
 * A partition without a leader cannot report its end offset. */
#define CLIENT_DESCRIBE_MS_MAX 3000

/* A client polls a leadership transfer every CLIENT_TRANSFER_POLL_NS. After
 * CLIENT_TRANSFER_RETRY_NS the leader has abandoned the transfer, so the client asks again. */
#define CLIENT_TRANSFER_POLL_NS  50000000
#define CLIENT_TRANSFER_RETRY_NS UINT64_C(2000000000)

/* A client refreshes its metadata at most once per CLIENT_REFRESH_NS. While a partition has no
 * known leader, it refreshes every CLIENT_LEADERLESS_NS. */
#define CLIENT_REFRESH_NS    UINT64_C(50000000)
#define CLIENT_LEADERLESS_NS UINT64_C(250000000)

/* Interval between checks for new partitions of a topic. */
#define CLIENT_TOPICS_NS UINT64_C(30000000000)

/* Maximum connections from one client to each node. Each uses memory on both sides. */
#define CLIENT_CONNECTIONS_MAX 64

/* Producer defaults: linger time, batch size, in-flight batches per partition (as in Kafka) and
 * total buffer memory. */
#define PRODUCER_LINGER_MS_DEFAULT     1
#define PRODUCER_BATCH_BYTES_DEFAULT   ((uint32_t)(64 * KIB))
#define PRODUCER_BATCH_RECORDS_DEFAULT 10000
#define PRODUCER_BATCHES_MAX_DEFAULT   5
#define PRODUCER_MEMORY_BYTES_DEFAULT  ((uint64_t)(32 * MIB))

/* Retry interval for a producer that waits for other users of the client to free memory. */
#define PRODUCER_SPACE_NS UINT64_C(2000000)

/* Records returned by one consumer poll. */
#define CONSUMER_RECORDS_DEFAULT 500
#define CONSUMER_RECORDS_MAX     100000

/* Group consumers: interval between rebalance checks, maximum wait per check, and auto-commit
 * interval (as in Kafka). */
#define CONSUMER_GROUP_NS          UINT64_C(100000000)
#define CONSUMER_STEP_MS_MAX       100
#define CONSUMER_COMMIT_MS_DEFAULT 5000

/* Extra time that a poll waits to commit the offsets of revoked partitions. Without that commit,
 * the new owner rereads some records. */
#define CONSUMER_REVOKE_COMMIT_MS_MAX 3000

ASSERT_STATIC(BLOCK_BYTES % SECTOR_BYTES == 0, "a block is a whole number of sectors");
ASSERT_STATIC(STORE_SHARDS_MAX <= DIR_SHARDS_MAX,
              "a data directory can hold all shards of a store");
ASSERT_STATIC(GROUP_BYTES_MAX <= WIRE_GROUP_BYTES_MAX && GROUP_ID_BYTES_MAX <= WIRE_NAME_BYTES_MAX,
              "the native protocol can describe every member that a Kafka client has added");
ASSERT_STATIC(BATCH_BYTES_MAX <= SEGMENT_BYTES_MAX, "every batch fits into some segment");
ASSERT_STATIC(REPLICATION_FACTOR_MAX <= QUORUM_VOTERS_MAX,
              "every replica of a topic can be a voter");

#endif /* BASE_LIMITS_H */
