/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A nested struct is defined before the messages that use it, so no type is recursive and iterating
 * over a message's fields always ends.
 */
#include "wire/schema.h"

#include <string.h>

#include "base/assert.h"
#include "wire/ops.h"

/* Generate a constant least_<body> for each definition in messages.def: its minimum encoded size,
 * with empty strings and arrays. */
#define SINCE_ONE(from, bytes)                      ((from) == 1 ? (int)(bytes) : 0)
#define WIRE_BODY(of, text)                         enum { least_##of =
#define WIRE_ROW(of, text)                          enum { least_##of =
#define WIRE_FIELD(of, from, kind, field, text)     SINCE_ONE(from, sizeof(WIRE_C_##kind)) +
#define WIRE_TEXT(of, from, field, bytes_max, text) SINCE_ONE(from, sizeof(uint32_t)) +
#define WIRE_PART(of, from, row, field, text)       SINCE_ONE(from, least_##row) +
#define WIRE_ROWS(of, from, row, field, max, text)  SINCE_ONE(from, sizeof(uint32_t)) +
#define WIRE_END(of) \
    0                \
    }                \
    ;
#include "wire/messages.def"

/* Generate fixed_<body>: the encoded size of its fixed-size fields in the newest version. */
#define OPERAND(value)                          (value)
#define WIRE_BODY(of, text)                     enum { fixed_##of =
#define WIRE_ROW(of, text)                      enum { fixed_##of =
#define WIRE_FIELD(of, from, kind, field, text) OPERAND((int)sizeof(WIRE_C_##kind)) +
#define WIRE_PART(of, from, row, field, text)   OPERAND(fixed_##row) +
#define WIRE_END(of) \
    0                \
    }                \
    ;
#include "wire/messages.def"

/* Generate versions_<body>. Strings and arrays set the bit of version 0, which does not exist. */
#define IS_VARIABLE                                 1
#define WIRE_BODY(of, text)                         enum { versions_##of =
#define WIRE_ROW(of, text)                          enum { versions_##of =
#define WIRE_FIELD(of, from, kind, field, text)     OPERAND(1 << (from)) |
#define WIRE_TEXT(of, from, field, bytes_max, text) OPERAND(IS_VARIABLE) |
#define WIRE_PART(of, from, row, field, text)       OPERAND((1 << (from)) | versions_##row) |
#define WIRE_ROWS(of, from, row, field, max, text)  OPERAND(IS_VARIABLE) |
#define WIRE_END(of) \
    0                \
    }                \
    ;
#include "wire/messages.def"

