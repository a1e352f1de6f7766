/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests when leaders are replaced with the default timeouts, and what node/replica/leader_changes.c
 * logs.
 */
#include <stdio.h>
#include <string.h>

#include "base/prng.h"
#include "base/time_units.h"
#include "config/config_limits.h"
#include "lib/case.h"
#include "monitor/host/status.h"
#include "node/internal.h"
#include "sim/cluster/client.h"

enum { NODES = 3, TOPICS = 12 };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    char lines[4096]; /* The logged leader changes. */
};

static void on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    struct fixture *fixture = ctx;
    size_t used = strlen(fixture->lines);
    if (strstr(event, "leader_") == event) {
        (void)snprintf(fixture->lines + used, sizeof fixture->lines - used, "%d %s\n", number,
                       text);
    }
}

static void start(struct fixture *fixture, uint64_t seed)
{
    fixture->lines[0] = '\0';
    fixture->cluster = cluster_sim_create(&(struct cluster_sim_options){
        .nodes = NODES,
        .seed = seed,
        .link_ns = NS_PER_MS,
        .timeout_ns = ELECTION_TIMEOUT_MS_DEFAULT * NS_PER_MS,
        .silence_grace_ns = (SILENCE_TIMEOUT_MS_DEFAULT - ELECTION_TIMEOUT_MS_DEFAULT) * NS_PER_MS,
        .on_log = on_log,
        .ctx = fixture});
    cluster_sim_start_nodes(fixture->cluster, NODES);
    for (int32_t index = 1; index <= TOPICS; index++) {
        const char name[] = {(char)('a' + index), '\0'};
        CHECK_INT(
            ask_create(fixture->cluster, NODES, index == 1 ? ASK_TOPIC : name, (uint8_t)index),
            PYR_OK);
    }
    cluster_sim_run(fixture->cluster, 2 * NS_PER_S);
    CHECK(ask_partition(fixture->cluster, 0, ASK_TOPIC, &fixture->log, &fixture->leader));
}

static void set_paused(struct fixture *fixture, uint32_t nodes, bool is_paused)
{
    for (int32_t number = 0; number < NODES; number++) {
        if (nodes >> number & 1) {
            cluster_sim_pause(fixture->cluster, number, is_paused);
        }
    }
}

/* Pause the nodes in the bit mask @nodes for @ms, with an append in flight. */
static void stall(struct fixture *fixture, uint32_t nodes, uint64_t ms)
{
    ask_post(fixture->cluster, fixture->leader, &fixture->log, "x");
    cluster_sim_run(fixture->cluster, 2 * NS_PER_MS);
    set_paused(fixture, nodes, true);
    cluster_sim_run(fixture->cluster, ms * NS_PER_MS);
    set_paused(fixture, nodes, false);
    cluster_sim_run(fixture->cluster, NS_PER_S);
}

static bool has_new_leader(struct fixture *fixture)
{
    return ask_produce(fixture->cluster, (fixture->leader + 1) % NODES, &fixture->log, "x").error ==
               PYR_OK ||
           ask_produce(fixture->cluster, (fixture->leader + 2) % NODES, &fixture->log, "x").error ==
               PYR_OK;
}

TEST(failover, busy_nodes_keep_their_leaderships)
{
    struct fixture fixture;
    start(&fixture, 1);

    for (uint32_t nodes = 1; nodes < 1 << NODES; nodes++) {
        stall(&fixture, nodes, 1300);
    }
    stall(&fixture, (1 << NODES) - 1, 20000); /* As when the nodes share a host that stalls. */
    cluster_sim_slow_disk(fixture.cluster, fixture.leader, 500 * NS_PER_MS);
    for (int32_t count = 0; count < 20; count++) {
        stall(&fixture, 0, 1);
    }

    assert_string_equal(fixture.lines, "");
    cluster_sim_destroy(fixture.cluster);
}

