/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies batches from a local log into an object for the store, and appends the object's index.
 * The batches come from the write cache or from any segment, a bounded amount in each step.
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "segment/aborted.h"
#include "tier/index.h"
#include "tier/txn_summary.h"

/* To start, set the first four fields and zero the others. */
struct object_builder {
    struct hosted_partition *hosted;
    struct tier_entry previous;      /* The object continues from the end of this entry. */
    int64_t raw_limit;               /* It ends at this raw offset, or when it is full. */
    struct tier_txn_summary summary; /* Of the earlier objects; the builder adds its batches. */

    bool is_reading; /* A read is in progress, so the builder must stay in place. */
    bool has_transactions;
    int64_t raw_first;
    int64_t raw_next; /* 0 until the first read. */
    struct bytes_mut buffer;
    size_t bytes;
    uint32_t count;
    struct tier_entry blocks[TIER_FANOUT];
    struct abort_search aborts;
    struct io_job job;
    struct pyr_error error;
};

/** Continue to fill the object, unless `is_reading`. Returns PYR_ERR_BUSY until it is complete. */
MUST_CHECK enum pyr_err object_builder_poll(struct object_builder *builder,
                                            struct pyr_error *reterr);

/** Write the index of the complete object, and return the object. The caller must free it. */
struct bytes_mut object_builder_seal(struct object_builder *builder,
                                     struct tier_stamp stamp,
                                     struct tier_entry *ret_entry);

/** Free the memory of @builder, which is not reading. */
void object_builder_deinit(struct object_builder *builder);
