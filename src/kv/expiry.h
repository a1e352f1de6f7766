/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the expired keys of a table without reading the other keys.
 *
 * The keys are divided into groups by their hash, about one group for each bucket of the hash
 * index. For each group, an array holds a time before which none of its keys expires. A write only
 * lowers that time. A pass goes through the array, reads the keys of the groups whose time has
 * come, and corrects their times. This costs at most one byte per key, however often the keys are
 * overwritten. The first pass allocates the array, so a table in which nothing expires has none.
 *
 * Only the table's writer may call these functions. Any thread may read `sweep_ms`.
 *
 * Invariants:
 *   KV-32  The newest version of a key expires no earlier than the time of its group, and no
 *          earlier than `earliest_ms`.
 */
#pragma once

#include "kv/hash_index.h"

/* A time at which nothing expires. */
#define KV_EXPIRY_NEVER INT64_MAX

/* All times are on the expiry clock. Only expiry.c assigns the fields. */
struct kv_expiry {
    struct io *io;
    uint32_t *ticks; /* The time of each group, counted from base_ms; NULL before the first pass. */
    uint32_t depth;  /* Number of leading hash bits that select a group, along with its bucket. */
    int64_t base_ms;
    size_t next_group;        /* The position of the current pass. */
    int64_t pass_earliest_ms; /* The earliest time that the current pass has seen. */
    int64_t earliest_ms;
    int64_t pass_end_ms; /* When the last pass ended. */
    /* When the host of an idle table should next look for expired keys, or KV_EXPIRY_NEVER. */
    _Atomic int64_t sweep_ms;
};

/** Initialize @expiry for an empty table. The caller must call kv_expiry_deinit. */
void kv_expiry_init(struct kv_expiry *expiry, struct io *io);

/** Free the memory of @expiry. */
void kv_expiry_deinit(struct kv_expiry *expiry);

/** Record that the key with @hash now has a version that expires at @expiry_ms. */
void kv_expiry_add(struct kv_expiry *expiry, uint64_t hash, int64_t expiry_ms);

/** Continue the pass over the keys of @index by at most @group_count groups, of which few are read.
 * Store up to KV_SWEEP_MAX expired entries in @ret_entries, and return their number. If the caller
 * does not delete them, the next pass finds them again. */
size_t kv_expiry_find(struct kv_expiry *expiry,
                      const struct kv_index *index,
                      int64_t group_count,
                      const struct kv_entry **ret_entries);
