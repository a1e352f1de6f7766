/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the same scenarios on an embedded table and on a table that an in-process cluster serves,
 * and then tests what only served tables have: partitions, retries and failover.
 *
 * Covers client/table/served.c, client/table/read.c, client/table/write.c and client/table/watch.c.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "pyralog.h"

#include "base/endian.h"
#include "base/limits.h"
#include "client/internal.h"
#include "client/table/served.h"
#include "lib/case.h"
#include "server/dev_cluster.h"

enum { NODES = 3, PARTITIONS = 3 };

enum { ROWS = 1500, THREADS = 4, ROUNDS = 25, WAIT_MS = 60000, TEXT_BYTES = 64 };

struct fixture {
    struct dev_cluster *cluster;
    struct pyr_client *client;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    struct pyr_error error;
    atomic_int failures;
    atomic_int disruptions;
    atomic_llong increments;
    atomic_llong sum_of_sums;
};

#define OK(call) check_ok(fixture, (call), __LINE__)

static void check_ok(const struct fixture *fixture, enum pyr_err err, int line)
{
    if (err != PYR_OK) {
        fail_msg("line %d: %s: %s", line, pyr_err_name(err), fixture->error.message);
    }
}

static struct pyr_kv_key key_of(const char *text)
{
    return (struct pyr_kv_key){text, strlen(text)};
}

static struct pyr_kv_write write_of(const char *key, const char *value)
{
    return (struct pyr_kv_write){.key = key,
                                 .key_bytes = strlen(key),
                                 .value = value,
                                 .value_bytes = value ? strlen(value) : 0};
}

static struct pyr_receipt put(struct fixture *fixture, const char *key, const char *value)
{
    const struct pyr_kv_write write = write_of(key, value);
    struct pyr_receipt receipt;
    OK(pyr_kv_write(fixture->kv, &write, 1, &receipt, &fixture->error));
    return receipt;
}

/* Check that @key has @value, or does not exist if @value is NULL. Return its version. */
static int64_t expect(struct fixture *fixture, const char *key, const char *value)
{
    struct pyr_kv_entry entry = {.version = -1};
    CHECK_INT(pyr_kv_get(fixture->reader, key, strlen(key), &entry, NULL),
              value ? PYR_OK : PYR_ERR_NOT_FOUND);
    if (value) {
        CHECK_INT(entry.value_bytes, strlen(value));
        CHECK_BYTES(entry.value, value, entry.value_bytes);
        CHECK_BYTES(entry.key, key, strlen(key));
    }
    return entry.version;
}

/* -- Scenarios for both kinds of table -- */

static void check_conditions(struct fixture *fixture)
{
    struct pyr_receipt receipt = put(fixture, "{c}a", "1");
    CHECK_INT(receipt.partition, pyr_kv_partition(fixture->kv, "{c}other", 8));
    CHECK_INT(expect(fixture, "{c}a", "1"), receipt.offset);
    struct pyr_kv_write writes[] = {write_of("{c}b", ""), write_of("{c}a", "2")};
    writes[1].condition = PYR_KV_IF_ABSENT;
    CHECK_INT(pyr_kv_write(fixture->kv, writes, 2, NULL, &fixture->error), PYR_ERR_CONDITION);
    CHECK(strstr(fixture->error.message, "{c}a"));
    expect(fixture, "{c}b", NULL);
    writes[1].condition = PYR_KV_IF_VERSION;
    writes[1].version = receipt.offset;
    OK(pyr_kv_write(fixture->kv, writes, 2, &receipt, &fixture->error));
    CHECK_INT(expect(fixture, "{c}b", ""), receipt.offset);
    CHECK_INT(expect(fixture, "{c}a", "2"), receipt.offset_end - 1);
    OK(pyr_kv_delete(fixture->kv, "{c}b", 4, &fixture->error));
    CHECK_INT(pyr_kv_delete(fixture->kv, "{c}b", 4, NULL), PYR_ERR_NOT_FOUND);

    int64_t sum = 0;
    writes[0] = write_of("{c}n", NULL);
    OK(pyr_kv_add(fixture->kv, "{c}n", 4, 5, NULL, &fixture->error));
    OK(pyr_kv_increment(fixture->kv, writes, -7, &sum, &receipt, &fixture->error));
    CHECK_INT(sum, -2);
    CHECK_INT(receipt.offset_end, receipt.offset + 1);
    CHECK_INT(pyr_kv_add(fixture->kv, "{c}a", 4, 1, NULL, NULL), PYR_ERR_INVALID);

    static const char huge[KV_KEY_BYTES_MAX + 1];
    CHECK_INT(pyr_kv_put(fixture->kv, huge, sizeof huge, "", 0, NULL), PYR_ERR_TOO_LARGE);
    CHECK_INT(pyr_kv_write(fixture->kv, writes, 0, NULL, NULL), PYR_ERR_INVALID);
}

