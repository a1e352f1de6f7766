/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a single node with several faults at once, or with one at an awkward moment. The repair
 * profile (test/sim/cluster_repair) has found these cases.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/inspect/verify.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "segment/chain.h"
#include "sim/cluster/txn_client.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/loss_fixture.h"

/* The files of one segment. */
struct segment_paths {
    char log[PATH_BYTES_MAX];
    char digest[PATH_BYTES_MAX];
};

static struct segment_paths find_paths(struct fixture *fixture, int64_t offset)
{
    struct segment_paths paths;

    fixture_find_segment(fixture, offset, paths.log);
    (void)snprintf(paths.digest, sizeof paths.digest, "%.*s.digest",
                   (int)(strlen(paths.log) - strlen(".log")), paths.log);
    return paths;
}

static struct sim_disk *disk_of(const struct fixture *fixture)
{
    return cluster_sim_disk(fixture->cluster, 0);
}

/* Start a node whose topic has @count records in its segments. */
static void start_with_records(struct fixture *fixture, int count)
{
    fixture_start(fixture, txn_client_topic(SIM_TXN_LEFT), (struct sim_settings){0});
    fixture_produce(fixture, count);
    fixture_run_s(fixture, 10);
}

static enum pyr_err fetch_error_at(struct fixture *fixture, int64_t offset)
{
    const struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .as.fetch = {.log = fixture->log, .offset = offset, .bytes_max = 1}};

    return fixture_ask(fixture, fetch).as.fetch_response.error;
}

/* A search for aborted transactions must fail there, because the batch may stand for a marker. */
TEST(repeated_damage, a_lost_batch_counts_as_an_abort_even_if_more_batches_follow)
{
    const struct digest_entry start = {.digest = SEGMENT_DIGEST_FIRST, .epoch = -1};
    struct segment_info info = segment_info_after(&(struct log_id){{1}}, &start, 0);
    uint8_t data[2 * BATCH_HEADER_BYTES] = {0};
    struct digest_entry entry;
    struct segment_batch batch;
    const char *why = nullptr;
    batch_build_lost(&(struct batch_lost){.offset_count = 1}, data);

    CHECK_INT(
        segment_info_add_batch(&info, (struct bytes){data, sizeof data}, 0, &entry, &batch, &why),
        PYR_OK);

    CHECK_INT(info.end.abort_count, 1);
}

