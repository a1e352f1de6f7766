/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the service layer on one node with three shards, through operations and through native
 * connections.
 *
 * Covers node/service/accounting.c, node/shard/health.c,
 * node/service/routing.c, node/service/fetch_result.c, protocol/native/session.c,
 * protocol/native/arguments.c and protocol/native/results.c. All other cluster tests use them too.
 * Also covers node/handlers.c.
 */
#include <stdlib.h>

#include "base/json.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"
#include "table/host/ops.h"

enum { SHARDS = 3, LARGE = 20000, BATCH_SPACE = 32768 };

struct world {
    struct cluster_sim *cluster;
    int32_t leader;
    struct log_id log;
    struct broker_shard *owner; /* The shard of the partition. */
    struct session session;     /* On another shard. */
    uint32_t done_count;
};

static void on_done(struct op *op)
{
    struct world *world = op->ctx;
    world->done_count++;
}

static void world_begin(struct world *world, struct cluster_sim_options options)
{
    options.nodes = options.nodes > 0 ? options.nodes : 1;
    options.seed = 25;
    options.link_ns = NS_PER_MS / 5;
    options.shards[0] = options.shards[1] = options.shards[2] = SHARDS;
    *world = (struct world){.cluster = cluster_sim_create(&options)};
    for (int32_t number = 0; number < options.nodes; number++) {
        cluster_sim_start(world->cluster, number);
    }
    CHECK_INT(ask_create(world->cluster, options.nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(world->cluster, 3 * NS_PER_S);
    CHECK(ask_partition(world->cluster, 0, ASK_TOPIC, &world->log, &world->leader));
    world->owner = cluster_sim_broker(world->cluster, world->leader, ASK_SHARD % SHARDS);
    session_init(&world->session,
                 cluster_sim_broker(world->cluster, world->leader, (ASK_SHARD + 1) % SHARDS),
                 "test");
}

static void run_ms(struct world *world, uint64_t ms)
{
    cluster_sim_wake(world->cluster, world->leader);
    cluster_sim_run(world->cluster, ms * NS_PER_MS);
}

static void submit(struct world *world, struct session *session, struct op *op, enum op_kind kind)
{
    uint32_t done_count = world->done_count;
    op->kind = kind;
    op->done = on_done;
    op->ctx = world;
    op->log = world->log;
    op->shard_key = ASK_SHARD;
    cluster_sim_wake(world->cluster, world->leader);
    service_submit(session, op);
    CHECK_INT(world->done_count, done_count); /* SVC-1 */
}

static enum status perform(struct world *world, struct op *op, enum op_kind kind)
{
    uint32_t done_count = world->done_count;
    submit(world, &world->session, op, kind);
    for (int turn = 0; turn < 10000 && world->done_count == done_count; turn++) {
        run_ms(world, 1);
    }
    CHECK_INT(world->done_count, done_count + 1);
    return op->status;
}

/* Build a batch with one record of @bytes in @memory. */
static struct bytes batch_of(uint8_t *memory, size_t bytes, int64_t timestamp)
{
    static uint8_t value[LARGE];
    struct builder builder;
    memset(value, (int)timestamp, bytes);
    builder_init(&builder, (struct bytes_mut){memory, bytes + 256});
    CHECK_INT(builder_add(&builder,
                          &(struct record){.timestamp = timestamp, .value = {value, bytes}},
                          nullptr),
              PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    return (struct bytes){batch.data, batch.count};
}

static struct produce_op produce_of(struct bytes batch)
{
    return (struct produce_op){.op.timeout_ms = 5000,
                               .batch = batch,
                               .acks = ACKS_ALL,
                               .token = 1,
                               .expected_end = {-1}};
}

static void append(struct world *world, size_t bytes, int64_t timestamp)
{
    static uint8_t memory[BATCH_SPACE];
    struct produce_op produce = produce_of(batch_of(memory, bytes, timestamp));
    CHECK_INT(perform(world, &produce.op, OP_PRODUCE), STATUS_OK);
    service_release(&produce.op);
}

static struct fetch_op fetch_of(int64_t offset, uint32_t bytes_max, uint32_t wait_ms)
{
    return (struct fetch_op){.op.timeout_ms = wait_ms,
                             .offset = {offset},
                             .level = READ_LEADER,
                             .bytes_max = bytes_max,
                             .cleaned_to = INT64_MAX};
}

/* Check that @batches are intact and hold one record each from @offset on. Return their end. */
static int64_t check_batches(struct bytes batches, int64_t offset)
{
    while (batches.count > 0) {
        struct batch_header header;
        CHECK_INT(batch_header_read(batches, &header, nullptr), PYR_OK);
        CHECK_INT(batch_verify(batches, &header, nullptr), PYR_OK);
        CHECK(!batch_is_control(&header)); /* OFS-2 */
        CHECK_INT(header.base_offset, offset++);
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    return offset;
}

static void check_pieces(const struct fetch_op *fetch)
{
    static uint8_t joined[1 << 20];
    size_t bytes = 0;
    for (uint32_t index = 0; index < fetch->piece_count; index++) {
        memcpy(joined + bytes, fetch->pieces[index].data, fetch->pieces[index].count);
        bytes += fetch->pieces[index].count;
    }
    CHECK_INT(bytes, fetch->bytes);
    CHECK_INT(check_batches((struct bytes){joined, bytes}, fetch->offset.value),
              fetch->offset_next.value);
}

/* -- Waiting for a commit -- */

static void pause_followers(struct world *world, bool is_paused)
{
    for (int32_t number = 1; number < 3; number++) {
        cluster_sim_pause(world->cluster, (world->leader + number) % 3, is_paused);
    }
}

TEST(service, does_not_poll_a_write_that_awaits_its_commit)
{
    static uint8_t memory[BATCH_SPACE];
    struct world world;
    world_begin(&world, (struct cluster_sim_options){.nodes = 3});
    const struct hosted_partition *hosted = hosted_find(world.owner, &world.log);
    struct produce_op early = produce_of(batch_of(memory, 10, 1));
    struct produce_op late = early;
    ASSERT(hosted);
    append(&world, 10, 1);
    world.done_count = 0;
    early.op.timeout_ms = 100;
    pause_followers(&world, true);

    submit(&world, &world.session, &early.op, OP_PRODUCE);
    submit(&world, &world.session, &late.op, OP_PRODUCE);

    run_ms(&world, 90);
    CHECK(world.done_count == 0 && !hosted->is_active);
    run_ms(&world, 30);
    CHECK(world.done_count == 1 && early.op.status == STATUS_TIMEOUT && !hosted->is_active);
    pause_followers(&world, false);
    run_ms(&world, 3);
    CHECK(world.done_count == 2 && late.op.status == STATUS_OK);
    service_release(&early.op);
    service_release(&late.op);
    cluster_sim_destroy(world.cluster);
}

/* Count the polls of @hosted in its pin count, and leave it blocked. */
static bool count_poll(struct hosted_partition *hosted)
{
    hosted->pin_count++;
    return true;
}

TEST(service, polls_blocked_partitions_only_after_an_event)
{
    enum { COUNT = 500, STEPS = 80 };
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});
    struct broker_shard *broker = calloc(1, sizeof *broker);
    struct hosted_partition *all = calloc(COUNT, sizeof *all);
    ASSERT(broker && all);
    broker->shard = world.owner->shard;
    for (int index = 0; index < COUNT; index++) {
        all[index].broker = broker;
        hosted_wake(&all[index]);
    }

    for (int step = 0; step < STEPS; step++) {
        hosted_wake(&all[0]);
        hosted_poll_active(broker, count_poll);
    }
    CHECK(all[0].pin_count == STEPS && all[1].pin_count == 1 && !hosted_has_work(broker));

    hosted_unblock(broker);
    int steps = 0;
    for (; hosted_has_work(broker); steps++) {
        hosted_poll_active(broker, count_poll);
    }
    CHECK(steps > 10); /* Few failed attempts fit into a step. */
    for (int index = 1; index < COUNT; index++) {
        CHECK_INT(all[index].pin_count, 2);
    }
    free(all);
    free(broker);
    cluster_sim_destroy(world.cluster);
}

TEST(service, responds_as_soon_as_a_write_has_its_extra_copies)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){.nodes = 3});
    struct hosted_partition *hosted = hosted_find(world.owner, &world.log);
    ASSERT(hosted);
    hosted->limits.in_sync_min = 3;
    cluster_sim_slow(world.cluster, (world.leader + 1) % 3, 2 * NS_PER_MS);

    for (int count = 0; count < 5; count++) {
        uint64_t start_ns = cluster_sim_now_ns(world.cluster);
        append(&world, 10, 1);
        uint64_t waited_ns = cluster_sim_now_ns(world.cluster) - start_ns;
        CHECK(waited_ns >= 4 * NS_PER_MS && waited_ns <= 7 * NS_PER_MS);
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Routing -- */

TEST(service, cancels_parked_fetches_on_any_shard)
{
    enum { COUNT = 100 };
    static struct fetch_op fetches[COUNT];
    struct world world;
    struct session local;
    world_begin(&world, (struct cluster_sim_options){0});
    session_init(&local, world.owner, "test");
    for (int index = 0; index < COUNT; index++) {
        fetches[index] = fetch_of(0, 1000, 50000);
        fetches[index].bytes_min = 1000;
        submit(&world, index % 2 ? &local : &world.session, &fetches[index].op, OP_FETCH);
    }
    append(&world, 10, 1);
    world.done_count = 0;
    service_cancel(&fetches[40].op);
    service_cancel(&fetches[41].op);
    service_cancel(&fetches[40].op);
    CHECK_INT(world.done_count, 0); /* SVC-1 */
    run_ms(&world, 0);
    CHECK_INT(world.done_count, 2);
    CHECK(fetches[40].offset_next.value == 1 && fetches[41].offset_next.value == 1);

    session_cancel(&local);
    session_cancel(&world.session);
    run_ms(&world, 0);
    CHECK_INT(world.done_count, COUNT);
    for (int index = 0; index < COUNT; index++) {
        CHECK_INT(fetches[index].op.status, STATUS_OK);
        service_cancel(&fetches[index].op);
        service_release(&fetches[index].op);
    }
    cluster_sim_destroy(world.cluster);
}

/* The front end frees an operation in `done`, so no shard may still be about to cancel it then. */
TEST(service, completes_only_when_a_cancellation_is_back)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});
    struct fetch_op fetch = fetch_of(0, 1000, 0);
    submit(&world, &world.session, &fetch.op, OP_FETCH);
    cluster_sim_step_shard(world.cluster, 0, world.session.broker->index);
    cluster_sim_step_shard(world.cluster, 0, world.owner->index); /* The result is on its way. */
    service_cancel(&fetch.op);
    cluster_sim_step_shard(world.cluster, 0, world.session.broker->index);
    CHECK_INT(world.done_count, 0);
    run_ms(&world, 0);
    CHECK_INT(world.done_count, 1);
    cluster_sim_destroy(world.cluster);
}

