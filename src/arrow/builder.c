/* SPDX-License-Identifier: Apache-2.0 */
#include "arrow/builder.h"

#include "arrow/cell.h"
#include "base/assert.h"

/* -- Vectors -- */

static enum pyr_err check_vector(const struct vector *vector, struct pyr_error *reterr)
{
    if (vector->validity.has_failed || vector->cells.has_failed || vector->text.has_failed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a record batch");
    }
    return PYR_OK;
}

/* Append @cell to @column, or a null if it is NULL. */
static void push_cell(struct arrow_builder *builder,
                      const struct column *column,
                      const struct cell *cell)
{
    static const struct cell zero;
    struct vector *vector = &builder->vectors[column->index];
    enum column_kind kind = column->type.kind;

    outbuf_put_byte(&vector->validity, cell != nullptr);
    if (arrow_builder_has_starts(kind)) {
        uint32_t start = arrow_builder_next_start(builder, column);
        outbuf_put(&vector->cells, (struct bytes){(const uint8_t *)&start, sizeof start});
    } else if (outbuf_grow(&vector->cells, sizeof zero.as)) { /* A constant size is faster. */
        memcpy(vector->cells.data + vector->cells.count, cell ? &cell->as : &zero.as,
               sizeof zero.as);
        vector->cells.count += column_kinds[kind].cell_bytes;
    }
    if (cell && (kind == COLUMN_STRING || kind == COLUMN_BINARY)) {
        outbuf_put(&vector->text, cell->text);
    }
    vector->count++;
}

static void pad_vector(struct arrow_builder *builder, const struct column *column, size_t count)
{
    while (builder->vectors[column->index].count < count) {
        push_cell(builder, column, nullptr);
    }
}

/* Remove the cells of @column from @count on, but leave its descendants to the caller. */
static void cut_vector(struct arrow_builder *builder, const struct column *column, size_t count)
{
    struct vector *vector = &builder->vectors[column->index];
    enum column_kind kind = column->type.kind;
    uint32_t start = 0;

    if (vector->count > count) {
        vector->validity.count = count;
        vector->cells.count = count * column_kinds[kind].cell_bytes;
        vector->count = count;
        if (arrow_builder_has_starts(kind)) {
            memcpy(&start, vector->cells.data + vector->cells.count, sizeof start);
        }
    } else if (arrow_builder_has_starts(kind)) {
        start = arrow_builder_next_start(builder, column);
    }
    vector->child_count = kind == COLUMN_STRUCT ? vector->count : start;
    if (column_has_text(kind)) {
        vector->text.count = start;
    }
}

/* -- Values -- */

static enum pyr_err refuse_value(const struct column *column, struct pyr_error *reterr)
{
    const struct column_type *type = &column->type;
    const char *name = column_kinds[type->kind].name;

    if (type->kind == COLUMN_DECIMAL) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "it does not fit into the column '%.*s', whose type is %s(%u, %u)",
                       TEXT_ARGS(column->name), name, type->digits + type->scale, type->scale);
    }
    return err_set(
        reterr, PYR_ERR_INVALID, "it does not fit into the column '%.*s', whose type is %s%s",
        TEXT_ARGS(column->name), name, type->scale == SECOND_DIGITS_MAX ? " in nanoseconds" : "");
}

/* Find the field @name of the struct of @level, and prepare it for a value in the last row. */
static enum pyr_err enter_field(struct arrow_builder *builder,
                                struct builder_level *level,
                                struct bytes name,
                                struct pyr_error *reterr)
{
    const struct column *field = column_find_child(level->column, level->previous, name);
    size_t count = builder->vectors[level->column->index].count;

    if (!field || builder->vectors[field->index].count == count) {
        err_fill(reterr, PYR_ERR_INVALID, "the field '%.*s' %s", TEXT_ARGS(name),
                 field ? "occurs twice" : "has no column");
        return PYR_ERR_INVALID;
    }
    pad_vector(builder, field, count - 1);
    level->previous = field;
    return PYR_OK;
}

/* Find the column whose next cell is the value of @event. */
static enum pyr_err find_column(struct arrow_builder *builder,
                                const struct event *event,
                                const struct column **ret_column,
                                struct pyr_error *reterr)
{
    static const struct cell nested;
    struct builder_level *level =
        builder->depth > 0 ? &builder->levels[builder->depth - 1] : nullptr;
    const struct column *column = builder->root;

    if (level && level->column->type.kind == COLUMN_STRUCT) {
        TRY(enter_field(builder, level, event->name, reterr));
        column = level->previous;
    } else if (level && level->column->type.kind == COLUMN_LIST) {
        column = level->column->child;
    } else if (level && event->is_key) {
        push_cell(builder, level->column->child, &nested);
        column = level->column->child->child;
    } else if (level) {
        column = level->column->child->child->sibling;
    }
    bool is_branch = column->type.kind == COLUMN_STRUCT && event->kind != EVENT_NULL &&
                     column_union_is_struct(event->union_type);
    if (is_branch) {
        struct builder_level branches = {.column = column};
        push_cell(builder, column, &nested);
        TRY(enter_field(builder, &branches, layout_type_name(event->type), reterr));
        column = branches.previous;
    }
    *ret_column = column;
    return PYR_OK;
}

/* Append @event to the JSON text of the column that `json` writes. */
static enum pyr_err put_as_text(struct arrow_builder *builder,
                                const struct event *event,
                                struct pyr_error *reterr)
{
    static const struct column_type text_type = {.kind = COLUMN_JSON};
    struct event bare = *event;
    struct cell cell;

