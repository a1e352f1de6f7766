/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that need a real kernel, on both real backends: threads, file modes, signals and limits.
 * Covers io/system.c, io/affinity.c, io/job_pool.c, io/posix.c, io/turn.c and io/file_posix.c.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "backend.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/affinity.h"
#include "io/epoll_batch.h"
#include "io/file_posix.h"
#include "io/full_io.h"
#include "io/io.h"
#include "io/mailbox.h"
#include "io/system.h"
#include "io/testing.h"
#include "io/turn.h"
#include "lib/case.h"

#define RW (IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE)

/* -- Fixture -- */

static struct file_case fixture_create(bool helps)
{
    return file_case_create(&(struct backend_options){.helps_while_waiting = helps});
}

static void count_completion(struct io_op *op)
{
    int *count = op->ctx;
    (*count) += op->error == 0 ? 1 : 1000;
}

static struct io_op write_op(struct file_case *fixture, int64_t block, int *count)
{
    return (struct io_op){.kind = IO_OP_WRITE,
                          .is_durable = true,
                          .file = fixture->file,
                          .data = fixture->data + block * BLOCK_BYTES,
                          .count = BLOCK_BYTES,
                          .position = block * BLOCK_BYTES,
                          .complete = count_completion,
                          .ctx = count};
}

/* -- A guest's manners -- */

/* Files get 0600 and directories 0700, and the umask stays unchanged. */
TEST(file_posix, makes_exact_modes_under_any_umask)
{
    static const mode_t masks[] = {0, 022, 0777};
    struct io *io = backend_create(&(struct backend_options){0});
    const char *dir = backend_dir(io);

    for (size_t index = 0; index < 3; index++) {
        char name[32];
        struct io_file *file = nullptr;
        struct io_file *lock = nullptr;
        int64_t holder = 0;
        struct stat info;
        mode_t before = umask(masks[index]);
        (void)snprintf(name, sizeof name, "f%zu", index);
        int made = io_create_dir(io, backend_path(dir, name));
        (void)snprintf(name, sizeof name, "f%zu/a", index);
        int opened = io_open(io, backend_path(dir, name), RW, &file);
        (void)snprintf(name, sizeof name, "f%zu/lock", index);
        int locked = io_lock(io, backend_path(dir, name), &holder, &lock);
        mode_t after = umask(before);

        CHECK_INT(made, 0);
        CHECK_INT(opened, 0);
        CHECK_INT(locked, 0);
        CHECK_INT(after, masks[index]);
        CHECK_INT(stat(backend_path(dir, name), &info), 0);
        CHECK_INT(info.st_mode & 07777, 0600);
        (void)snprintf(name, sizeof name, "f%zu/a", index);
        CHECK_INT(stat(backend_path(dir, name), &info), 0);
        CHECK_INT(info.st_mode & 07777, 0600);
        (void)snprintf(name, sizeof name, "f%zu", index);
        CHECK_INT(stat(backend_path(dir, name), &info), 0);
        CHECK_INT(info.st_mode & 07777, 0700);
        io_close(io, lock);
        io_close(io, file);
    }
    io_destroy(io);
}

TEST(file_posix, closes_every_descriptor_on_exec)
{
    struct file_case fixture = fixture_create(true);

    for (int fd = 3; fd < 256; fd++) {
        char link[64];
        char target[256] = {0};
        (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        bool is_ours = readlink(link, target, sizeof target - 1) > 0 &&
                       (strstr(target, "pyralog-test") || strstr(target, "anon_inode"));
        if (is_ours) {
            CHECK((fcntl(fd, F_GETFD) & FD_CLOEXEC) != 0);
        }
    }
    file_case_destroy(&fixture);
}

/* Opening a FIFO would block forever. */
TEST(file_posix, rejects_non_regular_files)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "fifo");
    struct io_file *file = nullptr;
    CHECK_INT(mkfifo(path, 0600), 0);

    CHECK_INT(io_open(io, path, IO_OPEN_READ, &file), EINVAL);

    io_destroy(io);
}

struct mask_job {
    struct io_job job;
    sigset_t blocked;
};

static void read_mask(struct io_job *job)
{
    (void)pthread_sigmask(SIG_BLOCK, nullptr, &container_of(job, struct mask_job, job)->blocked);
}

static void ignore_done(struct io_job *)
{
}

/* Count this job as started, then wait until another job sets the counter to -1. */
static void wait_for_release(struct io_job *job)
{
    atomic_int *started = job->ctx;
    int count = atomic_load(started);
    while (count >= 0 && !atomic_compare_exchange_strong(started, &count, count + 1)) {
    }
    while (atomic_load(started) > 0) {
        (void)usleep(100);
    }
}

