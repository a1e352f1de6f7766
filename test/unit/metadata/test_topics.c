/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the controller's topic operations and their error messages. Also covers
 * metadata/result.c, metadata/image.c, metadata/query.c, metadata/index.c, metadata/check.c,
 * metadata/nodes.c, metadata/partitions.c and metadata/periodic.c.
 */
#include <stdio.h>

#include "io/budget.h"
#include "lib/case.h"
#include "metadata_case.h"
#include "node/node_limits.h"

/* -- Creating -- */

/* Checks TOP-3. */
TEST(cluster_topic_create, gives_each_partition_its_replicas)
{
    struct fixture *fixture = fixture_create(1, 5, 0);
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 10, 0, &topic), PYR_OK);

    struct cluster_topic found;
    CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &found));
    CHECK(topic_id_equal(&found.id, &topic.id));
    CHECK_INT(found.rules.voter_count, 3);
    CHECK_INT(found.rules.write_quorum, 2);
    struct cluster_partition partition = {.topic = topic.id, .number = -1};
    int32_t count = 0;
    while (metadata_image_next_partition(fixture->meta, &partition)) {
        CHECK_INT(partition.replica_count, 3);
        CHECK_INT(partition.rate_code, 0);
        count++;
    }
    CHECK_INT(count, 10);
    fixture_destroy(fixture);
}

/* TOP-2: a client that retries after a lost response gets the topic that it created. */
TEST(cluster_topic_create, gives_a_retry_the_first_result)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct cluster_topic first;
    struct cluster_topic again;
    struct cluster_topic other;
    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 7, &first), PYR_OK);
    int64_t end = fixture->log_end;

    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 7, &again), PYR_OK);
    enum pyr_err err = fixture_create_topic(fixture, "orders", 1, 8, &other);

    CHECK(topic_id_equal(&first.id, &again.id));
    CHECK_INT(fixture->log_end, end);
    CHECK_INT(err, PYR_ERR_EXISTS);
    CHECK_INT(fixture_create_topic(fixture, "others", 1, 7, &other), PYR_ERR_INVALID);
    fixture_destroy(fixture);
}

/* DCN-1, TOP-1: a controller with a stale image could create the same name twice, so its batch must
 * be rejected. */
TEST(cluster_topic_create, fails_on_a_stale_image)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    uint8_t *memory = malloc(CLUSTER_DECISION_BYTES_MAX);
    ctx.memory.data = memory;
    struct cluster_create_request creation = {.name = "orders"};
    struct controller_result stale;
    struct cluster_topic topic;
    CHECK_INT(cluster_topic_create(&ctx, &creation, &stale, nullptr), PYR_OK);
    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 0, &topic), PYR_OK);

    CHECK(!fixture_commit(fixture, &stale));

    free(memory);
    fixture_destroy(fixture);
}

TEST(cluster_topic_create, reports_invalid_requests)
{
    static struct wire_config_change tiny_segments;
    tiny_segments = topic_config_pair("segment.bytes", "1");

    static const struct {
        struct cluster_create_request creation;
        enum pyr_err err;
        const char *message;
    } cases[] = {
        {{.name = ""}, PYR_ERR_INVALID, "a topic name must be 1 to 249 characters long"},
        {{.name = "a b"},
         PYR_ERR_INVALID,
         "invalid topic name 'a b': only letters, digits, '.', '_' and '-' are allowed"},
        {{.name = ".."}, PYR_ERR_INVALID, "a topic name must not be '.' or '..'"},
        {{.name = "__meta"},
         PYR_ERR_INVALID,
         "invalid topic name '__meta': it is reserved for an internal topic"},
        {{.name = "a", .partition_count = 10001},
         PYR_ERR_INVALID,
         "topic 'a': 10001 partitions: the count must be between 1 and 10000"},
        {{.name = "a", .replication_factor = 8},
         PYR_ERR_INVALID,
         "topic 'a': 8 replicas: at most 7 are supported"},
        {{.name = "a", .replication_factor = 5},
         PYR_ERR_INVALID,
         "topic 'a': 5 replicas need as many nodes, but the cluster has only 3; add nodes or lower "
         "the replication factor"},
        {{.name = "a", .configs = {&tiny_segments, 1, false}},
         PYR_ERR_INVALID,
         "topic 'a': invalid segment.bytes: '1' is below 4096"},
    };
    struct fixture *fixture = fixture_create(1, 3, 0);
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct controller_ctx ctx = fixture_controller_ctx(fixture);
        struct controller_result result;
        struct pyr_error error = {0};
        CHECK_INT(cluster_topic_create(&ctx, &cases[index].creation, &result, &error),
                  cases[index].err);
        CHECK_TEXT(error.message, cases[index].message);
    }
    fixture_destroy(fixture);
}

