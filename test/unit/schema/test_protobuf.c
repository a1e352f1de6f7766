/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of Protobuf's encoding and its rules of compatibility.
 *
 * Covers schema/codec/protobuf_decode.c, schema/codec/protobuf_encode.c,
 * schema/parse/protobuf_compare.c and schema/parse/protobuf_parse.c.
 */
#include "unit/schema/fixture.h"

#define PROTO3(fields) "syntax='proto3'; message M {" fields "}"
#define PROTO2(fields) "syntax='proto2'; message M {" fields "}"
#define WELL_KNOWN(file, type)                                                                    \
    "syntax='proto3'; import 'google/protobuf/" file ".proto'; message M { google.protobuf." type \
    " a = 1; }"

/* The first byte is the position of the message in its schema. */
TEST(protobuf, encodes_each_type)
{
    static const struct sample samples[] = {
        {PROTO3("int32 a = 1;"), "{'a':150}", "00089601", nullptr},
        {PROTO3("int32 a = 1;"), "{'a':-2}", "0008feffffffffffffffff01", nullptr},
        {PROTO3("sint64 a = 1; string b = 2;"), "{'a':'-2'}", "000803", "{'a':-2,'b':''}"},
        {PROTO3("fixed64 a = 1;"), "{'a':18446744073709551615}", "0009ffffffffffffffff", nullptr},
        {PROTO3("repeated int32 a = 4;"), "{'a':[3,270]}", "002203038e02", nullptr},
        {PROTO2("repeated int32 a = 4;"), "{'a':[1,2]}", "0020012002", nullptr},
        {PROTO3("map<int32, string> a = 1;"), "{'a':{'7':'x'}}", "000a050807120178", nullptr},
        {PROTO3("enum E { A = 0; B = 1; } E a = 1;"), "{'a':'B'}", "000801", nullptr},
        {PROTO3("bytes first_name = 1;"), "{'firstName':'AP8='}", "000a0200ff",
         "{'first_name':'AP8='}"},
        {WELL_KNOWN("timestamp", "Timestamp"), "{'a':'1970-01-01T00:00:01Z'}", "000a020801",
         nullptr},
        {WELL_KNOWN("wrappers", "BoolValue"), "{'a':true}", "000a020801", nullptr},
        {PROTO3("uint32 a = 1;"), "{'a':-1}", nullptr, "a: "},
        {PROTO3("oneof o { int32 a = 1; int32 b = 2; }"), "{'a':1,'b':2}", nullptr, "only one of"},
        {PROTO2("required int32 tip = 1;"), "{}", nullptr, "tip"},
    };

    check_samples(SCHEMA_PROTOBUF, samples, COUNT_OF(samples));
}

/* The first is how Debezium declares a 16-bit column. */
TEST(protobuf, accepts_options_without_imports)
{
    static const struct sample samples[] = {
        {PROTO3("int32 a = 1 [(confluent.field_meta) = {params: [{key: 'connect.type', value: "
                "'int16'}]}];"),
         "{'a':1}", "000801", nullptr},
        {PROTO3("int32 a = 1 [debug_redact = true, retention = RETENTION_SOURCE];"), "{'a':1}",
         "000801", nullptr},
        {PROTO2("repeated int32 a = 1 [(one) = 1, packed = true, (two).x = 2];"), "{'a':[1]}",
         "000a0101", nullptr},
    };
    struct fixture fixture = fixture_open();

    check_samples(SCHEMA_PROTOBUF, samples, COUNT_OF(samples));
    CHECK_INT(fixture_compile(&fixture, SCHEMA_PROTOBUF, "edition = '2023'; message M {}"),
              PYR_ERR_INVALID);
    CHECK(strstr(fixture.error.message, "editions are not supported") != nullptr);
    fixture_close(&fixture);
}

TEST(compatibility, of_protobuf)
{
    static const struct verdict verdicts[] = {
        {PROTO3("int32 a = 1;"), PROTO3("uint64 b = 1; string c = 2;"), nullptr},
        {PROTO3("int32 a = 1;"), PROTO3(""), nullptr},
        {PROTO3("string a = 1;"), PROTO3("bytes a = 1;"), nullptr},
        {PROTO3("int32 tip = 1;"), PROTO3("sint32 tip = 1;"), "tip"},
        {PROTO3("float a = 1;"), PROTO3("double a = 1;"), "FIELD_SCALAR_KIND_CHANGED"},
        {PROTO3("bytes a = 1;"), PROTO3("M a = 1;"), "FIELD_KIND_CHANGED"},
        {PROTO3("message A {} message B {} A a = 1;"), PROTO3("message A {} message B {} B a = 1;"),
         "FIELD_NAMED_TYPE_CHANGED"},
        {PROTO3("message A {}"), PROTO3(""), "MESSAGE_REMOVED"},
        {PROTO3(""), "syntax='proto3'; package p; message M {}", "PACKAGE_CHANGED"},
        {PROTO2(""), PROTO2("required int32 a = 1;"), "REQUIRED_FIELD_ADDED"},
        {PROTO2("required int32 a = 1;"), PROTO2(""), "REQUIRED_FIELD_REMOVED"},
        {PROTO2("optional int32 a = 1;"), PROTO2("repeated int32 a = 1;"),
         "FIELD_NUMERIC_LABEL_CHANGED"},
        {PROTO3("int32 a = 1;"), PROTO3("oneof o { int32 a = 1; int32 b = 2; }"), nullptr},
        {PROTO3("int32 a = 1; int32 b = 2;"), PROTO3("oneof o { int32 a = 1; int32 b = 2; }"),
         "MULTIPLE_FIELDS_MOVED_TO_ONEOF"},
        {PROTO3("oneof o { int32 a = 1; int32 b = 2; }"), PROTO3("oneof o { int32 a = 1; }"),
         "ONEOF_FIELD_REMOVED"},
    };

    check_verdicts(SCHEMA_PROTOBUF, verdicts, COUNT_OF(verdicts));
}
