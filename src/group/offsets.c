/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-memory state is three tables: `rows` holds the latest `__offsets` record for each key, and
 * `groups` and `idle` index it. A key in `rows` starts with the byte 1 for a committed offset, or 2
 * for a group's membership. The 0 is a NUL byte that ends the group name.
 *
 *     rows      1, group, 0, topic id, partition   ->  version, offset, leader epoch, metadata
 *               2, group                           ->  membership record (group_record.c)
 *               3, group, 0, member id             ->  one member (member_record.c)
 *     groups    group                              ->  struct group_summary
 *     idle      time of the last write, group      ->  -
 *
 * A group's last-write time never decreases. The leader uses that time only to find idle groups,
 * which it then deletes by appending tombstones to `__offsets`.
 */
#include "group/offsets.h"

#include "base/assert.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "group/group_limits.h"
#include "group/group_record.h"
#include "group/offsets_internal.h"
#include "group/offsets_key.h"
#include "group/pending.h"
#include "group/share_record.h"
#include "io/budget.h"
#include "kv/replay.h"
#include "record/marker.h"
#include "record/partitioner.h"

static_assert((int)ROW_KEY_BYTES_MAX <= PENDING_KEY_BYTES_MAX, "any offset can be pending");

bool offsets_is_group_name(struct bytes name)
{
    return group_name_check(name, nullptr) == PYR_OK;
}

/* Validate a membership record. */
static enum pyr_err check_members(const struct record_view *record, struct pyr_error *reterr)
{
    struct group_record_head head;
    if (record->key.count < 2 || !offsets_is_group_name(offsets_key_group(record->key))) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed group record key of %zu bytes",
                       record->key.count);
    }
    if (!record_is_null(record->value)) {
        return group_record_head(record->value, &head, reterr);
    }
    return PYR_OK;
}

/* Validate an offset record. */
static enum pyr_err check_row(const struct record_view *record, struct pyr_error *reterr)
{
    const struct bytes *key = &record->key;
    bool has_value = !record_is_null(record->value);
    if (key->count <= 1 + ROW_TAIL_BYTES || !offsets_is_group_name(offsets_key_group(*key)) ||
        key->data[key->count - ROW_TAIL_BYTES] != 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed offset record key of %zu bytes",
                       key->count);
    }
    if (has_value && record->value.count > 0 && record->value.data[0] > SHARE_RECORD_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "offset record has version %d, but this build supports only up to %d; "
                       "upgrade this node",
                       record->value.data[0], SHARE_RECORD_VERSION);
    }
    if (has_value && !share_record_read(record->value, &(struct share_record){0}) &&
        (record->value.count < ROW_VALUE_BYTES_MIN || record->value.data[0] != ROW_VERSION)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed offset record of %zu bytes",
                       record->value.count);
    }
    return PYR_OK;
}

int32_t offsets_partition(struct bytes group, int32_t partition_count)
{
    return partitioner_partition(group, partition_count);
}

enum pyr_err offsets_create(struct io *io,
                            uint64_t seed,
                            struct offsets **ret_offsets,
                            struct pyr_error *reterr)
{
    struct offsets *offsets = io_alloc(io, sizeof *offsets, alignof(struct offsets));
    if (!offsets) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory allocating the consumer offsets table");
    }
    offsets->io = io;
    kv_map_init(&offsets->rows, io, seed, UINT64_MAX);
    kv_map_init(&offsets->groups, io, seed, UINT64_MAX);
    kv_map_init(&offsets->idle, io, seed, UINT64_MAX);
    kv_map_init(&offsets->pending.by_key, io, seed, UINT64_MAX);
    kv_map_init(&offsets->pending.by_producer, io, seed, UINT64_MAX);
    *ret_offsets = offsets;
    return PYR_OK;
}

void offsets_destroy(struct offsets *offsets)
{
    if (offsets) {
        offsets_reset(offsets, 0);
        io_free(offsets->io, offsets);
    }
}

