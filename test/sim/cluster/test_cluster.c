/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of complete simulated nodes: bootstrap, topics, and keeping records through failures.
 *
 * Covers node/broker_shard.c, node/hosted_partition.c, node/peer/rpc.c, node/peer/heartbeat.c,
 * node/service/request.c, node/service/produce.c, node/service/fetch.c,
 * node/service/list_offsets.c, node/reading.c, node/replica_manager.c, node/controller/bootstrap.c,
 * node/leadership.c, node/reassignment.c, node/controller/metadata_manager.c,
 * node/controller/controller.c, node/service/metadata.c and node/service/status.c, as seen by peers
 * and clients.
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
static uint64_t pause_of(struct town *town, int32_t nodes, int32_t absent, const struct log_id *log)
{
    uint64_t since_ns = town_now_ns(town);
    for (int32_t tries = 0; town_now_ns(town) < since_ns + 60 * S; tries++) {
        int32_t number = tries % nodes;
        if (number != absent && ask_produce(town, number, log, "after").error == PYR_OK) {
            break;
        }
        town_run(town, 2 * MS);
    }
    return town_now_ns(town) - since_ns;
}

/* Failed elections back off, but the backoff must end as soon as a peer responds again. A paused
 * leader is replaced as soon as all followers have noticed, even if they do so at different
 * times. */
TEST(town, elects_quickly_once_a_quorum_is_back)
{
    const int32_t nodes = 3;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct town *town = town_create(&(struct town_options){.nodes = nodes,
                                                               .seed = seed,
                                                               .link_ns = MS / 5,
                                                               .timeout_ns = 250 * MS});
        struct log_id log;
        int32_t leader = -1;
        for (int32_t number = 0; number < nodes; number++) {
            town_start(town, number);
        }
        CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
        town_run(town, 2 * S);
        CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
        CHECK(leader >= 0);

        town_pause(town, leader, true);
        CHECK(pause_of(town, nodes, leader, &log) < 1200 * MS);
        town_pause(town, leader, false);
        town_run(town, 2 * S);

        CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
        town_pause(town, leader, true);
        town_cut(town, (leader + 1) % nodes, (leader + 2) % nodes, true);
        town_run(town, 20 * S);
        town_cut(town, (leader + 1) % nodes, (leader + 2) % nodes, false);
        CHECK(pause_of(town, nodes, leader, &log) < 2 * S);
        town_destroy(town);
    }
}

/* Return the total number of steps that the replicas of TOPIC have run. */
static uint64_t steps_of(struct town *town, int32_t nodes)
{
    uint64_t steps = 0;
    for (int32_t number = 0; number < nodes; number++) {
        struct station *station = town_station(town, number, SHARD % town_stations(town, number));
        const struct partition *log = shard_partition_find(station_shard(station), TOPIC "-0");
        CHECK(log);
        steps += member_counts(log->member)->steps;
    }
    return steps;
}

/* A node may host thousands of idle logs. While heartbeats arrive on time, they must not wake up
 * several times per election timeout, yet a leader crash must be detected just as quickly. */
TEST(town, idle_replicas_rarely_wake)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 6);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 20 * S);
    uint64_t before = steps_of(town, nodes);
    town_run(town, 40 * S); /* 40 election timeouts. */
    CHECK(steps_of(town, nodes) - before < 60);

    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    town_crash(town, leader);
    CHECK(pause_of(town, nodes, leader, &log) < 2 * S);
    town_destroy(town);
}

/* To save wakeups, an idle node sends most heartbeat responses with its own next heartbeat. That
 * delay must not count toward the reported round-trip time. */
TEST(town, idle_node_piggybacks_heartbeat_responses)
{
    struct town *town = town_create(&(struct town_options){.nodes = 3, .seed = 1, .link_ns = MS});
    for (int32_t number = 0; number < 3; number++) {
        town_start(town, number);
        town_run(town, 33 * MS); /* Stagger their heartbeats. */
    }
    town_run(town, 30 * S);
    const struct station *station = town_station(town, 0, 0);
    const struct beat_pair *pair = &station->neighbours[0].pairs[0];
    uint32_t waited = 0;
    uint64_t turn = 0;

    for (uint64_t ns = 0; ns < 100 * station->node->beat_ns; ns += MS) {
        town_run(town, MS);
        waited += pair->owed_turn > turn;
        turn = pair->owed_turn > turn ? pair->owed_turn : turn;
        CHECK(station->neighbours[0].round_trip_ns <= 4 * MS);
    }

    CHECK(waited > 80 && waited < 100);
    town_destroy(town);
}

