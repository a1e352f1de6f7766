/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the controller's side of reassignment and decommissioning. Covers
 * metadata/reassignment.c, metadata/salvage.c and metadata/decommission.c;
 * test/sim/scenarios/node/test_reassign.c tests them end to end.
 */
#include "lib/case.h"
#include "metadata/decommission.h"
#include "metadata/salvage.h"
#include "metadata_case.h"
#include "quorum/epoch.h"

enum { NODES = 5, REPLICAS = 3 };

/* A cluster whose only partition is on nodes 1, 2 and 3. */
struct setup {
    struct fixture *fixture;
    struct log_id log;
};

static struct cluster_partition current_partition(const struct setup *setup)
{
    struct cluster_partition partition = {.number = 0};
    CHECK(metadata_image_partition_by_log(setup->fixture->meta, &setup->log, &partition));
    return partition;
}

/* Reassign the partition to nodes @a, @b and @c, and commit the change if it is accepted. */
static enum pyr_err reassign(const struct setup *setup, int32_t a, int32_t b, int32_t c)
{
    const struct controller_ctx ctx = fixture_controller_ctx(setup->fixture);
    const struct cluster_reassignment wanted = {.log = setup->log,
                                                .node_count = REPLICAS,
                                                .nodes = {{a}, {b}, {c}}};
    struct controller_result result;
    enum pyr_err err = cluster_partition_reassign(
        &ctx, &wanted, current_partition(setup).reassignments, &result, nullptr);
    if (err == PYR_OK) {
        CHECK(fixture_commit(setup->fixture, &result));
        CHECK_INT(metadata_image_check(setup->fixture->meta, nullptr), PYR_OK);
    }
    return err;
}

/* Report that reassignment @number is complete. */
static void complete(const struct setup *setup, uint32_t number)
{
    const struct controller_ctx ctx = fixture_controller_ctx(setup->fixture);
    const struct cluster_reassignment_done arrival = {setup->log, number};
    struct controller_result result;
    CHECK_INT(cluster_complete_reassignments(&ctx, &arrival, 1, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(setup->fixture, &result));
}

static struct setup setup_create(void)
{
    struct setup setup = {.fixture = fixture_create(1, NODES, 0)};
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(setup.fixture, "orders", 1, 0, &topic), PYR_OK);
    setup.log = cluster_log_id(&topic.id, 0);
    CHECK_INT(reassign(&setup, 1, 2, 3), PYR_OK);
    complete(&setup, current_partition(&setup).reassignments);
    return setup;
}

/* Return the storage id of the replica on node @id. *@ret_is_obsolete is as for
 * cluster_partition_replica_on. */
static struct storage_id storage_of(const struct setup *setup, int32_t id, bool *ret_is_obsolete)
{
    const struct cluster_partition partition = current_partition(setup);
    const struct replica_id *holder =
        cluster_partition_replica_on(&partition, (struct node_id){id}, ret_is_obsolete);
    return holder ? holder->storage : (struct storage_id){{0}};
}

/* MOV-1: a removed replica is needed until the latest reassignment is complete. */
TEST(reassignment, keeps_removed_replicas_until_complete)
{
    const struct setup setup = setup_create();
    bool is_obsolete = true;

    CHECK_INT(reassign(&setup, 1, 2, 4), PYR_OK);
    uint32_t first = current_partition(&setup).reassignments;
    struct storage_id name = storage_of(&setup, 3, &is_obsolete);
    CHECK(storage_id_is_set(&name) && !is_obsolete);
    CHECK_INT(metadata_image_node_load(setup.fixture->meta, (struct node_id){3}).hosted, 1);
    CHECK_INT(metadata_image_counts(setup.fixture->meta).partitions_moving, 1);
    CHECK_INT(reassign(&setup, 1, 2, 5), PYR_OK);
    complete(&setup, first);
    (void)storage_of(&setup, 3, &is_obsolete);
    CHECK(!is_obsolete);
    (void)storage_of(&setup, 4, &is_obsolete);
    CHECK(!is_obsolete);

    complete(&setup, first + 1);
    (void)storage_of(&setup, 3, &is_obsolete);
    CHECK(is_obsolete);
    CHECK_INT(metadata_image_node_load(setup.fixture->meta, (struct node_id){3}).hosted, 0);
    CHECK_INT(metadata_image_counts(setup.fixture->meta).partitions_moving, 0);
    fixture_destroy(setup.fixture);
}

/* MOV-2: a node that is added back keeps its identity only if it still has its replica. */
TEST(reassignment, gives_a_returning_node_a_new_identity)
{
    const struct setup setup = setup_create();
    bool is_obsolete = false;
    const struct storage_id name = storage_of(&setup, 3, &is_obsolete);

    CHECK_INT(reassign(&setup, 1, 2, 4), PYR_OK);
    CHECK_INT(reassign(&setup, 1, 2, 3), PYR_OK);
    struct storage_id again = storage_of(&setup, 3, &is_obsolete);
    CHECK(storage_id_equal(&again, &name));
    complete(&setup, current_partition(&setup).reassignments);

    CHECK_INT(reassign(&setup, 1, 2, 4), PYR_OK);
    complete(&setup, current_partition(&setup).reassignments);
    CHECK_INT(reassign(&setup, 1, 2, 3), PYR_OK);
    again = storage_of(&setup, 3, &is_obsolete);
    CHECK(!storage_id_equal(&again, &name));
    CHECK(storage_id_same_disk(&again, &name));
    fixture_destroy(setup.fixture);
}

