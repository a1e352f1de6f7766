/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The weak user on simulated nodes, where every byte can be counted. Set PYRALOG_KINDS to the names
 * of some kinds of requests to try only those.
 *
 * Covers monitor/host/memory_holders.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/time_units.h"
#include "io/budget.h"
#include "io/usage.h"
#include "lib/case.h"
#include "node/service/access_ops.h"
#include "sim/cluster/cluster.h"
#include "sim/io/object_store.h"
#include "tier/host/cache.h"
#include "weak_user/users.h"

enum {
    NODES_MAX = 3,
    ACCOUNTS_MAX = 8,
    REQUESTS = 600,
    VALUE_BYTES = 16,
    /* What the weak user may still take after the ballast has been added. */
    SPARE_STATE_BYTES = 16 << 10,
    SPARE_WORK_BYTES = 16 << 20,
};

#define SMALL_BUDGET (64 * MIB)

/* The kinds that leave state behind. If the account stops growing for one of them, either its
 * charge is missing or the requests of this test are no longer valid. */
static const char creates_state[] =
    " Produce OffsetCommit JoinGroup SyncGroup CreateTopics InitProducerId AddPartitionsToTxn "
    "AddOffsetsToTxn TxnOffsetCommit AlterConfigs IncrementalAlterConfigs ConsumerGroupHeartbeat "
    "ShareGroupHeartbeat AlterShareGroupOffsets produce table_write offsets_commit "
    "group_join group_sync share_reset topic_create group_config_alter ";

/* The kinds that never succeed, although the weak user has the permission. Most of them refer
 * to something that must exist, and a new name does not. A new kind must succeed, or be listed. */
static const char never_succeeds[] =
    " LeaveGroup DeleteGroups OffsetDelete EndTxn DescribeTransactions ConsumerGroupDescribe "
    "ShareGroupDescribe ShareAcknowledge DeleteShareGroupOffsets txn_describe txn_force_abort "
    "txn_delete group_delete raise_token schema_lookup SaslHandshake SaslAuthenticate login ";

struct site site = {.patience_ns = NS_PER_S};

static struct {
    struct cluster_sim *cluster;
    struct access_control access;
    int64_t state_ballast[NODES_MAX];
    int64_t work_ballast[NODES_MAX];
} world;

/* -- The site -- */

bool site_connect(struct link *link)
{
    static uint32_t shard;
    const struct cluster_sim_client client = {link->is_kafka ? &protocol_kafka : &protocol_native,
                                              shard++, link_on_frame, link_on_close, link};

    link->handle = cluster_sim_connect(world.cluster, link->node, &client);
    return link->handle != nullptr;
}

void site_send(struct link *link, struct bytes frame)
{
    cluster_sim_send(link->handle, frame);
}

void site_stall(struct link *link)
{
    cluster_sim_stall(link->handle, true);
}

void site_disconnect(struct link *link)
{
    cluster_sim_disconnect(link->handle);
}

void site_run(void)
{
    cluster_sim_run(world.cluster, NS_PER_MS);
}

uint64_t site_now_ns(void)
{
    return cluster_sim_now_ns(world.cluster);
}

/* -- The ledger -- */

struct ledger {
    int64_t held;       /* By all accounts, without the ballast. */
    int64_t state;      /* The part of that which is state. */
    int64_t uncharged;  /* By no account, and not by a cache. */
    int64_t weak_state; /* The part of the state that is the weak user's. */
};

static struct io *io_of(int32_t node)
{
    return io_loop_io(broker_loop(cluster_sim_broker(world.cluster, node, 0)));
}

static uint64_t weak_account(void)
{
    return account_of_user(bytes_of_text(WEAK_USER));
}

static int64_t state_of_weak_user(int32_t node)
{
    static const enum memory_class classes[] = {

#define MEMORY_USE(name, class, text) MEMORY_CLASS_##class,
#include "io/memory_uses.def"
#undef MEMORY_USE
    };
    struct budget_account accounts[ACCOUNTS_MAX];
    uint32_t count = budget_read_accounts(io_of(node), accounts, ACCOUNTS_MAX);
    uint64_t bytes = 0;

    for (uint32_t index = 0; index < count; index++) {
        for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
            bool is_wanted =
                accounts[index].id == weak_account() && classes[use] == MEMORY_CLASS_STATE;
            bytes += is_wanted ? accounts[index].uses[use] : 0;
        }
    }
    return (int64_t)bytes;
}

