/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs OP_SHARE_FETCH. Fetches wait on their share partition. When records may be available, one
 * fetch at a time reads the log like an OP_FETCH, and only then acquires what it has read. So a
 * read that fails or is canceled holds no lock, and does not count as a delivery.
 */
#include "node/data/fetch.h"

#include <string.h>

#include "base/endian.h"
#include "node/internal.h"
#include "partition/replica/transactions.h"
#include "share/host/leader.h"

enum {
    READ_BYTES_MIN = 16 << 10,
    RECORD_BYTES_GUESS = 1 << 10, /* Assumed record size, until a record has been delivered. */
    READ_GROWTH = 4, /* A read that has found nothing to deliver is followed by a larger one. */
};

/* The result of a fetch, while it is built in the shard's buffer. */
struct selection {
    struct share_range ranges[SHARE_WINDOW_MAX];
    struct bytes pieces[2 * SHARE_WINDOW_MAX];
    uint32_t piece_count;
    size_t bytes;
};

static_assert(sizeof(struct selection) <= BROKER_ROWS_BYTES, "a selection fits into broker->rows");

/* -- Acquiring -- */

static void select_piece(struct selection *selection, struct bytes piece)
{
    struct bytes *next = selection->pieces + selection->piece_count;

    if (selection->piece_count > 0 && next[-1].data + next[-1].count == piece.data) {
        next[-1].count += piece.count;
    } else {
        *next = piece;
        selection->piece_count++;
    }
    selection->bytes += piece.count;
}

/* Offer the batches that @op has read to @acquisition, and select those with acquired records. */
static void select_batches(struct hosted_share *share,
                           const struct share_fetch_op *op,
                           struct share_acquisition *acquisition,
                           struct selection *selection)
{
    enum { HEAD = BATCH_LENGTH_POSITION };

    const struct fetch_op *fetch = &op->fetch;
    struct bytes rest = {0};

    selection->piece_count = 0;
    selection->bytes = 0;
    for (uint32_t index = 0;
         (rest.count > 0 || index < fetch->piece_count) && !acquisition->is_full;) {
        /* A piece ends after a batch, or after its base offset; see fetch_result.h. */
        rest = rest.count > 0 ? rest : fetch->pieces[index++];
        const struct bytes head = {rest.data, HEAD};
        rest = rest.count > HEAD ? bytes_after(rest, HEAD) : fetch->pieces[index++];
        const struct bytes body = {rest.data, BATCH_LENGTH_END - HEAD + get_be32(rest.data)};
        rest = bytes_after(rest, body.count);

        int64_t first = (int64_t)get_be64(head.data);
        uint32_t count = get_be32(body.data + BATCH_LAST_OFFSET_DELTA_POSITION - HEAD) + 1;
        bool has_records_to_acquire =
            get_be32(body.data + BATCH_RECORD_COUNT_POSITION - HEAD) > 0 &&
            !(get_be16(body.data + BATCH_ATTRIBUTES_POSITION - HEAD) & BATCH_ATTRIBUTE_CONTROL);
        if (has_records_to_acquire && share_acquisition_add(acquisition, first, first + count)) {
            select_piece(selection, head);
            select_piece(selection, body);
            share->batch_bytes = (uint32_t)(HEAD + body.count);
            share->record_bytes = (share->batch_bytes / count) + 1;
        }
    }
    (void)share_acquisition_add(acquisition, fetch->offset_next.value, fetch->offset_next.value);
}

static const void *copy_result(struct op *op, const void *data, size_t bytes)
{
    void *copy = bytes > 0 ? region_alloc(&op->results, bytes, 1) : nullptr;

    return copy ? memcpy(copy, data, bytes) : nullptr;
}

/* Acquire what is still available of the records that @op has read. */
static enum status acquire(struct hosted_share *share, struct share_fetch_op *op)
{
    struct broker_shard *broker = share->hosted->broker;
    struct fetch_op *fetch = &op->fetch;
    struct selection *selection = (void *)broker->rows;
    struct share_acquisition acquisition = {.caller = {op->owner, io_now_mono_ns(broker->io)},
                                            .records_max = atomic_load(op->records_left),
                                            .is_exact = op->is_exact,
                                            .ranges = selection->ranges};

    ASSERT(share->is_loaded); /* SHR-3 */
    ASSERT(op->acquired_count == 0);

