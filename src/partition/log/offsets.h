/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates between the two kinds of offset in a replicated log.
 *
 * The log numbers everything that it stores, including internal entries such as the start of a
 * leader epoch (record/control.h). These are raw offsets. Consensus, the WAL and the segment files
 * use them, as plain integers.
 * Users see only record offsets (record/offset.h), which count records alone:
 *
 *      entry            epoch   a   b   clock   c   epoch   d
 *      raw offset       0       1   2   3       4   5       6
 *      record offset            0   1           2           3
 *
 * A record offset is the raw offset minus the number of internal entries before it. There is no
 * table of internal entries, because it could grow without bound. Instead, the indexes of the write
 * cache and of the segments store, next to each raw offset, how many internal entries precede it.
 *
 * An unreplicated log has no internal entries, so its two kinds of offset are equal.
 *
 * Invariants:
 *   OFS-1  the records and transaction markers of a log have consecutive record offsets that start
 *          at 0, and each has the same record offset on every replica
 *   OFS-2  no internal entry is sent to a consumer
 *
 * Threads: only the thread that owns the shard. See
 * docs/internals/decisions/0021-record-offsets.md.
 */
#pragma once

#include "partition/shard/partition.h"

/* The extent of a log, in record offsets. */
struct record_bounds {
    struct record_offset start;
    struct record_offset committed;
    struct record_offset end;
};

/** Return the log start, high watermark and log end of @partition as record offsets. */
struct record_bounds partition_record_bounds(const struct partition *partition);

/**
 * Convert the raw @offset, which also counts internal entries, to the offset that users see. Does
 * not read from disk.
 *
 * The result is exact if @offset is at a segment boundary, at the start of a recent leader epoch,
 * or in the write cache (which holds everything from the high watermark on). Elsewhere it may be
 * too high by the number of internal entries between the nearest of these points and @offset.
 */
struct record_offset partition_record_offset(const struct partition *partition, int64_t offset);

/**
 * Convert @record_offset, an offset that users see, to a raw offset (which also counts internal
 * entries) at which a reader can start. @record_offset must be within partition_record_bounds().
 *
 * The result is the raw offset of that record if it is in the write cache. Otherwise the result is
 * in the record's segment, at or before the record.
 */
int64_t partition_raw_floor(const struct partition *partition, struct record_offset record_offset);
