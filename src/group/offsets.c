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

#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "coordinator/owner_shares.h"
#include "group/group_limits.h"
#include "group/group_record.h"
#include "group/pending.h"
#include "group/share_record.h"
#include "kv/local_table.h"
#include "kv/replay.h"
#include "record/marker.h"
#include "record/partitioner.h"

enum {
    ROW_KIND = 1,
    MEMBERS_KIND = 2,
    MEMBER_KIND = 3,
    MEMBER_KEY_BYTES_MAX = 2 + GROUP_NAME_BYTES_MAX + GROUP_ID_BYTES_MAX,
    ROW_VERSION = 1,
    /* The key bytes after the group name: a NUL, the topic id and the partition. */
    ROW_TAIL_BYTES = 1 + TOPIC_ID_BYTES + 4,
    ROW_KEY_BYTES_MAX = 1 + GROUP_NAME_BYTES_MAX + ROW_TAIL_BYTES,
    ROW_EPOCH_POSITION = 1 + 8,
    ROW_VALUE_BYTES_MIN = ROW_EPOCH_POSITION + 4,
    ROW_OVERHEAD_BYTES = 40,
    /* The record of an empty group is at most this large. The coordinator limits the rest. */
    MEMBERS_COUNTED_BYTES_MAX = 544,
    IDLE_TIME_BYTES = 8,
};

ASSERT_STATIC((int)ROW_KEY_BYTES_MAX <= PENDING_KEY_BYTES_MAX, "any offset can be pending");

/* Hard limit on the memory of the offsets table. It is far above OFFSETS_BYTES_MAX, where new
 * commits are rejected, because running out of space while applying the log is fatal. The margin
 * covers commits in flight and membership records. */
#define MAP_BYTES_MAX (4 * OFFSETS_BYTES_MAX)

/* The record header that names the owner of a group. */
#define OWNER_HEADER "owner"

struct offsets {
    struct io *io;
    struct kv_local_table rows;
    struct kv_map groups;
    struct kv_map idle;
    struct pending_offsets pending;
    struct group_shares shares;
    int64_t offset_end;
    bool has_failed;
};

/* A buffer for building a key, either for the table of committed offsets or for the index that
 * orders groups by the time of their last write. */
struct row_key {
    size_t count;
    uint8_t data[ROW_KEY_BYTES_MAX];
};

/* A group's entry in `groups`. */
struct group_summary {
    uint32_t rows; /* This and `bytes` include the pending offsets. */
    uint32_t owner;
    uint64_t bytes;
    int64_t time_ms; /* The time of the group's last write. */
};

static struct bytes key_bytes(const struct row_key *key)
{
    return (struct bytes){.data = key->data, .count = key->count};
}

/* Return the lookup key for the committed offset @row of @group. If @row is NULL, return the prefix
 * that all the group's offset keys share. */
static struct row_key make_key(struct bytes group, const struct wire_group_offset *row)
{
    ASSERT(group.count <= GROUP_NAME_BYTES_MAX);
    struct row_key key = {.count = 1, .data = {ROW_KIND}};
    memcpy(key.data + key.count, group.data, group.count);
    key.count += group.count;
    key.data[key.count++] = 0;
    if (row) {
        memcpy(key.data + key.count, row->topic.value, TOPIC_ID_BYTES);
        key.count += TOPIC_ID_BYTES;
        put_be32(key.data + key.count, (uint32_t)row->partition);
        key.count += sizeof(uint32_t);
    }
    return key;
}

static struct row_key make_idle_key(struct bytes group, int64_t time_ms)
{
    ASSERT(time_ms >= 0);
    struct row_key key = {.count = IDLE_TIME_BYTES + group.count};
    put_be64(key.data, (uint64_t)time_ms);
    memcpy(key.data + IDLE_TIME_BYTES, group.data, group.count);
    return key;
}

static struct row_key make_members_key(struct bytes group)
{
    ASSERT(group.count <= GROUP_NAME_BYTES_MAX);
    struct row_key key = {.count = 1 + group.count, .data = {MEMBERS_KIND}};
    memcpy(key.data + 1, group.data, group.count);
    return key;
}

