/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scans inside a transaction, and conflict detection for its read set.
 *
 * A scan merges two sorted sources: the transaction's snapshot of the table, and its own writes,
 * which take precedence. Each scanned range is added to the read set, along with how far it was
 * read, so that the commit can validate it.
 */
#include "embed/kv_txn.h"

/* -- Conflict detection -- */

/* Check the part of @span that was actually read. */
static enum pyr_err check_span(struct kv_engine *engine,
                               const struct kv_span *span,
                               int64_t version,
                               struct pyr_error *reterr)
{
    if ((!span->is_finished && !span->last_key.data) || (span->has_end && span->end.count == 0)) {
        return PYR_OK; /* The scan never advanced, or its range is empty. */
    }
    struct kv_seen_range seen = {span->first, span->end, span->key_count, version};
    uint8_t *next_key = NULL;
    if (!span->is_finished && span->is_backward) {
        seen.first = span->last_key;
    } else if (!span->is_finished) {
        /* The range ends at the next possible key: the last one, followed by a zero byte. */
        next_key = io_alloc(engine->io, span->last_key.count + 1, 1);
        if (!next_key) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory in a transaction");
        }
        memcpy(next_key, span->last_key.data, span->last_key.count);
        seen.end = (struct bytes){next_key, span->last_key.count + 1};
    }
    enum pyr_err err = kv_engine_check_range(engine, &seen, reterr);
    io_free(engine->io, next_key);
    return err;
}

enum pyr_err kv_read_set_check(struct kv_engine *engine,
                               const struct kv_read_set *reads,
                               struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    struct kv_view key;
    bool is_found = kv_map_seek(&reads->keys, (struct bytes){(const uint8_t *)"", 0}, &key);
    for (; is_found && err == PYR_OK; is_found = kv_map_next(&reads->keys, &key)) {
        err = kv_engine_check_key(engine, key.key, key.version, reterr);
    }
    for (const struct kv_span *span = reads->spans; span && err == PYR_OK; span = span->next) {
        err = check_span(engine, span, reads->version, reterr);
    }
    return err;
}

/* -- Scans -- */

/* Compute the bounds of the scan that @reader has started. The data of @ret_end is NULL if there is
 * no upper bound. @ret_is_exclusive is set if the lower bound is exclusive. */
static void scan_bounds(const struct pyr_kv_reader *reader,
                        struct bytes *ret_first,
                        struct bytes *ret_end,
                        bool *ret_is_exclusive)
{
    struct bytes after = reader->scan.after;
    *ret_first = reader->scan.first;
    *ret_end = reader->scan.end;
    if (ret_end->count == 0) {
        ret_end->data = NULL;
    }
    *ret_is_exclusive = false;
    if (!after.data) {
        return;
    }
    if (!reader->scan.is_backward && kv_compare(after, *ret_first) >= 0) {
        *ret_first = after;
        *ret_is_exclusive = true;
    } else if (reader->scan.is_backward && (!ret_end->data || kv_compare(after, *ret_end) < 0)) {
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
    span->is_backward = txn->reader->scan.is_backward;
    span->next = txn->reads.spans;
    txn->reads.spans = span;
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
        span->key_count += txn->has_lookahead;
        *ret_entry = txn->lookahead;
        txn->has_lookahead = false;
        return !span->is_finished;
    }
    /* The transaction's write shadows the table's entry for the same key. */
    span->key_count += txn->has_lookahead && order == 0;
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
    }
    if (is_found && ret_entry) {
        *ret_entry = entry;
    }
    return is_found;
}
