/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Kafka's messages as C structs, generated from messages.def. One struct serves all versions.
 *
 * A string is a struct bytes, and an array is a pointer <name> with a count <name>_count. A NULL
 * pointer means null. Where a version does not allow null, the encoder writes an empty value
 * instead. The decoder returns a non-NULL pointer for every value that is not null.
 */
#pragma once

#include "base/bytes.h"

/* A version that no API reaches. */
#define KAFKA_NEVER INT8_MAX

enum kafka_error {

#define ERROR(code, name) KAFKA_##name = (code),
#include "protocol/kafka/errors.def"
};

/* The API keys, such as KAFKA_API_Produce. */
enum kafka_api_key {

#define API(key, Name, name, first, last, flexible, handler) KAFKA_API_##Name = (key),
#include "protocol/kafka/apis.def"
};

/* Identifies a struct of messages.def. */
enum kafka_struct {
    KAFKA_STRUCT_NONE,

#define STRUCT(name, ...) KAFKA_STRUCT_##name,
#include "protocol/kafka/messages.def"
    KAFKA_STRUCT_COUNT
};

struct kafka_uuid {
    uint8_t value[16];
};

/* The record batches of a Fetch response, which are never null. The encoder refers to the pieces
 * instead of copying them. */
struct kafka_records {
    const struct bytes *pieces;
    uint32_t piece_count;
};

/* The C type of each field type. */
#define KAFKA_C_BOOL    bool
#define KAFKA_C_INT8    int8_t
#define KAFKA_C_INT16   int16_t
#define KAFKA_C_INT32   int32_t
#define KAFKA_C_INT64   int64_t
#define KAFKA_C_UUID    struct kafka_uuid
#define KAFKA_C_STRING  struct bytes
#define KAFKA_C_BYTES   struct bytes
#define KAFKA_C_RECORDS struct kafka_records

/* The union member <name>_struct is never read. Its type encodes which struct the array <name>
 * holds, so that KAFKA_STRUCT_OF can find out with sizeof. */
#define STRUCT(name, ...) \
    struct kafka_##name { \
        __VA_ARGS__       \
    };
#define FIELD(type, name, ...) KAFKA_C_##type name;
#define ARRAY(type, name, ...)  \
    const KAFKA_C_##type *name; \
    uint32_t name##_count;
#define ROWS(row, name, ...)                       \
    union {                                        \
        struct kafka_##row *name;                  \
        char (*name##_struct)[KAFKA_STRUCT_##row]; \
    };                                             \
    uint32_t name##_count;
#include "protocol/kafka/messages.def"

/* The enum kafka_struct value that identifies the element type of the array @parent->@name. */
#define KAFKA_STRUCT_OF(parent, name) ((enum kafka_struct)sizeof *(parent)->name##_struct)

union kafka_request {
#define API(key, Name, name, first, last, flexible, handler) struct kafka_##name##_request name;
#include "protocol/kafka/apis.def"
};

union kafka_response {
#define API(key, Name, name, first, last, flexible, handler) struct kafka_##name##_response name;
#include "protocol/kafka/apis.def"
};
