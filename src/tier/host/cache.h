/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's cache of the indexes and blocks that it reads from the object store.
 *
 * No key is ever rewritten, so nothing is invalidated. Each item is verified once, on arrival.
 * PYR_ERR_BUSY means that the item is not there yet: the partition will be woken, and the caller
 * calls again. A result is valid until the next call into the cache. Errors name the key, and are
 * PYR_ERR_NOT_FOUND for a missing object and PYR_ERR_CORRUPT for a damaged one.
 *
 * Indexes and blocks have separate memory limits, which include the requests in flight. An item
 * that a reader has asked for is not evicted until it has been read or the reader seems to be gone.
 * When there is no space, items are loaded in the order in which they were asked for, so that many
 * readers all make progress.
 *
 * A block usually takes several fetches, so it is reserved for their session until it is finished.
 * The session's other partitions wait meanwhile, or else each fetch would download a whole block.
 *
 * Items refer to their partition by its log id, so a store that hangs cannot delay hosted_close().
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "tier/index.h"

struct tier_cache_stats {
    uint64_t bytes, hits, misses;
};

/** Get the manifest of @hosted with @stamp. */
MUST_CHECK enum pyr_err tier_manifest(struct hosted_partition *hosted,
                                      struct tier_stamp stamp,
                                      struct tier_index *ret_index,
                                      struct pyr_error *reterr);

/** Return the manifest in which to look for @offset. It is that of the committed @mark, but while
 * a follower loads that one, it may be an earlier one that is cached. */
struct tier_stamp tier_manifest_for(struct hosted_partition *hosted,
                                    const struct tier_mark *mark,
                                    int64_t offset);

/** Get the block that @entry describes. @fetch is NULL for a lookup, which reserves nothing. */
MUST_CHECK enum pyr_err tier_load(struct hosted_partition *hosted,
                                  const struct op *fetch,
                                  const struct tier_entry *entry,
                                  struct bytes *ret_data,
                                  struct pyr_error *reterr);

/** Get the decoded index that @entry, which is not a block, describes. */
MUST_CHECK enum pyr_err tier_load_index(struct hosted_partition *hosted,
                                        const struct tier_entry *entry,
                                        struct tier_index *ret_index,
                                        struct pyr_error *reterr);

/** Descend from @manifest to the entry that matches @query, ignoring entries before the manifest's
 * start. The result has a lower level if the tree is not that high there. Returns
 * PYR_ERR_OUT_OF_RANGE if no entry matches. */
MUST_CHECK enum pyr_err tier_find(struct hosted_partition *hosted,
                                  struct tier_stamp manifest,
                                  struct tier_query query,
                                  struct tier_entry *ret_entry,
                                  struct pyr_error *reterr);

/** After @fetch, start loading the record offsets @from to @end, as far as there is space. */
void tier_read_ahead(struct hosted_partition *hosted,
                     const struct op *fetch,
                     struct tier_stamp manifest,
                     int64_t from,
                     int64_t end);

/** Note that @fetch, or a lookup if that is NULL, has used @block, which it has just loaded.
 * If the reader @is_finished with the block, it is evicted first. */
void tier_cache_release(struct hosted_partition *hosted,
                        const struct op *fetch,
                        const struct tier_entry *block,
                        bool is_finished);

/** Cache a copy of the manifest @data that this node has written, if there is space. */
void tier_cache_add_manifest(struct hosted_partition *hosted,
                             struct tier_stamp stamp,
                             struct bytes data);

/** Return the size of the cache, and how often a read found its block there. */
struct tier_cache_stats tier_cache_stats(const struct broker_shard *broker);

/** Free the cache. No request may be in flight. */
void tier_cache_close(struct broker_shard *broker);
