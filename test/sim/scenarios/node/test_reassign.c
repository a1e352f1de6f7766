/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of partition reassignment on a simulated cluster.
 *
 * Covers metadata/reassignment.c, node/replica/reassignment.c and node/replica/replica_manager.c.
 */
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "node/replica/reassignment.h"
#include "partition/cleanup/trash.h"
#include "sim/cluster/client.h"

enum { REPLICAS = 3, TEXT_BYTES = 512 };

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* The partition's assignment according to the metadata. */
struct assignment {
    struct log_id log;
    int32_t leader;
    int32_t count;
    int32_t nodes[REPLICATION_FACTOR_MAX]; /* 0-based. */
    uint32_t moves;
    bool is_moving;
};

/* Get the partition's assignment from node @number. */
static struct assignment get_assignment(struct cluster_sim *cluster, int32_t number)
{
    struct wire_topic_name names[1] = {{.name = ask_text(ASK_TOPIC)}};
    struct wire_message request = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = names, .topic_count = 1}};
    struct wire_message response;
    CHECK(cluster_sim_request(cluster, number, &request, S, &response));
    CHECK_INT(response.as.metadata_response.topic_count, 1);
    const struct wire_partition *row = response.as.metadata_response.topics[0].partitions;
    struct assignment assignment = {.log = row->log,
                                    .leader = row->leader.value - 1,
                                    .count = (int32_t)row->replica_count,
                                    .moves = row->moves,
                                    .is_moving = row->is_moving};
    for (uint32_t replica = 0; replica < row->replica_count; replica++) {
        assignment.nodes[replica] = row->replicas[replica].node.value - 1;
    }
    return assignment;
}

/* Reassign the partition to @nodes, keeping the replica count. Node @from supplies the current
 * assignment. */
static enum pyr_err move(struct cluster_sim *cluster,
                         int32_t cluster_sim_nodes,
                         const int32_t *nodes,
                         int32_t from)
{
    const struct assignment assignment = get_assignment(cluster, from);
    struct wire_replica_node rows[REPLICAS];
    for (int32_t replica = 0; replica < assignment.count; replica++) {
        rows[replica].node.value = nodes[replica] + 1;
    }
    struct wire_message request = {.kind = WIRE_PARTITION_MOVE,
                                   .as.partition_move = {.log = assignment.log,
                                                         .moves = assignment.moves,
                                                         .nodes = rows,
                                                         .node_count = (uint32_t)assignment.count,
                                                         .timeout_ms = 5000}};
    return ask_topic_change(cluster, cluster_sim_nodes, &request);
}

/* Return whether the running node @number stores any data of the log. */
static bool has_log(struct cluster_sim *cluster, int32_t number, const struct log_id *log)
{
    const struct broker_shard *broker =
        cluster_sim_broker(cluster, number, ASK_SHARD % cluster_sim_shard_count(cluster, number));
    const struct deleted *deleted = shard_deleted_first(broker->shard);
    while (deleted && !log_id_equal(&deleted->id, log)) {
        deleted = deleted->next;
    }
    return deleted || hosted_find(broker, log) ||
           shard_partition_find(broker->shard, ASK_TOPIC "-0");
}

/* Return whether node @number is in the assignment @assignment. */
static bool is_holder(const struct assignment *assignment, int32_t number)
{
    bool is_holder = false;
    for (int32_t replica = 0; replica < assignment->count; replica++) {
        is_holder |= assignment->nodes[replica] == number;
    }
    return is_holder;
}

/* Run until node @number reports the reassignment as complete and the old nodes have removed their
 * replicas. */
static void await_move(struct cluster_sim *cluster, int32_t cluster_sim_nodes, int32_t number)
{
    bool is_over = false;
    for (int32_t wait = 0; !is_over; wait++) {
        CHECK(wait < 600);
        cluster_sim_run(cluster, 200 * MS);
        const struct assignment assignment = get_assignment(cluster, number);
        is_over = !assignment.is_moving;
        for (int32_t node = 0; node < cluster_sim_nodes && is_over; node++) {
            is_over = is_holder(&assignment, node) || !cluster_sim_is_up(cluster, node) ||
                      !has_log(cluster, node, &assignment.log);
        }
    }
}

/* The damaged replica knows only its original peers, which no longer have the log. With the third
 * replica down, there is no leader that could make itself known. */
