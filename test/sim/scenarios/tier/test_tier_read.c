/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests fetches and offset lookups in the object store. test_isolation.c tests transactions there.
 *
 * Covers tier/host/read.c, tier/host/cache.c, tier/host/cache_pool.c, tier/host/cache_load.c and
 * node/data/remote_log.c.
 */

#include "base/endian.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/cluster/kafka_client.h"
#include "sim/cluster/tier_fixture.h"
#include "tier/host/cache.h"

enum { RECORDS = 240, EPOCHS = 8 };

static struct tiered *start(struct cluster_sim_options options, uint32_t partitions)
{
    struct tiered *fixture = tiered_start(options);
    CHECK_INT(tiered_create(fixture, partitions, TIERED_SETTINGS), PYR_OK);
    CHECK_INT(tiered_produce(fixture, RECORDS), PYR_OK);
    tiered_run(fixture, 40000);
    CHECK(tiered_status(fixture).local_start > RECORDS - 30);
    return fixture;
}

static void restart(struct tiered *fixture, int32_t number)
{
    cluster_sim_crash(fixture->cluster, number);
    cluster_sim_start(fixture->cluster, number);
    tiered_run(fixture, 5000);
}

static void on_done(struct op *op)
{
    (*(int *)op->ctx)++;
}

/* Start @op on the node of @hosted, and increment *@done when it has completed. */
static void submit(struct session *session,
                   const struct hosted_partition *hosted,
                   struct op *op,
                   void *done)
{
    session_init(session, hosted->broker, "test");
    op->done = on_done;
    op->ctx = done;
    op->log = hosted->id;
    op->shard_key = hosted->key;
    service_submit(session, op);
}

/* Run @op on the leader, and release it. */
static enum status perform(struct tiered *fixture, struct op *op)
{
    static struct session session;
    static int done;
    int32_t leader = tiered_leader(fixture);
    done = 0;
    cluster_sim_wake(fixture->cluster, leader);
    submit(&session, tiered_replica(fixture, leader), op, &done);
    cluster_sim_wake(fixture->cluster, leader);
    for (int ms = 0; done == 0; ms++) {
        CHECK(ms < 10000);
        cluster_sim_run(fixture->cluster, NS_PER_MS);
    }
    service_release(op);
    return op->status;
}

struct answer {
    int64_t status, offset, epoch, timestamp_ms;
};

/* Look up an offset by @value, which is a time or an epoch. */
static struct answer find(struct tiered *fixture, enum offset_query query, int64_t value)
{
    struct find_offset_op op = {.op.kind = OP_FIND_OFFSET,
                                .query = query,
                                .timestamp_ms = value,
                                .epoch = (int32_t)value};
    enum status status = perform(fixture, &op.op);
    return (struct answer){status, status == STATUS_OK ? op.offset.value : -9, op.epoch,
                           op.timestamp_ms};
}

static struct answer fetch_after(struct tiered *fixture, int64_t offset, int32_t epoch)
{
    struct fetch_op op = {.op.kind = OP_FETCH,
                          .offset = {offset},
                          .last_epoch = epoch,
                          .bytes_max = 1};
    enum status status = perform(fixture, &op.op);
    return (struct answer){status,
                           op.has_diverged ? op.divergence.offset.value : op.offset_next.value,
                           op.has_diverged ? op.divergence.epoch : -1, 0};
}

static size_t ask_everything(struct tiered *fixture, struct answer *answers)
{
    size_t count = 0;
    for (int32_t time = 0; time < 400; time += 3) {
        answers[count++] = find(fixture, OFFSET_AT_TIME, time);
    }
    answers[count++] = find(fixture, OFFSET_MAX_TIMESTAMP, 0);
    for (int32_t epoch = 0; epoch < EPOCHS; epoch++) {
        answers[count++] = find(fixture, OFFSET_EPOCH_END, epoch);
        for (int64_t offset = 59; offset < 200; offset += offset % 60 == 1 ? 58 : 1) {
            answers[count++] = fetch_after(fixture, offset, epoch);
        }
    }
    return count;
}

TEST(tier_read, answers_as_the_local_log_did)
{
    static struct answer local[256];
    static struct answer remote[256];
    struct tiered *fixture = tiered_start((struct cluster_sim_options){.nodes = 1});
    CHECK_INT(tiered_create(fixture, 1, "segment.bytes=4096"), PYR_OK);
    for (int index = 0; index < RECORDS; index++) {
        if (index > 0 && index % 60 == 0) {
            restart(fixture, 0);
        }
        fixture->end = index == 70 ? 350 : index + (index * 7 % 23); /* Unordered timestamps. */
        CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    }
    size_t count = ask_everything(fixture, local);
    CHECK_INT(tiered_alter(fixture, TIERED_SETTINGS), PYR_OK);
    tiered_run(fixture, 40000);
    CHECK(find(fixture, OFFSET_LOCAL_START, 0).offset > 200);
    CHECK_INT(find(fixture, OFFSET_LAST_UPLOADED, 0).offset, RECORDS - 1);
    (void)ask_everything(fixture, remote);
    for (size_t index = 0; index < count; index++) {
        CHECK_INT(remote[index].status, local[index].status);
        CHECK_INT(remote[index].offset, local[index].offset);
        CHECK_INT(remote[index].epoch, local[index].epoch);
        CHECK_INT(remote[index].timestamp_ms, local[index].timestamp_ms);
    }

    /* The index still has the timestamp of the trimmed record, in its block or in its object. */
    for (int64_t offset = 71; offset < 76; offset++) {
        CHECK_INT(tiered_trim(fixture, offset), PYR_OK);
        CHECK_INT(find(fixture, OFFSET_AT_TIME, 0).offset, offset);
        CHECK_INT(find(fixture, OFFSET_AT_TIME, 300).offset, RECORDS);
        CHECK_INT(find(fixture, OFFSET_MAX_TIMESTAMP, 0).offset, RECORDS - 1);
        CHECK_INT(fetch_after(fixture, offset - 1, 0).status, STATUS_OFFSET_OUT_OF_RANGE);
    }
    tiered_stop(fixture);
}