TEST(cluster_topic_create, protects_internal_topics)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    const struct wire_config_change relaxed = topic_config_pair("pyralog.sync", "batch");
    struct cluster_create_request creation = {.name = "__offsets",
                                              .is_internal = true,
                                              .configs = {&relaxed, 1, false}};
    struct controller_result result;
    CHECK_INT(cluster_topic_create(&ctx, &creation, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(fixture, &result));

    struct cluster_topic_selector choice = {.name = "__offsets"};
    struct pyr_error error = {0};
    enum pyr_err err = cluster_topic_delete(&ctx, &choice, &result, &error);

    CHECK_INT(err, PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "topic '__offsets' is internal and cannot be changed");
    struct cluster_topic topic;
    CHECK(metadata_image_topic_by_name(fixture->meta, "__offsets", &topic));
    CHECK_INT(topic_config_number(&topic, TOPIC_CONFIG_SYNC_INTERVAL_MS), SYNC_INTERVAL_MS_DEFAULT);
    fixture_destroy(fixture);
}

/* -- Altering -- */

/* Unsupported changes are rejected with a reason. Others are applied, unless the topic was modified
 * concurrently. */
TEST(cluster_topic_alter, applies_supported_changes)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 2, 0, &topic), PYR_OK);
    CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &topic));
    const struct wire_config_change changes[] = {
        topic_config_pair("pyralog.sync", "batch"), topic_config_pair("segment.bytes", "8192"),
        topic_config_pair("retention.ms", "1000"), topic_config_pair("retention.bytes", "65536"),
        topic_config_pair("cleanup.policy", "compact,delete")};
    struct cluster_alter_request good = {.selector.topic = topic.id,
                                         .version = topic.version,
                                         .configs = {changes, COUNT_OF(changes), false}};
    struct cluster_alter_request refused[] = {good, good, good};
    refused[0].partition_count = 1;
    refused[1].replication_factor = 5;
    refused[2].replication_factor = 8;
    static const char *const messages[] = {
        "topic 'orders': it has 2 partitions, and the partition count cannot be reduced",
        "topic 'orders': not enough live nodes for 5 replicas: found 3",
        "topic 'orders': 8 replicas: at most 7 are supported",
    };

    struct controller_result result;
    for (size_t index = 0; index < sizeof refused / sizeof refused[0]; index++) {
        struct controller_ctx ctx = fixture_controller_ctx(fixture);
        struct pyr_error error = {0};
        CHECK_INT(cluster_topic_alter(&ctx, &refused[index], &result, &error),
                  index == 0 ? PYR_ERR_UNSUPPORTED : PYR_ERR_INVALID);
        CHECK_TEXT(error.message, messages[index]);
    }
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    CHECK_INT(cluster_topic_alter(&ctx, &good, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(fixture, &result));

    CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &topic));
    CHECK_INT(topic_config_number(&topic, TOPIC_CONFIG_SEGMENT_BYTES), 8192);
    CHECK_INT(topic_config_number(&topic, TOPIC_CONFIG_SYNC), PARTITION_POLICY_BATCH);
    CHECK_INT(topic_config_number(&topic, TOPIC_CONFIG_SYNC_INTERVAL_MS), SYNC_INTERVAL_MS_DEFAULT);
    CHECK(topic.version > good.version);
    CHECK_INT(cluster_topic_alter(&ctx, &good, &result, nullptr), PYR_ERR_CONDITION);
    fixture_destroy(fixture);
}

