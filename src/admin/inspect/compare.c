/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/inspect/compare.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "record/iterator.h"

/* One of the two replicas of a log. */
struct side {
    struct cursor cursor;
    struct cursor_batch batch; /* Current batch, valid if @has_batch is set. */
    bool has_batch;
    bool has_batches;
    uint8_t *decompressed;
};

struct comparison {
    const struct offline *replicas;
    struct reporter reporter;
    struct side sides[COMPARE_SIDES];
    struct compare_result result; /* The result for the current log. */
    struct segment_verify_result verdict;
    struct compare_totals totals;
};

/* Return the buffer for the description of the next difference. If all buffers are used, the last
 * one is overwritten. */
static char *add_difference(struct compare_result *result)
{
    result->finding_count = MIN(result->finding_count + 1, COMPARE_FINDINGS_MAX);
    return result->findings[result->finding_count - 1];
}

#define FINDING(verdict, ...) \
    ((void)snprintf(add_difference(verdict), sizeof(verdict)->findings[0], __VA_ARGS__))

/* -- Comparison -- */

/* Return the commit offset of @log. In an unreplicated log, everything is committed. */
static int64_t committed_end(const struct offline_log *log)
{
    return log->is_replicated ? log->offset_committed : log->offset_end;
}

/* Advance @side, one of the two replicas, to its next batch, and report any damage as a finding. */
static void side_step(struct comparison *comparison, struct side *side)
{
    struct cursor_batch *batch = &side->batch;
    side->has_batch = cursor_next(&side->cursor, batch);
    if (!side->has_batch) {
        if (side->cursor.fault[0] != '\0') {
            FINDING(&comparison->result, "%s", side->cursor.fault);
        }
        return;
    }
    ASSERT(batch->end > batch->offset);
    side->has_batches = true;
    if (batch->is_damaged) {
        FINDING(&comparison->result,
                "'%s' at position %zu: offsets %" PRId64 " to %" PRId64
                ": the checksum does not match",
                batch->path, batch->position, batch->offset, batch->end - 1);
    }
}

/* Start iterating over the records of the current batch. Return false if it is unreadable. */
static bool side_walk(struct side *side, struct record_iter *ret_walk)
{
    struct batch_header header;
    struct bytes records;
    ASSERT(side->has_batch);
    if (batch_read_verified(side->batch.data, &header, nullptr) != PYR_OK ||
        offline_decompress_records(&side->decompressed, side->batch.data, &header, &records,
                                   nullptr) != PYR_OK) {
        return false;
    }
    record_iter_init(ret_walk, &header, records);
    return true;
}

/* Compare two replicas' copies of a batch, skipping records that compaction has removed from either
 * copy. Return the first offset whose records differ, or -1. */
static int64_t records_compare(struct side *one, struct side *two)
{
    struct record_iter walks[COMPARE_SIDES];
    struct record_view left = {.offset = -1};
    struct record_view right = {.offset = -1};
    if (!side_walk(one, &walks[0]) || !side_walk(two, &walks[1])) {
        return -1; /* Undecodable: damage (already reported) or an unknown codec. */
    }
    bool has_both = record_iter_next(&walks[0], &left) && record_iter_next(&walks[1], &right);
    while (has_both) {
        bool is_same = bytes_equal(left.key, right.key) && bytes_equal(left.value, right.value) &&
                       record_is_null(left.value) == record_is_null(right.value);
        if (left.offset == right.offset && !is_same) {
            return left.offset;
        }

        /* Advance the side that is behind, or both if they are at the same offset. */
        bool advances_left = left.offset <= right.offset;
        bool advances_right = right.offset <= left.offset;
        if (advances_left) {
            has_both = record_iter_next(&walks[0], &left);
        }
        if (has_both && advances_right) {
            has_both = record_iter_next(&walks[1], &right);
        }
    }
    return -1;
}

