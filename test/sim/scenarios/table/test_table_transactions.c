/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of Kafka transactions that write to a served table, through the service's operations.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "sim/cluster/client.h"
#include "table/host/table.h"
#include "txn/host/coordinator.h"
#include "wire/txn.h"

enum { NODES = 3, TEXT_BYTES = 256, BIG_BYTES = 4000, BIG_COUNT = 50 };

struct world {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    char text[TEXT_BYTES];
};

/* A transactional producer that uses version 2 of the protocol. */
struct writer {
    struct bytes id;
    struct batch_identity identity;
};

static void run_ms(struct world *world, uint64_t ms)
{
    cluster_sim_run(world->cluster, ms * NS_PER_MS);
}

static struct hosted_partition *hosted_on(struct world *world, int32_t number)
{
    return hosted_find(cluster_sim_broker(world->cluster, number, 0), &world->log);
}

static void settle(struct world *world)
{
    run_ms(world, 9000);
    CHECK(ask_partition(world->cluster, 0, ASK_TOPIC, &world->log, &world->leader));
    CHECK(world->leader >= 0);
}

static void restart_all(struct world *world)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(world->cluster, number);
        cluster_sim_start(world->cluster, number);
    }
    settle(world);
}

static void world_begin(struct world *world, struct sim_settings settings)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = 31,
                                                .link_ns = NS_PER_MS / 5,
                                                .shards = {1, 1, 1}};
    settings.table = SIM_TABLE_ON;
    settings.cleanup_policy = TOPIC_CLEANUP_COMPACT;
    settings.replication_factor = NODES;
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{1}},
                                                       .name = ask_text(ASK_TOPIC),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    sim_put_settings(&request, settings);
    *world = (struct world){.cluster = cluster_sim_create(&options)};
    cluster_sim_start_nodes(world->cluster, NODES);
    run_ms(world, 10000);
    CHECK_INT(ask_topic_change(world->cluster, NODES, &request), PYR_OK);
    CHECK_INT(ask_create(world->cluster, NODES, TXN_TOPIC, 2), PYR_OK);
    settle(world);
}

/* -- Operations -- */

static void on_done(struct op *op)
{
    op->ctx = nullptr;
}

static void submit(struct world *world, int32_t number, struct session *session, struct op *op)
{
    session_init(session, cluster_sim_broker(world->cluster, number, 0), "test");
    op->done = on_done;
    op->ctx = world;
    cluster_sim_wake(world->cluster, number);
    service_submit(session, op);
}

static enum status finish(struct world *world, struct op *op)
{
    for (int turn = 0; op->ctx; turn++) {
        CHECK(turn < 10000);
        run_ms(world, 1);
    }
    enum status status = op->status;
    (void)snprintf(world->text, sizeof world->text, "%s", op->message ? op->message : "");
    service_release(op);
    return status;
}

static void ask_coordinator(struct world *world,
                            struct writer *writer,
                            enum op_kind kind,
                            bool is_commit)
{
    const struct view_partition *coordinator =
        txn_coordinator_of(service_metadata(cluster_sim_broker(world->cluster, 0, 0)), writer->id);
    CHECK(coordinator);
    const struct log_id log = coordinator->log;
    enum status status = STATUS_NOT_LEADER;
    struct message_op call;
    struct session session;
    for (int32_t number = 0; number < NODES && status == STATUS_NOT_LEADER; number++) {
        call = (struct message_op){.op = {.kind = kind, .log = log, .timeout_ms = 5000},
                                   .args.txn = {.log = log,
                                                .id = writer->id,
                                                .producer = writer->identity.producer_id,
                                                .epoch = writer->identity.producer_epoch,
                                                .txn_timeout_ms = 900000,
                                                .is_commit = is_commit,
                                                .is_v2 = true}};
        submit(world, number, &session, &call.op);
        status = finish(world, &call.op);
    }
    CHECK_INT(status, STATUS_OK);
    writer->identity =
        (struct batch_identity){.producer_id = call.result.txn_response.producer,
                                .producer_epoch = (int16_t)call.result.txn_response.epoch,
                                .is_transactional = true};
}

static struct writer writer_of(struct world *world, const char *id)
{
    struct writer writer = {ask_text(id), BATCH_IDENTITY_NONE};
    ask_coordinator(world, &writer, OP_TXN_INIT, false);
    return writer;
}

static void end(struct world *world, struct writer *writer, bool is_commit)
{
    ask_coordinator(world, writer, OP_TXN_END, is_commit);
    run_ms(world, 500);
}

