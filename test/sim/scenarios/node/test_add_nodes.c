/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests adding nodes to a running cluster, and removing them. Covers node/controller/node_list.c,
 * and the growth of a single node in node/controller/bootstrap.c.
 *
 * The configuration of a founder lists only the founders. That of a further node lists
 * the nodes up to itself.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "node/replica/reassignment.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"

enum { FOUNDERS = 3, SETTLE_SECONDS_MAX = 60 };

struct growing {
    struct cluster_sim *cluster;
    int32_t nodes;
    int32_t founders;
    uint8_t topic_count;
};

static void start(const struct growing *growing, int32_t number)
{
    cluster_sim_configure(growing->cluster,
                          number < growing->founders ? growing->founders : number + 1);
    cluster_sim_start(growing->cluster, number);
}

static void on_exit_of_first(void *, int32_t number, const struct pyr_error *error)
{
    CHECK_INT(number, 0);
    CHECK(strstr(error->message, "list the other nodes in node.cluster_nodes"));
}

static struct growing growing_start_from(int32_t founders, int32_t nodes, uint64_t seed)
{
    const struct cluster_sim_options options = {.nodes = nodes,
                                                .seed = seed,
                                                .link_ns = NS_PER_MS / 5,
                                                .shards = {1, 2, 1, 2},
                                                .metadata_segment_bytes = 16 * KIB,
                                                .refuses_unknown_nodes = true,
                                                .can_grow = true,
                                                .on_exit = on_exit_of_first,
                                                .is_verbose =
                                                    getenv("PYRALOG_SIM_VERBOSE") != nullptr};
    struct growing growing = {.cluster = cluster_sim_create(&options),
                              .nodes = nodes,
                              .founders = founders};
    for (int32_t number = 0; number < founders; number++) {
        start(&growing, number);
    }
    cluster_sim_run(growing.cluster, 3 * NS_PER_S);
    return growing;
}

static struct growing growing_start(int32_t nodes, uint64_t seed)
{
    return growing_start_from(FOUNDERS, nodes, seed);
}

static enum pyr_err add_at(const struct growing *growing, int32_t id, struct bytes address)
{
    struct wire_message request = {.kind = WIRE_NODE_ADD,
                                   .as.node_add = {{id}, address, .timeout_ms = 2000}};
    return ask_topic_change(growing->cluster, growing->nodes, &request);
}

static void add(const struct growing *growing, int32_t number)
{
    char address[32];
    (void)snprintf(address, sizeof address, "node%d:9193", number + 1);
    CHECK_INT(add_at(growing, number + 1, ask_text(address)), PYR_OK);
}

static void decommission(const struct growing *growing, int32_t number)
{
    struct wire_message request = {.kind = WIRE_NODE_LEAVE,
                                   .as.node_leave = {.node = {number + 1}, .timeout_ms = 2000}};
    CHECK_INT(ask_topic_change(growing->cluster, growing->nodes, &request), PYR_OK);
}

static void create_topic(struct growing *growing, uint32_t partitions)
{
    char name[16];
    (void)snprintf(name, sizeof name, "topic%d", growing->topic_count++);
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{0, growing->topic_count}},
                                                      .name = ask_text(name),
                                                      .partition_count = partitions,
                                                      .timeout_ms = 5000}};
    CHECK_INT(ask_topic_change(growing->cluster, growing->nodes, &create), PYR_OK);
}

static const struct metadata_view *view_of(const struct growing *growing, int32_t number)
{
    return service_metadata(cluster_sim_broker(growing->cluster, number, 0));
}

static const struct metadata_manager *manager_of(const struct growing *growing, int32_t number)
{
    return cluster_sim_broker(growing->cluster, number, 0)->manager;
}

/* Return whether every running node has current metadata with @joined nodes and all topics. */
static bool is_settled(const struct growing *growing, uint32_t joined)
{
    bool is_same = true;
    for (int32_t number = 0; number < growing->nodes && is_same; number++) {
        if (cluster_sim_is_up(growing->cluster, number)) {
            const struct metadata_view *view = view_of(growing, number);
            is_same = view->is_current && view->node_count == joined &&
                      view->topic_count == growing->topic_count;
        }
    }
    return is_same;
}

static bool settle(const struct growing *growing, uint32_t joined)
{
    for (int32_t second = 0; second < SETTLE_SECONDS_MAX && !is_settled(growing, joined);
         second++) {
        cluster_sim_run(growing->cluster, NS_PER_S);
    }
    return is_settled(growing, joined);
}

