/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partitions that have lost all of their replicas: metadata/lost_partition.c, and what a node
 * does with such a partition's old replica, its uploaded records and its coordinators.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/damage_fixture.h"

enum { TEXT_BYTES = 256, SECONDS_MAX = 60 };

static void wait_s(struct cluster_sim *cluster, uint64_t seconds)
{
    cluster_sim_run(cluster, seconds * NS_PER_S);
}

static const struct metadata_view *view_on(struct cluster_sim *cluster, int32_t number)
{
    return service_metadata(cluster_sim_broker(cluster, number, 0));
}

/* Do what `pyralog cluster elect --accept-loss` does for @log, as node @number knows it. */
static enum pyr_err recreate(struct cluster_sim *cluster, int32_t number, struct log_id log)
{
    const struct metadata_view *view = view_on(cluster, number);
    struct wire_message response;
    struct wire_message request = {
        .kind = WIRE_PARTITION_RECREATE,
        .as.partition_recreate = {log, view_partition_by_log(view, &log)->reassignments, 5000}};

    CHECK(view->controller.value > 0);
    CHECK(cluster_sim_request(cluster, view->controller.value - 1, &request, 6 * NS_PER_S,
                              &response));
    return response.as.outcome.error;
}

/* Move @log to @count nodes from number @first on. */
static void move(struct cluster_sim *cluster,
                 int32_t nodes,
                 struct log_id log,
                 int32_t first,
                 int32_t count)
{
    struct wire_replica_node targets[REPLICATION_FACTOR_MAX];
    struct wire_message request = {.kind = WIRE_PARTITION_MOVE,
                                   .as.partition_move = {.log = log,
                                                         .nodes = targets,
                                                         .node_count = (uint32_t)count,
                                                         .timeout_ms = 5000}};

    for (int32_t index = 0; index < count; index++) {
        targets[index].node.value = first + index + 1;
    }
    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
}

static void replace_disk(struct cluster_sim *cluster, int32_t number)
{
    if (cluster_sim_is_up(cluster, number)) {
        cluster_sim_crash(cluster, number);
    }
    cluster_sim_disk_replace(cluster, number);
    cluster_sim_start(cluster, number);
}

/* -- A user's topic -- */

/* A partition with the records "abc", whose replicas are on the last nodes of the cluster. */
struct scene {
    struct cluster_sim *cluster;
    int32_t nodes;
    int32_t holder; /* The first of those nodes. */
    struct log_id log;
    int32_t epoch; /* Of the records. */
};

static int32_t await_leader(struct scene *scene)
{
    int32_t leader = -1;

    for (int seconds = 0; leader < 0; seconds++) {
        CHECK(seconds < SECONDS_MAX);
        wait_s(scene->cluster, 1);
        CHECK(ask_partition(scene->cluster, 0, ASK_TOPIC, &scene->log, &leader));
    }
    wait_s(scene->cluster, 1);
    return leader;
}

static void append(struct scene *scene, const char *value, int64_t offset)
{
    int32_t leader = await_leader(scene);
    const struct wire_produce_response response =
        ask_produce(scene->cluster, leader, &scene->log, value);

    CHECK_INT(response.error, PYR_OK);
    CHECK_INT(response.offset, offset);
}

static void expect_records(struct scene *scene, const char *expected)
{
    char text[TEXT_BYTES];

    ask_read(scene->cluster, await_leader(scene), &scene->log, text);
    CHECK_TEXT(text, expected);
}

static struct scene scene_start(int32_t nodes, int32_t replicas)
{
    struct scene scene = {.nodes = nodes, .holder = nodes - replicas};
    struct wire_message create = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = ask_text(ASK_TOPIC), .partition_count = 1, .timeout_ms = 5000}};

    scene.cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = nodes,
                                      .seed = case_seed(1),
                                      .link_ns = NS_PER_MS,
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr});
    cluster_sim_start_nodes(scene.cluster, nodes);
    wait_s(scene.cluster, 5);
    sim_put_settings(&create, (struct sim_settings){.replication_factor = (uint32_t)replicas});
    CHECK_INT(ask_topic_change(scene.cluster, nodes, &create), PYR_OK);
    append(&scene, "a", 0);
    move(scene.cluster, nodes, scene.log, scene.holder, replicas);
    wait_s(scene.cluster, 10);
    append(&scene, "b", 1);
    append(&scene, "c", 2);
    scene.epoch = view_leader(view_partition_by_log(view_on(scene.cluster, 0), &scene.log)).epoch;
    return scene;
}

