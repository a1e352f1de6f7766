/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of partition reassignment on a simulated cluster.
 *
 * Covers metadata/reassignment.c, node/reassignment.c and node/replica_manager.c.
 */
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "node/reassignment.h"
#include "partition/cleanup/trash.h"
#include "sim/cluster/client.h"

enum { REPLICAS = 3, TEXT_BYTES = 512 };

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* The partition's assignment according to the metadata. */
struct place {
    struct log_id log;
    int32_t leader;
    int32_t count;
    int32_t nodes[REPLICATION_FACTOR_MAX]; /* 0-based. */
    uint32_t moves;
    bool is_moving;
};

/* Get the partition's assignment from node @number. */
static struct place look(struct town *town, int32_t number)
{
    struct wire_topic_name names[1] = {{.name = ask_text(ASK_TOPIC)}};
    struct wire_message question = {.kind = WIRE_METADATA,
                                    .as.metadata = {.topics = names, .topic_count = 1}};
    struct wire_message answer;
    CHECK(town_ask(town, number, &question, S, &answer));
    CHECK_INT(answer.as.metadata_answer.topic_count, 1);
    const struct wire_partition *row = answer.as.metadata_answer.topics[0].partitions;
    struct place place = {.log = row->log,
                          .leader = row->leader.value - 1,
                          .count = (int32_t)row->replica_count,
                          .moves = row->moves,
                          .is_moving = row->is_moving};
    for (uint32_t replica = 0; replica < row->replica_count; replica++) {
        place.nodes[replica] = row->replicas[replica].node.value - 1;
    }
    return place;
}

/* Reassign the partition to @nodes, keeping the replica count. Node @from supplies the current
 * assignment. */
static enum pyr_err move(struct town *town, int32_t town_nodes, const int32_t *nodes, int32_t from)
{
    const struct place place = look(town, from);
    struct wire_replica_node rows[REPLICAS];
    for (int32_t replica = 0; replica < place.count; replica++) {
        rows[replica].node.value = nodes[replica] + 1;
    }
    struct wire_message question = {.kind = WIRE_PARTITION_MOVE,
                                    .as.partition_move = {.log = place.log,
                                                          .moves = place.moves,
                                                          .nodes = rows,
                                                          .node_count = (uint32_t)place.count,
                                                          .timeout_ms = 5000}};
    return ask_topic(town, town_nodes, &question);
}

/* Return whether the running node @number stores any data of the log. */
static bool has_log(struct town *town, int32_t number, const struct log_id *log)
{
    const struct station *station =
        town_station(town, number, ASK_SHARD % town_stations(town, number));
    const struct deleted *deleted = shard_deleted_first(station->shard);
    while (deleted && !log_id_equal(&deleted->id, log)) {
        deleted = deleted->next;
    }
    return deleted || resident_find(station, log) ||
           shard_partition_find(station->shard, ASK_TOPIC "-0");
}

/* Return whether node @number is in the assignment @place. */
static bool is_holder(const struct place *place, int32_t number)
{
    bool is_holder = false;
    for (int32_t replica = 0; replica < place->count; replica++) {
        is_holder |= place->nodes[replica] == number;
    }
    return is_holder;
}

/* Run until node @number reports the reassignment as complete and the old nodes have removed their
 * replicas. */
static void await_move(struct town *town, int32_t town_nodes, int32_t number)
{
    bool is_over = false;
    for (int32_t wait = 0; !is_over; wait++) {
        CHECK(wait < 600);
        town_run(town, 200 * MS);
        const struct place place = look(town, number);
        is_over = !place.is_moving;
        for (int32_t node = 0; node < town_nodes && is_over; node++) {
            is_over = is_holder(&place, node) || !town_is_up(town, node) ||
                      !has_log(town, node, &place.log);
        }
    }
}

/* Each node in turn, including the leader, is removed and later added back. No record is lost, and
 * a removed node keeps no data. */
