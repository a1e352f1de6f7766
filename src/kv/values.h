/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The value cache of a table that is larger than memory.
 *
 * Such a table keeps every key in memory, and as many values as fit. Evicting a value replaces its
 * entry with a smaller one that has is_on_disk set. kv_entry_offset gives the offset of the
 * record that holds the value, so the host can read the value from the log and offer it back with
 * kv_values_admit. A cached value is part of its entry, and is therefore never invalidated.
 *
 * In place of the value, an entry on disk holds a summary, from which secondary indexes are
 * maintained without reading the log:
 *
 *     | size of the value | length of field 0 | encoded field 0 | length of field 1 | ...
 *       4                   2                                     2
 *
 * The admission policy is TinyLFU: a full cache takes a value only if its key is read more often
 * than the keys that it would displace. Every key has an entry, so its read frequency is kept there
 * instead of in a sketch. Scans and writes do not count as reads, and cannot flush the cache.
 *
 * kv_table_prune evicts values. Only the table's writer may call the functions below, unless noted.
 *
 * Invariants:
 *   KV-30  A write never needs a value that is on disk, and never fails because its own value does
 *          not fit in memory.
 *
 * Reference: G. Einziger et al., "TinyLFU: a highly efficient cache admission policy", 2017.
 */
#pragma once

#include "kv/field.h"
#include "kv/table.h"

/* Values up to this size, which includes counters, always stay in memory. */
#define KV_VALUE_BYTES_RESIDENT 16

/* A value to read from the log. */
struct kv_value_read {
    int64_t version;
    struct bytes key;
    struct bytes_mut value; /* Receives the value, and has its exact size. */
};

/**
 * Copy values out of the first batch in @batches for as many of the *@count @reads as possible, and
 * store that number in *@count. The reads must be sorted by version. A record's offset is its
 * version plus @internal_count (partition/log/offsets.h). The batches must come from the
 * write cache or from a verified read. Thread-safe.
 *
 * Errors: PYR_ERR_NOT_FOUND if the first value is not in the batch; those of kv_replay_end.
 */
enum pyr_err kv_values_extract(struct io *io,
                               struct bytes batches,
                               int64_t internal_count,
                               const struct kv_value_read *reads,
                               size_t *count,
                               struct pyr_error *reterr);

/** Include @field in the summaries of @table, and return its number there. A table that is larger
 * than memory must still be empty. The path of @field must outlive the table. */
uint32_t kv_values_add_field(struct kv_table *table, const struct kv_field *field);

/** Return encoded field @number from @summary. The result is empty if the value has no such
 * field. Thread-safe. */
struct bytes kv_values_field(struct bytes summary, uint32_t number);

/** Offer the cache the @value of @key at @version, which the caller has read from the log. No write
 * may be in progress. Invalidates the entries that the writer holds, like kv_table_prune. */
void kv_values_admit(struct kv_table *table, struct bytes key, int64_t version, struct bytes value);

/** Evict values until about @bytes can be allocated for new keys. Does nothing unless @table is
 * larger than memory. Otherwise like kv_values_admit. */
void kv_values_make_space(struct kv_table *table, uint64_t bytes);

/** If @table, which is larger than memory, exceeds its lowered limit, evict some values.
 * Return whether to call this again. Otherwise like kv_values_admit. */
bool kv_values_shrink(struct kv_table *table);