static struct ledger read_ledger(int32_t node)
{
    static struct usage usage;
    const struct budget_totals totals = budget_read(io_of(node));
    struct ledger ledger = {.held = -world.state_ballast[node],
                            .state = (int64_t)totals.state_bytes - world.state_ballast[node],
                            .uncharged = (int64_t)totals.bytes - world.work_ballast[node]};

    /* Beyond this, allocations fail for every user. */
    CHECK(totals.bytes < totals.bytes_max / 20 * 19);
    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        ledger.held += use == MEMORY_CACHES ? 0 : (int64_t)totals.uses[use];
    }
    /* The write cache is charged in large steps, which would hide other growth. */
    usage_read(io_of(node), &usage);
    const struct usage_memory *cache = &usage.memory[MEMORY_PART_WRITE_CACHE];
    ledger.uncharged -= ledger.held + world.state_ballast[node] +
                        (int64_t)(cache->allocated_bytes - cache->freed_bytes);
    ledger.uncharged -= (int64_t)tier_cache_bytes(cluster_sim_broker(world.cluster, node, 0));
    ledger.weak_state = state_of_weak_user(node) - world.state_ballast[node];
    return ledger;
}

/* Read the ledger once the records have left the write cache. */
static struct ledger settle_and_read(int32_t node)
{
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    return read_ledger(node);
}

/* Return whether the node has grown by much more than it has charged to anyone. */
static bool has_uncharged_growth(const struct ledger *before,
                                 const struct ledger *after,
                                 int64_t noise_bytes)
{
    int64_t held = after->held - before->held;

    return after->uncharged - before->uncharged > noise_bytes + (MAX(held, 0) / 4);
}

/* Pretend that the weak user has nearly all the state that it may have on @node. */
static void add_state_ballast(int32_t node)
{
    uint64_t account = weak_account();
    uint64_t available = budget_available(io_of(node), account, MEMORY_TABLES);
    int64_t bytes = MAX((int64_t)available - SPARE_STATE_BYTES, 0);

    budget_charge(io_of(node), account, MEMORY_TABLES, bytes);
    budget_count_external(io_of(node), MEMORY_EXTERNAL_PROCESSES, bytes);
    world.state_ballast[node] = bytes;
}

/* Pretend that child processes take most of the free memory of @node. */
static void add_work_ballast(int32_t node)
{
    const struct budget_totals totals = budget_read(io_of(node));
    uint64_t firm_bytes = totals.bytes - totals.uses[MEMORY_CACHES];
    int64_t bytes = (int64_t)((totals.bytes_max / 8 * 7) - firm_bytes) - SPARE_WORK_BYTES;

    /* Caches need a moment to give way. */
    for (int step = 0; step < 8; step++) {
        budget_count_external(io_of(node), MEMORY_EXTERNAL_PROCESSES, bytes / 8);
        world.work_ballast[node] += bytes / 8;
        cluster_sim_run(world.cluster, NS_PER_S);
    }
}

static void drop_ballast(int32_t node)
{
    budget_charge(io_of(node), weak_account(), MEMORY_TABLES, -world.state_ballast[node]);
    budget_count_external(io_of(node), MEMORY_EXTERNAL_PROCESSES,
                          -world.state_ballast[node] - world.work_ballast[node]);
    world.state_ballast[node] = 0;
    world.work_ballast[node] = 0;
}

/* -- Clusters -- */

static void open_cluster(struct cluster_sim_options options, bool has_acls)
{
    static struct credential admin;

    CHECK(admin.iterations > 0 ||
          credential_from_password(CREDENTIAL_SHA_256, bytes_of_text(PASSWORD), &admin));
    memset(&world, 0, sizeof world);
    world.access.is_enabled = world.access.has_tls = world.access.has_admin = true;
    world.access.super_users = ACCESS_ADMIN;
    world.access.admin[0] = world.access.admin[1] = admin;
    options.seed = 1;
    options.link_ns = NS_PER_MS / 10;
    options.access = &world.access;
    options.is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr;
    site.nodes = options.nodes;
    world.cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(world.cluster, site.nodes);
    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    admin_set_up(has_acls);
    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    (void)good_user_work();
}

static void open_small_node(bool has_acls)
{
    open_cluster((struct cluster_sim_options){.nodes = 1, .memory_bytes = {SMALL_BUDGET}},
                 has_acls);
}

