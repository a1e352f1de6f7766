/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thread that runs one shard: its event loop, its client connections, and its mailboxes for
 * peer frames and inter-shard messages.
 *
 * The server moves all threads through these states in lockstep, so that no message is posted to a
 * mailbox that is gone:
 *
 *      OPEN      recovery has finished; the shard does not vote or serve requests yet
 *      RUNNING   the shard is serving
 *      QUIET     leaderships are transferred and responses are sent
 *      DRAINED   the replicas and the client connections are closed
 *      HALTED    the shard no longer runs or posts messages
 *      ENDED     the shard is closed and the messages left in its mailboxes are released
 *
 * This thread also reads its own connections from peers, and on a single-shard node all of them.
 *
 * After an fsync failure the shard is neither run nor closed, because further writes could make
 * damaged data look valid. `failed` is called, and the process must exit.
 *
 * Invariants:
 *   WRK-1  Every posted message is either handled or released, exactly once.
 *
 * Threads: post from any thread; call the rest from the server's thread.
 */
#pragma once

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "io/mailbox.h"
#include "node/broker_shard.h"
#include "server/connection/memory_release.h"
#include "server/connection/socket_server.h"
#include "server/turn_monitor.h"
#include "stats/snapshot.h"
#include "transport/transport.h"

enum worker_state {
    WORKER_START,
    WORKER_OPEN,
    WORKER_RUNNING,
    WORKER_QUIET,
    WORKER_DRAINED,
    WORKER_HALTED,
    WORKER_ENDED,
};

struct worker_options {
    struct io *io;
    struct broker_options broker;
    struct stats_slot *slot;
    struct logger *logger;
    struct processor *processor;
    struct transport *transport;
    bool is_pinned; /* Pin the thread to a core. */
    void *ctx;      /* Passed to the callbacks, which run on the shard thread. */
    /** Called after each event loop iteration, to flush outgoing frames. */
    void (*after_iteration)(void *ctx, uint32_t index);
    /** Called once after a fatal @error. */
    void (*failed)(void *ctx, uint32_t index, const struct pyr_error *error);
};

struct worker {
    struct worker_options options;
    pthread_t thread;
    uint32_t config_version; /* The version of the cluster settings that the shard has applied. */
    sem_t reached;           /* Semaphore posted on each state change. */
    sem_t requested;         /* Semaphore posted on each change of `wanted`. */
    _Atomic int wanted;
    _Atomic int state;
    _Atomic bool has_failed;
    _Atomic uint64_t iteration_ns; /* Time of the last event loop iteration. */
    _Atomic uint64_t refused;      /* Messages rejected by a full mailbox. */

    /* Owned by the shard thread; other threads only post to the mailboxes. */
    struct io_loop *loop;
    int peers_fd; /* Readable while the sockets from peers have events. */
    struct io_mailbox peers;
    struct io_mailbox shard_msgs;
    struct broker_shard *broker;
    struct memory_release release;
    struct turn_monitor turns;
    uint64_t received;
    bool has_read;    /* The last iteration read a request. */
    bool is_draining; /* The replicas are closed. */

    /* Result of opening the shard; valid once the thread has reached the state WORKER_OPEN. */
    enum pyr_err err;
    struct pyr_error error;
    struct shard_report report;
};

/** Start the thread and block until its shard has recovered. @worker must stay valid until
 * worker_join. Fails like broker_open, leaving no thread. */
enum pyr_err worker_start(struct worker *worker,
                          const struct worker_options *options,
                          struct pyr_error *reterr);

/** Request the next @state. */
void worker_request_state(struct worker *worker, enum worker_state state);

/** Wait until the requested state is reached. Return false at @deadline_ns or if the shard has
 * failed. */
bool worker_await(struct worker *worker, uint64_t deadline_ns);

/** Join the ended thread and free its resources. */
void worker_join(struct worker *worker);

/** Post a peer @frame, or release it and return false if the mailbox is full. Thread-safe. */
bool worker_post_peer(struct worker *worker, struct transport_buffer *frame);

/** Post @msg. If the mailbox is full, return false; the caller keeps it. Thread-safe. */
[[nodiscard]] bool worker_post_shard_msg(struct worker *worker, struct shard_msg *msg);
