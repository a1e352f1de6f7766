/* SPDX-License-Identifier: Apache-2.0 */
#include "base/json_node.h"

#include <math.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"

/* -- Parsing -- */

struct json_parser {
    struct bytes text;
    size_t at;
    const struct json_builder *builder;
    struct json_problem *problem;
    struct json_node *root;
    struct json_node *open; /* The innermost array or object that has not ended. */
    struct json_node *last; /* Its last child so far. */
    uint32_t depth;
};

/* Record a problem of @kind at @offset. Always returns false. */
static bool stop_parsing(struct json_parser *parser,
                         enum json_problem_kind kind,
                         size_t offset,
                         const char *text)
{
    *parser->problem = (struct json_problem){.kind = kind, .offset = offset, .text = text};
    return false;
}

/* Record that @expected is not at the current offset. Always returns false. */
static bool fail_expected(struct json_parser *parser, const char *expected)
{
    return stop_parsing(parser, JSON_PROBLEM_EXPECTED, parser->at, expected);
}

static int peek(const struct json_parser *parser)
{
    return parser->at < parser->text.count ? parser->text.data[parser->at] : -1;
}

/* Skip the next byte if it is among @choices, and return whether it was. */
static bool skip_one_of(struct json_parser *parser, const char *choices)
{
    bool is_found = peek(parser) > 0 && strchr(choices, peek(parser));

    parser->at += is_found;
    return is_found;
}

static bool skip_all_of(struct json_parser *parser, const char *choices)
{
    size_t start = parser->at;

    while (skip_one_of(parser, choices)) {
    }
    return parser->at > start;
}

/* Return whether the text continues with @token. */
static bool is_next(const struct json_parser *parser, const char *token)
{
    size_t count = strlen(token);

    return count <= parser->text.count - parser->at &&
           memcmp(parser->text.data + parser->at, token, count) == 0;
}

/* Skip white space, and comments if the builder allows them. */
static void skip_blanks(struct json_parser *parser)
{
    (void)skip_all_of(parser, " \t\r\n");
    while (parser->builder->allows_comments && is_next(parser, "//")) {
        while (peek(parser) >= 0 && peek(parser) != '\n') {
            parser->at++;
        }
        (void)skip_all_of(parser, " \t\r\n");
    }
}

/* Skip blanks. Then skip @token if it is next, and return whether it was. */
static bool skip_token(struct json_parser *parser, const char *token)
{
    skip_blanks(parser);
    if (!is_next(parser, token)) {
        return false;
    }
    parser->at += strlen(token);
    return true;
}

static bool skip_number(struct json_parser *parser)
{
    static const char digits[] = "0123456789";

    (void)skip_one_of(parser, "-");
    if (!skip_one_of(parser, "0") && !skip_all_of(parser, digits)) {
        return false;
    }
    if (skip_one_of(parser, ".") && !skip_all_of(parser, digits)) {
        return false;
    }
    if (!skip_one_of(parser, "eE")) {
        return true;
    }
    (void)skip_one_of(parser, "+-");
    return skip_all_of(parser, digits);
}

/* Return the code of the escape \uXXXX at the start of @rest, or -1. */
static int32_t code_unit_of(struct bytes rest)
{
    char digits[5] = "";

    if (rest.count < 6 || rest.data[0] != '\\' || rest.data[1] != 'u') {
        return -1;
    }
    memcpy(digits, rest.data + 2, 4);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? (int32_t)strtol(digits, nullptr, 16)
                                                         : -1;
}

