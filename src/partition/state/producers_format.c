/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes the producer state for snapshots. producers.h describes the format.
 */
#include "base/endian.h"
#include "partition/state/producers_internal.h"

enum {
    PRODUCERS_VERSION = 1,
    STATE_VERSION_TXNS = 2,
    STATE_TXN_BYTES = 48,
    PRODUCERS_HEADER_BYTES = 56,
    STATE_ROW_BYTES = 24,
    STATE_ENTRY_BYTES = 40,
    REFUSAL_MAX = 2,
};

int32_t producers_encoded_rows(struct bytes data)
{
    if (data.count < PRODUCERS_HEADER_BYTES) {
        return -1;
    }
    uint64_t count = get_le32(data.data + 4);
    bool is_there = count * (STATE_ROW_BYTES + STATE_ENTRY_BYTES) <= data.count;
    return is_there ? (int32_t)count : -1;
}

static size_t row_bytes(const struct producers *producers, size_t entry_count)
{
    return STATE_ROW_BYTES + entry_count * STATE_ENTRY_BYTES +
           (producers->txns.is_used ? STATE_TXN_BYTES : 0);
}

size_t producers_encoded_bytes(const struct producers *producers)
{
    size_t bytes = PRODUCERS_HEADER_BYTES;
    for (int32_t row = 0; row < producers->row_count; row++) {
        const struct producer_row *counted = &producers->rows[row];
        if (counted->id != PRODUCER_NO_ID) {
            bytes += row_bytes(producers, counted->count);
        }
    }
    return bytes;
}

static uint8_t *row_encode(const struct producer_row *row, uint8_t *to)
{
    ASSERT(row->id > PRODUCER_NO_ID);
    ASSERT(row->count > 0 || row->txn.is_used);

    memset(to, 0, STATE_ROW_BYTES);
    put_le64(to, (uint64_t)row->id);
    put_le64(to + 8, (uint64_t)row->stamp_ms);
    put_le16(to + 16, (uint16_t)row->epoch);
    put_le16(to + 18, row->count);
    to += STATE_ROW_BYTES;
    for (int index = 0; index < row->count; index++) {
        const struct producer_entry *entry = entry_at(row, index);
        put_le64(to, (uint64_t)entry->offset_first);
        put_le64(to + 8, (uint64_t)entry->offset_end);
        put_le32(to + 16, (uint32_t)entry->sequence_first);
        put_le32(to + 20, (uint32_t)entry->sequence_count);
        put_le64(to + 24, entry->refusal);
        put_le64(to + 32, (uint64_t)entry->record_offset.value);
        to += STATE_ENTRY_BYTES;
    }
    return to;
}

static uint8_t *txn_encode(const struct producer_row *row, uint8_t *to)
{
    put_le64(to, (uint64_t)row->offset_end);
    put_le64(to + 8, (uint64_t)row->txn.first.raw);
    put_le64(to + 16, (uint64_t)row->txn.first.record.value);
    put_le64(to + 24, (uint64_t)row->txn.start_ms);
    put_le64(to + 32, (uint64_t)row->txn.number);
    put_le32(to + 40, (uint32_t)row->txn.coordinator_epoch);
    put_le32(to + 44, row->txn.is_open ? 2U : row->txn.is_used);
    return to + STATE_TXN_BYTES;
}

void producers_encode(const struct producers *producers, struct bytes_mut data)
{
    ASSERT(data.count == producers_encoded_bytes(producers));

    uint32_t count = 0;
    uint8_t *to = data.data + PRODUCERS_HEADER_BYTES;
    for (int32_t row = 0; row < producers->row_count; row++) {
        if (producers->rows[row].id != PRODUCER_NO_ID) {
            to = row_encode(&producers->rows[row], to);
            to = producers->txns.is_used ? txn_encode(&producers->rows[row], to) : to;
            count++;
        }
    }
    ASSERT(to == data.data + data.count);
    memset(data.data, 0, PRODUCERS_HEADER_BYTES);
    put_le32(data.data, producers->txns.is_used ? STATE_VERSION_TXNS : PRODUCERS_VERSION);
    put_le32(data.data + 4, count);
    put_le64(data.data + 8, (uint64_t)producers->offset_end);
    put_le64(data.data + 16, (uint64_t)producers->clock.stamp_ms);
    put_le64(data.data + 24, (uint64_t)producers->clock.offset_end);
    put_le64(data.data + 32, (uint64_t)producers->evicted.id);
    put_le64(data.data + 40, (uint64_t)producers->evicted.offset_end);
    put_le64(data.data + 48, (uint64_t)producers->txns.forgotten_id);
}

static enum pyr_err header_decode(struct producers *producers, const uint8_t *from)
{
    const struct producer_txns txns = {.is_used = get_le32(from) == STATE_VERSION_TXNS,
                                       .forgotten_id = (int64_t)get_le64(from + 48)};
    if (get_le32(from) != PRODUCERS_VERSION && !txns.is_used) {
        return get_le32(from) > PRODUCERS_VERSION ? PYR_ERR_VERSION : PYR_ERR_CORRUPT;
    }
    if (get_le32(from + 4) > (uint32_t)producers->row_count) {
        return PYR_ERR_TOO_LARGE;
    }
    producers->offset_end = (int64_t)get_le64(from + 8);
    struct producer_clock clock = {(int64_t)get_le64(from + 16), (int64_t)get_le64(from + 24)};
    struct producer_evicted evicted = {(int64_t)get_le64(from + 32), (int64_t)get_le64(from + 40)};
    bool is_clock = clock.offset_end >= 0 && clock.offset_end <= producers->offset_end &&
                    clock.stamp_ms >= -1 && (clock.stamp_ms >= 0) == (clock.offset_end > 0);
    bool is_evicted = evicted.offset_end >= 0 && evicted.offset_end <= producers->offset_end &&
                      evicted.id >= PRODUCER_NO_ID && (evicted.id >= 0) == (evicted.offset_end > 0);
    if (!is_clock || !is_evicted || (!txns.is_used && txns.forgotten_id != 0)) {
        return PYR_ERR_CORRUPT;
    }
    producers->txns = txns;
    producers->clock = clock;
    producers->evicted = evicted;
    producers->undo_start = producers->offset_end;
    return PYR_OK;
}