/* Stall random nodes again and again for about @ms, each time for less than the silence timeout. */
static void stall_at_random(struct fixture *fixture, struct prng *prng, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms;) {
        uint32_t nodes = (uint32_t)prng_below(prng, 1 << NODES);
        uint64_t stall_ms = prng_below(prng, 600);
        uint64_t run_ms = 3 + prng_below(prng, 30);
        set_paused(fixture, nodes, true);
        cluster_sim_run(fixture->cluster, stall_ms * NS_PER_MS);
        set_paused(fixture, nodes, false);
        cluster_sim_run(fixture->cluster, run_ms * NS_PER_MS);
        passed_ms += stall_ms + run_ms;
    }
}

SLOW_TEST(failover, busy_nodes_create_and_delete_topics_without_a_leader_change)
{
    struct fixture fixture;
    struct prng prng = prng_of(5, 0);
    start(&fixture, 5);
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_slow_disk(fixture.cluster, number, 40 * NS_PER_MS);
    }

    for (uint8_t request = TOPICS + 1; request < 250; request += 2) {
        CHECK_INT(ask_create(fixture.cluster, NODES, "scratch", request), PYR_OK);
        /* The preferred leader has begun to campaign by now. */
        cluster_sim_run(fixture.cluster, 280 * NS_PER_MS);
        stall_at_random(&fixture, &prng, 3000);
        CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, "scratch",
                                        request + 1),
                  PYR_OK);
        stall_at_random(&fixture, &prng, 1000);
        assert_string_equal(fixture.lines, "");
    }
    cluster_sim_destroy(fixture.cluster);
}

TEST(failover, replaces_a_crashed_leader_when_its_lease_expires)
{
    struct fixture fixture;
    start(&fixture, 2);

    cluster_sim_crash(fixture.cluster, fixture.leader);
    cluster_sim_run(fixture.cluster, 400 * NS_PER_MS);

    CHECK(has_new_leader(&fixture));
    CHECK(strstr(fixture.lines, ") is down"));
    cluster_sim_run(fixture.cluster, 2 * NS_PER_S);
    CHECK(strstr(fixture.lines, " more partition"));
    cluster_sim_destroy(fixture.cluster);
}

TEST(failover, replaces_an_unreachable_leader_within_two_seconds)
{
    struct fixture fixture;
    start(&fixture, 3);

    cluster_sim_cut(fixture.cluster, fixture.leader, (fixture.leader + 1) % NODES, true);
    cluster_sim_cut(fixture.cluster, fixture.leader, (fixture.leader + 2) % NODES, true);
    cluster_sim_run(fixture.cluster, 1850 * NS_PER_MS);

    CHECK(has_new_leader(&fixture));
    CHECK(strstr(fixture.lines, ") was silent for"));
    CHECK(strstr(fixture.lines, "too few replicas respond"));
    cluster_sim_destroy(fixture.cluster);
}

TEST(failover, logs_the_transfers_of_a_restart)
{
    struct fixture fixture;
    start(&fixture, 4);

    cluster_sim_stop(fixture.cluster, fixture.leader);
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    cluster_sim_start(fixture.cluster, fixture.leader);
    cluster_sim_run(fixture.cluster, 40 * NS_PER_S);

    CHECK(strstr(fixture.lines, "this node is shutting down"));
    CHECK(strstr(fixture.lines, ") transferred the leadership"));
    CHECK(strstr(fixture.lines, "returns to the preferred leader"));
    cluster_sim_destroy(fixture.cluster);
}

/* Append to the log every 100 ms for @seconds, without waiting for the responses. */
static void keep_appending(struct fixture *fixture, int32_t seconds)
{
    for (int32_t count = 0; count < 10 * seconds; count++) {
        ask_post(fixture->cluster, fixture->leader, &fixture->log, "x");
        cluster_sim_run(fixture->cluster, 100 * NS_PER_MS);
    }
}

static void slow_all_disks(struct fixture *fixture, uint64_t ms)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_slow_disk(fixture->cluster, number, ms * NS_PER_MS);
    }
}

/* Writes queue for up to 1 s on the followers, and for up to 3 s on the leader. */
TEST(failover, overloaded_disks_cause_no_election)
{
    struct fixture fixture;
    start(&fixture, 6);

    slow_all_disks(&fixture, 1000);
    keep_appending(&fixture, 2);
    cluster_sim_slow_disk(fixture.cluster, fixture.leader, 3000 * NS_PER_MS);
    keep_appending(&fixture, 30);

    assert_string_equal(fixture.lines, "");
    cluster_sim_destroy(fixture.cluster);
}

