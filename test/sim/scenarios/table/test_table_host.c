/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of served tables on a simulated cluster, through the native protocol.
 *
 * Covers table/host/table.c, table/host/read.c, table/host/write.c,
 * table/host/pinned_reads.c and table/host/feature.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "io/expiry_clock.h"
#include "lib/case.h"
#include "sim/scenarios/table/table_fixture.h"

TEST(table_host, reads_at_each_level)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    int32_t follower = (world.leader + 1) % NODES;
    CHECK_INT(put(&world, "a", "1"), 0);
    CHECK_TEXT(get(&world, world.leader, WIRE_LEVEL_LEADER, "a"), "=1@0");
    CHECK_TEXT(get(&world, follower, WIRE_LEVEL_QUORUM, "a"), "=1@0");
    CHECK_TEXT(get(&world, follower, WIRE_LEVEL_LOCAL, "b"), "=@-1");
    struct wire_table_entries refused =
        lookup(&world, follower, query_of(&world, WIRE_LEVEL_LEADER), "a");
    CHECK_INT(refused.error, PYR_ERR_NOT_LEADER);
    CHECK_INT(refused.leader.value, world.leader + 1);
    CHECK_INT(lookup(&world, follower, query_of(&world, 3), "a").error, PYR_ERR_INVALID);

    /* A replica that is cut off serves stale data only to a client that accepts it. */
    isolate(&world, follower, true);
    struct wire_table_query own = query_of(&world, WIRE_LEVEL_LOCAL);
    own.version_min = put(&world, "a", "2") + 1;
    CHECK_TEXT(get(&world, follower, WIRE_LEVEL_LOCAL, "a"), "=1@0");
    CHECK_INT(lookup(&world, follower, own, "a").error, PYR_ERR_TIMEOUT);
    CHECK_INT(lookup(&world, follower, query_of(&world, WIRE_LEVEL_QUORUM), "a").error,
              PYR_ERR_TIMEOUT);
    isolate(&world, follower, false);
    own.timeout_ms = 8000;
    CHECK_TEXT(text_of(&world, lookup(&world, follower, own, "a")), "=2@1");
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, scans_in_pages_and_by_index)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    put(&world, "a", "{\"n\":3}");
    put(&world, "b", "{\"n\":20}");
    put(&world, "c", "{\"n\":1}");
    struct wire_table_scan args = {.rows_max = 2, .is_keys_only = true, .is_backward = true};
    struct wire_table_entries page = scan(&world, 0, args);
    CHECK_TEXT(text_of(&world, page), "c=@2 b=@1");
    CHECK(page.has_more && page.version_end == 3 && bytes_equal(page.resume, ask_text("b")));
    args.has_after = true;
    args.after = ask_text("b");
    page = scan(&world, 1, args);
    CHECK_TEXT(text_of(&world, page), "a=@0");
    CHECK(!page.has_more);
    CHECK_INT(scan(&world, 2, (struct wire_table_scan){.bytes_max = 1}).row_count, 1);
    args = (struct wire_table_scan){.first = ask_text("b"), .is_estimate = true};
    CHECK_INT(scan(&world, 2, args).estimate, 2);

    /* An index that is added later covers the existing keys. */
    args = (struct wire_table_scan){.index = ask_text("n"),
                                    .first = ask_text("2"),
                                    .is_keys_only = true};
    CHECK_INT(scan(&world, 0, args).error, PYR_ERR_NOT_FOUND);
    world.settings.table_indexes = ask_text("n:number");
    alter(&world);
    CHECK_TEXT(text_of(&world, scan(&world, 0, args)), "a=@0 b=@1");
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, follows_the_topic_settings)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table = SIM_TABLE_OFF});
    produce(&world, "a", ask_text("1"));
    CHECK(!table_of(hosted_on(&world, 0)));
    CHECK_INT(stat_of(&world, 0).error, PYR_ERR_BUSY);
    CHECK_INT(attempt(&world, world.next, put_of("b", "2")).error, PYR_ERR_BUSY);
    world.settings.table = SIM_TABLE_ON;
    alter(&world);
    CHECK_TEXT(contents(&world, 0), "a=1@0");

    world.settings = (struct sim_settings){.table = SIM_TABLE_OFF, .replication_factor = NODES};
    alter(&world);
    CHECK(!table_of(hosted_on(&world, 0)));
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, conditions_see_uncommitted_records_and_reads_do_not)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    int32_t deposed = world.leader;
    put(&world, "a", "1");
    isolate(&world, deposed, true);
    produce(&world, "b", ask_text("lost"));
    struct wire_table_change change = put_of("c", "lost");
    struct wire_table_write args = world.next;
    args.seen_keys = &(struct wire_table_seen_key){ask_text("b"), 1};
    args.seen_key_count = 1;
    args.timeout_ms = 100;
    CHECK_INT(attempt(&world, args, change).error, PYR_ERR_TIMEOUT);
    CHECK_INT(table_of(hosted_on(&world, deposed))->applied.version, 3);
    CHECK_TEXT(get(&world, deposed, WIRE_LEVEL_LOCAL, "c"), "=@-1"); /* TBL-1 */

    /* The next leader gives the same versions to other keys. */
    settle(&world, (deposed + 1) % NODES);
    CHECK_INT(put(&world, "d", "2"), 1);
    CHECK_INT(put(&world, "e", "3"), 2);
    CHECK_INT(put(&world, "f", "4"), 3);
    isolate(&world, deposed, false);
    run_ms(&world, 3000);
    CHECK_TEXT(contents(&world, deposed), "a=1@0 d=2@1 e=3@2 f=4@3"); /* TBL-2 */
    cluster_sim_destroy(world.cluster);
}

