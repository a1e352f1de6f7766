/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a single node does about damaged records, of which it has no other copy.
 *
 * Covers partition/replica/loss.c, partition/log/loss_scan.c and node/replica/damage.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/internal.h"
#include "sim/cluster/client.h"
#include "sim/cluster/txn_client.h"
#include "txn/host/coordinator.h"

/* A block overlaps at most BLOCK_RECORDS records, and a segment holds SEGMENT_RECORDS. */
enum { VALUE_BYTES = 900, RECORDS = 55, KEYS = 40, BLOCK_RECORDS = 6, SEGMENT_RECORDS = 20 };

enum { SEGMENT_BYTES = 20000 };

enum damage { DAMAGE_BIT, DAMAGE_ZEROS, DAMAGE_SECTOR, DAMAGE_CUT, DAMAGE_DELETED, DAMAGE_COUNT };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int64_t end;
    char message[512]; /* The last one about damage in the node's log. */
};

/* What a consumer gets when it fetches each offset. */
struct survey {
    int64_t failed_count;
    int64_t first_failed;
    int64_t skipped_count;
};

static void on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    struct fixture *fixture = ctx;
    (void)number;

    if (strcmp(event, "log_damaged") == 0 || strcmp(event, "records_lost") == 0) {
        (void)snprintf(fixture->message, sizeof fixture->message, "%s", text);
    }
}

static void run_s(struct fixture *fixture, uint64_t seconds)
{
    cluster_sim_run(fixture->cluster, seconds * NS_PER_S);
}

static struct wire_message ask(struct fixture *fixture, struct wire_message request)
{
    struct wire_message response;

    CHECK(cluster_sim_request(fixture->cluster, 0, &request, 9 * NS_PER_S, &response));
    return response;
}

static void start(struct fixture *fixture, const char *topic, struct sim_settings settings)
{
    int32_t leader = -1;
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(topic),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    settings.segment_bytes = SEGMENT_BYTES;
    sim_put_settings(&create, settings);
    *fixture = (struct fixture){0};
    fixture->cluster = cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                                        .seed = case_seed(7),
                                                                        .on_log = on_log,
                                                                        .ctx = fixture});
    cluster_sim_start(fixture->cluster, 0);
    run_s(fixture, 3);
    CHECK_INT(ask_topic_change(fixture->cluster, 1, &create), PYR_OK);
    run_s(fixture, 2);
    CHECK(ask_partition(fixture->cluster, 0, topic, &fixture->log, &leader));
}

static void stop(struct fixture *fixture)
{
    cluster_sim_stop(fixture->cluster, 0);
    while (cluster_sim_is_up(fixture->cluster, 0)) {
        run_s(fixture, 1);
    }
}

static void resume(struct fixture *fixture)
{
    cluster_sim_start(fixture->cluster, 0);
    run_s(fixture, 3);
}

/* -- Records -- */

static struct bytes value_at(int64_t offset)
{
    static uint8_t value[VALUE_BYTES];

    memset(value, 'a' + (int)(offset % 26), sizeof value);
    memcpy(value, &offset, sizeof offset);
    return (struct bytes){value, sizeof value};
}

/* Produce @count records, each in its own batch. They must get the next offsets. */
static void produce(struct fixture *fixture, int count)
{
    uint8_t memory[VALUE_BYTES + 256];

    for (int index = 0; index < count; index++, fixture->end++) {
        const uint8_t key = (uint8_t)(fixture->end % KEYS);
        const struct record record = {.key = {&key, 1}, .value = value_at(fixture->end)};
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        const struct wire_message request = {.kind = WIRE_PRODUCE,
                                             .payload = {batch.data, batch.count},
                                             .as.produce = {.log = fixture->log,
                                                            .acks = 2,
                                                            .timeout_ms = 5000,
                                                            .token = -1,
                                                            .expected_end = fixture->end}};
        CHECK_INT(ask(fixture, request).as.produce_response.error, PYR_OK);
    }
}

/* Return whether the first batch of @data has the record at @offset. */
static bool has_record(struct bytes data, int64_t offset)
{
    struct batch_header header;
    struct record_iter walk;
    struct record_view record;

    CHECK_INT(batch_read_verified(data, &header, NULL), PYR_OK);
    record_iter_init(&walk, &header, batch_records(data, &header));
    if (!record_iter_next(&walk, &record)) {
        return false;
    }
    CHECK(record.offset >= offset && bytes_equal(record.value, value_at(record.offset)));
    return record.offset == offset;
}