static void check_error(struct tiered *fixture, int32_t number, enum pyr_err err, const char *text)
{
    const struct wire_fetch_response response = tiered_fetch(fixture, number, 0).as.fetch_response;
    CHECK_INT(response.error, err);
    CHECK(memmem(response.message.data, response.message.count, text, strlen(text)) != nullptr);
    tiered_run(fixture, 1100); /* The cache stops retrying. */
}

TEST(tier_read, names_a_damaged_or_missing_object)
{
    struct tiered *fixture = start((struct cluster_sim_options){0}, 1);
    const struct sim_object object = *sim_store_nth(fixture->store, "/d/", 0);
    int32_t leader = tiered_leader(fixture);
    const size_t positions[] = {object.data.count - 20, 100}; /* Its index, and its first block. */

    fixture->is_damaged = true;
    for (size_t index = 0; index < COUNT_OF(positions); index++) {
        object.data.data[positions[index]] ^= 1;
        check_error(fixture, leader, PYR_ERR_CORRUPT, object.key); /* TIR-7 */
        CHECK_INT(find(fixture, OFFSET_AT_TIME, 0).status, STATUS_REMOTE_LOST);
        tiered_run(fixture, 1100); /* Or else a retry would cache the repaired block. */
        object.data.data[positions[index]] ^= 1;
    }
    sim_store_remove(fixture->store, object.key);
    check_error(fixture, leader, PYR_ERR_CORRUPT, object.key);
    check_error(fixture, (leader + 1) % 3, PYR_ERR_NOT_LEADER, object.key);
    tiered_check_records(fixture, leader, 30);
    tiered_stop(fixture);
}

TEST(tier_read, takes_the_damaged_records_of_a_single_node_from_the_store)
{
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct tiered *fixture = tiered_start((struct cluster_sim_options){.nodes = 1});
    CHECK_INT(tiered_create(fixture, 1, "remote.storage.enable=true"), PYR_OK);
    CHECK_INT(tiered_produce(fixture, RECORDS), PYR_OK);
    tiered_run(fixture, 10000);
    const struct partition *partition = tiered_replica(fixture, 0)->replica->partition;
    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(path, dir, 0);
    cluster_sim_stop(fixture->cluster, 0);
    while (cluster_sim_is_up(fixture->cluster, 0)) {
        tiered_run(fixture, 100);
    }

    CHECK(sim_disk_flip(cluster_sim_disk(fixture->cluster, 0), path, 20000, 3));
    cluster_sim_start(fixture->cluster, 0);
    tiered_run(fixture, 5000);
    for (int64_t offset = 0; offset < RECORDS; offset++) {
        (void)tiered_fetch(fixture, 0, offset);
    }
    tiered_run(fixture, 10000);

    tiered_check_records(fixture, 0, 0);
    CHECK(tiered_status(fixture).local_start < RECORDS / 2);
    CHECK_INT(tiered_replica(fixture, 0)->replica->damage, -1);
    CHECK_INT(tiered_replica(fixture, 0)->replica->counts.losses, 0);
    tiered_stop(fixture);
}

TEST(tier_read, downloads_a_garbled_object_again)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 1);

    for (int64_t offset = 0; offset < RECORDS / 2; offset += RECORDS / 8) {
        fixture->store->garbled_count = 1;
        CHECK_INT(tiered_fetch(fixture, 0, offset).as.fetch_response.error, PYR_OK);
        CHECK(offset > 0 || fixture->store->garbled_count == 0);
    }
    tiered_stop(fixture);
}

TEST(tier_read, reports_a_hanging_store_until_it_responds)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 1);
    const struct broker_shard *broker = tiered_replica(fixture, 0)->broker;
    uint64_t start_ns = broker->now_ns;

    fixture->store->fault.effect = SIM_STORE_HANGS;
    while (broker->now_ns < start_ns + (2 * SIM_STORE_TIMEOUT_NS)) {
        (void)tiered_fetch(fixture, 0, 0);
        CHECK(broker->now_ns < start_ns + (5 * NS_PER_S) ||
              health_problem_count(broker, false) > 0);
    }
    sim_store_heal(fixture->store);
    tiered_run(fixture, 2000);
    for (int64_t offset = 0; offset < RECORDS; offset += 20) { /* Cache misses are no problem. */
        (void)tiered_fetch(fixture, 0, RECORDS - 1 - offset);
        tiered_run(fixture, 1000);
    }
    CHECK_INT(health_problem_count(broker, false), 0);
    tiered_stop(fixture);
}

