/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fixed-size value has the same width on the wire as in its struct. Strings and arrays are
 * prefixed with a u32 count.
 */
#include <string.h>

#include "base/endian.h"
#include "wire/messages.h"
#include "wire/schema.h"

static enum pyr_err exceeds_limit(const struct wire_field *field,
                                  size_t count,
                                  struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_TOO_LARGE, "%s: length %zu exceeds the limit of %u", field->name,
                   count, field->limit);
}

static enum pyr_err fields_put(struct wire_walk *walk,
                               struct bytes_mut out,
                               uint32_t *ret_bytes,
                               struct pyr_error *reterr)
{
    size_t at = 0;
    const char *value;
    const struct wire_field *field;
    while ((field = wire_walk_next(walk, &value)) != nullptr) {
        if (field->limit == 0 && out.count - at >= field->bytes) {
            wire_value_put(field->bytes, value, out.data + at);
            at += field->bytes;
            continue;
        }
        struct wire_variable more = wire_variable_get(field, value);
        if (more.count > field->limit) {
            return exceeds_limit(field, more.count, reterr);
        }
        if (out.count - at < field->bytes + more.text.count) {
            return err_set(reterr, PYR_ERR_TOO_LARGE, "%s: buffer full after %zu bytes",
                           field->name, at);
        }
        put_le32(out.data + at, (uint32_t)more.count);
        at += field->bytes;
        if (field->type == WIRE_TYPE_ROWS) {
            wire_walk_enter(walk, field, more.rows, (uint32_t)more.count);
        } else if (more.count > 0) {
            memcpy(out.data + at, more.text.data, more.count);
            at += more.count;
        }
    }
    ASSERT(at <= out.count);
    *ret_bytes = (uint32_t)at;
    return PYR_OK;
}

/* Check the kind, payload and version of @message, whose definition is @row. */
static enum pyr_err kind_check(const struct wire_message *message,
                               const struct wire_kind_row *row,
                               struct pyr_error *reterr)
{
    if (!row || (message->payload.count > 0 && !row->has_payload)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid message: %s (%u) with %zu bytes of payload",
                       wire_kind_name(message->kind), message->kind, message->payload.count);
    }
    if (message->version < row->since || message->version > WIRE_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION, "%s is not available in protocol version %u",
                       row->name, message->version);
    }
    return PYR_OK;
}

uint8_t wire_version_needed(const struct wire_message *message)
{
    static const struct wire_uuid zeros;
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    if (!row) {
        return WIRE_VERSION_MIN;
    }
    uint8_t version = (uint8_t)MAX(row->since, WIRE_VERSION_MIN);
    struct wire_walk walk;
    wire_walk_begin(&walk, row->body, &message->as, WIRE_VERSION);
    const char *value;
    const struct wire_field *field;
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        if (field->since > version &&
            (field->limit > 0 ? wire_variable_get(field, value).count > 0
                              : memcmp(value, &zeros, field->bytes) != 0)) {
            version = field->since;
        }
    }
    return version;
}

size_t wire_head_bytes(const struct wire_message *message)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    if (!row) {
        return 0;
    }
    size_t bytes = frame_fields_at(row->is_peer ? FRAME_HAS_SENDER : 0);
    if (wire_is_fixed(row->body, message->version)) {
        return bytes + row->body->fixed_bytes;
    }
    struct wire_walk walk;
    wire_walk_begin(&walk, row->body, &message->as, message->version);
    const char *value;
    const struct wire_field *field;
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        struct wire_variable more = wire_variable_get(field, value);
        bytes += field->bytes + more.text.count;
        if (field->type == WIRE_TYPE_ROWS) {
            wire_walk_enter(&walk, field, more.rows, (uint32_t)more.count);
        }
    }
    return bytes;
}

enum pyr_err wire_check_limits(const struct wire_message *message, struct pyr_error *reterr)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    TRY(kind_check(message, row, reterr));
    ASSERT(row);

    size_t bytes = 0;
    struct wire_walk walk;
    wire_walk_begin(&walk, row->body, &message->as, message->version);
    const char *value;
    const struct wire_field *field;
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        struct wire_variable more = wire_variable_get(field, value);
        if (more.count > field->limit) {
            return exceeds_limit(field, more.count, reterr);
        }
        bytes += field->bytes + more.text.count;
        if (field->type == WIRE_TYPE_ROWS) {
            wire_walk_enter(&walk, field, more.rows, (uint32_t)more.count);
        }
    }
    if (bytes > FRAME_FIELDS_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "a message of %zu bytes exceeds the limit of %u",
                       bytes, FRAME_FIELDS_BYTES_MAX);
    }
    return PYR_OK;
}

enum pyr_err wire_encode(const struct wire_message *message,
                         struct bytes_mut out,
                         size_t *ret_bytes,
                         struct pyr_error *reterr)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    TRY(kind_check(message, row, reterr));
    ASSERT(row);

    struct frame frame = {.header = {.kind = row->kind,
                                     .version = message->version,
                                     .flags = row->is_peer ? FRAME_HAS_SENDER : 0,
                                     .shard = message->shard,
                                     .correlation = message->correlation},
                          .sender = message->sender,
                          .payload = message->payload};
    size_t fields_at = frame_fields_at(frame.header.flags);
    if (out.count < fields_at) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "%s: buffer too small for the header", row->name);
    }
    struct bytes_mut rest = {out.data + fields_at, out.count - fields_at};
    if (wire_is_fixed(row->body, message->version) && rest.count >= row->body->fixed_bytes) {
        row->body->put(&message->as, rest.data);
        frame.header.field_bytes = row->body->fixed_bytes;
    } else {
        struct wire_walk walk;
        wire_walk_begin(&walk, row->body, &message->as, message->version);
        TRY_WRAP(fields_put(&walk, rest, &frame.header.field_bytes, reterr), reterr, "%s",
                 row->name);
    }
    size_t bytes = fields_at + frame.header.field_bytes;
    if (frame.header.field_bytes > FRAME_FIELDS_BYTES_MAX ||
        message->payload.count > FRAME_BYTES_MAX - bytes) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "%s: frame too large: %zu bytes plus %zu of payload", row->name, bytes,
                       message->payload.count);
    }
    ASSERT(bytes <= out.count);
    frame_seal(&frame, out.data);
    *ret_bytes = bytes;
    return PYR_OK;
}
