/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of complete simulated nodes: bootstrap, topics, and keeping records through failures.
 *
 * Covers node/shard/event_log.c, node/shard/peers.c, node/shard/shard_msg.c, node/peer/handshake.c,
 * node/replica/lifecycle.c, node/broker_shard.c, node/shard/hosted_partition.c, node/replica/rpc.c,
 * node/peer/heartbeat.c, node/service/service.c, node/data/produce.c, node/data/fetch.c,
 * node/data/list_offsets.c, node/replica/replica_manager.c, node/controller/bootstrap.c,
 * node/replica/leadership.c, node/replica/reassignment.c, node/controller/metadata_manager.c,
 * node/controller/controller.c, protocol/native/metadata.c and monitor/host/status.c, as seen by
 * peers and clients.
 */
#include <stdio.h>
#include <string.h>

#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/replica/replica.h"
#include "partition/shard/shard.h"
#include "record/builder.h"
#include "record/iterator.h"
#include "sim/cluster/client.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

#define TOPIC ASK_TOPIC
#define SHARD ASK_SHARD

/* Return the time until a node other than @absent accepts an append. */
static uint64_t time_until_writable(struct cluster_sim *cluster,
                                    int32_t nodes,
                                    int32_t absent,
                                    const struct log_id *log)
{
    uint64_t since_ns = cluster_sim_now_ns(cluster);
    for (int32_t tries = 0; cluster_sim_now_ns(cluster) < since_ns + 60 * S; tries++) {
        int32_t number = tries % nodes;
        if (number != absent && ask_produce(cluster, number, log, "after").error == PYR_OK) {
            break;
        }
        cluster_sim_run(cluster, 2 * MS);
    }
    return cluster_sim_now_ns(cluster) - since_ns;
}

/* Failed elections back off, but the backoff must end as soon as a peer responds again. A paused
 * leader is replaced as soon as all followers have noticed, even if they do so at different
 * times. */
TEST(cluster_sim, elects_quickly_once_a_quorum_is_back)
{
    const int32_t nodes = 3;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct cluster_sim *cluster =
            cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes,
                                                             .seed = seed,
                                                             .link_ns = MS / 5,
                                                             .timeout_ns = 250 * MS});
        struct log_id log;
        int32_t leader = -1;
        cluster_sim_start_nodes(cluster, nodes);
        CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
        cluster_sim_run(cluster, 2 * S);
        CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
        CHECK(leader >= 0);

        cluster_sim_pause(cluster, leader, true);
        CHECK(time_until_writable(cluster, nodes, leader, &log) < 1200 * MS);
        cluster_sim_pause(cluster, leader, false);
        cluster_sim_run(cluster, 2 * S);

        CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
        cluster_sim_pause(cluster, leader, true);
        cluster_sim_cut(cluster, (leader + 1) % nodes, (leader + 2) % nodes, true);
        cluster_sim_run(cluster, 20 * S);
        cluster_sim_cut(cluster, (leader + 1) % nodes, (leader + 2) % nodes, false);
        CHECK(time_until_writable(cluster, nodes, leader, &log) < 2 * S);
        cluster_sim_destroy(cluster);
    }
}

/* Return the total number of steps that the replicas of TOPIC have run. */
static uint64_t steps_of(struct cluster_sim *cluster, int32_t nodes)
{
    uint64_t steps = 0;
    for (int32_t number = 0; number < nodes; number++) {
        struct broker_shard *broker =
            cluster_sim_broker(cluster, number, SHARD % cluster_sim_shard_count(cluster, number));
        const struct partition *log =
            shard_partition_find(broker_storage_shard(broker), TOPIC "-0");
        CHECK(log);
        steps += replica_counts(log->replica)->steps;
    }
    return steps;
}

/* A node may host thousands of idle logs. While heartbeats arrive on time, they must not wake up
 * several times per election timeout, yet a leader crash must be detected just as quickly. */
TEST(cluster_sim, idle_replicas_rarely_wake)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 6);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 20 * S);
    uint64_t before = steps_of(cluster, nodes);
    cluster_sim_run(cluster, 40 * S); /* 40 election timeouts. */
    CHECK(steps_of(cluster, nodes) - before < 60);

    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    cluster_sim_crash(cluster, leader);
    CHECK(time_until_writable(cluster, nodes, leader, &log) < 2 * S);
    cluster_sim_destroy(cluster);
}

