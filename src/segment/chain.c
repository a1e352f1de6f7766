/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/chain.h"

#include "base/assert.h"
#include "base/endian.h"
#include "record/batch.h"
#include "record/control.h"
#include "segment/aborted.h"

/* Parse a batch from its header alone; batch_header_read() would need the whole batch. */
const char *segment_batch_peek(const uint8_t *header,
                               int64_t bytes_left,
                               struct segment_batch *ret_batch)
{
    if (bytes_left < BATCH_HEADER_BYTES) {
        return "fewer bytes than a batch header";
    }
    if (header[BATCH_MAGIC_POSITION] != BATCH_MAGIC) {
        return "no batch starts here";
    }
    int64_t length = (int32_t)get_be32(header + BATCH_LENGTH_POSITION);
    int64_t bytes = length + BATCH_LENGTH_END;
    if (length < BATCH_LENGTH_MIN || bytes > BATCH_BYTES_MAX) {
        return "the batch's length is out of bounds";
    }
    if (bytes > bytes_left) {
        return "the batch extends past the end of the data";
    }
    int64_t offset_base = (int64_t)get_be64(header + BATCH_OFFSET_POSITION);
    int32_t delta = (int32_t)get_be32(header + BATCH_LAST_OFFSET_DELTA_POSITION);
    if (offset_base < 0 || delta < 0 || offset_base > INT64_MAX - 1 - delta) {
        return "the batch's offsets are out of bounds";
    }
    int32_t records = (int32_t)get_be32(header + BATCH_RECORD_COUNT_POSITION);
    if (records < 0) {
        return "the batch's record count is out of bounds";
    }
    *ret_batch = (struct segment_batch){
        .offset_base = offset_base,
        .offset_end = offset_base + delta + 1,
        .bytes = (uint32_t)bytes,
        .epoch = (int32_t)get_be32(header + BATCH_EPOCH_POSITION),
        .crc = get_be32(header + BATCH_CRC_POSITION),
        .record_count = (uint32_t)records,
        .timestamp_max = (int64_t)get_be64(header + BATCH_MAX_TIMESTAMP_POSITION),
    };
    return nullptr;
}

enum pyr_err segment_batch_verify(struct bytes data, struct pyr_error *reterr)
{
    struct batch_header header;

    if (batch_read_verified(data, &header, reterr) != PYR_OK) {
        return PYR_ERR_CORRUPT;
    }
    if (batch_is_lost(&header)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "these records were lost to earlier damage");
    }
    return PYR_OK;
}

int64_t segment_clock_after(struct bytes data, int64_t clock_ms)
{
    struct batch_header header;
    struct control control;
    ASSERT(data.count >= BATCH_HEADER_BYTES);

    bool is_clock_record = batch_internal_count(data.data) > 0 &&
                           batch_header_read(data, &header, nullptr) == PYR_OK &&
                           control_read(data, &header, &control) && control.type == CONTROL_CLOCK;
    return is_clock_record ? MAX(control.as.clock_ms, clock_ms) : clock_ms;
}

/* Return why @batch does not follow the log state in @point, or NULL if it does (SEG-4). */
static const char *check_continuity(const struct segment_info *info,
                                    const struct digest_entry *point,
                                    const struct segment_batch *batch)
{
    ASSERT(point->offset >= info->identity.offset_base);

    if (!info->is_cleaned && batch->offset_base != point->offset) {
        return "the batch's offset does not continue from the previous batch";
    }
    if (batch->offset_base < point->offset) {
        return "the batch's offset overlaps the previous batch";
    }
    if (batch->epoch < 0 || batch->epoch < point->epoch) {
        return "the batch's epoch is lower than the previous batch's";
    }
    if (batch->offset_end - 1 - info->identity.offset_base > INT32_MAX) {
        return "the batch's offset is too far from the segment's base";
    }
    if ((int64_t)point->position + batch->bytes > SEGMENT_BYTES_MAX) {
        return "the batch ends past the maximum segment size";
    }
    return nullptr;
}