static void release_waiters(struct io_job *job)
{
    atomic_store((atomic_int *)job->ctx, -1);
}

/* The pool has two threads. If both took a bulk job, the last job would never run. */
TEST(pool, keeps_a_thread_free_of_bulk_jobs)
{
    struct file_case fixture = fixture_create(false);
    atomic_int started = 0;
    struct io_job jobs[4];

    for (size_t index = 0; index < 4; index++) {
        jobs[index] = (struct io_job){.run = index < 3 ? wait_for_release : release_waiters,
                                      .done = ignore_done,
                                      .ctx = &started,
                                      .is_bulk = index < 3};
        io_job_start(fixture.loop, &jobs[index]);
    }
    backend_drain(fixture.loop);

    CHECK_INT(atomic_load(&started), -1);
    file_case_destroy(&fixture);
}

/* If all four threads took a background job, the urgent one would never run. */
TEST(pool, keeps_a_thread_for_urgent_jobs)
{
    struct io *io = nullptr;
    struct io_loop *loop = nullptr;
    atomic_int started = 0;
    struct io_job jobs[6];
    CHECK_INT(io_create(&(struct io_options){.job_threads = 4}, &io, nullptr), PYR_OK);
    CHECK_INT(io_loop_create(io, &(struct io_loop_options){.ops_max = 4}, &loop), 0);

    for (size_t index = 0; index < 6; index++) {
        jobs[index] = (struct io_job){.run = index < 5 ? wait_for_release : release_waiters,
                                      .done = ignore_done,
                                      .ctx = &started,
                                      .is_urgent = index == 5};
        io_job_start(loop, &jobs[index]);
        while (index == 4 && atomic_load(&started) < 3) {
            (void)usleep(1000);
        }
        (void)usleep(index == 4 ? 20000 : 0);
    }
    backend_drain(loop);

    CHECK_INT(atomic_load(&started), -1);
    io_loop_destroy(loop);
    io_destroy(io);
}

/* While an unlink is stuck, other jobs run, and a shard leaves a deleted file open rather than wait
 * for its blocks to be freed. */
TEST(pool, frees_disk_blocks_on_the_removal_thread)
{
    struct io *io = nullptr;
    struct io_loop *loop = nullptr;
    struct io_file *file = nullptr;
    struct io_turn turn;
    atomic_int started = 0;
    struct io_job removal = {.run = wait_for_release,
                             .done = ignore_done,
                             .ctx = &started,
                             .is_removal = true};
    struct io_job flush = {.run = release_waiters, .done = ignore_done, .ctx = &started};
    CHECK_INT(io_create(&(struct io_options){.job_threads = 1}, &io, nullptr), PYR_OK);
    CHECK_INT(io_loop_create(
                  io, &(struct io_loop_options){.ops_max = 4, .has_removal_thread = true}, &loop),
              0);
    const char *path = backend_path(backend_dir(io), "deleted");
    CHECK_INT(io_open(io, path, RW, &file), 0);
    CHECK_INT(io_remove(io, path), 0);
    int fd = file_posix_fd(file);
    io_job_start(loop, &removal);

    io_turn_begin(&turn, loop);
    io_close(io, file);
    (void)io_turn_swap(nullptr);
    CHECK(fcntl(fd, F_GETFD) >= 0);
    io_job_start(loop, &flush);
    backend_drain(loop);
    io_loop_destroy(loop);

    CHECK_INT(fcntl(fd, F_GETFD), -1);
    io_destroy(io);
}

static enum pyr_err sync_file(struct io_task *task, struct pyr_error *reterr)
{
    struct file_case *fixture = task->job.ctx;
    int error = io_sync(fixture->io, fixture->file);
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "sync");
}

TEST(turn, counts_blocking_calls_but_not_those_of_tasks)
{
    struct file_case fixture = fixture_create(false);
    struct io_task task = {.job.ctx = &fixture, .run = sync_file};
    struct io_turn turn;
    io_task_start(fixture.loop, &task);
    CHECK_INT(io_task_result(&task, nullptr), PYR_OK);

    io_turn_begin(&turn, fixture.loop);
    io_task_start(fixture.loop, &task);
    CHECK_INT(io_task_result(&task, nullptr), PYR_ERR_BUSY);
    CHECK_INT(io_remove(fixture.io, "/no/such/file"), ENOENT);
    (void)io_turn_swap(nullptr);
    io_task_wait(&task);

    CHECK_INT(io_task_result(&task, nullptr), PYR_OK);
    CHECK_INT(turn.blocking_count, 1);
    CHECK(strcmp(turn.blocking_call, "io_remove(/no/such/file)") == 0);
    file_case_destroy(&fixture);
}

