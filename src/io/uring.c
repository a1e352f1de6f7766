/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The io_uring event loop backend.
 *
 * Each loop has one ring. Each operation in flight has a slot, whose index is its user_data.
 * Operations beyond ops_max wait in a list, and both ring queues are larger than ops_max, so
 * neither can overflow. One lock guards the ring, slots and list; the thread in io_loop_wait does
 * not hold it while asleep. One system call submits the new operations and then sleeps. A read of
 * an eventfd is in the ring during every sleep, so writing to that eventfd wakes the thread. So
 * is a poll of each watched descriptor, or an epoll_wait that collects its events (epoll_batch.h).
 *
 * Error handling:
 *   short transfer          reported; io/full_io.h resumes it at a block boundary
 *   ECANCELED               the submitting thread has exited; resubmitted
 *   EAGAIN, EINTR           resubmitted a bounded number of times
 *   EAGAIN, EBUSY on enter  stays in the submission queue; retried within a millisecond
 *   EOPNOTSUPP (RWF_DSYNC)  all durable writes become a write and then an fdatasync; the two are
 *                           not linked, because a short write would break the link
 *   other errors on enter   the ring is unusable; all current and later operations fail with EIO
 *
 * Threads: see io/loop.h. Memory: operations and buffers stay pinned until completion.
 */
#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <link.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "io/affinity.h"
#include "io/epoll_batch.h"
#include "io/file_posix.h"
#include "io/loop.h"
#include "io/mutex.h"

/* The user_data of the read that waits for wake-ups. */
#define WAKE_SLOT UINT64_MAX

/* The user_data of the polls on the descriptors that were passed to io_loop_watch() start here. */
#define WATCH_SLOT (WAKE_SLOT - IO_WATCHES_MAX)

/* The user_data of the request that cancels one of those. */
#define CANCEL_SLOT (WATCH_SLOT - 1)

/* The ring's entries besides those of the slots. */
#define OWN_ENTRIES (2 + IO_WATCHES_MAX)

/* Maximum bytes per operation; the kernel's own limit is just below 2 GiB. */
#define TRANSFER_BYTES_MAX (1U << 30)

/* From Linux 6.15, which is newer than the liburing of Debian 12. */
#define URING_FEAT_NO_IOWAIT  (1U << 17)
#define URING_ENTER_NO_IOWAIT (1U << 7)
#define URING_OP_EPOLL_WAIT   59

enum {
    REISSUES_MAX = 64, /* Retries of one operation after transient errors. */
    CQES_BATCH = 32,   /* Completions taken at once. */
    /* Kernel threads for the file operations of a ring. The default is four per CPU, all of which
     * a shard's segment flushes could occupy while a WAL write waits. */
    KERNEL_WORKERS_MAX = 64,
    SLOT_NONE = -1,
};

struct slot {
    struct io_op *op;  /* The operation in flight; NULL if this slot is free. */
    bool has_flag;     /* Submitted with RWF_DSYNC. */
    bool is_syncing;   /* The write is done; its fdatasync is in flight. */
    uint32_t reissues; /* Number of times the operation was resubmitted. */
    size_t count;      /* Bytes written, while is_syncing. */
    int32_t next_free;
};

/* The request that the ring has for a watched descriptor. */
enum watch_request { REQUEST_NONE, REQUEST_POLL, REQUEST_EPOLL_WAIT };

struct uring_loop {
    struct io_loop base;

    struct io_mutex lock; /* Guards all below but wake_fd. */
    struct io_uring ring;
    bool is_dead;
    struct io_op *waiting_first; /* Operations waiting for space in the ring, oldest first. */
    struct io_op *waiting_last;
    int32_t slot_free; /* The first free slot, or SLOT_NONE. */
    uint32_t slots_used;
    bool is_wake_armed;
    uint64_t wake_value; /* Target of the eventfd read. */
    int wake_fd;
    enum watch_request watch_requests[IO_WATCHES_MAX];
    bool lacks_epoll_wait; /* The kernel has refused URING_OP_EPOLL_WAIT. */
    uint32_t slot_count;
    struct slot slots[];
};

