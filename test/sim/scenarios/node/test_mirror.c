/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the second copy of a single node's own logs where it meets compaction. Single kinds of
 * damage are in test_damage_matrix.c.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "segment/repair/mirror_repair.h"
#include "sim/scenarios/node/damage_fixture.h"

#define FIRST_SEGMENT   "00000000000000000000"
#define META_SEGMENT    "/data/__meta-0/" FIRST_SEGMENT
#define SCHEMAS_SEGMENT "/data/__schemas-0/" FIRST_SEGMENT

static struct damage_fixture fixture;

static void write_rounds(int count)
{
    for (int round = 0; round < count; round++) {
        CHECK(!damage_fixture_write(&fixture));
    }
}

static bool has_file(const struct sim_disk *disk, const char *path)
{
    return disk_find(disk, path, &(uint32_t){0}) == 0;
}

/* Return the contents of @path, which stay valid until the next call but one. */
static struct bytes read_file(const struct sim_disk *disk, const char *path)
{
    static uint8_t memory[2][64 * KIB];
    static size_t turn;
    uint8_t *data = memory[turn++ % 2];
    uint32_t number = 0;

    if (disk_find(disk, path, &number) != 0) {
        return (struct bytes){data, 0};
    }
    return (struct bytes){data,
                          disk_read(disk, number, 0, (struct bytes_mut){data, sizeof memory[0]})};
}

static void put_back(const struct sim_disk *old, const char *path)
{
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, 0);

    CHECK(!bytes_equal(read_file(old, path), read_file(disk, path)));
    CHECK(sim_disk_truncate(disk, path, 0));
    CHECK(sim_disk_poke(disk, path, 0, read_file(old, path)));
}

/* Return whether a start from @disk would restore the schemas' file @path after damage. */
static bool is_restored(const struct sim_disk *disk, const char *path)
{
    struct sim_disk *damaged = sim_disk_copy(disk);
    CHECK(sim_disk_flip(damaged, path, 30, 0));
    struct sim *sim = sim_create(&(struct sim_options){.disk = damaged});
    struct mirror_startup startup = {.io = sim_io(sim),
                                     .dir = "/data/__schemas-0",
                                     .end.segment = 1};
    struct segment_metadata metadata;

    CHECK_INT(segment_log_identify(startup.io, startup.dir, &metadata, nullptr), PYR_OK);
    startup.log = metadata.log;
    CHECK_INT(segment_mirror_restore(&startup, nullptr), PYR_OK);
    sim_destroy(sim);
    sim_disk_destroy(damaged);
    return startup.has_repaired;
}

/* SEG-20: the copies are intact, but from before a compaction that has dropped older values. */
TEST(mirror, never_restores_an_outdated_copy)
{
    static const char *const paths[] = {SCHEMAS_SEGMENT ".log", SCHEMAS_SEGMENT ".digest"};
    damage_fixture_start(&fixture, 1);
    struct sim_disk *old = sim_disk_copy(cluster_sim_disk(fixture.cluster, 0));
    write_rounds(20);
    cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
    damage_fixture_shut_down(&fixture, 0);
    put_back(old, SCHEMAS_SEGMENT ".log.copy");
    put_back(old, SCHEMAS_SEGMENT ".digest.copy");
    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        CHECK(is_restored(old, paths[index]));
        CHECK(!is_restored(cluster_sim_disk(fixture.cluster, 0), paths[index]));
    }

    /* Without further damage, the outdated copies are replaced. */
    cluster_sim_start(fixture.cluster, 0);
    cluster_sim_run(fixture.cluster, 2 * NS_PER_S);
    const struct sim_disk *disk = cluster_sim_disk(fixture.cluster, 0);
    CHECK(bytes_equal(read_file(disk, SCHEMAS_SEGMENT ".log"),
                      read_file(disk, SCHEMAS_SEGMENT ".log.copy")));
    CHECK(!damage_fixture_check(&fixture, false));
    sim_disk_destroy(old);
    damage_fixture_stop(&fixture);
}

