/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/parse/check.h"

#include <inttypes.h>
#include <stdio.h>

#include "schema/parse/compare.h"

struct checker {
    const struct check_options *options;
    struct outbuf *out;
    struct region region;  /* The job and its schema. */
    struct region scratch; /* Another schema and the comparison. */
    struct json_node *job;
    struct definition schema;
    size_t message_count;
};

enum schema_format schema_format_named(const struct json_node *name)
{
    enum schema_format format = SCHEMA_AVRO;

    while (name && name->kind != JSON_NULL && name->text.count > 0 &&
           format < SCHEMA_FORMAT_COUNT && !json_text_is(name, schema_format_names[format])) {
        format++;
    }
    return format;
}

static enum pyr_err parse_definition(const struct checker *checker,
                                     const struct json_node *source,
                                     struct definition *definition,
                                     struct pyr_error *reterr)
{
    static enum pyr_err (*const parsers[SCHEMA_FORMAT_COUNT])(
        struct definition *, struct pyr_error *) = {[SCHEMA_AVRO] = avro_parse,
                                                    [SCHEMA_PROTOBUF] = protobuf_parse,
                                                    [SCHEMA_JSON] = json_schema_parse};
    enum schema_format format = schema_format_named(json_get(source, "schemaType"));

    definition->documents = json_get(source, "documents");
    definition->compile_protobuf = checker->options->compile_protobuf;
    definition->layout.format = format;
    bool is_valid = format < SCHEMA_FORMAT_COUNT && json_first(definition->documents);
    JSON_FOREACH (document, definition->documents) {
        is_valid &= json_is(json_get(document, "schema"), JSON_STRING) &&
                    (!document->next || json_is(json_get(document, "name"), JSON_STRING));
    }
    if (!is_valid) {
        err_fill(reterr, PYR_ERR_INVALID,
                 "expected the text of a schema, whose type is AVRO, PROTOBUF or JSON");
        return PYR_ERR_INVALID;
    }
    return parsers[format](definition, reterr);
}

/* -- Compiling -- */

static enum pyr_err put_compiled(struct checker *checker,
                                 struct outbuf *part,
                                 struct pyr_error *reterr)
{
    struct definition *schema = &checker->schema;
    struct outbuf *out = checker->out;
    struct layout loaded;

    if (schema->tree) {
        json_tree_put(part, schema->tree);
    }
    outbuf_put(part, schema->text);
    outbuf_put_text(out, "{");
    if (schema->layout.format == SCHEMA_AVRO && avro_drop_ignored_attributes(schema)) {
        outbuf_put_text(out, "\"old_schema\":");
        outbuf_put_string(out, outbuf_bytes(part));
        outbuf_put_text(out, ",");
        part->count = 0;
        json_tree_put(part, schema->tree);
    }
    outbuf_put_text(out, "\"schema\":");
    outbuf_put_string(out, outbuf_bytes(part));
    if (schema->descriptor.data) {
        outbuf_put_text(out, ",\"descriptor\":");
        outbuf_put_base64(out, schema->descriptor);
    }
    if (schema->was_descriptor) {
        outbuf_put_text(out, ",\"was_descriptor\":true");
    }
    part->count = 0;
    layout_put(part, &schema->layout);
    if (part->has_failed || part->count > SCHEMA_LAYOUT_BYTES_MAX) {
        return err_set(
            reterr, PYR_ERR_TOO_LARGE,
            "the schema has more than %d KiB when it is printed, or %d KiB when it is compiled",
            SCHEMA_TEXT_BYTES_MAX >> 10, SCHEMA_LAYOUT_BYTES_MAX >> 10);
    }
    outbuf_put_text(out, ",\"layout\":");
    outbuf_put_base64(out, outbuf_bytes(part));
    /* A descriptor can declare what no text can, such as a map with a message as its key. */
    if (layout_get(outbuf_bytes(part), &checker->scratch, &loaded, nullptr) != PYR_OK) {
        return checker->scratch.has_failed
                   ? definition_too_large(reterr)
                   : err_set(reterr, PYR_ERR_INVALID,
                             "the schema has a type that no record can hold");
    }
    return PYR_OK;
}

/* -- Comparing -- */

