/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests consumer group membership against an in-process cluster of three nodes.
 *
 * Covers client/consumer/group_member.c, client/consumer/group_rebalance.c,
 * client/consumer/group_commit.c, client/consumer/group_leader.c and server/dev_cluster.c.
 */
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>

#include "client/consumer/group_member.h"
#include "io/io.h"
#include "lib/case.h"
#include "server/dev_cluster.h"

/* Sessions are long so that they do not expire on a busy machine. The short one is for testing
 * expiry. */
enum { SESSION_MS = 20000, SESSION_MS_SHORT = 3000 };

enum { PARTITIONS = 4, MEMBERS = 3, STEPS_MAX = 6000, STEP_MS = 100 };

/* -- Fixture -- */

struct fixture {
    struct io *io;
    struct dev_cluster *dev_cluster;
    struct client *client;
};

/* A group member and the state updated by its rebalance callbacks. */
struct reader {
    struct client_group *group;
    uint32_t session_ms;
    uint8_t owned; /* Bitmask of the assigned partitions. */
    bool was_lost;
    int64_t offsets[PARTITIONS]; /* Committed offsets received with the assignment. */
    int32_t assignment_count;    /* Number of assignments received. */
};

static void failed(void *)
{
    (void)fputs("a node has failed\n", stderr);
    abort();
}

static void topic_create(struct client *client, const char *name)
{
    struct client_call call = {.target = CLIENT_CONTROLLER, .is_idempotent = true};
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = bytes_of_text(name),
                                                       .partition_count = PARTITIONS,
                                                       .timeout_ms = 8000}};
    struct pyr_error error;
    CHECK_INT(client_call_sync(client, &call, &message, nullptr, &error), PYR_OK);
    client_call_release(client, &call);
}

static void fixture_open(struct fixture *fixture)
{
    static const char *const assignments[] = {"storage.shards=2", "storage.wal.file_bytes=1MiB",
                                              "storage.wal.files_max=2", "log.file=/dev/null"};
    const struct dev_cluster_options options = {.dir = case_dir(),
                                                .nodes = 3,
                                                .assignments = assignments,
                                                .assignment_count = 4,
                                                .failed = failed};
    struct pyr_error error = {0};
    struct io_options io = {.backend = IO_BACKEND_POSIX, .seed = 1};
    CHECK_INT(io_create(&io, &fixture->io, nullptr), PYR_OK);
    if (dev_cluster_start(&options, &fixture->dev_cluster, &error) != PYR_OK) {
        print_message("# %s\n", error.message);
    }
    CHECK_INT(error.code, PYR_OK);
    const struct client_options client = {.io = fixture->io,
                                          .addresses =
                                              dev_cluster_client_address(fixture->dev_cluster, 0)};
    CHECK_INT(client_open(&client, &fixture->client, &error), PYR_OK);
    topic_create(fixture->client, "orders");
}

static void fixture_close(struct fixture *fixture)
{
    client_close(fixture->client);
    CHECK(dev_cluster_stop(fixture->dev_cluster));
    io_destroy(fixture->io);
}

static void given(void *ctx, const struct client_assignment *shares, uint32_t count)
{
    struct reader *reader = ctx;
    CHECK_INT(reader->owned, 0); /* CLG-1 */
    for (uint32_t index = 0; index < count; index++) {
        CHECK_TEXT(shares[index].topic, "orders");
        reader->owned |= (uint8_t)(1U << shares[index].number);
        reader->offsets[shares[index].number] = shares[index].offset;
    }
    reader->assignment_count++;
}

static bool taken(void *ctx, const struct client_assignment *shares, uint32_t count, bool is_lost)
{
    struct reader *reader = ctx;
    for (uint32_t index = 0; index < count; index++) {
        CHECK((reader->owned >> shares[index].number & 1) != 0); /* CLG-1 */
        reader->owned &= (uint8_t)~(1U << shares[index].number);
    }
    reader->was_lost = is_lost;
    CHECK_INT(reader->owned, 0);
    return true;
}

