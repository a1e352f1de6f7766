/* SPDX-License-Identifier: Apache-2.0 */
#include "io/turn.h"

#include <stdio.h>

#include "base/assert.h"

static thread_local struct io_turn *current_turn;

void io_turn_begin(struct io_turn *turn, struct io_loop *loop)
{
    uint64_t now_ns = io_now_mono_ns(io_loop_io(loop));
    *turn = (struct io_turn){.loop = loop, .start_ns = now_ns, .end_ns = now_ns};
    current_turn = turn;
}

struct io_turn *io_turn_swap(struct io_turn *turn)
{
    struct io_turn *previous = current_turn;
    current_turn = turn;
    return previous;
}

struct io_loop *io_turn_loop(void)
{
    return current_turn ? current_turn->loop : nullptr;
}

void io_turn_end_phase(const char *phase)
{
    struct io_turn *turn = current_turn;
    if (!turn) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(io_loop_io(turn->loop));
    if (now_ns - turn->end_ns >= turn->longest_phase_ns) {
        turn->longest_phase = phase;
        turn->longest_phase_ns = now_ns - turn->end_ns;
    }
    turn->end_ns = now_ns;
}

void io_turn_count_blocking(const char *call, const char *file)
{
    struct io_turn *turn = current_turn;
    if (turn && turn->blocking_count++ == 0) {
        (void)snprintf(turn->blocking_call, sizeof turn->blocking_call, "%s(%s)", call, file);
    }
}

/* -- Tasks -- */

static void task_run(struct io_job *job)
{
    struct io_task *task = container_of(job, struct io_task, job);
    task->err = task->run(task, &task->error);
}

static void task_done(struct io_job *job)
{
    struct io_task *task = container_of(job, struct io_task, job);
    task->is_running = false;
    if (task->done) {
        task->done(task);
    }
}

void io_task_start(struct io_loop *loop, struct io_task *task)
{
    ASSERT(!task->is_running);

    task->is_running = true;
    task->job.run = task_run;
    task->job.done = task_done;
    if (current_turn) {
        io_job_start(loop, &task->job);
    } else {
        task_run(&task->job);
        task_done(&task->job);
    }
}

enum pyr_err io_task_result(const struct io_task *task, struct pyr_error *reterr)
{
    if (task->is_running) {
        return err_set(reterr, PYR_ERR_BUSY, "waiting for the disk; retry");
    }
    if (task->err != PYR_OK && reterr) {
        *reterr = task->error;
    }
    return task->err;
}

void io_task_wait(struct io_task *task)
{
    while (task->is_running) {
        io_loop_wait(task->job.loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(task->job.loop);
    }
}
