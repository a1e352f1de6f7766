/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles FETCH: returns whole batches up to the high watermark. All offsets in requests and
 * responses are record offsets (partition/log/offsets.h).
 *
 * A fetch first satisfies its consistency level. `local` always passes, `leader` needs a lease or a
 * heartbeat round after the request arrived, and `quorum` queries a read quorum. Cached batches are
 * then returned immediately, and segments are read on the thread pool. If there are no records, the
 * fetch is parked until a commit or its timeout. A fetch that hits corruption waits briefly for a
 * repair from another replica.
 */
#include <inttypes.h>

#include "node/service/backlog.h"
#include "record/batch.h"

/* How long a fetch waits for a repair, and how often it retries in that time. */
#define REPAIR_WAIT_NS UINT64_C(2000000000)

enum { REPAIR_RETRIES = 20 };

/* -- Responses -- */

/* Respond with the batches of @run. They still have raw offsets and may include internal entries;
 * request_respond_batches() converts them. */
static void fetch_respond(struct hosted_partition *hosted,
                          struct request *request,
                          const struct segment_run *run)
{
    ASSERT(request->kind == WIRE_FETCH);
    ASSERT(!request->as.fetch.read);

    struct record_bounds bounds = partition_record_bounds(hosted->partition);
    struct wire_message response = {
        .kind = WIRE_FETCH_RESPONSE,
        .payload = {run->data.data, batches_export(run->data, 0, NULL)},
        .as.fetch_response = {.cleaned_to = request->as.fetch.cleaned_to,
                              .offset_start = bounds.start,
                              .offset_committed = bounds.committed,
                              .offset_end = bounds.end,
                              .offset_next = run->record_next}};
    request_respond_batches(hosted->broker, request, &response, run);
}

/* Return the newest epoch of the log that is not above @epoch, and the record offset at which it
 * ends. */
static struct wire_position epoch_end(const struct hosted_partition *hosted, int32_t epoch)
{
    struct quorum_position end = epochs_end_of(&replica_consensus(hosted->replica)->epochs, epoch);

    return (struct wire_position){.epoch = end.epoch,
                                  .end = partition_record_offset(hosted->partition, end.end)};
}

/* Return whether the consumer's position has diverged from this log, which can happen after a
 * forced reconfiguration lost records. */
static bool has_diverged(const struct hosted_partition *hosted,
                         const struct request *request,
                         struct record_bounds bounds)
{
    const struct wire_fetch *args = &request->as.fetch.args;

    if (args->epoch <= 0 || args->offset < bounds.start || MUTANT(reader_by_offset_alone)) {
        return false;
    }
    if (args->offset > bounds.committed && args->level == WIRE_LEVEL_LOCAL) {
        /* This replica may merely be behind the consumer, and its uncommitted batches may still be
         * truncated. Report divergence only if its committed data reaches a newer epoch than the
         * consumer's. */
        const struct epoch_table *epochs = &replica_consensus(hosted->replica)->epochs;
        return epochs_before(epochs, hosted->partition->offset_committed) > args->epoch;
    }
    struct wire_position end = epoch_end(hosted, args->epoch);
    return args->offset > end.end || (end.epoch != EPOCH_NONE && end.epoch != args->epoch);
}

/* Fail @request with @error, including the log's offsets in the response. */
static void fetch_fail(struct hosted_partition *hosted,
                       struct request *request,
                       const struct pyr_error *error)
{
    ASSERT(!request->as.fetch.read);

    struct record_bounds bounds = partition_record_bounds(hosted->partition);
    struct wire_message response = {
        .kind = WIRE_FETCH_RESPONSE,
        .as.fetch_response = {.error = error->code,
                              .message = {(const uint8_t *)error->message, strlen(error->message)},
                              .leader = hosted_leader(hosted),
                              .offset_start = bounds.start,
                              .offset_committed = bounds.committed,
                              .offset_end = bounds.end}};
    if (error->code == PYR_ERR_OUT_OF_RANGE && has_diverged(hosted, request, bounds)) {
        response.as.fetch_response.has_diverged = true;
        response.as.fetch_response.divergence = epoch_end(hosted, request->as.fetch.args.epoch);
    }
    request_respond(hosted->broker, request, &response);
}

