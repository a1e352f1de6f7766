/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Optimistic, serializable transactions, on embedded and served tables.
 *
 * A transaction records the version of each key that it looks up, and the extent of each scan. Its
 * own writes are buffered in a map, which lookups check first and scans merge with the table. The
 * commit passes this read set and the writes to the engine, which appends the writes only if the
 * read set is still true (KV-18).
 *
 * The reader of a transaction is pinned, so its reads are consistent with each other. An embedded
 * table is pinned when the transaction begins. A served table is pinned by the first read, and a
 * later read of changed data fails the transaction (TBL-4).
 *
 * A transaction is used by one thread. Its read and write sets are limited to KV_TXN_BYTES_MAX.
 */
#pragma once

#include "embed/kv.h"
#include "kv/skiplist.h"

/* A key range that a transaction has scanned. */
struct kv_span {
    struct kv_span *next;
    /* The bounds; `end` is empty if there is no upper bound. Only key_count is updated during the
     * scan. */
    struct wire_table_seen_range seen;
    bool is_backward;
    bool is_keys_only;
    bool is_finished; /* The scan reached the end of the range. */
    uint64_t left;    /* Entries that the scan may still return. */
    /* The last key read; its data is NULL if none was. Valid until the transaction ends. */
    struct bytes last_key;
};

/* A buffered put, delete or event of a transaction. */
struct kv_txn_write {
    /* Links the lists `events` and `kept`. Unused for puts and deletes. */
    struct kv_txn_write *next;
    bool is_deletion;
    int64_t ttl_ms; /* As in struct pyr_kv_change. */
    size_t bytes;
    alignas(void *) uint8_t value[];
};

struct pyr_kv_txn {
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader; /* Holds the table snapshot that the transaction reads. */
    int64_t version;              /* The version of that snapshot, in an embedded table. */
    int32_t partition; /* The partition that the transaction reads; -1 before its first read. */
    /* The reader's entries are valid only until its next read, so the transaction copies them. */
    bool copies_entries;
    /* The keys looked up, each with the version found or -1. A value is stored only if
     * copies_entries is set. */
    struct kv_map lookups;
    struct kv_span *spans; /* The scans, newest first. */
    size_t span_count;
    struct kv_txn_write *kept; /* The allocations of kv_txn_alloc. */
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
    bool is_waiting;         /* The table is polled, and the last read of it must be repeated. */
    /* The next table entry of the scan, read ahead; valid if has_lookahead. */
    struct pyr_kv_entry lookahead;
    bool has_lookahead;
    bool is_table_exhausted; /* The scan has no more entries in the table. */
};

/** Allocate @bytes of zeroed memory that lasts until @txn ends. If over the memory limit or out of
 * memory, fail @txn and return NULL. */
void *kv_txn_alloc(struct pyr_kv_txn *txn, size_t bytes);

/** Fill @ret_reads with the read set of @txn, in memory that @txn owns. On error, fail @txn. */
void kv_txn_read_set(struct pyr_kv_txn *txn, struct kv_read_set *ret_reads);

/** Return the `reterr` for an error that fails @txn: NULL if an earlier error is recorded. */
static inline struct pyr_error *kv_txn_reterr(struct pyr_kv_txn *txn)
{
    return txn->failed.code == PYR_OK ? &txn->failed : nullptr;
}

/** Return whether @txn may read from @partition. If not, @txn has failed. */
bool kv_txn_may_read(struct pyr_kv_txn *txn, int32_t partition);

/** Return the buffered write that the map entry @view points to. */
struct kv_txn_write *kv_txn_write_of(const struct kv_view *view);

/** Fail @txn if a read of it is in progress, unless the present call @is_repeated, and so continues
 * that read. The application may have taken the unfinished read for a missing key. */
void kv_txn_check_repeat(struct pyr_kv_txn *txn, bool is_repeated);