static void close_cluster(void)
{
    weak_user_disconnect();
    for (int32_t node = 0; node < site.nodes; node++) {
        drop_ballast(node);
    }
    cluster_sim_destroy(world.cluster);
}

static void crash(int32_t node)
{
    drop_ballast(node);
    cluster_sim_crash(world.cluster, node);
}

static bool next_kind(uint32_t *index, struct kind *ret_kind)
{
    const char *wanted = getenv("PYRALOG_KINDS");
    char words[256];

    (void)snprintf(words, sizeof words, " %s ", wanted ? wanted : "");
    while (kind_at((*index)++, ret_kind)) {
        if (!wanted || is_among(ret_kind->name, words)) {
            return true;
        }
    }
    return false;
}

/* -- State -- */

/* Bring the weak user close to its share, and check that @kind cannot take it much further. */
static void fill_share(struct kind kind)
{
    add_state_ballast(0);
    (void)weak_user_flood(kind, REQUESTS, VALUE_BYTES);
    const struct ledger full = settle_and_read(0);
    (void)weak_user_flood(kind, REQUESTS, VALUE_BYTES);
    const struct ledger later = settle_and_read(0);

    int64_t growth = later.weak_state - full.weak_state;
    if (growth > SPARE_STATE_BYTES) {
        fail_msg("%s has taken %" PRId64 " bytes more than its share", kind.name, growth);
    }
}

static bool is_as_expected(struct kind kind, const struct flood *flood, bool has_grown)
{
    bool is_valid = flood->outcomes[OUTCOME_SUCCESS] > 0 || flood->outcomes[OUTCOME_DENIED] > 0 ||
                    is_among(kind.name, never_succeeds);

    if (!is_valid) {
        print_message("# FAILED: no request of %s is valid: %s\n", kind.name, flood->error);
    }
    if (!has_grown && is_among(kind.name, creates_state)) {
        print_message("# FAILED: %s has not made the account grow\n", kind.name);
        return false;
    }
    return is_valid;
}

/* Flood the node with @kind. Return whether all is well. Set @ret_has_grown to whether
 * the node's state has grown. */
static bool measure_kind(struct kind kind, bool has_acls, bool *ret_has_grown)
{
    bool is_charged = false;
    struct flood flood;

    (void)weak_user_flood(kind, 1, VALUE_BYTES); /* This opens the connections. */
    const struct ledger first = settle_and_read(0);
    struct ledger after = first;

    /* A pool, a buffer or a hash table may grow once. A missing charge shows every time. */
    for (int attempt = 0; attempt < 3 && !is_charged; attempt++) {
        const struct ledger before = after;
        flood = weak_user_flood(kind, REQUESTS, VALUE_BYTES);
        after = settle_and_read(0);
        print_message("# %-30s %3u succeeded, %3u denied; %7" PRId64 " bytes charged, %7" PRId64
                      " not; %s\n",
                      kind.name, flood.outcomes[OUTCOME_SUCCESS], flood.outcomes[OUTCOME_DENIED],
                      after.held - before.held, after.uncharged - before.uncharged, flood.error);
        *ret_has_grown = after.state - first.state > 16 * (int64_t)REQUESTS;
        is_charged = !has_uncharged_growth(&before, &after, 32 * (int64_t)REQUESTS);
    }
    if (!is_charged) {
        print_message("# FAILED: %s takes memory that is not charged\n", kind.name);
    }
    int64_t foreign_bytes = (after.state - after.weak_state) - (first.state - first.weak_state);
    if (foreign_bytes > 16 * (int64_t)REQUESTS) {
        print_message("# FAILED: %s makes another account pay\n", kind.name);
        return false;
    }
    return (!has_acls || is_as_expected(kind, &flood, *ret_has_grown)) && is_charged;
}

/* Check the others while the weak user has all that it can get, and after a restart. */
static void check_full_node(void)
{
    (void)good_user_work();
    good_user_create();
    CHECK(admin_look());
    admin_delete();

    weak_user_disconnect();
    crash(0);
    cluster_sim_start(world.cluster, 0);
    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    (void)good_user_work();
    good_user_create();
    (void)read_ledger(0);
}

TEST(weak_user, cannot_take_all_memory_with_offsets)
{
    const struct kind kind = kind_named("OffsetCommit");
    bool has_grown = false;

    open_small_node(true);
    CHECK(measure_kind(kind, true, &has_grown) && has_grown);
    fill_share(kind);
    check_full_node();
    close_cluster();
}

