/* SPDX-License-Identifier: Apache-2.0 */
#include "arrow/export.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/assert.h"
#include "client/result_arena.h"

enum { EXPORT_ALIGNMENT = 64, EXPORT_FORMAT_BYTES = 16, EXPORT_BUFFERS_MAX = 3 };

struct export_header {
    _Atomic uint32_t reference_count;
};

/* One allocation, which starts with its header. */
struct export_block {
    struct export_header *header;
    struct result_arena arena;
};

static size_t padded_bytes(size_t bytes)
{
    return (bytes + EXPORT_ALIGNMENT - 1) / EXPORT_ALIGNMENT * EXPORT_ALIGNMENT;
}

static void *take_memory(struct export_block *block, size_t bytes)
{
    return result_arena_alloc(&block->arena, 1, padded_bytes(bytes));
}

static uint32_t count_slots(const struct columns *columns)
{
    return columns->count - (columns->flattened != nullptr);
}

/* Allocate @bytes for take_memory, with a reference for the root and for each slot. */
static bool begin_export(const struct columns *columns,
                         size_t bytes,
                         struct export_block *ret_block)
{
    size_t total = padded_bytes(sizeof(struct export_header)) + bytes;

    ret_block->header = aligned_alloc(EXPORT_ALIGNMENT, total);
    if (!ret_block->header) {
        return false;
    }
    uint8_t *memory = (uint8_t *)ret_block->header;
    ret_block->arena = (struct result_arena){memory + total - bytes, memory + total};
    atomic_init(&ret_block->header->reference_count, 1 + count_slots(columns));
    return true;
}

static void release_export(struct export_header *header)
{
    if (atomic_fetch_sub(&header->reference_count, 1) == 1) {
        free(header);
    }
}

/* -- Schemas -- */

static void release_schema(struct ArrowSchema *schema)
{
    for (int64_t index = 0; index < schema->n_children; index++) {
        if (schema->children[index]->release) {
            schema->children[index]->release(schema->children[index]);
        }
    }
    schema->release = nullptr;
    release_export(schema->private_data);
}

static const char *copy_format(struct export_block *block, const struct column_type *type)
{
    char *format = take_memory(block, EXPORT_FORMAT_BYTES);
    struct strbuf text = strbuf_of(format, EXPORT_FORMAT_BYTES);

    strbuf_put(&text, column_kinds[type->kind].format);
    if (type->kind == COLUMN_DECIMAL) {
        strbuf_format(&text, "%u,%u", type->digits + type->scale, type->scale);
    }
    char *unit = strchr(format, '?');
    if (unit) {
        *unit = "smun"[type->scale / 3];
    }
    return format;
}

static const char *copy_name(struct export_block *block, struct bytes name)
{
    char *copy = take_memory(block, name.count + 1);

    if (name.count > 0) {
        memcpy(copy, name.data, name.count);
    }
    copy[name.count] = '\0';
    return copy;
}

/* Arrow requires that the entries of a map, and their keys, are never null. */
static bool is_nullable(const struct column *column)
{
    const struct column *parent = column->parent;
    bool is_entries = parent && parent->type.kind == COLUMN_MAP;
    bool is_key = parent && parent->parent && parent->parent->type.kind == COLUMN_MAP &&
                  parent->child == column;

    return !is_entries && !is_key;
}

enum pyr_err export_schema(const struct columns *columns,
                           struct ArrowSchema *ret_schema,
                           struct pyr_error *reterr)
{
    size_t count = count_slots(columns);
    size_t bytes =
        padded_bytes(count * sizeof(struct ArrowSchema)) + padded_bytes(count * sizeof(void *));
    struct export_block block;

    for (const struct column *column = columns->first; column; column = column->next) {
        bytes += padded_bytes(EXPORT_FORMAT_BYTES) + padded_bytes(column->name.count + 1);
    }
    if (!begin_export(columns, bytes, &block)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the columns");
    }
    struct ArrowSchema *schemas = take_memory(&block, count * sizeof *schemas);
    struct ArrowSchema **slots = take_memory(&block, count * sizeof(void *));
    for (const struct column *column = columns->first; column; column = column->next) {
        if (column == columns->flattened) {
            continue;
        }
        slots[column->slot] = &schemas[column->slot];
        schemas[column->slot] =
            (struct ArrowSchema){.format = copy_format(&block, &column->type),
                                 .name = copy_name(&block, column->name),
                                 .flags = is_nullable(column) ? ARROW_FLAG_NULLABLE : 0,
                                 .n_children = column->child_count,
                                 .children = slots + column->child_slot,
                                 .release = release_schema,
                                 .private_data = block.header};
    }
    *ret_schema = (struct ArrowSchema){.format = column_kinds[COLUMN_STRUCT].format,
                                       .name = "",
                                       .n_children = columns->top_count,
                                       .children = slots,
                                       .release = release_schema,
                                       .private_data = block.header};
    return PYR_OK;
}

