/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validation runs in a fixed order: that the whole batch is present, then the checksum, and then
 * the consistency of the fields. A flipped bit is therefore reported as corruption, and a malformed
 * batch with a valid checksum as invalid.
 */
#include "record/batch.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"

static_assert(BATCH_BYTES_MAX <= INT32_MAX, "the batch length must fit in its signed 32-bit field");

const char *batch_codec_name(enum batch_codec codec)
{
    static const char *const names[] = {"none", "gzip", "snappy", "lz4", "zstd"};
    return (size_t)codec < COUNT_OF(names) ? names[codec] : "unknown";
}

/* Decode directly into @ret_header. Building a local struct and copying it was five times slower,
 * because the wide copy defeats store forwarding. */
static void header_decode(const uint8_t *data, struct batch_header *ret_header)
{
    ret_header->base_offset = (int64_t)get_be64(data + BATCH_OFFSET_POSITION);
    ret_header->length = (int32_t)get_be32(data + BATCH_LENGTH_POSITION);
    ret_header->epoch = (int32_t)get_be32(data + BATCH_EPOCH_POSITION);
    ret_header->crc = get_be32(data + BATCH_CRC_POSITION);
    ret_header->attributes = get_be16(data + BATCH_ATTRIBUTES_POSITION);
    ret_header->last_offset_delta = (int32_t)get_be32(data + BATCH_LAST_OFFSET_DELTA_POSITION);
    ret_header->base_timestamp = (int64_t)get_be64(data + BATCH_BASE_TIMESTAMP_POSITION);
    ret_header->max_timestamp = (int64_t)get_be64(data + BATCH_MAX_TIMESTAMP_POSITION);
    ret_header->producer_id = (int64_t)get_be64(data + BATCH_PRODUCER_ID_POSITION);
    ret_header->producer_epoch = (int16_t)get_be16(data + BATCH_PRODUCER_EPOCH_POSITION);
    ret_header->base_sequence = (int32_t)get_be32(data + BATCH_BASE_SEQUENCE_POSITION);
    ret_header->record_count = (int32_t)get_be32(data + BATCH_RECORD_COUNT_POSITION);
    ret_header->bytes = (uint32_t)ret_header->length + BATCH_LENGTH_END;
}

enum pyr_err batch_header_read(struct bytes data,
                               struct batch_header *ret_header,
                               struct pyr_error *reterr)
{
    ASSERT(data.data || data.count == 0);

    if (data.count < BATCH_HEADER_BYTES) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "truncated batch: the header needs %d bytes, but only %zu are available",
                       BATCH_HEADER_BYTES, data.count);
    }
    uint8_t magic = data.data[BATCH_MAGIC_POSITION];
    if (magic > BATCH_MAGIC) {
        return err_set(reterr, PYR_ERR_CORRUPT, "not a record batch: invalid magic %u", magic);
    }
    if (magic < BATCH_MAGIC) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "obsolete batch format (magic %u); only magic 2 is supported", magic);
    }
    int32_t length = (int32_t)get_be32(data.data + BATCH_LENGTH_POSITION);
    if (length < BATCH_LENGTH_MIN) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "batch length %" PRId32 " is below the minimum of %d", length,
                       BATCH_LENGTH_MIN);
    }
    if (length > BATCH_BYTES_MAX - BATCH_LENGTH_END) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "batch length %" PRId32 " is above the limit of %" PRId64 " bytes per batch",
                       length, (int64_t)BATCH_BYTES_MAX);
    }
    uint32_t bytes = (uint32_t)length + BATCH_LENGTH_END;
    if (bytes > data.count) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "batch of %" PRIu32 " bytes is truncated after %zu bytes", bytes,
                       data.count);
    }
    header_decode(data.data, ret_header);
    return PYR_OK;
}

static uint32_t crc_compute(const uint8_t *data, size_t bytes)
{
    ASSERT(bytes >= BATCH_HEADER_BYTES);
    ASSERT((int64_t)bytes <= BATCH_BYTES_MAX);
    return checksum_crc32c(0, (struct bytes){.data = data + BATCH_ATTRIBUTES_POSITION,
                                             .count = bytes - BATCH_ATTRIBUTES_POSITION});
}

