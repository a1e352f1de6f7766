/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the controller's topic operations and their error messages. Also covers
 * metadata/result.c, metadata/image.c, metadata/query.c, metadata/index.c, metadata/check.c,
 * metadata/nodes.c, metadata/partitions.c and metadata/periodic.c.
 */
#include "lib/case.h"
#include "metadata_case.h"

/* -- Creating -- */

/* Checks TOP-3. */
TEST(cluster_topic_create, gives_each_partition_its_replicas)
{
    struct town *town = town_create(1, 5, 0);
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 10, 0, &topic), PYR_OK);

    struct cluster_topic found;
    CHECK(cluster_meta_topic_named(town->meta, "orders", &found));
    CHECK(topic_id_equal(&found.id, &topic.id));
    CHECK_INT(found.rules.voter_count, 3);
    CHECK_INT(found.rules.write_quorum, 2);
    struct cluster_partition partition = {.topic = topic.id, .number = -1};
    int32_t count = 0;
    while (cluster_meta_partition_next(town->meta, &partition)) {
        CHECK_INT(partition.replica_count, 3);
        CHECK(!partition.is_opened);
        count++;
    }
    CHECK_INT(count, 10);
    town_destroy(town);
}

/* TOP-2: a client that retries after a lost response gets the topic that it created. */
TEST(cluster_topic_create, gives_a_retry_the_first_result)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_topic first;
    struct cluster_topic again;
    struct cluster_topic other;
    CHECK_INT(town_create_topic(town, "orders", 1, 7, &first), PYR_OK);
    int64_t end = town->log_end;

    CHECK_INT(town_create_topic(town, "orders", 1, 7, &again), PYR_OK);
    enum pyr_err err = town_create_topic(town, "orders", 1, 8, &other);

    CHECK(topic_id_equal(&first.id, &again.id));
    CHECK_INT(town->log_end, end);
    CHECK_INT(err, PYR_ERR_EXISTS);
    CHECK_INT(town_create_topic(town, "others", 1, 7, &other), PYR_ERR_INVALID);
    town_destroy(town);
}

/* DCN-1, TOP-1: a controller with a stale image could create the same name twice, so its batch must
 * be rejected. */
TEST(cluster_topic_create, fails_on_an_old_fold)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_desk desk = town_desk(town);
    uint8_t *memory = malloc(CLUSTER_DECISION_BYTES_MAX);
    desk.memory.data = memory;
    struct cluster_creation creation = {.name = "orders"};
    struct cluster_decision stale;
    struct cluster_topic topic;
    CHECK_INT(cluster_topic_create(&desk, &creation, &stale, NULL), PYR_OK);
    CHECK_INT(town_create_topic(town, "orders", 1, 0, &topic), PYR_OK);

    CHECK(!town_commit(town, &stale));

    free(memory);
    town_destroy(town);
}

TEST(cluster_topic_create, says_what_is_wrong)
{
    static const struct {
        struct cluster_creation creation;
        enum pyr_err err;
        const char *message;
    } cases[] = {
        {{.name = ""}, PYR_ERR_INVALID, "a topic name must be 1 to 249 characters long"},
        {{.name = "a b"},
         PYR_ERR_INVALID,
         "invalid topic name 'a b': only letters, digits, '.', '_' and '-' are allowed"},
        {{.name = ".."},
         PYR_ERR_INVALID,
         "invalid topic name '..': it must not consist only of dots"},
        {{.name = "__meta"},
         PYR_ERR_INVALID,
         "invalid topic name '__meta': the prefix '__' is reserved for internal topics"},
        {{.name = "a", .partition_count = 10001},
         PYR_ERR_INVALID,
         "topic 'a': 10001 partitions: the count must be between 1 and 10000"},
        {{.name = "a", .rules = {3, 1, 1, false}},
         PYR_ERR_INVALID,
         "topic 'a': write_quorum (1) + read_quorum (1) must be greater than the number of voters "
         "(3): raise one, or set unclean_election to accept that a failover may lose acknowledged "
         "records"},
        {{.name = "a", .rules = {8, 5, 5, false}},
         PYR_ERR_INVALID,
         "topic 'a': 8 replicas: at most 7 are supported"},
        {{.name = "a", .rules = {5, 3, 3, false}},
         PYR_ERR_INVALID,
         "topic 'a': 5 replicas need as many nodes, but the cluster has only 3"},
        {{.name = "a", .settings.segment_bytes = 1},
         PYR_ERR_INVALID,
         "topic 'a': segment_bytes 1 must be between 4096 and 2147483647"},
    };
    struct town *town = town_create(1, 3, 0);
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct cluster_desk desk = town_desk(town);
        struct cluster_decision decision;
        struct pyr_error error = {0};
        CHECK_INT(cluster_topic_create(&desk, &cases[index].creation, &decision, &error),
                  cases[index].err);
        CHECK_TEXT(error.message, cases[index].message);
    }
    town_destroy(town);
}