TEST(repeated_damage, missing_records_after_a_rewritten_segment_do_not_pass_for_compacted_ones)
{
    for (int loses_next = 0; loses_next < 2; loses_next++) {
        struct fixture fixture;
        start_with_records(&fixture, RECORDS + SEGMENT_RECORDS);
        /* The second and third segments have no internal entries, whose number would tell. */
        fixture_damage_while_stopped(&fixture, SEGMENT_RECORDS + 10, DAMAGE_BIT, 5000);
        CHECK_INT(fetch_error_at(&fixture, SEGMENT_RECORDS + 5), PYR_ERR_CORRUPT);
        CHECK_INT(fixture_accept_loss(&fixture), 1);
        const struct segment_paths rewritten = find_paths(&fixture, SEGMENT_RECORDS + 10);
        const struct segment_paths next = find_paths(&fixture, (2 * SEGMENT_RECORDS) + 10);
        fixture_stop(&fixture);

        fixture_inflict(&fixture, rewritten.digest, DAMAGE_CUT, digest_entry_position(1));
        if (loses_next) {
            sim_damage_delete_segment(disk_of(&fixture), next.log);
        } else {
            fixture_inflict(&fixture, rewritten.log, DAMAGE_CUT, 0);
        }
        fixture_resume(&fixture);

        CHECK(fixture_accept_loss(&fixture) >= SEGMENT_RECORDS);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* Start a node, and let compaction remove the last five records of its first segment. Return that
 * segment's .log from before, which the caller must free(). */
static struct bytes_mut start_with_compacted_end(struct fixture *fixture)
{
    fixture_start(
        fixture, "keys",
        (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT, .dirty_percent = 1});
    fixture_produce(fixture, SEGMENT_RECORDS + 1);
    fixture_run_s(fixture, 10);
    const struct bytes_mut original = sim_damage_read(disk_of(fixture), find_paths(fixture, 0).log);

    fixture->key_shift = KEYS - 6;
    fixture_produce(fixture, SEGMENT_RECORDS + 1);
    fixture_compact(fixture, INT64_C(2) * SEGMENT_RECORDS);
    return original;
}

/* Return the size of the first @count batches of the file @path. */
static int64_t measure_batches(struct fixture *fixture, const char *path, int count)
{
    const struct bytes_mut file = sim_damage_read(disk_of(fixture), path);
    struct batch_iter iter = {.rest = {file.data, file.count}};

    for (int index = 0; index < count; index++) {
        CHECK(batch_iter_next(&iter));
    }
    free(file.data);
    return (int64_t)(file.count - iter.rest.count);
}

TEST(repeated_damage, a_compacted_log_without_its_index_has_a_gap_exactly_if_records_are_missing)
{
    enum { LOSES_NOTHING, LOSES_END, LOSES_NEXT_SEGMENT, CASES };

    for (int loss = 0; loss < CASES; loss++) {
        struct fixture fixture;
        free(start_with_compacted_end(&fixture).data);
        const struct segment_paths first = find_paths(&fixture, 0);
        const struct segment_paths next = find_paths(&fixture, SEGMENT_RECORDS + 10);
        fixture_stop(&fixture);

        fixture_inflict(&fixture, first.digest, DAMAGE_DELETED, 0);
        if (loss == LOSES_END) {
            fixture_inflict(&fixture, first.log, DAMAGE_CUT,
                            measure_batches(&fixture, first.log, 10));
        } else if (loss == LOSES_NEXT_SEGMENT) {
            sim_damage_delete_segment(disk_of(&fixture), next.log);
        }
        fixture_resume(&fixture);

        /* A file that ends early could be from before compaction merged it with the next. */
        CHECK_INT(fetch_error_at(&fixture, 0), loss == LOSES_END ? PYR_ERR_CORRUPT : PYR_OK);
        CHECK_INT(fetch_error_at(&fixture, 12), loss == LOSES_END ? PYR_ERR_CORRUPT : PYR_OK);
        CHECK_INT(fetch_error_at(&fixture, SEGMENT_RECORDS + 10),
                  loss == LOSES_NEXT_SEGMENT ? PYR_ERR_CORRUPT : PYR_OK);
        CHECK_INT(fixture_accept_loss(&fixture) > 0, loss != LOSES_NOTHING);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(repeated_damage, a_log_from_before_a_compaction_does_not_bring_back_its_records)
{
    struct fixture fixture;
    const struct bytes_mut original = start_with_compacted_end(&fixture);
    const struct segment_paths first = find_paths(&fixture, 0);
    fixture_stop(&fixture);

    fixture_put_back(&fixture, first.log, original);
    fixture_resume(&fixture);

    CHECK_INT(fetch_error_at(&fixture, SEGMENT_RECORDS - 2), PYR_ERR_CORRUPT);
    CHECK_INT(fixture_accept_loss(&fixture), SEGMENT_RECORDS);
    cluster_sim_destroy(fixture.cluster);
}

/* Replace the files of the segment at @paths with those of the disk @earlier. */
static void put_back_segment(struct fixture *fixture,
                             struct sim_disk *earlier,
                             const struct segment_paths *paths,
                             bool has_index)
{
    fixture_put_back(fixture, paths->log, sim_damage_read(earlier, paths->log));
    if (has_index) {
        fixture_put_back(fixture, paths->digest, sim_damage_read(earlier, paths->digest));
    } else {
        fixture_inflict(fixture, paths->digest, DAMAGE_DELETED, 0);
    }
}

/* SEG-25. The earlier segment is the original or a compacted one. */
TEST(repeated_damage, a_whole_segment_from_before_a_compaction_does_not_bring_back_its_records)
{
    for (int turn = 0; turn < 4; turn++) {
        bool has_index = turn % 2 == 0;
        struct fixture fixture;
        if (turn < 2) {
            fixture_start(
                &fixture, "keys",
                (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT, .dirty_percent = 1});
            fixture_produce(&fixture, SEGMENT_RECORDS + 1);
        } else {
            free(start_with_compacted_end(&fixture).data);
        }
        fixture_stop(&fixture);
        struct sim_disk *earlier = sim_disk_copy(disk_of(&fixture));
        fixture_resume(&fixture);
        fixture_produce(&fixture, 2 * KEYS);
        fixture_compact(&fixture, fixture.end - SEGMENT_RECORDS);
        const struct segment_paths first = find_paths(&fixture, 0);
        fixture_stop(&fixture);

        put_back_segment(&fixture, earlier, &first, has_index);
        fixture_resume(&fixture);

        CHECK(fixture.has_rejected_files);
        CHECK_INT(fetch_error_at(&fixture, 0), PYR_ERR_CORRUPT);
        CHECK(fixture_accept_loss(&fixture) >= SEGMENT_RECORDS);
        sim_disk_destroy(earlier);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* SEG-25. The lost segment in between must not make the node forget the versions. */
TEST(repeated_damage, only_the_current_files_of_a_lost_segment_can_be_put_back)
{
    for (int is_current = 0; is_current < 2; is_current++) {
        struct fixture fixture;
        free(start_with_compacted_end(&fixture).data);
        struct sim_disk *old = sim_disk_copy(disk_of(&fixture));
        fixture_produce(&fixture, 2 * KEYS);
        fixture_compact(&fixture, fixture.end - SEGMENT_RECORDS);
        const struct segment_paths first = find_paths(&fixture, 0);
        fixture_stop(&fixture);
        struct sim_disk *current = sim_disk_copy(disk_of(&fixture));
        sim_damage_delete_segment(disk_of(&fixture), first.log);
        fixture_resume(&fixture);
        CHECK_INT(fetch_error_at(&fixture, 0), PYR_ERR_CORRUPT);
        fixture_stop(&fixture);

        put_back_segment(&fixture, is_current ? current : old, &first, true);
        fixture_resume(&fixture);

        CHECK_INT(fetch_error_at(&fixture, 0), is_current ? PYR_OK : PYR_ERR_CORRUPT);
        CHECK_INT(fixture_accept_loss(&fixture) == 0, is_current);
        sim_disk_destroy(old);
        sim_disk_destroy(current);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* The WAL still has the newest records, so the start in between reassembles a segment of them. */
TEST(repeated_damage, logs_that_are_put_back_without_their_indexes_lose_nothing)
{
    struct fixture fixture;
    static struct segment_paths paths[5];
    start_with_records(&fixture, RECORDS);
    fixture_stop(&fixture);
    fixture_resume(&fixture);
    fixture_produce(&fixture, 2 * SEGMENT_RECORDS);
    fixture_run_s(&fixture, 10);
    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        paths[index] = find_paths(&fixture, ((int64_t)index * SEGMENT_RECORDS) + 10);
    }
    fixture_shut_down(&fixture);
    struct sim_disk *complete = sim_disk_copy(disk_of(&fixture));
    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        sim_damage_delete_segment(disk_of(&fixture), paths[index].log);
    }
    fixture_resume(&fixture);
    CHECK_INT(fetch_error_at(&fixture, 0), PYR_ERR_CORRUPT);
    fixture_shut_down(&fixture);

    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        fixture_put_back(&fixture, paths[index].log, sim_damage_read(complete, paths[index].log));
    }
    fixture_resume(&fixture);

    for (int64_t offset = 0; offset < fixture.end; offset++) {
        CHECK_INT(fetch_error_at(&fixture, offset), PYR_OK);
    }
    sim_disk_destroy(complete);
    cluster_sim_destroy(fixture.cluster);
}

/* Its snapshot goes with it, so the missing files block the state. */
TEST(repeated_damage, a_directory_that_was_moved_away_can_be_put_back)
{
    struct fixture fixture;
    char path[PATH_BYTES_MAX];
    start_with_records(&fixture, RECORDS);
    const struct segment_paths first = find_paths(&fixture, 0);
    fixture_stop(&fixture);
    struct sim_disk *complete = sim_disk_copy(disk_of(&fixture));
    sim_damage_delete_parent(disk_of(&fixture), first.log);
    fixture_resume(&fixture);
    fixture_run_s(&fixture, 30);
    CHECK(strstr(fixture.message, "most writes fail meanwhile"));
    fixture_shut_down(&fixture);

    for (size_t index = 0; index < sim_disk_file_count(complete); index++) {
        (void)sim_disk_file(complete, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (strstr(path, "left-0/0")) {
            fixture_put_back(&fixture, path, sim_damage_read(complete, path));
        }
    }
    fixture_resume(&fixture);

    for (int64_t offset = 0; offset < fixture.end; offset++) {
        CHECK_INT(fetch_error_at(&fixture, offset), PYR_OK);
    }
    fixture_produce(&fixture, 1);
    sim_disk_destroy(complete);
    cluster_sim_destroy(fixture.cluster);
}

static void note_stale_finding(void *ctx, const void *result)
{
    const struct verify_result *verified = result;

    if (verified->kind == VERIFY_RESULT_FINDING &&
        strstr(verified->as.finding, "a start rejects")) {
        *(bool *)ctx = true;
    }
}

/* Run `pyralog log verify` on the stopped node. */
static bool verify_finds_stale_files(struct fixture *fixture)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk_of(fixture)});
    struct offline offline;
    struct pyr_error error;
    bool is_found = false;
    const struct reporter reporter = {.ctx = &is_found, .on_result = note_stale_finding};

    CHECK_INT(offline_open_in(sim_io(sim), "/data", &offline, &error), PYR_OK);
    CHECK_INT(offline_verify(&offline, reporter, &(struct verify_totals){0}, &error), PYR_OK);
    offline_close(&offline);
    sim_destroy(sim);
    return is_found;
}

/* SEG-25 */
TEST(repeated_damage, a_segment_from_before_an_accepted_loss_is_not_used)
{
    struct fixture fixture;
    start_with_records(&fixture, RECORDS);
    const struct segment_paths first = find_paths(&fixture, 0);
    fixture_stop(&fixture);
    struct sim_disk *earlier = sim_disk_copy(disk_of(&fixture));
    fixture_inflict(&fixture, first.log, DAMAGE_BIT, 5000);
    fixture_resume(&fixture);
    CHECK_INT(fetch_error_at(&fixture, 4), PYR_ERR_CORRUPT);
    CHECK_INT(fixture_accept_loss(&fixture), 1);
    fixture_stop(&fixture);

    put_back_segment(&fixture, earlier, &first, true);
    CHECK(verify_finds_stale_files(&fixture));
    fixture_resume(&fixture);

    CHECK_INT(fetch_error_at(&fixture, 4), PYR_ERR_CORRUPT);
    sim_disk_destroy(earlier);
    cluster_sim_destroy(fixture.cluster);
}

static bool warns_of(struct fixture *fixture, const char *warning)
{
    const struct broker_shard *broker = cluster_sim_broker(fixture->cluster, 0, 0);

    for (uint32_t index = 0; index < broker->health.count; index++) {
        if (strcmp(broker->health.series[index].activity, warning) == 0) {
            return true;
        }
    }
    return false;
}

/* Delete both copies of the snapshot while the node is stopped. The log must go on at its end. */
static void check_loss_of_snapshot(struct fixture *fixture)
{
    fixture_stop(fixture);
    sim_damage_delete(disk_of(fixture), "/data/keys-0/replica.state");
    sim_damage_delete(disk_of(fixture), "/data/keys-0/replica.state.copy");
    fixture_resume(fixture);

    CHECK(fixture->has_lost_state);
    CHECK(warns_of(fixture, "producer_state_lost"));
    CHECK_INT(fetch_error_at(fixture, fixture->end - 1), PYR_OK);
    fixture_produce(fixture, 1);

    fixture->has_lost_state = false;
    fixture_stop(fixture);
    fixture_resume(fixture);
    CHECK(!fixture->has_lost_state);
    fixture_produce(fixture, 1);
    cluster_sim_destroy(fixture->cluster);
}

static void trim_log(struct fixture *fixture, int64_t offset)
{
    const struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = fixture->log, .offset = offset, .timeout_ms = 1000}};

    CHECK_INT(fixture_ask(fixture, trim).as.outcome.error, PYR_OK);
    fixture_run_s(fixture, 60);
}

static void start_with_trimmed_log(struct fixture *fixture)
{
    fixture_start(fixture, "keys", (struct sim_settings){0});
    fixture_produce(fixture, RECORDS);
    trim_log(fixture, SEGMENT_RECORDS + 5);
}

TEST(repeated_damage, a_trimmed_log_opens_without_its_snapshot_and_says_so)
{
    struct fixture fixture;
    start_with_trimmed_log(&fixture);

    check_loss_of_snapshot(&fixture);
}

TEST(repeated_damage, a_trimmed_log_opens_with_a_snapshot_that_is_ahead_of_it)
{
    static const char *const paths[] = {"/data/keys-0/replica.state",
                                        "/data/keys-0/replica.state.copy"};
    struct fixture fixture;
    start_with_trimmed_log(&fixture);
    fixture_stop(&fixture);
    struct sim_disk *earlier = sim_disk_copy(disk_of(&fixture));
    fixture_resume(&fixture);
    fixture_produce(&fixture, RECORDS);
    trim_log(&fixture, RECORDS + 5);
    fixture_stop(&fixture);
    const struct bytes_mut later[] = {sim_damage_read(disk_of(&fixture), paths[0]),
                                      sim_damage_read(disk_of(&fixture), paths[1])};

    cluster_sim_disk_restore(fixture.cluster, 0, earlier);
    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        fixture_put_back(&fixture, paths[index], later[index]);
    }
    fixture_resume(&fixture);

    CHECK(fixture.has_lost_state);
    fixture.end = RECORDS;
    fixture_produce(&fixture, 1);
    sim_disk_destroy(earlier);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, a_compacted_log_opens_without_its_snapshot_and_says_so)
{
    struct fixture fixture;
    fixture_start(
        &fixture, "keys",
        (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT, .dirty_percent = 1});
    /* Each start adds an internal entry. Compaction leaves one placeholder for them all. */
    for (int turn = 0; turn < 3; turn++) {
        fixture_produce(&fixture, 1);
        fixture_stop(&fixture);
        fixture_resume(&fixture);
    }
    fixture_produce(&fixture, 2 * KEYS);
    fixture_compact(&fixture, KEYS + SEGMENT_RECORDS);

    check_loss_of_snapshot(&fixture);
}

