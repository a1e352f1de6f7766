/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks commits and deletions, and builds their batches for `__offsets`. Nothing here changes the
 * state: offsets.c does that when it applies the committed batches.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "group/group_limits.h"
#include "group/group_record.h"
#include "group/offsets.h"
#include "group/offsets_internal.h"
#include "group/offsets_key.h"
#include "group/pending.h"
#include "io/budget.h"

/* Add @record with a header for the owner of @commit, if it has one. To save space, only a group's
 * own record and the first record of a batch include the name. */
static enum pyr_err add_with_owner(struct builder *builder,
                                   struct record record,
                                   const struct group_commit *commit,
                                   struct pyr_error *reterr)
{
    bool has_name = builder->record_count == 0 || record.key.data[0] == MEMBERS_KIND;
    size_t name_bytes = has_name ? strlen(commit->owner_name.text) : 0;
    uint8_t value[sizeof commit->owner + sizeof commit->owner_name];

    put_le64(value, commit->owner);
    memcpy(value + sizeof commit->owner, commit->owner_name.text, name_bytes);
    const struct record_header header = {bytes_of_text(OWNER_HEADER),
                                         {value, sizeof commit->owner + name_bytes}};

    record.headers = &header;
    record.header_count = commit->owner != ACCOUNT_NODE;
    return builder_add(builder, &record, reterr);
}

/* What a commit needs. */
struct commit_cost {
    size_t stored_bytes;  /* How much it adds to the stored offsets, once it takes effect. */
    size_t pending_bytes; /* What it holds until its transaction ends. */
    uint32_t new_rows;
};

/* Add @row of @commit to @cost; see offsets_check_commit() for @share_bytes. */
static void add_row_cost(const struct offsets *offsets,
                         const struct group_commit *commit,
                         const struct wire_group_offset *row,
                         size_t share_bytes,
                         struct commit_cost *cost)
{
    struct row_key key = offsets_row_key(commit->group, row);
    size_t key_count = row_key_bytes(&key).count;
    size_t value_count = share_bytes > 0 ? share_bytes : ROW_VALUE_BYTES_MIN + row->metadata.count;
    struct kv_view stored;
    bool is_found = kv_map_get(&offsets->rows, row_key_bytes(&key), &stored);
    size_t bytes = offsets_row_bytes(key_count, value_count, share_bytes > 0);
    size_t freed_bytes = is_found ? offsets_row_charge(&stored).bytes : 0;

    cost->stored_bytes += bytes - MIN(freed_bytes, bytes);
    cost->pending_bytes +=
        commit->is_transactional ? pending_offset_bytes(key_count, value_count) : 0;
    cost->new_rows += !is_found && !offsets_is_pending(offsets, commit->group, row);
}

/* Return what @cost adds to the state at once. */
static size_t cost_bytes(const struct commit_cost *cost)
{
    return MAX(cost->stored_bytes, cost->pending_bytes);
}

static bool admit_commit(struct io *io, uint64_t owner, const struct commit_cost *cost)
{
    if (cost->stored_bytes == 0 && /* GRP-7 */
        (cost->pending_bytes == 0 ||
         budget_admits_margin(io, owner, MEMORY_OPEN_TRANSACTIONS, cost->pending_bytes))) {
        return true;
    }
    return budget_admits(io, owner, MEMORY_OFFSETS, cost_bytes(cost));
}

enum pyr_err offsets_check_commit(const struct offsets *offsets,
                                  const struct group_commit *commit,
                                  size_t share_bytes,
                                  size_t *ret_added_bytes,
                                  struct pyr_error *reterr)
{
    TRY(group_name_check(commit->group, reterr));
    const struct group_summary summary = offsets_find_summary(offsets, commit->group);
    struct commit_cost cost = {0};