/* Write ROWS keys "row/N" whose field "rank" descends, with one write for each partition. */
static void fill_rows(struct fixture *fixture, struct pyr_kv_key *ret_keys)
{
    static char texts[ROWS][2][TEXT_BYTES];
    static struct pyr_kv_write writes[PARTITIONS][ROWS];
    size_t counts[PARTITIONS] = {0};
    for (int row = 0; row < ROWS; row++) {
        (void)snprintf(texts[row][0], TEXT_BYTES, "row/%04d", row);
        (void)snprintf(texts[row][1], TEXT_BYTES, "{\"rank\":%d}", ROWS - row);
        ret_keys[row] = key_of(texts[row][0]);
        uint32_t partition = pyr_kv_partition(fixture->kv, texts[row][0], ret_keys[row].bytes);
        writes[partition][counts[partition]++] = write_of(texts[row][0], texts[row][1]);
    }
    for (int partition = 0; partition < PARTITIONS && counts[partition] > 0; partition++) {
        OK(pyr_kv_write(fixture->kv, writes[partition], counts[partition], NULL, &fixture->error));
    }
}

/* Check that the next @count entries of the scan are the rows @first, @first + @step, and so on. */
static void expect_rows(struct fixture *fixture, int first, int step, int count, bool has_values)
{
    for (int index = 0; index < count; index++) {
        struct pyr_kv_entry entry;
        char key[TEXT_BYTES];
        (void)snprintf(key, sizeof key, "row/%04d", first + (index * step));
        CHECK(pyr_kv_next(fixture->reader, &entry));
        CHECK_BYTES(entry.key, key, strlen(key));
        CHECK_INT(entry.value_bytes > 0, has_values);
    }
}

static void expect_scan(struct fixture *fixture,
                        const struct pyr_kv_range *range,
                        int first,
                        int step,
                        int count)
{
    OK(pyr_kv_scan(fixture->reader, range, &fixture->error));
    expect_rows(fixture, first, step, count, !range->is_keys_only);
    CHECK(!pyr_kv_next(fixture->reader, NULL));
    OK(pyr_kv_scan_error(fixture->reader, &fixture->error));
}

