/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs one seed in a worker process, without recording its history because most runs pass. If the
 * history is needed, a second process reruns the seed, which is deterministic.
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "load/progress.h"
#include "sim/runner/report.h"
#include "sim/runner/resume.h"
#include "sim/runner/run.h"
#include "sim/runner/seed_options.h"
#include "sim/runner/workers.h"

enum { VERDICT_BYTES = 512, WAIT_MS = 1000 };

/* Run @seed with its history on stdout, then exit. */
[[noreturn]] static void history_child_main(const struct sim_options *options, uint64_t seed)
{
    struct sim_outcome outcome;
    int64_t seconds = options->seed_timeout_ns / NS_PER_S + 1;
    ASSERT(seconds < UINT_MAX);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)alarm((unsigned)seconds); /* A run that hung will hang here too. */
    sim_workers_run_once(options, seed, stdout, &outcome);
    (void)fflush(stdout);
    _exit(0);
}

/* Print a command that replays @seed. */
static void print_command(const struct args_command *command,
                          const struct sim_options *options,
                          uint64_t seed)
{
    struct world_options world;
    if (sim_options_is_cluster(options, seed)) {
        (void)printf(
            "%s --simulator=%s --seed=%" PRIu64 "\n", command->words,
            options->simulator == SIM_BOTH ? "cluster" : sim_options_simulator_name(options), seed);
        return;
    }
    enum pyr_err err = sim_set_expand(options, seed, &world, nullptr);
    ASSERT(err == PYR_OK); /* This already succeeded once. */
    sim_set_print(command, &world, stdout);
}

void sim_print_history(const struct args_command *command,
                       const struct sim_options *options,
                       uint64_t seed)
{
    print_command(command, options, seed);
    (void)printf("\n");
    (void)fflush(stdout);
    (void)setvbuf(stdout, nullptr, _IOLBF,
                  BUFSIZ); /* Print complete lines even if the child dies. */
    pid_t pid = fork();
    if (pid == 0) {
        history_child_main(options, seed);
    }
    while (pid > 0 && waitpid(pid, nullptr, 0) < 0 && errno == EINTR) {
    }
    (void)printf("\n");
}

static void print_result(const struct world_result *result)
{
    for (int count = 0; count < WORLD_COUNT_END; count++) {
        (void)printf("  %-24s %12s\n", world_count_name((enum world_count)count),
                     format_count(result->counts[count]).text);
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        if (result->faults[fault] > 0) {
            (void)printf("  fault: %-17s %12s\n", world_fault_name((enum world_fault)fault),
                         format_count(result->faults[fault]).text);
        }
    }
    ASSERT(result->fault_phase_ns <= result->virtual_ns);
    (void)printf("virtual time %s, of which %s with faults; the core converged after %s\n",
                 format_duration(result->virtual_ns).text,
                 format_duration(result->fault_phase_ns).text,
                 format_duration(result->heal_ns).text);
    (void)printf("hash %016" PRIx64 "\n", result->hash);
}

static void print_cluster_result(const struct fuzz_result *result)
{
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        (void)printf("  %-26s %10s\n", fuzz_count_name((enum fuzz_count)count),
                     format_count(result->counts[count]).text);
    }
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        if (result->faults[fault] > 0) {
            (void)printf("  fault: %-19s %10s\n", fuzz_fault_name((enum fuzz_fault)fault),
                         format_count(result->faults[fault]).text);
        }
    }
    (void)printf("virtual time %s; the cluster converged after %s\n",
                 format_duration(result->virtual_ns).text, format_duration(result->heal_ns).text);
    (void)printf("hash %016" PRIx64 "\n", result->hash);
}

/* Run the seed in a worker, until it finishes or a signal arrives. */
static enum pyr_err run_in_worker(const struct sim_options *options,
                                  struct sim_outcome *ret_outcome,
                                  bool *ret_was_interrupted,
                                  struct pyr_error *reterr)
{
    struct sim_workers workers;
    int signal_fd = watch_signals_block();
    sim_workers_init(&workers, options, 1);
    enum pyr_err err =
        sim_workers_assign(&workers, sim_workers_idle(&workers), options->seed_first, reterr);
    bool is_done = err != PYR_OK;
    while (!is_done && !*ret_was_interrupted) {
        is_done = sim_workers_wait(&workers, signal_fd, WAIT_MS, ret_outcome);
        *ret_was_interrupted = !is_done && watch_signal_read(signal_fd) != 0;
    }
    ASSERT(is_done || *ret_was_interrupted);
    sim_workers_deinit(&workers);
    if (signal_fd >= 0) {
        (void)close(signal_fd);
    }
    return err;
}

int sim_run_one(const struct args_command *command, const struct sim_options *options)
{
    struct sim_outcome outcome = {.seed = options->seed_first};
    struct sim_tally tally;
    struct pyr_error error;
    bool was_interrupted = false;
    char line[VERDICT_BYTES];
    struct strbuf text = strbuf_of(line, sizeof line);
    ASSERT(options->seed_first == options->seed_last);
    if (run_in_worker(options, &outcome, &was_interrupted, &error) != PYR_OK) {
        return args_fail(command, &error);
    }
    sim_put_build_id(&text);
    (void)printf("pyralog-sim %s, seed %" PRIu64 "\n", text.data, outcome.seed);
    bool is_bad = outcome.result.verdict != WORLD_GOOD;
    bool is_slow = strcmp(outcome.result.violation, SIM_SLOW_TEXT) == 0;
    if (!was_interrupted && ((is_bad && !is_slow) || options->has_history)) {
        sim_print_history(command, options, outcome.seed);
    } else {
        print_command(command, options, outcome.seed);
    }
    sim_tally_init(&tally);
    if (!was_interrupted) {
        sim_tally_add(&tally, &outcome);
        if (sim_options_is_cluster(options, outcome.seed)) {
            print_cluster_result(&outcome.cluster);
        } else {
            print_result(&outcome.result);
        }
    }
    if (is_bad) {
        (void)printf("seed %" PRIu64 ": %s\n", outcome.seed, outcome.result.violation);
    }
    const struct sim_report report = {.tally = &tally,
                                      .seed_first = outcome.seed,
                                      .seed_last = outcome.seed,
                                      .was_interrupted = was_interrupted};
    strbuf_clear(&text);
    sim_report_put_verdict(&text, &report);
    (void)printf("%s\n", text.data);
    sim_tally_deinit(&tally);
    return sim_report_status(&report);
}
