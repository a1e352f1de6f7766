/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the cluster fuzzer by hand: `cluster_fuzz 1 2000` runs a range of seeds, and `cluster_fuzz
 * 7` prints the history of one.
 *
 * A third argument filters the seeds: `relaxed` selects those with relaxed acknowledgement, and
 * `quorum_loss` those that lose too many disks.
 *
 * In a range, each seed runs in its own process, so an abort or a hang counts as a violation. The
 * last line of output is the verdict.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sim/cluster/fuzz.h"

enum { SECONDS_MAX = 300, REPORT_EVERY = 1000 };

static void print(const struct fuzz_result *sum)
{
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        (void)printf("%s %" PRIu64 "  ", fuzz_fault_name((enum fuzz_fault)fault),
                     sum->faults[fault]);
    }
    (void)printf("\n");
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        (void)printf("%s %" PRIu64 "  ", fuzz_count_name((enum fuzz_count)count),
                     sum->counts[count]);
    }
    (void)printf("\nvirtual time %.0f s; longest time to converge %.1f s; hash %016" PRIx64 "\n",
                 (double)sum->virtual_ns / 1e9, (double)sum->heal_ns / 1e9, sum->hash);
}

/* Run @seed, printing its events to @history unless that is NULL. */
static void run(uint64_t seed, FILE *history, struct fuzz_result *ret_result)
{
    struct fuzz_options options;
    fuzz_options_draw(seed, &options);
    options.history = history;
    fuzz_run(&options, ret_result);
}

/* Run @seed in another process. */
static void run_in_child(uint64_t seed, struct fuzz_result *ret_result)
{
    int ends[2];
    *ret_result =
        (struct fuzz_result){.is_violated = true, .violation = "the process died or timed out"};
    if (pipe(ends) != 0) {
        return;
    }
    pid_t pid = fork();
    if (pid == 0) {
        (void)alarm(SECONDS_MAX);
        run(seed, NULL, ret_result);
        ssize_t count = write(ends[1], ret_result, sizeof *ret_result);
        _exit(count == (ssize_t)sizeof *ret_result ? 0 : 1);
    }
    (void)close(ends[1]);
    struct fuzz_result result;
    if (read(ends[0], &result, sizeof result) == (ssize_t)sizeof result) {
        *ret_result = result;
    }
    (void)close(ends[0]);
    (void)waitpid(pid, NULL, 0);
}

static void add(struct fuzz_result *sum, const struct fuzz_result *result)
{
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        sum->faults[fault] += result->faults[fault];
    }
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        sum->counts[count] += result->counts[count];
    }
    sum->virtual_ns += result->virtual_ns;
    sum->heal_ns = result->heal_ns > sum->heal_ns ? result->heal_ns : sum->heal_ns;
    sum->hash ^= result->hash;
}

static bool is_of_kind(uint64_t seed, const char *kind)
{
    struct fuzz_options options;
    fuzz_options_draw(seed, &options);
    return strcmp(kind, "relaxed") == 0 ? options.is_relaxed : options.has_quorum_loss;
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t last = argc > 2 ? strtoull(argv[2], NULL, 10) : first;
    struct fuzz_result sum = {0};
    uint64_t violated = 0;
    uint64_t count = 0;
    for (uint64_t seed = first; seed <= last; seed++) {
        struct fuzz_result result;
        if (argc > 3 && !is_of_kind(seed, argv[3])) {
            continue;
        }
        count++;
        if (argc > 2) {
            run_in_child(seed, &result);
        } else {
            run(seed, stdout, &result);
        }
        add(&sum, &result);
        if (result.is_violated) {
            violated++;
            (void)printf("seed %" PRIu64 ": %s\n", seed, result.violation);
        }
        if (seed % REPORT_EVERY == 0) {
            (void)printf("up to seed %" PRIu64 ": %" PRIu64 " violated\n", seed, violated);
        }
        (void)fflush(stdout);
    }
    print(&sum);
    (void)printf("%" PRIu64 " seeds, %" PRIu64 " violated\n", count, violated);
    return violated > 0;
}
