/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes snapshots.
 *
 * The live state includes uncommitted batches, so a snapshot is made from a copy that is truncated
 * to the commit offset.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "partition/state/state.h"

static const uint8_t magic[4] = {'P', 'F', 'L', 'D'};

enum {
    FOLD_VERSION = 2,
    HEAD_BYTES = 64,
    CRC_BYTES = 4,
    PRODUCERS_BYTES_MIN = 56,  /* Size of the producer state's header. */
    PRODUCERS_BYTES_ROW = 536, /* Maximum size of one producer row. */
    MEMBERS_BYTES_MAX = 8 + CONTROL_CONFIG_BYTES_MAX,
    PRODUCERS_CLOCK_POSITION = 16,
};

size_t fold_encoded_bytes_max(void)
{
    ASSERT_STATIC(PRODUCERS_BYTES_ROW == 24 + PRODUCER_BATCHES_REMEMBERED * 32, "producers.h");

    return HEAD_BYTES + CRC_BYTES + PRODUCERS_BYTES_MIN +
           (size_t)FOLD_PRODUCERS_MAX * PRODUCERS_BYTES_ROW + MEMBERS_BYTES_MAX;
}

/* Encode the configuration in effect at @offset to @to, and return its size. @membership may be
 * NULL. */
static size_t members_put(const struct membership *membership, int64_t offset, uint8_t *to)
{
    const struct membership_row *row = membership ? membership_at(membership, offset) : NULL;
    if (!row) {
        return 0;
    }
    put_le64(to, (uint64_t)row->offset_end);
    return 8 + membership_write(row, (struct bytes_mut){to + 8, CONTROL_CONFIG_BYTES_MAX});
}

/* Allocate a snapshot and encode the state into it. The caller adds the log id, epoch and
 * checksum. */
static uint8_t *state_put(struct io *io,
                          const struct producers *producers,
                          const struct conditions *conditions,
                          const struct membership *membership,
                          size_t *ret_count)
{
    ASSERT(producers->offset_end <= conditions->offset_end);

    uint8_t members[MEMBERS_BYTES_MAX];
    size_t members_bytes = members_put(membership, conditions->offset_end, members);
    size_t bytes = producers_encoded_bytes(producers);
    uint8_t *data = io_alloc(io, HEAD_BYTES + bytes + members_bytes + CRC_BYTES, 1);
    if (!data) {
        return NULL;
    }
    memcpy(data, magic, sizeof magic);
    put_le16(data + 4, FOLD_VERSION);
    put_le16(data + 6, (uint16_t)members_bytes);
    put_le64(data + 24, (uint64_t)conditions->offset_end);
    put_le32(data + 36, (uint32_t)bytes);
    put_le64(data + 40, (uint64_t)conditions->users_end);
    put_le64(data + 48, (uint64_t)conditions->token);
    put_le64(data + 56, (uint64_t)conditions->start);
    producers_encode(producers, (struct bytes_mut){data + HEAD_BYTES, bytes});
    if (members_bytes > 0) {
        memcpy(data + HEAD_BYTES + bytes, members, members_bytes);
    }
    *ret_count = HEAD_BYTES + bytes + members_bytes + CRC_BYTES;
    return data;
}

uint8_t *fold_encode(const struct fold *fold,
                     const struct log_id *log,
                     const struct epoch_table *epochs,
                     size_t *ret_count)
{
    ASSERT(fold->is_known);
    ASSERT(epochs->offset_end >= fold->conditions.committed);

    size_t rows = (size_t)fold->producers.row_count;
    struct producer_row *row_copy =
        io_alloc(fold->io, (rows + 1) * sizeof *row_copy, _Alignof(struct producer_row));
    int32_t *heads = io_alloc(fold->io, (rows + 1) * sizeof *heads, _Alignof(int32_t));
    uint8_t *data = NULL;
    if (row_copy && heads) {
        struct producers producers;
        struct conditions conditions = fold->conditions;
        producers_copy(&fold->producers, row_copy, heads, &producers);
        bool is_back = MUTANT(snapshot_ahead_of_log) ||
                       (producers_truncate(&producers, conditions.committed) &&
                        conditions_truncate(&conditions, conditions.committed)); /* FOL-3 */
        data = is_back ? state_put(fold->io, &producers, &conditions, fold->membership, ret_count)
                       : NULL;
    }
    io_free(fold->io, row_copy);
    io_free(fold->io, heads);
    if (data) {
        size_t checked = *ret_count - CRC_BYTES;
        int64_t offset = (int64_t)get_le64(data + 24);
        ASSERT(*ret_count <= fold_encoded_bytes_max());
        ASSERT(offset <= epochs->offset_end);
        memcpy(data + 8, log->value, LOG_ID_BYTES);
        put_le32(data + 32, (uint32_t)epochs_before(epochs, offset));
        put_le32(data + checked, checksum_crc32c(0, (struct bytes){data, checked}));
    }
    return data;
}

/* Check the framing, checksum and log id of @data. */
static enum pyr_err head_check(struct bytes data, const struct log_id *log)
{
    if (data.count < HEAD_BYTES + PRODUCERS_BYTES_MIN + CRC_BYTES ||
        memcmp(data.data, magic, sizeof magic) != 0) {
        return PYR_ERR_CORRUPT;
    }
    uint16_t version = get_le16(data.data + 4);
    if (version != FOLD_VERSION) {
        return version > FOLD_VERSION ? PYR_ERR_VERSION : PYR_ERR_CORRUPT;
    }
    size_t checked = data.count - CRC_BYTES;
    bool is_sound =
        get_le32(data.data + checked) == checksum_crc32c(0, (struct bytes){data.data, checked}) &&
        HEAD_BYTES + (size_t)get_le32(data.data + 36) + get_le16(data.data + 6) == checked;
    if (!is_sound) {
        return PYR_ERR_CORRUPT;
    }
    return memcmp(data.data + 8, log->value, LOG_ID_BYTES) == 0 ? PYR_OK : PYR_ERR_FOREIGN;
}

