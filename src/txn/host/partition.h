/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the leader of a partition does for transactions.
 *
 * A write may open a transaction in a log only if the coordinator will later send a marker there.
 * So the leader first asks the coordinator, which responds with the transaction's number. Later
 * writes of the same producer wait behind that write, and other producers are not delayed. The
 * leader asks again after TXN_LEASE_NS, because a deleted topic gets no marker.
 *
 * Markers have their own queue, because the writes in the produce queue may be waiting for them.
 *
 * After a loss of data, such as a forced reconfiguration, a log can have an open transaction that
 * no coordinator knows. The leader asks about transactions that stay open, and aborts such a one.
 */
#pragma once

#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"

/* The feature's state for a partition. Every replica has it. */
struct txn_partition {
    struct txn_host *coordinator; /* NULL unless this is a partition of `__transaction_state`. */
    struct list verifications;    /* One for each producer whose writes wait. */
    struct list markers_to_append;
    struct list markers_to_commit;
    struct suspect *suspect;    /* NULL unless the replica leads, and has an open transaction. */
    int32_t next_coordinator;   /* The coordinator to ask next about a suspect. */
    struct loss_notice *notice; /* NULL unless the coordinators are being told of a loss. */
    struct record_offset noticed_end; /* They have been told of all losses below this offset. */
    uint64_t hash_seed;
    struct txn_lease *leases; /* A hash table that may lose entries. */
    uint32_t lease_count;     /* Including those that are unused or have ended. */
};

extern const struct feature txn_feature;

typedef void txn_resume_fn(struct hosted_partition *hosted, struct op *op);

/** Verify @write, a part of @op, with its coordinator if necessary. Then either fail @op or call
 * @resume, possibly before returning. The operations of one producer keep their order. */
void txn_verify(struct hosted_partition *hosted,
                struct op *op,
                struct txn_write *write,
                txn_resume_fn *resume);

/** Like hosted_append(), but first make the plain @batch a part of the verified transaction of
 * @write, in place. On STATUS_BUSY, retry later. */
enum status txn_append(struct hosted_partition *hosted,
                       const struct txn_write *write,
                       struct bytes_mut batch,
                       int64_t expected_end,
                       struct replica_response *ret_response,
                       struct pyr_error *reterr);

/** Start OP_TXN_MARKER, which succeeds once the marker is committed. */
void txn_marker_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_PRODUCER_LIST. */
void producer_list_start(struct hosted_partition *hosted, struct op *op);

/** Append the markers that are waiting, if the log takes them now. */
void txn_append_markers(struct hosted_partition *hosted, struct txn_partition *txns);

/** Respond to committed markers, and look for hanging transactions. Return whether @hosted must be
 * polled again. */
bool txn_partition_poll(struct hosted_partition *hosted, struct txn_partition *txns);

/** Fail the markers that wait here, because @hosted is closing. */
void txn_fail_markers(struct hosted_partition *hosted, struct txn_partition *txns);
