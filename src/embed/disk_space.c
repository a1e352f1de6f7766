/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the disk space free that compaction needs, as node/data/disk_space.h does for a node.
 *
 * An append that would use the reserve first waits for all compacted logs of the store to be
 * compacted. If that frees too little, the append fails. Deletes may use half of the reserve, which
 * still leaves the space to rewrite a segment. A store without a compacted log needs no reserve.
 *
 * The free space is measured when the appends have used up their credit, which is a small part of
 * the space that was spare at the last measurement.
 */
#include <inttypes.h>

#include "embed/log.h"
#include "partition/cleanup/cleanup.h"

/* An append needs its size in the WAL and in a segment, and both are preallocated. */
static constexpr int64_t CREDIT_SHARE = 8;
static constexpr int64_t CREDIT_BYTES_MAX = 4 * MIB;

void store_measure_disk(struct pyr_store *store)
{
    struct store_disk *disk = &store->disk;
    struct io_space space;

    if (io_space(store->io, store->dir.path, &space) != 0 || space.total_bytes == 0) {
        /* Only failing writes can show that this disk is full. */
        *disk = (struct store_disk){.free_bytes = INT64_MAX, .credit_bytes = CREDIT_BYTES_MAX};
        return;
    }
    disk->reserve_bytes = shard_default_reserve(space.total_bytes);
    disk->free_bytes = (int64_t)MIN(space.free_bytes, (uint64_t)INT64_MAX);
    for (uint32_t index = 0; index < store->shard_count; index++) {
        const struct shard_disk_use use = shard_disk_use(store->shards[index]);
        disk->free_bytes -= use.appended_bytes - use.flushed_bytes;
    }

    int64_t spare_bytes = MAX(disk->free_bytes - disk->reserve_bytes, 1);
    disk->credit_bytes = MIN(spare_bytes / CREDIT_SHARE, CREDIT_BYTES_MAX);
    for (uint32_t index = 0; index < store->shard_count; index++) {
        shard_set_space(store->shards[index], space.total_bytes, (uint64_t)disk->reserve_bytes,
                        (uint64_t)spare_bytes, spare_bytes < disk->reserve_bytes);
    }
}

static bool has_compacted_log(const struct pyr_store *store)
{
    for (uint32_t index = 0; index < store->shard_count; index++) {
        if (shard_has_compacted_log(store->shards[index])) {
            return true;
        }
    }
    return false;
}

/* Compact the logs of @store until @wanted_bytes are free, or nothing is left to compact. */
static void compact_until_free(struct pyr_store *store, int64_t wanted_bytes)
{
    uint32_t index = 0;

    while (index < store->shard_count && store->disk.free_bytes < wanted_bytes) {
        if (shard_poll_compactions(store->shards[index])) {
            index++;
        } else {
            store_wait_for_space(store, store->shards[index]);
        }
        store_measure_disk(store);
    }
}

enum pyr_err store_make_disk_space(struct pyr_store *store,
                                   size_t bytes,
                                   bool only_deletes,
                                   struct pyr_error *reterr)
{
    struct store_disk *disk = &store->disk;

    store_measure_disk(store);
    int64_t kept_bytes = only_deletes ? disk->reserve_bytes / 2 : disk->reserve_bytes;
    int64_t needed_bytes = kept_bytes + (2 * (int64_t)bytes);
    if (disk->free_bytes >= needed_bytes || !has_compacted_log(store)) {
        return PYR_OK;
    }

    /* Without some space to spare, every further append would wait for a whole compaction. */
    int64_t wanted_bytes = needed_bytes + (disk->reserve_bytes / 4);
    compact_until_free(store, wanted_bytes);
    if (disk->free_bytes >= (only_deletes ? needed_bytes : wanted_bytes)) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_DISK_FULL,
                   "the disk of '%s' is full: %" PRId64
                   " MiB are free, and compaction needs %" PRId64
                   " MiB; delete keys or logs, or add disk space",
                   store->dir.path, MAX(disk->free_bytes, 0) / MIB, (wanted_bytes + MIB - 1) / MIB);
}
