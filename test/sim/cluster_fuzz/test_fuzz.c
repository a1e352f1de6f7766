/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the cluster fuzzer on random and regression seeds, and checks that it is deterministic.
 *
 * Covers src/node and src/metadata together. To see the history of a failing seed, run
 * `pyralog-sim --simulator=cluster --seed=SEED`.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/case.h"
#include "sim/cluster_fuzz/fuzz.h"

enum { SEEDS = 50, SEEDS_TWICE = 3, SEEDS_ALONE = 5, SEEDS_TABLE = 12 };

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* Run @options, and fail the test on a violation. */
static void run_fuzz(const struct fuzz_options *options)
{
    struct fuzz_result result;
    fuzz_run(options, &result);
    if (result.is_violated) {
        fail_msg("seed %" PRIu64 ": %s", options->seed, result.violation);
    }
}

/* After every run, all nodes agree, responses match the metadata log, no acknowledged record is
 * missing, and each partition has the right replicas and leader (TOP-1, TOP-2, TOP-3, OFC-1, OFC-2,
 * DCN-1). */
TEST(fuzz, converges_to_the_acknowledged_state)
{
    for (uint64_t seed = 1; seed <= case_scale(SEEDS); seed++) {
        struct fuzz_options options;
        fuzz_options_draw(case_seed(seed), &options);
        run_fuzz(&options);
    }
}

/* The Kafka clients get their share of the work, so that the checks above mean something. */
SLOW_TEST(fuzz, kafka_clients_produce_and_fetch)
{
    uint64_t written = 0;
    uint64_t scans = 0;
    uint64_t wakeups = 0;
    for (uint64_t seed = 1; seed <= case_scale(SEEDS_ALONE) ||
                            ((written < 50 || scans < 2 || wakeups < 2) && seed <= SEEDS);
         seed++) {
        struct fuzz_options options;
        struct fuzz_result result;
        fuzz_options_draw(case_seed(seed), &options);
        options.is_relaxed = false;
        options.kafka_writers = 2;
        options.txn_producers = 0;

        fuzz_run(&options, &result);

        CHECK_TEXT(result.violation, "");
        written += result.counts[FUZZ_COUNT_kafka_written];
        scans += result.counts[FUZZ_COUNT_kafka_scans];
        wakeups += result.counts[FUZZ_COUNT_kafka_wakeups];
    }
    print_message("%" PRIu64 " batches, %" PRIu64 " scans, %" PRIu64 " wakeups\n", written, scans,
                  wakeups);
    CHECK_REACHED(written >= 50 && scans >= 2 && wakeups >= 2);
}

/* Return whether each kind of table operation has happened, according to @counts. */
static bool covers_tables(const uint64_t *counts)
{
    for (int count = FUZZ_COUNT_table_reads; count <= FUZZ_COUNT_table_changes; count++) {
        if (counts[count] == 0) {
            return false;
        }
    }
    return true;
}

/* The history of a served table is linearizable, and its watcher misses nothing. */
SLOW_TEST(fuzz, table_history_is_linearizable)
{
    uint64_t counts[FUZZ_COUNT_END] = {0};
    for (uint64_t seed = 1;
         seed <= case_scale(SEEDS_TABLE) || (seed <= SEEDS_TABLE && !covers_tables(counts));
         seed++) {
        struct fuzz_options options;
        struct fuzz_result result;
        fuzz_options_draw(case_seed(seed), &options);
        fuzz_options_add_table(&options);
        options.table_reads_back = true;
        options.admins = 1;
        options.writers = 0;
        options.kafka_writers = 0;
        options.has_group = false;
        options.is_long = false;
        options.txn_producers = 0;

        print_message("seed %" PRIu64 "\n", seed);

        fuzz_run(&options, &result);

        CHECK_TEXT(result.violation, "");
        for (int count = 0; count < FUZZ_COUNT_END; count++) {
            counts[count] += result.counts[count];
        }
    }
    for (int count = FUZZ_COUNT_table_reads; count <= FUZZ_COUNT_table_changes; count++) {
        print_message("%s: %" PRIu64 "\n", fuzz_count_name((enum fuzz_count)count), counts[count]);
    }
    CHECK_REACHED(covers_tables(counts));
}

/* BGT-3: new state that is refused during failovers and restarts is neither lost nor duplicated,
 * and all clients finish once there is memory again. */