TEST(town, moves_a_partition_around)
{
    const int32_t nodes = 4;
    struct town *town = town_of(nodes, 31);
    char values[TEXT_BYTES];
    char expected[TEXT_BYTES] = {0};
    CHECK_INT(ask_create(town, nodes, ASK_TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);

    for (int32_t round = 0; round < 2 * nodes; round++) {
        struct place place = look(town, 0);
        int32_t free = 0 + 1 + 2 + 3 - place.nodes[0] - place.nodes[1] - place.nodes[2];
        expected[round] = (char)('a' + round);
        CHECK(ask_append(town, nodes, &place.log, expected + round) >= 0);
        for (int32_t replica = 0; replica < REPLICAS; replica++) {
            place.nodes[replica] =
                place.nodes[replica] == round % nodes ? free : place.nodes[replica];
        }
        CHECK_INT(move(town, nodes, place.nodes, 0), PYR_OK);
        await_move(town, nodes, 0);
        for (int32_t replica = 0; replica < REPLICAS; replica++) {
            ask_read(town, place.nodes[replica], &place.log, values);
            CHECK_TEXT(values, expected);
        }
    }
    CHECK(look(town, 0).moves >= 2);
    town_destroy(town);
}

/* Cut or restore the links from node @left to all nodes except @right. */
static void leave_alone_with(struct town *town,
                             int32_t nodes,
                             int32_t left,
                             int32_t right,
                             bool is_cut)
{
    for (int32_t other = 0; other < nodes; other++) {
        if (other != left && other != right) {
            town_cut(town, left, other, is_cut);
        }
    }
}

/* Make node @to the controller. */
static void controller_move(struct town *town, int32_t nodes, int32_t to)
{
    for (int32_t number = 0; number < nodes; number++) {
        const struct office *office = town_station(town, number, 0)->office;
        struct wire_message question = {
            .kind = WIRE_LEADER_MOVE,
            .as.leader_move = {.log = office->log->id, .node = {to + 1}}};
        struct wire_message answer;
        CHECK(town_ask(town, number, &question, S, &answer));
    }
    town_run(town, 3 * S);
    int32_t epoch = 0;
    CHECK(member_leads(town_station(town, to, 0)->office->log->member, &epoch));
}

/* MOV-2, NOD-5: node 0 is down while the partition moves from 0 1 2 to 0 3 4 and then to 0 1 3.
 * Node 1's new replica is still empty. If it had its old identity, 0 and 1 could form a quorum and
 * lose acknowledged records. */
TEST(town, gives_a_readded_replica_a_new_identity)
{
    const int32_t nodes = 5;
    struct town *town = town_of(nodes, 32);
    char values[TEXT_BYTES];
    CHECK_INT(ask_create(town, nodes, ASK_TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK_INT(move(town, nodes, (int32_t[]){0, 1, 2}, 0), PYR_OK);
    await_move(town, nodes, 0);
    const struct log_id log = look(town, 0).log;
    CHECK(ask_append(town, nodes, &log, "a") >= 0);
    town_run(town, 5 * S);
    controller_move(town, nodes, 2);

    town_crash(town, 0);
    CHECK_INT(move(town, nodes, (int32_t[]){0, 2, 3}, 2), PYR_OK);
    await_move(town, nodes, 2);
    CHECK_INT(move(town, nodes, (int32_t[]){0, 4, 3}, 2), PYR_OK);
    await_move(town, nodes, 2);
    CHECK(ask_append(town, nodes, &log, "b") >= 0);
    leave_alone_with(town, nodes, 1, 2, true);
    CHECK_INT(move(town, nodes, (int32_t[]){0, 1, 3}, 2), PYR_OK);
    town_run(town, 5 * S);
    CHECK(has_log(town, 1, &log));

    town_cut(town, 0, 2, true);
    town_cut(town, 0, 3, true);
    town_cut(town, 0, 4, true);
    town_cut(town, 0, 1, false);
    town_start(town, 0);
    for (int32_t tries = 0; tries < 20; tries++) {
        CHECK(ask_produce(town, 0, &log, "lost").error != PYR_OK);
        CHECK(ask_produce(town, 1, &log, "lost").error != PYR_OK);
        town_run(town, S);
    }

    for (int32_t left = 0; left < nodes; left++) {
        leave_alone_with(town, nodes, left, left, false);
    }
    await_move(town, nodes, 2);
    CHECK(ask_append(town, nodes, &log, "c") >= 0);
    town_run(town, 5 * S);
    ask_read(town, 1, &log, values);
    CHECK_TEXT(values, "abc");
    town_destroy(town);
}

/* Create the topic with @settings. */
static void create(struct town *town, int32_t nodes, const struct wire_settings *settings)
{
    struct wire_message question = {.kind = WIRE_TOPIC_CREATE,
                                    .as.topic_create = {.request = {{9}},
                                                        .name = ask_text(ASK_TOPIC),
                                                        .partition_count = 1,
                                                        .settings = *settings,
                                                        .timeout_ms = 5000}};
    CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);
    town_run(town, 5 * S);
}

/* MOV-1: a sole replica is not removed until its replacement has all its data. */
TEST(town, moves_a_sole_replica)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 33);
    char values[TEXT_BYTES];
    create(town, nodes, &(struct wire_settings){.replication_factor = 1});
    const struct place place = look(town, 0);
    CHECK_INT(place.count, 1);
    CHECK_INT(ask_produce(town, place.nodes[0], &place.log, "a").error, PYR_OK);

    for (int32_t step = 1; step <= 2 * nodes; step++) {
        const int32_t to = (place.nodes[0] + step) % nodes;
        CHECK_INT(move(town, nodes, &to, 0), PYR_OK);
        await_move(town, nodes, 0);
        ask_read(town, to, &place.log, values);
        CHECK_TEXT(values, "a");
    }
    town_destroy(town);
}

