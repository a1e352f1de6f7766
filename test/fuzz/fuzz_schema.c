/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parsers and comparisons of schemas, the codecs (REG-4), and Arrow's columns.
 *
 * The first byte selects the format. The lines that follow are a schema, another schema, and JSON.
 * The rest is data. If the first byte has its high bit set, the first line is a stored layout,
 * which a worker that was taken over could have written.
 *
 * A schema must be able to read its own data, and what it prints must compile to the same text.
 */
#include "arrow/export.h"
#include "arrow/learner.h"
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"
#include "schema/codec/codec.h"
#include "schema/parse/check.h"
#include "sim/io/io.h"

#pragma weak pyr_protobuf_compile

enum { MEMORY_BYTES = 8 << 20, OUTPUT_BYTES = 256 << 10 };

static void put_fuzzed(struct outbuf *job, enum schema_format format, struct bytes text)
{
    outbuf_format(
        job, "{\"schemaType\":\"%s\",\"documents\":[{\"schema\":", schema_format_names[format]);
    outbuf_put_string(job, text);
    outbuf_put_text(job, "}]}");
}

/* The bit of a mode that sets `was_text` in the job. The input's own modes never have it. */
enum { MODE_WAS_TEXT = 0x80 };

/* Return the result of a job, which is in @region, or NULL. */
static struct json_node *check_pair(struct region *region,
                                    uint8_t mode,
                                    struct bytes first,
                                    struct bytes second)
{
    const struct check_options options = {region->io, MEMORY_BYTES, pyr_protobuf_compile};
    enum schema_format format = (enum schema_format)(mode % 4 % SCHEMA_FORMAT_COUNT);
    struct outbuf job = {.io = region->io, .bytes_max = MEMORY_BYTES};
    struct outbuf out = job;
    struct pyr_error error = {.code = PYR_OK};
    struct json_node *result = nullptr;

    outbuf_format(
        &job, "{\"backward\":true,\"forward\":true,\"normalize\":%s,\"was_text\":%s,\"schema\":",
        mode & 4 ? "true" : "false", mode & MODE_WAS_TEXT ? "true" : "false");
    put_fuzzed(&job, format, first);
    outbuf_put_text(&job, ",\"others\":[");
    if (second.count > 0) {
        put_fuzzed(&job, format, second);
    }
    outbuf_put_text(&job, "]}");
    enum pyr_err err = schema_check(&options, outbuf_bytes(&job), &out, &error);
    fuzz_check_error(err, &error);
    if (err == PYR_OK) {
        err = json_tree_parse(region_copy(region, outbuf_bytes(&out)), region, &result, nullptr);
        ASSERT(err == PYR_OK || region->has_failed);
    }
    outbuf_free(&out);
    outbuf_free(&job);
    return err == PYR_OK ? result : nullptr;
}

static void build_rows(const struct layout *layout,
                       const struct columns *columns,
                       struct bytes data)
{
    struct arrow_builder builder;
    struct ArrowArray batch;
    struct pyr_error error = {.code = PYR_OK};

    ASSERT(arrow_builder_init(&builder, columns->region.io, columns, nullptr) == PYR_OK);
    for (int row = 0; row < 3; row++) {
        arrow_builder_add_row(&builder);
        enum pyr_err err = codec_read(layout, data, &(struct codec_steps){CODEC_STEPS_BASE},
                                      arrow_builder_sink(&builder, columns->first), &error);
        fuzz_check_error(err, &error);
        ASSERT(!strstr(error.message, "has no column"));
        if (err != PYR_OK || row == 1) {
            ASSERT(arrow_builder_clear_row(&builder, nullptr) == PYR_OK);
        }
    }
    ASSERT(export_batch(&builder, &batch, nullptr) == PYR_OK);
    batch.release(&batch);
    arrow_builder_free(&builder);
}

/* Find the columns for all types of @layout and for the valid @data, and fill them. */
static void try_arrow(const struct layout *layout, struct io *io, struct bytes data)
{
    struct columns columns = {.region = {.io = io, .bytes_max = MEMORY_BYTES}};
    struct column *value = columns_add(&columns, "value", (struct column_type){0});
    bool is_avro = layout->format == SCHEMA_AVRO;
    struct learner learner;
    ASSERT(value);

    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; err == PYR_OK && index < (is_avro ? 1 : layout->root->member_count);
         index++) {
        err = columns_add_type(&columns, value,
                               is_avro ? layout->root : layout->root->members[index].type, nullptr);
    }
    learner_init(&learner, &columns, value);
    ASSERT(codec_read(layout, data, &(struct codec_steps){CODEC_STEPS_BASE}, &learner.sink,
                      nullptr) == PYR_OK);
    if (err == PYR_OK && columns_freeze(&columns, value, nullptr) == PYR_OK) {
        build_rows(layout, &columns, data);
    }
    region_clear(&columns.region);
}

