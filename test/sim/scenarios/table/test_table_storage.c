/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of served tables that are larger than their memory, and of their snapshots.
 *
 * Covers table/host/evicted_values.c and table/host/snapshot.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "kv/snapshot_format.h"
#include "lib/case.h"
#include "sim/scenarios/table/table_fixture.h"

/* -- Larger than memory -- */

enum { BIG_KEYS = 1500, BIG_BYTES = 4000, BIG_KEY_BYTES = 8 };

static const char *big_key(int number)
{
    static char key[BIG_KEY_BYTES];
    (void)snprintf(key, sizeof key, "%04u", (unsigned)number % BIG_KEYS);
    return key;
}

/* The value that is written as record number @version. */
static struct bytes big_value(int64_t version)
{
    static uint8_t value[BIG_BYTES];
    memset(value, (int)(version % 251), sizeof value);
    memcpy(value, &version, sizeof version);
    return (struct bytes){value, sizeof value};
}

/* Write the records [@first, @end) in batches of 5, with some internal entries between them. */
static void put_big(struct world *world, int first, int end)
{
    static uint8_t values[5][BIG_BYTES];
    char keys[5][BIG_KEY_BYTES];
    struct wire_table_change changes[5];
    struct wire_table_change failing = put_of("absent", "");
    failing.condition = PYR_KV_IF_PRESENT;
    for (int version = first; version < end; version += 5) {
        for (int index = 0; index < 5; index++) {
            memcpy(keys[index], big_key(version + index), BIG_KEY_BYTES);
            memcpy(values[index], big_value(version + index).data, BIG_BYTES);
            changes[index] = (struct wire_table_change){.key = ask_text(keys[index]),
                                                        .value = {values[index], BIG_BYTES}};
        }
        struct wire_message request = {.kind = WIRE_TABLE_WRITE, .as.table_write = world->next};
        request.as.table_write.changes = changes;
        request.as.table_write.change_count = 5;
        struct wire_table_write_response response =
            ask(world, world->leader, request).as.table_write_response;
        CHECK_INT(response.error, PYR_OK);
        world->next.sequence = response.sequence_next;
        CHECK(version % 35 != 0 || apply(world, failing).error == PYR_ERR_CONDITION);
    }
}

/* Check that a scan on node @number returns the last BIG_KEYS of the records below @end. */
static void expect_big(struct world *world, int32_t number, int end)
{
    struct wire_table_entries page = {.has_more = true};
    for (int count = 0; count < BIG_KEYS || page.has_more;) {
        page = scan(world, number,
                    (struct wire_table_scan){.after = ask_text(big_key(count - 1)),
                                             .has_after = count > 0});
        CHECK_INT(page.error, PYR_OK);
        CHECK(page.row_count > 0);
        for (uint32_t index = 0; index < page.row_count; index++, count++) {
            const struct wire_table_entry *row = &page.rows[index];
            CHECK(row->version >= end - BIG_KEYS && row->version % BIG_KEYS == count);
            CHECK(bytes_equal(row->value, big_value(row->version)));
        }
    }
}

static void get_big(struct world *world, int version)
{
    struct wire_table_entries found =
        lookup(world, world->leader, query_of(world, WIRE_LEVEL_LEADER), big_key(version));
    CHECK_INT(found.error, PYR_OK);
    CHECK(bytes_equal(found.rows[0].value, big_value(version)));
}

