/* SPDX-License-Identifier: Apache-2.0 */
/*
 * server/shard_thread - the thread of one shard: its loop, its mailboxes, and the station that it turns.
 *
 * Part of the path:  transport -> [worker: mailboxes -> loop] -> station (src/node)
 *
 *      any thread:   worker_peer, worker_client, worker_note --> three mailboxes
 *      its thread:   wait -> dispatch (completions, timers, mail) -> station_step -> board
 *
 * A worker is asked for one state after the other and says when it has reached it:
 *
 *      START --> OPEN --> RUNNING --> QUIET --> HALTED --> ENDED
 *                 |          |          |          |         the station is closed, the mail
 * released |          |          |          no station steps any more: none posts a note | |
 * leaderships are handed over, answers are out |          the station steps the station is open, or
 * has failed to; nothing is promised to anybody yet
 *
 * The worker of a node that has no other also does what the network's thread did: its wait ends
 * when there is something to read, and it reads before it dispatches.
 *
 * All workers reach a state before any is asked for the next: so no note is posted to a mailbox
 * that is gone. A station that is not well (a sync has failed) is turned no more, and not closed:
 * what it would still write could be taken for whole. `failed` is told, and the process has to end.
 *
 * Invariants:
 *   WRK-1  What was posted is taken by the station or released, once.
 *
 * Threads: posting any; the rest the one that starts and stops.   Memory: the mailboxes.
 */
#ifndef SERVER_SHARD_THREAD_H
#define SERVER_SHARD_THREAD_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "io/mailbox.h"
#include "node/broker_shard.h"
#include "stats/snapshot.h"
#include "transport/transport.h"

enum worker_state {
    WORKER_START,
    WORKER_OPEN,
    WORKER_RUNNING,
    WORKER_QUIET,
    WORKER_HALTED,
    WORKER_ENDED,
};

struct worker_options {
    struct io *io;
    struct station_options station;
    struct board_slot *slot;
    void *ctx; /* The first argument of what follows. */
    /** A turn is over: what it had to send can leave together. Called by the worker's thread. */
    void (*turned)(void *ctx);
    /** Take over what the network's thread does: from now on `receive` is called whenever the
     * descriptor that is returned can be read. -1: it goes on. Called by the worker's thread. */
    int (*receive_begin)(void *ctx);
    /** Post what has arrived. False: others do that again. Called by the worker's thread. */
    bool (*receive)(void *ctx);
    /** The station cannot go on, for @error. Called by the worker's thread, once. */
    void (*failed)(void *ctx, uint32_t index, const struct pyr_error *error);
};

struct worker {
    struct worker_options options;
    pthread_t thread;
    sem_t reached; /* Posted for each state that is reached. */
    _Atomic int wanted;
    _Atomic int state;
    _Atomic bool has_failed;
    _Atomic uint64_t turn_ns; /* When it last turned. */
    _Atomic uint64_t refused; /* Letters that found no room. */

    /* The thread's own, but that others post to the mailboxes. */
    struct io_loop *loop;
    struct io_mailbox peers;
    struct io_mailbox clients;
    struct io_mailbox notes;
    struct station *station;
    uint64_t letters;
    int lines; /* Can be read when the network has something for this thread; or -1. */

    /* What opening found; valid once OPEN was reached. */
    enum pyr_err err;
    struct pyr_error error;
    struct shard_report report;
};

/**
 * Start the thread of @worker and wait until its station is open. Keeps @worker until worker_join.
 *
 * Errors as station_open; there is no thread then. Blocks for the recovery.
 */
MUST_CHECK enum pyr_err worker_start(struct worker *worker,
                                     const struct worker_options *options,
                                     struct pyr_error *reterr);

/** Ask @worker for @state, the one after its own. */
void worker_ask(struct worker *worker, enum worker_state state);

/** Wait until what was asked for is reached, at most until @deadline_ns. Return whether it is; it
 * never will be once `failed` was told. */
bool worker_await(struct worker *worker, uint64_t deadline_ns);

/** Wait for the thread, which has reached its end, and release what is left. */
void worker_join(struct worker *worker);

/** Give @frame, which came from a peer, to the station; release it if there is no room. Any thread.
 */
void worker_peer(struct worker *worker, struct transport_buffer *frame);

/** Give @frame, which came from a client, whose connection is its tag. Return false, with the frame
 * still the caller's, if there is no room. Any thread. */
MUST_CHECK bool worker_client(struct worker *worker, struct transport_buffer *frame);

/** Give @note to the station, likewise. Any thread. */
MUST_CHECK bool worker_note(struct worker *worker, struct station_note *note);

#endif /* SERVER_SHARD_THREAD_H */