/* With one pool of one thread, the second job would never run. */
TEST(pool, belongs_to_one_loop)
{
    struct io *io = nullptr;
    struct io_loop *loops[2];
    struct io_job jobs[2];
    atomic_int started = 0;
    CHECK_INT(io_create(&(struct io_options){.job_threads = 1}, &io, nullptr), PYR_OK);

    for (size_t index = 0; index < 2; index++) {
        CHECK_INT(io_loop_create(io, &(struct io_loop_options){.ops_max = 4}, &loops[index]), 0);
        jobs[index] = (struct io_job){.run = index == 0 ? wait_for_release : release_waiters,
                                      .done = ignore_done,
                                      .ctx = &started};
        io_job_start(loops[index], &jobs[index]);
        while (atomic_load(&started) == 0) {
            (void)usleep(1000);
        }
    }
    for (size_t index = 0; index < 2; index++) {
        backend_drain(loops[index]);
        io_loop_destroy(loops[index]);
    }

    CHECK_INT(atomic_load(&started), -1);
    io_destroy(io);
}

/* Library threads must not receive the host program's signals. */
TEST(pool, blocks_all_signals)
{
    struct file_case fixture = fixture_create(false);
    struct mask_job job = {.job = {.run = read_mask, .done = ignore_done}};

    io_job_start(fixture.loop, &job.job);
    backend_drain(fixture.loop);

    CHECK_INT(sigismember(&job.blocked, SIGTERM), 1);
    CHECK_INT(sigismember(&job.blocked, SIGXFSZ), 1);
    CHECK_INT(sigismember(&job.blocked, SIGPROF), 0);
    file_case_destroy(&fixture);
}

/* Runs in a child: writes past RLIMIT_FSIZE return EFBIG and raise no signal. */
static int write_above_the_limit(void)
{
    struct rlimit limit = {.rlim_cur = (rlim_t)2 * BLOCK_BYTES, .rlim_max = RLIM_INFINITY};
    /* The limit is reread when a file is opened. */
    bool is_good = setrlimit(RLIMIT_FSIZE, &limit) == 0;
    struct file_case fixture = fixture_create(true);
    int count = 0;
    struct io_op below = write_op(&fixture, 0, &count);
    struct io_op above = write_op(&fixture, 2, &count);
    size_t moved = 0;
    struct bytes span = {fixture.data, BLOCK_BYTES};

    io_submit(fixture.loop, &below);
    io_submit(fixture.loop, &above);
    backend_drain(fixture.loop);
    is_good = is_good && below.error == 0 && above.error == EFBIG;
    is_good = is_good && io_write_at(fixture.io, fixture.file, span, 3 * (int64_t)BLOCK_BYTES, true,
                                     &moved) == EFBIG;
    is_good = is_good && io_allocate(fixture.io, fixture.file, 9 * (int64_t)BLOCK_BYTES) == EFBIG;
    is_good = is_good && io_truncate(fixture.io, fixture.file, 9 * (int64_t)BLOCK_BYTES) == EFBIG;
    is_good = is_good && io_truncate(fixture.io, fixture.file, BLOCK_BYTES) == 0;
    file_case_destroy(&fixture);
    return is_good ? 0 : 1;
}

TEST(file_posix, takes_a_file_size_limit_for_a_full_disk)
{
    if (!BACKEND_CAN_FORK) {
        case_skip("the thread sanitizer has no threads after fork");
    }
    io_destroy(backend_create(&(struct backend_options){0})); /* Only the parent can skip. */
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        _exit(write_above_the_limit());
    }

    int status = 0;
    CHECK_INT(waitpid(child, &status, 0), child);
    CHECK(WIFEXITED(status));
    CHECK_INT(WEXITSTATUS(status), 0);
}