    share_acquisition_begin(&acquisition, &share->state, fetch->offset.value);
    select_batches(share, op, &acquisition, selection);
    op->acquired = copy_result(&fetch->op, selection->ranges,
                               acquisition.range_count * sizeof *selection->ranges);
    fetch->pieces = copy_result(&fetch->op, selection->pieces,
                                selection->piece_count * sizeof *selection->pieces);
    /* Another shard may have used the request's limit meanwhile. */
    int32_t count = (int32_t)acquisition.record_count;
    bool fits = atomic_fetch_sub(op->records_left, count) >= count || !op->is_exact;
    if (!share_acquisition_end(&acquisition, fits && !fetch->op.results.has_failed)) {
        atomic_fetch_add(op->records_left, count);
        return fits ? STATUS_NO_MEMORY : STATUS_OK;
    }
    op->acquired_count = acquisition.range_count;
    fetch->piece_count = selection->piece_count;
    fetch->bytes = selection->bytes;
    return STATUS_OK;
}

/* Keep only the acquired part of the @read_bytes that @op has read. */
static void settle_read(struct broker_shard *broker, struct share_fetch_op *op, size_t read_bytes)
{
    struct fetch_op *fetch = &op->fetch;

    if (op->acquired_count == 0 && fetch->result) {
        fetch_result_free(broker, fetch->result);
        fetch->result = nullptr;
        fetch->piece_count = 0;
        fetch->bytes = 0;
    }
    if (fetch->budget) {
        atomic_fetch_add(&fetch->budget->bytes_left, (int64_t)(read_bytes - fetch->bytes));
    }
}

/* Return the share partition for which @op reads, or NULL if that has ended meanwhile. */
static struct hosted_share *find_reader(const struct hosted_partition *hosted,
                                        const struct share_fetch_op *op)
{
    struct hosted_share *share = share_host_lookup(hosted, op->group);

    return share && share->reading == op ? share : nullptr;
}

/* Continue the OP_SHARE_FETCH @fetch, whose read of the log has ended with @status. */
static void share_fetch_on_read(struct hosted_partition *hosted,
                                struct fetch_op *fetch,
                                enum status status)
{
    struct share_fetch_op *op = (struct share_fetch_op *)fetch;
    struct hosted_share *share = find_reader(hosted, op);
    size_t read_bytes = fetch->bytes;
    /* A larger read does not help if the first batch exceeds the client's own limits. */
    bool may_retry =
        fetch->offset_next.value > fetch->offset.value ||
        (fetch->bytes_granted == fetch->bytes_max && fetch->bytes_max < op->bytes_limit);

    if (share) {
        share->reading = nullptr;
        share_host_wake(share);
    }
    if (!share || !task_is_in_scope(&share->task)) {
        status = STATUS_NOT_LEADER;
        fetch->op.leader = hosted_leader(hosted);
    } else if (status == STATUS_OFFSET_OUT_OF_RANGE) { /* Retention has overtaken the read. */
        status = STATUS_OK;
        fetch->op.message = nullptr;
    } else if (status == STATUS_OK && !fetch->op.is_canceled && share->is_loaded &&
               fetch->offset.value <= share->state.end) {
        status = acquire(share, op);
    }
    settle_read(hosted->broker, op, read_bytes);
    if (!share || status != STATUS_OK || op->acquired_count > 0 || fetch->op.is_canceled ||
        !may_retry) {
        op_complete(hosted->broker, &fetch->op, status);
        return;
    }
    share->batch_bytes = fetch->bytes_max * READ_GROWTH;
    queue_push_front(&share->fetches, &fetch->op);
}

/* -- Waiting -- */

static bool reads_committed(const struct hosted_share *share)
{
    return share->config.reads_committed && !MUTANT(share_aborted_delivered); /* SHR-5 */
}

/* Return whether a read could find records to deliver. */
static bool has_records_to_acquire(struct hosted_share *share)
{
    const struct record_bounds bounds = hosted_bounds(share->hosted);

    if (!share->is_loaded) {
        return false;
    }
    share_partition_trim(&share->state, bounds.start.value);
    struct record_offset end = bounds.committed;
    if (reads_committed(share)) {
        end = replica_reported_stable_offset(share->hosted->replica);
    }
    return share->state.available < end.value && !share_partition_is_full(&share->state);
}

/* Return whether the state of @share has been confirmed since the session of @op joined. */
static bool is_confirmed_for(const struct hosted_share *share, const struct share_fetch_op *op)
{
    return op->joined_ns <= share->confirmed_ns || MUTANT(share_reset_unnoticed);
}

