/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps requests for large responses from occupying a shard's thread.
 *
 * A write costs time in proportion to its size, which flow control limits. A read does not: a FETCH
 * or METADATA request of 50 bytes can ask for megabytes. A few thousand of them would delay the
 * shard's heartbeats until it lost its leaderships.
 *
 * A shard therefore serves reads for at most READ_SLICE_NS in each iteration of its event loop.
 * Reads that arrive later wait in the backlog, whose queues are selected by session and served
 * in turn. A client that floods the shard mostly delays its own requests.
 */
#ifndef SERVICE_BACKLOG_H
#define SERVICE_BACKLOG_H

#include "node/internal.h"

/** Dispatch @op, or put it in the backlog if it has to wait. */
void backlog_admit(struct broker_shard *broker, struct op *op);

/** Dispatch requests from the backlog until the time slice is over, but at least one. */
void backlog_step(struct broker_shard *broker);

/** Return whether the time slice is over. If it is, the event loop starts its next iteration
 * without sleeping. A caller must serve one request before it asks, so that it makes progress. */
bool backlog_slice_is_over(struct broker_shard *broker);

/** Fail the read @op with STATUS_BUSY, because too many reads are waiting. */
void backlog_refuse(struct broker_shard *broker, struct op *op);

/** Fail the requests in the backlog and the waiting timestamp lookups, because the shard closes. */
void backlog_close(struct broker_shard *broker);

#endif /* SERVICE_BACKLOG_H */
