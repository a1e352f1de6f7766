/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a node catch up on many logs at once, and watches the memory that their leaders take to read
 * the segments. Covers partition/replica/peer_read.c and partition/replica/read_queue.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "io/budget.h"
#include "io/usage.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/cluster/client.h"

/* The node LAGGING is the last one, so the leaders are the nodes below it. VALUE_BYTES_MAX nearly
 * fills the largest batch that the smallest budget allows. */
enum { NODES = 3, LAGGING = 2, LOGS_MAX = 64, VALUE_BYTES_MAX = (3 * MIB) - KIB };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id logs[LOGS_MAX];
    uint32_t log_count;
    bool keeps_memory_full;     /* Whatever the leaders free is taken at once. */
    uint64_t read_bytes_max;    /* The most that one leader has held in read buffers. */
    uint64_t charged_bytes_max; /* The most that one leader has charged for them. */
};

static void produce(struct cluster_sim *cluster, const char *topic, size_t value_bytes)
{
    static uint8_t memory[VALUE_BYTES_MAX + KIB];
    static const uint8_t value[VALUE_BYTES_MAX];
    const struct record record = {.timestamp = 1, .value = {value, value_bytes}};
    struct wire_message request = {
        .kind = WIRE_PRODUCE,
        .as.produce = {.acks = 2, .timeout_ms = 5000, .token = -1, .expected_end = -1}};
    struct wire_message response;
    struct builder builder;
    int32_t leader = 0;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    request.payload = (struct bytes){batch.data, batch.count};
    CHECK(ask_partition(cluster, 0, topic, &request.as.produce.log, &leader));
    CHECK(cluster_sim_request(cluster, leader, &request, 6 * NS_PER_S, &response));
    CHECK_INT(response.as.produce_response.error, PYR_OK);
}

/* Create @log_count logs, and give each a record of @value_bytes while the node LAGGING is down. */
static struct fixture create_lag(uint32_t log_count, size_t value_bytes)
{
    const struct cluster_sim_options options = {
        .nodes = NODES,
        .seed = case_seed(1),
        .link_ns = NS_PER_MS,
        .wal_file_bytes = 4 * MIB,
        .memory_bytes = {BUDGET_BYTES_MIN, BUDGET_BYTES_MIN, BUDGET_BYTES_MIN}};
    struct fixture fixture = {.cluster = cluster_sim_create(&options), .log_count = log_count};
    char topics[LOGS_MAX][16];
    int32_t leader = 0;

    cluster_sim_start_nodes(fixture.cluster, NODES);
    cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
    for (uint32_t index = 0; index < log_count; index++) {
        (void)snprintf(topics[index], sizeof topics[index], "t%u", index);
        CHECK_INT(ask_create(fixture.cluster, NODES, topics[index], (uint8_t)(index + 1)), PYR_OK);
    }
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    cluster_sim_crash(fixture.cluster, LAGGING);
    cluster_sim_run(fixture.cluster, 10 * NS_PER_S);
    for (uint32_t index = 0; index < log_count; index++) {
        CHECK(ask_partition(fixture.cluster, 0, topics[index], &fixture.logs[index], &leader));
        produce(fixture.cluster, topics[index], value_bytes);
        cluster_sim_run(fixture.cluster, 100 * NS_PER_MS);
    }
    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    return fixture;
}

static bool has_caught_up(const struct fixture *fixture)
{
    struct broker_shard *broker = cluster_sim_broker(fixture->cluster, LAGGING, 0);

    for (uint32_t index = 0; index < fixture->log_count; index++) {
        const struct hosted_partition *hosted = hosted_find(broker, &fixture->logs[index]);
        if (!hosted || partition_record_bounds(hosted->partition).end.value == 0) {
            return false;
        }
    }
    return true;
}

static struct io *io_of(const struct fixture *fixture, int32_t number)
{
    return cluster_sim_broker(fixture->cluster, number, 0)->io;
}

static void sample_memory(struct fixture *fixture, struct io *io)
{
    uint64_t read_bytes = usage_measure_memory(io, MEMORY_PART_LOG_READS);
    uint64_t charged_bytes = budget_read(io).uses[MEMORY_REQUESTS];

    fixture->read_bytes_max = MAX(read_bytes, fixture->read_bytes_max);
    fixture->charged_bytes_max = MAX(charged_bytes, fixture->charged_bytes_max);
}