/* Decode @data, and check that the result is JSON. */
static void try_decoding(const struct layout *layout,
                         struct region *region,
                         struct bytes data,
                         bool is_trusted)
{
    struct outbuf out = {.io = region->io, .bytes_max = OUTPUT_BYTES};
    struct pyr_error error = {.code = PYR_OK};
    struct json_node *tree = nullptr;
    enum pyr_err err =
        codec_decode(layout, data, &(struct codec_steps){CODEC_STEPS_BASE}, &out, &error);

    fuzz_check_error(err, &error);
    if (err == PYR_OK && layout->format != SCHEMA_JSON) {
        try_arrow(layout, region->io, data);
        err = json_tree_parse(outbuf_bytes(&out), region, &tree, &error);
        ASSERT(err == PYR_OK || !is_trusted || region->has_failed ||
               strstr(error.message, "nested"));
    }
    outbuf_free(&out);
}

static void try_layout(struct region *region,
                       struct bytes stored,
                       struct bytes rest,
                       bool is_trusted)
{
    const struct bytes json = fuzz_take_until(&rest, '\n');
    struct outbuf encoded = {.io = region->io, .bytes_max = OUTPUT_BYTES};
    struct pyr_error error = {.code = PYR_OK};
    struct layout layout;

    if (layout_get(stored, region, &layout, nullptr) != PYR_OK) {
        ASSERT(!is_trusted || region->has_failed);
        return;
    }
    enum pyr_err err = codec_encode(&layout, bytes_of_text(""), json,
                                    &(struct codec_steps){CODEC_STEPS_BASE}, &encoded, &error);
    fuzz_check_error(err, &error);
    try_decoding(&layout, region, outbuf_bytes(&encoded), is_trusted);
    try_decoding(&layout, region, rest, is_trusted);
    outbuf_free(&encoded);
}

static void try_schemas(struct region *region,
                        uint8_t mode,
                        struct bytes schema,
                        struct bytes other,
                        struct bytes rest)
{
    const struct json_node *result = check_pair(region, mode, schema, other);
    const struct bytes printed = json_text(json_get(result, "schema"));
    struct outbuf stored = {.io = region->io, .bytes_max = MEMORY_BYTES};

    if (!result) {
        return;
    }
    const struct json_node *again = check_pair(region, mode, printed, schema);
    ASSERT(region->has_failed || (again && !json_first(json_get(again, "messages"))));
    ASSERT(region->has_failed || bytes_equal(json_text(json_get(again, "schema")), printed));

    /* A newer version compiles the descriptor or the printed text, and must get the same types. */
    const struct json_node *descriptor = json_get(result, "descriptor");
    if (descriptor) {
        uint8_t was_text = json_get(result, "was_descriptor") ? 0 : MODE_WAS_TEXT;
        again = check_pair(region, mode | was_text, json_text(descriptor), (struct bytes){0});
    }
    ASSERT(region->has_failed || bytes_equal(json_text(json_get(again, "layout")),
                                             json_text(json_get(result, "layout"))));
    ASSERT(outbuf_decode_base64(&stored, json_text(json_get(result, "layout"))));
    try_layout(region, outbuf_bytes(&stored), rest, true);
    outbuf_free(&stored);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static struct io *io;
    if (!io) {
        io = sim_io(sim_create(&(struct sim_options){.disk = sim_disk_create()}));
    }
    if (count == 0) {
        return 0;
    }
    struct region region = {.io = io, .bytes_max = 4 * (size_t)MEMORY_BYTES};
    struct bytes rest = {data + 1, count - 1};
    const struct bytes first = fuzz_take_until(&rest, '\n');
    const struct bytes second = fuzz_take_until(&rest, '\n');

    if (data[0] & 0x80) {
        try_layout(&region, first, rest, false);
    } else {
        try_schemas(&region, data[0], first, second, rest);
    }
    region_clear(&region);
    return 0;
}
