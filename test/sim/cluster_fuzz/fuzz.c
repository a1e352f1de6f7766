/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster_fuzz/fuzz.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "node/controller/metadata_manager.h"
#include "segment/internal.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum {
    SLOW_DISK_TIMEOUTS = 2,
    SLOW_START_TIMEOUTS = 6,
    FULL_DISK_BLOCKS = 200,
    MOVERS_NODES_MIN = 4,
    DAMAGES_MAX = 3, /* Per run. */
};

#define JUMP_MS_MAX INT64_C(315360000000)

#define TICK_NS (10 * NS_PER_MS)

/* Deadlines after the faults end: for all responses and leaders, and for the preferred leaders. The
 * latter move one at a time, and only to nodes that have been up for a while. */
#define RESPONSES_NS         (90 * NS_PER_S)
#define PREFERRED_LEADERS_NS (240 * NS_PER_S)

/* Damage that is still beyond the budget after this long without other faults is skipped. */
#define DAMAGE_WAIT_NS (6 * NS_PER_S)

/* How long a node may run on a damaged disk before the faults end. */
#define DAMAGE_NS (6 * NS_PER_S)

/* -- Options -- */

static bool is_chosen(struct prng *prng, uint64_t tenths)
{
    return prng_below(prng, 10) < tenths;
}

/* Enable reassignments in some runs, adding nodes if necessary. */
static void moves_draw(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 4);
    if (!is_chosen(&prng, 4)) {
        return;
    }
    options->move_ns = (200 + prng_below(&prng, 4000)) * NS_PER_MS;
    while (options->nodes < MOVERS_NODES_MIN || (options->nodes < 5 && is_chosen(&prng, 3))) {
        options->shards[options->nodes] = 1 + (uint32_t)prng_below(&prng, 3);
        options->nodes++;
    }
}

/* In some runs, force compaction of the metadata log with frequent changes and small limits. */
static void metadata_draw(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 8);
    if (!is_chosen(&prng, 4)) {
        return;
    }
    options->metadata_segment_bytes = (4 + prng_below(&prng, 28)) * KIB;
    options->requests_max = 24 + (uint32_t)prng_below(&prng, 48);
    options->admins = ADMINS_MAX;
    options->think_ns = (10 + prng_below(&prng, 60)) * NS_PER_MS;
    options->grace_ns = (1 + prng_below(&prng, 5)) * NS_PER_S;
}

/* In a tenth of the seeds, the cluster is in the middle of a rolling upgrade. */
static void versions_draw(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 11);
    bool is_mixed = is_chosen(&prng, 1);
    for (int32_t node = 0; is_mixed && node < options->nodes; node++) {
        bool is_old = node == 0 || is_chosen(&prng, 5);
        options->versions[node] =
            is_old ? (uint8_t)prng_between(&prng, WIRE_VERSION_MIN, WIRE_VERSION) : 0;
    }
}

/* Enable I/O errors in some runs, and damage in most runs that have enough nodes to survive it. */
static void disks_draw(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 13);
    options->weights[FUZZ_FAULT_io_error] =
        is_chosen(&prng, 4) ? 1 + (uint32_t)prng_below(&prng, 20) : 0;
    options->scrub_interval_ns = is_chosen(&prng, 4) ? (1 + prng_below(&prng, 8)) * NS_PER_S : 0;
    bool has_damage = options->nodes >= 3 && is_chosen(&prng, 7);
    for (int fault = FUZZ_FAULT_bit_flip; has_damage && fault < FUZZ_FAULT_revert; fault++) {
        options->weights[fault] = is_chosen(&prng, 5) ? 1 + (uint32_t)prng_below(&prng, 8) : 0;
    }
}

/* In some runs, fill many small segments, so that there is something to compact and to repair. */
static void records_draw(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 14);
    options->write_think_ns = options->think_ns;
    options->has_group = is_chosen(&prng, 2);
    if (!is_chosen(&prng, 6)) {
        return;
    }
    options->writers = 2 + (uint32_t)prng_below(&prng, WRITERS_MAX - 1);
    options->write_think_ns = (40 + prng_below(&prng, 200)) * NS_PER_MS;
    options->value_bytes = (uint32_t)prng_between(&prng, VALUE_BYTES_USUAL / 4, VALUE_BYTES_USUAL);
    options->segment_bytes = (4 + prng_below(&prng, 5)) * KIB;
    options->tombstone_ms = is_chosen(&prng, 7) ? 200 + prng_below(&prng, 3000) : 0;
    if (options->metadata_segment_bytes == 0) { /* Let topics live longer. */
        options->think_ns = (1000 + prng_below(&prng, 4000)) * NS_PER_MS;
        options->metadata_segment_bytes = options->segment_bytes;
    }
    if (is_chosen(&prng, 2)) { /* Batches are large enough to bypass the WAL. */
        options->value_bytes = VALUE_BYTES_MAX;
        options->segment_bytes *= 64;
    }
}

