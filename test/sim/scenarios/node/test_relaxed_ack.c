/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of topics that acknowledge before fsync, as seen by clients and operators.
 *
 * Covers partition/replica/relaxed_ack.c.
 */
#include <string.h>

#include "lib/case.h"
#include "metadata/records.h"
#include "node/internal.h"
#include "partition/shard/shard.h"
#include "sim/cluster/client.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum { NODES = 3 };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    int32_t second;
    int32_t third;
};

/* Start a cluster with a topic that has sync @policy and a sync interval longer than an
 * election. */
static struct fixture fixture_create(uint64_t seed, enum partition_policy policy)
{
    struct fixture relaxed = {.cluster = cluster_sim_bootstrap(NODES, seed)};
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = ask_text(ASK_TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    sim_put_settings(&request,
                     (struct sim_settings){.sync = (uint8_t)policy, .sync_interval_ms = 4000});
    CHECK_INT(ask_topic_change(relaxed.cluster, NODES, &request), PYR_OK);
    cluster_sim_run(relaxed.cluster, 10 * S);
    CHECK(ask_partition(relaxed.cluster, 0, ASK_TOPIC, &relaxed.log, &relaxed.leader));
    relaxed.second = (relaxed.leader + 1) % NODES;
    relaxed.third = (relaxed.leader + 2) % NODES;
    return relaxed;
}

/* Return the replica on node @number. */
static const struct partition *partition_of(const struct fixture *relaxed, int32_t number)
{
    uint32_t index = ASK_SHARD % cluster_sim_shard_count(relaxed->cluster, number);
    return shard_partition_find(cluster_sim_broker(relaxed->cluster, number, index)->shard,
                                ASK_TOPIC "-0");
}

/* Try for twenty seconds to append @value on any node, and return whether it succeeded. */
static bool appends(struct fixture *relaxed, const char *value)
{
    for (int32_t tries = 0; tries < 200; tries++) {
        int32_t number = tries % NODES;
        if (cluster_sim_is_up(relaxed->cluster, number) &&
            ask_produce(relaxed->cluster, number, &relaxed->log, value).error == PYR_OK) {
            return true;
        }
        cluster_sim_run(relaxed->cluster, 100 * MS);
    }
    return false;
}

/* Append "a" so that it is only in the memory of the leader and the second node. */
static void append_to_two(struct fixture *relaxed)
{
    cluster_sim_cut(relaxed->cluster, relaxed->leader, relaxed->third, true);
    struct wire_produce_response receipt =
        ask_produce(relaxed->cluster, relaxed->leader, &relaxed->log, "a");
    CHECK_INT(receipt.error, PYR_OK);
    CHECK_INT(receipt.replicas_in_memory, 2);
    CHECK_INT(receipt.replicas_durable, 0);
}

static void check_reads(struct fixture *relaxed, const char *wanted)
{
    char text[64];
    cluster_sim_run(relaxed->cluster, 5 * S);
    ask_read(relaxed->cluster, relaxed->third, &relaxed->log, text);
    CHECK_TEXT(text, wanted);
    cluster_sim_destroy(relaxed->cluster);
}

TEST(relaxed_ack, acks_before_fsync_and_leader_reads_wait)
{
    struct fixture relaxed = fixture_create(1, PARTITION_POLICY_BATCH);
    struct wire_produce_response receipt =
        ask_produce(relaxed.cluster, relaxed.leader, &relaxed.log, "a");
    CHECK_INT(receipt.error, PYR_OK);
    CHECK(receipt.replicas_in_memory >= 2);
    CHECK_INT(receipt.replicas_durable, 0);

    struct wire_message response;
    struct wire_message fetch = {.kind = WIRE_FETCH,
                                 .shard = ASK_SHARD,
                                 .as.fetch = {.log = relaxed.log, .bytes_max = 65536}};
    CHECK(cluster_sim_request(relaxed.cluster, relaxed.leader, &fetch, S, &response));
    CHECK(response.as.fetch_response.offset_committed < receipt.offset_end);
    fetch.as.fetch.level = WIRE_LEVEL_LEADER;
    CHECK(cluster_sim_request(relaxed.cluster, relaxed.leader, &fetch, S, &response));
    CHECK_INT(response.as.fetch_response.offset_committed, receipt.offset_end);
    cluster_sim_destroy(relaxed.cluster);
}

/* HST-1: after a policy change, relaxed acknowledgements start only once the checkpoint records the
 * flag. Slow disks widen that window. */
TEST(relaxed_ack, starts_after_the_flag_is_durable)
{
    struct fixture relaxed = fixture_create(5, PARTITION_POLICY_ALWAYS);
    struct wire_message alter = {.kind = WIRE_TOPIC_ALTER,
                                 .as.topic_alter = {.request = {{2}}, .timeout_ms = 5000}};
    sim_put_settings(&alter,
                     (struct sim_settings){.sync = PARTITION_POLICY_BATCH, .sync_interval_ms = 20});
    const struct topic_id topic = cluster_log_topic(&relaxed.log, &(int32_t){0});
    memcpy(alter.as.topic_alter.topic.value, topic.value, sizeof topic.value);
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_slow_disk(relaxed.cluster, number, 100 * MS);
    }
    CHECK_INT(ask_topic_change(relaxed.cluster, NODES, &alter), PYR_OK);
    while (partition_of(&relaxed, relaxed.leader)->options.policy == PARTITION_POLICY_ALWAYS ||
           partition_of(&relaxed, relaxed.second)->options.policy == PARTITION_POLICY_ALWAYS) {
        cluster_sim_run(relaxed.cluster, MS);
    }
    CHECK(!partition_of(&relaxed, relaxed.leader)->checkpoint.relaxed_ack.is_saved);
    CHECK(ask_produce(relaxed.cluster, relaxed.leader, &relaxed.log, "a").replicas_durable >= 2 ||
          partition_of(&relaxed, relaxed.leader)->checkpoint.relaxed_ack.is_saved);