static void check_reads(struct fixture *fixture)
{
    static struct pyr_kv_key keys[ROWS];
    static struct pyr_kv_entry entries[ROWS];
    fill_rows(fixture, keys);
    keys[7] = key_of("missing");
    OK(pyr_kv_get_many(fixture->reader, keys, ROWS, entries, &fixture->error));
    CHECK(!entries[7].value);
    for (int row = 8; row < ROWS; row++) {
        char value[TEXT_BYTES];
        (void)snprintf(value, sizeof value, "{\"rank\":%d}", ROWS - row);
        CHECK_BYTES(entries[row].value, value, strlen(value));
    }
    OK(pyr_kv_get(fixture->reader, entries[9].key, entries[9].key_bytes, NULL, &fixture->error));

    struct pyr_kv_range range = {.prefix = key_of("row/")};
    expect_scan(fixture, &range, 0, 1, ROWS);
    range.is_backward = true;
    range.is_keys_only = true;
    range.limit = 500;
    expect_scan(fixture, &range, ROWS - 1, -1, 500);

    range = (struct pyr_kv_range){.index = "rank", .first = key_of("1"), .end = key_of("1001")};
    OK(pyr_kv_scan(fixture->reader, &range, &fixture->error));
    expect_rows(fixture, ROWS - 1, -1, 10, true);
    range.after = pyr_kv_scan_position(fixture->reader);
    expect_scan(fixture, &range, ROWS - 11, -1, 990);
    range = (struct pyr_kv_range){.index = "none"};
    CHECK_INT(pyr_kv_scan(fixture->reader, &range, NULL), PYR_ERR_NOT_FOUND);
    CHECK(!pyr_kv_next(fixture->reader, NULL));

    uint64_t estimate = 0;
    range = (struct pyr_kv_range){.prefix = key_of("row/00")};
    OK(pyr_kv_estimate(fixture->reader, &range, &estimate, &fixture->error));
    CHECK_INT(estimate, 100);
    pyr_kv_release(fixture->reader);
}

/* Begin a transaction that scans the first @limit keys of "{t}", and check that they are @keys,
 * given by their last characters. */
static struct pyr_kv_txn *txn_scan(struct fixture *fixture, uint64_t limit, const char *keys)
{
    const struct pyr_kv_range range = {.prefix = key_of("{t}"), .limit = limit};
    struct pyr_kv_txn *txn = NULL;
    struct pyr_kv_entry entries[TEXT_BYTES];
    size_t count = 0;
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    pyr_kv_txn_put(txn, "{t}b", 4, "own", 3);
    pyr_kv_txn_scan(txn, &range);
    while (pyr_kv_txn_next(txn, &entries[count])) {
        count++;
    }
    CHECK_INT(count, strlen(keys));
    for (size_t index = 0; index < count; index++) {
        CHECK_INT(((const char *)entries[index].key)[3], keys[index]);
    }
    return txn;
}

static void check_transactions(struct fixture *fixture)
{
    put(fixture, "{t}a", "1");
    put(fixture, "{t}d", "1");
    struct pyr_kv_txn *txn = txn_scan(fixture, 0, "abd");
    put(fixture, "{t}e", "phantom");
    CHECK_INT(pyr_kv_txn_commit(txn, NULL, NULL), PYR_ERR_CONDITION);
    txn = txn_scan(fixture, 0, "abde");
    put(fixture, "{t}e", NULL);
    CHECK_INT(pyr_kv_txn_commit(txn, NULL, NULL), PYR_ERR_CONDITION);
    expect(fixture, "{t}b", NULL);
    txn = txn_scan(fixture, 2, "ab");
    put(fixture, "{t}d", "beyond the part that was read");
    OK(pyr_kv_txn_commit(txn, NULL, &fixture->error));
    expect(fixture, "{t}b", "own");

    struct pyr_kv_entry before;
    struct pyr_kv_entry after;
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    CHECK(pyr_kv_txn_get(txn, "{t}a", 4, &before));
    put(fixture, "{t}a", "2");
    CHECK(!pyr_kv_txn_get(txn, "{t}z", 4, NULL));
    CHECK(pyr_kv_txn_get(txn, "{t}a", 4, &after));
    CHECK_BYTES(before.value, "1", 1);
    CHECK_BYTES(after.value, "1", 1);
    pyr_kv_txn_delete(txn, "{t}b", 4);
    CHECK_INT(pyr_kv_txn_commit(txn, NULL, &fixture->error), PYR_ERR_CONDITION);
    CHECK(strstr(fixture->error.message, "{t}a"));
}

