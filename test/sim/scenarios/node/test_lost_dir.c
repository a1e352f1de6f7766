/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a running node whose data directory is emptied, deleted, moved or unmounted.
 *
 * Covers io/dir_guard.c.
 */
#include <errno.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/partition_limits.h"
#include "partition/shard/internal.h"
#include "sim/cluster/client.h"

#define DATA_DIR  "/data"
#define MOVED_DIR "/moved"

enum loss {
    LOSS_EMPTIED,
    LOSS_DELETED,
    LOSS_MOVED,
    LOSS_UNMOUNTED, /* An empty directory appears in its place. */
    LOSS_REPLACED,  /* Another store does. */
    LOSS_COUNT,
};

struct site {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    struct sim_disk *disk; /* The leader's. */
    uint32_t exit_count;
    struct pyr_error reason;
};

static void note_exit(void *ctx, int32_t number, const struct pyr_error *error)
{
    struct site *site = ctx;

    CHECK_INT(number, site->leader);
    site->exit_count++;
    site->reason = *error;
}

static void site_start(struct site *site, int32_t nodes)
{
    *site = (struct site){0};
    site->cluster = cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes,
                                                                     .seed = case_seed(1),
                                                                     .on_exit = note_exit,
                                                                     .ctx = site});
    cluster_sim_start_nodes(site->cluster, nodes);
    cluster_sim_run(site->cluster, 5 * NS_PER_S);
    CHECK_INT(ask_create(site->cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(site->cluster, 3 * NS_PER_S);
    CHECK(ask_partition(site->cluster, 0, ASK_TOPIC, &site->log, &site->leader));
    CHECK_INT(ask_append(site->cluster, nodes, &site->log, "a"), 0);
    site->disk = cluster_sim_disk(site->cluster, site->leader);
}

static bool is_empty_or_missing(const struct sim_disk *disk, const char *path)
{
    uint32_t number = 0;

    return disk_find(disk, path, &number) == ENOENT || !disk_name(disk, number, 0, &number);
}

/* Remove everything below DATA_DIR, one leaf at a time. */
static void empty_data_dir(struct sim_disk *disk)
{
    while (!is_empty_or_missing(disk, DATA_DIR)) {
        char path[PATH_BYTES_MAX] = DATA_DIR;
        uint32_t number = 0;
        CHECK_INT(disk_find(disk, path, &number), 0);
        while (disk_is_dir(disk, number) && !is_empty_or_missing(disk, path)) {
            size_t bytes = strlen(path);
            (void)snprintf(path + bytes, sizeof path - bytes, "/%s",
                           disk_name(disk, number, 0, &number));
        }
        CHECK_INT(disk_remove(disk, path), 0);
    }
}

static void lose_data_dir(struct sim_disk *disk, enum loss loss)
{
    uint32_t number = 0;

    if (loss == LOSS_EMPTIED || loss == LOSS_DELETED) {
        empty_data_dir(disk);
    } else {
        CHECK_INT(disk_rename(disk, DATA_DIR, MOVED_DIR), 0);
    }
    if (loss == LOSS_DELETED) {
        CHECK_INT(disk_remove(disk, DATA_DIR), 0);
    }
    if (loss == LOSS_UNMOUNTED || loss == LOSS_REPLACED) {
        CHECK_INT(disk_make(disk, DATA_DIR, true, &number), 0);
    }
    if (loss == LOSS_REPLACED) {
        CHECK_INT(disk_make(disk, DATA_DIR "/" DIR_MARKER_NAME, false, &number), 0);
        CHECK_INT(disk_make(disk, DATA_DIR "/" DIR_LOCK_NAME, false, &number), 0);
    }
}

/* Check that the leader has exited with the reason, and has created nothing. */
static void expect_exit(struct site *site, enum loss loss)
{
    cluster_sim_run(site->cluster, 5 * NS_PER_S);
    CHECK_INT(site->exit_count, 1);
    CHECK(strstr(site->reason.message, "data directory '" DATA_DIR "' was deleted"));
    site->disk = cluster_sim_disk(site->cluster, site->leader);
    if (loss == LOSS_REPLACED) {
        CHECK_INT(disk_remove(site->disk, DATA_DIR "/" DIR_MARKER_NAME), 0);
        CHECK_INT(disk_remove(site->disk, DATA_DIR "/" DIR_LOCK_NAME), 0);
    }
    CHECK(is_empty_or_missing(site->disk, DATA_DIR));
}

/* FLD-5: the node runs no step in which it could notice the loss before the write arrives. */
TEST(lost_dir, a_node_refuses_its_next_write_and_resumes_once_the_directory_is_back)
{
    for (enum loss loss = 0; loss < LOSS_COUNT; loss++) {
        struct site site;
        site_start(&site, 1);
        const struct shard *shard = broker_storage_shard(cluster_sim_broker(site.cluster, 0, 0));
        lose_data_dir(site.disk, loss);
        sim_advance(sim_of(shard->io), DIR_CHECK_NS);

        struct bytes_mut space;
        struct partition *partition = shard->partitions;
        CHECK_INT(partition_reserve(partition, 100, &space, nullptr), PYR_ERR_FAILED);

        expect_exit(&site, loss);
        if (loss >= LOSS_MOVED) {
            char values[64] = "";
            CHECK_INT(disk_rename(site.disk, MOVED_DIR, DATA_DIR), 0);
            cluster_sim_start(site.cluster, 0);
            cluster_sim_run(site.cluster, 3 * NS_PER_S);
            CHECK_INT(ask_append(site.cluster, 1, &site.log, "b"), 1);
            ask_read(site.cluster, 0, &site.log, values);
            CHECK_TEXT(values, "ab");
        }
        cluster_sim_destroy(site.cluster);
    }
}

/* FLD-5: the write is in the WAL's open file, whose fsync still succeeds. */
TEST(lost_dir, a_write_in_progress_is_not_committed)
{
    struct site site;
    site_start(&site, 1);
    struct shard *shard = broker_storage_shard(cluster_sim_broker(site.cluster, 0, 0));
    const struct partition *partition = shard_partition_find(shard, ASK_TOPIC "-0");
    ask_post(site.cluster, 0, &site.log, "b");
    while (partition->offset_durable == partition->offset_end) {
        cluster_sim_run(site.cluster, 10 * NS_PER_US);
    }
    int64_t offset_durable = partition->offset_durable;
    lose_data_dir(site.disk, LOSS_EMPTIED);
    sim_advance(sim_of(shard->io), DIR_CHECK_NS);

    while (wal_durable_position(shard->wal) < partition->position_end) {
        shard_kick(shard);
        io_loop_wait(shard->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(shard->loop);
    }
    shard_step(shard);

    CHECK_INT(partition->offset_durable, offset_durable);
    expect_exit(&site, LOSS_EMPTIED);
    cluster_sim_destroy(site.cluster);
}

/* IO-12: the new topic's directory is due before the shard's next check. */
TEST(lost_dir, nothing_is_created_before_the_node_has_noticed)
{
    for (uint64_t us = 0; us < 3000; us += 100 * case_step()) {
        struct site site;
        struct wire_message create = {
            .kind = WIRE_TOPIC_CREATE,
            .correlation = CLUSTER_SIM_POSTED,
            .as.topic_create = {.name = ask_text("new"), .partition_count = 4, .timeout_ms = 5000}};
        site_start(&site, 1);
        cluster_sim_post(site.cluster, 0, &create);
        cluster_sim_run(site.cluster, us * NS_PER_US);

        lose_data_dir(site.disk, LOSS_EMPTIED);

        expect_exit(&site, LOSS_EMPTIED);
        cluster_sim_destroy(site.cluster);
    }
}

TEST(lost_dir, the_other_two_nodes_go_on)
{
    struct site site;
    char values[64] = "";
    site_start(&site, 3);

    lose_data_dir(site.disk, LOSS_EMPTIED);

    expect_exit(&site, LOSS_EMPTIED);
    CHECK_INT(ask_append(site.cluster, 3, &site.log, "b"), 1);
    cluster_sim_start(site.cluster, site.leader);
    cluster_sim_run(site.cluster, 20 * NS_PER_S);
    cluster_sim_crash(site.cluster, (site.leader + 1) % 3);
    cluster_sim_run(site.cluster, 5 * NS_PER_S);
    CHECK_INT(ask_append(site.cluster, 3, &site.log, "c"), 2);
    CHECK(ask_partition(site.cluster, site.leader, ASK_TOPIC, &site.log, &site.leader));
    ask_read(site.cluster, site.leader, &site.log, values);
    CHECK_TEXT(values, "abc");
    cluster_sim_destroy(site.cluster);
}

TEST(lost_dir, the_lock_and_one_marker_may_be_deleted)
{
    struct site site;
    site_start(&site, 1);

    CHECK_INT(disk_remove(site.disk, DATA_DIR "/" DIR_LOCK_NAME), 0);
    CHECK_INT(disk_remove(site.disk, DATA_DIR "/" DIR_MARKER_NAME), 0);
    cluster_sim_run(site.cluster, NS_PER_S);

    CHECK_INT(ask_create(site.cluster, 1, "new", 2), PYR_OK);
    CHECK_INT(ask_append(site.cluster, 1, &site.log, "b"), 1);
    CHECK_INT(site.exit_count, 0);
    cluster_sim_destroy(site.cluster);
}
