/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses a schema with the documents that it refers to, and compiles it to a layout.
 *
 * A schema is hostile input. The parsers limit its depth and their memory, but not their time, so a
 * node runs them only in a confined worker (check.h).
 */
#pragma once

#include "schema/codec/layout.h"
#include "schema/parse/libprotobuf.h"

/* A schema that is being parsed. The caller sets the fields above `layout`, and zeroes the rest,
 * which the parser fills in. Everything is allocated in `region`. */
struct definition {
    struct region *region;
    /* An array of {"name", "schema"}, in which each document follows those that it refers to. The
     * last is the schema itself. */
    const struct json_node *documents;
    bool normalizes;
    /* JSON Schema: rewrite `tree` for a comparison. That tree must not be stored. */
    bool is_compared;
    /* Protobuf: the client registered a .proto text, although `documents` now has its stored
     * descriptor. The positions of nested messages then do not count the entries of maps. */
    bool was_text;
    protobuf_compile_fn *compile_protobuf; /* NULL if libprotobuf is missing. */

    struct layout layout;
    struct json_node *tree;  /* Avro and JSON Schema: the schema, in the form that is stored. */
    struct bytes text;       /* Protobuf: the schema as text, */
    struct bytes descriptor; /* and as a FileDescriptorProto. */
    /* Protobuf: the client registered a FileDescriptorProto instead of a .proto text. */
    bool was_descriptor;
};

/** Fail with PYR_ERR_TOO_LARGE, because a region is full. */
static inline enum pyr_err definition_too_large(struct pyr_error *reterr)
{
    err_fill(
        reterr, PYR_ERR_TOO_LARGE,
        "the schema needs more memory than its parser may use; split it, or raise limits.memory");
    return PYR_ERR_TOO_LARGE;
}

/** Prefix @reterr with the name of @document, unless that is the schema itself. */
static inline void definition_blame(const struct json_node *document, struct pyr_error *reterr)
{
    if (document->next) {
        err_wrap(reterr, "reference '%.*s'", TEXT_ARGS(json_text(json_get(document, "name"))));
    }
}

/* Each parser fails with PYR_ERR_INVALID or PYR_ERR_TOO_LARGE. */

/** Parse an Avro schema. Its attributes and names get a fixed order and spelling. */
enum pyr_err avro_parse(struct definition *definition, struct pyr_error *reterr);

/** Remove the attributes that Avro's Java parser discards from the parsed @definition, such as the
 * `name` or `doc` of an array or an int. Return whether there were any. */
bool avro_drop_ignored_attributes(struct definition *definition);

/** Parse a JSON Schema, and set the `link` of each schema that has a $ref. Nothing is
 * downloaded. */
enum pyr_err json_schema_parse(struct definition *definition, struct pyr_error *reterr);

/** Parse a Protobuf schema, whose documents may be text, or descriptors in base64. Also fails with
 * PYR_ERR_UNSUPPORTED, without libprotobuf. */
enum pyr_err protobuf_parse(struct definition *definition, struct pyr_error *reterr);

/** Return the JSON Schema that the parsed @schema stands for: itself, or the end of its $refs. */
const struct json_node *json_schema_resolve(const struct json_node *schema);

/** Return whether a JSON Schema with the member @name can reject a value because of it. */
bool json_schema_is_constraint(struct bytes name);
