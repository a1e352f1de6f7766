/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that compaction bounds the metadata log, and that a node that missed compacted records
 * still reaches the current state. Also tests of deleting, restoring and purging topics.
 *
 * Covers node/shard/applier.c and node/controller/metadata_manager.c after the log start offset has
 * advanced.
 */
#include "base/endian.h"
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/replica/internal.h"
#include "partition/shard/shard.h"
#include "record/builder.h"
#include "sim/cluster/client.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum {
    NODES = 3,
    /* Changes to one topic; only the newest results are kept. */
    CHANGES = 3 * CLUSTER_REQUESTS_MAX,
    LOG_BYTES_MAX = 1024 * CLUSTER_REQUESTS_MAX,
};

static const struct metadata_manager *manager_at(struct cluster_sim *cluster, int32_t number)
{
    return cluster_sim_broker(cluster, number, 0)->manager;
}

/* Return a request, with ID @request, that changes a setting of the topic. */
static struct wire_message alter_request(struct cluster_sim *cluster, uint32_t request)
{
    struct cluster_topic topic;
    CHECK(metadata_image_topic_by_name(manager_at(cluster, 0)->meta, ASK_TOPIC, &topic));
    struct wire_message message = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.timeout_ms = 5000}};
    struct wire_topic_alter *asked = &message.as.topic_alter;
    put_be32(asked->request.value, request);
    memcpy(asked->topic.value, topic.id.value, TOPIC_ID_BYTES);
    sim_put_settings(&message, (struct sim_settings){.retention_ms = 3600000 + request});
    return message;
}

static void alter(struct cluster_sim *cluster, uint32_t request)
{
    struct wire_message message = alter_request(cluster, request);
    CHECK_INT(ask_topic_change(cluster, NODES - 1, &message), PYR_OK);
}

/* Use small segments for the metadata log, so that old ones can be deleted. */
static void files_shrink(struct cluster_sim *cluster)
{
    for (int32_t number = 0; number < NODES; number++) {
        struct partition *partition = manager_at(cluster, number)->log->partition;
        struct partition_options options = partition->options;
        options.segment_bytes = 64 << 10;
        partition_update_options(partition, &options);
    }
}

/* Return whether node @number has a replica of the log of @name. */
static bool has_replica(struct cluster_sim *cluster, int32_t number, const char *name)
{
    uint32_t index = dir_shard_of(name, cluster_sim_shard_count(cluster, number));
    return shard_partition_find(cluster_sim_broker(cluster, number, index)->shard, name) != nullptr;
}

/* Query node @number for three seconds. It must never report the topic as missing just because it
 * is still reloading the metadata. */
static void check_never_denies(struct cluster_sim *cluster, int32_t number)
{
    uint64_t end_ns = cluster_sim_now_ns(cluster) + 3 * S;
    uint32_t responses = 0;
    while (cluster_sim_now_ns(cluster) < end_ns) {
        struct wire_topic_name names[1] = {{.name = ask_text(ASK_TOPIC)}};
        struct wire_message message = {.kind = WIRE_METADATA,
                                       .as.metadata = {.topics = names, .topic_count = 1}};
        struct wire_message response;
        if (cluster_sim_request(cluster, number, &message, S, &response) &&
            response.as.metadata_response.error == PYR_OK) {
            CHECK_INT(response.as.metadata_response.topics[0].error, PYR_OK);
            responses++;
        }
    }
    CHECK(responses > 0);
}

/* Check that node @number has the current metadata and the matching replicas. */
static void check_up_to_date(struct cluster_sim *cluster, int32_t number)
{
    const struct metadata_manager *manager = manager_at(cluster, number);
    const struct metadata_image *first = manager_at(cluster, 0)->meta;
    struct cluster_topic topic;
    CHECK_INT(metadata_image_end(manager->meta), metadata_image_end(first));
    CHECK_INT(metadata_image_check(manager->meta, nullptr), PYR_OK);
    CHECK_INT(metadata_image_counts(manager->meta).requests, CLUSTER_REQUESTS_MAX);
    CHECK_INT(metadata_image_counts(manager->meta).nodes, NODES);
    CHECK(metadata_image_topic_by_name(manager->meta, ASK_TOPIC, &topic));
    CHECK_INT(topic_config_number(&topic, TOPIC_CONFIG_RETENTION_MS), 3600000 + (CHANGES << 8));
    CHECK(manager->is_current);
    CHECK(has_replica(cluster, number, ASK_TOPIC "-0"));
    CHECK(has_replica(cluster, number, "late-0"));
    CHECK(!has_replica(cluster, number, "gone-0"));
}