/* Recovery has finished, and the replica has yet to read its log. */
TEST(repeated_damage, a_replica_opens_if_its_files_fail_right_after_recovery)
{
    for (int is_deleted = 0; is_deleted < 2; is_deleted++) {
        struct fixture fixture;
        /* A node survives the deletion only of a sealed segment. */
        start_with_records(&fixture, is_deleted ? 2 * SEGMENT_RECORDS : SEGMENT_RECORDS / 2);
        const struct segment_paths paths = find_paths(&fixture, 0);
        fixture_shut_down(&fixture);
        cluster_sim_start(fixture.cluster, 0);

        if (is_deleted) {
            fixture_inflict(&fixture, paths.log, DAMAGE_DELETED, 0);
        } else {
            fixture_inflict(&fixture, paths.digest, DAMAGE_SECTOR, digest_entry_position(1));
        }
        fixture_run_s(&fixture, 20);

        fixture_produce(&fixture, 1);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(repeated_damage, a_log_that_starts_inside_a_batch_survives_the_loss_of_its_directory)
{
    const struct sim_txn_request produce = {.api = KAFKA_API_Produce, .record_count = 3};
    struct fixture fixture;
    start_with_records(&fixture, SEGMENT_RECORDS + 5);
    struct txn_client client = {.cluster = fixture.cluster, .nodes = 1, .prng = prng_of(1, 0)};
    CHECK_INT(txn_client_call(&client, &produce), KAFKA_NONE);
    const struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = fixture.log, .offset = fixture.end + 1, .timeout_ms = 1000}};
    CHECK_INT(fixture_ask(&fixture, trim).as.outcome.error, PYR_OK);
    fixture.end += produce.record_count;
    fixture_run_s(&fixture, 60);
    const struct segment_paths paths = find_paths(&fixture, SEGMENT_RECORDS + 5);
    fixture_shut_down(&fixture);

    sim_damage_delete_parent(disk_of(&fixture), paths.log);
    fixture_resume(&fixture);

    fixture_produce(&fixture, 1);
    txn_client_deinit(&client);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, compaction_has_an_unreadable_index_rebuilt)
{
    struct fixture fixture;
    fixture_start(
        &fixture, "keys",
        (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT, .dirty_percent = 1});
    fixture_produce(&fixture, KEYS + SEGMENT_RECORDS + 5);
    fixture_run_s(&fixture, 60);

    fixture_inflict(&fixture, find_paths(&fixture, 0).digest, DAMAGE_SECTOR, 0);
    fixture_produce(&fixture, 2 * KEYS);
    fixture_run_s(&fixture, 120);

    CHECK(fixture_partition(&fixture)->cleaned.end > INT64_C(2) * KEYS);
    cluster_sim_destroy(fixture.cluster);
}

