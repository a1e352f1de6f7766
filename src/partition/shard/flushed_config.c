/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/shard/flushed_config.h"

#include "partition/shard/internal.h"
#include "partition/state/state.h"

struct flushed_config {
    struct flushed_config *older;
    int64_t offset_end;
    size_t count;
    uint8_t batch[];
};

static struct flushed_config *newest_config(const struct partition *partition, int64_t offset_end)
{
    struct flushed_config *config = partition->flushed_configs;
    while (config && config->offset_end > offset_end) {
        config = config->older;
    }
    return config;
}

static void free_configs(struct io *io, struct flushed_config **list)
{
    while (*list) {
        struct flushed_config *config = *list;
        *list = config->older;
        io_free(io, config);
    }
}

/* Return false if the replica of @partition knows that no membership configuration is among the
 * unflushed batches. Nearly all flushes can then skip the search for one. */
static bool may_have_unflushed_config(const struct partition *partition)
{
    const struct config_history *membership =
        partition->state ? partition->state->membership : nullptr;
    if (!membership || !membership->is_known) {
        return partition->is_replicated;
    }
    const struct config_history_row *newest = config_history_newest(membership);
    return newest && newest->offset_end > partition->offset_written;
}

bool flushed_config_add(struct partition *partition, struct bytes batches)
{
    struct io *io = partition->shard->io;

    if (!may_have_unflushed_config(partition)) {
        return true;
    }
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        struct config_history_row row;
        if (!batch_is_control(&iter.header) ||
            !config_history_read_batch(iter.data, &iter.header, &row)) {
            continue;
        }
        bool is_recorded =
            partition->flushed_configs && partition->flushed_configs->offset_end >= row.offset_end;
        if (is_recorded) {
            continue;
        }
        struct flushed_config *config =
            io_alloc(io, sizeof *config + iter.header.bytes, alignof(struct flushed_config));
        if (!config) {
            return false;
        }
        struct flushed_config *synced = newest_config(partition, partition->offset_synced);
        if (synced) {
            free_configs(io, &synced->older);
        }
        config->older = partition->flushed_configs;
        config->offset_end = row.offset_end;
        config->count = iter.header.bytes;
        memcpy(config->batch, iter.data.data, config->count);
        partition->flushed_configs = config;
    }
    return true;
}

struct bytes flushed_config_synced(const struct partition *partition)
{
    const struct flushed_config *config = newest_config(partition, partition->offset_synced);

    return config ? (struct bytes){config->batch, config->count} : (struct bytes){0};
}

struct bytes flushed_config_written(const struct partition *partition)
{
    const struct flushed_config *config = newest_config(partition, partition->offset_written);

    return config ? (struct bytes){config->batch, config->count} : (struct bytes){0};
}

void flushed_config_clear(struct partition *partition)
{
    free_configs(partition->shard->io, &partition->flushed_configs);
}

size_t flushed_config_count(const struct partition *partition)
{
    size_t count = 0;

    for (const struct flushed_config *at = partition->flushed_configs; at; at = at->older) {
        count++;
    }
    return count;
}