void fuzz_options_add_table(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 17);
    options->table_clients = 2 + (uint32_t)prng_below(&prng, TABLE_CLIENTS_MAX - 1);
    options->table_partitions = 1 + (uint32_t)prng_below(&prng, TABLE_PARTITIONS_MAX);
    options->table_groups = 1 + (uint32_t)prng_below(&prng, WORKLOAD_GROUPS_MAX);
    options->table_think_ns = (10 + prng_below(&prng, 150)) * NS_PER_MS;
    if (is_chosen(&prng, 7)) {
        options->table_segment_bytes = (4 + prng_below(&prng, 12)) * KIB;
        options->table_tombstone_ms = 200 + prng_below(&prng, 3000);
    }
    if (is_chosen(&prng, 3)) { /* The fillers alone exceed the memory limit. */
        options->table_partitions = 1;
        options->table_memory_bytes = 2 * MIB;
        options->table_fillers = 70;
    }
}

void fuzz_options_add_transactions(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 18);
    options->txn_producers = 2 + (uint32_t)prng_below(&prng, FUZZ_TXN_PRODUCERS_MAX - 1);
    options->txn_think_ms = 50 + (uint32_t)prng_below(&prng, 500);
    options->txn_segment_bytes = (is_chosen(&prng, 8) ? 4 + prng_below(&prng, 8) : 1024) * KIB;
    options->txn_tombstone_ms = 200 + prng_below(&prng, 3000);
    options->txn_retention_bytes = is_chosen(&prng, 5) ? 1 + prng_below(&prng, 4 * KIB) : 0;
    options->txn_uses_up_epochs = is_chosen(&prng, 5);
    options->txn_has_fetch_sessions = is_chosen(&prng, 7);
    /* Otherwise, these could make the cluster forget an admin's request before its last retry. */
    if (options->requests_max == 0) {
        options->txn_deletes_topic = is_chosen(&prng, 6);
        options->weights[FUZZ_FAULT_pause] = (uint32_t)prng_below(&prng, 30);
        options->has_members = is_chosen(&prng, 8);
    }
    /* Version 9 lacks a field of TXN_MARKER. */
    memset(options->versions, 0, sizeof options->versions);
}

/* Add a table to a fifth of the runs, and likewise transactions. */
static void workloads_draw(struct fuzz_options *options)
{
    struct prng prng = prng_of(options->seed, 16);
    if (is_chosen(&prng, 2) && options->versions[0] == 0) {
        fuzz_options_add_table(options);
    }
    if (is_chosen(&prng, 2) && options->versions[0] == 0) {
        fuzz_options_add_transactions(options);
    }
}

static void tiering_draw(struct fuzz_options *options)
{
    uint64_t range = options->seed / FUZZ_TIERED_SEEDS;
    options->is_tiered = range == 1 || (range > 1 && options->seed % 4 == 1);
    if (options->is_tiered) {
        options->requests_max = 0; /* The operator's requests would displace the admins'. */
        /* Let topics live long enough for their first segments to leave the disks. */
        options->think_ns = MAX(options->think_ns, 2 * (uint64_t)NS_PER_S);
    }
}

static void memory_draw(struct fuzz_options *options)
{
    if (options->seed >= FUZZ_MEMORY_SEEDS &&
        (options->seed < FUZZ_MEMORY_SEEDS + FUZZ_TIERED_SEEDS || options->seed % 5 == 1)) {
        fuzz_options_limit_memory(options);
    }
}

static void snapshots_draw(struct fuzz_options *options)
{
    uint64_t range = options->seed / FUZZ_TIERED_SEEDS;
    uint64_t own_range = FUZZ_SNAPSHOT_SEEDS / FUZZ_TIERED_SEEDS;

    if (range == own_range || (range > own_range && options->seed % 5 == 2)) {
        fuzz_options_add_snapshots(options);
    }
}

