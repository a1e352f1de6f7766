/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the loss of disks for each replication factor (N), write quorum (W) and number of lost
 * disks. The expected outcome is quorum_judge_disk_loss(), which test/unit/quorum/test_sizes.c
 * compares with the table in docs/reference/recovery.md.
 *
 * Covers replication/force_reconfigure.c and node/replica/leadership.c.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/cluster/client.h"

enum { NODES_MAX = 5, TEXT_BYTES = 256, TURN_MS = 50, TURNS_MAX = 1200 };

/* A cluster in which each node has a replica of one partition. */
struct scene {
    struct cluster_sim *cluster;
    struct quorum_rules rules;
    struct log_id log;
    struct log_id metadata;
    int32_t order[NODES_MAX]; /* The nodes, beginning with the first leader. */
    char records[TEXT_BYTES]; /* The values that were acknowledged, one character each. */
};

static void wait_s(struct scene *scene, uint64_t seconds)
{
    cluster_sim_run(scene->cluster, seconds * NS_PER_S);
}

static struct hosted_partition *hosted_on(struct scene *scene,
                                          int32_t number,
                                          const struct log_id *log)
{
    if (!cluster_sim_is_up(scene->cluster, number)) {
        return nullptr;
    }
    return hosted_find(cluster_sim_broker(scene->cluster, number, 0), log);
}

static const struct consensus *consensus_on(struct scene *scene, int32_t number)
{
    return &hosted_on(scene, number, &scene->log)->replica->consensus;
}

/* Return the node that leads @log and has committed its epoch, or -1. */
static int32_t find_leader(struct scene *scene, const struct log_id *log)
{
    for (int32_t number = 0; number < scene->rules.voter_count; number++) {
        const struct hosted_partition *hosted = hosted_on(scene, number, log);
        if (hosted && consensus_is_established(&hosted->replica->consensus)) {
            return number;
        }
    }
    return -1;
}

static int32_t await_leader(struct scene *scene)
{
    for (int turn = 0; find_leader(scene, &scene->log) < 0; turn++) {
        CHECK(turn < TURNS_MAX);
        cluster_sim_run(scene->cluster, TURN_MS * NS_PER_MS);
    }
    return find_leader(scene, &scene->log);
}

/* Append the record @mark as soon as possible, and return how many replicas had it by then. */
static int32_t append(struct scene *scene, char mark)
{
    const char value[] = {mark, '\0'};

    for (int turn = 0;; turn++) {
        CHECK(turn < TURNS_MAX);
        const struct wire_produce_response response =
            ask_produce(scene->cluster, await_leader(scene), &scene->log, value);
        if (response.error == PYR_OK) {
            scene->records[strlen(scene->records)] = mark;
            return (int32_t)MAX(response.replicas_durable, response.replicas_in_memory);
        }
        cluster_sim_run(scene->cluster, TURN_MS * NS_PER_MS);
    }
}

static void expect_records(struct scene *scene)
{
    char text[TEXT_BYTES];

    ask_read(scene->cluster, await_leader(scene), &scene->log, text);
    CHECK_TEXT(text, scene->records);
}

/* Return whether each running node is a voter of @log, and has excluded no other. */
static bool has_full_quorums(struct scene *scene, const struct log_id *log)
{
    for (int32_t number = 0; number < scene->rules.voter_count; number++) {
        if (!cluster_sim_is_up(scene->cluster, number)) {
            continue;
        }
        const struct hosted_partition *hosted = hosted_on(scene, number, log);
        const struct consensus *consensus = hosted ? &hosted->replica->consensus : nullptr;
        if (!consensus || consensus->number == QUORUM_NO_MEMBER || consensus->set.half_count > 1 ||
            consensus->role == CONSENSUS_STOPPED || consensus->forced.excluded_count > 0) {
            return false;
        }
    }
    return true;
}

/* Check that the next record is acknowledged with all its copies, that the quorums become whole
 * again, and that no record is missing. */
static void expect_healing(struct scene *scene)
{
    CHECK(append(scene, 'z') >= scene->rules.write_quorum);
    for (int seconds = 0;
         !has_full_quorums(scene, &scene->log) || !has_full_quorums(scene, &scene->metadata);
         seconds++) {
        CHECK(seconds < 60);
        wait_s(scene, 1);
    }
    expect_records(scene);
}

