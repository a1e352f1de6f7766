/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The invariants of KIP-848 groups, as Kafka's clients see them on a simulated cluster: one
 * scenario for each, and the random workload of workload_members.h, which also has a share group.
 *
 * Covers group/host/mixed.c.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "lib/case.h"
#include "sim/cluster/group_clients.h"
#include "sim/cluster/member_fixture.h"
#include "sim/cluster_fuzz/fuzz.h"

enum { SEEDS = 2, SEEDS_MAX = 20 };

enum { ALL_PARTITIONS = ((1 << SIM_DLQ_PARTITIONS) - 1) << SIM_DLQ };

/* -- KIP-848 groups -- */

/* Send a heartbeat, and return the assignment. The next heartbeat reports it as owned. */
static uint32_t heartbeat(struct sim_member_request *member)
{
    fixture_run_ms(10); /* The coordinator pauses between two assignments. */
    const struct sim_member_response *response = fixture_ask(member);
    CHECK_INT(response->error, KAFKA_NONE);
    member->epoch = response->epoch;
    member->owned = response->assigned;
    return member->owned;
}

static struct sim_member_request join(uint32_t number)
{
    struct sim_member_request member = {.api = KAFKA_API_ConsumerGroupHeartbeat,
                                        .member = number,
                                        .topics = 1 << SIM_DLQ};
    (void)heartbeat(&member);
    return member;
}

static int commit(const struct sim_member_request *member, uint32_t partitions)
{
    CHECK(partitions != 0);
    return ASK(OffsetCommit, .member = member->member, .epoch = member->epoch,
               .partition = (uint32_t)__builtin_ctz(partitions))
        ->error;
}

/* Checks MBR-1. */
TEST(members, get_a_partition_only_after_its_holder_gave_it_back)
{
    fixture_start();
    struct sim_member_request first = join(1);
    struct sim_member_request second = join(2);
    CHECK_INT(first.owned, ALL_PARTITIONS);
    CHECK_INT(second.owned, 0);

    uint32_t kept = heartbeat(&first);
    fixture_restart_all();
    CHECK_INT(heartbeat(&second), 0);
    CHECK_INT(heartbeat(&first), kept);
    CHECK_INT(heartbeat(&second), ALL_PARTITIONS & ~kept);
    fixture_stop();
}

/* Checks MBR-2. */
TEST(members, keep_what_they_were_told_through_a_power_cut)
{
    fixture_start();
    fixture_slow_down_disks();
    struct sim_member_request member = join(1);
    int32_t epoch = member.epoch;

    fixture_restart_all();

    CHECK_INT(heartbeat(&member), ALL_PARTITIONS);
    CHECK_INT(member.epoch, epoch);
    fixture_isolate(fixture.clients[ADMIN].node);
    member.topics |= 1 << QUEUE;
    CHECK(txn_client_is_retriable(fixture_send(ADMIN, &member)->error));
    fixture_stop();
}

/* Checks MBR-3. */
TEST(members, never_lose_a_partition_that_does_not_move)
{
    fixture_start();
    struct sim_member_request first = join(1);
    struct sim_member_request second = join(2);
    uint32_t kept = heartbeat(&first);
    CHECK_INT(__builtin_popcount(kept), 2);
    CHECK_INT(heartbeat(&first), kept);
    uint32_t moved = heartbeat(&second);

    struct sim_member_request third = join(3);
    CHECK_INT(heartbeat(&second), moved);
    CHECK_INT(__builtin_popcount(heartbeat(&first) & kept), 1);
    kept = heartbeat(&first);

    third.epoch = -1;
    (void)heartbeat(&third);
    CHECK_INT(heartbeat(&first) & kept, kept);
    CHECK_INT(heartbeat(&second) & moved, moved);
    CHECK_INT(first.owned | second.owned, ALL_PARTITIONS);
    fixture_stop();
}