void fuzz_options_draw(uint64_t seed, struct fuzz_options *ret_options)
{
    static const int32_t sizes[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5};
    struct prng prng = prng_of(seed, 0);
    struct fuzz_options options = {.seed = seed};
    options.nodes = sizes[prng_below(&prng, sizeof sizes / sizeof *sizes)];
    uint32_t brokers_max = is_chosen(&prng, 4) ? 1 : 1 + (uint32_t)prng_below(&prng, 3);
    for (int32_t node = 0; node < options.nodes; node++) {
        options.shards[node] = 1 + (uint32_t)prng_below(&prng, brokers_max);
    }
    options.mailbox_max = is_chosen(&prng, 5) ? 0 : 1 + (uint32_t)prng_below(&prng, 4);
    options.link_ns = (50 + prng_below(&prng, 2000)) * 1000;
    options.timeout_ns = (300 + prng_below(&prng, 700)) * NS_PER_MS;
    options.grace_ns = (is_chosen(&prng, 6) ? 3600 : 1 + prng_below(&prng, 12)) * NS_PER_S;
    options.admins = 1 + (uint32_t)prng_below(&prng, ADMINS_MAX);
    options.writers = (uint32_t)prng_below(&prng, WRITERS_MAX + 1);
    options.think_ns = (10 + prng_below(&prng, 600)) * NS_PER_MS;
    options.fault_phase_ns = (4 + prng_below(&prng, 16)) * NS_PER_S;
    options.fault_ns = (200 + prng_below(&prng, 3000)) * NS_PER_MS;
    options.life_ns = (100 + prng_below(&prng, is_chosen(&prng, 9) ? 4000 : 15000)) * NS_PER_MS;
    options.is_early = is_chosen(&prng, 2);
    options.is_long = is_chosen(&prng, 3);
    for (int fault = 0; fault < FUZZ_FAULT_lost_disk; fault++) {
        options.weights[fault] = is_chosen(&prng, 6) ? 1 + (uint32_t)prng_below(&prng, 10) : 0;
    }
    options.weights[FUZZ_FAULT_crash_controller] += 4;
    struct prng disks = prng_of(seed, 2); /* Leaves the other draws unchanged. */
    options.weights[FUZZ_FAULT_lost_disk] =
        is_chosen(&disks, 3) ? 5 + (uint32_t)prng_below(&disks, 20) : 0;
    struct prng late = prng_of(seed, 3); /* Likewise. */
    options.weights[FUZZ_FAULT_full_disk] =
        is_chosen(&late, 3) ? 1 + (uint32_t)prng_below(&late, 15) : 0;
    options.weights[FUZZ_FAULT_clock_jump] =
        is_chosen(&late, 2) ? 1 + (uint32_t)prng_below(&late, 10) : 0;
    struct prng relaxed_ack = prng_of(seed, 12);
    options.is_relaxed = is_chosen(&relaxed_ack, 3);
    options.has_quorum_loss = is_chosen(&relaxed_ack, 2) && options.nodes > 1;
    moves_draw(&options);
    metadata_draw(&options);
    versions_draw(&options);
    disks_draw(&options);
    records_draw(&options);
    /* Kafka's responses do not say whether a write is durable, which relaxed runs must know. */
    struct prng kafka = prng_of(seed, 15);
    options.kafka_writers =
        options.is_relaxed ? 0 : (uint32_t)prng_below(&kafka, KAFKA_WRITERS_MAX + 1);
    tiering_draw(&options);
    workloads_draw(&options);
    memory_draw(&options);
    snapshots_draw(&options);
    *ret_options = options;
}

const char *fuzz_fault_name(enum fuzz_fault fault)
{
    static const char *const names[] = {
#define X(name, text) [FUZZ_FAULT_##name] = #name,
        FUZZ_FAULTS(X)
#undef X
            [FUZZ_FAULT_END] = "none"};
    return names[fault];
}

const char *fuzz_count_name(enum fuzz_count count)
{
    static const char *const names[] = {
#define X(name) [FUZZ_COUNT_##name] = #name,
        FUZZ_COUNTS(X)
#undef X
            [FUZZ_COUNT_END] = "none"};
    return names[count];
}

bool fuzz_result_is_counted(const struct fuzz_result *result)
{
    const uint64_t *counts = result->counts;
    uint64_t faults = 0;
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        faults += result->faults[fault];
    }
    uint64_t changes = counts[FUZZ_COUNT_created] + counts[FUZZ_COUNT_altered] +
                       counts[FUZZ_COUNT_deleted] + counts[FUZZ_COUNT_restored];
    return faults >= 3 && counts[FUZZ_COUNT_written] + changes >= 20;
}

/* -- Tracing and callbacks -- */

void fuzz_trace(const struct fuzz *fuzz, const char *format, ...)
{
    char text[FUZZ_VIOLATION_BYTES];
    va_list arguments;
    if (!fuzz->options->history) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    (void)fprintf(fuzz->options->history, "[%10.3f] %s\n",
                  (double)cluster_sim_now_ns(fuzz->cluster) / (double)NS_PER_MS, text);
}

void fuzz_violate(struct fuzz *fuzz, const char *format, ...)
{
    va_list arguments;
    if (fuzz->result->is_violated) {
        return;
    }
    fuzz->result->is_violated = true;
    va_start(arguments, format);
    (void)vsnprintf(fuzz->result->violation, sizeof fuzz->result->violation, format, arguments);
    va_end(arguments);
    checker_trace_replicas(fuzz);
    fuzz_trace(fuzz, "VIOLATION: %s", fuzz->result->violation);
}

static void on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    fuzz_trace(ctx, "node %d: %s: %s", number + 1, event, text);
    disks_on_log(ctx, number, event);
}

static void on_node_exit(void *ctx, int32_t number, const struct pyr_error *error)
{
    struct fuzz *fuzz = ctx;
    fuzz_trace(fuzz, "node %d exits: %s", number + 1, error->message);
    fuzz_count(fuzz, FUZZ_COUNT_exits);
    if (fuzz->result->faults[FUZZ_FAULT_io_error] == 0 && !fuzz->disks.is_damaged[number] &&
        !memory_explains_exit(fuzz, number, error)) {
        fuzz_violate(fuzz, "node %d exits although its disk works: %s", number + 1, error->message);
    }
    relaxed_ack_on_crash(fuzz, number);
    fuzz->down_ns[number] = cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, NS_PER_S);
}