/* A request for something that does not exist yet must get an error, not hang. */
TEST(town, responds_to_requests_it_cannot_serve)
{
    struct town *town = town_of(1, 4);
    struct wire_message question = {.kind = WIRE_OFFSETS_FETCH};
    struct wire_message answer;

    CHECK(town_ask(town, 0, &question, S, &answer));
    CHECK_INT(answer.as.offsets_answer.error, PYR_ERR_NOT_FOUND);
    town_destroy(town);
}

/* Request the status of @subject from shard 0 of node @number, and store up to @bytes_max of its
 * JSON. */
static enum pyr_err status_ask(struct town *town,
                               int32_t number,
                               const char *subject,
                               char *ret_json,
                               size_t bytes_max)
{
    struct wire_message question = {.kind = WIRE_NODE_STATUS,
                                    .as.node_status.subject = bytes_of_text(subject)};
    struct wire_message answer;
    CHECK(town_ask(town, number, &question, S, &answer));
    const struct wire_node_status_answer *body = &answer.as.node_status_answer;
    (void)snprintf(ret_json, bytes_max, "%.*s", (int)body->json.count,
                   (const char *)body->json.data);
    return body->error;
}

/* Status must work before the cluster has formed, which is when operators need it. */
TEST(town, reports_status_before_and_after_bootstrap)
{
    struct town *town =
        town_create(&(struct town_options){.nodes = 3, .seed = 6, .link_ns = MS / 5});
    char json[4096];

    town_start(town, 0);
    town_run(town, S);
    CHECK_INT(status_ask(town, 0, "", json, sizeof json), PYR_OK);
    CHECK(strstr(json, "\"is_formed\":false"));
    CHECK(strstr(json, "\"partitions\":[]}"));

    town_start(town, 1);
    town_start(town, 2);
    town_run(town, 20 * S);
    CHECK_INT(status_ask(town, 0, "", json, sizeof json), PYR_OK);
    CHECK(strstr(json, "\"is_formed\":true"));
    CHECK(strstr(json, "{\"node\":3,\"is_live\":true,"));
    CHECK(strstr(json, "\"partitions\":[{\"log\":\"__meta-0\",\"role\":"));
    CHECK_INT(status_ask(town, 0, "nowhere", json, sizeof json), PYR_ERR_INVALID);
    town_destroy(town);
}

/* FRM-1, FRM-2: a cluster that could form without all its nodes could form twice. Bootstrap waits
 * for all of them, and resumes after crashes. */
TEST(town, waits_for_all_nodes_to_form)
{
    const int32_t nodes = 3;
    struct town *town =
        town_create(&(struct town_options){.nodes = nodes, .seed = 5, .link_ns = MS / 5});
    struct prng prng = prng_of(5, 1);
    struct log_id log;
    int32_t leader = -1;

    town_start(town, 0);
    town_start(town, 2);
    town_run(town, 30 * S);
    CHECK(!town_has_formed(town, 0));
    CHECK(!town_has_formed(town, 2));
    for (int32_t round = 0; round < 20 && !town_has_formed(town, 0); round++) {
        int32_t victim = round % nodes;
        if (town_is_up(town, victim)) {
            town_crash(town, victim);
        }
        town_start(town, victim);
        town_run(town, prng_below(&prng, S));
    }
    for (int32_t number = 0; number < nodes; number++) {
        if (!town_is_up(town, number)) {
            town_start(town, number);
        }
    }
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(town_has_formed(town, number));
        CHECK(ask_partition(town, number, TOPIC, &log, &leader));
    }
    town_destroy(town);
}

/* A node that receives a bootstrap proposal announces it. Peers must not reply with the same
 * announcement, or they would loop until the proposer is back. The simulator aborts on such a
 * loop. */
TEST(town, waits_quietly_for_the_bootstrap_proposer)
{
    const int32_t nodes = 5;
    for (uint64_t turn = 0; turn < 30; turn++) {
        struct town *town =
            town_create(&(struct town_options){.nodes = nodes, .seed = turn, .link_ns = MS});
        for (int32_t number = 0; number < nodes; number++) {
            town_start(town, number);
        }
        town_run(town, 500 * MS + turn * MS / 5); /* The proposal is made after 500 ms. */
        town_crash(town, 0);
        town_run(town, 3 * S);
        town_start(town, 0);
        town_run(town, 3 * S);
        for (int32_t number = 0; number < nodes; number++) {
            CHECK(town_has_formed(town, number));
        }
        town_destroy(town);
    }
}

