/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests single steps of partition/reshard.c, in states that a whole run cannot reach quickly.
 */
#include "fault/shard_case.h"
#include "lib/case.h"
/* NOLINTNEXTLINE(bugprone-suspicious-include): the steps are static functions. */
#include "partition/reshard.c"

TEST(reshard_steps, refuse_more_logs_than_a_shard_can_have)
{
    struct checkpoint_body body = {.rows = SHARD_PARTITIONS_MAX - 1};
    struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 3, 1);
    struct reshard reshard = {.io = life.io, .tables = &body, .shards = 1};

    CHECK_INT(collect_entry(&reshard, life.logs[0], nullptr), PYR_OK);
    CHECK_INT(collect_entry(&reshard, life.logs[0], nullptr), PYR_ERR_TOO_LARGE);

    CHECK_INT(body.rows, SHARD_PARTITIONS_MAX);
    io_free(life.io, body.data);
    shard_case_destroy(&life);
}

/* A checkpoint there would discard the entries. */
TEST(reshard_steps, refuse_a_new_wal_that_has_entries)
{
    uint8_t header[BLOCK_BYTES];
    struct checkpoint_body body = {.data = header, .bytes = checkpoint_header_bytes()};
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_open_logs(&life, disk, 3, 1);
    shard_case_fill(&life, 0, 1);
    shard_case_crash(&life);
    shard_case_init(&life, disk, 3);
    CHECK_INT(io_loop_create(life.io, &(struct io_loop_options){.ops_max = 64}, &life.loop), 0);
    CHECK_INT(dir_open(life.loop, &(struct dir_options){.path = "/data"}, &life.dir, nullptr),
              PYR_OK);
    CHECK_INT(io_rename(life.io, "/data/wal/1.0", "/data/wal/2.0"), 0);
    struct reshard reshard = {.io = life.io,
                              .loop = life.loop,
                              .options.dir = &life.dir,
                              .tables = &body,
                              .wal_generation = 2};

    CHECK_INT(create_wal(&reshard, 0, &life.error), PYR_ERR_CORRUPT);

    CHECK(strstr(life.error.message, "is not empty"));
    shard_case_destroy(&life);
}