/* SVC-2 */
TEST(service, keeps_writes_in_order_when_a_mailbox_is_full)
{
    enum { COUNT = 20 };
    static struct produce_op produces[COUNT];
    uint8_t memory[512];
    struct world world;
    world_begin(&world, (struct cluster_sim_options){.mailbox_max = 1});
    for (int index = 0; index < COUNT; index++) {
        produces[index] = produce_of(batch_of(memory, 10, 1));
        submit(&world, &world.session, &produces[index].op, OP_PRODUCE);
        cluster_sim_step_shard(world.cluster, 0, world.session.broker->index);
    }
    CHECK(world.session.broker->service.is_mail_blocked);
    run_ms(&world, 200);
    CHECK_INT(world.done_count, COUNT);
    for (int index = 0; index < COUNT; index++) {
        CHECK_INT(produces[index].op.status, STATUS_OK);
        CHECK_INT(produces[index].offset.value, index);
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Fetch results -- */

TEST(service, returns_slices_across_cache_chunks_within_a_budget)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});
    for (int index = 0; index < 12; index++) {
        append(&world, index % 4 == 3 ? 10 : LARGE, index);
        if (index == 5) { /* This puts an internal entry among the batches. */
            struct produce_op raise = {.op.timeout_ms = 5000, .token = 1};
            CHECK_INT(perform(&world, &raise.op, OP_RAISE_TOKEN), STATUS_OK);
        }
    }
    struct fetch_op all = fetch_of(0, 1 << 20, 0);
    CHECK_INT(perform(&world, &all.op, OP_FETCH), STATUS_OK);
    check_pieces(&all);
    CHECK_INT(all.offset_next.value, 12);
    CHECK(world.owner->fetch_memory.bytes < LARGE); /* No large batch was copied. */
    service_release(&all.op);

    /* Only the first batch of all fetches may exceed the budget. */
    const struct {
        int64_t budget;
        int64_t ends[3];
    } cases[] = {{100, {1, 0, 0}}, {LARGE * 7 / 2, {2, 1, 0}}};

    for (size_t index = 0; index < 2; index++) {
        struct fetch_budget budget = {.bytes_left = cases[index].budget};
        for (size_t turn = 0; turn < 3; turn++) {
            struct fetch_op fetch = fetch_of(0, LARGE * 5 / 2, 50000);
            fetch.budget = &budget;
            CHECK_INT(perform(&world, &fetch.op, OP_FETCH), STATUS_OK);
            check_pieces(&fetch);
            CHECK_INT(fetch.offset_next.value, cases[index].ends[turn]);
            service_release(&fetch.op);
        }
    }
    run_ms(&world, 0);
    CHECK(world.owner->fetch_memory.bytes == 0 && world.owner->fetch_memory.cache_bytes == 0);
    cluster_sim_destroy(world.cluster);
}

