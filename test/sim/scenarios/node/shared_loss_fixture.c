/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/scenarios/node/shared_loss_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "sim/io/damage.h"

static void note_damage(void *ctx, int32_t, const char *event, const char *text)
{
    struct scene *scene = ctx;

    if (strcmp(event, "log_damaged") == 0) {
        (void)snprintf(scene->message, sizeof scene->message, "%s", text);
    }
}

void wait_s(struct scene *scene, uint64_t seconds)
{
    cluster_sim_run(scene->cluster, seconds * NS_PER_S);
}

struct replica *replica_on(struct scene *scene, int32_t number)
{
    const struct hosted_partition *hosted =
        hosted_find(cluster_sim_broker(scene->cluster, number, 0), &scene->log);

    return hosted ? hosted->replica : nullptr;
}

/* Return the number of the leader's node, or -1. */
static int32_t find_leader(struct scene *scene)
{
    for (int32_t number = 0; number < scene->nodes; number++) {
        if (cluster_sim_is_up(scene->cluster, number) && replica_on(scene, number) &&
            replica_leads(replica_on(scene, number), nullptr)) {
            return number;
        }
    }
    return -1;
}

int32_t await_leader(struct scene *scene)
{
    for (int turn = 0; turn < 30; turn++) {
        int32_t leader = find_leader(scene);
        if (leader >= 0) {
            return leader;
        }
        wait_s(scene, 1);
    }
    fail_msg("there is no leader: %s", scene->message);
    return -1;
}

struct wire_message ask_leader(struct scene *scene, struct wire_message request)
{
    struct wire_message response;

    CHECK(cluster_sim_request(scene->cluster, await_leader(scene), &request, 9 * NS_PER_S,
                              &response));
    return response;
}

void stop_node(struct scene *scene, int32_t number)
{
    cluster_sim_stop(scene->cluster, number);
    while (cluster_sim_is_up(scene->cluster, number)) {
        wait_s(scene, 1);
    }
}

void crash_all(struct scene *scene)
{
    for (int32_t number = 0; number < scene->nodes; number++) {
        cluster_sim_crash(scene->cluster, number);
    }
}

void start_all(struct scene *scene)
{
    cluster_sim_start_nodes(scene->cluster, scene->nodes);
    wait_s(scene, 10);
}

void delete_files(struct scene *scene, int32_t number, const char *text)
{
    struct sim_disk *disk = cluster_sim_disk(scene->cluster, number);
    char path[PATH_BYTES_MAX];

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, text)) {
            CHECK_INT(disk_remove(disk, path), 0);
        }
    }
}

void restart_all(struct scene *scene)
{
    crash_all(scene);
    start_all(scene);
}

void restart_without_snapshots(struct scene *scene)
{
    crash_all(scene);
    for (int32_t number = 0; number < scene->nodes; number++) {
        delete_files(scene, number, ASK_TOPIC "-0/" SNAPSHOT_FILE_NAME);
    }
    start_all(scene);
}

/* -- Records -- */

struct bytes_mut batch_for(int64_t offset)
{
    static uint8_t memory[LARGE_BYTES + 256];
    char value[LARGE_BYTES] = {0};
    const struct record record = {
        .timestamp = offset < RECORDS ? offset : 0,
        .value = {(uint8_t *)value, offset == RECORDS - 1 ? LARGE_BYTES : VALUE_BYTES}};
    struct builder builder;

    (void)snprintf(value, sizeof value, "record %03d", (int)offset);
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    return builder_seal(&builder, &BATCH_IDENTITY_NONE);
}

enum pyr_err try_append(struct scene *scene)
{
    const struct bytes_mut batch = batch_for(scene->end);
    const struct wire_message request = {.kind = WIRE_PRODUCE,
                                         .payload = {batch.data, batch.count},
                                         .as.produce = {.log = scene->log,
                                                        .acks = 2,
                                                        .timeout_ms = 5000,
                                                        .token = -1,
                                                        .expected_end = scene->end}};

    enum pyr_err err = (enum pyr_err)ask_leader(scene, request).as.produce_response.error;
    scene->end += err == PYR_OK;
    return err;
}

void append_record(struct scene *scene)
{
    CHECK_INT(try_append(scene), PYR_OK);
}

struct wire_message fetch_record(struct scene *scene, int64_t offset)
{
    return ask_leader(
        scene,
        (struct wire_message){.kind = WIRE_FETCH,
                              .as.fetch = {.log = scene->log, .offset = offset, .bytes_max = 1}});
}

