/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/io/damage.h"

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
    const char *const names[] = {NULL, "/wal/", log_name, ".log", "checkpoint"};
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
