/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The invariants of share groups, as Kafka's clients see them on a simulated cluster.
 * Covers share/host/feature.c, share/host/leader.c, share/host/fetch.c, share/host/stored_state.c,
 * share/host/dead_letters.c and group/share_record.c.
 * Also covers share/host/sessions.c, protocol/kafka/share_fetch.c and
 * protocol/kafka/share_offsets.c, together with test/cluster/test_share_sessions.py.
 *
 * Each record is named by a character. "a1b2" means the first delivery of a and the second
 * of b.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"
#include "share/host/leader.h"
#include "sim/cluster/member_fixture.h"

static void call_producer(struct sim_txn_request *request, int16_t api)
{
    struct txn_client *client = &fixture.producer;
    request->api = api;
    client->response.error = SIM_TXN_NO_RESPONSE;
    for (int attempt = 0; attempt < ATTEMPTS_MAX && txn_client_is_retriable(client->response.error);
         attempt++) {
        for (txn_client_send(client, request); client->is_busy; txn_client_poll(client)) {
            fixture_run_ms(20);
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
    fixture_start();
    (void)produce(nullptr, "abc");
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
    const struct sim_member_response *response = fixture_send(index, &request);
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
    return fixture_send(index, &request)->ack_errors[QUEUE];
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
    fixture_run_ms(SIM_LOCK_MS / 2);

    CHECK_INT(acknowledge(FIRST, 0, SHARE_RELEASE), KAFKA_NONE);
    CHECK_INT(acknowledge(FIRST, 1, SHARE_RENEW), KAFKA_NONE);
    CHECK_TEXT(fetch(SECOND), "a2");
    fixture_run_ms(SIM_LOCK_MS / 2);
    CHECK_TEXT(fetch(SECOND), "c2");
    kafka_client_disconnect(&fixture.clients[FIRST].kafka);
    CHECK_TEXT(fetch(SECOND), "b2");
    fixture_stop();
}

/* Return the only share partition that the node of the consumer @index has loaded. */
static struct hosted_share *loaded_share(enum test_client index)
{
    int32_t node = fixture.clients[index].node;
    struct hosted_share *found = nullptr;

    for (uint32_t shard = 0; shard < cluster_sim_shard_count(fixture.cluster, node); shard++) {
        const struct broker_shard *broker = cluster_sim_broker(fixture.cluster, node, shard);
        for (struct hosted_partition *one = broker->all; one && !found; one = one->all_next) {
            struct partition_shares *shares = feature_state(one, &share_feature);
            found = shares ? LIST_FRONT(&shares->all, struct hosted_share, link) : nullptr;
        }
    }
    ASSERT(found);
    return found;
}

TEST(queues, are_polled_for_a_write_only_while_a_fetch_waits)
{
    struct sim_txn_request write = {.api = KAFKA_API_Produce,
                                    .producer = -1,
                                    .epoch = -1,
                                    .records = {{.number = 'e'}},
                                    .record_count = 1};
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    for (int64_t offset = 0; offset < 3; offset++) {
        CHECK_INT(acknowledge(FIRST, offset, SHARE_ACCEPT), KAFKA_NONE);
    }
    fixture_run_ms(SIM_LOCK_MS + 1000); /* Its early timers fire. */
    struct hosted_share *share = loaded_share(FIRST);
    share->blocked_ns = 1; /* A poll resets this. */

    (void)produce(nullptr, "d");

    CHECK_INT(share->blocked_ns, 1);
    CHECK_TEXT(fetch(FIRST), "d1");
    fixture_run_ms(100);
    uint64_t start_ns = cluster_sim_now_ns(fixture.cluster);
    for (int32_t node = 0; node < NODES; node++) { /* The fetch arrives before the commit. */
        cluster_sim_slow(fixture.cluster, node, 10 * NS_PER_MS);
    }
    txn_client_send(&fixture.producer, &write);
    CHECK_TEXT(fetch(FIRST), "e1");
    CHECK(cluster_sim_now_ns(fixture.cluster) < start_ns + (250 * NS_PER_MS));
    fixture_stop();
}

/* Checks SHR-2. */
TEST(queues, keep_a_confirmed_accept_through_a_power_cut)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    fixture_slow_down_disks();
    CHECK_INT(acknowledge(FIRST, 1, SHARE_ACCEPT), KAFKA_NONE);

    fixture_restart_all();

    const char *text = fetch(SECOND);
    CHECK(strchr(text, 'a') && !strchr(text, 'b') && strchr(text, 'c'));
    fixture_isolate(fixture.clients[SECOND].node);
    CHECK(acknowledge(SECOND, 0, SHARE_ACCEPT) != KAFKA_NONE);
    fixture_stop();
}

/* Checks SHR-2. The first consumer stays with the leader that was replaced during its pause. */
TEST(queues, deliver_nothing_from_a_deposed_leader)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_ACCEPT), KAFKA_NONE);
    int32_t old = fixture.clients[FIRST].node;
    cluster_sim_pause(fixture.cluster, old, true);
    fixture_isolate(old);
    fixture_run_ms(4000);
    struct sim_member_request request = {.api = KAFKA_API_ShareFetch,
                                         .member = 1 + SECOND,
                                         .topics = 1 << QUEUE,
                                         .wait_ms = 500,
                                         .records_max = 10};
    for (int attempt = 0; fixture_send(SECOND, &request)->delivery_count == 0; attempt++) {
        CHECK(attempt < ATTEMPTS_MAX);
    }
    fixture.epochs[SECOND] = 1;
    CHECK_INT(fixture.clients[SECOND].response.delivery_count, 2);
    CHECK_INT(acknowledge(SECOND, 1, SHARE_ACCEPT), KAFKA_NONE);

    cluster_sim_pause(fixture.cluster, old, false);

    request.member = 1 + FIRST;
    request.epoch = fixture.epochs[FIRST];
    CHECK_INT(fixture_send(FIRST, &request)->delivery_count, 0);
    fixture_stop();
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
    fixture_stop();
}

