/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests event loops on every backend: operations, timers, jobs and mailboxes. Covers io/loop.c,
 * io/mailbox.c, io/full_io.c, io/posix.c and io/uring.c.
 */
#include <errno.h>
#include <sched.h>

#include "backend.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/full_io.h"
#include "io/io.h"
#include "io/mailbox.h"
#include "io/system.h"
#include "lib/case.h"

/* -- Fixture -- */

static void count_completion(struct io_op *op)
{
    int *count = op->ctx;
    (*count)++;
}

static void count_job(struct io_job *job)
{
    int *count = job->ctx;
    (*count)++;
}

static void count_fire(struct io_timer *timer)
{
    int *count = timer->ctx;
    (*count)++;
}

/* -- Operations -- */

/* IO-1: exactly once, and only inside a dispatch. */
TEST(io_submit, completes_each_operation_once_and_only_in_dispatch)
{
    for (int helps = 0; helps < 2; helps++) {
        struct file_case fixture =
            file_case_create(&(struct backend_options){.helps_while_waiting = helps});

        enum { OPS = 40 };
        struct io_op ops[OPS];
        int count = 0;

        for (int index = 0; index < OPS; index++) {
            fixture.data[index] = (uint8_t)(index + 1);
            ops[index] = (struct io_op){.kind = IO_OP_WRITE,
                                        .is_durable = index % 2 == 0,
                                        .file = fixture.file,
                                        .data = fixture.data + index,
                                        .count = 1,
                                        .position = index,
                                        .complete = count_completion,
                                        .ctx = &count};
            io_submit(fixture.loop, &ops[index]);
        }
        CHECK_INT(io_loop_pending(fixture.loop), OPS);
        io_loop_flush(fixture.loop);
        io_loop_wait(fixture.loop, IO_TIME_NEVER);
        CHECK_INT(count, 0);
        backend_drain(fixture.loop);

        CHECK_INT(count, OPS);
        uint8_t back[OPS];
        size_t moved = 0;
        CHECK_INT(io_read_whole(fixture.io, fixture.file, (struct bytes_mut){back, OPS}, 0, &moved),
                  0);
        CHECK_INT(moved, OPS);
        CHECK_BYTES(back, fixture.data, OPS);
        file_case_destroy(&fixture);
    }
}

TEST(io_submit, reads_and_syncs)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    CHECK_INT(io_write_whole(fixture.io, fixture.file, bytes_of_text("read me"), 0, false), 0);
    int count = 0;
    struct io_op read = {.kind = IO_OP_READ,
                         .file = fixture.file,
                         .data = fixture.data,
                         .count = 100,
                         .position = 5,
                         .complete = count_completion,
                         .ctx = &count};
    struct io_op sync = {.kind = IO_OP_SYNC,
                         .file = fixture.file,
                         .complete = count_completion,
                         .ctx = &count};

    io_submit(fixture.loop, &read);
    io_submit(fixture.loop, &sync);
    backend_drain(fixture.loop);

    CHECK_INT(count, 2);
    CHECK_INT(read.error, 0);
    CHECK_INT(read.count_done, 2);
    CHECK_BYTES(fixture.data, "me", 2);
    CHECK_INT(sync.error, 0);
    file_case_destroy(&fixture);
}

/* A stopping server watches the sync count to tell a slow shard from one that hangs. */
TEST(io_submit, writes_and_syncs_in_the_background)
{
    static const enum io_op_kind kinds[] = {IO_OP_WRITE, IO_OP_WRITE_BACK, IO_OP_SYNC};
    struct file_case fixture =
        file_case_create(&(struct backend_options){.helps_while_waiting = true});
    uint64_t syncs = kernel_sync_count(fixture.io);
    int count = 0;

    for (size_t index = 0; index < 3; index++) {
        struct io_op op = {.kind = kinds[index],
                           .is_background = true,
                           .file = fixture.file,
                           .data = kinds[index] == IO_OP_WRITE ? fixture.data : nullptr,
                           .count = kinds[index] == IO_OP_SYNC ? 0 : BLOCK_BYTES,
                           .complete = count_completion,
                           .ctx = &count};
        io_submit(fixture.loop, &op);
        backend_drain(fixture.loop);
        CHECK_INT(op.error, 0);
        CHECK_INT(op.count_done, op.count);
    }

    CHECK_INT(count, 3);
    CHECK_INT(kernel_sync_count(fixture.io), syncs + 1);
    file_case_destroy(&fixture);
}

static void wait_for_release(struct io_job *job)
{
    while (!atomic_load((atomic_bool *)job->ctx)) {
        (void)sched_yield();
    }
}

static void ignore_job(struct io_job *)
{
}

