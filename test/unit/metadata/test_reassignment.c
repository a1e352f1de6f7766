/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the controller's side of reassignment and decommissioning. Covers
 * metadata/reassignment.c and metadata/decommission.c; test/sim/cluster/test_reassign.c tests them
 * end to end.
 */
#include "lib/case.h"
#include "metadata/decommission.h"
#include "metadata_case.h"

enum { NODES = 5, REPLICAS = 3 };

/* A cluster whose only partition is on nodes 1, 2 and 3. */
struct stage {
    struct town *town;
    struct log_id log;
};

static struct cluster_partition now(const struct stage *stage)
{
    struct cluster_partition partition = {.number = 0};
    CHECK(cluster_meta_log(stage->town->meta, &stage->log, &partition));
    return partition;
}

/* Reassign the partition to nodes @a, @b and @c, and commit the change if it is accepted. */
static enum pyr_err move(const struct stage *stage, int32_t a, int32_t b, int32_t c)
{
    const struct cluster_desk desk = town_desk(stage->town);
    const struct cluster_move wanted = {.log = stage->log,
                                        .node_count = REPLICAS,
                                        .nodes = {{a}, {b}, {c}}};
    struct cluster_decision decision;
    enum pyr_err err = cluster_partition_move(&desk, &wanted, now(stage).moves, &decision, NULL);
    if (err == PYR_OK) {
        CHECK(town_commit(stage->town, &decision));
        CHECK_INT(cluster_meta_check(stage->town->meta, NULL), PYR_OK);
    }
    return err;
}

/* Report that reassignment @number is complete. */
static void settle(const struct stage *stage, uint32_t number)
{
    const struct cluster_desk desk = town_desk(stage->town);
    const struct cluster_arrival arrival = {stage->log, number};
    struct cluster_decision decision;
    CHECK_INT(cluster_partitions_settle(&desk, &arrival, 1, &decision, NULL), PYR_OK);
    CHECK(town_commit(stage->town, &decision));
}

static struct stage stage_make(void)
{
    struct stage stage = {.town = town_create(1, NODES, 0)};
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(stage.town, "orders", 1, 0, &topic), PYR_OK);
    stage.log = cluster_log_id(&topic.id, 0);
    CHECK_INT(move(&stage, 1, 2, 3), PYR_OK);
    settle(&stage, now(&stage).moves);
    return stage;
}

/* Return the storage id of the replica on node @id. *@ret_is_over is as for
 * cluster_partition_holder. */
static struct storage_id name_of(const struct stage *stage, int32_t id, bool *ret_is_over)
{
    const struct cluster_partition partition = now(stage);
    const struct quorum_member *holder =
        cluster_partition_holder(&partition, (struct node_id){id}, ret_is_over);
    return holder ? holder->storage : (struct storage_id){{0}};
}

/* MOV-1: a removed replica is needed until the latest reassignment is complete. */
TEST(cluster_moves, let_nobody_go_too_early)
{
    const struct stage stage = stage_make();
    bool is_over = true;

    CHECK_INT(move(&stage, 1, 2, 4), PYR_OK);
    uint32_t first = now(&stage).moves;
    struct storage_id name = name_of(&stage, 3, &is_over);
    CHECK(storage_id_is_set(&name) && !is_over);
    CHECK_INT(cluster_meta_load(stage.town->meta, (struct node_id){3}).held, 1);
    CHECK_INT(cluster_meta_counts(stage.town->meta).partitions_moving, 1);
    CHECK_INT(move(&stage, 1, 2, 5), PYR_OK);
    settle(&stage, first);
    (void)name_of(&stage, 3, &is_over);
    CHECK(!is_over);
    (void)name_of(&stage, 4, &is_over);
    CHECK(!is_over);

    settle(&stage, first + 1);
    (void)name_of(&stage, 3, &is_over);
    CHECK(is_over);
    CHECK_INT(cluster_meta_load(stage.town->meta, (struct node_id){3}).held, 0);
    CHECK_INT(cluster_meta_counts(stage.town->meta).partitions_moving, 0);
    town_destroy(stage.town);
}

/* MOV-2: a node that is added back keeps its identity only if it still has its replica. */
TEST(cluster_moves, take_back_nobody_who_has_forgotten)
{
    const struct stage stage = stage_make();
    bool is_over = false;
    const struct storage_id name = name_of(&stage, 3, &is_over);

    CHECK_INT(move(&stage, 1, 2, 4), PYR_OK);
    CHECK_INT(move(&stage, 1, 2, 3), PYR_OK);
    struct storage_id again = name_of(&stage, 3, &is_over);
    CHECK(storage_id_equal(&again, &name));
    settle(&stage, now(&stage).moves);

    CHECK_INT(move(&stage, 1, 2, 4), PYR_OK);
    settle(&stage, now(&stage).moves);
    CHECK_INT(move(&stage, 1, 2, 3), PYR_OK);
    again = name_of(&stage, 3, &is_over);
    CHECK(!storage_id_equal(&again, &name));
    CHECK(storage_id_same_disk(&again, &name));
    town_destroy(stage.town);
}

