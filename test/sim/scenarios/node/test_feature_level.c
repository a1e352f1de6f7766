/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the cluster's feature level (node/feature_level.h). test/compat/rolling_upgrade.py does so
 * with a real program of an older version.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/feature_level.h"
#include "node/service/metadata_view.h"
#include "sim/cluster/client.h"

enum { NODES = 3, LAST = NODES - 1 };

static void check_level(struct cluster_sim *cluster, enum feature_level level)
{
    cluster_sim_run(cluster, NS_PER_S);
    for (int32_t number = 0; number < NODES; number++) {
        const struct broker_shard *broker = cluster_sim_broker(cluster, number, 0);
        struct identity stored;
        CHECK(service_has_feature(broker, FEATURE_LEVEL_MAX) == (level == FEATURE_LEVEL_MAX));
        CHECK_INT(identity_load(broker_node_of(broker)->dir, &stored, NULL), PYR_OK);
        CHECK_INT(stored.feature_level, level);
    }
}

static enum pyr_err raise_level(struct cluster_sim *cluster, bool is_dry_run)
{
    struct wire_message request = {.kind = WIRE_CLUSTER_UPGRADE,
                                   .as.cluster_upgrade = {is_dry_run, 5000}};
    cluster_sim_run(cluster, 10 * NS_PER_S);
    return ask_topic_change(cluster, NODES, &request);
}

static void restart_as(struct cluster_sim *cluster, uint8_t version)
{
    cluster_sim_crash(cluster, LAST);
    cluster_sim_set_version(cluster, LAST, version);
    cluster_sim_start(cluster, LAST);
}

/* Checks FLV-1. */
TEST(feature_level, rises_only_when_asked_and_all_nodes_are_up_and_new)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                         .seed = 1,
                                                         .link_ns = NS_PER_MS / 5,
                                                         .shards = {1, 2, 3}});
    cluster_sim_set_version(cluster, LAST, WIRE_VERSION_MIN);
    cluster_sim_start_nodes(cluster, NODES);
    CHECK_INT(raise_level(cluster, false), PYR_ERR_CONDITION);

    restart_as(cluster, WIRE_VERSION);
    CHECK_INT(raise_level(cluster, true), PYR_OK);
    check_level(cluster, FEATURE_LEVEL_BASE);

    cluster_sim_crash(cluster, LAST);
    CHECK_INT(raise_level(cluster, false), PYR_ERR_CONDITION);
    cluster_sim_start(cluster, LAST);
    CHECK_INT(raise_level(cluster, false), PYR_OK);
    check_level(cluster, FEATURE_LEVEL_MAX);
    CHECK_INT(raise_level(cluster, false), PYR_OK);
    cluster_sim_destroy(cluster);
}

/* Checks FLV-2. */
TEST(feature_level, of_a_new_cluster_keeps_records_from_an_old_node)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    check_level(cluster, FEATURE_LEVEL_MAX);

    restart_as(cluster, WIRE_VERSION_MIN);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(ask_create(cluster, LAST, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(service_metadata(cluster_sim_broker(cluster, LAST, 0))->topic_count, 0);

    restart_as(cluster, WIRE_VERSION);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(service_metadata(cluster_sim_broker(cluster, LAST, 0))->topic_count, 1);
    cluster_sim_destroy(cluster);
}