/* New nodes form a cluster that keeps serving after a leader crash. Acknowledged records are
 * committed (NOD-3) and ordered (NOD-2). */
TEST(town, forms_and_keeps_records)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 1);
    struct log_id log;
    int32_t leader = -1;

    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(ask_partition(town, number, TOPIC, &log, &leader));
        CHECK(leader >= 0);
    }
    int64_t first = ask_append(town, nodes, &log, "before");
    CHECK(first >= 0);
    town_crash(town, leader);
    int64_t second = ask_append(town, nodes, &log, "after");
    CHECK(second > first);
    town_start(town, leader);
    town_run(town, 5 * S);

    struct wire_message question = {.kind = WIRE_FETCH,
                                    .shard = SHARD,
                                    .as.fetch = {.log = log, .offset = first, .bytes_max = 65536}};
    struct wire_message answer;
    CHECK(town_ask(town, leader, &question, S, &answer));
    CHECK_INT(answer.as.fetch_answer.error, PYR_OK);
    CHECK(answer.as.fetch_answer.offset_committed > second);
    CHECK(answer.payload.count > 0);
    town_destroy(town);
}

/* Crash node @number and restart it with an empty disk. */
static void disk_lose(struct town *town, int32_t number)
{
    town_crash(town, number);
    town_disk_replace(town, number);
    town_run(town, 2 * S);
    town_start(town, number);
}

/* Return whether node @number is a voter in exactly @logs logs. */
static bool is_full_member(struct town *town, int32_t number, uint32_t logs)
{
    uint32_t voting = 0;
    for (uint32_t index = 0; index < town_stations(town, number); index++) {
        const struct shard *shard = station_shard(town_station(town, number, index));
        const struct partition *log = shard_partition_first(shard);
        for (; log; log = log->next) {
            const struct replica *replica = log->member ? member_replica(log->member) : NULL;
            voting += replica && replica->set.half_count == 1 &&
                      replica->number != QUORUM_NO_MEMBER && log->offset_committed > 0;
        }
    }
    return voting == logs;
}

/* Get a new producer ID from node @number. */
static int64_t producer_number(struct town *town, int32_t number)
{
    struct wire_message question = {.kind = WIRE_PRODUCER_ID, .as.producer_id = {.producer = -1}};
    struct wire_message answer;
    CHECK(town_ask(town, number, &question, S, &answer));
    return answer.as.producer_id_answer.producer;
}

/* A rolled-back disk repeats a start count. If it also repeated producer IDs, a new producer's
 * batches would be acknowledged as duplicates and never stored. */
TEST(town, issues_new_producer_ids_after_a_rollback)
{
    struct town *town = town_of(1, 22);
    int64_t producer = producer_number(town, 0);

    town_crash(town, 0);
    town_start(town, 0);
    town_station(town, 0, 0)->node->identity->incarnation--;

    CHECK(producer_number(town, 0) >> 28 == producer >> 28);
    CHECK(producer_number(town, 0) != producer + 1);
    town_destroy(town);
}

/* A node restarted with an empty data directory becomes a voter in all its logs again, without data
 * loss. Each node is wiped in turn, starting with the one that bootstrapped the cluster. */
TEST(town, takes_nodes_back_with_empty_disks)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 21);
    struct log_id log;
    int32_t leader = -1;
    char values[256];

    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(town, nodes, "bills", 2), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(ask_append(town, nodes, &log, "and") >= 0);
        int64_t producer = producer_number(town, number);
        disk_lose(town, number);
        CHECK(ask_append(town, nodes, &log, "more") >= 0);
        for (int32_t wait = 0; wait < 60 && !is_full_member(town, number, 3); wait++) {
            town_run(town, S);
        }
        CHECK(is_full_member(town, number, 3));
        /* Otherwise new batches look like duplicates. */
        CHECK(producer_number(town, number) != producer);
    }
    town_run(town, 5 * S);

    ask_read(town, 0, &log, values);
    CHECK_TEXT(values, "andmoreandmoreandmore");
    town_crash(town, 0);
    CHECK(ask_append(town, nodes, &log, "!") >= 0);
    town_run(town, 5 * S);
    ask_read(town, 2, &log, values);
    CHECK_TEXT(values, "andmoreandmoreandmore!");
    town_destroy(town);
}