/* Return the group name within a record's key. */
static struct bytes group_of(struct bytes key)
{
    ASSERT(key.count > 1);
    if (key.data[0] == MEMBERS_KIND) {
        return (struct bytes){.data = key.data + 1, .count = key.count - 1};
    }
    ASSERT(key.count > 1 + ROW_TAIL_BYTES);
    return (struct bytes){.data = key.data + 1, .count = key.count - 1 - ROW_TAIL_BYTES};
}

static bool is_group_name(struct bytes name)
{
    return group_name_check(name, NULL) == PYR_OK;
}

/* Validate a membership record. */
static enum pyr_err check_members(const struct record_view *record, struct pyr_error *reterr)
{
    struct group_record_head head;
    if (record->key.count < 2 || !is_group_name(group_of(record->key))) {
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
    if (key->count <= 1 + ROW_TAIL_BYTES || !is_group_name(group_of(*key)) ||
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
    struct offsets *offsets = io_alloc(io, sizeof *offsets, _Alignof(struct offsets));
    if (!offsets) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory allocating the consumer offsets table");
    }
    offsets->io = io;
    kv_local_table_init(&offsets->rows, io, seed, MAP_BYTES_MAX);
    kv_map_init(&offsets->groups, io, seed, MAP_BYTES_MAX);
    kv_map_init(&offsets->idle, io, seed, MAP_BYTES_MAX);
    kv_map_init(&offsets->pending.by_key, io, seed, MAP_BYTES_MAX);
    kv_map_init(&offsets->pending.by_producer, io, seed, MAP_BYTES_MAX);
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

/* Return the summary of @group, which is all zeros if the group does not exist. */
static struct group_summary find_group(const struct offsets *offsets, struct bytes group)
{
    struct kv_view view;
    struct group_summary summary = {0};
    if (kv_map_get(&offsets->groups, group, &view)) {
        memcpy(&summary, view.value.data, sizeof summary);
    }
    return summary;
}

/* Return how much a record counts against its group's share. */
static size_t counted_bytes(struct bytes key, size_t value_bytes)
{
    if (key.data[0] == MEMBERS_KIND && value_bytes > MEMBERS_COUNTED_BYTES_MAX) {
        value_bytes = MEMBERS_COUNTED_BYTES_MAX;
    }
    return ROW_OVERHEAD_BYTES + key.count + value_bytes;
}

/* Update the `groups` and `idle` indexes for a change of @group from @before to @after. */
static enum pyr_err set_group(struct offsets *offsets,
                              struct bytes group,
                              struct group_summary before,
                              struct group_summary after,
                              struct pyr_error *reterr)
{
    ASSERT(before.rows > 0 || after.rows > 0);
    group_shares_count(&offsets->shares, before.owner, 0, before.bytes);
    group_shares_count(&offsets->shares, after.owner, after.bytes, 0);
    if (before.rows > 0 && (after.rows == 0 || after.time_ms != before.time_ms)) {
        struct row_key idle = make_idle_key(group, before.time_ms);
        bool was_there = kv_map_delete(&offsets->idle, key_bytes(&idle));
        ASSERT(was_there);
    }
    if (after.rows == 0) {
        bool was_there = kv_map_delete(&offsets->groups, group);
        ASSERT(was_there);
        return PYR_OK;
    }
    if (before.rows == 0 || after.time_ms != before.time_ms) {
        struct row_key idle = make_idle_key(group, after.time_ms);
        TRY(kv_map_put(&offsets->idle, key_bytes(&idle), (struct bytes){0}, 0, reterr));
    }
    return kv_map_put(&offsets->groups, group,
                      (struct bytes){(const uint8_t *)&after, sizeof after}, 0, reterr);
}

/* Return @summary after the write @record, which is not a deletion. */
static struct group_summary count_write(struct group_summary summary,
                                        const struct record_view *record)
{
    struct record_header owner;
    if (record->header_count > 0 &&
        record_header_find(record, bytes_of_text(OWNER_HEADER), &owner) &&
        owner.value.count == sizeof summary.owner) {
        summary.owner = get_le32(owner.value.data);
    }
    summary.rows++;
    summary.bytes += counted_bytes(record->key, record->value.count);
    summary.time_ms = MAX(record->timestamp, summary.time_ms);
    return summary;
}

/* Make the valid @record take effect. */
static enum pyr_err store(struct offsets *offsets,
                          const struct record_view *record,
                          struct pyr_error *reterr)
{
    struct bytes group = group_of(record->key);
    struct group_summary before = find_group(offsets, group);
    struct group_summary after = before;
    const struct kv_change change = {.key = record->key,
                                     .value = record->value,
                                     .is_deletion = record_is_null(record->value)};
    const struct kv_entry *older = kv_local_table_get(&offsets->rows, record->key);
    if (older) {
        after.rows--;
        after.bytes -= counted_bytes(record->key, older->value_bytes);
    } else if (change.is_deletion) {
        return PYR_OK;
    }
    TRY(kv_local_table_apply(&offsets->rows, &change, record->offset, reterr));
    after = change.is_deletion ? after : count_write(after, record);
    return set_group(offsets, group, before, after, reterr);
}

static enum pyr_err drop_pending(struct offsets *offsets,
                                 const struct pending_offset *pending,
                                 struct pyr_error *reterr)
{
    struct group_summary before = find_group(offsets, group_of(pending->key));
    struct group_summary after = before;

    after.rows--;
    after.bytes -= counted_bytes(pending->key, pending->value.count);
    TRY(set_group(offsets, group_of(pending->key), before, after, reterr));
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
    const struct pending_offset pending = {producer_id, record->offset, record->key, record->value};
    struct pending_offset older = pending;

    if (producer_id < 0 || record_is_null(record->value)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the offset record of a transaction has no producer id or no value");
    }
    if (pending_offsets_find(&offsets->pending, &older)) {
        TRY(drop_pending(offsets, &older, reterr));
    }
    TRY(pending_offsets_put(&offsets->pending, &pending, reterr));
    struct group_summary before = find_group(offsets, group_of(record->key));
    struct group_summary after = count_write(before, record);
    return set_group(offsets, group_of(record->key), before, after, reterr);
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
            TRY(store(offsets, &record, reterr));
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
    const struct kv_change change = {.key = record->key,
                                     .value = record->value,
                                     .is_deletion = record_is_null(record->value)};
    size_t id_at = strnlen((const char *)record->key.data, record->key.count) + 1;
    struct member_record member;

    if (id_at >= record->key.count || record->key.count - id_at > GROUP_ID_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed group member key of %zu bytes",
                       record->key.count);
    }
    if (!change.is_deletion) {
        TRY(member_record_get(record->value, &member, reterr));
    } else if (!kv_local_table_get(&offsets->rows, record->key)) {
        return PYR_OK;
    }
    return kv_local_table_apply(&offsets->rows, &change, record->offset, reterr);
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
        return store(offsets, record, reterr);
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
    TRY(store(offsets, record, reterr));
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
    }
    enum pyr_err end_err =
        kv_replay_end(&replay, &offsets->offset_end, err == PYR_OK ? reterr : NULL);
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
    kv_local_table_clear(&offsets->rows);
    kv_map_clear(&offsets->groups);
    kv_map_clear(&offsets->idle);
    kv_map_clear(&offsets->pending.by_key);
    kv_map_clear(&offsets->pending.by_producer);
    offsets->shares = (struct group_shares){0};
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

static void read_row(const struct kv_entry *entry, struct wire_group_offset *ret_row)
{
    const struct bytes key = kv_entry_key(entry);
    const struct bytes value = kv_entry_value(entry);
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
    if (!is_group_name(group)) {
        return false;
    }
    struct row_key key = make_key(group, row);
    const struct kv_entry *entry = kv_local_table_get(&offsets->rows, key_bytes(&key));
    if (!entry) {
        return false;
    }
    read_row(entry, row);
    return true;
}

bool offsets_next(const struct offsets *offsets, struct bytes group, struct wire_group_offset *row)
{
    if (!is_group_name(group)) {
        return false;
    }
    struct row_key prefix = make_key(group, NULL);
    struct row_key key = row->partition < 0 ? prefix : make_key(group, row);
    const struct kv_entry *entry = kv_local_table_after(&offsets->rows, key_bytes(&key));
    if (!entry || !kv_has_prefix(kv_entry_key(entry), key_bytes(&prefix))) {
        return false;
    }
    read_row(entry, row);
    return true;
}

bool offsets_is_pending(const struct offsets *offsets,
                        struct bytes group,
                        const struct wire_group_offset *row)
{
    if (!is_group_name(group) || MUTANT(txn_pending_offset_hidden)) {
        return false;
    }
    struct row_key key = make_key(group, row);
    struct pending_offset pending = {.producer_id = -1, .key = key_bytes(&key)};
    return pending_offsets_next(&offsets->pending, key_bytes(&key), &pending);
}

enum pyr_err offsets_check_space(const struct offsets *offsets,
                                 const struct group_commit *commit,
                                 size_t added_bytes,
                                 struct pyr_error *reterr)
{
    const struct group_shares *shares = &offsets->shares;
    uint64_t group_bytes = find_group(offsets, commit->group).bytes + added_bytes;

