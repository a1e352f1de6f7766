/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a node whose WAL has a directory of its own, when a whole device is missing, foreign or
 * stale, and while the WAL moves. Damage to one file is in test_damage_matrix.c.
 *
 * Covers partition/datadir/wal_dir.c.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/by_path.h"
#include "lib/case.h"
#include "partition/datadir/wal_dir.h"
#include "partition/offline/offline.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/damage_fixture.h"

static struct damage_fixture fixture;

static void check_no_failure(const char *failure)
{
    CHECK_TEXT(failure ? failure : "", "");
}

/* -- The disk of the first node -- */

static struct sim_disk *first_disk(void)
{
    return cluster_sim_disk(fixture.cluster, 0);
}

/* Write the path of file @index of @disk to @ret_path, and return whether it starts with
 * @prefix. */
static bool is_file_under(struct sim_disk *disk, size_t index, const char *prefix, char *ret_path)
{
    (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)ret_path, PATH_BYTES_MAX});
    return strncmp(ret_path, prefix, strlen(prefix)) == 0;
}

static size_t count_files(const char *prefix, const char *part)
{
    char path[PATH_BYTES_MAX];
    size_t count = 0;

    for (size_t index = 0; index < sim_disk_file_count(first_disk()); index++) {
        count += is_file_under(first_disk(), index, prefix, path) && strstr(path, part);
    }
    return count;
}

/* Return a value that changes with any file, except for the lock files. */
static uint32_t checksum_files(void)
{
    char path[PATH_BYTES_MAX];
    uint32_t sum = 0;

    for (size_t index = 0; index < sim_disk_file_count(first_disk()); index++) {
        if (is_file_under(first_disk(), index, "/", path) && !strstr(path, "/lock")) {
            struct bytes_mut contents = sim_damage_read(first_disk(), path);
            sum += checksum_crc32c(checksum_crc32c(0, bytes_of_text(path)),
                                   (struct bytes){contents.data, contents.count});
            free(contents.data);
        }
    }
    return sum;
}

static void create_parents(struct io *io, char *path)
{
    for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        if (io_create_dir(io, path) == 0) {
            CHECK_INT(io_dir_sync_parent(io, path, nullptr), PYR_OK);
        }
        *slash = '/';
    }
}

/* Replace the directory @to with the directory @from of @source. */
static void copy_dir(struct sim_disk *source, const char *from, const char *to)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = first_disk()});
    struct io *io = sim_io(sim);
    char path[PATH_BYTES_MAX];
    char copy[PATH_BYTES_MAX];

    sim_damage_delete_tree(first_disk(), to);
    for (size_t index = 0; index < sim_disk_file_count(source); index++) {
        if (!is_file_under(source, index, from, path)) {
            continue;
        }
        (void)snprintf(copy, sizeof copy, "%s%s", to, path + strlen(from));
        create_parents(io, copy);
        struct bytes_mut contents = sim_damage_read(source, path);
        CHECK_INT(io_path_replace(io, copy, "/copy.new",
                                  (struct bytes){contents.data, contents.count}, true, nullptr),
                  PYR_OK);
        CHECK_INT(io_dir_sync_parent(io, copy, nullptr), PYR_OK);
        free(contents.data);
    }
    sim_destroy(sim);
}

/* Do what `pyralog log repair --accept-loss` does. */
static void give_up_wal(void)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = first_disk()});
    struct offline offline;

    CHECK_INT(offline_open_in(sim_io(sim), "/data", &offline, nullptr), PYR_OK);
    CHECK_INT(wal_dir_give_up(&offline.dir, nullptr), PYR_OK);
    offline_close(&offline);
    sim_destroy(sim);
}

/* -- Starting -- */

static void start_with(const char *wal_path)
{
    cluster_sim_set_wal_dir(fixture.cluster, 0, wal_path);
    cluster_sim_start(fixture.cluster, 0);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
}

static void check_refusal(const char *wal_path, const char *reason)
{
    uint32_t before = checksum_files();
    struct pyr_error error = {0};

    cluster_sim_set_wal_dir(fixture.cluster, 0, wal_path);
    CHECK(cluster_sim_try_start(fixture.cluster, 0, &error) != PYR_OK);
    CHECK_TEXT(strstr(error.message, reason) ? reason : error.message, reason);
    CHECK_INT(checksum_files(), before);
}

static void start_fixture(int32_t nodes)
{
    damage_fixture_start(&fixture, nodes);
    damage_fixture_move_wals(&fixture, "/wal");
    CHECK_INT(count_files("/data/", ".wal"), 0);
}

static void check_and_stop(void)
{
    check_no_failure(damage_fixture_check(&fixture, false));
    CHECK_INT(fixture.exit_count, 0);
    damage_fixture_stop(&fixture);
}

/* -- Wrong devices -- */