    if (summary.rows == 0) {
        cost.stored_bytes =
            offsets_summary_charge(commit->group, (struct group_summary){.rows = 1}).bytes;
    }
    for (size_t index = 0; index < commit->row_count; index++) {
        const struct wire_group_offset *row = &commit->rows[index];
        if (row->partition < 0 || row->offset < -1 ||
            row->metadata.count > OFFSETS_METADATA_BYTES_MAX) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "invalid offset commit: partition %" PRId32 ", offset %" PRId64
                           ", %zu bytes of metadata",
                           row->partition, row->offset, row->metadata.count);
        }
        add_row_cost(offsets, commit, row, share_bytes, &cost);
    }
    if (commit->row_count > OFFSETS_GROUP_ROWS_MAX ||
        (cost.new_rows > 0 && summary.rows + cost.new_rows > OFFSETS_GROUP_ROWS_MAX)) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "a group can commit offsets for at most %d partitions",
                       OFFSETS_GROUP_ROWS_MAX);
    }
    if (commit->is_transactional &&
        pending_offsets_count(&offsets->pending, commit->producer_id) > OFFSETS_TXN_ROWS_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "a transaction can commit offsets for at most %d partitions",
                       OFFSETS_TXN_ROWS_MAX);
    }
    if (!admit_commit(offsets->io, commit->owner, &cost)) {
        return err_set(reterr, PYR_ERR_BUSY, "no memory for %zu more bytes of offsets",
                       cost_bytes(&cost));
    }
    *ret_added_bytes = cost_bytes(&cost);
    return PYR_OK;
}

enum pyr_err offsets_commit(const struct offsets *offsets,
                            const struct group_commit *commit,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr)
{
    size_t added_bytes = 0;
    TRY(offsets_check_commit(offsets, commit, 0, &added_bytes, reterr));
    struct builder builder;
    builder_init(&builder, memory);
    uint8_t value[ROW_VALUE_BYTES_MIN + OFFSETS_METADATA_BYTES_MAX];
    for (size_t index = 0; index < commit->row_count; index++) {
        const struct wire_group_offset *row = &commit->rows[index];
        struct row_key key = offsets_row_key(commit->group, row);
        value[0] = ROW_VERSION;
        put_le64(value + 1, (uint64_t)row->offset);
        put_le32(value + ROW_EPOCH_POSITION, (uint32_t)row->epoch);
        if (row->metadata.count > 0) {
            memcpy(value + ROW_VALUE_BYTES_MIN, row->metadata.data, row->metadata.count);
        }
        struct record record = {.timestamp = commit->now_ms,
                                .key = row_key_bytes(&key),
                                .value = {value, ROW_VALUE_BYTES_MIN + row->metadata.count}};
        TRY(add_with_owner(&builder, record, commit, reterr));
    }
    *ret_batch = (struct offsets_batch){.expected_end = -1, .added_bytes = added_bytes};
    if (commit->row_count > 0) {
        ret_batch->batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    }
    return PYR_OK;
}

enum pyr_err offsets_delete(const struct offsets *offsets,
                            const struct group_commit *commit,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr)
{
    struct builder builder;
    builder_init(&builder, memory);
    for (size_t index = 0; index < commit->row_count; index++) {
        struct wire_group_offset row = commit->rows[index];
        if (!offsets_find(offsets, commit->group, &row) &&
            !offsets_is_pending(offsets, commit->group, &row)) {
            continue;
        }
        struct row_key key = offsets_row_key(commit->group, &row);
        struct record record = {.timestamp = commit->now_ms, .key = row_key_bytes(&key)};
        TRY(builder_add(&builder, &record, reterr));
    }
    *ret_batch = (struct offsets_batch){.expected_end = -1};
    if (builder.record_count > 0) {
        ret_batch->batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    }
    return PYR_OK;
}

enum pyr_err offsets_store_members(const struct group_commit *commit,
                                   struct bytes record,
                                   struct bytes_mut memory,
                                   struct offsets_batch *ret_batch,
                                   struct pyr_error *reterr)
{
    ASSERT(offsets_is_group_name(commit->group));
    struct builder builder;
    builder_init(&builder, memory);
    TRY(offsets_add_group(&builder, commit, record, reterr));
    *ret_batch = (struct offsets_batch){.batch = builder_seal(&builder, &BATCH_IDENTITY_NONE),
                                        .expected_end = -1};
    return PYR_OK;
}

size_t offsets_deletion_bytes(const struct offsets *offsets, struct bytes group)
{
    struct bytes members = {0};
    size_t row_count = offsets_find_summary(offsets, group).rows;

    (void)offsets_members(offsets, group, &members);
    return OFFSETS_BATCH_HEAD_BYTES + members.count +
           (row_count * (OFFSETS_ROW_HEAD_BYTES + group.count));
}

