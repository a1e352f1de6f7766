/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Overloads slow disks with batches of which the write cache holds only two, or the WAL only one,
 * and checks that no partition starves. Covers partition/shard/backpressure.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"

enum {
    NODES = 3,
    PRODUCERS_MAX = 9,
    SMALL_CACHE_BYTES = MIB,
    HALF_CACHE_BYTES = 480 * KIB,
    /* A batch of this size does not fit the WAL's ordinary buffers. */
    WAL_FILLING_BYTES = 1200 * KIB,
};

#define CLIENT_TIMEOUT_NS (30 * NS_PER_S)

/* An idempotent producer that keeps one append in flight to a topic of its own, and retries it
 * until it succeeds. */
struct producer {
    char topic[8];
    struct log_id log;
    int32_t leader;
    size_t value_bytes;
    int32_t sequence;  /* The current append's sequence number, by which a retry is recognized. */
    bool is_waiting;   /* A request has no response yet. */
    uint64_t since_ns; /* When the current append was first sent. */
};

struct workload {
    uint64_t cache_bytes;
    uint64_t disk_ns; /* Each disk operation takes up to this long. */
    size_t large_bytes;
    uint32_t large_count; /* Producers of batches of `large_bytes`. */
    uint32_t small_count; /* Producers of batches of 100 KiB. */
};

struct outcome {
    uint64_t latency_ns_max;     /* The longest time that an append has taken. */
    uint64_t acknowledged_bytes; /* The size of all records that were acknowledged. */
    uint64_t replicated_bytes;   /* The size of all frames that the nodes sent to each other. */
};

struct overload {
    struct cluster_sim *cluster;
    struct producer producers[PRODUCERS_MAX];
    struct outcome outcome;
};

static bool on_peer_frame(void *ctx, int32_t, int32_t, struct bytes frame)
{
    struct overload *overload = ctx;

    overload->outcome.replicated_bytes += frame.count;
    return true;
}

static void on_response(void *ctx, const struct wire_message *response)
{
    struct overload *overload = ctx;
    struct producer *producer =
        &overload->producers[response->correlation - CLUSTER_SIM_POSTED - 1];
    const struct wire_produce_response *result = &response->as.produce_response;

    producer->is_waiting = false;
    if (result->error == PYR_OK) {
        producer->since_ns = cluster_sim_now_ns(overload->cluster);
        producer->sequence++;
        overload->outcome.acknowledged_bytes += producer->value_bytes;
    } else if (result->leader.value > 0) {
        producer->leader = result->leader.value - 1;
    }
}

static void send_batch(struct overload *overload, uint32_t index, enum acks acks)
{
    static uint8_t memory[WAL_FILLING_BYTES + KIB];
    static const uint8_t value[WAL_FILLING_BYTES];
    struct producer *producer = &overload->producers[index];
    const struct record record = {.timestamp = 1, .value = {value, producer->value_bytes}};
    struct builder builder;
    char log_name[16];

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct batch_identity identity = {.producer_id = index + 1,
                                            .base_sequence = producer->sequence};
    struct bytes_mut batch = builder_seal(&builder, &identity);
    (void)snprintf(log_name, sizeof log_name, "%s-0", producer->topic);
    struct wire_message message = {.kind = WIRE_PRODUCE,
                                   .correlation = CLUSTER_SIM_POSTED + 1 + index,
                                   .shard = dir_shard_key(log_name),
                                   .payload = {batch.data, batch.count},
                                   .as.produce = {.log = producer->log,
                                                  .acks = (uint8_t)acks,
                                                  .timeout_ms = 8000,
                                                  .token = -1,
                                                  .expected_end = -1}};
    producer->is_waiting = true;
    cluster_sim_post(overload->cluster, producer->leader, &message);
}

static void start_producer(struct overload *overload, uint32_t index, size_t value_bytes)
{
    struct producer *producer = &overload->producers[index];

    (void)snprintf(producer->topic, sizeof producer->topic, "t%c", (char)('a' + index));
    CHECK_INT(ask_create(overload->cluster, NODES, producer->topic, (uint8_t)(index + 1)), PYR_OK);
    cluster_sim_run(overload->cluster, 2 * NS_PER_S);
    CHECK(ask_partition(overload->cluster, 0, producer->topic, &producer->log, &producer->leader));
    producer->value_bytes = value_bytes;
}

/* Let each of @count producers send a batch unless it is waiting for a response. Return the longest
 * time that one of them has waited, counted from @start_ns at the earliest. */
static uint64_t step_producers(struct overload *overload, uint32_t count, uint64_t start_ns)
{
    uint64_t now_ns = cluster_sim_now_ns(overload->cluster);
    uint64_t waited_ns_max = 0;

    for (uint32_t index = 0; index < count; index++) {
        const struct producer *producer = &overload->producers[index];
        uint64_t waited_ns = now_ns - MAX(producer->since_ns, start_ns);
        waited_ns_max = MAX(waited_ns, waited_ns_max);
        if (!producer->is_waiting) {
            send_batch(overload, index, ACKS_ALL);
        }
    }
    return waited_ns_max;
}