/* Invalid or unsafe reassignments are rejected; a retry is accepted and changes nothing. */
TEST(cluster_moves, are_refused_with_a_reason)
{
    const struct stage stage = stage_make();
    bool is_silent[EPOCH_NODES] = {false};
    struct cluster_desk desk = town_desk(stage.town);
    struct cluster_move wanted = {.log = stage.log,
                                  .node_count = REPLICAS,
                                  .nodes = {{1}, {2}, {4}}};
    struct cluster_decision decision;
    struct pyr_error error;
    uint32_t moves = now(&stage).moves;
    desk.is_silent = is_silent;

    CHECK_INT(move(&stage, 1, 2, 2), PYR_ERR_INVALID);
    CHECK_INT(move(&stage, 1, 2, 9), PYR_ERR_INVALID);
    CHECK_INT(move(&stage, 1, 2, 0), PYR_ERR_INVALID);
    CHECK_INT(cluster_partition_move(&desk, &wanted, moves + 1, &decision, &error),
              PYR_ERR_CONDITION);
    is_silent[4] = true;
    CHECK_INT(cluster_partition_move(&desk, &wanted, moves, &decision, &error), PYR_ERR_BUSY);
    CHECK_TEXT(error.message, "'orders-0': node 4 is not responding");
    is_silent[4] = false;
    is_silent[2] = is_silent[3] = true;
    CHECK_INT(cluster_partition_move(&desk, &wanted, moves, &decision, &error), PYR_ERR_BUSY);
    CHECK_TEXT(error.message,
               "'orders-0': only 1 of its 3 replicas responded, but a reassignment needs 2");
    is_silent[2] = false;
    CHECK_INT(cluster_partition_move(&desk, &wanted, moves, &decision, &error), PYR_OK);
    CHECK(town_commit(stage.town, &decision));
    CHECK_INT(cluster_partition_move(&desk, &wanted, moves, &decision, &error), PYR_OK);
    CHECK_INT(decision.batch.count, 0);
    wanted.log.value[0]++;
    CHECK_INT(cluster_partition_move(&desk, &wanted, moves, &decision, &error), PYR_ERR_NOT_FOUND);
    town_destroy(stage.town);
}

/* Reordering the same nodes changes the preferred leader without a reassignment. */
TEST(cluster_moves, can_only_change_who_leads)
{
    const struct stage stage = stage_make();
    uint32_t moves = now(&stage).moves;
    CHECK_INT(move(&stage, 3, 2, 1), PYR_OK);
    CHECK_INT(now(&stage).moves, moves);
    CHECK_INT(now(&stage).replicas[0].node.value, 3);
    CHECK_INT(cluster_meta_load(stage.town->meta, (struct node_id){3}).preferred, 1);
    town_destroy(stage.town);
}

/* -- Decommissioning -- */

/* Decommission node @id or, with @is_back, cancel that. */
static enum pyr_err leave(const struct stage *stage,
                          int32_t id,
                          bool is_back,
                          struct pyr_error *reterr)
{
    const struct cluster_desk desk = town_desk(stage->town);
    struct cluster_decision decision;
    enum pyr_err err = cluster_node_leave(&desk, (struct node_id){id}, is_back, &decision, reterr);
    if (err == PYR_OK) {
        CHECK(town_commit(stage->town, &decision));
    }
    return err;
}

/* A node's replicas move to the least loaded nodes until it can be removed. No topic may fall below
 * its replication factor (DRN-1). */
TEST(cluster_drain, empties_nodes_that_leave)
{
    const struct stage stage = stage_make();
    static const bool is_lost[EPOCH_NODES] = {false};
    const struct cluster_meta *meta = stage.town->meta;
    const struct cluster_desk desk = town_desk(stage.town);
    const struct node_id seats[] = {{1}, {2}, {3}, {5}};
    struct cluster_decision decision;
    struct pyr_error error;
    CHECK_INT(leave(&stage, 4, false, &error), PYR_OK);
    CHECK_INT(leave(&stage, 1, false, &error), PYR_OK);
    CHECK_INT(leave(&stage, 2, false, &error), PYR_ERR_CONDITION);
    CHECK_TEXT(error.message, "node 2 cannot be decommissioned: 2 nodes would remain, but topic "
                              "'orders' needs 3 replicas");
    CHECK_INT(leave(&stage, 9, false, &error), PYR_ERR_NOT_FOUND);

    cluster_drain(&desk, is_lost, &decision);
    CHECK(town_commit(stage.town, &decision));
    CHECK_INT(now(&stage).replicas[0].node.value, 5); /* Replaces node 1. */
    cluster_drain(&desk, is_lost, &decision);
    CHECK_INT(decision.batch.count, 0); /* The reassignment is already in progress. */
    settle(&stage, now(&stage).moves);
    CHECK_INT(cluster_meta_load(meta, (struct node_id){1}).held, 0);

    CHECK_INT(cluster_node_forget(&desk, seats, 4, &decision, &error), PYR_OK);
    CHECK(town_commit(stage.town, &decision));
    /* Node 4 is removed; node 1 is still a seed node. */
    CHECK_INT(cluster_meta_counts(meta).nodes, NODES - 1);
    CHECK_INT(leave(&stage, 1, true, &error), PYR_OK);
    CHECK_INT(cluster_nodes_staying(meta), 4);
    town_destroy(stage.town);
}