/* -- Connections -- */

struct reader {
    uint32_t responses;
    uint32_t with_records;
    int64_t offset; /* Where all fetches start. */
    bool is_closed;
};

static void on_fetched(void *ctx, struct bytes frame)
{
    struct reader *reader = ctx;
    struct wire_message response;
    CHECK_INT(wire_decode(frame, &(struct wire_arena){0}, &response, nullptr), PYR_OK);
    reader->responses++;
    reader->with_records += check_batches(response.payload, reader->offset) > reader->offset;
}

static void on_close(void *ctx)
{
    ((struct reader *)ctx)->is_closed = true;
}

/* Open a connection on the shard of the world's session, and send @count fetches. */
static struct cluster_sim_connection *fetch_many(struct world *world,
                                                 struct reader *reader,
                                                 int count)
{
    const struct cluster_sim_client client = {&protocol_native, world->session.broker->index,
                                              on_fetched, on_close, reader};
    struct cluster_sim_connection *connection = cluster_sim_connect(world->cluster, 0, &client);
    const struct wire_message request = {.kind = WIRE_FETCH,
                                         .version = WIRE_VERSION,
                                         .shard = ASK_SHARD,
                                         .as.fetch = {.log = world->log,
                                                      .offset = reader->offset,
                                                      .bytes_max = 200000,
                                                      .wait_ms = 50000,
                                                      .cleaned_to = INT64_MAX}};
    for (int index = 0; index < count; index++) {
        cluster_sim_send_native(connection, &request);
    }
    return connection;
}

