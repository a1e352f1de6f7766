/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tasks: work that a feature starts and waits for. docs/internals/features.md has an example.
 *
 * A task runs a table of steps in order. A step never blocks. It starts requests, such as a call to
 * another leader or a job on the pool, and the next step runs when they have all completed. A step
 * that needs something else returns TASK_WAIT, and runs again when the task is woken.
 *
 *     start -> step 0 -> step 1 -> ... -> last step -> stop -> close -> clear -> freed
 *                ^         |
 *                +- clear -+  TASK_REPEAT, or TASK_FAILED and a delay
 *
 * Every task has a scope: its shard, a replica, or one epoch in which that replica leads. The node
 * ends the task when the scope ends, so a step need not check that its partition is still there.
 * Requests that cannot be canceled may outlast the task. The node frees it after the last of them.
 *
 * A task that fails starts over at its first step, after a delay that grows with the time for which
 * it has been failing. If it keeps failing, the node logs that and reports it in its health status.
 *
 * Invariants:
 *   TSK-1  a step runs only while its scope lasts, and never inside a call from the task's owner
 *   TSK-2  `stop` runs exactly once, before the task's replica is freed, and no step runs after it
 *   TSK-3  the memory of a task, and the results of its requests, stay valid while any of its
 *          requests is in flight
 *
 * Threads: the shard's thread, except for `close` and the function that task_job runs.
 */
#pragma once

#include "base/timer_heap.h"
#include "node/service/op.h"

struct log_read;
struct object_request;
struct task;

enum task_scope {
    TASK_SCOPE_SHARD,   /* The task lasts until its shard halts. */
    TASK_SCOPE_REPLICA, /* The task lasts until its replica starts to close. */
    /* The task lasts until its replica starts to close, or stops being the leader in its current
     * epoch. */
    TASK_SCOPE_EPOCH,
};

enum task_result {
    /* Run the task's next step once all its requests have completed. After the last step, the task
     * is done. */
    TASK_NEXT,
    /* Run this step again after task_wake, a response, or an event that the step has asked for in
     * this run with task_sleep or task_wait_in. The step may also run again without a reason. */
    TASK_WAIT,
    /* This pass through the task's steps has succeeded. Start again at the first step. */
    TASK_REPEAT,
    TASK_DONE, /* End the task. */
    /* The step has failed, and the task restarts at its first step after a delay. A step gets this
     * value only from task_fail or from a function that starts a request. */
    TASK_FAILED,
};

/* Evaluate @call inside a task's step, and return its result from the step unless it is
 * TASK_NEXT. */
#define TASK_TRY(call) \
    RETURN_IF(enum task_result try_step = (call), try_step != TASK_NEXT, try_step)

enum { TASK_STEPS_MAX = 10 };

struct task_kind {
    /* Describes the task in the node's health reports, for example "writing markers". */
    const char *activity;
    enum task_scope scope;
    /* The size to allocate for a task: that of the feature's own struct, whose first member is a
     * struct task. */
    size_t bytes;
    enum task_result (*steps[TASK_STEPS_MAX])(struct task *task);

    /** Called when the task ends. Detach the task from its owner, and complete the operations that
     * it holds. A job may still be running. Optional. */
    void (*stop)(struct task *task);
    /** Release resources whose release may block, such as an open file. Runs once, on a worker
     * thread, after the `stop` callback and after the task's last request has completed. The task's
     * replica stays open until this returns. Optional. */
    void (*close)(struct task *task);
    /** Free what one attempt has allocated. Runs after each attempt and at the end, when no request
     * is in flight. Only the task's own memory and the shard are sure to be valid. Optional. */
    void (*clear)(struct task *task);

    uint64_t retry_ns_max; /* The longest delay between two attempts; 0 for one second. */
    /* The limit on the shard's requests to leaders that applies to this task: task_call fails if
     * the shard already has this many in flight. 0 means LEADER_CALLS_MAX. */
    uint32_t calls_max;
    /* Set if a user, not the node, is the cause when the task fails. Failures then only raise a
     * warning, and do not make the node unhealthy. `activity` is used as the warning's name; see
     * health_warn. */
    bool is_warning;
    /* Set if the task's failures should only be logged, and not appear in the node's health status.
     * Use this if the feature reports them itself, or if they do not affect clients. */
    bool is_only_logged;
};

/* Tasks that wait for the same event, oldest first. A zeroed queue is empty. It must outlive the
 * tasks that wait in it. */
struct task_queue {
    struct list tasks;
};

/* A semaphore for tasks: it admits a limited number at a time, in the order in which they ask. It
 * must last as long as the shard. */
struct task_gate {
    struct task_queue waiting;
    uint32_t holder_count;
};

