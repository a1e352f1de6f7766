/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/data/disk_space.c and partition/datadir/ballast.c: a cluster with full disks keeps
 * serving, and recovers without a restart.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"

enum {
    NODES = 3,
    RECORD_BYTES = 48 * 1024,
    DISK_BYTES = 16 * 1024 * 1024,
    RECORDS_MAX = DISK_BYTES / RECORD_BYTES
};

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int64_t end; /* The number of acknowledged records. */
    uint32_t warnings;
};

static void on_log(void *ctx, int32_t, const char *event, const char *text)
{
    ((struct fixture *)ctx)->warnings +=
        strcmp(event, "disk_low") == 0 && strstr(text, "will refuse");
}

static int32_t find_leader(struct fixture *fixture)
{
    int32_t leader = -1;
    int32_t number = cluster_sim_is_up(fixture->cluster, 0) ? 0 : 1;
    CHECK(ask_partition(fixture->cluster, number, ASK_TOPIC, &fixture->log, &leader));
    CHECK(leader >= 0);
    return leader;
}

static void run(struct fixture *fixture, uint64_t seconds)
{
    cluster_sim_run(fixture->cluster, seconds * NS_PER_S);
}

/* Start a cluster whose disks have no limit yet. */
static void start(struct fixture *fixture)
{
    *fixture = (struct fixture){0};
    fixture->cluster = cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                                        .seed = 7,
                                                                        .link_ns = 100000,
                                                                        .shards = {1, 2, 1},
                                                                        .disk_bytes = DISK_BYTES,
                                                                        .on_log = on_log,
                                                                        .ctx = fixture});
    cluster_sim_start_nodes(fixture->cluster, NODES);
    run(fixture, 10);
    CHECK_INT(ask_create(fixture->cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    run(fixture, 5);
}

/* Leave @bytes free on each node in the bit mask @nodes. */
static void limit_disks(struct fixture *fixture, uint32_t nodes, uint64_t bytes)
{
    for (int32_t number = 0; number < NODES; number++) {
        if ((nodes >> number & 1) != 0) {
            cluster_sim_fill_disk(fixture->cluster, number, bytes / BLOCK_BYTES);
        }
    }
    run(fixture, 2);
}

static struct wire_message ask_leader(struct fixture *fixture, struct wire_message request)
{
    struct wire_message response;
    request.shard = ASK_SHARD;
    CHECK(cluster_sim_request(fixture->cluster, find_leader(fixture), &request, 9 * NS_PER_S,
                              &response));
    return response;
}

/* Produce up to @count records, and return the first error. */
static enum pyr_err produce(struct fixture *fixture, int count)
{
    static const uint8_t value[RECORD_BYTES];
    static uint8_t memory[RECORD_BYTES + 256];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &(struct record){.value = {value, sizeof value}}, nullptr),
              PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    (void)find_leader(fixture);
    const struct wire_message request = {.kind = WIRE_PRODUCE,
                                         .payload = {batch.data, batch.count},
                                         .as.produce = {.log = fixture->log,
                                                        .acks = 2,
                                                        .timeout_ms = 5000,
                                                        .token = -1,
                                                        .expected_end = -1}};
    enum pyr_err err = PYR_OK;
    for (int index = 0; index < count && err == PYR_OK; index++) {
        err = ask_leader(fixture, request).as.produce_response.error;
        fixture->end += err == PYR_OK;
    }
    return err;
}

static void check_readable(struct fixture *fixture)
{
    const struct wire_message request = {
        .kind = WIRE_FETCH,
        .as.fetch = {.log = fixture->log, .offset = fixture->end - 1, .bytes_max = 65536}};
    const struct wire_message response = ask_leader(fixture, request);
    CHECK_INT(response.as.fetch_response.error, PYR_OK);
    CHECK_INT(response.as.fetch_response.offset_committed, fixture->end);
    CHECK(response.payload.count > RECORD_BYTES);
}

static void trim(struct fixture *fixture, int64_t offset)
{
    const struct wire_message request = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = fixture->log, .offset = offset, .timeout_ms = 5000}};
    CHECK_INT(ask_leader(fixture, request).as.log_response.error, PYR_OK);
    run(fixture, 10);
}

static int64_t free_bytes(struct fixture *fixture, int32_t number)
{
    return disk_space_free_bytes(cluster_sim_broker(fixture->cluster, number, 0)->node->disk);
}

static void check_converged(struct fixture *fixture)
{
    CHECK_INT(produce(fixture, 1), PYR_OK);
    run(fixture, 15);
    CHECK(!cluster_sim_views_differ(fixture->cluster));
    cluster_sim_destroy(fixture->cluster);
}