/* Record how the two current batches differ. Return whether the comparison can continue. */
static bool report_difference(struct comparison *comparison)
{
    const struct cursor_batch *one = &comparison->sides[0].batch;
    const struct cursor_batch *two = &comparison->sides[1].batch;
    const struct offline_log *logs[COMPARE_SIDES] = {comparison->sides[0].cursor.log,
                                                     comparison->sides[1].cursor.log};
    int64_t committed = MIN(committed_end(logs[0]), committed_end(logs[1]));
    int64_t offset = MAX(one->offset, two->offset);
    bool is_same_place = one->offset == two->offset && one->end == two->end;
    if (one->epoch != two->epoch && offset >= committed) {
        comparison->result.has_diverged = true;
        comparison->result.diverged_at = offline_record_offset(logs[0], offset);
        return false;
    }
    if (is_same_place && (one->is_damaged || two->is_damaged)) {
        return true; /* Already reported. */
    }
    ASSERT(!bytes_equal(one->data, two->data) || !is_same_place);
    size_t at = 0;
    while (at < one->data.count && at < two->data.count &&
           one->data.data[at] == two->data.data[at]) {
        at++;
    }
    FINDING(&comparison->result,
            "at offset %" PRId64 " one replica has a batch with offsets %" PRId64 " to %" PRId64
            " of epoch %" PRId32 " ('%s'), the other has %" PRId64 " to %" PRId64
            " of epoch %" PRId32 " ('%s'); the two batches first differ at byte %zu",
            offset, one->offset, one->end - 1, one->epoch, one->path, two->offset, two->end - 1,
            two->epoch, two->path, at);
    return is_same_place;
}

/* Compare two overlapping batches and advance. Return false if the comparison cannot continue. */
static bool compare_batches(struct comparison *comparison)
{
    struct side *one = &comparison->sides[0];
    struct side *two = &comparison->sides[1];
    struct compare_result *result = &comparison->result;
    int64_t ends[COMPARE_SIDES] = {one->batch.end, two->batch.end};
    ASSERT(one->has_batch && two->has_batch);
    bool is_same =
        one->batch.offset == two->batch.offset && bytes_equal(one->batch.data, two->batch.data);
    bool is_compacted = one->cursor.is_cleaned || two->cursor.is_cleaned;
    if (is_same) {
        bool has_digests = one->cursor.has_digest && two->cursor.has_digest;
        bool is_first = result->same == 0 && result->finding_count == 0;
        if (is_first && has_digests && one->cursor.digest != two->cursor.digest) {
            FINDING(result,
                    "the replicas had different data before offset %" PRId64
                    ": their running checksums do not match",
                    one->batch.offset);
        }
        result->same++;
    } else if (is_compacted) {
        int64_t offset = records_compare(one, two);
        if (offset >= 0) {
            FINDING(result, "the records at offset %" PRId64 " differ", offset);
        }
    } else if (!report_difference(comparison)) {
        return false;
    }
    if (ends[0] <= ends[1]) {
        side_step(comparison, one);
    }
    if (ends[1] <= ends[0]) {
        side_step(comparison, two);
    }
    return true;
}

/* Compare the two replicas of a log, batch by batch. */
static void pairs_compare(struct comparison *comparison)
{
    struct side *one = &comparison->sides[0];
    struct side *two = &comparison->sides[1];
    bool is_going = true;
    side_step(comparison, one);
    side_step(comparison, two);
    while (is_going && one->has_batch && two->has_batch &&
           comparison->result.finding_count < COMPARE_FINDINGS_MAX) {
        if (one->batch.end <= two->batch.offset) {
            side_step(comparison, one);
        } else if (two->batch.end <= one->batch.offset) {
            side_step(comparison, two);
        } else {
            is_going = compare_batches(comparison);
        }
    }
    for (size_t index = 0; index < COMPARE_SIDES;
         index++) { /* Check the remaining batches for damage. */
        while (comparison->sides[index].has_batch) {
            side_step(comparison, &comparison->sides[index]);
        }
    }
}

/* Compare the two replicas key by key, but only if at least one of them is compacted and the
 * earlier checks found no difference. */
static enum pyr_err keys_compare(struct comparison *comparison, struct pyr_error *reterr)
{
    struct cursor *cursors[COMPARE_SIDES] = {&comparison->sides[0].cursor,
                                             &comparison->sides[1].cursor};
    struct compare_result *result = &comparison->result;

    if (result->finding_count > 0 || !(cursors[0]->was_cleaned || cursors[1]->was_cleaned)) {
        return PYR_OK;
    }
    enum pyr_err err =
        log_compare_keys(cursors, result->findings[0], sizeof result->findings[0], reterr);
    result->finding_count = err == PYR_OK && result->findings[0][0] != '\0';
    return err;
}

/* -- Logs -- */