/* Check that the offsets and counts in @header are consistent. Empty batches and offset gaps are
 * allowed, because compaction produces both. */
static enum pyr_err check_counts(const struct batch_header *header, struct pyr_error *reterr)
{
    if (!batch_offsets_are_valid(header)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "base offset %" PRId64 " and last offset delta %" PRId32
                       " are negative or overflow the offset range",
                       header->base_offset, header->last_offset_delta);
    }
    if (header->record_count < 0 || header->record_count - 1 > header->last_offset_delta) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "record count %" PRId32
                       " is invalid for a batch whose last offset delta is %" PRId32,
                       header->record_count, header->last_offset_delta);
    }
    int64_t records_bytes = (int64_t)header->bytes - BATCH_HEADER_BYTES;
    if (batch_codec(header) != BATCH_CODEC_NONE) {
        records_bytes = BATCH_DECOMPRESSED_BYTES_MAX;
    }
    if (header->record_count > records_bytes / BATCH_RECORD_BYTES_MIN) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%" PRId32 " records do not fit into %" PRId64 " bytes",
                       header->record_count, records_bytes);
    }
    return PYR_OK;
}

enum pyr_err batch_verify(struct bytes data,
                          const struct batch_header *header,
                          struct pyr_error *reterr)
{
    ASSERT(header->bytes <= data.count);
    /* @header must come from @data. */
    ASSERT(header->crc == get_be32(data.data + BATCH_CRC_POSITION));

    uint32_t crc = crc_compute(data.data, header->bytes);
    if (crc != header->crc) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "batch at offset %" PRId64 " has a checksum mismatch: stored crc %08" PRIx32
                       ", computed %08" PRIx32,
                       header->base_offset, header->crc, crc);
    }
    if (batch_codec(header) > BATCH_CODEC_ZSTD) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "unknown compression codec %d",
                       (int)batch_codec(header));
    }
    if (header->attributes & ~BATCH_ATTRIBUTE_KNOWN_MASK) {
        return err_set(reterr, PYR_ERR_INVALID, "reserved bits are set in batch attributes %04x",
                       header->attributes);
    }
    if (batch_is_control(header) && batch_codec(header) != BATCH_CODEC_NONE) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "control batch is compressed with %s, which is not allowed",
                       batch_codec_name(batch_codec(header)));
    }
    return check_counts(header, reterr);
}

enum pyr_err batch_check_produced(const struct batch_header *header, struct pyr_error *reterr)
{
    ASSERT((header->attributes & ~BATCH_ATTRIBUTE_KNOWN_MASK) == 0);

    if (header->record_count < 1 || header->record_count - 1 != header->last_offset_delta) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "%" PRId32 " records with last offset delta %" PRId32
                       ": a produced batch must have at least one record and no offset gaps",
                       header->record_count, header->last_offset_delta);
    }
    if (batch_is_control(header)) {
        return err_set(reterr, PYR_ERR_INVALID, "a producer must not send a control batch");
    }
    if (header->attributes & BATCH_ATTRIBUTE_DELETE_HORIZON) {
        return err_set(reterr, PYR_ERR_INVALID, "a producer must not set the delete horizon flag");
    }
    if (header->producer_id >= 0 && (header->producer_epoch < 0 || header->base_sequence < 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "producer %" PRId64
                       " sent a batch without a valid epoch and sequence (%d, %" PRId32 ")",
                       header->producer_id, header->producer_epoch, header->base_sequence);
    }
    return PYR_OK;
}

struct bytes batch_records(struct bytes data, const struct batch_header *header)
{
    ASSERT(header->bytes >= BATCH_HEADER_BYTES);
    ASSERT(header->bytes <= data.count);
    return (struct bytes){.data = data.data + BATCH_HEADER_BYTES,
                          .count = header->bytes - BATCH_HEADER_BYTES};
}

