/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The message definitions as tables, and a depth-first iterator (a walk) over a message's fields.
 *
 * The encoder, decoder, printer and test generator are each one loop over a walk. A walk skips
 * fields that are newer than its protocol version. It returns an array field before the array's
 * elements, so that a decoder can allocate them; the elements are visited only if the caller then
 * calls wire_walk_enter.
 *
 * Invariants:
 *   WIR-2  Lists in a message nest at most WIRE_DEPTH_MAX deep, so traversing one needs fixed
 *          memory
 */
#pragma once

#include "base/assert.h"
#include "base/endian.h"
#include "wire/messages.h"

/* Maximum nesting in a message: the body plus three levels of nested structs. */
#define WIRE_DEPTH_MAX 4

enum wire_type : uint8_t {
    WIRE_TYPE_U8,
    WIRE_TYPE_U32,
    WIRE_TYPE_U64,
    WIRE_TYPE_I32,
    WIRE_TYPE_I64,
    WIRE_TYPE_FLAG,
    WIRE_TYPE_ERROR,
    WIRE_TYPE_NODE,
    WIRE_TYPE_LOG,
    WIRE_TYPE_STORAGE,
    WIRE_TYPE_UUID,
    WIRE_TYPE_TEXT,                   /* A u32 length, then the bytes. */
    WIRE_TYPE_PART,                   /* One embedded row. */
    WIRE_TYPE_ROWS,                   /* A u32 count, then the rows. */
    WIRE_TYPE_TOPIC = WIRE_TYPE_UUID, /* Only its C type differs. */
};

struct wire_body;

struct wire_field {
    const char *name;
    const char *help;
    /* For an embedded struct (PART) or an array (ROWS): the element's schema. */
    const struct wire_body *body;
    uint32_t limit;    /* Maximum bytes of a string (TEXT) or elements of an array (ROWS). */
    uint16_t at;       /* Offset in the struct. */
    uint16_t count_at; /* For an array field: struct offset of its element count. */
    enum wire_type type;
    uint8_t bytes; /* Size of the value or, for a string or an array, of its length prefix. */
    uint8_t since; /* Protocol version that introduced the field. */
};

struct wire_body {
    const char *name;
    const struct wire_field *fields;
    uint32_t field_count;
    uint32_t bytes;     /* Size of the struct. */
    uint32_t bytes_min; /* Minimum encoded size in any version. */

    /* The following fields are valid only if wire_is_fixed() is true. */
    uint32_t fixed_bytes; /* The encoded size. */
    uint32_t versions;    /* Bit i is set if version i has added a field. */
    /** Encode the struct @value to @out. */
    void (*put)(const void *value, uint8_t *out);
    /** Decode @data to the struct @value. Return false if a field is invalid. */
    bool (*get)(const uint8_t *data, void *value);
};

/** Return whether @body has no strings or arrays, and @version has all of its fields. Such a body
 * needs no walk, which matters because each record takes four of them to replicate. */
static inline bool wire_is_fixed(const struct wire_body *body, uint8_t version)
{
    return body->put && version <= WIRE_VERSION && body->versions >> version <= 1;
}

/* These three functions take a @body without strings or arrays, in any @version. */

/** Return the encoded size of @body. */
size_t wire_scalars_bytes(const struct wire_body *body, uint8_t version);

/** Encode the struct @value to @out. */
void wire_scalars_put(const struct wire_body *body,
                      uint8_t version,
                      const void *value,
                      uint8_t *out);

/** Decode @data to the struct @value, whose other fields become 0. Return false if a field is
 * invalid. */
bool wire_scalars_get(const struct wire_body *body,
                      uint8_t version,
                      const uint8_t *data,
                      void *value);

/* A message body or array element type with its help text, for the protocol reference page. */
struct wire_entry {
    const struct wire_body *body;
    const char *help;
    bool is_row;
};

struct wire_kind_row {
    const char *name;
    const char *help;
    const struct wire_body *body;
    enum wire_kind kind;
    uint8_t since;
    bool is_peer;
    bool has_payload;
};

/** Return the definition of message @kind, or NULL. */
const struct wire_kind_row *wire_kind_row(uint32_t kind);

/** Return the @index-th struct of the wire schema (a message body, or a struct nested in one), in
 * definition order. Returns NULL past the end. */
const struct wire_entry *wire_entry_at(size_t index);

/** Return the address of the field @name in @message, or NULL if it has no such field of @type.
 * The search includes embedded structs, but not arrays. */
