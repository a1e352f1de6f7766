/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that damage on a single node never changes the outcome of a transaction unnoticed. Covers
 * segment/repair/lost_markers.c.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/internal.h"
#include "segment/file_check.h"
#include "segment/state_file.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/loss_workload.h"
#include "txn/host/coordinator.h"

static void damage_anywhere(struct workload *load, const char *path)
{
    struct sim_disk *disk = cluster_sim_disk(load->fixture.cluster, 0);
    uint32_t number = 0;

    CHECK_INT(disk_find(disk, path, &number), 0);
    int64_t bytes = disk_bytes(disk, number);
    int64_t position = (int64_t)prng_below(&load->prng, (uint64_t)MAX(bytes - BLOCK_BYTES, 1));
    enum damage damage = (enum damage)prng_below(&load->prng, DAMAGE_DELETED);
    if (bytes >= BLOCK_BYTES) {
        fixture_inflict(&load->fixture, path, damage, position);
    }
}

/* Delete both copies of the snapshot of the log whose segment is at @path. */
static void lose_snapshot(struct fixture *fixture, const char *path)
{
    char dir[PATH_BYTES_MAX];
    struct sim *sim =
        sim_create(&(struct sim_options){.disk = cluster_sim_disk(fixture->cluster, 0)});

    (void)snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(path, '/') - path), path);
    CHECK_INT(state_file_remove(sim_io(sim), dir, SNAPSHOT_FILE_NAME, nullptr), PYR_OK);
    sim_destroy(sim);
}

static void damage_segment(struct workload *load, const char *path, bool has_snapshot)
{
    damage_anywhere(load, path);
    if (!has_snapshot) { /* LOS-7 */
        (void)sim_damage_rescue(cluster_sim_disk(load->fixture.cluster, 0), path);
    }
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
        fixture_run_s(&load.fixture, 2);
        for (size_t index = 0; index < COUNT_OF(paths); index++) {
            int64_t offset = (int64_t)prng_below(&load.prng, TXN_STEPS - 50);
            fixture_find_segment(&load.fixture, offset, paths[index]);
        }
        fixture_stop(&load.fixture);
        if (is_running) {
            fixture_resume(&load.fixture);
        } else if (!has_snapshot) {
            lose_snapshot(&load.fixture, paths[0]);
        }

        for (size_t index = 0; index <= turn % 2; index++) {
            damage_segment(&load, paths[index], has_snapshot);
        }
        if (!is_running) {
            fixture_resume(&load.fixture);
        }

        workload_finish(&load, abort_percent);
        /* The index and the producer state show that every lost marker was a commit. */
        CHECK(abort_percent > 0 || !has_snapshot || !load.fixture.has_aborted);
        aborted_count += load.fixture.has_aborted;
    }
    CHECK_REACHED(aborted_count > 0);
}

/* Return a position within the first batch of @kind in the segment with the raw @offset, whose file
 * is @path. */
static int64_t find_batch_in(struct workload *load,
                             int64_t offset,
                             enum batch_kind kind,
                             char path[PATH_BYTES_MAX])
{
    struct sim_disk *disk = cluster_sim_disk(load->fixture.cluster, 0);
    uint8_t block[BLOCK_BYTES];
    uint32_t number = 0;

    fixture_run_s(&load->fixture, 2);
    fixture_find_segment(&load->fixture, offset, path);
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

static int64_t find_batch(struct workload *load, enum batch_kind kind, char path[PATH_BYTES_MAX])
{
    return find_batch_in(load, 0, kind, path);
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
    fixture_produce(fixture, BLOCK_RECORDS); /* The checkpoint has a copy of the last block. */
    if (is_crash) {
        shard_checkpoint_request(fixture_partition(fixture)->shard);
        fixture_produce(fixture, 1);
        fixture_run_s(fixture, 2);
        cluster_sim_crash(fixture->cluster, 0);
    } else {
        fixture_stop(fixture);
    }
    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    fixture_resume(fixture);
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
        fixture_run_s(&load.fixture, 1);
        fixture_inflict(&load.fixture, path, DAMAGE_BIT,
                        position); /* The sector is readable again. */

        CHECK_INT(count_missing(&load), 0);
        workload_finish(&load, 0);
    }
}

