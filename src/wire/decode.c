/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The decoder treats every frame as untrusted. It accepts an array length only if that many
 * elements of the minimum size fit in the rest of the frame, so a forged length cannot use more
 * memory than the frame's size justifies.
 */
#include <stdckdint.h>
#include <string.h>

#include "base/endian.h"
#include "wire/messages.h"
#include "wire/schema.h"

enum { ARENA_ALIGNMENT = 8 };

struct cursor {
    struct bytes fields;
    size_t at;
    struct wire_arena *arena;
};

void *wire_rows_alloc(struct wire_arena *arena, const struct wire_body *body, uint32_t count)
{
    ASSERT((uintptr_t)arena->data % ARENA_ALIGNMENT == 0);
    size_t first = (size_t)align_up(arena->used, ARENA_ALIGNMENT);
    size_t bytes = (size_t)count * body->bytes;
    size_t end = 0;
    if (ckd_add(&end, first, bytes) || end > arena->bytes) {
        return nullptr;
    }
    arena->used = end;
    ASSERT(arena->used <= arena->bytes); /* WIR-4 */
    return memset(arena->data + first, 0, bytes);
}

/* Read a string of @count bytes, or allocate an array of @count elements, for @field. */
static enum pyr_err variable_get(struct cursor *cursor,
                                 struct wire_walk *walk,
                                 const struct wire_field *field,
                                 uint32_t count,
                                 char *value)
{
    ASSERT(cursor->at <= cursor->fields.count);
    size_t left = cursor->fields.count - cursor->at;
    uint32_t each = field->type == WIRE_TYPE_ROWS ? field->body->bytes_min : 1;
    if (count > field->limit || count > left / each) {
        return PYR_ERR_CORRUPT;
    }
    if (count == 0) {
        return PYR_OK;
    }
    if (field->type == WIRE_TYPE_TEXT) {
        struct bytes text = {cursor->fields.data + cursor->at, count};
        memcpy(value, &text, sizeof text);
        cursor->at += count;
        return PYR_OK;
    }
    void *rows = wire_rows_alloc(cursor->arena, field->body, count);
    if (!rows) {
        return PYR_ERR_TOO_LARGE;
    }
    wire_rows_set(field, value, rows, count);
    wire_walk_enter(walk, field, rows, count);
    return PYR_OK;
}

static enum pyr_err fields_get(struct cursor *cursor,
                               struct wire_walk *walk,
                               struct pyr_error *reterr)
{
    const char *place;
    const struct wire_field *field;
    while ((field = wire_walk_next(walk, &place)) != nullptr) {
        char *value = bytes_unconst(place);
        const uint8_t *data = cursor->fields.data + cursor->at;
        if (cursor->fields.count - cursor->at < field->bytes) {
            return err_set(reterr, PYR_ERR_CORRUPT, "%s: fields truncated at byte %zu", field->name,
                           cursor->fields.count);
        }
        size_t at = cursor->at;
        cursor->at += field->bytes;
        enum pyr_err err = PYR_OK;
        if (field->limit > 0) {
            err = variable_get(cursor, walk, field, get_le32(data), value);
        } else if (!wire_value_get(field->type, field->bytes, data, value)) {
            err = PYR_ERR_CORRUPT;
        }
        if (err != PYR_OK) {
            return err_set(reterr, err, "%s: %s at %zu of %zu bytes", field->name, err_text(err),
                           at, cursor->fields.count);
        }
    }
    if (cursor->at < cursor->fields.count) {
        return err_set(reterr, PYR_ERR_CORRUPT, "trailing data: the fields end at %zu of %zu bytes",
                       cursor->at, cursor->fields.count);
    }
    return PYR_OK;
}

/* Check the frame's kind, version, sender and payload against the schema. */
static enum pyr_err frame_check(const struct frame *frame,
                                const struct wire_kind_row *row,
                                struct pyr_error *reterr)
{
    const struct frame_header *header = &frame->header;
    if (!row) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "unknown message kind %u", header->kind);
    }
    /* A client sends requests before it learns that the node has refused its handshake. */
    bool is_too_old = header->version != WIRE_VERSION_BASE && header->version < WIRE_VERSION_MIN;
    if (is_too_old || header->version > WIRE_VERSION || header->version < row->since) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "%s has protocol version %u; supported are %d to %d", row->name,
                       header->version, WIRE_VERSION_MIN, WIRE_VERSION);
    }
    if (((header->flags & FRAME_HAS_SENDER) != 0) != row->is_peer) {
        return err_set(reterr, PYR_ERR_CORRUPT, "%s: %s", row->name,
                       row->is_peer ? "missing sender" : "unexpected sender");
    }
    if (frame->payload.count > 0 && !row->has_payload) {
        return err_set(reterr, PYR_ERR_CORRUPT, "%s: unexpected payload of %zu bytes", row->name,
                       frame->payload.count);
    }
    return PYR_OK;
}

enum pyr_err wire_decode(struct bytes data,
                         struct wire_arena *arena,
                         struct wire_message *ret_message,
                         struct pyr_error *reterr)
{
    struct frame frame;
    TRY(frame_open(data, &frame, reterr));
    const struct wire_kind_row *row = wire_kind_row(frame.header.kind);
    TRY(frame_check(&frame, row, reterr));
    ret_message->kind = row->kind;
    ret_message->version = frame.header.version;
    ret_message->shard = frame.header.shard;
    ret_message->correlation = frame.header.correlation;
    ret_message->sender = frame.sender;
    ret_message->payload = frame.payload;
    ASSERT(row->body->bytes <= sizeof ret_message->as);
    memset(&ret_message->as, 0, row->body->bytes);
    if (wire_is_fixed(row->body, frame.header.version) &&
        frame.fields.count == row->body->fixed_bytes &&
        row->body->get(frame.fields.data, &ret_message->as)) {
        return PYR_OK; /* Otherwise the walk finds out what is wrong. */
    }
    struct wire_walk walk;
    wire_walk_begin(&walk, row->body, &ret_message->as, frame.header.version);
    struct cursor cursor = {.fields = frame.fields, .arena = arena};
    TRY_WRAP(fields_get(&cursor, &walk, reterr), reterr, "%s", row->name);
    return PYR_OK;
}
