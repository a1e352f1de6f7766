/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Optimistic, serializable transactions on an embedded table. A transaction pins (holds) a snapshot
 * of the table when it begins. Each write to the table has a version, which is its log offset. In
 * this example, the transaction begins when the next write would get version 70:
 *
 *     begin                                   commit
 *       | pin: reads see versions below 70      | lock; is everything in the read set
 *       |                                       | unchanged? If so, append the writes.
 *
 * The engine validates the read set (KV-18).
 *
 * The pin keeps every entry that the transaction has read valid until it ends. The
 * transaction's own writes are buffered in a map, which lookups check first and scans merge with
 * the table.
 *
 * A transaction is used by one thread. Its read and write sets are limited to KV_TXN_BYTES_MAX.
 */
#ifndef EMBED_KV_TXN_H
#define EMBED_KV_TXN_H

#include "embed/kv.h"
#include "kv/skiplist.h"

/* A key range that a transaction has scanned. */
struct kv_span {
    struct kv_span *next;
    struct bytes first; /* Inclusive lower bound, stored in `data`. */
    struct bytes end;
    bool has_end; /* If false, the range has no upper bound. */
    bool is_backward;
    bool is_finished; /* The scan reached the end of the range. */
    /* The last key read; its data is NULL if none was. Valid until the transaction ends. */
    struct bytes last_key;
    uint64_t key_count; /* Number of keys read from the table. */
    uint8_t data[];
};

/* The read set of a transaction. */
struct kv_read_set {
    int64_t version; /* The transaction sees versions below this one. */
    struct kv_map
        keys; /* Keys looked up, each with the version found or -1. The values are empty. */
    struct kv_span *spans;
};

/* A buffered put, delete or event of a transaction. */
struct kv_txn_write {
    /* Links the transaction's events (records without a key) in a list. Unused for puts and
     * deletes. */
    struct kv_txn_write *next;
    bool is_deletion;
    size_t bytes;
    uint8_t value[];
};

struct pyr_kv_txn {
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader; /* Holds the table snapshot that the transaction reads. */
    struct kv_read_set reads;
    /* Maps each key to its buffered write. The map stores only a pointer, so writing the key again
     * with a value of another size does not reallocate the map node. */
    struct kv_map writes;
    /* Buffered events (records without a key), in the order they were added. */
    struct kv_txn_write *events;
    struct kv_txn_write *events_last;
    uint64_t event_count;
    /* Memory used by the transaction's buffered writes, keyless records and scanned key ranges. */
    uint64_t bytes;
    struct pyr_error failed; /* The first error. If set, the commit fails with it. */
    struct pyr_kv_entry
        lookahead; /* The next table entry of the scan, read ahead; valid if has_lookahead. */
    bool has_lookahead;
    bool is_table_exhausted; /* The scan has no more entries in the table. */
};

/** Charge @bytes to the memory limit of @txn. If that exceeds the limit, fail @txn and return
 * false. */
bool kv_txn_charge(struct pyr_kv_txn *txn, uint64_t bytes);

/** Record @error in @txn, unless an earlier error is already recorded. */
void kv_txn_fail(struct pyr_kv_txn *txn, const struct pyr_error *error);

/** Return the buffered write that the map entry @view points to. */
struct kv_txn_write *kv_txn_write_of(const struct kv_view *view);

#endif /* EMBED_KV_TXN_H */
