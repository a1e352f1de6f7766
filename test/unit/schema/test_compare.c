/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the rules of compatibility for Avro and JSON Schema.
 *
 * Covers schema/parse/avro_compare.c, schema/parse/json_schema_compare.c and
 * schema/parse/json_schema_parse.c.
 */
#include "unit/schema/fixture.h"

#define RECORD(fields)   "{'type':'record','name':'R','fields':[" fields "]}"
#define ENUM(rest)       "{'type':'enum','name':'E','symbols':" rest "}"
#define OPEN(properties) "{'type':'object','properties':{" properties "}}"
#define CLOSED(properties) \
    "{'type':'object','additionalProperties':false,'properties':{" properties "}}"
#define NUMBER(rest) "{'type':'number'," rest "}"
#define TREE(type)                                                              \
    "{'type':'object','properties':{'child':{'$ref':'#'},'n':{'$ref':'#/$defs/" \
    "n'}},'$defs':{'n':{'type':'" type "'}}}"
#define DYNAMIC(type) \
    "{'items':{'$dynamicRef':'#n'},'$defs':{'n':{'$dynamicAnchor':'n','type':'" type "'}}}"
#define BESIDE(draft, type, rest)                \
    "{'$schema':'https://json-schema.org/" draft \
    "/schema','$ref':'#/$defs/n','$defs':{'n':{'type':'" type "'}}," rest "}"

TEST(compatibility, of_avro)
{
    static const struct verdict verdicts[] = {
        {"'int'", "'double'", nullptr},
        {"'long'", "'int'", "TYPE_MISMATCH"},
        {"'string'", "'bytes'", nullptr},
        {"'int'", "['null','long']", nullptr},
        {"['null','int']", "'int'", "null"},
        {RECORD("{'name':'a','type':'int'}"), RECORD(""), nullptr},
        {RECORD(""), RECORD("{'name':'tip','type':'int'}"), "tip"},
        {RECORD(""), RECORD("{'name':'a','type':'int','default':0}"), nullptr},
        {RECORD("{'name':'a','type':'int'}"), RECORD("{'name':'b','aliases':['a'],'type':'int'}"),
         nullptr},
        {RECORD(""), "{'type':'record','name':'S','fields':[]}", "NAME_MISMATCH"},
        {RECORD("{'name':'a','type':['int','R']}"), RECORD("{'name':'a','type':['R','long']}"),
         nullptr},
        {ENUM("['A','B']"), ENUM("['A']"), "MISSING_ENUM_SYMBOLS"},
        {ENUM("['A','B']"), ENUM("['A'],'default':'A'"), nullptr},
        {"{'type':'fixed','name':'F','size':1}", "{'type':'fixed','name':'F','size':2}",
         "FIXED_SIZE_MISMATCH"},
    };

    check_verdicts(SCHEMA_AVRO, verdicts, COUNT_OF(verdicts));
}

TEST(compatibility, of_json_schema)
{
    static const struct verdict verdicts[] = {
        {"{'type':'integer','title':'a'}", "{'type':'number','title':'b'}", nullptr},
        {"{'type':'number'}", "{'type':'integer'}", "TYPE_NARROWED"},
        {"{'type':'string'}", "{'type':['string','null']}", nullptr},
        {"{'type':['string','null']}", "{'type':'string'}", ""},
        {"{'type':'string'}", "{}", nullptr},
        {NUMBER("'maximum':5"), NUMBER("'maximum':6"), nullptr},
        {NUMBER("'maximum':5"), NUMBER("'maximum':4"), "maximum"},
        {NUMBER("'multipleOf':6"), NUMBER("'multipleOf':3"), nullptr},
        {NUMBER("'multipleOf':3"), NUMBER("'multipleOf':6"), "multipleOf"},
        {"{'type':'string','pattern':'a'}", "{'type':'string'}", nullptr},
        {"{'type':'string'}", "{'type':'string','minLength':1}", "minLength"},
        {"{'enum':[1,'a']}", "{'enum':['a',2,1]}", nullptr},
        {"{'enum':[1,'a']}", "{'enum':[1]}", "ENUM"},
        {OPEN(""), OPEN("'tip':{'type':'integer'}"), "tip"},
        {OPEN(""), OPEN("'a':{}"), nullptr},
        {OPEN("'a':{'type':'integer'}"), OPEN(""), nullptr},
        {CLOSED(""), CLOSED("'a':{'type':'integer'}"), nullptr},
        {CLOSED("'a':{'type':'integer'}"), CLOSED(""),
         "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"},
        {CLOSED(""), OPEN(""), nullptr},
        {OPEN(""), CLOSED(""), "additionalProperties"},
        {OPEN("'a':{}"), "{'type':'object','properties':{'a':{}},'required':['a']}", "REQUIRED"},
        {OPEN("'a':{}"), "{'type':'object','properties':{'a':{'default':1}},'required':['a']}",
         nullptr},
        {"{'type':'array','items':{'type':'integer'}}",
         "{'type':'array','items':{'type':'number'}}", nullptr},
        {"{'type':'array'}", "{'type':'array','uniqueItems':true}", "uniqueItems"},
        {"{'type':'string'}", "{'oneOf':[{'type':'null'},{'type':'string'}]}", nullptr},
        {"{'anyOf':[{'type':'null'},{'type':'string'}]}", "{'anyOf':[{'type':'string'}]}", ""},
        {"{'allOf':[{'type':'string'},{'maxLength':2}]}", "{'allOf':[{'type':'string'}]}", nullptr},
        {"{'not':{'type':'number'}}", "{'not':{'type':'integer'}}", nullptr},
        {"{'not':{'type':'integer'}}", "{'not':{'type':'number'}}", "not"},
        {DYNAMIC("integer"), DYNAMIC("number"), nullptr},
        {DYNAMIC("number"), DYNAMIC("integer"), "TYPE_NARROWED"},
        {"{'type':'object'}", "{'type':'object','$dynamicRef':'#/$defs/n','$defs':{'n':false}}",
         "TYPE_NARROWED"},
        {"{}", "{'$dynamicRef':'#lost'}", "CONSTRAINT_ADDED"},
        {"{'$dynamicRef':'#'}", "{'$dynamicRef':'#','title':'A cycle'}", nullptr},
        {"{'$dynamicRef':'#lost'}", "{}", nullptr},
        {BESIDE("draft/2020-12", "number", "'title':''"),
         BESIDE("draft/2020-12", "number", "'maximum':1"), "maximum"},
        {BESIDE("draft/2020-12", "number", "'maximum':1"),
         BESIDE("draft/2020-12", "number", "'title':''"), nullptr},
        {BESIDE("draft/2020-12", "integer", "'maximum':1"),
         BESIDE("draft/2020-12", "number", "'maximum':2"), nullptr},
        {BESIDE("draft/2020-12", "number", "'allOf':[{}]"),
         BESIDE("draft/2020-12", "integer", "'allOf':[{}]"), ""},
        {BESIDE("draft-07", "number", "'maximum':2"), BESIDE("draft-07", "number", "'maximum':1"),
         nullptr},
        {"{'type':'array'}", "{'type':'array','items':{'$recursiveRef':'#'}}", "TYPE_NARROWED"},
        {TREE("integer"), TREE("number"), nullptr},
        {TREE("number"), TREE("integer"), "TYPE_NARROWED"},
    };

    check_verdicts(SCHEMA_JSON, verdicts, COUNT_OF(verdicts));
}
