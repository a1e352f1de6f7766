/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of the producer state that producers.c shares with producers_format.c.
 */
#pragma once

#include "partition/state/producers.h"

/* Mask for sequence numbers, which wrap from INT32_MAX to 0. */
#define SEQUENCE_MASK ((uint32_t)INT32_MAX)

/** Return the sequence number that is @count after @sequence. */
static inline int32_t sequence_after(int32_t sequence, int32_t count)
{
    ASSERT(sequence >= 0);
    ASSERT(count >= 0);
    return (int32_t)(((uint32_t)sequence + (uint32_t)count) & SEQUENCE_MASK);
}

/** Return the undo record of the first batch that ends above @offset, or NULL. */
const struct producer_undo *producers_undo_after(const struct producers *producers, int64_t offset);

/** Update the summary of forgotten producers in @header, because the log is forgetting the producer
 * @row. */
void producers_note_forgotten(struct producers_header *header, const struct producer_row *row);

/** Recompute producers->header.txns.oldest, the start of the oldest open transaction. */
void producers_update_oldest(struct producers *producers);
