/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans inside a transaction, and its read set.
 *
 * A scan merges the table with the transaction's uncommitted writes, which take precedence. Each
 * scanned range is added to the read set, along with how far it was read, so that the commit can
 * validate it.
 */
#include <inttypes.h>

#include "embed/kv_txn.h"

/* -- The read set -- */

/* Return the smallest key above @key. If @txn fails, the result is empty. */
static struct bytes key_after(struct pyr_kv_txn *txn, struct bytes key)
{
    uint8_t *next = kv_txn_alloc(txn, key.count + 1);
    if (next && key.count > 0) {
        memcpy(next, key.data, key.count);
    }
    return (struct bytes){next, next ? key.count + 1 : 0};
}

/* Return a copy of @bytes that lasts until @txn ends. If @txn fails, the result is empty. */
static struct bytes keep(struct pyr_kv_txn *txn, struct bytes bytes)
{
    struct bytes copy = key_after(txn, bytes);
    if (copy.count > 0) {
        copy.count--;
    }
    return copy;
}

/* Return the version at which @txn has scanned its partition. */
static int64_t snapshot_version(const struct pyr_kv_txn *txn)
{
    if (!txn->kv->served || txn->partition < 0) {
        return txn->version;
    }
    return served_pinned_version(txn->reader->served, (uint32_t)txn->partition);
}

void kv_txn_read_set(struct pyr_kv_txn *txn, struct kv_read_set *ret_reads)
{
    size_t key_bytes = (size_t)txn->lookups.count * sizeof *ret_reads->keys;
    uint8_t *memory = kv_txn_alloc(txn, key_bytes + (txn->span_count * sizeof *ret_reads->ranges));
    if (!memory) {
        return;
    }
    struct kv_read_set reads = {.keys = (void *)memory, .ranges = (void *)(memory + key_bytes)};
    struct kv_view view;
    bool is_found = kv_map_seek(&txn->lookups, (struct bytes){(const uint8_t *)"", 0}, &view);
    for (; is_found; is_found = kv_map_next(&txn->lookups, &view)) {
        reads.keys[reads.key_count++] = (struct wire_table_seen_key){view.key, view.version};
    }
    for (const struct kv_span *span = txn->spans; span; span = span->next) {
        struct wire_table_seen_range seen = span->seen;
        seen.version_end = snapshot_version(txn);
        if (!span->is_finished && !span->last_key.data) {
            continue; /* The scan never advanced. */
        }
        if (!span->is_finished && span->is_backward) {
            seen.first = keep(txn, span->last_key);
        } else if (!span->is_finished) {
            seen.end = key_after(txn, span->last_key);
        }
        if (seen.end.count == 0 || kv_compare(seen.first, seen.end) < 0) {
            reads.ranges[reads.range_count++] = seen;
        }
    }
    *ret_reads = reads;
}

/* -- Scans -- */

/* Add @range to the read set, as a pair of bounds in memory that @txn owns. Returns NULL if @txn
 * fails. */
static struct kv_span *span_add(struct pyr_kv_txn *txn, const struct pyr_kv_range *range)
{
    struct kv_span *span = kv_txn_alloc(txn, sizeof *span + range->prefix.bytes);
    if (!span) {
        return nullptr;
    }
    struct bytes first = {range->first.data, range->first.bytes};
    struct bytes end = {range->end.data, range->end.bytes};
    struct bytes after = {range->after.data, range->after.bytes};
    kv_bounds_apply_prefix(&first, &end, (struct bytes){range->prefix.data, range->prefix.bytes},
                           (uint8_t *)(span + 1));
    if (after.data && !range->is_backward && kv_compare(after, first) >= 0) {
        first = key_after(txn, after);
    } else if (after.data && range->is_backward && (end.count == 0 || kv_compare(after, end) < 0)) {
        end = after;
    }
    *span = (struct kv_span){.next = txn->spans,
                             .seen = {.first = keep(txn, first), .end = keep(txn, end)},
                             .is_backward = range->is_backward,
                             .is_keys_only = range->is_keys_only,
                             .left = range->limit > 0 ? range->limit : UINT64_MAX};
    if (after.data && range->is_backward && after.count == 0) {
        span->left = 0; /* No key is below the empty one. */
    }
    txn->spans = span;
    txn->span_count++;
    return span;
}

void pyr_kv_txn_scan(struct pyr_kv_txn *txn, const struct pyr_kv_range *range)
{
    const struct served_table *served = txn->kv->served;
    struct pyr_kv_range unlimited = range ? *range : (struct pyr_kv_range){.limit = 0};
    struct kv_span *span = span_add(txn, &unlimited);
    int32_t partition = served ? served_range_partition(served, &unlimited) : 0;
    unlimited.limit = 0; /* The transaction's own deletes may hide some of the table's entries. */
    txn->has_lookahead = false;
    txn->is_table_exhausted = false;
    kv_txn_check_repeat(txn, false);
    if (unlimited.index) {
        err_fill(kv_txn_reterr(txn), PYR_ERR_UNSUPPORTED,
                 "a transaction cannot scan a secondary index");
    } else if (served && partition < 0) {
        err_fill(kv_txn_reterr(txn), PYR_ERR_INVALID,
                 "a transaction must stay within one partition, but its scan covers "
                 "partitions 0 to %" PRIu32 "; scan a prefix that contains a {tag}",
                 served->partition_count - 1);
    } else if (span && kv_txn_may_read(txn, partition)) {
        struct pyr_error error;
        if (pyr_kv_scan(txn->reader, &unlimited, &error) != PYR_OK) {
            txn->failed = error;
        }
    }
}

