/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the disk space that uncommitted batches take in checkpoints: partition/shard/checkpoint.c.
 */
#include <stdio.h>

#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "partition/shard/internal.h"
#include "record/builder.h"

enum { LARGE_BYTES = 2 * MIB };

static struct shard_fixture stalled;
static struct partition *stalled_log;

static void stalled_open(struct sim_disk *disk)
{
    shard_case_init(&stalled, disk, 5);
    stalled.mask = 0;
    stalled.cache_bytes_max = 32 * MIB;
    stalled.wal_file_bytes = 4 * MIB;
    stalled.wal_files_max = 8;
    CHECK_INT(shard_case_open(&stalled), PYR_OK);
    stalled_log = shard_case_open_replica(&stalled);
}

static enum pyr_err stalled_try_append(void)
{
    static const uint8_t value[LARGE_BYTES];
    const struct record record = {.timestamp = 1, .value = {value, sizeof value}};
    struct bytes_mut space;
    struct builder builder;
    int64_t offset = 0;

    CHECK_INT(partition_reserve(stalled_log, LARGE_BYTES + BLOCK_BYTES, &space, nullptr), PYR_OK);
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    size_t bytes = builder_seal(&builder, &BATCH_IDENTITY_NONE).count;
    enum pyr_err err = partition_append(stalled_log, bytes, 0, &offset, nullptr);
    if (err != PYR_OK) {
        partition_unreserve(stalled_log);
    }
    return err;
}

/* Append a batch of LARGE_BYTES, do not commit it, and request a checkpoint. */
static void stalled_append(void)
{
    /* The first attempt makes the WAL prepare a file that is large enough. */
    CHECK_INT(stalled_try_append(), PYR_ERR_BUSY);
    (void)shard_case_idle(&stalled, 1);
    CHECK_INT(stalled_try_append(), PYR_OK);
    CHECK_INT(shard_case_settle(&stalled), PYR_OK);
    shard_checkpoint_request(stalled.shard);
}

static void stalled_commit(void)
{
    CHECK_INT(partition_commit_to(stalled_log, stalled_log->offset_end, nullptr), PYR_OK);
}

/* Return how many of the checkpoint's files are large enough for the batch. */
static int large_file_count(void)
{
    static const char *const suffixes[] = {"", ".copy", ".new", ".copy.new"};
    int count = 0;

    for (size_t index = 0; index < COUNT_OF(suffixes); index++) {
        char path[2 * PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/wal/1.0/checkpoint%s", stalled.dir.path,
                       suffixes[index]);
        struct io_file *file = nullptr;
        int64_t bytes = 0;
        CHECK_INT(io_open(stalled.io, path, IO_OPEN_WRITE, &file), 0);
        CHECK_INT(io_bytes(stalled.io, file, &bytes), 0);
        io_close(stalled.io, file);
        if (bytes >= LARGE_BYTES) {
            count++;
        }
    }
    return count;
}

TEST(checkpoint_space, is_released_after_the_commit)
{
    for (int restarts = 0; restarts < 2; restarts++) {
        struct sim_disk *disk = sim_disk_create();
        stalled_open(disk);
        stalled_append();
        (void)shard_case_idle(&stalled, 2);
        if (restarts) {
            shard_case_crash(&stalled);
            stalled_open(disk);
            (void)shard_case_idle(&stalled, 2);
        }
        uint64_t count = stalled.shard->checkpoint.count;
        (void)shard_case_idle(&stalled, 10);
        CHECK_INT(large_file_count(), CHECKPOINT_FILES); /* TWIN-3 */
        CHECK_INT(stalled.shard->checkpoint.count, count);

        stalled_commit();
        (void)shard_case_idle(&stalled, 2);

        CHECK_INT(large_file_count(), 0);
        (void)shard_case_idle(&stalled, 10);
        CHECK_INT(stalled.shard->checkpoint.count, count + 1);
        shard_case_destroy(&stalled);
    }
}

TEST(checkpoint_space, waits_briefly_for_the_commit_to_spare_the_reserve)
{
    for (int commits = 0; commits < 2; commits++) {
        stalled_open(sim_disk_create());
        stalled_append();
        uint64_t count = stalled.shard->checkpoint.count;
        shard_set_space(stalled.shard, GIB, 0, 3 * (uint64_t)LARGE_BYTES, false);
        (void)shard_case_idle(&stalled, 1);
        CHECK_INT(large_file_count(), 0);

        if (commits) {
            stalled_commit();
        }
        (void)shard_case_idle(&stalled, 3);

        CHECK_INT(stalled.shard->checkpoint.count, count + 1);
        CHECK_INT(large_file_count(), commits ? 0 : CHECKPOINT_FILES);
        shard_case_destroy(&stalled);
    }
}
