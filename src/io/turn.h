/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the turns of a serving shard's event loop short. A turn is everything that the shard's
 * thread does between two waits. While it lasts, the shard answers no request and no heartbeat.
 *
 * A turn records its longest phase, and counts the blocking file calls that were made in it. Such a
 * call is a bug: a node logs it and continues, and the tests fail.
 *
 * Code that needs blocking calls puts them in a job, or in a task if it also runs outside of turns:
 * at startup, at shutdown, or in an embedded store, where the caller waits for the result anyway.
 *
 * Threads: each thread has its own current turn, or none.
 */
#pragma once

#include "io/io.h"

struct io_turn {
    struct io_loop *loop;
    uint64_t start_ns;
    uint64_t end_ns; /* When the latest phase ended. */
    const char *longest_phase;
    uint64_t longest_phase_ns;
    uint32_t blocking_count;
    char blocking_call[160]; /* The first blocking call and its file. */
};

/** Start @turn of @loop on this thread. End it with io_turn_swap(NULL). */
void io_turn_begin(struct io_turn *turn, struct io_loop *loop);

/** Make @turn, which may be NULL, this thread's current turn. Return the previous one. */
struct io_turn *io_turn_swap(struct io_turn *turn);

/** Return the loop of this thread's current turn, or NULL outside of a turn. */
struct io_loop *io_turn_loop(void);

/** Attribute the time since the previous phase ended to @phase, a string literal. */
void io_turn_end_phase(const char *phase);

/** Count the blocking @call on @file, if this thread is in a turn. */
void io_turn_count_blocking(const char *call, const char *file);

/* Blocking work whose caller polls for the result. Embed it in the struct that `run` works on. */
struct io_task {
    struct io_job job; /* The caller may set its priority and its `ctx`. */
    enum pyr_err (*run)(struct io_task *task, struct pyr_error *reterr);
    void (*done)(struct io_task *task); /* Optional. Called on the loop's thread after `run`. */
    bool is_running;
    enum pyr_err err;
    struct pyr_error error;
};

/** Run @task: as a job of @loop if this thread is in a turn, and otherwise before returning. */
void io_task_start(struct io_loop *loop, struct io_task *task);

/** Return the result of @task, or PYR_ERR_BUSY while it is running. */
enum pyr_err io_task_result(const struct io_task *task, struct pyr_error *reterr);

/** Run the event loop until @task is not running. For shutdown. */
void io_task_wait(struct io_task *task);
