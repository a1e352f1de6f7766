/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transaction markers: the batches that commit or abort a producer's transaction in one log.
 *
 * A marker has Kafka's format, takes one record offset, and is sent to Kafka consumers. Its record
 * has one header that Kafka's lacks and that clients ignore. The header describes the transaction,
 * so that an index of aborted transactions can be built from the markers alone. In a tiered
 * partition, a second header names another partition of the transaction.
 *
 * All functions are pure. See docs/reference/formats/control.md.
 */
#pragma once

#include "base/log_id.h"
#include "record/batch.h"
#include "record/offset.h"

enum { MARKER_BYTES_MAX = 160 };

/* A position in a log, in both kinds of offset. */
struct offset_pair {
    int64_t raw;
    struct record_offset record;
};

struct marker {
    int64_t producer_id;
    int16_t producer_epoch;
    bool is_commit;
    int32_t coordinator_epoch;
    /* The coordinator numbers a producer's transactions from 1. An abort that does not come from
     * the coordinator has 0. */
    int64_t number;
    /* Where the transaction starts; both offsets are -1 if it has no batch in this log. */
    struct offset_pair first;
    /* The last stable offset just after this marker. */
    struct offset_pair stable;
    /* The commit markers of a transaction's tiered partitions form a ring, in which each names the
     * next. So if the object store has only some of them, one of those names a missing one. */
    bool has_next;
    struct log_id next;
};

/** Encode @marker at the start of @memory, which must hold MARKER_BYTES_MAX, and return the batch.
 * The log assigns its offset and epoch later. */
struct bytes_mut marker_build(struct bytes_mut memory,
                              const struct marker *marker,
                              int64_t timestamp_ms);

/** Decode @batch into @ret_marker, and return whether it is a well-formed marker. @header must come
 * from @batch. The checksum is not verified. */
bool marker_read(struct bytes batch, const struct batch_header *header, struct marker *ret_marker);
