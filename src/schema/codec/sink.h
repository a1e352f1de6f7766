/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A sink receives a decoded key or value, one event at a time. The decoders of Avro, Protobuf and
 * JSON all produce the same events. One sink writes JSON, and another fills Arrow columns.
 *
 * A scalar is one event. A record, list or map is the event that begins it, the events of its
 * contents, and the event that ends it. In a map, keys and values alternate.
 */
#pragma once

#include "schema/codec/logical.h"

enum event_kind {
    EVENT_NULL,
    EVENT_BOOLEAN,  /* `integer` is 0 or 1. */
    EVENT_INTEGER,  /* `integer`. Also a number that is not among the symbols of its enum. */
    EVENT_UNSIGNED, /* `integer` has the bits of an unsigned 64-bit number. */
    EVENT_FLOAT,    /* `real` */
    EVENT_DOUBLE,   /* `real` */
    EVENT_NUMBER,   /* `bytes` is the text of a JSON number. */
    EVENT_STRING,   /* `bytes`, which may be invalid UTF-8. */
    EVENT_BYTES,    /* `bytes` */
    EVENT_DECIMAL,  /* `bytes` in two's complement, most significant first, over 10^`integer`. */
    /* `instant`, whose meaning the logical type gives. In Avro, `integer` is the stored number. */
    EVENT_TIME,
    EVENT_DURATION, /* `instant`, whose nanoseconds count forward also if it is negative. */
    EVENT_RECORD,
    EVENT_LIST,
    EVENT_MAP,
    EVENT_RECORD_END,
    EVENT_LIST_END,
    EVENT_MAP_END,
};

/* Its memory is valid only until the sink returns. */
struct event {
    enum event_kind kind;
    bool is_key;                    /* The value is a key of a map. */
    const struct layout_type *type; /* NULL in JSON. For a repeated field, that of its items. */
    struct bytes name;              /* The value's field. Null if it is not directly in a record. */
    struct bytes bytes;

    union {
        int64_t integer;
        double real;
    };
    struct instant instant;
    const struct layout_type *union_type; /* The Avro union that has `type` as a branch, or NULL. */
};

struct sink {
    /** Receive the next event. An error ends the decoding. */
    enum pyr_err (*put)(struct sink *sink, const struct event *event, struct pyr_error *reterr);
    /* Fail if a Protobuf message has a field that its schema lacks, instead of leaving it out. */
    bool refuses_unknown_fields;
};

/* Writes JSON, as docs/reference/schemas.md describes it. */
struct json_sink {
    struct sink sink;
    struct outbuf *out;
    bool needs_comma;
};

/** Return a sink that appends one value to @out. It fails with PYR_ERR_TOO_LARGE if that is
 * full. */
struct json_sink json_sink_of(struct outbuf *out);

/** Return the kind of the event with which a value of @type begins. @type is not a union. A
 * Protobuf message that is out of range for its logical type becomes a record instead. */
enum event_kind event_kind_of(const struct layout_type *type);

/** Return whether @kind begins a record, a list or a map. */
static inline bool event_is_begin(enum event_kind kind)
{
    return kind >= EVENT_RECORD && kind <= EVENT_MAP;
}

/** Return whether @kind ends a record, a list or a map. */
static inline bool event_is_end(enum event_kind kind)
{
    return kind >= EVENT_RECORD_END;
}

/** Send @sink the event of @kind, which ends a record, a list or a map. */
enum pyr_err sink_put_end(struct sink *sink, enum event_kind kind, struct pyr_error *reterr);

/** Send the parsed JSON document @root to @sink. */
enum pyr_err sink_put_tree(struct sink *sink,
                           const struct json_node *root,
                           struct pyr_error *reterr);

/** Return the float or double of @kind whose bits are @bits. */
double event_real_of(enum layout_kind kind, uint64_t bits);

/* The fields of the record that stands for an Avro duration. */
extern const char *const event_duration_fields[3];