/* Check the replica count of each partition of @topic, and return the number of partitions. */
static int32_t partitions_of(const struct fixture *fixture, const struct cluster_topic *topic)
{
    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    int32_t count = 0;
    while (metadata_image_next_partition(fixture->meta, &partition)) {
        CHECK_INT(partition.number, count++);
        CHECK_INT(partition.replica_count, topic->rules.voter_count);
        CHECK(partition.initial_count == 0 ||
              partition.initial_count == topic->initial_rules.voter_count);
    }
    return count;
}

/* TOP-3: partitions can be added even after the replication factor has changed. They start with the
 * topic's initial quorums. */
TEST(cluster_topic_alter, adds_partitions)
{
    for (int32_t replicas = 2; replicas <= 4; replicas++) {
        struct fixture *fixture = fixture_create(1, 5, 0);
        struct cluster_topic topic;
        struct controller_result result;
        struct pyr_error error = {0};
        CHECK_INT(fixture_create_topic(fixture, "orders", 2, 0, &topic), PYR_OK);
        struct cluster_alter_request alteration = {.selector.topic = topic.id,
                                                   .partition_count = 5,
                                                   .replication_factor = replicas};

        struct controller_ctx ctx = fixture_controller_ctx(fixture);
        CHECK_INT(cluster_topic_alter(&ctx, &alteration, &result, nullptr), PYR_OK);
        CHECK(fixture_commit(fixture, &result));
        ctx = fixture_controller_ctx(fixture);
        alteration.partition_count = 7;
        CHECK_INT(cluster_topic_alter(&ctx, &alteration, &result, nullptr), PYR_OK);
        CHECK(fixture_commit(fixture, &result));

        CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &topic));
        CHECK_INT(partitions_of(fixture, &topic), 7);
        CHECK_INT(metadata_image_check(fixture->meta, &error), PYR_OK);
        alteration.partition_count = TOPIC_PARTITIONS_MAX + 1;
        CHECK_INT(cluster_topic_alter(&ctx, &alteration, &result, &error), PYR_ERR_INVALID);
        fixture_destroy(fixture);
    }
}

/* The initial quorums stay on record, because an empty replica starts with them. */
TEST(cluster_topic_alter, keeps_the_initial_quorums)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 2, 0, &topic), PYR_OK);
    struct wire_config_change quorum;
    struct cluster_alter_request alteration = {.selector.topic = topic.id,
                                               .configs = {&quorum, 1, false}};
    struct controller_result result;
    struct pyr_error error = {0};

    for (int32_t write = 3; write >= 2; write--) {
        struct controller_ctx ctx = fixture_controller_ctx(fixture);
        quorum = topic_config_pair("pyralog.write.quorum", write == 3 ? "3" : "2");
        CHECK_INT(cluster_topic_alter(&ctx, &alteration, &result, nullptr), PYR_OK);
        CHECK(fixture_commit(fixture, &result));
        CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &topic));
        CHECK_INT(topic.rules.write_quorum, write);
        CHECK_INT(topic.initial_rules.write_quorum, 2);
        CHECK_INT(topic.initial_rules.voter_count, 3);
    }

    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    quorum = topic_config_pair("pyralog.write.quorum", "4");
    CHECK_INT(cluster_topic_alter(&ctx, &alteration, &result, &error), PYR_ERR_INVALID);
    fixture_destroy(fixture);
}

/* -- Deleting and restoring -- */

/* Delete or restore the topic @name, using request id @request. */
static enum pyr_err run_action(struct fixture *fixture,
                               enum cluster_action action,
                               const char *name,
                               uint32_t request)
{
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    struct cluster_topic_selector choice = {.request = fixture_request_id(request), .name = name};
    struct controller_result result;
    enum pyr_err err = action == CLUSTER_ACTION_DELETE
                           ? cluster_topic_delete(&ctx, &choice, &result, nullptr)
                           : cluster_topic_restore(&ctx, &choice, &result, nullptr);
    if (err == PYR_OK) {
        CHECK(fixture_commit(fixture, &result));
    }
    return err;
}

