/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the same scenarios on an embedded table and on a table that an in-process cluster serves,
 * and then tests what only served tables have: partitions, retries and failover.
 *
 * Covers client/table/served.c, client/table/read.c, client/table/write.c, client/table/watch.c and
 * table/host/pinned_reads.c.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "pyralog.h"

#include "base/endian.h"
#include "base/limits.h"
#include "client/internal.h"
#include "embed/kv.h"
#include "lib/case.h"
#include "partition/shard/internal.h"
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

static struct pyr_kv_change write_of(const char *key, const char *value)
{
    return (struct pyr_kv_change){.key = key,
                                  .key_bytes = strlen(key),
                                  .value = value,
                                  .value_bytes = value ? strlen(value) : 0,
                                  .kind = value ? PYR_KV_PUT : PYR_KV_DELETE};
}

static struct pyr_receipt put(struct fixture *fixture, const char *key, const char *value)
{
    const struct pyr_kv_change write = write_of(key, value);
    struct pyr_receipt receipt;
    OK(pyr_kv_write(fixture->kv, &write, 1, &receipt, &fixture->error));
    return receipt;
}

/* Check that @key has @value, or does not exist if @value is NULL. Return its version. */
static int64_t expect(struct fixture *fixture, const char *key, const char *value)
{
    struct pyr_kv_entry entry = {.version = -1};
    CHECK_INT(pyr_kv_get(fixture->reader, key, strlen(key), &entry, nullptr),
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
    struct pyr_kv_change writes[] = {write_of("{c}b", ""), write_of("{c}a", "2")};
    writes[1].condition = PYR_KV_IF_ABSENT;
    CHECK_INT(pyr_kv_write(fixture->kv, writes, 2, nullptr, &fixture->error), PYR_ERR_CONDITION);
    CHECK(strstr(fixture->error.message, "{c}a"));
    expect(fixture, "{c}b", nullptr);
    writes[1].condition = PYR_KV_IF_VERSION;
    writes[1].version = receipt.offset;
    OK(pyr_kv_write(fixture->kv, writes, 2, &receipt, &fixture->error));
    CHECK_INT(expect(fixture, "{c}b", ""), receipt.offset);
    CHECK_INT(expect(fixture, "{c}a", "2"), receipt.offset_end - 1);
    OK(pyr_kv_delete(fixture->kv, "{c}b", 4, &fixture->error));
    CHECK_INT(pyr_kv_delete(fixture->kv, "{c}b", 4, nullptr), PYR_ERR_NOT_FOUND);

    int64_t sum = 0;
    writes[0] = write_of("{c}n", "");
    OK(pyr_kv_add(fixture->kv, "{c}n", 4, 5, nullptr, &fixture->error));
    OK(pyr_kv_increment(fixture->kv, writes, -7, &sum, &receipt, &fixture->error));
    CHECK_INT(sum, -2);
    CHECK_INT(receipt.offset_end, receipt.offset + 1);
    CHECK_INT(pyr_kv_add(fixture->kv, "{c}a", 4, 1, nullptr, nullptr), PYR_ERR_INVALID);

    static const char huge[KV_KEY_BYTES_MAX + 1];
    CHECK_INT(pyr_kv_put(fixture->kv, huge, sizeof huge, "", 0, nullptr), PYR_ERR_TOO_LARGE);
    CHECK_INT(pyr_kv_write(fixture->kv, writes, 0, nullptr, nullptr), PYR_ERR_INVALID);
}

/* Write ROWS keys "row/N" whose field "rank" descends, with one write for each partition. */
static void fill_rows(struct fixture *fixture, struct pyr_kv_key *ret_keys)
{
    static char texts[ROWS][2][TEXT_BYTES];
    static struct pyr_kv_change writes[PARTITIONS][ROWS];
    size_t counts[PARTITIONS] = {0};
    for (int row = 0; row < ROWS; row++) {
        (void)snprintf(texts[row][0], TEXT_BYTES, "row/%04d", row);
        (void)snprintf(texts[row][1], TEXT_BYTES, "{\"rank\":%d}", ROWS - row);
        ret_keys[row] = key_of(texts[row][0]);
        uint32_t partition = pyr_kv_partition(fixture->kv, texts[row][0], ret_keys[row].bytes);
        writes[partition][counts[partition]++] = write_of(texts[row][0], texts[row][1]);
    }
    for (int partition = 0; partition < PARTITIONS && counts[partition] > 0; partition++) {
        OK(pyr_kv_write(fixture->kv, writes[partition], counts[partition], nullptr,
                        &fixture->error));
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
    CHECK(!pyr_kv_next(fixture->reader, nullptr));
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
    OK(pyr_kv_get(fixture->reader, entries[9].key, entries[9].key_bytes, nullptr, &fixture->error));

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
    CHECK_INT(pyr_kv_scan(fixture->reader, &range, nullptr), PYR_ERR_NOT_FOUND);
    CHECK(!pyr_kv_next(fixture->reader, nullptr));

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
    struct pyr_kv_txn *txn = nullptr;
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
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, nullptr), PYR_ERR_CONDITION);
    txn = txn_scan(fixture, 0, "abde");
    put(fixture, "{t}e", nullptr);
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, nullptr), PYR_ERR_CONDITION);
    expect(fixture, "{t}b", nullptr);
    txn = txn_scan(fixture, 2, "ab");
    put(fixture, "{t}d", "beyond the part that was read");
    OK(pyr_kv_txn_commit(txn, nullptr, &fixture->error));
    expect(fixture, "{t}b", "own");

    struct pyr_kv_entry before;
    struct pyr_kv_entry after;
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    CHECK(pyr_kv_txn_get(txn, "{t}a", 4, &before));
    put(fixture, "{t}a", "2");
    CHECK(!pyr_kv_txn_get(txn, "{t}z", 4, nullptr));
    CHECK(pyr_kv_txn_get(txn, "{t}a", 4, &after));
    CHECK_BYTES(before.value, "1", 1);
    CHECK_BYTES(after.value, "1", 1);
    pyr_kv_txn_delete(txn, "{t}b", 4);
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, &fixture->error), PYR_ERR_CONDITION);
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
    struct pyr_kv_watch *watch = nullptr;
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
    put(fixture, "w/a", nullptr);
    CHECK(expect_change(fixture, watch, "w/a"));
    memcpy(versions, pyr_kv_watch_position(watch), info.partitions * sizeof versions[0]);
    pyr_kv_watch_close(watch);

    CHECK_INT(pyr_kv_watch_resume(fixture->kv, &range, versions, 2, &watch, nullptr),
              PYR_ERR_INVALID);
    OK(pyr_kv_watch_resume(fixture->kv, &range, versions, info.partitions, &watch,
                           &fixture->error));
    CHECK(!expect_change(fixture, watch, "w/a"));
    CHECK_INT(pyr_kv_watch_next(watch, 10, &change, nullptr), PYR_ERR_TIMEOUT);
    struct pyr_kv_change brief = write_of("w/brief", "1");
    brief.ttl_ms = 1;
    OK(pyr_kv_write(fixture->kv, &brief, 1, nullptr, &fixture->error));
    CHECK(expect_change(fixture, watch, "w/brief"));
    CHECK(!expect_change(fixture, watch, "w/brief"));
    pyr_kv_watch_close(watch);
}