    if (shares->bytes + added_bytes + group_bytes <= OFFSETS_BYTES_MAX && /* GRP-7 */
        group_shares_allow(shares, commit->owner, added_bytes + commit->pending_bytes)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "the group or its user has used up its share of a partition of " OFFSETS_TOPIC
                   " (the group needs %" PRIu64 " bytes, the user has %" PRIu32
                   ", and all users have %" PRIu64 " of %" PRIu64
                   "); delete unused groups, or commit less metadata",
                   group_bytes, shares->owner_bytes[commit->owner % GROUP_OWNERS_MAX],
                   shares->bytes, OFFSETS_BYTES_MAX);
}

/* Add @record with a header that names the group's @owner, unless that is 0. Compaction keeps the
 * group's latest record, so only the last record of a batch needs the header. */
static enum pyr_err add_with_owner(struct builder *builder,
                                   struct record record,
                                   uint32_t owner,
                                   struct pyr_error *reterr)
{
    uint8_t value[sizeof owner];
    put_le32(value, owner);
    const struct record_header header = {bytes_of_text(OWNER_HEADER), {value, sizeof value}};

    record.headers = &header;
    record.header_count = owner != 0;
    return builder_add(builder, &record, reterr);
}

enum pyr_err offsets_check_commit(const struct offsets *offsets,
                                  const struct group_commit *commit,
                                  size_t *ret_added_bytes,
                                  struct pyr_error *reterr)
{
    TRY(group_name_check(commit->group, reterr));
    uint32_t new_rows = 0;
    size_t added_bytes = 0;
    for (size_t index = 0; index < commit->row_count; index++) {
        struct wire_group_offset row = commit->rows[index];
        if (row.partition < 0 || row.offset < -1 ||
            row.metadata.count > OFFSETS_METADATA_BYTES_MAX) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "invalid offset commit: partition %" PRId32 ", offset %" PRId64
                           ", %zu bytes of metadata",
                           row.partition, row.offset, row.metadata.count);
        }
        bool is_found = offsets_find(offsets, commit->group, &row);
        size_t metadata_bytes = commit->rows[index].metadata.count;
        new_rows += !is_found && !offsets_is_pending(offsets, commit->group, &row);
        if (!is_found || commit->is_transactional) {
            struct row_key key = make_key(commit->group, &row);
            added_bytes += counted_bytes(key_bytes(&key), ROW_VALUE_BYTES_MIN + metadata_bytes);
        } else if (metadata_bytes > row.metadata.count) {
            added_bytes += metadata_bytes - row.metadata.count;
        }
    }
    const struct group_summary summary = find_group(offsets, commit->group);
    if (commit->row_count > OFFSETS_GROUP_ROWS_MAX ||
        (new_rows > 0 && summary.rows + new_rows > OFFSETS_GROUP_ROWS_MAX)) {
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
    *ret_added_bytes = added_bytes;
    if (added_bytes > 0) {
        return offsets_check_space(offsets, commit, added_bytes, reterr);
    }
    return PYR_OK;
}