/* The lock reports its holder and is released when that process exits. */
TEST(io_lock, is_held_across_processes)
{
    if (!BACKEND_CAN_FORK) {
        case_skip("the thread sanitizer has no threads after fork");
    }
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "lock");
    int ready[2];
    CHECK_INT(pipe(ready), 0);
    pid_t child = fork();
    if (child == 0) {
        struct io *own = backend_create(&(struct backend_options){0});
        struct io_file *lock = nullptr;
        int64_t holder = 0;
        char byte = io_lock(own, path, &holder, &lock) == 0 ? 'y' : 'n';
        IGNORE_ERROR(write(ready[1], &byte, 1), "the parent checks what it reads");
        (void)pause();
        _exit(0);
    }
    char byte = 0;
    struct io_file *lock = nullptr;
    int64_t holder = 0;
    (void)close(ready[1]);
    CHECK_INT(read(ready[0], &byte, 1), 1);

    int error = io_lock(io, path, &holder, &lock);
    CHECK_INT(kill(child, SIGKILL), 0);
    CHECK_INT(waitpid(child, nullptr, 0), child);
    int later = EWOULDBLOCK;
    for (int round = 0; round < 1000 && later == EWOULDBLOCK; round++) {
        int64_t ignored = 0;
        later = io_lock(io, path, &ignored, &lock);
        (void)sched_yield(); /* io_uring may briefly keep the dead process's file open. */
    }

    CHECK_INT(byte, 'y');
    CHECK_INT(error, EWOULDBLOCK);
    CHECK_INT(holder, child);
    CHECK_INT(later, 0);
    io_close(io, lock);
    (void)close(ready[0]);
    io_destroy(io);
}

/* -- Threads -- */

/* A wait this long means that a wake-up was lost. */
#define HANG_NS (240 * NS_PER_S)

struct waker {
    struct io_loop *loop;
    atomic_int rounds; /* Incremented by the loop's thread, which is woken once per round. */
    atomic_bool is_over;
};

static void *wake_again_and_again(void *ctx)
{
    struct waker *waker = ctx;
    int seen = 0;
    while (!atomic_load(&waker->is_over)) {
        if (atomic_load(&waker->rounds) != seen) {
            seen++;
            io_loop_wake(waker->loop);
        }
    }
    return nullptr;
}

/* A wake-up is never lost, whether it arrives before or during the sleep. IO-5 */
TEST(io_loop_wake, is_never_lost)
{
    for (int helps = 0; helps < 2; helps++) {
        struct file_case fixture = fixture_create(helps);
        struct waker waker = {.loop = fixture.loop};
        pthread_t thread;
        CHECK_INT(pthread_create(&thread, nullptr, wake_again_and_again, &waker), 0);

        bool is_lost = false;
        for (int round = 0; round < 3000 && !is_lost; round++) {
            uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;
            (void)atomic_fetch_add(&waker.rounds, 1);
            io_loop_wait(fixture.loop, end_ns);
            (void)io_loop_dispatch(fixture.loop);
            is_lost = io_now_mono_ns(fixture.io) >= end_ns;
        }
        atomic_store(&waker.is_over, true);
        CHECK_INT(pthread_join(thread, nullptr), 0);

        CHECK(!is_lost);
        file_case_destroy(&fixture);
    }
}

enum { POSTERS = 4, MSGS = 5000 };

struct post_box {
    struct io_mailbox mailbox;
    int next[POSTERS]; /* The next item expected from each sender. */
    int count;
    bool is_in_order;
};

struct msg {
    int poster;
    int number;
};

struct poster {
    struct post_box *box;
    struct msg *msgs;
};

static void receive(struct io_mailbox *mailbox, void *content)
{
    struct post_box *box = mailbox->ctx;
    const struct msg *msg = content;
    box->is_in_order = box->is_in_order && box->next[msg->poster] == msg->number;
    box->next[msg->poster]++;
    box->count++;
}

static void *post_all(void *ctx)
{
    struct poster *poster = ctx;
    for (int index = 0; index < MSGS; index++) {
        while (!io_mailbox_post(&poster->box->mailbox, &poster->msgs[index])) {
            (void)sched_yield();
        }
    }
    return nullptr;
}

/* Many senders and one sleeping loop: each item arrives once, in its sender's order. IO-5, IO-7,
 * IO-8 */
TEST(io_mailbox, delivers_every_item_from_many_threads)
{
    static struct msg msgs[POSTERS][MSGS];
    struct file_case fixture = fixture_create(true);
    struct post_box box = {.is_in_order = true};
    CHECK_INT(io_mailbox_init(&box.mailbox, fixture.loop, 16, receive, &box), 0);
    pthread_t threads[POSTERS];
    struct poster posters[POSTERS];
    for (int index = 0; index < POSTERS; index++) {
        for (int number = 0; number < MSGS; number++) {
            msgs[index][number] = (struct msg){index, number};
        }
        posters[index] = (struct poster){&box, msgs[index]};
        CHECK_INT(pthread_create(&threads[index], nullptr, post_all, &posters[index]), 0);
    }

    uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;
    while (box.count < POSTERS * MSGS && io_now_mono_ns(fixture.io) < end_ns) {
        io_loop_wait(fixture.loop, end_ns);
        (void)io_loop_dispatch(fixture.loop);
    }
    int count = box.count;
    for (int index = 0; index < POSTERS; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }

    CHECK_INT(count, POSTERS * MSGS);
    CHECK(box.is_in_order);
    io_mailbox_deinit(&box.mailbox);
    file_case_destroy(&fixture);
}

