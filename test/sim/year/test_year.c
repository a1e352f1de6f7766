/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calendar of the simulated year: when the machines are on, what their clocks show, and when
 * they fail. Day 0 is a Monday.
 */
#include "config/keys.h"
#include "features/features.h"
#include "node/internal.h"
#include "sim/io/object_store.h"
#include "sim/year/year.h"

enum {
    NODES_MAX = 3,
    MONTH_DAYS = 31,
    /* The machines are never switched off between these days. That is longer than 2^32 ms. */
    NONSTOP_FIRST_DAY = 140,
    NONSTOP_END_DAY = 238,
    /* How long the nodes run before the clients of a visit arrive. */
    WARM_UP_MS = 1100,
    /* The controller keeps this many results. It would take years to reach the real limit. */
    REQUEST_RESULTS_MAX = 64,
    NTP_STEP_MS_MAX = 5000,
};

#define MEMORY_BYTES (128 * MIB)

/* What happens on a day, besides the usual work. */
enum incident {
    BOOT_IN_1970,     /* All clocks start in 1970, and NTP sets them ten minutes later. */
    ONE_BOOT_IN_1970, /* The same for one node. */
    SMALL_STEPS,      /* NTP steps each clock by some seconds. */
    CLOCK_AHEAD,      /* One clock is a year ahead for some hours. */
    CLOCK_BEHIND,     /* One clock is a day behind for some hours. */
    CRASH,            /* One node crashes, and in a cluster stays down for some hours. */
    POWER_CUT,        /* The day ends without a shutdown. */
    NO_INCIDENT,
    INCIDENT_COUNT
};

static struct {
    struct config_loaded defaults;
    int64_t clock_errors_ms[NODES_MAX];
    int64_t off_ms; /* When the machines were last switched off. */
    int64_t downtime_ms;
    int64_t unknown_downtime_ms;
    bool is_on;
    enum incident incidents[INCIDENT_COUNT]; /* Those that have not had their turn yet. */
    uint32_t incident_count;
    struct feature_list features;
} site;

/* -- Machines -- */

/* Make the wall clock of @node differ from the true time by @error_ms. */
static void set_clock(int32_t node, int64_t error_ms)
{
    cluster_sim_step_clock(year.cluster, node, error_ms - site.clock_errors_ms[node]);
    site.clock_errors_ms[node] = error_ms;
}

static void synchronize_clocks(int64_t error_ms_max)
{
    for (int32_t node = 0; node < year.nodes; node++) {
        set_clock(node, prng_between(&year.prng, -error_ms_max, error_ms_max));
    }
}

static void boot(int32_t node)
{
    sim_disk_set_capacity(cluster_sim_disk(year.cluster, node), YEAR_DISK_BYTES / BLOCK_BYTES);
    cluster_sim_start(year.cluster, node);
}

static void switch_on(void)
{
    for (int32_t node = 0; node < year.nodes; node++) {
        boot(node);
    }
    site.is_on = true;
    year_run(WARM_UP_MS);
    growth_measure_restart();
}

static void switch_off(bool is_clean)
{
    int64_t deadline_ms = year_now_ms() + MINUTE_MS;

    for (int32_t node = 0; node < year.nodes; node++) {
        if (is_clean) {
            cluster_sim_stop(year.cluster, node);
        } else {
            cluster_sim_crash(year.cluster, node);
        }
    }
    for (int32_t node = 0; node < year.nodes; node++) {
        while (cluster_sim_is_up(year.cluster, node)) {
            CHECK(year_now_ms() < deadline_ms);
            year_run(100);
        }
    }
    site.is_on = false;
    site.off_ms = year_now_ms();
}

static void skip_to(int64_t time_ms)
{
    int64_t deadline_ms = year_now_ms() + MINUTE_MS;

    while (!list_is_empty(&year.store->calls) || !cluster_sim_is_idle(year.cluster)) {
        CHECK(year_now_ms() < deadline_ms);
        year_run(1);
    }
    int64_t skipped_ms = time_ms - year_now_ms();
    CHECK(skipped_ms > 0);
    cluster_sim_skip(year.cluster, (uint64_t)skipped_ms * NS_PER_MS);
}

/* -- A day -- */

