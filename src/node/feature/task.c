/* SPDX-License-Identifier: Apache-2.0 */
#include "node/feature/task.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "io/object_store.h"
#include "node/internal.h"

#define TASK_RETRY_NS_MIN (20 * NS_PER_MS)
#define LOG_REPEAT_NS     (60 * NS_PER_S)

/* The most tasks that one event loop iteration runs. Normally a time limit ends the iteration
 * first. But the simulator's clock stands still during an iteration, so it needs this limit. */
enum { TASK_RUNS_PER_STEP = 4096 };

/* An operation that a task has started. */
struct task_request {
    struct list_node link;
    struct task *task;
    struct op *op;
    /* The task's own value for op->ctx, saved here. While the operation runs, op->ctx points to
     * this struct instead. */
    void *ctx;
    bool is_call;
};

/* -- Waking -- */

static void make_ready(struct task *task)
{
    ASSERT(task->state != TASK_ENDED);

    if (!list_is_linked(&task->ready_link)) {
        list_push_back(&task->broker->tasks.ready, &task->ready_link);
    }
}

static void on_task_timer(struct timer *timer)
{
    make_ready(container_of(timer, struct task, timer));
}

void task_wake(struct task *task)
{
    if (task->state == TASK_STEPPING) {
        make_ready(task);
    }
}

void task_wake_first(struct task_queue *queue)
{
    struct task *first = LIST_FRONT(&queue->tasks, struct task, queue_link);

    if (first) {
        make_ready(first);
    }
}

void task_wake_all(struct task_queue *queue)
{
    LIST_FOREACH (link, &queue->tasks) {
        make_ready(container_of(link, struct task, queue_link));
    }
}

/* -- Waiting -- */

enum task_result task_sleep(struct task *task, uint64_t due_ns)
{
    if (!task->timer.is_set || task->timer.due_ns > due_ns) {
        timer_set(&task->broker->timers, &task->timer, due_ns);
    }
    return TASK_WAIT;
}

bool task_is_first(const struct task *task, const struct task_queue *queue)
{
    return list_is_empty(&queue->tasks) || list_first(&queue->tasks) == &task->queue_link;
}

void task_leave_queue(struct task *task)
{
    struct task_queue *queue = task->queue;
    if (!queue) {
        return;
    }
    bool was_first = task_is_first(task, queue);
    list_remove(&task->queue_link);
    task->queue = nullptr;
    if (was_first) {
        /* This task may have been woken because a resource became free, without then using it. Wake
         * the next task in the queue, so that it can. */
        task_wake_first(queue);
    }
}

enum task_result task_wait_in(struct task *task, struct task_queue *queue)
{
    ASSERT(task->state == TASK_STEPPING);

    if (task->queue != queue) {
        task_leave_queue(task);
        task->queue = queue;
        list_push_back(&queue->tasks, &task->queue_link);
    }
    task->keeps_place = true;
    return TASK_WAIT;
}

enum task_result task_await_partition(struct task *task)
{
    return task_wait_in(task, &task->hosted->tasks.polled);
}

enum task_result task_acquire(struct task *task, struct task_gate *gate, uint32_t holders_max)
{
    if (task->gate == gate) {
        return TASK_NEXT;
    }
    ASSERT(!task->gate);
    if (gate->holder_count >= holders_max || !task_is_first(task, &gate->waiting)) {
        return task_wait_in(task, &gate->waiting);
    }
    gate->holder_count++;
    task->gate = gate;
    return TASK_NEXT;
}

enum task_result task_fail(struct task *task, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(task->failure, sizeof task->failure, format, arguments);
    va_end(arguments);
    return TASK_FAILED;
}

/* -- Freeing -- */

static void free_request(struct task_request *request)
{
    struct io *io = request->task->broker->io;

    if (request->is_call) {
        leader_call_cancel((struct message_op *)request->op);
    } else {
        service_op_destroy(request->op);
    }
    io_free(io, request);
}

/* Free the memory and the responses of the last attempt of @task, and release the semaphore (struct
 * task_gate) that it holds, if any. */
static void clear_attempt(struct task *task)
{
    ASSERT(task->request_count == 0); /* TSK-3 */
    ASSERT(list_is_empty(&task->operations));

    if (task->kind->clear) {
        task->kind->clear(task);
    }
    while (task_response(task)) {
    }
    if (task->gate) {
        ASSERT(task->gate->holder_count > 0);
        task->gate->holder_count--;
        task_wake_first(&task->gate->waiting);
        task->gate = nullptr;
    }
}