/* Of the 54 pairs of shards, 30 can share a partition. Each of those exchanges two heartbeats and
 * two responses in every other interval, which must be enough to keep the leader of every
 * partition. */
TEST(cluster_sim, sends_heartbeats_only_between_shards_that_can_share_a_log)
{
    struct cluster_sim *cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = 3, .seed = 1, .link_ns = MS, .shards = {4, 6, 3}});
    struct wire_message create = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = ask_text(TOPIC), .partition_count = 12, .timeout_ms = 5000}};
    cluster_sim_start_nodes(cluster, 3);
    CHECK_INT(ask_topic_change(cluster, 3, &create), PYR_OK);
    cluster_sim_run(cluster, 20 * S);
    uint64_t before = cluster_sim_costs(cluster).heartbeats;

    cluster_sim_run(cluster, 10 * S);

    uint64_t per_interval = (cluster_sim_costs(cluster).heartbeats - before) / 50;
    CHECK(per_interval >= 119 && per_interval < 130);
    CHECK(!cluster_sim_views_differ(cluster));
    cluster_sim_destroy(cluster);
}

static void ignore_posted_response(void *, const struct wire_message *)
{
}

/* With an append every millisecond, the mean number of uncommitted ones is their latency. */
TEST(cluster_sim, commits_a_stream_of_appends_in_one_round_trip)
{
    enum { ROUND_TRIP_MS = 60, APPENDS = 600 };

    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 3,
                                                         .seed = 1,
                                                         .link_ns = MS / 10,
                                                         .on_response = ignore_posted_response});
    struct log_id log;
    int32_t leader = -1;
    cluster_sim_start_nodes(cluster, 3);
    CHECK_INT(ask_create(cluster, 3, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 10 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    cluster_sim_slow(cluster, (leader + 1) % 3, ROUND_TRIP_MS * MS / 2);
    cluster_sim_slow(cluster, (leader + 2) % 3, ROUND_TRIP_MS * MS / 2);
    const struct replica *replica =
        hosted_find(cluster_sim_broker(cluster, leader, 0), &log)->replica;
    int64_t lag_sum = 0;

    for (int count = 0; count < 2 * APPENDS; count++) {
        ask_post(cluster, leader, &log, "a");
        cluster_sim_run(cluster, MS);
        const struct replica_status status = replica_status(replica);
        lag_sum += count < APPENDS ? 0 : status.end - status.committed;
    }
    assert_in_range(lag_sum / APPENDS, ROUND_TRIP_MS, ROUND_TRIP_MS * 11 / 10);
    cluster_sim_destroy(cluster);
}

/* A request for something that does not exist yet must get an error, not hang. */
TEST(cluster_sim, responds_to_requests_it_cannot_serve)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(1, 4);
    struct wire_message request = {.kind = WIRE_OFFSETS_FETCH};
    struct wire_message response;

    CHECK(cluster_sim_request(cluster, 0, &request, S, &response));
    CHECK_INT(response.as.offsets_response.error, PYR_ERR_NOT_LEADER);
    cluster_sim_destroy(cluster);
}

/* Request the status of @subject from shard 0 of node @number, and store up to @bytes_max of its
 * JSON. */
static enum pyr_err status_ask(struct cluster_sim *cluster,
                               int32_t number,
                               const char *subject,
                               char *ret_json,
                               size_t bytes_max)
{
    struct wire_message request = {.kind = WIRE_NODE_STATUS,
                                   .as.node_status.subject = bytes_of_text(subject)};
    struct wire_message response;
    CHECK(cluster_sim_request(cluster, number, &request, S, &response));
    const struct wire_node_status_response *body = &response.as.node_status_response;
    (void)snprintf(ret_json, bytes_max, "%.*s", (int)body->json.count,
                   (const char *)body->json.data);
    return body->error;
}