/* While the job threads are busy, only the other operation completes. */
TEST(io_submit, leaves_background_operations_to_the_job_pool_without_a_ring)
{
    struct file_case fixture =
        file_case_create(&(struct backend_options){.helps_while_waiting = true});
    atomic_bool is_released = strcmp(io_describe(fixture.io), "posix") != 0;
    struct io_job jobs[8];
    struct io_op ops[2];
    int counts[2] = {0};
    for (size_t index = 0; index < 8; index++) {
        jobs[index] =
            (struct io_job){.run = wait_for_release, .done = ignore_job, .ctx = &is_released};
        io_job_start(fixture.loop, &jobs[index]);
    }
    for (size_t index = 0; index < 2; index++) {
        ops[index] = (struct io_op){.kind = IO_OP_SYNC,
                                    .is_background = index == 0,
                                    .file = fixture.file,
                                    .complete = count_completion,
                                    .ctx = &counts[index]};
        io_submit(fixture.loop, &ops[index]);
    }

    while (counts[1] == 0) {
        io_loop_wait(fixture.loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(fixture.loop);
    }

    bool has_waited = atomic_exchange(&is_released, true) || counts[0] == 0;
    backend_drain(fixture.loop);
    CHECK(has_waited);
    CHECK_INT(counts[0], 1);
    file_case_destroy(&fixture);
}

TEST(io_submit, reports_the_kernels_error_in_the_operation)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    struct io_file *read_only = nullptr;
    const char *dir = backend_dir(fixture.io);
    struct io_file *made = nullptr;
    CHECK_INT(io_open(fixture.io, backend_path(dir, "b"), IO_OPEN_WRITE | IO_OPEN_CREATE, &made),
              0);
    CHECK_INT(io_open(fixture.io, backend_path(dir, "b"), IO_OPEN_READ, &read_only), 0);
    int count = 0;
    struct io_op op = {.kind = IO_OP_WRITE,
                       .is_durable = true,
                       .file = read_only,
                       .data = fixture.data,
                       .count = 10,
                       .complete = count_completion,
                       .ctx = &count};

    io_submit(fixture.loop, &op);
    backend_drain(fixture.loop);

    CHECK_INT(count, 1);
    CHECK_INT(op.error, EBADF);
    CHECK_INT(op.count_done, 0);
    io_close(fixture.io, made);
    io_close(fixture.io, read_only);
    file_case_destroy(&fixture);
}

struct chain {
    struct io_loop *loop;
    int left;
};

static void chain_complete(struct io_op *op)
{
    struct chain *chain = op->ctx;
    if (--chain->left > 0) {
        op->position += 1;
        io_submit(chain->loop, op);
    }
}

/* An operation may be reused for the next one inside its own completion. */
TEST(io_submit, may_be_called_inside_complete)
{
    struct file_case fixture =
        file_case_create(&(struct backend_options){.helps_while_waiting = true});
    struct chain chain = {.loop = fixture.loop, .left = 5};
    struct io_op op = {.kind = IO_OP_WRITE,
                       .file = fixture.file,
                       .data = fixture.data,
                       .count = 1,
                       .complete = chain_complete,
                       .ctx = &chain};

    io_submit(fixture.loop, &op);
    backend_drain(fixture.loop);

    CHECK_INT(chain.left, 0);
    int64_t bytes = 0;
    CHECK_INT(io_bytes(fixture.io, fixture.file, &bytes), 0);
    CHECK_INT(bytes, 5);
    file_case_destroy(&fixture);
}

static void transfer_done(struct io_transfer *transfer)
{
    int *count = transfer->ctx;
    (*count)++;
}

TEST(io_transfer, moves_all_bytes_and_stops_at_the_end_of_the_file)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    int count = 0;
    memset(fixture.data, 'x', (size_t)3 * BLOCK_BYTES);
    struct io_transfer write = {.kind = IO_OP_WRITE,
                                .is_durable = true,
                                .file = fixture.file,
                                .data = fixture.data,
                                .count = (size_t)3 * BLOCK_BYTES,
                                .complete = transfer_done,
                                .ctx = &count};
    struct io_transfer read = write;
    read.kind = IO_OP_READ;
    read.data = fixture.data + (size_t)3 * BLOCK_BYTES;
    read.position = BLOCK_BYTES;

    io_transfer_start(fixture.loop, &write);
    backend_drain(fixture.loop);
    io_transfer_start(fixture.loop, &read);
    backend_drain(fixture.loop);

    CHECK_INT(count, 2);
    CHECK_INT(write.error, 0);
    CHECK_INT(write.count_done, 3 * BLOCK_BYTES);
    CHECK_INT(read.error, 0);
    CHECK_INT(read.count_done, 2 * BLOCK_BYTES);
    CHECK_BYTES(read.data, write.data, (size_t)2 * BLOCK_BYTES);
    file_case_destroy(&fixture);
}

/* -- Timers -- */

struct order {
    int fired[8];
    int count;
};

struct numbered_timer {
    struct io_timer timer;
    int number;
};

static void record_fire(struct io_timer *timer)
{
    struct order *order = timer->ctx;
    order->fired[order->count++] = container_of(timer, struct numbered_timer, timer)->number;
}