static struct uring_loop *uring_of(struct io_loop *loop)
{
    return container_of(loop, struct uring_loop, base);
}

/* -- Probing -- */

static int match_valgrind_library(struct dl_phdr_info *library, size_t, void *)
{
    return strstr(library->dlpi_name, "/vgpreload_core-") != nullptr;
}

/* Valgrind runs one thread at a time, and does not switch to another while one sleeps in a ring. It
 * also does not see what the kernel writes to buffers. */
static bool is_under_valgrind(void)
{
    return dl_iterate_phdr(match_valgrind_library, nullptr) != 0;
}

int uring_probe(void)
{
    static const int opcodes[] = {IORING_OP_READ, IORING_OP_WRITE, IORING_OP_FSYNC};
    struct io_uring ring;

    if (is_under_valgrind()) {
        return ENOSYS;
    }
    int result = io_uring_queue_init(2, &ring, 0);
    if (result < 0) {
        return -result;
    }
    /* Waiting with a timeout needs Linux 5.11; treat older kernels as unsupported. */
    bool is_good = (ring.features & IORING_FEAT_EXT_ARG) != 0;
    struct io_uring_probe *probe = io_uring_get_probe_ring(&ring);
    is_good = is_good && probe;
    for (size_t index = 0; is_good && index < COUNT_OF(opcodes); index++) {
        is_good = io_uring_opcode_supported(probe, opcodes[index]);
    }
    io_uring_free_probe(probe);
    io_uring_queue_exit(&ring);
    return is_good ? 0 : ENOSYS;
}

/* -- Slots -- */

/* End the operation in slot `index` with its result. The lock is held. */
static void slot_complete(struct uring_loop *loop, uint32_t index, int error, size_t count)
{
    struct slot *slot = &loop->slots[index];
    struct io_op *op = slot->op;
    ASSERT(op); /* IO-1 */

    *slot = (struct slot){.next_free = loop->slot_free};
    loop->slot_free = (int32_t)index;
    loop->slots_used--;
    loop_op_completed(&loop->base, op, error, count);
}

/* Put the operation in slot `index` into the submission ring. The lock is held. */
static void slot_issue(struct uring_loop *loop, uint32_t index)
{
    ASSERT(index < loop->slot_count);
    struct slot *slot = &loop->slots[index];
    const struct io_op *op = slot->op;
    ASSERT(op); /* IO-1 */
    struct io_uring_sqe *sqe = io_uring_get_sqe(&loop->ring);
    ASSERT(sqe); /* The ring is sized for all in-flight operations plus OWN_ENTRIES. */

    int fd = file_posix_fd(op->file);
    unsigned count = op->count < TRANSFER_BYTES_MAX ? (unsigned)op->count : TRANSFER_BYTES_MAX;
    slot->has_flag = false;
    if (op->kind == IO_OP_SYNC || slot->is_syncing) {
        io_uring_prep_fsync(sqe, fd, IORING_FSYNC_DATASYNC);
    } else if (op->kind == IO_OP_READ) {
        io_uring_prep_read(sqe, fd, op->data, count, (uint64_t)op->position);
    } else if (op->kind == IO_OP_WRITE_BACK) {
        io_uring_prep_sync_file_range(sqe, fd, count, (uint64_t)op->position,
                                      FILE_POSIX_WRITE_BACK_FLAGS);
    } else {
        struct kernel *kernel = kernel_of(loop->base.io);
        slot->has_flag = op->is_durable && !op->syncs_separately &&
                         !atomic_load_explicit(&kernel->without_dsync, memory_order_relaxed);
        io_uring_prep_write(sqe, fd, op->data, count, (uint64_t)op->position);
        if (slot->has_flag && !MUTANT(no_durable_flag_uring)) {
            sqe->rw_flags = RWF_DSYNC;
        }
    }
    /* Without IOSQE_ASYNC, the kernel may copy or pin the data on the submitting thread. */
    io_uring_sqe_set_flags(sqe, op->is_background ? IOSQE_ASYNC : 0);
    io_uring_sqe_set_data64(sqe, index);
}