/* Read about as much as @op can acquire. This may call share_fetch_on_read() at once. */
static void start_read(struct hosted_share *share, struct share_fetch_op *op, int64_t records_left)
{
    const struct share_partition *state = &share->state;
    struct fetch_op *fetch = &op->fetch;
    int64_t window_end = MAX(state->start + state->rules.locks_max, state->end);
    int64_t record_bytes = share->record_bytes > 0 ? share->record_bytes : RECORD_BYTES_GUESS;
    int64_t bytes = (MIN(records_left, window_end - state->available) * record_bytes) +
                    MAX(share->batch_bytes, READ_BYTES_MIN);

    ASSERT(share->is_loaded && !share->reading);
    ASSERT(is_confirmed_for(share, op)); /* SHR-6 */

    fetch->offset.value = state->available;
    fetch->level = READ_LEADER; /* A deposed leader must not deliver what its successor finished. */
    fetch->isolation = reads_committed(share) ? ISOLATION_FILTERED : ISOLATION_UNCOMMITTED;
    fetch->bytes_max = (uint32_t)MIN(bytes, op->bytes_limit);
    fetch->bytes_granted = 0;
    fetch->cleaned_to = INT64_MAX;
    fetch->check.is_allowed = false;
    share->reading = op;
    fetch->on_read = share_fetch_on_read;
    queue_remove(&fetch->op);
    fetch_start(share->hosted, &fetch->op);
}

/* Start the read of the waiting @op, or complete it if its time is up. Return whether it must be
 * tried again soon. */
static bool serve_share_fetch(struct hosted_share *share, struct share_fetch_op *op, bool may_read)
{
    struct broker_shard *broker = share->hosted->broker;
    struct op *base = &op->fetch.op;
    int32_t records_left = atomic_load(op->records_left);
    bool is_confirmed = is_confirmed_for(share, op);
    bool is_ready = is_confirmed && has_records_to_acquire(share); /* SHR-6 */
    bool has_memory = fetch_memory_available(broker, base) > 0;
    /* A fetch for which there are records waits for its turn, even after its timeout, unless
     * the current read waits for the object store. */
    bool is_queued = is_ready && has_memory && !(share->reading && share->reading->fetch.is_remote);
    uint64_t deadline_ns = op_timeout_ns(base) + (is_queued ? FETCH_READ_INDEX_NS : 0);

    if (base->is_canceled || records_left <= 0 || deadline_ns <= broker->now_ns) {
        queue_remove(base);
        op_complete(broker, base, STATUS_OK);
        return false;
    }
    if (is_ready && has_memory && may_read && !share->reading) {
        start_read(share, op, records_left);
        return false;
    }
    trace_enter(&base->timer, TRACE_WAIT, broker->now_ns);
    share_host_wake_at(share, deadline_ns);
    broker->fetch_memory.has_waiting |= is_ready && !has_memory;
    return is_ready && !share->reading;
}

bool share_fetch_poll(struct hosted_share *share)
{
    bool needs_poll = false;

    for (struct op *op = share->fetches.first, *next = nullptr; op; op = next) {
        bool is_first = !next;
        bool may_read = is_first || (has_records_to_acquire(share) &&
                                     !backlog_slice_is_over(share->hosted->broker));
        next = op->next;
        needs_poll |= serve_share_fetch(share, (struct share_fetch_op *)op, may_read);
    }
    return needs_poll;
}

void share_fetch_start(struct hosted_partition *hosted, struct op *op)
{
    struct share_fetch_op *fetch = (struct share_fetch_op *)op;
    struct hosted_share *share = share_host_get(hosted, op, fetch->group);
    uint64_t now_ns = hosted->broker->now_ns;

    if (!share) {
        return;
    }
    fetch->bytes_limit = (uint32_t)MIN(fetch->fetch.bytes_max, FETCH_BYTES_MAX);
    /* A session can outlast its membership, so even old sessions check the state epoch at times. */
    bool is_due = !share->is_loaded || now_ns > share->confirmed_ns + SHARE_CHECK_NS;
    share->wanted_ns = MAX(share->wanted_ns, is_due && share->task.request_count == 0 ? now_ns : 0);
    share->wanted_ns = MAX(share->wanted_ns, fetch->joined_ns);
    queue_push(&share->fetches, op);
    (void)serve_share_fetch(share, fetch,
                            share->fetches.first == op); /* The next poll retries it anyway. */
}

void share_fetch_cancel(struct hosted_partition *hosted, struct op *op)
{
    struct hosted_share *share = share_host_lookup(hosted, ((struct share_fetch_op *)op)->group);

    if (share) {
        share_host_wake(share);
    }
    hosted_wake(hosted); /* The fetch may be reading the log. */
    hosted->broker->service.needs_step = true;
}