static bool is_served(const struct fixture *fixture)
{
    return fixture->kv->served != nullptr;
}

/* Check a pinned read of @key, which had @value and has changed since (TBL-4). */
static void expect_old(struct fixture *fixture, const char *key, const char *value)
{
    if (is_served(fixture)) {
        CHECK_INT(pyr_kv_get(fixture->reader, key, strlen(key), nullptr, &fixture->error),
                  PYR_ERR_CONDITION);
        CHECK(strstr(fixture->error.message, key));
    } else {
        expect(fixture, key, value);
    }
}

/* Check that a pinned scan returns @keys, given by their last characters. On a served table, it
 * must return those before a '!' and then have a conflict. */
static void expect_pinned_scan(struct fixture *fixture, struct pyr_kv_range range, const char *keys)
{
    struct pyr_kv_entry entry;
    enum pyr_err err = pyr_kv_scan(fixture->reader, &range, nullptr);
    for (; *keys && (*keys != '!' || !is_served(fixture)); keys++) {
        if (*keys != '!') {
            CHECK(pyr_kv_next(fixture->reader, &entry));
            CHECK_INT(((const char *)entry.key)[entry.key_bytes - 1], *keys);
        }
    }
    CHECK(!pyr_kv_next(fixture->reader, nullptr));
    CHECK_INT(err ? err : pyr_kv_scan_error(fixture->reader, nullptr),
              *keys ? PYR_ERR_CONDITION : PYR_OK);
}