/* Check the segments of @cursor's log for corruption, and add any to the comparison's result. */
static enum pyr_err segments_verify(struct comparison *comparison,
                                    const struct cursor *cursor,
                                    struct pyr_error *reterr)
{
    struct segment_verify_result *verdict = &comparison->verdict;
    if (!cursor->log->has_dir) {
        return PYR_OK;
    }
    TRY(offline_log_verify(cursor->offline, cursor->log, verdict, reterr));
    for (size_t index = 0; index < MIN(verdict->finding_count, SEGMENT_FINDINGS_MAX); index++) {
        if (!verdict->findings[index].is_recoverable) {
            FINDING(&comparison->result, "%s", verdict->findings[index].text);
        }
    }
    return PYR_OK;
}

/* Return the start, end and commit offsets of the replica @side, after it has been read to its
 * end. */
static struct compare_range range_of(const struct side *side)
{
    const struct offline_log *log = side->cursor.log;
    int64_t end = offline_record_offset(log, side->cursor.offset);

    return (struct compare_range){.start = log->record_start,
                                  .end = end,
                                  .committed = offline_record_offset(log, committed_end(log)),
                                  .is_empty = !side->has_batches || end <= log->record_start};
}

static enum pyr_err log_compare(struct comparison *comparison,
                                const struct offline_log *one,
                                const struct offline_log *two,
                                struct pyr_error *reterr)
{
    const struct offline_log *logs[COMPARE_SIDES] = {one, two};
    comparison->result = (struct compare_result){.log = one->name};
    comparison->totals.logs++;
    for (size_t index = 0; index < COMPARE_SIDES; index++) {
        struct side *side = &comparison->sides[index];
        side->has_batches = false;
        cursor_close(&side->cursor);
        cursor_open(&comparison->replicas[index], logs[index], &side->cursor);
    }
    if (log_id_equal(&one->id, &two->id)) {
        pairs_compare(comparison);
        TRY(keys_compare(comparison, reterr));
        TRY(segments_verify(comparison, &comparison->sides[0].cursor, reterr));
        TRY(segments_verify(comparison, &comparison->sides[1].cursor, reterr));
    } else {
        FINDING(&comparison->result, "the log IDs differ: the log was deleted and recreated, or "
                                     "the directories belong to different clusters");
    }
    if (comparison->result.finding_count > 0) {
        comparison->totals.different++;
    }
    for (size_t index = 0; index < COMPARE_SIDES; index++) {
        comparison->result.ranges[index] = range_of(&comparison->sides[index]);
    }
    reporter_result(&comparison->reporter, &comparison->result);
    return PYR_OK;
}

/* Return the log called @name, unless it is deleted. */
static const struct offline_log *live_log_find(const struct offline *offline, const char *name)
{
    const struct offline_log *log = offline_log_find(offline, name, nullptr);
    return log && !log->is_deleted ? log : nullptr;
}

/* Compare the logs that both directories have, in name order, and count the others. */
static enum pyr_err logs_compare(struct comparison *comparison, struct pyr_error *reterr)
{
    const struct offline *one = &comparison->replicas[0];
    const struct offline *two = &comparison->replicas[1];
    for (size_t index = 0; index < one->log_count; index++) {
        const struct offline_log *log = &one->logs[index];
        if (log->is_deleted) {
            continue;
        }
        const struct offline_log *other = live_log_find(two, log->name);
        if (other) {
            TRY(log_compare(comparison, log, other, reterr));
        } else {
            comparison->totals.alone++;
        }
    }
    for (size_t index = 0; index < two->log_count; index++) {
        const struct offline_log *log = &two->logs[index];
        if (!log->is_deleted && !live_log_find(one, log->name)) {
            comparison->totals.alone++;
        }
    }
    return PYR_OK;
}

enum pyr_err offline_compare(const struct offline directories[COMPARE_SIDES],
                             struct reporter reporter,
                             struct compare_totals *totals,
                             struct pyr_error *reterr)
{
    struct comparison *comparison = calloc(1, sizeof *comparison);
    ASSERT(comparison);

    comparison->replicas = directories;
    comparison->reporter = reporter;
    enum pyr_err err = logs_compare(comparison, reterr);
    *totals = comparison->totals;
    for (size_t index = 0; index < COMPARE_SIDES; index++) {
        cursor_close(&comparison->sides[index].cursor);
        free(comparison->sides[index].decompressed);
    }
    free(comparison);
    return err;
}
