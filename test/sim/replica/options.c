/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Draws the options of a run from its seed: cluster size, latencies and faults.
 *
 * Each seed enables a random subset of the faults, so that each is tested alone and in combination.
 * Crashes and leader isolation are always enabled.
 */

#include "base/time_units.h"
#include "segment/segment_limits.h"
#include "sim/replica/internal.h"

/* N and W. Small clusters are listed more often because they run faster. */
static const struct {
    int32_t nodes;
    int32_t write_quorum;
} clusters[] = {{3, 2}, {3, 2}, {3, 2}, {3, 2}, {3, 2}, {3, 2}, {4, 3}, {4, 3}, {4, 3},
                {3, 3}, {3, 1}, {5, 3}, {5, 3}, {5, 4}, {4, 2}, {5, 2}, {6, 4}, {7, 4}};

/* The probability, in tenths, that a seed enables each fault, and its maximum weight. */
static const struct {
    uint32_t tenths;
    uint32_t weight_max;
} kinds[WORLD_FAULT_END] = {
    [WORLD_FAULT_crash] = {10, 8},
    [WORLD_FAULT_crash_leader] = {10, 12},
    [WORLD_FAULT_crash_later] = {6, 10},
    [WORLD_FAULT_crash_promise] = {6, 10},
    [WORLD_FAULT_crash_new_leader] = {6, 10},
    [WORLD_FAULT_quick_restart] = {6, 10},
    [WORLD_FAULT_stale_election] = {5, 8},
    [WORLD_FAULT_follower_stall] = {5, 8},
    [WORLD_FAULT_cut_leader] = {6, 10},
    [WORLD_FAULT_crash_all] = {4, 4},
    [WORLD_FAULT_isolate] = {5, 8},
    [WORLD_FAULT_isolate_leader] = {10, 12},
    [WORLD_FAULT_cut_in] = {5, 8},
    [WORLD_FAULT_cut_out] = {5, 8},
    [WORLD_FAULT_cut_link] = {5, 12},
    [WORLD_FAULT_split] = {5, 8},
    [WORLD_FAULT_packet_loss] = {4, 6},
    [WORLD_FAULT_slow_link] = {4, 8},
    [WORLD_FAULT_pause] = {5, 10},
    [WORLD_FAULT_slow_disk] = {4, 8},
    [WORLD_FAULT_sync_error] = {4, 6},
    [WORLD_FAULT_clock_jump] = {4, 8},
    [WORLD_FAULT_disk_full] = {3, 6},
    [WORLD_FAULT_transfer_leader] = {5, 12},
};

static bool is_chosen(struct prng *prng, uint64_t tenths)
{
    return prng_below(prng, 10) < tenths;
}

/* One in five three-node clusters uses W = 1 with majority elections. A separate generator leaves
 * the other draws unchanged. */
static void unclean_draw(struct world_options *options)
{
    struct prng prng = prng_of(options->seed, 7);
    if (options->nodes == 3 && prng_below(&prng, 5) == 0) {
        options->unclean_election = 1;
        options->write_quorum = 1;
        options->read_quorum = 1;
    }
}

static void cluster_draw(struct prng *prng, struct world_options *options)
{
    size_t cluster = (size_t)prng_below(prng, sizeof clusters / sizeof clusters[0]);
    options->nodes = clusters[cluster].nodes;
    options->write_quorum = clusters[cluster].write_quorum;
    options->read_quorum = options->nodes - options->write_quorum + 1;
    unclean_draw(options);
    options->logs = is_chosen(prng, 6) ? 1 : 1 + (uint32_t)prng_below(prng, WORLD_LOGS_MAX);
    options->timeout_ns = (40 + prng_below(prng, 160)) * NS_PER_MS;
    options->heartbeat_ns = options->timeout_ns / (3 + prng_below(prng, 4));
    options->cache_bytes = is_chosen(prng, 8) ? 256 * KIB : 64 * KIB;
    options->buffer_time_ns = (5 + prng_below(prng, 400)) * NS_PER_MS;
    options->wal_files = 4 + (uint32_t)prng_below(prng, 4);
    options->segment_bytes = (8 + prng_below(prng, 56)) * KIB;
    options->snapshot_bytes = (4 + prng_below(prng, 124)) * KIB;
    options->disk_ns_min = (10 + prng_below(prng, 100)) * NS_PER_US;
    options->disk_ns_max = options->disk_ns_min * (2 + prng_below(prng, 20));
    options->drift_ppm_max = is_chosen(prng, 5) ? 100 : (uint32_t)prng_below(prng, 50000);
}

static void network_draw(struct prng *prng, struct world_options *options)
{
    options->link_ns_min = (20 + prng_below(prng, 500)) * NS_PER_US;
    options->link_ns_max = options->link_ns_min * (2 + prng_below(prng, 6));
    options->lose = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 40);
    options->repeat = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 60);
    options->lose_epoch_starts = is_chosen(prng, 7) ? 0 : (uint32_t)prng_below(prng, 700);
    options->corrupt = is_chosen(prng, 7) ? 0 : (uint32_t)prng_below(prng, 20);
    options->delay = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 30);
}

