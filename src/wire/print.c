/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Formats a message as one line for logs and debugging. Nested fields are named by their path:
 *
 *     METADATA v1 #9 shard=0 topics=2 topics[0].name="a" topics[1].name="b"
 */
#include <inttypes.h>
#include <string.h>

#include "wire/messages.h"
#include "wire/schema.h"

static void path_put(const struct wire_walk *walk,
                     const struct wire_field *field,
                     struct strbuf *text)
{
    strbuf_put(text, " ");
    for (uint32_t depth = 1; depth <= walk->depth; depth++) {
        const struct wire_level *level = &walk->levels[depth];
        ASSERT(level->from && level->row_index < level->row_count);
        strbuf_put(text, level->from->name);
        if (level->from->type == WIRE_TYPE_ROWS) {
            strbuf_format(text, "[%u]", level->row_index);
        }
        strbuf_put(text, ".");
    }
    strbuf_format(text, "%s=", field->name);
}

static void id_put(const char *value, struct strbuf *text)
{
    for (size_t index = 0; index < sizeof(struct wire_uuid); index++) {
        strbuf_format(text, "%02x", (uint8_t)value[index]);
    }
}

static void signed_put(const struct wire_field *field, const char *value, struct strbuf *text)
{
    ASSERT(field->type != WIRE_TYPE_TEXT);
    int32_t half;
    int64_t whole;
    if (field->bytes == sizeof half) {
        memcpy(&half, value, sizeof half);
        strbuf_format(text, "%" PRId32, half);
    } else {
        ASSERT(field->bytes == sizeof whole);
        memcpy(&whole, value, sizeof whole);
        strbuf_format(text, "%" PRId64, whole);
    }
}

static void unsigned_put(const struct wire_field *field, const char *value, struct strbuf *text)
{
    uint32_t half;
    uint64_t whole;
    if (field->bytes == sizeof(uint8_t)) {
        strbuf_format(text, "%u", *(const uint8_t *)value);
    } else if (field->bytes == sizeof half) {
        memcpy(&half, value, sizeof half);
        strbuf_format(text, "%" PRIu32, half);
    } else {
        ASSERT(field->bytes == sizeof whole);
        memcpy(&whole, value, sizeof whole);
        strbuf_format(text, "%" PRIu64, whole);
    }
}

/* Write the value of @field to @text. For an array, make @walk visit its elements next. */
static void value_put(struct wire_walk *walk,
                      const struct wire_field *field,
                      const char *value,
                      struct strbuf *text)
{
    enum pyr_err err;
    struct wire_variable more = wire_variable_get(field, value);
    switch ((enum wire_type)field->type) {
    case WIRE_TYPE_LOG:
    case WIRE_TYPE_STORAGE:
    case WIRE_TYPE_UUID:
        id_put(value, text);
        break;
    case WIRE_TYPE_TEXT:
        strbuf_put_json_string(text, more.text);
        break;
    case WIRE_TYPE_ERROR:
        memcpy(&err, value, sizeof err);
        strbuf_put(text, err_name(err));
        break;
    case WIRE_TYPE_ROWS:
        strbuf_format(text, "%zu", more.count);
        wire_walk_enter(walk, field, more.rows, (uint32_t)more.count);
        break;
    case WIRE_TYPE_NODE:
    case WIRE_TYPE_I32:
    case WIRE_TYPE_I64:
        signed_put(field, value, text);
        break;
    case WIRE_TYPE_U8:
    case WIRE_TYPE_U32:
    case WIRE_TYPE_U64:
    case WIRE_TYPE_FLAG:
    case WIRE_TYPE_PART:
        unsigned_put(field, value, text);
        break;
    }
}

void wire_format_fields(enum wire_kind kind,
                        const union wire_any *body,
                        uint8_t version,
                        struct strbuf *text)
{
    const struct wire_kind_row *row = wire_kind_row(kind);
    struct wire_walk walk;
    const char *value;
    const struct wire_field *field;

    if (!row) {
        return;
    }
    wire_walk_begin(&walk, row->body, body, version);
    while (!text->is_truncated && (field = wire_walk_next(&walk, &value)) != NULL) {
        path_put(&walk, field, text);
        value_put(&walk, field, value, text);
    }
}

void wire_format(const struct wire_message *message, struct strbuf *text)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    strbuf_format(text, "%s v%u #%" PRIu64 " shard=%" PRIu32, wire_kind_name(message->kind),
                  message->version, message->correlation, message->shard);
    if (!row) {
        return;
    }
    if (row->is_peer) {
        strbuf_format(text, " node=%" PRId32, message->sender.node.value);
    }
    wire_format_fields(message->kind, &message->as, message->version, text);
    if (message->payload.count > 0) {
        strbuf_format(text, " payload=%zu bytes", message->payload.count);
    }
}