static void check_pins(struct fixture *fixture)
{
    static const char *const keys[] = {"{p}1a", "{p}1b", "{p}1c", "{p}2a",
                                       "{p}2b", "{p}3a", "{p}4a"};
    struct pyr_receipt receipt = {0};
    int64_t versions[PARTITIONS];
    for (size_t index = 0; index < sizeof keys / sizeof keys[0]; index++) {
        receipt = put(fixture, keys[index], "{\"rank\":-1}");
    }
    int64_t pinned = pyr_kv_pin(fixture->reader);
    put(fixture, "{p}1b", "new");
    put(fixture, "{p}2b", nullptr);
    put(fixture, "{p}5a", "new");
    struct pyr_kv_change brief = write_of("{p}4a", "new");
    brief.ttl_ms = 1;
    OK(pyr_kv_write(fixture->kv, &brief, 1, nullptr, &fixture->error));
    (void)usleep(2000); /* The result is the same whether or not the key has expired. */
    expect_old(fixture, "{p}4a", "{\"rank\":-1}");
    OK(pyr_kv_versions(fixture->reader, versions, &fixture->error));
    CHECK_INT(versions[0], pinned);
    CHECK_INT(versions[receipt.partition], receipt.offset_end);
    expect(fixture, "{p}1a", "{\"rank\":-1}");
    expect(fixture, "{p}never", nullptr);
    expect_old(fixture, "{p}1b", "{\"rank\":-1}");
    expect_old(fixture, "{p}2b", "{\"rank\":-1}");
    expect_old(fixture, "{p}5a", nullptr);
    expect_pinned_scan(fixture, (struct pyr_kv_range){.prefix = key_of("{p}1")}, "a!bc");
    expect_pinned_scan(
        fixture, (struct pyr_kv_range){.prefix = key_of("{p}1"), .is_backward = true}, "c!ba");
    expect_pinned_scan(fixture, (struct pyr_kv_range){.prefix = key_of("{p}2")}, "!ab");
    expect_pinned_scan(fixture, (struct pyr_kv_range){.prefix = key_of("{p}3")}, "a");
    expect_pinned_scan(fixture,
                       (struct pyr_kv_range){.first = key_of("{p}3"), .end = key_of("{p}4")}, "a");
    expect_pinned_scan(fixture, (struct pyr_kv_range){.index = "rank", .end = key_of("0")},
                       "!abcabaa");

    /* More deletions than a node remembers must not hide the first one. */
    static struct pyr_kv_change churn[ROWS];
    for (size_t index = 0; index < ROWS; index++) {
        churn[index] = write_of("{p}6", index % 2 ? nullptr : "");
    }
    OK(pyr_kv_write(fixture->kv, churn, ROWS, nullptr, &fixture->error));
    expect_old(fixture, "{p}2b", "{\"rank\":-1}");
    pyr_kv_unpin(fixture->reader);
    expect(fixture, "{p}1b", "new");
    expect(fixture, "{p}2b", nullptr);
}

/* Read two keys that always have the same value. On the first attempt, change both in between. */
static bool read_pair(struct pyr_kv_txn *txn, void *arg)
{
    struct fixture *fixture = arg;
    const struct pyr_kv_change writes[] = {write_of("{s}a", "2"), write_of("{s}b", "2")};
    struct pyr_kv_entry first;
    struct pyr_kv_entry second;
    CHECK(pyr_kv_txn_get(txn, "{s}a", 4, &first));
    if (fixture->increments++ == 0) {
        OK(pyr_kv_write(fixture->kv, writes, 2, nullptr, &fixture->error));
    }
    if (pyr_kv_txn_get(txn, "{s}b", 4, &second)) {
        CHECK_BYTES(first.value, second.value, 1);
    } else {
        CHECK_INT(pyr_kv_txn_error(txn, nullptr), PYR_ERR_CONDITION);
    }
    pyr_kv_txn_put(txn, "{s}aborted", 10, "", 0);
    return false;
}

static void check_transaction_snapshots(struct fixture *fixture)
{
    put(fixture, "{s}a", "1");
    put(fixture, "{s}b", "1");
    OK(pyr_kv_transact(fixture->kv, read_pair, fixture, &fixture->error));
    CHECK_INT(atomic_exchange(&fixture->increments, 0), is_served(fixture) ? 2 : 1);
    expect(fixture, "{s}aborted", nullptr);

    struct pyr_kv_txn *txn = nullptr;
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    CHECK(pyr_kv_txn_get(txn, "{s}a", 4, nullptr));
    put(fixture, "{s}a", nullptr);
    CHECK(pyr_kv_txn_get(txn, "{s}b", 4, nullptr));
    OK(pyr_kv_txn_commit(txn, nullptr, &fixture->error));
}