/* Checks MBR-4. */
TEST(members, cannot_commit_for_a_partition_that_they_gave_back)
{
    fixture_start();
    struct sim_member_request first = join(1);
    const struct sim_member_request before = first;
    (void)join(2);
    uint32_t kept = heartbeat(&first);
    CHECK_INT(commit(&before, ALL_PARTITIONS & ~kept), KAFKA_NONE);

    (void)heartbeat(&first);

    CHECK_INT(commit(&before, ALL_PARTITIONS & ~kept), KAFKA_STALE_MEMBER_EPOCH);
    CHECK_INT(commit(&before, kept), KAFKA_NONE);
    fixture_stop();
}

/* Let @member join @group. Evict it with a reset of @kind, and cut the power. */
static void check_eviction(struct sim_member_request member, const char *group, enum wire_kind kind)
{
    static struct readers readers;

    fixture_start();
    readers_begin(&readers, fixture.cluster, NODES, group);
    (void)heartbeat(&member);
    CHECK_INT(readers_reset(&readers, kind, -1, false), PYR_ERR_CONDITION);
    fixture_slow_down_disks();

    CHECK_INT(readers_reset(&readers, kind, -1, true), PYR_OK);

    fixture_restart_all();
    CHECK_INT(fixture_ask(&member)->error, KAFKA_UNKNOWN_MEMBER_ID);
    member.epoch = 0;
    member.owned = 0;
    CHECK(heartbeat(&member) != 0);
    fixture_stop();
}

TEST(members, stay_evicted_after_a_reset)
{
    struct sim_member_request member = {.member = 1, .topics = 1 << QUEUE};

    member.api = KAFKA_API_ConsumerGroupHeartbeat;
    check_eviction(member, SIM_CONSUMER_GROUP, WIRE_OFFSETS_COMMIT);
    member.api = KAFKA_API_ShareGroupHeartbeat;
    check_eviction(member, SIM_SHARE_GROUP, WIRE_SHARE_RESET);
}

/* The group's records may have been lost. GROUP_ID_NOT_FOUND would be fatal for the consumer. */
TEST(members, of_an_unknown_group_are_told_to_join_again)
{
    fixture_start();

    CHECK_INT(ASK(ConsumerGroupHeartbeat, .member = 1, .epoch = 5)->error, KAFKA_UNKNOWN_MEMBER_ID);
    CHECK_INT(ASK(ShareGroupHeartbeat, .member = 1, .epoch = 5)->error, KAFKA_UNKNOWN_MEMBER_ID);
    fixture_stop();
}

TEST(members, are_told_an_assignment_until_they_report_it)
{
    fixture_start();
    struct sim_member_request member = join(1);
    struct sim_member_request brief = member;
    brief.is_unchanged = true;
    CHECK_INT(fixture_ask(&brief)->assigned, ALL_PARTITIONS);
    (void)heartbeat(&member);
    CHECK(!fixture_ask(&brief)->has_assignment);
    fixture_stop();
}

TEST(members, follow_a_topic_that_is_created_again)
{
    fixture_start();
    struct sim_member_request member = join(1);
    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, "topic_dlq", 9),
              PYR_OK);
    fixture_run_ms(1000);
    CHECK_INT(heartbeat(&member), 0);
    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    fixture_run_ms(1000);
    CHECK_INT(heartbeat(&member), ALL_PARTITIONS);
    fixture_stop();
}

/* -- Mixed groups -- */

static int send_classic(struct sim_member_request *member, int16_t api)
{
    fixture_run_ms(10);
    member->api = api;
    return fixture_ask(member)->error;
}

/* Join and sync, and return the assignment. The next join reports it as owned. */
static uint32_t rejoin(struct sim_member_request *member)
{
    const struct sim_member_response *response = &fixture.clients[ADMIN].response;
    if (send_classic(member, KAFKA_API_JoinGroup) == KAFKA_MEMBER_ID_REQUIRED) {
        member->id = response->id;
        (void)send_classic(member, KAFKA_API_JoinGroup);
    }
    CHECK_INT(response->error, KAFKA_NONE);
    member->id = response->id;
    member->epoch = response->epoch;
    member->plan = response->plan;
    CHECK_INT(send_classic(member, KAFKA_API_SyncGroup), KAFKA_NONE);
    member->owned = response->assigned;
    return member->owned;
}

