/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that damage on several replicas never changes the outcome of a transaction unnoticed.
 *
 * Covers partition/replica/loss.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"
#include "sim/scenarios/node/shared_loss_fixture.h"
#include "txn/host/coordinator.h"

/* Create the topics that transactions need, and make their partition the log of @scene. */
static void create_txn_topics(struct scene *scene)
{
    CHECK_INT(ask_create(scene->cluster, NODES, txn_client_topic(SIM_TXN_LEFT), 2), PYR_OK);
    CHECK_INT(ask_create(scene->cluster, NODES, TXN_TOPIC, 3), PYR_OK);
    wait_s(scene, 2);
    scene->log = txn_client_log_at(scene->cluster, 0, SIM_TXN_LEFT);
}

/* Send @request until it succeeds, as a Kafka client does. */
static void call_kafka(struct txn_client *client, const struct sim_txn_request *request)
{
    for (int attempt = 0; txn_client_call(client, request) != KAFKA_NONE; attempt++) {
        CHECK(attempt < 5000);
        cluster_sim_run(client->cluster, 10 * NS_PER_MS);
    }
}

/* Write one record with @key in a new transaction of @id, and return the request that aborts it. */
static struct sim_txn_request open_transaction(struct txn_client *client,
                                               const char *id,
                                               uint32_t key)
{
    struct sim_txn_request request = {.api = KAFKA_API_InitProducerId,
                                      .id = id,
                                      .producer = -1,
                                      .epoch = -1,
                                      .is_v2 = true,
                                      .timeout_ms = 600000,
                                      .record_count = 1,
                                      .records = {{.number = 1, .key = key}}};

    call_kafka(client, &request);
    request.producer = client->response.producer;
    request.epoch = client->response.epoch;
    request.api = KAFKA_API_Produce;
    call_kafka(client, &request);
    request.api = KAFKA_API_EndTxn;
    return request;
}

/* Check that a read_committed consumer gets no record of a transaction from @offset on. */
static void expect_no_transaction(struct txn_client *client, int64_t offset)
{
    const struct sim_txn_response *read = &client->response;
    struct sim_txn_request fetch = {.api = KAFKA_API_Fetch, .offset = -1, .bytes_max = MIB};

    for (; offset > fetch.offset; offset = read->offset) {
        fetch.offset = offset;
        call_kafka(client, &fetch);
        for (uint32_t index = 0; index < read->record_count; index++) {
            CHECK_INT(read->records[index].number, 0);
        }
    }
}

/* Every replica lacks its snapshot, the first record, and the only batch of one of two open
 * transactions. Those are aborted @delay_s after the nodes have started. */
static void check_abort_after_rebuild(uint64_t delay_s)
{
    struct sim_txn_request plain = {.api = KAFKA_API_Produce,
                                    .producer = -1,
                                    .epoch = -1,
                                    .sequence = -1,
                                    .record_count = 1};
    struct scene scene;
    scene_start(&scene, NODES);
    struct txn_client client = {.cluster = scene.cluster, .nodes = NODES, .prng = prng_of(1, 0)};
    create_txn_topics(&scene);

    struct sim_txn_request aborts[2];
    int64_t offsets[3];
    for (size_t index = 0; index < COUNT_OF(offsets); index++) {
        if (index > 0) {
            aborts[index - 1] = open_transaction(&client, index == 1 ? "a" : "b", 0);
        } else {
            call_kafka(&client, &plain);
        }
        offsets[index] = replica_on(&scene, await_leader(&scene))->partition->offset_end - 1;
        call_kafka(&client, &plain);
    }
    /* The damage shares an index interval, so whole segments must be copied. It must not be in the
     * last block, of which the checkpoint has a copy. */
    plain.padding_bytes = SIM_TXN_PADDING_MAX;
    call_kafka(&client, &plain);
    wait_s(&scene, 2);
    damage_fixture_checkpoint(&(struct damage_fixture){.cluster = scene.cluster, .nodes = NODES});
    flip_batch(&scene, ALL_NODES, offsets[0]);
    flip_batch(&scene, 1 | 4, offsets[1]);
    flip_batch(&scene, 2 | 4, offsets[2]);
    crash_all(&scene);
    for (int32_t number = 0; number < NODES; number++) {
        delete_files(&scene, number, "-0/" SNAPSHOT_FILE_NAME);
    }

    cluster_sim_start_nodes(scene.cluster, NODES);
    wait_s(&scene, delay_s);
    call_kafka(&client, &aborts[0]);
    call_kafka(&client, &aborts[1]);
    wait_s(&scene, 40);
    accept_losses(&scene); /* The markers wait for that. */
    wait_s(&scene, 10);

    for (int32_t number = 0; number < NODES; number++) {
        make_leader(&scene, number);
        expect_no_transaction(&client, 1);
        CHECK_INT(client.response.stable, client.response.high_watermark);
    }
    txn_client_deinit(&client);
    cluster_sim_destroy(scene.cluster);
}