struct group_summary offsets_find_summary(const struct offsets *offsets, struct bytes group)
{
    struct kv_view view;
    struct group_summary summary = {0};
    if (kv_map_get(&offsets->groups, group, &view)) {
        memcpy(&summary, view.value.data, sizeof summary);
    }
    return summary;
}

/* -- Charges -- */

size_t offsets_row_bytes(size_t key_bytes, size_t value_bytes, bool is_share)
{
    return KV_MAP_ENTRY_BYTES + key_bytes + MAX(value_bytes, is_share ? SHARE_ROW_BYTES_MIN : 0);
}

struct charge offsets_row_charge(const struct kv_view *row)
{
    uint64_t owner = (uint64_t)row->version;
    size_t bytes = row->key.count + row->value.count;

    if (row->key.data[0] == ROW_KIND) {
        bool is_share = row->value.data[0] == SHARE_RECORD_VERSION;
        return (struct charge){owner, is_share ? MEMORY_SHARE_STATE : MEMORY_OFFSETS,
                               offsets_row_bytes(row->key.count, row->value.count, is_share)};
    }
    size_t loaded_bytes = row->key.data[0] == MEMBERS_KIND
                              ? group_record_loaded_bytes(offsets_key_group(row->key), row->value)
                              : bytes + MEMBER_LOADED_BYTES;
    return (struct charge){owner, MEMORY_GROUPS, KV_MAP_ENTRY_BYTES + bytes + loaded_bytes};
}

static struct charge pending_charge(const struct pending_offset *pending)
{
    return (struct charge){pending->owner, MEMORY_OPEN_TRANSACTIONS,
                           pending_offset_bytes(pending->key.count, pending->value.count)};
}

struct charge offsets_summary_charge(struct bytes group, struct group_summary summary)
{
    size_t bytes = (2 * (KV_MAP_ENTRY_BYTES + group.count)) + sizeof summary + IDLE_TIME_BYTES;

    return (struct charge){summary.owner, MEMORY_GROUPS, summary.rows > 0 ? bytes : 0};
}

/* Most commits replace an offset by one of the same size and owner, and need no lock. */
static void replace_charge(const struct offsets *offsets, struct charge before, struct charge after)
{
    if (before.account != after.account || before.use != after.use || before.bytes != after.bytes) {
        budget_charge(offsets->io, after.account, after.use, (int64_t)after.bytes);
        budget_charge(offsets->io, before.account, before.use, -(int64_t)before.bytes);
    }
}

static void release_charges(const struct offsets *offsets)
{
    const struct bytes start = bytes_of_text("");
    struct pending_offset pending = {.producer_id = -1, .key = start};
    struct kv_view view = {.key = start};

    while (kv_map_after(&offsets->rows, view.key, &view)) {
        replace_charge(offsets, offsets_row_charge(&view), (struct charge){0});
    }
    for (struct bytes group = start; offsets_group_next(offsets, &group);) {
        replace_charge(offsets, offsets_summary_charge(group, offsets_find_summary(offsets, group)),
                       (struct charge){0});
    }
    while (pending_offsets_next(&offsets->pending, start, &pending)) {
        replace_charge(offsets, pending_charge(&pending), (struct charge){0});
    }
}

/* -- Applying records -- */

/* Update the `groups` and `idle` indexes for a change of @group from @before to @after. */
static enum pyr_err set_group(struct offsets *offsets,
                              struct bytes group,
                              struct group_summary before,
                              struct group_summary after,
                              struct pyr_error *reterr)
{
    ASSERT(before.rows > 0 || after.rows > 0);
    if (before.rows > 0 && (after.rows == 0 || after.time_ms != before.time_ms)) {
        struct row_key idle = offsets_idle_key(group, before.time_ms);
        bool was_there = kv_map_delete(&offsets->idle, row_key_bytes(&idle));
        ASSERT(was_there);
    }
    if (after.rows > 0 && (before.rows == 0 || after.time_ms != before.time_ms)) {
        struct row_key idle = offsets_idle_key(group, after.time_ms);
        TRY(kv_map_put(&offsets->idle, row_key_bytes(&idle), (struct bytes){0}, 0, reterr));
    }
    if (after.rows == 0) {
        bool was_there = kv_map_delete(&offsets->groups, group);
        ASSERT(was_there);
    } else {
        TRY(kv_map_put(&offsets->groups, group,
                       (struct bytes){(const uint8_t *)&after, sizeof after}, 0, reterr));
    }
    replace_charge(offsets, offsets_summary_charge(group, before),
                   offsets_summary_charge(group, after));
    return PYR_OK;
}