static void reader_open(struct reader *reader,
                        struct fixture *fixture,
                        enum pyr_assignor assignor,
                        const char *instance)
{
    static const char *const topics[] = {"orders"};
    uint32_t session_ms = reader->session_ms ? reader->session_ms : SESSION_MS;
    *reader = (struct reader){.session_ms = session_ms};
    const struct client_group_options options = {.name = "billing",
                                                 .topics = topics,
                                                 .topic_count = 1,
                                                 .instance = instance,
                                                 .assignor = assignor,
                                                 .session_ms = session_ms,
                                                 .rebalance_ms = session_ms,
                                                 .on_assigned = given,
                                                 .on_revoked = taken,
                                                 .ctx = reader};
    struct pyr_error error = {0};
    enum pyr_err err = client_group_open(fixture->client, &options, &reader->group, &error);
    if (err != PYR_OK) {
        print_message("# %s\n", error.message);
    }
    CHECK_INT(err, PYR_OK);
}

/* Run one membership step of @reader. Return whether it has its assignment. */
static bool step(struct reader *reader)
{
    struct pyr_error error = {0};
    enum pyr_err err = client_group_step(reader->group, STEP_MS, &error);
    bool is_fine = err == PYR_OK || err == PYR_ERR_TIMEOUT || err == PYR_ERR_BUSY;
    if (!is_fine) {
        print_message("# %s\n", error.message);
    }
    CHECK(is_fine);
    return err == PYR_OK;
}

/* Step the @count @readers until every partition is assigned to exactly one of them. */
static void settle(struct reader *readers, uint32_t count)
{
    bool is_settled = false;
    for (int32_t steps = 0; steps < STEPS_MAX && !is_settled; steps++) {
        uint8_t all = 0;
        uint32_t sum = 0;
        uint32_t done = 0;
        for (uint32_t index = 0; index < count; index++) {
            done += step(&readers[index]);
            all |= readers[index].owned;
            sum += (uint32_t)__builtin_popcount(readers[index].owned);
        }
        is_settled = done == count && all == (1U << PARTITIONS) - 1 && sum == PARTITIONS;
        (void)usleep(STEP_MS * 100); /* Simulates processing records. */
    }
    CHECK(is_settled);
}

/* Commit @offset for all partitions of @reader. */
static enum pyr_err commit_all(struct reader *reader, int64_t offset)
{
    struct client_commit_offset rows[PARTITIONS];
    uint32_t count = 0;
    const struct client_assignment *shares = client_group_assignments(reader->group, &count);
    for (uint32_t index = 0; index < count; index++) {
        rows[index] = (struct client_commit_offset){.assignment = &shares[index], .offset = offset};
    }
    CHECK_INT(client_group_commit_start(reader->group, rows, count, 0, nullptr), PYR_OK);
    return client_group_commit_wait(reader->group, nullptr);
}

/* Move the group coordinator by transferring leadership of its partition to each node in turn. */
static void coordinator_move(struct fixture *fixture)
{
    struct client_coordinator coordinator;
    CHECK_INT(client_find_coordinator(fixture->client, "billing", false, 0, &coordinator, nullptr),
              PYR_OK);
    for (int32_t node = 1; node <= 3; node++) {
        struct client_call call = {.target = CLIENT_LEADER,
                                   .partition = coordinator.partition,
                                   .is_idempotent = true};
        struct wire_message message = {.kind = WIRE_LEADER_MOVE,
                                       .as.leader_move = {.log = coordinator.log, .node = {node}}};
        CHECK_INT(client_call_sync(fixture->client, &call, &message, nullptr, nullptr), PYR_OK);
        client_call_release(fixture->client, &call);
        (void)usleep(300000); /* Let the transfer finish before requesting the next one. */
    }
    client_topic_close(fixture->client, coordinator.topic);
}

/* -- Cases -- */

/* Partitions are reassigned with their committed offsets as members join and leave. Moving the
 * coordinator causes no rebalance. */