static size_t put_utf8(uint8_t *data, uint32_t code)
{
    static const uint8_t leads[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t count = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    ASSERT(code <= 0x10ffff);

    for (size_t index = count - 1; index > 0; index--) {
        data[index] = (uint8_t)(0x80 | (code & 0x3f));
        code >>= 6;
    }
    data[0] = (uint8_t)(leads[count] | code);
    return count;
}

/* Append the character of the escape at the start of *@rest to @out, and advance *@rest. Return
 * NULL, or what is wrong with the escape. */
static const char *decode_escape(struct bytes *rest, bool rejects_nul, struct bytes_mut *out)
{
    static const char names[] = "\"\\/bfnrt";
    static const char values[] = "\"\\/\b\f\n\r\t";
    ASSERT(rest->count >= 2); /* parse_string never ends a string after a lone backslash. */
    const char *name = memchr(names, rest->data[1], sizeof names - 1);
    int32_t code = code_unit_of(*rest);
    size_t count = 6;

    if (name) {
        out->data[out->count++] = (uint8_t)values[name - names];
        *rest = bytes_after(*rest, 2);
        return nullptr;
    }
    if (rest->data[1] != 'u') {
        return "an unknown escape; allowed: \\\" \\\\ \\/ \\b \\f \\n \\r \\t \\uXXXX";
    }
    if (code < 0) {
        return "\\u must be followed by 4 hexadecimal digits";
    }
    if (code == 0 && rejects_nul) {
        return "a string must not contain \\u0000 (NUL)";
    }
    if (code >= 0xd800 && code < 0xe000) {
        int32_t low = code_unit_of(bytes_after(*rest, 6));
        bool is_pair = code < 0xdc00 && low >= 0xdc00 && low < 0xe000;
        if (!is_pair) {
            return "unpaired UTF-16 surrogate escape; write the character itself";
        }
        code = 0x10000 + ((code & 0x3ff) << 10) + (low & 0x3ff);
        count = 12;
    }
    out->count += put_utf8(out->data + out->count, (uint32_t)code);
    *rest = bytes_after(*rest, count);
    return nullptr;
}

/* Replace @text, which is a part of the parser's text, with a copy that has no escapes. */
static bool decode_escapes(struct json_parser *parser, struct bytes *text)
{
    const struct json_builder *builder = parser->builder;
    struct bytes_mut out = {builder->alloc_text(builder->ctx, text->count), 0};

    if (!out.data) {
        return stop_parsing(parser, JSON_PROBLEM_REFUSED, (size_t)(text->data - parser->text.data),
                            nullptr);
    }
    for (struct bytes rest = *text; rest.count > 0;) {
        if (rest.data[0] != '\\') {
            out.data[out.count++] = rest.data[0];
            rest = bytes_after(rest, 1);
            continue;
        }
        const char *why = decode_escape(&rest, builder->rejects_nul, &out);
        if (why) {
            return stop_parsing(parser, JSON_PROBLEM_MALFORMED,
                                (size_t)(rest.data - parser->text.data), why);
        }
    }
    ASSERT(out.count <= text->count); /* An escape is never shorter than its character. */
    *text = (struct bytes){out.data, out.count};
    return true;
}

/* Parse the rest of a string, whose opening quote has been skipped. */
static bool parse_string(struct json_parser *parser, struct bytes *ret_text)
{
    size_t start = parser->at;
    bool has_escapes = false;

    while (peek(parser) >= ' ' && peek(parser) != '"') {
        has_escapes |= peek(parser) == '\\';
        parser->at = MIN(parser->at + 1 + (peek(parser) == '\\'), parser->text.count);
    }
    if (peek(parser) < 0 || peek(parser) == '\n') {
        return stop_parsing(parser, JSON_PROBLEM_MALFORMED, start - 1,
                            "the string has no closing quote on this line");
    }
    if (peek(parser) != '"') {
        return stop_parsing(parser, JSON_PROBLEM_MALFORMED, parser->at,
                            "a control character in a string; write \\uXXXX");
    }
    *ret_text = (struct bytes){parser->text.data + start, parser->at++ - start};
    if (!strbuf_is_utf8(*ret_text)) {
        return stop_parsing(parser, JSON_PROBLEM_MALFORMED, start - 1, "invalid UTF-8 in a string");
    }
    return !has_escapes || decode_escapes(parser, ret_text);
}

static bool is_word_byte(int byte)
{
    bool is_alpha = (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') || byte >= 0x80;
    bool is_digit = byte >= '0' && byte <= '9';

    return is_alpha || is_digit || byte == '+' || byte == '-' || byte == '.' || byte == '_';
}

struct bytes json_first_word(struct bytes text)
{
    size_t count = 0;
    ASSERT(text.count > 0);

    while (count < text.count && is_word_byte(text.data[count])) {
        count++;
    }
    return (struct bytes){text.data, MAX(count, 1)};
}

/* Skip the token that starts a value, and return the value's kind. A number has no such token. */
static enum json_kind skip_kind(struct json_parser *parser)
{
    static const char *const tokens[] = {
        [JSON_NULL] = "null", [JSON_FALSE] = "false", [JSON_TRUE] = "true", [JSON_NUMBER] = nullptr,
        [JSON_STRING] = "\"", [JSON_ARRAY] = "[",     [JSON_OBJECT] = "{"};

    for (enum json_kind kind = JSON_NULL; kind <= JSON_OBJECT; kind++) {
        if (tokens[kind] && skip_token(parser, tokens[kind])) {
            return kind;
        }
    }
    return JSON_NUMBER;
}

/* Parse a scalar, or the opening bracket of an array or object. */
static bool parse_start(struct json_parser *parser, struct json_node *node)
{
    size_t start = parser->at;

    if (peek(parser) < 0) {
        return fail_expected(parser, "a value");
    }
    node->kind = skip_kind(parser);
    if (node->kind == JSON_STRING) {
        return parse_string(parser, &node->text);
    }
    if (node->kind < JSON_ARRAY) {
        /* The whole word is checked, so that an error points to the start of 007 or 64MiB. */
        bool is_literal = node->kind != JSON_NUMBER || skip_number(parser);
        if (!is_literal || is_word_byte(peek(parser))) {
            parser->at = start;
            return fail_expected(parser, "a value: \"text\", 16, true, false, {...} or [...]");
        }
    }
    node->text = (struct bytes){parser->text.data + start, parser->at - start};
    return true;
}

/* Skip the comma that must follow the last child of the open node. */
static bool skip_comma(struct json_parser *parser)
{
    if (!skip_token(parser, ",")) {
        return fail_expected(parser,
                             parser->open->kind == JSON_OBJECT ? "',' or '}'" : "',' or ']'");
    }
    skip_blanks(parser);
    if (peek(parser) == '}' || peek(parser) == ']') {
        return stop_parsing(parser, JSON_PROBLEM_MALFORMED, parser->at,
                            "trailing comma; remove it");
    }
    return true;
}

/* Parse the key of a member, and the colon after it. */
static bool parse_key(struct json_parser *parser, struct bytes *ret_name)
{
    if (!skip_token(parser, "\"")) {
        return fail_expected(parser, "a key in double quotes");
    }
    if (!parse_string(parser, ret_name)) {
        return false;
    }
    return skip_token(parser, ":") || fail_expected(parser, "':' after the key");
}

/* Make @node the next child of the open node, or else the root. */
static void link_node(struct json_parser *parser, struct json_node *node)
{
    if (parser->last) {
        parser->last->next = node;
    } else if (parser->open) {
        parser->open->child = node;
    } else {
        parser->root = node;
    }
    if (parser->open) {
        parser->open->count++;
    }
    node->parent = parser->open;
    parser->last = node;
    if (node->kind >= JSON_ARRAY) {
        parser->open = node;
        parser->last = nullptr;
        parser->depth++;
    }
}

/* Parse the next child of the open node, or else the root. */
static bool parse_node(struct json_parser *parser)
{
    const struct json_builder *builder = parser->builder;
    struct json_node parsed = {0};
    struct json_span span;

    if (parser->last && !skip_comma(parser)) {
        return false;
    }
    skip_blanks(parser);
    span.start = parser->at;
    if (json_is(parser->open, JSON_OBJECT) && !parse_key(parser, &parsed.name)) {
        return false;
    }
    skip_blanks(parser);
    span.value_start = parser->at;
    if (!parse_start(parser, &parsed)) {
        return false;
    }
    span.value_end = parser->at;

    if (parsed.kind >= JSON_ARRAY && parser->depth == builder->depth_max) {
        return stop_parsing(parser, JSON_PROBLEM_TOO_DEEP, span.value_start, nullptr);
    }
    struct json_node *node = builder->alloc_node(builder->ctx, parsed.kind, &span);
    if (!node) {
        return stop_parsing(parser, JSON_PROBLEM_REFUSED, span.value_start, nullptr);
    }
    *node = parsed;
    link_node(parser, node);
    return true;
}

struct json_node *json_parse(struct bytes text,
                             const struct json_builder *builder,
                             struct json_problem *ret_problem)
{
    struct json_parser parser = {.text = text, .builder = builder, .problem = ret_problem};
    ASSERT(builder->depth_max <= JSON_TREE_DEPTH_MAX);

    if (!parse_node(&parser)) {
        return nullptr;
    }
    while (parser.open) {
        if (skip_token(&parser, parser.open->kind == JSON_ARRAY ? "]" : "}")) {
            parser.last = parser.open;
            parser.open = parser.open->parent;
            parser.depth--;
        } else if (!parse_node(&parser)) {
            return nullptr;
        }
    }
    skip_blanks(&parser);
    if (parser.at < text.count) {
        (void)fail_expected(&parser, "nothing more, because the JSON document has ended");
        return nullptr;
    }
    return parser.root;
}

/* -- Reading -- */

struct json_node *json_find(const struct json_node *object, struct bytes name)
{
    struct json_node *found = nullptr;

    JSON_FOREACH (member, json_is(object, JSON_OBJECT) ? object : nullptr) {
        if (bytes_equal(member->name, name)) {
            found = member;
        }
    }
    return found;
}

bool json_parse_integer(struct bytes text, uint64_t *ret_magnitude, bool *ret_is_negative)
{
    bool is_negative = text.count > 0 && text.data[0] == '-';
    uint64_t magnitude = 0;

    for (size_t at = is_negative; at < text.count; at++) {
        uint64_t digit = (uint8_t)(text.data[at] - '0');
        if (digit > 9 || ckd_mul(&magnitude, magnitude, 10) ||
            ckd_add(&magnitude, magnitude, digit)) {
            return false;
        }
    }
    *ret_magnitude = magnitude;
    *ret_is_negative = is_negative;
    return text.count > is_negative;
}

bool json_int(const struct json_node *node, int64_t *ret_value)
{
    uint64_t magnitude = 0;
    bool is_negative = false;

    if (!json_is(node, JSON_NUMBER) || !json_parse_integer(node->text, &magnitude, &is_negative) ||
        magnitude > (uint64_t)INT64_MAX + is_negative) {
        return false;
    }
    *ret_value = (int64_t)(is_negative ? 0 - magnitude : magnitude);
    return true;
}

int64_t json_get_int(const struct json_node *object, const char *name, int64_t otherwise)
{
    (void)json_int(json_get(object, name), &otherwise);
    return otherwise;
}

bool json_real(const struct json_node *node, double *ret_value)
{
    char text[400];

    if (json_is(node, JSON_NUMBER) && node->text.count < sizeof text) {
        memcpy(text, node->text.data, node->text.count);
        text[node->text.count] = '\0';
        char *end = nullptr;
        *ret_value = strtod(text, &end);
        if (*end == '.') { /* The application has set a locale with a decimal comma. */
            *end = ',';
            *ret_value = strtod(text, &end);
        }
        return *end == '\0';
    }
    if (json_text_is(node, "NaN")) {
        *ret_value = (double)NAN;
    } else if (json_text_is(node, "Infinity") || json_text_is(node, "-Infinity")) {
        *ret_value = (double)(node->text.data[0] == '-' ? -INFINITY : INFINITY);
    } else {
        return false;
    }
    return true;
}

struct json_node *json_walk(const struct json_node *root, const struct json_node *node)
{
    if (node->child) {
        return node->child;
    }
    while (node != root && !node->next) {
        node = node->parent;
    }
    return node == root ? nullptr : node->next;
}

static bool has_equal_text(const struct json_node *left, const struct json_node *right)
{
    int64_t integers[2];
    double reals[2];

    if (left->kind == JSON_NUMBER && json_int(left, &integers[0]) &&
        json_int(right, &integers[1])) {
        return integers[0] == integers[1];
    }
    if (left->kind == JSON_NUMBER && json_real(left, &reals[0]) && json_real(right, &reals[1])) {
        return reals[0] == reals[1];
    }
    return bytes_equal(left->text, right->text);
}

bool json_tree_equal(const struct json_node *left, const struct json_node *right)
{
    const struct json_node *one = left;
    const struct json_node *other = right;

    while (one && other) {
        if (one->kind != other->kind || one->count != other->count || !has_equal_text(one, other) ||
            (one != left && !bytes_equal(one->name, other->name))) {
            return false;
        }
        one = json_walk(left, one);
        other = json_walk(right, other);
    }
    return !one && !other;
}

/* -- Changing -- */

void json_remove(struct json_node *node)
{
    ASSERT(node->parent && node->parent->count > 0);

    struct json_node **link = &node->parent->child;

    while (*link != node) {
        link = &(*link)->next;
    }
    *link = node->next;
    node->parent->count--;
}

void json_prepend(struct json_node *parent, struct json_node *node)
{
    node->parent = parent;
    node->next = parent->child;
    parent->child = node;
    parent->count++;
}

/* -- Errors -- */

void json_put_path(struct strbuf *text, const struct json_node *node)
{
    const struct json_node *steps[JSON_TREE_DEPTH_MAX + 1];
    size_t count = 0;

    for (; node && node->parent && count <= JSON_TREE_DEPTH_MAX; node = node->parent) {
        steps[count++] = node;
    }
    for (size_t left = count; left > 0; left--) {
        const struct json_node *step = steps[left - 1];
        uint32_t index = 0;
        if (step->parent->kind == JSON_OBJECT) {
            strbuf_put(text, left < count ? "." : "");
            strbuf_put_printable(text, step->name);
            continue;
        }
        for (const struct json_node *at = step->parent->child; at && at != step; at = at->next) {
            index++;
        }
        strbuf_format(text, "[%u]", index);
    }
}

enum pyr_err json_refuse(struct pyr_error *reterr,
                         const struct json_node *node,
                         const char *format,
                         ...)
{
    char problem[PYR_ERROR_MESSAGE_MAX];
    char data[PYR_ERROR_MESSAGE_MAX / 2];
    struct strbuf path = strbuf_of(data, sizeof data);
    va_list arguments;

    if (!reterr) { /* The caller is only trying an alternative. */
        return PYR_ERR_INVALID;
    }
    va_start(arguments, format);
    (void)vsnprintf(problem, sizeof problem, format, arguments);
    va_end(arguments);
    json_put_path(&path, node);
    err_fill(reterr, PYR_ERR_INVALID, "%s%s%s", data, path.count > 0 ? ": " : "", problem);
    return PYR_ERR_INVALID;
}