/* Produce the @count records of @builder, outside any transaction if @writer is NULL. */
static enum status produce(struct world *world,
                           struct writer *writer,
                           struct builder *builder,
                           int count)
{
    struct bytes_mut batch =
        builder_seal(builder, writer ? &writer->identity : &BATCH_IDENTITY_NONE);
    struct produce_op call = {.op = {.kind = OP_PRODUCE, .log = world->log, .timeout_ms = 5000},
                              .batch = {batch.data, batch.count},
                              .acks = ACKS_ALL,
                              .token = -1,
                              .expected_end = {-1}};
    struct session session;
    if (writer) {
        call.txn = (struct txn_write){.id = writer->id, .adds_partition = true};
        writer->identity.base_sequence += count;
    }
    submit(world, world->leader, &session, &call.op);
    return finish(world, &call.op);
}

/* Produce one record, which is a tombstone if @value is NULL. */
static void put(struct world *world, struct writer *writer, const char *key, const char *value)
{
    uint8_t memory[TEXT_BYTES];
    struct builder builder;
    const struct record record = {.timestamp = 1,
                                  .key = ask_text(key),
                                  .value = value ? ask_text(value) : (struct bytes){0}};
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    CHECK_INT(produce(world, writer, &builder, 1), STATUS_OK);
}

/* Produce @count keys from "z@first" on, with values of @bytes that start with their key. */
static enum status put_many(struct world *world,
                            struct writer *writer,
                            int first,
                            int count,
                            size_t bytes)
{
    static uint8_t memory[MIB];
    static char value[BIG_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (int number = first; number < first + count; number++) {
        (void)snprintf(value, sizeof value, "z%05d", number);
        const struct record record = {.timestamp = 1,
                                      .key = ask_text(value),
                                      .value = {(const uint8_t *)value, bytes}};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    return produce(world, writer, &builder, count);
}

static struct table_write_op write_of(struct world *world, const struct wire_table_change *change)
{
    return (struct table_write_op){
        .produce = {.op = {.kind = OP_TABLE_WRITE, .log = world->log, .timeout_ms = 5000},
                    .acks = ACKS_ALL},
        .args = {.producer = ask_producer_id(world->cluster, 0),
                 .changes = change,
                 .change_count = 1}};
}

static enum pyr_err apply(struct world *world,
                          struct wire_table_change change,
                          const struct wire_table_seen_range *range)
{
    struct table_write_op write = write_of(world, &change);
    struct session session;
    write.args.seen_ranges = range;
    write.args.seen_range_count = range != nullptr;
    submit(world, world->leader, &session, &write.produce.op);
    return status_error(finish(world, &write.produce.op));
}

/* -- Reads -- */

static struct wire_message ask(struct world *world, int32_t number, struct wire_message request)
{
    struct wire_table_query *query = &request.as.table_stat.query; /* Every read starts with it. */
    struct wire_message response;
    query->log = world->log;
    query->level = WIRE_LEVEL_QUORUM;
    query->timeout_ms = 5000;
    CHECK(cluster_sim_request(world->cluster, number, &request, 10 * NS_PER_S, &response));
    return response;
}

static struct wire_table_entries scan(struct world *world,
                                      int32_t number,
                                      struct wire_table_scan args)
{
    return ask(world, number, (struct wire_message){.kind = WIRE_TABLE_SCAN, .as.table_scan = args})
        .as.table_entries;
}

static struct wire_table_stat_response stat_of(struct world *world)
{
    return ask(world, world->leader, (struct wire_message){.kind = WIRE_TABLE_STAT})
        .as.table_stat_response;
}

static enum pyr_err get_pinned(struct world *world, const char *key, int64_t version)
{
    const struct wire_table_key keys[] = {{ask_text(key)}};
    const struct wire_message request = {
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.query = {.is_pinned = true, .version_min = version},
                          .keys = keys,
                          .key_count = 1}};
    return ask(world, world->leader, request).as.table_entries.error;
}

/* Check that every replica has the entries "key=value@version ..." below "z" in @index. */
static void expect(struct world *world, const char *index, const char *expected)
{
    for (int32_t number = 0; number < NODES; number++) {
        struct wire_table_entries page =
            scan(world, number,
                 (struct wire_table_scan){.index = ask_text(index), .end = ask_text("z")});
        struct strbuf text = strbuf_of(world->text, sizeof world->text);
        CHECK_INT(page.error, PYR_OK);
        for (uint32_t at = 0; at < page.row_count; at++) {
            const struct wire_table_entry *row = &page.rows[at];
            strbuf_format(&text, "%s%.*s=%.*s@%d", at > 0 ? " " : "", (int)row->key.count,
                          (const char *)row->key.data, (int)row->value.count,
                          (const char *)row->value.data, (int)row->version);
        }
        CHECK_TEXT(world->text, expected);
    }
}

/* -- Tests -- */

TEST(table_transactions, shows_only_committed_writes)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_indexes = ask_text("v:bytes:0:1")});
    struct writer slow = writer_of(&world, "slow");
    struct writer fast = writer_of(&world, "fast");
    put(&world, nullptr, "a", "5");
    put(&world, &slow, "a", nullptr);
    put(&world, &slow, "b", "6");
    put(&world, &fast, "c", "1");
    put(&world, nullptr, "d", "2");
    expect(&world, "v", "d=2@4 a=5@0");
    end(&world, &fast, true);
    expect(&world, "v", "c=1@3 d=2@4 a=5@0");
    CHECK_INT(stat_of(&world).version_end, 1); /* A watch from here misses nothing. */
    end(&world, &slow, false);
    expect(&world, "", "a=5@0 c=1@3 d=2@4");
    put(&world, &slow, "c", nullptr);
    end(&world, &slow, true);
    expect(&world, "v", "d=2@4 a=5@0");
    CHECK_INT(stat_of(&world).version_end, 9);
    CHECK(!table_of(hosted_on(&world, 0))->engine.pending);
    cluster_sim_destroy(world.cluster);
}