TEST(cluster_sim, repairs_the_configuration_of_a_moved_partition_without_a_leader)
{
    const int32_t nodes = 2 * REPLICAS - 1;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 31);
    char value[100] = {0};
    memset(value, 'x', sizeof value - 1);
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    const struct assignment first = get_assignment(cluster, 0);
    int32_t targets[REPLICAS] = {first.nodes[0]};
    for (int32_t number = 0, count = 1; number < nodes; number++) {
        if (!is_holder(&first, number)) {
            targets[count++] = number;
        }
    }
    for (int count = 0; count < 50; count++) { /* Enough for a segment file. */
        CHECK(ask_append(cluster, nodes, &first.log, value) >= 0);
    }
    CHECK_INT(move(cluster, nodes, targets, 0), PYR_OK);
    await_move(cluster, nodes, 0);

    cluster_sim_crash(cluster, targets[1]);
    cluster_sim_stop(cluster, targets[0]);
    cluster_sim_run(cluster, 10 * S);
    struct sim_disk *disk = cluster_sim_disk(cluster, targets[0]);
    CHECK(sim_disk_flip(disk, "/data/" ASK_TOPIC "-0/00000000000000000000.log", 2000, 0));
    cluster_sim_start(cluster, targets[0]);
    cluster_sim_run(cluster, 60 * S);

    int32_t leader = get_assignment(cluster, targets[2]).leader;
    CHECK(leader >= 0);
    CHECK_INT(ask_produce(cluster, leader, &first.log, "y").error, PYR_OK);
    cluster_sim_destroy(cluster);
}

/* Each node in turn, including the leader, is removed and later added back. No record is lost, and
 * a removed node keeps no data. */
TEST(cluster_sim, moves_a_partition_around)
{
    const int32_t nodes = 4;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 31);
    char values[TEXT_BYTES];
    char expected[TEXT_BYTES] = {0};
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);

    for (int32_t round = 0; round < 2 * nodes; round++) {
        struct assignment assignment = get_assignment(cluster, 0);
        int32_t free =
            0 + 1 + 2 + 3 - assignment.nodes[0] - assignment.nodes[1] - assignment.nodes[2];
        expected[round] = (char)('a' + round);
        CHECK(ask_append(cluster, nodes, &assignment.log, expected + round) >= 0);
        for (int32_t replica = 0; replica < REPLICAS; replica++) {
            assignment.nodes[replica] =
                assignment.nodes[replica] == round % nodes ? free : assignment.nodes[replica];
        }
        CHECK_INT(move(cluster, nodes, assignment.nodes, 0), PYR_OK);
        await_move(cluster, nodes, 0);
        for (int32_t replica = 0; replica < REPLICAS; replica++) {
            ask_read(cluster, assignment.nodes[replica], &assignment.log, values);
            CHECK_TEXT(values, expected);
        }
    }
    CHECK(get_assignment(cluster, 0).moves >= 2);
    cluster_sim_destroy(cluster);
}

/* Cut or restore the links from node @left to all nodes except @right. */
static void leave_alone_with(struct cluster_sim *cluster,
                             int32_t nodes,
                             int32_t left,
                             int32_t right,
                             bool is_cut)
{
    for (int32_t other = 0; other < nodes; other++) {
        if (other != left && other != right) {
            cluster_sim_cut(cluster, left, other, is_cut);
        }
    }
}

/* Make node @to the controller. */
static void controller_move(struct cluster_sim *cluster, int32_t nodes, int32_t to)
{
    for (int32_t number = 0; number < nodes; number++) {
        const struct metadata_manager *manager = cluster_sim_broker(cluster, number, 0)->manager;
        struct wire_message request = {
            .kind = WIRE_LEADER_MOVE,
            .as.leader_move = {.log = manager->log->id, .node = {to + 1}}};
        struct wire_message response;
        CHECK(cluster_sim_request(cluster, number, &request, S, &response));
    }
    cluster_sim_run(cluster, 3 * S);
    int32_t epoch = 0;
    CHECK(replica_leads(cluster_sim_broker(cluster, to, 0)->manager->log->replica, &epoch));
}

/* All three replicas are replaced, and the new ones cannot reach the old ones. The new replicas are
 * empty, and know only each other. They must not take each other for a read quorum. */