/* Generate put_fixed_<body>. It and get_fixed_<body> are used only for fixed bodies. */
#define MEMBER_AT(of, field) offsetof(struct wire_##of, field)
#define WIRE_BODY(of, text)                                            \
    static inline void put_fixed_##of(const void *value, uint8_t *out) \
    {
#define WIRE_ROW(of, text) WIRE_BODY(of, text)
#define WIRE_FIELD(of, from, kind, field, text)                                             \
    wire_value_put(sizeof(WIRE_C_##kind), (const char *)value + MEMBER_AT(of, field), out); \
    out += sizeof(WIRE_C_##kind);
#define WIRE_PART(of, from, row, field, text)                         \
    put_fixed_##row((const char *)value + MEMBER_AT(of, field), out); \
    out += fixed_##row;
#define WIRE_END(of) \
    (void)value;     \
    (void)out;       \
    }
#include "wire/messages.def"

#define WIRE_BODY(of, text)                                             \
    static inline bool get_fixed_##of(const uint8_t *data, void *value) \
    {                                                                   \
        bool is_valid = true;
#define WIRE_ROW(of, text) WIRE_BODY(of, text)
#define WIRE_FIELD(of, from, kind, field, text)                               \
    is_valid &= wire_value_get(WIRE_TYPE_##kind, sizeof(WIRE_C_##kind), data, \
                               (char *)value + MEMBER_AT(of, field));         \
    data += sizeof(WIRE_C_##kind);
#define WIRE_PART(of, from, row, field, text)                                \
    is_valid &= get_fixed_##row(data, (char *)value + MEMBER_AT(of, field)); \
    data += fixed_##row;
#define WIRE_END(of) \
    (void)data;      \
    (void)value;     \
    return is_valid; \
    }
#include "wire/messages.def"

/* Generate fields_<body> and body_<body> for each definition in messages.def. */
#define FIELD_AT(of, field) .name = #field, .at = offsetof(struct wire_##of, field)
#define WIRE_BODY(of, text) static const struct wire_field fields_##of[] = {
#define WIRE_ROW(of, text)  static const struct wire_field fields_##of[] = {
#define WIRE_FIELD(of, from, kind, field, text)                     \
    {FIELD_AT(of, field), .help = (text), .type = WIRE_TYPE_##kind, \
     .bytes = sizeof(WIRE_C_##kind), .since = (from)},
#define WIRE_TEXT(of, from, field, bytes_max, text)                      \
    {FIELD_AT(of, field),       .help = (text),  .type = WIRE_TYPE_TEXT, \
     .bytes = sizeof(uint32_t), .since = (from), .limit = (bytes_max)},
#define WIRE_PART(of, from, row, field, text)                                      \
    {FIELD_AT(of, field), .help = (text), .type = WIRE_TYPE_PART, .since = (from), \
     .body = &body_##row},
#define WIRE_ROWS(of, from, row, field, count_max, text)    \
    {FIELD_AT(of, field##s),                                \
     .help = (text),                                        \
     .type = WIRE_TYPE_ROWS,                                \
     .bytes = sizeof(uint32_t),                             \
     .since = (from),                                       \
     .limit = (count_max),                                  \
     .count_at = offsetof(struct wire_##of, field##_count), \
     .body = &body_##row},
#define WIRE_END(of)                                                   \
    }                                                                  \
    ;                                                                  \
    static const struct wire_body body_##of = {                        \
        .name = #of,                                                   \
        .fields = fields_##of,                                         \
        .field_count = COUNT_OF(fields_##of),                          \
        .bytes = sizeof(struct wire_##of),                             \
        .bytes_min = least_##of,                                       \
        .fixed_bytes = fixed_##of,                                     \
        .versions = versions_##of,                                     \
        .put = versions_##of & IS_VARIABLE ? nullptr : put_fixed_##of, \
        .get = versions_##of & IS_VARIABLE ? nullptr : get_fixed_##of};
#include "wire/messages.def"

static const struct wire_entry entries[] = {
#define WIRE_BODY(of, text) {&body_##of, (text), false},
#define WIRE_ROW(of, text)  {&body_##of, (text), true},
#include "wire/messages.def"
};

#define PARTY_PEER      true
#define PARTY_CLIENT    false
#define PAYLOAD_BATCHES true
#define PAYLOAD_NONE    false

static const struct wire_kind_row kinds[] = {
#define WIRE_KIND(number, constant, of, party, payload, from, text) \
    [number] = {.name = #constant,                                  \
                .help = (text),                                     \
                .body = &body_##of,                                 \
                .kind = (number),                                   \
                .since = (from),                                    \
                .is_peer = PARTY_##party,                           \
                .has_payload = PAYLOAD_##payload},
#include "wire/messages.def"
};

#define BY_NAME true
#define BY_CODE false

const struct wire_op wire_ops[OP_KIND_COUNT] = {
#define OP(kind, name, request, target, callers, ...) \
    {name, OP_##kind, WIRE_##request, WIRE_TO_##target, callers},
#include "wire/ops.def"
};

const struct wire_op *wire_op_of(enum wire_kind kind)
{
    for (size_t index = 0; index < OP_KIND_COUNT; index++) {
        if (wire_ops[index].request == kind) {
            return &wire_ops[index];
        }
    }
    return nullptr;
}

const struct wire_kind_row *wire_kind_row(uint32_t kind)
{
    if (kind >= COUNT_OF(kinds) || !kinds[kind].body) {
        return nullptr;
    }
    ASSERT(kinds[kind].kind == kind);
    return &kinds[kind];
}

const struct wire_entry *wire_entry_at(size_t index)
{
    return index < COUNT_OF(entries) ? &entries[index] : nullptr;
}

bool wire_is_peer(uint32_t kind)
{
    const struct wire_kind_row *row = wire_kind_row(kind);
    return row && row->is_peer;
}

const char *wire_kind_name(uint32_t kind)
{
    const struct wire_kind_row *row = wire_kind_row(kind);
    return row ? row->name : "UNKNOWN";
}

uint8_t wire_version_common(uint32_t least, uint32_t most)
{
    static_assert(WIRE_VERSION_MIN <= WIRE_VERSION, "the version range must not be empty");
    uint32_t common = MIN(most, WIRE_VERSION);
    return common >= least && common >= WIRE_VERSION_MIN ? (uint8_t)common : 0;
}

enum pyr_err wire_version_check(const char *party,
                                uint32_t least,
                                uint32_t most,
                                struct pyr_error *reterr)
{
    if (most < WIRE_VERSION_MIN) {
        return err_set(
            reterr, PYR_ERR_VERSION,
            "%s is too old: it has protocol version %u, and the cluster needs at least %d; "
            "use the same version of Pyralog on both sides",
            party, most, WIRE_VERSION_MIN);
    }
    if (wire_version_common(least, most) == 0) {
        return err_set(
            reterr, PYR_ERR_VERSION,
            "%s is too new: it needs protocol version %u, and the cluster has at most %d; "
            "use the same version of Pyralog on both sides",
            party, least, WIRE_VERSION);
    }
    return PYR_OK;
}

void wire_walk_begin(struct wire_walk *walk,
                     const struct wire_body *body,
                     const void *value,
                     uint8_t version)
{
    ASSERT(body->bytes_min > 0);
    ASSERT(version > 0);
    walk->depth = 0;
    walk->version = version;
    walk->levels[0] = (struct wire_level){.body = body, .row = value, .row_count = 1};
}

static void enter(struct wire_walk *walk,
                  const struct wire_field *field,
                  const char *row,
                  uint32_t count)
{
    ASSERT(walk->depth + 1 < WIRE_DEPTH_MAX); /* WIR-2 */
    ASSERT(row && count > 0);
    walk->levels[++walk->depth] =
        (struct wire_level){.body = field->body, .from = field, .row = row, .row_count = count};
}

void wire_walk_enter(struct wire_walk *walk,
                     const struct wire_field *field,
                     const void *rows,
                     uint32_t count)
{
    ASSERT(field->type == WIRE_TYPE_ROWS);
    ASSERT(count <= field->limit);
    if (count > 0) {
        enter(walk, field, rows, count);
    }
}

/* Advance to the next array element, or else to the enclosing struct. Return false at the end. */
static bool row_next(struct wire_walk *walk)
{
    struct wire_level *level = &walk->levels[walk->depth];
    ASSERT(level->field == level->body->field_count);
    if (level->row_index + 1 < level->row_count) {
        level->row_index++;
        level->row += level->body->bytes;
        level->field = 0;
        return true;
    }
    if (walk->depth == 0) {
        return false;
    }
    walk->depth--;
    return true;
}

/* Return the next field of the current struct, descending into embedded structs, or NULL at its
 * end. */
static const struct wire_field *field_next(struct wire_walk *walk, const char **ret_value)
{
    struct wire_level *level = &walk->levels[walk->depth];
    while (level->field < level->body->field_count) {
        const struct wire_field *field = &level->body->fields[level->field++];
        const char *value = level->row + field->at;
        if (field->since > walk->version) {
            continue;
        }
        if (field->type != WIRE_TYPE_PART) {
            *ret_value = value;
            return field;
        }
        enter(walk, field, value, 1);
        level = &walk->levels[walk->depth];
    }
    return nullptr;
}

const struct wire_field *wire_walk_next_slow(struct wire_walk *walk, const char **ret_value)
{
    ASSERT(walk->depth < WIRE_DEPTH_MAX); /* WIR-2 */
    const struct wire_field *field;
    do {
        field = field_next(walk, ret_value);
    } while (!field && row_next(walk));
    return field;
}

struct wire_variable wire_variable_get(const struct wire_field *field, const char *value)
{
    struct wire_variable more = {.count = 0};
    if (field->type == WIRE_TYPE_TEXT) {
        memcpy(&more.text, value, sizeof more.text);
        ASSERT(more.text.data || more.text.count == 0);
        more.count = more.text.count;
    } else if (field->type == WIRE_TYPE_ROWS) {
        uint32_t count;
        memcpy(&more.rows, value, sizeof more.rows);
        memcpy(&count, value - field->at + field->count_at, sizeof count);
        ASSERT(more.rows || count == 0);
        more.count = count;
    }
    return more;
}

void wire_rows_set(const struct wire_field *field, char *value, const void *rows, uint32_t count)
{
    ASSERT(field->type == WIRE_TYPE_ROWS);
    memcpy(value, &rows, sizeof rows);
    memcpy(value - field->at + field->count_at, &count, sizeof count);
}

void *wire_field_find(struct wire_message *message, const char *name, enum wire_type type)
{
    struct wire_walk walk;
    const char *value;
    const struct wire_field *field;

    wire_walk_begin(&walk, kinds[message->kind].body, &message->as, WIRE_VERSION);
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        if (field->type == type && strcmp(field->name, name) == 0) {
            return bytes_unconst(value);
        }
    }
    return nullptr;
}

bool wire_has_rows(const struct wire_body *body)
{
    for (uint32_t index = 0; index < body->field_count; index++) {
        if (body->fields[index].type == WIRE_TYPE_ROWS) {
            return true;
        }
    }
    return false;
}

struct node_id *wire_leader_hint(struct wire_message *response)
{
    struct node_id *leader = wire_field_find(response, "leader", WIRE_TYPE_NODE);
    return leader ? leader : wire_field_find(response, "controller", WIRE_TYPE_NODE);
}

/* -- Bodies without strings or arrays -- */

size_t wire_scalars_bytes(const struct wire_body *body, uint8_t version)
{
    static const struct wire_message blank;
    ASSERT(body->put);

    if (wire_is_fixed(body, version)) {
        return body->fixed_bytes;
    }
    size_t bytes = 0;
    struct wire_walk walk;
    const char *place;
    const struct wire_field *field;
    wire_walk_begin(&walk, body, &blank.as, version);
    while ((field = wire_walk_next(&walk, &place)) != nullptr) {
        bytes += field->bytes;
    }
    return bytes;
}

void wire_scalars_put(const struct wire_body *body,
                      uint8_t version,
                      const void *value,
                      uint8_t *out)
{
    ASSERT(body->put);

    if (wire_is_fixed(body, version)) {
        body->put(value, out);
        return;
    }
    struct wire_walk walk;
    const char *place;
    const struct wire_field *field;
    wire_walk_begin(&walk, body, value, version);
    while ((field = wire_walk_next(&walk, &place)) != nullptr) {
        wire_value_put(field->bytes, place, out);
        out += field->bytes;
    }
}

bool wire_scalars_get(const struct wire_body *body,
                      uint8_t version,
                      const uint8_t *data,
                      void *value)
{
    ASSERT(body->put);

    if (wire_is_fixed(body, version)) {
        return body->get(data, value);
    }
    struct wire_walk walk;
    const char *place;
    const struct wire_field *field;
    memset(value, 0, body->bytes);
    wire_walk_begin(&walk, body, value, version);
    while ((field = wire_walk_next(&walk, &place)) != nullptr) {
        if (!wire_value_get(field->type, field->bytes, data, bytes_unconst(place))) {
            return false;
        }
        data += field->bytes;
    }
    return true;
}
