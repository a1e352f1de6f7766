/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/call.h"

#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/time_units.h"
#include "config/config_limits.h"
#include "node/service/admin_ops.h"
#include "node/service/client_memory.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/session.h"
#include "protocol/protocol_limits.h"

enum {
    FORMAT_BYTES_MAX = 1024,
    METADATA_POLL_MS = 2,
    /* One Kafka request may split into many internal operations; at most this many run at once.
     * Otherwise a single request could reach REQUESTS_MAX, at which its shard slows down
     * all clients. Operations that may have a very large result have a lower limit. */
    WINDOW_OPS = 1024,
    WINDOW_LARGE_OPS = 16,
    /* How long an operation without a timeout may wait for its turn. */
    QUEUED_MS_DEFAULT = 20000,
};

/* How long kafka_run_large waits for memory. After that, the call tries to do with the reserve, so
 * that an operator can look at a node that is full. */
enum { MEMORY_WAIT_MS = 500 };

/* An operation that a call has submitted. */
struct call_op {
    struct call_op *next;
    struct call_state *state;
    struct op *op;
    kafka_op_fn *on_done;
    void *ctx;
    struct call_op *next_queued;
    uint64_t deadline_ns; /* When the operation times out if it is still queued. */
};

/* -- Running the handler's code -- */

/* Run the callback of the completed operation @done or, if @done is NULL, the request handler's
 * next function. If an allocation fails in there, it longjmps back here and the request is aborted
 * (decision 0031). */
static void run(struct call_state *state, const struct call_op *done)
{
    jmp_buf on_no_memory;
    jmp_buf *outer = state->on_no_memory; /* Not NULL only inside kafka_run_large. */
    const uint64_t start_ns = state->is_timed && !outer ? io_now_mono_ns(state->region.io) : 0;
    state->on_no_memory = &on_no_memory;
    if (setjmp(on_no_memory) != 0) {
        kafka_disconnect(
            &state->call,
            "the request needs more memory than is free for its user, or than one request may use; "
            "request fewer items at a time, or raise limits.memory");
        call_abort(state);
    } else if (done) {
        done->on_done(&state->call, done->op, done->ctx);
    } else {
        kafka_step_fn *step = state->step;
        state->step = nullptr;
        call_charge(state);
        step(&state->call);
    }
    state->on_no_memory = outer;
    if (start_ns > 0) {
        uint64_t spent_ns = io_now_mono_ns(state->region.io) - start_ns;
        session_charge(state->call.session, QUOTA_REQUEST_NS, MIN(spent_ns, (uint64_t)NS_PER_S));
    }
}

void call_run_steps(struct call_state *state)
{
    while (state->step && state->pending_count == 0 && !state->sleep.is_started) {
        run(state, nullptr);
    }
    state->has_waited = true;
    /* Until now, the completed operations have waited for the rest of the request. That is not
     * their own slowness: the rest may be a long poll. */
    uint64_t end_ns = call_is_finished(state) ? io_now_mono_ns(state->region.io) : 0;
    for (struct call_op *entry = state->ops; end_ns > 0 && entry; entry = entry->next) {
        if (entry->op->timer.stage == TRACE_RESPONSE) {
            entry->op->timer.stage = TRACE_WAIT;
            trace_enter(&entry->op->timer, TRACE_RESPONSE, end_ns);
        }
    }
}

void call_notify(struct call_state *state, kafka_op_fn *callback, void *ctx)
{
    run(state, &(struct call_op){.on_done = callback, .ctx = ctx});
    call_run_steps(state);
}

bool call_is_finished(const struct call_state *state)
{
    return !state->step && state->pending_count == 0;
}

void call_interrupt(struct call_state *state)
{
    state->call.is_interrupted = true;
    kafka_cancel_ops(&state->call);
    call_run_steps(state);
}

void call_abort(struct call_state *state)
{
    state->is_aborted = true;
    state->step = nullptr;
    state->queued = nullptr;
    kafka_cancel_ops(&state->call);
}

void call_release(struct call_state *state)
{
    ASSERT(call_is_finished(state));

    for (struct call_op *entry = state->ops; entry; entry = entry->next) {
        service_release(entry->op);
    }
    region_clear(&state->region);
    state->results_bytes = 0;
    call_charge(state);
}

/* -- Memory -- */

/* Charge the connection for what the call @state holds now. */
static void charge_holdings(struct call_state *state)
{
    const struct kafka_session *session = state->session;
    size_t bytes = state->region.bytes + state->results_bytes;

    session->host->charge(session->connection, (int64_t)bytes - (int64_t)state->charged_bytes);
    state->charged_bytes = bytes;
}