/* Each flush of that log is followed by a sync, which first backs up the last block. */
TEST(repeated_damage, a_node_stops_although_a_full_disk_keeps_it_from_syncing_its_metadata)
{
    const struct sim_fault fault = {.kind = SIM_WRITE,
                                    .name = "__meta-0/00000000000000000000.digest",
                                    .position_end = digest_entry_position(1),
                                    .times = UINT64_MAX,
                                    .error = ENOSPC};
    struct fixture fixture;
    start_with_records(&fixture, 1);
    cluster_sim_disk_fault(fixture.cluster, 0, &fault);
    IGNORE_ERROR(ask_create(fixture.cluster, 1, "other", 9), "the disk's fault may fail it");

    fixture_shut_down(&fixture);

    fixture_resume(&fixture);
    fixture_produce(&fixture, 1);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, a_start_on_a_full_disk_gives_up_no_intact_records)
{
    struct fixture fixture;
    struct pyr_error error;
    start_with_records(&fixture, RECORDS);
    const struct segment_paths first = find_paths(&fixture, 0);
    fixture_stop(&fixture);
    fixture_inflict(&fixture, first.log, DAMAGE_BIT, 5000);
    fixture_inflict(&fixture, first.digest, DAMAGE_DELETED, 0);
    cluster_sim_fill_disk(fixture.cluster, 0, 0);

    CHECK_INT(cluster_sim_try_start(fixture.cluster, 0, &error), PYR_ERR_DISK_FULL);

    CHECK(strstr(error.message, "free space for a copy"));
    cluster_sim_fill_disk(fixture.cluster, 0, UINT64_MAX);
    fixture_resume(&fixture);
    CHECK_INT(fixture_accept_loss(&fixture), 1);
    cluster_sim_destroy(fixture.cluster);
}

