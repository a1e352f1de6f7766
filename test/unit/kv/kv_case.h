/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for tests that use src/kv: a simple model of a log's contents, and batched lookups.
 */
#pragma once

#include "kv/replay.h"
#include "kv/skiplist.h"
#include "kv/table.h"

/**
 * Apply @batches to @map, starting at *@offset_end, and advance *@offset_end past them. Records
 * without a key are ignored.
 *
 * Returns the errors of kv_map_put and kv_replay_end. After an error the map may include some
 * records past *@offset_end, and the call can be retried.
 */
static inline enum pyr_err kv_map_replay(struct kv_map *map,
                                         struct bytes batches,
                                         int64_t *offset_end,
                                         struct pyr_error *reterr)
{
    struct kv_replay replay;
    kv_replay_begin(&replay, map->io, batches, *offset_end);

    enum pyr_err err = PYR_OK;
    struct record_view record;
    while (err == PYR_OK && kv_replay_next(&replay, &record)) {
        if (record_is_null(record.key)) {
            continue;
        }
        if (record_is_null(record.value)) {
            /* Deleting a key that does not exist is not an error. */
            (void)kv_map_delete(map, record.key);
        } else {
            err = kv_map_put(map, record.key, record.value, record.offset, reterr);
        }
    }
    enum pyr_err end_err = kv_replay_end(&replay, offset_end, err == PYR_OK ? reterr : nullptr);
    return err == PYR_OK ? end_err : err;
}

/** Look up @count @keys, store each entry or NULL in @ret_entries, and return the number found. The
 * entries are valid until the next call with this reader slot. */
static inline size_t kv_table_get_many(const struct kv_table *table,
                                       struct kv_reader_slot *slot,
                                       const struct bytes *keys,
                                       size_t count,
                                       const struct kv_entry **ret_entries)
{
    uint64_t epoch = kv_table_read_begin(table, slot, count);
    size_t found = 0;
    for (size_t first = 0; first < count; first += KV_GROUP) {
        size_t group = count - first < KV_GROUP ? count - first : KV_GROUP;
        found += kv_table_get_group(table, slot, keys + first, group, ret_entries + first);
    }
    kv_table_read_end(table, slot, epoch);
    return found;
}
