/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the JSON writer.
 */
#include <math.h>

#include "base/json.h"
#include "lib/case.h"

static void write_nested(struct json *json)
{
    json_begin_object(json, nullptr);
    json_begin_array(json, "a");
    json_end(json);
    json_begin_array(json, "b");
    json_put_int(json, nullptr, -1);
    json_begin_object(json, nullptr);
    json_put_bool(json, "c", true);
    json_put_uint(json, "d", 2);
    json_finish(json);
}

TEST(json, writes_commas_brackets_and_indentation)
{
    char buffer[256];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json json = json_to_strbuf(&text);

    write_nested(&json);
    json.indented_levels = 2;
    write_nested(&json);

    CHECK_TEXT(buffer,
               "{\"a\":[],\"b\":[-1,{\"c\":true,\"d\":2}]}\n"
               "{\n  \"a\": [],\n  \"b\": [\n    -1,\n    {\"c\": true, \"d\": 2}\n  ]\n}\n");
}

TEST(json, writes_null_for_unknown_values)
{
    char buffer[64];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json json = json_to_strbuf(&text);

    json_begin_array(&json, nullptr);
    json_put_known(&json, nullptr, false, 0);
    json_put_text(&json, nullptr, nullptr);
    json_put_double(&json, nullptr, (double)NAN, 1);
    json_put_double(&json, nullptr, 0.5, 2);
    json_end(&json);

    CHECK_TEXT(buffer, "[null,null,null,0.50]");
}

TEST(json, escapes_keys_and_strings_and_encodes_binary_data)
{
    char buffer[256];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);
    struct json json = json_to_strbuf(&text);

    json_begin_object(&json, nullptr);
    json_put_format(&json, "\"", "x\n%s\xff", "\xc3\xa9");
    json_put_bytes(&json, "k", bytes_of_text("\xffxyz"));
    json_put_portable(&json, "v", (struct bytes){(const uint8_t *)"a", 2});
    json_end(&json);

    CHECK_TEXT(buffer,
               "{\"\\\"\":\"x\\n\xc3\xa9\\ufffd\",\"k\":\"/3h5eg==\",\"k_encoding\":\"base64\","
               "\"v\":\"YQA=\",\"v_encoding\":\"base64\"}");
}

TEST(json, keeps_invalid_utf8_on_request)
{
    char buffer[16];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    json_put_text(&(struct json){.text = &text, .keeps_bytes = true}, nullptr, "\xff\n");

    CHECK_TEXT(buffer, "\"\xff\\n\"");
}
