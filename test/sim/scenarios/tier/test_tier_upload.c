/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests uploads, local deletion and retention of tiered topics. The fixture checks the store and
 * TIR-1 all the time.
 *
 * Covers tier/host/feature.c, tier/host/tier.c, tier/host/round.c, tier/host/object_builder.c,
 * tier/host/retention.c and partition/replica/tier.c.
 */
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/tier.h"
#include "sim/cluster/tier_fixture.h"
#include "sim/cluster/txn_client.h"
#include "tier/host/round.h"

enum { PUTS = 1 << OBJECT_PUT };

static struct tiered *start_with(struct cluster_sim_options options, const char *settings)
{
    struct tiered *fixture = tiered_start(options);
    CHECK_INT(tiered_create(fixture, 1, settings), PYR_OK);
    return fixture;
}

static struct tiered *start(const char *settings)
{
    return start_with((struct cluster_sim_options){.seed = 1}, settings);
}

static void produce(struct tiered *fixture, int count, uint64_t wait_ms)
{
    CHECK_INT(tiered_produce(fixture, count), PYR_OK);
    tiered_run(fixture, wait_ms);
}

static struct hosted_partition *leader_of(struct tiered *fixture)
{
    return tiered_replica(fixture, tiered_leader(fixture));
}

static void restart_all(struct tiered *fixture)
{
    for (int32_t number = 0; number < fixture->nodes; number++) {
        cluster_sim_crash(fixture->cluster, number);
    }
    cluster_sim_start_nodes(fixture->cluster, fixture->nodes);
    tiered_run(fixture, 8000);
}

static void isolate(struct tiered *fixture, int32_t number, bool is_cut)
{
    cluster_sim_cut(fixture->cluster, number, (number + 1) % 3, is_cut);
    cluster_sim_cut(fixture->cluster, number, (number + 2) % 3, is_cut);
}

/* Check that the records from @offset on, and nothing else, reach the healed store. */
static void finish(struct tiered *fixture, int64_t offset)
{
    sim_store_heal(fixture->store);
    tiered_run(fixture, 15000);
    const struct tier_status status = tiered_status(fixture);
    CHECK_TEXT(status.error ? status.error : "", "");
    CHECK_INT(status.start, offset);
    CHECK_INT(status.uploaded_end, fixture->end);
    CHECK_INT(status.backlog_bytes + status.backlog_ns, 0);
    CHECK_INT(tier_shard_of(leader_of(fixture)->broker)->uploads.bytes, 0);
    CHECK(!bucket_find_orphan(&fixture->checker, &fixture->log));
    tiered_check_records(fixture, tiered_leader(fixture), offset);
    tiered_stop(fixture);
}

TEST(tier_upload, sends_full_objects_at_once_and_the_rest_by_age)
{
    struct tiered *fixture = start_with(
        (struct cluster_sim_options){.tier = {.interval_ns = 30 * NS_PER_S, .fanout = 64}},
        TIERED_SETTINGS);
    produce(fixture, 1, 10000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 0);
    produce(fixture, 39, 3000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 2);
    CHECK(tiered_status(fixture).backlog_bytes > 0);
    tiered_run(fixture, 30000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 3);
    tiered_run(fixture, 30000); /* The collector waits for an interval too. */
    CHECK(tiered_status(fixture).local_start > 0);
    assert_in_range(tiered_status(fixture).remote_bytes, 40 * 260, 40 * 300);
    finish(fixture, 0);
}

TEST(tier_upload, leaves_an_idle_partition_with_no_local_records_and_no_work)
{
    struct tiered *fixture = start("remote.storage.enable=true local.retention.ms=2000");
    produce(fixture, 5, 30000);
    CHECK_INT(tiered_status(fixture).local_start, 5);
    uint64_t changes = fixture->store->change_count;
    uint64_t gets = fixture->store->base.requests[OBJECT_GET];
    int64_t end = replica_status(leader_of(fixture)->replica).end;

    tiered_run(fixture, 130000);
    CHECK_INT(fixture->store->change_count, changes);
    CHECK_INT(fixture->store->base.requests[OBJECT_GET], gets);
    CHECK_INT(replica_status(leader_of(fixture)->replica).end, end);
    restart_all(fixture);
    finish(fixture, 0);
}