/* Start the nodes and create the topics of @workload, and then make the disks slow. */
static void start_cluster(struct overload *overload, struct workload workload)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = case_seed(1),
                                                .link_ns = NS_PER_MS,
                                                .cache_bytes = workload.cache_bytes,
                                                .wal_file_bytes = 2 * workload.cache_bytes,
                                                .on_response = on_response,
                                                .on_peer_frame = on_peer_frame,
                                                .ctx = overload};
    struct cluster_sim *cluster = overload->cluster = cluster_sim_create(&options);
    uint32_t count = workload.large_count + workload.small_count;

    cluster_sim_start_nodes(cluster, NODES);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    for (uint32_t index = 0; index < count; index++) {
        bool is_large = index < workload.large_count;
        start_producer(overload, index, is_large ? workload.large_bytes : 100 * KIB);
    }
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_slow_disk(cluster, number, workload.disk_ns);
    }
}

/* Run @workload for a minute. */
static struct outcome run_overload(struct workload workload)
{
    struct overload overload = {0};
    struct outcome *outcome = &overload.outcome;
    uint32_t count = workload.large_count + workload.small_count;

    start_cluster(&overload, workload);
    struct cluster_sim *cluster = overload.cluster;
    uint64_t start_ns = cluster_sim_now_ns(cluster);
    while (cluster_sim_now_ns(cluster) < start_ns + (60 * NS_PER_S)) {
        uint64_t waited_ns = step_producers(&overload, count, start_ns);
        outcome->latency_ns_max = MAX(waited_ns, outcome->latency_ns_max);
        cluster_sim_run(cluster, 10 * NS_PER_MS);
    }
    cluster_sim_destroy(cluster);
    return *outcome;
}

/* Run producers whose batches take half of the cache, and check that none times out. */
static void check_half_cache_batches(uint32_t large_count, uint32_t small_count, uint64_t disk_ns)
{
    const struct workload workload = {.cache_bytes = SMALL_CACHE_BYTES,
                                      .disk_ns = disk_ns,
                                      .large_bytes = HALF_CACHE_BYTES,
                                      .large_count = large_count,
                                      .small_count = small_count};

    CHECK(run_overload(workload).latency_ns_max < CLIENT_TIMEOUT_NS);
}

TEST(large_batches, get_cache_space_between_the_small_batches_of_other_logs)
{
    check_half_cache_batches(1, 8, 400 * NS_PER_MS);
}

/* Each node leads three partitions, whose batches could fill its cache. */
TEST(large_batches, commit_when_the_leaders_have_filled_every_cache)
{
    check_half_cache_batches(9, 0, 400 * NS_PER_MS);
}

/* Committing and flushing a clock record takes so long that the next one is due by then. */
TEST(large_batches, do_not_wait_for_their_own_clock_records)
{
    check_half_cache_batches(1, 0, 1200 * NS_PER_MS);
}

/* The followers wait for the WAL, and then for their fsync, for so long that a leader could take
 * its batch for lost. */
TEST(large_batches, take_turns_for_the_wal_and_are_rarely_sent_again)
{
    struct outcome outcome = run_overload((struct workload){.cache_bytes = 32 * MIB,
                                                            .disk_ns = 700 * NS_PER_MS,
                                                            .large_bytes = WAL_FILLING_BYTES,
                                                            .large_count = 6});

    CHECK(outcome.latency_ns_max < 14 * NS_PER_S);
    /* Each batch goes to two followers. A follower drops it if an earlier one is still waiting. */
    CHECK(2 * outcome.replicated_bytes < 7 * outcome.acknowledged_bytes);
}

/* Send the first producer's batch with @sequence, and return whether the leader acknowledges it
 * before any disk operation can have finished. */
static bool is_acknowledged_at_once(struct overload *overload, int32_t sequence)
{
    struct producer *producer = &overload->producers[0];

    producer->sequence = sequence;
    send_batch(overload, 0, ACKS_LEADER);
    cluster_sim_run(overload->cluster, 10 * NS_PER_MS);
    return producer->sequence == sequence + 1;
}

TEST(large_batches, do_not_wait_for_space_if_they_are_retries)
{
    struct overload overload = {0};

    start_cluster(&overload, (struct workload){.cache_bytes = SMALL_CACHE_BYTES,
                                               .disk_ns = 5 * NS_PER_S,
                                               .large_bytes = HALF_CACHE_BYTES,
                                               .large_count = 1});
    CHECK(is_acknowledged_at_once(&overload, 0));
    CHECK(is_acknowledged_at_once(&overload, 0));

    /* The next batch has to wait for space, and the retry must not queue up behind it. */
    CHECK(!is_acknowledged_at_once(&overload, 1));
    CHECK(is_acknowledged_at_once(&overload, 0));
    cluster_sim_destroy(overload.cluster);
}