static void free_task(struct task *task)
{
    struct broker_shard *broker = task->broker;
    ASSERT(task->state == TASK_ENDED);
    ASSERT(broker->tasks.count > 0);

    clear_attempt(task);
    broker->tasks.count--;
    io_free(broker->io, task);
}

static void run_close_job(struct io_job *job)
{
    struct task *task = job->ctx;

    task->kind->close(task);
}

static void on_close_job_done(struct io_job *job)
{
    struct task *task = job->ctx;
    struct hosted_partition *closing = task->closing;

    free_task(task);
    if (closing) {
        hosted_unpin(closing);
    }
}

/* Free @task, which has ended and has no requests in flight. If it has a `close` callback, run that
 * on the job pool first. */
static void dispose_task(struct task *task)
{
    if (!task->kind->close) {
        free_task(task);
        return;
    }
    task->job.run = run_close_job;
    task->job.done = on_close_job_done;
    task->job.ctx = task;
    io_job_start(task->broker->loop, &task->job);
}

/* -- Requests -- */

static void begin_request(struct task *task)
{
    ASSERT(task->state == TASK_STEPPING);

    task->request_count++;
}

/* Note that a request of @task has completed. This may free the task. */
static void end_request(struct task *task)
{
    ASSERT(task->request_count > 0);
    ASSERT(task->state != TASK_PAUSED);

    task->request_count--;
    if (task->state != TASK_ENDED) {
        make_ready(task);
    } else if (task->request_count == 0 && !MUTANT(task_never_freed)) {
        dispose_task(task);
    }
}

/* Cancel the requests that @task has in flight. Requests sent to partition leaders (task_call) are
 * freed at once. Operations submitted on this node (task_submit) complete soon afterward. */
static void cancel_requests(struct task *task)
{
    LIST_FOREACH (link, &task->operations) {
        struct task_request *request = container_of(link, struct task_request, link);
        if (request->is_call) {
            list_remove(link);
            free_request(request);
            task->request_count--;
        } else {
            service_cancel(request->op);
        }
    }
}

static void on_task_response(struct op *op)
{
    struct task_request *request = op->ctx;
    struct task *task = request->task;

    if (request->is_call) {
        ASSERT(task->state != TASK_ENDED);
        leader_call_keep((struct message_op *)op);
    }
    op->ctx = request->ctx;
    list_remove(&request->link);
    list_push_back(&task->responses, &request->link);
    end_request(task);
}

/* Register @op, which has not started yet, as a request that @task waits for. Return false if out
 * of memory. */
static bool adopt_operation(struct task *task, struct op *op, bool is_call)
{
    struct task_request *request =
        io_alloc(task->broker->io, sizeof *request, alignof(struct task_request));
    if (!request) {
        return false;
    }
    *request = (struct task_request){.task = task, .op = op, .ctx = op->ctx, .is_call = is_call};
    op->done = on_task_response;
    op->ctx = request;
    list_push_back(&task->operations, &request->link);
    begin_request(task);
    return true;
}

static enum task_result fail_to_start(struct task *task, enum op_kind kind)
{
    return task_fail(task,
                     "cannot start the operation '%s': the node is overloaded or out of memory",
                     wire_ops[kind].name);
}

enum task_result task_call(struct task *task, const struct task_call *call)
{
    struct broker_shard *broker = task->broker;
    uint32_t calls_max = task->kind->calls_max > 0 ? task->kind->calls_max : LEADER_CALLS_MAX;
    if (broker->calls.call_count >= calls_max) {
        return fail_to_start(task, call->kind);
    }
    struct message_op *op = leader_call_create(broker, call->kind, &call->log);
    if (!op) {
        return fail_to_start(task, call->kind);
    }
    op->args = call->args;
    op->op.timeout_ms = call->timeout_ms;
    op->op.ctx = call->ctx;
    if (!adopt_operation(task, &op->op, true)) {
        leader_call_cancel(op);
        return fail_to_start(task, call->kind);
    }
    leader_call_start(op);
    return TASK_NEXT;
}

enum task_result task_submit(struct task *task, const struct op *op, size_t bytes)
{
    ASSERT(bytes >= sizeof *op && bytes <= OP_BLOCK_BYTES);

    struct op *copy = service_op_create(task->broker);
    if (!copy) {
        return fail_to_start(task, op->kind);
    }
    memcpy(copy + 1, op + 1, bytes - sizeof *op);
    copy->kind = op->kind;
    copy->timeout_ms = op->timeout_ms;
    copy->ctx = op->ctx;
    if (task->hosted) {
        copy->log = task->hosted->id;
        copy->shard_key = task->hosted->key;
    }
    if (!adopt_operation(task, copy, false)) {
        service_op_destroy(copy);
        return fail_to_start(task, op->kind);
    }
    service_submit(&task->broker->calls.session, copy);
    return TASK_NEXT;
}

