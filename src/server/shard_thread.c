/* SPDX-License-Identifier: Apache-2.0 */
#include "server/shard_thread.h"

#include <errno.h>
#include <stdio.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/system.h"
#include "partition/shard/shard.h"

/* An idle thread wakes this often to show that it is alive and to publish statistics. */
#define IDLE_NS UINT64_C(1000000000)

/* While the WAL cannot start another write, sockets are read only at this interval, so that
 * requests are batched. The interval lasts as long as one or two writes on a fast disk, and is
 * short enough that a slow disk does not delay fetches. */
#define GATHER_NS UINT64_C(200000)

/* -- Mailboxes -- */

static bool is_healthy(const struct worker *worker)
{
    ASSERT(worker->broker != NULL); /* Mailboxes are used only after the shard has opened. */
    return atomic_load(&worker->state) < WORKER_HALTED && !atomic_load(&worker->has_failed);
}

static void release(struct worker *worker, void *handle)
{
    worker->options.broker.env.frame_release(worker->options.broker.env.ctx, handle);
    worker->received++;
}

/* Convert a mailbox item to a frame. If the shard is not running, release it and return false. */
static bool accept_frame(struct worker *worker, void *item, struct broker_frame *ret_frame)
{
    const struct transport_buffer *buffer = item;
    if (!is_healthy(worker)) {
        release(worker, item); /* WRK-1 */
        return false;
    }
    worker->received++;
    *ret_frame = (struct broker_frame){.bytes = {buffer->data, buffer->count}, .handle = item};
    return true;
}

static void peers_receive(struct io_mailbox *mailbox, void *item)
{
    struct worker *worker = mailbox->ctx;
    struct broker_frame frame;
    if (accept_frame(worker, item, &frame)) {
        broker_on_peer_frame(worker->broker, &frame);
    }
}

static void clients_receive(struct io_mailbox *mailbox, void *item)
{
    release(mailbox->ctx, item);
}

static void shard_msgs_receive(struct io_mailbox *mailbox, void *item)
{
    struct worker *worker = mailbox->ctx;
    worker->received++;
    if (!is_healthy(worker)) {
        shard_msg_free(worker->broker, item); /* WRK-1 */
        return;
    }
    broker_on_shard_msg(worker->broker, item);
}

/* Post @item. Return false if the mailbox is closed or full. */
static bool post(struct worker *worker, struct io_mailbox *mailbox, void *item)
{
    int state = atomic_load(&worker->state);
    bool is_open = state >= WORKER_OPEN && state < WORKER_HALTED;
    if (is_open && io_mailbox_post(mailbox, item)) {
        return true;
    }
    uint64_t before = atomic_fetch_add(&worker->refused, 1);
    ASSERT(before < UINT64_MAX);
    return false;
}

/* Post @frame. On the shard's own thread, drain a full mailbox and retry. */
static bool post_frame(struct worker *worker,
                       struct io_mailbox *mailbox,
                       struct transport_buffer *frame)
{
    if (post(worker, mailbox, frame)) {
        return true;
    }
    bool is_own = pthread_equal(pthread_self(), worker->thread) != 0;
    return is_own && mailbox_deliver(mailbox) > 0 && post(worker, mailbox, frame);
}

void worker_post_peer(struct worker *worker, struct transport_buffer *frame)
{
    if (!post_frame(worker, &worker->peers, frame)) {
        transport_buffer_release(frame);
    }
}

bool worker_post_client(struct worker *worker, struct transport_buffer *frame)
{
    return post_frame(worker, &worker->clients, frame);
}

bool worker_post_shard_msg(struct worker *worker, struct shard_msg *msg)
{
    return post(worker, &worker->shard_msgs, msg);
}

/* -- Shard thread -- */

static void set_state(struct worker *worker, enum worker_state state)
{
    ASSERT(atomic_load(&worker->state) < (int)state);
    atomic_store(&worker->state, (int)state);
    int error = sem_post(&worker->reached);
    ASSERT(error == 0);
}

static void publish_stats(struct worker *worker, uint64_t now_ns)
{
    struct stats_slot *slot = worker->options.slot;
    struct stats_counters *numbers = stats_counters(slot);
    if (!stats_is_due(slot, now_ns)) {
        return;
    }
    numbers->messages_received = worker->received;
    numbers->messages_rejected = atomic_load(&worker->refused);
    stats_begin(slot, now_ns);
    broker_collect_stats(worker->broker, slot);
    stats_publish(slot);
}