static void quorum_read_finish(struct hosted_partition *hosted, struct request *request)
{
    struct replica_read *read = request->as.fetch.read;
    if (read) {
        replica_read_end(hosted->replica, read);
        io_free(hosted->broker->io, read);
        request->as.fetch.read = NULL;
    }
}

/* -- Consistency levels -- */

/* Start or advance the quorum read. Returns PYR_ERR_BUSY while responses are outstanding. */
static enum pyr_err quorum_read_poll(struct hosted_partition *hosted,
                                     struct request *request,
                                     struct pyr_error *reterr)
{
    struct io *io = hosted->broker->io;
    struct replica_read *read = request->as.fetch.read;
    if (!read) {
        read = io_alloc(io, sizeof *read, _Alignof(struct replica_read));
        enum pyr_err err =
            read ? replica_read_start(hosted->replica, read, reterr)
                 : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting a quorum read");
        if (err != PYR_OK) {
            io_free(io, read);
            return err;
        }
        request->as.fetch.read = read;
    }
    if (replica_read_step(hosted->replica, read) != QUORUM_READ_DONE) {
        return PYR_ERR_BUSY;
    }
    quorum_read_finish(hosted, request);
    return PYR_OK;
}

/* Return whether this leader has committed everything acknowledged before @request arrived. */
static bool is_newest(struct hosted_partition *hosted, const struct request *request)
{
    const struct partition *partition = hosted->partition;

    bool is_committed = partition->offset_committed >= request->as.fetch.relaxed_ack_end ||
                        partition->offset_committed == partition->offset_end;
    return is_committed && (replica_lease_holds(hosted->replica) ||
                            replica_barrier_holds(hosted->replica, request->since_ns));
}

/* Return PYR_OK if the consistency level of @request is satisfied, or PYR_ERR_BUSY to wait. */
static enum pyr_err level_check(struct hosted_partition *hosted,
                                struct request *request,
                                struct pyr_error *reterr)
{
    if (request->as.fetch.is_allowed) {
        return PYR_OK;
    }
    int32_t epoch = 0;
    switch (request->as.fetch.args.level) {
    case WIRE_LEVEL_LOCAL:
        return PYR_OK;
    case WIRE_LEVEL_LEADER:
        if (!replica_leads(hosted->replica, &epoch)) {
            return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                           hosted->partition->name);
        }
        return is_newest(hosted, request) ? PYR_OK : PYR_ERR_BUSY;
    case WIRE_LEVEL_QUORUM:
        return quorum_read_poll(hosted, request, reterr);
    default:
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid read level %u: expected 0 (local), 1 (leader) or 2 (quorum)",
                       request->as.fetch.args.level);
    }
}

/* -- Reading -- */

/* Park @request until the corruption that @read found is repaired. Return false if it has waited
 * too long. */
static bool wait_for_repair(struct hosted_partition *hosted,
                            struct request *request,
                            const struct log_read *read)
{
    uint64_t now_ns = hosted->broker->now_ns;

    if (request->as.fetch.repair_deadline_ns == 0) {
        request->as.fetch.repair_deadline_ns = now_ns + REPAIR_WAIT_NS;
    }
    if (now_ns >= request->as.fetch.repair_deadline_ns) {
        return false;
    }
    partition_report_damage(hosted->partition, read->reader.run.offset_next);
    queue_push(&hosted->fetching, request);
    hosted_wake_at(hosted, now_ns + REPAIR_WAIT_NS / REPAIR_RETRIES);
    return true;
}

static void on_segment_read(struct hosted_partition *hosted, const struct log_read *read)
{
    struct request *request = read->ctx;
    if (read->err == PYR_ERR_BUSY) { /* The segment was removed or rewritten; retry. */
        queue_push(&hosted->fetching, request);
        hosted_wake(hosted);
    } else if (read->err == PYR_OK) {
        fetch_respond(hosted, request, &read->reader.run);
    } else if (read->err != PYR_ERR_CORRUPT || !wait_for_repair(hosted, request, read)) {
        fetch_fail(hosted, request, &read->error);
    }
}