TEST(failover, returns_to_the_preferred_leader_only_after_an_overload)
{
    struct fixture fixture;
    start(&fixture, 9);
    struct wire_message response;
    struct wire_message transfer = {.kind = WIRE_LEADER_MOVE,
                                    .as.leader_move.node = {fixture.leader + 1}};
    int32_t preferred = fixture.leader;
    for (char name[] = "c"; preferred == fixture.leader; name[0]++) { /* Find an idle partition. */
        CHECK(ask_partition(fixture.cluster, 0, name, &transfer.as.leader_move.log, &preferred));
    }
    CHECK(cluster_sim_request(fixture.cluster, preferred, &transfer, NS_PER_S, &response));
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    fixture.lines[0] = '\0';

    slow_all_disks(&fixture, 1000);
    keep_appending(&fixture, 40);
    assert_string_equal(fixture.lines, "");

    slow_all_disks(&fixture, 0);
    cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
    CHECK(strstr(fixture.lines, "returns to the preferred leader"));
    cluster_sim_destroy(fixture.cluster);
}

TEST(failover, replaces_a_leader_whose_disk_hangs)
{
    struct fixture fixture;
    start(&fixture, 7);

    cluster_sim_slow_disk(fixture.cluster, fixture.leader, 3600 * NS_PER_S);
    keep_appending(&fixture, 2);

    CHECK(has_new_leader(&fixture));
    CHECK(strstr(fixture.lines, "this node's WAL writes have stalled"));
    cluster_sim_destroy(fixture.cluster);
}

/* NOD-6 */
TEST(failover, a_node_whose_metadata_has_stopped_is_unlisted_and_leads_nothing)
{
    struct fixture fixture;
    start(&fixture, 7);
    struct broker_shard *stale = cluster_sim_broker(fixture.cluster, fixture.leader, 0);
    struct broker_shard *other =
        cluster_sim_broker(fixture.cluster, (fixture.leader + 1) % NODES, 0);

    stale->node->identity->is_metadata_stale = true;
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);

    CHECK(!view_node_is_listed(service_metadata(other), stale->node->self.node));
    CHECK(has_new_leader(&fixture));
    CHECK(strstr(fixture.lines, "replica of the metadata log has stopped"));
    fixture.lines[0] = '\0';
    cluster_sim_run(fixture.cluster, 60 * NS_PER_S);
    assert_string_equal(fixture.lines, ""); /* No leadership returns to it. */
    cluster_sim_destroy(fixture.cluster);
}

TEST(failover, a_short_stall_does_not_stay_in_the_round_trip_time)
{
    struct fixture fixture;
    start(&fixture, 7);
    struct peer *peer = &cluster_sim_broker(fixture.cluster, 0, 0)->peers[0];

    peer->round_trip_ns = NS_PER_S;
    cluster_sim_run(fixture.cluster, 300 * NS_PER_MS);

    CHECK(peer->round_trip_ns >= 2 * NS_PER_MS && peer->round_trip_ns < 50 * NS_PER_MS);
    cluster_sim_destroy(fixture.cluster);
}

/* Each new epoch and each vote must be synced, which here takes longer than an election timeout. */
TEST(failover, a_transfer_between_slow_disks_takes_one_election)
{
    enum { TRANSFERS = 8 };
    struct fixture fixture;
    start(&fixture, 8);
    slow_all_disks(&fixture, 600);

    for (int32_t count = 0; count < TRANSFERS; count++) {
        int32_t from = fixture.leader;
        fixture.leader = (from + 1) % NODES;
        struct wire_message response;
        struct wire_message transfer = {
            .kind = WIRE_LEADER_MOVE,
            .as.leader_move = {.log = fixture.log, .node = {fixture.leader + 1}}};
        fixture.lines[0] = '\0';
        CHECK(cluster_sim_request(fixture.cluster, from, &transfer, NS_PER_S, &response));
        cluster_sim_run(fixture.cluster, 5 * NS_PER_S);

        const char *elected = strstr(fixture.lines, "now the leader");
        CHECK(elected && strstr(elected, ") transferred the leadership"));
        CHECK(!strstr(elected + 1, "now the leader"));
    }
    cluster_sim_destroy(fixture.cluster);
}