/* As in the embedded store: the owner's calls hold a lock, and the wait does not. */
struct shared {
    struct file_case *fixture;
    pthread_mutex_t lock;
    atomic_bool is_over;
    struct io_op op;
    int count;
};

static void *drive(void *ctx)
{
    struct shared *shared = ctx;
    while (!atomic_load(&shared->is_over)) {
        io_loop_wait(shared->fixture->loop, IO_TIME_NEVER);
        (void)pthread_mutex_lock(&shared->lock);
        (void)io_loop_dispatch(shared->fixture->loop);
        (void)pthread_mutex_unlock(&shared->lock);
    }
    return nullptr;
}

/* Submit one round's operation. Return the number completed, or `round` on timeout. */
static int submit_and_await(struct shared *shared, int round, uint64_t end_ns)
{
    (void)pthread_mutex_lock(&shared->lock);
    shared->op = write_op(shared->fixture, round % 8, &shared->count);
    io_submit(shared->fixture->loop, &shared->op);
    (void)pthread_mutex_unlock(&shared->lock);

    int done = round;
    while (done == round && io_now_mono_ns(shared->fixture->io) < end_ns) {
        (void)pthread_mutex_lock(&shared->lock);
        done = shared->count;
        (void)pthread_mutex_unlock(&shared->lock);
        (void)sched_yield();
    }
    return done;
}

/* An operation submitted while another thread is waiting starts at once. */
TEST(io_submit, is_picked_up_while_another_thread_waits)
{
    for (int helps = 0; helps < 2; helps++) {
        struct file_case fixture = fixture_create(helps);
        struct shared shared = {.fixture = &fixture};
        CHECK_INT(pthread_mutex_init(&shared.lock, nullptr), 0);
        pthread_t thread;
        CHECK_INT(pthread_create(&thread, nullptr, drive, &shared), 0);
        uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;

        int done = 0;
        for (int round = 0; round < 200; round++) {
            done = submit_and_await(&shared, round, end_ns);
        }
        atomic_store(&shared.is_over, true);
        io_loop_wake(fixture.loop);
        CHECK_INT(pthread_join(thread, nullptr), 0);

        CHECK_INT(done, 200);
        (void)pthread_mutex_destroy(&shared.lock);
        file_case_destroy(&fixture);
    }
}

struct starter {
    struct file_case *fixture;
    struct io_timer timer;
    pthread_mutex_t *lock;
};

static void ignore_fire(struct io_timer *)
{
}

static void *start_timer(void *ctx)
{
    struct starter *starter = ctx;
    (void)pthread_mutex_lock(starter->lock);
    io_timer_start(starter->fixture->loop, &starter->timer, io_now_mono_ns(starter->fixture->io));
    (void)pthread_mutex_unlock(starter->lock);
    return nullptr;
}

/* A new earliest timer shortens a sleep that is in progress. IO-5 */
TEST(io_timer, ends_the_sleep_of_another_thread)
{
    struct file_case fixture = fixture_create(true);
    pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    struct starter starter = {.fixture = &fixture, .timer = {.fire = ignore_fire}, .lock = &lock};
    uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;
    pthread_t thread;
    CHECK_INT(pthread_create(&thread, nullptr, start_timer, &starter), 0);

    size_t delivered = 0;
    while (delivered == 0 && io_now_mono_ns(fixture.io) < end_ns) {
        io_loop_wait(fixture.loop, end_ns);
        (void)pthread_mutex_lock(&lock);
        delivered = io_loop_dispatch(fixture.loop);
        (void)pthread_mutex_unlock(&lock);
    }
    CHECK_INT(pthread_join(thread, nullptr), 0);

    CHECK_INT(delivered, 1);
    CHECK(io_now_mono_ns(fixture.io) < end_ns);
    file_case_destroy(&fixture);
}

enum { LEFT_BEHIND = 8 };

struct leaver {
    struct file_case *fixture;
    struct io_op ops[LEFT_BEHIND];
    int count;
};

