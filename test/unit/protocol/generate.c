/* SPDX-License-Identifier: Apache-2.0 */
#include "generate.h"

/* Keeps a message with nested large arrays or long strings small enough for a fast test. */
enum { REGION_BYTES_FOR_EXTREMES = 64 << 10 };

static void *allocate(struct region *region, size_t count, size_t bytes)
{
    void *memory = region_alloc(region, count, bytes);
    ASSERT(memory);
    return memory;
}

static bool is_extreme(const struct kafka_generator *generator)
{
    return generator->region->bytes < REGION_BYTES_FOR_EXTREMES &&
           prng_chance(generator->prng, 1, 40);
}

static int64_t random_number(struct prng *prng, const struct kafka_field *field)
{
    int64_t most = INT64_MAX >> (64 - 8 * field->bytes);
    const int64_t edges[] = {most, most - 1, -most - 1, -most, (int64_t)prng_next(prng), 1000};
    return prng_chance(prng, 1, 4) ? edges[prng_below(prng, sizeof edges / sizeof edges[0])]
                                   : prng_between(prng, -2, 4);
}

static struct bytes random_text(const struct kafka_generator *generator)
{
    /* The first two lie on both sides of the step from a one-byte to a two-byte varint. */
    static const size_t extremes[] = {126, 127, 249, 250, 256, 4097, INT16_MAX};
    struct prng *prng = generator->prng;
    size_t count = is_extreme(generator)
                       ? extremes[prng_below(prng, sizeof extremes / sizeof extremes[0])]
                       : prng_below(prng, 6);
    uint8_t *data = allocate(generator->region, count, 1);
    if (prng_chance(prng, 1, 2)) {
        prng_fill(prng, (struct bytes_mut){data, count});
    } else {
        memset(data, 'a' + (int)prng_below(prng, 3), count);
    }
    return (struct bytes){data, count};
}

static void fill_random(const struct kafka_generator *generator,
                        const struct kafka_field *field,
                        void *value)
{
    if (field->type <= KAFKA_TYPE_INT64) {
        kafka_number_set(field, value, random_number(generator->prng, field));
    } else if (field->type == KAFKA_TYPE_UUID) {
        prng_fill(generator->prng, (struct bytes_mut){value, field->bytes});
    } else if (field->type == KAFKA_TYPE_RECORDS) {
        struct bytes *pieces = allocate(generator->region, 2, sizeof *pieces);
        pieces[0] = random_text(generator);
        pieces[1] = random_text(generator);
        *(struct kafka_records *)value =
            (struct kafka_records){pieces, (uint32_t)prng_below(generator->prng, 3)};
    } else {
        *(struct bytes *)value = random_text(generator);
    }
}

static void fill_value(const struct kafka_generator *generator,
                       const struct kafka_field *field,
                       void *value)
{
    if (generator->prng) {
        fill_random(generator, field, value);
    }
    if (generator->adjust) {
        generator->adjust(generator->ctx, field, value);
    }
}

static uint32_t random_count(const struct kafka_generator *generator)
{
    static const uint32_t usual[] = {0, 1, 1, 1, 2, 3};
    return is_extreme(generator)
               ? (uint32_t)prng_below(generator->prng, 300)
               : usual[prng_below(generator->prng, sizeof usual / sizeof usual[0])];
}

static void fill_array(const struct kafka_generator *generator,
                       const struct kafka_field *field,
                       void *value)
{
    uint32_t count = generator->prng ? random_count(generator) : 1;
    count = generator->is_simple || field->is_single ? 1 : count;
    bool has_rows = field->type == KAFKA_TYPE_ROW;
    uint8_t *elements = has_rows ? kafka_rows_create(generator->region, field->row, count)
                                 : region_alloc(generator->region, count, field->bytes);
    ASSERT(elements);
    kafka_array_set(value, (struct kafka_array){elements, count});
    for (size_t index = 0; !has_rows && index < count; index++) {
        fill_value(generator, field, elements + index * field->bytes);
    }
}

static void fill_tagged(const struct kafka_generator *generator,
                        const struct kafka_field *field,
                        uint8_t *row)
{
    if (generator->prng && prng_chance(generator->prng, 1, 2)) {
        uint32_t count = field->is_single ? 1 : (uint32_t)prng_below(generator->prng, 20);
        void *elements = field->type == KAFKA_TYPE_ROW
                             ? kafka_rows_create(generator->region, field->row, count)
                             : region_alloc(generator->region, count, field->bytes);
        kafka_array_set(row + field->at, (struct kafka_array){elements, count});
    }
}

void kafka_generate(const struct kafka_generator *generator,
                    enum kafka_struct type,
                    int16_t version,
                    void *message)
{
    memset(message, 0, kafka_layout_of(type)->bytes);
    kafka_set_defaults(type, message);
    struct kafka_walk walk;
    kafka_walk_start(&walk, type, version, message);
    while (kafka_walk_next(&walk)) {
        const struct kafka_field *field = walk.field;
        for (uint32_t index = 0; index < walk.tagged_count; index++) {
            fill_tagged(generator, &walk.tagged[index], walk.value);
        }
        if (!field || (generator->prng && kafka_is_nullable(field, version) &&
                       prng_chance(generator->prng, 1, 5))) {
            continue;
        }
        (field->is_array ? fill_array : fill_value)(generator, field, walk.value);
    }
}

struct bytes kafka_join(const struct kafka_frame *frame, struct region *region)
{
    uint8_t *data = allocate(region, frame->bytes, 1);
    size_t at = 0;
    for (uint32_t index = 0; index < frame->piece_count; index++) {
        memcpy(data + at, frame->pieces[index].data, frame->pieces[index].count);
        at += frame->pieces[index].count;
    }
    ASSERT(at == frame->bytes);
    return (struct bytes){data, at};
}
