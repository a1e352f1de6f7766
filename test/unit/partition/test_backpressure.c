/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a follower admits uncommitted batches of earlier epochs, and in which order large
 * batches get the WAL: partition/shard/backpressure.c.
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
    WAL_FILLING_BYTES = 1200 << 10, /* The WAL takes only one such batch at a time. */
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
    struct partition *replica = nullptr;
    CHECK_INT(shard_partition_open(life.shard, name, &options, &replica, &life.error), PYR_OK);
    CHECK_INT(partition_promise(replica, PROMISE, &life.error), PYR_OK);
    return replica;
}

/* Append a batch of about @bytes and @epoch, which arrived at @since_ns, to @replica. Returns
 * whether it was admitted. */
static bool append(struct partition *replica, size_t bytes, int32_t epoch, uint64_t since_ns)
{
    static uint8_t memory[WAL_FILLING_BYTES];
    static const uint8_t value[WAL_FILLING_BYTES];
    const struct record record = {.timestamp = 1, .value = {value, bytes - 256}};
    struct builder builder;
    size_t taken = 0;
    builder_init(&builder, (struct bytes_mut){memory, bytes});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    batch_set_offset_and_epoch(batch, replica->offset_end, epoch);
    enum pyr_err err = partition_append_follower(replica, (struct bytes){batch.data, batch.count},
                                                 since_ns, &taken, &life.error);
    CHECK(err == PYR_OK || err == PYR_ERR_BUSY);
    return err == PYR_OK;
}

/* Append the next old-epoch batch to @replica or, last, the new leader's epoch start batch. Returns
 * whether it was admitted. */
static bool follow(struct partition *replica)
{
    return append(replica, BATCH_BYTES, replica->offset_end < BATCHES - 1 ? EPOCH : PROMISE, 0);
}

/* Append the next batch, and commit the log once it has all of them. Returns whether it just
 * did. */
static bool catch_up_step(struct partition *replica)
{
    if (replica->offset_end == BATCHES || !follow(replica) || replica->offset_end < BATCHES) {
        return false;
    }
    CHECK_INT(partition_commit_to(replica, BATCHES, nullptr), PYR_OK);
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

/* A batch first asks for the WAL only after its log's previous batch was flushed. The time until
 * then counts as waiting too. */
TEST(large_batches, get_the_wal_in_order_of_arrival)
{
    struct sim_disk *disk = sim_disk_create();
    shard_case_init(&life, disk, 5);
    life.mask = 0;
    life.cache_bytes_max = 16 * MIB;
    life.wal_file_bytes = 8 * MIB;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    struct partition *first = replica_open(0);
    struct partition *early = replica_open(1);
    struct partition *late = replica_open(2);
    uint64_t early_ns = io_now_mono_ns(life.io);

    for (int turn = 0; !append(first, WAL_FILLING_BYTES, PROMISE, 0); turn++) {
        CHECK(turn < TURNS_MAX);
        shard_case_tick(&life);
    }
    for (int turn = 0; early->offset_end == 0; turn++) {
        CHECK(turn < TURNS_MAX);
        CHECK(!append(late, WAL_FILLING_BYTES, PROMISE, early_ns + 1));
        (void)append(early, WAL_FILLING_BYTES, PROMISE, early_ns);
        shard_case_tick(&life);
    }
    shard_case_end(&life);
    sim_disk_destroy(disk);
}