/* -- Batches -- */

static void release_array(struct ArrowArray *array)
{
    for (int64_t index = 0; index < array->n_children; index++) {
        if (array->children[index]->release) {
            array->children[index]->release(array->children[index]);
        }
    }
    array->release = nullptr;
    release_export(array->private_data);
}

/* Copy @flags, whose bytes are 0 or 1, as bits. */
static const void *copy_bits(struct export_block *block, struct bytes flags)
{
    size_t bytes = (flags.count + 7) / 8;
    uint8_t *bits = memset(take_memory(block, bytes), 0, bytes);

    for (size_t at = 0; at < flags.count; at++) {
        bits[at / 8] |= (uint8_t)(flags.data[at] << (at % 8));
    }
    return bits;
}

/* Copy @data, and leave space for @more_bytes after it. */
static uint8_t *copy_buffer(struct export_block *block, struct bytes data, size_t more_bytes)
{
    return memcpy(take_memory(block, data.count + more_bytes), data.data, data.count);
}

/* Return at least the memory that fill_array takes. */
static size_t array_bytes(const struct vector *vector)
{
    return padded_bytes(EXPORT_BUFFERS_MAX * sizeof(void *)) +
           padded_bytes((vector->count + 7) / 8) +
           padded_bytes(vector->cells.count + sizeof(uint32_t)) + padded_bytes(vector->text.count);
}

static void fill_array(struct export_block *block,
                       const struct arrow_builder *builder,
                       const struct column *column,
                       struct ArrowArray *array)
{
    const struct vector *vector = &builder->vectors[column->index];
    const struct bytes cells = outbuf_bytes(&vector->cells);
    const void **buffers = take_memory(block, EXPORT_BUFFERS_MAX * sizeof(void *));
    enum column_kind kind = column->type.kind;

    *array = (struct ArrowArray){.length = (int64_t)vector->count,
                                 .n_children = column->child_count,
                                 .buffers = buffers,
                                 .release = release_array,
                                 .private_data = block->header};
    for (size_t at = 0; at < vector->count; at++) {
        array->null_count += vector->validity.data[at] == 0;
    }
    buffers[array->n_buffers++] =
        array->null_count > 0 ? copy_bits(block, outbuf_bytes(&vector->validity)) : nullptr;
    if (kind == COLUMN_BOOLEAN) {
        buffers[array->n_buffers++] = copy_bits(block, cells);
    } else if (arrow_builder_has_starts(kind)) {
        uint32_t end = arrow_builder_next_start(builder, column);
        uint8_t *starts = copy_buffer(block, cells, sizeof end);
        memcpy(starts + cells.count, &end, sizeof end);
        buffers[array->n_buffers++] = starts;
    } else if (kind != COLUMN_STRUCT) {
        buffers[array->n_buffers++] = copy_buffer(block, cells, 0);
    }
    if (column_has_text(kind)) {
        buffers[array->n_buffers++] = copy_buffer(block, outbuf_bytes(&vector->text), 0);
    }
}

enum pyr_err export_batch(struct arrow_builder *builder,
                          struct ArrowArray *ret_batch,
                          struct pyr_error *reterr)
{
    const struct columns *columns = builder->columns;
    size_t count = count_slots(columns);
    size_t bytes = padded_bytes(count * sizeof(struct ArrowArray)) +
                   padded_bytes(count * sizeof(void *)) + padded_bytes(sizeof(void *));
    struct export_block block;

    TRY(arrow_builder_finish(builder, reterr));
    for (uint32_t index = 0; index < columns->count; index++) {
        bytes += array_bytes(&builder->vectors[index]);
    }
    if (!begin_export(columns, bytes, &block)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a record batch");
    }
    struct ArrowArray *arrays = take_memory(&block, count * sizeof *arrays);
    struct ArrowArray **slots = take_memory(&block, count * sizeof(void *));
    const void **no_validity = take_memory(&block, sizeof(void *));
    for (const struct column *column = columns->first; column; column = column->next) {
        if (column != columns->flattened) {
            fill_array(&block, builder, column, &arrays[column->slot]);
            arrays[column->slot].children = slots + column->child_slot;
            slots[column->slot] = &arrays[column->slot];
        }
    }
    *no_validity = nullptr;
    *ret_batch = (struct ArrowArray){.length = (int64_t)builder->row_count,
                                     .n_buffers = 1,
                                     .n_children = columns->top_count,
                                     .buffers = no_validity,
                                     .children = slots,
                                     .release = release_array,
                                     .private_data = block.header};
    arrow_builder_clear(builder);
    return PYR_OK;
}