/* Each change and its result add records, and compaction must keep the log close to its live size.
 * A node that was isolated throughout, and one that restarts, must both recover from the compacted
 * log. */
SLOW_TEST(metadata, is_compacted_and_reloaded)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(cluster, NODES, "gone", 2), PYR_OK);
    files_shrink(cluster);
    cluster_sim_run(cluster, S);
    CHECK(has_replica(cluster, 2, "gone-0"));
    cluster_sim_cut(cluster, 0, 2, true);
    cluster_sim_cut(cluster, 1, 2, true);
    CHECK_INT(ask_delete_or_restore(cluster, NODES - 1, WIRE_TOPIC_DELETE, "gone", 3), PYR_OK);
    CHECK_INT(ask_create(cluster, NODES - 1, "late", 4), PYR_OK);

    for (uint32_t change = 1; change <= CHANGES; change++) {
        alter(cluster, change << 8);
    }
    struct partition *log = manager_at(cluster, 0)->log->partition;
    for (int32_t number = 0; number < NODES; number++) {
        manager_at(cluster, number)->log->partition->options.compaction.delete_retention_ms = 1000;
    }
    cluster_sim_run(cluster, 30 * S);

    CHECK(segment_log_bytes(log->segments) < LOG_BYTES_MAX);
    CHECK_INT(log->offset_start, 0);
    int64_t known = metadata_image_end(manager_at(cluster, 2)->meta);
    CHECK(known < log->cleaned.purged_to);
    cluster_sim_cut(cluster, 0, 2, false);
    cluster_sim_cut(cluster, 1, 2, false);
    check_never_denies(cluster, 2);
    cluster_sim_crash(cluster, 1);
    cluster_sim_start(cluster, 1);
    cluster_sim_run(cluster, 20 * S);
    for (int32_t number = 0; number < NODES; number++) {
        check_up_to_date(cluster, number);
    }
    cluster_sim_destroy(cluster);
}

static void response_drop(void *ctx, const struct wire_message *response)
{
    CHECK(!ctx);
    CHECK_INT(response->kind, WIRE_TOPIC_ALTER_RESPONSE);
}

/* The controller's periodic tasks must run even when requests are always queued. Otherwise deleted
 * topics are never purged and reassignments never finish. */
TEST(metadata, runs_periodic_tasks_under_load)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 2,
                                                         .grace_ns = S,
                                                         .on_response = response_drop});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(ask_create(cluster, 1, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(cluster, 1, "gone", 2), PYR_OK);
    CHECK_INT(ask_delete_or_restore(cluster, 1, WIRE_TOPIC_DELETE, "gone", 3), PYR_OK);
    cluster_sim_slow_disk(cluster, 0, 20 * MS);

    for (uint32_t change = 1; change <= 600; change++) {
        struct wire_message message = alter_request(cluster, change << 8);
        message.correlation = CLUSTER_SIM_POSTED + change;
        cluster_sim_post(cluster, 0, &message);
    }
    cluster_sim_run(cluster, 3 * S);

    CHECK(manager_at(cluster, 0)->admin_requests.first);
    CHECK_INT(metadata_image_counts(manager_at(cluster, 0)->meta).topics_purged, 1);
    cluster_sim_destroy(cluster);
}

/* OFC-1, OFC-2: retried requests are applied once, and a restored topic has all its records. Nodes
 * act only on committed metadata. */
TEST(cluster_sim, deletes_and_restores_topics)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 2);
    struct log_id log;
    struct log_id other;
    int32_t leader = -1;
    char values[64];

    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 2), PYR_ERR_EXISTS);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    CHECK(ask_append(cluster, nodes, &log, "a") >= 0);

    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 3), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(!ask_partition(cluster, 0, ASK_TOPIC, &other, &leader));
    CHECK_INT(ask_produce(cluster, 0, &log, "b").error, PYR_ERR_NOT_LEADER);

    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_RESTORE, ASK_TOPIC, 4), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &other, &leader));
    CHECK_BYTES(other.value, log.value, sizeof log.value);
    CHECK(ask_append(cluster, nodes, &log, "c") >= 0);
    cluster_sim_run(cluster, S);
    ask_read(cluster, leader, &log, values);
    CHECK_TEXT(values, "ac");
    cluster_sim_destroy(cluster);
}

