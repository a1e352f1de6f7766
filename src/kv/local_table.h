/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/local_table - a table whose writer is its only reader: what a replica makes of a log of the cluster.
 *
 * Part of the path:  committed log -> replay -> cluster, group -> [rows] -> table
 *
 * The cluster's metadata and consumers' offsets are folded by a shard and asked for by that shard.
 * All that they are given is committed, so a change is staged and confirmed in one call; and since
 * nobody else looks, a search needs no seat and takes the newest entry of a key.
 *
 * The table is made with the first row: most partitions of the offsets never get one.
 *
 * Threads: one owner.   Memory: the table's; an entry lives until its key is written again.
 */
#ifndef KV_LOCAL_TABLE_H
#define KV_LOCAL_TABLE_H

#include "kv/table.h"

/* Fields are private but for bytes. */
struct kv_rows {
    struct kv_table_options options;
    struct kv_table *table; /* NULL: there was no row yet. */
    uint64_t bytes; /* What the rows need: the same on all replicas, whatever they held before. */
};

/** Set up @rows, empty: they take at most @bytes_max from @io, which is kept. Allocates nothing. */
void kv_rows_init(struct kv_rows *rows, struct io *io, uint64_t seed, uint64_t bytes_max);

/** Free all of @rows, which are empty then and can be used on, with any version. */
void kv_rows_clear(struct kv_rows *rows);

/**
 * Make @change, which has no end, as what the record @version says. Copies what it borrows.
 *
 * Versions never go back. Errors as kv_table_stage: nothing has changed then.
 */
MUST_CHECK enum pyr_err kv_rows_apply(struct kv_rows *rows,
                                      const struct kv_change *change,
                                      int64_t version,
                                      struct pyr_error *reterr);

/** Return the entry of @key, or NULL. */
const struct kv_entry *kv_rows_get(const struct kv_rows *rows, struct bytes key);

/** Return the first entry whose key is above @key, or NULL. */
const struct kv_entry *kv_rows_after(const struct kv_rows *rows, struct bytes key);

#endif /* KV_LOCAL_TABLE_H */