struct op *task_response(struct task *task)
{
    /* TSK-3: the task's background job may be reading the response that is freed below. */
    ASSERT(!task->job_run);

    if (task->response) {
        free_request(task->response);
    }
    struct list_node *link = list_pop_front(&task->responses);
    task->response = link ? container_of(link, struct task_request, link) : nullptr;
    return task->response ? task->response->op : nullptr;
}

static void run_task_job(struct io_job *job)
{
    struct task *task = job->ctx;

    task->job_run(task);
}

static void on_task_job_done(struct io_job *job)
{
    struct task *task = job->ctx;
    struct hosted_partition *pinned = task->pinned;

    task->job_run = nullptr;
    task->pinned = nullptr;
    end_request(task);
    if (pinned) {
        hosted_unpin(pinned);
    }
}

enum task_result task_job(struct task *task, void (*run)(struct task *task))
{
    ASSERT(!task->job_run);

    begin_request(task);
    task->pinned = task->hosted;
    if (task->pinned) {
        hosted_pin(task->pinned);
    }
    task->job_run = run;
    task->job.run = run_task_job;
    task->job.done = on_task_job_done;
    task->job.ctx = task;
    io_job_start(task->broker->loop, &task->job);
    return TASK_NEXT;
}

static void on_task_read(struct hosted_partition *, struct log_read *read)
{
    struct task *task = read->ctx;

    if (task_is_in_scope(task)) {
        task->read_consume(task, read);
    }
    task->read_consume = nullptr;
    end_request(task);
}

enum task_result task_read(struct task *task,
                           const struct log_read *wanted,
                           void (*consume)(struct task *task, const struct log_read *read))
{
    struct log_read read = *wanted;
    struct pyr_error error;
    ASSERT(task->hosted && !task->read_consume);

    read.ctx = task;
    task->read_consume = consume;
    begin_request(task);
    if (hosted_read(task->hosted, &read, on_task_read, &error) != PYR_OK) {
        task->read_consume = nullptr;
        task->request_count--;
        return task_fail(task, "%s", error.message);
    }
    return TASK_NEXT;
}

static void on_task_object_done(struct object_request *request)
{
    struct task *task = request->ctx;
    ASSERT(task->broker->tasks.object_request_count > 0);

    request->ctx = nullptr;
    task->broker->tasks.object_request_count--;
    end_request(task);
}

enum task_result task_object(struct task *task, struct object_request *request)
{
    struct broker_shard *broker = task->broker;
    ASSERT(broker->node->remote.store && !task_object_is_pending(request));

    begin_request(task);
    broker->tasks.object_request_count++;
    request->done = on_task_object_done;
    request->ctx = task;
    object_store_start(broker->node->remote.store, broker->loop, request);
    return TASK_NEXT;
}

bool task_object_is_pending(const struct object_request *request)
{
    return request->ctx != nullptr;
}

/* -- Starting and ending -- */

/* Return the epoch in which @hosted leads, or 0. */
static int32_t led_epoch(const struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);

    return status.role == CONSENSUS_LEADER ? status.epoch : 0;
}

bool task_is_in_scope(const struct task *task)
{
    if (task->state == TASK_ENDED || task->broker->is_halted) {
        return false;
    }
    if (task->kind->scope == TASK_SCOPE_SHARD) {
        return true;
    }
    if (task->hosted->is_closing) {
        return false;
    }
    return task->kind->scope == TASK_SCOPE_REPLICA ||
           (task->epoch > 0 && led_epoch(task->hosted) == task->epoch);
}

static struct task *create_task(const struct task_kind *kind,
                                struct broker_shard *broker,
                                struct list *scoped)
{
    ASSERT(kind->bytes >= sizeof(struct task));
    ASSERT(kind->activity && kind->steps[0]);

    struct task *task = io_alloc(broker->io, kind->bytes, alignof(max_align_t));
    if (!task) {
        return nullptr;
    }
    task->kind = kind;
    task->broker = broker;
    task->attempt_ns = broker->now_ns;
    task->timer.fire = on_task_timer;
    list_push_back(scoped, &task->scope_link);
    broker->tasks.count++;
    make_ready(task);
    return task;
}