static void *submit_and_leave(void *ctx)
{
    struct leaver *leaver = ctx;
    for (int index = 0; index < LEFT_BEHIND; index++) {
        leaver->ops[index] = write_op(leaver->fixture, index, &leaver->count);
        if (index % 2 == 1) {
            leaver->ops[index].kind = IO_OP_SYNC;
            leaver->ops[index].count = 0;
        }
        io_submit(leaver->fixture->loop, &leaver->ops[index]);
    }
    io_loop_flush(leaver->fixture->loop);
    return nullptr;
}

/* A thread may exit with writes in flight. The kernel cancels them (ECANCELED), and the backend
 * resubmits them. */
TEST(io_submit, survives_the_end_of_the_submitting_thread)
{
    for (int round = 0; round < 50; round++) {
        struct file_case fixture = fixture_create(round % 2 == 0);
        struct leaver leaver = {.fixture = &fixture};
        pthread_t thread;
        memset(fixture.data, 'x', (size_t)LEFT_BEHIND * BLOCK_BYTES);
        CHECK_INT(pthread_create(&thread, nullptr, submit_and_leave, &leaver), 0);
        CHECK_INT(pthread_join(thread, nullptr), 0);

        backend_drain(fixture.loop);

        CHECK_INT(leaver.count, LEFT_BEHIND);
        for (int index = 0; index < LEFT_BEHIND; index++) {
            CHECK_INT(leaver.ops[index].error, 0);
        }
        file_case_destroy(&fixture);
    }
}

/* The thread that armed the ring's wake-up read may also exit. */
TEST(io_loop_wake, reaches_a_loop_whose_last_driver_has_ended)
{
    struct file_case fixture = fixture_create(true);
    struct leaver leaver = {.fixture = &fixture};
    pthread_t thread;
    CHECK_INT(pthread_create(&thread, nullptr, submit_and_leave, &leaver), 0);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    backend_drain(fixture.loop);
    struct waker waker = {.loop = fixture.loop};
    CHECK_INT(pthread_create(&thread, nullptr, wake_again_and_again, &waker), 0);
    uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;

    for (int round = 0; round < 100; round++) {
        (void)atomic_fetch_add(&waker.rounds, 1);
        io_loop_wait(fixture.loop, end_ns);
    }
    bool was_in_time = io_now_mono_ns(fixture.io) < end_ns;
    atomic_store(&waker.is_over, true);
    CHECK_INT(pthread_join(thread, nullptr), 0);

    CHECK(was_in_time);
    file_case_destroy(&fixture);
}

static struct io_loop *signalled_loop;
static volatile sig_atomic_t errno_after_wake;

static void wake_in_handler(int)
{
    int errno_before = errno;
    errno = 77;
    io_loop_wake(signalled_loop);
    errno_after_wake = errno;
    errno = errno_before;
}

/* A signal handler can wake a sleeping loop, and errno is preserved. */
TEST(io_loop_wake, may_be_called_in_a_signal_handler)
{
    struct file_case fixture = fixture_create(true);
    signalled_loop = fixture.loop;
    struct sigaction action = {.sa_handler = wake_in_handler};
    struct sigaction before;
    struct itimerval soon = {.it_value = {.tv_usec = 20000}};
    CHECK_INT(sigaction(SIGALRM, &action, &before), 0);
    uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;

    CHECK_INT(setitimer(ITIMER_REAL, &soon, nullptr), 0);
    while (errno_after_wake == 0 && io_now_mono_ns(fixture.io) < end_ns) {
        io_loop_wait(fixture.loop, end_ns);
    }

    CHECK_INT(errno_after_wake, 77);
    CHECK(io_now_mono_ns(fixture.io) < end_ns);
    CHECK_INT(sigaction(SIGALRM, &before, nullptr), 0);
    file_case_destroy(&fixture);
}

/* -- Watching a descriptor -- */

struct feeder {
    int fd;
    _Atomic uint32_t taken;
};

/* Write a byte once the previous one was read. */
static void *feed(void *ctx)
{
    struct feeder *feeder = ctx;
    for (uint32_t count = 0; count < case_scale(5000); count++) {
        while (atomic_load(&feeder->taken) < count) {
            (void)sched_yield();
        }
        CHECK_INT(write(feeder->fd, "a", 1), 1);
    }
    return nullptr;
}

/* An epoll set with one edge-triggered pipe, whose events a loop collects. */
struct collected {
    int epoll;
    int pipe_fds[2];
    struct epoll_batch batch;
};