enum task_state {
    TASK_STEPPING, /* The task's current step is running, or has returned TASK_WAIT. */
    TASK_JOINING,  /* The task waits for its requests to complete before it runs the next step. */
    /* A pass through the task's steps has ended. The `clear` callback runs once the remaining
     * requests have completed. */
    TASK_CLEARING,
    TASK_PAUSED, /* The task waits until it is time to start again at its first step. */
    TASK_ENDED, /* The task has stopped, and is freed once its remaining requests have completed. */
};

struct task {
    const struct task_kind *kind;
    struct broker_shard *broker;
    /* The task's replica. NULL for a task with TASK_SCOPE_SHARD, and after the `stop` callback has
     * run. */
    struct hosted_partition *hosted;
    int32_t epoch;                       /* The leader epoch, with TASK_SCOPE_EPOCH. */
    uint32_t request_count;              /* Requests in flight. */
    uint32_t failure_count;              /* Attempts that have failed since the last success. */
    uint64_t failing_ns;                 /* When the task first failed after its last success. */
    char failure[PYR_ERROR_MESSAGE_MAX]; /* The error message of the task's latest failure. */

    /* The fields from here on are private to task.c, except for the flags of `job` (task_job). */
    enum task_state state;
    uint32_t step;
    uint64_t attempt_ns; /* When the attempt began. */
    uint64_t retry_ns;   /* When the next attempt may begin. */
    /* When the task's ongoing failure was last written to the server log, or 0. */
    uint64_t logged_ns;
    struct list_node scope_link;
    struct list_node ready_link;
    struct list_node failing_link;
    struct timer timer;
    struct task_queue *queue; /* The queue in which the task waits (task_wait_in), or NULL. */
    struct list_node queue_link;
    /* The current run of the step has called task_wait_in, so the task keeps its place in
     * `queue`. */
    bool keeps_place;
    struct task_gate *gate;
    struct list operations; /* The struct task_request of each operation in flight. */
    /* The task's completed operations (struct task_request), oldest first. */
    struct list responses;
    struct task_request *response; /* The completed operation that task_response returned last. */
    struct io_job job;
    /* The function that the task's background job runs (task_job); NULL if no job is in flight. */
    void (*job_run)(struct task *task);
    /* The replica that is kept from being freed while the task's background job runs, or NULL. */
    struct hosted_partition *pinned;
    /* The replica that is kept open until the task's `close` callback has run, or NULL. */
    struct hosted_partition *closing;
    /* The callback that gets the result of the task's segment read (task_read); NULL if no read is
     * in flight. */
    void (*read_consume)(struct task *task, const struct log_read *read);
};

/* The tasks of a shard. */
struct shard_tasks {
    /* The tasks that belong to the shard itself, not to a replica (TASK_SCOPE_SHARD). */
    struct list scoped;
    struct list ready;
    struct list failing;
    uint32_t count; /* All tasks, including those that have ended and are not freed yet. */
    /* The number of requests that the shard's tasks have in flight to the object store. */
    uint32_t object_request_count;
};

/* The tasks of a replica. */
struct hosted_tasks {
    struct list scoped;
    /* The tasks that wait for the replica's next event, such as a commit; see
     * task_await_partition. */
    struct task_queue polled;
    /* A lower bound on the leader epochs of the tasks with TASK_SCOPE_EPOCH; 0 if there are no such
     * tasks. */
    int32_t oldest_epoch;
};

/* -- For a task's owner -- */

/** Start a task of @kind for the replica @hosted, and return it, or NULL if out of memory. The
 * result has kind->bytes, which are zeroed apart from the leading struct task. The caller fills in
 * the rest; the first step runs later. If the task's scope has already ended by then, the task
 * stops without running a step. */
void *task_start(const struct task_kind *kind, struct hosted_partition *hosted);

/** Like task_start, for a task that belongs to the shard @broker and has no replica
 * (TASK_SCOPE_SHARD). */
void *task_start_on_shard(const struct task_kind *kind, struct broker_shard *broker);

/** End @task. This calls its `stop` callback, and may free the task. It must not be called from a
 * step of @task. */
void task_cancel(struct task *task);

/** Run the current step of @task again if it has returned TASK_WAIT. This does not shorten the
 * delay before the retry of a failed task. */
void task_wake(struct task *task);

/** Wake the oldest task in @queue, if there is one. When that task leaves the queue, the next one
 * is woken. */
void task_wake_first(struct task_queue *queue);

/** Wake all tasks in @queue. */
void task_wake_all(struct task_queue *queue);

/** Return whether the scope of @task (its shard, replica or leader epoch) still exists. This may
 * return false before the node has stopped the task, which it does later in the event loop
 * iteration. */
