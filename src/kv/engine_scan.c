/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Range scans over a table's keys or over a secondary index.
 *
 * A key scan returns each key's current value. An index scan looks up each index entry in the
 * primary table, so it reads both at the same version: the one that the reader is pinned to, or
 * else the one at the start of the scan.
 *
 *     index   | Oslo | bob |   | Rome | ann |      iterate in order
 *                       |                |
 *     table            bob              ann        look up at the same version (KV-17)
 */
#include "kv/engine.h"
#include "kv/internal.h"

/* An estimate counts this many entries before it resorts to the shape of the B+ tree. */
enum { COUNTED_MAX = 128 };

/* -- Starting and ending a scan -- */

static enum pyr_err find_index(struct kv_scan *scan, const char *name, struct pyr_error *reterr)
{
    const struct kv_engine *engine = scan->engine;
    for (uint32_t index = 0; index < engine->index_count; index++) {
        if (strcmp(engine->definitions[index].name, name) == 0) {
            scan->index = &engine->indexes[index];
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_NOT_FOUND,
                   "the table has no index named '%s'; declare it in the table's options", name);
}

/* Encode a non-empty @bound as an index key at *@at, point @bound to it, and advance *@at. */
static enum pyr_err encode_bound(const struct kv_scan *scan,
                                 struct bytes *bound,
                                 bool is_prefix,
                                 uint8_t **at,
                                 struct pyr_error *reterr)
{
    if (bound->count == 0) {
        return PYR_OK;
    }
    struct bytes text = *bound;
    uint8_t *out = *at;
    *at += KV_FIELD_BYTES_MAX;
    bound->data = out;
    return kv_field_encode_bound(&scan->index->field, text, is_prefix, out, &bound->count, reterr);
}

void kv_bounds_apply_prefix(struct bytes *first,
                            struct bytes *end,
                            struct bytes prefix,
                            uint8_t *out)
{
    *first = kv_compare(*first, prefix) < 0 ? prefix : *first;
    while (prefix.count > 0 && prefix.data[prefix.count - 1] == UINT8_MAX) {
        prefix.count--;
    }
    if (prefix.count == 0) {
        return; /* No key is above all keys with this prefix. */
    }
    memcpy(out, prefix.data, prefix.count);
    out[prefix.count - 1]++;
    struct bytes above = {out, prefix.count};
    *end = end->count == 0 || kv_compare(above, *end) < 0 ? above : *end;
}

/* Convert the bounds of @scan and @prefix to one range of keys of the scanned table. */
static enum pyr_err resolve_bounds(struct kv_scan *scan,
                                   struct bytes prefix,
                                   struct pyr_error *reterr)
{
    /* An index scan needs its three bounds, the end of the prefix, and the resume position. */
    size_t bytes = scan->index ? (4 * KV_FIELD_BYTES_MAX) + scan->after.count : prefix.count;
    if (bytes == 0) {
        return PYR_OK;
    }
    scan->buffer = io_alloc_raw(scan->engine->io, bytes, 1);
    uint8_t *at = scan->buffer;
    if (!at) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while starting a scan");
    }
    if (scan->index) {
        TRY(encode_bound(scan, &prefix, true, &at, reterr));
        TRY(encode_bound(scan, &scan->first, false, &at, reterr));
        TRY(encode_bound(scan, &scan->end, false, &at, reterr));
    }
    /* Copy the resume position: it may point into an index entry that the previous scan is about to
     * release. */
    if (scan->index && scan->after.data) {
        memcpy(at, scan->after.data, scan->after.count);
        scan->after.data = at;
        at += scan->after.count;
    }
    kv_bounds_apply_prefix(&scan->first, &scan->end, prefix, at);
    return PYR_OK;
}

/* Limit an index scan to the fields of the index's type, or to the others (kv/field.h). */
static void select_types(struct kv_scan *scan, bool wants_others)
{
    static const uint8_t lowest[] = {0, 1};
    bool has_types = scan->index->field.kind != PYR_KV_INDEX_BYTES;

    if (wants_others) {
        scan->end = (struct bytes){lowest, sizeof lowest};
        scan->first = (struct bytes){lowest, has_types ? 0 : sizeof lowest};
    } else if (has_types && scan->first.count == 0) {
        scan->first = (struct bytes){lowest, sizeof lowest};
    }
}

/* Register with the secondary index, and pin the index and the table to the same version. */
static enum pyr_err pin_index(struct kv_scan *scan, struct pyr_error *reterr)
{
    scan->index_slot = kv_table_add_reader(scan->index->table);
    if (!scan->index_slot) {
        return err_set(reterr, PYR_ERR_BUSY, "the index has reached its maximum number of readers");
    }
    scan->index_slot->skips_left = scan->slot->skips_left;
    scan->has_pinned = scan->slot->limit == KV_NOT_PINNED;
    if (scan->has_pinned) {
        (void)kv_table_pin(scan->engine->table, scan->slot);
    }
    kv_table_pin_same(scan->index->table, scan->index_slot, scan->slot);
    return PYR_OK;
}

