/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Committed consumer offsets: the state built by applying one partition of `__offsets`.
 *
 * A group is mapped to a partition of `__offsets` by the hash of its name. The leader of that
 * partition appends the group's commits as records keyed by (group, topic, partition), and serves
 * fetches from the committed state. Every replica builds the same state, so a new leader can take
 * over at once.
 *
 *     orders-app | topic 9c41.. | 5   ->   offset 1042, leader epoch 2049, metadata "host 7"
 *
 * An idle group expires as a whole, never partition by partition. Otherwise an active group would
 * lose its position in a partition that has had no new records for a long time. The leader appends
 * the group's tombstones only if the log has not grown since it found the group idle, so a group
 * that commits at that moment keeps its offsets.
 *
 * The offsets in a transactional batch are pending until the producer's marker commits or aborts
 * them. They count as activity of their group.
 *
 * Each record names the account (io/budget.h) that wrote it, and every replica charges the record
 * to that account. The owner of a group is the account that wrote to it last.
 *
 * Invariants:
 *   GRP-1  Applying the same log records always produces the same committed group offsets, whether
 *          they are applied in one call or in several.
 *   GRP-2  A group is deleted as a whole, and only on request or when it has no members and has
 *          committed nothing within the retention time. A group that has asked to keep its offsets
 *          is deleted only on request.
 *   GRP-7  A commit is charged to the account that makes it, and is refused for memory only if it
 *          adds to the stored offsets, or if the open transactions of a full account exceed the
 *          margin of the budget.
 *   GRP-8  Of the committed records for a partition's offset, the last one in the log takes effect,
 *          in whatever order their transactions commit. Compaction keeps that same record.
 *
 * Threads: only the partition's thread. Reads no clock.
 * Reference: docs/reference/formats/offsets.md.
 */
#pragma once

#include "group/group_record.h"
#include "group/member_record.h"
#include "io/account.h"
#include "kv/skiplist.h"
#include "metadata/group_config.h"
#include "metadata/topics.h"
#include "record/builder.h"
#include "wire/messages.h"

/* Upper bounds on the encoding overhead per batch and per record. */
#define OFFSETS_BATCH_HEAD_BYTES ((size_t)320)
#define OFFSETS_ROW_HEAD_BYTES   ((size_t)68)

struct offsets;

/* A batch to append to `__offsets`. */
struct offsets_batch {
    struct bytes_mut batch; /* Empty if there is nothing to append. */
    int64_t expected_end;   /* Append only if the log ends at this offset; -1 for no condition. */
    size_t added_bytes;     /* How much a commit grows the state. */
    bool is_partial;        /* The batch deletes only a part of the group. */
};

/** Return which of the @partition_count partitions of `__offsets` stores @group. */
int32_t offsets_partition(struct bytes group, int32_t partition_count);

/** Create an empty offsets table. The caller must free it with offsets_destroy(). Fails with
 * PYR_ERR_NO_MEMORY. */
enum pyr_err offsets_create(struct io *io,
                            uint64_t seed,
                            struct offsets **ret_offsets,
                            struct pyr_error *reterr);

/** Free @offsets, which may be NULL. */
void offsets_destroy(struct offsets *offsets);

/**
 * Apply committed @batches, which must be whole batches read from offsets_end onward.
 *
 * Returns the errors of kv_replay_end. Applying a record can also fail, with PYR_ERR_VERSION or
 * PYR_ERR_CORRUPT if it is undecodable, or with PYR_ERR_NO_MEMORY. After a record has failed, every
 * call returns PYR_ERR_FAILED until offsets_reset.
 */
enum pyr_err offsets_apply(struct offsets *offsets, struct bytes batches, struct pyr_error *reterr);

/** Forget everything in @offsets, and resume applying its log at @offset, the new log start.
 * Nothing is lost, because compaction keeps every live record at or after the log start. */
void offsets_reset(struct offsets *offsets, int64_t offset);

/** Return the next offset to apply. */
int64_t offsets_end(const struct offsets *offsets);

/** Return the number of groups. */
uint32_t offsets_group_count(const struct offsets *offsets);

/**
 * Look up the committed offset of @group for the topic and partition in @row, and fill in the rest
 * of @row. Returns false if there is none.
 *
 * The bytes that @row->metadata points to are valid until the next call to offsets_apply.
 */
bool offsets_find(const struct offsets *offsets, struct bytes group, struct wire_group_offset *row);

/** Advance @row to the next partition of @group, ordered by topic id and partition. Start with a
 * zeroed row whose partition is -1. Otherwise like offsets_find. */
bool offsets_next(const struct offsets *offsets, struct bytes group, struct wire_group_offset *row);

/** Return whether an open transaction may yet change the offset of @group for the topic and
 * partition in @row. */
bool offsets_is_pending(const struct offsets *offsets,
                        struct bytes group,
                        const struct wire_group_offset *row);

/* A request to commit offsets. */
struct group_commit {
    struct bytes group;
    const struct wire_group_offset *rows;
    size_t row_count;
    /* The current time, by the clock that the `__offsets` log uses for retention. */
    int64_t now_ms;
    uint64_t owner; /* The account that is charged for the records. */
    struct account_name owner_name;
    bool is_transactional; /* The caller will add the batch to the transaction of `producer_id`. */
    int64_t producer_id;
};

/**
 * Build, in @memory, the record batch that stores the consumer group offsets in @commit.
 *
 * PYR_ERR_INVALID: the group name or a partition's entry is invalid. PYR_ERR_TOO_LARGE: the group
 * would exceed OFFSETS_GROUP_ROWS_MAX partitions, or @memory is too small. PYR_ERR_BUSY: the budget
 * does not admit what the commit adds.
 */