/* Decode the configuration of a snapshot at @offset. */
static bool members_get(struct bytes data, int64_t offset, struct membership_row *ret_row)
{
    ASSERT(data.count > 0);

    bool is_read =
        data.count > 8 && membership_read((struct bytes){data.data + 8, data.count - 8}, ret_row);
    ret_row->offset_end = is_read ? (int64_t)get_le64(data.data) : 0;
    return is_read && ret_row->offset_end > 0 && ret_row->offset_end <= offset;
}

enum pyr_err fold_inspect(struct bytes data, const struct log_id *log, struct fold_place *ret_place)
{
    enum pyr_err err = head_check(data, log);
    if (err != PYR_OK) {
        return err;
    }
    int64_t clock_ms = (int64_t)get_le64(data.data + HEAD_BYTES + PRODUCERS_CLOCK_POSITION);
    ret_place->position.epoch = (int32_t)get_le32(data.data + 32);
    ret_place->position.end = (int64_t)get_le64(data.data + 24);
    ret_place->clock_ms = clock_ms > 0 ? clock_ms : 0;
    size_t members_bytes = get_le16(data.data + 6);
    const uint8_t *members = data.data + data.count - CRC_BYTES - members_bytes;
    ret_place->has_members = members_bytes > 0;
    return members_bytes == 0 || members_get((struct bytes){members, members_bytes},
                                             ret_place->position.end, &ret_place->members)
               ? PYR_OK
               : PYR_ERR_CORRUPT;
}

/* Allocate rows for the producers in @data and decode them. */
static enum pyr_err producers_take(struct fold *fold, struct bytes data)
{
    ASSERT(fold->is_known);
    ASSERT(fold->producers.row_count == 0);

    int32_t count = producers_encoded_rows(data);
    if (count < 0 || count > FOLD_PRODUCERS_MAX) {
        return PYR_ERR_CORRUPT;
    }
    if (count > 0) {
        size_t bytes = (size_t)count * sizeof(struct producer_row);
        struct producer_row *rows = io_alloc(fold->io, bytes, _Alignof(struct producer_row));
        int32_t *heads = io_alloc(fold->io, (size_t)count * sizeof *heads, _Alignof(int32_t));
        if (!rows || !heads) {
            io_free(fold->io, rows);
            io_free(fold->io, heads);
            return PYR_ERR_NO_MEMORY;
        }
        producers_move_rows(&fold->producers, rows, heads, count);
    }
    return producers_decode(&fold->producers, data);
}

/* Load the snapshot's configuration, unless the history is absent or already known. */
static enum pyr_err members_take(struct fold *fold,
                                 struct bytes data,
                                 int64_t offset,
                                 int64_t committed)
{
    struct membership_row row;

    if (data.count == 0 || !fold->membership || fold->membership->is_known) {
        return PYR_OK;
    }
    return members_get(data, offset, &row)
               ? membership_begin(fold->membership, &row, offset, committed)
               : PYR_ERR_CORRUPT;
}

enum pyr_err fold_decode(struct fold *fold,
                         struct bytes data,
                         const struct log_id *log,
                         const struct epoch_table *epochs,
                         int64_t committed)
{
    ASSERT(committed >= 0);
    ASSERT(committed <= epochs->offset_end);

    fold_forget(fold);
    enum pyr_err err = head_check(data, log);
    if (err != PYR_OK) {
        return err;
    }
    int64_t offset = (int64_t)get_le64(data.data + 24);
    int32_t epoch = (int32_t)get_le32(data.data + 32);
    int64_t users_end = (int64_t)get_le64(data.data + 40);
    int64_t token = (int64_t)get_le64(data.data + 48);
    int64_t start = (int64_t)get_le64(data.data + 56);
    if (offset < 0 || users_end < 0 || users_end > offset || token < CONDITION_NONE || start < 0 ||
        start > offset) {
        return PYR_ERR_CORRUPT;
    }
    bool has_place = offset <= epochs->offset_end && epochs_before(epochs, offset) == epoch;
    if (!has_place && !MUTANT(snapshot_ahead_of_log)) { /* FOL-2 */
        return PYR_ERR_OUT_OF_RANGE;
    }
    fold_begin(fold, offset, committed);
    fold->conditions.users_end = users_end;
    fold->conditions.token = token;
    fold->conditions.start = start;
    size_t producers_bytes = get_le32(data.data + 36);
    err = producers_take(fold, (struct bytes){data.data + HEAD_BYTES, producers_bytes});
    if (err == PYR_OK && fold->producers.offset_end > offset) {
        err = PYR_ERR_CORRUPT;
    }
    if (err == PYR_OK) {
        struct bytes members = {data.data + HEAD_BYTES + producers_bytes, get_le16(data.data + 6)};
        err = members_take(fold, members, offset, committed);
    }
    if (err != PYR_OK) {
        fold_forget(fold);
    }
    ASSERT(fold->is_known == (err == PYR_OK));
    return err;
}