/* Submit a read of the wakeup eventfd to io_uring, unless one is pending. The lock is held. */
static void wake_arm(struct uring_loop *loop)
{
    if (loop->is_wake_armed) {
        return;
    }
    struct io_uring_sqe *sqe = io_uring_get_sqe(&loop->ring);
    ASSERT(sqe);
    io_uring_prep_read(sqe, loop->wake_fd, &loop->wake_value, sizeof loop->wake_value, 0);
    io_uring_sqe_set_data64(sqe, WAKE_SLOT);
    loop->is_wake_armed = true;
}

/* Keep a request for each watched descriptor in the ring. The lock is held. */
static void watches_arm(struct uring_loop *loop)
{
    for (uint32_t index = 0; index < IO_WATCHES_MAX; index++) {
        const struct loop_watch *watch = &loop->base.watches[index];
        struct epoll_batch *batch = watch->batch;
        uint32_t space = EPOLL_BATCH_EVENTS_MAX - (batch ? batch->count : 0);
        bool can_arm = watch->fd >= 0 && space > 0;
        if (batch) {
            batch->is_current = can_arm && !loop->lacks_epoll_wait;
        }
        if (!can_arm || loop->watch_requests[index] != REQUEST_NONE) {
            continue;
        }
        struct io_uring_sqe *sqe = io_uring_get_sqe(&loop->ring);
        ASSERT(sqe);
        if (batch && !loop->lacks_epoll_wait) {
            io_uring_prep_rw(URING_OP_EPOLL_WAIT, sqe, watch->fd, batch->incoming, space, 0);
            loop->watch_requests[index] = REQUEST_EPOLL_WAIT;
        } else {
            io_uring_prep_poll_add(sqe, watch->fd, POLLIN);
            loop->watch_requests[index] = REQUEST_POLL;
        }
        io_uring_sqe_set_data64(sqe, WATCH_SLOT + index);
    }
}

/* Fail all operations with EIO, because the ring is unusable. The lock is held. */
static void fail_ring(struct uring_loop *loop)
{
    loop->is_dead = true;
    for (uint32_t index = 0; index < loop->slot_count; index++) {
        if (loop->slots[index].op) {
            slot_complete(loop, index, EIO, 0);
        }
    }
    while (loop->waiting_first) {
        struct io_op *op = loop->waiting_first;
        loop->waiting_first = op->next;
        loop_op_completed(&loop->base, op, EIO, 0);
    }
    loop->waiting_last = nullptr;
}

/* -- Completions -- */

/* Handle the @result of the in-flight operation at loop->slots[@index]. The caller holds the loop's
 * lock. */
static void slot_result(struct uring_loop *loop, uint32_t index, int32_t result)
{
    ASSERT(index < loop->slot_count);
    struct slot *slot = &loop->slots[index];
    const struct io_op *op = slot->op;
    ASSERT(op); /* IO-1 */
    bool is_write = op->kind == IO_OP_WRITE && !slot->is_syncing;

    bool was_refused = is_write && slot->has_flag && result == -EOPNOTSUPP;
    if (was_refused) {
        struct kernel *kernel = kernel_of(loop->base.io);
        atomic_store_explicit(&kernel->without_dsync, true, memory_order_relaxed);
    }
    bool is_transient = result == -ECANCELED || result == -EAGAIN || result == -EINTR;
    if (was_refused || (is_transient && slot->reissues < REISSUES_MAX)) {
        slot->reissues++;
        slot_issue(loop, index);
        return;
    }
    if (op->kind == IO_OP_WRITE_BACK) {
        int error = file_posix_write_back_error(-result);
        slot_complete(loop, index, error, error == 0 ? op->count : 0);
        return;
    }
    if (result < 0) {
        slot_complete(loop, index, -result, 0);
        return;
    }
    if (is_write && op->is_durable && !slot->has_flag) {
        slot->is_syncing = true; /* IO-2: a durable write completes only after its fdatasync. */
        slot->count = (size_t)result;
        slot_issue(loop, index);
        return;
    }
    slot_complete(loop, index, 0, slot->is_syncing ? slot->count : (size_t)result);
}

