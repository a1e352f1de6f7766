/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that compaction bounds the metadata log, and that a node that missed compacted records
 * still reaches the current state.
 *
 * Covers node/applier.c and node/controller/metadata_manager.c after the log start offset has
 * advanced.
 */
#include "base/endian.h"
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "sim/cluster/client.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum {
    NODES = 3,
    /* Changes to one topic; only the newest results are kept. */
    CHANGES = 3 * CLUSTER_REQUESTS_MAX,
    RECORDS_MAX = 5 * CLUSTER_REQUESTS_MAX,
};

static const struct office *office_at(struct town *town, int32_t number)
{
    return town_station(town, number, 0)->office;
}

/* Return a request, with ID @request, that changes a setting of the topic. */
static struct wire_message question_of(struct town *town, uint32_t request)
{
    struct cluster_topic topic;
    CHECK(cluster_meta_topic_named(office_at(town, 0)->meta, ASK_TOPIC, &topic));
    struct wire_message question = {.kind = WIRE_TOPIC_ALTER,
                                    .as.topic_alter = {.timeout_ms = 5000}};
    struct wire_topic_alter *asked = &question.as.topic_alter;
    put_be32(asked->request.value, request);
    memcpy(asked->topic.value, topic.id.value, TOPIC_ID_BYTES);
    asked->settings.retention_ms = 3600000 + request;
    return question;
}

static void alter(struct town *town, uint32_t request)
{
    struct wire_message question = question_of(town, request);
    CHECK_INT(ask_topic(town, NODES - 1, &question), PYR_OK);
}

/* Use small segments for the metadata log, so that old ones can be deleted. */
static void files_shrink(struct town *town)
{
    for (int32_t number = 0; number < NODES; number++) {
        struct partition *partition = office_at(town, number)->log->partition;
        struct partition_options options = partition->options;
        options.segment_bytes = 64 << 10;
        partition_adjust(partition, &options);
    }
}

/* Return how many records the metadata log has at node @number. */
static int64_t records_at(struct town *town, int32_t number)
{
    const struct partition *partition = office_at(town, number)->log->partition;
    return partition->offset_end - partition->offset_start;
}

/* Return whether node @number has a replica of the log of @name. */
static bool has_replica(struct town *town, int32_t number, const char *name)
{
    uint32_t index = folder_shard_of(name, town_stations(town, number));
    return shard_partition_find(town_station(town, number, index)->shard, name) != NULL;
}

/* Query node @number for three seconds. It must never report the topic as missing just because it
 * is still reloading the metadata. */
static void check_never_denies(struct town *town, int32_t number)
{
    uint64_t end_ns = town_now_ns(town) + 3 * S;
    uint32_t answers = 0;
    while (town_now_ns(town) < end_ns) {
        struct wire_topic_name names[1] = {{.name = ask_text(ASK_TOPIC)}};
        struct wire_message question = {.kind = WIRE_METADATA,
                                        .as.metadata = {.topics = names, .topic_count = 1}};
        struct wire_message answer;
        if (town_ask(town, number, &question, S, &answer) &&
            answer.as.metadata_answer.error == PYR_OK) {
            CHECK_INT(answer.as.metadata_answer.topics[0].error, PYR_OK);
            answers++;
        }
    }
    CHECK(answers > 0);
}

/* Check that node @number has the current metadata and the matching replicas. */
static void check_knows(struct town *town, int32_t number)
{
    const struct office *office = office_at(town, number);
    const struct cluster_meta *first = office_at(town, 0)->meta;
    struct cluster_topic topic;
    CHECK_INT(cluster_meta_end(office->meta), cluster_meta_end(first));
    CHECK_INT(cluster_meta_check(office->meta, NULL), PYR_OK);
    CHECK_INT(cluster_meta_counts(office->meta).requests, CLUSTER_REQUESTS_MAX);
    CHECK_INT(cluster_meta_counts(office->meta).nodes, NODES);
    CHECK(cluster_meta_topic_named(office->meta, ASK_TOPIC, &topic));
    CHECK_INT(topic.settings.retention_ms, 3600000 + (CHANGES << 8));
    CHECK(office->is_current);
    CHECK(has_replica(town, number, ASK_TOPIC "-0"));
    CHECK(has_replica(town, number, "late-0"));
    CHECK(!has_replica(town, number, "gone-0"));
}

/* Each change and its result add records, and compaction must keep the log close to its live size.
 * A node that was isolated throughout, and one that restarts, must both recover from the compacted
 * log. */
TEST(metadata, is_compacted_and_reloaded)
{
    struct town *town = town_of(NODES, 1);
    CHECK_INT(ask_create(town, NODES, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(town, NODES, "gone", 2), PYR_OK);
    files_shrink(town);
    town_run(town, S);
    CHECK(has_replica(town, 2, "gone-0"));
    town_cut(town, 0, 2, true);
    town_cut(town, 1, 2, true);
    CHECK_INT(ask_choose(town, NODES - 1, WIRE_TOPIC_DELETE, "gone", 3), PYR_OK);
    CHECK_INT(ask_create(town, NODES - 1, "late", 4), PYR_OK);

    for (uint32_t change = 1; change <= CHANGES; change++) {
        alter(town, change << 8);
    }
    town_run(town, START_WAIT_NS + 10 * S); /* The log start waits this long for a lagging node. */

    CHECK(records_at(town, 0) < RECORDS_MAX);
    int64_t known = cluster_meta_end(office_at(town, 2)->meta);
    CHECK(known < office_at(town, 0)->log->partition->offset_start);
    town_cut(town, 0, 2, false);
    town_cut(town, 1, 2, false);
    check_never_denies(town, 2);
    town_crash(town, 1);
    town_start(town, 1);
    town_run(town, 20 * S);
    for (int32_t number = 0; number < NODES; number++) {
        check_knows(town, number);
    }
    town_destroy(town);
}

static void answer_drop(void *ctx, const struct wire_message *answer)
{
    CHECK(!ctx);
    CHECK_INT(answer->kind, WIRE_TOPIC_ALTER_ANSWER);
}

/* The controller's periodic tasks must run even when requests are always queued. Otherwise deleted
 * topics are never purged and reassignments never finish. */
TEST(metadata, runs_periodic_tasks_under_load)
{
    struct town *town = town_create(
        &(struct town_options){.nodes = 1, .seed = 2, .grace_ns = S, .answered = answer_drop});
    town_start(town, 0);
    town_run(town, 5 * S);
    CHECK_INT(ask_create(town, 1, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(town, 1, "gone", 2), PYR_OK);
    CHECK_INT(ask_choose(town, 1, WIRE_TOPIC_DELETE, "gone", 3), PYR_OK);
    town_slow_disk(town, 0, 20 * MS);

    for (uint32_t change = 1; change <= 600; change++) {
        struct wire_message question = question_of(town, change << 8);
        question.correlation = TOWN_POSTED + change;
        town_post(town, 0, &question);
    }
    town_run(town, 3 * S);

    CHECK(office_at(town, 0)->asking.first);
    CHECK_INT(cluster_meta_counts(office_at(town, 0)->meta).topics_gone, 1);
    town_destroy(town);
}
