/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The invariants of KIP-848 groups and share groups, as Kafka's clients see them on a simulated
 * cluster: one scenario for each, and the random workload of workload_members.h.
 * Covers share/host/leader.c, share/host/fetch.c, share/host/stored_state.c,
 * share/host/dead_letters.c and group/share_record.c.
 * Also covers share/host/sessions.c, protocol/kafka/share_fetch.c and
 * protocol/kafka/share_offsets.c, together with test/cluster/test_share_sessions.py.
 *
 * Each record is named by a character. "a1b2" means the first delivery of a and the second
 * of b.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/node_limits.h"
#include "sim/cluster/client.h"
#include "sim/cluster/fuzz.h"
#include "sim/cluster/member_client.h"

enum { NODES = 3, ATTEMPTS_MAX = 200, SEEDS = 2, SEEDS_MAX = 20, QUEUE = SIM_TXN_LEFT };

enum { ALL_PARTITIONS = ((1 << SIM_DLQ_PARTITIONS) - 1) << SIM_DLQ };

/* The fixture's connections: two share consumers, and one for everything else. */
enum test_client { FIRST, SECOND, ADMIN };

/* -- Fixture -- */

static struct {
    struct cluster_sim *cluster;
    struct txn_client producer;
    struct member_client clients[ADMIN + 1];
    int32_t epochs[ADMIN]; /* Of the share sessions. */
    char text[64];
} fixture;

static void run_ms(uint64_t ms)
{
    cluster_sim_run(fixture.cluster, ms * NS_PER_MS);
}

static const struct sim_member_response *send_once(enum test_client index,
                                                   const struct sim_member_request *request)
{
    struct member_client *client = &fixture.clients[index];
    member_client_send(client, request);
    while (client->is_busy) {
        cluster_sim_run(fixture.cluster, NS_PER_MS / 10);
        member_client_poll(client);
    }
    return &client->response;
}

/* Send @request until its result is final. */
static const struct sim_member_response *ask(const struct sim_member_request *request)
{
    const struct sim_member_response *response = send_once(ADMIN, request);
    for (int attempt = 0; attempt < ATTEMPTS_MAX && txn_client_is_retriable(response->error);
         attempt++) {
        run_ms(100);
        response = send_once(ADMIN, request);
    }
    return response;
}

#define ASK(Name, ...) ask(&(struct sim_member_request){.api = KAFKA_API_##Name, __VA_ARGS__})

static void start(void)
{
    memset(&fixture, 0, sizeof fixture);
    fixture.cluster = cluster_sim_bootstrap(NODES, 1);
    fixture.producer =
        (struct txn_client){.cluster = fixture.cluster, .nodes = NODES, .prng = prng_of(1, 9)};
    for (uint32_t index = 0; index <= ADMIN; index++) {
        fixture.clients[index] = (struct member_client){.cluster = fixture.cluster,
                                                        .nodes = NODES,
                                                        .prng = prng_of(1, index)};
    }
    struct wire_message request =
        txn_client_create_request(SIM_TXN_LEFT, (struct wire_settings){0});
    CHECK_INT(ask_topic_change(fixture.cluster, NODES, &request), PYR_OK);
    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    CHECK_INT(ASK(IncrementalAlterConfigs, .starts_at_latest = false)->error, KAFKA_NONE);
    run_ms(1000);
}

static void stop(void)
{
    cluster_sim_destroy(fixture.cluster);
    txn_client_deinit(&fixture.producer);
    for (uint32_t index = 0; index <= ADMIN; index++) {
        kafka_client_deinit(&fixture.clients[index].kafka);
    }
}

/* Make sure that restart_all() loses a write whose response did not wait for it. */
static void slow_down_disks(void)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_slow_disk(fixture.cluster, number, 200 * NS_PER_MS);
    }
}

static void isolate(int32_t number)
{
    cluster_sim_cut(fixture.cluster, number, (number + 1) % NODES, true);
    cluster_sim_cut(fixture.cluster, number, (number + 2) % NODES, true);
}

/* Cut the power of all nodes, and start them again. */
static void restart_all(void)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(fixture.cluster, number);
    }
    cluster_sim_start_nodes(fixture.cluster, NODES);
    memset(fixture.epochs, 0, sizeof fixture.epochs);
    run_ms(4000);
}

/* -- KIP-848 groups -- */