TEST(full_disk, deleting_a_topic_resumes_produces)
{
    struct fixture fixture;
    start(&fixture);
    limit_disks(&fixture, 7, 10 * MIB);
    CHECK_INT(produce(&fixture, RECORDS_MAX), PYR_ERR_DISK_FULL);
    CHECK(fixture.warnings > 0);
    run(&fixture, 10);
    check_readable(&fixture);

    CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, WIRE_TOPIC_DELETE, ASK_TOPIC, 2),
              PYR_OK);
    CHECK_INT(ask_create(fixture.cluster, NODES, ASK_TOPIC, 3), PYR_OK);
    run(&fixture, 6);
    CHECK_INT(produce(&fixture, 40), PYR_OK);
    check_converged(&fixture);
}

TEST(full_disk, trim_frees_the_active_segment)
{
    struct fixture fixture;
    start(&fixture);
    CHECK_INT(produce(&fixture, 16), PYR_OK);
    run(&fixture, 3);
    limit_disks(&fixture, 7, MIB);
    trim(&fixture, fixture.end);
    for (int32_t number = 0; number < NODES; number++) {
        CHECK(free_bytes(&fixture, number) > MIB + 512 * KIB);
    }
    cluster_sim_destroy(fixture.cluster);
}

TEST(full_disk, survives_another_program_that_takes_all_space)
{
    struct fixture fixture;
    start(&fixture);
    CHECK_INT(produce(&fixture, 120), PYR_OK);
    run(&fixture, 3);
    limit_disks(&fixture, 7, 0);
    CHECK_INT(produce(&fixture, 1), PYR_ERR_DISK_FULL);
    trim(&fixture, 110);
    CHECK_INT(produce(&fixture, 1), PYR_OK);

    /* Now the program takes the ballast too. Elections and a restart must still work. */
    for (int round = 0; round < 6; round++) {
        limit_disks(&fixture, 7, 0);
    }
    int32_t leader = find_leader(&fixture);
    cluster_sim_crash(fixture.cluster, leader);
    run(&fixture, 15);
    check_readable(&fixture);
    cluster_sim_fill_disk(fixture.cluster, leader, 0);
    cluster_sim_start(fixture.cluster, leader);
    run(&fixture, 5);
    limit_disks(&fixture, 7, DISK_BYTES);
    run(&fixture, 5);
    check_converged(&fixture);
}

TEST(full_disk, node_starts_although_its_disk_is_refilled_before_each_start)
{
    struct fixture fixture;
    start(&fixture);
    CHECK_INT(produce(&fixture, 16), PYR_OK);
    run(&fixture, 3);
    for (int round = 0; round < 12; round++) { /* Enough to use up the ballast. */
        cluster_sim_crash(fixture.cluster, 2);
        cluster_sim_fill_disk(fixture.cluster, 2, 0);
        cluster_sim_start(fixture.cluster, 2);
        run(&fixture, 2);
        CHECK(cluster_sim_is_up(fixture.cluster, 2));
    }
    limit_disks(&fixture, 7, DISK_BYTES);
    check_converged(&fixture);
}

TEST(full_disk, one_full_node_stops_leading_and_copying)
{
    struct fixture fixture;
    start(&fixture);
    CHECK_INT(produce(&fixture, 160), PYR_OK);
    run(&fixture, 3);
    int32_t full = find_leader(&fixture);
    for (int round = 0; round < 6; round++) { /* At first, the node frees preallocated space. */
        limit_disks(&fixture, 1U << full, 3 * MIB / 2);
    }
    run(&fixture, 45); /* Long enough for the return to the preferred leader. */
    CHECK(find_leader(&fixture) != full);
    CHECK_INT(produce(&fixture, 50), PYR_OK);
    uint64_t sent = cluster_sim_costs(fixture.cluster).message_bytes;
    run(&fixture, 20);
    sent = cluster_sim_costs(fixture.cluster).message_bytes - sent;
    CHECK(sent < MIB);
    CHECK(free_bytes(&fixture, full) > 512 * KIB);

    /* The trim's control batch follows records for which the full node has no space. */
    trim(&fixture, 150);
    check_converged(&fixture);
}

TEST(full_disk, leader_refuses_what_its_followers_cannot_store)
{
    struct fixture fixture;
    start(&fixture);
    limit_disks(&fixture, 7 & ~(1U << find_leader(&fixture)), 10 * MIB);
    CHECK_INT(produce(&fixture, RECORDS_MAX), PYR_ERR_DISK_FULL);
    check_readable(&fixture);
    trim(&fixture, fixture.end);
    check_converged(&fixture);
}