/* Check that the next change is to @key, and return its value. */
static const void *expect_change(struct fixture *fixture,
                                 struct pyr_kv_watch *watch,
                                 const char *key)
{
    struct pyr_record change;
    OK(pyr_kv_watch_next(watch, WAIT_MS, &change, &fixture->error));
    CHECK_BYTES(change.key, key, strlen(key));
    uint32_t partition = pyr_kv_watch_partition(watch);
    CHECK_INT(partition, pyr_kv_partition(fixture->kv, key, strlen(key)));
    CHECK_INT(pyr_kv_watch_position(watch)[partition], change.offset + 1);
    return change.value;
}

static void check_watches(struct fixture *fixture)
{
    const struct pyr_kv_range range = {.prefix = key_of("w/")};
    struct pyr_kv_info info;
    struct pyr_kv_watch *watch = NULL;
    struct pyr_record change;
    int64_t versions[PARTITIONS];
    pyr_kv_describe(fixture->kv, &info);
    CHECK_TEXT(info.indexes[0].name, "rank");
    struct pyr_receipt receipt = put(fixture, "w/old", "1");
    OK(pyr_kv_versions(fixture->reader, versions, &fixture->error));
    CHECK_INT(versions[receipt.partition], receipt.offset_end);
    OK(pyr_kv_watch_open(fixture->kv, &range, PYR_READ_END, &watch, &fixture->error));
    CHECK_BYTES(pyr_kv_watch_position(watch), versions, info.partitions * sizeof versions[0]);
    put(fixture, "unwatched", "1");
    put(fixture, "w/a", "1");
    put(fixture, "w/a", NULL);
    CHECK(expect_change(fixture, watch, "w/a"));
    memcpy(versions, pyr_kv_watch_position(watch), info.partitions * sizeof versions[0]);
    pyr_kv_watch_close(watch);

    CHECK_INT(pyr_kv_watch_resume(fixture->kv, &range, versions, 2, &watch, NULL), PYR_ERR_INVALID);
    OK(pyr_kv_watch_resume(fixture->kv, &range, versions, info.partitions, &watch,
                           &fixture->error));
    CHECK(!expect_change(fixture, watch, "w/a"));
    CHECK_INT(pyr_kv_watch_next(watch, 10, &change, NULL), PYR_ERR_TIMEOUT);
    struct pyr_kv_write brief = write_of("w/brief", "1");
    brief.ttl_ms = 1;
    OK(pyr_kv_write(fixture->kv, &brief, 1, NULL, &fixture->error));
    CHECK(expect_change(fixture, watch, "w/brief"));
    if (info.is_served) { /* An embedded table deletes expired keys only during later writes. */
        CHECK(!expect_change(fixture, watch, "w/brief"));
    }
    pyr_kv_watch_close(watch);
}

static void check_scenarios(struct fixture *fixture)
{
    OK(pyr_kv_reader_open(fixture->kv, &fixture->reader, &fixture->error));
    check_conditions(fixture);
    check_reads(fixture);
    check_transactions(fixture);
    check_watches(fixture);
    struct pyr_kv_stat stat;
    OK(pyr_kv_partition_stat(fixture->kv, 0, &stat, &fixture->error));
    CHECK(stat.keys > ROWS / (2 * PARTITIONS));
    CHECK_INT(pyr_kv_partition_stat(fixture->kv, PARTITIONS, &stat, NULL), PYR_ERR_INVALID);
}

TEST(table_api, works_on_an_embedded_table)
{
    const struct pyr_kv_index index = {.name = "rank",
                                       .kind = PYR_KV_INDEX_NUMBER,
                                       .field = "rank"};
    struct fixture *fixture = &(struct fixture){0};
    struct pyr_store *store = NULL;
    struct pyr_kv_options options;
    pyr_kv_options_init(&options);
    options.is_ordered = true;
    options.indexes = &index;
    options.index_count = 1;
    OK(pyr_store_open(case_dir(), NULL, &store, &fixture->error));
    OK(pyr_kv_open(store, "users", &options, &fixture->kv, &fixture->error));
    check_scenarios(fixture);
    pyr_kv_reader_close(fixture->reader);
    pyr_kv_close(fixture->kv);
    pyr_store_close(store);
}