/* Only a few logs reconfigure at once, but the metadata log is exempt from that limit. Otherwise a
 * node with an empty disk would never learn its assignments, and the other logs would wait for
 * it. */
TEST(town, takes_a_node_back_into_many_logs)
{
    const int32_t nodes = 3;
    const int32_t partitions = 100;
    const uint32_t logs = (uint32_t)partitions + 1;
    struct town *town = town_of(nodes, 23);
    struct wire_message question = {.kind = WIRE_TOPIC_CREATE,
                                    .as.topic_create = {.request = {{1}},
                                                        .name = ask_text(TOPIC),
                                                        .partition_count = partitions,
                                                        .timeout_ms = 5000}};
    CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);
    town_run(town, 5 * S);
    CHECK(is_full_member(town, 1, logs));

    disk_lose(town, 1);
    for (int32_t wait = 0; wait < 60 && !is_full_member(town, 1, logs); wait++) {
        town_run(town, S);
    }

    CHECK(is_full_member(town, 1, logs));
    town_destroy(town);
}

/* New topics must be assigned to a node's replacement disk, not the lost one. Otherwise a log that
 * needs all replicas for an election would never start. */
TEST(town, assigns_new_topics_to_the_replacement_disk)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 24);
    struct wire_message question = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.request = {{1}},
                            .name = ask_text(TOPIC),
                            .settings = {.write_quorum = 1, .read_quorum = 3},
                            .partition_count = 1,
                            .timeout_ms = 5000}};
    town_run(town, 5 * S);

    disk_lose(town, 2);
    town_run(town, 10 * MS); /* Let the handshakes complete. */
    CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);
    for (int32_t wait = 0; wait < 20 && !is_full_member(town, 2, 2); wait++) {
        town_run(town, S);
    }

    CHECK(is_full_member(town, 2, 2));
    town_destroy(town);
}

/* Return the write quorum of TOPIC on node @number, or 0 during a reconfiguration. */
static int32_t write_quorum_at(struct town *town, int32_t number)
{
    uint32_t index = folder_shard_of(TOPIC "-0", town_stations(town, number));
    struct shard *shard = station_shard(town_station(town, number, index));
    const struct partition *log = shard_partition_find(shard, TOPIC "-0");
    CHECK(log && log->member);
    const struct quorum_set *set = &member_replica(log->member)->set;
    return set->half_count == 1 ? set->halves[0].write_quorum : 0;
}

/* The write quorum of a live topic can be changed. A restarting node replays the old setting first,
 * but must not revert the log to it. */
TEST(town, changes_quorums_of_a_topic)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 22);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    struct wire_message question = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{2}}, .settings = {.write_quorum = 3}, .timeout_ms = 5000}};
    const struct topic_id topic = cluster_log_topic(&log, &(int32_t){0});
    memcpy(question.as.topic_alter.topic.value, topic.value, sizeof topic.value);

    CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);

    for (int32_t round = 0; round < nodes; round++) {
        CHECK(ask_append(town, nodes, &log, "x") >= 0);
        town_run(town, 5 * S);
        for (int32_t number = 0; number < nodes; number++) {
            CHECK_INT(write_quorum_at(town, number), 3);
        }
        town_crash(town, round);
        town_start(town, round);
        town_run(town, 5 * S);
    }
    town_destroy(town);
}

/* Leadership returns to the preferred node after it restarts, which keeps the load balanced. An
 * operator can also move it. */
TEST(town, returns_leadership_to_the_preferred_node)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 3);
    struct log_id log;
    int32_t preferred = -1;
    int32_t leader = -1;

    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 60 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &preferred));
    town_crash(town, preferred);
    CHECK(ask_append(town, nodes, &log, "x") >= 0);
    town_start(town, preferred);
    town_run(town, 2 * S);
    CHECK(ask_partition(town, preferred, TOPIC, &log, &leader));
    CHECK(leader != preferred);
    town_run(town, 60 * S);
    CHECK(ask_partition(town, preferred, TOPIC, &log, &leader));
    CHECK_INT(leader, preferred);

    int32_t other = (preferred + 1) % nodes;
    struct wire_message question = {.kind = WIRE_LEADER_MOVE,
                                    .shard = SHARD,
                                    .as.leader_move = {.log = log, .node = {other + 1}}};
    struct wire_message answer;
    CHECK(town_ask(town, preferred, &question, S, &answer));
    CHECK_INT(answer.as.log_answer.error, PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, other, TOPIC, &log, &leader));
    CHECK_INT(leader, other);
    town_destroy(town);
}

