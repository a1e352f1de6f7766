/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes the producer state for snapshots; see docs/reference/formats/snapshot.md.
 *
 * Neither direction copies the table. The encoder rolls back one producer at a time, and the
 * decoder sorts the queues in place.
 */
#include "base/endian.h"
#include "base/varint.h"
#include "partition/state/producers_internal.h"

enum {
    PRODUCERS_VERSION = 4,
    GROUP_FIELDS = 6,
    REFUSAL_MAX = 2,
};

enum stored_txn { STORED_TXN_NONE, STORED_TXN_ENDED, STORED_TXN_OPEN };

/* All that is stored about one producer. */
struct producer_history {
    struct producer_row row;
    struct producer_entry entries[PRODUCER_BATCHES_REMEMBERED];
};

/* In a snapshot, a producer is stored as several groups of numbers, such as one group for each
 * recent batch. Each number is a varint that holds the difference from the same field in the
 * previous group of the same kind. */
struct field_group {
    uint64_t fields[GROUP_FIELDS];
};

struct previous_groups {
    struct field_group row, entry, txn;
};

static enum stored_txn stored_txn_of(const struct producer_txn *txn)
{
    if (txn->is_open) {
        return STORED_TXN_OPEN;
    }
    return txn->is_used ? STORED_TXN_ENDED : STORED_TXN_NONE;
}

static struct field_group group_of_row(const struct producer_row *row)
{
    return (struct field_group){{(uint64_t)row->id, row->stamp_s, row->account,
                                 (uint64_t)row->epoch, row->count, stored_txn_of(&row->txn)}};
}

static struct field_group group_of_entry(const struct producer_entry *entry)
{
    uint64_t first = (uint64_t)entry->offset_first;

    return (struct field_group){
        {first, (uint64_t)entry->offset_end - first, first - (uint64_t)entry->record_offset.value,
         (uint64_t)entry->sequence_first, (uint64_t)entry->sequence_count, entry->refusal}};
}

static struct field_group group_of_txn(const struct producer_row *row)
{
    const struct producer_txn *txn = &row->txn;

    return (struct field_group){{(uint64_t)row->offset_end, (uint64_t)txn->first.raw,
                                 (uint64_t)txn->first.record.value, (uint64_t)txn->start_ms,
                                 (uint64_t)txn->number, (uint64_t)txn->coordinator_epoch}};
}

/* -- Encoding -- */

struct row_writer {
    uint8_t *data; /* The output buffer; NULL to count the bytes only. */
    size_t bytes;
    uint32_t row_count;
    struct producers_header header;
    struct previous_groups previous;
};

static void write_group(struct row_writer *writer,
                        struct field_group *previous,
                        struct field_group group)
{
    for (size_t index = 0; index < GROUP_FIELDS; index++) {
        int64_t delta = (int64_t)(group.fields[index] - previous->fields[index]);
        if (writer->data) {
            writer->bytes += varint_put(writer->data + writer->bytes, delta);
        } else {
            writer->bytes += varint_bytes(delta);
        }
    }
    *previous = group;
}

static void write_producer_row(struct row_writer *writer, const struct producer_history *history)
{
    const struct producer_row *row = &history->row;

    write_group(writer, &writer->previous.row, group_of_row(row));
    for (int position = 0; position < row->count; position++) {
        write_group(writer, &writer->previous.entry,
                    group_of_entry(&history->entries[producer_slot(row, position)]));
    }
    if (row->txn.is_used) {
        write_group(writer, &writer->previous.txn, group_of_txn(row));
    }
}

/* Read the producer at @index as it was at @offset. Return false if there was none. */
static bool read_history(const struct producers *producers,
                         uint32_t index,
                         int64_t offset,
                         struct producer_history *ret_history)
{
    const struct producer_table *table = &producers->table;
    struct producer_row *row = &ret_history->row;

