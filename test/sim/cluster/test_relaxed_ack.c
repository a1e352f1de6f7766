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

struct hasty {
    struct town *town;
    struct log_id log;
    int32_t leader;
    int32_t second;
    int32_t third;
};

/* Start a cluster with a topic that has sync @policy and a sync interval longer than an
 * election. */
static struct hasty hasty_of(uint64_t seed, enum partition_policy policy)
{
    struct hasty hasty = {.town = town_of(NODES, seed)};
    struct wire_message question = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.request = {{1}},
                            .name = ask_text(ASK_TOPIC),
                            .partition_count = 1,
                            .settings = {.sync = (uint8_t)policy, .sync_interval_ms = 4000},
                            .timeout_ms = 5000}};
    CHECK_INT(ask_topic(hasty.town, NODES, &question), PYR_OK);
    town_run(hasty.town, 10 * S);
    CHECK(ask_partition(hasty.town, 0, ASK_TOPIC, &hasty.log, &hasty.leader));
    hasty.second = (hasty.leader + 1) % NODES;
    hasty.third = (hasty.leader + 2) % NODES;
    return hasty;
}

/* Return the replica on node @number. */
static const struct partition *partition_of(const struct hasty *hasty, int32_t number)
{
    uint32_t index = ASK_SHARD % town_stations(hasty->town, number);
    return shard_partition_find(town_station(hasty->town, number, index)->shard, ASK_TOPIC "-0");
}

/* Try for twenty seconds to append @value on any node, and return whether it succeeded. */
static bool appends(struct hasty *hasty, const char *value)
{
    for (int32_t tries = 0; tries < 200; tries++) {
        int32_t number = tries % NODES;
        if (town_is_up(hasty->town, number) &&
            ask_produce(hasty->town, number, &hasty->log, value).error == PYR_OK) {
            return true;
        }
        town_run(hasty->town, 100 * MS);
    }
    return false;
}

/* Append "a" so that it is only in the memory of the leader and the second node. */
static void append_to_two(struct hasty *hasty)
{
    town_cut(hasty->town, hasty->leader, hasty->third, true);
    struct wire_produce_answer receipt = ask_produce(hasty->town, hasty->leader, &hasty->log, "a");
    CHECK_INT(receipt.error, PYR_OK);
    CHECK_INT(receipt.copies_memory, 2);
    CHECK_INT(receipt.copies_durable, 0);
}

static void check_reads(struct hasty *hasty, const char *wanted)
{
    char text[64];
    town_run(hasty->town, 5 * S);
    ask_read(hasty->town, hasty->third, &hasty->log, text);
    CHECK_TEXT(text, wanted);
    town_destroy(hasty->town);
}

TEST(haste, acks_before_fsync_and_leader_reads_wait)
{
    struct hasty hasty = hasty_of(1, PARTITION_POLICY_BATCH);
    struct wire_produce_answer receipt = ask_produce(hasty.town, hasty.leader, &hasty.log, "a");
    CHECK_INT(receipt.error, PYR_OK);
    CHECK(receipt.copies_memory >= 2);
    CHECK_INT(receipt.copies_durable, 0);

    struct wire_message answer;
    struct wire_message fetch = {.kind = WIRE_FETCH,
                                 .shard = ASK_SHARD,
                                 .as.fetch = {.log = hasty.log, .bytes_max = 65536}};
    CHECK(town_ask(hasty.town, hasty.leader, &fetch, S, &answer));
    CHECK(answer.as.fetch_answer.offset_committed < receipt.offset_end);
    fetch.as.fetch.level = WIRE_LEVEL_LEADER;
    CHECK(town_ask(hasty.town, hasty.leader, &fetch, 100 * MS, &answer));
    CHECK_INT(answer.as.fetch_answer.offset_committed, receipt.offset_end);
    town_destroy(hasty.town);
}

/* HST-1: after a policy change, relaxed acknowledgements start only once the checkpoint records the
 * flag. Slow disks widen that window. */
TEST(haste, starts_after_the_flag_is_durable)
{
    struct hasty hasty = hasty_of(5, PARTITION_POLICY_ALWAYS);
    struct wire_message alter = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{2}},
                           .settings = {.sync = PARTITION_POLICY_BATCH, .sync_interval_ms = 20},
                           .timeout_ms = 5000}};
    const struct topic_id topic = cluster_log_topic(&hasty.log, &(int32_t){0});
    memcpy(alter.as.topic_alter.topic.value, topic.value, sizeof topic.value);
    for (int32_t number = 0; number < NODES; number++) {
        town_slow_disk(hasty.town, number, 100 * MS);
    }
    CHECK_INT(ask_topic(hasty.town, NODES, &alter), PYR_OK);
    while (partition_of(&hasty, hasty.leader)->options.policy == PARTITION_POLICY_ALWAYS ||
           partition_of(&hasty, hasty.second)->options.policy == PARTITION_POLICY_ALWAYS) {
        town_run(hasty.town, MS);
    }
    CHECK(!partition_of(&hasty, hasty.leader)->haste.is_saved);
    CHECK(ask_produce(hasty.town, hasty.leader, &hasty.log, "a").copies_durable >= 2 ||
          partition_of(&hasty, hasty.leader)->haste.is_saved);

    town_run(hasty.town, 10 * S);
    CHECK_INT(ask_produce(hasty.town, hasty.leader, &hasty.log, "b").copies_durable, 0);
    check_reads(&hasty, "ab");
}

/* The second node lost the record and the third never had it, so these two must not form a
 * quorum. */
