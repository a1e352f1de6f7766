/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the faults, and injects those other than damage: crashes, stops and full disks.
 */
#include <inttypes.h>

#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/cluster/internal.h"
#include "sim/cluster_repair/internal.h"

enum { STOP_SECONDS_MAX = 60 };

static int32_t draw_victim(struct run *run)
{
    return (int32_t)prng_below(&run->prng, (uint64_t)run->nodes);
}

/* -- Stopping and starting -- */

static void crash_node(struct run *run, int32_t number)
{
    struct run_node *state = &run->states[number];

    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        const struct replica *replica = run_replica(run, number, log);
        state->replay_start[log] = replica ? replica->partition->offset_synced : INT64_MAX;
    }
    run_trace(run, "CRASH node %d", number + 1);
    run->result->faults[FUZZ_FAULT_crash]++;
    cluster_sim_crash(run->cluster, number);
    if (state->is_full) {
        cluster_sim_fill_disk(run->cluster, number, 0);
    }
}

static void stop_node(struct run *run, int32_t number)
{
    run_trace(run, "STOP node %d", number + 1);
    run->result->faults[FUZZ_FAULT_stop]++;
    cluster_sim_stop(run->cluster, number);
    for (int turn = 0; cluster_sim_is_up(run->cluster, number); turn++) {
        if (turn == STOP_SECONDS_MAX * 10) {
            run_violate(run, "node %d does not stop", number + 1);
            return;
        }
        cluster_sim_run(run->cluster, 100 * NS_PER_MS);
    }
}

void faults_take_down(struct run *run, int32_t number, bool is_crash)
{
    if (!cluster_sim_is_up(run->cluster, number)) {
        return;
    }
    copies_note_durable_ends(run, number);
    if (is_crash) {
        crash_node(run, number);
    } else {
        stop_node(run, number);
    }
    copies_audit(run);
}

bool faults_start(struct run *run, int32_t number)
{
    struct run_node *state = &run->states[number];

    if (cluster_sim_is_up(run->cluster, number)) {
        return true;
    }
    for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
        state->replay_start[log] = INT64_MAX;
    }
    state->may_stop = false;
    state->has_exited = false;
    run_trace(run, "START node %d", number + 1);
    if (cluster_sim_try_start(run->cluster, number, &state->refusal) != PYR_OK) {
        run_trace(run, "node %d does not start: %s", number + 1, state->refusal.message);
        RUN_COUNT(run, failed_starts);
        copies_audit(run); /* Like a crash, it may have dropped the segments past the checkpoint. */
        return false;
    }
    state->is_wal_broken = false;
    return true;
}

/* Start node @number, which is down, and cut its power at some point of the recovery. */
static void crash_in_recovery(struct run *run, int32_t number)
{
    struct sim_disk *disk = cluster_sim_disk(run->cluster, number);
    bool was_wal_broken = run->states[number].is_wal_broken;
    uint64_t mark = 0;

    sim_record_start(disk);
    bool is_up = faults_start(run, number);
    sim_record_stop(disk);
    size_t event = prng_below(&run->prng, sim_record_count(disk));
    struct sim_disk *image =
        sim_record_image(disk, event, SIM_CRASH_RANDOM, prng_next(&run->prng), &mark);
    run_trace(run, "CRASH node %d during that start, after %s", number + 1,
              sim_record_text(disk, event));
    RUN_COUNT(run, crashes_in_recovery);
    if (is_up) {
        cluster_sim_crash(run->cluster, number);
    }
    cluster_sim_disk_restore(run->cluster, number, image);
    sim_disk_destroy(image);
    run->states[number].is_wal_broken = was_wal_broken;
    copies_audit(run);
}

/* Take one node or all of them down, damage their disks, and usually start them again. */
static void restart_nodes(struct run *run)
{
    int32_t first = draw_victim(run);
    int32_t count = run_chance(run, 50) ? 1 : run->nodes;
    bool is_crash = run_chance(run, 60);

    for (int32_t turn = 0; turn < count; turn++) {
        faults_take_down(run, (first + turn) % run->nodes, is_crash);
    }
    /* Only this can make a node forget offsets that it has used. */
    if (run->cuts_wal && is_crash && run_chance(run, 20)) {
        damage_cut_wal(run, first);
    }
    while (run_chance(run, 55)) {
        damage_inflict(run, first);
    }
    for (int32_t number = 0; number < run->nodes; number++) {
        if (!cluster_sim_is_up(run->cluster, number) && run_chance(run, 25)) {
            crash_in_recovery(run, number);
        }
        if (count == run->nodes || number == run->whole_node || run_chance(run, 70)) {
            (void)faults_start(run, number);
        }
    }
}

/* -- Crashes during repairs -- */

static bool is_repairing(struct run *run, int32_t number)
{
    if (!cluster_sim_is_up(run->cluster, number)) {
        return false;
    }
    const struct shard *shard = broker_storage_shard(cluster_sim_broker(run->cluster, number, 0));
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        const struct replica *replica = log->replica;
        if (replica && (replica->repair || replica->install || loss_is_busy(replica))) {
            return true;
        }
    }
    return false;
}

void faults_crash_in_repair(struct run *run)
{
    uint64_t end_ns = cluster_sim_now_ns(run->cluster) + run->scrub_ns + NS_PER_S;
    uint64_t steps_left = run_draw_scale(run, 1000);

    while (cluster_sim_step(run->cluster, end_ns)) {
        int32_t number = draw_victim(run);
        if (is_repairing(run, number) && steps_left-- == 0) {
            RUN_COUNT(run, crashes_in_repair);
            faults_take_down(run, number, true);
            (void)faults_start(run, number);
            return;
        }
    }
}

/* -- The mix -- */

static void toggle_full_disk(struct run *run, int32_t number)
{
    struct run_node *state = &run->states[number];
    uint64_t blocks = state->is_full ? UINT64_MAX : run_draw_scale(run, 200);

    state->is_full = !state->is_full;
    run_trace(run, "DISK of node %d has %" PRId64 " free blocks", number + 1, (int64_t)blocks);
    run->result->faults[FUZZ_FAULT_full_disk] += state->is_full;
    cluster_sim_fill_disk(run->cluster, number, blocks);
}

void faults_inject(struct run *run)
{
    uint64_t choice = prng_below(&run->prng, 100);
    int32_t number = draw_victim(run);

    /* As a service manager would, usually start the nodes again that have exited. */
    for (int32_t other = 0; other < run->nodes; other++) {
        if (run->states[other].has_exited && run_chance(run, 70)) {
            (void)faults_start(run, other);
        }
    }
    while (number == run->whole_node) {
        number = draw_victim(run);
    }
    if (choice < 45) {
        damage_inflict(run, number);
    } else if (choice < 70) {
        restart_nodes(run);
    } else if (choice < 76 || run->states[number].is_full) {
        toggle_full_disk(run, number);
    } else {
        for (enum sim_txn_log log = 0; log < SIM_TXN_LOGS; log++) {
            (void)operator_accept_loss(run, log, true);
        }
    }
    if (run_chance(run, 25)) {
        faults_crash_in_repair(run);
    }
}