TEST(tier_upload, deletes_nothing_while_uploads_fail)
{
    for (enum sim_store_effect effect = SIM_STORE_FAILS; effect <= SIM_STORE_HANGS; effect++) {
        struct tiered *fixture = start(TIERED_SETTINGS);
        produce(fixture, 10, 8000);
        fixture->store->fault =
            (struct sim_store_fault){.effect = effect, .verbs = PUTS, .name = "/d/"};
        produce(fixture, 100, 35000);
        const struct tier_status status = tiered_status(fixture);
        CHECK_INT(status.uploaded_end, 10);
        CHECK(status.local_start <= 10);
        CHECK(status.backlog_ns > 34 * NS_PER_S);
        CHECK(status.error && strstr(status.error, "/d/"));
        finish(fixture, 0);
    }
}

TEST(tier_upload, sends_no_objects_while_manifests_fail)
{
    const struct sim_store_fault fault = {.effect = SIM_STORE_FAILS, .verbs = PUTS, .name = "/m/"};
    struct tiered *fixture = start("segment.bytes=4096");
    fixture->store->fault = fault;
    produce(fixture, 20, 0);
    CHECK_INT(tiered_alter(fixture, TIERED_SETTINGS), PYR_OK);
    tiered_run(fixture, 5000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 0);
    sim_store_heal(fixture->store);
    tiered_run(fixture, 10000);

    fixture->store->fault = fault;
    produce(fixture, 20, 2000);
    size_t count = fixture->store->count;
    tiered_run(fixture, 20000);
    CHECK_INT(fixture->store->count, count);
    finish(fixture, 0);
}

TEST(tier_upload, ignores_the_manifest_of_a_deposed_leader)
{
    /* The old leader finishes its round before, and then after, the others elect a new one. */
    for (uint64_t wait_ms = 0; wait_ms <= 8000; wait_ms += 8000) {
        struct tiered *fixture = start(TIERED_SETTINGS);
        produce(fixture, 50, 10000);
        int32_t old = tiered_leader(fixture);
        fixture->store->fault = (struct sim_store_fault){.effect = SIM_STORE_HOLDS,
                                                         .verbs = PUTS,
                                                         .name = "/m/",
                                                         .io = leader_of(fixture)->broker->io};
        produce(fixture, 20, 2000);
        CHECK_INT(fixture->store->waiting_count, 1);
        isolate(fixture, old, true);
        tiered_run(fixture, wait_ms);
        sim_store_heal(fixture->store);
        tiered_run(fixture, 5000);
        CHECK(tiered_leader(fixture) != old);
        CHECK_INT(replica_tier_mark(tiered_replica(fixture, old)->replica)->end, 50);
        isolate(fixture, old, false);
        produce(fixture, 20, 0);
        finish(fixture, 0);
    }
}

static void call(struct tiered *fixture,
                 struct txn_client *client,
                 struct sim_txn_request *request,
                 int16_t api)
{
    request->api = api;
    for (int attempt = 0; attempt == 0 || client->response.error != KAFKA_NONE; attempt++) {
        CHECK(attempt < 200);
        txn_client_send(client, request);
        while (client->is_busy) {
            tiered_run(fixture, 100);
            txn_client_poll(client);
        }
    }
}

TEST(tier_upload, waits_for_the_outcome_of_a_transaction)
{
    static struct txn_client client;
    struct tiered *fixture = start(TIERED_SETTINGS);
    struct sim_txn_request request = {.id = "t",
                                      .producer = -1,
                                      .epoch = -1,
                                      .is_v2 = true,
                                      .timeout_ms = 600000,
                                      .bytes_max = 65536,
                                      .record_count = 1};
    client = (struct txn_client){.cluster = fixture->cluster, .nodes = 3, .prng = prng_of(1, 1)};
    call(fixture, &client, &request, KAFKA_API_InitProducerId);
    request.producer = client.response.producer;
    request.epoch = client.response.epoch;
    call(fixture, &client, &request, KAFKA_API_Produce);
    produce(fixture, 60, 10000);
    CHECK_INT(tiered_status(fixture).uploaded_end, 0); /* TIR-2 */

    /* After the restart, the marker is only in a later segment. */
    fixture->store->fault.effect = SIM_STORE_FAILS;
    call(fixture, &client, &request, KAFKA_API_EndTxn);
    tiered_run(fixture, 40000);
    restart_all(fixture);
    sim_store_heal(fixture->store);
    tiered_run(fixture, 15000);
    CHECK(tiered_status(fixture).local_start > 0);
    for (int attempt = 0; attempt == 0 || client.response.record_count == 0; attempt++) {
        CHECK(attempt < 10);
        call(fixture, &client, &request, KAFKA_API_Fetch);
    }
    CHECK_INT(client.response.records[0].offset, 1);
    tiered_stop(fixture);
    txn_client_deinit(&client);
}