void *task_start(const struct task_kind *kind, struct hosted_partition *hosted)
{
    ASSERT(kind->scope != TASK_SCOPE_SHARD);

    struct task *task = create_task(kind, hosted->broker, &hosted->tasks.scoped);
    if (!task) {
        return nullptr;
    }
    task->hosted = hosted;
    if (kind->scope == TASK_SCOPE_EPOCH) {
        task->epoch = led_epoch(hosted);
        if (hosted->tasks.oldest_epoch == 0) {
            hosted->tasks.oldest_epoch = task->epoch;
        }
    }
    return task;
}

void *task_start_on_shard(const struct task_kind *kind, struct broker_shard *broker)
{
    ASSERT(kind->scope == TASK_SCOPE_SHARD);

    return create_task(kind, broker, &broker->tasks.scoped);
}

static void forget_failures(struct task *task)
{
    if (task->failure_count > 0) {
        list_remove(&task->failing_link);
    }
    task->failure_count = 0;
    task->logged_ns = 0;
}

void task_cancel(struct task *task)
{
    ASSERT(task->state != TASK_ENDED); /* TSK-2 */

    task_leave_queue(task);
    timer_cancel(&task->broker->timers, &task->timer);
    if (list_is_linked(&task->ready_link)) {
        list_remove(&task->ready_link);
    }
    list_remove(&task->scope_link);
    task->state = TASK_ENDED;
    cancel_requests(task);
    if (task->kind->stop) {
        task->kind->stop(task);
    }
    forget_failures(task);
    if (task->kind->close && task->hosted) {
        task->closing = task->hosted;
        hosted_pin(task->closing);
    }
    task->hosted = nullptr;
    if (task->request_count == 0) {
        dispose_task(task);
    }
}

void tasks_end_all(struct list *scoped)
{
    /* Get the first task again each time, because the `stop` callback of one task may cancel other
     * tasks in the list. */
    while (!list_is_empty(scoped)) {
        task_cancel(container_of(list_first(scoped), struct task, scope_link));
    }
}

static void end_old_epochs(struct hosted_partition *hosted, int32_t epoch)
{
    struct list ending = {0};

    hosted->tasks.oldest_epoch = epoch;
    LIST_FOREACH (link, &hosted->tasks.scoped) {
        const struct task *task = container_of(link, struct task, scope_link);
        if (task->kind->scope == TASK_SCOPE_EPOCH && task->epoch != epoch) {
            list_remove(link);
            list_push_back(&ending, link);
        }
    }
    tasks_end_all(&ending);
}

void tasks_poll_partition(struct hosted_partition *hosted)
{
    if (list_is_empty(&hosted->tasks.scoped)) {
        return;
    }
    int32_t epoch = led_epoch(hosted);
    if (hosted->tasks.oldest_epoch != 0 && hosted->tasks.oldest_epoch != epoch) {
        end_old_epochs(hosted, epoch);
    }
    task_wake_all(&hosted->tasks.polled);
}

void tasks_close(struct broker_shard *broker)
{
    struct object_store *store = broker->node->remote.store;
    ASSERT(broker->is_halted);

    tasks_end_all(&broker->tasks.scoped);
    while (broker->tasks.count > 0) {
        ASSERT(io_loop_pending(broker->loop) > 0);
        if (broker->tasks.object_request_count > 0) {
            store->cancel(store, broker->loop);
        }
        io_loop_wait(broker->loop, io_now_mono_ns(broker->io) + BROKER_POLL_NS);
        (void)io_loop_dispatch(broker->loop);
    }
}

/* -- Running -- */

/* Set the time at which the failed @task is retried. The delay is half of the time for which the
 * task has been failing, so a brief outage delays it only briefly. The delay counts from the start
 * of the failed attempt. An attempt that failed by timing out is therefore repeated almost at
 * once. */
static void schedule_retry(struct task *task)
{
    struct broker_shard *broker = task->broker;
    uint64_t delay_ns_max = task->kind->retry_ns_max > 0 ? task->kind->retry_ns_max : NS_PER_S;
    ASSERT(task->failure[0] != '\0');

    if (task->failure_count++ == 0) {
        task->failing_ns = broker->now_ns;
        list_push_back(&broker->tasks.failing, &task->failing_link);
    }
    uint64_t delay_ns = MIN((broker->now_ns - task->failing_ns) / 2, delay_ns_max);
    task->retry_ns = MAX(task->attempt_ns + delay_ns, broker->now_ns + TASK_RETRY_NS_MIN);
}

