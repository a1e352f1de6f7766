/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads clock records, the control batches that carry a log's time. log/clock.c writes them.
 */
#ifndef STATE_CLOCK_RECORD_H
#define STATE_CLOCK_RECORD_H

#include "record/batch.h"

/** Return whether the @batch with @header is a stamp, and what it says. */
bool clock_read(struct bytes batch, const struct batch_header *header, int64_t *ret_ms);

/** Return the newest stamp up to the end of @batches, which are whole and follow on @clock_ms. */
int64_t clock_behind(struct bytes batches, int64_t clock_ms);

#endif /* STATE_CLOCK_RECORD_H */
