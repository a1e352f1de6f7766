/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies batches from a local log into an object for the store, and appends the object's index.
 * The batches come from the write cache or from any segment, a bounded amount in each step.
 *
 * The builder is a task of its own, because its requests keep the replica open, and those of an
 * upload round must not.
 */
#pragma once

#include "node/feature/task.h"
#include "node/shard/hosted_partition.h"
#include "tier/index.h"
#include "tier/txn_summary.h"

/* A round's request for one object. To start, set the first four fields and zero the others. */
struct object_order {
    struct tier_entry previous;      /* The object continues from the end of this entry. */
    int64_t raw_limit;               /* It ends at this raw offset, or when it is full. */
    struct tier_stamp stamp;         /* Of its key. */
    struct tier_txn_summary summary; /* Of the earlier objects; the builder adds its batches. */

    struct task *builder; /* NULL once the order has its result: an error, or an object. */
    struct pyr_error error;
    struct bytes_mut data;
    struct tier_entry entry;
};

/** Start to build @order from the replica of @round, which is woken by the result. @order must stay
 * in place until object_order_clear. Return false if out of memory. */
bool object_order_start(struct object_order *order, struct task *round);

/** Cancel the builder of @order, if it still runs, and free order->data. */
void object_order_clear(struct object_order *order, struct io *io);
