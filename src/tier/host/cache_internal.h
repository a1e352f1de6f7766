/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The items of the cache (cache.h), and the two pools that hold them.
 */
#pragma once

#include "io/object_store.h"
#include "tier/host/cache.h"
#include "tier/host/state.h"

enum { CACHE_BUCKETS = 1024, BLOCK_LOADS_MAX = 32, INDEX_LOADS_MAX = 8 };

enum item_kind { ITEM_MANIFEST, ITEM_INDEX, ITEM_BLOCK };

/*
 *     queued -> loading -> loaded
 *        ^         |
 *        +------ failed
 */
enum item_state { ITEM_QUEUED, ITEM_LOADING, ITEM_LOADED, ITEM_FAILED, ITEM_STATES };

/* The items of one account in a pool. */
struct tier_holder {
    struct list_node link;
    uint64_t account;
    struct list queued; /* The item to load next is first. */
    uint32_t counts[ITEM_STATES];
    uint64_t bytes; /* Queued items do not count. */
};

/* All blocks, or all manifests and indexes. */
struct tier_pool {
    struct broker_shard *broker;
    bool has_blocks;
    struct list holders; /* The one to start a load next is first. Some may have no items. */
    uint32_t holder_count;
    struct list loading;
    struct list done; /* Loaded or failed. The item to evict next is first. */
    uint32_t counts[ITEM_STATES];
    uint64_t bytes;        /* Queued items do not count. */
    uint64_t cached_bytes; /* The part of `bytes` that is neither pinned nor loading. */

    /* For blocks; see "Sharing the space" in cache_pool.c. */
    uint64_t turn;
    uint64_t turn_ns;     /* When that turn began. */
    struct task *arbiter; /* Starts new turns while a block waits for space, or NULL. */
};

struct tier_item {
    struct tier_pool *pool;
    struct tier_holder *holder;
    struct list_node link;
    struct list_node bucket_link;
    enum item_kind kind;
    struct log_id log;
    struct tier_entry entry; /* Of a manifest, only the stamp and the maximum size are known. */

    enum item_state state;
    size_t charged_bytes;
    bool is_charged_to_holder; /* As MEMORY_CACHE_PINS. Otherwise it counts as MEMORY_CACHES. */
    uint32_t pin_count;
    struct list waiters;
    /* Set while the item is loading, and after a failure until no reader asks any more. */
    struct item_load *load;
    bool was_asked_for;      /* A reader has asked for the item since its last load began. */
    struct bytes_mut data;   /* With ITEM_LOADED. */
    struct tier_index index; /* Likewise, unless the item is a block. */
    struct pyr_error error;  /* Why the last load has failed. */
    bool is_failure_unseen;  /* No reader was told of that. */
    bool is_committed;       /* This manifest is known to have been committed in the log. */

    /* For blocks. */
    bool is_missed;        /* A reader has had to wait for the block, and none has used it since. */
    bool is_finished;      /* Its last reader has reached its end. */
    uint64_t session;      /* The session that has yet to finish the block, or 0. */
    uint64_t used_turn;    /* When the block was last asked for, arrived, or was used. */
    uint64_t queued_turn;  /* When it was created. */
    uint64_t pinned_turn;  /* Since when it has had a pin. */
    uint64_t arrival_turn; /* When it was loaded. */
};

/* The task that downloads an item. The request may outlast the item when the shard closes. */
struct item_load {
    struct task task;
    struct tier_item *item; /* NULL once it is loaded. */
    struct object_request request;
    bool has_reported_failure;
};

struct tier_cache {
    struct tier_pool blocks;
    struct tier_pool indexes;
    struct task *shrinker; /* Evicts items when the node needs their memory, or NULL. */
    struct list buckets[CACHE_BUCKETS];
};

/* -- cache_pool.c -- */

/** Put @item at the front or the back of the list for @state. */
void tier_item_move(struct tier_item *item, enum item_state state, bool is_front);

/** Add a pin of a reader of @account to @item, which may pass to that account. */
void tier_item_pin(struct tier_item *item, uint64_t account);

/** Remove a pin from @item. */
void tier_item_unpin(struct tier_item *item);

/** Free @item, which has no pins, and cancel its retries. */
void tier_item_free(struct tier_item *item);

/** Return the item of @hosted for @entry, or NULL. */
struct tier_item *tier_item_find(const struct hosted_partition *hosted,
                                 enum item_kind kind,
                                 const struct tier_entry *entry);

/** Queue a new item of @account for @entry. Return NULL if out of memory. */
struct tier_item *tier_item_create(const struct hosted_partition *hosted,
                                   uint64_t account,
                                   enum item_kind kind,
                                   const struct tier_entry *entry);

/** Free the holders of @pool that have no items. */
void tier_pool_free_idle_holders(struct tier_pool *pool);

/** Note that a reader cannot get the space that it wants. */
void tier_pool_note_refusal(struct tier_pool *pool);

/** Return whether the block @item is reserved for a session. */
bool tier_item_is_reserved(const struct tier_item *item);

/** Return whether the session of the queued item @wanted must first finish a block. The last
 * quarter of the pool is for sessions that have no block, so that they do not wait for a slow
 * one, and for accounts that have less than their part. */
bool tier_item_is_over_quota(const struct tier_item *wanted);

/** Reserve the missing block @wanted for @session. The session gives up its other blocks of the
 * same partition, which it has left behind. */
void tier_item_reserve(struct tier_item *wanted, uint64_t session);

/** Evict items until the queued item @wanted fits. Return whether it may be loaded now. */
bool tier_item_make_space(const struct tier_item *wanted, bool is_for_read_ahead);

/** Return whether a block of @session, or one that another reader still asks for, is queued. */
bool tier_pool_is_contended(const struct tier_pool *pool, uint64_t session);

/** Have new turns started for as long as that can help a queued block. If memory runs out, the
 * requests of the readers still start them. */
void tier_pool_start_arbiter(struct tier_pool *pool);

/** Start to load the queued items of @pool for which there is space. */
void tier_pool_start_loads(struct tier_pool *pool);

/** Have the cache of @broker follow the memory budget for as long as it has anything to evict. */
void tier_cache_start_shrinker(struct broker_shard *broker);

/* -- cache_load.c -- */

/** Load the queued @item, for which there is space. */
void tier_item_load(struct tier_item *item);

/** Take over @data, and make @item loaded if that is intact. */
enum pyr_err tier_item_accept(struct tier_item *item,
                              struct bytes_mut data,
                              uint32_t crc,
                              struct pyr_error *reterr);

/** Return a copy of @data, which is NULL if @data is empty or memory runs out. */
struct bytes_mut tier_copy_manifest(struct io *io, struct bytes data);