TEST(cluster_topic_create, makes_topics_that_are_the_clusters_own)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_desk desk = town_desk(town);
    struct cluster_creation creation = {.name = "__offsets",
                                        .is_own = true,
                                        .settings.policy = PARTITION_POLICY_BATCH};
    struct cluster_decision decision;
    CHECK_INT(cluster_topic_create(&desk, &creation, &decision, NULL), PYR_OK);
    CHECK(town_commit(town, &decision));

    struct cluster_choice choice = {.name = "__offsets"};
    struct pyr_error error = {0};
    enum pyr_err err = cluster_topic_delete(&desk, &choice, &decision, &error);

    CHECK_INT(err, PYR_ERR_INVALID);
    CHECK_TEXT(error.message, "topic '__offsets' is internal and cannot be changed");
    struct cluster_topic topic;
    CHECK(cluster_meta_topic_named(town->meta, "__offsets", &topic));
    CHECK_INT(topic.settings.interval_ms, SYNC_INTERVAL_MS_DEFAULT);
    town_destroy(town);
}

/* -- Altering -- */

/* Unsupported changes are rejected with a reason. Others are applied, unless the topic was modified
 * concurrently. */
TEST(cluster_topic_alter, changes_what_it_can)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 2, 0, &topic), PYR_OK);
    CHECK(cluster_meta_topic_named(town->meta, "orders", &topic));
    struct cluster_alteration good = {.choice.topic = topic.id,
                                      .version = topic.version,
                                      .settings.segment_bytes = 8192,
                                      .settings.retention_ms = 1000,
                                      .settings.retention_bytes = 65536,
                                      .settings.is_compacted = true};
    struct cluster_alteration refused[4] = {good, good, good, good};
    refused[0].partition_count = 1;
    refused[1].rules.unclean_election = true;
    refused[2].rules.voter_count = 5;
    refused[3].rules.voter_count = 8;
    good.settings.policy = PARTITION_POLICY_BATCH;
    static const char *const messages[] = {
        "topic 'orders': it has 2 partitions, and the partition count cannot be reduced",
        "topic 'orders': changing unclean_election is not supported; create a new topic instead",
        "topic 'orders': not enough live nodes for 5 replicas: found 3",
        "topic 'orders': 8 replicas: at most 7 are supported",
    };

    struct cluster_decision decision;
    for (size_t index = 0; index < sizeof refused / sizeof refused[0]; index++) {
        struct cluster_desk desk = town_desk(town);
        struct pyr_error error = {0};
        CHECK_INT(cluster_topic_alter(&desk, &refused[index], &decision, &error),
                  index < 2 ? PYR_ERR_UNSUPPORTED : PYR_ERR_INVALID);
        CHECK_TEXT(error.message, messages[index]);
    }
    struct cluster_desk desk = town_desk(town);
    CHECK_INT(cluster_topic_alter(&desk, &good, &decision, NULL), PYR_OK);
    CHECK(town_commit(town, &decision));

    CHECK(cluster_meta_topic_named(town->meta, "orders", &topic));
    CHECK_INT(topic.settings.segment_bytes, 8192);
    CHECK_INT(topic.settings.policy, PARTITION_POLICY_BATCH);
    CHECK_INT(topic.settings.interval_ms, SYNC_INTERVAL_MS_DEFAULT);
    CHECK(topic.version > good.version);
    CHECK_INT(cluster_topic_alter(&desk, &good, &decision, NULL), PYR_ERR_CONDITION);
    town_destroy(town);
}