enum pyr_err offsets_commit(const struct offsets *offsets,
                            const struct group_commit *commit,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr)
{
    size_t added_bytes = 0;
    TRY(offsets_check_commit(offsets, commit, &added_bytes, reterr));
    struct builder builder;
    builder_init(&builder, memory);
    uint8_t value[ROW_VALUE_BYTES_MIN + OFFSETS_METADATA_BYTES_MAX];
    for (size_t index = 0; index < commit->row_count; index++) {
        const struct wire_group_offset *row = &commit->rows[index];
        struct row_key key = make_key(commit->group, row);
        value[0] = ROW_VERSION;
        put_le64(value + 1, (uint64_t)row->offset);
        put_le32(value + ROW_EPOCH_POSITION, (uint32_t)row->epoch);
        if (row->metadata.count > 0) {
            memcpy(value + ROW_VALUE_BYTES_MIN, row->metadata.data, row->metadata.count);
        }
        struct record record = {.timestamp = commit->now_ms,
                                .key = key_bytes(&key),
                                .value = {value, ROW_VALUE_BYTES_MIN + row->metadata.count}};
        bool is_last = index + 1 == commit->row_count;
        TRY(add_with_owner(&builder, record, is_last ? commit->owner : 0, reterr));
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
        struct row_key key = make_key(commit->group, &row);
        struct record record = {.timestamp = commit->now_ms, .key = key_bytes(&key)};
        TRY(builder_add(&builder, &record, reterr));
    }
    *ret_batch = (struct offsets_batch){.expected_end = -1};
    if (builder.record_count > 0) {
        ret_batch->batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    }
    return PYR_OK;
}