/* The crash tears the last block of the second copy. Nobody checks it before the first is lost. */
TEST(repeated_damage, a_second_copy_that_a_crash_has_torn_restores_the_first)
{
    static const char path[] = "/data/__meta-0/00000000000000000000.log";
    struct fixture fixture;
    start_with_records(&fixture, 1);
    for (uint8_t topic = 0; topic < 40; topic++) {
        const char name[] = {'t', (char)('0' + (topic / 10)), (char)('0' + (topic % 10)), '\0'};
        CHECK_INT(ask_create(fixture.cluster, 1, name, topic + 2), PYR_OK);
    }
    fixture_shut_down(&fixture);
    int64_t bytes = sim_damage_used_bytes(disk_of(&fixture), path);
    CHECK(bytes > BLOCK_BYTES);
    fixture_inflict(&fixture, "/data/__meta-0/00000000000000000000.log.copy", DAMAGE_BIT,
                    bytes - 1);

    fixture_inflict(&fixture, path, DAMAGE_DELETED, 0);
    cluster_sim_start(fixture.cluster, 0);
    fixture_run_s(&fixture, 30);

    CHECK_TEXT(fixture.message, "");
    fixture_produce(&fixture, 1);
    cluster_sim_destroy(fixture.cluster);
}

/* The first segment is reassembled up to the last, at whose start the original hash is unknown. */
TEST(repeated_damage, the_last_segment_keeps_its_records_if_the_hash_at_its_start_is_lost)
{
    struct fixture fixture;
    start_with_records(&fixture, RECORDS);
    fixture_damage_while_stopped(&fixture, 10, DAMAGE_BIT, 5000);
    CHECK_INT(fetch_error_at(&fixture, 4), PYR_ERR_CORRUPT);
    CHECK_INT(fixture_accept_loss(&fixture), 1);
    const struct segment_paths first = find_paths(&fixture, 0);
    const struct segment_paths middle = find_paths(&fixture, SEGMENT_RECORDS + 10);
    const struct segment_paths last = find_paths(&fixture, RECORDS - 1);
    fixture_stop(&fixture);

    fixture_inflict(&fixture, first.digest, DAMAGE_ZEROS, 0);
    sim_damage_delete_segment(disk_of(&fixture), middle.log);
    fixture_inflict(&fixture, last.digest, DAMAGE_DELETED, 0);
    fixture_resume(&fixture);

    CHECK_INT(fetch_error_at(&fixture, RECORDS - 1), PYR_OK);
    CHECK_INT(fixture_accept_loss(&fixture), SEGMENT_RECORDS);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, the_wal_repairs_a_segment_more_than_once)
{
    struct fixture fixture;
    start_with_records(&fixture, RECORDS);
    const struct segment_paths first = find_paths(&fixture, 0);

    for (int turn = 0; turn < 3; turn++) {
        partition_drop_cache(fixture_partition(&fixture));
        fixture_inflict(&fixture, first.log, DAMAGE_BIT, 4500);
        IGNORE_ERROR(fetch_error_at(&fixture, 4), "the read only finds the damage");
        fixture_run_s(&fixture, 5);

        CHECK_INT(fixture_partition(&fixture)->replica->counts.repairs, turn + 1);
        CHECK_INT(fetch_error_at(&fixture, 4), PYR_OK);
        CHECK(!replica_is_damaged(fixture_partition(&fixture)->replica));
    }
    CHECK_TEXT(fixture.message, "");
    cluster_sim_destroy(fixture.cluster);
}

