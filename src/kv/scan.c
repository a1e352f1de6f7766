/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans a table in key order.
 *
 * The ordered index holds the newest entry of each key. Keys that are deleted, or not yet visible
 * to the reader, are skipped within the same read section.
 */
#include "kv/internal.h"

/* Advance @cursor to the first key with a live version below @limit, and return that version. */
static const struct kv_entry *see(const struct kv_table *table,
                                  int64_t limit,
                                  struct kv_cursor *cursor,
                                  bool is_back)
{
    ASSERT(table->is_ordered);
    const struct kv_entry *seen = NULL;
    while (cursor->entry && !seen) {
        seen = kv_table_pick(table, cursor->entry, limit);
        if (!seen) {
            kv_order_step(&table->order, cursor, is_back);
        }
    }
    return seen;
}

const struct kv_entry *kv_table_seek(const struct kv_table *table,
                                     struct kv_seat *seat,
                                     struct bytes key,
                                     enum kv_side side,
                                     struct kv_cursor *ret_cursor)
{
    ASSERT(table->is_ordered);
    uint64_t epoch = kv_epochs_look(&table->epochs, seat);
    int64_t limit = kv_table_limit(table, seat);
    kv_order_seek(&table->order, key, side, ret_cursor);
    const struct kv_entry *entry = see(table, limit, ret_cursor, side == KV_SIDE_BEFORE);
    kv_epochs_hold(seat, epoch);
    return entry;
}

const struct kv_entry *kv_table_last(const struct kv_table *table,
                                     struct kv_seat *seat,
                                     struct kv_cursor *ret_cursor)
{
    ASSERT(table->is_ordered);
    uint64_t epoch = kv_epochs_look(&table->epochs, seat);
    int64_t limit = kv_table_limit(table, seat);
    kv_order_last(&table->order, ret_cursor);
    const struct kv_entry *entry = see(table, limit, ret_cursor, true);
    kv_epochs_hold(seat, epoch);
    return entry;
}

const struct kv_entry *kv_table_step(const struct kv_table *table,
                                     struct kv_seat *seat,
                                     struct kv_cursor *cursor,
                                     bool is_back)
{
    ASSERT(table->is_ordered);
    uint64_t epoch = kv_epochs_look(&table->epochs, seat);
    int64_t limit = kv_table_limit(table, seat);
    kv_order_step(&table->order, cursor, is_back);
    const struct kv_entry *entry = see(table, limit, cursor, is_back);
    kv_epochs_hold(seat, epoch);
    return entry;
}

const struct kv_entry *kv_table_find_newer(const struct kv_table *table,
                                           struct bytes first,
                                           struct bytes end,
                                           int64_t version)
{
    ASSERT(table->is_ordered);
    struct kv_cursor cursor;
    kv_order_seek(&table->order, first, KV_SIDE_AT_OR_AFTER, &cursor);
    while (cursor.entry && (end.count == 0 || kv_compare(kv_entry_key(cursor.entry), end) < 0)) {
        if (kv_entry_version(cursor.entry) >= version) {
            return cursor.entry;
        }
        kv_order_step(&table->order, &cursor, false);
    }
    return NULL;
}