/* Check that @key had @value in the view as of @version. */
static void expect_as_of(struct fixture *fixture,
                         int64_t version,
                         const char *key,
                         const char *value)
{
    struct fixture view = {0};
    uint32_t partition = pyr_kv_partition(fixture->kv, key, strlen(key));
    OK(pyr_kv_open_as_of(fixture->kv, partition, version, nullptr, &view.kv, &fixture->error));
    OK(pyr_kv_reader_open(view.kv, &view.reader, &fixture->error));
    expect(&view, key, value);
    CHECK_INT(pyr_kv_put(view.kv, "", 0, "", 0, nullptr), PYR_ERR_UNSUPPORTED);
    pyr_kv_reader_close(view.reader);
    CHECK_INT(pyr_kv_close(view.kv, nullptr), PYR_OK);
}

static void check_views(struct fixture *fixture)
{
    struct pyr_kv *view = nullptr;
    struct pyr_receipt first = put(fixture, "view", "1");
    struct pyr_receipt second = put(fixture, "view", "2");
    put(fixture, "view", nullptr);
    expect_as_of(fixture, first.offset, "view", nullptr);
    expect_as_of(fixture, first.offset_end, "view", "1");
    expect_as_of(fixture, second.offset_end, "view", "2");
    CHECK_INT(pyr_kv_open_as_of(fixture->kv, 0, INT32_MAX, nullptr, &view, nullptr),
              PYR_ERR_OUT_OF_RANGE);
}

/* Watch from @version until the change at @last. Store the number of events in @ret_events. */
static enum pyr_err watch_until(struct fixture *fixture,
                                int64_t version,
                                int64_t last,
                                int *ret_events)
{
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change = {.offset = -1};
    enum pyr_err err = pyr_kv_watch_open(fixture->kv, nullptr, version, &watch, nullptr);
    *ret_events = 0;
    while (err == PYR_OK && change.offset < last) {
        err = pyr_kv_watch_next(watch, WAIT_MS, &change, nullptr);
        *ret_events += err == PYR_OK && !change.key;
    }
    pyr_kv_watch_close(watch);
    return err;
}

/* One step of waiting for compaction, which follows a checkpoint. A node takes one when its WAL
 * fills up. An embedded table purges tombstones only after a snapshot. */
static void churn_log(struct fixture *fixture, int step)
{
    static const char filler[128 * KIB];
    CHECK(step < WAIT_MS / 20);
    OK(pyr_kv_put(fixture->kv, "filler", 6, filler, sizeof filler, &fixture->error));
    if (!is_served(fixture)) {
        const struct pyr_log *log = fixture->kv->log;
        OK(pyr_kv_snapshot(fixture->kv, &fixture->error));
        store_lock(log->store);
        shard_checkpoint_request(log->partition->shard);
        shard_kick(log->partition->shard);
        store_unlock(log->store);
    }
    (void)usleep(20000);
}

