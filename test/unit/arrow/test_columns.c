/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the columns and batches for Avro layouts, and for JSON in an embedded table (ARW-1, ARW-2).
 *
 * Covers arrow/builder.c, arrow/cell.c, arrow/columns.c, arrow/export.c, arrow/learner.c,
 * arrow/open.c, arrow/prepare.c, arrow/reader.c, arrow/scan.c and schema/codec/sink.c.
 * test/interop/arrow_readers.py reads topics with Arrow's own libraries, and covers arrow/source.c.
 */
#include "pyralog.h"

#include "arrow/cell.h"
#include "arrow/export.h"
#include "unit/schema/fixture.h"

enum { SHOWN_COLUMNS_MAX = 64, SHOWN_BYTES_MAX = 2048 };

static bool has_bit(const void *bits, int64_t index)
{
    return ((const uint8_t *)bits)[index / 8] >> (index % 8) & 1;
}

/* A list or a map shows its length, a struct a plus, and a decimal its low 64 bits. */
static void show_cell(struct strbuf *text, const char *format, const void **buffers, int64_t row)
{
    const int32_t *narrow = strcmp(format, "+s") == 0 ? nullptr : buffers[1];

    if (buffers[0] && !has_bit(buffers[0], row)) {
        strbuf_put(text, "-");
    } else if (!narrow) {
        strbuf_put(text, "+");
    } else if (format[0] == '+') {
        strbuf_format(text, "%d", narrow[row + 1] - narrow[row]);
    } else if (format[0] == 'u' || format[0] == 'z') {
        strbuf_put_bytes(text, (struct bytes){(const uint8_t *)buffers[2] + narrow[row],
                                              (size_t)(narrow[row + 1] - narrow[row])});
    } else if (format[0] == 'b') {
        strbuf_format(text, "%d", has_bit(buffers[1], row));
    } else if (format[0] == 'i' || strcmp(format, "tdD") == 0) {
        strbuf_format(text, "%d", narrow[row]);
    } else if (format[0] == 'g') {
        strbuf_format(text, "%g", ((const double *)buffers[1])[row]);
    } else if (format[0] == 'd') {
        strbuf_format(text, "%lld", (long long)((const arrow_i128 *)buffers[1])[row]);
    } else {
        strbuf_format(text, "%lld", (long long)((const int64_t *)buffers[1])[row]);
    }
}

static void show_column(struct strbuf *text,
                        const struct ArrowSchema *schema,
                        const struct ArrowArray *array)
{
    strbuf_format(text, "%s%s/%s=", text->count > 0 ? " " : "", schema->name, schema->format);
    for (int64_t row = 0; row < array->length; row++) {
        strbuf_put(text, row > 0 ? "," : "");
        show_cell(text, schema->format, array->buffers, row);
    }
}

/* Check @batch, whose columns are shown level by level as NAME/FORMAT=CELL,CELL. Release both. */
static void check_batch(struct ArrowSchema *schema, struct ArrowArray *batch, const char *expected)
{
    const struct ArrowSchema *schemas[SHOWN_COLUMNS_MAX] = {schema};
    const struct ArrowArray *arrays[SHOWN_COLUMNS_MAX] = {batch};
    char data[SHOWN_BYTES_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);
    size_t count = 1;

    for (size_t index = 0; index < count; index++) {
        for (int64_t child = 0; child < schemas[index]->n_children; child++) {
            schemas[count] = schemas[index]->children[child];
            arrays[count] = arrays[index]->children[child];
            show_column(&text, schemas[count], arrays[count]);
            count++;
        }
    }
    struct ArrowArray moved = *batch->children[0]; /* A child may outlive its parent. */
    batch->children[0]->release = nullptr;
    batch->release(batch);
    moved.release(&moved);
    schema->release(schema);
    CHECK_TEXT(data, expected);
}

/* -- Layouts -- */

/* A version of a schema, and one of its records. */
struct version {
    const char *fields;
    const char *json;
    const char *problem; /* A part of the error if the record does not fit; otherwise NULL. */
};

static void compile_version(struct fixture *fixture, const struct version *version)
{
    char data[SHOWN_BYTES_MAX];
    struct strbuf text = strbuf_of(data, sizeof data);

    strbuf_format(&text, "{'type':'record','name':'R','fields':[%s]}", version->fields);
    CHECK_INT(fixture_compile(fixture, SCHEMA_AVRO, data), PYR_OK);
}

static void build_row(struct fixture *fixture,
                      const struct version *version,
                      struct arrow_builder *builder)
{
    struct codec_steps steps = {CODEC_STEPS_BASE};

