/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test fixture: the three replicas of replica_case.h with a compacted log, and a model of each
 * key's newest record.
 */
#pragma once

#include "base/prng.h"
#include "fault/replica_case.h"

enum {
    KEYS = 200,
    KEYS_HOT = 20, /* The other keys are written only where a test says so. */
    NO_VALUE = -1,
    SEGMENT_BYTES = 8192,
    VALUE_BYTES = 100,
    BATCH_CAPACITY = 1200,
    CRASH_POINTS = 16,
    TICKS_MAX = 10 * GROUP_TICKS_MAX, /* Enough for a repair to be tried several times. */
};

/* The expected contents of the log: the offset of each key's value, which is also stored in the
 * value, or NO_VALUE if the key was never written or was deleted. */
struct written {
    struct prng prng;
    int64_t newest[KEYS];
};

/* Run tick() until @condition holds. */
#define TICK_UNTIL(condition)                    \
    for (int ticks = 0; !(condition); ticks++) { \
        assert_true(ticks < TICKS_MAX);          \
        tick();                                  \
    }                                            \
    (void)0

/** Return replica @number. */
struct test_replica *node_of(int number);

/** Start three replicas of a compacted log and return the leader. */
int begin(struct written *keys);

/** Run one tick, forcing the compaction check that normally runs once per second. */
void tick(void);

/** Append a value or a tombstone for @key on @leader. */
void put(struct written *keys, int leader, uint8_t key, bool is_deleted);

/** Write all keys that are not hot, or delete every second one. */
void put_cold_keys(struct written *keys, int leader, bool is_deleted);

/** Overwrite and delete hot keys on @leader until *@mark has passed the current log end. */
void write_until_past(struct written *keys, int leader, const int64_t *mark);

/** Check that every replica has each key's newest record at its original offset. */
void check_replicas(const struct written *keys);