#define CLASSIC_MEMBER(...) {.is_classic = true, .topics = 1 << SIM_DLQ, __VA_ARGS__}

static int commit_classic(struct sim_member_request member, int64_t offset)
{
    member.partition = SIM_DLQ;
    member.offset = offset;
    return send_classic(&member, KAFKA_API_OffsetCommit);
}

/* Checks MBR-6. */
TEST(mixed_group, is_upgraded_and_downgraded_through_power_cuts)
{
    fixture_start();
    fixture_slow_down_disks();
    struct sim_member_request old = CLASSIC_MEMBER();
    CHECK_INT(rejoin(&old), ALL_PARTITIONS);
    struct sim_member_request new = join(1);
    CHECK_INT(new.owned, 0);
    fixture_restart_all();

    CHECK_INT(send_classic(&old, KAFKA_API_Heartbeat), KAFKA_REBALANCE_IN_PROGRESS);
    CHECK_INT(commit_classic(old, 7), KAFKA_NONE);
    uint32_t kept = rejoin(&old);
    CHECK(!old.plan.is_leader && __builtin_popcount(kept) == 2);
    CHECK_INT(heartbeat(&new), 0);
    CHECK_INT(rejoin(&old), kept);
    CHECK_INT(heartbeat(&new), ALL_PARTITIONS & ~kept);
    CHECK_INT(send_classic(&old, KAFKA_API_Heartbeat), KAFKA_NONE);

    struct sim_member_request gone = new;
    new.epoch = -1;
    (void)heartbeat(&new);
    fixture_restart_all();

    CHECK_INT(fixture_ask(&gone)->error, KAFKA_UNKNOWN_MEMBER_ID);
    CHECK_INT(send_classic(&old, KAFKA_API_Heartbeat), KAFKA_REBALANCE_IN_PROGRESS);
    CHECK_INT(ASK(OffsetFetch, .partition = SIM_DLQ)->offset, 7);
    CHECK_INT(commit_classic(old, 8), KAFKA_NONE);
    CHECK(rejoin(&old) == ALL_PARTITIONS && old.plan.is_leader);
    fixture_stop();
}

/* Checks MBR-5. */
TEST(mixed_group, waits_for_a_partition_that_was_being_revoked_at_the_upgrade)
{
    fixture_start();
    struct sim_member_request old = CLASSIC_MEMBER();
    CHECK_INT(rejoin(&old), ALL_PARTITIONS);
    old.topics = 1 << QUEUE;
    CHECK_INT(rejoin(&old), 1 << QUEUE);

    struct sim_member_request new = join(1);

    CHECK_INT(heartbeat(&new), 0);
    CHECK_INT(rejoin(&old), 1 << QUEUE);
    CHECK_INT(heartbeat(&new), ALL_PARTITIONS);
    fixture_stop();
}

TEST(mixed_group, lets_a_static_member_change_its_protocol_without_a_rebalance)
{
    fixture_start();
    struct sim_member_request old = CLASSIC_MEMBER(.instance = 5);
    CHECK_INT(rejoin(&old), ALL_PARTITIONS);
    struct sim_member_request new = {.api = KAFKA_API_ConsumerGroupHeartbeat,
                                     .member = 1,
                                     .instance = 5,
                                     .topics = 1 << SIM_DLQ};
    CHECK_INT(heartbeat(&new), ALL_PARTITIONS);
    CHECK_INT(send_classic(&old, KAFKA_API_Heartbeat), KAFKA_FENCED_INSTANCE_ID);

    struct sim_member_request back = CLASSIC_MEMBER(.instance = 5);
    CHECK(rejoin(&back) == ALL_PARTITIONS && back.plan.is_leader);
    CHECK_INT(send_classic(&back, KAFKA_API_Heartbeat), KAFKA_NONE);
    fixture_stop();
}

