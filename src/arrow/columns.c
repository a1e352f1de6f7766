/* SPDX-License-Identifier: Apache-2.0 */
#include "arrow/columns.h"

#include <strings.h>

#include "base/assert.h"

/* Each value of Protobuf's Decimal has its own scale. Its column has Spark's default type. */
enum { PROTOBUF_DECIMAL_SCALE = 18 };

const struct column_kind_info column_kinds[COLUMN_KIND_COUNT] = {
    [COLUMN_BOOLEAN] = {"boolean", "b", 1},
    [COLUMN_INT32] = {"int32", "i", 4},
    [COLUMN_INT64] = {"int64", "l", 8},
    [COLUMN_FLOAT] = {"float", "f", 4},
    [COLUMN_DOUBLE] = {"double", "g", 8},
    [COLUMN_UINT64] = {"uint64", "L", 8},
    [COLUMN_DECIMAL] = {"decimal", "d:", 16},
    [COLUMN_DATE] = {"date", "tdD", 4},
    [COLUMN_TIME] = {"time", "ttu", 8},
    [COLUMN_TIMESTAMP] = {"timestamp", "ts?:UTC", 8},
    [COLUMN_LOCAL_TIMESTAMP] = {"local timestamp", "ts?:", 8},
    [COLUMN_DURATION] = {"duration", "tDn", 8},
    [COLUMN_STRING] = {"UTF-8 string", "u", 4},
    [COLUMN_BINARY] = {"binary", "z", 4},
    [COLUMN_JSON] = {"JSON text in UTF-8", "u", 4},
    [COLUMN_STRUCT] = {"struct", "+s", 0},
    [COLUMN_LIST] = {"list", "+l", 4},
    [COLUMN_MAP] = {"map", "+m", 4},
};

static const struct column_type json_type = {.kind = COLUMN_JSON};

/* -- Types -- */

static struct column_type type_of_time(const struct layout_type *type)
{
    bool has_nanoseconds = type->kind == KIND_MESSAGE || type->scale > 6;
    uint32_t scale = has_nanoseconds ? 9 : type->scale > 3 ? 6 : 3;

    switch ((uint32_t)type->logical) {
    case LOGICAL_DATE:
        return (struct column_type){.kind = COLUMN_DATE};
    case LOGICAL_TIME:
        return (struct column_type){.kind = COLUMN_TIME, .scale = 6};
    case LOGICAL_TIMESTAMP:
        return (struct column_type){.kind = COLUMN_TIMESTAMP, .scale = scale};
    default:
        return (struct column_type){.kind = COLUMN_LOCAL_TIMESTAMP, .scale = scale};
    }
}

static struct column_type decimal_type(uint32_t scale, uint32_t precision)
{
    if (precision == 0 || precision < scale || precision > ARROW_DECIMAL_DIGITS_MAX) {
        return json_type;
    }
    return (struct column_type){COLUMN_DECIMAL, scale, precision - scale};
}

struct column_type column_type_of(enum event_kind kind, const struct layout_type *type)
{
    static const enum column_kind kinds[] = {
        [EVENT_BOOLEAN] = COLUMN_BOOLEAN, [EVENT_INTEGER] = COLUMN_INT64,
        [EVENT_UNSIGNED] = COLUMN_UINT64, [EVENT_FLOAT] = COLUMN_FLOAT,
        [EVENT_DOUBLE] = COLUMN_DOUBLE,   [EVENT_NUMBER] = COLUMN_DOUBLE,
        [EVENT_STRING] = COLUMN_STRING,   [EVENT_BYTES] = COLUMN_BINARY,
        [EVENT_RECORD] = COLUMN_STRUCT,   [EVENT_LIST] = COLUMN_LIST,
        [EVENT_MAP] = COLUMN_MAP};

    ASSERT(!event_is_end(kind));

