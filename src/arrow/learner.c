/* SPDX-License-Identifier: Apache-2.0 */
#include "arrow/learner.h"

#include "arrow/cell.h"
#include "base/assert.h"

/* Return the column for the value of @event, or NULL if its parent holds JSON text. */
static struct column *find_learning_column(const struct learner *learner, const struct event *event)
{
    if (learner->depth == 0) {
        return learner->root;
    }
    struct column *parent = learner->open[learner->depth - 1];
    switch ((uint32_t)parent->type.kind) {
    case COLUMN_STRUCT:
        return columns_get_child(learner->columns, parent, event->name);
    case COLUMN_LIST:
        return parent->child;
    case COLUMN_MAP:
        return event->is_key ? parent->child->child : parent->child->child->sibling;
    default:
        return nullptr;
    }
}

/* Return the column for the branch of @event in the union @column, or NULL as above. */
static struct column *find_learning_branch(const struct learner *learner,
                                           struct column *column,
                                           const struct event *event)
{
    columns_widen(learner->columns, column, (struct column_type){.kind = COLUMN_STRUCT});
    if (column->type.kind != COLUMN_STRUCT) {
        return nullptr;
    }
    return columns_get_child(learner->columns, column, layout_type_name(event->type));
}

static void widen_to_value(struct columns *columns,
                           struct column *column,
                           const struct event *event)
{
    static const struct column_type double_type = {.kind = COLUMN_DOUBLE};
    struct column_type type = column_type_of(event->kind, event->type);
    struct cell cell;

    if (cell_is_integer(event)) {
        column->has_large_integer |= !cell_convert(&double_type, event, &cell);
    }
    if (event->kind == EVENT_NUMBER && cell_is_integer(event)) {
        type.kind = COLUMN_INT64;
    }
    columns_widen(columns, column, type);
    if (!cell_convert(&column->type, event, &cell)) {
        bool is_invalid_text = column->type.kind == COLUMN_STRING;
        type = (struct column_type){.kind = is_invalid_text ? COLUMN_BINARY : COLUMN_JSON};
        columns_widen(columns, column, type);
    }
}

static enum pyr_err learn_event(struct sink *sink, const struct event *event, struct pyr_error *)
{
    struct learner *learner = container_of(sink, struct learner, sink);

    if (event_is_end(event->kind)) {
        *(learner->text_depth > 0 ? &learner->text_depth : &learner->depth) -= 1;
        return PYR_OK;
    }
    struct column *column =
        learner->text_depth == 0 ? find_learning_column(learner, event) : nullptr;
    if (event->kind == EVENT_NULL) {
        return PYR_OK;
    }
    if (column && column_union_is_struct(event->union_type)) {
        column = find_learning_branch(learner, column, event);
    }
    if (column) {
        widen_to_value(learner->columns, column, event);
    }
    if (!event_is_begin(event->kind)) {
        return PYR_OK;
    }
    if (column && column_is_nested(column->type.kind)) {
        ASSERT(learner->depth <= column->depth && column->depth <= ARROW_DEPTH_MAX);
        learner->open[learner->depth++] = column;
    } else {
        learner->text_depth++;
    }
    return PYR_OK;
}

void learner_init(struct learner *learner, struct columns *columns, struct column *root)
{
    *learner = (struct learner){.sink = {.put = learn_event}, .columns = columns, .root = root};
}