/* Send a heartbeat, and return the assignment. The next heartbeat reports it as owned. */
static uint32_t heartbeat(struct sim_member_request *member)
{
    run_ms(10); /* The coordinator pauses between two assignments. */
    const struct sim_member_response *response = ask(member);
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
    start();
    struct sim_member_request first = join(1);
    struct sim_member_request second = join(2);
    CHECK_INT(first.owned, ALL_PARTITIONS);
    CHECK_INT(second.owned, 0);

    uint32_t kept = heartbeat(&first);
    restart_all();
    CHECK_INT(heartbeat(&second), 0);
    CHECK_INT(heartbeat(&first), kept);
    CHECK_INT(heartbeat(&second), ALL_PARTITIONS & ~kept);
    stop();
}

/* Checks MBR-2. */
TEST(members, keep_what_they_were_told_through_a_power_cut)
{
    start();
    slow_down_disks();
    struct sim_member_request member = join(1);
    int32_t epoch = member.epoch;

    restart_all();

    CHECK_INT(heartbeat(&member), ALL_PARTITIONS);
    CHECK_INT(member.epoch, epoch);
    isolate(fixture.clients[ADMIN].node);
    member.topics |= 1 << QUEUE;
    CHECK(txn_client_is_retriable(send_once(ADMIN, &member)->error));
    stop();
}

/* Checks MBR-3. */
TEST(members, never_lose_a_partition_that_does_not_move)
{
    start();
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
    stop();
}

/* Checks MBR-4. */
TEST(members, cannot_commit_for_a_partition_that_they_gave_back)
{
    start();
    struct sim_member_request first = join(1);
    const struct sim_member_request before = first;
    (void)join(2);
    uint32_t kept = heartbeat(&first);
    CHECK_INT(commit(&before, ALL_PARTITIONS & ~kept), KAFKA_NONE);

    (void)heartbeat(&first);

    CHECK_INT(commit(&before, ALL_PARTITIONS & ~kept), KAFKA_STALE_MEMBER_EPOCH);
    CHECK_INT(commit(&before, kept), KAFKA_NONE);
    stop();
}

TEST(members, are_told_an_assignment_until_they_report_it)
{
    start();
    struct sim_member_request member = join(1);
    struct sim_member_request brief = member;
    brief.is_unchanged = true;
    CHECK_INT(ask(&brief)->assigned, ALL_PARTITIONS);
    (void)heartbeat(&member);
    CHECK(!ask(&brief)->has_assignment);
    stop();
}

TEST(members, follow_a_topic_that_is_created_again)
{
    start();
    struct sim_member_request member = join(1);
    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, "topic_dlq", 9),
              PYR_OK);
    run_ms(1000);
    CHECK_INT(heartbeat(&member), 0);
    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    run_ms(1000);
    CHECK_INT(heartbeat(&member), ALL_PARTITIONS);
    stop();
}

/* -- Share groups -- */

static void call_producer(struct sim_txn_request *request, int16_t api)
{
    struct txn_client *client = &fixture.producer;
    request->api = api;
    client->response.error = SIM_TXN_NO_RESPONSE;
    for (int attempt = 0; attempt < ATTEMPTS_MAX && txn_client_is_retriable(client->response.error);
         attempt++) {
        for (txn_client_send(client, request); client->is_busy; txn_client_poll(client)) {
            run_ms(20);
        }
    }
    CHECK_INT(client->response.error, KAFKA_NONE);
}

/* Produce one batch with the records @names, in the transaction @id unless that is NULL. */
static struct sim_txn_request produce(const char *id, const char *names)
{
    struct sim_txn_request request = {.id = id,
                                      .producer = -1,
                                      .epoch = -1,
                                      .is_v2 = true,
                                      .timeout_ms = 60000};
    if (id) {
        call_producer(&request, KAFKA_API_InitProducerId);
        request.producer = fixture.producer.response.producer;
        request.epoch = fixture.producer.response.epoch;
    }
    for (; *names; names++) {
        request.records[request.record_count++].number = (uint32_t)*names;
    }
    call_producer(&request, KAFKA_API_Produce);
    return request;
}

static void share_heartbeat(int32_t epoch)
{
    CHECK_INT(ASK(ShareGroupHeartbeat, .member = 1, .epoch = epoch, .topics = 1 << QUEUE)->error,
              KAFKA_NONE);
}

static void start_queue(void)
{
    start();
    (void)produce(NULL, "abc");
    share_heartbeat(0);
}

/* Return what the consumer @index acquires within half a second. */
static const char *fetch(enum test_client index)
{
    const struct sim_member_request request = {.api = KAFKA_API_ShareFetch,
                                               .member = 1 + index,
                                               .epoch = fixture.epochs[index]++,
                                               .topics = 1 << QUEUE,
                                               .wait_ms = 500,
                                               .records_max = 10};
    const struct sim_member_response *response = send_once(index, &request);
    CHECK_INT(response->error, KAFKA_NONE);
    CHECK_INT(response->fetch_errors[QUEUE], KAFKA_NONE);
    struct strbuf text = strbuf_of(fixture.text, sizeof fixture.text);
    for (uint32_t place = 0; place < response->delivery_count; place++) {
        const struct sim_delivery *one = &response->deliveries[place];
        strbuf_format(&text, "%c%d", one->ack == SHARE_GAP ? '-' : (char)one->record.number,
                      one->count);
    }
    return fixture.text;
}

