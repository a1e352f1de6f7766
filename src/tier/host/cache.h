/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's cache of the manifests, indexes and blocks that it reads from the object store.
 *
 * No key is ever rewritten, so nothing is invalidated. Each item is verified once, on arrival.
 *
 * A reader is one fetch, one offset lookup or one task. It pins every item that it gets or waits
 * for, and a result stays valid until tier_reader_release. After TIER_WAITING, the cache wakes the
 * reader, which repeats its call.
 *
 * Indexes and blocks have separate memory limits, which include the requests in flight and fall
 * when the node needs the memory. Blocks wait for space. Indexes never do, so a reader that has
 * pinned a part of its path always gets the rest.
 *
 * Each item belongs to the account (io/budget.h) that has last asked for it, which pays for it
 * while it is pinned or loading. Accounts take turns to start loads, and a larger one yields its
 * blocks to a smaller one, so no user can keep the cache from another.
 *
 * A block usually takes several fetches, so it is reserved for their session until it is finished.
 * The session's other partitions wait meanwhile, or else each fetch would download a whole block. A
 * reservation is only a preference, and yields to other readers; see "Sharing the space" in
 * cache_pool.c.
 *
 * Invariants:
 *   TIR-9  a pinned item is neither freed nor changed, once it has been loaded
 */
#pragma once

#include "node/feature/task.h"
#include "node/shard/hosted_partition.h"
#include "tier/index.h"

enum [[nodiscard]] tier_result {
    TIER_OK,
    TIER_NO_MATCH, /* The index has no such entry. */
    TIER_WAITING,  /* An item is not there yet. */
    TIER_FAILED,   /* See reader->error. The cache retries for as long as the item is pinned. */
};

/* Return the result of @call unless it is TIER_OK. */
#define TIER_TRY(call) RETURN_IF(enum tier_result try_read = (call), try_read != TIER_OK, try_read)

/* It must stay in place while it has pins. */
struct tier_reader {
    struct broker_shard *broker;
    struct hosted_partition *hosted;
    struct task *task; /* The task to wake, or NULL to wake the partition. */
    uint64_t session;  /* The id of the session for which blocks are reserved, or 0. */
    uint64_t account;  /* ACCOUNT_NODE unless the reader serves a client. */
    /* Names the key. PYR_ERR_NOT_FOUND is a missing object, and PYR_ERR_CORRUPT a damaged one. */
    struct pyr_error error;

    /* Private to the cache. */
    struct tier_pin *pins;
    size_t pin_count;
    size_t pin_capacity;
    struct tier_item *awaited;  /* One of the pinned items, or NULL. */
    struct list_node wait_link; /* Among the waiters of that item. */
};

/* -- Readers -- */

/** Return a reader of @hosted without pins, which wakes that partition. */
struct tier_reader tier_reader_of(struct hosted_partition *hosted);

/** Make @reader, which is zeroed or already belongs to @task, read the task's replica and wake
 * it. */
void tier_reader_bind_task(struct tier_reader *reader, struct task *task);

/** Release all pins of @reader, which may be zeroed, or be used again. Its replica may be
 * closed. */
void tier_reader_release(struct tier_reader *reader);

/** Return what a step returns after @result, not TIER_NO_MATCH, from the reader of its task. */
enum task_result tier_reader_step_result(const struct tier_reader *reader, enum tier_result result);

/** Call this if @reader cannot wait any longer. If an earlier load of its item has failed with no
 * reader to tell, set reader->error and return true. Otherwise a client that never waits would
 * never learn of a damaged object. */
bool tier_reader_take_failure(struct tier_reader *reader);

/* -- Reading -- */

/** Get the manifest with @stamp. */
enum tier_result tier_load_manifest(struct tier_reader *reader,
                                    struct tier_stamp stamp,
                                    struct tier_index *ret_index);

/** Get the decoded index that @entry, which is not a block, describes. */
enum tier_result tier_load_index(struct tier_reader *reader,
                                 const struct tier_entry *entry,
                                 struct tier_index *ret_index);

/** Get the block that @entry describes. The wait for a block can be long, so any result other than
 * TIER_OK releases the reader's other pins. */
enum tier_result tier_load_block(struct tier_reader *reader,
                                 const struct tier_entry *entry,
                                 struct bytes *ret_data);

/** Descend from @manifest to the entry that matches @query, ignoring entries before the manifest's
 * start. The result has a lower level if the tree is not that high there. */
enum tier_result tier_find(struct tier_reader *reader,
                           struct tier_stamp manifest,
                           struct tier_query query,
                           struct tier_entry *ret_entry);

/** Return the manifest in which to look for @offset. It is that of the committed @mark, but while
 * a follower loads that one, it may be an earlier one that is cached. */
struct tier_stamp tier_manifest_for(struct tier_reader *reader,
                                    const struct tier_mark *mark,
                                    int64_t offset);

/** Note that @reader has used @block, which it has pinned. If its session @is_finished with the
 * block, that is evicted first. Otherwise it is reserved for the session. */
void tier_cache_note_use(struct tier_reader *reader,
                         const struct tier_entry *block,
                         bool is_finished);

/** Start loading the record offsets @from to @end for the session of @reader, as far as there is
 * space. This releases the reader's pins. */
void tier_read_ahead(struct tier_reader *reader,
                     const struct tier_mark *mark,
                     int64_t from,
                     int64_t end);

/* -- The cache -- */

/** Cache a copy of the manifest @data that this node is writing, if there is memory. */
void tier_cache_add_manifest(struct hosted_partition *hosted,
                             struct tier_stamp stamp,
                             struct bytes data);

/** Return the size of the cache. */
uint64_t tier_cache_bytes(const struct broker_shard *broker);

/** Free the cache, which has no readers and no tasks. */
void tier_cache_close(struct broker_shard *broker);
