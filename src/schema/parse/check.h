/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All that is ever done with the text of a schema, as one function from JSON to JSON. A node runs
 * it in a confined worker, and a command runs it directly.
 *
 * A job has these members. Each SCHEMA is {"schemaType", "documents"}, as in struct definition.
 *
 *     schema      the SCHEMA to compile
 *     normalize   true to normalize it
 *     was_text    true if the schema is a stored descriptor, and was registered as a .proto text
 *     others      SCHEMAs to compare it with, each with a "version"
 *     backward    true if it must be able to read their data
 *     forward     true if they must be able to read its data
 *
 * The result has these:
 *
 *     schema          the text to store, in which white space no longer matters
 *     old_schema      the text that version 0.4.0 stored, if that has ignored Avro attributes
 *     descriptor      for Protobuf, the FileDescriptorProto in base64
 *     was_descriptor  true if the client has sent a descriptor; missing otherwise
 *     layout          the layout in base64
 *     messages        why the schemas are incompatible; empty if they are not
 *
 * A Protobuf record names its message by position. The stored text does not keep the positions of
 * nested messages that follow a map or a group. To get the same layout again, compile the
 * descriptor, and set `was_text` unless the result had `was_descriptor`.
 */
#pragma once

#include "base/limits.h"
#include "schema/parse/definition.h"

enum {
    SCHEMA_TEXT_BYTES_MAX = MIB,
    SCHEMA_LAYOUT_BYTES_MAX = 768 * KIB, /* It must fit into a call between nodes. */
    SCHEMA_RESULT_BYTES_MAX = 6 * MIB,
    SCHEMA_JOB_BYTES_MAX = 16 * MIB,
};

struct check_options {
    struct io *io;
    size_t memory_bytes; /* For each of the job, the schema, and one comparison. */
    protobuf_compile_fn *compile_protobuf; /* May be NULL. */
};

/** Run the untrusted @job, and append its result to @out. Fails with PYR_ERR_INVALID if the schema
 * is invalid, with PYR_ERR_TOO_LARGE, or with PYR_ERR_UNSUPPORTED. */
enum pyr_err schema_check(const struct check_options *options,
                          struct bytes job,
                          struct outbuf *out,
                          struct pyr_error *reterr);

/** Return the format that @name, a `schemaType`, stands for: Avro if it is missing, and
 * SCHEMA_FORMAT_COUNT if it is unknown. */
enum schema_format schema_format_named(const struct json_node *name);

/** Load libprotobuf for good. Returns NULL if it is missing. */
protobuf_compile_fn *schema_load_protobuf(void);
