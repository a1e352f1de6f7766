/* SPDX-License-Identifier: Apache-2.0 */
#include <stdarg.h>
#include <stdlib.h>

#include "node/internal.h"
#include "sim/cluster_repair/internal.h"

enum { EPISODES_MAX = 3, FAULTS_MAX = 14 };

/* These seeds lose snapshots, and so does a fifth of the higher ones. */
enum { SNAPSHOT_SEEDS_FIRST = 190000, SNAPSHOT_SEEDS_END = 200000 };

void run_trace(const struct run *run, const char *format, ...)
{
    va_list arguments;
    if (!run->history || run->is_over) {
        return;
    }
    (void)fprintf(run->history, "[%10.3f] ",
                  (double)cluster_sim_now_ns(run->cluster) / (double)NS_PER_MS);
    va_start(arguments, format);
    (void)vfprintf(run->history, format, arguments);
    va_end(arguments);
    (void)fputc('\n', run->history);
}

void run_violate(struct run *run, const char *format, ...)
{
    va_list arguments;
    if (run->is_over) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(run->result->violation, sizeof run->result->violation, format, arguments);
    va_end(arguments);
    run_trace(run, "VIOLATION: %s", run->result->violation);
    run->result->is_violated = true;
    run->is_over = true;
}

bool run_chance(struct run *run, uint64_t percent)
{
    return prng_chance(&run->prng, percent, 100);
}

uint64_t run_draw_scale(struct run *run, uint64_t end)
{
    while (end > 1 && run_chance(run, 70)) {
        end /= 2;
    }
    return prng_below(&run->prng, end);
}

struct replica *run_replica(struct run *run, int32_t number, enum sim_txn_log log)
{
    if (!cluster_sim_is_up(run->cluster, number)) {
        return nullptr;
    }
    const struct log_id id = txn_client_log_at(run->cluster, number, log);
    const struct hosted_partition *hosted =
        hosted_find(cluster_sim_broker(run->cluster, number, 0), &id);
    return hosted ? hosted->replica : nullptr;
}

static void on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    static const struct {
        const char *event;
        enum fuzz_count count;
    } counted[] = {{"log_repaired", FUZZ_COUNT_repairs},
                   {"wal_repaired", FUZZ_COUNT_wal_repairs},
                   {"segments_installed", FUZZ_COUNT_segment_installs},
                   {"records_lost", FUZZ_COUNT_losses_dropped},
                   {"transactions_lost", FUZZ_COUNT_txn_losses}};
    struct run *run = ctx;

    run_trace(run, "node %d: %s: %s", number + 1, event, text);
    for (size_t index = 0; index < COUNT_OF(counted); index++) {
        run->result->counts[counted[index].count] += strcmp(event, counted[index].event) == 0;
    }
    oracle_on_log(run, event, text);
}

static void on_node_exit(void *ctx, int32_t number, const struct pyr_error *error)
{
    struct run *run = ctx;
    bool is_damaged = false;

    run_trace(run, "node %d exits: %s", number + 1, error->message);
    RUN_COUNT(run, exits);
    for (uint32_t index = 0; index < run->wound_count; index++) {
        is_damaged |= run->wounds[index].node == number;
    }
    if (!is_damaged) {
        run_violate(run, "node %d exits although its disk works: %s", number + 1, error->message);
    }
    bool lacks_file = strstr(error->message, "deleted") || strstr(error->message, "No such file");
    if (lacks_file && !run->states[number].may_stop) {
        run_violate(run, "node %d exits for a file that it can do without: %s", number + 1,
                    error->message);
    }
    run->states[number].has_exited = true;
    copies_audit(run); /* What only the node's descriptors and memory had is gone now. */
}

/* Draw the settings of @run, and form its cluster. */
static void run_begin(struct run *run)
{
    run->scrub_ns = (2 + run_draw_scale(run, 30)) * NS_PER_S;
    run->accepts_losses = run_chance(run, 33);
    run->abort_percent = run_chance(run, 20) ? 0 : 35;
    run->large_percent = run_chance(run, 30) ? 5 : 0;
    struct cluster_sim_options options = {.nodes = run->nodes,
                                          .link_ns = NS_PER_MS / 10,
                                          .disk_bytes = 1024 * MIB,
                                          .scrub_interval_ns = run->scrub_ns,
                                          .on_log = on_log,
                                          .on_exit = on_node_exit,
                                          .ctx = run};
    options.seed = prng_next(&run->prng);
    options.wal_file_bytes = run_chance(run, 50) ? 64 * KIB : 256 * KIB;
    options.metadata_segment_bytes = run_chance(run, 50) ? 4 * KIB : 0;
    options.epochs_max = run_chance(run, 30) ? (uint32_t)prng_between(&run->prng, 1, 4) : 0;
    options.has_slow_disks = true;
    run->cluster = cluster_sim_create(&options);
    run->client = (struct txn_client){.cluster = run->cluster,
                                      .nodes = run->nodes,
                                      .prng = prng_of(options.seed, 1)};
    run_trace(run, "%d nodes, a scrub every %d s, storage.accept_loss=%d, epochs remembered: %u",
              run->nodes, (int)(run->scrub_ns / NS_PER_S), run->accepts_losses, options.epochs_max);
    for (int32_t number = 0; number < run->nodes; number++) {
        (void)faults_start(run, number);
    }
    cluster_sim_run(run->cluster, 3 * NS_PER_S);
    clients_begin(run);
}

static void run_episode(struct run *run)
{
    clients_run(run, 10 + prng_below(&run->prng, 100));
    damage_remember_files(run);
    clients_run(run, 10 + prng_below(&run->prng, 100));
    for (uint64_t left = 1 + prng_below(&run->prng, FAULTS_MAX); left > 0 && !run->is_over;
         left--) {
        faults_inject(run);
        if (run_chance(run, 60)) {
            clients_run(run, run_draw_scale(run, 60));
            cluster_sim_run(run->cluster, run_draw_scale(run, 15 * NS_PER_S));
        }
    }
    operator_recover(run);
}

void repair_profile_run(enum repair_mode mode,
                        uint64_t seed,
                        FILE *history,
                        struct fuzz_result *ret_result)
{
    struct run *run = calloc(1, sizeof *run);
    ASSERT(run);

    *ret_result = (struct fuzz_result){.is_violated = false};
    run->prng = prng_of(seed, 1);
    run->nodes = mode == REPAIR_MODE_FULL && seed % 2 == 1 ? 1 : RUN_NODES_MAX;
    run->whole_node = mode == REPAIR_MODE_HEAL ? (int32_t)(seed % RUN_NODES_MAX) : -1;
    run->cuts_wal = seed % 4 == 3;
    run->loses_snapshots =
        seed >= SNAPSHOT_SEEDS_END ? seed % 5 == 0 : seed >= SNAPSHOT_SEEDS_FIRST;
    run->history = history;
    run->result = ret_result;
    run_begin(run);
    for (uint64_t left = 1 + prng_below(&run->prng, EPISODES_MAX); left > 0 && !run->is_over;
         left--) {
        run_episode(run);
    }
    ret_result->virtual_ns = cluster_sim_now_ns(run->cluster);
    ret_result->hash = cluster_sim_hash(run->cluster);
    ret_result->events = cluster_sim_event_count(run->cluster);
    damage_forget_files(run);
    cluster_sim_destroy(run->cluster);
    txn_client_deinit(&run->client);
    free(run);
}