    if (!cell_convert(&text_type, event, &cell)) {
        return err_set(reterr, PYR_ERR_INVALID, "a string is not valid UTF-8");
    }
    if (builder->text_depth == 0) {
        bare.name = (struct bytes){0};
        bare.is_key = false;
    }
    builder->bytes += bare.name.count;
    builder->text_depth += event_is_begin(event->kind);
    builder->text_depth -= event_is_end(event->kind);
    if (builder->json.sink.put(&builder->json.sink, &bare, reterr) != PYR_OK) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a record batch");
    }
    return PYR_OK;
}

static enum pyr_err build_event(struct sink *sink,
                                const struct event *event,
                                struct pyr_error *reterr)
{
    struct arrow_builder *builder = container_of(sink, struct arrow_builder, sink);
    const struct column *column = nullptr;
    struct cell cell = {0};

    builder->bytes += ARROW_VALUE_BYTES + event->bytes.count;
    if (builder->bytes - builder->row_start_bytes > ARROW_RECORD_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "the decoded record exceeds %d MiB",
                       ARROW_RECORD_BYTES_MAX / (int)MIB);
    }
    if (builder->text_depth > 0) {
        return put_as_text(builder, event, reterr);
    }
    if (event_is_end(event->kind)) {
        builder->depth--;
        return PYR_OK;
    }
    if (builder->depth == 0) {
        builder->root_type = event->type;
    }
    TRY(find_column(builder, event, &column, reterr));
    bool is_null = event->kind == EVENT_NULL;
    if (!is_null && !cell_convert(&column->type, event, &cell)) {
        return refuse_value(column, reterr);
    }
    struct vector *vector = &builder->vectors[column->index];
    push_cell(builder, column, is_null ? nullptr : &cell);
    if (builder->depth > 0 &&
        builder->levels[builder->depth - 1].column->type.kind != COLUMN_STRUCT) {
        builder->bytes += (size_t)ARROW_VALUE_BYTES * column->descendant_count; /* For nulls. */
    }
    if (!is_null && column->type.kind == COLUMN_JSON) {
        builder->json = json_sink_of(&vector->text);
        TRY(put_as_text(builder, event, reterr));
    } else if (event_is_begin(event->kind)) {
        ASSERT(builder->depth <= column->depth && column->depth <= ARROW_DEPTH_MAX);
        builder->levels[builder->depth++] = (struct builder_level){.column = column};
    }
    return PYR_OK;
}

/* -- Rows and batches -- */

enum pyr_err arrow_builder_init(struct arrow_builder *builder,
                                struct io *io,
                                const struct columns *columns,
                                struct pyr_error *reterr)
{
    const struct outbuf empty = {.io = io, .bytes_max = INT32_MAX}; /* Starts have 32 bits. */

    *builder = (struct arrow_builder){
        .sink = {.put = build_event, .refuses_unknown_fields = true},
        .io = io,
        .columns = columns,
        .vectors = io_alloc(io, columns->count * sizeof(struct vector), alignof(struct vector))};
    if (!builder->vectors) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a record batch");
    }
    for (uint32_t index = 0; index < columns->count; index++) {
        builder->vectors[index] = (struct vector){.validity = empty, .cells = empty, .text = empty};
    }
    return PYR_OK;
}

void arrow_builder_free(struct arrow_builder *builder)
{
    if (!builder->vectors) {
        return;
    }
    for (uint32_t index = 0; index < builder->columns->count; index++) {
        outbuf_free(&builder->vectors[index].validity);
        outbuf_free(&builder->vectors[index].cells);
        outbuf_free(&builder->vectors[index].text);
    }
    io_free(builder->io, builder->vectors);
    builder->vectors = nullptr;
}

void arrow_builder_add_row(struct arrow_builder *builder)
{
    builder->row_count++;
    builder->bytes += (size_t)ARROW_VALUE_BYTES * builder->columns->count; /* For nulls. */
    builder->row_start_bytes = builder->bytes;
}

struct sink *arrow_builder_sink(struct arrow_builder *builder, const struct column *root)
{
    ASSERT(!root->parent && builder->vectors[root->index].count < builder->row_count);

    pad_vector(builder, root, builder->row_count - 1);
    builder->root = root;
    builder->depth = 0;
    builder->text_depth = 0;
    return &builder->sink;
}

enum pyr_err arrow_builder_clear_row(struct arrow_builder *builder, struct pyr_error *reterr)
{
    ASSERT(builder->row_count > 0);

    for (const struct column *column = builder->columns->first; column; column = column->next) {
        const struct column *parent = column->parent;
        TRY(check_vector(&builder->vectors[column->index], reterr));
        cut_vector(builder, column,
                   parent ? builder->vectors[parent->index].child_count : builder->row_count - 1);
    }
    builder->row_start_bytes = builder->bytes;
    return PYR_OK;
}

enum pyr_err arrow_builder_finish(struct arrow_builder *builder, struct pyr_error *reterr)
{
    for (const struct column *column = builder->columns->first; column; column = column->next) {
        const struct column *parent = column->parent;
        if (!parent) {
            pad_vector(builder, column, builder->row_count);
        } else if (parent->type.kind == COLUMN_STRUCT) {
            pad_vector(builder, column, builder->vectors[parent->index].count);
        }
        TRY(check_vector(&builder->vectors[column->index], reterr));
    }
    return PYR_OK;
}

void arrow_builder_clear(struct arrow_builder *builder)
{
    for (uint32_t index = 0; index < builder->columns->count; index++) {
        struct vector *vector = &builder->vectors[index];
        vector->count = 0;
        outbuf_clear(&vector->validity);
        outbuf_clear(&vector->cells);
        outbuf_clear(&vector->text);
    }
    builder->row_count = 0;
    builder->bytes = 0;
}