/* LOS-1: after the report, one record becomes readable again, and another one is damaged. */
TEST(repeated_damage, accepting_one_loss_does_not_drop_another_of_the_same_size)
{
    struct fixture fixture;
    start_with_records(&fixture, RECORDS);
    const struct wire_message accept = {.kind = WIRE_ACCEPT_LOSS,
                                        .as.accept_loss.log = fixture.log};
    fixture_damage_while_stopped(&fixture, 10, DAMAGE_BIT, 4500);
    CHECK_INT(fetch_error_at(&fixture, 4), PYR_ERR_CORRUPT);
    fixture_run_s(&fixture, 1);
    const struct segment_paths paths = find_paths(&fixture, 0);

    fixture_inflict(&fixture, paths.log, DAMAGE_BIT, 4500);
    fixture_inflict(&fixture, paths.log, DAMAGE_BIT, 14200);
    CHECK_INT(fixture_ask(&fixture, accept).as.accept_loss_response.first, 4);
    fixture_run_s(&fixture, 30);

    CHECK_INT(fetch_error_at(&fixture, 14), PYR_ERR_CORRUPT);
    CHECK_INT(fixture_accept_loss(&fixture), 1);
    CHECK_INT(fetch_error_at(&fixture, 4), PYR_OK);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, an_index_from_before_a_compaction_costs_no_records)
{
    struct fixture fixture;
    fixture_start(
        &fixture, "keys",
        (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT, .dirty_percent = 1});
    fixture_produce(&fixture, SEGMENT_RECORDS + 1);
    fixture_run_s(&fixture, 10);
    const struct segment_paths first = find_paths(&fixture, 0);
    const struct bytes_mut original = sim_damage_read(disk_of(&fixture), first.digest);
    fixture.key_shift = KEYS - 6;
    fixture_produce(&fixture, SEGMENT_RECORDS + 1);
    fixture_compact(&fixture, INT64_C(2) * SEGMENT_RECORDS);
    fixture_stop(&fixture);

    fixture_put_back(&fixture, first.digest, original);
    fixture_resume(&fixture);

    CHECK_INT(fetch_error_at(&fixture, 0), PYR_OK);
    CHECK_INT(fetch_error_at(&fixture, 12), PYR_OK);
    CHECK_INT(fixture_accept_loss(&fixture), 0);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, an_index_from_before_segments_were_merged_costs_no_records)
{
    struct fixture fixture;
    free(start_with_compacted_end(&fixture).data);
    const struct segment_paths first = find_paths(&fixture, 0);
    const struct bytes_mut original = sim_damage_read(disk_of(&fixture), first.digest);
    for (int round = 0; round < 2; round++) {
        fixture_produce(&fixture, 2 * KEYS);
        fixture_compact(&fixture, fixture.end - SEGMENT_RECORDS);
    }
    CHECK_TEXT(find_paths(&fixture, SEGMENT_RECORDS + 10).log, first.log);
    fixture_stop(&fixture);

    fixture_put_back(&fixture, first.digest, original);
    fixture_resume(&fixture);

    CHECK_INT(fetch_error_at(&fixture, 0), PYR_OK);
    CHECK_INT(fixture_accept_loss(&fixture), 0);
    cluster_sim_destroy(fixture.cluster);
}