    if (kind == EVENT_DURATION) {
        return (struct column_type){.kind = COLUMN_DURATION, .scale = SECOND_DIGITS_MAX};
    }
    if (!type) {
        return (struct column_type){.kind = kinds[kind]};
    }
    if (kind == EVENT_TIME) {
        return type_of_time(type);
    }
    if (kind == EVENT_DECIMAL) {
        return type->kind == KIND_MESSAGE
                   ? decimal_type(PROTOBUF_DECIMAL_SCALE, ARROW_DECIMAL_DIGITS_MAX)
                   : decimal_type(type->scale, type->precision);
    }
    const struct layout_kind_info *info = &layout_kinds[type->kind];
    if (kind == EVENT_INTEGER && info->bits == 32 && info->is_signed) {
        return (struct column_type){.kind = type->kind == KIND_ENUM ? COLUMN_STRING : COLUMN_INT32};
    }
    return (struct column_type){.kind = kinds[kind]};
}

bool column_union_is_struct(const struct layout_type *type)
{
    if (!type || type->member_count < 2) {
        return false;
    }
    return type->member_count > 2 ||
           (type->members[0].type->kind != KIND_NULL && type->members[1].type->kind != KIND_NULL);
}

/* Return the narrowest type that holds both @left and @right. */
static struct column_type common_type(struct column_type left, struct column_type right)
{
    enum column_kind lower = MIN(left.kind, right.kind);
    enum column_kind higher = MAX(left.kind, right.kind);
    uint32_t scale = MAX(left.scale, right.scale);

    if (lower == COLUMN_UNKNOWN) {
        return left.kind == COLUMN_UNKNOWN ? right : left;
    }
    if (lower == COLUMN_DECIMAL && higher == COLUMN_DECIMAL) {
        return decimal_type(scale, scale + MAX(left.digits, right.digits));
    }
    if (lower == higher || (lower == COLUMN_STRING && higher == COLUMN_BINARY)) {
        return (struct column_type){.kind = higher, .scale = scale};
    }
    if (lower >= COLUMN_INT32 && higher <= COLUMN_DOUBLE) {
        return (struct column_type){.kind = higher == COLUMN_INT64 ? COLUMN_INT64 : COLUMN_DOUBLE};
    }
    return json_type;
}

/* -- The trees -- */

static struct column *add_column(struct columns *columns, struct bytes name)
{
    struct column *column = region_alloc(&columns->region, 1, sizeof *column);

    if (column) {
        column->name = region_copy(&columns->region, name);
        column->index = columns->count++;
        *(columns->last ? &columns->last->next : &columns->first) = column;
        columns->last = column;
    }
    return column;
}

struct column *columns_add(struct columns *columns, const char *name, struct column_type type)
{
    struct column *column = add_column(columns, bytes_of_text(name));

    if (column) {
        columns_widen(columns, column, type);
    }
    return columns->region.has_failed ? nullptr : column;
}

struct column *column_find_child(const struct column *parent,
                                 const struct column *previous,
                                 struct bytes name)
{
    struct column *child = previous ? previous->sibling : nullptr;

    for (uint32_t count = 0; count < parent->child_count; count++) {
        child = child ? child : parent->child;
        if (bytes_equal(child->name, name)) {
            return child;
        }
        child = child->sibling;
    }
    return nullptr;
}

struct column *columns_get_child(struct columns *columns, struct column *parent, struct bytes name)
{
    struct column **link = &parent->child;
    ASSERT(column_is_nested(parent->type.kind));

    for (; *link; link = &(*link)->sibling) {
        if (bytes_equal((*link)->name, name)) {
            return *link;
        }
    }
    bool is_allowed = columns->count < ARROW_COLUMNS_MAX &&
                      parent->child_count < ARROW_FIELDS_MAX && parent->depth < ARROW_DEPTH_MAX &&
                      (name.count == 0 || !memchr(name.data, 0, name.count));
    struct column *child = is_allowed ? add_column(columns, name) : nullptr;
    if (!child) {
        parent->type = json_type;
        return nullptr;
    }
    child->parent = parent;
    child->depth = parent->depth + 1;
    parent->child_count++;
    *link = child;
    return child;
}

static void add_map_entries(struct columns *columns, struct column *map)
{
    struct column *entries = columns_get_child(columns, map, bytes_of_text("entries"));

    if (!entries) {
        return;
    }
    entries->type.kind = COLUMN_STRUCT;
    if (!columns_get_child(columns, entries, bytes_of_text("key")) ||
        !columns_get_child(columns, entries, bytes_of_text("value"))) {
        map->type = json_type;
    }
}