void call_charge(struct call_state *state)
{
    const struct kafka_session *session = state->session;
    struct io *io = state->region.io;
    size_t bytes = state->region.bytes + state->results_bytes;
    size_t limit =
        session_request_limit(io, &session->service, bytes, client_request_bytes_max(io));

    if (state->header.key == KAFKA_API_Produce) { /* It has not waited; see has_memory(). */
        limit = MAX(limit, client_usual_bytes(io));
    }
    charge_holdings(state);
    state->region.bytes_max = state->region.bytes + (limit - bytes);
}

/* Return the region of @call, whose limit is up to date if @count elements of @bytes make it
 * grow. */
static struct region *region_for(struct kafka_call *call, size_t count, size_t bytes)
{
    struct call_state *state = call_state_of(call);
    size_t needed = 0;

    if (ckd_mul(&needed, count, bytes) || needed >= state->region.spare.count) {
        call_charge(state);
    }
    return &state->region;
}

static void *check_memory(struct kafka_call *call, void *memory)
{
    struct call_state *state = call_state_of(call);

    if (!memory) {
        longjmp(*state->on_no_memory, 1);
    }
    if (state->region.bytes + state->results_bytes != state->charged_bytes) {
        charge_holdings(state);
    }
    return memory;
}

void *kafka_alloc(struct kafka_call *call, size_t count, size_t bytes)
{
    return check_memory(call, region_alloc(region_for(call, count, bytes), count, bytes));
}

void *kafka_alloc_rows(struct kafka_call *call, enum kafka_struct type, size_t count)
{
    struct region *region = region_for(call, count, kafka_layout_of(type)->bytes);

    return check_memory(call, kafka_rows_create(region, type, count));
}

struct bytes kafka_copy(struct kafka_call *call, struct bytes text)
{
    if (text.data) {
        text.data = memcpy(kafka_alloc(call, text.count + 1, 1), text.data, text.count);
    }
    return text;
}