TEST(table_host, reads_evicted_values_from_the_log)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 16 * MIB,
                                              .segment_bytes = 256 * KIB,
                                              .dirty_percent = 1});
    put_big(&world, 0, BIG_KEYS);
    CHECK_INT(stat_of(&world, world.leader).values_on_disk, 0);
    world.settings.table_memory_bytes = 2 * MIB;
    alter(&world);
    struct wire_table_stat_response stat = stat_of(&world, world.leader);
    CHECK(stat.bytes <= 2 * MIB && stat.values_on_disk > BIG_KEYS / 2);

    put_big(&world, BIG_KEYS, BIG_KEYS + 500);
    expect_big(&world, world.leader, BIG_KEYS + 500);
    run_ms(&world, 120000);
    CHECK(hosted_on(&world, 0)->partition->cleaned.end > BIG_KEYS);
    for (int32_t number = 0; number < NODES; number++) {
        expect_big(&world, number, BIG_KEYS + 500);
    }
    for (int round = 0; round < 5; round++) {
        get_big(&world, 700);
    }
    stat = stat_of(&world, world.leader);
    CHECK(stat.hits >= 3 && stat.misses >= 1 && stat.values_admitted >= 1);
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, restarts_from_a_snapshot)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 3 * MIB});
    put_big(&world, 0, BIG_KEYS + 100);
    run_ms(&world, 2000);
    int64_t saved = stat_of(&world, 1).snapshot_version;
    CHECK(saved > BIG_KEYS / 2 && saved < BIG_KEYS + 100);
    restart_all(&world);
    CHECK_INT(stat_of(&world, 1).snapshot_version, saved);
    CHECK(table_of(hosted_on(&world, 1))->unsaved_bytes < BIG_KEYS / (size_t)2 * BIG_BYTES);
    for (int32_t number = 0; number < NODES; number++) {
        expect_big(&world, number, BIG_KEYS + 100);
    }
    put_big(&world, BIG_KEYS + 100, BIG_KEYS + 105);
    get_big(&world, BIG_KEYS + 104);
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, conditions_and_transactions_need_no_evicted_value)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 2 * MIB,
                                              .table_indexes = ask_text("v:bytes:0:8")});
    CHECK_INT(apply(&world, add_of("counter", 5)).sum, 5);
    put_big(&world, 0, BIG_KEYS);
    const struct kv_table *keys = table_of(hosted_on(&world, world.leader))->engine.table;
    int number = 0;
    while (!kv_table_newest(keys, ask_text(big_key(number)))->is_on_disk) {
        CHECK(++number < BIG_KEYS);
    }
    const char *key = big_key(number);
    int64_t version = number + 1;
    CHECK_INT(apply(&world, add_of("counter", 2)).sum, 7);
    CHECK_INT(apply(&world, add_of(key, 1)).error,
              PYR_ERR_INVALID); /* Its summary is no counter. */
    struct wire_table_change change = put_of(key, "new value");
    change.condition = PYR_KV_IF_ABSENT;
    CHECK_INT(apply(&world, change).error, PYR_ERR_CONDITION);
    change.condition = PYR_KV_IF_VERSION;
    change.version = version + 1;
    CHECK_INT(apply(&world, change).error, PYR_ERR_CONDITION);
    CHECK(kv_table_newest(keys, ask_text(key))->is_on_disk);

    /* A transaction that read the key and all others commits once, and then conflicts. */
    change.version = version;
    world.next.seen_keys = &(struct wire_table_seen_key){ask_text(key), version};
    world.next.seen_key_count = 1;
    world.next.seen_ranges =
        &(struct wire_table_seen_range){.key_count = BIG_KEYS + 1, .version_end = BIG_KEYS + 2};
    world.next.seen_range_count = 1;
    CHECK_INT(apply(&world, change).error, PYR_OK);
    CHECK_INT(apply(&world, put_of("other", "")).error, PYR_ERR_CONDITION);
    CHECK_TEXT(get(&world, world.leader, WIRE_LEVEL_LEADER, key), "=new value@1502");

    /* The index has lost the entry of the evicted value. */
    const struct wire_table_scan args = {.index = ask_text("v"), .is_keys_only = true};
    CHECK_INT(scan(&world, world.leader, args).row_count, BIG_KEYS + 1);
    cluster_sim_destroy(world.cluster);
}

/* -- Snapshots -- */

/* Stop node @number cleanly. */
static void stop(struct world *world, int32_t number)
{
    cluster_sim_stop(world->cluster, number);
    for (int round = 0; cluster_sim_is_up(world->cluster, number); round++) {
        CHECK(round < 100);
        run_ms(world, 100);
    }
}

static void start(struct world *world, int32_t number)
{
    cluster_sim_start(world->cluster, number);
    run_ms(world, 3000);
    settle(world, number);
}

TEST(table_host, restart_after_a_clean_stop_applies_only_a_short_tail)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 2 * MIB});
    put_big(&world, 0, 2 * BIG_KEYS);
    run_ms(&world, 2000);
    int32_t number = world.leader;
    int64_t saved = stat_of(&world, number).snapshot_version;
    int64_t tail = ((int64_t)2 * BIG_KEYS) - saved;
    CHECK(tail * BIG_BYTES <= 2 * MIB);
    stop(&world, number);
    start(&world, number);
    CHECK_INT(stat_of(&world, number).snapshot_version, saved);
    CHECK_INT(table_of(hosted_on(&world, number))->unsaved_bytes / BIG_BYTES / 100, tail / 100);
    expect_big(&world, number, 2 * BIG_KEYS);
    cluster_sim_destroy(world.cluster);
}

/* Store the path of the snapshot on node @number in @ret_path, and return its header. */
static struct kv_snapshot_header snapshot_of(struct world *world, int32_t number, char *ret_path)
{
    const struct hosted_partition *hosted = hosted_on(world, number);
    struct kv_snapshot_reader reader;
    char dir[PATH_BYTES_MAX];
    dir_path(hosted->broker->node->dir, hosted->partition->name, dir);
    segment_path_join(ret_path, dir, SEGMENT_TABLE_FILE_NAME);
    CHECK_INT(kv_snapshot_reader_open(&reader, hosted->broker->io, ret_path, nullptr), PYR_OK);
    kv_snapshot_reader_close(&reader);
    return reader.header;
}

