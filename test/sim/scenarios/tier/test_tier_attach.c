/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of tier/host/owner.c, tier/host/binding.c, tier/host/collect.c, tier/host/purge.c,
 * tier/host/key_scan.c and tier/host/attach.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "sim/cluster/internal.h"
#include "sim/cluster/tier_fixture.h"
#include "tier/index.h"

enum { OLD_ROUND = 50 }; /* The last election round of a lost cluster. */

static struct tiered *start_with_records(int count)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){.grace_ns = 10 * NS_PER_S});
    CHECK_INT(fixture->store->count, 0);
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    CHECK_INT(tiered_produce(fixture, count), PYR_OK);
    tiered_run(fixture, 5000);
    CHECK_INT(tiered_status(fixture).uploaded_end, count);
    return fixture;
}

static void change_topic(struct tiered *fixture, enum wire_kind kind)
{
    CHECK_INT(ask_delete_or_restore(fixture->cluster, fixture->nodes, kind, TIERED_TOPIC,
                                    ++fixture->request_count),
              PYR_OK);
}

/* Run until a PUT of a key that contains @name is under way, and then give the store away. */
static void take_over_during(struct tiered *fixture, const char *name)
{
    fixture->store->fault =
        (struct sim_store_fault){.effect = SIM_STORE_HOLDS, .verbs = 1 << OBJECT_PUT, .name = name};
    for (int step = 0; fixture->store->waiting_count == 0; step++) {
        CHECK(step < 200);
        tiered_run(fixture, 100);
    }
    sim_store_put(fixture->store, "owner/00000002", ask_text("0123456789abcdef0123456789abcdef"));
    sim_store_heal(fixture->store);
    tiered_run(fixture, 10000);
}

/* TIR-6 */
TEST(tier_attach, commits_nothing_after_a_takeover)
{
    struct tiered *fixture = start_with_records(50);
    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    take_over_during(fixture, "/m/");
    uint64_t change_count = fixture->store->change_count;
    CHECK_INT(tiered_produce(fixture, 50), PYR_OK);
    CHECK_INT(tiered_trim(fixture, 40), PYR_OK);
    tiered_run(fixture, 20000);

    const struct tier_status status = tiered_status(fixture);
    CHECK_INT(status.uploaded_end, 50);
    CHECK(status.error && strstr(status.error, "another cluster"));
    CHECK_INT(fixture->store->change_count, change_count);
    tiered_check_records(fixture, tiered_leader(fixture), 40);
    tiered_stop(fixture);
}

TEST(tier_attach, purges_nothing_after_a_takeover)
{
    struct tiered *fixture = start_with_records(50);
    size_t count = sim_store_count(fixture->store, "/d/");
    change_topic(fixture, WIRE_TOPIC_DELETE);
    take_over_during(fixture, "deleted");
    CHECK_INT(sim_store_count(fixture->store, "/d/"), count);
    tiered_stop(fixture);
}

/* Each node in turn has a store of its own. */
TEST(tier_attach, uploads_nothing_to_an_unshared_store)
{
    for (int32_t odd = 0; odd < 3; odd++) {
        struct tiered *fixture = tiered_start((struct cluster_sim_options){0});
        struct sim_store *other = sim_store_create(1);
        cluster_sim_crash(fixture->cluster, odd);
        fixture->cluster->options.tier.store = &other->base;
        cluster_sim_start(fixture->cluster, odd);
        fixture->cluster->options.tier.store = &fixture->store->base;
        tiered_run(fixture, 5000);
        CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
        CHECK_INT(tiered_produce(fixture, 50), PYR_OK);
        tiered_run(fixture, 10000);
        const struct tier_status status = tiered_status(fixture);
        CHECK_INT(status.local_start, 0);
        CHECK(status.error && strstr(status.error, "the same store"));
        CHECK_INT(sim_store_count(other, "owner/0"), 0);

        cluster_sim_crash(fixture->cluster, odd);
        cluster_sim_start(fixture->cluster, odd);
        tiered_run(fixture, 20000);
        CHECK_INT(tiered_status(fixture).uploaded_end, 50);
        tiered_stop(fixture);
        sim_store_destroy(other);
    }
}

TEST(tier_attach, does_not_claim_topics_without_an_owner)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){0});
    sim_store_put(fixture->store, "topics/lost", ask_text("x"));
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    tiered_run(fixture, 5000);
    CHECK_INT(sim_store_count(fixture->store, "owner/0"), 0);
    tiered_stop(fixture);
}

static void restart_with(struct tiered *fixture, struct sim_store *store)
{
    fixture->cluster->options.tier.store = &store->base;
    for (int32_t number = 0; number < fixture->nodes; number++) {
        cluster_sim_crash(fixture->cluster, number);
        cluster_sim_start(fixture->cluster, number);
    }
    tiered_run(fixture, 15000);
}