TEST(mirror, restores_an_index_from_before_a_compaction_from_its_copy)
{
    damage_fixture_start(&fixture, 1);
    struct sim_disk *old = sim_disk_copy(cluster_sim_disk(fixture.cluster, 0));
    write_rounds(20);
    cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
    damage_fixture_shut_down(&fixture, 0);
    put_back(old, SCHEMAS_SEGMENT ".digest");
    struct sim *sim =
        sim_create(&(struct sim_options){.disk = cluster_sim_disk(fixture.cluster, 0)});
    struct mirror_startup startup = {.io = sim_io(sim),
                                     .dir = "/data/__schemas-0",
                                     .end.segment = 1};
    struct segment_metadata metadata;
    CHECK_INT(segment_log_identify(startup.io, startup.dir, &metadata, nullptr), PYR_OK);
    startup.log = metadata.log;

    CHECK_INT(segment_mirror_restore(&startup, nullptr), PYR_OK);

    CHECK(startup.has_repaired);
    sim_destroy(sim);
    cluster_sim_start(fixture.cluster, 0);
    cluster_sim_run(fixture.cluster, 2 * NS_PER_S);
    CHECK(!damage_fixture_check(&fixture, false));
    sim_disk_destroy(old);
    damage_fixture_stop(&fixture);
}

/* Both copies must be current at every point of a flush, a checkpoint and a compaction. */
TEST(mirror, survives_a_crash_at_every_point_and_a_lost_file)
{
    static const char *const paths[] = {META_SEGMENT ".log", META_SEGMENT ".digest",
                                        SCHEMAS_SEGMENT ".log", SCHEMAS_SEGMENT ".digest"};
    damage_fixture_start(&fixture, 1);
    write_rounds(10);
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, 0);
    sim_record_start(disk);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    sim_record_stop(disk);
    size_t count = sim_record_count(disk);
    struct sim_disk **images = calloc(count, sizeof(struct sim_disk *));
    CHECK(images);
    size_t image_count = 0;
    for (size_t event = 0; event < count; event++) {
        const char *text = sim_record_text(disk, event);
        if (strstr(text, "__meta") || strstr(text, "__schemas")) {
            images[image_count++] =
                sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(event), &(uint64_t){0});
        }
    }
    CHECK(image_count > 0);

    for (size_t index = 0; index < image_count; index++) {
        if (index % case_step() == 0) {
            cluster_sim_crash(fixture.cluster, 0);
            cluster_sim_disk_restore(fixture.cluster, 0, images[index]);
            const char *path = paths[index / case_step() % COUNT_OF(paths)];
            (void)disk_remove(cluster_sim_disk(fixture.cluster, 0), path);
            cluster_sim_start(fixture.cluster, 0);
            const char *failure = damage_fixture_check(&fixture, false);
            CHECK_TEXT(failure ? failure : "", "");
        }
        sim_disk_destroy(images[index]);
    }
    free(images);
    damage_fixture_stop(&fixture);
}

/* Start from @image without the file @path, if it has that file. */
static void start_without(const struct sim_disk *image, const char *path)
{
    if (!has_file(image, path)) {
        return;
    }
    cluster_sim_crash(fixture.cluster, 0);
    cluster_sim_disk_restore(fixture.cluster, 0, image);
    CHECK_INT(disk_remove(cluster_sim_disk(fixture.cluster, 0), path), 0);
    cluster_sim_start(fixture.cluster, 0);
    const char *failure = damage_fixture_check(&fixture, false);
    CHECK_TEXT(failure ? failure : "", "");
}

TEST(mirror, finishes_a_swap_that_has_lost_its_digest)
{
    enum { IMAGES_MAX = 32 };
    struct sim_disk *images[IMAGES_MAX];
    size_t image_count = 0;

    damage_fixture_start(&fixture, 1);
    write_rounds(10);
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, 0);
    sim_record_start(disk);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    sim_record_stop(disk);
    for (size_t event = 0; event < sim_record_count(disk) && image_count < IMAGES_MAX; event++) {
        if (!strstr(sim_record_text(disk, event), "__meta")) {
            continue;
        }
        struct sim_disk *image = sim_record_image(disk, event, SIM_CRASH_ALL, 0, &(uint64_t){0});
        if (has_file(image, META_SEGMENT ".log.swap")) {
            images[image_count++] = image;
        } else {
            sim_disk_destroy(image);
        }
    }
    CHECK(image_count > 0);

    for (size_t index = 0; index < image_count; index++) {
        start_without(images[index], META_SEGMENT ".digest");
        start_without(images[index], META_SEGMENT ".digest.cleaned");
        sim_disk_destroy(images[index]);
    }
    damage_fixture_stop(&fixture);
}
