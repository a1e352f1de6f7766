/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conditional appends: the expected end offset and the fencing token.
 *
 * An append may carry a fencing token, and is refused if a control batch has set a higher one for
 * the log. It may also state where it expects the log to end. That check passes if only internal
 * entries (control batches other than transaction markers) lie between the expected offset and the
 * actual log end:
 *
 *      | data 0..9 | control 10 | control 11 |       expecting 10, 11 or 12 passes; 9 or 13 fails
 *
 * An append is checked for being a duplicate, then for its token, then for its expected end. A
 * retry must get the same result as the first attempt, so a refusal is logged as a control batch.
 * That batch uses up the refused sequence numbers, so the producer's next batch leaves no gap.
 *
 * This state is derived from the log and rolled back on truncation, like that of producers.h. It
 * also tracks the log start offset, which control batches raise in the same way as the token.
 *
 * Invariants:
 *   CND-1  a duplicate is detected before the fencing token and the expected end offset are checked
 *   CND-2  if an idempotent producer's append is refused because a condition fails, the batch's
 *          sequence numbers still count as used
 *   CND-3  after a log is truncated, the fencing token and the end offsets that conditional appends
 *          are checked against reflect only the batches that remain
 *
 * Not thread-safe. The caller provides all memory. See docs/internals/replication.md.
 */
#pragma once

#include "partition/state/producers.h"
#include "record/offset.h"

/* Means "not set" for a fencing token, a log start offset, or the log end offset that a conditional
 * append expects. */
enum { CONDITION_NONE = -1 };

/* Undo record: the state before one batch. */
struct condition_undo {
    int64_t offset_end; /* End offset of the batch. */
    int64_t before;     /* The log end offset before the batch to undo. */
    int64_t last_data_offset;
    int64_t token;
    int64_t start;
    struct record_offset record_start;
    int64_t internal_count;
};

struct conditions {
    struct condition_undo *undos; /* A ring of undo records, which the caller owns. */
    uint32_t undo_count_max;
    uint32_t undo_first;
    uint32_t undo_count;
    int64_t undo_start; /* This struct can be rolled back no further than this log offset. */
    int64_t offset_end; /* The log end. */
    int64_t committed;
    int64_t last_data_offset; /* End offset of the last data batch or transaction marker. */
    int64_t token;            /* The log's fencing token; CONDITION_NONE if it was never raised. */
    /* The highest log start offset set by any control batch, committed or not; see
     * conditions_start(). */
    int64_t start;
    /* The log start offset `start` as clients see it, not counting the log's internal entries. */
    struct record_offset record_start;
    /* Number of log entries that clients do not see, such as the start of an epoch. */
    int64_t internal_count;
};

/* The conditions of an append. */
struct condition_request {
    int64_t token;        /* The writer's fencing token; CONDITION_NONE skips the check. */
    int64_t expected_end; /* The log end that the writer expects; CONDITION_NONE skips the check. */
};

enum condition_action {
    CONDITION_APPEND, /* Append the batch. */
    /* A condition failed, so refuse the batch. Append a control batch that marks its sequence
     * numbers as used, so that the producer's next batch does not appear to leave a gap. */
    CONDITION_REFUSE,
    CONDITION_RESPONSE, /* Respond without appending anything. */
};

/* Why a conditional append was refused, if it was: a stale fencing token, or a wrong expected end
 * offset. These values are stored in the log (record/control.h) and in snapshots. */
enum condition_reason { CONDITION_HOLDS = 0, CONDITION_TOKEN = 1, CONDITION_END = 2 };

struct condition_response {
    enum condition_action action;
    /* Which condition failed, if any. A duplicate append gets the result of its first attempt. */
    enum condition_reason reason;
    /* Result of the producer sequence check, including the offset that must be committed before
     * responding. */
    struct producer_response producer;
};

/** Initialize @conditions, the state that conditional appends are checked against, for a log that
 * is applied from @offset_start. The caller owns the array @undos, which stores how to undo each
 * uncommitted batch if the log is truncated. The array may have size 0 at first;
 * conditions_move_undos() replaces it with a larger one. */
void conditions_init(struct conditions *conditions,
                     struct condition_undo *undos,
                     uint32_t undo_count,
                     int64_t offset_start);

/** Move the records that undo uncommitted batches on a truncation to the array @undos, which must
 * be large enough for them. The caller may then free the old array. */
void conditions_move_undos(struct conditions *conditions,
                           struct condition_undo *undos,
                           uint32_t undo_count);

/** Decide whether to append @batch, given its producer sequence numbers and the conditions in
 * @request (fencing token, expected log end). A batch without a producer has the producer id
 * PRODUCER_NO_ID. */
struct condition_response conditions_validate(const struct conditions *conditions,
                                              const struct producers *producers,
                                              const struct batch_sequence *batch,
                                              const struct condition_request *request);

/* The fields of a batch that affect the state for conditional appends. */
struct condition_batch {
    bool is_internal;
    int64_t token; /* The fencing token that a control batch sets, or CONDITION_NONE. */
    int64_t start; /* Log start offset set by the batch, or CONDITION_NONE. */
    int64_t offset_end;
    /* The new log start offset as clients see it, not counting the log's internal entries; 0 if the
     * batch sets none. */
    struct record_offset record_start;
};

/** Apply @batch, the next batch of the log. */
void conditions_append(struct conditions *conditions, const struct condition_batch *batch);

/** Return the log start offset that the committed control batches have set, or 0 if it cannot be
 * determined. */
int64_t conditions_start(const struct conditions *conditions);

/** Return the committed log start offset as clients see it. Unlike the result of
 * conditions_start(), it does not count the log's internal entries. */
struct record_offset conditions_record_start(const struct conditions *conditions);

/** Advance the commit offset to @offset_end. Changes below it can no longer be truncated, so drop
 * the history that was kept to undo them. */
void conditions_commit(struct conditions *conditions, int64_t offset_end);

/** Roll back @conditions, the state that conditional appends are checked against, after the log is
 * truncated to @offset_end. If its undo history is too short, change nothing and return false; the
 * caller must then rebuild @conditions from the log. */
[[nodiscard]] bool conditions_truncate(struct conditions *conditions, int64_t offset_end);