/* Run on an empty table of one partition with small segments. */
static void check_compaction(struct fixture *fixture)
{
    const struct pyr_kv_change event = {.value = "e", .value_bytes = 1, .kind = PYR_KV_EVENT};
    struct pyr_receipt done;
    struct pyr_kv *view = nullptr;
    int events = 0;
    int64_t before = put(fixture, "gone", "1").offset_end;
    put(fixture, "gone", nullptr);
    CHECK_INT(pyr_kv_delete(fixture->kv, "gone", 4, nullptr), PYR_ERR_NOT_FOUND);
    OK(pyr_kv_write(fixture->kv, &event, 1, &done, &fixture->error));
    OK(watch_until(fixture, 0, done.offset, &events));
    /* A node may keep one released record for each control record in the segment of the version. */
    for (int count = 0; count < 6; count++) {
        churn_log(fixture, 0);
    }
    OK(pyr_kv_write(fixture->kv, &event, 1, &done, &fixture->error));
    int64_t last = put(fixture, "kept", "1").offset;
    int step = 0;
    while (watch_until(fixture, 0, last, &events) == PYR_OK) {
        churn_log(fixture, step++);
    }
    CHECK_INT(watch_until(fixture, 0, last, &events), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(watch_until(fixture, before, last, &events), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(pyr_kv_open_as_of(fixture->kv, 0, before, nullptr, &view, nullptr),
              PYR_ERR_OUT_OF_RANGE);
    expect_as_of(fixture, put(fixture, "late", "1").offset_end, "kept", "1");

    /* A watch from PYR_READ_FIRST fails only if a purge overtakes it. */
    CHECK_INT(pyr_kv_events_done(fixture->kv, 0, INT32_MAX, nullptr), PYR_ERR_OUT_OF_RANGE);
    for (int expected = 2; expected > 0; expected--) {
        while (watch_until(fixture, PYR_READ_FIRST, last, &events) != PYR_OK || events > expected) {
            OK(pyr_kv_events_done(fixture->kv, 0, expected == 1 ? done.offset : 0,
                                  &fixture->error));
            churn_log(fixture, step++);
        }
        CHECK_INT(events, expected);
        OK(pyr_kv_events_done(fixture->kv, 0, done.offset, &fixture->error));
    }
}

#define HOUR_MS INT64_C(3600000)

/* Return the TTL of @key in hours, rounded up, as @txn sees it or else the reader. */
static int64_t ttl_hours(struct fixture *fixture, struct pyr_kv_txn *txn, const char *key)
{
    int64_t ttl_ms = -1;
    if (txn) {
        CHECK(pyr_kv_txn_get_ttl(txn, key, strlen(key), nullptr, &ttl_ms));
    } else {
        OK(pyr_kv_get_ttl(fixture->reader, key, strlen(key), nullptr, &ttl_ms, &fixture->error));
    }
    CHECK(ttl_ms >= 0);
    return (ttl_ms + HOUR_MS - 1) / HOUR_MS;
}

static void check_ttls(struct fixture *fixture)
{
    static const char *const keys[] = {"{l}a", "{l}b", "{l}c", "{l}d", "{l}e", "{l}f"};
    static const int64_t hours[] = {1, 2, 0, 3, 0, 0};
    struct pyr_kv_txn *txn = nullptr;
    for (size_t index = 0; index < 5; index++) {
        struct pyr_kv_change write = write_of(keys[index], "old");
        write.ttl_ms = HOUR_MS;
        OK(pyr_kv_write(fixture->kv, &write, 1, nullptr, &fixture->error));
    }
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    CHECK(pyr_kv_txn_get(txn, "{l}b", 4, nullptr));
    CHECK_INT(ttl_hours(fixture, txn, "{l}b"), 1);
    pyr_kv_txn_put_ttl(txn, "{l}a", 4, "new", 3, PYR_KV_KEEP_TTL);
    pyr_kv_txn_put_ttl(txn, "{l}b", 4, "new", 3, 2 * HOUR_MS);
    pyr_kv_txn_put(txn, "{l}c", 4, "new", 3);
    pyr_kv_txn_put_ttl(txn, "{l}d", 4, "own", 3, 3 * HOUR_MS);
    pyr_kv_txn_delete(txn, "{l}e", 4);
    for (size_t index = 3; index < 6; index++) {
        pyr_kv_txn_put_ttl(txn, keys[index], 4, "new", 3, PYR_KV_KEEP_TTL);
    }
    for (size_t index = 0; index < 6; index++) {
        CHECK_INT(ttl_hours(fixture, txn, keys[index]), hours[index]);
    }
    OK(pyr_kv_txn_commit(txn, nullptr, &fixture->error));
    for (size_t index = 0; index < 6; index++) {
        CHECK_INT(ttl_hours(fixture, nullptr, keys[index]), hours[index]);
        expect(fixture, keys[index], "new");
        put(fixture, keys[index], nullptr);
    }
    CHECK_INT(pyr_kv_get_ttl(fixture->reader, "{l}a", 4, nullptr, &(int64_t){0}, nullptr),
              PYR_ERR_NOT_FOUND);
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    pyr_kv_txn_put_ttl(txn, "{l}a", 4, "", 0, -1);
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, nullptr), PYR_ERR_INVALID);
}

/* The rows are in all partitions, and are more than one chunk. */
static void check_delete_range(struct fixture *fixture)
{
    struct pyr_kv_range range = {.prefix = key_of("row/"), .is_backward = true, .limit = 10};
    uint64_t count = 0;
    OK(pyr_kv_delete_range(fixture->kv, &range, &count, &fixture->error));
    CHECK_INT(count, 10);
    expect(fixture, "row/1490", nullptr);
    range = (struct pyr_kv_range){.first = key_of("row/0001"), .end = key_of("row/1489")};
    OK(pyr_kv_delete_range(fixture->kv, &range, &count, &fixture->error));
    CHECK_INT(count, 1488);
    range = (struct pyr_kv_range){.prefix = key_of("row/")};
    OK(pyr_kv_delete_range(fixture->kv, &range, &count, &fixture->error));
    CHECK_INT(count, 2);
    range.index = "rank";
    CHECK_INT(pyr_kv_delete_range(fixture->kv, &range, nullptr, nullptr), PYR_ERR_INVALID);
}