/* TBL-4: the tombstone has a version that the same leader once gave to a write that was lost. */
TEST(table_host, pinned_read_notices_a_deletion_after_failovers)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    int32_t first = world.leader;
    put(&world, "a", "1");
    struct wire_table_query pinned = query_of(&world, WIRE_LEVEL_LEADER);
    pinned.is_pinned = true;
    pinned.version_min = 1;
    isolate(&world, first, true);
    world.next.timeout_ms = 100;
    CHECK_INT(attempt(&world, world.next, put_of("b", "lost")).error, PYR_ERR_TIMEOUT);
    for (int failovers = 0; failovers == 0 || world.leader != first; failovers++) {
        CHECK(failovers < 20);
        int32_t deposed = world.leader;
        isolate(&world, deposed, true);
        run_ms(&world, 6000);
        isolate(&world, deposed, false);
        settle(&world, first);
        CHECK_TEXT(text_of(&world, lookup(&world, world.leader, pinned, "a")), "=1@0");
    }

    produce(&world, "a", (struct bytes){0});
    run_ms(&world, 1000);
    CHECK_INT(lookup(&world, first, pinned, "a").error, PYR_ERR_CONDITION);
    CHECK_TEXT(text_of(&world, lookup(&world, first, pinned, "never written")), "=@-1");
    cluster_sim_destroy(world.cluster);
}