static void stop_network_reads(struct worker *worker)
{
    if (worker->network_fd >= 0) {
        worker->network_fd = -1;
        int error = io_loop_watch(worker->loop, -1);
        ASSERT(error == 0);
    }
}

/* Report the fatal @error, then discard all incoming messages. Never returns. */
static void fail(struct worker *worker, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);
    atomic_store(&worker->has_failed, true);
    worker->options.failed(worker->options.ctx, worker->options.broker.shard.index, error);
    (void)sem_post(&worker->reached); /* Unblock worker_await. */
    stop_network_reads(worker);
    for (;;) {
        io_loop_wait(worker->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(worker->loop);
    }
}

/* On a single-shard node, make the shard's thread read the sockets itself, which saves a thread
 * handoff per request. */
static void start_network_reads(struct worker *worker)
{
    ASSERT(worker->network_fd < 0);
    /* Test whether the I/O backend can watch descriptors; if so, take over the socket reads. */
    if (io_loop_watch(worker->loop, -1) == 0) {
        worker->network_fd = worker->options.receive_begin(worker->options.ctx);
    }
}

/* Wait for work until @deadline_ns, then read the sockets. */
static void wait_and_receive(struct worker *worker, uint64_t deadline_ns)
{
    /* While the WAL cannot start another write, waking up for each request gains nothing. Let
     * requests accumulate in the sockets, but only briefly, so that fetches are not delayed. */
    bool is_watched = shard_can_flush(broker_storage_shard(worker->broker));
    uint64_t gather_ns = io_now_mono_ns(worker->options.io) + GATHER_NS;
    int error = io_loop_watch(worker->loop, is_watched ? worker->network_fd : -1);
    ASSERT(error == 0);
    io_loop_wait(worker->loop, is_watched || deadline_ns < gather_ns ? deadline_ns : gather_ns);
    if (!worker->options.receive(worker->options.ctx)) {
        stop_network_reads(worker);
    }
}

static void run_iteration(struct worker *worker)
{
    struct io *io = worker->options.io;
    uint64_t idle_ns = io_now_mono_ns(io) + IDLE_NS;
    uint64_t deadline_ns = broker_deadline_ns(worker->broker);
    struct pyr_error error;
    deadline_ns = deadline_ns < idle_ns ? deadline_ns : idle_ns;
    if (worker->network_fd >= 0) {
        wait_and_receive(worker, deadline_ns);
    } else {
        io_loop_wait(worker->loop, deadline_ns);
    }
    (void)io_loop_dispatch(worker->loop);
    broker_step(worker->broker);
    worker->options.after_iteration(worker->options.ctx);
    if (broker_health(worker->broker, &error) != PYR_OK) {
        fail(worker, &error);
    }
    uint64_t now_ns = io_now_mono_ns(io);
    atomic_store(&worker->iteration_ns, now_ns);
    publish_stats(worker, now_ns);
}

static void run_until(struct worker *worker, enum worker_state wanted)
{
    while (atomic_load(&worker->wanted) < (int)wanted) {
        run_iteration(worker);
    }
}

static void wait_until(struct worker *worker, enum worker_state wanted)
{
    while (atomic_load(&worker->wanted) < (int)wanted) {
        io_loop_wait(worker->loop, IO_TIME_NEVER);
    }
}

static enum pyr_err worker_open(struct worker *worker, struct pyr_error *reterr)
{
    struct worker_options *options = &worker->options;
    const struct io_loop_options loop_options = {.ops_max = IO_OPS_MAX,
                                                 .helps_while_waiting = true};
    ASSERT(worker->broker == NULL);
    int error = io_loop_create(options->io, &loop_options, &worker->loop);
    if (error == 0) {
        error =
            io_mailbox_init(&worker->peers, worker->loop, WORKER_MSGS_MAX, peers_receive, worker);
    }
    if (error == 0) {
        error = io_mailbox_init(&worker->clients, worker->loop, WORKER_MSGS_MAX, clients_receive,
                                worker);
    }
    if (error == 0) {
        error = io_mailbox_init(&worker->shard_msgs, worker->loop, WORKER_SHARD_MSGS_MAX,
                                shard_msgs_receive, worker);
    }
    if (error != 0) {
        return err_set_errno(reterr, error, "cannot create the event loop of shard %u",
                             options->broker.shard.index);
    }
    struct stats_counters *numbers = stats_counters(options->slot);
    numbers->cache_bytes_max = options->broker.shard.cache_bytes_max;
    options->broker.counters = numbers;
    options->broker.shard.append_ns = &numbers->wal.append_ns;
    options->broker.shard.flush_ns = &numbers->wal.flush_ns;
    return broker_open(worker->loop, &options->broker, &worker->broker, &worker->report, reterr);
}