TEST(cluster_sim, serves_no_quorum_read_before_joining)
{
    enum { NODES = 7 };
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 37);
    CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    const struct assignment old = get_assignment(cluster, 0);
    CHECK(ask_append(cluster, NODES, &old.log, "a") >= 0);
    int32_t others[NODES]; /* The controller, and then the new replicas. */
    for (int32_t number = 0, count = 0; number < NODES; number++) {
        others[count] = number;
        count += !is_holder(&old, number);
    }
    controller_move(cluster, NODES, others[0]);
    for (int32_t link = 0; link < REPLICAS * REPLICAS; link++) {
        cluster_sim_cut(cluster, old.nodes[link / REPLICAS], others[1 + link % REPLICAS], true);
    }
    CHECK_INT(move(cluster, NODES, others + 1, others[0]), PYR_OK);
    cluster_sim_run(cluster, 3 * S);

    struct wire_message request = {
        .kind = WIRE_FETCH,
        .shard = ASK_SHARD,
        .as.fetch = {.log = old.log, .level = WIRE_LEVEL_QUORUM, .bytes_max = TEXT_BYTES}};
    struct wire_message response;
    CHECK(has_log(cluster, others[1], &old.log));
    CHECK(cluster_sim_request(cluster, others[1], &request, 20 * S, &response));
    CHECK_INT(response.as.fetch_response.error, PYR_ERR_NOT_LEADER);
    cluster_sim_destroy(cluster);
}

/* MOV-2, NOD-5: node 0 is down while the partition moves from 0 1 2 to 0 3 4 and then to 0 1 3.
 * Node 1's new replica is still empty. If it had its old identity, 0 and 1 could form a quorum and
 * lose acknowledged records. */
TEST(cluster_sim, gives_a_readded_replica_a_new_identity)
{
    const int32_t nodes = 5;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 32);
    char values[TEXT_BYTES];
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(move(cluster, nodes, (int32_t[]){0, 1, 2}, 0), PYR_OK);
    await_move(cluster, nodes, 0);
    const struct log_id log = get_assignment(cluster, 0).log;
    CHECK(ask_append(cluster, nodes, &log, "a") >= 0);
    cluster_sim_run(cluster, 5 * S);
    controller_move(cluster, nodes, 2);

    cluster_sim_crash(cluster, 0);
    CHECK_INT(move(cluster, nodes, (int32_t[]){0, 2, 3}, 2), PYR_OK);
    await_move(cluster, nodes, 2);
    CHECK_INT(move(cluster, nodes, (int32_t[]){0, 4, 3}, 2), PYR_OK);
    await_move(cluster, nodes, 2);
    CHECK(ask_append(cluster, nodes, &log, "b") >= 0);
    leave_alone_with(cluster, nodes, 1, 2, true);
    CHECK_INT(move(cluster, nodes, (int32_t[]){0, 1, 3}, 2), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(has_log(cluster, 1, &log));

    cluster_sim_cut(cluster, 0, 2, true);
    cluster_sim_cut(cluster, 0, 3, true);
    cluster_sim_cut(cluster, 0, 4, true);
    cluster_sim_cut(cluster, 0, 1, false);
    cluster_sim_start(cluster, 0);
    for (int32_t tries = 0; tries < 20; tries++) {
        CHECK(ask_produce(cluster, 0, &log, "lost").error != PYR_OK);
        CHECK(ask_produce(cluster, 1, &log, "lost").error != PYR_OK);
        cluster_sim_run(cluster, S);
    }

    for (int32_t left = 0; left < nodes; left++) {
        leave_alone_with(cluster, nodes, left, left, false);
    }
    await_move(cluster, nodes, 2);
    CHECK(ask_append(cluster, nodes, &log, "c") >= 0);
    cluster_sim_run(cluster, 5 * S);
    ask_read(cluster, 1, &log, values);
    CHECK_TEXT(values, "abc");
    cluster_sim_destroy(cluster);
}

/* Create the topic with @settings. */
static void create(struct cluster_sim *cluster, int32_t nodes, const struct sim_settings *settings)
{
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{9}},
                                                       .name = ask_text(ASK_TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    sim_put_settings(&request, *settings);
    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
}