/* Return the response to a commit of the transaction of @writer. */
static int16_t try_commit(struct workload *load, struct writer *writer)
{
    writer->request.api = KAFKA_API_EndTxn;
    writer->request.is_commit = true;
    return txn_client_call(&load->client, &writer->request);
}

/* TXC-5. Without its snapshot, the log does not even know the transaction. */
TEST(loss, an_open_transaction_that_has_lost_its_batch_cannot_be_committed)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];

    for (int turn = 0; turn < 4; turn++) {
        bool has_snapshot = turn % 2 == 0;
        bool is_accepted = turn >= 2;
        workload_start(&load, 1);
        write_record(&load, &load.writers[0]);
        fixture->end++;
        int64_t position = find_batch(&load, BATCH_DATA, path);
        fixture_produce(fixture, 3 * BLOCK_RECORDS);
        fixture_stop(fixture);
        if (!has_snapshot) {
            lose_snapshot(fixture, path);
        }
        fixture_inflict(fixture, path, DAMAGE_BIT, position);
        fixture_resume(fixture);
        CHECK(read_committed(&load, 0, 1) <= 0);
        replica_check_log(fixture_partition(fixture)->replica);
        fixture_run_s(fixture, 3);
        if (is_accepted) {
            CHECK_INT(fixture_accept_loss(fixture), 1);
        }

        CHECK_INT(try_commit(&load, &load.writers[0]), KAFKA_PRODUCER_FENCED);

        load.writers[0].has_failed = true;
        workload_finish(&load, 0);
        CHECK_TEXT(fixture->incomplete, "");
    }
}

/* Flip a bit in the first entry of the newest WAL write of the stopped node. */
static void damage_last_wal_write(struct fixture *fixture)
{
    struct sim_disk *disk = cluster_sim_disk(fixture->cluster, 0);
    char newest[PATH_BYTES_MAX] = "";
    char path[PATH_BYTES_MAX];

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        bool has_writes =
            strstr(path, ".wal") && sim_damage_used_bytes(disk, path) > 2 * BLOCK_BYTES;
        if (has_writes && strcmp(path, newest) > 0) {
            memcpy(newest, path, sizeof newest);
        }
    }
    int64_t block = (sim_damage_used_bytes(disk, newest) - 1) / BLOCK_BYTES;
    CHECK(sim_disk_flip(disk, newest, (block * BLOCK_BYTES) + 100, 3));
}

/* TXC-5 */
TEST(loss, a_transaction_whose_damaged_batch_passes_for_torn_cannot_be_committed)
{
    static struct workload load;

    for (int is_damaged = 0; is_damaged < 2; is_damaged++) {
        workload_start(&load, 1);
        write_record(&load, &load.writers[0]);
        cluster_sim_crash(load.fixture.cluster, 0);
        if (is_damaged) {
            damage_last_wal_write(&load.fixture);
        }
        fixture_resume(&load.fixture);

        CHECK_INT(try_commit(&load, &load.writers[0]),
                  is_damaged ? KAFKA_PRODUCER_FENCED : KAFKA_NONE);

        txn_client_deinit(&load.client);
        cluster_sim_destroy(load.fixture.cluster);
    }
}

TEST(loss, the_report_names_a_committed_transaction_that_has_lost_its_batch)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];
    char expected[64];
    workload_start(&load, 1);
    write_record(&load, &load.writers[1]);
    end_transaction(&load, &load.writers[1], true);
    load.fixture.end += 2;
    damage_after_checkpoint(&load.fixture, path, find_batch(&load, BATCH_DATA, path), false);
    CHECK_INT(read_committed(&load, 0, 1), 0);
    write_record(&load, &load.writers[0]);
    fixture_run_s(&load.fixture, 3);
    end_transaction(&load, &load.writers[0], true); /* It began after the gap, and goes on. */

    CHECK_INT(fixture_accept_loss(&load.fixture), 1);

    (void)snprintf(expected, sizeof expected, "1 transaction (producer %lld)",
                   (long long)load.writers[1].request.producer);
    CHECK(strstr(load.fixture.incomplete, expected));
    CHECK(!load.fixture.has_fenced);
    txn_client_deinit(&load.client);
    cluster_sim_destroy(load.fixture.cluster);
}

