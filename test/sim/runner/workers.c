/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/workers.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "lib/child_exit.h"
#include "sim/cluster_repair/profile.h"
#include "sim/runner/seed_options.h"

/* Pipe writes of up to PIPE_BUF bytes are atomic. */
static_assert(sizeof(struct sim_outcome) <= PIPE_BUF, "an outcome is never read in part");

static uint64_t clock_ns(clockid_t clock)
{
    struct timespec now;
    int result = clock_gettime(clock, &now);
    ASSERT(result == 0);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

size_t sim_workers_jobs(const struct sim_options *options)
{
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    ASSERT(options->jobs >= 0);
    if (options->jobs > 0) {
        return (size_t)options->jobs;
    }
    return cores > 0 ? (size_t)cores : 1;
}

/* -- In the worker process -- */

void sim_workers_run_once(const struct sim_options *options,
                          uint64_t seed,
                          FILE *history,
                          struct sim_outcome *ret_outcome)
{
    struct world_result *result = &ret_outcome->result;
    *ret_outcome =
        (struct sim_outcome){.seed = seed, .is_cluster = sim_options_is_cluster(options, seed)};
    if (!ret_outcome->is_cluster) {
        struct world_options world;
        enum pyr_err err = sim_set_expand(options, seed, &world, nullptr);
        ASSERT(err == PYR_OK); /* This already succeeded for the first seed. */
        world.history = history;
        world.has_messages = history && options->has_messages;
        world_run(&world, result);
        return;
    }
    struct fuzz_result *cluster = &ret_outcome->cluster;
    if (options->simulator == SIM_REPAIR) {
        repair_profile_run(REPAIR_MODE_FULL, seed, history, cluster);
    } else if (options->simulator == SIM_HEAL) {
        repair_profile_run(REPAIR_MODE_HEAL, seed, history, cluster);
    } else {
        struct fuzz_options fuzz;
        fuzz_options_draw(seed, &fuzz);
        fuzz.history = history;
        fuzz_run(&fuzz, cluster);
    }
    *result = (struct world_result){.verdict = cluster->is_violated ? WORLD_VIOLATED : WORLD_GOOD,
                                    .hash = cluster->hash,
                                    .virtual_ns = cluster->virtual_ns,
                                    .heal_ns = cluster->heal_ns,
                                    .counts[WORLD_COUNT_events] = cluster->events};
    (void)snprintf(result->violation, sizeof result->violation, "%s", cluster->violation);
}

void sim_workers_run(const struct sim_options *options,
                     uint64_t seed,
                     struct sim_outcome *ret_outcome)
{
    struct sim_outcome outcome;
    uint64_t begin_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    sim_workers_run_once(options, seed, nullptr, &outcome);
    if (seed % SIM_REPEAT_EVERY == 0 && outcome.result.verdict == WORLD_GOOD) {
        struct sim_outcome again;
        sim_workers_run_once(options, seed, nullptr, &again);
        outcome.was_repeated = true;
        if (again.result.hash != outcome.result.hash) {
            outcome.result.verdict = WORLD_VIOLATED;
            (void)snprintf(outcome.result.violation, sizeof outcome.result.violation,
                           "the run is not deterministic: hash %016" PRIx64 " and then %016" PRIx64,
                           outcome.result.hash, again.result.hash);
        }
    }
    outcome.processor_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID) - begin_ns;
    *ret_outcome = outcome;
}

/* Run seeds until the parent closes the pipe. */
[[noreturn]] static void worker_loop(const struct sim_options *options, int seed_fd, int outcome_fd)
{
    uint64_t seed = 0;
    while (read(seed_fd, &seed, sizeof seed) == (ssize_t)sizeof seed) {
        struct sim_outcome outcome;
        /* Discard the stderr output of earlier seeds. */
        (void)lseek(STDERR_FILENO, 0, SEEK_SET);
        if (ftruncate(STDERR_FILENO, 0) != 0) {
            _exit(1);
        }
        sim_workers_run(options, seed, &outcome);
        ASSERT(outcome.seed == seed);
        if (write(outcome_fd, &outcome, sizeof outcome) != (ssize_t)sizeof outcome) {
            _exit(1);
        }
    }
    child_exit(0);
}

/* -- Starting and stopping -- */