/* Give the stopped first node each kind of wrong device. @old is its disk before its last start. */
static void check_wrong_devices(struct sim_disk *old, struct sim_disk *foreign)
{
    struct sim_disk *current = sim_disk_copy(first_disk());

    sim_damage_delete_tree(first_disk(), "/wal");
    check_refusal("/wal", "is missing or empty");
    check_refusal("", "is missing or empty");
    check_refusal("/other", "is missing or empty");
    CHECK(damage_fixture_fails_verify(&fixture, 0));
    CHECK_INT(disk_make(first_disk(), "/wal", true, &(uint32_t){0}), 0);
    check_refusal("/wal", "is missing or empty");

    copy_dir(foreign, "/wal", "/wal");
    check_refusal("/wal", "belongs to another data directory");
    copy_dir(old, "/wal", "/wal");
    check_refusal("/wal", "'/wal' is stale");
    CHECK(damage_fixture_fails_verify(&fixture, 0));

    copy_dir(current, "/wal", "/wal");
    copy_dir(old, "/data", "/data");
    check_refusal("/wal", "the data directory is stale");
    check_refusal("/wal", "and lose every later record");
    sim_damage_delete_tree(first_disk(), "/data");
    check_refusal("/wal", "belongs to another data directory"); /* FLD-8 */

    cluster_sim_disk_restore(fixture.cluster, 0, current);
    sim_disk_destroy(current);
}

static struct sim_disk *create_foreign_disk(void)
{
    struct cluster_sim *other =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1, .seed = 77});

    cluster_sim_set_wal_dir(other, 0, "/wal");
    cluster_sim_start(other, 0);
    struct sim_disk *disk = sim_disk_copy(cluster_sim_disk(other, 0));
    cluster_sim_destroy(other);
    return disk;
}

static void refuse_wrong_devices(int32_t nodes)
{
    struct sim_disk *foreign = create_foreign_disk();
    start_fixture(nodes);
    cluster_sim_crash(fixture.cluster, 0);
    struct sim_disk *old = sim_disk_copy(first_disk());

    start_with("/wal");
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_crash(fixture.cluster, 0);
    check_wrong_devices(old, foreign);

    start_with("/wal");
    damage_fixture_shut_down(&fixture, 0);
    check_wrong_devices(old, foreign);

    start_with("/wal");
    sim_disk_destroy(old);
    sim_disk_destroy(foreign);
    check_and_stop();
}

/* FLD-7 */
TEST(wal_dir, one_node_refuses_a_missing_foreign_or_stale_device)
{
    refuse_wrong_devices(1);
}

TEST(wal_dir, one_of_three_nodes_refuses_a_missing_foreign_or_stale_device)
{
    refuse_wrong_devices(3);
}

/* -- A device that is gone for good -- */

static void replace_wal_device(void)
{
    sim_damage_delete_tree(first_disk(), "/wal");
    give_up_wal();
    start_with("/wal");
}

TEST(wal_dir, a_lost_device_costs_one_node_only_what_it_reports)
{
    start_fixture(1);
    check_no_failure(damage_fixture_write(&fixture));
    damage_fixture_shut_down(&fixture, 0);
    replace_wal_device();
    check_no_failure(damage_fixture_check(&fixture, false));

    check_no_failure(damage_fixture_write(&fixture));
    damage_fixture_checkpoint(&fixture);
    cluster_sim_crash(fixture.cluster, 0);
    replace_wal_device();
    CHECK_INT(fixture.producer, -1); /* The node has logged wal_lost. */
    check_no_failure(damage_fixture_accept_losses(&fixture));
    CHECK(fixture.lost_count > 0);
    fixture.lost_count = 0; /* That was only the safety margin. */
    check_no_failure(damage_fixture_write(&fixture));
    check_and_stop();
}

TEST(wal_dir, a_lost_device_costs_three_nodes_nothing)
{
    start_fixture(3);
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_crash(fixture.cluster, 0);
    replace_wal_device();
    check_no_failure(damage_fixture_write(&fixture));

    damage_fixture_shut_down(&fixture, 1); /* The first node is now needed for a quorum. */
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_start(fixture.cluster, 1);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    check_and_stop();
}

/* FLD-5 */
TEST(wal_dir, a_node_exits_when_its_device_is_unmounted)
{
    start_fixture(1);
    check_no_failure(damage_fixture_write(&fixture));
    CHECK_INT(disk_rename(first_disk(), "/wal", "/unmounted"), 0);
    CHECK_INT(disk_make(first_disk(), "/wal", true, &(uint32_t){0}), 0);
    CHECK_INT(disk_sync_dir(first_disk(), "/"), 0);
    cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
    CHECK_INT(fixture.exit_count, 1);
    CHECK_INT(count_files("/wal/", ""), 0);

    fixture.exit_count = 0;
    start_with("/unmounted");
    check_and_stop();
}