enum damage {
    DAMAGE_NONE,
    DAMAGE_HEADER,
    DAMAGE_LAST_BLOCK,
    DAMAGE_TRUNCATED,
    DAMAGE_OTHER_TOPIC,
    DAMAGE_OTHER_EPOCH,
    DAMAGE_AHEAD,
    DAMAGE_COUNT
};

TEST(table_host, ignores_a_snapshot_that_is_damaged_or_does_not_match)
{
    char path[PATH_BYTES_MAX];
    uint8_t encoded[KV_SNAPSHOT_HEADER_BYTES];
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 2 * MIB});
    put_big(&world, 0, BIG_KEYS);
    run_ms(&world, 2000);
    int32_t number = (world.leader + 1) % NODES;
    for (int damage = DAMAGE_NONE; damage < DAMAGE_COUNT; damage++) {
        struct kv_snapshot_header header = snapshot_of(&world, number, path);
        stop(&world, number);
        struct sim_disk *disk = cluster_sim_disk(world.cluster, number);
        header.position.log.value[0] ^= damage == DAMAGE_OTHER_TOPIC;
        header.position.epoch += damage == DAMAGE_OTHER_EPOCH;
        header.position.offset_end += damage == DAMAGE_AHEAD ? 2 * BIG_KEYS : 0;
        kv_snapshot_header_encode(encoded, &header);
        CHECK(sim_disk_poke(disk, path, 0, (struct bytes){encoded, sizeof encoded}));
        CHECK(damage != DAMAGE_HEADER || sim_disk_flip(disk, path, 32, 0));
        CHECK(damage != DAMAGE_LAST_BLOCK || sim_disk_flip(disk, path, header.bytes - 1, 0));
        CHECK(damage != DAMAGE_TRUNCATED || sim_disk_truncate(disk, path, header.bytes / 2));
        start(&world, number);
        CHECK_INT(world.snapshots_ignored, damage);
        expect_big(&world, number, BIG_KEYS);
    }
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, uses_a_snapshot_only_once_its_end_is_committed)
{
    char path[PATH_BYTES_MAX];
    uint8_t encoded[KV_SNAPSHOT_HEADER_BYTES];
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 2 * MIB});
    put_big(&world, 0, BIG_KEYS);
    run_ms(&world, 2000);

    /* The leader appends an entry that cannot commit, and its snapshot claims to rely on it. */
    int32_t number = world.leader;
    struct wire_table_change failing = put_of("absent", "");
    failing.condition = PYR_KV_IF_PRESENT;
    cluster_sim_crash(world.cluster, (number + 1) % NODES);
    cluster_sim_crash(world.cluster, (number + 2) % NODES);
    CHECK_INT(attempt(&world, world.next, failing).error, PYR_ERR_TIMEOUT);
    struct kv_snapshot_header header = snapshot_of(&world, number, path);
    header.position.offset_end = replica_status(hosted_on(&world, number)->replica).end;
    kv_snapshot_header_encode(encoded, &header);
    cluster_sim_crash(world.cluster, number);
    CHECK(sim_disk_poke(cluster_sim_disk(world.cluster, number), path, 0,
                        (struct bytes){encoded, sizeof encoded}));

    cluster_sim_start(world.cluster, number);
    run_ms(&world, 2000);
    CHECK_INT(table_of(hosted_on(&world, number))->state, TABLE_LOADING);
    cluster_sim_start(world.cluster, (number + 1) % NODES);
    run_ms(&world, 4000); /* Both nodes wait this long for the third before they vote. */
    settle(&world, number);
    CHECK_INT(world.snapshots_ignored, 0);
    expect_big(&world, number, BIG_KEYS);
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, failed_save_keeps_the_previous_snapshot)
{
    static const enum sim_kind kinds[] = {SIM_OPEN, SIM_WRITE, SIM_SYNC, SIM_RENAME};

    char path[PATH_BYTES_MAX];
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 2 * MIB});
    put_big(&world, 0, BIG_KEYS);
    run_ms(&world, 2000);
    int32_t number = world.leader;
    int64_t saved = snapshot_of(&world, number, path).position.offset;
    int end = BIG_KEYS;
    for (size_t index = 0; index < sizeof kinds / sizeof *kinds; index++, end += 500) {
        const struct sim_fault fault = {.kind = kinds[index],
                                        .name = "/table.new",
                                        .times = UINT64_MAX};
        cluster_sim_disk_fault(world.cluster, number, &fault);
        world.snapshots_failed = 0;
        put_big(&world, end, end + 500);
        run_ms(&world, 2000);
        CHECK(world.snapshots_failed >= 1 && world.snapshots_failed <= 2);
        CHECK_INT(snapshot_of(&world, number, path).position.offset, saved);
    }
    expect_big(&world, number, end);

    /* The node restarts from the old snapshot, and then saves a new one. */
    stop(&world, number);
    start(&world, number);
    CHECK_INT(world.snapshots_ignored, 0);
    CHECK(stat_of(&world, number).snapshot_version > saved);
    expect_big(&world, number, end);
    cluster_sim_destroy(world.cluster);
}
