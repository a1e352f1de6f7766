/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/scenarios/node/loss_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/internal.h"
#include "sim/io/damage.h"

static void on_log(void *ctx, int32_t, const char *event, const char *text)
{
    struct fixture *fixture = ctx;

    fixture->has_aborted |= strcmp(event, "transactions_lost") == 0;
    fixture->has_fenced |= strcmp(event, "transaction_aborted") == 0;
    fixture->has_lost_wal |= strcmp(event, "wal_lost") == 0;
    fixture->has_rejected_files |= strstr(text, "may be from before a compaction") != nullptr;
    fixture->has_lost_state |= strcmp(event, "producer_state_lost") == 0;
    if (strcmp(event, "transactions_incomplete") == 0) {
        (void)snprintf(fixture->incomplete, sizeof fixture->incomplete, "%s", text);
    }
    if (strcmp(event, "log_damaged") == 0 || strcmp(event, "records_lost") == 0) {
        (void)snprintf(fixture->message, sizeof fixture->message, "%s", text);
    }
}

void fixture_run_s(struct fixture *fixture, uint64_t seconds)
{
    cluster_sim_run(fixture->cluster, seconds * NS_PER_S);
}

struct wire_message fixture_ask(struct fixture *fixture, struct wire_message request)
{
    struct wire_message response;

    CHECK(cluster_sim_request(fixture->cluster, 0, &request, 9 * NS_PER_S, &response));
    return response;
}

void fixture_start_node(struct fixture *fixture,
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
    if (settings.segment_bytes == 0) {
        settings.segment_bytes = SEGMENT_BYTES;
    }
    sim_put_settings(&create, settings);
    *fixture = (struct fixture){0};
    fixture->cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = 1,
                                      .seed = case_seed(7),
                                      .inline_from = inline_from,
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr,
                                      .on_log = on_log,
                                      .ctx = fixture});
    cluster_sim_start(fixture->cluster, 0);
    fixture_run_s(fixture, 3);
    CHECK_INT(ask_topic_change(fixture->cluster, 1, &create), PYR_OK);
    fixture_run_s(fixture, 2);
    CHECK(ask_partition(fixture->cluster, 0, topic, &fixture->log, &leader));
    fixture->start_ms = io_now_wall_ms(cluster_sim_broker(fixture->cluster, 0, 0)->io);
}

void fixture_start(struct fixture *fixture, const char *topic, struct sim_settings settings)
{
    fixture_start_node(fixture, topic, settings, 0);
}

void fixture_shut_down(struct fixture *fixture)
{
    cluster_sim_stop(fixture->cluster, 0);
    while (cluster_sim_is_up(fixture->cluster, 0)) {
        fixture_run_s(fixture, 1);
    }
}

void fixture_stop(struct fixture *fixture)
{
    fixture_shut_down(fixture);
    sim_damage_delete_wal(cluster_sim_disk(fixture->cluster, 0));
}

void fixture_resume(struct fixture *fixture)
{
    cluster_sim_start(fixture->cluster, 0);
    fixture_run_s(fixture, 3);
}

struct bytes fixture_value_at(int64_t offset)
{
    static uint8_t value[VALUE_BYTES];

    memset(value, 'a' + (int)(offset % 26), sizeof value);
    memcpy(value, &offset, sizeof offset);
    return (struct bytes){value, sizeof value};
}

void fixture_produce(struct fixture *fixture, int count)
{
    uint8_t memory[VALUE_BYTES + 256];

    for (int index = 0; index < count; index++, fixture->end++) {
        const uint8_t key = (uint8_t)((fixture->end + fixture->key_shift) % KEYS);
        const struct record record = {.timestamp = fixture->timestamp_ms,
                                      .key = {&key, 1},
                                      .value = fixture_value_at(fixture->end)};
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        const struct wire_message request = {.kind = WIRE_PRODUCE,
                                             .payload = {batch.data, batch.count},
                                             .as.produce = {.log = fixture->log,
                                                            .acks = 2,
                                                            .timeout_ms = 5000,
                                                            .token = -1,
                                                            .expected_end = fixture->end}};
        CHECK_INT(fixture_ask(fixture, request).as.produce_response.error, PYR_OK);
    }
}

bool begins_with_record(struct bytes data, int64_t offset)
{
    struct batch_header header;
    struct record_iter walk;
    struct record_view record;

    if (data.count == 0) {
        return false;
    }
    CHECK_INT(batch_read_verified(data, &header, nullptr), PYR_OK);
    record_iter_init(&walk, &header, batch_records(data, &header));
    if (!record_iter_next(&walk, &record)) {
        return false;
    }
    CHECK(record.offset >= offset && bytes_equal(record.value, fixture_value_at(record.offset)));
    return record.offset == offset;
}

struct partition *fixture_partition(struct fixture *fixture)
{
    return hosted_find(cluster_sim_broker(fixture->cluster, 0, 0), &fixture->log)
        ->replica->partition;
}

void fixture_compact(struct fixture *fixture, int64_t end)
{
    while (fixture_partition(fixture)->cleaned.end < end) {
        shard_checkpoint_request(fixture_partition(fixture)->shard);
        fixture_run_s(fixture, 5);
    }
}

void fixture_put_back(struct fixture *fixture, const char *path, struct bytes_mut contents)
{
    struct sim_disk *disk = cluster_sim_disk(fixture->cluster, 0);
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk});
    struct io_file *file = nullptr;

    CHECK_INT(io_open(sim_io(sim), path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file), 0);
    io_close(sim_io(sim), file);
    sim_destroy(sim);
    CHECK(sim_disk_truncate(disk, path, (int64_t)contents.count));
    CHECK(sim_disk_poke(disk, path, 0, (struct bytes){contents.data, contents.count}));
    free(contents.data);
}

void fixture_find_segment(struct fixture *fixture, int64_t offset, char ret_path[PATH_BYTES_MAX])
{
    const struct partition *partition = fixture_partition(fixture);
    char dir[PATH_BYTES_MAX];

    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(ret_path, dir, segment_log_segment_of(partition->segments, offset));
}

void fixture_inflict(struct fixture *fixture,
                     const char *path,
                     enum damage damage,
                     int64_t position)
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

void fixture_damage_while_stopped(struct fixture *fixture,
                                  int64_t offset,
                                  enum damage damage,
                                  int64_t position)
{
    char path[PATH_BYTES_MAX];

    fixture_run_s(fixture, 10); /* The records reach their segments. */
    fixture_find_segment(fixture, offset, path);
    fixture_stop(fixture);
    fixture_inflict(fixture, path, damage, position);
    fixture_resume(fixture);
}

int64_t fixture_accept_loss(struct fixture *fixture)
{
    const struct wire_message request = {.kind = WIRE_ACCEPT_LOSS,
                                         .as.accept_loss.log = fixture->log};
    int64_t record_count = 0;
    int64_t end = -1;

    for (int turn = 0; turn < 100; turn++) {
        const struct wire_accept_loss_response loss =
            fixture_ask(fixture, request).as.accept_loss_response;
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

void fixture_lose_wal(struct fixture *fixture)
{
    cluster_sim_crash(fixture->cluster, 0);
    sim_damage_delete_wal(cluster_sim_disk(fixture->cluster, 0));
    fixture_resume(fixture);
}