TEST(tier_read, outlasts_an_outage)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 1);

    fixture->store->fault.effect = SIM_STORE_FAILS;
    restart(fixture, 0);
    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    check_error(fixture, 0, PYR_ERR_BUSY, "/m/");
    CHECK_INT(find(fixture, OFFSET_AT_TIME, 5).status, STATUS_REMOTE_UNAVAILABLE);
    CHECK_INT(find(fixture, OFFSET_AT_TIME, RECORDS + 1).offset, RECORDS);
    CHECK_INT(find(fixture, OFFSET_START, 0).offset, 0);
    tiered_check_records(fixture, 0, tiered_status(fixture).local_start);

    fixture->store->fault.percent = 10;
    tiered_check_records(fixture, 0, 0);
    tiered_stop(fixture);
}

TEST(tier_read, finds_a_local_record_by_time_during_an_outage)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){0});
    int64_t times[RECORDS / 2];
    CHECK_INT(tiered_create(fixture, 1, "remote.storage.enable=true segment.bytes=4096"), PYR_OK);
    int64_t start_ms = io_now_wall_ms(cluster_sim_broker(fixture->cluster, 0, 0)->io);
    for (size_t index = 0; index < COUNT_OF(times); index++) {
        tiered_run(fixture, 50);
        fixture->end = times[index] = start_ms + 50 * (int64_t)index;
        CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    }
    tiered_run(fixture, 5000);
    fixture->store->fault.effect = SIM_STORE_FAILS;
    CHECK_INT(tiered_alter(fixture, "local.retention.bytes=12000"), PYR_OK);
    tiered_run(fixture, 15000);
    restart(fixture, tiered_leader(fixture));

    const struct tier_status status = tiered_status(fixture);
    CHECK(status.local_start > 0 && status.local_start + 20 < status.uploaded_end);
    for (int64_t offset = status.local_start + 1; offset < fixture->end; offset++) {
        CHECK_INT(find(fixture, OFFSET_AT_TIME, times[offset]).offset, offset);
    }
    CHECK_INT(find(fixture, OFFSET_MAX_TIMESTAMP, 0).offset, fixture->end - 1);
    CHECK_INT(find(fixture, OFFSET_AT_TIME, times[status.local_start - 1] + 1).status,
              STATUS_REMOTE_UNAVAILABLE);
    tiered_stop(fixture);
}

TEST(tier_read, waits_while_the_mark_is_unknown)
{
    struct tiered *fixture = start((struct cluster_sim_options){0}, 1);
    int32_t follower = (tiered_leader(fixture) + 1) % 3;
    struct replica *replica = tiered_replica(fixture, follower)->replica;

    partition_state_clear(&replica->state);
    replica->state_retry_ns = UINT64_MAX;
    check_error(fixture, follower, PYR_ERR_BUSY, "does not know yet"); /* TIR-7 */
    restart(fixture, follower);
    tiered_check_records(fixture, follower, 0);
    tiered_stop(fixture);
}

TEST(tier_read, reads_ahead_and_requests_each_block_once)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 1);
    uint64_t since_ns = cluster_sim_now_ns(fixture->cluster);
    uint64_t before = fixture->store->base.requests[OBJECT_GET];

    tiered_check_records(fixture, 0, 0);
    uint64_t gets = fixture->store->base.requests[OBJECT_GET] - before;
    CHECK(gets <= (RECORDS / 2) + sim_store_count(fixture->store, "/d/"));
    CHECK(cluster_sim_now_ns(fixture->cluster) - since_ns < gets * 2 * SIM_STORE_DELAY_NS / 3);
    tiered_stop(fixture);
}

TEST(tier_read, serves_a_hundred_readers_from_four_blocks)
{
    enum { READERS = 100, BLOCKS = 4, VALUE_BYTES = 16000 };
    static struct fetch_op ops[READERS];
    static struct session sessions[READERS];
    static int done;
    struct tiered *fixture = tiered_start((struct cluster_sim_options){
        .nodes = 1,
        .tier = {.object_bytes = 120000, .shard_memory_bytes = 200000}});
    CHECK_INT(tiered_create(fixture, 1, TIERED_SETTINGS), PYR_OK);
    fixture->value_bytes = VALUE_BYTES;
    CHECK_INT(tiered_produce(fixture, READERS + 5), PYR_OK);
    tiered_run(fixture, 40000);
    const struct hosted_partition *hosted = tiered_replica(fixture, 0);

    cluster_sim_wake(fixture->cluster, 0);
    for (int index = 0; index < READERS; index++) {
        ops[index] = (struct fetch_op){.op.kind = OP_FETCH, .offset = {index}};
        submit(&sessions[index], hosted, &ops[index].op, &done);
    }
    cluster_sim_wake(fixture->cluster, 0);
    for (int ms = 0; done < READERS; ms++) {
        CHECK(ms < 1000);
        CHECK(tier_cache_bytes(hosted->broker) < (BLOCKS * VALUE_BYTES) + 64000);
        cluster_sim_run(fixture->cluster, NS_PER_MS);
    }
    for (int index = 0; index < READERS; index++) {
        CHECK(ops[index].is_remote && ops[index].offset_next.value == index + 1);
        service_release(&ops[index].op);
    }
    tiered_stop(fixture);
}

/* -- More partitions than blocks in the cache -- */

/* A block has eight records, and the cache has space for eight blocks. */
enum { WIDE_PARTITIONS = 20, WIDE_RECORDS = 24, WIDE_VALUE_BYTES = 4000 };