    *row = producer_table_row(table, index);
    for (int position = 0; position < PRODUCER_BATCHES_REMEMBERED; position++) {
        if (row->id == PRODUCER_NO_ID || position == producer_table_slot_count(table, index)) {
            break;
        }
        ret_history->entries[position] = producer_table_entry(table, index, (uint8_t)position);
    }
    while (row->offset_end > offset) {
        const struct producer_undo *undo = producers_undo_after(producers, row->offset_end - 1);
        ASSERT(undo && undo->id == row->id);
        *row = undo->row;
        if (undo->has_entry) {
            ret_history->entries[row->next_slot] = undo->entry;
        }
    }
    return row->id != PRODUCER_NO_ID;
}

/* Return producers->header as it was at the log offset @offset. Producers that were forgotten since
 * then cannot be brought back, so the result counts them as already forgotten. */
static struct producers_header header_at(const struct producers *producers, int64_t offset)
{
    const struct producer_undo *undo = producers_undo_after(producers, offset);
    struct producers_header header = undo ? undo->header : producers->header;
    const struct producer_evicted *evicted = &producers->header.evicted;

    if (header.offset_end > 0) {
        header.evicted.id = evicted->id;
        header.evicted.offset_end = MIN(evicted->offset_end, header.offset_end);
    }
    if (header.txns.is_used) {
        header.txns.forgotten_id = producers->header.txns.forgotten_id;
    }
    return header;
}

/* Encode the producers that @plan selects at @data. If @data is NULL, only compute their number and
 * encoded size. */
static struct row_writer write_rows(const struct producers *producers,
                                    const struct producers_plan *plan,
                                    uint8_t *data)
{
    struct producer_history history;
    struct row_writer writer = {.bytes = PRODUCERS_HEADER_BYTES,
                                .header = header_at(producers, plan->offset)};

    writer.data = data;
    for (uint32_t index = 1; index < producers->table.cell_count; index++) {
        if (!read_history(producers, index, plan->offset, &history)) {
            continue;
        }
        if (history.row.offset_end <= plan->omitted_end && !history.row.txn.is_open) {
            producers_note_forgotten(&writer.header, &history.row);
            continue;
        }
        write_producer_row(&writer, &history);
        writer.row_count++;
    }
    return writer;
}

bool producers_plan_encoding(const struct producers *producers, struct producers_plan *plan)
{
    int64_t too_low = -1;
    int64_t enough = plan->offset + 1;

    if (plan->offset < producers->undo_start) {
        return false;
    }
    /* Search for the lowest `omitted_end` with which the encoding fits. Nearly always the first
     * try, which omits nothing, fits. Otherwise bisect, and stop as soon as most of the space is
     * used, because each try visits every producer. */
    plan->omitted_end = 0;
    do {
        const struct row_writer counted = write_rows(producers, plan, nullptr);
        bool fits = counted.bytes <= plan->bytes_max;
        if (fits) {
            enough = plan->omitted_end;
            plan->bytes = counted.bytes;
        } else {
            too_low = plan->omitted_end;
        }
        if (fits && counted.bytes > plan->bytes_max / 8 * 7) {
            break;
        }
        plan->omitted_end = too_low + ((enough - too_low) / 2);
    } while (enough - too_low > 1);
    plan->omitted_end = enough;
    return enough <= plan->offset;
}

void producers_encode(const struct producers *producers,
                      const struct producers_plan *plan,
                      uint8_t *data)
{
    const struct row_writer writer = write_rows(producers, plan, data);
    const struct producers_header *header = &writer.header;
    ASSERT(writer.bytes == plan->bytes);

    put_le32(data, PRODUCERS_VERSION);
    put_le32(data + 4, writer.row_count);
    put_le64(data + 8, (uint64_t)header->offset_end);
    put_le64(data + 16, (uint64_t)header->clock.stamp_ms);
    put_le64(data + 24, (uint64_t)header->clock.offset_end);
    put_le64(data + 32, (uint64_t)header->evicted.id);
    put_le64(data + 40, (uint64_t)header->evicted.offset_end);
    put_le64(data + 48, (uint64_t)header->txns.forgotten_id);
    put_le64(data + 56, header->account);
    put_le32(data + 64, header->txns.is_used);
}

/* -- Decoding -- */

struct row_reader {
    struct bytes rest;
    bool is_corrupt;
    struct previous_groups previous;
};

/* Decode the next group of fields, each stored as its difference from the same field in *@previous.
 * Store the new values in *@previous, and return them. */