/* Check the replica count of each partition of @topic, and return the number of partitions. */
static int32_t partitions_of(const struct town *town, const struct cluster_topic *topic)
{
    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    int32_t count = 0;
    while (cluster_meta_partition_next(town->meta, &partition)) {
        CHECK_INT(partition.number, count++);
        CHECK_INT(partition.replica_count, topic->rules.voter_count);
        CHECK(partition.first_count == 0 ||
              partition.first_count == topic->first_rules.voter_count);
    }
    return count;
}

/* TOP-3: partitions can be added even after the replication factor has changed. They start with the
 * topic's initial quorums. */
TEST(cluster_topic_alter, adds_partitions)
{
    for (int32_t copies = 2; copies <= 4; copies++) {
        struct town *town = town_create(1, 5, 0);
        struct cluster_topic topic;
        struct cluster_decision decision;
        struct pyr_error error = {0};
        CHECK_INT(town_create_topic(town, "orders", 2, 0, &topic), PYR_OK);
        struct cluster_alteration alteration = {.choice.topic = topic.id,
                                                .partition_count = 5,
                                                .rules.voter_count = copies};

        struct cluster_desk desk = town_desk(town);
        CHECK_INT(cluster_topic_alter(&desk, &alteration, &decision, NULL), PYR_OK);
        CHECK(town_commit(town, &decision));
        desk = town_desk(town);
        alteration.partition_count = 7;
        CHECK_INT(cluster_topic_alter(&desk, &alteration, &decision, NULL), PYR_OK);
        CHECK(town_commit(town, &decision));

        CHECK(cluster_meta_topic_named(town->meta, "orders", &topic));
        CHECK_INT(partitions_of(town, &topic), 7);
        CHECK_INT(cluster_meta_check(town->meta, &error), PYR_OK);
        alteration.partition_count = TOPIC_PARTITIONS_MAX + 1;
        CHECK_INT(cluster_topic_alter(&desk, &alteration, &decision, &error), PYR_ERR_INVALID);
        town_destroy(town);
    }
}

/* The initial quorums stay on record, because an empty replica starts with them. */
TEST(cluster_topic_alter, changes_quorums_and_remembers_the_first)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_topic topic;
    CHECK_INT(town_create_topic(town, "orders", 2, 0, &topic), PYR_OK);
    struct cluster_alteration alteration = {.choice.topic = topic.id, .rules.write_quorum = 3};
    struct cluster_decision decision;
    struct pyr_error error = {0};

    for (int32_t write = 3; write >= 2; write--) {
        struct cluster_desk desk = town_desk(town);
        alteration.rules.write_quorum = write;
        CHECK_INT(cluster_topic_alter(&desk, &alteration, &decision, NULL), PYR_OK);
        CHECK(town_commit(town, &decision));
        CHECK(cluster_meta_topic_named(town->meta, "orders", &topic));
        CHECK_INT(topic.rules.write_quorum, write);
        CHECK_INT(topic.first_rules.write_quorum, 2);
        CHECK_INT(topic.first_rules.voter_count, 3);
    }

    struct cluster_desk desk = town_desk(town);
    alteration.rules.write_quorum = 1;
    CHECK_INT(cluster_topic_alter(&desk, &alteration, &decision, &error), PYR_ERR_INVALID);
    town_destroy(town);
}

/* -- Deleting and restoring -- */

/* Delete or restore the topic @name, using request id @request. */
static enum pyr_err carry_out(struct town *town,
                              enum cluster_action action,
                              const char *name,
                              uint32_t request)
{
    struct cluster_desk desk = town_desk(town);
    struct cluster_choice choice = {.request = town_request(request), .name = name};
    struct cluster_decision decision;
    enum pyr_err err = action == CLUSTER_ACTION_DELETE
                           ? cluster_topic_delete(&desk, &choice, &decision, NULL)
                           : cluster_topic_restore(&desk, &choice, &decision, NULL);
    if (err == PYR_OK) {
        CHECK(town_commit(town, &decision));
    }
    return err;
}