TEST(haste, waits_for_the_replica_with_the_record)
{
    struct hasty hasty = hasty_of(2, PARTITION_POLICY_BATCH);
    append_to_two(&hasty);
    town_crash(hasty.town, hasty.second);
    town_pause(hasty.town, hasty.leader, true);
    town_start(hasty.town, hasty.second);
    town_run(hasty.town, 40 * S);
    CHECK_INT(ask_produce(hasty.town, hasty.second, &hasty.log, "x").error, PYR_ERR_NOT_LEADER);
    CHECK_INT(ask_produce(hasty.town, hasty.third, &hasty.log, "x").error, PYR_ERR_NOT_LEADER);

    town_cut(hasty.town, hasty.leader, hasty.third, false);
    town_pause(hasty.town, hasty.leader, false);
    CHECK(appends(&hasty, "b"));
    check_reads(&hasty, "ab");
}

TEST(haste, accepts_a_total_loss_once_all_are_back)
{
    struct hasty hasty = hasty_of(3, PARTITION_POLICY_OS);
    append_to_two(&hasty);
    for (int32_t number = 0; number < NODES; number++) {
        town_crash(hasty.town, number);
    }
    town_cut(hasty.town, hasty.leader, hasty.third, false);
    town_start(hasty.town, hasty.leader);
    town_start(hasty.town, hasty.third);
    CHECK(!appends(&hasty, "x"));

    town_start(hasty.town, hasty.second);
    CHECK(appends(&hasty, "b"));
    check_reads(&hasty, "b");
}

/* HST-2 */
TEST(haste, needs_no_recovery_after_a_clean_shutdown)
{
    struct hasty hasty = hasty_of(4, PARTITION_POLICY_BATCH);
    append_to_two(&hasty);
    town_crash(hasty.town, hasty.leader);
    town_stop(hasty.town, hasty.second);
    town_stop(hasty.town, hasty.third);
    town_run(hasty.town, 20 * S);
    CHECK(!town_is_up(hasty.town, hasty.second));
    CHECK(!town_is_up(hasty.town, hasty.third));

    town_start(hasty.town, hasty.second);
    town_start(hasty.town, hasty.third);
    CHECK(appends(&hasty, "b"));
    check_reads(&hasty, "ab");
}

/* Append a record from producer 1 with @sequence, if the log ends at @expected_end. */
static struct wire_produce_answer append_if(struct hasty *hasty,
                                            int32_t sequence,
                                            int64_t expected_end)
{
    struct batch_stamp stamp = BATCH_STAMP_NONE;
    stamp.producer_id = 1;
    stamp.producer_epoch = 0;
    stamp.base_sequence = sequence;
    return ask_produce_as(hasty->town, hasty->leader, &hasty->log, "a", &stamp, expected_end);
}

/* A failed condition and a sequence gap both return PYR_ERR_CONDITION. Only the former has an end
 * offset, so the producer knows whether to continue or start over. */
TEST(haste, distinguishes_a_failed_condition_from_a_gap)
{
    struct hasty hasty = hasty_of(6, PARTITION_POLICY_BATCH);
    struct wire_produce_answer first = append_if(&hasty, 0, -1);
    CHECK_INT(first.error, PYR_OK);
    town_run(hasty.town, S);

    struct wire_produce_answer refusal = append_if(&hasty, 1, first.offset);
    CHECK_INT(refusal.error, PYR_ERR_CONDITION);
    CHECK(refusal.offset_end >= first.offset_end);
    struct wire_produce_answer hole = append_if(&hasty, 3, first.offset_end);
    CHECK_INT(hole.error, PYR_ERR_CONDITION);
    CHECK_INT(hole.offset_end, -1);
    CHECK_INT(append_if(&hasty, 2, first.offset_end).error, PYR_OK);
    check_reads(&hasty, "aa");
}

/* A trim is acknowledged only once it has taken effect, so that the client cannot read the deleted
 * records afterward. */
TEST(haste, acks_a_trim_after_it_takes_effect)
{
    struct hasty hasty = hasty_of(7, PARTITION_POLICY_BATCH);
    int64_t end = ask_produce(hasty.town, hasty.leader, &hasty.log, "a").offset_end;
    town_run(hasty.town, S);
    struct wire_message answer;
    struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .shard = ASK_SHARD,
        .as.log_trim = {.log = hasty.log, .offset = end, .timeout_ms = 5000}};
    CHECK(town_ask(hasty.town, hasty.leader, &trim, 6 * S, &answer));
    CHECK_INT(answer.as.log_answer.error, PYR_OK);
    CHECK_INT(partition_of(&hasty, hasty.leader)->offset_start, end);
    town_destroy(hasty.town);
}

/* A record that only the leader holds was never acknowledged, so reads do not wait for it. */
TEST(haste, reads_do_not_wait_for_unacked_records)
{
    struct hasty hasty = hasty_of(8, PARTITION_POLICY_BATCH);
    town_cut(hasty.town, hasty.leader, hasty.second, true);
    town_cut(hasty.town, hasty.leader, hasty.third, true);
    ask_post(hasty.town, hasty.leader, &hasty.log, "a");
    town_run(hasty.town, MS);
    const struct partition *partition = partition_of(&hasty, hasty.leader);
    CHECK(partition->offset_end > partition->offset_committed);

    struct wire_message answer;
    struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .shard = ASK_SHARD,
        .as.fetch = {.log = hasty.log, .bytes_max = 65536, .level = WIRE_LEVEL_LEADER}};
    CHECK(town_ask(hasty.town, hasty.leader, &fetch, 10 * MS, &answer));
    CHECK_INT(answer.as.fetch_answer.error, PYR_OK);
    town_destroy(hasty.town);
}