static const uint64_t *read_group(struct row_reader *reader, struct field_group *previous)
{
    for (size_t index = 0; index < GROUP_FIELDS; index++) {
        int64_t delta = 0;
        size_t bytes = varint_get64(reader->rest, &delta);
        if (bytes == 0) {
            reader->is_corrupt = true;
        }
        reader->rest = bytes_after(reader->rest, bytes);
        previous->fields[index] += (uint64_t)delta;
    }
    return previous->fields;
}

/* Detect numbers that are out of range. The caller has stored the decoded numbers @fields in a
 * struct, and read them back as @decoded. If the two differ, a number did not fit its struct
 * member, so mark @reader as corrupt. */
static void check_group(struct row_reader *reader,
                        const uint64_t *fields,
                        struct field_group decoded)
{
    if (memcmp(fields, decoded.fields, sizeof decoded.fields) != 0) {
        reader->is_corrupt = true;
    }
}

static void read_producer_row(struct row_reader *reader, struct producer_history *ret_history)
{
    struct producer_row *row = &ret_history->row;
    const uint64_t *fields = read_group(reader, &reader->previous.row);

    *row = (struct producer_row){.id = (int64_t)fields[0],
                                 .stamp_s = (uint32_t)fields[1],
                                 .account = fields[2],
                                 .epoch = (int16_t)fields[3],
                                 .count = (uint8_t)MIN(fields[4], PRODUCER_BATCHES_REMEMBERED),
                                 .txn.is_used = fields[5] != STORED_TXN_NONE,
                                 .txn.is_open = fields[5] == STORED_TXN_OPEN};
    check_group(reader, fields, group_of_row(row));
    for (uint8_t slot = 0; slot < row->count; slot++) {
        struct producer_entry *entry = &ret_history->entries[slot];
        fields = read_group(reader, &reader->previous.entry);
        *entry = (struct producer_entry){.offset_first = (int64_t)fields[0],
                                         .offset_end = (int64_t)(fields[0] + fields[1]),
                                         .record_offset = {(int64_t)(fields[0] - fields[2])},
                                         .sequence_first = (int32_t)fields[3],
                                         .sequence_count = (int32_t)fields[4],
                                         .refusal = (uint8_t)fields[5]};
        check_group(reader, fields, group_of_entry(entry));
        row->offset_end = entry->offset_end;
    }
    if (row->txn.is_used) {
        fields = read_group(reader, &reader->previous.txn);
        row->offset_end = (int64_t)fields[0];
        row->txn.first = (struct offset_pair){(int64_t)fields[1], {(int64_t)fields[2]}};
        row->txn.start_ms = (int64_t)fields[3];
        row->txn.number = (int64_t)fields[4];
        row->txn.coordinator_epoch = (int32_t)fields[5];
        check_group(reader, fields, group_of_txn(row));
    }
}

static bool are_entries_valid(const struct producer_history *history)
{
    const struct producer_entry *before = nullptr;

    for (uint8_t slot = 0; slot < history->row.count; slot++) {
        const struct producer_entry *entry = &history->entries[slot];
        bool are_offsets_valid =
            entry->record_offset.value >= 0 && entry->record_offset.value <= entry->offset_first &&
            entry->offset_first < entry->offset_end && entry->offset_end <= history->row.offset_end;
        bool are_sequences_valid = entry->sequence_first >= 0 && entry->sequence_count >= 1;
        if (!are_offsets_valid || !are_sequences_valid || entry->refusal > REFUSAL_MAX) {
            return false;
        }
        if (before && (entry->offset_first < before->offset_end || /* PRD-2 */
                       entry->sequence_first !=
                           sequence_after(before->sequence_first, before->sequence_count))) {
            return false;
        }
        before = entry;
    }
    return true;
}

