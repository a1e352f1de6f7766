/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/client, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Limits per client: requests in flight, known nodes (including bootstrap addresses), and the
 * default memory for requests and responses. */
#define CLIENT_CALLS_MAX            4096
#define CLIENT_NODES_MAX            (EPOCH_NODES + CONFIG_NODES_MAX)
#define CLIENT_MEMORY_BYTES_DEFAULT ((uint64_t)(96 * MIB))

/* The fetched data from one connection may use at most 1/CLIENT_WINDOW_PARTS of the client's
 * memory. Fetching from four nodes thus still leaves space for other responses. */
#define CLIENT_WINDOW_PARTS 6

/* Default timeout of a client request. The connect timeout doubles after each failure, from
 * CLIENT_CONNECT_MS_MIN to CLIENT_CONNECT_MS_MAX. The reconnect delay starts at CLIENT_RETRY_NS_MIN
 * and grows to 32 times that value. */
#define CLIENT_TIMEOUT_MS_DEFAULT 30000
#define CLIENT_CONNECT_MS_MIN     250
#define CLIENT_CONNECT_MS_MAX     1000
#define CLIENT_RETRY_NS_MIN       UINT64_C(20000000)

/* A client resends a retryable request after CLIENT_RESEND_NS without a response. Each request has
 * a shorter timeout on the node, at most CLIENT_RESPONSE_MS_MAX, so that a healthy node responds
 * before that. */
#define CLIENT_RESEND_NS       UINT64_C(10000000000)
#define CLIENT_RESPONSE_MS_MAX 8000

/* If a client has waited CLIENT_PING_NS on a connection without any response, it sends a ping. That
 * time starts only after a call's `hold_ns`. If the ping gets no response within
 * CLIENT_UNRESPONSIVE_NS, the client asks other nodes for the leader. While those nodes still name
 * the same leader, the client resends a request only every CLIENT_PATIENCE_NS. */
#define CLIENT_PING_NS         UINT64_C(250000000)
#define CLIENT_UNRESPONSIVE_NS UINT64_C(100000000)
#define CLIENT_PATIENCE_NS     UINT64_C(2000000000)

/* Requests wait for a login, so no ping reveals a frozen node meanwhile. Instead, a client prefers
 * other nodes once this one has not responded to the handshake for CLIENT_HANDSHAKE_NS. The login
 * continues. */
#define CLIENT_HANDSHAKE_NS (CLIENT_PING_NS + CLIENT_UNRESPONSIVE_NS)

/* A client retries a request after CLIENT_BUSY_NS if the connection's send queue is full, and after
 * CLIENT_POLL_NS if there is no connection yet. After a retryable error, the delay starts at
 * CLIENT_BACKOFF_NS and doubles up to 64 times that value. */
#define CLIENT_BUSY_NS    UINT64_C(1000000)
#define CLIENT_POLL_NS    UINT64_C(20000000)
#define CLIENT_BACKOFF_NS UINT64_C(2000000)

/* An address that has closed this many connections, and completed no handshake, is a wrong port. */
#define CLIENT_WRONG_PORT_DROPS 3

/* Default fetch size, and how long a fetch waits at the node for new records. */
#define CLIENT_FETCH_BYTES_DEFAULT ((uint32_t)(1 * MIB))
#define CLIENT_FETCH_WAIT_MS       1000

/* The memory limit for the changes that one watch (change feed) of a table holds back until their
 * transaction ends. The first limit applies in an application, and the second in a client that runs
 * inside a node. */
#define CLIENT_WATCH_BYTES_MAX      ((size_t)(64 * MIB))
#define CLIENT_NODE_WATCH_BYTES_MAX ((size_t)(4 * MIB))

/* Maximum writes in progress on one polled table. Each needs its own producer ID, for which the
 * partition keeps state. The number is part of the public API. */
constexpr uint32_t CLIENT_TABLE_WRITES_MAX = 64;

/* Consumer group members: the default session and rebalance timeouts. A member sends a heartbeat
 * every third of the session timeout, but at least every CLIENT_HEARTBEAT_MS_MAX. The timeout of a
 * request to the coordinator is extended by CLIENT_STEP_MS_MORE, in case the coordinator has yet to
 * be elected. */
#define CLIENT_SESSION_MS_DEFAULT   10000
#define CLIENT_REBALANCE_MS_DEFAULT 60000
#define CLIENT_HEARTBEAT_MS_MAX     3000
#define CLIENT_STEP_MS_MORE         2000

/* Maximum number of subscribed topics, per member and per group. */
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

/* Maximum number of log lines that wait for the application's callback, and their maximum
 * length. */
#define CLIENT_LOG_LINES_MAX      256
#define CLIENT_LOG_LINE_BYTES_MAX 512

/* Maximum connections from one client to each node. Each uses memory on both sides. */
#define CLIENT_CONNECTIONS_MAX 64

/* Producer defaults: linger time, batch size, in-flight batches per partition (as in Kafka) and
 * total buffer memory. */
#define PRODUCER_LINGER_MS_DEFAULT     1
#define PRODUCER_BATCH_BYTES_DEFAULT   ((uint32_t)(64 * KIB))
#define PRODUCER_BATCH_RECORDS_DEFAULT 10000
#define PRODUCER_BATCHES_MAX_DEFAULT   5
#define PRODUCER_MEMORY_BYTES_DEFAULT  ((uint64_t)(32 * MIB))

/* A batch's buffer has at least PRODUCER_BUFFER_BYTES_MIN, and doubles as it fills. It starts at
 * the size of the partition's previous batch, unless the unused space in all buffers exceeds
 * 1/PRODUCER_UNUSED_PARTS of the producer's memory limit. */
constexpr size_t PRODUCER_BUFFER_BYTES_MIN = 512;
constexpr uint64_t PRODUCER_UNUSED_PARTS = 8;

/* Maximum in-flight batches of one producer, which leaves calls for the client's other users. From
 * PRODUCER_PIPELINED_MAX on, each partition gets only one, so that those of a stalled node do not
 * take them all. */
constexpr uint32_t PRODUCER_IN_FLIGHT_MAX = CLIENT_CALLS_MAX / 2;
constexpr uint32_t PRODUCER_PIPELINED_MAX = 512;

/* A batch may be sent 1/PRODUCER_LINGER_PARTS of its linger time early, if that saves a wakeup. */
#define PRODUCER_LINGER_PARTS 4

/* Retry interval for a producer that waits for other users of the client to free memory. */
#define PRODUCER_SPACE_NS UINT64_C(2000000)

/* Default and maximum number of records that one consumer poll returns. */
#define CONSUMER_RECORDS_DEFAULT 500
#define CONSUMER_RECORDS_MAX     100000

/* The default auto-commit interval of a consumer in a group, as in Kafka. */
#define CONSUMER_COMMIT_MS_DEFAULT 5000

/* The timeout of a commit whose result the application does not await. It limits how long the last
 * commit of revoked partitions delays a rebalance. */
#define CONSUMER_BACKGROUND_COMMIT_MS 3000