    compile_version(fixture, version);
    outbuf_clear(&fixture->result);
    CHECK_INT(codec_encode(&fixture->layout, (struct bytes){0}, bytes_of_text(version->json),
                           &steps, &fixture->result, nullptr),
              PYR_OK);
    arrow_builder_add_row(builder);
    enum pyr_err err =
        codec_read(&fixture->layout, outbuf_bytes(&fixture->result), &steps,
                   arrow_builder_sink(builder, builder->columns->first), &fixture->error);
    CHECK_INT(err, version->problem ? PYR_ERR_INVALID : PYR_OK);
    if (version->problem) {
        CHECK(strstr(fixture->error.message, version->problem));
        CHECK_INT(arrow_builder_clear_row(builder, nullptr), PYR_OK);
    }
}

static void check_versions(const struct version *versions, size_t count, const char *expected)
{
    struct fixture fixture = fixture_open();
    struct columns columns = {.region = {.io = fixture.region.io, .bytes_max = MIB}};
    struct column *value = columns_add(&columns, "value", (struct column_type){0});
    struct arrow_builder builder;
    struct ArrowSchema schema;
    struct ArrowArray batch;

    for (size_t index = 0; index < count; index++) {
        compile_version(&fixture, &versions[index]);
        CHECK_INT(columns_add_type(&columns, value, fixture.layout.root, nullptr), PYR_OK);
    }
    CHECK_INT(columns_freeze(&columns, value, nullptr), PYR_OK);
    CHECK_INT(arrow_builder_init(&builder, fixture.region.io, &columns, nullptr), PYR_OK);
    for (size_t index = 0; index < count; index++) {
        build_row(&fixture, &versions[index], &builder);
    }
    CHECK_INT(export_schema(&columns, &schema, nullptr), PYR_OK);
    CHECK_INT(export_batch(&builder, &batch, nullptr), PYR_OK);
    arrow_builder_free(&builder);
    region_clear(&columns.region);
    fixture_close(&fixture);
    check_batch(&schema, &batch, expected);
}

#define FIELD(name, type) "{'name':'" name "','type':" type "}"
#define TIME(name)        "{'type':'long','logicalType':'" name "'}"
#define DECIMAL(precision, scale) \
    "{'type':'bytes','logicalType':'decimal','precision':" #precision ",'scale':" #scale "}"
#define LINES "{'type':'array','items':{'type':'map','values':'string'}}"

TEST(arrow_columns, hold_all_versions_of_a_schema)
{
    static const struct version versions[] = {
        {FIELD("n", "'int'") "," FIELD("d", DECIMAL(5, 1)) "," FIELD("x", "'long'"),
         "{\"n\":1,\"d\":-9999.9,\"x\":7}", nullptr},
        {FIELD("x", "'string'") "," FIELD("d", DECIMAL(4, 3)) "," FIELD("n", "'long'"),
         "{\"n\":5000000000,\"d\":0.001,\"x\":\"7\"}", nullptr},
        {FIELD("u", "['null','boolean','string']") "," FIELD("r", "['null','R']"),
         "{\"u\":true,\"r\":{\"u\":\"a\",\"r\":null}}", nullptr}};

    check_versions(versions, COUNT_OF(versions),
                   "n/l=1,5000000000,- d/d:7,3=-9999900,1,- x/u=7,\"7\",- u/+s=-,-,+ "
                   "r/u=-,-,{\"u\":\"a\",\"r\":null} boolean/b=-,-,1 string/u=-,-,-");
}

/* A row that fails late must leave nothing behind in the lists before that field. */
TEST(arrow_columns, refuse_a_value_that_would_change)
{
    static const struct version versions[] = {
        {FIELD("l", LINES) "," FIELD("n", "'long'"), "{\"l\":[{\"a\":\"b\"}],\"n\":3}", nullptr},
        {FIELD("l", LINES) "," FIELD("n", "'long'"),
         "{\"l\":[{\"c\":\"d\"},{}],\"n\":9007199254740993}", "'n', whose type is double"},
        {FIELD("t", TIME("timestamp-millis")), "{\"t\":\"9999-01-01T00:00:00Z\"}", "nanoseconds"},
        {FIELD("t", TIME("timestamp-millis")), "{\"t\":\"1969-12-31T23:59:59.999Z\"}", nullptr},
        {FIELD("t", TIME("timestamp-nanos")) "," FIELD("n", "'double'") "," FIELD("l", LINES),
         "{\"t\":5,\"n\":0.5,\"l\":[{\"e\":\"f\"}]}", nullptr}};

    check_versions(versions, COUNT_OF(versions),
                   "l/+l=1,-,-,-,1 n/g=3,-,-,-,0.5 t/tsn:UTC=-,-,-,-1000000,5 item/+m=1,1 "
                   "entries/+s=+,+ key/u=a,e value/u=b,f");
}