bool offsets_members(const struct offsets *offsets, struct bytes group, struct bytes *ret_record)
{
    if (!is_group_name(group)) {
        return false;
    }
    struct row_key key = make_members_key(group);
    const struct kv_entry *entry = kv_local_table_get(&offsets->rows, key_bytes(&key));
    if (!entry) {
        return false;
    }
    *ret_record = kv_entry_value(entry);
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
    return find_group(offsets, group).rows > 0;
}

uint32_t offsets_owner(const struct offsets *offsets, struct bytes group)
{
    return find_group(offsets, group).owner;
}

enum pyr_err offsets_store_members(const struct group_commit *commit,
                                   struct bytes record,
                                   struct bytes_mut memory,
                                   struct offsets_batch *ret_batch,
                                   struct pyr_error *reterr)
{
    ASSERT(is_group_name(commit->group));
    struct builder builder;
    builder_init(&builder, memory);
    struct row_key key = make_members_key(commit->group);
    const struct record stored = {.timestamp = commit->now_ms,
                                  .key = key_bytes(&key),
                                  .value = record};
    TRY(add_with_owner(&builder, stored, commit->owner, reterr));
    *ret_batch = (struct offsets_batch){.batch = builder_seal(&builder, &BATCH_IDENTITY_NONE),
                                        .expected_end = -1};
    return PYR_OK;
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
        struct row_key key = make_key(group, &row);
        struct record record = {.timestamp = now_ms, .key = key_bytes(&key)};
        err = builder_add(&builder, &record, reterr);
    }
    struct row_key prefix = is_group_name(group) ? make_key(group, NULL) : (struct row_key){0};
    struct pending_offset pending = {.producer_id = -1, .key = key_bytes(&prefix)};
    while (err == PYR_OK && prefix.count > 0 &&
           pending_offsets_next(&offsets->pending, key_bytes(&prefix), &pending)) {
        struct record record = {.timestamp = now_ms, .key = pending.key};
        err = builder_add(&builder, &record, reterr);
    }
    struct bytes members;
    if (err == PYR_OK && offsets_members(offsets, group, &members)) {
        struct row_key key = make_members_key(group);
        struct record record = {.timestamp = now_ms, .key = key_bytes(&key)};
        err = builder_add(&builder, &record, reterr);
    }
    /* If some tombstones did not fit in the batch, the next call deletes the rest. */
    if (builder.record_count > 0) {
        batch.batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    } else if (err != PYR_OK) {
        return err;
    }
    *ret_batch = batch;
    return PYR_OK;
}

bool offsets_has_members(const struct offsets *offsets, struct bytes group)
{
    return offsets_group_head(offsets, group).members > 0;
}

