/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loses and damages disks, within a budget under which the cluster must not lose any data.
 *
 * The write and election quorums are 2 of 3, so each log tolerates one lost disk at a time. The
 * next may be lost once every log's voters all have their current disks. Logs of deleted topics are
 * not re-replicated but can be restored, so no further disk is lost while any exist.
 *
 * Damage is harder to survive than loss, because the node keeps its identity. Only a peer that saw
 * the lost state can detect a rollback, and a lost write or a flipped bit can look like one. So
 * damage waits until all nodes are up, and further faults hit only the damaged node until the
 * cluster has converged and that node can read all of its logs. Clients keep running throughout.
 *
 * A simulated operator follows docs/guides/recovery.md: if the damaged node refuses to start or
 * logs that a replica has failed, it gets an empty disk. The cluster must repair everything else.
 */
#include <string.h>

#include "base/checksum.h"
#include "node/controller/metadata_manager.h"
#include "partition/replica/internal.h"
#include "sim/cluster_fuzz/fuzz_internal.h"
#include "sim/io/damage.h"

enum { NODES_MIN = 3, FLIPS_MAX = 8, ERRORS_MAX = 4, OPERATIONS_MAX = 8 };

/* The operator replaces a disk within this time after a node has reported it. */
#define OPERATOR_NS (4 * NS_PER_S)

/* -- The budget -- */

bool disks_is_gone(struct fuzz *fuzz, const struct replica_id *member)
{
    int32_t number = member->node.value - 1;
    return cluster_sim_is_up(fuzz->cluster, number) &&
           !storage_id_same_disk(&member->storage,
                                 &cluster_sim_broker(fuzz->cluster, number, 0)->node->self.storage);
}

/* Return whether the configuration of @hosted is stable and none of its voters has lost
 * its disk. */
static bool is_whole(struct fuzz *fuzz, const struct hosted_partition *hosted)
{
    if (!hosted->replica->membership.is_known) { /* Damage has made it unreadable. */
        return false;
    }
    struct replica_config now;
    replica_config(hosted->replica, &now);
    bool is_whole = !now.is_changing && now.is_committed;
    for (int32_t index = 0; index < now.config.rules.voter_count; index++) {
        is_whole = is_whole && !disks_is_gone(fuzz, &now.config.voters[index]);
    }
    return is_whole;
}

/* Return whether is_whole() holds for every log on the running node @number. */
static bool has_whole_logs(struct fuzz *fuzz, int32_t number)
{
    bool are_whole = true;
    for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
        const struct broker_shard *broker = cluster_sim_broker(fuzz->cluster, number, index);
        for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
            are_whole = are_whole && is_whole(fuzz, one);
        }
    }
    return are_whole;
}

/* Return whether the running node @number knows of no restorable deleted topic. */
static bool has_no_deleted(struct fuzz *fuzz, int32_t number)
{
    const struct metadata_manager *manager = cluster_sim_broker(fuzz->cluster, number, 0)->manager;
    const struct cluster_counts counts = metadata_image_counts(manager->meta);
    return manager->log && counts.topics == counts.topics_active + counts.topics_purged;
}

bool disks_may_be_lost(struct fuzz *fuzz)
{
    bool is_first = !fuzz->disks.has_lost_one;
    bool may_be = fuzz->options->nodes >= NODES_MIN && !fuzz->has_lost_quorum;
    for (int32_t number = 0; number < fuzz->options->nodes && may_be; number++) {
        may_be = cluster_sim_is_up(fuzz->cluster, number) &&
                 cluster_sim_has_formed(fuzz->cluster, number);
    }
    for (int32_t number = 0; number < fuzz->options->nodes && may_be; number++) {
        may_be = has_whole_logs(fuzz, number) && (is_first || has_no_deleted(fuzz, number));
    }
    return may_be;
}

/* -- Faults -- */

void disks_lose(struct fuzz *fuzz, int32_t number, uint64_t end_ns)
{
    /* A node in an earlier snapshot shares no log with the new disk, and would not talk to it. */
    memset(fuzz->disks.snapshot_ns, 0, sizeof fuzz->disks.snapshot_ns);
    fuzz_crash(fuzz, number, end_ns);
    cluster_sim_disk_replace(fuzz->cluster, number);
    fuzz->disks.has_lost_one = true;
    fuzz->disks.is_damaged[number] = false;
}