/* Return the log at node @number. */
static const struct partition *log_at(struct town *town, int32_t number)
{
    struct station *station = town_station(town, number, ASK_SHARD % town_stations(town, number));
    const struct partition *log = shard_partition_find(station->shard, ASK_TOPIC "-0");
    CHECK(log);
    return log;
}

/* A new replica of a log whose start offset has advanced begins at that offset. */
TEST(town, moves_a_trimmed_log)
{
    const int32_t nodes = 4;
    struct town *town = town_of(nodes, 34);
    create(town, nodes, &(struct wire_settings){.retention_ms = 8000});
    struct place place = look(town, 0);
    for (int32_t step = 0; step < 60; step++) {
        CHECK(ask_append(town, nodes, &place.log, "x") >= 0);
        town_run(town, S);
    }
    int32_t to = 0 + 1 + 2 + 3 - place.nodes[0] - place.nodes[1] - place.nodes[2];
    int64_t start = log_at(town, place.nodes[0])->offset_start;
    CHECK(start > 0);

    place.nodes[1] = to;
    CHECK_INT(move(town, nodes, place.nodes, 0), PYR_OK);
    await_move(town, nodes, 0);

    CHECK(log_at(town, to)->offset_start >= start);
    CHECK_INT(log_at(town, to)->offset_end, log_at(town, place.nodes[0])->offset_end);
    town_destroy(town);
}

/* A starting node replays the metadata from the beginning. Records about an earlier assignment must
 * not affect its current replica. */