static void grow(const struct growing *growing, int32_t from, int32_t to)
{
    for (int32_t number = from; number < to; number++) {
        add(growing, number);
        start(growing, number);
    }
}

SLOW_TEST(add_nodes, grows_to_50_nodes_under_faults)
{
    static const int32_t sizes[] = {FOUNDERS, 5, 9, 20, 50};
    const uint64_t seed = case_seed(1);
    struct prng prng = prng_of(seed, 0);
    struct growing growing = growing_start(50, seed);
    struct log_id log;
    int32_t leader = 0;
    char values[256];

    create_topic(&growing, 1);
    CHECK(settle(&growing, FOUNDERS));
    CHECK(ask_partition(growing.cluster, 0, "topic0", &log, &leader));
    /* In each round, a node is down while others are added. Every second one is the controller. */
    for (size_t round = 1; round < sizeof sizes / sizeof *sizes; round++) {
        int32_t victim = round % 2 == 1 ? view_of(&growing, 0)->controller.value - 1
                                        : (int32_t)prng_below(&prng, (uint64_t)sizes[round - 1]);
        cluster_sim_crash(growing.cluster, victim);
        grow(&growing, sizes[round - 1], sizes[round]);
        CHECK(ask_append(growing.cluster, growing.nodes, &log, "x") >= 0);
        if (prng_below(&prng, 2) == 0) {
            cluster_sim_disk_replace(growing.cluster, victim);
        }
        start(&growing, victim);
        CHECK(settle(&growing, (uint32_t)sizes[round]));
        cluster_sim_run(growing.cluster, 3 * NS_PER_S); /* The victim gets its replicas back. */
    }

    create_topic(&growing, 25);
    CHECK(settle(&growing, 50));
    cluster_sim_run(growing.cluster, 3 * NS_PER_S);
    const char *reason = cluster_sim_views_differ(growing.cluster);
    CHECK_TEXT(reason ? reason : "", "");
    CHECK(view_of(&growing, 0)->replica_counts[49] > 0);
    CHECK(ask_partition(growing.cluster, 49, "topic0", &log, &leader));
    ask_read(growing.cluster, leader, &log, values);
    CHECK(strlen(values) >= 4); /* An append that timed out may have been applied twice. */
    cluster_sim_destroy(growing.cluster);
}

TEST(add_nodes, restarts_with_a_majority_that_needs_added_nodes)
{
    struct growing growing = growing_start(5, 2);
    grow(&growing, FOUNDERS, 5);
    CHECK(settle(&growing, 5));
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);

    for (int32_t number = 0; number < 5; number++) {
        cluster_sim_crash(growing.cluster, number);
    }
    for (int32_t number = 2; number < 5; number++) {
        start(&growing, number);
    }
    /* Node 3 has no running node in its configuration, and its metadata log has no leader. */
    cluster_sim_run(growing.cluster, NS_PER_MS);
    CHECK_INT(manager_of(&growing, 2)->broker->node->identity->node_count, 5);

    create_topic(&growing, 1);
    CHECK(settle(&growing, 5));
    cluster_sim_destroy(growing.cluster);
}

TEST(add_nodes, node_that_was_down_follows_an_added_controller)
{
    struct growing growing = growing_start(6, 3);
    cluster_sim_crash(growing.cluster, 2);
    grow(&growing, FOUNDERS, 6);
    CHECK(settle(&growing, 6));
    decommission(&growing, 0);
    decommission(&growing, 1);
    cluster_sim_run(growing.cluster, 10 * NS_PER_S);
    CHECK(view_of(&growing, 0)->controller.value > FOUNDERS);
    create_topic(&growing, 1);

    start(&growing, 2);

    CHECK(settle(&growing, 6));
    cluster_sim_destroy(growing.cluster);
}

TEST(add_nodes, forgets_a_removed_node_even_if_a_configuration_lists_it)
{
    struct growing growing = growing_start(7, 4);
    grow(&growing, FOUNDERS, 7);
    CHECK(settle(&growing, 7));
    create_topic(&growing, 7);
    /* Only nodes that have node 4 in their configuration can become the controller. */
    for (int32_t number = 0; number <= FOUNDERS; number++) {
        decommission(&growing, number);
    }
    cluster_sim_run(growing.cluster, 20 * NS_PER_S);
    CHECK(!view_node_is_alive(view_of(&growing, 6), (struct node_id){4}));
    cluster_sim_crash(growing.cluster, 3);
    create_topic(&growing, 1);
    CHECK(settle(&growing, 6));

    /* The id can be used again, and the old node's handshake does not count as the new node. */
    add(&growing, 3);
    cluster_sim_run(growing.cluster, 3 * NS_PER_S);
    CHECK(is_settled(&growing, 6));
    cluster_sim_disk_replace(growing.cluster, 3);
    start(&growing, 3);
    CHECK(settle(&growing, 7));
    cluster_sim_destroy(growing.cluster);
}

