/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a single node with several faults at once, or with one at an awkward moment. The repair
 * profile (test/sim/cluster_repair) has found these cases.
 */
#include <errno.h>
#include <stdio.h>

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
    const char *why = NULL;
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

/* Recovery has finished, and the replica has yet to read its log. */
TEST(repeated_damage, a_replica_opens_if_its_files_fail_right_after_recovery)
{
    for (int is_deleted = 0; is_deleted < 2; is_deleted++) {
        struct fixture fixture;
        start_with_records(&fixture, SEGMENT_RECORDS / 2);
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
    fixture_start(&fixture, "keys",
                  (struct sim_settings){.cleanup_policy = PYR_CLEANUP_COMPACT, .dirty_percent = 1});
    fixture_produce(&fixture, KEYS + SEGMENT_RECORDS + 5);
    fixture_run_s(&fixture, 60);

    fixture_inflict(&fixture, find_paths(&fixture, 0).digest, DAMAGE_SECTOR, 0);
    fixture_produce(&fixture, 2 * KEYS);
    fixture_run_s(&fixture, 120);

    CHECK(fixture_partition(&fixture)->cleaned.end > 2 * KEYS);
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
    (void)ask_create(fixture.cluster, 1, "other", 9);

    fixture_shut_down(&fixture);

    fixture_resume(&fixture);
    fixture_produce(&fixture, 1);
    cluster_sim_destroy(fixture.cluster);
}