static void collected_open(struct collected *set, struct io_loop *loop, uint32_t index)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = set};

    *set = (struct collected){.epoll = epoll_create1(EPOLL_CLOEXEC)};
    CHECK_INT(pipe2(set->pipe_fds, O_CLOEXEC | O_NONBLOCK), 0);
    CHECK_INT(epoll_ctl(set->epoll, EPOLL_CTL_ADD, set->pipe_fds[0], &event), 0);
    CHECK_INT(io_loop_watch(loop, index, set->epoll), 0);
    io_loop_collect(loop, index, &set->batch);
}

/* Return the number of new events of @set, as its owner would find them after a wait. */
static uint32_t collected_take(struct collected *set, struct io_loop *loop, uint32_t index)
{
    struct epoll_event events[EPOLL_BATCH_EVENTS_MAX];

    uint32_t count =
        io_loop_may_read(loop, index) ? epoll_batch_take(&set->batch, set->epoll, events) : 0;
    CHECK(count == 0 || events[0].data.ptr == set);
    return count;
}

static void expect_one_edge(const struct file_case *fixture,
                            struct collected *set,
                            uint32_t index,
                            bool is_reaped_early,
                            uint64_t end_ns)
{
    struct io_loop *loop = fixture->loop;

    io_loop_wait(loop, io_now_mono_ns(fixture->io) + NS_PER_MS);
    CHECK_INT(collected_take(set, loop, index), 0);
    CHECK_INT(write(set->pipe_fds[1], "a", 1), 1);
    if (is_reaped_early) {
        (void)io_loop_dispatch(loop);
    }
    io_loop_wait(loop, end_ns); /* IO-13 */
    CHECK_INT(collected_take(set, loop, index), 1);
}

TEST(io_loop_collect, delivers_each_edge_once_and_none_that_was_forgotten)
{
    struct file_case fixture = fixture_create(true);
    struct io_loop *loop = fixture.loop;
    static struct collected sets[IO_WATCHES_MAX];
    uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;
    for (uint32_t index = 0; index < IO_WATCHES_MAX; index++) {
        collected_open(&sets[index], loop, index);
    }

    for (uint32_t index = 0; index < IO_WATCHES_MAX; index++) {
        struct collected *set = &sets[index];
        expect_one_edge(&fixture, set, index, false, end_ns);
        expect_one_edge(&fixture, set, index, true, end_ns);

        io_loop_wait(loop, io_now_mono_ns(fixture.io) + NS_PER_MS);
        CHECK_INT(write(set->pipe_fds[1], "a", 1), 1);
        io_loop_collect(loop, index, nullptr);
        CHECK_INT(collected_take(set, loop, index), 1);

        io_loop_collect(loop, index, &set->batch);
        CHECK_INT(write(set->pipe_fds[1], "a", 1), 1);
        io_loop_wait(loop, end_ns);
        CHECK_INT(epoll_ctl(set->epoll, EPOLL_CTL_DEL, set->pipe_fds[0], nullptr), 0);
        epoll_batch_forget(&set->batch, set);
        CHECK_INT(collected_take(set, loop, index), 0);
    }
    CHECK(io_now_mono_ns(fixture.io) < end_ns);

    for (uint32_t index = 0; index < IO_WATCHES_MAX; index++) {
        io_loop_collect(loop, index, nullptr);
    }
    file_case_destroy(&fixture);
    for (uint32_t index = 0; index < IO_WATCHES_MAX; index++) {
        (void)close(sets[index].epoll);
        (void)close(sets[index].pipe_fds[0]);
        (void)close(sets[index].pipe_fds[1]);
    }
}