/* Return the shard on node @number that hosts ASK_TOPIC. */
static struct shard *shard_at(struct cluster_sim *cluster, int32_t number)
{
    return broker_storage_shard(
        cluster_sim_broker(cluster, number, ASK_SHARD % cluster_sim_shard_count(cluster, number)));
}

/* Start a cluster of @nodes that has ASK_TOPIC and a 2 s grace period for deleted topics. */
static struct cluster_sim *cluster_with_topic(int32_t nodes, uint64_t seed)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes,
                                                         .seed = seed,
                                                         .link_ns = MS / 5,
                                                         .grace_ns = 2 * S,
                                                         .shards = {1, 2, 3}});
    cluster_sim_start_nodes(cluster, nodes);
    cluster_sim_run(cluster, 10 * S);
    CHECK_INT(ask_create(cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(shard_partition_find(shard_at(cluster, number), ASK_TOPIC "-0"));
    }
    return cluster;
}

/* A node that was down while a topic was deleted and purged must find and remove its stray replica,
 * or its disk would fill up. */
TEST(cluster_sim, removes_topics_purged_while_it_was_down)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_with_topic(nodes, 6);
    cluster_sim_crash(cluster, 1);
    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    cluster_sim_run(cluster, 10 * S);
    cluster_sim_start(cluster, 1);

    cluster_sim_run(cluster, 60 * S);

    for (int32_t number = 0; number < nodes; number++) {
        CHECK(!shard_partition_find(shard_at(cluster, number), ASK_TOPIC "-0"));
        CHECK_INT(shard_partitions_deleted(shard_at(cluster, number)), 0);
    }
    cluster_sim_destroy(cluster);
}

/* Return how many remote shards claim leadership of @log in their heartbeats to @broker. */
static int heartbeats_at(const struct broker_shard *broker, const struct log_id *log)
{
    struct heartbeats_heard heard;
    int count = 0;
    for (uint32_t number = 0; number < broker->peer_count; number++) {
        const struct peer *peer = &broker->peers[number];
        for (uint32_t index = 0; index < peer->pair_count; index++) {
            count += heartbeats_in_heard(&peer->pairs[index].in, log, &heard);
        }
    }
    return count;
}

/* Return the sum of heartbeats_at() over all shards. */
static int heartbeats_about(struct cluster_sim *cluster, int32_t nodes, const struct log_id *log)
{
    int count = 0;
    for (int32_t number = 0; number < nodes; number++) {
        for (uint32_t index = 0; index < cluster_sim_shard_count(cluster, number); index++) {
            count += heartbeats_at(cluster_sim_broker(cluster, number, index), log);
        }
    }
    return count;
}

/* Heartbeats must drop deleted topics. Otherwise they would keep growing until no leader could be
 * confirmed. */
TEST(cluster_sim, drops_deleted_topics_from_heartbeats)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_with_topic(nodes, 8);
    struct log_id log;
    int32_t leader = -1;
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    CHECK_INT(heartbeats_about(cluster, nodes, &log), nodes - 1);

    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    cluster_sim_run(cluster, 5 * S);

    CHECK_INT(heartbeats_about(cluster, nodes, &log), 0);
    cluster_sim_destroy(cluster);
}

/* A deleted topic can be restored until the metadata marks it as gone. A node that purged it by its
 * own clock could lose acknowledged records. */
TEST(cluster_sim, keeps_restorable_topics)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_with_topic(nodes, 7);
    CHECK_INT(ask_delete_or_restore(cluster, nodes, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    cluster_sim_run(cluster, S / 2);
    for (int32_t number = 0; number < nodes; number++) {
        cluster_sim_cut(cluster, number, (number + 1) % nodes,
                        true); /* No controller can be elected now. */
    }

    cluster_sim_run(cluster, 60 * S);

    for (int32_t number = 0; number < nodes; number++) {
        CHECK_INT(shard_partitions_deleted(shard_at(cluster, number)), 1);
    }
    cluster_sim_destroy(cluster);
}

/* Return the controller that node @number names in a response about the topic @name. */
static int32_t controller_named(struct cluster_sim *cluster, int32_t number, const char *name)
{
    struct wire_topic_name row = {.name = ask_text(name)};
    struct wire_message request = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &row, .topic_count = 1}};
    struct wire_message response;

    CHECK(cluster_sim_request(cluster, number, &request, S, &response));
    CHECK_INT(response.as.metadata_response.topics[0].error, PYR_ERR_NOT_FOUND);
    return response.as.metadata_response.controller.value;
}

