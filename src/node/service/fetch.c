/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles FETCH: returns whole batches up to the high watermark.
 *
 * A fetch first satisfies its consistency level. `local` always passes, `leader` needs a lease or a
 * heartbeat round after the request arrived, and `quorum` queries a read quorum. Cached batches are
 * then returned immediately, and segments are read on the thread pool. If there are no records, the
 * fetch is parked until a commit or its timeout. A fetch that hits corruption waits briefly for a
 * repair from another replica.
 */
#include <inttypes.h>

#include "node/internal.h"
#include "record/batch.h"

/* How long a fetch waits for a repair, and how often it retries in that time. */
#define MENDED_NS UINT64_C(2000000000)

enum { MENDED_LOOKS = 20 };

/* -- Responses -- */

static void fetch_answer(struct resident *resident, struct request *request, struct bytes batches)
{
    ASSERT(request->kind == WIRE_FETCH);
    ASSERT(!request->as.fetch.read);

    const struct partition *partition = resident->partition;
    struct wire_message answer = {
        .kind = WIRE_FETCH_ANSWER,
        .payload = batches,
        .as.fetch_answer = {.offset_start = partition->offset_start,
                            .offset_committed = partition->offset_committed,
                            .offset_end = partition->offset_end}};
    request_answer(resident->station, request, &answer);
}

/* Return whether the consumer's position has diverged from this log, which can happen after a
 * forced reconfiguration lost records. */
static bool is_parted(const struct resident *resident, const struct request *request)
{
    const struct wire_fetch *asked = &request->as.fetch.asked;
    int64_t committed = resident->partition->offset_committed;
    ASSERT(request->kind == WIRE_FETCH);

    if (asked->epoch <= 0 || asked->offset < resident->partition->offset_start ||
        MUTANT(reader_by_offset_alone)) {
        return false;
    }
    const struct epoch_table *epochs = &member_replica(resident->member)->epochs;
    if (asked->offset > committed) {
        /* At the leader and quorum levels, this replica has everything that any consumer can have
         * read. */
        return asked->level != WIRE_LEVEL_LOCAL || epochs_before(epochs, committed) > asked->epoch;
    }
    int32_t epoch = epochs_before(epochs, asked->offset);
    return epoch != EPOCH_NONE && epoch != asked->epoch;
}

/* Fail @request with @error, including the log's offsets in the response. */
static void fetch_refuse(struct resident *resident,
                         struct request *request,
                         const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);
    ASSERT(!request->as.fetch.read);

    const struct partition *partition = resident->partition;
    struct wire_message answer = {
        .kind = WIRE_FETCH_ANSWER,
        .as.fetch_answer = {.error = error->code,
                            .message = {(const uint8_t *)error->message, strlen(error->message)},
                            .leader = resident_leader(resident),
                            .offset_start = partition->offset_start,
                            .offset_committed = partition->offset_committed,
                            .offset_end = partition->offset_end}};
    if (error->code == PYR_ERR_OUT_OF_RANGE && is_parted(resident, request)) {
        struct quorum_position fork =
            epochs_end_of(&member_replica(resident->member)->epochs, request->as.fetch.asked.epoch);
        answer.as.fetch_answer.is_parted = true;
        answer.as.fetch_answer.fork = (struct wire_position){.epoch = fork.epoch, .end = fork.end};
    }
    request_answer(resident->station, request, &answer);
}

static void question_end(struct resident *resident, struct request *request)
{
    ASSERT(request->kind == WIRE_FETCH);

    struct member_read *read = request->as.fetch.read;
    if (read) {
        member_read_end(resident->member, read);
        io_free(resident->station->io, read);
        request->as.fetch.read = NULL;
    }
}

/* -- Consistency levels -- */

/* Start or advance the quorum read. Returns PYR_ERR_BUSY while responses are outstanding. */
static enum pyr_err question_ask(struct resident *resident,
                                 struct request *request,
                                 struct pyr_error *reterr)
{
    ASSERT(request->as.fetch.asked.level == WIRE_LEVEL_QUORUM);

    struct io *io = resident->station->io;
    struct member_read *read = request->as.fetch.read;
    if (!read) {
        read = io_alloc(io, sizeof *read, _Alignof(struct member_read));
        enum pyr_err err =
            read ? member_read_begin(resident->member, read, reterr)
                 : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory starting a quorum read");
        if (err != PYR_OK) {
            io_free(io, read);
            return err;
        }
        request->as.fetch.read = read;
    }
    if (member_read_step(resident->member, read) != READS_DONE) {
        return PYR_ERR_BUSY;
    }
    question_end(resident, request);
    return PYR_OK;
}