/* A Kafka consumer that gets one record per partition and fetch. */
struct consumer {
    int32_t first, count; /* Its partitions. */
    int64_t end;          /* It stops reading a partition at this offset. */
    int64_t skip;         /* How far it seeks forward after each record. */
    int pause_ms;         /* After each response with records. */
    int sleep_ms;
    uint32_t failure_percent; /* Of the store's requests, while this consumer runs. */

    struct kafka_client client;
    int64_t offsets[WIDE_PARTITIONS];
    uint64_t bytes;
    int64_t lead_max; /* How far a partition has been ahead of the last one. */
    bool is_fetching;
};

static struct tiered *start_wide(void)
{
    struct tiered *fixture = tiered_start((struct cluster_sim_options){
        .nodes = 1,
        .shards = {1},
        .tier = {.object_bytes = 256 * KIB, .shard_memory_bytes = 760000}});
    CHECK_INT(tiered_create(fixture, WIDE_PARTITIONS, "segment.bytes=4096"), PYR_OK);
    fixture->value_bytes = WIDE_VALUE_BYTES;
    for (uint32_t number = WIDE_PARTITIONS; number > 0; number--) {
        put_be32(fixture->log.value + LOG_ID_TOPIC_BYTES, number);
        CHECK_INT(tiered_produce(fixture, WIDE_RECORDS), PYR_OK);
    }
    CHECK_INT(tiered_alter(fixture, "remote.storage.enable=true local.retention.bytes=7000"),
              PYR_OK);
    cluster_sim_run(fixture->cluster, 40 * NS_PER_S);
    int64_t local_count = WIDE_RECORDS - tiered_status(fixture).local_start;
    CHECK(local_count > 0 && local_count < 4); /* Consumers leave the last block before its end. */
    return fixture;
}

static void on_consumed(void *ctx, const struct kafka_header *, union kafka_response *response)
{
    struct consumer *consumer = ctx;
    const struct kafka_fetch_response_topic *topic = response->fetch.responses;
    consumer->is_fetching = false;
    for (uint32_t index = 0; index < topic->partitions_count; index++) {
        const struct kafka_fetch_response_partition *row = &topic->partitions[index];
        CHECK(row->error_code == KAFKA_NONE ||
              (row->error_code == KAFKA_KAFKA_STORAGE_ERROR && consumer->failure_percent > 0));
        if (row->records.pieces[0].count > 0) {
            consumer->bytes += row->records.pieces[0].count;
            consumer->offsets[row->partition_index] += 1 + consumer->skip;
            consumer->sleep_ms = consumer->pause_ms;
        }
    }
}

/* Let a millisecond pass for @consumer. Return false if it has read everything. */
static bool consumer_step(struct consumer *consumer)
{
    struct kafka_fetch_request_partition rows[WIDE_PARTITIONS];
    struct kafka_fetch_request_topic topic = {.topic = ask_text(TIERED_TOPIC), .partitions = rows};
    int32_t last = consumer->first + consumer->count - 1;

    if (consumer->is_fetching || consumer->sleep_ms-- > 0) {
        return true;
    }
    for (int32_t number = consumer->first; number <= last; number++) {
        int64_t offset = consumer->offsets[number];
        rows[topic.partitions_count] =
            (struct kafka_fetch_request_partition){.partition = number,
                                                   .current_leader_epoch = -1,
                                                   .fetch_offset = offset,
                                                   .partition_max_bytes = WIDE_VALUE_BYTES * 3 / 2};
        topic.partitions_count += offset < consumer->end;
        consumer->lead_max = MAX(consumer->lead_max, offset - consumer->offsets[last]);
    }
    const union kafka_request request = {.fetch = {.max_wait_ms = 500,
                                                   .min_bytes = 1,
                                                   .max_bytes = MIB,
                                                   .topics = &topic,
                                                   .topics_count = 1}};
    consumer->is_fetching = topic.partitions_count > 0;
    if (consumer->is_fetching) {
        kafka_client_send(&consumer->client, KAFKA_API_Fetch, 12, &request);
    }
    return consumer->is_fetching;
}

struct consumed {
    int ms;           /* How long the first consumer took. */
    uint64_t percent; /* The downloaded bytes, relative to those that were delivered. */
};

/* Run @count @consumers to their ends. */
static struct consumed consume(struct consumer *consumers, size_t count)
{
    struct tiered *fixture = start_wide();
    uint64_t before = fixture->store->base.bytes[OBJECT_GET];
    uint64_t delivered = 1;
    struct consumed result = {.ms = -consumers->sleep_ms};

    for (struct consumer *each = consumers; each < consumers + count; each++) {
        each->client = (struct kafka_client){.on_response = on_consumed, .ctx = each};
        CHECK(kafka_client_connect(&each->client, fixture->cluster, 0, 0));
        if (each->failure_percent > 0) {
            fixture->store->fault = (struct sim_store_fault){.effect = SIM_STORE_FAILS,
                                                             .percent = each->failure_percent};
        }
    }
    for (int ms = 0, running = 1; running > 0; ms++) {
        CHECK(ms < 600000);
        running = consumer_step(consumers);
        result.ms += running;
        for (size_t index = 1; index < count; index++) {
            running += consumer_step(&consumers[index]);
        }
        cluster_sim_run(fixture->cluster, NS_PER_MS);
    }
    for (size_t index = 0; index < count; index++) {
        delivered += consumers[index].bytes;
        kafka_client_disconnect(&consumers[index].client);
    }
    result.percent = (fixture->store->base.bytes[OBJECT_GET] - before) * 100 / delivered;
    print_message("%d ms, %d percent\n", result.ms, (int)result.percent);
    tiered_stop(fixture);
    for (size_t index = 0; index < count; index++) {
        kafka_client_deinit(&consumers[index].client);
    }
    return result;
}