void batch_set_offset_and_epoch(struct bytes_mut data, int64_t base_offset, int32_t epoch)
{
    ASSERT(data.count >= BATCH_HEADER_BYTES);
    ASSERT(data.data[BATCH_MAGIC_POSITION] == BATCH_MAGIC);
    ASSERT(base_offset >= 0);
    ASSERT(epoch >= -1);
    /* REC-2: the CRC does not cover the base offset or the epoch, so it needs no update. */
    static_assert(BATCH_EPOCH_POSITION + sizeof(int32_t) <= BATCH_CRC_POSITION, "REC-2");

    put_be64(data.data + BATCH_OFFSET_POSITION, (uint64_t)base_offset);
    put_be32(data.data + BATCH_EPOCH_POSITION, (uint32_t)epoch);
}

void batch_set_append_time(struct bytes_mut data, int64_t timestamp)
{
    ASSERT(data.count >= BATCH_HEADER_BYTES);
    ASSERT(data.count == get_be32(data.data + BATCH_LENGTH_POSITION) + (size_t)BATCH_LENGTH_END);

    uint16_t attributes = get_be16(data.data + BATCH_ATTRIBUTES_POSITION);
    put_be16(data.data + BATCH_ATTRIBUTES_POSITION, attributes | BATCH_ATTRIBUTE_APPEND_TIME);
    put_be64(data.data + BATCH_MAX_TIMESTAMP_POSITION, (uint64_t)timestamp);
    put_be32(data.data + BATCH_CRC_POSITION, crc_compute(data.data, data.count));
}

void batch_set_max_timestamp(struct bytes_mut data, int64_t timestamp)
{
    ASSERT(data.count >= BATCH_HEADER_BYTES);

    if (get_be64(data.data + BATCH_MAX_TIMESTAMP_POSITION) != (uint64_t)timestamp) {
        put_be64(data.data + BATCH_MAX_TIMESTAMP_POSITION, (uint64_t)timestamp);
        put_be32(data.data + BATCH_CRC_POSITION, crc_compute(data.data, data.count));
    }
}

void batch_seal(struct bytes_mut data, const struct batch_header *header)
{
    ASSERT(data.count >= BATCH_HEADER_BYTES);
    ASSERT((int64_t)data.count <= BATCH_BYTES_MAX);
    ASSERT(header->record_count >= 0);
    ASSERT(header->last_offset_delta >= 0);
    ASSERT(header->record_count - 1 <= header->last_offset_delta); /* REC-1 */
    ASSERT((header->attributes & ~BATCH_ATTRIBUTE_KNOWN_MASK) == 0);

    uint8_t *out = data.data;
    put_be64(out + BATCH_OFFSET_POSITION, (uint64_t)header->base_offset);
    put_be32(out + BATCH_LENGTH_POSITION, (uint32_t)(data.count - BATCH_LENGTH_END));
    put_be32(out + BATCH_EPOCH_POSITION, (uint32_t)header->epoch);
    out[BATCH_MAGIC_POSITION] = BATCH_MAGIC;
    put_be16(out + BATCH_ATTRIBUTES_POSITION, header->attributes);
    put_be32(out + BATCH_LAST_OFFSET_DELTA_POSITION, (uint32_t)header->last_offset_delta);
    put_be64(out + BATCH_BASE_TIMESTAMP_POSITION, (uint64_t)header->base_timestamp);
    put_be64(out + BATCH_MAX_TIMESTAMP_POSITION, (uint64_t)header->max_timestamp);
    put_be64(out + BATCH_PRODUCER_ID_POSITION, (uint64_t)header->producer_id);
    put_be16(out + BATCH_PRODUCER_EPOCH_POSITION, (uint16_t)header->producer_epoch);
    put_be32(out + BATCH_BASE_SEQUENCE_POSITION, (uint32_t)header->base_sequence);
    put_be32(out + BATCH_RECORD_COUNT_POSITION, (uint32_t)header->record_count);
    put_be32(out + BATCH_CRC_POSITION, crc_compute(out, data.count));
}

