/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes the committed batches of a log, in order, to a state machine.
 *
 * Batches come from the cache, or from a segment read on the thread pool. Used for the metadata log
 * and for the partitions of coordinators and of served tables.
 *
 * Threads: the shard's thread only.
 */
#pragma once

#include "node/internal.h"

struct applier {
    struct hosted_partition *hosted;
    const char *error_event; /* Log event name used when a read fails. */
    size_t bytes_max;        /* Maximum size of one segment read. */
    void *ctx;
    /** Return the next offset to apply. */
    int64_t (*end)(void *ctx);
    /** Apply @batches to the state machine. They are whole batches, start at the offset that the
     * end() callback returned, and are valid only during the call. */
    void (*apply)(void *ctx, struct bytes batches);
    /** Discard the state machine's state and resume at @offset, the log start offset. Called when
     * the log may have lost tombstones that were not applied yet (CMP-1). */
    void (*reset)(void *ctx, int64_t offset);
    /* How far the log had been compacted when the applied batches were read. Used to detect a
     * missed tombstone; see partition_view_continue(). */
    int64_t cleaned_to;
    struct cache_cursor cursor;
    /* The number of internal log entries (entries that consumers never see;
     * partition/log/offsets.h) before the batches that are being applied. It is set only while
     * `apply` runs on batches read from a segment, and is -1 otherwise. */
    int64_t internal_count;
    bool is_reading;   /* A segment read is in progress. */
    uint64_t retry_ns; /* Earliest retry after a failed read. */
};

/** Apply the committed batches that are in the cache. If the next batch is not cached, start a
 * segment read. The partition is woken when that read completes. */
void applier_step(struct applier *applier);

/** Log @error and pause the applier for APPLIER_RETRY_NS. The pause keeps it from retrying in a
 * tight loop when the disk fails, or when the state machine cannot apply a record. */
void applier_fail(struct applier *applier, const struct pyr_error *error);