/* TOP-2: a retried delete must not remove a newer topic of the same name. */
TEST(cluster_topic_delete, tried_again_spares_the_namesake)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_topic old;
    struct cluster_topic new;
    struct cluster_topic found;
    CHECK_INT(town_create_topic(town, "orders", 1, 1, &old), PYR_OK);
    CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 2), PYR_OK);
    CHECK_INT(town_create_topic(town, "orders", 1, 3, &new), PYR_OK);

    CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 2), PYR_OK);

    CHECK(cluster_meta_topic_named(town->meta, "orders", &found));
    CHECK(topic_id_equal(&found.id, &new.id));
    CHECK_INT(carry_out(town, CLUSTER_ACTION_RESTORE, "orders", 4), PYR_ERR_EXISTS);
    town_destroy(town);
}

/* DCN-2: the most recently deleted topic of a name is restored, even if the clock has not
 * advanced. */
TEST(cluster_topic_restore, takes_the_last_though_the_clock_stands)
{
    struct town *town = town_create(1, 3, 0);
    for (int round = 0; round < 8; round++) {
        struct cluster_topic topic;
        struct cluster_topic found;
        CHECK_INT(town_create_topic(town, "orders", 1, 0, &topic), PYR_OK);
        CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
        CHECK_INT(carry_out(town, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_OK);
        CHECK(cluster_meta_topic_named(town->meta, "orders", &found));
        CHECK(topic_id_equal(&found.id, &topic.id));
        CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
    }
    town_destroy(town);
}

/* A delete can be undone only during the grace period. The topic is then purged, and much later its
 * record is dropped. */
TEST(cluster_topic_restore, works_until_the_grace_is_over)
{
    struct town *town = town_create(1, 3, 0);
    struct cluster_topic topic;
    struct cluster_topic found;
    CHECK_INT(town_create_topic(town, "orders", 5, 1, &topic), PYR_OK);
    CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);
    CHECK(!cluster_meta_topic_named(town->meta, "orders", &found));
    CHECK_INT(carry_out(town, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_OK);
    CHECK(cluster_meta_topic_named(town->meta, "orders", &found));
    CHECK(topic_id_equal(&found.id, &topic.id));
    CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 0), PYR_OK);

    town->now_ms = cluster_meta_time_ms(town->meta); /* The log's time is slightly ahead (DCN-2). */

    static const struct {
        int64_t wait_ms;
        bool is_due;
        uint32_t partitions;
        uint32_t topics;
    } steps[] = {{999, false, 5, 1},
                 {1, true, 0, 1},
                 {CLUSTER_GONE_MS - 1, false, 0, 1},
                 {1, true, 0, 0}};

    for (size_t index = 0; index < sizeof steps / sizeof steps[0]; index++) {
        town->now_ms += steps[index].wait_ms;
        struct cluster_desk desk = town_desk(town);
        struct cluster_decision decision;
        CHECK_INT(cluster_topics_sweep(&desk, 1000, &decision, NULL), PYR_OK);
        CHECK_INT(decision.batch.data != NULL, steps[index].is_due);
        CHECK(town_commit(town, &decision));
        CHECK_INT(cluster_meta_counts(town->meta).partitions, steps[index].partitions);
        CHECK_INT(cluster_meta_counts(town->meta).topics, steps[index].topics);
        CHECK_INT(carry_out(town, CLUSTER_ACTION_DELETE, "orders", 0), PYR_ERR_NOT_FOUND);
    }
    CHECK_INT(carry_out(town, CLUSTER_ACTION_RESTORE, "orders", 0), PYR_ERR_NOT_FOUND);

    /* A late retry of the create request does not create another topic (TOP-2). */
    CHECK_INT(town_create_topic(town, "orders", 5, 1, &found), PYR_OK);
    CHECK(topic_id_equal(&found.id, &topic.id));
    CHECK_INT(cluster_meta_counts(town->meta).topics, 0);
    town_destroy(town);
}