static void clients_draw(struct prng *prng, struct world_options *options)
{
    options->acknowledged_wanted = 1050;
    options->faults_wanted = 24;
    /* With W = 1, durable records are committed, so only unclean elections cause truncations. */
    options->truncations_wanted = options->write_quorum > 1 || options->unclean_election > 0;
    options->fault_phase_ns_max = 400 * options->timeout_ns;
    options->think_ns = options->timeout_ns / (15 + prng_below(prng, 15));
    options->in_flight_max = 2 + (uint32_t)prng_below(prng, 20);
    options->records_max = 1 + (uint32_t)prng_below(prng, 4);
    options->value_bytes_max = 32 + (uint32_t)prng_below(prng, is_chosen(prng, 8) ? 100 : 600);
    options->misrouted = 20 + (uint32_t)prng_below(prng, 200);
    options->reads = (uint32_t)prng_below(prng, 100);
    options->producers = 1 + (uint32_t)prng_below(prng, WORLD_PRODUCERS_MAX);
    options->window = 1 + (uint32_t)prng_below(prng, 16);
    options->plain = (uint32_t)prng_below(prng, 300);
    options->repeats = is_chosen(prng, 3) ? 0 : (uint32_t)prng_below(prng, 100);
    options->restarts = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 10);
    options->conditions = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 100);
    options->tokens = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 10);
}

/* Half of the seeds advance the log start offset, except with old nodes, which do not support log
 * resets. In half of the seeds, logs forget their epochs after a few elections. */
static void starts_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 1);
    options->start_wait_ns = 1 + prng_below(&prng, 20 * options->timeout_ns);
    if (is_chosen(&prng, 5) && seed % SEEDS_PER_MIXED != 0) {
        options->retention_bytes = 1 + prng_below(&prng, 2 * options->segment_bytes);
        options->deletes = is_chosen(&prng, 5) ? 0 : (uint32_t)prng_below(&prng, 20);
    }
    options->epochs_max =
        is_chosen(&prng, 5) ? 2 + (uint32_t)prng_below(&prng, 3) : SEGMENT_EPOCHS_MAX;
}

/* Half of the seeds use compacted logs, except with old nodes. */
static void keys_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 8);
    if (is_chosen(&prng, 5) && seed % SEEDS_PER_MIXED != 0) {
        options->keys = 1 + (uint32_t)prng_below(&prng, is_chosen(&prng, 5) ? 10 : WORLD_KEYS_MAX);
    }
    options->tombstone_ns = (1 + prng_below(&prng, is_chosen(&prng, 5) ? 20 : 2000)) * NS_PER_MS;
}

static void faults_draw(struct prng *prng, struct world_options *options)
{
    int32_t election = options->nodes - options->write_quorum + 1;
    int32_t least = election > options->write_quorum ? election : options->write_quorum;
    int32_t spare = options->nodes - least;
    options->down_max = spare > 0 && is_chosen(prng, 7) ? spare : spare + 1;
    options->down_max = is_chosen(prng, 1) ? options->nodes : options->down_max;
    options->fault_ns = options->timeout_ns / 2 + prng_below(prng, options->timeout_ns * 2);
    options->fault_life_ns = options->timeout_ns / 2 + prng_below(prng, options->timeout_ns * 3);
    options->slow_ns_max = is_chosen(prng, 5) ? 100 * options->disk_ns_max
                                              : 1 + prng_below(prng, 2 * options->timeout_ns);
    for (int fault = 0; fault < WORLD_FAULT_lost_write; fault++) {
        if (fault == WORLD_FAULT_reconfigure || fault == WORLD_FAULT_lost_disk) {
            continue;
        }
        bool is_in = is_chosen(prng, kinds[fault].tenths);
        uint64_t weight =
            prng_below(prng, kinds[fault].weight_max + (kinds[fault].weight_max == 0));
        options->weights[fault] = is_in && kinds[fault].weight_max > 0 ? 1 + (uint32_t)weight : 0;
    }
    options->crash_after_election = is_chosen(prng, 7) ? 0 : (uint32_t)prng_below(prng, 600);
    options->crash_after_truncate = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 500);
    options->crash_in_recovery = is_chosen(prng, 5) ? 0 : (uint32_t)prng_below(prng, 300);
}

/* Membership changes use a separate generator, which leaves the other draws unchanged. Disks are
 * lost only if the write and election quorums tolerate it. */
static void members_draw(struct prng *prng, struct world_options *options)
{
    int32_t election = options->nodes - options->write_quorum + 1;
    bool can_lose = options->write_quorum >= 2 && election >= 2;
    bool has_changes = is_chosen(prng, 3);
    uint32_t losing = 1 + (uint32_t)prng_below(prng, 12);
    uint32_t changing = 1 + (uint32_t)prng_below(prng, 12);
    uint64_t which = prng_below(prng, 3); /* Disk loss, reconfiguration, or both. */
    options->weights[WORLD_FAULT_lost_disk] = has_changes && can_lose && which != 0 ? losing : 0;
    options->weights[WORLD_FAULT_reconfigure] = has_changes && which != 1 ? changing : 0;
}