/* The client that does not read holds slices of every part of the cache in turn. */
TEST(service, limits_what_a_slow_client_holds)
{
    enum { CACHE = 2 << 20, MEMORY = 64 << 20, FREE = 6 << 20, COUNT = 40 };
    static struct reader readers[COUNT];
    static struct cluster_sim_connection *connections[COUNT];
    struct reader flooder = {0};
    struct world world;
    world_begin(&world,
                (struct cluster_sim_options){.cache_bytes = CACHE, .memory_bytes = {MEMORY}});
    for (int index = 0; index < 10 * COUNT; index++) {
        append(&world, LARGE, index);
        if (index % 10 == 0) {
            readers[index / 10] = (struct reader){.offset = index};
            connections[index / 10] = fetch_many(&world, &readers[index / 10], 1);
            cluster_sim_stall(connections[index / 10], true);
            run_ms(&world, 2);
        }
    }
    const struct fetch_memory *memory = &world.owner->fetch_memory;
    CHECK(memory->cache_bytes > 0 && memory->cache_bytes <= CACHE / 4);

    struct io *io = world.owner->io;
    int64_t taken = (MEMORY / 8 * 7) - FREE - (int64_t)budget_read(io).bytes;
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, taken);
    struct cluster_sim_connection *flood = fetch_many(&world, &flooder, 50); /* From a segment. */
    cluster_sim_stall(flood, true);
    run_ms(&world, 100);
    CHECK(memory->bytes > FREE / 3 && budget_read(io).bytes < (uint64_t)MEMORY / 8 * 7);
    budget_count_external(io, MEMORY_EXTERNAL_OVERHEAD, -taken);
    cluster_sim_stall(flood, false);
    run_ms(&world, 1000);
    CHECK_INT(flooder.with_records, 50);

    CHECK_INT(ask_delete_or_restore(world.cluster, 1, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    run_ms(&world, 1000);
    CHECK(!hosted_find(world.owner, &world.log));
    for (int index = 0; index < COUNT; index++) {
        cluster_sim_stall(connections[index], false);
        run_ms(&world, 1);
        CHECK_INT(readers[index].with_records, 1);
    }
    CHECK(memory->bytes == 0 && memory->cache_bytes == 0);
    cluster_sim_destroy(world.cluster);
}

TEST(service, ends_the_waits_of_a_closed_connection_but_keeps_its_writes)
{
    uint8_t memory[512];
    struct reader reader = {.offset = 0};
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});
    struct cluster_sim_connection *connection = fetch_many(&world, &reader, 10);
    run_ms(&world, 100);
    cluster_sim_disconnect(connection);
    run_ms(&world, 1);
    CHECK(cluster_sim_has_ended(connection));

    /* These writes wait for cache space behind a slow disk. */
    static uint8_t large[BATCH_SPACE];
    cluster_sim_slow_disk(world.cluster, 0, 20 * NS_PER_MS);
    connection = fetch_many(&world, &reader, 0);
    struct wire_message request = {
        .kind = WIRE_PRODUCE,
        .version = WIRE_VERSION,
        .shard = ASK_SHARD,
        .payload = batch_of(large, LARGE, 1),
        .as.produce = {.log = world.log, .timeout_ms = 50000, .token = 1, .expected_end = -1}};
    for (int index = 0; index < 300; index++) {
        cluster_sim_send_native(connection, &request);
    }
    cluster_sim_disconnect(connection);
    run_ms(&world, 1);
    CHECK(hosted_find(world.owner, &world.log)->writes.awaiting_space.first);
    run_ms(&world, 20000);
    CHECK(cluster_sim_has_ended(connection));
    struct produce_op produce = produce_of(batch_of(memory, 10, 1));
    CHECK_INT(perform(&world, &produce.op, OP_PRODUCE), STATUS_OK);
    CHECK_INT(produce.offset.value, 300);
    cluster_sim_destroy(world.cluster);
}