/* Invalid or unsafe reassignments are rejected; a retry is accepted and changes nothing. */
TEST(reassignment, is_rejected_with_a_reason)
{
    const struct setup setup = setup_create();
    bool is_unresponsive[EPOCH_NODES] = {false};
    struct controller_ctx ctx = fixture_controller_ctx(setup.fixture);
    struct cluster_reassignment wanted = {.log = setup.log,
                                          .node_count = REPLICAS,
                                          .nodes = {{1}, {2}, {4}}};
    struct controller_result result;
    struct pyr_error error;
    uint32_t moves = current_partition(&setup).reassignments;
    ctx.is_unresponsive = is_unresponsive;

    CHECK_INT(reassign(&setup, 1, 2, 2), PYR_ERR_INVALID);
    CHECK_INT(reassign(&setup, 1, 2, 9), PYR_ERR_INVALID);
    CHECK_INT(reassign(&setup, 1, 2, 0), PYR_ERR_INVALID);
    CHECK_INT(cluster_partition_reassign(&ctx, &wanted, moves + 1, &result, &error),
              PYR_ERR_CONDITION);
    is_unresponsive[4] = true;
    CHECK_INT(cluster_partition_reassign(&ctx, &wanted, moves, &result, &error), PYR_ERR_BUSY);
    CHECK_TEXT(error.message, "'orders-0': node 4 is not responding");
    is_unresponsive[4] = false;
    is_unresponsive[2] = is_unresponsive[3] = true;
    CHECK_INT(cluster_partition_reassign(&ctx, &wanted, moves, &result, &error), PYR_ERR_BUSY);
    CHECK_TEXT(error.message,
               "'orders-0': only 1 of its 3 replicas responded, but a reassignment needs 2");
    is_unresponsive[2] = false;
    CHECK_INT(cluster_partition_reassign(&ctx, &wanted, moves, &result, &error), PYR_OK);
    CHECK(fixture_commit(setup.fixture, &result));
    CHECK_INT(cluster_partition_reassign(&ctx, &wanted, moves, &result, &error), PYR_OK);
    CHECK_INT(result.batch.count, 0);
    wanted.log.value[0]++;
    CHECK_INT(cluster_partition_reassign(&ctx, &wanted, moves, &result, &error), PYR_ERR_NOT_FOUND);
    fixture_destroy(setup.fixture);
}

/* Reordering the same nodes changes the preferred leader without a reassignment. */
TEST(reassignment, can_change_only_the_preferred_leader)
{
    const struct setup setup = setup_create();
    uint32_t moves = current_partition(&setup).reassignments;
    CHECK_INT(reassign(&setup, 3, 2, 1), PYR_OK);
    CHECK_INT(current_partition(&setup).reassignments, moves);
    CHECK_INT(current_partition(&setup).replicas[0].node.value, 3);
    CHECK_INT(metadata_image_node_load(setup.fixture->meta, (struct node_id){3}).preferred, 1);
    fixture_destroy(setup.fixture);
}

/* -- Decommissioning -- */

/* Decommission node @id or, with @cancel, cancel that. */
static enum pyr_err decommission(const struct setup *setup,
                                 int32_t id,
                                 bool cancel,
                                 struct pyr_error *reterr)
{
    const struct controller_ctx ctx = fixture_controller_ctx(setup->fixture);
    struct controller_result result;
    enum pyr_err err =
        cluster_node_decommission(&ctx, (struct node_id){id}, cancel, &result, reterr);
    if (err == PYR_OK) {
        CHECK(fixture_commit(setup->fixture, &result));
    }
    return err;
}

/* A node's replicas move to the least loaded nodes until it can be removed. No topic may fall below
 * its replication factor (DRN-1). */
TEST(cluster_drain_nodes, empties_decommissioned_nodes)
{
    const struct setup setup = setup_create();
    static const bool is_lost[EPOCH_NODES] = {false};
    const struct metadata_image *meta = setup.fixture->meta;
    const struct controller_ctx ctx = fixture_controller_ctx(setup.fixture);
    struct controller_result result;
    struct pyr_error error;
    CHECK_INT(decommission(&setup, 4, false, &error), PYR_OK);
    CHECK_INT(decommission(&setup, 1, false, &error), PYR_OK);
    CHECK_INT(decommission(&setup, 2, false, &error), PYR_ERR_CONDITION);
    CHECK_TEXT(error.message, "node 2 cannot be decommissioned: 2 nodes would remain, but topic "
                              "'orders' needs 3 replicas");
    CHECK_INT(decommission(&setup, 9, false, &error), PYR_ERR_NOT_FOUND);

    cluster_drain_nodes(&ctx, is_lost, &result);
    CHECK(fixture_commit(setup.fixture, &result));
    CHECK_INT(current_partition(&setup).replicas[0].node.value, 5); /* Replaces node 1. */
    cluster_drain_nodes(&ctx, is_lost, &result);
    CHECK_INT(result.batch.count, 0); /* The reassignment is already in progress. */
    complete(&setup, current_partition(&setup).reassignments);
    CHECK_INT(metadata_image_node_load(meta, (struct node_id){1}).hosted, 0);

    CHECK_INT(decommission(&setup, 1, true, &error), PYR_OK);
    CHECK_INT(cluster_active_node_count(meta), 4);
    fixture_destroy(setup.fixture);
}

