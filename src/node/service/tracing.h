/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Times the stages of every operation, and passes the traces of slow and of sampled operations to
 * the server.
 *
 * Nobody knows in advance which request will be slow, so all are timed. Most stages begin at a time
 * that the shard has read anyway. The shard that runs an operation decides whether to sample it;
 * the session's shard reports it once the response has been sent.
 */
#pragma once

#include "base/prng.h"
#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"
#include "node/shard/node.h"

/* A follower that had not acknowledged a sampled write when the write completed. */
struct late_ack {
    struct node_id node; /* The follower's node; 0 once it has acknowledged the write. */
    struct log_id log;
    int64_t offset_end;
    uint64_t appended_ns;
    struct trace_context context;
};

#define LATE_ACKS_MAX 128

struct tracing {
    struct broker_tracing options;
    struct prng prng;
    uint64_t second_end_ns;
    uint32_t sample_count; /* Samples taken in the second that ends at `second_end_ns`. */
    struct late_ack late[LATE_ACKS_MAX]; /* A ring that overwrites its oldest entry. */
    uint64_t late_count;
};

/** Record that the traced operation @op now enters @stage. This also updates broker->now_ns from
 * the clock. */
void tracing_enter(struct broker_shard *broker, struct op *op, enum trace_stage stage);

/** If @record has a W3C `traceparent` header, make the operation @ctx part of the distributed trace
 * that the header names. This is the `visit` callback of struct batch_validation. Return false once
 * a sampled trace has been found, so that no more records are visited. */
bool tracing_find_parent(void *ctx, const struct record_view *record);

/** Start measuring how long each replica takes to acknowledge @produce, which has just been
 * appended. */
void tracing_on_append(struct hosted_partition *hosted, struct produce_op *produce);

/** Record, in the traces of the writes that are waiting to commit, that the replica on @node has
 * acknowledged the log up to @offset_end. @sync says how long that replica's WAL write and fsync
 * took. */
void tracing_on_ack(struct hosted_partition *hosted,
                    struct node_id node,
                    int64_t offset_end,
                    struct partition_sync sync);

/** Record in the trace of the completed @op that its response is now being sent, and decide whether
 * to sample the trace. */
void tracing_on_complete(struct broker_shard *broker, struct op *op);

/** Put the name of the partition @log into @trace. Do nothing if its topic is unknown. */
void tracing_set_partition(struct broker_shard *broker,
                           const struct log_id *log,
                           struct trace *trace);

/** Report the trace of @op, whose response has been sent, if the operation was slow or was
 * sampled. */
void tracing_on_release(struct op *op);