/* Return whether @record names an owner, and set *@ret_value to the value of that header. */
static bool find_owner_header(const struct record_view *record, struct bytes *ret_value)
{
    struct record_header header;

    if (record->header_count == 0 ||
        !record_header_find(record, bytes_of_text(OWNER_HEADER), &header) ||
        header.value.count < sizeof(uint64_t)) {
        return false;
    }
    *ret_value = header.value;
    return true;
}

/* Return the account that wrote @record or, if it names none, the owner of its @group. */
static uint64_t owner_of(const struct offsets *offsets,
                         struct bytes group,
                         const struct record_view *record)
{
    struct bytes value;

    return find_owner_header(record, &value) ? get_le64(value.data) : offsets_owner(offsets, group);
}

/* Pass the name of the owner of the applied @record on to the budget. */
static void name_owner(const struct offsets *offsets, const struct record_view *record)
{
    struct bytes value;

    if (find_owner_header(record, &value) && value.count > sizeof(uint64_t)) {
        budget_name_account(offsets->io, get_le64(value.data),
                            bytes_after(value, sizeof(uint64_t)));
    }
}

/* Return @summary after @owner has written @record, which is not a deletion. */
static struct group_summary count_write(struct group_summary summary,
                                        const struct record_view *record,
                                        uint64_t owner)
{
    summary.rows++;
    summary.owner = owner;
    summary.time_ms = MAX(record->timestamp, summary.time_ms);
    return summary;
}

/* Put the valid @record into `rows`, or delete its key there. */
static enum pyr_err set_row(struct offsets *offsets,
                            const struct record_view *record,
                            uint64_t owner,
                            struct pyr_error *reterr)
{
    struct kv_view row;
    struct charge after = {0};
    struct charge before =
        kv_map_get(&offsets->rows, record->key, &row) ? offsets_row_charge(&row) : after;

    if (record_is_null(record->value)) {
        (void)kv_map_delete(&offsets->rows, record->key);
    } else {
        TRY(kv_map_put(&offsets->rows, record->key, record->value, (int64_t)owner, reterr));
        after = offsets_row_charge(
            &(struct kv_view){record->key, record->value, .version = (int64_t)owner});
    }
    replace_charge(offsets, before, after);
    return PYR_OK;
}

/* Make the valid @record, which @owner has written, take effect. */
static enum pyr_err store(struct offsets *offsets,
                          const struct record_view *record,
                          uint64_t owner,
                          struct pyr_error *reterr)
{
    struct bytes group = offsets_key_group(record->key);
    struct group_summary before = offsets_find_summary(offsets, group);
    struct group_summary after =
        record_is_null(record->value) ? before : count_write(before, record, owner);
    uint64_t row_count = offsets->rows.count;

    TRY(set_row(offsets, record, owner, reterr));
    after.rows = before.rows + (uint32_t)(offsets->rows.count - row_count);
    return before.rows > 0 || after.rows > 0 ? set_group(offsets, group, before, after, reterr)
                                             : PYR_OK;
}

static enum pyr_err drop_pending(struct offsets *offsets,
                                 const struct pending_offset *pending,
                                 struct pyr_error *reterr)
{
    struct group_summary before = offsets_find_summary(offsets, offsets_key_group(pending->key));
    struct group_summary after = {before.rows - 1, before.owner, before.time_ms};

    TRY(set_group(offsets, offsets_key_group(pending->key), before, after, reterr));
    replace_charge(offsets, pending_charge(pending), (struct charge){0});
    pending_offsets_remove(&offsets->pending, pending);
    return PYR_OK;
}