static void on_response(void *ctx, const struct wire_message *response)
{
    struct fuzz *fuzz = ctx;
    uint32_t client = (uint32_t)((response->correlation & ~CLUSTER_SIM_POSTED) >> 32);
    if (response->kind == WIRE_FORCE_RECONFIGURE_RESPONSE) {
        const struct bytes text = response->as.log_response.message;
        fuzz_trace(fuzz, "forced reconfiguration response: %.*s", (int)text.count,
                   (const char *)text.data);
    } else if (client < ADMINS_MAX) {
        admin_on_response(fuzz, client, response);
    } else if (client < ADMINS_MAX + WRITERS_MAX) {
        writer_on_response(fuzz, client - ADMINS_MAX, response);
    } else if (client == CLIENT_COMMITTER) {
        committer_on_response(fuzz, response);
    } else if (client == CLIENT_TABLE_WATCH) {
        table_watch_on_response(fuzz, response);
    } else if (client == CLIENT_TXN_READER) {
        txn_readers_on_response(fuzz, response);
    } else if (client == CLIENT_TIER) {
        tier_workload_on_response(fuzz, response);
    } else if (client >= CLIENT_TABLE_FIRST) {
        table_on_response(fuzz, client - CLIENT_TABLE_FIRST, response);
    } else {
        mover_on_response(fuzz, response);
    }
}

/* -- Faults -- */

int32_t fuzz_controller(const struct fuzz *fuzz)
{
    int32_t controller = NO_NODE;
    int32_t epoch_most = -1;
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        int32_t epoch = 0;
        const struct metadata_manager *manager =
            cluster_sim_is_up(fuzz->cluster, number)
                ? cluster_sim_broker(fuzz->cluster, number, 0)->manager
                : nullptr;
        if (manager && manager->log && replica_leads(manager->log->replica, &epoch) &&
            epoch > epoch_most) {
            epoch_most = epoch;
            controller = number;
        }
    }
    return controller;
}

static enum fuzz_fault fault_draw(struct fuzz *fuzz)
{
    uint64_t sum = 0;
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        sum += fuzz->options->weights[fault];
    }
    uint64_t dice = prng_below(&fuzz->prng, sum);
    int fault = 0;
    while (dice >= fuzz->options->weights[fault]) {
        dice -= fuzz->options->weights[fault];
        fault++;
    }
    return (enum fuzz_fault)fault;
}

/* Cut the links of node @number to all others, or to one, until @end_ns. */
static void cut(struct fuzz *fuzz, int32_t number, bool is_one, uint64_t end_ns)
{
    int32_t only = (int32_t)prng_below(&fuzz->prng, (uint64_t)fuzz->options->nodes);
    for (int32_t other = 0; other < fuzz->options->nodes; other++) {
        if (other != number && (!is_one || other == only)) {
            cluster_sim_cut(fuzz->cluster, number, other, true);
            fuzz->cut_ns[number][other] = end_ns;
            fuzz->cut_ns[other][number] = end_ns;
        }
    }
}

void fuzz_crash(struct fuzz *fuzz, int32_t number, uint64_t end_ns)
{
    if (cluster_sim_is_up(fuzz->cluster, number)) {
        cluster_sim_crash(fuzz->cluster, number);
        relaxed_ack_on_crash(fuzz, number);
        fuzz->down_ns[number] = end_ns;
    }
}

/* A single node that crashes before it has saved a step takes it for downtime (decision 0091). The
 * models do not expect years of downtime. */
static int64_t choose_jump_ms(struct fuzz *fuzz)
{
    int64_t jump_ms = prng_between(&fuzz->prng, -JUMP_MS_MAX, JUMP_MS_MAX);

    return fuzz->options->nodes == 1 ? MIN(jump_ms, 3600 * MS_PER_S) : jump_ms;
}

/* Inject @fault on node @number until @end_ns. */
static void fault_begin(struct fuzz *fuzz, enum fuzz_fault fault, int32_t number, uint64_t end_ns)
{
    uint64_t timeout_ns = fuzz->options->timeout_ns;
    switch ((int)fault) {
    case FUZZ_FAULT_crash:
    case FUZZ_FAULT_crash_controller:
        fuzz_crash(fuzz, number, end_ns);
        break;
    case FUZZ_FAULT_quick_restart:
        fuzz_crash(fuzz, number, cluster_sim_now_ns(fuzz->cluster));
        break;
    case FUZZ_FAULT_crash_all:
        for (int32_t other = 0; other < fuzz->options->nodes; other++) {
            fuzz_crash(fuzz, other, end_ns - prng_below(&fuzz->prng, fuzz->options->life_ns) / 2);
        }
        break;
    case FUZZ_FAULT_stop:
        cluster_sim_stop(fuzz->cluster, number);
        fuzz->down_ns[number] = end_ns;
        break;
    case FUZZ_FAULT_isolate:
    case FUZZ_FAULT_isolate_controller:
        cut(fuzz, number, false, end_ns);
        break;
    case FUZZ_FAULT_cut_link:
        cut(fuzz, number, true, end_ns);
        break;
    case FUZZ_FAULT_slow_link:
        cluster_sim_slow(fuzz->cluster, number, prng_below(&fuzz->prng, timeout_ns / 2));
        fuzz->slow_ns[number] = end_ns;
        break;
    case FUZZ_FAULT_slow_disk:
        cluster_sim_slow_disk(fuzz->cluster, number,
                              prng_below(&fuzz->prng, timeout_ns * SLOW_DISK_TIMEOUTS));
        fuzz->disk_ns[number] = end_ns;
        break;
    case FUZZ_FAULT_slow_start:
        fuzz_crash(fuzz, number, end_ns);
        fuzz->start_ns[number] = prng_below(&fuzz->prng, timeout_ns * SLOW_START_TIMEOUTS);
        break;
    case FUZZ_FAULT_lost_disk:
        disks_lose(fuzz, number, end_ns);
        break;
    case FUZZ_FAULT_full_disk:
        cluster_sim_fill_disk(fuzz->cluster, number, prng_below(&fuzz->prng, FULL_DISK_BLOCKS));
        fuzz->full_ns[number] = end_ns;
        break;
    case FUZZ_FAULT_clock_jump:
        cluster_sim_step_clock(fuzz->cluster, number, choose_jump_ms(fuzz));
        break;
    case FUZZ_FAULT_io_error:
        disks_inject_errors(fuzz, number);
        fuzz->error_ns[number] = end_ns;
        break;
    case FUZZ_FAULT_pause:
        if (fuzz->pause_ns[number] == 0) {
            cluster_sim_pause(fuzz->cluster, number, true);
        }
        fuzz->pause_ns[number] = end_ns;
        break;
    default:
        ASSERT(false); /* Damage goes through run_damage(). */
    }
}