/* TOP-2: a retried delete must not remove a newer topic of the same name. */
TEST(cluster_topic_delete, retry_spares_a_recreated_topic)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct cluster_topic old;
    struct cluster_topic new;
    struct cluster_topic found;
    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 1, &old), PYR_OK);
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 2), PYR_OK);
    CHECK_INT(fixture_create_topic(fixture, "orders", 1, 3, &new), PYR_OK);

    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 2), PYR_OK);

    CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &found));
    CHECK(topic_id_equal(&found.id, &new.id));
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_RESTORE, "orders", 4), PYR_ERR_EXISTS);
    fixture_destroy(fixture);
}

static int32_t epoch_in_round(const void *round, const struct log_id *log)
{
    int32_t number = 0;
    (void)cluster_log_topic(log, &number);
    return number == 1 ? *(const int32_t *)round * EPOCH_NODES + 1 : 0;
}

TEST(cluster_topic_delete, passes_the_epochs_to_the_next_topic)
{
    static const struct {
        int32_t round;
        int purges;
        int32_t floor;
    } steps[] = {
        {5, 0, 6},
        {20, 1, 21}, /* An older topic is purged after this deletion. */
        {0, 2, 23},  /* No epoch is known, and all topics are purged. */
        {TOPIC_ROUND_FLOOR_MAX, 0, 0},
    };
    static struct controller_result result;
    struct fixture *fixture = fixture_create(1, 3, 0);
    const struct cluster_topic_selector orders = {.name = "orders"};
    struct cluster_topic topic;
    CHECK_INT(fixture_create_topic(fixture, "orders", 3, 0, &topic), PYR_OK);

    for (size_t index = 0; index < COUNT_OF(steps); index++) {
        struct controller_ctx ctx = fixture_controller_ctx(fixture);
        ctx.leader_epoch = epoch_in_round;
        ctx.leaders = &steps[index].round;
        CHECK_INT(cluster_topic_delete(&ctx, &orders, &result, nullptr), PYR_OK);
        CHECK(fixture_commit(fixture, &result));
        ctx.now_ms = metadata_image_time_ms(fixture->meta);
        for (int purge = 0; purge < steps[index].purges; purge++) {
            CHECK_INT(cluster_purge_expired_topics(&ctx, 0, &result, nullptr), PYR_OK);
            CHECK(fixture_commit(fixture, &result));
        }
        CHECK_INT(fixture_create_topic(fixture, "orders", 3, 0, &topic), PYR_OK);
        CHECK_INT(topic.round_floor, steps[index].floor);
    }
    CHECK_INT(metadata_image_counts(fixture->meta).topics_purged, 3);
    fixture_destroy(fixture);
}

/* A topic with the floor of a deleted one is taken for its successor. A restored one is not. */
TEST(cluster_topic_delete, gives_each_deletion_of_a_name_a_higher_floor)
{
    static struct controller_result result;
    struct fixture *fixture = fixture_create(1, 3, 0);
    const struct controller_ctx ctx = fixture_controller_ctx(fixture);
    struct cluster_topic first;
    struct cluster_topic second;
    CHECK_INT(fixture_create_topic(fixture, "orders", 3, 0, &first), PYR_OK);
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 1), PYR_OK);
    CHECK_INT(fixture_create_topic(fixture, "orders", 3, 0, &second), PYR_OK);
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 2), PYR_OK);
    const struct cluster_topic_selector selector = {.topic = first.id, .name = "orders"};
    CHECK_INT(cluster_topic_restore(&ctx, &selector, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(fixture, &result));

    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 3), PYR_OK);

    CHECK(metadata_image_topic(fixture->meta, &first.id, &first));
    CHECK(metadata_image_topic(fixture->meta, &second.id, &second));
    CHECK(first.round_floor > second.round_floor);
    fixture_destroy(fixture);
}

/* DCN-2: the most recently deleted topic of a name is restored, even if the clock has not
 * advanced. */
