/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles FIND_OFFSET: looks up the log start offset, the high watermark, or an offset by
 * timestamp.
 *
 * Any replica reports its own start offset and high watermark. Only the leader looks up a
 * timestamp, because a follower may not have the record yet.
 *
 * The search for a timestamp reads and decompresses batches on the job pool, and can take far more
 * time and memory than the request's size suggests. A shard therefore runs one search at a time.
 */
#include "node/service/backlog.h"

enum { FIND_START = 0, FIND_END = 1, FIND_TIME = 2 };

static void respond_with_offset(struct hosted_partition *hosted,
                                struct request *request,
                                int64_t offset,
                                int64_t timestamp_ms)
{
    struct wire_message response = {
        .kind = WIRE_FIND_OFFSET_RESPONSE,
        .as.find_offset_response = {.offset = offset, .timestamp_ms = timestamp_ms}};
    request_respond(hosted->broker, request, &response);
}

/* Return PYR_OK if @hosted, which is NULL if the replica was closed, can look up a timestamp. */
static enum pyr_err check_can_search(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    int32_t epoch = 0;

    if (!hosted || !replica_leads(hosted->replica, &epoch) || hosted_is_unconfirmed(hosted)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "only the leader of a log can look up a timestamp");
    }
    /* A new leader's high watermark may be below records that its predecessor committed. */
    if (hosted->partition->offset_committed <=
        replica_consensus(hosted->replica)->epoch_start_offset) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': the new leader has not committed its first batch yet; retry",
                       hosted->partition->name);
    }
    return PYR_OK;
}

/* Begin the search for @request, or fail the request. */
static void lookup_begin(struct broker_shard *broker, struct request *request)
{
    struct time_lookups *lookups = &broker->lookups;
    struct hosted_partition *hosted = hosted_find(broker, &request->as.find.log);
    struct pyr_error error;

    if (broker->now_ns - request->since_ns > BACKLOG_WAIT_NS_MAX) {
        backlog_refuse(broker, request);
    } else if (check_can_search(hosted, &error) != PYR_OK) {
        request_fail(broker, request, &error, hosted ? hosted_leader(hosted) : (struct node_id){0});
    } else {
        lookups->hosted = hosted;
        lookups->request = request;
        hosted->pending_reads++;
        time_search_begin(&lookups->search, broker->io, hosted->partition,
                          request->as.find.timestamp_ms);
    }
}

static void lookup_finish(struct time_lookups *lookups)
{
    struct hosted_partition *hosted = lookups->hosted;
    const struct time_search *search = &lookups->search;

    if (search->error.code == PYR_OK) {
        respond_with_offset(hosted, lookups->request, search->offset, search->found_ms);
    } else {
        request_fail(hosted->broker, lookups->request, &search->error, hosted_leader(hosted));
    }
    if (search->error.code == PYR_ERR_CORRUPT &&
        search->offset < hosted->partition->offset_committed) {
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
            lookup_begin(broker, queue_pop(&lookups->waiting));
        } else if (time_search_next(&lookups->search)) {
            *job = (struct io_job){.run = lookup_scan, .done = lookups_continue, .ctx = broker};
            io_job_start(broker->loop, job);
            return;
        } else {
            lookup_finish(lookups);
        }
    }
}

static void lookup_enqueue(struct broker_shard *broker, struct request *request)
{
    struct time_lookups *lookups = &broker->lookups;

    if (lookups->hosted && broker_is_overloaded(broker)) {
        backlog_refuse(broker, request);
        return;
    }
    queue_push(&lookups->waiting, request);
    if (!lookups->hosted) {
        lookups->job.ctx = broker;
        lookups_continue(&lookups->job);
    }
}

void list_offsets_start(struct hosted_partition *hosted, struct request *request)
{
    ASSERT(request->kind == WIRE_FIND_OFFSET);

    struct pyr_error error;
    switch (request->as.find.at) {
    case FIND_START:
        respond_with_offset(hosted, request, hosted->partition->record_start, -1);
        return;
    case FIND_END:
        respond_with_offset(hosted, request, partition_record_bounds(hosted->partition).committed,
                            -1);
        return;
    case FIND_TIME:
        lookup_enqueue(hosted->broker, request);
        return;
    default:
        (void)err_set(&error, PYR_ERR_INVALID,
                      "invalid offset selector %u: expected 0 (start), 1 (end) or 2 (time)",
                      request->as.find.at);
        request_fail(hosted->broker, request, &error, (struct node_id){0});
    }
}
