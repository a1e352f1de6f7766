/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a single node does about damaged records, of which it has no other copy.
 *
 * Covers partition/replica/loss.c, partition/log/loss_scan.c, segment/lost_markers.c and
 * node/replica/damage.c.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/service/access_ops.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/internal.h"
#include "segment/state_file.h"
#include "sim/cluster/client.h"
#include "sim/cluster/txn_client.h"
#include "sim/io/damage.h"
#include "txn/host/coordinator.h"

/* A block overlaps at most BLOCK_RECORDS records, and a segment holds SEGMENT_RECORDS. */
enum { VALUE_BYTES = 900, RECORDS = 55, KEYS = 40, BLOCK_RECORDS = 6, SEGMENT_RECORDS = 20 };

enum { SEGMENT_BYTES = 20000 };

enum damage { DAMAGE_BIT, DAMAGE_ZEROS, DAMAGE_SECTOR, DAMAGE_CUT, DAMAGE_DELETED, DAMAGE_COUNT };

struct fixture {
    struct cluster_sim *cluster;
    struct log_id log;
    int64_t end;
    int64_t start_ms;  /* The wall clock before the first record. */
    char message[512]; /* The last one about damage in the node's log. */
    bool has_aborted;  /* The node has logged that it aborted transactions. */
    bool has_lost_wal;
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

    fixture->has_aborted |= strcmp(event, "transactions_lost") == 0;
    fixture->has_lost_wal |= strcmp(event, "wal_lost") == 0;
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

/* Start a node whose logs are inline from the @inline_from-th on, and create @topic. */
static void start_node(struct fixture *fixture,
                       const char *topic,
                       struct sim_settings settings,
                       uint32_t inline_from)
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
    fixture->cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = 1,
                                      .seed = case_seed(7),
                                      .inline_from = inline_from,
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != NULL,
                                      .on_log = on_log,
                                      .ctx = fixture});
    cluster_sim_start(fixture->cluster, 0);
    run_s(fixture, 3);
    CHECK_INT(ask_topic_change(fixture->cluster, 1, &create), PYR_OK);
    run_s(fixture, 2);
    CHECK(ask_partition(fixture->cluster, 0, topic, &fixture->log, &leader));
    fixture->start_ms = io_now_wall_ms(cluster_sim_broker(fixture->cluster, 0, 0)->io);
}

static void start(struct fixture *fixture, const char *topic, struct sim_settings settings)
{
    start_node(fixture, topic, settings, 0);
}

