/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans inside a transaction, and conflict detection for its read set.
 *
 * A scan merges two sorted sources: the transaction's snapshot of the table, and its own writes,
 * which take precedence. Each scanned range is added to the read set, along with how far it was
 * read, so that the commit can validate it.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "embed/kv_txn.h"

/* -- Conflict detection -- */

/* Return whether @key is in the part of @span that was actually read. */
static bool span_contains(const struct kv_span *span, struct bytes key)
{
    if (!span->is_finished && !span->last_key.data) {
        return false; /* The scan never advanced. */
    }
    bool is_above_first = kv_compare(key, span->first) >= 0;
    bool is_below_end = !span->has_end || kv_compare(key, span->end) < 0;
    if (!span->is_finished && span->is_backward) {
        is_above_first = kv_compare(key, span->last_key) >= 0;
    } else if (!span->is_finished) {
        is_below_end = kv_compare(key, span->last_key) <= 0;
    }
    return is_above_first && is_below_end;
}

static bool read_set_contains(const struct kv_read_set *reads, struct bytes key)
{
    struct kv_view view;
    if (!MUTANT(kv_commits_unchecked_keys) && kv_map_get(&reads->keys, key, &view)) {
        return true;
    }
    const struct kv_span *span = MUTANT(kv_commits_unchecked_ranges) ? NULL : reads->spans;
    while (span && !span_contains(span, key)) {
        span = span->next;
    }
    return span;
}

/* Find a conflict by checking each change made since the transaction began against @reads. */
static const struct kv_entry *conflict_from_changes(const struct kv_table *table,
                                                    const struct kv_read_set *reads)
{
    ASSERT(kv_table_tracks_changes(table, reads->version));
    struct kv_queue_cursor cursor = {.block = NULL};
    const struct kv_entry *entry = kv_table_prev_change(table, &cursor);
    while (entry && kv_entry_version(entry) >= reads->version) {
        if (read_set_contains(reads, kv_entry_key(entry))) { /* EMB-8 */
            return entry;
        }
        entry = kv_table_prev_change(table, &cursor);
    }
    return NULL;
}

/* Return the newest entry of a key in @span that was written at or after @version, or NULL. */
static const struct kv_entry *find_span_conflict(const struct kv_table *table,
                                                 const struct kv_span *span,
                                                 int64_t version)
{
    struct bytes first = span->first;
    struct bytes end = span->has_end ? span->end : (struct bytes){NULL, 0};
    if (!span->is_finished && !span->last_key.data) {
        return NULL;
    }
    if (!span->is_finished && span->is_backward) {
        first = span->last_key;
    } else if (!span->is_finished) {
        end = span->last_key;
    }
    const struct kv_entry *entry = NULL;
    bool has_end = span->has_end || (!span->is_finished && !span->is_backward);
    if (!has_end || kv_compare(first, end) < 0) {
        entry = kv_table_find_newer(table, first, end, version);
    }
    /* The range searched above excludes its end, which can be the last key that the scan returned.
     * Check that key for a conflicting write separately. */
    if (!entry && span->last_key.data) {
        const struct kv_entry *last = kv_table_newest(table, span->last_key);
        entry = last && kv_entry_version(last) >= version ? last : NULL;
    }
    return entry;
}

/* Find a conflict by looking up each key and range of @reads in the table. */
static const struct kv_entry *conflict_from_reads(const struct kv_table *table,
                                                  const struct kv_read_set *reads)
{
    struct kv_view key;
    bool is_found = !MUTANT(kv_commits_unchecked_keys) &&
                    kv_map_seek(&reads->keys, (struct bytes){(const uint8_t *)"", 0}, &key);
    for (; is_found; is_found = kv_map_next(&reads->keys, &key)) {
        const struct kv_entry *entry = kv_table_newest(table, key.key);
        if (entry && kv_entry_version(entry) >= reads->version) { /* EMB-8 */
            return entry;
        }
    }
    const struct kv_span *span = MUTANT(kv_commits_unchecked_ranges) ? NULL : reads->spans;
    for (; span; span = span->next) {
        const struct kv_entry *entry = find_span_conflict(table, span, reads->version); /* EMB-8 */
        if (entry) {
            return entry;
        }
    }
    return NULL;
}

const struct kv_entry *kv_read_set_conflict(const struct pyr_kv *kv,
                                            const struct kv_read_set *reads)
{
    ASSERT(kv->offset_end >= reads->version);
    uint64_t change_count = (uint64_t)(kv->offset_end - reads->version);
    bool has_fewer_changes =
        change_count * (1 + reads->span_count) < reads->keys.count + reads->steps;
    return has_fewer_changes && kv_table_tracks_changes(kv->table, reads->version)
               ? conflict_from_changes(kv->table, reads)
               : conflict_from_reads(kv->table, reads);
}

/* -- Scans -- */

/* Compute the bounds of the scan that @reader has started. The data of @ret_end is NULL if there is
 * no upper bound. @ret_is_exclusive is set if the lower bound is exclusive. */