static void check_returning_batch(bool has_index, bool is_first_transaction)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    write_record(&load, &load.writers[0]);
    fixture->end++;
    int64_t position = find_batch(&load, BATCH_DATA, path);
    if (!is_first_transaction) {
        write_record(&load, &load.writers[1]);
        end_transaction(&load, &load.writers[1], true);
        fixture->end += 2;
    }
    fixture_produce(fixture, 3 * BLOCK_RECORDS);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    char index_path[PATH_BYTES_MAX];
    (void)snprintf(index_path, sizeof index_path, "%.*sdigest", (int)(strlen(path) - strlen("log")),
                   path);
    const struct bytes_mut intact = sim_damage_read(cluster_sim_disk(fixture->cluster, 0), path);
    const struct bytes_mut intact_index =
        sim_damage_read(cluster_sim_disk(fixture->cluster, 0), index_path);
    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    fixture_resume(fixture);

    end_transaction(&load, &load.writers[0], false);
    fixture_run_s(fixture, 5);
    CHECK(strstr(fixture->message, "there is no other copy"));

    fixture_stop(fixture);
    fixture_put_back(fixture, path, intact);
    if (has_index) {
        fixture_put_back(fixture, index_path, intact_index);
    } else {
        free(intact_index.data);
    }
    fixture_resume(fixture);

    (void)read_committed(&load, 0, MIB);
    CHECK(fixture->has_rejected_files);
    load.writers[0].has_failed = load.writers[1].has_failed = load.writers[2].has_failed = true;
    workload_finish(&load, 0);
}

/* LOS-7: a marker from a state without the batch would not cover it. */
TEST(loss, a_transaction_stays_aborted_if_the_files_from_before_its_gap_are_put_back)
{
    for (int has_index = 0; has_index < 2; has_index++) {
        check_returning_batch(has_index, false);
        check_returning_batch(has_index, true);
    }
}

/* Abort a transaction whose only batch is on a bad sector of @path, without a snapshot. Leave
 * another one open in that segment, so that its rewrite has to wait. */
static void hide_open_transaction(struct workload *load, char path[PATH_BYTES_MAX])
{
    struct fixture *fixture = &load->fixture;

    write_record(load, &load->writers[0]);
    fixture->end++;
    int64_t position = find_batch(load, BATCH_DATA, path);
    fixture_produce(fixture, 3 * BLOCK_RECORDS);
    write_record(load, &load->writers[1]);
    fixture->end++;
    fixture_produce(fixture, 2 * SEGMENT_RECORDS);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_inflict(fixture, path, DAMAGE_SECTOR, position);
    fixture_resume(fixture);
    end_transaction(load, &load->writers[0], false);
    fixture_run_s(fixture, 5);
}

/* Ask the node to accept its loss, until it has done so. */
static void begin_to_accept(struct fixture *fixture)
{
    const struct wire_message accept = {.kind = WIRE_ACCEPT_LOSS,
                                        .as.accept_loss.log = fixture->log};

    for (int turn = 0; fixture_ask(fixture, accept).as.accept_loss_response.record_count == 0;
         turn++) {
        CHECK(turn < 100);
        cluster_sim_run(fixture->cluster, 200 * NS_PER_MS);
    }
}

TEST(loss, a_gap_that_is_made_final_still_shows_that_it_had_no_abort_marker)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    for (uint32_t index = 0; index < 2;
         index++) { /* The second marker shows that the first has ended. */
        write_record(&load, &load.writers[index]);
        end_transaction(&load, &load.writers[index], true);
        fixture->end += 2;
    }
    int64_t position = find_batch(&load, BATCH_MARKER, path);
    fixture_produce(fixture, BLOCK_RECORDS);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    fixture_resume(fixture);

    CHECK_INT(fixture_accept_loss(fixture), 1);

    CHECK_INT(count_missing(&load), 0);
    workload_finish(&load, 0);
}