static void ignore_completion(struct op *)
{
}

/* Return the log start offset according to node @number, or -1 if it does not lead or answer. */
static int64_t ask_leader_for_start(struct fixture *fixture, int32_t number)
{
    struct find_offset_op find = {
        .op = {.kind = OP_FIND_OFFSET, .log = fixture->log, .done = ignore_completion},
        .query = OFFSET_START,
        .needs_leader = true};
    struct session session;

    session_init(&session, cluster_sim_broker(fixture->cluster, number, 0), "test");
    cluster_sim_wake(fixture->cluster, number);
    service_submit(&session, &find.op);
    cluster_sim_wake(fixture->cluster, number);
    cluster_sim_run(fixture->cluster, 2 * NS_PER_MS);
    CHECK(list_is_empty(&session.ops));
    int64_t offset = find.op.status == STATUS_OK ? find.offset.value : -1;
    service_release(&find.op);
    return offset;
}

TEST(failover, keeps_an_acknowledged_log_start)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct fixture fixture;
        struct wire_message response;
        start(&fixture, case_seed(seed));
        struct cluster_sim *cluster = fixture.cluster;
        const int32_t followers[] = {(fixture.leader + 1) % NODES, (fixture.leader + 2) % NODES};
        struct wire_message trim = {
            .kind = WIRE_LOG_TRIM,
            .as.log_trim = {.log = fixture.log, .offset = 2, .timeout_ms = 5000}};
        for (int32_t count = 0; count < 3; count++) {
            CHECK_INT(ask_produce(cluster, fixture.leader, &fixture.log, "x").error, PYR_OK);
        }
        /* The followers then take long to commit a new epoch, and to save a snapshot. */
        cluster_sim_slow_disk(cluster, followers[0], 100 * NS_PER_MS);
        cluster_sim_slow_disk(cluster, followers[1], 100 * NS_PER_MS);

        CHECK(cluster_sim_request(cluster, fixture.leader, &trim, 5 * NS_PER_S, &response));
        CHECK_INT(response.as.log_response.error, PYR_OK);
        cluster_sim_crash(cluster, fixture.leader);

        int32_t answer_count = 0;
        for (int32_t step = 0; step < 5000 && answer_count < 50; step++) {
            int64_t offset = ask_leader_for_start(&fixture, followers[step % 2]);
            CHECK(offset == -1 || offset == 2);
            answer_count += offset == 2;
        }
        CHECK_INT(answer_count, 50);
        cluster_sim_destroy(cluster);
    }
}

TEST(failover, a_leader_reports_the_error_that_writes_get)
{
    struct fixture fixture;
    start(&fixture, 1);
    struct cluster_sim *cluster = fixture.cluster;
    const int32_t followers[] = {(fixture.leader + 1) % NODES, (fixture.leader + 2) % NODES};
    struct reported_replica replica = {.is_leader = false};
    const struct hosted_partition *hosted = nullptr;
    cluster_sim_slow_disk(cluster, followers[0], 100 * NS_PER_MS);
    cluster_sim_slow_disk(cluster, followers[1], 100 * NS_PER_MS);
    cluster_sim_crash(cluster, fixture.leader);

    for (int32_t step = 0; step < 10000 && !replica.is_leader; step++) {
        cluster_sim_run(cluster, NS_PER_MS);
        hosted = hosted_find(cluster_sim_broker(cluster, followers[step % 2], 0), &fixture.log);
        replica = hosted_collect_replica(hosted);
    }

    CHECK(replica.is_refusing && strstr(replica.error, "has not committed its first batch"));
    cluster_sim_run(cluster, 2 * NS_PER_S);
    replica = hosted_collect_replica(hosted);
    CHECK(replica.is_leader && !replica.is_refusing && replica.error[0] == '\0');
    cluster_sim_destroy(cluster);
}
