/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads clock records: control batches that store the current time in a log, for retention and
 * producer expiry. log/clock.c writes them.
 */
#pragma once

#include "record/batch.h"

/** Return whether @batch is a clock record, a control batch that stores the current time for
 * retention. If so, store its time in *@ret_ms. */
bool clock_read(struct bytes batch, const struct batch_header *header, int64_t *ret_ms);

/** Return the newest time that a control batch in @batches has recorded, or @clock_ms if that is
 * later. */
int64_t clock_after_batches(struct bytes batches, int64_t clock_ms);
