/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hash table that stores the producers of one log. producers.h has the rules.
 *
 * A producer that has written one batch takes one cell of 48 bytes. Further batches and the fields
 * for transactions are in a second allocation, which grows on demand. The cells form a dense array
 * that is allocated in pages. Each cell also holds one hash bucket (linear hashing), so the table
 * grows and shrinks by one cell at a time, and never rehashes more than one bucket.
 *
 * Each producer is in one queue. A producer with an open transaction is in the queue of open
 * transactions, in the order of their first offsets. Any other producer is in the queue of its
 * account, in the order of the last writes.
 *
 * The table charges its memory to the accounts of the producers (io/budget.h), but does not enforce
 * their limits. Operations take constant time unless they say otherwise.
 *
 * A producer is addressed by its index. Index 0 means none, and any change of the table invalidates
 * all indexes. Not thread-safe.
 */
#pragma once

#include "io/account.h"
#include "io/io.h"
#include "partition/partition_limits.h"
#include "record/marker.h"

enum { PRODUCER_NO_ID = -1 };

/* One of a producer's recent batches, remembered in order to detect duplicates. */
struct producer_entry {
    int64_t offset_first;
    int64_t offset_end;
    struct record_offset record_offset;
    int32_t sequence_first;
    int32_t sequence_count;
    uint8_t refusal;
};

/* The transactions of one producer. All fields are 0 if it has had none. */
struct producer_txn {
    struct offset_pair first; /* Where the latest transaction starts. */
    /* When the producer's latest transaction started, by the time recorded in the log. */
    int64_t start_ms;
    /* The highest transaction number in the producer's markers. Unlike Kafka, the coordinator
     * numbers each producer's transactions. */
    int64_t number;
    int32_t coordinator_epoch; /* The coordinator epoch of the producer's last marker, or -1. */
    bool is_used;
    bool is_open;
};

/* The state of one producer, except for its batches. */
struct producer_row {
    /* The producer's id; PRODUCER_NO_ID if there is no such producer. The other fields are then
     * 0. */
    int64_t id;
    int64_t offset_end; /* End offset of its last batch or marker. */
    struct producer_txn txn;
    uint64_t account;
    /* When the producer last wrote, by the time recorded in the log, in seconds since 1970. */
    uint32_t stamp_s;
    int16_t epoch; /* Producer epoch of its last batch or marker. */
    /* Number of recent batches that are remembered to detect duplicates. All are from the
     * producer's latest epoch. The count is 0 if the log has only a transaction marker for that
     * epoch. */
    uint8_t count;
    /* The batches are in a ring of PRODUCER_BATCHES_REMEMBERED slots. This is the slot for the next
     * one. */
    uint8_t next_slot;
};

/* The producers of one log. A table is empty if all fields after `seed` are 0. It may be moved. */
struct producer_table {
    struct io *io;
    /* Seed of the hash function. It is needed because clients can choose their ids. */
    uint64_t seed;
    struct producer_cell **pages;
    uint32_t page_count_max;
    /* Number of cells (table entries) in use. Every producer's index is less than this. */
    uint32_t cell_count;
    uint32_t producer_count;
};

/** Remove all producers and free all memory. Takes linear time. */
void producer_table_clear(struct producer_table *table);

/* -- Reading -- */

/** Return the index of producer @id, or 0. */
uint32_t producer_table_find(const struct producer_table *table, int64_t id);

/** Return the producer at @index, which must be 0 or below `cell_count`. If there is no producer at
 * that index, the result has the id PRODUCER_NO_ID. */
struct producer_row producer_table_row(const struct producer_table *table, uint32_t index);

/** Return how many recent batches the table can store for the producer at @index without allocating
 * more memory. */
uint8_t producer_table_slot_count(const struct producer_table *table, uint32_t index);

/** Return the recent batch that the producer at @index has stored in @slot of its ring. The result
 * is zeroed if the slot is unused. */
struct producer_entry producer_table_entry(const struct producer_table *table,
                                           uint32_t index,
                                           uint8_t slot);

/** Return the slot, in the ring of recent batches of the producer @row, of its @position-th oldest
 * batch. */
static inline uint8_t producer_slot(const struct producer_row *row, int position)
{
    ASSERT(position >= 0 && position < row->count);
    return (uint8_t)((row->next_slot + PRODUCER_BATCHES_REMEMBERED - row->count + position) %
                     PRODUCER_BATCHES_REMEMBERED);
}

/* -- Queues -- */

/** Return the index of the producer with the oldest open transaction, or 0. */
uint32_t producer_table_oldest_open(const struct producer_table *table);

/** Return the index of the producer of the memory account @account that has been idle the longest,
 * or 0. Producers with an open transaction do not count. */
uint32_t producer_table_oldest(const struct producer_table *table, uint64_t account);

/** Return the index of the next newer producer in the same queue as the one at @index, or 0. */
uint32_t producer_table_newer(const struct producer_table *table, uint32_t index);

/** Return the id of the producer that precedes the one at @index in its queue, or
 * PRODUCER_NO_ID. */
int64_t producer_table_older_id(const struct producer_table *table, uint32_t index);

/** Iterate over the memory accounts that have producers: return the index of the next account's
 * longest idle producer. @index is the previous result, or 0 to begin. Returns 0 after the last
 * account. */
uint32_t producer_table_next_account(const struct producer_table *table, uint32_t index);

/** Restore the order of all queues after producers were added out of order. Takes O(n log n) time
 * and no memory. */
void producer_table_sort(struct producer_table *table);

/* -- Changing -- */

/* Pass this to producer_table_put() as @older_id to place the producer at the end of its queue. */
#define PRODUCER_AFTER_ALL INT64_C(-2)

/**
 * Add or replace the producer @row. Unless @entry is NULL, also store that batch in @slot of the
 * producer's ring of recent batches. The producer is placed behind the producer @older_id in its
 * queue. PRODUCER_NO_ID selects the front of the queue, and PRODUCER_AFTER_ALL the end.
 *
 * Returns false if out of memory. The caller must then clear the table.
 */
[[nodiscard]] bool producer_table_put(struct producer_table *table,
                                      const struct producer_row *row,
                                      const struct producer_entry *entry,
                                      uint8_t slot,
                                      int64_t older_id);

/** Remove the producer at @index. */
void producer_table_remove(struct producer_table *table, uint32_t index);