/* MOV-1: a sole replica is not removed until its replacement has all its data. */
TEST(cluster_sim, moves_a_sole_replica)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 33);
    char values[TEXT_BYTES];
    create(cluster, nodes, &(struct sim_settings){.replication_factor = 1});
    const struct assignment assignment = get_assignment(cluster, 0);
    CHECK_INT(assignment.count, 1);
    CHECK_INT(ask_produce(cluster, assignment.nodes[0], &assignment.log, "a").error, PYR_OK);

    for (int32_t step = 1; step <= 2 * nodes; step++) {
        const int32_t to = (assignment.nodes[0] + step) % nodes;
        CHECK_INT(move(cluster, nodes, &to, 0), PYR_OK);
        await_move(cluster, nodes, 0);
        ask_read(cluster, to, &assignment.log, values);
        CHECK_TEXT(values, "a");
    }
    cluster_sim_destroy(cluster);
}

/* Return the log at node @number. */
static const struct partition *log_at(struct cluster_sim *cluster, int32_t number)
{
    struct broker_shard *broker =
        cluster_sim_broker(cluster, number, ASK_SHARD % cluster_sim_shard_count(cluster, number));
    const struct partition *log = shard_partition_find(broker->shard, ASK_TOPIC "-0");
    CHECK(log);
    return log;
}

/* A new replica of a log whose start offset has advanced begins at that offset. */
TEST(cluster_sim, moves_a_trimmed_log)
{
    const int32_t nodes = 4;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 34);
    create(cluster, nodes, &(struct sim_settings){.retention_ms = 8000});
    struct assignment assignment = get_assignment(cluster, 0);
    for (int32_t step = 0; step < 60; step++) {
        CHECK(ask_append(cluster, nodes, &assignment.log, "x") >= 0);
        cluster_sim_run(cluster, S);
    }
    int32_t to = 0 + 1 + 2 + 3 - assignment.nodes[0] - assignment.nodes[1] - assignment.nodes[2];
    int64_t start = log_at(cluster, assignment.nodes[0])->offset_start;
    CHECK(start > 0);

    assignment.nodes[1] = to;
    CHECK_INT(move(cluster, nodes, assignment.nodes, 0), PYR_OK);
    await_move(cluster, nodes, 0);

    CHECK(log_at(cluster, to)->offset_start >= start);
    CHECK_INT(log_at(cluster, to)->offset_end, log_at(cluster, assignment.nodes[0])->offset_end);
    cluster_sim_destroy(cluster);
}

/* OFC-3: a starting node replays the metadata from the beginning. Records about an earlier
 * assignment must not affect its current replica. */
TEST(cluster_sim, keeps_a_readded_replica_across_restarts)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 35);
    char values[TEXT_BYTES];
    create(cluster, nodes, &(struct sim_settings){.replication_factor = 1});
    const struct assignment assignment = get_assignment(cluster, 0);
    const int32_t host = assignment.nodes[0];
    const int32_t other = (host + 1) % nodes;
    CHECK_INT(ask_produce(cluster, host, &assignment.log, "a").error, PYR_OK);
    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_RESTORE, ASK_TOPIC, 3), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(move(cluster, nodes, &other, 0), PYR_OK);
    await_move(cluster, nodes, 0);
    CHECK_INT(move(cluster, nodes, &host, 0), PYR_OK);
    await_move(cluster, nodes, 0);

    for (int32_t round = 0; round < 2; round++) {
        cluster_sim_crash(cluster, host);
        cluster_sim_start(cluster, host);
        cluster_sim_run(cluster, 20 * S);
        ask_read(cluster, host, &assignment.log, values);
        CHECK_TEXT(values, "a");
        CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC,
                                        (uint8_t)(4 + 2 * round)),
                  PYR_OK);
        CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_RESTORE, ASK_TOPIC,
                                        (uint8_t)(5 + 2 * round)),
                  PYR_OK);
        cluster_sim_run(cluster, 5 * S);
    }
    cluster_sim_destroy(cluster);
}

/* DEL-1: recovery ignores the WAL entries of a log that has a directory in the trash, so a new
 * replica must wait until the half-removed directory of the previous one is gone. */