void disks_inject_errors(struct fuzz *fuzz, int32_t number)
{
    static const enum sim_kind kinds[] = {SIM_WRITE, SIM_WRITE,  SIM_SYNC,   SIM_READ,
                                          SIM_OPEN,  SIM_RENAME, SIM_REMOVE, SIM_SYNC_DIR};

    static const char *const names[] = {nullptr, "/wal/", "/topic", "/__"};
    struct sim_fault fault = {.effect = SIM_FAIL};
    fault.kind = kinds[prng_below(&fuzz->prng, sizeof kinds / sizeof *kinds)];
    fault.name = names[prng_below(&fuzz->prng, sizeof names / sizeof *names)];
    fault.nth = 1 + prng_below(&fuzz->prng, 1 + prng_below(&fuzz->prng, OPERATIONS_MAX));
    fault.times = 1 + prng_below(&fuzz->prng, ERRORS_MAX);
    fuzz_trace(fuzz, "node %d: %d operations of kind %d on %s will fail", number + 1,
               (int)fault.times, (int)fault.kind, fault.name ? fault.name : "any file");
    cluster_sim_disk_fault(fuzz->cluster, number, &fault);
}

void disks_back_up(struct fuzz *fuzz, int32_t number)
{
    fuzz_trace(fuzz, "node %d is backed up", number + 1);
    sim_disk_destroy(fuzz->disks.backups[number]);
    fuzz->disks.backups[number] =
        sim_disk_crash(cluster_sim_disk(fuzz->cluster, number), SIM_CRASH_NONE, 0);
}

static void flip_bits(struct fuzz *fuzz, int32_t number)
{
    struct sim_flip flip;
    for (uint64_t left = 1 + prng_below(&fuzz->prng, FLIPS_MAX); left > 0; left--) {
        if (sim_damage_flip(cluster_sim_disk(fuzz->cluster, number), &fuzz->prng, &flip)) {
            fuzz_trace(fuzz, "node %d: a bit flips in %s at %lld", number + 1, flip.path,
                       (long long)flip.position);
        }
    }
}

/* Flip a bit in some segments of node @number. Each log is damaged on one node only,
 * so no disk is intact and none may be replaced, but every log can be repaired. */
static void corrupt_share(struct fuzz *fuzz, int32_t number)
{
    struct sim_disk *disk = cluster_sim_disk(fuzz->cluster, number);
    char path[PATH_BYTES_MAX];
    for (size_t file = 0; file < sim_disk_file_count(disk); file++) {
        int64_t bytes = sim_disk_file(disk, file, (struct bytes_mut){(uint8_t *)path, sizeof path});
        /* The name of a log's directory, without the suffix that it gets when it is deleted. */
        const char *name = path + strnlen(path, strlen("/data/"));
        const struct bytes log = {(const uint8_t *)name, strcspn(name, "./")};
        bool is_its = checksum_hash64(0, log) % (uint64_t)fuzz->options->nodes == (uint64_t)number;
        if (is_its && strstr(name, ".log") && bytes > 0 && prng_chance(&fuzz->prng, 1, 2)) {
            int64_t position = prng_between(&fuzz->prng, 0, bytes - 1);
            (void)sim_disk_flip(disk, path, position, (uint32_t)prng_below(&fuzz->prng, 8));
            fuzz_trace(fuzz, "node %d: a bit flips in %s at %lld", number + 1, path,
                       (long long)position);
        }
    }
    fuzz->disks.is_damaged[number] = true;
}

/* Restart the victim and its partner with each other's disks. */
static void swap_disks(struct fuzz *fuzz)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    fuzz_trace(fuzz, "nodes %d and %d swap disks", fuzz->disks.victim + 1, fuzz->disks.partner + 1);
    fuzz_crash(fuzz, fuzz->disks.victim, now_ns);
    fuzz_crash(fuzz, fuzz->disks.partner, now_ns);
    cluster_sim_disk_swap(fuzz->cluster, fuzz->disks.victim, fuzz->disks.partner);
}

