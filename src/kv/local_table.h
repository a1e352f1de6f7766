/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A single-threaded wrapper around kv_table, for state that a replica derives from a replicated
 * log.
 *
 * The cluster metadata is applied and read by the same shard. Only committed records are applied,
 * so a write takes a single call and is never rolled back. There are no concurrent readers, so a
 * lookup needs no synchronization and returns the key's newest entry. An entry is valid until its
 * key is next written.
 *
 * The underlying table is created on the first write.
 */
#pragma once

#include "kv/table.h"

/* Callers may read `bytes`; the other fields are private. */
struct kv_local_table {
    struct kv_table_options options;
    struct kv_table *table; /* NULL until the first write. */
    uint64_t bytes;         /* Logical size of the live rows; identical on all replicas. */
};

/** Initialize @rows with a memory limit of @bytes_max. @io must outlive it. Allocates nothing. */
void kv_local_table_init(struct kv_local_table *rows,
                         struct io *io,
                         uint64_t seed,
                         uint64_t bytes_max);

/** Remove all key-value pairs from @rows and free their memory. @rows can then be reused, and the
 * next kv_local_table_apply may pass a lower version than earlier calls did. */
void kv_local_table_clear(struct kv_local_table *rows);

/**
 * Apply @change, which must have no expiry time, at @version. The key and value are copied.
 *
 * Versions must not decrease. Returns the errors of kv_table_stage, in which case nothing has
 * changed.
 */
enum pyr_err kv_local_table_apply(struct kv_local_table *rows,
                                  const struct kv_change *change,
                                  int64_t version,
                                  struct pyr_error *reterr);

/** Return the entry for @key, or NULL. */
const struct kv_entry *kv_local_table_get(const struct kv_local_table *rows, struct bytes key);

/** Return the first entry whose key is greater than @key, or NULL. */
const struct kv_entry *kv_local_table_after(const struct kv_local_table *rows, struct bytes key);