/* -- Served tables only -- */

static void check_partition_errors(struct fixture *fixture)
{
    const struct pyr_kv_write writes[] = {write_of("row/0000", "x"), write_of("{t}a", "x"),
                                          write_of("{c}a", "x"), write_of("w/a", "x")};
    CHECK_INT(pyr_kv_write(fixture->kv, writes, 4, NULL, &fixture->error), PYR_ERR_INVALID);
    CHECK(strstr(fixture->error.message, "key 'row/0000' is in partition"));

    struct pyr_kv_txn *txn = NULL;
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    pyr_kv_txn_scan(txn, NULL);
    CHECK(!pyr_kv_txn_next(txn, NULL));
    CHECK_INT(pyr_kv_txn_commit(txn, NULL, &fixture->error), PYR_ERR_INVALID);
    CHECK(strstr(fixture->error.message, "partitions 0 to 2"));
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    for (size_t index = 0; index < 4; index++) {
        (void)pyr_kv_txn_get(txn, writes[index].key, writes[index].key_bytes, NULL);
    }
    CHECK_INT(pyr_kv_txn_commit(txn, NULL, NULL), PYR_ERR_INVALID);

    struct pyr_kv *other = NULL;
    CHECK_INT(pyr_kv_connect(fixture->client, "plain", NULL, &other, NULL), PYR_ERR_NOT_FOUND);
    OK(pyr_topic_create(fixture->client, "plain", NULL, &fixture->error));
    CHECK_INT(pyr_kv_connect(fixture->client, "plain", NULL, &other, NULL), PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_open_as_of(fixture->kv, 0, NULL, &other, NULL), PYR_ERR_UNSUPPORTED);
    CHECK_INT(pyr_kv_snapshot(fixture->kv, NULL), PYR_ERR_UNSUPPORTED);

    const int64_t future[PARTITIONS] = {0, INT32_MAX, 0};
    struct pyr_kv_watch *watch = NULL;
    struct pyr_record change;
    const struct pyr_kv_range nothing = {.prefix = key_of("nothing")};
    OK(pyr_kv_watch_resume(fixture->kv, &nothing, future, PARTITIONS, &watch, &fixture->error));
    CHECK_INT(pyr_kv_watch_next(watch, WAIT_MS, &change, NULL), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(pyr_kv_watch_next(watch, WAIT_MS, &change, NULL), PYR_ERR_OUT_OF_RANGE);
    pyr_kv_watch_close(watch);
}

/* Read a key, overwrite it from outside on the first attempt, and abort. */
static bool read_and_abort(struct pyr_kv_txn *txn, void *arg)
{
    struct fixture *fixture = arg;
    CHECK(pyr_kv_txn_get(txn, "{t}a", 4, NULL));
    pyr_kv_txn_put(txn, "{t}aborted", 10, "", 0);
    if (fixture->increments++ == 0) {
        put(fixture, "{t}a", "3");
    }
    return false;
}

static void check_abort_validates_reads(struct fixture *fixture)
{
    OK(pyr_kv_transact(fixture->kv, read_and_abort, fixture, &fixture->error));
    CHECK_INT(atomic_exchange(&fixture->increments, 0), 2);
    expect(fixture, "{t}aborted", NULL);
}

/* Send the next request for the partition of @key to a follower. */
static void route_to_follower(struct fixture *fixture, struct served_table *table, const char *key)
{
    struct client_partition *route =
        table->partitions[served_partition(table, bytes_of_text(key))].route;
    client_lock(fixture->client->client);
    route->leader = (route->leader % 3) + 1;
    client_unlock(fixture->client->client);
}

/* A follower learns of a commit after the writer does, so these reads have to wait (CLI-5). */
static void check_local_reads_see_own_writes(struct fixture *fixture)
{
    struct served_table *table = NULL;
    OK(served_connect(fixture->client, "users", PYR_LEVEL_LOCAL, &table, &fixture->error));
    struct pyr_kv_read_options options = {.level = PYR_LEVEL_LOCAL};
    pyr_kv_reader_set_options(fixture->reader, &options);
    for (int round = 0; round < ROUNDS; round++) {
        struct pyr_receipt receipt = put(fixture, "local", "1");
        route_to_follower(fixture, table, "local");
        CHECK_INT(expect(fixture, "local", "1"), receipt.offset);
    }
    options.level = PYR_LEVEL_QUORUM;
    pyr_kv_reader_set_options(fixture->reader, &options);
    expect(fixture, "local", "1");
    served_close(table);
}

static void *increment_until_disrupted(void *arg)
{
    struct fixture *fixture = arg;
    while (fixture->disruptions < ROUNDS) {
        int64_t sum = 0;
        fixture->failures += pyr_kv_add(fixture->kv, "count", 5, 1, &sum, NULL) != PYR_OK;
        fixture->sum_of_sums += sum;
        fixture->increments++;
    }
    return NULL;
}

/* Make the client give up on the responses to its pending requests, and send them again. Return how
 * many there were. */
static int lose_responses(struct client *client)
{
    int count = 0;
    client_lock(client);
    for (uint32_t index = 0; index < client->slots_used; index++) {
        struct client_call *call = client->slots[index].call;
        if (call && call->state == CALL_SENT && call->target == CLIENT_LEADER) {
            transport_close(client->transport, (struct connection_id){call->connection}, "test");
            call_lost(client, call, "test");
            count++;
        }
    }
    client_unlock(client);
    return count;
}

/* Each increment must count once and return its own sum, so the sums are 1 to n (CLI-4). */
static void check_increments_count_once(struct fixture *fixture)
{
    const struct pyr_kv_range range = {.prefix = key_of("count")};
    uint32_t partition = pyr_kv_partition(fixture->kv, "count", 5);
    struct pyr_kv_watch *watch = NULL;
    pthread_t threads[THREADS];
    OK(pyr_kv_watch_open(fixture->kv, &range, PYR_READ_END, &watch, &fixture->error));
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_create(&threads[index], NULL, increment_until_disrupted, fixture), 0);
    }
    for (long long seen = 0; fixture->disruptions < ROUNDS; (void)usleep(200)) {
        if (fixture->increments <= seen + THREADS || lose_responses(fixture->client->client) == 0) {
            continue;
        }
        if (fixture->disruptions == ROUNDS / 2) {
            OK(pyr_leader_move(fixture->client, "users", partition, 0, &fixture->error));
        }
        seen = fixture->increments;
        fixture->disruptions++;
    }
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_join(threads[index], NULL), 0);
    }
    int64_t count = fixture->increments;
    int64_t sum = 0;
    CHECK_INT(fixture->failures, 0);
    CHECK_INT(fixture->sum_of_sums, count * (count + 1) / 2);
    OK(pyr_kv_add(fixture->kv, "count", 5, 0, &sum, &fixture->error));
    CHECK_INT(sum, count);
    CHECK(fixture->client->session_count < PARTITIONS + THREADS);
    for (int64_t index = 1; index <= count; index++) {
        CHECK_INT(get_be64(expect_change(fixture, watch, "count")), index);
    }
    pyr_kv_watch_close(watch);
}