enum pyr_err kv_scan_begin(struct kv_scan *scan,
                           struct kv_engine *engine,
                           struct kv_reader_slot *slot,
                           const struct pyr_kv_range *range,
                           struct pyr_error *reterr)
{
    struct kv_scan fresh = {.engine = engine,
                            .slot = slot,
                            .first = {range->first.data, range->first.bytes},
                            .end = {range->end.data, range->end.bytes},
                            .after = {range->after.data, range->after.bytes},
                            .is_backward = range->is_backward,
                            .is_active = true};
    enum pyr_err err = PYR_OK;
    bool wants_others = false;
    if (range->index) {
        wants_others =
            range->index[0] == ':' && find_index(&fresh, range->index, nullptr) != PYR_OK;
        err = find_index(&fresh, range->index + wants_others, reterr);
    } else if (!engine->table->is_ordered) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED,
                      "cannot scan a table that is not ordered; open it with is_ordered");
    }
    if (err == PYR_OK) {
        struct bytes prefix = {range->prefix.data, range->prefix.bytes};
        err = resolve_bounds(&fresh, prefix, reterr);
    }
    kv_scan_end(scan);
    *scan = fresh;
    if (err == PYR_OK && scan->index) {
        select_types(scan, wants_others);
        err = pin_index(scan, reterr);
    }
    if (err != PYR_OK) {
        kv_scan_end(scan);
    }
    return err;
}

void kv_scan_end(struct kv_scan *scan)
{
    if (scan->index && scan->index_slot) {
        kv_table_remove_reader(scan->index->table, scan->index_slot);
    }
    if (scan->has_pinned) {
        kv_table_unpin(scan->engine->table, scan->slot);
    }
    if (scan->buffer) {
        io_free(scan->engine->io, scan->buffer);
    }
    *scan = (struct kv_scan){.engine = nullptr};
}

/* -- Iteration -- */

/* Return the table being scanned: the primary table or a secondary index. */
static const struct kv_table *table_of(const struct kv_scan *scan)
{
    return scan->index ? scan->index->table : scan->engine->table;
}

static struct kv_reader_slot *slot_of(const struct kv_scan *scan)
{
    return scan->index ? scan->index_slot : scan->slot;
}

static bool is_below_end(const struct kv_scan *scan, struct bytes key)
{
    return scan->end.count == 0 || kv_compare(key, scan->end) < 0;
}

/* Seek to the first entry of the range, or to the entry after the resume position. */
static const struct kv_entry *seek_first(struct kv_scan *scan)
{
    const struct kv_table *table = table_of(scan);
    struct kv_reader_slot *slot = slot_of(scan);
    if (scan->is_backward) {
        bool is_resumed = scan->after.data && is_below_end(scan, scan->after);
        struct bytes end = is_resumed ? scan->after : scan->end;
        return is_resumed || end.count > 0
                   ? kv_table_seek(table, slot, end, KV_SEEK_BEFORE, &scan->cursor)
                   : kv_table_last(table, slot, &scan->cursor);
    }
    bool is_resumed = scan->after.data && kv_compare(scan->after, scan->first) >= 0;
    return kv_table_seek(table, slot, is_resumed ? scan->after : scan->first,
                         is_resumed ? KV_SEEK_AFTER : KV_SEEK_AT_OR_AFTER, &scan->cursor);
}

const struct kv_entry *kv_scan_next(struct kv_scan *scan)
{
    const struct kv_entry *found = nullptr;
    while (scan->is_active) {
        const struct kv_entry *entry =
            scan->has_started
                ? kv_table_step(table_of(scan), slot_of(scan), &scan->cursor, scan->is_backward)
                : seek_first(scan);
        scan->has_started = true;
        const struct kv_entry *at = scan->cursor.entry;
        scan->is_active = at && (scan->is_backward ? kv_compare(kv_entry_key(at), scan->first) >= 0
                                                   : is_below_end(scan, kv_entry_key(at)));
        found = scan->is_active ? entry : nullptr;
        if (found && scan->index) { /* The lookup finds nothing if the value has expired. */
            found = kv_table_get(scan->engine->table, scan->slot, kv_secondary_primary_key(entry));
        }
        if (found || slot_of(scan)->skips_left == 0) {
            break;
        }
        slot_of(scan)->skips_left--;
    }
    return found;
}

struct bytes kv_scan_position(const struct kv_scan *scan)
{
    return scan->is_active && scan->has_started ? kv_entry_key(scan->cursor.entry)
                                                : (struct bytes){nullptr, 0};
}

static uint64_t estimate_entries(const struct kv_scan *scan)
{
    const struct kv_table *table = table_of(scan);
    int64_t visible_end = kv_table_visible_end(table);
    uint64_t count = 0;
    struct kv_cursor cursor;
    kv_order_seek(&table->order, scan->first, KV_SEEK_AT_OR_AFTER, &cursor);
    for (int steps = 0; steps < COUNTED_MAX; steps++) {
        if (!cursor.entry || !is_below_end(scan, kv_entry_key(cursor.entry))) {
            return count;
        }
        count += kv_table_visible_version(table, cursor.entry, visible_end) != nullptr;
        kv_order_step(&table->order, &cursor, false);
    }
    uint64_t estimate =
        kv_order_estimate(&table->order, table->index.count, scan->first, scan->end);
    return MAX(estimate, count);
}

uint64_t kv_scan_estimate(const struct kv_scan *scan)
{
    ASSERT(!scan->has_started);
    uint64_t epoch = kv_epochs_read_begin(&table_of(scan)->epochs, slot_of(scan));
    uint64_t count = estimate_entries(scan);
    kv_epochs_read_end(slot_of(scan), epoch, nullptr);
    return count;
}
