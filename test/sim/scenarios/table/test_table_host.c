/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of served tables on a simulated cluster, through the native protocol.
 *
 * Covers table/host/table.c, table/host/read.c, table/host/write.c,
 * table/host/pinned_reads.c, table/host/evicted_values.c, table/host/snapshot.c and
 * table/host/feature.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "kv/snapshot_format.h"
#include "lib/case.h"
#include "sim/cluster/client.h"
#include "table/host/table.h"

enum { NODES = 3, TEXT_BYTES = 256, LARGE_BYTES = 60000, RUN_KEYS = 1000 };

struct world {
    struct cluster_sim *cluster;
    int32_t leader;
    struct log_id log;
    struct wire_settings settings;
    struct wire_table_write next; /* The producer fields of the next write. */
    uint8_t request;
    char text[TEXT_BYTES];
    int snapshots_ignored; /* Counts of messages in the nodes' logs. */
    int snapshots_failed;
};

static void on_log(void *ctx, int32_t number, const char *event, const char *text)
{
    struct world *world = ctx;
    (void)number;
    (void)text;
    world->snapshots_ignored += strcmp(event, "table_snapshot_ignored") == 0;
    world->snapshots_failed += strcmp(event, "table_snapshot_failed") == 0;
}

static void run_ms(struct world *world, uint64_t ms)
{
    cluster_sim_run(world->cluster, ms * NS_PER_MS);
}

static struct hosted_partition *hosted_on(struct world *world, int32_t number)
{
    uint32_t shard = ASK_SHARD % cluster_sim_shard_count(world->cluster, number);
    return hosted_find(cluster_sim_broker(world->cluster, number, shard), &world->log);
}

/* Let the cluster settle, and look up the leader on node @number. */
static void settle(struct world *world, int32_t number)
{
    run_ms(world, 6000);
    CHECK(ask_partition(world->cluster, number, ASK_TOPIC, &world->log, &world->leader));
    CHECK(world->leader >= 0);
}

static void create(struct world *world, const char *name, struct wire_settings settings)
{
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{++world->request}},
                                                       .name = ask_text(name),
                                                       .partition_count = 1,
                                                       .settings = settings,
                                                       .timeout_ms = 5000}};
    CHECK_INT(ask_topic_change(world->cluster, NODES, &request), PYR_OK);
}

static void world_begin(struct world *world, struct wire_settings settings)
{
    settings.table = settings.table ? settings.table : WIRE_TABLE_ON;
    settings.cleanup_policy = PYR_CLEANUP_COMPACT;
    settings.replication_factor = NODES;
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = 27,
                                                .link_ns = NS_PER_S / 5000,
                                                .shards = {1, 2, 3},
                                                .on_log = on_log,
                                                .ctx = world};
    *world = (struct world){.cluster = cluster_sim_create(&options), .settings = settings};
    cluster_sim_start_nodes(world->cluster, NODES);
    run_ms(world, 10000);
    create(world, ASK_TOPIC, settings);
    settle(world, 0);
    world->next = (struct wire_table_write){.log = world->log,
                                            .timeout_ms = 2000,
                                            .producer = ask_producer_id(world->cluster, 0)};
}

/* Give the topic the settings in @world. */
static void alter(struct world *world)
{
    struct wire_message request = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.request = {{++world->request}},
                                                      .settings = world->settings,
                                                      .timeout_ms = 5000}};
    int32_t number = 0;
    memcpy(request.as.topic_alter.topic.value, cluster_log_topic(&world->log, &number).value,
           TOPIC_ID_BYTES);
    CHECK_INT(ask_topic_change(world->cluster, NODES, &request), PYR_OK);
    run_ms(world, 2000);
}

static struct wire_message ask(struct world *world, int32_t number, struct wire_message request)
{
    struct wire_message response;
    request.shard = ASK_SHARD;
    CHECK(cluster_sim_request(world->cluster, number, &request, 10 * NS_PER_S, &response));
    return response;
}

