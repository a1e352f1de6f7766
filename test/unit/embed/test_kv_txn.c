/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that transactions prevent the standard isolation anomalies (KV-18): dirty reads,
 * non-repeatable reads, lost updates, write skew and phantoms. Also tests events and concurrent
 * transfers.
 *
 * Covers embed/kv_txn.c and embed/kv_read_set.c.
 */
#include <pthread.h>
#include <pyralog/kv.h>
#include <stdio.h>
#include <unistd.h>

#include "embed/kv_txn.h"
#include "embed_case.h"
#include "partition/shard/internal.h"

struct fixture {
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_error error;
};

static void put(struct fixture *fixture, const char *key, const char *value)
{
    CHECK_OK(pyr_kv_put(fixture->kv, key, strlen(key), value, strlen(value), &fixture->error),
             fixture->error);
}

/* A table in which x and y are 1. */
static struct fixture make_fixture(bool is_ordered)
{
    struct fixture fixture = {.store = embed_open_store(embed_path(case_dir(), "data"))};
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.is_ordered = is_ordered;
    CHECK_OK(pyr_kv_open(fixture.store, "table", &options, &fixture.kv, &fixture.error),
             fixture.error);
    put(&fixture, "x", "1");
    put(&fixture, "y", "1");
    return fixture;
}

static void close_fixture(struct fixture *fixture)
{
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
}

static struct pyr_kv_txn *begin(struct fixture *fixture)
{
    struct pyr_kv_txn *txn = nullptr;
    CHECK_OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error), fixture->error);
    return txn;
}

static void commit(struct fixture *fixture, struct pyr_kv_txn *txn)
{
    CHECK_OK(pyr_kv_txn_commit(txn, nullptr, &fixture->error), fixture->error);
}

/* Check that committing @txn fails with a conflict on @key. */
static void expect_conflict(struct fixture *fixture, struct pyr_kv_txn *txn, const char *key)
{
    char prefix[96];
    (void)snprintf(prefix, sizeof prefix, "transaction conflict: key '%s' was changed after", key);
    CHECK_ERR(pyr_kv_txn_commit(txn, nullptr, &fixture->error), PYR_ERR_CONDITION, fixture->error);
    CHECK_INT(strncmp(fixture->error.message, prefix, strlen(prefix)), 0);
}

/* Check that @txn reads @value for @key, or nothing if @value is NULL. */
static void expect(struct pyr_kv_txn *txn, const char *key, const char *value)
{
    struct pyr_kv_entry entry = {.version = -1};
    CHECK_INT(pyr_kv_txn_get(txn, key, strlen(key), &entry), value != nullptr);
    if (value) {
        CHECK_INT(entry.value_bytes, strlen(value));
        CHECK_BYTES(entry.value, value, entry.value_bytes);
    }
}

static void set(struct pyr_kv_txn *txn, const char *key, const char *value)
{
    pyr_kv_txn_put(txn, key, strlen(key), value, strlen(value));
}

/* Scan at most @count keys with @prefix, and return how many were found. */
static int scan(struct pyr_kv_txn *txn, const char *prefix, int count, bool is_backward)
{
    const struct pyr_kv_range range = {.prefix = {prefix, strlen(prefix)},
                                       .is_backward = is_backward};
    int seen = 0;
    pyr_kv_txn_scan(txn, &range);
    while (seen < count && pyr_kv_txn_next(txn, nullptr)) {
        seen++;
    }
    return seen;
}

TEST(kv_txn, prevents_dirty_reads)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_txn *first = begin(&fixture);
    set(first, "x", "2");
    set(first, "x", "3");
    pyr_kv_txn_delete(first, "y", 1);
    expect(first, "x", "3");
    expect(first, "y", nullptr);
    struct pyr_kv_txn *second = begin(&fixture);
    expect(second, "x", "1");
    expect(second, "y", "1");
    pyr_kv_txn_abort(first);
    expect(second, "x", "1");
    commit(&fixture, second);

    first = begin(&fixture);
    set(first, "x", "4");
    pyr_kv_txn_delete(first, "y", 1);
    commit(&fixture, first);
    second = begin(&fixture);
    expect(second, "x", "4");
    expect(second, "y", nullptr);
    commit(&fixture, second);
    close_fixture(&fixture);
}

