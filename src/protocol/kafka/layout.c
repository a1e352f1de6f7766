/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/layout.h"

#define ALL                     .version_last = KAFKA_NEVER
#define SINCE(first)            .version_first = (first), .version_last = KAFKA_NEVER
#define UNTIL(last)             .version_last = (last)
#define BETWEEN(first, last)    .version_first = (first), .version_last = (last)
#define NULLABLE                .is_nullable = true
#define NULLABLE_SINCE(version) .is_nullable = true, .nullable_since = (version)
#define DEFAULT(value)          .default_value = (value)
#define SINGLE                  .is_single = true
#define TAGGED_ARRAY(number)    .is_tagged = true, .tag = (number)
#define TAGGED_SINGLE(number)   TAGGED_ARRAY(number), SINGLE

/* Each table stands in a function of its own, where `self` can name the struct for offsetof. */
#define STRUCT(name, ...)                                                                   \
    static const struct kafka_layout *layout_of_##name(void)                                \
    {                                                                                       \
        typedef struct kafka_##name self;                                                   \
        static const struct kafka_field fields[] = {__VA_ARGS__};                           \
        static const struct kafka_layout layout = {fields, COUNT_OF(fields), sizeof(self)}; \
        return &layout;                                                                     \
    }
#define MEMBER(member, TYPE, c_type, ...) \
    {.name = #member,                     \
     .type = KAFKA_TYPE_##TYPE,           \
     .at = offsetof(self, member),        \
     .bytes = sizeof(c_type),             \
     __VA_ARGS__},
#define FIELD(TYPE, name, ...) MEMBER(name, TYPE, KAFKA_C_##TYPE, __VA_ARGS__)
#define ARRAY(TYPE, name, ...) MEMBER(name, TYPE, KAFKA_C_##TYPE, .is_array = true, __VA_ARGS__)
#define ROWS(type, name, ...)                                                            \
    MEMBER(name, ROW, struct kafka_##type, .is_array = true, .row = KAFKA_STRUCT_##type, \
           __VA_ARGS__)
#include "protocol/kafka/messages.def"

static const struct kafka_layout *(*const layouts[KAFKA_STRUCT_COUNT])(void) = {
#define STRUCT(name, ...) [KAFKA_STRUCT_##name] = layout_of_##name,
#include "protocol/kafka/messages.def"
};

static const struct kafka_api apis[KAFKA_API_KEY_END] = {
#define API(key, Name, name, first, last, flexible, handler) \
    [key] = {#Name,                                          \
             key,                                            \
             first,                                          \
             last,                                           \
             flexible,                                       \
             KAFKA_STRUCT_##name##_request,                  \
             KAFKA_STRUCT_##name##_response},
#include "protocol/kafka/apis.def"
};

const struct kafka_api *kafka_api_of(int32_t key)
{
    return key >= 0 && key < KAFKA_API_KEY_END && apis[key].name ? &apis[key] : nullptr;
}

const struct kafka_layout *kafka_layout_of(enum kafka_struct type)
{
    return layouts[type]();
}

void kafka_set_defaults(enum kafka_struct type, void *row)
{
    const struct kafka_layout *layout = kafka_layout_of(type);
    const struct kafka_field *end = layout->fields + layout->field_count;
    for (const struct kafka_field *field = layout->fields; field < end; field++) {
        void *value = (uint8_t *)row + field->at;
        bool is_text = field->type == KAFKA_TYPE_STRING || field->type == KAFKA_TYPE_BYTES;
        if (field->default_value != 0) {
            kafka_number_set(field, value, field->default_value);
        } else if (is_text && !field->is_array && !field->is_nullable) {
            *(struct bytes *)value = bytes_of_text("");
        }
    }
}

void *kafka_rows_create(struct region *region, enum kafka_struct type, size_t count)
{
    size_t bytes = kafka_layout_of(type)->bytes;
    uint8_t *rows = region_alloc(region, count, bytes);
    if (rows && count > 0) {
        kafka_set_defaults(type, rows);
        for (size_t index = 1; index < count; index++) {
            memcpy(rows + index * bytes, rows, bytes);
        }
    }
    return rows;
}

/* The size of struct kafka_array without its trailing padding. Only this much may be copied,
 * because a message struct may keep its next field where the padding would be. */
enum { ARRAY_BYTES = offsetof(struct kafka_array, count) + sizeof(uint32_t) };

struct kafka_array kafka_array_get(const void *value)
{
    struct kafka_array array;
    memcpy(&array, value, ARRAY_BYTES);
    return array;
}

void kafka_array_set(void *value, struct kafka_array array)
{
    memcpy(value, &array, ARRAY_BYTES);
}

static void enter(struct kafka_walk *walk, enum kafka_struct type, struct kafka_array rows)
{
    ASSERT(walk->depth < KAFKA_DEPTH_MAX);

    const struct kafka_layout *layout = kafka_layout_of(type);
    walk->levels[walk->depth++] =
        (struct kafka_walk_level){.layout = layout,
                                  .next = layout->fields,
                                  .end = layout->fields + layout->field_count,
                                  .row = bytes_unconst(rows.elements),
                                  .rows_left = rows.count};
}

void kafka_walk_start(struct kafka_walk *walk,
                      enum kafka_struct type,
                      int16_t version,
                      void *message)
{
    *walk = (struct kafka_walk){.version = version};
    enter(walk, type, (struct kafka_array){message, 1});
}

bool kafka_walk_next_slow(struct kafka_walk *walk)
{
    if (walk->field && walk->field->type == KAFKA_TYPE_ROW) {
        struct kafka_array rows = kafka_array_get(walk->value);
        if (rows.count > 0) {
            enter(walk, walk->field->row, rows);
        }
    }
    if (walk->depth == 0) {
        return false;
    }
    struct kafka_walk_level *level = &walk->levels[walk->depth - 1];
    walk->tagged_count = 0;
    for (const struct kafka_field *field = level->next; field < level->end; field++) {
        if (!kafka_is_in_version(field, walk->version)) {
            continue;
        }
        if (!field->is_tagged) {
            level->next = field + 1;
            walk->field = field;
            walk->value = level->row + field->at;
            return true;
        }
        walk->tagged = field - walk->tagged_count++;
    }
    walk->field = nullptr;
    walk->value = level->row;
    level->next = level->layout->fields;
    level->row += level->layout->bytes;
    if (--level->rows_left == 0) {
        walk->depth--;
    }
    return true;
}