/* TBL-1: while a follower applies a compacted log, a key that was never deleted can be missing. */
TEST(table_host, read_waits_for_the_end_of_the_compacted_log)
{
    static const uint8_t filler[LARGE_BYTES];
    struct world world;
    world_begin(&world, (struct sim_settings){.segment_bytes = 4096, .dirty_percent = 1});
    int32_t follower = (world.leader + 1) % NODES;
    isolate(&world, follower, true);
    put(&world, "x", "old");
    for (char key[] = "a"; key[0] < 'p'; key[0]++) {
        produce(&world, key, (struct bytes){filler, sizeof filler});
    }
    CHECK_INT(put(&world, "x", "new"), 16);
    produce(&world, "y", (struct bytes){filler, sizeof filler});
    put(&world, "z", "1");
    run_ms(&world, 120000);
    CHECK(hosted_on(&world, world.leader)->partition->cleaned.end > 16);

    isolate(&world, follower, false);
    struct wire_table_query query = query_of(&world, WIRE_LEVEL_LOCAL);
    query.version_min = 1;
    query.timeout_ms = 9000;
    CHECK_TEXT(text_of(&world, lookup(&world, follower, query, "x")), "=new@16");

    /* A restarted replica does not remember whether it had caught up. */
    isolate(&world, follower, true);
    cluster_sim_crash(world.cluster, follower);
    cluster_sim_start(world.cluster, follower);
    isolate(&world, follower, true);
    run_ms(&world, 20000);
    CHECK(lookup(&world, follower, query, "x").error != PYR_OK);
    isolate(&world, follower, false);
    run_ms(&world, 20000);
    isolate(&world, follower, true);
    CHECK_TEXT(get(&world, follower, WIRE_LEVEL_LOCAL, "x"), "=new@16");
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, repeated_increment_returns_the_first_result)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    CHECK_INT(apply(&world, add_of("n", 5)).sum, 5);
    const struct wire_table_write first = world.next;
    CHECK_INT(apply(&world, add_of("n", 2)).sum, 7);
    CHECK_INT(apply(&world, add_of("n", 10)).sum, 17);
    for (int round = 0; round < 2; round++) { /* From the write cache, then from a segment. */
        struct wire_table_write_response again = attempt(&world, first, add_of("n", 2));
        CHECK_INT(again.error, PYR_OK);
        CHECK(again.sum == 7 && again.offset == 1 && again.offset_end == 2);
        CHECK_INT(again.sequence_next, first.sequence + 1);
        restart_all(&world);
        run_ms(&world, 60000);
        struct partition *partition = hosted_on(&world, world.leader)->partition;
        cache_evict_below(&partition->cached, INT64_MAX);
        CHECK_INT(partition_cached_batches(partition, partition->offset_start).count, 0);
    }
    CHECK_INT(apply(&world, add_of("n", 1)).sum, 18);
    CHECK_INT(apply(&world, add_of("n", INT64_MAX)).error, PYR_ERR_OUT_OF_RANGE);
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, delayed_attempt_of_a_rejected_write_has_no_effect)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    struct wire_table_change change = put_of("a", "late");
    change.condition = PYR_KV_IF_PRESENT;
    const struct wire_table_write rejected = world.next;
    CHECK_INT(apply(&world, change).error, PYR_ERR_CONDITION);
    const struct wire_table_write empty = world.next;
    const struct wire_table_change deletion = {.kind = WIRE_CHANGE_DELETE, .key = ask_text("a")};
    struct wire_table_write_response response = apply(&world, deletion);
    CHECK(response.error == PYR_OK && response.offset == response.offset_end);

    produce(&world, "a", ask_text("1"));
    response = attempt(&world, rejected, change);
    CHECK(response.error == PYR_ERR_BUSY && response.sequence_next == empty.sequence);
    CHECK_INT(attempt(&world, empty, deletion).error, PYR_ERR_BUSY);
    CHECK_TEXT(contents(&world, 0), "a=1@0"); /* TBL-3 */
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, checks_read_sets_and_rejects_bad_writes)
{
    static uint8_t large[BATCH_BYTES_MAX];
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    put(&world, "a", "1");
    struct wire_table_seen_range range = {.key_count = 1, .version_end = 1};
    world.next.seen_ranges = &range;
    world.next.seen_range_count = 1;
    put(&world, "b", "2");
    CHECK_INT(apply(&world, put_of("c", "3")).error, PYR_ERR_CONDITION);
    range.key_count = UINT64_MAX;
    CHECK_INT(apply(&world, put_of("c", "3")).error, PYR_ERR_TOO_LARGE);
    world.next.seen_range_count = 0;

    CHECK_INT(apply(&world, (struct wire_table_change){.kind = 4}).error, PYR_ERR_INVALID);
    CHECK_INT(apply(&world, add_of("a", 1)).error, PYR_ERR_INVALID);
    const struct wire_table_change huge = {.key = ask_text("c"), .value = {large, sizeof large}};
    CHECK_INT(apply(&world, huge).error, PYR_ERR_TOO_LARGE);
    struct wire_table_write args = world.next;
    args.sequence += 5;
    CHECK_INT(attempt(&world, args, put_of("c", "3")).error, PYR_ERR_INVALID);
    args.producer = -1;
    CHECK_INT(attempt(&world, args, put_of("c", "3")).error, PYR_ERR_INVALID);
    CHECK_TEXT(contents(&world, 0), "a=1@0 b=2@1");
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, leader_deletes_expired_keys)
{
    struct world world;
    world_begin(&world, (struct sim_settings){0});
    struct wire_table_change change = put_of("a", "1");
    change.ttl_ms = 30000;
    CHECK_INT(apply(&world, change).error, PYR_OK);
    put(&world, "b", "2");
    restart_all(&world);
    CHECK_TEXT(contents(&world, 0), "a=1@0 b=2@1");
    run_ms(&world, 30000);
    CHECK_INT(partition_record_bounds(hosted_on(&world, 0)->partition).committed.value, 3);
    CHECK_TEXT(contents(&world, 0), "b=2@1");
    change.ttl_ms = 5000;
    for (int64_t end = 5; end < 20; end += 2) { /* Each key is in another bucket. */
        change.key = (struct bytes){(const uint8_t *)&end, sizeof end};
        CHECK_INT(apply(&world, change).error, PYR_OK);
        run_ms(&world, 5500);
        CHECK_INT(partition_record_bounds(hosted_on(&world, 0)->partition).committed.value, end);
    }
    cluster_sim_destroy(world.cluster);
}