TEST(add_nodes, checks_requests_and_does_not_wait_for_a_node_that_never_starts)
{
    struct growing growing = growing_start(5, 5);
    add(&growing, 3);
    add(&growing, 3); /* A retry. */

    CHECK_INT(add_at(&growing, 4, ask_text("other:1")), PYR_ERR_EXISTS);
    CHECK_INT(add_at(&growing, 2, ask_text("node2:9193")), PYR_ERR_EXISTS);
    CHECK_INT(add_at(&growing, 5, ask_text("node2:9193")), PYR_ERR_EXISTS);
    CHECK_INT(add_at(&growing, 5, ask_text("node4:9193")), PYR_ERR_EXISTS);
    CHECK_INT(add_at(&growing, 5, ask_text("other")), PYR_ERR_INVALID);
    CHECK_INT(add_at(&growing, 5, ask_text("")), PYR_ERR_INVALID);
    CHECK_INT(add_at(&growing, 5, (struct bytes){(const uint8_t *)"a:1\0b", 5}), PYR_ERR_INVALID);
    CHECK_INT(add_at(&growing, EPOCH_NODES, ask_text("other:1")), PYR_ERR_INVALID);
    create_topic(&growing, 1);
    grow(&growing, 4, 5);
    CHECK(settle(&growing, 4));
    cluster_sim_run(growing.cluster, 3 * NS_PER_S);
    CHECK_INT(replica_consensus(manager_of(&growing, 4)->log->replica)->set.member_count, 4);

    decommission(&growing, 3);
    cluster_sim_run(growing.cluster, NS_PER_S);
    start(&growing, 3);
    cluster_sim_run(growing.cluster, 3 * NS_PER_S);
    CHECK(!cluster_sim_has_formed(growing.cluster, 3));
    cluster_sim_destroy(growing.cluster);
}

TEST(add_nodes, forgets_a_founder_that_was_decommissioned_and_stopped)
{
    struct growing growing = growing_start(5, 6);
    grow(&growing, FOUNDERS, 4);
    CHECK(settle(&growing, 4));
    create_topic(&growing, 4);
    decommission(&growing, 1);
    cluster_sim_run(growing.cluster, 130 * NS_PER_S);
    CHECK(is_settled(&growing, 4));
    cluster_sim_crash(growing.cluster, 1);
    cluster_sim_run(growing.cluster, 110 * NS_PER_S);
    CHECK(is_settled(&growing, 4));
    CHECK(settle(&growing, 3));

    /* Every configuration lists node 2, even that of the next node. */
    start(&growing, 1);
    grow(&growing, 4, 5);
    cluster_sim_run(growing.cluster, 10 * NS_PER_S);
    cluster_sim_crash(growing.cluster, 1);
    create_topic(&growing, 1);
    CHECK(settle(&growing, 4));
    CHECK_INT(replica_consensus(manager_of(&growing, 4)->log->replica)->set.member_count, 4);
    cluster_sim_destroy(growing.cluster);
}

TEST(add_nodes, controller_ignores_a_removed_founder_in_its_configuration)
{
    struct growing growing = growing_start_from(4, 4, 7);
    decommission(&growing, 3);
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);
    for (int32_t number = 0; number < 4; number++) {
        cluster_sim_crash(growing.cluster, number);
    }
    for (growing.founders = 3; growing.founders <= 4; growing.founders++) {
        for (int32_t number = 0; number < 3; number++) {
            start(&growing, number);
        }
        create_topic(&growing, 1);
        CHECK(settle(&growing, 3));
        for (int32_t number = 0; number < 3; number++) {
            cluster_sim_crash(growing.cluster, number);
        }
    }
    cluster_sim_destroy(growing.cluster);
}