void sim_workers_init(struct sim_workers *workers, const struct sim_options *options, size_t count)
{
    ASSERT(count > 0);
    *workers = (struct sim_workers){.options = options, .count = count};
    workers->workers = calloc(count, sizeof *workers->workers);
    workers->fds = calloc(count + 1, sizeof *workers->fds);
    ASSERT(workers->workers);
    ASSERT(workers->fds);
}

/* Wait for @worker's process to exit, and return its wait status. */
static int worker_reap(struct sim_worker *worker)
{
    int status = 0;
    ASSERT(worker->pid > 0);
    while (waitpid(worker->pid, &status, 0) < 0 && errno == EINTR) {
    }
    (void)close(worker->seed_fd);
    (void)close(worker->outcome_fd);
    (void)close(worker->errors_fd);
    *worker = (struct sim_worker){.pid = 0};
    return status;
}

void sim_workers_deinit(struct sim_workers *workers)
{
    ASSERT(workers->count > 0);
    for (size_t index = 0; index < workers->count; index++) {
        struct sim_worker *worker = &workers->workers[index];
        if (worker->pid > 0) {
            (void)kill(worker->pid, SIGKILL);
            (void)worker_reap(worker);
        }
    }
    free(workers->workers);
    free(workers->fds);
}

/* A worker's pipes and the memfd that captures its stderr. */
struct ends {
    int orders[2];
    int outcomes[2];
    int errors_fd;
};

[[noreturn]] static void worker_child_main(const struct sim_options *options,
                                           const struct ends *ends,
                                           pid_t parent)
{
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent || dup2(ends->errors_fd, STDERR_FILENO) < 0) {
        _exit(1);
    }
    ASSERT(ends->errors_fd != STDERR_FILENO);
    (void)close(ends->orders[1]);
    (void)close(ends->outcomes[0]);
    worker_loop(options, ends->orders[0], ends->outcomes[1]);
}

static enum pyr_err ends_open(struct ends *ends, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(ends->errors_fd < 0);
    if (pipe2(ends->orders, O_CLOEXEC) != 0) {
        return err_set_errno(reterr, errno, "create a pipe");
    }
    if (pipe2(ends->outcomes, O_CLOEXEC) != 0) {
        err = err_set_errno(reterr, errno, "create a pipe");
        goto fail_close_orders;
    }
    ends->errors_fd = memfd_create("errors", MFD_CLOEXEC);
    if (ends->errors_fd < 0) {
        err = err_set_errno(reterr, errno, "create a memfd for a worker's stderr");
        goto fail_close_outcomes;
    }
    return PYR_OK;

fail_close_outcomes:
    (void)close(ends->outcomes[0]);
    (void)close(ends->outcomes[1]);
fail_close_orders:
    (void)close(ends->orders[0]);
    (void)close(ends->orders[1]);
    return err;
}

static enum pyr_err worker_start(const struct sim_workers *workers,
                                 struct sim_worker *worker,
                                 struct pyr_error *reterr)
{
    struct ends ends = {.errors_fd = -1};
    pid_t parent = getpid();
    ASSERT(worker->pid == 0);
    enum pyr_err err = ends_open(&ends, reterr);
    if (err != PYR_OK) {
        return err;
    }
    (void)fflush(stdout); /* Otherwise the child would repeat buffered output. */
    pid_t pid = fork();
    int error = errno;
    if (pid == 0) {
        worker_child_main(workers->options, &ends, parent);
    }
    (void)close(ends.orders[0]);
    (void)close(ends.outcomes[1]);
    if (pid < 0) {
        (void)close(ends.orders[1]);
        (void)close(ends.outcomes[0]);
        (void)close(ends.errors_fd);
        return err_set_errno(reterr, error, "start a worker process");
    }
    *worker = (struct sim_worker){.pid = pid,
                                  .seed_fd = ends.orders[1],
                                  .outcome_fd = ends.outcomes[0],
                                  .errors_fd = ends.errors_fd};
    return PYR_OK;
}

/* -- Assigning seeds -- */

struct sim_worker *sim_workers_idle(struct sim_workers *workers)
{
    ASSERT(workers->workers);
    for (size_t index = 0; index < workers->count; index++) {
        if (!workers->workers[index].is_busy) {
            return &workers->workers[index];
        }
    }
    return nullptr;
}

bool sim_workers_is_busy(const struct sim_workers *workers)
{
    ASSERT(workers->workers);
    for (size_t index = 0; index < workers->count; index++) {
        if (workers->workers[index].is_busy) {
            return true;
        }
    }
    return false;
}

