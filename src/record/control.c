/* SPDX-License-Identifier: Apache-2.0 */
#include "record/control.h"

#include "base/endian.h"
#include "record/iterator.h"

enum {
    CONTROL_VERSION = 0,
    RECORD_KEY_BYTES = 4,
    VERSION_BYTES = 2,
};

/* Return the value size for @type, or 0 if the type is unknown or has no fixed size. */
static size_t value_bytes(uint16_t type)
{
    switch (type) {
    case CONTROL_CLOCK:
    case CONTROL_TOKEN:
    case CONTROL_ACCOUNT:
        return 2 + 8;
    case CONTROL_START:
    case CONTROL_EXPIRY:
        return 2 + 8 + 8;
    case CONTROL_REJECTION:
        return 2 + 2 + 4;
    case CONTROL_GAP:
        return 2 + 8 + 8 + 4;
    case CONTROL_TIER:
        return 2 + CONTROL_TIER_BYTES;
    default:
        return 0;
    }
}

void control_put_tier(uint8_t *to, const struct tier_mark *mark)
{
    put_be32(to, mark->phase);
    put_be32(to + 4, mark->manifest.generation);
    put_be32(to + 8, mark->manifest.epoch);
    put_be32(to + 12, mark->manifest.serial);
    put_be64(to + 16, (uint64_t)mark->start);
    put_be64(to + 24, (uint64_t)mark->end);
    put_be64(to + 32, (uint64_t)mark->timestamp_max);
    put_be64(to + 40, (uint64_t)mark->evicted_ms);
}

bool control_get_tier(const uint8_t *from, struct tier_mark *ret_mark)
{
    *ret_mark = (struct tier_mark){
        .phase = get_be32(from),
        .manifest = {get_be32(from + 4), get_be32(from + 8), get_be32(from + 12)},
        .start = (int64_t)get_be64(from + 16),
        .end = (int64_t)get_be64(from + 24),
        .timestamp_max = (int64_t)get_be64(from + 32),
        .evicted_ms = (int64_t)get_be64(from + 40)};
    return ret_mark->phase > 0 && ret_mark->start >= 0 && ret_mark->end >= 0;
}

/* Encode the part of the value that follows the version. */
static void encode_value(const struct control *control, uint8_t *to)
{
    const struct control_rejection *rejection = &control->as.rejection;
    const struct control_gap *gap = &control->as.gap;

    switch (control->type) {
    case CONTROL_CLOCK:
        put_be64(to, (uint64_t)control->as.clock_ms);
        return;
    case CONTROL_TOKEN:
        ASSERT(control->as.token >= 0);
        put_be64(to, (uint64_t)control->as.token);
        return;
    case CONTROL_START:
        ASSERT(control->as.start >= 0);
        put_be64(to, (uint64_t)control->as.start);
        put_be64(to + 8, (uint64_t)control->record_start.value);
        return;
    case CONTROL_REJECTION:
        ASSERT(rejection->sequence_count > 0);
        put_be16(to, (uint16_t)rejection->reason);
        put_be32(to + 2, (uint32_t)rejection->sequence_count);
        return;
    case CONTROL_GAP:
        ASSERT(gap->offset_first < gap->offset_end);
        put_be64(to, (uint64_t)gap->offset_first);
        put_be64(to + 8, (uint64_t)gap->offset_end);
        put_be32(to + 16, (uint32_t)gap->epoch);
        return;
    case CONTROL_TIER:
        control_put_tier(to, &control->as.tier);
        return;
    case CONTROL_ACCOUNT:
        put_be64(to, control->as.account);
        return;
    case CONTROL_EXPIRY:
        put_be64(to, control->as.expiry.account);
        put_be64(to + 8, (uint64_t)control->as.expiry.limit_ms);
        return;
    case CONTROL_CONFIG:
        memcpy(to, control->as.config.data, control->as.config.count);
        return;
    }
    ASSERT(false);
}