static void scene_start_with(struct scene *scene,
                             struct cluster_sim_options options,
                             int32_t replicas,
                             int32_t write_quorum,
                             uint8_t sync)
{
    int32_t nodes = options.nodes;
    int32_t read_quorum = replicas - write_quorum + 1;
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    sim_put_settings(&create, (struct sim_settings){.replication_factor = (uint32_t)replicas,
                                                    .write_quorum = (uint32_t)write_quorum,
                                                    .read_quorum = (uint32_t)read_quorum,
                                                    .sync = sync});
    *scene = (struct scene){
        .rules = {.voter_count = nodes, .write_quorum = write_quorum, .read_quorum = read_quorum}};
    options.seed = case_seed((uint64_t)write_quorum);
    options.link_ns = 5 * NS_PER_MS;
    options.is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr;
    scene->cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(scene->cluster, nodes);
    wait_s(scene, 5);
    CHECK_INT(ask_topic_change(scene->cluster, nodes, &create), PYR_OK);
    wait_s(scene, 3);
    CHECK(ask_partition(scene->cluster, 0, ASK_TOPIC, &scene->log, &(int32_t){0}));
    for (const struct hosted_partition *one = cluster_sim_broker(scene->cluster, 0, 0)->all; one;
         one = one->all_next) {
        if (one->is_metadata) {
            scene->metadata = one->id;
        }
    }
    (void)append(scene, 'a');
    wait_s(scene, 1);
    for (int32_t index = 0; index < nodes; index++) {
        scene->order[index] = (await_leader(scene) + index) % nodes;
    }
}

static void scene_start(struct scene *scene, int32_t nodes, int32_t write_quorum, uint8_t sync)
{
    scene_start_with(scene, (struct cluster_sim_options){.nodes = nodes}, nodes, write_quorum,
                     sync);
}

/* Append a record that only the first W nodes of `order` have. The others stay cut off from the
 * leader until it restarts. */
static void append_to_write_quorum(struct scene *scene)
{
    for (int32_t index = scene->rules.write_quorum; index < scene->rules.voter_count; index++) {
        cluster_sim_cut(scene->cluster, scene->order[0], scene->order[index], true);
    }
    (void)append(scene, 'b');
}

/* Restart @count nodes of `order`, from @first on, with empty disks. */
static void replace_disks(struct scene *scene, int32_t first, int32_t count)
{
    for (int32_t index = first; index < first + count; index++) {
        cluster_sim_crash(scene->cluster, scene->order[index]);
        cluster_sim_disk_replace(scene->cluster, scene->order[index]);
    }
    for (int32_t index = 1; index < scene->rules.voter_count; index++) {
        cluster_sim_cut(scene->cluster, scene->order[0], scene->order[index], false);
    }
    for (int32_t index = first; index < first + count; index++) {
        cluster_sim_start(scene->cluster, scene->order[index]);
    }
}

/* Do what `pyralog cluster elect` does for @log, without @count nodes of `order` from @first on.
 * Return how many replicas have agreed. */
static int32_t elect(struct scene *scene,
                     const struct log_id *log,
                     int32_t first,
                     int32_t count,
                     bool accepts_loss)
{
    struct wire_replica_node lost[NODES_MAX];
    int32_t agreed = 0;

    for (int32_t index = 0; index < count; index++) {
        lost[index].node.value = scene->order[first + index] + 1;
    }
    for (int32_t index = count; index < scene->rules.voter_count; index++) {
        int32_t number = scene->order[(first + index) % scene->rules.voter_count];
        struct wire_message response;
        struct wire_message request = {.kind = WIRE_FORCE_RECONFIGURE,
                                       .shard = ASK_SHARD,
                                       .as.force_reconfigure = {.log = *log,
                                                                .nodes = lost,
                                                                .node_count = (uint32_t)count,
                                                                .refuses_loss = !accepts_loss}};
        CHECK(cluster_sim_request(scene->cluster, number, &request, NS_PER_S, &response));
        agreed += response.as.log_response.error == PYR_OK;
    }
    return agreed;
}

