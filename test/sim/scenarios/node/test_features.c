/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs nodes without any feature, and with a toy feature whose task the tests steer.
 * Covers node/feature/feature.c and node/feature/task.c.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"

enum { NODES = 3 };

/* -- The toy feature: one task on the leader of the test's topic -- */

static struct {
    bool must_fail;
    uint32_t attempt_count;
    uint32_t started_count;
    uint32_t stopped_count;
    uint32_t logged_count;
    uint32_t shard_count;
    struct broker_shard *broker; /* Where the task last ran. */
} toy;

struct toy_state {
    struct task *task;
};

static const struct feature toy_feature;

static enum task_result try_toy(struct task *task)
{
    CHECK(replica_status(task->hosted->replica).role == CONSENSUS_LEADER); /* TSK-1 */
    toy.broker = task->broker;
    if (!toy.must_fail) {
        return task->failure_count > 0 ? TASK_REPEAT : task_await_partition(task);
    }
    toy.attempt_count++;
    return task_fail(task, "the toy is broken");
}

static void stop_toy(struct task *task)
{
    ((struct toy_state *)feature_state(task->hosted, &toy_feature))->task = nullptr;
    toy.stopped_count++;
}

static const struct task_kind toy_task = {
    .activity = "playing",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct task),
    .steps = {try_toy},
    .stop = stop_toy,
};

static enum pyr_err open_toy(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    if (hosted_is_of_topic(hosted, ASK_TOPIC) &&
        !feature_create_state(hosted, &toy_feature, reterr)) {
        return PYR_ERR_NO_MEMORY;
    }
    return PYR_OK;
}

static bool poll_toy(struct hosted_partition *hosted, void *state)
{
    struct toy_state *own = state;

    CHECK(hosted_is_of_topic(hosted, ASK_TOPIC));
    if (!own->task && replica_leads(hosted->replica, nullptr)) {
        own->task = task_start(&toy_task, hosted);
        toy.started_count++;
    }
    return false;
}

static void open_toy_shard(struct broker_shard *, void *)
{
    toy.shard_count++;
}

static const struct feature toy_feature = {
    .open_shard = open_toy_shard,
    .partition_bytes = sizeof(struct toy_state),
    .open = open_toy,
    .poll = poll_toy,
};

static const struct feature_list no_features;
static const struct feature_list only_toy = {(const struct feature *[]){&toy_feature}, 1};

/* -- The cluster -- */

struct toy_world {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
};

static void count_retries(void *, int32_t, const char *event, const char *text)
{
    if (strcmp(event, "task_retrying") == 0) {
        CHECK_TEXT(text, "log '" ASK_TOPIC "-0': playing: the toy is broken");
        toy.logged_count++;
    }
}

static struct toy_world start_with(const struct feature_list *features)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = case_seed(1),
                                                .link_ns = NS_PER_MS,
                                                .shards = {1, 2, 3},
                                                .features = features,
                                                .on_log = count_retries};
    struct toy_world world = {.cluster = cluster_sim_create(&options)};

    memset(&toy, 0, sizeof toy);
    cluster_sim_start_nodes(world.cluster, NODES);
    cluster_sim_run(world.cluster, 10 * NS_PER_S);
    CHECK_INT(ask_create(world.cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    CHECK(ask_partition(world.cluster, 0, ASK_TOPIC, &world.log, &world.leader));
    CHECK((toy.shard_count > 0) == (features->count > 0));
    return world;
}

TEST(features, are_not_needed_to_produce_and_fetch)
{
    struct toy_world world = start_with(&no_features);
    struct wire_message request = {.kind = WIRE_PRODUCER_LIST,
                                   .shard = ASK_SHARD,
                                   .as.producer_list.log = world.log};
    struct wire_message response;
    char text[64] = "";

    CHECK_INT(ask_append(world.cluster, NODES, &world.log, "a"), 0);
    CHECK_INT(ask_append(world.cluster, NODES, &world.log, "b"), 1);
    ask_read(world.cluster, world.leader, &world.log, text);
    CHECK_TEXT(text, "ab");
    CHECK(cluster_sim_request(world.cluster, world.leader, &request, NS_PER_S, &response));
    CHECK_INT(response.as.outcome.error, PYR_ERR_UNSUPPORTED);
    cluster_sim_destroy(world.cluster);
}

/* Checks TSK-2. */
TEST(features, lose_their_tasks_with_the_epoch_and_the_replica)
{
    struct toy_world world = start_with(&only_toy);
    CHECK_INT(toy.started_count, 1);

    cluster_sim_cut(world.cluster, world.leader, (world.leader + 1) % NODES, true);
    cluster_sim_cut(world.cluster, world.leader, (world.leader + 2) % NODES, true);
    cluster_sim_run(world.cluster, 10 * NS_PER_S);
    CHECK_INT(toy.started_count, 2);
    CHECK_INT(toy.stopped_count, 1);

    CHECK_INT(ask_delete_or_restore(world.cluster, NODES, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    CHECK_INT(toy.stopped_count, toy.started_count);
    cluster_sim_destroy(world.cluster);
}

TEST(features, have_a_failing_task_retried_and_reported)
{
    struct toy_world world = start_with(&only_toy);
    toy.must_fail = true;
    (void)ask_append(world.cluster, NODES, &world.log, "a"); /* This wakes the task. */

    cluster_sim_run(world.cluster, 500 * NS_PER_MS);
    CHECK(toy.attempt_count >= 5 && toy.attempt_count <= 12);
    CHECK_INT(toy.logged_count, 0);
    CHECK_INT(health_problem_count(toy.broker, false), 0);

    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    toy.attempt_count = 0;
    cluster_sim_run(world.cluster, 10 * NS_PER_S);
    CHECK_INT(toy.attempt_count, 10);
    CHECK_INT(toy.logged_count, 1);
    CHECK_INT(health_problem_count(toy.broker, false), 1);
    cluster_sim_run(world.cluster, 60 * NS_PER_S);
    CHECK_INT(toy.logged_count, 2);

    toy.must_fail = false;
    cluster_sim_run(world.cluster, 2500 * NS_PER_MS);
    CHECK_INT(health_problem_count(toy.broker, false), 0);
    cluster_sim_destroy(world.cluster);
}