void columns_widen(struct columns *columns, struct column *column, struct column_type type)
{
    bool is_new = column->type.kind == COLUMN_UNKNOWN;

    column->type = common_type(column->type, type);
    if (column->type.kind == COLUMN_DOUBLE && column->has_large_integer) {
        column->type = json_type;
    }
    if (is_new && type.kind == COLUMN_LIST) {
        (void)columns_get_child(columns, column, bytes_of_text("item"));
    } else if (is_new && type.kind == COLUMN_MAP) {
        add_map_entries(columns, column);
    }
}

/* -- The types of a layout -- */

/* A column that must still be widened. */
struct widening {
    struct column *column;
    const struct layout_type *type;
    bool is_repeated; /* The column holds a list or a map of `type`. */
    const struct widening *parent;
    struct widening *next;
};

struct layout_walk {
    struct columns *columns;
    struct region region;
    struct widening *last;
};

/* Queue the widening of @column, unless that is NULL. */
static void queue_widening(struct layout_walk *walk,
                           const struct widening *parent,
                           struct column *column,
                           const struct layout_type *type,
                           bool is_repeated)
{
    struct widening *item = column ? region_alloc(&walk->region, 1, sizeof *item) : nullptr;

    if (item) {
        *item = (struct widening){column, type, is_repeated, parent, nullptr};
        walk->last->next = item;
        walk->last = item;
    }
}

static bool is_recursive(const struct widening *item)
{
    for (const struct widening *outer = item->parent; outer; outer = outer->parent) {
        if (outer->type == item->type && !outer->is_repeated) {
            return true;
        }
    }
    return false;
}

static void widen_to_union(struct layout_walk *walk, const struct widening *item)
{
    bool is_struct = column_union_is_struct(item->type);

    if (is_struct) {
        columns_widen(walk->columns, item->column, (struct column_type){.kind = COLUMN_STRUCT});
    }
    for (uint32_t index = 0; index < item->type->member_count; index++) {
        const struct layout_type *branch = item->type->members[index].type;
        struct column *column = item->column;
        if (branch->kind == KIND_NULL || column->type.kind == COLUMN_JSON) {
            continue;
        }
        if (is_struct) {
            column = columns_get_child(walk->columns, column, layout_type_name(branch));
        }
        queue_widening(walk, item, column, branch, false);
    }
}

static void widen_fields(struct layout_walk *walk, const struct widening *item)
{
    static const struct layout_type count_type = {.kind = KIND_UINT32};
    const struct layout_type *type = item->type;
    bool is_duration = type->kind == KIND_FIXED;
    size_t count = is_duration ? COUNT_OF(event_duration_fields) : type->member_count;

    for (size_t index = 0; index < count && item->column->type.kind == COLUMN_STRUCT; index++) {
        const struct layout_member *field = is_duration ? nullptr : &type->members[index];
        const struct bytes name = field ? field->name : bytes_of_text(event_duration_fields[index]);
        queue_widening(walk, item, columns_get_child(walk->columns, item->column, name),
                       field ? field->type : &count_type, field && field->label == LABEL_REPEATED);
    }
}

static void widen_map(struct layout_walk *walk, const struct widening *item)
{
    static const struct layout_type string_type = {.kind = KIND_STRING};
    const struct layout_type *type = item->type;
    struct column *key = item->column->child->child;
    bool is_entry = item->is_repeated;

    queue_widening(walk, item, key, is_entry ? type->members[0].type : &string_type, false);
    queue_widening(walk, item, key->sibling, is_entry ? type->members[1].type : type->item, false);
}