/* -- Salvage -- */

static void raise_feature_level(const struct setup *setup)
{
    const struct controller_ctx ctx = fixture_controller_ctx(setup->fixture);
    struct metadata_record record = {.kind = METADATA_RECORD_CLUSTER};
    struct controller_result result;

    record.as.self = (struct cluster_identity){.id = {{1}},
                                               .name = "test",
                                               .feature_level = FEATURE_LEVEL_SALVAGE};
    CHECK_INT(cluster_write_record(&ctx, &record, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(setup->fixture, &result));
}

/* Send the request of @keeper, which leads in the election @round, and commit the change if it is
 * accepted. */
static enum pyr_err salvage(const struct setup *setup,
                            enum salvage_phase phase,
                            int32_t round,
                            struct replica_id keeper)
{
    const struct controller_ctx ctx = fixture_controller_ctx(setup->fixture);
    const struct cluster_salvage_step step = {.log = setup->log,
                                              .phase = phase,
                                              .epoch = epoch_of(round, keeper.node),
                                              .keeper = keeper.storage,
                                              .moves = current_partition(setup).reassignments};
    struct controller_result result;

    enum pyr_err err = cluster_partition_salvage(&ctx, &step, &result, nullptr);
    if (err == PYR_OK) {
        CHECK(fixture_commit(setup->fixture, &result));
        CHECK_INT(metadata_image_check(setup->fixture->meta, nullptr), PYR_OK);
    }
    return err;
}

/* SLV-1 */
TEST(salvage, replaces_all_replicas_but_the_keeper_and_ends_only_after_it_grows)
{
    const struct setup setup = setup_create();
    const struct cluster_partition before = current_partition(&setup);
    CHECK_INT(salvage(&setup, SALVAGE_SHRINKING, 5, before.replicas[0]), PYR_ERR_VERSION);
    raise_feature_level(&setup);

    CHECK_INT(salvage(&setup, SALVAGE_GROWING, 5, before.replicas[0]), PYR_ERR_CONDITION);
    CHECK_INT(salvage(&setup, SALVAGE_NONE, 5, before.replicas[0]), PYR_ERR_INVALID);
    CHECK_INT(salvage(&setup, SALVAGE_SHRINKING, 5, before.replicas[0]), PYR_OK);

    fixture_compact(setup.fixture);
    const struct cluster_partition after = current_partition(&setup);
    CHECK_INT(after.salvage.phase, SALVAGE_SHRINKING);
    for (int32_t index = 0; index < REPLICAS; index++) {
        CHECK_INT(replica_id_equal(&after.replicas[index], &before.replicas[index]), index == 0);
    }
    complete(&setup, after.reassignments);
    CHECK_INT(current_partition(&setup).salvage.phase, SALVAGE_SHRINKING);

    CHECK_INT(salvage(&setup, SALVAGE_GROWING, 5, before.replicas[0]), PYR_OK);
    complete(&setup, after.reassignments);
    CHECK_INT(current_partition(&setup).salvage.phase, SALVAGE_NONE);
    fixture_destroy(setup.fixture);
}

TEST(salvage, is_taken_over_only_by_a_later_leader_and_only_while_it_shrinks)
{
    const struct setup setup = setup_create();
    const struct cluster_partition before = current_partition(&setup);
    raise_feature_level(&setup);
    CHECK_INT(salvage(&setup, SALVAGE_SHRINKING, 5, before.replicas[0]), PYR_OK);

    CHECK_INT(salvage(&setup, SALVAGE_SHRINKING, 4, before.replicas[1]), PYR_ERR_CONDITION);
    CHECK_INT(salvage(&setup, SALVAGE_SHRINKING, 6, before.replicas[1]), PYR_OK);

    const struct cluster_partition after = current_partition(&setup);
    CHECK(replica_id_equal(&after.replicas[1], &before.replicas[1]));
    CHECK_INT(salvage(&setup, SALVAGE_GROWING, 5, before.replicas[0]), PYR_ERR_CONDITION);
    CHECK_INT(salvage(&setup, SALVAGE_GROWING, 6, before.replicas[1]), PYR_OK);
    CHECK_INT(salvage(&setup, SALVAGE_SHRINKING, 7, before.replicas[2]), PYR_ERR_CONDITION);
    fixture_destroy(setup.fixture);
}