/* Status must work before the cluster has formed, which is when operators need it. */
TEST(cluster_sim, reports_status_before_and_after_bootstrap)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 3, .seed = 6, .link_ns = MS / 5});
    char json[4096];

    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, S);
    CHECK_INT(status_ask(cluster, 0, "", json, sizeof json), PYR_OK);
    CHECK(strstr(json, "\"is_formed\":false"));
    CHECK(strstr(json, "\"partitions\":[]}"));

    cluster_sim_start(cluster, 1);
    cluster_sim_start(cluster, 2);
    cluster_sim_run(cluster, 20 * S);
    CHECK_INT(status_ask(cluster, 0, "", json, sizeof json), PYR_OK);
    CHECK(strstr(json, "\"is_formed\":true"));
    CHECK(strstr(json, "{\"node\":3,\"is_live\":true,"));
    CHECK(strstr(json, "\"partitions\":[{\"log\":\"__meta-0\",\"role\":"));
    CHECK_INT(status_ask(cluster, 0, "nowhere", json, sizeof json), PYR_ERR_INVALID);
    cluster_sim_destroy(cluster);
}

/* FRM-1, FRM-2: a cluster that could form without all its nodes could form twice. Bootstrap waits
 * for all of them, and resumes after crashes. */
TEST(cluster_sim, waits_for_all_nodes_to_form)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = nodes, .seed = 5, .link_ns = MS / 5});
    struct prng prng = prng_of(5, 1);
    struct log_id log;
    int32_t leader = -1;

    cluster_sim_start(cluster, 0);
    cluster_sim_start(cluster, 2);
    cluster_sim_run(cluster, 30 * S);
    CHECK(!cluster_sim_has_formed(cluster, 0));
    CHECK(!cluster_sim_has_formed(cluster, 2));
    for (int32_t round = 0; round < 20 && !cluster_sim_has_formed(cluster, 0); round++) {
        int32_t victim = round % nodes;
        if (cluster_sim_is_up(cluster, victim)) {
            cluster_sim_crash(cluster, victim);
        }
        cluster_sim_start(cluster, victim);
        cluster_sim_run(cluster, prng_below(&prng, S));
    }
    for (int32_t number = 0; number < nodes; number++) {
        if (!cluster_sim_is_up(cluster, number)) {
            cluster_sim_start(cluster, number);
        }
    }
    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(cluster_sim_has_formed(cluster, number));
        CHECK(ask_partition(cluster, number, TOPIC, &log, &leader));
    }
    cluster_sim_destroy(cluster);
}

/* A node that receives a bootstrap proposal announces it. Peers must not reply with the same
 * announcement, or they would loop until the proposer is back. The simulator aborts on such a
 * loop. */
SLOW_TEST(cluster_sim, waits_quietly_for_the_bootstrap_proposer)
{
    const int32_t nodes = 5;
    for (uint64_t turn = 0; turn < 30; turn++) {
        struct cluster_sim *cluster = cluster_sim_create(
            &(struct cluster_sim_options){.nodes = nodes, .seed = turn, .link_ns = MS});
        cluster_sim_start_nodes(cluster, nodes);
        cluster_sim_run(cluster, 500 * MS + turn * MS / 5); /* The proposal is made after 500 ms. */
        cluster_sim_crash(cluster, 0);
        cluster_sim_run(cluster, 3 * S);
        cluster_sim_start(cluster, 0);
        cluster_sim_run(cluster, 3 * S);
        for (int32_t number = 0; number < nodes; number++) {
            CHECK(cluster_sim_has_formed(cluster, number));
        }
        cluster_sim_destroy(cluster);
    }
}

/* New nodes form a cluster that keeps serving after a leader crash. Acknowledged records are
 * committed (NOD-3) and ordered (NOD-2). */
TEST(cluster_sim, forms_and_keeps_records)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 1);
    struct log_id log;
    int32_t leader = -1;

    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(ask_partition(cluster, number, TOPIC, &log, &leader));
        CHECK(leader >= 0);
    }
    int64_t first = ask_append(cluster, nodes, &log, "before");
    CHECK(first >= 0);
    cluster_sim_crash(cluster, leader);
    int64_t second = ask_append(cluster, nodes, &log, "after");
    CHECK(second > first);
    cluster_sim_start(cluster, leader);
    cluster_sim_run(cluster, 5 * S);

    struct wire_message request = {.kind = WIRE_FETCH,
                                   .shard = SHARD,
                                   .as.fetch = {.log = log, .offset = first, .bytes_max = 65536}};
    struct wire_message response;
    CHECK(cluster_sim_request(cluster, leader, &request, S, &response));
    CHECK_INT(response.as.fetch_response.error, PYR_OK);
    CHECK(response.as.fetch_response.offset_committed > second);
    CHECK(response.payload.count > 0);
    cluster_sim_destroy(cluster);
}

