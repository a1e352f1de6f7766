/* SPDX-License-Identifier: Apache-2.0 */
#include "group/share_record.h"

#include <inttypes.h>
#include <string.h>

#include "base/endian.h"
#include "record/builder.h"

enum {
    START_POSITION = 1,
    LEADER_EPOCH_POSITION = 9,
    STATE_EPOCH_POSITION = 13,
    OPENER_POSITION = 21,
    SEQUENCE_POSITION = 29,
    FINISHED_POSITION = 37,
};

bool share_record_read(struct bytes value, struct share_record *ret_record)
{
    if (value.count < SHARE_RECORD_HEAD_BYTES || value.data[0] != SHARE_RECORD_VERSION) {
        return false;
    }
    *ret_record =
        (struct share_record){.start = (int64_t)get_le64(value.data + START_POSITION),
                              .leader_epoch = (int32_t)get_le32(value.data + LEADER_EPOCH_POSITION),
                              .state_epoch = (int64_t)get_le64(value.data + STATE_EPOCH_POSITION),
                              .opener = get_le64(value.data + OPENER_POSITION),
                              .sequence = get_le64(value.data + SEQUENCE_POSITION),
                              .finished = get_le32(value.data + FINISHED_POSITION),
                              .runs = bytes_after(value, SHARE_RECORD_HEAD_BYTES)};
    return true;
}

static void put_record(const struct share_record *record, int64_t start, uint8_t *value)
{
    value[0] = SHARE_RECORD_VERSION;
    put_le64(value + START_POSITION, (uint64_t)start);
    put_le32(value + LEADER_EPOCH_POSITION, (uint32_t)record->leader_epoch);
    put_le64(value + STATE_EPOCH_POSITION, (uint64_t)record->state_epoch);
    put_le64(value + OPENER_POSITION, record->opener);
    put_le64(value + SEQUENCE_POSITION, record->sequence);
    put_le32(value + FINISHED_POSITION, record->finished);
    if (record->runs.count > 0) {
        memcpy(value + SHARE_RECORD_HEAD_BYTES, record->runs.data, record->runs.count);
    }
}

size_t share_record_extra_bytes(const struct share_record *record, size_t row_count)
{
    return OFFSETS_ROW_HEAD_BYTES + GROUP_NAME_BYTES_MAX + GROUP_RECORD_SHORT_BYTES_MAX +
           ((row_count + 1) * (SHARE_RECORD_HEAD_BYTES + record->runs.count));
}

enum pyr_err share_record_store(const struct offsets *offsets,
                                const struct group_commit *commit,
                                const struct share_record *record,
                                struct bytes_mut memory,
                                struct offsets_batch *ret_batch,
                                struct pyr_error *reterr)
{
    size_t value_bytes = SHARE_RECORD_HEAD_BYTES + record->runs.count;
    uint8_t *value = memory.data + memory.count - value_bytes;
    struct offsets_batch batch = {.expected_end = -1};
    struct builder builder;

    TRY(offsets_check_commit(offsets, commit, value_bytes, &batch.added_bytes, reterr));
    builder_init(&builder, (struct bytes_mut){memory.data, memory.count - value_bytes});
    if (!offsets_has_group(offsets, commit->group)) {
        TRY(offsets_add_share_head(&builder, commit, reterr));
        batch.added_bytes += builder_bytes(&builder);
    }
    for (size_t index = 0; index < commit->row_count; index++) {
        const struct wire_group_offset *row = &commit->rows[index];
        if (row->offset < 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the start offset of partition %" PRId32 " must not be negative",
                           row->partition);
        }
        put_record(record, row->offset, value);
        TRY(offsets_add_row(&builder, commit, row, (struct bytes){value, value_bytes}, reterr));
    }
    if (builder.record_count > 0) {
        batch.batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    }
    *ret_batch = batch;
    return PYR_OK;
}