static void watch_result(struct uring_loop *loop, uint32_t index, int32_t result)
{
    struct epoll_batch *batch = loop->base.watches[index].batch;
    bool was_collecting = loop->watch_requests[index] == REQUEST_EPOLL_WAIT;

    loop->watch_requests[index] = REQUEST_NONE;
    if (was_collecting && result > 0) {
        size_t bytes = (size_t)result * sizeof *batch->incoming;
        ASSERT(batch->count + (uint32_t)result <= EPOLL_BATCH_EVENTS_MAX);
        memcpy(batch->events + batch->count, batch->incoming, bytes);
        memset(batch->incoming, 0, bytes);
        batch->count += (uint32_t)result;
    } else if (was_collecting && result != -ECANCELED) {
        loop->lacks_epoll_wait = true;
    }
}

static void reap_one(struct uring_loop *loop, const struct io_uring_cqe *cqe)
{
    if (cqe->user_data == WAKE_SLOT) {
        loop->is_wake_armed = false;
    } else if (cqe->user_data >= WATCH_SLOT) {
        watch_result(loop, (uint32_t)(cqe->user_data - WATCH_SLOT), cqe->res);
    } else if (cqe->user_data != CANCEL_SLOT) {
        slot_result(loop, (uint32_t)cqe->user_data, cqe->res);
    }
}

/* Take all completions from the ring. The lock is held. */
static void reap(struct uring_loop *loop)
{
    struct io_uring_cqe *cqes[CQES_BATCH];
    unsigned count = loop->is_dead ? 0 : CQES_BATCH;

    while (count == CQES_BATCH) {
        count = io_uring_peek_batch_cqe(&loop->ring, cqes, CQES_BATCH);
        for (unsigned index = 0; index < count; index++) {
            reap_one(loop, cqes[index]);
        }
        io_uring_cq_advance(&loop->ring, count);
    }
}

/* -- Submissions -- */

/* Put waiting operations into the ring, as many as may be in flight. The lock is held. */
static void fill_ring(struct uring_loop *loop)
{
    while (loop->waiting_first && loop->slot_free != SLOT_NONE) {
        struct io_op *op = loop->waiting_first;
        loop->waiting_first = op->next;
        loop->waiting_last = op->next ? loop->waiting_last : nullptr;
        op->next = nullptr;
        uint32_t index = (uint32_t)loop->slot_free;
        loop->slot_free = loop->slots[index].next_free;
        loop->slots_used++;
        loop->slots[index] = (struct slot){.op = op, .next_free = SLOT_NONE};
        slot_issue(loop, index);
    }
}

/* Show the ring's new entries to the kernel, as io_uring_submit() does before its system call, and
 * return their number. The lock is held. liburing has no function for this, and those that also
 * wait would need the lock for the whole sleep. */
static unsigned publish_entries(struct uring_loop *loop)
{
    struct io_uring_sq *queue = &loop->ring.sq;

    queue->sqe_head = queue->sqe_tail;
    io_uring_smp_store_release(queue->ktail, queue->sqe_tail);
    return io_uring_sq_ready(&loop->ring);
}

/* Fill the ring and submit it. The lock is held. */
static void flush(struct uring_loop *loop)
{
    if (loop->is_dead) {
        fail_ring(loop); /* Fail operations submitted since the ring died. */
        return;
    }
    fill_ring(loop);

    int result = 1;
    while (result > 0 && io_uring_sq_ready(&loop->ring) > 0) {
        result = io_uring_submit(&loop->ring);
    }
    bool is_short = result == -EAGAIN || result == -EBUSY || result == -EINTR;
    if (result < 0 && !is_short) {
        fail_ring(loop);
    }
}

