/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader epoch cache: maps offset ranges to the epochs that wrote them, to find where two logs
 * diverge.
 *
 * A log is a sequence of offset ranges with increasing epochs. The cache is a table with one row
 * per range: its epoch and start offset. The last range ends at the log end. An epoch is written as
 * `round.node`, its election round and its leader's node id:
 *
 *      epoch     1.1         2.3      5.2
 *      offsets   |0 ....... 40|40 . 47|47 ......... 90|        rows: (1.1, 0) (2.3, 40) (5.2, 47)
 *
 * Each epoch has one leader, which never writes two different batches at the same offset. So two
 * logs with the same (epoch, offset) are identical up to there (EPT-2), and the point of divergence
 * can be found from the tables alone, one epoch at a time rather than one entry at a time. A
 * follower must never truncate to its own, possibly stale, commit offset instead (KIP-101).
 *
 * The table has only the log's recent epochs. Those before its first row are *forgotten*: their
 * batches are committed and in segments, so no truncation can reach them, and only the batches
 * themselves still name them. The first row's epoch may have begun before that row's offset.
 *
 * Invariants:
 *   EPT-1  Rows are strictly increasing in both epoch and start offset.
 *   EPT-2  If two logs have the same epoch at the same offset, they are identical up to and
 *          including that offset.
 *
 * Threads: pure functions.   Memory: the rows belong to the caller.
 */
#pragma once

#include "base/assert.h"
#include "quorum/epoch.h"
#include "quorum/log_position.h"

/* The first offset written in an epoch. */
struct epoch_row {
    int32_t epoch;
    int64_t offset_start;
};

/* The epochs of one log. */
struct epoch_table {
    struct epoch_row *rows; /* Not owned. */
    uint32_t count;
    uint32_t count_max;
    int64_t offset_end; /* The log end offset. */
};

/** Search the whole table; the slow path of epochs_before. */
int32_t epochs_before_slow(const struct epoch_table *table, int64_t offset_end);

/** Search the whole table; the slow path of epochs_end_of. */
struct quorum_position epochs_end_of_slow(const struct epoch_table *table, int32_t epoch);

/** Return the newest epoch and its start offset, or NULL if @table is empty. Nearly all lookups are
 * for this epoch. */
static inline const struct epoch_row *epochs_last(const struct epoch_table *table)
{
    ASSERT(table->count <= table->count_max);
    return table->count > 0 ? &table->rows[table->count - 1] : nullptr;
}

/** Return the epoch of the record at @offset_end - 1, or EPOCH_NONE if that offset is outside the
 * table. */
static inline int32_t epochs_before(const struct epoch_table *table, int64_t offset_end)
{
    const struct epoch_row *last = epochs_last(table);
    bool is_last = last && offset_end > last->offset_start && offset_end <= table->offset_end;
    return is_last ? last->epoch : epochs_before_slow(table, offset_end);
}

/** Return whether @offset is at or before the first row of a table that lacks the log's oldest
 * epochs. epochs_before() cannot tell the epoch of a batch that ends there. */
static inline bool epochs_is_forgotten(const struct epoch_table *table, int64_t offset)
{
    return table->count > 0 && offset <= table->rows[0].offset_start &&
           table->rows[0].offset_start > 0;
}

/** Return the log's last epoch and end offset. */
static inline struct quorum_position epochs_position(const struct epoch_table *table)
{
    const struct epoch_row *last = epochs_last(table);
    ASSERT(!last || last->offset_start <= table->offset_end);
    return (struct quorum_position){last ? last->epoch : EPOCH_NONE, table->offset_end};
}

/** Return whether the table has space for another epoch. */
static inline bool epochs_has_space(const struct epoch_table *table)
{
    return table->count < table->count_max;
}

/** Add the new @epoch to @table and extend the log to @offset_end; the slow path of
 * epochs_append. */
void epochs_append_row(struct epoch_table *table, int32_t epoch, int64_t offset_end);

/** Extend the log to @offset_end in @epoch, which must not be below the last epoch. */
static inline void epochs_append(struct epoch_table *table, int32_t epoch, int64_t offset_end)
{
    const struct epoch_row *last = epochs_last(table);
    ASSERT(offset_end > table->offset_end);
    if (last && last->epoch == epoch) {
        table->offset_end = offset_end;
        return;
    }
    epochs_append_row(table, epoch, offset_end);
}

/** Truncate the table so that the log ends at @offset_end. */
void epochs_truncate(struct epoch_table *table, int64_t offset_end);

/** Reset the table to an empty log that ends at @position, keeping only the epoch of the preceding
 * batch. */
void epochs_reset(struct epoch_table *table, struct quorum_position position);

/** Drop the epochs that end below @offset_start. The epoch of the batch just before @offset_start
 * is kept. */
void epochs_drop_before(struct epoch_table *table, int64_t offset_start);

/** Return the largest epoch at or below @epoch and its end offset in this log, like Kafka's
 * OffsetForLeaderEpoch. If all epochs are higher, returns EPOCH_NONE and the table's first
 * offset. */
static inline struct quorum_position epochs_end_of(const struct epoch_table *table, int32_t epoch)
{
    const struct epoch_row *last = epochs_last(table);
    if (last && last->epoch <= epoch) {
        return (struct quorum_position){last->epoch, table->offset_end};
    }
    return epochs_end_of_slow(table, epoch);
}

/**
 * Return the offset at which the leader should next check whether a follower's log matches its own.
 * The check at @tried failed: the follower lacks the leader's batch that ends there. The follower
 * replied with @theirs: its newest epoch not above the batch's epoch, and that epoch's end offset.
 *
 * If the leader's log also has the epoch in @theirs, the logs match up to where that epoch ends in
 * the log that has less of it. Otherwise they share nothing past the end of the leader's next older
 * epoch. The result is below @tried, and each check rules out an epoch. If the logs share nothing,
 * the result is the first offset in @table.
 */
int64_t epochs_next_probe_offset(const struct epoch_table *table,
                                 struct quorum_position theirs,
                                 int64_t tried);

/** Return whether the log has a batch that ends at @position. */
static inline bool epochs_contain(const struct epoch_table *table, struct quorum_position position)
{
    return position.end <= table->offset_end &&
           epochs_before(table, position.end) == position.epoch;
}

/** Like epochs_contain(), but assume that the log has a forgotten @position unless its epoch is too
 * high. That suits a position that is known to be committed. */
static inline bool epochs_may_contain(const struct epoch_table *table,
                                      struct quorum_position position)
{
    if (epochs_is_forgotten(table, position.end)) {
        return position.epoch <= table->rows[0].epoch;
    }
    return epochs_contain(table, position);
}