/* Return whether this leader has committed everything acknowledged before @request arrived. */
static bool is_newest(struct resident *resident, const struct request *request)
{
    const struct partition *partition = resident->partition;
    ASSERT(request->as.fetch.asked.level == WIRE_LEVEL_LEADER);

    bool is_committed = partition->offset_committed >= request->as.fetch.held_end ||
                        partition->offset_committed == partition->offset_end;
    return is_committed && (member_lease_holds(resident->member) ||
                            member_barrier_holds(resident->member, request->since_ns));
}

/* Return PYR_OK if the consistency level of @request is satisfied, or PYR_ERR_BUSY to wait. */
static enum pyr_err level_check(struct resident *resident,
                                struct request *request,
                                struct pyr_error *reterr)
{
    ASSERT(request->kind == WIRE_FETCH);

    if (request->as.fetch.is_allowed) {
        return PYR_OK;
    }
    int32_t epoch = 0;
    switch (request->as.fetch.asked.level) {
    case WIRE_LEVEL_LOCAL:
        return PYR_OK;
    case WIRE_LEVEL_LEADER:
        if (!member_leads(resident->member, &epoch)) {
            return err_set(reterr, PYR_ERR_NOT_LEADER, "this node is not the leader of log '%s'",
                           resident->partition->name);
        }
        return is_newest(resident, request) ? PYR_OK : PYR_ERR_BUSY;
    case WIRE_LEVEL_QUORUM:
        return question_ask(resident, request, reterr);
    default:
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid read level %u: expected 0 (local), 1 (leader) or 2 (quorum)",
                       request->as.fetch.asked.level);
    }
}

/* -- Reading -- */

/* Park @request until the corrupt range is repaired. Return false if it has waited too long. */
static bool fetch_mended(struct resident *resident, struct request *request)
{
    uint64_t now_ns = resident->station->now_ns;
    ASSERT(request->kind == WIRE_FETCH);

    if (request->as.fetch.mended_ns == 0) {
        request->as.fetch.mended_ns = now_ns + MENDED_NS;
    }
    if (now_ns >= request->as.fetch.mended_ns) {
        return false;
    }
    partition_damaged(resident->partition, request->as.fetch.asked.offset);
    queue_push(&resident->fetching, request);
    resident_rest(resident, now_ns + MENDED_NS / MENDED_LOOKS);
    return true;
}

static void fetch_read(struct resident *resident, const struct log_read *read)
{
    ASSERT(read->ctx);
    ASSERT(!read->is_search);

    struct request *request = read->ctx;
    if (read->err == PYR_ERR_BUSY) { /* The segment was removed or rewritten; retry. */
        queue_push(&resident->fetching, request);
        resident_wake(resident);
    } else if (read->err == PYR_OK) {
        fetch_answer(resident, request, read->reader.run.data);
    } else if (read->err != PYR_ERR_CORRUPT || !fetch_mended(resident, request)) {
        fetch_refuse(resident, request, &read->error);
    }
}

static size_t fetch_bytes_max(const struct request *request)
{
    ASSERT(request->kind == WIRE_FETCH);

    size_t wanted = request->as.fetch.asked.bytes_max;
    size_t most = FETCH_BYTES_MAX;
    return wanted < most ? wanted : most;
}

/* Respond from the cached @view. Return false to wait for bytes_min. */
static bool fetch_cached(struct resident *resident,
                         struct request *request,
                         const struct partition_view *view,
                         bool is_late)
{
    bool is_all = view->offset_next == view->offset_end;
    bool is_little = is_all && view->data.count < request->as.fetch.asked.bytes_min;
    ASSERT(view->kind == PARTITION_VIEW_CACHE);

    if (is_little && !is_late) {
        return false;
    }
    struct bytes batches = view->data;
    if (batches.count > fetch_bytes_max(request)) {
        (void)batches_limit(&batches, fetch_bytes_max(request));
    }
    fetch_answer(resident, request, batches);
    return true;
}