/* -- Writes -- */

static struct wire_table_change put_of(const char *key, const char *value)
{
    return (struct wire_table_change){.key = ask_text(key), .value = ask_text(value)};
}

static struct wire_table_change add_of(const char *key, int64_t amount)
{
    return (
        struct wire_table_change){.kind = WIRE_CHANGE_ADD, .key = ask_text(key), .amount = amount};
}

/* Send @change to the leader with the producer fields and read set of @args. */
static struct wire_table_write_response attempt(struct world *world,
                                                struct wire_table_write args,
                                                struct wire_table_change change)
{
    args.changes = &change;
    args.change_count = 1;
    const struct wire_message request = {.kind = WIRE_TABLE_WRITE, .as.table_write = args};
    return ask(world, world->leader, request).as.table_write_response;
}

static struct wire_table_write_response apply(struct world *world, struct wire_table_change change)
{
    struct wire_table_write_response response = attempt(world, world->next, change);
    CHECK(response.sequence_next >= 0);
    world->next.sequence = response.sequence_next;
    return response;
}

static int64_t put(struct world *world, const char *key, const char *value)
{
    struct wire_table_write_response response = apply(world, put_of(key, value));
    CHECK_INT(response.error, PYR_OK);
    return response.offset;
}

/* Append @batch as an ordinary producer does, and wait only for the leader's memory. */
static struct wire_produce_response produce_batch(struct world *world, struct bytes_mut batch)
{
    const struct wire_message request = {.kind = WIRE_PRODUCE,
                                         .payload = {batch.data, batch.count},
                                         .as.produce = {.log = world->log,
                                                        .acks = 1,
                                                        .timeout_ms = 5000,
                                                        .token = -1,
                                                        .expected_end = -1}};
    return ask(world, world->leader, request).as.produce_response;
}

static void produce(struct world *world, const char *key, struct bytes value)
{
    static uint8_t memory[2 * LARGE_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    const struct record record = {.timestamp = 1, .key = ask_text(key), .value = value};
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    CHECK_INT(produce_batch(world, builder_seal(&builder, &BATCH_IDENTITY_NONE)).error, PYR_OK);
}

/* Produce one batch that gives @value to RUN_KEYS keys, which are numbered from @first. */
static enum pyr_err produce_run(struct world *world,
                                int first,
                                struct bytes value,
                                const struct batch_identity *identity)
{
    static uint8_t memory[2 * LARGE_BYTES];
    char key[TEXT_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (int number = first; number < first + RUN_KEYS; number++) {
        (void)snprintf(key, sizeof key, "%047d", number);
        const struct record record = {.timestamp = 1, .key = ask_text(key), .value = value};
        CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    }
    return produce_batch(world, builder_seal(&builder, identity)).error;
}

/* -- Reads -- */

static struct wire_table_query query_of(const struct world *world, uint8_t level)
{
    return (struct wire_table_query){.log = world->log, .level = level, .timeout_ms = 2000};
}

static struct wire_table_entries lookup(struct world *world,
                                        int32_t number,
                                        struct wire_table_query query,
                                        const char *key)
{
    const struct wire_table_key keys[] = {{ask_text(key)}};
    const struct wire_message request = {
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.query = query, .keys = keys, .key_count = 1}};
    return ask(world, number, request).as.table_entries;
}

/* Return the entries of @page as "key=value@version ...". */
static const char *text_of(struct world *world, struct wire_table_entries page)
{
    struct strbuf text = strbuf_of(world->text, sizeof world->text);
    CHECK_INT(page.error, PYR_OK);
    for (uint32_t index = 0; index < page.row_count; index++) {
        const struct wire_table_entry *row = &page.rows[index];
        strbuf_format(&text, "%s%.*s=%.*s@%d", index > 0 ? " " : "", (int)row->key.count,
                      (const char *)row->key.data, (int)row->value.count,
                      (const char *)row->value.data, (int)row->version);
    }
    return world->text;
}

static const char *get(struct world *world, int32_t number, uint8_t level, const char *key)
{
    return text_of(world, lookup(world, number, query_of(world, level), key));
}

static struct wire_table_entries scan(struct world *world,
                                      int32_t number,
                                      struct wire_table_scan args)
{
    args.query = query_of(world, WIRE_LEVEL_QUORUM);
    const struct wire_message request = {.kind = WIRE_TABLE_SCAN, .as.table_scan = args};
    return ask(world, number, request).as.table_entries;
}

static const char *contents(struct world *world, int32_t number)
{
    return text_of(world, scan(world, number, (struct wire_table_scan){0}));
}

static struct wire_table_stat_response stat_of(struct world *world, int32_t number)
{
    const struct wire_message request = {.kind = WIRE_TABLE_STAT,
                                         .as.table_stat.query = query_of(world, WIRE_LEVEL_QUORUM)};
    return ask(world, number, request).as.table_stat_response;
}

static void isolate(struct world *world, int32_t number, bool is_cut)
{
    cluster_sim_cut(world->cluster, number, (number + 1) % NODES, is_cut);
    cluster_sim_cut(world->cluster, number, (number + 2) % NODES, is_cut);
}

static void restart_all(struct world *world)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(world->cluster, number);
        cluster_sim_start(world->cluster, number);
    }
    run_ms(world, 3000);
    settle(world, 0);
}