/* A read-only transaction never conflicts. */
TEST(kv_txn, gives_repeatable_reads)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_txn *txn = begin(&fixture);
    struct pyr_kv_entry entry;
    CHECK(pyr_kv_txn_get(txn, "x", 1, &entry));
    for (int round = 0; round < 2000; round++) {
        put(&fixture, "x", "other");
        put(&fixture, "y", "other");
    }
    CHECK_BYTES(entry.value, "1", 1);
    expect(txn, "x", "1");
    expect(txn, "y", "1");
    commit(&fixture, txn);
    close_fixture(&fixture);
}

TEST(kv_txn, prevents_lost_updates)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_txn *first = begin(&fixture);
    struct pyr_kv_txn *second = begin(&fixture);
    expect(first, "x", "1");
    expect(second, "x", "1");
    set(first, "x", "2");
    set(second, "x", "2");
    commit(&fixture, first);
    expect_conflict(&fixture, second, "x");

    first = begin(&fixture); /* A concurrent insert of a key that was read as absent. */
    expect(first, "new", nullptr);
    set(first, "new", "1");
    put(&fixture, "new", "2");
    expect_conflict(&fixture, first, "new");

    first = begin(&fixture); /* A concurrent delete of a key that was read. */
    expect(first, "new", "2");
    set(first, "x", "3");
    CHECK_OK(pyr_kv_delete(fixture.kv, "new", 3, &fixture.error), fixture.error);
    expect_conflict(&fixture, first, "new");
    close_fixture(&fixture);
}

/* Both transactions read both keys, and each writes a different one. */
TEST(kv_txn, prevents_write_skew)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_txn *first = begin(&fixture);
    struct pyr_kv_txn *second = begin(&fixture);
    expect(first, "x", "1");
    expect(first, "y", "1");
    expect(second, "x", "1");
    expect(second, "y", "1");
    set(first, "x", "0");
    set(second, "y", "0");
    commit(&fixture, second);
    expect_conflict(&fixture, first, "y");
    close_fixture(&fixture);
}

/* An insert or delete conflicts only if it is in the part of the range that was read. */
TEST(kv_txn, prevents_phantoms)
{
    struct fixture fixture = make_fixture(true);
    put(&fixture, "a1", "1");
    put(&fixture, "a5", "1");
    put(&fixture, "a9", "1");
    for (int backward = 0; backward < 2; backward++) {
        struct pyr_kv_txn *txn = begin(&fixture);
        CHECK_INT(scan(txn, "a", 9, backward), 3);
        set(txn, "sum", "3");
        put(&fixture, "a3", "1");
        expect_conflict(&fixture, txn, "a3");

        txn = begin(&fixture);
        CHECK_INT(scan(txn, "a", 9, backward), 4);
        set(txn, "sum", "4");
        CHECK_OK(pyr_kv_delete(fixture.kv, "a3", 2, &fixture.error), fixture.error);
        expect_conflict(&fixture, txn, "a3");

        txn = begin(&fixture); /* Reads only the first two keys. */
        CHECK_INT(scan(txn, "a", 2, backward), 2);
        set(txn, "sum", "2");
        put(&fixture, backward ? "a1" : "a9", "2");
        put(&fixture, "b", "2");
        commit(&fixture, txn);

        txn = begin(&fixture);
        CHECK_INT(scan(txn, "a", 2, backward), 2);
        set(txn, "sum", "2");
        put(&fixture, "a5", "2");
        expect_conflict(&fixture, txn, "a5");
    }
    struct pyr_kv_txn *txn = begin(&fixture); /* An empty range can conflict too. */
    CHECK_INT(scan(txn, "none", 1, false), 0);
    set(txn, "sum", "0");
    put(&fixture, "none yet", "1");
    expect_conflict(&fixture, txn, "none yet");
    close_fixture(&fixture);
}