/* The simulator's allocator and the cache assert that nothing is left when a node closes. */
TEST(service, releases_everything_when_a_node_stops_or_crashes)
{
    for (int is_crash = 0; is_crash < 2; is_crash++) {
        struct reader stalled = {.offset = 0};
        struct reader parked = {.offset = 1};
        struct world world;
        world_begin(&world, (struct cluster_sim_options){.mailbox_max = 1});
        append(&world, LARGE, 1);
        cluster_sim_stall(fetch_many(&world, &stalled, 3), true);
        (void)fetch_many(&world, &parked, 3);
        run_ms(&world, 100);
        struct message_op unsent = {0};
        submit(&world, &world.session, &unsent.op, OP_PRODUCER_ID);
        unsent.op.done = service_release;
        (is_crash ? cluster_sim_crash : cluster_sim_stop)(world.cluster, 0);
        cluster_sim_run(world.cluster, NS_PER_S);
        CHECK(stalled.is_closed && parked.is_closed && list_is_empty(&world.session.ops));
        CHECK_INT(parked.responses, is_crash ? 0 : 3);
        cluster_sim_destroy(world.cluster);
    }
}

/* -- Offsets and leader epochs -- */

static struct find_offset_op find(struct world *world, enum offset_query query, int32_t epoch)
{
    struct find_offset_op op = {.query = query, .needs_leader = true, .epoch = epoch};
    CHECK_INT(perform(world, &op.op, OP_FIND_OFFSET), STATUS_OK);
    return op;
}