/* A log forgets idle producers. Their next write must still succeed. */
static void check_forgotten_producer(struct fixture *fixture)
{
    put(fixture, "forgotten", "1");
    for (size_t index = 0; index < fixture->client->session_count; index++) {
        fixture->client->sessions[index].producer += INT32_MAX;
    }
    put(fixture, "forgotten", "2");
    expect(fixture, "forgotten", "2");
}

static void check_oversized_write(struct fixture *fixture)
{
    static const char key[KV_KEY_BYTES_MAX] = "{big}";
    static struct pyr_kv_write writes[ROWS];
    for (size_t index = 0; index < ROWS; index++) {
        writes[index] = (struct pyr_kv_write){.key = key, .key_bytes = sizeof key};
    }
    CHECK_INT(pyr_kv_write(fixture->kv, writes, ROWS, NULL, NULL), PYR_ERR_TOO_LARGE);
}

/* A copy of a topic's options does not point into the result that it came from. */
static void check_copied_options(struct fixture *fixture)
{
    struct pyr_cluster *cluster = NULL;
    OK(pyr_cluster_read(fixture->client, "users", &cluster, &fixture->error));
    const struct pyr_topic_options copy = cluster->topics[0].options;
    pyr_cluster_free(cluster);
    CHECK_TEXT(copy.table.indexes, "rank:number");
}

