/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests mirrored files under damage and crashes, on the simulated disk.
 */
#include "io/mirror.h"
#include "lib/case.h"
#include "sim/io/io.h"

enum damage { FLIPPED, UNREADABLE, ZEROED, TRUNCATED, DELETED, DAMAGE_END };

static const char *const copies[] = {"/file", "/file.copy"};

/* The intact contents are "old" and "new". Stores the first character in @ctx. */
static enum pyr_err check(void *ctx, struct bytes data, const char *path, struct pyr_error *reterr)
{
    if (!bytes_equal(data, bytes_of_text("old")) && !bytes_equal(data, bytes_of_text("new"))) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s' is damaged", path);
    }
    *(uint8_t *)ctx = data.data[0];
    return PYR_OK;
}

static void write_text(struct sim_disk *disk, const char *text)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    const struct io_mirror mirror = {.io = sim_io(sim), .dir = "/", .name = "file"};
    CHECK_INT(io_mirror_write(&mirror, bytes_of_text(text), nullptr), PYR_OK);
    sim_destroy(sim);
}

static enum pyr_err overwrite_text(struct sim_disk *disk, const char *text)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    const struct io_mirror mirror = {.io = sim_io(sim),
                                     .dir = "/",
                                     .name = "file",
                                     .may_overwrite = true};
    enum pyr_err err = io_mirror_write(&mirror, bytes_of_text(text), nullptr);
    sim_destroy(sim);
    return err;
}

/* Return the first character of the contents, or 0 after an error. */
static uint8_t read_initial(struct sim_disk *disk, bool is_read_only)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    uint8_t initial = 0;
    const struct io_mirror mirror = {.io = sim_io(sim),
                                     .dir = "/",
                                     .name = "file",
                                     .is_read_only = is_read_only,
                                     .bytes_max = 16,
                                     .check = check,
                                     .ctx = &initial};
    struct io_mirror_contents contents = {0};
    enum pyr_err err = io_mirror_read(&mirror, &contents, nullptr);
    io_free(mirror.io, contents.data.data);
    sim_destroy(sim);
    return err == PYR_OK ? initial : 0;
}

static void inflict(struct sim_disk *disk, const char *path, enum damage damage)
{
    static const uint8_t zeros[3];
    if (damage == FLIPPED) {
        CHECK(sim_disk_flip(disk, path, 1, 3));
    } else if (damage == UNREADABLE) {
        CHECK(sim_disk_break_sector(disk, path, 0));
    } else if (damage == ZEROED) {
        CHECK(sim_disk_poke(disk, path, 0, (struct bytes){zeros, sizeof zeros}));
    } else if (damage == TRUNCATED) {
        CHECK(sim_disk_truncate(disk, path, 0));
    } else {
        CHECK_INT(disk_remove(disk, path), 0);
    }
}

/* TWIN-2. The second damage shows whether the first was repaired. */
TEST(io_mirror, survives_damage_to_one_copy_and_rewrites_it)
{
    for (int variant = 0; variant < 4 * DAMAGE_END; variant++) {
        int first = variant % 2;
        bool is_read_only = variant / 2 % 2 == 1;
        enum damage damage = (enum damage)(variant / 4);
        struct sim_disk *disk = sim_disk_create();
        write_text(disk, "new");

        inflict(disk, copies[first], damage);
        CHECK_INT(read_initial(disk, is_read_only), 'n');
        inflict(disk, copies[1 - first], damage);
        CHECK_INT(read_initial(disk, is_read_only), is_read_only ? 0 : 'n');

        sim_disk_destroy(disk);
    }
}

/* Crash at every step of the recorded write of "new" over "old" on @disk. Once a reader has seen
 * one version, damage must not bring back the other. */
static void check_crashes(struct sim_disk *disk)
{
    for (size_t event = 0; event < sim_record_count(disk); event++) {
        for (uint64_t seed = 0; seed < 16; seed++) {
            uint64_t mark = 0;
            struct sim_disk *image =
                sim_record_image(disk, event, SIM_CRASH_RANDOM, case_seed(seed), &mark);
            sim_disk_set_space(image, UINT64_MAX); /* The read needs space to repair a copy. */
            uint8_t initial = read_initial(image, false);
            CHECK(initial == 'n' || (initial == 'o' && event + 1 < sim_record_count(disk)));
            inflict(image, copies[0], FLIPPED);
            CHECK_INT(read_initial(image, false), initial);
            sim_disk_destroy(image);
        }
    }
}

/* TWIN-1 */
TEST(io_mirror, keeps_the_version_that_was_read_after_a_crash)
{
    struct sim_disk *disk = sim_disk_create();
    write_text(disk, "old");
    sim_record_start(disk);
    write_text(disk, "new");
    check_crashes(disk);
    sim_disk_destroy(disk);
}

/* TWIN-4 */
TEST(io_mirror, is_overwritten_safely_on_a_full_disk)
{
    struct sim_disk *disk = sim_disk_create();
    write_text(disk, "old");
    sim_disk_set_space(disk, 0);
    sim_record_start(disk);
    CHECK_INT(overwrite_text(disk, "new"), PYR_OK);
    check_crashes(disk);
    sim_disk_destroy(disk);
}

TEST(io_mirror, does_not_overwrite_its_only_intact_copy)
{
    for (enum damage damage = 0; damage < DAMAGE_END; damage++) {
        struct sim_disk *disk = sim_disk_create();
        write_text(disk, "old");
        inflict(disk, copies[1], damage);
        sim_disk_set_space(disk, 0);
        CHECK_INT(overwrite_text(disk, "new"), PYR_ERR_DISK_FULL);
        CHECK_INT(read_initial(disk, true), 'o');
        sim_disk_destroy(disk);
    }
}