static int acknowledge(enum test_client index, int64_t offset, enum share_ack_type type)
{
    const struct sim_delivery ack = {.record.offset = offset, .ack = (int8_t)type};
    const struct sim_member_request request = {.api = KAFKA_API_ShareAcknowledge,
                                               .member = 1 + index,
                                               .epoch = fixture.epochs[index]++,
                                               .acks = &ack,
                                               .ack_count = 1};
    return send_once(index, &request)->ack_errors[QUEUE];
}

static int64_t stored_start(void)
{
    return ASK(DescribeShareGroupOffsets, )->starts[QUEUE];
}

/* Checks SHR-1. */
TEST(queues, lock_a_record_until_its_release_or_expiry)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_TEXT(fetch(SECOND), "");
    CHECK_INT(acknowledge(SECOND, 0, SHARE_ACCEPT), KAFKA_INVALID_RECORD_STATE);
    run_ms(SIM_LOCK_MS / 2);

    CHECK_INT(acknowledge(FIRST, 0, SHARE_RELEASE), KAFKA_NONE);
    CHECK_INT(acknowledge(FIRST, 1, SHARE_RENEW), KAFKA_NONE);
    CHECK_TEXT(fetch(SECOND), "a2");
    run_ms(SIM_LOCK_MS / 2);
    CHECK_TEXT(fetch(SECOND), "c2");
    kafka_client_disconnect(&fixture.clients[FIRST].kafka);
    CHECK_TEXT(fetch(SECOND), "b2");
    stop();
}

/* Checks SHR-2. */
TEST(queues, keep_a_confirmed_accept_through_a_power_cut)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    slow_down_disks();
    CHECK_INT(acknowledge(FIRST, 1, SHARE_ACCEPT), KAFKA_NONE);

    restart_all();

    const char *text = fetch(SECOND);
    CHECK(strchr(text, 'a') && !strchr(text, 'b') && strchr(text, 'c'));
    isolate(fixture.clients[SECOND].node);
    CHECK(acknowledge(SECOND, 0, SHARE_ACCEPT) != KAFKA_NONE);
    stop();
}

/* Checks SHR-2. The first consumer stays with the leader that was replaced during its pause. */
TEST(queues, deliver_nothing_from_a_deposed_leader)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_ACCEPT), KAFKA_NONE);
    int32_t old = fixture.clients[FIRST].node;
    cluster_sim_pause(fixture.cluster, old, true);
    isolate(old);
    run_ms(4000);
    struct sim_member_request request = {.api = KAFKA_API_ShareFetch,
                                         .member = 1 + SECOND,
                                         .topics = 1 << QUEUE,
                                         .wait_ms = 500,
                                         .records_max = 10};
    for (int attempt = 0; send_once(SECOND, &request)->delivery_count == 0; attempt++) {
        CHECK(attempt < ATTEMPTS_MAX);
    }
    fixture.epochs[SECOND] = 1;
    CHECK_INT(fixture.clients[SECOND].response.delivery_count, 2);
    CHECK_INT(acknowledge(SECOND, 1, SHARE_ACCEPT), KAFKA_NONE);

    cluster_sim_pause(fixture.cluster, old, false);

    request.member = 1 + FIRST;
    request.epoch = fixture.epochs[FIRST];
    CHECK_INT(send_once(FIRST, &request)->delivery_count, 0);
    stop();
}

/* Checks SHR-2. The leader still has the state from before the reset. */
TEST(queues, refuse_a_save_of_a_replaced_state)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    share_heartbeat(-1);
    CHECK_INT(ASK(AlterShareGroupOffsets, .offset = 2)->error, KAFKA_NONE);

    CHECK(acknowledge(FIRST, 0, SHARE_ACCEPT) != KAFKA_NONE);

    CHECK_INT(stored_start(), 2);
    stop();
}

/* Checks SHR-3. */
TEST(queues, choose_the_latest_offset_only_once)
{
    start_queue();
    CHECK_INT(ASK(IncrementalAlterConfigs, .starts_at_latest = true)->error, KAFKA_NONE);
    run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "");
    (void)produce(NULL, "de");

    restart_all();

    CHECK_TEXT(fetch(FIRST), "d1e1");
    stop();
}