static bool is_row_valid(const struct producers *producers, const struct producer_row *row)
{
    const struct producers_header *header = &producers->header;
    const struct producer_txn *txn = &row->txn;
    bool is_txn_valid = header->txns.is_used && txn->first.record.value >= 0 &&
                        txn->first.record.value <= txn->first.raw &&
                        txn->first.raw < row->offset_end && txn->start_ms >= 0 && txn->number >= 0;

    bool is_id_new = row->id >= 0 && producer_table_find(&producers->table, row->id) == 0;
    if (!is_id_new || row->epoch < 0) {
        return false;
    }
    if (row->stamp_s > producer_stamp_of(header->clock.stamp_ms) ||
        row->offset_end > header->offset_end) {
        return false;
    }
    return txn->is_used ? is_txn_valid : row->count > 0;
}

static enum pyr_err add_history(struct producers *producers, struct producer_history *history)
{
    struct producer_row *row = &history->row;

    if (!is_row_valid(producers, row) || !are_entries_valid(history)) {
        return PYR_ERR_CORRUPT;
    }
    row->next_slot = row->count % PRODUCER_BATCHES_REMEMBERED;
    uint8_t slot_count = (uint8_t)MAX(row->count, 1);
    for (uint8_t slot = 0; slot < slot_count; slot++) {
        const struct producer_entry *entry = row->count > 0 ? &history->entries[slot] : nullptr;
        if (!producer_table_put(&producers->table, row, entry, slot, PRODUCER_AFTER_ALL)) {
            return PYR_ERR_NO_MEMORY;
        }
    }
    if (row->txn.is_open) {
        producers->header.txns.open_count++;
    }
    return PYR_OK;
}

static enum pyr_err read_header(struct row_reader *reader, struct producers_header *header)
{
    const uint8_t *from = reader->rest.data;
    uint32_t version = get_le32(from);

    if (version != PRODUCERS_VERSION) {
        return version > PRODUCERS_VERSION ? PYR_ERR_VERSION : PYR_ERR_CORRUPT;
    }
    reader->rest = bytes_after(reader->rest, PRODUCERS_HEADER_BYTES);
    *header = (struct producers_header){
        .offset_end = (int64_t)get_le64(from + 8),
        .clock = {(int64_t)get_le64(from + 16), (int64_t)get_le64(from + 24)},
        .evicted = {(int64_t)get_le64(from + 32), (int64_t)get_le64(from + 40)},
        .txns.forgotten_id = (int64_t)get_le64(from + 48),
        .txns.is_used = get_le32(from + 64) != 0,
        .account = get_le64(from + 56)};

    const struct producer_clock *clock = &header->clock;
    const struct producer_evicted *evicted = &header->evicted;
    bool is_clock_valid = clock->offset_end >= 0 && clock->offset_end <= header->offset_end &&
                          clock->stamp_ms >= -1 &&
                          (clock->stamp_ms >= 0) == (clock->offset_end > 0);
    bool is_evicted_valid = evicted->offset_end >= 0 && evicted->offset_end <= header->offset_end &&
                            evicted->id >= PRODUCER_NO_ID &&
                            (evicted->id >= 0) == (evicted->offset_end > 0);
    bool are_txns_valid = header->txns.is_used || header->txns.forgotten_id == 0;
    if (!is_clock_valid || !is_evicted_valid || !are_txns_valid) {
        return PYR_ERR_CORRUPT;
    }
    return PYR_OK;
}

static enum pyr_err read_producers(struct producers *producers, struct bytes data)
{
    struct row_reader reader = {.rest = data};
    struct producer_history history;

    if (data.count < PRODUCERS_HEADER_BYTES) {
        return PYR_ERR_CORRUPT;
    }
    TRY(read_header(&reader, &producers->header));
    for (uint32_t count = get_le32(data.data + 4); count > 0; count--) {
        read_producer_row(&reader, &history);
        TRY(reader.is_corrupt ? PYR_ERR_CORRUPT : add_history(producers, &history));
    }
    producer_table_sort(&producers->table);
    producers_update_oldest(producers);
    producers->undo_start = producers->header.offset_end;
    return reader.rest.count == 0 ? PYR_OK : PYR_ERR_CORRUPT;
}

enum pyr_err producers_decode(struct producers *producers, struct bytes data)
{
    producers_reset(producers, 0);
    enum pyr_err err = read_producers(producers, data);
    if (err != PYR_OK) {
        producers_reset(producers, 0);
    }
    return err;
}
