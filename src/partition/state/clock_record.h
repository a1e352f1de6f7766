/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads clock records: control batches that store the current time in a log, for retention and
 * producer expiry. log/clock.c writes them.
 */
#ifndef STATE_CLOCK_RECORD_H
#define STATE_CLOCK_RECORD_H

#include "record/batch.h"

/** Return whether @batch is a control batch in which the leader recorded the current time. If so,
 * store that time in *@ret_ms. */
bool clock_read(struct bytes batch, const struct batch_header *header, int64_t *ret_ms);

/** Control batches record the wall-clock time in the log. Return the latest time recorded in
 * @batches, or @clock_ms if that is later. */
int64_t clock_after_batches(struct bytes batches, int64_t clock_ms);

#endif /* STATE_CLOCK_RECORD_H */