bool task_is_in_scope(const struct task *task);

/* -- For steps: waiting and failing -- */

/** Wake @task at @due_ns, unless the step has asked for an earlier time. Return TASK_WAIT. */
enum task_result task_sleep(struct task *task, uint64_t due_ns);

/** Make @task wait in @queue, and return TASK_WAIT. The task keeps its place in the queue only as
 * long as each run of its step repeats this call. */
enum task_result task_wait_in(struct task *task, struct task_queue *queue);

/** Return whether no task is ahead of @task in @queue. */
bool task_is_first(const struct task *task, const struct task_queue *queue);

/** Give up the place of @task in its queue, if it has one. */
void task_leave_queue(struct task *task);

/** Wake @task at the next event of its replica, such as a commit. Return TASK_WAIT. */
enum task_result task_await_partition(struct task *task);

/** Acquire the semaphore @gate, which admits at most @holders_max tasks. Return TASK_NEXT once
 * @task holds it, and TASK_WAIT until then. A task holds at most one semaphore, which is released
 * when its current pass through its steps has ended. */
enum task_result task_acquire(struct task *task, struct task_gate *gate, uint32_t holders_max);

/** Record why the attempt of @task has failed, and return TASK_FAILED. The message is shown to the
 * operator after the name of the log, so it should say what failed and what to do. */
enum task_result task_fail(struct task *task, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* -- For steps: requests. Each function returns TASK_NEXT or TASK_FAILED. -- */

/* The arguments of a request that a task sends to the leader of a log. That leader may be on any
 * node; see service/leader_call.h. */
struct task_call {
    enum op_kind kind;
    struct log_id log;
    uint32_t timeout_ms;
    /* Any value that the task needs later. It gets it back as op->ctx of the response. */
    void *ctx;
    union wire_any args;
};

/** Send the operation @call to the leader of its log. The arguments are copied. task_response()
 * later returns the result as a struct message_op. */
enum task_result task_call(struct task *task, const struct task_call *call);

/** Submit a copy of the operation @op on this node, without checking ACLs. @bytes is the size of
 * the struct that starts with @op. If the task has a replica, the operation addresses that
 * replica's log. */
enum task_result task_submit(struct task *task, const struct op *op, size_t bytes);

/** Return the next response to an operation that @task has started with task_call or task_submit,
 * oldest first, or NULL if there is none. The response is valid until the next call of this
 * function, or until the task ends or restarts at its first step. */
struct op *task_response(struct task *task);

/** Call @run on a worker thread, as a job with the flags set in task->job. @run may use the task's
 * memory and the last result of task_response(), but not the state of the feature that started the
 * task. The task's replica stays open meanwhile. A task may run only one job at a time. */
enum task_result task_job(struct task *task, void (*run)(struct task *task));

/** Start reading from a segment of the task's replica, as @wanted describes, and take ownership of
 * the segment reference `wanted->view`. The callback @consume gets the result, unless the task's
 * scope has ended by then. The result is valid only during that callback. @consume may run before
 * this function returns, and must not start requests. If the segment was replaced meanwhile, the
 * read fails with PYR_ERR_BUSY, and the task must look up the offset again. A task may run only one
 * read at a time. */
enum task_result task_read(struct task *task,
                           const struct log_read *wanted,
                           void (*consume)(struct task *task, const struct log_read *read));

/** Send @request to the node's object store, which must exist. The request and its buffer belong to
 * the task, which must not free them before its `clear` callback. The node sets `done` and `ctx`. A
 * store that hangs delays the task's next attempt, but never the closing of its replica. */
enum task_result task_object(struct task *task, struct object_request *request);

/** Return whether the object store @request is in flight. @request must be zeroed, or have been
 * passed to task_object. */
bool task_object_is_pending(const struct object_request *request);

/* -- For the node -- */

/** Run the tasks of @broker that are ready, until the shard's time slice for this event loop
 * iteration is used up. */
void tasks_step(struct broker_shard *broker);

/** Log the tasks of @broker that keep failing, and report them in the shard's health status. */
void tasks_report_failures(struct broker_shard *broker);

/** End the tasks of the replica @hosted that were tied to a leader epoch in which it no longer
 * leads. Also wake the tasks that wait in task_await_partition(). */
void tasks_poll_partition(struct hosted_partition *hosted);

/** End all tasks in @scoped, the list of a closing replica or of a halting shard. */
void tasks_end_all(struct list *scoped);

/** Wait until all tasks of @broker are freed, canceling their requests to the object store. The
 * shard must be halted, and have no operations left. Blocks. */
void tasks_close(struct broker_shard *broker);