enum pyr_err batch_read_verified(struct bytes data,
                                 struct batch_header *ret_header,
                                 struct pyr_error *reterr)
{
    TRY(batch_header_read(data, ret_header, reterr));
    return batch_verify(data, ret_header, reterr);
}

struct batch_header batch_header_of(struct bytes data)
{
    struct batch_header header = {0};
    enum pyr_err err = batch_header_read(data, &header, nullptr);
    ASSERT(err == PYR_OK);
    return header;
}

bool batch_iter_try_next(struct batch_iter *iter)
{
    iter->position += iter->data.count;
    iter->data = (struct bytes){iter->rest.data, 0};
    if (iter->rest.count == 0 || batch_header_read(iter->rest, &iter->header, nullptr) != PYR_OK) {
        return false;
    }
    iter->data.count = iter->header.bytes;
    iter->rest = bytes_after(iter->rest, iter->header.bytes);
    return true;
}

bool batch_iter_next(struct batch_iter *iter)
{
    bool has_batch = batch_iter_try_next(iter);
    ASSERT(has_batch || iter->rest.count == 0);
    return has_batch;
}

int64_t batches_offset_end(struct bytes batches)
{
    return batches_limit(&batches, SIZE_MAX);
}

size_t batches_whole_appends(struct bytes batches)
{
    size_t bytes = 0;
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        if (!batch_is_continued(&iter.header)) {
            bytes = iter.position + iter.data.count;
        }
    }
    return bytes;
}

struct bytes batches_first_append(struct bytes batches)
{
    struct batch_iter iter = {.rest = batches};
    while (batch_iter_next(&iter) && batch_is_continued(&iter.header)) {
    }
    return (struct bytes){batches.data, batches.count - iter.rest.count};
}

int64_t batches_limit(struct bytes *batches, size_t bytes_max)
{
    ASSERT(batches->count > 0);

    struct batch_iter iter = {.rest = *batches};
    int64_t offset_end = -1;
    while (batch_iter_next(&iter) &&
           (iter.position == 0 || iter.position + iter.data.count <= bytes_max)) {
        offset_end = batch_offset_end(&iter.header);
    }
    batches->count = iter.position;
    return offset_end;
}

int64_t batch_internal_count(const uint8_t *header)
{
    unsigned kind = get_be16(header + BATCH_ATTRIBUTES_POSITION) &
                    (BATCH_ATTRIBUTE_CONTROL | BATCH_ATTRIBUTE_TRANSACTIONAL);
    if (kind != BATCH_ATTRIBUTE_CONTROL) {
        return 0;
    }
    bool is_placeholder = get_be32(header + BATCH_RECORD_COUNT_POSITION) == 0;
    return is_placeholder ? (uint32_t)get_be64(header + BATCH_BASE_TIMESTAMP_POSITION) : 1;
}

void batch_build_lost(const struct batch_lost *lost, uint8_t data[BATCH_HEADER_BYTES])
{
    ASSERT(lost->offset_count > 0);

    int64_t base_timestamp = -1;
    if (lost->is_internal) {
        base_timestamp = lost->offset_count; /* batch_internal_count() returns this. */
    } else if (lost->is_margin) {
        base_timestamp = BATCH_TIME_MARGIN;
    } else if (lost->has_no_abort) {
        base_timestamp = BATCH_TIME_NO_ABORT;
    }
    const struct batch_header header = {
        .base_offset = lost->offset,
        .epoch = lost->epoch,
        .attributes = lost->is_internal ? BATCH_ATTRIBUTE_CONTROL : 0,
        .last_offset_delta = lost->offset_count - 1,
        .base_timestamp = base_timestamp,
        .max_timestamp = lost->timestamp_max,
        .producer_id = BATCH_PRODUCER_NONE,
        .producer_epoch = BATCH_PRODUCER_NONE,
        .base_sequence = BATCH_SEQUENCE_LOST,
    };
    batch_seal((struct bytes_mut){data, BATCH_HEADER_BYTES}, &header);
}
