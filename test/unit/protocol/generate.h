/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Generates random, well-formed Kafka messages from the codec's tables.
 */
#pragma once

#include "base/prng.h"
#include "protocol/kafka/codec.h"

struct kafka_generator {
    /* If NULL, nothing is random: `adjust` gets the default of each value, and every array that is
     * not tagged has one element. */
    struct prng *prng;
    struct region *region; /* Must not run out. */
    /** May replace the random @value of @field, or of one of its elements. May be NULL. */
    void (*adjust)(void *ctx, const struct kafka_field *field, void *value);
    void *ctx;
    bool is_simple; /* Every array that is not null has one element. */
};

/** Fill @message, a struct of @type. Numbers, lengths and counts are mostly small and sometimes
 * extreme. The fields that @version lacks get their defaults. */
void kafka_generate(const struct kafka_generator *generator,
                    enum kafka_struct type,
                    int16_t version,
                    void *message);

/** Return the pieces of @frame joined together in @region. */
struct bytes kafka_join(const struct kafka_frame *frame, struct region *region);