/* Return whether @fault may hit a node whose damaged disk is not repaired yet. */
static bool suits_victim(enum fuzz_fault fault)
{
    return fault != FUZZ_FAULT_crash_all && fault != FUZZ_FAULT_cut_link &&
           fault != FUZZ_FAULT_lost_disk && fault < FUZZ_FAULT_bit_flip;
}

/* Inject the next fault if it is due. */
static void faults_step(struct fuzz *fuzz)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (fuzz->fault_ns > now_ns) {
        return;
    }
    fuzz->fault_ns = now_ns + prng_below(&fuzz->prng, fuzz->options->fault_ns);
    enum fuzz_fault fault = fault_draw(fuzz);
    int32_t number = (int32_t)prng_below(&fuzz->prng, (uint64_t)fuzz->options->nodes);
    uint64_t end_ns = now_ns + prng_below(&fuzz->prng, fuzz->options->life_ns);
    if (fault == FUZZ_FAULT_crash_controller || fault == FUZZ_FAULT_isolate_controller) {
        number = fuzz_controller(fuzz);
    }
    if (fuzz->disks.victim != NO_NODE) {
        number = suits_victim(fault) ? fuzz->disks.victim : NO_NODE;
    } else if (fault >= FUZZ_FAULT_bit_flip) {
        bool is_due = fuzz->disks.damage_count < DAMAGES_MAX && !fuzz->has_lost_quorum;
        fuzz->disks.damage = is_due ? fault : FUZZ_FAULT_END;
        return;
    } else if (fuzz->options->weights[FUZZ_FAULT_roll_back] > 0 && number != NO_NODE) {
        disks_back_up(fuzz, number);
        snapshots_take(fuzz, number);
    }
    if (number == NO_NODE || !cluster_sim_is_up(fuzz->cluster, number) ||
        (fault == FUZZ_FAULT_lost_disk && !disks_may_be_lost(fuzz))) {
        return;
    }
    fuzz->result->faults[fault]++;
    fuzz_trace(fuzz, "%s: node %d, until %.3f", fuzz_fault_name(fault), number + 1,
               (double)end_ns / (double)NS_PER_MS);
    fault_begin(fuzz, fault, number, end_ns);
}

/* Upgrade node @number before it starts: at random, and always once the faults have ended. */
static void node_upgrade(struct fuzz *fuzz, int32_t number)
{
    if (fuzz->is_old[number] && (fuzz->is_draining || is_chosen(&fuzz->prng, 2))) {
        fuzz->is_old[number] = false;
        cluster_sim_set_version(fuzz->cluster, number, WIRE_VERSION);
        fuzz_count(fuzz, FUZZ_COUNT_upgrades);
        fuzz_trace(fuzz, "node %d is upgraded from version %d", number + 1,
                   fuzz->options->versions[number]);
    }
}

static void node_start(struct fuzz *fuzz, int32_t number)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    struct pyr_error error = {0};
    node_upgrade(fuzz, number);
    fuzz_trace(fuzz, "node %d starts", number + 1);
    cluster_sim_fill_disk(fuzz->cluster, number, UINT64_MAX); /* Startup may need free space. */
    if (cluster_sim_try_start(fuzz->cluster, number, &error) != PYR_OK) {
        fuzz->retry_ns[number] = now_ns + NS_PER_S;
        disks_on_failed_start(fuzz, number, &error);
        return;
    }
    fuzz->disk_ns[number] = 0;
    if (fuzz->start_ns[number] > 0 && !fuzz->is_calm) {
        cluster_sim_slow_disk(fuzz->cluster, number, fuzz->start_ns[number]);
        fuzz->disk_ns[number] = now_ns + prng_below(&fuzz->prng, fuzz->options->life_ns);
    }
    fuzz->start_ns[number] = 0;
}