SLOW_TEST(tier_read, downloads_once_for_a_consumer_of_many_partitions)
{
    static struct consumer consumers[] = {
        {.count = WIDE_PARTITIONS, .end = WIDE_RECORDS},
        {.count = WIDE_PARTITIONS, .end = WIDE_RECORDS, .pause_ms = 2500},
        {.count = 7, .end = WIDE_RECORDS, .pause_ms = 5},
        {.count = 4, .end = WIDE_RECORDS, .pause_ms = 5}};

    for (size_t index = 0; index < COUNT_OF(consumers); index++) {
        const struct consumed result = consume(&consumers[index], 1);
        CHECK(result.percent < 115);
        CHECK(result.ms < 400 || consumers[index].pause_ms > 400);
        CHECK(consumers[index].lead_max < WIDE_RECORDS);
    }
}

TEST(tier_read, downloads_once_for_each_of_many_consumers)
{
    static struct consumer same[5];
    static struct consumer group[WIDE_PARTITIONS];

    for (int index = 0; index < (int)COUNT_OF(same); index++) {
        same[index] = (struct consumer){.count = WIDE_PARTITIONS,
                                        .end = WIDE_RECORDS,
                                        .pause_ms = index * 7,
                                        .sleep_ms = index * 50};
    }
    CHECK(consume(same, COUNT_OF(same)).percent < 115);
    for (int index = 0; index < WIDE_PARTITIONS; index++) {
        group[index] =
            (struct consumer){.first = index, .count = 1, .end = WIDE_RECORDS, .pause_ms = 10};
    }
    CHECK(consume(group, COUNT_OF(group)).percent < 115);
}

TEST(tier_read, retries_failed_downloads_in_a_full_cache)
{
    static struct consumer group[WIDE_PARTITIONS];

    for (int index = 0; index < WIDE_PARTITIONS; index++) {
        group[index] = (struct consumer){.first = index,
                                         .count = 1,
                                         .end = WIDE_RECORDS,
                                         .pause_ms = 10,
                                         .failure_percent = 40};
    }
    CHECK(consume(group, COUNT_OF(group)).percent < 150);
}

TEST(tier_read, does_not_wait_for_slow_consumers)
{
    static struct consumer consumers[10] = {
        {.first = WIDE_PARTITIONS - 1, .count = 1, .end = WIDE_RECORDS, .sleep_ms = 500},
        {.count = WIDE_PARTITIONS, .end = WIDE_RECORDS, .pause_ms = 200}};

    struct consumed result = consume(consumers, 2);
    CHECK(result.ms < 150 && result.percent < 115);

    /* Slow consumers have reserved the whole cache. */
    consumers[0] = (struct consumer){.count = 1, .end = 8, .sleep_ms = 500};
    for (int index = 1; index < (int)COUNT_OF(consumers); index++) {
        consumers[index] =
            (struct consumer){.first = index, .count = 1, .end = 8, .pause_ms = 1000};
    }
    result = consume(consumers, COUNT_OF(consumers));
    CHECK(result.ms < 500 && result.percent < 450);
}

TEST(tier_read, does_not_wait_for_blocks_that_the_consumer_has_left)
{
    static struct consumer pausing = {.count = WIDE_PARTITIONS, .end = 1};
    static struct consumer seeking = {.count = 6, .end = WIDE_RECORDS, .skip = 7};

    CHECK(consume(&pausing, 1).ms < 2000);
    CHECK(consume(&seeking, 1).ms < 200);
}

TEST(tier_read, does_not_wait_for_blocks_of_abandoned_fetches)
{
    struct tiered *fixture = start_wide();

    for (int pass = 0; pass < 2; pass++) { /* The first pass loads only indexes. */
        for (uint32_t number = WIDE_PARTITIONS; number > 0; number--) {
            struct fetch_op op = {.op.kind = OP_FETCH, .has_strict_timeout = true};
            put_be32(fixture->log.value + LOG_ID_TOPIC_BYTES, number);
            CHECK_INT(perform(fixture, &op.op), STATUS_OK);
            CHECK_INT(op.offset_next.value, 0);
        }
        cluster_sim_run(fixture->cluster, 3 * NS_PER_S);
    }
    uint64_t since_ns = cluster_sim_now_ns(fixture->cluster);
    CHECK_INT(fetch_after(fixture, 12, 0).offset, 13);
    CHECK(cluster_sim_now_ns(fixture->cluster) - since_ns < NS_PER_S);
    tiered_stop(fixture);
}

/* -- Accounts -- */

/* Start the fetch @op in the partition @number, for a new session from @address. */
static void submit_from(struct tiered *fixture,
                        const char *address,
                        struct session *session,
                        struct fetch_op *op,
                        uint32_t number,
                        void *done)
{
    put_be32(fixture->log.value + LOG_ID_TOPIC_BYTES, number + 1);
    const struct hosted_partition *hosted = tiered_replica(fixture, 0);

    cluster_sim_wake(fixture->cluster, 0);
    session_init(session, hosted->broker, address);
    op->op = (struct op){.kind = OP_FETCH,
                         .done = on_done,
                         .ctx = done,
                         .log = hosted->id,
                         .shard_key = hosted->key};
    service_submit(session, &op->op);
    cluster_sim_wake(fixture->cluster, 0);
}

