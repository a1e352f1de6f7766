/* SPDX-License-Identifier: Apache-2.0 */
/*
 * group/offsets - how far groups of consumers have read: the fold over a partition of `__offsets`.
 *
 * Part of the path:  client's commit -> [offsets_commit] -> __offsets -> [offsets_fold] -> its
 * fetch
 *
 * A group belongs to one partition of `__offsets`, by the hash of its name. Who leads that
 * partition takes the group's commits, as records under (group, topic, partition), and answers from
 * the fold over what is committed. Every replica folds the same, so the next leader goes on without
 * a word.
 *
 *     orders-app | topic 9c41.. | 5   ->   offset 1042, "host 7"
 *
 * A group that has committed nothing for a long time is forgotten as a whole: never only some of
 * its partitions, since a quiet one may not have moved for years while the group is at work on
 * others, and would be read anew. The leader decides that, and appends the records that take the
 * offsets back only if nothing came between: a group that wakes up just then keeps them.
 *
 * Invariants:
 *   GRP-1  The same records give the same offsets, however they were cut into calls
 *   GRP-2  A group is forgotten whole, and only if it has no members and committed nothing within
 *          the time set, or if somebody asks for it
 *
 * Threads: the partition's owner. No clock: times are arguments.   Memory: at most four times
 * OFFSETS_BYTES_MAX, and commits that need more are refused beyond the first quarter.
 * Reference: docs/reference/formats/offsets.md.
 */
#ifndef GROUP_OFFSETS_H
#define GROUP_OFFSETS_H

#include "kv/skiplist.h"
#include "metadata/records.h"

/* The topic that keeps them. */
#define OFFSETS_TOPIC "__offsets"

/* What a batch takes beside the keys and values of its records: at most so much, and for each
 * record. */
#define OFFSETS_BATCH_HEAD_BYTES ((size_t)256)
#define OFFSETS_ROW_HEAD_BYTES   ((size_t)64)

struct offsets;

/* How far a group has read one partition. */
struct group_offset {
    struct topic_id topic;
    int32_t partition;
    int64_t offset;        /* What it reads next. */
    struct bytes metadata; /* What the group wrote beside it; at most OFFSETS_METADATA_BYTES_MAX. */
};

/* A batch for the log. */
struct offsets_batch {
    struct bytes_mut batch; /* None: there is nothing to append. */
    int64_t expected_end;   /* Append it only if the log ends here; -1: wherever it does. */
    struct bytes group;     /* Of offsets_expire: whose it is. Borrowed until the next fold. */
};

/** Return which of @partition_count partitions of `__offsets` keeps the offsets of @group. */
int32_t offsets_partition(struct bytes group, int32_t partition_count);

/** Make an empty fold. Gives: offsets_destroy. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err offsets_create(struct io *io,
                                       uint64_t seed,
                                       struct offsets **ret_offsets,
                                       struct pyr_error *reterr);

/** Free @offsets (NULL does nothing). */
void offsets_destroy(struct offsets *offsets);

/** Fold in the committed @batches, whole ones as read from offsets_end on. Errors as kv_replay_end;
 * PYR_ERR_VERSION and PYR_ERR_CORRUPT: a record that cannot be read; PYR_ERR_NO_MEMORY. After these
 * the fold takes nothing more, PYR_ERR_FAILED, and is begun anew. */
MUST_CHECK enum pyr_err offsets_fold(struct offsets *offsets,
                                     struct bytes batches,
                                     struct pyr_error *reterr);

/** Forget all groups, and go on at @offset, where the log begins: it has lost more than was folded,
 * and what is left says all that still counts. */
void offsets_restart(struct offsets *offsets, int64_t offset);

/** Return the offset behind the last record folded. */
int64_t offsets_end(const struct offsets *offsets);

/** Return how many groups there are. */
uint32_t offsets_groups(const struct offsets *offsets);

/**
 * Find how far @group has read @row's partition, fill that in and return whether it is known.
 *
 * The metadata is borrowed until the next fold.
 */
bool offsets_find(const struct offsets *offsets, struct bytes group, struct group_offset *row);

/** Step @row to the next partition of @group, by topic id and number; begin with a zeroed one whose
 * partition is -1. As offsets_find. */
bool offsets_next(const struct offsets *offsets, struct bytes group, struct group_offset *row);

/* What a group wants kept. */
struct group_commit {
    struct bytes group;
    const struct group_offset *rows;
    size_t row_count;
    int64_t now_ms; /* By the log's clock. */
};

/**
 * Make the batch that keeps what @commit says, in @memory.
 *
 * PYR_ERR_INVALID: a name or a row that makes no sense; PYR_ERR_TOO_LARGE: the group would have
 * more than OFFSETS_GROUP_ROWS_MAX partitions, or @memory is too little; PYR_ERR_BUSY: this
 * partition of
 * `__offsets` keeps as much as it can.
 */
MUST_CHECK enum pyr_err offsets_commit(const struct offsets *offsets,
                                       const struct group_commit *commit,
                                       struct bytes_mut memory,
                                       struct offsets_batch *ret_batch,
                                       struct pyr_error *reterr);

/** Make the batch that forgets the group that is idle longest, if that is for @idle_ms at @now_ms,
 * in @memory, of OFFSETS_BATCH_BYTES_MAX; or the one that says it has members still. The leader
 * asks now and then. */
MUST_CHECK enum pyr_err offsets_expire(const struct offsets *offsets,
                                       int64_t now_ms,
                                       int64_t idle_ms,
                                       struct bytes_mut memory,
                                       struct offsets_batch *ret_batch,
                                       struct pyr_error *reterr);

/** Make the batch that forgets @group with all it has, in @memory, of OFFSETS_BATCH_BYTES_MAX; none
 * if there is no such group. Of one that came to more than OFFSETS_GROUP_ROWS_MAX, by commits that
 * were under way at once, as much as fits. */
MUST_CHECK enum pyr_err offsets_forget(const struct offsets *offsets,
                                       struct bytes group,
                                       int64_t now_ms,
                                       struct bytes_mut memory,
                                       struct offsets_batch *ret_batch,
                                       struct pyr_error *reterr);

/* -- Groups, and the records of their members (coordinator.h) -- */

/** Check that a group may be called @group. PYR_ERR_INVALID. */
MUST_CHECK enum pyr_err offsets_group_check(struct bytes group, struct pyr_error *reterr);

/** Return whether no more partitions and members can be kept. */
bool offsets_is_full(const struct offsets *offsets);

/** Step @group to the next one in the order of their names, and return whether there is one. Begin
 * with an empty name; borrowed until the next fold. */
bool offsets_group_next(const struct offsets *offsets, struct bytes *group);

/** Find the record of @group's members and return whether there is one. Borrowed until the next
 * fold. */
bool offsets_members(const struct offsets *offsets, struct bytes group, struct bytes *ret_record);

/** Make the batch that keeps @record, of the members of @group, in @memory. PYR_ERR_TOO_LARGE:
 * that is too little. */
MUST_CHECK enum pyr_err offsets_keep_members(struct bytes group,
                                             struct bytes record,
                                             int64_t now_ms,
                                             struct bytes_mut memory,
                                             struct offsets_batch *ret_batch,
                                             struct pyr_error *reterr);

#endif /* GROUP_OFFSETS_H */