/* IO-6. Equal deadlines fire in start order. */
TEST(io_timer, fires_in_order_of_deadline_and_never_early)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    struct order order = {.count = 0};
    struct numbered_timer timers[4];
    uint64_t start_ns = io_now_mono_ns(fixture.io);
    const uint64_t after_ms[4] = {3, 1, 3, 2};
    for (int index = 0; index < 4; index++) {
        timers[index] =
            (struct numbered_timer){.timer = {.fire = record_fire, .ctx = &order}, .number = index};
        io_timer_start(fixture.loop, &timers[index].timer, start_ns + after_ms[index] * NS_PER_MS);
    }
    io_timer_stop(fixture.loop, &timers[3].timer);

    while (order.count < 3) {
        io_loop_wait(fixture.loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(fixture.loop);
    }

    CHECK_INT(order.fired[0], 1);
    CHECK_INT(order.fired[1], 0);
    CHECK_INT(order.fired[2], 2);
    CHECK(io_now_mono_ns(fixture.io) >= start_ns + 3 * NS_PER_MS);
    CHECK_INT(io_loop_dispatch(fixture.loop), 0);
    file_case_destroy(&fixture);
}

TEST(io_timer, can_be_moved_and_stopped_twice)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    int count = 0;
    struct io_timer timer = {.fire = count_fire, .ctx = &count};

    io_timer_stop(fixture.loop, &timer);
    io_timer_start(fixture.loop, &timer, IO_TIME_NEVER - 1);
    io_timer_start(fixture.loop, &timer, 0);
    CHECK_INT(io_loop_dispatch(fixture.loop), 1);
    io_timer_start(fixture.loop, &timer, 0);
    io_timer_stop(fixture.loop, &timer);
    io_timer_stop(fixture.loop, &timer);

    CHECK_INT(io_loop_dispatch(fixture.loop), 0);
    CHECK_INT(count, 1);
    file_case_destroy(&fixture);
}

/* -- Waiting -- */

TEST(io_loop_wait, returns_at_its_deadline_with_nothing_to_do)
{
    for (int helps = 0; helps < 2; helps++) {
        struct file_case fixture =
            file_case_create(&(struct backend_options){.helps_while_waiting = helps});
        uint64_t start_ns = io_now_mono_ns(fixture.io);

        while (io_now_mono_ns(fixture.io) < start_ns + 2 * NS_PER_MS) {
            io_loop_wait(fixture.loop, start_ns + 2 * NS_PER_MS);
        }

        CHECK_INT(io_loop_dispatch(fixture.loop), 0);
        file_case_destroy(&fixture);
    }
}

/* A wake-up before the wait is not lost, and counts for one wait. IO-5 */
TEST(io_loop_wake, makes_the_next_wait_return)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    uint64_t start_ns = io_now_mono_ns(fixture.io);

    io_loop_wake(fixture.loop);
    io_loop_wait(fixture.loop, IO_TIME_NEVER);
    io_loop_wait(fixture.loop, start_ns + NS_PER_MS);

    CHECK(io_now_mono_ns(fixture.io) >= start_ns);
    file_case_destroy(&fixture);
}

/* -- Jobs -- */

TEST(io_job, runs_then_is_done_in_dispatch)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    int ran = 0;
    struct io_job jobs[5];
    for (int index = 0; index < 5; index++) {
        jobs[index] = (struct io_job){.run = count_job, .done = count_job, .ctx = &ran};
    }

    struct io_job *job = &jobs[0];
    io_job_start(fixture.loop, job);
    CHECK_INT(io_loop_pending(fixture.loop), 1);
    backend_drain(fixture.loop);

    CHECK_INT(ran, 2);
    file_case_destroy(&fixture);
}

/* -- Mail -- */

struct mail {
    int items[8];
    int count;
};

static void receive(struct io_mailbox *mailbox, void *msg)
{
    struct mail *mail = mailbox->ctx;
    mail->items[mail->count++] = *(int *)msg;
}

/* IO-7, IO-8. */
TEST(io_mailbox, delivers_in_order_and_refuses_when_full)
{
    struct file_case fixture = file_case_create(&(struct backend_options){0});
    struct mail mail = {.count = 0};
    struct io_mailbox mailbox;
    int items[5] = {10, 11, 12, 13, 14};
    CHECK_INT(io_mailbox_init(&mailbox, fixture.loop, 4, receive, &mail), 0);

    for (int index = 0; index < 4; index++) {
        CHECK(io_mailbox_post(&mailbox, &items[index]));
    }
    CHECK(!io_mailbox_post(&mailbox, &items[4]));
    io_loop_wait(fixture.loop, IO_TIME_NEVER);
    CHECK_INT(io_loop_dispatch(fixture.loop), 4);
    CHECK(io_mailbox_post(&mailbox, &items[4]));
    while (io_loop_dispatch(fixture.loop) > 0) {
    }

    CHECK_INT(mail.count, 5);
    for (int index = 0; index < 5; index++) {
        CHECK_INT(mail.items[index], 10 + index);
    }
    io_mailbox_deinit(&mailbox);
    file_case_destroy(&fixture);
}