static size_t fetch_bytes_max(const struct request *request)
{
    size_t wanted = request->as.fetch.args.bytes_max;
    size_t most = FETCH_BYTES_MAX;
    return wanted < most ? wanted : most;
}

/* Respond to a fetch with the cached batches in @view, which start at the raw offset @raw (see
 * partition/log/offsets.h). Return false, without responding, if the fetch should wait until
 * bytes_min bytes are available. */
static bool fetch_cached(struct hosted_partition *hosted,
                         struct request *request,
                         const struct partition_view *view,
                         int64_t raw,
                         bool is_late)
{
    bool is_all = view->offset_next == view->offset_end;
    bool is_little = is_all && view->data.count < request->as.fetch.args.bytes_min;

    if (is_little && !is_late) {
        return false;
    }
    struct segment_run run = {.data = view->data,
                              .offset_next = view->offset_next,
                              .internal_count = raw - request->as.fetch.args.offset};
    if (run.data.count > fetch_bytes_max(request)) {
        run.offset_next = batches_limit(&run.data, fetch_bytes_max(request));
    }
    run.record_next = partition_record_offset(hosted->partition, run.offset_next);
    fetch_respond(hosted, request, &run);
    return true;
}

static void fetch_segment(struct hosted_partition *hosted,
                          struct request *request,
                          const struct partition_view *view)
{
    struct pyr_error error;
    const struct log_read read = {.ctx = request,
                                  .view = view->segment,
                                  .want = {.offset = request->as.fetch.args.offset,
                                           .is_record_offset = true,
                                           .offset_end = view->offset_end,
                                           .bytes_max = fetch_bytes_max(request)}};

    if (hosted_read(hosted, &read, on_segment_read, &error) != PYR_OK) {
        fetch_fail(hosted, request, &error);
    }
}

/* Locate the data at the requested offset, in the cache or a segment. *@ret_raw is the raw offset
 * of the view. Returns PYR_ERR_BUSY until the request's consistency level is satisfied. */
static enum pyr_err fetch_view(struct hosted_partition *hosted,
                               struct request *request,
                               struct partition_view *ret_view,
                               int64_t *ret_raw,
                               struct pyr_error *reterr)
{
    struct partition *partition = hosted->partition;
    enum pyr_err err = level_check(hosted, request, reterr);

    if (err != PYR_OK) {
        return err;
    }
    int64_t offset = request->as.fetch.args.offset;
    struct record_bounds bounds = partition_record_bounds(partition);
    if (has_diverged(hosted, request, bounds)) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log diverged: records read before offset %" PRId64
                       " were lost with their disks and have been replaced by other records",
                       offset);
    }
    if (!request->as.fetch.is_allowed) {
        request->as.fetch.is_allowed = true;
        request->deadline_ns = request_until_ns(request, request->as.fetch.args.wait_ms);
    }
    if (offset < bounds.start || offset > bounds.end) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "offset %" PRId64 " is out of range: log '%s' starts at %" PRId64
                       ", and its high watermark is %" PRId64,
                       offset, partition->name, bounds.start, bounds.committed);
    }
    /* A consumer whose offset is past the high watermark may have read from a replica that is ahead
     * of this one. Let the fetch wait as if it were at the end of the log, because an error would
     * make the consumer reset its position. */
    *ret_raw = offset < bounds.committed ? partition_raw_floor(partition, offset)
                                         : partition->offset_committed;
    /* Start from the client's value in every attempt: a read that failed has returned nothing. */
    int64_t *cleaned_to = &request->as.fetch.cleaned_to;
    *cleaned_to = request->as.fetch.args.cleaned_to;
    if (*cleaned_to <= 0 && offset == bounds.start) {
        *cleaned_to = INT64_MAX; /* A consumer at the log start cannot miss a tombstone. */
    }
    return partition_view_continue(partition, *ret_raw, NULL, cleaned_to, ret_view, reterr);
}