/* LOS-7 */
TEST(shared_loss, a_transaction_whose_batch_comes_back_from_a_peer_can_be_aborted)
{
    check_abort_after_rebuild(0);
    check_abort_after_rebuild(30);
}

/* Let node @number have the batch of a transaction, but stop it before the abort. Return the raw
 * offset of the marker, which is then in the other nodes' segments. */
static int64_t abort_without_node(struct scene *scene, struct txn_client *client, int32_t number)
{
    const struct sim_txn_request padding = {.api = KAFKA_API_Produce,
                                            .producer = -1,
                                            .epoch = -1,
                                            .sequence = -1,
                                            .record_count = 1,
                                            .records = {{.key = 1}},
                                            .padding_bytes = SIM_TXN_PADDING_MAX};
    const struct sim_txn_request abort = open_transaction(client, "a", 0);

    wait_s(scene, 2);
    stop_node(scene, number);
    call_kafka(client, &abort);
    wait_s(scene, 2);
    int64_t marker_offset = replica_on(scene, await_leader(scene))->state.transactional_end - 1;
    call_kafka(client, &padding);
    wait_s(scene, 2);
    damage_fixture_checkpoint(&(struct damage_fixture){.cluster = scene->cluster, .nodes = NODES});
    return marker_offset;
}

/* Leave node 0 as the only one whose log reaches the marker of an aborted transaction. Damage that
 * marker, and delete the snapshot that knows of it. */
static void damage_only_marker(struct scene *scene, struct txn_client *client)
{
    make_leader(scene, 0);
    flip_batch_and_wal(scene, 0, abort_without_node(scene, client, 1));

    cluster_sim_crash(scene->cluster, 0);
    cluster_sim_crash(scene->cluster, 2);
    cluster_sim_disk_replace(scene->cluster, 2);
    delete_files(scene, 0, "left-0/" SNAPSHOT_FILE_NAME);
    start_all(scene);
    wait_s(scene, 30);
}

/* LOS-3 */
TEST(shared_loss, a_transaction_whose_only_marker_is_lost_is_aborted_on_every_replica)
{
    struct scene scene;
    scene_start(&scene, NODES);
    struct txn_client client = {.cluster = scene.cluster, .nodes = NODES, .prng = prng_of(1, 0)};
    create_txn_topics(&scene);
    damage_only_marker(&scene, &client);

    accept_losses(&scene);

    for (int32_t number = 0; number < NODES; number++) {
        make_leader(&scene, number);
        expect_no_transaction(&client, 0);
        CHECK_INT(client.response.stable, client.response.high_watermark);
    }
    txn_client_deinit(&client);
    cluster_sim_destroy(scene.cluster);
}

/* Produce a large record with @key, which is also its number less two. */
static void produce_key(struct txn_client *client, uint32_t key, bool is_tombstone)
{
    const struct sim_txn_request produce = {
        .api = KAFKA_API_Produce,
        .producer = -1,
        .epoch = -1,
        .sequence = -1,
        .padding_bytes = VALUE_BYTES,
        .record_count = 1,
        .records = {{.number = key + 2, .key = key, .is_tombstone = is_tombstone}}};

    call_kafka(client, &produce);
}

/* Return a bit mask of the numbers of the records that a read_committed consumer gets. */
static uint64_t fetch_numbers(struct txn_client *client)
{
    const struct sim_txn_response *read = &client->response;
    struct sim_txn_request fetch = {.api = KAFKA_API_Fetch, .offset = -1, .bytes_max = MIB};
    uint64_t numbers = 0;

    for (int64_t offset = 0; offset > fetch.offset; offset = read->offset) {
        fetch.offset = offset;
        call_kafka(client, &fetch);
        for (uint32_t index = 0; index < read->record_count; index++) {
            numbers |= read->records[index].is_tombstone ? 0 : RECORD(read->records[index].number);
        }
    }
    return numbers;
}