/* Crash node @number and restart it with an empty disk. */
static void disk_lose(struct cluster_sim *cluster, int32_t number)
{
    cluster_sim_crash(cluster, number);
    cluster_sim_disk_replace(cluster, number);
    cluster_sim_run(cluster, 2 * S);
    cluster_sim_start(cluster, number);
}

/* Return whether node @number is a voter in exactly @logs logs. */
static bool is_full_member(struct cluster_sim *cluster, int32_t number, uint32_t logs)
{
    uint32_t voting = 0;
    for (uint32_t index = 0; index < cluster_sim_shard_count(cluster, number); index++) {
        const struct shard *shard =
            broker_storage_shard(cluster_sim_broker(cluster, number, index));
        const struct partition *log = shard_partition_first(shard);
        for (; log; log = log->next) {
            const struct consensus *consensus =
                log->replica ? replica_consensus(log->replica) : nullptr;
            voting += consensus && consensus->set.half_count == 1 &&
                      consensus->number != QUORUM_NO_MEMBER && log->offset_committed > 0;
        }
    }
    return voting == logs;
}

/* A node restarted with an empty data directory becomes a voter in all its logs again, without data
 * loss. Each node is wiped in turn, starting with the one that bootstrapped the cluster. */
TEST(cluster_sim, takes_nodes_back_with_empty_disks)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 21);
    struct log_id log;
    int32_t leader = -1;
    char values[256];

    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(cluster, nodes, "bills", 2), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(ask_append(cluster, nodes, &log, "and") >= 0);
        int64_t producer = ask_producer_id(cluster, number);
        disk_lose(cluster, number);
        CHECK(ask_append(cluster, nodes, &log, "more") >= 0);
        for (int32_t wait = 0; wait < 60 && !is_full_member(cluster, number, 3); wait++) {
            cluster_sim_run(cluster, S);
        }
        CHECK(is_full_member(cluster, number, 3));
        /* Otherwise new batches look like duplicates. */
        CHECK(ask_producer_id(cluster, number) != producer);
    }
    cluster_sim_run(cluster, 5 * S);

    ask_read(cluster, 0, &log, values);
    CHECK_TEXT(values, "andmoreandmoreandmore");
    cluster_sim_crash(cluster, 0);
    CHECK(ask_append(cluster, nodes, &log, "!") >= 0);
    cluster_sim_run(cluster, 5 * S);
    ask_read(cluster, 2, &log, values);
    CHECK_TEXT(values, "andmoreandmoreandmore!");
    cluster_sim_destroy(cluster);
}

/* Only a few logs reconfigure at once, but the metadata log is exempt from that limit. Otherwise a
 * node with an empty disk would never learn its assignments, and the other logs would wait for
 * it. */
TEST(cluster_sim, takes_a_node_back_into_many_logs)
{
    const int32_t nodes = 3;
    const int32_t partitions = 100;
    const uint32_t logs = (uint32_t)partitions + 1;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 23);
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = ask_text(TOPIC),
                                                       .partition_count = (uint32_t)partitions,
                                                       .timeout_ms = 5000}};
    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(is_full_member(cluster, 1, logs));

    disk_lose(cluster, 1);
    for (int32_t wait = 0; wait < 60 && !is_full_member(cluster, 1, logs); wait++) {
        cluster_sim_run(cluster, S);
    }

    CHECK(is_full_member(cluster, 1, logs));
    cluster_sim_destroy(cluster);
}

/* New topics must be assigned to a node's replacement disk, not the lost one. Otherwise a log that
 * needs all replicas for an election would never start. */
