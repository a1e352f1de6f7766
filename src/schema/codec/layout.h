/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A layout is a compiled schema: the graph of its types, with all references resolved.
 *
 * A confined worker builds the layout (schema/parse), and the registry stores it as a cache of the
 * schema's text. Everything that decodes or encodes records loads the stored form, and so needs
 * neither the parsers nor libprotobuf.
 *
 * The stored form is in docs/reference/formats/schemas.md. It is untrusted, because the worker is.
 *
 * Invariants:
 *   REG-4  with any layout that layout_get accepts, and any input, decoding and encoding stay
 *          within their buffers and end after work in proportion to the input and the output
 */
#pragma once

#include "schema/codec/json_tree.h"

enum schema_format { SCHEMA_AVRO, SCHEMA_PROTOBUF, SCHEMA_JSON, SCHEMA_FORMAT_COUNT };

/* "AVRO", "PROTOBUF" and "JSON", as in the REST API. */
extern const char *const schema_format_names[SCHEMA_FORMAT_COUNT];

/* The numbers are stored. */
enum layout_kind {
    /* Both formats. */
    KIND_BOOLEAN,
    KIND_FLOAT,
    KIND_DOUBLE,
    KIND_BYTES,
    KIND_STRING,
    KIND_ENUM,
    /* Avro. */
    KIND_NULL,
    KIND_INT,
    KIND_LONG,
    KIND_FIXED,
    KIND_ARRAY,
    KIND_MAP,
    KIND_UNION,
    KIND_RECORD,
    /* Protobuf. */
    KIND_INT32,
    KIND_INT64,
    KIND_UINT32,
    KIND_UINT64,
    KIND_SINT32,
    KIND_SINT64,
    KIND_FIXED32,
    KIND_FIXED64,
    KIND_SFIXED32,
    KIND_SFIXED64,
    KIND_MESSAGE,
    KIND_GROUP,
    KIND_SCOPE, /* Its members are the messages that a file or a message declares. */
    KIND_COUNT
};

enum protobuf_wire { PROTOBUF_VARINT = 0, PROTOBUF_64 = 1, PROTOBUF_BYTES = 2, PROTOBUF_32 = 5 };

struct layout_kind_info {
    const char *name;
    enum protobuf_wire wire;
    uint8_t bits; /* Of an integer; otherwise 0. */
    bool is_signed;
    bool is_zigzag;
};

extern const struct layout_kind_info layout_kinds[KIND_COUNT];

/* How a value is shown, if not as its kind suggests. The numbers are stored. */
enum layout_logical {
    LOGICAL_NONE,
    LOGICAL_DECIMAL,
    LOGICAL_DATE,
    LOGICAL_TIME,
    LOGICAL_TIMESTAMP,
    LOGICAL_LOCAL_TIMESTAMP,
    LOGICAL_UUID,
    LOGICAL_DURATION,
    LOGICAL_WRAPPER,   /* A message that stands for its only field. */
    LOGICAL_MAP_ENTRY, /* A message of a key and a value. */
    LOGICAL_COUNT
};

/* The label that a Protobuf field has in the schema's text. */
enum layout_label { LABEL_NONE, LABEL_OPTIONAL, LABEL_REQUIRED, LABEL_REPEATED, LABEL_COUNT };

/* A field, a symbol of an enum, a branch of a union, or a message in a scope. */
struct layout_member {
    struct bytes name;          /* Needs no escapes in JSON. */
    struct bytes json_name;     /* Protobuf: the name in lower camel case. */
    struct bytes oneof;         /* Protobuf: the oneof that the field is in, or empty. */
    struct bytes default_value; /* Avro: already encoded. Null if there is no valid one. */
    struct layout_type *type;   /* NULL for a symbol. */
    int32_t number;             /* Protobuf. Fields are sorted by it. */
    enum layout_label label;
    bool is_packed;
    struct json_node *source; /* The definition. Only a parser sets it. */
};

struct layout_type {
    enum layout_kind kind;
    enum layout_logical logical;
    struct bytes name;        /* The full name, if it has one. The root scope has the package. */
    uint32_t bytes;           /* Of a fixed. */
    uint32_t scale;           /* The digits after the point, in a decimal or in seconds. */
    uint32_t precision;       /* Of a decimal. */
    struct layout_type *item; /* Of an array or a map. For a message, its scope or NULL. */
    struct layout_member *members;
    uint32_t member_count;
    uint32_t index;
    struct layout_type *next;
    struct json_node *source; /* The definition. Only a parser sets it. */
    bool is_imported;         /* Likewise. */
};

struct layout {
    enum schema_format format;
    struct layout_type *root; /* Avro: the schema. Protobuf: its scope. JSON Schema: NULL. */
    struct layout_type *first;
    struct layout_type *last;
    uint32_t type_count;
};

/** Add a zeroed type of @kind to @layout. Returns NULL if @region is full. */
struct layout_type *layout_add(struct layout *layout, enum layout_kind kind, struct region *region);

/** Return the full name of @type, or else the name of its kind. */
static inline struct bytes layout_type_name(const struct layout_type *type)
{
    return type->name.count > 0 ? type->name : bytes_of_text(layout_kinds[type->kind].name);
}

/** Return the first member of @type that is called @name, or NULL. */
const struct layout_member *layout_find_member(const struct layout_type *type, struct bytes name);

/** Append the stored form of @layout to @out. */
void layout_put(struct outbuf *out, const struct layout *layout);

/** Load the untrusted stored form @data into @region. The layout also points into @data. Fails with
 * PYR_ERR_CORRUPT, PYR_ERR_VERSION or PYR_ERR_NO_MEMORY. */
enum pyr_err layout_get(struct bytes data,
                        struct region *region,
                        struct layout *ret_layout,
                        struct pyr_error *reterr);
