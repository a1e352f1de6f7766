/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/list_offsets.h"

#include "node/internal.h"
#include "node/service/backlog.h"
#include "partition/replica/tier.h"
#include "partition/replica/transactions.h"

/* The search for a log's largest timestamp probes ever later times. After each probe that finds a
 * record, the maximum step to the next probe grows by this factor. */
enum { GUESS_GROWTH = 16 };

/* How long a lookup of the end offset waits for acknowledged records to commit. If the fsync takes
 * longer, the answer leaves those records out. */
#define COMMIT_WAIT_NS UINT64_C(5000000000)

struct epoch_end hosted_epoch_end(const struct hosted_partition *hosted, int32_t epoch)
{
    if (hosted_is_epoch_remote(hosted, epoch)) {
        return (struct epoch_end){EPOCH_NONE, replica_local_start(hosted->replica)};
    }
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

/* Return whether the result of @find does not depend on the high watermark. */
static bool ignores_end(const struct find_offset_op *find)
{
    return find->query == OFFSET_START || find->query == OFFSET_LOCAL_START ||
           find->query == OFFSET_EPOCH_END;
}

static void complete_with_offset(struct hosted_partition *hosted,
                                 struct find_offset_op *find,
                                 struct record_offset offset,
                                 int64_t timestamp_ms)
{
    const struct record_offset stable = replica_reported_stable_offset(hosted->replica);
    bool is_limited = find->isolation != ISOLATION_UNCOMMITTED && !ignores_end(find) &&
                      find->query != OFFSET_TIME_END;
    bool is_known = is_limited && stable.value >= 0;

    if (is_limited && !is_known && find->needs_leader) {
        find->op.leader = hosted_leader(hosted);
        op_complete(hosted->broker, &find->op, STATUS_OFFSET_NOT_AVAILABLE);
        return;
    }
    if (is_known && offset.value >= stable.value) {
        offset = stable;
        timestamp_ms = -1;
    }
    find->offset = offset;
    find->timestamp_ms = timestamp_ms;
    if (offset.value >= 0 && !hosted_is_remote(hosted, offset)) {
        find->epoch = epoch_at(hosted, offset);
    }
    op_complete(hosted->broker, &find->op, STATUS_OK);
}

/* Complete @find with the end offset of the leader epoch that it names, as Kafka's
 * OffsetForLeaderEpoch does. For an epoch newer than any in the log, the result is -1. For an epoch
 * older than any that the replica remembers, it is the start of the oldest remembered epoch. */
static void complete_with_epoch_end(struct hosted_partition *hosted, struct find_offset_op *find)
{
    struct epoch_end end = hosted_epoch_end(hosted, find->epoch);
    int32_t newest = epochs_position(replica_status(hosted->replica).epochs).epoch;
    struct record_offset start = hosted_bounds(hosted).start;

    if (find->epoch >= 0 && hosted_is_remote(hosted, start) &&
        hosted_is_epoch_remote(hosted, find->epoch) &&
        !hosted->broker->remote_log->find_epoch_end(hosted, find, &end)) {
        return;
    }
    if (find->epoch < 0 || find->epoch > newest) {
        find->epoch = -1;
        find->offset.value = -1;
    } else {
        if (end.epoch != EPOCH_NONE) {
            find->epoch = end.epoch;
        }
        find->offset = record_offset_max(end.offset, start);
    }
    find->timestamp_ms = -1;
    op_complete(hosted->broker, &find->op, STATUS_OK);
}

/* Return whether the result of the offset lookup @find may change when the uncommitted entries at
 * the end of the log are committed. */
static bool depends_on_last_commits(const struct hosted_partition *hosted,
                                    const struct find_offset_op *find)
{
    if (!ignores_end(find)) {
        return true;
    }
    return find->query != OFFSET_EPOCH_END && replica_has_pending_trim(hosted->replica);
}

/* Check that the replica @hosted is the leader and can answer the offset lookup @find. If not, fail
 * the lookup and return true. @hosted is NULL if the replica was closed. */
static bool reject_unless_leader(struct broker_shard *broker,
                                 struct hosted_partition *hosted,
                                 struct find_offset_op *find)
{
    if (!hosted || !replica_leads(hosted->replica, nullptr) || hosted_is_unconfirmed(hosted)) {
        find->op.leader = hosted ? hosted_leader(hosted) : (struct node_id){0};
        op_fail_as(broker, &find->op, STATUS_NOT_LEADER,
                   "only the leader of a log can look up this offset");
        return true;
    }
    const struct replica_status status = replica_status(hosted->replica);
    /* Until a new leader has committed an entry of its own epoch, its high watermark may be behind
     * that of the previous leader. It may then miss committed records, or a committed DeleteRecords
     * request. */
    bool is_new_leader = status.committed <= status.epoch_start;
    if (is_new_leader && depends_on_last_commits(hosted, find)) {
        find->op.leader = hosted_leader(hosted);
        op_complete(broker, &find->op, STATUS_OFFSET_NOT_AVAILABLE);
        return true;
    }
    return false;
}

/* -- Searching by timestamp -- */

static void search_want_end(struct time_search *search, struct hosted_partition *hosted)
{
    if (!hosted->lookups.time_minimums) {
        hosted->lookups.time_minimums = io_alloc(hosted->broker->io, sizeof(struct time_minimums),
                                                 alignof(struct time_minimums));
    }
    if (hosted->lookups.time_minimums) {
        time_search_want_end(search, hosted->lookups.time_minimums,
                             epochs_position(replica_status(hosted->replica).epochs).epoch);
    } else {
        err_fill(&search->error, PYR_ERR_NO_MEMORY, "out of memory for a search by time");
    }
}

/* Start a search for the first record at or after the time find->guess_ms. If a block of batches in
 * the object store may contain such a record, search the next such block. Otherwise search the
 * local log. A shard runs only one search at a time. */
static void search_begin(struct hosted_partition *hosted, struct find_offset_op *find)
{
    struct io *io = hosted->broker->io;
    struct time_lookups *lookups = &hosted->broker->lookups;
    struct record_offset from = record_offset_max(find->searched_to, hosted_bounds(hosted).start);
    struct remote_batches batches = {0};

    if (find->query != OFFSET_TIME_END && hosted_is_remote(hosted, from) &&
        hosted->broker->remote_log->find_time(hosted, find, from, &batches) ==
            REMOTE_SEARCH_TAKEN) {
        return;
    }
    lookups->block = batches.data.data;
    lookups->hosted = hosted;
    lookups->find = find;
    hosted_pin(hosted);
    time_search_begin(&lookups->search, io, hosted->partition, find->guess_ms);
    time_search_want_from(&lookups->search, from);
    find->searched_to = replica_local_start(hosted->replica);
    if (lookups->block) {
        const struct bytes data = {batches.data.data, batches.data.count};
        time_search_want_batches(&lookups->search, data, batches.internal_count);
        lookups->block_epoch = batches.epoch;
        find->searched_to = batches.end;
    } else if (find->query == OFFSET_TIME_END) {
        search_want_end(&lookups->search, hosted);
    }
}

/* Begin or resume the search for @find, or fail the operation. */
static void lookup_begin(struct broker_shard *broker, struct find_offset_op *find)
{
    struct hosted_partition *hosted = hosted_find(broker, &find->op.log);

    if (broker->now_ns - find->op.since_ns > BACKLOG_WAIT_NS_MAX) {
        backlog_refuse(broker, &find->op);
    } else if (!reject_unless_leader(broker, hosted, find)) {
        search_begin(hosted, find);
    }
}

/* Take one step of the bisection that finds the log's largest timestamp. Each step searches for a
 * record at or after a guessed time. Use the last result to choose the next guess, or return false
 * if the largest timestamp has been found. */
static bool lookup_guess_again(struct find_offset_op *find, bool is_found)
{
    int64_t found_ms = find->timestamp_ms;

    if (!is_found) {
        find->upper_ms = find->guess_ms - 1;
    } else if (find->stride_ms < INT64_MAX / GUESS_GROWTH) {
        find->stride_ms *= GUESS_GROWTH;
    }
    if (found_ms >= find->upper_ms) {
        return false;
    }
    int64_t half_ms = (find->upper_ms - found_ms - 1) / 2;
    find->guess_ms = found_ms + 1 + MIN(half_ms, find->stride_ms);
    find->searched_to.value = 0;
    return true;
}

/* Store the result of the timestamp search that has just ended in its operation. Return whether the
 * operation needs another search. */
static bool lookup_take_result(struct hosted_partition *hosted, const struct time_lookups *lookups)
{
    struct find_offset_op *find = lookups->find;
    const struct time_search *search = &lookups->search;

    /* Search again if the block of batches from the object store had no match. Also search again if
     * records were deleted from the local disk during a search of the local log, because that
     * search has skipped them (TIR-7). */
    if (lookups->block
            ? !search->is_found
            : hosted_remote_mark(hosted) && partition_record_bounds(hosted->partition).start.value >
                                                find->searched_to.value) {
        return true;
    }
    if (search->is_found || find->timestamp_ms < 0) {
        find->offset.value = search->offset;
        find->timestamp_ms = search->found_ms;
        find->epoch = lookups->block ? lookups->block_epoch : epoch_at(hosted, find->offset);
    }
    if (find->query == OFFSET_TIME_END && hosted_remote_mark(hosted)) {
        /* This query asks for an offset after which all timestamps exceed a given time. That cannot
         * be checked for records that are only in the object store, so return no offset below the
         * start of the local log. */
        find->offset = record_offset_max(find->offset, find->searched_to);
    }
    return find->query == OFFSET_MAX_TIMESTAMP && lookup_guess_again(find, search->is_found);
}

static void lookup_finish_search(struct time_lookups *lookups)
{
    struct hosted_partition *hosted = lookups->hosted;
    struct find_offset_op *find = lookups->find;
    const struct time_search *search = &lookups->search;
    bool continues = search->error.code == PYR_OK && lookup_take_result(hosted, lookups);

    if (search->error.code != PYR_OK) {
        op_fail(hosted->broker, &find->op, &search->error, hosted_leader(hosted));
    } else if (!continues) {
        complete_with_offset(hosted, find, find->offset, find->timestamp_ms);
    }
    bool is_damaged = search->error.code == PYR_ERR_CORRUPT || search->error.code == PYR_ERR_IO;
    if (is_damaged && !lookups->block &&
        search->offset < replica_status(hosted->replica).committed) {
        partition_report_damage(hosted->partition, search->offset);
    }
    io_free(hosted->broker->io, lookups->block);
    hosted_unpin(hosted);
    lookups->hosted = nullptr;
    if (continues) {
        search_begin(hosted, find);
    }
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

/* Return the offset for a @query that needs no search, such as the log start offset or the high
 * watermark. */
static struct record_offset bound_of(const struct hosted_partition *hosted, enum offset_query query)
{
    const struct record_bounds bounds = hosted_bounds(hosted);
    const struct tier_mark *mark = hosted_remote_mark(hosted);

    if (query == OFFSET_START || query == OFFSET_END) {
        return query == OFFSET_START ? bounds.start : bounds.committed;
    }
    if (query == OFFSET_LOCAL_START) {
        return record_offset_max(bounds.start, partition_record_bounds(hosted->partition).start);
    }
    bool has_uploads = mark && mark->end > mark->start;
    if (!has_uploads) {
        return (struct record_offset){-1};
    }
    return (struct record_offset){query == OFFSET_LAST_UPLOADED ? mark->end - 1 : mark->end};
}

void list_offsets_resume(struct hosted_partition *hosted, struct op *op)
{
    struct broker_shard *broker = hosted->broker;
    struct time_lookups *lookups = &broker->lookups;
    struct find_offset_op *find = (struct find_offset_op *)op;
    bool is_bound = find->query <= OFFSET_END || find->query >= OFFSET_LOCAL_START;
    enum log_start_state start = hosted_start_state(hosted);

    if ((find->needs_leader || !is_bound) && reject_unless_leader(broker, hosted, find)) {
        return;
    }
    bool must_await_start =
        start == LOG_START_ATTACHING || (start == LOG_START_UNKNOWN && find->query != OFFSET_END);
    if (must_await_start) {
        broker->remote_log->await_start(hosted, find);
    } else if (is_bound) {
        /* Report the leader epoch as unknown if the offset is in the object store. Finding the
         * epoch is not worth a request to that store. */
        find->epoch = -1;
        complete_with_offset(hosted, find, bound_of(hosted, find->query), -1);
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
           status.voters->member_count == 1 && replica_leads(hosted->replica, nullptr) &&
           hosted->broker->now_ns < op->since_ns + COMMIT_WAIT_NS;
}

void list_offsets_start(struct hosted_partition *hosted, struct op *op)
{
    struct find_offset_op *find = (struct find_offset_op *)op;
    const struct tier_mark *mark = hosted_remote_mark(hosted);
    int64_t first_guess_ms = mark ? MAX(mark->timestamp_max, 0) : 0;

    find->guess_ms = find->query == OFFSET_MAX_TIMESTAMP ? first_guess_ms : find->timestamp_ms;
    find->timestamp_ms = -1;
    find->upper_ms = INT64_MAX;
    find->stride_ms = 1;
    find->searched_to.value = 0;
    find->awaited_end = hosted->writes.acknowledged_end;
    if (!ignores_end(find) && awaits_commit(hosted, op)) {
        queue_push(&hosted->lookups.awaiting_end, op);
        hosted_wake(hosted);
    } else {
        list_offsets_resume(hosted, op);
    }
}

bool list_offsets_poll(struct hosted_partition *hosted)
{
    while (hosted->lookups.awaiting_end.first &&
           !awaits_commit(hosted, hosted->lookups.awaiting_end.first)) {
        list_offsets_resume(hosted, queue_pop(&hosted->lookups.awaiting_end));
    }
    return hosted->lookups.awaiting_end.first != nullptr;
}

void list_offsets_drop(struct hosted_partition *hosted, const struct pyr_error *error)
{
    queue_fail_all(hosted->broker, &hosted->lookups.awaiting_end, status_of(error->code),
                   error->message, (struct node_id){0});
}

void list_offsets_close(struct hosted_partition *hosted)
{
    ASSERT(!hosted->lookups.awaiting_end.first && hosted->broker->lookups.hosted != hosted);

    io_free(hosted->broker->io, hosted->lookups.time_minimums);
}

void list_offsets_halt(struct broker_shard *broker)
{
    while (broker->lookups.waiting.first) {
        backlog_refuse(broker, queue_pop(&broker->lookups.waiting));
    }
}