TEST(cluster_sim, assigns_new_topics_to_the_replacement_disk)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 24);
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = ask_text(TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    sim_put_settings(&request, (struct sim_settings){.write_quorum = 1, .read_quorum = 3});
    cluster_sim_run(cluster, 5 * S);

    disk_lose(cluster, 2);
    cluster_sim_run(cluster, 10 * MS); /* Let the handshakes complete. */
    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
    for (int32_t wait = 0; wait < 20 && !is_full_member(cluster, 2, 2); wait++) {
        cluster_sim_run(cluster, S);
    }

    CHECK(is_full_member(cluster, 2, 2));
    cluster_sim_destroy(cluster);
}

/* Return the write quorum of TOPIC on node @number, or 0 during a reconfiguration. */
static int32_t write_quorum_at(struct cluster_sim *cluster, int32_t number)
{
    uint32_t index = dir_shard_of(TOPIC "-0", cluster_sim_shard_count(cluster, number));
    struct shard *shard = broker_storage_shard(cluster_sim_broker(cluster, number, index));
    const struct partition *log = shard_partition_find(shard, TOPIC "-0");
    CHECK(log && log->replica);
    const struct quorum_set *set = &replica_consensus(log->replica)->set;
    return set->half_count == 1 ? set->halves[0].write_quorum : 0;
}

/* The write quorum of a live topic can be changed. A restarting node replays the old setting first,
 * but must not revert the log to it. */
TEST(cluster_sim, changes_quorums_of_a_topic)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 22);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    struct wire_message request = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.request = {{2}}, .timeout_ms = 5000}};
    sim_put_settings(&request, (struct sim_settings){.write_quorum = 3});
    const struct topic_id topic = cluster_log_topic(&log, &(int32_t){0});
    memcpy(request.as.topic_alter.topic.value, topic.value, sizeof topic.value);

    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);

    for (int32_t round = 0; round < nodes; round++) {
        CHECK(ask_append(cluster, nodes, &log, "x") >= 0);
        cluster_sim_run(cluster, 5 * S);
        for (int32_t number = 0; number < nodes; number++) {
            CHECK_INT(write_quorum_at(cluster, number), 3);
        }
        cluster_sim_crash(cluster, round);
        cluster_sim_start(cluster, round);
        cluster_sim_run(cluster, 5 * S);
    }
    cluster_sim_destroy(cluster);
}

/* Leadership returns to the preferred node after it restarts, which keeps the load balanced. An
 * operator can also move it. */
TEST(cluster_sim, returns_leadership_to_the_preferred_node)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 3);
    struct log_id log;
    int32_t preferred = -1;
    int32_t leader = -1;

    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 60 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &preferred));
    cluster_sim_crash(cluster, preferred);
    CHECK(ask_append(cluster, nodes, &log, "x") >= 0);
    cluster_sim_start(cluster, preferred);
    cluster_sim_run(cluster, 2 * S);
    CHECK(ask_partition(cluster, preferred, TOPIC, &log, &leader));
    CHECK(leader != preferred);
    cluster_sim_run(cluster, 60 * S);
    CHECK(ask_partition(cluster, preferred, TOPIC, &log, &leader));
    CHECK_INT(leader, preferred);

    int32_t other = (preferred + 1) % nodes;
    struct wire_message request = {.kind = WIRE_LEADER_MOVE,
                                   .shard = SHARD,
                                   .as.leader_move = {.log = log, .node = {other + 1}}};
    struct wire_message response;
    CHECK(cluster_sim_request(cluster, preferred, &request, S, &response));
    CHECK_INT(response.as.log_response.error, PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, other, TOPIC, &log, &leader));
    CHECK_INT(leader, other);
    cluster_sim_destroy(cluster);
}

/* Force node @number to continue without the other two nodes, and return the result. */
static enum pyr_err force_reconfigure_others(struct cluster_sim *cluster,
                                             int32_t number,
                                             const struct log_id *log)
{
    struct wire_message response;
    struct wire_replica_node gone[] = {{{(number + 1) % 3 + 1}}, {{(number + 2) % 3 + 1}}};
    struct wire_message request = {
        .kind = WIRE_FORCE_RECONFIGURE,
        .shard = SHARD,
        .as.force_reconfigure = {.log = *log, .nodes = gone, .node_count = 2}};
    CHECK(cluster_sim_request(cluster, number, &request, S, &response));
    return response.as.log_response.error;
}