enum pyr_err offsets_expire(const struct offsets *offsets,
                            int64_t now_ms,
                            int64_t idle_ms,
                            struct bytes_mut memory,
                            struct offsets_batch *ret_batch,
                            struct pyr_error *reterr)
{
    ASSERT(idle_ms >= 0);
    struct kv_view oldest;
    if (!kv_map_seek(&offsets->idle, (struct bytes){0}, &oldest) ||
        (int64_t)get_be64(oldest.key.data) > now_ms - idle_ms) {
        *ret_batch = (struct offsets_batch){.expected_end = offsets->offset_end};
        return PYR_OK;
    }
    struct bytes group = bytes_after(oldest.key, IDLE_TIME_BYTES);
    struct bytes members = {0};
    if (!offsets_members(offsets, group, &members) ||
        (!offsets_has_members(offsets, group) &&
         offsets_group_kind(offsets, group) != GROUP_KIND_SHARE)) {
        TRY(offsets_delete_group(offsets, group, now_ms, memory, ret_batch, reterr));
        ret_batch->group = group;
        return PYR_OK;
    }
    /* The group has members, or is a share group, which never expires. Rewrite its membership
     * record to postpone its expiry. */
    const struct group_commit rewrite = {.group = group,
                                         .now_ms = now_ms,
                                         .owner = offsets_owner(offsets, group)};
    TRY(offsets_store_members(&rewrite, members, memory, ret_batch, reterr));
    ret_batch->expected_end = offsets->offset_end;
    ret_batch->group = group;
    return PYR_OK;
}

/* -- KIP-848 consumer groups and share groups -- */

static struct bytes make_member_key(struct bytes group, struct bytes id, uint8_t *space)
{
    ASSERT(group.count <= GROUP_NAME_BYTES_MAX && id.count <= GROUP_ID_BYTES_MAX);
    space[0] = MEMBER_KIND;
    memcpy(space + 1, group.data, group.count);
    space[1 + group.count] = 0;
    if (id.count > 0) {
        memcpy(space + 2 + group.count, id.data, id.count);
    }
    return (struct bytes){space, 2 + group.count + id.count};
}

struct group_record_head offsets_group_head(const struct offsets *offsets, struct bytes group)
{
    struct bytes record;
    struct group_record_head head = {0};
    if (offsets_members(offsets, group, &record)) {
        enum pyr_err err = group_record_head(record, &head, NULL);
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
    const struct bytes key = make_member_key(group, *id, space);
    const struct bytes prefix = {key.data, key.count - id->count};
    const struct kv_entry *entry = kv_local_table_after(&offsets->rows, key);
    if (!entry || !kv_has_prefix(kv_entry_key(entry), prefix)) {
        return false;
    }
    *id = bytes_after(kv_entry_key(entry), prefix.count);
    return member_record_get(kv_entry_value(entry), ret_record, NULL) == PYR_OK;
}

bool offsets_row_value(const struct offsets *offsets,
                       struct bytes group,
                       const struct wire_group_offset *row,
                       struct bytes *ret_value)
{
    struct row_key key = make_key(group, row);
    const struct kv_entry *entry = kv_local_table_get(&offsets->rows, key_bytes(&key));
    if (entry) {
        *ret_value = kv_entry_value(entry);
    }
    return entry != NULL;
}

enum pyr_err offsets_add_row(struct builder *builder,
                             const struct group_commit *commit,
                             const struct wire_group_offset *row,
                             struct bytes value,
                             struct pyr_error *reterr)
{
    struct row_key key = make_key(commit->group, row);
    const struct record record = {commit->now_ms, key_bytes(&key), .value = value};
    return add_with_owner(builder, record, commit->owner, reterr);
}

enum pyr_err offsets_add_member(struct builder *builder,
                                const struct group_commit *commit,
                                struct bytes id,
                                struct bytes value,
                                struct pyr_error *reterr)
{
    uint8_t space[MEMBER_KEY_BYTES_MAX];
    const struct record record = {commit->now_ms, make_member_key(commit->group, id, space),
                                  .value = value};
    return builder_add(builder, &record, reterr);
}

enum pyr_err offsets_add_head(struct builder *builder,
                              const struct group_commit *commit,
                              const struct group_record_head *head,
                              struct pyr_error *reterr)
{
    uint8_t value[GROUP_RECORD_SHORT_BYTES_MAX];
    struct row_key key = make_members_key(commit->group);
    const struct record record = {commit->now_ms, key_bytes(&key),
                                  .value = {value, group_record_put_short(head, value)}};
    return add_with_owner(builder, record, commit->owner, reterr);
}

enum pyr_err offsets_add_share_head(struct builder *builder,
                                    const struct group_commit *commit,
                                    struct pyr_error *reterr)
{
    const struct group_record_head head = {.kind = GROUP_KIND_SHARE};
    return offsets_add_head(builder, commit, &head, reterr);
}
