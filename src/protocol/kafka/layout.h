/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tables that describe Kafka's APIs and structs at run time, and a walk over the fields of a
 * message. The decoder, the encoder and the test generators are each one loop around that walk.
 */
#pragma once

#include "base/assert.h"
#include "io/region.h"
#include "protocol/kafka/messages.h"

/* How deeply structs nest, counting the message itself. */
#define KAFKA_DEPTH_MAX 5

enum kafka_type {
    KAFKA_TYPE_BOOL,
    KAFKA_TYPE_INT8,
    KAFKA_TYPE_INT16,
    KAFKA_TYPE_INT32,
    KAFKA_TYPE_INT64,
    KAFKA_TYPE_UUID,
    KAFKA_TYPE_STRING,
    KAFKA_TYPE_BYTES,
    KAFKA_TYPE_RECORDS,
    KAFKA_TYPE_ROW,
};

struct kafka_field {
    const char *name;
    enum kafka_type type;  /* The type of the value, or of an array's elements. */
    enum kafka_struct row; /* The struct of the elements, if `type` is KAFKA_TYPE_ROW. */
    int32_t default_value; /* Used only for numbers. */
    uint16_t at;           /* The field's byte offset in the C struct. */
    uint16_t bytes;        /* The C size of the value, or of an array's elements. */
    int8_t version_first;
    int8_t version_last;
    int8_t nullable_since; /* Valid if `is_nullable` is set. */
    bool is_nullable;
    bool is_array;
    bool is_tagged;
    bool is_single; /* An array that is sent as one element, without a count. */
    uint8_t tag;
};

struct kafka_layout {
    const struct kafka_field *fields;
    uint16_t field_count;
    uint16_t bytes; /* The size of the C struct. */
};

/* A row of apis.def. */
struct kafka_api {
    const char *name;
    int16_t key;
    int16_t version_first;
    int16_t version_last;
    int16_t flexible_since; /* From this version on, lengths are varints and structs have tags. */
    enum kafka_struct request;
    enum kafka_struct response;
};

/* An array field, whatever its elements are. */
struct kafka_array {
    const void *elements;
    uint32_t count;
};

/* Visits the fields that one version of a message has, in wire order. */
struct kafka_walk {
    /* The current field and its place in the message. `field` is NULL at the end of a struct. */
    const struct kafka_field *field;
    void *value;
    /* At the end of a struct, which is then at `value`: its tagged fields. */
    const struct kafka_field *tagged;
    uint32_t tagged_count;

    int16_t version;
    uint32_t depth;

    struct kafka_walk_level {
        const struct kafka_layout *layout;
        uint8_t *row;
        uint32_t rows_left; /* The rows still to visit, including `row`. */
        const struct kafka_field *next;
        const struct kafka_field *end;
    } levels[KAFKA_DEPTH_MAX];
};

/* The keys of all known APIs are below this. */
#define KAFKA_API_KEY_END 93

/** Return the API with the untrusted @key, or NULL. */
const struct kafka_api *kafka_api_of(int32_t key);

/** Return the layout of @type. */
const struct kafka_layout *kafka_layout_of(enum kafka_struct type);

/** Set the zeroed struct @row of @type to its defaults. */
void kafka_set_defaults(enum kafka_struct type, void *row);

/** Allocate @count structs of @type from the arena @region, set to their defaults. Return NULL if
 * the arena's limit is reached or memory runs out. */
void *kafka_rows_create(struct region *region, enum kafka_struct type, size_t count);

/** Return the number @value of @field. */
static inline int64_t kafka_number_get(const struct kafka_field *field, const void *value)
{
    switch (field->bytes) {
    case sizeof(int8_t):
        return *(const int8_t *)value;
    case sizeof(int16_t):
        return *(const int16_t *)value;
    case sizeof(int32_t):
        return *(const int32_t *)value;
    default:
        return *(const int64_t *)value;
    }
}

/** Store @number, cut to the width of @field, in @value. */
static inline void kafka_number_set(const struct kafka_field *field, void *value, int64_t number)
{
    switch (field->bytes) {
    case sizeof(int8_t):
        *(int8_t *)value = (int8_t)(field->type == KAFKA_TYPE_BOOL ? number != 0 : number);
        break;
    case sizeof(int16_t):
        *(int16_t *)value = (int16_t)number;
        break;
    case sizeof(int32_t):
        *(int32_t *)value = (int32_t)number;
        break;
    default:
        *(int64_t *)value = number;
    }
}

/** Return the array that is stored at @value. */
struct kafka_array kafka_array_get(const void *value);

/** Store @array at @value. */
void kafka_array_set(void *value, struct kafka_array array);

/** Return whether @field may be null in @version. */
static inline bool kafka_is_nullable(const struct kafka_field *field, int16_t version)
{
    return field->is_nullable && version >= field->nullable_since;
}

/** Return whether @version has @field. */
static inline bool kafka_is_in_version(const struct kafka_field *field, int16_t version)
{
    return version >= field->version_first && version <= field->version_last;
}

/** Start @walk before the first field of @message, a struct of @type. */
void kafka_walk_start(struct kafka_walk *walk,
                      enum kafka_struct type,
                      int16_t version,
                      void *message);

/** Do the work of kafka_walk_next at the start and the end of a struct, and where it skips a
 * field. */
bool kafka_walk_next_slow(struct kafka_walk *walk);

/** Move to the next field or to the end of a struct. Return false after the end of the message. If
 * the current field is an array, its elements are not visited until the next call, so the caller
 * may fill them in first. */
static inline bool kafka_walk_next(struct kafka_walk *walk)
{
    if (!walk->field || walk->field->type == KAFKA_TYPE_ROW) {
        return kafka_walk_next_slow(walk);
    }
    struct kafka_walk_level *level = &walk->levels[walk->depth - 1];
    const struct kafka_field *field = level->next;
    if (field == level->end || field->is_tagged || !kafka_is_in_version(field, walk->version)) {
        return kafka_walk_next_slow(walk);
    }
    level->next++;
    walk->field = field;
    walk->value = level->row + field->at;
    return true;
}

/* Consecutive fields of the struct at `row`. */
struct kafka_run {
    const struct kafka_field *first;
    const struct kafka_field *end;
    uint8_t *row;
    size_t bytes; /* Their encoded size. */
};

/** Return whether @field is a single number. */
static inline bool kafka_is_number(const struct kafka_field *field)
{
    return field->type <= KAFKA_TYPE_INT64 && !field->is_array;
}

/** Return the current field of @walk, which is a number, together with the numbers that follow it,
 * and move to the last of them. Most fields of a partition are in such runs. */
static inline struct kafka_run kafka_walk_numbers(struct kafka_walk *walk)
{
    struct kafka_walk_level *level = &walk->levels[walk->depth - 1];
    struct kafka_run run = {walk->field, walk->field + 1, level->row, walk->field->bytes};

    while (run.end < level->end && kafka_is_number(run.end) &&
           kafka_is_in_version(run.end, walk->version)) {
        run.bytes += run.end++->bytes;
    }
    level->next = run.end;
    walk->field = run.end - 1;
    walk->value = run.row + walk->field->at;
    return run;
}