SLOW_TEST(client_group, rebalances_and_survives_coordinator_move)
{
    struct fixture fixture;
    struct reader readers[MEMBERS] = {0};
    fixture_open(&fixture);
    reader_open(&readers[0], &fixture, PYR_ASSIGNOR_STICKY, nullptr);
    settle(readers, 1);
    CHECK_INT(readers[0].offsets[0], -1);
    CHECK_INT(commit_all(&readers[0], 7), PYR_OK);

    reader_open(&readers[1], &fixture, PYR_ASSIGNOR_STICKY, nullptr);
    reader_open(&readers[2], &fixture, PYR_ASSIGNOR_RANGE, nullptr);
    settle(readers, MEMBERS);
    for (uint32_t number = 0; number < PARTITIONS; number++) {
        uint32_t owner = 0;
        while ((readers[owner].owned >> number & 1) == 0) {
            owner++;
        }
        CHECK_INT(readers[owner].offsets[number], 7);
    }

    int32_t assignment_count = readers[0].assignment_count;
    coordinator_move(&fixture);
    settle(readers, MEMBERS);
    CHECK_INT(readers[0].assignment_count, assignment_count); /* No rebalance happened. */
    CHECK_INT(commit_all(&readers[1], 9), PYR_OK);

    client_group_close(readers[0].group);
    CHECK_INT(readers[0].owned, 0);
    CHECK(!readers[0].was_lost);
    settle(readers + 1, 2);
    client_group_close(readers[1].group);
    client_group_close(readers[2].group);
    fixture_close(&fixture);
}

/* A member that stalls past its session timeout loses its partitions and is notified. Its later
 * commits are rejected. */
SLOW_TEST(client_group, evicts_stalled_member)
{
    struct fixture fixture;
    struct reader readers[2] = {{.session_ms = SESSION_MS_SHORT}, {0}};
    fixture_open(&fixture);
    reader_open(&readers[0], &fixture, PYR_ASSIGNOR_ROUND_ROBIN, nullptr);
    reader_open(&readers[1], &fixture, PYR_ASSIGNOR_ROUND_ROBIN, nullptr);
    settle(readers, 2);
    CHECK(readers[0].owned != 0);

    settle(readers + 1, 1); /* Member 0 stalls meanwhile. */
    CHECK_INT(commit_all(&readers[0], 1), PYR_ERR_CONDITION);
    CHECK_INT(commit_all(&readers[1], 2), PYR_OK);
    settle(readers, 2);
    CHECK(readers[0].was_lost);

    client_group_close(readers[0].group);
    client_group_close(readers[1].group);
    fixture_close(&fixture);
}

/* A static member (one with an instance id) keeps its partitions across a restart, without a
 * rebalance. If two processes use the same id, the older one is fenced. */
SLOW_TEST(client_group, static_member_keeps_its_assignment)
{
    struct fixture fixture;
    struct reader readers[MEMBERS] = {0};
    fixture_open(&fixture);
    reader_open(&readers[0], &fixture, PYR_ASSIGNOR_RANGE, "first");
    reader_open(&readers[1], &fixture, PYR_ASSIGNOR_RANGE, nullptr);
    settle(readers, 2);
    uint8_t owned = readers[0].owned;
    int32_t assignment_count = readers[1].assignment_count;

    client_group_close(readers[0].group);
    reader_open(&readers[0], &fixture, PYR_ASSIGNOR_RANGE, "first");
    settle(readers, 2);
    CHECK_INT(readers[0].owned, owned);
    CHECK_INT(readers[1].assignment_count, assignment_count);

    reader_open(&readers[2], &fixture, PYR_ASSIGNOR_RANGE, "first");
    settle(readers + 1, 2);
    enum pyr_err err = PYR_OK;
    for (int32_t steps = 0; steps < STEPS_MAX && err != PYR_ERR_CONDITION; steps++) {
        err = client_group_step(readers[0].group, 0, nullptr);
        (void)usleep(STEP_MS * 100);
    }
    CHECK_INT(err, PYR_ERR_CONDITION);
    CHECK(readers[0].was_lost);

    for (uint32_t index = 0; index < MEMBERS; index++) {
        client_group_close(readers[index].group);
    }
    fixture_close(&fixture);
}