/* `cluster init --update` lists all new hosts at once, before they are added. */
TEST(add_nodes, controller_ignores_a_configured_node_until_it_is_added)
{
    struct growing growing = growing_start(5, 8);
    add(&growing, 3);
    growing.founders = 5;
    for (int32_t number = 0; number < FOUNDERS; number++) {
        cluster_sim_crash(growing.cluster, number);
        start(&growing, number);
    }
    start(&growing, 3);
    create_topic(&growing, 1);
    CHECK(settle(&growing, 4));
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);
    CHECK_INT(replica_consensus(manager_of(&growing, 3)->log->replica)->set.member_count, 4);

    start(&growing, 4);
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);
    CHECK_INT(view_of(&growing, 0)->node_count, 4);
    add(&growing, 4);
    CHECK(settle(&growing, 5));
    add(&growing, 4); /* A late retry. */
    CHECK(is_settled(&growing, 5));
    cluster_sim_destroy(growing.cluster);
}

/* Start a single node whose topic0 has the record "a", in @ret_log. */
static struct growing single_start(uint64_t seed, struct log_id *ret_log)
{
    struct growing growing = growing_start_from(1, 3, seed);
    CHECK(settle(&growing, 1));
    create_topic(&growing, 1);
    CHECK(settle(&growing, 1));
    CHECK(ask_partition(growing.cluster, 0, "topic0", ret_log, &(int32_t){0}));
    CHECK_INT(ask_produce(growing.cluster, 0, ret_log, "a").error, PYR_OK);
    return growing;
}

/* Add two nodes to the single node, and give them replicas of @log. */
static void single_grow(const struct growing *growing, const struct log_id *log)
{
    const struct topic_id topic = cluster_log_topic(log, &(int32_t){0});
    struct wire_message request = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{9}}, .replication_factor = 3, .timeout_ms = 5000}};
    memcpy(request.as.topic_alter.topic.value, topic.value, sizeof topic.value);
    grow(growing, 1, 3);
    CHECK_INT(ask_produce(growing->cluster, 0, log, "b").error, PYR_OK);
    CHECK(settle(growing, 3));
    CHECK_INT(ask_topic_change(growing->cluster, 3, &request), PYR_OK);
    cluster_sim_run(growing->cluster, 10 * NS_PER_S);
}

static void check_values(const struct growing *growing, const struct log_id *log, const char *all)
{
    char values[256];
    cluster_sim_run(growing->cluster, NS_PER_S);
    ask_read(growing->cluster, 1, log, values);
    CHECK_TEXT(values, all);
}

/* Return whether the first node keeps its metadata log twice. */
static bool mirrors_metadata(const struct growing *growing)
{
    return disk_find(cluster_sim_disk(growing->cluster, 0),
                     "/data/__meta-0/00000000000000000000.log.copy", &(uint32_t){0}) == 0;
}

TEST(add_nodes, single_node_grows_and_can_then_be_lost)
{
    static struct readers readers;
    struct log_id log;
    struct growing growing = single_start(9, &log);
    readers_begin(&readers, growing.cluster, 1, "app");
    growing.topic_count++;
    while (readers.commit_count == 0) {
        (void)reader_step(&readers, 0);
    }
    int64_t offset = readers_offset(&readers, 0);
    CHECK(offset >= 0);
    CHECK(mirrors_metadata(&growing));

    single_grow(&growing, &log);
    CHECK(!mirrors_metadata(&growing));
    cluster_sim_crash(growing.cluster, 0);
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);

    CHECK(ask_append(growing.cluster, 3, &log, "c") >= 0);
    check_values(&growing, &log, "abc");
    readers.nodes = 3;
    CHECK_INT(readers_offset(&readers, 0), offset);
    create_topic(&growing, 1);

    /* Whether or not its configuration lists the others, node 1 needs only one of them. */
    cluster_sim_crash(growing.cluster, 2);
    for (growing.founders = 1; growing.founders <= 3; growing.founders += 2) {
        start(&growing, 0);
        create_topic(&growing, 1);
        CHECK(settle(&growing, 3));
        cluster_sim_crash(growing.cluster, 0);
    }
    cluster_sim_destroy(growing.cluster);
}

static void isolate_first(const struct growing *growing, bool is_cut)
{
    cluster_sim_cut(growing->cluster, 0, 1, is_cut);
    cluster_sim_cut(growing->cluster, 0, 2, is_cut);
}