/* Return whether node @number has a segment of the partition in quarantine. */
static bool has_quarantined_segment(struct scene *scene, int32_t number)
{
    const struct sim_disk *disk = cluster_sim_disk(scene->cluster, number);

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        char path[PATH_BYTES_MAX] = "";
        int64_t bytes =
            sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (bytes > 0 && strstr(path, "/quarantine/" ASK_TOPIC) && strstr(path, ".log")) {
            return true;
        }
    }
    return false;
}

static void check_goes_on_empty(int32_t nodes, int32_t replicas)
{
    struct scene scene = scene_start(nodes, replicas);
    CHECK_INT(recreate(scene.cluster, 0, scene.log), PYR_ERR_CONDITION);
    for (int32_t number = scene.holder; number < nodes; number++) {
        replace_disk(scene.cluster, number);
    }
    wait_s(scene.cluster, 20);

    CHECK_INT(recreate(scene.cluster, 0, scene.log), PYR_OK);

    for (int64_t offset = 0; offset < 4; offset++) {
        append(&scene, "z", offset);
    }
    expect_records(&scene, "zzzz");
    CHECK(!has_quarantined_segment(&scene, scene.holder));

    /* A consumer that has read the lost records must not skip the new ones silently. */
    struct wire_message response;
    struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .shard = ASK_SHARD,
        .as.fetch = {.log = scene.log, .offset = 3, .bytes_max = MIB, .epoch = scene.epoch}};
    CHECK(cluster_sim_request(scene.cluster, await_leader(&scene), &fetch, NS_PER_S, &response));
    CHECK(response.as.fetch_response.has_diverged);
    CHECK_INT(response.as.fetch_response.divergence.end, 0);
    cluster_sim_destroy(scene.cluster);
}

TEST(lost_partition, goes_on_empty_and_tells_its_consumers)
{
    check_goes_on_empty(3, 1);
    check_goes_on_empty(6, 3);
}

TEST(lost_partition, leaves_a_node_that_is_down_and_keeps_its_records_if_it_returns)
{
    for (int is_paused = 0; is_paused <= 1; is_paused++) {
        struct scene scene = scene_start(3, 1);
        if (is_paused) {
            cluster_sim_pause(scene.cluster, scene.holder, true);
        } else {
            cluster_sim_crash(scene.cluster, scene.holder);
        }
        wait_s(scene.cluster, 20);
        CHECK_INT(recreate(scene.cluster, 0, scene.log), PYR_OK);
        append(&scene, "z", 0);

        if (is_paused) {
            cluster_sim_pause(scene.cluster, scene.holder, false);
        } else {
            cluster_sim_start(scene.cluster, scene.holder);
        }
        wait_s(scene.cluster, 20);

        CHECK(ask_produce(scene.cluster, scene.holder, &scene.log, "d").error != PYR_OK);
        CHECK(has_quarantined_segment(&scene, scene.holder));
        expect_records(&scene, "z");
        cluster_sim_destroy(scene.cluster);
    }
}

TEST(lost_partition, an_old_disk_that_replaces_the_new_one_serves_nothing)
{
    struct scene scene = scene_start(3, 1);
    cluster_sim_crash(scene.cluster, scene.holder);
    struct sim_disk *old_disk = sim_disk_copy(cluster_sim_disk(scene.cluster, scene.holder));
    replace_disk(scene.cluster, scene.holder);
    wait_s(scene.cluster, 20);
    CHECK_INT(recreate(scene.cluster, 0, scene.log), PYR_OK);
    append(&scene, "z", 0);

    cluster_sim_crash(scene.cluster, scene.holder);
    cluster_sim_disk_restore(scene.cluster, scene.holder, old_disk);
    cluster_sim_start(scene.cluster, scene.holder);
    for (int turn = 0; turn < 200; turn++) {
        cluster_sim_run(scene.cluster, NS_PER_S / 10);
        CHECK(ask_produce(scene.cluster, scene.holder, &scene.log, "d").error != PYR_OK);
    }

    CHECK(has_quarantined_segment(&scene, scene.holder));
    CHECK_INT(recreate(scene.cluster, 0, scene.log), PYR_OK);
    append(&scene, "y", 0);
    cluster_sim_destroy(scene.cluster);
    sim_disk_destroy(old_disk);
}

/* -- The cluster's own topics -- */

static struct damage_fixture fixture;

static void check_no_failure(const char *failure)
{
    CHECK_TEXT(failure ? failure : "", "");
}

/* Check that groups, transactions and schemas work again, also after a restart. */
static void check_works_again(void)
{
    fixture.producer = -1;
    check_no_failure(damage_fixture_write(&fixture));
    check_no_failure(damage_fixture_check(&fixture, false));
    cluster_sim_crash(fixture.cluster, 0);
    cluster_sim_start(fixture.cluster, 0);
    check_no_failure(damage_fixture_check(&fixture, false));
    damage_fixture_stop(&fixture);
}