TEST(tier_upload, applies_retention_to_the_store)
{
    struct tiered *fixture = start(TIERED_SETTINGS " retention.bytes=20000 retention.ms=60000");
    produce(fixture, 300, 15000);
    assert_in_range(tiered_status(fixture).remote_bytes, 20000, 25000);
    int64_t first = tiered_status(fixture).start;
    tiered_check_records(fixture, 0, first);
    CHECK_INT(tiered_fetch(fixture, 0, first - 1).as.fetch_response.error, PYR_ERR_OUT_OF_RANGE);
    restart_all(fixture);
    tiered_run(fixture, 30000);
    CHECK_INT(tiered_status(fixture).start, first);
    tiered_run(fixture, 25000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 0);
    produce(fixture, 20, 0);
    finish(fixture, 300);
}

TEST(tier_upload, trims_while_the_store_is_down)
{
    struct tiered *fixture = start(TIERED_SETTINGS);
    produce(fixture, 100, 10000);
    fixture->store->fault.effect = SIM_STORE_HANGS;
    produce(fixture, 100, 0);
    CHECK_INT(tiered_trim(fixture, 201), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(tiered_trim(fixture, 33), PYR_OK);
    CHECK_INT(tiered_status(fixture).start, 33);
    CHECK_INT(tiered_trim(fixture, 177), PYR_OK);
    tiered_run(fixture, 3000);
    CHECK_INT(tiered_status(fixture).local_start, 177);
    finish(fixture, 177);
}

TEST(tier_upload, keeps_a_trim_that_is_uncommitted_when_a_round_ends)
{
    struct tiered *fixture = start(TIERED_SETTINGS);
    produce(fixture, 50, 10000);
    fixture->store->fault =
        (struct sim_store_fault){.effect = SIM_STORE_HOLDS, .verbs = PUTS, .name = "/m/"};
    produce(fixture, 5, 2000);
    CHECK_INT(fixture->store->waiting_count, 1);

    int32_t leader = tiered_leader(fixture);
    struct replica *replica = leader_of(fixture)->replica;
    isolate(fixture, leader, true);
    cluster_sim_wake(fixture->cluster, leader);
    CHECK_INT(
        replica_trim(replica, (struct record_offset){20}, &(struct replica_proposal){0}, nullptr),
        PYR_OK);
    int64_t end = replica_status(replica).end;
    sim_store_heal(fixture->store);
    tiered_run(fixture, 100);
    CHECK_INT(replica_status(replica).end, end);
    isolate(fixture, leader, false);
    finish(fixture, 20);
}

TEST(tier_upload, can_be_turned_on_paused_and_turned_off)
{
    struct tiered *fixture = start("segment.bytes=4096 remote.log.delete.on.disable=true");
    produce(fixture, 100, 0);
    CHECK_INT(tiered_trim(fixture, 7), PYR_OK);
    CHECK_INT(tiered_alter(fixture, TIERED_SETTINGS), PYR_OK);
    tiered_run(fixture, 15000);
    tiered_check_records(fixture, 0, 7);
    CHECK_INT(tiered_alter(fixture, "remote.log.copy.disable=true"), PYR_OK);
    produce(fixture, 50, 15000);
    const struct tier_status status = tiered_status(fixture);
    CHECK_INT(status.uploaded_end, 100);
    CHECK(status.local_start > 7);

    CHECK_INT(tiered_alter(fixture, "remote.storage.enable=false"), PYR_OK);
    tiered_run(fixture, 5000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 0);
    CHECK_INT(tiered_alter(fixture, TIERED_SETTINGS " remote.log.copy.disable=false"), PYR_OK);
    finish(fixture, status.local_start);
}

TEST(tier_upload, copies_a_log_that_was_once_compacted)
{
    struct tiered *fixture = start("segment.bytes=4096 cleanup.policy=compact");
    produce(fixture, 100, 40000);
    restart_all(fixture);
    int64_t first = batch_header_of(tiered_fetch(fixture, 0, 0).payload).base_offset;
    CHECK(first > 0);
    CHECK_INT(tiered_alter(fixture, TIERED_SETTINGS " cleanup.policy=delete"), PYR_OK);
    produce(fixture, 50, 15000);
    CHECK(tiered_status(fixture).local_start > 100);
    CHECK(tiered_fetch(fixture, 0, 0).as.fetch_response.offset_next > 0);
    tiered_check_records(fixture, 0, 99);
    tiered_stop(fixture);
}

TEST(tier_upload, gives_a_new_replica_only_the_local_part)
{
    struct tiered *fixture = start(TIERED_SETTINGS);
    produce(fixture, 300, 15000);
    int32_t fresh = (tiered_leader(fixture) + 1) % 3;
    cluster_sim_crash(fixture->cluster, fresh);
    cluster_sim_disk_replace(fixture->cluster, fresh);
    cluster_sim_start(fixture->cluster, fresh);
    tiered_run(fixture, 30000);

    const struct hosted_partition *hosted = tiered_replica(fixture, fresh);
    ASSERT(hosted);
    CHECK(hosted->partition->appends_bytes < 12 * KIB);
    replica_transfer_leadership(leader_of(fixture)->replica, &hosted->self);
    tiered_run(fixture, 1000);
    CHECK_INT(tiered_leader(fixture), fresh);
    tiered_check_records(fixture, fresh, 0);
    produce(fixture, 20, 0);
    finish(fixture, 0);
}

/* The slow disks delay the record of the new disk, so the node first sees that of its old one. */
TEST(tier_upload, resumes_after_a_follower_got_a_new_disk)
{
    struct tiered *fixture = start(TIERED_SETTINGS);
    int32_t follower = (tiered_leader(fixture) + 1) % 3;
    produce(fixture, 20, 5000);

    cluster_sim_crash(fixture->cluster, follower);
    cluster_sim_disk_replace(fixture->cluster, follower);
    tiered_run(fixture, 5000);
    for (int32_t step = 1; step < 3; step++) {
        cluster_sim_slow_disk(fixture->cluster, (follower + step) % 3, 200 * NS_PER_MS);
    }
    cluster_sim_start(fixture->cluster, follower);
    tiered_run(fixture, 30000);
    produce(fixture, 5, 0);
    finish(fixture, 0);
}

TEST(tier_upload, frees_full_disks_when_the_store_returns)
{
    const struct cluster_sim_options options = {
        .disk_bytes = 16 * MIB,
        .tier = {.object_bytes = 512 * KIB, .interval_ns = 5 * NS_PER_S}};
    struct tiered *fixture = start_with(options, "remote.storage.enable=true");
    fixture->value_bytes = 48 * KIB;
    for (int32_t number = 0; number < 3; number++) {
        cluster_sim_fill_disk(fixture->cluster, number, 7 * MIB / BLOCK_BYTES);
    }
    tiered_run(fixture, 5000);
    fixture->store->fault.effect = SIM_STORE_FAILS;
    CHECK_INT(tiered_produce(fixture, 200), PYR_ERR_DISK_FULL);
    tiered_run(fixture, 10000);
    CHECK_INT(tiered_status(fixture).local_start, 0);
    sim_store_heal(fixture->store);
    tiered_run(fixture, 20000);
    for (int second = 0; second < 30; second++) {
        produce(fixture, 5, 1000);
    }
    finish(fixture, 0);
}

TEST(tier_upload, evicts_before_the_disk_of_a_follower_is_low)
{
    const struct cluster_sim_options options = {
        .disk_bytes = 16 * MIB,
        .tier = {.object_bytes = 512 * KIB, .interval_ns = 300 * NS_PER_S}};
    struct tiered *fixture = start_with(options, "remote.storage.enable=true");
    int32_t follower = (tiered_leader(fixture) + 1) % 3;
    fixture->value_bytes = 48 * KIB;
    cluster_sim_fill_disk(fixture->cluster, follower, 10 * MIB / BLOCK_BYTES);
    for (int step = 0; step < 160; step++) {
        produce(fixture, 1, 100);
        CHECK_INT(disk_space_find_low_node(leader_of(fixture)->broker).value, 0);
        CHECK(!disk_monitor_outlook(cluster_sim_broker(fixture->cluster, follower, 0))
                   .is_running_out);
        CHECK(step > 20 || tiered_status(fixture).local_start == 0);
    }
    CHECK(tiered_status(fixture).local_start > 0);
    tiered_stop(fixture);
}

/* Roll a log back to @kept records, from a history that went on for @elections more epochs. */
static void check_rollback(int kept, int elections)
{
    struct tiered *fixture = start_with((struct cluster_sim_options){.nodes = 1}, TIERED_SETTINGS);
    produce(fixture, kept, 15000);
    struct sim_disk *image =
        sim_disk_crash(cluster_sim_disk(fixture->cluster, 0), SIM_CRASH_NONE, 0);
    for (int count = 0; count < elections; count++) {
        restart_all(fixture);
    }
    produce(fixture, 200, 10000);
    cluster_sim_crash(fixture->cluster, 0);
    cluster_sim_disk_restore(fixture->cluster, 0, image);
    sim_disk_destroy(image);
    cluster_sim_start(fixture->cluster, 0);
    fixture->end = kept;
    produce(fixture, 30, 20000);
    CHECK_INT(sim_store_count(fixture->store, "/m/"), 1); /* `attach` would take the newest. */
    finish(fixture, 0);
}

TEST(tier_upload, cuts_the_newest_manifest_after_a_rollback)
{
    for (int elections = 0; elections <= 2; elections++) {
        check_rollback(60, elections);
    }
}

TEST(tier_upload, discards_a_lost_history_with_higher_epochs)
{
    check_rollback(0, 2);
}

TEST(tier_upload, frees_a_store_that_has_no_space_for_an_object)
{
    for (int restarts = 0; restarts <= 1; restarts++) {
        struct tiered *fixture = start(TIERED_SETTINGS " retention.ms=60000");
        produce(fixture, 10, 40000);
        fixture->store->fault =
            (struct sim_store_fault){.effect = SIM_STORE_FAILS, .verbs = PUTS, .name = "/d/"};
        produce(fixture, 20, 5000);
        if (restarts) {
            restart_all(fixture);
        }
        tiered_run(fixture, 60000);
        CHECK_INT(sim_store_count(fixture->store, "/d/"), 0);
        CHECK(tiered_status(fixture).error);
        CHECK_INT(tiered_alter(fixture, "retention.ms=-1"), PYR_OK);
        tiered_run(fixture, 1000);
        finish(fixture, 10);
    }
}

TEST(tier_upload, stops_at_a_missing_manifest_until_a_trim)
{
    struct tiered *fixture = start(TIERED_SETTINGS);
    produce(fixture, 60, 15000);
    fixture->is_damaged = true;
    sim_store_remove(fixture->store, sim_store_nth(fixture->store, "/m/", 0)->key);
    uint64_t changes = fixture->store->change_count;
    restart_all(fixture);
    produce(fixture, 60, 10000);
    const char *error = tiered_status(fixture).error;
    CHECK(error && strstr(error, "trim the topic to offset 60") && strstr(error, "/m/"));
    CHECK(error && strstr(error, "storage.remote.url"));
    CHECK_INT(fixture->store->change_count, changes);
    CHECK_INT(tiered_trim(fixture, 60), PYR_OK);
    fixture->is_damaged = false;
    finish(fixture, 60);
}

TEST(tier_upload, serves_many_partitions_with_memory_for_one_object)
{
    struct tiered *fixture =
        tiered_start((struct cluster_sim_options){.nodes = 1, .tier.shard_memory_bytes = 4 * KIB});
    CHECK_INT(tiered_create(fixture, 20, TIERED_SETTINGS), PYR_OK);
    tiered_run(fixture, 5000);
    fixture->store->fault.effect = SIM_STORE_HOLDS;
    for (uint8_t number = 1; number <= 20; number++) {
        fixture->log.value[LOG_ID_BYTES - 1] = number;
        fixture->end = 0;
        produce(fixture, 40, 0);
    }
    sim_store_heal(fixture->store);
    for (int tick = 0; tick < 2000; tick++) {
        tiered_run(fixture, 5);
        CHECK(tier_shard_of(leader_of(fixture)->broker)->uploads.bytes < 8 * KIB);
    }
    for (uint32_t index = 0; index < 20; index++) {
        CHECK_INT(fixture->checker.logs[index].mark.end, 40);
    }
    finish(fixture, 0);
}