/* One node of three can lead only after a forced reconfiguration, which is rejected while another
 * node is reachable. */
TEST(cluster_sim, elects_after_a_forced_reconfiguration)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 12);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    CHECK(ask_append(cluster, nodes, &log, "before") >= 0);
    cluster_sim_run(cluster, 5 * S);
    int32_t left = (leader + 1) % nodes;
    cluster_sim_crash(cluster, leader);
    cluster_sim_run(cluster, 5 * S);
    CHECK(force_reconfigure_others(cluster, left, &log) != PYR_OK);

    cluster_sim_crash(cluster, (left + 1) % nodes);
    cluster_sim_run(cluster, 10 * S);
    CHECK_INT(force_reconfigure_others(cluster, left, &log), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, left, TOPIC, &log, &leader));
    CHECK_INT(leader, left);
    cluster_sim_destroy(cluster);
}

/* The surviving replica never received "lost", and its log later grows past that offset. */
TEST(cluster_sim, reports_divergence_to_a_reader)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 12);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    int32_t left = (leader + 1) % nodes;
    struct wire_produce_response kept = ask_produce(cluster, leader, &log, "kept");
    cluster_sim_run(cluster, S);
    cluster_sim_cut(cluster, left, leader, true);
    struct wire_produce_response lost = ask_produce(cluster, leader, &log, "lost");
    cluster_sim_crash(cluster, leader);
    cluster_sim_crash(cluster, (left + 1) % nodes);
    cluster_sim_run(cluster, 10 * S);
    CHECK_INT(force_reconfigure_others(cluster, left, &log), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    struct wire_message response;
    struct wire_message far = {/* From an epoch that this log has not reached. */
                               .kind = WIRE_FETCH,
                               .shard = SHARD,
                               .as.fetch = {.log = log,
                                            .offset = 1000,
                                            .epoch = 99 * EPOCH_NODES + 1,
                                            .level = WIRE_LEVEL_LEADER}};
    CHECK(cluster_sim_request(cluster, left, &far, S, &response));
    CHECK(response.as.fetch_response.has_diverged);
    while (ask_produce(cluster, left, &log, "new").offset_end <= lost.offset_end) {
        cluster_sim_run(cluster, 10 * MS);
    }

    struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .shard = SHARD,
        .as.fetch = {.log = log, .offset = lost.offset_end, .epoch = lost.epoch, .bytes_max = 99}};
    CHECK(cluster_sim_request(cluster, left, &fetch, S, &response));
    CHECK_INT(response.as.fetch_response.error, PYR_ERR_OUT_OF_RANGE);
    CHECK(response.as.fetch_response.has_diverged);
    CHECK_INT(response.as.fetch_response.divergence.end, kept.offset_end);
    fetch.as.fetch.offset = kept.offset_end;
    CHECK(cluster_sim_request(cluster, left, &fetch, S, &response));
    CHECK_INT(response.as.fetch_response.error, PYR_OK);
    cluster_sim_destroy(cluster);
}

/* Ask the leader of the log @name to trim it to @offset. */
static enum pyr_err trim(struct cluster_sim *cluster,
                         int32_t nodes,
                         const char *name,
                         const struct log_id *log,
                         int64_t offset)
{
    enum pyr_err err = PYR_ERR_NOT_LEADER;
    struct wire_message response;
    struct wire_message request = {
        .kind = WIRE_LOG_TRIM,
        .shard = dir_shard_key(name),
        .as.log_trim = {.log = *log, .offset = offset, .timeout_ms = 5000}};
    for (int32_t tries = 0; tries < 20 * nodes && err == PYR_ERR_NOT_LEADER; tries++) {
        CHECK(cluster_sim_request(cluster, tries % nodes, &request, 10 * S, &response));
        err = response.as.log_response.error;
        cluster_sim_run(cluster, 100 * MS);
    }
    return err;
}

/* Return the log start offset of TOPIC on node @number. */
static int64_t start_at(struct cluster_sim *cluster, int32_t number)
{
    uint32_t index = dir_shard_of(TOPIC "-0", cluster_sim_shard_count(cluster, number));
    const struct partition *log = shard_partition_find(
        broker_storage_shard(cluster_sim_broker(cluster, number, index)), TOPIC "-0");
    CHECK(log != nullptr);
    return log->record_start.value;
}

