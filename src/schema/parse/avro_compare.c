/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rules of schema resolution in Avro's specification. The names of the rules are those that
 * Avro's Java library reports. Logical types are ignored.
 */
#include "schema/parse/compare.h"

static const struct bytes no_step;

static struct bytes short_name(struct bytes full)
{
    const uint8_t *dot = full.count > 0 ? memrchr(full.data, '.', full.count) : nullptr;

    return dot ? bytes_after(full, (size_t)(dot + 1 - full.data)) : full;
}

/* The parser has linked each alias to its full name. */
static bool has_alias(const struct json_node *definition, struct bytes name)
{
    JSON_FOREACH (alias, json_get(definition, "aliases")) {
        if (bytes_equal(alias->link->text, name)) {
            return true;
        }
    }
    return false;
}

static bool has_matching_name(const struct layout_type *reader, const struct layout_type *writer)
{
    return bytes_equal(short_name(reader->name), short_name(writer->name)) ||
           has_alias(reader->source, writer->name);
}

static bool can_promote(enum layout_kind from, enum layout_kind to)
{
    static const uint32_t targets[KIND_COUNT] = {[KIND_INT] = 1U << KIND_LONG | 1U << KIND_FLOAT |
                                                              1U << KIND_DOUBLE,
                                                 [KIND_LONG] = 1U << KIND_FLOAT | 1U << KIND_DOUBLE,
                                                 [KIND_FLOAT] = 1U << KIND_DOUBLE,
                                                 [KIND_STRING] = 1U << KIND_BYTES,
                                                 [KIND_BYTES] = 1U << KIND_STRING};

    return (targets[from] >> to & 1) != 0;
}

static void compare_avro_field(struct comparison *comparison,
                               const struct layout_member *field,
                               const struct layout_type *writer)
{
    const struct layout_member *written = layout_find_member(writer, field->name);

    for (uint32_t index = 0; !written && index < writer->member_count; index++) {
        written = has_alias(field->source, writer->members[index].name) ? &writer->members[index]
                                                                        : nullptr;
    }
    if (written) {
        comparison_require(comparison, (struct pair_key){field->type, written->type, 0},
                           field->name);
    } else if (!json_get(field->source, "default")) {
        comparison_refuse(comparison, "READER_FIELD_MISSING_DEFAULT_VALUE", field->name,
                          "the field has no default in %s, and is missing in %s",
                          comparison->reader_name, comparison->writer_name);
    }
}

static void compare_symbols(struct comparison *comparison,
                            const struct layout_type *reader,
                            const struct layout_type *writer)
{
    for (uint32_t index = 0; !json_get(reader->source, "default") && index < writer->member_count;
         index++) {
        const struct bytes symbol = writer->members[index].name;
        if (!layout_find_member(reader, symbol)) {
            comparison_refuse(
                comparison, "MISSING_ENUM_SYMBOLS", no_step,
                "%s has the symbol '%.*s', for which %s has neither a symbol nor a default",
                comparison->writer_name, TEXT_ARGS(symbol), comparison->reader_name);
        }
    }
}

/* Only a branch of the same kind and name, or a wider one, can read @writer. */
static void compare_with_branches(struct comparison *comparison,
                                  const struct layout_type *reader,
                                  const struct layout_type *writer)
{
    comparison->current->needs_any = true;
    for (uint32_t index = 0; index < reader->member_count; index++) {
        const struct layout_type *branch = reader->members[index].type;
        if (branch->kind == writer->kind ? has_matching_name(branch, writer)
                                         : can_promote(writer->kind, branch->kind)) {
            comparison_require(comparison, (struct pair_key){branch, writer, 0}, no_step);
        }
    }
    if (!comparison->current->requirements) {
        comparison_refuse(comparison, "MISSING_UNION_BRANCH", no_step,
                          "%s has the type %.*s, which the union in %s lacks",
                          comparison->writer_name, TEXT_ARGS(layout_type_name(writer)),
                          comparison->reader_name);
    }
}

static void compare_same_kind(struct comparison *comparison,
                              const struct layout_type *reader,
                              const struct layout_type *writer)
{
    if (!has_matching_name(reader, writer)) {
        comparison_refuse(comparison, "NAME_MISMATCH", no_step,
                          "the type is called %.*s in %s, and %.*s without such an alias in %s",
                          TEXT_ARGS(writer->name), comparison->writer_name, TEXT_ARGS(reader->name),
                          comparison->reader_name);
    }
    if (reader->bytes != writer->bytes) {
        comparison_refuse(comparison, "FIXED_SIZE_MISMATCH", no_step,
                          "the size is %u in %s, and %u in %s", writer->bytes,
                          comparison->writer_name, reader->bytes, comparison->reader_name);
    }
    if (reader->item) {
        comparison_require(comparison, (struct pair_key){reader->item, writer->item, 0},
                           bytes_of_text("[]"));
    }
    if (reader->kind == KIND_ENUM) {
        compare_symbols(comparison, reader, writer);
    }
    for (uint32_t index = 0; reader->kind == KIND_RECORD && index < reader->member_count; index++) {
        compare_avro_field(comparison, &reader->members[index], writer);
    }
}

void avro_compare(struct comparison *comparison)
{
    const struct layout_type *reader = comparison->current->key.reader;
    const struct layout_type *writer = comparison->current->key.writer;

    if (writer->kind == KIND_UNION) {
        for (uint32_t index = 0; index < writer->member_count; index++) {
            comparison_require(comparison,
                               (struct pair_key){reader, writer->members[index].type, 0}, no_step);
        }
    } else if (reader->kind == KIND_UNION) {
        compare_with_branches(comparison, reader, writer);
    } else if (reader->kind == writer->kind) {
        compare_same_kind(comparison, reader, writer);
    } else if (!can_promote(writer->kind, reader->kind)) {
        comparison_refuse(comparison, "TYPE_MISMATCH", no_step,
                          "%s has the type %.*s, which %s cannot read as %.*s",
                          comparison->writer_name, TEXT_ARGS(layout_type_name(writer)),
                          comparison->reader_name, TEXT_ARGS(layout_type_name(reader)));
    }
}
