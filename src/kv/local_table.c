/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/local_table.h"

#include "kv/internal.h"

/* Estimated overhead per key: its entry header and its share of the hash index and the B-tree. */
enum { ROW_OVERHEAD_BYTES = 40 };

static uint64_t row_bytes(const struct kv_entry *entry)
{
    bool is_row = entry && !entry->is_deleted;
    return is_row ? ROW_OVERHEAD_BYTES + (uint64_t)entry->key_bytes + entry->value_bytes : 0;
}

void kv_local_table_init(struct kv_local_table *rows,
                         struct io *io,
                         uint64_t seed,
                         uint64_t bytes_max)
{
    *rows = (struct kv_local_table){
        .options = {.io = io, .seed = seed, .bytes_max = bytes_max, .is_ordered = true}};
}

void kv_local_table_clear(struct kv_local_table *rows)
{
    kv_table_destroy(rows->table);
    rows->table = nullptr;
    rows->bytes = 0;
}

enum pyr_err kv_local_table_apply(struct kv_local_table *rows,
                                  const struct kv_change *change,
                                  int64_t version,
                                  struct pyr_error *reterr)
{
    ASSERT(change->expiry_ms == 0);

    const struct kv_entry *older = kv_local_table_get(rows, change->key);
    if (change->is_deletion && !older) {
        return PYR_OK;
    }
    if (!rows->table) {
        TRY(kv_table_create(&rows->options, &rows->table, reterr));
    }
    /* Make the changes from earlier log records visible. The current record may change several
     * keys, so its changes become visible only when a later record is applied. */
    kv_table_publish(rows->table, version);
    kv_table_prune(rows->table);

    struct kv_entry *entry = nullptr;
    TRY(kv_table_stage(rows->table, change, &entry, reterr));
    kv_table_confirm(rows->table, entry, version);
    ASSERT(rows->bytes >= row_bytes(older));
    rows->bytes = rows->bytes - row_bytes(older) + row_bytes(entry);
    return PYR_OK;
}

const struct kv_entry *kv_local_table_get(const struct kv_local_table *rows, struct bytes key)
{
    const struct kv_entry *entry = rows->table ? kv_table_newest(rows->table, key) : nullptr;
    return entry && !entry->is_deleted ? entry : nullptr;
}

const struct kv_entry *kv_local_table_after(const struct kv_local_table *rows, struct bytes key)
{
    if (!rows->table) {
        return nullptr;
    }
    struct kv_cursor cursor;
    kv_order_seek(&rows->table->order, key, KV_SEEK_AFTER, &cursor);
    while (cursor.entry && cursor.entry->is_deleted) {
        kv_order_step(&rows->table->order, &cursor, false);
    }
    return cursor.entry;
}
