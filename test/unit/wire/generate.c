/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Generates random messages with the same schema walk as the encoder.
 */
#include "generate.h"

#include <string.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "wire/schema.h"

enum {
    ROWS_FEW = 4,
    TEXT_FEW = 12,
    PAYLOAD_FEW = 100,
    SPACE_ALIGNMENT = 8,
    AT_CHECKSUM = 8,
    AT_SHARD = 12
};

static void *arena_alloc(struct wire_arena *space, size_t bytes)
{
    size_t first = (size_t)align_up(space->used, SPACE_ALIGNMENT);
    ASSERT(first + bytes <= space->bytes);
    space->used = first + bytes;
    return memset(space->data + first, 0, bytes);
}

static struct bytes random_bytes(struct prng *prng, struct wire_arena *space, size_t count)
{
    struct bytes_mut bytes = {arena_alloc(space, count), count};
    prng_fill(prng, bytes);
    return (struct bytes){bytes.data, count};
}

static void random_number(struct prng *prng, const struct wire_field *field, char *value)
{
    static const uint64_t edges[] = {0, 1, UINT64_MAX, INT64_MAX, 0x8000000000000000U, 0x80000000U};
    uint8_t bytes[sizeof(struct wire_uuid)];
    prng_fill(prng, (struct bytes_mut){bytes, sizeof bytes});
    if (prng_chance(prng, 1, 2)) {
        uint64_t edge = edges[prng_below(prng, sizeof edges / sizeof edges[0])];
        memcpy(bytes, &edge, sizeof edge);
    }
    if (field->type == WIRE_TYPE_FLAG) {
        bytes[0] &= 1;
    }
    memcpy(value, bytes, field->bytes);
}

void random_message(struct prng *prng,
                    uint32_t kind,
                    uint8_t version,
                    struct wire_arena *space,
                    struct wire_message *ret_message)
{
    const struct wire_kind_row *row = wire_kind_row(kind);
    ASSERT(row);
    space->used = 0;
    *ret_message = (struct wire_message){.kind = (enum wire_kind)kind,
                                         .version = version,
                                         .shard = (uint32_t)prng_next(prng),
                                         .correlation = prng_next(prng)};
    if (row->is_peer) {
        struct bytes_mut sender = {(uint8_t *)&ret_message->sender, sizeof ret_message->sender};
        prng_fill(prng, sender);
    }
    if (row->has_payload) {
        ret_message->payload = random_bytes(prng, space, prng_below(prng, PAYLOAD_FEW));
    }
    struct wire_walk walk;
    wire_walk_begin(&walk, row->body, &ret_message->as, version);
    const char *place;
    const struct wire_field *field;
    while ((field = wire_walk_next(&walk, &place)) != nullptr) {
        char *value = bytes_unconst(place);
        if (field->type == WIRE_TYPE_TEXT) {
            bool is_long = prng_chance(prng, 1, 16) && field->limit <= WIRE_METADATA_BYTES_MAX;
            size_t count = is_long ? field->limit : prng_below(prng, TEXT_FEW);
            struct bytes text = random_bytes(prng, space, count);
            memcpy(value, &text, sizeof text);
        } else if (field->type == WIRE_TYPE_ROWS) {
            uint32_t count = (uint32_t)prng_below(prng, ROWS_FEW);
            const void *rows = arena_alloc(space, (size_t)count * field->body->bytes);
            wire_rows_set(field, value, rows, count);
            wire_walk_enter(&walk, field, rows, count);
        } else {
            random_number(prng, field, value);
        }
    }
}

/* Compare one field and, for an array, descend into its rows in both walks. */
static bool field_equal(struct wire_walk walks[2],
                        const struct wire_field *field,
                        const char *const values[2])
{
    if (field->limit == 0) {
        return memcmp(values[0], values[1], field->bytes) == 0;
    }
    struct wire_variable left = wire_variable_get(field, values[0]);
    struct wire_variable right = wire_variable_get(field, values[1]);
    if (left.count != right.count || !bytes_equal(left.text, right.text)) {
        return false;
    }
    if (field->type == WIRE_TYPE_ROWS) {
        wire_walk_enter(&walks[0], field, left.rows, (uint32_t)left.count);
        wire_walk_enter(&walks[1], field, right.rows, (uint32_t)right.count);
    }
    return true;
}

bool messages_equal(const struct wire_message *left,
                    const struct wire_message *right,
                    uint8_t version)
{
    const struct wire_kind_row *row = wire_kind_row(left->kind);
    if (left->kind != right->kind || !row) {
        return false;
    }
    struct wire_walk walks[2];
    wire_walk_begin(&walks[0], row->body, &left->as, version);
    wire_walk_begin(&walks[1], row->body, &right->as, version);
    const char *values[2];
    const struct wire_field *field;
    while ((field = wire_walk_next(&walks[0], &values[0])) != nullptr) {
        if (wire_walk_next(&walks[1], &values[1]) != field || !field_equal(walks, field, values)) {
            return false;
        }
    }
    return wire_walk_next(&walks[1], &values[1]) == nullptr;
}

void fix_checksum(struct bytes_mut data)
{
    struct frame_header header;
    struct bytes frame = {data.data, data.count};
    if (data.count < FRAME_HEADER_BYTES ||
        frame_peek(frame, FRAME_BYTES_MAX, &header, nullptr) != PYR_OK) {
        return;
    }
    size_t end = frame_fields_at(header.flags) + header.field_bytes;
    if (end <= data.count) {
        uint32_t sum = checksum_crc32c(0, (struct bytes){data.data, AT_CHECKSUM});
        sum = checksum_crc32c(sum, (struct bytes){data.data + AT_SHARD, end - AT_SHARD});
        put_le32(data.data + AT_CHECKSUM, sum);
    }
}
