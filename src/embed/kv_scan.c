/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Range scans over a table's keys or over a secondary index.
 *
 * A key scan takes no lock, and returns each key's current value. An index scan looks up each index
 * entry in the primary table, so it reads both at the same version: the one that the reader is
 * pinned to, or else the one at the start of the scan. It takes the table lock only at its start
 * and end.
 *
 *     index   | Oslo | bob |   | Rome | ann |      iterate in order
 *                       |                |
 *     table            bob              ann        look up at the same version (KV-17)
 */
#include "base/assert.h"
#include "embed/kv.h"

/* -- Ranges -- */

/* Store in @reader the smallest key above all keys that start with @prefix, if there is one. */
static enum pyr_err find_prefix_end(struct pyr_kv_reader *reader,
                                    struct bytes prefix,
                                    struct pyr_error *reterr)
{
    struct io *io = reader->kv->log->store->io;
    io_free(io, reader->prefix_end);
    reader->prefix_end = NULL;
    while (prefix.count > 0 && prefix.data[prefix.count - 1] == UINT8_MAX) {
        prefix.count--;
    }
    reader->prefix_end_bytes = prefix.count;
    if (prefix.count == 0) {
        return PYR_OK;
    }
    reader->prefix_end = io_alloc(io, prefix.count, 1);
    if (!reader->prefix_end) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while starting a scan");
    }
    memcpy(reader->prefix_end, prefix.data, prefix.count);
    reader->prefix_end[prefix.count - 1]++;
    return PYR_OK;
}

static struct bytes bytes_of_key(const struct pyr_kv_key *key)
{
    return (struct bytes){key->data, key->bytes};
}

struct bytes kv_range_first(const struct pyr_kv_reader *reader)
{
    struct bytes first = bytes_of_key(&reader->range.first);
    struct bytes prefix = bytes_of_key(&reader->range.prefix);
    return kv_compare(first, prefix) < 0 ? prefix : first;
}

struct bytes kv_range_end(const struct pyr_kv_reader *reader)
{
    struct bytes end = bytes_of_key(&reader->range.end);
    struct bytes prefix_end = {reader->prefix_end, reader->prefix_end_bytes};
    bool is_prefix = end.count == 0 || (prefix_end.count > 0 && kv_compare(prefix_end, end) < 0);
    return is_prefix ? prefix_end : end;
}

/* -- Iteration -- */

/* Return the table being scanned: the primary table or a secondary index. */
static const struct kv_table *table_of(const struct pyr_kv_reader *reader)
{
    return reader->secondary ? reader->secondary->table : reader->kv->table;
}

static struct kv_reader_slot *slot_of(const struct pyr_kv_reader *reader)
{
    return reader->secondary ? reader->secondary_slot : reader->scan_slot;
}

/* Seek to the first entry of the range, or to the entry after the resume position. */
static const struct kv_entry *seek_first(struct pyr_kv_reader *reader)
{
    ASSERT(reader->is_scanning);
    const struct kv_table *table = table_of(reader);
    struct kv_reader_slot *slot = slot_of(reader);
    struct bytes after = bytes_of_key(&reader->range.after);
    struct kv_cursor *cursor = &reader->cursor;
    if (reader->range.is_backward) {
        struct bytes end = kv_range_end(reader);
        bool is_resumed = after.data && (end.count == 0 || kv_compare(after, end) < 0);
        end = is_resumed ? after : end;
        return is_resumed || end.count > 0 ? kv_table_seek(table, slot, end, KV_SEEK_BEFORE, cursor)
                                           : kv_table_last(table, slot, cursor);
    }
    struct bytes first = kv_range_first(reader);
    bool is_resumed = after.data && kv_compare(after, first) >= 0;
    return kv_table_seek(table, slot, is_resumed ? after : first,
                         is_resumed ? KV_SEEK_AFTER : KV_SEEK_AT_OR_AFTER, cursor);
}

/* Return whether @key is still inside the range, in the direction of the scan. */
static bool is_within(const struct pyr_kv_reader *reader, struct bytes key)
{
    ASSERT(reader->is_scanning);
    if (reader->range.is_backward) {
        return kv_compare(key, kv_range_first(reader)) >= 0;
    }
    struct bytes end = kv_range_end(reader);
    return end.count == 0 || kv_compare(key, end) < 0;
}

static const struct kv_entry *next_in_range(struct pyr_kv_reader *reader)
{
    const struct kv_entry *entry = reader->has_started
                                       ? kv_table_step(table_of(reader), slot_of(reader),
                                                       &reader->cursor, reader->range.is_backward)
                                       : seek_first(reader);
    reader->has_started = true;
    return entry && is_within(reader, kv_entry_key(entry)) ? entry : NULL;
}

bool pyr_kv_next(struct pyr_kv_reader *reader, struct pyr_kv_entry *ret_entry)
{
    if (!reader->is_scanning) {
        return false;
    }
    const struct kv_entry *entry = next_in_range(reader);
    const struct kv_entry *found = entry;
    const bool is_indirect = reader->secondary != NULL;
    while (is_indirect && entry) {
        found = kv_table_get(reader->kv->table, reader->scan_slot, kv_secondary_primary_key(entry));
        if (found) {
            break;
        }
        entry = next_in_range(reader); /* The value has expired. */
    }
    if (!entry) {
        kv_scan_end(reader);
        kv_table_release(reader->scan_slot);
        return false;
    }
    if (ret_entry) {
        kv_entry_export(found, ret_entry);
    }
    return true;
}

