/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The C interface of libprotobuf.cc, which parses .proto files with Google's library.
 *
 * That library and the C++ runtime would add megabytes to every node. The file is therefore a
 * separate shared object, which only a process that parses schemas loads.
 */
#pragma once

#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

struct protobuf_file {
    const char *name;
    size_t name_bytes;
    const char *data; /* Text, or a FileDescriptorProto. */
    size_t data_bytes;
    bool is_descriptor;
};

enum protobuf_part {
    PROTOBUF_PART_ERROR,
    PROTOBUF_PART_TEXT,
    PROTOBUF_PART_DESCRIPTOR,
    /* A FileDescriptorSet in JSON, in which all names are resolved. The schema comes first. */
    PROTOBUF_PART_JSON,
    PROTOBUF_PART_COUNT
};

struct protobuf_request {
    const struct protobuf_file *files; /* The last is the schema, and the others can be imported. */
    size_t file_count;
    bool normalizes;
    /* Receives the error, or else each of the other parts. */
    void (*put)(void *ctx, enum protobuf_part part, const char *data, size_t bytes);
    void *ctx;
};

typedef void protobuf_compile_fn(const struct protobuf_request *request);

/** Parse and link the files of @request. */
__attribute__((visibility("default"))) protobuf_compile_fn pyr_protobuf_compile;

#ifdef __cplusplus
}
#endif
