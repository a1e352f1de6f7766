/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Verifies acknowledged batches against crash images.
 *
 * check_logs.c trusts each partition's own report of what is durable. This check does not: it
 * copies every disk as if power failed now and all unflushed data were lost, runs recovery, and
 * requires the batch on W of the images.
 */
#include <string.h>

#include "partition/log/partition.h"
#include "record/batch.h"
#include "sim/replica/internal.h"

struct search {
    const struct world_batch *wanted;
    bool is_found;
};

static bool find(void *ctx, const struct batch_header *header, struct bytes)
{
    struct search *search = ctx;
    search->is_found |= header->base_offset == search->wanted->offset &&
                        header->epoch == search->wanted->epoch &&
                        header->crc == search->wanted->crc;
    return true;
}

static bool image_has(struct world *world,
                      const struct world_node *node,
                      uint32_t log,
                      const struct world_batch *batch)
{
    struct world_node *image = &world->image;
    struct pyr_error error = {0};
    struct search search = {.wanted = batch};
    image->disk = sim_disk_crash(node->disk, SIM_CRASH_NONE, 0);
    sim_disk_set_space(image->disk, UINT64_MAX);
    image->sim = sim_create(
        &(struct sim_options){.disk = image->disk, .seed = prng_next(&world->checker_prng)});
    struct world_replica *replica = &image->replicas[log];
    replica->place = (struct cache_cursor){0};
    replica->node = node->number;
    replica->log = log;
    if (world_disk_open(world->options, image, &error)) {
        struct partition *partition = replica->partition;
        enum pyr_err err = partition_commit_to(partition, partition->offset_end, &error);
        ASSERT(err == PYR_OK); /* Makes segments readable too. */
        (void)read_walk(world, replica, partition->offset_start, partition->offset_end, find,
                        &search);
        search.is_found |= batch->offset_end <= segment_log_cleaned_end(partition->segments);
    } else {
        world_violate(world, "node %d: cannot open a crash image: %s", node->number + 1,
                      error.message);
    }
    world_disk_close(image);
    sim_disk_destroy(image->disk);
    return search.is_found;
}

void image_check(struct world *world, uint32_t log, const struct world_batch *batch)
{
    if (rollback_is_on(world)) {
        return; /* A rolled-back disk is expected to lack data. */
    }
    /* Only its lost disks are used. */
    struct world_holders holders = checker_holders(world, log, batch->epoch, batch->offset_end);
    holders.nodes = 0;
    world_count(world, WORLD_COUNT_crash_images);
    for (int32_t number = 0; number < world->options->nodes; number++) {
        bool has_it = image_has(world, &world->nodes[number], log, batch);
        holders.nodes |= (uint32_t)has_it << number;
    }
    int32_t missing = members_missing(world, log, batch->offset_end, &holders);
    if (missing > 0) {
        world_violate(world,
                      "log %u: acknowledged offset %lld is in too few crash images (%d short of W)",
                      log, (long long)batch->offset, missing);
    }
}
