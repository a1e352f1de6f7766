/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls with which `pyralog produce` starts many records at once, and gets one result for each
 * batch.
 */
#pragma once

#include "pyralog.h"

/* The result of one batch. A producer numbers the records that it accepts, starting at 1. */
struct producer_delivery {
    struct pyr_receipt receipt;
    struct pyr_error error;
    uint64_t record_count;
    uint64_t record_first; /* The number of the batch's first record. */
    uint64_t record_last;  /* Records in between may have gone to other partitions. */
};

/** Called once for each batch, under the same rules as pyr_delivered. If it returns false, the
 * producer sends nothing more to that partition: its other records fail with PYR_ERR_CANCELED. */
typedef bool producer_observer_fn(void *ctx, const struct producer_delivery *delivery);

/** Have @observer called with @ctx and the result of every batch. Call this before any append. */
void producer_observe(struct pyr_producer *producer, producer_observer_fn *observer, void *ctx);

/** Append the @count @records like pyr_producer_start without a callback, but with less overhead.
 * If this fails, the records before the failing one have been started. */
enum pyr_err producer_start_many(struct pyr_producer *producer,
                                 int32_t partition,
                                 const struct pyr_record *records,
                                 size_t count,
                                 struct pyr_error *reterr);