/* LOS-7 */
TEST(loss, a_gap_cannot_return_once_its_loss_is_accepted)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];

    for (int has_crash = 0; has_crash < 2; has_crash++) {
        workload_start(&load, 1);
        hide_open_transaction(&load, path);
        begin_to_accept(fixture);
        fixture_run_s(fixture, 5); /* The abort marker is written. */

        sim_disk_heal_sector(cluster_sim_disk(fixture->cluster, 0), path);
        if (has_crash) {
            cluster_sim_crash(fixture->cluster, 0);
            fixture_resume(fixture);
        }

        (void)read_committed(&load, 0, MIB);
        workload_finish(&load, 0);
    }
}

TEST(loss, a_transaction_stays_open_if_its_first_batch_comes_back_from_the_wal)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];

    workload_start(&load, 1);
    write_record(&load, &load.writers[0]);
    load.fixture.end++;
    int64_t position = find_batch(&load, BATCH_DATA, path);
    fixture_produce(&load.fixture,
                    BLOCK_RECORDS); /* The checkpoint has a copy of the last block. */
    fixture_shut_down(&load.fixture);
    lose_snapshot(&load.fixture, path);
    fixture_inflict(&load.fixture, path, DAMAGE_BIT, position);

    fixture_resume(&load.fixture);

    CHECK_INT(read_committed(&load, 0, MIB), -1);
    CHECK_INT(load.client.response.stable, 0);
    workload_finish(&load, 0);
    CHECK(load.records[1].offset >= 0);
}

TEST(loss, a_transaction_stays_open_without_a_snapshot_if_the_log_starts_inside_its_batch)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    const struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = fixture->log, .offset = 1, .timeout_ms = 1000}};
    load.writers[0].request.record_count = 2;
    load.writers[0].request.records[1].number = 1;
    write_record(&load, &load.writers[0]);
    fixture->end += 2;
    fixture_produce(fixture, BLOCK_RECORDS);
    CHECK_INT(fixture_ask(fixture, trim).as.outcome.error, PYR_OK);
    fixture_run_s(fixture, 5);
    fixture_find_segment(fixture, 1, path);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_resume(fixture);

    end_transaction(&load, &load.writers[0], false);
    fixture_run_s(fixture, 5);

    CHECK_INT(read_committed(&load, 1, MIB), -1);
    CHECK_INT(load.client.response.offset, fixture->end + 1);
    txn_client_deinit(&load.client);
    cluster_sim_destroy(fixture->cluster);
}

/* LOS-7: the state is built around damage that is newer than the report of the loss. */
TEST(loss, an_abort_covers_a_first_batch_that_was_damaged_after_the_report)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    for (int turn = 0; turn < 2; turn++) {
        write_record(&load, &load.writers[0]);
        fixture->end++;
        fixture_produce(fixture, BLOCK_RECORDS);
    }
    fixture_produce(fixture, BLOCK_RECORDS);
    fixture_run_s(fixture, 2);
    fixture_find_segment(fixture, 0, path);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_inflict(fixture, path, DAMAGE_BIT, 10000); /* After both batches. */
    fixture_resume(fixture);
    fixture_run_s(fixture, 5);
    int64_t position = find_batch(&load, BATCH_DATA, path);

    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    CHECK_INT(replica_accept_loss(fixture_partition(fixture)->replica, nullptr), PYR_OK);
    fixture_run_s(fixture, 5);
    fixture_inflict(fixture, path, DAMAGE_BIT, position); /* The sector is readable again. */
    fixture_run_s(fixture, 30);

    load.writers[0].has_failed = true;
    workload_finish(&load, 0);
}

static bool is_examining_loss(struct fixture *fixture)
{
    const struct broker_shard *broker = cluster_sim_broker(fixture->cluster, 0, 0);
    const struct hosted_partition *hosted = broker ? hosted_find(broker, &fixture->log) : nullptr;

    return hosted && hosted->replica && hosted->replica->loss;
}