enum pyr_err segment_chain_step(const struct segment_info *info,
                                const uint8_t *header,
                                int64_t bytes_left,
                                struct digest_entry *entry,
                                struct segment_batch *ret_batch,
                                const char **ret_why)
{
    struct segment_batch batch;

    const char *why = segment_batch_peek(header, bytes_left, &batch);
    if (!why) {
        why = check_continuity(info, entry, &batch);
    }
    if (why) {
        *ret_why = why;
        return PYR_ERR_CORRUPT;
    }

    struct digest_input step = {
        .log = info->identity.log,
        .offset_base = batch.offset_base,
        .epoch = batch.epoch,
        .bytes = batch.bytes,
        .crc = batch.crc,
    };
    if (batch.timestamp_max > entry->timestamp_max) {
        entry->timestamp_max = batch.timestamp_max;
        entry->timestamp_offset = (uint32_t)(batch.offset_end - 1 - info->identity.offset_base);
    }
    entry->digest = segment_digest_next(entry->digest, &step);
    entry->position += batch.bytes;
    entry->internal_count += batch_internal_count(header);
    entry->offset = batch.offset_end;
    entry->epoch = batch.epoch;
    *ret_batch = batch;
    return PYR_OK;
}

/* Return the reasons (a bitmask) to add an entry to the segment's checksum index before @batch:
 * enough bytes were written since the last entry, a new leader epoch starts, or the offset crossed
 * a multiple of SEGMENT_STRIDE_OFFSETS. */
static uint16_t entry_kinds_due(const struct segment_info *info, const struct segment_batch *batch)
{
    ASSERT(info->end.position >= info->index_position);
    ASSERT(batch->epoch >= info->end.epoch);

    unsigned kind = 0;
    if (info->end.position - info->index_position > SEGMENT_INDEX_INTERVAL_BYTES) {
        kind |= DIGEST_ENTRY_INDEX;
    }
    if (batch->epoch != info->end.epoch) {
        kind |= DIGEST_ENTRY_EPOCH;
    }
    if (info->is_stride_due) {
        kind |= DIGEST_ENTRY_STRIDE;
    }
    return (uint16_t)kind;
}

bool segment_info_count_entry(struct segment_info *info, const struct digest_entry *entry)
{
    ASSERT(info->entry_count > info->history_count);
    ASSERT(info->time_count <= info->index_count);
    ASSERT(entry->kind != 0);
    ASSERT(entry->offset >= info->identity.offset_base);

    info->entry_count++;
    if (!(entry->kind & DIGEST_ENTRY_INDEX)) {
        return false;
    }
    info->index_count++;
    info->index_position = entry->position;
    if (entry->timestamp_max <= info->time_last) {
        return false;
    }
    info->time_last = entry->timestamp_max;
    info->time_count++;
    return true;
}

enum pyr_err segment_info_add_batch(struct segment_info *info,
                                    struct bytes data,
                                    int64_t clock_ms,
                                    struct digest_entry *ret_entry,
                                    struct segment_batch *ret_batch,
                                    const char **ret_why)
{
    ASSERT(info->end.offset >= info->start.offset);
    ASSERT(info->entry_count > info->history_count);

    struct digest_entry next = info->end;
    struct segment_batch batch;
    TRY(segment_chain_step(info, data.data, (int64_t)data.count, &next, &batch, ret_why));

    struct digest_entry point = info->end;
    point.kind = entry_kinds_due(info, &batch);
    point.clock_ms = clock_ms;
    point.timestamp_max = next.timestamp_max;
    point.timestamp_offset = next.timestamp_offset;
    point.batch_delta = (uint32_t)(batch.offset_end - 1 - info->end.offset);
    point.batch_epoch = batch.epoch;

    info->is_stride_due =
        next.offset / SEGMENT_STRIDE_OFFSETS > info->end.offset / SEGMENT_STRIDE_OFFSETS;
    next.clock_ms = clock_ms;
    next.abort_count += aborted_is_counted((struct bytes){data.data, batch.bytes});
    info->end = next;
    if (!info->is_cleaned) {
        info->history_digest = next.digest;
    }
    ASSERT(info->end.offset >= info->start.offset);
    *ret_entry = point;
    *ret_batch = batch;
    return PYR_OK;
}

struct digest_entry segment_info_end_entry(const struct segment_info *info)
{
    ASSERT(info->index_count < info->entry_count);

    struct digest_entry point = info->end;

    point.kind = DIGEST_ENTRY_END;
    if (info->is_stride_due) {
        point.kind |= DIGEST_ENTRY_STRIDE;
    }
    point.batch_epoch = point.epoch;
    /* The final entry of the segment's checksum index (.digest) describes no batch, so this field
     * is reused for the number of entries in the offset index (.index). */
    point.batch_delta = info->index_count;
    ASSERT(point.offset >= info->identity.offset_base);
    return point;
}