/* Drop the pending offsets for @key that precede the record at @position (GRP-8). */
static enum pyr_err drop_superseded(struct offsets *offsets,
                                    struct bytes key,
                                    int64_t position,
                                    struct pyr_error *reterr)
{
    struct pending_offset pending = {.producer_id = -1, .key = key};

    while (pending_offsets_next(&offsets->pending, key, &pending)) {
        pending.key = key; /* The map's copy may be freed. */
        if (pending.position < position && !MUTANT(txn_offset_overrides_later)) {
            TRY(drop_pending(offsets, &pending, reterr));
        }
    }
    return PYR_OK;
}

static enum pyr_err add_pending(struct offsets *offsets,
                                const struct record_view *record,
                                int64_t producer_id,
                                struct pyr_error *reterr)
{
    const struct pending_offset pending = {
        producer_id, record->offset, record->key, record->value,
        owner_of(offsets, offsets_key_group(record->key), record)};
    struct pending_offset older = pending;

    if (producer_id < 0 || record_is_null(record->value)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the offset record of a transaction has no producer id or no value");
    }
    if (pending_offsets_find(&offsets->pending, &older)) {
        TRY(drop_pending(offsets, &older, reterr));
    }
    TRY(pending_offsets_put(&offsets->pending, &pending, reterr));
    replace_charge(offsets, (struct charge){0}, pending_charge(&pending));
    struct group_summary before = offsets_find_summary(offsets, offsets_key_group(record->key));
    struct group_summary after = count_write(before, record, pending.owner);
    return set_group(offsets, offsets_key_group(record->key), before, after, reterr);
}

static enum pyr_err apply_marker(struct offsets *offsets,
                                 const struct marker *marker,
                                 int64_t position,
                                 struct pyr_error *reterr)
{
    struct pending_offset pending;

    while (pending_offsets_first(&offsets->pending, marker->producer_id, &pending)) {
        const struct record_view record = {.offset = position,
                                           .key = pending.key,
                                           .value = pending.value};
        if (marker->is_commit || MUTANT(txn_aborted_offset_kept)) {
            TRY(store(offsets, &record, pending.owner, reterr));
            TRY(drop_superseded(offsets, pending.key, pending.position, reterr));
        }
        TRY(drop_pending(offsets, &pending, reterr));
    }
    return PYR_OK;
}

/* The record of a single member is not in its group's summary. The coordinator limits these
 * records, and deletes them in the batch that makes the group empty. */
static enum pyr_err apply_member(struct offsets *offsets,
                                 const struct record_view *record,
                                 struct pyr_error *reterr)
{
    size_t id_at = strnlen((const char *)record->key.data, record->key.count) + 1;
    struct member_record member;

    if (id_at >= record->key.count || record->key.count - id_at > GROUP_ID_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed group member key of %zu bytes",
                       record->key.count);
    }
    if (!record_is_null(record->value)) {
        TRY(member_record_get(record->value, &member, reterr));
    }
    const struct bytes group = {record->key.data + 1, id_at - 2};
    return set_row(offsets, record, owner_of(offsets, group, record), reterr);
}

/* Apply an offset record or a membership record from the batch with @header. */
static enum pyr_err apply(struct offsets *offsets,
                          const struct batch_header *header,
                          const struct record_view *record,
                          struct pyr_error *reterr)
{
    uint8_t kind = record->key.count > 0 ? record->key.data[0] : 0;

    if (kind == MEMBERS_KIND) {
        TRY(check_members(record, reterr));
        return store(offsets, record, owner_of(offsets, offsets_key_group(record->key), record),
                     reterr);
    }
    if (kind == MEMBER_KIND) {
        return apply_member(offsets, record, reterr);
    }
    if (kind != ROW_KIND) {
        return PYR_OK; /* Skip record kinds that a newer version added. */
    }
    TRY(check_row(record, reterr));
    if (header->attributes & BATCH_ATTRIBUTE_TRANSACTIONAL) {
        return add_pending(offsets, record, header->producer_id, reterr);
    }
    TRY(store(offsets, record, owner_of(offsets, offsets_key_group(record->key), record), reterr));
    return drop_superseded(offsets, record->key, record->offset, reterr);
}