enum pyr_err offsets_delete_group(const struct offsets *offsets,
                                  struct bytes group,
                                  int64_t now_ms,
                                  struct bytes_mut memory,
                                  struct offsets_batch *ret_batch,
                                  struct pyr_error *reterr)
{
    struct offsets_batch batch = {.expected_end = offsets->offset_end};
    struct builder builder;
    builder_init(&builder, memory);
    struct wire_group_offset row = {.partition = -1};
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && offsets_next(offsets, group, &row)) { /* GRP-2 */
        struct row_key key = offsets_row_key(group, &row);
        struct record record = {.timestamp = now_ms, .key = row_key_bytes(&key)};
        err = builder_add(&builder, &record, reterr);
    }
    struct row_key prefix =
        offsets_is_group_name(group) ? offsets_row_key(group, nullptr) : (struct row_key){0};
    struct pending_offset pending = {.producer_id = -1, .key = row_key_bytes(&prefix)};
    while (err == PYR_OK && prefix.count > 0 &&
           pending_offsets_next(&offsets->pending, row_key_bytes(&prefix), &pending)) {
        struct record record = {.timestamp = now_ms, .key = pending.key};
        err = builder_add(&builder, &record, reterr);
    }
    struct bytes members;
    if (err == PYR_OK && offsets_members(offsets, group, &members)) {
        struct row_key key = offsets_members_key(group);
        struct record record = {.timestamp = now_ms, .key = row_key_bytes(&key)};
        err = builder_add(&builder, &record, reterr);
    }
    /* If some tombstones did not fit in the batch, the next call deletes the rest. */
    batch.is_partial = err != PYR_OK;
    if (builder.record_count > 0) {
        batch.batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    } else if (err != PYR_OK) {
        return err;
    }
    *ret_batch = batch;
    return PYR_OK;
}

enum pyr_err offsets_expire(const struct offsets *offsets,
                            struct bytes group,
                            int64_t now_ms,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr)
{
    struct bytes members = {0};
    if (offsets_may_expire(offsets, group) || !offsets_members(offsets, group, &members)) {
        return offsets_delete_group(offsets, group, now_ms, memory, ret_batch, reterr);
    }
    uint64_t owner = offsets_owner(offsets, group);
    const struct group_commit rewrite = {.group = group,
                                         .now_ms = now_ms,
                                         .owner = owner,
                                         .owner_name = budget_account_name(offsets->io, owner)};
    TRY(offsets_store_members(&rewrite, members, memory, ret_batch, reterr));
    ret_batch->expected_end = offsets->offset_end;
    return PYR_OK;
}

enum pyr_err offsets_add_row(struct builder *builder,
                             const struct group_commit *commit,
                             const struct wire_group_offset *row,
                             struct bytes value,
                             struct pyr_error *reterr)
{
    struct row_key key = offsets_row_key(commit->group, row);
    const struct record record = {commit->now_ms, row_key_bytes(&key), .value = value};
    return add_with_owner(builder, record, commit, reterr);
}

enum pyr_err offsets_add_member(struct builder *builder,
                                const struct group_commit *commit,
                                struct bytes id,
                                struct bytes value,
                                struct pyr_error *reterr)
{
    uint8_t space[MEMBER_KEY_BYTES_MAX];
    const struct record record = {commit->now_ms, offsets_member_key(commit->group, id, space),
                                  .value = value};
    return add_with_owner(builder, record, commit, reterr);
}

enum pyr_err offsets_add_group(struct builder *builder,
                               const struct group_commit *commit,
                               struct bytes value,
                               struct pyr_error *reterr)
{
    struct row_key key = offsets_members_key(commit->group);
    const struct record record = {commit->now_ms, row_key_bytes(&key), .value = value};
    return add_with_owner(builder, record, commit, reterr);
}

enum pyr_err offsets_add_head(struct builder *builder,
                              const struct group_commit *commit,
                              const struct group_record_head *head,
                              struct pyr_error *reterr)
{
    uint8_t value[GROUP_RECORD_SHORT_BYTES_MAX];
    size_t value_bytes = group_record_put_short(head, value);

    return offsets_add_group(builder, commit, (struct bytes){value, value_bytes}, reterr);
}

enum pyr_err offsets_add_share_head(struct builder *builder,
                                    const struct group_commit *commit,
                                    struct pyr_error *reterr)
{
    const struct group_record_head head = {.kind = GROUP_KIND_SHARE};
    return offsets_add_head(builder, commit, &head, reterr);
}