/* Force node @number to continue without the other two nodes, and return the result. */
static enum pyr_err bury_others(struct town *town, int32_t number, const struct log_id *log)
{
    struct wire_message answer;
    struct wire_replica_node gone[] = {{{(number + 1) % 3 + 1}}, {{(number + 2) % 3 + 1}}};
    struct wire_message question = {
        .kind = WIRE_VOTERS_BURY,
        .shard = SHARD,
        .as.voters_bury = {.log = *log, .nodes = gone, .node_count = 2}};
    CHECK(town_ask(town, number, &question, S, &answer));
    return answer.as.log_answer.error;
}

/* One node of three can lead only after a forced reconfiguration, which is rejected while another
 * node is reachable. */
TEST(town, elects_after_a_forced_reconfiguration)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 12);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    CHECK(ask_append(town, nodes, &log, "before") >= 0);
    town_run(town, 5 * S);
    int32_t left = (leader + 1) % nodes;
    town_crash(town, leader);
    town_run(town, 5 * S);
    CHECK(bury_others(town, left, &log) != PYR_OK);

    town_crash(town, (left + 1) % nodes);
    town_run(town, 10 * S);
    CHECK_INT(bury_others(town, left, &log), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, left, TOPIC, &log, &leader));
    CHECK_INT(leader, left);
    town_destroy(town);
}

/* The surviving replica never received "lost", and its log later grows past that offset. */
TEST(town, reports_divergence_to_a_reader)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 12);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    int32_t left = (leader + 1) % nodes;
    struct wire_produce_answer kept = ask_produce(town, leader, &log, "kept");
    town_run(town, S);
    town_cut(town, left, leader, true);
    struct wire_produce_answer lost = ask_produce(town, leader, &log, "lost");
    town_crash(town, leader);
    town_crash(town, (left + 1) % nodes);
    town_run(town, 10 * S);
    CHECK_INT(bury_others(town, left, &log), PYR_OK);
    town_run(town, 5 * S);
    struct wire_message answer;
    struct wire_message far = {/* From an epoch that this log has not reached. */
                               .kind = WIRE_FETCH,
                               .shard = SHARD,
                               .as.fetch = {.log = log,
                                            .offset = 1000,
                                            .epoch = 99 * EPOCH_NODES + 1,
                                            .level = WIRE_LEVEL_LEADER}};
    CHECK(town_ask(town, left, &far, S, &answer));
    CHECK(answer.as.fetch_answer.is_parted);
    while (ask_produce(town, left, &log, "new").offset_end <= lost.offset_end) {
        town_run(town, 10 * MS);
    }

    struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .shard = SHARD,
        .as.fetch = {.log = log, .offset = lost.offset_end, .epoch = lost.epoch, .bytes_max = 99}};
    CHECK(town_ask(town, left, &fetch, S, &answer));
    CHECK_INT(answer.as.fetch_answer.error, PYR_ERR_OUT_OF_RANGE);
    CHECK(answer.as.fetch_answer.is_parted);
    CHECK_INT(answer.as.fetch_answer.fork.end, kept.offset_end);
    fetch.as.fetch.offset = kept.offset_end;
    CHECK(town_ask(town, left, &fetch, S, &answer));
    CHECK_INT(answer.as.fetch_answer.error, PYR_OK);
    town_destroy(town);
}

/* Ask the leader of the log @name to trim it to @offset. */
static enum pyr_err trim(struct town *town,
                         int32_t nodes,
                         const char *name,
                         const struct log_id *log,
                         int64_t offset)
{
    enum pyr_err err = PYR_ERR_NOT_LEADER;
    struct wire_message answer;
    struct wire_message question = {
        .kind = WIRE_LOG_TRIM,
        .shard = folder_shard_key(name),
        .as.log_trim = {.log = *log, .offset = offset, .timeout_ms = 5000}};
    for (int32_t tries = 0; tries < 20 * nodes && err == PYR_ERR_NOT_LEADER; tries++) {
        CHECK(town_ask(town, tries % nodes, &question, 10 * S, &answer));
        err = answer.as.log_answer.error;
        town_run(town, 100 * MS);
    }
    return err;
}

