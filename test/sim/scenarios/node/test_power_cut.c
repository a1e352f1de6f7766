/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a power cut leaves nothing for a person to clean up, at any step in the life of a
 * topic.
 *
 * Covers partition/recovery/orphans.c and partition/cleanup/trash.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "partition/datadir/datadir.h"
#include "sim/cluster/client.h"

#define DATA_DIR "/data"
#define GRACE_NS (2 * NS_PER_S)

static bool has_quarantine(const struct sim_disk *disk, const char *dir)
{
    char path[PATH_BYTES_MAX];
    uint32_t number = 0;

    (void)snprintf(path, sizeof path, DATA_DIR "/%s/" DIR_QUARANTINE_NAME, dir);
    return disk_find(disk, path, &number) == 0 ||
           disk_find(disk, DATA_DIR "/" DIR_QUARANTINE_NAME, &number) == 0;
}

static void expect_no_quarantine(const struct sim_disk *disk, const char *name, const char *event)
{
    if (has_quarantine(disk, name)) {
        fail_msg("a power cut after %s has left files in quarantine", event);
    }
}

/* Return how many directories of ASK_TOPIC there are, deleted or not. Fail if any directory has a
 * quarantine. */
static uint32_t count_topic_dirs(const struct sim_disk *disk, const char *event)
{
    uint32_t data = 0;
    uint32_t number = 0;
    uint32_t count = 0;
    const char *name = nullptr;

    CHECK_INT(disk_find(disk, DATA_DIR, &data), 0);
    for (size_t index = 0; (name = disk_name(disk, data, index, &number)) != nullptr; index++) {
        expect_no_quarantine(disk, name, event);
        count += strstr(name, ASK_TOPIC "-") ? 1 : 0;
    }
    return count;
}

static void note_log(void *ctx, int32_t, const char *event, const char *)
{
    *(uint32_t *)ctx += strcmp(event, "quarantined") == 0 ? 1 : 0;
}

/* Create, write, delete and restore a topic, and then delete it for good. */
static void live_topic(struct cluster_sim *cluster)
{
    struct log_id log;
    int32_t leader = 0;

    CHECK_INT(ask_create(cluster, 1, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, NS_PER_S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    CHECK_INT(ask_append(cluster, 1, &log, "a"), 0);
    CHECK_INT(ask_delete_or_restore(cluster, 1, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    cluster_sim_run(cluster, GRACE_NS / 4);
    CHECK_INT(ask_delete_or_restore(cluster, 1, WIRE_TOPIC_RESTORE, ASK_TOPIC, 3), PYR_OK);
    CHECK_INT(ask_append(cluster, 1, &log, "b"), 1);
    CHECK_INT(ask_delete_or_restore(cluster, 1, WIRE_TOPIC_DELETE, ASK_TOPIC, 4), PYR_OK);
    for (int second = 0; count_topic_dirs(cluster_sim_disk(cluster, 0), "nothing") > 0; second++) {
        CHECK(second < 600);
        cluster_sim_run(cluster, NS_PER_S);
    }
}

static void check_restart(const struct cluster_sim_options *options,
                          struct sim_disk *image,
                          const char *event)
{
    struct cluster_sim *cluster = cluster_sim_create(options);
    struct log_id log;
    int32_t leader = 0;

    cluster_sim_disk_restore(cluster, 0, image);
    sim_disk_destroy(image);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 2 * NS_PER_S);

    /* The name is usable, whether or not the topic has survived. */
    enum pyr_err err = ask_create(cluster, 1, ASK_TOPIC, 5);
    CHECK(err == PYR_OK || err == PYR_ERR_EXISTS);
    cluster_sim_run(cluster, NS_PER_S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    CHECK(ask_append(cluster, 1, &log, "c") >= 0);
    (void)count_topic_dirs(cluster_sim_disk(cluster, 0), event);
    cluster_sim_destroy(cluster);
}

static void cut_power_at_each_step(uint32_t inline_from)
{
    static const enum sim_crash crashes[] = {SIM_CRASH_NONE, SIM_CRASH_ALL, SIM_CRASH_NAMES,
                                             SIM_CRASH_DATA, SIM_CRASH_RANDOM};
    const struct cluster_sim_options options = {.nodes = 1,
                                                .seed = case_seed(1),
                                                .grace_ns = GRACE_NS,
                                                .inline_from = inline_from};
    struct cluster_sim *cluster = cluster_sim_create(&options);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    struct sim_disk *disk = cluster_sim_disk(cluster, 0);

    sim_record_start(disk);
    live_topic(cluster);
    sim_record_stop(disk);

    for (size_t at = 0; at < sim_record_count(disk) * COUNT_OF(crashes); at += case_step() | 1) {
        size_t event = at / COUNT_OF(crashes);
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, event, crashes[at % COUNT_OF(crashes)], case_seed(at), &mark);
        check_restart(&options, image, sim_record_text(disk, event));
    }
    cluster_sim_destroy(cluster);
}

TEST(power_cut, leaves_nothing_in_quarantine)
{
    cut_power_at_each_step(0);
}

TEST(power_cut, leaves_nothing_of_an_inline_log_in_quarantine)
{
    cut_power_at_each_step(1);
}

/* FLD-3: only what an interrupted creation can have written is removed. */
TEST(power_cut, other_files_are_quarantined_and_logged)
{
    uint32_t logged_count = 0;
    uint32_t number = 0;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = case_seed(1),
                                                         .on_log = note_log,
                                                         .ctx = &logged_count});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    CHECK_INT(ask_create(cluster, 1, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    cluster_sim_crash(cluster, 0);
    struct sim_disk *disk = cluster_sim_disk(cluster, 0);
    CHECK_INT(disk_make(disk, DATA_DIR "/empty", true, &number), 0);
    CHECK_INT(disk_make(disk, DATA_DIR "/other-0", true, &number), 0);
    CHECK_INT(disk_make(disk, DATA_DIR "/other-0/notes", false, &number), 0);
    CHECK_INT(disk_make(disk, DATA_DIR "/" ASK_TOPIC "-0/notes", false, &number), 0);

    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 3 * NS_PER_S);

    CHECK_INT(disk_find(disk, DATA_DIR "/quarantine/empty.0", &number), 0);
    CHECK_INT(disk_find(disk, DATA_DIR "/quarantine/other-0.0/notes", &number), 0);
    CHECK_INT(disk_find(disk, DATA_DIR "/" ASK_TOPIC "-0/quarantine/notes", &number), 0);
    CHECK_INT(logged_count, 1); /* The server logs the data directory's own quarantine. */
    cluster_sim_destroy(cluster);
}