/* Run the current step of @task, and return its result. */
static enum task_result run_step(struct task *task)
{
    ASSERT(task->state == TASK_STEPPING);
    ASSERT_SLOW(task_is_in_scope(task)); /* TSK-1 */

    timer_cancel(&task->broker->timers, &task->timer);
    task->keeps_place = false;
    enum task_result result = task->kind->steps[task->step](task);
    ASSERT(task->state == TASK_STEPPING);
    if (result != TASK_WAIT || !task->keeps_place) {
        task_leave_queue(task);
    }
    return result;
}

/* Return whether @task can run a step now. Between steps, a task waits for its requests to complete
 * and, after a failure, for its retry delay. If the last attempt is over, this also clears it and
 * goes back to the first step. */
static bool resume_task(struct task *task)
{
    struct broker_shard *broker = task->broker;

    if (task->state != TASK_STEPPING && task->request_count > 0) {
        return false;
    }
    if (task->state == TASK_CLEARING) {
        clear_attempt(task);
        task->state = TASK_PAUSED;
        task->step = 0;
    }
    if (task->state == TASK_PAUSED && task->retry_ns > broker->now_ns) {
        timer_set(&broker->timers, &task->timer, task->retry_ns);
        return false;
    }
    if (task->state == TASK_PAUSED) {
        task->attempt_ns = broker->now_ns;
    }
    task->state = TASK_STEPPING;
    return true;
}

/* End the current attempt of @task (one pass through its steps), and schedule the next attempt.
 * Other ready tasks get to run before it. */
static void end_attempt(struct task *task, bool has_failed)
{
    if (has_failed) {
        schedule_retry(task);
    } else {
        forget_failures(task);
    }
    task->state = TASK_CLEARING;
    cancel_requests(task);
    make_ready(task);
}

/* Run the steps of @task until it has to wait. This may free it. */
static void run_task(struct task *task)
{
    enum task_result result = TASK_NEXT;

    while (result == TASK_NEXT && resume_task(task)) {
        bool has_step = task->step < TASK_STEPS_MAX && task->kind->steps[task->step];
        result = has_step && task_is_in_scope(task) ? run_step(task) : TASK_DONE;
        if (result == TASK_NEXT) {
            task->step++;
            task->state = TASK_JOINING;
        }
    }
    if (result == TASK_DONE) {
        task_cancel(task);
    } else if (result == TASK_REPEAT || result == TASK_FAILED) {
        end_attempt(task, result == TASK_FAILED);
    }
}

void tasks_step(struct broker_shard *broker)
{
    struct list *ready = &broker->tasks.ready;

    for (int count = 0; count < TASK_RUNS_PER_STEP && !list_is_empty(ready); count++) {
        run_task(container_of(list_pop_front(ready), struct task, ready_link));
        if (!list_is_empty(ready) && backlog_slice_is_over(broker)) {
            return;
        }
    }
}

/* -- Health -- */

/* Report @task, which has been failing for a second or more, in the shard's health status. */
static void report_task(const struct task *task)
{
    struct broker_shard *broker = task->broker;
    const char *activity = task->kind->activity;

    if (task->kind->is_only_logged) {
        return;
    }
    if (!task->kind->is_warning) {
        health_on_task(broker, task->hosted ? &task->hosted->id : &health_no_log, activity,
                       task->failure, task->failing_ns);
    } else if (broker->now_ns >= task->failing_ns + HEALTH_PROBLEM_NS) {
        health_warn_of_task(broker, activity, task->failure);
    }
}

void tasks_report_failures(struct broker_shard *broker)
{
    /* The most lines per check. Later checks log the remaining tasks. */
    enum { LOG_LINES_MAX = 8 };

    uint32_t line_count = 0;

    LIST_FOREACH (link, &broker->tasks.failing) {
        struct task *task = container_of(link, struct task, failing_link);
        if (broker->now_ns < task->failing_ns + NS_PER_S) {
            /* The list is ordered by the time of the first failure, so the remaining tasks have not
             * been failing long enough either. */
            return;
        }
        report_task(task);
        bool is_due = task->logged_ns == 0 || broker->now_ns >= task->logged_ns + LOG_REPEAT_NS;
        if (!is_due || ++line_count > LOG_LINES_MAX) {
            continue;
        }
        task->logged_ns = broker->now_ns;
        if (task->hosted) {
            broker_log_warning(broker, "task_retrying", "log '%s': %s: %s", task->hosted->name,
                               task->kind->activity, task->failure);
        } else {
            broker_log_warning(broker, "task_retrying", "%s: %s", task->kind->activity,
                               task->failure);
        }
    }
}