/* Trimmed records are permanently deleted on all nodes. The metadata log cannot be trimmed. */
TEST(cluster_sim, trims_a_log_on_all_nodes)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 2);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    CHECK(ask_append(cluster, nodes, &log, "old") >= 0);
    const int64_t offset = ask_append(cluster, nodes, &log, "new");

    CHECK_INT(trim(cluster, nodes, TOPIC "-0", &log, offset + 100), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(trim(cluster, nodes, TOPIC "-0", &log, offset), PYR_OK);
    /* A retry after a lost response. */
    CHECK_INT(trim(cluster, nodes, TOPIC "-0", &log, offset), PYR_OK);
    CHECK_INT(trim(cluster, nodes, TOPIC "-0", &log, 0), PYR_OK);
    const struct log_id *own = &cluster_sim_broker(cluster, 0, 0)->manager->log->id;
    CHECK_INT(trim(cluster, nodes, "__meta-0", own, 1), PYR_ERR_INVALID);

    cluster_sim_run(cluster, 60 * S);
    cluster_sim_crash(cluster, leader);
    cluster_sim_start(cluster, leader);
    cluster_sim_run(cluster, 5 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK_INT(start_at(cluster, number), offset);
    }
    cluster_sim_destroy(cluster);
}

/* NOD-1: a request that waits for the controller gets an error at shutdown, and leaks no memory
 * (the simulator checks). */
TEST(cluster_sim, stops_with_a_pending_controller_request)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 4);
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = ask_text(TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    struct wire_message response;
    int silent = 0;

    for (int32_t number = 0; number < nodes; number++) {
        cluster_sim_cut(cluster, number, (number + 1) % nodes, true);
    }
    for (int32_t number = 0; number < nodes; number++) {
        silent += !cluster_sim_request(cluster, number, &request, 50 * MS, &response);
    }
    CHECK_INT(silent, 1); /* The controller. */
    for (int32_t number = 0; number < nodes; number++) {
        cluster_sim_stop(cluster, number);
    }
    cluster_sim_run(cluster, 30 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(!cluster_sim_is_up(cluster, number));
    }
    cluster_sim_destroy(cluster);
}

/* With sync policy `batch`, an fsync may be delayed. The leader must not lose leadership over that,
 * or nothing would ever commit. */
TEST(cluster_sim, syncs_late_and_keeps_its_leader)
{
    const int32_t nodes = 3;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 9);
    struct log_id log;
    int32_t leader = -1;
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = ask_text(TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    sim_put_settings(
        &request, (struct sim_settings){.sync = PARTITION_POLICY_BATCH, .sync_interval_ms = 4000});
    CHECK_INT(ask_topic_change(cluster, nodes, &request), PYR_OK);
    cluster_sim_run(cluster, 10 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));

    int32_t other = (leader + 1) % nodes; /* No other writes trigger a sync there. */
    struct wire_message move = {.kind = WIRE_LEADER_MOVE,
                                .shard = SHARD,
                                .as.leader_move = {.log = log, .node = {other + 1}}};
    struct wire_message response;
    CHECK(cluster_sim_request(cluster, leader, &move, S, &response));
    CHECK_INT(response.as.log_response.error, PYR_OK);
    cluster_sim_run(cluster, S / 2);
    struct wire_produce_response first = ask_produce(cluster, other, &log, "a");
    cluster_sim_run(cluster, 20 * S);
    leader = other;
    struct wire_produce_response last = ask_produce(cluster, leader, &log, "b");

    CHECK_INT(first.error, PYR_OK);
    CHECK_INT(last.error, PYR_OK);
    CHECK_INT(last.epoch, first.epoch);
    CHECK(last.replicas_in_memory >= 2);
    cluster_sim_destroy(cluster);
}