uint64_t failing_records(struct scene *scene)
{
    uint64_t failed = 0;

    for (int64_t offset = 0; offset < scene->end; offset++) {
        if (fetch_record(scene, offset).as.fetch_response.error != PYR_OK) {
            failed |= RECORD(offset);
        }
    }
    return failed;
}

void expect_records(struct scene *scene, uint64_t failing, uint64_t dropped)
{
    uint64_t failed = 0;
    uint64_t skipped = 0;

    for (int64_t offset = 0; offset < scene->end; offset++) {
        const struct wire_message response = fetch_record(scene, offset);
        if (response.as.fetch_response.error != PYR_OK) {
            failed |= RECORD(offset);
            continue;
        }
        const struct batch_header header = batch_header_of(response.payload);
        if (header.record_count == 0 || header.base_offset != offset) {
            skipped |= RECORD(offset);
        }
    }
    CHECK_INT(failed, failing);
    CHECK_INT(skipped, dropped);
}

void make_leader(struct scene *scene, int32_t number)
{
    int32_t leader = await_leader(scene);

    if (leader != number) {
        cluster_sim_wake(scene->cluster, leader);
        replica_transfer_leadership(replica_on(scene, leader),
                                    &replica_on(scene, number)->options.self);
        cluster_sim_step_shard(scene->cluster, leader, 0);
        wait_s(scene, 1);
    }
    CHECK_INT(await_leader(scene), number);
}

void expect_healed(struct scene *scene, uint64_t dropped)
{
    wait_s(scene, 40);
    for (int32_t number = 0; number < scene->nodes; number++) {
        if (number == scene->bystander) {
            CHECK(!replica_on(scene, number));
            continue;
        }
        CHECK_INT(replica_on(scene, number)->damage, -1);
        make_leader(scene, number);
        expect_records(scene, 0, dropped);
    }
    restart_all(scene);
    append_record(scene);
    expect_records(scene, 0, dropped);
    stop_node(scene, 0);
    CHECK(!damage_fixture_fails_verify(&(struct damage_fixture){.cluster = scene->cluster}, 0));
    cluster_sim_start(scene->cluster, 0);
    wait_s(scene, 10);
}

/* -- Damage -- */

/* Flip a bit shortly after the start of @needle, in each file on @disk with @suffix. */
static void flip_near(struct sim_disk *disk, struct bytes needle, const char *suffix)
{
    static uint8_t data[MIB];
    char path[PATH_BYTES_MAX];

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        uint32_t file = 0;
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (!strstr(path, suffix)) {
            continue;
        }
        CHECK_INT(disk_find(disk, path, &file), 0);
        size_t count = disk_read(disk, file, 0, (struct bytes_mut){data, sizeof data});
        const uint8_t *found = memmem(data, count, needle.data, needle.count);
        if (found) {
            CHECK(sim_disk_flip(disk, path, found - data + 20, 3));
        }
    }
}

void flip_in_files(struct scene *scene, int32_t number, int64_t offset, const char *suffix)
{
    char text[16];

    (void)snprintf(text, sizeof text, "record %03d", (int)offset);
    flip_near(cluster_sim_disk(scene->cluster, number), ask_text(text), suffix);
}

void flip_record(struct scene *scene, int32_t number, int64_t offset)
{
    flip_in_files(scene, number, offset, ".log");
    flip_in_files(scene, number, offset, ".wal");
}

void flip_everywhere(struct scene *scene, int64_t offset)
{
    for (int32_t number = 0; number < scene->nodes; number++) {
        flip_record(scene, number, offset);
    }
}

/* Flip a bit in the batch with the raw @offset, or else the next one, in @partition on @disk.
 * Return its intact bytes, which stay valid until the next call. */
static struct bytes flip_batch_in(struct sim_disk *disk,
                                  struct partition *partition,
                                  int64_t offset)
{
    static uint8_t data[32 * KIB];
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    uint32_t file = 0;

    dir_path(partition->shard->dir, partition->name, dir);
    segment_log_path(path, dir, segment_log_segment_of(partition->segments, offset));
    CHECK_INT(disk_find(disk, path, &file), 0);
    struct batch_iter iter = {
        .rest = {data, disk_read(disk, file, 0, (struct bytes_mut){data, sizeof data})}};
    while (batch_iter_try_next(&iter) && batch_offset_end(&iter.header) <= offset) {
    }
    CHECK(sim_disk_flip(disk, path, iter.data.data - data + BATCH_HEADER_BYTES - 1, 3));
    return iter.data;
}

