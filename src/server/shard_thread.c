/* SPDX-License-Identifier: Apache-2.0 */
#include "server/shard_thread.h"

#include <errno.h>
#include <stdio.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/affinity.h"
#include "io/epoll_batch.h"
#include "io/system.h"
#include "monitor/host/feature.h"
#include "partition/shard/shard.h"
#include "server/process/host_facts.h"
#include "server/server_limits.h"

/* An idle thread wakes this often to show that it is alive and to publish statistics. */
#define IDLE_NS UINT64_C(1000000000)

/* While the WAL is too busy to start another write, the shard thread reads its clients only at this
 * interval, so that requests arrive in larger groups. A fast disk completes one or two writes in
 * this time. A longer interval would delay fetches. */
#define GATHER_NS UINT64_C(200000)

/* The event loop watches one epoll descriptor for each of these. */
enum socket_kind { CLIENT_SOCKETS, PEER_SOCKETS };

/* -- Mailboxes -- */

static bool is_healthy(const struct worker *worker)
{
    ASSERT(worker->broker != nullptr); /* Mailboxes are used only after the shard has opened. */
    return atomic_load(&worker->state) < WORKER_HALTED && !atomic_load(&worker->has_failed);
}

static void peers_receive(struct io_mailbox *mailbox, void *item)
{
    struct worker *worker = mailbox->ctx;
    struct transport_buffer *buffer = item;
    const struct broker_frame frame = {.bytes = {buffer->data, buffer->count}, .handle = item};
    worker->received++;
    if (!is_healthy(worker) || worker->is_draining) {
        transport_buffer_release(buffer); /* WRK-1 */
        return;
    }
    broker_on_peer_frame(worker->broker, &frame);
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
    (void)atomic_fetch_add(&worker->refused, 1);
    return false;
}

bool worker_post_peer(struct worker *worker, struct transport_buffer *frame)
{
    if (post(worker, &worker->peers, frame)) {
        return true;
    }
    /* On the shard's own thread, drain the full mailbox and retry. */
    bool is_own = pthread_equal(pthread_self(), worker->thread) != 0;
    if (!is_own || mailbox_deliver(&worker->peers) == 0 || !post(worker, &worker->peers, frame)) {
        transport_buffer_release(frame);
        return false;
    }
    return true;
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
    struct stats_counters *counters = stats_counters(slot);
    if (!stats_is_due(slot, now_ns)) {
        return;
    }
    counters->messages_received =
        worker->received + processor_request_count(worker->options.processor);
    counters->messages_rejected = atomic_load(&worker->refused);
    host_count_thread(counters);
    broker_collect_stats(worker->broker, slot);
    stats_publish(slot, now_ns);
}

static uint32_t lane_of(const struct worker *worker)
{
    return worker->options.broker.shard.index + 1;
}

/* Set whether the sockets of @kind wake this worker's event loop. */
static void watch_sockets(struct worker *worker, enum socket_kind kind, bool is_watched)
{
    int fd = kind == CLIENT_SOCKETS ? processor_fd(worker->options.processor) : worker->peers_fd;
    int error = io_loop_watch(worker->loop, kind, is_watched ? fd : -1);
    ASSERT(error == 0); /* io_loop_watch fails only on its first call, which worker_open made. */
}

/* Call this before a wait after which nothing reads the sockets, or one unread event would turn it
 * into a busy loop. */
static void ignore_sockets(struct worker *worker)
{
    watch_sockets(worker, CLIENT_SOCKETS, false);
    watch_sockets(worker, PEER_SOCKETS, false);
}

/* Let the waits return the events of the sockets, which saves a system call in each iteration. */
static void collect_events(struct worker *worker)
{
    io_loop_collect(worker->loop, CLIENT_SOCKETS, processor_batch(worker->options.processor));
    io_loop_collect(worker->loop, PEER_SOCKETS,
                    transport_batch(worker->options.transport, lane_of(worker)));
}

static void stop_collecting_events(struct worker *worker)
{
    io_loop_collect(worker->loop, CLIENT_SOCKETS, nullptr);
    io_loop_collect(worker->loop, PEER_SOCKETS, nullptr);
}

/* Report the fatal @error, then discard all incoming messages. Never returns. */
static void fail(struct worker *worker, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);
    stop_collecting_events(worker);
    atomic_store(&worker->has_failed, true);
    worker->options.failed(worker->options.ctx, worker->options.broker.shard.index, error);
    (void)sem_post(&worker->reached); /* Unblock worker_await. */
    ignore_sockets(worker);
    for (;;) {
        io_loop_wait(worker->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(worker->loop);
    }
}