/* Checks SHR-4. No consumer comes back after the restart. */
TEST(queues, keep_dead_letters_until_they_can_be_written)
{
    start_queue();
    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, "topic_dlq", 9),
              PYR_OK);
    run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_REJECT), KAFKA_NONE);
    CHECK_INT(acknowledge(FIRST, 1, SHARE_ACCEPT), KAFKA_NONE);
    static const char *const redeliveries[SIM_DELIVERY_LIMIT] = {"c2", "c3", ""};
    for (int count = 0; count < SIM_DELIVERY_LIMIT; count++) {
        CHECK_INT(acknowledge(FIRST, 2, SHARE_RELEASE), KAFKA_NONE);
        CHECK_TEXT(fetch(FIRST), redeliveries[count]);
    }
    run_ms(20000);
    restart_all();
    CHECK_INT(stored_start(), 0);

    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    run_ms(20000);

    const struct sim_member_response *dead = ASK(Fetch, .offset = 0);
    CHECK_INT(dead->delivery_count, 2);
    CHECK_INT(dead->deliveries[0].record.offset, 0);
    CHECK_INT(dead->deliveries[1].record.offset, 2);
    CHECK_INT(dead->deliveries[1].record.number, 'c');
    CHECK_INT(dead->deliveries[1].count, SIM_DELIVERY_LIMIT);
    CHECK_INT(stored_start(), 3);
    stop();
}

static void delete_or_restore(enum wire_kind kind, const char *topic, uint8_t request)
{
    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, kind, topic, request), PYR_OK);
}

TEST(queues, with_a_broken_dead_letter_topic_leave_the_cluster_healthy)
{
    bool has_warning = false;
    start_queue();
    delete_or_restore(WIRE_TOPIC_DELETE, "topic_dlq", 9);
    run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_REJECT), KAFKA_NONE);
    run_ms(6000);

    for (int32_t number = 0; number < NODES; number++) {
        for (uint32_t index = 0; index < cluster_sim_shard_count(fixture.cluster, number);
             index++) {
            const struct broker_shard *broker = cluster_sim_broker(fixture.cluster, number, index);
            CHECK_INT(health_problem_count(broker, false), 0);
            has_warning |= broker->health.count == 1 &&
                           strcmp(broker->health.series[0].activity, "dead_letters_blocked") == 0;
        }
    }
    CHECK(has_warning);
    stop();
}

/* Checks SHR-4. The coordinator searches for dead letters several times while their source is
 * deleted, and no consumer comes back. */
TEST(queues, write_dead_letters_of_a_restored_topic)
{
    start_queue();
    delete_or_restore(WIRE_TOPIC_DELETE, "topic_dlq", 9);
    run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_REJECT), KAFKA_NONE);
    delete_or_restore(WIRE_TOPIC_DELETE, "topic_left", 10);
    run_ms(1000);
    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    cluster_sim_run(fixture.cluster, 3 * SHARE_CHECK_NS);
    CHECK_INT(ASK(Fetch, .offset = 0)->delivery_count, 0);

    delete_or_restore(WIRE_TOPIC_RESTORE, "topic_left", 11);
    cluster_sim_run(fixture.cluster, 3 * SHARE_CHECK_NS);

    CHECK_INT(ASK(Fetch, .offset = 0)->delivery_count, 1);
    stop();
}

/* Checks SHR-5. */
TEST(queues, deliver_only_committed_records)
{
    start_queue();
    struct sim_txn_request aborted = produce("first", "x");
    struct sim_txn_request committed = produce("second", "d");
    call_producer(&aborted, KAFKA_API_EndTxn);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_TEXT(fetch(FIRST), "");

    committed.is_commit = true;
    call_producer(&committed, KAFKA_API_EndTxn);

    CHECK_TEXT(fetch(FIRST), "d1");
    stop();
}

/* Checks SHR-6. */
TEST(queues, show_a_reset_to_the_next_session)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    (void)produce(NULL, "de");
    CHECK_INT(ASK(AlterShareGroupOffsets, .offset = 4)->error, KAFKA_NON_EMPTY_GROUP);
    share_heartbeat(-1);
    CHECK_INT(ASK(AlterShareGroupOffsets, .offset = 4)->error, KAFKA_NONE);
    share_heartbeat(0);

    CHECK_TEXT(fetch(SECOND), "e1");
    stop();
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
    options.history = getenv("PYRALOG_SIM_VERBOSE") ? stderr : NULL;
    print_message("seed %" PRIu64 "\n", seed);

    fuzz_run(&options, &result);

    CHECK_TEXT(result.violation, "");
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        counts[count] += result.counts[count];
    }
}

TEST(groups, keep_their_invariants_under_random_faults)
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