/* Return when @request stops waiting. A fetch at consistency level `local` needs no leader, so it
 * waits until its own deadline. */
static uint64_t fetch_deadline_ns(const struct hosted_partition *hosted,
                                  const struct request *request)
{
    return request->as.fetch.args.level == WIRE_LEVEL_LOCAL ? request->deadline_ns
                                                            : hosted_deadline_ns(hosted, request);
}

/* Respond to @request or start its segment read. Return false if it must wait. */
static bool fetch_try(struct hosted_partition *hosted, struct request *request)
{
    struct pyr_error error = {0};
    struct partition_view view = {0};
    int64_t raw = 0;

    enum pyr_err err = fetch_view(hosted, request, &view, &raw, &error);
    bool is_late = fetch_deadline_ns(hosted, request) <= hosted->broker->now_ns;
    if (err == PYR_ERR_BUSY && !is_late) {
        return false;
    }
    if (err != PYR_OK) {
        if (err == PYR_ERR_BUSY) {
            (void)err_set(&error, PYR_ERR_TIMEOUT,
                          "timed out waiting for a quorum to confirm the read");
        }
        quorum_read_finish(hosted, request);
        fetch_fail(hosted, request, &error);
        return true;
    }
    bool is_done = true;
    switch (view.kind) {
    case PARTITION_VIEW_NONE:
        is_done = is_late;
        if (is_late) {
            fetch_respond(hosted, request,
                          &(struct segment_run){.record_next = request->as.fetch.args.offset});
        }
        break;
    case PARTITION_VIEW_CACHE:
        is_done = fetch_cached(hosted, request, &view, raw, is_late);
        partition_view_release(hosted->partition, &view);
        break;
    case PARTITION_VIEW_SEGMENT:
        fetch_segment(hosted, request, &view);
        break;
    }
    return is_done;
}

/* Park @request. Return true if it needs polling because its consistency level is not yet
 * satisfied; otherwise a commit or timer wakes it. */
static bool fetch_wait(struct hosted_partition *hosted, struct request *request)
{
    ASSERT(request->deadline_ns > hosted->broker->now_ns);

    queue_push(&hosted->fetching, request);
    if (request->as.fetch.is_allowed) {
        hosted_wake_at(hosted, fetch_deadline_ns(hosted, request));
    }
    return !request->as.fetch.is_allowed;
}

void fetch_start(struct hosted_partition *hosted, struct request *request)
{
    ASSERT(request->kind == WIRE_FETCH);

    request->deadline_ns =
        request_until_ns(request, request->as.fetch.args.wait_ms) + FETCH_READ_INDEX_NS;
    request->as.fetch.relaxed_ack_end = replica_relaxed_ack_end(hosted->replica);
    if (fetch_try(hosted, request)) {
        return;
    }
    if (broker_is_overloaded(hosted->broker)) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message =
                                            "too many long-poll requests are waiting on this node"};
        quorum_read_finish(hosted, request);
        fetch_fail(hosted, request, &error);
        return;
    }
    if (fetch_wait(hosted, request)) {
        hosted_wake(hosted);
    }
}

bool fetch_poll(struct hosted_partition *hosted)
{
    bool needs_poll = false;

    struct request_queue waiting = hosted->fetching;
    hosted->fetching = (struct request_queue){0};
    while (waiting.first) {
        struct request *request = queue_pop(&waiting);
        if (!fetch_try(hosted, request)) {
            needs_poll = fetch_wait(hosted, request) || needs_poll;
        } else if (waiting.first && backlog_slice_is_over(hosted->broker)) {
            queue_prepend(&hosted->fetching, waiting);
            return true;
        }
    }
    return needs_poll;
}

void fetch_drop(struct hosted_partition *hosted, const struct pyr_error *error)
{
    while (hosted->fetching.first) {
        struct request *request = queue_pop(&hosted->fetching);
        quorum_read_finish(hosted, request);
        fetch_fail(hosted, request, error);
    }
}