static void wait_for_work(struct worker *worker)
{
    struct processor *processor = worker->options.processor;
    /* While the WAL cannot start another write, waking up for each request gains nothing. Let
     * requests accumulate in the sockets, but only briefly, so that fetches are not delayed. Once a
     * poll finds nothing, sleep until something arrives: polling would only add wake-ups. */
    bool is_watched = worker->is_draining || !worker->has_read ||
                      shard_can_flush(broker_storage_shard(worker->broker));
    uint64_t deadline_ns = io_now_mono_ns(worker->options.io) + (is_watched ? IDLE_NS : GATHER_NS);
    uint64_t broker_ns = broker_deadline_ns(worker->broker);
    uint64_t clients_ns = processor_deadline_ns(processor);
    deadline_ns = MIN(broker_ns, deadline_ns);
    watch_sockets(worker, CLIENT_SOCKETS, is_watched);
    watch_sockets(worker, PEER_SOCKETS, true);
    io_loop_wait(worker->loop, MIN(clients_ns, deadline_ns));
}

static void run_shard(struct worker *worker)
{
    struct processor *processor = worker->options.processor;
    uint64_t request_count = processor_request_count(processor);
    if (io_loop_may_read(worker->loop, CLIENT_SOCKETS)) {
        processor_poll(processor);
    }
    processor_receive(processor, io_now_mono_ns(worker->options.io));
    io_turn_end_phase("handling client requests");
    if (io_loop_may_read(worker->loop, PEER_SOCKETS)) {
        (void)transport_poll(worker->options.transport, lane_of(worker));
        io_turn_end_phase("reading from other nodes");
    }
    worker->has_read = processor_request_count(processor) > request_count;
    (void)io_loop_dispatch(worker->loop);
    broker_step(worker->broker);
    worker->options.after_iteration(worker->options.ctx, worker->options.broker.shard.index);
    processor_flush(processor);
    io_turn_end_phase("writing to sockets");
}

static void run_iteration(struct worker *worker)
{
    struct io *io = worker->options.io;
    struct pyr_error error;
    struct io_turn turn;
    wait_for_work(worker);
    if (broker_is_serving(worker->broker)) {
        io_turn_begin(&turn, worker->loop);
        turn_monitor_begin(&worker->turns, &turn);
    }
    run_shard(worker);
    if (broker_health(worker->broker, &error) != PYR_OK) {
        fail(worker, &error);
    }
    uint64_t now_ns = io_now_mono_ns(io);
    atomic_store(&worker->iteration_ns, now_ns);
    memory_release_step(&worker->release, io, broker_storage_shard(worker->broker),
                        worker->options.processor, now_ns);
    publish_stats(worker, now_ns);
    io_turn_end_phase("collecting statistics and releasing memory");
    if (io_turn_swap(nullptr)) {
        turn_monitor_end(&worker->turns, &turn);
    }
}

static void run_until(struct worker *worker, enum worker_state wanted)
{
    while (atomic_load(&worker->wanted) < (int)wanted) {
        run_iteration(worker);
    }
}

/* Sleep without running the event loop. Its wait would return at once while any event is
 * pending. */
static void wait_until(struct worker *worker, enum worker_state wanted)
{
    io_loop_flush(worker->loop);
    while (atomic_load(&worker->wanted) < (int)wanted) {
        (void)sem_wait(&worker->requested);
    }
}

static int create_loop(struct worker *worker)
{
    const struct io_loop_options options = {.ops_max = IO_OPS_MAX, .has_removal_thread = true};
    TRY_ERRNO(io_loop_create(worker->options.io, &options, &worker->loop));
    TRY_ERRNO(
        io_mailbox_init(&worker->peers, worker->loop, WORKER_MSGS_MAX, peers_receive, worker));
    TRY_ERRNO(io_loop_watch(worker->loop, CLIENT_SOCKETS, -1));
    return io_mailbox_init(&worker->shard_msgs, worker->loop, WORKER_SHARD_MSGS_MAX,
                           shard_msgs_receive, worker);
}

/* Pinning affects only speed, so a shard also starts on a host that refuses it. */
static void pin_to_core(const struct worker_options *options)
{
    uint32_t shard = options->broker.shard.index;
    struct affinity_place place = {0};
    struct pyr_error error;
    if (affinity_pin(shard, &place, &error) != PYR_OK) {
        LOG(options->logger, LOGGER_WARNING, "shard_not_pinned", LOGGER_NUMBER("shard", shard),
            LOGGER_STRING("reason", error.message));
        return;
    }
    LOG(options->logger, LOGGER_INFO, "shard_pinned", LOGGER_NUMBER("shard", shard),
        LOGGER_NUMBER("core", place.core), LOGGER_NUMBER("numa_node", place.numa_node),
        LOGGER_STRING("memory_policy", place.has_memory_policy ? "local" : "inherited"));
}

static enum pyr_err worker_open(struct worker *worker, struct pyr_error *reterr)
{
    struct worker_options *options = &worker->options;
    if (options->is_pinned) { /* Before the shard allocates its memory. */
        pin_to_core(options);
    }
    TRY(err_check_errno(reterr, create_loop(worker), "cannot create the event loop of shard %u",
                        options->broker.shard.index));
    struct stats_counters *counters = stats_counters(options->slot);
    worker->turns = (struct turn_monitor){.logger = options->logger,
                                          .counters = counters,
                                          .shard = options->broker.shard.index};
    options->broker.counters = counters;
    options->broker.shard.append_ns = &counters->append_ns;
    options->broker.shard.flush_ns = &counters->flush_ns;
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
    io_mailbox_deinit(&worker->peers);
}