TEST(table_transactions, last_record_of_a_key_wins_before_and_after_compaction)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.segment_bytes = 4096, .dirty_percent = 1});
    struct writer first = writer_of(&world, "first");
    struct writer second = writer_of(&world, "second");
    put(&world, &first, "a", "1");
    put(&world, &first, "b", "1");
    put(&world, &first, "c", "1");
    put(&world, &second, "a", "2");
    put(&world, nullptr, "b", nullptr);
    end(&world, &second, true);
    put(&world, &second, "c", "aborted");
    end(&world, &first, true);
    end(&world, &second, false);
    expect(&world, "", "a=2@3 c=1@2");

    for (int round = 0; round < 3; round++) {
        CHECK_INT(put_many(&world, nullptr, 0, BIG_COUNT, BIG_BYTES), STATUS_OK);
    }
    run_ms(&world, 120000);
    restart_all(&world);
    CHECK(hosted_on(&world, world.leader)->partition->cleaned.end > BIG_COUNT);
    expect(&world, "", "a=2@3 c=1@2");
    /* The compacted log no longer shows that "c" was committed at 7. */
    CHECK_INT(get_pinned(&world, "c", 6), PYR_ERR_CONDITION);
    cluster_sim_destroy(world.cluster);
}

TEST(table_transactions, write_waits_only_for_its_keys)
{
    struct world world;
    struct session session;
    world_begin(&world, (struct sim_settings){0});
    struct writer writer = writer_of(&world, "writer");
    struct wire_table_change change = {.key = ask_text("a"),
                                       .value = ask_text("1"),
                                       .ttl_ms = 2000};
    CHECK_INT(apply(&world, change, nullptr), PYR_OK);
    put(&world, &writer, "a", "2");
    change = (struct wire_table_change){.key = ask_text("a"),
                                        .value = ask_text("3"),
                                        .condition = PYR_KV_IF_VERSION,
                                        .version = 1};
    CHECK_INT(apply(&world, change, nullptr), PYR_ERR_BUSY); /* Meanwhile, the old value expires. */
    CHECK(strstr(world.text, "an open Kafka transaction has written key 'a'"));

    struct table_write_op waiting = write_of(&world, &change);
    submit(&world, world.leader, &session, &waiting.produce.op);
    CHECK_INT(apply(&world,
                    (struct wire_table_change){.key = ask_text("b"), .value = ask_text("4")},
                    nullptr),
              PYR_OK);
    expect(&world, "", "b=4@2");
    CHECK(waiting.produce.op.ctx);
    end(&world, &writer, true);
    CHECK(!waiting.produce.op.ctx);
    CHECK_INT(finish(&world, &waiting.produce.op), STATUS_OK);
    expect(&world, "", "a=3@4 b=4@2");

    put(&world, &writer, "a", "5");
    waiting = write_of(&world, &change);
    submit(&world, world.leader, &session, &waiting.produce.op);
    CHECK_INT(ask_delete_or_restore(world.cluster, NODES, WIRE_TOPIC_DELETE, ASK_TOPIC, 3), PYR_OK);
    CHECK_INT(finish(&world, &waiting.produce.op), STATUS_NOT_LEADER);
    cluster_sim_destroy(world.cluster);
}