TEST(cluster_sim, keeps_a_replica_that_follows_a_half_removed_one)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 35);
    char values[TEXT_BYTES];
    create(cluster, nodes, &(struct sim_settings){.replication_factor = 1});
    const struct assignment assignment = get_assignment(cluster, 0);
    const int32_t host = assignment.nodes[0];
    const int32_t other = (host + 1) % nodes;
    const struct sim_fault fault = {.kind = SIM_REMOVE,
                                    .name = "-deleted/partition.metadata",
                                    .times = UINT64_MAX};
    CHECK_INT(ask_produce(cluster, host, &assignment.log, "a").error, PYR_OK);
    cluster_sim_disk_fault(cluster, host, &fault);
    CHECK_INT(move(cluster, nodes, &other, 0), PYR_OK);
    cluster_sim_run(cluster, 10 * S);
    CHECK(has_log(cluster, host, &assignment.log));
    CHECK_INT(move(cluster, nodes, &host, other), PYR_OK);
    cluster_sim_run(cluster, 2 * S);

    cluster_sim_stop(cluster, host);
    cluster_sim_run(cluster, 10 * S);
    cluster_sim_start(cluster, host);
    await_move(cluster, nodes, other);
    uint32_t shard = ASK_SHARD % cluster_sim_shard_count(cluster, host);
    CHECK(!deleted_has(cluster_sim_broker(cluster, host, shard)->shard, &assignment.log));
    CHECK_INT(ask_produce(cluster, host, &assignment.log, "b").error, PYR_OK);
    cluster_sim_crash(cluster, host);
    cluster_sim_start(cluster, host);
    cluster_sim_run(cluster, 10 * S);

    ask_read(cluster, host, &assignment.log, values);
    CHECK_TEXT(values, "ab");
    cluster_sim_destroy(cluster);
}

/* A node runs with an empty disk for a while, as if the wrong one had been mounted. The replica on
 * its own disk, which a reassignment created, must then be usable again. */
TEST(cluster_sim, takes_back_a_moved_replica_with_its_old_disk)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 35);
    char values[TEXT_BYTES];
    create(cluster, nodes, &(struct sim_settings){.replication_factor = 1});
    const struct assignment assignment = get_assignment(cluster, 0);
    const int32_t first = assignment.nodes[0];
    const int32_t host = (first + 1) % nodes;
    CHECK_INT(ask_produce(cluster, first, &assignment.log, "a").error, PYR_OK);
    CHECK_INT(move(cluster, nodes, &host, 0), PYR_OK);
    await_move(cluster, nodes, 0);
    cluster_sim_crash(cluster, host);
    struct sim_disk *own = sim_disk_copy(cluster_sim_disk(cluster, host));
    cluster_sim_disk_replace(cluster, host);
    cluster_sim_start(cluster, host);
    cluster_sim_run(cluster, 20 * S);

    cluster_sim_crash(cluster, host);
    cluster_sim_disk_restore(cluster, host, own);
    cluster_sim_start(cluster, host);
    cluster_sim_run(cluster, 20 * S);

    CHECK_INT(ask_produce(cluster, host, &assignment.log, "b").error, PYR_OK);
    ask_read(cluster, host, &assignment.log, values);
    CHECK_TEXT(values, "ab");
    sim_disk_destroy(own);
    cluster_sim_destroy(cluster);
}

/* FRM-3: the backup shows node 1 as the only voter of every log, so nothing on the disk says that
 * it needs a peer. Records that it acknowledged while it was cut off would be lost. */