static uint64_t pinned_bytes(struct io *io, const char *name)
{
    struct budget_account accounts[8];

    for (uint32_t index = budget_read_accounts(io, accounts, COUNT_OF(accounts)); index-- > 0;) {
        if (accounts[index].id == account_of_host(bytes_of_text(name))) {
            return accounts[index].uses[MEMORY_CACHE_PINS];
        }
    }
    return 0;
}

TEST(tier_read, serves_a_user_while_another_asks_for_every_block)
{
    enum { GREEDY = 3 * WIDE_PARTITIONS };
    static struct fetch_op ops[GREEDY + 1];
    static struct session sessions[GREEDY + 1];
    static int greedy_done;
    static int done;
    struct tiered *fixture = start_wide();
    struct io *io = tiered_replica(fixture, 0)->broker->io;

    for (uint32_t index = 0; index < GREEDY; index++) { /* No session finishes its block. */
        ops[index].offset.value = (int64_t)index / WIDE_PARTITIONS * 9;
        submit_from(fixture, "greedy:1", &sessions[index], &ops[index], index % WIDE_PARTITIONS,
                    &greedy_done);
    }
    bool was_charged = false;
    for (int ms = 0; ms < 200; ms++) {
        cluster_sim_run(fixture->cluster, NS_PER_MS);
        was_charged |= pinned_bytes(io, "greedy") > (uint64_t)8 * WIDE_VALUE_BYTES;
    }
    CHECK(was_charged && greedy_done < GREEDY / 2);

    ops[GREEDY].offset.value = 18; /* The last block that the other user has asked for. */
    submit_from(fixture, "modest:1", &sessions[GREEDY], &ops[GREEDY], WIDE_PARTITIONS - 1, &done);
    cluster_sim_run(fixture->cluster, 100 * NS_PER_MS);
    CHECK(done == 1 && ops[GREEDY].offset_next.value > 18);

    cluster_sim_run(fixture->cluster, 4 * NS_PER_S);
    CHECK_INT(greedy_done, GREEDY);
    for (size_t index = 0; index < COUNT_OF(ops); index++) {
        service_release(&ops[index].op);
    }
    tiered_stop(fixture);
}

TEST(tier_read, empties_its_cache_when_the_node_needs_the_memory)
{
    struct tiered *fixture =
        start((struct cluster_sim_options){.nodes = 1, .memory_bytes = {64 * MIB}}, 1);
    const struct broker_shard *broker = tiered_replica(fixture, 0)->broker;

    tiered_check_records(fixture, 0, 0);
    uint64_t before = tier_cache_bytes(broker);
    int64_t bytes = (int64_t)((58 * MIB) - budget_read(broker->io).bytes);
    budget_count_external(broker->io, MEMORY_EXTERNAL_PROCESSES, bytes);
    tiered_run(fixture, 2000);
    CHECK(tier_cache_bytes(broker) + ((uint64_t)RECORDS / 2 * 200) < before);
    budget_count_external(broker->io, MEMORY_EXTERNAL_PROCESSES, -bytes);
    tiered_check_records(fixture, 0, 0);
    tiered_stop(fixture);
}

/* -- Kafka's Fetch -- */

struct fetched {
    bool is_done;
    int ms;
    int16_t errors[2];
    size_t bytes[2];
};

static void on_response(void *ctx, const struct kafka_header *, union kafka_response *response)
{
    struct fetched *fetched = ctx;
    const struct kafka_fetch_response_topic *topic = response->fetch.responses;
    fetched->is_done = true;
    for (uint32_t index = 0; index < topic->partitions_count; index++) {
        fetched->errors[index] = topic->partitions[index].error_code;
        fetched->bytes[index] = topic->partitions[index].records.pieces[0].count;
    }
}

/* Fetch the first @count partitions from offset 0, with a maximum wait of 500 ms. */
static void kafka_fetch(struct tiered *fixture, struct kafka_client *client, uint32_t count)
{
    struct fetched *fetched = client->ctx;
    struct kafka_fetch_request_partition rows[] = {
        {.partition = 0, .current_leader_epoch = -1, .partition_max_bytes = MIB},
        {.partition = 1, .current_leader_epoch = -1, .partition_max_bytes = MIB}};
    struct kafka_fetch_request_topic topic = {.topic = ask_text(TIERED_TOPIC),
                                              .partitions = rows,
                                              .partitions_count = count};
    const union kafka_request request = {.fetch = {.max_wait_ms = 500,
                                                   .min_bytes = 1,
                                                   .max_bytes = MIB,
                                                   .topics = &topic,
                                                   .topics_count = 1}};

    kafka_client_send(client, KAFKA_API_Fetch, 12, &request);
    for (*fetched = (struct fetched){0}; !fetched->is_done; fetched->ms++) {
        CHECK(fetched->ms < 550);
        cluster_sim_run(fixture->cluster, NS_PER_MS);
    }
}