/* Return the log start offset of TOPIC on node @number. */
static int64_t start_at(struct town *town, int32_t number)
{
    uint32_t index = folder_shard_of(TOPIC "-0", town_stations(town, number));
    const struct partition *log =
        shard_partition_find(station_shard(town_station(town, number, index)), TOPIC "-0");
    CHECK(log != NULL);
    return log->offset_start;
}

/* Trimmed records are permanently deleted on all nodes. The metadata log cannot be trimmed. */
TEST(town, trims_a_log_on_all_nodes)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 2);
    struct log_id log;
    int32_t leader = -1;
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    CHECK(ask_append(town, nodes, &log, "old") >= 0);
    const int64_t offset = ask_append(town, nodes, &log, "new");

    CHECK_INT(trim(town, nodes, TOPIC "-0", &log, offset + 100), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(trim(town, nodes, TOPIC "-0", &log, offset), PYR_OK);
    /* A retry after a lost response. */
    CHECK_INT(trim(town, nodes, TOPIC "-0", &log, offset), PYR_OK);
    CHECK_INT(trim(town, nodes, TOPIC "-0", &log, 0), PYR_OK);
    const struct log_id *own = &town_station(town, 0, 0)->office->log->id;
    CHECK_INT(trim(town, nodes, "__meta-0", own, 1), PYR_ERR_INVALID);

    town_run(town, 60 * S);
    town_crash(town, leader);
    town_start(town, leader);
    town_run(town, 5 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK_INT(start_at(town, number), offset);
    }
    town_destroy(town);
}

/* OFC-1, OFC-2: retried requests are applied once, and a restored topic has all its records. Nodes
 * act only on committed metadata. */
TEST(town, deletes_and_restores_topics)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 2);
    struct log_id log;
    struct log_id other;
    int32_t leader = -1;
    char values[64];

    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(town, nodes, TOPIC, 2), PYR_ERR_EXISTS);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    CHECK(ask_append(town, nodes, &log, "a") >= 0);

    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_DELETE, TOPIC, 3), PYR_OK);
    town_run(town, 5 * S);
    CHECK(!ask_partition(town, 0, TOPIC, &other, &leader));
    CHECK_INT(ask_produce(town, 0, &log, "b").error, PYR_ERR_NOT_FOUND);

    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_RESTORE, TOPIC, 4), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &other, &leader));
    CHECK_BYTES(other.value, log.value, sizeof log.value);
    CHECK(ask_append(town, nodes, &log, "c") >= 0);
    town_run(town, S);
    ask_read(town, leader, &log, values);
    CHECK_TEXT(values, "ac");
    town_destroy(town);
}

/* Return the shard on node @number that hosts TOPIC. */
static struct shard *shard_at(struct town *town, int32_t number)
{
    return station_shard(town_station(town, number, SHARD % town_stations(town, number)));
}

/* Start a cluster of @nodes that has TOPIC and a 2 s grace period for deleted topics. */
static struct town *town_with_topic(int32_t nodes, uint64_t seed)
{
    struct town *town = town_create(&(struct town_options){.nodes = nodes,
                                                           .seed = seed,
                                                           .link_ns = MS / 5,
                                                           .grace_ns = 2 * S,
                                                           .stations = {1, 2, 3}});
    for (int32_t number = 0; number < nodes; number++) {
        town_start(town, number);
    }
    town_run(town, 10 * S);
    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(shard_partition_find(shard_at(town, number), TOPIC "-0"));
    }
    return town;
}

/* A node that was down while a topic was deleted and purged must find and remove its stray replica,
 * or its disk would fill up. */
TEST(town, removes_topics_purged_while_it_was_down)
{
    const int32_t nodes = 3;
    struct town *town = town_with_topic(nodes, 6);
    town_crash(town, 1);
    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_DELETE, TOPIC, 2), PYR_OK);
    town_run(town, 10 * S);
    town_start(town, 1);

    town_run(town, 60 * S);

    for (int32_t number = 0; number < nodes; number++) {
        CHECK(!shard_partition_find(shard_at(town, number), TOPIC "-0"));
        CHECK_INT(shard_partitions_deleted(shard_at(town, number)), 0);
    }
    town_destroy(town);
}

/* Return how many remote shards claim leadership of @log in their heartbeats to @station. */
static int beats_at(const struct station *station, const struct log_id *log)
{
    struct beats_heard heard;
    int count = 0;
    for (uint32_t number = 0; number < station->neighbour_count; number++) {
        const struct neighbour *neighbour = &station->neighbours[number];
        for (uint32_t index = 0; index < neighbour->stations; index++) {
            count += beats_in_heard(&neighbour->pairs[index].in, log, &heard);
        }
    }
    return count;
}

