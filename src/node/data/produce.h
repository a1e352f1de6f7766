/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the operations that append to a log: OP_PRODUCE, OP_RAISE_TOKEN and OP_DELETE_RECORDS. The
 * writes of features, such as those to tables, go through the same queues.
 *
 * A request passes through two FIFO queues, so a producer's pipelined batches keep their order. In
 * the first it waits to be validated and for memory to hold its batch; in the second, for its
 * commit. A request that times out in the first queue was not appended. One that times out in the
 * second gets STATUS_TIMEOUT and may still commit; an idempotent producer can safely resend it.
 */
#pragma once

#include "node/service/op.h"
#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"

/* The writes that wait on a replica. */
struct hosted_writes {
    /* Writes that are not appended yet. The first one leaves the queue temporarily while a
     * background job validates its batch. */
    struct op_queue awaiting_space;
    struct op_queue awaiting_commit; /* Appended, and waiting for their commit. */
    /* Committed deletions of records, waiting for the log start offset to advance. */
    struct op_queue awaiting_trim;
    /* When the last fsync ended that has already been added to the request traces of writes. */
    uint64_t traced_sync_ns;
    /* The end of the last batch that was acknowledged to a producer. This is a raw offset, which
     * also counts the log's internal entries. */
    int64_t acknowledged_end;
};

/** Convert the replica's @response to an append into the status that the client gets. */
enum status produce_status(const struct replica_response *response);

/** Set the timestamp in the header of @copy, a copy of the batch of @produce. If the topic uses
 * LogAppendTime, the first call for @produce reads the clock, and later calls reuse that time. */
void produce_set_time(const struct hosted_partition *hosted,
                      struct produce_op *produce,
                      struct bytes_mut copy);

/** Copy the valid batch of @produce into the write cache, and append it. */
enum pyr_err produce_append(struct hosted_partition *hosted,
                            struct produce_op *produce,
                            struct pyr_error *reterr);

/** Start the write @op on @hosted. It is OP_PRODUCE, OP_RAISE_TOKEN, OP_DELETE_RECORDS, or a
 * feature's operation whose handler has an `append` callback. */
void produce_start(struct hosted_partition *hosted, struct op *op);

/** Return the write that @hosted appends next, or NULL. */
const struct produce_op *produce_next(const struct hosted_partition *hosted);

/** Queue the write @op, which a feature has held back; see `admit_write` in feature.h. */
void produce_enqueue(struct hosted_partition *hosted, struct op *op);

/** If the write @op is already appended and is waiting to be committed, complete it now with
 * STATUS_CANCELED. The write itself is not undone. */
void produce_cancel(struct hosted_partition *hosted, struct op *op);

/** Retry the writes that wait to be appended, and respond to those that have finished. Return
 * whether any write waits for a resource of the whole shard, so that the partition must be polled
 * again. */
bool produce_poll(struct hosted_partition *hosted);

/** Fail all writes of the closing @hosted. Those that were already appended get STATUS_TIMEOUT,
 * because they may still commit. */
void produce_abandon(struct hosted_partition *hosted);
