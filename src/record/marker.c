/* SPDX-License-Identifier: Apache-2.0 */
#include "record/marker.h"

#include "base/endian.h"
#include "record/iterator.h"

enum { KEY_BYTES = 4, VALUE_BYTES = 6, RANGE_BYTES = 40, KEY_ABORT = 0, KEY_COMMIT = 1 };

static const uint8_t range_key[] = {'p', 'y', 'r', '.', 't', 'x', 'n'};
static const uint8_t next_key[] = {'p', 'y', 'r', '.', 'n', 'e', 'x', 't'};

struct bytes_mut marker_build(struct bytes_mut memory,
                              const struct marker *marker,
                              int64_t timestamp_ms)
{
    uint8_t key[KEY_BYTES];
    uint8_t value[VALUE_BYTES] = {0};
    uint8_t range[RANGE_BYTES];
    put_be32(key, marker->is_commit ? KEY_COMMIT : KEY_ABORT);
    put_be32(value + 2, (uint32_t)marker->coordinator_epoch);
    put_be64(range, (uint64_t)marker->number);
    put_be64(range + 8, (uint64_t)marker->first.raw);
    put_be64(range + 16, (uint64_t)marker->first.record.value);
    put_be64(range + 24, (uint64_t)marker->stable.raw);
    put_be64(range + 32, (uint64_t)marker->stable.record.value);

    const struct record_header headers[] = {
        {{range_key, sizeof range_key}, {range, sizeof range}},
        {{next_key, sizeof next_key}, {marker->next.value, LOG_ID_BYTES}}};
    const struct record record = {.timestamp = timestamp_ms,
                                  .key = {key, sizeof key},
                                  .value = {value, sizeof value},
                                  .headers = headers,
                                  .header_count = marker->has_next ? 2 : 1};
    struct builder builder;
    builder_init(&builder, memory);
    enum pyr_err err = builder_add(&builder, &record, nullptr);
    ASSERT(err == PYR_OK);
    const struct bytes_mut batch = {memory.data, builder_bytes(&builder)};
    batch_seal(batch, &(struct batch_header){.epoch = -1,
                                             .attributes = BATCH_ATTRIBUTE_CONTROL |
                                                           BATCH_ATTRIBUTE_TRANSACTIONAL,
                                             .base_timestamp = timestamp_ms,
                                             .max_timestamp = timestamp_ms,
                                             .producer_id = marker->producer_id,
                                             .producer_epoch = marker->producer_epoch,
                                             .base_sequence = -1,
                                             .record_count = 1});
    return batch;
}

static struct offset_pair pair_read(const uint8_t *from)
{
    return (struct offset_pair){(int64_t)get_be64(from), {(int64_t)get_be64(from + 8)}};
}

bool marker_read(struct bytes batch, const struct batch_header *header, struct marker *ret_marker)
{
    if (batch_kind(header) != BATCH_MARKER || batch_codec(header) != BATCH_CODEC_NONE ||
        header->producer_id < 0 || header->producer_epoch < 0) {
        return false;
    }
    struct record_iter iter;
    struct record_view view;
    struct record_header range;
    struct record_header next;
    record_iter_init(&iter, header, batch_records(batch, header));
    if (!record_iter_next(&iter, &view) || view.key.count != KEY_BYTES ||
        get_be32(view.key.data) > KEY_COMMIT || view.value.count != VALUE_BYTES ||
        !record_header_next(&view.headers, &range) || range.value.count != RANGE_BYTES) {
        return false;
    }
    *ret_marker = (struct marker){.producer_id = header->producer_id,
                                  .producer_epoch = header->producer_epoch,
                                  .is_commit = get_be32(view.key.data) == KEY_COMMIT,
                                  .coordinator_epoch = (int32_t)get_be32(view.value.data + 2),
                                  .number = (int64_t)get_be64(range.value.data),
                                  .first = pair_read(range.value.data + 8),
                                  .stable = pair_read(range.value.data + 24)};
    if (record_header_next(&view.headers, &next) && next.value.count == LOG_ID_BYTES) {
        ret_marker->has_next = true;
        memcpy(ret_marker->next.value, next.value.data, LOG_ID_BYTES);
    }
    return true;
}
