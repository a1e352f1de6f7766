/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The permanent 16-byte random id of a partition's log.
 *
 * A topic name can be reused after deletion; the id distinguishes the old log's data from the new
 * one's.
 */
#pragma once

#include <stdint.h>
#include <string.h>

#define LOG_ID_BYTES       16
#define LOG_ID_TOPIC_BYTES 12 /* Prefix shared by all logs of a topic. */
#define TOPIC_ID_BYTES     16

/* Random except for the last four bytes, which are zero. All zeros means no topic. */
struct topic_id {
    uint8_t value[TOPIC_ID_BYTES];
};

/* All zeros means no log. */
struct log_id {
    uint8_t value[LOG_ID_BYTES];
};

/** Return whether @left and @right name the same log. */
static inline bool log_id_equal(const struct log_id *left, const struct log_id *right)
{
    return memcmp(left->value, right->value, LOG_ID_BYTES) == 0;
}
