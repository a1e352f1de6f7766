/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/list_offsets.h"

#include "node/internal.h"
#include "node/service/backlog.h"
#include "partition/replica/transactions.h"

/* The search for a log's largest timestamp probes ever later times. After each probe that finds a
 * record, the maximum step to the next probe grows by this factor. */
enum { GUESS_GROWTH = 16 };

/* If the disk takes longer than this, a lookup is answered without the records that await it. */
#define COMMIT_WAIT_NS UINT64_C(5000000000)

struct epoch_end hosted_epoch_end(const struct hosted_partition *hosted, int32_t epoch)
{
    struct quorum_position end = epochs_end_of(replica_status(hosted->replica).epochs, epoch);

    return (struct epoch_end){end.epoch, partition_record_offset(hosted->partition, end.end)};
}

/* Return the epoch that wrote the record at @offset or will write it, or -1. */
static int32_t epoch_at(const struct hosted_partition *hosted, struct record_offset offset)
{
    const struct replica_status status = replica_status(hosted->replica);
    const struct epoch_table *epochs = status.epochs;
    const struct partition *partition = hosted->partition;

    for (uint32_t index = epochs->count; index > 0; index--) {
        const struct epoch_row *row = &epochs->rows[index - 1];
        if (row->offset_start <= status.start ||
            partition_record_offset(partition, row->offset_start).value <= offset.value) {
            return row->epoch;
        }
    }
    return -1;
}

static void complete_with_offset(struct hosted_partition *hosted,
                                 struct find_offset_op *find,
                                 struct record_offset offset,
                                 int64_t timestamp_ms)
{
    struct offset_pair stable;
    bool is_limited = find->isolation != ISOLATION_UNCOMMITTED && find->query != OFFSET_START &&
                      find->query != OFFSET_TIME_END;
    bool is_known = is_limited && replica_stable_offset(hosted->replica, &stable);

    if (is_limited && !is_known && find->needs_leader) {
        find->op.leader = hosted_leader(hosted);
        op_complete(hosted->broker, &find->op, STATUS_OFFSET_NOT_AVAILABLE);
        return;
    }
    if (is_known && offset.value >= stable.record.value) {
        offset = stable.record;
        timestamp_ms = -1;
    }
    find->offset = offset;
    find->timestamp_ms = timestamp_ms;
    find->epoch = epoch_at(hosted, offset);
    op_complete(hosted->broker, &find->op, STATUS_OK);
}

/* Answer as Kafka's OffsetForLeaderEpoch does: an epoch that is newer than the log has no end, and
 * one that is older than the log ends where the log starts. */
static void complete_with_epoch_end(struct hosted_partition *hosted, struct find_offset_op *find)
{
    struct epoch_end end = hosted_epoch_end(hosted, find->epoch);
    int32_t newest = epochs_position(replica_status(hosted->replica).epochs).epoch;
    struct record_offset start = partition_record_bounds(hosted->partition).start;

    if (find->epoch < 0 || find->epoch > newest) {
        find->epoch = -1;
        find->offset.value = -1;
    } else {
        find->epoch = end.epoch != EPOCH_NONE ? end.epoch : find->epoch;
        find->offset = record_offset_max(end.offset, start);
    }
    find->timestamp_ms = -1;
    op_complete(hosted->broker, &find->op, STATUS_OK);
}

/* Check that the replica @hosted is the leader and can answer the offset lookup @find. If not, fail
 * the lookup and return true. @hosted is NULL if the replica was closed. */
static bool reject_unless_leader(struct broker_shard *broker,
                                 struct hosted_partition *hosted,
                                 struct find_offset_op *find)
{
    if (!hosted || !replica_leads(hosted->replica, NULL) || hosted_is_unconfirmed(hosted)) {
        find->op.leader = hosted ? hosted_leader(hosted) : (struct node_id){0};
        op_fail_as(broker, &find->op, STATUS_NOT_LEADER,
                   "only the leader of a log can look up this offset");
        return true;
    }
    const struct replica_status status = replica_status(hosted->replica);
    /* A new leader's high watermark may be below records that its predecessor committed. */
    if (find->query != OFFSET_START && find->query != OFFSET_EPOCH_END &&
        status.committed <= status.epoch_start) {
        find->op.leader = hosted_leader(hosted);
        op_complete(broker, &find->op, STATUS_OFFSET_NOT_AVAILABLE);
        return true;
    }
    return false;
}

/* -- Searching by timestamp -- */

static void search_begin(struct time_lookups *lookups, int64_t timestamp_ms)
{
    struct hosted_partition *hosted = lookups->hosted;

    lookups->guess_ms = timestamp_ms;
    time_search_begin(&lookups->search, hosted->broker->io, hosted->partition, timestamp_ms);
}

static void search_want_end(struct time_search *search, struct hosted_partition *hosted)
{
    if (!hosted->time_minimums) {
        hosted->time_minimums = io_alloc(hosted->broker->io, sizeof(struct time_minimums),
                                         _Alignof(struct time_minimums));
    }
    if (hosted->time_minimums) {
        time_search_want_end(search, hosted->time_minimums,
                             epochs_position(replica_status(hosted->replica).epochs).epoch);
    } else {
        (void)err_set(&search->error, PYR_ERR_NO_MEMORY, "out of memory for a search by time");
    }
}