/* Turn tiering off and on, as the guide advises after the loss of a store. */
static void check_starts_over(struct tiered *fixture)
{
    CHECK_INT(
        tiered_alter(fixture, "remote.storage.enable=false remote.log.delete.on.disable=true"),
        PYR_OK);
    tiered_run(fixture, 2000);
    CHECK_INT(tiered_alter(fixture, "remote.storage.enable=true"), PYR_OK);
    CHECK_INT(tiered_produce(fixture, 50), PYR_OK);
    tiered_run(fixture, 20000);
    CHECK_INT(tiered_status(fixture).uploaded_end, fixture->end);
    tiered_check_records(fixture, tiered_leader(fixture), fixture->end - 50);
}

/* TIR-8 */
TEST(tier_attach, claims_no_second_store_while_a_topic_is_tiered)
{
    struct tiered *fixture = start_with_records(50);
    struct sim_store *other = sim_store_create(1);
    /* Own the store with a later generation, as after an attach. */
    const struct sim_object claim = *sim_store_nth(fixture->store, "owner/0", 0);
    sim_store_put(fixture->store, "owner/00000002",
                  (struct bytes){claim.data.data, claim.data.count});
    restart_with(fixture, fixture->store);
    restart_with(fixture, other);
    CHECK_INT(other->count, 0);
    change_topic(fixture, WIRE_TOPIC_DELETE);
    tiered_run(fixture, 5000);
    change_topic(fixture, WIRE_TOPIC_RESTORE);
    tiered_run(fixture, 10000);
    CHECK_INT(other->count, 0);
    const char *error = tiered_status(fixture).error;
    CHECK(error && strstr(error, "does not hold this cluster's data"));

    fixture->is_damaged = true;
    check_starts_over(fixture);
    while (other->count > 0) { /* This time the store is lost while the nodes run. */
        const struct sim_object object = *sim_store_nth(other, "/", 0);
        sim_store_remove(other, object.key);
    }
    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    tiered_run(fixture, 15000);
    CHECK_INT(sim_store_count(other, "owner/"), 0);
    check_starts_over(fixture);
    tiered_stop(fixture);
    sim_store_destroy(other);
}

/* TIR-4, with more keys than one listing returns. */
TEST(tier_attach, collects_only_older_orphans)
{
    struct tiered *fixture = start_with_records(1);
    char older[OBJECT_KEY_BYTES];
    char newer[OBJECT_KEY_BYTES];
    fixture->value_bytes = 4096;
    CHECK_INT(tiered_produce(fixture, 250), PYR_OK);
    tiered_run(fixture, 10000);
    tier_key_data(older, &fixture->log, 251, (struct tier_stamp){1, 1, 1});
    tier_key_data(newer, &fixture->log, 300, (struct tier_stamp){1, INT32_MAX, 1});
    sim_store_put(fixture->store, older, ask_text("x"));
    sim_store_put(fixture->store, newer, ask_text("x"));
    CHECK_INT(tiered_trim(fixture, 100), PYR_OK);
    tiered_run(fixture, 10000);

    CHECK(sim_store_find(fixture->store, newer));
    sim_store_remove(fixture->store, newer);
    tiered_run(fixture, 10);
    CHECK(!bucket_find_orphan(&fixture->checker, &fixture->log));

    /* A new leader lists all keys. */
    tier_key_data(older, &fixture->log, 240, (struct tier_stamp){1, 1, 1});
    sim_store_put(fixture->store, older, ask_text("x"));
    cluster_sim_crash(fixture->cluster, tiered_leader(fixture));
    tiered_run(fixture, 15000);
    CHECK(!bucket_find_orphan(&fixture->checker, &fixture->log));
    tiered_check_records(fixture, tiered_leader(fixture), 100);
    tiered_stop(fixture);
}

TEST(tier_attach, purges_a_topic_despite_failures)
{
    struct tiered *fixture = start_with_records(100);
    const struct metadata_manager *manager = cluster_sim_broker(fixture->cluster, 0, 0)->manager;
    int32_t controller = manager_controller(manager).value - 1;
    char late[OBJECT_KEY_BYTES];
    change_topic(fixture, WIRE_TOPIC_DELETE);
    tiered_run(fixture, 5000);
    change_topic(fixture, WIRE_TOPIC_RESTORE);
    tiered_run(fixture, 5000);
    tiered_check_records(fixture, tiered_leader(fixture), 0);

    fixture->store->fault = (struct sim_store_fault){.effect = SIM_STORE_FAILS, .name = "/d/"};
    change_topic(fixture, WIRE_TOPIC_DELETE);
    tiered_run(fixture, 15000);
    cluster_sim_crash(fixture->cluster, controller);
    sim_store_heal(fixture->store);
    tiered_run(fixture, 15000);
    CHECK(sim_store_count(fixture->store, "topics/") == 1 &&
          sim_store_count(fixture->store, "deleted") == 1);
    tier_key_data(late, &fixture->log, 200, (struct tier_stamp){1, 1, 1});
    sim_store_put(fixture->store, late, ask_text("x"));
    tiered_run(fixture, 60000);
    CHECK_INT(sim_store_count(fixture->store, "topics/"), 0);
    manager = cluster_sim_broker(fixture->cluster, (controller + 1) % fixture->nodes, 0)->manager;
    CHECK_INT(metadata_image_counts(manager->meta).topics_purged, 1);
    tiered_stop(fixture);
}