/* Undo a complete or partial worker_open. Keep the event loop, which worker_request_state may still
 * wake. */
static void worker_close(struct worker *worker)
{
    ASSERT(atomic_load(&worker->state) != WORKER_RUNNING);
    while (worker->broker && io_loop_dispatch(worker->loop) > 0) {
        /* Release the remaining messages. */
    }
    broker_close(worker->broker);
    io_mailbox_deinit(&worker->shard_msgs);
    io_mailbox_deinit(&worker->clients);
    io_mailbox_deinit(&worker->peers);
}

static void work(struct worker *worker)
{
    /* Network reads must start before the first connection is opened. */
    start_network_reads(worker);
    set_state(worker, WORKER_RUNNING);
    run_until(worker, WORKER_QUIET);
    broker_stop(worker->broker);
    while (!broker_is_stopped(worker->broker) && atomic_load(&worker->wanted) < WORKER_HALTED) {
        run_iteration(worker);
    }
    set_state(worker, WORKER_QUIET);
    run_until(worker, WORKER_HALTED);
    stop_network_reads(worker);
}

static void *worker_run(void *ctx)
{
    struct worker *worker = ctx;
    worker->err = worker_open(worker, &worker->error);
    if (worker->err != PYR_OK) {
        worker_close(worker);
        set_state(worker, WORKER_ENDED);
        return NULL;
    }
    set_state(worker, WORKER_OPEN);
    wait_until(worker, WORKER_RUNNING);
    if (atomic_load(&worker->wanted) == WORKER_RUNNING) {
        work(worker);
    } else { /* Startup was aborted. */
        set_state(worker, WORKER_QUIET);
        wait_until(worker, WORKER_HALTED);
    }
    set_state(worker, WORKER_HALTED);
    wait_until(worker, WORKER_ENDED);
    worker_close(worker);
    set_state(worker, WORKER_ENDED);
    return NULL;
}

/* -- Control -- */

enum pyr_err worker_start(struct worker *worker,
                          const struct worker_options *options,
                          struct pyr_error *reterr)
{
    char name[16];
    *worker = (struct worker){.options = *options, .wanted = WORKER_OPEN, .network_fd = -1};
    ASSERT(options->failed);
    (void)snprintf(name, sizeof name, "pyr-shard-%u", options->broker.shard.index);
    int error = sem_init(&worker->reached, 0, 0);
    ASSERT(error == 0);
    error = kernel_thread_start(&worker->thread, name, worker_run, worker);
    if (error != 0) {
        (void)sem_destroy(&worker->reached);
        return err_set_errno(reterr, error, "cannot start the thread of shard %u",
                             options->broker.shard.index);
    }
    bool is_reached = worker_await(worker, IO_TIME_NEVER);
    ASSERT(is_reached);
    if (worker->err == PYR_OK) {
        return PYR_OK;
    }
    enum pyr_err err = worker->err;
    if (reterr) {
        *reterr = worker->error;
    }
    worker_join(worker);
    return err;
}

void worker_request_state(struct worker *worker, enum worker_state state)
{
    ASSERT((int)state == atomic_load(&worker->wanted) + 1 || state == WORKER_QUIET);
    atomic_store(&worker->wanted, (int)state);
    io_loop_wake(worker->loop);
}

bool worker_await(struct worker *worker, uint64_t deadline_ns)
{
    struct timespec until = {.tv_sec = (time_t)(deadline_ns / NS_PER_S),
                             .tv_nsec = (long)(deadline_ns % NS_PER_S)};
    while (atomic_load(&worker->state) < atomic_load(&worker->wanted) &&
           !atomic_load(&worker->has_failed)) {
        int result = deadline_ns == IO_TIME_NEVER
                         ? sem_wait(&worker->reached)
                         : sem_clockwait(&worker->reached, CLOCK_MONOTONIC, &until);
        if (result != 0 && errno != EINTR) {
            return false;
        }
    }
    return !atomic_load(&worker->has_failed);
}

void worker_join(struct worker *worker)
{
    int error = pthread_join(worker->thread, NULL);
    ASSERT(error == 0);
    io_loop_destroy(worker->loop);
    (void)sem_destroy(&worker->reached);
}