TEST(cluster_sim, refuses_writes_on_a_backup_of_a_single_node)
{
    const int32_t nodes = 3;
    const int32_t other = 1;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes, .seed = 5, .link_ns = MS});
    char values[TEXT_BYTES];
    cluster_sim_configure(cluster, 1);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 5 * S);
    create(cluster, 1, &(struct sim_settings){.replication_factor = 1});
    const struct log_id log = get_assignment(cluster, 0).log;
    CHECK_INT(ask_produce(cluster, 0, &log, "a").error, PYR_OK);
    cluster_sim_crash(cluster, 0);
    struct sim_disk *backup = sim_disk_copy(cluster_sim_disk(cluster, 0));
    cluster_sim_configure(cluster, nodes);
    cluster_sim_start_nodes(cluster, nodes);
    cluster_sim_run(cluster, 20 * S);
    CHECK_INT(move(cluster, nodes, &other, 0), PYR_OK);
    await_move(cluster, nodes, 0);

    cluster_sim_crash(cluster, 0);
    cluster_sim_disk_restore(cluster, 0, backup);
    for (int32_t cuts = nodes - 1; cuts >= 0; cuts--) { /* The links heal one by one. */
        cluster_sim_cut(cluster, 0, 1, cuts > 0);
        cluster_sim_cut(cluster, 0, 2, cuts > 1);
        if (!cluster_sim_is_up(cluster, 0)) {
            cluster_sim_start(cluster, 0);
        }
        cluster_sim_run(cluster, 20 * S);
        CHECK(ask_produce(cluster, 0, &log, "x").error != PYR_OK);
    }

    CHECK(cluster_sim_broker(cluster, 0, 0)->node->identity->is_metadata_stale);
    CHECK_INT(ask_produce(cluster, other, &log, "b").error, PYR_OK);
    ask_read(cluster, other, &log, values);
    CHECK_TEXT(values, "ab");
    sim_disk_destroy(backup);
    cluster_sim_destroy(cluster);
}

/* Decommission node @number, or cancel that if @is_back. */
static enum pyr_err leave(struct cluster_sim *cluster, int32_t nodes, int32_t number, bool is_back)
{
    struct wire_message request = {
        .kind = WIRE_NODE_LEAVE,
        .as.node_leave = {.node = {number + 1}, .is_back = is_back, .timeout_ms = 2000}};
    return ask_topic_change(cluster, nodes, &request);
}

/* Return how many logs node @number has, the metadata log included. */
static uint32_t logs_of(struct cluster_sim *cluster, int32_t number)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < cluster_sim_shard_count(cluster, number); index++) {
        const struct shard *shard =
            broker_storage_shard(cluster_sim_broker(cluster, number, index));
        const struct partition *log = shard_partition_first(shard);
        for (; log; log = log->next) {
            count++;
        }
    }
    return count;
}

/* Create a topic with @partitions partitions, and wait for them. */
static void create_wide(struct cluster_sim *cluster, int32_t nodes, uint32_t partitions)
{
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{8}},
                                                       .name = ask_text("wide"),
                                                       .partition_count = partitions,
                                                       .timeout_ms = 5000}};
    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
    cluster_sim_run(cluster, 10 * S);
}

/* DRN-1: a decommissioned node gives up all its partitions, gets no new ones, and stops voting in
 * the metadata log. A node that a topic needs for its replication factor cannot be
 * decommissioned. */
TEST(cluster_sim, decommissions_nodes)
{
    const int32_t nodes = 4;
    const int32_t gone = 1;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 36);
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    create_wide(cluster, nodes, 40);
    const struct assignment assignment = get_assignment(cluster, 0);
    CHECK(ask_append(cluster, nodes, &assignment.log, "a") >= 0);
    CHECK(logs_of(cluster, gone) > 20);

    CHECK_INT(leave(cluster, nodes, gone, false), PYR_OK);
    for (int32_t wait = 0; logs_of(cluster, gone) > 1; wait++) {
        CHECK(wait < 300);
        cluster_sim_run(cluster, S);
    }
    CHECK_INT(leave(cluster, nodes, 2, false), PYR_ERR_CONDITION);
    CHECK_INT(ask_create(cluster, nodes, "later", 2), PYR_OK);
    cluster_sim_run(cluster, 10 * S);
    CHECK_INT(logs_of(cluster, gone), 1);
    const struct metadata_manager *manager = cluster_sim_broker(cluster, gone, 0)->manager;
    CHECK_INT(replica_consensus(manager->log->replica)->number, QUORUM_NO_MEMBER);
    cluster_sim_crash(cluster, gone);
    CHECK(ask_append(cluster, nodes, &assignment.log, "b") >= 0);

    cluster_sim_start(cluster, gone);
    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(leave(cluster, nodes, gone, true), PYR_OK);
    CHECK_INT(leave(cluster, nodes, 2, false), PYR_OK);
    cluster_sim_destroy(cluster);
}

/* The replicas of a node that stays down are reassigned after the configured time. If it returns,
 * it removes its old data. */