TEST(cluster_topic_restore, picks_the_latest_with_a_stopped_clock)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    for (int round = 0; round < 8; round++) {
        struct cluster_topic topic;
        struct cluster_topic found;
        CHECK_INT(fixture_create_topic(fixture, "orders", 1, 0, &topic), PYR_OK);
        CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
        CHECK_INT(run_action(fixture, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_OK);
        CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &found));
        CHECK(topic_id_equal(&found.id, &topic.id));
        CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
    }
    fixture_destroy(fixture);
}

/* A delete can be undone only during the grace period. The topic is then purged, and much later its
 * record is dropped. */
TEST(cluster_topic_restore, works_only_during_the_grace_period)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    struct cluster_topic topic;
    struct cluster_topic found;
    CHECK_INT(fixture_create_topic(fixture, "orders", 5, 1, &topic), PYR_OK);
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
    CHECK(!metadata_image_topic_by_name(fixture->meta, "orders", &found));
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_OK);
    CHECK(metadata_image_topic_by_name(fixture->meta, "orders", &found));
    CHECK(topic_id_equal(&found.id, &topic.id));
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);

    fixture->now_ms =
        metadata_image_time_ms(fixture->meta); /* The log's time is slightly ahead (DCN-2). */

    static const struct {
        int64_t wait_ms;
        bool is_due;
        uint32_t partitions;
        uint32_t topics;
    } steps[] = {{999, false, 5, 1},
                 {1, true, 0, 1},
                 {CLUSTER_TOMBSTONE_MS - 1, false, 0, 1},
                 {1, true, 0, 0}};

    for (size_t index = 0; index < sizeof steps / sizeof steps[0]; index++) {
        fixture->now_ms += steps[index].wait_ms;
        struct controller_ctx ctx = fixture_controller_ctx(fixture);
        struct controller_result result;
        CHECK_INT(cluster_purge_expired_topics(&ctx, 1000, &result, nullptr), PYR_OK);
        CHECK_INT(result.batch.data != nullptr, steps[index].is_due);
        CHECK(fixture_commit(fixture, &result));
        CHECK_INT(metadata_image_counts(fixture->meta).partitions, steps[index].partitions);
        CHECK_INT(metadata_image_counts(fixture->meta).topics, steps[index].topics);
        CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_ERR_NOT_FOUND);
    }
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_ERR_NOT_FOUND);

    /* A late retry of the create request does not create another topic (TOP-2). */
    CHECK_INT(fixture_create_topic(fixture, "orders", 5, 1, &found), PYR_OK);
    CHECK(topic_id_equal(&found.id, &topic.id));
    CHECK_INT(metadata_image_counts(fixture->meta).topics, 0);
    fixture_destroy(fixture);
}

/* -- Owners -- */

#define ALICE account_of_user(bytes_of_text("alice"))
#define BOB   account_of_user(bytes_of_text("bob"))

static enum pyr_err create_owned(struct fixture *fixture, struct cluster_create_request creation)
{
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    struct controller_result result;

    TRY(cluster_topic_create(&ctx, &creation, &result, nullptr));
    CHECK(fixture_commit(fixture, &result));
    return PYR_OK;
}

static uint64_t charge_of(const struct fixture *fixture, uint64_t account)
{
    struct budget_account accounts[3];
    uint32_t count = budget_read_accounts(fixture->io, accounts, COUNT_OF(accounts));

    for (uint32_t index = 0; index < count; index++) {
        if (accounts[index].id == account) {
            return accounts[index].uses[MEMORY_PARTITIONS];
        }
    }
    return 0;
}