static void scan_bounds(const struct pyr_kv_reader *reader,
                        struct bytes *ret_first,
                        struct bytes *ret_end,
                        bool *ret_is_exclusive)
{
    struct bytes after = {reader->range.after.data, reader->range.after.bytes};
    *ret_first = kv_range_first(reader);
    *ret_end = kv_range_end(reader);
    if (ret_end->count == 0) {
        ret_end->data = NULL;
    }
    *ret_is_exclusive = false;
    if (!after.data) {
        return;
    }
    if (!reader->range.is_backward && kv_compare(after, *ret_first) >= 0) {
        *ret_first = after;
        *ret_is_exclusive = true;
    } else if (reader->range.is_backward && (!ret_end->data || kv_compare(after, *ret_end) < 0)) {
        *ret_end = after;
    }
}

/* Add the range of the new scan to the read set. If out of memory, fails @txn and returns NULL. */
static struct kv_span *span_add(struct pyr_kv_txn *txn)
{
    struct bytes first;
    struct bytes end;
    bool is_exclusive = false;
    scan_bounds(txn->reader, &first, &end, &is_exclusive);
    size_t bytes = sizeof(struct kv_span) + first.count + is_exclusive + end.count;
    struct io *io = txn->kv->log->store->io;
    struct kv_span *span =
        kv_txn_charge(txn, bytes) ? io_alloc(io, bytes, _Alignof(struct kv_span)) : NULL;
    if (!span) {
        struct pyr_error error;
        (void)err_set(&error, PYR_ERR_NO_MEMORY,
                      "out of memory while recording a transaction's read set");
        kv_txn_fail(txn, &error);
        return NULL;
    }
    if (first.count > 0) {
        memcpy(span->data, first.data, first.count);
    }
    if (end.count > 0) {
        memcpy(span->data + first.count + is_exclusive, end.data, end.count);
    }
    /* For an exclusive bound, append a zero byte, which gives the next possible key. */
    span->first = (struct bytes){span->data, first.count + is_exclusive};
    span->end = (struct bytes){span->data + span->first.count, end.count};
    span->has_end = end.data;
    span->is_backward = txn->reader->range.is_backward;
    span->next = txn->reads.spans;
    txn->reads.spans = span;
    txn->reads.span_count++;
    return span;
}

void pyr_kv_txn_scan(struct pyr_kv_txn *txn, const struct pyr_kv_range *range)
{
    struct pyr_error error = {0};
    txn->has_lookahead = false;
    txn->is_table_exhausted = false;
    if (range && range->index) {
        (void)err_set(&error, PYR_ERR_UNSUPPORTED, "a transaction cannot scan a secondary index");
        kv_txn_fail(txn, &error);
        pyr_kv_release(txn->reader);
    } else if (pyr_kv_scan(txn->reader, range, &error) != PYR_OK) {
        kv_txn_fail(txn, &error);
    } else if (!span_add(txn)) {
        pyr_kv_release(txn->reader);
    }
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
        bool is_bound = span->last_key.data || span->has_end;
        struct bytes end = span->last_key.data ? span->last_key : span->end;
        bool is_found =
            is_bound ? kv_map_before(writes, end, ret_own) : kv_map_last(writes, ret_own);
        return is_found && kv_compare(ret_own->key, span->first) >= 0;
    }
    bool is_found = span->last_key.data ? kv_map_after(writes, span->last_key, ret_own)
                                        : kv_map_seek(writes, span->first, ret_own);
    return is_found && (!span->has_end || kv_compare(ret_own->key, span->end) < 0);
}

/* Store the next key of the scanned range @span in @ret_entry, merging the table with the
 * transaction's own writes. Returns false if the transaction deleted that key, or at the end of the
 * range, which sets is_finished. */
static bool merge_next(struct pyr_kv_txn *txn, struct kv_span *span, struct pyr_kv_entry *ret_entry)
{
    if (!txn->has_lookahead && !txn->is_table_exhausted) {
        txn->has_lookahead = pyr_kv_next(txn->reader, &txn->lookahead);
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
        *ret_entry = txn->lookahead;
        txn->has_lookahead = false;
        return !span->is_finished;
    }
    /* The transaction's write shadows the table's entry for the same key. */
    txn->has_lookahead = txn->has_lookahead && order != 0;
    span->last_key = own.key;
    const struct kv_txn_write *written = kv_txn_write_of(&own);
    *ret_entry = (struct pyr_kv_entry){.key = own.key.data,
                                       .key_bytes = own.key.count,
                                       .value = written->value,
                                       .value_bytes = written->bytes,
                                       .version = -1};
    return !written->is_deletion;
}

bool pyr_kv_txn_next(struct pyr_kv_txn *txn, struct pyr_kv_entry *ret_entry)
{
    struct pyr_kv_entry entry;
    struct kv_span *span = txn->reads.spans;
    bool is_found = false;
    while (span && !span->is_finished && !is_found && txn->failed.code == PYR_OK) {
        is_found = merge_next(txn, span, &entry);
        txn->reads.steps++;
    }
    if (is_found && ret_entry) {
        *ret_entry = entry;
    }
    return is_found;
}
