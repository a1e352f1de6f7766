/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans a table in key order.
 *
 * The ordered index holds the newest entry of each key. A scan step skips keys that are deleted or
 * not yet visible to the reader.
 */
#include "kv/internal.h"

/* Advance @cursor to the first key that has a live value, and return that value's entry or NULL.
 * Only writes below log offset @limit count. A key is skipped if it has no such write, or if the
 * latest one is a tombstone or has expired. */
static const struct kv_entry *skip_to_visible(const struct kv_table *table,
                                              struct kv_reader_slot *slot,
                                              int64_t limit,
                                              struct kv_cursor *cursor,
                                              bool is_backward)
{
    while (cursor->entry) {
        const struct kv_entry *visible = kv_table_visible_version(table, cursor->entry, limit);
        if (visible) {
            cursor->entry = visible; /* One hazard pointer then protects both. */
            return visible;
        }
        if (slot->skips_left == 0) {
            return nullptr;
        }
        slot->skips_left--;
        kv_order_step(&table->order, cursor, is_backward);
    }
    return nullptr;
}

const struct kv_entry *kv_table_seek(const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     struct bytes key,
                                     enum kv_seek_mode mode,
                                     struct kv_cursor *ret_cursor)
{
    ASSERT(table->is_ordered);
    uint64_t epoch = kv_epochs_read_begin(&table->epochs, slot);
    int64_t limit = kv_table_limit(table, slot);
    kv_order_seek(&table->order, key, mode, ret_cursor);
    const struct kv_entry *entry =
        skip_to_visible(table, slot, limit, ret_cursor, mode == KV_SEEK_BEFORE);
    kv_epochs_read_end(slot, epoch, ret_cursor->entry);
    return entry;
}

const struct kv_entry *kv_table_last(const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     struct kv_cursor *ret_cursor)
{
    ASSERT(table->is_ordered);
    uint64_t epoch = kv_epochs_read_begin(&table->epochs, slot);
    int64_t limit = kv_table_limit(table, slot);
    kv_order_last(&table->order, ret_cursor);
    const struct kv_entry *entry = skip_to_visible(table, slot, limit, ret_cursor, true);
    kv_epochs_read_end(slot, epoch, ret_cursor->entry);
    return entry;
}

const struct kv_entry *kv_table_step(const struct kv_table *table,
                                     struct kv_reader_slot *slot,
                                     struct kv_cursor *cursor,
                                     bool is_backward)
{
    ASSERT(table->is_ordered);
    uint64_t epoch = kv_epochs_read_begin(&table->epochs, slot);
    int64_t limit = kv_table_limit(table, slot);
    if (kv_epochs_is_current(&table->epochs, slot)) {
        kv_order_step(&table->order, cursor, is_backward);
    } else { /* KV-19: the cursor's leaf may have been freed. */
        kv_order_seek(&table->order, kv_entry_key(cursor->entry),
                      is_backward ? KV_SEEK_BEFORE : KV_SEEK_AFTER, cursor);
    }
    const struct kv_entry *entry = skip_to_visible(table, slot, limit, cursor, is_backward);
    kv_epochs_read_end(slot, epoch, cursor->entry);
    return entry;
}
