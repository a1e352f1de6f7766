/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/cache/prefault.h"

#include "base/assert.h"
#include "base/limits.h"

void prefault_init(struct prefault *prefault, struct io_loop *loop, struct cache *cache)
{
    *prefault = (struct prefault){.loop = loop, .cache = cache};
}

static void prefault_run(struct io_job *job)
{
    struct prefault *prefault = job->ctx;
    ASSERT(!prefault->block->is_free); /* ARN-4 */

    for (size_t at = 0; at < prefault->block->bytes; at += BLOCK_BYTES) {
        prefault->block->data[at] = 0;
    }
}

static void prefault_done(struct io_job *job)
{
    struct prefault *prefault = job->ctx;
    ASSERT(prefault->block);

    cache_prefault_finish(prefault->cache, prefault->block);
    prefault->block = nullptr;
}

void prefault_step(struct prefault *prefault)
{
    if (prefault->block) {
        return;
    }
    prefault->block = cache_prefault_start(prefault->cache);
    if (prefault->block) {
        prefault->job =
            (struct io_job){.run = prefault_run, .done = prefault_done, .ctx = prefault};
        io_job_start(prefault->loop, &prefault->job);
    }
}

void prefault_wait(struct prefault *prefault)
{
    while (prefault->block) {
        io_loop_wait(prefault->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(prefault->loop);
    }
}