/* Lose the disks of as many nodes as possible that have the last record. */
static void check_cell(int32_t nodes, int32_t write_quorum, int32_t lost, bool keeps_leader)
{
    struct scene scene;
    scene_start(&scene, nodes, write_quorum, PYR_SYNC_ALWAYS);
    const struct quorum_rules majority = quorum_rules_for((struct quorum_rules){0}, nodes);
    int32_t first = keeps_leader ? 1 : 0;
    append_to_write_quorum(&scene);

    replace_disks(&scene, first, lost);

    if (keeps_leader) {
        wait_s(&scene, 3); /* A write that fails as the leader steps down could still commit. */
    }
    if (quorum_judge_disk_loss(&scene.rules, lost) == QUORUM_DISK_LOSS_MAY_LOSE_RECORDS) {
        wait_s(&scene, 20);
        CHECK_INT(find_leader(&scene, &scene.log), -1);
        CHECK_INT(elect(&scene, &scene.log, first, lost, false), 0);
        CHECK_INT(elect(&scene, &scene.log, first, lost, true), nodes - lost);
        scene.records[1] = '\0';
        scene.rules.write_quorum = 1; /* The operator has accepted fewer copies for a while. */
    }
    if (quorum_judge_disk_loss(&majority, lost) == QUORUM_DISK_LOSS_MAY_LOSE_RECORDS) {
        wait_s(&scene, 20);
        expect_records(&scene);
        CHECK_INT(find_leader(&scene, &scene.metadata), -1);
        CHECK_INT(elect(&scene, &scene.metadata, first, lost, true), nodes - lost);
    }
    expect_healing(&scene);
    cluster_sim_destroy(scene.cluster);
}

static void check_row(int32_t nodes, int32_t write_quorum)
{
    for (int32_t lost = 1; lost < nodes; lost++) {
        check_cell(nodes, write_quorum, lost, false);
        if (lost < write_quorum) {
            check_cell(nodes, write_quorum, lost, true);
        }
    }
}

static void check_table(int32_t nodes)
{
    for (int32_t write_quorum = 1; write_quorum <= nodes; write_quorum++) {
        check_row(nodes, write_quorum);
    }
}

TEST(lost_disks, follow_the_table_for_2_and_3_replicas)
{
    check_table(2);
    check_table(3);
}

SLOW_TEST(lost_disks, follow_the_table_for_4_and_5_replicas)
{
    check_table(4);
    check_table(5);
}

TEST(lost_disks, a_node_that_is_down_is_excluded_only_by_an_operator)
{
    struct scene scene;
    scene_start(&scene, 2, 2, PYR_SYNC_ALWAYS);
    cluster_sim_crash(scene.cluster, scene.order[0]);
    wait_s(&scene, 30);
    CHECK_INT(find_leader(&scene, &scene.log), -1);

    CHECK_INT(elect(&scene, &scene.log, 0, 1, false), 1);

    CHECK_INT(append(&scene, 'b'), 1);
    expect_records(&scene);
    cluster_sim_destroy(scene.cluster);
}

/* Start a cluster of @nodes, crash the first majority of `order`, and force an election. */
static void start_without_majority(struct scene *scene, int32_t nodes)
{
    int32_t majority = nodes / 2 + 1;

    scene_start(scene, nodes, majority, PYR_SYNC_ALWAYS);
    for (int32_t index = 0; index < majority; index++) {
        cluster_sim_crash(scene->cluster, scene->order[index]);
    }
    wait_s(scene, 10);
    CHECK(elect(scene, &scene->log, 0, majority, true) > 0);
    CHECK(elect(scene, &scene->metadata, 0, majority, true) > 0);
    CHECK_INT(append(scene, 'b'), majority - 1);
}

TEST(lost_disks, a_node_that_returns_after_a_forced_election_is_counted_again)
{
    for (int32_t nodes = 3; nodes <= NODES_MAX; nodes += 2) {
        struct scene scene;
        start_without_majority(&scene, nodes);

        cluster_sim_start(scene.cluster, scene.order[1]);
        wait_s(&scene, 20);

        expect_healing(&scene);
        cluster_sim_destroy(scene.cluster);
    }
}

/* Return the survivor of start_without_majority() that follows in a cluster of five. */
static int32_t find_surviving_follower(struct scene *scene)
{
    return await_leader(scene) == scene->order[3] ? scene->order[4] : scene->order[3];
}