void *wire_field_find(struct wire_message *message, const char *name, enum wire_type type);

/** Return the field of @response that names the node to ask after an error, or NULL. */
struct node_id *wire_leader_hint(struct wire_message *response);

/** Return whether one of the fields of @body is an array. */
bool wire_has_rows(const struct wire_body *body);

/* -- Walking -- */

/* The position within one nesting level. */
struct wire_level {
    const struct wire_body *body;
    const struct wire_field *from; /* The enclosing field; NULL at the top level. */
    const char *row;               /* The current row's struct. */
    uint32_t row_index;
    uint32_t row_count;
    uint32_t field; /* Index of the next field. */
};

struct wire_walk {
    uint32_t depth;
    uint8_t version;
    struct wire_level levels[WIRE_DEPTH_MAX];
};

/** Start a walk over @value, a struct of type @body, in protocol @version. @value must outlive the
 * walk. */
void wire_walk_begin(struct wire_walk *walk,
                     const struct wire_body *body,
                     const void *value,
                     uint8_t version);

/** Return the next field when that means entering or leaving a nested struct or array element. This
 * is the slow path of wire_walk_next. */
const struct wire_field *wire_walk_next_slow(struct wire_walk *walk, const char **ret_value);

/** Return the next field and store its address in @ret_value, or return NULL at the end. For an
 * embedded struct (WIRE_TYPE_PART), its fields are returned instead. */
static inline const struct wire_field *wire_walk_next(struct wire_walk *walk,
                                                      const char **ret_value)
{
    struct wire_level *level = &walk->levels[walk->depth];
    const struct wire_field *field = &level->body->fields[level->field];
    if (level->field == level->body->field_count || field->since > walk->version ||
        field->type == WIRE_TYPE_PART) {
        return wire_walk_next_slow(walk, ret_value);
    }
    level->field++;
    *ret_value = level->row + field->at;
    return field;
}

/** Make @walk visit the elements of the array @field next: the @count structs at @rows. @field must
 * be the field that @walk returned last. */
void wire_walk_enter(struct wire_walk *walk,
                     const struct wire_field *field,
                     const void *rows,
                     uint32_t count);

/* -- Fixed-size fields -- */

/** Write a @value of @bytes to @out. Values of 16 bytes are ids, and have no byte order. */
static inline void wire_value_put(size_t bytes, const void *value, uint8_t *out)
{
    uint32_t half;
    uint64_t whole;
    switch (bytes) {
    case sizeof(uint8_t):
        *out = *(const uint8_t *)value;
        break;
    case sizeof half:
        memcpy(&half, value, sizeof half);
        put_le32(out, half);
        break;
    case sizeof whole:
        memcpy(&whole, value, sizeof whole);
        put_le64(out, whole);
        break;
    default:
        ASSERT(bytes == sizeof(struct wire_uuid));
        memcpy(out, value, sizeof(struct wire_uuid));
        break;
    }
}

/** Read a @value of @type and @bytes from @data. Return false if a flag is neither 0 nor 1. */
static inline bool wire_value_get(uint8_t type, size_t bytes, const uint8_t *data, void *value)
{
    uint32_t half;
    uint64_t whole;
    switch (bytes) {
    case sizeof(uint8_t):
        *(uint8_t *)value = *data;
        return type != WIRE_TYPE_FLAG || *data <= 1;
    case sizeof half:
        half = get_le32(data);
        memcpy(value, &half, sizeof half);
        return true;
    case sizeof whole:
        whole = get_le64(data);
        memcpy(value, &whole, sizeof whole);
        return true;
    default:
        ASSERT(bytes == sizeof(struct wire_uuid));
        memcpy(value, data, sizeof(struct wire_uuid));
        return true;
    }
}

/* -- Variable-length fields -- */

struct wire_variable {
    struct bytes text;
    const void *rows;
    size_t count; /* Length of `text` or `rows`; 0 for fixed-size fields. */
};

/** Return the contents of @field if it is a string (TEXT) or an array (ROWS). For other types,
 * return a zeroed struct. */
struct wire_variable wire_variable_get(const struct wire_field *field, const char *value);

/** Return @count zeroed structs of the type @body, or NULL if @arena is too small. */
void *wire_rows_alloc(struct wire_arena *arena, const struct wire_body *body, uint32_t count);

/** Set the array field @field, stored at address @value, to the @count elements at @rows. */
void wire_rows_set(const struct wire_field *field, char *value, const void *rows, uint32_t count);