/* Stop the node, and leave its segments with the only copy of their records. */
static void stop(struct fixture *fixture)
{
    cluster_sim_stop(fixture->cluster, 0);
    while (cluster_sim_is_up(fixture->cluster, 0)) {
        run_s(fixture, 1);
    }
    sim_damage_delete_wal(cluster_sim_disk(fixture->cluster, 0));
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

TEST(loss, records_come_back_from_the_wal_before_and_after_a_checkpoint)
{
    for (int turn = 0; turn < DAMAGE_DELETED * 3; turn++) {
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        produce(&fixture, RECORDS);
        if (turn % 3 > 0) {
            shard_checkpoint_request(partition_of(&fixture)->shard);
        }
        run_s(&fixture, 10);
        CHECK_INT(partition_of(&fixture)->checkpoint.durable.end > 0, turn % 3 > 0);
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

/* -- The WAL -- */

/* Crash the node, delete its WAL files, and start it again. */
static void lose_wal(struct fixture *fixture)
{
    cluster_sim_crash(fixture->cluster, 0);
    sim_damage_delete_wal(cluster_sim_disk(fixture->cluster, 0));
    resume(fixture);
}

/* Add or delete an ACL, and return how many there were before. */
static uint32_t change_acl(struct fixture *fixture, bool is_deletion)
{
    struct wire_access acl = {.kind = ACCESS_ACL,
                              .is_deletion = is_deletion,
                              .user = ask_text("ann"),
                              .type = ACL_TOPIC,
                              .name = ask_text(ASK_TOPIC),
                              .pattern = ACL_LITERAL,
                              .operation = ACL_READ,
                              .permission = ACL_ALLOW,
                              .host = ask_text(ACCESS_ANY)};
    const struct wire_message alter = {.kind = WIRE_ACCESS_ALTER,
                                       .as.access_alter = {{{7, is_deletion}}, 5000, &acl, 1}};
    const struct wire_message list = {.kind = WIRE_ACCESS_LIST};

    uint32_t count = ask(fixture, list).as.access_response.row_count;
    CHECK_INT(ask(fixture, alter).as.outcome.error, PYR_OK);
    return count;
}

/* FLU-1 */
TEST(loss, a_removed_permission_does_not_return_with_the_loss_of_the_wal)
{
    for (int restarts = 0; restarts < 2; restarts++) {
        struct fixture fixture;
        start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        CHECK_INT(change_acl(&fixture, false), 0);
        stop(&fixture);
        resume(&fixture);
        CHECK_INT(change_acl(&fixture, true), 1);
        if (restarts > 0) { /* Recovery cuts the segments back to the checkpoint. */
            cluster_sim_run(fixture.cluster, NS_PER_MS);
            cluster_sim_crash(fixture.cluster, 0);
            cluster_sim_start(fixture.cluster, 0);
        }

        lose_wal(&fixture);

        const struct wire_message list = {.kind = WIRE_ACCESS_LIST};
        const struct wire_access_response found = ask(&fixture, list).as.access_response;
        CHECK_INT(found.error, PYR_OK);
        CHECK_INT(found.row_count, 0);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, an_inline_log_does_not_vanish_with_the_wal)
{
    struct fixture fixture;
    start_node(&fixture, ASK_TOPIC, (struct sim_settings){0}, 1);
    produce(&fixture, 1);
    run_s(&fixture, 1);
    CHECK(partition_of(&fixture)->is_inline);

    lose_wal(&fixture);

    CHECK_INT(survey(&fixture).skipped_count, 0);
    CHECK(accept_loss(&fixture) > 0);
    cluster_sim_destroy(fixture.cluster);
}

TEST(loss, a_lookup_by_time_does_not_pass_records_that_the_wal_has_lost)
{
    struct fixture fixture;
    struct segment_view view;
    int64_t offset = -1;
    start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    produce(&fixture, 1);
    lose_wal(&fixture);
    struct segment_log *segments = partition_of(&fixture)->segments;

    CHECK_INT(segment_log_view_time(segments, fixture.start_ms, &view, NULL), PYR_OK);
    CHECK_INT(segment_view_find_time(&view, fixture.start_ms, &offset, NULL), PYR_ERR_CORRUPT);

    segment_log_view_release(segments, &view);
    cluster_sim_destroy(fixture.cluster);
}

/* -- Transactions -- */

enum { WRITERS = 3, TXN_STEPS = 450, TXN_RECORDS_MAX = 2 * TXN_STEPS };

struct writer {
    struct sim_txn_request request;
    uint32_t first; /* The number of the first record of its open transaction, or 0. */
    bool has_failed;
};

struct written {
    int64_t offset;
    uint32_t first; /* As in struct writer. */
    bool is_committed;
};

/* Producers whose transactions overlap in one log. */
struct workload {
    struct fixture fixture;
    struct txn_client client;
    struct prng prng;
    struct writer writers[WRITERS];
    struct written records[TXN_RECORDS_MAX]; /* By number, from 1 on. */
    uint32_t count;
    uint32_t damaged_count; /* `count` when the loss was accepted. */
};

/* Send @request, with a few retries. Return whether it has succeeded. */
static bool ask_kafka(struct workload *load, const struct sim_txn_request *request, int attempts)
{
    struct txn_client *client = &load->client;

    for (int attempt = 0; attempt < attempts; attempt++) {
        cluster_sim_run(load->fixture.cluster, attempt > 0 ? 100 * NS_PER_MS : 0);
        txn_client_send(client, request);
        while (client->is_busy) {
            cluster_sim_run(load->fixture.cluster, NS_PER_MS);
            txn_client_poll(client);
        }
        if (client->response.error == KAFKA_NONE) {
            return true;
        }
    }
    return false;
}

/* Send a request of @writer that starts a new producer epoch. */
static bool renew_writer(struct workload *load, struct writer *writer, int16_t api)
{
    writer->request.api = api;
    if (!ask_kafka(load, &writer->request, 30)) {
        return false;
    }
    writer->request.producer = load->client.response.producer;
    writer->request.epoch = load->client.response.epoch;
    writer->request.sequence = 0;
    return true;
}

static void init_writer(struct workload *load, uint32_t index)
{
    static const char *const ids[WRITERS] = {"a", "b", "c"};
    struct writer *writer = &load->writers[index];

    *writer = (struct writer){.request = {.id = ids[index],
                                          .producer = -1,
                                          .epoch = -1,
                                          .is_v2 = true,
                                          .timeout_ms = 600000,
                                          .record_count = 1}};
    CHECK(renew_writer(load, writer, KAFKA_API_InitProducerId));
}

static void write_record(struct workload *load, struct writer *writer)
{
    uint32_t number = ++load->count;
    CHECK(number < TXN_RECORDS_MAX);

    writer->first = writer->first > 0 ? writer->first : number;
    writer->request.api = KAFKA_API_Produce;
    writer->request.records[0] = (struct sim_txn_record){.number = number};
    writer->has_failed = !ask_kafka(load, &writer->request, 10);
    writer->request.sequence++;
    load->records[number].first = writer->first;
}

static void end_transaction(struct workload *load, struct writer *writer, bool is_commit)
{
    writer->request.is_commit = is_commit;
    CHECK(renew_writer(load, writer, KAFKA_API_EndTxn));
    for (uint32_t number = writer->first; number <= load->count; number++) {
        if (load->records[number].first == writer->first) {
            load->records[number].is_committed = is_commit;
        }
    }
    writer->first = 0;
}

/* Take @steps, in which @abort_percent of the transactions abort. The last writer is slow, so that
 * its transactions span segments. */
static void run_writers(struct workload *load, int steps, uint64_t abort_percent)
{
    for (int step = 0; step < steps; step++) {
        uint64_t index = prng_below(&load->prng, 40) == 0 ? WRITERS - 1 : (uint64_t)step % 2;
        struct writer *writer = &load->writers[index];
        if (writer->has_failed) {
            continue;
        }
        if (writer->first > 0 && prng_below(&load->prng, 3) == 0) {
            end_transaction(load, writer, prng_below(&load->prng, 100) >= abort_percent);
        } else {
            write_record(load, writer);
        }
    }
}

static void note_read_records(struct workload *load, const struct sim_txn_response *read)
{
    for (uint32_t index = 0; index < read->record_count; index++) {
        if (read->records[index].number == 0) {
            continue; /* It is not from a transaction. */
        }
        struct written *record = &load->records[read->records[index].number];
        CHECK(record->is_committed); /* LOS-2 */
        record->offset = read->records[index].offset;
    }
}

/* Read committed records from @offset on, and set their offsets in the workload. Return the offset
 * at which a fetch has failed, or -1. */
static int64_t read_committed(struct workload *load, int64_t offset, int32_t bytes_max)
{
    const struct sim_txn_response *read = &load->client.response;
    struct sim_txn_request fetch = {.api = KAFKA_API_Fetch, .offset = -1, .bytes_max = bytes_max};

    for (; offset > fetch.offset; offset = read->offset) {
        fetch.offset = offset;
        if (!ask_kafka(load, &fetch, 1)) {
            return offset;
        }
        note_read_records(load, read);
    }
    return -1;
}

/* Read the whole log, and return how many committed records it lacks. Those that were written after
 * the loss was accepted must all be there. */
static uint32_t count_missing(struct workload *load)
{
    uint32_t count = 0;

    for (uint32_t number = 1; number <= load->count; number++) {
        load->records[number].offset = -1;
    }
    CHECK_INT(read_committed(load, 0, 2 * BLOCK_BYTES), -1);
    CHECK_INT(load->client.response.stable, load->client.response.high_watermark);
    for (uint32_t number = 1; number <= load->count; number++) {
        bool is_missing = load->records[number].is_committed && load->records[number].offset < 0;
        CHECK(!is_missing || number <= load->damaged_count);
        count += is_missing;
    }
    return count;
}

static void workload_start(struct workload *load, uint64_t seed)
{
    *load = (struct workload){.prng = prng_of(seed, 0)};
    start(&load->fixture, txn_client_topic(SIM_TXN_LEFT), (struct sim_settings){0});
    CHECK_INT(ask_create(load->fixture.cluster, 1, TXN_TOPIC, 2), PYR_OK);
    run_s(&load->fixture, 2);
    load->client =
        (struct txn_client){.cluster = load->fixture.cluster, .nodes = 1, .prng = prng_of(1, 0)};
    for (uint32_t index = 0; index < WRITERS; index++) {
        init_writer(load, index);
    }
}

/* Let the producers go on, accept all losses, and check what a consumer gets throughout. */
static void workload_finish(struct workload *load, uint64_t abort_percent)
{
    struct fixture *fixture = &load->fixture;
    int64_t lost_count = 0;

    run_writers(load, 12, abort_percent);
    for (int64_t failed = read_committed(load, 0, 1); failed >= 0 && failed < TXN_STEPS;) {
        failed = read_committed(load, failed + 1, 1);
    }
    for (uint32_t index = 0; index < WRITERS; index++) {
        if (load->writers[index].first > 0 && !load->writers[index].has_failed) {
            end_transaction(load, &load->writers[index], true);
        }
    }
    for (int turn = 0; turn < 3; turn++) { /* A read finds the next damaged segment. */
        (void)read_committed(load, 0, MIB);
        lost_count += accept_loss(fixture);
    }
    load->damaged_count = load->count;
    for (uint32_t index = 0; index < WRITERS; index++) {
        init_writer(load, index);
        for (int turn = 0; turn < 2; turn++) {
            write_record(load, &load->writers[index]);
            end_transaction(load, &load->writers[index], turn == 1);
        }
    }
    run_s(fixture, 1);
    uint32_t missing_count = count_missing(load);
    CHECK(missing_count <= lost_count || fixture->has_aborted);
    cluster_sim_crash(fixture->cluster, 0);
    resume(fixture);
    CHECK_INT(count_missing(load), missing_count);
    txn_client_deinit(&load->client);
    cluster_sim_destroy(fixture->cluster);
}

static void damage_anywhere(struct workload *load, const char *path)
{
    struct sim_disk *disk = cluster_sim_disk(load->fixture.cluster, 0);
    uint32_t number = 0;

    CHECK_INT(disk_find(disk, path, &number), 0);
    int64_t bytes = disk_bytes(disk, number);
    int64_t position = (int64_t)prng_below(&load->prng, (uint64_t)MAX(bytes - BLOCK_BYTES, 1));
    enum damage damage = (enum damage)prng_below(&load->prng, DAMAGE_DELETED);
    if (bytes >= BLOCK_BYTES) {
        inflict(&load->fixture, path, damage, position);
    }
}

/* Delete both copies of the snapshot of the log whose segment is at @path. */
static void lose_snapshot(struct fixture *fixture, const char *path)
{
    char dir[PATH_BYTES_MAX];
    struct sim *sim =
        sim_create(&(struct sim_options){.disk = cluster_sim_disk(fixture->cluster, 0)});

    (void)snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(path, '/') - path), path);
    CHECK_INT(state_file_remove(sim_io(sim), dir, SNAPSHOT_FILE_NAME, NULL), PYR_OK);
    sim_destroy(sim);
}

/* LOS-2, LOS-3 */
TEST(loss, a_gap_among_transactions_can_be_accepted_and_reveals_no_aborted_record)
{
    static struct workload load;
    uint32_t aborted_count = 0;

    for (uint64_t turn = 0; turn < (uint64_t)case_scale(60); turn++) {
        char paths[2][PATH_BYTES_MAX];
        uint64_t abort_percent = turn % 3 == 2 ? 0 : 40;
        bool is_running = turn % 4 == 3;
        bool has_snapshot = turn % 4 >= 2;
        workload_start(&load, case_seed(turn));
        run_writers(&load, TXN_STEPS, abort_percent);
        run_s(&load.fixture, 2);
        for (size_t index = 0; index < COUNT_OF(paths); index++) {
            int64_t offset = (int64_t)prng_below(&load.prng, TXN_STEPS - 50);
            find_segment(&load.fixture, offset, paths[index]);
        }
        stop(&load.fixture);
        if (is_running) {
            resume(&load.fixture);
        } else if (!has_snapshot) {
            lose_snapshot(&load.fixture, paths[0]);
        }

        for (size_t index = 0; index <= turn % 2; index++) {
            damage_anywhere(&load, paths[index]);
        }
        if (!is_running) {
            resume(&load.fixture);
        }

        workload_finish(&load, abort_percent);
        /* The index and the producer state show that every lost marker was a commit. */
        CHECK(abort_percent > 0 || !has_snapshot || !load.fixture.has_aborted);
        aborted_count += load.fixture.has_aborted;
    }
    CHECK_REACHED(aborted_count > 0);
}

/* Return a position within the first batch of @kind in the first segment, whose file is @path. */
static int64_t find_batch(struct workload *load, enum batch_kind kind, char path[PATH_BYTES_MAX])
{
    struct sim_disk *disk = cluster_sim_disk(load->fixture.cluster, 0);
    uint8_t block[BLOCK_BYTES];
    uint32_t number = 0;

    run_s(&load->fixture, 2);
    find_segment(&load->fixture, 0, path);
    CHECK_INT(disk_find(disk, path, &number), 0);
    size_t count = disk_read(disk, number, 0, (struct bytes_mut){block, sizeof block});
    for (struct batch_iter iter = {.rest = {block, count}}; batch_iter_next(&iter);) {
        if (batch_kind(&iter.header) == kind) {
            return iter.data.data - block + BATCH_HEADER_BYTES;
        }
    }
    fail_msg("'%s' has no such batch", path);
    return -1;
}

/* Abort a transaction of one record. Return a position within its marker, in the file @path. */
static int64_t write_abort(struct workload *load, char path[PATH_BYTES_MAX])
{
    write_record(load, &load->writers[0]);
    end_transaction(load, &load->writers[0], false);
    load->fixture.end += 2;
    return find_batch(load, BATCH_MARKER, path);
}

/* Take the node down after a checkpoint, flip a bit at @position of @path, and start it again. */
static void damage_after_checkpoint(struct fixture *fixture,
                                    const char *path,
                                    int64_t position,
                                    bool is_crash)
{
    produce(fixture, BLOCK_RECORDS); /* The checkpoint has a copy of the last block. */
    if (is_crash) {
        shard_checkpoint_request(partition_of(fixture)->shard);
        produce(fixture, 1);
        run_s(fixture, 2);
        cluster_sim_crash(fixture->cluster, 0);
    } else {
        stop(fixture);
    }
    inflict(fixture, path, DAMAGE_BIT, position);
    resume(fixture);
}

TEST(loss, an_abort_covers_a_first_batch_that_was_unreadable_at_startup)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];

    for (int is_crash = 0; is_crash < 2; is_crash++) {
        workload_start(&load, 1);
        write_record(&load, &load.writers[0]);
        load.fixture.end++;
        int64_t position = find_batch(&load, BATCH_DATA, path);
        damage_after_checkpoint(&load.fixture, path, position, is_crash);

        end_transaction(&load, &load.writers[0], false);
        run_s(&load.fixture, 1);
        inflict(&load.fixture, path, DAMAGE_BIT, position); /* The sector is readable again. */

        CHECK_INT(count_missing(&load), 0);
        workload_finish(&load, 0);
    }
}

