/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/node, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"
#include "base/own_topics.h"

/* Bytes that a shard decompresses per event loop iteration to validate produced batches (a few
 * milliseconds of work). Further batches wait for the next iteration or go to a worker thread. */
#define VALIDATE_STEP_BYTES_MAX ((size_t)(2 * MIB))

/* Maximum size of one metadata change, which is written as a single batch. */
#define CLUSTER_DECISION_BYTES_MAX ((size_t)(4 * MIB))

#define METADATA_LOG_NAME METADATA_TOPIC "-0"

/* Segment size of the metadata log. Compaction deletes whole segments, so up to this much obsolete
 * data stays on disk. */
#define METADATA_SEGMENT_BYTES ((uint64_t)(16 * MIB))

/* Maximum number of nodes that form a new cluster. Those with the lowest ids form it, and the
 * others join it. */
#define CLUSTER_FOUNDERS_MAX 16

/* Limits on the pending requests of a shard, which bound the time that it spends on them. Once
 * REQUESTS_MAX are pending, the shard reads only from connections that have no pending request.
 * Long polls (fetch, group join, group sync) count against LONG_POLLS_MAX instead. Once that limit
 * is reached, each client connection may still have SESSION_POLLS_MIN long polls, and its further
 * ones are answered without waiting. */
#define REQUESTS_MAX      32768
#define LONG_POLLS_MAX    131072
#define SESSION_POLLS_MIN 64

/* The maximum number of internal requests to partition leaders that a shard has in flight. The same
 * limit applies to the number that it serves at a time (node/service/leader_call.h). */
#define LEADER_CALLS_MAX 8192

/* Maximum size of the results of one operation, apart from the batches of a fetch. A small memory
 * budget lowers it. */
#define OP_RESULTS_BYTES_MAX ((size_t)(32 * MIB))

/* How soon a shard posts operations again after another shard's mailbox was full. */
#define MAIL_RETRY_NS UINT64_C(1000000)

/* How long a shard serves reads before it does its other work; see node/service/backlog.h. */
#define READ_SLICE_NS UINT64_C(10000000)

/* When a shard is too busy to serve a read, the read waits in a backlog (node/service/backlog.h).
 * These are the backlog's number of queues and its maximum wait. */
#define BACKLOG_QUEUES      64
#define BACKLOG_WAIT_NS_MAX UINT64_C(5000000000)

/* Maximum segment reads that a shard runs at once. Each holds up to one response in memory. */
#define SEGMENT_READ_JOBS_MAX 8

/* The maximum number of replication messages that a replica queues while it has no space to append
 * them. It drops further messages, and the leader resends them. */
#define MSGS_HELD_MAX 64

/* Maximum fetch response, unless a single batch is larger. */
#define FETCH_BYTES_MAX ((size_t)(8 * MIB))

/* How long a fetch may spend confirming with other replicas that the local high watermark is
 * current. */
#define FETCH_READ_INDEX_NS UINT64_C(5000000000)

/* Retry interval after a failed read of an internal log. */
#define APPLIER_RETRY_NS UINT64_C(1000000000)

/* Sizes of a shard's two scratch buffers: one for the arrays of a decoded message, and one for
 * those of an outgoing message. */
#define BROKER_SCRATCH_BYTES ((size_t)(4 * MIB))
#define BROKER_ROWS_BYTES    ((size_t)(2 * MIB))

/* Maximum replicas in a shard's status response. A full response takes 1 to 2 ms to build. */
#define STATUS_ROWS_MAX 1000

/* Interval at which a shard polls for conditions that raise no event. */
#define BROKER_POLL_NS UINT64_C(10000000)

/* Memory for the table of partition leaders that serves metadata requests. */
#define LEADER_TABLE_BYTES_MAX ((uint64_t)(32 * MIB))

/* Number of bytes by which a record that is copied to a dead-letter topic may exceed
 * max.message.bytes. This leaves space for the headers that are added to it. */
#define DEAD_LETTER_HEADER_BYTES ((size_t)1024)