TEST(service, finds_the_largest_timestamp_that_is_not_deleted)
{
    const int64_t timestamps[] = {5, 1800000000000, 7, 1700000000001, 1700000000000, 1700000000001};
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});
    CHECK_INT(find(&world, OFFSET_MAX_TIMESTAMP, 0).timestamp_ms, -1);
    for (size_t index = 0; index < 6; index++) {
        append(&world, 10, timestamps[index]);
    }
    CHECK_INT(find(&world, OFFSET_MAX_TIMESTAMP, 0).offset.value, 1);
    struct produce_op trim = {.op.timeout_ms = 5000, .delete_before = {2}};
    CHECK_INT(perform(&world, &trim.op, OP_DELETE_RECORDS), STATUS_OK);
    struct find_offset_op found = find(&world, OFFSET_MAX_TIMESTAMP, 0);
    CHECK(found.offset.value == 3 && found.timestamp_ms == timestamps[3]);

    trim = (struct produce_op){.op.timeout_ms = 5000, .delete_before = {-1}};
    CHECK_INT(perform(&world, &trim.op, OP_DELETE_RECORDS), STATUS_OK);
    CHECK_INT(trim.bounds.start.value, 6);
    cluster_sim_destroy(world.cluster);
}

static void move_leader(struct world *world, int32_t from, int32_t to)
{
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_LEADER_MOVE,
                                   .shard = ASK_SHARD,
                                   .as.leader_move = {world->log, {to + 1}}};
    CHECK(cluster_sim_request(world->cluster, from, &request, NS_PER_S, &response));
    CHECK_INT(response.as.log_response.error, PYR_OK);
    run_ms(world, 300);
}