static enum pyr_err apply_batch(struct offsets *offsets,
                                struct bytes batch,
                                const struct batch_header *header,
                                struct pyr_error *reterr)
{
    struct kv_replay replay;
    kv_replay_begin(&replay, offsets->io, batch, offsets->offset_end);
    bool is_new = header->base_offset >= offsets->offset_end;
    enum pyr_err err = PYR_OK;
    struct record_view record;
    while (err == PYR_OK && kv_replay_next(&replay, &record)) {
        err = apply(offsets, header, &record, reterr);
        name_owner(offsets, &record);
    }
    enum pyr_err end_err =
        kv_replay_end(&replay, &offsets->offset_end, err == PYR_OK ? reterr : nullptr);
    struct marker marker;
    if (end_err == PYR_OK && is_new && marker_read(batch, header, &marker)) {
        err = apply_marker(offsets, &marker, header->base_offset, reterr);
    }
    offsets->has_failed = err != PYR_OK;
    return err == PYR_OK ? end_err : err;
}

enum pyr_err offsets_apply(struct offsets *offsets, struct bytes batches, struct pyr_error *reterr)
{
    if (offsets->has_failed) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "the consumer offsets table is unusable after an earlier error");
    }
    while (batches.count > 0) {
        struct batch_header header;
        TRY(batch_header_read(batches, &header, reterr));
        struct bytes batch = {batches.data, MIN((size_t)header.bytes, batches.count)};
        TRY(apply_batch(offsets, batch, &header, reterr));
        batches = bytes_after(batches, batch.count);
    }
    return PYR_OK;
}

void offsets_reset(struct offsets *offsets, int64_t offset)
{
    release_charges(offsets);
    kv_map_clear(&offsets->rows);
    kv_map_clear(&offsets->groups);
    kv_map_clear(&offsets->idle);
    kv_map_clear(&offsets->pending.by_key);
    kv_map_clear(&offsets->pending.by_producer);
    offsets->offset_end = offset;
    offsets->has_failed = false;
}

int64_t offsets_end(const struct offsets *offsets)
{
    return offsets->offset_end;
}

uint32_t offsets_group_count(const struct offsets *offsets)
{
    return (uint32_t)offsets->groups.count;
}

static void read_row(const struct kv_view *entry, struct wire_group_offset *ret_row)
{
    const struct bytes key = entry->key;
    const struct bytes value = entry->value;
    const uint8_t *tail = key.data + key.count - ROW_TAIL_BYTES + 1;
    ASSERT(value.count >= ROW_VALUE_BYTES_MIN);
    memcpy(ret_row->topic.value, tail, TOPIC_ID_BYTES);
    ret_row->partition = (int32_t)get_be32(tail + TOPIC_ID_BYTES);
    ret_row->offset = (int64_t)get_le64(value.data + 1);
    struct share_record share = {0};
    bool is_share = share_record_read(value, &share);
    ret_row->epoch = is_share ? 0 : (int32_t)get_le32(value.data + ROW_EPOCH_POSITION);
    ret_row->metadata = bytes_after(value, is_share ? value.count : ROW_VALUE_BYTES_MIN);
    ret_row->finished = share.finished;
}

bool offsets_find(const struct offsets *offsets, struct bytes group, struct wire_group_offset *row)
{
    if (!offsets_is_group_name(group)) {
        return false;
    }
    struct row_key key = offsets_row_key(group, row);
    struct kv_view entry;
    if (!kv_map_get(&offsets->rows, row_key_bytes(&key), &entry)) {
        return false;
    }
    read_row(&entry, row);
    return true;
}

bool offsets_next(const struct offsets *offsets, struct bytes group, struct wire_group_offset *row)
{
    if (!offsets_is_group_name(group)) {
        return false;
    }
    struct row_key prefix = offsets_row_key(group, nullptr);
    struct row_key key = row->partition < 0 ? prefix : offsets_row_key(group, row);
    struct kv_view entry;
    if (!kv_map_after(&offsets->rows, row_key_bytes(&key), &entry) ||
        !kv_has_prefix(entry.key, row_key_bytes(&prefix))) {
        return false;
    }
    read_row(&entry, row);
    return true;
}