/* The state is built around the marker, which is readable again when the loss is measured. */
TEST(loss, a_transaction_stays_committed_if_its_marker_becomes_readable)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    write_record(&load, &load.writers[0]);
    end_transaction(&load, &load.writers[0], true);
    fixture->end += 2;
    int64_t position = find_batch(&load, BATCH_MARKER, path);
    fixture_produce(fixture, BLOCK_RECORDS); /* The checkpoint has a copy of the last block. */
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    cluster_sim_start(fixture->cluster, 0);
    for (int turn = 0; !is_examining_loss(fixture); turn++) {
        CHECK(turn < 100000);
        cluster_sim_run(fixture->cluster, 20000);
    }

    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    fixture_run_s(fixture, 3);

    CHECK_INT(count_missing(&load), 0);
    workload_finish(&load, 0);
    CHECK(!fixture->has_aborted);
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

    struct writer *writer = &load.writers[0];
    workload_start(&load, 1);
    int64_t position = write_abort(&load, path);
    fixture_produce(&load.fixture,
                    BLOCK_RECORDS); /* The checkpoint has a copy of the last block. */
    fixture_stop(&load.fixture);
    lose_snapshot(&load.fixture, path);
    fixture_inflict(&load.fixture, path, DAMAGE_BIT, position);
    fixture_resume(&load.fixture);

    write_record(&load, writer);
    CHECK(writer->has_failed);
    CHECK_INT(txn_client_call(&load.client, &writer->request), KAFKA_KAFKA_STORAGE_ERROR);
    fixture_run_s(&load.fixture, 20);
    CHECK(strstr(load.fixture.message, "also aborts any transaction"));
    const struct wire_message fill = {
        .kind = WIRE_FILL_LOSS,
        .as.fill_loss = {.log = load.fixture.log, .batches = fixture_value_at(0)}};
    CHECK_INT(fixture_ask(&load.fixture, fill).as.outcome.error, PYR_ERR_UNSUPPORTED);

    workload_finish(&load, 0);
    CHECK(load.fixture.has_aborted);
}

/* LOS-2: a new leader refuses markers until it has committed its first batch. */
TEST(loss, a_lost_marker_is_not_dropped_before_its_transaction_can_be_aborted)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    int64_t position = write_abort(&load, path);
    fixture_produce(fixture, BLOCK_RECORDS);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_inflict(fixture, path, DAMAGE_BIT, position);
    fixture_resume(fixture);
    fixture_run_s(fixture, 2);
    struct replica *replica = fixture_partition(fixture)->replica;
    int64_t epoch_start = replica->consensus.leadership.epoch_start;

    fixture_run_s(fixture, 5);
    CHECK_INT(replica_accept_loss(replica, nullptr), PYR_OK);
    replica->consensus.leadership.epoch_start = INT64_MAX;
    fixture_run_s(fixture, 2);
    CHECK(replica_loss(replica));
    replica->consensus.leadership.epoch_start = epoch_start;

    (void)fixture_accept_loss(fixture);
    CHECK(fixture->has_aborted);
    workload_finish(&load, 0);
}

/* Without a snapshot, nothing says that the transaction is still open. */
TEST(loss, an_open_transaction_that_the_loss_has_aborted_cannot_go_on)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    write_record(&load, &load.writers[0]);
    fixture->end++;
    fixture_produce(fixture, 3 * BLOCK_RECORDS);
    fixture_run_s(fixture, 2);
    fixture_find_segment(fixture, 0, path);
    fixture_stop(fixture);
    lose_snapshot(fixture, path);
    fixture_inflict(fixture, path, DAMAGE_BIT, BLOCK_BYTES + BLOCK_BYTES / 2);
    fixture_resume(fixture);
    CHECK_INT(fixture_accept_loss(fixture), 1);

    write_record(&load, &load.writers[0]);

    CHECK(fixture->has_aborted);
    CHECK(load.writers[0].has_failed);
    workload_finish(&load, 0);
}