/* Nodes learn of a deletion one by one, and until the last has, it may still serve the table. */
static void wait_for_replicas_deleted(const char *dir)
{
    for (int replica = 0; replica < NODES * PARTITIONS; replica++) {
        char path[PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/node%d/users-%d", dir, 1 + (replica / PARTITIONS),
                       replica % PARTITIONS);
        for (int waited_ms = 0; access(path, F_OK) == 0; waited_ms++) {
            CHECK(waited_ms < WAIT_MS);
            (void)usleep(1000);
        }
    }
}

/* The deletion of the table must not look like the end of a scan, or like a missing key. */
static void check_deleted_table(struct fixture *fixture, const char *dir)
{
    OK(pyr_kv_scan(fixture->reader, NULL, &fixture->error));
    OK(pyr_topic_delete(fixture->client, "users", &fixture->error));
    wait_for_replicas_deleted(dir);
    CHECK_INT(pyr_kv_get(fixture->reader, "row/0000", 8, NULL, NULL), PYR_ERR_CLOSED);
    int count = 0;
    while (pyr_kv_next(fixture->reader, NULL)) {
        count++;
    }
    CHECK(count < ROWS);
    CHECK_INT(pyr_kv_scan_error(fixture->reader, NULL), PYR_ERR_NOT_FOUND);
}

static void failed(void *ctx)
{
    (void)ctx;
    (void)fputs("a node has failed\n", stderr);
    abort();
}

TEST(table_api, works_on_a_served_table)
{
    static const char *const assignments[] = {"storage.wal.file_bytes=1MiB",
                                              "storage.wal.files_max=2", "log.file=/dev/null"};
    const struct dev_cluster_options options = {.dir = case_dir(),
                                                .nodes = NODES,
                                                .assignments = assignments,
                                                .assignment_count = 3,
                                                .failed = failed};
    struct fixture *fixture = &(struct fixture){0};
    struct pyr_topic_options topic;
    pyr_topic_options_init(&topic);
    topic.partitions = PARTITIONS;
    topic.table.is_enabled = true;
    (void)snprintf(topic.table.indexes, sizeof topic.table.indexes, "rank:number");
    OK(dev_cluster_start(&options, &fixture->cluster, &fixture->error));
    OK(pyr_client_open(dev_cluster_client_address(fixture->cluster, 0), NULL, &fixture->client,
                       &fixture->error));
    OK(pyr_topic_create(fixture->client, "users", &topic, &fixture->error));
    OK(pyr_kv_connect(fixture->client, "users", NULL, &fixture->kv, &fixture->error));
    check_scenarios(fixture);
    check_partition_errors(fixture);
    check_abort_validates_reads(fixture);
    check_local_reads_see_own_writes(fixture);
    check_increments_count_once(fixture);
    check_forgotten_producer(fixture);
    check_oversized_write(fixture);
    check_copied_options(fixture);
    check_deleted_table(fixture, options.dir);
    pyr_kv_reader_close(fixture->reader);
    pyr_kv_close(fixture->kv);
    pyr_client_close(fixture->client);
    CHECK(dev_cluster_stop(fixture->cluster));
}