/* The restarted leader has forgotten the exclusion, so it makes no membership change. */
TEST(lost_disks, a_follower_counts_all_voters_under_a_leader_that_does)
{
    struct scene scene;
    start_without_majority(&scene, NODES_MAX);
    int32_t leader = await_leader(&scene);
    int32_t follower = find_surviving_follower(&scene);
    cluster_sim_crash(scene.cluster, leader);
    cluster_sim_pause(scene.cluster, follower, true);
    for (int32_t index = 0; index < 3; index++) {
        cluster_sim_start(scene.cluster, scene.order[index]);
    }
    cluster_sim_start(scene.cluster, leader);
    CHECK_INT(await_leader(&scene), leader);

    cluster_sim_pause(scene.cluster, follower, false);
    wait_s(&scene, 5);

    CHECK_INT(consensus_on(&scene, follower)->set.halves[0].voter_count, NODES_MAX);
    expect_healing(&scene);
    cluster_sim_destroy(scene.cluster);
}

/* The joint and the final configuration reach the follower in one message. */
TEST(lost_disks, a_follower_that_misses_the_end_of_an_exclusion_counts_all_voters)
{
    struct scene scene;
    scene_start(&scene, NODES_MAX, 2, PYR_SYNC_ALWAYS);
    cluster_sim_crash(scene.cluster, scene.order[0]);
    cluster_sim_crash(scene.cluster, scene.order[1]);
    wait_s(&scene, 10);
    CHECK_INT(elect(&scene, &scene.log, 0, 2, true), 3);
    (void)append(&scene, 'b');
    int32_t leader = await_leader(&scene);
    int32_t follower = leader == scene.order[2] ? scene.order[3] : scene.order[2];
    cluster_sim_cut(scene.cluster, leader, follower, true);
    cluster_sim_start(scene.cluster, scene.order[0]);
    cluster_sim_start(scene.cluster, scene.order[1]);
    wait_s(&scene, 8);
    CHECK_INT(consensus_on(&scene, leader)->forced.excluded_count, 0);
    CHECK_INT(consensus_on(&scene, follower)->forced.excluded_count, 2);

    cluster_sim_cut(scene.cluster, leader, follower, false);
    wait_s(&scene, 5);

    CHECK_INT(consensus_on(&scene, follower)->set.halves[0].voter_count, NODES_MAX);
    expect_healing(&scene);
    cluster_sim_destroy(scene.cluster);
}

/* Run until the survivor on node @number leads, and has appended @steps configurations. */
static void run_into_healing(struct scene *scene, int32_t number, uint32_t steps)
{
    const struct consensus *consensus = consensus_on(scene, number);
    uint64_t version = consensus->config_version + steps;

    for (int turn = 0; consensus->role != CONSENSUS_LEADER || consensus->config_version < version;
         turn++) {
        CHECK(turn < TURNS_MAX * TURN_MS);
        cluster_sim_run(scene->cluster, NS_PER_MS);
    }
}

enum second_fault { SURVIVOR_CRASHES, NEW_DISK_IS_LOST, OLD_DISK_RETURNS, SECOND_FAULTS };

/* Return whether the fault has struck during the joint configuration. */
static bool check_second_fault(enum second_fault fault, uint32_t steps, uint64_t ms)
{
    struct scene scene;
    scene_start(&scene, 2, 2, PYR_SYNC_ALWAYS);
    int32_t lost = scene.order[0];
    int32_t survivor = scene.order[1];
    cluster_sim_crash(scene.cluster, lost);
    struct sim_disk *old_disk = sim_disk_copy(cluster_sim_disk(scene.cluster, lost));
    cluster_sim_disk_replace(scene.cluster, lost);
    cluster_sim_start(scene.cluster, lost);
    run_into_healing(&scene, survivor, steps);
    cluster_sim_run(scene.cluster, ms * NS_PER_MS);
    bool is_joint = consensus_on(&scene, survivor)->set.half_count > 1;

    int32_t victim = fault == SURVIVOR_CRASHES ? survivor : lost;
    cluster_sim_crash(scene.cluster, victim);
    if (fault == NEW_DISK_IS_LOST) {
        cluster_sim_disk_replace(scene.cluster, victim);
    } else if (fault == OLD_DISK_RETURNS) {
        cluster_sim_disk_restore(scene.cluster, victim, old_disk);
    }
    cluster_sim_start(scene.cluster, victim);
    wait_s(&scene, 5);

    expect_healing(&scene);
    cluster_sim_destroy(scene.cluster);
    sim_disk_destroy(old_disk);
    return is_joint;
}