/* TBL-4: the records are below the pinned version, but their marker is not. */
TEST(table_transactions, pins_and_read_sets_notice_a_commit)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    struct writer writer = writer_of(&world, "writer");
    put(&world, nullptr, "a", "1");
    put(&world, nullptr, "b", "1");
    put(&world, nullptr, "c", "1");
    put(&world, &writer, "b", "2");
    put(&world, &writer, "c", nullptr);
    const struct wire_table_seen_range range = {.end = ask_text("c"),
                                                .key_count = 2,
                                                .version_end = 5};
    const struct wire_table_change change = {.key = ask_text("x"), .value = ask_text("1")};
    CHECK_INT(apply(&world, change, &range), PYR_OK);
    CHECK_INT(get_pinned(&world, "b", 5), PYR_OK);
    CHECK_INT(get_pinned(&world, "c", 5), PYR_OK);
    end(&world, &writer, true);
    CHECK_INT(get_pinned(&world, "a", 5), PYR_OK);
    CHECK_INT(get_pinned(&world, "never written", 5), PYR_OK);
    CHECK_INT(get_pinned(&world, "b", 5), PYR_ERR_CONDITION);
    CHECK_INT(get_pinned(&world, "c", 5), PYR_ERR_CONDITION);
    const struct wire_table_scan pinned = {.query = {.is_pinned = true, .version_min = 5}};
    CHECK_INT(scan(&world, 0, pinned).row_count, 1);
    CHECK_INT(apply(&world, change, &range), PYR_ERR_CONDITION);
    cluster_sim_destroy(world.cluster);
}

TEST(table_transactions, open_transaction_survives_a_snapshot)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 3 * MIB});
    struct writer early = writer_of(&world, "early");
    struct writer late = writer_of(&world, "late");
    put(&world, &early, "a", "1");
    put(&world, &late, "b", "2");
    put(&world, &early, "c", "3");
    for (int round = 0; round < 20; round++) {
        CHECK_INT(put_many(&world, &early, round * BIG_COUNT, BIG_COUNT, BIG_BYTES), STATUS_OK);
        end(&world, &early, true);
    }
    restart_all(&world);
    expect(&world, "", "a=1@0 c=3@2");
    CHECK_INT(get_pinned(&world, "a", 1), PYR_ERR_CONDITION);
    CHECK_INT(stat_of(&world).snapshot_version, 1);
    end(&world, &late, true);
    expect(&world, "", "a=1@0 b=2@1 c=3@2");

    /* An evicted value is found at the offset of its record, not at that of its marker. */
    CHECK(stat_of(&world).values_on_disk > 0);
    for (char prefix[] = "z000"; prefix[3] <= '9'; prefix[3]++) {
        struct wire_table_entries page =
            scan(&world, world.leader, (struct wire_table_scan){.prefix = ask_text(prefix)});
        CHECK_INT(page.row_count, 100);
        CHECK(memcmp(page.rows[99].value.data, page.rows[99].key.data, 6) == 0);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(table_transactions, pending_writes_have_a_memory_limit)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 8 * MIB});
    struct writer writer = writer_of(&world, "writer");
    int count = 0;
    while (put_many(&world, &writer, count, BIG_COUNT, BIG_BYTES) == STATUS_OK) {
        count += BIG_COUNT;
        CHECK(count < 2 * MIB / BIG_BYTES);
    }
    CHECK(count > MIB / BIG_BYTES && strstr(world.text, "open transactions may use 2097152 bytes"));
    put(&world, nullptr, "a", "1");
    end(&world, &writer, false);
    CHECK_INT(stat_of(&world).keys, 1);

    /* The memory is free again. This commit takes several iterations of the event loop. */
    CHECK_INT(put_many(&world, &writer, 0, 4000, 1), STATUS_OK);
    ask_coordinator(&world, &writer, OP_TXN_END, true);
    uint32_t found = 0;
    for (int round = 0; found == 0; round++) {
        CHECK(round < 1000);
        found =
            scan(&world, world.leader, (struct wire_table_scan){.prefix = ask_text("z")}).row_count;
    }
    CHECK_INT(found, 4000);
    cluster_sim_destroy(world.cluster);
}