SLOW_TEST(weak_user, cannot_take_all_memory_with_tables_and_topics)
{
    open_small_node(true);
    weak_user_fill_tables();
    CHECK(weak_user_flood(kind_named("CreateTopics"), 2 * REQUESTS, 0).outcomes[OUTCOME_FAILURE] >
          0);
    const struct ledger full = settle_and_read(0);
    CHECK(full.weak_state > full.state / 8 * 7);
    check_full_node();
    CHECK(read_ledger(0).weak_state > full.weak_state / 8 * 7);
    close_cluster();
}

SLOW_TEST(weak_user, is_charged_for_all_state_and_cannot_take_it_all)
{
    struct kind kind;
    bool is_well = true;

    open_small_node(true);
    for (uint32_t index = 0; next_kind(&index, &kind);) {
        bool has_grown = false;
        is_well &= measure_kind(kind, true, &has_grown);
        if (has_grown) {
            fill_share(kind);
            check_full_node();
            close_cluster();
            open_small_node(true);
        }
    }
    (void)good_user_work();
    close_cluster();
    CHECK(is_well);
}

SLOW_TEST(weak_user, leaves_no_state_without_acls)
{
    struct kind kind;
    bool is_well = true;

    open_small_node(false);
    for (uint32_t index = 0; next_kind(&index, &kind);) {
        bool has_grown = false;
        is_well &= measure_kind(kind, false, &has_grown);
        CHECK(!has_grown);
    }
    (void)good_user_work();
    close_cluster();
    CHECK(is_well);
}

SLOW_TEST(weak_user, can_use_all_partitions_that_it_gets)
{
    open_small_node(true);
    const struct ledger before = settle_and_read(0);
    uint32_t count = weak_user_use_all_partitions();
    const struct ledger after = settle_and_read(0);

    print_message("# %u partitions; %" PRId64 " bytes charged, %" PRId64 " not\n", count,
                  after.held - before.held, after.uncharged - before.uncharged);
    CHECK(count > 300);
    CHECK(after.uncharged <= before.uncharged);
    check_full_node();
    close_cluster();
}

/* -- Settings -- */

/* Return whether the node stops growing while the weak user, which is almost at its share, uses
 * its topic. */
static bool stays_bounded(const struct extreme *extreme)
{
    enum { SECONDS = 12, RECORDS_PER_S = 8, NOISE_BYTES = 16 << 10 };

    bool is_bounded = false;

    cluster_sim_run(world.cluster, NS_PER_S);
    (void)weak_user_write_and_read(RECORDS_PER_S); /* A table needs memory for its first key. */
    add_state_ballast(0);
    struct ledger after = read_ledger(0);
    for (int attempt = 0; attempt < 3; attempt++) {
        const struct ledger before = after;
        uint32_t count = 0;
        for (int second = 0; second < SECONDS; second++) {
            count += weak_user_write_and_read(RECORDS_PER_S);
            cluster_sim_run(world.cluster, NS_PER_S);
        }
        after = settle_and_read(0);
        int64_t growth = (after.held + after.uncharged) - (before.held + before.uncharged);
        print_message("# %s=%.20s: %u writes, %" PRId64 " bytes more\n", extreme->name,
                      extreme->value.text, count, growth);
        is_bounded |= growth < NOISE_BYTES; /* A pool or a buffer may grow once. */
        CHECK(budget_excess(io_of(0), weak_account(), MEMORY_SEGMENTS) < NOISE_BYTES);
    }
    (void)good_user_work();
    drop_ballast(0);
    return is_bounded;
}

SLOW_TEST(weak_user, cannot_take_all_memory_with_extreme_settings)
{
    struct sim_store *store = sim_store_create(1);
    struct extreme extreme;

    open_cluster((struct cluster_sim_options){.nodes = 1,
                                              .memory_bytes = {SMALL_BUDGET},
                                              .grace_ns = NS_PER_S,
                                              .tier = {.store = &store->base,
                                                       .object_bytes = 64 * KIB,
                                                       .interval_ns = NS_PER_S,
                                                       .fanout = 64}},
                 true);
    for (uint32_t index = 0; extreme_at(index, &extreme); index++) {
        if (weak_user_configure(&extreme, 1)) {
            CHECK(stays_bounded(&extreme));
            weak_user_delete_topic();
        }
    }
    close_cluster();
    sim_store_destroy(store);
}

