/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the framing and of the cache of layouts. Covers record/schema_id.c.
 */
#include "base/endian.h"
#include "schema/client/decoder.h"
#include "unit/schema/fixture.h"

enum { KNOWN_ID_MAX = 200 };

struct counting_source {
    struct fixture fixture;
    size_t fetch_count;
    enum pyr_err failure;
};

static enum pyr_err fetch_counted(void *ctx,
                                  const struct schema_query *query,
                                  int32_t *ret_id,
                                  struct outbuf *out,
                                  struct pyr_error *reterr)
{
    struct counting_source *source = ctx;

    source->fetch_count++;
    if (source->failure != PYR_OK || query->id.number > KNOWN_ID_MAX) {
        return err_set(reterr, source->failure != PYR_OK ? source->failure : PYR_ERR_NOT_FOUND,
                       "no");
    }
    *ret_id = query->id.number != 0 ? query->id.number : query->id.guid[0];
    outbuf_put(out, source->fixture.stored);
    return PYR_OK;
}

static struct decoder *open_decoder(struct counting_source *source)
{
    *source = (struct counting_source){.fixture = fixture_open()};
    CHECK_INT(fixture_compile(&source->fixture, SCHEMA_AVRO, "'int'"), PYR_OK);
    return decoder_create(source->fixture.region.io, (struct schema_source){fetch_counted, source},
                          1 << 20);
}

static bool decodes(struct decoder *decoder, uint32_t id)
{
    uint8_t field[] = {0, 0, 0, 0, 0, 2};

    put_be32(field + 1, id);
    const struct decoded *result = decoder_decode(
        decoder, FIELD_VALUE, (struct bytes){field, sizeof field}, (struct bytes){0});
    CHECK(result->is_decoded ? bytes_equal(result->data, bytes_of_text("1"))
                             : result->data.data == field);
    return result->is_decoded;
}

TEST(decoder, keeps_recent_layouts_and_reads_headers)
{
    static const uint8_t header[1 + SCHEMA_GUID_BYTES] = {1, 9};
    struct counting_source source;
    struct decoder *decoder = open_decoder(&source);

    for (uint32_t id = 2; id <= KNOWN_ID_MAX; id++) {
        CHECK(decodes(decoder, 1) && decodes(decoder, id));
    }
    CHECK_INT(source.fetch_count, KNOWN_ID_MAX);
    const struct decoded *result = decoder_decode(decoder, FIELD_KEY, bytes_of_text("\x04"),
                                                  (struct bytes){header, sizeof header});
    CHECK(result->id == 9 && bytes_equal(result->data, bytes_of_text("2")));
    CHECK_INT(decoder_decode(decoder, FIELD_KEY, bytes_of_text("plain text"), (struct bytes){0})
                  ->error.code,
              PYR_OK);
    decoder_destroy(decoder);
    fixture_close(&source.fixture);
}

TEST(schema_set, finds_a_schema_by_its_number_or_its_guid)
{
    struct schema_id ids[] = {{2, {6}}, {6, {2}}, {4, {4}}};
    struct schema_id by_guid[COUNT_OF(ids)];
    struct schema_set set = {ids, by_guid, COUNT_OF(ids)};

    schema_set_sort(&set);
    for (uint8_t id = 1; id <= 7; id++) {
        const uint8_t prefix[] = {0, 0, 0, 0, id};
        const uint8_t header[1 + SCHEMA_GUID_BYTES] = {1, id};
        CHECK_INT(schema_set_allows(&set, (struct bytes){prefix, sizeof prefix}, (struct bytes){0}),
                  id % 2 == 0);
        CHECK_INT(
            schema_set_allows(&set, bytes_of_text("x"), (struct bytes){header, sizeof header}),
            id % 2 == 0);
    }
}

static bool is_always_canceled(void *)
{
    return true;
}

TEST(decoder, bounds_the_work_of_many_hostile_values) /* REG-4 */
{
    static const uint8_t endless[] = {0, 0, 0, 0, 1, 0x80, 0xa8, 0xc3, 0x01, 0};
    static const uint8_t ordinary[] = {0, 0, 0, 0, 1, 6, 0};
    const struct bytes hostile = {endless, sizeof endless};
    const struct bytes none = {0};
    struct counting_source source;
    struct decoder *decoder = open_decoder(&source);

    CHECK_INT(fixture_compile(&source.fixture, SCHEMA_AVRO, "{'type':'array','items':'null'}"),
              PYR_OK);
    for (int count = 0; count < 200; count++) {
        CHECK_INT(decoder_decode(decoder, FIELD_VALUE, hostile, none)->error.code,
                  PYR_ERR_TOO_LARGE);
    }
    CHECK(decoder->work < 6 << 20);
    CHECK(decoder_decode(decoder, FIELD_VALUE, (struct bytes){ordinary, sizeof ordinary}, none)
              ->is_decoded);
    decoder->is_canceled = is_always_canceled;
    CHECK_INT(decoder_decode(decoder, FIELD_VALUE, hostile, none)->error.code, PYR_ERR_CLOSED);
    decoder_destroy(decoder);
    fixture_close(&source.fixture);
}

TEST(decoder, asks_rarely_about_binary_data_and_during_an_outage)
{
    struct counting_source source;
    struct decoder *decoder = open_decoder(&source);

    CHECK(decodes(decoder, 1));
    source.failure = PYR_ERR_TIMEOUT;
    CHECK(!decodes(decoder, 2) && !decodes(decoder, 3) && decodes(decoder, 1));
    CHECK_INT(source.fetch_count, 2);
    decoder_destroy(decoder);
    fixture_close(&source.fixture);

    decoder = open_decoder(&source);
    for (uint32_t id = 1000; id < 11000; id++) {
        CHECK(!decodes(decoder, id));
    }
    CHECK(source.fetch_count < 1000);
    decoder_destroy(decoder);
    fixture_close(&source.fixture);
}