    cluster_sim_run(relaxed.cluster, 10 * S);
    CHECK_INT(ask_produce(relaxed.cluster, relaxed.leader, &relaxed.log, "b").replicas_durable, 0);
    check_reads(&relaxed, "ab");
}

/* The second node lost the record and the third never had it, so these two must not form a
 * quorum. */
TEST(relaxed_ack, waits_for_the_replica_with_the_record)
{
    struct fixture relaxed = fixture_create(2, PARTITION_POLICY_BATCH);
    append_to_two(&relaxed);
    cluster_sim_crash(relaxed.cluster, relaxed.second);
    cluster_sim_pause(relaxed.cluster, relaxed.leader, true);
    cluster_sim_start(relaxed.cluster, relaxed.second);
    cluster_sim_run(relaxed.cluster, 40 * S);
    CHECK_INT(ask_produce(relaxed.cluster, relaxed.second, &relaxed.log, "x").error,
              PYR_ERR_NOT_LEADER);
    CHECK_INT(ask_produce(relaxed.cluster, relaxed.third, &relaxed.log, "x").error,
              PYR_ERR_NOT_LEADER);

    cluster_sim_cut(relaxed.cluster, relaxed.leader, relaxed.third, false);
    cluster_sim_pause(relaxed.cluster, relaxed.leader, false);
    CHECK(appends(&relaxed, "b"));
    check_reads(&relaxed, "ab");
}

TEST(relaxed_ack, accepts_a_total_loss_once_all_are_back)
{
    struct fixture relaxed = fixture_create(3, PARTITION_POLICY_OS);
    append_to_two(&relaxed);
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(relaxed.cluster, number);
    }
    cluster_sim_cut(relaxed.cluster, relaxed.leader, relaxed.third, false);
    cluster_sim_start(relaxed.cluster, relaxed.leader);
    cluster_sim_start(relaxed.cluster, relaxed.third);
    CHECK(!appends(&relaxed, "x"));

    cluster_sim_start(relaxed.cluster, relaxed.second);
    CHECK(appends(&relaxed, "b"));
    check_reads(&relaxed, "b");
}