SLOW_TEST(weak_user, cannot_take_all_memory_with_tiny_segments)
{
    const struct extreme tiny_segments = {.name = "segment.bytes", .value = {"4096"}};

    open_small_node(true);
    CHECK(weak_user_configure(&tiny_segments, 100));
    for (int round = 0; round < 10; round++) {
        CHECK_INT(weak_user_write_and_read(2000), 2000);
        cluster_sim_run(world.cluster, 20 * NS_PER_S);
        (void)good_user_work();
    }
    uint64_t bytes = budget_held(io_of(0), weak_account(), MEMORY_SEGMENTS);
    print_message("# the segments take %" PRIu64 " bytes\n", bytes);
    CHECK(bytes > MIB && bytes < 6 * MIB);
    check_full_node();
    CHECK(budget_held(io_of(0), weak_account(), MEMORY_SEGMENTS) > bytes / 2);
    close_cluster();
}

SLOW_TEST(weak_user, is_charged_for_requests_with_extreme_numbers)
{
    struct kind kind;

    open_small_node(true);
    for (uint32_t index = 0; next_kind(&index, &kind);) {
        print_message("# %s\n", kind.name);
        weak_user_send_extremes(kind);
        const struct ledger before = settle_and_read(0);
        weak_user_send_extremes(kind);
        const struct ledger after = settle_and_read(0);
        CHECK(!has_uncharged_growth(&before, &after, 256 * KIB));
        (void)good_user_work();
    }
    check_full_node();
    close_cluster();
}

/* -- Work -- */

static void check_unread_responses(bool has_acls)
{
    struct kind kind;
    bool is_well = true;

    open_small_node(has_acls);
    add_state_ballast(0);
    add_work_ballast(0);
    for (uint32_t index = 0; next_kind(&index, &kind);) {
        print_message("# %s\n", kind.name);
        weak_user_stall(kind, 6, 40);
        cluster_sim_run(world.cluster, NS_PER_S / 10);
        (void)good_user_work();
        (void)admin_look();

        /* The node's pools and buffers have grown by now. */
        struct ledger before = settle_and_read(0);
        weak_user_stall(kind, 6, 40);
        struct ledger after = settle_and_read(0);
        if (has_uncharged_growth(&before, &after, MIB)) {
            print_message("# FAILED: %" PRId64 " bytes are not charged\n",
                          after.uncharged - before.uncharged);
            is_well = false;
        }
        weak_user_disconnect();
        cluster_sim_run(world.cluster, NS_PER_S);
    }
    admin_delete();
    close_cluster();
    CHECK(is_well);
}

SLOW_TEST(weak_user, cannot_block_others_by_not_reading)
{
    check_unread_responses(true);
}

SLOW_TEST(weak_user, cannot_block_others_by_not_reading_without_acls)
{
    check_unread_responses(false);
}

/* -- Several nodes -- */

static void flood_with_all_state(void)
{
    struct kind kind;

    for (uint32_t index = 0; next_kind(&index, &kind);) {
        if (is_among(kind.name, creates_state)) {
            (void)weak_user_flood(kind, REQUESTS / 4, OFFSETS_METADATA_BYTES_MAX);
        }
    }
}

/* BGT-3. The other nodes must refuse state for the sake of the small one, which must also lead. */
SLOW_TEST(weak_user, cannot_overfill_the_smallest_node)
{
    enum { SMALL = 2 };

    open_cluster((struct cluster_sim_options){.nodes = NODES_MAX,
                                              .shards = {2, 1, 1},
                                              .memory_bytes = {GIB, 256 * MIB, SMALL_BUDGET}},
                 true);
    for (int pass = 0; pass < 5; pass++) {
        flood_with_all_state();
        (void)good_user_work();
        print_message("# all accounts hold %" PRId64 " bytes of the small node\n",
                      read_ledger(SMALL).held);
    }
    good_user_create();
    CHECK(budget_read(io_of(0)).refusals > 0);
    CHECK(budget_read(io_of(SMALL)).state_bytes_free > 0);

    for (int32_t node = 0; node < NODES_MAX; node++) {
        crash(node);
        cluster_sim_run(world.cluster, 10 * NS_PER_S);
        (void)good_user_work();
        CHECK(admin_look());
        cluster_sim_start(world.cluster, node);
        cluster_sim_run(world.cluster, 10 * NS_PER_S);
        (void)read_ledger(SMALL);
        CHECK(budget_read(io_of(SMALL)).state_bytes_free > 0);
    }
    admin_delete();
    close_cluster();
}
