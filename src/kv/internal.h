/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/internal - what a table is made of, for the files that are the table.
 */
#ifndef KV_INTERNAL_H
#define KV_INTERNAL_H

#include "kv/hash_index.h"
#include "kv/table.h"

/* The limit of a seat that sees all that is shown. */
#define KV_NOT_PINNED INT64_MAX

/* What a cache whose size follows its hits has seen: see cache.c. */
struct kv_aim {
    uint32_t percent; /* 0: it takes all that it may. */
    uint64_t looked;  /* Entries that were evicted or spared, when it counted last, */
    uint64_t hits;    /* and what readers had found and missed when it decided last. */
    uint64_t misses;
};

struct kv_table {
    /* Read by all readers, written by the writer for each change. */
    _Alignas(KV_CACHE_LINE) _Atomic int64_t shown; /* Versions below it are seen. */

    _Alignas(KV_CACHE_LINE) struct io *io;
    uint64_t seed;
    struct kv_index index;
    struct kv_order order;
    bool is_ordered;
    struct kv_table *leader;

    _Alignas(KV_CACHE_LINE) struct kv_pool pool; /* From here on the writer's. */
    struct kv_pages pages;     /* Entries of a cache; without a pool: it is none. */
    struct kv_queue unsettled; /* Entries by version. */
    int64_t noted_from;   /* From this version on every change stands there, while one is pinned. */
    uint32_t staged;      /* Entries that are neither confirmed nor revoked. */
    uint32_t pinned;      /* Seats. */
    uint64_t ending;      /* Entries that are over at some time. */
    struct kv_walk sweep; /* Where they are looked for. */
    uint64_t evicted;     /* Of a cache: keys that were found cold, */
    uint64_t spared;      /* and that stayed since somebody had asked for them. */
    struct kv_aim aim;

    struct kv_epochs epochs;
};

/** Return below which version @seat sees all. To be asked before a search: what it finds then has
 * all of those versions. Asked later, it may let a version be seen that was replaced before it was
 * shown. */
static inline int64_t kv_table_limit(const struct kv_table *table, const struct kv_seat *seat)
{
    int64_t shown = atomic_load_explicit(&table->shown, memory_order_acquire);
    return seat->limit < shown ? seat->limit : shown;
}

/** Return the newest version below @limit, which was asked before, of the key of @entry (NULL
 * does), or NULL. */
const struct kv_entry *kv_table_pick(const struct kv_table *table,
                                     const struct kv_entry *entry,
                                     int64_t limit);

/* What a change that is revoked retires: its entry, and its place in the order. */
#define KV_RETIRED_A_CHANGE (1 + KV_ORDER_RETIRED_MAX)

/** Count that @seat has asked for a key of a cache, and was given @entry or, if that is NULL,
 * nothing. */
void kv_table_count_use(struct kv_seat *seat, const struct kv_entry *entry);

/** Put @to in the place of @from, of the same key, whose hash is @hash. */
void kv_table_replace(struct kv_table *table,
                      uint64_t hash,
                      struct kv_entry *from,
                      struct kv_entry *to);

/** Retire @entry, which is out of sight. It was reserved for. */
void kv_table_retire(struct kv_table *table, struct kv_entry *entry);

/**
 * Add the value that @change gives a key, whose hash is @hash, as what record @version has written.
 *
 * For a table that is filled from what was saved: no reader is there, and nothing is staged.
 * PYR_ERR_CORRUPT: the key is there already; PYR_ERR_NO_MEMORY.
 */
MUST_CHECK enum pyr_err kv_table_restore(struct kv_table *table,
                                         uint64_t hash,
                                         const struct kv_change *change,
                                         int64_t version);

#endif /* KV_INTERNAL_H */