SLOW_TEST(fuzz, resumes_after_memory_was_full)
{
    uint64_t refusals = 0;
    for (uint64_t seed = 1; seed <= case_scale(SEEDS_TWICE) || (refusals == 0 && seed <= SEEDS);
         seed++) {
        struct fuzz_options options;
        struct fuzz_result result;
        fuzz_options_draw(case_seed(seed), &options);
        fuzz_options_limit_memory(&options);
        options.shrinks_memory = seed % 2 == 0;
        options.is_long = false;

        fuzz_run(&options, &result);

        CHECK_TEXT(result.violation, "");
        refusals += result.counts[FUZZ_COUNT_memory_refusals];
    }
    CHECK_REACHED(refusals > 0);
}

/* RPL-11, BEA-4: reverting one node, with or without its memory, loses nothing. */
SLOW_TEST(fuzz, survives_reverts_to_snapshots)
{
    uint64_t reverts = 0;
    for (uint64_t seed = 1; seed <= case_scale(SEEDS_TABLE) || (reverts == 0 && seed <= SEEDS);
         seed++) {
        struct fuzz_options options;
        struct fuzz_result result;
        fuzz_options_draw(case_seed(seed), &options);
        fuzz_options_add_snapshots(&options);
        options.is_long = false;

        fuzz_run(&options, &result);

        CHECK_TEXT(result.violation, "");
        reverts += result.faults[FUZZ_FAULT_revert];
    }
    CHECK_REACHED(reverts > 0);
}

/* With this seed, a follower of an idle log had promised a higher epoch than its leader's, and the
 * leader never found out. */
SLOW_TEST(fuzz, replaces_an_idle_leader_that_a_follower_rejects)
{
    struct fuzz_options options;
    fuzz_options_draw(UINT64_C(1798373515001850), &options);
    options.weights[FUZZ_FAULT_pause] = 0;
    options.table_clients = 0;
    options.txn_producers = 0;
    run_fuzz(&options);
}

/* Seeds that once failed, with the cause. */
TEST(fuzz, passes_regression_seeds)
{
    static const struct {
        uint64_t seed;
        const char *reason;
    } rows[] = {
        {3385, "a promised epoch regressed because the checkpoint had it before the WAL"},
        {10646, "the metadata log could not add a member while other logs waited for that node"},
        {40060, "a replica was abandoned permanently because the disk was full"},
        {50247, "a starting node recreated the logs of purged topics"},
        {11095, "a log with a leader was not checked as a stray, although its topic was gone"},
        {4151, "a clock was held back, so the older of two deleted topics was restored"},
        {8623, "creating the metadata log was never retried after a full disk"},
        {5254, "a replica whose known peers had all left did not vote for any leader"},
    };

    for (size_t row = 0; row < sizeof rows / sizeof rows[0]; row += case_step()) {
        struct fuzz_options options;
        fuzz_options_draw(rows[row].seed, &options);
        options.is_relaxed = false; /* As when the bugs were found. */
        options.has_quorum_loss = false;
        options.kafka_writers = 0;
        options.table_clients = 0;
        options.txn_producers = 0;
        memset(&options.weights[FUZZ_FAULT_io_error], 0,
               (FUZZ_FAULT_END - FUZZ_FAULT_io_error) * sizeof *options.weights);
        print_message("%s\n", rows[row].reason);
        run_fuzz(&options);
    }
}

/* DCN-1: with a slow disk, a restarted node leads before it has replayed its metadata, and must not
 * make decisions on that stale state. A single-node cluster hits this often. */
SLOW_TEST(fuzz, controller_uses_complete_metadata)
{
    for (uint64_t seed = 1; seed <= SEEDS_ALONE; seed++) {
        struct fuzz_options options;
        fuzz_options_draw(case_seed(seed), &options);
        options.nodes = 1;
        options.admins = 3;
        options.writers = 0;
        options.kafka_writers = 0;
        options.has_group = false;
        options.table_clients = 0;
        options.txn_producers = 0;
        options.metadata_segment_bytes = 0; /* An uncompacted log takes longer to replay. */
        options.think_ns = 20 * MS;
        options.grace_ns = 3600 * S;
        options.fault_phase_ns = 20 * S;
        options.fault_ns = 3 * S;
        options.life_ns = S;
        memset(options.weights, 0, sizeof options.weights);
        options.weights[FUZZ_FAULT_slow_start] = 1;
        run_fuzz(&options);
    }
}

/* Determinism is what makes violations reproducible. */
SLOW_TEST(fuzz, repeats_a_seed_frame_for_frame)
{
    for (uint64_t seed = 1; seed <= case_scale(SEEDS_TWICE); seed++) {
        struct fuzz_options options;
        struct fuzz_result first;
        struct fuzz_result again;
        fuzz_options_draw(case_seed(seed), &options);

        fuzz_run(&options, &first);
        fuzz_run(&options, &again);

        CHECK(first.hash == again.hash);
        CHECK_BYTES(first.counts, again.counts, sizeof first.counts);
    }
}