/* FRM-4: neither the disk nor the configuration of node 1 shows that it has peers. */
TEST(add_nodes, former_single_node_does_not_run_a_second_cluster)
{
    struct log_id log;
    struct growing growing = single_start(10, &log);
    struct cluster_sim *cluster = growing.cluster;
    struct sim_disk *backup = sim_disk_crash(cluster_sim_disk(cluster, 0), SIM_CRASH_NONE, 0);
    single_grow(&growing, &log);
    cluster_sim_crash(cluster, 0);

    /* The others connect late: to the backup in time, then too late, and then to an empty disk. */
    for (int32_t round = 0; round < 3; round++) {
        cluster_sim_disk_restore(cluster, 0, backup);
        if (round == 2) {
            cluster_sim_disk_replace(cluster, 0);
        }
        isolate_first(&growing, true);
        start(&growing, 0);
        cluster_sim_run(cluster, (round == 1 ? 10 : 2) * NS_PER_S);
        CHECK(round == 1 || !manager_of(&growing, 0)->log);
        isolate_first(&growing, false);
        cluster_sim_run(cluster, NS_PER_S);
        CHECK(!cluster_sim_is_up(cluster, 0));
    }

    growing.founders = 3;
    start(&growing, 0);
    CHECK(settle(&growing, 3));
    check_values(&growing, &log, "ab");
    sim_disk_destroy(backup);
    cluster_sim_destroy(cluster);
}

/* Node 2 was only deleted from the configuration, so the node list has no record of it. */
TEST(add_nodes, node_that_had_peers_ignores_one_that_is_no_longer_configured)
{
    struct cluster_sim *cluster = growing_start_from(2, 2, 12).cluster;
    cluster_sim_run(cluster, 10 * NS_PER_S);

    cluster_sim_crash(cluster, 0);
    cluster_sim_configure(cluster, 1);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);

    CHECK(cluster_sim_is_up(cluster, 0));
    cluster_sim_destroy(cluster);
}

/* FRM-4 does not apply to a node that is about to be added, or to one that was removed. */
TEST(add_nodes, single_node_ignores_other_nodes_that_it_refuses)
{
    struct log_id log;
    struct growing growing = single_start(11, &log);
    start(&growing, 1);
    cluster_sim_run(growing.cluster, NS_PER_S);
    add(&growing, 1);
    CHECK(settle(&growing, 2));
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);
    decommission(&growing, 1);
    cluster_sim_run(growing.cluster, 10 * NS_PER_S);
    CHECK_INT(view_of(&growing, 0)->node_count, 1);

    cluster_sim_crash(growing.cluster, 0);
    start(&growing, 0);
    cluster_sim_run(growing.cluster, 5 * NS_PER_S);
    CHECK_INT(ask_produce(growing.cluster, 0, &log, "b").error, PYR_OK);
    cluster_sim_destroy(growing.cluster);
}

/* A new controller may have applied only the records from before the cluster grew. */
TEST(add_nodes, controller_that_is_behind_keeps_the_added_voters)
{
    struct log_id log;
    struct growing growing = single_start(12, &log);
    single_grow(&growing, &log);
    int32_t number = view_of(&growing, 0)->controller.value - 1;
    struct metadata_manager *manager = cluster_sim_broker(growing.cluster, number, 0)->manager;
    struct metadata_image *current = manager->meta;
    struct cluster_node first;
    struct controller_result result;
    CHECK(metadata_image_node(current, (struct node_id){1}, &first));
    CHECK_INT(metadata_image_create(manager->broker->io, first.id, 1, &manager->meta, nullptr),
              PYR_OK);
    const struct controller_ctx ctx = {.meta = manager->meta,
                                       .memory = {manager->memory, CLUSTER_DECISION_BYTES_MAX}};
    CHECK_INT(cluster_node_register(&ctx, &first, &result, nullptr), PYR_OK);
    batch_set_offset_and_epoch(result.batch, 0, 1);
    const struct bytes batch = {result.batch.data, result.batch.count};
    CHECK_INT(metadata_image_apply_batches(manager->meta, batch, nullptr), PYR_OK);

    reassignment_update_metadata_log(manager);

    CHECK(!manager->log->reassignment.has_target);
    metadata_image_destroy(manager->meta);
    manager->meta = current;
    cluster_sim_destroy(growing.cluster);
}

static const struct view_topic *topic_of(const struct growing *growing, const char *name)
{
    const struct view_topic *topic = view_topic_by_name(view_of(growing, 0), ask_text(name));
    ASSERT(topic);
    return topic;
}

static void alter_topic0(const struct growing *growing, uint8_t replicas, uint32_t partitions)
{
    struct wire_message request = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.partition_count = partitions,
                                                      .replication_factor = replicas,
                                                      .timeout_ms = 5000}};
    memcpy(request.as.topic_alter.topic.value, topic_of(growing, "topic0")->topic.id.value,
           TOPIC_ID_BYTES);
    CHECK_INT(ask_topic_change(growing->cluster, growing->nodes, &request), PYR_OK);
}