void flip_batch_and_wal(struct scene *scene, int32_t number, int64_t offset)
{
    struct sim_disk *disk = cluster_sim_disk(scene->cluster, number);

    flip_near(disk, flip_batch_in(disk, replica_on(scene, number)->partition, offset), ".wal");
}

void flip_batch(struct scene *scene, uint32_t nodes, int64_t offset)
{
    for (int32_t number = 0; number < scene->nodes; number++) {
        if ((nodes >> number & 1) != 0) {
            (void)flip_batch_in(cluster_sim_disk(scene->cluster, number),
                                replica_on(scene, number)->partition, offset);
        }
    }
}

/* Send @request to the leader, and wait a moment. Return false if there was no leader, as happens
 * while the partition shrinks. */
static bool try_leader(struct scene *scene,
                       struct wire_message request,
                       struct wire_message *ret_response)
{
    cluster_sim_run(scene->cluster, 200 * NS_PER_MS);
    int32_t leader = find_leader(scene);

    return leader >= 0 &&
           cluster_sim_request(scene->cluster, leader, &request, NS_PER_S, ret_response) &&
           ret_response->as.outcome.error != PYR_ERR_NOT_LEADER;
}

bool is_in_salvage(struct scene *scene)
{
    for (int32_t number = 0; number < scene->nodes; number++) {
        const struct hosted_partition *hosted =
            cluster_sim_is_up(scene->cluster, number)
                ? hosted_find(cluster_sim_broker(scene->cluster, number, 0), &scene->log)
                : nullptr;
        if (hosted && hosted->salvage.target) {
            return true;
        }
    }
    return false;
}

void accept_losses(struct scene *scene)
{
    struct wire_message request = {.kind = WIRE_ACCEPT_LOSS,
                                   .as.accept_loss = {.log = scene->log, .checks_log = true}};

    for (int turn = 0; turn < 300; turn++) {
        struct wire_message response;
        if (!try_leader(scene, request, &response)) {
            continue;
        }
        request.as.accept_loss.checks_log = false;
        CHECK_INT(response.as.accept_loss_response.error, PYR_OK);
        if (!response.as.accept_loss_response.is_damaged) {
            return;
        }
    }
    fail_msg("the damage remains: %s", scene->message);
}

void fill_losses(struct scene *scene)
{
    struct wire_message request = {.kind = WIRE_FILL_LOSS,
                                   .as.fill_loss = {.log = scene->log, .checks_log = true}};

    for (int turn = 0; turn < 300; turn++) {
        struct wire_message response;
        if (!try_leader(scene, request, &response)) {
            continue;
        }
        const struct wire_fill_loss_response loss = response.as.fill_loss_response;
        CHECK_INT(loss.error, PYR_OK);
        if (!loss.is_damaged) {
            return;
        }
        request.as.fill_loss = (struct wire_fill_loss){.log = scene->log};
        if (loss.range_count > 0) {
            const struct bytes_mut copy = batch_for(loss.ranges[0].first);
            batch_set_offset_and_epoch(copy, loss.ranges[0].first, 0);
            request.as.fill_loss.batches = (struct bytes){copy.data, copy.count};
        }
    }
    fail_msg("the damage remains: %s", scene->message);
}

void scene_start(struct scene *scene, int32_t nodes)
{
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};

    sim_put_settings(&create, (struct sim_settings){.segment_bytes = SEGMENT_BYTES});
    *scene = (struct scene){.nodes = nodes, .bystander = -1};
    scene->cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = nodes,
                                      .seed = case_seed(7),
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr,
                                      .on_log = note_damage,
                                      .ctx = scene});
    cluster_sim_start_nodes(scene->cluster, nodes);
    wait_s(scene, 5);
    CHECK_INT(ask_topic_change(scene->cluster, nodes, &create), PYR_OK);
    wait_s(scene, 2);
    CHECK(ask_partition(scene->cluster, 0, ASK_TOPIC, &scene->log, &(int32_t){0}));
    while (scene->end < RECORDS) {
        append_record(scene);
    }
    wait_s(scene, 2);
    damage_fixture_checkpoint(&(struct damage_fixture){.cluster = scene->cluster, .nodes = nodes});
    for (int32_t number = 0; number < nodes; number++) {
        if (replica_on(scene, number)) {
            partition_drop_cache(replica_on(scene, number)->partition);
        } else {
            scene->bystander = number;
        }
    }
}