static void visit(void)
{
    year.visit++;
    CHECK(year.visit < YEAR_VISITS_MAX);
    year.visits[year.visit] =
        (struct visit){{[TRUE_TIME] = year_now_ms(),
                        [KNOWN_TIME] = year_now_ms() - site.unknown_downtime_ms,
                        [UPTIME] = year_now_ms() - site.downtime_ms}};
    year_run(WARM_UP_MS);
    expiry_check();
}

/* Return the incidents in random order, but each once before any comes again. */
static enum incident draw_incident(void)
{
    if (site.incident_count == 0) {
        for (enum incident incident = 0; incident < INCIDENT_COUNT; incident++) {
            site.incidents[site.incident_count++] = incident;
        }
    }
    uint64_t index = prng_below(&year.prng, site.incident_count);
    enum incident incident = site.incidents[index];
    site.incidents[index] = site.incidents[--site.incident_count];
    return incident;
}

static void start_day(enum incident incident, int32_t victim)
{
    int64_t downtime_ms = year_now_ms() - site.off_ms;

    site.downtime_ms += downtime_ms;
    if (incident == BOOT_IN_1970 || incident == ONE_BOOT_IN_1970) {
        site.unknown_downtime_ms += downtime_ms;
    }
    for (int32_t node = 0; node < year.nodes; node++) {
        if (incident == BOOT_IN_1970 || (incident == ONE_BOOT_IN_1970 && node == victim)) {
            set_clock(node, (10 * (int64_t)MS_PER_S) - SIM_WALL_MS - year_now_ms());
        }
    }
    switch_on();
}

static void begin_incident(enum incident incident, int32_t victim)
{
    if (incident == SMALL_STEPS) {
        synchronize_clocks(NTP_STEP_MS_MAX);
    } else if (incident == CLOCK_AHEAD) {
        set_clock(victim, YEAR_DAYS * DAY_MS);
    } else if (incident == CLOCK_BEHIND) {
        set_clock(victim, -DAY_MS);
    } else if (incident == CRASH) {
        cluster_sim_crash(year.cluster, victim);
        if (year.nodes == 1) {
            boot(victim);
        } else {
            health_expect("node_down");
        }
    }
}

static void end_incident(int32_t victim)
{
    synchronize_clocks(0);
    if (!cluster_sim_is_up(year.cluster, victim)) {
        boot(victim);
    }
}

static void run_day(int day, bool is_nonstop)
{
    int64_t midnight_ms = day * DAY_MS;
    enum incident incident = draw_incident();
    int32_t victim = (int32_t)prng_below(&year.prng, (uint64_t)year.nodes);

    if (is_nonstop && incident == CRASH) {
        incident = NO_INCIDENT; /* A restart would hide a leak. */
    }
    skip_to(midnight_ms + (8 * HOUR_MS));
    if (!site.is_on) {
        start_day(incident, victim);
    }
    visit();
    workload_run();
    expiry_create();

    skip_to(midnight_ms + (8 * HOUR_MS) + (10 * MINUTE_MS));
    synchronize_clocks(0);
    visit();
    begin_incident(incident, victim);

    skip_to(midnight_ms + (11 * HOUR_MS));
    visit();
    uint32_t noon_visit = year.visit;

    skip_to(midnight_ms + (14 * HOUR_MS));
    end_incident(victim);
    visit();

    skip_to(midnight_ms + (18 * HOUR_MS));
    year.settled_visit = noon_visit;
    visit();
    health_expect(nullptr);
    growth_measure();
    expiry_create();
    if (!is_nonstop) {
        switch_off(incident != POWER_CUT);
    }
}

/* -- The whole run -- */

/* Start each log as if it had seen an election a minute for ten years, which is five eighths of the
 * limit. */
static enum pyr_err age_leader_epoch(struct hosted_partition *hosted, struct pyr_error *)
{
    const int32_t round = 10 * 366 * 24 * 60;
    const int32_t promised = hosted->partition->epoch;

    CHECK(promised == EPOCH_NONE || epoch_round(promised) > round);
    replica_set_epoch_floor(hosted->replica, epoch_of(round, hosted->self.node));
    return PYR_OK;
}