bool offsets_is_pending(const struct offsets *offsets,
                        struct bytes group,
                        const struct wire_group_offset *row)
{
    if (!offsets_is_group_name(group) || MUTANT(txn_pending_offset_hidden)) {
        return false;
    }
    struct row_key key = offsets_row_key(group, row);
    struct pending_offset pending = {.producer_id = -1, .key = row_key_bytes(&key)};
    return pending_offsets_next(&offsets->pending, row_key_bytes(&key), &pending);
}

bool offsets_members(const struct offsets *offsets, struct bytes group, struct bytes *ret_record)
{
    if (!offsets_is_group_name(group)) {
        return false;
    }
    struct row_key key = offsets_members_key(group);
    struct kv_view entry;
    if (!kv_map_get(&offsets->rows, row_key_bytes(&key), &entry)) {
        return false;
    }
    *ret_record = entry.value;
    return true;
}

bool offsets_group_next(const struct offsets *offsets, struct bytes *group)
{
    struct kv_view view;
    if (!kv_map_after(&offsets->groups, *group, &view)) {
        return false;
    }
    *group = view.key;
    return true;
}

bool offsets_has_group(const struct offsets *offsets, struct bytes group)
{
    return offsets_find_summary(offsets, group).rows > 0;
}

int64_t offsets_written_ms(const struct offsets *offsets, struct bytes group)
{
    return offsets_find_summary(offsets, group).time_ms;
}

uint64_t offsets_owner(const struct offsets *offsets, struct bytes group)
{
    return offsets_find_summary(offsets, group).owner;
}

bool offsets_may_expire(const struct offsets *offsets, struct bytes group)
{
    const struct group_record_head head = offsets_group_head(offsets, group);

    return head.members == 0 && !head.keeps_offsets; /* GRP-2 */
}

bool offsets_find_idle(const struct offsets *offsets,
                       int64_t now_ms,
                       int64_t idle_ms,
                       struct bytes *ret_group)
{
    ASSERT(idle_ms >= 0);
    struct kv_view oldest;
    if (!kv_map_seek(&offsets->idle, (struct bytes){0}, &oldest) ||
        (int64_t)get_be64(oldest.key.data) > now_ms - idle_ms) {
        return false;
    }
    *ret_group = bytes_after(oldest.key, IDLE_TIME_BYTES);
    return true;
}

/* -- KIP-848 consumer groups and share groups -- */

struct group_record_head offsets_group_head(const struct offsets *offsets, struct bytes group)
{
    struct bytes record;
    struct group_record_head head = {0};
    if (offsets_members(offsets, group, &record)) {
        enum pyr_err err = group_record_head(record, &head, nullptr);
        ASSERT(err == PYR_OK); /* The record was validated when it was applied. */
    }
    return head;
}

enum group_kind offsets_group_kind(const struct offsets *offsets, struct bytes group)
{
    return offsets_group_head(offsets, group).kind;
}

bool offsets_member_next(const struct offsets *offsets,
                         struct bytes group,
                         struct bytes *id,
                         struct member_record *ret_record)
{
    uint8_t space[MEMBER_KEY_BYTES_MAX];
    const struct bytes key = offsets_member_key(group, *id, space);
    const struct bytes prefix = {key.data, key.count - id->count};
    struct kv_view entry;
    if (!kv_map_after(&offsets->rows, key, &entry) || !kv_has_prefix(entry.key, prefix)) {
        return false;
    }
    *id = bytes_after(entry.key, prefix.count);
    return member_record_get(entry.value, ret_record, nullptr) == PYR_OK;
}

bool offsets_row_value(const struct offsets *offsets,
                       struct bytes group,
                       const struct wire_group_offset *row,
                       struct bytes *ret_value)
{
    struct row_key key = offsets_row_key(group, row);
    struct kv_view entry;
    if (!kv_map_get(&offsets->rows, row_key_bytes(&key), &entry)) {
        return false;
    }
    *ret_value = entry.value;
    return true;
}