static void put_message(struct checker *checker, const char *message)
{
    if (checker->message_count < COMPARISON_MESSAGES_MAX) {
        outbuf_put_text(checker->out, checker->message_count++ > 0 ? "," : "");
        outbuf_put_string(checker->out, bytes_of_text(message));
    }
}

static enum pyr_err compare_definitions(struct checker *checker,
                                        struct definition *other,
                                        const char *other_name,
                                        bool is_backward,
                                        struct pyr_error *reterr)
{
    struct definition *own = &checker->schema;
    struct comparison comparison = {.region = &checker->scratch,
                                    .reader_name = is_backward ? "the new schema" : other_name,
                                    .writer_name = is_backward ? other_name : "the new schema"};

    if (!json_is(json_get(checker->job, is_backward ? "backward" : "forward"), JSON_TRUE)) {
        return PYR_OK;
    }
    comparison_run(&comparison, is_backward ? own : other, is_backward ? other : own);
    if (checker->scratch.has_failed) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "comparing the schema with %s needs too much memory", other_name);
    }
    for (size_t index = 0; index < comparison.message_count; index++) {
        put_message(checker, comparison.messages[index]);
    }
    return PYR_OK;
}

static enum pyr_err compare_with_version(struct checker *checker,
                                         const struct json_node *source,
                                         struct pyr_error *reterr)
{
    struct definition other = {.region = &checker->scratch,
                               .normalizes = true,
                               .is_compared = true};
    char name[32];
    char message[128];

    (void)snprintf(name, sizeof name, "version %" PRId64, json_get_int(source, "version", 0));
    region_clear(&checker->scratch);
    TRY_WRAP(parse_definition(checker, source, &other, reterr), reterr, "%s", name);
    if (other.layout.format != checker->schema.layout.format) {
        (void)snprintf(message, sizeof message,
                       "the new schema has the type %s, and %s has %s (SCHEMA_TYPE_CHANGED)",
                       schema_format_names[checker->schema.layout.format], name,
                       schema_format_names[other.layout.format]);
        put_message(checker, message);
        return PYR_OK;
    }
    TRY(compare_definitions(checker, &other, name, true, reterr));
    return compare_definitions(checker, &other, name, false, reterr);
}

static enum pyr_err compare_with_others(struct checker *checker, struct pyr_error *reterr)
{
    const struct json_node *others = json_get(checker->job, "others");
    struct definition *schema = &checker->schema;

    if (json_first(others) && schema->layout.format == SCHEMA_JSON) {
        *schema = (struct definition){.region = &checker->region,
                                      .normalizes = true,
                                      .is_compared = true};
        TRY(parse_definition(checker, json_get(checker->job, "schema"), schema, reterr));
    }
    outbuf_put_text(checker->out, ",\"messages\":[");
    JSON_FOREACH (other, others) {
        TRY(compare_with_version(checker, other, reterr));
    }
    outbuf_put_text(checker->out, "]}");
    return checker->out->has_failed ? definition_too_large(reterr) : PYR_OK;
}

static enum pyr_err run_check(struct checker *checker, struct bytes job, struct pyr_error *reterr)
{
    struct outbuf part = {.io = checker->options->io, .bytes_max = SCHEMA_TEXT_BYTES_MAX};

    TRY(json_tree_parse(job, &checker->region, &checker->job, reterr));
    checker->schema =
        (struct definition){.region = &checker->region,
                            .normalizes = json_is(json_get(checker->job, "normalize"), JSON_TRUE),
                            .was_text = json_is(json_get(checker->job, "was_text"), JSON_TRUE)};
    TRY(parse_definition(checker, json_get(checker->job, "schema"), &checker->schema, reterr));
    enum pyr_err err = put_compiled(checker, &part, reterr);
    outbuf_free(&part);
    return err == PYR_OK ? compare_with_others(checker, reterr) : err;
}

enum pyr_err schema_check(const struct check_options *options,
                          struct bytes job,
                          struct outbuf *out,
                          struct pyr_error *reterr)
{
    const struct region empty = {.io = options->io, .bytes_max = options->memory_bytes};
    struct checker checker = {.options = options, .out = out, .region = empty, .scratch = empty};
    enum pyr_err err = run_check(&checker, job, reterr);

    region_clear(&checker.scratch);
    region_clear(&checker.region);
    return err;
}