/* Clients believe the controller that a topic does not exist. A controller whose lease has expired
 * may have a successor that has created the topic, so it must not name itself. */
TEST(metadata, missing_topic_needs_the_controller_lease)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 1);
    int32_t number = controller_named(cluster, 0, "none") - 1;
    CHECK_INT(controller_named(cluster, number, "none"), number + 1);
    struct replica *replica = cluster_sim_broker(cluster, number, 0)->manager->log->replica;
    int32_t epoch = 0;

    cluster_sim_cut(cluster, number, (number + 1) % 3, true);
    cluster_sim_cut(cluster, number, (number + 2) % 3, true);
    while (replica_lease_holds(replica)) {
        cluster_sim_run(cluster, S / 1000);
    }

    CHECK_INT(controller_named(cluster, number, "none"), 0);
    CHECK(replica_leads(replica, &epoch));
    cluster_sim_destroy(cluster);
}

/* A replica that starts from a snapshot does not read the beginning of its log. The metadata
 * manager does, so it must ask for the repair. */
TEST(cluster_sim, repairs_corrupt_metadata)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 41);
    struct log_id log;
    int32_t leader = 0;
    CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    for (uint32_t request = 1000; request < 1300; request++) {
        alter(cluster, request);
    }
    manager_at(cluster, 0)->log->replica->state.bytes_since_snapshot = STATE_SAVE_BYTES;
    cluster_sim_stop(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    CHECK(sim_disk_flip(cluster_sim_disk(cluster, 0), "/data/__meta-0/00000000000000000000.log",
                        200, 0));

    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * S);

    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    cluster_sim_destroy(cluster);
}

/* A restore opens the log as a startup does, but no WAL replay follows it. */
TEST(cluster_sim, restores_a_topic_with_a_corrupt_last_segment)
{
    const int64_t count = 100; /* More than the last block, of which there is a second copy. */
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 42);
    struct sim_disk *disk = cluster_sim_disk(cluster, 0);
    struct log_id log;
    int32_t leader = 0;
    char text[PATH_BYTES_MAX] = "";
    CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    for (int64_t offset = 0; offset < count; offset++) {
        CHECK_INT(ask_append(cluster, NODES, &log, "a"), offset);
    }
    cluster_sim_run(cluster, S);
    CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    for (size_t file = 0; !strstr(text, "-deleted/") || !strstr(text, ".log"); file++) {
        (void)sim_disk_file(disk, file, (struct bytes_mut){(uint8_t *)text, sizeof text});
    }
    CHECK(sim_disk_truncate(disk, text, 1));
    memcpy(strstr(text, ".log"), ".digest", sizeof ".digest");
    CHECK(sim_disk_truncate(disk, text, 1));

    CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_RESTORE, ASK_TOPIC, 3), PYR_OK);
    cluster_sim_run(cluster, 20 * S);

    ask_read(cluster, 0, &log, text);
    CHECK_INT(strlen(text), count);
    cluster_sim_destroy(cluster);
}

static void count_unreadable(void *ctx, int32_t, const char *event, const char *)
{
    int *count = ctx;
    *count += strcmp(event, "metadata_unreadable") == 0;
    CHECK(*count < 30);
}

/* The node reads the record from the cache at first, and from a segment after its restart. */
TEST(cluster_sim, retries_a_malformed_metadata_record_once_per_second)
{
    int count = 0;
    uint8_t memory[256];
    struct builder builder;
    struct replica_response response;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 1,
                                                         .link_ns = MS / 5,
                                                         .on_log = count_unreadable,
                                                         .ctx = &count});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &(struct record){.timestamp = 1, .key = ask_text("")}, nullptr),
              PYR_OK);
    CHECK_INT(hosted_append(manager_at(cluster, 0)->log,
                            builder_seal(&builder, &BATCH_IDENTITY_NONE), -1, &response, nullptr),
              PYR_OK);

    for (int round = 0; round < 2; round++) {
        count = 0;
        cluster_sim_run(cluster, 10 * S);
        CHECK(count >= 5);
        count = 0;
        cluster_sim_crash(cluster, 0);
        cluster_sim_start(cluster, 0);
    }
    cluster_sim_destroy(cluster);
}