/* With a large read set and few changes, validation iterates over the changes instead. The result
 * must be the same, including at the last key read. */
TEST(kv_txn, validates_only_the_scanned_part_of_a_range)
{
    enum { READ = 5 };

    struct fixture fixture = make_fixture(true);
    for (int last = 0; last < 10; last++) {
        put(&fixture, (char[3]){'a', (char)('0' + last), 0}, "1");
    }
    for (int backward = 0; backward < 2; backward++) {
        const char *last = backward ? "a5" : "a4";
        const char *beyond = backward ? "a4" : "a5";
        struct pyr_kv_txn *txn = begin(&fixture);
        CHECK_INT(scan(txn, "a", READ, backward), READ);
        set(txn, "sum", "5");
        put(&fixture, beyond, "2");
        commit(&fixture, txn);

        txn = begin(&fixture);
        CHECK_INT(scan(txn, "a", READ, backward), READ);
        set(txn, "sum", "5");
        put(&fixture, last, "2");
        expect_conflict(&fixture, txn, last);
    }
    close_fixture(&fixture);
}

/* Watchers get an event after its transaction's changes, and never if it aborts. Events do not
 * create keys. */
TEST(kv_txn, commits_events_atomically_with_changes)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_watch *watch = nullptr;
    CHECK_OK(pyr_kv_watch_open(fixture.kv, nullptr, 2, &watch, &fixture.error), fixture.error);
    struct pyr_kv_txn *txn = begin(&fixture);
    expect(txn, "x", "1");
    pyr_kv_txn_event(txn, "refused", 7);
    put(&fixture, "x", "2");
    expect_conflict(&fixture, txn, "x");

    txn = begin(&fixture);
    pyr_kv_txn_event(txn, "first", 5);
    pyr_kv_txn_event(txn, "", 0);
    set(txn, "y", "3");
    commit(&fixture, txn);
    txn = begin(&fixture);
    pyr_kv_txn_event(txn, "alone", 5);
    commit(&fixture, txn);

    static const struct {
        const char *key;
        const char *value;
    } expected[] = {{"x", "2"}, {"y", "3"}, {nullptr, "first"}, {nullptr, ""}, {nullptr, "alone"}};
    struct pyr_record change;
    for (size_t index = 0; index < sizeof expected / sizeof expected[0]; index++) {
        CHECK_OK(pyr_kv_watch_next(watch, 0, &change, &fixture.error), fixture.error);
        CHECK_INT(change.key != nullptr, expected[index].key != nullptr);
        CHECK_INT(change.value_bytes, strlen(expected[index].value));
        CHECK_BYTES(change.value, expected[index].value, change.value_bytes);
    }
    CHECK_ERR(pyr_kv_watch_next(watch, 0, &change, &fixture.error), PYR_ERR_TIMEOUT, fixture.error);
    pyr_kv_watch_close(watch);

    struct pyr_kv_change invalid = {.key = "x", .key_bytes = 1, .value = "", .kind = PYR_KV_EVENT};
    CHECK_ERR(pyr_kv_write(fixture.kv, &invalid, 1, nullptr, &fixture.error), PYR_ERR_INVALID,
              fixture.error);
    CHECK_CLOSE(fixture.kv);
    CHECK_OK(pyr_kv_open(fixture.store, "table", nullptr, &fixture.kv, &fixture.error),
             fixture.error);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
    CHECK_INT(stat.keys, 2);
    close_fixture(&fixture);
}

