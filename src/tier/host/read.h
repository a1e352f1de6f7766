/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves fetches and offset lookups for the records that are only in the object store. Any replica
 * does so, from the manifest that its committed tier mark names.
 *
 * Invariants:
 *   TIR-7  an offset at or above the start of a tiered log is never reported as too old, and is
 *          never skipped
 */
#pragma once

#include "node/service/partition_ops.h"
#include "tier/host/cache.h"

/* How long a read waits for the object store before the client is told to retry. */
#define TIER_WAIT_NS UINT64_C(3000000000)

/* A cached block, valid until the next call into the cache. */
struct tier_block {
    struct tier_entry entry;
    struct bytes data;
    struct bytes aborted; /* The aborted transactions of its object. */
};

/** Return the committed mark if @hosted is tiered, or else NULL. */
const struct tier_mark *tier_active_mark(const struct hosted_partition *hosted);

/** Return PYR_ERR_BUSY, and wake @hosted soon, if it cannot tell yet which records it has in the
 * object store. */
MUST_CHECK enum pyr_err tier_check_start(struct hosted_partition *hosted, struct pyr_error *reterr);

/** Return the bounds that clients see, which include the object store. The start is 0 while it is
 * unknown. */
struct record_bounds hosted_bounds(const struct hosted_partition *hosted);

/** Return whether @offset is not before the log's start, but cannot be read from this disk. */
bool tier_is_remote(const struct hosted_partition *hosted, struct record_offset offset);

/** Return whether @hosted may be tiered, and @epoch ended before its local log starts. */
bool tier_epoch_is_remote(const struct hosted_partition *hosted, int32_t epoch);

/** Like hosted_epoch_end(), for an epoch that is remote. */
MUST_CHECK enum pyr_err tier_epoch_end(struct hosted_partition *hosted,
                                       int32_t epoch,
                                       struct epoch_end *ret_end,
                                       struct pyr_error *reterr);

/** Get the block that holds the remote offset of @fetch. */
MUST_CHECK enum pyr_err tier_block_at(struct hosted_partition *hosted,
                                      const struct fetch_op *fetch,
                                      struct tier_block *ret_block,
                                      struct pyr_error *reterr);

/** Get the first block from the remote offset @from on that may have a record at or after
 * @timestamp_ms. Returns PYR_ERR_OUT_OF_RANGE if only the local log can have one. */
MUST_CHECK enum pyr_err tier_block_at_time(struct hosted_partition *hosted,
                                           struct record_offset from,
                                           int64_t timestamp_ms,
                                           struct tier_block *ret_block,
                                           struct pyr_error *reterr);

/** Set the result of @fetch from @block, and read ahead. Return false if memory runs out. */
bool tier_fetch(struct hosted_partition *hosted,
                struct fetch_op *fetch,
                const struct tier_block *block);

/** Return the status for the @error that the remote read @op has met, and report the failure to the
 * operator. Only with STATUS_REMOTE_UNAVAILABLE does it help to wait. */
enum status tier_read_status(struct hosted_partition *hosted,
                             const struct op *op,
                             struct pyr_error *error);