TEST(town, keeps_a_readded_replica_across_restarts)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 35);
    char values[TEXT_BYTES];
    create(town, nodes, &(struct wire_settings){.replication_factor = 1});
    const struct place place = look(town, 0);
    const int32_t home = place.nodes[0];
    const int32_t other = (home + 1) % nodes;
    CHECK_INT(ask_produce(town, home, &place.log, "a").error, PYR_OK);
    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_RESTORE, ASK_TOPIC, 3), PYR_OK);
    town_run(town, 5 * S);
    CHECK_INT(move(town, nodes, &other, 0), PYR_OK);
    await_move(town, nodes, 0);
    CHECK_INT(move(town, nodes, &home, 0), PYR_OK);
    await_move(town, nodes, 0);

    for (int32_t round = 0; round < 2; round++) {
        town_crash(town, home);
        town_start(town, home);
        town_run(town, 20 * S);
        ask_read(town, home, &place.log, values);
        CHECK_TEXT(values, "a");
        CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, (uint8_t)(4 + 2 * round)),
                  PYR_OK);
        CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_RESTORE, ASK_TOPIC, (uint8_t)(5 + 2 * round)),
                  PYR_OK);
        town_run(town, 5 * S);
    }
    town_destroy(town);
}

/* Decommission node @number, or cancel that if @is_back. */
static enum pyr_err leave(struct town *town, int32_t nodes, int32_t number, bool is_back)
{
    struct wire_message question = {
        .kind = WIRE_NODE_LEAVE,
        .as.node_leave = {.node = {number + 1}, .is_back = is_back, .timeout_ms = 2000}};
    return ask_topic(town, nodes, &question);
}

/* Return how many logs node @number has, the metadata log included. */
static uint32_t logs_of(struct town *town, int32_t number)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < town_stations(town, number); index++) {
        const struct shard *shard = station_shard(town_station(town, number, index));
        const struct partition *log = shard_partition_first(shard);
        for (; log; log = log->next) {
            count++;
        }
    }
    return count;
}

/* Create a topic with @partitions partitions, and wait for them. */
static void create_wide(struct town *town, int32_t nodes, uint32_t partitions)
{
    struct wire_message question = {.kind = WIRE_TOPIC_CREATE,
                                    .as.topic_create = {.request = {{8}},
                                                        .name = ask_text("wide"),
                                                        .partition_count = partitions,
                                                        .timeout_ms = 5000}};
    CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);
    town_run(town, 10 * S);
}

/* DRN-1: a decommissioned node gives up all its partitions, gets no new ones, and stops voting in
 * the metadata log. A node that a topic needs for its replication factor cannot be
 * decommissioned. */
TEST(town, decommissions_nodes)
{
    const int32_t nodes = 4;
    const int32_t gone = 1;
    struct town *town = town_of(nodes, 36);
    CHECK_INT(ask_create(town, nodes, ASK_TOPIC, 1), PYR_OK);
    create_wide(town, nodes, 40);
    const struct place place = look(town, 0);
    CHECK(ask_append(town, nodes, &place.log, "a") >= 0);
    CHECK(logs_of(town, gone) > 20);

    CHECK_INT(leave(town, nodes, gone, false), PYR_OK);
    for (int32_t wait = 0; logs_of(town, gone) > 1; wait++) {
        CHECK(wait < 300);
        town_run(town, S);
    }
    CHECK_INT(leave(town, nodes, 2, false), PYR_ERR_CONDITION);
    CHECK_INT(ask_create(town, nodes, "later", 2), PYR_OK);
    town_run(town, 10 * S);
    CHECK_INT(logs_of(town, gone), 1);
    const struct office *office = town_station(town, gone, 0)->office;
    CHECK_INT(member_replica(office->log->member)->number, QUORUM_NO_MEMBER);
    town_crash(town, gone);
    CHECK(ask_append(town, nodes, &place.log, "b") >= 0);

    town_start(town, gone);
    town_run(town, 5 * S);
    CHECK_INT(leave(town, nodes, gone, true), PYR_OK);
    CHECK_INT(leave(town, nodes, 2, false), PYR_OK);
    town_destroy(town);
}

/* The replicas of a node that stays down are reassigned after the configured time. If it returns,
 * it removes its old data. */
