/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps requests for large responses from occupying a shard's thread.
 *
 * A write costs time in proportion to its size, which flow control limits. A read does not: a FETCH
 * or METADATA request of 50 bytes can ask for megabytes. A few thousand of them would delay the
 * shard's heartbeats until it lost its leaderships.
 *
 * A shard therefore serves reads for at most READ_SLICE_NS in each iteration of its event loop.
 * Further reads wait in the backlog, a set of queues that are served round-robin. Each client
 * session is hashed to one queue, so a client that floods the shard mostly delays its own requests.
 */
#pragma once

#include "node/service/op.h"

/* The read requests that wait because the shard has used up its time for reads in this event loop
 * iteration. */
struct backlog {
    struct op_queue queues[BACKLOG_QUEUES];
    uint32_t count;
    uint32_t turn; /* Index of the entry of `queues` that was served last, for round-robin. */
    /* When this event loop iteration's time slice for serving reads ends; 0 until its first
     * read. */
    uint64_t slice_end_ns;
    /* An event loop iteration used up its time for serving reads, and some reads may be left. */
    bool is_behind;
};

/** Start @op now or, if it is a read and must wait for its share of the shard's time, queue it in
 * the backlog. */
void backlog_admit(struct broker_shard *broker, struct op *op);

/** Start the reads that wait in the backlog, until the time for reads in this event loop iteration
 * is used up. At least one read starts, so that the backlog always makes progress. */
void backlog_step(struct broker_shard *broker);

/** Return whether the shard has used up its time for serving reads in this event loop iteration. If
 * so, the next iteration starts without sleeping. To guarantee progress, serve at least one request
 * before calling this. */
bool backlog_slice_is_over(struct broker_shard *broker);

/** Fail the read @op with STATUS_BUSY, because too many reads are waiting. */
void backlog_refuse(struct broker_shard *broker, struct op *op);

/** Fail the requests in the backlog, because the shard closes. */
void backlog_close(struct broker_shard *broker);
