/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes snapshots of running nodes with their memory, and reverts nodes to them.
 *
 * A snapshot is taken just before a fault, so the node may be in the middle of an election or a
 * recovery. A revert counts as damage (fault_disk.c): it hits one node while all others are up.
 * docs/reference/recovery.md promises that this loses no record, so all checks apply unchanged.
 *
 * The fault `roll_back` is the same for a snapshot without memory.
 */
#include <string.h>

#include "node/peer/heartbeat.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { NODES_MIN = 3 };

void fuzz_options_add_snapshots(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 23);

    while (options->nodes < NODES_MIN) {
        options->shards[options->nodes] = options->shards[0];
        options->memory_bytes[options->nodes] = options->memory_bytes[0];
        options->nodes++;
    }
    options->weights[FUZZ_FAULT_roll_back] = 1 + (uint32_t)prng_below(&prng, 10);
    options->weights[FUZZ_FAULT_revert] = 10 + (uint32_t)prng_below(&prng, 30);
    /* Older versions do not notice a revert with memory. */
    memset(options->versions, 0, sizeof options->versions);
}

void snapshots_take(struct fuzz *fuzz, int32_t number)
{
    bool is_running = cluster_sim_is_up(fuzz->cluster, number) && fuzz->pause_ns[number] == 0;
    /* A revert would bring back a memory episode or a damaged disk that the budget has
     * forgotten. */
    bool is_sound = fuzz->memory.node != number && !fuzz->disks.is_damaged[number];

    if (fuzz->options->weights[FUZZ_FAULT_revert] > 0 && is_running && is_sound &&
        cluster_sim_snapshot(fuzz->cluster, number)) {
        fuzz_trace(fuzz, "node %d has a snapshot with its memory", number + 1);
        fuzz->disks.snapshot_ns[number] = cluster_sim_now_ns(fuzz->cluster);
    }
}

/* Return whether node @witness has received a heartbeat from node @number after @since_ns. */
static bool has_heard(const struct fuzz *fuzz, int32_t witness, int32_t number, uint64_t since_ns)
{
    if (!cluster_sim_is_up(fuzz->cluster, witness)) {
        return false;
    }
    const struct peer *peer = broker_find_peer(cluster_sim_broker(fuzz->cluster, witness, 0),
                                               (struct node_id){number + 1});
    return peer && peer->pairs && heartbeats_in_last_ns(&peer->pairs[0].in) > since_ns;
}

bool snapshots_may_revert(const struct fuzz *fuzz, int32_t number)
{
    uint64_t taken_ns = fuzz->disks.snapshot_ns[number];

    /* As in recovery.md, each other node must know a later state. */
    for (int32_t other = 0; taken_ns > 0 && other < fuzz->options->nodes; other++) {
        if (other != number &&
            !has_heard(fuzz, other, number, taken_ns + 2 * fuzz->options->timeout_ns)) {
            return false;
        }
    }
    return taken_ns > 0;
}

void snapshots_revert(struct fuzz *fuzz, int32_t number)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);

    fuzz_crash(fuzz, number, now_ns);
    cluster_sim_revert(fuzz->cluster, number);
    fuzz->disks.snapshot_ns[number] = 0;

    /* End the faults that were active when the snapshot was taken. */
    fuzz->slow_ns[number] = now_ns;
    fuzz->disk_ns[number] = now_ns;
    fuzz->full_ns[number] = now_ns;
    fuzz->error_ns[number] = now_ns;

    /* Until it hears from a peer, the node answers from the past. So the clients wait. */
    cluster_sim_run(fuzz->cluster, fuzz->options->timeout_ns);
}
