/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes the storage of a simulated node.
 */
#include <stdio.h>
#include <stdlib.h>

#include "partition/shard/internal.h"
#include "sim/replica/internal.h"

enum { LOOP_OPS = 64, TURNS_MAX = 100000, DIRECT_BATCH = 600, FIRST_TURNS = 100 };

#define WAL_FILE_BYTES (64 * KIB)
#define HOUR_NS        (3600 * NS_PER_S)
#define DISK_SEED      UINT64_C(0x70797261)

static void tick(struct world_node *node)
{
    shard_kick(node->shard);
    io_loop_wait(node->loop, sim_now_ns(node->sim) + NS_PER_MS);
    (void)io_loop_dispatch(node->loop);
    shard_step(node->shard);
}

static enum pyr_err open_logs(const struct world_options *options,
                              struct world_node *node,
                              struct pyr_error *reterr)
{
    struct partition_options log_options = {
        .policy = options->sync_ns > 0 ? PARTITION_POLICY_BATCH : PARTITION_POLICY_ALWAYS,
        .interval_ns = options->sync_ns,
        .is_cached = true,
        .is_replicated = true,
        .is_compacted = options->keys > 0,
        .compaction = {.delete_retention_ms = options->tombstone_ns / NS_PER_MS,
                       .min_cleanable_dirty_ratio = 0.2},
        .segment_bytes = options->segment_bytes,
        .retention_ms = options->retention_ns / NS_PER_MS,
        .retention_bytes = options->retention_bytes};
    enum pyr_err err = PYR_OK;
    for (uint32_t log = 0; err == PYR_OK && log < options->logs; log++) {
        char name[16];
        (void)snprintf(name, sizeof name, "log-%u", log);
        log_options.id.value[0] = (uint8_t)(1 + log);
        struct partition **place = &node->replicas[log].partition;
        err = shard_partition_open(node->shard, name, &log_options, place, reterr);
        while (err == PYR_ERR_BUSY) {
            tick(node);
            err = shard_partition_open(node->shard, name, &log_options, place, reterr);
        }
    }
    return err;
}

/* Every second start uses the minimum cache. A node must accept the uncommitted tail even if it, or
 * every node, restarts with less memory. */
static uint64_t cache_bytes(const struct world_options *options, const struct world_node *node)
{
    return node->incarnation % 2 == 0 ? CACHE_BYTES_MIN : options->cache_bytes;
}

bool world_disk_open(const struct world_options *options,
                     struct world_node *node,
                     struct pyr_error *reterr)
{
    int error = io_loop_create(sim_io(node->sim), &(struct io_loop_options){.ops_max = LOOP_OPS},
                               &node->loop);
    if (error != 0) {
        err_fill_errno(reterr, error, "create loop");
        return false;
    }
    const struct dir_options dir_options = {.path = WORLD_DIR, .shards = 1};
    if (dir_open(node->loop, &dir_options, &node->dir, reterr) != PYR_OK) {
        return false;
    }
    const struct shard_options shard_options = {
        .dir = &node->dir,
        .cache_bytes_max = cache_bytes(options, node),
        .buffer_time_ns = options->buffer_time_ns,
        .wal_file_bytes = WAL_FILE_BYTES,
        .wal_files_max = options->wal_files,
        .bypass_bytes = BLOCK_BYTES,
        .inline_from = 2, /* Every log but the first starts without a directory. */
        .epochs_max = options->epochs_max,
        .direct_batch_bytes = DIRECT_BATCH,
        .direct_buffer_bytes = 2 * BLOCK_BYTES,
        .delete_grace_ns = HOUR_NS,
    };
    node->report = (struct shard_report){0};
    return shard_open(node->loop, &shard_options, &node->shard, &node->report, reterr) == PYR_OK &&
           dir_set_ready(&node->dir, reterr) == PYR_OK &&
           open_logs(options, node, reterr) == PYR_OK;
}

void world_disk_close(struct world_node *node)
{
    const struct pyr_error crash = {.code = PYR_ERR_IO, .message = "crash"};
    if (node->shard) {
        shard_fail(node->shard, &crash);
    }
    for (uint32_t log = 0; log < WORLD_LOGS_MAX; log++) {
        struct world_replica *replica = &node->replicas[log];
        if (replica->replica) {
            replica_stop(replica->replica);
        }
        for (uint32_t turns = 0; replica->replica && !replica_is_idle(replica->replica); turns++) {
            ASSERT(turns < TURNS_MAX);
            tick(node);
            replica_step(replica->replica);
        }
        if (replica->replica) {
            replica_close(replica->replica);
        }
        replica->replica = nullptr;
        replica->partition = nullptr;
    }
    shard_close(node->shard);
    if (node->dir.lock) {
        dir_close(&node->dir);
    }
    io_loop_destroy(node->loop);
    sim_destroy(node->sim);
    node->shard = nullptr;
    node->dir = (struct dir){0};
    node->loop = nullptr;
    node->sim = nullptr;
}

struct sim_disk *world_disk_create(const struct world_options *options)
{
    struct world_node *node = calloc(1, sizeof *node);
    ASSERT(node);
    struct pyr_error error = {0};
    node->disk = sim_disk_create();
    node->sim = sim_create(&(struct sim_options){.disk = node->disk, .seed = DISK_SEED});
    bool is_open = world_disk_open(options, node, &error);
    if (!is_open) {
        (void)fprintf(stderr, "replica_sim: %s\n", error.message);
    }
    ASSERT(is_open);
    for (int turns = 0; turns < FIRST_TURNS; turns++) {
        tick(node);
    }
    struct sim_disk *image = sim_disk_crash(node->disk, SIM_CRASH_NONE, 0);
    world_disk_close(node);
    sim_disk_destroy(node->disk);
    free(node);
    return image;
}