/* End the pause of node @number if it expires by @now_ns, or if the node has crashed. */
static void node_end_pause(struct fuzz *fuzz, int32_t number, uint64_t now_ns)
{
    if (!cluster_sim_is_up(fuzz->cluster, number)) {
        fuzz->pause_ns[number] = 0;
    } else if (fuzz->pause_ns[number] > 0 && fuzz->pause_ns[number] <= now_ns) {
        fuzz->pause_ns[number] = 0;
        cluster_sim_pause(fuzz->cluster, number, false);
    }
}

/* End the faults on node @number that expire by @now_ns. */
static void node_end_faults(struct fuzz *fuzz, int32_t number, uint64_t now_ns)
{
    node_end_pause(fuzz, number, now_ns);
    if (!cluster_sim_is_up(fuzz->cluster, number) && fuzz->down_ns[number] <= now_ns &&
        fuzz->retry_ns[number] <= cluster_sim_now_ns(fuzz->cluster)) {
        node_start(fuzz, number);
    }
    if (fuzz->error_ns[number] > 0 && fuzz->error_ns[number] <= now_ns) {
        fuzz->error_ns[number] = 0;
        if (cluster_sim_is_up(fuzz->cluster, number)) {
            cluster_sim_disk_fault(fuzz->cluster, number, nullptr);
        }
    }
    if (fuzz->slow_ns[number] > 0 && fuzz->slow_ns[number] <= now_ns) {
        cluster_sim_slow(fuzz->cluster, number, 0);
        fuzz->slow_ns[number] = 0;
    }
    if (fuzz->disk_ns[number] > 0 && fuzz->disk_ns[number] <= now_ns) {
        fuzz->disk_ns[number] = 0;
        if (cluster_sim_is_up(fuzz->cluster, number)) {
            cluster_sim_slow_disk(fuzz->cluster, number, NS_PER_MS / 10);
        }
    }
    if (fuzz->full_ns[number] > 0 && fuzz->full_ns[number] <= now_ns) {
        fuzz->full_ns[number] = 0;
        cluster_sim_fill_disk(fuzz->cluster, number, UINT64_MAX);
    }
    for (int32_t other = 0; other < fuzz->options->nodes; other++) {
        if (fuzz->cut_ns[number][other] <= now_ns) {
            cluster_sim_cut(fuzz->cluster, number, other, false);
        }
    }
}

/* -- The run -- */

/* Run one tick. No new faults start while is_calm is set. */
static void fuzz_tick(struct fuzz *fuzz)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (!fuzz->is_calm) {
        faults_step(fuzz);
    }
    disks_step(fuzz);
    memory_faults_step(fuzz);
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        node_end_faults(fuzz, number, fuzz->is_calm ? UINT64_MAX : now_ns);
    }
    admins_step(fuzz);
    writers_step(fuzz);
    kafka_writers_step(fuzz);
    mover_step(fuzz);
    committer_step(fuzz);
    table_clients_step(fuzz);
    txn_workload_step(fuzz);
    member_workload_step(fuzz);
    relaxed_ack_step(fuzz);
    quorum_loss_step(fuzz);
    tier_workload_step(fuzz);
    cluster_sim_run(fuzz->cluster, TICK_NS);
    int32_t controller = fuzz_controller(fuzz);
    if (controller != NO_NODE && controller != fuzz->controller) {
        fuzz->controller = controller;
        fuzz_count(fuzz, FUZZ_COUNT_controller_changes);
        fuzz_trace(fuzz, "node %d is the controller", controller + 1);
    }
}

/* Restart node @number if an I/O error has made one of its logs read-only. The node would exit at
 * that log's next append, which may come in the middle of the final checks. */
static void restart_if_failed(struct fuzz *fuzz, int32_t number)
{
    bool has_failed = false;

    for (uint32_t index = 0; cluster_sim_is_up(fuzz->cluster, number) &&
                             index < cluster_sim_shard_count(fuzz->cluster, number);
         index++) {
        const struct broker_shard *broker = cluster_sim_broker(fuzz->cluster, number, index);
        for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
            has_failed |= segment_log_check(one->partition->segments, nullptr) != PYR_OK;
        }
    }
    if (has_failed && fuzz->result->faults[FUZZ_FAULT_io_error] > 0) {
        fuzz_crash(fuzz, number, cluster_sim_now_ns(fuzz->cluster));
    }
}

/* Run until the cluster converges, including preferred leaders if @is_late, for at most @ns. */
static void await_convergence(struct fuzz *fuzz, bool is_late, uint64_t ns)
{
    uint64_t end_ns = cluster_sim_now_ns(fuzz->cluster) + ns;
    const char *reason = "";
    while (!fuzz->result->is_violated && reason) {
        fuzz_tick(fuzz);
        for (int32_t number = 0; number < fuzz->options->nodes; number++) {
            restart_if_failed(fuzz, number);
        }
        bool is_done = admins_are_done(fuzz) && writers_are_done(fuzz) && mover_is_done(fuzz) &&
                       committer_is_done(fuzz) && kafka_writers_are_done(fuzz) &&
                       table_is_settled(fuzz);
        reason = is_done ? checker_why_not_converged(fuzz, is_late) : "a request has no response";
        reason = fuzz->disks.replace_ns > 0 ? "a disk has not been replaced yet" : reason;
        if (reason && cluster_sim_now_ns(fuzz->cluster) > end_ns) {
            fuzz_violate(fuzz, "%.0f s after the faults ended: %s", (double)ns / 1e9, reason);
        }
    }
}