/* Later events and all keys must be kept. */
TEST(kv_txn, compacts_away_released_events)
{
    enum { EVENTS = 200, EVENT_BYTES = 1000, ROUNDS = 40 };

    static const char value[EVENT_BYTES];
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.segment_bytes = 64 << 10;
    struct fixture fixture = {.store = embed_open_store(embed_path(case_dir(), "data"))};
    CHECK_OK(pyr_kv_open(fixture.store, "jobs", &options, &fixture.kv, &fixture.error),
             fixture.error);
    put(&fixture, "x", "1");
    struct pyr_receipt receipt = {0};
    struct pyr_log_stats stat;
    for (int round = 0; round < ROUNDS; round++) {
        static struct pyr_kv_change events[EVENTS];
        for (int index = 0; index < EVENTS; index++) {
            events[index] = (struct pyr_kv_change){.value = value,
                                                   .value_bytes = sizeof value,
                                                   .kind = PYR_KV_EVENT};
        }
        CHECK_OK(pyr_kv_write(fixture.kv, events, EVENTS, &receipt, &fixture.error), fixture.error);
        CHECK_OK(pyr_kv_events_done(fixture.kv, 0, receipt.offset, &fixture.error), fixture.error);
        embed_trigger_cleanup(fixture.kv);
        (void)usleep(2000);
    }
    CHECK_ERR(pyr_kv_events_done(fixture.kv, 0, receipt.offset_end + 1, &fixture.error),
              PYR_ERR_OUT_OF_RANGE, fixture.error);
    int attempts = 0;
    do { /* Wait for the last compactions. */
        embed_trigger_cleanup(fixture.kv);
        (void)usleep(50000);
        pyr_log_stat(pyr_kv_log(fixture.kv), &stat);
        CHECK(attempts++ < 1200);
    } while (stat.bytes > ROUNDS * EVENTS * EVENT_BYTES / 8);

    struct pyr_kv_watch *watch = nullptr;
    struct pyr_record change;
    int64_t kept = 0;
    CHECK_OK(pyr_kv_watch_open(fixture.kv, nullptr, PYR_READ_FIRST, &watch, &fixture.error),
             fixture.error);
    CHECK_OK(pyr_kv_watch_next(watch, 0, &change, &fixture.error), fixture.error);
    CHECK_INT(change.offset, 0);
    while (pyr_kv_watch_next(watch, 0, &change, &fixture.error) == PYR_OK) {
        kept += change.offset >= receipt.offset;
    }
    CHECK_INT(kept, EVENTS);
    pyr_kv_watch_close(watch);
    close_fixture(&fixture);
}

TEST(kv_txn, reports_earlier_errors_at_commit)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_txn *txn = begin(&fixture);
    set(txn, "x", "2");
    CHECK_INT(scan(txn, "", 1, false), 0);
    CHECK_ERR(pyr_kv_txn_commit(txn, nullptr, &fixture.error), PYR_ERR_UNSUPPORTED, fixture.error);
    txn = begin(&fixture);
    expect(txn, "x", "1");
    pyr_kv_txn_abort(txn);
    pyr_kv_txn_abort(nullptr);
    close_fixture(&fixture);
}

/* -- Concurrent transactions -- */

enum { ACCOUNTS = 8, THREADS = 4, MOVES = 500, CREDIT = 100 };

struct mover {
    struct pyr_kv *kv;
    uint32_t state;
    int moves;
};

static int balance(struct pyr_kv_txn *txn, const char *key)
{
    struct pyr_kv_entry entry = {.value = nullptr};
    CHECK(pyr_kv_txn_get(txn, key, 1, &entry));
    int amount = 0;
    memcpy(&amount, entry.value, sizeof amount);
    return amount;
}

/* Transfer 1 between two random accounts, unless the source is empty. */
static bool transfer(struct pyr_kv_txn *txn, void *arg)
{
    struct mover *mover = arg;
    mover->state = mover->state * 1103515245 + 12345;
    const char from = (char)('a' + (mover->state >> 16) % ACCOUNTS);
    const char to = (char)('a' + (mover->state >> 20) % ACCOUNTS);
    int has = balance(txn, &from) - 1;
    if (from == to || has < 0) {
        return false;
    }
    int gets = balance(txn, &to) + 1;
    pyr_kv_txn_put(txn, &from, 1, &has, sizeof has);
    pyr_kv_txn_put(txn, &to, 1, &gets, sizeof gets);
    return true;
}

static void *transfer_loop(void *arg)
{
    struct mover *mover = arg;
    struct pyr_error error;
    for (int count = 0; count < MOVES; count++) {
        mover->moves += pyr_kv_transact(mover->kv, transfer, mover, &error) == PYR_OK;
    }
    return nullptr;
}

