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
#ifndef SIM_RUNNER_WORKERS_H
#define SIM_RUNNER_WORKERS_H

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
    int order_fd;   /* Pipe that sends seeds to the worker. */
    int outcome_fd; /* Pipe that returns struct sim_outcome. */
    int errors_fd;  /* Its stderr, in memory. */
    bool is_busy;
    uint64_t seed;     /* The current seed, while busy. */
    uint64_t since_ns; /* When that seed was assigned. */
};

struct sim_crew {
    const struct sim_options *options;
    size_t count;
    struct sim_worker *workers;
    struct pollfd *fds; /* One per worker, plus one for signals. */
};

/** Return the number of workers to use for @options. */
size_t sim_crew_jobs(const struct sim_options *options);

/** Run @seed in this process, once or twice, and fill @ret_outcome. */
void sim_crew_run(const struct sim_options *options,
                  uint64_t seed,
                  struct sim_outcome *ret_outcome);

/** Set up @count workers without starting them. @options must outlive @crew. */
void sim_crew_init(struct sim_crew *crew, const struct sim_options *options, size_t count);

/** Kill all workers and free the memory owned by @crew. */
void sim_crew_deinit(struct sim_crew *crew);

/** Return an idle worker, or NULL. */
struct sim_worker *sim_crew_idle(struct sim_crew *crew);

/** Return whether some worker is busy. */
bool sim_crew_is_busy(const struct sim_crew *crew);

/** Assign @seed to the idle @worker, starting its process if necessary. */
MUST_CHECK enum pyr_err sim_crew_order(struct sim_crew *crew,
                                       struct sim_worker *worker,
                                       uint64_t seed,
                                       struct pyr_error *reterr);

/** Wait until a worker finishes, @signal_fd is readable, or @timeout_ms pass. Return true if
 * @ret_outcome was filled. A worker that dies or times out also produces an outcome. */
bool sim_crew_wait(struct sim_crew *crew,
                   int signal_fd,
                   int timeout_ms,
                   struct sim_outcome *ret_outcome);

#endif /* SIM_RUNNER_WORKERS_H */