static void check_scenarios(struct fixture *fixture)
{
    OK(pyr_kv_reader_open(fixture->kv, &fixture->reader, &fixture->error));
    check_conditions(fixture);
    check_reads(fixture);
    check_transactions(fixture);
    check_ttls(fixture);
    check_watches(fixture);
    check_pins(fixture);
    /* The tombstone of this expired key must not appear between the writes of later checks. */
    put(fixture, "{p}4a", "kept");
    put(fixture, "{p}4a", nullptr);
    check_transaction_snapshots(fixture);
    check_views(fixture);
    struct pyr_kv_stats stat;
    OK(pyr_kv_stat(fixture->kv, 0, &stat, &fixture->error));
    CHECK(stat.keys > ROWS / (2 * PARTITIONS));
    CHECK_INT(pyr_kv_stat(fixture->kv, PARTITIONS, &stat, nullptr), PYR_ERR_INVALID);
}

TEST(table_api, works_on_an_embedded_table)
{
    const struct pyr_kv_index index = {.name = "rank",
                                       .kind = PYR_KV_INDEX_NUMBER,
                                       .field = "rank"};
    struct fixture *fixture = &(struct fixture){0};
    struct pyr_store *store = nullptr;
    struct pyr_kv_options options = {0};
    options.is_ordered = true;
    options.indexes = &index;
    options.index_count = 1;
    OK(pyr_store_open(case_dir(), nullptr, &store, &fixture->error));
    OK(pyr_kv_open(store, "users", &options, &fixture->kv, &fixture->error));
    check_scenarios(fixture);
    check_delete_range(fixture);
    pyr_kv_reader_close(fixture->reader);
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_OK);
    options.segment_bytes = SEGMENT_BYTES_MIN;
    OK(pyr_kv_open(store, "small", &options, &fixture->kv, &fixture->error));
    check_compaction(fixture);
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);
}

/* -- Served tables only -- */

