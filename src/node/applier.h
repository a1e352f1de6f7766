/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/applier - what is committed in a log, in its order, to whoever folds it.
 *
 * It is read where a follower's reader would: from the cache, or on the pool from a segment. The
 * metadata log feeds the node's office, and partitions of `__offsets` the offsets of groups.
 *
 * Threads: the station's owner.   Memory: a buffer while a segment is read.
 */
#ifndef NODE_APPLIER_H
#define NODE_APPLIER_H

#include "node/internal.h"

struct feed {
    struct resident *resident;
    const char *trouble; /* What people are told when it cannot be read. */
    size_t bytes_max;    /* Taken in one step from a segment. */
    void *ctx;
    /** Return the offset behind what was taken. */
    int64_t (*end)(void *ctx);
    /** Take @batches, whole ones that follow there. Borrows. */
    void (*take)(void *ctx, struct bytes batches);
    /** Forget what was taken, and go on at @offset, where the log begins: what it has lost since
     * may have said that something is gone (CMP-1). NULL: the log loses nothing. */
    void (*restart)(void *ctx, int64_t offset);
    bool is_reading;   /* A piece of it, from a segment. */
    uint64_t retry_ns; /* It could not be read: not again before. */
};

/** Give what is committed and not yet taken, as far as it is at hand; the rest comes when it was
 * read, and wakes the resident. */
void feed_step(struct feed *feed);

#endif /* NODE_APPLIER_H */
