/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The result of a controller operation: one batch for the metadata log, and the condition for
 * appending it.
 *
 * The controller is the leader of `__meta`. It runs an operation against its metadata image and
 * gets one batch, which is appended atomically with `expected_end` as its condition. Then one of
 * these happens:
 *
 *     committed and applied    respond to the request
 *     condition failed         apply the intervening records and run the operation again
 *     leadership lost          respond "not the leader"; the client retries elsewhere
 *
 * A stale controller can do no harm. A deposed leader commits nothing, because its epoch is fenced.
 * A current leader may have a stale image, if it was just elected or one of its own batches is
 * still in flight. So each result carries the end offset of the image it was computed from, and is
 * appended only if no data batch follows that offset. This serializes all operations without a
 * separate table of pending changes.
 *
 * Each batch gets a higher timestamp than the previous one, even if the clock has not advanced. The
 * timestamps order deleted topics that share a name. They also order the request results that are
 * kept to deduplicate retries, so that the oldest can be dropped.
 *
 * Invariants:
 *   DCN-1  Before the controller computes a new batch for the metadata log, it has applied all
 *          records that precede that batch.
 *   DCN-2  Every batch that the controller appends has a later timestamp than all its earlier
 *          batches.
 *
 * Threads: the controller's thread.   Memory: the caller's buffer, until the batch is appended.
 */
#pragma once

#include "metadata/image.h"
#include "record/builder.h"

/* The result of one controller operation, with the metadata batch to append. Callers may read its
 * fields. */
struct controller_result {
    struct builder builder;
    bool is_retry; /* The request is a retry of one that already succeeded. */
    /* The batch to append. If it is empty, nothing changes and the caller can respond at once. */
    struct bytes_mut batch;
    /* Append the batch only if no other metadata records have been appended at or after this
     * offset. */
    int64_t expected_end;
    int64_t time_ms; /* Timestamp of the records in `batch`, unique to this metadata change. */
    struct cluster_topic topic; /* For the response: the topic after the operation. */
};

/**
 * Initialize @result, which collects the records of one controller operation into a batch for the
 * metadata log. @meta is the metadata that the operation reads. @now_ms is the current time by the
 * metadata log's clock, which ignores jumps of the wall clock.
 *
 * The batch is built in @memory, which must outlive the result and should hold
 * CLUSTER_DECISION_BYTES_MAX bytes.
 */
void controller_result_init(struct controller_result *result,
                            const struct metadata_image *meta,
                            int64_t now_ms,
                            struct bytes_mut memory);

/** Add @record to @result. PYR_ERR_TOO_LARGE: it does not fit, and the whole result must be
 * discarded. */
enum pyr_err controller_result_add(struct controller_result *result,
                                   const struct metadata_record *record,
                                   struct pyr_error *reterr);

/** Seal the batch of @result. It stays empty if no record was added. */
void controller_result_finish(struct controller_result *result);