/* Return the sum of beats_at() over all shards. */
static int beats_about(struct town *town, int32_t nodes, const struct log_id *log)
{
    int count = 0;
    for (int32_t number = 0; number < nodes; number++) {
        for (uint32_t index = 0; index < town_stations(town, number); index++) {
            count += beats_at(town_station(town, number, index), log);
        }
    }
    return count;
}

/* Heartbeats must drop deleted topics. Otherwise they would keep growing until no leader could be
 * confirmed. */
TEST(town, drops_deleted_topics_from_heartbeats)
{
    const int32_t nodes = 3;
    struct town *town = town_with_topic(nodes, 8);
    struct log_id log;
    int32_t leader = -1;
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    CHECK_INT(beats_about(town, nodes, &log), nodes - 1);

    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_DELETE, TOPIC, 2), PYR_OK);
    town_run(town, 5 * S);

    CHECK_INT(beats_about(town, nodes, &log), 0);
    town_destroy(town);
}

/* A deleted topic can be restored until the metadata marks it as gone. A node that purged it by its
 * own clock could lose acknowledged records. */
TEST(town, keeps_restorable_topics)
{
    const int32_t nodes = 3;
    struct town *town = town_with_topic(nodes, 7);
    CHECK_INT(ask_choose(town, nodes, WIRE_TOPIC_DELETE, TOPIC, 2), PYR_OK);
    town_run(town, S / 2);
    for (int32_t number = 0; number < nodes; number++) {
        town_cut(town, number, (number + 1) % nodes, true); /* No controller can be elected now. */
    }

    town_run(town, 60 * S);

    for (int32_t number = 0; number < nodes; number++) {
        CHECK_INT(shard_partitions_deleted(shard_at(town, number)), 1);
    }
    town_destroy(town);
}

/* NOD-1: a request that waits for the controller gets an error at shutdown, and leaks no memory
 * (the simulator checks). */
TEST(town, stops_with_a_pending_controller_request)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 4);
    struct wire_message question = {.kind = WIRE_TOPIC_CREATE,
                                    .as.topic_create = {.request = {{1}},
                                                        .name = ask_text(TOPIC),
                                                        .partition_count = 1,
                                                        .timeout_ms = 5000}};
    struct wire_message answer;
    int silent = 0;

    for (int32_t number = 0; number < nodes; number++) {
        town_cut(town, number, (number + 1) % nodes, true);
    }
    for (int32_t number = 0; number < nodes; number++) {
        silent += !town_ask(town, number, &question, 50 * MS, &answer);
    }
    CHECK_INT(silent, 1); /* The controller. */
    for (int32_t number = 0; number < nodes; number++) {
        town_stop(town, number);
    }
    town_run(town, 30 * S);
    for (int32_t number = 0; number < nodes; number++) {
        CHECK(!town_is_up(town, number));
    }
    town_destroy(town);
}

/* With sync policy `batch`, an fsync may be delayed. The leader must not lose leadership over that,
 * or nothing would ever commit. */
TEST(town, syncs_late_and_keeps_its_leader)
{
    const int32_t nodes = 3;
    struct town *town = town_of(nodes, 9);
    struct log_id log;
    int32_t leader = -1;
    struct wire_message question = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.request = {{1}},
                            .name = ask_text(TOPIC),
                            .partition_count = 1,
                            .settings = {.sync = PARTITION_POLICY_BATCH, .sync_interval_ms = 4000},
                            .timeout_ms = 5000}};
    CHECK_INT(ask_topic(town, nodes, &question), PYR_OK);
    town_run(town, 10 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));

    int32_t other = (leader + 1) % nodes; /* No other writes trigger a sync there. */
    struct wire_message move = {.kind = WIRE_LEADER_MOVE,
                                .shard = SHARD,
                                .as.leader_move = {.log = log, .node = {other + 1}}};
    struct wire_message answer;
    CHECK(town_ask(town, leader, &move, S, &answer));
    CHECK_INT(answer.as.log_answer.error, PYR_OK);
    town_run(town, S / 2);
    struct wire_produce_answer first = ask_produce(town, other, &log, "a");
    town_run(town, 20 * S);
    leader = other;
    struct wire_produce_answer last = ask_produce(town, leader, &log, "b");

    CHECK_INT(first.error, PYR_OK);
    CHECK_INT(last.error, PYR_OK);
    CHECK_INT(last.epoch, first.epoch);
    CHECK(last.copies_memory >= 2);
    town_destroy(town);
}