/* LOS-2: the new abort marker covers both transactions, but no search gets as far as that. */
TEST(loss, a_transaction_that_ended_in_a_gap_stays_aborted_if_the_next_began_there)
{
    static struct workload load;
    struct writer *writer = &load.writers[0];
    char path[PATH_BYTES_MAX];

    workload_start(&load, 1);
    int64_t marker = write_abort(&load, path);
    write_record(&load, writer);
    write_record(&load, writer);
    write_record(&load, &load.writers[1]);
    end_transaction(&load, &load.writers[1], false);
    load.fixture.end += 4;
    fixture_produce(&load.fixture, BLOCK_RECORDS);
    fixture_stop(&load.fixture);
    lose_snapshot(&load.fixture, path);
    fixture_inflict(&load.fixture, path, DAMAGE_BIT, marker);
    fixture_inflict(&load.fixture, path, DAMAGE_BIT, marker + 200); /* The next batch of records. */
    fixture_resume(&load.fixture);

    CHECK_INT(fixture_accept_loss(&load.fixture), 2);
    fixture_stop(&load.fixture);
    fixture_resume(&load.fixture);

    CHECK_INT(read_committed(&load, 0, 1), -1);
    txn_client_deinit(&load.client);
    cluster_sim_destroy(load.fixture.cluster);
}

/* Abort a transaction of the first segment in the second one. Return a position within its marker,
 * in the file @path. */
static int64_t write_late_abort(struct workload *load, char path[PATH_BYTES_MAX])
{
    write_record(load, &load->writers[0]);
    load->fixture.end++;
    fixture_produce(&load->fixture, SEGMENT_RECORDS + 1);
    end_transaction(load, &load->writers[0], false);
    load->fixture.end++;
    fixture_produce(&load->fixture, BLOCK_RECORDS);
    return find_batch_in(load, SEGMENT_RECORDS + BLOCK_RECORDS, BATCH_MARKER, path);
}

/* LOS-3: the first segment loses no record, but its rewrite needs a snapshot. */
TEST(loss, a_lost_marker_is_reported_although_earlier_damage_waits_for_it)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char paths[2][PATH_BYTES_MAX];
    workload_start(&load, 1);
    int64_t marker = write_late_abort(&load, paths[1]);
    int64_t internal = find_batch(&load, BATCH_INTERNAL, paths[0]);
    fixture_stop(fixture);
    lose_snapshot(fixture, paths[0]);

    fixture_inflict(fixture, paths[0], DAMAGE_BIT, internal);
    fixture_inflict(fixture, paths[1], DAMAGE_BIT, marker);
    fixture_resume(fixture);

    CHECK_INT(fixture_accept_loss(fixture), 1);
    CHECK(fixture->has_aborted);
    workload_finish(&load, 0);
}

/* The search for lost markers fails in the second segment, which is then examined first. */
TEST(loss, a_rewrite_is_repeated_if_a_later_marker_could_not_be_read)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char paths[2][PATH_BYTES_MAX];
    workload_start(&load, 1);
    (void)write_late_abort(&load, paths[1]);
    fixture_find_segment(fixture, 0, paths[0]);
    fixture_stop(fixture);
    fixture_inflict(fixture, paths[0], DAMAGE_BIT, SEGMENT_BYTES / 2);
    fixture_resume(fixture);
    CHECK(read_committed(&load, 0, MIB) >= 0);
    fixture_run_s(fixture, 2);
    struct sim *sim = sim_of(fixture_partition(fixture)->shard->io);
    /* A failed read is repeated once, to look for a gap. */
    sim_fault_add(
        sim, &(struct sim_fault){.kind = SIM_READ, .name = paths[1], .times = 2, .error = EACCES});

    CHECK_INT(fixture_accept_loss(fixture), 1);

    CHECK_INT(sim_fault_count(sim), 2);
    CHECK(!fixture->has_aborted);
    workload_finish(&load, 0);
}

