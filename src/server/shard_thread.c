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
#define NAP_NS UINT64_C(1000000000)

/* While the WAL is busy, sockets are read only this often. It equals a flush or two of a fast disk,
 * so that a slow disk does not delay fetches. */
#define GATHER_NS UINT64_C(200000)

/* -- Mailboxes -- */

static bool is_well(const struct worker *worker)
{
    ASSERT(worker->station != NULL); /* Nothing is posted before the shard is open. */
    return atomic_load(&worker->state) < WORKER_HALTED && !atomic_load(&worker->has_failed);
}

static void release(struct worker *worker, void *handle)
{
    worker->options.station.world.frame_release(worker->options.station.world.ctx, handle);
    worker->letters++;
}

/* Convert a mailbox item to a frame. If the shard is not running, release it and return false. */
static bool frame_take(struct worker *worker, void *letter, struct station_frame *ret_frame)
{
    const struct transport_buffer *buffer = letter;
    if (!is_well(worker)) {
        release(worker, letter); /* WRK-1 */
        return false;
    }
    worker->letters++;
    *ret_frame = (struct station_frame){.bytes = {buffer->data, buffer->count}, .handle = letter};
    return true;
}

static void peers_receive(struct io_mailbox *mailbox, void *letter)
{
    struct worker *worker = mailbox->ctx;
    struct station_frame frame;
    if (frame_take(worker, letter, &frame)) {
        station_take_peer(worker->station, &frame);
    }
}

static void clients_receive(struct io_mailbox *mailbox, void *letter)
{
    struct worker *worker = mailbox->ctx;
    const struct transport_buffer *buffer = letter;
    uint64_t connection = buffer->tag;
    struct station_frame frame;
    ASSERT(connection != 0);
    if (frame_take(worker, letter, &frame)) {
        station_take_client(worker->station, connection, &frame);
    }
}

static void notes_receive(struct io_mailbox *mailbox, void *letter)
{
    struct worker *worker = mailbox->ctx;
    worker->letters++;
    if (!is_well(worker)) {
        station_note_free(worker->station, letter); /* WRK-1 */
        return;
    }
    station_take_note(worker->station, letter);
}