TEST(loss, a_transaction_stays_committed_if_the_last_marker_is_lost)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];

    for (int is_crash = 0; is_crash < 2; is_crash++) {
        workload_start(&load, 1);
        write_record(&load, &load.writers[0]);
        end_transaction(&load, &load.writers[0], true);
        load.fixture.end += 2;
        int64_t position = find_batch(&load, BATCH_MARKER, path);

        damage_after_checkpoint(&load.fixture, path, position, is_crash);

        workload_finish(&load, 0);
        CHECK(!load.fixture.has_aborted);
        CHECK(load.records[1].offset >= 0);
    }
}

/* LOS-3: without a snapshot, nothing says that the transaction has ended. */
TEST(loss, a_transaction_whose_last_marker_is_lost_does_not_merge_with_the_next)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];

    for (int is_transient = 0; is_transient < 2; is_transient++) {
        struct writer *writer = &load.writers[0];
        workload_start(&load, 1);
        int64_t position = write_abort(&load, path);
        produce(&load.fixture, BLOCK_RECORDS); /* The checkpoint has a copy of the last block. */
        stop(&load.fixture);
        lose_snapshot(&load.fixture, path);
        inflict(&load.fixture, path, DAMAGE_BIT, position);
        resume(&load.fixture);

        write_record(&load, writer);
        CHECK(writer->has_failed);
        run_s(&load.fixture, 20);
        CHECK(strstr(load.fixture.message, "also aborts any transaction"));
        if (is_transient) {
            inflict(&load.fixture, path, DAMAGE_BIT, position);
            run_s(&load.fixture, 20);
        }

        workload_finish(&load, 0);
        CHECK_INT(load.fixture.has_aborted, !is_transient);
    }
}