/* Enable rollbacks and corruption in about a third of the seeds that tolerate a lost disk. */
static void rollbacks_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 7);
    int32_t election = options->nodes - options->write_quorum + 1;
    bool can_lose = options->write_quorum >= 2 && election >= 2;
    bool is_in = can_lose && is_chosen(&prng, 4) && seed % SEEDS_PER_MIXED != 0;
    options->weights[WORLD_FAULT_roll_back] = is_in ? 1 + (uint32_t)prng_below(&prng, 8) : 0;
    options->weights[WORLD_FAULT_bit_flip] = is_in ? (uint32_t)prng_below(&prng, 8) : 0;
    options->weights[WORLD_FAULT_empty_disk] = is_in ? (uint32_t)prng_below(&prng, 4) : 0;
    options->weights[WORLD_FAULT_lost_write] = is_in ? (uint32_t)prng_below(&prng, 6) : 0;
    options->weights[WORLD_FAULT_misdirected_write] = is_in ? (uint32_t)prng_below(&prng, 6) : 0;
    options->weights[WORLD_FAULT_disjoint_corruption] = is_in ? (uint32_t)prng_below(&prng, 6) : 0;
}

/* Operator mistakes and disasters. */
static void mishaps_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 10);
    options->weights[WORLD_FAULT_swap_disks] =
        is_chosen(&prng, 3) ? 1 + (uint32_t)prng_below(&prng, 6) : 0;
    options->weights[WORLD_FAULT_clock_jump_years] =
        is_chosen(&prng, 3) ? 1 + (uint32_t)prng_below(&prng, 8) : 0;
    options->quorum_loss = is_chosen(&prng, 2);
}

/* Half of the seeds without other cleanup use time-based retention. */
static void expiry_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 12);
    bool keeps_all = options->retention_bytes == 0 && options->keys == 0;
    if (keeps_all && is_chosen(&prng, 5) && seed % SEEDS_PER_MIXED != 0) {
        options->retention_ns = (1 + prng_below(&prng, 3000)) * NS_PER_MS;
    }
}

/* One seed in five uses relaxed acknowledgement, except with old nodes, which do not support it. */
static void policy_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 11);
    if (is_chosen(&prng, 2) && seed % SEEDS_PER_MIXED != 0) {
        options->sync_ns = NS_PER_MS + prng_below(&prng, options->timeout_ns / 8);
    }
}

/* One seed in ten has batches that are large enough to bypass the WAL. */
static void large_batches_draw(uint64_t seed, struct world_options *options)
{
    struct prng prng = prng_of(seed, 13);
    if (is_chosen(&prng, 1) && options->sync_ns == 0) {
        options->records_max = 4;
        options->value_bytes_max = 4096;
        options->cache_bytes = 256 * KIB;
        options->segment_bytes *= 16;
        options->retention_bytes *= 16;
    }
}

void world_options_draw(uint64_t seed, struct world_options *ret_options)
{
    struct prng prng = prng_of(seed, 0);
    *ret_options = (struct world_options){.seed = seed, .crash_images = 1, .log_scans = 100};
    cluster_draw(&prng, ret_options);
    network_draw(&prng, ret_options);
    clients_draw(&prng, ret_options);
    faults_draw(&prng, ret_options);
    struct prng members_prng = prng_of(seed, 6);
    members_draw(&members_prng, ret_options);
    starts_draw(seed, ret_options);
    rollbacks_draw(seed, ret_options);
    keys_draw(seed, ret_options);
    mishaps_draw(seed, ret_options);
    expiry_draw(seed, ret_options);
    policy_draw(seed, ret_options);
    large_batches_draw(seed, ret_options);
}

const char *world_fault_name(enum world_fault fault)
{
    static const char *const names[] = {
#define X(name, text) [WORLD_FAULT_##name] = #name,
        WORLD_FAULTS(X)
#undef X
            [WORLD_FAULT_END] = "none"};
    return names[fault];
}

const char *world_count_name(enum world_count count)
{
    static const char *const names[] = {
#define X(name) [WORLD_COUNT_##name] = #name,
        WORLD_COUNTS(X)
#undef X
            [WORLD_COUNT_END] = "none"};
    return names[count];
}

bool world_result_is_counted(const struct world_result *result)
{
    uint64_t faults = 0;
    int kinds_seen = 0;
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        faults += result->faults[fault];
        kinds_seen += result->faults[fault] > 0;
    }
    return result->verdict == WORLD_GOOD && faults >= 20 && kinds_seen >= 5 &&
           result->counts[WORLD_COUNT_acknowledged] >= 1000 &&
           result->counts[WORLD_COUNT_crashes] >= 2 &&
           result->counts[WORLD_COUNT_leader_changes] >= 2 &&
           result->counts[WORLD_COUNT_truncations] >= 1;
}
