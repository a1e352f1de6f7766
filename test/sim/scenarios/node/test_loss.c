/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a single node does about damaged records, of which it has no other copy.
 *
 * Covers partition/replica/loss.c, partition/log/loss_scan.c, partition/log/wal_cursor.c,
 * segment/repair/reassemble.c, segment/repair/intact_scan.c and node/replica/damage.c.
 */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/service/access_ops.h"
#include "node/shard/hosted_partition.h"
#include "partition/replica/internal.h"
#include "sim/io/damage.h"
#include "sim/scenarios/node/loss_fixture.h"

/* What a consumer gets when it fetches each offset. */
struct survey {
    int64_t failed_count;
    int64_t first_failed;
    int64_t skipped_count;
};

static struct survey survey(struct fixture *fixture)
{
    struct survey found = {.first_failed = -1};

    for (int64_t offset = 0; offset < fixture->end; offset++) {
        const struct wire_message response = fixture_ask(
            fixture, (struct wire_message){
                         .kind = WIRE_FETCH,
                         .as.fetch = {.log = fixture->log, .offset = offset, .bytes_max = 1}});
        if (response.as.fetch_response.error == PYR_OK) {
            found.skipped_count += !begins_with_record(response.payload, offset);
        } else if (found.failed_count++ == 0) {
            found.first_failed = offset;
        }
    }
    return found;
}

/* Check that the node serves all but @lost_max records, reports those, and can give them up. */
static void check_loss(struct fixture *fixture, int64_t lost_max)
{
    char first[32];

    fixture_produce(fixture, 2);
    const struct survey damaged = survey(fixture);
    fixture_run_s(fixture, 20);
    CHECK(damaged.failed_count <= lost_max);
    CHECK_INT(damaged.skipped_count, 0);
    CHECK_INT(survey(fixture).failed_count, damaged.failed_count);
    (void)snprintf(first, sizeof first, " %d", (int)damaged.first_failed);
    CHECK(damaged.failed_count == 0 || strstr(fixture->message, first));

    CHECK_INT(fixture_accept_loss(fixture), damaged.failed_count);
    for (int turn = 0; turn < 2; turn++) {
        fixture_produce(fixture, 2);
        const struct survey dropped = survey(fixture);
        CHECK_INT(dropped.failed_count, 0);
        CHECK_INT(dropped.skipped_count, damaged.failed_count);
        cluster_sim_crash(fixture->cluster, 0);
        fixture_resume(fixture);
    }
}

static int64_t lost_max_of(enum damage damage)
{
    if (damage == DAMAGE_BIT) {
        return 1;
    }
    return damage < DAMAGE_CUT ? BLOCK_RECORDS : SEGMENT_RECORDS;
}

/* A node exits if its active segment is truncated. test_damage_matrix.c covers that. */
static bool would_exit(struct fixture *fixture, const char *path, enum damage damage)
{
    return damage == DAMAGE_CUT && cluster_sim_is_writing(fixture->cluster, 0, path);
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
        fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        fixture_produce(&fixture, RECORDS);

        fixture_damage_while_stopped(&fixture, offset, damage, positions[turn / DAMAGE_COUNT / 3]);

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
        fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        fixture_produce(&fixture, RECORDS);
        fixture_stop(&fixture); /* This empties the write cache, as time would. */
        fixture_resume(&fixture);
        fixture_find_segment(&fixture, (int64_t)(turn / DAMAGE_DELETED) * (RECORDS / 2), path);
        if (would_exit(&fixture, path, damage)) {
            cluster_sim_destroy(fixture.cluster);
            continue;
        }

        fixture_inflict(&fixture, path, damage, 2 * (int64_t)BLOCK_BYTES);

        CHECK(survey(&fixture).failed_count > 0);
        check_loss(&fixture, lost_max_of(damage));
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, damage_that_goes_away_costs_nothing)
{
    struct fixture fixture;
    char path[PATH_BYTES_MAX];
    fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    fixture_produce(&fixture, RECORDS);
    fixture_damage_while_stopped(&fixture, 0, DAMAGE_BIT, BLOCK_BYTES);
    CHECK_INT(survey(&fixture).failed_count, 1);
    fixture_run_s(&fixture, 20);

    fixture_find_segment(&fixture, 0, path);
    fixture_inflict(&fixture, path, DAMAGE_BIT, BLOCK_BYTES);
    fixture_run_s(&fixture, 20);

    CHECK_INT(fixture_accept_loss(&fixture), 0);
    CHECK_INT(survey(&fixture).failed_count, 0);
    CHECK_INT(survey(&fixture).skipped_count, 0);
    cluster_sim_destroy(fixture.cluster);
}