/* HST-2 */
TEST(relaxed_ack, needs_no_recovery_after_a_clean_shutdown)
{
    struct fixture relaxed = fixture_create(4, PARTITION_POLICY_BATCH);
    append_to_two(&relaxed);
    cluster_sim_crash(relaxed.cluster, relaxed.leader);
    cluster_sim_stop(relaxed.cluster, relaxed.second);
    cluster_sim_stop(relaxed.cluster, relaxed.third);
    cluster_sim_run(relaxed.cluster, 20 * S);
    CHECK(!cluster_sim_is_up(relaxed.cluster, relaxed.second));
    CHECK(!cluster_sim_is_up(relaxed.cluster, relaxed.third));

    cluster_sim_start(relaxed.cluster, relaxed.second);
    cluster_sim_start(relaxed.cluster, relaxed.third);
    CHECK(appends(&relaxed, "b"));
    check_reads(&relaxed, "ab");
}

/* Append a record from producer 1 with @sequence, if the log ends at @expected_end. */
static struct wire_produce_response append_if(struct fixture *relaxed,
                                              int32_t sequence,
                                              int64_t expected_end)
{
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.producer_id = 1;
    stamp.producer_epoch = 0;
    stamp.base_sequence = sequence;
    return ask_produce_as(relaxed->cluster, relaxed->leader, &relaxed->log, "a", &stamp,
                          expected_end);
}

/* A failed condition and a sequence gap both return PYR_ERR_CONDITION. Only the former has an end
 * offset, so the producer knows whether to continue or start over. */
TEST(relaxed_ack, distinguishes_a_failed_condition_from_a_gap)
{
    struct fixture relaxed = fixture_create(6, PARTITION_POLICY_BATCH);
    struct wire_produce_response first = append_if(&relaxed, 0, -1);
    CHECK_INT(first.error, PYR_OK);
    cluster_sim_run(relaxed.cluster, S);

    struct wire_produce_response refusal = append_if(&relaxed, 1, first.offset);
    CHECK_INT(refusal.error, PYR_ERR_CONDITION);
    CHECK(refusal.offset_end >= first.offset_end);
    struct wire_produce_response hole = append_if(&relaxed, 3, first.offset_end);
    CHECK_INT(hole.error, PYR_ERR_CONDITION);
    CHECK_INT(hole.offset_end, -1);
    CHECK_INT(append_if(&relaxed, 2, first.offset_end).error, PYR_OK);
    check_reads(&relaxed, "aa");
}

/* A trim is acknowledged only once it has taken effect, so that the client cannot read the deleted
 * records afterward. */
TEST(relaxed_ack, acks_a_trim_after_it_takes_effect)
{
    struct fixture relaxed = fixture_create(7, PARTITION_POLICY_BATCH);
    int64_t end = ask_produce(relaxed.cluster, relaxed.leader, &relaxed.log, "a").offset_end;
    cluster_sim_run(relaxed.cluster, S);
    struct wire_message response;
    struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .shard = ASK_SHARD,
        .as.log_trim = {.log = relaxed.log, .offset = end, .timeout_ms = 5000}};
    CHECK(cluster_sim_request(relaxed.cluster, relaxed.leader, &trim, 6 * S, &response));
    CHECK_INT(response.as.log_response.error, PYR_OK);
    CHECK_INT(partition_of(&relaxed, relaxed.leader)->record_start.value, end);
    cluster_sim_destroy(relaxed.cluster);
}

/* A record that only the leader holds was never acknowledged, so reads do not wait for it. */
TEST(relaxed_ack, reads_do_not_wait_for_unacked_records)
{
    struct fixture relaxed = fixture_create(8, PARTITION_POLICY_BATCH);
    cluster_sim_cut(relaxed.cluster, relaxed.leader, relaxed.second, true);
    cluster_sim_cut(relaxed.cluster, relaxed.leader, relaxed.third, true);
    ask_post(relaxed.cluster, relaxed.leader, &relaxed.log, "a");
    cluster_sim_run(relaxed.cluster, MS);
    const struct partition *partition = partition_of(&relaxed, relaxed.leader);
    CHECK(partition->offset_end > partition->offset_committed);

    struct wire_message response;
    struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .shard = ASK_SHARD,
        .as.fetch = {.log = relaxed.log, .bytes_max = 65536, .level = WIRE_LEVEL_LEADER}};
    CHECK(cluster_sim_request(relaxed.cluster, relaxed.leader, &fetch, 10 * MS, &response));
    CHECK_INT(response.as.fetch_response.error, PYR_OK);
    cluster_sim_destroy(relaxed.cluster);
}