enum pyr_err sim_workers_assign(struct sim_workers *workers,
                                struct sim_worker *worker,
                                uint64_t seed,
                                struct pyr_error *reterr)
{
    ASSERT(!worker->is_busy);
    enum pyr_err err = worker->pid == 0 ? worker_start(workers, worker, reterr) : PYR_OK;
    if (err != PYR_OK) {
        return err;
    }
    /* If the worker is dead, sim_workers_wait() sees the closed pipe and fails this seed. */
    if (write(worker->seed_fd, &seed, sizeof seed) < 0 && errno != EPIPE) {
        return err_set_errno(reterr, errno, "send a seed to a worker");
    }
    worker->is_busy = true;
    worker->seed = seed;
    worker->since_ns = clock_ns(CLOCK_MONOTONIC);
    return PYR_OK;
}

/* -- Outcomes -- */

/* Append the first assertion or sanitizer error in the worker's stderr to @text, or else its
 * first line. */
static void read_errors(int errors_fd, struct strbuf *text)
{
    char errors[2048];
    ssize_t count = pread(errors_fd, errors, sizeof errors - 1, 0);
    ASSERT(count < (ssize_t)sizeof errors);
    errors[count > 0 ? count : 0] = '\0';
    const char *mark = strstr(errors, "assertion failed");
    mark = mark ? mark : strstr(errors, "ERROR: ");
    mark = mark ? mark : strstr(errors, "runtime error");
    const char *line = mark ? mark : errors;
    strbuf_format(text, "%.*s", (int)strcspn(line, "\n"), line);
}

/* Build the outcome for a worker that died or timed out, killing it if necessary. */
static void worker_fail(struct sim_worker *worker, bool is_slow, struct sim_outcome *ret_outcome)
{
    struct sim_outcome outcome = {.seed = worker->seed};
    struct strbuf text = strbuf_of(outcome.result.violation, sizeof outcome.result.violation);
    ASSERT(worker->is_busy);
    outcome.result.verdict = WORLD_VIOLATED;
    if (is_slow) {
        (void)kill(worker->pid, SIGKILL);
        strbuf_put(&text, SIM_SLOW_TEXT);
    } else {
        read_errors(worker->errors_fd, &text);
    }
    int status = worker_reap(worker);
    if (text.count == 0 && WIFSIGNALED(status)) {
        strbuf_format(&text, "the worker was killed by signal %d", WTERMSIG(status));
    } else if (text.count == 0) {
        strbuf_format(&text, "the worker exited with status %d", WEXITSTATUS(status));
    }
    *ret_outcome = outcome;
}

/* Read the outcome from @worker, whose pipe is readable or closed. */
static bool read_outcome(struct sim_worker *worker, struct sim_outcome *ret_outcome)
{
    struct sim_outcome outcome;
    ssize_t count = read(worker->outcome_fd, &outcome, sizeof outcome);
    if (count < 0 && errno == EINTR) {
        return false;
    }
    if (count != (ssize_t)sizeof outcome) {
        worker_fail(worker, false, ret_outcome);
        return true;
    }
    ASSERT(outcome.seed == worker->seed);
    worker->is_busy = false;
    *ret_outcome = outcome;
    return true;
}

bool sim_workers_wait(struct sim_workers *workers,
                      int signal_fd,
                      int timeout_ms,
                      struct sim_outcome *ret_outcome)
{
    ASSERT(timeout_ms >= 0);
    uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    workers->fds[workers->count] = (struct pollfd){.fd = signal_fd, .events = POLLIN};
    for (size_t index = 0; index < workers->count; index++) {
        struct sim_worker *worker = &workers->workers[index];
        uint64_t timeout_ns = (uint64_t)workers->options->seed_timeout_ns;
        if (worker->is_busy && now_ns > worker->since_ns + timeout_ns) {
            worker_fail(worker, true, ret_outcome);
            return true;
        }
        workers->fds[index] =
            (struct pollfd){.fd = worker->is_busy ? worker->outcome_fd : -1, .events = POLLIN};
    }
    if (poll(workers->fds, workers->count + 1, timeout_ms) <= 0) {
        return false;
    }
    for (size_t index = 0; index < workers->count; index++) {
        if (workers->fds[index].revents != 0) {
            return read_outcome(&workers->workers[index], ret_outcome);
        }
    }
    return false;
}