/* The node must exit after its next write, and the next start must have everything. */
static void check_exit_and_start(void)
{
    CHECK_INT(ask_create(fixture.cluster, 1, "last", 209), PYR_OK);
    cluster_sim_run(fixture.cluster, 3 * NS_PER_S);
    CHECK_INT(fixture.exit_count, 1);
    fixture.exit_count = 0;
    start_with("/wal");
    check_and_stop();
}

TEST(wal_dir, a_running_node_replaces_a_deleted_checkpoint_and_exits)
{
    start_fixture(1);
    check_no_failure(damage_fixture_write(&fixture));
    sim_damage_delete_tree(first_disk(), "/data/wal");
    check_exit_and_start();
}

TEST(wal_dir, a_running_node_exits_if_its_files_were_replaced_by_older_copies)
{
    start_fixture(1);
    struct sim_disk *copy = sim_disk_copy(first_disk());
    char path[PATH_BYTES_MAX];
    size_t index = 0;
    while (!is_file_under(copy, index++, "/wal/", path) || !strstr(path, ".wal")) {
    }
    *strrchr(path, '/') = '\0';

    check_no_failure(damage_fixture_write(&fixture));
    copy_dir(copy, path, path);
    sim_disk_destroy(copy);
    check_exit_and_start();
}

/* -- Moving -- */

static bool has_format(const char *line)
{
    struct bytes_mut marker = sim_damage_read(first_disk(), "/data/pyralog.store");
    bool is_equal = memcmp(marker.data, line, strlen(line)) == 0;

    free(marker.data);
    return is_equal;
}

TEST(wal_dir, the_wal_moves_after_a_crash_and_leaves_nothing_behind)
{
    start_fixture(1);
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_crash(fixture.cluster, 0);
    check_refusal("wal", "must be an absolute path");
    check_refusal("/data/wal", "is in a data directory");
    check_refusal("/", "is not empty");
    start_with("/second");
    CHECK_INT(count_files("/wal/", ""), 0);
    CHECK(has_format("pyralog-store 3\n"));

    /* A copy takes the place of the original, which is stale from then on. */
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_crash(fixture.cluster, 0);
    struct sim_disk *before = sim_disk_copy(first_disk());
    copy_dir(before, "/second", "/copy");
    sim_disk_destroy(before);
    start_with("/copy");
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_crash(fixture.cluster, 0);
    check_refusal("/second", "'/second' is stale");

    start_with("");
    CHECK_INT(count_files("/copy/", ""), 0);
    CHECK(has_format("pyralog-store 2\n"));
    damage_fixture_shut_down(&fixture, 0);
    check_refusal("/second", "one of them is stale");

    start_with("/wal");
    check_and_stop();
}

TEST(wal_dir, a_node_starts_on_full_devices)
{
    start_fixture(1);
    damage_fixture_shut_down(&fixture, 0);
    sim_damage_delete(first_disk(), "/data/ballast");
    sim_disk_set_space(first_disk(), 0);
    start_with("/wal");
    sim_disk_set_space(first_disk(), UINT64_MAX);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    check_and_stop();
}

/* Cut the power after each step of a start with @to, and start with @to or @from afterward. */
static void crash_during_start(const char *from, const char *to)
{
    check_no_failure(damage_fixture_write(&fixture));
    cluster_sim_crash(fixture.cluster, 0);
    struct sim_disk *disk = first_disk();
    cluster_sim_set_wal_dir(fixture.cluster, 0, to);
    sim_record_start(disk);
    cluster_sim_start(fixture.cluster, 0);
    sim_record_stop(disk);

    size_t count = sim_record_count(disk);
    struct sim_disk **images = calloc(count, sizeof(struct sim_disk *));
    CHECK(images);
    for (size_t event = 0; event < count; event++) {
        images[event] =
            sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(event), &(uint64_t){0});
    }
    for (size_t event = 0; event < count; event++) {
        cluster_sim_crash(fixture.cluster, 0);
        cluster_sim_disk_restore(fixture.cluster, 0, images[event]);
        sim_disk_destroy(images[event]);
        /* An interrupted move can leave a stale WAL in the old directory, which is then refused. */
        bool goes_back = from[0] == '\0' && event % 2 == 0 && event + 1 < count;
        start_with(goes_back ? from : to);
        check_no_failure(damage_fixture_check(&fixture, false));
    }
    free(images);
}

SLOW_TEST(wal_dir, a_power_cut_during_a_start_or_a_move_loses_nothing)
{
    damage_fixture_start(&fixture, 1);
    crash_during_start("", "/wal");
    crash_during_start("/wal", "/wal");
    crash_during_start("/wal", "/second");
    crash_during_start("/second", "");
    check_and_stop();
}