/* A node's thread waits for the disk and the network in one call, and must wake for either. */
TEST(io_loop_watch, ends_a_wait_when_there_is_something_to_read)
{
    struct file_case fixture = fixture_create(true);
    struct feeder feeder;
    int pipe_fds[2];
    pthread_t thread;
    char byte = 0;
    int written = 0;
    uint64_t end_ns = io_now_mono_ns(fixture.io) + HANG_NS;
    CHECK_INT(pipe2(pipe_fds, O_CLOEXEC | O_NONBLOCK), 0);
    feeder = (struct feeder){.fd = pipe_fds[1]};
    memset(fixture.data, 'x', BLOCK_BYTES);
    CHECK_INT(io_loop_watch(fixture.loop, 1, pipe_fds[0]), 0);

    CHECK_INT(pthread_create(&thread, nullptr, feed, &feeder), 0);
    while (feeder.taken < case_scale(5000) && io_now_mono_ns(fixture.io) < end_ns) {
        struct io_op op = write_op(&fixture, 0, &written);
        bool must_write = feeder.taken % 100 == 0;
        if (must_write) {
            io_submit(fixture.loop, &op);
        }
        io_loop_wait(fixture.loop, end_ns);
        feeder.taken += io_loop_may_read(fixture.loop, 1) && read(pipe_fds[0], &byte, 1) == 1;
        if (must_write) {
            backend_drain(fixture.loop);
        }
    }
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_INT(feeder.taken, case_scale(5000));
    CHECK(io_now_mono_ns(fixture.io) < end_ns);

    /* A wait that times out knows that there is nothing to read. */
    bool may_read = true;
    while (may_read && io_now_mono_ns(fixture.io) < end_ns) {
        io_loop_wait(fixture.loop, io_now_mono_ns(fixture.io) + NS_PER_MS);
        may_read = io_loop_may_read(fixture.loop, 1);
    }
    CHECK(!may_read);

    /* An unwatched descriptor must not end a wait, or this loop would spin. */
    CHECK_INT(io_loop_watch(fixture.loop, 1, -1), 0);
    CHECK_INT(write(pipe_fds[1], "a", 1), 1);
    uint32_t waits = 0;
    uint64_t soon_ns = io_now_mono_ns(fixture.io) + 20 * NS_PER_MS;
    for (; io_now_mono_ns(fixture.io) < soon_ns; waits++) {
        io_loop_wait(fixture.loop, soon_ns);
        (void)io_loop_dispatch(fixture.loop);
    }
    CHECK(waits < 100);
    file_case_destroy(&fixture);
    (void)close(pipe_fds[0]);
    (void)close(pipe_fds[1]);
}

/* -- Memory -- */

/* Any allocation while creating a loop may fail without a leak. IO-9 */
TEST(io_alloc, survives_any_allocation_failure)
{
    struct io *io = backend_create(&(struct backend_options){0});
    const char *path = backend_path(backend_dir(io), "a");
    int error = ENOMEM;
    uint64_t nth = 0;

    while (error == ENOMEM) {
        struct io_file *file = nullptr;
        struct io_loop *loop = nullptr;
        struct io_entries entries = {0};
        io_testing_fail_allocation(io, ++nth);
        error = io_open(io, path, RW, &file);
        error =
            error != 0 ? error : io_loop_create(io, &(struct io_loop_options){.ops_max = 2}, &loop);
        error = error != 0 ? error : io_list(io, ".", &entries);
        io_testing_fail_allocation(io, 0);
        io_entries_free(io, &entries);
        io_loop_destroy(loop);
        io_close(io, file);
        CHECK_INT(io_testing_allocations_live(io), 0);
    }

    CHECK_INT(error, 0);
    CHECK(nth >= 4);
    io_destroy(io);
}

struct pinning {
    uint32_t index;
    cpu_set_t allowed, pinned, child;
};

static void *read_affinity(void *cores)
{
    (void)sched_getaffinity(0, sizeof(cpu_set_t), cores);
    return nullptr;
}

static void *pin_and_start_child(void *ctx)
{
    struct pinning *pinning = ctx;
    struct affinity_place place;
    pthread_t child;
    if (sched_setaffinity(0, sizeof pinning->allowed, &pinning->allowed) == 0 &&
        affinity_pin(pinning->index, &place, nullptr) == PYR_OK &&
        kernel_thread_start(&child, "child", read_affinity, &pinning->child) == 0) {
        (void)pthread_join(child, nullptr);
    }
    return read_affinity(&pinning->pinned);
}

static cpu_set_t pinned_within(const cpu_set_t *allowed, int index)
{
    struct pinning pinning = {.index = (uint32_t)index, .allowed = *allowed};
    pthread_t thread;
    CHECK_INT(kernel_thread_start(&thread, "pinned", pin_and_start_child, &pinning), 0);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_INT(CPU_COUNT(&pinning.pinned), 1);
    CHECK(CPU_EQUAL(&pinning.child, allowed));
    return pinning.pinned;
}

TEST(affinity, uses_each_allowed_core_and_is_not_inherited)
{
    cpu_set_t allowed = {0};
    cpu_set_t used = {0};
    (void)read_affinity(&allowed);
    for (int index = 0; index < CPU_COUNT(&allowed); index++) {
        cpu_set_t core = pinned_within(&allowed, index);
        cpu_set_t only = pinned_within(&core, 3);
        CHECK(CPU_EQUAL(&only, &core));
        CPU_OR(&used, &used, &core);
    }
    CHECK(CPU_EQUAL(&used, &allowed));
}
