/* SPDX-License-Identifier: Apache-2.0 */
#include "unit/schema/fixture.h"

#pragma weak pyr_protobuf_compile

enum { FIXTURE_BYTES_MAX = 64 << 20 };

struct fixture fixture_open(void)
{
    struct io *io = case_io();

    return (struct fixture){.region = {.io = io, .bytes_max = FIXTURE_BYTES_MAX},
                            .result = {.io = io, .bytes_max = 1 << 20}};
}

void fixture_close(struct fixture *fixture)
{
    region_clear(&fixture->region);
    outbuf_free(&fixture->result);
    io_destroy(fixture->region.io);
}

static const char *with_quotes(struct fixture *fixture, struct bytes text)
{
    char *copy = region_alloc(&fixture->region, text.count + 1, 1);
    ASSERT(copy);

    for (size_t at = 0; at < text.count; at++) {
        copy[at] = (char)(text.data[at] == '\'' ? '"' : text.data[at]);
    }
    return copy;
}

static void put_schema(struct fixture *fixture,
                       struct outbuf *job,
                       enum schema_format format,
                       const char *schema)
{
    outbuf_format(job, "{\"version\":1,\"schemaType\":\"%s\",\"documents\":[{\"schema\":",
                  schema_format_names[format]);
    outbuf_put_string(job, bytes_of_text(with_quotes(fixture, bytes_of_text(schema))));
    outbuf_put_text(job, "}]}");
}

/* Compile @schema and compare it with @writer, unless that is NULL. Return the result or NULL. */
static struct json_node *run_job(struct fixture *fixture,
                                 enum schema_format format,
                                 const char *schema,
                                 const char *writer)
{
    const struct check_options options = {fixture->region.io, FIXTURE_BYTES_MAX,
                                          pyr_protobuf_compile};
    struct outbuf job = {.io = options.io, .bytes_max = FIXTURE_BYTES_MAX};
    struct json_node *result = nullptr;

    outbuf_put_text(&job, "{\"backward\":true,\"schema\":");
    put_schema(fixture, &job, format, schema);
    outbuf_put_text(&job, ",\"others\":[");
    if (writer) {
        put_schema(fixture, &job, format, writer);
    }
    outbuf_put_text(&job, "]}");
    outbuf_clear(&fixture->result);
    fixture->error.code =
        schema_check(&options, outbuf_bytes(&job), &fixture->result, &fixture->error);
    outbuf_free(&job);
    if (fixture->error.code == PYR_OK) {
        CHECK_INT(json_tree_parse(region_copy(&fixture->region, outbuf_bytes(&fixture->result)),
                                  &fixture->region, &result, nullptr),
                  PYR_OK);
    }
    return result;
}

enum pyr_err fixture_compile(struct fixture *fixture, enum schema_format format, const char *schema)
{
    const struct json_node *result = run_job(fixture, format, schema, nullptr);

    if (!result) {
        return fixture->error.code;
    }
    outbuf_clear(&fixture->result);
    CHECK(outbuf_decode_base64(&fixture->result, json_text(json_get(result, "layout"))));
    fixture->stored = region_copy(&fixture->region, outbuf_bytes(&fixture->result));
    return layout_get(fixture->stored, &fixture->region, &fixture->layout, &fixture->error);
}

void check_verdicts(enum schema_format format, const struct verdict *verdicts, size_t count)
{
    struct fixture fixture = fixture_open();
    size_t wrong_count = 0;

    for (const struct verdict *one = verdicts; one < verdicts + count; one++) {
        const struct json_node *result = run_job(&fixture, format, one->reader, one->writer);
        const struct bytes first = json_text(json_first(json_get(result, "messages")));
        const char *message = !result ? fixture.error.message : with_quotes(&fixture, first);
        if (!result || (one->problem ? !strstr(message, one->problem) : first.count > 0)) {
            print_message("# %s -> %s: '%s'\n", one->writer, one->reader, message);
            wrong_count++;
        }
    }
    fixture_close(&fixture);
    CHECK_INT(wrong_count, 0);
}

static const char *decoded_text(struct fixture *fixture, struct bytes data)
{
    outbuf_clear(&fixture->result);
    if (codec_decode(&fixture->layout, data, &(struct codec_steps){CODEC_STEPS_BASE},
                     &fixture->result, &fixture->error) != PYR_OK) {
        return fixture->error.message;
    }
    return with_quotes(fixture, outbuf_bytes(&fixture->result));
}

static void check_sample(struct fixture *fixture, const struct sample *sample)
{
    const char *expected =
        with_quotes(fixture, bytes_of_text(sample->decoded ? sample->decoded : sample->json));
    char data[512];
    struct strbuf hex = strbuf_of(data, sizeof data);

    outbuf_clear(&fixture->result);
    enum pyr_err err =
        codec_encode(&fixture->layout, bytes_of_text(""),
                     bytes_of_text(with_quotes(fixture, bytes_of_text(sample->json))),
                     &(struct codec_steps){CODEC_STEPS_BASE}, &fixture->result, &fixture->error);
    if (!sample->hex) {
        CHECK_INT(err, PYR_ERR_INVALID);
        CHECK_TEXT(strstr(fixture->error.message, sample->decoded) ? sample->decoded
                                                                   : fixture->error.message,
                   sample->decoded);
        return;
    }
    CHECK_TEXT(err == PYR_OK ? "" : fixture->error.message, "");
    const struct bytes encoded = region_copy(&fixture->region, outbuf_bytes(&fixture->result));
    for (size_t at = 0; at < encoded.count; at++) {
        strbuf_format(&hex, "%02x", encoded.data[at]);
        CHECK(at == 0 ||
              strcmp(decoded_text(fixture, (struct bytes){encoded.data, at}), expected) != 0);
    }
    CHECK_TEXT(data, sample->hex);
    CHECK_TEXT(decoded_text(fixture, encoded), expected);
}

void check_samples(enum schema_format format, const struct sample *samples, size_t count)
{
    struct fixture fixture = fixture_open();

    for (const struct sample *sample = samples; sample < samples + count; sample++) {
        CHECK_TEXT(fixture_compile(&fixture, format, sample->schema) == PYR_OK
                       ? ""
                       : fixture.error.message,
                   "");
        check_sample(&fixture, sample);
    }
    fixture_close(&fixture);
}