struct pyr_kv_key pyr_kv_scan_position(const struct pyr_kv_reader *reader)
{
    if (!reader->is_scanning || !reader->has_started) {
        return (struct pyr_kv_key){NULL, 0};
    }
    struct bytes key = kv_entry_key(reader->cursor.entry);
    return (struct pyr_kv_key){key.data, key.count};
}

/* -- Starting and ending a scan -- */

void kv_scan_end(struct pyr_kv_reader *reader)
{
    reader->is_scanning = false;
    if (!reader->secondary) {
        return;
    }
    kv_lock(reader->kv);
    kv_table_remove_reader(reader->secondary->table, reader->secondary_slot);
    if (reader->is_scan_pinned) {
        kv_table_unpin(reader->kv->table, reader->scan_slot);
    }
    kv_unlock(reader->kv);
    reader->is_scan_pinned = false;
    reader->secondary = NULL;
}

/* Encode a non-empty bound as an index key at *@at, point @bound to it, and advance *@at. */
static enum pyr_err encode_bound(const struct kv_field *field,
                                 struct pyr_kv_key *bound,
                                 bool is_prefix,
                                 uint8_t **at,
                                 struct pyr_error *reterr)
{
    ASSERT(bound->data || bound->bytes == 0);
    if (bound->bytes == 0) {
        return PYR_OK;
    }
    struct bytes text = {bound->data, bound->bytes};
    bound->data = *at;
    *at += KV_FIELD_BYTES_MAX;
    return kv_field_encode_bound(field, text, is_prefix, *at - KV_FIELD_BYTES_MAX, &bound->bytes,
                                 reterr);
}

/* Encode the reader's range as keys of the index on @field, in memory owned by the reader. */
static enum pyr_err encode_range(struct pyr_kv_reader *reader,
                                 const struct kv_field *field,
                                 struct pyr_error *reterr)
{
    struct io *io = reader->kv->log->store->io;
    struct pyr_kv_range *range = &reader->range;
    io_free(io, reader->secondary_range);
    reader->secondary_range = io_alloc(io, (3 * KV_FIELD_BYTES_MAX) + range->after.bytes, 1);
    if (!reader->secondary_range) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while starting a scan");
    }
    uint8_t *at = reader->secondary_range;
    enum pyr_err err = encode_bound(field, &range->prefix, true, &at, reterr);
    if (err == PYR_OK) {
        err = encode_bound(field, &range->first, false, &at, reterr);
    }
    if (err == PYR_OK) {
        err = encode_bound(field, &range->end, false, &at, reterr);
    }
    /* Copy the resume position: it may point into an index entry that the previous scan is about to
     * release. */
    if (range->after.data) {
        memcpy(at, range->after.data, range->after.bytes);
        range->after.data = at;
    }
    return err;
}

static enum pyr_err find_index(struct pyr_kv_reader *reader,
                               const struct kv_secondary **ret_secondary,
                               struct pyr_error *reterr)
{
    const struct pyr_kv *kv = reader->kv;
    uint32_t index = 0;
    while (index < kv->secondary_count && strcmp(kv->names[index], reader->range.index) != 0) {
        index++;
    }
    if (index == kv->secondary_count) {
        return err_set(
            reterr, PYR_ERR_NOT_FOUND,
            "the table has no index named '%s'; declare it in the options of pyr_kv_open",
            reader->range.index);
    }
    *ret_secondary = &kv->secondaries[index];
    return encode_range(reader, &kv->secondaries[index].field, reterr);
}

/* Register the reader with the secondary index, and pin the index and the table to the same
 * version. */
static enum pyr_err pin_index(struct pyr_kv_reader *reader,
                              const struct kv_secondary *secondary,
                              struct pyr_error *reterr)
{
    struct pyr_kv *kv = reader->kv;
    kv_lock(kv);
    reader->secondary_slot = kv_table_add_reader(secondary->table);
    if (reader->secondary_slot) {
        reader->secondary = secondary;
        reader->is_scan_pinned = !reader->is_pinned;
        if (reader->is_scan_pinned) {
            (void)kv_table_pin(kv->table, reader->scan_slot);
        }
        kv_table_pin_same(secondary->table, reader->secondary_slot, reader->scan_slot);
    }
    kv_unlock(kv);
    return reader->secondary_slot ? PYR_OK
                                  : err_set(reterr, PYR_ERR_BUSY,
                                            "the index has reached its maximum number of readers");
}

enum pyr_err pyr_kv_scan(struct pyr_kv_reader *reader,
                         const struct pyr_kv_range *range,
                         struct pyr_error *reterr)
{
    reader->range = range ? *range : (struct pyr_kv_range){.is_backward = false};
    const struct kv_secondary *secondary = NULL;
    enum pyr_err err = PYR_OK;
    if (reader->range.index) {
        err = find_index(reader, &secondary, reterr);
    } else if (!kv_table_is_ordered(reader->kv->table)) {
        err = err_set(reterr, PYR_ERR_UNSUPPORTED,
                      "cannot scan a table that is not ordered; open it with is_ordered");
    }
    kv_scan_end(reader);
    reader->has_started = false;
    const struct pyr_kv_key *prefix = &reader->range.prefix;
    if (err == PYR_OK) {
        err = find_prefix_end(reader, (struct bytes){prefix->data, prefix->bytes}, reterr);
    }
    if (err == PYR_OK && secondary) {
        err = pin_index(reader, secondary, reterr);
    }
    reader->is_scanning = err == PYR_OK;
    return err;
}