enum { KEY_DAMAGED = 1, KEY_DELETED, KEY_FILLER, LAGGING_NODE = 2 };

/* Let one node miss an abort and a tombstone, and the others compact. Damage their first record. */
static void damage_compacted_replicas(struct scene *scene, struct txn_client *client)
{
    produce_key(client, KEY_DAMAGED, false);
    int64_t damaged = replica_on(scene, await_leader(scene))->partition->offset_end - 1;
    produce_key(client, KEY_DELETED, false);
    const struct sim_txn_request abort = open_transaction(client, "a", 0);
    wait_s(scene, 2);
    stop_node(scene, LAGGING_NODE);
    call_kafka(client, &abort);
    produce_key(client, KEY_DELETED, true);

    for (int round = 0; round < 4; round++) {
        for (int count = 0; count < SEGMENT_BYTES / VALUE_BYTES; count++) {
            produce_key(client, KEY_FILLER, false);
        }
        wait_s(scene, 10);
        damage_fixture_checkpoint(
            &(struct damage_fixture){.cluster = scene->cluster, .nodes = NODES});
    }
    CHECK(replica_on(scene, 0)->partition->cleaned.end > damaged);
    flip_batch(scene, ALL_NODES & ~(1U << LAGGING_NODE), damaged);
    for (int32_t number = 0; number < LAGGING_NODE; number++) {
        partition_drop_cache(replica_on(scene, number)->partition);
    }
    (void)fetch_record(scene, 0);
}

/* The lagging node has the damaged record, but not all of the segment that would be copied. */
static void check_lagging_copy(bool purges)
{
    const struct sim_settings settings = {.segment_bytes = SEGMENT_BYTES,
                                          .cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                          .dirty_percent = 1,
                                          .tombstone_retention_ms = purges ? 1000 : 0};
    struct scene scene;
    scene_start(&scene, NODES);
    struct txn_client client = {.cluster = scene.cluster, .nodes = NODES, .prng = prng_of(1, 0)};
    struct wire_message create = txn_client_create_request(SIM_TXN_LEFT, settings);
    sim_put_settings(&create, settings); /* That topic is normally not compacted. */
    CHECK_INT(ask_topic_change(scene.cluster, NODES, &create), PYR_OK);
    CHECK_INT(ask_create(scene.cluster, NODES, TXN_TOPIC, 2), PYR_OK);
    wait_s(&scene, 2);
    scene.log = txn_client_log_at(scene.cluster, 0, SIM_TXN_LEFT);
    damage_compacted_replicas(&scene, &client);

    cluster_sim_start(scene.cluster, LAGGING_NODE);
    wait_s(&scene, 60);
    CHECK(replica_on(&scene, await_leader(&scene))->damage >= 0);
    accept_losses(&scene);
    wait_s(&scene, 40);

    for (int32_t number = 0; number < NODES; number++) {
        CHECK_INT(replica_on(&scene, number)->damage, -1);
        make_leader(&scene, number);
        CHECK_INT(fetch_numbers(&client), RECORD(KEY_FILLER + 2));
    }
    txn_client_deinit(&client);
    cluster_sim_destroy(scene.cluster);
}

/* LOS-2, CMP-1 */
TEST(shared_loss, a_lagging_replica_brings_back_no_aborted_record_and_no_deleted_key)
{
    check_lagging_copy(false);
    check_lagging_copy(true);
}

/* Damage the marker at @marker_offset, start the lagging node, and accept the loss. */
static void lose_marker_while_lagging(struct scene *scene, int64_t marker_offset)
{
    wait_s(scene, 2);
    damage_fixture_checkpoint(&(struct damage_fixture){.cluster = scene->cluster, .nodes = NODES});
    for (int32_t number = 0; number < LAGGING_NODE; number++) {
        flip_batch_and_wal(scene, number, marker_offset);
        partition_drop_cache(replica_on(scene, number)->partition);
    }
    cluster_sim_start(scene->cluster, LAGGING_NODE);
    wait_s(scene, 40);
    accept_losses(scene);
    wait_s(scene, 40);
}

