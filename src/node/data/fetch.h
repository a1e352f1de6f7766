/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_FETCH: returns whole batches up to the high watermark. All offsets in the operation are
 * those that users see, which do not count the log's internal entries (partition/log/offsets.h).
 *
 * A fetch first runs the check for its consistency level. `local` has none, `leader` confirms
 * leadership with a lease or a new round of heartbeats, and `quorum` queries a read quorum. Cached
 * batches are then returned immediately, and segments are read on the thread pool. If there are no
 * records, or no memory for them, the fetch waits until that changes or it times out. A fetch that
 * hits corruption or a read error waits briefly for a repair from another replica.
 *
 * A fetch of committed data ends at the last stable offset instead, and looks up the aborted
 * transactions among its batches (segment/aborted.h). A replica that is rebuilding its state does
 * not know that offset. It returns no transactional batch meanwhile, but keeps serving the others.
 */
#pragma once

#include "node/service/op.h"
#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"

/* The outcome of an attempt to serve a fetch. */
enum fetch_progress {
    FETCH_DONE,   /* No retry needed: the fetch completed, or its disk read has started. */
    FETCH_SLEEPS, /* Try again after a commit, or at the deadline. */
    /* Try again when the records have been loaded from the object store. A timer is already set. */
    FETCH_LOADS,
    /* Try again when a resource of the whole shard, such as memory for results, becomes
     * available. */
    FETCH_RETRIES,
};

/** Check whether the read @op may proceed at its consistency @level. Return PYR_OK if so, or
 * PYR_ERR_BUSY if the caller must call again later. @check holds the progress, and the caller must
 * release it with read_check_end. */
enum pyr_err read_check_poll(struct hosted_partition *hosted,
                             const struct op *op,
                             enum read_level level,
                             struct read_check *check,
                             struct pyr_error *reterr);

/** If the read that @check belongs to is still waiting for responses from a quorum of replicas,
 * cancel that wait. */
void read_check_end(struct hosted_partition *hosted, struct read_check *check);

/** Start the OP_FETCH operation @op, which reads records from @hosted. */
void fetch_start(struct hosted_partition *hosted, struct op *op);

/** Make the fetch @op stop waiting for records, and return what is available. */
void fetch_cancel(struct hosted_partition *hosted, struct op *op);

/** Respond to the waiting fetches that are ready. Return true if a fetch waits for a resource of
 * the whole shard, for the shard's next time slice for reads, or for its consistency check. Return
 * false if the remaining fetches only wait for a commit or a timer. */
bool fetch_poll(struct hosted_partition *hosted);

/** Fail all fetches that are waiting on @hosted with @error. */
void fetch_drop(struct hosted_partition *hosted, const struct pyr_error *error);

/* -- For the feature that serves remote records; see remote_log.h -- */

/** Decide how many of the @wanted bytes @fetch may return, and subtract that amount from
 * fetch->budget, a size limit that several fetches may share. */
void fetch_budget_take(struct fetch_op *fetch, size_t wanted);

/** @fetch shares a size limit with other fetches, and has reserved part of it. Give back the bytes
 * that it has not used. */
void fetch_budget_settle(const struct fetch_op *fetch);

/** Check whether the consumer of @fetch has read records that this log no longer has. @end is where
 * the consumer's last leader epoch ends in this log. If the two have diverged, record that in the
 * result of @fetch and fail with PYR_ERR_OUT_OF_RANGE. */
enum pyr_err fetch_check_divergence(struct fetch_op *fetch,
                                    struct epoch_end end,
                                    struct pyr_error *reterr);

/** Fill in the log's offsets in the result of @fetch, and complete it with @status. It must be in
 * no queue. */
void fetch_complete(struct hosted_partition *hosted, struct fetch_op *fetch, enum status status);