/* The loss must not be measured, and accepted, before the index has been rebuilt. */
TEST(repeated_damage, an_older_index_under_a_running_node_costs_no_records)
{
    const struct wire_config_change change = {.name = ask_text("storage.accept_loss"),
                                              .value = ask_text("true")};
    struct wire_message alter = {.kind = WIRE_CONFIG_ALTER,
                                 .as.config_alter = {.request = {{2}},
                                                     .timeout_ms = 5000,
                                                     .configs = &change,
                                                     .config_count = 1}};
    struct fixture fixture;
    free(start_with_compacted_end(&fixture).data);
    const struct segment_paths first = find_paths(&fixture, 0);
    const struct bytes_mut original = sim_damage_read(disk_of(&fixture), first.digest);
    fixture.key_shift = KEYS - 15;
    fixture_produce(&fixture, SEGMENT_RECORDS + 1);
    fixture_compact(&fixture, INT64_C(3) * SEGMENT_RECORDS);
    fixture_stop(&fixture);
    fixture_resume(&fixture);
    CHECK_INT(ask_topic_change(fixture.cluster, 1, &alter), PYR_OK);

    fixture_put_back(&fixture, first.digest, original);
    IGNORE_ERROR(fetch_error_at(&fixture, 0), "the read only starts a check");
    fixture_run_s(&fixture, 30);

    CHECK_INT(fetch_error_at(&fixture, 0), PYR_OK);
    CHECK_INT(replica_counts(fixture_partition(&fixture)->replica)->losses, 0);
    cluster_sim_destroy(fixture.cluster);
}