/* Post @letter. Return false if the mailbox is closed or full. */
static bool post(struct worker *worker, struct io_mailbox *mailbox, void *letter)
{
    int state = atomic_load(&worker->state);
    bool is_open = state >= WORKER_OPEN && state < WORKER_HALTED;
    if (is_open && io_mailbox_post(mailbox, letter)) {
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

void worker_peer(struct worker *worker, struct transport_buffer *frame)
{
    if (!post_frame(worker, &worker->peers, frame)) {
        transport_buffer_release(frame);
    }
}

bool worker_client(struct worker *worker, struct transport_buffer *frame)
{
    return post_frame(worker, &worker->clients, frame);
}

bool worker_note(struct worker *worker, struct station_note *note)
{
    return post(worker, &worker->notes, note);
}

/* -- Shard thread -- */

static void reach(struct worker *worker, enum worker_state state)
{
    ASSERT(atomic_load(&worker->state) < (int)state);
    atomic_store(&worker->state, (int)state);
    int error = sem_post(&worker->reached);
    ASSERT(error == 0);
}

static void show(struct worker *worker, uint64_t now_ns)
{
    struct board_slot *slot = worker->options.slot;
    struct board_numbers *numbers = board_numbers(slot);
    ASSERT(numbers != NULL);
    if (!board_is_due(slot, now_ns)) {
        return;
    }
    numbers->letters_received = worker->letters;
    numbers->letters_refused = atomic_load(&worker->refused);
    board_begin(slot, now_ns);
    station_show(worker->station, slot);
    board_publish(slot);
}

static void lines_end(struct worker *worker)
{
    if (worker->lines >= 0) {
        worker->lines = -1;
        int error = io_loop_watch(worker->loop, -1);
        ASSERT(error == 0);
    }
}

/* Report the fatal @error, then only release incoming messages. Never returns. */
static void fail(struct worker *worker, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);
    atomic_store(&worker->has_failed, true);
    worker->options.failed(worker->options.ctx, worker->options.station.shard.index, error);
    (void)sem_post(&worker->reached); /* Unblock worker_await. */
    lines_end(worker);
    for (;;) {
        io_loop_wait(worker->loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(worker->loop);
    }
}

/* Take over socket reads on a single-shard node, which saves a thread handoff per request. */
static void lines_begin(struct worker *worker)
{
    ASSERT(worker->lines < 0);
    /* Fails if the backend cannot watch a descriptor. */
    if (io_loop_watch(worker->loop, -1) == 0) {
        worker->lines = worker->options.receive_begin(worker->options.ctx);
    }
}

/* Wait for work until @deadline_ns, then read the sockets. */
static void lines_wait(struct worker *worker, uint64_t deadline_ns)
{
    /* While the WAL cannot flush, each request would wake this thread only to wait. Let requests
     * accumulate in the sockets, but only briefly, for the sake of reads. */
    bool is_watched = shard_can_flush(station_shard(worker->station));
    uint64_t gather_ns = io_now_mono_ns(worker->options.io) + GATHER_NS;
    int error = io_loop_watch(worker->loop, is_watched ? worker->lines : -1);
    ASSERT(error == 0);
    io_loop_wait(worker->loop, is_watched || deadline_ns < gather_ns ? deadline_ns : gather_ns);
    if (!worker->options.receive(worker->options.ctx)) {
        lines_end(worker);
    }
}

static void turn(struct worker *worker)
{
    struct io *io = worker->options.io;
    uint64_t nap_ns = io_now_mono_ns(io) + NAP_NS;
    uint64_t deadline_ns = station_deadline_ns(worker->station);
    struct pyr_error error;
    deadline_ns = deadline_ns < nap_ns ? deadline_ns : nap_ns;
    if (worker->lines >= 0) {
        lines_wait(worker, deadline_ns);
    } else {
        io_loop_wait(worker->loop, deadline_ns);
    }
    (void)io_loop_dispatch(worker->loop);
    station_step(worker->station);
    worker->options.turned(worker->options.ctx);
    if (station_health(worker->station, &error) != PYR_OK) {
        fail(worker, &error);
    }
    uint64_t now_ns = io_now_mono_ns(io);
    ASSERT(now_ns > 0);
    atomic_store(&worker->turn_ns, now_ns);
    show(worker, now_ns);
}

static void turn_until(struct worker *worker, enum worker_state wanted)
{
    while (atomic_load(&worker->wanted) < (int)wanted) {
        turn(worker);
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
    ASSERT(worker->station == NULL);
    int error = io_loop_create(options->io, &loop_options, &worker->loop);
    if (error == 0) {
        error = io_mailbox_init(&worker->peers, worker->loop, WORKER_LETTERS_MAX, peers_receive,
                                worker);
    }
    if (error == 0) {
        error = io_mailbox_init(&worker->clients, worker->loop, WORKER_LETTERS_MAX, clients_receive,
                                worker);
    }
    if (error == 0) {
        error =
            io_mailbox_init(&worker->notes, worker->loop, WORKER_NOTES_MAX, notes_receive, worker);
    }
    if (error != 0) {
        return err_set_errno(reterr, error, "create the event loop of shard %u",
                             options->station.shard.index);
    }
    struct board_numbers *numbers = board_numbers(options->slot);
    numbers->cache_bytes_max = options->station.shard.cache_bytes_max;
    options->station.numbers = numbers;
    options->station.shard.append_ns = &numbers->journal.append_ns;
    options->station.shard.flush_ns = &numbers->journal.flush_ns;
    return station_open(worker->loop, &options->station, &worker->station, &worker->report, reterr);
}

/* Undo a complete or partial worker_open. Keep the event loop, which worker_ask may still wake. */
static void worker_close(struct worker *worker)
{
    ASSERT(atomic_load(&worker->state) != WORKER_RUNNING);
    while (worker->station && io_loop_dispatch(worker->loop) > 0) {
        /* Release the remaining messages. */
    }
    station_close(worker->station);
    io_mailbox_deinit(&worker->notes);
    io_mailbox_deinit(&worker->clients);
    io_mailbox_deinit(&worker->peers);
}

/* Run the shard until it is halted. */
static void work(struct worker *worker)
{
    lines_begin(worker); /* Must precede the first connection. */
    reach(worker, WORKER_RUNNING);
    turn_until(worker, WORKER_QUIET);
    station_stop(worker->station);
    while (!station_is_quiet(worker->station) && atomic_load(&worker->wanted) < WORKER_HALTED) {
        turn(worker);
    }
    reach(worker, WORKER_QUIET);
    turn_until(worker, WORKER_HALTED);
    lines_end(worker);
}

static void *worker_run(void *ctx)
{
    struct worker *worker = ctx;
    worker->err = worker_open(worker, &worker->error);
    if (worker->err != PYR_OK) {
        worker_close(worker);
        reach(worker, WORKER_ENDED);
        return NULL;
    }
    reach(worker, WORKER_OPEN);
    wait_until(worker, WORKER_RUNNING);
    if (atomic_load(&worker->wanted) == WORKER_RUNNING) {
        work(worker);
    } else { /* Startup was aborted. */
        reach(worker, WORKER_QUIET);
        wait_until(worker, WORKER_HALTED);
    }
    reach(worker, WORKER_HALTED);
    wait_until(worker, WORKER_ENDED);
    worker_close(worker);
    reach(worker, WORKER_ENDED);
    return NULL;
}

/* -- Control -- */

enum pyr_err worker_start(struct worker *worker,
                          const struct worker_options *options,
                          struct pyr_error *reterr)
{
    char name[16];
    *worker = (struct worker){.options = *options, .wanted = WORKER_OPEN, .lines = -1};
    ASSERT(options->failed);
    (void)snprintf(name, sizeof name, "pyr-shard-%u", options->station.shard.index);
    int error = sem_init(&worker->reached, 0, 0);
    ASSERT(error == 0);
    error = kernel_thread_start(&worker->thread, name, worker_run, worker);
    if (error != 0) {
        (void)sem_destroy(&worker->reached);
        return err_set_errno(reterr, error, "start the thread of shard %u",
                             options->station.shard.index);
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

void worker_ask(struct worker *worker, enum worker_state state)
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
