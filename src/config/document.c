/* SPDX-License-Identifier: Apache-2.0 */
#include "config/document.h"

#include "base/assert.h"
#include "config/errors.h"

enum { UTF8_CONT = 0x80, UTF8_CONT_MASK = 0xC0 };

static_assert(offsetof(struct config_token, node) == 0, "config_token_of casts a node");

struct document_builder {
    struct config_document *document;
    struct bytes input;
    size_t token_count;
    size_t string_bytes;    /* The used part of the document's `strings`. */
    size_t position_offset; /* Byte offset that `position` corresponds to. */
    struct config_position position;
    struct strbuf *problem;
};

/* Advance the line and column to byte offset @at, which must not move backward. */
static struct config_position advance_position(struct document_builder *builder, size_t at)
{
    ASSERT(at >= builder->position_offset && at <= builder->input.count);

    for (; builder->position_offset < at; builder->position_offset++) {
        uint8_t byte = builder->input.data[builder->position_offset];
        if (byte == '\n') {
            builder->position.line++;
            builder->position.column = 1;
        } else if ((byte & UTF8_CONT_MASK) != UTF8_CONT) {
            builder->position.column++;
        }
    }
    return builder->position;
}

/* -- Memory (CFG-4) -- */

static struct json_node *alloc_token(void *ctx, enum json_kind kind, const struct json_span *span)
{
    struct document_builder *builder = ctx;
    const struct bytes source = {builder->input.data + span->value_start,
                                 span->value_end - span->value_start};

    if (builder->token_count == CONFIG_VALUES_MAX) {
        strbuf_format(builder->problem, "the file has too many values (maximum %d)",
                      CONFIG_VALUES_MAX);
        return nullptr;
    }
    if (kind == JSON_NUMBER && source.count > CONFIG_NUMBER_BYTES_MAX) {
        strbuf_format(builder->problem, "the number is too long (maximum %d characters)",
                      CONFIG_NUMBER_BYTES_MAX);
        return nullptr;
    }
    struct config_token *token = &builder->document->tokens[builder->token_count++];
    token->key = advance_position(builder, span->start);
    token->value = advance_position(builder, span->value_start);
    token->source = source;
    return &token->node;
}

static uint8_t *alloc_string(void *ctx, size_t bytes)
{
    struct document_builder *builder = ctx;
    uint8_t *memory = builder->document->strings + builder->string_bytes;

    builder->string_bytes += bytes;
    ASSERT(builder->string_bytes <= sizeof builder->document->strings);
    return memory;
}

/* -- Errors -- */

static bool starts_with_text(struct bytes text, const char *prefix)
{
    return text.count >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

/* Record the error @why at offset @at. Always returns false. */
static bool encoding_error(struct document_builder *builder, size_t at, const char *why)
{
    (void)advance_position(builder, at);
    strbuf_put(builder->problem, why);
    return false;
}

static bool check_encoding(struct document_builder *builder)
{
    if (starts_with_text(builder->input, "\xEF\xBB\xBF")) {
        return encoding_error(
            builder, 0,
            "the file starts with a byte order mark (BOM); save it as UTF-8 without a BOM");
    }
    size_t at = 0;
    while (at < builder->input.count) {
        if (builder->input.data[at] == 0) {
            return encoding_error(builder, at, "unexpected NUL byte; save the file as UTF-8 text");
        }
        size_t bytes = strbuf_utf8_bytes(bytes_after(builder->input, at));
        if (bytes == 0) {
            return encoding_error(builder, at, "invalid UTF-8; save the file as UTF-8 text");
        }
        at += bytes;
    }
    return true;
}

/* Describe what the file has at @offset instead of @expected. */
static void describe_unexpected(struct document_builder *builder,
                                size_t offset,
                                const char *expected)
{
    struct strbuf *text = builder->problem;

    if (offset == builder->input.count) {
        if (builder->token_count == 0) {
            strbuf_put(text, "the file is empty; expected a JSON object");
        } else {
            strbuf_format(text, "the file ends too early; expected %s", expected);
        }
        return;
    }
    struct bytes rest = bytes_after(builder->input, offset);
    if (starts_with_text(rest, "#")) {
        strbuf_put(text, "'#' comments are not supported; use // instead");
    } else if (starts_with_text(rest, "/*")) {
        strbuf_put(text, "'/*' comments are not supported; use // instead");
    } else {
        strbuf_put(text, "found '");
        config_put_sanitized(text, json_first_word(rest));
        strbuf_format(text, "'; expected %s", expected);
    }
}

static void describe_problem(struct document_builder *builder, const struct json_problem *problem)
{
    (void)advance_position(builder, problem->offset);
    switch (problem->kind) {
    case JSON_PROBLEM_EXPECTED:
        describe_unexpected(builder, problem->offset, problem->text);
        break;
    case JSON_PROBLEM_MALFORMED:
        strbuf_put(builder->problem, problem->text);
        break;
    case JSON_PROBLEM_TOO_DEEP:
        strbuf_format(builder->problem, "objects and lists are nested more than %d levels deep",
                      CONFIG_DEPTH_MAX);
        break;
    case JSON_PROBLEM_REFUSED: /* alloc_token has described it. */
        break;
    }
}

/* -- Parsing -- */

static bool build_document(struct document_builder *builder)
{
    const struct json_builder json = {.alloc_node = alloc_token,
                                      .alloc_text = alloc_string,
                                      .ctx = builder,
                                      .depth_max = CONFIG_DEPTH_MAX,
                                      .allows_comments = true,
                                      .rejects_nul = true};
    struct json_problem problem = {0};

    if (builder->input.count > CONFIG_FILE_BYTES_MAX) {
        strbuf_format(builder->problem, "the file is too large; allowed: %zu bytes",
                      CONFIG_FILE_BYTES_MAX);
        return false;
    }
    if (!check_encoding(builder)) {
        return false;
    }
    builder->document->root = json_parse(builder->input, &json, &problem);
    if (!builder->document->root) {
        describe_problem(builder, &problem);
        return false;
    }
    return true;
}

bool config_parse_document(struct bytes input,
                           struct config_document *document,
                           struct config_position *ret_position,
                           struct strbuf *ret_problem)
{
    struct document_builder builder = {.document = document,
                                       .input = input,
                                       .position = {.line = 1, .column = 1},
                                       .problem = ret_problem};
    ASSERT(ret_problem->count == 0);

    document->root = nullptr;
    if (!build_document(&builder)) {
        *ret_position = builder.position;
        return false;
    }
    return true;
}