TEST(tier_read, does_not_delay_the_local_partition_of_a_kafka_fetch)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 2);
    struct fetched fetched = {0};
    struct kafka_client client = {.on_response = on_response, .ctx = &fetched};
    put_be32(fixture->log.value + LOG_ID_TOPIC_BYTES, 2); /* Partition 1. */
    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    CHECK(kafka_client_connect(&client, fixture->cluster, 0, 0));

    fixture->store->fault.effect = SIM_STORE_FAILS;
    kafka_fetch(fixture, &client, 1);
    CHECK(fetched.errors[0] == KAFKA_KAFKA_STORAGE_ERROR && fetched.ms >= 500);
    fixture->store->fault.effect = SIM_STORE_HOLDS;
    tiered_run(fixture, 1100);
    kafka_fetch(fixture, &client, 1);
    CHECK(fetched.errors[0] == KAFKA_NONE && fetched.bytes[0] == 0 && fetched.ms >= 500);
    kafka_fetch(fixture, &client, 2);
    CHECK_INT(fetched.errors[0], KAFKA_NONE);
    CHECK(fetched.bytes[1] > 0);
    CHECK(fetched.ms < 5);

    sim_store_heal(fixture->store);
    for (int count = 0; fetched.bytes[0] == 0; count++) { /* The local one does not starve it. */
        CHECK(count < 10);
        tiered_run(fixture, 100);
        kafka_fetch(fixture, &client, 2);
    }
    kafka_client_disconnect(&client);
    tiered_stop(fixture);
    kafka_client_deinit(&client);
}

TEST(tier_read, reports_damage_to_a_consumer_that_never_waits)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 2);
    const struct broker_shard *broker = tiered_replica(fixture, 0)->broker;
    struct fetched fetched = {0};
    struct kafka_client client = {.on_response = on_response, .ctx = &fetched};
    int errors = 0;
    fixture->is_damaged = true;
    sim_store_nth(fixture->store, "/d/", 0)->data.data[100] ^= 1;
    put_be32(fixture->log.value + LOG_ID_TOPIC_BYTES, 2);
    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    CHECK(kafka_client_connect(&client, fixture->cluster, 0, 0));

    for (int count = 0; count < 20; count++) {
        tiered_run(fixture, 2500);
        kafka_fetch(fixture, &client, 2);
        errors += fetched.errors[0] == KAFKA_KAFKA_STORAGE_ERROR;
    }
    CHECK(errors >= 5);
    CHECK(health_problem_count(broker, true) > 0);
    kafka_client_disconnect(&client);
    tiered_stop(fixture);
    kafka_client_deinit(&client);
}

TEST(tier_read, does_not_fail_a_read_with_a_stale_error)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 1);
    const struct broker_shard *broker = tiered_replica(fixture, 0)->broker;
    uint8_t *byte = &sim_store_nth(fixture->store, "/d/", 0)->data.data[100];
    struct fetch_op op = {.op.kind = OP_FETCH, .has_strict_timeout = true};

    fixture->store->fault.effect = SIM_STORE_FAILS;
    CHECK_INT(perform(fixture, &op.op), STATUS_OK);
    tiered_run(fixture, 2000);
    sim_store_heal(fixture->store);
    CHECK_INT(fetch_after(fixture, 4, 0).status, STATUS_OK); /* A later block of that object. */
    CHECK_INT(health_problem_count(broker, false), 0);

    *byte ^= 1;
    op = (struct fetch_op){.op.kind = OP_FETCH, .has_strict_timeout = true};
    CHECK_INT(perform(fixture, &op.op), STATUS_OK);
    cluster_sim_run(fixture->cluster, 310 * NS_PER_S);
    *byte ^= 1;
    CHECK_INT(fetch_after(fixture, 0, 0).status, STATUS_OK);
    tiered_stop(fixture);
}

TEST(tier_read, serves_from_a_follower_although_each_fetch_finds_a_new_manifest)
{
    static struct session session;
    static struct fetch_op op;
    static int done;
    struct tiered *fixture = start((struct cluster_sim_options){0}, 1);
    int32_t follower = (tiered_leader(fixture) + 1) % 3;

    for (int count = 1; op.offset_next.value < 20; count++) {
        CHECK(count < 25);
        op = (struct fetch_op){.op.kind = OP_FETCH,
                               .level = READ_LOCAL,
                               .offset = op.offset_next,
                               .bytes_max = MIB,
                               .has_strict_timeout = true};
        cluster_sim_wake(fixture->cluster, follower);
        submit(&session, tiered_replica(fixture, follower), &op.op, &done);
        cluster_sim_wake(fixture->cluster, follower);
        CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
        tiered_run(fixture, 3000);
        CHECK(done == count && op.op.status == STATUS_OK);
        service_release(&op.op);
    }
    tiered_stop(fixture);
}

/* -- Kafka's ShareFetch -- */

/* A member of a share group. It acknowledges nothing. */
struct worker {
    const char *name;
    uint32_t partitions;
    struct kafka_client client;
    int32_t epoch;
    int64_t records, errors; /* Totals. */
};

static void on_shared(void *ctx, const struct kafka_header *, union kafka_response *response)
{
    struct worker *worker = ctx;
    const struct kafka_share_fetch_response *fetch = &response->share_fetch;
    if (worker->epoch == 0) {
        return;
    }
    CHECK_INT(fetch->error_code, KAFKA_NONE);
    for (uint32_t index = 0; index < fetch->responses->partitions_count; index++) {
        const struct kafka_share_fetch_response_partition *row =
            &fetch->responses->partitions[index];
        worker->errors += row->error_code == KAFKA_KAFKA_STORAGE_ERROR;
        for (uint32_t at = 0; at < row->acquired_records_count; at++) {
            worker->records +=
                row->acquired_records[at].last_offset - row->acquired_records[at].first_offset + 1;
        }
    }
}