static void widen_to_type(struct layout_walk *walk, const struct widening *item)
{
    const struct layout_type *type = item->type;
    struct column *column = item->column;
    enum event_kind kind = type->logical == LOGICAL_MAP_ENTRY ? EVENT_MAP : EVENT_LIST;

    if (!item->is_repeated) {
        if (type->kind == KIND_UNION) {
            widen_to_union(walk, item);
            return;
        }
        type = type->logical == LOGICAL_WRAPPER ? type->members[0].type : type;
        kind = event_kind_of(type);
    }
    bool is_endless = kind == EVENT_RECORD && is_recursive(item);
    columns_widen(walk->columns, column, is_endless ? json_type : column_type_of(kind, type));
    if (kind == EVENT_RECORD) {
        widen_fields(walk, item);
    } else if (kind == EVENT_LIST && column->type.kind == COLUMN_LIST) {
        queue_widening(walk, item, column->child, item->is_repeated ? type : type->item, false);
    } else if (kind == EVENT_MAP && column->type.kind == COLUMN_MAP) {
        widen_map(walk, item);
    }
}

static enum pyr_err refuse_columns(struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the columns");
}

enum pyr_err columns_add_type(struct columns *columns,
                              struct column *column,
                              const struct layout_type *type,
                              struct pyr_error *reterr)
{
    struct widening first = {.column = column, .type = type};
    struct layout_walk walk = {
        .columns = columns,
        .region = {.io = columns->region.io, .bytes_max = columns->region.bytes_max},
        .last = &first};

    for (const struct widening *item = &first; item; item = item->next) {
        widen_to_type(&walk, item);
    }
    bool has_failed = walk.region.has_failed;
    region_clear(&walk.region);
    return has_failed ? refuse_columns(reterr) : PYR_OK;
}

/* -- Freezing -- */

/* Give @column its final type, and return whether it is still needed. */
static bool settle_column(struct column *column)
{
    bool is_empty = column->type.kind == COLUMN_STRUCT && column->child_count == 0;
    bool is_needed = !column->parent || column->parent->child_count > 0;

    if (column->type.kind == COLUMN_UNKNOWN || is_empty) { /* Parquet has no empty struct. */
        column->type = json_type;
    }
    if (!is_needed || !column_is_nested(column->type.kind)) {
        column->child = nullptr;
        column->child_count = 0;
    }
    return is_needed;
}

/* DuckDB ignores the case of names. */
static bool has_field_like(const struct column *parent, struct bytes name)
{
    for (const struct column *field = parent->child; field; field = field->sibling) {
        if (field->name.count == name.count &&
            strncasecmp((const char *)field->name.data, (const char *)name.data, name.count) == 0) {
            return true;
        }
    }
    return false;
}

static void make_name_unique(struct columns *columns, struct column *column)
{
    while (has_field_like(columns->flattened, column->name)) {
        uint8_t *longer = region_alloc(&columns->region, column->name.count + 1, 1);
        if (!longer) {
            return;
        }
        longer[0] = '_';
        memcpy(longer + 1, column->name.data, column->name.count);
        column->name = (struct bytes){longer, column->name.count + 1};
    }
}

static void assign_slots(struct columns *columns)
{
    uint32_t count = 0;

    for (struct column *column = columns->first; column; column = column->next) {
        bool is_top = !column->parent || column->parent == columns->flattened;
        if (is_top && column != columns->flattened) {
            column->slot = count++;
        }
    }
    columns->top_count = count;
    for (struct column *column = columns->first; column; column = column->next) {
        column->child_slot = count;
        for (struct column *child = column != columns->flattened ? column->child : nullptr; child;
             child = child->sibling) {
            child->slot = count++;
        }
    }
}

enum pyr_err columns_freeze(struct columns *columns,
                            const struct column *value,
                            struct pyr_error *reterr)
{
    columns->count = 0;
    for (struct column **link = &columns->first; *link;) {
        struct column *column = *link;
        if (!settle_column(column)) {
            *link = column->next;
            continue;
        }
        column->index = columns->count++;
        for (struct column *outer = column->parent; outer; outer = outer->parent) {
            outer->descendant_count++;
        }
        link = &column->next;
    }
    columns->last = nullptr;
    columns->flattened = value->type.kind == COLUMN_STRUCT ? value : nullptr;
    for (struct column *column = columns->first; column; column = column->next) {
        if (columns->flattened && !column->parent && column != value) {
            make_name_unique(columns, column);
        }
    }
    assign_slots(columns);
    return columns->region.has_failed ? refuse_columns(reterr) : PYR_OK;
}