/* Crash and restart nodes while appending, then check that every node has all records. */
static void crash_while_appending(uint64_t seed)
{
    const int32_t nodes = 3;
    const int rounds = 12;
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, seed);
    struct prng prng = prng_of(seed, 7);
    struct log_id log;
    int32_t leader = -1;
    char found[256];

    CHECK_INT(ask_create(cluster, nodes, TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * S);
    CHECK(ask_partition(cluster, 0, TOPIC, &log, &leader));
    for (int round = 0; round < rounds; round++) {
        const char value[2] = {(char)('a' + round), '\0'};
        int32_t victim = (int32_t)prng_below(&prng, (uint64_t)nodes);
        cluster_sim_crash(cluster, victim);
        cluster_sim_run(cluster, prng_below(&prng, 3 * S));
        CHECK(ask_append(cluster, nodes, &log, value) >= 0);
        cluster_sim_start(cluster, victim);
        cluster_sim_run(cluster, prng_below(&prng, 3 * S));
    }
    cluster_sim_run(cluster, 10 * S);
    for (int32_t number = 0; number < nodes; number++) {
        int seen = 0;
        ask_read(cluster, number, &log, found);
        for (const char *one = found; *one; one++) { /* Retries may have added duplicates. */
            seen += *one == 'a' + seen;
        }
        CHECK_INT(seen, rounds);
    }
    cluster_sim_destroy(cluster);
}

TEST(cluster_sim, keeps_records_through_random_crashes)
{
    for (uint64_t seed = 10; seed < 10 + case_scale(20); seed++) {
        crash_while_appending(case_seed(seed));
    }
}

static void response_ignore(void *ctx, const struct wire_message *response)
{
    CHECK(!ctx);
    CHECK(response);
}

/* Send @count batches of 1 MiB for @log to node @number, without waiting for them to commit. */
static void flood(struct cluster_sim *cluster,
                  int32_t number,
                  const struct log_id *log,
                  uint64_t count)
{
    static uint8_t memory[MIB + KIB];
    static char value[MIB];
    struct builder builder;
    memset(value, 'v', sizeof value - 1);
    for (uint64_t turn = 0; turn < count; turn++) {
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        const struct record record = {.timestamp = 1, .value = ask_text(value)};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        struct wire_message request = {.kind = WIRE_PRODUCE,
                                       .correlation = CLUSTER_SIM_POSTED + turn + 1,
                                       .payload = {batch.data, batch.count},
                                       .as.produce = {.log = *log,
                                                      .acks = 2,
                                                      .timeout_ms = 5000,
                                                      .token = -1,
                                                      .expected_end = -1}};
        cluster_sim_post(cluster, number, &request);
    }
}

/* With the third node down, two isolated leaders each reach their limit of uncommitted data. Each
 * must still accept the other's uncommitted batches as a follower, or they would deadlock. */
SLOW_TEST(cluster_sim, two_full_leaders_do_not_deadlock)
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f"};

    enum { NODES = 3, LOGS = sizeof names / sizeof names[0] };
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                         .seed = 1,
                                                         .link_ns = MS / 5,
                                                         .cache_bytes = 128 * MIB,
                                                         .on_response = response_ignore});
    struct log_id logs[LOGS];
    int32_t leaders[LOGS];
    cluster_sim_start_nodes(cluster, NODES);
    cluster_sim_run(cluster, 10 * S);
    for (int index = 0; index < LOGS; index++) {
        CHECK_INT(ask_create(cluster, NODES, names[index], (uint8_t)(index + 1)), PYR_OK);
    }
    cluster_sim_run(cluster, 60 * S); /* Each node leads two. */
    cluster_sim_crash(cluster, 1);
    cluster_sim_run(cluster, 5 * S);
    for (int index = 0; index < LOGS; index++) {
        CHECK(ask_partition(cluster, 0, names[index], &logs[index], &leaders[index]));
    }

    cluster_sim_cut(cluster, 0, 2, true);
    for (int index = 0; index < LOGS; index++) {
        flood(cluster, leaders[index], &logs[index], 12);
    }
    cluster_sim_run(cluster, 5 * S);
    cluster_sim_cut(cluster, 0, 2, false);

    cluster_sim_run(cluster, 20 * S);
    for (int index = 0; index < LOGS; index++) {
        CHECK(ask_append(cluster, NODES, &logs[index], "x") >= 0);
    }
    cluster_sim_destroy(cluster);
}
