/* SPDX-License-Identifier: Apache-2.0 */
/*
 * embed/kv_txn - transactions on a table: read one moment, write if it still holds.
 *
 *     begin                                        commit
 *       | pin: all reads below version 70            | lock: has anything that was read a version
 *       |                                            |       from 70 on?   no: stage, append
 *
 * A reader that is pinned to a version keeps everything from there on in the table, marks of
 * deletions too (kv/table), so what has changed can be seen by looking at the newest entry of each
 * key that was read, and at those of each range; or, where less was changed than read, by looking
 * whether any change is to something that was read. The look and the writes are one turn of the
 * table's writer, so that committed transactions are in the order of the log, each as if it had
 * been alone: no update is lost, no two undo what the other relied on, and no key appears in a
 * range unseen.
 *
 * Entries that a pinned reader sees are kept as long as it is pinned, so that what a transaction
 * was given lives until its end. What it writes stands in a map of its own, which reads look
 * through first, and scans beside the table.
 *
 * Invariants:
 *   EMB-8  when a transaction's changes enter the log, nothing that it has read has a newer version
 *
 * Threads: one for a transaction.   Memory: what it reads and writes, within KV_TXN_BYTES_MAX.
 */
#ifndef EMBED_KV_TXN_H
#define EMBED_KV_TXN_H

#include "embed/kv.h"
#include "kv/skiplist.h"

/* A range that a transaction has read. */
struct kv_span {
    struct kv_span *next;
    struct bytes first; /* From here on; in the memory behind. */
    struct bytes end;
    bool has_end; /* Else it goes to the last key. */
    bool is_backward;
    bool is_over;         /* All of it was read, else up to here: */
    struct bytes reached; /* Kept as long as the transaction. No data: nothing was read. */
    uint8_t data[];
};

/* What a transaction has read. */
struct kv_reads {
    int64_t version;    /* It sees what is below. */
    struct kv_map keys; /* Without values. */
    struct kv_span *spans;
    uint64_t span_count;
    uint64_t steps; /* Keys that scans went through. */
};

/* What a transaction has written to a key, or an event. */
struct kv_own {
    struct kv_own *next; /* Of the events. */
    bool is_deletion;
    size_t bytes;
    uint8_t value[];
};

struct pyr_kv_txn {
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader; /* Pinned. */
    struct kv_reads reads;
    struct kv_map writes;  /* A pointer to what is written, so that a key's place is for good. */
    struct kv_own *events; /* In order. */
    struct kv_own *events_last;
    uint64_t event_count;
    uint64_t bytes;            /* Of that, and of spans. */
    struct pyr_error failed;   /* What went wrong first; nothing is committed then. */
    struct pyr_kv_entry ahead; /* The table's next entry in the scan, if there is one. */
    bool has_ahead;
    bool is_table_over; /* The scan has seen all of the table. */
};

/** Note that @txn takes @bytes more and return whether it may; else it has failed. */
bool kv_txn_take(struct pyr_kv_txn *txn, uint64_t bytes);

/** Note what went wrong in @txn, if it is the first thing. */
void kv_txn_fail(struct pyr_kv_txn *txn, const struct pyr_error *error);

/** Return what a transaction has written to the key of @view. */
struct kv_own *kv_txn_own(const struct kv_view *view);

/** Return the newest entry of a key that was changed since @reads were made, or NULL. With the lock
 * of @kv. */
const struct kv_entry *kv_reads_changed(const struct pyr_kv *kv, const struct kv_reads *reads);

#endif /* EMBED_KV_TXN_H */