static struct survey survey(struct fixture *fixture)
{
    struct survey found = {.first_failed = -1};

    for (int64_t offset = 0; offset < fixture->end; offset++) {
        const struct wire_message response =
            ask(fixture, (struct wire_message){
                             .kind = WIRE_FETCH,
                             .as.fetch = {.log = fixture->log, .offset = offset, .bytes_max = 1}});
        if (response.as.fetch_response.error == PYR_OK) {
            found.skipped_count += !has_record(response.payload, offset);
        } else if (found.failed_count++ == 0) {
            found.first_failed = offset;
        }
    }
    return found;
}

/* -- Damage -- */

static struct partition *partition_of(struct fixture *fixture)
{
    return hosted_find(cluster_sim_broker(fixture->cluster, 0, 0), &fixture->log)
        ->replica->partition;
}

/* Get the path of the segment that holds the raw @offset. */
static void find_segment(struct fixture *fixture, int64_t offset, char ret_path[PATH_BYTES_MAX])
{
    const struct partition *partition = partition_of(fixture);
    char dir[PATH_BYTES_MAX];

    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(ret_path, dir, segment_log_segment_of(partition->segments, offset));
}

static void inflict(struct fixture *fixture, const char *path, enum damage damage, int64_t position)
{
    static const uint8_t zeros[BLOCK_BYTES];
    struct sim_disk *disk = cluster_sim_disk(fixture->cluster, 0);

    if (damage == DAMAGE_BIT) {
        CHECK(sim_disk_flip(disk, path, position, 3));
    } else if (damage == DAMAGE_ZEROS) {
        CHECK(sim_disk_poke(disk, path, position, (struct bytes){zeros, sizeof zeros}));
    } else if (damage == DAMAGE_SECTOR) {
        CHECK(sim_disk_break_sector(disk, path, position));
    } else if (damage == DAMAGE_CUT) {
        CHECK(sim_disk_truncate(disk, path, position));
    } else {
        struct sim *sim = sim_create(&(struct sim_options){.disk = disk});
        CHECK_INT(io_remove(sim_io(sim), path), 0);
        sim_destroy(sim);
    }
}

/* Stop the node, damage the segment that holds the raw @offset, and start the node again. */
static void damage_while_stopped(struct fixture *fixture,
                                 int64_t offset,
                                 enum damage damage,
                                 int64_t position)
{
    char path[PATH_BYTES_MAX];

    run_s(fixture, 10); /* The records reach their segments. */
    find_segment(fixture, offset, path);
    stop(fixture);
    inflict(fixture, path, damage, position);
    resume(fixture);
}

/* Do what `pyralog topic accept-loss` does, and return the number of lost records. */
static int64_t accept_loss(struct fixture *fixture)
{
    const struct wire_message request = {.kind = WIRE_ACCEPT_LOSS,
                                         .as.accept_loss.log = fixture->log};
    int64_t record_count = 0;
    int64_t end = -1;

    for (int turn = 0; turn < 100; turn++) {
        const struct wire_accept_loss_response loss = ask(fixture, request).as.accept_loss_response;
        CHECK_INT(loss.error, PYR_OK);
        if (!loss.is_damaged) {
            return record_count;
        }
        if (loss.record_count > 0 && loss.end != end) {
            end = loss.end;
            record_count += loss.record_count;
        }
        cluster_sim_run(fixture->cluster, 200 * NS_PER_MS);
    }
    fail_msg("the damage remains: %s", fixture->message);
    return -1;
}

/* Check that the node serves all but @lost_max records, reports those, and can give them up. */
static void check_loss(struct fixture *fixture, int64_t lost_max)
{
    char first[32];

    produce(fixture, 2);
    const struct survey damaged = survey(fixture);
    run_s(fixture, 20);
    CHECK(damaged.failed_count <= lost_max);
    CHECK_INT(damaged.skipped_count, 0);
    CHECK_INT(survey(fixture).failed_count, damaged.failed_count);
    (void)snprintf(first, sizeof first, " %d", (int)damaged.first_failed);
    CHECK(damaged.failed_count == 0 || strstr(fixture->message, first));

    CHECK_INT(accept_loss(fixture), damaged.failed_count);
    for (int turn = 0; turn < 2; turn++) {
        produce(fixture, 2);
        const struct survey dropped = survey(fixture);
        CHECK_INT(dropped.failed_count, 0);
        CHECK_INT(dropped.skipped_count, damaged.failed_count);
        cluster_sim_crash(fixture->cluster, 0);
        resume(fixture);
    }
}