static void check_partition_errors(struct fixture *fixture)
{
    const struct pyr_kv_change writes[] = {write_of("row/0000", "x"), write_of("{t}a", "x"),
                                           write_of("{c}a", "x"), write_of("w/a", "x")};
    CHECK_INT(pyr_kv_write(fixture->kv, writes, 4, nullptr, &fixture->error), PYR_ERR_INVALID);
    CHECK(strstr(fixture->error.message, "key 'row/0000' is in partition"));

    struct pyr_kv_txn *txn = nullptr;
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    pyr_kv_txn_scan(txn, nullptr);
    CHECK(!pyr_kv_txn_next(txn, nullptr));
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, &fixture->error), PYR_ERR_INVALID);
    CHECK(strstr(fixture->error.message, "partitions 0 to 2"));
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
    for (size_t index = 0; index < 4; index++) {
        (void)pyr_kv_txn_get(txn, writes[index].key, writes[index].key_bytes, nullptr);
    }
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, nullptr), PYR_ERR_INVALID);

    struct pyr_kv *other = nullptr;
    CHECK_INT(pyr_kv_connect(fixture->client, "plain", nullptr, &other, nullptr),
              PYR_ERR_NOT_FOUND);
    OK(pyr_topic_create(fixture->client, "plain", nullptr, &fixture->error));
    CHECK_INT(pyr_kv_connect(fixture->client, "plain", nullptr, &other, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_open_as_of(fixture->kv, PARTITIONS, 0, nullptr, &other, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_events_done(fixture->kv, PARTITIONS, 0, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_snapshot(fixture->kv, nullptr), PYR_ERR_UNSUPPORTED);

    const int64_t future[PARTITIONS] = {0, INT32_MAX, 0};
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    const struct pyr_kv_range nothing = {.prefix = key_of("nothing")};
    OK(pyr_kv_watch_resume(fixture->kv, &nothing, future, PARTITIONS, &watch, &fixture->error));
    CHECK_INT(pyr_kv_watch_next(watch, WAIT_MS, &change, nullptr), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(pyr_kv_watch_next(watch, WAIT_MS, &change, nullptr), PYR_ERR_OUT_OF_RANGE);
    pyr_kv_watch_close(watch);
}

/* Make the client send its next local read of @partition to a follower, and return its route. */
static struct client_partition *prefer_follower(struct fixture *fixture, uint32_t partition)
{
    struct client_partition *route = fixture->kv->served->partitions[partition].route;
    client_lock(fixture->client->client);
    route->preferred = route->replicas[1] == route->leader ? 2 : 1;
    route->preferred_ns = 0;
    client_unlock(fixture->client->client);
    return route;
}

#define LONG_VALUE \
    "The value cache counts only the lookups of values that are long enough to evict."

static uint64_t leader_lookups(struct fixture *fixture, uint32_t partition)
{
    struct pyr_kv_stats stat;
    OK(pyr_kv_stat(fixture->kv, partition, &stat, &fixture->error));
    return stat.hits + stat.misses;
}

static void *read_future_write(void *arg)
{
    expect(arg, "local", "2");
    return nullptr;
}

/* A follower learns of a commit after the writer does, so these reads have to wait (CLI-5). */
static void check_local_reads(struct fixture *fixture)
{
    struct pyr_receipt receipt = {0};
    struct pyr_kv_read_options options = {.level = PYR_LEVEL_LOCAL};
    pyr_kv_reader_set_options(fixture->reader, &options);
    for (int round = 0, by_follower = 0; by_follower < ROUNDS; round++) {
        CHECK(round < 40 * ROUNDS);
        uint64_t lookups = leader_lookups(fixture, pyr_kv_partition(fixture->kv, "local", 5));
        receipt = put(fixture, "local", LONG_VALUE);
        (void)prefer_follower(fixture, receipt.partition);
        CHECK_INT(expect(fixture, "local", LONG_VALUE), receipt.offset);
        by_follower += leader_lookups(fixture, receipt.partition) == lookups;
    }

    /* No follower has the next write yet, so this read moves on to the leader and waits there. */
    struct pyr_receipt future = {.partition = receipt.partition,
                                 .offset_end = receipt.offset_end + 1};
    const struct client_partition *route = prefer_follower(fixture, receipt.partition);
    pthread_t thread;
    options.min_versions = &future;
    options.min_version_count = 1;
    pyr_kv_reader_set_options(fixture->reader, &options);
    CHECK_INT(pthread_create(&thread, nullptr, read_future_write, fixture), 0);
    for (int step = 0, has_moved = 0; !has_moved; step++) {
        CHECK(step < WAIT_MS);
        (void)usleep(1000);
        client_lock(fixture->client->client);
        has_moved = route->preferred_ns > 0;
        client_unlock(fixture->client->client);
    }
    put(fixture, "local", "2");
    CHECK_INT(pthread_join(thread, nullptr), 0);
    pyr_kv_reader_set_options(fixture->reader,
                              &(struct pyr_kv_read_options){.level = PYR_LEVEL_QUORUM});
    expect(fixture, "local", "2");
}

/* A read-only commit validates nothing, so a transaction must not start from a stale replica. */
static void check_local_transactions(const struct fixture *users)
{
    struct fixture *fixture = &(struct fixture){.client = users->client};
    struct pyr_kv_options options = {0};
    options.level = PYR_LEVEL_LOCAL;
    OK(pyr_kv_connect(fixture->client, "users", &options, &fixture->kv, &fixture->error));
    uint32_t partition = put(fixture, "local", LONG_VALUE).partition;
    for (int round = 0; round < ROUNDS; round++) {
        struct pyr_kv_txn *txn = nullptr;
        uint64_t lookups = leader_lookups(fixture, partition);
        (void)prefer_follower(fixture, partition);
        OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));
        CHECK(pyr_kv_txn_get(txn, "local", 5, nullptr));
        OK(pyr_kv_txn_commit(txn, nullptr, &fixture->error));
        CHECK(leader_lookups(fixture, partition) != lookups);
    }
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_OK);
}

static void check_served_compaction(const struct fixture *users)
{
    struct fixture *fixture = &(struct fixture){.client = users->client};
    const struct pyr_config configs[] = {{.name = "segment.bytes", .value = "4096"},
                                         {.name = "delete.retention.ms", .value = "1"}};
    const struct pyr_topic_options topic = {.is_table = true,
                                            .configs = configs,
                                            .config_count = COUNT_OF(configs)};
    int events = 2;
    OK(pyr_topic_create(fixture->client, "small", &topic, &fixture->error));
    OK(pyr_kv_connect(fixture->client, "small", nullptr, &fixture->kv, &fixture->error));
    check_compaction(fixture);

    /* The release has also reached the followers, so a new leader drops the same event. */
    int64_t last = put(fixture, "last", "1").offset;
    OK(pyr_leader_move(fixture->client, "small", 0, 0, &fixture->error));
    for (int step = 0; watch_until(fixture, PYR_READ_FIRST, last, &events) != PYR_OK || events != 1;
         step++) {
        churn_log(fixture, step);
    }
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_OK);
}

