/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of Avro's encoding. The expected bytes follow its specification.
 *
 * Covers schema/codec/avro_decode.c, schema/codec/avro_encode.c, schema/codec/json_tree.c,
 * schema/codec/layout.c, schema/codec/logical.c, schema/codec/outbuf.c, schema/parse/avro_parse.c
 * and schema/parse/check.c.
 */
#include "unit/schema/fixture.h"

#define RECORD(fields)      "{'type':'record','name':'R','fields':[" fields "]}"
#define LOGICAL(type, name) "{'type':'" type "','logicalType':'" name "'}"
#define DECIMAL             "{'type':'bytes','logicalType':'decimal','precision':30,'scale':2}"
#define LIST                RECORD("{'name':'next','type':['null','R'],'default':null}")

TEST(avro, encodes_each_type)
{
    static const struct sample samples[] = {
        {"'long'", "-9223372036854775808", "ffffffffffffffffff01", nullptr},
        {"'int'", "64", "8001", nullptr},
        {"'float'", "0.1", "cdcccc3d", nullptr},
        {"'double'", "'-Infinity'", "000000000000f0ff", nullptr},
        {"'string'", "'\\ud83d\\ude00\\n'", "0af09f98800a", "'\xf0\x9f\x98\x80\\n'"},
        {"'bytes'", "'AP8='", "0400ff", nullptr},
        {"{'type':'enum','name':'E','symbols':['A','B']}", "'B'", "02", nullptr},
        {"{'type':'array','items':'long'}", "[3,27]", "04063600", nullptr},
        {"{'type':'map','values':'boolean'}", "{'a':true}", "0202610100", nullptr},
        {"['null','string']", "'a'", "020261", nullptr},
        {"['float','long']", "16777217", "0282808010", nullptr},
        {"[{'type':'map','values':'int'}," RECORD("") "]", "{'R':{}}", "02", "{}"},
        {"['int','long']", "2147483648", "028080808010", nullptr},
        {RECORD("{'name':'a','type':'long'},{'name':'b','type':'string'}"), "{'b':'foo','a':27}",
         "3606666f6f", "{'a':27,'b':'foo'}"},
        {LIST, "{'next':{}}", "0200", "{'next':{'next':null}}"},
        {LOGICAL("int", "date"), "'1969-12-31'", "01", nullptr},
        {LOGICAL("int", "time-millis"), "'00:00:00.001'", "02", nullptr},
        {LOGICAL("long", "timestamp-micros"), "'1970-01-01T01:00:00+01:00'", "00",
         "'1970-01-01T00:00:00.000000Z'"},
        {DECIMAL, "-1.28", "0280", nullptr},
        {DECIMAL, "184467440737095516.16", "12010000000000000000", nullptr},
    };

    check_samples(SCHEMA_AVRO, samples, COUNT_OF(samples));
}

TEST(avro, refuses_values_that_would_change)
{
    static const struct sample samples[] = {
        {"'int'", "2147483648", nullptr, "integer"},
        {"'long'", "1.5", nullptr, "integer"},
        {DECIMAL, "0.001", nullptr, "digits"},
        {LOGICAL("int", "date"), "'2027-02-30'", nullptr, "2027-01-31"},
        {"{'type':'fixed','name':'F','size':3}", "'AP8='", nullptr, "3"},
        {RECORD("{'name':'a','type':'int'}"), "{'a':1,'typo':2}", nullptr, "typo"},
        {RECORD("{'name':'a','type':{'type':'array','items':'int'}}"), "{'a':[1,true]}", nullptr,
         "a[1]"},
    };

    check_samples(SCHEMA_AVRO, samples, COUNT_OF(samples));
}

TEST(avro, bounds_the_work_for_hostile_data) /* REG-4 */
{
    static const uint8_t many[] = {0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0};
    uint8_t deep[1000];
    struct codec_steps steps = codec_steps_for(sizeof deep);
    struct fixture fixture = fixture_open();

    CHECK_INT(fixture_compile(&fixture, SCHEMA_AVRO, "{'type':'array','items':'null'}"), PYR_OK);
    CHECK(codec_decode(&fixture.layout, (struct bytes){many, sizeof many}, &steps, &fixture.result,
                       nullptr) != PYR_OK);
    CHECK_INT(fixture_compile(&fixture, SCHEMA_AVRO, LIST), PYR_OK);
    memset(deep, 2, sizeof deep);
    CHECK_INT(codec_decode(&fixture.layout, (struct bytes){deep, sizeof deep}, &steps,
                           &fixture.result, &fixture.error),
              PYR_ERR_INVALID);
    CHECK(strstr(fixture.error.message, "nested"));
    for (size_t count = 0; count < fixture.stored.count; count++) {
        CHECK(layout_get((struct bytes){fixture.stored.data, count}, &fixture.region,
                         &fixture.layout, nullptr) != PYR_OK);
    }
    fixture_close(&fixture);
}

TEST(avro, refuses_invalid_schemas)
{
    static const char *const schemas[] = {
        "{",
        "'Missing'",
        "['int','int']",
        "[['int']]",
        "{'type':'record','name':'1R','fields':[]}",
        (RECORD("{'name':'a','type':'int'},{'name':'a','type':'int'}")),
        "{'type':'enum','name':'E','symbols':['A','A']}",
        "{'type':'fixed','name':'F','size':-1}"};
    struct fixture fixture = fixture_open();

    for (size_t index = 0; index < COUNT_OF(schemas); index++) {
        CHECK_TEXT(fixture_compile(&fixture, SCHEMA_AVRO, schemas[index]) == PYR_ERR_INVALID
                       ? ""
                       : schemas[index],
                   "");
    }
    fixture_close(&fixture);
}