/* Check that topic0 has @count partitions, and that each has a leader and its target replicas. */
static void check_online(const struct growing *growing, int32_t count)
{
    cluster_sim_run(growing->cluster, 10 * NS_PER_S);
    const struct view_topic *topic = topic_of(growing, "topic0");
    CHECK_INT(topic->topic.partition_count, count);
    for (int32_t number = 0; number < count; number++) {
        CHECK(view_leader(&topic->partitions[number]).node.value > 0);
        CHECK(!topic->partitions[number].is_reassigning);
    }
}

TEST(membership, new_partitions_are_online_while_a_minority_is_down)
{
    for (int32_t nodes = 3; nodes <= 5; nodes += 2) {
        struct growing growing = growing_start_from(nodes, nodes, 13);
        CHECK(settle(&growing, (uint32_t)nodes));
        for (int32_t number = nodes / 2 + 1; number < nodes; number++) {
            cluster_sim_crash(growing.cluster, number);
        }
        cluster_sim_run(growing.cluster, 10 * NS_PER_S);
        create_topic(&growing, 10);
        check_online(&growing, 10);
        alter_topic0(&growing, 0, 20);
        check_online(&growing, 20);
        cluster_sim_destroy(growing.cluster);
    }
}

/* Delete a topic with @replicas, remove a node that hosts it, and restore the topic. */
static void restore_after_removal(uint8_t replicas, bool reuses_id, enum pyr_err expected)
{
    struct growing growing = growing_start(4, 14);
    grow(&growing, FOUNDERS, 4);
    CHECK(settle(&growing, 4));
    create_topic(&growing, 8);
    check_online(&growing, 8);
    alter_topic0(&growing, replicas, 0);
    check_online(&growing, 8);
    CHECK_INT(ask_delete_or_restore(growing.cluster, 4, WIRE_TOPIC_DELETE, "topic0", 7), PYR_OK);
    decommission(&growing, 3);
    cluster_sim_run(growing.cluster, 10 * NS_PER_S);
    CHECK_INT(view_of(&growing, 0)->node_count, 3);
    cluster_sim_crash(growing.cluster, 3);
    if (reuses_id) {
        cluster_sim_disk_replace(growing.cluster, 3);
        grow(&growing, FOUNDERS, 4);
        cluster_sim_run(growing.cluster, 10 * NS_PER_S);
    }
    CHECK_INT(ask_delete_or_restore(growing.cluster, 4, WIRE_TOPIC_RESTORE, "topic0", 8), expected);
    if (expected == PYR_OK) { /* Three replicas again, so another node may fail. */
        check_online(&growing, 8);
        cluster_sim_crash(growing.cluster, 1);
        check_online(&growing, 8);
    }
    cluster_sim_destroy(growing.cluster);
}

TEST(membership, deleted_topic_does_not_keep_a_removed_node)
{
    restore_after_removal(3, false, PYR_OK);
    restore_after_removal(3, true, PYR_OK);
    restore_after_removal(1, false, PYR_ERR_CONDITION);
}

TEST(membership, cluster_with_groups_shrinks_to_one_node)
{
    static struct readers readers;
    struct growing growing = growing_start(3, 15);
    create_topic(&growing, 3);
    readers_begin(&readers, growing.cluster, 3, "app");
    while (readers.commit_count == 0) {
        (void)reader_step(&readers, 0);
    }
    int64_t offset = readers_offset(&readers, 0);
    alter_topic0(&growing, 1, 0);
    CHECK(!mirrors_metadata(&growing));
    decommission(&growing, 2);
    decommission(&growing, 1);
    cluster_sim_run(growing.cluster, 30 * NS_PER_S);
    CHECK(mirrors_metadata(&growing));
    for (int32_t number = 0; number < 3; number++) {
        cluster_sim_crash(growing.cluster, number);
    }
    start(&growing, 0);
    check_online(&growing, 3);
    readers.nodes = 1;
    CHECK_INT(readers_offset(&readers, 0), offset);

    cluster_sim_run(growing.cluster, 125 * NS_PER_S);
    CHECK_INT(view_of(&growing, 0)->node_count, 1);
    alter_topic0(&growing, 0, 5);
    check_online(&growing, 5);
    cluster_sim_destroy(growing.cluster);
}