TEST(service, follows_leader_epochs)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){.nodes = 3});
    append(&world, 10, 1);
    append(&world, 10, 2);
    int32_t first = find(&world, OFFSET_END, 0).epoch;

    struct fetch_op parked = fetch_of(2, 1000, 50000);
    submit(&world, &world.session, &parked.op, OP_FETCH);
    run_ms(&world, 100);
    world.done_count = 0;
    move_leader(&world, world.leader, (world.leader + 1) % 3);
    CHECK(world.done_count == 1 && parked.op.status == STATUS_NOT_LEADER);
    service_release(&parked.op);
    move_leader(&world, (world.leader + 1) % 3, world.leader);
    append(&world, 10, 3);

    int32_t last = find(&world, OFFSET_END, 0).epoch;
    CHECK(first > 0 && last > first);
    CHECK_INT(find(&world, OFFSET_START, 0).epoch, first);
    const int32_t cases[][3] = {{first - 1, first - 1, 0},
                                {first, first, 2},
                                {first + 1, first, 2},
                                {last, last, 3},
                                {last + 1, -1, -1}};
    for (size_t index = 0; index < 5; index++) {
        struct find_offset_op end = find(&world, OFFSET_EPOCH_END, cases[index][0]);
        CHECK(end.epoch == cases[index][1] && end.offset.value == cases[index][2]);
    }

    const enum status statuses[] = {STATUS_FENCED_LEADER_EPOCH, STATUS_OK,
                                    STATUS_UNKNOWN_LEADER_EPOCH};

    for (int32_t index = 0; index < 3; index++) {
        struct find_offset_op op = {
            .op = {.has_leader_epoch = true, .leader_epoch = last - 1 + index}};
        CHECK_INT(perform(&world, &op.op, OP_FIND_OFFSET), statuses[index]);
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Slow followers -- */

/* Followers whose caches are full are slow, not gone. An election would not help, and would make
 * producers resend all their pending batches. */
TEST(service, keeps_leading_while_followers_wait_for_their_disks)
{
    enum { IN_FLIGHT = 100, ROUNDS = 6 };
    static struct produce_op produces[IN_FLIGHT];
    static uint8_t memory[BATCH_SPACE];
    struct world world;
    int32_t first_epoch = 0;
    world_begin(&world, (struct cluster_sim_options){.nodes = 3,
                                                     .timeout_ns = 250 * NS_PER_MS,
                                                     .cache_bytes = 2 << 20});
    cluster_sim_slow_disk(world.cluster, (world.leader + 1) % 3, 400 * NS_PER_MS);
    cluster_sim_slow_disk(world.cluster, (world.leader + 2) % 3, 400 * NS_PER_MS);
    struct bytes batch = batch_of(memory, LARGE, 1);
    for (int round = 0; round < ROUNDS; round++) {
        world.done_count = 0;
        for (int index = 0; index < IN_FLIGHT; index++) {
            produces[index] = produce_of(batch);
            produces[index].op.timeout_ms = 60000;
            submit(&world, &world.session, &produces[index].op, OP_PRODUCE);
        }
        while (world.done_count < IN_FLIGHT) {
            run_ms(&world, 100);
        }
        first_epoch = round == 0 ? produces[0].epoch : first_epoch;
        for (int index = 0; index < IN_FLIGHT; index++) {
            CHECK_INT(produces[index].op.status, STATUS_OK);
            CHECK_INT(produces[index].epoch, first_epoch);
            service_release(&produces[index].op);
        }
    }
    cluster_sim_destroy(world.cluster);
}

/* -- Health (node/shard/health.c) -- */

static bool reports_problem(struct world *world, const char *words)
{
    static char json[1 << 16];
    struct strbuf text = strbuf_of(json, sizeof json);
    struct json writer = json_to_strbuf(&text);
    json_begin_object(&writer, nullptr);
    health_put_json(world->owner, &writer);
    return strstr(json, words) != nullptr;
}

TEST(health, reports_a_stalled_write_until_it_completes)
{
    static uint8_t memory[BATCH_SPACE];
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});
    const struct sim_fault slow = {.kind = SIM_WRITE,
                                   .name = "wal",
                                   .effect = SIM_SLOW,
                                   .delay_ns = 8 * NS_PER_S};
    struct produce_op produce = produce_of(batch_of(memory, 10, 1));
    produce.op.timeout_ms = 30000;
    cluster_sim_disk_fault(world.cluster, 0, &slow);

    submit(&world, &world.session, &produce.op, OP_PRODUCE);

    run_ms(&world, 3000);
    CHECK(!reports_problem(&world, "produce"));
    run_ms(&world, 3500);
    CHECK(reports_problem(&world, "\"log\":\"orders-0\""));
    CHECK(reports_problem(&world, "\"error\":\"requests are waiting"));
    run_ms(&world, 2000);
    CHECK_INT(world.done_count, 1);
    CHECK(!reports_problem(&world, "produce"));
    service_release(&produce.op);
    cluster_sim_destroy(world.cluster);
}

/* Run a produce, and return its status. If @is_refused, the node has no space for it. */
static enum status produce_unless_refused(struct world *world, bool is_refused)
{
    static uint8_t memory[BATCH_SPACE];
    struct produce_op produce = produce_of(batch_of(memory, 10, 1));

    cluster_sim_fill_disk(world->cluster, world->leader, is_refused ? 1 : UINT64_MAX);
    run_ms(world, 2000);
    enum status status = perform(world, &produce.op, OP_PRODUCE);
    service_release(&produce.op);
    return status;
}

TEST(health, reports_a_client_that_is_refused_once_a_minute)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});

    CHECK_INT(produce_unless_refused(&world, true), STATUS_DISK_FULL);
    run_ms(&world, 58000);
    CHECK_INT(health_problem_count(world.owner, true), 0);
    CHECK_INT(produce_unless_refused(&world, true), STATUS_DISK_FULL);
    run_ms(&world, 58000);
    CHECK_INT(health_problem_count(world.owner, true), 1);
    CHECK(reports_problem(&world, "is full"));

    CHECK_INT(produce_unless_refused(&world, false), STATUS_OK);
    CHECK_INT(health_problem_count(world.owner, true), 0);
    cluster_sim_destroy(world.cluster);
}