/* Return a bit mask of the keys in the leader's table. */
static uint64_t scan_keys(struct scene *scene, struct txn_client *client)
{
    const struct wire_message scan = {
        .kind = WIRE_TABLE_SCAN,
        .as.table_scan.query = {.log = scene->log, .timeout_ms = 5000}};
    const struct wire_message response = ask_leader(scene, scan);
    uint64_t keys = 0;

    CHECK_INT(response.as.table_entries.error, PYR_OK);
    txn_client_take_rows(&client->response, &response.as.table_entries);
    for (uint32_t index = 0; index < client->response.record_count; index++) {
        keys |= RECORD(client->response.records[index].key);
    }
    return keys;
}

/* LOS-2 */
TEST(shared_loss, a_lagging_table_forgets_a_transaction_whose_marker_was_dropped)
{
    const struct sim_settings settings = {.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                          .table = SIM_TABLE_ON};
    struct scene scene;
    scene_start(&scene, NODES);
    struct txn_client client = {.cluster = scene.cluster, .nodes = NODES, .prng = prng_of(1, 0)};
    struct wire_message create = txn_client_create_request(SIM_TXN_LEFT, settings);
    sim_put_settings(&create, settings); /* That topic is normally no table. */
    CHECK_INT(ask_topic_change(scene.cluster, NODES, &create), PYR_OK);
    CHECK_INT(ask_create(scene.cluster, NODES, TXN_TOPIC, 2), PYR_OK);
    wait_s(&scene, 2);
    scene.log = txn_client_log_at(scene.cluster, 0, SIM_TXN_LEFT);
    int64_t marker_offset = abort_without_node(&scene, &client, LAGGING_NODE);
    lose_marker_while_lagging(&scene, marker_offset);

    struct sim_txn_request commit = open_transaction(&client, "a", 2);
    commit.is_commit = true;
    call_kafka(&client, &commit);
    produce_key(&client, 1, true); /* Delete the padding. */
    wait_s(&scene, 2);

    for (int32_t number = 0; number < NODES; number++) {
        make_leader(&scene, number);
        CHECK_INT(scan_keys(&scene, &client), RECORD(2));
    }
    txn_client_deinit(&client);
    cluster_sim_destroy(scene.cluster);
}

/* Add @offset for @log to a new transaction of "a", and return the request that aborts it. */
static struct sim_txn_request send_offset(struct txn_client *client,
                                          enum sim_txn_log log,
                                          int64_t offset)
{
    const struct sim_txn_request abort = open_transaction(client, "a", 0);
    struct sim_txn_request request = abort;

    request.api = KAFKA_API_TxnOffsetCommit;
    request.log = log;
    request.offset = offset;
    call_kafka(client, &request);
    return abort;
}

static void commit_offset(struct txn_client *client, enum sim_txn_log log, int64_t offset)
{
    struct sim_txn_request commit = send_offset(client, log, offset);

    commit.is_commit = true;
    call_kafka(client, &commit);
}

/* LOS-2 */
TEST(shared_loss, a_lagging_coordinator_forgets_an_offset_whose_marker_was_dropped)
{
    enum { PADDING_COMMITS = 40 }; /* The checkpoint has a copy of the last block. */
    const struct sim_txn_request fetch = {.api = KAFKA_API_OffsetFetch, .log = SIM_TXN_LEFT};
    struct scene scene;
    scene_start(&scene, NODES);
    struct txn_client client = {.cluster = scene.cluster, .nodes = NODES, .prng = prng_of(1, 0)};
    CHECK_INT(ask_create(scene.cluster, NODES, txn_client_topic(SIM_TXN_LEFT), 2), PYR_OK);
    CHECK_INT(ask_create(scene.cluster, NODES, txn_client_topic(SIM_TXN_RIGHT), 3), PYR_OK);
    const struct sim_txn_request abort = send_offset(&client, SIM_TXN_LEFT, 7);
    scene.log = txn_client_route(&client, &fetch)->log;
    wait_s(&scene, 2);
    stop_node(&scene, LAGGING_NODE);
    call_kafka(&client, &abort);
    wait_s(&scene, 2);
    int64_t marker_offset = replica_on(&scene, await_leader(&scene))->state.transactional_end - 1;
    for (int64_t offset = 0; offset < PADDING_COMMITS; offset++) {
        commit_offset(&client, SIM_TXN_RIGHT, offset);
    }

    lose_marker_while_lagging(&scene, marker_offset);

    for (int32_t number = 0; number < NODES; number++) {
        make_leader(&scene, number);
        call_kafka(&client, &fetch);
        CHECK_INT(client.response.offset, -1);
    }
    txn_client_deinit(&client);
    cluster_sim_destroy(scene.cluster);
}
