/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/damage.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WRITES_MAX = 8 }; /* The bad write is among this many. */

bool sim_damage_flip(struct sim_disk *disk, struct prng *prng, struct sim_flip *ret_flip)
{
    size_t file = prng_below(prng, sim_disk_file_count(disk));
    int64_t bytes = sim_disk_file(
        disk, file, (struct bytes_mut){(uint8_t *)ret_flip->path, sizeof ret_flip->path});
    ret_flip->position = bytes > 0 ? (int64_t)prng_below(prng, (uint64_t)bytes) : 0;
    uint32_t bit = (uint32_t)prng_below(prng, 8);
    return bytes > 0 && sim_disk_flip(disk, ret_flip->path, ret_flip->position, bit);
}

struct sim_fault sim_damage_bad_write(struct prng *prng,
                                      enum sim_effect effect,
                                      const char *log_name)
{
    /* Most writes go to the WAL, so other files must be targeted explicitly. */
    const char *const names[] = {nullptr, "/wal/", log_name, ".log", "checkpoint"};
    struct sim_fault fault = {.kind = SIM_WRITE, .effect = effect};
    fault.name = names[prng_below(prng, sizeof names / sizeof names[0])];
    fault.nth = 1 + prng_below(prng, 1 + prng_below(prng, WRITES_MAX));
    return fault;
}

void sim_damage_delete_wal(struct sim_disk *disk)
{
    char path[PATH_BYTES_MAX];

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, ".wal")) {
            (void)disk_remove(disk, path);
        }
    }
}

int64_t sim_damage_used_bytes(struct sim_disk *disk, const char *path)
{
    static const uint8_t zeros[BLOCK_BYTES];
    uint8_t block[BLOCK_BYTES];
    uint32_t number = 0;

    if (disk_find(disk, path, &number) != 0) {
        return 0;
    }
    for (int64_t position = (int64_t)align_down((uint64_t)disk_bytes(disk, number), BLOCK_BYTES);
         position >= 0; position -= BLOCK_BYTES) {
        size_t count = disk_read(disk, number, position, (struct bytes_mut){block, sizeof block});
        if (memcmp(block, zeros, count) == 0) {
            continue;
        }
        while (block[count - 1] == 0) {
            count--;
        }
        return position + (int64_t)count;
    }
    return 0;
}

struct bytes_mut sim_damage_read(struct sim_disk *disk, const char *path)
{
    struct bytes_mut contents = {0};
    uint32_t number = 0;

    if (disk_find(disk, path, &number) == 0) {
        contents.count = (size_t)disk_bytes(disk, number);
        contents.data = malloc(contents.count + 1);
        ASSERT(contents.data);
        (void)disk_read(disk, number, 0, contents);
    }
    return contents;
}

void sim_damage_delete(struct sim_disk *disk, const char *path)
{
    char dir[PATH_BYTES_MAX];

    (void)snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(path, '/') - path), path);
    if (disk_remove(disk, path) == 0) {
        int errnum = disk_sync_dir(disk, dir[0] != '\0' ? dir : "/");
        ASSERT(errnum == 0);
    }
}

void sim_damage_delete_tree(struct sim_disk *disk, const char *path)
{
    char deepest[PATH_BYTES_MAX];
    uint32_t number = 0;

    while (disk_find(disk, path, &number) == 0) {
        size_t bytes = (size_t)snprintf(deepest, sizeof deepest, "%s", path);
        const char *name = nullptr;
        while (disk_is_dir(disk, number) && (name = disk_name(disk, number, 0, &number))) {
            bytes += (size_t)snprintf(deepest + bytes, sizeof deepest - bytes, "/%s", name);
        }
        sim_damage_delete(disk, deepest);
    }
}

/* Delete every file whose path consists of the first @count bytes of @path and matches @rest. */
static void delete_files(struct sim_disk *disk, const char *path, size_t count, const char *rest)
{
    char other[PATH_BYTES_MAX];

    for (size_t index = sim_disk_file_count(disk); index > 0; index--) {
        (void)sim_disk_file(disk, index - 1, (struct bytes_mut){(uint8_t *)other, sizeof other});
        if (strncmp(other, path, count) == 0 && fnmatch(rest, other + count, FNM_EXTMATCH) == 0) {
            sim_damage_delete(disk, other);
        }
    }
}

void sim_damage_delete_segment(struct sim_disk *disk, const char *path)
{
    delete_files(disk, path, strlen(path) - strlen("log"), "!(*.copy)");
}

void sim_damage_delete_parent(struct sim_disk *disk, const char *path)
{
    char dir[PATH_BYTES_MAX];
    int count = (int)(strrchr(path, '/') - path);

    delete_files(disk, path, (size_t)count + 1, "*");
    (void)snprintf(dir, sizeof dir, "%.*s/quarantine", count, path);
    sim_damage_delete(disk, dir);
    dir[count] = '\0';
    sim_damage_delete(disk, dir);
    ASSERT(disk_find(disk, dir, &(uint32_t){0}) == ENOENT);
}

/* Return the position of the bad sector of @file, or -1. */
static int64_t find_bad_sector(struct sim_disk *disk, uint32_t file)
{
    for (int64_t position = 0; position < disk_bytes(disk, file); position += BLOCK_BYTES) {
        if (disk_reads_bad_sector(disk, file, false, position, 1)) {
            return position;
        }
    }
    return -1;
}

bool sim_damage_rescue(struct sim_disk *disk, const char *path)
{
    static const uint8_t zeros[BLOCK_BYTES];
    uint32_t file = 0;
    int errnum = disk_find(disk, path, &file);
    ASSERT(errnum == 0);

    int64_t position = find_bad_sector(disk, file);
    if (position < 0) {
        return false;
    }
    size_t count = (size_t)MIN(disk_bytes(disk, file) - position, BLOCK_BYTES);
    sim_disk_heal_sector(disk, path);
    (void)sim_disk_poke(disk, path, position, (struct bytes){zeros, count});
    return true;
}