/* Delete the topic, and fail each PUT of its marker until no late upload is expected any more. */
static void delete_topic_while_markers_fail(struct tiered *fixture)
{
    fixture->store->fault = (struct sim_store_fault){.effect = SIM_STORE_FAILS,
                                                     .verbs = 1 << OBJECT_PUT,
                                                     .name = "deleted"};
    change_topic(fixture, WIRE_TOPIC_DELETE);
    tiered_run(fixture, 90000);
    CHECK(fixture->store->base.failures > 0);
}

/* Heal the store, let a failed PUT of the marker take effect half a minute later, and check that
 * the purge still leaves no key. */
static void check_late_marker_is_deleted(struct tiered *fixture)
{
    char marker[OBJECT_KEY_BYTES];

    sim_store_heal(fixture->store);
    tiered_run(fixture, 30000);
    CHECK_INT(sim_store_count(fixture->store, "/d/"), 0); /* The records do not wait. */
    tier_deleted_key(marker, &fixture->log, 1);
    sim_store_put(fixture->store, marker, ask_text(""));
    tiered_run(fixture, 60000);
    CHECK_INT(sim_store_count(fixture->store, "topics/"), 0);
}

TEST(tier_attach, deletes_a_late_marker_of_a_failed_attempt)
{
    struct tiered *fixture = start_with_records(50);
    delete_topic_while_markers_fail(fixture);
    check_late_marker_is_deleted(fixture);
    tiered_stop(fixture);
}

TEST(tier_attach, deletes_a_late_marker_of_the_previous_controller)
{
    struct tiered *fixture = start_with_records(50);
    delete_topic_while_markers_fail(fixture);
    const struct metadata_manager *manager = cluster_sim_broker(fixture->cluster, 0, 0)->manager;
    cluster_sim_crash(fixture->cluster, manager_controller(manager).value - 1);
    check_late_marker_is_deleted(fixture);
    tiered_stop(fixture);
}

/* Do what `pyralog cluster attach` does for the only partition, @log. */
static void attach(struct tiered *fixture, const struct log_id *log)
{
    static struct tier_entry entries[TIER_FANOUT];
    static uint8_t copy[TIER_MANIFEST_BYTES_MAX];
    const struct cluster_id id =
        cluster_sim_broker(fixture->cluster, 0, 0)->node->identity->cluster;
    const struct sim_object *manifest = sim_store_nth(fixture->store, "/m/", 0);
    struct tier_index index;
    char text[256];
    char key[OBJECT_KEY_BYTES];

    CHECK_INT(
        tier_index_decode((struct bytes){manifest->data.data, manifest->data.count}, log, &index),
        PYR_OK);
    for (uint32_t number = 0; number < index.count; number++) {
        entries[number] = tier_index_entry(&index, number);
    }
    index.stamp = (struct tier_stamp){.generation = 2};
    tier_index_encode(&index, entries, (struct bytes_mut){copy, sizeof copy});
    tier_key_manifest(key, log, index.stamp);
    sim_store_put(fixture->store, key, (struct bytes){copy, manifest->data.count});
    for (size_t at = 0; at < CLUSTER_ID_BYTES; at++) {
        (void)snprintf(text + (2 * at), 3, "%02x", id.value[at]);
    }
    sim_store_put(fixture->store, "owner/00000002", ask_text(text));
    (void)snprintf(text, sizeof text, TIERED_SETTINGS " pyralog.remote.source=%.24s:2:%d:1",
                   key + strlen("topics/"), OLD_ROUND * EPOCH_NODES + 1);
    CHECK_INT(tiered_create(fixture, 1, text), PYR_OK);
}