static void fuzz_begin(struct fuzz *fuzz)
{
    const struct fuzz_options *options = fuzz->options;
    struct cluster_sim_options cluster = {.nodes = options->nodes,
                                          .seed = prng_next(&fuzz->prng),
                                          .link_ns = options->link_ns,
                                          .timeout_ns = options->timeout_ns,
                                          .silence_grace_ns =
                                              options->seed % 3 * options->timeout_ns,
                                          .grace_ns = options->grace_ns,
                                          .mailbox_max = options->mailbox_max,
                                          .metadata_segment_bytes = options->metadata_segment_bytes,
                                          .requests_max = options->requests_max,
                                          .scrub_interval_ns = options->scrub_interval_ns,
                                          .on_response = on_response,
                                          .on_log = on_log,
                                          .on_exit = on_node_exit,
                                          .ctx = fuzz};
    cluster.has_slow_disks = true;
    cluster.takes_snapshots = options->weights[FUZZ_FAULT_revert] > 0;
    /* In half of the runs, every log but a shard's first starts without a directory. */
    cluster.inline_from = cluster.seed % 2 == 0 ? 2 : 0;
    /* In two of five runs, the segments of a log remember only one epoch, or two. */
    if (cluster.seed % 5 < 2) {
        cluster.epochs_max = 1 + (uint32_t)(cluster.seed % 5);
    }
    memcpy(cluster.shards, options->shards, sizeof options->shards);
    memcpy(cluster.memory_bytes, options->memory_bytes, sizeof options->memory_bytes);
    cluster.tier = tier_workload_init(fuzz);
    cluster.on_tick = fuzz->tier ? tier_workload_check : nullptr;
    fuzz->cluster = cluster_sim_create(&cluster);
    fuzz->controller = NO_NODE;
    fuzz->disks =
        (struct fuzz_disks){.damage = FUZZ_FAULT_END, .victim = NO_NODE, .partner = NO_NODE};
    for (int32_t number = 0; number < options->nodes; number++) {
        fuzz->down_ns[number] = NS_PER_S + prng_below(&fuzz->prng, NS_PER_S);
        fuzz->is_old[number] = options->versions[number] > 0;
        cluster_sim_set_version(fuzz->cluster, number,
                                fuzz->is_old[number] ? options->versions[number] : WIRE_VERSION);
    }
    fuzz->fault_ns = options->is_early ? 0 : 10 * NS_PER_S;
    memory_faults_init(fuzz);
    admins_init(fuzz);
    writers_init(fuzz);
    kafka_writers_init(fuzz);
    mover_init(fuzz);
    table_clients_init(fuzz);
    txn_workload_init(fuzz);
    member_workload_init(fuzz);
}

/* Inject faults until @end_ns, or until damage is due. */
static void run_faults(struct fuzz *fuzz, uint64_t end_ns)
{
    enum fuzz_fault damage = fuzz->disks.damage;
    fuzz->is_draining = false;
    fuzz->is_calm = false;
    while (cluster_sim_now_ns(fuzz->cluster) < end_ns && fuzz->disks.damage == damage &&
           !fuzz->result->is_violated) {
        fuzz_tick(fuzz);
    }
}

/* End all faults and wait for convergence, including the preferred leaders if @is_long. */
static void run_recovery(struct fuzz *fuzz, bool is_long)
{
    uint64_t calm_ns = cluster_sim_now_ns(fuzz->cluster);
    fuzz->is_draining = true;
    fuzz->is_calm = true;
    fuzz_trace(fuzz, "all faults end");
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        if (fuzz->is_old[number]) {
            /* Restart it to upgrade; reassignment and log reset need that. */
            fuzz_crash(fuzz, number, calm_ns);
        }
    }
    await_convergence(fuzz, false, RESPONSES_NS);
    if (is_long) {
        await_convergence(fuzz, true, PREFERRED_LEADERS_NS);
    }
    uint64_t heal_ns = cluster_sim_now_ns(fuzz->cluster) - calm_ns;
    fuzz->result->heal_ns = heal_ns > fuzz->result->heal_ns ? heal_ns : fuzz->result->heal_ns;
    fuzz->disks.has_lost_one = false; /* The topics that are still deleted are never restored. */
}