/* The total is preserved, and no balance becomes negative. */
TEST(kv_txn, preserves_the_total_in_concurrent_transfers)
{
    struct fixture fixture = make_fixture(false);
    for (int number = 0; number < ACCOUNTS; number++) {
        const char key = (char)('a' + number);
        int amount = CREDIT;
        CHECK_OK(pyr_kv_put(fixture.kv, &key, 1, &amount, sizeof amount, &fixture.error),
                 fixture.error);
    }
    struct mover movers[THREADS];
    pthread_t threads[THREADS];
    for (uint32_t index = 0; index < THREADS; index++) {
        movers[index] = (struct mover){.kv = fixture.kv, .state = index + 1};
        CHECK_INT(pthread_create(&threads[index], nullptr, transfer_loop, &movers[index]), 0);
    }
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
        CHECK_INT(movers[index].moves, MOVES);
    }
    struct pyr_kv_txn *txn = begin(&fixture);
    int sum = 0;
    for (int number = 0; number < ACCOUNTS; number++) {
        const char key = (char)('a' + number);
        CHECK(balance(txn, &key) >= 0);
        sum += balance(txn, &key);
    }
    CHECK_INT(sum, ACCOUNTS * CREDIT);
    commit(&fixture, txn);
    close_fixture(&fixture);
}

/* The seed decides the height of each key in the skip lists, so it must not be predictable. */
TEST(kv_txn, seeds_each_transaction_differently)
{
    struct fixture fixture = make_fixture(false);
    struct pyr_kv_txn *first = begin(&fixture);
    struct pyr_kv_txn *second = begin(&fixture);
    CHECK(first->writes.seed != second->writes.seed);
    CHECK(first->lookups.seed != second->lookups.seed);
    pyr_kv_txn_abort(first);
    pyr_kv_txn_abort(second);
    close_fixture(&fixture);
}

TEST(kv_txn, a_null_value_is_empty_in_every_call)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    const struct pyr_kv_change put = {.key = "a", .key_bytes = 1};
    struct pyr_kv *kv = nullptr;
    struct pyr_kv_txn *txn = nullptr;
    struct pyr_kv_entry entry;
    struct pyr_error error;

    CHECK_OK(pyr_kv_open(store, "table", nullptr, &kv, &error), error);
    CHECK_OK(pyr_kv_put(kv, "a", 1, "old", 3, &error), error);
    CHECK_OK(pyr_kv_write(kv, &put, 1, nullptr, &error), error);
    CHECK_OK(pyr_kv_put(kv, "b", 1, nullptr, 0, &error), error);
    CHECK_OK(pyr_kv_txn_begin(kv, &txn, &error), error);
    pyr_kv_txn_put(txn, "c", 1, nullptr, 0);
    CHECK_OK(pyr_kv_txn_commit(txn, nullptr, &error), error);
    CHECK_CLOSE(kv);

    CHECK_OK(pyr_kv_open(store, "table", nullptr, &kv, &error), error);
    CHECK_OK(pyr_kv_txn_begin(kv, &txn, &error), error);
    for (const char *key = "abc"; *key; key++) {
        CHECK(pyr_kv_txn_get(txn, key, 1, &entry) && entry.value_bytes == 0);
    }
    pyr_kv_txn_put(txn, "c", 1, nullptr, 1);
    CHECK_ERR(pyr_kv_txn_commit(txn, nullptr, &error), PYR_ERR_INVALID, error);
    const struct pyr_kv_change invalid[] = {{.value_bytes = 1},
                                            {.value = "v", .value_bytes = 1, .kind = PYR_KV_DELETE},
                                            {.kind = (enum pyr_kv_change_kind)3},
                                            {.reserved = {0, 1}}};
    for (size_t index = 0; index < COUNT_OF(invalid); index++) {
        CHECK_ERR(pyr_kv_write(kv, &invalid[index], 1, nullptr, &error), PYR_ERR_INVALID, error);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}