void disks_damage(struct fuzz *fuzz, int32_t victim)
{
    struct fuzz_disks *disks = &fuzz->disks;
    int32_t nodes = fuzz->options->nodes;
    uint64_t end_ns = cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, NS_PER_S);
    disks->victim = victim;
    disks->is_damaged[victim] |= disks->damage != FUZZ_FAULT_swap_disks;
    if (disks->damage == FUZZ_FAULT_bit_flip) {
        if (prng_chance(&fuzz->prng, 1, 2)) {
            fuzz_crash(fuzz, victim, end_ns);
        }
        flip_bits(fuzz, victim);
    } else if (disks->damage == FUZZ_FAULT_roll_back) {
        fuzz_crash(fuzz, victim, end_ns);
        cluster_sim_disk_restore(fuzz->cluster, victim, disks->backups[victim]);
    } else if (disks->damage == FUZZ_FAULT_revert) {
        snapshots_revert(fuzz, victim);
    } else if (disks->damage == FUZZ_FAULT_swap_disks) {
        disks->partner = (victim + (int32_t)prng_between(&fuzz->prng, 1, nodes - 1)) % nodes;
        swap_disks(fuzz);
    } else if (disks->damage == FUZZ_FAULT_disjoint_corruption) {
        for (int32_t number = 0; number < nodes; number++) {
            corrupt_share(fuzz, number);
        }
    } else {
        bool is_lost = disks->damage == FUZZ_FAULT_lost_write;
        const struct sim_fault fault =
            sim_damage_bad_write(&fuzz->prng, is_lost ? SIM_LOST : SIM_MISDIRECTED, "/topic");
        fuzz_trace(fuzz, "node %d: write %d to %s will be lost or misdirected", victim + 1,
                   (int)fault.nth, fault.name ? fault.name : "any file");
        cluster_sim_disk_fault(fuzz->cluster, victim, &fault);
    }
}

void disks_damage_end(struct fuzz *fuzz)
{
    struct fuzz_disks *disks = &fuzz->disks;
    if (disks->damage == FUZZ_FAULT_revert) {
        return; /* The running node must notice the revert without a restart. */
    }
    if (disks->partner != NO_NODE) {
        swap_disks(fuzz);
        disks->partner = NO_NODE;
    }
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        if (number == disks->victim || disks->damage == FUZZ_FAULT_disjoint_corruption) {
            fuzz_crash(fuzz, number, 0);
        }
    }
}

/* -- The operator -- */

/* Plan to replace the disk of node @number. Return false if the budget does not allow that. */
static bool plan_replacement(struct fuzz *fuzz, int32_t number)
{
    struct fuzz_disks *disks = &fuzz->disks;
    if (number != disks->victim || !disks->is_damaged[number] ||
        disks->damage == FUZZ_FAULT_disjoint_corruption || disks->damage == FUZZ_FAULT_swap_disks) {
        return false;
    }
    if (disks->replace_ns == 0) {
        disks->replace_ns =
            cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, OPERATOR_NS);
    }
    return true;
}

void disks_on_failed_start(struct fuzz *fuzz, int32_t number, const struct pyr_error *error)
{
    fuzz_trace(fuzz, "node %d refuses to start: %s", number + 1, error->message);
    fuzz_count(fuzz, FUZZ_COUNT_failed_starts);
    bool is_swapped = fuzz->disks.partner != NO_NODE && error->code == PYR_ERR_FOREIGN;
    if (!is_swapped && !memory_explains_exit(fuzz, number, error) &&
        !plan_replacement(fuzz, number)) {
        fuzz_violate(fuzz, "node %d refuses to start: %s", number + 1, error->message);
    }
}

void disks_on_log(struct fuzz *fuzz, int32_t number, const char *event)
{
    if (strcmp(event, "log_repaired") == 0) {
        fuzz_count(fuzz, FUZZ_COUNT_repairs);
    } else if (strcmp(event, "replica_failed") == 0) {
        (void)plan_replacement(fuzz, number);
    }
}

void disks_step(struct fuzz *fuzz)
{
    struct fuzz_disks *disks = &fuzz->disks;
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (disks->replace_ns > 0 && disks->replace_ns <= now_ns) {
        fuzz_trace(fuzz, "node %d gets an empty disk", disks->victim + 1);
        fuzz_count(fuzz, FUZZ_COUNT_disks_replaced);
        disks_lose(fuzz, disks->victim, now_ns);
        disks->replace_ns = 0;
    }
}