TEST(cluster_sim, replaces_a_node_that_stays_down)
{
    const int32_t nodes = 4;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes,
                                                         .seed = 37,
                                                         .link_ns = 200000,
                                                         .replace_after_ns = 60 * S});
    cluster_sim_start_nodes(cluster, nodes);
    cluster_sim_run(cluster, 10 * S);
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    const struct assignment assignment = get_assignment(cluster, 0);
    const int32_t gone = assignment.nodes[0];
    const int32_t left = assignment.nodes[1];
    cluster_sim_crash(cluster, gone);
    cluster_sim_run(cluster, 40 * S);
    CHECK_INT(get_assignment(cluster, left).moves, 0);
    cluster_sim_run(cluster, 40 * S);
    const struct assignment after = get_assignment(cluster, left);
    CHECK_INT(after.moves, 1);
    CHECK(!after.is_moving && !is_holder(&after, gone));
    cluster_sim_start(cluster, gone);
    await_move(cluster, nodes, left);
    cluster_sim_destroy(cluster);
}

TEST(cluster_sim, changes_the_replication_factor)
{
    const int32_t nodes = 5;
    static const uint32_t counts[] = {1, 3, 5, 2, 4, 1, 3};
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 38);
    char expected[TEXT_BYTES] = {0};
    char values[TEXT_BYTES];
    create(cluster, nodes, &(struct sim_settings){.replication_factor = 2});
    const struct log_id log = get_assignment(cluster, 0).log;
    const struct topic_id topic = cluster_log_topic(&log, &(int32_t){0});

    for (size_t step = 0; step < sizeof counts / sizeof *counts; step++) {
        struct wire_message request = {.kind = WIRE_TOPIC_ALTER,
                                       .as.topic_alter = {.request = {{(uint8_t)(step + 20)}},
                                                          .replication_factor = counts[step],
                                                          .timeout_ms = 5000}};
        memcpy(request.as.topic_alter.topic.value, topic.value, sizeof topic.value);
        CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
        await_move(cluster, nodes, 0);
        const struct assignment assignment = get_assignment(cluster, 0);
        CHECK_INT(assignment.count, (int32_t)counts[step]);
        int32_t leader = assignment.nodes[0];
        expected[step] = (char)('a' + step);
        while (ask_produce(cluster, leader, &log, expected + step).error != PYR_OK) {
            leader = (leader + 1) % nodes;
        }
        cluster_sim_run(cluster, 3 * S);
        for (int32_t replica = 0; replica < assignment.count; replica++) {
            ask_read(cluster, assignment.nodes[replica], &log, values);
            CHECK_TEXT(values, expected);
        }
    }
    cluster_sim_destroy(cluster);
}

/* While a node is down, all the peers that it knows may be replaced. The new replicas must be able
 * to catch it up. */
TEST(cluster_sim, catches_up_a_replica_whose_peers_were_replaced)
{
    const int32_t nodes = 5;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 39);
    char values[TEXT_BYTES];
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(move(cluster, nodes, (int32_t[]){0, 1, 2}, 0), PYR_OK);
    await_move(cluster, nodes, 0);
    const struct log_id log = get_assignment(cluster, 0).log;
    CHECK(ask_append(cluster, nodes, &log, "a") >= 0);
    cluster_sim_run(cluster, 5 * S);

    cluster_sim_crash(cluster, 0);
    CHECK_INT(move(cluster, nodes, (int32_t[]){3, 4, 0}, 2), PYR_OK);
    await_move(cluster, nodes, 2);
    CHECK(ask_append(cluster, nodes, &log, "b") >= 0);
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 30 * S);

    ask_read(cluster, 0, &log, values);
    CHECK_TEXT(values, "ab");
    cluster_sim_destroy(cluster);
}

/* A former controller must drop its pending target configuration for the metadata log. Otherwise it
 * would poll it forever, and apply it when it leads again. */
TEST(cluster_sim, former_controller_drops_its_target_config)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 39);
    controller_move(cluster, nodes, 0);
    struct broker_shard *former = cluster_sim_broker(cluster, 1, 0);
    struct replica_config now;
    replica_config(former->manager->log->replica, &now);
    now.config.voters[2].storage.value[0]++;
    reassignment_set_target(former->manager->log, &now.config, 0);
    CHECK_INT(former->reassignments.count, 1);

    cluster_sim_run(cluster, S);

    CHECK_INT(former->reassignments.count, 0);
    cluster_sim_destroy(cluster);
}