/* Decode one entry and add it to @row. */
static bool entry_decode(struct producer_row *row, int64_t offset_end, const uint8_t *from)
{
    ASSERT(row->count < PRODUCER_BATCHES_REMEMBERED);

    struct producer_entry entry = {.offset_first = (int64_t)get_le64(from),
                                   .offset_end = (int64_t)get_le64(from + 8),
                                   .sequence_first = (int32_t)get_le32(from + 16),
                                   .sequence_count = (int32_t)get_le32(from + 20),
                                   .refusal = from[24],
                                   .record_offset = {(int64_t)get_le64(from + 32)}};
    if (entry.offset_first < 0 || entry.offset_end <= entry.offset_first ||
        entry.offset_end > offset_end || entry.sequence_first < 0 || entry.sequence_count < 1 ||
        entry.record_offset.value < 0 || entry.record_offset.value > entry.offset_first ||
        get_le64(from + 24) > REFUSAL_MAX) {
        return false;
    }
    if (row->count > 0) {
        const struct producer_entry *before = &row->entries[row->count - 1];
        int32_t next = sequence_after(before->sequence_first, before->sequence_count);
        if (entry.offset_first < before->offset_end || entry.sequence_first != next) { /* PRD-2 */
            return false;
        }
    }
    row->entries[row->count++] = entry;
    row->offset_end = entry.offset_end;
    return true;
}

/* Decode the transaction of @row, whose entries have been decoded. */
static bool txn_decode(struct producers *producers, struct producer_row *row, const uint8_t *from)
{
    int64_t offset_end = (int64_t)get_le64(from);
    uint32_t state = get_le32(from + 44);
    const struct producer_txn txn = {
        .first = {(int64_t)get_le64(from + 8), {(int64_t)get_le64(from + 16)}},
        .start_ms = (int64_t)get_le64(from + 24),
        .number = (int64_t)get_le64(from + 32),
        .coordinator_epoch = (int32_t)get_le32(from + 40),
        .is_used = state > 0};
    if (offset_end < row->offset_end || offset_end > producers->offset_end ||
        txn.first.record.value < 0 || txn.first.record.value > txn.first.raw ||
        txn.first.raw >= offset_end || txn.start_ms < 0 || txn.number < 0 || state > 2) {
        return false;
    }
    row->offset_end = offset_end;
    row->txn = txn;
    if (state == 2) {
        producers_open_txn(producers, row);
    }
    return true;
}

/* Decode one producer's state from the front of @data into element @index of the producer table.
 * Returns the bytes consumed, or 0 if the data is invalid. */
static size_t row_decode(struct producers *producers, int32_t index, struct bytes data)
{
    ASSERT(index < producers->row_count);
    if (data.count < STATE_ROW_BYTES) {
        return 0;
    }
    int64_t id = (int64_t)get_le64(data.data);
    int64_t stamp_ms = (int64_t)get_le64(data.data + 8);
    int16_t epoch = (int16_t)get_le16(data.data + 16);
    size_t count = get_le16(data.data + 18);
    size_t bytes = row_bytes(producers, count);
    if (id < 0 || producers_find(producers, id) || stamp_ms < -1 ||
        stamp_ms > producers->clock.stamp_ms || epoch < 0 || count > PRODUCER_BATCHES_REMEMBERED ||
        bytes > data.count || get_le32(data.data + 20) != 0) {
        return 0;
    }
    struct producer_row *row = &producers->rows[index];
    producers_assign_row(producers, index, id);
    row->stamp_ms = stamp_ms;
    row->epoch = epoch;
    for (size_t entry = 0; entry < count; entry++) {
        const uint8_t *from = data.data + STATE_ROW_BYTES + entry * STATE_ENTRY_BYTES;
        if (!entry_decode(row, producers->offset_end, from)) {
            return 0;
        }
    }
    row->next_slot = (uint8_t)(row->count % PRODUCER_BATCHES_REMEMBERED);
    ASSERT(row->count == count);
    if (producers->txns.is_used &&
        !txn_decode(producers, row, data.data + bytes - STATE_TXN_BYTES)) {
        return 0;
    }
    return count > 0 || row->txn.is_used ? bytes : 0;
}

static enum pyr_err table_decode(struct producers *producers, struct bytes data)
{
    if (data.count < PRODUCERS_HEADER_BYTES) {
        return PYR_ERR_CORRUPT;
    }
    TRY(header_decode(producers, data.data));
    int32_t count = (int32_t)get_le32(data.data + 4);
    data = bytes_after(data, PRODUCERS_HEADER_BYTES);
    for (int32_t row = 0; row < count; row++) {
        size_t bytes = row_decode(producers, row, data);
        if (bytes == 0) {
            return PYR_ERR_CORRUPT;
        }
        data = bytes_after(data, bytes);
    }
    return data.count == 0 ? PYR_OK : PYR_ERR_CORRUPT;
}

enum pyr_err producers_decode(struct producers *producers, struct bytes data)
{
    producers_reset(producers, 0);
    enum pyr_err err = table_decode(producers, data);
    if (err != PYR_OK) {
        producers_reset(producers, 0);
    }
    return err;
}