static int64_t lost_max_of(enum damage damage)
{
    if (damage == DAMAGE_BIT) {
        return 1;
    }
    return damage < DAMAGE_CUT ? BLOCK_RECORDS : SEGMENT_RECORDS;
}

/* -- Tests -- */

/* The first block holds the replica's configuration. */
SLOW_TEST(loss, damage_in_a_stopped_node_costs_only_its_own_records)
{
    static const int64_t positions[] = {0, 100, BLOCK_BYTES, 3 * (int64_t)BLOCK_BYTES};

    for (int turn = 0; turn < DAMAGE_COUNT * 3 * (int)COUNT_OF(positions); turn++) {
        enum damage damage = (enum damage)(turn % DAMAGE_COUNT);
        int64_t offset = (int64_t)(turn / DAMAGE_COUNT % 3) * (RECORDS / 2);
        struct fixture fixture;
        start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        produce(&fixture, RECORDS);

        damage_while_stopped(&fixture, offset, damage, positions[turn / DAMAGE_COUNT / 3]);

        check_loss(&fixture, lost_max_of(damage));
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, damage_in_a_running_node_costs_only_its_own_records)
{
    for (int turn = 0; turn < DAMAGE_DELETED * 3; turn++) {
        enum damage damage = (enum damage)(turn % DAMAGE_DELETED);
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        produce(&fixture, RECORDS);
        stop(&fixture); /* This empties the write cache, as time would. */
        resume(&fixture);
        find_segment(&fixture, (int64_t)(turn / DAMAGE_DELETED) * (RECORDS / 2), path);

        inflict(&fixture, path, damage, 2 * (int64_t)BLOCK_BYTES);

        CHECK(survey(&fixture).failed_count > 0);
        check_loss(&fixture, lost_max_of(damage));
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, damage_that_goes_away_costs_nothing)
{
    struct fixture fixture;
    char path[PATH_BYTES_MAX];
    start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    produce(&fixture, RECORDS);
    damage_while_stopped(&fixture, 0, DAMAGE_BIT, BLOCK_BYTES);
    CHECK_INT(survey(&fixture).failed_count, 1);
    run_s(&fixture, 20);

    find_segment(&fixture, 0, path);
    inflict(&fixture, path, DAMAGE_BIT, BLOCK_BYTES);
    run_s(&fixture, 20);

    CHECK_INT(accept_loss(&fixture), 0);
    CHECK_INT(survey(&fixture).failed_count, 0);
    CHECK_INT(survey(&fixture).skipped_count, 0);
    cluster_sim_destroy(fixture.cluster);
}

TEST(loss, records_since_the_checkpoint_come_back_from_the_wal)
{
    for (int turn = 0; turn < DAMAGE_DELETED * 3; turn++) {
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        produce(&fixture, RECORDS);
        run_s(&fixture, 10);
        CHECK_INT(partition_of(&fixture)->checkpoint.durable.end, 0);
        partition_drop_cache(partition_of(&fixture));
        find_segment(&fixture, (int64_t)(turn / DAMAGE_DELETED) * (RECORDS / 2), path);

        inflict(&fixture, path, (enum damage)(turn % DAMAGE_DELETED), 2 * (int64_t)BLOCK_BYTES);
        (void)survey(&fixture);
        run_s(&fixture, 5);

        CHECK_INT(partition_of(&fixture)->replica->counts.repairs, 1);
        CHECK_TEXT(fixture.message, "");
        check_loss(&fixture, 0);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* What a backup has: the batches of the whole log, as a consumer gets them. */
struct copies {
    uint8_t data[RECORDS * (VALUE_BYTES + 256)];
    size_t positions[RECORDS + 1];
};

static void copy_batches(struct fixture *fixture, struct copies *copies)
{
    for (int64_t offset = 0; offset < RECORDS; offset++) {
        const struct wire_message request = {
            .kind = WIRE_FETCH,
            .as.fetch = {.log = fixture->log, .offset = offset, .bytes_max = 1}};
        const struct bytes batch = ask(fixture, request).payload;
        memcpy(copies->data + copies->positions[offset], batch.data, batch.count);
        copies->positions[offset + 1] = copies->positions[offset] + batch.count;
    }
}

/* Send the copies of the records from @first to @end, and give the node time to use them. */
static enum pyr_err fill_loss(struct fixture *fixture,
                              const struct copies *copies,
                              struct wire_damaged_range range,
                              int64_t lost_max)
{
    const struct bytes batches = {copies->data + copies->positions[range.first],
                                  copies->positions[range.end] - copies->positions[range.first]};
    const struct wire_message request = {
        .kind = WIRE_FILL_LOSS,
        .as.fill_loss = {.log = fixture->log, .batches = batches, .lost_max = lost_max}};
    enum pyr_err err = ask(fixture, request).as.fill_loss_response.error;

    run_s(fixture, 20);
    return err;
}

/* Damage a block of a log that has been copied, and return the offsets that the node asks for. */
static struct wire_damaged_range start_with_copies(struct fixture *fixture, struct copies *copies)
{
    start(fixture, ASK_TOPIC, (struct sim_settings){0});
    for (int count = 0; count < RECORDS; count++) {
        produce(fixture, 1);
        run_s(fixture, 3); /* Puts clock records between the batches. */
    }
    copy_batches(fixture, copies);
    damage_while_stopped(fixture, 0, DAMAGE_ZEROS, BLOCK_BYTES);
    const struct survey damaged = survey(fixture);
    run_s(fixture, 2);

    const struct wire_message query = {.kind = WIRE_FILL_LOSS, .as.fill_loss.log = fixture->log};
    const struct wire_fill_loss_response damage = ask(fixture, query).as.fill_loss_response;
    CHECK_INT(damage.range_count, 1);
    CHECK_INT(damage.ranges[0].first, damaged.first_failed);
    CHECK_INT(damage.ranges[0].end, damaged.first_failed + damaged.failed_count);
    return damage.ranges[0];
}

TEST(loss, copies_from_a_backup_fill_a_gap)
{
    static struct copies copies;
    struct fixture fixture;
    const struct wire_damaged_range range = start_with_copies(&fixture, &copies);

    copies.data[copies.positions[range.first] + 100] ^= 1;
    CHECK_INT(fill_loss(&fixture, &copies, range, 0), PYR_ERR_INVALID);
    copies.data[copies.positions[range.first] + 100] ^= 1;
    CHECK_INT(fill_loss(&fixture, &copies, (struct wire_damaged_range){0, RECORDS}, 0), PYR_OK);

    check_loss(&fixture, 0);
    cluster_sim_destroy(fixture.cluster);
}

/* LOS-1 */
TEST(loss, a_backup_with_a_part_of_the_gap_drops_the_rest_only_if_allowed)
{
    static struct copies copies;
    struct fixture fixture;
    const struct wire_damaged_range range = start_with_copies(&fixture, &copies);
    const struct wire_damaged_range middle = {range.first + 1, range.end - 1};

    CHECK_INT(fill_loss(&fixture, &copies, middle, 1), PYR_OK);
    CHECK_INT(survey(&fixture).failed_count, range.end - range.first);
    CHECK_INT(fill_loss(&fixture, &copies, middle, 2), PYR_OK);

    const struct survey found = survey(&fixture);
    CHECK_INT(found.failed_count, 0);
    CHECK_INT(found.skipped_count, 2);
    CHECK(strstr(fixture.message, "dropped 2 records"));
    cluster_sim_destroy(fixture.cluster);
}

TEST(loss, a_setting_accepts_losses_unattended)
{
    struct fixture fixture;
    const struct wire_config_change change = {.name = ask_text("storage.accept_loss"),
                                              .value = ask_text("true")};
    struct wire_message alter = {.kind = WIRE_CONFIG_ALTER,
                                 .as.config_alter = {.request = {{2}},
                                                     .timeout_ms = 5000,
                                                     .configs = &change,
                                                     .config_count = 1}};
    start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    produce(&fixture, RECORDS);
    CHECK_INT(ask_topic_change(fixture.cluster, 1, &alter), PYR_OK);

    damage_while_stopped(&fixture, 0, DAMAGE_BIT, BLOCK_BYTES);
    (void)survey(&fixture);
    run_s(&fixture, 20);

    const struct survey found = survey(&fixture);
    CHECK_INT(found.failed_count, 0);
    CHECK_INT(found.skipped_count, 1);
    CHECK(strstr(fixture.message, "dropped the record at offset 4"));
    cluster_sim_destroy(fixture.cluster);
}

/* Return the offset of the record that holds the value of @key, or -1 if the read fails. */
static int64_t version_of(struct fixture *fixture, uint8_t key)
{
    const struct wire_table_key row = {.key = {&key, 1}};
    const struct wire_message request = {
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.query = {.log = fixture->log, .timeout_ms = 2000},
                          .keys = &row,
                          .key_count = 1}};
    const struct wire_table_entries found = ask(fixture, request).as.table_entries;

    if (found.error != PYR_OK) {
        CHECK_INT(found.error, PYR_ERR_CORRUPT);
        return -1;
    }
    CHECK(bytes_equal(found.rows[0].value, value_at(found.rows[0].version)));
    return found.rows[0].version;
}

TEST(loss, a_table_has_an_older_value_only_after_the_loss_is_accepted)
{
    struct fixture fixture;
    start(&fixture, ASK_TOPIC,
          (struct sim_settings){.table = SIM_TABLE_ON, .cleanup_policy = PYR_CLEANUP_COMPACT});
    produce(&fixture, RECORDS);
    damage_while_stopped(&fixture, RECORDS, DAMAGE_BIT, BLOCK_BYTES);
    int64_t lost = survey(&fixture).first_failed;
    uint8_t key = (uint8_t)(lost % KEYS);
    CHECK(lost >= KEYS);
    run_s(&fixture, 20);
    CHECK_INT(version_of(&fixture, key), -1);

    CHECK_INT(accept_loss(&fixture), 1);
    run_s(&fixture, 5);

    CHECK(version_of(&fixture, key) < lost);
    CHECK_INT(version_of(&fixture, key + 1), lost + 1);
    cluster_sim_destroy(fixture.cluster);
}

/* Send @request, which must succeed after a few retries. */
static void ask_kafka(struct fixture *fixture,
                      struct txn_client *client,
                      struct sim_txn_request request)
{
    for (int attempt = 0; attempt == 0 || client->response.error != 0; attempt++) {
        CHECK(attempt < 10);
        txn_client_send(client, &request);
        do {
            cluster_sim_run(fixture->cluster, 200 * NS_PER_MS);
            txn_client_poll(client);
        } while (client->is_busy);
    }
}

/* LOS-2 */
TEST(loss, the_marker_of_an_aborted_transaction_is_never_dropped)
{
    struct fixture fixture;
    start(&fixture, txn_client_topic(SIM_TXN_LEFT), (struct sim_settings){0});
    CHECK_INT(ask_create(fixture.cluster, 1, TXN_TOPIC, 2), PYR_OK);
    run_s(&fixture, 2);
    struct txn_client client = {.cluster = fixture.cluster, .nodes = 1};
    client.prng = prng_of(1, 0);
    struct sim_txn_request request = {.api = KAFKA_API_InitProducerId,
                                      .id = "id",
                                      .producer = -1,
                                      .epoch = -1,
                                      .is_v2 = true,
                                      .timeout_ms = 600000,
                                      .record_count = 1};
    ask_kafka(&fixture, &client, request);
    request.producer = client.response.producer;
    request.epoch = client.response.epoch;
    request.api = KAFKA_API_Produce;
    ask_kafka(&fixture, &client, request);
    fixture.end = 1;
    produce(&fixture, 10);
    request.api = KAFKA_API_EndTxn;
    ask_kafka(&fixture, &client, request);
    run_s(&fixture, 2);
    fixture.end++;
    produce(&fixture, RECORDS);

    damage_while_stopped(&fixture, 0, DAMAGE_ZEROS, 2 * (int64_t)BLOCK_BYTES);
    (void)ask(&fixture, (struct wire_message){.kind = WIRE_FETCH,
                                              .as.fetch = {.log = fixture.log, .offset = 11}});
    run_s(&fixture, 20);

    const struct wire_message accept = {.kind = WIRE_ACCEPT_LOSS,
                                        .as.accept_loss.log = fixture.log};
    CHECK_INT(ask(&fixture, accept).as.accept_loss_response.error, PYR_ERR_UNSUPPORTED);
    CHECK(strstr(fixture.message, "marker of an aborted transaction"));
    txn_client_deinit(&client);
    cluster_sim_destroy(fixture.cluster);
}