/* Return the node's features, and one more that calls age_leader_epoch(). */
static struct feature_list features_with_old_epochs(void)
{
    static const struct feature aging = {.open = age_leader_epoch};
    static const struct feature *rows[FEATURES_MAX];
    CHECK(all_features.count < FEATURES_MAX);

    for (uint32_t index = 0; index < all_features.count; index++) {
        rows[index] = all_features.rows[index];
    }
    rows[all_features.count] = &aging;
    return (struct feature_list){rows, all_features.count + 1};
}

static void install(int32_t nodes)
{
    uint64_t seed = case_seed(1);

    memset(&site, 0, sizeof site);
    struct config_target target = config_init(&site.defaults);
    config_defaults(&target);
    site.features = features_with_old_epochs();
    year = (struct year){.nodes = nodes, .store = sim_store_create(seed), .prng = prng_of(seed, 1)};
    year.cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = nodes,
                                      .seed = seed,
                                      .config = &site.defaults.config,
                                      .features = &site.features,
                                      .link_ns = NS_PER_MS / 5,
                                      .memory_bytes = {MEMORY_BYTES, MEMORY_BYTES, MEMORY_BYTES},
                                      .cache_bytes = MEMORY_BYTES / FRACTION_WRITE_CACHE,
                                      .disk_bytes = YEAR_DISK_BYTES,
                                      .tier.store = &year.store->base,
                                      .requests_max = REQUEST_RESULTS_MAX,
                                      .reads_bursts = true,
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr});
    year.txn_client =
        (struct txn_client){.cluster = year.cluster, .nodes = nodes, .prng = prng_of(seed, 2)};
    year.member_client =
        (struct member_client){.cluster = year.cluster, .nodes = nodes, .prng = prng_of(seed, 3)};
    growth_start();
    switch_on();
    expiry_start();
    workload_start();
}

static void run_days(int day_count)
{
    for (int day = 0; day < day_count; day++) {
        bool is_nonstop = day >= NONSTOP_FIRST_DAY && day < NONSTOP_END_DAY;
        bool is_weekend = day % 7 >= 5;
        if (is_nonstop || !is_weekend) {
            run_day(day, is_nonstop);
        }
        CHECK_INT(year.failure_count, 0);
    }
    expiry_finish();
}

/* Check that the old nodes still ask for help when another program fills their disks. This comes
 * last, because a node that is short of space compacts early, which would hide growth. */
static void fill_disks(void)
{
    switch_on();
    for (int32_t node = 0; node < year.nodes; node++) {
        cluster_sim_fill_disk(year.cluster, node, MIB / BLOCK_BYTES);
    }
    year_run(WARM_UP_MS);
    const struct wire_message request = year_produce_request("key", "value", &BATCH_IDENTITY_NONE);
    CHECK_INT(year_try(LEDGER, 0, request).as.produce_response.error, PYR_ERR_DISK_FULL);
    health_expect("disk_full");
    for (int32_t node = 0; node < year.nodes; node++) {
        sim_disk_set_capacity(cluster_sim_disk(year.cluster, node), YEAR_DISK_BYTES / BLOCK_BYTES);
    }
    year_run(WARM_UP_MS);
    workload_run();
}

static void uninstall(void)
{
    cluster_sim_destroy(year.cluster);
    sim_store_destroy(year.store);
    txn_client_deinit(&year.txn_client);
    kafka_client_deinit(&year.member_client.kafka);
    CHECK_INT(year.failure_count, 0);
}

/* Run the whole year if the test setup asks for all iterations, and otherwise its first month. */
static void run_unattended(int32_t nodes)
{
    install(nodes);
    if (case_scale(YEAR_DAYS) < YEAR_DAYS) {
        run_days(MONTH_DAYS);
        growth_check(MONTH_DAYS - 14, MONTH_DAYS - 7, 7);
    } else {
        run_days(YEAR_DAYS);
        growth_check(NONSTOP_END_DAY - 70, NONSTOP_END_DAY - 28, 28);
        growth_check(NONSTOP_FIRST_DAY - 70, YEAR_DAYS - 70, 70);
    }
    fill_disks();
    uninstall();
}

TEST(year, passes_on_one_node)
{
    run_unattended(1);
}

TEST(year, passes_on_three_nodes)
{
    run_unattended(3);
}