static void *increment_until_disrupted(void *arg)
{
    struct fixture *fixture = arg;
    while (fixture->disruptions < ROUNDS) {
        int64_t sum = 0;
        fixture->failures += pyr_kv_add(fixture->kv, "count", 5, 1, &sum, nullptr) != PYR_OK;
        fixture->sum_of_sums += sum;
        fixture->increments++;
    }
    return nullptr;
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
    struct pyr_kv_watch *watch = nullptr;
    pthread_t threads[THREADS];
    OK(pyr_kv_watch_open(fixture->kv, &range, PYR_READ_END, &watch, &fixture->error));
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_create(&threads[index], nullptr, increment_until_disrupted, fixture), 0);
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
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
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

static void check_full_table(struct fixture *fixture)
{
    static uint32_t key[15000];
    const struct pyr_config limit = {.name = "pyralog.table.memory.bytes", .value = "2097152"};
    const struct pyr_topic_options topic = {.partitions = 1,
                                            .is_table = true,
                                            .configs = &limit,
                                            .config_count = 1};
    struct pyr_kv *kv = nullptr;
    struct pyr_producer *producer = nullptr;
    OK(pyr_topic_create(fixture->client, "full", &topic, &fixture->error));
    OK(pyr_kv_connect(fixture->client, "full", nullptr, &kv, &fixture->error));
    OK(pyr_producer_open(fixture->client, "full", nullptr, &producer, &fixture->error));

    enum pyr_err err = PYR_OK;
    for (; err == PYR_OK && key[0] < 100; key[0]++) {
        err = pyr_kv_put(kv, key, sizeof key, "", 0, nullptr);
    }
    CHECK_INT(err, PYR_ERR_TABLE_FULL);
    const struct pyr_record record = {.key = key, .key_bytes = sizeof key, .value = ""};
    for (err = PYR_OK; err == PYR_OK && key[0] < 200; key[0]++) {
        err = pyr_producer_append(producer, 0, &record, nullptr, nullptr);
    }
    CHECK_INT(err, PYR_ERR_TABLE_FULL);
    OK(pyr_producer_close(producer, &fixture->error));
    OK(pyr_kv_close(kv, &fixture->error));
}

static void check_oversized_write(struct fixture *fixture)
{
    static const char key[KV_KEY_BYTES_MAX] = "{big}";
    static struct pyr_kv_change writes[ROWS];
    for (size_t index = 0; index < ROWS; index++) {
        writes[index] =
            (struct pyr_kv_change){.key = key, .key_bytes = sizeof key, .kind = PYR_KV_DELETE};
    }
    CHECK_INT(pyr_kv_write(fixture->kv, writes, ROWS, nullptr, nullptr), PYR_ERR_TOO_LARGE);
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
    OK(pyr_kv_scan(fixture->reader, nullptr, &fixture->error));
    OK(pyr_topic_delete(fixture->client, "users", &fixture->error));
    wait_for_replicas_deleted(dir);
    CHECK_INT(pyr_kv_get(fixture->reader, "row/0000", 8, nullptr, nullptr), PYR_ERR_CLOSED);
    int count = 0;
    while (pyr_kv_next(fixture->reader, nullptr)) {
        count++;
    }
    CHECK(count < ROWS);
    CHECK_INT(pyr_kv_scan_error(fixture->reader, nullptr), PYR_ERR_CLOSED);
    CHECK_INT(pyr_kv_delete(fixture->kv, "row/0000", 8, nullptr), PYR_ERR_CLOSED);
}

static void failed(void *)
{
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
    const struct pyr_config index = {.name = "pyralog.table.indexes", .value = "rank:number"};
    const struct pyr_topic_options topic = {.partitions = PARTITIONS,
                                            .is_table = true,
                                            .configs = &index,
                                            .config_count = 1};
    OK(dev_cluster_start(&options, &fixture->cluster, &fixture->error));
    OK(pyr_client_open(dev_cluster_client_address(fixture->cluster, 0), nullptr, &fixture->client,
                       &fixture->error));
    OK(pyr_topic_create(fixture->client, "users", &topic, &fixture->error));
    OK(pyr_kv_connect(fixture->client, "users", nullptr, &fixture->kv, &fixture->error));
    check_scenarios(fixture);
    check_partition_errors(fixture);
    check_local_reads(fixture);
    check_local_transactions(fixture);
    check_increments_count_once(fixture);
    check_forgotten_producer(fixture);
    check_oversized_write(fixture);
    check_full_table(fixture);
    check_delete_range(fixture);
    check_served_compaction(fixture);
    fill_rows(fixture, (struct pyr_kv_key[ROWS]){{0}});
    check_deleted_table(fixture, options.dir);
    pyr_kv_reader_close(fixture->reader);
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_OK);
    CHECK_INT(pyr_client_close(fixture->client, nullptr), PYR_OK);
    CHECK(dev_cluster_stop(fixture->cluster));
}