/* Return how many of the faults came during a joint configuration. */
static int check_each_second_fault(uint32_t steps, uint64_t ms)
{
    int joint_count = 0;

    for (enum second_fault fault = 0; fault < SECOND_FAULTS; fault++) {
        joint_count += check_second_fault(fault, steps, ms);
    }
    return joint_count;
}

SLOW_TEST(lost_disks, heal_after_a_second_fault_at_any_step)
{
    int joint_count = 0;

    /* The configurations add a learner, become joint, and drop the lost disk. */
    for (uint32_t steps = 0; steps <= 3; steps++) {
        for (uint64_t ms = 0; ms <= 30; ms += 3) {
            joint_count += check_each_second_fault(steps, ms);
        }
    }
    CHECK_REACHED(joint_count > 0);
}

/* A survivor that has crashed may have lost what it had acknowledged from memory. */
TEST(lost_disks, unsynced_acknowledgements_heal_only_if_a_survivor_has_not_crashed)
{
    for (int crashes = 0; crashes <= 1; crashes++) {
        struct scene scene;
        scene_start(&scene, 2, 2, PYR_SYNC_BATCH);
        (void)append(&scene, 'b');
        wait_s(&scene, 1);
        (void)append(&scene, 'c');
        replace_disks(&scene, 0, 1);
        if (crashes) {
            cluster_sim_crash(scene.cluster, scene.order[1]);
            cluster_sim_start(scene.cluster, scene.order[1]);
            wait_s(&scene, 30);
            CHECK_INT(find_leader(&scene, &scene.log), -1);
            CHECK_INT(elect(&scene, &scene.log, 0, 1, false), 0);
            CHECK_INT(elect(&scene, &scene.log, 0, 1, true), 1);
            (void)append(&scene, 'd');
        } else {
            expect_healing(&scene);
        }
        cluster_sim_destroy(scene.cluster);
    }
}

/* Run in small steps until @condition holds. */
#define RUN_UNTIL(scene, condition)                   \
    for (int step = 0; !(condition); step++) {        \
        CHECK(step < TURNS_MAX * TURN_MS);            \
        cluster_sim_run((scene)->cluster, NS_PER_MS); \
    }                                                 \
    (void)0

static void transfer(struct scene *scene, int32_t from, int32_t to)
{
    struct hosted_partition *hosted = hosted_on(scene, from, &scene->log);

    replica_transfer_leadership(hosted->replica, &hosted_on(scene, to, &scene->log)->self);
    hosted_wake(hosted);
    cluster_sim_wake(scene->cluster, from);
    RUN_UNTIL(scene, consensus_on(scene, to)->role == CONSENSUS_LEADER);
    cluster_sim_run(scene->cluster, TURN_MS * NS_PER_MS);
}

/* Put the node without a replica at the end of `order`, and return it. */
static int32_t order_joiner_last(struct scene *scene)
{
    int32_t last = scene->rules.voter_count - 1;

    for (int32_t index = 0; index < last; index++) {
        int32_t number = scene->order[index];
        if (!hosted_on(scene, number, &scene->log)) {
            scene->order[index] = scene->order[last];
            scene->order[last] = number;
        }
    }
    return scene->order[last];
}

/* Cut or restore the links between the survivors and the nodes of `order` before them. */
static void cut_survivors(struct scene *scene, int32_t lost_count, bool is_cut)
{
    for (int32_t lost = 0; lost < lost_count; lost++) {
        for (int32_t index = lost_count; index < scene->rules.voter_count - 1; index++) {
            cluster_sim_cut(scene->cluster, scene->order[lost], scene->order[index], is_cut);
        }
    }
}

TEST(lost_disks, a_dead_node_is_removed_after_a_forced_election)
{
    struct scene scene;
    scene_start_with(&scene, (struct cluster_sim_options){.nodes = 4}, 3, 3, PYR_SYNC_ALWAYS);
    int32_t joiner = order_joiner_last(&scene);
    struct wire_message leave = {
        .kind = WIRE_NODE_LEAVE,
        .as.node_leave = {.node = {scene.order[0] + 1}, .timeout_ms = 2000}};
    cluster_sim_crash(scene.cluster, scene.order[0]);
    wait_s(&scene, 10);
    CHECK_INT(ask_topic_change(scene.cluster, 4, &leave), PYR_OK);
    wait_s(&scene, 10);
    CHECK_INT(find_leader(&scene, &scene.log), -1);

    CHECK_INT(elect(&scene, &scene.log, 0, 1, false), 2);
    wait_s(&scene, 20);

    CHECK(hosted_on(&scene, joiner, &scene.log) != nullptr);
    expect_healing(&scene);
    cluster_sim_destroy(scene.cluster);
}

