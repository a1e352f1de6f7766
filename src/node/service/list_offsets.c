/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles FIND_OFFSET: looks up the log start offset, the high watermark, or an offset by
 * timestamp.
 *
 * Any replica reports its own start offset and high watermark. Only the leader looks up a
 * timestamp, because a follower may not have the record yet. The search reads and decompresses
 * batches on the job pool.
 */
#include "kv/time_search.h"
#include "node/internal.h"

enum { FIND_START = 0, FIND_END = 1, FIND_TIME = 2 };

/* A lookup by timestamp in progress. */
struct time_lookup {
    struct io_job job;
    struct hosted_partition *hosted;
    struct request *request;
    struct time_search search;
};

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

static void lookup_scan(struct io_job *job)
{
    struct time_lookup *lookup = job->ctx;

    time_search_scan(&lookup->search);
}

/* Start the next scan, or respond if the search is over. */
static void lookup_continue(struct io_job *job)
{
    struct time_lookup *lookup = job->ctx;
    struct hosted_partition *hosted = lookup->hosted;
    struct time_search *search = &lookup->search;

    if (time_search_next(search)) {
        *job = (struct io_job){.run = lookup_scan, .done = lookup_continue, .ctx = lookup};
        io_job_start(hosted->broker->loop, job);
        return;
    }
    if (search->error.code == PYR_OK) {
        respond_with_offset(hosted, lookup->request, search->offset, search->found_ms);
    } else {
        request_fail(hosted->broker, lookup->request, &search->error, hosted_leader(hosted));
    }
    hosted->pending_reads--;
    io_free(hosted->broker->io, lookup);
}

static enum pyr_err lookup_start(struct hosted_partition *hosted,
                                 struct request *request,
                                 struct pyr_error *reterr)
{
    struct io *io = hosted->broker->io;
    const struct consensus *consensus = replica_consensus(hosted->replica);
    int32_t epoch = 0;

    if (!replica_leads(hosted->replica, &epoch) || hosted_is_unconfirmed(hosted)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                       hosted->partition->name);
    }
    /* Until then, the high watermark may be below records that the previous leader committed. */
    if (hosted->partition->offset_committed <= consensus->epoch_start_offset) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': the new leader has not committed its first batch yet; retry",
                       hosted->partition->name);
    }
    struct time_lookup *lookup = io_alloc(io, sizeof *lookup, _Alignof(struct time_lookup));
    if (!lookup) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory searching log '%s'",
                       hosted->partition->name);
    }
    *lookup = (struct time_lookup){.job.ctx = lookup, .hosted = hosted, .request = request};
    time_search_begin(&lookup->search, io, hosted->partition, request->as.find.timestamp_ms);
    hosted->pending_reads++;
    lookup_continue(&lookup->job);
    return PYR_OK;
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
        if (lookup_start(hosted, request, &error) != PYR_OK) {
            request_fail(hosted->broker, request, &error, hosted_leader(hosted));
        }
        return;
    default:
        (void)err_set(&error, PYR_ERR_INVALID,
                      "invalid offset selector %u: expected 0 (start), 1 (end) or 2 (time)",
                      request->as.find.at);
        request_fail(hosted->broker, request, &error, (struct node_id){0});
    }
}
