/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and compiles the schemas of a deployment. They come from the operator, so they are compiled
 * in this process, and not in the sandboxed worker that handles the schemas of clients.
 */
#include <strings.h>

#include "admin/deploy/reader.h"
#include "base/assert.h"
#include "schema/client/documents.h"
#include "schema/codec/keys.h"
#include "schema/parse/check.h"

struct declared_schema *deployment_find_schema(const struct deployment *deployment,
                                               struct bytes subject)
{
    struct declared_schema *schema = deployment->schemas;

    while (schema && !bytes_equal(subject, bytes_of_text(schema->subject))) {
        schema = schema->next;
    }
    return schema;
}

static enum pyr_err read_schema_text(struct deployment_reader *reader,
                                     const struct json_node *item,
                                     struct bytes *ret_text,
                                     struct pyr_error *reterr)
{
    const char *text = "";
    const char *path = "";

    TRY(reader_text(reader, item, "schema", &text, reterr));
    TRY(reader_text(reader, item, "file", &path, reterr));
    if (!text[0] == !path[0]) {
        return READER_REFUSE(reader, item, reterr, "give either 'file' or 'schema'");
    }
    *ret_text = bytes_of_text(text);
    if (path[0]) {
        enum pyr_err err =
            reader_file(reader, reader_path(reader, path), SCHEMA_TEXT_BYTES_MAX, ret_text, reterr);
        TRY(reader_locate(reader, json_get(item, "file"), err, reterr));
    }
    if (ret_text->count > SCHEMA_TEXT_BYTES_MAX) {
        return READER_REFUSE(reader, item, reterr,
                             "the schema exceeds %d bytes; split it with references",
                             SCHEMA_TEXT_BYTES_MAX);
    }
    return PYR_OK;
}

static enum pyr_err read_schema_type(struct deployment_reader *reader,
                                     const struct json_node *item,
                                     enum schema_format *ret_format,
                                     struct pyr_error *reterr)
{
    const char *type = nullptr;

    TRY(reader_text(reader, item, "type", &type, reterr));
    for (enum schema_format format = 0; format < SCHEMA_FORMAT_COUNT; format++) {
        if (strcasecmp(type, schema_format_names[format]) == 0) {
            *ret_format = format;
            return PYR_OK;
        }
    }
    return READER_REFUSE(reader, json_get(item, "type"), reterr, "allowed: avro, protobuf or json");
}

/* Append the JSON member "references" of a registration request to @out. @references is an object
 * that maps reference names to subjects, or NULL. */
static enum pyr_err put_declared_references(struct deployment_reader *reader,
                                            const struct json_node *references,
                                            struct outbuf *out,
                                            struct pyr_error *reterr)
{
    if (references) {
        TRY(reader_check_object(reader, references, nullptr, reterr));
    }
    outbuf_put_text(out, ",\"references\":[");
    JSON_FOREACH (reference, references) {
        if (!deployment_find_schema(reader->deployment, json_text(reference))) {
            return READER_REFUSE(reader, reference, reterr,
                                 "expected the subject of a valid schema earlier in this list");
        }
        outbuf_put_text(out, "{\"name\":");
        outbuf_put_string(out, reference->name);
        outbuf_put_text(out, ",\"subject\":");
        outbuf_put_string(out, reference->text);
        outbuf_put_text(out, reference->next ? "}," : "}");
    }
    outbuf_put_text(out, "]");
    return PYR_OK;
}

static enum pyr_err load_declared(void *ctx,
                                  struct bytes subject,
                                  int64_t,
                                  struct json_node **ret_schema,
                                  struct pyr_error *)
{
    const struct declared_schema *schema = deployment_find_schema(ctx, subject);

    ASSERT(schema); /* put_declared_references has checked each reference. */
    *ret_schema = schema->request;
    return PYR_OK;
}

static enum pyr_err compile_declared(struct deployment *deployment,
                                     const struct declared_schema *schema,
                                     enum schema_format format,
                                     struct pyr_error *reterr)
{
    struct io *io = deployment->region.io;
    const struct check_options options = {
        io, SCHEMA_JOB_BYTES_MAX, format == SCHEMA_PROTOBUF ? schema_load_protobuf() : nullptr};
    struct outbuf job = {.io = io, .bytes_max = SCHEMA_JOB_BYTES_MAX};
    struct outbuf result = {.io = io, .bytes_max = SCHEMA_RESULT_BYTES_MAX};

    outbuf_put_text(&job, "{\"schema\":{");
    enum pyr_err err = documents_put(&job, schema->request, load_declared, deployment, reterr);
    outbuf_put_text(&job, "}}");
    if (err == PYR_OK) {
        err = schema_check(&options, outbuf_bytes(&job), &result, reterr);
    }
    outbuf_free(&job);
    outbuf_free(&result);
    return err;
}

/* Build schema->request, the body of the registration request, from the declaration @item. Also
 * compile the schema, to check that it is valid. */
static enum pyr_err read_schema_request(struct deployment_reader *reader,
                                        const struct json_node *item,
                                        struct declared_schema *schema,
                                        struct pyr_error *reterr)
{
    struct region *region = &reader->deployment->region;
    struct outbuf out = {.io = region->io, .bytes_max = SCHEMA_JOB_BYTES_MAX};
    enum schema_format format = SCHEMA_AVRO;
    struct bytes text = {0};

    TRY(read_schema_type(reader, item, &format, reterr));
    TRY(read_schema_text(reader, item, &text, reterr));
    outbuf_format(&out, "{\"schemaType\":\"%s\",\"schema\":", schema_format_names[format]);
    outbuf_put_string(&out, text);
    enum pyr_err err = put_declared_references(reader, json_get(item, "references"), &out, reterr);
    outbuf_put_text(&out, "}");
    const struct bytes request = region_copy(region, outbuf_bytes(&out));
    outbuf_free(&out);
    TRY(err);
    TRY(json_tree_parse(request, region, &schema->request, reterr));
    err = compile_declared(reader->deployment, schema, format, reterr);
    return reader_locate(reader, item, err, reterr);
}

enum pyr_err declare_schema(struct deployment_reader *reader,
                            const struct json_node *item,
                            struct pyr_error *reterr)
{
    const struct config_node *node = &reader->sources->config->node;
    struct declared_schema *schema = reader_alloc(reader, sizeof *schema);
    struct declared_schema **end = &reader->deployment->schemas;

    if (node->registry_url[0] || (node->auth_enabled && !node->tls_cert_file[0])) {
        return READER_REFUSE(reader, item, reterr, "schemas cannot be declared with %s",
                             node->registry_url[0] ? "an external registry (schemas.registry_url)"
                                                   : "auth.enabled but no TLS");
    }
    TRY(reader_check_object(reader, item, "subject, type, file, schema, references", reterr));
    TRY(reader_text(reader, item, "subject", &schema->subject, reterr));
    if (strlen(schema->subject) > SUBJECT_BYTES_MAX) {
        return READER_REFUSE(reader, item, reterr, "a subject has at most %d bytes",
                             SUBJECT_BYTES_MAX);
    }
    for (; *end; end = &(*end)->next) {
        if (strcmp((*end)->subject, schema->subject) == 0) {
            return READER_REFUSE(reader, item, reterr, "'%s' is already declared at %s",
                                 schema->subject, (*end)->place);
        }
    }
    TRY(read_schema_request(reader, item, schema, reterr));
    schema->place = reader_place(reader, item);
    *end = schema;
    return PYR_OK;
}