enum { LOGS_MAX = 64, REPLICAS = 3 };

/* Move the own topics to the last three of six nodes, and the others to the first three. Store the
 * logs of the former in @ret_logs, and return their number. */
static size_t separate_own_topics(struct log_id *ret_logs)
{
    size_t count = 0;

    for (uint32_t index = 0; index < view_on(fixture.cluster, 0)->topic_count; index++) {
        const struct view_topic *topic = view_on(fixture.cluster, 0)->topics[index];
        const struct cluster_topic record = topic->topic;
        bool is_own = topic_is_own(topic->name);
        for (int32_t number = 0; number < record.partition_count; number++) {
            const struct log_id log = cluster_log_id(&record.id, number);
            move(fixture.cluster, fixture.nodes, log, is_own ? REPLICAS : 0, REPLICAS);
        }
        for (int32_t number = 0; is_own && number < record.partition_count; number++) {
            CHECK(count < LOGS_MAX);
            ret_logs[count++] = cluster_log_id(&record.id, number);
        }
    }
    wait_s(fixture.cluster, 30);
    return count;
}

TEST(lost_partition, offsets_transactions_and_schemas_go_on_empty)
{
    struct log_id logs[LOGS_MAX];
    damage_fixture_start(&fixture, 2 * REPLICAS);
    size_t count = separate_own_topics(logs);
    for (int32_t number = REPLICAS; number < fixture.nodes; number++) {
        replace_disk(fixture.cluster, number);
    }
    wait_s(fixture.cluster, 20);

    for (size_t index = 0; index < count; index++) {
        CHECK_INT(recreate(fixture.cluster, 0, logs[index]), PYR_OK);
    }

    check_works_again();
}

/* Delete the files of each log whose name contains @topic from the only node. */
static void delete_files_of(const char *topic)
{
    struct sim_disk *disk = cluster_sim_disk(fixture.cluster, 0);

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        char path[PATH_BYTES_MAX] = "";
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, topic)) {
            sim_damage_delete(disk, path);
        }
    }
}

/* Do what `pyralog topic accept-loss` does for @hosted. Return whether it was damaged. */
static bool accept_loss_of(const struct hosted_partition *hosted)
{
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_ACCEPT_LOSS,
                                   .shard = hosted->key,
                                   .as.accept_loss.log = hosted->id};

    for (int seconds = 0;; seconds++) {
        CHECK(seconds < SECONDS_MAX);
        CHECK(cluster_sim_request(fixture.cluster, 0, &request, NS_PER_S, &response));
        CHECK_INT(response.as.outcome.error, PYR_OK);
        if (!response.as.accept_loss_response.is_damaged) {
            return seconds > 0;
        }
        wait_s(fixture.cluster, 1);
    }
}

/* Accept the losses of the only node's partitions, and return how many had one. */
static int accept_all_losses(void)
{
    int count = 0;

    for (uint32_t shard = 0; shard < cluster_sim_shard_count(fixture.cluster, 0); shard++) {
        const struct hosted_partition *one = cluster_sim_broker(fixture.cluster, 0, shard)->all;
        for (; one; one = one->all_next) {
            count += accept_loss_of(one);
        }
    }
    return count;
}

/* A single node knows from its checkpoint where each log ended, so the loss is a gap. */
TEST(lost_partition, a_single_node_gives_up_its_offsets_transactions_or_schemas)
{
    static const char *const topics[] = {OFFSETS_TOPIC, TXN_TOPIC, REGISTRY_TOPIC};

    for (size_t index = 0; index < COUNT_OF(topics); index++) {
        damage_fixture_start(&fixture, 1);
        damage_fixture_shut_down(&fixture, 0);
        delete_files_of(topics[index]);
        cluster_sim_start(fixture.cluster, 0);
        wait_s(fixture.cluster, 10);

        CHECK(accept_all_losses() > 0);
        if (strcmp(topics[index], OFFSETS_TOPIC) == 0) {
            /* The checkpoint has the group's last offset, but not the record of its kind. */
            member_client_send(&fixture.workers,
                               &(struct sim_member_request){.api = KAFKA_API_DeleteGroups});
            wait_s(fixture.cluster, 1);
            member_client_poll(&fixture.workers);
        }
        int64_t producer = fixture.producer;
        check_works_again();
        CHECK_INT(fixture.producer != producer, strcmp(topics[index], TXN_TOPIC) == 0);
    }
}
