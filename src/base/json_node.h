/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A parsed JSON document that keeps numbers as they were written, and strings with any character.
 * cJSON does neither, so it would damage 64-bit numbers and Avro's default values. The parser is
 * strict, does not recurse, and gets all memory from its caller.
 *
 * The functions that read a node accept NULL, so lookups can be chained without checks.
 */
#pragma once

#include "base/err.h"
#include "base/strbuf.h"

enum { JSON_TREE_DEPTH_MAX = 200 };

enum json_kind {
    JSON_NULL,
    JSON_FALSE,
    JSON_TRUE,
    JSON_NUMBER,
    JSON_STRING,
    JSON_ARRAY,
    JSON_OBJECT
};

struct json_node {
    enum json_kind kind;
    uint32_t count;    /* The number of children. */
    struct bytes name; /* The node's key, if its parent is an object. */
    struct bytes text; /* A string without its escapes, or the text of another scalar. */
    struct json_node *parent;
    struct json_node *child;
    struct json_node *next;
    /* For the caller. */
    struct json_node *link;
    bool is_marked;
};

/* Iterate over the children of @parent, which may be NULL. */
#define JSON_FOREACH(node, parent) \
    for (struct json_node * (node) = json_first(parent); node; (node) = (node)->next)

/* The arguments for "%.*s". */
#define TEXT_ARGS(slice) (int)MIN((slice).count, 200), (const char *)(slice).data

/* The byte offsets of a node in the text. */
struct json_span {
    size_t start; /* Where the key starts, or the value if its parent is not an object. */
    size_t value_start;
    size_t value_end; /* The end of a scalar, or of the opening bracket of an array or object. */
};

/* The memory that json_parse uses, and what it accepts. A callback stops it by returning NULL. */
struct json_builder {
    /* Return memory for a node of @kind. Nodes are requested in the order of the text. */
    struct json_node *(*alloc_node)(void *ctx, enum json_kind kind, const struct json_span *span);
    /* Return memory for a string with escapes. Together, the requests are smaller than the text. */
    uint8_t *(*alloc_text)(void *ctx, size_t bytes);
    void *ctx;
    uint32_t depth_max;   /* Maximum nesting of arrays and objects, up to JSON_TREE_DEPTH_MAX. */
    bool allows_comments; /* Two slashes start a comment, which ends with its line. */
    bool rejects_nul;     /* Strings must not contain NUL, so that they can become C strings. */
};

enum json_problem_kind {
    JSON_PROBLEM_EXPECTED,  /* Something is missing, and `text` names it. */
    JSON_PROBLEM_MALFORMED, /* Another syntax error, which `text` describes. */
    JSON_PROBLEM_TOO_DEEP,  /* The nesting exceeds the builder's `depth_max`. */
    JSON_PROBLEM_REFUSED,   /* A callback of the builder returned NULL. */
};

/* Why and where json_parse stopped. */
struct json_problem {
    enum json_problem_kind kind;
    size_t offset;    /* In bytes. It is the size of the text if that ends too early. */
    const char *text; /* A constant string, or NULL for the last two kinds. */
};

/** Parse the untrusted @text, and return its root. The nodes point into @text, and into the memory
 * of @builder. On failure, return NULL and set *@ret_problem. */
struct json_node *json_parse(struct bytes text,
                             const struct json_builder *builder,
                             struct json_problem *ret_problem);

/** Return the word or number at the start of @text, or else its first byte, for an error message.
 * @text must not be empty. */
struct bytes json_first_word(struct bytes text);

/** Return the first child of @node, or NULL. */
static inline struct json_node *json_first(const struct json_node *node)
{
    return node ? node->child : nullptr;
}

/** Return whether @node exists and is of @kind. */
static inline bool json_is(const struct json_node *node, enum json_kind kind)
{
    return node && node->kind == kind;
}

/** Return the string in @node. Its data is NULL if @node is anything else. */
static inline struct bytes json_text(const struct json_node *node)
{
    return json_is(node, JSON_STRING) ? node->text : (struct bytes){0};
}

/** Return whether @node is the string @text. */
static inline bool json_text_is(const struct json_node *node, const char *text)
{
    return json_is(node, JSON_STRING) && bytes_equal(node->text, bytes_of_text(text));
}

/** Return the last member of @object that is called @name, or NULL. */
struct json_node *json_find(const struct json_node *object, struct bytes name);

/** Like json_find. */
static inline struct json_node *json_get(const struct json_node *object, const char *name)
{
    return json_find(object, bytes_of_text(name));
}

/** Parse @text as a decimal integer of at most 64 bits and a sign. Return whether it is one. */
bool json_parse_integer(struct bytes text, uint64_t *ret_magnitude, bool *ret_is_negative);

/** Return whether @node is an integer that fits into *@ret_value, and store it there. */
bool json_int(const struct json_node *node, int64_t *ret_value);

/** Return the integer @name of @object, or @otherwise. */
int64_t json_get_int(const struct json_node *object, const char *name, int64_t otherwise);

/** Return whether @node is a number or "NaN", "Infinity" or "-Infinity", and store its value. */
bool json_real(const struct json_node *node, double *ret_value);

/** Return the node that follows @node in the text of @root, or NULL at its end. */
struct json_node *json_walk(const struct json_node *root, const struct json_node *node);

/** Return whether two values are the same. Objects must have their members in the same order. */
bool json_tree_equal(const struct json_node *left, const struct json_node *right);

/** Remove @node from its parent. */
void json_remove(struct json_node *node);

/** Make @node, which has no parent or was removed, the first child of @parent. */
void json_prepend(struct json_node *parent, struct json_node *node);

/** Append where @node is in its document, such as `lines[2].price`. The root has an empty path. */
void json_put_path(struct strbuf *text, const struct json_node *node);

/** Set @reterr to PYR_ERR_INVALID, with the path of @node before the message. Return that code. */
enum pyr_err json_refuse(struct pyr_error *reterr,
                         const struct json_node *node,
                         const char *format,
                         ...) ERR_PRINTF(3, 4);
