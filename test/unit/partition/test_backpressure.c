/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a follower admits uncommitted batches of earlier epochs:
 * partition/shard/backpressure.c.
 */
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/shard/internal.h"
#include "record/builder.h"

enum {
    LOGS = 5,
    BATCHES = 32,
    BATCH_BYTES = 8 << 10, /* Sized so that only about half of the logs fit in the cache. */
    CACHE_BYTES = 1 << 20,
    EPOCH = 1025,
    PROMISE = 2050,
    TURNS_MAX = 5000,
};

static struct shard_fixture life;

/* Open log @number. Higher numbers get lower log ids. */
static struct partition *replica_open(int number)
{
    const char name[] = {'l', 'o', 'g', '-', (char)('0' + number), 0};
    const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                              .is_cached = true,
                                              .is_replicated = true,
                                              .id = {.value = {(uint8_t)(LOGS - number)}},
                                              .segment_bytes = 1 << 20};
    struct partition *replica = NULL;
    CHECK_INT(shard_partition_open(life.shard, name, &options, &replica, &life.error), PYR_OK);
    CHECK_INT(partition_promise(replica, PROMISE, &life.error), PYR_OK);
    return replica;
}

/* Append the next old-epoch batch to @replica or, last, the new leader's epoch start batch. Returns
 * whether it was admitted. */
static bool follow(struct partition *replica)
{
    static uint8_t memory[BATCH_BYTES];
    static const uint8_t value[BATCH_BYTES - 256];
    const struct record record = {.timestamp = 1, .value = {value, sizeof value}};
    struct builder builder;
    size_t taken = 0;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    batch_set_offset_and_epoch(batch, replica->offset_end,
                               replica->offset_end < BATCHES - 1 ? EPOCH : PROMISE);
    enum pyr_err err = partition_append_follower(replica, (struct bytes){batch.data, batch.count},
                                                 0, &taken, &life.error);
    CHECK(err == PYR_OK || err == PYR_ERR_BUSY);
    return err == PYR_OK;
}

/* Append the next batch, and commit the log once it has all of them. Returns whether it just
 * did. */
static bool catch_up_step(struct partition *replica)
{
    if (replica->offset_end == BATCHES || !follow(replica) || replica->offset_end < BATCHES) {
        return false;
    }
    CHECK_INT(partition_commit_to(replica, BATCHES, NULL), PYR_OK);
    return true;
}

/* A log commits only after it has all old-epoch batches. If the cache filled with a part of each
 * log, none would ever commit. */
TEST(uncommitted, catches_up_one_log_at_a_time)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *replicas[LOGS];
    int caught_up = 0;
    int first = -1;
    shard_case_init(&life, disk, 5);
    life.mask = 0;
    life.cache_bytes_max = CACHE_BYTES;
    life.wal_files_max = 64;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    for (int number = 0; number < LOGS; number++) {
        replicas[number] = replica_open(number);
    }

    for (int turn = 0; turn < TURNS_MAX; turn++) {
        int number = turn % LOGS;
        if (catch_up_step(replicas[number])) {
            first = caught_up++ == 0 ? number : first;
        }
        shard_case_tick(&life);
    }

    CHECK_INT(caught_up, LOGS);
    CHECK_INT(first, LOGS - 1); /* The log with the lowest id goes first. */
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}