TEST(health, reports_a_full_disk_from_the_first_refusal_even_if_space_returns)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});

    CHECK_INT(produce_unless_refused(&world, true), STATUS_DISK_FULL);
    CHECK_INT(health_problem_count(world.owner, true), 1);

    cluster_sim_fill_disk(world.cluster, world.leader, UINT64_MAX);
    run_ms(&world, 4000);
    CHECK_INT(disk_space_state(world.owner, world.owner->node->self.node), DISK_OK);
    CHECK(reports_problem(&world, "is full"));

    run_ms(&world, 5000);
    CHECK_INT(health_problem_count(world.owner, true), 0);
    cluster_sim_destroy(world.cluster);
}

TEST(health, ignores_long_polls_and_the_mistakes_of_clients)
{
    static uint8_t memory[BATCH_SPACE];
    struct world world;
    world_begin(&world, (struct cluster_sim_options){.nodes = 3});
    struct fetch_op poll = fetch_of(0, 1000, 7000);
    submit(&world, &world.session, &poll.op, OP_FETCH);
    run_ms(&world, 6900);
    CHECK(reports_problem(&world, "\"problems\":[]"));
    run_ms(&world, 1000);
    service_release(&poll.op);

    for (int round = 0; round < 10; round++) {
        struct produce_op impatient = produce_of(batch_of(memory, 10, 1));
        struct produce_op corrupt = impatient;
        struct fetch_op fetch = fetch_of(1000, 1000, 0);
        struct table_read_op read = {.op.timeout_ms = 1000};
        impatient.op.timeout_ms = 0;
        CHECK_INT(perform(&world, &impatient.op, OP_PRODUCE), STATUS_TIMEOUT);
        memory[corrupt.batch.count - 2] ^= 1;
        CHECK_INT(perform(&world, &corrupt.op, OP_PRODUCE), STATUS_CORRUPT_BATCH);
        CHECK_INT(perform(&world, &fetch.op, OP_FETCH), STATUS_OFFSET_OUT_OF_RANGE);
        CHECK(perform(&world, &read.op, OP_TABLE_READ) != STATUS_OK);
        service_release(&impatient.op);
        service_release(&corrupt.op);
        service_release(&fetch.op);
        service_release(&read.op);
        run_ms(&world, 500);
    }

    CHECK(reports_problem(&world, "\"problems\":[]"));
    cluster_sim_destroy(world.cluster);
}

TEST(health, reports_an_unforeseen_error_while_it_is_logged_repeatedly)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){0});

    for (int attempt = 0; attempt < 3; attempt++) {
        CHECK_INT(health_problem_count(world.owner, false), 0);
        broker_log_failure(world.owner, "upload_failed", "attempt %d", attempt);
        broker_log(world.owner, "upload_started", "not a failure");
        run_ms(&world, 2000);
    }

    CHECK_INT(health_problem_count(world.owner, false), 1);
    CHECK(reports_problem(&world, "attempt 2"));
    run_ms(&world, 8000);
    CHECK_INT(health_problem_count(world.owner, false), 0);
    cluster_sim_destroy(world.cluster);
}

TEST(health, reports_a_job_that_keeps_failing_until_it_succeeds)
{
    struct world world;
    world_begin(&world, (struct cluster_sim_options){.grace_ns = NS_PER_S});
    const struct sim_fault fault = {.kind = SIM_REMOVE,
                                    .name = ASK_TOPIC,
                                    .times = UINT64_MAX,
                                    .effect = SIM_FAIL};
    append(&world, 10, 1);
    run_ms(&world, 3000);
    cluster_sim_disk_fault(world.cluster, 0, &fault);

    CHECK_INT(ask_delete_or_restore(world.cluster, 1, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);

    run_ms(&world, 150000);
    CHECK(reports_problem(&world, "cannot remove"));
    cluster_sim_disk_fault(world.cluster, 0, nullptr);
    run_ms(&world, 62000);
    CHECK(reports_problem(&world, "\"problems\":[]"));
    cluster_sim_destroy(world.cluster);
}