/* Close the replicas and the client connections. Operations and their results still travel between
 * the shards, so keep running this shard until all shards are drained. */
static void drain(struct worker *worker)
{
    struct processor *processor = worker->options.processor;
    processor_stop(processor);
    processor_flush(processor);
    worker->is_draining = true;
    ignore_sockets(worker); /* broker_halt may wait for the disk. */
    broker_halt(worker->broker);
    while (!processor_is_empty(processor) || !broker_is_drained(worker->broker)) {
        wait_for_work(worker);
        run_shard(worker);
    }
    set_state(worker, WORKER_DRAINED);
    /* Shard 0 may have accepted one more connection before it stopped. */
    while (atomic_load(&worker->wanted) < WORKER_HALTED || !processor_is_empty(processor)) {
        wait_for_work(worker);
        run_shard(worker);
    }
}

static void work(struct worker *worker)
{
    /* This must happen before any node connects. */
    worker->peers_fd = transport_enable_inline_poll(worker->options.transport, lane_of(worker));
    processor_start(worker->options.processor, worker->broker);
    set_state(worker, WORKER_RUNNING);
    while (atomic_load(&worker->wanted) < WORKER_QUIET) {
        collect_events(worker);
        run_iteration(worker);
    }
    /* The transport's own thread will poll again, and must not miss an event. */
    stop_collecting_events(worker);
    run_shard(worker);
    if (processor_sees_kafka_clients(worker->options.processor)) {
        broker_stay_listed(worker->broker);
    }
    broker_stop(worker->broker);
    while (!broker_is_stopped(worker->broker) && atomic_load(&worker->wanted) < WORKER_DRAINED) {
        if (broker_is_unlisted(worker->broker)) {
            processor_stop_accepting(worker->options.processor);
        }
        run_iteration(worker);
    }
    set_state(worker, WORKER_QUIET);
    run_until(worker, WORKER_DRAINED);
    drain(worker);
}

static void *worker_run(void *ctx)
{
    struct worker *worker = ctx;
    worker->err = worker_open(worker, &worker->error);
    if (worker->err != PYR_OK) {
        worker_close(worker);
        set_state(worker, WORKER_ENDED);
        return nullptr;
    }
    set_state(worker, WORKER_OPEN);
    wait_until(worker, WORKER_RUNNING);
    if (atomic_load(&worker->wanted) == WORKER_RUNNING) {
        work(worker);
    } else { /* Startup was aborted. */
        set_state(worker, WORKER_QUIET);
        wait_until(worker, WORKER_DRAINED);
        broker_halt(worker->broker);
        set_state(worker, WORKER_DRAINED);
        wait_until(worker, WORKER_HALTED);
    }
    set_state(worker, WORKER_HALTED);
    wait_until(worker, WORKER_ENDED);
    worker_close(worker);
    set_state(worker, WORKER_ENDED);
    return nullptr;
}

/* -- Control -- */

enum pyr_err worker_start(struct worker *worker,
                          const struct worker_options *options,
                          struct pyr_error *reterr)
{
    char name[16];
    *worker = (struct worker){.options = *options, .wanted = WORKER_OPEN, .peers_fd = -1};
    (void)snprintf(name, sizeof name, "pyr-shard-%u", options->broker.shard.index);
    int error = sem_init(&worker->reached, 0, 0);
    ASSERT(error == 0);
    error = sem_init(&worker->requested, 0, 0);
    ASSERT(error == 0);
    error = kernel_thread_start(&worker->thread, name, worker_run, worker);
    if (error != 0) {
        (void)sem_destroy(&worker->reached);
        (void)sem_destroy(&worker->requested);
        return err_set_errno(reterr, error, "cannot start the thread of shard %u",
                             options->broker.shard.index);
    }
    bool is_reached = worker_await(worker, IO_TIME_NEVER);
    ASSERT(is_reached);
    if (worker->err == PYR_OK) {
        return PYR_OK;
    }
    if (reterr) {
        *reterr = worker->error;
    }
    worker_join(worker);
    return worker->err;
}

void worker_request_state(struct worker *worker, enum worker_state state)
{
    ASSERT((int)state == atomic_load(&worker->wanted) + 1 || state == WORKER_QUIET);
    atomic_store(&worker->wanted, (int)state);
    (void)sem_post(&worker->requested);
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
    int error = pthread_join(worker->thread, nullptr);
    ASSERT(error == 0);
    io_loop_destroy(worker->loop);
    (void)sem_destroy(&worker->reached);
    (void)sem_destroy(&worker->requested);
}
