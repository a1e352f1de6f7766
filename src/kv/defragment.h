/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Defragmentation: a table moves its objects together, so that the memory between them can be used
 * for objects of any size, or given back.
 *
 * A pass begins once holes take too much of the table's pool or of its value pages. The pool then
 * drains its sparsest chunks (kv/slab.h), and the pass walks both indexes and moves every object
 * that is in such a chunk. Pages need no walk: the pass moves the entries of the oldest ones. An
 * object is moved like any other change, by publishing a copy and retiring the original, so readers
 * notice nothing.
 *
 *     chunks   | a . b c | d . . . | e f . g | . . h . |
 *                          draining            draining
 *     after    | a d b c |           e f h g |
 *
 * Writes pay for a pass in small steps, in proportion to what they free. If a write finds the table
 * full, the next call does all that is left. An entry that a snapshot or an unfinished write still
 * links to stays in place until a later pass.
 *
 * Only the table's writer may call these functions, while no write is in progress. Every entry that
 * the writer holds becomes invalid.
 *
 * Invariants:
 *   KV-20  If no reader holds a snapshot, a table stays full only while holes take at most
 *          1/KV_DRAIN_SHARE of its pool, apart from one slab for each size class.
 */
#pragma once

#include "kv/hash_index.h"

struct kv_table;

enum kv_defragment_phase {
    KV_DEFRAGMENT_IDLE,
    KV_DEFRAGMENT_PAGES,
    KV_DEFRAGMENT_ENTRIES,
    KV_DEFRAGMENT_ORDER,
    KV_DEFRAGMENT_WAITING, /* Readers may still reference the originals. */
};

struct kv_defragment {
    enum kv_defragment_phase phase;
    bool is_urgent; /* Set when a write finds the table full. */
    int64_t credit; /* The work that writes have paid for, in units of one visited key. */
    struct kv_index_iter iter;
    uint64_t pages_left;
    uint64_t bytes_before; /* The pool's size when the pass began. */
    uint64_t epoch;        /* The reclamation epoch in which the last object was moved. */
};

/** Let @state do the work for one entry of @bytes that a write has replaced or deleted. */
static inline void kv_defragment_pay(struct kv_defragment *state, size_t bytes)
{
    state->credit += (int64_t)(KV_DEFRAGMENT_CREDIT + (bytes / 4));
}

/** Do the work that is due in @table. Decrement *@work_left like kv_table_prune_some, and stop at
 * 0. */
void kv_table_defragment(struct kv_table *table, int64_t *work_left);

/** Replace @entry, the newest of its key, with a copy and return that. An entry in a page moves to
 * the newest page, and any other only if its chunk is draining. Returns NULL if it stays. */
const struct kv_entry *kv_table_move(struct kv_table *table, struct kv_entry *entry);