/* Inject the damage that is due, if the budget allows it, and check that the cluster recovers. */
static void run_damage(struct fuzz *fuzz)
{
    struct fuzz_disks *disks = &fuzz->disks;
    int32_t victim = (int32_t)prng_below(&fuzz->prng, (uint64_t)fuzz->options->nodes);
    uint64_t first_ns = cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, NS_PER_S);
    bool may_begin = false;
    disks->damage_count++;
    if (!disks->backups[victim] || is_chosen(&fuzz->prng, 3)) {
        disks_back_up(fuzz, victim);
    }
    bool is_revert = disks->damage == FUZZ_FAULT_revert;
    if (is_revert && (disks->snapshot_ns[victim] == 0 || is_chosen(&fuzz->prng, 3))) {
        snapshots_take(fuzz, victim);
    }
    fuzz->is_calm = true;
    while (!may_begin && cluster_sim_now_ns(fuzz->cluster) < first_ns + DAMAGE_WAIT_NS &&
           !fuzz->result->is_violated) {
        fuzz_tick(fuzz);
        may_begin = cluster_sim_now_ns(fuzz->cluster) >= first_ns && disks_may_be_lost(fuzz) &&
                    (!is_revert || snapshots_may_revert(fuzz, victim));
    }
    if (may_begin) {
        fuzz->result->faults[disks->damage]++;
        fuzz_trace(fuzz, "%s: node %d", fuzz_fault_name(disks->damage), victim + 1);
        disks_damage(fuzz, victim);
        run_faults(fuzz, cluster_sim_now_ns(fuzz->cluster) + prng_below(&fuzz->prng, DAMAGE_NS));
        disks_damage_end(fuzz);
        run_recovery(fuzz, false);
    }
    for (int32_t number = 0; may_begin && number < fuzz->options->nodes; number++) {
        if (disks->is_damaged[number] && !fuzz->result->is_violated) {
            checker_verify_readable(fuzz, number);
        }
    }
    disks->damage = FUZZ_FAULT_END;
    disks->victim = NO_NODE;
    disks->replace_ns = 0;
}

/* Inject faults until @end_ns, not counting the time spent on damage. Then wait for convergence. */
static void run_fault_phase(struct fuzz *fuzz, uint64_t end_ns)
{
    run_faults(fuzz, end_ns);
    while (fuzz->disks.damage != FUZZ_FAULT_END && !fuzz->result->is_violated) {
        uint64_t begin_ns = cluster_sim_now_ns(fuzz->cluster);
        run_damage(fuzz);
        end_ns += cluster_sim_now_ns(fuzz->cluster) - begin_ns;
        run_faults(fuzz, end_ns);
    }
    run_recovery(fuzz, fuzz->options->is_long);
}

/* Wipe the disks of the nodes in the bitmask @victims at once, then run another fault phase. */
static void run_quorum_loss(struct fuzz *fuzz, uint32_t victims)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        if ((victims >> number & 1) != 0) {
            fuzz_trace(fuzz, "quorum loss: node %d", number + 1);
            disks_lose(fuzz, number, now_ns + prng_below(&fuzz->prng, fuzz->options->life_ns));
        }
    }
    fuzz->has_lost_quorum = true;
    fuzz_count(fuzz, FUZZ_COUNT_quorum_losses);
    run_fault_phase(fuzz, now_ns + fuzz->options->fault_phase_ns);
}

/* Only a new leader, or a daily pass, finds all orphans. So restart the nodes first. */
static void run_collection(struct fuzz *fuzz)
{
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        cluster_sim_stop(fuzz->cluster, number);
    }
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        while (cluster_sim_is_up(fuzz->cluster, number)) {
            cluster_sim_run(fuzz->cluster, TICK_NS);
        }
    }
    await_convergence(fuzz, false, RESPONSES_NS);
    if (!fuzz->result->is_violated) {
        checker_verify_tiered_topic(fuzz);
        checker_verify_bucket(fuzz);
    }
}

void fuzz_run(const struct fuzz_options *options, struct fuzz_result *ret_result)
{
    struct fuzz *fuzz = calloc(1, sizeof *fuzz);
    ASSERT(fuzz);
    *ret_result = (struct fuzz_result){.is_violated = false};
    fuzz->options = options;
    fuzz->result = ret_result;
    fuzz->prng = prng_of(options->seed, 1);
    fuzz_begin(fuzz);
    fuzz_trace(fuzz, "%d nodes, election timeout %.0f ms, %u admins, %u writers%s", options->nodes,
               (double)options->timeout_ns / (double)NS_PER_MS, options->admins, options->writers,
               options->is_relaxed ? ", relaxed acknowledgement" : "");
    run_fault_phase(fuzz, fuzz->fault_ns + options->fault_phase_ns);
    uint32_t victims =
        options->has_quorum_loss && !ret_result->is_violated ? quorum_loss_draw(fuzz) : 0;
    if (victims != 0) {
        run_quorum_loss(fuzz, victims);
    }
    if (!ret_result->is_violated) {
        checker_verify_all(fuzz);
    }
    if (!ret_result->is_violated && options->is_tiered) {
        run_collection(fuzz);
    }
    ret_result->virtual_ns = cluster_sim_now_ns(fuzz->cluster);
    ret_result->hash = cluster_sim_hash(fuzz->cluster);
    ret_result->events = cluster_sim_event_count(fuzz->cluster);
    cluster_sim_destroy(fuzz->cluster);
    tier_workload_deinit(fuzz);
    kafka_writers_deinit(fuzz);
    txn_workload_deinit(fuzz);
    member_workload_deinit(fuzz);
    history_deinit(&fuzz->table.history);
    for (int32_t number = 0; number < options->nodes; number++) {
        sim_disk_destroy(fuzz->disks.backups[number]);
    }
    free(fuzz);
}
