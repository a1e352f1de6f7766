/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/summary.h"

#include "base/endian.h"

enum {
    ROW_NUMBER_POSITION = 16,
    ROW_OFFSET_POSITION = 24,
    ROW_SEQUENCE_POSITION = 32,
    ROW_EPOCH_POSITION = 40,
    ROW_INTERNAL_POSITION = 44,
    ROW_FLAGS_POSITION = 46,
    ROW_ONLY_COPY = 1 << 0,
    ROW_REPLICATED = 1 << 1,
};

/* Return the slot of the log @id in the hash table, or the free slot that it would take. */
static uint16_t *summary_slot(struct wal_summary *summary, const uint8_t *id)
{
    uint64_t hash = (get_le64(id) ^ get_le64(id + 8)) * UINT64_C(0x9e3779b97f4a7c15);
    size_t index = (size_t)(hash >> 48) % COUNT_OF(summary->slots);
    while (summary->slots[index] != 0 &&
           memcmp(summary->rows[summary->slots[index] - 1], id, LOG_ID_BYTES) != 0) {
        index = (index + 1) % COUNT_OF(summary->slots);
    }
    return &summary->slots[index];
}

void wal_summary_trim(struct wal_summary *summary, uint64_t sequence)
{
    uint32_t count = summary->count;
    summary->sequence_first = MAX(sequence, summary->sequence_first);
    summary->count = 0;
    memset(summary->slots, 0, sizeof summary->slots);
    for (uint32_t index = 0; index < count; index++) {
        if (get_le64(summary->rows[index] + ROW_SEQUENCE_POSITION) >= sequence) {
            uint8_t *row = summary->rows[summary->count++];
            memmove(row, summary->rows[index], WAL_SUMMARY_ROW_BYTES);
            *summary_slot(summary, row) = (uint16_t)summary->count;
        }
    }
}

void wal_summary_add(struct wal_summary *summary, const struct wal_entry *entry, uint64_t sequence)
{
    uint16_t *slot = summary_slot(summary, entry->log.value);
    /* Make space by giving up the oldest flushes, and finally this one. */
    for (uint64_t oldest = sequence - 1; *slot == 0 && summary->count == WAL_SUMMARY_LOGS_MAX;
         oldest++) {
        wal_summary_trim(summary, oldest);
        slot = summary_slot(summary, entry->log.value);
    }
    if (*slot == 0) {
        *slot = (uint16_t)++summary->count;
    }
    uint8_t *row = summary->rows[*slot - 1];
    memcpy(row, entry->log.value, LOG_ID_BYTES);
    put_le64(row + ROW_NUMBER_POSITION, entry->number);
    put_le64(row + ROW_OFFSET_POSITION, (uint64_t)entry->end.offset);
    put_le64(row + ROW_SEQUENCE_POSITION, sequence);
    put_le32(row + ROW_EPOCH_POSITION, (uint32_t)entry->end.epoch);
    put_le16(row + ROW_INTERNAL_POSITION, entry->end.internal_count);
    put_le16(row + ROW_FLAGS_POSITION, (entry->is_only_copy ? ROW_ONLY_COPY : 0) |
                                           (entry->commit_lag > 0 ? ROW_REPLICATED : 0));
}

struct wal_entry wal_summary_entry(struct wal_summary *summary,
                                   uint64_t sequence,
                                   uint64_t padding_bytes)
{
    struct wal_entry entry = {
        .kind = WAL_ENTRY_SUMMARY,
        .number = summary->sequence_first,
        .parts[0] = {summary->rows[0], (size_t)summary->count * WAL_SUMMARY_ROW_BYTES}};
    if (wal_entry_bytes(&entry) <= padding_bytes) {
        return entry;
    }
    size_t count = 0;
    for (uint32_t index = 0; index < summary->count; index++) {
        if (get_le64(summary->rows[index] + ROW_SEQUENCE_POSITION) == sequence - 1) {
            memcpy(summary->recent[count++], summary->rows[index], WAL_SUMMARY_ROW_BYTES);
        }
    }
    entry.number = MAX(sequence - 1, summary->sequence_first); /* WAL-11 */
    entry.parts[0] = (struct bytes){summary->recent[0], count * WAL_SUMMARY_ROW_BYTES};
    return entry;
}

struct wal_entry wal_summary_row_decode(const uint8_t row[WAL_SUMMARY_ROW_BYTES])
{
    uint16_t flags = get_le16(row + ROW_FLAGS_POSITION);
    struct wal_entry entry = {.kind = WAL_ENTRY_SUMMARY,
                              .offset = (int64_t)get_le64(row + ROW_OFFSET_POSITION),
                              .epoch = (int32_t)get_le32(row + ROW_EPOCH_POSITION),
                              .number = get_le64(row + ROW_NUMBER_POSITION),
                              .commit_lag = (flags & ROW_REPLICATED) ? UINT32_MAX : 0,
                              .internal_count = get_le16(row + ROW_INTERNAL_POSITION),
                              .is_only_copy = (flags & ROW_ONLY_COPY) != 0};
    memcpy(entry.log.value, row, LOG_ID_BYTES);
    return entry;
}