/* Checks TOP-4 and META-3. */
TEST(topic_owner, pays_until_the_topic_is_purged)
{
    struct fixture *fixture = fixture_create(1, 3, 0);
    const uint64_t shared = ACCOUNT_TOPICS;
    const struct cluster_alter_request reset = {.selector.name = "orders",
                                                .partition_count = 6,
                                                .configs.replaces_all = true};
    const uint64_t closed_bytes = TOPIC_MEMORY_BYTES + (6 * PARTITION_MEMORY_BYTES);
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    struct controller_result result;
    CHECK_INT(create_owned(fixture, (struct cluster_create_request){.name = "orders",
                                                                    .owner = {ALICE, {"alice"}},
                                                                    .replication_factor = 1}),
              PYR_OK);
    CHECK_INT(cluster_topic_alter(&ctx, &reset, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(fixture, &result));
    uint32_t hosted = metadata_image_node_load(fixture->meta, (struct node_id){1}).hosted;
    const uint64_t open_bytes = closed_bytes + (hosted * REPLICA_MEMORY_BYTES);
    CHECK(hosted > 0 && hosted < 6);
    CHECK_INT(charge_of(fixture, ALICE), open_bytes);

    /* Apply a compacted log, in which the partitions precede their topic. */
    metadata_image_reset(fixture->meta, fixture->log_end);
    CHECK_INT(charge_of(fixture, ALICE), 0);
    fixture_compact(fixture);
    CHECK_INT(charge_of(fixture, ALICE), open_bytes);

    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
    CHECK_INT(charge_of(fixture, ALICE), closed_bytes);
    CHECK_INT(run_action(fixture, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_OK);
    CHECK_INT(charge_of(fixture, ALICE), open_bytes);
    CHECK_INT(charge_of(fixture, shared), 0);

    CHECK_INT(run_action(fixture, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
    ctx.now_ms += 1000;
    CHECK_INT(cluster_purge_expired_topics(&ctx, 0, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(fixture, &result));
    CHECK_INT(charge_of(fixture, ALICE), 0);
    CHECK_INT(charge_of(fixture, shared), TOPIC_MEMORY_BYTES);
    fixture_destroy(fixture);
}

TEST(topic_owner, leaves_space_for_other_owners_and_for_internal_topics)
{
    struct fixture *fixture = fixture_create(1, 1, 0);
    struct cluster_alter_request growth = {.selector.name = "full", .partition_count = 1};
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    struct controller_result result;
    struct pyr_error error;
    budget_configure(fixture->io, (struct budget_options){.bytes_max = 64 * MIB});
    CHECK_INT(create_owned(fixture, (struct cluster_create_request){.name = "full",
                                                                    .owner = {ALICE, {"alice"}}}),
              PYR_OK);
    for (growth.partition_count = 2; cluster_topic_alter(&ctx, &growth, &result, &error) == PYR_OK;
         growth.partition_count++) {
        CHECK(fixture_commit(fixture, &result) && growth.partition_count < 1000);
    }
    CHECK(strstr(error.message, "its owner (another user) has memory for 0 more"));
    ctx.requester.account = ALICE;
    CHECK_INT(cluster_topic_alter(&ctx, &growth, &result, &error), PYR_ERR_TOO_LARGE);
    CHECK(strstr(error.message, "its owner (user 'alice') has memory for 0 more"));
    CHECK_TEXT(budget_account_name(fixture->io, ALICE).text, "alice");
    CHECK(strstr(error.message, "; delete 1 of its partitions"));

    struct cluster_create_request creation = {.name = "more", .owner = {ALICE, {"alice"}}};
    CHECK_INT(create_owned(fixture, creation), PYR_ERR_TOO_LARGE);
    creation.owner.account = BOB;
    CHECK_INT(create_owned(fixture, creation), PYR_OK);
    creation = (struct cluster_create_request){.name = OFFSETS_TOPIC,
                                               .is_internal = true,
                                               .partition_count = 200};
    CHECK_INT(create_owned(fixture, creation), PYR_OK);
    fixture_destroy(fixture);
}

TEST(topic_owner, cannot_take_all_partitions_of_the_cluster)
{
    enum { STEP = 2500 };

    struct fixture *fixture = fixture_create(1, 1, 0);
    char name[16] = "first";
    struct cluster_create_request creation = {.name = name,
                                              .owner = {ALICE, {"alice"}},
                                              .partition_count = STEP};

    for (int serial = 0; create_owned(fixture, creation) == PYR_OK; serial++) {
        (void)snprintf(name, sizeof name, "topic%d", serial);
    }
    CHECK_INT(metadata_image_owner_counts(fixture->meta, ALICE).partitions,
              CLUSTER_PARTITIONS_MAX / 8 * 7);
    creation.owner.account = BOB;
    CHECK_INT(create_owned(fixture, creation), PYR_OK);
    fixture_destroy(fixture);
}