/* Return the keys that a scan with @args finds on node @number, and count its pages. */
static const char *scan_pages(struct world *world,
                              int32_t number,
                              struct wire_table_scan args,
                              int *pages)
{
    static char found[TEXT_BYTES];
    uint8_t after[TEXT_BYTES];
    struct strbuf text = strbuf_of(found, sizeof found);
    args.is_keys_only = true;
    for (*pages = 1;; (*pages)++) {
        struct wire_table_entries page = scan(world, number, args);
        strbuf_put(&text, text_of(world, page));
        if (!page.has_more) {
            return found;
        }
        CHECK(*pages < 10 && page.resume.count > 0);
        args.after =
            (struct bytes){memcpy(after, page.resume.data, page.resume.count), page.resume.count};
        args.has_after = true;
    }
}

TEST(table_host, scan_resumes_among_expired_keys)
{
    static struct wire_table_change changes[RUN_KEYS];
    static char keys[RUN_KEYS][8];
    struct world world;
    world_begin(&world, (struct sim_settings){.table_indexes = ask_text("v:bytes:0:1")});
    put(&world, "a", "1");
    put(&world, "z", "3");
    for (int run = 0; run < 10; run++) {
        for (int index = 0; index < RUN_KEYS; index++) {
            (void)snprintf(keys[index], sizeof keys[index], "k%d%03d", run, index);
            changes[index] = put_of(keys[index], "2");
            changes[index].ttl_ms = run == 4 && index == 97 ? 0 : 3600000;
        }
        struct wire_message request = {.kind = WIRE_TABLE_WRITE, .as.table_write = world.next};
        request.as.table_write.changes = changes;
        request.as.table_write.change_count = RUN_KEYS;
        world.next.sequence =
            ask(&world, world.leader, request).as.table_write_response.sequence_next;
    }
    /* The keys expire only on a follower, so nothing deletes them. */
    int32_t follower = (world.leader + 1) % NODES;
    struct io *io = cluster_sim_broker(world.cluster, follower, 0)->io;
    expiry_clock_advance(io, expiry_clock_now_ms(io) + 7200000);
    int pages = 0;
    for (int kind = 0; kind < 4; kind++) {
        const struct wire_table_scan args = {.index = ask_text(kind < 2 ? "" : "v"),
                                             .is_backward = kind % 2};
        CHECK_TEXT(scan_pages(&world, follower, args, &pages),
                   args.is_backward ? "z=@1k4097=@4099a=@0" : "a=@0k4097=@4099z=@1");
        CHECK_INT(pages, 3);
    }
    CHECK_TEXT(
        scan_pages(&world, follower, (struct wire_table_scan){.end = ask_text("k1")}, &pages),
        "a=@0");
    CHECK_INT(pages, 1);
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, versions_survive_compaction_and_restart)
{
    char expected[TEXT_BYTES];
    struct world world;
    world_begin(&world, (struct sim_settings){.segment_bytes = 4096, .dirty_percent = 1});
    struct wire_table_change failing = put_of("absent", "");
    failing.condition = PYR_KV_IF_PRESENT;
    for (int round = 0; round < 300; round++) { /* Rejections are internal entries. */
        CHECK_INT(apply(&world, failing).error, PYR_ERR_CONDITION);
        CHECK_INT(put(&world, round == 7 ? "a" : round == 150 ? "b" : "c", "x"), round);
    }
    (void)snprintf(expected, sizeof expected, "%s", contents(&world, 0));
    CHECK_TEXT(expected, "a=x@7 b=x@150 c=x@299");
    run_ms(&world, 120000);
    restart_all(&world);
    for (int32_t number = 0; number < NODES; number++) {
        CHECK(hosted_on(&world, number)->partition->cleaned.end > 400);
        CHECK_TEXT(contents(&world, number), expected);
    }
    CHECK_INT(put(&world, "d", "x"), 300);
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, full_table_rejects_writes_and_recovers_with_a_higher_limit)
{
    static char key[LARGE_BYTES];
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 4 * MIB});
    memset(key, 'k', sizeof key - 1);
    int count = 0;
    do {
        key[0] = (char)('!' + count++);
    } while (apply(&world, put_of(key, "")).error == PYR_OK && count < 90);
    CHECK_INT(stat_of(&world, world.leader).changes_rejected, 1);
    CHECK_INT(stat_of(&world, (world.leader + 1) % NODES).keys, count - 1);
    key[0] = '!';
    const struct wire_table_change deletion = {.kind = WIRE_CHANGE_DELETE, .key = ask_text(key)};
    CHECK_INT(apply(&world, deletion).error, PYR_OK);

    /* TBL-5: a table is rebuilt even if its keys exceed its limit. */
    world.settings.table_memory_bytes = 64 * MIB;
    alter(&world);
    for (int index = 0; index < 60; index++) {
        key[1] = (char)('!' + index);
        produce(&world, key, ask_text(""));
    }
    world.settings.table_memory_bytes = 4 * MIB;
    alter(&world);
    restart_all(&world);
    CHECK_INT(stat_of(&world, 0).keys, count - 2 + 60);
    CHECK_INT(produce_run(&world, 0, ask_text("1"), &BATCH_IDENTITY_NONE), PYR_ERR_TOO_LARGE);
    produce(&world, key, ask_text("overwritten"));
    world.settings.table_memory_bytes = 64 * MIB;
    alter(&world);
    CHECK_INT(produce_run(&world, 0, ask_text("1"), &BATCH_IDENTITY_NONE), PYR_OK);
    cluster_sim_destroy(world.cluster);
}