/* Read the next entry of the table into the lookahead of @txn, and return whether there is one. */
static bool read_ahead(struct pyr_kv_txn *txn)
{
    struct pyr_kv_entry *entry = &txn->lookahead;
    if (txn->is_waiting) {
        kv_txn_check_repeat(txn, !served_is_looking_up(txn->reader->served, nullptr));
    }
    bool is_found = pyr_kv_next(txn->reader, entry);
    txn->is_waiting = kv_is_waiting(txn->kv, txn->reader->scan_error.code);
    if (txn->is_waiting) {
        return false;
    }
    if (!is_found) {
        IGNORE_ERROR(pyr_kv_scan_error(txn->reader, kv_txn_reterr(txn)),
                     "the transaction keeps the error");
        return false;
    }
    if (txn->copies_entries) {
        entry->key = keep(txn, (struct bytes){entry->key, entry->key_bytes}).data;
        entry->value = keep(txn, (struct bytes){entry->value, entry->value_bytes}).data;
    }
    return entry->key && entry->value;
}

/* Find the transaction's next own write in @span, and return whether there is one. */
static bool find_next_own_write(const struct pyr_kv_txn *txn,
                                const struct kv_span *span,
                                struct kv_view *ret_own)
{
    const struct kv_map *writes = &txn->writes;
    if (writes->count == 0) {
        return false;
    }
    if (span->is_backward) {
        bool is_bound = span->last_key.data || span->seen.end.count > 0;
        struct bytes end = span->last_key.data ? span->last_key : span->seen.end;
        bool is_found =
            is_bound ? kv_map_before(writes, end, ret_own) : kv_map_last(writes, ret_own);
        return is_found && kv_compare(ret_own->key, span->seen.first) >= 0;
    }
    bool is_found = span->last_key.data ? kv_map_after(writes, span->last_key, ret_own)
                                        : kv_map_seek(writes, span->seen.first, ret_own);
    return is_found && (span->seen.end.count == 0 || kv_compare(ret_own->key, span->seen.end) < 0);
}

/* Store the next key of the scanned range @span in @ret_entry, merging the table with the
 * transaction's own writes. Returns false if the transaction deleted that key, or at the end of the
 * range, which sets is_finished. */
static bool merge_next(struct pyr_kv_txn *txn, struct kv_span *span, struct pyr_kv_entry *ret_entry)
{
    if (!txn->has_lookahead && !txn->is_table_exhausted) {
        txn->has_lookahead = read_ahead(txn);
        if (txn->is_waiting) {
            return false;
        }
        txn->is_table_exhausted = !txn->has_lookahead;
    }
    struct bytes ahead = {txn->lookahead.key, txn->lookahead.key_bytes};
    struct kv_view own;
    bool has_own = find_next_own_write(txn, span, &own);
    int order = has_own && txn->has_lookahead ? kv_compare(own.key, ahead) : 0;
    order = span->is_backward ? -order : order;
    if (!has_own || order > 0) {
        span->is_finished = !txn->has_lookahead;
        span->last_key = span->is_finished ? span->last_key : ahead;
        span->seen.key_count += txn->has_lookahead;
        *ret_entry = txn->lookahead;
        txn->has_lookahead = false;
        return !span->is_finished;
    }
    /* The transaction's write shadows the table's entry for the same key. */
    span->seen.key_count += txn->has_lookahead && order == 0;
    txn->has_lookahead = txn->has_lookahead && order != 0;
    span->last_key = own.key;
    const struct kv_txn_write *written = kv_txn_write_of(&own);
    *ret_entry = (struct pyr_kv_entry){.key = own.key.data,
                                       .key_bytes = own.key.count,
                                       .value = written->value,
                                       .value_bytes = span->is_keys_only ? 0 : written->bytes,
                                       .version = -1};
    return !written->is_deletion;
}

bool pyr_kv_txn_next(struct pyr_kv_txn *txn, struct pyr_kv_entry *ret_entry)
{
    struct pyr_kv_entry entry;
    struct kv_span *span = txn->spans;
    bool is_found = false;
    while (span && span->left > 0 && !span->is_finished && !is_found &&
           txn->failed.code == PYR_OK) {
        is_found = merge_next(txn, span, &entry);
        if (is_found) {
            span->left--;
        } else if (txn->is_waiting) {
            break;
        }
    }
    if (is_found && ret_entry) {
        *ret_entry = entry;
    }
    return is_found;
}