struct bytes_mut control_build(struct bytes_mut memory,
                               const struct control *control,
                               int64_t timestamp_ms)
{
    bool is_config = control->type == CONTROL_CONFIG;
    size_t bytes =
        is_config ? VERSION_BYTES + control->as.config.count : value_bytes((uint16_t)control->type);
    size_t bytes_max = is_config ? CONTROL_CONFIG_BATCH_BYTES_MAX : CONTROL_BATCH_BYTES_MAX;
    static_assert(BATCH_HEADER_BYTES + 64 + CONTROL_CONFIG_BYTES_MAX <=
                      CONTROL_CONFIG_BATCH_BYTES_MAX,
                  "a configuration batch must fit in its buffer");
    ASSERT(memory.count >= bytes_max);
    ASSERT(bytes > 0 && bytes <= VERSION_BYTES + CONTROL_CONFIG_BYTES_MAX);

    uint8_t value[VERSION_BYTES + CONTROL_CONFIG_BYTES_MAX];
    put_be16(value, CONTROL_VERSION);
    encode_value(control, value + VERSION_BYTES);
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory.data, bytes_max});
    enum pyr_err err = builder_add_control(&builder, (int16_t)control->type,
                                           (struct bytes){value, bytes}, timestamp_ms, nullptr);
    ASSERT(err == PYR_OK);
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    if (control->type == CONTROL_REJECTION) {
        identity.producer_id = control->as.rejection.producer_id;
        identity.producer_epoch = control->as.rejection.producer_epoch;
        identity.base_sequence = control->as.rejection.sequence_first;
    }
    return builder_seal(&builder, &identity);
}

/* Decode the part of the value that follows the version. Returns false if it is invalid. */
static bool decode_value(const uint8_t *from,
                         const struct batch_header *header,
                         struct control *control)
{
    struct control_rejection *rejection = &control->as.rejection;
    struct control_gap *gap = &control->as.gap;

    switch (control->type) {
    case CONTROL_CLOCK:
        control->as.clock_ms = (int64_t)get_be64(from);
        return control->as.clock_ms >= 0;
    case CONTROL_TOKEN:
        control->as.token = (int64_t)get_be64(from);
        return control->as.token >= 0;
    case CONTROL_START:
        control->as.start = (int64_t)get_be64(from);
        control->record_start.value = (int64_t)get_be64(from + 8);
        return control->record_start.value >= 0 && control->record_start.value <= control->as.start;
    case CONTROL_REJECTION:
        *rejection = (struct control_rejection){.producer_id = header->producer_id,
                                                .producer_epoch = header->producer_epoch,
                                                .sequence_first = header->base_sequence,
                                                .sequence_count = (int32_t)get_be32(from + 2),
                                                .reason = (enum control_reason)get_be16(from)};
        return rejection->producer_id >= 0 && rejection->producer_epoch >= 0 &&
               rejection->sequence_first >= 0 && rejection->sequence_count > 0 &&
               (rejection->reason == CONTROL_REASON_TOKEN ||
                rejection->reason == CONTROL_REASON_END);
    case CONTROL_GAP:
        *gap = (struct control_gap){.offset_first = (int64_t)get_be64(from),
                                    .offset_end = (int64_t)get_be64(from + 8),
                                    .epoch = (int32_t)get_be32(from + 16)};
        return gap->offset_first >= 0 && gap->offset_first < gap->offset_end && gap->epoch >= 0;
    case CONTROL_TIER:
        return control_get_tier(from, &control->as.tier);
    case CONTROL_ACCOUNT:
        control->as.account = get_be64(from);
        return true;
    case CONTROL_EXPIRY:
        control->as.expiry = (struct control_expiry){get_be64(from), (int64_t)get_be64(from + 8)};
        return true;
    case CONTROL_CONFIG: /* Validated later, when the membership configuration is decoded. */
        return true;
    }
    return false;
}

bool control_read(struct bytes batch,
                  const struct batch_header *header,
                  struct control *ret_control)
{
    ASSERT(batch.count >= BATCH_HEADER_BYTES);
    ASSERT(header->bytes <= batch.count);

    if (batch_kind(header) != BATCH_INTERNAL || batch_codec(header) != BATCH_CODEC_NONE) {
        return false;
    }
    struct record_iter iter;
    struct record_view view;
    record_iter_init(&iter, header, batch_records(batch, header));
    if (!record_iter_next(&iter, &view) || view.key.count != RECORD_KEY_BYTES ||
        view.value.count < 2) {
        return false;
    }
    uint16_t type = get_be16(view.key.data + 2);
    size_t bytes = type == CONTROL_CONFIG ? view.value.count : value_bytes(type);
    bool is_known = bytes > 0 && view.value.count == bytes && get_be16(view.key.data) == 0 &&
                    get_be16(view.value.data) == CONTROL_VERSION;
    struct control control = {.type = (enum control_type)type};
    if (type == CONTROL_CONFIG) {
        control.as.config =
            (struct bytes){view.value.data + VERSION_BYTES, view.value.count - VERSION_BYTES};
    }
    if (!is_known || !decode_value(view.value.data + 2, header, &control)) {
        return false; /* REC-9 */
    }
    *ret_control = control;
    return true;
}