static void uring_submit(struct io_loop *base, struct io_op *op)
{
    struct uring_loop *loop = uring_of(base);
    if (op->kind == IO_OP_WRITE && file_posix_is_above_limit(base->io, op->position + 1)) {
        loop_op_completed(base, op, EFBIG, 0);
        return;
    }

    io_mutex_lock(&loop->lock);
    if (loop->waiting_last) {
        loop->waiting_last->next = op;
    } else {
        loop->waiting_first = op;
    }
    loop->waiting_last = op;
    /* The thread in io_loop_wait sets is_waiting before it takes the lock. So either that thread
     * submits this operation, or this thread sees the flag and submits it here. */
    if (atomic_load(&base->is_waiting)) {
        flush(loop);
    }
    io_mutex_unlock(&loop->lock);
}

static void uring_flush(struct io_loop *base)
{
    struct uring_loop *loop = uring_of(base);

    io_mutex_lock(&loop->lock);
    flush(loop);
    io_mutex_unlock(&loop->lock);
}

/* Reap completions, then submit waiting and retried operations. The lock is held. */
static void reap_and_refill(struct uring_loop *loop)
{
    reap(loop);
    if (!loop->is_dead && (loop->waiting_first || io_uring_sq_ready(&loop->ring) > 0)) {
        flush(loop);
    }
}

static void uring_reap(struct io_loop *base)
{
    struct uring_loop *loop = uring_of(base);

    io_mutex_lock(&loop->lock);
    /* IO-5: if a thread is waiting on the ring, leave the completions to it. Taking them here could
     * consume its wake-up and leave it asleep. */
    if (!atomic_load(&base->is_waiting)) {
        reap_and_refill(loop);
    }
    io_mutex_unlock(&loop->lock);
}

/* -- Waiting -- */

static struct __kernel_timespec time_left(struct io *io, uint64_t until_ns)
{
    uint64_t now_ns = io_now_mono_ns(io);
    uint64_t left_ns = until_ns > now_ns ? until_ns - now_ns : 0;

    return (struct __kernel_timespec){.tv_sec = (int64_t)(left_ns / NS_PER_S),
                                      .tv_nsec = (long long)(left_ns % NS_PER_S)};
}

/* Submit @entry_count entries, and sleep in the kernel until a completion arrives or the deadline
 * passes. The kernel does not sleep if it takes fewer entries, as when another thread has submitted
 * them. Return 0, or an errno value if the ring has become unusable. */
static int sleep_in_ring(struct uring_loop *loop,
                         unsigned entry_count,
                         uint64_t until_ns,
                         bool is_idle)
{
    struct __kernel_timespec left = time_left(loop->base.io, until_ns);
    struct io_uring_getevents_arg argument = {
        .ts = until_ns == IO_TIME_NEVER ? 0 : (uint64_t)(uintptr_t)&left};

    /* A read of the eventfd is always pending, so Linux would count idle time as iowait. */
    bool hides_iowait = is_idle && (loop->ring.features & URING_FEAT_NO_IOWAIT) != 0;
    unsigned flags =
        IORING_ENTER_GETEVENTS | IORING_ENTER_EXT_ARG | (hides_iowait ? URING_ENTER_NO_IOWAIT : 0);

    int result = io_uring_enter2((unsigned)loop->ring.ring_fd, entry_count, 1, flags,
                                 (void *)&argument, sizeof argument);
    bool is_fine = result >= 0 || result == -ETIME || result == -EINTR || result == -EAGAIN ||
                   result == -EBUSY;
    return is_fine ? 0 : -result;
}

/* Submit the ring's entries, and sleep until @until_ns at the latest. The lock is held, except
 * during the sleep. If @is_stuck, the kernel has just refused entries. */