/* Begin the search for @find, or fail the operation. */
static void lookup_begin(struct broker_shard *broker, struct find_offset_op *find)
{
    struct time_lookups *lookups = &broker->lookups;
    struct hosted_partition *hosted = hosted_find(broker, &find->op.log);

    if (broker->now_ns - find->op.since_ns > BACKLOG_WAIT_NS_MAX) {
        backlog_refuse(broker, &find->op);
    } else if (!reject_unless_leader(broker, hosted, find)) {
        lookups->hosted = hosted;
        lookups->find = find;
        lookups->upper_ms = INT64_MAX;
        lookups->stride_ms = 1;
        hosted->pending_reads++;
        search_begin(lookups, find->query == OFFSET_MAX_TIMESTAMP ? 0 : find->timestamp_ms);
        if (find->query == OFFSET_TIME_END) {
            search_want_end(&lookups->search, hosted);
        }
        find->timestamp_ms = -1;
    }
}

/* Take one step of the bisection that finds the log's largest timestamp. Each step searches for a
 * record at or after a guessed time. Use the last result to start the next search, or return false
 * if the largest timestamp has been found. */
static bool lookup_guess_again(struct time_lookups *lookups)
{
    int64_t found_ms = lookups->find->timestamp_ms;

    if (!lookups->search.is_found) {
        lookups->upper_ms = lookups->guess_ms - 1;
    } else if (lookups->stride_ms < INT64_MAX / GUESS_GROWTH) {
        lookups->stride_ms *= GUESS_GROWTH;
    }
    if (found_ms >= lookups->upper_ms) {
        return false;
    }
    int64_t half_ms = (lookups->upper_ms - found_ms - 1) / 2;
    search_begin(lookups, found_ms + 1 + MIN(half_ms, lookups->stride_ms));
    return true;
}

static void lookup_finish_search(struct time_lookups *lookups)
{
    struct hosted_partition *hosted = lookups->hosted;
    struct find_offset_op *find = lookups->find;
    const struct time_search *search = &lookups->search;

    if (search->is_found || find->timestamp_ms < 0) {
        find->offset.value = search->offset;
        find->timestamp_ms = search->found_ms;
    }
    if (search->error.code != PYR_OK) {
        op_fail(hosted->broker, &find->op, &search->error, hosted_leader(hosted));
    } else if (find->query == OFFSET_MAX_TIMESTAMP && lookup_guess_again(lookups)) {
        return;
    } else {
        complete_with_offset(hosted, find, find->offset, find->timestamp_ms);
    }
    if (search->error.code == PYR_ERR_CORRUPT &&
        search->offset < replica_status(hosted->replica).committed) {
        partition_report_damage(hosted->partition, search->offset);
    }
    hosted->pending_reads--;
    lookups->hosted = NULL;
}

static void lookup_scan(struct io_job *job)
{
    struct broker_shard *broker = job->ctx;

    time_search_scan(&broker->lookups.search);
}

/* Process the waiting timestamp lookups until one needs a scan on the job pool. When that scan
 * completes, this function is called again. */
static void lookups_continue(struct io_job *job)
{
    struct broker_shard *broker = job->ctx;
    struct time_lookups *lookups = &broker->lookups;

    while (lookups->hosted || lookups->waiting.first) {
        if (!lookups->hosted) {
            lookup_begin(broker, (struct find_offset_op *)queue_pop(&lookups->waiting));
        } else if (time_search_next(&lookups->search)) {
            *job = (struct io_job){.run = lookup_scan,
                                   .done = lookups_continue,
                                   .ctx = broker,
                                   .is_urgent = true};
            io_job_start(broker->loop, job);
            return;
        } else {
            lookup_finish_search(lookups);
        }
    }
}

static void lookup_start(struct hosted_partition *hosted, struct op *op)
{
    struct broker_shard *broker = hosted->broker;
    struct time_lookups *lookups = &broker->lookups;
    struct find_offset_op *find = (struct find_offset_op *)op;
    bool is_bound = find->query == OFFSET_START || find->query == OFFSET_END;

    if ((find->needs_leader || !is_bound) && reject_unless_leader(broker, hosted, find)) {
        return;
    }
    if (is_bound) {
        struct record_bounds bounds = partition_record_bounds(hosted->partition);
        complete_with_offset(hosted, find,
                             find->query == OFFSET_START ? bounds.start : bounds.committed, -1);
    } else if (find->query == OFFSET_EPOCH_END) {
        complete_with_epoch_end(hosted, find);
    } else {
        queue_push(&lookups->waiting, op);
        if (!lookups->hosted) {
            lookups->job.ctx = broker;
            lookups_continue(&lookups->job);
        }
    }
}

static bool awaits_commit(const struct hosted_partition *hosted, const struct op *op)
{
    const struct replica_status status = replica_status(hosted->replica);

    return status.committed < MIN(((const struct find_offset_op *)op)->awaited_end, status.end) &&
           status.voters->member_count == 1 && replica_leads(hosted->replica, NULL) &&
           hosted->broker->now_ns < op->since_ns + COMMIT_WAIT_NS;
}

void list_offsets_start(struct hosted_partition *hosted, struct op *op)
{
    struct find_offset_op *find = (struct find_offset_op *)op;

    find->awaited_end = hosted->acknowledged_end;
    if (find->query != OFFSET_START && find->query != OFFSET_EPOCH_END &&
        awaits_commit(hosted, op)) {
        queue_push(&hosted->awaiting_end, op);
        hosted_wake(hosted);
    } else {
        lookup_start(hosted, op);
    }
}

bool list_offsets_poll(struct hosted_partition *hosted)
{
    while (hosted->awaiting_end.first && !awaits_commit(hosted, hosted->awaiting_end.first)) {
        lookup_start(hosted, queue_pop(&hosted->awaiting_end));
    }
    return hosted->awaiting_end.first != NULL;
}