/* LOS-2: the marker that aborted its first record is gone. */
TEST(loss, a_log_from_before_an_accepted_loss_does_not_bring_back_aborted_records)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char paths[2][PATH_BYTES_MAX];
    workload_start(&load, 1);
    int64_t marker = write_late_abort(&load, paths[1]);
    fixture_find_segment(fixture, 0, paths[0]);
    const struct bytes_mut original =
        sim_damage_read(cluster_sim_disk(fixture->cluster, 0), paths[0]);
    damage_after_checkpoint(fixture, paths[1], marker, false);
    CHECK_INT(read_committed(&load, 0, 1), 0);
    CHECK_INT(fixture_accept_loss(fixture), 1);
    fixture_stop(fixture);

    fixture_put_back(fixture, paths[0], original);
    fixture_resume(fixture);

    CHECK_INT(read_committed(&load, 0, 1), 0);
    workload_finish(&load, 0);
}

/* The search for aborts ends where the cache begins, which is at an epoch's entry in the index. */
TEST(loss, a_search_for_aborts_does_not_pass_the_uncached_part_of_a_lost_segment)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    write_record(&load, &load.writers[0]);
    fixture->end++;
    fixture_produce(fixture, SEGMENT_RECORDS + 2);
    end_transaction(&load, &load.writers[0], false);
    fixture->end++;
    fixture_run_s(fixture, 2);
    fixture_stop(fixture);
    fixture_resume(fixture);
    fixture_produce(fixture, SEGMENT_RECORDS);
    fixture_run_s(fixture, 10);
    shard_checkpoint_request(fixture_partition(fixture)->shard);
    fixture_run_s(fixture, 2);
    fixture_find_segment(fixture, SEGMENT_RECORDS + 10, path);

    cluster_sim_close_segments(fixture->cluster, 0);
    sim_damage_delete_segment(cluster_sim_disk(fixture->cluster, 0), path);
    partition_report_damage(fixture_partition(fixture), SEGMENT_RECORDS + 10);
    fixture_produce(fixture, 1);
    fixture_run_s(fixture, 10);

    CHECK_INT(read_committed(&load, 0, 1), 0);
    workload_finish(&load, 0);
}

TEST(loss, records_before_a_transaction_without_an_outcome_can_be_read)
{
    static struct workload load;
    char path[PATH_BYTES_MAX];

    workload_start(&load, 1);
    fixture_produce(&load.fixture, 1);
    int64_t position = write_abort(&load, path);
    fixture_produce(&load.fixture, BLOCK_RECORDS);
    write_record(&load, &load.writers[0]); /* Its marker shows that the first one has ended. */
    end_transaction(&load, &load.writers[0], true);

    fixture_damage_while_stopped(&load.fixture, 0, DAMAGE_BIT, position);

    struct wire_message fetch = {.kind = WIRE_FETCH,
                                 .as.fetch = {.log = load.fixture.log, .bytes_max = 1 << 20}};
    const struct wire_message first = fixture_ask(&load.fixture, fetch);
    CHECK_INT(first.as.fetch_response.error, PYR_OK);
    CHECK(begins_with_record(first.payload, 0));
    CHECK_INT(batch_header_of(first.payload).bytes, first.payload.count);
    fetch.as.fetch.offset = 1;
    CHECK_INT(fixture_ask(&load.fixture, fetch).as.fetch_response.error, PYR_ERR_CORRUPT);
    workload_finish(&load, 0);
}

TEST(loss, a_gap_from_the_wal_among_transactions_can_be_accepted)
{
    static struct workload load;

    for (uint64_t turn = 0; turn < (uint64_t)case_scale(20) + 1; turn++) {
        workload_start(&load, case_seed(turn));
        run_writers(&load, 40, 40);
        fixture_stop(&load.fixture);
        fixture_resume(&load.fixture);
        run_writers(&load, 40, 40);
        cluster_sim_run(load.fixture.cluster, turn % 2 * 2 * NS_PER_S);

        fixture_lose_wal(&load.fixture);

        CHECK(load.fixture.has_lost_wal);
        if (turn % 3 == 0) {
            fixture_stop(&load.fixture);
            fixture_resume(&load.fixture);
        }
        int64_t producer = load.writers[0].request.producer;
        for (uint32_t index = 0; index < WRITERS; index++) {
            load.writers[index].has_failed = true; /* They restart after the loss is accepted. */
        }
        workload_finish(&load, 40);
        CHECK(load.writers[0].request.producer > producer);
    }
}