TEST(loss, records_before_a_transaction_without_an_outcome_can_be_read)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];

    workload_start(&load, 1);
    produce(&load.fixture, 1);
    int64_t position = write_abort(&load, path);
    produce(&load.fixture, BLOCK_RECORDS);
    write_record(&load, &load.writers[0]); /* Its marker shows that the first one has ended. */
    end_transaction(&load, &load.writers[0], true);

    damage_while_stopped(&load.fixture, 0, DAMAGE_BIT, position);

    struct wire_message fetch = {.kind = WIRE_FETCH,
                                 .as.fetch = {.log = load.fixture.log, .bytes_max = 1 << 20}};
    const struct wire_message first = ask(&load.fixture, fetch);
    CHECK_INT(first.as.fetch_response.error, PYR_OK);
    CHECK(has_record(first.payload, 0));
    CHECK_INT(batch_header_of(first.payload).bytes, first.payload.count);
    fetch.as.fetch.offset = 1;
    CHECK_INT(ask(&load.fixture, fetch).as.fetch_response.error, PYR_ERR_CORRUPT);
    workload_finish(&load, 0);
}

TEST(loss, a_gap_from_the_wal_among_transactions_can_be_accepted)
{
    static struct workload load;

    for (uint64_t turn = 0; turn < (uint64_t)case_scale(20) + 1; turn++) {
        workload_start(&load, case_seed(turn));
        run_writers(&load, 40, 40);
        stop(&load.fixture);
        resume(&load.fixture);
        run_writers(&load, 40, 40);
        cluster_sim_run(load.fixture.cluster, turn % 2 * 2 * NS_PER_S);

        lose_wal(&load.fixture);

        CHECK(load.fixture.has_lost_wal);
        if (turn % 3 == 0) {
            stop(&load.fixture);
            resume(&load.fixture);
        }
        int64_t producer = load.writers[0].request.producer;
        for (uint32_t index = 0; index < WRITERS; index++) {
            load.writers[index].has_failed = true; /* They restart after the loss is accepted. */
        }
        workload_finish(&load, 40);
        CHECK(load.writers[0].request.producer > producer);
    }
}