/* Crash and restart nodes while appending, then check that every node has all records. */
static void storm(uint64_t seed)
{
    const int32_t nodes = 3;
    const int rounds = 12;
    struct town *town = town_of(nodes, seed);
    struct prng prng = prng_of(seed, 7);
    struct log_id log;
    int32_t leader = -1;
    char found[256];

    CHECK_INT(ask_create(town, nodes, TOPIC, 1), PYR_OK);
    town_run(town, 5 * S);
    CHECK(ask_partition(town, 0, TOPIC, &log, &leader));
    for (int round = 0; round < rounds; round++) {
        const char value[2] = {(char)('a' + round), '\0'};
        int32_t victim = (int32_t)prng_below(&prng, (uint64_t)nodes);
        town_crash(town, victim);
        town_run(town, prng_below(&prng, 3 * S));
        CHECK(ask_append(town, nodes, &log, value) >= 0);
        town_start(town, victim);
        town_run(town, prng_below(&prng, 3 * S));
    }
    town_run(town, 10 * S);
    for (int32_t number = 0; number < nodes; number++) {
        int seen = 0;
        ask_read(town, number, &log, found);
        for (const char *one = found; *one; one++) { /* Retries may have added duplicates. */
            seen += *one == 'a' + seen;
        }
        CHECK_INT(seen, rounds);
    }
    town_destroy(town);
}

TEST(town, keeps_records_through_random_crashes)
{
    for (uint64_t seed = 10; seed < 10 + case_scale(20); seed++) {
        storm(seed);
    }
}

static void answer_ignore(void *ctx, const struct wire_message *answer)
{
    CHECK(!ctx);
    CHECK(answer);
}

/* Send @count batches of 1 MiB for @log to node @number, without waiting for them to commit. */
static void flood(struct town *town, int32_t number, const struct log_id *log, uint64_t count)
{
    static uint8_t memory[MIB + KIB];
    static char value[MIB];
    struct builder builder;
    memset(value, 'v', sizeof value - 1);
    for (uint64_t turn = 0; turn < count; turn++) {
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        const struct record record = {.timestamp = 1, .value = ask_text(value)};
        CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_STAMP_NONE);
        struct wire_message question = {.kind = WIRE_PRODUCE,
                                        .correlation = TOWN_POSTED + turn + 1,
                                        .payload = {batch.data, batch.count},
                                        .as.produce = {.log = *log,
                                                       .acks = 2,
                                                       .timeout_ms = 5000,
                                                       .token = -1,
                                                       .expected_end = -1}};
        town_post(town, number, &question);
    }
}

/* With the third node down, two isolated leaders each reach their limit of uncommitted data. Each
 * must still accept the other's uncommitted batches as a follower, or they would deadlock. */
TEST(town, two_full_leaders_do_not_deadlock)
{
    static const char *const names[] = {"a", "b", "c", "d", "e", "f"};

    enum { NODES = 3, LOGS = sizeof names / sizeof names[0] };
    struct town *town = town_create(&(struct town_options){.nodes = NODES,
                                                           .seed = 1,
                                                           .link_ns = MS / 5,
                                                           .cache_bytes = 128 * MIB,
                                                           .answered = answer_ignore});
    struct log_id logs[LOGS];
    int32_t leaders[LOGS];
    for (int32_t number = 0; number < NODES; number++) {
        town_start(town, number);
    }
    town_run(town, 10 * S);
    for (int index = 0; index < LOGS; index++) {
        CHECK_INT(ask_create(town, NODES, names[index], (uint8_t)(index + 1)), PYR_OK);
    }
    town_run(town, 60 * S); /* Each node leads two. */
    town_crash(town, 1);
    town_run(town, 5 * S);
    for (int index = 0; index < LOGS; index++) {
        CHECK(ask_partition(town, 0, names[index], &logs[index], &leaders[index]));
    }

    town_cut(town, 0, 2, true);
    for (int index = 0; index < LOGS; index++) {
        flood(town, leaders[index], &logs[index], 12);
    }
    town_run(town, 5 * S);
    town_cut(town, 0, 2, false);

    town_run(town, 20 * S);
    for (int index = 0; index < LOGS; index++) {
        CHECK(ask_append(town, NODES, &logs[index], "x") >= 0);
    }
    town_destroy(town);
}