TEST(loss, records_come_back_from_the_wal_before_and_after_a_checkpoint)
{
    for (int turn = 0; turn < DAMAGE_DELETED * 3; turn++) {
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        fixture_produce(&fixture, RECORDS);
        if (turn % 3 > 0) {
            shard_checkpoint_request(fixture_partition(&fixture)->shard);
        }
        fixture_run_s(&fixture, 10);
        CHECK_INT(fixture_partition(&fixture)->checkpoint.durable.end > 0, turn % 3 > 0);
        partition_drop_cache(fixture_partition(&fixture));
        fixture_find_segment(&fixture, (int64_t)(turn / DAMAGE_DELETED) * (RECORDS / 2), path);
        if (would_exit(&fixture, path, (enum damage)(turn % DAMAGE_DELETED))) {
            cluster_sim_destroy(fixture.cluster);
            continue;
        }

        fixture_inflict(&fixture, path, (enum damage)(turn % DAMAGE_DELETED),
                        2 * (int64_t)BLOCK_BYTES);
        (void)survey(&fixture);
        fixture_run_s(&fixture, 5);

        CHECK_INT(fixture_partition(&fixture)->replica->counts.repairs, 1);
        CHECK_TEXT(fixture.message, "");
        check_loss(&fixture, 0);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, a_lookup_by_time_finds_the_last_records_after_their_repair)
{
    enum { COUNT = 9, POSITION = 8000 }; /* In the last interval, before the last block. */
    struct fixture fixture;
    struct segment_view view;
    char path[PATH_BYTES_MAX];
    int64_t offset = -1;
    fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    fixture_produce(&fixture, COUNT - 1);
    fixture.timestamp_ms = 2 * fixture.start_ms;
    fixture_produce(&fixture, 1);
    const struct partition *log = fixture_partition(&fixture);
    cluster_sim_wake(fixture.cluster, 0);
    (void)replica_snapshot_covers(log->replica, log->offset_committed);
    fixture_run_s(&fixture, 1);
    fixture_damage_while_stopped(&fixture, 0, DAMAGE_BIT, POSITION);
    fixture_find_segment(&fixture, 0, path);
    fixture_inflict(&fixture, path, DAMAGE_BIT, POSITION);
    struct segment_log *segments = fixture_partition(&fixture)->segments;

    CHECK_INT(segment_log_view_time(segments, fixture.timestamp_ms, &view, nullptr), PYR_OK);
    CHECK_INT(segment_view_find_time(&view, fixture.timestamp_ms, &offset, nullptr), PYR_OK);

    CHECK_INT(view.info.identity.offset_base, 0);
    segment_log_view_release(segments, &view);
    cluster_sim_destroy(fixture.cluster);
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
        const struct bytes batch = fixture_ask(fixture, request).payload;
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
    enum pyr_err err = fixture_ask(fixture, request).as.fill_loss_response.error;

    fixture_run_s(fixture, 20);
    return err;
}

/* Damage a block of a log that has been copied, and return the offsets that the node asks for. */
static struct wire_damaged_range start_with_copies(struct fixture *fixture, struct copies *copies)
{
    fixture_start(fixture, ASK_TOPIC, (struct sim_settings){0});
    for (int count = 0; count < RECORDS; count++) {
        fixture_produce(fixture, 1);
        fixture_run_s(fixture, 3); /* Puts clock records between the batches. */
    }
    copy_batches(fixture, copies);
    fixture_damage_while_stopped(fixture, 0, DAMAGE_ZEROS, BLOCK_BYTES);
    const struct survey damaged = survey(fixture);
    fixture_run_s(fixture, 2);

    const struct wire_message query = {.kind = WIRE_FILL_LOSS, .as.fill_loss.log = fixture->log};
    const struct wire_fill_loss_response damage = fixture_ask(fixture, query).as.fill_loss_response;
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

/* Send the copy of the record at @offset, as a part of the fill of @range. */
static struct wire_fill_loss_response send_part(struct fixture *fixture,
                                                const struct copies *copies,
                                                struct wire_damaged_range range,
                                                int64_t offset)
{
    size_t position = copies->positions[offset];
    const struct wire_message request = {
        .kind = WIRE_FILL_LOSS,
        .as.fill_loss = {
            .log = fixture->log,
            .batches = {copies->data + position, copies->positions[offset + 1] - position},
            .position = (int64_t)(position - copies->positions[range.first]),
            .has_more = offset + 1 < range.end}};
    const struct wire_fill_loss_response response =
        fixture_ask(fixture, request).as.fill_loss_response;

    fixture_run_s(fixture, 1);
    return response;
}

/* The node keeps all parts but the last in a file. */
TEST(loss, copies_arrive_in_parts_and_are_not_used_if_their_file_is_damaged)
{
    static struct copies copies;
    struct fixture fixture;
    const struct wire_damaged_range range = start_with_copies(&fixture, &copies);

    CHECK_INT(send_part(&fixture, &copies, range, range.first + 1).error, PYR_ERR_INVALID);
    for (int64_t offset = range.first; offset < range.end - 1; offset++) {
        CHECK(send_part(&fixture, &copies, range, offset).has_taken_batches);
    }
    CHECK(sim_disk_flip(cluster_sim_disk(fixture.cluster, 0),
                        "/data/" ASK_TOPIC "-0/" SEGMENT_FILL_FILE_NAME,
                        (int64_t)copies.positions[1] + 100, 0));
    CHECK(send_part(&fixture, &copies, range, range.end - 1).has_taken_batches);
    fixture_run_s(&fixture, 20);
    CHECK_INT(survey(&fixture).failed_count, range.end - range.first);

    fixture_run_s(&fixture, 60);
    for (int64_t offset = range.first; offset < range.end; offset++) {
        CHECK(send_part(&fixture, &copies, range, offset).has_taken_batches);
    }
    fixture_run_s(&fixture, 20);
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

TEST(loss, a_compacted_segment_takes_no_copies_from_a_backup)
{
    struct fixture fixture;
    fixture_start(&fixture, ASK_TOPIC,
                  (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT});
    fixture_produce(&fixture, 2 * RECORDS);
    fixture_compact(&fixture, RECORDS);
    fixture_damage_while_stopped(&fixture, fixture_partition(&fixture)->cleaned.end - 1, DAMAGE_BIT,
                                 BLOCK_BYTES);
    CHECK(survey(&fixture).failed_count > 0);
    fixture_run_s(&fixture, 2);
    struct wire_message request = {.kind = WIRE_FILL_LOSS, .as.fill_loss.log = fixture.log};

    CHECK_INT(fixture_ask(&fixture, request).as.fill_loss_response.error, PYR_ERR_UNSUPPORTED);

    fixture_run_s(&fixture, 20);
    CHECK(survey(&fixture).failed_count > 0);
    cluster_sim_destroy(fixture.cluster);
}

static bool warns_of_dropped_records(struct fixture *fixture)
{
    const struct health *health = &cluster_sim_broker(fixture->cluster, 0, 0)->health;

    for (uint32_t index = 0; index < health->count; index++) {
        if (strcmp(health->series[index].activity, "records_dropped") == 0) {
            return true;
        }
    }
    return false;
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
    fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    fixture_produce(&fixture, RECORDS);
    CHECK_INT(ask_topic_change(fixture.cluster, 1, &alter), PYR_OK);

    fixture_damage_while_stopped(&fixture, 0, DAMAGE_BIT, BLOCK_BYTES);
    (void)survey(&fixture);
    fixture_run_s(&fixture, 20);

    const struct survey found = survey(&fixture);
    CHECK_INT(found.failed_count, 0);
    CHECK_INT(found.skipped_count, 1);
    CHECK(strstr(fixture.message, "dropped the record at offset 4"));
    CHECK(warns_of_dropped_records(&fixture));

    /* The warning lasts for a week, even if the node is switched off meanwhile. */
    for (int days = 4; days <= 8; days += 4) {
        fixture_shut_down(&fixture);
        cluster_sim_skip(fixture.cluster, NS_PER_S * 3600 * 24 * 4);
        fixture_resume(&fixture);
        CHECK_INT(warns_of_dropped_records(&fixture), days < 7);
    }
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
    const struct wire_table_entries found = fixture_ask(fixture, request).as.table_entries;

    if (found.error != PYR_OK) {
        CHECK_INT(found.error, PYR_ERR_CORRUPT);
        return -1;
    }
    CHECK(bytes_equal(found.rows[0].value, fixture_value_at(found.rows[0].version)));
    return found.rows[0].version;
}

TEST(loss, a_table_has_an_older_value_only_after_the_loss_is_accepted)
{
    struct fixture fixture;
    fixture_start(
        &fixture, ASK_TOPIC,
        (struct sim_settings){.table = SIM_TABLE_ON, .cleanup_policy = TOPIC_CLEANUP_COMPACT});
    fixture_produce(&fixture, RECORDS);
    fixture_damage_while_stopped(&fixture, RECORDS, DAMAGE_BIT, BLOCK_BYTES);
    int64_t lost = survey(&fixture).first_failed;
    uint8_t key = (uint8_t)(lost % KEYS);
    CHECK(lost >= KEYS);
    fixture_run_s(&fixture, 20);
    CHECK_INT(version_of(&fixture, key), -1);

    CHECK_INT(fixture_accept_loss(&fixture), 1);
    fixture_run_s(&fixture, 5);

    CHECK(version_of(&fixture, key) < lost);
    CHECK_INT(version_of(&fixture, key + 1), lost + 1);
    cluster_sim_destroy(fixture.cluster);
}

/* -- Damage to a segment and its index -- */

#define TOPIC_DIR "/data/" ASK_TOPIC "-0"

enum index_damage { INDEX_HEADER, INDEX_ENTRY, INDEX_ALL_DELETED, INDEX_DAMAGE_COUNT };

static void delete_matching(struct fixture *fixture, const char *pattern)
{
    struct sim_disk *disk = cluster_sim_disk(fixture->cluster, 0);
    char path[PATH_BYTES_MAX];

    for (size_t index = sim_disk_file_count(disk); index-- > 0;) {
        (void)sim_disk_file(disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        if (fnmatch(pattern, path, 0) == 0) {
            CHECK_INT(disk_remove(disk, path), 0);
        }
    }
}

static void damage_index(struct fixture *fixture, const char *log_path, enum index_damage damage)
{
    char path[PATH_BYTES_MAX];

    (void)snprintf(path, sizeof path, "%.*sdigest", (int)(strlen(log_path) - strlen("log")),
                   log_path);
    if (damage == INDEX_ALL_DELETED) {
        delete_matching(fixture, TOPIC_DIR "/*.digest");
    } else {
        fixture_inflict(fixture, path, DAMAGE_BIT, damage == INDEX_HEADER ? 20 : DIGEST_ENTRIES_AT);
    }
}

/* Start a node, and give it records with clock records and a new epoch between them. */
static void start_with_internal_entries(struct fixture *fixture)
{
    fixture_start(fixture, ASK_TOPIC, (struct sim_settings){0});
    while (fixture->end < RECORDS) {
        fixture_produce(fixture, 5);
        fixture_run_s(fixture, 3);
        if (fixture->end == 25) {
            fixture_shut_down(fixture);
            fixture_resume(fixture);
        }
    }
    fixture_run_s(fixture, 10);
}

/* Start the node twice, because the second start finds new files with the old checkpoint. */
static void resume_and_crash(struct fixture *fixture)
{
    cluster_sim_start(fixture->cluster, 0);
    cluster_sim_crash(fixture->cluster, 0);
    fixture_resume(fixture);
}

/* SEG-21 */
TEST(loss, a_damaged_index_does_not_add_to_the_loss)
{
    static const enum damage damages[] = {DAMAGE_BIT, DAMAGE_ZEROS, DAMAGE_CUT};

    for (int turn = 0; turn < 2 * 3 * 3 * INDEX_DAMAGE_COUNT; turn += case_step() > 1 ? 7 : 1) {
        bool has_wal = turn % 2 == 1;
        enum damage damage = damages[turn / 2 % 3];
        enum index_damage index_damage = (enum index_damage)(turn / 18);
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        start_with_internal_entries(&fixture);
        fixture_find_segment(&fixture, (int64_t)(turn / 6 % 3) * 35, path);
        fixture_shut_down(&fixture);
        if (!has_wal) {
            delete_matching(&fixture, "*.wal");
        }

        fixture_inflict(&fixture, path, damage, BLOCK_BYTES);
        damage_index(&fixture, path, index_damage);
        resume_and_crash(&fixture);

        (void)survey(&fixture);
        fixture_run_s(&fixture, 5);
        int64_t lost_max = lost_max_of(damage);
        if (index_damage == INDEX_ENTRY && damage == DAMAGE_ZEROS && turn / 6 % 3 == 1) {
            lost_max += BLOCK_RECORDS; /* The entry marked the start of an epoch. */
        }
        check_loss(&fixture, has_wal ? 0 : lost_max);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, a_bad_sector_in_a_sealed_segment_without_an_index_costs_only_its_own_records)
{
    for (enum index_damage damage = 0; damage < INDEX_DAMAGE_COUNT; damage++) {
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        start_with_internal_entries(&fixture);
        fixture_find_segment(&fixture, 0, path);
        fixture_stop(&fixture);

        fixture_inflict(&fixture, path, DAMAGE_SECTOR, 2 * (int64_t)BLOCK_BYTES);
        damage_index(&fixture, path, damage);
        resume_and_crash(&fixture);

        check_loss(&fixture, BLOCK_RECORDS);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* A block of the index has the entries for 270 KiB of batches. The damage in the .log lies before
 * those batches, among them, or after them. */
SLOW_TEST(loss, a_bad_block_in_the_middle_of_an_index_does_not_add_to_the_loss)
{
    enum { LARGE_SEGMENT_BYTES = MIB, COUNT = 1120 };

    static const int64_t positions[] = {100 * KIB, 500 * KIB, 900 * KIB};
    int step = case_step() > 1 ? 7 : 1;

    for (int turn = 0; turn < 2 * 2 * (int)COUNT_OF(positions); turn += step) {
        bool is_running = turn % 2 == 1;
        enum damage damage = turn / 2 % 2 == 0 ? DAMAGE_ZEROS : DAMAGE_SECTOR;
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        fixture_start(&fixture, ASK_TOPIC,
                      (struct sim_settings){.segment_bytes = LARGE_SEGMENT_BYTES});
        fixture_produce(&fixture, COUNT);
        fixture_run_s(&fixture, 10);
        fixture_find_segment(&fixture, 0, path);
        fixture_stop(&fixture);
        if (is_running) {
            fixture_resume(&fixture);
        }

        fixture_inflict(&fixture, path, damage, positions[turn / 4]);
        fixture_inflict(&fixture, TOPIC_DIR "/00000000000000000000.digest", damage,
                        DIGEST_ENTRIES_AT + BLOCK_BYTES);
        if (!is_running) {
            fixture_resume(&fixture);
        }
        (void)survey(&fixture);
        fixture_run_s(&fixture, 20);

        check_loss(&fixture, BLOCK_RECORDS);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* SEG-21. Both blocks of zeros have internal entries, so the offsets between them are uncertain. */
TEST(loss, records_between_two_gaps_keep_their_offsets_or_are_lost)
{
    for (enum damage damage = DAMAGE_BIT; damage <= DAMAGE_ZEROS; damage++) {
        struct fixture fixture;
        char path[PATH_BYTES_MAX];
        start_with_internal_entries(&fixture);
        fixture_find_segment(&fixture, 0, path);
        fixture_stop(&fixture);

        fixture_inflict(&fixture, path, damage, BLOCK_BYTES);
        fixture_inflict(&fixture, path, damage, 3 * (int64_t)BLOCK_BYTES);
        damage_index(&fixture, path, INDEX_HEADER);
        fixture_resume(&fixture);

        check_loss(&fixture, damage == DAMAGE_BIT ? 2 : 14);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* Accepting a loss compacts the segment. */
TEST(loss, a_compacted_segment_without_its_index_keeps_its_intact_batches)
{
    struct fixture fixture;
    char path[PATH_BYTES_MAX];
    start_with_internal_entries(&fixture);
    fixture_damage_while_stopped(&fixture, 0, DAMAGE_ZEROS, BLOCK_BYTES);
    int64_t dropped_count = survey(&fixture).failed_count;
    CHECK_INT(fixture_accept_loss(&fixture), dropped_count);
    fixture_find_segment(&fixture, 0, path);
    fixture_stop(&fixture);

    fixture_inflict(&fixture, path, DAMAGE_BIT, 2 * (int64_t)BLOCK_BYTES);
    damage_index(&fixture, path, INDEX_HEADER);
    fixture_resume(&fixture);

    CHECK_INT(fixture_accept_loss(&fixture), 1);
    CHECK_INT(survey(&fixture).skipped_count, dropped_count + 1);
    cluster_sim_destroy(fixture.cluster);
}

TEST(loss, a_deleted_directory_gets_back_what_the_wal_has)
{
    for (int old_count = 0; old_count <= 3; old_count += 3) {
        struct fixture fixture;
        fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        if (old_count > 0) {
            fixture_produce(&fixture, old_count);
            fixture_stop(&fixture);
            fixture_resume(&fixture);
        }
        fixture_produce(&fixture, RECORDS);
        fixture_shut_down(&fixture);

        delete_matching(&fixture, TOPIC_DIR "/*");
        CHECK_INT(disk_remove(cluster_sim_disk(fixture.cluster, 0), TOPIC_DIR), 0);
        if (old_count == 0) {
            delete_matching(&fixture, "/data/__meta-0/*");
            CHECK_INT(disk_remove(cluster_sim_disk(fixture.cluster, 0), "/data/__meta-0"), 0);
        }
        resume_and_crash(&fixture);

        CHECK_INT(survey(&fixture).failed_count, old_count);
        CHECK_INT(fixture_accept_loss(&fixture), old_count);
        fixture_produce(&fixture, 1);
        cluster_sim_destroy(fixture.cluster);
    }
}

/* A checkpoint lists a new log within milliseconds. Until then, only its first WAL entry does. */
TEST(loss, a_new_log_with_the_longest_name_survives_the_loss_of_its_directory)
{
    struct fixture fixture;
    char topic[TOPIC_NAME_BYTES_MAX + 1] = "";
    char name[LOG_NAME_BYTES_MAX];
    char dir[PATH_BYTES_MAX];
    int32_t leader = -1;
    memset(topic, 'n', TOPIC_NAME_BYTES_MAX);
    (void)snprintf(name, sizeof name, "%s-0", topic);
    (void)snprintf(dir, sizeof dir, "/data/%s", name);
    fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    struct shard *shard = fixture_partition(&fixture)->shard;
    uint64_t checkpoint_count = shard->checkpoint.count;
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{2}},
                                                      .name = ask_text(topic),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    CHECK_INT(fixture_ask(&fixture, create).as.outcome.error, PYR_OK);
    while (!logs_find_by_name(shard, name) || logs_find_by_name(shard, name)->epoch_durable == 0) {
        cluster_sim_run(fixture.cluster, NS_PER_US);
    }
    CHECK_INT(shard->checkpoint.count, checkpoint_count);
    cluster_sim_crash(fixture.cluster, 0);

    delete_matching(&fixture, "/data/nnn*/*");
    CHECK_INT(disk_remove(cluster_sim_disk(fixture.cluster, 0), dir), 0);
    resume_and_crash(&fixture);

    CHECK(ask_partition(fixture.cluster, 0, topic, &fixture.log, &leader));
    check_loss(&fixture, 0);
    cluster_sim_destroy(fixture.cluster);
}

/* -- The WAL -- */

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
                                       .as.access_alter = {.request = {{7, is_deletion}},
                                                           .timeout_ms = 5000,
                                                           .changes = &acl,
                                                           .change_count = 1}};
    const struct wire_message list = {.kind = WIRE_ACCESS_LIST};

    uint32_t count = fixture_ask(fixture, list).as.access_response.row_count;
    CHECK_INT(fixture_ask(fixture, alter).as.outcome.error, PYR_OK);
    return count;
}

/* FLU-1 */
TEST(loss, a_removed_permission_does_not_return_with_the_loss_of_the_wal)
{
    for (int restarts = 0; restarts < 2; restarts++) {
        struct fixture fixture;
        fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
        CHECK_INT(change_acl(&fixture, false), 0);
        fixture_stop(&fixture);
        fixture_resume(&fixture);
        CHECK_INT(change_acl(&fixture, true), 1);
        if (restarts > 0) { /* Recovery cuts the segments back to the checkpoint. */
            cluster_sim_run(fixture.cluster, NS_PER_MS);
            cluster_sim_crash(fixture.cluster, 0);
            cluster_sim_start(fixture.cluster, 0);
        }

        fixture_lose_wal(&fixture);

        const struct wire_message list = {.kind = WIRE_ACCESS_LIST};
        const struct wire_access_response found = fixture_ask(&fixture, list).as.access_response;
        CHECK_INT(found.error, PYR_OK);
        CHECK_INT(found.row_count, 0);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, an_inline_log_does_not_vanish_with_the_wal)
{
    struct fixture fixture;
    fixture_start_node(&fixture, ASK_TOPIC, (struct sim_settings){0}, 1);
    fixture_produce(&fixture, 1);
    fixture_run_s(&fixture, 1);
    CHECK(fixture_partition(&fixture)->is_inline);

    fixture_lose_wal(&fixture);

    CHECK_INT(survey(&fixture).skipped_count, 0);
    CHECK(fixture_accept_loss(&fixture) > 0);
    cluster_sim_destroy(fixture.cluster);
}

/* Debezium creates such topics. Only the node's own logs continue without a gap. */
TEST(loss, a_users_topic_gets_a_gap_whatever_its_name)
{
    static const char *const topics[] = {"__x", "__offsets-1"};

    for (size_t index = 0; index < COUNT_OF(topics); index++) {
        struct fixture fixture;
        fixture_start(&fixture, topics[index], (struct sim_settings){0});
        fixture_produce(&fixture, 1);

        fixture_lose_wal(&fixture);

        CHECK(strstr(fixture.message, topics[index]));
        CHECK(fixture_accept_loss(&fixture) > 0);
        cluster_sim_destroy(fixture.cluster);
    }
}

TEST(loss, a_lookup_by_time_does_not_pass_records_that_the_wal_has_lost)
{
    struct fixture fixture;
    struct segment_view view;
    int64_t offset = -1;
    fixture_start(&fixture, ASK_TOPIC, (struct sim_settings){0});
    fixture_produce(&fixture, 1);
    fixture_lose_wal(&fixture);
    struct segment_log *segments = fixture_partition(&fixture)->segments;

    CHECK_INT(segment_log_view_time(segments, fixture.start_ms, &view, nullptr), PYR_OK);
    CHECK_INT(segment_view_find_time(&view, fixture.start_ms, &offset, nullptr), PYR_ERR_CORRUPT);

    segment_log_view_release(segments, &view);
    cluster_sim_destroy(fixture.cluster);
}