/* Take all memory that clients may use, and a little of the headroom. */
static void fill_memory(struct io *io)
{
    uint64_t full_bytes = budget_limit(io) - budget_fraction(io, FRACTION_HEADROOM) + (64 * KIB);
    uint64_t bytes = budget_read(io).bytes;

    if (bytes < full_bytes) {
        budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, (int64_t)(full_bytes - bytes));
    }
}

/* Sample the memory of the leaders' nodes, and fill it up again if the case asks for that. */
static void watch_leaders(struct fixture *fixture)
{
    for (int32_t number = 0; number < LAGGING; number++) {
        sample_memory(fixture, io_of(fixture, number));
        if (fixture->keeps_memory_full) {
            fill_memory(io_of(fixture, number));
        }
    }
}

/* Start the node LAGGING, wait until it has every record, and destroy the cluster. The leaders'
 * disks are slow, so that their reads overlap. */
static void catch_up(struct fixture *fixture)
{
    uint64_t deadline_ns = cluster_sim_now_ns(fixture->cluster) + (60 * NS_PER_S);

    for (int32_t number = 0; number < LAGGING; number++) {
        cluster_sim_slow_disk(fixture->cluster, number, 100 * NS_PER_MS);
    }
    cluster_sim_start(fixture->cluster, LAGGING);
    while (!has_caught_up(fixture)) {
        CHECK(cluster_sim_now_ns(fixture->cluster) < deadline_ns);
        cluster_sim_run(fixture->cluster, NS_PER_MS);
        watch_leaders(fixture);
    }
    cluster_sim_destroy(fixture->cluster);
}

/* Checks BGT-4. */
TEST(catch_up_memory, reads_for_many_logs_share_a_part_of_the_budget)
{
    struct fixture fixture = create_lag(LOGS_MAX, 250 * KIB);

    catch_up(&fixture);
    assert_in_range(fixture.read_bytes_max, 512 * KIB, 2 * MIB);
}

/* A simulated job takes no time to fill its buffer, so only the charge shows the large buffers. */
TEST(catch_up_memory, batches_larger_than_that_part_are_read_one_at_a_time)
{
    struct fixture fixture = create_lag(12, VALUE_BYTES_MAX);

    catch_up(&fixture);
    assert_in_range(fixture.charged_bytes_max, VALUE_BYTES_MAX, 4 * MIB);
}

TEST(catch_up_memory, reads_continue_when_no_memory_is_free_for_clients)
{
    struct fixture fixture = create_lag(LOGS_MAX, 250 * KIB);

    fixture.keeps_memory_full = true;
    catch_up(&fixture);
}

static struct replica *replica_of(const struct fixture *fixture, uint32_t index)
{
    return hosted_find(cluster_sim_broker(fixture->cluster, 0, 0), &fixture->logs[index])->replica;
}

static bool has_all_states(const struct fixture *fixture)
{
    for (uint32_t index = 0; index < fixture->log_count; index++) {
        if (!replica_of(fixture, index)->state.is_known) {
            return false;
        }
    }
    return true;
}

/* Discard the producer state of every replica on node 0, as a long truncation does. Wait until it
 * is rebuilt, and destroy the cluster. */
static void rebuild_states(struct fixture *fixture)
{
    uint64_t deadline_ns = cluster_sim_now_ns(fixture->cluster) + (60 * NS_PER_S);

    cluster_sim_slow_disk(fixture->cluster, 0, 100 * NS_PER_MS);
    for (uint32_t index = 0; index < fixture->log_count; index++) {
        partition_state_clear(&replica_of(fixture, index)->state);
        replica_schedule(replica_of(fixture, index));
    }
    while (!has_all_states(fixture)) {
        CHECK(cluster_sim_now_ns(fixture->cluster) < deadline_ns);
        cluster_sim_run(fixture->cluster, NS_PER_MS);
        sample_memory(fixture, io_of(fixture, 0));
    }
    cluster_sim_destroy(fixture->cluster);
}

TEST(catch_up_memory, reads_that_rebuild_producer_states_share_the_same_part)
{
    struct fixture fixture = create_lag(LOGS_MAX, 300 * KIB);

    rebuild_states(&fixture);
    assert_in_range(fixture.charged_bytes_max, 512 * KIB, 2 * MIB);
}