/* Produce new keys, starting with number @count, until the table is full. Return the new count. */
static int fill(struct world *world, int count)
{
    enum pyr_err err = PYR_OK;
    while ((err = produce_run(world, count, ask_text("1"), &BATCH_IDENTITY_NONE)) == PYR_OK) {
        count += RUN_KEYS;
        CHECK(count < 50 * RUN_KEYS);
    }
    CHECK_INT(err, PYR_ERR_TOO_LARGE);
    return count;
}

SLOW_TEST(table_host, full_table_refuses_only_new_keys_from_producers)
{
    struct world world;
    world_begin(&world, (struct sim_settings){.table_memory_bytes = 3 * MIB});
    int count = fill(&world, 0);
    CHECK(count > 10 * RUN_KEYS);

    /* Overwrites wait for slow followers instead of failing. They do not use up the headroom, and
     * new keys do not either. */
    cluster_sim_slow(world.cluster, (world.leader + 1) % NODES, 20 * NS_PER_MS);
    cluster_sim_slow(world.cluster, (world.leader + 2) % NODES, 20 * NS_PER_MS);
    for (int round = 0; round < 2; round++) {
        for (int first = 0; first < count; first += RUN_KEYS) {
            CHECK_INT(produce_run(&world, first, ask_text("2"), &BATCH_IDENTITY_NONE), PYR_OK);
        }
        count = fill(&world, count);
    }
    CHECK_INT(stat_of(&world, world.leader).keys, count);
    CHECK(kv_table_key_bytes(table_of(hosted_on(&world, world.leader))->engine.table) <= 3 * MIB);

    /* Deletions make space. A repeated batch succeeds even if its keys would no longer fit. */
    const struct batch_identity idempotent = {.producer_id = world.next.producer, .epoch = -1};
    CHECK_INT(produce_run(&world, 0, ask_text("3"), &idempotent), PYR_OK);
    CHECK_INT(produce_run(&world, 0, (struct bytes){0}, &BATCH_IDENTITY_NONE), PYR_OK);
    CHECK_INT(produce_run(&world, RUN_KEYS, (struct bytes){0}, &BATCH_IDENTITY_NONE), PYR_OK);
    int end = fill(&world, count);
    CHECK(end > count);
    world.settings.table_memory_bytes = 2800 * KIB;
    alter(&world);
    CHECK_INT(produce_run(&world, 0, ask_text("3"), &BATCH_IDENTITY_NONE), PYR_ERR_TOO_LARGE);
    CHECK_INT(produce_run(&world, 0, ask_text("3"), &idempotent), PYR_OK);

    /* The snapshot of a table that is slightly above its limit can still be loaded. */
    restart_all(&world);
    for (int32_t number = 0; number < NODES; number++) {
        struct wire_table_stat_response stat = stat_of(&world, number);
        CHECK(stat.keys == (uint64_t)end - (2 * (uint64_t)RUN_KEYS) && stat.snapshot_version > 0);
    }
    CHECK_INT(world.snapshots_ignored, 0);
    cluster_sim_destroy(world.cluster);
}