/* The leader crashes after each number of batches that an attach appends. */
TEST(tier_attach, survives_a_failover_at_every_step)
{
    for (int64_t batches = 0; batches <= 4; batches++) {
        struct tiered *old = start_with_records(60);
        struct tiered *fixture =
            tiered_start((struct cluster_sim_options){.seed = 2, .tier.store = &old->store->base});
        old->is_damaged = fixture->is_damaged = true;
        old->store->fault = (struct sim_store_fault){.effect = SIM_STORE_HOLDS, .name = "/m/"};
        attach(fixture, &old->log);
        tiered_run(fixture, 1000); /* All nodes register. */
        int32_t leader = tiered_leader(fixture);
        const struct replica *replica = tiered_replica(fixture, leader)->replica;
        CHECK_INT(tiered_fetch(fixture, leader, 5).as.fetch_response.error, PYR_ERR_BUSY);
        CHECK(epoch_round(replica_status(replica).epoch) > OLD_ROUND);
        sim_store_heal(old->store);
        for (int64_t seen = 0, step = 0; seen < batches && step < 20000; step++) {
            int64_t end = replica_status(replica).end;
            cluster_sim_run(fixture->cluster, NS_PER_MS / 10);
            seen += replica_status(replica).end > end;
        }
        if (batches > 0) { /* Otherwise the first produce arrives during the attach. */
            cluster_sim_crash(fixture->cluster, leader);
        }
        fixture->end = 60;
        CHECK_INT(tiered_produce(fixture, 40), PYR_OK);
        tiered_run(fixture, 5000);
        fixture->is_damaged = false;
        CHECK_INT(tiered_status(fixture).uploaded_end, 100);
        tiered_check_records(fixture, tiered_leader(fixture), 0);
        tiered_stop(fixture);
        tiered_stop(old);
    }
}

enum { DAY_MS = 86400000 };

static void skip_days(struct tiered *fixture, uint64_t days)
{
    while (!cluster_sim_is_idle(fixture->cluster)) {
        tiered_run(fixture, 1);
    }
    cluster_sim_skip(fixture->cluster, days * DAY_MS * NS_PER_MS);
    tiered_run(fixture, 5000);
}

/* The expiry clock of the lost cluster was ten days behind the date. */
TEST(tier_attach, expires_records_by_their_date)
{
    struct tiered *old = start_with_records(1);
    old->date_ms = SIM_WALL_MS + (10 * (int64_t)DAY_MS);
    CHECK_INT(tiered_produce(old, 9), PYR_OK);
    tiered_run(old, 5000);

    struct tiered *fixture =
        tiered_start((struct cluster_sim_options){.seed = 2, .tier.store = &old->store->base});
    old->is_damaged = fixture->is_damaged = true;
    skip_days(fixture, 10);
    attach(fixture, &old->log);
    CHECK_INT(tiered_alter(fixture, "retention.ms=172800000"), PYR_OK);
    skip_days(fixture, 1);
    CHECK_INT(tiered_fetch(fixture, tiered_leader(fixture), 10).as.fetch_response.offset_start, 1);
    skip_days(fixture, 2);
    CHECK_INT(tiered_fetch(fixture, tiered_leader(fixture), 10).as.fetch_response.offset_start, 10);
    tiered_stop(fixture);
    tiered_stop(old);
}

/* A partition with one replica loses its disk, after uploading @count records. */
static void check_recreated_partition(int count)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){0});
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    int32_t holder = tiered_leader(fixture);
    const struct wire_replica_node target = {{holder + 1}};
    struct wire_message move = {.kind = WIRE_PARTITION_MOVE,
                                .as.partition_move = {.log = fixture->log,
                                                      .nodes = &target,
                                                      .node_count = 1,
                                                      .timeout_ms = 5000,
                                                      .may_resize = true}};
    CHECK_INT(ask_topic_change(fixture->cluster, fixture->nodes, &move), PYR_OK);
    tiered_run(fixture, 5000);
    CHECK_INT(tiered_produce(fixture, count), PYR_OK);
    tiered_run(fixture, count > 0 ? 5000 : 0);
    cluster_sim_crash(fixture->cluster, holder);
    cluster_sim_disk_replace(fixture->cluster, holder);
    cluster_sim_start(fixture->cluster, holder);
    tiered_run(fixture, 20000);

    struct wire_message request = {.kind = WIRE_PARTITION_RECREATE,
                                   .as.partition_recreate = {fixture->log, 1, 5000}};
    CHECK_INT(ask_topic_change(fixture->cluster, fixture->nodes, &request), PYR_OK);
    tiered_run(fixture, 10000);

    CHECK_INT(tiered_produce(fixture, 50), PYR_OK);
    tiered_run(fixture, 10000);
    CHECK_INT(tiered_status(fixture).uploaded_end, count + 50);
    tiered_check_records(fixture, tiered_leader(fixture), 0);
    tiered_stop(fixture);
}

TEST(tier_attach, a_recreated_partition_gets_its_uploaded_records_back)
{
    check_recreated_partition(50);
    check_recreated_partition(0);
}
