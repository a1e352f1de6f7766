/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the shared I/O tests on the simulator.
 */
#include "backend.h"
#include "lib/case.h"
#include "sim/io/io.h"

struct io *backend_create(const struct backend_options *options)
{
    static struct sim_disk *disks[4];
    static size_t turn;

    struct sim_disk **disk = &disks[turn++ % 4];
    sim_disk_destroy(*disk); /* Left by an earlier test. */
    *disk = sim_disk_create();
    return sim_io(sim_create(&(struct sim_options){.disk = *disk,
                                                   .seed = 1,
                                                   .without_direct = options->without_direct,
                                                   .block_bytes = options->block_bytes}));
}

const char *backend_dir(struct io *)
{
    return "";
}

bool backend_is_real(void)
{
    return false;
}