TEST(repeated_damage, an_index_from_before_a_gap_was_dropped_costs_no_records)
{
    struct fixture fixture;
    start_with_records(&fixture, RECORDS);
    const struct segment_paths first = find_paths(&fixture, 0);
    const struct bytes_mut original = sim_damage_read(disk_of(&fixture), first.digest);
    fixture_damage_while_stopped(&fixture, 0, DAMAGE_BIT, 5000);
    CHECK_INT(fetch_error_at(&fixture, 4), PYR_ERR_CORRUPT);
    CHECK_INT(fixture_accept_loss(&fixture), 1);
    fixture_stop(&fixture);

    fixture_put_back(&fixture, first.digest, original);
    fixture_resume(&fixture);

    for (int64_t offset = 0; offset < SEGMENT_RECORDS; offset++) {
        CHECK_INT(fetch_error_at(&fixture, offset), PYR_OK);
    }
    CHECK_INT(fixture_accept_loss(&fixture), 0);
    cluster_sim_destroy(fixture.cluster);
}

/* Its batches have the right offsets, epochs and checksums. Only the running hash tells. */
TEST(repeated_damage, the_last_segment_of_another_log_is_not_served)
{
    struct fixture other;
    fixture_start(&other, "keys", (struct sim_settings){0});
    other.key_shift = 1;
    fixture_produce(&other, RECORDS);
    fixture_run_s(&other, 10);
    const struct segment_paths last = find_paths(&other, RECORDS - 1);
    fixture_stop(&other);
    struct fixture fixture;
    fixture_start(&fixture, "keys", (struct sim_settings){0});
    fixture_produce(&fixture, RECORDS);
    fixture_stop(&fixture);

    fixture_put_back(&fixture, last.log, sim_damage_read(disk_of(&other), last.log));
    fixture_inflict(&fixture, last.digest, DAMAGE_DELETED, 0);
    fixture_resume(&fixture);

    CHECK_INT(fetch_error_at(&fixture, (2 * SEGMENT_RECORDS) + 1), PYR_ERR_CORRUPT);
    cluster_sim_destroy(other.cluster);
    cluster_sim_destroy(fixture.cluster);
}