static void submit_and_sleep(struct uring_loop *loop, uint64_t until_ns, bool is_stuck)
{
    if (is_stuck) {
        uint64_t soon_ns = io_now_mono_ns(loop->base.io) + NS_PER_MS;
        until_ns = MIN(soon_ns, until_ns);
        flush(loop);
    }
    unsigned entry_count = is_stuck ? 0 : publish_entries(loop);
    bool is_idle = loop->slots_used == 0;

    io_mutex_unlock(&loop->lock);
    int error = sleep_in_ring(loop, entry_count, until_ns, is_idle);
    io_mutex_lock(&loop->lock);
    if (error != 0) {
        fail_ring(loop);
    }
}

/* Timers, mailboxes and jobs still work without the ring. */
static void wait_without_ring(struct uring_loop *loop, uint64_t deadline_ns)
{
    struct io_loop *base = &loop->base;

    uring_flush(base);
    if (loop_sleep_begin(base, deadline_ns)) {
        kernel_sleep_watching(loop->wake_fd, base->watches,
                              loop_sleep_deadline_ns(base, deadline_ns));
        loop_sleep_end(base);
    }
}

static void uring_wait(struct io_loop *base, uint64_t deadline_ns)
{
    struct uring_loop *loop = uring_of(base);

    io_mutex_lock(&loop->lock);
    if (loop->is_dead) {
        io_mutex_unlock(&loop->lock);
        wait_without_ring(loop, deadline_ns);
        return;
    }
    bool is_stuck = io_uring_sq_ready(&loop->ring) > 0;
    reap(loop);
    fill_ring(loop);
    wake_arm(loop);
    watches_arm(loop);
    if (loop_sleep_begin(base, deadline_ns)) {
        submit_and_sleep(loop, loop_sleep_deadline_ns(base, deadline_ns), is_stuck);
        loop_sleep_end(base);
    } else {
        flush(loop);
    }
    reap_and_refill(loop);

    /* A request that the kernel has taken completes as soon as its descriptor is readable. */
    bool is_submitted = !loop->is_dead && io_uring_sq_ready(&loop->ring) == 0;
    for (size_t index = 0; index < IO_WATCHES_MAX; index++) {
        base->watches[index].is_quiet = is_submitted && loop->watch_requests[index] != REQUEST_NONE;
    }
    io_mutex_unlock(&loop->lock);
}

static void uring_kick(struct io_loop *loop)
{
    uint64_t one = 1;

    IGNORE_ERROR(write(uring_of(loop)->wake_fd, &one, sizeof one),
                 "if the counter is full, a wake-up is pending");
}

static int uring_prepare_watch(struct io_loop *)
{
    return 0;
}

static void uring_end_collecting(struct io_loop *base, uint32_t index)
{
    struct uring_loop *loop = uring_of(base);

    io_mutex_lock(&loop->lock);
    if (loop->watch_requests[index] == REQUEST_EPOLL_WAIT && !loop->is_dead) {
        struct io_uring_sqe *sqe = io_uring_get_sqe(&loop->ring);
        ASSERT(sqe);
        io_uring_prep_cancel64(sqe, WATCH_SLOT + index, 0);
        io_uring_sqe_set_data64(sqe, CANCEL_SLOT);
    }
    while (loop->watch_requests[index] == REQUEST_EPOLL_WAIT && !loop->is_dead) {
        submit_and_sleep(loop, IO_TIME_NEVER, false);
        reap(loop);
    }
    io_mutex_unlock(&loop->lock);
}

/* -- Creating and destroying -- */

