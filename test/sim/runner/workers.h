/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Worker processes that each run one seed at a time.
 *
 * Workers are processes rather than threads so that a failed assertion fails only one seed. The
 * dead worker is replaced, and its stderr, captured in memory and cleared before each seed, becomes
 * the violation message. A worker that exceeds the time limit is killed. All workers die with their
 * parent.
 *
 * Every hundredth seed is run twice, and both runs must be identical.
 *
 * Not thread-safe.
 */
#pragma once

#include <poll.h>
#include <sys/types.h>

#include "sim/runner/options.h"
#include "sim/runner/totals.h"

/* Seeds that are multiples of this are run twice. */
enum { SIM_REPEAT_EVERY = 100 };

/* The violation message for a seed that timed out. Its history is not printed, since the rerun
 * would time out too. */
#define SIM_SLOW_TEXT "the run exceeded --seed-timeout"

struct sim_worker {
    pid_t pid;      /* 0: not started. */
    int seed_fd;    /* Pipe that sends seeds to the worker. */
    int outcome_fd; /* Pipe that returns struct sim_outcome. */
    int errors_fd;  /* Its stderr, in memory. */
    bool is_busy;
    uint64_t seed;     /* The current seed, while busy. */
    uint64_t since_ns; /* When that seed was assigned. */
};

struct sim_workers {
    const struct sim_options *options;
    size_t count;
    struct sim_worker *workers;
    struct pollfd *fds; /* One per worker, plus one for signals. */
};

/** Return the number of workers to use for @options. */
size_t sim_workers_jobs(const struct sim_options *options);

/** Run @seed once in this process, print its history to @history unless that is NULL, and fill
 * @ret_outcome. */
void sim_workers_run_once(const struct sim_options *options,
                          uint64_t seed,
                          FILE *history,
                          struct sim_outcome *ret_outcome);

/** Run @seed in this process, once or twice, and fill @ret_outcome. */
void sim_workers_run(const struct sim_options *options,
                     uint64_t seed,
                     struct sim_outcome *ret_outcome);

/** Set up @count workers without starting them. @options must outlive @workers. */
void sim_workers_init(struct sim_workers *workers, const struct sim_options *options, size_t count);

/** Kill all workers and free the memory owned by @workers. */
void sim_workers_deinit(struct sim_workers *workers);

/** Return an idle worker, or NULL. */
struct sim_worker *sim_workers_idle(struct sim_workers *workers);

/** Return whether some worker is busy. */
bool sim_workers_is_busy(const struct sim_workers *workers);

/** Assign @seed to the idle @worker, starting its process if necessary. */
enum pyr_err sim_workers_assign(struct sim_workers *workers,
                                struct sim_worker *worker,
                                uint64_t seed,
                                struct pyr_error *reterr);

/** Wait until a worker finishes, @signal_fd is readable, or @timeout_ms pass. Return true if
 * @ret_outcome was filled. A worker that dies or times out also produces an outcome. */
bool sim_workers_wait(struct sim_workers *workers,
                      int signal_fd,
                      int timeout_ms,
                      struct sim_outcome *ret_outcome);