struct bytes kafka_format(struct kafka_call *call, const char *format, ...)
{
    char text[FORMAT_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    return kafka_copy(call, bytes_of_text(text));
}

/* -- Operations and steps -- */

static uint64_t now_ns(const struct call_state *state)
{
    return io_now_mono_ns(state->region.io);
}

/* Return whether @op may be submitted now, given the limit on concurrent operations per Kafka
 * request. Produce is exempt because its writes must be submitted in order (KAF-2). Fetch and
 * ShareFetch are exempt because they must wait for all of their partitions at once. */
static bool is_in_window(const struct call_state *state, const struct op *op)
{
    bool is_large = wire_ops[op->kind].target == WIRE_TO_COORDINATOR ||
                    op->kind == OP_TXN_DESCRIBE || op->kind == OP_PRODUCER_LIST;

    return state->header.key == KAFKA_API_Produce || state->header.key == KAFKA_API_Fetch ||
           state->header.key == KAFKA_API_ShareFetch ||
           state->pending_count < (is_large ? WINDOW_LARGE_OPS : WINDOW_OPS);
}

/* Submit this request's queued operations until it reaches its limit on operations in flight. Each
 * operation gets the time that remains until its deadline. */
static void submit_queued(struct call_state *state)
{
    while (state->queued && is_in_window(state, state->queued->op)) {
        struct call_op *entry = state->queued;
        struct op *op = entry->op;
        int64_t left_ms = (int64_t)(entry->deadline_ns - now_ns(state)) / (int64_t)NS_PER_MS;
        state->queued = entry->next_queued;
        if (left_ms > 0) {
            op->timeout_ms = op->timeout_ms > 0 ? (uint32_t)left_ms : 0;
            state->pending_count++;
            service_submit(state->call.session, op);
        } else if (entry->on_done) {
            op->status = STATUS_TIMEOUT;
            op->message = "the request timed out before this part of it was started; retry";
            run(state, entry);
        }
    }
}

static void on_op_done(struct op *op)
{
    struct call_op *entry = op->ctx;
    struct call_state *state = entry->state;
    state->pending_count--;
    if (entry->on_done && !state->is_aborted) {
        run(state, entry);
    }
    if (state->is_aborted && op->results.bytes > 0) { /* No response will need them. */
        service_release(op);
    }
    size_t bytes = service_result_bytes(op);
    if (bytes > 0) { /* The callback has not released the results. */
        state->results_bytes += bytes;
        charge_holdings(state);
    }
    submit_queued(state);
    call_run_steps(state);
    kafka_session_advance(state->session);
}

static struct call_op *add_op(struct kafka_call *call,
                              struct op *op,
                              kafka_op_fn *on_done,
                              void *ctx)
{
    struct call_state *state = call_state_of(call);
    struct call_op *entry = KAFKA_NEW(call, struct call_op, 1);

    *entry = (struct call_op){state->ops, state, op, on_done, .ctx = ctx};
    state->ops = entry;
    op->done = on_op_done;
    op->ctx = entry;
    return entry;
}

void kafka_adopt(struct kafka_call *call, struct op *op, kafka_op_fn *on_done, void *ctx)
{
    add_op(call, op, on_done, ctx)->state->pending_count++;
    service_adopt(op);
}

void kafka_submit(struct kafka_call *call, struct op *op, kafka_op_fn *on_done, void *ctx)
{
    struct call_state *state = call_state_of(call);
    struct call_op *entry = add_op(call, op, on_done, ctx);

    op->timer.start_ns = state->has_waited ? 0 : state->start_ns;
    if (!state->queued && is_in_window(state, op)) {
        state->pending_count++;
        service_submit(call->session, op);
        return;
    }
    uint32_t wait_ms = op->timeout_ms > 0 ? op->timeout_ms : QUEUED_MS_DEFAULT;
    wait_ms = MIN(wait_ms, REQUEST_MS_MAX);
    entry->deadline_ns = now_ns(state) + wait_ms * (uint64_t)NS_PER_MS;
    *(state->queued ? &state->queued_last->next_queued : &state->queued) = entry;
    state->queued_last = entry;
}

void kafka_cancel_ops(struct kafka_call *call)
{
    struct call_state *state = call_state_of(call);

    io_timer_stop(state->session->loop, &state->sleep);
    for (struct call_op *entry = state->ops; entry; entry = entry->next) {
        service_cancel(entry->op);
    }
}

void kafka_then(struct kafka_call *call, kafka_step_fn *step)
{
    call_state_of(call)->step = step;
}

static void on_sleep_end(struct io_timer *timer)
{
    struct call_state *state = timer->ctx;
    call_run_steps(state);
    kafka_session_advance(state->session);
}

void kafka_sleep(struct kafka_call *call, uint32_t delay_ms, kafka_step_fn *step)
{
    struct call_state *state = call_state_of(call);
    state->step = step;
    state->sleep.fire = on_sleep_end;
    state->sleep.ctx = state;
    io_timer_start(state->session->loop, &state->sleep,
                   now_ns(state) + delay_ms * (uint64_t)NS_PER_MS);
}

static void poll_metadata(struct kafka_call *call)
{
    const struct call_state *state = call_state_of(call);
    const struct metadata_view *view = service_metadata(call->broker);

    if ((view->is_current && view->applied_end >= state->metadata_end) ||
        kafka_remaining_ms(call, KAFKA_METADATA_WAIT_MS) == 0) {
        state->later_step(call);
    } else {
        bool is_soon = view->is_current || broker_node_of(call->broker)->identity->node_count == 1;
        kafka_sleep(call, is_soon ? METADATA_POLL_MS : 10 * METADATA_POLL_MS, poll_metadata);
    }
}

void kafka_await_metadata(struct kafka_call *call, kafka_step_fn *step)
{
    call_state_of(call)->later_step = step;
    call_state_of(call)->metadata_end = service_metadata(call->broker)->received_end;
    poll_metadata(call);
}

static void await_turn(struct kafka_call *call);

/* If the node has no memory for a large response, make @call try again later, and return true. */
static bool waits_for_memory(struct kafka_call *call)
{
    bool waits = !session_memory_is_ready(call_state_of(call)->region.io, call->session) &&
                 kafka_remaining_ms(call, MEMORY_WAIT_MS) > 0;

    if (waits) {
        kafka_sleep(call, KAFKA_MEMORY_POLL_MS, await_turn);
    }
    return waits;
}

static void on_turn(struct metadata_op *op, struct broker_shard *)
{
    struct call_state *state = ((struct call_op *)op->op.ctx)->state;

    if (!state->is_aborted && !waits_for_memory(&state->call)) {
        state->step = state->later_step;
        run(state, nullptr);
    }
}

static void on_turn_end(struct kafka_call *call, struct op *op, void *)
{
    if (op->status != STATUS_OK) {
        call->has_no_response = true;
        kafka_disconnect(call, op->message);
    }
}

static void await_turn(struct kafka_call *call)
{
    if (waits_for_memory(call)) {
        return;
    }
    struct metadata_op *turn = KAFKA_NEW(call, struct metadata_op, 1);

    turn->op.kind = OP_METADATA;
    turn->op.shard_key = broker_index(call->broker);
    turn->read = on_turn;
    kafka_submit(call, &turn->op, on_turn_end, nullptr);
}

void kafka_run_large(struct kafka_call *call, kafka_step_fn *step)
{
    call_state_of(call)->later_step = step;
    await_turn(call);
}

uint32_t kafka_remaining_ms(const struct kafka_call *call, int32_t timeout_ms)
{
    const struct call_state *state = call_state_of(bytes_unconst(call));
    int64_t left = timeout_ms - (int64_t)((now_ns(state) - state->start_ns) / NS_PER_MS);
    return left > 0 ? (uint32_t)left : 0;
}

struct bytes kafka_message_of(const struct op *op)
{
    return op->status != STATUS_OK ? bytes_of_text(op->message) : (struct bytes){0};
}