TEST(loss, the_producers_retire_once_although_the_node_crashes_after_losing_its_wal)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    workload_start(&load, 1);
    fixture_stop(fixture);
    fixture_resume(fixture);
    init_writer(&load, 0);
    int64_t producer = load.writers[0].request.producer;
    cluster_sim_crash(fixture->cluster, 0);
    sim_damage_delete_wal(cluster_sim_disk(fixture->cluster, 0));
    cluster_sim_start(fixture->cluster, 0);

    cluster_sim_crash(fixture->cluster, 0);
    fixture_resume(fixture);

    init_writer(&load, 0);
    CHECK(load.writers[0].request.producer > producer);
    producer = load.writers[0].request.producer;
    fixture_stop(fixture);
    fixture_resume(fixture);
    init_writer(&load, 0);
    CHECK_INT(load.writers[0].request.producer, producer);
    txn_client_deinit(&load.client);
    cluster_sim_destroy(fixture->cluster);
}

/* Return the size of the used part of the WAL's newest file, and get its path. */
static int64_t find_wal_end(struct fixture *fixture, char ret_path[PATH_BYTES_MAX])
{
    struct sim_disk *disk = cluster_sim_disk(fixture->cluster, 0);
    char path[PATH_BYTES_MAX];
    int64_t end = 0;

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, ".wal") && sim_damage_used_bytes(disk, path) > end) {
            end = sim_damage_used_bytes(disk, path);
            memcpy(ret_path, path, sizeof path);
        }
    }
    return end;
}

TEST(loss, a_long_hole_in_the_wal_fences_the_producers_as_the_loss_of_its_end_does)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start(&load, 1);
    fixture_stop(fixture);
    fixture_resume(fixture);
    run_writers(&load, 6, 40);
    int64_t hole = find_wal_end(fixture, path) / BLOCK_BYTES * BLOCK_BYTES;
    run_writers(&load, 10, 40);
    int64_t hole_end = find_wal_end(fixture, path);
    run_writers(&load, 10, 40);
    cluster_sim_crash(fixture->cluster, 0);

    for (; hole < hole_end; hole += BLOCK_BYTES) {
        fixture_inflict(fixture, path, DAMAGE_ZEROS, hole);
    }
    fixture_resume(fixture);

    CHECK(fixture->has_lost_wal);
    CHECK(!strstr(fixture->message, "safety margin"));
    int64_t producer = load.writers[0].request.producer;
    for (uint32_t index = 0; index < WRITERS; index++) {
        init_writer(&load, index);
    }
    CHECK(load.writers[0].request.producer > producer);
    fixture_run_s(fixture, 1000); /* The transactions that the coordinator has forgotten end. */
    for (uint32_t index = 0; index < WRITERS; index++) {
        load.writers[index].has_failed = true;
    }
    workload_finish(&load, 40);
}

/* Compaction may have purged the markers that abort its records. */
TEST(loss, a_log_with_transactions_that_compaction_has_settled_is_not_used)
{
    static struct workload load;
    struct fixture *fixture = &load.fixture;
    char path[PATH_BYTES_MAX];
    workload_start_topic(&load, 1, (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT});
    write_record(&load, &load.writers[0]);
    end_transaction(&load, &load.writers[0], false);
    fixture->end = 2;
    fixture_produce(fixture, 5);
    fixture_run_s(fixture, 10);
    fixture_find_segment(fixture, 0, path);
    const struct bytes_mut original = sim_damage_read(cluster_sim_disk(fixture->cluster, 0), path);
    fixture_produce(fixture, SEGMENT_RECORDS);
    fixture_compact(fixture, SEGMENT_RECORDS);
    fixture_stop(fixture);

    fixture_put_back(fixture, path, original);
    memcpy(strrchr(path, '.'), ".digest", sizeof ".digest");
    fixture_inflict(fixture, path, DAMAGE_DELETED, 0);
    fixture_resume(fixture);

    CHECK_INT(read_committed(&load, 0, 1), 0);
    txn_client_deinit(&load.client);
    cluster_sim_destroy(fixture->cluster);
}