/* -- Tests -- */

TEST(table_host, reads_at_each_level)
{
    struct world world;
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){.table = WIRE_TABLE_OFF});
    produce(&world, "a", ask_text("1"));
    CHECK(!table_of(hosted_on(&world, 0)));
    CHECK_INT(stat_of(&world, 0).error, PYR_ERR_BUSY);
    CHECK_INT(attempt(&world, world.next, put_of("b", "2")).error, PYR_ERR_BUSY);
    world.settings.table = WIRE_TABLE_ON;
    alter(&world);
    CHECK_TEXT(contents(&world, 0), "a=1@0");

    world.settings = (struct wire_settings){.table = WIRE_TABLE_OFF, .replication_factor = NODES};
    alter(&world);
    CHECK(!table_of(hosted_on(&world, 0)));
    cluster_sim_destroy(world.cluster);
}

TEST(table_host, conditions_see_uncommitted_records_and_reads_do_not)
{
    struct world world;
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){.segment_bytes = 4096, .dirty_percent = 1});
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
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){0});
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
    world_begin(&world, (struct wire_settings){0});
    struct wire_table_change change = put_of("a", "1");
    change.ttl_ms = 30000;
    CHECK_INT(apply(&world, change).error, PYR_OK);
    put(&world, "b", "2");
    restart_all(&world);
    CHECK_TEXT(contents(&world, 0), "a=1@0 b=2@1");
    run_ms(&world, 30000);
    CHECK_INT(partition_record_bounds(hosted_on(&world, 0)->partition).committed.value, 3);
    CHECK_TEXT(contents(&world, 0), "b=2@1");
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
    world_begin(&world, (struct wire_settings){.table_indexes = ask_text("v:bytes:0:1")});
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
    cluster_sim_step_clock(world.cluster, follower, 7200000);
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
    world_begin(&world, (struct wire_settings){.segment_bytes = 4096, .dirty_percent = 1});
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 4 * MIB});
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

TEST(table_host, full_table_refuses_only_new_keys_from_producers)
{
    struct world world;
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 3 * MIB});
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 16 * MIB,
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 3 * MIB});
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 2 * MIB,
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 2 * MIB});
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
    CHECK_INT(kv_snapshot_reader_open(&reader, hosted->broker->io, ret_path, NULL), PYR_OK);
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 2 * MIB});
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 2 * MIB});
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
    world_begin(&world, (struct wire_settings){.table_memory_bytes = 2 * MIB});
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