static void worker_join(struct tiered *fixture, struct worker *worker)
{
    const struct bytes group = ask_text("workers");
    struct bytes topic = ask_text(TIERED_TOPIC);
    struct wire_config_change change = {.name = ask_text("share.auto.offset.reset"),
                                        .value = ask_text("earliest")};
    const struct wire_message alter = {
        .kind = WIRE_GROUP_CONFIG_ALTER,
        .as.group_config_alter = {.group = group, .configs = &change, .config_count = 1}};
    union kafka_request request = {.find_coordinator.key = group};

    (void)tiered_ask(fixture, 0, alter);
    worker->client = (struct kafka_client){.on_response = on_shared, .ctx = worker};
    CHECK(kafka_client_connect(&worker->client, fixture->cluster, 0, 0));
    kafka_client_send(&worker->client, KAFKA_API_FindCoordinator, 3, &request);
    cluster_sim_run(fixture->cluster, 5 * NS_PER_S);
    request = (union kafka_request){.share_group_heartbeat = {.group_id = group,
                                                              .member_id = ask_text(worker->name),
                                                              .subscribed_topic_names = &topic,
                                                              .subscribed_topic_names_count = 1}};
    kafka_client_send(&worker->client, KAFKA_API_ShareGroupHeartbeat, 1, &request);
    cluster_sim_run(fixture->cluster, NS_PER_S);
}

/* Ask for two records, with a maximum wait of 500 ms. */
static void worker_send(const struct tiered *fixture, struct worker *worker)
{
    struct kafka_share_request_partition rows[WIDE_PARTITIONS] = {0};
    struct kafka_share_request_topic topic = {.partitions = rows,
                                              .partitions_count = worker->partitions};
    const union kafka_request request = {.share_fetch = {.group_id = ask_text("workers"),
                                                         .member_id = ask_text(worker->name),
                                                         .share_session_epoch = worker->epoch++,
                                                         .max_wait_ms = 500,
                                                         .max_bytes = MIB,
                                                         .max_records = 2,
                                                         .topics = &topic,
                                                         .topics_count = 1}};

    memcpy(&topic.topic_id, fixture->log.value, LOG_ID_TOPIC_BYTES);
    for (int32_t number = 0; number < WIDE_PARTITIONS; number++) {
        rows[number].partition_index = number;
    }
    kafka_client_send(&worker->client, KAFKA_API_ShareFetch, 1, &request);
}

/* Fetch once, and return how many milliseconds that took. */
static int worker_fetch(struct tiered *fixture, struct worker *worker)
{
    int ms = 0;
    for (worker_send(fixture, worker); worker->client.pending_count > 0; ms++) {
        CHECK(ms < 20000);
        cluster_sim_run(fixture->cluster, NS_PER_MS);
    }
    return ms;
}

static void worker_stop(struct tiered *fixture, struct worker *worker)
{
    kafka_client_disconnect(&worker->client);
    tiered_stop(fixture);
    kafka_client_deinit(&worker->client);
}

TEST(tier_read, does_not_delay_the_local_partition_of_a_share_fetch)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 2);
    struct worker worker = {.name = "a", .partitions = 2};
    struct worker other = {.name = "b", .partitions = 1};
    worker_join(fixture, &worker);
    worker_join(fixture, &other);
    put_be32(fixture->log.value + LOG_ID_TOPIC_BYTES, 2);
    fixture->store->fault.effect = SIM_STORE_FAILS;
    (void)worker_fetch(fixture, &worker);

    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    CHECK(worker_fetch(fixture, &worker) < 50 && worker.records == 1);

    worker_send(fixture, &other); /* It has the turn to read the remote partition. */
    tiered_run(fixture, 100);
    CHECK_INT(tiered_produce(fixture, 1), PYR_OK);
    CHECK(worker_fetch(fixture, &worker) < 50 && worker.records == 2);
    kafka_client_disconnect(&other.client);
    worker_stop(fixture, &worker);
    kafka_client_deinit(&other.client);
}

TEST(tier_read, reports_damage_to_a_share_fetch_after_its_wait)
{
    struct tiered *fixture = start((struct cluster_sim_options){.nodes = 1}, 2);
    struct worker worker = {.name = "a", .partitions = 2};
    worker_join(fixture, &worker);
    fixture->is_damaged = true;
    sim_store_nth(fixture->store, "/d/", 0)->data.data[100] ^= 1;

    for (int count = 0; count < 6; count++) {
        CHECK(worker_fetch(fixture, &worker) >= 490);
    }
    CHECK(worker.errors >= 3);
    worker_stop(fixture, &worker);
}

TEST(tier_read, serves_a_share_consumer_from_the_partitions_that_are_cached)
{
    enum { TOTAL = WIDE_PARTITIONS * WIDE_RECORDS };
    struct tiered *fixture = start_wide();
    struct worker worker = {.name = "a", .partitions = WIDE_PARTITIONS};
    worker_join(fixture, &worker);
    uint64_t before = fixture->store->base.bytes[OBJECT_GET];

    int ms = 0;
    while (worker.records < TOTAL) {
        ms += worker_fetch(fixture, &worker);
        CHECK(ms < 3000);
    }
    uint64_t percent =
        (fixture->store->base.bytes[OBJECT_GET] - before) * 100 / TOTAL / WIDE_VALUE_BYTES;
    CHECK(percent < 400);
    worker_stop(fixture, &worker);
}