TEST(town, replaces_a_node_that_stays_down)
{
    const int32_t nodes = 4;
    struct town *town = town_create(&(struct town_options){.nodes = nodes,
                                                           .seed = 37,
                                                           .link_ns = 200000,
                                                           .replace_after_ns = 60 * S});
    for (int32_t number = 0; number < nodes; number++) {
        town_start(town, number);
    }
    town_run(town, 10 * S);
    CHECK_INT(ask_create(town, nodes, ASK_TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    const struct place place = look(town, 0);
    const int32_t gone = place.nodes[0];
    const int32_t left = place.nodes[1];
    town_crash(town, gone);
    town_run(town, 40 * S);
    CHECK_INT(look(town, left).moves, 0);
    town_run(town, 40 * S);
    const struct place after = look(town, left);
    CHECK_INT(after.moves, 1);
    CHECK(!after.is_moving && !is_holder(&after, gone));
    town_start(town, gone);
    await_move(town, nodes, left);
    town_destroy(town);
}

TEST(town, changes_the_replication_factor)
{
    const int32_t nodes = 5;
    static const uint32_t counts[] = {1, 3, 5, 2, 4, 1, 3};
    struct town *town = town_of(nodes, 38);
    char expected[TEXT_BYTES] = {0};
    char values[TEXT_BYTES];
    create(town, nodes, &(struct wire_settings){.replication_factor = 2});
    const struct log_id log = look(town, 0).log;
    const struct topic_id topic = cluster_log_topic(&log, &(int32_t){0});

    for (size_t step = 0; step < sizeof counts / sizeof *counts; step++) {
        struct wire_message question = {
            .kind = WIRE_TOPIC_ALTER,
            .as.topic_alter = {.request = {{(uint8_t)(step + 20)}},
                               .settings = {.replication_factor = counts[step]},
                               .timeout_ms = 5000}};
        memcpy(question.as.topic_alter.topic.value, topic.value, sizeof topic.value);
        CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);
        await_move(town, nodes, 0);
        const struct place place = look(town, 0);
        CHECK_INT(place.count, (int32_t)counts[step]);
        int32_t leader = place.nodes[0];
        expected[step] = (char)('a' + step);
        while (ask_produce(town, leader, &log, expected + step).error != PYR_OK) {
            leader = (leader + 1) % nodes;
        }
        town_run(town, 3 * S);
        for (int32_t replica = 0; replica < place.count; replica++) {
            ask_read(town, place.nodes[replica], &log, values);
            CHECK_TEXT(values, expected);
        }
    }
    town_destroy(town);
}

/* While a node is down, all the peers that it knows may be replaced. The new replicas must be able
 * to catch it up. */
TEST(town, catches_up_a_replica_whose_peers_were_replaced)
{
    const int32_t nodes = 5;
    struct town *town = town_of(nodes, 39);
    char values[TEXT_BYTES];
    CHECK_INT(ask_create(town, nodes, ASK_TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK_INT(move(town, nodes, (int32_t[]){0, 1, 2}, 0), PYR_OK);
    await_move(town, nodes, 0);
    const struct log_id log = look(town, 0).log;
    CHECK(ask_append(town, nodes, &log, "a") >= 0);
    town_run(town, 5 * S);

    town_crash(town, 0);
    CHECK_INT(move(town, nodes, (int32_t[]){3, 4, 0}, 2), PYR_OK);
    await_move(town, nodes, 2);
    CHECK(ask_append(town, nodes, &log, "b") >= 0);
    town_start(town, 0);
    town_run(town, 30 * S);

    ask_read(town, 0, &log, values);
    CHECK_TEXT(values, "ab");
    town_destroy(town);
}

/* A former controller must drop its pending target configuration for the metadata log. Otherwise it
 * would poll it forever, and apply it when it leads again. */
TEST(town, former_controller_drops_its_target_config)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 39);
    controller_move(town, nodes, 0);
    struct station *former = town_station(town, 1, 0);
    struct member_config now;
    member_config(former->office->log->member, &now);
    now.config.voters[2].storage.value[0]++;
    membership_want(former->office->log, &now.config, 0);
    CHECK_INT(former->wishes, 1);

    town_run(town, S);

    CHECK_INT(former->wishes, 0);
    town_destroy(town);
}