static int ring_create(struct uring_loop *loop)
{
    /* Try the newest flags first; old kernels return EINVAL. With SUBMIT_ALL, one bad operation
     * does not block later ones. */
    static const unsigned flags[] = {IORING_SETUP_SUBMIT_ALL, 0};
    int result = -EINVAL;

    for (size_t index = 0; index < COUNT_OF(flags) && result == -EINVAL; index++) {
        struct io_uring_params params = {.flags = flags[index] | IORING_SETUP_CLAMP};
        result = io_uring_queue_init_params(loop->slot_count + OWN_ENTRIES, &loop->ring, &params);
    }
    if (result < 0) {
        return -result;
    }
    ASSERT(*loop->ring.sq.kring_entries >= loop->slot_count + OWN_ENTRIES);
    /* The completion queue cannot overflow. */
    ASSERT(*loop->ring.cq.kring_entries >= loop->slot_count + OWN_ENTRIES);
    /* Keep forked children from sharing the ring. A failure is harmless, because io/fork_guard.h
     * also keeps a child from using the parent's handles. */
    (void)io_uring_ring_dontfork(&loop->ring);
    unsigned workers[] = {KERNEL_WORKERS_MAX, 0};
    (void)io_uring_register_iowq_max_workers(&loop->ring, workers); /* Needs Linux 5.15. */
    const cpu_set_t *cores = affinity_before_pin();
    if (cores && CPU_COUNT(cores) > 1) {
        /* Leave out this thread's core. If the set overlaps the affinity that a worker inherits,
         * recent kernels confine the worker to the overlap. Needs Linux 5.14. */
        cpu_set_t others = *cores;
        CPU_CLR((size_t)sched_getcpu(), &others);
        (void)io_uring_register_iowq_aff(&loop->ring, sizeof others, &others);
    }
    return 0;
}

static int uring_loop_create(struct io *io,
                             const struct io_loop_options *options,
                             struct io_loop **ret_loop)
{
    size_t bytes = sizeof(struct uring_loop) + options->ops_max * sizeof(struct slot);
    struct uring_loop *loop = io_alloc(io, bytes, alignof(struct uring_loop));
    if (!loop) {
        return ENOMEM;
    }
    loop_init(&loop->base, io);
    loop->slot_count = options->ops_max;
    loop->slot_free = SLOT_NONE;
    for (uint32_t index = loop->slot_count; index-- > 0;) {
        loop->slots[index].next_free = loop->slot_free;
        loop->slot_free = (int32_t)index;
    }

    int error = 0;
    loop->wake_fd = eventfd(0, EFD_CLOEXEC);
    if (loop->wake_fd < 0) {
        error = errno;
        goto fail_free_loop;
    }
    error = ring_create(loop);
    if (error != 0) {
        goto fail_close_wake;
    }
    io_mutex_init(&loop->lock, io, USAGE_SITE_EVENT_LOOP);
    *ret_loop = &loop->base;
    return 0;

fail_close_wake:
    (void)close(loop->wake_fd);
fail_free_loop:
    io_free(io, loop);
    return error;
}

/* Make the pending eventfd read complete, and wait for it. Until then the kernel may write to the
 * read's buffer, which is part of @loop, so @loop cannot be freed. */
static void wake_disarm(struct uring_loop *loop)
{
    while (loop->is_wake_armed && !loop->is_dead) {
        (void)io_uring_submit(&loop->ring); /* The eventfd read may not have been submitted yet. */
        uring_kick(&loop->base);
        if (sleep_in_ring(loop, 0, IO_TIME_NEVER, true) != 0) {
            fail_ring(loop);
        }
        reap(loop);
    }
}

static void uring_loop_destroy(struct io_loop *base)
{
    struct uring_loop *loop = uring_of(base);

    loop_deinit(base);
    wake_disarm(loop);
    io_uring_queue_exit(&loop->ring);
    (void)close(loop->wake_fd);
    io_mutex_deinit(&loop->lock);
    io_free(base->io, loop);
}

const struct io_ops uring_ops = {
    .loop_create = uring_loop_create,
    .loop_destroy = uring_loop_destroy,
    .submit = uring_submit,
    .flush = uring_flush,
    .wait = uring_wait,
    .reap = uring_reap,
    .kick = uring_kick,
    .prepare_watch = uring_prepare_watch,
    .end_collecting = uring_end_collecting,
};
