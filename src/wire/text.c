/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/text.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/parse.h"
#include "wire/schema.h"

enum { FIELD_PATH_BYTES = 256, ID_BYTES = sizeof(struct wire_uuid), ID_DIGITS = 2 * ID_BYTES };

static void path_put(const struct wire_walk *walk,
                     const struct wire_field *field,
                     struct strbuf *text)
{
    for (uint32_t depth = 1; depth <= walk->depth; depth++) {
        const struct wire_level *level = &walk->levels[depth];
        ASSERT(level->from && level->row_index < level->row_count);
        strbuf_put(text, level->from->name);
        if (level->from->type == WIRE_TYPE_ROWS) {
            strbuf_format(text, "[%u]", level->row_index);
        }
        strbuf_put(text, ".");
    }
    strbuf_put(text, field->name);
}

/* -- Formatting -- */

/* Append the @value of @field to @text. For an array, that is the number of its elements. */
static void format_value(const struct wire_field *field, const void *value, struct strbuf *text)
{
    switch (field->type) {
    case WIRE_TYPE_TEXT:
        json_put_string(&(struct json){.text = text}, nullptr, *(const struct bytes *)value);
        break;
    case WIRE_TYPE_ERROR:
        strbuf_put(text, err_name(*(const enum pyr_err *)value));
        break;
    case WIRE_TYPE_ROWS:
        strbuf_format(text, "%zu", wire_variable_get(field, value).count);
        break;
    case WIRE_TYPE_NODE:
    case WIRE_TYPE_I32:
        strbuf_format(text, "%" PRId32, *(const int32_t *)value);
        break;
    case WIRE_TYPE_I64:
        strbuf_format(text, "%" PRId64, *(const int64_t *)value);
        break;
    case WIRE_TYPE_U8:
    case WIRE_TYPE_FLAG:
        strbuf_format(text, "%u", *(const uint8_t *)value);
        break;
    case WIRE_TYPE_U32:
        strbuf_format(text, "%" PRIu32, *(const uint32_t *)value);
        break;
    case WIRE_TYPE_U64:
        strbuf_format(text, "%" PRIu64, *(const uint64_t *)value);
        break;
    case WIRE_TYPE_LOG:
    case WIRE_TYPE_STORAGE:
    case WIRE_TYPE_UUID:
    case WIRE_TYPE_PART: /* Never passed here: the walk enters a part instead. */
        for (size_t index = 0; index < ID_BYTES; index++) {
            strbuf_format(text, "%02x", ((const uint8_t *)value)[index]);
        }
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
    while (!text->is_truncated && (field = wire_walk_next(&walk, &value)) != nullptr) {
        strbuf_put(text, " ");
        path_put(&walk, field, text);
        strbuf_put(text, "=");
        format_value(field, value, text);
        if (field->type == WIRE_TYPE_ROWS) {
            struct wire_variable array = wire_variable_get(field, value);
            wire_walk_enter(&walk, field, array.rows, (uint32_t)array.count);
        }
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

/* -- JSON -- */

static void value_put_json(const struct wire_field *field, const void *value, struct json *json)
{
    char data[2 * ID_DIGITS];
    struct strbuf text = strbuf_of(data, sizeof data);

    if (field->type == WIRE_TYPE_TEXT) {
        const struct bytes *string = value;
        json_put_bytes(json, field->name, string->data ? *string : bytes_of_text(""));
    } else if (field->type == WIRE_TYPE_FLAG) {
        json_put_bool(json, field->name, *(const bool *)value);
    } else if (field->type == WIRE_TYPE_ERROR || field->bytes == ID_BYTES) {
        format_value(field, value, &text);
        json_put_text(json, field->name, data);
    } else {
        format_value(field, value, &text);
        json_put_raw(json, field->name, data);
    }
}

/* Close and open objects until @json is inside the struct that @walk has reached. @open is the
 * position of the walk at the previous call. */
static void follow_walk(struct json *json, struct wire_walk *open, const struct wire_walk *walk)
{
    uint32_t shared = 0;
    while (shared < MIN(open->depth, walk->depth) &&
           open->levels[shared + 1].row == walk->levels[shared + 1].row &&
           open->levels[shared + 1].from == walk->levels[shared + 1].from) {
        shared++;
    }
    for (uint32_t depth = open->depth; depth > shared; depth--) {
        const struct wire_level *level = &open->levels[depth];
        json_end(json);
        if (level->from->type == WIRE_TYPE_ROWS && level->row_index + 1 == level->row_count) {
            json_end(json);
        }
    }
    for (uint32_t depth = shared + 1; depth <= walk->depth; depth++) {
        const struct wire_field *from = walk->levels[depth].from;
        json_begin_object(json, from->type == WIRE_TYPE_PART ? from->name : nullptr);
    }
    *open = *walk;
}

void wire_put_json(struct wire_message *response, struct json *json)
{
    const struct wire_kind_row *row = wire_kind_row(response->kind);
    const void *hint = wire_field_find(response, "leader", WIRE_TYPE_NODE);
    struct wire_walk open = {.depth = 0};
    struct wire_walk walk;
    const char *value;
    const struct wire_field *field;
    ASSERT(row);

    json_begin_object(json, nullptr);
    wire_walk_begin(&walk, row->body, &response->as, response->version);
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        struct wire_variable array = wire_variable_get(field, value);
        bool is_outcome = walk.depth == 0 && field->at < sizeof(struct wire_outcome);
        follow_walk(json, &open, &walk);
        if (is_outcome || value == hint) {
            continue;
        }
        if (field->type != WIRE_TYPE_ROWS) {
            value_put_json(field, value, json);
        } else if (array.count == 0) {
            json_put_raw(json, field->name, "[]");
        } else {
            json_begin_array(json, field->name);
            wire_walk_enter(&walk, field, array.rows, (uint32_t)array.count);
        }
    }
    json_finish(json);
}

/* -- Parsing -- */

static const char **find_argument(struct wire_arguments *arguments, const char *prefix)
{
    for (size_t index = 0; index < WIRE_ARGUMENTS_MAX; index++) {
        const char **text = &arguments->texts[index];
        if (*text && strncmp(*text, prefix, strlen(prefix)) == 0) {
            return text;
        }
    }
    return nullptr;
}

const char *wire_take_argument(struct wire_arguments *arguments, const char *prefix)
{
    const char **text = find_argument(arguments, prefix);
    if (!text) {
        return nullptr;
    }
    const char *rest = *text + strlen(prefix);
    *text = nullptr;
    return rest;
}

static enum pyr_err value_parse(const struct wire_field *field,
                                const char *text,
                                void *value,
                                struct pyr_error *reterr)
{
    static const char *const flags[] = {"false", "true"};
    static const struct parse_range ranges[WIRE_TYPE_ROWS] = {
        [WIRE_TYPE_U8] = {0, UINT8_MAX},           [WIRE_TYPE_U32] = {0, UINT32_MAX},
        [WIRE_TYPE_U64] = {0, INT64_MAX},          [WIRE_TYPE_I32] = {INT32_MIN, INT32_MAX},
        [WIRE_TYPE_I64] = {-INT64_MAX, INT64_MAX}, [WIRE_TYPE_NODE] = {0, INT32_MAX}};
    size_t choice = 0;
    int64_t number = 0;

    if (field->type == WIRE_TYPE_TEXT) {
        *(struct bytes *)value = bytes_of_text(text);
    } else if (field->type == WIRE_TYPE_FLAG) {
        TRY(parse_choice(text, flags, COUNT_OF(flags), &choice, reterr));
        *(bool *)value = choice == 1;
    } else if (field->bytes == ID_BYTES) {
        if (strspn(text, "0123456789abcdef") != ID_DIGITS || text[ID_DIGITS] != '\0') {
            return err_set(reterr, PYR_ERR_INVALID, "expected %d hexadecimal digits", ID_DIGITS);
        }
        for (size_t at = 0; at < ID_DIGITS; at += 2) {
            const char digits[] = {text[at], text[at + 1], '\0'};
            ((uint8_t *)value)[at / 2] = (uint8_t)strtoul(digits, nullptr, 16);
        }
    } else {
        TRY(parse_number(text, ranges[field->type], &number, reterr));
        if (field->bytes == sizeof(int64_t)) {
            *(int64_t *)value = number;
        } else if (field->bytes == sizeof(uint32_t)) {
            *(uint32_t *)value = (uint32_t)number;
        } else {
            *(uint8_t *)value = (uint8_t)number;
        }
    }
    return PYR_OK;
}

/* Give the array @field, called @path, the consecutive elements that @arguments mention. */
static enum pyr_err rows_parse(struct wire_arguments *arguments,
                               struct wire_arena *arena,
                               const char *path,
                               const struct wire_field *field,
                               void *value,
                               struct pyr_error *reterr)
{
    char prefix[2 * FIELD_PATH_BYTES];
    uint32_t count = 0;
    for (;; count++) {
        (void)snprintf(prefix, sizeof prefix, "%s[%" PRIu32 "].", path, count);
        if (!find_argument(arguments, prefix)) {
            break;
        }
    }
    void *rows = wire_rows_alloc(arena, field->body, count);
    if (!rows || count > field->limit) {
        return err_set(reterr, PYR_ERR_INVALID, "array '%s' has too many elements", path);
    }
    wire_rows_set(field, value, rows, count);
    return PYR_OK;
}

enum pyr_err wire_parse(struct wire_arguments *arguments,
                        struct wire_arena *arena,
                        struct wire_message *message,
                        struct pyr_error *reterr)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    struct wire_walk walk;
    const char *value;
    const struct wire_field *field;
    ASSERT(row);

    wire_walk_begin(&walk, row->body, &message->as, WIRE_VERSION);
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        char data[FIELD_PATH_BYTES];
        struct strbuf path = strbuf_of(data, sizeof data);
        path_put(&walk, field, &path);
        if (field->type == WIRE_TYPE_ROWS) {
            TRY(rows_parse(arguments, arena, data, field, bytes_unconst(value), reterr));
            struct wire_variable array = wire_variable_get(field, value);
            wire_walk_enter(&walk, field, array.rows, (uint32_t)array.count);
            continue;
        }
        strbuf_put(&path, "=");
        const char *text = wire_take_argument(arguments, data);
        if (text && value_parse(field, text, bytes_unconst(value), reterr) != PYR_OK) {
            err_wrap(reterr, "argument '%s'", field->name);
            return PYR_ERR_INVALID;
        }
    }
    const char *extra = wire_take_argument(arguments, "");
    if (extra) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "argument '%.64s' is unknown or repeated; `pyralog admin` lists the arguments", extra);
    }
    return PYR_OK;
}