TEST(arrow_cell, rescales_a_decimal_only_if_that_is_exact)
{
    static const uint8_t unscaled[] = {0xff, 0xff, 0x06}; /* -250 */
    static const uint8_t huge[20] = {0x01};
    const struct column_type type = {.kind = COLUMN_DECIMAL, .scale = 1, .digits = 3};
    struct event event = {.kind = EVENT_DECIMAL, .bytes = {unscaled, sizeof unscaled}};
    struct cell cell;

    for (event.integer = -2; event.integer < 5; event.integer++) {
        bool fits = event.integer >= 0 && event.integer <= 2;
        CHECK_INT(cell_convert(&type, &event, &cell), fits);
        CHECK(!fits || cell.as.decimal * logical_power_of_ten((uint32_t)event.integer) == -2500);
    }
    event.bytes = (struct bytes){huge, sizeof huge};
    CHECK(!cell_convert(&type, &event, &cell));
}

/* -- Tables -- */

/* Read a table with the @values, which end with NULL. Check the first batch, or else the error. */
static void check_table(const char *const *values, bool keeps_errors, const char *expected)
{
    struct pyr_store *store = nullptr;
    struct pyr_kv *kv = nullptr;
    struct pyr_arrow *arrow = nullptr;
    struct pyr_arrow_reader *reader = nullptr;
    struct pyr_kv_options kv_options = {0};
    struct pyr_arrow_options options = {0};
    struct pyr_error error;
    struct ArrowSchema schema;
    struct ArrowArray batch;

    kv_options.sync = PYR_SYNC_OS;
    kv_options.is_ordered = true;
    options.keeps_errors = keeps_errors;
    CHECK_INT(pyr_store_open(case_dir(), nullptr, &store, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_open(store, "t", &kv_options, &kv, nullptr), PYR_OK);
    for (char key = 'a'; *values; key++, values++) {
        CHECK_INT(pyr_kv_put(kv, &key, 1, *values, strlen(*values), nullptr), PYR_OK);
    }
    CHECK_INT(pyr_arrow_open_table(kv, "t", nullptr, &options, &arrow, nullptr), PYR_OK);
    CHECK_INT(pyr_arrow_reader_open(arrow, &reader, nullptr), PYR_ERR_INVALID);
    for (bool is_done = false; !is_done;) {
        CHECK_INT(pyr_arrow_prepare(arrow, &is_done, nullptr), PYR_OK);
    }
    CHECK_INT(pyr_arrow_reader_open(arrow, &reader, nullptr), PYR_OK);
    enum pyr_err err = pyr_arrow_reader_next(reader, &batch, &error);
    if (err == PYR_OK) {
        CHECK_INT(pyr_arrow_schema(arrow, &schema, nullptr), PYR_OK);
        check_batch(&schema, &batch, expected);
    } else {
        CHECK_TEXT(error.message, expected);
    }
    CHECK_INT(pyr_arrow_reader_next(reader, &batch, nullptr), err); /* No record is skipped. */
    CHECK(err != PYR_OK || !batch.release);
    pyr_arrow_reader_close(reader);
    CHECK_INT(pyr_arrow_close(arrow, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_close(kv, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);
}

TEST(arrow_table, has_a_column_for_each_field_of_its_json)
{
    check_table((const char *[]){"{\"n\":1,\"big\":9007199254740993,\"_KEY\":{},\"o\":{\"a\":1}}",
                                 " {\"big\":0.5,\"n\":0.5,\"o\":[{\"\\n\":2}],\"l\":[null,true]}",
                                 nullptr},
                false,
                "_version/l=0,1 __key/z=a,b _type/u=JSON,JSON n/g=1,0.5 big/u=9007199254740993,0.5 "
                "_KEY/u={},- o/u={\"a\":1},[{\"\\n\":2}] l/+l=-,2 item/b=-,1");
}

TEST(arrow_table, fails_at_a_bad_value)
{
    check_table((const char *[]){"{\"n\":1}", "{\"n\":", "{\"n\":2}", nullptr}, false,
                "table 't', key 'b': cannot read the value: malformed JSON at byte 6");
}

TEST(arrow_table, keeps_a_bad_value_on_request)
{
    check_table((const char *[]){"{\"n\":1,\"n\":2}", "{\"n\":3}", nullptr}, true,
                "_version/l=0,1 _key/z=a,b _type/u=-,JSON "
                "_error/u=cannot read the value: the field 'n' occurs twice,- "
                "_raw_value/z={\"n\":1,\"n\":2},- n/l=-,3");
}
