/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tier mark: a control batch that records how much of a log is in the object store.
 * See docs/internals/tiering.md.
 */
#pragma once

#include <stdint.h>

/* The part of an object's key that makes it unique. Later uploads have higher stamps. */
struct tier_stamp {
    uint32_t generation; /* Of the cluster's claim on the store. 0 means that there is no object. */
    uint32_t epoch;      /* Of the leader that wrote the object. */
    uint32_t serial;     /* Counts that leader's objects from 1. */
};

enum tier_mode { TIER_NEVER_ON, TIER_ON, TIER_TURNED_OFF };

enum { TIER_FIRST_PHASE = 1 }; /* That of a topic which is tiered from its creation. */

struct tier_mark {
    uint32_t phase; /* Rises when tiering is turned on or off; see tier_mode_of. */
    struct tier_stamp manifest;
    int64_t start;         /* The first readable record offset. A trim may put it above `end`. */
    int64_t end;           /* The record offset at which the uploaded data ends. */
    int64_t timestamp_max; /* Of the uploaded records, or -1. */
    int64_t evicted_ms;    /* No record that is only in the store has a later timestamp. */
};

/** Return a negative number, 0 or a positive number if @left is below, equal to or above @right. */
static inline int tier_stamp_compare(struct tier_stamp left, struct tier_stamp right)
{
    if (left.generation != right.generation) {
        return left.generation < right.generation ? -1 : 1;
    }
    if (left.epoch != right.epoch) {
        return left.epoch < right.epoch ? -1 : 1;
    }
    return (left.serial > right.serial) - (left.serial < right.serial);
}

/** Return the first record offset that is neither uploaded nor trimmed. */
static inline int64_t tier_mark_next(const struct tier_mark *mark)
{
    return mark->start > mark->end ? mark->start : mark->end;
}

/** Decode @phase. Each change of the setting adds one to it, so odd phases are on. */
static inline enum tier_mode tier_mode_of(uint32_t phase)
{
    if (phase == 0) {
        return TIER_NEVER_ON;
    }
    return phase % 2 == 1 ? TIER_ON : TIER_TURNED_OFF;
}