/* Checks SHR-3. */
TEST(queues, choose_the_latest_offset_only_once)
{
    start_queue();
    CHECK_INT(ASK(IncrementalAlterConfigs, .reset = "latest")->error, KAFKA_NONE);
    fixture_run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "");
    (void)produce(nullptr, "de");

    fixture_restart_all();

    CHECK_TEXT(fetch(FIRST), "d1e1");
    fixture_stop();
}

/* Checks SHR-3. The first fetch arrives before any group exists, and the second while the leader
 * has received the group's new settings, but cannot apply them yet. */
TEST(queues, start_at_the_time_that_the_latest_settings_give)
{
    fixture_start();
    (void)produce(nullptr, "abc");
    CHECK_TEXT(fetch(FIRST), "");
    fixture_run_ms(20000);
    share_heartbeat(0);
    fixture_slow_down_disks();

    member_client_send(&fixture.clients[ADMIN],
                       &(struct sim_member_request){.api = KAFKA_API_IncrementalAlterConfigs,
                                                    .reset = "by_duration:PT15S"});
    const struct metadata_view *view = nullptr;
    struct broker_shard *leader =
        cluster_sim_broker(fixture.cluster, fixture.clients[FIRST].node, 0);
    for (int ms = 0; !view || view->applied_end == view->received_end; ms++) {
        CHECK(ms < 5000);
        fixture_run_ms(1);
        view = service_metadata(leader);
    }

    for (int attempt = 0; attempt < 5; attempt++) {
        CHECK_TEXT(fetch(FIRST), "");
    }
    CHECK_INT(stored_start(), 3);
    fixture_stop();
}

/* After the restart, the leader has to search its segments for the time. */
TEST(queues, start_at_the_end_if_all_stored_records_are_too_old)
{
    fixture_start();
    (void)produce(nullptr, "abc");
    fixture_run_ms(10000);
    fixture_restart_all();
    CHECK_INT(ASK(IncrementalAlterConfigs, .reset = "by_duration:PT5S")->error, KAFKA_NONE);
    fixture_run_ms(1000);
    share_heartbeat(0);
    CHECK_TEXT(fetch(FIRST), "");

    (void)produce(nullptr, "de");
    CHECK_TEXT(fetch(FIRST), "d1e1");
    fixture_stop();
}

