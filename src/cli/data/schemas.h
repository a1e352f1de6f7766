/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The schema registry of a command: the cluster's own, or the one that its options name.
 */
#pragma once

#include "cli/common/session.h"
#include "schema/client/remote.h"

struct schema_options {
    const char *url;
    const char *ca_file;
    bool is_raw;
};

/* Option table rows for the struct schema_options at @offset. */
/* clang-format off */
#define REGISTRY_ROWS(offset)                                                                      \
    {"schema-registry", "URL", nullptr,                                                            \
     "use this schema registry, as in https://USER:PASSWORD@HOST, instead of the cluster's own",   \
     ARGS_TEXT, .field = (offset) + offsetof(struct schema_options, url),                          \
     .variable = "PYRALOG_SCHEMA_REGISTRY"},                                                       \
    {"schema-registry-ca", "FILE", nullptr, "trust these CA certificates for --schema-registry",   \
     ARGS_TEXT, .field = (offset) + offsetof(struct schema_options, ca_file)}
#define DECODING_ROWS(offset)                                                                      \
    {"raw", nullptr, nullptr,                                                                      \
     "print Avro and Protobuf as bytes, instead of decoding them to JSON", ARGS_FLAG,              \
     .field = (offset) + offsetof(struct schema_options, is_raw)},                                 \
    REGISTRY_ROWS(offset)

/* clang-format on */

/* It must not be moved while it is open. A zeroed one can be closed. */
struct cli_schemas {
    struct remote remote;    /* Its URL is empty for the cluster's own registry. */
    struct decoder *decoder; /* NULL with --raw. */
    struct cli_session *session;
    bool has_warned;
};

/** Prepare @ret_schemas for the connected @session. This sends no request. */
void cli_schemas_open(struct cli_schemas *ret_schemas,
                      struct cli_session *session,
                      const struct schema_options *options);

/** Return @field as JSON if it can be decoded, and otherwise as it is. The first failure prints a
 * warning, and a registry that is down or denies access sets the exit status. @record has the
 * headers, and may be NULL. */
struct bytes cli_schemas_decode(struct cli_schemas *schemas,
                                enum field_kind kind,
                                struct bytes field,
                                const struct pyr_record *record);

/** Free the resources of @schemas. */
void cli_schemas_close(struct cli_schemas *schemas);

/** A remote_compile_fn that runs in this process. Its context is a struct io. */
enum pyr_err cli_schemas_compile(void *io,
                                 struct bytes job,
                                 struct outbuf *out,
                                 struct pyr_error *reterr);
