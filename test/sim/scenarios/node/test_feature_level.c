/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the cluster's feature level (node/shard/feature_level.h, node/controller/upgrade.c). This
 * version has only one level, so the tests forge a lower one. compat/rolling_upgrade.py runs two.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "metadata/nodes.h"
#include "node/controller/metadata_manager.h"
#include "node/shard/feature_level.h"
#include "node/shard/metadata_view.h"
#include "sim/cluster/client.h"

enum { NODES = 3, LAST = NODES - 1 };

static void check_level(struct cluster_sim *cluster, enum feature_level level)
{
    cluster_sim_run(cluster, NS_PER_S);
    for (int32_t number = 0; number < NODES; number++) {
        struct broker_shard *broker = cluster_sim_broker(cluster, number, 0);
        struct identity stored;
        CHECK_INT(metadata_image_counts(broker->manager->meta).feature_level, level);
        CHECK_INT(identity_load(broker_node_of(broker)->dir, &stored, nullptr), PYR_OK);
        CHECK_INT(stored.feature_level, FEATURE_LEVEL_MAX); /* It never falls. */
    }
}

static enum pyr_err raise_level(struct cluster_sim *cluster, bool is_dry_run)
{
    struct wire_message request = {.kind = WIRE_CLUSTER_UPGRADE,
                                   .as.cluster_upgrade = {is_dry_run, 5000}};
    cluster_sim_run(cluster, 10 * NS_PER_S);
    return ask_topic_change(cluster, NODES, &request);
}

/* Make the other nodes believe that their handshakes with node @old have agreed on @version. */
static void forge_version(struct cluster_sim *cluster, int32_t old, uint8_t version)
{
    for (int32_t number = 0; number < NODES; number++) {
        if (number != old) {
            struct broker_shard *broker = cluster_sim_broker(cluster, number, 0);
            broker_find_peer(broker, (struct node_id){old + 1})->version = version;
        }
    }
}

/* Make the cluster look like one that an older version has formed. */
static void lower_level(struct cluster_sim *cluster)
{
    int32_t controller = service_metadata(cluster_sim_broker(cluster, 0, 0))->controller.value;
    struct metadata_manager *manager = cluster_sim_broker(cluster, controller - 1, 0)->manager;
    const struct controller_ctx ctx = {.meta = manager->meta,
                                       .now_ms = metadata_image_time_ms(manager->meta),
                                       .memory = {manager->memory, CLUSTER_DECISION_BYTES_MAX}};
    struct metadata_record record = {.kind = METADATA_RECORD_CLUSTER};

    CHECK(!manager->has_pending_change && metadata_image_cluster(manager->meta, &record.as.self));
    record.as.self.feature_level = FEATURE_LEVEL_NONE;
    CHECK_INT(cluster_write_record(&ctx, &record, &manager->change, nullptr), PYR_OK);
    CHECK_INT(hosted_append(manager->log, manager->change.batch, manager->change.expected_end,
                            &manager->append_result, nullptr),
              PYR_OK);
}

/* Checks FLV-1. */
TEST(feature_level, rises_only_when_asked_and_all_nodes_are_up)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    check_level(cluster, FEATURE_LEVEL_MAX);
    lower_level(cluster);

    CHECK_INT(raise_level(cluster, true), PYR_OK);
    check_level(cluster, FEATURE_LEVEL_NONE);

    cluster_sim_crash(cluster, LAST);
    CHECK_INT(raise_level(cluster, false), PYR_ERR_CONDITION);
    cluster_sim_start(cluster, LAST);
    CHECK_INT(raise_level(cluster, false), PYR_OK);
    check_level(cluster, FEATURE_LEVEL_MAX);
    CHECK_INT(raise_level(cluster, false), PYR_OK);
    cluster_sim_destroy(cluster);
}

/* Checks FLV-2. */
TEST(feature_level, keeps_records_from_an_old_node)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    check_level(cluster, FEATURE_LEVEL_MAX);

    forge_version(cluster, LAST, WIRE_VERSION_BASE);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(ask_create(cluster, LAST, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(service_metadata(cluster_sim_broker(cluster, LAST, 0))->topic_count, 0);

    forge_version(cluster, LAST, WIRE_VERSION);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(service_metadata(cluster_sim_broker(cluster, LAST, 0))->topic_count, 1);
    cluster_sim_destroy(cluster);
}