TEST(mixed_group, is_downgraded_when_the_last_consumer_member_expires)
{
    fixture_start();
    (void)join(1);
    struct sim_member_request old = CLASSIC_MEMBER();
    CHECK_INT(rejoin(&old), 0);
    fixture_run_ms(SIM_SESSION_MS / 2);
    CHECK_INT(send_classic(&old, KAFKA_API_Heartbeat), KAFKA_NONE);
    fixture_run_ms(SIM_SESSION_MS * 2 / 3);

    CHECK_INT(send_classic(&old, KAFKA_API_Heartbeat), KAFKA_REBALANCE_IN_PROGRESS);
    CHECK(rejoin(&old) == ALL_PARTITIONS && old.plan.is_leader);
    fixture_stop();
}

TEST(mixed_group, refuses_other_protocol_types_and_custom_user_data)
{
    const struct sim_member_request new = {.api = KAFKA_API_ConsumerGroupHeartbeat,
                                           .member = 1,
                                           .topics = 1 << SIM_DLQ};
    struct sim_member_request olds[] = {CLASSIC_MEMBER(.has_user_data = true),
                                        CLASSIC_MEMBER(.type = "connect")};
    fixture_start();
    for (size_t index = 0; index < COUNT_OF(olds); index++) {
        CHECK_INT(rejoin(&olds[index]), ALL_PARTITIONS);
        CHECK_INT(fixture_ask(&new)->error, KAFKA_GROUP_ID_NOT_FOUND);
        CHECK_INT(send_classic(&olds[index], KAFKA_API_Heartbeat), KAFKA_NONE);
        CHECK_INT(send_classic(&olds[index], KAFKA_API_LeaveGroup), KAFKA_NONE);
    }
    CHECK_INT(join(1).owned, ALL_PARTITIONS);
    CHECK_INT(send_classic(&olds[1], KAFKA_API_JoinGroup), KAFKA_INCONSISTENT_GROUP_PROTOCOL);
    fixture_stop();
}

/* -- The random workload -- */

static bool covers_groups(const uint64_t *counts)
{
    for (int count = FUZZ_COUNT_member_revocations; count <= FUZZ_COUNT_share_dead_letters;
         count++) {
        if (counts[count] == 0) {
            return false;
        }
    }
    return true;
}

static void run_seed(uint64_t seed, uint64_t *counts)
{
    struct fuzz_options options;
    struct fuzz_result result;
    fuzz_options_draw(case_seed(seed), &options);
    options.requests_max = 0;
    fuzz_options_add_transactions(&options);
    options.has_members = true;
    options.admins = 0;
    options.writers = 0;
    options.kafka_writers = 0;
    options.table_clients = 0;
    options.is_long = false;
    options.history = getenv("PYRALOG_SIM_VERBOSE") ? stderr : nullptr;
    print_message("seed %" PRIu64 "\n", seed);

    fuzz_run(&options, &result);

    CHECK_TEXT(result.violation, "");
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        counts[count] += result.counts[count];
    }
}

SLOW_TEST(groups, keep_their_invariants_under_random_faults)
{
    uint64_t counts[FUZZ_COUNT_END] = {0};
    for (uint64_t seed = 1;
         seed <= case_scale(SEEDS) || (seed <= SEEDS_MAX && !covers_groups(counts)); seed++) {
        run_seed(seed, counts);
    }
    for (int count = FUZZ_COUNT_member_revocations; count <= FUZZ_COUNT_share_dead_letters;
         count++) {
        print_message("%s: %" PRIu64 "\n", fuzz_count_name((enum fuzz_count)count), counts[count]);
    }
    CHECK_REACHED(covers_groups(counts));
}