enum pyr_err offsets_commit(const struct offsets *offsets,
                            const struct group_commit *commit,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr);

/** Make the checks of offsets_commit(), and find how much @commit would grow the state. Its rows
 * store the state of share partitions in @share_bytes each, or else offsets if that is 0. */
enum pyr_err offsets_check_commit(const struct offsets *offsets,
                                  const struct group_commit *commit,
                                  size_t share_bytes,
                                  size_t *ret_added_bytes,
                                  struct pyr_error *reterr);

/** Build the batch that deletes the offsets of the partitions in @commit. It is empty if the group
 * has none of them. PYR_ERR_TOO_LARGE: @memory is too small. */
enum pyr_err offsets_delete(const struct offsets *offsets,
                            const struct group_commit *commit,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr);

/** Find the longest-idle group, and return whether it has been idle for @idle_ms at @now_ms. Its
 * name is valid until the next offsets_apply. The leader calls this periodically. */
bool offsets_find_idle(const struct offsets *offsets,
                       int64_t now_ms,
                       int64_t idle_ms,
                       struct bytes *ret_group);

/** Return whether @group has no members, and has not asked to keep its offsets. */
bool offsets_may_expire(const struct offsets *offsets, struct bytes group);

/** Build the batch that deletes the idle @group. If the group may not expire, the batch instead
 * rewrites its membership record, which restarts the idle time. */
enum pyr_err offsets_expire(const struct offsets *offsets,
                            struct bytes group,
                            int64_t now_ms,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr);

/** Return how much memory offsets_expire() or offsets_delete_group() needs for all of @group. */
size_t offsets_deletion_bytes(const struct offsets *offsets, struct bytes group);

/** Build the batch that deletes @group and its offsets, or as much as fits into @memory. It is
 * empty if there is no such group. */
enum pyr_err offsets_delete_group(const struct offsets *offsets,
                                  struct bytes group,
                                  int64_t now_ms,
                                  struct bytes_mut memory,
                                  struct offsets_batch *ret_batch,
                                  struct pyr_error *reterr);

/* -- Groups and their membership records (see classic.h) -- */

/** Return whether @group has offsets or a membership record. */
bool offsets_has_group(const struct offsets *offsets, struct bytes group);

/** Return the time of the last write to @group, or 0 if there is no such group. */
int64_t offsets_written_ms(const struct offsets *offsets, struct bytes group);

/** Return the owner of @group, or 0 if it has none. */
uint64_t offsets_owner(const struct offsets *offsets, struct bytes group);

/** Advance @group to the next group name in order. Start with an empty name. Returns false at the
 * end. The name is valid until the next offsets_apply. */
bool offsets_group_next(const struct offsets *offsets, struct bytes *group);

/** Find the membership record of @group. Returns false if there is none. The record is valid until
 * the next offsets_apply. */
bool offsets_members(const struct offsets *offsets, struct bytes group, struct bytes *ret_record);

/** Build the batch that stores @record as the membership record of @commit->group.
 * PYR_ERR_TOO_LARGE: @memory is too small. */
enum pyr_err offsets_store_members(const struct group_commit *commit,
                                   struct bytes record,
                                   struct bytes_mut memory,
                                   struct offsets_batch *ret_batch,
                                   struct pyr_error *reterr);

/* -- KIP-848 consumer groups and share groups -- */

/** Return the head of the record of @group, or zeros if it has none. */
struct group_record_head offsets_group_head(const struct offsets *offsets, struct bytes group);

/** Return the stored kind of @group. A group without a record is classic. */
enum group_kind offsets_group_kind(const struct offsets *offsets, struct bytes group);

/** Advance @id to the next member of @group that has a record of its own. Start with an empty id.
 * The results are valid until the next offsets_apply. */
bool offsets_member_next(const struct offsets *offsets,
                         struct bytes group,
                         struct bytes *id,
                         struct member_record *ret_record);

/** Find the stored value of @group for the topic and partition in @row. It is valid until the next
 * offsets_apply. */
bool offsets_row_value(const struct offsets *offsets,
                       struct bytes group,
                       const struct wire_group_offset *row,
                       struct bytes *ret_value);

/** Add @value, or a tombstone if it is null, for the topic and partition in @row. Like the
 * functions below, this fails with PYR_ERR_TOO_LARGE if @builder is full. */
enum pyr_err offsets_add_row(struct builder *builder,
                             const struct group_commit *commit,
                             const struct wire_group_offset *row,
                             struct bytes value,
                             struct pyr_error *reterr);

/** Add the record @value of the member @id, or a tombstone if it is null. */
enum pyr_err offsets_add_member(struct builder *builder,
                                const struct group_commit *commit,
                                struct bytes id,
                                struct bytes value,
                                struct pyr_error *reterr);

/** Add @value as the record of the group. */
enum pyr_err offsets_add_group(struct builder *builder,
                               const struct group_commit *commit,
                               struct bytes value,
                               struct pyr_error *reterr);

/** Add the record of a group that is not classic. */
enum pyr_err offsets_add_head(struct builder *builder,
                              const struct group_commit *commit,
                              const struct group_record_head *head,
                              struct pyr_error *reterr);

/** Add the record that creates an empty share group. */
enum pyr_err offsets_add_share_head(struct builder *builder,
                                    const struct group_commit *commit,
                                    struct pyr_error *reterr);