TEST(queues, delay_a_redelivery_but_not_the_other_records)
{
    start_queue();
    CHECK_INT(ASK(IncrementalAlterConfigs, .backoff_ms = 1900)->error, KAFKA_NONE);
    fixture_run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_RELEASE), KAFKA_NONE);
    CHECK_INT(acknowledge(FIRST, 1, SHARE_ACCEPT), KAFKA_NONE);
    CHECK_INT(acknowledge(FIRST, 2, SHARE_ACCEPT), KAFKA_NONE);
    (void)produce(nullptr, "d");
    CHECK_TEXT(fetch(FIRST), "d1");
    CHECK_INT(acknowledge(FIRST, 3, SHARE_ACCEPT), KAFKA_NONE);
    fixture_run_ms(1900);
    CHECK_TEXT(fetch(FIRST), "a2");

    /* The delay ends while a fetch waits, and no other event wakes the partition. */
    const struct sim_member_request waiting = {.api = KAFKA_API_ShareFetch,
                                               .member = 1 + SECOND,
                                               .epoch = fixture.epochs[SECOND]++,
                                               .topics = 1 << QUEUE,
                                               .wait_ms = 3000,
                                               .records_max = 10};
    CHECK_INT(acknowledge(FIRST, 0, SHARE_RELEASE), KAFKA_NONE);
    fixture_run_ms(2000);
    CHECK_TEXT(fetch(FIRST), "");
    CHECK_INT(fixture_send(SECOND, &waiting)->delivery_count, 1);
    fixture_stop();
}

/* Checks SHR-4. No consumer comes back after the restart. */
TEST(queues, keep_dead_letters_until_they_can_be_written)
{
    start_queue();
    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, "topic_dlq", 9),
              PYR_OK);
    fixture_run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_REJECT), KAFKA_NONE);
    CHECK_INT(acknowledge(FIRST, 1, SHARE_ACCEPT), KAFKA_NONE);
    static const char *const redeliveries[SIM_DELIVERY_LIMIT] = {"c2", "c3", ""};
    for (int count = 0; count < SIM_DELIVERY_LIMIT; count++) {
        CHECK_INT(acknowledge(FIRST, 2, SHARE_RELEASE), KAFKA_NONE);
        CHECK_TEXT(fetch(FIRST), redeliveries[count]);
    }
    fixture_run_ms(20000);
    fixture_restart_all();
    CHECK_INT(stored_start(), 0);

    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    fixture_run_ms(20000);

    const struct sim_member_response *dead = ASK(Fetch, .offset = 0);
    CHECK_INT(dead->delivery_count, 2);
    CHECK_INT(dead->deliveries[0].record.offset, 0);
    CHECK_INT(dead->deliveries[1].record.offset, 2);
    CHECK_INT(dead->deliveries[1].record.number, 'c');
    CHECK_INT(dead->deliveries[1].count, SIM_DELIVERY_LIMIT);
    CHECK_INT(stored_start(), 3);
    fixture_stop();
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
    fixture_run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_REJECT), KAFKA_NONE);
    fixture_run_ms(6000);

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
    fixture_stop();
}

/* Checks SHR-4. The coordinator searches for dead letters several times while their source is
 * deleted, and no consumer comes back. */
TEST(queues, write_dead_letters_of_a_restored_topic)
{
    start_queue();
    delete_or_restore(WIRE_TOPIC_DELETE, "topic_dlq", 9);
    fixture_run_ms(1000);
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    CHECK_INT(acknowledge(FIRST, 0, SHARE_REJECT), KAFKA_NONE);
    delete_or_restore(WIRE_TOPIC_DELETE, "topic_left", 10);
    fixture_run_ms(1000);
    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    cluster_sim_run(fixture.cluster, 3 * SHARE_CHECK_NS);
    CHECK_INT(ASK(Fetch, .offset = 0)->delivery_count, 0);

    delete_or_restore(WIRE_TOPIC_RESTORE, "topic_left", 11);
    cluster_sim_run(fixture.cluster, 3 * SHARE_CHECK_NS);

    CHECK_INT(ASK(Fetch, .offset = 0)->delivery_count, 1);
    fixture_stop();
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
    fixture_stop();
}

/* Checks SHR-6. */
TEST(queues, show_a_reset_to_the_next_session)
{
    start_queue();
    CHECK_TEXT(fetch(FIRST), "a1b1c1");
    (void)produce(nullptr, "de");
    CHECK_INT(ASK(AlterShareGroupOffsets, .offset = 4)->error, KAFKA_NON_EMPTY_GROUP);
    share_heartbeat(-1);
    CHECK_INT(ASK(AlterShareGroupOffsets, .offset = 4)->error, KAFKA_NONE);
    share_heartbeat(0);

    CHECK_TEXT(fetch(SECOND), "e1");
    fixture_stop();
}
