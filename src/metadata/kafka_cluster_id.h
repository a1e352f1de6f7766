/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The id of a cluster as Kafka writes it, in unpadded URL-safe Base64.
 */
#pragma once

#include <string.h>

#include "metadata/records.h"

enum { KAFKA_CLUSTER_ID_BYTES = (8 * CLUSTER_ID_BYTES + 5) / 6 };

/** Write the id @cluster to @ret_text, as KAFKA_CLUSTER_ID_BYTES characters without a NUL. */
static inline void kafka_put_cluster_id(const uint8_t *cluster, uint8_t *ret_text)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

    enum { DIGIT_BITS = 6 };

    uint8_t id[CLUSTER_ID_BYTES + 1] = {0};

    memcpy(id, cluster, CLUSTER_ID_BYTES);
    for (uint32_t index = 0; index < KAFKA_CLUSTER_ID_BYTES; index++) {
        uint32_t bit = index * DIGIT_BITS;
        uint32_t pair = (uint32_t)id[bit / 8] << 8 | id[(bit / 8) + 1];
        ret_text[index] = (uint8_t)digits[pair >> (16 - DIGIT_BITS - bit % 8) & 63];
    }
}
