/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of the producer table that producers.c shares with producers_format.c.
 */
#pragma once

#include "partition/state/producers.h"

/* Sequences count modulo this: INT32_MAX is followed by 0. */
#define SEQUENCE_MASK ((uint32_t)INT32_MAX)

/** Return the sequence number that is @count after @sequence. */
static inline int32_t sequence_after(int32_t sequence, int32_t count)
{
    ASSERT(sequence >= 0);
    ASSERT(count >= 0);
    return (int32_t)(((uint32_t)sequence + (uint32_t)count) & SEQUENCE_MASK);
}

/** Return the @index-th oldest batch of @row. */
static inline const struct producer_entry *entry_at(const struct producer_row *row, int index)
{
    ASSERT(index < row->count);
    ASSERT(row->count <= PRODUCER_BATCHES_REMEMBERED);
    return &row->entries[(row->next_slot + PRODUCER_BATCHES_REMEMBERED - row->count + index) %
                         PRODUCER_BATCHES_REMEMBERED];
}

/** Give entry @row of the producer table to the producer @id, and update the hash chains. The old
 * or the new id may be PRODUCER_NO_ID. */
void producers_assign_row(struct producers *producers, int32_t row, int64_t id);

/** Open the transaction of @row, whose first offset is set. */
void producers_open_txn(struct producers *producers, struct producer_row *row);