/* Move the last replica to the last node of `order`. Only that node and the first @lost_count get
 * the joint configuration. */
static void move_unseen(struct scene *scene, int32_t lost_count)
{
    int32_t replicas = scene->rules.voter_count - 1;
    int32_t joiner = scene->order[replicas];
    const struct consensus *leader = consensus_on(scene, scene->order[0]);
    struct wire_replica_node nodes[NODES_MAX];
    struct wire_message move = {.kind = WIRE_PARTITION_MOVE,
                                .correlation = CLUSTER_SIM_POSTED,
                                .as.partition_move = {.log = scene->log,
                                                      .nodes = nodes,
                                                      .node_count = (uint32_t)replicas,
                                                      .timeout_ms = 5000}};

    for (int32_t index = 0; index < replicas; index++) {
        int32_t number = index < replicas - 1 ? scene->order[index] : joiner;
        nodes[index] = (struct wire_replica_node){.node = {number + 1}};
    }
    cluster_sim_post(scene->cluster, find_leader(scene, &scene->metadata), &move);
    RUN_UNTIL(scene, leader->set.half_count > 1);
    cut_survivors(scene, lost_count, true);
    for (int32_t index = lost_count; index < replicas; index++) {
        cluster_sim_cut(scene->cluster, scene->order[index], joiner, true);
        CHECK_INT(consensus_on(scene, scene->order[index])->set.half_count, 1);
    }
}

/* Return the survivor that has committed in its own epoch, or -1. */
static int32_t find_healed(struct scene *scene, int32_t lost_count)
{
    for (int32_t index = lost_count; index < scene->rules.voter_count - 1; index++) {
        if (consensus_is_established(consensus_on(scene, scene->order[index]))) {
            return scene->order[index];
        }
    }
    return -1;
}

/* Half of the disks elect a new voter several times, and are lost. The survivors meet it right
 * after their first commit, which only their leader knows of. */
static void check_unknown_leader(int32_t replicas, int32_t write_quorum)
{
    struct scene scene;
    int32_t lost_count = replicas / 2;
    /* The grace period lets the new voter lead until it meets the survivors. */
    const struct cluster_sim_options options = {.nodes = replicas + 1,
                                                .silence_grace_ns = 5 * NS_PER_S};
    scene_start_with(&scene, options, replicas, write_quorum, PYR_SYNC_ALWAYS);
    int32_t joiner = order_joiner_last(&scene);
    move_unseen(&scene, lost_count);
    transfer(&scene, scene.order[0], joiner);
    transfer(&scene, joiner, scene.order[0]);
    transfer(&scene, scene.order[0], joiner);
    replace_disks(&scene, 0, lost_count);
    cut_survivors(&scene, lost_count, false);
    RUN_UNTIL(&scene, find_healed(&scene, lost_count) >= 0);
    int32_t healed = find_healed(&scene, lost_count);
    const struct quorum_position committed = epochs_position(&consensus_on(&scene, healed)->epochs);
    CHECK_INT(consensus_on(&scene, joiner)->role, CONSENSUS_LEADER);

    int32_t met =
        scene.order[lost_count] == healed ? scene.order[replicas - 1] : scene.order[lost_count];
    if (met != healed) {
        cluster_sim_cut(scene.cluster, met, healed, true);
    }
    cluster_sim_cut(scene.cluster, met, joiner, false);
    wait_s(&scene, 2);

    CHECK(epochs_contain(&consensus_on(&scene, met)->epochs, committed));
    if (met != healed) {
        cluster_sim_cut(scene.cluster, met, healed, false);
        cluster_sim_cut(scene.cluster, joiner, healed, false);
    }
    wait_s(&scene, 15);
    CHECK(append(&scene, 'z') >= write_quorum);
    expect_records(&scene);
    cluster_sim_destroy(scene.cluster);
}

TEST(lost_disks, a_survivor_outlasts_a_leader_that_only_the_lost_disk_has_elected)
{
    check_unknown_leader(2, 2);
}

TEST(lost_disks, survivors_fence_a_leader_that_only_lost_disks_have_elected)
{
    check_unknown_leader(4, 3);
}