static void fetch_segment(struct resident *resident,
                          struct request *request,
                          const struct partition_view *view)
{
    struct pyr_error error;
    const struct log_read read = {.ctx = request,
                                  .view = view->segment,
                                  .want = {.offset = request->as.fetch.asked.offset,
                                           .offset_end = view->offset_end,
                                           .bytes_max = fetch_bytes_max(request)}};
    ASSERT(view->kind == PARTITION_VIEW_SEGMENT);

    if (resident_read(resident, &read, fetch_read, &error) != PYR_OK) {
        fetch_refuse(resident, request, &error);
    }
}

/* Get a view at the requested offset. Returns PYR_ERR_BUSY until the consistency level is
 * satisfied. */
static enum pyr_err fetch_view(struct resident *resident,
                               struct request *request,
                               struct partition_view *ret_view,
                               struct pyr_error *reterr)
{
    struct cache_place place = {0};
    enum pyr_err err = level_check(resident, request, reterr);
    ASSERT(request->kind == WIRE_FETCH);

    if (err != PYR_OK) {
        return err;
    }
    if (is_parted(resident, request)) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log diverged: records read before offset %" PRId64
                       " were lost with their disks and have been replaced by other records",
                       request->as.fetch.asked.offset);
    }
    if (!request->as.fetch.is_allowed) {
        request->as.fetch.is_allowed = true;
        request->deadline_ns = request_until_ns(request, request->as.fetch.asked.wait_ms);
    }
    return partition_view_take(resident->partition, request->as.fetch.asked.offset, &place,
                               ret_view, reterr);
}

/* Respond to @request or start its segment read. Return false if it must wait. */
static bool fetch_try(struct resident *resident, struct request *request)
{
    struct pyr_error error = {0};
    struct partition_view view = {0};

    enum pyr_err err = fetch_view(resident, request, &view, &error);
    bool is_late = request->deadline_ns <= resident->station->now_ns;
    if (err == PYR_ERR_BUSY && !is_late) {
        return false;
    }
    if (err != PYR_OK) {
        if (err == PYR_ERR_BUSY) {
            (void)err_set(&error, PYR_ERR_TIMEOUT,
                          "timed out waiting for a quorum to confirm the read");
        }
        question_end(resident, request);
        fetch_refuse(resident, request, &error);
        return true;
    }
    bool is_done = true;
    switch (view.kind) {
    case PARTITION_VIEW_NONE:
        is_done = is_late;
        if (is_late) {
            fetch_answer(resident, request, (struct bytes){0});
        }
        break;
    case PARTITION_VIEW_CACHE:
        is_done = fetch_cached(resident, request, &view, is_late);
        partition_view_release(resident->partition, &view);
        break;
    case PARTITION_VIEW_SEGMENT:
        fetch_segment(resident, request, &view);
        break;
    }
    return is_done;
}

/* Park @request. Return true if it needs polling because its consistency level is not yet
 * satisfied; otherwise a commit or timer wakes it. */
static bool fetch_wait(struct resident *resident, struct request *request)
{
    ASSERT(request->deadline_ns > resident->station->now_ns);

    queue_push(&resident->fetching, request);
    if (request->as.fetch.is_allowed) {
        resident_rest(resident, request->deadline_ns);
    }
    return !request->as.fetch.is_allowed;
}

void fetch_begin(struct resident *resident, struct request *request)
{
    ASSERT(request->kind == WIRE_FETCH);

    request->deadline_ns =
        request_until_ns(request, request->as.fetch.asked.wait_ms) + FETCH_LEVEL_NS;
    request->as.fetch.held_end = member_held_end(resident->member);
    if (fetch_try(resident, request)) {
        return;
    }
    if (station_is_crowded(resident->station)) {
        const struct pyr_error error = {.code = PYR_ERR_BUSY,
                                        .message =
                                            "too many long-poll requests are waiting on this node"};
        question_end(resident, request);
        fetch_refuse(resident, request, &error);
        return;
    }
    if (fetch_wait(resident, request)) {
        resident_wake(resident);
    }
}

bool fetch_look(struct resident *resident)
{
    bool is_asking = false;
    ASSERT(resident->member);

    struct request_queue waiting = resident->fetching;
    resident->fetching = (struct request_queue){0};
    while (waiting.first) {
        struct request *request = queue_pop(&waiting);
        if (!fetch_try(resident, request)) {
            is_asking = fetch_wait(resident, request) || is_asking;
        }
    }
    return is_asking;
}

void fetch_drop(struct resident *resident, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);

    while (resident->fetching.first) {
        struct request *request = queue_pop(&resident->fetching);
        question_end(resident, request);
        fetch_refuse(resident, request, error);
    }
}
